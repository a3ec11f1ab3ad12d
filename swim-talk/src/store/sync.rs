//! How members fetch the changes that they lack: the messages, the requests, and the responses.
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
use serde::{Deserialize, Serialize, Serializer};
use swim_core::{Instant, MemberId};

use crate::answers::{Answer, AnswerError};
use crate::calls::{Ask, Reply};
use crate::context::Context;
use crate::dest::Dest;
use crate::message::{CallId, RequestId};
use crate::stats::count;
use crate::store::replica::{Change, Key, Update, Version, fits_store};
use crate::store::{KEY_MAX, Replicas, Services, StoreView, TOPIC, VALUE_MAX, announced};

/// Time in which a change that was announced usually arrives without a request.
const USUAL_DELAY: Duration = Duration::from_millis(100);
/// Pause after the second failed request, doubled after each further one.
const PAUSE: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Pause after a store was too large to be copied.
const LONG_PAUSE: Duration = Duration::from_secs(60);
/// A member that sends nothing for this long is given up.
const STALLED: Duration = Duration::from_secs(3);
/// Limit of a whole response.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Approximate size of a part of a response, in bytes.
const PART_SIZE: usize = 256 << 10;
/// Delay before a part that did not fit the queue is tried again.
const SEND_RETRY: Duration = Duration::from_millis(10);

/// A request for newer versions than those of the caller.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Request {
    known: Vec<Known>,
    /// Whether to respond also with the stores of other owners.
    wants_others: bool,
}

/// The version that the caller has of a store.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Known {
    owner: [u8; 8],
    version: Option<Version>,
}

/// An update of a store, or a part of one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) owner: MemberId,
    pub(super) from: u64,
    pub(super) to: Version,
    /// Whether it completes the update. Until then, nothing of it is applied.
    pub(super) is_last: bool,
    pub(super) changes: Vec<Change>,
}

#[derive(Serialize, Deserialize)]
struct EncodedPart<'a> {
    owner: [u8; 8],
    run: u64,
    from: u64,
    to: u64,
    is_last: bool,
    #[serde(borrow)]
    changes: Vec<EncodedChange<'a>>,
}

#[derive(Serialize, Deserialize)]
struct EncodedChange<'a> {
    number: u64,
    key: &'a str,
    #[serde(borrow)]
    value: Option<Blob<'a>>,
}

/// Encoded as a whole; serde encodes `&[u8]` byte by byte.
#[derive(Deserialize)]
struct Blob<'a>(&'a [u8]);

impl Part {
    pub(super) fn encode(
        owner: MemberId,
        from: u64,
        to: Version,
        is_last: bool,
        changes: &[Change],
    ) -> Bytes {
        let changes = changes.iter().map(|change| EncodedChange {
            number: change.number,
            key: &change.key,
            value: change.value.as_deref().map(Blob),
        });
        let (owner, changes) = (*owner.as_bytes(), changes.collect());
        let part = EncodedPart { owner, run: to.run, from, to: to.number, is_last, changes };
        postcard::to_allocvec(&part).unwrap_or_default().into()
    }

    /// Returns `None` if the part is malformed or contradicts itself.
    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        let EncodedPart { owner, run, from, to, is_last, changes } = postcard::from_bytes(body).ok()?;
        let is_valid = |change: &EncodedChange<'_>| {
            (from < change.number && change.number <= to)
                && change.key.len() <= KEY_MAX
                && change.value.as_ref().is_none_or(|Blob(value)| value.len() <= VALUE_MAX)
        };
        if from > to || !changes.iter().all(is_valid) || !changes.is_sorted_by(|a, b| a.key < b.key) {
            return None;
        }
        // Keys and values are copied, so that a small value does not keep a large message in memory.
        let changes = changes.into_iter().map(|EncodedChange { number, key, value }| Change {
            number,
            key: Key::from(key),
            value: value.map(|Blob(value)| Bytes::copy_from_slice(value)),
        });
        let (owner, to) = (MemberId::from_bytes(owner), Version { run, number: to });
        Some(Self { owner, from, to, is_last, changes: changes.collect() })
    }

    /// Appends this part to the earlier ones of its update. Returns `None` if they do not belong together.
    fn after(mut self, earlier: Option<Self>) -> Option<Self> {
        let Some(mut earlier) = earlier else { return Some(self) };
        let belongs = |part: &Self| (part.owner, part.from, part.to);
        let is_sorted = earlier.changes.last().zip(self.changes.first()).is_none_or(|(a, b)| a.key < b.key);
        let is_next = belongs(&earlier) == belongs(&self) && is_sorted;
        earlier.changes.append(&mut self.changes);
        is_next.then_some(Self { changes: earlier.changes, ..self })
    }
}

impl Serialize for Blob<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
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
    attempts: u32,
    /// Run of a store that was too large to be copied.
    refused_run: Option<u64>,
}

struct OpenCall {
    id: CallId,
    owners: Vec<MemberId>,
    stalls_at: Instant,
    /// The first parts of an update.
    partial: Option<Part>,
}

impl Fetcher {
    /// Requests the changes of a member now.
    pub(super) fn request(&mut self, owner: MemberId, now: Instant) {
        let retry = self.behind.entry(owner).or_insert(Retry { due: now, attempts: 0, refused_run: None });
        if retry.attempts == 0 {
            retry.due = retry.due.min(now);
        }
    }

    /// Requests the changes from their owner, and not first from any member.
    pub(super) fn request_from_owner(&mut self, owner: MemberId, due: Instant) {
        // The second attempt goes to the owner.
        self.behind.insert(owner, Retry { due, attempts: 1, refused_run: None });
    }

    /// Requests changes that a member has announced, unless they arrive soon.
    pub(super) fn expect(&mut self, owner: MemberId, now: Instant) {
        let due = if self.has_joined { now + USUAL_DELAY } else { now };
        self.behind.entry(owner).or_insert(Retry { due, attempts: 0, refused_run: None });
    }

    /// Requests the changes of a member much later, because its store was too large.
    pub(super) fn postpone(&mut self, owner: MemberId, run: u64, now: Instant) {
        self.request_from_owner(owner, now + LONG_PAUSE);
        self.behind.entry(owner).and_modify(|retry| retry.refused_run = Some(run));
        // Otherwise the end of the call would schedule an earlier request.
        if let Some(call) = &mut self.call {
            call.owners.retain(|&other| other != owner);
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match &self.call {
            Some(call) => Some(call.stalls_at),
            None => self.behind.values().map(|retry| retry.due).min(),
        }
    }

    /// Sends a request if one is due.
    pub(super) fn start(&mut self, services: &mut Services<'_>, replicas: &Replicas) {
        let Services { cx, calls, .. } = services;
        let now = cx.now;
        if let Some(call) = self.call.take_if(|call| call.stalls_at <= now) {
            calls.cancel(cx, call.id.0);
            self.end(cx, &call, false);
        }
        // The second attempt follows at once if no request can be sent.
        while self.call.is_none() && self.next_deadline().is_some_and(|due| due <= now) {
            self.behind.retain(|&owner, retry| retry.due > now || replicas.is_behind(cx, owner));
            let due = self.behind.iter().filter(|(_, retry)| retry.due <= now);
            let Some((&first, retry)) = due.clone().min_by_key(|(_, retry)| retry.due) else { return };
            let owners: Vec<MemberId> = due.map(|(&owner, _)| owner).collect();
            // Any member may have the changes already. If that one does not, the owner has.
            let from = if retry.attempts % 2 == 1 && cx.can_talk(first) {
                Some(first)
            } else {
                let random = cx.node.random();
                let others = cx.node.members().skip(1).filter(StoreView::is_published_by);
                let at =
                    random.checked_rem(others.clone().count() as u64).and_then(|at| usize::try_from(at).ok());
                at.and_then(|at| others.map(|member| member.name().id()).nth(at))
            };
            let known = |owner: &MemberId| Known {
                owner: *owner.as_bytes(),
                version: replicas.confirmed_version(*owner),
            };
            let known = if self.has_joined {
                owners.iter().map(known).collect()
            } else {
                // Claims the last possible version of a store that is too large, so that it is left out.
                let refused =
                    self.behind.iter().filter(|(_, retry)| retry.due > now).filter_map(|(owner, retry)| {
                        let version = Some(Version { run: retry.refused_run?, number: u64::MAX });
                        Some(Known { owner: *owner.as_bytes(), version })
                    });
                replicas.all.keys().map(known).chain(refused).collect()
            };
            let request = Request { known, wants_others: !self.has_joined };
            let body = Bytes::from(postcard::to_allocvec(&request).unwrap_or_default());
            let ask = Ask::new().in_parts().timeout(TIMEOUT);
            let call = from.and_then(|from| calls.ask(cx, Dest::One(from), TOPIC, body, ask).ok());
            let id = call.unwrap_or(CallId(0));
            let open = OpenCall { id, owners, stalls_at: now + STALLED, partial: None };
            match call {
                Some(_) => self.call = Some(open),
                None => self.end(cx, &open, false),
            }
        }
    }

    /// Schedules the next request for these owners. It is not sent if nothing is missing by then.
    fn end(&mut self, cx: &Context, call: &OpenCall, has_succeeded: bool) {
        self.has_joined |= has_succeeded;
        for owner in &call.owners {
            let Some(retry) = self.behind.get_mut(owner) else {
                violated!("an owner stays behind while it is asked for");
                continue;
            };
            retry.attempts += 1;
            let pause = (PAUSE * 2_u32.pow(retry.attempts.min(12))).min(PAUSE_MAX);
            // Not all members at the same time.
            let random = u32::from(cx.id.as_bytes()[0]) + retry.attempts * 101;
            let pause = pause / 2 + pause / 2 * (random % 256) / 256;
            retry.due = if retry.attempts == 1 { cx.now } else { cx.now + pause };
        }
    }

    /// Returns the next complete update.
    pub(super) fn next_part(&mut self, services: &mut Services<'_>, max_bytes: usize) -> Option<Part> {
        let Services { cx, calls, .. } = services;
        loop {
            let call = self.call.as_mut()?;
            let (body, is_last) = match calls.next_reply(cx, call.id)? {
                Reply::Answer { body, last, .. } => (Some(body), last),
                Reply::End(_) => (None, true),
                Reply::Ack(_) => continue,
                Reply::Fault(..) | Reply::Done { .. } => {
                    let call = self.call.take()?;
                    self.end(cx, &call, false);
                    return None;
                }
            };
            call.stalls_at = cx.now + STALLED;
            let part = body.map(|body| Part::decode(&body).and_then(|part| part.after(call.partial.take())));
            let is_valid = match &part {
                Some(Some(part)) if !fits_store(&part.changes, max_bytes) => {
                    self.postpone(part.owner, part.to.run, cx.now);
                    false
                }
                Some(None) => false,
                Some(Some(_)) | None => true,
            };
            if is_last || !is_valid {
                let call = self.call.take()?;
                if !is_valid {
                    count(&mut cx.stats.store_updates_rejected);
                    calls.cancel(cx, call.id.0);
                }
                self.end(cx, &call, is_valid);
            }
            match part.flatten().filter(|_| is_valid) {
                Some(part) if part.is_last => return Some(part),
                partial => {
                    if let Some(call) = &mut self.call {
                        call.partial = partial;
                    }
                }
            }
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
    /// A part that did not fit the queue.
    unsent: Option<Bytes>,
}

impl Server {
    /// Accepts a request. A malformed one gets an empty response.
    pub(super) fn accept(&mut self, cx: &mut Context, request: RequestId, body: &[u8], replicas: &Replicas) {
        let Request { known, wants_others } = postcard::from_bytes(body).unwrap_or_else(|_| {
            count(&mut cx.stats.store_updates_rejected);
            Request { known: Vec::new(), wants_others: false }
        });
        let known: BTreeMap<MemberId, Option<Version>> =
            known.into_iter().map(|known| (MemberId::from_bytes(known.owner), known.version)).collect();
        let mut updates = VecDeque::new();
        for (&owner, replica) in &replicas.all {
            let Some(known) = known.get(&owner).copied().or(wants_others.then_some(None)) else { continue };
            let Version { run, number } = replica.version;
            let is_newer = known.is_none_or(|known| known.run != run || known.number < number);
            let is_last_run = announced(cx, owner).is_none_or(|announced| announced.run == run);
            if is_newer && is_last_run {
                updates.push_back((owner, replica.update_since(known)));
            }
        }
        self.open.push(Response { request, updates, unsent: None });
    }

    /// Sends as much as the callers accept.
    pub(super) fn send(&mut self, services: &mut Services<'_>) {
        self.retry = None;
        let mut is_full = false;
        self.open.retain_mut(|response| response.send(services, &mut is_full));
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
    fn send(&mut self, services: &mut Services<'_>, is_full: &mut bool) -> bool {
        let Services { cx, answers, .. } = services;
        // If the caller has no room, its next message continues the response.
        while answers.has_room(self.request) {
            let body = self.unsent.take().or_else(|| self.next_part(cx.config.max_message));
            let answer = body.clone().map_or(Answer::End, Answer::Part);
            match answers.answer(cx, self.request, answer) {
                Ok(()) if body.is_some() => {}
                Err(AnswerError::Full) => {
                    self.unsent = body;
                    *is_full = true;
                    return true;
                }
                _ => return false,
            }
        }
        true
    }

    fn next_part(&mut self, max_message: usize) -> Option<Bytes> {
        let (owner, update) = self.updates.front_mut()?;
        let (mut size, max) = (0, PART_SIZE.min(max_message / 2));
        let fits = |change: &&Change| {
            size += change.encoded_len();
            size <= max
        };
        let count = update.changes.iter().take_while(fits).count().max(1).min(update.changes.len());
        let rest = update.changes.split_off(count);
        let part = Part::encode(*owner, update.from, update.to, rest.is_empty(), &update.changes);
        if rest.is_empty() {
            self.updates.pop_front();
        } else {
            update.changes = rest;
        }
        Some(part)
    }
}
