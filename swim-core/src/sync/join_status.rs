//! Whether a node has joined: tells the first member of a cluster from one whose seeds do not respond.
//!
//! A node has joined once it has the table of a member that knows the cluster. A seed, or a node without seeds, may be the first
//! member instead, but it listens first: if it has only restarted, the cluster [finds](super::finder) it within that time.
//!
//! The status is derived from what the node knows. It has no timer.

use core::fmt;
use core::time::Duration;

use swim_codec::Addr;

use crate::context::Context;
use crate::event::JoinFailure;
use crate::machine::Instant;
use crate::sync::Sync;
use crate::transport::exchange::{Phase, Purpose};

/// Time in which a seed must respond. It leaves a second to a call with the default timeout that waits for the join.
pub(super) const JOIN_TIME: Duration = Duration::from_secs(4);
/// Time before its end at which the seeds are tried once more.
const LAST_ATTEMPT: Duration = Duration::from_millis(400);
/// Gossip intervals for which a node listens for its cluster. Members ping an absent seed at least once in each.
const LISTENING_INTERVALS: u32 = 4;
pub(super) const LISTENING_MAX: Duration = Duration::from_secs(1);

/// Progress of a node's first join.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinStatus {
    /// The node is the first member of its cluster: it has no seeds, or it is a seed itself and no other one responds.
    First,
    /// The node waits for a seed, or listens for a cluster that may be running.
    Joining {
        /// Time at which the wait ends; `None` if that has passed, and a seed is responding.
        until: Option<Instant>,
    },
    /// No seed has responded within 4 s. The node goes on trying.
    Failed(JoinError),
    /// The node has learnt the members of its cluster.
    Joined,
}

/// What a driver knows about the seeds of a node, beyond the addresses that it passes to [`join`](crate::Node::join).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SeedList {
    /// Their names are being resolved. That holds until the next call of [`join`](crate::Node::join), so report it again after
    /// a partial result, and pass no address if the lookups end without one. Members that join through this node wait meanwhile.
    Pending,
    /// The node is one of several seeds.
    WithSelf,
    /// The node is its only seed, or has none and listens at an address that others may have as theirs. It becomes the first member
    /// unless a running cluster finds it within four gossip intervals, or a second if that is less.
    OnlySelf,
}

/// No seed has responded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JoinError {
    /// A seed that was tried, with the reason if the attempt has ended; `None` if no seed has an address.
    pub seed: Option<(Addr, Option<JoinFailure>)>,
}

#[derive(Default)]
pub(super) struct FirstJoin {
    wait: Wait,
    /// Set if the program has named seeds. The addresses of a snapshot are none: all members may have stopped.
    has_seeds: bool,
    is_seed: bool,
    /// Set from [`SeedList::Pending`] until the result of the lookups.
    pub(super) is_resolving: bool,
}

#[derive(Clone, Copy, Default)]
enum Wait {
    #[default]
    NoSeeds,
    Between {
        since: Instant,
        until: Instant,
    },
    Joined,
}

impl FirstJoin {
    pub(super) fn on_joined(&mut self) {
        self.wait = Wait::Joined;
    }

    /// Returns the end of the time for the join, unless a member has completed it.
    #[inline]
    pub(super) fn end_of_wait(&self) -> Option<Instant> {
        match self.wait {
            Wait::Between { until, .. } => Some(until),
            Wait::NoSeeds | Wait::Joined => None,
        }
    }

    /// Returns that time, unless it has passed.
    pub(super) fn deadline(&self, cx: &Context) -> Option<Instant> {
        self.end_of_wait().filter(|&until| cx.now < until)
    }

    /// Returns whether the wait has begun less than this time ago.
    pub(super) fn is_younger_than(&self, cx: &Context, age: Duration) -> bool {
        matches!(self.wait, Wait::Between { since, until } if cx.now < until.min(since + age))
    }

    /// Returns the time for which a running cluster may still find this node. Until then it founds none.
    pub(super) fn time_to_listen(&self, cx: &Context) -> Option<Duration> {
        let Wait::Between { since, .. } = self.wait else { return None };
        Some((since + listening_time(cx)).since(cx.now)).filter(|time| !time.is_zero() && self.may_be_first())
    }

    pub(super) fn may_be_first(&self) -> bool {
        self.is_seed || !self.has_seeds
    }

    /// Starts the time for a join, whatever the node has known before.
    pub(super) fn start_wait(&mut self, now: Instant) {
        self.wait = Wait::Between { since: now, until: now + JOIN_TIME };
    }

    /// Gives a member that has found this node the time for a join.
    pub(super) fn extend_wait(&mut self, now: Instant) {
        if let Wait::Between { until, .. } = &mut self.wait {
            *until = now + JOIN_TIME;
        }
    }

    /// Returns the time until the last attempt before the wait ends, unless that has passed.
    pub(super) fn time_to_last_attempt(&self, cx: &Context) -> Option<Duration> {
        self.end_of_wait()?.since(cx.now).checked_sub(LAST_ATTEMPT).filter(|time| !time.is_zero())
    }
}

impl Sync {
    pub(crate) fn join_status(&self, cx: &Context) -> JoinStatus {
        let knows_others = || !cx.table.others().is_empty() || !cx.table.departed().is_empty();
        let until = match self.first_join.wait {
            Wait::Joined => return JoinStatus::Joined,
            Wait::NoSeeds if knows_others() => return JoinStatus::Joined,
            Wait::NoSeeds => return JoinStatus::First,
            Wait::Between { until, .. } => until,
        };
        let is_late = until <= cx.now;
        if self.search.is_some() || is_seed_responding(cx) {
            // The table of a large cluster takes a while on a slow link.
            return JoinStatus::Joining { until: (!is_late).then_some(until) };
        }
        let founds = self.first_join.may_be_first()
            && if is_late {
                !self.finder.is_live(cx)
            } else {
                // Members that have joined this node need not wait for the rest of its time.
                knows_others()
                    && self.have_seeds_failed()
                    && self.first_join.time_to_listen(cx).is_none()
                    && self.finder.addr().is_none()
            };
        match founds {
            true if knows_others() => JoinStatus::Joined,
            true => JoinStatus::First,
            false if is_late => JoinStatus::Failed(self.join_error()),
            false => JoinStatus::Joining { until: Some(until) },
        }
    }

    /// Returns whether the program has named other seeds, and none of them has responded.
    pub(crate) fn has_unanswered_seeds(&self) -> bool {
        self.first_join.has_seeds && self.first_join.end_of_wait().is_some()
    }

    /// Returns whether the driver has announced seeds, and has not found their addresses yet.
    pub(crate) fn is_resolving_seeds(&self) -> bool {
        self.first_join.is_resolving
    }

    /// Returns whether all seeds were tried without a response, and no lookup can add another one.
    pub(super) fn have_seeds_failed(&self) -> bool {
        self.join.has_failed_round() && !self.first_join.is_resolving
    }

    /// Names a seed, preferably one whose attempt has ended with a reason.
    pub(crate) fn join_error(&self) -> JoinError {
        let failed = self.seeds().find_map(|(addr, result)| Some((addr.clone(), Some(result?.err()?))));
        let silent = self.seeds().next().map(|(addr, _)| addr).or(self.finder.addr());
        JoinError { seed: failed.or_else(|| Some((silent?.clone(), None))) }
    }

    pub(crate) fn describe_seeds(&mut self, cx: &Context, now: Instant, seeds: SeedList) {
        match seeds {
            SeedList::Pending => {
                self.first_join.has_seeds = true;
                // Before the lookups count, which would undo a join that is complete.
                self.wait_for_join(cx, now);
                self.first_join.is_resolving = true;
            }
            SeedList::WithSelf => self.first_join.is_seed = true,
            SeedList::OnlySelf => {
                self.first_join.is_seed = true;
                self.first_join.is_resolving = false;
                // The members of a snapshot may still respond, and so may one that has found this node.
                let has_snapshot = cx.lost_addresses.addrs().next().is_some();
                let since = match self.first_join.wait {
                    _ if has_snapshot || self.search.is_some() || self.finder.addr().is_some() => return,
                    Wait::Joined => return,
                    Wait::NoSeeds if !cx.table.others().is_empty() => return,
                    Wait::NoSeeds => now,
                    Wait::Between { since, .. } => since,
                };
                self.first_join.has_seeds = false;
                self.first_join.wait = Wait::Between { since, until: since + listening_time(cx) };
            }
        }
    }

    /// Starts the time in which a member must respond, unless this node has joined.
    pub(crate) fn wait_for_join(&mut self, cx: &Context, now: Instant) {
        match (self.join_status(cx), &mut self.first_join.wait) {
            (JoinStatus::Joined, wait) => *wait = Wait::Joined,
            // Further seeds do not prolong the wait.
            (JoinStatus::Joining { .. }, Wait::Between { since, until }) => {
                *until = (*since + JOIN_TIME).max(*until);
            }
            _ => self.first_join.start_wait(now),
        }
    }
}

fn listening_time(cx: &Context) -> Duration {
    cx.config.gossip_interval.saturating_mul(LISTENING_INTERVALS).min(LISTENING_MAX)
}

/// Returns whether a seed has sent its challenge, and the exchange of the tables is under way.
pub(super) fn is_seed_responding(cx: &Context) -> bool {
    cx.exchanges.iter().any(|exchange| {
        matches!(
            exchange.phase,
            Phase::Requesting { purpose: Purpose::Join { .. } | Purpose::Restore, .. }
                | Phase::AwaitingResponse { purpose: Purpose::Join { .. } | Purpose::Restore, .. }
        )
    })
}

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.seed {
            Some((addr, Some(reason))) => write!(f, "cannot join through {addr}: {reason}"),
            Some((addr, None)) => {
                write!(f, "cannot join through {addr}: it does not respond; check its address and firewalls")
            }
            None => f.write_str("cannot join: no seed has an address; check their names"),
        }
    }
}

impl core::error::Error for JoinError {}
