//! The topics of all members. Without a broker, each sender selects the receivers itself.
//!
//! Each member publishes its [`own`] topics in registers, which form its [`table`]. They spread by gossip, and are also
//! [`announced`] in sessions. A member without the first register exchanges no messages of this [version](crate::version).

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Epoch, Instant, Member, MemberId, Node, State};

use self::announced::Announced;
pub(crate) use self::own::OwnTopics;
use self::table::LEAVES;
pub(crate) use self::table::{REGISTERS, Stream, Table, Usage, version_of};
use crate::topic::{TopicId, TopicKey};

mod announced;
mod own;
mod table;

/// Time after a leave within which a member is expected back, and after a restart within which it is expected to serve again.
pub(crate) const RESTART_TIME: Duration = Duration::from_secs(30);
/// Minimum time between two collections of the receivers of a topic, for each member that they have to look at, and its maximum.
const COLLECT_INTERVAL_PER_MEMBER: Duration = Duration::from_micros(100);
const COLLECT_INTERVAL_MAX: Duration = Duration::from_millis(100);
/// Maximum number of topics whose receivers are cached.
const CACHE_MAX: usize = 4_096;

/// The topics of this member, and the receivers of the topics that it sends to.
#[derive(Default)]
pub(crate) struct Subscriptions {
    pub(crate) own: OwnTopics,
    announced: Announced,
    cache: BTreeMap<TopicKey, Cached>,
    /// [`Node::version`] when a member last announced its topics. No earlier collection is used.
    announced_at: u64,
}

budgets!(Subscriptions { returns: [own, announced], stays: [cache, announced_at] });

/// The members that receive what is sent to a topic.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Receivers {
    pub(crate) members: Vec<Receiver>,
    /// Those that were declared dead. They may only be cut off, and then learn what they have missed.
    pub(crate) failed: Vec<Receiver>,
    /// Those of them that serve the topic, and were not seen to exit.
    pub(crate) silent_servers: Vec<MemberId>,
}

#[derive(Default)]
struct Cached {
    receivers: Arc<Receivers>,
    /// [`Node::version`] at the time of the collection.
    version: u64,
    collected: Instant,
    /// Number of parent topics that the collection has considered.
    prefixes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Receiver {
    pub(crate) id: MemberId,
    pub(crate) subscribes: bool,
    pub(crate) serves: bool,
    /// Whether both members have a zone, and they differ.
    pub(crate) in_other_zone: bool,
}

fn collect_interval(node: &Node) -> Duration {
    let members = u32::try_from(node.members().len()).unwrap_or(u32::MAX);
    COLLECT_INTERVAL_PER_MEMBER.saturating_mul(members).min(COLLECT_INTERVAL_MAX)
}

/// Returns the topics of a member as far as gossip has brought them.
fn table_of<'a>(member: &Member<'a>) -> Table<'a> {
    Table::new(member.epoch().get(), |at| member.register(REGISTERS[at]))
}

/// Returns whether a member exchanges messages.
pub(crate) fn can_talk(member: &Member<'_>) -> bool {
    member.register(REGISTERS[0]).is_some()
}

/// Returns whether a member has this very topic.
pub(crate) fn has_topic(member: &Member<'_>, topic: &TopicId) -> bool {
    table_of(member).get(topic.raw()).is_some()
}

/// Returns whether a member is leaving, or has just left or exited, so that a topic may soon be served again.
pub(crate) fn may_restart(now: Instant, member: &Member<'_>, topic: &TopicId) -> bool {
    let is_recent = now.since(member.since()) < RESTART_TIME;
    match member.state() {
        // It has removed its topics.
        State::Left => is_recent && can_talk(member),
        State::Dead => is_recent && member.has_exited() && table_of(member).find(topic).is_some(),
        _ => is_leaving(member),
    }
}

/// Returns whether a member has left, or has removed its topics to do so.
pub(crate) fn is_leaving(member: &Member<'_>) -> bool {
    member.state() == State::Left || member.register(REGISTERS[0]).is_some_and(announces_leave)
}

/// Returns whether the first register with a member's topics says that it leaves.
pub(crate) fn announces_leave(register: &[u8]) -> bool {
    register.first_chunk().is_some_and(|&word| u64::from_be_bytes(word) & LEAVES != 0)
}

/// The topics of one member.
impl Subscriptions {
    pub(crate) fn table<'a>(&'a self, node: &'a Node, member: MemberId) -> Table<'a> {
        self.announced.table(member, node.member_by_id(member))
    }

    /// Returns the epoch of a process that has announced its topics, although the node does not list it yet.
    pub(crate) fn unlisted_epoch(&self, node: &Node, member: MemberId) -> Option<Epoch> {
        self.announced.unlisted_epoch(node, member)
    }

    /// Handles a register from its owner. Returns whether it is newer than what was known.
    pub(crate) fn on_announced(
        &mut self,
        node: &Node,
        from: MemberId,
        epoch: Epoch,
        register: u8,
        value: &[u8],
    ) -> bool {
        self.announced_at = node.version();
        let is_news = self.announced.add(node, from, epoch, register.into(), value);
        if is_news {
            self.cache.clear();
        }
        is_news
    }

    /// Forgets the announcements that are no longer needed.
    pub(crate) fn prune(&mut self, node: &Node, has_session: impl Fn(MemberId) -> bool) {
        if self.announced.prune(node, has_session) {
            self.cache.clear();
        }
    }
}

/// The members of one topic.
impl Subscriptions {
    /// Returns the live members that receive what is sent to a topic, including this one. Changes that only gossip has brought
    /// can take up to 100 ms to appear, in a cluster of a thousand.
    pub(crate) fn receivers(&mut self, node: &Node, now: Instant, topic: &TopicId) -> &Arc<Receivers> {
        self.receivers_if(node, now, topic, |cached| {
            now.since(cached.collected) >= collect_interval(node) || cached.receivers.members.is_empty()
        })
    }

    /// Like [`receivers`](Self::receivers), but current if none of them serves the topic: a call would wait for the next
    /// change of the members, and miss this one.
    pub(crate) fn callees(&mut self, node: &Node, now: Instant, topic: &TopicId) -> &Arc<Receivers> {
        self.receivers_if(node, now, topic, |cached| {
            now.since(cached.collected) >= collect_interval(node)
                || !cached.receivers.members.iter().any(|it| it.serves)
        })
    }

    /// Drops the cached receivers, after a join or an inbox of this member has made them wrong.
    pub(crate) fn forget_receivers(&mut self) {
        self.cache.clear();
    }

    /// Returns the live members that serve requests on a topic.
    pub(crate) fn serving(
        &mut self,
        node: &Node,
        now: Instant,
        topic: &TopicId,
    ) -> impl Iterator<Item = MemberId> {
        // Not from the cache: a program that has just seen a member leave must not find it here.
        let receivers = self.receivers_if(node, now, topic, |_| true);
        receivers.members.iter().filter(|receiver| receiver.serves).map(|receiver| receiver.id)
    }

    /// Returns the receivers, and collects them again first if the members have changed and that is due.
    fn receivers_if(
        &mut self,
        node: &Node,
        now: Instant,
        topic: &TopicId,
        is_due: impl Fn(&Cached) -> bool,
    ) -> &Arc<Receivers> {
        if self.cache.len() >= CACHE_MAX && !self.cache.contains_key(&topic.raw()) {
            self.cache.clear();
        }
        let cached = self.cache.entry(topic.raw()).or_default();
        // An id that was made from a number lacks the parents that the same topic has by name.
        let lacks_prefixes = cached.prefixes < topic.parents().len();
        let is_outdated = cached.version != node.version();
        if lacks_prefixes || is_outdated && (cached.version < self.announced_at || is_due(cached)) {
            let receivers = Arc::new(Receivers::collect(node, &self.announced, topic));
            *cached = Cached {
                receivers,
                version: node.version(),
                collected: now,
                prefixes: topic.parents().len(),
            };
        }
        &cached.receivers
    }
}

impl Receivers {
    fn collect(node: &Node, announced: &Announced, topic: &TopicId) -> Self {
        let mut receivers = Self::default();
        let local_zone = node.local().zone();
        let failed = node.departed().filter(|member| member.state() == State::Dead);
        for member in node.members().chain(failed) {
            // An id is a hash, and most members have neither announced anything nor the topic.
            let table = if announced.is_empty() {
                table_of(&member)
            } else {
                announced.table(member.name().id(), Some(member))
            };
            let Some(Usage { subscribes, serves, .. }) = table.find(topic).map(|it| it.usage) else {
                continue;
            };
            let id = member.name().id();
            let in_other_zone = local_zone.zip(member.zone()).is_some_and(|(local, zone)| zone != local);
            let receiver = Receiver { id, subscribes, serves, in_other_zone };
            if member.state() != State::Dead {
                receivers.members.push(receiver);
            } else if announced.unlisted_epoch(node, id).is_none() {
                receivers.failed.push(receiver);
                receivers.silent_servers.extend((serves && !member.has_exited()).then_some(id));
            }
        }
        for id in announced.unlisted(node) {
            let listed = node.member_by_id(id);
            if listed.as_ref().is_none_or(|it| it.state() > State::Suspect)
                && announced.table(id, listed).find(topic).is_some_and(|entry| entry.usage.subscribes)
            {
                // Calls wait until the node lists it, so that all members agree on the owners of keys.
                receivers.members.push(Receiver {
                    id,
                    subscribes: true,
                    serves: false,
                    in_other_zone: false,
                });
            }
        }
        receivers
    }
}
