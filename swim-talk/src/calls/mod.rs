//! Outgoing calls: which members get a request, and which replies the program reads.
//!
//! ```text
//!  caller                          callee            state of the request at the caller
//!  │ Ask n ──────────────────────► │ queued          Queued ──── written ────► Sent ─ Response, Error ─► ended
//!  │ ◄──────── Ack n, if requested │ handler starts   │  ▲                      │ │
//!  │ ◄ Part n …, Response or Error │                  │  └─ Busy, NoHandler ────┘ └─ link broken ─► Lost
//!  │ Cancel n ───────────────────► │ handler ends     └─ no link ─► relay, another member, or the backlog
//!  │ ◄───── Returned n, for `Any`  │ never starts    Sent ─ Returned ─► waits for room; see `any`
//! ```
//!
//! **A request starts at most once.** Each attempt has its own number, and a link delivers a message at most once, also
//! when it is replaced. A further attempt follows only on evidence that the last one has not started:
//!
//! * it has not left this member completely, and is removed from its queue;
//! * or the callee, or a relay, has sent an error whose [`may_have_run`](CallErrorKind::may_have_run) is false;
//! * or the callee has returned it. It does so only for a request that its program has not taken, and removes it.
//!
//! A broken link and a timeout are no such evidence, so they end the call. Only an idempotent call
//! ([`CallOptions::idempotent`]) is sent again after a broken link, and its error then never claims that it has not
//! run. `repeats` bounds the number of members that such a call can crash.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::ToString as _;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Epoch, Instant, JoinStatus, Member, MemberId};

use crate::call_error::{CallError, CallErrorKind};
use crate::calls::backlog::Backlog;
use crate::calls::balance::{Balance, Response};
use crate::calls::cancellations::Cancellations;
use crate::calls::history::History;
use crate::calls::owner::Holds;
use crate::calls::table::{Binding, Call, CallTable, Callee, SentRequest};
use crate::context::{Context, Ready};
use crate::dest::{Dest, OwnedDest, SendError};
use crate::header::{Header, LateBinding, Payload, encode_topics};
use crate::links::{Lane, lane_for};
use crate::message::CallId;
use crate::owners::ShardKey;
use crate::parts::INITIAL_WINDOW;
use crate::subscriptions::may_restart;
use crate::topic::{TopicId, TopicKey};

mod any;
mod backlog;
mod balance;
mod cancellations;
mod failures;
mod history;
mod options;
mod owner;
mod repeats;
mod responses;
mod slots;
mod table;
mod unbound;

pub use self::options::{CallEvent, CallOptions};

pub(crate) struct Calls {
    table: CallTable,
    balance: Balance,
    backlog: Backlog,
    history: History,
    cancellations: Cancellations,
    /// Numbers of the requests that wait after their last loss, with the time at which they look at their losses again.
    paused: VecDeque<(Instant, u32)>,
    holds: Holds,
    /// Set while requests from the backlog are sent, which do not wait behind the others again.
    is_draining: bool,
    /// Members that have just offered slots, and have not got a request since.
    offers: Vec<(MemberId, TopicKey)>,
}

/// The program's side.
impl Calls {
    pub(crate) fn new(epoch: Epoch) -> Self {
        Self {
            table: CallTable::new(epoch),
            balance: Balance::default(),
            backlog: Backlog::default(),
            history: History::default(),
            cancellations: Cancellations::default(),
            paused: VecDeque::new(),
            holds: Holds::default(),
            is_draining: false,
            offers: Vec::new(),
        }
    }

    pub(crate) fn ask(
        &mut self,
        cx: &mut Context,
        to: Dest<'_>,
        topic: TopicId,
        body: Bytes,
        options: CallOptions,
    ) -> Result<CallId, SendError> {
        cx.check_length(&body)?;
        if !self.table.has_room() {
            return Err(SendError::TooManyCalls);
        }
        let selection = match to {
            Dest::Owned(_) | Dest::Matching(_) | Dest::Nearest(_) => to.to_owned(),
            _ => None,
        };
        // A borrowed condition cannot wait: it selects among the members that are known now.
        let is_borrowed = matches!(to, Dest::Where(_) | Dest::AnyWhere(_));
        let waits_for_join = cx.is_joining() && !is_borrowed && !is_served_locally(cx, to, &topic);
        let callee = match to.borrowed() {
            Dest::One(member) => Callee::One(member),
            Dest::Any | Dest::AnyWhere(_) => Callee::Any,
            Dest::Owner(key) => Callee::Owner(ShardKey::new(key.as_ref())),
            Dest::OwnerOf(key) => Callee::Owner(key),
            Dest::All | Dest::Where(_) | Dest::Nearest(_) | Dest::Owned(_) | Dest::Matching(_) => {
                Callee::Many
            }
        };
        let id = cx.next_id();
        let mut call = Box::new(Call::new(cx.now, callee, topic, body, options));
        call.selection = selection;
        if callee == Callee::Any {
            call.number = self.history.on_call(cx.now, topic.raw(), options.timeout);
        }
        // A borrowed condition selects the members now, and a selection does at each attempt.
        if let Dest::Where(matches) | Dest::AnyWhere(matches) = to {
            let mut among = cx.receivers_where(&topic, matches);
            if among.is_empty() {
                // None of them serves the topic now, but one may be restarting.
                let all = cx.node.members().chain(cx.node.departed());
                let restarting = all.filter(|member| may_restart(cx.now, member, &topic) && matches(member));
                among.extend(restarting.map(|member| member.name().id()));
            }
            call.among = Some(among);
        }
        self.table.insert(id, call);
        if waits_for_join {
            self.table.wait_for_join(id);
        } else {
            self.start(cx, id, callee);
        }
        Ok(CallId(id))
    }

    /// Starts the calls that have waited for the join.
    pub(crate) fn start_after_join(&mut self, cx: &mut Context) {
        for id in self.table.take_before_join(cx.now) {
            if let Some(call) = self.table.get(id) {
                self.start(cx, id, call.to);
            }
        }
    }

    pub(crate) fn count_before_join(&self) -> usize {
        self.table.count_before_join()
    }

    pub(crate) fn count_waiting(&self) -> usize {
        self.table.count_waiting()
    }

    pub(crate) fn next_reply(&mut self, cx: &mut Context, call: CallId) -> Option<CallEvent> {
        let reply = self.table.next_reply(call.0)?;
        if let CallEvent::Answer { from, body, last: false } = &reply
            && let Some((number, credit)) = self.table.on_part_read(call.0, *from, body)
        {
            self.send_credit(cx, number, Lane::Quick, &[*from], credit);
        }
        Some(reply)
    }

    pub(crate) fn has_reply_for_program(&self, id: u64) -> bool {
        self.table.unread(id).is_some_and(|call| call.topic != crate::header::STORE_TOPIC)
    }

    pub(crate) fn detach(&mut self, id: u64) {
        self.table.detach(id);
    }

    pub(crate) fn cancel(&mut self, cx: &mut Context, id: u64) {
        let call = self.table.get(id);
        let runs_to_end = call.is_some_and(|call| call.options.runs_to_end);
        if call.is_some_and(|call| !call.open.is_empty()) {
            for (number, sent) in self.table.requests_of(id) {
                self.keep_cancellation(cx, number, &sent);
            }
        }
        for (number, sent) in self.table.remove(id) {
            if runs_to_end {
                for &member in &sent.to {
                    self.record_end(cx, &sent, member, None);
                }
            } else {
                self.cancel_request(cx, number, &sent);
            }
        }
    }

    fn cancel_request(&mut self, cx: &mut Context, number: u32, sent: &SentRequest) {
        let is_queued = cx.links.withdraw_request(sent.peer, number);
        if sent.waits_for.is_some() && !is_queued {
            return;
        }
        for &member in &sent.to {
            self.record_end(cx, sent, member, None);
        }
        // A request that was still queued here needs no message to the member.
        if !is_queued {
            let cancel = Payload::new(Header::Cancel { call: number }, Bytes::new());
            let _sent = cx.send(sent.peer, Lane::Quick, cancel);
        }
    }

    /// Notes that a request is about to be cancelled, if its member would wait for credit without that message.
    fn keep_cancellation(&mut self, cx: &Context, number: u32, sent: &SentRequest) {
        if let Some(call) = self.table.get(sent.call)
            // Only the response shows that a call for another member has parts.
            && (call.options.in_parts || !call.parts.is_empty())
            && !call.options.runs_to_end
            && sent.waits_for.is_none()
        {
            self.cancellations.add(cx, sent.peer, number, call.deadline);
        }
    }

    /// Repeats the cancellations for members that have returned after a verdict.
    pub(crate) fn repeat_cancellations(&mut self, cx: &mut Context) {
        self.cancellations.on_members_changed(cx);
    }

    pub(crate) fn on_leave(&mut self, cx: &mut Context) {
        self.cancellations.on_leave(cx);
        self.release_due(cx);
    }

    /// Chooses the receiver of a message to [`Dest::Any`] or [`Dest::AnyWhere`].
    pub(crate) fn choose_receiver(
        &mut self,
        cx: &mut Context,
        to: Dest<'_>,
        topic: &TopicId,
    ) -> Option<MemberId> {
        let among = cx.receivers_among(to, topic);
        let receivers = Arc::clone(cx.subscriptions.receivers(&cx.node, cx.now, topic));
        let candidates = any::candidates(cx, &receivers, among.as_deref(), &[]);
        self.balance.take_turn(topic.raw(), &candidates, cx.node.random())
    }
}

/// Requests.
impl Calls {
    fn start(&mut self, cx: &mut Context, id: u64, callee: Callee) {
        match callee {
            Callee::One(member) => self.request(cx, id, member, Binding::Early),
            Callee::Any => _ = self.request_any(cx, id),
            Callee::Owner(key) => self.request_owner(cx, id, key),
            Callee::Many => self.request_many(cx, id),
        }
    }

    /// Applies the selection of a call to the members that are known now.
    fn select(&mut self, cx: &mut Context, id: u64) {
        if let Some(call) = self.table.get_mut(id)
            && let Some(selection) = &call.selection
        {
            call.among = cx.receivers_among(selection.borrowed(), &call.topic);
        }
    }

    /// Lets a call wait for a member to ask. Returns `false` if it may not wait any longer.
    ///
    /// One rule for all destinations: while a member that the call could ask is leaving, or has just left or exited, it
    /// waits until its deadline, as it does after a crash that is not detected yet. So does a call that has waited for a busy
    /// member.
    fn wait(&mut self, cx: &Context, id: u64) -> bool {
        let Some(call) = self.table.get(id) else { return false };
        let is_candidate = |member: &Member<'_>| match (call.to, &call.selection) {
            (Callee::One(callee), _) => member.name().id() == callee,
            (_, Some(OwnedDest::Where(matches) | OwnedDest::AnyWhere(matches))) => matches(member),
            (_, Some(_)) => true,
            _ => call.among.as_ref().is_none_or(|among| among.contains(&member.name().id())),
        };
        let mut all = cx.node.members().skip(1).chain(cx.node.departed());
        if call.has_waited_for_room
            || call.options.waits_for_restart
                && all.any(|member| may_restart(cx.now, &member, &call.topic) && is_candidate(&member))
        {
            self.table.wait_until_deadline(id);
        } else if call.among.is_some() && !call.waits_until_deadline() {
            // No member matches the condition, and none is expected.
            return false;
        }
        self.table.wait(cx.now, id)
    }

    /// Sends a request to all members of a call's destination, or waits until there are some.
    fn request_many(&mut self, cx: &mut Context, id: u64) {
        self.select(cx, id);
        let Some(call) = self.table.get(id) else { return violated!("only an open call sends requests") };
        let mut members = cx.receivers_where(&call.topic, &|_| true);
        if let Some(among) = &call.among {
            let receivers: BTreeSet<MemberId> = members.into_iter().collect();
            members = among.iter().copied().filter(|member| receivers.contains(member)).collect();
        }
        // Members that only subscribe would reject it at once.
        if !cx.is_served_by(&call.topic, &members) && self.wait(cx, id) {
            return;
        }
        if members.is_empty() {
            self.time_out(cx, id, CallErrorKind::NoHandler);
        } else {
            self.request_all(cx, id, members);
        }
    }

    fn request_all(&mut self, cx: &mut Context, id: u64, members: Vec<MemberId>) {
        // First all numbers, then all requests: an immediate error must not end the call before the last member is
        // asked.
        let mut numbers = Vec::new();
        for group in cx.groups(0, members) {
            let Some(&first) = group.first() else {
                violated!("no group is empty");
                continue;
            };
            let relay = if group.len() == 1 { self.relay_for(cx, id, first) } else { None };
            let peer = relay.unwrap_or(first);
            numbers.push(self.table.add_request(cx.now, id, peer, group, 0, Binding::Early));
        }
        for number in numbers {
            self.send_request(cx, number);
        }
    }

    fn request(&mut self, cx: &mut Context, id: u64, member: MemberId, binding: Binding) {
        let service = (member, self.table.get(id).map_or(0, |call| call.topic.raw()));
        match self.backlog.error(service) {
            // A new request must not overtake those that wait for the member.
            Some(error) if !self.is_draining => {
                let number = self.table.add_waiting(cx.now, id, member, error.clone());
                self.backlog.add_behind(service, number);
            }
            _ => self.request_now(cx, id, member, binding),
        }
    }

    fn request_now(&mut self, cx: &mut Context, id: u64, member: MemberId, binding: Binding) {
        let peer = self.relay_for(cx, id, member).unwrap_or(member);
        let number = self.table.add_request(cx.now, id, peer, alloc::vec![member], 0, binding);
        self.send_request(cx, number);
    }

    /// Sends requests that have waited for a member.
    fn send_waiting(&mut self, cx: &mut Context, numbers: Vec<u32>) {
        self.is_draining = true;
        for number in numbers {
            let Some(waiting) = self.table.request(number).filter(|sent| sent.waits_for.is_some()) else {
                continue;
            };
            self.table.end_request(number, waiting.peer, waiting.peer);
            match self.table.get(waiting.call).map(|call| call.to) {
                Some(Callee::Any) => _ = self.request_any(cx, waiting.call),
                Some(Callee::Owner(key)) => self.request_owner(cx, waiting.call, key),
                _ => self.request_now(cx, waiting.call, waiting.peer, Binding::Early),
            }
        }
        self.is_draining = false;
    }

    /// Returns the relay for a request. There is none for a forwarded call, whose caller chooses the relays.
    fn relay_for(&self, cx: &mut Context, id: u64, member: MemberId) -> Option<MemberId> {
        match self.table.get(id)?.caller {
            None => cx.relay_to(member, Lane::Quick),
            Some(_) => None,
        }
    }

    fn send_request(&mut self, cx: &mut Context, number: u32) {
        let Some(sent) = self.table.request(number) else {
            return violated!("a request is open until it is sent");
        };
        let Some(call) = self.table.get_mut(sent.call) else {
            return violated!("an open request belongs to an open call");
        };
        if call.options.is_idempotent {
            call.repeats.on_request(cx, &sent);
        }
        let is_direct = sent.to == [sent.peer];
        let topic = call.topic.raw();
        let mut terms = None;
        for &member in &sent.to {
            let (round_trip, timeout) = (cx.node.round_trip(member), call.options.timeout);
            terms = self.balance.on_request(cx.now, topic, member, sent.binding, round_trip, timeout);
        }
        if terms.is_some() {
            self.offers.retain(|&offer| offer != (sent.peer, topic));
        }
        let (ids, parents) = encode_topics(call.topic.parents(), terms.map(LateBinding::to_id));
        // At least 1 ms, because a timeout of 0 would end a request to this member before it starts.
        let timeout = call.deadline.since(cx.now).as_millis().max(1);
        let timeout = u32::try_from(timeout).unwrap_or(u32::MAX);
        let header = Header::Ask { call: number, topic, timeout, acks: call.options.acks, ids: parents };
        let request = Payload::with_ids(header, ids, call.body.clone());
        let payload = match call.caller {
            None if is_direct => request,
            caller => {
                let (author, hops) = caller.map_or((cx.id, 0), |caller| (caller.author, caller.hops));
                let to = if is_direct { &[] } else { sent.to.as_slice() };
                Payload::forward(author, hops + 1, to, request.encode())
            }
        };
        let in_parts = call.options.in_parts;
        // A forwarder would not pass the trace on.
        let trace = if is_direct { call.options.trace } else { None };
        let lane = lane_for(call.body.len());
        let len = call.body.len();
        // The member would discard it, and reply that it is busy.
        let max = if is_direct && lane == Lane::Bulk { cx.max_message_of(sent.peer) } else { None };
        if let Some(max) = max
            && len > max
        {
            let why = alloc::format!("it has {len} bytes, and the member accepts {max}");
            return self.on_unsent(cx, number, sent.peer, &CallError::new(CallErrorKind::TooLong, &why));
        }
        let queued = if cx.node.member_by_id(sent.peer).is_some() {
            if let Some(trace) = trace {
                let trace = Payload::new(Header::Trace { call: number, trace }, Bytes::new()).on_topic(topic);
                // If it does not fit the queue, the request does not, either.
                let _sent = cx.push(sent.peer, lane, trace);
            }
            cx.push(sent.peer, lane, payload)
        } else {
            Err(SendError::UnknownMember)
        };
        match queued {
            Ok(()) if in_parts => self.send_credit(cx, number, lane, &sent.to, INITIAL_WINDOW),
            Ok(()) => {}
            Err(SendError::Full) => {
                let busy = CallError::new(CallErrorKind::Busy, "the send queue to this member is full");
                self.on_unsent(cx, number, sent.peer, &busy);
            }
            Err(_) => {
                let error = explain(cx, CallErrorKind::Unreachable);
                self.on_unsent(cx, number, sent.peer, &error);
            }
        }
    }

    /// Sends credit to some receivers of a request: the total number of bytes that the caller accepts from each.
    fn send_credit(&mut self, cx: &mut Context, number: u32, lane: Lane, to: &[MemberId], bytes: u64) {
        let Some(sent) = self.table.request(number) else {
            return violated!("only an open request gets credit");
        };
        let credit = Payload::new(Header::Credit { call: number, bytes }, Bytes::new());
        let credit = if sent.to == [sent.peer] {
            credit
        } else {
            let caller = self.table.get(sent.call).and_then(|call| call.caller);
            let (author, hops) = caller.map_or((cx.id, 0), |caller| (caller.author, caller.hops));
            Payload::forward(author, hops + 1, to, credit.encode())
        };
        // If it is lost, the call ends at its deadline.
        let _sent = cx.push(sent.peer, lane, credit.on_topic(sent.topic));
    }

    /// Continues the calls that wait for a member, after members or their topics have changed.
    pub(crate) fn retry_waiting(&mut self, cx: &mut Context) {
        self.retry_unbound(cx);
        for service in self.backlog.services() {
            if !cx.is_live(service.0) {
                let waiting = self.backlog.take_all(service);
                self.send_waiting(cx, waiting);
            }
        }
        for id in self.table.take_waiting() {
            match self.table.get(id).map(|call| call.to) {
                Some(Callee::Owner(key)) => self.request_owner(cx, id, key),
                Some(Callee::Many) => self.request_many(cx, id),
                Some(Callee::One(member)) if cx.is_live(member) => {
                    let waiting = self.table.requests_of(id).into_iter().map(|(number, _)| number);
                    self.send_waiting(cx, waiting.collect());
                }
                Some(Callee::One(_)) => {
                    self.wait(cx, id);
                }
                _ => _ = self.request_any(cx, id),
            }
        }
    }
}

/// Ends of calls.
impl Calls {
    fn fail(&mut self, cx: &mut Context, id: u64, member: Option<MemberId>, error: CallError) {
        self.reply(cx, id, CallEvent::error(member, error));
    }

    /// Adds a reply for the program, or forwards it to the member for which the call is made.
    fn reply(&mut self, cx: &mut Context, id: u64, reply: CallEvent) {
        if let Some(caller) = self.table.get(id).and_then(|call| call.caller) {
            self.forward_reply(cx, id, caller, reply);
        } else if self.table.add_reply(id, reply) {
            cx.ready.push(Ready::Call(id));
        }
    }

    /// Updates the statistics of a member. `load` is `None` if it has not responded.
    fn record_end(&mut self, cx: &mut Context, sent: &SentRequest, member: MemberId, load: Option<u8>) {
        let response = load.map(|load| Response {
            received: cx.now,
            taken: cx.now.since(sent.sent),
            round_trip: cx.round_trip(member),
            load,
            has_backlog: self.table.unbound.has_topic(sent.topic),
        });
        self.balance.on_end(sent.topic, member, sent.binding, response);
        if response.is_some() {
            self.record_response(cx, sent, member);
        }
        self.table.unbound.mark_changed(sent.topic);
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let deadline = earlier(self.table.next_deadline(), self.holds.next_deadline());
        let retry = earlier(self.table.unbound.next_deadline(), self.next_resumption());
        earlier(deadline, earlier(retry, self.backlog.next_deadline()))
    }

    pub(crate) fn handle_timeout(&mut self, cx: &mut Context) {
        self.table.unbound.handle_timeout(cx.now);
        if self.backlog.next_deadline().is_some_and(|at| at <= cx.now) {
            let due = self.backlog.take_due(cx.now);
            self.send_waiting(cx, due);
        }
        self.resume(cx);
        self.release_due(cx);
        while let Some((id, kind)) = self.table.next_expired(cx.now) {
            if self.table.get(id).is_some_and(|call| call.caller.is_some()) {
                // The caller has the same deadline, and needs no reply.
                self.cancel(cx, id);
            } else {
                self.time_out(cx, id, kind);
            }
        }
    }

    fn time_out(&mut self, cx: &mut Context, id: u64, kind: CallErrorKind) {
        let error = if self.table.waits_for_join(id) {
            explain(cx, CallErrorKind::Unreachable)
        } else if self.table.is_unbound(id) {
            any::all_busy()
        } else {
            explain(cx, kind)
        };
        self.record_timeout(cx, id);
        let mut open = self.table.end(id);
        for (number, sent) in &mut open {
            if cx.links.lanes.has_request(sent.peer, *number) {
                // It was not sent, so it has not run.
                sent.waits_for = Some(CallErrorKind::Unreachable.into());
            }
            self.cancel_request(cx, *number, sent);
        }
        if self.table.time_out(id, error, &open) {
            cx.ready.push(Ready::Call(id));
        }
    }

    /// Returns whether a response is expected over the links to a member.
    pub(crate) fn is_waiting_for(&self, peer: MemberId) -> bool {
        !self.table.requests_to(peer).is_empty()
    }

    /// Returns whether this member makes calls for others.
    pub(crate) fn is_forwarding(&self) -> bool {
        self.table.has_forwarded()
    }

    pub(crate) fn is_forwarding_for(&self, peer: MemberId) -> bool {
        !self.table.forwarded_for(peer).is_empty()
    }

    pub(crate) fn remove_member(&mut self, member: MemberId) {
        self.balance.remove_member(member);
    }
}

/// Returns whether this member can take a call itself, whichever other members there are.
fn is_served_locally(cx: &mut Context, to: Dest<'_>, topic: &TopicId) -> bool {
    let local = [cx.id];
    match to.borrowed() {
        Dest::One(member) => member == cx.id,
        Dest::Any => cx.is_served_by(topic, &local),
        Dest::AnyWhere(matches) => matches(&cx.node.local()) && cx.is_served_by(topic, &local),
        _ => false,
    }
}

fn earlier(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        _ => a.or(b),
    }
}

/// Returns an error of this kind, with the cause if this member has not joined.
fn explain(cx: &Context, kind: CallErrorKind) -> CallError {
    match &cx.join {
        JoinStatus::Failed(error) if !kind.may_have_run() => CallError::new(kind, &error.to_string()),
        JoinStatus::Joining { .. } if !kind.may_have_run() => {
            CallError::new(kind, "this member has not joined yet")
        }
        _ => kind.into(),
    }
}
