//! Routes to other members: over a link, over a relay if the member cannot be reached, or over forwarders if a message
//! has many receivers.
//!
//! Up to 64 receivers get a message directly. More are split into 32 groups by the bits of their ids, and one member of
//! each group forwards the message to the others. All senders use the same groups, so forwarders reuse their links, and
//! different forwarders, so the load is spread. A relay or forwarder that cannot reach a receiver passes the message to
//! another relay. The hops are counted, so no message runs in circles.
//!
//! Each zone has its share of the groups, so a message crosses a border only once for each group there.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, Instant, MemberId, State};

use crate::context::{Context, Discard};
use crate::dest::SendError;
use crate::header::{Cargo, HOPS_MAX, Header, Payload};
use crate::links::{Budget, Lane, QueueError};
use crate::owners::mix;
use crate::stats::count;
use crate::topic::TopicKey;

/// Time for which a relay is used before the member is dialled again.
const RELAY_TIME: Duration = Duration::from_secs(60);
/// Maximum number of members with a relay.
const RELAYS_MAX: usize = 4_096;

/// The relay of each member that cannot be reached.
pub(super) type Relays = BTreeMap<MemberId, Relay>;

#[derive(Clone, Copy)]
pub(crate) struct Relay {
    member: MemberId,
    until: Instant,
    /// Epoch of the member that could not be reached. After a restart, it may be reachable.
    epoch: Option<Epoch>,
}

/// One receiver.
impl Context {
    /// Queues a message for a member, and relays it if the member cannot be reached.
    pub(crate) fn send(&mut self, to: MemberId, lane: Lane, payload: Payload) -> Result<(), SendError> {
        let budget = Budget::of(&payload);
        self.route(to, lane, payload).inspect_err(|error| self.report_unsent(to, budget, error))
    }

    /// Queues a message on a link to this member only. Use [`send`](Self::send) unless the caller has chosen the relay.
    pub(crate) fn push(&mut self, to: MemberId, lane: Lane, payload: Payload) -> Result<(), SendError> {
        let budget = Budget::of(&payload);
        self.push_on_lane(to, lane, payload).inspect_err(|error| self.report_unsent(to, budget, error))
    }

    /// Counts a message of the protocol that was not queued, because its sender has no caller to return the error to.
    #[cold]
    fn report_unsent(&mut self, to: MemberId, budget: Budget, error: &SendError) {
        if budget != Budget::Protocol {
            return;
        }
        count(&mut self.stats.protocol_messages_unsent);
        // An unreachable member needs no warning: each crash causes some, and calls and flushes report it.
        if *error == SendError::Full {
            self.discard(Discard::Protocol, to, 1, error);
        }
    }

    fn route(&mut self, to: MemberId, lane: Lane, payload: Payload) -> Result<(), SendError> {
        let can_relay = is_relayed(&payload);
        if can_relay && let Some(relay) = self.relay_to(to, lane) {
            let wrapped = Payload::forward(self.id, 1, &[to], payload.encode());
            self.push_on_lane(relay, lane, wrapped)?;
            self.on_relayed(to, payload.cargo);
            return Ok(());
        }
        match self.queue(to, lane, payload) {
            Ok(()) => Ok(()),
            Err(QueueError::Full) => Err(SendError::Full),
            Err(QueueError::Unreachable(payload)) if can_relay => self.relay(to, to, 1, &payload),
            Err(QueueError::Unreachable(payload)) => self.push_on_any_lane(to, payload),
        }
    }

    fn push_on_lane(&mut self, to: MemberId, lane: Lane, payload: Payload) -> Result<(), SendError> {
        self.queue(to, lane, payload).map_err(|error| match error {
            QueueError::Full => SendError::Full,
            QueueError::Unreachable(_) => SendError::Unreachable,
        })
    }

    fn queue(&mut self, to: MemberId, lane: Lane, payload: Payload) -> Result<(), QueueError> {
        if to == self.id {
            self.links.received.push_back(payload.into_received(to));
            return Ok(());
        }
        let schema = payload.schema();
        let (links, cx) = self.split_links();
        links.push(cx, to, lane, payload)?;
        // Only now, so that the schema takes no room from its message.
        if let Some(schema) = schema {
            self.send_schema_ahead(to, lane, schema);
        }
        Ok(())
    }

    /// Uses the other lane if only that one has a link. Some members cannot be dialled at all, and one that has just
    /// joined may be unknown: such a member has dialled only the lane of its request, which may not be that of the
    /// response.
    fn push_on_any_lane(&mut self, to: MemberId, payload: Payload) -> Result<(), SendError> {
        let lane = Lane::ALL.into_iter().find(|&lane| self.links.has_link(to, lane));
        self.push_on_lane(to, lane.ok_or(SendError::Unreachable)?, payload)
    }

    /// Returns whether a message of this size, in bytes, can be queued for a member.
    pub(crate) fn has_room(&self, to: MemberId, lane: Lane, topic: TopicKey, size: usize) -> bool {
        to == self.id || self.links.lanes.has_room((self.relay_to(to, lane).unwrap_or(to), lane), topic, size)
    }

    /// Raises the limits of the queues for so many copies of a message, so that either all of them fit or none. Reset
    /// with zeros.
    pub(crate) fn reserve_copies(&mut self, copies: usize, size: usize) {
        // One relay may take the copies of all members that cannot be reached.
        let relayed = self.relayed_members().count();
        self.links.lanes.extra_total = copies.saturating_mul(size).min(usize::MAX / 2);
        self.links.lanes.extra_per_lane =
            if relayed > 0 { (relayed + 1).saturating_mul(size).min(usize::MAX / 2) } else { 0 };
    }
}

/// Relays.
impl Context {
    /// Relays a message of this member after `failed`, its receiver or an earlier relay, could not be reached.
    fn relay(
        &mut self,
        to: MemberId,
        mut failed: MemberId,
        hops: u8,
        payload: &Payload,
    ) -> Result<(), SendError> {
        let wrapped = Payload::forward(self.id, hops, &[to], payload.encode());
        // The dials to a relay may have failed a moment ago, too.
        for _ in 0..HOPS_MAX {
            let relay = self.choose_relay(to, failed).ok_or(SendError::Unreachable)?;
            match self.push_on_lane(relay, lane_of(payload), wrapped.clone()) {
                Ok(()) => {
                    self.on_relayed(to, payload.cargo);
                    return Ok(());
                }
                Err(SendError::Unreachable) => failed = relay,
                Err(error) => return Err(error),
            }
        }
        Err(SendError::Unreachable)
    }

    /// The receipt of a relay proves little if indirect probes do not reach the member either. A flush then reports it.
    fn on_relayed(&mut self, to: MemberId, cargo: Cargo) {
        if self.node.member_by_id(to).is_some_and(|member| member.state() == State::Suspect) {
            self.lose(to, cargo);
        }
    }

    /// Returns the relay to a member, unless there is a link to the member itself.
    pub(crate) fn relay_to(&self, to: MemberId, lane: Lane) -> Option<MemberId> {
        let relay = self.valid_relay(to)?;
        // The dial of the other lane has failed first. Messages that still wait for this one must not be overtaken.
        let is_behind_queue = lane == Lane::Bulk && self.links.lanes.has_queued((to, lane));
        if is_behind_queue || self.links.has_link(to, lane) { None } else { Some(relay) }
    }

    fn valid_relay(&self, to: MemberId) -> Option<MemberId> {
        let &Relay { member, until, epoch } = self.relays.get(&to)?;
        let is_valid = self.now < until && self.is_live(member) && epoch == self.epoch_of(to);
        if is_valid { Some(member) } else { None }
    }

    /// Returns the time at which a member got its relay, whether or not the next message would take it.
    pub(crate) fn relay_chosen_at(&self, to: MemberId) -> Option<Instant> {
        self.relays.get(&to).map(|relay| relay.until - RELAY_TIME)
    }

    /// Returns the members that have a relay, whether or not the next message would take it.
    pub(crate) fn relayed_members(&self) -> impl Iterator<Item = MemberId> {
        self.relays.iter().filter(|(_, relay)| self.now < relay.until).map(|(&member, _)| member)
    }

    /// Returns a member, and those whose relay it is.
    pub(crate) fn reached_through(&self, member: MemberId) -> Vec<MemberId> {
        let relayed = self.relays.iter().filter(|(_, relay)| relay.member == member).map(|(&to, _)| to);
        core::iter::once(member).chain(relayed).collect()
    }

    /// Dials a member that has a relay, which is no longer used once that succeeds.
    pub(crate) fn dial_past_relay(&mut self, to: MemberId, lane: Lane) {
        if self.relay_to(to, lane).is_some() && self.is_live(to) {
            let (links, cx) = self.split_links();
            links.try_dial(cx, to, lane);
        }
    }

    /// Returns a relay to a live member after the route through `failed` has failed. A new one preferably has a link.
    pub(crate) fn choose_relay(&mut self, to: MemberId, failed: MemberId) -> Option<MemberId> {
        if !self.is_live(to) {
            return None;
        }
        // Through another one, later messages could overtake those that this one still has.
        if let Some(relay) = self.valid_relay(to).filter(|&relay| relay != failed) {
            return Some(relay);
        }
        let last = self.relays.remove(&to).map(|relay| relay.member);
        let is_candidate = |member| member != to && member != failed && Some(member) != last;
        let random = self.node.random();
        let peer = self.links.random_peer(random, |peer| is_candidate(peer) && self.is_forwarder(peer));
        // With three members, an expired relay is the only one.
        let expired = last.filter(|&last| last != failed && self.is_forwarder(last));
        let relay = peer.or_else(|| self.random_forwarder(random, is_candidate)).or(expired)?;
        if self.relays.len() >= RELAYS_MAX {
            self.relays.clear();
        }
        let (until, epoch) = (self.now + RELAY_TIME, self.epoch_of(to));
        self.relays.insert(to, Relay { member: relay, until, epoch });
        Some(relay)
    }

    /// Finds another route for a message that was queued for a member which could not be reached.
    pub(crate) fn on_undelivered(&mut self, member: MemberId, payload: &Payload) {
        // It was accepted already, and one relay may take the queues of several members. The total still limits them.
        self.links.lanes.extra_per_lane = usize::MAX / 2;
        self.reroute(member, payload);
        self.links.lanes.extra_per_lane = 0;
    }

    fn reroute(&mut self, member: MemberId, payload: &Payload) {
        let Header::Forward { author, hops, .. } = payload.header else {
            let sent = if is_relayed(payload) {
                self.relay(member, member, 1, payload)
            } else {
                self.push_on_any_lane(member, payload.clone())
            };
            // A schema travels with a message, which is counted itself.
            if sent.is_err() && !matches!(payload.header, Header::Schema { .. }) {
                self.give_up(member, payload.cargo);
            }
            return;
        };
        let wrapped = payload.clone().into_received(self.id);
        let receivers: Vec<MemberId> = wrapped.receivers().collect();
        let (from, message) = match wrapped.unwrap_forwarded(author) {
            Some(message) if hops < HOPS_MAX => (message.from, message.to_payload()),
            // It is malformed, or has no hop left.
            _ => return self.give_up(member, payload.cargo),
        };
        let (own, others): (Vec<_>, Vec<_>) = receivers.into_iter().partition(|&receiver| receiver == member);
        if own.is_empty() && !others.is_empty() {
            // The member was only the relay.
            for receiver in others {
                let sent = if from == self.id {
                    self.relay(receiver, member, hops + 1, &message)
                } else {
                    self.pass_on(receiver, Some(member), (from, hops + 1), &message)
                };
                if sent.is_err() {
                    self.give_up(receiver, payload.cargo);
                }
            }
            return;
        }
        // The member was a receiver, and should have forwarded the message to any others.
        for receiver in self.fan_out((from, hops), 0, others, &message) {
            self.lose(receiver, payload.cargo);
        }
        // Without receivers, a message of this member is a response to a forwarded call, which takes no relay.
        let sent = if from == self.id && !own.is_empty() {
            self.relay(member, member, hops + 1, &message)
        } else {
            self.pass_on(member, None, (from, hops), &message)
        };
        if sent.is_err() {
            self.give_up(member, payload.cargo);
        }
    }

    /// Lets a relay deliver a message of another member, whose receiver this one cannot reach. Its author never learns of that,
    /// and would keep choosing this member.
    ///
    /// `failed` is a relay that this member could not reach either. Each attempt counts as a hop, which bounds their number.
    fn pass_on(
        &mut self,
        to: MemberId,
        failed: Option<MemberId>,
        (author, hops): (MemberId, u8),
        payload: &Payload,
    ) -> Result<(), SendError> {
        // No relay reaches a suspected member either.
        let is_alive = self.node.member_by_id(to).is_some_and(|member| member.state() == State::Alive);
        if !is_alive || hops >= HOPS_MAX || !is_relayed(payload) {
            return Err(SendError::Unreachable);
        }
        // Not the author, which would count the hops from 1 again.
        let members = self.node.members().map(|member| member.name().id());
        let candidates =
            members.filter(|&member| member != to && member != author && self.is_forwarder(member));
        // Rendezvous hashing: all messages try the same relays in the same order, so none overtakes another.
        let salt = mix(number(&self.id)) ^ number(&to);
        let rank = |member: &MemberId| mix(salt ^ number(member));
        let untried = candidates.filter(|member| failed.is_none_or(|failed| rank(member) > rank(&failed)));
        let relay = untried.min_by_key(rank).ok_or(SendError::Unreachable)?;
        match self.push_on_lane(relay, lane_of(payload), self.wrap(author, hops, &[to], payload.encode())) {
            // Its dials have failed a moment ago.
            Err(SendError::Unreachable) => self.pass_on(to, Some(relay), (author, hops + 1), payload),
            sent => sent,
        }
    }

    fn give_up(&mut self, member: MemberId, cargo: Cargo) {
        count(&mut self.stats.messages_lost);
        self.lose(member, cargo);
    }
}

/// Returns whether [`Context::send`] relays a message. Calls choose their relays themselves, and missing broadcasts are
/// fetched.
fn is_relayed(payload: &Payload) -> bool {
    matches!(
        payload.header,
        Header::Tell { .. }
            | Header::FirstSeqNo { .. }
            | Header::LastSeqNo { .. }
            | Header::LastUnicastSeqNo { .. }
            | Header::Read { .. }
            | Header::SchemaMismatch { .. }
    )
}

/// Returns the lane of a message that does not belong to a call.
fn lane_of(payload: &Payload) -> Lane {
    if matches!(payload.header, Header::Broadcast(_) | Header::Read { .. } | Header::SchemaMismatch { .. }) {
        Lane::Quick
    } else {
        Lane::Bulk
    }
}

/// Many receivers.
impl Context {
    /// Sends a message of `author` to many members. Returns those that it will not reach.
    ///
    /// `hops` is the number of times that it was forwarded so far; `salt` selects other forwarders for a repetition.
    pub(crate) fn fan_out(
        &mut self,
        (author, hops): (MemberId, u8),
        salt: u64,
        receivers: Vec<MemberId>,
        payload: &Payload,
    ) -> Vec<MemberId> {
        let is_own = author == self.id;
        let (mut encoded, mut unsent) = (None, Vec::new());
        for group in self.groups(salt, receivers) {
            let Some((&first, others)) = group.split_first() else {
                violated!("no group is empty");
                continue;
            };
            let to = if others.is_empty() { &[] } else { group.as_slice() };
            let sent = if is_own && to.is_empty() {
                self.send(first, lane_of(payload), payload.clone())
            } else {
                let message = encoded.get_or_insert_with(|| payload.encode()).clone();
                self.send(first, lane_of(payload), self.wrap(author, hops + 1, to, message))
            };
            let Err(error) = sent else { continue };
            // A wrapped message takes no relay, but the copy for the first member alone can.
            let resent = match error {
                SendError::Unreachable if !is_own => self.pass_on(first, None, (author, hops + 1), payload),
                SendError::Unreachable if !others.is_empty() => {
                    self.send(first, lane_of(payload), payload.clone())
                }
                _ => Err(error),
            };
            if resent.is_err() {
                unsent.push(first);
            }
            if !others.is_empty() {
                unsent.extend(self.fan_out((author, hops), salt, others.to_vec(), payload));
            }
        }
        unsent
    }

    /// Wraps an encoded message for its next hop, and marks it as foreign unless this member is its author.
    pub(crate) fn wrap(&self, author: MemberId, hops: u8, to: &[MemberId], message: Bytes) -> Payload {
        let wrapped = Payload::forward(author, hops, to, message);
        if author == self.id { wrapped } else { wrapped.into_foreign() }
    }

    /// Sends on a message that this member has received for others.
    pub(crate) fn forward(
        &mut self,
        (author, hops): (MemberId, u8),
        receivers: Vec<MemberId>,
        payload: &Payload,
    ) {
        let (receivers, mut unsent): (Vec<_>, Vec<_>) =
            receivers.into_iter().partition(|&member| self.is_live(member));
        // The peer chooses the receivers, so their number alone must not raise the limit.
        self.reserve_copies(receivers.len().min(self.config.max_direct), payload.size());
        unsent.extend(self.fan_out((author, hops), 0, receivers, payload));
        self.reserve_copies(0, 0);
        // Anything else is repeated or fetched.
        if payload.cargo == Cargo::Message {
            for member in unsent {
                self.give_up(member, Cargo::Foreign);
            }
        }
    }

    /// Splits receivers into groups. The first member of each forwards the message to the others.
    pub(crate) fn groups(&self, salt: u64, receivers: Vec<MemberId>) -> Vec<Vec<MemberId>> {
        if receivers.len() <= self.config.max_direct {
            return receivers.into_iter().map(|receiver| alloc::vec![receiver]).collect();
        }
        let (forwarders, others): (Vec<_>, Vec<_>) =
            receivers.into_iter().partition(|&member| self.is_forwarder(member));
        let zone = |member| self.node.member_by_id(member).and_then(|member| member.zone());
        let mut groups = split(salt ^ number(&self.id), forwarders, self.config.max_direct, zone);
        groups.extend(others.into_iter().map(|receiver| alloc::vec![receiver]));
        groups
    }
}

/// Splits receivers into groups, each with its forwarder first.
fn split<'a>(
    salt: u64,
    mut receivers: Vec<MemberId>,
    max_direct: usize,
    zone: impl Fn(MemberId) -> Option<&'a str>,
) -> Vec<Vec<MemberId>> {
    receivers.sort_unstable();
    receivers.dedup();
    if receivers.len() <= max_direct {
        return receivers.into_iter().map(|receiver| alloc::vec![receiver]).collect();
    }
    let all = receivers.len();
    let mut zones = BTreeMap::<_, Vec<MemberId>>::new();
    for receiver in receivers {
        zones.entry(zone(receiver)).or_default().push(receiver);
    }
    // Zones that are too small for their own group share some with the members without a zone.
    let (mut groups, mut others) = (Vec::new(), Vec::new());
    for (zone, members) in zones {
        match group_bits(members.len(), all, max_direct) {
            Some(bits) if zone.is_some() => groups.extend(split_by_id(salt, &members, bits)),
            _ => others.extend(members),
        }
    }
    others.sort_unstable();
    let bits = group_bits(others.len(), all, max_direct).unwrap_or(0);
    groups.extend(split_by_id(salt, &others, bits));
    groups
}

/// Returns the number of id bits that select the group of a member, for `members` of `all` receivers.
///
/// All receivers together have half as many groups as may get a message directly. Returns `None` if the share of these
/// members is less than one group.
fn group_bits(members: usize, all: usize, max_direct: usize) -> Option<u32> {
    // 7/8 moves the thresholds away from zones of equal size, whose groups would change with each member that joins.
    let share = (all * 7).checked_div(members * 8)?;
    let halvings = share.checked_ilog2().map_or(0, |log| log + 1);
    (max_direct.max(4).ilog2() - 1).checked_sub(halvings)
}

/// Splits members, sorted by id, into up to `2^bits` groups.
fn split_by_id(salt: u64, members: &[MemberId], bits: u32) -> impl Iterator<Item = Vec<MemberId>> {
    // Bits that all members have in common would not split them.
    let (first, last) = (members.first().map_or(0, number), members.last().map_or(0, number));
    let common = (first ^ last).leading_zeros();
    let group = move |member: &MemberId| {
        number(member).checked_shl(common).unwrap_or(0).checked_shr(u64::BITS - bits).unwrap_or(0)
    };
    members.chunk_by(move |a, b| group(a) == group(b)).map(move |members| {
        let mut members = members.to_vec();
        let forwarder = (0..members.len()).min_by_key(|&at| mix(salt ^ number(&members[at])));
        members.swap(0, forwarder.unwrap_or(0));
        members
    })
}

fn number(member: &MemberId) -> u64 {
    u64::from_be_bytes(*member.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(count: u64) -> Vec<MemberId> {
        (1..=count).map(|member| MemberId::from_bytes(mix(member).to_be_bytes())).collect()
    }

    /// Splits members without a zone.
    fn groups(salt: u64, members: Vec<MemberId>, max_direct: usize) -> Vec<Vec<MemberId>> {
        split(salt, members, max_direct, |_| None)
    }

    #[test]
    fn every_receiver_is_in_one_group_and_two_hops_reach_1500() {
        for count in [0, 1, 64, 65, 200, 1_500] {
            let groups = groups(7, members(count), 64);
            let mut all = groups.concat();
            all.sort_unstable();
            let mut expected = members(count);
            expected.sort_unstable();
            assert_eq!(all, expected);
            assert!(groups.len() <= 64 && groups.iter().all(|group| group.len() <= 65), "{count}");
        }
    }

    #[test]
    fn each_hop_has_fewer_receivers_for_any_ids() {
        let close: Vec<MemberId> = (0..100_u64).map(|id| MemberId::from_bytes(id.to_be_bytes())).collect();
        for max_direct in [1, 2, 3, 4, 64] {
            for members in [members(100), close.clone()] {
                let groups = groups(1, members, max_direct);
                assert!(groups.iter().all(|group| group.len() < 100));
            }
        }
    }

    #[test]
    fn another_member_changes_at_most_one_forwarder() {
        let forwarders =
            |count| -> Vec<_> { groups(3, members(count), 64).into_iter().map(|group| group[0]).collect() };
        for count in 100..200 {
            let (before, after) = (forwarders(count), forwarders(count + 1));
            assert!(after.iter().filter(|forwarder| !before.contains(forwarder)).count() <= 1);
        }
    }

    /// Returns the last bytes of an id, which do not affect its group.
    fn low(member: MemberId) -> usize {
        let [.., high, low] = *member.as_bytes();
        usize::from(u16::from_be_bytes([high, low]))
    }

    #[test]
    fn a_group_has_members_of_one_zone() {
        let names = ["a", "b", "c"];
        let zone = |member: MemberId| Some(names[low(member) % 3]);
        for count in [100, 192, 1_200] {
            let groups = split(5, members(count), 64, zone);
            assert_eq!(groups.concat().len() as u64, count);
            assert!(groups.len() <= 24, "{} groups of {count}", groups.len());
            assert!(groups.iter().all(|group| group.iter().all(|&member| zone(member) == zone(group[0]))));
        }
    }

    #[test]
    fn many_zones_do_not_exceed_the_number_of_direct_receivers() {
        let names: Vec<_> = (0..300).map(|zone| alloc::format!("zone-{zone}")).collect();
        for zones in [2, 5, 17, 40, 50, 300] {
            let zone = |member: MemberId| Some(names[low(member) % zones].as_str());
            let groups = split(5, members(3_000), 64, zone);
            assert_eq!(groups.concat().len(), 3_000);
            assert!(groups.len() <= 64, "{} groups of {zones} zones", groups.len());
        }
    }
}
