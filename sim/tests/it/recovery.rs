//! Scenarios of the search: latecomers, copies of nodes, and the recovery from all faults.

use std::cell::RefCell;
use std::rc::Rc;

use sim::{Call, NodeId, Step};
use swim_core::{Addr, Fact, Instant, Node};

use crate::scenarios::run;

/// When a node started, and the senders of its datagrams.
#[derive(Default)]
struct Diary {
    starts: Vec<u64>,
    received: Vec<(u64, Addr)>,
}

fn diary_of(node: NodeId, text: &str) -> Diary {
    let diary = Rc::new(RefCell::new(Diary::default()));
    let writer = Rc::clone(&diary);
    let seconds = |now: Instant| now.as_nanos() / 1_000_000_000;
    let watch = move |step: &Step<'_, Node>| {
        match step.call {
            Call::Start if step.node == node => writer.borrow_mut().starts.push(seconds(step.now)),
            Call::Datagram { from, .. } if step.node == node => {
                writer.borrow_mut().received.push((seconds(step.now), (*from).clone()));
            }
            _ => {}
        }
        Ok(())
    };
    run(1, text, vec![Box::new(watch)]);
    diary.take()
}

#[test]
fn a_latecomer_receives_nothing_before_its_first_start() {
    let diary = diary_of(
        NodeId(2),
        "cluster 3 with latecomers 1\nrun 10 s\nat 30 s restart n2\nexpect agreement within 10 s",
    );
    assert_eq!(diary.starts, [41]);
    assert!(diary.received.iter().all(|(at, _)| *at >= 41));
}

#[test]
fn a_node_that_joins_again_does_not_use_itself_as_a_seed() {
    let joins = Rc::new(RefCell::new(Vec::new()));
    let writer = Rc::clone(&joins);
    let watch = move |step: &Step<'_, Node>| {
        for event in step.events.iter().filter(|_| step.node == NodeId(1)) {
            if let Fact::HasJoined { seed } = &event.fact {
                writer.borrow_mut().push(seed.to_string());
            }
        }
        Ok(())
    };
    run(1, "cluster 3\nrun 30 s\njoin n1 through n0, n1\nrun 5 s", vec![Box::new(watch)]);
    assert!(matches!(joins.take().as_slice(), [_, again, ..] if again != "10.0.0.2:7946"));
}

#[test]
fn an_unplugged_host_receives_nothing_until_it_is_plugged_in() {
    let diary =
        diary_of(NodeId(1), "cluster 3\nrun 5 s\nvanish n1\nat 20 s restart n1\nat 30 s rejoin n1\nrun 10 s");
    assert!(diary.received.iter().all(|(at, _)| *at <= 6 || *at >= 36));
    assert!(diary.received.iter().any(|(at, _)| *at >= 36));
}

#[test]
fn a_copy_of_a_disk_takes_or_loses_the_name_of_its_original_and_all_recovers_after_it() {
    let text =
        "cluster 3\nexpect meeting\nclone n1\nrun 1 min\nexpect recovery of n0, n1 for 30 s\nexpect shutdown";
    assert!(run(1, text, Vec::new()).marks.contains("event: name conflict"));
}

#[test]
fn a_command_behind_a_time_happens_if_it_can() {
    let text = "cluster 3\nrun 10 s\nat 5 s crash n2\nat 5 s crash n2\nat 6 s set n2 role = db\nat 7 s replay 5\n\
                expect n0, n1 believe n2 dead within 30 s";
    run(1, text, Vec::new());
}

#[depth::large_test]
fn a_recovery_ends_the_faults_of_members_that_exchange_messages() {
    for (fault, messages) in [
        ("isolate n0", "broadcast n0 20 of 1 KB"),
        ("streams reset 20 %", "publish n0 100 of 1 KB"),
        ("partition n0 | n1 for 10 min", "store n0 20 of 1 KB"),
    ] {
        let text = format!(
            "cluster 3 with inbox waits\nrun 10 s\nat 0 s {fault}\nat 1 s {messages}\nexpect recovery"
        );
        run(1, &text, Vec::new());
    }
}

#[test]
fn members_that_exchange_messages_recover_too() {
    let text = "cluster 3 with inbox waits\nrun 10 s\nat 0 s publish n0 1000 of 1 KB\nat 1 s bounce n1 down 3 s\n\
                at 2 s slow n2 by 5 ms\nexpect recovery";
    run(1, text, Vec::new());
}

#[test]
fn the_laws_see_the_input_that_ends_the_last_job_of_a_leaving_member() {
    let text = "cluster 2\nat 0 ms leave n0 with a job of 1 s\nat 0 ms bounce n1 down 0 ms\nexpect recovery";
    run(1, text, Vec::new());
}
