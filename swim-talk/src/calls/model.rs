//! Model checking of calls: all orders of routing choices, deliveries, breaks and timers, within bounds.
//!
//! Every step runs the real [`Call::step`] and [`CallTable`], and checks the rules in the header of [`super::state`], and that
//! the indexes match the states. The model stands in for the links and the callees. It also stands in for `routing`, and tries
//! each state that a destination may choose, so the rules do not depend on any heuristic.

extern crate std;

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use depth::explore::{Model, Search, fingerprint};
use swim_core::{Instant, MemberId};

use super::call::{Call, Callee, Filter};
use super::options::{CallEvent, CallOptions};
use super::state::{Binding, Input, Outcome, Request, Retry, Route, State, Verdict};
use super::table::CallTable;
use crate::call_error::{CallError, CallErrorKind};
use crate::links::Lane;
use crate::owners::ShardKey;
use crate::topic::TopicId;

const TOPIC: TopicId = TopicId::new("model", "raw");
const MEMBERS: [MemberId; 2] = [MemberId::from_bytes([1; 8]), MemberId::from_bytes([2; 8])];
/// The unit of time. A call waits one tick for a handler, and times out after two.
const TICK: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, PartialEq)]
enum To {
    One,
    Any,
    Owner,
    Many,
}

#[derive(Clone, Copy)]
struct Scenario {
    to: To,
    is_idempotent: bool,
    /// Number of calls, which share their destination.
    calls: usize,
    /// Maximum number of attempts of each call.
    attempts: u8,
}

#[derive(Clone)]
struct World {
    now: Instant,
    table: CallTable,
    /// By the id of the call.
    histories: Vec<History>,
    /// The call that is being routed, and its member unless that is still to choose. No other step comes before that.
    routing: Vec<(u64, Option<usize>)>,
    /// Outcomes of one input for further members, each with its request and whether it was lost at a live member. The previous
    /// member is routed first.
    outcomes: Vec<(u32, usize, Option<bool>)>,
    flights: Vec<Flight>,
}

/// The truth about a call, and what its program has seen.
#[derive(Clone, Copy, Default, Debug, Hash)]
struct History {
    attempts: u8,
    /// Number of times that its request has started at each member.
    starts: [u8; 2],
    /// Members at which the program was told that the request has not run.
    denied: [bool; 2],
    has_ended: bool,
    /// Set once the program has cancelled or detached it.
    is_dropped: bool,
}

/// A request to one member, and then its reply.
#[derive(Clone, Copy, Debug, Hash, PartialEq)]
struct Flight {
    id: u64,
    number: u32,
    member: usize,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, Hash, PartialEq)]
enum Stage {
    Queued,
    Written,
    Running,
    /// The reply is on its way.
    Rejected,
    Responded,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Ask,
    Route(Choice),
    Wake(u64),
    Retry(u32),
    /// Moves the flight with this index to its next stage, or delivers its reply.
    Advance(usize),
    /// The link returns a queued request, or the callee rejects a written one.
    Reject(usize),
    /// The link to a member breaks. Requests and replies on their way may still arrive.
    Break {
        member: usize,
        is_live: bool,
    },
    Tick,
    Cancel(u64),
    Detach(u64),
}

#[derive(Clone, Copy, Debug)]
enum Choice {
    AwaitJoin,
    AwaitHandler { expects_restart: bool },
    Hold,
    AwaitSlot,
    BackOff(usize),
    Pause(usize),
    Send(usize),

    SendToEach,
    Fail,
    Expire,
}

type Checked = Result<(), String>;

fn demand(holds: bool, law: &str) -> Checked {
    if holds { Ok(()) } else { Err(law.into()) }
}

fn index_of(member: MemberId) -> usize {
    usize::from(member == MEMBERS[1])
}

/// Possible steps.
impl World {
    fn steps(&self, scenario: Scenario) -> Vec<Step> {
        if let Some(&(id, member)) = self.routing.last() {
            return self.choices(scenario, id, member).into_iter().map(Step::Route).collect();
        }
        let mut steps = Vec::new();
        if self.histories.len() < scenario.calls && self.now == Instant::ZERO {
            steps.push(Step::Ask);
        }
        for (id, call) in self.open_calls() {
            steps.extend([Step::Tick, Step::Cancel(id), Step::Detach(id)]);
            for state in call.state.parts() {
                match state {
                    State::Backoff(retry) | State::Paused { retry, .. } => {
                        steps.push(Step::Retry(retry.number));
                    }
                    State::Sent(request) => {
                        let member = index_of(request.peer);
                        steps.extend([true, false].map(|is_live| Step::Break { member, is_live }));
                    }
                    _ => steps.push(Step::Wake(id)),
                }
            }
        }
        for (at, flight) in self.flights.iter().enumerate() {
            steps.push(Step::Advance(at));
            if matches!(flight.stage, Stage::Queued | Stage::Written) {
                steps.push(Step::Reject(at));
            }
        }
        steps
    }

    fn choices(&self, scenario: Scenario, id: u64, member: Option<usize>) -> Vec<Choice> {
        let attempts = self.histories[usize::try_from(id).unwrap()].attempts;
        let mut choices = Vec::new();
        let mut members = 0..MEMBERS.len();
        match (scenario.to, member) {
            (To::Many, Some(member)) => members = member..member + 1,
            (To::Many, None) => {
                members = 0..0;
                choices.extend([Choice::SendToEach, Choice::Expire]);
            }
            (To::One, _) => members = 0..1,
            (To::Any, _) => choices.push(Choice::AwaitSlot),
            (To::Owner, _) => choices.extend([Choice::Hold, Choice::Expire]),
        }
        if !members.is_empty() {
            choices.push(Choice::Fail);
        }
        if scenario.to != To::Many || member.is_none() {
            choices.extend([true, false].map(|expects_restart| Choice::AwaitHandler { expects_restart }));
        }
        if attempts == 0 {
            choices.push(Choice::AwaitJoin);
        }
        for member in members.filter(|_| attempts < scenario.attempts) {
            choices.extend([Choice::Send(member), Choice::BackOff(member)]);
            if scenario.is_idempotent {
                choices.push(Choice::Pause(member));
            }
        }
        choices
    }

    fn open_calls(&self) -> impl Iterator<Item = (u64, &Call)> {
        (0..self.histories.len() as u64).filter_map(|id| Some((id, self.table.get(id)?)))
    }
}

/// Effects of steps.
impl World {
    fn apply(&mut self, scenario: Scenario, step: Step) -> Checked {
        match step {
            Step::Ask => self.ask(scenario),
            Step::Route(choice) => {
                let (id, member) = self.routing.pop().unwrap();
                self.route(id, member, choice)?;
            }
            Step::Wake(id) => self.input(id, None, Input::Wake)?,
            Step::Retry(number) => {
                let (id, _, attempt) = self.table.attempt(number).ok_or("indexes: an attempt is missing")?;
                let member = attempt.members().next().map(index_of);
                self.input(id, member, Input::Retry(number))?;
            }
            Step::Advance(at) => self.advance(at)?,
            Step::Reject(at) if self.flights[at].stage == Stage::Written => {
                self.flights[at].stage = Stage::Rejected;
            }
            Step::Reject(at) => {
                let number = self.flights[at].number;
                let unsent = self.flights.extract_if(.., |flight| flight.number == number);
                self.outcomes.extend(unsent.map(|flight| (number, flight.member, None)));
            }
            Step::Break { member, is_live } => self.break_link(MEMBERS[member], is_live)?,
            Step::Tick => {
                self.now = self.now + TICK;
                while let Some((id, kind)) = self.table.next_expired(self.now) {
                    self.expire(id, kind)?;
                }
            }
            Step::Cancel(id) => {
                self.history(id).is_dropped = true;
                self.input(id, None, Input::Cancel)?;
                self.table.remove(id);
            }
            Step::Detach(id) => {
                self.history(id).is_dropped = true;
                self.table.detach(id);
            }
        }
        while self.routing.is_empty()
            && let Some((number, member, lost)) = self.outcomes.pop()
        {
            self.end_request(
                number,
                member,
                lost.map_or(Outcome::Rejected, |is_live| Outcome::Lost { is_live }),
            )?;
        }
        Ok(())
    }

    fn ask(&mut self, scenario: Scenario) {
        let to = match scenario.to {
            To::One => Callee::One { member: MEMBERS[0], rejection: None },
            To::Any => Callee::any(Filter::default(), 0),
            To::Owner => Callee::owner(ShardKey::new(b"key")),
            To::Many => Callee::Many(Filter::default()),
        };
        let mut options = CallOptions::new().timeout(2 * TICK);
        options.wait_for_handler = TICK;
        options.is_idempotent = scenario.is_idempotent;
        let id = self.histories.len() as u64;
        self.table.insert(id, Box::new(Call::new(self.now, to, TOPIC, Bytes::new(), options)));
        self.histories.push(History::default());
        self.routing.push((id, None));
    }

    fn route(&mut self, id: u64, member: Option<usize>, choice: Choice) -> Checked {
        let busy = CallError::from(CallErrorKind::Busy);
        let route = match choice {
            Choice::AwaitJoin => Route::AwaitJoin,
            Choice::AwaitHandler { expects_restart } => Route::AwaitHandler { expects_restart },
            Choice::Hold => {
                self.table.index.holds.limit((TOPIC.raw(), ShardKey::new(b"key")), self.now + TICK);
                Route::Hold
            }
            Choice::AwaitSlot => Route::AwaitSlot,
            Choice::BackOff(member) => {
                self.table.index.backlog.on_rejected(self.now, (MEMBERS[member], TOPIC.raw()), busy.clone());
                Route::BackOff(Retry { number: self.attempt(id), member: MEMBERS[member], error: busy })
            }
            Choice::Pause(member) => {
                let retry = Retry { number: self.attempt(id), member: MEMBERS[member], error: busy };
                Route::Pause { retry, until: self.now + TICK }
            }
            Choice::Send(member) => self.send(id, member),

            Choice::SendToEach => {
                self.route(id, None, Choice::Send(0))?;
                self.send(id, 1)
            }
            Choice::Fail => Route::Fail(member.map(|member| MEMBERS[member]), busy),
            Choice::Expire => return self.expire(id, CallErrorKind::NoHandler),
        };
        self.input(id, member, Input::Route(route))
    }

    /// Returns the number of a new attempt. It does not depend on other calls, so that equal states are recognised.
    fn attempt(&mut self, id: u64) -> u32 {
        let history = self.history(id);
        history.attempts += 1;
        u32::try_from(id).unwrap() * 100 + u32::from(history.attempts)
    }

    fn send(&mut self, id: u64, member: usize) -> Route {
        let number = self.attempt(id);
        self.flights.push(Flight { id, number, member, stage: Stage::Queued });
        Route::Send(Request {
            number,
            peer: MEMBERS[member],
            sent: Instant::ZERO,
            binding: Binding::Early,
            lane: Lane::Quick,
        })
    }

    fn advance(&mut self, at: usize) -> Checked {
        let Flight { id, number, member, stage } = self.flights[at];
        match stage {
            Stage::Queued => {
                for flight in self.flights.iter_mut().filter(|flight| flight.number == number) {
                    flight.stage = Stage::Written;
                }
            }
            Stage::Written => {
                self.flights[at].stage = Stage::Running;
                self.history(id).starts[member] += 1;
            }
            Stage::Running => self.flights[at].stage = Stage::Responded,
            Stage::Rejected => {
                self.flights.remove(at);
                self.end_request(number, member, Outcome::Rejected)?;
            }
            Stage::Responded => {
                let reply = CallEvent::Answer { from: MEMBERS[member], body: Bytes::new(), last: true };
                self.flights.remove(at);
                self.end_request(number, member, Outcome::Finished(reply))?;
            }
        }
        Ok(())
    }

    /// Passes an outcome to its call, if that still expects one.
    fn end_request(&mut self, number: u32, member: usize, outcome: Outcome) -> Checked {
        match self.table.attempt(number) {
            Some((id, _, State::Sent(request))) if request.peer == MEMBERS[member] => {
                self.input(id, Some(member), Input::Outcome { number, outcome })
            }
            _ => Ok(()),
        }
    }

    fn break_link(&mut self, peer: MemberId, is_live: bool) -> Checked {
        let sent: Vec<u32> = self.table.requests_to(peer).filter(|&number| !self.is_queued(number)).collect();
        for number in sent {
            self.outcomes.push((number, index_of(peer), Some(is_live)));
        }
        Ok(())
    }

    fn is_queued(&self, number: u32) -> bool {
        self.flights.iter().any(|flight| flight.number == number && flight.stage == Stage::Queued)
    }

    fn expire(&mut self, id: u64, kind: CallErrorKind) -> Checked {
        let call = self.table.get(id).ok_or("one end: a call expires after its end")?;
        let is_queued = call.state.requests().any(|request| self.is_queued(request.number));
        self.input(id, None, Input::Expire { kind, is_queued, join_problem: "" })
    }

    /// Passes an input to a call, carries out the verdict, and lets the program read.
    fn input(&mut self, id: u64, member: Option<usize>, input: Input<'_>) -> Checked {
        match self.table.step(self.now, id, input).verdict {
            Verdict::Wait => {}
            Verdict::Route => self.routing.push((id, member)),
            Verdict::Reply(reply) => _ = self.table.add_reply(id, reply, false),
            Verdict::ReplyAndDone(reply) => _ = self.table.add_reply(id, reply, true),
        }
        if self.table.get(id).is_none() {
            self.flights.retain(|flight| flight.id != id || flight.stage != Stage::Queued);
        }
        let is_many = self.table.get_any(id).is_some_and(|call| call.to.is_many());
        while let Some(reply) = self.table.next_reply(id) {
            let history = self.history(id);
            demand(!history.has_ended && !history.is_dropped, "one end: a reply follows the end")?;
            history.has_ended = !is_many || matches!(reply, CallEvent::Done { .. });
            if let CallEvent::Error(member, error) = reply
                && !error.kind().may_have_run()
            {
                match member.filter(|_| is_many) {
                    Some(member) => history.denied[index_of(member)] = true,
                    None => history.denied = [true; 2],
                }
            }
        }
        Ok(())
    }

    fn history(&mut self, id: u64) -> &mut History {
        &mut self.histories[usize::try_from(id).unwrap()]
    }
}

impl Model for Scenario {
    type State = World;
    type Step = Step;
    type Key = u64;

    fn key(&self, world: &World) -> u64 {
        let calls = world.open_calls().map(|(id, call)| {
            let state = format!("{:?}", call.state);
            (id, state, call.handler_deadline, call.has_waited_for_slot, &call.lost)
        });
        fingerprint(&(
            world.now,
            calls.collect::<Vec<_>>(),
            &world.histories,
            &world.routing,
            &world.outcomes,
            &world.flights,
        ))
    }

    fn steps(&mut self, world: &World) -> Result<Vec<Step>, String> {
        Ok(world.steps(*self))
    }

    fn apply(&mut self, world: &World, step: Step) -> Result<Option<World>, String> {
        let mut next = world.clone();
        next.apply(*self, step)?;
        // Here and not in `check`, because the key of a state does not cover the indexes.
        next.table.check_indexes().map_err(|difference| format!("indexes: {difference}"))?;
        Ok(Some(next))
    }

    fn check(&mut self, world: &World) -> Checked {
        for (history, id) in world.histories.iter().zip(0..) {
            let [first, second] = history.starts;
            let starts = if self.to == To::Many { first.max(second) } else { first + second };
            demand(starts <= 1 || self.is_idempotent, "at most once")?;
            let mut members = history.denied.into_iter().zip(history.starts);
            demand(members.all(|(is_denied, starts)| !is_denied || starts == 0), "truthful errors")?;
            match world.table.get_any(id) {
                Some(call) => {
                    demand(!history.has_ended && !call.state.has_ended(), "one end: an ended call is kept")?;
                    demand(world.now < call.deadline, "deadline")?;
                    let wakes = world.table.next_deadline().is_some_and(|at| at <= call.deadline);
                    demand(wakes, "deadline: no timer is set")?;
                }
                None => demand(history.has_ended || history.is_dropped, "one end: a call has vanished")?,
            }
        }
        Ok(())
    }
}

fn check(to: To) {
    // Number of calls, and of attempts for each. A call to many has two attempts from the start.
    let bounds = [(1, depth::pick([3, 3, 4])), (2, 1)];
    for (calls, attempts) in bounds.into_iter().take(if to == To::Many { 1 } else { 2 }) {
        for is_idempotent in [false, true] {
            let start = World {
                now: Instant::ZERO,
                table: CallTable::default(),
                histories: Vec::new(),
                routing: Vec::new(),
                outcomes: Vec::new(),
                flights: Vec::new(),
            };
            let search = Search { max_states: Some(depth::max_states() / 4), ..Search::default() };
            let states = search.run(&mut Scenario { to, is_idempotent, calls, attempts }, [start]);
            std::println!("{calls} calls, idempotent: {is_idempotent}: {states} states");
            assert!(states > 100, "the search hardly began");
        }
    }
}

#[test]
fn the_rules_hold_for_calls_to_a_named_member() {
    check(To::One);
}

#[test]
fn the_rules_hold_for_calls_to_any_member() {
    check(To::Any);
}

#[test]
fn the_rules_hold_for_calls_to_an_owner() {
    check(To::Owner);
}

#[test]
fn the_rules_hold_for_calls_to_many_members() {
    check(To::Many);
}
