//! State shared by all parts of messaging: the node, the settings, the inboxes, and the links.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, Instant, JoinStatus, Member, MemberId, Node, State};

use crate::config::TalkConfig;

use crate::context::schemas::Schemas;
use crate::dest::{Dest, SendError};
use crate::inbox::Inboxes;
use crate::links::{LinkContext, Links, Tally};
use crate::loss_cause::LossCause;
use crate::owners::ShardKey;
use crate::payload::Cargo;
use crate::stats::TalkStats;
use crate::subscriptions::{RESTART_TIME, Subscriptions, Table, can_talk};
use crate::topic::TopicId;
use crate::version::has_other_version;

mod delivery;
mod discards;
mod ready;
mod routing;
mod schemas;

use self::discards::Discards;
pub(crate) use self::discards::{Discard, Reminder};
pub(crate) use self::ready::Ready;
use self::ready::ReadyQueue;

/// Assumed round trip to a member of the same zone that has not been pinged yet.
const SAME_ZONE_ROUND_TRIP: Duration = Duration::from_millis(1);

/// The register with [`TalkConfig::max_message`]. A number, because all releases hide those from programs.
pub(crate) const MAX_MESSAGE: &str = "talk/100";

pub(crate) struct Context {
    pub(crate) node: Node,
    /// Id of this member, cached because it is a hash.
    pub(crate) id: MemberId,
    pub(crate) config: TalkConfig,
    pub(crate) stats: TalkStats,
    pub(crate) discards: Discards,
    pub(crate) now: Instant,
    /// Epoch in which this process has started. It can rise since.
    pub(crate) first_epoch: Epoch,
    pub(crate) join: JoinStatus,
    pub(crate) lifecycle: Lifecycle,
    /// The inbox of the key-values, whose requests are accepted until this member has left.
    pub(crate) served_while_leaving: Option<u64>,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) inboxes: Inboxes,
    pub(crate) links: Links,
    schemas: Schemas,
    pub(crate) ready: ReadyQueue,
    /// Lines for the log, except for those of discards, key-values, locks and the join.
    pub(crate) warnings: VecDeque<String>,
    /// The last number given to an inbox, a call, a request or a waiting sender.
    last_id: u64,
}

// `discards` is a bounded cache.
budgets!(Context {
    returns: [subscriptions, inboxes, links, ready],
    stays: [
        node,
        id,
        config,
        stats,
        discards,
        schemas,
        now,
        first_epoch,
        join,
        lifecycle,
        served_while_leaving,
        warnings,
        last_id
    ]
});

/// The state of the leave, for the parts below it. Only the leave sets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    Running,
    /// Open requests are answered, and new ones are rejected.
    Serving,
    /// Messages in flight are delivered, and the program can send no new ones.
    Sending,
    /// The node is leaving the cluster.
    Announcing,
}

impl Context {
    pub(crate) fn new(node: Node, config: TalkConfig) -> Self {
        Self {
            id: node.local().name().id(),
            now: node.now(),
            first_epoch: node.local().epoch(),
            join: node.join_status(),
            node,
            config,
            stats: TalkStats::default(),
            discards: Discards::default(),
            lifecycle: Lifecycle::Running,
            served_while_leaving: None,
            subscriptions: Subscriptions::default(),
            inboxes: Inboxes::default(),
            links: Links::default(),
            schemas: Schemas::default(),

            ready: ReadyQueue::default(),
            warnings: VecDeque::new(),
            last_id: 0,
        }
    }

    /// Sets the time, which never goes back.
    pub(crate) fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.lifecycle == Lifecycle::Running
    }

    pub(crate) fn is_joining(&self) -> bool {
        matches!(self.join, JoinStatus::Joining { .. })
    }

    /// Returns whether other members may run or come back, and none of them responds.
    pub(crate) fn reaches_nobody(&self) -> bool {
        matches!(self.join, JoinStatus::Failed(_))
            || self.node.has_lost_peers()
            || self.node.is_presumed_first()
    }

    /// Returns the live members other than this one, which is not live itself once it has announced its leave.
    pub(crate) fn others(&self) -> impl Iterator<Item = swim_core::Member<'_>> + Clone {
        self.node.members().skip_while(|member| member.name().id() == self.id)
    }

    /// Returns whether the program may still send messages. Handlers may while this member leaves.
    pub(crate) fn accepts_messages(&self) -> bool {
        matches!(self.lifecycle, Lifecycle::Running | Lifecycle::Serving)
    }

    /// Records that a message was accepted for a member, and will not reach it.
    pub(crate) fn lose(&mut self, member: MemberId, cargo: Cargo, cause: LossCause) {
        self.links.lose(member, Tally::of(cargo, 1), cause);
    }

    pub(crate) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Borrows the links together with the parts that they use.
    pub(crate) fn split_links(&mut self) -> (&mut Links, LinkContext<'_>) {
        let Self { node, config, stats, now, links, .. } = self;
        (links, LinkContext { node, config, stats, now: *now })
    }

    pub(crate) fn check_length(&self, body: &Bytes) -> Result<(), SendError> {
        let max = self.config.max_message;
        if body.len() <= max { Ok(()) } else { Err(SendError::TooLong { len: body.len(), max }) }
    }
}

/// Members.
impl Context {
    /// Returns the members with a topic that match, including this one.
    pub(crate) fn receivers_where(
        &mut self,
        topic: &TopicId,
        matches: &dyn Fn(&Member<'_>) -> bool,
    ) -> Vec<MemberId> {
        let receivers = self.subscriptions.receivers(&self.node, self.now, topic);
        let is_match = |id: &MemberId| self.node.member_by_id(*id).is_some_and(|member| matches(&member));
        receivers.members.iter().map(|receiver| receiver.id).filter(is_match).collect()
    }

    /// Returns the members that match the condition of a destination; `None` if it has none.
    pub(crate) fn receivers_among(&mut self, to: Dest<'_>, topic: &TopicId) -> Option<Vec<MemberId>> {
        match to.borrowed() {
            Dest::AnyWhere(matches) | Dest::Where(matches) => Some(self.receivers_where(topic, matches)),
            Dest::Nearest(count) => {
                let mut members = self.receivers_where(topic, &|_| true);
                members.retain(|&member| member != self.id);
                members.sort_by_cached_key(|&member| self.round_trip(member).unwrap_or(Duration::MAX));
                members.truncate(count);
                Some(members)
            }
            _ => None,
        }
    }

    /// Returns whether one of these members has announced that it serves a topic.
    pub(crate) fn is_served_by(&mut self, topic: &TopicId, members: &[MemberId]) -> bool {
        self.subscriptions.serving(&self.node, self.now, topic).any(|member| members.contains(&member))
    }

    pub(crate) fn owner(&mut self, topic: &TopicId, key: ShardKey) -> Option<MemberId> {
        key.owner(self.subscriptions.serving(&self.node, self.now, topic))
    }

    pub(crate) fn max_message_of(&self, member: MemberId) -> Option<usize> {
        let max = self.node.member_by_id(member)?.register(MAX_MESSAGE)?.first_chunk().copied()?;
        Some(usize::try_from(u64::from_be_bytes(max)).unwrap_or(usize::MAX))
    }

    pub(crate) fn epoch_of(&self, member: MemberId) -> Option<Epoch> {
        self.node.member_by_id(member).map(|member| member.epoch())
    }

    /// Returns the round trip of pings to a member, if one is known or can be assumed.
    pub(crate) fn round_trip(&self, member: MemberId) -> Option<Duration> {
        if let Some(measured) = self.node.round_trip(member) {
            return Some(measured);
        }
        let zone = self.node.local().zone()?;
        if self.node.member_by_id(member)?.zone() == Some(zone) { Some(SAME_ZONE_ROUND_TRIP) } else { None }
    }

    /// Returns whether a member is alive or suspected.
    pub(crate) fn is_live(&self, member: MemberId) -> bool {
        self.node.member_by_id(member).is_some_and(|member| member.state() <= State::Suspect)
    }

    pub(crate) fn has_just_restarted(&self, member: MemberId) -> bool {
        self.node.restarted_at(member).is_some_and(|at| self.now.since(at) < RESTART_TIME)
    }

    /// Returns the latest known topics of a member.
    pub(crate) fn topics_of(&self, member: MemberId) -> Table<'_> {
        self.subscriptions.table(&self.node, member)
    }

    /// Returns the epoch of the process that messages to a member would reach.
    pub(crate) fn latest_epoch_of(&self, member: MemberId) -> Option<Epoch> {
        self.epoch_of(member)
            .max(self.links.epoch_of(member))
            .max(self.subscriptions.unlisted_epoch(&self.node, member))
    }

    /// Returns whether a member runs, and exchanges messages. It may have said so before the node has learned of it.
    pub(crate) fn can_talk(&self, member: MemberId) -> bool {
        (self.is_live(member) || self.subscriptions.unlisted_epoch(&self.node, member).is_some())
            && self.topics_of(member).exists()
    }

    /// Forgets the topics that members have announced, as far as that is no longer needed.
    pub(crate) fn prune_topics(&mut self) {
        self.subscriptions.prune(&self.node, |member| self.links.has_session(member));
    }

    /// Returns whether a live member has another version of messaging.
    pub(crate) fn has_other_version(&self, member: MemberId) -> bool {
        self.is_live(member) && self.node.member_by_id(member).is_some_and(|it| has_other_version(&it))
    }

    /// Returns whether another live member accepts broadcasts, and forwards them.
    pub(crate) fn is_forwarder(&self, member: MemberId) -> bool {
        let forwards = |member: Member<'_>| member.state() <= State::Suspect && can_talk(&member);
        member != self.id && self.node.member_by_id(member).is_some_and(forwards)
    }

    /// Returns a random forwarder that matches.
    pub(crate) fn random_forwarder(
        &self,
        random: u64,
        matches: impl Fn(MemberId) -> bool,
    ) -> Option<MemberId> {
        let members = || self.node.members().map(|member| member.name().id());
        let start = usize::try_from(random % self.node.members().len().max(1) as u64).unwrap_or(0);
        let mut rotated = members().skip(start).chain(members().take(start));
        rotated.find(|&member| matches(member) && self.is_forwarder(member))
    }
}
