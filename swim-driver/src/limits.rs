//! Limits and counters of a driver.

use std::fmt;
use std::time::Duration;

use swim_core::{Instant, Machine, MetricKind, Metrics, Node};

/// Options of a driver.
pub struct Options<M: Machine = Node> {
    /// Limits for its streams.
    pub limits: Limits,
    /// Called when the last handle is dropped, or on an adapter when the runtime or the process ends. With `Some(Node::leave)`, a node leaves the cluster and ends after it
    /// has notified the others. With `None`, the default, it ends immediately, as in a crash.
    pub farewell: Option<fn(&mut M, Instant)>,
}

/// Limits for streams, whatever the machine and its peers do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of open streams. Each uses one descriptor.
    ///
    /// An eighth of them, and at least one, is reserved for outgoing streams. While all others are in use, incoming
    /// connections wait in the backlog. With a limit of 1, no connection is accepted, and so no member can join through
    /// this one.
    pub streams: usize,
    /// Maximum lifetime of a stream, from the dial or the accept until both sides have finished. It is a safeguard in
    /// addition to the machine's own timeout, and should be longer.
    pub stream_time: Duration,
    /// Maximum number of bytes received on a stream.
    pub stream_bytes: u64,
}

impl Default for Limits {
    /// 64 streams, each with at most 11 min and 1 GiB, which is more than a [`Node`] can be configured to use.
    fn default() -> Self {
        Self { streams: 64, stream_time: Duration::from_secs(660), stream_bytes: 1 << 30 }
    }
}

impl Limits {
    /// Raises the number of streams to what so many links need: as many again for links that are closing, and those of a node.
    #[cfg(feature = "talk")]
    pub(crate) fn with_room_for(self, links: usize) -> Self {
        Self { streams: self.streams.max(2 * links + Self::default().streams), ..self }
    }

    /// Reserves an eighth of all streams, and at least one, for those that are dialled.
    pub(crate) fn can_accept(&self, accepted: usize) -> bool {
        accepted < self.streams.saturating_sub((self.streams / 8).max(1))
    }
}

impl<M: Machine> Clone for Options<M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M: Machine> Copy for Options<M> {}

impl<M: Machine> Default for Options<M> {
    fn default() -> Self {
        Self { limits: Limits::default(), farewell: None }
    }
}

impl<M: Machine> fmt::Debug for Options<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { limits, farewell } = self;
        f.debug_struct("Options").field("limits", limits).field("farewell", &farewell.is_some()).finish()
    }
}

/// An option of a server is out of range.
#[cfg(feature = "server")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionsError {
    /// The value is too small.
    #[error("{field} must be at least {min}")]
    Below {
        /// The field of [`Options`](crate::server::Options).
        field: &'static str,
        /// The minimum.
        min: usize,
    },
    /// The value is too large.
    #[error("{field} must be at most {max}")]
    Above {
        /// The field of [`Options`](crate::server::Options).
        field: &'static str,
        /// The maximum.
        max: usize,
    },
}

/// Counters of a driver. They never decrease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct IoStats {
    /// Turns of the driver.
    pub turns: u64,
    /// Datagrams received.
    pub datagrams_received: u64,
    /// Datagrams accepted by the socket for sending.
    pub datagrams_sent: u64,
    /// Datagrams dropped because a buffer was full: that of the local socket or, with Unix sockets, of the receiver.
    pub buffers_full: u64,
    /// Datagrams dropped because of another error of the socket: no listener, no route, too long, another address
    /// family.
    pub send_errors: u64,
    /// The part of [`send_errors`](Self::send_errors) caused by the address family: a socket for IPv4 cannot send to
    /// IPv6. See [`Handle::can_reach`](crate::Handle::can_reach).
    pub unreachable_families: u64,
    /// Errors that the datagram socket returned instead of a datagram.
    pub receive_errors: u64,
    /// Datagrams dropped because the sender's Unix socket has no name, so no response could reach it.
    pub unnamed_senders: u64,
    /// Connections that could not be accepted, mostly because no descriptor was available.
    pub accept_errors: u64,
    /// Times that broken sockets were bound again.
    pub rebinds: u64,
    /// Streams dialled or accepted.
    pub streams_opened: u64,
    /// Streams refused because of [`Limits::streams`] or because no socket was available.
    pub streams_refused: u64,
    /// Streams dropped because of [`Limits::stream_time`].
    pub streams_expired: u64,
    /// Streams dropped because of [`Limits::stream_bytes`].
    pub streams_oversized: u64,
    /// Successful writes to streams.
    pub stream_writes: u64,
}

impl IoStats {
    /// Adds the metrics of the sockets.
    pub fn add_metrics(&self, metrics: &mut Metrics) {
        metrics.each(
            "swim_socket_errors_total",
            MetricKind::Counter,
            "Failed datagrams and connections, by error",
            "error",
            [
                ("buffer_full", self.buffers_full),
                ("send", self.send_errors),
                ("receive", self.receive_errors),
                ("accept", self.accept_errors),
                ("unnamed_sender", self.unnamed_senders),
                ("rebind", self.rebinds),
            ],
        );
        metrics.each(
            "swim_streams_total",
            MetricKind::Counter,
            "Streams, by outcome",
            "outcome",
            [
                ("opened", self.streams_opened),
                ("refused", self.streams_refused),
                ("expired", self.streams_expired),
                ("oversized", self.streams_oversized),
            ],
        );
    }
}

#[cfg(test)]
mod tests {
    use swim_core::{Config, REGISTER_BYTES_MAX};

    use super::*;

    #[cfg(feature = "talk")]
    #[test]
    fn all_links_can_be_accepted_and_the_default_number_needs_no_more_streams() {
        for links in [8, 256] {
            assert_eq!(Limits::for_links().with_room_for(links), Limits::for_links());
        }
        for links in [257, 640, 4_096] {
            let limits = Limits::for_links().with_room_for(links);
            assert!(limits.can_accept(links + Limits::default().streams), "{links} links");
        }
    }

    #[test]
    fn the_default_limits_exceed_what_a_node_can_use() {
        let Limits { stream_time, stream_bytes, .. } = Limits::default();
        let mut config = Config::lan();
        config.stream_timeout = stream_time;
        assert!(config.validate().is_err(), "a node can keep a stream for {stream_time:?}");
        assert!(stream_bytes > u64::from(config.max_members) * REGISTER_BYTES_MAX as u64);
    }
}
