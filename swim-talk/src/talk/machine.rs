//! The interface to the driver, and the dispatch of received messages.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::internal::AcceptedLink;
use swim_core::internal::NodeInternals as _;
use swim_core::{
    Addr, Ban, BanOutcome, ConfigError, Event, Instant, Machine, Membership, MetricKind, Metrics, Node,
    RegisterError, SeedList, SetRegisters, StreamId, StreamInput, Transmit,
};

use super::Talk;
use crate::call_error::CallErrorKind;
use crate::context::{Context, Ready, Reminder};
use crate::header::{HOPS_MAX, Header, Intent, STORE_TOPIC};
use crate::inbox::Incoming;
use crate::links::{Lane, LinkEvent, Need};
use crate::loss_cause::LossCause;
use crate::payload::{Cargo, Forwarding, Payload, Received};
use crate::stats::count;
use crate::store::Services;
use crate::subject::Subject;
use crate::subscriptions::{announces_leave, version_of};

/// Maximum number of receivers of a forwarded message.
const RECEIVERS_MAX: usize = 4_096;
/// Interval of keepalives on the links to a member that waits for a response. With the silence before the first one, a
/// link is idle for at most 3 s. Load balancers close idle connections, some after a few seconds.
const KEEPALIVE: Duration = Duration::from_secs(2);

// Effects of commands and inputs.
impl Talk {
    /// Precedes each command and input: sets the time, and queues a batch before anything that it depends on changes.
    pub(super) fn begin(&mut self, now: Instant) {
        self.cx.advance(now);
        self.publisher.end_batch(&mut self.cx);
    }

    /// Processes everything that a command or an input has caused.
    pub(super) fn process(&mut self, now: Instant) {
        self.begin(now);
        if self.members_version != self.cx.node.version() {
            self.members_version = self.cx.node.version();
            self.on_members_changed();
        }
        // Other members had declared this one dead, so they have dropped their links to it.
        if self.heard_deaths != self.cx.node.heard_deaths() {
            self.heard_deaths = self.cx.node.heard_deaths();
            self.cx.links.probe_all();
        }
        self.responder.send_unsent(&mut self.cx);
        self.follow_join();
        if let Some(locks) = &mut self.locks {
            locks.review(&mut self.cx);
        }
        self.dispatch();
        self.pass_jobs_on();
        // A request can outlast the links to its caller, until its deadline. Nothing is left to keep alive then.
        let is_awaited = !self.responder.is_idle();
        if self.next_keepalive.is_none() && is_awaited && self.cx.links.has_any() {
            self.next_keepalive = Some(self.cx.now + KEEPALIVE);
        }
        if !self.cx.links.lost.is_empty() {
            let broadcasts = self.cx.links.lost.values().map(|lost| lost.get(Cargo::Broadcast)).max();
            self.own_broadcasts.on_loss(&self.cx, broadcasts.unwrap_or(0));
            self.losses.collect(&mut self.cx);
        }
        if self.cx.links.is_flushing() {
            self.process_flushes(now);
        }
    }

    /// Handles all events of links and all received messages.
    pub(super) fn dispatch(&mut self) {
        loop {
            // Events first: the end of a member's earlier epoch precedes messages of its current one.
            if let Some(event) = self.cx.links.events.pop_front() {
                self.on_link_event(event);
            } else if let Some(received) = self.cx.links.received.pop_front() {
                self.on_received(received);
            } else if self.calls.bind_waiting(&mut self.cx) {
                // It may have sent requests to this member itself.
            } else if let Some(store) = &mut self.store {
                let Self { cx, calls, responder, .. } = self;
                store.process(&mut Services { cx, calls, responder });
                // It may have sent messages to this member itself.
                if self.cx.links.events.is_empty() && self.cx.links.received.is_empty() {
                    break;
                }
            } else {
                break;
            }
        }
    }

    /// Advances the flushes and the leave.
    #[cold]
    fn process_flushes(&mut self, now: Instant) {
        self.reject_for_leave();
        self.await_copies();
        self.review_flushes();
        if self.flushes.is_idle() && self.leaving.is_none() {
            self.cx.links.stop_flushing();
        }
        self.await_copies();
        if self.review_leave() {
            self.process(now);
        }
    }

    /// Tells the store which change the flushes and the leave wait for.
    fn await_copies(&mut self) {
        let leave_write = self.leave_goal().and_then(|goal| goal.write);
        let write = self.flushed_write().into_iter().chain(leave_write).min();
        if self.store.as_mut().is_some_and(|store| store.await_copies(&self.cx, write)) {
            self.dispatch();
        }
    }

    /// Processes messages from this member to itself. Reading an inbox or a reply can send them, for flow control.
    pub(super) fn process_loopback(&mut self, now: Instant) {
        if !self.cx.links.received.is_empty() || !self.cx.links.events.is_empty() {
            self.process(now);
        }
    }

    fn on_link_event(&mut self, event: LinkEvent) {
        let Self { cx, publisher, calls, responder, losses, jobs, .. } = self;
        match event {
            LinkEvent::Unsent(member, payload) => {
                match payload.request() {
                    Some(number) => calls.on_unsent(cx, number, member, &CallErrorKind::Unreachable.into()),
                    None => cx.on_forwarder_unreached(member, &payload),
                }
                if payload.cargo != Cargo::Control {
                    self.on_rerouted();
                }
            }
            LinkEvent::Detached(member, lane) if calls.is_waiting_for(member, |other| other == lane) => {
                cx.connect(member, lane, Need::Link);
            }
            LinkEvent::Restarted(member)
                if responder.owes(member) || calls.is_waiting_for(member, |_| true) =>
            {
                cx.connect(member, Lane::Quick, Need::Link);
            }
            LinkEvent::Detached(..) | LinkEvent::Restarted(_) => {}
            LinkEvent::Doubted(member) => cx.send_echo(member, false),
            LinkEvent::Undialable(member, lane) => cx.request_link(member, lane),
            LinkEvent::Unreachable(member, lane) => calls.give_up(cx, member, Some(lane)),
            LinkEvent::Gone(member) => {
                for call in responder.give_up(cx, member) {
                    let _sent =
                        cx.send(member, Lane::Quick, Payload::new(Header::GivenUp { call }, Bytes::new()));
                }
                calls.give_up(cx, member, None);
                jobs.remove_sender(member);
                calls.remove_member(member);
                self.on_maybe_lost();
            }
            LinkEvent::Returned(member, in_flight) => {
                losses.collect(cx);
                losses.on_returned(member, in_flight);
            }
            LinkEvent::Dropped(member, epoch, payloads) => publisher.on_dropped(cx, member, epoch, &payloads),
            LinkEvent::Resumed => publisher.wake_all(cx),
            LinkEvent::Crowded => cx.remind(Reminder::Crowded, cx.id, crowded_warning),
            LinkEvent::Ended(member, epoch) => {
                responder.give_up(cx, member);
                calls.on_session_ended(cx, member, epoch);
                jobs.remove_sender(member);
                if !cx.is_live(member) {
                    calls.remove_member(member);
                }
                self.on_maybe_lost();
            }
        }
    }

    /// Repairs what depends on the session with a member that is gone, or has ended.
    fn on_maybe_lost(&mut self) {
        self.cx.prune_topics();
        self.broadcasts.start_sync(&mut self.cx);
    }

    pub(super) fn on_received(&mut self, mut received: Received) {
        if received.is_too_long {
            return self.on_too_long(received);
        }
        let from = received.from;
        let (mut author, is_forwarded) = (from, received.forwarding.is_some());
        if let Some(forwarding) = received.forwarding.take() {
            author = forwarding.author;
            if !self.forward(*forwarding, &received) {
                return;
            }
        }
        let Self { cx, calls, responder, broadcasts, locks, .. } = &mut *self;
        match received.header {
            Header::Tell { intent, heirs, .. } => {
                let Received { subject: Some(subject), is_proven, body, run, .. } = received else { return };
                let (is_proven, heirs) = (is_proven && author == from, heirs.map(Box::new));
                let message = Incoming { from: author, subject, is_proven, stamp: None, heirs, body, run };
                if message.heirs.is_some() {
                    self.on_job(from, message, is_forwarded);
                } else {
                    cx.on_message(intent, message);
                }
            }
            // The sender may still know an earlier process of this member.
            Header::Gap { epoch, .. } if epoch < cx.first_epoch.get() => {}
            Header::Gap { intent, count, cause, .. } => self.on_gap(received, intent, count.into(), cause),
            Header::Topics { .. } | Header::ConfirmTopics { .. } | Header::TopicsKnown { .. } => {
                self.on_topics(&received);
            }
            Header::Ask(ask) => responder.on_request(cx, received, ask),
            Header::Credit { call, bytes } => responder.on_credit(cx, from, call, bytes),
            Header::Cancel { call } => responder.on_cancel(cx, from, call),
            Header::GivenUp { call } => calls.on_given_up(cx, from, call),
            Header::WantLink { lane } => cx.on_want_link(from, lane),
            Header::Returned { call } => calls.on_returned(cx, from, call),
            Header::Slots { topic, free, total } => calls.on_slots(cx, from, topic, free, total),
            Header::Decline { topic } => responder.on_decline(cx, from, topic),
            Header::Ack { call } => calls.on_ack(cx, from, call),
            Header::Response { call, last: is_last, load } => {
                calls.on_response(cx, &received, call, None, is_last.then_some(load));
            }
            Header::Part { call, part, last: is_last, load } => {
                calls.on_response(cx, &received, call, Some(part), is_last.then_some(load));
            }
            Header::End { call, part, load } => {
                calls.on_response(cx, &received, call, Some(part), Some(load));
            }
            Header::Error { call } => calls.on_error(cx, &received, call),
            Header::Broadcast(header) => broadcasts.on_broadcast(cx, received, header),
            Header::Fetch { origin, first, last } => broadcasts.on_fetch(cx, from, origin, first, last),
            Header::Discarded { origin, first, last } => {
                broadcasts.on_discarded(cx, from, origin, first, last);
            }
            Header::Frontier { .. } => broadcasts.on_previous_run(cx, from, &received.body),
            Header::StoreUpdate => {
                let (inbox, is_proven) = (cx.served_while_leaving, received.is_proven && author == from);
                cx.deliver(
                    inbox.as_slice(),
                    Incoming {
                        is_proven,
                        ..Incoming::new(author, Subject::new(&STORE_TOPIC, ""), received.body)
                    },
                );
            }
            Header::Lock => locks.iter_mut().for_each(|locks| locks.on_message(cx, from, &received.body)),
            Header::SchemaMismatch { topic } => cx.on_schema_mismatch(from, topic, &received.body),
            // Datagrams bring the first four, and the links have handled the others.
            Header::Offers { .. }
            | Header::Restarts
            | Header::Farewell { .. }
            | Header::Echo { .. }
            | Header::Schema { .. }
            | Header::Forward { .. } => {}
        }
    }

    /// Reports so many messages with the subject of this one as lost.
    pub(super) fn on_gap(&mut self, received: Received, intent: Intent, count: u64, cause: LossCause) {
        let Some(subject) = received.subject else { return violated!("messages and gaps have a subject") };
        let inboxes = self.cx.inboxes.receiving(&subject.topic, Some(intent));
        self.cx.report_missed(&inboxes, &Incoming::new(received.from, subject, Bytes::new()), count, cause);
        self.cx.inboxes.recycle(inboxes);
    }

    /// Handles a register with the topics of a member, or the confirmation of one of this member.
    fn on_topics(&mut self, &Received { from, epoch: on_link, header, ref body, .. }: &Received) {
        let cx = &mut self.cx;
        let (register, epoch) = match header {
            Header::TopicsKnown { register, epoch, version } if epoch == cx.node.local().epoch().get() => {
                self.flushes.topics.on_known(cx, from, register, version);
                return self.on_topics_known(from, version);
            }
            Header::Topics { register } => (register, on_link),
            // A datagram can be from a process that has ended, or that this member cannot reach yet.
            Header::ConfirmTopics { register, epoch } => {
                (register, on_link.or(cx.epoch_of(from).filter(|it| it.get() == epoch && cx.is_live(from))))
            }
            _ => return,
        };
        let (Some(epoch), Some(version)) = (epoch, version_of(body)) else { return };
        if cx.subscriptions.on_announced(&cx.node, from, epoch, register, body) {
            self.calls.on_members_changed(cx);
            self.reclaim_jobs_of(from);
        }
        let cx = &mut self.cx;
        if let Header::ConfirmTopics { epoch, .. } = header {
            let known = Payload::new(Header::TopicsKnown { register, epoch, version }, Bytes::new());
            if on_link.is_some() {
                // A member that leaves waits for the jobs before it.
                let _sent =
                    cx.send(from, if announces_leave(body) { Lane::Bulk } else { Lane::Quick }, known);
            } else {
                cx.node.send_payload(from, &known.encode());
            }
        }
    }

    /// Sends a message on to its other receivers. Returns whether this member is one of them.
    fn forward(
        &mut self,
        Forwarding { author, hops, mut receivers }: Forwarding,
        received: &Received,
    ) -> bool {
        let cx = &mut self.cx;
        if receivers.is_empty() {
            return true;
        } else if hops >= HOPS_MAX || matches!(received.header, Header::Tell { .. }) {
            count(&mut cx.stats.messages_lost);
            return false;
        }
        count(&mut cx.stats.messages_forwarded);
        receivers.truncate(RECEIVERS_MAX);
        let is_receiver = receivers.contains(&cx.id);
        receivers.retain(|&receiver| receiver != cx.id && cx.is_live(receiver));
        // The others fetch it.
        let _unsent = cx.fan_out((author, hops), receivers, &received.to_payload());
        is_receiver
    }
}

fn crowded_warning(cx: &Context) -> String {
    format!(
        "this member needs more than {} connections, so they take turns, which delays messages: raise `max_links`, and the limit on \
         file descriptors",
        cx.config.max_links
    )
}

impl Machine for Talk {
    type Event = Event;

    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
        self.begin(now);
        self.cx.node.handle_datagram(now, from, datagram);
        while let Some((from, payload)) = self.cx.node.next_payload() {
            if let Some(store) = &mut self.store
                && store.on_payload(&mut self.cx, from, &payload)
            {
                continue;
            }
            match Received::of_datagram(from, &payload) {
                Some(Received { header: Header::WantLink { lane }, .. }) => self.cx.on_want_link(from, lane),
                Some(received @ Received { header: Header::Frontier { .. }, .. }) => {
                    self.broadcasts.on_datagram(&mut self.cx, &received);
                }
                Some(Received { header: Header::Farewell { id, session }, body, .. }) => {
                    self.publisher.on_farewell(&mut self.cx, from, id, session, &body);
                }
                Some(Received { header: Header::Echo { is_response: true }, .. }) => {
                    self.cx.links.on_responsive(now, from);
                }
                Some(Received { header: Header::Echo { .. }, .. }) => self.cx.send_echo(from, true),
                Some(received) => self.on_topics(&received),
                None => {}
            }
        }
        self.process(now);
    }

    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        self.begin(now);
        if self.cx.links.owns(stream) {
            let (links, mut cx) = self.cx.split_links();
            links.handle_stream(&mut cx, stream, input);
        } else {
            self.cx.node.handle_stream(now, stream, input);
            while let Some(AcceptedLink { link, from, opening, mut rest, .. }) = self.cx.node.accept_link() {
                let (links, mut cx) = self.cx.split_links();
                links.accept(&mut cx, link, from.as_ref(), &opening, &mut rest);
            }
        }
        self.process(now);
    }

    fn handle_refusal(&mut self, now: Instant, stream: StreamId) {
        if self.cx.links.owns(stream) {
            return self.handle_stream(now, stream, StreamInput::Failed);
        }
        self.begin(now);
        self.cx.node.handle_refusal(now, stream);
        self.process(now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.begin(now);
        self.cx.node.handle_timeout(now);
        let (links, mut cx) = self.cx.split_links();
        links.handle_timeout(&mut cx, |member| {
            self.responder.owes(member) || self.calls.is_waiting_for(member, |_| true)
        });
        if self.next_keepalive.take_if(|at| *at <= self.cx.now).is_some() {
            let waits = |member| self.responder.owes(member);
            self.cx.links.keep_alive(self.cx.now, KEEPALIVE / 2, waits);
        }
        self.calls.handle_timeout(&mut self.cx);
        self.responder.handle_timeout(&mut self.cx);
        self.publisher.handle_timeout(&mut self.cx);
        self.cx.check_stalls();
        self.broadcasts.handle_timeout(&mut self.cx);

        self.other_versions.handle_timeout(&mut self.cx);
        if self.cx.ready.needs_pruning() {
            self.prune_ready();
        }
        self.process(now);
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        self.publisher.end_batch(&mut self.cx);
        // The node first, so that messages do not delay its probes.
        self.cx.node.poll_transmit(buf).or_else(|| {
            if self.cx.node.has_left() {
                return None;
            }
            let (links, mut cx) = self.cx.split_links();
            let transmit = links.next_transmit(&mut cx, buf)?;
            self.responder.on_written(&mut self.cx);
            self.publisher.on_written(&mut self.cx);
            Some(transmit)
        })
    }

    fn poll_event(&mut self) -> Option<Event> {
        self.cx.node.poll_event()
    }

    #[inline]
    fn poll_ready(&mut self) -> Option<u64> {
        self.cx.ready.pop().map(Ready::number)
    }

    fn notice_polls(&self) -> Option<u64> {
        Some(self.notices.polls)
    }

    fn advertised_ip(&self) -> Option<core::net::IpAddr> {
        self.node().advertised_ip()
    }

    fn datagram_limit(&self) -> u16 {
        self.cx.node.datagram_limit()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let node = self.cx.node.poll_timeout()?;
        // A command can cause a notice and no output, such as a call to this member itself.
        let has_notice = self.notices.are_polled() && !self.cx.ready.is_empty();
        if has_notice || self.cx.links.has_output() || self.publisher.has_output() {
            return Some(self.cx.now);
        }
        // Drivers ask after each command, and an array of the deadlines would cost as much as finding them.
        let mut first = node;
        let mut consider = |deadline: Option<Instant>| first = deadline.map_or(first, |at| at.min(first));
        consider(self.cx.links.next_deadline());
        consider(self.cx.inboxes.next_stall);
        consider(self.publisher.next_deadline());
        consider(self.calls.next_deadline());
        consider(self.responder.next_deadline());
        consider(self.broadcasts.next_deadline());
        consider(self.store.as_ref().and_then(|store| store.next_deadline(&self.cx)));
        consider(self.next_lock_deadline());
        consider(self.next_join_deadline());
        consider(self.flushes.next_deadline());
        consider(self.next_leave_deadline());

        consider(self.next_keepalive);
        Some(first)
    }
}

impl Membership for Talk {
    fn node(&self) -> &Node {
        self.node()
    }

    fn join(&mut self, now: Instant, seeds: &[Addr]) {
        Self::join(self, now, seeds);
    }

    /// See [`Talk::leave`]. Takes longer than that of a node, because requests and messages come first.
    fn leave(&mut self, now: Instant) {
        Self::leave(self, now);
    }

    fn leave_within(&mut self, now: Instant, time: Duration) {
        Self::leave_within(self, now, time);
    }

    fn describe_seeds(&mut self, now: Instant, seeds: SeedList) {
        Self::describe_seeds(self, now, seeds);
    }

    fn is_delivering(&self) -> bool {
        Self::is_delivering(self) || self.cx.node.is_delivering()
    }

    fn leave_warning(&self) -> Option<String> {
        Self::leave_warning(self)
    }

    fn ban(&mut self, now: Instant, ban: &Ban) -> BanOutcome {
        Self::ban(self, now, ban)
    }

    fn advertise(&mut self, now: Instant, addr: &Addr) -> Result<(), ConfigError> {
        Self::advertise(self, now, addr)
    }

    fn add_metrics(&self, metrics: &mut Metrics) {
        self.node().add_metrics(metrics);
        metrics.each(
            "swim_messaging_total",
            MetricKind::Counter,
            "Messages between members and their links, by what happened to them",
            "event",
            self.stats().iter(),
        );
        let load = self.load();
        for (name, help, value) in [
            (
                "swim_calls_waiting",
                "Calls of this member that no member has accepted yet",
                load.calls_waiting,
            ),
            ("swim_requests_waiting", "Accepted requests that wait for a handler", load.requests_waiting),
            ("swim_handlers_running", "Handlers of requests that run", load.handlers_running),
        ] {
            metrics.one(name, MetricKind::Gauge, help, value);
        }
        self.cx.inboxes.add_metrics(metrics);
        let pausing =
            self.cx.links.pausing_members().chain(self.cx.is_paused_locally().then_some(self.cx.id));
        let names: Vec<_> = pausing.filter_map(|member| self.cx.node.member_by_id(member)).collect();
        let help = "1 for each member whose full inbox makes senders of this one wait";
        metrics.each(
            "swim_backpressure",
            MetricKind::Gauge,
            help,
            "member",
            names.iter().map(|it| (it.name().as_str(), 1_u64)),
        );
        self.add_lock_metrics(metrics);
        if let Some(usage) = self.store_usage() {
            let bytes =
                [("own", usage.own_bytes), ("live", usage.live_bytes), ("departed", usage.departed_bytes)];
            metrics.each(
                "swim_store_bytes",
                MetricKind::Gauge,
                "Size of key-values, by their owners",
                "owner",
                bytes,
            );
            let help = "Live members whose key-values exceed a limit and are not copied";
            metrics.one("swim_store_refused", MetricKind::Gauge, help, usage.refused);
        }
    }
}

impl SetRegisters for Talk {
    fn set(&mut self, now: Instant, key: &str, value: &[u8]) -> Result<(), RegisterError> {
        Self::set(self, now, key, value)
    }

    fn remove(&mut self, now: Instant, key: &str) -> Result<(), RegisterError> {
        Self::remove(self, now, key)
    }

    fn set_state(&mut self, now: Instant, channel: &str, value: &[u8]) -> Result<(), RegisterError> {
        Self::set_state(self, now, channel, value)
    }

    fn remove_state(&mut self, now: Instant, channel: &str) -> Result<(), RegisterError> {
        Self::remove_state(self, now, channel)
    }
}

impl AsRef<Node> for Talk {
    fn as_ref(&self) -> &Node {
        self.node()
    }
}
