//! The budgets of the send queues. A queued message counts against one of them, and takes no room from the others.
//!
//! A budget decides only whether a message is accepted. Its place in the [queue](super::queue) does not depend on it.

use core::ops::{Index, IndexMut};

use crate::header::{Header, LOCK_TOPIC, Payload};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(Hash))]
pub(crate) enum Budget {
    /// Messages, broadcasts, requests and whole responses.
    Messages,
    /// Parts of responses. Their handlers refill the queue as soon as it has room, so nothing else would fit beside them.
    Parts,
    /// Messages that keep calls, subscriptions and locks working, and whose senders cannot wait. Beyond this budget, they
    /// count as [`Messages`](Self::Messages).
    Protocol,
}

impl Budget {
    pub(crate) fn of(payload: &Payload) -> Self {
        let Some(header) = payload.inner_header() else { return Self::Messages };
        match header {
            Header::Tell { topic, .. } if topic == LOCK_TOPIC.raw() => Self::Protocol,
            Header::Tell { .. }
            | Header::Ask { .. }
            | Header::Response { last: true, .. }
            | Header::Broadcast(_)
            | Header::Forward { .. } => Self::Messages,
            // They belong to the messages or broadcasts beside them, and are repeated until they fit. There can be one for each
            // of 65 536 topics.
            Header::FirstSeqNo { .. }
            | Header::LastSeqNo { .. }
            | Header::LastUnicastSeqNo { .. }
            | Header::Frontier { .. } => Self::Messages,
            Header::Part { .. } | Header::Response { last: false, .. } => Self::Parts,
            Header::Error { .. }
            | Header::Ack { .. }
            | Header::Cancel { .. }
            | Header::Read { .. }
            | Header::Fetch { .. }
            | Header::Credit { .. }
            | Header::End { .. }
            | Header::Trace { .. }
            | Header::WantSchema { .. }
            | Header::Schema { .. }
            | Header::SchemaMismatch { .. }
            | Header::Offers { .. }
            | Header::Restarts
            | Header::Farewell
            | Header::Returned { .. }
            | Header::Slots { .. }
            | Header::Decline { .. }
            | Header::WantGroups
            | Header::GivenUp { .. }
            | Header::WantLink { .. }
            | Header::Groups => Self::Protocol,
        }
    }

    /// Returns the maximum number of bytes on one lane, besides the backlog of one other topic.
    pub(super) fn lane_max(self) -> usize {
        match self {
            Self::Messages | Self::Parts => 4 << 20,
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
pub(super) struct Usage([usize; 3]);

impl Usage {
    pub(super) fn total(self) -> usize {
        self.0[0] + self.0[1] + self.0[2]
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self([self.0[0] + other.0[0], self.0[1] + other.0[1], self.0[2] + other.0[2]])
    }

    pub(super) fn minus(self, other: Self) -> Self {
        Self([self.0[0] - other.0[0], self.0[1] - other.0[1], self.0[2] - other.0[2]])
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
