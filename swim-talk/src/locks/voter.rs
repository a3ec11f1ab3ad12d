//! A voter: which claim gets its grant, and for how long.
//!
//! ```text
//!             a lease has passed                   other voters have told their counters
//!  Starting ─────────────────────► Recovering ───────────────────────────────────────────► Ready
//!     └──────────────────────────────────────────────────────────────────────────────────────┘
//!                               a lease has passed, and the file has a ceiling
//! ```
//!
//! It queues claims in each state. [`Voter::step`] is the only transition. Each branch that keeps one of these rules
//! names it, and `model` checks them together with those of the holder:
//!
//! 1. **One grant.** A lock has one grant. It ends when a later request of the member lacks that claim with that ticket,
//!    or a lease after the member's latest request has arrived. Nothing else ends it: neither a failure nor a restart of
//!    the member, whose work may go on.
//! 2. **Silence.** The grants of an earlier run are not known, so there is none for a lease after the start.
//! 3. **Tickets rise.** A claim that is not held is granted only with a ticket above all that were granted for its lock,
//!    in any run. Two majorities have a voter in common, so tokens rise.
//! 4. **The ceiling comes first.** With a file, no ticket above the saved ceiling is granted.
//! 5. **The holder is first**, then the smallest ticket. So a holder gets the grant of each voter that it reaches.
//! 6. **A claim is overtaken once.** A ticket takes a round trip to come back, in which nearer members can use larger ones. So
//!    a claim whose ticket has become too small gets a [`Reservation`] with the next one. That only delays grants, so rules 1 to
//!    4 do not depend on it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::mem;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::locks::record::Saved;
use crate::locks::types::{TICKET_MAX, VOTERS_MAX, VoterState};
use crate::locks::wire::{Claim, Claims, Counter, QUEUED_MAX, RequestTag, Row, Verdict, Verdicts};

/// Distance of a new ceiling from the counter. The next one is written when half of it is used.
const RESERVE: u64 = 1_000_000;
/// Interval of requests for the counters of the other voters.
const ASK_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum time for which a crashed member's reservation delays others. It exceeds the round trip over a satellite.
const RESERVATION_MAX: Duration = Duration::from_secs(1);
/// Maximum number of runs of members that a voter keeps.
const CLAIMANTS_MAX: usize = 16_384;

/// The facts of a voter's start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Setup {
    /// Position of this voter in the list.
    pub(super) index: usize,
    pub(super) voters: usize,
    pub(super) lease: Duration,
    /// A random number for this start.
    pub(super) run: u64,
    /// Microseconds since 1970 at the start, which follows all grants of earlier runs.
    pub(super) date: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Voter {
    setup: Setup,
    silent_until: Option<Instant>,
    /// Set until the counter covers the grants of earlier runs.
    recovery: Option<Recovery>,
    /// `None` without a file.
    saved: Option<Saved>,
    has_write_failed: bool,
    /// At least each ticket that this voter has seen or given.
    counter: u64,
    /// At least each ticket that was granted for a lock which is not in `locks`.
    floor: u64,
    claimants: BTreeMap<Run, Claimant>,
    /// No claimant or reservation expires earlier.
    next_expiry: Option<Instant>,
    /// The locks with a claim.
    locks: BTreeMap<String, Lock>,
    /// Number of claims in `locks`.
    queued: usize,
}

budgets!(Voter {
    returns: [claimants, locks, queued],
    stays: [setup, silent_until, recovery, saved, has_write_failed, counter, floor, next_expiry]
});

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Recovery {
    /// For each other voter that has responded, whether its counter was certain.
    responses: [Option<bool>; VOTERS_MAX],
    /// `None` during the silence.
    next_request: Option<Instant>,
}

/// A member, and the random number of one of its starts.
type Run = (MemberId, u64);
/// A run, and the id of one of its claims.
type ClaimKey = (Run, u64);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Claimant {
    latest: Claims,
    expires: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Lock {
    /// At least each ticket that was granted for this lock.
    last_ticket: u64,
    grant: Option<ClaimKey>,
    /// The member whose claim says that it is held.
    holder: Option<MemberId>,
    queue: BTreeMap<ClaimKey, Entry>,
}

impl Lock {
    /// Rule 6: returns whether a claim with a place before this ticket has yet to come back with a valid one.
    fn is_reserved_before(&self, ticket: u64) -> bool {
        let overtaken = self.queue.values().filter(|entry| entry.ticket <= self.last_ticket);
        overtaken.filter_map(|entry| entry.reservation).any(|reservation| reservation.ticket < ticket)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Entry {
    ticket: u64,
    is_held: bool,
    /// The ticket that the claim was told to take instead.
    next_ticket: Option<u64>,
    reservation: Option<Reservation>,
}

/// The place of a claim that was overtaken. While its ticket is too small, no waiter behind that place gets the grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Reservation {
    /// The first ticket that this voter has given it since.
    ticket: u64,
    until: Instant,
}

#[derive(Clone, Debug)]
pub(super) enum Input {
    Claims(MemberId, Claims),
    /// The voter at this position in the list has told its counter.
    Counter(usize, Counter),
    /// The file has this content now, and is flushed.
    Saved(Saved),
    WriteFailed,
    /// Time has passed.
    Review,
}

/// Actions for the caller to perform.
#[derive(Debug, Default)]
pub(super) struct Step {
    pub(super) verdicts: Vec<(MemberId, Verdicts)>,
    /// Request the counters of the other voters.
    pub(super) asks_for_counters: bool,
    /// Report that too few voters had a counter, so that tokens now depend on the date.
    pub(super) has_taken_date: bool,
}

/// Locks and claimants that a step has changed.
#[derive(Default)]
struct Changed {
    locks: BTreeSet<String>,
    runs: BTreeSet<Run>,
}

impl Voter {
    pub(super) fn new(now: Instant, setup: Setup, saved: Option<Saved>) -> Self {
        let ceiling = saved.map_or(0, |saved| saved.ceiling);
        let is_certain = saved.is_some_and(|saved| saved.is_certain);
        Self {
            setup,
            // Rule 2: a grant of the earlier run may last that long, with the lease that it had.
            silent_until: Some(now + saved.map_or(setup.lease, |saved| saved.lease)),
            recovery: if is_certain { None } else { Some(Recovery::default()) },
            saved,
            has_write_failed: false,
            counter: ceiling,
            // Rule 3: the earlier run may have granted any ticket up to its ceiling.
            floor: ceiling,
            claimants: BTreeMap::new(),
            next_expiry: None,
            locks: BTreeMap::new(),
            queued: 0,
        }
    }

    pub(super) fn step(&mut self, now: Instant, input: Input) -> Step {
        let mut step = Step::default();
        let mut changed = Changed::default();
        let before = (self.state(), self.saved);
        self.expire(now, &mut changed);
        match input {
            Input::Claims(member, claims) => self.on_claims(now, member, claims, &mut changed, &mut step),
            Input::Counter(index, counter) => self.on_counter(index, counter),
            Input::Saved(saved) => {
                self.saved = Some(saved);
                self.has_write_failed = false;
            }
            Input::WriteFailed => self.has_write_failed = true,
            Input::Review => {}
        }
        self.recover(now, &mut step);
        if before != (self.state(), self.saved) {
            changed.locks.extend(self.locks.keys().cloned());
            changed.runs.extend(self.claimants.keys());
        }
        for name in mem::take(&mut changed.locks) {
            self.decide(now, &name, &mut changed.runs);
        }
        debug_assert!(self.floor <= self.counter, "the counter covers the locks that are not in the table");
        debug_assert_eq!(self.locks.is_empty(), self.queued == 0, "each lock in the table has a claim");
        for run in changed.runs {
            if let Some(claimant) = self.claimants.get(&run) {
                step.verdicts
                    .push((run.0, self.verdicts(run, claimant.latest.request, &claimant.latest.claims)));
            }
        }
        step
    }

    fn expire(&mut self, now: Instant, changed: &mut Changed) {
        self.silent_until.take_if(|until| *until <= now);
        if self.next_expiry.is_none_or(|at| now < at) {
            return;
        }
        for (run, claimant) in mem::take(&mut self.claimants) {
            // Rule 1: only time ends the grants of a silent member, because its work may go on.
            if now < claimant.expires {
                self.claimants.insert(run, claimant);
            } else {
                for claim in &claimant.latest.claims {
                    self.dequeue(run, claim, changed);
                }
            }
        }
        self.next_expiry = self.claimants.values().map(|claimant| claimant.expires).min();
        for (name, lock) in &mut self.locks {
            for entry in lock.queue.values_mut() {
                match entry.reservation {
                    Some(Reservation { until, .. }) if now < until => {
                        self.next_expiry = self.next_expiry.map(|at| at.min(until));
                    }
                    Some(_) => {
                        entry.reservation = None;
                        changed.locks.insert(name.clone());
                    }
                    None => {}
                }
            }
        }
    }

    fn on_claims(
        &mut self,
        now: Instant,
        member: MemberId,
        claims: Claims,
        changed: &mut Changed,
        step: &mut Step,
    ) {
        let run = (member, claims.request.run);
        match self.claimants.get(&run) {
            // Rule 1: it was overtaken, and may lack a claim that is granted.
            Some(known) if claims.request.seq <= known.latest.request.seq => return,
            None if self.claimants.len() >= CLAIMANTS_MAX => {
                return step.verdicts.push((member, self.verdicts(run, claims.request, &claims.claims)));
            }
            Some(_) | None => {}
        }
        let mut reservations = BTreeMap::new();
        for before in self.claimants.remove(&run).map(|known| known.latest.claims).unwrap_or_default() {
            let same_id = claims.claims.binary_search_by_key(&before.id, |claim| claim.id);
            let stays = same_id.is_ok_and(|at| {
                claims.claims[at].ticket == before.ticket && claims.claims[at].name == before.name
            });
            // Rule 6: the new ticket may be that of another voter, and too small again.
            if !stays && let Some(reservation) = self.dequeue(run, &before, changed) {
                reservations.insert(before.id, reservation);
            }
        }
        for claim in &claims.claims {
            self.enqueue(run, claim, reservations.remove(&claim.id), changed);
        }
        let expires = now + self.setup.lease;
        self.claimants.insert(run, Claimant { latest: claims, expires });
        self.next_expiry.get_or_insert(expires);
        changed.runs.insert(run);
    }

    fn enqueue(&mut self, run: Run, claim: &Claim, reservation: Option<Reservation>, changed: &mut Changed) {
        let key = (run, claim.id);
        let entry = Entry { ticket: claim.ticket, is_held: claim.is_held, next_ticket: None, reservation };
        match self.locks.get_mut(&claim.name).and_then(|lock| lock.queue.get_mut(&key)) {
            Some(known) if known.is_held == claim.is_held => return,
            Some(known) => *known = entry,
            None if self.queued >= QUEUED_MAX => return,
            None => {
                // Rule 3: the lock may have been granted before, and removed from the table since.
                let new = Lock { last_ticket: self.floor, grant: None, holder: None, queue: BTreeMap::new() };
                self.locks.entry(claim.name.clone()).or_insert(new).queue.insert(key, entry);
                self.queued += 1;
                self.counter = self.counter.max(claim.ticket);
            }
        }
        changed.locks.insert(claim.name.clone());
    }

    /// Removes a claim from its queue, and returns its reservation.
    fn dequeue(&mut self, run: Run, claim: &Claim, changed: &mut Changed) -> Option<Reservation> {
        let key = (run, claim.id);
        let lock = self.locks.get_mut(&claim.name)?;
        let entry = lock.queue.remove(&key)?;
        lock.grant.take_if(|granted| *granted == key);
        self.queued -= 1;
        changed.locks.insert(claim.name.clone());
        entry.reservation
    }

    /// Grants a lock if it is free, and gives new tickets to the claims that need one. Adds their runs to `notified`.
    fn decide(&mut self, now: Instant, name: &str, notified: &mut BTreeSet<Run>) {
        let is_ready = self.state() == VoterState::Ready;
        let ceiling = self.saved.map_or(TICKET_MAX, |saved| saved.ceiling);
        let Some(lock) = self.locks.get_mut(name) else { return violated!("a changed lock is in the table") };
        if lock.queue.is_empty() {
            // Rule 3: the floor remembers its last ticket, so that the table needs no row for a free lock.
            debug_assert!(lock.grant.is_none(), "a grant ends with its claim");
            self.floor = self.floor.max(lock.last_ticket);
            self.locks.remove(name);
            return;
        }
        // Rule 5: a holder goes before all that wait. Of two claims that say they are held, the one with the older token has lost its lease.
        let held = lock.queue.iter().filter(|(_, entry)| entry.is_held);
        let holder = held.min_by_key(|(_, entry)| Reverse(entry.ticket));
        // Rule 3: a ticket that was granted before, or a smaller one, would be a token that does not rise.
        let eligible = lock.queue.iter().filter(|(_, entry)| entry.ticket > lock.last_ticket);
        let first = holder.or_else(|| eligible.min_by_key(|(_, entry)| entry.ticket));
        lock.holder = holder.map(|(&((member, _), _), _)| member);
        // Rule 1: no second grant. Rule 2: none while one of an earlier run may last. Rule 4: none with a ticket that
        // the next run could grant again. Rule 6: none ahead of a claim that was overtaken.
        if let Some((&key, entry)) = first
            && lock.grant.is_none()
            && is_ready
            && entry.ticket <= ceiling
            && (entry.is_held || !lock.is_reserved_before(entry.ticket))
        {
            debug_assert!(entry.is_held || entry.ticket > lock.last_ticket, "tickets rise");
            lock.grant = Some(key);
            lock.last_ticket = lock.last_ticket.max(entry.ticket);
            notified.insert(key.0);
        }
        debug_assert!(
            lock.grant.is_none_or(|key| lock.queue.contains_key(&key)),
            "a grant is for a queued claim"
        );
        if self.recovery.is_some() {
            return;
        }
        let token = lock.queue.values().filter(|entry| entry.is_held).map(|entry| entry.ticket).max();
        debug_assert!(lock.last_ticket <= self.counter, "a new ticket is above all that were granted");
        for (&key, entry) in &mut lock.queue {
            let needs_ticket = if entry.is_held || entry.next_ticket.is_some() {
                false
            } else if lock.grant == Some(key) {
                // Rule 5: with its ticket, the claim gives up this grant.
                lock.holder.is_some()
            } else {
                // This also ends a split vote: the smaller ticket meets the grant to the larger one.
                entry.ticket <= lock.last_ticket
            };
            let (voters, index) = (self.setup.voters as u64, self.setup.index as u64);
            let ticket = match token {
                // Rule 6: the claim keeps its place. A distant voter sees each holder late, and would otherwise send the
                // members near it to the end of the queue each time.
                Some(token) if lock.grant == Some(key) => token.max(lock.last_ticket) + 1,
                // No two voters give the same one of these, so no member keeps losing its place in a tie.
                Some(_) | None => self.counter + 1 + (index + voters - (self.counter + 1) % voters) % voters,
            };
            if needs_ticket && ticket <= TICKET_MAX {
                self.counter = self.counter.max(ticket);
                entry.next_ticket = Some(ticket);
                // Rule 6. Not for the first ticket, or each try of a distant member would stop the lock for a round trip.
                if entry.ticket > 0 {
                    // A member with a longer round trip than this part of a lease cannot hold a lock.
                    let until = now + RESERVATION_MAX.min(self.setup.lease * 2 / 5);
                    let ticket = entry.reservation.map_or(ticket, |earlier| earlier.ticket);
                    entry.reservation = Some(Reservation { ticket, until });
                    self.next_expiry = self.next_expiry.map(|at| at.min(until));
                }
                notified.insert(key.0);
            }
        }
    }

    fn verdicts(&self, run: Run, request: RequestTag, claims: &[Claim]) -> Verdicts {
        let verdict = |claim: &Claim| {
            let key = (run, claim.id);
            let Some(lock) = self.locks.get(&claim.name) else { return Verdict::Full };
            match lock.queue.get(&key) {
                None => Verdict::Full,
                Some(Entry { next_ticket: Some(ticket), .. }) => Verdict::Take(*ticket),
                Some(_) if lock.grant == Some(key) => Verdict::Granted,
                // Not the member with the grant, which may never get a majority.
                Some(_) => Verdict::Wait(lock.holder.map(|member| *member.as_bytes())),
            }
        };
        let verdicts = claims.iter().map(|claim| (claim.id, verdict(claim))).collect();
        Verdicts { request, state: self.state(), verdicts }
    }
}

/// The counter after a restart.
impl Voter {
    fn on_counter(&mut self, index: usize, counter: Counter) {
        // A response to an earlier run may be older than the grants of that run.
        if let Some(recovery) = &mut self.recovery
            && counter.run == self.setup.run
            && index != self.setup.index
            && let Some(response) = recovery.responses.get_mut(index)
        {
            *response = Some(counter.is_certain || *response == Some(true));
            self.counter = self.counter.max(counter.value);
        }
    }

    /// Asks the other voters, but only after the silence: until then, a grant of an earlier run may still become part
    /// of a majority.
    fn recover(&mut self, now: Instant, step: &mut Step) {
        let Some(recovery) = self.recovery.as_mut().filter(|_| self.silent_until.is_none()) else { return };
        let responses = recovery.responses.iter().flatten();
        if responses.clone().filter(|&&is_certain| is_certain).count() >= self.setup.voters.div_ceil(2) {
            // Rule 3: one of them was in each majority that this voter was in.
        } else if responses.count() == self.setup.voters - 1 {
            // As at the first start. Tickets rise more slowly than microseconds. The limit leaves room for them.
            self.counter = self.counter.max(self.setup.date.min(TICKET_MAX / 2));
            step.has_taken_date = true;
        } else {
            if recovery.next_request.is_none_or(|at| at <= now) {
                recovery.next_request = Some(now + ASK_INTERVAL);
                step.asks_for_counters = true;
            }
            return;
        }
        self.recovery = None;
        self.floor = self.counter;
        for lock in self.locks.values_mut() {
            lock.last_ticket = self.counter;
        }
    }

    /// Returns whether this voter asks for counters, and has none of the voter at this position.
    pub(super) fn lacks_counter_of(&self, index: usize) -> bool {
        let recovery = self.recovery.as_ref().filter(|_| self.silent_until.is_none());
        index != self.setup.index
            && recovery.is_some_and(|recovery| recovery.responses.get(index) == Some(&None))
    }

    /// Returns the response to another voter in this run, if there is one yet.
    pub(super) fn counter_for(&self, run: u64) -> Option<Counter> {
        let is_certain = self.recovery.is_none();
        // After a change of the list or to a shorter lease, this voter's earlier grants must end before any under the new
        // settings. The other voter may have lost its file, and then has not been silent for the longer lease.
        let is_shortened = self.saved.is_some_and(|saved| saved.lease > self.setup.lease);
        let is_withheld = self.silent_until.is_some() && (!is_certain || is_shortened);
        (!is_withheld).then_some(Counter { run, value: self.counter, is_certain })
    }

    /// Returns what the file should contain, if that differs from what it has.
    pub(super) fn unsaved(&self) -> Option<Saved> {
        let saved = self.saved.filter(|_| self.recovery.is_none())?;
        let is_low = saved.ceiling < (self.counter + RESERVE / 2).min(TICKET_MAX);
        let wanted = Saved {
            ceiling: if is_low { (self.counter + RESERVE).min(TICKET_MAX) } else { saved.ceiling },
            is_certain: true,
            lease: if self.silent_until.is_some() { saved.lease } else { self.setup.lease },
        };
        (wanted != saved).then_some(wanted)
    }
}

/// Queries.
impl Voter {
    pub(super) fn state(&self) -> VoterState {
        if self.has_write_failed {
            VoterState::Unwritable
        } else if self.silent_until.is_some() {
            VoterState::Starting
        } else if self.recovery.is_some() {
            VoterState::Recovering
        } else {
            VoterState::Ready
        }
    }

    /// Returns the latest time for the next [`Input::Review`].
    pub(super) fn review_at(&self) -> Option<Instant> {
        let next_request = self.recovery.as_ref().and_then(|recovery| recovery.next_request);
        [self.silent_until, self.next_expiry, next_request].into_iter().flatten().min()
    }

    /// Returns the run, while this voter asks for counters.
    #[cfg(test)]
    pub(super) fn asking_run(&self) -> Option<u64> {
        self.recovery.as_ref()?.next_request.map(|_| self.setup.run)
    }

    pub(super) fn rows(&self) -> Vec<Row> {
        let rows = self.locks.iter().flat_map(|(name, lock)| {
            lock.queue.iter().map(|(&((member, run), id), entry)| Row {
                member: *member.as_bytes(),
                run,
                claim: Claim { id, name: name.clone(), ticket: entry.ticket, is_held: entry.is_held },
            })
        });
        rows.collect()
    }
}
