//! The nine laws of locks under drawn faults.
//!
//! 1. **Tokens rise.** No token of a lock is given twice, and each exceeds all that were returned before its claim. With
//!    files, that holds whatever the clocks do.
//! 2. **One holder**, at each instant, while all clocks are within 10 % of the true rate. Paused and crashed members count.
//! 3. **Lost is final.**
//! 4. **Release comes last.** Work that goes on after a leave, a crash or an abandoned claim has the rest of its lease.
//! 5. **Progress.** If a waiter and most voters can talk, a released lock has a holder in three round trips, any other in
//!    one lease of the slowest clock and 1 s.
//! 6. **No needless loss.** A holder that reaches most voters keeps its lock, also while they restart in turn.
//! 7. **Fairness.** Without faults, a waiter among n gets the lock within 2n grants.
//! 8. **A try has a winner.** Of any number of tries at a free lock, while most voters respond, one wins.
//! 9. **A named holder is true.** It has held the lock during the claim, or most voters did not have its release yet.

use std::time::Duration;

use sim::{Link, NodeId, Rng, Seed};
use swim_core::State;
use swim_talk::VoterState;

use super::{World, host, settings, usual_link};
use crate::app::ms;

const SECOND: Duration = Duration::from_secs(1);
const LOCKS: [&str; 2] = ["job", "shard"];
/// Number of faults in a run.
const FAULTS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Class {
    /// Voters keep their files, and lose the date.
    Files,
    /// The same with clock rates from 0.2 to 3, under which only tokens are checked.
    WrongClocks,
    NoFiles,
    /// Hosts are replaced, and lose their files.
    LostFiles,
}

struct Search {
    world: World,
    rng: Rng,
    class: Class,
    voters: usize,
    lease: Duration,
}

#[test]
fn the_laws_of_locks_hold_under_drawn_faults() {
    let seeds = depth::seeds([1, 16, 1_000, 10_000]);
    let (mut runs, mut grants) = (0, 0);
    for seed in seeds {
        runs += 1;
        grants += run(seed);
    }
    println!("{runs} runs with {grants} grants");
    assert!(grants > 10 * runs, "the runs have hardly used locks");
}

#[test]
fn a_dial_that_hangs_in_its_handshake_does_not_keep_a_holder_from_a_restarted_voter() {
    run(302_237);
}

#[test]
fn a_try_may_name_its_own_member_in_the_call_that_grants_the_lock_to_that_member() {
    run(677);
}

/// Returns the number of grants.
fn run(seed: u64) -> usize {
    let mut search = Search::new(seed);
    println!("seed {seed}: {:?}, {} voters, a lease of {:?}", search.class, search.voters, search.lease);
    search.run_faults();
    if search.class != Class::WrongClocks {
        search.recover();
        search.run_calmly();
        search.restart_voters_in_turn();
        search.try_at_once();
        search.end_the_holder();
    }
    search.world.journal().locks.values().map(|lock| lock.tokens.len()).sum()
}

impl Search {
    fn new(seed: u64) -> Self {
        use Class::{Files, LostFiles, NoFiles, WrongClocks};
        let mut rng = Rng::new(Seed::from(seed).child(93));
        let class = *rng.pick(&[Files, Files, Files, WrongClocks, NoFiles, NoFiles, LostFiles]).unwrap();
        let voters = *rng.pick(&[1, 3, 3, 3, 3, 5]).unwrap();
        let lease = SECOND * *rng.pick(&[1, 2, 2, 4, 10]).unwrap();
        let settings = settings(0..voters, lease);
        let mut hosts: Vec<_> = (0..voters + 2).map(|number| host(number, &settings)).collect();
        for host in &mut hosts {
            // The limits matter most.
            let rates: &[u32] =
                if class == WrongClocks { &[200, 500, 1_000, 3_000] } else { &[900, 1_000, 1_100] };
            host.clock_rate = *rng.pick(rates).unwrap();
            host.has_disk = class != NoFiles;
            host.loses_date = matches!(class, Files | WrongClocks);
            if host.number >= voters {
                host.workers.push(LOCKS[0]);
            }
            for _ in 0..rng.below(3) {
                host.workers.push(rng.pick(&LOCKS).unwrap());
            }
        }
        let world = World::new(seed, hosts);
        world.journal().has_wrong_clocks = class == WrongClocks;
        Self { world, rng, class, voters, lease }
    }

    /// Laws 1 to 4.
    fn run_faults(&mut self) {
        self.world.journal().is_erratic = true;
        self.world.journal().work = ms(0)..=self.lease / 4;
        // A first start that is interrupted needs the date again.
        self.world.run(
            if self.class == Class::WrongClocks { 6 * self.lease } else { self.lease * 9 / 8 } + 2 * SECOND,
        );
        for _ in 0..FAULTS {
            let longest = *self.rng.pick(&[self.lease / 4, self.lease, 4 * self.lease]).unwrap();
            self.world.journal().work = ms(0)..=longest;
            self.fault();
            self.run_up_to(self.lease * 3 / 2);
            if self.rng.chance(0.6) {
                self.repair();
                self.run_up_to(2 * self.lease);
            }
        }
    }

    fn fault(&mut self) {
        let number = self.rng.index(self.world.nodes.len());
        let node = self.world.nodes[number];
        match self.rng.below(14) {
            0 => drop(self.world.cluster.crash(node)),
            1 => self.world.restart(number),
            2 => self.world.cluster.pause(node),
            3 => self.world.cluster.network.isolate(node),
            4 => {
                let (one, other) = self.split();
                self.world.cluster.network.partition(&[&one, &other]);
            }
            5 => {
                // The other members reach both sides.
                let other = *self.rng.pick(&self.world.nodes).unwrap();
                self.world.cluster.network.partition_oneway(&[node], &[other]);
            }
            6 => {
                let latency = self.rng.duration(&(ms(1)..=self.lease / 3));
                let link = Link { latency: ms(1)..=latency, loss: self.rng.unit() / 4.0 };
                self.world.cluster.network.set_links(link);
            }
            7 if self.rng.chance(0.5) => self.world.cluster.black_hole(node),
            7 => self.world.cluster.reset_streams(node),
            8 => {
                // A power failure of all.
                for &node in &self.world.nodes {
                    drop(self.world.cluster.vanish(node));
                }
                self.run_up_to(SECOND);
                self.repair();
            }
            9 => {
                // A member that lives for a second, again and again.
                for _ in 0..4 {
                    self.world.restart(number);
                    self.run_up_to(SECOND);
                }
            }
            10 => {
                self.world.host(number).is_leaving = true;
                self.world.cluster.with(node, |program, now| {
                    program.talk.leave(now);
                    program.step(now);
                });
            }
            11 if self.class == Class::LostFiles => {
                drop(self.world.cluster.crash(node));
                self.world.host(number).file = None;
            }
            11 => {
                // Another voter's restart raises the tickets above this one's ceiling.
                self.world.host(number).is_disk_failing = true;
                self.world.restart(self.rng.index(self.voters));
            }
            _ => self.decide_without_the_witnesses(),
        }
    }

    /// A minority of the voters misses grants, and then decides with one that has just restarted.
    fn decide_without_the_witnesses(&mut self) {
        self.repair();
        let mut voters: Vec<usize> = (0..self.voters).collect();
        self.rng.shuffle(&mut voters);
        let member = self.world.nodes[self.voters + self.rng.index(2)];
        let mut side: Vec<NodeId> =
            voters[..self.voters / 2].iter().map(|&voter| self.world.nodes[voter]).collect();
        side.push(member);
        self.cut_off(&side);
        self.run_up_to(self.lease * 3 / 2);
        let restarted = voters[self.voters / 2];
        side.push(self.world.nodes[restarted]);
        self.cut_off(&side);
        self.world.restart(restarted);
        self.world.run(self.lease);
    }

    fn cut_off(&mut self, side: &[NodeId]) {
        let others: Vec<NodeId> =
            self.world.nodes.iter().copied().filter(|node| !side.contains(node)).collect();
        self.world.cluster.network.repair();
        self.world.cluster.network.partition(&[side, &others]);
    }

    fn split(&mut self) -> (Vec<NodeId>, Vec<NodeId>) {
        self.world.nodes.iter().partition(|_| self.rng.chance(0.5))
    }

    fn repair(&mut self) {
        self.world.cluster.network.repair();
        self.world.cluster.network.set_links(usual_link());
        for number in 0..self.world.nodes.len() {
            self.world.host(number).is_disk_failing = false;
            self.world.cluster.resume(self.world.nodes[number]);
            if !self.world.is_running(number) {
                self.world.restart(number);
            }
        }
    }

    /// Waits until the members and their links have recovered, and the claims of earlier runs have expired.
    fn recover(&mut self) {
        self.world.journal().is_erratic = false;
        self.world.journal().work = self.lease..=2 * self.lease;
        self.repair();
        for number in 0..self.world.nodes.len() {
            if self.world.host(number).is_leaving {
                self.world.restart(number);
            }
        }
        let deadline = self.world.cluster.now() + 120 * SECOND;
        let mut whole_since = self.world.cluster.now();
        while self.world.cluster.now() < whole_since + 2 * self.lease + SECOND {
            assert!(self.world.cluster.now() < deadline, "broken law: progress: the voters do not recover");
            self.world.run(ms(100));
            let size = self.world.nodes.len();
            let is_whole = self.world.cluster.machines().iter().all(|(_, program)| {
                let voters = program.talk.lock_status().unwrap().voters;
                program.talk.node().members().filter(|member| member.state() == State::Alive).count() == size
                    && voters.iter().all(|(_, state)| *state == VoterState::Ready)
            });
            if !is_whole {
                whole_since = self.world.cluster.now();
            }
        }
    }

    /// Laws 5 to 7, and 9.
    fn run_calmly(&mut self) {
        self.world.journal().forbids_losses = true;
        self.world.journal().work = ms(0)..=ms(40);
        self.finish_work();
        self.world.run(ms(100));
        let before = self.grants();
        self.world.journal().calm_since = Some(self.world.cluster.now());
        self.world.run(SECOND / 2);
        self.world.journal().calm_since = None;
        assert!(
            self.grants() > before + 8,
            "broken law: progress: {} grants in 0.5 s",
            self.grants() - before
        );
    }

    /// Law 6. One voter is no majority while it restarts.
    fn restart_voters_in_turn(&mut self) {
        self.world.journal().work = 1_000 * SECOND..=1_000 * SECOND;
        self.world.run(ms(100));
        for voter in (0..self.voters).filter(|_| self.voters > 1) {
            self.world.restart(voter);
            self.world.run(self.slowest_lease() + 800 * ms(1));
        }
        self.world.run(self.lease);
    }

    /// Laws 8 and 9, at any distance at which a lease can be renewed.
    fn try_at_once(&mut self) {
        for name in ["first", "second", "third"] {
            let farthest = self.rng.duration(&(ms(1)..=(self.lease / 10).min(ms(200))));
            let nearest = *self.rng.pick(&[ms(1), farthest]).unwrap();
            self.world.cluster.network.set_links(Link { latency: nearest..=farthest, loss: 0.0 });
            let count = 2 + self.rng.index(8);
            let numbers: Vec<_> = (0..count).map(|_| self.rng.index(self.world.nodes.len())).collect();
            self.world.try_at_once(&numbers, name);
        }
        self.world.cluster.network.set_links(usual_link());
        self.world.run(self.lease);
    }

    /// Law 5.
    fn end_the_holder(&mut self) {
        let holder = self.world.journal().locks[LOCKS[0]].holder;
        let ((number, ..), _) = holder.expect("broken law: progress: no holder after the restarts");
        if number < self.voters && self.voters == 1 {
            return;
        }
        let (node, before) = (self.world.nodes[number], self.grants());
        match self.rng.below(3) {
            0 => drop(self.world.cluster.crash(node)),
            1 => drop(self.world.cluster.vanish(node)),
            _ => self.world.cluster.pause(node),
        }
        self.world.run(self.slowest_lease() + SECOND);
        assert!(self.grants() > before, "broken law: progress: no holder after the end of m{number}");
    }

    fn slowest_lease(&self) -> Duration {
        self.lease * 10 / 9
    }

    fn grants(&self) -> usize {
        self.world.journal().locks[LOCKS[0]].tokens.len()
    }

    fn finish_work(&mut self) {
        for &node in &self.world.nodes {
            self.world.cluster.with(node, super::Program::finish_work);
        }
    }

    fn run_up_to(&mut self, time: Duration) {
        self.world.run(self.rng.duration(&(Duration::ZERO..=time)));
    }
}
