//! Limits, shutdown and clients of a server.

use std::io::ErrorKind;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use rustix::net::SocketType;
use rustix::net::sockopt::socket_type;
use smol::channel::unbounded;
use swim_core::Addr;
use swim_driver::BindError;
use swim_driver::server::{Options, RecvError, SendError};

use super::world::{Peer, Server, World, echo, eventually, gate, open};
use crate::page::list;
use crate::timeout::{TIMEOUT, with_timeout};

pub(crate) const BEHAVIOURS: &[(&str, super::Behaviour)] = list![
    a_full_queue_drops_and_counts,
    clients_above_the_limit_are_rejected_and_counted,
    options_out_of_range_are_errors_with_field_and_bound,
    an_address_in_use_is_an_error_and_free_again_after_the_shutdown,
    shutdown_notifies_the_handlers_and_drops_their_shared_state,
    shutdown_waits_for_a_handler_that_has_dropped_its_peer,
    a_dropped_server_ends_and_notifies_its_handlers,
    a_client_learns_that_its_server_has_ended,
    a_client_may_bind_its_own_address,
    a_client_waits_no_longer_than_its_timeout,
    a_client_lends_its_socket,
    a_client_keeps_working_after_its_server_restarts,
];

/// E07, with a bound. Over a Unix socket, the server first waits for the handler.
fn a_full_queue_drops_and_counts(world: &World) {
    let (gate, passage) = gate();
    let options = Options { queue: 3, ..Options::default() };
    let server = world.serve_with(options, move |peer| {
        let passage = passage.clone();
        async move {
            passage.recv().await?;
            echo(peer).await
        }
    });
    let mut client = world.client(&server);
    client.send_in_order(&server, (0..10u8).map(|number| [number]));
    assert_eq!(server.stats().queues_full, 7);
    open(&gate);
    assert_eq!(client.recv_in_any_order::<3>(), [[0], [1], [2]]);
    assert_eq!(client.ask(b"room again"), b"room again");
}

fn clients_above_the_limit_are_rejected_and_counted(world: &World) {
    let options = Options { clients: 2, ..Options::default() };
    let server = world.serve_with(options, async |mut peer: Peer| {
        while peer.recv::<Vec<u8>>().await? != b"bye" {
            peer.send(&b"stay"[..])?;
        }
        Ok(())
    });
    let [mut first, mut second, mut third] = [(); 3].map(|()| world.client(&server));
    assert_eq!(first.ask(b"hello"), b"stay");
    assert_eq!(second.ask(b"hello"), b"stay");
    third.send(b"hello");
    eventually(|| server.stats().clients_full == 1);
    first.send(b"bye");
    eventually(|| {
        third.send(b"hello");
        third.recv_within::<Vec<u8>>(Duration::from_millis(10)).is_ok()
    });
}

/// E01.
fn options_out_of_range_are_errors_with_field_and_bound(world: &World) {
    let usual = Options::default();
    let of_servers = [
        (Options { clients: 0, ..usual }, "clients must be at least 1"),
        (Options { queue: 0, ..usual }, "queue must be at least 1"),
        (Options { queued_bytes: 999, datagram_limit: 1_000, ..usual }, "queued_bytes must be at least 1000"),
    ];
    let of_both = [
        (Options { datagram_limit: 0, ..usual }, "datagram_limit must be at least 1"),
        (Options { datagram_limit: usize::MAX, ..usual }, "datagram_limit must be at most 16777216"),
        (Options { descriptors: 254, ..usual }, "descriptors must be at most 253"),
    ];
    let place = world.place();
    for (options, expected) in of_servers.into_iter().chain(of_both) {
        let error = world.try_serve(&place, options, echo).err().expect("it is out of range");
        assert!(matches!(error, BindError::Options(_)), "{error:?}");
        assert_eq!((error.to_string().as_str(), error.kind()), (expected, ErrorKind::InvalidInput));
    }
    let server = world.serve_with(Options { descriptors: 253, ..usual }, echo);
    for (options, expected) in of_both {
        let error = world.try_client_with(&server, None, options).err().expect("it is out of range");
        assert_eq!((error.to_string().as_str(), error.kind()), (expected, ErrorKind::InvalidInput));
    }
}

/// E17: a second server at the same time, then servers in sequence. A lent socket is closed by its server only.
fn an_address_in_use_is_an_error_and_free_again_after_the_shutdown(world: &World) {
    let server = world.serve(echo);
    let addr = server.local_addr().clone();
    let error = world.try_serve(&addr, Options::default(), echo).err().expect("it is in use");
    assert_eq!(error.kind(), ErrorKind::AddrInUse);
    assert!(!server.is_closed());
    assert_eq!(server.with_socket(|socket| socket_type(socket)), Some(Ok(SocketType::DGRAM)));
    server.shutdown();
    server.shutdown();
    assert!(server.is_closed());
    assert!(server.with_socket(|_| ()).is_none());
    assert_eq!(*server.local_addr(), addr);
    let again = world.try_serve(&addr, Options::default(), echo).expect("it is free");
    assert_eq!(world.client(&again).ask(b"hello"), b"hello");
}

/// E16, E17: shared state lives as long as the server, and is dropped at its end.
fn shutdown_notifies_the_handlers_and_drops_their_shared_state(world: &World) {
    let resource = Arc::new(());
    let (ended, ends) = unbounded();
    let server = world.serve({
        let resource = Arc::clone(&resource);
        move |mut peer: Peer| {
            let (resource, ended) = (Arc::clone(&resource), ended.clone());
            async move {
                peer.recv::<Vec<u8>>().await?;
                peer.send(&b"there"[..])?;
                let received = peer.recv::<Vec<u8>>().await;
                ended.send((received.err(), peer.send(&b"no"[..]).err())).await?;
                drop(resource);
                Err("failures after the end are not reported".into())
            }
        }
    });
    let mut client = world.client(&server);
    assert_eq!(client.ask(b"hello"), b"there");
    server.shutdown();
    let reported = with_timeout(ends.recv()).expect("the handler has ended");
    assert!(matches!(reported, (Some(RecvError::Closed), Some(SendError::Closed))), "{reported:?}");
    assert_eq!(Arc::strong_count(&resource), 1);
    assert_eq!(server.stats().handlers_failed, 0);
    assert!(matches!(client.try_send(&b"hello?"[..]), Err(SendError::Refused(_))) || is_udp(&server));
}

/// E17.
fn shutdown_waits_for_a_handler_that_has_dropped_its_peer(world: &World) {
    let (gate, passage) = gate();
    let server = world.serve(move |mut peer: Peer| {
        let passage = passage.clone();
        async move {
            peer.recv::<Vec<u8>>().await?;
            peer.send(&b"there"[..])?;
            drop(peer);
            passage.recv().await?;
            Ok(())
        }
    });
    assert_eq!(world.client(&server).ask(b"hello"), b"there");
    let (gone, is_gone) = mpsc::channel();
    thread::scope(|scope| {
        scope.spawn(|| {
            server.shutdown();
            gone.send(()).expect("a receiver waits");
        });
        let early = is_gone.recv_timeout(Duration::from_millis(20));
        open(&gate);
        early.expect_err("the handler runs");
    });
}

/// E17.
fn a_dropped_server_ends_and_notifies_its_handlers(world: &World) {
    let (ended, ends) = unbounded();
    let server = world.serve(move |mut peer: Peer| {
        let ended = ended.clone();
        async move {
            peer.recv::<Vec<u8>>().await?;
            peer.send(&b"there"[..])?;
            ended.send(peer.recv::<Vec<u8>>().await.err()).await?;
            Ok(())
        }
    });
    assert_eq!(world.client(&server).ask(b"hello"), b"there");
    drop(server);
    assert!(matches!(with_timeout(ends.recv()), Ok(Some(RecvError::Closed))));

    let server = world.serve(echo);
    server.abort();
    server.closed();
}

/// Unix sockets refuse the datagram itself. Over UDP, the host reports later that no server listens. That alone must
/// wake the client, which has received no message before.
fn a_client_learns_that_its_server_has_ended(world: &World) {
    let server = world.serve(echo);
    let mut client = world.client(&server);
    server.shutdown();
    match client.try_send(&b"hello?"[..]) {
        Ok(()) => {
            let answer = client.recv_within::<Vec<u8>>(TIMEOUT);
            assert!(matches!(answer, Err(RecvError::Refused)), "{answer:?}");
        }
        Err(error) => assert!(matches!(error, SendError::Refused(_)), "{error:?}"),
    }
}

/// A datagram of UDP is never refused at once.
fn is_udp(server: &Server) -> bool {
    server.local_addr().as_ip().is_some()
}

/// E21.
fn a_client_may_bind_its_own_address(world: &World) {
    let server = world.serve(async |mut peer: Peer| {
        peer.recv::<Vec<u8>>().await?;
        let addr = peer.addr().expect("it has a name").to_string();
        Ok(peer.send(addr.into_bytes())?)
    });
    let mut local = world.place();
    if let Addr::Ip(ip) = &mut local {
        ip.set_port(0);
    }
    let mut client = world.client_with(&server, Some(&local), Options::default());
    assert_eq!(client.ask(b"who am I?"), client.local_addr().to_string().as_bytes());
    assert!(local == *client.local_addr() || local.as_ip().is_some(), "a port is chosen");
    drop(client);
    drop(world.client_with(&server, Some(&local), Options::default()));
}

/// E21.
fn a_client_waits_no_longer_than_its_timeout(world: &World) {
    let server = world.serve(echo);
    let mut client = world.client(&server);
    for time in [Duration::ZERO, Duration::from_millis(5)] {
        assert!(matches!(client.recv_within::<Vec<u8>>(time), Err(RecvError::Timeout)));
    }
    assert_eq!(client.ask(b"hello"), b"hello");
}

/// E21.
fn a_client_lends_its_socket(world: &World) {
    let server = world.serve(echo);
    assert_eq!(socket_type(world.client(&server).socket()), Ok(SocketType::DGRAM));
}

/// E21: no reconnect is needed.
fn a_client_keeps_working_after_its_server_restarts(world: &World) {
    let server = world.serve(echo);
    let addr = server.local_addr().clone();
    let mut client = world.client(&server);
    assert_eq!(client.ask(b"before"), b"before");
    server.shutdown();
    let _again = world.try_serve(&addr, Options::default(), echo).expect("the address is free");
    // The first datagram may go to the old server's socket.
    eventually(|| {
        client.try_send(&b"after"[..]).is_ok()
            && client.recv_within::<Vec<u8>>(Duration::from_secs(1)).is_ok()
    });
}
