//! Records which members probe this node, and which one suspects it.
//!
//! A suspicion has two explanations: the accuser's pings do not arrive here, or it misses the acks. Only the first one says
//! anything about this node. The records change no behaviour.

use swim_codec::{Claim, MemberId, Status};

use crate::machine::Instant;
use crate::members::view::Member;
use crate::node::Node;

/// Number of probing members that are remembered. About one probes in each interval, and a few more help after a late ack.
const PROBERS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Inbound {
    /// The last members whose probes have arrived, each with the time of its latest one. The latest comes first.
    probers: [Option<(Instant, MemberId)>; PROBERS_MAX],
    accuser: Option<(Instant, MemberId)>,
}

impl Inbound {
    pub(super) fn on_probe(&mut self, now: Instant, member: MemberId) {
        // The member's own entry is replaced, or else the oldest.
        let own = self.probers.iter().position(|entry| entry.is_some_and(|(_, known)| known == member));
        self.probers.copy_within(..own.unwrap_or(PROBERS_MAX - 1), 1);
        self.probers[0] = Some((now, member));
    }

    /// Handles a claim about the current incarnation of this node.
    pub(super) fn on_claim(&mut self, now: Instant, claim: &Claim<'_>) {
        if let Status::Suspect { by } | Status::Dead { by } = claim.status {
            self.accuser = Some((now, by));
        }
    }
}

impl Node {
    /// Returns the last few members whose probes have reached this node at its advertised address, and when.
    pub(crate) fn last_probers(&self) -> impl Iterator<Item = (Member<'_>, Instant)> {
        self.inbound.probers.iter().flatten().filter_map(|&(time, id)| Some((self.member_by_id(id)?, time)))
    }

    /// Returns the member that has last suspected this node or declared it dead, and when this node learned of that.
    #[must_use]
    pub(crate) fn last_accuser(&self) -> Option<(Member<'_>, Instant)> {
        let (time, id) = self.inbound.accuser?;
        Some((self.member_by_id(id)?, time))
    }
}
