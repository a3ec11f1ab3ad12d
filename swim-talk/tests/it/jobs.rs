//! Job queues: calls to any member, whose workers handle few at a time.

use std::time::Duration;

use sim::{Cluster, Kernel, Link, NodeId};
use swim_core::Instant;
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::internal::TalkInternals as _;
use swim_talk::{Bytes, CallErrorKind, CallEvent, CallId, CallOptions, Dest, SubscribeOptions, TopicId};

use crate::app::{App, Apps as _, ECHO, Runs, cluster, for_each_seed, id, ms, run};

pub(crate) const JOBS: TopicId = TopicId::new("test/jobs", "raw");

/// Returns the time that a job takes.
pub(crate) fn length_of(body: &Bytes) -> Duration {
    Duration::from_micros(u64::from_be_bytes(*body.first_chunk().unwrap()))
}

pub(crate) struct Queue {
    pub(crate) cluster: Cluster<App>,
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) runs: Runs,
    pub(crate) calls: Vec<(usize, CallId, Bytes)>,
}

impl Queue {
    /// Starts members, of which the last ones are workers with so many slots.
    pub(crate) fn new(seed: u64, callers: usize, workers: usize, slots: usize) -> Self {
        let (cluster, nodes, runs) = cluster(seed, callers + workers);
        let mut queue = Self { cluster, nodes, runs, calls: Vec::new() };
        for worker in callers..callers + workers {
            queue.serve(worker, SubscribeOptions::new().max_active(slots));
        }
        queue.run(2_000);
        queue
    }

    pub(crate) fn serve(&mut self, worker: usize, options: SubscribeOptions) {
        self.cluster.with(self.nodes[worker], |app, _| app.handling_of = Some(length_of));
        self.cluster.open(self.nodes[worker], &[JOBS], options);
    }

    fn submit_to(&mut self, caller: usize, to: Dest<'_>, time: Duration) {
        self.submit_within(caller, to, time, ms(120_000));
    }

    pub(crate) fn submit_within(&mut self, caller: usize, to: Dest<'_>, time: Duration, timeout: Duration) {
        self.submit_with(caller, to, time, CallOptions::new().timeout(timeout));
    }

    pub(crate) fn submit_with(&mut self, caller: usize, to: Dest<'_>, time: Duration, options: CallOptions) {
        let words = [u64::try_from(time.as_micros()).unwrap(), self.calls.len() as u64];
        let body = Bytes::from(words.map(u64::to_be_bytes).concat());
        let call = self.cluster.ask(self.nodes[caller], to, JOBS, body.clone(), options);
        self.calls.push((caller, call, body));
    }

    pub(crate) fn submit(&mut self, caller: usize, count: usize, time: Duration) {
        for _ in 0..count {
            self.submit_to(caller, Dest::Any, time);
        }
    }

    pub(crate) fn run(&mut self, millis: u64) {
        run(&mut self.cluster, ms(millis));
    }

    /// Returns the time of each response, in the order of the calls; `None` for a call without one.
    pub(crate) fn answered(&self) -> Vec<Option<Instant>> {
        let answered =
            |&(caller, call, _): &(usize, CallId, Bytes)| match self.cluster.app(self.nodes[caller]).replies
                [&call]
                .as_slice()
            {
                [(at, CallEvent::Answer { .. })] => Some(*at),
                _ => None,
            };
        self.calls.iter().map(answered).collect()
    }

    /// Returns the time at which all calls had their response. Panics if one has none, or has run twice.
    fn end(&self) -> Instant {
        assert_eq!(self.runs.borrow().values().sum::<u32>() as usize, self.calls.len());
        self.answered().into_iter().map(|at| at.expect("a response")).max().unwrap()
    }

    /// Returns the number of calls without a response whose handlers have not begun.
    fn lost_before_their_start(&self) -> usize {
        let has_begun = |body: &Bytes| self.runs.borrow().keys().any(|(begun, _)| begun == body);
        let calls = self.calls.iter().zip(self.answered());
        calls.filter(|((.., body), answered)| answered.is_none() && !has_begun(body)).count()
    }
}

#[test]
fn short_jobs_pass_a_long_one_at_the_worker_that_is_free() {
    let mut queue = Queue::new(1, 1, 2, 1);
    let start = queue.cluster.now();
    queue.submit(0, 1, ms(8_000));
    queue.submit(0, 10, ms(100));
    queue.run(9_000);
    assert!(queue.answered()[1..].iter().all(|at| at.is_some_and(|at| at.since(start) < ms(1_200))));
    queue.end();
}

#[test]
fn a_worker_that_starts_later_shares_the_queue() {
    let mut queue = Queue::new(2, 2, 1, 1);
    let start = queue.cluster.now();
    queue.submit(0, 20, ms(1_000));
    queue.run(1_000);
    queue.serve(1, SubscribeOptions::new().max_active(1));
    queue.run(20_000);
    assert!(queue.end().since(start) < ms(12_000));
}

#[test]
fn a_worker_that_has_refused_a_call_gets_jobs_a_second_after_it_serves_again() {
    let mut queue = Queue::new(14, 2, 1, 1);
    queue.submit(0, 1, ms(60_000));
    queue.serve(1, SubscribeOptions::new().max_active(1));
    queue.run(2_000);
    // The caller has not learnt of this when it sends the next job.
    queue.cluster.with(queue.nodes[1], |app, now| app.talk.close(now, app.inboxes.pop().unwrap()));
    queue.submit(0, 1, ms(1));
    queue.run(20);
    assert_eq!(queue.cluster.app(queue.nodes[1]).talk.stats().requests_refused, 1);
    queue.serve(1, SubscribeOptions::new().max_active(1));
    queue.run(1_200);
    assert!(queue.answered()[1].is_some());
}

#[test]
fn jobs_of_any_lengths_take_hardly_longer_than_with_one_central_queue() {
    for_each_seed(12, |seed, rng| {
        let (callers, workers, slots) = (1 + rng.index(4), 1 + rng.index(5), 1 + rng.index(3));
        let mut queue = Queue::new(seed, callers, workers, slots);
        let start = queue.cluster.now();
        let jobs: Vec<Duration> = (0..120).map(|_| ms(rng.scaled(1..=1_000))).collect();
        for &job in &jobs {
            queue.submit(rng.index(callers), 1, job);
        }
        queue.run(40_000);
        // Graham's bound for list scheduling, with two round trips for each job.
        let work = jobs.iter().sum::<Duration>() + ms(6) * 120;
        let bound = work / u32::try_from(workers * slots).unwrap() + ms(1_000);
        let time = queue.end().since(start);
        assert!(time < bound, "{callers} callers, {workers} × {slots}: {time:?} of {bound:?}");
    });
}

#[test]
fn callers_take_turns_at_a_worker_however_far_they_are() {
    let mut queue = Queue::new(3, 3, 1, 1);
    for (from, to) in [(2, 3), (3, 2)] {
        queue.cluster.network.set_link(
            queue.nodes[from],
            queue.nodes[to],
            Link { latency: ms(10)..=ms(10), loss: 0.0 },
        );
    }
    queue.run(20_000);
    for caller in 0..3 {
        queue.submit(caller, 30, ms(300));
    }
    queue.run(10_000);
    let shares: Vec<usize> =
        queue.answered().chunks(30).map(|calls| calls.iter().flatten().count()).collect();
    assert!(shares.iter().all(|&share| share >= 9), "{shares:?}");
}

#[test]
fn calls_to_one_worker_do_not_starve_those_to_any() {
    let mut queue = Queue::new(4, 2, 1, 1);
    for round in 0..100 {
        queue.submit_to(0, Dest::One(id(2)), ms(100));
        if round == 10 {
            queue.submit(1, 1, ms(100));
        }
        queue.run(80);
    }
    assert!(queue.answered()[11].is_some());
}

#[test]
fn calls_to_one_worker_and_those_to_any_take_turns() {
    for_each_seed(6, |seed, rng| {
        let (mut queue, job) = (Queue::new(seed, 2, 1, 1 + rng.index(3)), ms(rng.scaled(20..=300)));
        let other = rng.index(2);
        for _ in 0..100 {
            queue.submit_to(0, Dest::One(id(2)), job);
        }
        queue.submit(other, 100, job);
        while queue.answered().iter().flatten().count() < 100 {
            queue.run(20);
        }
        let named = queue.answered()[..100].iter().flatten().count();
        assert!((25..=75).contains(&named), "{named} of the first 100");
    });
}

#[test]
fn told_jobs_and_callers_take_turns_at_any_distance() {
    // One-way latencies of two callers, and of the member that tells the jobs.
    let cases = [([1, 1, 1], 1, 1), ([1, 1, 1], 1, 60), ([1, 40, 10], 1, 60), ([40, 5, 1], 2, 60)];
    for (seed, (latencies, slots, told)) in (0..).zip(cases) {
        println!("seed {seed}");
        let mut queue = Queue::new(seed, 4, 0, 0);
        queue.cluster.network.set_kernel(Kernel::Linux);
        for (member, latency) in latencies.into_iter().enumerate() {
            let link = Link { latency: ms(latency)..=ms(latency), loss: 0.0 };
            queue.cluster.network.set_link(queue.nodes[member], queue.nodes[3], link.clone());
            queue.cluster.network.set_link(queue.nodes[3], queue.nodes[member], link);
        }
        queue.serve(3, SubscribeOptions::new().max_active(slots).tells_as_requests());
        queue.run(5_000);
        queue.submit(0, 60, ms(200));
        queue.submit(1, 60, ms(200));
        queue.run(1_000);
        let answered = |queue: &Queue| -> Vec<usize> {
            queue.answered().chunks(60).map(|calls| calls.iter().flatten().count()).collect()
        };
        let before = answered(&queue);
        let job = Bytes::copy_from_slice(&200_000_u64.to_be_bytes());
        for _ in 0..told {
            assert_eq!(queue.cluster.tell(queue.nodes[2], Dest::One(id(3)), JOBS, job.clone()), Ok(1));
        }
        queue.run(4_000);
        let begun = queue.runs.borrow().get(&(job, id(3))).copied().unwrap_or(0);
        let after = answered(&queue);
        assert!(begun >= told.min(5), "{begun} told jobs have begun");
        assert!(after[0] >= before[0] + 3 && after[1] >= before[1] + 3, "{before:?}, then {after:?}");
    }
}

#[test]
fn messages_to_any_member_are_spread_evenly() {
    for_each_seed(6, |seed, rng| {
        let workers = 2 + rng.index(6);
        let mut queue = Queue::new(seed, 1 + workers, 0, 0);
        for worker in 1..=workers {
            let latency = Duration::from_micros(rng.scaled(50..=5_000));
            let link = Link { latency: latency..=latency, loss: 0.0 };
            queue.cluster.network.set_link(queue.nodes[0], queue.nodes[worker], link);
            queue.serve(worker, SubscribeOptions::new().tells_as_requests());
        }
        queue.run(20_000);
        for _ in 0..20 * workers {
            assert_eq!(queue.cluster.tell(queue.nodes[0], Dest::Any, JOBS, vec![0; 8].into()), Ok(1));
            queue.run(rng.below(2) * 50);
        }
        queue.run(1_000);
        let shares: Vec<u32> = queue.nodes[1..].iter().map(|&node| queue.cluster.app(node).served).collect();
        assert_eq!(shares, vec![20; workers]);
    });
}

#[test]
fn the_load_counts_the_calls_that_wait_and_the_handlers_that_run() {
    let mut queue = Queue::new(13, 1, 1, 2);
    queue.submit(0, 7, ms(1_000));
    queue.run(100);
    queue.submit_to(0, Dest::One(id(1)), ms(1_000));
    let loads = |queue: &Queue| {
        let [caller, worker] = [0, 1].map(|member| queue.cluster.app(queue.nodes[member]).talk.load());
        (caller.calls_waiting, worker.requests_waiting, worker.handlers_running)
    };
    queue.run(100);
    assert_eq!(loads(&queue), (5, 1, 2));
    queue.run(5_000);
    assert_eq!(loads(&queue), (0, 0, 0));
}

#[depth::large_test]
fn quick_handlers_keep_their_pipeline() {
    for (callers, slots, latency) in [(1, 1, 1), (1, 1, 20), (1, 16, 20), (8, 1, 1), (8, 16, 1)] {
        let mut queue = Queue::new(5, callers, 1, slots);
        queue.cluster.network.set_kernel(Kernel::Linux);
        queue.cluster.network.set_links(Link { latency: ms(latency)..=ms(latency), loss: 0.0 });
        queue.run(30_000);
        let (start, job) = (queue.cluster.now(), Duration::from_micros(200) * u32::try_from(slots).unwrap());
        for caller in 0..callers {
            queue.submit(caller, 800 / callers, job);
        }
        queue.run(5_000);
        // 160 ms of work, and the round trips to connect and to double the pipeline.
        let time = queue.end().since(start);
        let returned = queue.cluster.app(queue.nodes[callers]).talk.stats().requests_returned;
        println!("{callers} callers, {slots} slots, {latency} ms: {time:?}, {returned} returned");
        // Eight callers with 16 slots have 110 to 210 requests returned, depending on the seed.
        assert!(time < ms(200 + 2 * latency * 14) && returned < 250);
    }
}

#[test]
fn a_worker_that_leaves_loses_only_jobs_that_have_begun() {
    for_each_seed(10, |seed, rng| {
        let mut queue = Queue::new(seed, 1, 3, 1 + rng.index(3));
        let job = ms(rng.scaled(20..=3_000));
        queue.submit(0, 30, job);
        for _ in 0..rng.below(2) * 8 {
            queue.submit_to(0, Dest::One(id(1)), job);
        }
        queue.run(rng.scaled(10..=1_000));
        queue.cluster.with(queue.nodes[1], |app, now| app.talk.leave(now));
        queue.run(130_000);
        for (_, call, body) in &queue.calls {
            if let Some(CallEvent::Error(_, error)) = queue.cluster.app(queue.nodes[0]).reply(*call) {
                let has_begun = queue.runs.borrow().contains_key(&(body.clone(), id(1)));
                assert_eq!(error.kind().may_have_run(), has_begun, "{error}");
            }
        }
        assert!(job > ms(400) || queue.answered()[..30].iter().all(Option::is_some));
    });
}

#[test]
fn a_worker_that_crashes_takes_at_most_its_slots_with_it() {
    for_each_seed(10, |seed, rng| {
        let slots = 1 + rng.index(3);
        let mut queue = Queue::new(seed, 1, 3, slots);
        queue.cluster.network.set_kernel(Kernel::Linux);
        queue.submit(0, 30, ms(rng.scaled(50..=1_000)));
        queue.run(rng.scaled(10..=20_000));
        if rng.chance(0.5) {
            queue.cluster.crash(queue.nodes[1]);
        } else {
            queue.cluster.vanish(queue.nodes[1]);
        }
        queue.submit(0, 30, ms(100));
        queue.run(60_000);
        assert!(queue.lost_before_their_start() <= slots);
        assert!(queue.answered().iter().filter(|at| at.is_none()).count() <= slots);
    });
}

#[test]
fn a_call_that_finds_no_free_worker_in_time_has_not_run() {
    let mut queue = Queue::new(6, 1, 1, 1);
    queue.submit(0, 1, ms(10_000));
    let call = queue.cluster.ask(queue.nodes[0], Dest::Any, JOBS, vec![0; 8], CallOptions::new());
    queue.run(20_000);
    let reply = queue.cluster.app(queue.nodes[0]).reply(call);
    assert!(
        matches!(reply, Some(CallEvent::Error(_, error)) if error.kind() == CallErrorKind::Busy),
        "{reply:?}"
    );
    queue.end();
}

#[test]
fn a_worker_that_reads_its_inbox_seldom_gets_all_jobs() {
    let mut queue = Queue::new(7, 1, 1, 4);
    queue.submit(0, 1, ms(60_000));
    queue.submit(0, 10, ms(1));
    for _ in 0..40 {
        queue.cluster.with(queue.nodes[1], |app, _| app.reads = false);
        queue.run(100);
        queue.cluster.read(queue.nodes[1]);
    }
    assert!(queue.answered()[1..].iter().all(Option::is_some));
}

#[test]
fn messages_to_a_served_topic_run_in_its_slots_also_beside_a_subscriber() {
    let mut queue = Queue::new(8, 2, 0, 0);
    queue.serve(1, SubscribeOptions::new().max_active(2).messages_as_requests());
    queue.run(2_000);
    let tell = |queue: &mut Queue, to| {
        let job = Bytes::copy_from_slice(&1_000_000_u64.to_be_bytes());
        assert_eq!(queue.cluster.tell(queue.nodes[0], to, JOBS, job), Ok(1));
    };
    for to in [Dest::Any, Dest::All, Dest::All, Dest::One(id(1)), Dest::All] {
        tell(&mut queue, to);
    }
    let served = [(); 3].map(|()| {
        queue.run(1_100);
        queue.cluster.app(queue.nodes[1]).served
    });
    assert_eq!(served, [2, 4, 5]);
    queue.cluster.open(queue.nodes[1], &[JOBS], SubscribeOptions::new().messages_only());
    tell(&mut queue, Dest::All);
    queue.run(2_000);
    let worker = queue.cluster.app(queue.nodes[1]);
    assert_eq!((worker.served, worker.bodies().len()), (6, 1));
}

#[test]
fn a_told_message_runs_a_handler_and_a_published_one_only_on_request() {
    for_each_seed(12, |seed, rng| {
        let runs_published = seed % 3 == 0;
        let options = SubscribeOptions::new().max_active(1 + rng.index(3));
        let options = if runs_published { options.messages_as_requests() } else { options };
        let mut queue = Queue::new(seed, 2, 0, 0);
        queue.serve(1, options.tells_as_requests());
        queue.run(2_000);
        let mut told = 0;
        for _ in 0..100 {
            let job = Bytes::copy_from_slice(&rng.scaled(1..=20_000).to_be_bytes());
            let to =
                [None, None, Some(Dest::All), Some(Dest::All), Some(Dest::Any), Some(Dest::Where(&|_| true))];
            let to = to[rng.index(to.len())];
            let sent = queue.cluster.with(queue.nodes[0], |app, now| match to {
                Some(to) => app.talk.tell(now, to, JOBS, job),
                None => app.talk.publish(now, JOBS, "", job),
            });
            let runs = to.is_some() || runs_published;
            assert_eq!(sent, Some(Ok(runs.into())));
            told += usize::from(runs);
            // Otherwise the next one may follow in a burst.
            if rng.chance(0.2) {
                queue.run(rng.below(20));
            }
        }
        queue.run(5_000);
        let worker = queue.cluster.app(queue.nodes[1]);
        assert_eq!((worker.served as usize, worker.delivered.len()), (told, 0));
    });
}

#[test]
fn published_messages_neither_wait_for_a_busy_handler_nor_hold_up_a_leave() {
    let mut queue = Queue::new(9, 2, 0, 0);
    queue.serve(1, SubscribeOptions::new().max_active(1).tells_as_requests());
    queue.cluster.open(queue.nodes[1], &[JOBS], SubscribeOptions::new().messages_only());
    queue.run(2_000);
    queue.submit(0, 1, ms(3_000));
    queue.run(100);
    let publish = |queue: &mut Queue| {
        queue.cluster.with(queue.nodes[0], |app, now| app.talk.publish(now, JOBS, "", Bytes::new()).unwrap());
        queue.run(100);
    };
    publish(&mut queue);
    assert_eq!(queue.cluster.app(queue.nodes[1]).bodies().len(), 1);
    queue.run(3_000);
    queue.cluster.with(queue.nodes[1], |app, _| app.reads = false);
    publish(&mut queue);
    queue.cluster.with(queue.nodes[1], |app, now| app.talk.leave_within(now, ms(60_000)));
    queue.run(3_000);
    let worker = &queue.cluster.app(queue.nodes[1]).talk;
    assert_eq!((worker.node().has_left(), swim_core::Membership::leave_warning(worker)), (true, None));
}

#[test]
fn a_call_waits_for_a_server_although_members_subscribe_to_its_topic() {
    for_each_seed(12, |seed, rng| {
        let mut queue = Queue::new(seed, 3, 0, 0);
        for subscriber in [[0, 0], [1, 1], [0, 1]][rng.index(3)] {
            queue.cluster.open(queue.nodes[subscriber], &[JOBS], SubscribeOptions::new().messages_only());
        }
        queue.run(2_000);
        let job = Bytes::copy_from_slice(&1_u64.to_be_bytes());
        let options = CallOptions::new().timeout(ms(20_000)).wait_for_handler(ms(10_000));
        let calls = [Dest::Any, Dest::All, Dest::owner("key")]
            .map(|to| queue.cluster.ask(queue.nodes[0], to, JOBS, job.clone(), options));
        queue.run(rng.below(5_000));
        queue.serve(1 + rng.index(2), SubscribeOptions::new());
        queue.run(4_000);
        for call in calls {
            let replies = &queue.cluster.app(queue.nodes[0]).replies[&call];
            assert!(
                replies.iter().any(|(_, reply)| matches!(reply, CallEvent::Answer { .. })),
                "{replies:?}"
            );
        }
    });
}

#[test]
fn a_blocking_handler_keeps_its_slot_after_its_call_has_timed_out() {
    let mut queue = Queue::new(10, 2, 0, 0);
    queue.serve(1, SubscribeOptions::new().max_active(1).blocking_handlers());
    queue.run(2_000);
    queue.submit_within(0, Dest::Any, ms(3_000), ms(500));
    queue.submit(0, 1, ms(1));
    queue.run(2_900);
    assert_eq!(queue.runs.borrow().len(), 1);
    queue.run(500);
    assert!(queue.answered()[1].is_some());
}

#[test]
fn a_leave_runs_the_messages_that_wait_for_a_handler_and_names_the_rest() {
    for (count, rest) in [(2, None), (40, Some("left with messages that no handler has begun"))] {
        let mut queue = Queue::new(11, 2, 0, 0);
        queue.serve(1, SubscribeOptions::new().max_active(1).messages_as_requests());
        queue.run(2_000);
        queue.cluster.with(queue.nodes[1], |app, _| app.reads = false);
        for _ in 0..count {
            let job = Bytes::copy_from_slice(&200_000_u64.to_be_bytes());
            assert_eq!(queue.cluster.tell(queue.nodes[0], Dest::Any, JOBS, job), Ok(1));
        }
        queue.run(500);
        queue.cluster.with(queue.nodes[1], |app, now| app.talk.leave_within(now, ms(3_000)));
        queue.run(1_500);
        assert!(!queue.cluster.app(queue.nodes[1]).talk.node().has_left());
        queue.cluster.read(queue.nodes[1]);
        queue.run(1_600);
        let warning = swim_core::Membership::leave_warning(&queue.cluster.app(queue.nodes[1]).talk);
        assert_eq!(warning.as_deref().and_then(|text| text.split(':').next()), rest);
    }
}

#[test]
fn a_call_that_gets_a_slot_in_its_last_milliseconds_ends_as_busy() {
    let mut queue = Queue::new(12, 1, 1, 1);
    queue.submit(0, 1, ms(1_000));
    queue.run(3_000);
    let start = queue.calls.len();
    queue.submit(0, 1, ms(1_000));
    for timeout in (990..1_100).step_by(5) {
        queue.submit_within(0, Dest::Any, ms(1_000), ms(timeout));
    }
    queue.run(3_000);
    let app = queue.cluster.app(queue.nodes[0]);
    let may_have_run = |(_, call, _): &&(usize, CallId, Bytes)| match app.reply(*call) {
        Some(CallEvent::Error(_, error)) => error.kind().may_have_run(),
        other => panic!("{other:?}"),
    };
    // The first one with enough time begins, and is cancelled. That frees the slot for the next one.
    let late = queue.calls[start + 1..].iter().filter(may_have_run).count();
    assert!(late < 10, "{late} of 22");
}

#[test]
fn a_member_that_needs_5_ms_for_each_input_answers_39_callers_in_time() {
    let (mut cluster, nodes, _) = cluster(9, 40);
    cluster.set_service_time(nodes[1], ms(5));
    let mut calls = Vec::new();
    for &caller in nodes.iter().filter(|&&node| node != nodes[1]) {
        for _ in 0..3 {
            calls.push((
                caller,
                cluster.ask(caller, Dest::One(id(1)), ECHO, vec![7; 100], CallOptions::new()),
            ));
        }
    }
    run(&mut cluster, ms(6_000));
    let is_answered =
        |&&(caller, call): &&_| matches!(cluster.app(caller).reply(call), Some(CallEvent::Answer { .. }));
    assert_eq!(calls.iter().filter(is_answered).count(), 117);
}

#[test]
fn a_connection_with_an_open_call_is_never_silent_for_four_seconds() {
    let mut queue = Queue::new(10, 1, 1, 1);
    let writes = std::rc::Rc::new(std::cell::RefCell::new(Vec::new()));
    let seen = std::rc::Rc::clone(&writes);
    queue.cluster.watch(move |step: &sim::Step<'_, App>| {
        let is_write = |sent: &sim::Sent| match sent.transmit {
            swim_core::Transmit::Write { stream } => step.machine.talk.carries_messages(stream),
            _ => false,
        };
        if step.sent.iter().any(is_write) {
            seen.borrow_mut().push(step.now);
        }
        Ok(())
    });
    queue.submit(0, 1, ms(30_000));
    queue.run(50_000);
    let writes = writes.borrow();
    assert!(writes.windows(2).all(|pair| pair[1].since(pair[0]) <= ms(3_100)), "{writes:?}");
    assert!(writes.last().unwrap().since(queue.end()) < ms(1_000), "keepalives go on after the call");
}

#[test]
fn a_request_without_a_link_sets_no_timer_for_keepalives() {
    for_each_seed(4, |seed, _| {
        // A call of a member to itself has no link, like one whose caller has failed.
        let timeouts_beside = |job: Duration| {
            let mut queue = Queue::new(seed, 1, 1, 1);
            queue.run(120_000);
            queue.submit(1, 1, job);
            queue.run(1_000);
            let count = std::rc::Rc::new(std::cell::Cell::new(0));
            let seen = std::rc::Rc::clone(&count);
            queue.cluster.watch(move |step: &sim::Step<'_, App>| {
                seen.set(seen.get() + u32::from(matches!(step.call, sim::Call::Timeout)));
                Ok(())
            });
            queue.run(60_000);
            assert_eq!(queue.runs.borrow().len(), 1, "the handler has begun");
            count.get()
        };
        assert_eq!(timeouts_beside(ms(100_000)), timeouts_beside(ms(1)));
    });
}
