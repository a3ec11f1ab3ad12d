//! One port for the cluster and for the clients of a program, which can be the only one that a firewall opens. The
//! first byte of a connection selects the protocol:
//!
//! ```text
//! cargo run --example one_port
//! ```

use std::io;
use std::net::SocketAddr;

use adapter_tokio::talk::{Dest, StoreConfig, Talk, Topic, member};
use adapter_tokio::{Error, Handle, Key, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::Mutex;
use tokio::sync::mpsc::{Receiver, Sender, channel};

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
    }
}

/// Starts a member, and answers the clients on its port.
async fn start(name: &str, seed: Option<SocketAddr>) -> Result<(Handle<Talk>, SocketAddr), Error> {
    let (listener, datagrams) = loop {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        // The port may be in use for UDP.
        if let Ok(datagrams) = UdpSocket::bind(listener.local_addr()?).await {
            break (listener, datagrams);
        }
    };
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
    while let Ok((mut stream, from)) = listener.accept().await {
        let (members, cluster) = (members.clone(), cluster.clone());
        tokio::spawn(async move {
            match stream.read_u8().await? {
                MEMBER => drop(members.send((from, stream)).await),
                _ => stream.write_all(format!("{} members", cluster.members().len()).as_bytes()).await?,
            }
            io::Result::Ok(())
        });
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let (alice, addr) = start("alice", None).await?;
    let (bob, _) = start("bob", Some(addr)).await?;

    // Messages and key-values work as on the sockets that a member opens itself.
    alice.serve(&GREET, 16, |name, _request| async move { Ok(format!("hello {name}")) })?;
    println!("alice answers: {}", bob.ask(Dest::Any, &GREET, &"bob".to_owned()).await?);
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
