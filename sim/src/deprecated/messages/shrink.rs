//! Makes a plan for members that exchange messages as small as possible: fewer steps and members, smaller numbers.

use super::super::shrinker::Shrinker;
use super::{Plan, Reader, Step};
use crate::play::scenario::Scenario;

/// Returns a smaller plan that `fails` as well, or this one. Calls `fails` at most
/// [`SHRINK_RUNS_MAX`](super::SHRINK_RUNS_MAX) times.
#[must_use]
#[deprecated(note = "use `Scenario::shrink`")]
pub fn shrink(plan: &Plan, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    if plan.text.is_none() {
        return Shrinker::shrink(plan, |plan| plan.validate().is_ok(), fails, pass);
    }
    let Ok(scenario) = plan.scenario() else { return plan.clone() };
    let with = |scenario: &Scenario| Plan {
        members: scenario.nodes(),
        text: Some(scenario.to_string()),
        ..plan.clone()
    };
    with(&scenario.shrink(|smaller| fails(&with(smaller))))
}

/// Changes that leave out one thing each.
const SIMPLER: &[fn(&mut Plan)] = &[
    |plan| plan.sealed = false,
    |plan| plan.loss_percent = 0,
    |plan| plan.latency_ms = 0,
    |plan| plan.on_one_host = 0,
    |plan| plan.max_direct = 64,
    |plan| plan.inboxes = vec![Reader::DropsOldest],
    |plan| plan.inboxes.truncate(1),
    |plan| drop(plan.inboxes.drain(..plan.inboxes.len().saturating_sub(1))),
];

fn pass(shrinker: &mut Shrinker<Plan, impl FnMut(&Plan) -> bool>) {
    shrinker.drop_items(|plan| &mut plan.steps);
    for member in (0..shrinker.best.members).rev() {
        shrinker.attempt(|plan| drop_member(plan, member));
    }
    for change in SIMPLER {
        shrinker.attempt(change);
    }
    // Each number becomes its minimum, or is halved as often as possible and then rounded.
    for step in 0..shrinker.best.steps.len() {
        for place in 0..numbers(&mut shrinker.best.steps[step]).len() {
            let mut change = |less: fn(u64) -> u64| {
                shrinker.attempt(|plan| {
                    let (number, least) = numbers(&mut plan.steps[step]).swap_remove(place);
                    *number = less(*number).max(least);
                })
            };
            if !change(|_| 0) {
                while change(|number| number / 2) {}
                change(crate::play::scenario::round);
            }
        }
    }
}

/// Leaves out a member that no step names. Those after it get the next lower number.
fn drop_member(plan: &mut Plan, member: u32) {
    if plan.steps.iter_mut().flat_map(Step::members_mut).any(|named| *named == member) {
        return;
    }
    plan.members -= 1;
    plan.on_one_host = plan.on_one_host.min(plan.members);
    for named in plan.steps.iter_mut().flat_map(Step::members_mut).filter(|named| **named > member) {
        *named -= 1;
    }
}

/// Returns the numbers of a step that can be smaller, each with its minimum.
fn numbers(step: &mut Step) -> Vec<(&mut u64, u64)> {
    match step {
        Step::Run { ms } => vec![(ms, 0)],
        Step::Publish { count, bytes, topics, .. } => vec![(count, 1), (bytes, 8), (topics, 1)],
        Step::Tell { count, bytes, every_ms, .. } | Step::Broadcast { count, bytes, every_ms, .. } => {
            vec![(count, 1), (bytes, 8), (every_ms, 0)]
        }
        Step::Ask { count, bytes, job_ms, parts, .. } => {
            vec![(count, 1), (bytes, 16), (job_ms, 0), (parts, 0)]
        }
        Step::Crowd { count, bytes, calls, .. } => vec![(count, 0), (bytes, 16), (calls, 0)],
        Step::Slow { by_ms, .. } => vec![(by_ms, 0)],
        Step::ReadSlowly { every_ms, for_ms, .. } => vec![(for_ms, 0), (every_ms, 0)],
        Step::Bounce { down_ms, .. } => vec![(down_ms, 0)],
        Step::Leave { job_ms, down_ms, .. } => vec![(job_ms, 0), (down_ms, 0)],
        Step::Cut { for_ms, .. } => vec![(for_ms, 0)],
        Step::Streams { reset_percent, stalled_percent, stall_ms, for_ms } => {
            vec![(reset_percent, 0), (stalled_percent, 0), (stall_ms, 0), (for_ms, 0)]
        }
    }
}
