//! Whether a node has joined: tells the first member of a cluster from one whose seeds do not respond.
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
const JOIN_TIME: Duration = Duration::from_secs(4);
/// Time before its end at which the seeds are tried once more.
const LAST_ATTEMPT: Duration = Duration::from_millis(400);

/// Progress of a node's first join.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinStatus {
    /// The node is the first member of its cluster: it has no seeds, or it is a seed itself and no other one responds.
    First,
    /// The node waits for a seed.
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
    /// The node is its only seed.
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
    Until(Instant),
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
            Wait::Until(until) => Some(until),
            Wait::NoSeeds | Wait::Joined => None,
        }
    }

    /// Returns that time, unless it has passed.
    pub(super) fn deadline(&self, cx: &Context) -> Option<Instant> {
        self.end_of_wait().filter(|&until| cx.now < until)
    }

    /// Returns whether the wait has begun less than this time ago.
    pub(super) fn is_younger_than(&self, cx: &Context, age: Duration) -> bool {
        self.deadline(cx).is_some_and(|until| cx.now + JOIN_TIME < until + age)
    }

    /// Returns the time until the last attempt before the wait ends, unless that has passed.
    pub(super) fn time_to_last_attempt(&self, cx: &Context) -> Option<Duration> {
        let Wait::Until(until) = self.wait else { return None };
        until.since(cx.now).checked_sub(LAST_ATTEMPT).filter(|time| !time.is_zero())
    }
}

impl Sync {
    pub(crate) fn join_status(&self, cx: &Context) -> JoinStatus {
        let knows_others = || !cx.table.others().is_empty() || !cx.table.departed().is_empty();
        let until = match self.first_join.wait {
            Wait::Joined => return JoinStatus::Joined,
            Wait::NoSeeds if knows_others() => return JoinStatus::Joined,
            Wait::NoSeeds => return JoinStatus::First,
            Wait::Until(until) => until,
        };
        let is_late = until <= cx.now;
        if self.search.is_some() {
            JoinStatus::Joining { until: Some(until) }
        } else if is_seed_responding(cx) {
            // The table of a large cluster takes a while on a slow link.
            JoinStatus::Joining { until: if is_late { None } else { Some(until) } }
        } else if knows_others() && (is_late || self.have_seeds_failed() && !self.awaits_acked_seed(cx)) {
            // Members have found this node. Before its seeds have failed, it may know only a few of them.
            JoinStatus::Joined
        } else if !is_late {
            JoinStatus::Joining { until: Some(until) }
        } else if self.first_join.is_seed || !self.first_join.has_seeds {
            JoinStatus::First
        } else {
            JoinStatus::Failed(self.join_error())
        }
    }

    /// Returns whether the program has named other seeds, and none of them has responded.
    pub(crate) fn has_unanswered_seeds(&self) -> bool {
        self.first_join.has_seeds && matches!(self.first_join.wait, Wait::Until(_))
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
        JoinError { seed: failed.or_else(|| self.seeds().next().map(|(addr, _)| (addr.clone(), None))) }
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
                // The members of a snapshot may still respond.
                let has_snapshot = cx.lost_addresses.addrs().next().is_some();
                if matches!(self.first_join.wait, Wait::Until(_)) && !has_snapshot && self.search.is_none() {
                    self.first_join.wait = Wait::NoSeeds;
                }
            }
        }
    }

    /// Starts the time in which a member must respond, unless this node has joined.
    pub(crate) fn wait_for_join(&mut self, cx: &Context, now: Instant) {
        self.first_join.wait = match self.join_status(cx) {
            JoinStatus::Joined => Wait::Joined,
            // Further seeds do not prolong the wait.
            JoinStatus::Joining { .. } => self.first_join.wait,
            JoinStatus::First | JoinStatus::Failed(_) => Wait::Until(now + JOIN_TIME),
        };
    }
}

/// Returns whether a seed has sent its challenge, and the exchange of the tables is under way.
fn is_seed_responding(cx: &Context) -> bool {
    cx.exchanges.iter().any(|exchange| {
        matches!(
            exchange.phase,
            Phase::Requesting { purpose: Purpose::Join { .. }, .. }
                | Phase::AwaitingResponse { purpose: Purpose::Join { .. }, .. }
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
