//! S22: early gossip rounds come from a budget, so neither a peer nor the program can multiply the traffic of a node.

use std::time::Duration;

use swim_core::{Config, Instant};

use super::step::NodeStep;

/// Number of early gossip rounds that a node can have at once.
pub(super) const EARLY_BURST: u32 = 12;
/// Rounds beyond them: a regular one that is due, the first of a leave, and one for a ban.
const OTHER_BURST: u32 = 3;
/// Receivers of a regular round beyond `gossip_fanout`: a dead or left member, and a suspect.
const EXTRA_FANOUT: u32 = 2;

/// A token bucket of gossip datagrams.
#[derive(Default)]
pub(super) struct Budget {
    /// Datagrams that the node is ahead of the highest rate.
    debt: f64,
    at: Instant,
    sent: u64,
    /// The settings by which the debt was counted.
    pace: (Duration, u8),
    /// Largest fanout with which the outputs that a batch still holds may have been queued.
    queued_fanout: u32,
}

/// S22: in any period, a node has at most one regular and one early round for each gossip interval, and a burst.
pub(super) fn gossip_rounds_are_bounded(budget: &mut Budget, step: &NodeStep<'_>) -> Result<(), String> {
    let Config { gossip_interval, gossip_fanout, probe_interval, .. } = *step.config;
    let fanout = u32::from(gossip_fanout);
    let now = step.now.max(step.latest);
    let elapsed = now.since(std::mem::replace(&mut budget.at, now));
    // A failed probe that confirms a suspicion is gossiped to the first accuser.
    let allowed = f64::from(2 * fanout + EXTRA_FANOUT) * elapsed.div_duration_f64(gossip_interval)
        + elapsed.div_duration_f64(probe_interval);
    let sent =
        step.stats.gossip_sent.saturating_sub(std::mem::replace(&mut budget.sent, step.stats.gossip_sent));
    let queued_fanout = budget.queued_fanout.max(fanout);
    budget.queued_fanout = if step.is_batched { queued_fanout } else { fanout };
    if std::mem::replace(&mut budget.pace, (gossip_interval, gossip_fanout)) != budget.pace {
        budget.debt = 0.0;
        return Ok(());
    }
    budget.debt -= allowed;
    // A driver that takes outputs late sends several rounds at once, so only its average rate is bounded.
    if !step.is_batched {
        budget.debt = budget.debt.max(0.0);
    }
    budget.debt += sent as f64;
    let burst = EARLY_BURST * queued_fanout + OTHER_BURST * (queued_fanout + EXTRA_FANOUT);
    if budget.debt > f64::from(burst) {
        return Err(format!(
            "gossips {:.0} datagrams beyond twice its rounds, the bound is {burst}",
            budget.debt
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::step::each_run;
    use super::super::test_step::{TestStep, at};
    use super::*;

    fn has_sent(datagrams: u64, seconds: u64) -> TestStep {
        let mut step = TestStep { now: at(seconds), ..TestStep::new() };
        step.stats.gossip_sent = datagrams;
        step
    }

    #[test]
    fn a_burst_beyond_the_budget_is_reported_also_after_a_long_quiet() {
        let law = &mut each_run(gossip_rounds_are_bounded);
        has_sent(0, 10).obeys(law);
        has_sent(51, 1_000).obeys(law);
        has_sent(52, 1_000).violates(law, "gossips 52 datagrams beyond twice its rounds, the bound is 51");
    }

    #[test]
    fn more_than_twice_the_regular_rounds_are_reported() {
        let law = &mut each_run(gossip_rounds_are_bounded);
        (0..100).for_each(|second| has_sent(41 * second, second).obeys(law));
        has_sent(41 * 99 + 45, 100).obeys(law);
        has_sent(41 * 99 + 2 * 45, 101).obeys(law);
        has_sent(41 * 99 + 3 * 45, 102).violates(law, "gossips 53 datagrams");
    }
}
