//! Prints what a release draws, and what its faults do. `record` builds this program with the crates of that release.
//!
//! Each entry is a line `=== KIND SEED`, a file as the release writes it, a line `---`, and the observation of its run, if any.

#![allow(dead_code, deprecated, reason = "each release needs another part")]

mod observe;
#[cfg(feature = "messages")]
mod observe_messages;
#[cfg(feature = "saves-scenarios")]
mod observe_scenario;

use sim::Replay;
use sim::swarm::{Class, Plan};

fn main() {
    let seeds: u64 = std::env::args().nth(1).and_then(|seeds| seeds.parse().ok()).expect("a number of seeds");
    for (name, text) in sim::scenario::LIBRARY {
        let commands: Vec<_> = text.lines().filter(|line| !line.starts_with([' ', '#'])).collect();
        entry("library", name, &commands.join("\n"), None);
    }
    #[cfg(not(feature = "saves-scenarios"))]
    plans(seeds);
    #[cfg(all(feature = "messages", not(feature = "saves-scenarios")))]
    messages(seeds);
    #[cfg(feature = "saves-scenarios")]
    scenarios(seeds);
}

fn entry(kind: &str, name: impl std::fmt::Display, file: &str, run: Option<(String, Option<String>)>) {
    let (observation, violation) = run.unwrap_or_default();
    assert_eq!(violation, None, "{kind} {name}");
    println!("=== {kind} {name}\n{}\n---\n{observation}", file.trim_end());
}

fn plans(seeds: u64) {
    let file = |plan: &Plan| Replay::new(plan.clone(), "L4").to_string();
    for seed in 0..seeds {
        let plan = Plan::draw(seed, Some(Class::S));
        entry("small", seed, &file(&plan), Some(observe::plan(&plan)));
    }
    for seed in 0..seeds / 20 {
        let plan = Plan::draw(seed, Some(Class::Insider));
        entry("insider", seed, &file(&plan), Some(observe::plan(&plan)));
    }
    for seed in 0..seeds / 4 {
        // Large clusters take too long to run.
        entry("any", seed, &file(&Plan::draw(seed, None)), None);
        let plan = Plan::draw(seed, Some(Class::S));
        if observe::has_bug(&plan) {
            entry("shrunk", seed, &file(&sim::shrink(&plan, observe::has_bug)), None);
        }
    }
}

#[cfg(feature = "messages")]
fn messages(seeds: u64) {
    use sim::messages::{Plan, Replay, shrink};

    let file = |plan: &Plan| Replay::new(plan.clone(), "count").to_string();
    for seed in 0..seeds {
        let plan = Plan::draw(seed);
        let run = (seed < seeds / 8 && plan.members <= 60).then(|| observe_messages::plan(&plan));
        entry("messages", seed, &file(&plan), run);
        if observe_messages::has_bug(&plan) {
            entry("shrunk-messages", seed, &file(&shrink(&plan, observe_messages::has_bug)), None);
        }
    }
    for seed in 0..seeds / 4 {
        let plan = sim::thieves::Plan::draw(seed);
        entry("theft", seed, &format!("{plan}\n{} faults", plan.faults()), None);
    }
}

#[cfg(feature = "saves-scenarios")]
fn scenarios(seeds: u64) {
    for seed in 0..seeds {
        let text = sim::swarm::text(seed, Some(Class::S));
        entry("scenario", seed, &text, Some(observe_scenario::scenario(&text)));
        let text = sim::messages::text(seed);
        let is_cheap = seed < seeds / 4 && sim::messages::draw(seed).nodes() <= 8;
        entry("scenario", format!("t{seed}"), &text, is_cheap.then(|| observe_scenario::scenario(&text)));
        entry("scenario", format!("any{seed}"), &sim::swarm::text(seed, None), None);
        entry("scenario", format!("b{seed}"), &sim::thefts::text(seed), None);
        entry("scenario", format!("n{seed}"), &sim::networks::text(seed), None);
        // Its plans of messages have the text of a scenario in place of steps.
        let replay = sim::messages::Replay::new(sim::messages::Plan::draw(seed), "count");
        entry("messages", seed, &replay.to_string(), None);
        entry("any", seed, &Replay::new(Plan::draw(seed, None), "L4").to_string(), None);
    }
}
