//! Composing datagrams and writes. The content is chosen when the driver asks for it, so it is up to date.

use alloc::boxed::Box;
use alloc::vec::Vec;

use swim_codec::{
    Ack, Addr, Buckets, ChannelMessage, Claim, Digest, Echo, Fingerprint, FrameWriter, Header, Keyring,
    LinkMessage, LinkOpen, Message, Nack, Nonce, Ping, PingReq, Proof, State, WatchMessage,
};

use crate::channels::Channels;
use crate::context::{Context, Lifecycle, all_bans, own_certificate};
use crate::gossip::{Contents, Weight};
use crate::machine::{StreamId, Transmit};
use crate::members::channels::RecordIndex;
use crate::members::registers::message_of;
use crate::members::row::{Belief, claim_of};
use crate::members::{MemberIndex, Table};
use crate::node::Node;
use crate::stats::add;
use crate::transport::exchange::{AboutChannels, WRITE_CAPACITY, WRITE_MAX};
use crate::transport::{Outgoing, Piggyback, PingPurpose, Query, Recipient, Transfer, write_records};

/// Key that seals a datagram, if members have identities. Without identities, it is always the cluster key.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SealKey {
    /// The key of the pair, if both members have shown their certificates.
    Pair,
    /// The cluster key, in response to a frame that was sealed with it.
    Cluster,
    /// The cluster key, and this node's certificate is always included: the recipient may not know it.
    ClusterWithCertificate,
}

impl Node {
    pub(crate) fn next_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        loop {
            buf.clear();
            let outgoing = self.cx.outbox.pop()?;
            if let Some(transmit) = self.compose(outgoing, buf) {
                return Some(transmit);
            }
        }
    }

    /// Returns `None` if there is nothing left to send, because the member was forgotten or all updates were sent.
    fn compose(&mut self, outgoing: Outgoing, buf: &mut Vec<u8>) -> Option<Transmit> {
        match outgoing {
            Outgoing::Ping { to, nonce, piggyback } => {
                let to = self.cx.recipient(to)?;
                self.write_ping(to, nonce, Query::Ping, piggyback, buf)
            }
            Outgoing::PingWithClusterKey { to, nonce } => {
                let to = self.cx.recipient(to)?;
                let ping = self.replay.ping(&mut self.cx, &to, nonce, Query::Ping);
                let key = SealKey::ClusterWithCertificate;
                self.write_datagram(key, to, Piggyback::Allowed, buf, |_, frame| frame.push(&ping))
            }
            Outgoing::PaddedPing { to, nonce, belief } => {
                let recipient = self.cx.recipient(to)?;
                let ping = self.replay.ping(&mut self.cx, &recipient, nonce, Query::Ping);
                let key = self.request_key(&recipient);
                self.write_datagram(key, recipient, Piggyback::Forbidden, buf, |table, frame| {
                    let (Some(row), true) = (table.row(to), frame.push(&ping)) else { return false };
                    let (mark, before) = (frame.mark(), frame.remaining());
                    let _fits = frame.push(&claim_about(row.name().as_str(), &belief));
                    let claim_len = before - frame.remaining();
                    frame.rollback(mark);
                    // The padding consists of claims about this node. The claim itself would make the recipient look
                    // for another node with its name.
                    let padding = Message::Claim(claim_of(&table.local()));
                    while before - frame.remaining() < claim_len && frame.push(&padding) {}
                    true
                })
            }
            Outgoing::PingAddr { to, nonce } => {
                let mut ping = self.replay.ping(&mut self.cx, &to, nonce, Query::Ping);
                if to.id == self.cx.id()
                    && let Message::Ping(Ping { fingerprint, .. }) = &mut ping
                {
                    // Two nodes with one name do not compare tables. So this ping identifies its sender instead.
                    *fingerprint = self.cx.table.addr_fingerprint();
                }
                self.write_datagram(self.request_key(&to), to, Piggyback::Forbidden, buf, |_, frame| {
                    frame.push(&ping)
                })
            }
            Outgoing::PingReq { to, target, nonce } => {
                let (to, ping_req) = (self.cx.recipient(to)?, Message::PingReq(PingReq { nonce, target }));
                self.replay.record_query(&mut self.cx, nonce, &to.addr, Query::PingReq { target });
                let key = self.request_key(&to);
                self.write_datagram(key, to, Piggyback::Allowed, buf, |_, frame| frame.push(&ping_req))
            }
            Outgoing::Ack { to, nonce, request_len } => {
                let fingerprint = Fingerprint::from_u64(self.cx.fingerprint_for(to.id));
                let (piggyback, ack) = (self.cx.piggyback_for(&to), Message::Ack(Ack { nonce, fingerprint }));
                let has_coordinate =
                    piggyback == Piggyback::Allowed && !Channels::omits_coordinate(&mut self.cx);
                let coordinate = has_coordinate.then(|| Message::Coordinate(self.coordinate()));
                // A member that checks a claim about this node also needs this node's claim. Its ping may come from
                // another address than the advertised one.
                let is_check = PingPurpose::of(nonce) == Some(PingPurpose::Check);
                let len_max = if piggyback == Piggyback::Allowed { usize::MAX } else { request_len };
                // Any ack can confirm a leave, also that of a regular probe.
                let last_values = if piggyback == Piggyback::Allowed && self.cx.is_leaving() {
                    self.recent_tags.for_ack(&self.cx)
                } else {
                    Vec::new()
                };
                // A node that joins by datagrams learns from it whether it has all state channels.
                let has_checksum = PingPurpose::of(nonce) == Some(PingPurpose::Reconnect)
                    && piggyback == Piggyback::Allowed
                    && !self.cx.is_leaving()
                    && !self.cx.channels.is_empty();
                let checksum = has_checksum.then(|| ChannelMessage::Checksum(self.cx.channels.checksum()));
                self.write_datagram(SealKey::Pair, to, piggyback, buf, |table, frame| {
                    let empty = frame.remaining();
                    let fits = frame.push(&ack);
                    let _fits = checksum.is_some_and(|checksum| frame.push_channel(&checksum));
                    if is_check {
                        let before = frame.mark();
                        let _fits = frame.push(&Message::Claim(claim_of(&table.local())));
                        if empty - frame.remaining() > len_max {
                            frame.rollback(before);
                        }
                    }
                    for message in last_values.iter().filter_map(|register| message_of(register, table)) {
                        let _fits = frame.push(&Message::Register(message));
                    }
                    // The ack is useful without the coordinate, which is a separate message, so that older nodes skip
                    // it.
                    let _fits = coordinate.is_some_and(|coordinate| frame.push(&coordinate));
                    fits
                })
            }
            Outgoing::Nack { to, nonce } => {
                let (piggyback, nack) = (self.cx.piggyback_for(&to), Message::Nack(Nack { nonce }));
                self.write_datagram(SealKey::Pair, to, piggyback, buf, |_, frame| frame.push(&nack))
            }
            Outgoing::Gossip { to, weight } => {
                if let Lifecycle::Leaving { announced, .. } = &mut self.cx.lifecycle {
                    *announced = true;
                }
                let to = self.cx.recipient(to)?;
                let transmit = if self.replay.is_accepted_by(&self.cx, to.id) {
                    self.write_weighted(SealKey::Pair, to, Piggyback::Allowed, weight, buf, |_, _| true)?
                } else {
                    self.write_hello(to.addr, None, buf)?
                };
                add(&mut self.cx.stats.gossip_sent, 1);
                Some(transmit)
            }
            Outgoing::Introduction { to, about } if self.cx.keyring.seals() => {
                self.write_hello(to.addr, Some(about), buf)
            }
            Outgoing::Introduction { to, about } | Outgoing::Correction { to, about } => {
                self.write_datagram(SealKey::Pair, to, Piggyback::Forbidden, buf, |table, frame| {
                    table.get(about).is_some_and(|row| frame.push(&Message::Claim(claim_of(&row))))
                })
            }
            Outgoing::Challenge { to, challenge, len } => {
                let challenge = Message::Challenge(challenge);
                let piggyback = Piggyback::MaxLen(len);
                self.write_datagram(SealKey::Cluster, to, piggyback, buf, |_, frame| frame.push(&challenge))
            }
            Outgoing::Echo { to, cookie, request, piggyback } => {
                let fingerprint = Fingerprint::from_u64(self.cx.fingerprint_for(to.id));
                self.write_datagram(SealKey::Pair, to, piggyback, buf, |table, frame| {
                    let fits = frame.push(&Message::Echo(Echo { cookie }));
                    let _fits =
                        request.is_some_and(|(nonce, query)| query.write(nonce, fingerprint, table, frame));
                    // The peer may know a later epoch of this node's name at another address. Then it accepts only
                    // responses to its challenges.
                    let _fits = piggyback != Piggyback::Forbidden
                        && frame.push(&Message::Claim(claim_of(&table.local())));
                    fits
                })
            }
            Outgoing::ClaimAboutRecipient { to, belief, nonce } => {
                let recipient = self.cx.recipient(to)?;
                let ping = nonce.map(|nonce| self.replay.ping(&mut self.cx, &recipient, nonce, Query::Ping));
                let key = self.request_key(&recipient);
                // It spares a leaving member the stream with which it would hand on its records.
                let checksum = (belief.status.state() == State::Left && !self.cx.channels.is_empty())
                    .then(|| self.cx.channels.checksum());
                let is_running = !self.cx.is_leaving();
                self.write_datagram(key, recipient, Piggyback::Forbidden, buf, |table, frame| {
                    let Some(row) = table.row(to) else { return false };
                    let claim = claim_about(row.name().as_str(), &belief);
                    let fits = ping.is_none_or(|ping| frame.push(&ping)) && frame.push(&claim);
                    if let Some(sum) = checksum.filter(|_| is_running) {
                        let _fits = frame.push_channel(&ChannelMessage::Checksum(sum));
                    }
                    fits
                })
            }
            Outgoing::Register { to, register } => {
                let to = self.cx.recipient(to)?;
                self.write_datagram(SealKey::Pair, to, Piggyback::Forbidden, buf, |table, frame| {
                    message_of(&register, table)
                        .is_some_and(|message| frame.push(&Message::Register(message)))
                })
            }
            Outgoing::Digest { to } => {
                let to = self.cx.recipient(to)?;
                let transmit =
                    self.write_datagram(SealKey::Pair, to, Piggyback::Allowed, buf, |table, frame| {
                        let sums = table.buckets().sums(Buckets::ALL);
                        frame.push(&Message::Digest(Digest { sums: sums.bytes() }))
                    })?;
                add(&mut self.cx.stats.digests_sent, 1);
                Some(transmit)
            }
            Outgoing::FirstDigest { to } => {
                let transmit =
                    self.write_datagram(SealKey::Pair, to, Piggyback::Forbidden, buf, |table, frame| {
                        let sums = table.buckets().sums(Buckets::ALL);
                        frame.push(&Message::Claim(claim_of(&table.local())))
                            && frame.push(&Message::Digest(Digest { sums: sums.bytes() }))
                    })?;
                add(&mut self.cx.stats.digests_sent, 1);
                Some(transmit)
            }
            Outgoing::Bans { to } => {
                let mut proofs = all_bans(&self.cx.keyring);
                // If not all fit, other ones come first next time.
                let first = self.cx.rng.below(proofs.len().max(1));
                proofs.rotate_left(first);
                self.write_datagram(SealKey::Pair, to, Piggyback::Forbidden, buf, |_, frame| {
                    proofs.iter().filter(|proof| frame.push_proof(proof)).count() > 0
                })
            }
            Outgoing::BanOfRecipient { to, ban, len } => {
                let ban = Proof::Ban(*ban);
                let piggyback = Piggyback::MaxLen(len);
                self.write_datagram(SealKey::Cluster, to, piggyback, buf, |_, frame| frame.push_proof(&ban))
            }
            Outgoing::Records(transfer) => self.write_transfer(transfer, buf),
            Outgoing::ChannelDigest { to } => {
                self.write_without_gossip(to, buf, |content, frame| content.channels.write_digest(frame))
            }
            Outgoing::ChannelRecords { to, records, datagrams_left } => {
                self.write_channel_records(to, records, datagrams_left, buf)
            }
            Outgoing::Payload { to, payload } => {
                let to = self.cx.recipient(to)?;
                self.write_datagram(SealKey::Pair, to, Piggyback::Allowed, buf, |_, frame| {
                    frame.push_payload(&[&payload])
                })
            }
            Outgoing::Hint { to, member, epoch } => {
                let to = self.cx.recipient(to)?;
                // A member that does not know this node challenges the ping, and the echo repeats the hint.
                let (to, ping) = if self.replay.is_accepted_by(&self.cx, to.id) {
                    (to, None)
                } else {
                    let (to, nonce) =
                        (Recipient::unknown(to.addr), PingPurpose::Hello.nonce(&mut self.cx.rng));
                    let ping = self.replay.ping(&mut self.cx, &to, nonce, Query::Hint { member, epoch });
                    (to, Some(ping))
                };
                self.write_datagram(self.request_key(&to), to, Piggyback::Forbidden, buf, |_, frame| {
                    ping.is_none_or(|ping| frame.push(&ping))
                        && frame.push_watch(WatchMessage::Exit { member, epoch })
                })
            }
            Outgoing::Keepalive { stream, interval_ms } => {
                self.write_on_watch(stream, WatchMessage::Keepalive { interval_ms }, buf)
            }
            Outgoing::Unwatch { stream } => self.write_on_watch(stream, WatchMessage::Unwatch, buf),
            Outgoing::Connect { stream, to } => Some(Transmit::Connect { stream, to }),
            Outgoing::Write { stream } => self.write_stream(stream, buf),
            Outgoing::Finish { stream } => Some(Transmit::Finish { stream }),
            Outgoing::Abort { stream, .. } => Some(Transmit::Abort { stream }),
        }
    }

    fn write_on_watch(
        &mut self,
        stream: StreamId,
        message: WatchMessage,
        buf: &mut Vec<u8>,
    ) -> Option<Transmit> {
        let header = self.cx.headers.next(self.watches.peer(stream)?.destination())?;
        let mut frame = self.cx.keyring.stream_frame(&header, WRITE_MAX, buf);
        frame.push_watch(message).then_some(())?;
        frame.seal();
        Some(Transmit::Write { stream })
    }

    /// Writes a ping that introduces this node. It does not name its destination, because a ping by name tells a node
    /// that its name is known.
    fn write_hello(&mut self, addr: Addr, about: Option<MemberIndex>, buf: &mut Vec<u8>) -> Option<Transmit> {
        let nonce = PingPurpose::Hello.nonce(&mut self.cx.rng);
        self.write_ping(Recipient::unknown(addr), nonce, Query::Hello { about }, Piggyback::Forbidden, buf)
    }

    fn write_ping(
        &mut self,
        to: Recipient,
        nonce: Nonce,
        query: Query,
        piggyback: Piggyback,
        buf: &mut Vec<u8>,
    ) -> Option<Transmit> {
        let ping = self.replay.ping(&mut self.cx, &to, nonce, query);
        // The checksum of a leaving node would confirm writes.
        let checksum = if piggyback == Piggyback::Allowed && !self.cx.is_leaving() {
            self.channels.checksum_for_ping(&mut self.cx)
        } else {
            None
        };
        self.write_datagram(self.request_key(&to), to, piggyback, buf, |_, frame| {
            let fits = frame.push(&ping);
            let _fits = checksum.is_some_and(|sum| frame.push_channel(&ChannelMessage::Checksum(sum)));
            fits
        })
    }

    fn request_key(&self, to: &Recipient) -> SealKey {
        if self.replay.is_accepted_by(&self.cx, to.id) {
            SealKey::Pair
        } else {
            SealKey::ClusterWithCertificate
        }
    }

    /// Writes a datagram: the messages of `write`, a claim that the recipient has to refute or confirm, and as much
    /// gossip as fits. Returns `None` if `write` has nothing to send.
    fn write_datagram(
        &mut self,
        key: SealKey,
        to: Recipient,
        piggyback: Piggyback,
        buf: &mut Vec<u8>,
        write: impl FnOnce(&Table, &mut FrameWriter<'_>) -> bool,
    ) -> Option<Transmit> {
        self.write_weighted(key, to, piggyback, 1, buf, write)
    }

    /// Like [`write_datagram`](Self::write_datagram), for gossip that counts as sent `weight` times.
    fn write_weighted(
        &mut self,
        key: SealKey,
        to: Recipient,
        piggyback: Piggyback,
        weight: u8,
        buf: &mut Vec<u8>,
        write: impl FnOnce(&Table, &mut FrameWriter<'_>) -> bool,
    ) -> Option<Transmit> {
        let header = self.cx.headers.next(to.id.destination())?;
        let is_paired = key == SealKey::Pair && self.cx.keyring.is_mutual(to.id);
        let certificate = if !is_paired && self.cx.keyring.identity().is_some() {
            self.certificate_for(key, &to)
        } else {
            None
        };
        let is_accepted = self.replay.is_accepted_by(&self.cx, to.id);
        let may_be_suspect = self.detector.has_suspects() || !self.cx.table.departed().is_empty();
        let is_leaving = self.cx.is_leaving();
        let limit = usize::from(self.cx.config.datagram_limit);
        let limit = if let Piggyback::MaxLen(len) = piggyback { limit.min(len) } else { limit };
        let mut frame = if is_paired {
            self.cx.keyring.frame_to(to.id, &header, limit, buf)
        } else {
            self.cx.keyring.frame(&header, limit, buf)
        };
        write(&self.cx.table, &mut frame).then_some(())?;
        if let Some(certificate) = certificate {
            let _fits = frame.push_proof(&certificate);
        }
        if is_paired && piggyback == Piggyback::Allowed {
            self.cx.gossip.proofs.fill(&mut frame);
        }
        if piggyback == Piggyback::Allowed && !frame.is_empty() {
            self.cx.switches.push_reserved_message(&mut frame);
        }
        if piggyback == Piggyback::Allowed && is_accepted {
            // The recipient would ask this node to confirm its leave.
            let _fits = is_leaving && frame.push(&Message::Claim(claim_of(&self.cx.table.local())));
            // A member that counts as suspect or dead is notified first, so that it can refute at once (the buddy
            // system of Lifeguard §IV-C). If the claim does not fit, the next datagram contains it.
            let recipient = if may_be_suspect { self.cx.table.find_id(to.id) } else { None };
            let suspect = recipient
                .and_then(|member| Some((member, self.cx.table.get(member)?)))
                .filter(|(_, row)| row.state() != State::Alive);
            let included = suspect
                .filter(|(_, row)| frame.push(&Message::Claim(claim_of(row))))
                .map(|(member, _)| member);
            // Gossip to dead members does not count as sent. Gossip to suspects does: if only suspects are left, an
            // update would otherwise stay at the head of the queue forever.
            let weight = match weight {
                _ if suspect.is_some_and(|(_, row)| !row.is_live()) => Weight::Nothing,
                0 => Weight::Early,
                times => Weight::Times(times),
            };
            let has_all = self.cx.gossip.fill(
                &mut self.cx.table,
                Contents { registers: &self.cx.registers, channels: &self.cx.channels, now: self.cx.now },
                &self.cx.config,
                included,
                weight,
                &mut frame,
            );
            if !has_all {
                self.cx.pace.on_overflow();
            }
        }
        if frame.is_empty() {
            return None;
        }
        frame.seal();
        self.cx.record_datagram_sent(to.id, buf.len());
        Some(Transmit::Datagram { to: to.addr })
    }

    /// Returns this node's certificate if the recipient may not know it. A response includes it only if the request had
    /// one.
    #[cold]
    fn certificate_for(&self, key: SealKey, to: &Recipient) -> Option<Box<Proof>> {
        let is_needed = key == SealKey::ClusterWithCertificate || self.cx.keyring.has_certificate(to.id);
        if is_needed { own_certificate(&self.cx.keyring).map(Box::new) } else { None }
    }

    /// Writes the next datagram of a transfer. The want comes last: by then the receiver has merged the records, and
    /// its response contains only what it still knows better. Usually one side is behind, and a difference costs one
    /// bucket in one direction.
    fn write_transfer(&mut self, mut transfer: Transfer, buf: &mut Vec<u8>) -> Option<Transmit> {
        let row = self.cx.table.get(transfer.to)?;
        let (addr, id) = (row.addr(), row.id);
        transfer.datagrams_left = transfer.datagrams_left.checked_sub(1)?;
        let header = self.cx.headers.next(id.destination())?;
        let Context { keyring, table, registers, config, .. } = &mut self.cx;
        let limit = usize::from(config.datagram_limit);
        let mut frame = if keyring.is_mutual(id) {
            keyring.frame_to(id, &header, limit, buf)
        } else {
            keyring.frame(&header, limit, buf)
        };
        let (count, is_complete) = transfer.fill(table, registers, &mut frame);
        let is_empty = frame.is_empty();
        frame.seal();
        if is_empty {
            return None;
        }
        if !is_complete {
            self.cx.outbox.push_front(Outgoing::Records(transfer));
        }
        add(&mut self.cx.stats.records_sent, count);
        self.cx.record_datagram_sent(id, buf.len());
        Some(Transmit::Datagram { to: addr })
    }

    /// Writes the next datagram of a response to a digest of state channels.
    fn write_channel_records(
        &mut self,
        to: MemberIndex,
        mut records: Vec<RecordIndex>,
        datagrams_left: u8,
        buf: &mut Vec<u8>,
    ) -> Option<Transmit> {
        let datagrams_left = datagrams_left.checked_sub(1)?;
        let transmit = self.write_without_gossip(to, buf, |content, frame| {
            if datagrams_left == 0 {
                return frame.push_channel(&ChannelMessage::More);
            }
            content.channels.write_records(&mut records, content.now, frame);
            !frame.is_empty()
        })?;
        if !records.is_empty() && datagrams_left > 0 {
            self.cx.outbox.push_front(Outgoing::ChannelRecords { to, records, datagrams_left });
        }
        Some(transmit)
    }

    /// Writes a datagram to the known address of a member, with the messages of `write` and no gossip.
    fn write_without_gossip(
        &mut self,
        to: MemberIndex,
        buf: &mut Vec<u8>,
        write: impl FnOnce(Contents<'_>, &mut FrameWriter<'_>) -> bool,
    ) -> Option<Transmit> {
        let Recipient { addr, id } = self.cx.recipient(to)?;
        let header = self.cx.headers.next(id.destination())?;
        let is_leaving = self.cx.is_leaving();
        let Context { keyring, table, registers, channels, config, now, .. } = &mut self.cx;
        let limit = usize::from(config.datagram_limit);
        let mut frame = if keyring.is_mutual(id) {
            keyring.frame_to(id, &header, limit, buf)
        } else {
            keyring.frame(&header, limit, buf)
        };
        // Its records would otherwise confirm writes.
        let _fits = is_leaving && frame.push(&Message::Claim(claim_of(&table.local())));
        write(Contents { registers, channels, now: *now }, &mut frame).then_some(())?;
        frame.seal();
        self.cx.record_datagram_sent(id, buf.len());
        Some(Transmit::Datagram { to: addr })
    }

    /// Writes the next frame of a stream: a part of the handshake, the request or response, and as many records as fit.
    fn write_stream(&mut self, stream: StreamId, buf: &mut Vec<u8>) -> Option<Transmit> {
        let slot = self.cx.exchanges.find(stream)?;
        let offer = self.watches.offer(&self.cx);
        let shows_leave = self.cx.is_leaving() && !self.cx.channels.is_empty();
        let Context { keyring, table, registers, channels, exchanges, stats, headers, switches, now, .. } =
            &mut self.cx;
        let exchange = exchanges.get_mut(slot)?;
        let (peer, destination) = (exchange.handshake.peer(), exchange.destination());
        let is_opening = exchange.writing().is_some_and(|writing| !writing.has_opened);
        let paired_with = peer.filter(|_| exchange.handshake.is_paired);
        // A buffer that grows in steps would need three times as much memory for a moment.
        buf.reserve(WRITE_CAPACITY);
        if paired_with.is_some() && is_opening && exchange.inbound.is_none() {
            write_certificate(keyring, &headers.next(destination)?, buf);
        }
        let certificate = if exchange.writing().is_none() { own_certificate(keyring) } else { None };
        let bans = if paired_with.is_some() && is_opening { all_bans(keyring) } else { Vec::new() };
        let header = headers.next(destination)?;
        let mut frame = match paired_with {
            Some(peer) => keyring.stream_frame_to(peer, &header, WRITE_MAX, buf),
            None => keyring.stream_frame(&header, WRITE_MAX, buf),
        };
        switches.push_reserved_message(&mut frame);
        if let Some(writing) = exchange.writing() {
            let (opening, about_channels) = (writing.opening, writing.about_channels);
            writing.has_opened = true;
            if is_opening {
                exchange.handshake.write(&mut frame).then_some(())?;
                opening.write(table, &mut frame).then_some(())?;
                let _fits = match about_channels {
                    Some(AboutChannels::Digest) => channels.write_digest(&mut frame),
                    Some(AboutChannels::Checksum) => {
                        frame.push_channel(&ChannelMessage::Checksum(channels.checksum()))
                    }
                    None => true,
                };
                // Before any record, which would otherwise confirm a write.
                let _fits = shows_leave && frame.push(&Message::Claim(claim_of(&table.local())));
                exchange.writing()?.referrals.write(&mut frame);
                let _fit = bans.iter().all(|ban| frame.push_proof(ban));
            }
            let writing = exchange.writing()?;
            channels.write_records(&mut writing.channels, *now, &mut frame);
            if writing.channels.is_empty() {
                add(
                    &mut stats.records_sent,
                    write_records(table, registers, peer, &mut writing.walk, &mut frame),
                );
            }
            switches.push_reserved_message(&mut frame);
        } else {
            exchange.handshake.write(&mut frame).then_some(())?;
            let _fits = certificate.is_some_and(|certificate| frame.push_proof(&certificate));
            // The dialer of a link then waits until this node has accepted it.
            let _fits = self.has_links && frame.push_link(LinkMessage::Open(LinkOpen::new(0, 0)));
            let _fits = offer.iter().all(|&message| frame.push_watch(message));
        }
        frame.seal();
        self.extend_stream(slot, buf.len());
        Some(Transmit::Write { stream })
    }
}

/// Writes a frame that contains only this node's certificate, which the receiver needs to open the next one.
pub(super) fn write_certificate(keyring: &mut Keyring, header: &Header, buf: &mut Vec<u8>) {
    if let Some(certificate) = own_certificate(keyring) {
        let mut frame = keyring.stream_frame(header, WRITE_MAX, buf);
        let _fits = frame.push_proof(&certificate);
        frame.seal();
    }
}

fn claim_about<'a>(name: &'a str, belief: &'a Belief) -> Message<'a> {
    let &Belief { ref addr, epoch, incarnation, status } = belief;
    Message::Claim(Claim { name, addr: addr.as_ref(), epoch, incarnation, status })
}
