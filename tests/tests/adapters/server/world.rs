//! Servers and clients on any adapter and any kind of socket. Only this file distinguishes them.

use std::error::Error;
use std::io;
use std::thread;
use std::time::Duration;

use rustix::fd::{AsFd, BorrowedFd};
use smol::channel::{self, Receiver, unbounded};
use smol::future::block_on;
use swim_core::Addr;
use swim_driver::BindError;
use swim_driver::server::{Decode, Encode, Options, RecvError, SendError, Sender, Stats};

use crate::adapter::Adapter;
use crate::places::{Places, Transport};
use crate::runtime::runtime;
use crate::timeout::{TIMEOUT, with_timeout};

/// Calls the same code for each variant.
macro_rules! any {
    ($self:ident: $($kind:ident)|+, $it:ident => $call:expr) => {
        match $self { $(Self::$kind($it) => $call),+ }
    };
}

/// Result of a handler.
pub(crate) type Answer = Result<(), Box<dyn Error + Send + Sync>>;

#[derive(Clone, Copy)]
pub(crate) struct Adapters {
    server: Adapter,
    client: Adapter,
}

impl Adapters {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let mixed = Self { server: Adapter::Tokio, client: Adapter::Std };
        Adapter::ALL.map(|on| Self { server: on, client: on }).into_iter().chain([mixed])
    }

    pub(crate) fn as_str(self) -> &'static str {
        if self.server == self.client { self.server.as_str() } else { "mixed" }
    }
}

/// Environment of one trial.
pub(crate) struct World {
    adapters: Adapters,
    pub(crate) places: Places,
}

impl World {
    pub(crate) fn new(transport: Transport, adapters: Adapters) -> Self {
        Self { adapters, places: Places::new(transport) }
    }

    /// Returns a free address.
    pub(crate) fn place(&self) -> Addr {
        self.places.next()
    }

    pub(crate) fn serve<H, F>(&self, handler: H) -> Server
    where
        H: Fn(Peer) -> F + Send + Sync + 'static,
        F: Future<Output = Answer> + Send + 'static,
    {
        self.serve_with(Options::default(), handler)
    }

    pub(crate) fn serve_with<H, F>(&self, options: Options, handler: H) -> Server
    where
        H: Fn(Peer) -> F + Send + Sync + 'static,
        F: Future<Output = Answer> + Send + 'static,
    {
        self.try_serve(&self.place(), options, handler).expect("a free address")
    }

    pub(crate) fn try_serve<H, F>(
        &self,
        addr: &Addr,
        options: Options,
        handler: H,
    ) -> Result<Server, BindError>
    where
        H: Fn(Peer) -> F + Send + Sync + 'static,
        F: Future<Output = Answer> + Send + 'static,
    {
        let addr = addr.clone();
        Ok(match self.adapters.server {
            Adapter::Std => {
                let handler = move |peer| block_on(handler(Peer::Blocking(peer)));
                Server::Blocking(adapter_std::server::serve_with(addr, options, handler)?)
            }
            Adapter::Tokio => {
                let _within = runtime().enter();
                let handler = move |peer| handler(Peer::Async(peer));
                Server::Async(adapter_tokio::server::serve_with(addr, options, handler)?)
            }
            Adapter::Smol => {
                let handler = move |peer| handler(Peer::Async(peer));
                Server::Async(adapter_smol::server::serve_with(addr, options, handler)?)
            }
        })
    }

    /// A client with an address that the system chose.
    pub(crate) fn client(&self, server: &Server) -> Client {
        self.client_with(server, None, Options::default())
    }

    pub(crate) fn client_with(&self, server: &Server, local: Option<&Addr>, options: Options) -> Client {
        self.try_client_with(server, local, options).expect("a server")
    }

    pub(crate) fn try_client_with(
        &self,
        server: &Server,
        local: Option<&Addr>,
        options: Options,
    ) -> io::Result<Client> {
        let server = server.local_addr().clone();
        let _within = runtime().enter();
        match self.adapters.client {
            Adapter::Std => {
                adapter_std::server::Client::connect_with(server, local, options).map(Client::Std)
            }
            Adapter::Tokio => {
                adapter_tokio::server::Client::connect_with(server, local, options).map(Client::Tokio)
            }
            Adapter::Smol => {
                adapter_smol::server::Client::connect_with(server, local, options).map(Client::Smol)
            }
        }
    }
}

/// The servers of tokio and smol have the same type.
pub(crate) enum Server {
    Blocking(adapter_std::server::Server),
    Async(swim_driver::server::Server),
}

impl Server {
    pub(crate) fn local_addr(&self) -> &Addr {
        any!(self: Blocking | Async, server => server.local_addr())
    }

    pub(crate) fn stats(&self) -> Stats {
        any!(self: Blocking | Async, server => server.stats())
    }

    pub(crate) fn with_socket<R>(&self, f: impl FnOnce(BorrowedFd<'_>) -> R) -> Option<R> {
        any!(self: Blocking | Async, server => server.with_socket(f))
    }

    pub(crate) fn is_closed(&self) -> bool {
        any!(self: Blocking | Async, server => server.is_closed())
    }

    pub(crate) fn abort(&self) {
        any!(self: Blocking | Async, server => server.abort());
    }

    pub(crate) fn closed(&self) {
        match self {
            Self::Blocking(server) => server.closed(),
            Self::Async(server) => with_timeout(server.closed()),
        }
    }

    pub(crate) fn shutdown(&self) {
        match self {
            Self::Blocking(server) => assert!(server.shutdown(TIMEOUT)),
            Self::Async(server) => with_timeout(server.shutdown()),
        }
    }
}

/// The argument of a handler. On the blocking adapter its futures block.
pub(crate) enum Peer {
    Blocking(adapter_std::server::Peer),
    Async(swim_driver::server::Peer),
}

impl Peer {
    pub(crate) async fn recv<T: Decode>(&mut self) -> Result<T, RecvError> {
        match self {
            Self::Blocking(peer) => peer.recv(),
            Self::Async(peer) => peer.recv().await,
        }
    }

    pub(crate) async fn recv_within<T: Decode>(&mut self, time: Duration) -> Result<T, RecvError> {
        match self {
            Self::Blocking(peer) => peer.recv_within(time),
            Self::Async(peer) => peer.recv_within(time).await,
        }
    }

    pub(crate) fn send(&self, body: impl Encode) -> Result<(), SendError> {
        if cfg!(unix) {
            return self.try_send(body);
        }
        // Under Wine a send fails while another thread sends from the same socket.
        let bytes = body.encode().map_err(SendError::Encode)?.bytes;
        let mut sent = Ok(());
        eventually(|| {
            sent = self.try_send(&bytes[..]);
            !matches!(sent, Err(SendError::Full))
        });
        sent
    }

    fn try_send(&self, body: impl Encode) -> Result<(), SendError> {
        any!(self: Blocking | Async, peer => peer.send(body))
    }

    pub(crate) fn addr(&self) -> Option<&Addr> {
        any!(self: Blocking | Async, peer => peer.addr())
    }

    pub(crate) fn local_addr(&self) -> &Addr {
        any!(self: Blocking | Async, peer => peer.local_addr())
    }

    pub(crate) fn with_socket<R>(&self, f: impl FnOnce(BorrowedFd<'_>) -> R) -> Option<R> {
        any!(self: Blocking | Async, peer => peer.with_socket(f))
    }

    pub(crate) fn sender(&self) -> Option<&Sender> {
        any!(self: Blocking | Async, peer => peer.sender())
    }
}

pub(crate) enum Client {
    Std(adapter_std::server::Client),
    Tokio(adapter_tokio::server::Client),
    Smol(adapter_smol::server::Client),
}

impl Client {
    /// Sends as soon as the socket has room.
    pub(crate) fn send(&self, body: &[u8]) {
        eventually(|| match self.try_send(body) {
            Err(SendError::Full) => false,
            sent => {
                sent.expect("a server");
                true
            }
        });
    }

    /// Sends each datagram once the previous one has arrived. UDP does not preserve order, not even between two sockets
    /// of one machine, because a thread may change its processor between two datagrams.
    pub(crate) fn send_in_order(&self, server: &Server, bodies: impl IntoIterator<Item: AsRef<[u8]>>) {
        for body in bodies {
            let before = server.stats().received;
            self.send(body.as_ref());
            eventually(|| server.stats().received > before);
        }
    }

    pub(crate) fn try_send(&self, body: impl Encode) -> Result<(), SendError> {
        any!(self: Std | Tokio | Smol, client => client.send(body))
    }

    /// Returns the next message. Panics after the timeout.
    pub(crate) fn recv<T: Decode>(&mut self) -> T {
        match self {
            Self::Std(client) => client.recv_within(TIMEOUT),
            Self::Tokio(client) => runtime().block_on(client.recv_within(TIMEOUT)),
            Self::Smol(client) => block_on(client.recv_within(TIMEOUT)),
        }
        .expect("a message")
    }

    /// Returns the next messages, sorted, because datagrams that are sent together may arrive in any order.
    pub(crate) fn recv_in_any_order<const COUNT: usize>(&mut self) -> [Vec<u8>; COUNT] {
        let mut messages = [(); COUNT].map(|()| self.recv());
        messages.sort();
        messages
    }

    pub(crate) fn recv_within<T: Decode>(&mut self, time: Duration) -> Result<T, RecvError> {
        match self {
            Self::Std(client) => client.recv_within(time),
            Self::Tokio(client) => runtime().block_on(client.recv_within(time)),
            Self::Smol(client) => block_on(client.recv_within(time)),
        }
    }

    /// Sends a datagram, and returns the response.
    pub(crate) fn ask(&mut self, body: &[u8]) -> Vec<u8> {
        self.send(body);
        self.recv()
    }

    pub(crate) fn local_addr(&self) -> &Addr {
        any!(self: Std | Tokio | Smol, client => client.local_addr()).expect("the system names it")
    }

    pub(crate) fn socket(&self) -> BorrowedFd<'_> {
        any!(self: Std | Tokio | Smol, client => client.as_fd())
    }

    pub(crate) fn peer_addr(&self) -> &Addr {
        any!(self: Std | Tokio | Smol, client => client.peer_addr())
    }
}

pub(crate) async fn echo(mut peer: Peer) -> Answer {
    loop {
        let bytes: Vec<u8> = peer.recv().await?;
        peer.send(bytes)?;
    }
}

/// A semaphore: each `open` releases one receiver.
pub(crate) fn gate() -> (channel::Sender<()>, Receiver<()>) {
    unbounded()
}

pub(crate) fn open(gate: &channel::Sender<()>) {
    gate.try_send(()).expect("a receiver waits");
}

/// Polls a condition, because no event announces it.
#[allow(clippy::disallowed_methods, reason = "nothing to wait for but the state itself")]
pub(crate) fn eventually(mut is_so: impl FnMut() -> bool) {
    let pause = Duration::from_millis(1);
    for _ in 0..TIMEOUT.as_millis() / pause.as_millis() {
        if is_so() {
            return;
        }
        thread::sleep(pause);
    }
    panic!("it takes longer than {TIMEOUT:?}");
}
