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
//! A process that ends together with all its watchers leaves no FIN. So after several exits in a short time, each node checks
//! every suspect. Few survivors would need many intervals to probe all members, and check them at once. Two signs are no
//! verdict, because a paused process behind a firewall shows them, too. They start a suspicion, and a member that does not
//! refute it is reported as exited.
//!
//! That takes [`WATCHERS`] exits within [`SIMULTANEOUS`] probe intervals. A node then checks all members if it knows at most
//! [`CHECKS_MAX`] others, or if all those exits were at its own watches. If most processes are killed at once, most hints go to
//! dead members. A survivor may then see only three exits, and leaves the other members to its probes.
//!
//! A node that has not measured a round trip yet uses the whole probe timeout for each round of pings. If it has heard of
//! a leave that the member has not confirmed yet, it reports the leave instead of an exit.
//!
//! The pings follow the refusal, so a response proves that a firewall refuses. Refusals of that member then count for
//! nothing until it restarts, so that repeated hints cannot wait for its next pause. Likewise, silence counts for nothing
//! where datagrams are blocked.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{Addr, Epoch, MemberId, Nonce, Status};

use crate::context::{Context, Lifecycle};
use crate::detector::Detector;
use crate::detector::probe::Helpers;
use crate::detector::suspicion::Process;
use crate::event::Fact;
use crate::machine::{Instant, StreamId, StreamInput};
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
/// Number of exits with which a member may have lost all its watchers.
const WATCHERS: usize = 4;
/// Probe intervals within which exits count as simultaneous. A node replaces a lost watch in the next interval, but its
/// intervals get longer while its probes fail.
const SIMULTANEOUS: u32 = 4;
/// Maximum number of hints in a round.
const HINTS_MAX: usize = 16;

/// Checks in progress. Each keeps its slot, which also identifies its timer.
#[derive(Default)]
pub(super) struct ExitChecks(Vec<Option<Check>>);

/// The last exits, which show whether a process may have ended together with all its watchers.
#[derive(Default)]
pub(super) struct RecentExits {
    all: Burst,
    /// Those at the other end of this node's own watches.
    watched: Burst,
    /// Time of the last exit that was one of many.
    many_at: Option<Instant>,
    /// The check of all members that the next probe interval begins.
    sweep: Option<Sweep>,
    /// Members that wait for a free check.
    unswept: Vec<MemberId>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sweep {
    IfFewAreLeft,
    /// All neighbours of this node have exited, so most other members probably have, too.
    AtAnySize,
}

/// Times of the last [`WATCHERS`] exits, the oldest first.
#[derive(Default)]
struct Burst(VecDeque<Instant>);

impl Burst {
    /// Adds an exit, and returns whether it is one of many.
    fn add(&mut self, cx: &Context) -> bool {
        if self.0.len() == WATCHERS {
            self.0.pop_front();
        }
        self.0.push_back(cx.now);
        let is_recent = |time: &Instant| cx.now.since(*time) <= cx.config.probe_interval * SIMULTANEOUS;
        self.0.len() == WATCHERS && self.0.iter().all(is_recent)
    }
}

impl RecentExits {
    fn record(&mut self, cx: &Context, sign: Sign) {
        if self.all.add(cx) {
            self.many_at = Some(cx.now);
            self.sweep = self.sweep.max(Some(Sweep::IfFewAreLeft));
        }
        if sign == Sign::Fin && self.watched.add(cx) {
            self.sweep = Some(Sweep::AtAnySize);
        }
    }

    /// Returns whether probes may still find members that have ended with many others.
    fn are_many(&self, cx: &Context) -> bool {
        self.many_at.is_some_and(|at| cx.now.since(at) <= cx.config.longest_suspicion(cx.table.len()))
    }
}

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
                // A rest only keeps hints off. The previous sweep may have found the process still running.
                if !is_new_sign && (!is_resting || sign == Sign::Hint) {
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

    /// Begins to check all members if few can be left after many exits. Called once in a probe interval.
    pub(crate) fn sweep_after_exits(&mut self, cx: &Context) {
        let others = cx.table.others();
        let is_due = match self.recent_exits.sweep.take() {
            Some(Sweep::IfFewAreLeft) => others.len() <= usize::from(CHECKS_MAX),
            Some(Sweep::AtAnySize) => true,
            None => false,
        };
        if is_due {
            let rows = (0..others.len()).filter_map(|place| cx.table.get(others.get(place)?));
            self.recent_exits.unswept = rows.map(|row| row.id).collect();
        }
    }

    /// Continues a sweep, and checks new suspects after many exits. Called in each probe interval, and in each round of gossip:
    /// the verdict of another node may end a suspicion before the next interval.
    pub(crate) fn check_after_exits(&mut self, cx: &mut Context) {
        if !self.recent_exits.are_many(cx) {
            self.recent_exits.unswept = Vec::new();
            return;
        }
        let free = usize::from(CHECKS_MAX) - self.exits.0.iter().flatten().count();
        // An earlier check may have found the process still running, and rests.
        let has_no_check = |index| {
            let member = cx.table.get(index).map(|row| row.id);
            self.exits.find(|check| Some(check.member) == member).is_none()
        };
        let mut members = self.suspicions.take_unchecked(free, has_no_check);
        while members.len() < free
            && let Some(member) = self.recent_exits.unswept.pop()
        {
            members.extend(cx.table.find_id(member));
        }
        for index in members {
            if let Some(row) = cx.table.get(index) {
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
                self.note_refusal(cx, index);
            }
            Stage::Pinging { rounds: ROUNDS } => {
                self.exits.remove(slot);
                self.recent_exits.record(cx, sign);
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
        cx.table.set_refusal(index, Refusal::Exit);
        self.declare(cx, index, Status::Dead { by: cx.id() });
    }

    /// Reports the exit of a live member that is about to be declared dead, if there is evidence of one.
    pub(super) fn report_exit(&mut self, cx: &mut Context, index: MemberIndex) {
        if self.suspicions.process(index) == Some(Process::Refused) {
            cx.table.set_refusal(index, Refusal::Exit);
        }
        if let Some(row) = cx.table.get(index).filter(|row| row.refusal() == Some(Refusal::Exit)) {
            cx.events.push(Fact::Exited { member: row.name.clone() });
        }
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
