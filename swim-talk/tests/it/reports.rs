//! Which losses a flush and a leave report, and for how long.

use sim::{Cluster, Link, NodeId};
use swim_talk::{Dest, SubscribeOptions};

use crate::app::{App, Apps as _, NEWS, addr, cluster, member, ms, run, run_until_whole};
use crate::lifetime::{flush, leave};

/// Starts a member that sends while its seeds are unreachable, and joins them afterwards.
fn join_late(send: impl FnOnce(&mut Cluster<App>, NodeId)) -> (Cluster<App>, Vec<NodeId>, NodeId) {
    let (mut cluster, nodes, runs) = cluster(1, 2);
    let batch = cluster.add(addr(9), |seed, now| member(9, 1, false, &runs, seed, now));
    cluster.network.isolate(batch);
    send(&mut cluster, batch);
    run(&mut cluster, ms(8_000));
    cluster.network.rejoin(batch);
    run_until_whole(&mut cluster, 3);
    run(&mut cluster, ms(52_000));
    (cluster, nodes, batch)
}

fn publish(cluster: &mut Cluster<App>, node: NodeId) {
    cluster.tell(node, Dest::All, NEWS, "lost".into()).unwrap();
}

#[test]
fn the_first_flush_fails_a_minute_after_messages_were_sent_without_a_seed() {
    let (mut cluster, nodes, batch) = join_late(publish);
    assert!(cluster.app(nodes[1]).bodies().is_empty());
    assert_eq!(flush(&mut cluster, batch, ms(1_000)).1.map_err(|error| error.unsent), Err(1));
    assert_eq!(flush(&mut cluster, batch, ms(1_000)).1, Ok(()));
    assert_eq!(leave(&mut cluster, batch, None).1, None);
}

#[test]
fn a_leave_fails_a_minute_after_messages_were_sent_without_a_seed() {
    let (mut cluster, _, batch) = join_late(publish);
    assert_eq!(leave(&mut cluster, batch, None).1.map(|error| error.unsent), Some(1));
}

#[depth::large_test]
fn hours_after_messages_were_sent_without_a_seed_only_a_flush_fails() {
    for flushes in [false, true] {
        let (mut cluster, _, service) = join_late(publish);
        run(&mut cluster, ms(7_200_000));
        cluster.tell(service, Dest::All, NEWS, "last".into()).unwrap();
        // It ends during the leave.
        let open = flushes.then(|| cluster.with(service, |app, now| app.talk.flush(now, ms(1_000))).unwrap());
        assert_eq!(leave(&mut cluster, service, None).1, None);
        if let Some(open) = open {
            let result = cluster.with(service, |app, _| app.talk.poll_flush(open)).flatten().unwrap();
            assert_eq!(result.map_err(|error| error.unsent), Err(1));
        }
    }
}

#[test]
fn a_broadcast_without_a_seed_is_fetched_and_fails_no_flush_a_minute_later() {
    let (mut cluster, nodes, batch) = join_late(|cluster, node| {
        cluster.with(node, |app, now| app.talk.broadcast(now, NEWS, "early".into())).unwrap().unwrap();
    });
    assert_eq!(cluster.app(nodes[1]).bodies(), ["early"]);
    assert_eq!(flush(&mut cluster, batch, ms(1_000)).1, Ok(()));
}

#[depth::large_test]
fn a_member_that_broadcasts_and_leaves_while_another_joins_reports_no_loss() {
    let mut failed = Vec::new();
    for seed in 0..60 {
        let (mut cluster, nodes, runs) = cluster(seed, 3);
        cluster.network.set_links(Link { latency: ms(100)..=ms(100), loss: 0.0 });
        // The new member also fetches broadcasts of others.
        cluster.with(nodes[1], |app, now| app.talk.broadcast(now, NEWS, "other".into())).unwrap().unwrap();
        run(&mut cluster, ms(1_000));
        let new = cluster.add(addr(3), |seed, now| member(3, 1, false, &runs, seed, now));
        cluster.open(new, &[NEWS], SubscribeOptions::new().replay());
        run(&mut cluster, ms(seed * 20));
        cluster.with(nodes[2], |app, now| app.talk.broadcast(now, NEWS, "last".into())).unwrap().unwrap();
        if let Some(error) = leave(&mut cluster, nodes[2], None).1 {
            failed.push((seed, error.to_string()));
        }
        cluster.crash(nodes[2]);
        run(&mut cluster, ms(10_000));
        for node in [nodes[1], new] {
            assert_eq!(cluster.app(node).bodies().len(), 2, "seed {seed}");
        }
    }
    assert_eq!(failed, []);
}

#[test]
fn a_lost_response_to_a_fetch_does_not_fail_the_flush_of_a_member_that_has_sent_nothing() {
    let (mut cluster, nodes, runs) = cluster(2, 2);
    let body = vec![0; 60_000].into();
    cluster.with(nodes[1], |app, now| app.talk.broadcast(now, NEWS, body)).unwrap().unwrap();
    assert_eq!(leave(&mut cluster, nodes[1], None).1, None);
    cluster.crash(nodes[1]);
    cluster.network.set_stream_bandwidth(Some(10_000));
    let sent = |cluster: &Cluster<App>| cluster.app(nodes[0]).talk.stats().messages_sent;
    let before = sent(&cluster);
    let new = cluster.add(addr(2), |seed, now| member(2, 1, false, &runs, seed, now));
    assert!(cluster.run_until(cluster.now() + ms(10_000), |cluster| sent(cluster) > before).is_some());
    cluster.reset_streams(new);
    run(&mut cluster, ms(100));
    assert_eq!(flush(&mut cluster, nodes[0], ms(1_000)).1, Ok(()));
}
