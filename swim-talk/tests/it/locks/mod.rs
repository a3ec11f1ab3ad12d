//! Locks: their laws in a seeded search, and their errors.

mod errors;
mod fairness;
mod program;
mod search;

use std::cell::{RefCell, RefMut};
use std::rc::Rc;
use std::time::Duration;

use sim::{Cluster, Kernel, Link, NodeId};
use swim_core::{Instant, Machine as _};
use swim_talk::{ClaimState, LockError, LockSettings, Talk};

use self::program::{Host, Journal, Program};
use crate::app::{addr, ms};

/// Hosts with programs. Each has the name `m` and its number.
struct World {
    cluster: Cluster<Program>,
    nodes: Vec<NodeId>,
    hosts: Vec<Rc<RefCell<Host>>>,
    journal: Rc<RefCell<Journal>>,
}

/// Returns the settings in which the hosts with these numbers vote.
fn settings(voters: impl IntoIterator<Item = usize>, lease: Duration) -> LockSettings {
    LockSettings::new(voters.into_iter().map(|number| format!("m{number}")), lease).unwrap()
}

/// Returns a host with a disk and a correct clock, and without workers.
fn host(number: usize, settings: &LockSettings) -> Host {
    Host {
        number,
        settings: settings.clone(),
        clock_rate: 1_000,
        has_disk: true,
        file: None,
        is_disk_failing: false,
        loses_date: false,
        opens_locks: true,
        keeps_waiting: false,
        is_leaving: false,
        starts: 0,
        workers: Vec::new(),
    }
}

fn usual_link() -> Link {
    Link { latency: ms(1)..=ms(2), loss: 0.0 }
}

impl World {
    fn new(seed: u64, hosts: impl IntoIterator<Item = Host>) -> Self {
        let mut cluster = Cluster::new(seed);
        cluster.keep_events(false);
        cluster.network.set_links(usual_link());
        // With the default kernel, each write would wait a round trip for the one before it.
        cluster.network.set_kernel(Kernel::Linux);
        let journal = Rc::new(RefCell::new(Journal::new(ms(0)..=ms(100))));
        let mut world = Self { cluster, nodes: Vec::new(), hosts: Vec::new(), journal };
        for host in hosts {
            let node = world.cluster.reserve(addr(host.number));
            world.cluster.set_clock_rate(node, host.clock_rate);
            for name in &host.workers {
                world.journal().locks.entry(name).or_default().workers += 1;
            }
            world.nodes.push(node);
            world.hosts.push(Rc::new(RefCell::new(host)));
        }
        for number in 0..world.hosts.len() {
            world.restart(number);
        }
        world
    }

    fn journal(&self) -> RefMut<'_, Journal> {
        self.journal.borrow_mut()
    }

    fn host(&self, number: usize) -> RefMut<'_, Host> {
        self.hosts[number].borrow_mut()
    }

    fn restart(&mut self, number: usize) {
        let seeds: Vec<_> = (0..self.hosts.len()).filter(|&other| other != number).map(addr).collect();
        let node = self.nodes[number];
        drop(self.cluster.crash(node));
        self.cluster
            .restart(node, |seed, now| Program::start(&self.hosts[number], &self.journal, &seeds, seed, now));
    }

    fn is_running(&self, number: usize) -> bool {
        let program = self.cluster.machines().get(self.nodes[number]);
        program.is_some_and(|program| program.poll_timeout().is_some())
    }

    /// Calls the member of a running host.
    fn with<T>(&mut self, number: usize, command: impl FnOnce(&mut Talk, Instant) -> T) -> T {
        self.cluster.with(self.nodes[number], |program, now| command(&mut program.talk, now)).unwrap()
    }

    /// Lets these hosts try a free lock in the same instant. Expects one winner, whom all others name.
    fn try_at_once(&mut self, numbers: &[usize], name: &str) {
        let claim = |&number| {
            (number, self.with(number, |talk, now| talk.claim_lock(now, name, Some(ms(0))).unwrap()))
        };
        let claims: Vec<_> = numbers.iter().map(claim).collect();
        let mut states = Vec::new();
        for _ in 0..1_000 {
            self.run(ms(20));
            let state = |&(number, claim)| self.with(number, |talk, now| talk.claim_state(now, claim));
            states = claims.iter().map(state).collect();
            if !states.contains(&ClaimState::Waiting) {
                break;
            }
        }
        let winner = states.iter().position(|state| matches!(state, ClaimState::Held { .. }));
        let winner = winner.unwrap_or_else(|| panic!("broken law: a try has a winner: {states:?}"));
        states.remove(winner);
        let refusal = ClaimState::Ended(LockError::Held { by: format!("m{}", numbers[winner]) });
        assert!(
            states.iter().all(|state| *state == refusal),
            "broken law: a named holder is true: {states:?} in place of {refusal:?}"
        );
        for (number, claim) in claims {
            self.with(number, |talk, now| talk.release_claim(now, claim));
        }
    }

    fn run(&mut self, time: Duration) {
        self.cluster.run_for(time);
        assert!(self.cluster.violation().is_none(), "{:?}", self.cluster.violation());
    }
}
