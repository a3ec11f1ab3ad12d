//! Makes a plan that fails as small as possible: fewer faults, fewer nodes, less time, a better network.

use super::super::shrinker::Shrinker;
use super::{Addresses, AttackerKind, Fault, Plan, Preset};

/// Returns a smaller plan that `fails` as well, or this one. Calls `fails` at most
/// [`SHRINK_RUNS_MAX`](crate::SHRINK_RUNS_MAX) times.
#[must_use]
#[deprecated(note = "use `Scenario::shrink`")]
pub fn shrink(plan: &Plan, fails: impl FnMut(&Plan) -> bool) -> Plan {
    Shrinker::shrink(plan, |plan| plan.validate().is_ok(), fails, pass)
}

/// Changes that leave out one thing each.
const SIMPLER: &[fn(&mut Plan)] = &[
    |plan| plan.foreigners = 0,
    |plan| plan.tweaks.clear(),
    |plan| plan.loss = 0,
    |plan| plan.latency_ms = [1, 2],
    |plan| plan.preset = Preset::Lan,
    |plan| plan.addresses = Addresses::default(),
    |plan| plan.name_bytes = 0,
    |plan| plan.max_events = 4_096,
    |plan| plan.tombstone_s = 24 * 3_600,
    |plan| plan.core_s = 0,
    |plan| plan.cut_off.clear(),
    |plan| plan.core = (0..plan.nodes).collect(),
    |plan| plan.chaos_ms = plan.chaos_ms.min(plan.strikes.last().map_or(0, |strike| strike.at_ms + 1_000)),
    |plan| plan.chaos_ms /= 2,
];

fn pass(shrinker: &mut Shrinker<Plan, impl FnMut(&Plan) -> bool>) {
    shrinker.drop_items(|plan| &mut plan.strikes);
    shrinker.drop_items(|plan| &mut plan.switches);
    shrinker.drop_items(|plan| &mut plan.latecomers);
    for strike in 0..shrinker.best.strikes.len() {
        let mut part = 0;
        while drop_part(&mut shrinker.best.strikes[strike].fault.clone(), part).is_none() {
            if !shrinker.attempt(|plan| _ = drop_part(&mut plan.strikes[strike].fault, part)) {
                part += 1;
            }
        }
    }
    let mut step = shrinker.best.nodes / 2;
    while step > 0 {
        if !shrinker.attempt(|plan| keep_nodes(plan, plan.nodes.saturating_sub(step))) {
            step /= 2;
        }
    }
    for change in SIMPLER {
        shrinker.attempt(change);
    }
}

/// Keeps the first nodes of a plan, with two of them or more in its core.
fn keep_nodes(plan: &mut Plan, nodes: u32) {
    let exists = |node: &u32| *node < nodes;
    plan.nodes = nodes;
    plan.latecomers.retain(exists);
    plan.core.retain(exists);
    plan.cut_off.retain(exists);
    for node in 0..nodes {
        if plan.core.len() < 2 && !plan.core.contains(&node) {
            plan.core.push(node);
            plan.cut_off.retain(|other| *other != node);
        }
    }
    plan.strikes.retain_mut(|strike| {
        for list in strike.fault.lists() {
            list.retain(exists);
        }
        strike.fault.nodes().iter().all(exists)
    });
}

/// Leaves out the lie, trick or node of a fault with this index. If there are fewer, returns the rest of the index.
fn drop_part(fault: &mut Fault, part: usize) -> Option<usize> {
    match fault {
        Fault::Attack { by: AttackerKind::Liar { lies }, .. } => drop_item(lies, part),
        Fault::Attack { by: AttackerKind::Caller { lies, tricks }, .. } => {
            drop_item(lies, part).and_then(|rest| drop_item(tricks, rest))
        }
        // A node that a partition or a ring leaves out is a bridge, which is another fault.
        Fault::Partition { .. } | Fault::Flap { .. } | Fault::Ring { .. } => Some(part),
        fault => fault.lists().into_iter().try_fold(part, |rest, list| drop_item(list, rest)),
    }
}

fn drop_item<T>(list: &mut Vec<T>, index: usize) -> Option<usize> {
    let rest = index.checked_sub(list.len());
    if rest.is_none() {
        list.remove(index);
    }
    rest
}
