//! Processes of a command that have left its process group, as under `su` or `setsid`.
//!
//! On Linux, `swim lock` adopts them when their parents end. Other systems give them to their first process.

use std::fs;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, getpgid, kill_process_group, waitid};

pub(super) struct Orphans {
    /// Children that are older than the command, such as the guard.
    foreign: Vec<Pid>,
    /// Groups that have got SIGTERM.
    terminated: Vec<Pid>,
    /// Set if they are neither signalled nor awaited.
    are_kept: bool,
}

impl Orphans {
    /// Call it before the command starts.
    pub(super) fn adopt(are_kept: bool) -> Self {
        // The first process of a container may never reap orphans, which would also stay in the command's group.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(rustix::process::getpid()));
        Self { foreign: children(), terminated: Vec::new(), are_kept }
    }

    pub(super) fn exist(&self) -> bool {
        !self.groups().is_empty()
    }

    /// Sends SIGTERM once to each group.
    pub(super) fn terminate(&mut self) {
        for group in self.groups() {
            if !self.terminated.contains(&group) {
                self.terminated.push(group);
                // A stopped process handles no signal. One that is left shows in `exist`.
                let _ = kill_process_group(group, Signal::TERM).and(kill_process_group(group, Signal::CONT));
            }
        }
    }

    /// Their own orphans are adopted afterwards, so repeat it while some exist.
    pub(super) fn kill(&self) {
        for group in self.groups() {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }

    fn groups(&self) -> Vec<Pid> {
        if self.are_kept {
            return Vec::new();
        }
        let adopted = children().into_iter().filter(|child| !self.foreign.contains(child));
        let groups = adopted.filter_map(|child| group_of(Some(child)));
        let own = group_of(None);
        // The group 1 would mean all processes.
        groups.filter(|&group| Some(group) != own && !group.is_init()).collect()
    }
}

/// Returns the group of a child or of this process, unless that group was created outside of this PID namespace.
fn group_of(child: Option<Pid>) -> Option<Pid> {
    // `NSpgid` has a column for each nested namespace. A child in a deeper one has more than this process.
    let own = group_numbers("self");
    let depth = own.len().saturating_sub(1);
    let numbers = child.map_or(own, |child| group_numbers(&child.to_string()));
    // Linux gives such a group the number 0, which the result of `getpgid` cannot hold.
    let is_outside = numbers.get(depth).is_some_and(|number| number == "0");
    if is_outside { None } else { getpgid(child).ok() }
}

fn group_numbers(process: &str) -> Vec<String> {
    let status = fs::read(format!("/proc/{process}/status")).unwrap_or_default();
    let status = String::from_utf8_lossy(&status);
    let numbers = status.lines().find_map(|line| line.strip_prefix("NSpgid:")).unwrap_or_default();
    numbers.split_whitespace().map(Into::into).collect()
}

fn children() -> Vec<Pid> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    let lists: String =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    let listed = lists.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?));
    // `/proc` can belong to another namespace, whose numbers mean other processes here.
    let options = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
    listed.filter(|&child| waitid(WaitId::Pid(child), options).is_ok()).collect()
}
