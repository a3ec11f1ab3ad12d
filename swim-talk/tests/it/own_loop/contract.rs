//! `Checked` names each duty that a loop leaves out, and accuses no correct loop.

use std::panic::catch_unwind;

use swim_core::{Checked, Instant, Machine as _, StreamId, StreamInput};
use swim_talk::{CallOptions, Dest};

use super::{DOUBLE, Loop, Mistake, talk};
use crate::app::{addr, for_each_seed, id, ms, node, sealed};

fn call(it: &mut Loop) {
    let _call = it.talks[1].call(it.now, Dest::One(id(0)), &DOUBLE, &1, CallOptions::new());
}

#[test]
fn each_duty_that_a_loop_leaves_out_is_named() {
    let mut unnamed = Vec::new();
    for (mistake, rule) in [
        (Mistake::NoTimeout, "call `handle_timeout`"),
        (Mistake::NoTransmit, "call `poll_transmit`"),
        (Mistake::NoNotices, "call `poll_notice`"),
        (Mistake::OnlyEvents, "call `poll_notice`"),
        (Mistake::Oversleeps, "ask `poll_timeout`"),
        (Mistake::NoAccepted, "without `Accepted`"),
        (Mistake::ReusedId, "its id is reused"),
        (Mistake::NoConnected, "without `Connected`"),
        (Mistake::SecondConnected, "`Connected` for an open stream"),
        (Mistake::NoWritten, "got no `Written`"),
        (Mistake::SecondWritten, "`Written` without a `Write`"),
        (Mistake::SecondFinished, "a second `Finished`"),
        (Mistake::EmptyData, "`Data` without bytes"),
        (Mistake::DataAfterFinished, "`Data` after `Finished`"),
        (Mistake::FalseRefusal, "`handle_refusal` for an open stream"),
    ] {
        let outcome = catch_unwind(|| {
            let mut it = Loop::with(Some(mistake));
            call(&mut it);
            it.run(30_000);
        });
        let text = outcome.err().and_then(|panic| panic.downcast::<String>().ok()).unwrap_or_default();
        if !text.contains(rule) {
            unnamed.push((mistake, text));
        }
    }
    assert_eq!(unnamed, []);
}

#[test]
#[should_panic(expected = "call `poll_event`")]
fn events_of_a_node_that_are_never_read_are_named() {
    let mut node = Checked::new(node(0, 1, sealed(), [0; 32], Instant::ZERO));
    for _ in 0..100 {
        node.handle_timeout(node.poll_timeout().unwrap());
        while node.poll_transmit(&mut Vec::new()).is_some() {}
    }
}

#[test]
fn a_whole_buffer_as_a_datagram_is_named_and_the_longest_datagram_is_not() {
    let receive = |len: usize| {
        let mut node = Checked::new(node(0, 1, sealed(), [0; 32], Instant::ZERO));
        node.handle_datagram(Instant::ZERO, &addr(1), &mut vec![0; len]);
    };
    receive(65_527);
    let text = catch_unwind(|| receive(65_535)).unwrap_err().downcast::<String>().unwrap();
    assert!(text.contains("only the received part"), "{text}");
}

#[test]
fn a_correct_loop_is_not_accused_although_it_pauses_and_streams_break() {
    for_each_seed(40, |_, rng| {
        let mut it = Loop::with(None);
        for _ in 0..40 {
            call(&mut it);
            it.run(rng.number(10..=1_500));
            match (rng.number(0..=3), it.peers.last_key_value()) {
                (0, _) => it.now = it.now + ms(rng.number(100..=60_000)),
                (1, Some((&end, &peer))) => {
                    it.feed(end, StreamInput::Failed);
                    it.feed(peer, StreamInput::Failed);
                }
                _ => {}
            }
        }
    });
}

#[test]
fn a_starved_loop_is_not_accused() {
    for_each_seed(20, |_, rng| {
        let mut it = Loop::with(None);
        for _ in 0..40 {
            call(&mut it);
            assert!(it.talks.iter().all(|talk| talk.poll_timeout().is_some()));
            for _ in 0..rng.number(1..=40) {
                it.now = it.now + ms(rng.number(101..=400));
                it.talks[1].handle_datagram(it.now, &addr(0), &mut [0]);
            }
            it.run(10);
        }
    });
}

#[test]
#[should_panic(expected = "the clock has stepped back")]
fn a_clock_that_steps_back_is_named_in_the_fourth_turn() {
    let mut it = Loop::joined();
    let earlier = it.now;
    it.now = earlier + ms(60_000);
    it.run(10);
    it.now = earlier;
    it.run(40);
}

#[test]
fn small_steps_back_and_times_that_were_read_before_a_pause_are_accepted() {
    let mut it = Loop::joined();
    for _ in 0..10 {
        let before = it.now;
        it.run(900);
        it.now = before;
        it.run(900);

        it.now = it.now + ms(60_000);
        it.run(10);
        for arrival in 0..10 {
            it.talks[0].handle_datagram(before + ms(arrival), &addr(1), &mut [0]);
            it.talks[0].handle_timeout(before);
        }
    }
}

#[test]
fn only_an_enabled_wrapper_checks() {
    for is_enabled in [false, true] {
        let outcome = catch_unwind(|| {
            Checked::when(is_enabled, talk(0)).handle_stream(
                Instant::ZERO,
                StreamId::Dialed(99),
                StreamInput::Written,
            );
        });
        assert_eq!(outcome.is_err(), is_enabled);
    }
}
