//! Messages and calls to more members than there are links.

use sim::{Cluster, NodeId};
use swim_talk::{CallEvent, CallOptions, Dest, TalkConfig};

use crate::app::{App, Apps as _, ECHO, NEWS, cluster_of, ms, run};
use crate::lifetime::flush;

fn with_links(size: usize, max_links: usize) -> (Cluster<App>, Vec<NodeId>) {
    let mut config = TalkConfig::default();
    config.max_links = max_links;
    let (cluster, nodes, _) = cluster_of(1, size, config);
    (cluster, nodes)
}

/// Sends a message and a call to all, and expects them to be complete within so many milliseconds.
fn reach_all(size: usize, max_links: usize, millis: u64) {
    let (mut cluster, nodes) = with_links(size, max_links);
    assert_eq!(cluster.tell(nodes[0], Dest::All, NEWS, "news".into()), Ok(size - 1));
    let call = cluster.ask(nodes[0], Dest::All, ECHO, "call", CallOptions::new());
    for _ in 0..millis / 5 {
        run(&mut cluster, ms(5));
        // Links that close count until their peers have responded.
        let streams = cluster.streams(nodes[0]);
        assert!(streams <= 2 * max_links + 16, "{streams} connections");
    }
    let reached = nodes.iter().filter(|&&node| cluster.app(node).bodies() == ["news"]).count();
    let replies = &cluster.app(nodes[0]).replies[&call];
    let answers = replies.iter().filter(|(_, reply)| matches!(reply, CallEvent::Answer { .. })).count();
    assert_eq!((reached, answers), (size - 1, size - 1));
}

#[test]
fn a_message_and_a_call_reach_four_times_as_many_members_as_there_are_links() {
    reach_all(33, 8, 3_000);
}

#[depth::large_test]
fn a_message_and_a_call_reach_a_thousand_members_within_a_second() {
    reach_all(1_001, 512, 1_000);
}

/// Returns the most memory that the sender of a long message and a long call to all has, at a few times, in bytes.
fn memory_of_sender(size: usize, max_links: usize) -> i64 {
    let after = |millis| {
        let (mut cluster, nodes) = with_links(size, max_links);
        let body = "x".repeat(200_000);
        assert_eq!(cluster.tell(nodes[0], Dest::All, NEWS, body.clone().into()), Ok(size - 1));
        cluster.ask(nodes[0], Dest::All, ECHO, body, CallOptions::new());
        run(&mut cluster, ms(millis));
        let sender = cluster.vanish(nodes[0]).map(|app| app.talk);
        -allocation_counter::measure(|| drop(sender)).bytes_current
    };
    [0, 4, 8].into_iter().map(after).max().unwrap()
}

#[test]
fn a_sender_keeps_one_copy_of_a_message_and_a_call_for_all_members() {
    let bytes = memory_of_sender(33, 8);
    assert!((400_000..3_000_000).contains(&bytes), "{bytes} bytes");
}

#[depth::large_test]
fn a_message_and_a_call_to_a_thousand_members_take_a_tenth_of_their_copies_in_memory() {
    let bytes = memory_of_sender(1_001, 512);
    assert!(bytes < 40_000_000, "{bytes} bytes");
}

#[test]
fn a_steady_feed_to_more_members_than_there_are_links_arrives_whole_and_in_order() {
    let (mut cluster, nodes) = with_links(21, 8);
    let bodies: Vec<String> = (0..200).map(|number| format!("{number}")).collect();
    for body in &bodies {
        assert_eq!(cluster.tell(nodes[0], Dest::All, NEWS, body.clone().into()), Ok(20));
        run(&mut cluster, ms(20));
    }
    assert_eq!(flush(&mut cluster, nodes[0], ms(10_000)).1, Ok(()));
    for &node in &nodes[1..] {
        assert_eq!(cluster.app(node).bodies(), bodies);
    }
}
