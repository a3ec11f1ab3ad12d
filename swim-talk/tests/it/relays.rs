//! Messages that travel through a relay, because two members cannot connect, and messages to many receivers.

use sim::{Cluster, Link, NodeId};
use swim_talk::{Bytes, CallOptions, Delivery, Dest, Loss, SendError, SubscribeOptions, TopicId, WhenFull};

use crate::app::{App, Apps as _, ECHO, cluster, forwarding, id, member, ms, run};
use crate::lifetime::flush;
use crate::sessions::block;

const TOPIC: TopicId = TopicId::new("test/relays", "raw");

fn subscribe(cluster: &mut Cluster<App>, nodes: &[NodeId], when_full: WhenFull) {
    for &node in nodes {
        cluster.open(node, &[TOPIC], SubscribeOptions::new().when_full(when_full));
    }
    run(cluster, ms(2_000));
}

/// Returns the numbers of delivered and of missed messages.
fn account(app: &App) -> (usize, u64) {
    let missed = app.delivered.iter().map(|(_, delivery)| match delivery {
        Delivery::Lost(Loss::Missed { count, .. }) => *count,
        _ => 0,
    });
    (app.messages().count(), missed.sum())
}

#[test]
fn a_call_that_finds_a_relay_lets_no_message_overtake_the_queued_ones() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    subscribe(&mut cluster, &nodes[1..2], WhenFull::Wait);
    block(&mut cluster, &nodes[..1], &nodes[1..2]);
    cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "call", CallOptions::new());
    run(&mut cluster, ms(1_000));
    for _ in 0..50 {
        cluster.tell(nodes[0], Dest::All, TOPIC, Bytes::new()).unwrap();
        run(&mut cluster, ms(100));
    }
    run(&mut cluster, ms(5_000));
    assert_eq!(account(cluster.app(nodes[1])), (50, 0));
}

#[test]
fn a_message_that_fills_a_send_queue_crosses_a_relay() {
    for len in [(4 << 20) - 250, (4 << 20) - 150, 5_000_000] {
        let (mut cluster, nodes, _) = cluster(1, 3);
        subscribe(&mut cluster, &nodes[1..2], WhenFull::Wait);
        block(&mut cluster, &nodes[..1], &nodes[1..2]);
        cluster.network.set_link(nodes[2], nodes[1], Link { latency: ms(200)..=ms(200), loss: 0.0 });
        cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "call", CallOptions::new());
        run(&mut cluster, ms(1_000));
        cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; len].into()).unwrap();
        run(&mut cluster, ms(30_000));
        assert_eq!(account(cluster.app(nodes[1])), (1, 0), "{len} bytes");
    }
}

#[test]
fn the_only_relay_is_found_again_after_its_tunnel_has_closed() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    subscribe(&mut cluster, &nodes[1..2], WhenFull::DropOldest);
    block(&mut cluster, &nodes[..1], &nodes[1..2]);
    cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "call", CallOptions::new());
    run(&mut cluster, ms(70_000));
    cluster.tell(nodes[0], Dest::One(id(1)), TOPIC, Bytes::new()).unwrap();
    run(&mut cluster, ms(10_000));
    assert_eq!(account(cluster.app(nodes[1])), (1, 0));
}

#[test]
fn a_failed_dial_does_not_end_the_pause_of_a_subscriber_behind_a_relay() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    subscribe(&mut cluster, &nodes[1..2], WhenFull::Wait);
    block(&mut cluster, &nodes[..1], &nodes[1..2]);
    cluster.with(nodes[1], |app, _| app.reads = false);
    let mut sent = 0;
    for _ in 0..9 {
        while cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into()).is_ok() {
            sent += 1;
        }
        cluster.with(nodes[0], |app, now| app.talk.broadcast(now, ECHO, Bytes::new()).unwrap());
        run(&mut cluster, ms(1_000));
    }
    assert!((42..=86).contains(&sent), "{sent} messages exceed the inbox and one send queue");
    cluster.read(nodes[1]);
    run(&mut cluster, ms(5_000));
    assert_eq!(cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into()), Ok(1));
}

#[test]
fn a_subscriber_behind_a_relay_that_reads_nothing_is_skipped_after_about_10_s() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    subscribe(&mut cluster, &nodes[1..2], WhenFull::WaitWhileRead);
    block(&mut cluster, &nodes[..1], &nodes[1..2]);
    cluster.with(nodes[1], |app, _| app.reads = false);
    while cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into()).is_ok() {}
    run(&mut cluster, ms(13_000));
    for second in 13..50 {
        let sent = cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into());
        assert_ne!(sent, Err(SendError::Full), "after {second} s");
        run(&mut cluster, ms(1_000));
    }
}

#[test]
fn one_relay_carries_the_tunnels_to_several_members() {
    let (mut cluster, nodes, _) = cluster(1, 7);
    subscribe(&mut cluster, &nodes[2..], WhenFull::Wait);
    block(&mut cluster, &nodes[..1], &nodes[2..]);
    for _ in 0..10 {
        cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into()).unwrap();
    }
    assert_eq!(flush(&mut cluster, nodes[0], ms(10_000)).1, Ok(()));
    run(&mut cluster, ms(1_000));
    for &node in &nodes[2..] {
        assert_eq!(account(cluster.app(node)), (10, 0));
    }
}

/// Together they exceed the 64 MiB of all queues, but they share their memory.
#[test]
fn all_copies_of_a_long_message_are_queued() {
    let all = Dest::matching(&|_| true);
    for (size, to) in [(9, all), (13, all), (13, Dest::All)] {
        let (mut cluster, nodes, _) = forwarding(1, size, 8);
        subscribe(&mut cluster, &nodes[1..], WhenFull::DropOldest);
        assert_eq!(cluster.tell(nodes[0], to, TOPIC, vec![0; 16 << 20].into()), Ok(size - 1));
        assert_eq!(cluster.app(nodes[0]).talk.stats().queues_full, 0, "{size} members, {to:?}");
    }
}

#[test]
fn forwarded_messages_do_not_follow_later_ones_after_a_restart() {
    let (mut cluster, nodes, runs) = forwarding(1, 8, 4);
    subscribe(&mut cluster, &nodes[1..], WhenFull::DropOldest);
    let send = |cluster: &mut Cluster<App>, numbers: std::ops::Range<u8>| {
        for number in numbers {
            cluster.tell(nodes[0], Dest::matching(&|_| true), TOPIC, vec![number].into()).unwrap();
            run(cluster, ms(50));
        }
    };
    send(&mut cluster, 0..20);
    assert_eq!(cluster.app(nodes[2]).talk.stats().messages_forwarded, 0, "it is behind a forwarder");
    cluster.crash(nodes[2]);
    send(&mut cluster, 20..36);
    cluster.restart(nodes[2], |seed, now| member(2, 2, true, &runs, seed, now));
    cluster.open(nodes[2], &[TOPIC], SubscribeOptions::new());
    send(&mut cluster, 36..80);
    let bodies = cluster.app(nodes[2]).bodies();
    assert!(bodies.len() >= 40 && bodies.is_sorted(), "{bodies:?}");
}
