//! Replay protection: recorded frames change nothing, and an unknown sender receives no more bytes than it sent.
//!
//! ```text
//!  unknown sender                         this node
//!  │ ping N ───────────────────────────────► │  may be a recording, so its content is ignored
//!  │ ◄────────────────── challenge N, cookie │  not longer than the ping
//!  │ echo cookie, ping N again, gossip ────► │  only a node that receives at this address knows the cookie
//!  │ ◄───────────────────────────────── ack N│
//! ```
//!
//! After the echo, every frame of that epoch is accepted once. The response to a pending request is as good a proof as
//! an echo. Plain frames prove nothing and are always accepted. They do not change a window, because a forged one with
//! the largest sequence would block the real sender.
//!
//! A node that does not know this one would challenge its gossip. So an unknown member receives only a ping, and the
//! gossip follows with the echo. While a cluster gets its first key, a member may send plain frames, and still challenge sealed
//! ones. It gets no window, so a separate set records that it knows this node.

use alloc::collections::{BTreeSet, VecDeque};
use core::time::Duration;

use swim_codec::{
    Addr, Challenge, Challenger, Epoch, Fingerprint, Frame, Freshness, Header, MemberId, Message, Nonce,
    Ping, Sequence, Windows,
};

use crate::buggify::Site;
use crate::context::Context;
use crate::limits::RateLimit;
use crate::machine::Instant;
use crate::rng::Rng;
use crate::stats::DropReason;
use crate::transport::{Outgoing, Piggyback, Query, Recipient};

/// Maximum number of pending requests. A node usually has a few.
const PENDING_MAX: usize = 64;
/// Maximum number of responses that are remembered. A helper may respond to a request twice: with a nack, then an ack.
const RESPONSES_MAX: usize = 2 * PENDING_MAX;
/// Lifetime of a request, and approximately that of a cookie. No useful round trip takes longer.
const PENDING_TIME: Duration = Duration::from_secs(10);

pub(crate) struct ReplayProtection {
    windows: Windows,
    /// Members of the table that send plain frames, and have a window for the sealed ones of this node.
    plain_senders: BTreeSet<MemberId>,
    challenger: Challenger,
    /// The latest requests, the oldest first.
    pending: VecDeque<PendingQuery>,
    /// The latest accepted responses, the oldest first. A request stays pending after its response, and the window that
    /// would detect a recording of that is gone once its sender has restarted.
    responses: VecDeque<(MemberId, Epoch, Sequence)>,
    /// Limits corrections to senders with an earlier epoch.
    corrections: RateLimit<1>,
}

struct PendingQuery {
    nonce: Nonce,
    to: Addr,
    sent: Instant,
    query: Query,
}

/// Result of checking a frame.
pub(crate) enum Verdict {
    Accept,
    Drop,
    /// The sender is unknown and challenges this node. Only the challenge is processed.
    Challenge(Challenge),
}

impl ReplayProtection {
    pub(crate) fn new(max_members: u32, rng: &mut Rng) -> Self {
        Self {
            windows: Windows::new(window_count(max_members)),
            plain_senders: BTreeSet::new(),
            challenger: Challenger::new(rng.secret()),
            pending: VecDeque::new(),
            responses: VecDeque::new(),
            corrections: RateLimit::default(),
        }
    }

    /// Makes room for more members. Known senders are kept.
    pub(crate) fn make_room(&mut self, max_members: u32) {
        self.windows.make_room(window_count(max_members));
    }

    /// Removes the state about a member that the table has dropped. Its frames are challenged again.
    pub(crate) fn forget(&mut self, member: MemberId) {
        // The other lists keep only their latest entries.
        let Self { windows, plain_senders, pending: _, responses: _, challenger: _, corrections: _ } = self;
        windows.forget(member);
        plain_senders.remove(&member);
    }

    /// Returns a ping, and records it as pending.
    pub(crate) fn ping(
        &mut self,
        cx: &mut Context,
        to: &Recipient,
        nonce: Nonce,
        query: Query,
    ) -> Message<'static> {
        self.record_query(cx, nonce, &to.addr, query);
        Message::Ping(Ping { nonce, fingerprint: Fingerprint::from_u64(cx.fingerprint_for(to.id)) })
    }

    /// Records a request, so that a response or challenge to it proves to be current.
    pub(crate) fn record_query(&mut self, cx: &mut Context, nonce: Nonce, to: &Addr, query: Query) {
        if cx.keyring.mode().is_none() {
            return;
        }
        if self.pending.len() == PENDING_MAX {
            self.pending.pop_front();
        }
        // The first ping reserves all room, so that no later one allocates.
        self.pending.reserve_exact(PENDING_MAX - self.pending.len());
        self.responses.reserve_exact(RESPONSES_MAX - self.responses.len());
        self.pending.push_back(PendingQuery { nonce, to: to.clone(), sent: cx.now, query });
    }

    /// Returns the pending requests with this nonce. The target of a probe and its helpers have the same one.
    fn pending_queries(&self, nonce: Nonce, now: Instant) -> impl Iterator<Item = &PendingQuery> {
        let is_pending =
            move |pending: &&PendingQuery| pending.nonce == nonce && now.since(pending.sent) < PENDING_TIME;
        self.pending.iter().filter(is_pending)
    }

    /// Returns the request that a challenge answers: the one to its source, or else the one to the known address of its
    /// sender, because a host with several addresses may respond from another one.
    fn challenged(&self, cx: &Context, sender: MemberId, from: &Addr, nonce: Nonce) -> Option<&PendingQuery> {
        let queries = || self.pending_queries(nonce, cx.now);
        // References have no scope of a link-local address, which the system may add.
        queries()
            .find(|pending| pending.to.as_ref() == from.as_ref())
            .or_else(|| queries().find(|pending| cx.table.is_at(sender, &pending.to)))
    }

    /// Handles the ack of a ping that introduced this node, which the member already knew. Returns `false` if it does
    /// not answer one.
    pub(crate) fn on_hello_ack(&mut self, cx: &mut Context, sender: MemberId, nonce: Nonce) -> bool {
        for pending in &self.pending {
            if pending.nonce == nonce && matches!(pending.query, Query::Hello { .. } | Query::Hint { .. }) {
                if let Query::Hello { about: Some(about) } = pending.query {
                    let to = Recipient { addr: pending.to.clone(), id: sender };
                    cx.send(Outgoing::Correction { to, about });
                }
                return true;
            }
        }
        false
    }

    /// Returns whether a member accepts frames of this node without a challenge: this node has accepted frames of it,
    /// or both have shown their certificates.
    pub(crate) fn is_accepted_by(&self, cx: &Context, member: MemberId) -> bool {
        if cx.keyring.requires_identity() {
            return cx.keyring.is_mutual(member);
        }
        !cx.keyring.seals() || self.windows.knows(member) || self.plain_senders.contains(&member)
    }

    /// Returns whether a frame starts with the response to a request of this node.
    pub(crate) fn is_response(&self, cx: &Context, from: &Addr, frame: &Frame<'_>) -> bool {
        !starts_with_echo(frame) && self.is_current(cx, from, frame)
    }

    /// Returns whether a frame starts with something that no recording contains: a valid echo, or the response to a
    /// pending request.
    fn is_current(&self, cx: &Context, from: &Addr, frame: &Frame<'_>) -> bool {
        match frame.messages().next() {
            Some(Ok(Message::Echo(echo))) => {
                let highest = self.windows.highest(frame.header.sender);
                self.challenger.verify(echo.cookie, cookie_period(cx), highest, &frame.header, from)
            }
            // A host with several addresses may respond from another one. Only the receiver of the request knows the
            // nonce.
            Some(Ok(Message::Ack(ack))) => self.pending_queries(ack.nonce, cx.now).next().is_some(),
            Some(Ok(Message::Nack(nack))) => self.pending_queries(nack.nonce, cx.now).next().is_some(),
            Some(Ok(Message::Challenge(challenge))) => {
                self.challenged(cx, frame.header.sender, from, challenge.nonce).is_some()
            }
            _ => false,
        }
    }

    /// Decides whether to accept a frame of `len` bytes. If not, it is counted, and its sender may be challenged.
    #[inline]
    pub(crate) fn check(&mut self, cx: &mut Context, from: &Addr, frame: &Frame<'_>, len: usize) -> Verdict {
        if frame.key.is_some() {
            return self.check_sealed(cx, from, frame, len);
        }
        // An ack shows that the sender has a window. This node's response to a ping or a challenge starts one.
        if cx.keyring.seals()
            && let Some(Ok(Message::Ping(_) | Message::Ack(_) | Message::Challenge(_))) =
                frame.messages().next()
        {
            self.add_plain_sender(cx, frame.header.sender);
        }
        Verdict::Accept
    }

    #[cold]
    fn add_plain_sender(&mut self, cx: &Context, sender: MemberId) {
        // Anyone can forge plain frames, so the table bounds the set.
        if cx.table.find_id(sender).is_some() {
            self.plain_senders.insert(sender);
        }
    }

    /// Records an accepted frame with an ack, a nack or a challenge, so that a recording of it proves nothing.
    #[inline]
    pub(crate) fn record_response(&mut self, frame: &Frame<'_>) {
        let response = (frame.header.sender, frame.header.epoch, frame.header.sequence);
        // A frame with many responses takes one entry, so that it cannot displace those of others.
        if frame.key.is_none() || self.responses.back() == Some(&response) {
            return;
        }
        if self.responses.len() == RESPONSES_MAX {
            self.responses.pop_front();
        }
        self.responses.push_back(response);
    }

    fn check_sealed(&mut self, cx: &mut Context, from: &Addr, frame: &Frame<'_>, len: usize) -> Verdict {
        let Header { sender, epoch, sequence, .. } = frame.header;
        let reason = match self.windows.record(&frame.header) {
            Freshness::Fresh if !cx.switches.fires(Site::ChallengesAgain) => return Verdict::Accept,
            Freshness::Replayed => DropReason::Replayed,
            _ if self.responses.contains(&(sender, epoch, sequence)) => DropReason::Replayed,
            freshness if self.is_current(cx, from, frame) => {
                // An echo contains the position of the window, so only an echo moves the window back. An attacker with
                // the key can move a member's window to the end, and the member's next echo moves it back.
                match (freshness, starts_with_echo(frame)) {
                    (Freshness::TooOld | Freshness::EarlierEpoch, false) => {}
                    (Freshness::EarlierEpoch, true) => self.on_earlier_epoch(cx, from, &frame.header),
                    // A later epoch of a member that may still be alive at another address must not block the member's
                    // own frames. Otherwise, an attacker with the key could silence any member.
                    _ if is_later_epoch_elsewhere(cx, &frame.header, Some(from)) => {}
                    _ => {
                        self.windows.admit(&frame.header);
                    }
                }
                return Verdict::Accept;
            }
            Freshness::TooOld => DropReason::TooOld,
            Freshness::EarlierEpoch => DropReason::EarlierEpoch,
            Freshness::Fresh | Freshness::Stranger => DropReason::Unproven,
        };
        cx.stats.drop(reason);
        if reason == DropReason::Replayed { Verdict::Drop } else { self.challenge(cx, from, frame, len) }
    }

    /// Challenges the sender of a frame that is not sealed with the key of the pair, although identities are required.
    /// Such a frame can at most start a contact.
    #[cold]
    pub(crate) fn reject_unpaired(
        &mut self,
        cx: &mut Context,
        from: &Addr,
        frame: &Frame<'_>,
        len: usize,
    ) -> Verdict {
        let is_known = cx.keyring.has_certificate(frame.header.sender);
        let reason = if is_known { DropReason::Unproven } else { DropReason::NoIdentity };
        cx.stats.drop(reason);
        cx.stats.record_source(reason, from);
        self.challenge(cx, from, frame, len)
    }

    /// Challenges an unknown sender. Echoes and challenges are never challenged, so two nodes that do not know each
    /// other cause no loop. The cookie is a keyed hash of the sender and the time, so unknown senders cost no memory.
    #[cold]
    fn challenge(&mut self, cx: &mut Context, from: &Addr, frame: &Frame<'_>, len: usize) -> Verdict {
        let nonce = match frame.messages().next() {
            Some(Ok(Message::Echo(_))) => return Verdict::Drop,
            Some(Ok(Message::Challenge(challenge))) => return Verdict::Challenge(challenge),
            Some(Ok(Message::Ping(ping))) => ping.nonce,
            Some(Ok(Message::PingReq(ping_req))) => ping_req.nonce,
            _ => Nonce::from_u64(0),
        };
        let highest = self.windows.highest(frame.header.sender);
        let cookie = self.challenger.cookie(cookie_period(cx), highest, &frame.header, from);
        let to = Recipient::new(frame.header.sender, from);
        cx.send(Outgoing::Challenge { to, challenge: Challenge { nonce, cookie }, len });
        Verdict::Drop
    }

    /// Responds to a challenge of `len` bytes. If it answers a pending request, the request is repeated, with gossip.
    ///
    /// Otherwise the peer has challenged gossip. If its address is known, the response includes this node's claim: the
    /// peer may know this node with an earlier epoch at a former address, and would challenge all gossip until this node
    /// happens to probe it. A response to an unknown address is not longer than the challenge.
    #[cold]
    pub(crate) fn on_challenge(
        &mut self,
        cx: &mut Context,
        mut to: Recipient,
        challenge: &Challenge,
        len: usize,
    ) {
        let Challenge { nonce, cookie } = *challenge;
        let pending = self.challenged(cx, to.id, &to.addr, nonce);
        // Another source may be forged, so the request is repeated where it went.
        if let Some(pending) = pending.filter(|pending| pending.to.as_ref() != to.addr.as_ref()) {
            to.addr = pending.to.clone();
        }
        let query = pending.map(|pending| pending.query);
        let piggyback = match cx.piggyback_for(&to) {
            piggyback if query.is_some() => piggyback,
            // The challenge may be a recording, so the response has room for the claim, but no gossip.
            Piggyback::Allowed => Piggyback::MaxLen(cx.config.datagram_limit.into()),
            _ => Piggyback::MaxLen(len),
        };
        let request = query.map(|query| (nonce, query));
        cx.send(Outgoing::Echo { to, cookie, request, piggyback });
    }

    /// Notifies a sender that a later epoch of its name is known, so that it can take one above it. Its clock went
    /// back, or it shares its name with another node. Limited to one notification per interval, because the response is
    /// a claim that leads to the next challenge.
    #[cold]
    fn on_earlier_epoch(&mut self, cx: &mut Context, from: &Addr, header: &Header) {
        let known = cx.table.find_id(header.sender);
        let Some((about, row)) = known.and_then(|index| Some((index, cx.table.get(index)?))) else {
            return;
        };
        if row.epoch == header.epoch {
            // A frame of the later epoch was received, but the epoch was not accepted.
            return self.windows.return_to(header);
        }
        if self.corrections.allows(cx.now, cx.config.probe_interval) {
            cx.send(Outgoing::Introduction { to: Recipient::new(header.sender, from), about });
        }
    }

    /// Records a frame on a stream, whose handshake has proved that the sender sends now.
    pub(crate) fn record_stream_frame(&mut self, cx: &mut Context, frame: &Frame<'_>) {
        if frame.key.is_none() && cx.keyring.seals() {
            self.add_plain_sender(cx, frame.header.sender);
        }
        if frame.key.is_some()
            && self.windows.record(&frame.header) == Freshness::Stranger
            && !is_later_epoch_elsewhere(cx, &frame.header, None)
        {
            self.windows.admit(&frame.header);
        }
    }
}

/// Two windows for each member: for two epochs, or for two nodes with one name.
fn window_count(max_members: u32) -> usize {
    max_members as usize * 2
}

fn cookie_period(cx: &Context) -> u64 {
    cx.now.since(Instant::ZERO).as_secs() / PENDING_TIME.as_secs()
}

fn starts_with_echo(frame: &Frame<'_>) -> bool {
    matches!(frame.messages().next(), Some(Ok(Message::Echo(_))))
}

/// Returns whether a live member is known with an earlier epoch, and at another address than `from`.
fn is_later_epoch_elsewhere(cx: &Context, header: &Header, from: Option<&Addr>) -> bool {
    let row = cx.table.find_id(header.sender).and_then(|index| cx.table.get(index));
    row.is_some_and(|row| {
        row.is_live() && header.epoch > row.epoch && from.map(Addr::as_ref) != Some(row.addr_ref())
    })
}
