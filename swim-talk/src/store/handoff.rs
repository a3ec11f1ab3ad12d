//! Finds out, for a member that flushes or leaves, which other members have its last change.
//!
//! It requests that change from each of them, as if it were missing. Only a member that has it responds with a part.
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
use swim_core::{Epoch, Instant, Member, MemberId};

use crate::calls::CallEvent;
use crate::context::Context;
use crate::message::CallId;
use crate::store::copies::Copies;
use crate::store::fetch::send;
use crate::store::replica::Version;
use crate::store::wire::{Part, Request};
use crate::store::{Services, StoreView, has_restarted, is_due};
use crate::subscriptions::is_leaving;

/// Pause after the first request to a member, doubled after each further one. Requests share a slow link with the values.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);
/// Limit of a request. A peer that cannot tell versions alone responds with the values, of which the first part has up to 1 MiB.
const TIMEOUT: Duration = Duration::from_secs(8);
/// Time for which the only holder is awaited after its restart, until its store is known. Its registers follow its new epoch,
/// and its program may need a moment to open the store.
const REOPEN_TIME: Duration = Duration::from_secs(2);

/// A change that others must confirm.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) number: u64,
    /// Maximum number of members to ask.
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
    /// Time until which restarted members without a store count as holders.
    awaited_until: Option<Instant>,
}

struct Holder {
    epoch: Epoch,
    /// Number of the last change that it is known to have; 0 for the empty store of this run.
    confirmed: Option<u64>,
    /// Set if it is known to lack the wanted change, unlike a member that has not responded.
    is_behind: bool,
    state: State,
    pause: Duration,
}

#[derive(Clone, Copy)]
enum State {
    Idle,
    Asking(CallId),
    PausedUntil(Instant),
    /// It has responded that it is leaving.
    Leaving,
}

impl Handoff {
    /// Returns the members that were asked for a change, and have not confirmed it.
    pub(super) fn lacking(&self, number: u64) -> impl Iterator<Item = MemberId> {
        self.holders
            .iter()
            .filter(move |(_, holder)| holder.confirmed < Some(number))
            .map(|(&member, _)| member)
    }

    /// Returns whether one of the members that are asked has a change.
    pub(super) fn has_holder(&self, number: u64) -> bool {
        self.holders.values().any(|holder| holder.confirmed >= Some(number))
    }

    /// Returns whether members are asked, and each one is known to lack the wanted change.
    pub(super) fn are_all_behind(&self) -> bool {
        !self.holders.is_empty() && self.holders.values().all(|holder| holder.is_behind)
    }

    /// Returns whether a member has confirmed a change, and is not known to have restarted since.
    pub(super) fn was_confirmed(&self, cx: &Context, number: u64) -> bool {
        Some(number) <= self.confirmed
            && self.confirmed_by.iter().any(|&(member, epoch)| !has_restarted(cx, member, epoch))
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let paused = self.holders.values().filter_map(|holder| match holder.state {
            State::PausedUntil(until) => Some(until),
            State::Idle | State::Asking(_) | State::Leaving => None,
        });
        paused.chain(self.awaited_until).min()
    }

    /// Reads responses, and sends the requests that are due. Without a wanted change, it cancels all.
    pub(super) fn poll(
        &mut self,
        services: &mut Services<'_>,
        copies: &Copies,
        run: u64,
        wanted: Option<Wanted>,
    ) {
        let Some(Wanted { number, holders }) = wanted else {
            if self.chosen.take().is_some() {
                self.awaited_until = None;
                for holder in self.holders.values_mut() {
                    holder.stop(services);
                }
            }
            return;
        };
        self.choose_holders(services, copies, holders);
        for (&member, holder) in &mut self.holders {
            holder.poll(services, member, Version { run, number });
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
            self.poll(services, copies, run, wanted);
        }
    }

    /// Drops the members that have departed or restarted, and adds others up to the limit.
    fn choose_holders(&mut self, services: &mut Services<'_>, copies: &Copies, limit: usize) {
        let chosen = Some((services.cx.node.internal_version(), limit));
        if self.chosen == chosen && !is_due(self.awaited_until, services.cx.now) {
            return;
        }
        self.chosen = chosen;
        let mut former = Vec::new();
        self.holders.retain(|&member, holder| {
            let is_kept = is_holder(services.cx, member, holder.epoch);
            if !is_kept {
                holder.stop(services);
                former.push(member);
            }
            is_kept
        });
        self.leaving.retain(|&member, &mut epoch| is_holder(services.cx, member, epoch));
        let local = services.cx.id;
        for member in services.cx.node.members().filter(keeps_copies) {
            if self.holders.len() >= limit {
                break;
            }
            if member.name().id() != local && !self.leaving.contains_key(&member.name().id()) {
                self.holders.entry(member.name().id()).or_insert_with(|| Holder::new(member.epoch()));
            }
        }
        self.awaited_until = None;
        if self.holders.is_empty() {
            // Also those that were never asked. The copy of a member's values outlasts its restart, and shows that it had a store.
            let owners = copies.iter().map(|(owner, _)| owner);
            former.extend(owners.filter(|&owner| owner != local && services.cx.is_live(owner)));
            self.await_restarted(services.cx, &former);
        }
    }

    /// Keeps asking the former holders that have just restarted. Without any holder, a flush would succeed at once.
    fn await_restarted(&mut self, cx: &Context, former: &[MemberId]) {
        for &id in former {
            if let Some(until) = cx.node.restarted_at(id).map(|at| at + REOPEN_TIME).filter(|&at| cx.now < at)
                && let Some(member) = cx.node.member_by_id(id).filter(|it| cx.is_live(id) && !is_leaving(it))
                && !self.leaving.contains_key(&id)
            {
                self.holders.insert(id, Holder { is_behind: true, ..Holder::new(member.epoch()) });
                self.awaited_until = Some(self.awaited_until.map_or(until, |first| first.min(until)));
            }
        }
    }
}

/// A member that leaves is owed nothing. Otherwise many scripts that end at once would all wait for each other.
fn keeps_copies(member: &Member<'_>) -> bool {
    StoreView::is_published_by(member) && !is_leaving(member)
}

fn is_holder(cx: &Context, member: MemberId, epoch: Epoch) -> bool {
    cx.is_live(member)
        && cx.node.member_by_id(member).is_some_and(|known| known.epoch() == epoch && keeps_copies(&known))
}

impl Holder {
    fn new(epoch: Epoch) -> Self {
        Self { epoch, confirmed: None, is_behind: false, state: State::Idle, pause: Duration::ZERO }
    }

    fn poll(&mut self, services: &mut Services<'_>, member: MemberId, wanted: Version) {
        let Services { cx, calls, .. } = services;
        match self.state {
            State::Asking(call) => {
                let Some(reply) = calls.next_reply(cx, call) else { return };
                calls.cancel(cx, call.0);
                // A call that has failed says nothing about the copy.
                self.is_behind |= matches!(reply, CallEvent::Answer { .. } | CallEvent::End(_));
                if let CallEvent::Answer { body, .. } = reply {
                    if Part::is_marked_as_leaving(&body) {
                        self.state = State::Leaving;
                        return;
                    }
                    if let Some(part) = Part::decode(cx.now, &body)
                        && part.update.to.run == wanted.run
                    {
                        self.confirmed = Some(part.update.to.number);
                        self.is_behind = false;
                        self.pause = Duration::ZERO;
                    }
                }
                self.pause(cx.now);
            }
            State::Leaving => {}
            State::PausedUntil(until) if cx.now < until => {}
            State::Idle | State::PausedUntil(_) if self.confirmed >= Some(wanted.number) => {
                self.state = State::Idle;
            }
            State::Idle | State::PausedUntil(_) => {
                let before = wanted.number.checked_sub(1).map(|number| Version { number, ..wanted });
                let request =
                    Request { known: alloc::vec![(*cx.id.as_bytes(), before)], wants_others: false };
                match send(services, member, request.encode_for_versions(), TIMEOUT) {
                    Some(call) => {
                        self.state = State::Asking(call);
                        // The call may have failed at once.
                        self.poll(services, member, wanted);
                    }
                    None => self.pause(services.cx.now),
                }
            }
        }
    }

    fn pause(&mut self, now: Instant) {
        self.pause = (self.pause * 2).clamp(PAUSE, PAUSE_MAX);
        self.state = State::PausedUntil(now + self.pause);
    }

    fn stop(&mut self, services: &mut Services<'_>) {
        if let State::Asking(call) = self.state {
            services.calls.cancel(services.cx, call.0);
        }
        self.is_behind = false;
        self.state = State::Idle;
        self.pause = Duration::ZERO;
    }
}
