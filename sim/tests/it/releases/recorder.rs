//! Prints what a release draws, and what its faults do. `record` builds this program with the crates of that release.
//!
//! Each entry is a line `=== KIND SEED`, a file as the release writes it, a line `---`, and the observation of its run, if any.

#![allow(dead_code, deprecated, reason = "each release needs another part")]

mod observe;
#[cfg(feature = "messages")]
mod observe_messages;

use sim::Replay;
use sim::swarm::{Class, Plan};

fn main() {
    let seeds: u64 = std::env::args().nth(1).and_then(|seeds| seeds.parse().ok()).expect("a number of seeds");
    for (name, text) in sim::scenario::LIBRARY {
        let commands: Vec<_> = text.lines().filter(|line| !line.starts_with([' ', '#'])).collect();
        entry("library", name, &commands.join("\n"), None);
    }
    plans(seeds);
    #[cfg(feature = "messages")]
    messages(seeds);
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
