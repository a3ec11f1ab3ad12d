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
