//! How calls end, and what their results say about the handlers.

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use adapter_sim::talk::{
    CallErrorKind, CallOptions, Dest, SubscribeOptions, Talk, Topic, TypedCallEvent, WhenFull,
};
use adapter_sim::{Cluster, Handle, Kernel, Link, Task};

use crate::{kept, secs};

const ROWS: Topic<u32, u32> = Topic::new("rows");
const WORK: Topic<String, u32> = Topic::new("work");
const SLEEP: Topic<u64, ()> = Topic::new("sleep");

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns all items of a stream with this number of rows, ten a second. Its member leaves or aborts after a second.
fn items_of_a_stream(to: fn() -> Dest<'static>, rows: u32, leaves: bool) -> Vec<TypedCallEvent<u32>> {
    let mut cluster = Cluster::new(1);
    let items = kept::<RefCell<Vec<_>>>();
    cluster.spawn("server", |cluster| async move {
        let handle = cluster.clone();
        cluster.serve_many(&ROWS, 1, move |rows, mut sender| {
            let cluster = handle.clone();
            async move {
                for row in 0..rows {
                    sender.send(&row).await?;
                    cluster.sleep(millis(100)).await;
                }
                Ok(())
            }
        })?;
        pending().await
    });
    cluster.spawn("caller", move |cluster| async move {
        cluster.sleep(secs(2)).await;
        let mut responses = cluster.ask_many(to(), &ROWS, &rows, CallOptions::new().timeout(secs(60)));
        cluster.sleep(secs(1)).await;
        if leaves {
            cluster.leave().await;
        } else {
            cluster.abort();
        }
        while let Some(item) = responses.next().await {
            items.borrow_mut().push(item);
        }
        assert_eq!(responses.next().await, None);
        Ok(())
    });
    cluster.run_for(secs(20));
    items.take()
}

#[test]
fn a_stream_ends_with_an_error_if_its_own_member_ends_first() {
    for to in [|| Dest::Any, || Dest::All] {
        for leaves in [true, false] {
            let items = items_of_a_stream(to, 100, leaves);
            let Some((TypedCallEvent::Error(_, error), rows)) = items.split_last() else {
                panic!("{items:?}")
            };
            assert_eq!(error.kind(), CallErrorKind::Lost);
            assert!(rows.len() >= 9, "{items:?}");
        }
    }
}

#[test]
fn a_complete_stream_has_no_error_if_it_is_read_after_the_end_of_its_member() {
    for to in [|| Dest::Any, || Dest::All] {
        for leaves in [true, false] {
            let items = items_of_a_stream(to, 3, leaves);
            assert!(matches!(items[3], TypedCallEvent::End(_)), "{items:?}");
            assert!(!items.iter().any(|item| matches!(item, TypedCallEvent::Error(..))), "{items:?}");
        }
    }
}

/// Numbers of handlers.
#[derive(Default)]
struct Jobs {
    started: AtomicU32,
    finished: AtomicU32,
}

impl Jobs {
    fn counts(&self) -> (u32, u32) {
        (self.started.load(Relaxed), self.finished.load(Relaxed))
    }

    /// Serves `WORK` with a handler that takes this time.
    fn serve(&'static self, cluster: &Handle<Talk>, options: SubscribeOptions, time: Duration) -> Task<()> {
        let handle = cluster.clone();
        let handler = move |_, _| {
            self.started.fetch_add(1, Relaxed);
            let work = handle.sleep(time);
            async move {
                work.await;
                Ok(self.finished.fetch_add(1, Relaxed))
            }
        };
        cluster.serve_with(&WORK, options, handler).unwrap()
    }

    /// Starts members with one such handler each.
    fn spawn(cluster: &mut Cluster, count: usize, time: Duration) -> &'static Self {
        let jobs = kept::<Self>();
        for number in 0..count {
            cluster.spawn(&format!("server-{number}"), move |cluster| async move {
                jobs.serve(&cluster, SubscribeOptions::new().max_active(1), time);
                pending().await
            });
        }
        jobs
    }
}

/// Calls all of these servers and two subscribers. Returns the result, and the time that it has taken.
fn ask_all(servers: usize, work: Duration, max_direct: usize) -> (Result<u32, CallErrorKind>, Duration) {
    let mut cluster = Cluster::new(1);
    cluster.talk.max_direct = max_direct;
    let jobs = Jobs::spawn(&mut cluster, servers, work);
    for name in ["reader-0", "reader-1"] {
        cluster.spawn(name, |cluster| async move {
            let _subscription = cluster.subscribe(&[&WORK], SubscribeOptions::new())?;
            pending().await
        });
    }
    let result = kept::<Cell<_>>();
    cluster.spawn("caller", move |cluster| async move {
        cluster.sleep(secs(3)).await;
        let began = cluster.now();
        let response = cluster.ask(Dest::All, &WORK, &String::new()).await;
        result.set(Some((response.map_err(|error| error.kind()), cluster.now().since(began))));
        pending().await
    });
    cluster.run_for(secs(10));
    assert_eq!(jobs.counts().0 as usize, servers);
    result.get().unwrap()
}

#[test]
fn a_rejection_is_not_the_result_of_a_call_while_other_members_handle_it() {
    for max_direct in [64, 2] {
        assert_eq!(ask_all(3, millis(300), max_direct).0.err(), None);
        assert_eq!(ask_all(3, secs(60), max_direct).0, Err(CallErrorKind::TimedOut));
    }
}

#[test]
fn a_call_that_all_members_reject_has_not_run() {
    let (result, time) = ask_all(0, Duration::ZERO, 64);
    assert_eq!(result, Err(CallErrorKind::NoHandler));
    assert!(time < millis(1_100), "{time:?}");
}

/// Calls five servers twice, and ends while the first call runs and the second one is queued. Returns their counts.
fn jobs_of_a_tool(options: CallOptions, leaves: bool, max_direct: usize) -> (u32, u32) {
    let mut cluster = Cluster::new(1);
    cluster.talk.max_direct = max_direct;
    let jobs = Jobs::spawn(&mut cluster, 5, secs(2));
    cluster.spawn("tool", move |cluster| async move {
        cluster.sleep(secs(3)).await;
        let _calls = (
            cluster.ask_many(Dest::All, &WORK, &String::new(), options),
            cluster.ask_with(Dest::All, &WORK, &String::new(), options),
        );
        cluster.sleep(millis(100)).await;
        if leaves {
            cluster.leave().await;
        } else {
            cluster.abort();
        }
        Ok(())
    });
    cluster.run_for(secs(10));
    jobs.counts()
}

#[test]
fn handlers_that_run_to_their_end_survive_their_caller() {
    for (leaves, max_direct) in [(true, 64), (false, 64), (true, 2)] {
        assert_eq!(jobs_of_a_tool(CallOptions::new().run_to_end(), leaves, max_direct), (10, 10));
    }
}

#[test]
fn other_handlers_outlast_their_caller_and_all_end_at_the_timeout() {
    for max_direct in [64, 2] {
        for options in [CallOptions::new(), CallOptions::new().run_to_end()] {
            assert_eq!(jobs_of_a_tool(options.timeout(secs(3)), true, max_direct), (10, 5));
        }
    }
}

#[test]
fn a_stream_that_survives_its_caller_ends_with_its_credit_and_fails_no_flush() {
    for (rows, completes) in [(3, 1), (u32::MAX, 0)] {
        let mut cluster = Cluster::new(1);
        let (complete, flushed) = (kept::<AtomicU32>(), kept::<Cell<_>>());
        cluster.spawn("server", move |cluster| async move {
            let handle = cluster.clone();
            cluster.serve_many(&ROWS, 1, move |rows, mut sender| {
                // Until the caller is known to be gone.
                let pause = handle.sleep(secs(10));
                async move {
                    sender.send(&0).await?;
                    pause.await;
                    for row in 1..rows {
                        sender.send(&row).await?;
                    }
                    complete.fetch_add(1, Relaxed);
                    Ok(())
                }
            })?;
            cluster.sleep(secs(15)).await;
            assert_eq!(cluster.with(|talk, _| talk.load().handlers_running), 0);
            flushed.set(Some(cluster.flush(secs(1)).await.is_ok()));
            pending().await
        });
        cluster.spawn("tool", move |cluster| async move {
            cluster.sleep(secs(2)).await;
            let options = CallOptions::new().run_to_end().timeout(secs(60));
            let _responses = cluster.ask_many(Dest::Any, &ROWS, &rows, options);
            cluster.sleep(millis(500)).await;
            cluster.abort();
            Ok(())
        });
        cluster.run_for(secs(20));
        assert_eq!((complete.load(Relaxed), flushed.get()), (completes, Some(true)));
    }
}

#[test]
fn a_cancellation_does_not_overtake_its_long_request() {
    let mut cluster = Cluster::new(1);
    // The socket takes a whole request, so it can no longer be withdrawn.
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_stream_bandwidth(Some(1_000_000));
    let jobs = Jobs::spawn(&mut cluster, 1, millis(500));
    cluster.spawn("caller", move |cluster| async move {
        cluster.sleep(secs(2)).await;
        let (server, long) = (Dest::named("server-0"), "x".repeat(200_000));
        cluster.ask(server, &WORK, &String::new()).await?;
        for wait in [10, 50, 100, 150, 200, 300] {
            assert!(cluster.timeout(millis(wait), cluster.ask(server, &WORK, &long)).await.is_err());
            cluster.sleep(secs(1)).await;
        }
        assert_eq!(cluster.ask(server, &WORK, &long).await, Ok(1), "only the first handler has finished");
        pending().await
    });
    cluster.run_for(secs(15));
    assert_eq!(jobs.counts().1, 2);
}

#[test]
fn a_replaced_handler_does_not_return_when_its_successor_is_aborted() {
    // With a backlog, the first handler is still running when the second one ends.
    for backlog in [0, 10] {
        let mut cluster = Cluster::new(1);
        let (first, kind) = (kept::<Jobs>(), kept::<Cell<_>>());
        cluster.spawn("server", move |cluster| async move {
            first.serve(&cluster, SubscribeOptions::new().max_active(1), secs(1));
            for _ in 0..backlog {
                cluster.tell(Dest::Any, &WORK, &String::new())?;
            }
            cluster.sleep(millis(1)).await;
            kept::<Jobs>().serve(&cluster, SubscribeOptions::new(), secs(1)).abort();
            cluster.sleep(millis(1)).await;
            kind.set(cluster.ask(Dest::Any, &WORK, &String::new()).await.err().map(|error| error.kind()));
            pending().await
        });
        cluster.run_for(secs(10));
        assert_eq!(kind.get(), Some(CallErrorKind::NoHandler));
    }
}

#[test]
fn a_replaced_handler_finishes_its_backlog_and_holds_up_no_publisher() {
    let mut cluster = Cluster::new(1);
    let (first, second, has_ended) = (kept::<Jobs>(), kept::<Jobs>(), kept::<Cell<bool>>());
    cluster.spawn("server", move |cluster| async move {
        let options = SubscribeOptions::new().messages_as_requests().when_full(WhenFull::Wait).max_active(1);
        let task = first.serve(&cluster, options, millis(100));
        cluster.sleep(millis(2_150)).await;
        second.serve(&cluster, options, millis(1));
        task.await;
        has_ended.set(true);
        pending().await
    });
    cluster.spawn("publisher", |cluster| async move {
        cluster.sleep(secs(2)).await;
        for number in 0..310 {
            if number == 10 {
                cluster.sleep(millis(300)).await;
            }
            cluster.publish(&WORK, &"x".repeat(10_000)).await?;
        }
        pending().await
    });
    cluster.run_for(secs(6));
    assert_eq!((first.counts(), second.counts(), has_ended.get()), ((10, 10), (300, 300), true));
}

#[test]
fn a_stream_of_requests_resumes_when_its_successor_is_dropped() {
    let mut cluster = Cluster::new(1);
    let value = kept::<Cell<_>>();
    cluster.spawn("server", move |cluster| async move {
        let mut first = cluster.requests(&ROWS, SubscribeOptions::new())?;
        drop(cluster.requests(&ROWS, SubscribeOptions::new())?);
        let _call = cluster.ask(Dest::Any, &ROWS, &7);
        value.set(first.next().await.map(|request| *request.value()));
        pending().await
    });
    cluster.run_for(secs(1));
    assert_eq!(value.get(), Some(7));
}

#[test]
fn a_request_is_lost_if_the_end_of_main_drops_its_handler_and_refused_if_the_program_does() {
    for (drops, expected) in [(false, CallErrorKind::Lost), (true, CallErrorKind::Refused)] {
        let mut cluster = Cluster::new(1);
        let kind = kept::<Cell<_>>();
        cluster.spawn("caller", move |cluster| async move {
            cluster.sleep(secs(2)).await;
            kind.set(cluster.ask(Dest::Any, &ROWS, &1).await.err().map(|error| error.kind()));
            pending().await
        });
        cluster.exits = true;
        cluster.spawn("server", move |cluster| async move {
            let request = cluster.requests(&ROWS, SubscribeOptions::new())?.next().await.unwrap();
            if drops {
                drop(request);
                cluster.sleep(secs(1)).await;
            } else {
                cluster.spawn(request.run(|_, _| pending()));
                cluster.sleep(millis(100)).await;
            }
            Ok(())
        });
        cluster.run_for(secs(10));
        assert_eq!(kind.get(), Some(expected));
    }
}

#[test]
fn two_tasks_can_wait_to_respond_to_one_request_and_for_its_cancellation() {
    const PAGES: Topic<(), String> = Topic::new("pages");
    let mut cluster = Cluster::new(1);
    let ended = kept::<AtomicU32>();
    cluster.spawn("server", move |cluster| async move {
        let mut requests = cluster.requests(&PAGES, SubscribeOptions::new())?;
        let responses = cluster.ask_many(Dest::Any, &PAGES, &(), CallOptions::new());
        let request = Arc::new(requests.next().await.unwrap());
        for _ in 0..2 {
            let (mut sender, request) = (request.answers(), Arc::clone(&request));
            cluster.spawn(async move {
                while sender.send(&"x".repeat(100_000)).await.is_ok() {}
                ended.fetch_add(1, Relaxed);
            });
            cluster.spawn(async move {
                request.cancelled().await;
                ended.fetch_add(1, Relaxed);
            });
        }
        cluster.sleep(secs(1)).await;
        drop(responses);
        pending().await
    });
    cluster.run_for(secs(2));
    assert_eq!(ended.load(Relaxed), 4);
}

/// Starts a worker with one handler for [`SLEEP`], and returns the number of its starts for `counted` milliseconds.
fn spawn_sleeper(cluster: &mut Cluster, counted: u64) -> &'static AtomicU32 {
    let starts = kept::<AtomicU32>();
    cluster.spawn("worker", move |cluster| async move {
        let handle = cluster.clone();
        cluster.serve(&SLEEP, 1, move |time, _| {
            starts.fetch_add(u32::from(time == counted), Relaxed);
            let work = handle.sleep(millis(time));
            async move {
                work.await;
                Ok(())
            }
        })?;
        pending().await
    });
    starts
}

#[test]
fn slow_one_way_jobs_leave_short_calls_most_of_a_worker() {
    let mut cluster = Cluster::new(1);
    let (answered, jobs) = (kept::<AtomicU32>(), spawn_sleeper(&mut cluster, 500));
    for name in ["caller-0", "caller-1"] {
        cluster.spawn(name, move |cluster| async move {
            cluster.sleep(secs(3)).await;
            let calls: Vec<_> = (0..30).map(|_| cluster.ask(Dest::Any, &SLEEP, &50)).collect();
            for call in calls {
                answered.fetch_add(u32::from(call.await.is_ok()), Relaxed);
            }
            pending().await
        });
    }
    cluster.spawn("sender", |cluster| async move {
        cluster.sleep(millis(3_200)).await;
        for _ in 0..20 {
            cluster.tell(Dest::Any, &SLEEP, &500)?;
        }
        pending().await
    });
    cluster.run_for(secs(6));
    assert!(jobs.load(Relaxed) >= 2, "the jobs get turns, too");
    cluster.run_for(secs(14));
    assert_eq!((answered.load(Relaxed), jobs.load(Relaxed)), (60, 20));
}

#[test]
fn a_member_that_keeps_lacking_a_handler_is_asked_ever_more_rarely() {
    for to in [|| Dest::named("server"), || Dest::Any, || Dest::owner("key")] {
        let mut cluster = Cluster::new(1);
        let asked = kept::<RefCell<[u32; 10]>>();
        cluster.spawn("server", move |cluster| async move {
            let mut requests = cluster.requests(&ROWS, SubscribeOptions::new())?;
            while let Some(request) = requests.next().await {
                asked.borrow_mut()[*request.value() as usize] += 1;
                request.answer(Err(CallErrorKind::NoHandler.into()));
            }
            Ok(())
        });
        cluster.spawn("caller", move |cluster| async move {
            let mut calls = Vec::new();
            for number in 0..10 {
                cluster.sleep(secs(3)).await;
                calls.push(cluster.ask_with(to(), &ROWS, &number, CallOptions::keep_trying(secs(30))));
            }
            pending().await
        });
        cluster.run_for(secs(61));
        assert!(asked.borrow().iter().all(|count| (2..=7).contains(count)), "{asked:?}");
    }
}

/// Starts a member that subscribes to `WORK`, and does not serve it.
fn spawn_subscriber(cluster: &mut Cluster, name: &str) {
    cluster.spawn(name, |cluster| async move {
        let _subscription = cluster.subscribe(&[&WORK], SubscribeOptions::new())?;
        pending().await
    });
}

#[test]
fn a_subscriber_is_no_alternative_to_a_busy_server() {
    let mut cluster = Cluster::new(1);
    let jobs = kept::<Jobs>();
    cluster.spawn("server", move |cluster| async move {
        jobs.serve(&cluster, SubscribeOptions::new().max_active(16), millis(50));
        pending().await
    });
    spawn_subscriber(&mut cluster, "reader");
    cluster.spawn("caller", |cluster| async move {
        cluster.sleep(secs(5)).await;
        // More than the send queue holds.
        let long = "x".repeat(1 << 20);
        let calls: Vec<_> = (0..8).map(|_| cluster.ask(Dest::Any, &WORK, &long)).collect();
        for call in calls {
            call.await?;
        }
        pending().await
    });
    cluster.run_for(secs(11));
    assert_eq!(jobs.counts(), (8, 8));
}

#[test]
fn a_request_that_runs_to_its_end_goes_to_a_server_and_not_to_a_subscriber() {
    let mut cluster = Cluster::new(1);
    let jobs = Jobs::spawn(&mut cluster, 1, millis(50));
    spawn_subscriber(&mut cluster, "reader");
    cluster.spawn("tool", |cluster| async move {
        cluster.sleep(secs(5)).await;
        for _ in 0..10 {
            drop(cluster.ask_with(Dest::Any, &WORK, &String::new(), CallOptions::new().run_to_end()));
        }
        cluster.leave().await;
        Ok(())
    });
    cluster.run_for(secs(8));
    assert_eq!(jobs.counts(), (10, 10));
}

#[test]
fn a_call_to_the_nearest_members_counts_only_servers() {
    let mut cluster = Cluster::new(1);
    let jobs = Jobs::spawn(&mut cluster, 3, millis(1));
    for number in 0..5 {
        spawn_subscriber(&mut cluster, &format!("reader-{number}"));
    }
    cluster.spawn("caller", |cluster| async move {
        cluster.sleep(secs(10)).await;
        for count in [1, 2, 4] {
            let mut events =
                cluster.ask_many(Dest::Nearest(count), &WORK, &String::new(), CallOptions::new());
            while let Some(event) = events.next().await {
                assert!(!matches!(event, TypedCallEvent::Error(..)), "{event:?}");
            }
        }
        pending().await
    });
    cluster.run_for(secs(11));
    assert_eq!(jobs.counts().1, 1 + 2 + 3);
}

#[test]
fn a_dropped_call_to_many_that_runs_to_its_end_still_sends_its_requests() {
    // They wait for the join, or for room in the send queue.
    for (start, len, count) in [(0, 0, 1), (3, 1 << 20, 6)] {
        for (options, runs) in [(CallOptions::new().run_to_end(), count), (CallOptions::new(), 0)] {
            let mut cluster = Cluster::new(1);
            let jobs = Jobs::spawn(&mut cluster, 1, millis(100));
            cluster.run_for(secs(1));
            cluster.spawn("caller", move |cluster| async move {
                if start > 0 {
                    cluster.sleep(secs(start)).await;
                }
                for _ in 0..count {
                    drop(cluster.ask_many(Dest::All, &WORK, &"x".repeat(len), options));
                }
                pending().await
            });
            cluster.run_for(secs(9));
            assert_eq!(jobs.counts(), (runs, runs), "{options:?}");
        }
    }
}

#[test]
fn a_dropped_call_to_one_member_that_still_waits_for_a_server_never_runs() {
    let mut cluster = Cluster::new(1);
    cluster.spawn("caller", |cluster| async move {
        let options = CallOptions::keep_trying(secs(30)).run_to_end();
        drop(cluster.ask_with(Dest::Any, &WORK, &String::new(), options));
        pending().await
    });
    cluster.run_for(secs(1));
    let jobs = Jobs::spawn(&mut cluster, 1, millis(100));
    cluster.run_for(secs(9));
    assert_eq!(jobs.counts(), (0, 0));
}

#[test]
fn a_dropped_call_that_runs_to_its_end_is_not_repeated_after_a_crash() {
    for to in [|| Dest::Any, || Dest::All] {
        let mut cluster = Cluster::new(1);
        let jobs = Jobs::spawn(&mut cluster, 1, secs(2));
        let server = cluster.nodes().next().unwrap();
        cluster.spawn("caller", move |cluster| async move {
            cluster.sleep(secs(3)).await;
            let options = CallOptions::keep_trying(secs(30)).run_to_end();
            drop(cluster.ask_with(to(), &WORK, &String::new(), options));
            pending().await
        });
        cluster.run_for(secs(4));
        cluster.restart(server);
        cluster.run_for(secs(20));
        assert_eq!(jobs.counts(), (1, 0));
    }
}

#[test]
fn a_long_one_way_job_delays_no_job_after_the_worker_was_idle() {
    let mut cluster = Cluster::new(1);
    let has_started = spawn_sleeper(&mut cluster, 1);
    for name in ["caller-0", "caller-1"] {
        cluster.spawn(name, move |cluster| async move {
            // The first calls wait for the long job, and the others begin at about 30 s.
            for (pause, count) in [(20, 3), (5, 30)] {
                cluster.sleep(secs(pause)).await;
                let options = CallOptions::new().timeout(secs(60));
                let calls: Vec<_> =
                    (0..count).map(|_| cluster.ask_with(Dest::Any, &SLEEP, &500, options)).collect();
                for call in calls {
                    call.await?;
                }
            }
            pending().await
        });
    }
    cluster.spawn("sender", |cluster| async move {
        for (pause, time) in [(3, 20_000), (32, 1)] {
            cluster.sleep(secs(pause)).await;
            cluster.tell(Dest::Any, &SLEEP, &time)?;
        }
        pending().await
    });
    cluster.run_for(secs(38));
    assert_eq!(has_started.load(Relaxed), 1);
}

#[test]
fn dropped_calls_that_run_to_their_end_leave_room_for_other_calls() {
    let mut cluster = Cluster::new(1);
    let is_answered = kept::<Cell<bool>>();
    cluster.spawn("alice", move |cluster| async move {
        cluster.serve(&ROWS, 1, |rows, _| async move { Ok(rows) })?;
        for _ in 0..65_536 {
            drop(cluster.ask_with(Dest::All, &WORK, &String::new(), CallOptions::new().run_to_end()));
        }
        is_answered.set(cluster.ask(Dest::Any, &ROWS, &1).await.is_ok());
        pending().await
    });
    cluster.run_for(millis(1));
    assert!(is_answered.get());
}

#[test]
fn a_call_that_is_dropped_before_its_link_opens_does_not_delay_the_leave() {
    let leave_time = |calls: bool| {
        let mut cluster = Cluster::new(1);
        cluster.network.set_links(Link { latency: millis(120)..=millis(120), loss: 0.0 });
        Jobs::spawn(&mut cluster, 1, millis(1));
        let time = kept::<Cell<Duration>>();
        cluster.spawn("caller", move |cluster| async move {
            cluster.sleep(secs(10)).await;
            if calls {
                drop(cluster.ask(Dest::Any, &WORK, &String::new()));
            }
            let start = cluster.now();
            assert!(cluster.leave().await);
            time.set(cluster.now().since(start));
            Ok(())
        });
        cluster.run_for(secs(15));
        time.get()
    };
    let (with, without) = (leave_time(true), leave_time(false));
    assert!(!with.is_zero() && with < without + millis(100), "{with:?} and {without:?}");
}
