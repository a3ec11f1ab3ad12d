//! `swim demo`.

use rustix::process::Signal;

use crate::process::Swim;

/// Times in the summary, in seconds.
const MEASURES: [&str; 8] = [
    "full_membership_s",
    "register_everywhere_s",
    "suspected_s",
    "detection_s",
    "all_informed_s",
    "rejoin_s",
    "leave_s",
    "exit_known_s",
];

#[test]
fn the_demo_succeeds_and_measures_everything() {
    let demo = Swim::run(["demo", "--json", "--nodes", "3", "--adapter", "mixed"]).success();
    let events = demo.events();
    let last = events.last().expect("a summary");
    assert_eq!(last["ok"], true, "{last}");
    let summary = last["summary"].as_object().expect("an object");
    assert_eq!(summary.keys().collect::<Vec<_>>(), MEASURES);
    assert!(summary.values().all(|time| time.as_f64().is_some_and(|time| time >= 0.0)), "{last}");
    assert!(summary["suspected_s"].as_f64() <= summary["detection_s"].as_f64());
    assert!(summary["detection_s"].as_f64() <= summary["all_informed_s"].as_f64());
    // The leave is known when the last other node has learnt of it, which is before the leaving node ends.
    let learnt = events.iter().rfind(|event| event["event"] == "left" && event["observer"] != "n1");
    assert_eq!(summary["leave_s"], learnt.expect("the others learn of the leave")["step_t"]);
}

#[test]
fn the_demo_prints_every_step() {
    let demo = Swim::run(["demo", "--nodes", "3"]).success();
    let text = demo.lines.join("\n");
    let expected = [
        "AES-256-GCM",
        "1. n2 and n3 join through n1",
        "all 3 nodes know all 3 members",
        "2. n2 sets a tag",
        "knows role = database of n2",
        "3. the host of n3 loses power",
        "suspects n3",
        "declare",
        "4. n3 starts again",
        "5. the process of n3 is killed",
        "the process of n3 has ended",
        "7. n1 leaves the cluster",
        "learns that n1 left",
        "8. n2 and n3 want the same lock",
        "releases the lock",
        "holds the lock, with the larger token",
        "9. n2 sends messages",
        "receives \"version 2 is out\"",
        "is killed while it works on job",
        "all calls have ended",
        "Measured",
    ];
    for part in expected {
        assert!(text.contains(part), "'{part}' is missing:\n{text}");
    }
    assert_eq!(demo.stderr, "", "no log interrupts the steps");
    assert!(!text.contains('\x1b'), "colours are for terminals");
    let too_long: Vec<_> = demo.lines.iter().filter(|line| line.chars().count() > 80).collect();
    assert!(too_long.is_empty(), "a terminal has 80 columns: {too_long:#?}");
}

/// Also as the first process of a container, which ignores signals without a handler.
#[test]
fn ctrl_c_ends_the_demo_at_once() {
    let mut demo = Swim::start(["demo", "--json"]);
    demo.wait_for_text("{");
    demo.signal(Signal::INT);
    assert_eq!(demo.end().code(), Some(130));
}
