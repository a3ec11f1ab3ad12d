//! Inputs of streams: the phases of an exchange, and the consequences of its end. See `transport::exchange` for the
//! protocol.

use swim_codec::{Addr, Buckets, Frame, Header, LinkMessage, LinkMessages, Message, Proof, Proofs};

use crate::detector::watch::WatchState;
use crate::event::JoinFailure;
use crate::gossip::Relay;
use crate::limits::Inbound;
use crate::machine::{StreamId, StreamInput};
use crate::members::row::Source;
use crate::node::Node;
use crate::node::exits::{has_unwatch, has_watch, keepalive_ms};
use crate::stats::{DropReason, add};
use crate::timers::Timer;
use crate::transport::Outgoing;
use crate::transport::exchange::{
    Attempt, Exchange, Handshake, INBOUND_MAX, INBOUND_WITH_LINKS_MAX, Opening, Phase, Purpose, Referrals,
    Request, Step, WatchOffer, Writing,
};

/// First bytes of a memberlist ping, read as the length of a frame. `swim run` sends one to an address that did not
/// respond, to detect agents of Serf.
const SERF_PROBE: u32 = u32::from_be_bytes(*b"\x00\x82\xa4N");

impl Node {
    pub(crate) fn on_stream(&mut self, stream: StreamId, input: StreamInput<'_>) {
        let input = match input {
            StreamInput::Accepted { from } => return self.on_accepted(stream, from),
            input => input,
        };
        let Some((slot, mut exchange)) = self.cx.exchanges.take_by_stream(stream) else {
            return self.on_watch_input(stream, &input);
        };
        match input {
            StreamInput::Accepted { .. } => self.cx.exchanges.put_back(slot, exchange),
            StreamInput::Connected => {
                if let Phase::Connecting(purpose) = exchange.phase {
                    exchange.phase = Phase::Connected(purpose);
                }
                self.send_request(slot, exchange);
            }
            StreamInput::Data(bytes) => self.on_stream_data(slot, exchange, bytes),
            StreamInput::Written => self.on_written(slot, exchange),
            StreamInput::Finished => self.on_finished(slot, exchange),
            StreamInput::Failed => {
                let reason = match exchange.phase {
                    Phase::Connecting(_) => JoinFailure::Unreachable,
                    _ => JoinFailure::Refused,
                };
                self.close_exchange(slot, exchange, reason);
            }
        }
    }

    fn on_accepted(&mut self, stream: StreamId, from: Addr) {
        match self.accept(stream, from) {
            Ok(slot) => {
                self.extend_stream(slot, 0);
                self.write_next(slot);
            }
            Err(reason) => {
                self.cx.stats.drop(reason);
                self.cx.outbox.push(Outgoing::Abort { stream, finished: false });
            }
        }
    }

    /// Accepts an inbound stream. If there are too many, another one may have to make room for it.
    fn accept(&mut self, stream: StreamId, from: Addr) -> Result<u8, DropReason> {
        let inbound_max = if self.has_links { INBOUND_WITH_LINKS_MAX } else { INBOUND_MAX };
        let cx = &mut self.cx;
        if cx.exchanges.inbound().count() >= inbound_max {
            let (share, ip) = (cx.config.streams_per_source.into(), from.as_ip().map(|ip| ip.ip()));
            let is_silent = |inbound: &Inbound| cx.now.since(inbound.since) >= cx.config.probe_timeout / 2;
            let replaced =
                cx.exchanges.find_replaceable(ip, share, is_silent).ok_or(DropReason::TooManyStreams)?;
            cx.timers.clear(Timer::Stream(replaced));
            if let Some(exchange) = cx.exchanges.take(replaced) {
                cx.stats.drop(DropReason::TooManyStreamsFromAddress);
                cx.abort(&exchange);
            }
        }
        let (handshake, inbound) = (Handshake::new(Step::Accepted, &mut cx.rng), Inbound::new(from, cx.now));
        let phase = Phase::AwaitingRequest(Request::None);
        cx.exchanges.add(stream, phase, handshake, Some(inbound)).ok_or(DropReason::TooManyStreams)
    }

    /// Extends the deadline of an inbound stream, which has carried this many bytes.
    pub(super) fn extend_stream(&mut self, slot: u8, bytes: usize) {
        let exchange = self.cx.exchanges.get_mut(slot);
        if let Some(inbound) = exchange.and_then(|exchange| exchange.inbound.as_mut()) {
            self.cx.timers.set(Timer::Stream(slot), inbound.deadline_after(bytes, &self.cx.config));
        }
    }

    /// Brings the deadlines of streams forward after a change of the settings.
    pub(super) fn bring_streams_forward(&mut self) {
        let outbound = self.cx.now + self.cx.config.stream_timeout;
        for slot in 0..=u8::MAX {
            let Some(exchange) = self.cx.exchanges.get_mut(slot) else { continue };
            let inbound = exchange.inbound.as_mut();
            let latest = inbound.map_or(outbound, |inbound| inbound.deadline_after(0, &self.cx.config));
            self.cx.bring_forward_to(Timer::Stream(slot), latest);
        }
    }

    /// Requests the next write, unless one is in progress.
    fn write_next(&mut self, slot: u8) {
        let Some(exchange) = self.cx.exchanges.get_mut(slot) else {
            return violated!("only an open exchange writes");
        };
        if !core::mem::replace(&mut exchange.is_writing, true) {
            let stream = exchange.stream;
            self.cx.outbox.push(Outgoing::Write { stream });
        }
    }

    /// Sends the request of an outbound stream once its peer is known.
    fn send_request(&mut self, slot: u8, mut exchange: Exchange) {
        let peer = exchange.handshake.peer();
        self.watches.has_connected |= peer.is_some() && exchange.inbound.is_none();
        match exchange.phase {
            Phase::Connected(Purpose::Watch { member, .. })
                if peer.is_some_and(|peer| peer != member || exchange.handshake.watch != WatchOffer::Now) =>
            {
                match exchange.handshake.watch {
                    _ if peer != Some(member) => {}
                    WatchOffer::Later => self.watches.on_postponed(exchange.stream),
                    WatchOffer::None | WatchOffer::Now => self.watches.on_declined(exchange.stream),
                }
                self.abort_exchange(slot, exchange, JoinFailure::Refused);
            }
            Phase::Connected(purpose) if peer.is_some() => {
                if let Purpose::Probe { nonce, .. } = purpose {
                    self.detector.on_stream_handshake(nonce, peer);
                }
                let writing = self.with_channel_request(&purpose, Writing::request(&purpose));
                exchange.phase = Phase::Requesting { writing, purpose };
                self.cx.exchanges.put_back(slot, exchange);
                self.write_next(slot);
            }
            _ => self.cx.exchanges.put_back(slot, exchange),
        }
    }

    /// Continues with the next write after one was written, or finishes this direction.
    fn on_written(&mut self, slot: u8, mut exchange: Exchange) {
        let stream = exchange.stream;
        exchange.is_writing = false;
        let is_done = exchange.writing().map(|writing| writing.is_done(&self.cx.table));
        match exchange.phase {
            Phase::Requesting { purpose: Purpose::Watch { member, epoch, .. }, .. }
                if is_done == Some(true) =>
            {
                self.cx.timers.clear(Timer::Stream(slot));
                self.watches.add(&mut self.cx, stream, (member, epoch), WatchState::Idle, None);
            }
            Phase::Requesting { purpose, .. } if is_done == Some(true) => {
                let referrals = Referrals::default();
                exchange.phase =
                    Phase::AwaitingResponse { purpose, responder: None, checksum: None, referrals };
                self.cx.exchanges.put_back(slot, exchange);
                self.cx.outbox.push(Outgoing::Finish { stream });
            }
            Phase::Responding(ref writing) if is_done == Some(true) => {
                self.cx.timers.clear(Timer::Stream(slot));
                self.cx.outbox.push(Outgoing::Finish { stream });
                add(&mut self.cx.stats.syncs, u64::from(matches!(writing.opening, Opening::Sync)));
            }
            _ => {
                self.cx.exchanges.put_back(slot, exchange);
                if is_done.is_some() {
                    self.write_next(slot);
                }
            }
        }
    }

    /// Handles the end of the peer's direction.
    fn on_finished(&mut self, slot: u8, mut exchange: Exchange) {
        let is_complete = exchange.decoder.buffered() == 0;
        // A member that probes or joins this node tells nothing about an earlier cluster, unless it has other state channels. One that
        // repairs its table does.
        let has_joined_here = match exchange.phase {
            Phase::AwaitingRequest(Request::Records { ref sums, channels }) => {
                sums.is_none() && channels.is_none_or(Buckets::is_empty)
            }
            _ => true,
        };
        let response = match exchange.phase {
            Phase::AwaitingResponse { purpose, responder: Some(member), checksum, referrals }
                if is_complete =>
            {
                self.cx.timers.clear(Timer::Stream(slot));
                add(&mut self.cx.stats.syncs, u64::from(!matches!(purpose, Purpose::Probe { .. })));
                return match purpose {
                    Purpose::Join { seed, attempt: Attempt::Round { .. } } => {
                        self.sync.end_attempt(&mut self.cx);
                        self.sync.on_seed_responded(&mut self.cx, seed, member, referrals);
                    }
                    Purpose::Join { seed, attempt: Attempt::Search { .. } } => {
                        self.sync.on_table_received(&mut self.cx, Some(seed), referrals);
                    }
                    Purpose::Leave { .. } => self.on_leave_stream_closed(Some(member)),
                    Purpose::Repair { .. } | Purpose::Pull => self.sync.on_repaired(&mut self.cx, member),
                    Purpose::Restore => self.sync.on_restored(&mut self.cx, member, referrals),
                    Purpose::Channels { writes, since } => {
                        let sender = self.standing_of(member);
                        self.channels.on_stream_response(&mut self.cx, sender, writes, since);
                    }
                    // A leaving node accepts the leave of another one at once.
                    Purpose::HandOn { .. } if self.cx.is_live(member) => self.channels.end_custody(),
                    Purpose::HandOn { .. } => self.channels.hand_on(&mut self.cx, None),
                    Purpose::Probe { .. } => {
                        if let Some(checksum) = checksum {
                            let sender = self.standing_of(member);
                            self.channels.on_checksum(&mut self.cx, member, sender, checksum, true);
                        }
                    }
                    Purpose::Suspicion { suspect } if suspect == member => {
                        self.detector.on_suspect_responded(&mut self.cx, suspect);
                    }
                    Purpose::Suspicion { .. } | Purpose::Watch { .. } => {}
                };
            }
            Phase::AwaitingRequest(Request::Records { sums, channels }) if is_complete => {
                let is_join = sums.is_none();
                let buckets =
                    sums.map_or(Buckets::ALL, |sums| self.cx.table.buckets().differing(sums.into_iter()));
                let referrals = self.sync.referrals(&self.cx);
                let writing = Writing { referrals, ..Writing::new(Opening::Sync, buckets) };
                self.with_channel_response(is_join, channels, writing)
            }
            Phase::AwaitingRequest(Request::Ping(nonce)) if is_complete => {
                self.with_channel_response(false, None, Writing::new(Opening::Ack(nonce), Buckets::default()))
            }
            // Both directions have ended, so there is nothing to abort.
            Phase::AwaitingResponse { .. } => {
                return self.close_exchange(slot, exchange, JoinFailure::Refused);
            }
            _ => return self.abort_exchange(slot, exchange, JoinFailure::Refused),
        };
        exchange.phase = Phase::Responding(response);
        let peer = exchange.handshake.peer();
        self.cx.exchanges.put_back(slot, exchange);
        self.write_next(slot);
        if let Some(peer) = peer.filter(|_| self.sync.awaits_table()) {
            self.sync.on_found(&mut self.cx, peer, None, has_joined_here);
        }
    }

    pub(crate) fn on_stream_timeout(&mut self, slot: u8) {
        let Some(exchange) = self.cx.exchanges.take(slot) else {
            return violated!("the timer of an exchange ends with it");
        };
        // An inbound stream that ends earlier than others was too slow.
        let (now, timeout) = (self.cx.now, self.cx.config.stream_timeout);
        if exchange.inbound.as_ref().is_some_and(|inbound| now < inbound.since + timeout) {
            self.cx.stats.drop(DropReason::SlowStream);
        }
        self.abort_exchange(slot, exchange, JoinFailure::TimedOut);
    }

    fn abort_exchange(&mut self, slot: u8, exchange: Exchange, reason: JoinFailure) {
        self.cx.abort(&exchange);
        self.close_exchange(slot, exchange, reason);
    }

    /// Handles the failure of an exchange whose stream has ended.
    fn close_exchange(&mut self, slot: u8, exchange: Exchange, reason: JoinFailure) {
        self.cx.timers.clear(Timer::Stream(slot));
        let reason = match reason {
            JoinFailure::Refused if exchange.handshake.lacks_identity => JoinFailure::NoIdentity,
            reason => reason,
        };
        match exchange.phase {
            Phase::Connecting(purpose)
            | Phase::Connected(purpose)
            | Phase::Requesting { purpose, .. }
            | Phase::AwaitingResponse { purpose, .. } => match purpose {
                Purpose::Join { seed, attempt: Attempt::Round { .. } } => self.on_join_failed(seed, reason),
                Purpose::Join { seed, attempt: Attempt::Search { .. } }
                    if reason == JoinFailure::Unreachable =>
                {
                    self.sync.stop_awaiting(&seed);
                }
                // The search takes its next step after this input.
                Purpose::Join { attempt: Attempt::Search { .. }, .. } => {}
                Purpose::Probe { nonce, .. } => self.detector.on_stream_probe_failed(&mut self.cx, nonce),
                Purpose::Leave { .. } => self.on_leave_stream_closed(None),
                Purpose::Repair { .. } | Purpose::Restore | Purpose::Pull => self.sync.on_repair_failed(),
                Purpose::HandOn { .. } => self.channels.hand_on(&mut self.cx, None),
                // The next handoff or checksum tries again.
                Purpose::Channels { .. } => {}
                // The suspicion runs out.
                Purpose::Suspicion { .. } => {}
                // The next probe interval finds that the stream is gone.
                Purpose::Watch { .. } => {}
            },
            Phase::AwaitingRequest(_) | Phase::Responding(_) => {}
        }
    }

    fn on_join_failed(&mut self, seed: Addr, reason: JoinFailure) {
        self.sync.end_attempt(&mut self.cx);
        // A node that rejects this one may have its name.
        let is_rejected =
            matches!(reason, JoinFailure::Refused | JoinFailure::BadAnswer | JoinFailure::NoIdentity);
        if self.sync.is_in_join_round() && is_rejected {
            self.verify.look_for_duplicate(&mut self.cx, seed.clone(), None);
        }
        self.sync.on_join_failed(&mut self.cx, seed, reason);
    }
}

// Received data.
impl Node {
    fn on_stream_data(&mut self, slot: u8, mut exchange: Exchange, bytes: &[u8]) {
        if let Some(inbound) = &mut exchange.inbound {
            self.cx.timers.set(Timer::Stream(slot), inbound.deadline_after(bytes.len(), &self.cx.config));
        }
        exchange.decoder.push(bytes);
        self.cx.exchanges.reserved = Some(slot);
        let read = self.read_frames(&mut exchange);
        self.cx.exchanges.reserved = None;
        match read {
            Ok(()) if exchange.phase.is_converted() => {
                self.cx.timers.clear(Timer::Stream(slot));
                match exchange.phase {
                    // The dialer has closed the watch already.
                    Phase::AwaitingRequest(Request::Watch { .. }) if exchange.decoder.buffered() > 0 => {
                        self.cx.abort(&exchange);
                    }
                    Phase::AwaitingRequest(Request::Watch { member, epoch, keepalive_ms }) => {
                        let state = if exchange.is_writing { WatchState::Writing } else { WatchState::Idle };
                        self.watches.add(&mut self.cx, exchange.stream, (member, epoch), state, keepalive_ms);
                    }
                    _ => self.hand_over_link(exchange),
                }
            }
            Ok(()) => self.send_request(slot, exchange),
            Err(reason) => self.abort_exchange(slot, exchange, reason),
        }
    }

    fn read_frames(&mut self, exchange: &mut Exchange) -> Result<(), JoinFailure> {
        let Exchange { decoder, phase, handshake, inbound, .. } = exchange;
        // The frames after the first one of a link or watch are for its new owner.
        while !phase.is_converted() {
            match decoder.next_frame() {
                Ok(Some(frame)) => self.on_stream_frame(phase, handshake, inbound.as_ref(), frame)?,
                Ok(None) => return Ok(()),
                Err(error) => {
                    if error.announced != SERF_PROBE {
                        self.cx.stats.drop(DropReason::FrameTooLong);
                        self.record_stream_source(DropReason::FrameTooLong, inbound.as_ref());
                    }
                    return Err(JoinFailure::BadAnswer);
                }
            }
        }
        Ok(())
    }

    /// Handles a frame. An error ends the stream: unlike a datagram, an invalid frame cannot be meant for another node.
    fn on_stream_frame(
        &mut self,
        phase: &mut Phase,
        handshake: &mut Handshake,
        inbound: Option<&Inbound>,
        frame: &mut [u8],
    ) -> Result<(), JoinFailure> {
        let is_paired = Header::is_of_pair(frame);
        let frame = match self.open(frame) {
            Ok(frame) => frame,
            Err(reason) => {
                self.record_stream_source(reason, inbound);
                // Only a stream that this node has opened is worth the cost, because anybody can open others.
                if inbound.is_none() && self.cx.keyring.is_under_other_suite(self.cx.cluster, frame) {
                    return Err(JoinFailure::OtherSuite);
                }
                return Err(JoinFailure::BadAnswer);
            }
        };
        if frame.header.sender == self.cx.id() {
            return self.reject(DropReason::OwnFrame);
        }
        if self.cx.keyring.identity().is_some() {
            // Outbound streams share one limit for bad signatures, under this node's address.
            let source = inbound.map_or_else(|| self.cx.table.local().addr(), Inbound::host);
            match self.admit_on_stream(&source, &frame, is_paired, handshake.is_paired) {
                // The peer has shown its certificate, and knows this node's or receives it next.
                Ok(true) => {
                    handshake.is_paired = true;
                    if inbound.is_some() {
                        return Ok(());
                    }
                }
                Ok(false) => {}
                Err(reason) => {
                    self.record_stream_source(reason, inbound);
                    return self.reject(reason);
                }
            }
        } else if inbound.is_none() && !handshake.is_done() {
            let mut proofs = Proofs::new(frame.body).map_while(Result::ok);
            handshake.lacks_identity |= proofs.any(|proof| matches!(proof, Proof::Certificate(_)));
        }
        let read = handshake.read(&frame).or_else(|reason| self.reject(reason))?;
        if !handshake.is_done() {
            handshake.watch = match (has_watch(&frame), has_unwatch(&frame)) {
                (false, _) => WatchOffer::None,
                (true, true) => WatchOffer::Later,
                (true, false) => WatchOffer::Now,
            };
            return Ok(());
        }
        if self.watches.is_enabled
            && let Phase::AwaitingRequest(request @ Request::None) = phase
            && has_watch(&frame)
        {
            let Header { sender: member, epoch, .. } = frame.header;
            *request = Request::Watch { member, epoch, keepalive_ms: keepalive_ms(&frame) };
            return Ok(());
        }
        // Without links, a frame that requests one is handled like any other.
        if self.has_links
            && let Phase::AwaitingRequest(request @ Request::None) = phase
            && let Some(Ok(LinkMessage::Open(_))) = LinkMessages::new(frame.body).next()
        {
            *request = Request::Link { epoch: frame.header.epoch, opening: frame.body.to_vec() };
            return Ok(());
        }
        self.on_stream_messages(phase, &frame, read)?;
        self.replay.record_stream_frame(&mut self.cx, &frame);
        self.cx.last_received = self.cx.now;
        self.cx.revoke_dismissal(frame.header.sender);
        Ok(())
    }

    /// Handles the messages after those of the handshake. Each is valid in some phases of the exchange only.
    fn on_stream_messages(
        &mut self,
        phase: &mut Phase,
        frame: &Frame<'_>,
        handshake_messages: usize,
    ) -> Result<(), JoinFailure> {
        let sender = frame.header.sender;
        let relay = match phase {
            Phase::AwaitingResponse { purpose: Purpose::Join { .. } | Purpose::Restore, .. } => {
                Relay::Suppress
            }
            _ => Relay::Forward,
        };
        let compares_channels = self.on_channel_records(frame, relay);
        for message in frame.messages().skip(handshake_messages) {
            let Ok(message) = message else { return self.reject(DropReason::Malformed) };
            match (message, &mut *phase) {
                // A sender with outdated claims receives all newer ones in this exchange, so it needs no correction.
                (Message::Claim(claim), _) => {
                    self.on_claim(sender, &claim, relay, Source::Relayed);
                }
                (Message::Register(register), _) => self.on_register(sender, &register, relay),
                (Message::Sync(_), Phase::AwaitingRequest(request @ Request::None)) => {
                    *request = Request::Records { sums: None, channels: None };
                }
                (Message::Want(want), Phase::AwaitingRequest(Request::Records { sums, .. })) => {
                    *sums = Some(want.sums().collect());
                }
                (Message::Ping(ping), Phase::AwaitingRequest(request @ Request::None)) => {
                    *request = Request::Ping(ping.nonce);
                    self.refutation.on_reached(&mut self.cx);
                    self.refutation.on_probed();
                    self.inbound.on_probe(self.cx.now, sender);
                }
                (
                    Message::Ack(ack),
                    Phase::AwaitingResponse { purpose: Purpose::Probe { target, nonce }, responder, .. },
                ) => {
                    if !self.detector.on_stream_ack(&mut self.cx, (*target, *nonce), sender, &ack) {
                        return self.reject(DropReason::UnexpectedAnswer);
                    }
                    *responder = Some(sender);
                }
                (
                    Message::Sync(_),
                    Phase::AwaitingResponse {
                        purpose:
                            Purpose::Join { .. }
                            | Purpose::Repair { .. }
                            | Purpose::Restore
                            | Purpose::HandOn { .. }
                            | Purpose::Pull
                            | Purpose::Leave { .. }
                            | Purpose::Suspicion { .. }
                            | Purpose::Channels { .. },
                        responder,
                        ..
                    },
                ) => *responder = Some(sender),
                _ => return self.reject(DropReason::OutOfPlace),
            }
        }
        if let Phase::AwaitingResponse { referrals, .. } = phase
            && !referrals.read(frame)
        {
            return self.reject(DropReason::Malformed);
        }
        if compares_channels {
            self.on_channel_frame(phase, frame);
        }
        Ok(())
    }

    fn reject<T>(&mut self, reason: DropReason) -> Result<T, JoinFailure> {
        self.cx.stats.drop(reason);
        Err(JoinFailure::BadAnswer)
    }

    #[cold]
    fn record_stream_source(&mut self, reason: DropReason, inbound: Option<&Inbound>) {
        if let Some(inbound) = inbound {
            self.cx.stats.record_source(reason, &inbound.host());
        }
    }
}
