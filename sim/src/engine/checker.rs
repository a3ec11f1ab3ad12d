//! Calls of machines, the checkers that judge them, and the report of a violation.

use std::fmt::{self, Debug, Write as _};
use std::time::Duration;

use swim_core::{Addr, Instant, Machine, StreamId, StreamInput, Transmit};

use crate::engine::trace::Trace;
use crate::{Cluster, Machines, Network, NodeId, Seed, TraceHash};

/// Judges every call of every machine. An error stops the run.
///
/// Closures are checkers too. One that never returns an error is an observer.
pub trait Checker<M: Machine> {
    /// Judges one call, before its outputs reach the network.
    fn check(&mut self, step: &Step<'_, M>) -> Result<(), Broken>;

    /// Receives what happened between two calls; ignored by default.
    fn notice(&mut self, _now: Instant, _notice: &Notice<'_>) {}
}

impl<M: Machine, F: FnMut(&Step<'_, M>) -> Result<(), Broken>> Checker<M> for F {
    fn check(&mut self, step: &Step<'_, M>) -> Result<(), Broken> {
        self(step)
    }
}

impl<M: Machine> Checker<M> for Box<dyn Checker<M>> {
    fn check(&mut self, step: &Step<'_, M>) -> Result<(), Broken> {
        (**self).check(step)
    }

    fn notice(&mut self, now: Instant, notice: &Notice<'_>) {
        (**self).notice(now, notice);
    }
}

/// One call of a machine and its results, before they reach the network.
#[derive(Debug)]
pub struct Step<'a, M: Machine> {
    /// Time of the call.
    pub now: Instant,
    /// Node of the machine.
    pub node: NodeId,
    /// Reason for the call.
    pub call: &'a Call<'a>,
    /// Outputs, in order.
    pub sent: &'a [Sent],
    /// Events, in order.
    pub events: &'a [M::Event],
    /// Whether the application takes events. Otherwise they wait in the machine.
    pub listening: bool,
    /// Next deadline of the machine.
    pub timeout: Option<Instant>,
    /// The machine after the call.
    pub machine: &'a M,
    /// All machines, including this one.
    pub machines: &'a Machines<M>,
    pub(crate) trace: &'a Trace,
}

impl<M: Machine> Step<'_, M> {
    /// Returns the hash of the run up to this call and its outputs.
    #[must_use]
    pub fn trace_hash(&self) -> TraceHash {
        self.trace.hash()
    }
}

/// Reason for a call of a machine.
#[derive(Clone, Copy, Debug)]
pub enum Call<'a> {
    /// The machine was created.
    Start,
    /// A datagram arrived.
    Datagram {
        /// Sender, as the socket reports it.
        from: &'a Addr,
        /// Content as it arrived.
        bytes: &'a [u8],
    },
    /// Something happened to a stream.
    Stream {
        /// Id of the stream.
        stream: StreamId,
        /// The input.
        arrival: &'a Arrival,
    },
    /// The machine's deadline has passed.
    Timeout,
    /// The test called [`Cluster::with`](crate::Cluster::with).
    Command,
}

/// A [`StreamInput`] that owns its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// See [`StreamInput::Accepted`].
    Accepted {
        /// Peer, as the socket reports it.
        from: Addr,
    },
    /// See [`StreamInput::Connected`].
    Connected,
    /// See [`StreamInput::Data`].
    Data(Vec<u8>),
    /// See [`StreamInput::Written`].
    Written,
    /// See [`StreamInput::Finished`].
    Finished,
    /// See [`StreamInput::Failed`].
    Failed,
}

impl Arrival {
    /// Returns the input for a machine. `scratch` holds the bytes, which the machine may overwrite.
    pub(crate) fn input<'a>(&self, scratch: &'a mut Vec<u8>) -> StreamInput<'a> {
        match self {
            Self::Accepted { from } => StreamInput::Accepted { from: from.clone() },
            Self::Connected => StreamInput::Connected,
            Self::Data(bytes) => {
                scratch.extend_from_slice(bytes);
                StreamInput::Data(scratch)
            }
            Self::Written => StreamInput::Written,
            Self::Finished => StreamInput::Finished,
            Self::Failed => StreamInput::Failed,
        }
    }

    /// Returns the name of the input, such as `connected`.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::Accepted { .. } => "accepted",
            Self::Connected => "connected",
            Self::Data(_) => "data",
            Self::Written => "written",
            Self::Finished => "finished",
            Self::Failed => "failed",
        }
    }

    /// Returns the bytes that arrived, or none.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        if let Self::Data(bytes) = self { bytes } else { &[] }
    }
}

/// One output of a machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sent {
    /// Action for the driver.
    pub transmit: Transmit,
    /// The bytes of a datagram or a write; empty otherwise.
    pub bytes: Vec<u8>,
}

impl Sent {
    /// Returns the destination of a datagram or a new stream.
    #[must_use]
    pub fn to(&self) -> Option<&Addr> {
        match &self.transmit {
            Transmit::Datagram { to } | Transmit::Connect { to, .. } => Some(to),
            Transmit::Write { .. } | Transmit::Finish { .. } | Transmit::Abort { .. } => None,
        }
    }
}

/// Something that happened outside of the calls.
#[derive(Clone, Copy, Debug)]
pub enum Notice<'a> {
    /// A node crashed.
    Crashed(NodeId),
    /// Partitions or links have changed, or the run begins.
    Network(&'a Network),
    /// A node sent a datagram to another.
    Datagram {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// Content as it was sent.
        bytes: &'a [u8],
        /// Time until it arrives, and until a copy does; `None` if it is lost.
        delays: [Option<Duration>; 2],
    },
}

/// Rule of a checker that ends a run at the user's request, without a fault.
pub const INTERRUPTED: &str = "interrupted";

/// Error of a checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    /// Short name of the rule.
    pub rule: &'static str,
    /// Description of the violation.
    pub text: String,
}

/// A broken rule, and where to find it again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// Short name of the rule.
    pub rule: &'static str,
    /// The node whose call broke it.
    pub node: NodeId,
    /// Time of that call.
    pub time: Instant,
    /// Seed of the run.
    pub seed: Seed,
    /// Description of the violation.
    pub text: String,
}

impl Violation {
    /// Whether the run only ended at the user's request.
    #[must_use]
    pub fn is_interrupt(&self) -> bool {
        self.rule == INTERRUPTED
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, node, time, seed, text } = self;
        if self.is_interrupt() {
            return write!(f, "interrupted at {time}, seed {seed}: {text}");
        }
        write!(f, "{rule} broken by {node} at {time}, seed {seed}: {text}")
    }
}

impl std::error::Error for Violation {}

/// Maximum number of events that a report lists.
const EVENTS_MAX: usize = 16;
/// Number of bytes that [`Brief`] shows of a longer list.
const BYTES_SHOWN: usize = 8;

/// One call in the history of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PastCall {
    pub(crate) at: Instant,
    pub(crate) kind: CallKind,
    pub(crate) outputs: usize,
    pub(crate) events: usize,
}

/// A [`Call`] without its bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CallKind {
    Start,
    Datagram { len: usize },
    Stream(&'static str),
    Timeout,
    Command,
}

impl CallKind {
    pub(crate) fn of(call: &Call<'_>) -> Self {
        match call {
            Call::Start => Self::Start,
            Call::Datagram { bytes, .. } => Self::Datagram { len: bytes.len() },
            Call::Stream { arrival, .. } => Self::Stream(arrival.word()),
            Call::Timeout => Self::Timeout,
            Call::Command => Self::Command,
        }
    }
}

impl fmt::Display for CallKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("start"),
            Self::Datagram { len } => write!(f, "datagram of {len} bytes"),
            Self::Stream(arrival) => write!(f, "stream {arrival}"),
            Self::Timeout => f.write_str("timeout"),
            Self::Command => f.write_str("command"),
        }
    }
}

impl fmt::Display for Call<'_> {
    /// A short description, without the bytes.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", CallKind::of(self))
    }
}

impl<M: Machine<Event: Debug>> Cluster<M> {
    /// Returns a report of the violation that stopped the run, with the last calls and events of its node; `None` without a
    /// violation.
    #[must_use]
    pub fn explain(&self) -> Option<String> {
        let violation = self.violation()?;
        let node = violation.node;
        let mut text = format!("{violation}\nlast calls of {node}:\n");
        for PastCall { at, kind, outputs, events } in &self.machines().slot(node).history {
            let _ = writeln!(text, "  {at}  {kind}: {outputs} outputs, {events} events");
        }
        let _ = writeln!(text, "last events of {node}:");
        let of_node = self.events().iter().rev().filter(|seen| seen.node == node);
        let last: Vec<_> = of_node.take(EVENTS_MAX).collect();
        for seen in last.into_iter().rev() {
            let _ = writeln!(text, "  {}  {}", seen.at, Brief(&seen.event));
        }
        Some(text)
    }
}

/// Shows a value as `{:?}` does, but of a long list of bytes only the first ones and the length: printable ones as text,
/// others in hexadecimal.
#[derive(Clone, Copy, Debug)]
pub struct Brief<T>(pub T);

impl<T: Debug> fmt::Display for Brief<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{:?}", self.0);
        let mut rest = text.as_str();
        while let Some((before, list)) = rest.split_once('[') {
            f.write_str(before)?;
            let (items, behind) = list.split_once(']').unwrap_or((list, ""));
            let bytes: Option<Vec<u8>> = items.split(", ").map(|number| number.parse().ok()).collect();
            let Some(bytes) = bytes.filter(|bytes| bytes.len() > BYTES_SHOWN) else {
                f.write_char('[')?;
                rest = list;
                continue;
            };
            let shown = &bytes[..BYTES_SHOWN];
            if shown.iter().all(|byte| byte.is_ascii_graphic() || *byte == b' ') {
                write!(f, "\"{}…\"", shown.escape_ascii())?;
            } else {
                shown.iter().try_for_each(|byte| write!(f, "{byte:02x}"))?;
                f.write_char('…')?;
            }
            write!(f, " ({} bytes)", bytes.len())?;
            rest = behind;
        }
        f.write_str(rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_long_lists_of_bytes_are_shortened() {
        let brief = |value: &dyn Debug| Brief(value).to_string();
        assert_eq!(brief(&Some([7_u8; 300])), "Some(0707070707070707… (300 bytes))");
        assert_eq!(brief(&(b"a long value", 5)), "(\"a long v…\" (12 bytes), 5)");
        assert_eq!(brief(&[[1, 2], [3, 4]]), "[[1, 2], [3, 4]]");
        assert_eq!(brief(&[[9_u8; 9]; 2]), format!("[{0}, {0}]", "0909090909090909… (9 bytes)"));
        assert_eq!(brief(&vec![1_000; 9]), format!("{:?}", [1_000; 9]));
        assert_eq!(brief(&"a [ bracket"), "\"a [ bracket\"");
    }
}
