use adapter_tokio::State;
use tokio::time::{sleep, timeout};

use super::*;

const TIMEOUT: Duration = Duration::from_secs(120);

#[test]
fn the_program_runs() -> Result<()> {
    main()
}

#[tokio::test]
async fn datagrams_share_one_handshake_on_a_socket_for_both_families() -> Result<()> {
    let (server, client) = configure()?;
    let peer = Endpoint::server(server.clone(), "127.0.0.1:0".parse()?)?;
    let (port, _clients) = ClusterPort::bind("[::]:0".parse()?, &server, &client)?;
    let to = peer.local_addr()?;
    for _ in 0..10 {
        port.send(to, b"during the handshake");
    }
    let connection = peer.accept().await.ok_or("closed")?.await?;
    for _ in 0..20 {
        timeout(TIMEOUT, connection.read_datagram()).await??;
        port.send(to, b"after it");
    }
    assert_eq!(port.port.endpoint.open_connections(), 1);
    Ok(())
}

#[tokio::test]
async fn a_connection_outlasts_the_idle_timeout() -> Result<()> {
    let (server, client) = configure()?;
    let (port, _clients) = ClusterPort::bind("127.0.0.1:0".parse()?, &server, &client)?;
    let (peer, _clients) = ClusterPort::bind("127.0.0.1:0".parse()?, &server, &client)?;
    // On a busy machine this process may itself pause for longer than the timeout.
    for _ in 0..3 {
        let connection = established(port.port.connection(peer.local_addr())).await?;
        sleep(IDLE_TIMEOUT + Duration::from_secs(2)).await;
        if connection.close_reason().is_none() {
            return Ok(());
        }
    }
    Err("idle connections time out".into())
}

#[test]
fn a_member_that_returns_from_main_has_left() -> Result<()> {
    let (server, client) = configure()?;
    let (stays, ends) = (Runtime::new()?, Runtime::new()?);
    let (alice, endpoint) =
        stays.block_on(async { start("alice", "127.0.0.1:0", &server, &client, None) })?;
    alice.serve(&GREET, 1, |name, _| async { Ok(name) })?;
    let seed = endpoint.local_addr()?;
    let (bob, _) = ends.block_on(async { start("bob", "127.0.0.1:0", &server, &client, Some(seed)) })?;
    ends.block_on(async { bob.ask(Dest::Any, &GREET, &String::new()).await })?;
    drop(ends);
    stays.block_on(alice.timeout(TIMEOUT, alice.wait_for(|members| members.len() == 1)))?;
    assert_eq!(alice.with_node(|node| node.member("bob").map(|bob| bob.state())), Some(State::Left));
    Ok(())
}
