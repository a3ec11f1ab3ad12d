//! Services, and the owners of keys.

use sim::{Cluster, NodeId, Rng, Seed};
use swim_core::{Instant, MemberId};
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::{CallError, CallErrorKind, CallEvent, CallId, CallOptions, Dest, SubscribeOptions, TopicId};

use crate::app::{App, Apps as _, ECHO, NEWS, cluster, id, ms, run};
use crate::jobs::{JOBS, Queue};

const KEY: &str = "carol";

fn owners(cluster: &mut Cluster<App>, node: NodeId, topic: TopicId, count: usize) -> Vec<MemberId> {
    cluster.with(node, |app, now| app.talk.owners(now, topic, KEY.as_bytes(), count)).unwrap()
}

fn number(nodes: &[NodeId], member: MemberId) -> usize {
    (0..nodes.len()).find(|&number| id(number) == member).unwrap()
}

fn ask(cluster: &mut Cluster<App>, node: NodeId, ask: CallOptions) -> CallId {
    cluster.ask(node, Dest::Owner(&KEY), ECHO, "hi", ask)
}

/// Returns the member that has responded, or the fault.
fn reply(cluster: &Cluster<App>, node: NodeId, call: CallId) -> Option<Result<MemberId, CallError>> {
    match cluster.app(node).reply(call)? {
        CallEvent::Answer { from, .. } => Some(Ok(*from)),
        CallEvent::Error(member, fault) => {
            assert_eq!(fault.member(), *member);
            Some(Err(fault.clone()))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn all_members_agree_on_the_owners_and_skip_members_that_only_subscribe() {
    let (mut cluster, nodes, _) = cluster(91, 6);
    let subscribe_only = |app: &mut App, now| app.open(now, &[ECHO], SubscribeOptions::new().messages_only());
    cluster.with(nodes[0], subscribe_only);
    cluster.with(nodes[1], subscribe_only); // in addition to its service
    run(&mut cluster, ms(3_000));
    let serving = cluster.with(nodes[0], |app, now| app.talk.serving(now, ECHO)).unwrap();
    let mut expected: Vec<MemberId> = (1..6).map(id).collect();
    expected.sort_unstable();
    assert_eq!(serving, expected);

    let first = owners(&mut cluster, nodes[0], ECHO, 9);
    assert_eq!(first.len(), 5);
    for &node in &nodes {
        assert_eq!(owners(&mut cluster, node, ECHO, 9), first);
        assert_eq!(owners(&mut cluster, node, ECHO, 2), first[..2]);
        assert_eq!(owners(&mut cluster, node, NEWS, 9), first, "another topic of the same members");
        let call = ask(&mut cluster, node, CallOptions::new());
        run(&mut cluster, ms(200));
        assert_eq!(reply(&cluster, node, call), Some(Ok(first[0])));
        assert_eq!(cluster.tell(node, Dest::Owner(&KEY), NEWS, "x".into()), Ok(1));
    }
    run(&mut cluster, ms(200));
    let read = |member: MemberId| cluster.app(nodes[number(&nodes, member)]).bodies();
    assert_eq!(first.iter().map(|&member| read(member).len()).collect::<Vec<_>>(), [6, 0, 0, 0, 0]);
}

#[test]
fn a_service_is_found_if_its_register_has_no_room_for_the_flags_of_services() {
    let (mut cluster, nodes, _) = cluster(92, 2);
    let topics: Vec<TopicId> = (0..250).map(|number| TopicId::new(&format!("t{number}"), "raw")).collect();
    for topics in topics.chunks(50) {
        cluster.open(nodes[1], topics, SubscribeOptions::new());
    }
    run(&mut cluster, ms(5_000));
    for topic in topics {
        let serving = cluster.with(nodes[0], |app, now| app.talk.serving(now, topic)).unwrap();
        assert_eq!(serving, [id(1)]);
    }
}

#[test]
fn a_request_to_a_leaving_owner_goes_to_the_next_one() {
    let (mut cluster, nodes, _) = cluster(93, 5);
    let [first, second] = owners(&mut cluster, nodes[0], ECHO, 2)[..] else { panic!("two") };
    cluster.with(nodes[number(&nodes, first)], |app, now| app.talk.leave(now));
    // The caller does not know that yet.
    assert_eq!(owners(&mut cluster, nodes[0], ECHO, 1), [first]);
    let call = ask(&mut cluster, nodes[0], CallOptions::new());
    run(&mut cluster, ms(1_200));
    assert_eq!(reply(&cluster, nodes[0], call), Some(Ok(second)));
}

#[test]
fn a_request_to_a_crashed_owner_fails_or_waits_for_the_next_one() {
    let (mut cluster, nodes, _) = cluster(94, 5);
    let [first, second] = owners(&mut cluster, nodes[0], ECHO, 2)[..] else { panic!("two") };
    cluster.crash(nodes[number(&nodes, first)]);
    let brief = ask(&mut cluster, nodes[0], CallOptions::new().timeout(ms(2_000)));
    let repeated = CallOptions::new().timeout(ms(60_000)).wait_for_handler(ms(60_000)).idempotent();
    let repeated = ask(&mut cluster, nodes[0], repeated);
    run(&mut cluster, ms(2_001));
    let Some(Err(fault)) = reply(&cluster, nodes[0], brief) else { panic!("it ends in time") };
    assert_eq!(fault.member(), Some(first), "{fault}");
    run(&mut cluster, ms(30_000));
    assert_eq!(reply(&cluster, nodes[0], repeated), Some(Ok(second)));
}

#[test]
fn a_request_rejected_by_a_busy_owner_goes_to_no_other_member() {
    let (mut cluster, nodes, runs) = cluster(95, 4);
    let first = owners(&mut cluster, nodes[0], ECHO, 1)[0];
    let busy = number(&nodes, first);
    cluster.with(nodes[busy], |app, now| {
        app.talk.close(now, app.inboxes.remove(0));
        app.reads = false;
        app.open(now, &[ECHO], SubscribeOptions::new().max_messages(1));
    });
    run(&mut cluster, ms(3_000));
    let queued = ask(&mut cluster, nodes[0], CallOptions::new());
    let rejected = ask(&mut cluster, nodes[0], CallOptions::new());
    run(&mut cluster, ms(4_999));
    assert_eq!(reply(&cluster, nodes[0], queued), None);
    run(&mut cluster, ms(1));
    let Some(Err(fault)) = reply(&cluster, nodes[0], rejected) else { panic!("it ends in time") };
    assert_eq!((fault.kind(), fault.member()), (CallErrorKind::Busy, Some(first)));
    assert!(runs.borrow().is_empty());
}

#[test]
fn a_call_that_keeps_trying_is_answered_by_the_next_owner_after_a_crash() {
    let (mut cluster, nodes, _) = cluster(96, 5);
    let [owner, next] = owners(&mut cluster, nodes[0], ECHO, 2)[..] else { panic!("two owners") };
    cluster.crash(nodes[number(&nodes, owner)]);
    let call = ask(&mut cluster, nodes[0], CallOptions::keep_trying(ms(60_000)));
    run(&mut cluster, ms(40_000));
    assert_eq!(reply(&cluster, nodes[0], call), Some(Ok(next)));
}

fn seeds() -> std::ops::Range<u64> {
    depth::seeds([1, 20, 200, 1_000])
}

/// Cuts two callers off from their workers, and makes 40 calls once no worker is known. Returns the earlier owner of each.
fn wait_through_an_outage(seed: u64) -> (Queue, Vec<MemberId>) {
    println!("seed {seed}");
    let mut queue = Queue::new(seed, 2, 3 + Rng::new(Seed::from(seed)).index(4), 40);
    let keys: Vec<String> = (0..40).map(|key| format!("{seed}/{key}")).collect();
    let owners = queue.cluster.with(queue.nodes[0], |app, now| {
        keys.iter().map(|key| app.talk.owners(now, JOBS, key.as_bytes(), 1)[0]).collect()
    });
    queue.cluster.network.partition(&[&queue.nodes[..2], &queue.nodes[2..]]);
    queue.run(100_000);
    assert_eq!(workers(&mut queue), []);
    for key in &keys {
        queue.submit_with(0, Dest::owner(key), ms(1), CallOptions::keep_trying(ms(300_000)));
    }
    (queue, owners.unwrap())
}

fn workers(queue: &mut Queue) -> Vec<MemberId> {
    queue.cluster.with(queue.nodes[0], |app, now| app.talk.serving(now, JOBS)).unwrap()
}

/// Returns the time at which the caller knows a worker again.
fn first_return(queue: &mut Queue) -> Instant {
    for _ in 0..20_000 {
        if !workers(queue).is_empty() {
            return queue.cluster.now();
        }
        queue.run(10);
    }
    panic!("no worker has returned");
}

#[test]
fn a_call_that_has_waited_through_an_outage_goes_to_its_owner_if_that_follows_the_first_member_soon() {
    for seed in seeds() {
        let (mut queue, owners) = wait_through_an_outage(seed);
        queue.cluster.network.repair();
        first_return(&mut queue);
        queue.run(230);
        let returned = workers(&mut queue);
        queue.run(5_000);
        for (&(_, call, _), owner) in queue.calls.iter().zip(owners) {
            let from = reply(&queue.cluster, queue.nodes[0], call).unwrap().unwrap();
            assert!(from == owner || !returned.contains(&owner), "{from:?} has answered for {owner:?}");
        }
    }
}

/// Ends the outage for the first worker alone, and returns when the caller knows it.
fn return_one_worker(queue: &mut Queue) -> Instant {
    for &worker in &queue.nodes[3..] {
        queue.cluster.vanish(worker);
    }
    queue.run(60_000);
    queue.cluster.network.repair();
    first_return(queue)
}

#[test]
fn an_owner_that_does_not_return_from_an_outage_delays_only_its_own_calls_and_only_briefly() {
    for seed in seeds() {
        let (mut queue, owners) = wait_through_an_outage(seed);
        let returned = return_one_worker(&mut queue);
        queue.run(1_000);
        for (answered, owner) in queue.answered().into_iter().zip(owners) {
            let bound = if owner == id(2) { ms(150) } else { ms(400) };
            assert!(answered.is_some_and(|at| at.since(returned) < bound), "{answered:?}, {returned:?}");
        }
    }
}

#[test]
fn a_new_call_does_not_overtake_one_that_waits_for_the_owner_of_its_key() {
    for seed in seeds() {
        let (mut queue, owners) = wait_through_an_outage(seed);
        return_one_worker(&mut queue);
        let mut rng = Rng::new(Seed::from(seed));
        for key in 0..owners.len() {
            let options = CallOptions::new().wait_for_handler(ms([0, 1, 1_000, 5_000][rng.index(4)]));
            queue.submit_with(0, Dest::owner(&format!("{seed}/{key}")), ms(1), options);
            queue.run(rng.number(0..=15));
        }
        queue.run(1_000);
        let answered = queue.answered();
        let (old, new) = answered.split_at(owners.len());
        for key in 0..owners.len() {
            assert!(old[key].is_some() && old[key] <= new[key], "{old:?}, then {new:?}");
        }
    }
}

#[test]
fn a_caller_that_leaves_does_not_wait_for_silent_owners() {
    for seed in seeds() {
        let (mut queue, owners) = wait_through_an_outage(seed);
        return_one_worker(&mut queue);
        queue.cluster.with(queue.nodes[0], |app, now| app.talk.leave(now));
        queue.run(150);
        assert_eq!(queue.runs.borrow().len(), owners.len());
    }
}
