//! Received datagrams: each frame is opened and checked, and each message is dispatched to the part that handles it.

use swim_codec::{
    Ack, Addr, Challenge, Claim, Frame, HEADER_LEN, Header, KeyId, KeyMismatch, MemberId, Message, Nonce,
    OpenError, Status,
};

use crate::event::Fact;
use crate::gossip::Relay;
use crate::members::row::{Precedence, Source};
use crate::node::Node;
use crate::node::channels::checksum_in;
use crate::node::commands::JournalInput;
use crate::replay::Verdict;
use crate::stats::DropReason;
use crate::transport::{Outgoing, Piggyback, PingPurpose, Recipient};
use crate::verify::Confirmed;

/// Interval at which a lasting key mismatch is reported, in nanoseconds: once a minute.
const MISMATCH_PERIOD: u64 = 60_000_000_000;

impl Node {
    pub(crate) fn on_datagram(&mut self, from: &Addr, datagram: &mut [u8]) {
        let len = datagram.len();
        self.cx.stats.received(len);
        if self.bad_tags.blocks(from, self.cx.now) {
            // Frames that seem to come from a member are still checked, because an attacker can forge the member's
            // address.
            let sender = Header::claimed_sender(datagram);
            if !sender.is_some_and(|sender| self.cx.table.is_at(sender, from)) {
                return self.cx.stats.drop(DropReason::TooManyForged);
            }
        }
        let is_paired = Header::is_of_pair(datagram);
        let frame = match self.open(datagram) {
            Ok(frame) => frame,
            Err(reason) => {
                if reason == DropReason::BadTag {
                    self.bad_tags.record(from, self.cx.now);
                }
                return self.cx.stats.record_source(reason, from);
            }
        };
        if self.cx.keyring.identity().is_some() && !self.admits(from, &frame, is_paired, len) {
            return;
        }
        let (local, sender) = (self.cx.id(), frame.header.sender);
        if sender == local {
            return self.verify.on_duplicate(&mut self.cx, from, &frame);
        }
        self.detector.on_datagram_from(&mut self.cx, sender);
        let may_act = is_paired || !self.cx.keyring.requires_identity();
        let verdict = if may_act {
            self.replay.check(&mut self.cx, from, &frame, len)
        } else {
            self.replay.reject_unpaired(&mut self.cx, from, &frame, len)
        };
        // A node that has just started has challenged few senders, and would miss all hints. A replayed hint does no
        // more harm than a forged one.
        if may_act && self.watches.has_connected {
            self.read_hint(&frame, matches!(verdict, Verdict::Accept));
        }
        match verdict {
            Verdict::Accept => {}
            Verdict::Drop => return,
            Verdict::Challenge(challenge) => {
                return self.on_challenge(Recipient::new(sender, from), &challenge, len);
            }
        }
        if is_paired {
            self.cx.keyring.set_mutual(sender, true);
        }
        self.cx.last_datagram = Some((sender, self.cx.now));
        self.cx.last_received = self.cx.now;
        self.cx.revoke_dismissal(sender);
        self.detector.last_round_trip = None;
        if self.has_links {
            self.keep_payloads(&frame);
        }
        let has_joined_here = self.sync.awaits_table().then(|| self.cx.is_live(sender));
        self.on_messages(from, &frame, len);
        if let Some(has_joined_here) = has_joined_here.filter(|_| self.sync.awaits_table()) {
            self.sync.on_found(&mut self.cx, sender, Some(from), has_joined_here);
        }
    }

    /// Handles the messages of a valid frame from a datagram of `len` bytes.
    #[inline]
    fn on_messages(&mut self, from: &Addr, frame: &Frame<'_>, len: usize) {
        let sender = frame.header.sender;
        let is_by_name = frame.header.destination == self.cx.id().destination();
        let (mut requests, mut has_corrected, mut source) = (Requests::default(), false, Source::Relayed);
        let mut has_registers = false;
        for message in frame.messages() {
            let Ok(message) = message else {
                self.cx.stats.drop(DropReason::Malformed);
                continue;
            };
            if !requests.is_first(&message) {
                self.cx.stats.drop(DropReason::OutOfPlace);
                continue;
            }
            match message {
                Message::Ping(ping) => {
                    if is_by_name {
                        self.on_known_to(sender, from, ping.nonce);
                    }
                    let to = Recipient::new(sender, from);
                    self.sync.on_unknown_pinger(&mut self.cx, &to);
                    self.cx.send(Outgoing::Ack { to, nonce: ping.nonce, request_len: frame.body.len() });
                    self.sync.on_fingerprint(&mut self.cx, sender, ping.fingerprint.get());
                }
                Message::Ack(ack) => {
                    self.replay.record_response(frame);
                    source = self.on_ack(frame, &ack);
                    self.sync.on_fingerprint(&mut self.cx, sender, ack.fingerprint.get());
                }
                Message::Coordinate(coordinate) => {
                    self.detector.on_coordinate(&mut self.cx, sender, &coordinate);
                }
                Message::PingReq(ping_req) => {
                    self.detector.on_ping_req(&mut self.cx, Recipient::new(sender, from), &ping_req);
                }
                Message::Nack(nack) => {
                    self.replay.record_response(frame);
                    self.detector.on_nack(&mut self.cx, sender, &nack);
                }
                Message::Claim(claim) => {
                    // Only an ack confirms a leave at once.
                    if claim.status == Status::Left && !matches!(source, Source::Relayed) {
                        self.merge_last_tags(frame, claim.name);
                    }
                    let outdated = self.on_claim(sender, &claim, Relay::Forward, source);
                    // One correction for each datagram, so that the response has few datagrams, too.
                    if let Some(about) = outdated.filter(|_| !has_corrected) {
                        has_corrected = true;
                        let to = Recipient::new(sender, from);
                        if self.cx.piggyback_for(&to) == Piggyback::Allowed {
                            self.cx.send(Outgoing::Correction { to, about });
                        }
                    }
                }
                Message::Register(_) => has_registers = true,
                Message::Digest(digest) => {
                    self.sync.on_digest(&mut self.cx, &Recipient::new(sender, from), &digest);
                }
                Message::Want(want) => {
                    self.sync.on_want(&mut self.cx, &Recipient::new(sender, from), &want);
                }
                Message::Challenge(challenge) => {
                    self.replay.record_response(frame);
                    self.on_challenge(Recipient::new(sender, from), &challenge, len);
                }
                // Replay protection has verified it.
                Message::Echo(_) => {}
                Message::Sync(_) => self.cx.stats.drop(DropReason::OutOfPlace),
            }
        }
        if self.on_channel_records(frame, Relay::Forward) {
            self.on_channel_datagram(frame);
        }
        // After the claims, because the registers of a new member can precede the claim that introduces it.
        if has_registers {
            for message in frame.messages() {
                if let Ok(Message::Register(register)) = message {
                    self.on_register(frame.header.sender, &register, Relay::Forward);
                }
            }
        }
    }

    pub(super) fn on_register(
        &mut self,
        sender: MemberId,
        register: &swim_codec::Register<'_>,
        relay: Relay,
    ) {
        if let Some(owner) = self.refutation.on_register(&mut self.cx, sender, register, relay) {
            self.sync.on_full_owner(&mut self.cx, owner);
        }
    }

    /// Handles an ack by the purpose of its ping. Returns how trustworthy the sender's following claims about itself
    /// are.
    fn on_ack(&mut self, frame: &Frame<'_>, ack: &Ack) -> Source {
        let (cx, nonce, sender) = (&mut self.cx, ack.nonce, frame.header.sender);
        let purpose = PingPurpose::of(nonce);
        let is_expected = match purpose {
            Some(PingPurpose::Probe) => {
                let is_expected = self.detector.on_probe_ack(cx, sender, nonce);
                if is_expected {
                    self.refutation.on_probe_ack(cx);
                }
                is_expected
            }
            Some(PingPurpose::FinalProbe) => self.detector.on_final_probe_ack(cx, sender, nonce),
            Some(PingPurpose::Relay) => self.detector.on_relayed_ack(cx, sender, nonce),
            Some(PingPurpose::Check) => return self.on_check_ack(frame, nonce),
            Some(PingPurpose::Poll) => self.verify.poll.record_ack(sender, nonce),
            Some(PingPurpose::Reconnect) => self.sync.on_reconnect_ack(cx, sender, nonce, checksum_in(frame)),
            Some(PingPurpose::Hello) => self.replay.on_hello_ack(cx, sender, nonce),
            Some(PingPurpose::Exit) => self.detector.on_exit_ack(cx, nonce),
            None => false,
        };
        if !is_expected {
            self.cx.stats.drop(DropReason::UnexpectedAnswer);
            return Source::Relayed;
        }
        self.detector.on_zone_ack(&mut self.cx, sender);
        match purpose {
            Some(PingPurpose::Probe | PingPurpose::FinalProbe | PingPurpose::Relay) => {
                Source::AckedAtKnownAddr
            }
            _ => Source::Acked,
        }
    }

    /// Handles the ack of a member that was asked to confirm a claim about itself.
    fn on_check_ack(&mut self, frame: &Frame<'_>, nonce: Nonce) -> Source {
        let Header { sender, epoch, .. } = frame.header;
        let row = self.cx.table.find_id(sender).and_then(|index| self.cx.table.get(index));
        let is_new_own_claim = |claim: &Claim<'_>| {
            row.is_some_and(|row| row.name.as_str() == claim.name && Precedence::of(claim) > row.precedence())
        };
        let has_own_claim = frame
            .messages()
            .any(|message| matches!(message, Ok(Message::Claim(claim)) if is_new_own_claim(&claim)));
        let Some(confirmed) = self.verify.on_check_ack(&mut self.cx, sender, nonce, has_own_claim) else {
            self.cx.stats.drop(DropReason::UnexpectedAnswer);
            return Source::Relayed;
        };
        self.detector.on_zone_ack(&mut self.cx, sender);
        match confirmed {
            Confirmed::Epoch(claim) => {
                // A member that responds at a former address, too, states the one that it has now.
                let own = frame.messages().find_map(|message| match message {
                    Ok(Message::Claim(own)) if own.name == claim.name.as_str() && own.epoch == epoch => {
                        Some(own)
                    }
                    _ => None,
                });
                match own.filter(|_| self.cx.table.is_at(sender, &claim.addr)) {
                    Some(own) => self.on_claim(sender, &own, claim.relay, Source::ConfirmedAtKnownAddr),
                    None => self.on_claim(sender, &claim.confirmed(epoch), claim.relay, Source::Confirmed),
                };
                Source::Acked
            }
            Confirmed::Nothing => Source::ConfirmedAtKnownAddr,
        }
    }

    #[cold]
    fn on_challenge(&mut self, from: Recipient, challenge: &Challenge, len: usize) {
        self.detector.on_challenge(from.id, challenge.nonce, self.cx.now);
        self.verify.on_challenge(from.id, challenge.nonce);
        self.replay.on_challenge(&mut self.cx, from, challenge, len);
    }

    /// Handles a ping by this node's name: the member knows this node.
    fn on_known_to(&mut self, member: MemberId, from: &Addr, nonce: Nonce) {
        self.refutation.on_reached(&mut self.cx);
        // Other pings are also sent to the former address of a member that counts as dead.
        if let Some(PingPurpose::Probe | PingPurpose::FinalProbe | PingPurpose::Relay) =
            PingPurpose::of(nonce)
        {
            self.refutation.on_probed();
            self.inbound.on_probe(self.cx.now, member);
            self.watches.on_probed(&self.cx, member, from);
        }
        self.verify.on_known_to(member, self.cx.now);
    }
}

// Opening frames.
impl Node {
    /// Opens a frame for this node. Other frames are counted, and the reason is returned.
    #[inline(always)]
    pub(crate) fn open<'a>(&mut self, bytes: &'a mut [u8]) -> Result<Frame<'a>, DropReason> {
        let header = bytes.first_chunk::<HEADER_LEN>().copied();
        let reason = match self.cx.keyring.open(self.cx.cluster, bytes) {
            Ok(frame) => match self.misdirection(&frame.header) {
                None => return Ok(frame),
                Some(reason) => reason,
            },
            Err(error) => self.on_open_error(error, header.as_ref()),
        };
        self.cx.stats.drop(reason);
        Err(reason)
    }

    /// Returns why a frame that cannot be opened is dropped. Another cluster or key is also reported.
    #[cold]
    fn on_open_error(&mut self, error: OpenError, header: Option<&[u8; HEADER_LEN]>) -> DropReason {
        // The address may have belonged to a departed member that others still try to reach.
        let destination = header.and_then(|header| Header::claimed_destination(header));
        let is_for_another = destination.is_some_and(|destination| !destination.accepts(self.cx.id()));
        if is_for_another && error != OpenError::BadTag {
            return DropReason::WrongDestination;
        }
        // A frame of a pair is recognised even if this node has no identity itself.
        if error == OpenError::UnknownSeal && header.is_some_and(|header| Header::is_of_pair(header)) {
            return DropReason::Unmet;
        }
        if let Some(mismatch) = header.and_then(|header| KeyMismatch::of(error, header)) {
            self.report_mismatch(mismatch);
        }
        match error {
            OpenError::TooShort => DropReason::TooShort,
            OpenError::BadMagic => DropReason::BadMagic,
            OpenError::UnknownVersion | OpenError::UnknownSeal => DropReason::UnknownVersion,
            OpenError::ForeignCluster => DropReason::ForeignCluster,
            OpenError::PlainRefused => DropReason::PlainRefused,
            OpenError::SealedRefused => DropReason::SealedRefused,
            OpenError::UnknownKey(_) => DropReason::UnknownKey,
            OpenError::BadTag => DropReason::BadTag,
            _ => DropReason::Malformed,
        }
    }

    /// Returns why a valid frame is not for this node, or `None` if it is.
    fn misdirection(&self, header: &Header) -> Option<DropReason> {
        let local = self.cx.id();
        if header.sender == local && self.cx.headers.has_assigned(header) {
            Some(DropReason::LoopedBack)
        } else if header.sender == local && header.destination != local.destination() {
            Some(DropReason::OwnFrame)
        } else {
            (!header.destination.accepts(local)).then_some(DropReason::WrongDestination)
        }
    }

    /// Handles a key mismatch on a link. Replaying a journal calls this, because the link itself is not recorded.
    pub(crate) fn on_key_mismatch(&mut self, sender: MemberId, key: Option<KeyId>) {
        self.report_mismatch(KeyMismatch { sender, key });
    }

    /// Reports a known member with another key. Unknown senders may have any.
    #[cold]
    fn report_mismatch(&mut self, mismatch: KeyMismatch) {
        let sender = self.cx.table.find_id(mismatch.sender).and_then(|index| self.cx.table.get(index));
        let Some(member) = sender.filter(|row| row.is_live()).map(|row| row.name.clone()) else { return };
        if self.mismatches.should_report(self.cx.now.as_nanos(), MISMATCH_PERIOD, mismatch) {
            let KeyMismatch { sender, key } = mismatch;
            self.record(self.cx.now, &JournalInput::KeyMismatch { sender, key });
            self.cx.events.push(Fact::KeyMismatch { member, key });
        }
    }
}

/// Kinds of requests in a datagram, as a bit set. A correct node sends at most one of each kind, so only the first is
/// answered.
#[derive(Default)]
struct Requests(u8);

impl Requests {
    /// Returns `false` for another request of the same kind.
    fn is_first(&mut self, message: &Message<'_>) -> bool {
        let kind = match message {
            Message::Ping(_) => 1,
            Message::PingReq(_) => 2,
            Message::Challenge(_) => 4,
            Message::Digest(_) => 8,
            Message::Want(_) => 16,
            Message::Ack(_)
            | Message::Nack(_)
            | Message::Claim(_)
            | Message::Register(_)
            | Message::Echo(_)
            | Message::Sync(_)
            | Message::Coordinate(_) => return true,
        };
        let is_first = self.0 & kind == 0;
        self.0 |= kind;
        is_first
    }
}
