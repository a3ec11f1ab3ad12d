//! Key-values of members, and their copies.

use std::collections::BTreeMap;
use std::time::Duration;

use sim::{Cluster, Kernel, Link, NodeId, Rng, Seed};
use swim_core::{MemberId, RegisterError};
use swim_talk::internal::TalkInternals as _;
use swim_talk::{
    Bytes, CallOptions, Delivery, Dest, RawResponse, StoreChange, StoreConfig, StoreError, StoreStatus,
    StoreWrite, SubscribeOptions, TalkConfig, TopicId, WatchId,
};

use crate::app::{App, Apps as _, Members, addr, cluster, cluster_of, id, member, ms, run, run_until_whole};
use crate::handoffs::restart;

const TOPIC: TopicId = TopicId::new("talk/store", "1");

/// Opens the store of each member, with these values.
pub(crate) fn open(cluster: &mut Cluster<App>, nodes: &[NodeId], initial: &StoreWrite) {
    for &node in nodes {
        cluster
            .with(node, |app, now| app.talk.open_store(now, StoreConfig::new(), initial.clone()))
            .unwrap()
            .unwrap();
    }
}

pub(crate) fn write(cluster: &mut Cluster<App>, node: NodeId, write: StoreWrite) {
    cluster.with(node, |app, now| app.talk.write_store(now, write)).unwrap().unwrap();
}

/// Returns the values of `owner` as `node` knows them.
pub(crate) fn values(cluster: &Cluster<App>, node: NodeId, owner: MemberId) -> BTreeMap<String, Bytes> {
    let view = cluster.app(node).talk.store_of(owner);
    view.into_iter()
        .flat_map(|view| {
            view.prefix("").map(|(key, value)| (key.to_string(), value.clone())).collect::<Vec<_>>()
        })
        .collect()
}

pub(crate) fn with_stores(seed: u64, size: usize) -> Members {
    let (mut cluster, nodes, runs) = cluster(seed, size);
    open(&mut cluster, &nodes, &StoreWrite::new());
    run(&mut cluster, ms(3_000));
    (cluster, nodes, runs)
}

#[test]
fn a_change_reaches_all_members_at_once() {
    let (mut cluster, nodes, _) = with_stores(1, 8);
    write(&mut cluster, nodes[0], StoreWrite::new().set("role", "indexer").set("task:1", "x"));
    run(&mut cluster, ms(10));
    write(&mut cluster, nodes[0], StoreWrite::new().set("task:2", "y").remove("task:1"));
    run(&mut cluster, ms(20));
    let expected = [("role", "indexer"), ("task:2", "y")].map(|(key, value)| (key.into(), value.into()));
    for &node in &nodes {
        assert_eq!(values(&cluster, node, id(0)), BTreeMap::from(expected.clone()));
    }
    let view = cluster.app(nodes[3]).talk.store_of(id(0)).unwrap();
    assert_eq!(view.prefix("task:").map(|(key, _)| &**key).collect::<Vec<_>>(), ["task:2"]);
    assert_eq!(view.get("role"), Some(&Bytes::from("indexer")));
}

#[test]
fn a_value_disappears_after_its_time_unless_it_is_set_again() {
    let (mut cluster, nodes, _) = with_stores(2, 3);
    let second = ms(1_000);
    let keys =
        StoreWrite::new().set_for(second, "a", "1").set_for(second, "b", "1").set_for(second, "c", "1");
    write(&mut cluster, nodes[0], keys);
    run(&mut cluster, ms(900));
    write(&mut cluster, nodes[0], StoreWrite::new().set("a", "2").set_for(second, "b", "2"));
    let keys =
        |cluster: &Cluster<App>| values(cluster, nodes[2], id(0)).into_keys().collect::<Vec<_>>().join("");
    run(&mut cluster, ms(50));
    assert_eq!(keys(&cluster), "abc");
    run(&mut cluster, ms(150));
    assert_eq!(keys(&cluster), "ab");
    run(&mut cluster, ms(900));
    assert_eq!(keys(&cluster), "a");
}

#[depth::large_test]
fn a_new_member_receives_everything_including_the_values_of_a_failed_one() {
    let (mut cluster, nodes, runs) = with_stores(3, 6);
    for &node in &nodes {
        let values =
            (0..500).fold(StoreWrite::new(), |write, key| write.set(format!("{key}"), vec![7; 1_000]));
        write(&mut cluster, node, values);
    }
    run(&mut cluster, ms(2_000));
    cluster.crash(nodes[5]);
    run(&mut cluster, ms(20_000));
    let new = cluster.add(addr(9), |seed, now| {
        let mut app = member(9, 1, false, &runs, seed, now);
        app.talk.open_store(now, StoreConfig::new(), StoreWrite::new()).unwrap();
        app
    });
    run(&mut cluster, ms(500));
    for owner in 0..6 {
        assert_eq!(values(&cluster, new, id(owner)).len(), 500, "m{owner}");
    }
    let fetched = nodes[..5].iter().filter(|&&node| cluster.app(node).talk.stats().requests_refused > 0);
    assert_eq!(fetched.count(), 0);
}

#[test]
fn a_restart_replaces_all_values_together() {
    let (mut cluster, nodes, runs) = with_stores(4, 4);
    write(&mut cluster, nodes[1], StoreWrite::new().set("old", "1").set("both", "1"));
    run(&mut cluster, ms(1_000));
    let watch = cluster.with(nodes[0], |app, _| app.talk.watch_store("").unwrap()).unwrap();
    assert_eq!(changes(&mut cluster, nodes[0], watch).len(), 1);
    cluster.restart(nodes[1], |seed, now| {
        let mut app = member(1, 2, false, &runs, seed, now);
        let initial = StoreWrite::new().set("both", "2").set("new", "2");
        app.talk.open_store(now, StoreConfig::new(), initial).unwrap();
        app
    });
    run(&mut cluster, ms(3_000));
    let changes = changes(&mut cluster, nodes[0], watch);
    let [change] = &changes[..] else { panic!("{changes:?}") };
    let expected = [("both", Some("2")), ("new", Some("2")), ("old", None)]
        .map(|(key, value)| (key.into(), value.map(Bytes::from)));
    assert_eq!((change.member, change.replaces, &change.changes[..]), (id(1), true, &expected[..]));
}

pub(crate) fn changes(cluster: &mut Cluster<App>, node: NodeId, watch: WatchId) -> Vec<StoreChange> {
    cluster.with(node, |app, _| std::iter::from_fn(|| app.talk.next_store_change(watch)).collect()).unwrap()
}

#[test]
fn a_member_that_no_longer_uses_its_store_is_forgotten() {
    let (mut cluster, nodes, runs) = with_stores(5, 4);
    write(&mut cluster, nodes[1], StoreWrite::new().set("old", "1"));
    run(&mut cluster, ms(1_000));
    cluster.restart(nodes[1], |seed, now| member(1, 2, false, &runs, seed, now));
    run(&mut cluster, ms(20_000));
    assert!(cluster.app(nodes[0]).talk.store_of(id(1)).is_none());
}

#[test]
fn a_slow_reader_gets_the_latest_values() {
    let (mut cluster, nodes, _) = with_stores(6, 3);
    write(&mut cluster, nodes[0], StoreWrite::new().set("shard:1", "0").set("other", "0"));
    run(&mut cluster, ms(1_000));
    let watch = cluster.with(nodes[2], |app, _| app.talk.watch_store("shard:").unwrap()).unwrap();
    let first = changes(&mut cluster, nodes[2], watch);
    assert_eq!((first.len(), first[0].replaces, first[0].changes.len()), (1, true, 1));
    assert_eq!(changes(&mut cluster, nodes[2], watch), []);
    for round in 0..50 {
        let values = StoreWrite::new().set("shard:1", format!("{round}")).set("other", format!("{round}"));
        write(&mut cluster, nodes[0], values);
        run(&mut cluster, ms(20));
    }
    write(&mut cluster, nodes[0], StoreWrite::new().set("shard:2", "x").remove("shard:1"));
    run(&mut cluster, ms(20));
    let [change] = &changes(&mut cluster, nodes[2], watch)[..] else { panic!("one change") };
    assert_eq!(change.changes, [("shard:1".into(), None), ("shard:2".into(), Some(Bytes::from("x")))]);
    assert!(!change.replaces);
    for key in 0..3_000 {
        write(&mut cluster, nodes[0], StoreWrite::new().set(format!("shard:{key}"), "x"));
        write(&mut cluster, nodes[0], StoreWrite::new().remove(format!("shard:{key}")));
    }
    run(&mut cluster, ms(1_000));
    let [change] = &changes(&mut cluster, nodes[2], watch)[..] else { panic!("one change") };
    assert_eq!(change.changes, [("shard:2".into(), None)], "only the key that the reader has");
}

#[test]
fn what_exceeds_a_limit_is_rejected_and_changes_nothing() {
    let (mut cluster, nodes, _) = cluster(7, 2);
    let small = StoreConfig::new().max_bytes(10_000);
    let mut try_write =
        |node, write| cluster.with(node, |app, now| app.talk.write_store(now, write)).unwrap();
    assert_eq!(try_write(nodes[0], StoreWrite::new().set("a", "b")), Err(StoreError::NotOpen));
    open(&mut cluster, &nodes[..1], &StoreWrite::new());
    cluster.with(nodes[1], |app, now| app.talk.open_store(now, small, StoreWrite::new())).unwrap().unwrap();
    let mut try_write =
        |node, write| cluster.with(node, |app, now| app.talk.write_store(now, write)).unwrap();
    let long = "k".repeat(1_025);
    let rejected = [
        (StoreWrite::new().set("fits", "x").set(long, ""), StoreError::KeyTooLong { len: 1_025 }),
        (
            StoreWrite::new().set("a", vec![0; 2 << 20]),
            StoreError::ValueTooLong { len: 2 << 20, max: 1 << 20 },
        ),
        (StoreWrite::new().set("a", vec![0; 9_000]).set("b", vec![0; 900]), StoreError::Full { max: 10_000 }),
    ];
    for (write, error) in rejected {
        assert_eq!(try_write(nodes[1], write), Err(error));
    }
    assert_eq!(try_write(nodes[1], StoreWrite::new().set("a", vec![0; 9_000])), Ok(()));
    // The other member has larger limits. This one does not copy what exceeds its own.
    assert_eq!(try_write(nodes[0], StoreWrite::new().set("small", "x")), Ok(()));
    run(&mut cluster, ms(2_000));
    write(&mut cluster, nodes[0], StoreWrite::new().set("large", vec![0; 10_000]));
    run(&mut cluster, ms(5_000));
    assert_eq!(values(&cluster, nodes[1], id(0)).into_keys().collect::<Vec<_>>(), ["small"]);
    assert_eq!(values(&cluster, nodes[0], id(1)).len(), 1);
    let rejected = cluster.app(nodes[1]).talk.stats().store_updates_rejected;
    assert!((1..4).contains(&rejected), "{rejected} updates");
}

#[test]
fn a_member_that_has_left_rejects_changes() {
    let (mut cluster, nodes, _) = with_stores(16, 2);
    cluster.with(nodes[1], |app, now| app.talk.leave(now));
    run(&mut cluster, ms(2_000));
    let written =
        cluster.with(nodes[1], |app, now| app.talk.write_store(now, StoreWrite::new().set("late", "x")));
    assert_eq!(written, Some(Err(StoreError::Register(RegisterError::Leaving))));
}

#[depth::large_test]
fn a_store_of_many_parts_arrives_whole() {
    let (mut cluster, nodes, _) = with_stores(8, 3);
    let large = (0..60).fold(StoreWrite::new(), |write, key| write.set(format!("{key}"), vec![1; 200_000]));
    write(&mut cluster, nodes[0], large);
    let seen = |cluster: &Cluster<App>| values(cluster, nodes[1], id(0)).len();
    while seen(&cluster) == 0 {
        assert!(cluster.now() < swim_core::Instant::ZERO + Duration::from_secs(60));
        run(&mut cluster, ms(1));
    }
    assert_eq!(seen(&cluster), 60);
}

/// Returns the number of bytes that all members send while `act` happens, and three seconds after it.
fn traffic(cluster: &mut Cluster<App>, nodes: &[NodeId], act: impl FnOnce(&mut Cluster<App>)) -> usize {
    let sent = |cluster: &Cluster<App>| nodes.iter().map(|&node| cluster.app(node).bytes_sent).sum::<usize>();
    let before = sent(cluster);
    act(cluster);
    run(cluster, ms(3_000));
    sent(cluster) - before
}

#[depth::large_test]
fn traffic_grows_with_the_changes_and_not_with_the_size_of_the_stores() {
    const MEMBERS: usize = 40;
    let (mut cluster, nodes, _) = with_stores(10, MEMBERS);
    let keys = |count: usize| {
        (0..count).fold(StoreWrite::new(), |write, key| write.set(format!("{key}"), vec![7; 500]))
    };
    let stored = traffic(&mut cluster, &nodes, |cluster| {
        nodes.iter().for_each(|&node| write(cluster, node, keys(100)));
    });
    for &node in &nodes {
        assert!((0..MEMBERS).all(|owner| values(&cluster, node, id(owner)).len() == 100));
    }
    let once = MEMBERS * MEMBERS * 100 * 500;
    assert!(stored < once * 5 / 4, "{stored} bytes in place of {once}");
    run(&mut cluster, ms(70_000));
    let idle = traffic(&mut cluster, &nodes, |_| ());
    let changed = traffic(&mut cluster, &nodes, |cluster| write(cluster, nodes[5], keys(1)));
    println!("{stored} bytes stored, {idle} idle, {changed} changed");
    assert!(changed - idle < 3_000 * MEMBERS, "{} bytes for a change of 500", changed - idle);
}

#[test]
fn stores_at_rest_send_nothing_and_members_without_one_take_no_part() {
    let (mut cluster, nodes, _) = cluster(11, 6);
    let (with, without) = nodes.split_at(4);
    open(&mut cluster, with, &StoreWrite::new().set("a", "1"));
    run(&mut cluster, ms(3_000));
    write(&mut cluster, with[0], StoreWrite::new().set("a", "2"));
    run(&mut cluster, ms(3_000));
    assert_eq!(values(&cluster, with[3], id(0))["a"], "2");
    let sent = |cluster: &Cluster<App>| {
        with.iter().map(|&node| cluster.app(node).talk.stats().messages_sent).sum::<u64>()
    };
    let before = sent(&cluster);
    run(&mut cluster, ms(300_000));
    assert_eq!(sent(&cluster), before);
    assert!(without.iter().all(|&node| cluster.app(node).talk.stats().links_opened == 0));
}

/// The number of a change, its key, and its value.
type Change<'a> = (u64, &'a str, Option<&'a [u8]>);

/// Encodes an update of the store of `m0`, as `docs/wire.md` describes it.
fn update(cluster: &Cluster<App>, (from, to): (u64, u64), is_last: bool, changes: &[Change<'_>]) -> Bytes {
    let register = cluster.app(NodeId(0)).talk.node().local().register("talk/store").unwrap();
    let run = u64::from_be_bytes(register[..8].try_into().unwrap());
    let empty_trailer = [0_u8; 4];
    postcard::to_vec(&(*id(0).as_bytes(), run, from, to, is_last, changes, empty_trailer)).unwrap().into()
}

fn rejected(cluster: &Cluster<App>, node: NodeId) -> u64 {
    cluster.app(node).talk.stats().store_updates_rejected
}

#[test]
fn a_change_that_the_owner_has_not_made_is_replaced() {
    let (mut cluster, nodes, _) = with_stores(9, 4);
    write(&mut cluster, nodes[0], StoreWrite::new().set("a", "true"));
    run(&mut cluster, ms(1_000));
    let forged = update(&cluster, (0, u64::MAX), true, &[(u64::MAX, "a", Some(b"false"))]);
    cluster.tell(nodes[0], Dest::All, TOPIC, forged).unwrap();
    let value = |cluster: &Cluster<App>| values(cluster, nodes[2], id(0)).remove("a");
    run(&mut cluster, ms(100));
    assert_eq!(value(&cluster), Some("false".into()));
    run(&mut cluster, ms(15_000));
    assert_eq!(value(&cluster), Some("true".into()));
    assert_eq!(values(&cluster, nodes[0], id(0)).remove("a"), Some("true".into()));
}

#[test]
fn only_the_owner_publishes_changes() {
    let (mut cluster, nodes, _) = with_stores(12, 3);
    write(&mut cluster, nodes[0], StoreWrite::new().set("a", "true"));
    run(&mut cluster, ms(1_000));
    let forged = update(&cluster, (1, 2), true, &[(2, "a", Some(b"false"))]);
    cluster.tell(nodes[1], Dest::One(id(2)), TOPIC, forged).unwrap();
    run(&mut cluster, ms(100));
    assert_eq!(values(&cluster, nodes[2], id(0))["a"], "true");
    assert_eq!(rejected(&cluster, nodes[2]), 1);
}

#[test]
fn damaged_and_contradictory_updates_are_counted_and_change_nothing() {
    let (mut cluster, nodes, _) = with_stores(13, 2);
    write(&mut cluster, nodes[0], StoreWrite::new().set("a", "1"));
    write(&mut cluster, nodes[0], StoreWrite::new().set("a", "2"));
    run(&mut cluster, ms(1_000));
    let stored = values(&cluster, nodes[1], id(0));
    let (long_key, long_value) = ("k".repeat(1_025), vec![0; (1 << 20) + 1]);
    let whole = |versions, changes: &[Change<'_>]| update(&cluster, versions, true, changes);
    let valid = whole((2, 3), &[(3, "a", Some(b"3"))]);
    let invalid = [
        ("a key twice", whole((2, 3), &[(3, "a", None), (3, "a", None)])),
        ("a change after the last one", whole((2, 3), &[(4, "a", None)])),
        ("a change before the first one", whole((2, 3), &[(2, "a", None)])),
        ("the end before the start", whole((4, 3), &[])),
        ("a long key", whole((2, 3), &[(3, &long_key, None)])),
        ("a long value", whole((2, 3), &[(3, "a", Some(&long_value))])),
        ("an incomplete update", update(&cluster, (2, 3), false, &[(3, "a", None)])),
        ("a truncated update", valid.slice(..valid.len() - 1)),
        ("no bytes", Bytes::new()),
    ];
    for (count, (what, body)) in (1..).zip(invalid) {
        cluster.tell(nodes[0], Dest::One(id(1)), TOPIC, body).unwrap();
        run(&mut cluster, ms(500));
        assert!(values(&cluster, nodes[1], id(0)) == stored, "{what}");
        assert_eq!(rejected(&cluster, nodes[1]), count, "{what}");
    }
    let before = rejected(&cluster, nodes[1]);
    cluster.ask(nodes[0], Dest::One(id(1)), TOPIC, vec![0xff; 3], CallOptions::new());
    run(&mut cluster, ms(100));
    assert_eq!(rejected(&cluster, nodes[1]), before + 1, "a damaged request");
    cluster.tell(nodes[0], Dest::One(id(1)), TOPIC, valid).unwrap();
    run(&mut cluster, ms(100));
    assert_eq!(values(&cluster, nodes[1], id(0))["a"], "3");
}

#[test]
fn a_response_with_endless_removals_is_cancelled() {
    let (mut cluster, nodes, runs) = cluster(14, 2);
    // This member has no store: the test responds in its place.
    cluster.restart(nodes[0], |seed, now| {
        let mut node = crate::app::node(0, 2, crate::app::sealed(), seed, now);
        node.set(now, "talk/store", &[1; 16]).unwrap();
        node.join(now, &[addr(1)]);
        App::new(swim_talk::Talk::new(node, TalkConfig::default()).unwrap(), runs.clone())
    });
    let inbox =
        cluster.with(nodes[0], |app, now| app.talk.open(now, &[TOPIC], SubscribeOptions::new()).unwrap());
    run(&mut cluster, ms(2_000));
    let small = StoreConfig::new().max_bytes(10_000);
    cluster.with(nodes[1], |app, now| app.talk.open_store(now, small, StoreWrite::new())).unwrap().unwrap();
    run(&mut cluster, ms(500));
    let delivery = cluster.with(nodes[0], |app, now| app.talk.next_delivery(now, inbox.unwrap())).unwrap();
    let Some(Delivery::Message(message)) = delivery else { panic!("{delivery:?}") };
    let request = message.request().unwrap().id();
    for part in 0..10 {
        let keys: Vec<String> = (0..1_000).map(|key| format!("{part}{key:04}")).collect();
        let changes: Vec<Change<'_>> = keys.iter().map(|key| (2, key.as_str(), None)).collect();
        let part = RawResponse::Part(update(&cluster, (1, 2), false, &changes));
        let _closed = cluster.with(nodes[0], |app, now| app.talk.answer(now, request, part));
        run(&mut cluster, ms(50));
    }
    assert!(!cluster.app(nodes[0]).talk.is_open(request));
    assert_eq!(rejected(&cluster, nodes[1]), 1);
}

#[depth::large_test]
fn a_store_that_is_too_large_delays_no_other_and_is_requested_once_a_minute() {
    // Stores are sent in the order of their owners' ids, so each owner has the large one once.
    for large in 0..3 {
        let (mut cluster, nodes, _) = cluster(15, 4);
        open(&mut cluster, &nodes[..3], &StoreWrite::new().set("a", "1"));
        write(&mut cluster, nodes[large], StoreWrite::new().set("large", vec![0; 20_000]));
        run(&mut cluster, ms(3_000));
        let small = StoreConfig::new().max_bytes(10_000);
        cluster
            .with(nodes[3], |app, now| app.talk.open_store(now, small, StoreWrite::new()))
            .unwrap()
            .unwrap();
        run(&mut cluster, ms(1_000));
        for owner in 0..3 {
            assert_eq!(values(&cluster, nodes[3], id(owner)).len(), usize::from(owner != large), "m{owner}");
        }
        run(&mut cluster, ms(150_000));
        assert_eq!(rejected(&cluster, nodes[3]), 3);
        write(&mut cluster, nodes[large], StoreWrite::new().remove("large"));
        run(&mut cluster, ms(60_000));
        assert_eq!(values(&cluster, nodes[3], id(large)).len(), 1);
    }
}

#[test]
fn all_copies_together_stay_within_their_limit() {
    let (mut cluster, nodes, _) = cluster(17, 4);
    open(&mut cluster, &nodes[..3], &StoreWrite::new().set("a", vec![0; 4_000]));
    run(&mut cluster, ms(3_000));
    let small = StoreConfig::new().max_total_bytes(10_000);
    cluster.with(nodes[3], |app, now| app.talk.open_store(now, small, StoreWrite::new())).unwrap().unwrap();
    run(&mut cluster, ms(150_000));
    assert_eq!((0..3).map(|owner| values(&cluster, nodes[3], id(owner)).len()).sum::<usize>(), 2);
    assert_eq!(rejected(&cluster, nodes[3]), 3, "once a minute");
}

#[test]
fn removals_that_exceed_a_message_arrive_in_parts() {
    let mut config = TalkConfig::default();
    config.max_message = 64 << 10;
    let (mut cluster, nodes, _) = cluster_of(18, 2, config);
    let keys = || (0..1_000).map(|key| format!("{key:01000}"));
    open(&mut cluster, &nodes, &keys().fold(StoreWrite::new(), |write, key| write.set(key, "x")));
    run(&mut cluster, ms(3_000));
    assert_eq!(values(&cluster, nodes[1], id(0)).len(), 1_000);
    write(&mut cluster, nodes[0], keys().fold(StoreWrite::new(), StoreWrite::remove));
    run(&mut cluster, ms(3_000));
    assert_eq!(values(&cluster, nodes[1], id(0)).len(), 0);
}

/// Members write, restart, and lose the network. Each write sets two keys to one number, which never goes back.
#[test]
fn copies_never_go_back_and_are_equal_in_the_end() {
    for seed in depth::cases(0..12) {
        let mut rng = Rng::new(Seed::from(seed));
        let (mut cluster, nodes, runs) = with_stores(seed, 5);
        let mut highest: BTreeMap<(NodeId, MemberId), u64> = BTreeMap::new();
        let mut number = 0;
        for step in 0..300 {
            let node = *rng.pick(&nodes).unwrap();
            let member_number = nodes.iter().position(|&other| other == node).unwrap();
            match rng.below(40) {
                0 => cluster.network.isolate(node),
                1..=3 => cluster.network.repair(),
                4 => {
                    // Its copies end with the process, and it may fetch the next ones from a member that is behind.
                    highest.retain(|&(holder, _), _| holder != node);
                    cluster.restart(node, |seed, now| {
                        let mut app = member(member_number, 2 + step, false, &runs, seed, now);
                        app.talk.open_store(now, StoreConfig::new(), StoreWrite::new()).unwrap();
                        app
                    });
                }
                _ => {
                    number += 1;
                    let value = format!("{number}");
                    let other = format!("{}", rng.below(50));
                    let both =
                        StoreWrite::new().set("a", value.clone()).set("b", value).remove(other.clone());
                    write(&mut cluster, node, if rng.chance(0.5) { both.set(other, "x") } else { both });
                }
            }
            run(&mut cluster, ms(rng.below(400)));
            for &node in &nodes {
                for owner in 0..nodes.len() {
                    let values = values(&cluster, node, id(owner));
                    assert_eq!(values.get("a"), values.get("b"), "seed {seed}: a part of a write");
                    let Some(value) = values.get("a") else { continue };
                    let value: u64 = std::str::from_utf8(value).unwrap().parse().unwrap();
                    let highest = highest.entry((node, id(owner))).or_default();
                    assert!(value >= *highest, "seed {seed}: {node:?} has an older value of m{owner}");
                    *highest = value;
                }
            }
        }
        cluster.network.repair();
        run_until_whole(&mut cluster, nodes.len());
        run(&mut cluster, ms(15_000));
        for (owner, &owner_node) in nodes.iter().enumerate() {
            let expected = values(&cluster, owner_node, id(owner));
            for &node in &nodes {
                assert_eq!(values(&cluster, node, id(owner)), expected, "seed {seed}: m{owner} at {node:?}");
            }
        }
    }
}

#[depth::large_test]
fn a_slow_reader_gets_the_values_of_each_member_in_turns() {
    let (mut cluster, nodes, _) = with_stores(19, 12);
    let watch = cluster.with(nodes[0], |app, _| app.talk.watch_store("").unwrap()).unwrap();
    let mut read = Vec::new();
    for round in 0..48 {
        if round % 5 == 0 {
            nodes.iter().for_each(|&node| {
                write(&mut cluster, node, StoreWrite::new().set("round", format!("{round}")));
            });
        }
        run(&mut cluster, ms(200));
        read.push(
            cluster
                .with(nodes[0], |app, _| app.talk.next_store_change(watch))
                .flatten()
                .unwrap()
                .name
                .unwrap(),
        );
    }
    for reads in read.chunks(24) {
        assert_eq!(reads.iter().collect::<std::collections::BTreeSet<_>>().len(), 12, "{read:?}");
    }
}

#[test]
fn a_value_of_a_megabyte_arrives_over_a_slow_link_and_is_sent_once() {
    let (mut cluster, nodes, _) = cluster(20, 2);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_stream_bandwidth(Some(32_000));
    open(&mut cluster, &nodes[..1], &StoreWrite::new().set("model", vec![1; 1_000_000]));
    run(&mut cluster, ms(2_000));
    open(&mut cluster, &nodes[1..], &StoreWrite::new());
    let status = |cluster: &Cluster<App>| cluster.app(nodes[1]).talk.store_status(id(0));
    run(&mut cluster, ms(20_000));
    assert_eq!(status(&cluster), StoreStatus::Behind);
    let waited = cluster.with(nodes[1], |app, _| app.talk.wait_for_stores()).unwrap().unwrap().unwrap();
    run(&mut cluster, ms(15_000));
    assert_eq!((status(&cluster), values(&cluster, nodes[1], id(0)).len()), (StoreStatus::Current, 1));
    assert!(cluster.app(nodes[1]).named.contains(&waited));
    assert!(cluster.app(nodes[0]).bytes_sent < 1_100_000);
}

#[depth::large_test]
fn short_lived_keys_do_not_make_members_fetch_the_values_that_stay() {
    let sent = |kept: usize| {
        let (mut cluster, nodes, _) = with_stores(21, 3);
        write(
            &mut cluster,
            nodes[0],
            (0..kept).fold(StoreWrite::new(), |write, key| write.set(format!("kept:{key}"), vec![1; 4_000])),
        );
        run(&mut cluster, ms(3_000));
        traffic(&mut cluster, &nodes, |cluster| {
            for key in 0..4_000 {
                write(cluster, nodes[0], StoreWrite::new().set_for(ms(500), format!("job:{key}"), "x"));
                run(cluster, ms(10));
            }
        })
    };
    let (beside_4_mb, alone) = (sent(1_000), sent(0));
    assert!(beside_4_mb < alone * 11 / 10, "{beside_4_mb} bytes, and {alone} without the others");
}

#[depth::large_test]
fn fifty_members_that_start_together_have_all_values_within_two_seconds() {
    for seed in 0..3 {
        let (mut cluster, runs) = (Cluster::<App>::new(seed), crate::app::Runs::default());
        let start = |number: usize| {
            cluster.add(addr(number), |seed, now| {
                let mut app = member(number, 1, false, &runs, seed, now);
                app.talk
                    .open_store(now, StoreConfig::new(), StoreWrite::new().set("a", vec![1; 20_000]))
                    .unwrap();
                app
            })
        };
        let nodes: Vec<NodeId> = (0..50).map(start).collect();
        let is_complete = |cluster: &Cluster<App>| {
            nodes.iter().all(|&node| cluster.app(node).talk.store_owners().count() == 50)
        };
        while !is_complete(&cluster) && cluster.now() < swim_core::Instant::ZERO + ms(30_000) {
            run(&mut cluster, ms(50));
        }
        println!("seed {seed}: {}", cluster.now());
        assert!(cluster.now() <= swim_core::Instant::ZERO + ms(2_000), "seed {seed}: {}", cluster.now());
    }
}

#[test]
fn a_copy_that_exceeds_a_limit_is_reported_and_marked_as_refused() {
    let (mut cluster, nodes, _) = cluster(22, 2);
    open(&mut cluster, &nodes[..1], &StoreWrite::new().set("large", vec![0; 20_000]));
    let small = StoreConfig::new().max_bytes(10_000);
    cluster.with(nodes[1], |app, now| app.talk.open_store(now, small, StoreWrite::new())).unwrap().unwrap();
    run(&mut cluster, ms(130_000));
    cluster.with(nodes[1], |app, _| {
        assert_eq!(app.talk.store_status(id(0)), StoreStatus::Refused);
        assert_eq!(app.talk.wait_for_stores(), Err(StoreError::Refused { member: id(0) }));
        let warnings: Vec<String> = std::iter::from_fn(|| app.talk.next_warning()).collect();
        assert_eq!(
            warnings,
            ["the key-values of \"m0\" are not copied: they exceed `max_bytes` of 10000 bytes; raise it"]
        );
    });
}

#[test]
fn a_wait_for_the_stores_follows_a_raised_limit() {
    let refused = Err(StoreError::Refused { member: id(0) });
    for (max_bytes, expected) in [(30_000, Ok(None)), (15_000, refused)] {
        let (mut cluster, nodes, _) = with_stores(26, 2);
        let limit = |app: &mut App, now, max| app.talk.configure_store(now, |config| config.max_bytes(max));
        cluster.with(nodes[1], |app, now| limit(app, now, 10_000)).unwrap().unwrap();
        write(&mut cluster, nodes[0], StoreWrite::new().set("large", vec![0; 20_000]));
        run(&mut cluster, ms(1_000));
        cluster.with(nodes[1], |app, now| {
            assert_eq!(app.talk.wait_for_stores(), refused);
            limit(app, now, max_bytes).unwrap();
            assert!(matches!(app.talk.wait_for_stores(), Ok(Some(_))), "it waits for the new request");
        });
        run(&mut cluster, ms(100));
        assert_eq!(cluster.with(nodes[1], |app, _| app.talk.wait_for_stores()), Some(expected));
    }
}

#[test]
fn a_distant_reader_that_opens_its_store_late_catches_up_with_a_steady_writer() {
    // On both networks, publications overtake the longer responses.
    for (kernel, bandwidth) in [(Kernel::Kind, None), (Kernel::Linux, Some(600_000))] {
        println!("{kernel:?}");
        let (mut cluster, nodes, _) = cluster(23, 2);
        cluster.network.set_kernel(kernel);
        cluster.network.set_stream_bandwidth(bandwidth);
        cluster.network.set_links(Link { latency: ms(40)..=ms(40), loss: 0.0 });
        open(&mut cluster, &nodes[..1], &StoreWrite::new());
        for round in 1..=300 {
            write(&mut cluster, nodes[0], StoreWrite::new().set(format!("{}", round % 40), vec![7; 3_000]));
            run(&mut cluster, ms(10));
            if round == 50 {
                open(&mut cluster, &nodes[1..], &StoreWrite::new());
            }
            let version = cluster.app(nodes[1]).talk.store_of(id(0)).map_or(0, |copy| copy.version());
            assert!(round <= 200 || round - version < 20, "change {version} of {round}");
        }
    }
}

#[test]
fn the_refusal_of_a_store_ends_with_the_process_of_its_owner() {
    let mut members = cluster(25, 2);
    let reader = members.1[0];
    let small = StoreConfig::new().max_bytes(10_000);
    members.0.with(reader, |app, now| app.talk.open_store(now, small, StoreWrite::new())).unwrap().unwrap();
    open(&mut members.0, &members.1[1..], &StoreWrite::new().set("large", vec![0; 20_000]));
    run(&mut members.0, ms(2_000));
    assert_eq!(members.0.app(reader).talk.store_status(id(1)), StoreStatus::Refused);
    restart(&mut members, 1, StoreWrite::new().set("small", "x"));
    run(&mut members.0, ms(2_000));
    assert_eq!(members.0.app(reader).talk.store_status(id(1)), StoreStatus::Current);
}
