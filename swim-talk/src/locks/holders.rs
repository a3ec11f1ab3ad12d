//! The claims of a member, in groups.
//!
//! A request has all claims of its [`Holder`], so n claims of one holder would cost n² steps. Each group therefore has a holder
//! of its own, which the voters take for another run of the member.

use alloc::vec::Vec;
use core::time::Duration;

use swim_core::Instant;

use crate::locks::holder::{Holder, Input, State, Step};
use crate::locks::types::VoterState;

/// Maximum number of claims in a group.
const GROUP_MAX: usize = 64;

pub(super) struct Holders {
    /// The run of the first group. Those of the others follow it.
    run: u64,
    /// Never empty. A group without claims sends nothing, except the first one of a voter.
    groups: Vec<Group>,
    /// The earliest review of all groups.
    review_at: Option<Instant>,
}

budgets!(Holders { returns: [], each: [groups], stays: [run, review_at] });

struct Group {
    holder: Holder,
    review_at: Option<Instant>,
}

budgets!(Group { returns: [holder], stays: [review_at] });

impl Holders {
    pub(super) fn new(now: Instant, run: u64, voters: usize, lease: Duration, always_asks: bool) -> Self {
        let holder = Holder::new(now, run, voters, lease, always_asks);
        Self { run, groups: alloc::vec![Group { holder, review_at: Some(now) }], review_at: Some(now) }
    }

    /// Passes an input to the groups that it concerns.
    pub(super) fn step(&mut self, now: Instant, input: Input) -> Vec<Step> {
        let only = match &input {
            Input::Claim { .. } => Some(self.group_with_room(now)),
            Input::Release(id) | Input::Abandon(id) => {
                self.groups.iter().position(|group| group.holder.claim(*id).is_some()).or(Some(0))
            }
            Input::Verdicts(_, verdicts) => self.group_of_run(verdicts.request.run).or(Some(0)),
            _ => None,
        };
        let steps = if let Some(index) = only {
            alloc::vec![self.groups[index].step(now, input)]
        } else {
            let is_review = matches!(input, Input::Review);
            let concerned = self
                .groups
                .iter_mut()
                .filter(|group| !is_review || group.review_at.is_some_and(|at| at <= now));
            concerned.map(|group| group.step(now, input.clone())).collect()
        };
        self.review_at = self.groups.iter().filter_map(|group| group.review_at).min();
        steps
    }

    fn group_with_room(&mut self, now: Instant) -> usize {
        self.groups.iter().position(|group| group.holder.states().len() < GROUP_MAX).unwrap_or_else(|| {
            let holder = self.groups[0].holder.for_run(now, self.run.wrapping_add(self.groups.len() as u64));
            self.groups.push(Group { holder, review_at: None });
            self.groups.len() - 1
        })
    }

    fn group_of_run(&self, run: u64) -> Option<usize> {
        usize::try_from(run.wrapping_sub(self.run)).ok().filter(|&index| index < self.groups.len())
    }

    fn all(&self) -> impl Iterator<Item = &Holder> {
        self.groups.iter().map(|group| &group.holder)
    }
}

/// Queries.
impl Holders {
    pub(super) fn has_run(&self, run: u64) -> bool {
        self.group_of_run(run).is_some()
    }

    pub(super) fn review_at(&self) -> Option<Instant> {
        self.review_at
    }

    /// Returns the name, the state and the ticket of a claim.
    pub(super) fn claim(&self, id: u64) -> Option<(&str, &State, u64)> {
        self.all().find_map(|holder| holder.claim(id))
    }

    pub(super) fn len(&self) -> usize {
        self.all().map(|holder| holder.states().len()).sum()
    }

    pub(super) fn states(&self) -> impl Iterator<Item = &State> {
        self.all().flat_map(Holder::states)
    }

    pub(super) fn pending(&self) -> impl Iterator<Item = (u64, &str)> {
        self.all().flat_map(Holder::pending)
    }

    pub(super) fn voter_states(&self, now: Instant) -> Vec<VoterState> {
        self.all().find(|holder| holder.is_asking()).unwrap_or(&self.groups[0].holder).voter_states(now)
    }

    pub(super) fn lacks_majority(&self) -> bool {
        self.all().any(Holder::lacks_majority)
    }

    pub(super) fn is_released(&self, now: Instant) -> bool {
        self.all().all(|holder| holder.is_released(now))
    }

    /// Returns the number of lost leases.
    pub(super) fn lost(&self) -> u64 {
        self.all().map(|holder| holder.lost).sum()
    }
}

impl Group {
    fn step(&mut self, now: Instant, input: Input) -> Step {
        let step = self.holder.step(now, input);
        self.review_at = self.holder.review_at(now);
        step
    }
}
