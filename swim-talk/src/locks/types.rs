//! Settings, states and errors of locks, as programs see them.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use swim_core::{Instant, Name, RegisterError};

use crate::locks::wire::is_valid_name;
use crate::sha256::first_bits;

/// Maximum number of voters.
pub(super) const VOTERS_MAX: usize = 5;
/// Maximum length of a lock's name, in bytes.
pub(super) const NAME_MAX: usize = 128;
/// Largest ticket. JSON, JavaScript and Lua keep numbers up to it exactly.
pub(super) const TICKET_MAX: u64 = (1 << 53) - 1;
const LEASE_MIN: Duration = Duration::from_secs(1);
const LEASE_MAX: Duration = Duration::from_secs(60);

/// The voters and the lease, which must be equal in all members that use locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockSettings {
    /// Sorted.
    voters: Vec<Name>,
    lease: Duration,
}

impl LockSettings {
    /// The lease of programs that set none.
    pub const DEFAULT_LEASE: Duration = Duration::from_secs(10);

    /// Checks the names of the voters, whose order does not matter, and the lease, which counts in whole milliseconds.
    ///
    /// # Errors
    ///
    /// [`LockError::Settings`] unless there are 1, 3 or 5 different names, and the lease is from 1 s to 60 s.
    pub fn new(voters: impl IntoIterator<Item: AsRef<str>>, lease: Duration) -> Result<Self, LockError> {
        let mut names = Vec::new();
        for voter in voters {
            let voter = voter.as_ref();
            let name = Name::new(voter).map_err(|error| {
                LockError::Settings(format!("the lock voter {voter:?} is invalid: {error}"))
            })?;
            if names.contains(&name) {
                return Err(LockError::Settings(format!(
                    "the lock voter {name} is listed twice; list it once"
                )));
            }
            names.push(name);
        }
        if !matches!(names.len(), 1 | 3 | VOTERS_MAX) {
            let count = names.len();
            return Err(LockError::Settings(format!(
                "locks need 1, 3 or 5 voters, and the list has {count}"
            )));
        }
        if !(LEASE_MIN..=LEASE_MAX).contains(&lease) {
            return Err(LockError::Settings(format!(
                "the lease of locks must be from 1 s to 60 s, not {lease:?}"
            )));
        }
        names.sort_unstable_by(|a, b| a.as_str().cmp(b.as_str()));
        Ok(Self { voters: names, lease: Duration::new(lease.as_secs(), lease.subsec_millis() * 1_000_000) })
    }

    /// Checks the name of a lock.
    ///
    /// # Errors
    ///
    /// [`LockError::InvalidName`].
    pub fn check_name(name: &str) -> Result<(), LockError> {
        if is_valid_name(name) { Ok(()) } else { Err(LockError::InvalidName) }
    }

    /// Returns the names of the voters, sorted.
    #[must_use]
    pub fn voters(&self) -> &[Name] {
        &self.voters
    }

    /// Returns the time for which a voter keeps a grant that is not renewed.
    #[must_use]
    pub fn lease(&self) -> Duration {
        self.lease
    }

    /// Returns the hash that each message carries.
    pub(super) fn digest(&self) -> u64 {
        let names = self.voters.iter().flat_map(|name| name.as_str().bytes().chain([0]));
        let names: Vec<u8> = names.collect();
        first_bits(&names, names.len(), &self.lease.as_millis().to_be_bytes())
    }
}

impl fmt::Display for LockSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.voters.iter().map(Name::as_str).collect();
        write!(f, "the voters {} and a lease of {} s", names.join(","), self.lease.as_secs_f64())
    }
}

/// A member's request for a lock, from [`Talk::claim_lock`](crate::Talk::claim_lock) until its release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClaimId(pub(crate) u64);

impl ClaimId {
    /// Returns the number that [`poll_ready`](swim_core::Machine::poll_ready) returns when the claim is granted, has
    /// failed, or is lost.
    #[must_use]
    pub fn number(self) -> u64 {
        self.0
    }
}

/// The state of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClaimState {
    /// The claim is in the queue.
    Waiting,
    /// This member holds the lock.
    Held {
        /// The fencing token.
        token: u64,
        /// End of the lease, unless it is renewed.
        until: Instant,
    },
    /// The claim has failed, or the lock was [lost](LockError::Lost). This state is final.
    Ended(LockError),
}

/// The state of a voter, as a member sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum VoterState {
    /// It grants locks.
    Ready,
    /// It has started less than a lease ago.
    Starting,
    /// It has no saved counter, and waits for those of the other voters.
    Recovering,
    /// It cannot write its file.
    Unwritable,
    /// It has another list of voters, or another lease.
    Mismatch,
    /// It is a member, but not a voter: it has not opened locks, or is of a release without them.
    WithoutLocks,
    /// It does not respond.
    Silent,
    /// It is alive and votes. Its exact state is unknown, because this member has no claim and sends it no requests.
    Unasked,
}

impl VoterState {
    /// Returns one word, for output that programs read.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Starting => "starting",
            Self::Recovering => "recovering",
            Self::Unwritable => "unwritable",
            Self::Mismatch => "mismatch",
            Self::WithoutLocks => "without_locks",
            Self::Silent => "silent",
            Self::Unasked => "unasked",
        }
    }
}

/// Prints the words that follow the voter's name in a sentence.
impl fmt::Display for VoterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ready => "is ready",
            Self::Starting => "has started less than a lease ago",
            Self::Recovering => "has no saved counter and waits for the other voters",
            Self::Unwritable => "cannot write its lock file",
            Self::Mismatch => "has other voters or another lease",
            Self::WithoutLocks => "is not set up as a voter, or has another version of messaging",
            Self::Silent => "does not respond",
            Self::Unasked => "is alive",
        })
    }
}

/// The voters, and the claims of this member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockStatus {
    /// All voters, sorted by name.
    pub voters: Vec<(Name, VoterState)>,
    /// Set if no majority of the voters has responded as ready or starting for a whole lease period. A voter always checks
    /// that, and any other member only while it has a claim.
    pub lacks_majority: bool,
    /// Number of locks that this member holds.
    pub held: usize,
    /// Number of its claims that wait.
    pub waiting: usize,
    /// Number of leases that it has lost, since its start.
    pub lost: u64,
    /// Names of the members that vote by their own list, and are not in that of this member.
    pub unlisted_voters: Vec<String>,
}

/// A lock that is held or awaited, as most voters see it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LockInfo {
    /// Name of the lock.
    pub name: String,
    /// Name of the member that holds it, and the token. A member that has crashed stays until its lease ends.
    pub holder: Option<(String, u64)>,
    /// Names of the members that wait, the next one first.
    pub waiters: Vec<String>,
}

/// Locks cannot be opened, a lock was not acquired, or it was lost.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LockError {
    /// The list of voters or the lease is invalid, for this reason.
    #[error("{0}")]
    Settings(String),
    /// The voter's file cannot be used.
    #[error("cannot use the lock file {path:?}: {reason}")]
    File {
        /// Path of the file.
        path: String,
        /// The cause and the cure.
        reason: String,
    },
    /// The node has no room for the voter's topic.
    #[error("this member cannot become a lock voter: {0}")]
    Register(RegisterError),
    /// Locks were not opened on this member.
    #[error("this member has no lock voters; set them first")]
    NotOpen,
    /// Locks were opened on this member before.
    #[error("locks are already open on this member; use the first handle")]
    AlreadyOpen,
    /// The name of the lock is empty, longer than 128 bytes, or has a control character.
    #[error("the name of a lock needs 1 to {NAME_MAX} bytes without control characters")]
    InvalidName,
    /// This member or a voter has the maximum number of claims.
    #[error("{member} has its maximum of {max} claims for locks; use fewer locks at a time")]
    TooManyClaims {
        /// Name of that member.
        member: String,
        /// Its maximum.
        max: usize,
    },
    /// The wait has timed out, and another claim held the lock during it.
    #[error("the lock is held by {by}")]
    Held {
        /// Name of that claim's member.
        by: String,
    },
    /// The wait has timed out before a majority of the voters was ready, or had decided who gets the lock.
    #[error("{}", explain_no_majority(silent))]
    NoMajority {
        /// The voters that were not ready.
        silent: Vec<(Name, VoterState)>,
    },
    /// A voter has other settings than this member.
    #[error("the lock voter {member} has {theirs}, and this member has {own}; make them equal")]
    Mismatch {
        /// Name of the voter.
        member: String,
        /// Its settings, in words.
        theirs: String,
        /// The settings of this member.
        own: LockSettings,
    },
    /// The lease has ended, so another member may hold the lock.
    #[error("the lease has ended, so another member may hold the lock")]
    Lost,
    /// This member leaves, or has ended.
    #[error("this member is leaving or has ended")]
    Leaving,
}

fn explain_no_majority(silent: &[(Name, VoterState)]) -> String {
    if silent.is_empty() {
        return "no majority of the lock voters has granted the lock in time".into();
    }
    let causes: Vec<String> = silent.iter().map(|(name, state)| format!("{name} {state}")).collect();
    format!("no majority of the lock voters is ready: {}", causes.join(", "))
}

// With this conversion, `?` in a handler rejects the request.
impl From<LockError> for crate::call_error::CallError {
    fn from(error: LockError) -> Self {
        Self::refused(&error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(voters: &[&str], secs: u64) -> Result<LockSettings, String> {
        LockSettings::new(voters, Duration::from_secs(secs)).map_err(|error| error.to_string())
    }

    #[test]
    fn invalid_settings_are_refused_with_their_cause() {
        let cases: [(&[&str], u64, &str); 7] = [
            (&[], 10, "the list has 0"),
            (&["a", "b"], 10, "the list has 2"),
            (&["a", "b", "c", "d", "e", "f", "g"], 10, "the list has 7"),
            (&["a", "b", "a"], 10, "a is listed twice"),
            (&[""], 10, "\"\" is invalid"),
            (&["a"], 0, "from 1 s to 60 s"),
            (&["a"], 61, "from 1 s to 60 s"),
        ];
        for (voters, secs, cause) in cases {
            let error = settings(voters, secs).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn the_digest_depends_on_the_names_and_the_lease_but_not_on_the_order() {
        let digest = |voters: &[&str], secs| settings(voters, secs).unwrap().digest();
        assert_eq!(digest(&["a", "b", "c"], 10), digest(&["c", "a", "b"], 10));
        assert_ne!(digest(&["a", "b", "c"], 10), digest(&["a", "b", "c"], 11));
        assert_ne!(digest(&["a", "b,c", "d"], 10), digest(&["a,b", "c", "d"], 10));
    }
}
