//! Plans for members that exchange messages, as replay files of format 6 hold them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Build, command, replay_file};
use crate::play::scenario::{Outcome, SHRINK_RUNS_MAX as RUNS_MAX, Scenario};
use crate::world::program::Program;
pub use crate::world::program::{Reader, To};
use crate::{Checker, Violation};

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
    plan.scenario().expect("a valid plan").run(plan.seed, Vec::new(), watchers, &mut |_| {})
}

/// Returns a smaller plan that `fails` as well, or this one.
#[must_use]
#[deprecated(note = "use `Scenario::shrink`")]
pub fn shrink(plan: &Plan, mut fails: impl FnMut(&Plan) -> bool) -> Plan {
    let Ok(scenario) = plan.scenario() else { return plan.clone() };
    Plan::of(&scenario.shrink(|smaller| fails(&Plan::of(smaller))))
}

impl Plan {
    /// Returns the plan of this seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        Self::of(&crate::search::messages::draw(seed))
    }

    fn of(scenario: &Scenario) -> Self {
        Self {
            seed: scenario.seed().unwrap_or(1),
            members: scenario.nodes(),
            max_direct: 64,
            sealed: false,
            loss_percent: 0,
            latency_ms: 0,
            on_one_host: 0,
            inboxes: vec![Reader::DropsOldest],
            text: Some(scenario.to_string()),
            steps: Vec::new(),
        }
    }

    /// Returns the number of steps that are faults.
    #[must_use]
    pub fn faults(&self) -> u64 {
        let is_fault = |step: &&Step| {
            matches!(step, Step::Bounce { .. } | Step::Cut { .. } | Step::Streams { .. } | Step::Slow { .. })
        };
        self.steps.iter().filter(is_fault).count() as u64
    }
}

impl fmt::Display for Plan {
    /// Writes the plan as a scenario.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(text) = &self.text {
            return f.write_str(text);
        }
        let Self { seed, members, max_direct, loss_percent, latency_ms, on_one_host, .. } = self;
        let sealed = if self.sealed { " sealed" } else { "" };
        let latency = if *latency_ms > 0 { format!("{latency_ms} ms") } else { "1 ms to 2 ms".into() };
        write!(
            f,
            "# seed {seed}: {members} members that exchange messages\n\ncluster {members}{sealed} with seed {seed}, "
        )?;
        write!(
            f,
            "max_direct {max_direct}, on_one_host {on_one_host}, links {latency} loss {loss_percent} %"
        )?;
        self.inboxes.iter().try_for_each(|inbox| write!(f, ", inbox {}", inbox.name()))?;
        f.write_str("\nrun 10 s")?;
        self.steps.iter().try_for_each(|step| write!(f, "\n{step}"))?;
        f.write_str("\nexpect recovery")
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = command(self, "do", FORMS);
        match *self {
            Self::Cut { member, from: None, for_ms } => write!(f, "isolate n{member} for {for_ms} ms"),
            Self::Ask { parts, within_ms, may_repeat, .. } => {
                let parts = if parts > 0 { format!(" in {parts} parts") } else { String::new() };
                let repeated = if may_repeat { " repeated" } else { "" };
                write!(f, "{line}{parts} within {within_ms} ms{repeated}")
            }
            Self::Crowd { to, count, bytes, calls } => {
                let lines = [("tell", count), ("ask", calls)].into_iter().filter(|(_, count)| *count > 0);
                let lines = lines
                    .map(|(verb, count)| format!("{verb} everyone but n{to} -> n{to} {count} of {bytes} B"));
                f.write_str(&lines.collect::<Vec<_>>().join("\n"))
            }
            _ => f.write_str(&line),
        }
    }
}

/// The commands of the other steps.
const FORMS: &[(&str, &str)] = &[
    ("run", "run $ms"),
    ("publish", "publish $from $count of $bytes B on $topics topics"),
    ("tell", "tell $from -> $to $count of $bytes B every $every_ms"),
    ("broadcast", "broadcast $from $count of $bytes B every $every_ms"),
    ("ask", "ask $from -> $to $count of $bytes B with jobs of $job_ms"),
    ("read-slowly", "read slowly $member every $every_ms for $for_ms"),
    ("bounce", "bounce $member down $down_ms"),
    ("leave", "leave $member with a job of $job_ms down $down_ms"),
    ("cut", "partition $member | $from for $for_ms"),
    ("streams", "streams reset $reset_percent % stalled $stalled_percent % by $stall_ms for $for_ms"),
    ("slow", "slow $member by $by_ms"),
];

replay_file!(messages: Plan);

impl Replay {
    /// Whether a file is of this kind.
    #[must_use]
    pub fn recognise(text: &str) -> bool {
        text.lines().any(|line| line.trim() == "[messages]")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replay_file_of_an_earlier_release_is_a_scenario() {
        let steps = [
            ("publish", "from = 0\ncount = 3\nbytes = 100\ntopics = 2"),
            ("tell", "to = \"everyone but n1\"\ncount = 3\nbytes = 100\nevery_ms = 5"),
            ("leave", "member = 1\njob_ms = 500\ndown_ms = 900"),
            ("crowd", "to = 1\ncount = 2\nbytes = 50\ncalls = 1"),
        ];
        let steps = steps.map(|(step, fields)| format!("[[messages.step]]\ndo = \"{step}\"\n{fields}\n"));
        let text = format!(
            "rule = \"count\"\n[by]\nversion = \"0.4.0\"\nformat = 6\ncommit = \"e95c3cb80000\"\n[messages]\nseed = 7\n\
             members = 3\nmax_direct = 64\nsealed = true\ninboxes = [\"waits\"]\n{}",
            steps.concat()
        );
        assert!(Replay::recognise(&text));
        let plan = Replay::parse(&text).expect("a replay file").messages;
        assert_eq!((plan.steps.len(), run(&plan, Vec::new()).explanation), (4, None), "{plan}");
    }

    #[test]
    fn a_drawn_plan_is_written_and_read_again() {
        let replay = Replay::new(Plan::draw(1), "count");
        assert_eq!(Replay::parse(&replay.to_string()), Ok(replay));
    }
}
