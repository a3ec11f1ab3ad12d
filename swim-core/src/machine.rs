//! The contract between a protocol and its driver: inputs, outputs and time.

use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use core::ops::{Add, Sub};
use core::time::Duration;

use swim_codec::Addr;

/// A protocol without IO. A driver passes inputs to it, and carries out its output.
///
/// Every driver repeats the same five steps:
///
/// 1. **wait** until a socket has input, or until [`poll_timeout`](Self::poll_timeout);
/// 2. **feed** the input to [`handle_datagram`](Self::handle_datagram) or [`handle_stream`](Self::handle_stream);
/// 3. **[`handle_timeout`](Self::handle_timeout)** with the current time;
/// 4. **flush**: carry out the output of [`poll_transmit`](Self::poll_transmit) until it returns `None`;
/// 5. **forward** the events of [`poll_event`](Self::poll_event) to the application.
///
/// A driver can feed several inputs before a flush, or pause a flush and continue later, which makes the protocol
/// slower. Content is chosen when it is polled, so it is up to date, and nothing is sent on a stream that has ended.
/// Early calls are harmless, and late calls make the protocol slower, but never incorrect. If `now` is earlier than in
/// a previous call, the time counts as unchanged. So a clock that is set back stops all deadlines, also those of locks.
///
/// [`Checked`](crate::Checked) names the rules that a driver breaks.
pub trait Machine {
    /// Events for the application.
    type Event;

    /// Handles a datagram from this source address. The bytes are overwritten, because a sealed body is decrypted in
    /// place.
    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]);

    /// Handles an input of a stream. Inputs of unknown streams are ignored. A driver may pass [`StreamInput::Written`]
    /// and [`StreamInput::Failed`] during its flush, so a machine must not retry at once, but after a deadline.
    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>);

    /// Handles a [connection](Transmit::Connect) that the peer's host has refused (`ECONNREFUSED`), in place of
    /// [`StreamInput::Failed`]. A driver that cannot tell a refusal from other failures never calls this. A machine
    /// around a [`Node`](crate::Node) forwards it.
    fn handle_refusal(&mut self, now: Instant, stream: StreamId) {
        self.handle_stream(now, stream, StreamInput::Failed);
    }

    /// Handles all expired deadlines. Before [`poll_timeout`](Self::poll_timeout), this only updates the time.
    fn handle_timeout(&mut self, now: Instant);

    /// Returns the next output. For [`Transmit::Datagram`] and [`Transmit::Write`], `buf` contains the data; other
    /// content is cleared. The content is chosen now, so a driver that polls late sends current data.
    #[must_use]
    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit>;

    /// Returns the next event for the application.
    #[must_use]
    fn poll_event(&mut self) -> Option<Self::Event>;

    /// Returns the number of a resource that has become ready since it was last empty, such as an inbox. The driver
    /// wakes the tasks that wait for this number. A machine without such resources returns `None`.
    #[must_use]
    fn poll_ready(&mut self) -> Option<u64> {
        None
    }

    /// Returns how often the program has called `poll_notice`, if the machine has that function in place of the two above.
    /// [`Checked`](crate::Checked) does not see those calls.
    fn notice_polls(&self) -> Option<u64> {
        None
    }

    /// Maximum length of the datagrams that the machine sends, in bytes. Some paths drop longer packets silently, so a
    /// driver sends no longer ones for streams either.
    #[must_use]
    fn datagram_limit(&self) -> u16 {
        1_232
    }

    /// Returns the IP address at which peers know the machine. A driver whose host has several sends from it.
    #[must_use]
    fn advertised_ip(&self) -> Option<IpAddr> {
        None
    }

    /// Returns the time at which to call [`handle_timeout`](Self::handle_timeout) at the latest. While
    /// [`poll_transmit`](Self::poll_transmit) has output, this is not in the future, so a driver that forgets to poll
    /// is late, but never stuck. `None` means that the machine has ended: the driver drops the remaining streams and
    /// closes its sockets. There may still be events.
    #[must_use]
    fn poll_timeout(&self) -> Option<Instant>;
}

/// Id of a stream. It is never reused.
///
/// The machine and the driver number their streams separately, so ids cannot collide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum StreamId {
    /// Opened by the machine with [`Transmit::Connect`].
    Dialed(u64),
    /// Accepted by the driver and announced with [`StreamInput::Accepted`].
    Accepted(u64),
}

/// Input of a stream.
///
/// A stream of a node is one exchange: the acceptor sends a challenge, the dialer writes frames and finishes, and the
/// acceptor responds and finishes. A link, which carries messages, stays open until neither side has more to write,
/// and a [watch](crate::Node::watch_exits) until one side aborts it. A stream ends when both sides have finished, or when
/// it fails or is aborted. Neither side refers to it afterwards.
#[derive(Debug, PartialEq, Eq)]
pub enum StreamInput<'a> {
    /// The driver accepted a connection from this address.
    Accepted {
        /// Source address of the connection. Its port is not the one on which the peer listens.
        from: Addr,
    },
    /// The connection requested by [`Transmit::Connect`] is established.
    Connected,
    /// Data arrived, in order, in chunks of any size. The bytes may be overwritten.
    Data(&'a mut [u8]),
    /// The transport has accepted all data of the last [`Transmit::Write`]. This is the flow control: a machine has at
    /// most one pending write for each stream.
    Written,
    /// The peer has finished its direction. The other one is still open.
    Finished,
    /// The connection failed or was lost, and the stream has ended.
    Failed,
}

/// Output for the driver to carry out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transmit {
    /// Send the buffer as one datagram. If the socket rejects it, drop it: the protocol expects loss.
    Datagram {
        /// The destination.
        to: Addr,
    },
    /// Open a stream, and then pass [`StreamInput::Connected`] or [`StreamInput::Failed`].
    Connect {
        /// The new stream, always [`StreamId::Dialed`].
        stream: StreamId,
        /// The destination.
        to: Addr,
    },
    /// Write the whole buffer to the stream, and then pass [`StreamInput::Written`].
    Write {
        /// The stream.
        stream: StreamId,
    },
    /// Close the sending direction after all written data was sent.
    Finish {
        /// The stream.
        stream: StreamId,
    },
    /// Close the stream at once, and discard its data.
    Abort {
        /// The stream.
        stream: StreamId,
    },
}

/// A point in time, in nanoseconds since an origin that the driver chooses, usually its start.
///
/// Arithmetic saturates at zero and after 584 years.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Instant(u64);

impl Instant {
    /// The origin.
    pub const ZERO: Self = Self(0);

    /// Creates an instant from nanoseconds since the origin.
    #[must_use]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// Returns the nanoseconds since the origin.
    #[must_use]
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Returns the time since `earlier`, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// Converts a duration to nanoseconds, up to 584 years.
pub(crate) const fn nanos(duration: Duration) -> u64 {
    duration.as_secs().saturating_mul(1_000_000_000).saturating_add(duration.subsec_nanos() as u64)
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(nanos(duration)))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(duration)))
    }
}

impl fmt::Debug for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Instant {
    /// Seconds with six digits: `12.345678s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since_origin = Duration::from_nanos(self.0);
        write!(f, "{}.{:06}s", since_origin.as_secs(), since_origin.subsec_micros())
    }
}
