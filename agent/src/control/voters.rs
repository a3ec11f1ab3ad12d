//! The lock voters as a node sees them: whether its own one has caught up after the start, and the troubles of the others.
//!
//! [`VoterWatch`] decides both without a clock or a socket, so the simulator can run it. `/ready` and `swim check` take the state
//! of a voter from it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use smol::Timer;
use swim_core::{Instant, Name, Node};
use swim_driver::internal::with_suffix;
use swim_driver::talk::{LockConfig, Locks};
use swim_talk::{LockSettings, LockStatus, VoterState};

use crate::adapter::Handle;
use crate::config::Settings;
use crate::problem::{Problem, warn};
use crate::sync::Mutex;
use crate::tasks;
use crate::trouble::{Trouble, TroubleKind, Troubles};

/// Suffix of a voter's file, which is beside its state.
const FILE_SUFFIX: &str = ".voter";
/// Interval for checking the voters.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// That interval while this node's voter catches up.
const START_INTERVAL: Duration = Duration::from_millis(100);
/// Time in which holders renew their leases with a voter that has become ready.
const RENEWAL: Duration = Duration::from_secs(2);
/// Time for which a voter can be missing without a trouble, as for a restart.
const ABSENCE: Duration = Duration::from_secs(10);

/// The locks of a node that has voters.
#[derive(Clone)]
pub(crate) struct NodeLocks {
    pub(crate) locks: Locks,
    handle: Handle,
    watch: Arc<Mutex<VoterWatch>>,
}

pub(crate) struct VoterWatch {
    /// Before then, holders cannot have renewed their leases with this node's voter.
    renewed_at: Instant,
    start: Start,
    /// How each missing voter is missing, and since when.
    absences: BTreeMap<Name, (Absence, Instant)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Absence {
    NotLive,
    WithoutLocks,
}

/// The start of this node's voter. Until holders have its grants, they lose their locks if another voter stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Start {
    /// It grants nothing yet, or does not reach most voters.
    Behind,
    /// Too many voters are missing for any lease. They may only be out of reach.
    WithoutMajority,
    Renewing {
        until: Instant,
    },
    /// Holders have its grants, or there are none. Also the state of a node that does not vote.
    Over,
}

/// Another voter, and whether it is a live member or can still turn out to be one.
type Other = (VoterState, bool);

/// Returns what the start of this node's voter may assume of another one. While the node `is_new`, it may not have joined
/// yet, or may know a member before its topics: then only a response shows that a voter grants nothing.
fn other(state: VoterState, is_live: bool, is_new: bool) -> Other {
    let state = match state {
        VoterState::Unasked => VoterState::Silent,
        VoterState::WithoutLocks if is_new => VoterState::Silent,
        state => state,
    };
    (state, is_live || is_new)
}

impl Start {
    fn next(self, now: Instant, own: VoterState, others: &[Other]) -> Self {
        let majority = others.len() / 2 + 1;
        let count = |matches: fn(&Other) -> bool| others.iter().filter(|other| matches(other)).count();
        let ready = count(|&(state, _)| state == VoterState::Ready);
        let silent = count(|&(state, _)| state == VoterState::Silent);
        let awaited = count(|&(state, may_be_live)| state == VoterState::Silent && may_be_live);
        match self {
            Self::Renewing { until } if now < until => self,
            Self::Renewing { .. } | Self::Over => Self::Over,
            // No lease outlasts this voter's silence without a majority of the others, as when all start together.
            _ if ready + silent < majority => Self::Over,
            _ if own == VoterState::Ready && ready + 1 >= majority => Self::Renewing { until: now + RENEWAL },
            _ if ready + awaited < majority => Self::WithoutMajority,
            _ => Self::Behind,
        }
    }

    fn endangers_leases(self) -> bool {
        matches!(self, Self::Behind | Self::Renewing { .. })
    }
}

impl NodeLocks {
    /// Opens locks if the node has voters, and watches those until the process ends.
    pub(super) fn open(settings: &Settings, troubles: &Troubles) -> Result<Option<Self>, Problem> {
        if settings.lock_voters.is_empty() {
            if settings.lock_lease != LockSettings::DEFAULT_LEASE {
                warn("lock_lease has no effect, because this node has no locks; set lock_voters, too");
            }
            return Ok(None);
        }
        let mut config = LockConfig::new(&settings.lock_voters).lease(settings.lock_lease);
        if let Some(state) = &settings.state_file() {
            config = config.file(with_suffix(state, FILE_SUFFIX));
        }
        let handle = troubles.handle().clone();
        let locks = handle.locks(config).map_err(|error| Problem::failed(error.to_string()))?;
        let watch = Arc::new(Mutex::new(VoterWatch::new(handle.now(), settings.lock_lease)));
        let node = Self { locks, handle, watch };
        node.with_watch(VoterWatch::advance_start);
        tasks::spawn(node.clone().run(troubles.clone())).detach();
        Ok(Some(node))
    }

    pub(super) fn unready_voter(&self) -> Option<VoterState> {
        self.with_watch(|watch, now, node, status| watch.unready_voter(now, node, status))
    }

    pub(crate) fn voter_that_holders_await(&self) -> Option<VoterState> {
        self.with_watch(|watch, now, node, status| watch.voter_that_holders_await(now, node, status))
    }

    async fn run(self, troubles: Troubles) {
        loop {
            let interval = self.watch.lock().interval();
            Timer::after(interval).await;
            troubles.set_of_voters(self.with_watch(VoterWatch::step));
        }
    }

    fn with_watch<T>(&self, call: impl FnOnce(&mut VoterWatch, Instant, &Node, &LockStatus) -> T) -> T {
        let status = self.locks.status();
        let now = self.handle.now();
        self.handle.with_node(|node| call(&mut self.watch.lock(), now, node, &status))
    }
}

impl VoterWatch {
    pub(crate) fn new(now: Instant, lease: Duration) -> Self {
        Self { renewed_at: now + lease + RENEWAL, start: Start::Behind, absences: BTreeMap::new() }
    }

    /// Returns the time until the next step.
    pub(crate) fn interval(&self) -> Duration {
        if self.start.endangers_leases() { START_INTERVAL } else { CHECK_INTERVAL }
    }

    /// Advances the start of this node's voter, and returns the troubles of all voters.
    pub(crate) fn step(&mut self, now: Instant, node: &Node, status: &LockStatus) -> Vec<Trouble> {
        self.advance_start(now, node, status);
        let own = node.local().name().as_str();
        let mut troubles = self.missing_voters(now, node, status);
        troubles.extend(voters_with_other_settings(own, status));
        if status.lacks_majority {
            let silent = status.voters.iter().filter(|(_, state)| *state != VoterState::Ready);
            let causes: Vec<String> = silent.map(|(name, state)| format!("{name} {state}")).collect();
            troubles.push(Trouble::new(TroubleKind::LockVoters, own).because(causes.join(", ")));
        }
        troubles
    }

    /// Returns the state of this node's voter, if it has one and holders cannot count on it.
    pub(crate) fn unready_voter(&self, now: Instant, node: &Node, status: &LockStatus) -> Option<VoterState> {
        let has_caught_up = now >= self.renewed_at && !self.start.endangers_leases();
        match own_state(node, status)? {
            VoterState::Ready | VoterState::Unasked if has_caught_up => None,
            VoterState::Ready | VoterState::Unasked => Some(VoterState::Starting),
            state => Some(state),
        }
    }

    /// Returns that state only while the stop of another voter would end leases.
    pub(crate) fn voter_that_holders_await(
        &self,
        now: Instant,
        node: &Node,
        status: &LockStatus,
    ) -> Option<VoterState> {
        self.unready_voter(now, node, status).filter(|_| self.start.endangers_leases())
    }

    fn advance_start(&mut self, now: Instant, node: &Node, status: &LockStatus) {
        let others = status.voters.iter().filter(|(name, _)| name != node.local().name());
        let others: Vec<_> =
            others.map(|(name, state)| other(*state, is_live(node, name), now < self.renewed_at)).collect();
        self.start = own_state(node, status).map_or(Start::Over, |own| self.start.next(now, own, &others));
    }

    /// Returns the voters that have been no live members for a while, or run without locks.
    fn missing_voters(&mut self, now: Instant, node: &Node, status: &LockStatus) -> Vec<Trouble> {
        let earlier = std::mem::take(&mut self.absences);
        let mut troubles = Vec::new();
        // A node that is alone has a trouble of its own.
        if node.members().len() <= 1 {
            return troubles;
        }
        for (name, state) in &status.voters {
            let (absence, cause) = match state {
                VoterState::WithoutLocks => (Absence::WithoutLocks, format!("it {state}")),
                _ if !is_live(node, name) => (Absence::NotLive, String::new()),
                _ => continue,
            };
            // A voter that returns seems to run without locks until its topics arrive, so that time counts separately.
            let since = match earlier.get(name) {
                Some(&(before, since)) if before == absence => since,
                Some(_) | None => now,
            };
            self.absences.insert(name.clone(), (absence, since));
            if since + ABSENCE <= now {
                troubles.push(Trouble::new(TroubleKind::VoterMissing, name.as_str()).because(cause));
            }
        }
        troubles
    }
}

fn voters_with_other_settings(own: &str, status: &LockStatus) -> Vec<Trouble> {
    let listed = status.voters.iter().filter(|(_, state)| *state == VoterState::Mismatch);
    let mut differing: Vec<_> = listed.map(|(name, _)| name.to_string()).collect();
    let agreeing = status.voters.len() - differing.len();
    differing.extend(status.unlisted_voters.iter().cloned());
    strays(own, differing, agreeing)
}

fn own_state(node: &Node, status: &LockStatus) -> Option<VoterState> {
    status.voters.iter().find(|(name, _)| name == node.local().name()).map(|&(_, state)| state)
}

fn is_live(node: &Node, name: &Name) -> bool {
    node.member(name.as_str()).is_some_and(|member| member.state() <= swim_core::State::Suspect)
}

/// Returns a trouble for each member whose settings of locks differ from this node's, or for this node if those are most.
pub(super) fn strays(own: &str, differing: Vec<String>, agreeing: usize) -> Vec<Trouble> {
    let strays = if differing.len() > agreeing { vec![own.into()] } else { differing };
    strays.into_iter().map(|name| Trouble::new(TroubleKind::LockSettings, name)).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;
    use VoterState::{Mismatch, Ready, Recovering, Silent, Starting, Unasked, WithoutLocks};

    const NOW: Instant = Instant::ZERO;

    fn others() -> impl Strategy<Value = Vec<Other>> {
        let other = (
            select(&[Ready, Ready, Starting, Recovering, Mismatch, WithoutLocks, Silent][..]),
            any::<bool>(),
        );
        select(&[0, 2, 4][..]).prop_flat_map(move |count| prop::collection::vec(other.clone(), count))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn a_voter_that_starts_is_awaited_exactly_while_the_others_can_keep_a_lease(others in others()) {
            let granting = others.iter().filter(|&&(state, may_be_live)| state == Ready || state == Silent && may_be_live);
            let can_keep = 2 * granting.count() > others.len() + 1;
            prop_assert_eq!(Start::Behind.next(NOW, Starting, &others).endangers_leases(), can_keep);
        }

        #[test]
        fn a_new_voter_is_awaited_until_another_one_responds_that_it_grants_nothing(
            known in prop::collection::vec((select(&[Ready, Silent, Unasked, WithoutLocks][..]), any::<bool>()), 2),
        ) {
            let others: Vec<_> = known.into_iter().map(|(state, is_live)| other(state, is_live, true)).collect();
            prop_assert!(Start::Behind.next(NOW, Starting, &others).endangers_leases());
        }
    }

    #[test]
    fn a_voter_that_reaches_the_others_late_is_awaited_from_then_on() {
        let alone = Start::Behind.next(NOW, Ready, &[(Silent, false); 2]);
        assert!(!alone.endangers_leases());
        let ready = [(Ready, true); 2];
        let joined = alone.next(NOW, Ready, &ready);
        assert!(joined.next(NOW + RENEWAL / 2, Ready, &ready).endangers_leases());
        assert_eq!(joined.next(NOW + RENEWAL, Ready, &ready), Start::Over);
    }
}
