//! The table `[messages]`: members that exchange messages.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserialize;
use sim::internal::{Size, Time};

use super::period;

/// Time from the request to a member until it leaves, and its time to finish jobs, in milliseconds.
const REQUEST_MS: u64 = 20;
const TIME_TO_LEAVE_MS: u64 = 5_000;

/// A whole run. Members are numbered from 0.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Plan {
    seed: u64,
    members: u32,
    max_direct: u32,
    sealed: bool,
    #[serde(default)]
    loss_percent: u64,
    #[serde(default)]
    latency_ms: u64,
    #[serde(default)]
    on_one_host: u32,
    inboxes: Vec<String>,
    /// A scenario that runs in place of all other fields.
    text: Option<String>,
    #[serde(default, rename = "step")]
    steps: Vec<Step>,
}

/// A command. Only `Run` lets time pass; all others continue beside the steps that follow.
#[derive(Clone, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
#[rustfmt::skip]
enum Step {
    Run { ms: u64 },
    Publish { from: u32, count: u64, bytes: u64, topics: u64 },
    Tell { from: Option<u32>, to: String, count: u64, bytes: u64, every_ms: u64 },
    Broadcast { from: u32, count: u64, bytes: u64, every_ms: u64 },
    Ask { from: u32, to: String, count: u64, bytes: u64, job_ms: u64, parts: u64, within_ms: u64, may_repeat: bool },
    ReadSlowly { member: u32, every_ms: u64, for_ms: u64 },
    Bounce { member: u32, down_ms: u64 },
    Leave { member: u32, job_ms: u64, down_ms: u64 },
    Cut { member: u32, from: Option<u32>, for_ms: u64 },
    Streams { reset_percent: u64, stalled_percent: u64, stall_ms: u64, for_ms: u64 },
    Crowd { to: u32, count: u64, bytes: u64, calls: u64 },
    Slow { member: u32, by_ms: u64 },
}

impl fmt::Display for Plan {
    /// Writes the plan as a scenario.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(text) = &self.text {
            return f.write_str(text);
        }
        let Self { seed, members, max_direct, loss_percent, latency_ms, on_one_host, .. } = *self;
        let sealed = if self.sealed { " sealed" } else { "" };
        let latency = if latency_ms > 0 { Time(latency_ms).to_string() } else { "1 ms to 2 ms".into() };
        writeln!(f, "# seed {seed}: {members} members that exchange messages\n")?;
        write!(f, "cluster {members}{sealed} with seed {seed}, max_direct {max_direct}, ")?;
        write!(f, "on_one_host {on_one_host}, links {latency} loss {loss_percent} %")?;
        for inbox in &self.inboxes {
            write!(f, ", inbox {}", inbox.trim_prefix("is-"))?;
        }
        f.write_str("\nrun 10 s")?;
        let (steps, end_ms) = self.timeline();
        for (at_ms, step) in &steps {
            for line in step.to_string().lines() {
                write!(f, "\nat {} {line}", Time(*at_ms))?;
            }
        }
        let last_ms = steps.last().map_or(0, |(at_ms, _)| *at_ms);
        write!(f, "\nrun {}\nexpect recovery", Time(end_ms - last_ms))
    }
}

impl Plan {
    /// Returns the steps that have an effect with their times, and the time of the end, in milliseconds.
    fn timeline(&self) -> (Vec<(u64, Step)>, u64) {
        let mut steps: Vec<(u64, Step)> = Vec::new();
        let mut now_ms = 0_u64;
        let mut back_ms = BTreeMap::new();
        for step in &self.steps {
            match *step {
                Step::Run { ms } => {
                    now_ms = now_ms.saturating_add(ms);
                    continue;
                }
                Step::Publish { count: 0, .. }
                | Step::Tell { count: 0, .. }
                | Step::Broadcast { count: 0, .. }
                | Step::Ask { count: 0, .. } => continue,
                // A member that is away, or about to leave, neither crashes nor leaves.
                Step::Bounce { member, .. } | Step::Leave { member, .. }
                    if back_ms.get(&member).is_some_and(|back_ms| *back_ms > now_ms) =>
                {
                    continue;
                }
                Step::Bounce { member, down_ms } => {
                    back_ms.insert(member, now_ms.saturating_add(down_ms));
                }
                Step::Leave { member, job_ms, down_ms } => {
                    let away_ms = [REQUEST_MS, TIME_TO_LEAVE_MS.max(job_ms), down_ms];
                    back_ms.insert(member, away_ms.into_iter().fold(now_ms, u64::saturating_add));
                }
                // In a scenario the end of one isolation ends all of its member, so those that overlap become one.
                Step::Cut { member, from: None, for_ms } => {
                    let earlier = steps.iter_mut().rev().find_map(|(at_ms, step)| match step {
                        Step::Cut { member: other, from: None, for_ms } if *other == member => {
                            Some((now_ms - *at_ms, for_ms))
                        }
                        _ => None,
                    });
                    if let Some((since_ms, lasts_ms)) = earlier
                        && since_ms < *lasts_ms
                    {
                        *lasts_ms = since_ms.saturating_add(for_ms).max(*lasts_ms);
                        continue;
                    }
                }
                _ => {}
            }
            steps.push((now_ms, step.clone()));
        }
        // `leave` waits for its request to arrive, which must not delay the other steps of that moment.
        steps.sort_by_key(|(at_ms, step)| (*at_ms, matches!(step, Step::Leave { .. })));
        (steps, now_ms)
    }
}

impl fmt::Display for Step {
    /// Writes the step as commands of a scenario.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let every = |ms| if ms == 0 { String::new() } else { format!(" every {}", Time(ms)) };
        match *self {
            Self::Run { ms } => write!(f, "run {}", Time(ms)),
            Self::Publish { from, count, bytes, topics } => {
                write!(f, "publish n{from} {count} of {} on {topics} topics", Size(bytes))
            }
            Self::Tell { from, ref to, count, bytes, every_ms } => {
                let from = from.map_or_else(|| "everyone".into(), |from| format!("n{from}"));
                write!(f, "tell {from} -> {to} {count} of {}{}", Size(bytes), every(every_ms))
            }
            Self::Broadcast { from, count, bytes, every_ms } => {
                write!(f, "broadcast n{from} {count} of {}{}", Size(bytes), every(every_ms))
            }
            Self::Ask { from, ref to, count, bytes, job_ms, parts, within_ms, may_repeat } => {
                write!(f, "ask n{from} -> {to} {count} of {} with jobs of {}", Size(bytes), Time(job_ms))?;
                if parts > 0 {
                    write!(f, " in {parts} parts")?;
                }
                write!(f, " within {}{}", period(within_ms), if may_repeat { " repeated" } else { "" })
            }
            Self::Crowd { to, count, bytes, calls } => {
                let line =
                    |(verb, count)| format!("{verb} everyone but n{to} -> n{to} {count} of {}", Size(bytes));
                let verbs = [("tell", count), ("ask", calls)].into_iter().filter(|(_, count)| *count > 0);
                f.write_str(&verbs.map(line).collect::<Vec<_>>().join("\n"))
            }
            Self::Slow { member, by_ms } => write!(f, "slow n{member} by {}", Time(by_ms)),
            Self::ReadSlowly { member, every_ms, for_ms } if every_ms >= for_ms => {
                write!(f, "read slowly n{member} nothing for {}", Time(for_ms))
            }
            Self::ReadSlowly { member, every_ms, for_ms } => {
                write!(f, "read slowly n{member} every {} for {}", Time(every_ms), Time(for_ms))
            }
            Self::Bounce { member, down_ms } => write!(f, "bounce n{member} down {}", Time(down_ms)),
            Self::Leave { member, job_ms, down_ms } => {
                write!(f, "leave n{member} with a job of {} down {}", Time(job_ms), Time(down_ms))
            }
            Self::Cut { member, from: None, for_ms } => write!(f, "isolate n{member} for {}", Time(for_ms)),
            Self::Cut { member, from: Some(from), for_ms } => {
                write!(f, "partition n{member} | n{from} for {}", Time(for_ms))
            }
            Self::Streams { reset_percent, stalled_percent, stall_ms, for_ms } => {
                write!(f, "streams reset {reset_percent} % stalled {stalled_percent} % ")?;
                write!(f, "by {} for {}", Time(stall_ms), Time(for_ms))
            }
        }
    }
}
