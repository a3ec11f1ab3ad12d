//! The search at the depth of the build, the expected failures, and checks of the search itself.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use applications::history::{History, Item, Reply};
use applications::known::SWITCHES;
use applications::oracle::Law;
use applications::play::play;
use applications::shrink::shrink;
use applications::{Outcome, Plan, report};
use rayon::prelude::*;

/// More bytes take over a second without optimisation.
const QUICK_BYTES: f64 = 1e6;

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(relative)
}

fn files(folder: &str) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = fs::read_dir(path(folder)).unwrap().map(|it| it.unwrap().path()).collect();
    files.sort();
    files
}

fn read_plan(file: &Path) -> Plan {
    fs::read_to_string(file).unwrap().parse().unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

fn fits_depth(plan: &Plan) -> bool {
    !depth::is_quick() || plan.bytes() < QUICK_BYTES && plan.names().len() < 10
}

#[test]
fn random_applications_see_no_broken_promise() {
    let seeds = depth::seeds([100, 2_000]).into_par_iter().filter(|&seed| fits_depth(&Plan::draw(seed)));
    let outcomes: Vec<(u64, Outcome)> = seeds.map(|seed| (seed, Outcome::of(&Plan::draw(seed)))).collect();
    for (seed, outcome) in &outcomes {
        if let Some(violation) = outcome.first(None) {
            panic!("seed {seed}: {}", report(&Plan::draw(*seed), violation.law, None));
        }
    }
    let judged: BTreeSet<Law> = outcomes.iter().flat_map(|(_, it)| it.demands.keys().copied()).collect();
    let idle: Vec<&Law> = Law::ALL.iter().filter(|law| !judged.contains(law)).collect();
    assert!(idle.len() <= depth::pick([Law::ALL.len() / 2, 0]), "these laws have demanded nothing: {idle:?}");
}

#[test]
fn each_known_fault_still_fails() {
    let mut names: Vec<String> = SWITCHES.iter().map(|switch| format!("{}.json", switch.name)).collect();
    names.sort();
    assert_eq!(files("known"), names.iter().map(|name| path("known").join(name)).collect::<Vec<_>>());
    SWITCHES.par_iter().for_each(|switch| {
        let plan = read_plan(&path(&format!("known/{}.json", switch.name)));
        // A change of the protocol changes the run of a schedule, and some faults need luck.
        let mut plans = (0..20).map(|step| Plan { schedule: plan.schedule + step, ..plan.clone() });
        assert!(
            !fits_depth(&plan) || plans.any(|plan| Outcome::of(&plan).first(Some(switch.name)).is_some()),
            "{} no longer fails: remove its switch, and move its plan to fixed/",
            switch.name
        );
    });
}

#[test]
fn no_fixed_fault_returns() {
    files("fixed").par_iter().filter(|file| file.extension().is_some_and(|it| it == "json")).for_each(
        |file| {
            let plan = read_plan(file);
            for step in (0..depth::pick([1, 5])).filter(|_| fits_depth(&plan)) {
                let plan = Plan { schedule: plan.schedule + step, ..plan.clone() };
                // Without switches, because a known fault may have the same symptom.
                if let Some((violation, _)) = Outcome::of(&plan).violations.first() {
                    panic!("{}: {violation}\n{plan}", file.display());
                }
            }
        },
    );
}

/// Returns the names of the members whose flush or leave has failed.
fn failed_flushes(plan: &str) -> Vec<String> {
    let history = play(&plan.parse().unwrap());
    let failed = history.flushes.iter().filter(|flush| !flush.has_succeeded());
    failed.map(|flush| history.processes[flush.process].name.clone()).collect()
}

#[test]
fn the_responses_to_a_call_to_many_survive_a_reset() {
    let plan = r#"{"kb_per_second": 200, "members": [
      {"name": "a", "steps": [
        {"Sleep": 5000},
        {"Call": {"count": 1, "to": "All", "ask_many": true, "topic": "job/a", "timeout_ms": 15000}}]},
      {"name": "b", "copies": 3, "steps": [
        {"Serve": {"inbox": {"topic": "job/a"}, "bytes": 400000}},
        {"Sleep": 12000},
        {"Flush": 5000}]}], "faults": [
      {"kind": "Reset", "member": "a", "at_ms": 5500}]}"#;
    assert_eq!(failed_flushes(plan), [""; 0]);
}

#[test]
fn a_leave_delivers_a_message_whose_relay_has_left_and_restarted() {
    let plan = r#"{"seeds": ["b", "a"], "members": [
      {"name": "a", "end": "Leave", "steps": [
        {"Sleep": 6000},
        {"Send": {"how": {"Tell": {"Named": "c"}}, "count": 1, "topics": ["t"]}},
        {"Sleep": 4200},
        {"Send": {"how": {"Tell": {"Named": "c"}}, "count": 1, "bytes": [100000], "topics": ["t"]}},
        {"Sleep": 400}]},
      {"name": "b", "end": "Leave", "reruns": 1, "last_stays": true, "steps": [
        {"Sleep": 10250}]},
      {"name": "c", "steps": [
        {"Subscribe": {"inbox": {"topic": "t"}}}]}], "faults": [
      {"kind": {"Firewall": ["c"]}, "member": "a"},
      {"kind": "BlackHole", "member": "b", "at_ms": 10100, "for_ms": 5000}]}"#;
    assert_eq!(failed_flushes(plan), [""; 0]);
    assert!(Outcome::of(&plan.parse().unwrap()).violations.is_empty());
}

#[test]
fn each_exemption_quotes_the_manual() {
    let words = |text: &str| {
        let words = text.split_whitespace().filter(|word| !["//", "///", "//!"].contains(word));
        words.collect::<Vec<_>>().join(" ")
    };
    let pages = ["messaging", "calls", "members", "state", "locks"].map(|page| format!("docs/{page}.md"));
    let rustdoc = ["swim-talk/src", "swim-talk/src/inbox", "swim-talk/src/talk", "swim-talk/src/typed"];
    let rustdoc = rustdoc.into_iter().chain(["swim-talk/src/calls", "swim-driver/src/talk"]);
    let sources = rustdoc.flat_map(|folder| files(&format!("../../{folder}"))).filter(|file| file.is_file());
    let manual = pages.iter().map(|page| path("../..").join(page)).chain(sources);
    let manual: String = manual.map(|file| words(&fs::read_to_string(file).unwrap())).collect();

    let mut count = 0;
    for file in files("src/oracle") {
        for rest in words(&fs::read_to_string(&file).unwrap()).split("Manual: \"").skip(1) {
            let quote = rest.split('"').next().unwrap();
            assert!(manual.contains(quote), "{}: the manual no longer says {quote:?}", file.display());
            count += 1;
        }
    }
    assert!(count > 40, "only {count} quotes were found");
}

#[test]
fn a_plan_is_valid_and_is_read_back_from_its_text() {
    for seed in depth::seeds([500]) {
        let plan = Plan::draw(seed);
        assert_eq!(plan.to_string().parse(), Ok(plan), "seed {seed}");
    }
}

const SCRIPT: &str = r#"{"members": [
  {"name": "a", "steps": [
    {"Subscribe": {"inbox": {"topic": "news"}}},
    {"Serve": {"inbox": {"topic": "work"}}},
    "OpenStore"]},
  {"name": "b", "start_ms": 3000, "end": "Leave", "steps": [
    {"Send": {"topics": ["news"], "count": 3, "gap_ms": 1}},
    {"Call": {"topic": "work", "count": 1}},
    {"WriteKeys": {"count": 1}},
    {"Lock": {"times": 2, "hold_ms": 100}}]}]}"#;

#[test]
fn a_plan_repeats_its_run() {
    let plan: Plan = SCRIPT.parse().unwrap();
    assert_eq!(play(&plan).to_string(), play(&plan).to_string());
}

#[test]
fn the_oracle_objects_to_a_falsified_history() {
    let plan: Plan = SCRIPT.parse().unwrap();
    let laws = |falsify: fn(&mut History)| {
        let mut history = play(&plan);
        falsify(&mut history);
        Outcome::judge(&plan, &history).violations.iter().map(|(it, _)| it.law).collect::<Vec<_>>()
    };
    fn missed() -> (f64, Item) {
        (4.0, Item::Missed { from: "b".into(), count: 1 })
    }
    assert_eq!(laws(|_| ()), []);
    assert_eq!(laws(|it| drop(it.inboxes[0].items.pop())), [Law::Accounted, Law::Confirmed]);
    assert_eq!(laws(|it| it.inboxes[0].items[1] = missed()), [Law::Lossless, Law::Confirmed]);
    assert_eq!(laws(|it| it.inboxes[0].items.push(missed())), [Law::TrueMissed]);
    assert_eq!(laws(|it| it.inboxes[0].items.swap(0, 1)), [Law::Order]);
    assert_eq!(laws(|it| it.inboxes[0].items.push((4.0, Item::Message(2, None)))), [Law::Once]);
    assert_eq!(laws(|it| it.handlers.clear()), [Law::Response]);
    assert_eq!(
        laws(|it| it.processes[0].last_view.as_mut().unwrap().values.clear()),
        [Law::Mirror, Law::Durable]
    );
    assert_eq!(laws(|it| it.claims[0].held_until += 1.0), [Law::OneHolder]);
    assert_eq!(laws(|it| it.flushes[0].result = Some((9.0, Err("false".into())))), [Law::Flushed]);
    let reject = |history: &mut History| {
        let error =
            Reply::Error { from: None, kind: "Busy".into(), may_have_run: false, text: "busy".into() };
        history.calls[0].replies = vec![error];
    };
    assert_eq!(laws(reject), [Law::NotRun, Law::Answered]);
}

#[test]
fn shrinking_leaves_only_what_a_failure_needs() {
    let plan: Plan = SCRIPT.parse().unwrap();
    let small = shrink(&plan, |plan| plan.to_string().contains("hold_ms"));
    let expected = r#"{"members": [{"name": "b", "steps": [{"Lock": {"hold_ms": 1}}]}]}"#;
    assert_eq!(Ok(small), expected.parse());
}
