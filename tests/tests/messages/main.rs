//! Messages between members on every adapter, and on all three at once, over sockets of this machine.
//!
//! No test depends on the speed of the machine: every wait is for something that must happen, and ends after the
//! timeout.

#![forbid(unsafe_code)]

#[path = "../../support/adapter.rs"]
mod adapter;
#[path = "../../support/adapters.rs"]
mod adapters;
mod behaviours;
#[path = "../../support/page.rs"]
mod page;
#[path = "../../support/runtime.rs"]
mod runtime;
mod talker;
#[path = "../../support/timeout.rs"]
mod timeout;

use libtest_mimic::Trial;

use crate::adapters::Adapters;
use crate::behaviours::BEHAVIOURS;

fn main() {
    let mut trials: Vec<Trial> = Adapters::ALL
        .into_iter()
        .flat_map(|adapters| {
            BEHAVIOURS.iter().map(move |&(name, behaviour)| {
                Trial::test(format!("{}::{name}", adapters.as_str()), move || {
                    behaviour(adapters);
                    Ok(())
                })
            })
        })
        .collect();
    trials.push(page::trial("messages", page::table(&trials)));
    tests::run(trials).exit();
}
