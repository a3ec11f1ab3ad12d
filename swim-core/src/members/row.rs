//! One row of the table: a member, and the last accepted claim about it.
//!
//! A row is small, because every node has one for every member. Data that few members have is in a separate slab.
//!
//! Claims have a total order, and the larger one wins, so loss, repetition and order of messages do not matter. A
//! number is accepted only if its owner could exceed it, so no false claim is final.

use alloc::boxed::Box;
use core::hash::Hasher as _;
use core::net::SocketAddr;
use core::ops::Deref;

use siphasher::sip::SipHasher13;
use swim_codec::{Addr, AddrRef, Claim, Epoch, Incarnation, MemberId, Name, State, Status};

use crate::machine::Instant;
use crate::members::containers::Slab;
use crate::members::registers::Owned;
use crate::members::view::Peer;
use crate::members::zones::ZoneIndex;

pub(crate) struct Row {
    pub(crate) name: Name,
    pub(crate) id: MemberId,
    pub(crate) epoch: Epoch,
    pub(crate) incarnation: Incarnation,
    /// Time of the last change of the state.
    pub(crate) since: Instant,
    /// Index of the additional data; [`NONE`] if there is none.
    pub(super) extra: u32,
    /// Position among the live members of its zone, or among the departed ones; [`NONE`] for this node.
    pub(super) place: u32,
    /// Address and port, unless the additional data has an address.
    v4: ([u8; 4], [u8; 2]),
    state: State,
    /// Set once the application was notified of the member. One that had failed or left before this node learned of it
    /// is kept to reject old claims, but neither reported nor gossiped. Otherwise tombstones would circulate forever.
    /// The same holds for a while after a short tombstone.
    pub(crate) announced: bool,
}

const NONE: u32 = u32::MAX;

impl Row {
    pub(super) fn new(
        (id, name): (MemberId, Name),
        belief: Belief,
        now: Instant,
        extras: &mut Slab<Extra>,
    ) -> Self {
        let mut row = Self {
            id,
            name,
            epoch: belief.epoch,
            incarnation: belief.incarnation,
            since: now,
            extra: NONE,
            place: NONE,
            v4: Default::default(),
            state: belief.status.state(),
            announced: false,
        };
        row.set_belief(belief, extras);
        row
    }

    /// Returns a row outside of the table, for a member of which only the name is known.
    pub(super) fn forgotten(name: Name, now: Instant) -> Self {
        Self {
            id: name.id(),
            name,
            epoch: Epoch::default(),
            incarnation: Incarnation::default(),
            since: now,
            extra: NONE,
            place: NONE,
            v4: Default::default(),
            state: State::Left,
            announced: false,
        }
    }

    pub(crate) fn state(&self) -> State {
        self.state
    }

    #[inline]
    pub(crate) fn is_live(&self) -> bool {
        is_live(self.state)
    }

    pub(crate) fn precedence(&self) -> Precedence {
        Precedence { epoch: self.epoch, incarnation: self.incarnation, state: self.state }
    }

    pub(super) fn set_belief(&mut self, belief: Belief, extras: &mut Slab<Extra>) {
        if let Some(extra) = extras.get_mut(self.extra) {
            let is_back = extra.refusal == Some(Refusal::Exit) && is_live(belief.status.state());
            extra.refusal.take_if(|_| is_back || belief.epoch != self.epoch);
            extra.is_dismissed &= (belief.epoch, belief.incarnation) == (self.epoch, self.incarnation);
        }
        self.epoch = belief.epoch;
        self.incarnation = belief.incarnation;
        self.set_addr(belief.addr, extras);
        self.set_status(belief.status, extras);
    }

    fn set_addr(&mut self, addr: Addr, extras: &mut Slab<Extra>) {
        // The fingerprint must not depend on a former address of another family.
        self.v4 = Default::default();
        if let Addr::Ip(SocketAddr::V4(v4)) = addr {
            self.v4 = (v4.ip().octets(), v4.port().to_be_bytes());
            if let Some(extra) = extras.get_mut(self.extra) {
                extra.addr = None;
            }
        } else if let Some(extra) = self.extra_mut(extras) {
            extra.addr = Some(Box::new(addr));
        }
    }

    pub(super) fn set_status(&mut self, status: Status, extras: &mut Slab<Extra>) {
        self.state = status.state();
        if let Status::Suspect { by } | Status::Dead { by } = status
            && let Some(extra) = self.extra_mut(extras)
        {
            extra.by = by;
        }
    }

    pub(super) fn extra_mut<'a>(&mut self, extras: &'a mut Slab<Extra>) -> Option<&'a mut Extra> {
        if self.extra == NONE {
            self.extra = extras.insert(Extra::new(self.id));
        }
        extras.get_mut(self.extra)
    }
}

/// Additional data, for the few members that have any of it.
pub(super) struct Extra {
    /// Address, if it is not IPv4.
    addr: Option<Box<Addr>>,
    /// The last accuser, or the member that declared this one dead.
    by: MemberId,
    /// Set once [`DatagramsBlocked`](crate::Fact::DatagramsBlocked) was reported.
    pub(super) datagrams_blocked: bool,
    /// Number of consecutive probes that were answered only through helpers.
    pub(super) detours: u8,
    pub(super) refusal: Option<Refusal>,
    /// See [`Node::dismiss`](crate::Node::dismiss).
    pub(super) is_dismissed: bool,
    pub(super) zone: ZoneIndex,
    pub(super) registers: Option<Box<Owned>>,
}

/// Reason for which the address of a member has refused a connection in this epoch.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The process has ended.
    Exit,
    /// The member responded afterwards.
    Firewall,
}

impl Extra {
    const fn new(by: MemberId) -> Self {
        Self {
            addr: None,
            by,
            datagrams_blocked: false,
            detours: 0,
            refusal: None,
            is_dismissed: false,
            zone: ZoneIndex::NONE,
            registers: None,
        }
    }
}

static NO_REGISTERS: Owned = Owned::NONE;

/// A row with its additional data.
#[derive(Clone, Copy)]
pub(crate) struct RowRef<'a> {
    row: &'a Row,
    extra: Option<&'a Extra>,
}

impl Deref for RowRef<'_> {
    type Target = Row;

    fn deref(&self) -> &Row {
        self.row
    }
}

impl<'a> RowRef<'a> {
    #[inline]
    pub(super) fn new(row: &'a Row, extras: &'a Slab<Extra>) -> Self {
        Self { row, extra: extras.get(row.extra) }
    }

    pub(super) fn without_extra(row: &'a Row) -> Self {
        Self { row, extra: None }
    }

    pub(crate) fn name(&self) -> &'a Name {
        &self.row.name
    }

    #[inline]
    pub(crate) fn addr_ref(&self) -> AddrRef<'a> {
        match self.extra.and_then(|extra| extra.addr.as_deref()) {
            Some(addr) => addr.as_ref(),
            None => AddrRef::V4(self.row.v4.0, u16::from_be_bytes(self.row.v4.1)),
        }
    }

    pub(crate) fn addr(&self) -> Addr {
        match self.extra.and_then(|extra| extra.addr.as_deref()) {
            Some(addr) => addr.clone(),
            None => Addr::Ip(SocketAddr::from((self.row.v4.0, u16::from_be_bytes(self.row.v4.1)))),
        }
    }

    #[inline]
    pub(crate) fn status(&self) -> Status {
        let by = self.extra.map_or(self.row.id, |extra| extra.by);
        match self.row.state {
            State::Alive => Status::Alive,
            State::Suspect => Status::Suspect { by },
            State::Dead => Status::Dead { by },
            State::Left => Status::Left,
        }
    }

    /// The member's registers of this epoch.
    #[inline]
    pub(crate) fn registers(&self) -> &'a Owned {
        self.extra.and_then(|extra| extra.registers.as_deref()).unwrap_or(&NO_REGISTERS)
    }

    pub(crate) fn datagrams_blocked(&self) -> bool {
        self.extra.is_some_and(|extra| extra.datagrams_blocked)
    }

    pub(super) fn zone(&self) -> ZoneIndex {
        self.extra.map_or(ZoneIndex::NONE, |extra| extra.zone)
    }

    pub(crate) fn refusal(&self) -> Option<Refusal> {
        self.extra?.refusal
    }

    pub(crate) fn is_dismissed(&self) -> bool {
        self.extra.is_some_and(|extra| extra.is_dismissed)
    }

    pub(crate) fn detours(&self) -> u8 {
        self.extra.map_or(0, |extra| extra.detours)
    }

    pub(crate) fn peer(&self) -> Peer {
        Peer {
            name: self.row.name.clone(),
            addr: self.addr(),
            epoch: self.row.epoch,
            incarnation: self.row.incarnation,
            state: self.row.state,
        }
    }
}

/// Content of a row that claims can change.
#[derive(Clone)]
pub(crate) struct Belief {
    pub(crate) addr: Addr,
    pub(crate) epoch: Epoch,
    pub(crate) incarnation: Incarnation,
    pub(crate) status: Status,
}

impl Belief {
    pub(crate) fn precedence(&self) -> Precedence {
        Precedence { epoch: self.epoch, incarnation: self.incarnation, state: self.status.state() }
    }
}

pub(super) fn is_live(state: State) -> bool {
    state <= State::Suspect
}

/// Returns a row's part of the fingerprint. It includes the address, to distinguish two nodes with one name that
/// started in the same millisecond.
pub(super) fn row_sum(key: &SipHasher13, row: &Row, extras: &Slab<Extra>) -> u64 {
    if !row.is_live() {
        return 0;
    }
    let mut bytes = [0; 30];
    bytes[..8].copy_from_slice(row.id.as_bytes());
    bytes[8..16].copy_from_slice(&row.epoch.get().to_le_bytes());
    bytes[16..24].copy_from_slice(&row.incarnation.get().to_le_bytes());
    bytes[24..28].copy_from_slice(&row.v4.0);
    bytes[28..].copy_from_slice(&row.v4.1);
    let Some(extra) = extras.get(row.extra) else { return key.hash(&bytes) };
    let mut hasher = *key;
    hasher.write(&bytes);
    match extra.addr.as_deref().map(Addr::as_ref) {
        Some(AddrRef::V6(octets, port)) => {
            hasher.write(&octets);
            hasher.write(&port.to_be_bytes());
        }
        Some(AddrRef::UnixPath(bytes) | AddrRef::UnixAbstract(bytes)) => hasher.write(bytes),
        Some(AddrRef::V4(..)) | None => {}
    }
    hasher.finish().wrapping_add(extra.registers.as_ref().map_or(0, |owned| owned.fingerprint))
}

/// Maximum difference between the clocks that give members their epochs, in milliseconds: seventy years, so that a
/// clock that was never set is accepted.
const CLOCK_DIFFERENCE_MAX: u64 = 1 << 41;
/// Maximum increase of an incarnation between two contacts. No correct member refutes as often.
const INCARNATION_STEP_MAX: u64 = 1 << 20;
/// Stamps from this one on are rejected. The limit is the same for all nodes: with one relative to what each node has
/// seen, a node that accepted a forged stamp would have registers that others reject.
const STAMP_END: u64 = 1 << 63;
/// A node's clock follows received stamps only up to this one, so half of all stamps are left for its own writes.
pub(crate) const STAMP_FOLLOWED_MAX: u64 = 1 << 62;
/// Maximum step of the clock for one register. A cluster that writes a thousand registers a second reaches the end in
/// thirty years; an attacker needs four million forged registers.
const STAMP_STEP_MAX: u64 = 1 << 40;

/// Precedence of a claim over others about the same member, whatever the order of arrival.
///
/// The order of the fields is the rule: a larger epoch wins, then a larger incarnation, and within an incarnation Alive
/// < Suspect < Dead < Left. In the SWIM paper (§4.2) Confirm overrides everything; here, a member that was declared
/// dead by mistake returns by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Precedence {
    pub(crate) epoch: Epoch,
    pub(crate) incarnation: Incarnation,
    pub(crate) state: State,
}

impl Precedence {
    pub(crate) fn of(claim: &Claim<'_>) -> Self {
        Self { epoch: claim.epoch, incarnation: claim.incarnation, state: claim.status.state() }
    }
}

pub(crate) fn claim_of<'a>(row: &RowRef<'a>) -> Claim<'a> {
    Claim {
        name: row.name().as_str(),
        addr: row.addr_ref(),
        epoch: row.epoch,
        incarnation: row.incarnation,
        status: row.status(),
    }
}

pub(crate) fn belief_of(claim: &Claim<'_>) -> Belief {
    Belief {
        addr: claim.addr.to_addr(),
        epoch: claim.epoch,
        incarnation: claim.incarnation,
        status: claim.status,
    }
}

/// Source of a claim.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// Any member: if all share one key, a frame does not prove its author.
    Relayed,
    /// Any member, about this node.
    AboutThisNode,
    /// The sender of a datagram that also acks a ping of this node.
    Acked,
    /// The sender of a datagram that also acks a ping to its known address.
    AckedAtKnownAddr,
    /// The member itself: it has acked a ping in this epoch (see `verify::unconfirmed`).
    Confirmed,
    /// The same, and the ping went to its known address.
    ConfirmedAtKnownAddr,
}

/// Returns whether an epoch is implausibly far above this node's clock. The limits differ, so that a member can always
/// exceed an epoch that others have accepted for it, and is accepted itself when it responds in the new one. They follow
/// the clock, so that it can also exceed an epoch of a process that has started later under its name.
pub(crate) fn is_implausible_epoch(now: u64, epoch: Epoch, source: Source) -> bool {
    let difference_max = match source {
        Source::Relayed | Source::Acked | Source::AckedAtKnownAddr => CLOCK_DIFFERENCE_MAX,
        Source::AboutThisNode => 2 * CLOCK_DIFFERENCE_MAX,
        Source::Confirmed | Source::ConfirmedAtKnownAddr => 3 * CLOCK_DIFFERENCE_MAX,
    };
    epoch.get().saturating_sub(now) > difference_max
}

/// Returns whether an incarnation is implausibly far above the known one of the same epoch.
pub(crate) fn is_implausible_incarnation(known: Incarnation, claimed: Incarnation) -> bool {
    claimed.get().saturating_sub(known.get()) > INCARNATION_STEP_MAX
}

pub(crate) fn is_implausible_stamp(stamp: u64) -> bool {
    stamp >= STAMP_END
}

/// Returns a node's Lamport clock after it has received a stamp, so that its next write has a larger one.
pub(crate) fn follow_stamp(clock: u64, seen: u64) -> u64 {
    clock.max(seen.min(STAMP_FOLLOWED_MAX).min(clock.saturating_add(STAMP_STEP_MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STATES: [State; 4] = [State::Alive, State::Suspect, State::Dead, State::Left];

    fn precedence(epoch: u64, incarnation: u64, state: State) -> Precedence {
        let epoch = Epoch::new(epoch).expect("small");
        Precedence { epoch, incarnation: Incarnation::new(incarnation), state }
    }

    /// Returns whether `new` overrides `old` by the table of SWIM §4.2. Comments mark the differences.
    fn overrides_in_paper(new: (State, u64), old: (State, u64)) -> bool {
        match (new, old) {
            ((State::Alive, i), (_, j)) => i > j, // the paper: never over Confirm
            ((State::Suspect, i), (State::Suspect, j)) => i > j,
            ((State::Suspect, i), (State::Alive, j)) => i >= j,
            ((State::Suspect, i), (State::Dead | State::Left, j)) => i > j, // the paper: never over Confirm
            ((State::Dead, i), (State::Alive | State::Suspect, j)) => i >= j, // the paper: always
            ((State::Dead, i), (State::Dead | State::Left, j)) => i > j,
            ((State::Left, i), (State::Left, j)) => i > j,
            ((State::Left, i), (_, j)) => i >= j,
        }
    }

    #[test]
    fn within_an_epoch_the_order_is_that_of_the_paper_but_death_can_be_refuted() {
        for (new, old) in STATES.iter().flat_map(|&a| STATES.map(|b| (a, b))) {
            for (i, j) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
                let wins = precedence(1, i, new) > precedence(1, j, old);
                assert_eq!(wins, overrides_in_paper((new, i), (old, j)), "{new:?} {i} over {old:?} {j}");
            }
        }
    }

    #[test]
    fn a_larger_epoch_wins_over_every_claim_with_a_smaller_one() {
        for state in STATES {
            assert!(precedence(2, 0, State::Alive) > precedence(1, u64::MAX, state));
        }
    }

    #[test]
    fn an_incarnation_can_rise_by_a_million_at_a_time() {
        let known = Incarnation::new(5);
        assert!(!is_implausible_incarnation(known, Incarnation::new(5 + (1 << 20))));
        assert!(is_implausible_incarnation(known, Incarnation::new(6 + (1 << 20))));
        assert!(!is_implausible_incarnation(Incarnation::new(u64::MAX), Incarnation::new(0)));
    }

    #[test]
    fn a_forged_stamp_moves_the_clock_a_little_and_never_to_its_end() {
        assert_eq!(follow_stamp(7, 5), 7);
        assert_eq!(follow_stamp(7, 9), 9);
        assert_eq!(follow_stamp(7, u64::MAX), 7 + (1 << 40));
        assert_eq!(follow_stamp(STAMP_FOLLOWED_MAX + 3, u64::MAX), STAMP_FOLLOWED_MAX + 3);
        assert!(!is_implausible_stamp(STAMP_END - 1) && is_implausible_stamp(STAMP_END));
    }
}
