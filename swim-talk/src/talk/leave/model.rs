//! A model of a leave. It tries all orders of steps, and checks the rules of [`state`](super::state) after each.
//!
//! The member has one request, one message and one chore. The program asks for the leave up to twice. Time passes in whole
//! seconds, and up to each time that the leave names. The leave is reviewed only then and after a step, as by a driver.

extern crate std;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use depth::explore::{Model, Search, fingerprint};
use swim_core::Instant;

use super::state::{Action, Command, Facts, Input, Leave};
use crate::context::Lifecycle;
use crate::talk::flush::{Arrival, End};

const SECOND: Duration = Duration::from_secs(1);
/// The times that the manual promises.
const SEND_TIME: Duration = Duration::from_secs(8);
const STALL_TIME: Duration = Duration::from_secs(4);

const FIRST_COMMANDS: [Command; 5] = [
    Command::Leave { serve: SECOND },
    Command::Leave { serve: Duration::ZERO },
    Command::Leave { serve: SEND_TIME },
    Command::LeaveWithin(Duration::ZERO),
    Command::LeaveWithin(Duration::from_secs(6)),
];

const STEPS: [Step; 12] = [
    Step::Wait,
    Step::StartRequest,
    Step::Answer,
    Step::Send,
    Step::Join,
    Step::Byte,
    Step::Confirm,
    Step::LosePeers,
    Step::EndChore,
    Step::Command(Command::Leave { serve: SECOND }),
    Step::Command(Command::Leave { serve: Duration::ZERO }),
    Step::Command(Command::LeaveWithin(Duration::from_secs(2))),
];

#[derive(Clone, Copy, Debug)]
enum Step {
    Wait,
    StartRequest,
    Answer,
    Send,
    Join,
    Byte,
    Confirm,
    LosePeers,
    EndChore,
    Command(Command),
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Request {
    Queued,
    Running,
    Ended,
}

#[derive(Clone, Copy, Debug, PartialEq, Hash)]
enum Message {
    /// It waits for the join.
    Held,
    OnLink,
    Arrived,
    /// No member is left to take it.
    Stranded,
}

#[derive(Clone, Debug, Hash)]
struct World {
    now: Instant,
    leave: Leave,
    request: Request,
    message: Message,
    has_chore: bool,
    last_byte: Option<Instant>,
    /// Time of the leave or of the join, whichever is later.
    joined: Instant,
    /// Time of the leave or of the end of the request, whichever is later.
    answered: Instant,
    promise: Promise,
    has_asked_again: bool,
    rejections: u8,
    has_lease: bool,
}

/// What the commands of the program mean by the manual.
#[derive(Clone, Copy, Debug, Hash)]
struct Promise {
    serve_until: Instant,
    until: Instant,
    has_chosen_time: bool,
}

type Verdict = Result<(), &'static str>;

fn law(holds: bool, name: &'static str) -> Verdict {
    if holds { Ok(()) } else { Err(name) }
}

impl World {
    fn new(command: Command, request: Request, message: Message, has_chore: bool) -> Self {
        let now = Instant::ZERO;
        let promise = match command {
            Command::Leave { serve } => {
                Promise { serve_until: now + serve, until: now + SEND_TIME, has_chosen_time: false }
            }
            Command::LeaveWithin(time) => {
                Promise { serve_until: now + time, until: now + time, has_chosen_time: true }
            }
        };
        Self {
            now,
            leave: Leave::new(now, command),
            request,
            message,
            has_chore,
            last_byte: None,
            joined: now,
            answered: now,
            promise,
            has_asked_again: false,
            rejections: 0,
            has_lease: true,
        }
    }

    /// Returns `None` if the step is not possible.
    fn take(&mut self, step: Step) -> Option<Verdict> {
        match (step, self.request, self.message) {
            (Step::Wait, ..) => {
                let due = self.leave.review_at()?;
                let next_second =
                    Instant::ZERO + Duration::from_secs(self.now.since(Instant::ZERO).as_secs() + 1);
                self.now = due.min(next_second);
                if self.now < due {
                    return Some(self.check_waiting());
                }
            }
            (Step::StartRequest, Request::Queued, _) => self.request = Request::Running,
            (Step::Answer, Request::Running, _) => (self.request, self.answered) = (Request::Ended, self.now),
            (Step::Send, _, Message::Arrived) if self.leave.lifecycle() == Lifecycle::Serving => {
                self.message = Message::OnLink;
            }
            (Step::Join, _, Message::Held) => (self.message, self.joined) = (Message::OnLink, self.now),
            (Step::Byte, _, Message::OnLink) => self.last_byte = Some(self.now),
            (Step::Confirm, _, Message::OnLink) => {
                (self.message, self.last_byte) = (Message::Arrived, Some(self.now));
            }
            (Step::LosePeers, _, Message::Held | Message::OnLink) => self.message = Message::Stranded,
            (Step::EndChore, ..) if self.has_chore => self.has_chore = false,
            (Step::Command(command), ..) if !self.has_asked_again => self.ask_again(command),
            _ => return None,
        }
        Some(self.review())
    }

    fn ask_again(&mut self, command: Command) {
        self.has_asked_again = true;
        let Promise { serve_until, until, .. } = &mut self.promise;
        match command {
            Command::Leave { serve: Duration::ZERO } => *serve_until = self.now.min(*serve_until),
            Command::Leave { .. } => {}
            Command::LeaveWithin(time) => {
                *serve_until = (self.now + time).min(*serve_until);
                *until = (self.now + time).min(*until);
            }
        }
        self.leave.step(self.now, &Input::Command(command));
    }

    fn review(&mut self) -> Verdict {
        let before = self.leave.end();
        let mut actions = self.leave.step(self.now, &Input::Time);
        if actions.contains(&Action::Reject) {
            self.rejections += 1;
            law(self.rejections == 1, "rejected in time")?;
            if self.request == Request::Queued {
                (self.request, self.answered) = (Request::Ended, self.now);
            }
        }
        let facts = Facts {
            arrival: match self.message {
                Message::Held | Message::OnLink => Arrival::Pending,
                Message::Arrived => Arrival::Complete,
                Message::Stranded => Arrival::NoPeer,
            },
            is_serving: self.request != Request::Ended,
            has_jobs: false,
            has_chores: self.has_chore,
            is_held: self.message == Message::Held,
            last_progress: self.last_byte,
        };
        actions.extend(self.leave.step(self.now, &Input::Review(facts)));
        self.has_lease &= !actions.contains(&Action::EndLeases);
        law(self.has_lease == self.has_handler(), "leases last")?;
        law(self.leave.review_at().is_none_or(|at| self.now < at), "bounded")?;

        let announces = actions.contains(&Action::Announce(self.promise.until.since(self.now)));
        match (before, self.leave.end()) {
            (None, None) => law(!announces, "one end").and(self.check_waiting()),
            (None, Some(end)) => law(announces, "one end").and(self.check_end(end)),
            (Some(_), end) => law(end == before && !announces, "one end"),
        }
    }

    fn has_handler(&self) -> bool {
        self.request != Request::Ended && self.now < self.promise.serve_until
    }

    fn is_busy(&self) -> bool {
        let has_chore = self.has_chore && (self.promise.has_chosen_time || self.now < self.answered + SECOND);
        (self.request != Request::Ended || has_chore) && self.now < self.promise.serve_until
    }

    fn is_stalled(&self) -> bool {
        let progress = self.joined.max(self.last_byte.unwrap_or(Instant::ZERO));
        self.message == Message::OnLink && !self.promise.has_chosen_time && progress + STALL_TIME <= self.now
    }

    fn check_waiting(&self) -> Verdict {
        if self.leave.end().is_some() {
            return Ok(());
        }
        let is_pending = matches!(self.message, Message::Held | Message::OnLink);
        law(self.is_busy() || is_pending && !self.is_stalled(), "no needless wait")?;
        law(self.now < self.promise.until, "bounded")?;
        // A handler may send until it has answered.
        law(!self.has_handler() || self.leave.lifecycle() == Lifecycle::Serving, "requests get their time")?;
        law(self.request != Request::Queued || self.now < self.promise.serve_until, "rejected in time")
    }

    fn check_end(&self, end: End) -> Verdict {
        law(!self.is_busy(), "requests get their time")?;
        law(self.request != Request::Queued, "rejected in time")?;
        match end {
            End::Arrived => law(self.message == Message::Arrived, "the end `Arrived` is true"),
            End::NoPeer => law(self.message == Message::Stranded, "the end `NoPeer` is true"),
            End::NoProgress => law(self.is_stalled(), "the end `NoProgress` is true"),
            End::TimeIsUp => law(self.promise.until <= self.now, "the end `TimeIsUp` is true"),
        }
    }
}

#[derive(Default)]
struct Checker {
    /// The ends that were reached.
    ends: Vec<End>,
}

impl Model for Checker {
    type State = World;
    type Step = Step;
    type Key = u64;

    fn key(&self, world: &World) -> u64 {
        fingerprint(world)
    }

    fn steps(&mut self, _: &World) -> Result<Vec<Step>, String> {
        Ok(STEPS.into())
    }

    fn apply(&mut self, world: &World, step: Step) -> Result<Option<World>, String> {
        let mut next = world.clone();
        let Some(verdict) = next.take(step) else { return Ok(None) };
        verdict.map_err(|law| format!("{law}, in {next:#?}"))?;
        Ok(Some(next))
    }

    fn check(&mut self, world: &World) -> Result<(), String> {
        self.ends.extend(world.leave.end().filter(|end| !self.ends.contains(end)));
        Ok(())
    }

    fn describe(&self, world: &World, step: Step) -> String {
        let World { now, request, message, has_chore, .. } = world;
        format!("{step:?} at {now}, with request {request:?}, message {message:?}, chore {has_chore}")
    }
}

/// Returns the worlds right after the first command.
fn starts(command: Command) -> Vec<World> {
    let mut starts = Vec::new();
    for request in [Request::Queued, Request::Running, Request::Ended] {
        for message in [Message::Held, Message::OnLink, Message::Arrived, Message::Stranded] {
            for has_chore in [false, true] {
                let mut world = World::new(command, request, message, has_chore);
                world.review().unwrap_or_else(|law| panic!("broken law: {law}, in {world:#?}"));
                starts.push(world);
            }
        }
    }
    starts
}

#[test]
fn a_leave_keeps_its_rules_in_all_orders_of_steps_and_reaches_each_end() {
    let search = Search { max_states: Some(depth::max_states()), ..Search::default() };
    let mut checker = Checker::default();
    for command in FIRST_COMMANDS {
        // Printed first, so that a counterexample follows its command.
        std::println!("{command:?}:");
        std::println!("{} states", search.run(&mut checker, starts(command)));
    }
    for end in [End::Arrived, End::NoPeer, End::NoProgress, End::TimeIsUp] {
        assert!(checker.ends.contains(&end) || depth::is_quick(), "{end:?}");
    }
}
