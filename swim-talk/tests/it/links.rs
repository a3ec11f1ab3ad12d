//! Links: when they open, close and break, and relays where there can be none.

use sim::fault::{Firewall, Paths};
use sim::{Call, Cluster, Kernel, Link, Step, StreamFaults};
use swim_core::{Fact, Instant, Machine, State, Transmit};
use swim_talk::{Bytes, CallErrorKind, CallEvent, CallOptions, Dest, SubscribeOptions};

use crate::app::{App, Apps as _, ECHO, NEWS, cluster, id, member, ms, run};

#[test]
fn at_rest_no_link_is_left_after_75_seconds() {
    for seed in depth::cases(0..5) {
        let (mut cluster, nodes, _) = cluster(seed, 4);
        for &node in &nodes {
            cluster.with(node, |app, now| {
                for to in 1..4 {
                    app.ask(now, Dest::One(id(to)), ECHO, format!("{node:?} {to}"), CallOptions::default());
                }
                app.talk.tell(now, Dest::All, NEWS, "news".into()).unwrap();
            });
        }
        run(&mut cluster, ms(30_000));
        let opened = |cluster: &Cluster<App>| {
            cluster.machines().iter().map(|(_, app)| app.talk.stats().links_opened).sum::<u64>()
        };
        assert!(opened(&cluster) > 0);
        run(&mut cluster, ms(45_000));
        let before = opened(&cluster);
        // From here on, no stream is used, so there is none.
        cluster.watch(|step: &Step<'_, App>| {
            let streams = step.sent.iter().filter(|sent| !matches!(sent.transmit, Transmit::Datagram { .. }));
            assert_eq!((streams.count(), matches!(step.call, Call::Stream { .. })), (0, false));
            Ok(())
        });
        run(&mut cluster, ms(20_000));
        assert_eq!(opened(&cluster), before, "seed {seed}");
    }
}

/// The peer has dropped the link during an outage, which the local system does not know.
#[test]
fn an_idle_link_that_fails_does_not_count_as_broken() {
    let (mut cluster, nodes, _) = cluster(15, 4);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.tell(nodes[3], Dest::All, NEWS, "news".into()).unwrap();
    run(&mut cluster, ms(1_000));
    cluster.network.isolate(nodes[3]);
    run(&mut cluster, ms(10_000));
    cluster.network.rejoin(nodes[3]);
    run(&mut cluster, ms(20_000));
    let broken = |cluster: &Cluster<App>| cluster.app(nodes[3]).talk.stats().links_broken;
    let before = broken(&cluster);
    run(&mut cluster, ms(75_000));
    assert_eq!(broken(&cluster), before);
}

/// Both members dial, and the first link carries the messages of both.
#[test]
fn members_that_call_each_other_almost_simultaneously_get_responses() {
    for later in (0..80).step_by(4) {
        let (mut cluster, nodes, _) = cluster(16, 3);
        cluster.network.set_links(Link { latency: ms(10)..=ms(10), loss: 0.0 });
        let mut calls = Vec::new();
        for (from, to) in [(1, 2), (2, 1)] {
            let call = cluster.with(nodes[from], |app, now| {
                app.handling = ms(3_000);
                app.ask(now, Dest::One(id(to)), ECHO, "hi", CallOptions::default())
            });
            calls.push((nodes[from], call.unwrap()));
            run(&mut cluster, ms(later));
        }
        run(&mut cluster, ms(4_000));
        for (node, call) in calls {
            let reply = cluster.app(node).reply(call).cloned();
            assert!(matches!(reply, Some(CallEvent::Answer { .. })), "{later} ms later: {reply:?}");
        }
    }
}

/// One link carries all messages. The other one must be accepted, too: otherwise its dialler would break it, and with
/// it the open calls.
#[test]
fn links_that_two_members_dial_at_once_do_not_break() {
    for seed in depth::cases(0..100) {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        cluster.network.set_links(Link { latency: ms(1)..=ms(30), loss: 0.0 });
        for (from, to) in [(1, 2), (2, 1)] {
            cluster.tell(nodes[from], Dest::One(id(to)), NEWS, b"hi".to_vec().into()).unwrap();
        }
        run(&mut cluster, ms(15_000));
        for &node in &nodes[1..] {
            let broken = cluster.app(node).talk.stats().links_broken;
            assert_eq!(broken, 0, "seed {seed}");
        }
    }
}

/// The others have dropped their links to it, which its system does not know.
#[test]
fn the_first_call_after_an_outage_is_answered() {
    for seed in depth::cases(0..4) {
        let (mut cluster, nodes, _) = cluster(seed, 4);
        cluster.network.set_kernel(Kernel::Linux);
        let ask = |app: &mut App, now| {
            app.ask(now, Dest::One(id(1)), ECHO, format!("{now}"), CallOptions::default())
        };
        cluster.with(nodes[3], ask);
        run(&mut cluster, ms(1_000));
        cluster.network.isolate(nodes[3]);
        run(&mut cluster, ms(12_000));
        cluster.network.rejoin(nodes[3]);
        run(&mut cluster, ms(10_000));
        let call = cluster.with(nodes[3], ask).unwrap();
        run(&mut cluster, ms(1_000));
        let reply = cluster.app(nodes[3]).reply(call).cloned();
        assert!(matches!(reply, Some(CallEvent::Answer { .. })), "seed {seed}: {reply:?}");
    }
}

/// On the old connections, TCP would retransmit only after a while, and then receive a reset.
#[test]
fn messages_sent_soon_after_an_outage_arrive() {
    for seed in depth::cases(0..10) {
        let (mut cluster, nodes, _) = cluster(seed, 4);
        cluster.network.set_kernel(Kernel::Linux);
        let tell_for = |cluster: &mut Cluster<App>, time: u64| {
            for _ in 0..time / 50 {
                cluster.with(nodes[3], |app, now| {
                    // Fails while the other member is considered dead.
                    let _told = app.talk.tell(now, Dest::One(id(1)), NEWS, now.to_string().into());
                });
                run(cluster, ms(50));
            }
        };
        tell_for(&mut cluster, 1_000);
        cluster.network.isolate(nodes[3]);
        tell_for(&mut cluster, 8_000 + 2_000 * seed);
        cluster.network.rejoin(nodes[3]);
        tell_for(&mut cluster, 2_000);
        // An isolated member probes slowly, so it may notice the repair only later, whatever the links do.
        for _ in 0..40 {
            if cluster.app(nodes[3]).talk.node().member("m1").is_some_and(|it| it.state() == State::Alive) {
                break;
            }
            tell_for(&mut cluster, 50);
        }
        let back = cluster.now().to_string();
        tell_for(&mut cluster, 1_000);
        let told = cluster.app(nodes[1]).bodies();
        let since = told.iter().skip_while(|body| **body != back).count();
        assert_eq!(since, 20, "seed {seed}: {} arrived, the last of {:?}", told.len(), told.last());
    }
}

#[test]
fn messages_arrive_unchanged_if_the_stream_returns_few_bytes_at_a_time() {
    for piece in [1, 7, 4_000] {
        let (mut cluster, nodes, _) = cluster(11, 2);
        cluster.network.set_streams(StreamFaults { piece, ..StreamFaults::default() });
        let bodies: Vec<Bytes> =
            (0..40_u8).map(|number| vec![number; usize::from(number).pow(2)].into()).collect();
        cluster.with(nodes[0], |app, now| {
            for body in &bodies {
                app.talk.tell(now, Dest::One(id(1)), NEWS, body.clone()).unwrap();
            }
        });
        run(&mut cluster, ms(2_000));
        assert_eq!(cluster.app(nodes[1]).bodies(), bodies, "pieces of {piece}");
    }
}

#[test]
fn a_crash_ends_the_calls_to_its_member_and_the_next_process_is_called() {
    let (mut cluster, nodes, _) = cluster(12, 2);
    cluster.with(nodes[1], |app, _| app.handling = ms(1_000));
    let ask = |app: &mut App, now| app.ask(now, Dest::Any, ECHO, format!("{now:?}"), CallOptions::default());
    let lost = cluster.with(nodes[0], ask).unwrap();
    run(&mut cluster, ms(100));
    let machine = cluster.crash(nodes[1]).unwrap();
    run(&mut cluster, ms(3_200));
    let reply = cluster.app(nodes[0]).reply(lost).cloned();
    assert!(
        matches!(&reply, Some(CallEvent::Error(_, fault)) if fault.kind() == swim_talk::CallErrorKind::Lost),
        "{reply:?}"
    );
    drop(machine);
    let runs = crate::app::Runs::default();
    cluster.restart(nodes[1], |seed, now| crate::app::member(1, 2, true, &runs, seed, now));
    run(&mut cluster, ms(10_000));
    let answered = cluster.with(nodes[0], ask).unwrap();
    run(&mut cluster, ms(2_000));
    assert!(matches!(cluster.app(nodes[0]).reply(answered), Some(CallEvent::Answer { .. })));
}

#[test]
fn a_restarted_member_receives_the_next_message_and_request() {
    for seed in depth::cases(0..4) {
        let (mut cluster, nodes, runs) = cluster(seed, 3);
        cluster.network.set_kernel(Kernel::Linux);
        let ask = |to| {
            move |app: &mut App, now| app.ask(now, Dest::One(id(to)), ECHO, "hi", CallOptions::default())
        };
        cluster.with(nodes[1], ask(2));
        run(&mut cluster, ms(1_000));
        // The system sends FIN, as for an idle connection.
        cluster.crash(nodes[1]);
        run(&mut cluster, ms(500 * seed));
        cluster.restart(nodes[1], |seed, now| crate::app::member(1, 2, true, &runs, seed, now));
        run(&mut cluster, ms(10_000));
        cluster.tell(nodes[2], Dest::One(id(1)), NEWS, "told".into()).unwrap();
        let call = cluster.with(nodes[2], ask(1)).unwrap();
        run(&mut cluster, ms(500));
        let reply = cluster.app(nodes[2]).reply(call).cloned();
        assert!(matches!(reply, Some(CallEvent::Answer { .. })), "seed {seed}: {reply:?}");
        assert_eq!(cluster.app(nodes[1]).bodies(), ["told"], "seed {seed}");
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let hash = || {
        let (mut cluster, nodes, _) = cluster(13, 4);
        for round in 0..20_u64 {
            cluster.with(nodes[0], |app, now: Instant| {
                app.talk.broadcast(now, NEWS, round.to_string().into()).unwrap();
                app.ask(now, Dest::Any, ECHO, round.to_string(), CallOptions::default())
            });
            run(&mut cluster, ms(round));
        }
        assert!(cluster.app(nodes[0]).talk.poll_timeout().is_some());
        cluster.trace_hash()
    };
    assert_eq!(hash(), hash());
}

#[test]
fn short_calls_do_not_wait_behind_long_messages() {
    let (mut cluster, nodes, _) = cluster(14, 3);
    cluster.network.set_links(Link { latency: ms(10)..=ms(10), loss: 0.0 });
    let body = Bytes::from(vec![1; 1 << 20]);
    let ask =
        |app: &mut App, now| app.ask(now, Dest::One(id(1)), ECHO, format!("{now:?}"), CallOptions::default());
    cluster.with(nodes[0], ask);
    run(&mut cluster, ms(100));
    let calls: Vec<_> = (0..40)
        .map(|_| {
            let fill = |app: &mut App, now| {
                while app.talk.tell(now, Dest::One(id(1)), NEWS, body.clone()).is_ok() {}
            };
            cluster.with(nodes[0], fill);
            let call = (cluster.now(), cluster.with(nodes[0], ask).unwrap());
            run(&mut cluster, ms(100));
            call
        })
        .collect();
    let app = cluster.app(nodes[0]);
    for (began, call) in calls {
        assert_eq!(app.replies[&call][0].0.since(began), ms(20), "one round trip");
    }
    assert!(cluster.app(nodes[1]).bodies().len() > 5);
}

#[depth::large_test]
fn a_flood_does_not_delay_other_members() {
    let (mut cluster, nodes, _) = cluster(15, 4);
    cluster.with(nodes[1], |app, now| {
        app.talk.broadcast(now, NEWS, "before".into()).unwrap();
    });
    run(&mut cluster, ms(500));
    cluster.with(nodes[2], |app, _| app.reads = false);
    let mut calls = Vec::new();
    for round in 0..200 {
        cluster.with(nodes[3], |app, now| {
            for _ in 0..20 {
                app.talk.broadcast(now, NEWS, vec![3; 5_000].into()).unwrap();
                let _told = app.talk.tell(now, Dest::All, NEWS, vec![3; 5_000].into());
                let _asked =
                    app.talk.ask(now, Dest::One(id(2)), ECHO, "flood".into(), CallOptions::default());
            }
        });
        if round % 10 == 0 {
            let ask = |app: &mut App, now| {
                app.ask(now, Dest::One(id(1)), ECHO, format!("{now}"), CallOptions::default())
            };
            calls.push(cluster.with(nodes[0], ask).unwrap());
        }
        run(&mut cluster, ms(10));
    }
    run(&mut cluster, ms(1_000));
    let app = cluster.app(nodes[0]);
    assert!(calls.iter().all(|&call| matches!(app.reply(call), Some(CallEvent::Answer { .. }))));
    let flooded = cluster.app(nodes[2]).talk.stats().clone();
    assert!(flooded.requests_refused > 0 && flooded.inboxes_full > 100, "{flooded:?}");
    let is_suspicion = |fact: &Fact| matches!(fact, Fact::Suspected { .. });
    assert!(!cluster.events().iter().any(|happened| is_suspicion(&happened.event.fact)));
    // The flood has evicted only broadcasts of the same sender.
    let replayed = cluster.with(nodes[0], |app, now| {
        app.open(now, &[NEWS], SubscribeOptions::default().replay());
        app.bodies()
    });
    let replayed = replayed.unwrap();
    assert!(replayed.contains(&Bytes::from("before")) && replayed.len() < 260, "{}", replayed.len());
}

#[test]
fn members_that_cannot_connect_use_a_relay() {
    let (mut cluster, nodes, runs) = cluster(71, 5);
    cluster.network.add_rule(Firewall::datagrams_only(Paths::between(&[vec![nodes[0]], vec![nodes[1]]])));
    let ask = |to: Dest<'static>| {
        move |app: &mut App, now| app.ask(now, to, ECHO, format!("{to:?} {now}"), CallOptions::default())
    };
    let one = cluster.with(nodes[0], ask(Dest::One(id(1)))).unwrap();
    let all = cluster.with(nodes[0], ask(Dest::All)).unwrap();
    cluster.tell(nodes[0], Dest::All, NEWS, "told".into()).unwrap();
    cluster.with(nodes[0], |app, now| app.talk.broadcast(now, NEWS, "broadcast".into()).unwrap());
    run(&mut cluster, ms(5_000));
    let app = cluster.app(nodes[0]);
    assert!(
        matches!(app.reply(one), Some(CallEvent::Answer { from, .. }) if *from == id(1)),
        "{:?}",
        app.replies[&one]
    );
    assert_eq!(app.replies[&all].last().unwrap().1, CallEvent::Done { unanswered: vec![] });
    let mut bodies = cluster.app(nodes[1]).bodies();
    bodies.sort();
    assert_eq!(bodies, ["broadcast", "told"]);
    assert!(runs.borrow().values().all(|&runs| runs == 1));
    // The second time, the relay is used at once.
    let began = cluster.now();
    let again = cluster.with(nodes[0], ask(Dest::One(id(1)))).unwrap();
    cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "again".into()).unwrap();
    run(&mut cluster, ms(1_000));
    let (ended, reply) = &cluster.app(nodes[0]).replies[&again][0];
    assert!(matches!(reply, CallEvent::Answer { .. }) && ended.since(began) < ms(500), "{reply:?}");
    assert_eq!(cluster.app(nodes[1]).bodies().last(), Some(&Bytes::from("again")));
}

#[test]
fn messages_to_a_member_that_has_just_restarted_arrive() {
    let (mut cluster, nodes, runs) = cluster(73, 4);
    let tell_all = |cluster: &mut Cluster<App>, text: &'static str| {
        for &node in &nodes[..3] {
            assert_eq!(cluster.tell(node, Dest::All, NEWS, text.into()), Ok(3));
        }
    };
    tell_all(&mut cluster, "before");
    run(&mut cluster, ms(5_000));
    cluster.crash(nodes[3]);
    run(&mut cluster, ms(3_000));
    cluster.restart(nodes[3], |seed, now| member(3, 2, true, &runs, seed, now));
    run(&mut cluster, ms(100));
    tell_all(&mut cluster, "after");
    run(&mut cluster, ms(1_000));
    assert_eq!(cluster.app(nodes[3]).bodies(), ["after"; 3]);
}

#[test]
fn a_member_that_no_other_can_reach_is_unreachable() {
    let (mut cluster, nodes, _) = cluster(72, 4);
    cluster.network.add_rule(Firewall::datagrams_only(Paths::between(&[
        vec![nodes[1]],
        vec![nodes[0], nodes[2], nodes[3]],
    ])));
    let ask = CallOptions::default().timeout(ms(60_000));
    let call = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "hi", ask);
    cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "told".into()).unwrap();
    run(&mut cluster, ms(59_999));
    assert_eq!(cluster.app(nodes[0]).reply(call), None);
    run(&mut cluster, ms(1));
    let app = cluster.app(nodes[0]);
    // At that moment, a relay may be trying.
    let Some(CallEvent::Error(Some(from), fault)) = app.reply(call) else { panic!("{:?}", app.reply(call)) };
    assert!(
        *from == id(1) && matches!(fault.kind(), CallErrorKind::Unreachable | CallErrorKind::TimedOut),
        "{fault}"
    );
    let opened = app.talk.stats().links_opened;
    run(&mut cluster, ms(120_000));
    assert_eq!(cluster.app(nodes[0]).talk.stats().links_opened, opened, "no further dials");
}

/// The failed dials during the outage say nothing about the time after it.
#[test]
fn a_member_uses_no_relay_after_an_outage() {
    let (mut cluster, nodes, _) = cluster(73, 4);
    cluster.network.isolate(nodes[3]);
    let call =
        cluster.ask(nodes[3], Dest::One(id(1)), ECHO, "during", CallOptions::default().timeout(ms(5_000)));
    run(&mut cluster, ms(9_000));
    assert!(matches!(cluster.app(nodes[3]).reply(call), Some(CallEvent::Error(..))));
    cluster.network.rejoin(nodes[3]);
    run(&mut cluster, ms(20_000));
    let forwarded = |cluster: &Cluster<App>| -> u64 {
        nodes.iter().map(|&node| cluster.app(node).talk.stats().tunnels_relayed).sum()
    };
    let before = forwarded(&cluster);
    cluster.tell(nodes[3], Dest::One(id(1)), NEWS, "after".into()).unwrap();
    run(&mut cluster, ms(1_000));
    assert_eq!(cluster.app(nodes[1]).bodies().last(), Some(&Bytes::from("after")));
    assert_eq!(forwarded(&cluster), before);
}

/// Returns two members on Linux whose links of both lanes are open.
fn linked(seed: u64) -> (Cluster<App>, Vec<sim::NodeId>, crate::app::Runs) {
    let (mut cluster, nodes, runs) = cluster(seed, 2);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.open(nodes[0], &[ECHO, NEWS], SubscribeOptions::new());
    cluster.ask(nodes[0], Dest::One(id(1)), ECHO, vec![0; 100_000], CallOptions::new());
    cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "first", CallOptions::new());
    run(&mut cluster, ms(5_000));
    (cluster, nodes, runs)
}

#[test]
fn links_that_die_without_a_sign_lose_and_repeat_nothing() {
    for seed in depth::cases(0..40) {
        let (mut cluster, nodes, runs) = linked(seed);
        // Some are longer than a frame.
        let body = |number: usize| Bytes::from(format!("{number:03}").repeat(1 + number % 7 / 6 * 25_000));
        let mut calls = Vec::new();
        for number in 0..50 {
            for (from, to) in [(0, 1), (1, 0)] {
                cluster.tell(nodes[from], Dest::One(id(to)), NEWS, body(number)).unwrap();
                let call = cluster.ask(
                    nodes[from],
                    Dest::One(id(to)),
                    ECHO,
                    body(number),
                    CallOptions::new().timeout(ms(10_000)),
                );
                calls.push((nodes[from], call));
            }
            run(&mut cluster, ms(1));
            if number as u64 == seed {
                cluster.black_hole(nodes[0]);
            }
        }
        run(&mut cluster, ms(10_000));
        for &node in &nodes {
            let (app, sent) = (cluster.app(node), (0..50).map(body).collect::<Vec<_>>());
            assert!(app.bodies() == sent && app.delivered.len() == 50, "seed {seed}");
            assert_eq!((app.talk.stats().links_replaced > 0, app.talk.stats().links_broken), (true, 0));
        }
        let is_answered =
            |&(node, call)| matches!(cluster.app(node).reply(call), Some(CallEvent::Answer { .. }));
        assert!(
            calls.iter().all(is_answered) && runs.borrow().values().all(|&runs| runs == 1),
            "seed {seed}"
        );
    }
}

#[test]
fn the_first_call_on_a_dead_idle_link_is_answered_within_two_seconds() {
    let (mut cluster, nodes, _) = linked(1);
    cluster.black_hole(nodes[1]);
    run(&mut cluster, ms(20_000));
    let call = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "second", CallOptions::new());
    run(&mut cluster, ms(2_000));
    assert!(matches!(cluster.app(nodes[0]).reply(call), Some(CallEvent::Answer { .. })));
    run(&mut cluster, ms(100_000));
    assert_eq!(
        [0, 1].map(|node| cluster.streams(nodes[node])),
        [0, 0],
        "the unused dead link is closed, too"
    );
}

#[test]
fn a_link_of_256_kbit_carries_long_messages_in_both_directions_and_is_not_replaced() {
    let (mut cluster, nodes, _) = linked(2);
    cluster.network.set_stream_bandwidth(Some(32_000));
    for (from, to) in [(0, 1), (1, 0)] {
        cluster.tell(nodes[from], Dest::One(id(to)), NEWS, vec![1; 3_000_000].into()).unwrap();
    }
    run(&mut cluster, ms(130_000));
    for &node in &nodes {
        let (app, stats) = (cluster.app(node), cluster.app(node).talk.stats());
        assert_eq!((app.bodies().len(), stats.links_replaced, stats.links_broken), (1, 0, 0));
    }
}

#[test]
fn an_idle_link_sends_nothing() {
    let (mut cluster, ..) = linked(3);
    cluster.watch(|step: &Step<'_, App>| {
        assert!(
            !step.sent.iter().any(|sent| matches!(sent.transmit, Transmit::Write { .. })),
            "{}",
            step.now
        );
        Ok(())
    });
    run(&mut cluster, ms(50_000));
}

#[test]
fn messages_take_a_relay_after_their_link_has_stalled_and_no_other_can_be_opened() {
    let (mut cluster, nodes, _) = cluster(4, 3);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "before".into()).unwrap();
    run(&mut cluster, ms(2_000));
    cluster.network.add_rule(Firewall::datagrams_only(Paths::among(&nodes[..2])));
    cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "stalled".into()).unwrap();
    run(&mut cluster, ms(20_000));
    cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "after".into()).unwrap();
    run(&mut cluster, ms(5_000));
    let reader = cluster.app(nodes[1]);
    assert_eq!(reader.bodies(), ["before", "stalled", "after"]);
    assert_eq!(reader.delivered.len(), 3);
}

#[test]
fn a_burst_of_broadcasts_crosses_a_slow_link_about_once() {
    let (mut cluster, nodes, _) = cluster(5, 3);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_stream_bandwidth(Some(32_000));
    for _ in 0..30 {
        cluster.with(nodes[0], |app, now| app.talk.broadcast(now, NEWS, vec![1; 8_000].into()).unwrap());
    }
    run(&mut cluster, ms(60_000));
    assert_eq!([1, 2].map(|node| cluster.app(nodes[node]).bodies().len()), [30, 30]);
    let sent: usize = nodes.iter().map(|&node| cluster.app(node).bytes_sent).sum();
    assert!(sent < 2 * 30 * 8_000 * 3 / 2, "{sent} bytes");
}

/// The old process has accepted the link, and its confirmation arrives after the restart has become known.
#[test]
fn a_link_that_is_being_opened_to_an_earlier_process_takes_no_message() {
    let (mut cluster, nodes, runs) = cluster(74, 2);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_link(nodes[1], nodes[0], Link { latency: ms(200)..=ms(200), loss: 0.0 });
    cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "before".into()).unwrap();
    let has_accepted = |cluster: &Cluster<App>| cluster.app(nodes[1]).talk.stats().links_opened > 0;
    cluster.run_until(cluster.now() + ms(5_000), has_accepted).unwrap();
    run(&mut cluster, ms(1));
    drop(cluster.vanish(nodes[1]));
    cluster.network.set_link(nodes[1], nodes[0], Link::default());
    cluster.network.rejoin(nodes[1]);
    cluster.restart(nodes[1], |seed, now| member(1, 2, true, &runs, seed, now));
    run(&mut cluster, ms(100));
    cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "after".into()).unwrap();
    run(&mut cluster, ms(5_000));
    assert_eq!(cluster.app(nodes[1]).bodies().last(), Some(&Bytes::from("after")));
}
