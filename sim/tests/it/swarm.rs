//! Whole runs of real nodes.

use sim::internal::swarm::{self, Class};
use sim::scenario::{Outcome, Scenario};
use sim::{Broken, NodeId, Step};
use swim_core::Node;

use crate::scenarios::parse;

fn run(seed: u64, class: Class) -> Outcome {
    swarm::draw(seed, Some(class)).run(seed, Vec::new(), Vec::new(), &mut |_| {})
}

#[test]
fn every_law_holds_in_the_first_seeds() {
    for seed in depth::cases(0..12) {
        assert_eq!(run(seed, Class::S).explanation, None, "{}", swarm::text(seed, Some(Class::S)));
    }
}

#[test]
fn an_attacker_with_the_key_violates_no_law_in_the_first_seeds() {
    for seed in depth::cases(0..6) {
        let (outcome, text) = (run(seed, Class::Insider), swarm::text(seed, Some(Class::Insider)));
        assert_eq!(outcome.explanation, None, "{text}");
        assert!(outcome.marks.contains("receives: frame during an attack"), "{text}");
    }
}

/// The canary: a rule that cannot hold must fail, or nothing that passes means anything.
#[depth::large_test]
fn a_rule_that_cannot_hold_is_broken_made_small_and_repeated_from_its_text() {
    let scenario = swarm::draw(3, Some(Class::S));
    let small = scenario.shrink(|smaller| run_with_canary(smaller).violation.is_some());
    assert_eq!(small.commands().collect::<Vec<_>>(), ["cluster 2", "expect recovery"]);
    let outcome = run_with_canary(&small);
    assert_eq!(outcome.violation.expect("it sings").rule, "canary");
    let again = parse(&small.to_string());
    assert_eq!(run_with_canary(&again).hash, outcome.hash);
}

fn run_with_canary(scenario: &Scenario) -> Outcome {
    let canary = |step: &Step<'_, Node>| match step.now.as_nanos() {
        9_000_000_000.. => Err(Broken { rule: "canary", text: "it is late".into() }),
        _ => Ok(()),
    };
    scenario.run(scenario.seed().unwrap_or(1), vec![Box::new(canary)], Vec::new(), &mut |_| {})
}

#[test]
fn a_panic_is_reported_with_node_time_and_the_last_calls() {
    let outcome =
        parse("cluster 3\nrun 1 min").run(3, vec![Box::new(panic_at_ten_seconds)], Vec::new(), &mut |_| {});
    let (violation, explanation) = outcome.violation.zip(outcome.explanation).expect("it panicked");
    assert_eq!((violation.rule, violation.node), ("S15", NodeId(1)));
    assert!((10..20).contains(&(violation.time.as_nanos() / 1_000_000_000)), "{violation}");
    assert!(violation.text.starts_with("panic at the call \""), "{violation}");
    assert!(violation.text.ends_with(": it is late"), "{violation}");
    assert!(explanation.contains("last calls of n1:\n  "), "{explanation}");
    assert!(outcome.calls > 100 && outcome.marks.contains("call: start"));
}

pub(crate) fn panic_at_ten_seconds(step: &Step<'_, Node>) -> Result<(), Broken> {
    assert!(step.node != NodeId(1) || step.now.as_nanos() < 10_000_000_000, "it is late");
    Ok(())
}

#[test]
fn a_node_keeps_its_role_in_all_lines_of_a_smaller_scenario() {
    let text = "cluster 6 sealed with identities\nsteal n3 every 9 ms for 1 min\nrun 5 s\nban n3 at n5\npause n2..n4";
    let has = |smaller: &Scenario, verb| smaller.commands().any(|line| line.starts_with(verb));
    let small = parse(text).shrink(|smaller| has(smaller, "steal") && has(smaller, "ban"));
    let lines: Vec<_> = small.commands().collect();
    assert_eq!(lines, ["cluster 2", "steal n0 every 1 ms for 0 min", "ban n0 at n1"]);
}
