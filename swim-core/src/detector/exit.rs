//! Exits: a member whose process has ended is declared dead within a few round trips, without a suspicion.
//!
//! ```text
//!  member's host              watcher                        any other node
//!  │ FIN of the watch ───────► │                                │
//!  │ ◄──────────────── connect │                                │  accepted: again, because listeners close later
//!  │ refused ────────────────► │                                │
//!  │ ◄── ping, through helpers │ hint ────────────────────────► │  three rounds; the receiver connects, and so on
//!  │                           │ no response: dead              │
//! ```
//!
//! Each of the three signs has other causes: a proxy closes streams, a firewall refuses connections, and a paused
//! process is silent. Only all of them together count. Without them nothing changes, and probes detect a failure as
//! usual. A proxy for both datagrams and streams causes all three, so no watch passes one (see `watch`).
//!
//! A hint stands in for the FIN alone. Each node connects and pings itself, and forwards the hint only after its own
//! refusal. So a forged hint costs one connection, and a node behind a firewall convinces no other.
//!
//! A process that ends together with all its watchers leaves no FIN. Few survivors would need many intervals to probe all
//! of those, so after several exits they check every member. Two signs are no verdict, but count as a failed probe.
//!
//! The pings follow the refusal, so a response proves that a firewall refuses. Refusals of that member then count for
//! nothing until it restarts, so that repeated hints cannot wait for its next pause. Likewise, silence counts for nothing
//! where datagrams are blocked.

use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{Addr, Epoch, MemberId, Nonce, Status};

use crate::context::{Context, Lifecycle};
use crate::detector::Detector;
use crate::detector::probe::Helpers;
use crate::event::Fact;
use crate::machine::{StreamId, StreamInput};
use crate::members::MemberIndex;
use crate::members::row::Refusal;
use crate::stats::DropReason;
use crate::timers::Timer;
use crate::transport::{Outgoing, Piggyback, PingPurpose};

/// Maximum number of checks at a time. Each may have a connection, and a driver has 64.
const CHECKS_MAX: u8 = 32;
/// Maximum number of connections of a check. TCP repeats a lost SYN only after a second, so a new connection replaces
/// it. With 10 % loss, all eight fail at one node in half a million.
const CONNECTS_MAX: u8 = 8;
/// Wait for the last connection. Windows repeats a refused SYN for two seconds before it reports the refusal.
const SLOW_REFUSAL: Duration = Duration::from_millis(2_500);
/// Number of rounds of pings and hints.
const ROUNDS: u8 = 3;
/// The shortest round is the probe timeout divided by this: 16 ms in a data centre, a few time slices of a busy host.
const ROUND_MIN_DIVISOR: u32 = 32;
/// Number of exits in a probe interval with which a member may have lost all its watchers.
const WATCHERS: u8 = 4;
/// Maximum number of hints in a round.
const HINTS_MAX: usize = 16;

/// Checks in progress. Each keeps its slot, which also identifies its timer.
#[derive(Default)]
pub(super) struct ExitChecks(Vec<Option<Check>>);

struct Check {
    member: MemberId,
    epoch: Epoch,
    addr: Addr,
    nonce: Nonce,
    sign: Sign,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    Connecting {
        /// The connection that has no result yet.
        stream: Option<StreamId>,
        connects: u8,
    },
    /// A connection was refused.
    Pinging { rounds: u8 },
    /// The process has not ended, as far as this node can tell. Hints are ignored for a probe interval.
    Resting,
}

/// Cause of a check.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sign {
    /// The member's end of a watch was closed.
    Fin,
    Hint,
    /// None of the member's own: many others have exited.
    Others,
}

impl ExitChecks {
    fn find(&self, is_it: impl Fn(&Check) -> bool) -> Option<u8> {
        (0..CHECKS_MAX)
            .zip(&self.0)
            .find(|(_, check)| check.as_ref().is_some_and(&is_it))
            .map(|(slot, _)| slot)
    }

    fn get_mut(&mut self, slot: u8) -> Option<&mut Check> {
        self.0.get_mut(usize::from(slot))?.as_mut()
    }

    fn free_slot(&mut self) -> Option<u8> {
        if self.0.len() < usize::from(CHECKS_MAX) && self.0.iter().all(Option::is_some) {
            self.0.push(None);
        }
        (0..CHECKS_MAX).zip(&self.0).find(|(_, check)| check.is_none()).map(|(slot, _)| slot)
    }

    fn remove(&mut self, slot: u8) {
        self.0[usize::from(slot)] = None;
        // Each datagram searches the list, so it is empty again after the last check.
        while self.0.last().is_some_and(Option::is_none) {
            self.0.pop();
        }
    }
}

impl Check {
    /// Returns the member, unless it has failed, left, restarted or moved since the check began.
    fn subject(&self, cx: &Context) -> Option<MemberIndex> {
        let index = cx.table.find_id(self.member)?;
        let row = cx.table.get(index)?;
        (row.is_live() && row.epoch == self.epoch && row.addr_ref() == self.addr.as_ref()).then_some(index)
    }

    fn stream(&self) -> Option<StreamId> {
        match self.stage {
            Stage::Connecting { stream, .. } => stream,
            Stage::Pinging { .. } | Stage::Resting => None,
        }
    }

    fn rest(&mut self, cx: &mut Context, slot: u8) {
        self.stage = Stage::Resting;
        cx.timers.set(Timer::Exit(slot), cx.now + cx.config.probe_interval);
    }
}

impl Detector {
    /// Starts to check whether the process of a member has ended.
    #[cold]
    pub(crate) fn check_exit(&mut self, cx: &mut Context, member: MemberId, epoch: Epoch, sign: Sign) {
        let index = cx.table.find_id(member).filter(|&index| index != MemberIndex::LOCAL);
        let Some(row) = index.and_then(|index| cx.table.get(index)) else { return };
        let is_behind_firewall = row.refusal() == Some(Refusal::Firewall) || row.datagrams_blocked();
        if !row.is_live() || row.epoch != epoch || is_behind_firewall {
            return;
        }
        let addr = row.addr();
        let slot = match self.exits.find(|check| check.member == member && check.epoch == epoch) {
            Some(slot) => {
                let Some(check) = self.exits.get_mut(slot) else { return };
                let is_resting = matches!(check.stage, Stage::Resting);
                let is_new_sign = check.sign == Sign::Others && sign != Sign::Others;
                if !is_new_sign && (!is_resting || sign != Sign::Fin) {
                    return;
                }
                // The check starts again, because its pings have to follow the sign.
                if let Some(stream) = check.stream() {
                    cx.outbox.push(Outgoing::Abort { stream, finished: false });
                }
                slot
            }
            None => match self.exits.free_slot() {
                Some(slot) => slot,
                None => return cx.stats.drop(DropReason::TooManyExits),
            },
        };
        let nonce = PingPurpose::Exit.nonce(&mut cx.rng);
        let stage = Stage::Connecting { stream: None, connects: 0 };
        self.exits.0[usize::from(slot)] = Some(Check { member, epoch, addr, nonce, sign, stage });
        self.continue_exit_check(cx, slot);
    }

    /// Checks all members if few are left after many exits. Called once in a probe interval.
    pub(crate) fn check_survivors(&mut self, cx: &mut Context) {
        if core::mem::take(&mut self.recent_exits) < WATCHERS
            || cx.table.others().len() > usize::from(CHECKS_MAX)
        {
            return;
        }
        for place in 0..cx.table.others().len() {
            if let Some(row) = cx.table.others().get(place).and_then(|index| cx.table.get(index)) {
                let (member, epoch) = (row.id, row.epoch);
                self.check_exit(cx, member, epoch, Sign::Others);
            }
        }
    }

    /// Takes the next step of a check: at its start, after a refusal, and when its timer expires. Returns the member
    /// if its process has ended, which only the timer of the last round can show.
    pub(crate) fn continue_exit_check(&mut self, cx: &mut Context, slot: u8) -> Option<MemberIndex> {
        let Some(check) = self.exits.get_mut(slot) else {
            violated!("the timer of a check ends with it");
            return None;
        };
        if let Some(stream) = check.stream() {
            cx.outbox.push(Outgoing::Abort { stream, finished: false });
        }
        let Some(index) = check.subject(cx).filter(|_| cx.lifecycle == Lifecycle::Running) else {
            cx.timers.clear(Timer::Exit(slot));
            self.exits.remove(slot);
            return None;
        };
        let round = round_time(cx, self.late_after(cx, index));
        let check = self.exits.get_mut(slot)?;
        let &mut Check { member, epoch, nonce, sign, .. } = check;
        match check.stage {
            Stage::Connecting { connects: CONNECTS_MAX, .. } => check.rest(cx, slot),
            Stage::Connecting { connects, .. } => {
                let (stream, connects) = (cx.exchanges.next_stream_id(), connects + 1);
                cx.outbox.push(Outgoing::Connect { stream, to: check.addr.clone() });
                check.stage = Stage::Connecting { stream: Some(stream), connects };
                let usual = round * u32::from(connects);
                let wait = if connects == CONNECTS_MAX { usual.max(SLOW_REFUSAL) } else { usual };
                cx.timers.set(Timer::Exit(slot), cx.now + wait.min(cx.config.stream_timeout));
            }
            // The member was not silent if the driver has not sent the pings.
            Stage::Pinging { rounds } if cx.outbox.holds_query(nonce) => {
                check.stage = Stage::Pinging { rounds: rounds.min(ROUNDS - 1) };
                cx.timers.set(Timer::Exit(slot), cx.now + round);
            }
            Stage::Pinging { rounds: ROUNDS } if sign == Sign::Others => {
                self.exits.remove(slot);
                self.accuse(cx, index);
            }
            Stage::Pinging { rounds: ROUNDS } => {
                self.exits.remove(slot);
                return Some(index);
            }
            Stage::Pinging { rounds } => {
                if cx.send(Outgoing::Ping { to: index, nonce, piggyback: Piggyback::Forbidden }) {
                    check.stage = Stage::Pinging { rounds: rounds + 1 };
                    cx.ping_with_cluster_key(index, nonce);
                    let _helpers = Helpers::ask(cx, index, member, nonce);
                    if sign != Sign::Others {
                        send_hints(cx, index, member, epoch);
                    }
                }
                cx.timers.set(Timer::Exit(slot), cx.now + round);
            }
            Stage::Resting => self.exits.remove(slot),
        }
        None
    }

    /// Declares a member dead whose process has ended.
    pub(crate) fn declare_exit(&mut self, cx: &mut Context, index: MemberIndex) {
        self.recent_exits = self.recent_exits.saturating_add(1);
        let Some(name) = cx.table.row(index).map(|row| row.name.clone()) else { return };
        cx.events.push(Fact::Exited { member: name });
        self.declare(cx, index, Status::Dead { by: cx.id() });
        cx.table.set_refusal(index, Refusal::Exit);
    }

    /// Returns whether only the pings of a check are missing for the verdict that a member has exited.
    pub(super) fn is_confirming_exit(&self, member: MemberId) -> bool {
        let is_pinging = |check: &Check| matches!(check.stage, Stage::Pinging { .. });
        self.exits
            .find(|check| check.member == member && check.sign != Sign::Others && is_pinging(check))
            .is_some()
    }

    /// Returns the connections of checks.
    pub(crate) fn exit_streams(&self) -> impl Iterator<Item = StreamId> {
        self.exits.0.iter().flatten().filter_map(Check::stream)
    }

    /// Handles a refused connection. It has no effect unless it belongs to a check.
    pub(crate) fn on_refusal(&mut self, cx: &mut Context, stream: StreamId) {
        if let Some(slot) = self.exits.find(|check| check.stream() == Some(stream))
            && let Some(check) = self.exits.get_mut(slot)
        {
            check.stage = Stage::Pinging { rounds: 0 };
            self.continue_exit_check(cx, slot);
        }
    }

    /// Handles any other result of a connection. It has no effect unless it belongs to a check.
    pub(crate) fn on_exit_stream(&mut self, cx: &mut Context, stream: StreamId, input: &StreamInput<'_>) {
        let Some(slot) = self.exits.find(|check| check.stream() == Some(stream)) else { return };
        let Some(check) = self.exits.get_mut(slot) else { return };
        let Stage::Connecting { connects, .. } = check.stage else { return };
        check.stage = Stage::Connecting { stream: None, connects };
        let is_accepted = *input != StreamInput::Failed;
        if is_accepted {
            cx.outbox.push(Outgoing::Abort { stream, finished: false });
        }
        // A true hint follows a refusal, so the listener would have closed by now.
        if is_accepted && check.sign != Sign::Fin || connects == CONNECTS_MAX {
            check.rest(cx, slot);
        }
    }

    /// Handles any authentic datagram. Even a challenge or a possible replay counts as a response: a mistake here only
    /// leaves the detection to probes.
    #[inline]
    pub(crate) fn on_datagram_from(&mut self, cx: &mut Context, sender: MemberId) {
        if !self.exits.0.is_empty() {
            self.end_pings(cx, |check| check.member == sender);
        }
    }

    /// Handles an ack, which a helper may have forwarded. Returns `false` if it answers no check.
    pub(crate) fn on_exit_ack(&mut self, cx: &mut Context, nonce: Nonce) -> bool {
        self.end_pings(cx, |check| check.nonce == nonce);
        self.exits.find(|check| check.nonce == nonce).is_some()
    }

    /// Ends the check of a member that responds although its address refuses connections.
    #[cold]
    fn end_pings(&mut self, cx: &mut Context, is_it: impl Fn(&Check) -> bool) {
        while let Some(slot) =
            self.exits.find(|check| is_it(check) && matches!(check.stage, Stage::Pinging { .. }))
            && let Some(check) = self.exits.get_mut(slot)
        {
            check.rest(cx, slot);
            if let Some(index) = check.subject(cx) {
                cx.table.set_refusal(index, Refusal::Firewall);
            }
        }
    }
}

/// Returns the length of a round, from the time after which the member's acks are late, if that is known.
fn round_time(cx: &Context, late: Option<Duration>) -> Duration {
    let timeout = cx.config.probe_timeout;
    cx.stretch(late.map_or(timeout, |late| late.clamp(timeout / ROUND_MIN_DIVISOR, timeout)))
}

/// Sends the hints of one round. All rounds together send as many as gossip sends an update, so they miss a member as
/// rarely.
fn send_hints(cx: &mut Context, index: MemberIndex, member: MemberId, epoch: Epoch) {
    let wanted = usize::from(cx.config.retransmit_limit(cx.table.live()).div_ceil(ROUNDS.into()));
    let mut picked = [MemberIndex::LOCAL; HINTS_MAX];
    let count = cx.pick_members(&mut picked[..wanted.min(HINTS_MAX)], |other| other != index);
    for &to in &picked[..count] {
        cx.send(Outgoing::Hint { to, member, epoch });
    }
}
