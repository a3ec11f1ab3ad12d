//! A node on each host of a rig, and their views of each other.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Write as _};
use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};

use crate::adapter::Adapter;
use crate::node::{ENTERED, Program, REFUSED, Role, name};
use crate::process::Processes;
use crate::rig::{HOSTS, Rig, now};

/// Timeout for responses of a node process.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Lines that are shown when a wait fails.
const LAST_LINES: usize = 60;

/// All nodes on one adapter.
pub(crate) struct Cluster {
    processes: Processes,
    adapter: Adapter,
    views: [View; HOSTS],
}

/// A position in the log.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(crate) struct Mark(usize);

/// A node declared another dead.
#[derive(Debug)]
pub(crate) struct Death {
    pub(crate) by: usize,
    pub(crate) subject: usize,
    pub(crate) at: Mark,
}

impl Cluster {
    pub(crate) fn new(rig: Rig, adapter: Adapter) -> Self {
        Self { processes: Processes::new(rig), adapter, views: Default::default() }
    }

    /// Starts a node, which joins through `seeds` and has no state of an earlier run.
    pub(crate) fn start(&mut self, host: usize, seeds: &[usize]) {
        self.start_as(Program::Node, host, seeds);
    }

    pub(crate) fn start_as(&mut self, program: Program, host: usize, seeds: &[usize]) {
        self.views[host] = View::default();
        let (adapter, seeds) = (self.adapter, seeds.to_vec());
        self.processes.start(&Role { program, adapter, host, seeds });
    }

    /// Starts these nodes, which join through the first two, and returns the time until all know each other.
    pub(crate) fn form(&mut self, hosts: impl IntoIterator<Item = usize>, within: Duration) -> Duration {
        hosts.into_iter().for_each(|host| self.start(host, &[0, 1]));
        self.wait("all know all", within, Self::all_know_all)
    }

    pub(crate) fn set(&mut self, host: usize, key: &str, value: &str) {
        self.send(host, &format!("set {key} {value}"));
    }

    /// Returns the counters of a node. Works once for each run of it.
    pub(crate) fn count(&mut self, host: usize) -> Counted {
        self.send(host, "count");
        self.wait("the counters", TIMEOUT, |cluster| cluster.views[host].counted().is_some());
        self.views[host].counted().expect("waited for")
    }

    /// Hosts with a running node.
    fn running(&self) -> impl Iterator<Item = usize> + Clone {
        (0..HOSTS).filter(|&host| self.runs(host))
    }

    /// True if all running nodes see each other alive.
    pub(crate) fn all_know_all(&self) -> bool {
        self.running().all(|host| self.knows(host, self.running()))
    }

    /// True if the node on `host` sees these alive, in their latest epoch.
    fn knows(&self, host: usize, mut others: impl Iterator<Item = usize>) -> bool {
        let view = &self.views[host];
        others.all(|other| {
            let run = self.views[other].epoch(&name(other));
            view.is_alive(&name(other)) && view.epoch(&name(other)) == run
        })
    }

    /// True if all others know the new address of this member.
    pub(crate) fn all_follow(&self, member: usize) -> bool {
        let mut others = self.running().filter(|&host| host != member);
        others
            .all(|host| self.views[host].is_alive(&name(member)) && self.views[host].has_moved(&name(member)))
    }

    /// Result of a node's first attempt to join since then; `None` while it lasts.
    pub(crate) fn enters(&self, host: usize, mark: Mark) -> Option<bool> {
        let mut lines = self.log.iter().skip(mark.0).filter(|report| report.host == host);
        lines.find(|report| [ENTERED, REFUSED].contains(&&*report.line)).map(|report| report.line == ENTERED)
    }

    /// True if all running `observers` consider all `members` dead or departed.
    pub(crate) fn are_gone(&self, members: &[usize], observers: &[usize]) -> bool {
        let mut observers = self.running().filter(|host| observers.contains(host));
        observers.all(|host| members.iter().all(|&member| self.views[host].is_gone(&name(member))))
    }

    pub(crate) fn all_see(&self, owner: usize, key: &str, value: &str) -> bool {
        self.running().all(|host| self.views[host].register(&name(owner), key) == Some(value))
    }

    pub(crate) fn mark(&self) -> Mark {
        Mark(self.log.len())
    }

    /// Deaths that were reported since then.
    pub(crate) fn deaths_since(&self, mark: Mark) -> impl Iterator<Item = Death> {
        self.log.iter().enumerate().skip(mark.0).filter_map(|(index, report)| {
            let member = report.line.strip_prefix("failed ")?;
            let subject = (0..HOSTS).find(|&host| name(host) == member)?;
            Some(Death { by: report.host, subject, at: Mark(index) })
        })
    }

    /// Processes reports for this time.
    pub(crate) fn run_for(&mut self, duration: Duration) {
        let end = now() + duration;
        while self.read_line(end) {}
    }

    /// Processes reports until a condition holds, and returns the time that it took. Panics after `within`.
    ///
    /// The time for which the most starved node waited for a processor does not count: it measures the machine's load.
    pub(crate) fn wait(&mut self, what: &str, within: Duration, is_done: impl Fn(&Self) -> bool) -> Duration {
        let start = now();
        let delays: Vec<_> = self.running().map(|host| (host, self.node(host).run_delay())).collect();
        let elapsed = |cluster: &Self| {
            let delays =
                delays.iter().map(|&(host, before)| cluster.node(host).run_delay().saturating_sub(before));
            (now() - start).saturating_sub(delays.max().unwrap_or_default())
        };
        let mut deadline = start + within;
        while !is_done(self) {
            if !self.read_line(deadline) {
                let left = within.saturating_sub(elapsed(self));
                assert!(!left.is_zero(), "not within {within:?}: {what}\n{}", self.diagnostics());
                deadline = now() + left;
            }
        }
        elapsed(self)
    }

    /// Processes the next report. Returns false if there is none before the deadline.
    fn read_line(&mut self, deadline: Instant) -> bool {
        let Some(report) = self.next(deadline) else { return false };
        if self.is_of_last_run(&report) && self.runs(report.host) {
            self.views[report.host].apply(&report.line);
            self.log.push(report);
        }
        true
    }

    /// The views of all nodes, and the last reports.
    pub(crate) fn diagnostics(&self) -> String {
        let mut diagnostics = String::new();
        for host in self.running() {
            let _ = writeln!(diagnostics, "{} sees{}", name(host), self.views[host]);
        }
        for report in &self.log[self.log.len().saturating_sub(LAST_LINES)..] {
            let _ = writeln!(diagnostics, "{}", self.format(report));
        }
        diagnostics
    }
}

impl Deref for Cluster {
    type Target = Processes;

    fn deref(&self) -> &Processes {
        &self.processes
    }
}

impl DerefMut for Cluster {
    fn deref_mut(&mut self) -> &mut Processes {
        &mut self.processes
    }
}

/// The view of one node, folded from its events.
#[derive(Default)]
pub(crate) struct View {
    members: BTreeMap<String, Seen>,
    registers: BTreeMap<(String, String), String>,
    moved: BTreeSet<String>,
    counted: Option<Counted>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Seen {
    Alive { epoch: u64 },
    Suspect { epoch: u64 },
    Gone { epoch: u64 },
}

/// Counters of a node.
#[derive(Clone, Copy)]
pub(crate) struct Counted {
    /// Datagrams and messages that it dropped.
    pub(crate) dropped: u64,
    pub(crate) accept_errors: u64,
}

impl View {
    /// Applies one line of the node's output.
    pub(crate) fn apply(&mut self, line: &str) {
        let words: Vec<_> = line.split(' ').collect();
        let number = |text: &str| text.parse().expect("a number");
        match words[..] {
            ["joined" | "restarted", member, epoch] => {
                self.members.insert(member.into(), Seen::Alive { epoch: number(epoch) });
            }
            ["suspected", member] => self.change(member, |epoch| Seen::Suspect { epoch }),
            ["moved", member] => {
                self.moved.insert(member.into());
                self.change(member, |epoch| Seen::Alive { epoch });
            }
            ["refuted", member] => self.change(member, |epoch| Seen::Alive { epoch }),
            ["failed" | "left", member] => self.change(member, |epoch| Seen::Gone { epoch }),
            ["updated", member, key, value] => {
                self.registers.insert((member.into(), key.into()), value.into());
            }
            ["counted", dropped, accept_errors] => {
                self.counted =
                    Some(Counted { dropped: number(dropped), accept_errors: number(accept_errors) });
            }
            [ENTERED | REFUSED] => {}
            _ => panic!("unknown line of a node: {line}"),
        }
    }

    fn change(&mut self, member: &str, to: impl Fn(u64) -> Seen) {
        let seen = self.members.get_mut(member).expect("events are about known members");
        *seen = to(seen.epoch());
    }

    pub(crate) fn is_alive(&self, member: &str) -> bool {
        matches!(self.members.get(member), Some(Seen::Alive { .. }))
    }

    pub(crate) fn is_gone(&self, member: &str) -> bool {
        matches!(self.members.get(member), Some(Seen::Gone { .. }))
    }

    /// True if a member has changed its address.
    pub(crate) fn has_moved(&self, member: &str) -> bool {
        self.moved.contains(member)
    }

    /// The epoch of a member, 0 if it is not known.
    pub(crate) fn epoch(&self, member: &str) -> u64 {
        self.members.get(member).map_or(0, |seen| seen.epoch())
    }

    pub(crate) fn register(&self, member: &str, key: &str) -> Option<&str> {
        self.registers.get(&(member.into(), key.into())).map(String::as_str)
    }

    pub(crate) fn counted(&self) -> Option<Counted> {
        self.counted
    }
}

impl Seen {
    fn epoch(self) -> u64 {
        match self {
            Self::Alive { epoch } | Self::Suspect { epoch } | Self::Gone { epoch } => epoch,
        }
    }
}

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (member, seen) in &self.members {
            let state = match seen {
                Seen::Alive { .. } => "alive",
                Seen::Suspect { .. } => "suspect",
                Seen::Gone { .. } => "gone",
            };
            write!(f, " {member} {state},")?;
        }
        Ok(())
    }
}
