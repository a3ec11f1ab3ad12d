//! Read access to members.

use core::fmt;

use swim_codec::{Addr, AddrRef, Epoch, Incarnation, Name, State};

use crate::machine::Instant;
use crate::members::registers::{IDENTITY, LOSSY, Registers, ZONE, is_reserved, read_zone};
use crate::members::row::{Refusal, RowRef};
use crate::members::zones::ZoneIndex;
use crate::members::{MemberIndex, Table};

/// Consecutive probes answered only through helpers after which the direct path counts as broken. Random loss does not
/// last as long.
const DETOURS_MIN: u8 = 3;

/// A member in its current state, as seen by this node.
#[derive(Clone, Copy)]
pub struct Member<'a> {
    row: RowRef<'a>,
    registers: &'a Registers,
}

impl<'a> Member<'a> {
    pub(crate) fn new(row: RowRef<'a>, registers: &'a Registers) -> Self {
        Self { row, registers }
    }

    /// Returns the name, which is unique in the cluster.
    #[must_use]
    pub fn name(&self) -> &'a Name {
        self.row.name()
    }

    /// Returns the address at which the member is reachable.
    #[must_use]
    pub fn addr(&self) -> Addr {
        self.row.addr()
    }

    /// Returns the address as a reference, without copying it.
    #[must_use]
    pub fn addr_ref(&self) -> AddrRef<'a> {
        self.row.addr_ref()
    }

    /// Returns whether the member is alive, suspect, dead or left.
    #[must_use]
    pub fn state(&self) -> State {
        self.row.state()
    }

    /// Returns the time of the last change of the state.
    #[must_use]
    pub fn since(&self) -> Instant {
        self.row.since
    }

    /// Returns the epoch of the member's last start. It is larger after each restart.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.row.epoch
    }

    /// Returns the incarnation, which the member raises for each refutation.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.row.incarnation
    }

    /// Returns whether the member responds over streams but not to datagrams, see
    /// [`DatagramsBlocked`](crate::Fact::DatagramsBlocked).
    #[must_use]
    pub fn datagrams_blocked(&self) -> bool {
        self.row.datagrams_blocked()
    }

    /// Returns whether several consecutive probes reached the member only through other members: the network between it
    /// and this node is broken.
    #[must_use]
    pub fn is_reached_by_others_only(&self) -> bool {
        self.row.detours() >= DETOURS_MIN
    }

    /// Returns whether the member reports lasting packet loss: for about a minute, at least 10 % of its pings to most other
    /// members got no direct ack. The report clears about two minutes after the loss. If most members are lossy, the fault is in
    /// the network.
    ///
    /// Always `false` for a member that does not [report its loss](crate::Node::report_loss).
    #[must_use]
    pub fn is_lossy(&self) -> bool {
        self.register(LOSSY).is_some()
    }

    /// Returns whether the member is dead because its process has ended while its host responded, see
    /// [`Exited`](crate::Fact::Exited).
    #[must_use]
    pub fn has_exited(&self) -> bool {
        self.state() == State::Dead && self.row.refusal() == Some(Refusal::Exit)
    }

    /// Returns whether the member is dead, and an operator has [dismissed](crate::Node::dismiss) it.
    #[must_use]
    pub fn is_dismissed(&self) -> bool {
        self.state() == State::Dead && self.row.is_dismissed()
    }

    /// Returns the value of a register.
    #[must_use]
    pub fn register(&self, key: &str) -> Option<&'a [u8]> {
        self.registers.find(self.row.registers(), key)?.value.as_deref()
    }

    /// Returns the data centre or zone that the member publishes.
    #[must_use]
    pub fn zone(&self) -> Option<&'a str> {
        read_zone(self.register(ZONE)?)
    }

    /// Returns whether the member publishes that it has an [identity](swim_codec::Identity).
    #[must_use]
    pub fn has_identity(&self) -> bool {
        matches!(self.register(IDENTITY), Some(b"optional" | b"required"))
    }

    /// Returns whether the member publishes that it rejects members without an identity.
    #[must_use]
    pub fn requires_identity(&self) -> bool {
        self.register(IDENTITY) == Some(b"required")
    }

    /// Returns all registers, sorted by key.
    pub fn registers(&self) -> impl Iterator<Item = (&'a str, &'a [u8])> + use<'a> {
        let registers = self.registers;
        self.row.registers().places().iter().filter_map(move |&place| {
            let register = registers.get(place)?;
            Some((&*register.key, register.value.as_deref()?))
        })
    }

    /// Returns the registers that lists show, sorted by key. It omits [reserved](crate::is_reserved) ones.
    pub fn listed_registers(&self) -> impl Iterator<Item = (&'a str, &'a [u8])> + use<'a> {
        self.registers().filter(|(key, _)| !is_reserved(key))
    }

    /// Returns an owned copy of the record, without registers.
    #[must_use]
    pub fn to_peer(&self) -> Peer {
        self.row.peer()
    }
}

impl fmt::Debug for Member<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.to_peer().fmt(f)
    }
}

/// Record of a member at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Peer {
    /// Name of the member.
    pub name: Name,
    /// Address at which the member is reachable.
    pub addr: Addr,
    /// Epoch of the member's last start. It is larger after each restart.
    pub epoch: Epoch,
    /// Incarnation, which the member raises for each refutation.
    pub incarnation: Incarnation,
    /// Whether the member is alive, suspect, dead or left.
    pub state: State,
}

/// Iterator over the live members, from [`Node::members`](crate::Node::members).
#[derive(Clone)]
pub struct Members<'a> {
    table: &'a Table,
    registers: &'a Registers,
    /// Set until this node has been returned.
    local: bool,
    /// Zone and position of the next member.
    next: (u8, usize),
    remaining: usize,
}

impl<'a> Members<'a> {
    pub(crate) fn new(table: &'a Table, registers: &'a Registers) -> Self {
        let local = table.local().is_live();
        let remaining = usize::from(local) + table.others().len();
        Self { table, registers, local, next: (0, 0), remaining }
    }

    fn next_index(&mut self) -> Option<MemberIndex> {
        if core::mem::take(&mut self.local) {
            return Some(MemberIndex::LOCAL);
        }
        loop {
            let (zone, place) = self.next;
            if let Some(index) = self.table.others().members(ZoneIndex::new(zone))?.get(place) {
                self.next = (zone, place + 1);
                return Some(index);
            }
            self.next = (zone.checked_add(1)?, 0);
        }
    }
}

impl<'a> Iterator for Members<'a> {
    type Item = Member<'a>;

    fn next(&mut self) -> Option<Member<'a>> {
        let row = self.next_index().and_then(|index| self.table.get(index))?;
        self.remaining -= 1;
        Some(Member::new(row, self.registers))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.remaining, Some(self.remaining))
    }
}

impl ExactSizeIterator for Members<'_> {}

impl fmt::Debug for Members<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.clone()).finish()
    }
}
