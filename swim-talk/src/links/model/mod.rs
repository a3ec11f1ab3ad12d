//! Model checking of the two ends of a lane: all orders of messages, deliveries, timeouts and faults, within bounds.
//!
//! Every step runs the real [`Links`](super::Links), with real frames and timers (`end`). `world` stands in for TCP and
//! the node's handshake, and checks the rules of [`super`] and of the session. It also checks that messages arrive whole,
//! and that a sender learns of the end of a pause.
//! The search skips states that it has seen, also at another time.
//!
//! Limits of the model: time passes only from one deadline to the next; a frame arrives in one piece; no response is
//! awaited; a member is never suspected; there is no relay; a paused sender does not try again, so it never probes.
//!
//! `TEST_DEPTH=weekly` adds a fault to each scenario.

extern crate std;

pub(super) mod end;
mod world;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use std::println;

use depth::explore::{Fingerprint, Model, Order, Search};
use swim_core::Instant;

use self::world::{Step, World};

/// Start of time: so late that [`RelativeTime`] can tell instants from all other numbers.
const ORIGIN: Instant = Instant::from_nanos(1 << 60);

/// Bounds of a search. Each message and each fault can occur in any state.
#[derive(Clone, Copy)]
struct Scenario {
    /// Number of messages of each side.
    messages: [usize; 2],
    /// Whether the first message of side 0 takes two frames.
    has_long_message: bool,
    /// Whether side 1 can pause side 0 once, after a message has arrived.
    has_pause: bool,
    faults: &'static [Fault],
    max_faults: u8,
    /// Whether further inputs can come before an end is polled for its output.
    has_late_polls: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    /// One connection delivers nothing, for any time or for ever.
    Stall,
    /// The same for all connections, including new ones, for up to 15 s.
    Partition,
    /// A connection is reset, and loses the data on its way.
    Reset,
    /// An acceptor has no room for a link.
    Refusal,
    /// A process is killed, so that its system sends FIN, or its host loses power. It starts again in a later epoch.
    Restart,
    /// A member is declared dead although it runs.
    Death,
    /// A member advertises another address.
    Move,
}

struct Checker {
    scenario: Scenario,
    /// Number of states in which no step is due.
    rests: usize,
}

impl Model for Checker {
    type State = World;
    type Step = Step;
    type Key = u64;

    fn key(&self, world: &World) -> u64 {
        let mut hasher = RelativeTime { now: world.now, hasher: Fingerprint::default() };
        world.hash(&mut hasher);
        hasher.finish()
    }

    fn steps(&mut self, world: &World) -> Result<Vec<Step>, String> {
        let mut steps = world.due_steps();
        if steps.is_empty() {
            world.check_rest();
            self.rests += 1;
        }
        steps.extend(world.optional_steps(&self.scenario));
        Ok(steps)
    }

    fn apply(&mut self, world: &World, step: Step) -> Result<Option<World>, String> {
        let mut next = world.clone();
        next.apply(&self.scenario, step);
        Ok(Some(next))
    }

    fn describe(&self, world: &World, step: Step) -> String {
        format!("{:>9.3} s  {step:?}", world.now.since(ORIGIN).as_secs_f64())
    }
}

/// Hashes instants relative to the present: links behave alike at all times.
struct RelativeTime {
    now: Instant,
    hasher: Fingerprint,
}

impl Hasher for RelativeTime {
    fn write(&mut self, bytes: &[u8]) {
        self.hasher.write(bytes);
    }

    fn write_u64(&mut self, value: u64) {
        let is_instant = value >= ORIGIN.as_nanos();
        let value =
            if is_instant { value.wrapping_sub(self.now.as_nanos()) ^ ORIGIN.as_nanos() } else { value };
        self.hasher.write_u64(value);
    }

    fn finish(&self) -> u64 {
        self.hasher.finish()
    }
}

fn check(mut scenario: Scenario) {
    scenario.max_faults += depth::pick([0, 0, 0, 1]);
    // Depth first, so that the few states of the quick depth include some at rest.
    let search = Search { order: Order::DepthFirst, max_states: Some(depth::max_states()), max_steps: None };
    let mut checker = Checker { scenario, rests: 0 };
    let states = search.run(&mut checker, [World::new(&scenario)]);
    println!("{states} states, {} at rest", checker.rests);
    assert!(states > 100 && checker.rests > 1, "the search hardly began");
}

const ONE_FAULT: Scenario = Scenario {
    messages: [1, 1],
    has_long_message: false,
    has_pause: false,
    faults: &[],
    max_faults: 1,
    has_late_polls: false,
};
const ALL: &[Fault] = &[
    Fault::Stall,
    Fault::Partition,
    Fault::Reset,
    Fault::Refusal,
    Fault::Restart,
    Fault::Death,
    Fault::Move,
];

#[test]
fn the_rules_hold_without_faults() {
    check(Scenario { messages: [2, 1], ..ONE_FAULT });
}

#[test]
fn the_rules_hold_if_a_connection_stalls() {
    check(Scenario { faults: &[Fault::Stall], ..ONE_FAULT });
}

#[test]
fn the_rules_hold_if_a_link_is_reset_or_refused() {
    check(Scenario { faults: &[Fault::Reset, Fault::Refusal], ..ONE_FAULT });
}

#[test]
fn the_rules_hold_if_a_link_is_reset_around_a_pause() {
    check(Scenario { messages: [2, 0], has_pause: true, faults: &[Fault::Reset], ..ONE_FAULT });
}

#[test]
fn the_rules_hold_if_a_member_restarts() {
    check(Scenario { faults: &[Fault::Restart], ..ONE_FAULT });
}

#[test]
fn the_rules_hold_with_any_fault_and_a_long_message() {
    check(Scenario { messages: [2, 0], has_long_message: true, faults: ALL, ..ONE_FAULT });
}

#[test]
fn the_rules_hold_if_the_driver_polls_late() {
    check(Scenario { messages: [1, 0], faults: ALL, has_late_polls: true, ..ONE_FAULT });
}

#[test]
fn the_rules_hold_with_two_faults() {
    check(Scenario { messages: [1, 0], faults: &[Fault::Stall, Fault::Reset], max_faults: 2, ..ONE_FAULT });
}

#[test]
fn the_rules_hold_if_a_member_is_declared_dead_and_a_link_is_reset() {
    check(Scenario { faults: &[Fault::Death, Fault::Reset], max_faults: 2, ..ONE_FAULT });
}

#[test]
fn the_rules_hold_if_a_member_restarts_behind_a_stalled_link() {
    check(Scenario { messages: [2, 0], faults: &[Fault::Stall, Fault::Restart], max_faults: 2, ..ONE_FAULT });
}
