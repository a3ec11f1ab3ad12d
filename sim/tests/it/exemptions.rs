//! The laws of messages judge again after each fault, and beside it where it has no effect.

use std::fs;

use sim::Step;
use sim::internal::{Exemption, Note};
use sim::scenario::{Outcome, Program, Scenario};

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
    let outcome = run(&sim::internal::thefts::text(SEED));
    assert_eq!(outcome.explanation, None);
    assert!(["answered", "reach", "flush", "lock"].iter().all(|law| outcome.judgements.judged(law) > 0));
}

#[test]
fn a_process_need_not_deliver_a_broadcast_from_before_its_start() {
    let text = "cluster 2 with watches\nrun 10 s\nbounce n1 down 2 s\nrun 500 ms\nbroadcast n0 1\nrun 4 s\nflush n0\nrun 1 s";
    assert_eq!(violated(text), None);
}

#[test]
fn a_request_may_time_out_by_the_clock_of_its_caller() {
    let text = "cluster 2 with links 80 ms\nrun 10 s\nask n0 -> n1 within 30 s\nrun 100 ms\nclock n0 forward 36 s\nrun 2 s";
    assert_eq!(violated(text), None);
}

#[test]
fn each_exemption_quotes_the_manual() {
    for exemption in Exemption::ALL {
        let path = format!("{}/../docs/{}", env!("CARGO_MANIFEST_DIR"), exemption.page());
        let page = fs::read_to_string(&path).expect("a page of the manual");
        let page = page.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(page.contains(exemption.quote()), "{path} lacks the quote of {}", exemption.name());
    }
}

#[test]
fn a_publisher_that_restarts_after_a_month_is_heard() {
    let text = "cluster 2 with uptime 30 days\nrun 5 s\npublish n1\nrun 1 s\nrestart n1\nrun 1 s\npublish n1\nflush n1\nrun 2 s";
    assert_eq!(violated(text), None);
}

#[depth::large_test]
fn a_restarted_publisher_waits_for_a_slow_reader() {
    let text = "cluster 2 with inbox waits\nrun 10 s\nread slowly n0 every 50 ms for 2 min\npublish n1 300 of 10 KB\nrun 9 s\n\
                restart n1\nrun 4 s\npublish n1 300 of 10 KB\nrun 1 min";
    assert_eq!(violated(text), None);
}

#[depth::large_test]
fn a_full_inbox_reports_the_losses_of_three_runs() {
    let start = "cluster 2 with latecomers 1, inbox keeps-ten\nrun 10 s\nread slowly n0 nothing for 40 s";
    let jobs = "launch n1\npublish n1 20\nfinish n1\nrun 10 s\n".repeat(3);
    assert_eq!(violated(&format!("{start}\n{jobs}run 20 s")), None);
}

/// The first scenario has a flush that reports the loss to the sender. In the second, the receiver restarts and leaves.
#[depth::large_test]
fn a_leave_right_after_a_loss_keeps_all_laws() {
    for (seed, text) in [
        (
            6_000_585,
            "cluster 4 with watches, links 1 ms loss 9 %\nrun 5 s\nat 0 ms tell everyone -> n2 9\n\
             at 0 ms store everyone 1 of 0 B\nat 0 ms streams reset 1 % for 1 s\nat 40 ms flush everyone\n\
             at 0 ms finish n1\nexpect recovery",
        ),
        (
            6_000_002,
            "cluster 6 with watches\nat 0 ms bounce n0 down 1 s\nat 0 ms publish n5\n\
             at 1 s leave n5 with a job of 0 ms\nat 0 s leave n0 with a job of 0 s\nexpect recovery",
        ),
    ] {
        let scenario = Scenario::parse("test", text, None).expect("a valid scenario");
        assert_eq!(scenario.run(seed, Vec::new(), Vec::new(), &mut |_| {}).explanation, None, "seed {seed}");
    }
}

/// The receiver declares the sender dead just after its move. The reset goes to the old address, so the sender keeps writing.
#[depth::large_test]
fn a_false_death_at_the_receiver_loses_no_message() {
    let text = "cluster 2 with inbox waits\nat 0 s tell everyone -> everyone 150 every 60 ms\nat 1 s readdress n1\n\
                at 10 s read slowly n0 nothing for 0 s";
    let scenario = Scenario::parse("test", text, None).expect("a valid scenario");
    let outcome = scenario.run(8_200_480, Vec::new(), Vec::new(), &mut |_| {});
    assert_eq!(outcome.explanation, None, "seed 8200480");
    assert_eq!(outcome.judgements.needed("wait", Exemption::FalseDeath), 0, "seed 8200480");
}

#[test]
fn no_message_is_lost_in_a_minute_of_broken_connections() {
    let text = "cluster 2 sealed with seed 8500380, watches\nrun 10 s\nat 0 ms tell n0 -> n1 10\n\
                at 0 ms streams reset 19 % for 55.059 s\nat 400 ms readdress n1\nat 0 ms tell n1 -> n0\n\
                at 70 s tell n0 -> n1\nrun 10 s";
    let scenario = Scenario::parse("test", text, None).expect("a valid scenario");
    assert_eq!(scenario.run(8_500_380, Vec::new(), Vec::new(), &mut |_| {}).explanation, None);
}

/// The seed has moved, so its ping ends the join before its topics are known. The next flush reports the waiting message.
#[test]
fn a_message_that_waits_for_the_join_is_not_owed_to_a_member_without_known_topics() {
    let text = "cluster 2 with seed 9600140\nrun 10 s\nat 898 ms readdress n1\nat 898 ms bounce n0 down 226 ms\n\
                at 1.271 s tell n0 -> n1 1\nexpect recovery";
    let scenario = Scenario::parse("test", text, None).expect("a valid scenario");
    assert_eq!(scenario.run(9_600_140, Vec::new(), Vec::new(), &mut |_| {}).explanation, None);
}

/// The others find `n0` after its seeds have refused it. It sends while one of those responds to a later attempt.
#[test]
fn a_member_that_others_have_found_sends_as_one_that_has_joined() {
    let text = "cluster 4 with links loss 6 %\nat 0 s tell n0 -> everyone 3 every 15 ms\nrun 10 s\nflush n0\nrun 5 s";
    let scenario = Scenario::parse("test", text, None).expect("a valid scenario");
    for seed in 0..8 {
        assert_eq!(scenario.run(seed, Vec::new(), Vec::new(), &mut |_| {}).explanation, None, "seed {seed}");
    }
}

#[test]
fn a_new_member_fetches_an_old_write_in_time() {
    let start = "cluster 2 with watches\nat 0 ms store everyone";
    assert_eq!(
        violated(&format!("{start}\nat 10.196 s bounce n0 down 1 s\nat 11.091 s add 1\nrun 1 s")),
        None
    );
}

#[test]
fn accidents_of_connections_between_running_members_need_no_exemption() {
    for text in [
        // An idle connection closes while a message is written to it.
        "cluster 2 with links 100 ms\nrun 10 s\ntell n0 -> n1 1\nrun 60.65 s\ntell n0 -> n1 1\nflush n0\nrun 5 s",
        // A slow relay, and then a direct connection again.
        "cluster 3 with inbox waits\nrun 10 s\nlink n2 -> n1 400 ms\nlink n0 -> n1 loss 100 %\n\
             tell n0 -> everyone 1000 of 8 B every 100 ms\nrun 8 s\nlink n0 -> n1 1 ms\nrun 90 s",
        // A member learns that it was declared dead.
        "cluster 3 with inbox waits\nrun 10 s\nisolate n2 for 40 s\nrun 39 s\nlink n0 -> n1 loss 20 %\n\
             tell n0 -> everyone 300 of 8 B every 50 ms\nrun 20 s",
        // A connection stalls during its handshake.
        "cluster 2 with inbox waits\nrun 10 s\nlinks 100 ms\npublish n1\npublish n0 10 of 60 KB\nrun 550 ms\n\
             blackhole n1\nrun 20 s\npublish n0\nrun 5 s",
        // The dials to an old address are refused.
        "cluster 2 with inbox waits, links 20 ms\nrun 10 s\nreaddress n1\ntell n0 -> everyone 80 of 100 B every 100 ms\n\
             run 20 s",
    ] {
        for seed in depth::cases(0..20) {
            let scenario = Scenario::parse("test", text, None).expect("a valid scenario");
            let outcome = scenario.run(seed, Vec::new(), Vec::new(), &mut |_| {});
            assert_eq!(outcome.explanation, None, "seed {seed}:\n{text}");
        }
    }
}

/// More members than `max_direct` receive these messages.
#[depth::large_test]
fn messages_to_many_members_survive_joins_leaves_and_slow_links() {
    for text in [
        "cluster 4 with max_direct 2, links loss 6 %\nat 0 s tell everyone -> everyone 3 every 15 ms\n\
         at 0 s leave n3 with a job of 0 s\nexpect recovery",
        "cluster 4 with max_direct 2\nrun 10 s\npublish n2\nrun 500 ms\npublish n2\nreset n0\nflush n2\nfinish n2\n\
         expect recovery",
        "cluster 5 with max_direct 2\nat 0 s publish n1\nat 1 s publish n1\nat 0 s partition n3 | n4 for 2 s\n\
         expect recovery",
        "cluster 5 with max_direct 2\nrun 10 s\npublish n1\nrun 1 s\nthrottle 32 KB for 100 s\npublish n1 1 of 1 MB\n\
         run 300 s\nexpect recovery",
    ] {
        let scenario = Scenario::parse("test", text, None).expect("a valid scenario");
        for seed in depth::cases(0..20) {
            let outcome = scenario.run(seed, Vec::new(), Vec::new(), &mut |_| {});
            assert_eq!(outcome.explanation, None, "seed {seed}:\n{text}");
        }
    }
}

#[test]
fn only_an_inbox_with_the_default_policy_loses_messages_in_a_long_pause() {
    let excused = |inbox, seconds| {
        let outcome = run(&format!(
            "cluster 2 with inbox {inbox}\nrun 10 s\nread slowly n0 nothing for {seconds} s\n\
             tell n1 -> everyone 30 of 1 MB every 600 ms\nrun 20 s\nflush n1\nrun 10 s\npublish n1\nrun 1 s"
        ));
        assert_eq!(outcome.explanation, None);
        outcome.judgements.needed("wait", Exemption::LongPause) > 0
    };
    assert_eq!([excused("default", 9), excused("default", 20), excused("waits", 20)], [false, true, false]);
}

#[depth::large_test]
fn a_publisher_skips_a_reader_with_a_full_queue_only_after_thirty_seconds_of_silence() {
    let is_skipped = |seconds| {
        let outcome = run(&format!(
            "cluster 2 with inbox waits\nrun 10 s\nstreams reset 100 % for {seconds} s\npublish n1 12 of 1 MB\n\
             run 70 s\nexpect recovery"
        ));
        assert_eq!(outcome.explanation, None);
        outcome.judgements.needed("wait", Exemption::Silence) > 0
    };
    assert_eq!([20, 60].map(is_skipped), [false, true]);
}

#[depth::large_test]
fn the_count_of_missed_messages_is_exact_unless_a_partition_ends_the_session() {
    let is_too_high = |minutes| {
        let outcome = run(&format!(
            "cluster 3 with links 50 ms\nrun 10 s\ntell n1 -> everyone 100 every 50 ms\nrun 2 s\n\
             isolate n0 for {minutes} min\nrun 13 min\nexpect recovery"
        ));
        assert_eq!(outcome.explanation, None);
        outcome.judgements.needed("count", Exemption::LongDeath) > 0
    };
    assert_eq!([8, 12].map(is_too_high), [false, true]);
}

/// A thief claims a later epoch of a member, which raises its epoch to refute that. The laws of messages do not judge beside
/// a thief, so this test reads the notes itself.
#[depth::large_test]
fn a_raised_epoch_reports_no_message_as_missed() {
    let text = "cluster 4 sealed with identities\nrun 10 s\ntell everyone -> everyone 5\nrun 1 s\ncrash n2\n\
                steal n2 every 10 ms for 2 s\nrun 2 s\nban n2 at n0\nrun 10 s";
    let scenario = Scenario::parse("test", text, None).expect("a valid scenario");
    for seed in depth::cases(0..20) {
        let watcher = move |step: &Step<'_, Program>| {
            let note = step.machine.notes().last();
            assert!(!matches!(note, Some(Note::Missed { .. })), "seed {seed}: {note:?}");
            Ok(())
        };
        let outcome = scenario.run(seed, Vec::new(), vec![Box::new(watcher)], &mut |_| {});
        assert_eq!(outcome.explanation, None, "seed {seed}:\n{text}");
    }
}
