//! One stream: its two ends, and the segments between them.

use std::collections::VecDeque;
use std::mem;
use std::ops::{Index, IndexMut};

use swim_core::{Addr, Instant, StreamId};

use super::Breach;
use crate::{Arrival, NodeId};

/// One of the two ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Dialer,
    Acceptor,
}

impl Side {
    pub(super) fn other(self) -> Self {
        match self {
            Self::Dialer => Self::Acceptor,
            Self::Acceptor => Self::Dialer,
        }
    }
}

/// Both ends, by [`Side`].
#[derive(Debug)]
pub(super) struct Pair {
    ends: [End; 2],
    /// The path of this connection is gone for good, while new connections work.
    pub(super) is_black_hole: bool,
    /// Time at which the last segment has passed.
    pub(super) last_active: Instant,
}

impl Pair {
    pub(super) fn new(now: Instant, dialer: NodeId, stream: StreamId, acceptor: NodeId) -> Self {
        let end = |node, state| End {
            node,
            state,
            in_flight: VecDeque::new(),
            stalled_since: None,
            transmitted: None,
            has_buffered_write: false,
        };
        Self {
            ends: [end(dialer, State::Dialing(stream)), end(acceptor, State::Closed)],
            is_black_hole: false,
            last_active: now,
        }
    }

    /// Both ends are closed, and the acceptor is not about to open.
    pub(super) fn is_over(&self) -> bool {
        self.ends.iter().all(|end| matches!(end.state, State::Closed))
            && !matches!(self[Side::Dialer].in_flight.front(), Some((_, Segment::Establish { .. })))
    }
}

impl Index<Side> for Pair {
    type Output = End;

    fn index(&self, side: Side) -> &End {
        &self.ends[side as usize]
    }
}

impl IndexMut<Side> for Pair {
    fn index_mut(&mut self, side: Side) -> &mut End {
        &mut self.ends[side as usize]
    }
}

#[derive(Debug)]
pub(super) struct End {
    pub(super) node: NodeId,
    pub(super) state: State,
    /// Segments that this end has sent and that have not arrived, each with its earliest time of arrival.
    pub(super) in_flight: VecDeque<(Instant, Segment)>,
    pub(super) stalled_since: Option<Instant>,
    /// Time at which the next burst has passed a path with limited bandwidth, on which streams take turns.
    pub(super) transmitted: Option<Instant>,
    /// The kernel has buffered a write, which the machine is about to learn.
    pub(super) has_buffered_write: bool,
}

impl End {
    pub(super) fn open(&mut self) -> Result<&mut Open, Breach> {
        match &mut self.state {
            State::Open(open) => Ok(open),
            State::Dialing(_) => Err(Breach::Unconnected),
            State::Closed => Err(Breach::Unknown),
        }
    }

    /// Number of bytes in flight.
    pub(super) fn buffered(&self) -> usize {
        let len = |segment: &Segment| if let Segment::Data { bytes, .. } = segment { bytes.len() } else { 0 };
        self.in_flight.iter().map(|(_, segment)| len(segment)).sum()
    }

    /// Whether everything has arrived but the acknowledgement has not, so that this kernel retransmits.
    pub(super) fn awaits_acknowledgement(&self) -> bool {
        self.in_flight.is_empty() && matches!(&self.state, State::Open(open) if open.is_writing)
    }

    /// Drops the data in flight beyond the first `room` bytes. Returns whether the peer still has to learn of the end.
    pub(super) fn truncate(&mut self, mut room: usize) -> bool {
        let State::Open(open) = &self.state else {
            self.in_flight.clear();
            return false;
        };
        self.in_flight.retain_mut(|(_, segment)| {
            let Segment::Data { bytes, .. } = segment else { return true };
            bytes.truncate(room);
            room -= bytes.len();
            !bytes.is_empty()
        });
        !open.has_finished
    }

    /// Closes this end, and returns the id that its machine used.
    pub(super) fn close(&mut self) -> Option<StreamId> {
        match mem::replace(&mut self.state, State::Closed) {
            State::Closed => None,
            State::Dialing(stream) | State::Open(Open { stream, .. }) => Some(stream),
        }
    }
}

/// State of a stream for the machine at one end.
#[derive(Debug)]
pub(super) enum State {
    /// Not accepted yet, or closed.
    Closed,
    Dialing(StreamId),
    Open(Open),
}

#[derive(Debug)]
pub(super) struct Open {
    pub(super) stream: StreamId,
    is_writing: bool,
    has_finished: bool,
    peer_has_finished: bool,
    /// The connection broke while the machine neither read nor wrote: its next write fails.
    pub(super) is_broken: bool,
}

impl Open {
    pub(super) fn new(stream: StreamId) -> Self {
        Self { stream, is_writing: false, has_finished: false, peer_has_finished: false, is_broken: false }
    }

    pub(super) fn write(&mut self) -> Result<(), Breach> {
        if self.has_finished {
            return Err(Breach::Finished);
        }
        if mem::replace(&mut self.is_writing, true) { Err(Breach::Overlapping) } else { Ok(()) }
    }

    pub(super) fn finish(&mut self) -> Result<(), Breach> {
        if mem::replace(&mut self.has_finished, true) { Err(Breach::Finished) } else { Ok(()) }
    }

    pub(super) fn receive(&mut self, arrival: &Arrival) {
        match arrival {
            Arrival::Written => self.is_writing = false,
            Arrival::Finished => self.peer_has_finished = true,
            _ => {}
        }
    }

    /// The machine neither reads nor writes, so its driver does not watch the stream.
    pub(super) fn is_idle(&self) -> bool {
        self.peer_has_finished && !self.is_writing
    }

    pub(super) fn is_over(&self) -> bool {
        self.has_finished && self.peer_has_finished
    }
}

/// Segment between the two ends.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Segment {
    /// The SYN, with the addresses of the dialer and of the listener.
    Connect {
        from: Addr,
        to: Addr,
    },
    /// The SYN-ACK.
    Accept {
        /// The addresses of the SYN, unless the connection is accepted already.
        pending: Option<(Addr, Addr)>,
    },
    /// The ACK, after which the listener has a connection.
    Establish {
        from: Addr,
        to: Addr,
    },
    Data {
        bytes: Vec<u8>,
        /// The write counts as completed once this piece has arrived.
        completes_write: bool,
    },
    Acknowledge,
    Finish,
    Reset,
    /// The reset with which a host or a firewall rejects a new connection.
    Refusal,
    /// A reset that is sent once, so that a partition drops it.
    Abort,
    /// The kernel of the receiving end reports that the connection is broken; partitions do not stall it.
    Break,
}
