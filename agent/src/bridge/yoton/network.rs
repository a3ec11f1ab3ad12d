//! The context of the bridge: connections with other contexts, and packages that it sends and forwards.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use interop::yoton::{
    CLOSE, CONTEXT_SLOT, GREETING_MAX, Greeting, HEADER, HEARTBEAT, NEW_CONNECTION, Package, Router,
};
use smol::channel::{self, Receiver, Sender};
use smol::future::FutureExt;
use smol::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use smol::net::TcpListener;
use smol::{Async, Timer};

use crate::ports::{self, ClientLimit, ClientSlot};
use crate::problem::warn;
use crate::sync::Mutex;
use crate::tasks::{timeout, within};

/// Maximum number of queued packages for one connection. Others are dropped.
const WAITING_MAX: usize = 10_000;
/// Maximum size of a body in bytes, as for messages of members.
const BODY_MAX: u64 = 16 << 20;
/// Idle time after which a heartbeat is sent.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// Time for a context to send its greeting.
const GREETING_TIMEOUT: Duration = Duration::from_secs(2);
/// Pause between attempts to connect.
const RETRY: Duration = Duration::from_secs(1);

pub(super) struct Network {
    pub(super) id: u64,
    state: Mutex<NetworkState>,
    received: Sender<ReceivedPackage>,
}

/// A package for this context, with its body.
pub(super) type ReceivedPackage = (Package, Vec<u8>);

struct NetworkState {
    router: Router,
    last_connection: u64,
    connections: BTreeMap<u64, Sender<Arc<Vec<u8>>>>,
}

impl Network {
    pub(super) fn new(id: u64) -> (Self, Receiver<ReceivedPackage>) {
        let (received, packages) = channel::bounded(256);
        let state =
            NetworkState { router: Router::new(id), last_connection: 0, connections: BTreeMap::new() };
        (Self { id, state: Mutex::new(state), received }, packages)
    }

    /// Sends a package to one context, or to all if `to` is 0. The lock keeps the numbers of packages in order on every
    /// connection.
    pub(super) fn send(&self, slot: u64, to: u64, regarding: u64, body: &[u8]) {
        let mut state = self.state.lock();
        // Packages without a body control the connection.
        if !body.is_empty() {
            let package = state.router.package(slot, to, regarding);
            state.forward(None, package.encode(body));
        }
    }

    pub(super) async fn accept(self: Arc<Self>, listener: TcpListener) {
        let serve = |connection, slot| Arc::clone(&self).serve(connection, slot);
        ports::serve("a context", &[listener], &ClientLimit::of_descriptors(), serve).await;
    }

    /// Keeps a connection to this address open.
    pub(super) async fn connect(self: Arc<Self>, address: String) {
        let mut reported = String::new();
        loop {
            let error = match self.call(&address).await {
                Ok(()) => "the peer has closed the connection".into(),
                Err(error) => error.to_string(),
            };
            if error != reported {
                warn(&format!(
                    "no connection to the context at {address}: {error}. The bridge keeps trying; check the address \
                     if this lasts"
                ));
                reported = error;
            }
            Timer::after(RETRY).await;
        }
    }

    async fn call(&self, address: &str) -> io::Result<()> {
        let addrs = smol::net::resolve(address).await?;
        let addr =
            addrs.iter().find(|addr| addr.is_ipv4()).or(addrs.first()).ok_or(io::ErrorKind::NotFound)?;
        let connection = Async::<TcpStream>::connect(*addr).await?;
        (&connection).write_all(self.greeting().as_bytes()).await?;
        read_greeting(&connection)
            .await?
            .ok_or_else(|| io::Error::other("the peer is not a Yoton context"))?;
        self.run(&connection, None).await
    }

    async fn serve(self: Arc<Self>, connection: smol::net::TcpStream, slot: ClientSlot) -> io::Result<()> {
        let connection = Arc::<Async<TcpStream>>::from(connection);
        let is_context = read_greeting(&connection).await?.is_some();
        let response = if is_context { self.greeting() } else { Greeting::REFUSAL.into() };
        (&*connection).write_all(response.as_bytes()).await?;
        if is_context { self.run(&connection, Some(slot)).await } else { Ok(()) }
    }

    fn greeting(&self) -> String {
        Greeting { id: self.id, process: std::process::id() }.encode()
    }

    /// `slot` belongs to the peer, if it has connected to us.
    async fn run(&self, connection: &Async<TcpStream>, slot: Option<ClientSlot>) -> io::Result<()> {
        connection.get_ref().set_nodelay(true)?;
        let (sender, queue) = channel::bounded(WAITING_MAX);
        let number = {
            let mut state = self.state.lock();
            state.last_connection += 1;
            let number = state.last_connection;
            state.connections.insert(number, sender);
            number
        };
        let _registration = Registration { network: self, number };
        if slot.is_none() {
            self.send(CONTEXT_SLOT, 0, 0, NEW_CONNECTION);
            // The peer is new to this context, too, which therefore sends its states.
            let package = Package { slot: CONTEXT_SLOT, ..Package::default() };
            let _ended = self.received.send((package, NEW_CONNECTION.to_vec())).await;
        }
        write(connection, queue).or(self.read(connection, number, slot)).await
    }

    async fn read(
        &self,
        connection: &Async<TcpStream>,
        number: u64,
        mut slot: Option<ClientSlot>,
    ) -> io::Result<()> {
        let mut stream = smol::io::BufReader::with_capacity(1 << 16, QuickAck(connection));
        loop {
            let mut header = [0; HEADER];
            stream.read_exact(&mut header).await?;
            slot.iter_mut().for_each(|slot| slot.renew(true));
            let invalid = || io::Error::other("invalid header of a package");
            let (package, len) = Package::read(&header).ok_or_else(invalid)?;
            if len == 0 {
                if package.number == CLOSE.number {
                    return Ok(());
                }
                continue;
            }
            if len > BODY_MAX {
                return Err(io::Error::other(format!("a message of {len} bytes is too long")));
            }
            // Reading in pieces limits the memory to what has arrived.
            let mut body = Vec::new();
            (&mut stream).take(len).read_to_end(&mut body).await?;
            if body.len() as u64 != len {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let route = {
                let mut state = self.state.lock();
                let route = state.router.route(&package);
                if route.on {
                    state.forward(Some(number), package.encode(&body));
                }
                route
            };
            if route.here && self.received.send((package, body)).await.is_err() {
                return Ok(());
            }
        }
    }
}

/// Removes a connection on drop, because the task of an evicted context is cancelled.
struct Registration<'a> {
    network: &'a Network,
    number: u64,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.network.state.lock().connections.remove(&self.number);
    }
}

impl NetworkState {
    fn forward(&self, except: Option<u64>, package: Vec<u8>) {
        let package = Arc::new(package);
        for (_, connection) in self.connections.iter().filter(|&(&number, _)| Some(number) != except) {
            if connection.try_send(Arc::clone(&package)).is_err() {
                tracing::warn!("dropped a package, because a connection is too slow");
            }
        }
    }
}

/// Returns `None` if the peer sends anything but a greeting.
async fn read_greeting(mut connection: &Async<TcpStream>) -> io::Result<Option<Greeting>> {
    let read = async {
        let mut line = Vec::new();
        while line.len() < GREETING_MAX && !line.ends_with(b"\r\n") {
            let mut byte = [0];
            connection.read_exact(&mut byte).await?;
            line.extend(byte);
        }
        Ok(Greeting::read(&line))
    };
    timeout(GREETING_TIMEOUT, read).await
}

async fn write(mut connection: &Async<TcpStream>, queue: Receiver<Arc<Vec<u8>>>) -> io::Result<()> {
    let heartbeat = Arc::new(HEARTBEAT.encode(b""));
    loop {
        let next = within(Some(HEARTBEAT_INTERVAL), queue.recv()).await;
        let Ok(package) = next.unwrap_or_else(|| Ok(Arc::clone(&heartbeat))) else { return Ok(()) };
        connection.write_all(&package).await?;
    }
}

/// Acknowledges data at once: the original implementation sends the body of a package only after the acknowledgement of
/// its header.
struct QuickAck<'a>(&'a Async<TcpStream>);

impl AsyncRead for QuickAck<'_> {
    fn poll_read(
        mut self: std::pin::Pin<&mut Self>,
        cx: &mut std::task::Context<'_>,
        buffer: &mut [u8],
    ) -> std::task::Poll<io::Result<usize>> {
        let read = std::pin::Pin::new(&mut self.0).poll_read(cx, buffer);
        #[cfg(target_os = "linux")]
        if read.is_ready() {
            // Optional, because it only affects the speed.
            let _slower = rustix::net::sockopt::set_tcp_quickack(self.0, true);
        }
        read
    }
}
