//! The former plan of a theft.

use std::fmt;

pub use crate::play::scenario::Outcome;
use crate::play::scenario::Scenario;
use crate::search::thefts::{CHILD, Theft};
pub use crate::world::program::Program as Actor;
use crate::{Checker, NodeId, Rng, Seed};

/// A theft, and what else happens.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[deprecated(note = "use `thefts::draw`")]
pub struct Plan {
    pub seed: u64,
    theft: Theft,
}

impl Plan {
    /// Returns the plan of this seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        // Programs have written down seeds, so the order of all draws is frozen.
        let rng = &mut Rng::new(Seed::from(seed).child(CHILD));
        let members = u32::try_from(rng.number(4..=8)).unwrap_or(4);
        let mut order: Vec<_> = (0..members).map(NodeId).collect();
        rng.shuffle(&mut order);
        let [stolen, told, away, renewed] = [order[0], order[1], order[2], order[3]];
        let mut theft = Theft {
            members,
            suite: ["hmac", "chacha", "aes"][rng.index(3)],
            loss_percent: if rng.chance(0.5) { 0 } else { rng.number(1..=20) },
            max_direct: if rng.chance(0.5) { 2 } else { 64 },
            stolen,
            host_runs: rng.chance(0.3),
            renewed: rng.chance(0.3).then_some(renewed),
            every_ms: rng.number(5..=200),
            moved: None,
            until_ban_ms: rng.number(500..=10_000),
            told,
            cut: Vec::new(),
            cut_ms: 0,
            away: None,
        };
        let mut cut = 0;
        if rng.chance(0.3) {
            cut = rng.index(members as usize / 2) + 1;
            theft.cut_ms = rng.number(1_000..=30_000);
        }
        theft.away = rng.chance(0.3).then_some(away);
        let may_be_cut = |node: &NodeId| ![Some(stolen), Some(told), theft.away].contains(&Some(*node));
        theft.cut = (0..members).map(NodeId).filter(may_be_cut).take(cut).collect();
        Self { seed, theft }
    }

    /// Returns the number of faults beside the theft.
    #[must_use]
    pub fn faults(&self) -> u64 {
        let Theft { loss_percent, host_runs, renewed, ref cut, away, .. } = self.theft;
        let faults = [loss_percent > 0, host_runs, renewed.is_some(), !cut.is_empty(), away.is_some()];
        faults.into_iter().map(u64::from).sum()
    }
}

impl fmt::Display for Plan {
    /// Writes the plan as a scenario.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.theft.text(self.seed).trim_end())
    }
}

/// Runs a plan, with `watchers` beside the laws.
#[must_use]
#[deprecated(note = "use `Scenario::run`")]
pub fn run(plan: &Plan, watchers: Vec<Box<dyn Checker<Actor>>>) -> Outcome {
    let scenario = Scenario::parse("plan", &plan.to_string(), None).expect("every command is valid");
    scenario.run(plan.seed, Vec::new(), watchers, &mut |_| {})
}
