//! How members fetch the changes that they lack: the requests, and the responses.
//!
//! ```text
//!  member                            any other member with a store
//!  │ Request: versions of its copies ► │
//!  │ ◄──── Part, Part … of each update │  applied once it is complete
//! ```

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use crate::answers::{RawResponse, ResponseError};
use crate::calls::{CallEvent, CallOptions};
use crate::context::Context;
use crate::dest::Dest;
use crate::message::{CallId, RequestId};
use crate::stats::count;
use crate::store::copies::{Copies, announced};
use crate::store::replica::{Change, Update, Version, keys_max};
use crate::store::wire::{Part, Request};
use crate::store::{Services, StoreView, TOPIC};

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
/// Interval at which a member that leaves asks whether another one has its last change.
const HANDOFF_INTERVAL: Duration = Duration::from_millis(20);
/// Time after which it asks another one, within the second that it has by default.
const HANDOFF_TIMEOUT: Duration = Duration::from_millis(500);
/// Approximate size of a part of a response, in bytes.
const PART_SIZE: usize = 256 << 10;
/// Delay before a part that did not fit the queue is tried again.
const SEND_RETRY: Duration = Duration::from_millis(10);

/// Returns another live member with a store.
pub(super) fn random_holder(cx: &mut Context) -> Option<MemberId> {
    let random = cx.node.random();
    let mut others = cx.node.members().skip(1).filter(StoreView::is_published_by);
    let at = usize::try_from(random.checked_rem(others.clone().count() as u64)?).ok()?;
    others.nth(at).map(|member| member.name().id())
}

fn send(services: &mut Services<'_>, to: MemberId, request: &Request, timeout: Duration) -> Option<CallId> {
    let body = Bytes::from(postcard::to_allocvec(request).unwrap_or_default());
    services
        .calls
        .ask(services.cx, Dest::One(to), TOPIC, body, CallOptions::new().in_parts().timeout(timeout))
        .ok()
}

#[derive(Default)]
pub(super) struct Fetcher {
    /// Owners whose last changes are missing here.
    behind: BTreeMap<MemberId, Retry>,
    call: Option<OpenCall>,
    /// Whether a member has sent all that it had, including the values of failed members.
    has_joined: bool,
}

#[derive(Clone, Copy)]
struct Retry {
    due: Instant,
    /// Number of requests without progress. Even ones go to any member, odd ones to `source` or the owner.
    attempts: u32,
    reason: Reason,
    /// A member that has offered the changes.
    source: Option<MemberId>,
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
    /// The version of the callee's own store that the request has named.
    claimed: Option<Version>,
    last_part: Instant,
    stalls_at: Instant,
    /// The first parts of an update, and the size of their values.
    partial: Option<Part>,
    bytes: usize,
}

pub(super) enum Fetched {
    /// With `is_correction`, it comes from the owner, which has not reached the version that the request has named.
    Update { part: Part, is_correction: bool },
    /// The store of this owner, with this run, exceeds the limit of one member.
    TooLarge(MemberId, u64),
}

impl Retry {
    fn new(due: Instant, reason: Reason) -> Self {
        Self { due, attempts: 0, reason, source: None }
    }

    fn is_needed(&self, cx: &Context, copies: &Copies, owner: MemberId) -> bool {
        let is_behind = cx.node.member_by_id(owner).is_some_and(|member| copies.is_behind(&member));
        match self.reason {
            Reason::Announced | Reason::Refused(_) => is_behind,
            Reason::Wanted(_) => is_behind || self.attempts < WANTED_ATTEMPTS,
            Reason::Unconfirmed => is_behind || self.attempts == 1 && cx.is_live(owner),
        }
    }
}

/// Reasons for a request.
impl Fetcher {
    /// Requests a version now, from the member that has offered it, or else from any.
    pub(super) fn request(
        &mut self,
        now: Instant,
        owner: MemberId,
        version: Version,
        source: Option<MemberId>,
    ) {
        if self.behind.len() >= WANTED_MAX && !self.behind.contains_key(&owner) {
            return;
        }
        let retry = self.behind.entry(owner).or_insert(Retry::new(now, Reason::Announced));
        if matches!(retry.reason, Reason::Refused(_)) {
            return;
        }
        retry.reason = Reason::Wanted(version);
        if source.is_some() {
            (retry.source, retry.attempts) = (source, 1);
        }
        if retry.attempts <= 1 {
            retry.due = retry.due.min(now);
        }
    }

    /// Requests changes that a member has announced, unless they arrive soon.
    pub(super) fn expect(&mut self, now: Instant, owner: MemberId) {
        let due = if self.has_joined { now + USUAL_DELAY } else { now };
        self.behind.entry(owner).or_insert(Retry::new(due, Reason::Announced));
    }

    /// Asks an owner whether it has made the version of its copy.
    pub(super) fn confirm(&mut self, now: Instant, owner: MemberId) {
        self.behind.entry(owner).or_insert(Retry { attempts: 1, ..Retry::new(now, Reason::Unconfirmed) });
    }

    /// Requests the changes of a member much later, because its store was too large.
    pub(super) fn refuse(&mut self, now: Instant, owner: MemberId, run: u64) {
        self.forget(owner);
        self.behind
            .insert(owner, Retry { attempts: 1, ..Retry::new(now + LONG_PAUSE, Reason::Refused(run)) });
    }

    /// Ends the backoff for an owner whose copy has reached this version.
    pub(super) fn on_progress(&mut self, owner: MemberId, reached: Version) {
        let is_pending = |retry: &Retry| matches!(retry.reason, Reason::Wanted(wanted) if wanted.run == reached.run && wanted.number > reached.number);
        if !self.behind.get(&owner).is_none_or(is_pending) {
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

    /// Returns whether the first response, with the values of departed members, is still arriving.
    pub(super) fn is_joining(&self) -> bool {
        !self.has_joined && self.call.is_some()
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
        if let Some(call) = self.call.as_mut().filter(|call| call.stalls_at <= now) {
            let progress = services.cx.links.last_received(call.to).unwrap_or_default();
            call.stalls_at = (progress + STALLED).min(call.last_part + PART_TIMEOUT);
        }
        if let Some(call) = self.call.take_if(|call| call.stalls_at <= now) {
            services.calls.cancel(services.cx, call.id.0);
            self.back_off(services.cx, &call.owners);
        }
        // The second attempt follows at once if no request can be sent.
        while self.call.is_none() && self.next_deadline().is_some_and(|due| due <= now) {
            let cx = &mut *services.cx;
            self.behind.retain(|&owner, retry| retry.due > now || retry.is_needed(cx, copies, owner));
            let due = self.behind.iter().filter(|(_, retry)| retry.due <= now);
            let Some((&first, retry)) = due.clone().min_by_key(|(_, retry)| retry.due) else { return };
            // Any member may have the changes already. If that one does not, the owner has.
            let direct = |owner: MemberId, retry: &Retry| {
                Some(retry.source.unwrap_or(owner)).filter(|&it| retry.attempts % 2 == 1 && cx.can_talk(it))
            };
            let to = direct(first, retry);
            let owners = due.clone().filter(|(owner, retry)| direct(**owner, retry) == to);
            let owners: Vec<MemberId> = owners.map(|(&owner, _)| owner).collect();
            let known = |owner: MemberId| (*owner.as_bytes(), copies.version(owner));
            let known: Vec<_> = if self.has_joined {
                due.map(|(&owner, _)| known(owner)).collect()
            } else {
                // Claims the last possible version of the stores that are not wanted, so that they are left out.
                let refused = self.refused().filter(|(owner, _)| !owners.contains(owner));
                let unwanted = refused.chain(copies.ended());
                let unwanted =
                    unwanted.map(|(owner, run)| (*owner.as_bytes(), Some(Version { run, number: u64::MAX })));
                copies.iter().map(|(owner, _)| known(owner)).chain(unwanted).collect()
            };
            let to = to.or_else(|| random_holder(cx));
            let claimed = to.and_then(|to| known.iter().rfind(|(owner, _)| owner == to.as_bytes())?.1);
            let request = Request { known, wants_others: !self.has_joined };
            match to.and_then(|to| Some((to, send(services, to, &request, TIMEOUT)?))) {
                Some((to, id)) => {
                    let (last_part, stalls_at) = (now, now + STALLED);
                    self.call = Some(OpenCall {
                        id,
                        to,
                        owners,
                        claimed,
                        last_part,
                        stalls_at,
                        partial: None,
                        bytes: 0,
                    });
                }
                None => self.back_off(services.cx, &owners),
            }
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

    /// Returns the next complete update.
    pub(super) fn next(&mut self, services: &mut Services<'_>, max_bytes: usize) -> Option<Fetched> {
        let Services { cx, calls, .. } = services;
        loop {
            let call = self.call.as_mut()?;
            let (body, is_last) = match calls.next_reply(cx, call.id)? {
                CallEvent::Answer { body, last, .. } => (Some(body), last),
                CallEvent::End(_) => (None, true),
                CallEvent::Ack(_) => continue,
                CallEvent::Fault(..) | CallEvent::Done { .. } => {
                    let call = self.call.take()?;
                    self.back_off(cx, &call.owners);
                    return None;
                }
            };
            (call.last_part, call.stalls_at) = (cx.now, cx.now + STALLED);
            let (fetched, is_valid) = match body.map(|body| call.add(cx.now, &body, max_bytes)) {
                None => (None, true),
                Some(Ok(fetched)) => (fetched, true),
                Some(Err(None)) => {
                    count(&mut cx.stats.store_updates_rejected);
                    (None, false)
                }
                Some(Err(too_large)) => (too_large, false),
            };
            if is_last || !is_valid {
                let call = self.call.take()?;
                calls.cancel(cx, call.id.0);
                self.has_joined |= is_valid;
                self.back_off(cx, &call.owners);
            }
            if fetched.is_some() {
                return fetched;
            }
        }
    }
}

impl OpenCall {
    /// Adds a part, and returns its update if that is complete. After an error, the call must end.
    fn add(
        &mut self,
        now: Instant,
        body: &[u8],
        max_bytes: usize,
    ) -> Result<Option<Fetched>, Option<Fetched>> {
        let part = Part::decode(now, body).ok_or(None)?;
        self.bytes = self.bytes.saturating_add(part.update.changes.iter().map(Change::size).sum());
        let part = part.after(self.partial.take()).ok_or(None)?;
        let Update { from, to, changes } = &part.update;
        if self.bytes > max_bytes || changes.len() > keys_max(max_bytes) {
            return Err(Some(Fetched::TooLarge(part.owner, to.run)));
        }
        if !part.is_last {
            self.partial = Some(part);
            return Ok(None);
        }
        self.bytes = 0;
        // An honest copy is never ahead of what its owner has made by the time of a later request.
        let is_denied = |claimed: Version| claimed.run == to.run && to.number < claimed.number;
        let is_correction = part.owner == self.to && *from == 0 && self.claimed.is_some_and(is_denied);
        Ok(Some(Fetched::Update { part, is_correction }))
    }
}

/// Finds out, for a member that leaves, whether another one has its last change.
#[derive(Default)]
pub(super) struct Handoff {
    /// Number of the last change that another member is known to have.
    pub(super) confirmed: u64,
    call: Option<CallId>,
    next: Option<Instant>,
}

impl Handoff {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.next
    }

    /// Requests the last change of this member, as if it were missing. Only a member that has it sends a part.
    pub(super) fn poll(&mut self, services: &mut Services<'_>, own: Version) {
        let Services { cx, calls, .. } = services;
        if let Some(call) = self.call {
            let Some(reply) = calls.next_reply(cx, call) else { return };
            if let CallEvent::Answer { body, .. } = reply
                && let Some(part) = Part::decode(cx.now, &body).filter(|part| part.update.to.run == own.run)
            {
                self.confirmed = part.update.to.number;
            }
            calls.cancel(cx, call.0);
            (self.call, self.next) = (None, Some(cx.now + HANDOFF_INTERVAL));
        }
        self.next.take_if(|at| *at <= cx.now);
        if self.confirmed != own.number
            && self.next.is_none()
            && let Some(to) = random_holder(cx)
        {
            let known = (*cx.id.as_bytes(), Some(Version { number: own.number.saturating_sub(1), ..own }));
            let request = Request { known: alloc::vec![known], wants_others: false };
            self.call = send(services, to, &request, HANDOFF_TIMEOUT);
        }
    }
}

#[derive(Default)]
pub(super) struct Server {
    open: Vec<Response>,
    retry: Option<Instant>,
}

struct Response {
    request: RequestId,
    /// The state at the time of the request, so that all parts belong together. The values are shared, not copied.
    updates: VecDeque<(MemberId, Update)>,
    /// Number of changes of the first update that were sent.
    sent: usize,
    /// A part that did not fit the queue.
    unsent: Option<Bytes>,
}

impl Server {
    /// Accepts a request. A malformed one gets an empty response.
    pub(super) fn accept(&mut self, cx: &mut Context, request: RequestId, body: &[u8], copies: &Copies) {
        let Request { known, wants_others } = postcard::from_bytes(body).unwrap_or_else(|_| {
            count(&mut cx.stats.store_updates_rejected);
            Request::default()
        });
        let known: BTreeMap<MemberId, Option<Version>> =
            known.into_iter().map(|(owner, version)| (MemberId::from_bytes(owner), version)).collect();
        let mut updates = VecDeque::new();
        for (owner, replica) in copies.iter() {
            let Some(known) = known.get(&owner).copied().or(wants_others.then_some(None)) else { continue };
            let Version { run, number } = replica.version;
            // The caller has a version of this member's values that was never made.
            let known = known.filter(|known| owner != cx.id || known.number <= number || wants_others);
            let is_newer = known.is_none_or(|known| known.run != run || known.number < number);
            let live = cx.node.member_by_id(owner).filter(|_| cx.is_live(owner));
            if is_newer && live.as_ref().and_then(announced).is_none_or(|announced| announced.run == run) {
                updates.push_back((owner, replica.update_since(known)));
            }
        }
        // Live members first.
        updates.make_contiguous().sort_by_key(|(owner, _)| !cx.is_live(*owner));
        self.open.push(Response { request, updates, sent: 0, unsent: None });
    }

    /// Sends as much as the callers accept.
    pub(super) fn send(&mut self, services: &mut Services<'_>, copies: &Copies) {
        self.retry = None;
        let mut is_full = false;
        self.open.retain_mut(|response| response.send(services, copies, &mut is_full));
        if is_full {
            self.retry = Some(services.cx.now + SEND_RETRY);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.retry
    }
}

impl Response {
    /// Returns whether more follows.
    fn send(&mut self, services: &mut Services<'_>, copies: &Copies, is_full: &mut bool) -> bool {
        let Services { cx, answers, .. } = services;
        // If the caller has no room, its next message continues the response.
        while answers.has_room(self.request) {
            let body = self.unsent.take().or_else(|| self.next_part(cx, copies));
            let answer = body.clone().map_or(RawResponse::End, RawResponse::Part);
            match answers.answer(cx, self.request, answer) {
                Ok(()) if body.is_some() => {}
                Err(ResponseError::Full) => {
                    self.unsent = body;
                    *is_full = true;
                    return true;
                }
                _ => return false,
            }
        }
        true
    }

    fn next_part(&mut self, cx: &Context, copies: &Copies) -> Option<Bytes> {
        let (owner, update) = self.updates.front()?;
        let rest = update.changes.get(self.sent..)?;
        let (mut size, max) = (0, PART_SIZE.min(cx.config.max_message / 2));
        let fits = |change: &&Change| {
            size += change.encoded_len();
            size <= max
        };
        let (changes, rest) = rest.split_at(rest.iter().take_while(fits).count().max(1).min(rest.len()));
        // The owner may have restarted since the request.
        let is_same_run = copies.version(*owner).is_some_and(|version| version.run == update.to.run);
        let mut of = copies.provenance(cx.now, *owner);
        of.epoch = if is_same_run { of.epoch } else { 0 };
        let part = Part::encode(
            cx.now,
            (*owner, copies.name(*owner), of),
            (update.from, update.to),
            rest.is_empty(),
            changes,
        );
        self.sent += changes.len();
        if rest.is_empty() {
            self.updates.pop_front();
            self.sent = 0;
        }
        Some(part)
    }
}
