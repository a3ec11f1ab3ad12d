//! Messages that travel through a relay or a forwarder, because two members cannot connect or there are many receivers.

use sim::fault::{Firewall, Paths};
use sim::{Cluster, Link, NodeId};
use swim_talk::{Bytes, CallOptions, Delivery, Dest, Loss, SendError, SubscribeOptions, TopicId, WhenFull};

use crate::app::{App, Apps as _, ECHO, cluster, forwarding, id, member, ms, run};
use crate::lifetime::{flush, leave};

const TOPIC: TopicId = TopicId::new("test/relays", "raw");

/// Blocks the connections between two groups. Datagrams pass, so no member is suspected.
fn block(cluster: &mut Cluster<App>, some: &[NodeId], others: &[NodeId]) {
    cluster.network.add_rule(Firewall::datagrams_only(Paths::between(&[some.to_vec(), others.to_vec()])));
}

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

/// The dial for the call fails first, while the first messages still wait for theirs.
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

/// The relay still dials the receiver when the first sequence number and the message arrive.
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

/// Over two relays, later messages would overtake earlier ones.
#[test]
fn messages_and_calls_keep_the_relay_that_either_has_found() {
    for (calls_first, seed) in [(true, 1), (false, 2)] {
        let (mut cluster, nodes, _) = cluster(seed, 4);
        block(&mut cluster, &nodes[..1], &nodes[1..2]);
        for is_call in [calls_first, !calls_first] {
            if is_call {
                cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "call", CallOptions::new());
            } else {
                cluster.tell(nodes[0], Dest::One(id(1)), TOPIC, Bytes::new()).unwrap();
            }
            run(&mut cluster, ms(1_000));
        }
        run(&mut cluster, ms(4_000));
        let forwarded = [2, 3].map(|relay| cluster.app(nodes[relay]).talk.stats().messages_forwarded);
        assert!(matches!(forwarded, [0, (2..)] | [(2..), 0]), "{forwarded:?}");
    }
}

/// A relay that still dials looks like one behind which a handler is slow, and the other one may be out of reach.
#[test]
fn a_message_keeps_the_relay_of_a_call_that_has_no_response_yet() {
    let (mut cluster, nodes, _) = cluster(1, 4);
    subscribe(&mut cluster, &nodes[1..2], WhenFull::DropOldest);
    // The sender prefers a relay with a link.
    cluster.tell(nodes[0], Dest::One(id(2)), ECHO, Bytes::new()).unwrap();
    block(&mut cluster, &nodes[..1], &[nodes[1], nodes[3]]);
    cluster.network.set_link(nodes[2], nodes[1], Link { latency: ms(400)..=ms(400), loss: 0.0 });
    cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "call", CallOptions::new());
    run(&mut cluster, ms(700));
    cluster.tell(nodes[0], Dest::All, TOPIC, Bytes::new()).unwrap();
    run(&mut cluster, ms(5_500));
    assert_eq!(account(cluster.app(nodes[1])), (1, 0));
}

#[test]
fn the_only_relay_is_chosen_again_after_it_has_expired() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    subscribe(&mut cluster, &nodes[1..2], WhenFull::DropOldest);
    block(&mut cluster, &nodes[..1], &nodes[1..2]);
    cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "call", CallOptions::new());
    run(&mut cluster, ms(70_000));
    cluster.tell(nodes[0], Dest::One(id(1)), TOPIC, Bytes::new()).unwrap();
    run(&mut cluster, ms(10_000));
    assert_eq!(account(cluster.app(nodes[1])), (1, 0));
}

/// The publisher dials the subscriber again and again, for its broadcasts and to end the relay.
#[test]
fn a_failed_dial_does_not_open_the_window_of_a_subscriber_behind_a_relay() {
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
    assert_eq!(sent, 10, "one window");
    cluster.read(nodes[1]);
    run(&mut cluster, ms(5_000));
    assert_eq!(cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into()), Ok(1));
}

#[test]
fn a_subscriber_behind_a_relay_that_reads_nothing_is_skipped_after_about_30_s() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    subscribe(&mut cluster, &nodes[1..2], WhenFull::Wait);
    block(&mut cluster, &nodes[..1], &nodes[1..2]);
    cluster.with(nodes[1], |app, _| app.reads = false);
    while cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into()).is_ok() {}
    run(&mut cluster, ms(31_000));
    for second in 31..150 {
        let sent = cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into());
        assert_ne!(sent, Err(SendError::Full), "after {second} s");
        run(&mut cluster, ms(1_000));
    }
}

#[test]
fn a_publisher_without_a_relay_does_not_wait_for_messages_that_it_has_given_up() {
    let (mut cluster, nodes, _) = cluster(1, 2);
    subscribe(&mut cluster, &nodes[1..], WhenFull::Wait);
    block(&mut cluster, &nodes[..1], &nodes[1..]);
    while cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into()).is_ok() {}
    run(&mut cluster, ms(5_000));
    assert_eq!(cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 100_000].into()), Ok(1));
}

/// The first report of what was read waits for the dials. Those that follow their failure at once are not queued.
#[test]
fn a_subscriber_counts_the_reports_that_it_cannot_send() {
    let (mut cluster, nodes, _) = cluster(1, 2);
    subscribe(&mut cluster, &nodes[1..], WhenFull::Wait);
    cluster.with(nodes[1], |app, _| app.reads = false);
    while cluster.tell(nodes[0], Dest::All, TOPIC, vec![0; 10_000].into()).is_ok() {}
    // Until the links are closed as idle.
    run(&mut cluster, ms(65_000));
    block(&mut cluster, &nodes[..1], &nodes[1..]);
    let unsent = |cluster: &Cluster<App>| cluster.app(nodes[1]).talk.stats().protocol_messages_unsent;
    assert_eq!(unsent(&cluster), 0);
    let inbox = *cluster.app(nodes[1]).inboxes.last().unwrap();
    for _ in 0..100 {
        cluster.with(nodes[1], |app, now| app.talk.next_delivery(now, inbox));
        run(&mut cluster, ms(80));
    }
    assert!(unsent(&cluster) > 0);
}

#[test]
fn the_queues_of_several_members_fit_that_of_their_relay() {
    let (mut cluster, nodes, _) = cluster(1, 7);
    subscribe(&mut cluster, &nodes[2..], WhenFull::Wait);
    // The publisher prefers a relay with a link.
    cluster.tell(nodes[0], Dest::One(id(1)), ECHO, Bytes::new()).unwrap();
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
fn a_relay_logs_the_messages_that_it_loses_and_its_own_flush_succeeds() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    block(&mut cluster, &[nodes[0], nodes[2]], &nodes[1..2]);
    cluster.tell(nodes[0], Dest::One(id(1)), TOPIC, Bytes::new()).unwrap();
    run(&mut cluster, ms(10_000));
    assert_loss_is_logged(&mut cluster, nodes[2]);
    assert_eq!(flush(&mut cluster, nodes[2], ms(10_000)).1, Ok(()));
}

#[track_caller]
fn assert_loss_is_logged(cluster: &mut Cluster<App>, relay: NodeId) {
    assert!(cluster.app(relay).talk.stats().messages_lost > 0);
    let warning = cluster.with(relay, |app, _| app.talk.next_warning()).unwrap().unwrap();
    assert!(warning.starts_with("messages to \"m1\" may not have arrived"), "{warning}");
}

#[test]
fn a_relay_logs_the_messages_that_do_not_fit_its_queue() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    block(&mut cluster, &[nodes[0], nodes[2]], &nodes[1..2]);
    // The first message selects the relay, which then dials for 3.6 s.
    for (len, pause) in [(0, 4_000), (3 << 20, 500), (3 << 20, 500)] {
        cluster.tell(nodes[0], Dest::One(id(1)), TOPIC, vec![0; len].into()).unwrap();
        run(&mut cluster, ms(pause));
    }
    assert_eq!(cluster.app(nodes[2]).talk.stats().queues_full, 1);
    assert_loss_is_logged(&mut cluster, nodes[2]);
}

#[test]
fn a_relay_that_cannot_connect_to_the_receiver_passes_the_messages_on() {
    for blocked in [2, 3] {
        let (mut cluster, nodes, _) = cluster(1, 4);
        subscribe(&mut cluster, &nodes[1..2], WhenFull::Wait);
        // The sender prefers a relay with a link.
        cluster.tell(nodes[0], Dest::One(id(blocked)), ECHO, Bytes::new()).unwrap();
        block(&mut cluster, &[nodes[0], nodes[blocked]], &nodes[1..2]);
        for _ in 0..50 {
            cluster.tell(nodes[0], Dest::All, TOPIC, Bytes::new()).unwrap();
            run(&mut cluster, ms(300));
        }
        run(&mut cluster, ms(10_000));
        assert_eq!(account(cluster.app(nodes[1])), (50, 0), "m{blocked} is blocked");
    }
}

/// Only one member reaches the receiver, and the first relay does not reach the third candidate.
#[test]
fn a_relay_that_cannot_connect_to_the_next_one_tries_another() {
    for (unreached, gap) in [(3, 300), (4, 300), (3, 20), (4, 20)] {
        let (mut cluster, nodes, _) = cluster(1, 5);
        subscribe(&mut cluster, &nodes[1..2], WhenFull::Wait);
        // The sender has no other relay.
        block(&mut cluster, &[nodes[0]], &[nodes[1], nodes[3], nodes[4]]);
        block(&mut cluster, &[nodes[2]], &[nodes[1], nodes[unreached]]);
        cluster.tell(nodes[0], Dest::One(id(2)), ECHO, Bytes::new()).unwrap();
        for _ in 0..50 {
            cluster.tell(nodes[0], Dest::All, TOPIC, Bytes::new()).unwrap();
            run(&mut cluster, ms(gap));
        }
        run(&mut cluster, ms(30_000));
        assert_eq!(account(cluster.app(nodes[1])), (50, 0), "without m{unreached}, every {gap} ms");
    }
}

/// The leave begins while the relay dials a member that it cannot reach.
#[test]
fn a_relay_that_leaves_still_tries_another() {
    for (delay, within) in [(8_000, None), (10_000, None), (4_000, Some(ms(30_000)))] {
        let (mut cluster, nodes, _) = cluster(1, 5);
        subscribe(&mut cluster, &nodes[1..2], WhenFull::Wait);
        block(&mut cluster, &[nodes[0]], &[nodes[1], nodes[3], nodes[4]]);
        block(&mut cluster, &[nodes[2]], &[nodes[1], nodes[4]]);
        cluster.tell(nodes[0], Dest::One(id(2)), ECHO, Bytes::new()).unwrap();
        cluster.tell(nodes[0], Dest::All, TOPIC, Bytes::new()).unwrap();
        run(&mut cluster, ms(delay));
        assert_eq!(leave(&mut cluster, nodes[2], within).1, None, "after {delay} ms");
        run(&mut cluster, ms(40_000));
        assert_eq!(account(cluster.app(nodes[1])), (1, 0), "after {delay} ms");
    }
}

#[test]
fn a_forwarded_message_arrives_although_a_forwarder_cannot_connect() {
    let to = Dest::matching(&|_| true);
    for is_at_sender in [true, false] {
        let (mut cluster, nodes, _) = forwarding(1, 7, 4);
        subscribe(&mut cluster, &nodes[1..], WhenFull::DropOldest);
        cluster.tell(nodes[0], to, TOPIC, Bytes::new()).unwrap();
        // Until the links are closed as idle.
        run(&mut cluster, ms(65_000));
        let (forwarders, others): (Vec<NodeId>, Vec<NodeId>) =
            nodes[1..].iter().partition(|&&node| cluster.app(node).talk.stats().messages_forwarded > 0);
        if is_at_sender {
            block(&mut cluster, &nodes[..1], &forwarders[..1]);
        } else {
            block(&mut cluster, &forwarders, &others[..1]);
        }
        for _ in 0..20 {
            cluster.tell(nodes[0], to, TOPIC, Bytes::new()).unwrap();
            run(&mut cluster, ms(300));
        }
        run(&mut cluster, ms(15_000));
        for &node in &nodes[1..] {
            assert_eq!(account(cluster.app(node)), (21, 0), "at the sender: {is_at_sender}");
        }
    }
}

/// The relay still waits to dial again when the forwarder reaches the new process.
#[test]
fn messages_that_were_passed_on_do_not_follow_later_ones_after_a_restart() {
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

#[test]
fn a_message_that_no_member_can_deliver_is_given_up_once() {
    let (mut cluster, nodes, _) = cluster(1, 5);
    block(&mut cluster, &nodes[..4], &nodes[4..]);
    cluster.tell(nodes[0], Dest::One(id(4)), TOPIC, Bytes::new()).unwrap();
    run(&mut cluster, ms(20_000));
    let warnings =
        nodes.iter().filter_map(|&node| cluster.with(node, |app, _| app.talk.next_warning()).unwrap());
    assert_eq!(warnings.count(), 1);
    assert_eq!(cluster.app(nodes[0]).talk.stats().messages_forwarded, 0, "it does not return to its author");
}
