//! One port for the cluster and for the clients of a program, which can be the only one that a firewall opens. The
//! first byte of a connection selects the protocol:
//!
//! ```text
//! cargo run --example one_port
//! ```

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use adapter_tokio::talk::{CallOptions, Dest, StoreConfig, Talk, Topic, member};
use adapter_tokio::{Error, Handle, Key, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Mutex;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::{sleep, timeout};

/// First byte of the connections between members. Clients send text.
const MEMBER: u8 = 0;
const GREET: Topic<String, String> = Topic::new("example/greet");

/// The part of the port that belongs to the cluster.
struct OnePort {
    datagrams: UdpSocket,
    streams: Mutex<Receiver<(SocketAddr, TcpStream)>>,
}

impl Transport for OnePort {
    type Writer = OwnedWriteHalf;
    type Reader = OwnedReadHalf;

    fn local_addr(&self) -> SocketAddr {
        self.datagrams.local_addr().expect("it is bound")
    }

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        // A socket at `[::]` needs IPv4 addresses in their mapped form.
        let to = match to {
            SocketAddr::V4(v4) if self.local_addr().is_ipv6() => (v4.ip().to_ipv6_mapped(), v4.port()).into(),
            to => to,
        };
        let _dropped = self.datagrams.try_send_to(datagram, to);
    }

    async fn receive(&self) -> io::Result<(SocketAddr, Vec<u8>)> {
        let mut datagram = vec![0; 2_048];
        let (len, from) = self.datagrams.recv_from(&mut datagram).await?;
        datagram.truncate(len);
        Ok((from, datagram))
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<(OwnedWriteHalf, OwnedReadHalf)> {
        let mut stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        stream.write_u8(MEMBER).await?;
        let (reader, writer) = stream.into_split();
        Ok((writer, reader))
    }

    async fn accept(&self) -> io::Result<(SocketAddr, OwnedWriteHalf, OwnedReadHalf)> {
        let (from, stream) = self.streams.lock().await.recv().await.ok_or(io::ErrorKind::NotConnected)?;
        stream.set_nodelay(true)?; // on both sides, or concurrent calls wait for delayed acknowledgements
        let (reader, writer) = stream.into_split();
        Ok((from, writer, reader))
    }

    async fn read(reader: &mut OwnedReadHalf, buffer: &mut [u8]) -> io::Result<usize> {
        reader.read(buffer).await
    }

    async fn write(writer: &mut OwnedWriteHalf, bytes: &[u8]) -> io::Result<()> {
        writer.write_all(bytes).await
    }

    async fn finish(writer: &mut OwnedWriteHalf) -> io::Result<()> {
        writer.shutdown().await
    }

    fn abort(writer: OwnedWriteHalf) {
        // The other side gets an error instead of EOF.
        let _closed = writer.as_ref().set_zero_linger();
        writer.forget(); // dropping it would send a FIN
    }
}

/// Starts a member, and answers the clients on its port.
async fn start(
    name: &str,
    bind: &str,
    seed: Option<SocketAddr>,
) -> Result<(Handle<Talk>, SocketAddr), Error> {
    let (listener, datagrams) = loop {
        let listener = TcpListener::bind(bind).await?;
        match UdpSocket::bind(listener.local_addr()?).await {
            // The port that the system chose for TCP is in use for UDP.
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && bind.ends_with(":0") => {}
            datagrams => break (listener, datagrams?),
        }
    };
    datagrams.writable().await?; // until then, `try_send_to` drops datagrams
    let addr = listener.local_addr()?;
    let (members, streams) = channel(16);
    let transport = OnePort { datagrams, streams: Mutex::new(streams) };
    let mut builder = member("example", name, Key::from_bytes([7; 32])).transport(transport);
    if let Some(seed) = seed {
        builder = builder.join(seed);
    }
    let (cluster, _) = builder.spawn()?;
    tokio::spawn(serve(listener, members, cluster.clone()));
    Ok((cluster, addr))
}

async fn serve(listener: TcpListener, members: Sender<(SocketAddr, TcpStream)>, cluster: Handle<Talk>) {
    loop {
        let Ok((mut stream, from)) = listener.accept().await else {
            sleep(Duration::from_millis(100)).await; // the process may be out of descriptors
            continue;
        };
        let (members, cluster) = (members.clone(), cluster.clone());
        tokio::spawn(async move {
            match timeout(Duration::from_secs(10), stream.read_u8()).await?? {
                MEMBER => drop(members.send((from, stream)).await),
                _ => stream.write_all(format!("{} members", cluster.members().len()).as_bytes()).await?,
            }
            io::Result::Ok(())
        });
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let (alice, addr) = start("alice", "127.0.0.1:0", None).await?;
    let (bob, _) = start("bob", "127.0.0.1:0", Some(addr)).await?;

    // Messages and key-values work as on the sockets that a member opens itself.
    alice.serve(&GREET, 16, |name, _request| async move { Ok(format!("hello {name}")) })?;
    let options = CallOptions::keep_trying(Duration::from_secs(60));
    println!("alice answers: {}", bob.ask_with(Dest::Any, &GREET, &"bob".to_owned(), options).await?);
    alice.store(StoreConfig::new())?.set("task:1", "x".repeat(1_000_000))?;
    bob.store(StoreConfig::new())?;
    if let Some(change) = bob.watch_store("task:")?.next().await {
        println!("bob has {} value of alice", change.changes.len());
    }

    let mut client = TcpStream::connect(addr).await?;
    client.write_all(b"?").await?;
    let mut answer = String::new();
    client.read_to_string(&mut answer).await?;
    println!("a client on the same port reads: {answer}");

    bob.leave().await;
    alice.leave().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use adapter_tokio::State;
    use tokio::runtime::Runtime;

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(120);

    #[test]
    fn the_program_runs() -> Result<(), Error> {
        main()
    }

    #[tokio::test]
    async fn an_accepted_stream_sends_without_delay_and_is_aborted_with_an_error() -> io::Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let mut peer = TcpStream::connect(listener.local_addr()?).await?;
        let (members, streams) = channel(1);
        let port = OnePort { datagrams: UdpSocket::bind("127.0.0.1:0").await?, streams: streams.into() };
        let (stream, from) = listener.accept().await?;
        members.send((from, stream)).await.expect("room");
        let (_, writer, _) = port.accept().await?;
        let has_no_delay = writer.as_ref().nodelay()?;
        OnePort::abort(writer);
        let read = timeout(TIMEOUT, peer.read(&mut [0])).await?.map_err(|error| error.kind());
        assert_eq!((has_no_delay, read), (true, Err(io::ErrorKind::ConnectionReset)));
        Ok(())
    }

    #[test]
    fn a_member_that_returns_from_main_has_left() -> Result<(), Error> {
        let (stays, ends) = (Runtime::new()?, Runtime::new()?);
        let (alice, addr) = stays.block_on(start("alice", "127.0.0.1:0", None))?;
        alice.serve(&GREET, 1, |name, _| async { Ok(name) })?;
        let (bob, _) = ends.block_on(start("bob", "127.0.0.1:0", Some(addr)))?;
        // The call leaves an open link behind.
        let options = CallOptions::keep_trying(TIMEOUT);
        ends.block_on(async { bob.ask_with(Dest::Any, &GREET, &String::new(), options).await })
            .expect("a response");
        drop(ends);
        stays
            .block_on(alice.timeout(TIMEOUT, alice.wait_for(|members| members.len() == 1)))
            .expect("it goes");
        assert_eq!(alice.with_node(|node| node.member("bob").map(|bob| bob.state())), Some(State::Left));
        Ok(())
    }
}
