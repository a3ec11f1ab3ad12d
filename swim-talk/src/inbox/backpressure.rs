//! Which senders wait for an inbox. [`flow_control`](crate::links) tells them.
//!
//! ```text
//!         a message reaches a limit          10 s without a read, unless it has `Wait`
//!   open ───────────────────────────► full ───────────────────────────────────────────► stalled
//!     ▲                               │  ▲                                                │
//!     └────────── half is free ───────┘  └──────────────────── a read ────────────────────┘
//! ```
//!
//! A full inbox pauses each sender whose message arrives, and still takes that message. A stalled one pauses nobody, and drops what
//! arrives. So it delays neither its senders nor the other inboxes of its topics.

use alloc::collections::{BTreeMap, BTreeSet};
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::Incoming;
use crate::config::TalkConfig;
use crate::loss_cause::LossCause;
use crate::schema::SchemaHash;

/// Time without a read after which a full inbox is stalled.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// Number of bytes that a sender can have queued when it learns of a pause, besides its window and two messages: the queue for long
/// messages, and the usual one of several processes.
const QUEUED_MAX: usize = 160 << 20;
/// Maximum number of senders that a full inbox counts, because unknown members can invent any number of names.
const SENDERS_MAX: usize = 65_536;

/// The state of an inbox from the moment in which it is full.
pub(super) struct Full {
    last_read: Instant,
    pub(super) is_stalled: bool,
    /// Bytes that have arrived since, by sender and whether they are broadcasts.
    excess: BTreeMap<(MemberId, bool), usize>,
    /// Those of all senders that the node does not list. They share the limit of one member.
    of_strangers: usize,
    /// The schemas whose texts were counted.
    schemas: BTreeSet<SchemaHash>,
}

impl Full {
    /// Creates it after a message of this sender has reached a limit.
    pub(super) fn new(now: Instant, sender: MemberId, is_broadcast: bool) -> Self {
        let excess = BTreeMap::from([((sender, is_broadcast), 0)]);
        Self { last_read: now, is_stalled: false, excess, of_strangers: 0, schemas: BTreeSet::new() }
    }

    /// Counts a message, or returns why it is dropped. No correct sender of messages other than broadcasts reaches the limit.
    pub(super) fn admit(
        &mut self,
        config: &TalkConfig,
        message: &Incoming,
        is_member: bool,
    ) -> Result<(), LossCause> {
        let key @ (_, is_broadcast) = (message.from, message.stamp.is_some());
        if self.is_stalled {
            return Err(LossCause::Stalled);
        } else if self.excess.len() >= SENDERS_MAX && !self.excess.contains_key(&key) {
            return Err(LossCause::Overrun);
        }
        let queued =
            if is_broadcast { 0 } else { config.max_message.saturating_mul(2).saturating_add(QUEUED_MAX) };
        let own = self.excess.entry(key).or_default();
        let excess = if is_member { own } else { &mut self.of_strangers };
        if *excess >= queued.saturating_add(config.backpressure_window) {
            return Err(LossCause::Overrun);
        }
        let schema = message.subject.schema.as_ref().filter(|it| self.schemas.insert(it.hash));
        let kept = message.subject.name().len() + schema.map_or(0, |it| it.text.as_str().len());
        *excess = excess.saturating_add(message.size() + kept);
        Ok(())
    }

    pub(super) fn pauses(&self, sender: MemberId) -> bool {
        !self.is_stalled && self.excess.contains_key(&(sender, false))
    }

    /// Returns the senders that it pauses unless it is stalled.
    pub(super) fn senders(&self) -> impl Iterator<Item = MemberId> {
        self.excess.keys().filter(|(_, is_broadcast)| !is_broadcast).map(|&(sender, _)| sender)
    }

    /// Returns whether it was stalled.
    pub(super) fn on_read(&mut self, now: Instant) -> bool {
        self.last_read = now;
        core::mem::take(&mut self.is_stalled)
    }

    pub(super) fn stalls_at(&self) -> Option<Instant> {
        (!self.is_stalled).then(|| self.last_read + STALLED_AFTER)
    }
}

#[cfg(test)]
impl crate::audit::Audit for Full {
    fn audit(&self, path: &str, sizes: &mut crate::audit::Sizes) {
        true.audit(path, sizes);
    }
}
