//! Requests for the changes that a member lacks. `serve` responds to them.
//!
//! ```text
//!  member                            any other member with a store
//!  │ Request: versions of its copies ► │
//!  │ ◄──── Part, Part … of each update │  applied once it is complete
//! ```
//!
//! A store is *new* until a member whose store is not has sent all that it has, with the values of departed members. Its register says
//! so. If all stores are new, one response suffices, and the first store of a cluster needs none.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, Instant, MemberId};

use crate::calls::{CallEvent, CallOptions};
use crate::context::Context;
use crate::dest::Dest;
use crate::message::CallId;
use crate::store::carriers::{Received, announced, holders, is_complete};
use crate::store::copies::Copies;
use crate::store::replica::{Change, Version, keys_max};
use crate::store::wire::{Part, Query, Request};
use crate::store::{Services, TOPIC, has_restarted, is_due};

/// Time in which a change that was announced usually arrives without a request.
const USUAL_DELAY: Duration = Duration::from_millis(100);
/// Pause after the second failed request, doubled after each further one.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Pause after a store was too large to be copied.
const LONG_PAUSE: Duration = Duration::from_secs(60);
/// A member from which no byte arrives for this long is given up.
const STALLED: Duration = Duration::from_secs(3);
/// Maximum time between two parts while other bytes arrive: a full queue and a part take that at 256 kbit/s.
const PART_TIMEOUT: Duration = Duration::from_secs(180);
/// Limit of a whole response.
const TIMEOUT: Duration = Duration::from_secs(3_600);
/// Number of requests for a version that no register announces.
const WANTED_ATTEMPTS: u32 = 12;
/// Maximum number of such versions.
const WANTED_MAX: usize = 4_096;

/// Returns another live member with a store, preferably one whose store is not new.
pub(super) fn random_holder(cx: &mut Context) -> Option<MemberId> {
    let random = cx.node.random();
    let has_complete = holders(cx).any(|member| is_complete(&member));
    let mut others = holders(cx).filter(|member| !has_complete || is_complete(member));
    let at = usize::try_from(random.checked_rem(others.clone().count() as u64)?).ok()?;
    others.nth(at).map(|member| member.name().id())
}

pub(super) fn send(
    services: &mut Services<'_>,
    to: MemberId,
    query: &Query,
    timeout: Duration,
) -> Option<CallId> {
    // After a failure, another member is asked.
    let options = CallOptions::new().in_parts().timeout(timeout).wait_for_handler(Duration::ZERO);
    services.calls.ask(services.cx, Dest::One(to), TOPIC, query.encode(), options).ok()
}

#[derive(Default)]
pub(super) struct Fetcher {
    /// Owners whose last changes are missing here.
    behind: BTreeMap<MemberId, Retry>,
    call: Option<OpenCall>,
    /// Cleared while the store is new.
    has_joined: bool,
    /// Set once the values of a departed member were too large, until a limit rises.
    has_refused_departed: bool,
}

budgets!(Fetcher { returns: [behind, call], stays: [has_joined, has_refused_departed] });

#[derive(Clone, Copy)]
struct Retry {
    /// Epoch of the owner when its changes were found missing; `None` if it was not known.
    epoch: Option<Epoch>,
    due: Instant,
    /// Number of requests without progress. Even ones go to any member, odd ones to `source` or the owner.
    attempts: u32,
    reason: Reason,
    /// A member that has offered the changes.
    source: Option<MemberId>,
    /// Size of values that were refused for lack of room, in bytes.
    needs: Option<usize>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Reason {
    /// The copy is behind the register of its owner.
    Announced,
    /// A message or an offer has shown this version.
    Wanted(Version),
    /// The copy is ahead of the register.
    Unconfirmed,
    /// The store with this run was too large to be copied.
    Refused(u64),
}

struct OpenCall {
    id: CallId,
    to: MemberId,
    /// Owners for which this call counts as an attempt.
    owners: Vec<MemberId>,
    /// Whether it asks for all that the callee has, and the run of the callee's store if that was complete.
    wants_others: bool,
    complete_run: Option<u64>,
    /// Version of the copy of the callee's own values at the time of the request.
    last_version: Option<Version>,
    last_part: Instant,
    stalls_at: Instant,
    /// The first parts of an update, and the size of their values.
    partial: Option<Part>,
    bytes: usize,
}

pub(super) enum Fetched {
    /// A complete update, or a malformed part.
    Received(Received),
    /// The store of this owner, with this run, exceeds the limit of one member.
    TooLarge(MemberId, u64),
}

impl Retry {
    fn new(cx: &Context, owner: MemberId, due: Instant, reason: Reason) -> Self {
        let epoch = cx.node.member_by_id(owner).map(|member| member.epoch());
        Self { epoch, due, attempts: 0, reason, source: None, needs: None }
    }

    fn is_needed(&self, cx: &Context, copies: &Copies, owner: MemberId, is_new: bool) -> bool {
        let is_behind = copies.is_behind(cx, owner) || is_new && cx.is_live(owner);
        match self.reason {
            Reason::Announced | Reason::Refused(_) => is_behind,
            Reason::Wanted(_) => is_behind || self.attempts < WANTED_ATTEMPTS,
            Reason::Unconfirmed => is_behind || self.attempts == 1 && cx.is_live(owner),
        }
    }

    /// Returns the member to ask; `None` for any. A random member may have the changes already, which spares the owner.
    fn callee(&self, cx: &Context, owner: MemberId) -> Option<MemberId> {
        let callee = self.source.unwrap_or(owner);
        if self.attempts % 2 == 1 && cx.can_talk(callee) { Some(callee) } else { None }
    }
}

/// Reasons for a request.
impl Fetcher {
    /// Requests a version now, from the member that has offered it, or else from any.
    pub(super) fn request(
        &mut self,
        cx: &Context,
        owner: MemberId,
        version: Version,
        source: Option<MemberId>,
    ) {
        if self.behind.len() >= WANTED_MAX && !self.behind.contains_key(&owner) {
            return;
        }
        let retry = self.behind.entry(owner).or_insert(Retry::new(cx, owner, cx.now, Reason::Announced));
        if matches!(retry.reason, Reason::Refused(_)) {
            return;
        }
        retry.reason = Reason::Wanted(version);
        if source.is_some() {
            retry.source = source;
            retry.attempts = 1;
        }
        if retry.attempts <= 1 {
            retry.due = retry.due.min(cx.now);
        }
    }

    /// Requests changes that a member has announced, unless they arrive soon.
    pub(super) fn expect(&mut self, cx: &Context, owner: MemberId) {
        let due = if self.has_joined { cx.now + USUAL_DELAY } else { cx.now };
        self.behind.entry(owner).or_insert(Retry::new(cx, owner, due, Reason::Announced));
    }

    /// Asks an owner whether it has made the version of its copy.
    pub(super) fn confirm(&mut self, cx: &Context, owner: MemberId) {
        let retry = Retry::new(cx, owner, cx.now, Reason::Unconfirmed);
        self.behind.entry(owner).or_insert(Retry { attempts: 1, ..retry });
    }

    /// Requests the changes of a member much later, because its store was too large.
    pub(super) fn refuse(&mut self, cx: &Context, owner: MemberId, run: u64, needs: Option<usize>) {
        self.forget(owner);
        let retry = Retry::new(cx, owner, cx.now + LONG_PAUSE, Reason::Refused(run));
        self.behind.insert(owner, Retry { attempts: 1, needs, ..retry });
    }

    /// Requests refused stores now, if they fit. `fits` gets their size if it is known.
    pub(super) fn retry_refused(&mut self, now: Instant, fits: impl Fn(MemberId, Option<usize>) -> bool) {
        for (&owner, retry) in &mut self.behind {
            if matches!(retry.reason, Reason::Refused(_)) && fits(owner, retry.needs) {
                retry.due = retry.due.min(now);
                retry.needs = None;
            }
        }
    }

    /// Ends all refusals, because they may be outdated. Those copies count as behind until a new response decides.
    pub(super) fn end_refusals(&mut self) {
        // No register shows which values of departed members were refused.
        (self.has_joined, self.has_refused_departed) = (false, false);
        for retry in self.behind.values_mut() {
            if matches!(retry.reason, Reason::Refused(_)) {
                retry.reason = Reason::Announced;
            }
        }
    }

    /// Ends the backoff for an owner whose copy has reached this version.
    pub(super) fn on_progress(&mut self, owner: MemberId, reached: Version) {
        let Some(retry) = self.behind.get_mut(&owner) else { return };
        match retry.reason {
            // A later version is still missing, as after each request while the owner keeps writing. The callees still alternate.
            Reason::Wanted(wanted) if wanted.run == reached.run && wanted.number > reached.number => {
                retry.attempts %= 2;
            }
            _ => self.forget(owner),
        }
    }

    /// Ends the refusal and the backoff of each live owner that has restarted. Its register shows what to fetch now.
    pub(super) fn forget_restarted(&mut self, cx: &Context) {
        let mut restarted = Vec::new();
        for (&owner, retry) in &self.behind {
            if cx.is_live(owner) && retry.epoch.is_some_and(|epoch| has_restarted(cx, owner, epoch)) {
                restarted.push(owner);
            }
        }
        for owner in restarted {
            self.forget(owner);
        }
    }

    fn forget(&mut self, owner: MemberId) {
        self.behind.remove(&owner);
        if let Some(call) = &mut self.call {
            call.owners.retain(|&other| other != owner);
        }
    }

    /// Returns the owners whose stores are too large, with their runs.
    pub(super) fn refused(&self) -> impl Iterator<Item = (MemberId, u64)> {
        self.behind.iter().filter_map(|(&owner, retry)| match retry.reason {
            Reason::Refused(run) => Some((owner, run)),
            _ => None,
        })
    }

    pub(super) fn is_refused(&self, owner: MemberId) -> bool {
        self.behind.get(&owner).is_some_and(|retry| matches!(retry.reason, Reason::Refused(_)))
    }

    pub(super) fn is_new(&self) -> bool {
        !self.has_joined
    }

    /// Returns whether a new member that asks only here could miss the values of a departed one.
    pub(super) fn may_lack_departed(&self) -> bool {
        self.is_new() || self.has_refused_departed
    }

    /// Completes a new store that has nobody to ask, and records a refusal that can no longer be made up for.
    pub(super) fn review(&mut self, cx: &Context) {
        let is_refused = self.refused().any(|(owner, _)| !cx.is_live(owner));
        self.has_refused_departed |= is_refused;
        self.has_joined =
            self.has_joined || cx.node.contact().knows_cluster() && holders(cx).next().is_none();
    }
}

/// Requests, one at a time, so that no change arrives twice.
impl Fetcher {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match &self.call {
            Some(call) => Some(call.stalls_at),
            None => self.behind.values().map(|retry| retry.due).min(),
        }
    }

    /// Sends a request if one is due.
    pub(super) fn start(&mut self, services: &mut Services<'_>, copies: &Copies) {
        let now = services.cx.now;
        self.cancel_if_stalled(services);
        // The second attempt follows at once if no request can be sent.
        while self.call.is_none() && is_due(self.next_deadline(), now) {
            let cx = &mut *services.cx;
            self.behind.retain(|&owner, retry| {
                retry.due > now || retry.is_needed(cx, copies, owner, !self.has_joined)
            });
            let Some((first, retry)) = self.due(now).min_by_key(|(_, retry)| retry.due) else { return };
            let callee = retry.callee(cx, first);
            let mut owners = Vec::new();
            for (owner, retry) in self.due(now) {
                if retry.callee(cx, owner) == callee {
                    owners.push(owner);
                }
            }
            let request = self.compose(now, copies, &owners);
            if let Some(to) = callee.or_else(|| random_holder(cx))
                && let Some(id) = send(services, to, &Query::Updates(request), TIMEOUT)
            {
                let complete = services.cx.node.member_by_id(to).filter(is_complete);
                self.call = Some(OpenCall {
                    id,
                    to,
                    owners,
                    wants_others: !self.has_joined,
                    complete_run: complete.and_then(|it| announced(&it)).map(|version| version.run),
                    last_version: copies.last_version(to),
                    last_part: now,
                    stalls_at: now + STALLED,
                    partial: None,
                    bytes: 0,
                });
            } else {
                self.back_off(services.cx, &owners);
            }
        }
    }

    fn due(&self, now: Instant) -> impl Iterator<Item = (MemberId, &Retry)> {
        self.behind.iter().filter(move |(_, retry)| retry.due <= now).map(|(&owner, retry)| (owner, retry))
    }

    /// Returns the request that counts as an attempt for these owners.
    fn compose(&self, now: Instant, copies: &Copies, owners: &[MemberId]) -> Request {
        let mut known = Vec::new();
        if self.has_joined {
            for (owner, _) in self.due(now) {
                known.push((*owner.as_bytes(), copies.version(owner)));
            }
            return Request { known, wants_others: false };
        }
        for (owner, replica) in copies.iter() {
            known.push((*owner.as_bytes(), Some(replica.version)));
        }
        // Claims the last possible version of the stores that are not wanted, so that they are left out.
        let refused = self.refused().filter(|(owner, _)| !owners.contains(owner));
        for (owner, run) in refused.chain(copies.ended()) {
            known.push((*owner.as_bytes(), Some(Version { run, number: u64::MAX })));
        }
        Request { known, wants_others: true }
    }

    fn cancel_if_stalled(&mut self, services: &mut Services<'_>) {
        let Services { cx, calls, .. } = services;
        let Some(call) = &mut self.call else { return };
        if cx.now < call.stalls_at {
            return;
        }
        // Any bytes count as progress: the next part may wait behind other messages.
        let progress = cx.links.last_progress(call.to).unwrap_or_default();
        call.stalls_at = (progress + STALLED).min(call.last_part + PART_TIMEOUT);
        if call.stalls_at <= cx.now {
            calls.cancel(cx, call.id.0);
            self.end_call(cx);
        }
    }

    fn end_call(&mut self, cx: &Context) {
        if let Some(call) = self.call.take() {
            self.back_off(cx, &call.owners);
        }
    }

    /// Schedules the next request for these owners. It is not sent if nothing is missing by then.
    fn back_off(&mut self, cx: &Context, owners: &[MemberId]) {
        for owner in owners {
            let Some(retry) = self.behind.get_mut(owner) else {
                violated!("an owner stays behind while it is asked for");
                continue;
            };
            retry.attempts = retry.attempts.saturating_add(1);
            let pause = (PAUSE * 2_u32.pow(retry.attempts.min(12))).min(PAUSE_MAX);
            // Not all members at the same time.
            let random = u32::from(cx.id.as_bytes()[0]).wrapping_add(retry.attempts.wrapping_mul(101));
            let pause = pause / 2 + pause / 2 * (random % 256) / 256;
            retry.due = if retry.attempts == 1 { cx.now } else { cx.now + pause };
        }
    }

    /// Returns the next complete update, or the reason why the response was given up.
    pub(super) fn next(&mut self, services: &mut Services<'_>, copies: &Copies) -> Option<Fetched> {
        let max_bytes = copies.config.max_bytes;
        let Services { cx, calls, .. } = services;
        loop {
            let call = self.call.as_mut()?;
            let (fetched, is_last) = match calls.next_reply(cx, call.id)? {
                CallEvent::Answer { body, last, .. } => (call.add(cx.now, &body, max_bytes), last),
                CallEvent::End(_) => (None, true),
                CallEvent::Ack(_) => continue,
                CallEvent::Error(..) | CallEvent::Done { .. } => {
                    self.end_call(cx);
                    return None;
                }
            };
            let has_failed =
                matches!(fetched, Some(Fetched::TooLarge(..) | Fetched::Received(Received::Malformed)));
            if is_last || has_failed {
                calls.cancel(cx, call.id.0);
                let (to, has_all, complete_run) =
                    (call.to, call.wants_others && !has_failed, call.complete_run);
                // Another process may have responded, whose store is new.
                let is_same = |run| copies.version(to).is_some_and(|it| it.run == run) || self.is_refused(to);
                self.has_joined |=
                    has_all && (complete_run.is_some_and(is_same) || !holders(cx).any(|it| is_complete(&it)));
                self.end_call(cx);
            }
            if fetched.is_some() {
                return fetched;
            }
        }
    }
}

impl OpenCall {
    /// Adds a part. Returns `None` while its update is incomplete.
    fn add(&mut self, now: Instant, body: &[u8], max_bytes: usize) -> Option<Fetched> {
        self.last_part = now;
        self.stalls_at = now + STALLED;
        let Some(part) = Part::decode(now, body) else { return Some(Fetched::Received(Received::Malformed)) };
        self.bytes = self.bytes.saturating_add(part.update.changes.iter().map(Change::size).sum());
        let Some(part) = part.after(self.partial.take()) else {
            return Some(Fetched::Received(Received::Malformed));
        };
        if self.bytes > max_bytes || part.update.changes.len() > keys_max(max_bytes) {
            return Some(Fetched::TooLarge(part.owner, part.update.to.run));
        }
        if !part.is_last {
            self.partial = Some(part);
            return None;
        }
        self.bytes = 0;
        Some(Fetched::Received(Received::from_response(part, self.to, self.last_version)))
    }
}

#[cfg(test)]
impl crate::audit::Audit for OpenCall {
    fn audit(&self, path: &str, sizes: &mut crate::audit::Sizes) {
        true.audit(path, sizes);
    }
}
