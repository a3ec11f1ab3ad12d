//! Serves requests over Unix or UDP datagrams.
//!
//! A server calls a handler for each client, on its own thread: a function that receives and sends datagrams, and
//! returns when it is done with the client.
//!
//! ```
//! use std::error::Error;
//! use std::time::Duration;
//!
//! use adapter_std::Addr;
//! use adapter_std::server::{Client, Json, Options, Peer, serve};
//!
//! /// Adds the numbers that a client sends, until it has sent nothing for a minute.
//! fn sum(mut peer: Peer) -> Result<(), Box<dyn Error + Send + Sync>> {
//!     let mut sum = 0;
//!     while let Ok(Json(number)) = peer.recv_within::<Json<i64>>(Duration::from_secs(60)) {
//!         sum += number;
//!         peer.send(Json(sum))?;
//!     }
//!     Ok(())
//! }
//!
//! # fn main() -> Result<(), Box<dyn Error>> {
//! # let path = std::env::temp_dir().join(format!("swim-doc-std-{}", std::process::id()));
//! # let path = path.to_str().ok_or("a path")?.to_owned();
//! let addr = Addr::unix_path(path.as_bytes())?;
//! let server = serve(addr.clone(), sum)?;
//!
//! // On Linux and over UDP, `Client::connect(addr)` lets the system choose the client's address.
//! let local = Addr::unix_path(format!("{path}.client").as_bytes())?;
//! let mut client = Client::connect_with(addr, Some(&local), Options::default())?;
//! client.send(Json(40))?;
//! client.send(Json(2))?;
//! assert_eq!(client.recv::<Json<i64>>()?.0, 40);
//! assert_eq!(client.recv::<Json<i64>>()?.0, 42);
//!
//! server.shutdown(Duration::from_secs(5));
//! # Ok(())
//! # }
//! ```
//!
//! [`swim_driver::server`] describes handlers, bodies and limits. The limit for clients also limits the threads.

use std::error::Error;
use std::future::ready;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags};
use rustix::fd::{AsFd, BorrowedFd};
use swim_core::Addr;
use swim_driver::Progress;
use swim_driver::server::{self, Connection, Serving, attend, listen};
pub use swim_driver::server::{
    Credentials, Datagram, Decode, Encode, Json, Options, OptionsError, Postcard, RecvError, SendError,
    Sender, Stats, Unnamed,
};

use crate::error::BindError;
use crate::wait::{SocketWaiter, block_on, block_on_timeout, wait_for_sockets};

/// Serves at `addr` with the default [`Options`].
///
/// The path of a Unix socket should be absolute. A file that a dead process left there is replaced, and the file is
/// removed when the server ends.
///
/// Over UDP, use the address that clients send to. A server at `0.0.0.0` or `[::]` responds from the address that the
/// system chooses, and clients ignore responses from another address.
///
/// # Errors
///
/// [`BindError`] if the socket cannot be bound, or if no thread can be started.
pub fn serve<F, E>(addr: impl Into<Addr>, handler: F) -> Result<Server, BindError>
where
    F: Fn(Peer) -> Result<(), E> + Send + Sync + 'static,
    E: Into<Box<dyn Error + Send + Sync>> + 'static,
{
    serve_with(addr, Options::default(), handler)
}

/// Like [`serve`], with other [`Options`].
///
/// # Errors
///
/// See [`serve`]. Also [`BindError::Options`] if an option is out of range.
pub fn serve_with<F, E>(addr: impl Into<Addr>, options: Options, handler: F) -> Result<Server, BindError>
where
    F: Fn(Peer) -> Result<(), E> + Send + Sync + 'static,
    E: Into<Box<dyn Error + Send + Sync>> + 'static,
{
    let addr = addr.into();
    let (server, serving) = listen(&addr, options)?;
    SocketWaiter::new()
        .and_then(|waiter| {
            let run = move || drive(serving, waiter, handler);
            thread::Builder::new().name("swim-server".into()).spawn(run)
        })
        .map_err(|error| BindError::Datagrams { addr, error })?;
    Ok(Server(server))
}

/// Receives for all clients, until the server has ended and all handlers have returned. The last lines are the order of its
/// shutdown.
fn drive<F, E>(mut serving: Serving, waiter: SocketWaiter, handler: F)
where
    F: Fn(Peer) -> Result<(), E> + Sync,
    E: Into<Box<dyn Error + Send + Sync>>,
{
    let call = |peer: server::Peer| {
        let handling = attend(peer, |peer| ready(handler(Peer(peer))));
        // `attend` has logged a panic. The handler may leave its own state inconsistent.
        let _ = catch_unwind(AssertUnwindSafe(|| block_on(handling)));
    };
    let call = &call;
    thread::scope(|scope| {
        loop {
            let progress = serving.receive();
            while let Some(peer) = serving.next_peer() {
                // If no thread is available, this drops the peer, which refuses the datagram.
                let _ = thread::Builder::new()
                    .name("swim-handler".into())
                    .spawn_scoped(scope, move || call(peer));
            }
            let Some(deadline) = serving.settle(waiter.waker()) else { return };
            let is_paused = serving.is_paused();
            if progress == Progress::Drained || is_paused {
                let socket = (!is_paused).then(|| (serving.socket().as_fd(), PollFlags::IN));
                waiter.wait(deadline, serving.clock(), socket.into_iter());
            }
        }
    });
    // A panic drops these parameters in the same order.
    drop(handler);
    drop(waiter);
    drop(serving); // notifies the threads that wait until all descriptors are closed
}

/// A running server. Dropping it ends the server without waiting for its handlers.
#[derive(Debug)]
pub struct Server(server::Server);

impl Server {
    /// Returns the address of the socket, also after it was closed.
    #[must_use]
    pub fn local_addr(&self) -> &Addr {
        self.0.local_addr()
    }

    /// Returns the counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.0.stats()
    }

    /// Calls `f` with the socket, to read and set its options. Returns `None` after the end.
    pub fn with_socket<R>(&self, f: impl FnOnce(BorrowedFd<'_>) -> R) -> Option<R> {
        self.0.with_socket(f)
    }

    /// Returns whether the server has ended, because it was shut down or its socket broke.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Ends the server. Its handlers get the error `Closed` when they receive or send, and queued datagrams are
    /// dropped.
    pub fn abort(&self) {
        self.0.abort();
    }

    /// Ends the server, and waits at most for `timeout` until its handlers have returned and all descriptors are
    /// closed. Returns whether that is the case. Has no effect after the end.
    #[allow(clippy::must_use_candidate, reason = "a program that exits does not need the result")]
    pub fn shutdown(&self, timeout: Duration) -> bool {
        block_on_timeout(timeout, self.0.shutdown()).is_some()
    }

    /// Blocks until the server has ended, its handlers have returned, and all descriptors are closed.
    pub fn closed(&self) {
        block_on(self.0.closed());
    }
}

/// A client, passed to its handler.
///
/// There is one `Peer` for each client at a time, which receives all its datagrams. After it was dropped and the
/// handler has returned, the remaining datagrams are passed to another handler. If it received nothing, the first
/// datagram is refused.
#[derive(Debug)]
pub struct Peer(server::Peer);

impl Peer {
    /// Blocks until the client's next message. The first call never blocks.
    ///
    /// # Errors
    ///
    /// [`RecvError`] if no message was received. Except after [`Closed`](RecvError::Closed), the next attempt can
    /// succeed.
    pub fn recv<T: Decode>(&mut self) -> Result<T, RecvError> {
        block_on(self.0.recv())
    }

    /// Like [`recv`](Self::recv), but returns [`RecvError::Timeout`] after `time`.
    ///
    /// # Errors
    ///
    /// See [`recv`](Self::recv).
    pub fn recv_within<T: Decode>(&mut self, time: Duration) -> Result<T, RecvError> {
        block_on(self.0.recv_within(time))
    }

    /// Sends to the client immediately, or fails.
    ///
    /// # Errors
    ///
    /// [`SendError`] if the message was not sent.
    pub fn send(&self, body: impl Encode) -> Result<(), SendError> {
        self.0.send(body)
    }

    /// Returns the client's address, or `None` for a Unix socket without a name.
    #[must_use]
    pub fn addr(&self) -> Option<&Addr> {
        self.0.addr()
    }

    /// Returns the address of the server.
    #[must_use]
    pub fn local_addr(&self) -> &Addr {
        self.0.local_addr()
    }

    /// Calls `f` with the server's socket, to read and set its options. Returns `None` after the end of the server.
    pub fn with_socket<R>(&self, f: impl FnOnce(BorrowedFd<'_>) -> R) -> Option<R> {
        self.0.with_socket(f)
    }

    /// Returns a sender for this client, which can be cloned, or `None` if the client has no address.
    #[must_use]
    pub fn sender(&self) -> Option<&Sender> {
        self.0.sender()
    }
}

/// A socket that receives only from one server.
#[derive(Debug)]
pub struct Client {
    connection: Connection,
}

impl Client {
    /// Connects to a running server. The system chooses the client's own address, which for Unix sockets works only on
    /// Linux.
    ///
    /// # Errors
    ///
    /// If the socket cannot be created or connected.
    pub fn connect(server: impl Into<Addr>) -> io::Result<Self> {
        Self::connect_with(server, None, Options::default())
    }

    /// Like [`connect`](Self::connect), with a local address. Uses only the options for the file and for receiving.
    ///
    /// # Errors
    ///
    /// See [`connect`](Self::connect).
    pub fn connect_with(server: impl Into<Addr>, local: Option<&Addr>, options: Options) -> io::Result<Self> {
        Ok(Self { connection: Connection::open(local, &server.into(), options)? })
    }

    /// Sends immediately, or fails. Reconnects if the server was restarted.
    ///
    /// # Errors
    ///
    /// [`SendError`] if the message was not sent.
    pub fn send(&self, body: impl Encode) -> Result<(), SendError> {
        self.connection.send(body)
    }

    /// Blocks until the server's next message.
    ///
    /// # Errors
    ///
    /// [`RecvError`] if no message was received. Except after [`Closed`](RecvError::Closed), the next attempt can
    /// succeed.
    pub fn recv<T: Decode>(&mut self) -> Result<T, RecvError> {
        T::decode(self.receive(|| Ok(None))?).map_err(RecvError::Parse)
    }

    /// Like [`recv`](Self::recv), but returns [`RecvError::Timeout`] after `time`.
    ///
    /// # Errors
    ///
    /// See [`recv`](Self::recv).
    #[allow(
        clippy::disallowed_methods,
        reason = "this measures how long a thread is blocked, not the time of a machine"
    )]
    pub fn recv_within<T: Decode>(&mut self, time: Duration) -> Result<T, RecvError> {
        let started = Instant::now();
        let time_left = || {
            let left = time.checked_sub(started.elapsed()).filter(|left| !left.is_zero());
            left.map(Some).ok_or(RecvError::Timeout)
        };
        T::decode(self.receive(time_left)?).map_err(RecvError::Parse)
    }

    /// Returns the client's own address, to which the server responds.
    #[must_use]
    pub fn local_addr(&self) -> Option<&Addr> {
        self.connection.local_addr()
    }

    /// Returns the address of the server.
    #[must_use]
    pub fn peer_addr(&self) -> &Addr {
        self.connection.peer_addr()
    }

    /// Blocks until a datagram arrives. `time_left` returns the remaining time, or `None` without a timeout.
    fn receive(
        &mut self,
        time_left: impl Fn() -> Result<Option<Duration>, RecvError>,
    ) -> Result<Datagram, RecvError> {
        loop {
            if let Some(datagram) = self.connection.try_recv()? {
                return Ok(datagram);
            }
            let time = time_left()?;
            wait_for_sockets(&mut [PollFd::new(self.connection.socket(), PollFlags::IN)], time);
        }
    }
}

/// For reading and setting options of the socket.
impl AsFd for Client {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.connection.socket().as_fd()
    }
}
