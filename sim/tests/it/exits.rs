//! Processes that end while their hosts respond. The scenarios with `watches` show the faults that resemble that.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use sim::{Cluster, Kernel, NodeId, Nodes, Rng, Seed, Step};
use swim_core::internal::NodeInternals as _;
use swim_core::{
    Addr, ClusterId, Config, Epoch, Fact, Key, Keyring, Local, Machine as _, Member, MemberId, Name, Node,
    OperatorKey, State, StreamId, Suite, Transmit, ZONE,
};
use swim_talk::{Bytes, CallOptions, Delivery, Dest, SubscribeOptions, Talk, TalkConfig, TopicId};

const SECOND: Duration = Duration::from_secs(1);
const SOON: Duration = Duration::from_millis(200);

fn watching(count: u32) -> Nodes {
    let mut nodes = Nodes::new(1).sealed(Suite::HmacSha256).watching().judged().start(count);
    nodes.run_for(SECOND * 10);
    nodes
}

fn watched_by(node: &Node) -> impl Iterator<Item = MemberId> {
    node.watches().filter(|(stream, _)| matches!(stream, StreamId::Dialed(_))).map(|(_, member)| member)
}

/// Returns the kinds of the events of a node about a member.
fn kinds(nodes: &Nodes, observer: u32, member: &str) -> Vec<&'static str> {
    let facts = nodes.events().iter().filter(|it| it.node == NodeId(observer)).map(|it| &it.event.fact);
    facts.filter(|fact| fact.member().is_some_and(|name| name.as_str() == member)).map(Fact::kind).collect()
}

#[depth::large_test]
fn each_member_watches_two_others_and_is_watched_by_two() {
    let nodes = watching(40);
    for (id, node) in nodes.machines().iter() {
        assert_eq!(watched_by(node).collect::<BTreeSet<_>>().len(), 2);
        assert_eq!((node.watches().count(), nodes.streams(id)), (4, 4));
    }
}

#[depth::large_test]
fn watches_stay_in_the_zone() {
    let mut nodes = watching(12);
    for id in 0..12 {
        let zone = [b"a", b"b", b"c"][id as usize % 3];
        nodes.with(NodeId(id), |node, now| node.set(now, ZONE, zone).unwrap());
    }
    nodes.run_for(SECOND * 10);
    for (_, node) in nodes.machines().iter() {
        let zones: Vec<_> = node.watches().map(|(_, peer)| node.member_by_id(peer).unwrap().zone()).collect();
        assert_eq!(zones, [node.local().zone(); 4]);
    }
    assert_eq!(nodes.explain(), None);
}

#[test]
fn gossip_about_an_exit_causes_no_suspicion() {
    for seed in crate::seeds(8) {
        let mut nodes = Nodes::new(seed).sealed(Suite::Aes256Gcm).watching().start(24);
        nodes.run_for(SECOND * 30);
        nodes.crash(NodeId(5));
        nodes.run_for(SOON);
        for observer in (0..24).filter(|&node| node != 5) {
            assert_eq!(kinds(&nodes, observer, "n5"), ["joined", "exited", "failed"], "seed {seed}");
        }
    }
}

#[depth::large_test]
fn survivors_name_each_killed_process_also_if_its_watchers_have_ended_with_it() {
    let mut excused = Vec::new();
    // With the last seed, the survivor checks all members while half of them still run, and has to repeat that.
    for seed in crate::seeds(24).chain([4_959_432_777_236]) {
        let mut rng = Rng::new(Seed::from(seed));
        let count = [6, 12, 12, 30, 60][rng.index(5)];
        let mut all: Vec<_> = (0..count).map(NodeId).collect();
        rng.shuffle(&mut all);
        let (survivors, killed) = all.split_at(if rng.chance(0.3) { 1 } else { all.len() / 3 });
        // A bad release ends the processes at once, or one after the other.
        let gap = Duration::from_millis([0, 0, 10, 100][rng.index(4)]);
        let story = format!("seed {seed}: {} of {count} survive, {gap:?} apart", survivors.len());
        let mut nodes = Nodes::new(seed).sealed(Suite::HmacSha256).watching().judged().start(count);
        nodes.run_for(SECOND * 30);
        for &node in killed {
            nodes.crash(node);
            nodes.run_for(gap);
        }
        nodes.until_agreed(SECOND * 30).expect(&story);
        for &survivor in survivors {
            let node = nodes.machines().get(survivor).unwrap();
            // Best effort, by docs/members.md. With one live neighbour and no hint, a node sees too few exits to check all members.
            // And if a process ends during its check, the refusal can overtake its last datagram.
            let exits = node.departed().filter(Member::has_exited).count();
            if (survivors.len() > 1 && exits == 3) || (!gap.is_zero() && exits + 1 == killed.len()) {
                excused.push(seed);
                continue;
            }
            for name in killed.iter().map(NodeId::to_string) {
                let kinds = kinds(&nodes, survivor.0, &name);
                assert!(kinds.ends_with(&["exited", "failed"]), "{story}: {name} at {survivor}: {kinds:?}");
                assert!(node.member(&name).unwrap().has_exited(), "{story}");
            }
        }
        assert_eq!(nodes.explain(), None, "{story}");
    }
    assert!(
        excused.len() <= crate::seeds(24).count() / 18,
        "survivors miss exits with the seeds {excused:?}"
    );
}

#[depth::large_test]
fn a_member_that_pauses_behind_a_firewall_while_many_exit_stays_alive() {
    for seed in crate::seeds(8) {
        let text = "cluster 12 with watches, tolerated_pause 5 s\nexpect agreement within 10 s\nrun 30 s\n\
                    reject between n0 | rest\ncrash n4..n11\npause n0\nrun 4 s\nresume n0\nexpect no false deaths for 60 s";
        crate::scenarios::run(seed, text, Vec::new());
    }
}

/// Each survivor confirms about a hundred suspicions within seconds, and the law S22 counts its datagrams.
#[depth::large_test]
fn the_checks_after_many_exits_keep_the_bound_on_gossip() {
    for seed in crate::seeds(2) {
        let text = "cluster 130 with watches, tolerated_pause 4 s, links 8 ms to 175 ms\n\
                    expect agreement within 30 s\nrun 10 s\ncrash n10..n129\nexpect agreement within 60 s";
        crate::scenarios::run(seed, text, Vec::new());
    }
}

#[test]
fn an_exit_precedes_the_failure_and_ends_with_the_restart() {
    let mut nodes = watching(8);
    let has_exited =
        |nodes: &Nodes| nodes.machines().get(NodeId(0)).unwrap().member("n5").unwrap().has_exited();
    nodes.crash(NodeId(5));
    nodes.run_for(SOON);
    assert!(has_exited(&nodes));
    nodes.restart(NodeId(5));
    nodes.until_agreed(SECOND * 5).unwrap();
    assert!(!has_exited(&nodes));
    assert_eq!(kinds(&nodes, 0, "n5"), ["joined", "exited", "failed", "joined"]);
}

/// No node can tell this from an exit, so the law S21 has to excuse it.
#[test]
fn a_member_returns_after_a_forged_hint_while_its_proxy_was_down() {
    let text = "cluster 3 sealed with watches, proxied n1\nat 0 s attack absurd-incarnations every 1 ms for 1 s\n\
                at 0 s proxy n1 down for 1 s\nat 1 s attack impostor every 1 ms for 0 s\nrun 2 s\n\
                expect everyone believes n1 alive within 60 s";
    crate::scenarios::run(1, text, Vec::new());
}

#[depth::large_test]
fn a_node_that_has_just_started_follows_the_hints_of_members_that_it_has_not_challenged() {
    // In this run, n127 gets hints about n116 only from such members.
    let mut text = "cluster 200 sealed with watches\nexpect agreement within 20 s\nrun 20 s\n".to_owned();
    for (phase, first, second) in [(868, 35, 146), (262, 196, 17), (780, 31, 127)] {
        text += &format!(
            "run {phase} ms\ncrash n{first}\ncrash n{second}\nrun 1 s\nexpect agreement within 60 s\n\
             restart n{first}\nrestart n{second}\nexpect agreement within 60 s\nrun 5 s\n"
        );
    }
    text += "run 668 ms\ncrash n116\ncrash n121\nexpect everyone believes n116 dead within 300 ms";
    crate::scenarios::run(1, &text, Vec::new());
}

#[depth::large_test]
fn watches_cost_an_idle_cluster_no_datagram_and_few_packets() {
    let cost = |nodes: Nodes| {
        let (mut nodes, writes) = (nodes.start(8), Rc::new(Cell::new(0)));
        nodes.run_for(SECOND * 30);
        let (sent, counted) = (nodes.network.traffic().sent, Rc::clone(&writes));
        nodes.watch(move |step: &Step<'_, Node>| {
            let on_streams =
                step.sent.iter().filter(|sent| !matches!(sent.transmit, Transmit::Datagram { .. }));
            counted.set(counted.get() + on_streams.count() as u64);
            Ok(())
        });
        nodes.run_for(SECOND * 900);
        (nodes.network.traffic().sent - sent, writes.get())
    };
    let ((datagrams, writes), (without, _)) = (cost(Nodes::new(1).watching()), cost(Nodes::new(1)));
    assert!(datagrams.abs_diff(without) < without / 500, "{datagrams} with watches, {without} without");
    // A write is a packet, and its acknowledgement another.
    assert!(writes > 0 && 2 * writes < without / 20, "{writes} writes beside {without} datagrams");
}

#[depth::large_test]
fn a_watch_is_never_idle_for_the_four_minutes_of_azure_whatever_the_probe_interval() {
    for interval in [5, 10, 30] {
        let config = Config::wan().with(|config| config.probe_interval = SECOND * interval);
        let (mut nodes, keepalives) = (watching(2), Rc::new(RefCell::new(BTreeMap::new())));
        for id in 0..2 {
            nodes.with(NodeId(id), |node, now| node.reconfigure(now, config.clone()).unwrap());
        }
        // A watch keeps the interval with which it was opened.
        nodes.reset_streams(NodeId(0));
        nodes.run_for(SECOND * 300);
        let counts = Rc::clone(&keepalives);
        nodes.watch(move |step: &Step<'_, Node>| {
            let writes = step.sent.iter().filter(|sent| !matches!(sent.transmit, Transmit::Datagram { .. }));
            *counts.borrow_mut().entry(step.node).or_insert(0) += writes.count();
            Ok(())
        });
        nodes.run_for(SECOND * 1_800);
        assert!(
            keepalives.borrow().values().all(|count| (12..=16).contains(count)),
            "{interval} s: {keepalives:?}"
        );
    }
}

#[test]
fn a_member_that_is_alone_in_its_zone_is_watched_too() {
    let mut nodes = watching(8);
    for (id, zone) in (0..).zip(["a", "a", "a", "b", "b", "b", "c"]) {
        nodes.with(NodeId(id), |node, now| node.set(now, ZONE, zone.as_bytes()).unwrap());
    }
    nodes.run_for(SECOND * 10);
    for (id, node) in nodes.machines().iter() {
        assert_eq!(node.watches().count(), 4, "{id}");
    }
}

#[test]
fn a_node_whose_setting_is_zero_closes_its_watches_and_its_end_takes_a_suspicion() {
    let mut nodes = watching(4);
    let off = Config::lan().with(|config| config.watched_members = 0);
    nodes.with(NodeId(3), |node, now| node.reconfigure(now, off).unwrap());
    nodes.run_for(SECOND * 10);
    assert_eq!(nodes.streams(NodeId(3)), 0);
    nodes.crash(NodeId(3));
    nodes.until_agreed(SECOND * 60).unwrap();
    assert_eq!(kinds(&nodes, 0, "n3"), ["joined", "suspected", "failed"]);
}

#[test]
fn a_leave_is_no_exit_for_a_watcher_that_was_paused_meanwhile() {
    let mut nodes = watching(3);
    nodes.pause(NodeId(0));
    nodes.with(NodeId(2), Node::leave);
    nodes.run_for(SECOND * 4);
    assert!(nodes.machines().get(NodeId(2)).unwrap().has_left());
    nodes.resume(NodeId(0));
    nodes.run_for(SECOND * 10);
    // A probe may fail while the leave is verified.
    let kinds = kinds(&nodes, 0, "n2");
    assert!(matches!(kinds[..], ["joined", "left"] | ["joined", "suspected", "left"]), "{kinds:?}");
}

#[test]
fn a_member_that_ends_before_it_can_confirm_its_leave_has_left() {
    for seed in depth::cases(0..24) {
        let count = 2 + seed % 3;
        let mut nodes = Nodes::new(u64::from(seed)).sealed(Suite::HmacSha256).watching().start(count);
        nodes.run_for(SECOND * 10);
        // As over a transport whose runtime has ended: the streams are closed, and datagrams can only be sent.
        let now = nodes.clock(NodeId(1));
        let (mut ended, mut datagram) = (nodes.crash(NodeId(1)).unwrap(), Vec::new());
        ended.leave(now);
        ended.handle_timeout(now);
        let observer = ended.member("n0").unwrap().addr();
        while let Some(transmit) = ended.poll_transmit(&mut datagram) {
            if matches!(transmit, Transmit::Datagram { to } if to == observer) {
                nodes.inject(ended.local().addr(), NodeId(0), &datagram);
            }
        }
        nodes.run_for(SECOND * 3);
        assert_eq!(kinds(&nodes, 0, "n1"), ["joined", "left"], "seed {seed}");
    }
}

#[test]
fn watches_return_after_a_reset_and_after_a_partition() {
    let mut nodes = watching(3);
    nodes.reset_streams(NodeId(1));
    nodes.run_for(SECOND * 5);
    nodes.network.isolate(NodeId(1));
    nodes.run_for(SECOND * 20);
    nodes.network.repair();
    nodes.run_for(SECOND * 90);
    nodes.crash(NodeId(1));
    nodes.until_agreed(SOON).unwrap();
}

/// Starts members with identities that exchange messages. Only those that are `is_watching` watch for exits.
fn talkers(count: u8, is_watching: fn(u8) -> bool) -> Cluster<Talk> {
    let mut cluster = Cluster::new(1);
    cluster.network.set_kernel(Kernel::Linux);
    let addr = |number| Addr::from(SocketAddr::from(([10, 0, 0, number + 1], 7946)));
    for number in 0..count {
        let name = Name::new(&format!("n{number}")).unwrap();
        let mut keyring = Keyring::sealed(Key::from_bytes([7; 32]));
        keyring
            .set_identity(OperatorKey::new([9; 32], 0).identity(name.clone(), [number; 32], 1), true)
            .unwrap();
        let local = Local::new(ClusterId::from_name("n"), name, addr(number), Epoch::new(1).unwrap());
        cluster.add(addr(number), |seed, now| {
            let mut node = Node::new(Config::lan(), local, keyring, seed, now).unwrap();
            if is_watching(number) {
                node.watch_exits();
            }
            node.join(now, &[addr(0)]);
            Talk::new(node, TalkConfig::default()).unwrap()
        });
    }
    cluster.run_for(SECOND * 10);
    cluster
}

#[test]
fn a_node_that_does_not_watch_keeps_no_stream_and_learns_of_the_failure_by_gossip() {
    let mut cluster = talkers(4, |number| number > 0);
    assert_eq!(cluster.streams(NodeId(0)), 0);
    cluster.crash(NodeId(3));
    let state = |cluster: &Cluster<Talk>, at| {
        cluster.machines().get(NodeId(at)).unwrap().node().member("n3").unwrap().state()
    };
    cluster.run_for(SOON);
    assert_eq!([1, 2].map(|at| state(&cluster, at)), [State::Dead; 2]);
    assert_ne!(state(&cluster, 0), State::Dead);
    cluster.run_for(SECOND * 5);
    assert_eq!(state(&cluster, 0), State::Dead);
}

#[test]
fn a_call_to_the_owner_of_a_key_reaches_the_next_owner_at_once() {
    const TOPIC: TopicId = TopicId::new("keys", "");
    let mut cluster = talkers(16, |_| true);
    let inboxes: Vec<_> = (1..16)
        .map(|id| {
            (
                NodeId(id),
                cluster
                    .with(NodeId(id), |talk, now| talk.open(now, &[TOPIC], SubscribeOptions::new()).unwrap())
                    .unwrap(),
            )
        })
        .collect();
    cluster.run_for(SECOND * 5);
    let call = |cluster: &mut Cluster<Talk>| {
        let ask = CallOptions::new().idempotent();
        cluster.with(NodeId(0), |talk, now| {
            talk.ask(now, Dest::owner("alice"), TOPIC, Bytes::new(), ask).unwrap()
        });
        cluster.run_for(SOON);
        let has_request = |&(id, inbox): &(NodeId, _)| {
            let delivery = cluster.with(id, |talk, now| talk.next_delivery(now, inbox));
            matches!(delivery, Some(Some(Delivery::Message(_))))
        };
        inboxes.iter().copied().find(has_request).map(|(id, _)| id)
    };
    let owner = call(&mut cluster).expect("the key has an owner");
    cluster.crash(owner);
    assert!(call(&mut cluster).is_some_and(|next| next != owner));
}
