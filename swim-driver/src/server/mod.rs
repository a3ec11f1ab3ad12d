//! Serves requests from other processes over Unix or UDP datagrams. It needs no cluster.
//!
//! Start a server with `serve` in the `server` module of your adapter, whose documentation has a complete program.
//! `serve_with` also takes [`Options`]. In the repository, `cargo run --example descriptors` runs a daemon that opens a
//! file for its client, and passes the descriptor.
//!
//! # Handlers
//!
//! * A client is identified by its address. It has one handler at a time, which receives its datagrams in order
//!   with [`recv`](Peer::recv). Different clients are served concurrently.
//! * A handler starts before its first datagram is parsed. If it returns without calling `recv`, the datagram is
//!   refused.
//! * The closure captures what handlers share. Variables of the handler belong to one client.
//! * If a handler returns an error or panics, that is logged and counted, and the server continues.
//!
//! # Bodies
//!
//! A body is raw bytes, [`Json`], [`Postcard`], or any type that implements [`Encode`] and [`Decode`]. A [`Datagram`]
//! also has the file descriptors and credentials that [`Options`] request. Descriptors that are not taken are closed.
//!
//! # Limits
//!
//! [`Options`] limit the number of clients, their queues, and the total length of all queues. Clients above the limit are
//! rejected. Over UDP, a datagram for a full queue is dropped. [`Stats`] count both.
//!
//! Over a Unix socket, the server stops reading while a queue is full. The system then makes senders wait, or returns
//! [`SendError::Full`] to them. That delays all clients, because they share the socket. So if the handler makes no room within
//! 1 s, the server logs a warning, and drops that client's datagrams until there is room again.
//!
//! Sending never waits: [`SendError::Full`] means that a receiver is too slow.
//!
//! On Linux, unread responses over Unix sockets count against the server's send buffer. Once a quarter of it is in use, a
//! client gets at most another eighth until it has read all, and less the more clients are behind. A client that has read all always gets
//! its next response, unless one response for each of the others fills the buffer, or `sock_diag(7)` does not show theirs: it omits
//! empty ones, and sockets in other network namespaces.
//!
//! Clients whose Unix sockets were closed make room for others. Over UDP, a server cannot detect that, and source
//! addresses can be forged. A handler should therefore use [`recv_within`](Peer::recv_within) and return after a
//! timeout.
//!
//! # macOS
//!
//! macOS has no abstract Unix sockets. The server needs a path there, and each client needs its own path, which it passes
//! to [`Client::connect_with`]. The default socket buffers limit a datagram to 2 048 bytes, or 9 216 over UDP, so server
//! and client raise them to 208 KiB, the Linux default.
//!
//! # From `EasyNetwork`
//!
//! These are the equivalents of the datagram server in the Python library `EasyNetwork`:
//!
//! | `AsyncUnixDatagramServer` | swim |
//! |---|---|
//! | `handle(client)`, an async generator | the handler, a function that takes a [`Peer`] |
//! | `request = yield` | [`Peer::recv`] |
//! | `yield RecvParams(timeout=…)` | [`Peer::recv_within`] |
//! | `return` before the first `yield` | return before the first `recv`, which refuses the datagram |
//! | a parse error thrown at the `yield` | a [`RecvError`] |
//! | `client.send_packet(x)` | [`Peer::send`], or [`Peer::sender`] for other tasks |
//! | `DatagramProtocol(serializer)` | [`Json`], [`Postcard`], or your own [`Encode`] and [`Decode`] |
//! | `receive_ancillary_data`, `SocketAncillary` | [`Options::descriptors`], [`Options::credentials`] and [`Datagram`] |
//! | `unnamed_addresses_behavior` | [`Options::unnamed`] |
//! | `service_init` | code before `serve`; the closure captures shared state |
//! | `serve_forever`, `shutdown` | [`Server::closed`], [`Server::shutdown`] |
//! | unbounded queues | the [limits](#limits) above |
//!
//! # Another runtime
//!
//! An async runtime that implements [`Reactor`](crate::Reactor) can use [`serve`] and [`Client`]. Other adapters call
//! [`listen`], and then, in a task or thread:
//!
//! ```text
//! loop {
//!     if the socket is ready: serving.receive();
//!     while let Some(peer) = serving.next_peer() { start a task or thread with attend(peer, handler) }
//!     let Some(deadline) = serving.settle(waker) else { break };
//!     wait for the deadline, the waker and, unless serving.is_paused(), the socket
//! }
//! ```

mod clients;
mod connection;
mod datagram;
mod peer;
#[cfg(target_os = "linux")]
mod send_buffer;
mod serving;

pub use self::connection::{Client, Connection};
use self::datagram::DESCRIPTORS_MAX;
pub use self::datagram::{Datagram, Decode, Encode, Json, Postcard, RecvError, SendError};
pub use self::peer::{Peer, Sender, attend};
pub use self::serving::{Server, Serving, listen, serve};
pub use crate::limits::OptionsError;
pub use crate::system::Credentials;

/// Maximum for [`Options::datagram_limit`], in bytes. A buffer of that length is allocated.
const DATAGRAM_LIMIT_MAX: usize = 16 << 20;
/// Number of bytes that a queued descriptor counts as. The number of descriptors of a process is limited, and it needs
/// some for itself.
const DESCRIPTOR_BYTES: usize = 64 << 10;

/// Options of a server, which set its [limits](self#limits). A value out of range results in an
/// [`OptionsError`] before the socket is bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// Permissions of the file of a Unix socket. `None` uses the umask.
    pub mode: Option<u32>,
    /// Maximum number of clients served at the same time, at least 1.
    ///
    /// Once half of that is reached, the server checks for clients whose Unix sockets were closed. The `recv` of their
    /// handlers returns [`Closed`](RecvError::Closed).
    pub clients: usize,
    /// Maximum number of queued datagrams of one client, at least 1.
    pub queue: usize,
    /// Maximum length of all queued datagrams, in bytes. At least the length of one datagram with all its descriptors.
    ///
    /// A descriptor counts as 64 KiB, so the default allows 256 of them. A client gets at most half of what the others leave.
    pub queued_bytes: usize,
    /// Maximum length of a datagram, in bytes: 1 to 16 MiB. A longer one results in
    /// [`RecvError::TooLong`].
    pub datagram_limit: usize,
    /// Maximum number of descriptors in a datagram, at most 253. Additional ones are closed.
    pub descriptors: usize,
    /// Whether to request the [`Credentials`] of senders: process, user and group. Linux only.
    pub credentials: bool,
    /// How to handle senders without a name, to which no response can be sent.
    pub unnamed: Unnamed,
}

/// How to handle datagrams from Unix sockets without a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unnamed {
    /// Drop and count them.
    Ignore,
    /// Drop and count them, and log a warning.
    Warn,
    /// Start a handler for each of them. It cannot respond.
    Handle,
}

impl Default for Options {
    /// 1024 clients, 1024 datagrams for each and 16 MiB in total; datagrams of 64 KiB without descriptors and
    /// credentials; unnamed senders are ignored.
    fn default() -> Self {
        Self {
            mode: None,
            clients: 1024,
            queue: 1024,
            queued_bytes: 16 << 20,
            datagram_limit: 64 << 10,
            descriptors: 0,
            credentials: false,
            unnamed: Unnamed::Ignore,
        }
    }
}

impl Options {
    fn check(&self) -> Result<(), OptionsError> {
        self.check_receiving()?;
        check_range("clients", self.clients, 1, usize::MAX)?;
        check_range("queue", self.queue, 1, usize::MAX)?;
        let longest = self.datagram_limit + self.descriptors * DESCRIPTOR_BYTES;
        check_range("queued_bytes", self.queued_bytes, longest, usize::MAX)
    }

    /// Checks the options that clients use, too.
    fn check_receiving(&self) -> Result<(), OptionsError> {
        check_range("datagram_limit", self.datagram_limit, 1, DATAGRAM_LIMIT_MAX)?;
        check_range("descriptors", self.descriptors, 0, DESCRIPTORS_MAX)
    }
}

fn check_range(field: &'static str, value: usize, min: usize, max: usize) -> Result<(), OptionsError> {
    if value < min {
        return Err(OptionsError::Below { field, min });
    }
    if value > max {
        return Err(OptionsError::Above { field, max });
    }
    Ok(())
}

/// Counters of a server. They never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Datagrams received, including those that were dropped.
    pub received: u64,
    /// Datagrams whose handler returned without receiving them.
    pub refused: u64,
    /// Datagrams dropped because a queue was full: that of the client, or that of all clients.
    pub queues_full: u64,
    /// Datagrams of new clients dropped because there were too many clients.
    pub clients_full: u64,
    /// Datagrams dropped because their sender has no name.
    pub unnamed: u64,
    /// Datagrams that lost descriptors because of a limit of the options or of the process.
    pub descriptors_cut: u64,
    /// Errors that the socket returned instead of a datagram.
    pub receive_errors: u64,
    /// Handlers that returned an error or panicked.
    pub handlers_failed: u64,
}
