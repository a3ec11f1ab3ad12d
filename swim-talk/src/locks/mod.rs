//! Locks with a fencing token: leases from most of a fixed list of voters.
//!
//! ```text
//!  member                              each voter
//!  │ Claims [job, ticket 0] ─────────► │ queues the claim
//!  │ ◄─────────────── Verdicts Take 7  │
//!  │ Claims [job, ticket 7] ─────────► │
//!  │ ◄──────────────── Verdicts Wait   │ another claim has the grant
//!  │ ◄──────────────── Verdicts Granted│ that one was released
//!  │ Claims [job, ticket 7, held] ───► │ and again each fifth of a lease
//!  │ Claims [] ──────────────────────► │ grants the lock to the next ticket
//! ```
//!
//! The ticket is both the place in the queue and the token. `holder` and `voter` make all decisions. This module carries
//! their messages, and keeps those of members with other settings from them. Failure detection has no part in a
//! decision: a member that counts as failed or exited may still be writing.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, MemberId, Name};

use crate::context::{Context, Ready};
use crate::header::Header;
use crate::links::{Lane, lane_for};
use crate::message::RequestId;
use crate::payload::Payload;
use crate::stats::count;
use crate::subscriptions::has_topic;
use crate::topic::TopicId;

mod holder;
mod holders;
mod listing;
#[cfg(test)]
mod model;
mod record;
mod types;
mod voter;
mod wire;

use self::holder::{Failure, Patience, State, Timeout};
use self::holders::Holders;
use self::listing::Listing;
pub use self::record::{InvalidVoterFile, VoterRecord};
pub use self::types::{ClaimId, ClaimState, LockError, LockInfo, LockSettings, LockStatus, VoterState};
use self::voter::{Setup, Voter};
use self::wire::{CLAIM_BYTES, CLAIMS_MAX, Envelope, Message, QUEUED_MAX};

/// Shows who votes. No message has it.
const TOPIC: TopicId = TopicId::new("talk/locks", "1");
/// Minimum time between two warnings about other settings.
const MISMATCH_INTERVAL: Duration = Duration::from_secs(60);
/// Time that the voters get to respond to a claim, whatever its timeout, besides [`RESPONSE_ROUND_TRIPS`]. TCP repeats a lost SYN
/// after this time.
const RESPONSE_TIME: Duration = Duration::from_secs(1);
/// The first response takes four round trips, with the connection and its handshake. One more allows for jitter.
const RESPONSE_ROUND_TRIPS: u32 = 5;

pub(crate) struct Locks {
    pub(crate) settings: LockSettings,
    digest: u64,
    /// Id of each voter, and whether it is live.
    voters: Vec<(MemberId, bool)>,
    run: u64,
    holders: Holders,
    admission: Admission,
    /// Whether claims without a timeout outlast other settings.
    pub(crate) keeps_waiting: bool,
    /// Set if this member is in the list.
    voter: Option<Voter>,
    /// Set if that voter has a file.
    record: Option<VoterRecord>,
    /// The number that is ready when the file must be written.
    pub(crate) record_number: u64,
    /// By their numbers. Each stays until the program ends it.
    listings: BTreeMap<u64, Listing>,
    /// No listing times out earlier.
    listing_review: Option<Instant>,
    /// Other settings are not logged again before this time.
    next_mismatch_warning: Instant,
}

budgets!(Locks {
    returns: [holders, voter, listings],
    stays: [
        settings,
        digest,
        voters,
        run,
        admission,
        keeps_waiting,
        record,
        record_number,
        listing_review,
        next_mismatch_warning
    ]
});

/// Which new claims are accepted.
enum Admission {
    Open,
    /// The leave waits for requests, whose handlers may need locks. It refuses these, for which a candidate has waited: one
    /// that tries again after each error would become the leader just before its end.
    Leaving {
        refused: BTreeSet<String>,
    },
    Closed,
}

/// The program's side.
impl Locks {
    pub(crate) fn open(
        cx: &mut Context,
        settings: LockSettings,
        record: Option<VoterRecord>,
        date: Duration,
    ) -> Result<Self, LockError> {
        let voters: Vec<_> = settings.voters().iter().map(|name| (name.id(), true)).collect();
        let index = voters.iter().position(|&(voter, _)| voter == cx.id);
        if index.is_some() {
            cx.announce(TOPIC).map_err(LockError::Register)?;
        }
        let run = cx.node.random();
        let lease = settings.lease();
        let date = u64::try_from(date.as_micros()).unwrap_or(u64::MAX);
        let voter = index.map(|index| {
            let setup = Setup { index, voters: voters.len(), lease, run, date };
            Voter::new(cx.now, setup, record.as_ref().map(|record| record.saved))
        });
        let mut locks = Self {
            digest: settings.digest(),
            settings,
            run,
            holders: Holders::new(cx.now, run, voters.len(), lease, voter.is_some()),
            admission: Admission::Open,
            keeps_waiting: false,
            voters,
            voter,
            record,
            record_number: cx.next_id(),
            listings: BTreeMap::new(),
            listing_review: None,
            next_mismatch_warning: cx.now,
        };
        locks.on_members_changed(cx);
        Ok(locks)
    }

    pub(crate) fn claim(
        &mut self,
        cx: &mut Context,
        name: &str,
        timeout: Option<Duration>,
    ) -> Result<ClaimId, LockError> {
        match &self.admission {
            Admission::Open => {}
            Admission::Leaving { refused } if !refused.contains(name) => {}
            Admission::Leaving { .. } | Admission::Closed => return Err(LockError::Leaving),
        }
        LockSettings::check_name(name)?;
        // A listing has them in one message.
        let max = CLAIMS_MAX.min(cx.config.max_message / CLAIM_BYTES - 1);
        if self.holders.len() >= max {
            return Err(LockError::TooManyClaims { member: name_of(cx, cx.id), max });
        }
        let id = cx.next_id();
        let patience = match timeout {
            Some(time) => {
                Patience::Timeout(Timeout::new(cx.now, time, self.response_time(cx), self.settings.lease()))
            }
            None if self.keeps_waiting => Patience::Endless,
            None => Patience::UntilMismatch,
        };
        self.step_holder(cx, holder::Input::Claim { id, name: name.into(), patience });
        self.check_other_voters(cx);
        Ok(ClaimId(id))
    }

    fn response_time(&self, cx: &Context) -> Duration {
        // In a large cluster, most members have never been pinged. The preset says how distant they can be.
        let assumed = cx.node.config().probe_timeout / 2;
        let round_trip = |&(voter, is_live): &(MemberId, bool)| match cx.round_trip(voter) {
            // The voters are not known yet, and the join takes round trips, too.
            None if cx.is_joining() => Some(assumed),
            // On an open link, the response takes one round trip only.
            None if is_live && !cx.links.has_link(voter, Lane::Quick) => Some(assumed),
            measured => measured,
        };
        let farthest = self.voters.iter().filter_map(round_trip).max().unwrap_or_default();
        let time = RESPONSE_TIME + farthest.saturating_mul(RESPONSE_ROUND_TRIPS);
        time.min(RESPONSE_TIME.max(self.settings.lease()))
    }

    pub(crate) fn state(&self, cx: &Context, claim: ClaimId) -> ClaimState {
        let failure = match self.holders.claim(claim.0) {
            Some((_, State::Waiting { .. } | State::Paused { .. }, _)) => return ClaimState::Waiting,
            Some((_, &State::Held { until }, token)) => return ClaimState::Held { token, until },
            Some((_, State::Lost { .. }, _)) | None => return ClaimState::Ended(LockError::Lost),
            Some((_, State::Failed(failure), _)) => failure,
        };
        ClaimState::Ended(match failure {
            Failure::Held(member) => LockError::Held { by: name_of(cx, *member) },
            Failure::NoMajority(states) => self.no_majority(cx, states),
            Failure::Mismatch(member, settings) => self.mismatch(cx, *member, settings),
            Failure::Full(index) => {
                LockError::TooManyClaims { member: name_of(cx, self.voters[*index].0), max: QUEUED_MAX }
            }
            Failure::Leaving => LockError::Leaving,
        })
    }

    pub(crate) fn release(&mut self, cx: &mut Context, claim: ClaimId) {
        self.step_holder(cx, holder::Input::Release(claim.0));
    }

    pub(crate) fn abandon(&mut self, cx: &mut Context, claim: ClaimId) {
        self.step_holder(cx, holder::Input::Abandon(claim.0));
    }

    pub(crate) fn on_suspended(&mut self, cx: &mut Context) {
        self.step_holder(cx, holder::Input::Suspended);
    }

    pub(crate) fn on_leave(&mut self, cx: &mut Context, oldest_request: Option<RequestId>) {
        // Claims and requests take their ids from one counter, so no handler has made these claims.
        let older =
            self.holders.pending().filter(|&(id, _)| oldest_request.is_none_or(|oldest| id < oldest.0));
        self.admission = Admission::Leaving { refused: older.map(|(_, name)| name.into()).collect() };
        self.step_holder(cx, holder::Input::Leave);
    }

    pub(crate) fn end_leases(&mut self, cx: &mut Context) {
        self.admission = Admission::Closed;
        self.step_holder(cx, holder::Input::EndLeases);
    }

    pub(crate) fn has_claims(&self) -> bool {
        self.holders.len() > 0
    }

    pub(crate) fn is_released(&self, now: Instant) -> bool {
        self.holders.is_released(now)
    }

    pub(crate) fn status(&self, cx: &Context) -> LockStatus {
        let count =
            |matches: fn(&State) -> bool| self.holders.states().filter(|state| matches(state)).count();
        let unlisted = cx
            .node
            .members()
            .filter(|member| has_topic(member, &TOPIC) && !self.is_listed(member.name().id()));
        LockStatus {
            voters: self.named(cx, &self.holders.voter_states(cx.now)),
            lacks_majority: self.holders.lacks_majority(),
            held: count(|state| matches!(state, State::Held { .. })),
            waiting: count(|state| matches!(state, State::Waiting { .. } | State::Paused { .. })),
            lost: self.holders.lost(),
            unlisted_voters: unlisted.map(|member| member.name().to_string()).collect(),
        }
    }

    pub(crate) fn unsaved_record(&self) -> Option<VoterRecord> {
        Some(self.record.as_ref()?.with(self.voter.as_ref()?.unsaved()?))
    }

    pub(crate) fn on_record_written(&mut self, cx: &mut Context, record: Option<&VoterRecord>) {
        self.step_voter(
            cx,
            record.map_or(voter::Input::WriteFailed, |record| voter::Input::Saved(record.saved)),
        );
    }

    pub(crate) fn start_listing(&mut self, cx: &mut Context) -> u64 {
        let number = cx.next_id();
        let listing = Listing::new(cx.now);
        self.listing_review.get_or_insert(listing.until);
        self.listings.insert(number, listing);
        self.send_to_live_voters(cx, &Message::ListRequest { run: self.run, listing: number });
        number
    }

    pub(crate) fn poll_listing(&self, cx: &Context, number: u64) -> Option<Result<Vec<LockInfo>, LockError>> {
        let listing = self.listings.get(&number)?;
        if listing.voters.len() > self.voters.len() / 2 {
            return Some(Ok(listing.locks(|member| name_of(cx, member))));
        }
        if cx.now < listing.until {
            return None;
        }
        if let Some((member, settings)) = &listing.mismatch {
            return Some(Err(self.mismatch(cx, *member, settings)));
        }
        let mut states = self.holders.voter_states(cx.now);
        for (index, state) in states.iter_mut().enumerate() {
            if listing.voters.contains(&index) {
                *state = VoterState::Ready;
            } else if *state != VoterState::Mismatch {
                *state = VoterState::Silent;
            }
        }
        Some(Err(self.no_majority(cx, &states)))
    }

    pub(crate) fn end_listing(&mut self, number: u64) {
        self.listings.remove(&number);
    }

    /// Adds the names of the voters, and what their records say about those that do not respond.
    fn named(&self, cx: &Context, states: &[VoterState]) -> Vec<(Name, VoterState)> {
        let mut named = Vec::new();
        for (name, &state) in self.settings.voters().iter().zip(states) {
            let is_unknown = matches!(state, VoterState::Silent | VoterState::Unasked);
            let member = cx.node.member_by_id(name.id()).filter(|_| is_unknown && cx.is_live(name.id()));
            let is_no_voter = member.is_some_and(|member| !has_topic(&member, &TOPIC));
            named.push((name.clone(), if is_no_voter { VoterState::WithoutLocks } else { state }));
        }
        named
    }

    fn no_majority(&self, cx: &Context, states: &[VoterState]) -> LockError {
        let mut silent = self.named(cx, states);
        silent.retain(|&(_, state)| state != VoterState::Ready);
        LockError::NoMajority { silent }
    }

    fn mismatch(&self, cx: &Context, member: MemberId, theirs: &str) -> LockError {
        LockError::Mismatch { member: name_of(cx, member), theirs: theirs.into(), own: self.settings.clone() }
    }
}

/// The network's side.
impl Locks {
    pub(crate) fn on_message(&mut self, cx: &mut Context, from: MemberId, body: &[u8]) {
        let Some(Envelope { digest, message }) = Envelope::decode(body) else {
            return count(&mut cx.stats.headers_unknown);
        };
        let index = self.voters.iter().position(|&(voter, _)| voter == from);
        match (message, index) {
            (Message::Mismatch { run, settings }, _) if self.holders.has_run(run) => {
                self.on_mismatch(cx, from, settings);
            }
            (
                Message::Claims(wire::Claims { request: wire::RequestTag { run, .. }, .. })
                | Message::CounterRequest { run }
                | Message::ListRequest { run, .. },
                _,
            ) if digest != self.digest => {
                self.send(cx, from, &Message::Mismatch { run, settings: self.settings.to_string() });
            }
            // A response to an earlier run of this member.
            _ if digest != self.digest => {}
            (Message::Claims(claims), _) => self.step_voter(cx, voter::Input::Claims(from, claims)),
            (Message::Verdicts(verdicts), Some(index)) => {
                self.step_holder(cx, holder::Input::Verdicts(index, verdicts));
            }
            (Message::CounterRequest { run }, Some(index)) => {
                // At the first start, the response may complete a majority, and then any voter may crash. So this one
                // asks first, or it could wait for that voter's counter for ever.
                if self.voter.as_ref().is_some_and(|voter| voter.lacks_counter_of(index)) {
                    self.send(cx, from, &Message::CounterRequest { run: self.run });
                }
                if let Some(counter) = self.voter.as_ref().and_then(|voter| voter.counter_for(run)) {
                    self.send(cx, from, &Message::Counter(counter));
                }
            }
            (Message::Counter(counter), Some(index)) => {
                self.step_voter(cx, voter::Input::Counter(index, counter));
            }
            (Message::ListRequest { run, listing }, _) => {
                if let Some(voter) = &self.voter {
                    self.send(cx, from, &Message::List { run, listing, rows: voter.rows() });
                }
            }
            (Message::List { run, listing: number, rows }, Some(index)) if run == self.run => {
                if let Some(listing) = self.listings.get_mut(&number) {
                    listing.add(index, rows);
                    cx.ready.push(Ready::Listing(number));
                }
            }
            // Not from a voter, or for an earlier run.
            _ => count(&mut cx.stats.answers_unexpected),
        }
    }

    pub(crate) fn on_members_changed(&mut self, cx: &mut Context) {
        for index in 0..self.voters.len() {
            let (voter, was_live) = self.voters[index];
            let is_live = voter == cx.id || cx.is_live(voter);
            if is_live != was_live {
                self.voters[index].1 = is_live;
                self.step_holder(cx, holder::Input::Reachable(index, is_live));
                // A listing may have started before the join.
                for (&number, listing) in &self.listings {
                    if is_live && cx.now < listing.until {
                        self.send(cx, voter, &Message::ListRequest { run: self.run, listing: number });
                    }
                }
            }
        }
    }

    /// Takes the steps that are due.
    pub(crate) fn review(&mut self, cx: &mut Context) {
        let now = cx.now;
        if self.holders.review_at().is_some_and(|at| at <= now) {
            self.step_holder(cx, holder::Input::Review);
            self.check_other_voters(cx);
        }
        if self.voter.as_ref().and_then(Voter::review_at).is_some_and(|at| at <= now) {
            self.step_voter(cx, voter::Input::Review);
        }
        if self.listing_review.is_some_and(|at| at <= now) {
            cx.ready.extend(self.listings.keys().copied().map(Ready::Listing));
            self.listing_review =
                self.listings.values().map(|listing| listing.until).filter(|&at| now < at).min();
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let voter = self.voter.as_ref().and_then(Voter::review_at);
        [self.holders.review_at(), voter, self.listing_review].into_iter().flatten().min()
    }

    /// Fails the waiting claims if a member votes that is not in the list. No request would reach it, and two lists
    /// without a common voter would both grant.
    fn check_other_voters(&mut self, cx: &mut Context) {
        if !self.holders.states().any(State::is_waiting) {
            return;
        }
        if let Some(member) =
            cx.receivers_where(&TOPIC, &|_| true).into_iter().find(|&member| !self.is_listed(member))
        {
            self.on_mismatch(cx, member, "a list of voters with its own name in it".into());
        }
    }

    fn is_listed(&self, member: MemberId) -> bool {
        self.voters.iter().any(|&(voter, _)| voter == member)
    }

    fn on_mismatch(&mut self, cx: &mut Context, member: MemberId, settings: String) {
        if self.next_mismatch_warning <= cx.now {
            self.next_mismatch_warning = cx.now + MISMATCH_INTERVAL;
            cx.warn(self.mismatch(cx, member, &settings).to_string());
        }
        for listing in self.listings.values_mut() {
            listing.mismatch = Some((member, settings.clone()));
        }
        let index = self.voters.iter().position(|&(voter, _)| voter == member);
        self.step_holder(cx, holder::Input::Mismatch { member, index, settings });
    }

    fn step_holder(&mut self, cx: &mut Context, input: holder::Input) {
        let lacked_majority = self.holders.lacks_majority();
        for step in self.holders.step(cx.now, input) {
            cx.ready.extend(step.changed.into_iter().map(Ready::Claim));
            let Some((claims, voters)) = step.request else { continue };
            let body = self.encode(&Message::Claims(claims));
            for index in voters {
                send_encoded(cx, self.voters[index].0, body.clone());
            }
        }
        if self.holders.lacks_majority() && !lacked_majority {
            cx.warn(self.no_majority(cx, &self.holders.voter_states(cx.now)).to_string());
        }
    }

    fn step_voter(&mut self, cx: &mut Context, input: voter::Input) {
        let Some(voter) = &mut self.voter else { return };
        let was_saved = voter.unsaved().is_none();
        let step = voter.step(cx.now, input);
        if was_saved && voter.unsaved().is_some() {
            cx.ready.push(Ready::VoterRecord(self.record_number));
        }
        for (member, verdicts) in step.verdicts {
            self.send(cx, member, &Message::Verdicts(verdicts));
        }
        if step.asks_for_counters {
            self.send_to_live_voters(cx, &Message::CounterRequest { run: self.run });
        }
        if step.has_taken_date {
            let advice = if self.record.is_some() {
                "that is expected only at the first start"
            } else {
                "give each voter a file"
            };
            cx.warn(format!(
                "too few lock voters have a counter, so tokens continue from the date, and fall if a clock has been \
                 ahead of it; {advice}"
            ));
        }
    }

    fn send_to_live_voters(&self, cx: &mut Context, message: &Message) {
        for &(voter, _) in self.voters.iter().filter(|(_, is_live)| *is_live) {
            self.send(cx, voter, message);
        }
    }

    fn send(&self, cx: &mut Context, to: MemberId, message: &Message) {
        send_encoded(cx, to, self.encode(message));
    }

    fn encode(&self, message: &Message) -> Bytes {
        // The same bytes as an `Envelope`, without a copy of the message.
        postcard::to_vec(&(self.digest, message)).unwrap_or_default().into()
    }
}

fn send_encoded(cx: &mut Context, to: MemberId, body: Bytes) {
    let lane = lane_for(body.len());
    // Requests are repeated, and a voter that stays silent is reported.
    let _sent = cx.send(to, lane, Payload::new(Header::Lock, body));
}

fn name_of(cx: &Context, member: MemberId) -> String {
    match cx.node.member_by_id(member) {
        Some(known) => known.name().to_string(),
        None => format!("the unknown member {:016x}", u64::from_be_bytes(*member.as_bytes())),
    }
}
