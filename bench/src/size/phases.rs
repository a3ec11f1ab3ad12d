//! `bench size`: a cluster boots and rests, spreads a tag, loses three members in three ways, and replaces a tenth.

use std::fs;
use std::process::ExitCode;
use std::time::Duration;

use sim::NodeId;

use super::{Cost, Fleet, SAMPLE, SECOND};
use crate::cluster::time_until_all;
use crate::figures::digits;

/// Estimated memory of a node for each member that it knows, at the peak.
const BYTES_PER_PAIR: u64 = 140;
/// The same for the rest of a node, mostly the keys and replay windows of the members that it has heard from.
const BYTES_PER_NODE: u64 = 1_100_000;
/// Time in which a tenth of the members is replaced.
const DEPLOYMENT: Duration = Duration::from_secs(60);
/// Maximum time for which a phase waits for the end of its gossip.
const GOSSIP_MAX: Duration = Duration::from_secs(60);

/// The result of one phase.
struct Phase {
    name: &'static str,
    /// Time from the last change until all members knew it; `None` if they never did.
    known: Option<Duration>,
    cost: Cost,
    remark: String,
}

/// Prints each row as soon as it is measured, because a large cluster takes many minutes.
pub(crate) fn print(members: u32) -> ExitCode {
    let needed = u64::from(members) * (BYTES_PER_NODE + u64::from(members) * BYTES_PER_PAIR);
    if let Some(available) = available_memory()
        && available < needed
    {
        eprintln!(
            "bench: {members} members need {} MiB of memory; {} are available",
            needed >> 20,
            available >> 20
        );
        return ExitCode::FAILURE;
    }
    let head = ["known, ms", "lasts, s"].into_iter().chain(Cost::HEAD).map(String::from);
    print_row(&format!("{members} members"), head, "");
    let mut status = ExitCode::SUCCESS;
    run(members, |phase| {
        let known = match phase.known {
            Some(time) => digits(time.as_secs_f64() * 1e3),
            None => {
                status = ExitCode::FAILURE;
                "never".into()
            }
        };
        let times = [known, digits(phase.cost.time.as_secs_f64())];
        print_row(phase.name, times.into_iter().chain(phase.cost.cells()), &phase.remark);
    });
    status
}

fn print_row(name: &str, cells: impl Iterator<Item = String>, remark: &str) {
    let cells: Vec<_> = cells.map(|cell| format!("{cell:>9}")).collect();
    let row = format!("{name:<14} {}  {remark}", cells.join("  "));
    println!("{}", row.trim_end());
}

/// Returns the bytes that Linux can give to a process; `None` on other systems.
fn available_memory() -> Option<u64> {
    let text = fs::read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? * 1_024)
}

fn run(members: u32, mut report: impl FnMut(Phase)) {
    let mut finish = |fleet: &mut Fleet, name, known, remark| {
        finish_gossip(fleet);
        report(Phase { name, known, cost: fleet.take_cost(), remark });
    };
    let mut fleet = Fleet::new();
    let known = fleet.boot(members, &[]);
    finish(&mut fleet, "boot", known, String::new());

    fleet.sim.run_for(30 * SECOND);
    let remark = format!("{} connections", fleet.sim.streams(SAMPLE));
    finish(&mut fleet, "at rest", Some(Duration::ZERO), remark);

    fleet.set(SAMPLE, "role", b"primary");
    let owner = crate::swim::name(SAMPLE.0);
    let known = time_until_all(&mut fleet.sim, |node| {
        node.member(owner.as_str()).is_some_and(|owner| owner.register("role").is_some())
    });
    finish(&mut fleet, "a tag", known, String::new());

    let heap = fleet.kill(NodeId(members - 1));
    let known = fleet.until_all_list(members - 1);
    finish(&mut fleet, "a kill", known, format!("it had {} kB", digits(heap / 1e3)));

    fleet.sim.vanish(NodeId(members - 2));
    let known = fleet.until_all_list(members - 2);
    finish(&mut fleet, "a silent host", known, String::new());

    let leaver = NodeId(members - 3);
    let received =
        |fleet: &Fleet| fleet.sim.machines().get(leaver).expect("it runs").stats().datagrams_received;
    let before = received(&fleet);
    fleet.sim.with(leaver, swim_core::Node::leave);
    let known = fleet.until_all_list(members - 3);
    let remark = format!("it got {} datagrams", received(&fleet) - before);
    finish(&mut fleet, "a leave", known, remark);

    let known = deploy(&mut fleet, members - 3, members / 10);
    let remark = format!("{} failures reported", fleet.counts.borrow().failures);
    finish(&mut fleet, "a deployment", known, remark);
}

/// Replaces the last of the running members by new ones. Returns the time from the last replacement until all lists are right.
fn deploy(fleet: &mut Fleet, running: u32, replaced: u32) -> Option<Duration> {
    let mut newcomers = Vec::new();
    for old in (running - replaced..running).map(NodeId) {
        fleet.sim.run_for(DEPLOYMENT / replaced);
        fleet.sim.with(old, swim_core::Node::leave);
        // Its leave has ended by then, and the next members need its memory.
        fleet.sim.at(fleet.sim.now() + 7 * SECOND, move |sim| drop(sim.crash(old)));
        newcomers.push(crate::swim::name(fleet.add(&[]).0));
    }
    // One member after the other, because a check of all takes longer than the cluster does.
    let start = fleet.sim.now();
    let nodes: Vec<_> = fleet.sim.machines().iter().map(|(node, _)| node).collect();
    for node in nodes.into_iter().filter(|node| !(running - replaced..=running).contains(&node.0)) {
        let mut missing = newcomers.iter().peekable();
        fleet.sim.run_until(start + crate::cluster::VIRTUAL_TIMEOUT, |sim| {
            let node = sim.machines().get(node).expect("it runs");
            while missing.next_if(|name| node.member(name.as_str()).is_some()).is_some() {}
            missing.peek().is_none() && node.members().len() == running as usize
        })?;
    }
    Some(fleet.sim.now().since(start))
}

/// Runs until a second has passed without a round of gossip.
fn finish_gossip(fleet: &mut Fleet) {
    let sent =
        |fleet: &Fleet| fleet.sim.machines().iter().map(|(_, node)| node.stats().gossip_sent).sum::<u64>();
    for _ in 0..GOSSIP_MAX.as_secs() {
        let before = sent(fleet);
        fleet.sim.run_for(SECOND);
        if sent(fleet) == before {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_members_learn_of_each_phase_and_only_the_kill_and_the_silent_host_are_failures() {
        let mut failures = Vec::new();
        run(10, |phase| {
            assert!(phase.known.is_some(), "{}", phase.name);
            failures.push(phase.cost.counts.failures);
        });
        assert_eq!(failures, [0, 0, 0, 9, 8, 0, 0]);
    }
}
