//! Model checking of one lock among three voters and two claimants: all orders of steps, within bounds.
//!
//! Every step runs the real [`Holder`] and [`Voter`]. The latest request to each voter, and the latest verdicts to each
//! claimant, arrive at any time or never, so loss and pauses need no steps of their own. The search checks that tokens
//! rise, that there is one holder, that a loss is final, that one of two tries wins, and that an error names a true holder. From
//! some states it also lets the cluster come to rest, and expects a grant for each claim that still waits.
//!
//! Limits of the model: time passes in ticks of 0.4 leases for claimants and 0.5 for voters, which is a worse drift than
//! the laws allow; only a fault delays a response or lets a request be overtaken; each claimant claims once; an order has
//! a maximum number of steps.
//!
//! The number of steps rises with `TEST_DEPTH`.

extern crate std;

use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::ops::Deref;
use core::time::Duration;
use std::println;

use depth::explore::{Model, Search, fingerprint};
use swim_core::{Instant, MemberId};

use super::holder::{self, Failure, Holder, Patience, State, Timeout};
use super::record::Saved;
use super::voter::{self, Setup, Voter};
use super::wire::{Claims, Verdicts};

const LEASE: Duration = Duration::from_secs(10);
const CLAIMANT_TICK: Duration = Duration::from_secs(4);
const VOTER_TICK: Duration = Duration::from_secs(5);
const CLAIM: u64 = 1;
/// One of so many states is brought to rest.
const REST_INTERVAL: usize = 64;

#[derive(Clone, Copy, Default)]
struct Bounds {
    /// Steps before the search.
    start: &'static [Step],
    steps: usize,
    has_files: bool,
    /// Whether the clocks of claimants may stand still. Then only tokens are checked.
    has_wrong_clocks: bool,
    /// Whether claims have a timeout of zero.
    are_tries: bool,
    budget: Budget,
}

/// Number of steps of each kind that are left.
#[derive(Clone, Copy, Default, Hash)]
struct Budget {
    ticks: u8,
    delays: u8,
    restarts: u8,
    /// Releases, abandoned claims and crashes of claimants.
    ends: u8,
}

/// Claimants are 0 and 1, voters 0 to 2. The claimant comes first.
#[derive(Clone, Copy, Debug)]
enum Step {
    Claim(usize),
    /// The latest request arrives, and so does its response.
    Exchange(usize, usize),
    /// The latest request arrives, and its response is delayed.
    Request(usize, usize),
    /// Verdicts arrive that were delayed, or that another step has caused.
    Verdicts(usize, usize),
    /// The network holds back the latest request, so that later ones overtake it.
    Hold(usize, usize),
    DeliverHeld,
    Release(usize),
    Abandon(usize),
    /// The claimant starts again, and the work of its last run goes on until the end of its lease.
    Crash(usize),
    Restart(usize),
    Save(usize),
    /// The first voter gets the counter of the second.
    Ask(usize, usize),
    Tick,
    TickVoters,
}

/// A part of the world, which most steps leave as it is.
struct Shared<T>(Rc<(T, u64)>);

#[derive(Clone, Hash)]
struct World {
    claimant_time: Instant,
    voter_time: Instant,
    claimants: [Claimant; 2],
    voters: [Shared<Voter>; 3],
    files: [Option<Saved>; 3],
    held_back: Option<(usize, usize, Shared<Claims>)>,
    /// End of the lease of a claimant that has crashed or abandoned its claim.
    orphan_until: Option<Instant>,
    tokens: Vec<u64>,
    budget: Budget,
}

#[derive(Clone, Hash)]
struct Claimant {
    holder: Shared<Holder>,
    phase: Phase,
    /// Whether the other claimant has held the lock since this one's claim. It does until most voters have its release.
    has_met_holder: bool,
    requests: [Option<Shared<Claims>>; 3],
    verdicts: [Option<Shared<Verdicts>>; 3],
}

#[derive(Clone, Copy, PartialEq, Hash)]
enum Phase {
    Idle,
    /// With the largest token at the time of the claim.
    Waiting(u64),
    Held(Instant),
    Lost,
    Refused,
    Done,
}

impl World {
    fn new(bounds: &Bounds) -> Self {
        let now = Instant::ZERO + LEASE;
        let file = bounds.has_files.then_some(Saved { ceiling: 0, is_certain: false, lease: LEASE });
        let mut world = Self {
            claimant_time: now,
            voter_time: now,
            claimants: [0, 1].map(|_| Claimant::new(now, 0)),
            voters: [0, 1, 2].map(|index| Shared::new(Voter::new(Instant::ZERO, setup(index, 0), file))),
            files: [file; 3],
            held_back: None,
            orphan_until: None,
            tokens: Vec::new(),
            budget: Budget { ticks: u8::MAX, delays: u8::MAX, restarts: u8::MAX, ends: u8::MAX },
        };
        for voter in 0..3 {
            world.step_voter(voter, voter::Input::Review);
        }
        world.deliver_all(bounds).unwrap();
        for &step in bounds.start {
            assert_eq!(world.take(step, bounds), Ok(true), "{step:?} is possible at the start");
        }
        world.budget = bounds.budget;
        world
    }

    /// Returns whether the step was possible, or the law that it breaks.
    fn take(&mut self, step: Step, bounds: &Bounds) -> Result<bool, String> {
        match step {
            Step::Claim(at) => {
                self.claimants[at].phase = Phase::Waiting(self.tokens.iter().copied().max().unwrap_or(0));
                let knows_holder =
                    |voter: &&Shared<Voter>| voter.rows().iter().any(|row| row.claim.ticket > 0);
                self.claimants[at].has_met_holder = bounds.are_tries
                    && !self.tokens.is_empty()
                    && self.voters.iter().filter(knows_holder).count() > 1;
                let timeout = Timeout::new(self.claimant_time, Duration::ZERO, Duration::from_secs(1), LEASE);
                let patience =
                    if bounds.are_tries { Patience::Timeout(timeout) } else { Patience::UntilMismatch };
                self.step_holder(at, holder::Input::Claim { id: CLAIM, name: "job".into(), patience });
            }
            Step::Exchange(at, voter) | Step::Request(at, voter) => {
                let Some(claims) = self.claimants[at].requests[voter].take() else { return Ok(false) };
                self.step_voter(voter, voter::Input::Claims(member(at), Claims::clone(&claims)));
                if let Step::Exchange(..) = step {
                    self.take(Step::Verdicts(at, voter), bounds)?;
                } else {
                    self.budget.delays -= 1;
                }
            }
            Step::Verdicts(at, voter) => {
                let Some(verdicts) = self.claimants[at].verdicts[voter].take() else { return Ok(false) };
                self.step_holder(at, holder::Input::Verdicts(voter, Verdicts::clone(&verdicts)));
            }
            Step::Hold(at, voter) => {
                let Some(claims) = self.claimants[at].requests[voter].take() else { return Ok(false) };
                self.held_back = Some((at, voter, claims));
                self.budget.delays -= 1;
            }
            Step::DeliverHeld => {
                let Some((at, voter, claims)) = self.held_back.take() else { return Ok(false) };
                self.step_voter(voter, voter::Input::Claims(member(at), Claims::clone(&claims)));
            }
            Step::Release(at) => {
                self.claimants[at].phase = Phase::Done;
                self.step_holder(at, holder::Input::Release(CLAIM));
                self.budget.ends = self.budget.ends.saturating_sub(1);
            }
            Step::Abandon(at) | Step::Crash(at) => {
                let Phase::Held(until) = self.claimants[at].phase else { return Ok(false) };
                self.orphan_until = Some(until);
                self.budget.ends -= 1;
                if let Step::Crash(_) = step {
                    self.claimants[at] = Claimant::new(self.claimant_time, 1 + u64::from(self.budget.ends));
                } else {
                    self.claimants[at].phase = Phase::Done;
                    self.step_holder(at, holder::Input::Abandon(CLAIM));
                }
            }
            Step::Restart(voter) => {
                let setup = setup(voter, 1_000 - u64::from(self.budget.restarts));
                self.voters[voter] = Shared::new(Voter::new(self.voter_time, setup, self.files[voter]));
                self.budget.restarts -= 1;
            }
            Step::Save(voter) => {
                let Some(saved) = self.voters[voter].unsaved() else { return Ok(false) };
                self.files[voter] = Some(saved);
                self.step_voter(voter, voter::Input::Saved(saved));
            }
            Step::Ask(voter, other) => {
                let Some(run) = self.voters[voter].asking_run().filter(|_| voter != other) else {
                    return Ok(false);
                };
                let Some(counter) = self.voters[other].counter_for(run) else { return Ok(false) };
                self.step_voter(voter, voter::Input::Counter(other, counter));
            }
            Step::Tick | Step::TickVoters => {
                self.budget.ticks = self.budget.ticks.saturating_sub(1);
                self.voter_time = self.voter_time + VOTER_TICK;
                for voter in 0..3 {
                    self.step_voter(voter, voter::Input::Review);
                }
                if let Step::Tick = step {
                    self.claimant_time = self.claimant_time + CLAIMANT_TICK;
                    self.step_holder(0, holder::Input::Review);
                    self.step_holder(1, holder::Input::Review);
                }
            }
        }
        self.check(bounds).map(|()| true)
    }

    /// Returns the steps that the bounds allow.
    fn steps(&self, bounds: &Bounds) -> Vec<Step> {
        let Budget { ticks, delays, restarts, ends } = self.budget;
        let mut steps = Vec::new();
        let mut add = |is_allowed: bool, step| steps.extend(is_allowed.then_some(step));
        for (at, claimant) in self.claimants.iter().enumerate() {
            add(claimant.phase == Phase::Idle, Step::Claim(at));
            add(ends > 0 && !matches!(claimant.phase, Phase::Idle | Phase::Done), Step::Release(at));
            add(ends > 0, Step::Abandon(at));
            // A try after a crash names its own member.
            add(ends > 0 && !bounds.are_tries, Step::Crash(at));
            for voter in 0..3 {
                let has_request = claimant.requests[voter].is_some();
                add(has_request, Step::Exchange(at, voter));
                add(has_request && delays > 0, Step::Request(at, voter));
                add(has_request && delays > 0 && self.held_back.is_none(), Step::Hold(at, voter));
                add(claimant.verdicts[voter].is_some(), Step::Verdicts(at, voter));
            }
        }
        for (index, voter) in self.voters.iter().enumerate() {
            add(restarts > 0, Step::Restart(index));
            add(voter.unsaved().is_some(), Step::Save(index));
            for other in 0..3 {
                add(voter.asking_run().is_some(), Step::Ask(index, other));
            }
        }
        add(self.held_back.is_some(), Step::DeliverHeld);
        add(ticks > 0, if bounds.has_wrong_clocks { Step::TickVoters } else { Step::Tick });
        steps
    }

    fn step_holder(&mut self, at: usize, input: holder::Input) {
        let claimant = &mut self.claimants[at];
        let mut holder = Holder::clone(&claimant.holder);
        if let Some((claims, voters)) = holder.step(self.claimant_time, input).request {
            let claims = Shared::new(claims);
            for voter in voters {
                claimant.requests[voter] = Some(claims.clone());
            }
        }
        claimant.holder = Shared::new(holder);
    }

    fn step_voter(&mut self, index: usize, input: voter::Input) {
        let mut voter = Voter::clone(&self.voters[index]);
        for (to, verdicts) in voter.step(self.voter_time, input).verdicts {
            self.claimants[usize::from(to == member(1))].verdicts[index] = Some(Shared::new(verdicts));
        }
        self.voters[index] = Shared::new(voter);
    }

    fn check(&mut self, bounds: &Bounds) -> Result<(), String> {
        let now = self.claimant_time;
        self.orphan_until.take_if(|until| *until <= now);
        let mut holders = usize::from(self.orphan_until.is_some());
        for claimant in &mut self.claimants {
            let held = match claimant.holder.claim(CLAIM) {
                Some((_, &State::Held { until }, token)) => Some((until, token)),
                _ => None,
            };
            claimant.phase = match (claimant.phase, held) {
                (Phase::Waiting(before), Some((until, token))) => {
                    // With correct clocks, it even exceeds the tokens that were returned during its call.
                    let last = self.tokens.last().filter(|_| !bounds.has_wrong_clocks);
                    if token <= before
                        || self.tokens.contains(&token)
                        || last.is_some_and(|&last| token < last)
                    {
                        return Err(format!("tokens rise: {token} follows {:?}", self.tokens));
                    }
                    self.tokens.push(token);
                    Phase::Held(until)
                }
                (Phase::Held(_), Some((until, _))) => Phase::Held(until),
                (Phase::Held(_), None) => Phase::Lost,
                (_, Some(_)) => return Err("lost is final".into()),
                (phase, None) => phase,
            };
            holders += usize::from(held.is_some());
        }
        if holders > 1 && !bounds.has_wrong_clocks {
            return Err("one holder".into());
        }
        if bounds.are_tries { self.check_tries() } else { Ok(()) }
    }

    fn check_tries(&mut self) -> Result<(), String> {
        for (at, other) in [(0, 1), (1, 0)] {
            let other_holds = matches!(self.claimants[other].phase, Phase::Held(_));
            let claimant = &mut self.claimants[at];
            let (Phase::Waiting(_), Some((_, state, _))) = (claimant.phase, claimant.holder.claim(CLAIM))
            else {
                continue;
            };
            claimant.has_met_holder |= other_holds;
            match *state {
                State::Failed(Failure::Held(by)) if by != member(other) || !claimant.has_met_holder => {
                    return Err("a named holder is true".into());
                }
                State::Failed(_) if !claimant.has_met_holder => return Err("a try has a winner".into()),
                State::Failed(_) => claimant.phase = Phase::Refused,
                _ => {}
            }
        }
        Ok(())
    }

    /// Delivers and saves until nothing is left. Each holder releases its lock.
    fn deliver_all(&mut self, bounds: &Bounds) -> Result<(), String> {
        for _ in 0..30 {
            let before = fingerprint(self);
            for voter in 0..3 {
                for step in [Step::Ask(voter, 0), Step::Ask(voter, 1), Step::Ask(voter, 2), Step::Save(voter)]
                {
                    self.take(step, bounds)?;
                }
                for at in 0..2 {
                    self.take(Step::Verdicts(at, voter), bounds)?;
                    self.take(Step::Exchange(at, voter), bounds)?;
                    if let Phase::Held(_) | Phase::Lost = self.claimants[at].phase {
                        self.take(Step::Release(at), bounds)?;
                    }
                }
            }
            if fingerprint(self) == before {
                return Ok(());
            }
        }
        Err("progress: the messages never end".into())
    }

    /// Expects a grant for each claim, after a lease and the next request.
    fn rest(mut self, bounds: &Bounds) -> Result<(), String> {
        for _ in 0..5 {
            self.deliver_all(bounds)?;
            if !self.claimants.iter().any(|claimant| matches!(claimant.phase, Phase::Waiting(_))) {
                return Ok(());
            }
            self.take(Step::Tick, bounds)?;
        }
        Err("progress: a claim still waits".into())
    }
}

impl Claimant {
    fn new(now: Instant, run: u64) -> Self {
        let holder = Shared::new(Holder::new(now, run, 3, LEASE, false));
        let (requests, verdicts) = ([None, None, None], [None, None, None]);
        Self { holder, phase: Phase::Idle, has_met_holder: false, requests, verdicts }
    }
}

fn member(claimant: usize) -> MemberId {
    MemberId::from_bytes((claimant as u64).to_be_bytes())
}

/// Later runs have later dates, by more than the tickets in between.
fn setup(index: usize, run: u64) -> Setup {
    Setup { index, voters: 3, lease: LEASE, run, date: run * 1_000 }
}

impl<T: Hash> Shared<T> {
    fn new(value: T) -> Self {
        let hash = fingerprint(&value);
        Self(Rc::new((value, hash)))
    }
}

impl<T> Clone for Shared<T> {
    fn clone(&self) -> Self {
        Self(Rc::clone(&self.0))
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.0
    }
}

impl<T> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        hasher.write_u64(self.0.1);
    }
}

struct Checker<'a> {
    bounds: &'a Bounds,
    states: usize,
    /// Number of states after a second grant.
    handovers: usize,
}

impl Model for Checker<'_> {
    type State = World;
    type Step = Step;
    type Key = u64;

    fn key(&self, world: &World) -> u64 {
        fingerprint(world)
    }

    fn steps(&mut self, world: &World) -> Result<Vec<Step>, String> {
        Ok(world.steps(self.bounds))
    }

    fn apply(&mut self, world: &World, step: Step) -> Result<Option<World>, String> {
        let mut next = world.clone();
        Ok(next.take(step, self.bounds)?.then_some(next))
    }

    fn check(&mut self, world: &World) -> Result<(), String> {
        if self.states.is_multiple_of(REST_INTERVAL) {
            world.clone().rest(self.bounds)?;
        }
        self.states += 1;
        self.handovers += usize::from(world.tokens.len() > 1);
        Ok(())
    }
}

/// Each further step multiplies the number of states by about five.
const QUICK_STEPS: usize = 3;

#[track_caller]
fn check(bounds: &Bounds) {
    let steps = depth::pick([QUICK_STEPS, bounds.steps, bounds.steps + 1, bounds.steps + 2]);
    let mut checker = Checker { bounds, states: 0, handovers: 0 };
    println!("start: {:?}", bounds.start);
    Search { max_steps: Some(steps), ..Search::default() }.run(&mut checker, [World::new(bounds)]);
    let Checker { states, handovers, .. } = checker;
    println!("{states} states within {steps} steps, {handovers} of them after a handover");
    assert!(handovers > 0 || depth::is_quick(), "the search ends before the second grant");
}

const BOTH_HAVE_TICKETS: &[Step] =
    &[Step::Claim(0), Step::Claim(1), Step::Exchange(0, 0), Step::Exchange(1, 2)];
/// Voter 2 has missed the grant, and has given a ticket to the other claimant.
const FIRST_HOLDS: &[Step] = &[
    Step::Claim(1),
    Step::Exchange(1, 2),
    Step::Claim(0),
    Step::Exchange(0, 0),
    Step::Exchange(0, 0),
    Step::Exchange(0, 1),
];
const ALL_KNOW_THE_HOLDER: &[Step] = &[
    Step::Claim(0),
    Step::Exchange(0, 0),
    Step::Exchange(0, 0),
    Step::Exchange(0, 1),
    Step::Exchange(0, 0),
    Step::Exchange(0, 1),
    Step::Exchange(0, 2),
];

#[test]
fn the_laws_hold_while_two_claims_race() {
    // No time passes, so a later claim equals one whose requests arrive later. A handover takes eight more steps.
    let budget = Budget { ends: 1, ..Budget::default() };
    check(&Bounds { start: &[Step::Claim(0), Step::Claim(1)], steps: 8, budget, ..Bounds::default() });
}

#[test]
fn the_laws_hold_while_two_tries_race() {
    let budget = Budget { ends: 1, ..Budget::default() };
    check(&Bounds { start: BOTH_HAVE_TICKETS, steps: 7, are_tries: true, budget, ..Bounds::default() });
}

#[test]
fn the_laws_hold_while_a_try_overtakes_a_release() {
    let budget = Budget { ends: 1, ..Budget::default() };
    check(&Bounds { start: ALL_KNOW_THE_HOLDER, steps: 8, are_tries: true, budget, ..Bounds::default() });
}

#[test]
fn the_laws_hold_while_messages_are_delayed_and_overtaken() {
    let budget = Budget { delays: 1, ends: 1, ..Budget::default() };
    check(&Bounds { start: BOTH_HAVE_TICKETS, steps: 6, budget, ..Bounds::default() });
}

#[test]
fn the_laws_hold_while_leases_run_out() {
    let budget = Budget { ticks: 3, delays: 1, ends: 1, ..Budget::default() };
    check(&Bounds { start: FIRST_HOLDS, steps: 5, budget, ..Bounds::default() });
}

#[test]
fn the_laws_hold_while_voters_with_files_restart() {
    let budget = Budget { ticks: 2, restarts: 2, ..Budget::default() };
    check(&Bounds { start: FIRST_HOLDS, steps: 6, has_files: true, budget, ..Bounds::default() });
}

#[test]
fn the_laws_hold_while_voters_without_files_restart() {
    let budget = Budget { ticks: 2, restarts: 2, ..Budget::default() };
    check(&Bounds { start: FIRST_HOLDS, steps: 6, budget, ..Bounds::default() });
}

#[test]
fn tokens_rise_with_files_while_the_clocks_of_claimants_stand_still() {
    let budget = Budget { ticks: 2, restarts: 1, ..Budget::default() };
    let (has_files, has_wrong_clocks) = (true, true);
    check(&Bounds {
        start: BOTH_HAVE_TICKETS,
        steps: 6,
        has_files,
        has_wrong_clocks,
        budget,
        ..Bounds::default()
    });
}
