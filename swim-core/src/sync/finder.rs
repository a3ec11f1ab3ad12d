//! A join through the member that has found this node.
//!
//! A node that restarts at its address is often reached by its cluster before it reaches a seed, and a first member has no other
//! seed at all. A datagram and the gossip on it name only a few members, and no state channel. So the sender serves as a seed.
//!
//! The same holds for a node that wakes from a long sleep: what it remembers is no more than a snapshot.

use core::time::Duration;

use swim_codec::{Addr, MemberId};

use crate::context::{Context, Lifecycle};
use crate::machine::Instant;
use crate::sync::Sync;
use crate::sync::join_status::{JoinStatus, is_seed_responding};
use crate::sync::search::{ask_for_table, awaited_attempts, is_restoring};
use crate::transport::Recipient;

/// Attempts without a table after which the node also joins by datagrams. A lost packet delays a stream for no longer than these take.
const STREAM_ATTEMPTS: u32 = 3;
/// A node that has not run for this long may have missed any change, and joins again.
pub(crate) const LONG_SLEEP: Duration = Duration::from_secs(60);

/// The last member that was asked for its table, until any member has sent one.
#[derive(Default)]
pub(super) struct Finder {
    asked: Option<(Recipient, Instant)>,
    attempts: u32,
}

impl Finder {
    pub(super) fn addr(&self) -> Option<&Addr> {
        self.asked.as_ref().map(|(member, _)| &member.addr)
    }

    pub(super) fn is_live(&self, cx: &Context) -> bool {
        self.asked.as_ref().is_some_and(|(member, _)| cx.is_live(member.id))
    }

    /// Returns whether a response in datagrams has to do.
    pub(super) fn lacks_streams(&self) -> bool {
        self.attempts > STREAM_ATTEMPTS
    }

    /// Returns whether the last attempt still has time. Each one gets a probe timeout more.
    fn is_awaited(&self, cx: &Context) -> bool {
        let time = cx.config.probe_timeout.saturating_mul(self.attempts).min(cx.config.heal_interval);
        self.asked.as_ref().is_some_and(|&(_, at)| cx.now < at + time)
    }
}

impl Sync {
    /// Returns whether this node still waits for the table of a member.
    #[inline]
    pub(crate) fn awaits_table(&self) -> bool {
        self.first_join.end_of_wait().is_some()
    }

    /// Handles a message of a member while this node awaits a table. The member `has_joined_here` unless it may belong to a cluster
    /// that was running before. `source` is the address of its datagram.
    #[cold]
    pub(crate) fn on_found(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        source: Option<&Addr>,
        has_joined_here: bool,
    ) {
        let may_be_first = self.first_join.may_be_first();
        let is_own_member = has_joined_here && may_be_first && self.finder.addr().is_none();

        // One that has just joined here knows less than a seed that has yet to respond.
        let is_early = has_joined_here && awaited_attempts(cx).next().is_some();
        if is_own_member
            || is_early
            || is_restoring(cx)
            || self.finder.is_awaited(cx)
            || is_seed_responding(cx)
        {
            return;
        }
        let known = cx.table.find_id(member).filter(|_| cx.is_live(member));
        let addr = known.and_then(|index| cx.recipient(index)).map(|to| to.addr).or_else(|| source.cloned());
        let Some(addr) = addr.filter(|_| cx.lifecycle == Lifecycle::Running) else { return };
        if self.search.is_some() {
            // Otherwise the search leads to a member that listens.
            if !has_joined_here && self.first_join.time_to_listen(cx).is_some() {
                self.add_to_search(addr);
            }
            return;
        }
        match self.join_status(cx) {
            JoinStatus::Joined => return,
            // It must not found a cluster beside the one of this member.
            JoinStatus::First => self.first_join.extend_wait(cx.now),
            _ if may_be_first && self.finder.addr().is_none() => self.first_join.extend_wait(cx.now),
            _ => {}
        }
        self.ask(cx, Recipient { addr, id: member });
    }

    /// Joins again after a [long sleep](LONG_SLEEP), through a member that was live before it, or through a lost address.
    pub(crate) fn on_long_sleep(&mut self, cx: &mut Context) {
        self.first_join.start_wait(cx.now);
        self.finder = Finder::default();
        match cx.table.others().random(&mut cx.rng).and_then(|member| cx.recipient(member)) {
            Some(member) => self.ask(cx, member),
            None => self.rejoin(cx),
        }
    }

    fn ask(&mut self, cx: &mut Context, member: Recipient) {
        let (seed, is_known) = (member.addr.clone(), cx.table.is_at(member.id, &member.addr));
        ask_for_table(cx, seed.clone());
        self.finder =
            Finder { asked: Some((member, cx.now)), attempts: self.finder.attempts.saturating_add(1) };
        // The source of a datagram may be forged, and has got its ack already.
        if self.finder.lacks_streams() && is_known {
            self.ping_seed(cx, seed);
        }
    }
}
