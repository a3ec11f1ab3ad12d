//! Model checking of the two ends of a lane: all orders of messages, deliveries, timeouts and faults, within bounds.
//!
//! Every step runs the real [`Links`](super::Links), with real frames and timers (`end`). `world` stands in for TCP and
//! the node's handshake, and checks the rules in the header of [`super`]. It also checks that messages arrive whole.
//! The search skips states that it has seen, also at another time.
//!
//! Limits of the model: time passes only from one deadline to the next; a frame arrives in one piece; no response is
//! awaited; a member is never suspected. A peer of an earlier release is this code without receipts.
//!
//! `TEST_DEPTH=weekly` adds a fault to each scenario.

extern crate std;

pub(super) mod end;
mod world;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use std::{println, thread};

use swim_core::Instant;

use self::world::{Step, World};
use crate::owners::mix;

/// Start of time: so late that [`Fingerprint`] can tell instants from all other numbers.
const ORIGIN: Instant = Instant::from_nanos(1 << 60);

/// Bounds of a search. Each message and each fault can occur in any state.
#[derive(Clone, Copy)]
struct Scenario {
    /// Number of messages of each side.
    messages: [usize; 2],
    /// Whether the first message of side 0 takes two frames.
    has_long_message: bool,
    faults: &'static [Fault],
    max_faults: u8,
    peer: Peer,
    /// Whether further inputs can come before an end is polled for its output.
    has_late_polls: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    /// One connection delivers nothing, for any time or for ever.
    Stall,
    /// The same for all connections, including new ones.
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

#[derive(Clone, Copy, PartialEq)]
enum Peer {
    Current,
    WithoutReceipts,
    /// Without receipts, and it does not confirm a link either.
    WithoutConfirmation,
}

struct Search {
    scenario: Scenario,
    seen: BTreeSet<u64>,
    /// Steps to the current state, each with the time before it.
    path: Vec<(Instant, Step)>,
    rests: usize,
}

impl Search {
    fn visit(&mut self, world: &World) {
        let mut fingerprint = Fingerprint { now: world.now, hash: 0 };
        world.hash(&mut fingerprint);
        if self.seen.len() >= depth::max_states() || !self.seen.insert(fingerprint.finish()) {
            return;
        }
        let mut steps = world.due_steps(&self.scenario);
        if steps.is_empty() {
            world.check_rest();
            self.rests += 1;
        }
        steps.extend(world.optional_steps(&self.scenario));
        for step in steps {
            self.path.push((world.now, step));
            let mut next = world.clone();
            next.apply(&self.scenario, step);
            self.visit(&next);
            self.path.pop();
        }
    }
}

/// Prints the steps to a broken rule, or to a broken invariant of the links.
impl Drop for Search {
    fn drop(&mut self) {
        if thread::panicking() {
            for (now, step) in &self.path {
                println!("{:>9.3} s  {step:?}", now.since(ORIGIN).as_secs_f64());
            }
        }
    }
}

/// Hashes instants relative to the present: links behave alike at all times.
struct Fingerprint {
    now: Instant,
    hash: u64,
}

impl Hasher for Fingerprint {
    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.hash = mix(self.hash.wrapping_add(1) ^ u64::from_le_bytes(word));
        }
    }

    fn write_u64(&mut self, value: u64) {
        let is_instant = value >= ORIGIN.as_nanos();
        let value =
            if is_instant { value.wrapping_sub(self.now.as_nanos()) ^ ORIGIN.as_nanos() } else { value };
        self.write(&value.to_le_bytes());
    }

    fn finish(&self) -> u64 {
        self.hash
    }
}

fn check(mut scenario: Scenario) {
    scenario.max_faults += depth::pick([0, 0, 0, 1]);
    let mut search = Search { scenario, seen: BTreeSet::new(), path: Vec::new(), rests: 0 };
    search.visit(&World::new(&scenario));
    println!("{} states, {} at rest", search.seen.len(), search.rests);
    assert!(search.seen.len() > 100 && search.rests > 1, "the search hardly began");
}

const ONE_FAULT: Scenario = Scenario {
    messages: [1, 1],
    has_long_message: false,
    faults: &[],
    max_faults: 1,
    peer: Peer::Current,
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
fn the_rules_hold_with_a_peer_without_receipts() {
    check(Scenario { messages: [1, 0], faults: ALL, peer: Peer::WithoutReceipts, ..ONE_FAULT });
}

#[test]
fn the_rules_hold_with_a_peer_that_does_not_confirm_links() {
    check(Scenario { faults: &[Fault::Reset], peer: Peer::WithoutConfirmation, ..ONE_FAULT });
}
