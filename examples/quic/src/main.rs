//! One port of QUIC for the cluster and for the requests of a program. The first byte of a stream selects the protocol.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use adapter_tokio::talk::{Dest, StoreConfig, Talk, Topic, member};
use adapter_tokio::{Config, Handle, Key, Transport};
use quinn::{ClientConfig, Connection, Endpoint, RecvStream, SendStream, ServerConfig, TransportConfig};
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::watch;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;
type Stream = (SendStream, RecvStream);
/// A connection; `None` during its handshake.
type Slot = watch::Receiver<Option<Connection>>;

/// First byte of the streams between members. Those of clients start with another one.
const MEMBER: u8 = 0;
const GREET: Topic<String, String> = Topic::new("example/greet");
/// Short, because datagrams to a member that has restarted are lost until its old connection times out.
const IDLE_TIMEOUT: Duration = Duration::from_secs(6);

/// The runtime of the connections. It outlives that of `main`, at whose end a member tells the others that it leaves.
static QUIC: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("threads"));

/// An endpoint with its connections, by the address of the other side.
#[derive(Clone)]
struct Port {
    endpoint: Endpoint,
    connections: Arc<Mutex<BTreeMap<SocketAddr, Slot>>>,
    datagrams: Sender<(SocketAddr, Vec<u8>)>,
    streams: Sender<(SocketAddr, SendStream, RecvStream)>,
    clients: Sender<Stream>,
}

/// The part of the port that belongs to the cluster.
struct ClusterPort {
    port: Port,
    datagrams: tokio::sync::Mutex<Receiver<(SocketAddr, Vec<u8>)>>,
    streams: tokio::sync::Mutex<Receiver<(SocketAddr, SendStream, RecvStream)>>,
}

impl Port {
    /// Returns the connection to an address. Starts a handshake, unless there is one already.
    fn connection(&self, to: SocketAddr) -> Slot {
        let mut connections = self.connections.lock().expect("no panic");
        let slot = connections.entry(to).or_insert_with(|| {
            let (established, slot) = watch::channel(None);
            let (port, own) = (self.clone(), slot.clone());
            QUIC.spawn(async move {
                if let Ok(connecting) = port.endpoint.connect(to, "localhost")
                    && let Ok(connection) = connecting.await
                {
                    established.send_replace(Some(connection.clone()));
                    port.receive(to, connection).await;
                }
                port.remove(to, &own);
            });
            slot
        });
        slot.clone()
    }

    async fn accept(self) {
        while let Some(incoming) = self.endpoint.accept().await {
            let port = self.clone();
            tokio::spawn(async move {
                let Ok(connection) = incoming.await else { return };
                // A socket at `[::]` reports IPv4 addresses in their mapped form, which members do not use.
                let mut from = connection.remote_address();
                from.set_ip(from.ip().to_canonical());
                // It replaces an earlier connection, whose peer may have restarted.
                let (_, slot) = watch::channel(Some(connection.clone()));
                port.connections.lock().expect("no panic").insert(from, slot.clone());
                port.receive(from, connection).await;
                port.remove(from, &slot);
            });
        }
    }

    /// Removes a connection that has ended, unless another one has replaced it.
    fn remove(&self, addr: SocketAddr, slot: &Slot) {
        let mut connections = self.connections.lock().expect("no panic");
        if connections.get(&addr).is_some_and(|known| known.same_channel(slot)) {
            connections.remove(&addr);
        }
    }

    /// Receives what arrives on a connection until it ends.
    async fn receive(&self, from: SocketAddr, connection: Connection) {
        let (port, datagrams) = (self.clone(), connection.clone());
        tokio::spawn(async move {
            while let Ok(datagram) = datagrams.read_datagram().await {
                let _full = port.datagrams.try_send((from, datagram.to_vec()));
            }
        });
        while let Ok((writer, mut reader)) = connection.accept_bi().await {
            let port = self.clone();
            tokio::spawn(async move {
                let mut first = [0];
                if reader.read_exact(&mut first).await.is_err() {
                    return;
                }
                match first {
                    [MEMBER] => drop(port.streams.send((from, writer, reader)).await),
                    _ => drop(port.clients.send((writer, reader)).await),
                }
            });
        }
    }
}

/// Waits for the end of a handshake.
async fn established(mut slot: Slot) -> io::Result<Connection> {
    let connection = slot.wait_for(Option::is_some).await.ok().and_then(|connection| connection.clone());
    connection.ok_or_else(|| io::ErrorKind::ConnectionRefused.into())
}

impl ClusterPort {
    /// Opens a port. Also returns the streams of the program's clients.
    fn bind(
        addr: SocketAddr,
        server: &ServerConfig,
        client: &ClientConfig,
    ) -> io::Result<(Self, Receiver<Stream>)> {
        let _runtime = QUIC.enter();
        let mut endpoint = Endpoint::server(server.clone(), addr)?;
        endpoint.set_default_client_config(client.clone());
        let (datagrams, received) = channel(1_024);
        let (streams, accepted) = channel(64);
        let (clients, requests) = channel(64);
        let port = Port { endpoint, connections: Arc::default(), datagrams, streams, clients };
        QUIC.spawn(port.clone().accept());
        Ok((Self { port, datagrams: received.into(), streams: accepted.into() }, requests))
    }
}

impl Transport for ClusterPort {
    type Writer = SendStream;
    type Reader = RecvStream;

    fn local_addr(&self) -> SocketAddr {
        self.port.endpoint.local_addr().expect("it is bound")
    }

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        let (slot, datagram) = (self.port.connection(to), datagram.to_vec());
        let known = slot.borrow().clone();
        if let Some(connection) = known {
            let _lost = connection.send_datagram(datagram.into());
        } else {
            QUIC.spawn(async move { established(slot).await.ok()?.send_datagram(datagram.into()).ok() });
        }
    }

    async fn receive(&self) -> io::Result<(SocketAddr, Vec<u8>)> {
        self.datagrams.lock().await.recv().await.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<(SendStream, RecvStream)> {
        let connection = established(self.port.connection(to)).await?;
        let (mut writer, reader) = connection.open_bi().await?;
        writer.write_all(&[MEMBER]).await?;
        Ok((writer, reader))
    }

    async fn accept(&self) -> io::Result<(SocketAddr, SendStream, RecvStream)> {
        self.streams.lock().await.recv().await.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    async fn read(reader: &mut RecvStream, buffer: &mut [u8]) -> io::Result<usize> {
        Ok(reader.read(buffer).await?.unwrap_or(0))
    }

    async fn write(writer: &mut SendStream, bytes: &[u8]) -> io::Result<()> {
        Ok(writer.write_all(bytes).await?)
    }

    async fn finish(writer: &mut SendStream) -> io::Result<()> {
        Ok(writer.finish()?)
    }

    fn abort(mut writer: SendStream) {
        let _ended = writer.reset(0_u32.into());
    }
}

/// Starts a member, and answers the clients on its port.
fn start(
    name: &str,
    bind: &str,
    server: &ServerConfig,
    client: &ClientConfig,
    seed: Option<SocketAddr>,
) -> Result<(Handle<Talk>, Endpoint)> {
    let (transport, mut requests) = ClusterPort::bind(bind.parse()?, server, client)?;
    let endpoint = transport.port.endpoint.clone();
    let mut config = Config::lan();
    config.datagram_limit = 1_100; // the least that fits QUIC
    let builder = member("example", name, Key::from_bytes([7; 32])).config(config).transport(transport);
    let (cluster, _) = seed.into_iter().fold(builder, |builder, seed| builder.join(seed)).spawn()?;
    let handle = cluster.clone();
    tokio::spawn(async move {
        while let Some((mut writer, _reader)) = requests.recv().await {
            let answer = format!("{} members", handle.members().len());
            let _lost = writer.write_all(answer.as_bytes()).await;
            let _lost = writer.finish();
        }
    });
    Ok((cluster, endpoint))
}

fn configure() -> Result<(ServerConfig, ClientConfig)> {
    // Members on several hosts need certificates of one authority.
    let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let mut roots = quinn::rustls::RootCertStore::empty();
    roots.add(certified.cert.der().clone())?;
    let mut transport = TransportConfig::default();
    transport.max_idle_timeout(Some(IDLE_TIMEOUT.try_into()?));
    // A member pings only one other member each second, and a call may be silent for longer than the timeout.
    transport.keep_alive_interval(Some(IDLE_TIMEOUT / 3));
    let transport = Arc::new(transport);
    let key = quinn::rustls::pki_types::PrivatePkcs8KeyDer::from(certified.signing_key.serialize_der());
    let mut server = ServerConfig::with_single_cert(vec![certified.cert.der().clone()], key.into())?;
    server.transport_config(Arc::clone(&transport));
    let mut client = ClientConfig::with_root_certificates(Arc::new(roots))?;
    client.transport_config(transport);
    Ok((server, client))
}

#[tokio::main]
async fn main() -> Result<()> {
    let (server, client) = configure()?;
    let (alice, endpoint) = start("alice", "127.0.0.1:0", &server, &client, None)?;
    let addr = endpoint.local_addr()?;
    let (bob, _) = start("bob", "127.0.0.1:0", &server, &client, Some(addr))?;
    alice.serve(&GREET, 16, |name, _request| async move { Ok(format!("hello {name}")) })?;
    println!("alice answers: {}", bob.ask(Dest::Any, &GREET, &"bob".to_owned()).await?);
    alice.store(StoreConfig::new())?.set("task:1", "x".repeat(1_000_000))?;
    bob.store(StoreConfig::new())?;
    if let Some(change) = bob.watch_store("task:")?.next().await {
        println!("bob has {} value of alice", change.changes.len());
    }

    let mut client_endpoint = Endpoint::client("127.0.0.1:0".parse()?)?;
    client_endpoint.set_default_client_config(client.clone());
    let (mut writer, mut reader) = client_endpoint.connect(addr, "localhost")?.await?.open_bi().await?;
    writer.write_all(b"?").await?;
    println!("a client on the same port reads: {}", String::from_utf8(reader.read_to_end(1_000).await?)?);

    bob.leave().await;
    alice.leave().await;
    Ok(())
}

#[cfg(test)]
mod tests;
