//! May the next member stop, and when does `swim check` return?
//!
//! The command works in rounds, with 2 s between them. A round queries all members, and [`may_stop`] gives the first of these
//! answers that applies. The time is *over* for a round that begins after that of `--wait`; without that option, for each round.
//!
//! | [`Answer`] | condition | while time is left | once it is over |
//! |---|---|---|---|
//! | `Unhealthy` | a finding is a fault, or `--expect` is not met | next round | exit code 1, if confirmed |
//! | `VotersBehind` | a lock voter is not ready, even in maintenance | next round | 1 with `--wait`, and 0 without |
//! | `Unasked` | a member could not be queried, as just after its restart | 0 after 5 s without `Unhealthy` | 0 |
//! | `Yes` | otherwise | 0 | 0 |
//! | none | the connected node does not respond | next round | 1 |
//!
//! **Confirmed.** Views differ while an update is gossiped, so one unhealthy round never fails the command: another follows, even
//! if the time is over. That last round ignores findings about members that had none in the round before, because those may be
//! just as brief. A failed or banned member always counts.
//!
//! **Ready.** A voter is ready once it grants locks, and holders have had 2 s to renew their leases with it: one lease and 2 s
//! after its start at the earliest. Its own node decides that, in `control/voters.rs`, for `/ready` too. [`is_awaited`] has
//! the reason for each state of a voter.
//!
//! **First voters.** While `lock_voters` is added host by host, some voters lack that setting, and all others wait for them
//! ([`ClusterView::is_getting_first_voters`]). None is awaited then: no lock exists, and only the next restart helps.
//!
//! `simulation/rollouts.rs` tests the law: after exit code 0 of `--wait`, stopping the next member loses no lease of another
//! one; and in a healthy cluster that exit code comes. The law does not cover a voter that has failed in maintenance, unless
//! `--expect` counts it, nor one that is banned, embedded, or restarted without `lock_voters`.

use std::mem;
use std::ops::Range;
use std::time::Duration;

use super::cluster::{ClusterView, Voter};
use super::findings::{Finding, Kind, findings};
use crate::problem::Problem;
use crate::trouble::TroubleKind;

/// Pause between two rounds. Updates reach all members in this time, so remaining differences are problems.
pub(crate) const INTERVAL: Duration = Duration::from_secs(2);
/// Time in which the topics of a member arrive after its restart.
const ARRIVAL: Duration = Duration::from_secs(5);

pub(super) enum Answer {
    Unhealthy,
    /// With their names.
    VotersBehind(Vec<String>),
    Unasked,
    Yes,
}

fn may_stop(cluster: &ClusterView, findings: &[Finding], expected: Option<u32>) -> Answer {
    let is_as_expected = expected.is_none_or(|count| cluster.has_alive(count));
    if !is_as_expected || findings.iter().any(|finding| finding.is_fault) {
        return Answer::Unhealthy;
    }
    let behind: Vec<_> =
        cluster.voters().into_iter().filter(|name| is_awaited(cluster, name)).map(String::from).collect();
    if !behind.is_empty() && !cluster.is_getting_first_voters() {
        return Answer::VotersBehind(behind);
    }
    if cluster.alive().any(|member| member.without_topics && !cluster.views.contains_key(&member.name)) {
        return Answer::Unasked;
    }
    Answer::Yes
}

fn is_awaited(cluster: &ClusterView, name: &str) -> bool {
    match cluster.voter(name) {
        Voter::Ready => false,
        // It runs in an application, which never reports its state.
        Voter::Embedded => false,
        // It says that it waits for the counters of the other voters, or is not ready for another reason, such as its start.
        Voter::Recovering | Voter::Unready => true,
        // It may be ready, but has not said so, or not all members reach it.
        Voter::Unconfirmed => true,
        // It has left or has never joined, as in the middle of a restart.
        Voter::Absent => true,
        // It is banned or has failed, and may be away for days. Outside of a maintenance, a failure is already a fault.
        Voter::Down => false,
        // Locks may be being removed host by host. If it lasts, it is the fault `voter-missing`, which a maintenance would hide.
        Voter::WithoutLocks => cluster.in_maintenance().contains_key(name),
    }
}

/// One run of the command.
pub(crate) struct Rounds {
    expected: Option<u32>,
    wait: Option<Duration>,
    previous: Previous,
}

/// The result of the previous round.
enum Previous {
    Unknown,
    Healthy { since: Duration },
    Unhealthy(Vec<Finding>),
}

/// The result of the last round.
pub(crate) struct Report {
    pub(super) cluster: ClusterView,
    pub(super) expected: Option<u32>,
    pub(super) findings: Vec<Finding>,
    pub(super) answer: Answer,
    /// Whether the exit code is 0.
    pub(crate) has_passed: bool,
}

impl Rounds {
    pub(crate) fn new(expected: Option<u32>, wait: Option<Duration>) -> Self {
        Self { expected, wait, previous: Previous::Unknown }
    }

    /// Judges a round, whose times count from the start of the command. Returns `None` if another one must follow.
    pub(crate) fn step(
        &mut self,
        round: Range<Duration>,
        cluster: Result<ClusterView, Problem>,
    ) -> Result<Option<Report>, Problem> {
        let is_over = round.start >= self.wait.unwrap_or_default();
        let cluster = match cluster {
            Ok(cluster) => cluster,
            // The upgrade may have restarted the connected node.
            Err(Problem::Failed(_)) if !is_over => {
                if let Previous::Healthy { .. } = self.previous {
                    self.previous = Previous::Unknown;
                }
                return Ok(None);
            }
            Err(problem) => return Err(problem),
        };
        let since = match self.previous {
            Previous::Healthy { since } => since,
            Previous::Unknown | Previous::Unhealthy(_) => round.end,
        };
        let mut findings = findings(&cluster);
        let mut answer = may_stop(&cluster, &findings, self.expected);
        match (&answer, mem::replace(&mut self.previous, Previous::Healthy { since })) {
            (Answer::Unhealthy, Previous::Unhealthy(earlier)) if is_over => {
                findings.retain(|finding| is_confirmed(finding, &earlier));
                answer = may_stop(&cluster, &findings, self.expected);
            }
            (Answer::Unhealthy, _) => {
                // An advisory trouble must not confirm a brief fault of its member.
                findings.retain(|finding| !is_advisory(finding));
                self.previous = Previous::Unhealthy(findings);
                return Ok(None);
            }
            (Answer::VotersBehind(_), _) if !is_over => return Ok(None),
            (Answer::Unasked, _) if !is_over && round.end < since + ARRIVAL => return Ok(None),
            (Answer::VotersBehind(_) | Answer::Unasked | Answer::Yes, _) => {}
        }
        let has_passed = match answer {
            Answer::Unhealthy => false,
            // Without `--wait` the command only asks what is wrong, and a maintenance must raise no alarm.
            Answer::VotersBehind(_) => self.wait.is_none(),
            Answer::Unasked | Answer::Yes => true,
        };
        Ok(Some(Report { cluster, expected: self.expected, findings, answer, has_passed }))
    }
}

/// The earlier finding may be of another kind: a member that was silent then may be missing now.
fn is_confirmed(finding: &Finding, earlier: &[Finding]) -> bool {
    matches!(finding.kind, Kind::Trouble(TroubleKind::Failed) | Kind::Banned)
        || is_advisory(finding)
        || earlier.iter().any(|other| other.member == finding.member)
}

fn is_advisory(finding: &Finding) -> bool {
    matches!(finding.kind, Kind::Trouble(kind) if kind.is_advisory())
}
