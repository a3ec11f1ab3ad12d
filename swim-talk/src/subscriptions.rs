//! The topics of all members. Without a broker, each sender selects the receivers itself.
//!
//! Each member publishes its topics in its registers `talk/50` to `talk/57`. A member without `talk/50` exchanges no messages of this
//! [version](crate::version).
//!
//! ```text
//! register = flags (u64) · topics, ascending (u64 each) · with 32 to 62 topics: trailer (u56)
//! ```
//!
//! | flags | meaning if set |
//! |---|---|
//! | 0 to 62, one for each topic | the subscriber uses backpressure: senders wait until it has read |
//! | 31 to 61, with at most 31 topics | the member only receives messages on the topic, and serves no requests |
//! | 62 of a `talk/50` without topics | the member leaves |
//! | 63 of `talk/50` | the member accepts broadcasts, and forwards messages |
//!
//! The trailer has the flags for receiving only, of the first 56 topics.
//!
//! Beyond 224 topics, registers have no room for some of these flags. If a topic that is not served lacks its flag, the member lists the
//! served topics of that register in another one, from `talk/110` on. The list has fingerprints and not positions, because
//! registers are gossiped separately. A topic without a flag and without a list counts as served.
//!
//! Known limit: a subscriber of over 224 topics can be taken for a server if its tags leave no room for that register.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, Member, MemberId, Node, RegisterError, State};

use crate::config::{WINDOW, WINDOW_MAX};
use crate::topic::{TopicId, TopicKey};
use crate::version::FIRST_REGISTER;

const REGISTERS: [&str; 8] =
    [FIRST_REGISTER, "talk/51", "talk/52", "talk/53", "talk/54", "talk/55", "talk/56", "talk/57"];
/// For each of those, the register with the fingerprints of its served topics.
const SERVED: [&str; REGISTERS.len()] =
    ["talk/110", "talk/111", "talk/112", "talk/113", "talk/114", "talk/115", "talk/116", "talk/117"];
/// The register with a [`backpressure_window`](crate::TalkConfig::backpressure_window) above the default. A number, because all
/// releases hide those from programs.
pub(crate) const BACKPRESSURE_WINDOW: &str = "talk/102";
/// Number of registers that are filled before the others are used, because the tags of the program need registers, too.
const FILLED_FIRST: usize = 4;
/// Maximum number of topics in a register.
const TOPICS_MAX: usize = 63;
/// Maximum number of topics in a register whose first word has room for the flags of served topics.
const TOPICS_WITH_SERVED: usize = 31;
/// Length of the trailer, in bytes.
const TRAILER_LEN: usize = 7;
const TOPICS_IN_TRAILER: usize = 8 * TRAILER_LEN;
const FORWARDS: u64 = 1 << 63;
/// Flag of a first register without topics: the member has removed them, because it leaves.
const LEAVES: u64 = 1 << 62;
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
    local: [BTreeMap<TopicKey, LocalTopic>; REGISTERS.len()],
    cache: BTreeMap<TopicKey, Cached>,
}

budgets!(Subscriptions { returns: [local], stays: [cache] });

/// Numbers of inboxes with a topic.
#[derive(Clone, Copy, Default)]
struct LocalTopic {
    inboxes: u32,
    with_backpressure: u32,
    serving: u32,
}

/// How a member, or an inbox, uses a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) backpressure: bool,
    pub(crate) serves: bool,
}

/// The members that receive what is sent to a topic.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Receivers {
    pub(crate) members: Vec<Receiver>,
    /// Parent topics with at least one subscriber.
    pub(crate) parents: Vec<TopicKey>,
    /// Subscribers that were declared dead. They may only be cut off, and then count what they have missed.
    pub(crate) failed: Vec<MemberId>,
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
    pub(crate) backpressure: bool,
    /// Number of unread bytes that it accepts with backpressure.
    pub(crate) window: u64,
    pub(crate) serves: bool,
    /// Whether both members have a zone, and they differ.
    pub(crate) in_other_zone: bool,
    /// The parent topic whose window it shares with all topics below that.
    pub(crate) shared_window: Option<TopicKey>,
}

fn collect_interval(node: &Node) -> Duration {
    let members = u32::try_from(node.members().len()).unwrap_or(u32::MAX);
    COLLECT_INTERVAL_PER_MEMBER.saturating_mul(members).min(COLLECT_INTERVAL_MAX)
}

/// Returns whether a member exchanges messages.
pub(crate) fn can_talk(member: &Member<'_>) -> bool {
    member.register(REGISTERS[0]).is_some()
}

/// Returns whether a member has this very topic.
pub(crate) fn has_topic(member: &Member<'_>, topic: &TopicId) -> bool {
    usage_of(member, topic.raw()).is_some()
}

/// Returns whether a member accepts broadcasts, and forwards messages.
pub(crate) fn can_forward(member: &Member<'_>) -> bool {
    let flags = member.register(REGISTERS[0]).and_then(|value| value.first_chunk());
    flags.is_some_and(|flags| u64::from_be_bytes(*flags) & FORWARDS != 0)
}

/// Returns whether a member is leaving, or has just left or exited, so that a topic may soon be served again.
pub(crate) fn may_restart(now: Instant, member: &Member<'_>, topic: &TopicId) -> bool {
    let is_recent = now.since(member.since()) < RESTART_TIME;
    match member.state() {
        // It has removed its topics.
        State::Left => is_recent && can_talk(member),
        State::Dead => {
            let mut topics = core::iter::once(topic.raw()).chain(topic.parents().iter().copied());
            is_recent && member.has_exited() && topics.any(|topic| usage_of(member, topic).is_some())
        }
        _ => is_leaving(member),
    }
}

/// Returns whether a member has left, or has removed its topics to do so.
pub(crate) fn is_leaving(member: &Member<'_>) -> bool {
    member.state() == State::Left || member.register(REGISTERS[0]) == Some(&(FORWARDS | LEAVES).to_be_bytes())
}

fn window_of(member: &Member<'_>) -> u64 {
    let published = member.register(BACKPRESSURE_WINDOW).and_then(|value| value.first_chunk().copied());
    published.map_or(WINDOW, u64::from_be_bytes).clamp(WINDOW, WINDOW_MAX)
}

fn usage_of(member: &Member<'_>, topic: TopicKey) -> Option<Usage> {
    REGISTERS.iter().map_while(|register| member.register(register)).zip(SERVED).find_map(
        |(value, served)| {
            let (flags, topics) = value.split_first_chunk()?;
            let (topics, trailer) = topics.as_chunks();
            let at = topics.binary_search_by_key(&topic, |topic| TopicKey::from_be_bytes(*topic)).ok()?;
            let has_flag = |at: usize| u64::from_be_bytes(*flags) >> at.min(TOPICS_MAX - 1) & 1 == 1;
            let only_receives = if topics.len() <= TOPICS_WITH_SERVED {
                has_flag(TOPICS_WITH_SERVED + at)
            } else if let Some(flags) = trailer.iter().rev().nth(at / 8) {
                flags >> (at % 8) & 1 == 1
            } else {
                member
                    .register(served)
                    .is_some_and(|served| !served.as_chunks().0.contains(&fingerprint(topic)))
            };
            Some(Usage { backpressure: has_flag(at), serves: !only_receives })
        },
    )
}

/// Returns a short form of a topic, because the lists share the room for registers with the program's tags.
fn fingerprint(topic: TopicKey) -> [u8; 4] {
    // Not just one half: ids from other systems may differ only in the other one.
    let [.., a, b, c, d] = (topic ^ (topic >> 32)).to_be_bytes();
    [a, b, c, d]
}

/// Returns the value of a register with these topics, and these flags besides theirs.
fn encode(topics: &BTreeMap<TopicKey, LocalTopic>, mut flags: u64) -> Vec<u8> {
    let flags_where = |is_set: fn(&LocalTopic) -> bool| {
        topics.values().rev().fold(0, |flags, topic| flags << 1 | u64::from(is_set(topic)))
    };
    let not_served = flags_where(|topic| topic.serving == 0);
    flags |= flags_where(|topic| topic.with_backpressure > 0);
    if topics.len() <= TOPICS_WITH_SERVED {
        flags |= not_served << TOPICS_WITH_SERVED;
    }
    let mut value: Vec<u8> =
        [flags].iter().chain(topics.keys()).flat_map(|word| word.to_be_bytes()).collect();
    // Also without any flag in it: closing an inbox must not need more room. A full register has none for it.
    if (TOPICS_WITH_SERVED + 1..TOPICS_MAX).contains(&topics.len()) {
        value.extend_from_slice(&not_served.to_be_bytes()[8 - TRAILER_LEN..]);
    }
    value
}

/// The topics of this member.
impl Subscriptions {
    /// Publishes that this member exchanges messages.
    pub(crate) fn enable(node: &mut Node, now: Instant) -> Result<(), RegisterError> {
        node.set(now, REGISTERS[0], &FORWARDS.to_be_bytes())
    }

    /// Adds an inbox to a topic.
    pub(crate) fn add(
        &mut self,
        node: &mut Node,
        now: Instant,
        topic: TopicKey,
        usage: Usage,
    ) -> Result<(), RegisterError> {
        let has_common_room = self.local[..FILLED_FIRST].iter().any(|topics| topics.len() < TOPICS_MAX);
        let usable = if has_common_room { &self.local[..FILLED_FIRST] } else { &self.local[..] };
        let with_room = |max| usable.iter().position(|topics| topics.len() < max);
        // A topic never moves: registers are gossiped separately, so others might find it in neither for a moment.
        let candidates = match self.local.iter().position(|topics| topics.contains_key(&topic)) {
            Some(existing) => [Some(existing), None, None],
            // First where most members see whether it is served. If the node has no room for another register, an
            // existing one takes more topics.
            None => [TOPICS_WITH_SERVED, TOPICS_IN_TRAILER, TOPICS_MAX].map(with_room),
        };
        let mut written = Err(RegisterError::TooManyTopics);
        for register in candidates.into_iter().flatten() {
            let local = self.local[register].entry(topic).or_default();
            local.inboxes += 1;
            local.with_backpressure += u32::from(usage.backpressure);
            local.serving += u32::from(usage.serves);
            written = self.write(node, now, register);
            if written.is_ok() {
                break;
            }
            self.subtract(register, topic, usage);
        }
        written
    }

    /// Removes an inbox from a topic.
    pub(crate) fn remove(&mut self, node: &mut Node, now: Instant, topic: TopicKey, usage: Usage) {
        if let Some(register) = self.local.iter().position(|topics| topics.contains_key(&topic)) {
            self.subtract(register, topic, usage);
            // Fails only while the node leaves, which removes its registers anyway.
            let _written = self.write(node, now, register);
        }
    }

    /// Removes all topics, because this member leaves.
    pub(crate) fn clear(&mut self, node: &mut Node, now: Instant) {
        if !core::mem::take(&mut self.local[0]).is_empty() {
            let _written = node.set(now, REGISTERS[0], &(FORWARDS | LEAVES).to_be_bytes());
        }
        for register in 1..REGISTERS.len() {
            if !core::mem::take(&mut self.local[register]).is_empty() {
                let _written = self.write(node, now, register);
            }
        }
    }

    fn subtract(&mut self, register: usize, topic: TopicKey, usage: Usage) {
        let Some(local) = self.local[register].get_mut(&topic) else {
            return violated!("only a published topic is removed");
        };
        local.inboxes -= 1;
        local.with_backpressure -= u32::from(usage.backpressure);
        local.serving -= u32::from(usage.serves);
        if local.inboxes == 0 {
            self.local[register].remove(&topic);
        }
    }

    fn write(&self, node: &mut Node, now: Instant, register: usize) -> Result<(), RegisterError> {
        let flags = if register == 0 { FORWARDS } else { 0 };
        self.set_register(node, now, REGISTERS[register], &encode(&self.local[register], flags))?;
        self.write_served(node, now, register);
        Ok(())
    }

    /// Like [`Node::set`], but the lists of served topics give up their room, because the limits belong to the program.
    pub(crate) fn set_register(
        &self,
        node: &mut Node,
        now: Instant,
        key: &str,
        value: &[u8],
    ) -> Result<(), RegisterError> {
        let written = node.set(now, key, value);
        if written != Err(RegisterError::Full)
            || SERVED.iter().all(|list| node.local().register(list).is_none())
        {
            return written;
        }
        for list in SERVED {
            node.remove(now, list)?;
        }
        let written = node.set(now, key, value);
        // Those that still fit return.
        for register in 0..SERVED.len() {
            self.write_served(node, now, register);
        }
        written
    }

    /// Lists the served topics of a register, if a topic that is not served has no flag there.
    fn write_served(&self, node: &mut Node, now: Instant, register: usize) {
        let topics = &self.local[register];
        let with_flag = if topics.len() < TOPICS_MAX { TOPICS_IN_TRAILER } else { 0 };
        let is_needed = topics.values().skip(with_flag).any(|topic| topic.serving == 0);
        // A list stays, because others may still have an earlier value of the register.
        if !is_needed && node.local().register(SERVED[register]).is_none() {
            return;
        }
        let served = topics.iter().filter(|(_, topic)| topic.serving > 0);
        let value: Vec<u8> = served.flat_map(|(&topic, _)| fingerprint(topic)).collect();
        if node.set(now, SERVED[register], &value).is_err() {
            // The program's tags have taken the room. An outdated list would hide a served topic.
            let _removed = node.remove(now, SERVED[register]);
        }
    }
}

/// The topics of all members.
impl Subscriptions {
    /// Returns the live members that receive what is sent to a topic, including this one. The result is the same
    /// [`Arc`] until they change, and up to 100 ms old in a cluster of a thousand.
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

    /// Drops the cached receivers, after a join has made them wrong.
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
        // The id from a received message lacks the parents that the same topic has by name.
        let lacks_prefixes = cached.prefixes < topic.count_prefixes();
        if lacks_prefixes || (cached.version != node.version() && is_due(cached)) {
            cached.prefixes = topic.count_prefixes();
            cached.version = node.version();
            cached.collected = now;
            let receivers = Receivers::collect(node, topic);
            if receivers != *cached.receivers {
                cached.receivers = Arc::new(receivers);
            }
        }
        &cached.receivers
    }
}

impl Receivers {
    fn collect(node: &Node, topic: &TopicId) -> Self {
        let mut receivers = Self::default();
        let local_zone = node.local().zone();
        let failed = node.departed().filter(|member| member.state() == State::Dead);
        for member in node.members().chain(failed).filter(can_talk) {
            let mut usage = usage_of(&member, topic.raw());
            let mut shared_window = None;
            for &parent in topic.parents() {
                let Some(Usage { backpressure, serves }) = usage_of(&member, parent) else { continue };
                if backpressure {
                    shared_window.get_or_insert(parent);
                }
                let so_far = usage.unwrap_or_default();
                usage = Some(Usage {
                    backpressure: so_far.backpressure || backpressure,
                    serves: so_far.serves || serves,
                });
                if !receivers.parents.contains(&parent) {
                    receivers.parents.push(parent);
                }
            }
            let Some(Usage { backpressure, serves }) = usage else { continue };
            if member.state() == State::Dead {
                receivers.failed.push(member.name().id());
                if serves && !member.has_exited() {
                    receivers.silent_servers.push(member.name().id());
                }
                continue;
            }
            let in_other_zone = match (local_zone, member.zone()) {
                (Some(local), Some(zone)) => zone != local,
                _ => false,
            };
            receivers.members.push(Receiver {
                id: member.name().id(),
                backpressure,
                window: if backpressure { window_of(&member) } else { WINDOW },
                serves,
                in_other_zone,
                shared_window,
            });
        }
        receivers
    }
}
