//! Local health and suspicion timeouts as in Lifeguard, and extensions of both.

use swim_codec::{Message, PingReq, Status};
use swim_core::{Config, Fact, Machine as _, State};

use crate::lab::{Lab, MS, Puppet, SECOND, ack, count, group, nack, the_node};

/// The helpers of indirect probes, and the requests to them.
fn helpers(lab: &Lab, all: &[Puppet]) -> Vec<(Puppet, PingReq)> {
    all.iter().flat_map(|&helper| lab.ping_reqs(helper).into_iter().map(move |it| (helper, it))).collect()
}

/// The statuses that the node has claimed about one member in datagrams to these.
fn statuses_sent(lab: &Lab, to: &[Puppet], about: Puppet) -> Vec<Status> {
    let claims = to.iter().flat_map(|to| lab.claims(*to, about.name.as_str()));
    claims.map(|claim| claim.status).collect()
}

/// Settings with which no member is declared dead for a long time.
fn long_suspicions(config: &mut Config) {
    config.suspicion_multiplier = 100;
}

/// Lifeguard §IV-B.
#[test]
fn each_confirmation_shortens_the_time_to_refute() {
    let all = group(9);
    // With the default interval, the node's own failed probe confirms each suspicion before the difference shows. So it
    // does if the first accuser sends the suspicion itself.
    let settings = |config: &mut Config| (config.probe_interval, config.health_max) = (SECOND * 2, 0);
    let tenths = |witnesses: usize| {
        let mut lab = Lab::with_members(Config::lan().with(settings), &all);
        all[1..=witnesses].iter().for_each(|witness| lab.receive(all[8], &[all[0].suspected(0, *witness)]));
        while lab.state(all[0]) != Some(State::Dead) {
            lab.pass_with(SECOND / 10, &all[1..]);
            assert!(lab.now.as_nanos() < 200_000_000_000, "never declared dead");
        }
        lab.now.as_nanos() / 100_000_000
    };
    let [one, two, three, four] = [1, 2, 3, 4].map(tenths);
    assert!(one > two && two > three, "{one} {two} {three}");
    assert_eq!((three, four), (80, 80), "the minimum after two confirmations");
}

#[test]
fn a_repeated_suspicion_does_not_count_as_a_confirmation() {
    let (mut lab, all) = Lab::in_group(9);
    let (bob, carol) = (all[0], all[1]);
    lab.receive(carol, &[bob.suspected(0, carol)]);
    let deadline = lab.node.poll_timeout();
    for _ in 0..50 {
        lab.receive(carol, &[bob.suspected(0, carol)]);
    }
    assert_eq!(lab.node.poll_timeout(), deadline);
    assert_eq!(count!(lab, Fact::Suspected { .. }), 1);
}

/// Lifeguard §IV-B.
#[test]
fn the_first_k_confirmations_are_gossiped_and_no_more() {
    let (mut lab, all) = Lab::settled(9);
    let mut gossiped = vec![];
    for &witness in &all[1..7] {
        lab.clear();
        lab.receive_suspicions(witness, &all[..1]);
        lab.pass_with(MS * 200, &all[1..]);
        gossiped.push(all[1..].iter().any(|to| lab.messages_to(*to).contains(&all[0].suspected(0, witness))));
    }
    // With α = 4 a suspicion needs two confirmations.
    assert_eq!(gossiped, [true, true, true, false, false, false]);
}

#[test]
fn a_suspicion_in_the_nodes_own_name_does_not_count_as_a_confirmation() {
    let (mut lab, all) = Lab::in_group(9);
    let (bob, carol) = (all[0], all[1]);
    lab.receive(carol, &[bob.suspected(0, carol)]);
    lab.clear();
    lab.receive(carol, &[bob.suspected(0, the_node())]);
    lab.pass_with(SECOND * 3 / 4, &all);
    let witnesses = statuses_sent(&lab, &all[2..], bob);
    assert!(!witnesses.is_empty());
    assert!(witnesses.iter().all(|status| *status == Status::Suspect { by: carol.id() }), "{witnesses:?}");
}

#[test]
fn a_suspect_gets_a_final_direct_and_indirect_probe() {
    let (mut lab, all) = Lab::in_group(2);
    lab.receive(all[1], &[all[0].suspected(0, all[1])]);
    lab.pass_with(SECOND * 5 / 2, &all);
    lab.clear();
    lab.pass_with(SECOND, &all[1..]);
    assert!(!lab.pings(all[0]).is_empty());
    assert!(!helpers(&lab, &all).is_empty());
}

#[test]
fn a_suspect_that_responds_to_the_final_probe_is_not_declared_dead() {
    let (mut lab, all) = Lab::in_group(2);
    lab.receive(all[1], &[all[0].suspected(0, all[1])]);
    lab.pass_with(SECOND * 120, &all);
    assert_eq!(lab.state(all[0]), Some(State::Suspect));
    lab.receive(all[0], &[all[0].alive(1)]);
    assert_eq!(lab.state(all[0]), Some(State::Alive));
}

#[test]
fn a_relayed_ack_to_the_final_probe_counts_only_from_a_helper() {
    let all = group(2);
    let unknown = Puppet::new("unknown", 99);
    for (responding, survives) in [(all[1], true), (unknown, false)] {
        let mut lab = Lab::knowing(&all);
        lab.receive(all[1], &[all[0].suspected(0, all[1])]);
        // The final probe begins a second before the end of the suspicion, or up to a gossip interval sooner.
        lab.pass_with(MS * 3_010, &all[1..]);
        let (_, request) = *helpers(&lab, &all).last().expect("a helper is asked");
        lab.receive(responding, &[ack(request.nonce)]);
        lab.pass_with(SECOND * 2, &all[1..]);
        assert_eq!(lab.state(all[0]) == Some(State::Suspect), survives);
    }
}

#[test]
fn a_failed_probe_with_silent_helpers_raises_the_health_score() {
    let (mut lab, all) = Lab::in_group(5);
    assert_eq!(lab.node.health(), 0);
    lab.until_pinged(all[0], &all[1..]);
    lab.pass(MS * 1_100);
    assert_eq!(lab.node.health(), 1);
}

/// Lifeguard §IV-A. In the paper all nacks must arrive, and the score stays as it is. Here one nack is enough and
/// lowers it: this node's network works, and most silent helpers may be dead.
#[test]
fn a_failed_probe_with_a_nack_lowers_the_health_score() {
    for (nacks, health) in [(0, 4), (1, 2), (3, 2)] {
        let (mut lab, all) = Lab::settled_with(long_suspicions, 5);
        let nonce = lab.until_pinged(all[0], &all[1..]);
        for incarnation in 0..3 {
            lab.receive(all[1], &[the_node().suspected(incarnation, all[1])]);
            lab.pass_with(MS * 200, &all[1..]);
        }
        assert_eq!(lab.node.health(), 3);
        let asked: Vec<_> = all[1..].iter().filter(|it| !lab.ping_reqs(**it).is_empty()).collect();
        assert_eq!(asked.len(), 3);
        asked[..nacks].iter().for_each(|helper| lab.receive(**helper, &[nack(nonce)]));
        lab.pass(MS * 401);
        assert_eq!((lab.state(all[0]), lab.node.health()), (Some(State::Suspect), health), "{nacks} nacks");
    }
}

#[test]
fn the_sender_of_the_last_datagram_is_among_the_helpers() {
    let all = group(40);
    for &last in &all[..8] {
        let mut lab = Lab::knowing(&all);
        lab.pass(MS * 1_000);
        let targets = lab.node.stats().probes_indirect;
        lab.receive(last, &[last.alive(0)]);
        lab.clear();
        while lab.node.stats().probes_indirect == targets {
            lab.pass(MS * 10);
        }
        let asked = helpers(&lab, &all);
        let is_target = asked.iter().all(|(_, request)| request.target == last.id());
        assert!(is_target || asked.iter().any(|(helper, _)| helper.addr == last.addr), "{asked:?}");
        assert_eq!(asked.len(), 3);
    }
}

#[test]
fn a_refutation_raises_the_health_score() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive_suspicions(bob, &[the_node()]);
    assert_eq!(lab.node.health(), 1);
}

#[test]
fn successful_probes_lower_the_health_score() {
    let (mut lab, all) = Lab::in_group(5);
    lab.pass(SECOND * 12);
    let score = lab.node.health();
    assert!(score >= 2, "{score}");
    lab.pass_with(SECOND * 120, &all);
    assert_eq!(lab.node.health(), 0);
}

#[test]
fn an_unhealthy_node_probes_less_often_unless_health_max_is_0() {
    let (mut lab, all) = Lab::in_group(40);
    let heard_now_and_then = |lab: &mut Lab, seconds| {
        for _ in 0..seconds {
            lab.receive(all[39], &[all[0].suspected(0, all[39])]);
            lab.pass(SECOND);
        }
    };
    heard_now_and_then(&mut lab, 120);
    assert_eq!(lab.node.health(), 8);
    let before = lab.node.stats().probes;
    heard_now_and_then(&mut lab, 90);
    assert_eq!(lab.node.stats().probes - before, 10);
    let config = Config::lan().with(|config| config.health_max = 0);
    let mut lab = Lab::with_members(config, &all);
    lab.pass(SECOND * 20);
    assert_eq!((lab.node.health(), lab.node.stats().probes >= 19), (0, true));
}

/// Lifeguard §IV-A: both are multiplied by the score plus one.
#[test]
fn an_unhealthy_node_stretches_the_interval_and_the_timeout_of_its_probes() {
    let (mut lab, _) = Lab::settled_with(long_suspicions, 5);
    lab.pass(SECOND * 60);
    assert_eq!(lab.node.health(), 8);
    lab.clear();
    lab.pass(SECOND * 40);
    let at = |wanted: fn(&Message<'_>) -> bool| {
        let probes = lab.datagrams().filter(|(.., messages)| messages.first().is_some_and(wanted));
        let mut times: Vec<_> = probes.map(|(_, at, ..)| at).collect();
        times.dedup();
        times
    };
    let asked = at(|message| matches!(message, Message::PingReq(_)));
    let gaps: Vec<_> = asked.windows(2).map(|pair| pair[1].since(pair[0])).collect();
    // Helpers are asked twice in each probe.
    assert!(gaps.windows(2).any(|pair| pair[0] + pair[1] == SECOND * 9), "{gaps:?}");
    let pinged = at(|message| matches!(message, Message::Ping(_)));
    // The wait for a member that responds within milliseconds is a quarter of the timeout, times nine.
    let waits = pinged.iter().flat_map(|ping| asked.iter().map(|ask| ask.since(*ping)));
    assert!(waits.into_iter().any(|wait| wait == MS * 125 * 9 || wait == MS * 500 * 9));
}

#[test]
fn a_node_that_is_isolated_for_longer_than_any_suspicion_declares_all_others_dead_soon() {
    let (mut lab, _) = Lab::in_group(40);
    let longest = Config::lan().suspicion_time(41, 0);
    lab.pass(longest);
    let probed_in_doubt = lab.node.stats().probes;
    assert!(probed_in_doubt <= 10, "{probed_in_doubt}");
    lab.pass(SECOND * 40 + Config::lan().suspicion_time(41, 2));
    assert_eq!(lab.node.members().len(), 1);
}

/// Lifeguard §IV-C.
#[test]
fn a_ping_to_a_suspect_carries_the_suspicion_before_all_other_updates() {
    let (mut lab, all) = Lab::settled(5);
    lab.receive(all[1], &[all[0].suspected(0, all[1])]);
    // Long after the last gossip of the claim.
    lab.pass_with(SECOND * 3, &all);
    let new: Vec<_> =
        (200..400).map(|port| Puppet::new(&format!("new-{port}-with-a-long-name"), port)).collect();
    new.iter().for_each(|new_member| lab.receive(all[1], &[new_member.alive(1)]));
    lab.clear();
    let known = [&all[..], &new].concat();
    lab.until_pinged(all[0], &known);
    let sent = lab.messages_to(all[0]);
    let ping = sent.iter().position(|message| matches!(message, Message::Ping(_))).expect("the ping");
    assert_eq!(sent[ping + 1], all[0].suspected(0, all[1]));
}

#[test]
fn a_node_gossips_its_own_suspicions_to_the_suspects() {
    let all = group(40);
    let config = Config::lan().with(|config| config.health_max = 0);
    let mut lab = Lab::with_members(config, &all);
    all[..8].iter().for_each(|bob| lab.receive(all[38], &[bob.suspected(0, all[39])]));
    // The node's own probes fail meanwhile.
    lab.pass(SECOND * 9);
    let suspects = |fact: &Fact, bob: Puppet| {
        matches!(fact, Fact::Suspected { member, by: Some(by) }
            if member.name == bob.name && by.as_str() == "node")
    };
    let (suspected, others): (Vec<_>, Vec<_>) =
        all[8..39].iter().copied().partition(|bob| lab.facts.iter().any(|fact| suspects(fact, *bob)));
    lab.clear();
    for value in [b"a", b"b", b"c"] {
        lab.set("key", value);
        lab.pass(SECOND / 2);
    }
    let receives = |bob: &Puppet| {
        statuses_sent(&lab, &[*bob], *bob).iter().any(|status| status.state() == State::Suspect)
    };
    // Each round notifies one of them.
    let notified = suspected.iter().filter(|bob| receives(bob)).count();
    assert!(suspected.len() > 4 && notified > 4, "{notified} of {} suspects", suspected.len());
    assert!(!others.iter().all(receives) && !all[..8].iter().all(receives));
}

#[test]
fn a_dead_or_departed_member_receives_gossip_for_a_while() {
    let all = group(5);
    let dead = Status::Dead { by: all[1].id() };
    for (gone, ago, receives) in
        [(dead, 0, true), (dead, 40, false), (Status::Left, 0, true), (Status::Left, 40, false)]
    {
        let mut lab = Lab::knowing(&all);
        match gone {
            Status::Dead { .. } => lab.declare_dead(&all[..1], &all[1..]),
            gone => lab.receive(all[1], &[all[0].claim(0, gone)]),
        }
        lab.pass_with(SECOND * ago, &all[1..]);
        lab.clear();
        lab.set("key", b"value");
        lab.pass_with(SECOND, &all[1..]);
        assert_eq!(statuses_sent(&lab, &all[..1], all[0]).contains(&gone), receives);
    }
}

#[test]
fn a_suspect_that_responds_without_refuting_is_rarely_pinged_again_whatever_the_local_health() {
    let (mut lab, [bob]) = Lab::with_settings(|config| config.suspicion_multiplier = 1, ["bob"]);
    for incarnation in 0..8 {
        lab.receive(bob, &[the_node().suspected(incarnation, bob)]);
        lab.pass(SECOND / 5);
    }
    assert!(lab.node.health() >= 4, "{}", lab.node.health());
    lab.receive(bob, &[bob.suspected(0, bob)]);
    lab.clear();
    lab.pass_with(SECOND * 10, &[bob]);
    let pings = lab.pings(bob).len();
    assert!(pings <= 40, "{pings} pings in ten seconds");
}
