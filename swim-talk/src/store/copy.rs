//! The copy of one member's values: which update it accepts, and how long it lasts without its owner.
//!
//! ```text
//!         update        owner leaves or fails            time is over, eviction, ban, prune
//!  Absent ──────► Live ─────────────────────► Departed ───────────────────────────────────► Ended
//!                                              │    ▲                                         ▲
//!                         owner had restarted  ▼    │ update of that run                      │
//!                                            Superseded ──────────────────────────────────────┘
//!
//!  Each state returns to Live when the owner does. An update leads from Absent to Departed if the owner is gone, and so
//!  does one of a later epoch from Ended. A copy that is still Live after its owner has gone counts as Departed.
//!
//!  The values of a live or departed copy:
//!
//!          owner's record contradicts them                for 10 s, and the owner cannot be asked
//!  Trusted ◄─────────────────────────────► Contradicted ─────────────────────────────────────────► Dropped
//!     ▲                                                                                               │
//!     └───────────────────────────────────────── update ──────────────────────────────────────────────┘
//! ```
//!
//! [`Copy::step`] is the only transition. Each branch that keeps one of these rules names it, and `model` checks them in
//! all orders of steps:
//!
//! 1. **Within one run of its owner a copy never gets older.** A copy without values keeps its version for that. The
//!    only exception is a version that the owner itself denies having made.
//! 2. **While the owner is alive, its register says which run counts.** Nothing that others say about epochs or ages
//!    can end or replace its values.
//! 3. **Without the owner, the later epoch counts, and then the higher number.** Holders offer their versions to each
//!    other, so all end up with the newest one. If no holder has the values of the last start, they report that start to
//!    each other, and all end up with none.
//! 4. **The time of the departure travels with the copy, and only moves back.** So a new member does not start it
//!    again, and the copies end together.
//! 5. **Live owners come first.** Departed copies have their own bound, and are evicted, the oldest first. The sizes
//!    are in `copies`.
//!
//! Rule 3 has three limits:
//!
//! * Rule 1 comes first, so a copy that has dropped a version does not take an older one.
//! * Values that were passed on without their [`Provenance`] have no epoch, so only their owner's record can order them against another run.

use core::num::NonZeroU64;
use core::time::Duration;

use swim_core::Instant;

use crate::deadline::earliest;
use crate::store::replica::Version;

/// Time after which a register that contradicts a copy is believed. It is missing for a moment after a restart, and may
/// arrive later than the changes.
pub(super) const REGISTER_DELAY_MAX: Duration = Duration::from_secs(10);
/// Time within which the failure of a member is detected, with any preset.
const DETECTION_MAX: Duration = Duration::from_secs(120);

/// The state of a copy, without its keys and values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(PartialOrd, Ord))]
pub(super) struct Copy {
    pub(super) state: State,
    /// Version of the values. Without values, it bounds the next update.
    pub(super) version: Version,
    /// An epoch of the owner in the run of `version`.
    pub(super) epoch: Option<RunEpoch>,
    /// Deadline of a prune that arrived before the owner's failure was detected.
    pub(super) pruned_until: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(PartialOrd, Ord))]
pub(super) enum State {
    /// No update has arrived.
    #[default]
    Absent,
    /// The owner is alive or suspected.
    Live(Values),
    /// The owner has left or failed, or is not known.
    Departed(Departure, Values),
    /// The values are gone, because the owner had this later start before it departed.
    Superseded(Departure, Start),
    /// The values are gone, and their run is not accepted again until the owner is back.
    Ended(Departure),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(PartialOrd, Ord))]
pub(super) enum Values {
    Trusted,
    /// The owner's record, with this register, has contradicted the values since this time. They are still readable.
    Contradicted {
        since: Instant,
        announced: Option<Version>,
    },
    Dropped,
}

/// An epoch of an owner. As an `Option`, an unknown epoch sorts before all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RunEpoch(NonZeroU64);

/// A start of an owner. Of two with the same epoch, the one with a run sorts last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Start {
    pub(super) epoch: Option<RunEpoch>,
    /// `None` if the owner had no key-values, or their register has not arrived.
    pub(super) run: Option<u64>,
}

/// Time of a departure, in milliseconds on the local clock, which may have started later.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Departure(i64);

/// Information about the owner that accompanies an update or an offer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(PartialOrd, Ord))]
pub(super) struct Provenance {
    /// An epoch of the owner in the run of the values.
    pub(super) epoch: Option<RunEpoch>,
    /// Time since the owner has left or failed.
    pub(super) age: Option<Duration>,
}

/// The owner of a copy, according to the local member table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(PartialOrd, Ord))]
pub(super) enum Owner {
    /// This member.
    Local(Record),
    /// Alive or suspected.
    Live(Record),
    /// Left or failed.
    Departed(Record),
    /// Forgotten, or gone before this member joined.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(PartialOrd, Ord))]
pub(super) struct Record {
    pub(super) epoch: Option<RunEpoch>,
    /// Time of the last change of the member's state.
    pub(super) since: Instant,
    /// Version in the member's register.
    pub(super) announced: Option<Version>,
}

/// Everything besides the input that a step depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts {
    pub(super) now: Instant,
    pub(super) owner: Owner,
    pub(super) is_banned: bool,
    /// Time for which values outlast their owner.
    pub(super) keep: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Input {
    /// The changes since the number `from` have arrived; with 0, all values.
    Update { from: u64, to: Version, provenance: Provenance },
    /// The owner has denied the version of the copy, and has sent all its values.
    Correction { to: Version, provenance: Provenance },
    /// Another holder has this version of a departed owner's values.
    Offer { version: Version, provenance: Provenance },
    /// Another holder knows of this start of a departed owner, and has no values of it.
    Restart(Start),
    /// The owner's record may have changed, or time has passed.
    Review,
    /// An operator has removed the owner.
    Prune,
    /// The room is needed.
    Evict,
}

/// The result of an input.
#[derive(Clone, Copy, Debug)]
pub(super) struct Step {
    pub(super) next: Copy,
    pub(super) verdict: Verdict,
    /// Latest time for the next [`Input::Review`].
    pub(super) review_at: Option<Instant>,
}

/// Action for the caller to perform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Apply the update. If it exceeds a limit, discard this step.
    Apply,
    /// Request the changes that are missing before the update.
    Gap,
    /// Request the offered version, whose owner departed at this time.
    Fetch(Departure),
    /// Discard the update or the offer.
    Reject(Rejection),
    /// Ask the owner whether it has made this version.
    Confirm,
    /// Remove the values, if there are any.
    Remove(Removal),
    /// Nothing.
    Keep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rejection {
    /// These are this member's own values.
    Local,
    /// The copy has this version, or has had a later one.
    NotNewer,
    Banned,
    /// The owner is alive, and announces another run, or none yet.
    NotAnnounced,
    /// The sender considers an owner departed that is alive.
    OwnerIsLive,
    /// The copy has ended, and the version is not known to be of a later epoch.
    HasEnded,
    /// The version is of another run, and not known to be of a later epoch.
    NotLater,
    /// The owner has restarted since that run.
    Superseded,
    /// The owner departed too long ago.
    Expired,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Removal {
    /// The owner is alive without key-values.
    NoStore,
    /// The owner restarted, and then departed.
    Superseded,
    Expired,
    Banned,
    Pruned,
    Evicted,
}

impl Copy {
    /// Returns the state of this member's own values.
    pub(super) fn local(version: Version) -> Self {
        Self { state: State::Live(Values::Trusted), version, ..Self::default() }
    }

    /// Returns the next state, and what to do with the input.
    pub(super) fn step(self, input: Input, facts: &Facts) -> Step {
        match input {
            Input::Update { from, to, provenance } => match self.check(to, provenance, facts) {
                Err(rejection) => self.learn_age(to, provenance, facts).with(Verdict::Reject(rejection)),
                Ok(()) if from > 0 && !self.has_reached(Version { number: from, ..to }) => {
                    self.stay(Verdict::Gap)
                }
                Ok(()) => self.accept(to, provenance, facts),
            },
            Input::Correction { to, provenance } => match self.state {
                // The exception to rule 1.
                State::Live(_) | State::Departed(..) if self.is_of_run(to.run) && !facts.is_banned => {
                    self.accept(to, provenance, facts)
                }
                // The copy has ended or was replaced since the request.
                _ => self.step(Input::Update { from: 0, to, provenance }, facts),
            },
            Input::Offer { version, provenance } => match facts.owner {
                Owner::Local(_) => self.stay(Verdict::Reject(Rejection::Local)),
                // Rule 2: the register shows what to fetch, whatever the sender believes.
                Owner::Live(_) => self.stay(Verdict::Reject(Rejection::OwnerIsLive)),
                Owner::Departed(_) | Owner::Unknown => {
                    let verdict = match self.check(version, provenance, facts) {
                        Ok(()) => Verdict::Fetch(self.earliest_departure(version.run, provenance, facts)),
                        Err(rejection) => Verdict::Reject(rejection),
                    };
                    self.learn_age(version, provenance, facts).with(verdict)
                }
            },
            Input::Restart(start) => match (self.state, facts.owner) {
                // Rule 2: only the register of a live owner can end its values.
                (_, Owner::Local(_) | Owner::Live(_)) => self.stay(Verdict::Reject(Rejection::OwnerIsLive)),
                // The local record says as much, and the review allows for a register that is late.
                (_, Owner::Departed(record)) if record.epoch >= start.epoch => self.stay(Verdict::Keep),
                // Values of an unknown epoch may be later than those that the sender knows.
                _ if self.epoch.is_none() => self.stay(Verdict::Reject(Rejection::NotLater)),
                // Rule 3: the holders' records differ, because anti-entropy skips departed members.
                (State::Live(_) | State::Departed(..), _)
                    if start.supersedes(self.version.run, self.epoch) =>
                {
                    let state = State::Superseded(self.departure(facts), start);
                    let verdict = Verdict::Remove(Removal::Superseded);
                    Step { next: Self { state, ..self }, verdict, review_at: Some(facts.now) }
                }
                _ => self.stay(Verdict::Reject(Rejection::NotLater)),
            },
            Input::Review => self.learn_epoch(facts.owner).review(facts),
            Input::Prune => match (self.state, facts.owner) {
                (_, Owner::Local(_)) | (State::Absent, Owner::Live(_) | Owner::Unknown) => {
                    self.stay(Verdict::Keep)
                }
                // Rule 2. The operator may know of a failure that this member has yet to detect.
                (_, Owner::Live(_)) => {
                    Self { pruned_until: Some(facts.now + DETECTION_MAX), ..self }.stay(Verdict::Keep)
                }
                // Also without values, so that those in transit are rejected.
                (_, Owner::Departed(_) | Owner::Unknown) => self.end(self.departure(facts), Removal::Pruned),
            },
            Input::Evict => match self.state {
                State::Departed(departure, _) => self.end(departure, Removal::Evicted),
                // Rule 5: only departed copies give up their room.
                State::Live(_) => self.stay(Verdict::Keep),
                State::Absent | State::Superseded(..) | State::Ended(_) => self.stay(Verdict::Keep),
            },
        }
    }

    /// Decides whether a version may replace that of the copy.
    fn check(self, version: Version, provenance: Provenance, facts: &Facts) -> Result<(), Rejection> {
        // Rule 1. The same version is new to a copy that has lost its values.
        if self.is_of_run(version.run) && version.number < self.version.number || self.has_reached(version) {
            return Err(Rejection::NotNewer);
        }
        if facts.is_banned {
            return Err(Rejection::Banned);
        }
        match facts.owner {
            Owner::Local(_) => Err(Rejection::Local),
            // Rule 2: `provenance` is not consulted.
            Owner::Live(record) => match record.announced {
                Some(announced) if announced.run == version.run => Ok(()),
                // The changes may overtake the register. Without one, they cannot replace another run.
                None if self.state == State::Absent || self.is_of_run(version.run) => Ok(()),
                Some(_) | None => Err(Rejection::NotAnnounced),
            },
            Owner::Departed(_) | Owner::Unknown => self.check_departed(version, provenance, facts),
        }
    }

    fn check_departed(
        self,
        version: Version,
        provenance: Provenance,
        facts: &Facts,
    ) -> Result<(), Rejection> {
        let is_same_run = self.is_of_run(version.run);
        let epoch = self.epoch_of(version.run, provenance);
        match self.state {
            State::Absent => {}
            // Rule 4: a holder that learnt of the departure later does not bring the values back.
            State::Ended(_) if is_same_run => return Err(Rejection::HasEnded),
            // Rule 3. If the ended epoch is not known, any run may be the one that was pruned.
            State::Ended(_) => match self.epoch {
                Some(ended) if Some(ended) < provenance.epoch => {}
                Some(_) | None => return Err(Rejection::HasEnded),
            },
            // Rule 3: a holder that has not learnt of the restart does not bring the values back.
            State::Superseded(_, start) if start.supersedes(version.run, epoch) => {
                return Err(Rejection::Superseded);
            }
            State::Superseded(..) => {}
            // Rule 3: the higher number, which the caller has checked.
            _ if is_same_run => {}
            // Rule 3: the later epoch.
            _ if self.epoch < provenance.epoch => {}
            // The sender may not know the epoch of its values, but those here are certainly outdated.
            _ if facts.owner.has_restarted_since(self.version.run, self.epoch) => {}
            _ => return Err(Rejection::NotLater),
        }
        // Rule 3: the record's epoch counts, too, although its values have not arrived.
        if facts.owner.has_restarted_since(version.run, epoch) {
            return Err(Rejection::Superseded);
        }
        // Rule 4: a new copy does not start the time again.
        if self.earliest_departure(version.run, provenance, facts).age(facts.now) >= facts.keep {
            return Err(Rejection::Expired);
        }
        Ok(())
    }

    fn accept(self, version: Version, provenance: Provenance, facts: &Facts) -> Step {
        let values = match self.state.values() {
            // Only a review ends a contradiction, so that a stream of forged updates cannot postpone the question.
            contradicted @ Values::Contradicted { .. } => contradicted,
            Values::Trusted | Values::Dropped => Values::Trusted,
        };
        let (state, review_at) = match facts.owner {
            Owner::Local(_) | Owner::Live(_) => (State::Live(values), None),
            // Rule 4: the departure comes with the values. The review schedules their end.
            Owner::Departed(_) | Owner::Unknown => {
                let departure = self.earliest_departure(version.run, provenance, facts);
                (State::Departed(departure, values), Some(facts.now))
            }
        };
        let next = Self { state, version, epoch: self.epoch_of(version.run, provenance), ..self };
        Step { next, verdict: Verdict::Apply, review_at }
    }

    /// Rule 4: moves the departure back if another holder of this version knows an earlier one.
    fn learn_age(self, version: Version, provenance: Provenance, facts: &Facts) -> Step {
        let earliest = self.earliest_departure(version.run, provenance, facts);
        match self.state {
            State::Departed(departure, values) if version == self.version && earliest < departure => {
                let next = Self { state: State::Departed(earliest, values), ..self };
                Step { next, verdict: Verdict::Keep, review_at: Some(facts.now) }
            }
            _ => self.stay(Verdict::Keep),
        }
    }

    /// Takes the epoch of a record that announces the run of the copy.
    fn learn_epoch(self, owner: Owner) -> Self {
        match owner.record() {
            Some(Record { epoch, announced: Some(announced), .. }) if self.is_of_run(announced.run) => {
                Self { epoch, ..self }
            }
            _ => self,
        }
    }

    /// Compares the copy with the record of its owner, and with the time.
    fn review(self, facts: &Facts) -> Step {
        let departure = self.departure(facts);
        match (self.state, facts.owner) {
            (State::Absent, _) | (_, Owner::Local(_)) => self.stay(Verdict::Keep),
            // Rule 2: no time runs for a live owner. An ended copy accepts its values again.
            (state, Owner::Live(record)) => self.review_live(state.values(), record, facts.now),
            (State::Live(values), Owner::Departed(_) | Owner::Unknown) => {
                let copy = Self { pruned_until: None, ..self };
                match self.pruned_until {
                    Some(until) if facts.now < until => copy.end(departure, Removal::Pruned),
                    Some(_) | None => copy.review_departed(departure, values, facts),
                }
            }
            (State::Departed(_, values), _) => self.review_departed(departure, values, facts),
            (State::Superseded(_, start), _) => Self { state: State::Superseded(departure, start), ..self }
                .stay(Verdict::Keep)
                .expire(departure, facts),
            (State::Ended(_), _) => self.stay(Verdict::Keep),
        }
    }

    fn review_live(self, values: Values, record: Record, now: Instant) -> Step {
        let is_contradicted = match record.announced {
            None => true,
            // A copy that is behind, or of another run, is fetched anyway.
            Some(announced) => announced.run == self.version.run && announced.number < self.version.number,
        };
        let values = values.compare(is_contradicted, record.announced, now);
        let (values, verdict, review_at) = match (values.believed_at(), record.announced) {
            (None, _) => (values, Verdict::Keep, None),
            (Some(at), _) if now < at => (values, Verdict::Keep, Some(at)),
            // Rule 1: only the owner can tell a late register from a forged copy, so the values stay until it responds.
            (Some(_), announced @ Some(_)) => {
                let values = Values::Contradicted { since: now, announced };
                (values, Verdict::Confirm, values.believed_at())
            }
            // Rule 2: no run counts.
            (Some(_), None) => (Values::Dropped, Verdict::Remove(Removal::NoStore), None),
        };
        Step { next: Self { state: State::Live(values), ..self }, verdict, review_at }
    }

    fn review_departed(self, departure: Departure, values: Values, facts: &Facts) -> Step {
        let is_superseded = facts.owner.has_restarted_since(self.version.run, self.epoch);
        let values = values.compare(is_superseded, facts.owner.announced(), facts.now);
        let step = match (values.believed_at(), facts.owner.record()) {
            // Rule 3: the later epoch counts, also if its values never arrive.
            (Some(at), Some(record)) if at <= facts.now => {
                let state = State::Superseded(departure, record.start());
                Self { state, ..self }.stay(Verdict::Remove(Removal::Superseded))
            }
            (review_at, _) => {
                let state = State::Departed(departure, values);
                Step { next: Self { state, ..self }, verdict: Verdict::Keep, review_at }
            }
        };
        step.expire(departure, facts)
    }

    /// Rule 1: the version stays.
    fn end(self, departure: Departure, removal: Removal) -> Step {
        Self { state: State::Ended(departure), ..self }.stay(Verdict::Remove(removal))
    }

    fn stay(self, verdict: Verdict) -> Step {
        Step { next: self, verdict, review_at: None }
    }
}

/// Queries.
impl Copy {
    pub(super) fn has_values(self) -> bool {
        self.state.values() != Values::Dropped
    }

    /// Returns whether the copy has the values of this version, or later ones of the same run.
    pub(super) fn has_reached(self, version: Version) -> bool {
        self.has_values() && self.version.run == version.run && self.version.number >= version.number
    }

    /// Returns whether a live owner has announced changes that are missing here.
    pub(super) fn is_behind(self, owner: Owner) -> bool {
        match owner {
            Owner::Live(Record { announced: Some(announced), .. }) => !self.has_reached(announced),
            _ => false,
        }
    }

    /// Returns what to send along with the values.
    pub(super) fn provenance(self, now: Instant) -> Provenance {
        Provenance { epoch: self.epoch, age: self.state.departure().map(|departure| departure.age(now)) }
    }

    /// Rule 3: returns the latest known start of a departed owner, unless the copy has its values to offer.
    pub(super) fn start_without_values(self, owner: Owner) -> Option<Start> {
        let of_copy = match self.state {
            State::Absent => None,
            State::Superseded(_, start) => Some(start),
            State::Live(_) | State::Departed(..) | State::Ended(_) => {
                Some(Start { epoch: self.epoch, run: Some(self.version.run) })
            }
        };
        let latest = match owner {
            Owner::Local(_) | Owner::Live(_) => return None,
            Owner::Departed(record) => of_copy.max(Some(record.start()))?,
            Owner::Unknown => of_copy?,
        };
        if self.has_values() && latest.run == Some(self.version.run) { None } else { Some(latest) }
    }

    fn is_of_run(self, run: u64) -> bool {
        self.state != State::Absent && self.version.run == run
    }

    /// Returns the latest epoch that is known for a run.
    fn epoch_of(self, run: u64, provenance: Provenance) -> Option<RunEpoch> {
        if self.is_of_run(run) { self.epoch.max(provenance.epoch) } else { provenance.epoch }
    }

    fn departure(self, facts: &Facts) -> Departure {
        self.earliest_departure(self.version.run, Provenance { epoch: self.epoch, age: None }, facts)
    }

    /// Rule 4: returns the earliest time at which the sender, the record or the copy has the owner depart from a run.
    fn earliest_departure(self, run: u64, provenance: Provenance, facts: &Facts) -> Departure {
        let mut age = provenance.age.unwrap_or_default();
        // The record of an earlier epoch says nothing about a later one.
        if let Some(record) = facts.owner.record()
            && record.epoch >= provenance.epoch
        {
            age = age.max(facts.now.since(record.since));
        }
        let departure = Departure::before(facts.now, age);
        match self.state.departure() {
            Some(known) if self.is_of_run(run) => departure.min(known),
            _ => departure,
        }
    }
}

impl State {
    pub(super) fn departure(self) -> Option<Departure> {
        match self {
            Self::Absent | Self::Live(_) => None,
            Self::Departed(departure, _) | Self::Superseded(departure, _) | Self::Ended(departure) => {
                Some(departure)
            }
        }
    }

    fn values(self) -> Values {
        match self {
            Self::Live(values) | Self::Departed(_, values) => values,
            Self::Absent | Self::Superseded(..) | Self::Ended(_) => Values::Dropped,
        }
    }
}

impl Values {
    /// Starts, continues or ends a contradiction. Its time starts again when the register changes.
    fn compare(self, is_contradicted: bool, announced: Option<Version>, now: Instant) -> Self {
        match self {
            Self::Dropped => Self::Dropped,
            _ if !is_contradicted => Self::Trusted,
            Self::Contradicted { announced: before, .. } if before == announced => self,
            Self::Trusted | Self::Contradicted { .. } => Self::Contradicted { since: now, announced },
        }
    }

    /// Returns when a contradicting record is believed.
    fn believed_at(self) -> Option<Instant> {
        match self {
            Self::Contradicted { since, .. } => Some(since + REGISTER_DELAY_MAX),
            Self::Trusted | Self::Dropped => None,
        }
    }
}

impl Step {
    fn with(self, verdict: Verdict) -> Self {
        Self { verdict, ..self }
    }

    /// Ends the copy of a departed owner instead, or schedules its end.
    fn expire(self, departure: Departure, facts: &Facts) -> Self {
        // Rule 4: the end follows from the departure alone, so all holders find the same one.
        let left = facts.keep.saturating_sub(departure.age(facts.now));
        if left.is_zero() {
            self.next.end(departure, Removal::Expired)
        } else if facts.is_banned {
            self.next.end(departure, Removal::Banned)
        } else {
            Self { review_at: earliest(self.review_at, Some(facts.now + left)), ..self }
        }
    }
}

impl Owner {
    pub(super) fn record(self) -> Option<Record> {
        match self {
            Self::Local(record) | Self::Live(record) | Self::Departed(record) => Some(record),
            Self::Unknown => None,
        }
    }

    fn announced(self) -> Option<Version> {
        self.record()?.announced
    }

    pub(super) fn has_restarted_since(self, run: u64, epoch: Option<RunEpoch>) -> bool {
        self.record().is_some_and(|record| record.start().supersedes(run, epoch))
    }
}

impl Record {
    fn start(self) -> Start {
        Start { epoch: self.epoch, run: self.announced.map(|announced| announced.run) }
    }
}

impl Start {
    /// Returns whether this start came after a run, which had this epoch.
    pub(super) fn supersedes(self, run: u64, epoch: Option<RunEpoch>) -> bool {
        match (self.run, epoch) {
            // A node may raise its epoch without a restart.
            (Some(own), _) if own == run => false,
            (_, Some(_)) => epoch < self.epoch,
            // Without an epoch to compare, the register decides.
            (Some(_), None) => true,
            (None, None) => false,
        }
    }
}

impl RunEpoch {
    /// Returns `None` for 0, which on the wire stands for an unknown epoch.
    pub(super) fn new(epoch: u64) -> Option<Self> {
        NonZeroU64::new(epoch).map(Self)
    }

    pub(super) fn encode(epoch: Option<Self>) -> u64 {
        epoch.map_or(0, |epoch| epoch.0.get())
    }
}

impl Departure {
    pub(super) fn before(now: Instant, age: Duration) -> Self {
        let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        Self(millis(now.since(Instant::ZERO)).saturating_sub(millis(age)))
    }

    pub(super) fn age(self, now: Instant) -> Duration {
        let millis = Self::before(now, Duration::ZERO).0.saturating_sub(self.0);
        Duration::from_millis(millis.try_into().unwrap_or(0))
    }
}
