//! Registers with topics that have arrived from their owner before gossip has brought them.
//!
//! A member sends each changed register ahead of its next packet to a peer. So a subscription is in force for whatever the member
//! sends afterwards, and for all that this causes at the peer.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use swim_core::{Epoch, Member, MemberId, Node, State};

use super::table::{REGISTERS, TOPICS_MAX, Table, version_of};
use super::table_of;

/// Maximum number of members: as many as can have a link.
const MEMBERS_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct Announced {
    by_member: BTreeMap<MemberId, Registers>,
}

budgets!(Announced { returns: [by_member], stays: [] });

struct Registers {
    epoch: Epoch,
    /// Empty if the owner has not sent it.
    values: [Bytes; REGISTERS.len()],
}

/// Returns whether a value is newer than the one that gossip has brought.
fn is_news(listed: Option<&Member<'_>>, epoch: Epoch, register: usize, value: &[u8]) -> bool {
    let known = listed.map(|it| (it.epoch(), it.register(REGISTERS[register]).and_then(version_of)));
    !value.is_empty() && Some((epoch, version_of(value))) > known
}

impl Announced {
    pub(super) fn is_empty(&self) -> bool {
        self.by_member.is_empty()
    }

    /// Returns whether the register is newer than what was known.
    pub(super) fn add(
        &mut self,
        node: &Node,
        from: MemberId,
        epoch: Epoch,
        register: usize,
        value: &[u8],
    ) -> bool {
        let is_valid = register < REGISTERS.len() && value.len() <= 8 * (1 + TOPICS_MAX);
        let has_room = self.by_member.len() < MEMBERS_MAX || self.by_member.contains_key(&from);
        if !is_valid || !has_room || !is_news(node.member_by_id(from).as_ref(), epoch, register, value) {
            return false;
        }
        let known =
            self.by_member.entry(from).or_insert_with(|| Registers { epoch, values: Default::default() });
        if known.epoch < epoch {
            *known = Registers { epoch, values: Default::default() };
        }
        let is_newer = known.epoch == epoch && version_of(value) > version_of(&known.values[register]);
        if is_newer {
            known.values[register] = Bytes::copy_from_slice(value);
        }
        is_newer
    }

    /// Forgets what gossip has brought by now, and the unlisted processes without a session. Returns whether there was any.
    pub(super) fn prune(&mut self, node: &Node, has_session: impl Fn(MemberId) -> bool) -> bool {
        let before = self.by_member.len();
        self.by_member.retain(|&member, Registers { epoch, values }| {
            let listed = node.member_by_id(member);
            // Gossip brings nothing of a process that has left.
            (listed.as_ref().is_some_and(|it| it.epoch() >= *epoch && it.state() != State::Left)
                || has_session(member))
                && values.iter().enumerate().any(|(at, value)| is_news(listed.as_ref(), *epoch, at, value))
        });
        self.by_member.len() < before
    }

    /// Returns the epoch of a process that runs, although the node does not list it yet.
    pub(super) fn unlisted_epoch(&self, node: &Node, member: MemberId) -> Option<Epoch> {
        let epoch = self.by_member.get(&member)?.epoch;
        node.member_by_id(member).is_none_or(|listed| listed.epoch() < epoch).then_some(epoch)
    }

    /// Returns the members with such a process.
    pub(super) fn unlisted(&self, node: &Node) -> impl Iterator<Item = MemberId> {
        self.by_member.keys().copied().filter(|&member| self.unlisted_epoch(node, member).is_some())
    }

    /// Returns the latest known topics of a member.
    pub(super) fn table<'a>(&'a self, id: MemberId, listed: Option<Member<'a>>) -> Table<'a> {
        let Some(Registers { epoch, values }) = self.by_member.get(&id) else {
            return listed.as_ref().map_or_else(Table::default, table_of);
        };
        let listed = listed.filter(|it| it.epoch() >= *epoch);
        Table::new(listed.as_ref().map_or(*epoch, Member::epoch).get(), |at| {
            if is_news(listed.as_ref(), *epoch, at, &values[at]) {
                Some(&values[at])
            } else {
                listed.as_ref()?.register(REGISTERS[at])
            }
        })
    }
}
