//! The laws of a job queue on a bad day, on drawn queues.
//!
//! | law | demands |
//! |---|---|
//! | productive | under overload, four fifths of the workers' time goes into jobs that end in time, and the excess is `Busy` |
//! | share | a member that keeps failing gets at most its share, and is used again soon after it recovers |
//! | bounded | one call crashes at most three members |
//! | deadline | a call that waits for a busy member keeps its deadline |

use std::collections::BTreeSet;
use std::time::Duration;

use sim::{Kernel, Rng, Seed};
use swim_core::Instant;
use swim_talk::{Bytes, CallError, CallErrorKind, CallEvent, CallOptions, Dest, SubscribeOptions};

use crate::app::{Apps as _, id, member, ms};
use crate::jobs::{Queue, length_of};

fn search(seeds: u64, law: impl Fn(u64, &mut Rng)) {
    for seed in depth::seeds([1, seeds, 20 * seeds, 1_000]) {
        println!("seed {seed}");
        law(seed, &mut Rng::new(Seed::from(seed)));
    }
}

fn times(count: usize) -> u32 {
    u32::try_from(count).unwrap()
}

impl Queue {
    fn reply(&self, call: usize) -> Option<&(Instant, CallEvent)> {
        let (caller, call, _) = &self.calls[call];
        self.cluster.app(self.nodes[*caller]).replies[call].first()
    }

    fn error(&self, call: usize) -> Option<&CallError> {
        match self.reply(call) {
            Some((_, CallEvent::Error(_, error))) => Some(error),
            _ => None,
        }
    }

    fn begun(&self) -> BTreeSet<Bytes> {
        self.runs.borrow().keys().map(|(body, _)| body.clone()).collect()
    }

    fn begun_at(&self, member: usize) -> usize {
        self.runs.borrow().keys().filter(|(_, at)| *at == id(member)).count()
    }

    /// Returns the warnings that failed calls have caused.
    fn warnings(&mut self) -> Vec<String> {
        let mut warnings = Vec::new();
        for &node in &self.nodes {
            self.cluster.with(node, |app, _| warnings.extend(std::iter::from_fn(|| app.talk.next_warning())));
        }
        warnings.retain(|warning| warning.contains(" has failed"));
        warnings
    }

    fn restart_worker(&mut self, worker: usize, epoch: u64) {
        let runs = self.runs.clone();
        self.cluster.restart(self.nodes[worker], |seed, now| member(worker, epoch, false, &runs, seed, now));
        self.serve(worker, SubscribeOptions::new().max_active(1));
    }
}

#[derive(Debug)]
struct Overload {
    callers: usize,
    workers: usize,
    slots: usize,
    longest: Duration,
    /// Whether jobs take from a hundredth of the longest time on, each order of magnitude equally often.
    varies: bool,
    timeout: Duration,
    /// The offered work, in capacities.
    load: f64,
    /// Whether callers repeat a call once after `Busy`.
    repeats: bool,
    blocks: bool,
}

impl Overload {
    fn draw(rng: &mut Rng) -> Self {
        let longest = ms(rng.scaled(400..=2_000));
        Self {
            callers: [1, 1, 3, 24][rng.index(4)],
            workers: 1 + rng.index(3),
            slots: 1 + rng.index(2),
            longest,
            varies: rng.chance(0.5),
            timeout: longest.mul_f64(4.0 + 8.0 * rng.unit()),
            load: [1.2, 3.0][rng.index(2)],
            repeats: rng.chance(0.3),
            blocks: rng.chance(0.3),
        }
    }

    fn job(&self, rng: &mut Rng) -> Duration {
        if self.varies { self.longest.mul_f64(0.01_f64.powf(rng.unit())) } else { self.longest }
    }
}

#[test]
fn under_any_overload_the_workers_stay_productive() {
    search(10, |seed, rng| {
        let plan = Overload::draw(rng);
        let Overload { callers, workers, slots, timeout, .. } = plan;
        let mut queue = Queue::new(seed, callers + workers, 0, 0);
        let options = SubscribeOptions::new().max_active(slots);
        for worker in callers..callers + workers {
            queue.serve(worker, if plan.blocks { options.blocking_handlers() } else { options });
        }
        queue.run(2_000);
        let capacity = times(workers * slots);
        // Long enough to reach the deadlines at the lowest load, and then for some hundred jobs.
        let from = queue.cluster.now() + timeout * 6;
        let window = (timeout * 4).max(plan.longest * if plan.varies { 60 } else { 200 } / capacity);
        let (until, step) = (from + window, plan.longest / 8 / capacity);
        let (mut offered, mut due, mut steps, mut idle) = (Duration::ZERO, Duration::ZERO, 0, 0);
        let mut first_tries = Vec::new();
        while queue.cluster.now() < until {
            due += (step * capacity).mul_f64(plan.load * 2.0 * rng.unit());
            while offered < due {
                let job = plan.job(rng);
                offered += job;
                first_tries.extend(plan.repeats.then_some(queue.calls.len()));
                queue.submit_within(rng.index(callers), Dest::Any, job, timeout);
            }
            crate::app::run(&mut queue.cluster, step);
            for call in first_tries.extract_if(.., |call| queue.reply(*call).is_some()).collect::<Vec<_>>() {
                if queue.error(call).is_some_and(|error| error.kind() == CallErrorKind::Busy) {
                    let (caller, _, body) = &queue.calls[call];
                    queue.submit_within(*caller, Dest::Any, length_of(body), timeout);
                }
            }
            let loads = || queue.cluster.machines().iter().map(|(_, app)| app.talk.load());
            steps += capacity;
            if loads().any(|load| load.calls_waiting > 0) {
                idle += capacity - times(loads().map(|load| load.handlers_running).sum());
            }
        }
        let (begun, mut useful, mut busy, mut cut_off) = (queue.begun(), Duration::ZERO, 0, 0);
        for (call, (.., body)) in queue.calls.iter().enumerate() {
            match queue.reply(call).filter(|(at, _)| *at >= from) {
                Some((_, CallEvent::Answer { .. })) => useful += length_of(body),
                Some((_, CallEvent::Error(_, error))) if error.kind() == CallErrorKind::Busy => {
                    assert!(!begun.contains(body), "broken law: productive, a busy call has begun");
                    busy += 1;
                }
                Some(_) => cut_off += 1,
                None => {}
            }
        }
        let useful = useful.div_duration_f64(window * capacity);
        let idle = f64::from(idle) / f64::from(steps);
        println!("{useful:.3} useful, {idle:.3} idle, {busy} busy, {cut_off} cut off: {plan:?}");
        assert!(
            useful >= 0.8 && idle <= 0.1 && cut_off <= 8 + busy / 2,
            "broken law: productive, seed {seed}"
        );
    });
}

#[test]
fn without_a_missed_deadline_jobs_begin_in_their_order() {
    search(6, |seed, rng| {
        let mut queue = Queue::new(seed, 1, 1, 1);
        // The others have less time than this one takes, and one is too long for any worker.
        queue.submit(0, 1, ms(20_000));
        queue.run(21_000);
        queue.submit_within(0, Dest::Any, ms(20_000), ms(1_000));
        queue.run(2_000);
        for _ in 0..30 {
            queue.submit_within(0, Dest::Any, ms(rng.scaled(20..=200)), ms(rng.number(7_000..=15_000)));
        }
        queue.run(7_000);
        let ends = &queue.answered()[2..];
        assert!(ends[0].is_some() && ends.is_sorted(), "broken law: order, seed {seed}");
    });
}

#[depth::large_test]
fn a_member_that_keeps_failing_gets_at_most_its_share() {
    search(12, |seed, rng| {
        let (callers, workers, slots) = (1 + rng.index(3), 2 + rng.index(4), 1 + rng.index(3));
        let failure = [Some(CallErrorKind::Refused), Some(CallErrorKind::CodecError), None][rng.index(3)];
        let (job, load) = (ms(rng.scaled(20..=300)), [0.05, 0.5, 0.9, 3.0, f64::INFINITY][rng.index(5)]);
        println!("{callers} callers, {workers} × {slots}, {failure:?}, {job:?}, a load of {load}");
        let mut queue = Queue::new(seed, callers, workers, slots);
        let (broken, count) = (callers + rng.index(workers), 40 * workers * callers);
        queue.cluster.with(queue.nodes[broken], |app, _| {
            app.reads = failure.is_some();
            app.failure = failure;
        });
        let serial = job / times((workers - 1) * slots);
        // A burst fits its timeout.
        let timeout = if load.is_finite() { job * 8 } else { serial * times(count) * 2 };
        for _ in 0..count {
            queue.submit_within(rng.index(callers), Dest::Any, job, timeout);
            crate::app::run(&mut queue.cluster, serial.div_f64(load));
        }
        crate::app::run(&mut queue.cluster, timeout + ms(10));
        let is_lost_there = |call: &usize| {
            queue.error(*call).is_some_and(|it| it.member() == Some(id(broken)) && it.kind().may_have_run())
        };
        let failed = (0..count).filter(is_lost_there).count();
        assert!(failed <= count / workers, "broken law: share, {failed} of {count}, seed {seed}");

        let warnings = queue.warnings();
        let name = format!("\"m{broken}\" has failed");
        assert!(warnings.len() <= callers && warnings.iter().all(|it| it.contains(&name)), "{warnings:?}");
        assert!(failed < 12 * callers || !warnings.is_empty(), "no warning after {failed} failures");

        queue.cluster.with(queue.nodes[broken], |app, _| app.failure = None);
        queue.cluster.read(queue.nodes[broken]);
        let before = queue.begun_at(broken);
        queue.submit(0, 40 * workers * slots, ms(200));
        queue.run(12_000);
        let begun = queue.begun_at(broken) - before;
        assert!(begun >= 30 * slots, "broken law: share, {begun} jobs after the recovery, seed {seed}");
    });
}

#[test]
fn requests_that_all_members_refuse_slow_nothing_down() {
    search(6, |seed, rng| {
        let (workers, bad) = (2 + rng.index(4), [0.1, 0.5, 0.9, 1.0][rng.index(4)]);
        let mut queue = Queue::new(seed, 1, workers, 1);
        for &worker in &queue.nodes[1..] {
            queue.cluster.with(worker, |app, _| app.is_refused = Some(|body| length_of(body) == ms(201)));
        }
        let start = queue.cluster.now();
        for _ in 0..60 * workers {
            queue.submit(0, 1, ms(200 + u64::from(rng.chance(bad))));
        }
        queue.run(30_000);
        let end = (0..queue.calls.len()).map(|call| queue.reply(call).expect("a reply").0).max().unwrap();
        println!("{workers} workers, {bad} bad: {:?}", end.since(start));
        assert!(end.since(start) <= ms(60 * 205) * 5 / 4, "broken law: share, seed {seed}");
        assert!(bad < 1.0 || end.since(start) <= ms(61 * 207) && queue.warnings().is_empty());
    });
}

#[test]
fn one_call_crashes_at_most_three_members() {
    search(16, crash_each_worker_that_begins_the_job);
}

#[test]
fn a_call_with_a_condition_that_has_outlasted_a_member_has_one_request_at_a_time() {
    crash_each_worker_that_begins_the_job(3_397, &mut Rng::new(Seed::from(3_397)));
}

fn crash_each_worker_that_begins_the_job(seed: u64, rng: &mut Rng) {
    let mut queue = Queue::new(seed, 1, 8, 1);
    queue.cluster.network.set_kernel(Kernel::Linux);
    let to =
        [Dest::Any, Dest::any_matching(&|_| true), Dest::owner("key"), Dest::One(id(1)), Dest::Nearest(1)];
    let to = to[rng.index(to.len())];
    let limit = ms(90_000);
    let options = [CallOptions::keep_trying(limit), CallOptions::new().timeout(limit).idempotent()];
    let restart = [None, Some(Duration::ZERO), Some(ms(100)), Some(ms(5_000))][rng.index(4)];
    let (vanishes, mut leaves) = (restart.is_none() && rng.chance(0.5), [0, 0, 3][rng.index(3)]);
    println!("{to:?}, restarts after {restart:?}, vanishes: {vanishes}, {leaves} leaves");
    queue.submit_with(0, to, limit * 2, options[rng.index(2)]);
    let (mut crashed, mut restarts, mut epoch) = (Vec::new(), Vec::new(), 1);
    let end = queue.cluster.now() + limit + ms(100);
    while queue.cluster.now() < end && queue.reply(0).is_none() {
        let next = restarts.first().map_or(end, |&(at, _)| at);
        queue.cluster.run_until(next, |cluster| {
            !queue.runs.borrow().is_empty()
                || !cluster.app(queue.nodes[0]).replies[&queue.calls[0].1].is_empty()
        });
        let begun = queue.runs.take();
        for worker in (1..=8).filter(|&worker| begun.keys().any(|(_, at)| *at == id(worker))) {
            let node = queue.nodes[worker];
            if leaves > 0 {
                leaves -= 1;
                queue.cluster.with(node, |app, now| app.talk.leave(now));
                continue;
            }
            // Later, so that the caller knows that the request has arrived.
            queue.run(rng.below(2) * 50);
            _ = if vanishes { queue.cluster.vanish(node) } else { queue.cluster.crash(node) };
            crashed.push(format!("m{worker}"));
            restarts.extend(restart.map(|time| (queue.cluster.now() + time, worker)));
        }
        let now = queue.cluster.now();
        for (_, worker) in restarts.extract_if(.., |(at, _)| *at <= now) {
            epoch += 1;
            queue.restart_worker(worker, epoch);
        }
        assert!(crashed.len() <= 3, "broken law: bounded, seed {seed}: {crashed:?}");
    }
    let error = queue.error(0).expect("an error");
    assert_eq!(error.kind(), CallErrorKind::Lost, "{error}");
    // Only these destinations always have another member.
    let has_others = !to.is_many() && !matches!(to, Dest::One(_));
    // A relay does not say which process has lost the request.
    let was_relayed = queue.cluster.machines().iter().any(|(_, app)| app.talk.stats().messages_forwarded > 0);
    if !was_relayed && (has_others || crashed.len() == 3) {
        assert!(crashed.len() == 3 && error.message().ends_with(&crashed.join(", ")), "{error}: {crashed:?}");
    }
}

#[test]
fn broken_links_to_members_that_run_do_not_use_up_the_repetitions() {
    search(4, |seed, rng| {
        let mut queue = Queue::new(seed, 1, 1 + rng.index(5), 1);
        let to = [Dest::Any, Dest::owner("key"), Dest::One(id(1))][rng.index(3)];
        queue.submit_with(0, to, ms(3_000), CallOptions::keep_trying(ms(60_000)));
        for _ in 0..10 {
            queue.run(rng.number(1_200..=2_500));
            queue.cluster.reset_streams(queue.nodes[0]);
        }
        queue.run(30_000);
        assert!(queue.answered()[0].is_some(), "{:?}", queue.reply(0));
    });
}

#[test]
fn a_call_that_waits_for_a_busy_member_keeps_its_deadline() {
    search(12, |seed, rng| {
        let mut queue = Queue::new(seed, 1, 0, 0);
        let worker =
            queue.cluster.add(crate::app::addr(1), |seed, now| member(1, 1, false, &queue.runs, seed, now));
        queue.nodes.push(worker);
        queue.cluster.network.set_kernel(Kernel::Linux);
        queue.serve(1, SubscribeOptions::new().max_active(1));
        queue.run(3_000);
        let options = CallOptions::new().timeout(ms(600_000));
        let options = if rng.chance(0.3) { options.wait_for_handler(ms(100)) } else { options };
        let to = [Dest::Any, Dest::AnyWhere(&|_| true), Dest::any_matching(&|_| true)][rng.index(3)];
        for _ in 0..20 {
            queue.submit_with(0, to, ms(500), options);
        }
        queue.run(rng.number(100..=3_000));
        let (fault, absence) = (rng.index(5), rng.scaled(2_000..=100_000));
        println!("fault {fault} for {absence} ms");
        match fault {
            0 => queue.cluster.pause(worker),
            1 => _ = queue.cluster.with(worker, |app, now| app.talk.close(now, app.inboxes.pop().unwrap())),
            2 => _ = queue.cluster.with(worker, |app, now| app.talk.leave(now)),
            3 => _ = queue.cluster.crash(worker),
            _ => _ = queue.cluster.vanish(worker),
        }
        queue.run(absence);
        match fault {
            0 => queue.cluster.resume(worker),
            1 => queue.serve(1, SubscribeOptions::new().max_active(1)),
            _ => {
                queue.cluster.network.rejoin(worker);
                queue.restart_worker(1, 2);
            }
        }
        queue.run(90_000);

        // Those that the worker has had are lost with it.
        let errors: Vec<_> = (0..20).filter_map(|call| queue.error(call)).collect();
        assert!(
            errors.iter().all(|error| error.kind().may_have_run()),
            "broken law: deadline, seed {seed}: {errors:?}"
        );
        assert!(queue.answered().iter().flatten().count() >= 17, "{to:?}: {errors:?}");
    });
}

#[depth::large_test]
fn workers_stay_productive_although_each_caller_makes_too_few_calls_to_learn() {
    search(2, |seed, rng| {
        const CALLERS: usize = 60;
        let mut queue = Queue::new(seed, CALLERS, 1, 1);
        let (job, load) = (ms(1_000), [1.2, 3.0][rng.index(2)]);
        let (start, timeout) = (queue.cluster.now(), job * times(4 + rng.index(3)));
        for call in 0..2 * CALLERS {
            queue.submit_within(call % CALLERS, Dest::Any, job, timeout);
            crate::app::run(&mut queue.cluster, job.mul_f64((0.5 + rng.unit()) / load));
        }
        let done = queue.answered().iter().flatten().count();
        let useful = (job * times(done)).div_duration_f64(queue.cluster.now().since(start));
        println!("{useful:.3} useful at a load of {load}");
        assert!(useful >= 0.8, "broken law: productive, seed {seed}");
    });
}

#[test]
fn jobs_that_hang_make_no_healthy_one_expire() {
    search(6, |seed, rng| {
        let mut queue = Queue::new(seed, 1, 1, 4);
        let mut healthy = Vec::new();
        // Each batch fits its timeout, but the job that hangs has waited for a good part of it.
        for _ in 0..4 {
            let hung = 20 + rng.index(10);
            for number in 0..50 {
                healthy.push(number != hung);
                queue.submit_within(0, Dest::Any, ms(if number == hung { 60_000 } else { 100 }), ms(1_800));
                queue.run(if number < 36 { 0 } else { 10 });
            }
            for _ in 0..60 {
                healthy.push(true);
                queue.submit_within(0, Dest::Any, ms(100), ms(1_800));
                queue.run(if healthy.len() % 110 == 0 { 1_800 } else { 35 });
            }
        }
        let answered: Vec<bool> = queue.answered().iter().map(Option::is_some).collect();
        assert!(answered == healthy, "broken law: order, seed {seed}");
    });
}

#[test]
fn calls_that_keep_their_order_begin_in_it_under_overload() {
    search(4, |seed, rng| {
        let mut queue = Queue::new(seed, 1, 1, 1);
        for _ in 0..100 {
            queue.submit_with(0, Dest::Any, ms(200), CallOptions::new().timeout(ms(1_000)).keep_order());
            queue.run(rng.number(50..=100));
        }
        queue.run(1_100);
        let ends: Vec<Instant> = (0..100).map(|call| queue.reply(call).expect("a reply").0).collect();
        assert!(ends.is_sorted() && queue.begun().len() == 100 && queue.error(99).is_some());
    });
}

/// Returns how many slow jobs were cancelled midway, how many of them there were, and how many quick ones have finished.
fn burst_of_mixed_jobs(seed: u64, callers: usize, options: CallOptions) -> [usize; 3] {
    let rng = &mut Rng::new(Seed::from(seed));
    let mut queue = Queue::new(seed, callers, 1, 2);
    // Twice the capacity for 14 s, which is less than the four timeouts of a lasting overload.
    for call in 0..311 {
        let length = ms(if rng.chance(0.1) { 900 } else { 100 });
        queue.submit_with(call % callers, Dest::Any, length, options.timeout(ms(4_000)));
        queue.run(45);
    }
    queue.run(4_100);
    let begun = queue.begun();
    let mut counts = [0; 3];
    for ((.., body), answered) in queue.calls.iter().zip(queue.answered()) {
        let is_slow = length_of(body) == ms(900);
        counts[0] += usize::from(is_slow && answered.is_none() && begun.contains(body));
        counts[1] += usize::from(is_slow);
        counts[2] += usize::from(!is_slow && answered.is_some());
    }
    counts
}

#[test]
fn a_burst_cancels_few_slow_jobs_if_calls_protect_them_and_finishes_more_quick_ones_otherwise() {
    search(8, |seed, rng| {
        let callers = 1 + rng.index(3);
        let [cancelled, slow, quick] =
            burst_of_mixed_jobs(seed, callers, CallOptions::new().protect_long_jobs());
        assert!(
            4 * cancelled <= slow,
            "broken law: productive, {cancelled} of {slow} cancelled, seed {seed}"
        );
        // With more callers, the worker already prefers the one with the most time.
        if callers == 1 {
            let [usually_cancelled, _, usually_quick] =
                burst_of_mixed_jobs(seed, callers, CallOptions::new());
            assert!(usually_cancelled > cancelled && usually_quick > quick, "seed {seed}");
        }
    });
}

/// Returns a queue in which all workers but one have a long job, and that one has just refused so many requests.
fn after_refusals(seed: u64, workers: usize, refusals: usize, options: CallOptions) -> Queue {
    let mut queue = Queue::new(seed, 1, workers, 1);
    for &worker in &queue.nodes[1..] {
        queue.cluster.with(worker, |app, _| app.is_refused = Some(|body| length_of(body) == ms(1)));
    }
    queue.submit(0, workers - 1, ms(100_000));
    queue.run(1_000);
    queue.calls.clear();
    for call in 0..refusals {
        queue.submit_with(0, Dest::Any, ms(1), options);
        queue.run(150);
        assert_eq!(queue.error(call).map(CallError::kind), Some(CallErrorKind::Refused));
    }
    queue.calls.clear();
    queue
}

#[test]
fn a_member_that_has_refused_bad_requests_gets_the_few_good_ones_that_follow() {
    search(6, |seed, rng| {
        let mut queue = after_refusals(seed, 2 + rng.index(5), 3, CallOptions::new());
        for _ in 0..6 {
            queue.submit_within(0, Dest::Any, ms(100), ms(1_000));
            queue.run(rng.number(1_100..=3_000));
        }
        assert!(queue.answered().iter().all(Option::is_some), "broken law: share, seed {seed}");
    });
}

#[test]
fn a_long_job_from_before_a_trial_does_not_keep_a_member_from_its_turn() {
    search(6, |seed, rng| {
        let (workers, slots) = (2 + rng.index(2), 2 + rng.index(3));
        let mut queue = Queue::new(seed, 1, workers, slots);
        for &worker in &queue.nodes[1..] {
            queue.cluster.with(worker, |app, _| app.is_refused = Some(|body| length_of(body) == ms(1)));
        }
        // One slot stays free, and refuses three bad requests.
        queue.submit(0, workers * slots - 1, ms(100_000));
        queue.run(1_000);
        queue.submit(0, 3, ms(1));
        queue.run(500);
        queue.calls.clear();
        queue.submit(0, 10, ms(100));
        queue.run(2_000);
        assert!(queue.answered().iter().all(Option::is_some), "broken law: share, seed {seed}");
    });
}

#[test]
fn a_member_that_breaks_during_a_long_job_gets_only_a_few_trials() {
    search(4, |seed, rng| {
        let mut queue = Queue::new(seed, 1, 2, 2 + rng.index(3));
        queue.submit_within(0, Dest::One(id(1)), ms(100_000), ms(120_000));
        queue.run(500);
        queue.cluster.with(queue.nodes[1], |app, _| app.is_refused = Some(|body| length_of(body) == ms(50)));
        for _ in 0..20 {
            queue.submit(0, 8, ms(50));
            queue.run(1_000);
        }
        // Three for the verdict, two that may be on their way by then, and four trials.
        let refused = (1..=160).filter_map(|call| queue.error(call)).count();
        assert!((3..=9).contains(&refused), "broken law: share, {refused} are refused, seed {seed}");
    });
}

#[test]
fn a_member_whose_handlers_all_hang_has_one_trial_at_a_time() {
    search(4, |seed, rng| {
        let slots = 4 + rng.index(4);
        let mut queue = Queue::new(seed, 1, 2, slots);
        let hanging = queue.nodes[1];
        queue.cluster.with(hanging, |app, _| app.handling_of = Some(|_| ms(1_000_000)));
        for step in 0..40 {
            // Batches that the other member cannot begin at once, but finishes in time.
            for _ in 0..2 * slots {
                queue.submit_within(0, Dest::Any, ms(150), ms(3_000));
                queue.run(1);
            }
            queue.run(500);
            let running = queue.cluster.app(hanging).talk.load().handlers_running;
            assert!(step < 20 || running <= 1, "broken law: share, {running} trials, seed {seed}");
        }
        assert!(queue.begun_at(1) >= slots + 3, "it has had no trials");
    });
}

#[test]
fn a_pause_of_the_caller_earns_a_failing_member_no_call() {
    search(4, |seed, rng| {
        let mut queue = after_refusals(seed, 2, 3, CallOptions::new());
        // The long job ends, and the caller rests.
        queue.run(rng.number(102_000..=110_000));
        for _ in 0..2 {
            queue.submit_within(0, Dest::Any, ms(500), ms(4_000));
        }
        for answered in [1, 2] {
            queue.run(700);
            assert_eq!(queue.answered().iter().flatten().count(), answered, "one member takes both, in turn");
        }
    });
}

#[test]
fn calls_that_ignore_failures_neither_cause_a_trial_nor_wait_for_one() {
    let (usual, ignoring) = (CallOptions::new(), CallOptions::new().ignore_failures());
    for (refusals, before, after) in [(20, ignoring, usual), (3, usual, ignoring)] {
        let mut queue = after_refusals(1, 3, refusals, before);
        queue.submit_with(0, Dest::Any, ms(2), after);
        queue.run(50);
        assert!(queue.answered()[0].is_some());
    }
}

#[test]
fn a_broken_member_gets_at_most_its_share_beside_long_jobs() {
    search(8, |seed, rng| {
        let (workers, job) = (2 + rng.index(3), rng.scaled(1_000..=depth::pick([2_000, 60_000])));
        let mut queue = Queue::new(seed, 1, workers, 1);
        queue.cluster.with(queue.nodes[1], |app, _| app.failure = Some(CallErrorKind::Refused));
        let (count, serial, is_burst) = (12 * workers, job / (workers as u64 - 1), rng.chance(0.5));
        for _ in 0..count {
            queue.submit_within(0, Dest::Any, ms(job), ms(3_600_000));
            queue.run(if is_burst { 0 } else { serial / 2 });
        }
        queue.run(serial * count as u64);
        let failed = queue.answered().iter().filter(|at| at.is_none()).count();
        assert!(failed <= count / workers, "broken law: share, {failed} of {count}, seed {seed}");
    });
}

#[test]
fn a_call_keeps_trying_through_an_outage_of_its_caller_or_of_half_the_members() {
    search(24, |seed, rng| {
        let workers = 2 + rng.index(depth::pick([3, 8]));
        // A second caller is a relay for the first.
        let callers = 1 + rng.index(2);
        let mut queue = Queue::new(seed, callers, workers, 4);
        queue.cluster.network.set_kernel([Kernel::Linux, Kernel::Kind][rng.index(2)]);
        let near = callers + [0, 0, workers / 2][rng.index(3)];
        for number in 0..40 {
            if number == 20 {
                queue.cluster.network.partition(&[&queue.nodes[..near], &queue.nodes[near..]]);
            }
            let key = format!("{number}");
            let to = [Dest::Any, Dest::owner(&key)][rng.index(2)];
            queue.submit_with(number % callers, to, ms(1_000), CallOptions::keep_trying(ms(300_000)));
            queue.run(rng.number(0..=1_000));
        }
        queue.run(rng.number(5_000..=60_000));
        queue.cluster.network.repair();
        // A connection can stall for as long again.
        for _ in 0..100 {
            queue.run(if queue.answered().contains(&None) { 1_000 } else { 0 });
        }
        let errors: Vec<_> = (0..40).filter_map(|call| queue.error(call)).collect();
        assert!(queue.answered().iter().all(Option::is_some), "seed {seed}: {errors:?}");
    });
}

#[depth::large_test]
fn a_caller_that_is_cut_off_does_not_lose_its_queue_at_a_relay() {
    search(8, |seed, _| {
        let mut queue = Queue::new(seed, 1, 7, 2);
        queue.cluster.network.set_kernel(Kernel::Linux);
        for call in 0..700 {
            if call == 100 {
                queue.cluster.network.isolate(queue.nodes[0]);
            }
            queue.submit_within(0, Dest::Any, ms(1_000), ms(20_000));
            queue.run(80);
        }
        queue.run(20_000);
        let errors = (0..700).filter_map(|call| queue.error(call));
        let lost = errors.filter(|error| error.kind() == CallErrorKind::Lost).count();
        // A few for each of the 14 handlers, of the 250 that wait.
        assert!(lost <= 3 * 14, "{lost} calls are lost, seed {seed}");
    });
}

#[test]
fn a_worker_behind_a_relay_is_not_limited_to_the_slots_of_a_broken_one() {
    search(6, |seed, rng| {
        let mut queue = Queue::new(seed, 2, 1, 1);
        let (nodes, slots) = (queue.nodes.clone(), 4 + rng.index(8));
        queue.serve(1, SubscribeOptions::new().max_active(slots));
        queue.cluster.with(nodes[2], |app, _| app.is_refused = Some(|_| true));
        queue.run(2_000);
        queue.cluster.network.partition(&[&nodes[..1], &nodes[1..2]]);
        // The first call selects the relay.
        queue.submit_within(0, Dest::One(id(1)), ms(1), ms(20_000));
        queue.run(20_000);
        // Three quarters of the capacity.
        for _ in 0..200 {
            queue.submit_within(0, Dest::Any, ms(75) * times(slots), ms(3_000));
            queue.run(100);
        }
        queue.run(3_000);
        assert!(queue.cluster.app(nodes[2]).talk.stats().tunnels_relayed > 0);
        let errors = (1..=200).filter_map(|call| queue.error(call));
        let expired = errors.filter(|error| error.kind() != CallErrorKind::Refused).count();
        assert_eq!(expired, 0, "seed {seed}");
    });
}

#[test]
fn a_process_whose_links_have_broken_before_it_ends_counts_once() {
    let mut queue = Queue::new(1, 1, 1, 1);
    queue.cluster.network.set_kernel(Kernel::Linux);
    queue.submit_with(0, Dest::Any, ms(3_000), CallOptions::keep_trying(ms(60_000)));
    for _ in 0..2 {
        queue.run(2_000);
        queue.cluster.reset_streams(queue.nodes[0]);
    }
    queue.run(2_000);
    queue.cluster.crash(queue.nodes[1]);
    queue.run(1_000);
    queue.restart_worker(1, 2);
    queue.run(20_000);
    assert!(queue.answered()[0].is_some(), "{:?}", queue.reply(0));
}

#[test]
fn a_caller_sets_the_number_of_crashes_that_end_its_call() {
    for (max, runs) in [(0, 1), (1, 1), (4, 4), (u32::MAX, 6)] {
        let mut queue = Queue::new(1, 1, 1, 1);
        queue.cluster.network.set_kernel(Kernel::Linux);
        queue.submit_with(0, Dest::Any, ms(6_000), CallOptions::keep_trying(ms(60_000)).max_crashes(max));
        for epoch in 2..7 {
            queue.run(4_000);
            queue.cluster.crash(queue.nodes[1]);
            queue.restart_worker(1, epoch);
        }
        queue.run(10_000);
        assert_eq!(queue.runs.borrow().values().sum::<u32>(), runs);
        assert_eq!(queue.answered()[0].is_some(), max == u32::MAX);
    }
}

#[test]
fn a_broken_member_gets_no_call_out_of_turn_while_the_others_respond() {
    let mut queue = Queue::new(1, 4, 4, 1);
    queue.cluster.with(queue.nodes[4], |app, _| app.failure = Some(CallErrorKind::Refused));
    for call in 0..24 {
        queue.submit_within(call % 4, Dest::Any, ms(1_000), ms(24_000));
    }
    // Each caller needs some failures to learn, and has too few calls for a turn.
    queue.run(200);
    let failed = (0..24).filter_map(|call| queue.error(call)).count();
    queue.run(12_000);
    assert!(failed <= 16 && queue.answered().iter().flatten().count() == 24 - failed, "{failed}");
}

#[depth::large_test]
fn a_lasting_overload_stops_cutting_off_its_few_long_jobs() {
    search(2, |seed, rng| {
        let mut queue = Queue::new(seed, 1, 4, 1);
        for _ in 0..2_400 {
            queue.submit_within(0, Dest::Any, ms(if rng.chance(0.2) { 2_000 } else { 200 }), ms(10_000));
            queue.run(rng.number(0..=125));
        }
        let errors = (1_200..2_400).filter_map(|call| queue.error(call));
        let cut_off = errors.filter(|error| error.kind().may_have_run()).count();
        assert!(cut_off <= 8, "broken law: productive, {cut_off} cut off, seed {seed}");
    });
}
