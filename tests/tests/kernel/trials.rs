//! Lists the trials, runs them, and reports their results.

use std::process::ExitCode;
use std::sync::LazyLock;
use std::time::Duration;

use libtest_mimic::{Arguments, Failed, Trial};
use rustix::process::Signal;

use crate::adapter::Adapter;
use crate::cluster::Cluster;
use crate::node::Role;
use crate::results::Run;
use crate::rig::Rig;
use crate::rig_checks::CHECKS;
use crate::scenarios::{SCENARIOS, Scenario};
use crate::{addresses, churn, messages, moving, operators, results, talker};

pub(crate) fn main() -> ExitCode {
    moving::exec_swim();
    if let Some(role) = Role::from_args() {
        role.run();
        return ExitCode::SUCCESS;
    }
    let arguments = Arguments::from_args();
    let seed = seed();
    if !arguments.list {
        println!("TEST_SEED={}", depth::first_seed());
    }
    let conclusion = tests::run(trials(seed));
    let runs = results::runs();
    let beyond = results::beyond(&runs);
    if !runs.is_empty() && !arguments.list {
        println!("{}", results::table(&runs));
        let is_complete = !conclusion.has_failed() && beyond.is_empty() && conclusion.num_filtered_out == 0;
        if is_complete && std::env::var_os("UPDATE").is_some() {
            results::write(&runs);
        }
    }
    if beyond.is_empty() {
        return conclusion.exit_code();
    }
    println!("medians are beyond what is usual:\n{}", beyond.join("\n"));
    ExitCode::FAILURE
}

fn seed() -> u64 {
    depth::first_seed().wrapping_add(1)
}

/// The checks of the rig come first, because all others rely on it.
fn trials(seed: u64) -> Vec<Trial> {
    let mut trials: Vec<_> = CHECKS
        .iter()
        .map(|&(name, check)| {
            trial(format!("rig::{name}"), move || {
                check(&mut Rig::new(seed)?);
                Ok(())
            })
        })
        .collect();
    trials.push(Trial::test("rig::medians_reveal_a_slow_scenario_or_adapter", || {
        results::medians_reveal_a_slow_scenario_or_adapter();
        Ok(())
    }));
    trials.push(Trial::test("rig::a_series_detects_reordered_and_missing_messages", || {
        talker::a_series_detects_reordered_and_missing_messages();
        Ok(())
    }));
    trials.push(trial("messages_under_kills_pauses_and_cuts".into(), move || {
        messages::members_keep_the_guarantees(Rig::new(seed)?, seed);
        Ok(())
    }));
    for &(name, play) in operators::TRIALS {
        trials.push(trial(format!("operators::{name}"), move || Ok(play()?)));
    }
    for &(name, play) in addresses::TRIALS {
        trials.push(trial(format!("addresses::{name}"), move || Ok(play()?)));
    }
    for (name, signal) in [("moves", Signal::TERM), ("crashes_and_moves", Signal::KILL)] {
        trials.push(trial(format!("swim::a_cluster_{name}_host_by_host"), move || {
            moving::a_cluster_moves_host_by_host(Rig::new(seed)?, signal);
            Ok(())
        }));
    }
    trials.push(trial("churn::events_and_queries_reach_a_host_whose_address_was_replaced".into(), || {
        churn::events_and_queries_reach_a_host_whose_address_was_replaced();
        Ok(())
    }));
    if let Some(time) = depth::pick([None, None, None, Some(Duration::from_secs(1_800))]) {
        trials.push(trial("churn::twelve_nodes_talk_while_their_network_changes".into(), move || {
            churn::twelve_nodes_talk_while_their_network_changes(time, seed);
            Ok(())
        }));
    }
    for scenario in SCENARIOS {
        for adapter in Adapter::ALL {
            let name = format!("{}::{}", adapter.as_str(), scenario.name.replace(' ', "_"));
            trials.push(trial(name, move || play(scenario, adapter, seed)));
        }
    }
    trials
}

fn play(scenario: &'static Scenario, adapter: Adapter, seed: u64) -> Result<(), Failed> {
    let mut cluster = Cluster::new(Rig::new(seed)?, adapter);
    let times = (scenario.play)(&mut cluster);
    results::record(Run { scenario, adapter, times });
    Ok(())
}

/// A trial that is ignored where it cannot run.
fn trial(name: String, body: impl FnOnce() -> Result<(), Failed> + Send + 'static) -> Trial {
    static POSSIBLE: LazyLock<Result<(), String>> = LazyLock::new(|| Rig::new(0).map(drop));
    tests::full_trial(name, move || match &*POSSIBLE {
        Ok(()) => body().unwrap_or_else(|failed| panic!("{}", failed.message().unwrap_or_default())),
        Err(why) => tests::cannot_run(why),
    })
}
