//! Routes to other members: in the session with each. Only broadcasts and updates of key-values can take forwarders, because
//! anti-entropy repairs what those lose.
//!
//! Up to 64 receivers get such a message directly. More are split into 32 groups by the bits of their ids, and one member of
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
use crate::header::Header;
use crate::links::{Budget, Lane, Need};
use crate::loss_cause::LossCause;
use crate::owners::mix;
use crate::payload::{Cargo, Forwarding, Payload};
use crate::stats::count;

/// One receiver.
impl Context {
    /// Returns the number of bytes that a body in a datagram can have with certainty.
    pub(crate) fn datagram_room(&self) -> usize {
        /// What the node needs for itself.
        const RESERVED: usize = 200;
        usize::from(self.node.config().datagram_limit).saturating_sub(RESERVED)
    }

    pub(crate) fn send_echo(&mut self, to: MemberId, is_response: bool) {
        self.node.send_payload(to, &Payload::new(Header::Echo { is_response }, bytes::Bytes::new()).encode());
    }

    /// Queues a message for a member.
    pub(crate) fn send(&mut self, to: MemberId, lane: Lane, payload: Payload) -> Result<(), SendError> {
        if to == self.id {
            self.links.received.push_back(payload.into_received(to));
            return Ok(());
        }
        let budget = Budget::of(&payload);
        let (links, cx) = self.split_links();
        links.push(cx, to, lane, payload).inspect_err(|error| self.report_unsent(to, budget, error))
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

    /// Sorts the unsent messages to a member by its present streams. A message to one of them must follow.
    pub(crate) fn sort_streams(&mut self, to: MemberId) {
        let table = self.subscriptions.table(&self.node, to);
        self.links.sort_streams(to, table.version, |topic| table.stream_of(topic));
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

/// Many receivers.
impl Context {
    /// Sends a message of `author` to many members. Returns those that it will not reach.
    ///
    /// `hops` is the number of times that it was forwarded so far.
    pub(crate) fn fan_out(
        &mut self,
        (author, hops): (MemberId, u8),
        receivers: Vec<MemberId>,
        payload: &Payload,
    ) -> Vec<MemberId> {
        let mut unsent = Vec::new();
        for group in self.groups(receivers) {
            let Some((&first, others)) = group.split_first() else {
                violated!("no group is empty");
                continue;
            };
            let receivers = if others.is_empty() { Vec::new() } else { group.clone() };
            let copy = match (author == self.id, others) {
                (true, []) => payload.clone(),
                (true, _) => payload.with_forwarding(Some(Forwarding { author, hops: hops + 1, receivers })),
                // Its loss fails no flush of this member.
                (false, _) => payload
                    .with_forwarding(Some(Forwarding { author, hops: hops + 1, receivers }))
                    .with_cargo(Cargo::Tracked),
            };
            if self.send(first, Lane::Bulk, copy).is_err() {
                unsent.push(first);
                unsent.extend(self.fan_out((author, hops), others.to_vec(), payload));
            }
        }
        unsent
    }

    /// Finds other forwarders for a message that was queued for one which cannot be reached. That one gets its own copy later.
    pub(crate) fn on_forwarder_unreached(&mut self, forwarder: MemberId, payload: &Payload) {
        let Some(Forwarding { author, hops, receivers }) = payload.forwarding() else { return };
        let (own, others): (Vec<_>, Vec<_>) = receivers.iter().partition(|&&receiver| receiver == forwarder);
        for receivers in [others, own] {
            for member in
                self.fan_out((*author, hops.saturating_sub(1)), receivers, &payload.with_forwarding(None))
            {
                count(&mut self.stats.messages_lost);
                self.lose(member, payload.cargo, LossCause::QueueFull);
            }
        }
    }

    /// Splits receivers into groups. The first member of each forwards the message to the others.
    fn groups(&self, receivers: Vec<MemberId>) -> Vec<Vec<MemberId>> {
        if receivers.len() <= self.config.max_direct {
            return receivers.into_iter().map(|receiver| alloc::vec![receiver]).collect();
        }
        let (forwarders, others): (Vec<_>, Vec<_>) =
            receivers.into_iter().partition(|&member| self.is_forwarder(member));
        let zone = |member| self.node.member_by_id(member).and_then(|member| member.zone());
        let mut groups = split(number(&self.id), forwarders, self.config.max_direct, zone);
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
