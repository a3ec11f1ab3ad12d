//! Messages between members on every adapter, and on all three at once, over sockets of this machine.

mod behaviours;
mod talker;

use libtest_mimic::Trial;

use self::behaviours::BEHAVIOURS;
pub(crate) use self::talker::eventually;
use crate::adapters::Adapters;
use crate::page;

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials: Vec<Trial> = Adapters::ALL
        .into_iter()
        .flat_map(|adapters| {
            BEHAVIOURS.iter().map(move |&(name, behaviour)| {
                tests::trial(format!("messages::{}::{name}", adapters.as_str()), move || behaviour(adapters))
            })
        })
        .collect();
    trials.push(page::trial("messages", page::table(&trials)));
    trials
}
