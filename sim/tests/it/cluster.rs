//! The engine: nodes start, crash and restart, checkers see every call, and a seed determines the run.

use std::cell::Cell;
use std::rc::Rc;

use sim::{Broken, Call, Cluster, Flush, Link, Step, TraceHash, Verdict};
use swim_core::Instant;

use crate::toy::{Received, Toy, addr, busy, idle, ms, texts, toys};

#[test]
fn a_command_takes_effect_at_once_and_its_output_arrives_later() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.with(a, |toy, _| toy.send(addr(1), "hello"));
    assert!(texts(&cluster, b).is_empty());
    cluster.run_for(ms(2));
    let event = Received::Datagram { from: addr(0), text: "hello".into() };
    assert_eq!(cluster.events().iter().map(|seen| &seen.event).collect::<Vec<_>>(), [&event]);
}

#[test]
fn a_crashed_node_receives_nothing_until_its_restart() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.with(a, |toy, _| toy.send(addr(1), "hello"));
    assert!(cluster.crash(b).is_some());
    assert!(cluster.crash(b).is_none());
    cluster.run_for(ms(10));
    assert!(texts(&cluster, b).is_empty());
    assert!(cluster.with(b, |_, _| ()).is_none());
    assert_eq!(cluster.network.traffic().unheard, 1);
    cluster.restart(b, Toy::idle);
    cluster.with(a, |toy, _| toy.send(addr(1), "welcome"));
    cluster.run_for(ms(2));
    assert_eq!(texts(&cluster, b), ["welcome"]);
}

#[test]
fn the_timers_of_a_crashed_node_never_fire() {
    let mut cluster = busy(1, 3);
    cluster.run_for(ms(100));
    for node in cluster.machines().nodes() {
        cluster.crash(node);
    }
    let calls = cluster.calls();
    cluster.run_for(ms(1000));
    assert_eq!(cluster.calls(), calls);
}

#[test]
fn each_start_of_a_node_has_a_new_seed() {
    let mut cluster = Cluster::new(1);
    let mut seeds = Vec::new();
    let node = cluster.add(addr(0), |seed, now| {
        seeds.push(seed);
        Toy::idle(seed, now)
    });
    for _ in 0..2 {
        cluster.restart(node, |seed, now| {
            seeds.push(seed);
            Toy::idle(seed, now)
        });
    }
    assert!(seeds[0] != seeds[1] && seeds[1] != seeds[2] && seeds[0] != seeds[2]);
}

#[test]
fn scheduled_actions_run_at_their_time() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.at(Instant::ZERO + ms(50), move |cluster| {
        cluster.with(a, |toy, _| toy.send(addr(1), "on time"));
    });
    cluster.run_for(ms(49));
    assert!(texts(&cluster, b).is_empty());
    cluster.run_for(ms(3));
    assert_eq!(texts(&cluster, b), ["on time"]);
}

#[test]
fn run_until_returns_the_time_of_the_condition() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.with(a, |toy, _| toy.send(addr(1), "hello"));
    let received = cluster.run_until(Instant::ZERO + ms(5), |cluster| !texts(cluster, b).is_empty());
    assert_eq!(received, Some(cluster.events()[0].at));
    let deadline = Instant::ZERO + ms(9);
    assert_eq!(cluster.run_until(deadline, |_| false), None);
    assert_eq!(cluster.now(), deadline);
}

#[test]
fn events_wait_while_the_application_takes_none() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.set_listening(b, false);
    cluster.with(a, |toy, _| toy.send(addr(1), "hello"));
    cluster.run_for(ms(2));
    assert!(texts(&cluster, b).is_empty());
    cluster.set_listening(b, true);
    assert_eq!(texts(&cluster, b), ["hello"]);
}

#[test]
fn a_datagram_can_be_injected_from_any_address() {
    let (mut cluster, [a]) = idle(1);
    cluster.inject(addr(99), a, b"boo");
    cluster.run_for(ms(0));
    assert_eq!(cluster.events()[0].event, Received::Datagram { from: addr(99), text: "boo".into() });
}

#[test]
fn checkers_see_events_that_are_not_kept() {
    let (mut cluster, [a, _]) = idle(1);
    let seen = Rc::new(Cell::new(0));
    let counter = Rc::clone(&seen);
    cluster.watch(move |step: &sim::Step<'_, Toy>| {
        counter.set(counter.get() + step.events.len());
        Ok(())
    });
    cluster.keep_events(false);
    cluster.with(a, |toy, _| toy.send(addr(1), "hello"));
    cluster.run_for(ms(2));
    assert_eq!((seen.get(), cluster.events().len()), (1, 0));
}

#[test]
fn a_violation_stops_the_run_at_that_call() {
    let mut cluster = busy(5, 3);
    cluster.watch(|step: &Step<'_, Toy>| match step.call {
        Call::Datagram { bytes, .. } if step.now.as_nanos() > 30_000_000 => {
            Err(Broken { rule: "time", text: format!("{} bytes", bytes.len()) })
        }
        _ => Ok(()),
    });
    cluster.run_for(ms(1000));
    let violation = cluster.violation().expect("no violation").clone();
    assert_eq!((violation.rule, violation.seed), ("time", 5.into()));
    assert_eq!(violation.time, cluster.now());
    let hash = cluster.trace_hash();
    cluster.run_for(ms(1000));
    assert_eq!(cluster.trace_hash(), hash);
}

#[test]
fn an_explanation_has_the_seed_and_the_last_calls_of_the_node() {
    let (mut cluster, [a, _]) = idle(77);
    cluster.watch(|step: &Step<'_, Toy>| match step.events {
        [] => Ok(()),
        _ => Err(Broken { rule: "no events", text: "an event".into() }),
    });
    cluster.with(a, |toy, _| toy.send(addr(1), "psst"));
    cluster.run_for(ms(10));
    let text = cluster.explain().expect("no violation");
    for part in ["no events broken by n1 at 0.00", "seed 77: an event", "datagram of 4 bytes", "psst"] {
        assert!(text.contains(part), "no {part:?} in:\n{text}");
    }
}

#[test]
fn checkers_see_the_received_bytes_and_the_machine_after_the_call() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.watch(move |step: &Step<'_, Toy>| {
        assert!(step.machines.get(b).is_some() || step.node == a);
        match step.call {
            Call::Datagram { bytes: b"hello", .. } => Err(Broken { rule: "seen", text: String::new() }),
            _ => Ok(()),
        }
    });
    cluster.with(a, |toy, _| toy.send(addr(1), "hello"));
    cluster.run_for(ms(10));
    assert_eq!(cluster.violation().map(|violation| violation.rule), Some("seen"));
}

#[test]
fn a_deadline_that_never_moves_is_a_violation() {
    let (mut cluster, [node]) = toys(1, Toy::stuck);
    cluster.run_for(ms(10));
    let violation = cluster.violation().expect("no violation");
    assert_eq!((violation.rule, violation.node), ("S10", node));
}

#[test]
fn a_deadline_that_never_moves_is_a_violation_with_a_driver_that_batches() {
    let (mut cluster, [node]) = idle(1);
    cluster.set_flush(node, Flush::WhenWoken { at_most: Some(4) });
    cluster.restart(node, Toy::stuck);
    cluster.run_for(ms(10));
    assert_eq!(cluster.violation().map(|violation| violation.rule), Some("S10"));
}

#[depth::large_test]
fn a_machine_with_endless_output_violates_the_contract() {
    let (mut cluster, [node]) = idle(1);
    cluster.with(node, |toy, _| toy.send_endlessly());
    let violation = cluster.violation().expect("no violation");
    assert_eq!(violation.text, "one call has outputs of more than 268435456 bytes");
}

#[test]
fn a_machine_that_sends_after_its_end_violates_the_contract() {
    let (mut cluster, [node]) = idle(1);
    cluster.with(node, |toy, _| toy.end());
    assert_eq!(cluster.violation(), None);
    cluster.with(node, |toy, _| toy.send(addr(0), "to myself"));
    let violation = cluster.violation().expect("no violation");
    assert_eq!(violation.text, "continues after it had no deadline, at which its driver ends it");
}

#[depth::large_test]
fn machines_that_answer_each_other_without_delay_violate_the_contract() {
    let (mut cluster, [a, _]) = toys(1, Toy::echo);
    cluster.network.set_links(Link { latency: ms(0)..=ms(0), loss: 0.0 });
    cluster.with(a, |toy, _| toy.send(addr(1), "hello"));
    cluster.run_for(ms(10));
    assert_eq!(cluster.violation().expect("no violation").text, "2000000 calls, and no time has passed");
}

/// A run with datagrams, streams, faults and restarts.
fn run(seed: u64) -> Cluster<Toy> {
    let mut cluster = busy(seed, 6);
    let nodes: Vec<_> = cluster.machines().nodes().collect();
    cluster.network.set_links(Link { loss: 0.1, ..Link::default() });
    cluster.network.add_rule(move |now: Instant, _, to, _: &[u8]| {
        if to == nodes[5] && now.as_nanos().is_multiple_of(3) {
            Verdict::Duplicate(ms(7))
        } else {
            Verdict::Pass
        }
    });
    cluster.run_for(ms(500));
    let nodes: Vec<_> = cluster.machines().nodes().collect();
    cluster.network.partition(&[&nodes[..2], &nodes[2..]]);
    cluster.crash(nodes[3]);
    cluster.run_for(ms(500));
    cluster.network.repair();
    cluster.restart(nodes[3], |seed, now| Toy::busy(seed, now, 6));
    cluster.run_for(ms(12_000));
    assert_eq!(cluster.violation(), None);
    cluster
}

#[depth::large_test]
fn a_seed_gives_the_same_run_on_every_thread() {
    let elsewhere = std::thread::spawn(|| {
        let run = run(1);
        (run.trace_hash(), run.events().to_vec())
    });
    let one = run(1);
    assert_eq!((one.trace_hash(), one.events().to_vec()), elsewhere.join().unwrap());
    assert!(one.calls() > 10_000, "only {} calls", one.calls());
}

#[depth::large_test]
fn different_seeds_give_different_runs() {
    assert_ne!(run(1).trace_hash(), run(2).trace_hash());
}

/// Changes only if a change of the simulator gives seeds other runs; mention that in the commit.
#[depth::large_test]
fn the_run_of_seed_1_never_changes() {
    assert_eq!(run(1).trace_hash(), TraceHash(0x8d01948c4339efad0d83d9d29fcea259));
}
