//! Scenarios: what the files in `sim/scenarios` do not cover.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use sim::internal::Note;
use sim::laws::HasNode;
use sim::scenario::{LIBRARY, Outcome, Scenario, Told};
use sim::{Broken, Checker, NodeId, Step};
use swim_core::Node;

pub(crate) fn parse(text: &str) -> Scenario {
    Scenario::parse("story", text, None).expect("a good scenario")
}

/// Runs a scenario, and checks that it holds.
pub(crate) fn run(seed: u64, text: &str, watchers: Vec<Box<dyn Checker<Node>>>) -> Outcome {
    let outcome = parse(text).run(seed, watchers, Vec::new(), &mut |_| {});
    assert_eq!(outcome.explanation, None, "seed {seed}:\n{text}");
    outcome
}

#[test]
fn a_failed_expectation_ends_a_scenario() {
    let scenario = parse("cluster 3\nrun 10 s\ncrash n2\nexpect n0 believes n2 dead within 1 s\nrun 1 h");
    let (text, ending) = scenario.transcript(1);
    assert!(text.contains("\n    FAILED: not within 1.0 s: n0 believes that n2 is "), "{text}");
    assert!(ending.failure.is_some() && ending.simulated.as_secs() < 20);
}

#[test]
fn a_violated_law_ends_a_scenario() {
    let (text, ending) = parse("cluster 3\nrun 10 s\nset n0 role = db\nexpect quiet for 10 s").transcript(1);
    assert!(text.contains("FAILED: S12 broken by "), "{text}");
    assert!(ending.failure.is_some());
}

#[test]
fn every_scenario_has_a_title_of_whole_sentences() {
    for (name, text) in LIBRARY {
        let scenario = parse(text);
        let title = scenario.title();
        assert!(title.ends_with(['.', '?']) && !title.contains(['#', '\n']), "{name}: {title}");
    }
}

/// Number of requests that the latest process of each node has handled.
#[derive(Clone, Default)]
struct Handled(Rc<RefCell<BTreeMap<NodeId, usize>>>);

impl<M: HasNode> Checker<M> for Handled {
    fn check(&mut self, step: &Step<'_, M>) -> Result<(), Broken> {
        let notes = step.machine.program().expect("a program").notes();
        let count = notes.iter().filter(|note| matches!(note, Note::Started { .. })).count();
        self.0.borrow_mut().insert(step.node, count);
        Ok(())
    }
}

#[test]
fn the_servers_of_the_rolling_restart_handle_all_calls() {
    let text = include_str!("../../scenarios/a_rolling_restart_with_calls.txt");
    // The first restart is enough, and keeps the test quick.
    let scenario = parse(text.split_once("leave n1").expect("a second restart").0);
    let handled = Handled::default();
    assert_eq!(scenario.play_messages(1, vec![Box::new(handled.clone())], &mut |_| {}).failure, None);
    let handled = handled.0.borrow();
    assert!(handled[&NodeId(3)] == 0 && handled.values().sum::<usize>() > 0, "{handled:?}");
}

#[test]
fn a_scenario_may_end_its_lines_with_crlf() {
    assert_eq!(parse("cluster 3\r\nnews").transcript(1).0, parse("cluster 3\nnews").transcript(1).0);
}

#[test]
fn output_in_a_scenario_is_replaced() {
    let text = "# A story.\n\ncluster 3\nexpect agreement within 10 s\n    something else\nnews";
    let (transcript, ending) = parse(text).transcript(1);
    assert_eq!(ending.failure, None);
    assert!(!transcript.contains("something else"));
    assert_eq!(parse(&transcript).transcript(1).0, transcript);
}

#[test]
fn a_command_is_reported_with_time_and_line_before_its_output() {
    let mut told = Vec::new();
    parse("# Why.\ncluster 2\nrun until 5 s\ntraffic").play(1, Vec::new(), &mut |line| {
        told.push(match line {
            Told::Command { at, line, text } => format!("{line} at {at}: {text}"),
            other => other.to_string(),
        });
    });
    assert_eq!(told[..3], ["# Why.", "2 at 0.000000s: cluster 2", "3 at 1.000000s: run until 5 s"]);
    assert!(told[4].starts_with("    in "), "{told:?}");
}

#[depth::large_test]
fn a_scenario_holds_with_other_sizes_and_seeds() {
    let (_, text) = LIBRARY.iter().find(|(name, _)| *name == "split_in_half").expect("it is there");
    for (nodes, seed) in [(5, 1), (16, 2), (24, 3)] {
        let scenario = Scenario::parse("split_in_half", text, Some(nodes)).expect("it scales");
        let (transcript, ending) = scenario.transcript(seed);
        assert_eq!(ending.failure, None, "{nodes} nodes, seed {seed}:\n{transcript}");
        assert!(transcript.contains(&format!("\ncluster {nodes}\n")), "{transcript}");
    }
}

#[test]
fn a_panic_ends_a_scenario_and_is_reported_with_node_and_time() {
    let watchers: Vec<Box<dyn Checker<_>>> = vec![Box::new(crate::swarm::panic_at_ten_seconds)];
    let mut told = String::new();
    let ending =
        parse("cluster 3\nrun 20 s\nrun 1 h").play(1, watchers, &mut |line| told += &format!("{line}\n"));
    let violation = ending.violation.expect("it panicked");
    assert_eq!((violation.rule, violation.node.0), ("S15", 1));
    assert!(told.contains("FAILED: S15 broken by n1 at 10."), "{told}");
    assert!(!told.contains("run 1 h"), "{told}");
}

/// Checks that a scenario holds with several seeds.
fn holds(text: &str) {
    for seed in depth::cases(0..5) {
        run(seed, text, Vec::new());
    }
}

#[test]
fn foreign_clusters_are_sealed_if_the_cluster_is() {
    holds("cluster 5 sealed\nforeigners 1\nrun 20 s\nstrangers n4\nrun 20 s");
}

#[test]
fn a_node_may_restart_or_move_several_times_at_once() {
    holds("cluster 5\nrestart n1\nrestart n1\nmove n1\nmove n1\nexpect agreement within 1 min");
}

#[depth::large_test]
fn very_short_probe_intervals_are_allowed() {
    holds("cluster 5 with probe_interval 10 ms, probe_timeout 1 ms\nrun 5 s");
}

#[depth::large_test]
fn an_attacker_may_take_the_address_of_an_unreachable_member() {
    holds("cluster 5 lan sealed\nisolate n1\nlie thefts on streams for 1 min");
    holds("cluster 12 lan sealed\nrun 20 s\nmove n1\nlie thefts for 3 s\nrun 20 s");
}

/// Without a fault a call must succeed within a second, which is less than a round trip here.
#[test]
fn members_with_identities_are_held_to_the_laws_of_messages() {
    let text =
        "cluster 3 wan sealed with identities, links 600 ms\nrun 1 min\nask n0 -> n1 2 every 20 s\nrun 30 s";
    let (transcript, ending) = parse(text).transcript(1);
    assert_eq!(ending.violation.map(|violation| violation.rule), Some("answered"), "{transcript}");
}

#[test]
fn an_indented_command_is_refused_and_not_taken_for_output() {
    for command in ["  crash n1", "    carsh n1", "\tcrsh n1"] {
        let text = format!("cluster 3\n    true after 1 s\n{command}\n");
        let error = sim::scenario::Scenario::parse("story", &text, None).expect_err(command);
        assert!(error.line == 3 && error.to_string().contains("must not be indented"), "{error}");
    }
}
