//! The last restarts that this node has seen. A member that has just restarted may not offer all its services yet.

use alloc::collections::VecDeque;

use swim_codec::MemberId;

use crate::machine::Instant;

/// Maximum number of restarts that are kept. Only those of the last seconds matter, and a time in each row would cost more.
const KEPT_MAX: usize = 256;

/// Oldest first.
#[derive(Default)]
pub(crate) struct Restarts(VecDeque<(MemberId, Instant)>);

impl Restarts {
    pub(crate) fn record(&mut self, member: MemberId, now: Instant) {
        self.forget(member);
        if self.0.len() == KEPT_MAX {
            self.0.pop_front();
        }
        self.0.push_back((member, now));
    }

    pub(crate) fn forget(&mut self, member: MemberId) {
        self.0.retain(|&(other, _)| other != member);
    }

    pub(crate) fn time_of(&self, member: MemberId) -> Option<Instant> {
        self.0.iter().find(|&&(other, _)| other == member).map(|&(_, at)| at)
    }
}
