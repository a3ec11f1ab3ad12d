//! Flushes and leaves of a member without live peers: one that has lost them, and one that is rightly alone.

use std::time::Duration;

use sim::{Cluster, Kernel, NodeId};
use swim_core::{Config, Contact, JoinStatus, Membership as _, SeedList};
use swim_talk::{Bytes, StoreWrite};

use crate::app::{App, Apps as _, NEWS, Runs, addr, for_each_seed, id, member, ms, run, run_until_whole};
use crate::lifetime::{flush, leave, watching};
use crate::stores::{open, with_stores, write};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Item {
    Channel,
    KeyValue,
    Broadcast,
}

const ITEMS: [Item; 3] = [Item::Channel, Item::KeyValue, Item::Broadcast];

fn make(cluster: &mut Cluster<App>, node: NodeId, item: Item) {
    let value = Bytes::from_static(b"drain");
    match item {
        Item::Channel => {
            cluster.with(node, |app, now| app.talk.set_state(now, "mode", &value)).unwrap().unwrap();
        }
        Item::KeyValue => write(cluster, node, StoreWrite::new().set("mode", value)),
        Item::Broadcast => {
            cluster.with(node, |app, now| app.talk.broadcast(now, NEWS, value)).unwrap().unwrap();
        }
    }
}

fn run_until_alone(cluster: &mut Cluster<App>, node: NodeId) {
    let is_alone = |cluster: &Cluster<App>| cluster.app(node).talk.node().members().len() == 1;
    assert!(cluster.run_until(cluster.now() + ms(600_000), is_alone).is_some());
}

/// Returns the warning of a leave, with which the result of a handle is `false`.
fn warning_of_leave(cluster: &mut Cluster<App>, node: NodeId) -> Option<String> {
    leave(cluster, node, None);
    cluster.app(node).talk.leave_warning()
}

#[depth::large_test]
fn a_member_that_is_cut_off_neither_flushes_nor_leaves_with_success_in_any_order() {
    for_each_seed(36, |seed, rng| {
        let item = ITEMS[usize::try_from(seed).unwrap() % ITEMS.len()];
        let (mut cluster, nodes, _) = with_stores(seed, 2 + rng.index(4));
        let writer = nodes[rng.index(nodes.len())];
        let (is_late, flushes) = (rng.chance(0.5), rng.index(3));
        let pause = ms([0, 3_000, 45_000, 200_000][rng.index(4)]);
        println!("{item:?}, after the deaths: {is_late}, then {pause:?} and {flushes} flushes");
        cluster.network.isolate(writer);
        if is_late {
            run_until_alone(&mut cluster, writer);
        }
        make(&mut cluster, writer, item);
        run(&mut cluster, pause);
        for _ in 0..flushes {
            assert!(flush(&mut cluster, writer, ms(30_000)).1.is_err());
            // Until then, the loss of a broadcast is reported once, like any other.
            run_until_alone(&mut cluster, writer);
        }
        assert!(warning_of_leave(&mut cluster, writer).is_some());
    });
}

#[test]
fn the_error_of_a_member_without_peers_comes_at_once_and_names_the_cause() {
    for item in ITEMS {
        let (mut cluster, nodes, _) = with_stores(1, 3);
        cluster.network.isolate(nodes[2]);
        run_until_alone(&mut cluster, nodes[2]);
        make(&mut cluster, nodes[2], item);
        let (time, result) = flush(&mut cluster, nodes[2], ms(30_000));
        let error = result.unwrap_err();
        assert_eq!((time, error.has_lost_peers), (Duration::ZERO, true), "{item:?}");
        for text in [error.to_string(), warning_of_leave(&mut cluster, nodes[2]).unwrap()] {
            assert!(text.contains("all other members have failed"), "{item:?}: {text}");
        }
    }
}

#[depth::large_test]
fn a_write_does_not_grow_old_while_its_member_reaches_nobody() {
    for item in ITEMS {
        let (mut cluster, nodes, _) = with_stores(2, 48);
        cluster.network.isolate(nodes[2]);
        make(&mut cluster, nodes[2], item);
        run(&mut cluster, ms(70_000));
        assert!(cluster.app(nodes[2]).talk.node().members().len() > 1, "it still lists others as alive");
        assert!(flush(&mut cluster, nodes[2], ms(1_000)).1.is_err(), "{item:?}");
    }
}

#[depth::large_test]
fn a_member_stays_cut_off_after_it_has_forgotten_its_peers() {
    for item in ITEMS {
        let (mut cluster, nodes, _) = with_stores(3, 3);
        let mut config = Config::lan();
        config.tombstone = ms(120_000);
        cluster.with(nodes[2], |app, now| app.talk.reconfigure(now, config)).unwrap().unwrap();
        cluster.network.isolate(nodes[2]);
        run(&mut cluster, ms(300_000));
        assert_eq!(cluster.app(nodes[2]).talk.node().departed().count(), 0);
        make(&mut cluster, nodes[2], item);
        assert!(flush(&mut cluster, nodes[2], ms(1_000)).1.is_err(), "{item:?}");
    }
}

#[test]
fn a_flush_succeeds_again_once_the_peers_are_back() {
    for item in ITEMS {
        let (mut cluster, nodes, _) = with_stores(4, 3);
        cluster.network.isolate(nodes[2]);
        run_until_alone(&mut cluster, nodes[2]);
        make(&mut cluster, nodes[2], item);
        assert!(flush(&mut cluster, nodes[2], ms(1_000)).1.is_err(), "{item:?}");
        cluster.network.rejoin(nodes[2]);
        run_until_whole(&mut cluster, 3);
        run(&mut cluster, ms(5_000));
        assert_eq!(flush(&mut cluster, nodes[2], ms(5_000)).1, Ok(()), "{item:?}");
        assert_eq!(warning_of_leave(&mut cluster, nodes[2]), None, "{item:?}");
    }
}

#[test]
fn a_lone_survivor_has_no_error_for_what_has_arrived_before() {
    for_each_seed(12, |seed, rng| {
        let (mut cluster, nodes, _) = with_stores(seed, 3);
        for item in ITEMS.into_iter().filter(|_| rng.chance(0.7)) {
            make(&mut cluster, nodes[0], item);
        }
        if rng.chance(0.5) {
            assert_eq!(flush(&mut cluster, nodes[0], ms(5_000)).1, Ok(()));
        } else {
            run(&mut cluster, ms(65_000));
        }
        for &other in &nodes[1..] {
            cluster.crash(other);
        }
        run_until_alone(&mut cluster, nodes[0]);
        assert_eq!(flush(&mut cluster, nodes[0], ms(5_000)), (Duration::ZERO, Ok(())));
        assert_eq!(leave(&mut cluster, nodes[0], None), (Duration::ZERO, None));
        assert_eq!(cluster.app(nodes[0]).talk.leave_warning(), None);
    });
}

#[test]
fn the_first_member_and_the_last_one_flush_and_leave_at_once() {
    for size in [1, 2, 5] {
        let (mut cluster, nodes, _) = with_stores(5, size);
        let seeds = if size == 1 { SeedList::OnlySelf } else { SeedList::WithSelf };
        cluster.with(nodes[0], |app, now| app.talk.describe_seeds(now, seeds));
        for &other in &nodes[1..] {
            cluster.with(other, |app, now| app.talk.leave(now));
        }
        run_until_alone(&mut cluster, nodes[0]);
        run(&mut cluster, ms(5_000));
        for item in ITEMS {
            make(&mut cluster, nodes[0], item);
        }
        assert_eq!(flush(&mut cluster, nodes[0], ms(5_000)), (Duration::ZERO, Ok(())), "{size}");
        assert_eq!(leave(&mut cluster, nodes[0], None), (Duration::ZERO, None), "{size}");
        assert_eq!(cluster.app(nodes[0]).talk.leave_warning(), None, "{size}");
    }
}

/// Starts two members with stores that see each other exit.
fn watching_pair() -> (Cluster<App>, [NodeId; 2]) {
    let (mut cluster, runs) = (Cluster::new(6), Runs::default());
    cluster.network.set_kernel(Kernel::Linux);
    let nodes =
        [0, 1].map(|number| cluster.add(addr(number), |seed, now| watching(number, 1, &runs, seed, now)));
    open(&mut cluster, &nodes, &StoreWrite::new());
    run(&mut cluster, ms(10_000));
    (cluster, nodes)
}

#[test]
fn a_member_that_has_seen_its_only_peer_exit_flushes_its_later_writes_and_warns_at_its_leave() {
    for item in ITEMS {
        let (mut cluster, [survivor, peer]) = watching_pair();
        make(&mut cluster, survivor, item);
        run(&mut cluster, ms(5_000));
        cluster.crash(peer);
        run_until_alone(&mut cluster, survivor);
        for _ in 0..2 {
            make(&mut cluster, survivor, item);
            assert_eq!(cluster.app(survivor).talk.undelivered(), None, "{item:?}");
            assert_eq!(flush(&mut cluster, survivor, ms(5_000)), (Duration::ZERO, Ok(())), "{item:?}");
        }
        let warning = warning_of_leave(&mut cluster, survivor).unwrap();
        assert!(warning.contains("this one is the last") && !warning.contains("network"), "{warning}");
    }
}

#[test]
fn a_write_fails_one_flush_if_the_only_peer_has_exited_before_it_got_it() {
    for (item, is_open) in ITEMS.into_iter().flat_map(|item| [(item, true), (item, false)]) {
        let (mut cluster, [survivor, peer]) = watching_pair();
        cluster.crash(peer);
        make(&mut cluster, survivor, item);
        if !is_open {
            run(&mut cluster, ms(5_000));
        }
        assert!(flush(&mut cluster, survivor, ms(5_000)).1.is_err(), "{item:?}, {is_open}");
        run_until_alone(&mut cluster, survivor);
        assert_eq!(flush(&mut cluster, survivor, ms(5_000)).1, Ok(()), "{item:?}, {is_open}");
    }
}

#[test]
fn a_flush_that_is_open_at_the_exit_does_not_answer_for_a_later_write() {
    for item in [Item::Channel, Item::KeyValue] {
        let (mut cluster, [survivor, peer]) = watching_pair();
        cluster.crash(peer);
        make(&mut cluster, survivor, Item::KeyValue);
        cluster.with(survivor, |app, now| app.talk.flush(now, ms(5_000)));
        run(&mut cluster, ms(1));
        make(&mut cluster, survivor, item);
        run(&mut cluster, ms(5_000));
        assert!(flush(&mut cluster, survivor, ms(5_000)).1.is_err(), "{item:?}");
    }
}

#[test]
fn a_silent_peer_fails_each_flush_until_an_operator_dismisses_it() {
    for item in ITEMS {
        let (mut cluster, [survivor, peer]) = watching_pair();
        cluster.vanish(peer);
        run_until_alone(&mut cluster, survivor);
        for _ in 0..2 {
            make(&mut cluster, survivor, item);
            assert!(!flush(&mut cluster, survivor, ms(5_000)).1.unwrap_err().is_last_member, "{item:?}");
        }
        run(&mut cluster, ms(1_000));
        cluster.with(survivor, |app, now| app.talk.dismiss(now, id(1)));
        assert_eq!(cluster.app(survivor).talk.node().contact(), Contact::Last);
        make(&mut cluster, survivor, item);
        assert_eq!(flush(&mut cluster, survivor, ms(5_000)).1, Ok(()), "{item:?}");
    }
}

fn member_in(state: Contact) -> (Cluster<App>, NodeId) {
    if matches!(state, Contact::InContact | Contact::CutOff | Contact::Last) {
        let (mut cluster, [node, peer]) = watching_pair();
        if state == Contact::CutOff {
            cluster.network.isolate(node);
        } else if state == Contact::Last {
            leave(&mut cluster, peer, None);
        }
        return (cluster, node);
    }
    // The first two members are the seeds.
    let number = if state == Contact::Joining { 2 } else { 0 };
    let mut cluster = Cluster::new(7);
    let node = cluster.add(addr(number), |seed, now| member(number, 1, false, &Runs::default(), seed, now));
    if state == Contact::First {
        cluster.with(node, |app, now| app.talk.describe_seeds(now, SeedList::OnlySelf));
    }
    open(&mut cluster, &[node], &StoreWrite::new());
    (cluster, node)
}

#[test]
fn a_member_answers_in_each_state_as_the_reference_says() {
    use Contact::{CutOff, First, InContact, Joining, Last, PresumedFirst};

    let page = include_str!("../../../docs/members.md");
    for (column, state) in [Joining, First, PresumedFirst, InContact, CutOff, Last].into_iter().enumerate() {
        let cell = |row| {
            page.lines().find(|line| line.starts_with(row)).unwrap().split('|').nth(column + 2).unwrap()
        };
        let says_yes = |row| cell(row).contains("true") || cell(row).contains("succeeds");
        assert_eq!(cell("| answer"), format!(" `{state:?}` "));
        assert_eq!(state.knows_cluster(), says_yes("| `contact()"), "{state}");
        for item in ITEMS {
            let (mut cluster, node) = member_in(state);
            run(&mut cluster, ms(30_000));
            assert_eq!(cluster.app(node).talk.node().contact(), state);
            let has_joined = !matches!(cluster.app(node).talk.node().join_status(), JoinStatus::Failed(_));
            make(&mut cluster, node, item);
            let is_flushed = flush(&mut cluster, node, ms(5_000)).1.is_ok();
            make(&mut cluster, node, item);
            let answers = [has_joined, is_flushed, warning_of_leave(&mut cluster, node).is_none()];
            assert_eq!(answers, ["| `joined", "| `flush", "| `leave"].map(says_yes), "{state}, {item:?}");
        }
    }
}
