//! Key-values of members that have left or failed.

use sim::scenario::Scenario;
use sim::{Cluster, NodeId};
use swim_core::Instant;
use swim_talk::internal::TalkInternals as _;
use swim_talk::{Bytes, Dest, StoreConfig, StoreStatus, StoreWrite, TopicId};

use crate::app::{App, Apps as _, Members, Runs, addr, cluster, id, member, ms, run};
use crate::lifetime::leave;
use crate::stores::{open, values, with_stores, write};

fn with_config(seed: u64, size: usize, config: StoreConfig) -> Members {
    let (mut cluster, nodes, runs) = cluster(seed, size);
    for &node in &nodes {
        cluster
            .with(node, |app, now| app.talk.open_store(now, config, StoreWrite::new().set("a", "1")))
            .unwrap()
            .unwrap();
    }
    run(&mut cluster, ms(3_000));
    (cluster, nodes, runs)
}

/// Starts another member with a store.
fn add(
    cluster: &mut Cluster<App>,
    runs: &Runs,
    number: usize,
    config: StoreConfig,
    initial: StoreWrite,
) -> NodeId {
    cluster.add(addr(number), |seed, now| {
        let mut app = member(number, 1, false, runs, seed, now);
        app.talk.open_store(now, config, initial).unwrap();
        app
    })
}

/// Plays a scenario with so many seeds, under all laws.
fn play(text: &str, seeds: u64) {
    let scenario = Scenario::parse("departed", text, None).unwrap();
    for seed in depth::cases(0..seeds) {
        if let Some(failure) = scenario.transcript(seed).1.failure {
            panic!("seed {seed}: {failure}");
        }
    }
}

fn status(cluster: &Cluster<App>, node: NodeId, owner: usize) -> StoreStatus {
    cluster.app(node).talk.store_status(id(owner))
}

#[test]
fn members_that_start_together_have_the_values_of_a_departed_owner_when_their_stores_are_ready() {
    for seed in depth::cases(0..20) {
        let (mut cluster, nodes, runs) = with_config(seed, 2, StoreConfig::new());
        leave(&mut cluster, nodes[1], None);
        let mut waiting: Vec<_> = (2..6)
            .map(|number| add(&mut cluster, &runs, number, StoreConfig::new(), StoreWrite::new()))
            .collect();
        for _ in 0..500 {
            run(&mut cluster, ms(1));
            waiting.retain(|&node| {
                let is_ready = cluster.with(node, |app, _| app.talk.wait_for_stores()) == Some(Ok(None));
                assert!(!is_ready || values(&cluster, node, id(1)).len() == 1, "seed {seed}: {node}");
                !is_ready
            });
        }
        assert!(waiting.is_empty(), "seed {seed}");
    }
}

#[test]
fn after_a_partition_all_have_the_newest_copy_of_an_owner_that_has_crashed() {
    for seed in depth::cases(0..10) {
        let (mut cluster, nodes, _) = with_stores(seed, 5);
        write(&mut cluster, nodes[4], StoreWrite::new().set("a", "old").set("removed", "x"));
        run(&mut cluster, ms(1_000));
        cluster.network.partition(&[&nodes[..3], &nodes[3..]]);
        run(&mut cluster, ms(seed * 2_000));
        write(&mut cluster, nodes[4], StoreWrite::new().set("a", "new").remove("removed"));
        run(&mut cluster, ms(80));
        cluster.crash(nodes[4]);
        run(&mut cluster, ms(30_000));
        cluster.network.repair();
        run(&mut cluster, ms(60_000));
        for &node in &nodes[..4] {
            assert_eq!(
                Vec::from_iter(values(&cluster, node, id(4))),
                [("a".into(), "new".into())],
                "seed {seed}"
            );
        }
    }
}

#[test]
fn the_values_of_a_failed_member_end_together_although_their_holders_are_replaced() {
    let config = StoreConfig::new().keep_departed(ms(100_000));
    let (mut cluster, mut nodes, runs) = with_config(1, 3, config);
    cluster.crash(nodes.pop().unwrap());
    let crashed = cluster.now();
    for number in 3..7 {
        run(&mut cluster, ms(20_000));
        nodes.push(add(&mut cluster, &runs, number, config, StoreWrite::new()));
    }
    let run_to =
        |cluster: &mut Cluster<App>, millis| run(cluster, (crashed + ms(millis)).since(cluster.now()));
    run_to(&mut cluster, 99_000);
    assert!(nodes.iter().all(|&node| status(&cluster, node, 2) == StoreStatus::Departed));
    run_to(&mut cluster, 110_000);
    assert!(nodes.iter().all(|&node| values(&cluster, node, id(2)).is_empty()));
    assert_eq!(status(&cluster, nodes[0], 2), StoreStatus::Gone);
}

#[test]
fn a_presence_list_is_right_within_its_time_after_a_crash_and_a_leave() {
    let (mut cluster, nodes, runs) = with_stores(2, 4);
    for second in 0..10 {
        for &node in &nodes[..if second < 8 { 4 } else { 2 }] {
            write(&mut cluster, node, StoreWrite::new().set_for(ms(3_000), "present", "yes"));
        }
        if second == 7 {
            run(&mut cluster, ms(50));
            cluster.crash(nodes[2]);
            cluster.with(nodes[3], |app, now| app.talk.leave(now));
            add(&mut cluster, &runs, 4, StoreConfig::new(), StoreWrite::new());
        }
        run(&mut cluster, ms(1_100));
    }
    for node in [nodes[0], nodes[1], NodeId(4)] {
        assert_eq!([0, 1, 2, 3].map(|owner| values(&cluster, node, id(owner)).len()), [1, 1, 0, 0]);
    }
}

#[depth::large_test]
fn two_hundred_workers_replace_each_other_and_the_memory_of_their_reader_stays_level() {
    let (mut cluster, nodes, runs) = with_stores(3, 1);
    // A hundredth of the sizes of a real cluster, and of the default limits.
    let config = StoreConfig::new().max_total_bytes(2_560_000).max_departed_bytes(640_000);
    cluster.restart(nodes[0], |seed, now| {
        let mut app = member(0, 2, false, &runs, seed, now);
        app.talk.open_store(now, config, StoreWrite::new()).unwrap();
        app
    });
    for number in 1..=200 {
        let worker = add(&mut cluster, &runs, number, config, StoreWrite::new().set("a", vec![1; 80_000]));
        run(&mut cluster, ms(1_500));
        assert_eq!(status(&cluster, nodes[0], number), StoreStatus::Current, "m{number}");
        cluster.with(worker, |app, now| app.talk.leave(now));
        run(&mut cluster, ms(1_500));
        cluster.crash(worker);
        let usage = cluster.app(nodes[0]).talk.store_usage().unwrap();
        assert!(usage.live_bytes + usage.departed_bytes <= 640_000, "{usage:?}");
    }
    let kept = (1..=200).filter(|&owner| status(&cluster, nodes[0], owner) == StoreStatus::Departed);
    assert_eq!(kept.collect::<Vec<_>>(), [194, 195, 196, 197, 198, 199, 200]);
}

#[test]
fn departed_copies_give_way_to_those_of_live_members() {
    let config = StoreConfig::new().max_total_bytes(100_000);
    let (mut cluster, nodes, _) = with_config(4, 3, config);
    write(&mut cluster, nodes[2], StoreWrite::new().set("a", vec![1; 60_000]));
    cluster.with(nodes[2], |app, now| app.talk.leave(now));
    run(&mut cluster, ms(3_000));
    assert_eq!(status(&cluster, nodes[0], 2), StoreStatus::Departed);
    write(&mut cluster, nodes[1], StoreWrite::new().set("a", vec![1; 60_000]));
    run(&mut cluster, ms(10_000));
    assert_eq!(
        [1, 2].map(|owner| status(&cluster, nodes[0], owner)),
        [StoreStatus::Current, StoreStatus::Gone]
    );
}

#[test]
fn pruning_ends_the_values_of_a_failed_member_everywhere_and_not_those_of_a_live_one() {
    let (mut cluster, nodes, runs) = cluster(5, 4);
    open(&mut cluster, &nodes[1..], &StoreWrite::new().set("a", "1"));
    run(&mut cluster, ms(3_000));
    cluster.crash(nodes[3]);
    run(&mut cluster, ms(20_000));
    for owner in [2, 3] {
        cluster.with(nodes[0], |app, now| app.talk.prune_store(now, id(owner))).unwrap().unwrap();
    }
    run(&mut cluster, ms(100));
    let new = add(&mut cluster, &runs, 4, StoreConfig::new(), StoreWrite::new());
    run(&mut cluster, ms(10_000));
    for node in [nodes[1], new] {
        assert_eq!([2, 3].map(|owner| values(&cluster, node, id(owner)).len()), [1, 0]);
    }
}

#[test]
fn a_lie_about_the_age_or_the_epoch_of_a_live_members_values_changes_nothing() {
    let (mut cluster, nodes, _) = with_config(6, 2, StoreConfig::new().keep_departed(ms(1_000)));
    let changes: &[(u64, &str, Option<&[u8]>)] = &[];
    let trailer = ("", u64::MAX, Some(u64::MAX), Vec::<(usize, u64)>::new());
    let lie = postcard::to_vec(&(*id(1).as_bytes(), 7_u64, 0_u64, 9_u64, true, changes, trailer)).unwrap();
    cluster.tell(nodes[1], Dest::One(id(0)), TopicId::new("talk/store", "1"), Bytes::from(lie)).unwrap();
    run(&mut cluster, ms(20_000));
    assert_eq!(values(&cluster, nodes[0], id(1))["a"], "1");
}

#[test]
fn a_member_that_leaves_waits_for_one_copy_of_a_long_write_or_warns() {
    let long = || (0..4).fold(StoreWrite::new(), |write, key| write.set(format!("{key}"), vec![1; 500_000]));
    for (bandwidth, copied) in [(None, 4), (Some(100_000), 0)] {
        let (mut cluster, nodes, _) = with_stores(7, 2);
        cluster.network.set_stream_bandwidth(bandwidth);
        write(&mut cluster, nodes[1], long());
        cluster.with(nodes[1], |app, now| app.talk.leave(now));
        let start: Instant = cluster.now();
        while cluster.app(nodes[1]).talk.node().local().state() != swim_core::State::Left {
            assert!(cluster.now().since(start) <= ms(if copied == 0 { 8_000 } else { 1_000 }));
            run(&mut cluster, ms(10));
        }
        assert_eq!(values(&cluster, nodes[0], id(1)).len(), copied);
        let missing = cluster.app(nodes[1]).talk.undelivered();
        assert_eq!(missing.is_some_and(|missing| missing.members[0].lacks_store), copied == 0);
    }
}

#[test]
fn pruning_a_member_before_its_failure_is_detected_ends_its_values_then() {
    let (mut cluster, nodes, _) = with_config(8, 3, StoreConfig::new());
    cluster.crash(nodes[2]);
    cluster.with(nodes[0], |app, now| app.talk.prune_store(now, id(2))).unwrap().unwrap();
    run(&mut cluster, ms(20_000));
    assert_eq!([0, 1].map(|node| status(&cluster, nodes[node], 2)), [StoreStatus::Gone; 2]);
}

#[test]
fn a_member_that_was_paused_does_not_keep_values_that_have_ended() {
    let (mut cluster, nodes, _) = with_config(9, 3, StoreConfig::new().keep_departed(ms(20_000)));
    cluster.pause(nodes[1]);
    cluster.with(nodes[2], |app, now| app.talk.leave(now));
    run(&mut cluster, ms(30_000));
    cluster.resume(nodes[1]);
    run(&mut cluster, ms(15_000));
    assert_eq!([0, 1].map(|node| status(&cluster, nodes[node], 2)), [StoreStatus::Gone; 2]);
}

#[test]
fn a_job_that_leaves_while_it_joins_hands_off_its_write() {
    for seed in depth::cases(0..10) {
        let (mut cluster, nodes, runs) = with_stores(seed, 2);
        let job = add(&mut cluster, &runs, 2, StoreConfig::new(), StoreWrite::new().set("result", "42"));
        cluster.with(job, |app, now| app.talk.leave_within(now, ms(3_000)));
        run(&mut cluster, ms(10_000));
        assert_eq!(values(&cluster, nodes[0], id(2)).len(), 1, "seed {seed}");
    }
}

#[test]
fn a_copy_that_was_refused_stays_marked_after_its_owner_has_left() {
    let (mut cluster, nodes, _) = with_config(10, 2, StoreConfig::new());
    cluster
        .with(nodes[0], |app, now| app.talk.configure_store(now, |config| config.max_bytes(1_000)))
        .unwrap()
        .unwrap();
    write(&mut cluster, nodes[1], StoreWrite::new().set("a", vec![1; 2_000]));
    cluster.with(nodes[1], |app, now| app.talk.leave(now));
    run(&mut cluster, ms(100_000));
    assert_eq!(status(&cluster, nodes[0], 1), StoreStatus::Refused);
}

#[depth::large_test]
fn copies_agree_after_their_owner_has_restarted_in_a_partition_and_left() {
    let text = "cluster 5
run 10 s
store everyone 1
run 5 s
partition n0, n4 | n1, n2, n3 for 20 s
run 2 s
restart n4
run 3 s
leave n4
expect recovery
";
    play(text, 30);
}

#[depth::large_test]
fn a_member_that_has_missed_a_whole_run_without_values_drops_the_earlier_ones() {
    let text = "cluster 5 with latecomers 1
run 10 s
store everyone 1
launch n4
store n4 1
finish n4
run 7 s
launch n4
run 40 ms
isolate n3 for 600 ms
finish n4
expect recovery
";
    play(text, 20);
}

#[depth::large_test]
fn a_member_that_detects_a_failure_last_and_without_the_register_gets_the_newest_values() {
    let text = "cluster 7
run 1 s
store everyone 2
run 5 s
partition n3, n6, n5, n1, n2, n0 | n4
run 100 ms
store n0 2
run 5 ms
restart n0 through n2
store n0 2 of 50 KB
crash n0
restart n0 through n3
store n0 2
run 1 s
crash n0
run 5 s
expect recovery
";
    play(text, 50);
}

#[depth::large_test]
fn a_member_that_is_pruned_while_it_leaves_keeps_its_own_values() {
    for delay in 0..20 {
        let (mut cluster, nodes, _) = with_config(delay, 3, StoreConfig::new());
        cluster.with(nodes[0], |app, now| app.talk.prune_store(now, id(2))).unwrap().unwrap();
        run(&mut cluster, ms(delay) / 10);
        cluster.with(nodes[2], |app, now| app.talk.leave(now));
        run(&mut cluster, ms(5_000));
        assert_eq!(values(&cluster, nodes[2], id(2)).len(), 1, "seed {delay}");
        assert_eq!(status(&cluster, nodes[1], 2), StoreStatus::Gone, "seed {delay}");
    }
}
