//! Observes the scenarios that sweeps draw and save since 0.4.0.

use sim::scenario::{Scenario, Told};

use super::observe::{LONGEST, OBSERVED, Observer};
use super::observe_messages::programs;

/// Runs a scenario until its recovery. Returns the observation, and a violation of a law.
pub(crate) fn scenario(text: &str) -> (String, Option<String>) {
    // A command marks the beginning of the faults.
    let text = text.replacen("\nat ", "\nat 0 s set n0 begin = 1\nat ", 1);
    let scenario = Scenario::parse("saved", &text, None).expect("a valid scenario");
    let observer = Observer::new(scenario.nodes(), LONGEST);
    let seed = scenario.seed().expect("a seed");
    let mut is_late = false;
    let outcome =
        scenario.run(seed, vec![Box::new(observer.clone())], vec![programs(&observer)], &mut |told| {
            let Told::Command { at, text, .. } = told else { return };
            let observation = &mut *observer.0.borrow_mut();
            let time = at.since(observation.begin.unwrap_or(at));
            is_late |= text.contains(" late ") || text.contains(" batch ");
            if is_late && text.contains(" clog ") {
                observation.random_cuts.get_or_insert(time);
            }
            if text.starts_with("expect recovery") {
                observation.begin.get_or_insert(at);
                observation.duration = observation.duration.min(time);
            }
        });
    let violation = outcome.violation.filter(|violation| violation.rule != OBSERVED);
    (observer.text(), violation.map(|violation| violation.to_string()))
}
