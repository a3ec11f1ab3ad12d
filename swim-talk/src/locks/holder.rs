//! The claims of one member: when it holds a lock, and what it sends to the voters.
//!
//! ```text
//!               most voters grant             their grants run out, the host
//!   Waiting ──────────────────────► Held ───── was suspended, the member leaves ─────► Lost
//!   │ │   ▲
//!   │ └───┘ a new ticket, no majority for a lease, a suspend: the grants are forgotten
//!   ├─────► Failed: a timeout, other settings, a full voter, the member leaves
//!   └─────► Paused: other settings, if the claim keeps waiting; then Waiting again
//! ```
//!
//! [`Holder::step`] is the only transition. Each branch that keeps one of these rules names it:
//!
//! 1. **A grant counts for 0.8 leases from the sending of its request.** The voter counts a whole one from the arrival.
//!    With clocks that are 10 % slow here and 10 % fast there, that is 0.889 against 0.909.
//! 2. **Forget, then tell.** A claim forgets its grants before a request gives them up, and ignores the responses to all
//!    earlier requests.
//! 3. **Lost is final.** Time is applied before each input, so a late response revives nothing.
//! 4. **Release comes last.** A lost claim is sent until the program releases it, or a fifth of a lease after its end.
//! 5. **No majority, no claim.** A member that only reaches a minority withdraws its waiting claims, which would block
//!    those voters.
//! 6. **Most voters name the holder.** One voter may have missed a release, so its word alone fails no claim.
//! 7. **A try waits for the decision** while most voters respond. If tries gave up on each other, none would win.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::locks::types::{VOTERS_MAX, VoterState};
use crate::locks::wire::{Claim, Claims, RequestTag, Verdict, Verdicts};

/// Number of requests without a response after which further changes wait, and are sent together.
const UNANSWERED_MAX: u8 = 8;
/// Maximum time until a request without a response is repeated.
const RETRY: Duration = Duration::from_millis(500);
/// Interval of requests while a claim with a timeout knows no holder. Voters do not announce one, which would cost a message to
/// each waiter for each grant.
const POLL: Duration = Duration::from_millis(50);
/// Time after which a claim that has met other settings is made again.
const PAUSE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Holder {
    run: u64,
    lease: Duration,
    /// Whether this member sends requests without claims, too, to notice a missing majority.
    always_asks: bool,
    /// Number of the last request.
    seq: u64,
    claims: BTreeMap<u64, OwnClaim>,
    voters: Vec<Peer>,
    /// Set while requests are sent.
    asks_since: Option<Instant>,
    /// Time of the last change of the claims.
    changed_at: Instant,
    is_withdrawn: bool,
    /// Number of lost leases.
    pub(super) lost: u64,
}

budgets!(Holder {
    returns: [claims],
    stays: [run, lease, always_asks, seq, voters, asks_since, changed_at, is_withdrawn, lost]
});

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct OwnClaim {
    name: String,
    state: State,
    ticket: u64,
    /// Number of the first request whose responses count.
    first_seq: u64,
    /// End of each voter's grant.
    grants: [Option<Instant>; VOTERS_MAX],
    /// The holder that each voter has named last.
    holders: [Option<MemberId>; VOTERS_MAX],
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum State {
    Waiting {
        patience: Patience,
        /// The last member that most voters have named as the holder.
        behind: Option<MemberId>,
    },
    Paused {
        until: Instant,
    },
    Held {
        until: Instant,
    },
    Lost {
        /// Set while the claim is still sent.
        sent_until: Option<Instant>,
        /// Set if no release follows.
        is_abandoned: bool,
    },
    Failed(Failure),
}

/// How long a claim waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Patience {
    Endless,
    /// Without an end, unless a voter has other settings.
    UntilMismatch,
    Timeout(Timeout),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Timeout {
    /// From then on, the claim fails if another one has the lock.
    earliest: Instant,
    /// Then it fails in any case.
    latest: Instant,
    /// Time that the voters get to respond.
    response_time: Duration,
    /// Responses postpone `latest` at most until then.
    limit: Instant,
}

impl Timeout {
    pub(super) fn new(now: Instant, time: Duration, response_time: Duration, lease: Duration) -> Self {
        let latest = now + time.max(response_time);
        // Rule 7. A member that has crashed just before its grant delays the decision by a lease.
        let limit = if time.is_zero() { latest + 2 * lease } else { latest };
        Self { earliest: now + time, latest, response_time, limit }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Failure {
    Held(MemberId),
    /// With the state of each voter.
    NoMajority(Vec<VoterState>),
    /// This voter has these other settings.
    Mismatch(MemberId, String),
    /// The voter at this position has no room.
    Full(usize),
    Leaving,
}

/// A voter, as this member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Peer {
    is_unreachable: bool,
    /// Number and time of the last request.
    sent: Option<(u64, Instant)>,
    /// Number of requests without a response; 0 only once the last one has had one.
    unanswered: u8,
    /// Set if the claims have changed since the last request.
    is_outdated: bool,
    /// Its last state, and the time of that response.
    response: Option<(VoterState, Instant)>,
    /// Time of its last response as a voter that grants, or will after its silence.
    available_at: Option<Instant>,
}

#[derive(Clone, Debug)]
pub(super) enum Input {
    Claim {
        id: u64,
        name: String,
        patience: Patience,
    },
    /// The program has ended its work under this claim.
    Release(u64),
    /// The program does not know whether its work has ended, so the lease runs out.
    Abandon(u64),
    /// The voter at this position has responded.
    Verdicts(usize, Verdicts),
    /// This member votes with other settings. It has this position in the list, if any.
    Mismatch {
        member: MemberId,
        index: Option<usize>,
        settings: String,
    },
    /// Whether messages can be sent to the voter at this position.
    Reachable(usize, bool),
    /// The clock has stood still for an unknown time.
    Suspended,
    /// The member has begun to leave. Its leases go on.
    Leave,
    /// The member no longer serves requests, under which work may have gone on.
    EndLeases,
    /// Time has passed.
    Review,
}

/// Actions for the caller to perform.
#[derive(Debug, Default)]
pub(super) struct Step {
    /// A request, for the voters at these positions.
    pub(super) request: Option<(Claims, Vec<usize>)>,
    /// Claims that were granted, have failed, or are lost.
    pub(super) changed: Vec<u64>,
}

impl Holder {
    pub(super) fn new(now: Instant, run: u64, voters: usize, lease: Duration, always_asks: bool) -> Self {
        Self {
            run,
            lease,
            always_asks,
            seq: 0,
            claims: BTreeMap::new(),
            voters: alloc::vec![Peer::default(); voters],
            asks_since: None,
            changed_at: now,
            is_withdrawn: false,
            lost: 0,
        }
    }

    /// Returns a holder without claims that knows as much of the voters' failures as this one.
    pub(super) fn for_run(&self, now: Instant, run: u64) -> Self {
        let mut new = Self::new(now, run, self.voters.len(), self.lease, false);
        for (voter, known) in new.voters.iter_mut().zip(&self.voters) {
            voter.is_unreachable = known.is_unreachable;
        }
        new
    }

    pub(super) fn step(&mut self, now: Instant, input: Input) -> Step {
        let mut step = Step::default();
        // Rule 3: the input may be a response that would prolong a lease which has already ended.
        self.expire(now, &mut step);
        match input {
            Input::Claim { id, name, patience } => self.add(now, id, name, patience),
            Input::Release(id) => self.release(now, id),
            Input::Abandon(id) => {
                self.lose(id, &mut step);
                match self.claims.get_mut(&id).map(|claim| &mut claim.state) {
                    Some(State::Lost { sent_until: Some(_), is_abandoned }) => *is_abandoned = true,
                    Some(_) | None => self.release(now, id),
                }
            }
            Input::Verdicts(index, verdicts) => self.on_verdicts(now, index, &verdicts, &mut step),
            Input::Mismatch { member, index, settings } => {
                if let Some(voter) = index.and_then(|index| self.voters.get_mut(index)) {
                    voter.response = Some((VoterState::Mismatch, now));
                    voter.unanswered = 0;
                }
                for id in self.ids() {
                    self.pause(now, id);
                    if self.claims[&id].state.is_waiting() {
                        self.fail(now, id, Failure::Mismatch(member, settings.clone()), &mut step);
                    }
                }
            }
            Input::Reachable(index, is_reachable) => {
                if let Some(voter) = self.voters.get_mut(index) {
                    voter.is_unreachable = !is_reachable;
                }
            }
            Input::Suspended => {
                for id in self.ids() {
                    self.lose(id, &mut step);
                }
                self.forget_waiting_grants(now);
            }
            Input::Leave => {
                self.always_asks = false;
                for id in self.ids() {
                    self.fail(now, id, Failure::Leaving, &mut step);
                }
            }
            Input::EndLeases => {
                for id in self.ids() {
                    self.fail(now, id, Failure::Leaving, &mut step);
                    self.lose(id, &mut step);
                }
            }
            // Only then, because the caller looks for other settings after a review.
            Input::Review => self.resume(now),
        }
        self.time_out(now, &mut step);
        self.send(now, &mut step);
        step
    }

    fn expire(&mut self, now: Instant, step: &mut Step) {
        for id in self.ids() {
            if matches!(self.claims[&id].state, State::Held { until } if until <= now) {
                self.lose(id, step);
            }
            // Rule 4: by now the voters may have dropped the grant themselves, so sending it protects no work.
            if let Some(OwnClaim { state: State::Lost { sent_until, is_abandoned }, .. }) =
                self.claims.get_mut(&id)
                && sent_until.take_if(|until| *until <= now).is_some()
            {
                if *is_abandoned {
                    self.claims.remove(&id);
                }
                self.on_change(now);
            }
        }
    }

    fn on_verdicts(&mut self, now: Instant, index: usize, response: &Verdicts, step: &mut Step) {
        let RequestTag { run, seq, sent } = response.request;
        let Some(voter) = self.voters.get_mut(index).filter(|_| run == self.run) else { return };
        voter.response = Some((response.state, now));
        if matches!(response.state, VoterState::Ready | VoterState::Starting) {
            voter.available_at = Some(now);
        }
        if voter.sent.is_some_and(|(last, _)| last == seq) {
            voter.unanswered = 0;
        } else if voter.unanswered > 1 {
            voter.unanswered -= 1;
        }
        // Rule 1: the voter has started its lease no earlier than this member sent the request.
        let grant_end = Instant::from_nanos(sent).min(now) + self.lease * 4 / 5;
        let majority = self.majority();
        for &(id, verdict) in &response.verdicts {
            // Rule 2: a later request has given up what an earlier one was granted.
            let Some(claim) = self.claims.get_mut(&id).filter(|claim| claim.first_seq <= seq) else {
                continue;
            };
            if verdict == Verdict::Granted {
                claim.grants[index] = claim.grants[index].max(Some(grant_end));
            }
            let majority_end = nth_latest(claim.grants, majority);
            match (&mut claim.state, verdict, majority_end) {
                (State::Held { until }, Verdict::Granted, Some(end)) => {
                    debug_assert!(
                        now < *until && *until <= end,
                        "a renewal neither revives nor shortens a lease"
                    );
                    *until = end;
                }
                // With less time left, the lease could end before its first renewal.
                (State::Waiting { .. }, Verdict::Granted, Some(until))
                    if now + self.lease * 2 / 5 <= until =>
                {
                    debug_assert!(
                        until <= now + self.lease * 4 / 5,
                        "a lease ends before the grants of its voters"
                    );
                    claim.state = State::Held { until };
                    step.changed.push(id);
                    self.on_change(now);
                }
                (State::Waiting { .. }, Verdict::Take(ticket), _) => {
                    claim.forget_grants(self.seq);
                    claim.ticket = ticket;
                    self.on_change(now);
                }
                (State::Waiting { behind, .. }, Verdict::Wait(holder), _) => {
                    let holder = holder.map(MemberId::from_bytes);
                    claim.holders[index] = holder;
                    // Rule 6: then the release had not reached most voters when this claim was made.
                    let witnesses = claim.holders.iter().filter(|&&named| named == holder).count();
                    if holder.is_some() && witnesses >= majority {
                        *behind = holder;
                    }
                }
                (State::Waiting { .. }, Verdict::Full, _) => self.fail(now, id, Failure::Full(index), step),
                // A holder keeps its ticket, which is its token.
                _ => {}
            }
        }
    }

    fn time_out(&mut self, now: Instant, step: &mut Step) {
        let most_responded_at = self.latest_of_most(Peer::ready_at);
        for id in self.ids() {
            let state = self.claims.get_mut(&id).map(|claim| &mut claim.state);
            let Some(State::Waiting { patience: Patience::Timeout(timeout), behind }) = state else {
                continue;
            };
            // Rule 7: the lock is about to have a holder, which may be this claim.
            if let Some(at) = most_responded_at {
                timeout.latest = timeout.latest.max(at + timeout.response_time).min(timeout.limit);
            }
            let (timeout, behind) = (*timeout, *behind);
            if now < timeout.earliest {
                continue;
            }
            let states = self.voter_states(now);
            let ready = states.iter().filter(|&&state| state == VoterState::Ready).count();
            match behind {
                Some(member) if ready >= self.majority() => self.fail(now, id, Failure::Held(member), step),
                _ if timeout.latest <= now => self.fail(now, id, Failure::NoMajority(states), step),
                _ => {}
            }
        }
    }

    /// Sends all claims to the voters that are due.
    fn send(&mut self, now: Instant, step: &mut Step) {
        let has_claims = self.claims.values().any(|claim| claim.is_sent(false));
        // A release is repeated until it is confirmed, or the voter has dropped the claim by itself.
        let is_releasing = now < self.changed_at + self.lease && !self.voters.iter().all(Peer::is_current);
        if self.always_asks || has_claims || is_releasing {
            self.asks_since.get_or_insert(now);
        } else {
            self.asks_since = None;
        }
        // Rule 5: the grants of a minority are of no use here, and may be those that another member lacks.
        let is_withdrawn = self.withdraws_at().is_some_and(|at| at <= now);
        if is_withdrawn != self.is_withdrawn {
            self.is_withdrawn = is_withdrawn;
            self.forget_waiting_grants(now);
        }
        let is_due = |&index: &usize| self.next_request(&self.voters[index]).is_some_and(|at| at <= now);
        let due: Vec<usize> = (0..self.voters.len()).filter(is_due).collect();
        if due.is_empty() {
            return;
        }
        self.seq += 1;
        for &index in &due {
            let voter = &mut self.voters[index];
            voter.sent = Some((self.seq, now));
            voter.unanswered = voter.unanswered.saturating_add(1);
            voter.is_outdated = false;
        }
        let sent = self.claims.iter().filter(|(_, claim)| claim.is_sent(self.is_withdrawn));
        let claims = sent.map(|(&id, claim)| Claim {
            id,
            name: claim.name.clone(),
            ticket: claim.ticket,
            is_held: !claim.state.is_waiting(),
        });
        let request = RequestTag { run: self.run, seq: self.seq, sent: now.as_nanos() };
        step.request = Some((Claims { request, claims: claims.collect() }, due));
    }

    fn release(&mut self, now: Instant, id: u64) {
        if let Some((_, State::Lost { is_abandoned: true, .. }, _)) = self.claim(id) {
            return;
        }
        if self.claims.remove(&id).is_some_and(|claim| claim.is_sent(false)) {
            self.on_change(now);
        }
    }

    /// Ends a claim if it is held.
    fn lose(&mut self, id: u64, step: &mut Step) {
        if let Some(claim) = self.claims.get_mut(&id)
            && let State::Held { until } = claim.state
        {
            // Rule 4: the program may not have noticed yet, so the voters are to keep their grants for now.
            claim.state = State::Lost { sent_until: Some(until + self.lease / 5), is_abandoned: false };
            self.lost += 1;
            step.changed.push(id);
        }
    }

    /// Ends a claim if it waits.
    fn fail(&mut self, now: Instant, id: u64, failure: Failure, step: &mut Step) {
        if let Some(claim) = self.claims.get_mut(&id)
            && let State::Waiting { .. } | State::Paused { .. } = claim.state
        {
            claim.state = State::Failed(failure);
            step.changed.push(id);
            self.on_change(now);
        }
    }

    /// Takes a claim out of the queues if it waits without an end.
    fn pause(&mut self, now: Instant, id: u64) {
        if let Some(claim) = self.claims.get_mut(&id)
            && let State::Waiting { patience: Patience::Endless, .. } = claim.state
        {
            claim.state = State::Paused { until: now + PAUSE };
            self.on_change(now);
        }
    }

    /// Makes the paused claims again that are due.
    fn resume(&mut self, now: Instant) {
        for id in self.ids() {
            if let OwnClaim { name, state: State::Paused { until }, .. } = &self.claims[&id]
                && *until <= now
            {
                self.add(now, id, name.clone(), Patience::Endless);
            }
        }
    }

    fn add(&mut self, now: Instant, id: u64, name: String, patience: Patience) {
        let claim = OwnClaim {
            name,
            state: State::Waiting { patience, behind: None },
            ticket: 0,
            first_seq: self.seq + 1,
            grants: [None; VOTERS_MAX],
            holders: [None; VOTERS_MAX],
        };
        self.claims.insert(id, claim);
        self.on_change(now);
    }

    fn forget_waiting_grants(&mut self, now: Instant) {
        let mut is_changed = false;
        for claim in self.claims.values_mut().filter(|claim| claim.state.is_waiting()) {
            claim.forget_grants(self.seq);
            is_changed = true;
        }
        if is_changed {
            self.on_change(now);
        }
    }

    fn on_change(&mut self, now: Instant) {
        self.changed_at = now;
        for voter in &mut self.voters {
            voter.is_outdated = true;
        }
    }
}

/// Queries.
impl Holder {
    /// Returns the name, the state and the ticket of a claim, as of the last step.
    pub(super) fn claim(&self, id: u64) -> Option<(&str, &State, u64)> {
        self.claims.get(&id).map(|claim| (claim.name.as_str(), &claim.state, claim.ticket))
    }

    pub(super) fn states(&self) -> impl ExactSizeIterator<Item = &State> {
        self.claims.values().map(|claim| &claim.state)
    }

    /// Returns the id and the name of each claim that waits or is paused.
    pub(super) fn pending(&self) -> impl Iterator<Item = (u64, &str)> {
        self.claims.iter().filter_map(|(&id, claim)| match claim.state {
            State::Waiting { .. } | State::Paused { .. } => Some((id, claim.name.as_str())),
            State::Held { .. } | State::Lost { .. } | State::Failed(_) => None,
        })
    }

    pub(super) fn voter_states(&self, now: Instant) -> Vec<VoterState> {
        let state = |voter: &Peer| match voter.response {
            // Two requests have had no response by then.
            Some((state, at)) if now < at + self.lease / 2 => state,
            _ if self.asks_since.is_none() && !voter.is_unreachable => VoterState::Unasked,
            _ => VoterState::Silent,
        };
        self.voters.iter().map(state).collect()
    }

    pub(super) fn is_asking(&self) -> bool {
        self.asks_since.is_some()
    }

    pub(super) fn lacks_majority(&self) -> bool {
        self.is_withdrawn
    }

    /// Returns whether no claim is left, and the voters that respond have confirmed that.
    pub(super) fn is_released(&self, now: Instant) -> bool {
        let mut voters = self.voters.iter().zip(self.voter_states(now));
        !self.claims.values().any(|claim| claim.is_sent(false))
            && voters.all(|(voter, state)| {
                voter.is_current() || voter.is_unreachable || state == VoterState::Silent
            })
    }

    /// Returns the latest time for the next [`Input::Review`], after a step at `now`.
    pub(super) fn review_at(&self, now: Instant) -> Option<Instant> {
        let claims = self.claims.values().filter_map(|claim| match claim.state {
            State::Waiting { patience: Patience::Timeout(timeout), .. } => {
                Some(if now < timeout.earliest { timeout.earliest } else { timeout.latest })
            }
            State::Held { until } | State::Paused { until } => Some(until),
            State::Lost { sent_until, .. } => sent_until,
            State::Waiting { .. } | State::Failed(_) => None,
        });
        let requests = self.voters.iter().filter_map(|voter| self.next_request(voter));
        claims.chain(requests).chain(self.withdraws_at().filter(|_| !self.is_withdrawn)).min()
    }

    fn next_request(&self, voter: &Peer) -> Option<Instant> {
        if self.asks_since.is_none() || voter.is_unreachable {
            return None;
        }
        let renewal = self.lease / 5;
        Some(match voter.sent {
            None => Instant::ZERO,
            Some(_) if voter.is_outdated && voter.unanswered < UNANSWERED_MAX => Instant::ZERO,
            Some((_, at)) if voter.unanswered > 0 => at + renewal.min(RETRY),
            Some((_, at)) if voter.ready_at().is_some() && self.seeks_a_holder() => at + POLL,
            Some((_, at)) => at + renewal,
        })
    }

    /// Returns whether a claim could not name a holder at its timeout.
    fn seeks_a_holder(&self) -> bool {
        let seeks =
            |state: &State| matches!(state, State::Waiting { patience: Patience::Timeout(_), behind: None });
        !self.is_withdrawn && self.states().any(seeks)
    }

    /// Returns the end of a lease in which no majority was available.
    fn withdraws_at(&self) -> Option<Instant> {
        let since = self.asks_since?;
        Some(self.latest_of_most(|voter| voter.available_at).map_or(since, |at| at.max(since)) + self.lease)
    }

    /// Returns the latest time that those of most voters reach.
    fn latest_of_most(&self, time_of: fn(&Peer) -> Option<Instant>) -> Option<Instant> {
        let mut times = [None; VOTERS_MAX];
        for (time, voter) in times.iter_mut().zip(&self.voters) {
            *time = time_of(voter);
        }
        nth_latest(times, self.majority())
    }

    fn majority(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    fn ids(&self) -> Vec<u64> {
        self.claims.keys().copied().collect()
    }
}

impl OwnClaim {
    /// Rule 2: the next request gives the grants up, so none may count any more. `seq` is the number of the last one.
    fn forget_grants(&mut self, seq: u64) {
        self.grants = [None; VOTERS_MAX];
        self.first_seq = seq + 1;
    }

    fn is_sent(&self, is_withdrawn: bool) -> bool {
        match self.state {
            State::Waiting { .. } => !is_withdrawn,
            State::Held { .. } => true,
            State::Lost { sent_until, .. } => sent_until.is_some(),
            State::Paused { .. } | State::Failed(_) => false,
        }
    }
}

impl State {
    pub(super) fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting { .. })
    }
}

impl Peer {
    /// Returns the time of its last response, if it was ready then.
    fn ready_at(&self) -> Option<Instant> {
        self.response.filter(|&(state, _)| state == VoterState::Ready).map(|(_, at)| at)
    }

    /// Returns whether it has responded to the present claims.
    fn is_current(&self) -> bool {
        !self.is_outdated && self.unanswered == 0
    }
}

/// Returns the latest time that `count` of these times reach.
fn nth_latest(mut times: [Option<Instant>; VOTERS_MAX], count: usize) -> Option<Instant> {
    times.sort_unstable();
    times[VOTERS_MAX - count]
}
