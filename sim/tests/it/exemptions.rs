//! The laws of messages judge again after each fault, and beside it where it has no effect.

use sim::scenario::{Outcome, Scenario};

const SEED: u64 = 1;

fn run(text: &str) -> Outcome {
    println!("seed {SEED}:\n{text}");
    let scenario = Scenario::parse("test", text, None).expect("a valid scenario");
    scenario.run(SEED, Vec::new(), Vec::new(), &mut |_| {})
}

fn violated(text: &str) -> Option<&'static str> {
    run(text).violation.map(|violation| violation.rule)
}

/// On links of 600 ms, a call takes longer than the law `answered` allows.
const SLOW_CALL: &str = "ask n0 -> n1 within 20 s\nrun 20 s";

#[depth::large_test]
fn a_slow_call_violates_a_law_ten_minutes_after_a_repaired_loss() {
    let start = "cluster 3 with links 600 ms loss 1 %\nrun 30 s";
    assert_eq!(violated(&format!("{start}\nrun 10 min\n{SLOW_CALL}")), None);
    assert_eq!(violated(&format!("{start}\nlinks 600 ms\nrun 10 min\n{SLOW_CALL}")), Some("answered"));
}

#[depth::large_test]
fn each_fault_that_has_ended_excuses_no_later_call() {
    for fault in [
        "isolate n1\nrun 2 s\nrejoin n1",
        "partition n0 | n1\nrun 2 s\nreconnect",
        "pause n1\nrun 2 s\nresume n1",
        "slow n1 by 5 ms\nrun 2 s\nslow n1 by 0 s",
        "streams reset 5 % for 2 s",
        "mute ping 10 %\nrun 2 s\nrepair\nlinks 600 ms",
        "reset n1",
        "blackhole n1",
        "readdress n1",
        "bounce n1 down 2 s",
        "state n1 mode = drain",
    ] {
        let text = format!("cluster 3 with links 600 ms\nrun 30 s\n{fault}\nrun 2 min\n{SLOW_CALL}");
        assert_eq!(violated(&text), Some("answered"));
    }
}

#[depth::large_test]
fn a_fault_excuses_only_the_calls_of_its_members() {
    let beside =
        |slow| violated(&format!("cluster 3 with links 600 ms\nrun 30 s\nslow {slow} by 1 ms\n{SLOW_CALL}"));
    assert_eq!([beside("n1"), beside("n2")], [None, Some("answered")]);
}

#[depth::large_test]
fn after_a_recovery_all_members_act_under_the_full_laws() {
    let outcome = run(
        "cluster 4 with links 1 ms loss 5 %\nrun 10 s\nat 0 s readdress n1\nat 1 s isolate n2 for 30 s\n\
                       at 2 s blackhole n3\nat 3 s flush n0\nexpect recovery",
    );
    assert_eq!(outcome.explanation, None);
    let judged = |law| outcome.judgements.judged(law);
    // Each member has a message, a broadcast and a write for three others, and a channel. A grant has two demands.
    let expected = [("answered", 4), ("flush", 4), ("lock", 2 * 4), ("done", 4 * 3 * 3), ("handoff", 4 * 3)];
    assert_eq!(expected.map(|(law, _)| (law, judged(law))), expected);
}

#[depth::large_test]
fn a_second_recovery_passes_after_a_restart_of_a_voter() {
    let text = "cluster 4\nrun 10 s\npublish n0\nexpect recovery\nbounce n1 down 2 s\nexpect recovery";
    assert_eq!(run(text).explanation, None);
}

#[depth::large_test]
fn the_laws_of_messages_judge_again_after_the_ban_of_a_thief() {
    let outcome = run(&sim::thefts::text(SEED));
    assert_eq!(outcome.explanation, None);
    assert!(["answered", "reach", "flush", "lock"].iter().all(|law| outcome.judgements.judged(law) > 0));
}

#[test]
fn a_process_need_not_deliver_a_broadcast_from_before_its_start() {
    let text = "cluster 2 with watches\nrun 10 s\nbounce n1 down 2 s\nrun 500 ms\nbroadcast n0 1\nrun 4 s\nflush n0\nrun 1 s";
    assert_eq!(violated(text), None);
}

/// A thief has claimed a later epoch of a member, which raises its epoch to refute that.
///
/// Few seeds lead to that. `sim sweep --class b --json` finds another one, with `raised-epoch` in its line.
#[depth::large_test]
fn a_reader_may_count_the_messages_from_before_a_raised_epoch_again() {
    let seed = 71;
    let outcome = crate::scenarios::run(seed, &sim::thefts::text(seed), Vec::new());
    assert!(outcome.judgements.to_string().contains("raised-epoch"), "{}", outcome.judgements);
}
