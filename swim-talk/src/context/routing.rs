//! Routes to other members: in the session with each, or over forwarders if a message has many receivers.
//!
//! Up to 64 receivers get a message directly. More are split into 32 groups by the bits of their ids, and one member of
//! each group forwards the message to the others. All senders use the same groups, so forwarders reuse their links, and
//! different forwarders, so the load is spread. The hops are counted, so no message runs in circles.
//!
//! Each zone has its share of the groups, so a message crosses a border only once for each group there.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::MemberId;
use swim_core::internal::NodeInternals as _;

use crate::context::{Context, Discard};
use crate::dest::SendError;
use crate::header::{Cargo, Header, Payload};
use crate::links::{Budget, Lane, Need};
use crate::owners::mix;
use crate::stats::count;
use crate::topic::TopicKey;

/// One receiver.
impl Context {
    /// Queues a message for a member.
    pub(crate) fn send(&mut self, to: MemberId, lane: Lane, payload: Payload) -> Result<(), SendError> {
        if to == self.id {
            self.links.received.push_back(payload.into_received(to));
            return Ok(());
        }
        let (budget, schema) = (Budget::of(&payload), payload.schema());
        let (links, cx) = self.split_links();
        links.push(cx, to, lane, payload).inspect_err(|error| self.report_unsent(to, budget, error))?;
        // Only now, so that the schema takes no room from its message.
        if let Some(schema) = schema {
            self.send_schema_ahead(to, lane, schema);
        }
        Ok(())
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

    /// Returns whether a message of this size, in bytes, can be queued for a member.
    pub(crate) fn has_room(&self, to: MemberId, lane: Lane, topic: TopicKey, size: usize) -> bool {
        to == self.id || self.links.lanes.has_room((to, lane), topic, size)
    }

    /// Raises the limit of all queues for so many copies of a message, so that either all of them fit or none. Reset with zeros.
    pub(crate) fn reserve_copies(&mut self, copies: usize, size: usize) {
        self.links.lanes.extra_total = copies.saturating_mul(size).min(usize::MAX / 2);
    }

    /// Dials a member although nothing is queued for it.
    pub(crate) fn connect(&mut self, to: MemberId, lane: Lane, need: Need) {
        let (links, mut cx) = self.split_links();
        links.connect(&mut cx, to, lane, need);
    }

    /// Asks a member to dial this one. A firewall may block one direction, and this member may not know its address yet.
    pub(crate) fn request_link(&mut self, from: MemberId, lane: Lane) {
        let request = Payload::new(Header::WantLink { lane: lane as u8 }, Bytes::new());
        match Lane::ALL.into_iter().find(|&other| other != lane && self.links.has_link(from, other)) {
            Some(other) if !self.is_live(from) => drop(self.send(from, other, request)),
            _ => self.node.send_payload(from, &request.encode()),
        }
    }

    pub(crate) fn on_want_link(&mut self, from: MemberId, lane: u8) {
        if let Some(&lane) = Lane::ALL.get(usize::from(lane)) {
            let (links, mut cx) = self.split_links();
            links.dial_back(&mut cx, from, lane);
        }
    }
}

/// Returns the lane of a message that does not belong to a call.
fn lane_of(payload: &Payload) -> Lane {
    if matches!(payload.header, Header::Broadcast(_)) { Lane::Quick } else { Lane::Bulk }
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
            if sent.is_ok() {
                continue;
            }
            unsent.push(first);
            if !others.is_empty() {
                unsent.extend(self.fan_out((author, hops), salt, others.to_vec(), payload));
            }
        }
        unsent
    }

    /// Finds other forwarders for a message that was queued for one which cannot be reached. That one gets its own copy later.
    pub(crate) fn on_forwarder_unreached(&mut self, forwarder: MemberId, payload: &Payload) {
        let Header::Forward { author, hops, .. } = payload.header else { return };
        let wrapped = payload.clone().into_received(self.id);
        let Some(message) = wrapped.unwrap_forwarded(author) else { return };
        let (own, others): (Vec<_>, Vec<_>) =
            wrapped.receivers().partition(|&receiver| receiver == forwarder);
        for receivers in [others, own] {
            for member in
                self.fan_out((message.from, hops.saturating_sub(1)), 0, receivers, &message.to_payload())
            {
                self.give_up(member, payload.cargo);
            }
        }
    }

    fn give_up(&mut self, member: MemberId, cargo: Cargo) {
        count(&mut self.stats.messages_lost);
        self.lose(member, cargo);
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
