//! Programs in the simulator: their tasks, failures, faults and seeds.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use adapter_sim::machine::Instant;
use adapter_sim::net::{TcpListener, TcpStream};
use adapter_sim::talk::{Dest, SubscribeOptions, Talk, Topic, TypedDelivery};
use adapter_sim::{Cluster, Error, Fact, Handle, Outcome, check, search, sweep};
use tokio::io::AsyncWriteExt;

use crate::{kept, secs};

/// A number that programs count up and tests read.
#[derive(Clone, Copy)]
struct Count(&'static AtomicU64);

impl Count {
    fn new() -> Self {
        Self(kept())
    }

    fn up(self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    fn get(self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Returns the text with which a run panics.
fn panic_text(run: impl FnOnce(&mut Cluster)) -> String {
    let panic = catch_unwind(AssertUnwindSafe(|| run(&mut Cluster::new(7)))).expect_err("it panics");
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).into())).expect("a text")
}

async fn ticks(cluster: Handle<Talk>, count: Count) -> Outcome {
    loop {
        cluster.sleep(secs(1)).await;
        count.up();
    }
}

#[test]
fn a_restart_runs_the_program_again_and_its_captures_survive() {
    let (starts, count) = (Count::new(), Count::new());
    let mut cluster = Cluster::new(1);
    let member = cluster.spawn("m", move |cluster| {
        starts.up();
        ticks(cluster, count)
    });
    cluster.run_for(Duration::from_millis(3_500));
    cluster.restart(member);
    cluster.run_for(Duration::from_millis(2_500));
    cluster.crash(member);
    cluster.run_for(secs(10));
    assert_eq!((starts.get(), count.get()), (2, 5));
    cluster.bounce(member, secs(2));
    cluster.run_for(Duration::from_millis(3_500));
    assert_eq!((starts.get(), count.get()), (3, 6));
}

#[depth::large_test]
fn of_two_writes_to_a_state_channel_the_later_wins_whichever_member_has_run_longer() {
    check(0..8, |cluster| {
        let mut rng = sim::Rng::new(cluster.seed());
        let nodes = ["a", "b", "c", "d"].map(|name| cluster.spawn(name, |_| std::future::pending()));
        cluster.run_for(secs(30 + rng.below(60)));
        cluster.restart(nodes[2 * rng.index(2)]);
        cluster.run_for(secs(5));
        // Each side confirms its write, so only the dates decide.
        cluster.network.partition(&[&nodes[..2], &nodes[2..]]);
        for (node, value) in [(nodes[0], "earlier"), (nodes[2], "later")] {
            let written = cluster.with(node, |talk, now| talk.set_state(now, "mode", value.as_bytes()));
            assert_eq!(written, Some(Ok(())));
            cluster.run_for(secs(10));
        }
        cluster.network.repair();
        cluster.run_for(secs(60));
        for node in nodes {
            let read =
                cluster.with(node, |talk, _| talk.node().channel("mode").map(|mode| mode.value.to_vec()));
            assert_eq!(read.flatten().as_deref(), Some(&b"later"[..]));
        }
    });
}

#[test]
fn pauses_and_wrong_clocks_affect_the_program_too() {
    let counts = [(); 3].map(|()| Count::new());
    let mut cluster = Cluster::new(3);
    let nodes = [0, 1, 2]
        .map(|number| cluster.spawn(&format!("m{number}"), move |cluster| ticks(cluster, counts[number])));
    cluster.set_clock_rate(nodes[1], 2_000);
    cluster.pause(nodes[2]);
    cluster.run_for(Duration::from_millis(20_500));
    assert_eq!(counts.map(Count::get), [20, 40, 0]);
    cluster.resume(nodes[2]);
    cluster.run_for(secs(5));
    assert!(counts[2].get() >= 5);
}

#[test]
fn an_error_and_a_panic_name_the_member_the_time_and_the_seed() {
    let error = panic_text(|cluster| {
        cluster.spawn("alice", |cluster| async move {
            cluster.sleep(secs(2)).await;
            cluster.set("", "empty")?;
            Ok(())
        });
        cluster.run_for(secs(9));
    });
    assert_eq!(
        error,
        "alice at 2.000001s, seed 7: its program ended with an error: key must have at least 1 byte"
    );

    let panic = panic_text(|cluster| {
        cluster.spawn("bob", |cluster| async move {
            let late = cluster.clone();
            cluster.spawn(async move {
                late.sleep(secs(3)).await;
                assert_eq!(late.members().len(), 2, "carol is missing");
            });
            std::future::pending().await
        });
        cluster.run_for(secs(9));
    });
    assert!(
        panic.starts_with("bob at 3.000002s, seed 7: panic: ") && panic.contains("carol is missing"),
        "{panic}"
    );
}

#[test]
fn a_call_that_needs_the_runtime_of_tokio_panics_with_the_method_to_use() {
    type Use = fn() -> Pin<Box<dyn Future<Output = ()>>>;
    let uses: [Use; 5] = [
        || Box::pin(tokio::time::sleep(secs(1))),
        || Box::pin(async { tokio::time::timeout(secs(1), async {}).await.unwrap() }),
        || Box::pin(async { tokio::spawn(async {}).await.unwrap() }),
        || Box::pin(async { drop(tokio::task::JoinSet::new().spawn(async {})) }),
        || Box::pin(async { drop(tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap()) }),
    ];
    for used in uses {
        let text = panic_text(|cluster| {
            cluster.spawn("m", move |_cluster| async move {
                used().await;
                Ok(())
            });
            cluster.run_for(secs(1));
        });
        assert!(text.contains("there is no reactor running"), "{text}");
        assert!(text.contains("call `cluster.sleep`") && text.contains("`cluster.spawn`"), "{text}");
    }
}

/// Otherwise it would wait for that runtime, which waits for the test.
#[test]
fn a_program_under_the_runtime_of_its_test_panics_with_the_same_advice() {
    type Use = fn() -> Pin<Box<dyn Future<Output = ()>>>;
    let uses: [Use; 2] = [
        || Box::pin(tokio::time::sleep(secs(1))),
        || Box::pin(async { tokio::spawn(async {}).await.unwrap() }),
    ];
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    for used in uses {
        let run = move |cluster: &mut Cluster| {
            cluster.spawn("m", move |cluster| async move {
                cluster.sleep(secs(1)).await;
                used().await;
                Ok(())
            });
            cluster.run_for(secs(5));
        };
        let text = runtime.block_on(async { panic_text(run) });
        assert!(text.contains("m at 1.0") && text.contains("call `cluster.sleep`"), "{text}");
    }
}

#[test]
fn a_cluster_with_tokio_panics_with_the_settings_for_the_build() {
    let text = panic_text(|cluster| {
        cluster.tokio = true;
        cluster.spawn("m", |_cluster| std::future::pending());
    });
    assert!(
        text.contains("feature `tokio`") && text.contains(r#"rustflags = ["--cfg", "tokio_unstable"]"#),
        "{text}"
    );
}

#[depth::large_test]
fn a_program_that_never_waits_ends_the_run_with_advice() {
    let asks_again = panic_text(|cluster| {
        cluster.spawn("m", |cluster| async move {
            while cluster.members().len() < 2 {
                tokio::task::yield_now().await;
            }
            Ok(())
        });
        cluster.run_for(secs(1));
    });
    assert!(asks_again.contains("without end") && asks_again.contains("`cluster.sleep`"), "{asks_again}");

    let never_awaits = panic_text(|cluster| {
        cluster.spawn("m", |cluster| async move {
            let end = cluster.now() + secs(1);
            while cluster.now() < end {}
            Ok(())
        });
        cluster.run_for(secs(1));
    });
    assert!(
        never_awaits.contains("without waiting") && never_awaits.contains("`cluster.sleep`"),
        "{never_awaits}"
    );
}

#[test]
fn a_handle_outside_its_run_panics_with_advice() {
    let given: &Mutex<Option<Handle<Talk>>> = kept();
    let mut cluster = Cluster::new(1);
    let member = cluster.spawn("m", move |cluster| {
        *given.lock().unwrap() = Some(cluster);
        std::future::ready(Ok(()))
    });
    cluster.run_for(secs(1));
    let handle = given.lock().unwrap().take().expect("the program has run");
    let text = panic_text(|_| drop(handle.members()));
    assert!(text.contains("call `with` of the cluster"), "{text}");
    assert_eq!(cluster.with(member, |talk, _| talk.node().members().len()), Some(1));
    // It may be dropped anywhere: the member then leaves.
    drop(handle);
    cluster.run_for(secs(5));
    assert_eq!(cluster.with(member, |talk, _| talk.node().has_left()), Some(true));
}

#[test]
fn a_program_reads_the_events_of_its_member() {
    let seen: &Mutex<Vec<_>> = kept();
    let mut cluster = Cluster::new(1);
    cluster.spawn_with_events("a", move |cluster, mut events| async move {
        while let Some(event) = events.next().await {
            if let Fact::Joined { member, .. } = event.fact {
                seen.lock().unwrap().push(member.name.to_string());
            }
        }
        drop(cluster);
        Ok(())
    });
    cluster.spawn("b", |_cluster| std::future::pending());
    cluster.run_for(secs(5));
    assert_eq!(*seen.lock().unwrap(), ["a", "b"]);
}

const NEWS: Topic<u32> = Topic::new("news");

/// The member ends at once, its program when it returns.
#[test]
fn a_program_continues_after_its_member_has_left_or_ended() {
    for leaves in [true, false] {
        let count = Count::new();
        let mut cluster = Cluster::new(1);
        let watcher = cluster.spawn("watcher", |_cluster| std::future::pending());
        cluster.spawn("m", move |cluster| async move {
            let mut news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
            cluster.sleep(secs(3)).await;
            if leaves {
                assert!(cluster.leave().await);
            } else {
                cluster.shutdown().await;
            }
            assert!(cluster.is_closed() && news.next().await.is_none());
            assert!(matches!(cluster.set("role", "primary"), Err(Error::Register(_))));
            cluster.sleep(secs(20)).await;
            count.up();
            Ok(())
        });
        cluster.run_for(secs(40));
        assert_eq!(count.get(), 1);
        assert_eq!(cluster.with(watcher, |talk, _| talk.node().members().len()), Some(1));
    }
}

#[test]
fn a_test_wakes_a_task_through_a_channel_and_it_runs_at_once() {
    let (send, receive) = tokio::sync::watch::channel(0);
    let heard: &Mutex<Option<Instant>> = kept();
    let mut cluster = Cluster::new(1);
    cluster.spawn("m", move |cluster| {
        let mut receive = receive.clone();
        async move {
            receive.changed().await?;
            *heard.lock().unwrap() = Some(cluster.now());
            Ok(())
        }
    });
    cluster.run_for(secs(2));
    send.send(1).unwrap();
    cluster.run_for(secs(1));
    assert_eq!(*heard.lock().unwrap(), Some(Instant::ZERO + secs(2) + Duration::from_micros(1)));
}

/// Members that publish to each other, on a network with faults.
fn chatter(cluster: &mut Cluster) {
    for name in ["a", "b", "c"] {
        cluster.spawn(name, |cluster| async move {
            let mut news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
            let speaker = cluster.clone();
            cluster.spawn(async move {
                for number in 0.. {
                    speaker.sleep(Duration::from_millis(700)).await;
                    if speaker.publish(&NEWS, &number).await.is_err() {
                        return;
                    }
                }
            });
            while let Some(delivery) = news.next().await {
                if let TypedDelivery::Message { value, .. } = delivery {
                    cluster.set("last", value.to_string())?;
                }
            }
            Ok(())
        });
    }
    cluster.run_with_faults(secs(60));
}

#[depth::large_test]
fn a_seed_repeats_its_run() {
    let run = |seed| {
        let mut cluster = Cluster::new(seed);
        chatter(&mut cluster);
        cluster.trace_hash()
    };
    assert_eq!(run(1), run(1));
    assert_ne!(run(1), run(2));
    search(0..3, chatter).expect("nothing fails");
}

/// `watch` wakes its receivers in a random order.
#[test]
fn tasks_that_a_channel_wakes_at_once_repeat() {
    let woken = Mutex::new(BTreeSet::new());
    search(0..20, |cluster| {
        let (send, receive) = tokio::sync::watch::channel(0);
        let order: &Mutex<Vec<_>> = kept();
        cluster.spawn("m", move |cluster| {
            let receive = receive.clone();
            async move {
                for number in 0..12 {
                    let (mut receive, own) = (receive.clone(), cluster.clone());
                    cluster.spawn(async move {
                        while receive.changed().await.is_ok() {
                            order.lock().unwrap().push(number);
                            own.set("last", number.to_string()).unwrap();
                        }
                    });
                }
                std::future::pending().await
            }
        });
        for round in 0..5 {
            cluster.run_for(secs(1));
            send.send(round).unwrap();
        }
        cluster.run_for(secs(1));
        woken.lock().unwrap().insert(order.lock().unwrap().clone());
    })
    .expect("two runs are equal");
    assert!(woken.lock().unwrap().len() > 10, "seeds give other orders");
}

#[test]
fn a_run_that_does_not_repeat_shows_the_first_call_that_differs() {
    let chance = Count::new();
    let failure = search([7], |cluster| {
        cluster.spawn("m", move |cluster| {
            chance.up();
            let time = secs(chance.get());
            async move {
                cluster.sleep(time).await;
                cluster.ask(Dest::Any, &Topic::<(), ()>::new("unserved"), &()).await.unwrap_err();
                std::future::pending().await
            }
        });
        cluster.run_for(secs(9));
    });
    let text = failure.expect_err("two runs differ").to_string();
    assert!(text.contains("two runs of this seed differ") && text.contains("due at 1.000001s"), "{text}");
}

#[test]
fn two_runs_that_send_other_values_name_the_topic() {
    let chance = Count::new();
    let failure = search([7], |cluster| {
        cluster.spawn("subscriber", |cluster| async move {
            let mut news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
            while news.next().await.is_some() {}
            Ok(())
        });
        cluster.spawn("publisher", move |cluster| async move {
            cluster.sleep(secs(2)).await;
            chance.up();
            cluster.publish(&NEWS, &u32::try_from(chance.get())?).await?;
            std::future::pending().await
        });
        cluster.run_for(secs(9));
    });
    let text = failure.expect_err("two runs differ").to_string();
    assert!(text.contains("publisher at 2.000001s sends another value on the topic \"news\""), "{text}");
}

#[test]
fn a_failure_by_chance_names_the_connection_with_random_bytes_and_no_fault() {
    let runs = Count::new();
    let failure = search([7], |cluster| {
        runs.up();
        let random = u8::try_from(runs.get()).expect("few runs");
        cluster.spawn("server", |_cluster| async {
            drop(TcpListener::bind("0.0.0.0:80").await?.accept().await?);
            std::future::pending().await
        });
        cluster.spawn("client", move |cluster| async move {
            cluster.sleep(secs(1)).await;
            TcpStream::connect("server:80").await?.write_all(&[random]).await?;
            std::future::pending().await
        });
        cluster.run_for(secs(2));
        cluster.run_with_faults(secs(60));
        assert!(random.is_multiple_of(2), "an odd number");
    });
    let failure = failure.expect_err("every second run fails");
    assert_eq!(failure.faults().len(), 0);
    let text = failure.text();
    assert!(
        text.starts_with("an odd number\nanother run of this seed does not fail: client at 1.0"),
        "{text}"
    );
}

#[test]
fn a_check_without_seeds_is_refused() {
    let text = panic_text(|_| check(0..0, |_| ()));
    assert!(text.contains("no seeds"), "{text}");
}

#[test]
fn a_sweep_names_the_first_seed_that_fails() {
    let test = |cluster: &mut Cluster| {
        assert!(![17, 18, 40].contains(&cluster.seed().to_string().parse().unwrap_or(0)));
    };
    let panic = catch_unwind(|| sweep(0..50, test)).expect_err("three seeds fail");
    let text = panic.downcast_ref::<String>().expect("a text");
    assert!(text.starts_with("seed 17 fails") && text.contains("check([17], …)"), "{text}");
}

#[test]
fn a_zone_that_no_member_can_have_is_refused_as_by_a_real_member() {
    let text = panic_text(|cluster| {
        cluster.zone = Some("eu 1".into());
        cluster.spawn("m", |cluster| ticks(cluster, Count::new()));
    });
    assert!(text.contains("without spaces, such as"), "{text}");
}

#[test]
fn a_handler_whose_own_call_finds_no_server_runs_once() {
    const TOTAL: Topic<(), u32> = Topic::new("shop/total");
    const PRICE: Topic<(), u32> = Topic::new("shop/price");
    let (mut cluster, runs) = (Cluster::new(8), Count::new());
    for name in ["a", "b", "c"] {
        cluster.spawn(name, move |cluster| async move {
            let handle = cluster.clone();
            cluster.serve(&TOTAL, 4, move |(), _request| {
                runs.up();
                handle.ask(Dest::Any, &PRICE, &())
            })?;
            std::future::pending().await
        });
    }
    cluster.spawn("caller", |cluster| async move {
        cluster.sleep(secs(5)).await;
        let fault = cluster.ask(Dest::Any, &TOTAL, &()).await.expect_err("no member serves the price");
        assert!(fault.kind().may_have_run(), "{fault}");
        Ok(())
    });
    cluster.run_for(secs(20));
    assert_eq!(runs.get(), 1);
}

#[test]
fn members_watch_each_other_and_know_at_once_of_an_exit() {
    let mut cluster = Cluster::new(1);
    cluster.network.set_kernel(adapter_sim::Kernel::Linux);
    let idle = |_: Handle<Talk>| std::future::pending();
    let [survivor, _, victim] = ["a", "b", "c"].map(|name| cluster.spawn(name, idle));
    cluster.run_for(secs(10));
    cluster.crash(victim);
    cluster.run_for(Duration::from_millis(200));
    let has_exited =
        cluster.with(survivor, |talk, _| talk.node().member("c").is_some_and(|it| it.has_exited()));
    assert_eq!(has_exited, Some(true));
}
