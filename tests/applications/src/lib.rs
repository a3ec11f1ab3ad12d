//! Searches random applications for a broken promise of the manual.
//!
//! A seed [draws](Plan::draw) a [`Plan`]: a few members, their programs, and sometimes a fault. [`play`](play::play) runs it on
//! `adapter-sim`, where the programs use only the public handle and record what they see. The [`oracle`] judges that history, and
//! a failing plan is [shrunk](shrink::shrink).
//!
//! A fault that is known and not fixed has a [switch](known::SWITCHES), which keeps it from flooding the results, and a plan in
//! `known/`. That plan is an expected failure: its test fails once the fault is fixed, and then the switch has to go.

#![allow(missing_docs, reason = "most fields are named after the option or the result that they hold")]

mod draw;
pub mod history;
pub mod known;
pub mod oracle;
pub mod plan;
pub mod play;
pub mod shrink;

use std::collections::BTreeMap;

pub use crate::draw::Situation;
use crate::history::History;
use crate::known::{SWITCHES, Switch};
use crate::oracle::{Facts, Law, Violation};
pub use crate::plan::Plan;

/// The lease of locks, and the time for which a member waits for one.
pub const LEASE_MS: u32 = 4_000;
pub const LOCK_WAIT_MS: u32 = 60_000;
/// Seconds within which a missing broadcast is noticed, and fetched or given up.
pub const BROADCAST_REPAIR: f64 = 30.0;

/// The result of a plan.
pub struct Outcome {
    /// Each violation, with the first known fault that explains it.
    pub violations: Vec<(Violation, Option<&'static Switch>)>,
    /// How often each law has demanded something.
    pub demands: BTreeMap<Law, u64>,
}

impl Outcome {
    /// Plays and judges a plan.
    #[must_use]
    pub fn of(plan: &Plan) -> Self {
        Self::judge(plan, &play::play(plan))
    }

    #[must_use]
    pub fn judge(plan: &Plan, history: &History) -> Self {
        let facts = Facts::new(plan, history);
        let verdict = oracle::judge(&facts);
        let explain = |violation: Violation| {
            let switch = SWITCHES.iter().find(|switch| switch.explains(&facts, &violation));
            (violation, switch)
        };
        Self { violations: verdict.violations.into_iter().map(explain).collect(), demands: verdict.demands }
    }

    /// Returns the first violation that the switch with this name explains, or for `None` that no switch explains.
    #[must_use]
    pub fn first(&self, switch: Option<&str>) -> Option<&Violation> {
        let found = self.violations.iter().find(|(_, explained)| explained.map(|it| it.name) == switch);
        found.map(|(violation, _)| violation)
    }
}

/// Shrinks a plan that has such a violation, and returns that in words, followed by the plan.
#[must_use]
pub fn report(plan: &Plan, law: Law, switch: Option<&str>) -> String {
    let find = |plan: &Plan| {
        let mut violations = Outcome::of(plan).violations.into_iter();
        violations.find(|(it, explained)| it.law == law && explained.map(|it| it.name) == switch)
    };
    let plan = shrink::shrink(plan, |plan| find(plan).is_some());
    let (violation, _) = find(&plan).expect("a plan repeats its run");
    format!("{violation}\n{plan}")
}
