//! One port of QUIC for the cluster and for the requests of a program. The first byte of a stream selects the protocol.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter_tokio::talk::{Dest, StoreConfig, Talk, Topic, member};
use adapter_tokio::{Config, Handle, Key, Transport};
use quinn::{ClientConfig, Connection, Endpoint, RecvStream, SendStream, ServerConfig, TransportConfig};
use tokio::sync::mpsc::{Receiver, Sender, channel};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// First byte of the streams between members. Those of clients start with another one.
const MEMBER: u8 = 0;
const GREET: Topic<String, String> = Topic::new("example/greet");

/// An endpoint with its connections, by the address of the other side.
#[derive(Clone)]
struct Port {
    endpoint: Endpoint,
    connections: Arc<Mutex<BTreeMap<SocketAddr, Connection>>>,
    datagrams: Sender<(SocketAddr, Vec<u8>)>,
    streams: Sender<(SocketAddr, SendStream, RecvStream)>,
    clients: Sender<(SendStream, RecvStream)>,
}

/// The part of the port that belongs to the cluster.
struct ClusterPort {
    port: Port,
    datagrams: tokio::sync::Mutex<Receiver<(SocketAddr, Vec<u8>)>>,
    streams: tokio::sync::Mutex<Receiver<(SocketAddr, SendStream, RecvStream)>>,
}

impl Port {
    async fn connect(&self, to: SocketAddr) -> Result<Connection> {
        if let Some(known) = self.known(to) {
            return Ok(known);
        }
        let connection = self.endpoint.connect(to, "localhost")?.await?;
        self.start(connection.clone());
        Ok(connection)
    }

    fn known(&self, to: SocketAddr) -> Option<Connection> {
        let connections = self.connections.lock().expect("no panic");
        connections.get(&to).filter(|known| known.close_reason().is_none()).cloned()
    }

    async fn accept(self) {
        while let Some(incoming) = self.endpoint.accept().await {
            let port = self.clone();
            tokio::spawn(async move {
                if let Ok(connection) = incoming.await {
                    port.start(connection);
                }
            });
        }
    }

    /// Receives what arrives on a connection until it ends.
    fn start(&self, connection: Connection) {
        let from = connection.remote_address();
        self.connections.lock().expect("no panic").insert(from, connection.clone());
        let (port, datagrams) = (self.clone(), connection.clone());
        tokio::spawn(async move {
            while let Ok(datagram) = datagrams.read_datagram().await {
                let _full = port.datagrams.try_send((from, datagram.to_vec()));
            }
        });
        let port = self.clone();
        tokio::spawn(async move {
            while let Ok((writer, mut reader)) = connection.accept_bi().await {
                let port = port.clone();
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
        });
    }
}

impl Transport for ClusterPort {
    type Writer = SendStream;
    type Reader = RecvStream;

    fn local_addr(&self) -> SocketAddr {
        self.port.endpoint.local_addr().expect("it is bound")
    }

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        match self.port.known(to) {
            Some(connection) => drop(connection.send_datagram(datagram.to_vec().into())),
            None => {
                let (port, datagram) = (self.port.clone(), datagram.to_vec());
                tokio::spawn(async move {
                    if let Ok(connection) = port.connect(to).await {
                        let _lost = connection.send_datagram(datagram.into());
                    }
                });
            }
        }
    }

    async fn receive(&self) -> io::Result<(SocketAddr, Vec<u8>)> {
        self.datagrams.lock().await.recv().await.ok_or_else(|| io::ErrorKind::NotConnected.into())
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<(SendStream, RecvStream)> {
        let connection = self.port.connect(to).await.map_err(io::Error::other)?;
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
    server: &ServerConfig,
    client: &ClientConfig,
    seed: Option<SocketAddr>,
) -> Result<(Handle<Talk>, Endpoint)> {
    let mut endpoint = Endpoint::server(server.clone(), "127.0.0.1:0".parse()?)?;
    endpoint.set_default_client_config(client.clone());
    let ((datagrams, received), (streams, accepted), (clients, mut requests)) =
        (channel(1_024), channel(64), channel(64));
    let port = Port { endpoint: endpoint.clone(), connections: Arc::default(), datagrams, streams, clients };
    tokio::spawn(port.clone().accept());
    let mut config = Config::lan();
    config.datagram_limit = 1_100; // the least that fits QUIC
    let transport = ClusterPort { port, datagrams: received.into(), streams: accepted.into() };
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

#[tokio::main]
async fn main() -> Result<()> {
    // Members on several hosts need certificates of one authority.
    let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let mut roots = quinn::rustls::RootCertStore::empty();
    roots.add(certified.cert.der().clone())?;
    let mut transport = TransportConfig::default();
    transport.max_idle_timeout(Some(Duration::from_secs(5).try_into()?)); // members ping each second
    let transport = Arc::new(transport);
    let key = quinn::rustls::pki_types::PrivatePkcs8KeyDer::from(certified.key_pair.serialize_der());
    let mut server = ServerConfig::with_single_cert(vec![certified.cert.der().clone()], key.into())?;
    server.transport_config(Arc::clone(&transport));
    let mut client = ClientConfig::with_root_certificates(Arc::new(roots))?;
    client.transport_config(transport);

    let (alice, endpoint) = start("alice", &server, &client, None)?;
    let addr = endpoint.local_addr()?;
    let (bob, _) = start("bob", &server, &client, Some(addr))?;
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
