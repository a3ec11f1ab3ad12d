//! Network coordinates and estimated round trips.

use std::time::Duration;

use proptest::prelude::{any, prop_assert, proptest};
use swim_codec::{Coordinate, Message, Nonce};
use swim_core::{DropReason, StreamId, StreamInput};

use crate::lab::{Lab, MS, Puppet, SECOND, Sent, ack, ping};

/// A coordinate on the first axis, with this distance from the origin.
fn at(seconds: f32) -> Coordinate {
    Coordinate { vector: [seconds, 0., 0., 0., 0., 0., 0., 0.], height: 1e-5, adjustment: 0., error: 0.1 }
}

/// The node pings `target`, which responds after `rtt` with its coordinate.
fn probe(lab: &mut Lab, target: Puppet, rtt: Duration, coordinate: Coordinate) {
    lab.clear();
    let nonce = lab.until_pinged(target, &[]);
    lab.pass(rtt);
    lab.receive(target, &[ack(nonce), Message::Coordinate(coordinate)]);
}

#[test]
fn an_ack_to_a_member_carries_a_coordinate_of_46_bytes() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.pass_with(SECOND * 60, &[bob]);
    lab.clear();
    lab.receive(bob, &[ping(1)]);
    let (_, _, len, messages) = lab.datagrams().next().expect("the answer");
    assert!(matches!(messages, [Message::Ack(_), Message::Coordinate(_)]), "{messages:?}");
    assert_eq!(len, 36 + 18 + 46 + 16);
    assert_eq!(lab.coordinates(bob), [lab.node.coordinate()]);
}

#[test]
fn pings_and_gossip_carry_no_coordinate() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.pass(SECOND * 3);
    assert!(lab.datagrams().count() > 3);
    assert_eq!(lab.coordinates(bob), []);
}

#[test]
fn estimates_converge_to_the_measured_round_trips() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    for _ in 0..100 {
        probe(&mut lab, bob, MS * 80, at(0.02));
    }
    let estimate = lab.node.estimate_rtt("node", "bob").expect("both are known");
    assert!((MS * 78..MS * 82).contains(&estimate), "{estimate:?}");
    assert_eq!(lab.node.estimate_rtt("bob", "node"), Some(estimate));
    assert!(lab.node.coordinate().error < 0.2);
    assert_eq!(lab.node.coordinate_of("bob"), Some(at(0.02)));
    let counted = &lab.node.stats().round_trips;
    assert_eq!(counted.count(), 100);
    assert!((MS * 8_000..MS * 8_100).contains(&counted.sum()), "{:?}", counted.sum());
}

#[test]
fn the_round_trip_between_two_other_members_is_estimated_from_their_coordinates() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    for (puppet, place) in [(bob, at(0.03)), (carol, at(-0.02))] {
        lab.clear();
        let other = if puppet.addr == bob.addr { carol } else { bob };
        let nonce = lab.until_pinged(puppet, &[other]);
        lab.receive(puppet, &[ack(nonce), Message::Coordinate(place)]);
    }
    let estimate = lab.node.estimate_rtt("bob", "carol").expect("both are known");
    assert!(estimate.abs_diff(MS * 50) < MS / 10, "{estimate:?}");
}

#[test]
fn there_is_no_estimate_for_a_member_without_a_coordinate() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    assert_eq!(lab.node.estimate_rtt("node", "unknown"), None);
    assert_eq!(lab.node.estimate_rtt("unknown", "unknown"), None);
    assert_eq!(lab.node.estimate_rtt("node", "bob"), None);
    assert_eq!(lab.node.estimate_rtt("node", "node"), Some(Duration::ZERO));
    probe(&mut lab, bob, MS, at(0.01));
    assert!(lab.node.estimate_rtt("node", "bob").is_some());
    assert_eq!(lab.node.estimate_rtt("bob", "bob"), Some(Duration::ZERO));
}

#[test]
fn a_member_that_sends_no_coordinate_is_probed_as_usual() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.pass_with(SECOND * 60, &[bob]);
    assert_eq!(lab.node.stats().probes_failed, 0);
    assert_eq!(lab.node.estimate_rtt("node", "bob"), None);
}

#[test]
fn one_late_ack_does_not_change_a_coordinate() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    for _ in 0..50 {
        probe(&mut lab, bob, MS * 10, at(0.005));
    }
    let before = lab.node.estimate_rtt("node", "bob").expect("both are known");
    probe(&mut lab, bob, MS * 400, at(0.005));
    let after = lab.node.estimate_rtt("node", "bob").expect("both are known");
    assert!(before.abs_diff(after) < MS, "{before:?} {after:?}");
}

#[test]
fn implausible_coordinates_are_ignored_and_counted() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    probe(&mut lab, bob, MS * 10, at(0.01));
    let (before, estimate) = (lab.node.coordinate(), lab.node.estimate_rtt("node", "bob"));
    let absurd = [
        at(f32::NAN),
        at(f32::INFINITY),
        at(10.5),
        Coordinate { height: -1.0, ..at(0.0) },
        Coordinate { adjustment: f32::NEG_INFINITY, ..at(0.0) },
        Coordinate { error: 1.6, ..at(0.0) },
    ];
    for coordinate in absurd {
        probe(&mut lab, bob, MS * 10, coordinate);
    }
    assert_eq!(lab.dropped(DropReason::ImplausibleCoordinate), 6);
    assert_eq!((lab.node.coordinate(), lab.node.estimate_rtt("node", "bob")), (before, estimate));
    assert_eq!(lab.node.stats().probes_failed, 0, "the acks counted all the same");
}

#[test]
fn a_coordinate_counts_once_and_only_after_the_ack_that_measured_the_round_trip() {
    let (mut lab, [bob, eve]) = Lab::among(["bob", "eve"]);
    let unasked = [Message::Coordinate(at(1.0))];
    lab.receive(bob, &unasked);
    lab.receive(bob, &[ack(Nonce::from_u64(7)), unasked[0]]);
    let nonce = lab.until_pinged(bob, &[eve]);
    lab.pass(MS * 5);
    lab.receive(bob, &[ack(nonce)]);
    lab.receive(bob, &unasked);
    assert_eq!((lab.node.coordinate().vector, lab.node.estimate_rtt("node", "bob")), ([0.0; 8], None));
    lab.clear();
    let nonce = lab.until_pinged(bob, &[eve]);
    lab.pass(MS * 5);
    lab.receive(bob, &[ack(nonce), unasked[0]]);
    let moved = lab.node.coordinate();
    assert_ne!(moved.vector, [0.0; 8]);
    lab.receive(bob, &[ack(nonce), unasked[0]]);
    assert_eq!(lab.node.coordinate(), moved);
}

#[test]
fn a_relayed_ack_measures_no_round_trip() {
    let (mut lab, [bob, helper]) = Lab::among(["bob", "helper"]);
    let nonce = lab.until_pinged(bob, &[helper]);
    lab.pass(MS * 600);
    lab.receive(helper, &[ack(nonce), Message::Coordinate(at(1.0))]);
    assert_eq!(lab.node.coordinate().vector, [0.0; 8]);
    assert_eq!(lab.node.stats().probes_failed, 0);
}

#[test]
fn a_member_that_restarts_closer_gets_a_shorter_estimate() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    probe(&mut lab, bob, MS, at(0.5));
    let far = lab.node.estimate_rtt("node", "bob").expect("both are known");
    probe(&mut lab, bob, MS, at(0.0));
    assert!(lab.node.estimate_rtt("node", "bob").expect("both are known") < far);
}

#[test]
fn a_coordinate_on_a_stream_ends_it() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let stream = StreamId::Accepted(0);
    lab.stream(stream, StreamInput::Accepted { from: bob.addr.clone() });
    let mut frame = bob.stream_frame(lab.id().destination(), &[Message::Coordinate(at(0.0))]);
    lab.stream(stream, StreamInput::Data(&mut frame));
    assert_eq!(lab.dropped(DropReason::OutOfPlace), 1);
    assert!(matches!(lab.sent.last(), Some(Sent::Abort { .. })));
}

#[depth::large_test]
fn a_forgotten_member_leaves_no_coordinate() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    probe(&mut lab, bob, MS, at(0.01));
    lab.receive(bob, &[bob.left(0)]);
    lab.pass(lab.node.config().tombstone + SECOND);
    assert_eq!(lab.node.estimate_rtt("node", "bob"), None);
    lab.receive(bob, &[bob.alive(1)]);
    assert_eq!(lab.node.estimate_rtt("node", "bob"), None);
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(depth::property_cases(256)))]

    #[test]
    fn any_received_coordinate_keeps_the_estimates_in_range(bits in any::<[u32; 11]>(), rtt in 0u64..490) {
        let (mut lab, [bob]) = Lab::among(["bob"]);
        probe(&mut lab, bob, MS * u32::try_from(rtt).expect("small"), Coordinate::from_bits(bits));
        let here = lab.node.coordinate();
        prop_assert!(here.vector.iter().all(|component| component.abs() < 10.0), "{here:?}");
        prop_assert!((0.0..=10.0).contains(&here.height) && (0.0..=1.5).contains(&here.error), "{here:?}");
        let estimate = lab.node.estimate_rtt("node", "bob");
        prop_assert!(estimate.is_none_or(|estimate| estimate < SECOND * 80), "{estimate:?}");
    }
}
