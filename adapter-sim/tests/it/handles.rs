//! The handle of a member names its peers: servers, callers, and senders of broadcasts in their order.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter_sim::error::Loss;
use adapter_sim::talk::{
    CallError, CallErrorKind, CallOptions, Dest, LockConfig, Stamp, SubscribeOptions, Topic, TypedCallEvent,
    WhenFull,
};
use adapter_sim::{Cluster, Name, Outcome, Rng, check};
use futures_core::Stream;
use tracing_subscriber::util::SubscriberInitExt;

use crate::{kept, secs};

const WHO: Topic<(), String> = Topic::new("who/asks");
const NEWS: Topic<String> = Topic::new("news");

/// Observations of the programs of a test.
type Seen<T> = &'static Mutex<Vec<T>>;

fn run<T: Clone>(seen: Seen<T>, mut cluster: Cluster) -> Vec<T> {
    cluster.run_for(Duration::from_secs(60));
    seen.lock().expect("no panic").clone()
}

async fn for_ever() -> Outcome {
    std::future::pending().await
}

#[test]
fn caller_and_answering_member_know_each_other() {
    let seen: Seen<String> = kept();
    let mut cluster = Cluster::new(1);
    cluster.spawn("server", |cluster| async move {
        let handle = cluster.clone();
        cluster.serve(&WHO, 4, move |(), request| {
            let caller = handle.peer(request.from()).expect("a member").name;
            async move {
                if caller.as_str() == "bob" { Err(CallError::refused("no")) } else { Ok(caller.to_string()) }
            }
        })?;
        for_ever().await
    });
    for name in ["alice", "bob"] {
        cluster.spawn(name, move |cluster| async move {
            let members = cluster.wait_for(|members| members.len() == 3).await.expect("it runs");
            assert_eq!(members.len(), 3);
            let server = Name::new("server")?.id();
            let answer = cluster.ask_one(Dest::Any, &WHO, &(), CallOptions::new()).await;
            assert_eq!(cluster.serving(&WHO), [server]);
            match answer {
                Ok(answered) => {
                    assert_eq!(answered.from, server);
                    seen.lock().expect("no panic").push(answered.value);
                }
                Err(fault) => {
                    assert_eq!((fault.kind(), fault.member()), (CallErrorKind::Refused, Some(server)));
                    let mut replies = cluster.ask_many(Dest::All, &WHO, &(), CallOptions::new());
                    let Some(TypedCallEvent::Error(Some(_), fault)) = replies.next().await else {
                        panic!("a fault")
                    };
                    assert_eq!(fault.member(), Some(server));
                    seen.lock().expect("no panic").push(fault.message().into());
                }
            }
            for_ever().await
        });
    }
    let mut seen = run(seen, cluster);
    seen.sort_unstable();
    assert_eq!(seen, ["alice", "no"]);
}

#[test]
fn broadcasts_have_one_order_by_stamp_and_sender() {
    let seen: Seen<Vec<String>> = kept();
    let mut cluster = Cluster::new(2);
    for number in 0..3 {
        cluster.spawn(&format!("m{number}"), move |cluster| async move {
            let mut news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
            cluster.sleep(Duration::from_secs(10)).await;
            for round in 0..5 {
                cluster.broadcast(&NEWS, &format!("m{number}/{round}"))?;
                cluster.sleep(Duration::from_millis(3)).await;
            }
            let mut all: Vec<(Stamp, _, String)> = Vec::new();
            while all.len() < 15 {
                let received = news.receive().await.expect("it runs");
                all.push((received.stamp.expect("a broadcast"), received.from, received.value?));
            }
            all.sort();
            seen.lock().expect("no panic").push(all.into_iter().map(|(.., text)| text).collect());
            for_ever().await
        });
    }
    let seen = run(seen, cluster);
    assert_eq!((seen.len(), seen[0].len()), (3, 15));
    assert!(seen[0] == seen[1] && seen[0] == seen[2], "{seen:?}");
}

#[test]
fn a_topic_with_two_types_gives_errors_that_name_them_and_a_remedy() {
    const NUMBERS: Topic<(u64, u64), u64> = Topic::new("who/asks");
    const LISTS: Topic<Vec<String>> = Topic::new("news");

    let seen: Seen<String> = kept();
    let mut cluster = Cluster::new(3);
    cluster.spawn("server", |cluster| async move {
        cluster.serve(&NUMBERS, 4, |(a, b), _request| async move { Ok(a + b) })?;
        for_ever().await
    });
    cluster.spawn("client", move |cluster| async move {
        let mut lists = cluster.subscribe(&[&LISTS], SubscribeOptions::new())?;
        let fault = cluster.ask(Dest::Any, &WHO, &()).await.expect_err("the types differ");
        assert_eq!(fault.kind(), CallErrorKind::CodecError);
        seen.lock().expect("no panic").push(fault.to_string());
        cluster.broadcast(&NEWS, &"text".into())?;
        let Err(Loss::Unreadable { error, .. }) = lists.receive().await.expect("it runs").value else {
            panic!("the types differ")
        };
        seen.lock().expect("no panic").push(error.to_string());
        for_ever().await
    });
    let seen = run(seen, cluster);
    assert_eq!(seen.len(), 2);
    for (text, expected) in
        seen.iter().zip(["it is no (u64, u64): its sender has ()", "it is no alloc::vec::Vec<"])
    {
        assert!(
            text.contains(expected) && text.ends_with("give other types a topic of another name"),
            "{text}"
        );
    }
}

#[test]
fn setting_the_same_value_again_is_not_an_event() {
    let seen: Seen<String> = kept();
    let mut cluster = Cluster::new(4);
    cluster.spawn("writer", |cluster| async move {
        for _ in 0..20 {
            cluster.set("load", "5")?;
            cluster.sleep(Duration::from_secs(1)).await;
        }
        for_ever().await
    });
    cluster.spawn_with_events("reader", move |_cluster, mut events| async move {
        while let Some(event) = events.next().await {
            if !event.is_internal() {
                seen.lock().expect("no panic").push(event.to_string());
            }
        }
        Ok(())
    });
    let seen = run(seen, cluster);
    assert_eq!(seen.iter().filter(|text| text.contains("load")).collect::<Vec<_>>(), ["writer set load = 5"]);
    assert!(!seen.iter().any(|text| text.contains("topic")), "{seen:?}");
}

#[test]
fn metrics_have_the_counters_of_membership_messages_and_sockets() {
    let seen: Seen<String> = kept();
    let mut cluster = Cluster::new(5);
    cluster.spawn("alice", move |cluster| async move {
        seen.lock().expect("no panic").push(cluster.metrics());
        for_ever().await
    });
    let metrics = run(seen, cluster).remove(0);
    for line in [
        "swim_members{state=\"alive\"} 1\n",
        "swim_messaging_total{event=\"messages_sent\"} 0\n",
        "swim_streams_total{outcome=\"opened\"} 0\n",
    ] {
        assert!(metrics.contains(line), "{metrics}");
    }
}

#[test]
fn events_are_lines_of_a_log_and_a_failure_is_a_warning() {
    let (log, writer) = std::io::pipe().expect("a pipe");
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(writer));
    let logging = subscriber.finish().set_default();
    let mut cluster = Cluster::new(6);
    cluster.spawn_with_events("alice", |_cluster, events| async move {
        events.log().await;
        Ok(())
    });
    let bob = cluster.spawn("bob", |_cluster| for_ever());
    cluster.run_for(Duration::from_secs(5));
    cluster.crash(bob);
    cluster.run_for(Duration::from_secs(60));
    drop(logging);
    let text = std::io::read_to_string(log).expect("text");
    let of_bob: Vec<&str> = text.lines().filter(|line| line.contains(": bob (")).collect();
    assert!(of_bob.first().is_some_and(|line| line.contains("INFO") && line.ends_with("joined")), "{text}");
    assert!(of_bob.last().is_some_and(|line| line.contains("WARN") && line.contains("failed")), "{text}");
}

#[test]
fn a_warning_about_messages_names_its_subject_and_its_member() {
    const NUMBER: Topic<u8> = Topic::new("number");
    let (log, writer) = std::io::pipe().expect("a pipe");
    let logging =
        tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(writer)).finish().set_default();
    let mut cluster = Cluster::new(6);
    cluster.spawn("alice", |cluster| async move {
        let mut requests = cluster.requests(&NUMBER, SubscribeOptions::new())?;
        cluster.tell(Dest::Any, &NUMBER, &1)?;
        // As a `Stream`.
        let request = std::future::poll_fn(|cx| Stream::poll_next(Pin::new(&mut requests), cx)).await;
        request.ok_or("no request")?.answer(Err("broken".into()));
        for_ever().await
    });
    cluster.run_for(Duration::from_secs(10));
    drop(logging);
    let text = std::io::read_to_string(log).expect("text");
    let warning = text.lines().find(|line| line.contains("broken")).unwrap_or_default();
    assert!(warning.contains("WARN swim_driver::talk: ") && warning.ends_with(r#"member="alice""#), "{text}");
}

#[test]
fn lost_messages_to_a_served_topic_are_a_warning_each_time_their_number_gains_a_digit() {
    const JOBS: Topic<u32> = Topic::new("jobs");
    let (log, writer) = std::io::pipe().expect("a pipe");
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(writer));
    let logging = subscriber.finish().set_default();
    let mut cluster = Cluster::new(8);
    cluster.spawn("alice", |cluster| async move {
        let mut requests = cluster
            .requests(&JOBS, SubscribeOptions::new().max_messages(1).when_full(WhenFull::DropOldest))?;
        // The inbox holds one of two messages, so each round is a loss of its own.
        for job in 0..120 {
            cluster.tell(Dest::All, &JOBS, &job)?;
            cluster.tell(Dest::All, &JOBS, &job)?;
            requests.next().await.expect("it runs").answer(Ok(()));
        }
        for_ever().await
    });
    cluster.run_for(Duration::from_secs(10));
    drop(logging);
    let text = std::io::read_to_string(log).expect("text");
    let totals = text.lines().filter_map(|line| line.split_once(" so far: the inbox"));
    let totals: Vec<&str> = totals.filter_map(|(before, _)| before.rsplit(' ').next()).collect();
    assert_eq!(totals, ["1", "10", "100"], "{text}");
}

#[test]
fn a_member_can_end_at_any_moment_while_it_flushes_or_uses_locks() {
    const NAMES: [&str; 3] = ["alice", "bob", "carol"];
    check(0..depth::pick([1, 24]), |cluster| {
        // They outlive their members.
        let leases = Arc::new(Mutex::new(Vec::new()));
        let mut rng = Rng::new(cluster.seed());
        let nodes = NAMES.map(|name| {
            let (lifetime, leases) = (rng.duration(&(secs(1)..=secs(5))), Arc::clone(&leases));
            cluster.spawn(name, move |cluster| {
                let leases = Arc::clone(&leases);
                async move {
                    let locks = cluster.locks(LockConfig::new(NAMES).lease(secs(1)))?;
                    let _news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
                    let mut states = cluster.watch_states("");
                    let keep = async {
                        if let Ok(lease) = locks.lock(name).await {
                            leases.lock().expect("no panic").push(lease);
                        }
                    };
                    let send = async {
                        while cluster.broadcast(&NEWS, &name.into()).is_ok() {
                            let _ = tokio::join!(
                                cluster.flush(secs(5)),
                                locks.list(),
                                cluster.sleep(secs(1) / 10)
                            );
                        }
                    };
                    let leave = async {
                        cluster.sleep(lifetime).await;
                        cluster.leave().await
                    };
                    let lead = locks.run("leader", async |lease| lease.lost().await);
                    let _ = tokio::join!(keep, send, leave, lead, cluster.joined(), states.next());
                    Ok(())
                }
            })
        });
        for _ in 0..4 {
            cluster.run_for(rng.duration(&(secs(0)..=secs(3))));
            let node = nodes[rng.index(nodes.len())];
            if rng.chance(0.3) {
                cluster.crash(node);
            } else {
                cluster.restart(node);
            }
            leases.lock().expect("no panic").retain(|_| rng.chance(0.5));
        }
        cluster.run_for(rng.duration(&(secs(0)..=secs(3))));
    });
}
