//! Random calls under random faults give the same run for the same seed.
//!
//! The sweeps of the simulator never call an owner or use a condition, and seldom fill a job queue or need a relay. A hash
//! covers each packet, timer, reply and warning of such a run.

use std::fmt::Debug;
use std::time::Duration;

use sha2::{Digest as _, Sha256};
use sim::{Cluster, Kernel, NodeId, Rng, Seed};
use swim_core::{Instant, Member};
use swim_talk::{Bytes, CallErrorKind, CallId, CallOptions, Dest, SubscribeOptions, TalkConfig};

use crate::app::{App, Apps as _, Runs, addr, id, member_with, ms, run};
use crate::jobs::{JOBS, length_of};

/// A request for a job of this length crashes its member.
const POISON: Duration = Duration::from_millis(777);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Workload {
    Owners,
    Conditions,
    /// Calls to any member, in bursts that overload the workers.
    Jobs,
    /// Calls to each kind of destination, while the first member cannot reach some others directly.
    Relays,
}

#[test]
fn the_same_seed_twice_gives_the_same_run() {
    for workload in [Workload::Owners, Workload::Conditions, Workload::Jobs, Workload::Relays] {
        let mut previous = None;
        for seed in 0..depth::pick([1, 100]) {
            println!("{workload:?}, seed {seed}");
            let hash = Run::play(workload, seed);
            assert_eq!(Run::play(workload, seed), hash);
            assert_ne!(previous.replace(hash), Some(hash), "the hash must depend on the run");
        }
    }
}

struct Run {
    workload: Workload,
    rng: Rng,
    cluster: Cluster<App>,
    nodes: Vec<NodeId>,
    config: TalkConfig,
    /// Number of requests that a worker handles at a time.
    slots: usize,
    epoch: u64,
    /// The calls of each member's current process.
    calls: Vec<Vec<CallId>>,
    runs: Runs,
    hash: Sha256,
}

impl Run {
    /// Returns the hash of a run.
    fn play(workload: Workload, seed: u64) -> [u8; 32] {
        let mut run = Self::new(workload, Seed::from(seed).child(workload as u64));
        // Half of the runs begin to call before the join.
        if run.rng.chance(0.5) {
            run.advance(ms(4_000));
        }
        let fault_rate = run.pick([0.03, 0.1, 0.3]);
        for _ in 0..100 {
            let member = run.rng.index(run.nodes.len());
            if run.rng.chance(fault_rate) {
                run.inject_fault(member);
            } else {
                let caller = run.pick([0, 0, member]);
                run.use_api(caller);
            }
            let pause = run.pick([0, 1, 10, 100, 300, 1_000]);
            run.advance(ms(pause));
        }
        run.cluster.network.repair();
        run.advance(ms(21_000));
        for member in 0..run.nodes.len() {
            run.record_replies(member);
        }
        run.record(&run.cluster.trace_hash());
        run.hash.finalize().into()
    }

    fn new(workload: Workload, seed: Seed) -> Self {
        let mut rng = Rng::new(seed.child(0));
        let mut cluster = Cluster::new(seed.child(1));
        let nodes: Vec<NodeId> = (0..3 + rng.index(4)).map(|member| cluster.reserve(addr(member))).collect();
        if rng.chance(0.7) {
            cluster.network.set_kernel(Kernel::Linux);
        }
        let mut config = TalkConfig::default();
        if workload == Workload::Relays || rng.chance(0.3) {
            config.max_direct = 2;
        }
        let mut run = Self {
            workload,
            slots: 1 + rng.index(3),
            rng,
            cluster,
            calls: vec![Vec::new(); nodes.len()],
            nodes,
            config,
            epoch: 0,
            runs: Runs::default(),
            hash: Sha256::new(),
        };
        for member in 0..run.nodes.len() {
            run.restart(member);
        }
        if workload == Workload::Relays {
            let far = 2 + run.rng.index(run.nodes.len() - 2);
            run.cluster.network.partition(&[&run.nodes[..1], &run.nodes[far..]]);
        }
        run
    }

    fn pick<T: Copy, const N: usize>(&mut self, values: [T; N]) -> T {
        values[self.rng.index(N)]
    }

    fn record(&mut self, value: &dyn Debug) {
        self.hash.update(format!("{value:?}\n"));
    }

    fn with<R>(&mut self, member: usize, command: impl FnOnce(&mut App, Instant) -> R) -> Option<R> {
        self.cluster.with(self.nodes[member], |app, now| {
            let result = command(app, now);
            app.step(now);
            result
        })
    }

    /// Records what a member's process has read, before it exits.
    fn record_replies(&mut self, member: usize) {
        self.calls[member].clear();
        let seen = self.with(member, |app, _| {
            let warnings: Vec<_> = std::iter::from_fn(|| app.talk.next_warning()).collect();
            (std::mem::take(&mut app.replies), warnings, app.talk.stats().answers_unexpected)
        });
        self.record(&seen);
    }

    fn crash(&mut self, member: usize) {
        self.record_replies(member);
        self.cluster.crash(self.nodes[member]);
    }

    /// Starts a member's next process. All but the first member serve jobs.
    fn restart(&mut self, member: usize) {
        self.crash(member);
        self.epoch += 1;
        let Self { cluster, config, epoch, runs, .. } = self;
        cluster.restart(self.nodes[member], |seed, now| {
            member_with(*config, (member, *epoch), false, runs, seed, now)
        });
        self.with(member, |app, now| {
            app.handling_of = Some(length_of);
            app.talk.set(now, "role", if member % 2 == 1 { b"db" } else { b"web" }).unwrap();
        });
        if member > 0 {
            let options = SubscribeOptions::new().max_active(self.slots).max_messages(self.pick([2, 1_000]));
            self.cluster.open(self.nodes[member], &[JOBS], options);
        }
    }

    /// Lets time pass, and then crashes the members that have started a poisoned request.
    fn advance(&mut self, time: Duration) {
        run(&mut self.cluster, time);
        let started = self.runs.take();
        self.record(&started.values().collect::<Vec<_>>());
        for member in 0..self.nodes.len() {
            if started.keys().any(|(body, at)| *at == id(member) && length_of(body) == POISON) {
                self.restart(member);
            }
            let waiting =
                self.cluster.machines().get(self.nodes[member]).map(|app| app.talk.load().calls_waiting);
            self.record(&waiting);
        }
    }

    fn inject_fault(&mut self, member: usize) {
        let node = self.nodes[member];
        let until = self.cluster.now() + ms(self.pick([300, 3_000, 12_000]));
        if self.cluster.machines().get(node).is_none_or(|app| app.talk.node().has_left()) {
            return self.restart(member);
        }
        match self.rng.index(11) {
            0 => self.crash(member),
            1 => self.restart(member),
            2 => _ = self.with(member, |app, now| app.talk.leave(now)),
            3 | 4 => self.cluster.reset_streams(node),
            5 => {
                let node = self.pick([node, self.nodes[0]]);
                self.cluster.network.isolate(node);
                self.cluster.at(until, move |cluster| cluster.network.rejoin(node));
            }
            6 => {
                self.cluster.pause(node);
                self.advance(until.since(self.cluster.now()));
                self.cluster.resume(node);
            }
            7 => _ = self.with(member, |app, _| app.busy = app.busy.xor(Some("full"))),
            8 => _ = self.with(member, |app, _| app.failure = app.failure.xor(Some(CallErrorKind::Refused))),
            9 => _ = self.with(member, |app, _| app.reads = !app.reads),
            // It stops serving, or begins to.
            _ => {
                self.with(member, |app, now| match app.inboxes.pop() {
                    Some(inbox) => app.talk.close(now, inbox),
                    None => app.inboxes.extend(app.talk.open(now, &[JOBS], SubscribeOptions::new())),
                });
            }
        }
    }

    fn use_api(&mut self, caller: usize) {
        let recent = self.calls[caller].iter().rev().nth(self.rng.index(4)).copied();
        match (self.rng.index(12), recent) {
            (0, Some(call)) => _ = self.with(caller, |app, now| app.talk.cancel(now, call)),
            (1, Some(call)) => _ = self.with(caller, |app, _| app.talk.detach(call)),
            _ => {
                let options = self.random_options();
                let burst = if self.workload == Workload::Jobs {
                    self.pick([1, 4, 12])
                } else {
                    self.pick([1, 1, 3])
                };
                for _ in 0..burst {
                    self.call(caller, options);
                }
            }
        }
    }

    fn random_options(&mut self) -> CallOptions {
        let timeout = ms(self.pick([200, 2_000, 5_000, 20_000]));
        let wait = ms(self.pick([0, 500, 8_000]));
        let mut options = match self.rng.index(6) {
            0 => CallOptions::keep_trying(timeout),
            1 => CallOptions::new().timeout(timeout).idempotent(),
            2 => CallOptions::new().timeout(timeout).wait_for_handler(wait),
            _ => CallOptions::new().timeout(timeout),
        };
        let rare: [fn(CallOptions) -> CallOptions; 6] = [
            CallOptions::acks,
            CallOptions::in_parts,
            CallOptions::run_to_end,
            CallOptions::keep_order,
            CallOptions::ignore_failures,
            |options| options.max_crashes(1),
        ];
        for (option, share) in rare.into_iter().zip([0.1, 0.1, 0.1, 0.1, 0.1, 0.5]) {
            if self.rng.chance(share) {
                options = option(options);
            }
        }
        options
    }

    fn call(&mut self, caller: usize, options: CallOptions) {
        let is_db = |member: &Member<'_>| member.register("role") == Some(b"db");
        let owner = Dest::owner(self.rng.index(4) as u64);
        let named = Dest::One(id(self.rng.index(self.nodes.len())));
        let to = match self.workload {
            Workload::Owners => owner,
            Workload::Jobs => Dest::Any,
            Workload::Relays => self.pick([named, named, Dest::All, Dest::All, Dest::Any, owner]),
            Workload::Conditions => self.pick([
                Dest::Where(&is_db),
                Dest::AnyWhere(&is_db),
                Dest::matching(&is_db),
                Dest::any_matching(&is_db),
                Dest::Nearest(2),
            ]),
        };
        let length = if self.rng.chance(0.005) { POISON } else { ms(self.pick([0, 1, 50, 300, 1_500])) };
        let mut body = u64::try_from(length.as_micros()).unwrap().to_be_bytes().to_vec();
        body.extend(self.rng.any().to_be_bytes());
        // A long request takes the bulk lane.
        body.resize(if self.rng.chance(0.02) { 70_000 } else { 16 }, 0);
        let call = self.with(caller, |app, now| app.ask(now, to, JOBS, Bytes::from(body), options));
        self.calls[caller].extend(call);
    }
}
