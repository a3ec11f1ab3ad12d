//! A step of the demo: one node hands a lock over to another.

use std::time::Duration;

use adapter_smol::talk::{Lease, LockConfig, LockError, Locks};
use anstyle::AnsiColor;
use smol::future::{block_on, poll_once};
use swim_core::Name;

use crate::demo::{Demo, Heading, wrap};
use crate::problem::Problem;

const ID: &str = "lock";
const LOCK: &str = "leader";
/// The shortest one, because a voter grants nothing during its first lease.
const LEASE: Duration = Duration::from_secs(1);
const LIMIT: Duration = Duration::from_secs(60);

impl Demo {
    pub(super) fn hand_over_a_lock(&mut self) -> Result<(), Problem> {
        let (first, second) = (self.roles.setter.clone(), self.roles.victim.clone());
        // The seed has left.
        let running: Vec<Name> =
            self.cluster.running().filter(|&name| *name != self.roles.seed).cloned().collect();
        let voters = &running[..if running.len() < 3 { 1 } else { 3 }];
        let heading = Heading {
            id: ID,
            title: format!("{first} and {second} want the same lock"),
            about: wrap(
                "A lock is a lease from most of a fixed list of voters, who grant nothing for one lease after their \
                 start. Each holder gets a larger token, so a database can refuse the writes of an earlier one.",
            ),
            goal: format!("{second} has taken over"),
            limit: LIMIT,
            action: None,
        };
        let began = self.clock.now();
        self.report.begin(&heading, began)?;
        self.voter_files = tempfile::tempdir().ok();
        let open = |name: &Name| -> Result<Locks, Problem> {
            let handle = self.cluster.handle(name).ok_or_else(|| failed(LockError::Leaving))?;
            let mut config = LockConfig::new(voters.iter().map(Name::as_str)).lease(LEASE);
            if let Some(folder) = &self.voter_files {
                config = config.file(folder.path().join(name.as_str()));
            }
            handle.locks(config).map_err(failed)
        };
        let (first_locks, second_locks) = (open(&first)?, open(&second)?);
        for voter in voters.iter().filter(|&voter| *voter != first && *voter != second) {
            open(voter)?;
        }
        let mut print = |name: &Name, color, text: &str| {
            let at = self.clock.now();
            self.report.action(ID, [at, at.saturating_sub(began)], name, color, text)
        };

        let lease: Lease = block_on(first_locks.lock_within(LOCK, LIMIT)).map_err(failed)?;
        print(&first, AnsiColor::Green, &format!("holds the lock, with the token {}", lease.token()))?;
        let mut waiting = std::pin::pin!(second_locks.lock_within(LOCK, LIMIT));
        // The first poll sends the claim.
        let early = block_on(poll_once(&mut waiting));
        print(&second, AnsiColor::Yellow, "waits for the lock")?;
        print(&first, AnsiColor::Cyan, "releases the lock")?;
        drop(lease);
        let lease = early.unwrap_or_else(|| block_on(waiting)).map_err(failed)?;
        print(
            &second,
            AnsiColor::Green,
            &format!("holds the lock, with the larger token {}", lease.token()),
        )?;
        self.report.end(&heading, self.clock.now(), self.clock.now().saturating_sub(began))
    }
}

#[allow(clippy::needless_pass_by_value, reason = "it maps errors")]
fn failed(error: LockError) -> Problem {
    Problem::failed(format!("the lock was not handed over: {error}. Is this machine overloaded?"))
}
