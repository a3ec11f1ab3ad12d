//! Callers that wait for a free slot, and requests that go back to them. `calls::any` has the protocol.
//!
//! * A request with [`LateBinding`] is returned once it has waited for a slot for its patience.
//! * A caller that has used up its slots, and has fewer than all, waits in the *line* of the inbox.
//! * Each slot that becomes free is offered to the first caller in the line. After a slow handler it is kept for that caller
//!   until it responds, so that a nearer one cannot take all slots.
//! * While others wait, a caller gives up the slot of a slow request, and goes to the end of the line.
//! * The line takes turns with the requests that cannot be returned, so that neither side starves the other.
//! * While jobs wait, and it is not their turn, a free slot is kept for a caller, also for the one that has just used it.
//! * Under [overload](crate::overload), a request with too little time is returned if another caller may have a better one. Its
//!   caller is passed over until that request has expired, unless all are like that.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use super::Responder;
use crate::context::{Context, Ready};
use crate::header::{Header, LateBinding};
use crate::inbox::InboxQueue;
use crate::links::Lane;
use crate::payload::Payload;
use crate::requests::OpenRequest;
use crate::stats::count;
use crate::topic::TopicKey;

/// Maximum number of callers in a line. Others ask again after a few seconds.
const LINE_MAX: usize = 4_096;
/// Minimum interval between two searches for requests to return.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Callers {
    /// By inbox. No line is empty.
    lines: BTreeMap<u64, Line>,
    /// No request is returned, and no offer expires, before this time.
    next_check: Option<Instant>,
}

budgets!(Callers { returns: [lines, next_check], stays: [] });

#[derive(Default)]
struct Line {
    waiting: VecDeque<Waiting>,
    offers: Vec<Offer>,
}

/// A member that calls on a topic.
pub(super) type Caller = (MemberId, TopicKey);

#[derive(Clone, Copy)]
struct Waiting {
    caller: Caller,
    patience: Duration,
    /// Requests with a larger id have arrived after the caller began to wait.
    since: u64,
    /// Of the request that was returned to it last; in the past if it has none.
    deadline: Instant,
}

#[derive(Clone, Copy)]
struct Offer {
    caller: Caller,
    until: Instant,
    keeps_slot: bool,
}

impl Line {
    /// Returns the callers for which slots are kept.
    fn kept(&self) -> impl Iterator<Item = MemberId> {
        self.offers.iter().filter(|offer| offer.keeps_slot).map(|offer| offer.caller.0)
    }
    /// Returns the position of the caller that gets the next slot.
    fn next(&self, now: Instant, queue: &InboxQueue) -> Option<usize> {
        let mut ready = self.waiting.iter().enumerate().filter(|(_, it)| queue.may_start(it.caller.0));
        let latest = ready.clone();
        let first = ready.find(|(_, it)| !queue.lacks_time(now, it.deadline));
        first.or_else(|| latest.max_by_key(|(_, it)| it.deadline)).map(|(at, _)| at)
    }
}

impl Callers {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.next_check
    }

    pub(super) fn check_by(&mut self, at: Instant) {
        self.next_check = Some(self.next_check.map_or(at, |next| next.min(at)));
    }

    /// Adds a caller to the line of an inbox, unless it has a place there.
    fn add(&mut self, cx: &mut Context, inbox: u64, caller: Caller, patience: Duration, deadline: Instant) {
        let line = self.lines.entry(inbox).or_default();
        if let Some(waiting) = line.waiting.iter_mut().find(|waiting| waiting.caller == caller) {
            waiting.deadline = deadline;
        } else if line.waiting.len() < LINE_MAX {
            line.waiting.push_back(Waiting { caller, patience, since: cx.next_id(), deadline });
        }
    }

    /// Records the time of a request whose slot has become free.
    pub(super) fn record_job(&self, now: Instant, queue: &mut InboxQueue, request: &OpenRequest) {
        let &OpenRequest { received, patience: Some(patience), .. } = request else { return };
        // The caller cancels it at about that time.
        let has_expired = request.deadline <= now + patience / 2;
        let allowed = request.deadline.since(received);
        if !self.lines.contains_key(&request.inbox) {
            queue.recent_jobs.on_idle(now, allowed);
        } else if has_expired && allowed < queue.recent_jobs.longest() {
            // A job that has had as much time as any other is too long, which is no overload.
            queue.recent_jobs.on_missed(now);
        }
        if !has_expired || queue.is_blocking() {
            queue.recent_jobs.on_finished(now.since(received));
        }
    }

    /// Ends the offers of an inbox that match, and frees their slots. Returns whether there were any.
    pub(super) fn end_offers(
        &mut self,
        cx: &mut Context,
        inbox: u64,
        matches: impl Fn(Caller, Instant) -> bool,
    ) -> bool {
        let Some(line) = self.lines.get_mut(&inbox) else { return false };
        let before = line.offers.len();
        line.offers.retain(|offer| !matches(offer.caller, offer.until));
        if cx.inboxes.get_mut(inbox).is_some_and(|queue| queue.keep_slots(cx.now, line.kept())) {
            cx.ready.push(Ready::Inbox(inbox));
        }
        line.offers.len() < before
    }
}

fn send_slots(cx: &mut Context, (member, topic): Caller, free: u16, total: u16) {
    // If it is lost, the caller asks again.
    let _sent =
        cx.send(member, Lane::Quick, Payload::new(Header::Slots { topic, free, total }, Bytes::new()));
}

/// Requests.
impl Responder {
    /// Lets a caller wait for more slots if this request takes its last one.
    pub(super) fn on_late_request(
        &mut self,
        cx: &mut Context,
        inbox: u64,
        caller: Caller,
        terms: LateBinding,
    ) {
        if cx.inboxes.get_mut(inbox).is_some_and(|queue| terms.exhausts < queue.slots_per_member()) {
            self.callers.add(cx, inbox, caller, terms.patience(), Instant::ZERO);
        }
    }

    /// Returns whether a new request goes back to its caller without waiting here.
    pub(super) fn returns_at_once(
        &self,
        cx: &mut Context,
        inbox: u64,
        caller: Caller,
        patience: Duration,
        deadline: Instant,
    ) -> bool {
        let now = cx.now;
        let Some(queue) = cx.inboxes.get_mut(inbox) else { return false };
        let may_be_better = |other: &Waiting| {
            other.caller != caller
                && queue.may_start(other.caller.0)
                && !queue.lacks_time(now, other.deadline)
        };
        // No handler has ended for as long as the request would wait.
        queue.is_full_since(now - patience)
            || queue.lacks_time(now, deadline)
                && self.callers.lines.get(&inbox).is_some_and(|line| line.waiting.iter().any(may_be_better))
    }

    /// Tells a caller that its request will not start. Returns `false` if that cannot be sent, so the request must stay.
    pub(super) fn send_back(
        &mut self,
        cx: &mut Context,
        inbox: u64,
        caller: Caller,
        call: u32,
        patience: Duration,
        deadline: Instant,
    ) -> bool {
        let returned = Payload::new(Header::Returned { call }, Bytes::new());
        let is_sent = cx.send(caller.0, Lane::Quick, returned).is_ok();
        if is_sent {
            count(&mut cx.stats.requests_returned);
            self.callers.add(cx, inbox, caller, patience, deadline);
        }
        is_sent
    }

    /// Returns the requests whose patience is over, and ends the offers without a response.
    pub(super) fn check_callers(&mut self, cx: &mut Context) {
        let now = cx.now;
        if self.callers.next_check.take_if(|at| *at <= now).is_none() {
            return;
        }
        let mut overdue = Vec::new();
        for (id, request) in self.requests.queued() {
            let &OpenRequest { call: Some(call), received, patience: Some(patience), .. } = request else {
                continue;
            };
            let is_busy = |queue: &mut InboxQueue| !queue.can_start() || !queue.may_start(request.from);
            if received + patience > now {
                self.callers.check_by((received + patience).max(now + CHECK_INTERVAL));
            } else if cx.inboxes.get_mut(request.inbox).is_some_and(is_busy) {
                let caller = (request.from, request.topic.raw());
                overdue.push((id, request.inbox, caller, call, patience, request.deadline));
            } else {
                // A slot is free, and the program is only late.
                self.callers.check_by(now + patience);
            }
        }
        for (id, inbox, caller, call, patience, deadline) in overdue {
            if self.send_back(cx, inbox, caller, call, patience, deadline) {
                self.end_request(cx, id);
            }
        }
        self.end_offers(cx, |_, until| until <= now);
        let offers = self.callers.lines.values().flat_map(|line| &line.offers);
        if let Some(until) = offers.map(|offer| offer.until).min() {
            self.callers.check_by(until);
        }
    }
}

/// Offers.
impl Responder {
    /// Offers the free slots of an inbox to the callers that wait.
    #[inline]
    pub(super) fn offer_free_slots(&mut self, cx: &mut Context, inbox: u64) {
        if !self.callers.lines.is_empty() {
            self.offer_while_free(cx, inbox);
        }
    }

    fn offer_while_free(&mut self, cx: &mut Context, inbox: u64) {
        while let Some(line) = self.callers.lines.get(&inbox)
            && let Some(queue) = cx.inboxes.get_mut(inbox)
            && queue.free_slots() > line.offers.len()
            && let Some(first) = line.next(cx.now, queue)
        {
            self.offer(cx, inbox, first, false);
        }
        if self
            .callers
            .lines
            .get(&inbox)
            .is_some_and(|line| line.waiting.is_empty() && line.offers.is_empty())
        {
            self.callers.lines.remove(&inbox);
        }
    }

    /// Passes the slot of a request that has ended on to the caller that has waited longest.
    pub(super) fn pass_slot_on(&mut self, cx: &mut Context, ended: &OpenRequest) {
        let inbox = ended.inbox;
        let Some(queue) = cx.inboxes.get_mut(inbox).filter(|queue| !queue.is_turn_of_jobs(cx.now)) else {
            return;
        };
        let has_jobs = queue.count_jobs() > 0;
        // A caller that has all slots is in no line, and a job would start before its next request arrives.
        if let Some(patience) =
            ended.patience.filter(|_| has_jobs && queue.first_request(&self.requests).is_none())
        {
            self.callers.add(cx, inbox, (ended.from, ended.topic.raw()), patience, Instant::ZERO);
        }
        let (Some(line), Some(queue)) = (self.callers.lines.get(&inbox), cx.inboxes.get_mut(inbox)) else {
            return;
        };
        let Some(at) = line.next(cx.now, queue) else { return };
        let first = line.waiting[at];
        let next = queue.first_request(&self.requests).and_then(|id| Some((id, self.requests.get(id)?)));
        // The request that this caller has sent ahead keeps its place, and so does one that cannot be returned in its turn.
        let is_behind = next.is_some_and(|(id, next)| match next.patience {
            Some(_) => next.from == first.caller.0,
            None => id < first.since && ended.patience.is_some(),
        });
        if is_behind {
            return;
        }
        let keeps_slot = has_jobs || cx.now.since(queue.last_start()) > first.patience;
        let (caller, total) = ((ended.from, ended.topic.raw()), queue.slots_per_member());
        if let Some(patience) = ended.patience
            && cx.now.since(ended.received) > patience / 2
            && caller != first.caller
        {
            send_slots(cx, caller, 0, total);
            self.callers.add(cx, inbox, caller, patience, Instant::ZERO);
        }
        self.offer(cx, inbox, at, keeps_slot);
    }

    /// Offers the free slots, and at least one, to the caller at this position in the line.
    fn offer(&mut self, cx: &mut Context, inbox: u64, at: usize, keeps_slot: bool) {
        let is_running = cx.is_running();
        let (Some(line), Some(queue)) = (self.callers.lines.get_mut(&inbox), cx.inboxes.get_mut(inbox))
        else {
            return violated!("a caller waits in the line of an open inbox");
        };
        let Some(Waiting { caller, patience, .. }) = line.waiting.remove(at).filter(|_| is_running) else {
            return;
        };
        let free = queue.free_slots().saturating_sub(line.offers.len());
        let free = u16::try_from(free).unwrap_or(u16::MAX).max(1);
        let until = cx.now + patience;
        line.offers.push(Offer { caller, until, keeps_slot });
        queue.keep_slots(cx.now, line.kept());
        let total = queue.slots_per_member();
        send_slots(cx, caller, free, total);
        self.callers.check_by(until);
    }

    pub(crate) fn on_decline(&mut self, cx: &mut Context, from: MemberId, topic: TopicKey) {
        self.end_offers(cx, |caller, _| caller == (from, topic));
    }

    /// Removes a member from all lines, after a link to it broke.
    pub(super) fn remove_caller(&mut self, cx: &mut Context, member: MemberId) {
        for line in self.callers.lines.values_mut() {
            line.waiting.retain(|waiting| waiting.caller.0 != member);
        }
        self.end_offers(cx, |caller, _| caller.0 == member);
    }

    /// Lets the callers of a closed inbox ask again: another one may serve the topic.
    pub(super) fn close_line(&mut self, cx: &mut Context, inbox: u64) {
        for waiting in self.callers.lines.remove(&inbox).into_iter().flat_map(|line| line.waiting) {
            send_slots(cx, waiting.caller, 1, 1);
        }
    }

    /// Ends the offers that match, and makes the next ones.
    fn end_offers(&mut self, cx: &mut Context, matches: impl Fn(Caller, Instant) -> bool) {
        for inbox in self.callers.lines.keys().copied().collect::<Vec<_>>() {
            self.callers.end_offers(cx, inbox, &matches);
            self.offer_while_free(cx, inbox);
        }
    }
}
