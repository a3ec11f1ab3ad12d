//! Members that may be running, and are not in the table: those of a snapshot, and silent ones whose tombstones have expired.
//!
//! A node that was down when a peer stopped responding cannot tell that from a leave, if all members that have seen it have restarted.

use alloc::boxed::Box;
use alloc::vec::Vec;

use swim_codec::{Addr, Claim, MemberId, Name, Register, State};

use crate::members::row::{Belief, belief_of};

/// The last record of a member that may be running out of this node's reach, from [`Node::missing`](crate::Node::missing).
#[derive(Clone)]
pub struct MissingMember {
    name: Name,
    id: MemberId,
    belief: Belief,
    /// Key, stamp and value.
    registers: Vec<(Box<str>, u64, Box<[u8]>)>,
    was_live: bool,
    pub(crate) cause: Cause,
    /// Date since which it is silent, in seconds since 1970, if a snapshot has that.
    pub(crate) silent_since: Option<u32>,
}

/// Why a member is missing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It was silent until its tombstone expired.
    Expired,
    /// It is in the snapshot, and no member has answered a probe since the restart.
    Restored,
    /// It is in the snapshot, and has failed before the restart or according to the cluster. It counts like the tombstone that the
    /// node would have without its restart, and is listed only while no other member is live.
    Silent,
}

impl MissingMember {
    /// Returns the name.
    #[must_use]
    pub fn name(&self) -> &Name {
        &self.name
    }

    /// Returns the last known address.
    #[must_use]
    pub fn addr(&self) -> &Addr {
        &self.belief.addr
    }

    /// Returns whether the member was live when this node last heard any member. If not, it had failed before. It is also
    /// `false` once this run has not heard the member for the time of a [tombstone](crate::Config::tombstone).
    #[must_use]
    pub fn was_live(&self) -> bool {
        self.was_live
    }

    /// Returns the last known registers of a member that [was live](Self::was_live).
    pub fn registers(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.registers.iter().map(|(key, _, value)| (&**key, &**value))
    }

    pub(crate) fn new(name: Name, claim: &Claim<'_>, was_live: bool) -> Self {
        Self {
            id: name.id(),
            name,
            belief: belief_of(claim),
            registers: Vec::new(),
            was_live,
            cause: Cause::Expired,
            silent_since: None,
        }
    }

    pub(crate) fn id(&self) -> MemberId {
        self.id
    }

    /// Returns whether the member was declared dead, even if only while this node heard nobody.
    pub(crate) fn had_failed(&self) -> bool {
        !self.was_live || self.belief.status.state() == State::Dead
    }

    pub(crate) fn add_register(&mut self, register: &Register<'_>) {
        if self.was_live
            && let Some(value) = register.value
        {
            self.registers.push((register.key.into(), register.stamp, value.into()));
        }
    }

    pub(crate) fn expire(&mut self) {
        self.was_live = false;
        self.registers = Vec::new();
    }

    pub(crate) fn claim(&self) -> Claim<'_> {
        let Belief { ref addr, epoch, incarnation, status } = self.belief;
        Claim { name: self.name.as_str(), addr: addr.as_ref(), epoch, incarnation, status }
    }

    pub(crate) fn register_messages(&self) -> impl Iterator<Item = Register<'_>> {
        self.registers.iter().map(|(key, stamp, value)| Register {
            owner: self.name.as_str(),
            epoch: self.belief.epoch,
            key,
            stamp: *stamp,
            value: Some(value),
        })
    }
}

impl core::fmt::Debug for MissingMember {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.claim().fmt(f)
    }
}
