//! The budgets of the send queues. A queued message counts against one of them, and takes no room from the others.
//!
//! A budget decides only whether a message is accepted. Its place in the [queue](super::queue) does not depend on it.

use core::ops::{Index, IndexMut};

use crate::header::Header;
use crate::payload::Payload;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(Hash))]
pub(crate) enum Budget {
    /// Broadcasts, key-values, requests and whole responses.
    Messages,
    /// Parts of responses. Their handlers refill the queue as soon as it has room, so nothing else would fit beside them.
    Parts,
    /// Messages that keep calls, subscriptions and locks working, and whose senders cannot wait. Beyond this budget, they
    /// count as [`Messages`](Self::Messages).
    Protocol,
    /// Messages without a response, and their gaps. Its limit applies to each [stream](crate::subscriptions::Stream).
    Streams,
}

impl Budget {
    pub(crate) fn of(payload: &Payload) -> Self {
        match payload.header {
            Header::Tell { .. } | Header::Gap { .. } => Self::Streams,
            Header::Ask(_)
            | Header::Response { last: true, .. }
            | Header::Broadcast(_)
            | Header::StoreUpdate
            // It belongs to the broadcasts behind it.
            | Header::Frontier { .. } => Self::Messages,
            Header::Part { .. } | Header::Response { last: false, .. } => Self::Parts,
            _ => Self::Protocol,
        }
    }

    /// Returns the maximum number of bytes on one lane, besides the backlog of one other topic.
    pub(super) fn lane_max(self) -> usize {
        match self {
            Self::Messages | Self::Parts | Self::Streams => 4 << 20,
            // Over 16 000 credits or cancellations.
            Self::Protocol => 1 << 20,
        }
    }

    /// Returns the maximum number of bytes on all lanes together.
    pub(super) fn total_max(self) -> usize {
        16 * self.lane_max()
    }
}

/// A number of bytes for each budget.
#[derive(Clone, Copy, Default)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Usage([usize; 4]);

impl Usage {
    pub(super) fn total(self) -> usize {
        self.0.iter().sum()
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self(core::array::from_fn(|at| self.0[at] + other.0[at]))
    }

    pub(super) fn minus(self, other: Self) -> Self {
        Self(core::array::from_fn(|at| self.0[at] - other.0[at]))
    }
}

impl Index<Budget> for Usage {
    type Output = usize;

    fn index(&self, budget: Budget) -> &usize {
        &self.0[budget as usize]
    }
}

impl IndexMut<Budget> for Usage {
    fn index_mut(&mut self, budget: Budget) -> &mut usize {
        &mut self.0[budget as usize]
    }
}

#[cfg(test)]
impl crate::audit::Audit for Usage {
    fn audit(&self, path: &str, sizes: &mut crate::audit::Sizes) {
        self.total().audit(path, sizes);
    }
}
