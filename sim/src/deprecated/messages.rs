//! Plans for members that exchange messages, as replay files of format 6 hold them.

mod draw;
mod scenario;
mod shrink;

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Build, replay_file};
use crate::play::scenario::{Outcome, SHRINK_RUNS_MAX as RUNS_MAX, Scenario};
use crate::world::program::Program;
pub use crate::world::program::{Reader, To};
use crate::{Checker, Violation};
pub use shrink::shrink;

/// Number of topics on which members publish.
const TOPICS: u64 = 8;

/// Maximum number of runs that [`shrink`] tries.
#[deprecated(note = "see `scenario::SHRINK_RUNS_MAX`")]
pub const SHRINK_RUNS_MAX: u32 = RUNS_MAX;

/// A whole run before it begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[deprecated(note = "a scenario with a seed is a run")]
pub struct Plan {
    pub seed: u64,
    pub members: u32,
    pub max_direct: u32,
    pub sealed: bool,
    #[serde(default)]
    pub loss_percent: u64,
    #[serde(default)]
    pub latency_ms: u64,
    #[serde(default)]
    pub on_one_host: u32,
    pub inboxes: Vec<Reader>,
    /// A scenario that runs in place of all other fields but the seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    #[serde(default, rename = "step")]
    pub steps: Vec<Step>,
}

/// A command. Only [`Run`](Self::Run) lets time pass; all others continue beside the steps that follow. Members are numbered
/// from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
#[non_exhaustive]
#[deprecated(note = "a step is a command of a scenario")]
#[rustfmt::skip]
pub enum Step {
    Run { ms: u64 },
    Publish { from: u32, count: u64, bytes: u64, topics: u64 },
    Tell { from: Option<u32>, to: To, count: u64, bytes: u64, every_ms: u64 },
    Broadcast { from: u32, count: u64, bytes: u64, every_ms: u64 },
    Ask { from: u32, to: To, count: u64, bytes: u64, job_ms: u64, parts: u64, within_ms: u64, may_repeat: bool },
    ReadSlowly { member: u32, every_ms: u64, for_ms: u64 },
    Bounce { member: u32, down_ms: u64 },
    Leave { member: u32, job_ms: u64, down_ms: u64 },
    Cut { member: u32, from: Option<u32>, for_ms: u64 },
    Streams { reset_percent: u64, stalled_percent: u64, stall_ms: u64, for_ms: u64 },
    Crowd { to: u32, count: u64, bytes: u64, calls: u64 },
    Slow { member: u32, by_ms: u64 },
}

/// A run in a file of an earlier release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[deprecated(note = "a scenario with a seed is a run, and `Scenario::parse` reads it")]
pub struct Replay {
    pub rule: String,
    pub by: Build,
    pub messages: Plan,
}

/// Runs a plan, with `watchers` beside the laws.
///
/// # Panics
///
/// If the plan is not valid.
#[must_use]
#[deprecated(note = "use `Scenario::run`")]
pub fn run(plan: &Plan, watchers: Vec<Box<dyn Checker<Program>>>) -> Outcome {
    let mut outcome =
        plan.scenario().expect("a valid plan").run(plan.seed, Vec::new(), watchers, &mut |_| {});
    if plan.text.is_none() {
        outcome.faults = plan.faults();
    }
    outcome
}

impl Plan {
    /// Returns the number of steps that are faults.
    #[must_use]
    pub fn faults(&self) -> u64 {
        let is_fault = |step: &&Step| {
            matches!(step, Step::Bounce { .. } | Step::Cut { .. } | Step::Streams { .. } | Step::Slow { .. })
        };
        self.steps.iter().filter(is_fault).count() as u64
    }

    /// Checks what the scenario would not refuse, or not by the name of the field.
    fn check(&self) -> Result<(), String> {
        if self.text.is_some() {
            return Ok(());
        }
        for (name, number, range) in [
            ("members", self.members.into(), 2..=256),
            ("max_direct", self.max_direct.into(), 2..=1_024),
            ("loss_percent", self.loss_percent, 0..=50),
        ] {
            if !range.contains(&number) {
                return Err(format!("{name} must be {} to {}, not {number}", range.start(), range.end()));
            }
        }
        if self.inboxes.is_empty() {
            return Err("inboxes must name one at least".into());
        }
        for mut step in self.steps.iter().copied() {
            if let Some(&mut member) = step.members_mut().into_iter().find(|member| **member >= self.members)
            {
                return Err(format!("{step}: there is no n{member}"));
            }
        }
        Ok(())
    }
}

impl Step {
    /// Returns the members that it names.
    fn members_mut(&mut self) -> Vec<&mut u32> {
        fn of(to: &mut To) -> Option<&mut u32> {
            match to {
                To::One(member) | To::AllBut(member) => Some(member),
                To::Any | To::All => None,
            }
        }
        match self {
            Self::Run { .. } | Self::Streams { .. } => Vec::new(),
            Self::Publish { from, .. } | Self::Broadcast { from, .. } => vec![from],
            Self::Tell { from, to, .. } => from.iter_mut().chain(of(to)).collect(),
            Self::Ask { from, to, .. } => [from].into_iter().chain(of(to)).collect(),
            Self::Crowd { to, .. } => vec![to],
            Self::ReadSlowly { member, .. }
            | Self::Slow { member, .. }
            | Self::Bounce { member, .. }
            | Self::Leave { member, .. } => {
                vec![member]
            }
            Self::Cut { member, from, .. } => [member].into_iter().chain(from).collect(),
        }
    }
}

replay_file!(messages: Plan);

impl Replay {
    /// Whether a file is of this kind.
    #[must_use]
    pub fn recognise(text: &str) -> bool {
        text.lines().any(|line| line.trim() == "[messages]")
    }
}
