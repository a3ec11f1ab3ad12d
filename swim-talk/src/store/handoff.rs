//! Finds out, for a member that flushes or leaves, which other members have its values.
//!
//! ```text
//!  member                                          holder: another member with a store
//!  │ Query, at a leave with all its copies ──────► │ fetches what it lacks
//!  │ ◄─────────────────────────────── Confirmation │ repeated until it has all
//! ```
//!
//! * **All holders get a change** of this member, up to a limit on their number.
//! * **One holder gets the copies** of a member that leaves, also those of departed owners. A few are asked for that, its *heirs*.
//! * **No holder is not all holders.** If other members stay, the wait for a store to open ends with an error.
//!
//! Copies are in memory only, so a confirmation ends with the process that gave it. A member that is leaving says so in
//! its response, and another one is asked in its place.
//!
//! Known limit: if all members leave, a writer that has joined through a leaving member can wait 7 s in its flush or leave, which
//! then fails.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, Instant, MemberId};

use crate::calls::CallEvent;
use crate::context::Context;
use crate::message::CallId;
use crate::store::carriers::{holders, is_complete};
use crate::store::fetch::send;
use crate::store::replica::Version;
use crate::store::wire::{Confirmation, Offer, Query};
use crate::store::{Services, StoreView, has_restarted};
use crate::subscriptions::is_leaving;

/// Pause after the first request to a member, doubled after each further one. Requests share a slow link with the values.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// Limit of a request.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Time for which a store is awaited if there is none: its member may be starting or restarting.
const OPENING_TIME: Duration = Duration::from_secs(3);
/// Number of heirs. The others stand in for one that is slow or has crashed.
const HEIRS: usize = 3;

/// What others must confirm.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Wanted {
    /// A change of this member.
    pub(super) number: Option<u64>,
    /// Maximum number of members to ask for it.
    pub(super) holders: usize,
}

#[derive(Default)]
pub(super) struct Handoff {
    /// Number of the last change that any other member has confirmed.
    confirmed: Option<u64>,
    /// The processes that have confirmed it. Those that have failed since may be running behind a partition.
    confirmed_by: BTreeSet<(MemberId, Epoch)>,
    /// The members that are asked.
    holders: BTreeMap<MemberId, Holder>,
    /// Processes that have responded as leaving, until their records show that, too.
    leaving: BTreeMap<MemberId, Epoch>,
    /// [`Node::internal_version`](swim_core::Node::internal_version) and the limit with which they were chosen.
    chosen: Option<(u64, usize)>,
    /// The copies that this member has had at the start of its leave.
    estate: Vec<Offer>,
    vacancy: Vacancy,
}

/// The wait for a first holder.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Vacancy {
    #[default]
    None,
    Until(Instant),
    Over,
}

struct Holder {
    epoch: Epoch,
    /// Number of the last change that it is known to have; 0 if it has no values of an earlier run.
    confirmed: Option<u64>,
    role: Role,
    state: State,
    pause: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Holder,
    Heir,
    /// It has the estate.
    Successor,
}

#[derive(Clone, Copy)]
enum State {
    Idle,
    /// With whether the request lists the estate.
    Asking(CallId, bool),
    PausedUntil(Instant),
    /// It has responded that it is leaving.
    Leaving,
}

/// Queries.
impl Handoff {
    /// Returns the members that were asked for a change, and have not confirmed it.
    pub(super) fn lacking(&self, number: u64) -> impl Iterator<Item = MemberId> {
        self.holders
            .iter()
            .filter(move |(_, holder)| holder.confirmed < Some(number))
            .map(|(&member, _)| member)
    }

    /// Returns the heirs, unless one of them has the estate.
    pub(super) fn awaited_heirs(&self) -> impl Iterator<Item = MemberId> {
        let is_done = self.holders.values().any(|holder| holder.role == Role::Successor);
        self.holders
            .iter()
            .filter(move |(_, it)| !is_done && it.role == Role::Heir)
            .map(|(&member, _)| member)
    }

    pub(super) fn has_holders(&self) -> bool {
        !self.holders.is_empty()
    }

    pub(super) fn has_estate(&self) -> bool {
        !self.estate.is_empty()
    }

    /// Returns whether a store may still open in time.
    pub(super) fn awaits_holder(&self) -> bool {
        self.vacancy != Vacancy::Over
    }

    /// Returns whether another live member does not leave.
    pub(super) fn does_any_stay(&self, cx: &Context) -> bool {
        cx.others().any(|it| !is_leaving(&it) && !self.leaving.contains_key(&it.name().id()))
    }

    /// Returns whether a member has confirmed a change, and is not known to have restarted since.
    pub(super) fn was_confirmed(&self, cx: &Context, number: u64) -> bool {
        Some(number) <= self.confirmed
            && self.confirmed_by.iter().any(|&(member, epoch)| !has_restarted(cx, member, epoch))
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let paused = self.holders.values().filter_map(|holder| match holder.state {
            State::PausedUntil(until) => Some(until),
            State::Idle | State::Asking(..) | State::Leaving => None,
        });
        paused.chain(if let Vacancy::Until(until) = self.vacancy { Some(until) } else { None }).min()
    }
}

/// Requests.
impl Handoff {
    pub(super) fn on_leave(&mut self, estate: Vec<Offer>) {
        self.estate = estate;
        self.chosen = self.chosen.map(|(_, limit)| (0, limit));
    }

    /// Reads responses, and sends the requests that are due. If nothing is wanted, it cancels all.
    pub(super) fn poll(&mut self, services: &mut Services<'_>, run: u64, wanted: Option<Wanted>) {
        let Some(Wanted { number, holders }) = wanted else {
            if self.chosen.take().is_some() {
                self.vacancy = Vacancy::None;
                for holder in self.holders.values_mut() {
                    holder.stop(services);
                }
            }
            return;
        };
        self.choose_holders(services, if number.is_some() { holders } else { HEIRS });
        let has_successor = self.awaited_heirs().next().is_none();
        for (&member, holder) in &mut self.holders {
            holder.poll(services, member, (run, number), if has_successor { &[] } else { &self.estate });
            if holder.confirmed > self.confirmed {
                self.confirmed = holder.confirmed;
                self.confirmed_by.clear();
            }
            if holder.confirmed == self.confirmed && holder.confirmed.is_some() {
                self.confirmed_by.insert((member, holder.epoch));
            }
            if matches!(holder.state, State::Leaving) {
                self.leaving.insert(member, holder.epoch);
                self.chosen = None;
            }
        }
        if self.chosen.is_none() {
            // At once, or a flush would find no member that lacks the change. The new ones cannot have responded yet.
            self.holders.retain(|_, holder| !matches!(holder.state, State::Leaving));
            return self.poll(services, run, wanted);
        }
        let cx = &*services.cx;
        self.vacancy = match self.vacancy {
            _ if self.has_holders() || cx.is_joining() => Vacancy::None,
            Vacancy::None => Vacancy::Until(vacant_since(cx) + OPENING_TIME),
            vacancy => vacancy,
        };
        if matches!(self.vacancy, Vacancy::Until(until) if until <= cx.now) {
            self.vacancy = Vacancy::Over;
        }
    }

    /// Drops the members that have departed or restarted, adds others up to the limit, and chooses the heirs among them.
    fn choose_holders(&mut self, services: &mut Services<'_>, limit: usize) {
        let chosen = Some((services.cx.node.internal_version(), limit));
        if self.chosen == chosen {
            return;
        }
        self.chosen = chosen;
        self.holders.retain(|&member, holder| {
            let is_kept = is_holder(services.cx, member, holder.epoch);
            if !is_kept {
                holder.stop(services);
            }
            is_kept
        });
        let cx = &*services.cx;
        self.leaving.retain(|&member, &mut epoch| is_holder(cx, member, epoch));
        self.confirmed_by.retain(|&(member, epoch)| !has_restarted(cx, member, epoch));
        // A member that leaves is owed nothing. Otherwise many scripts that end at once would all wait for each other.
        let mut candidates: Vec<_> =
            holders(cx).filter(|it| !is_leaving(it) && !self.leaving.contains_key(&it.name().id())).collect();
        candidates.sort_by_key(|member| !is_complete(member));
        let mut heirs = self.holders.values().filter(|holder| holder.role != Role::Holder).count();
        for member in candidates {
            if self.holders.len() < limit {
                self.holders.entry(member.name().id()).or_insert_with(|| Holder::new(member.epoch()));
            }
            if let Some(holder) = self.holders.get_mut(&member.name().id())
                && holder.role == Role::Holder
                && heirs < HEIRS
                && !self.estate.is_empty()
            {
                holder.role = Role::Heir;
                heirs += 1;
            }
        }
    }
}

/// Returns the time from which a store is awaited. A member that has been alone for long does not wait.
fn vacant_since(cx: &Context) -> Instant {
    if cx.others().next().is_some() { cx.now } else { last_departure(cx).unwrap_or(Instant::ZERO) }
}

/// Returns the time at which the last member with a store has left or failed.
pub(super) fn last_departure(cx: &Context) -> Option<Instant> {
    cx.node.departed().filter(StoreView::is_published_by).map(|member| member.since()).max()
}

fn is_holder(cx: &Context, member: MemberId, epoch: Epoch) -> bool {
    cx.is_live(member)
        && cx.node.member_by_id(member).is_some_and(|known| known.epoch() == epoch && !is_leaving(&known))
}

impl Holder {
    fn new(epoch: Epoch) -> Self {
        Self { epoch, confirmed: None, role: Role::Holder, state: State::Idle, pause: Duration::ZERO }
    }

    /// `wanted` is the run of this member's store, and the number of the change that is awaited.
    fn poll(
        &mut self,
        services: &mut Services<'_>,
        member: MemberId,
        wanted: (u64, Option<u64>),
        estate: &[Offer],
    ) {
        let Services { cx, calls, .. } = services;
        let offers = if self.role == Role::Heir { estate } else { &[] };
        match self.state {
            State::Asking(call, lists_estate) => {
                let Some(reply) = calls.next_reply(cx, call) else { return };
                calls.cancel(cx, call.0);
                // A call that has failed says nothing about the copy.
                let confirmation = if let CallEvent::Answer { body, .. } = reply {
                    Confirmation::decode(&body)
                } else {
                    None
                };
                match confirmation {
                    Some(Confirmation { is_leaving: true, .. }) => return self.state = State::Leaving,
                    Some(Confirmation { version, has_offered, .. }) => {
                        self.on_response(version, wanted.0, lists_estate && has_offered);
                    }
                    None => {}
                }
                self.pause(cx.now);
            }
            State::Leaving => {}
            State::PausedUntil(until) if cx.now < until => {}
            State::Idle | State::PausedUntil(_) if self.confirmed >= wanted.1 && offers.is_empty() => {
                self.state = State::Idle;
            }
            State::Idle | State::PausedUntil(_) => {
                match send(services, member, &Query::Confirmation(offers.into()), TIMEOUT) {
                    Some(call) => {
                        self.state = State::Asking(call, !offers.is_empty());
                        // The call may have failed at once.
                        self.poll(services, member, wanted, estate);
                    }
                    None => self.pause(services.cx.now),
                }
            }
        }
    }

    fn on_response(&mut self, version: Option<Version>, run: u64, has_estate: bool) {
        let confirmed = version.map_or(Some(0), |version| (version.run == run).then_some(version.number));
        if confirmed > self.confirmed {
            (self.confirmed, self.pause) = (confirmed, Duration::ZERO);
        }
        if has_estate {
            self.role = Role::Successor;
        }
    }

    fn pause(&mut self, now: Instant) {
        self.pause = (self.pause * 2).clamp(PAUSE, PAUSE_MAX);
        self.state = State::PausedUntil(now + self.pause);
    }

    fn stop(&mut self, services: &mut Services<'_>) {
        if let State::Asking(call, _) = self.state {
            services.calls.cancel(services.cx, call.0);
        }
        self.state = State::Idle;
        self.pause = Duration::ZERO;
    }
}
