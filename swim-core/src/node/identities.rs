//! Identities: the certificates of members, and bans by the operator.
//!
//! ```text
//!  a member                                  another, and neither knows the other
//!  │ ping, certificate ─────────────────────► │  sealed with the cluster key, which proves nothing
//!  │ ◄──────────────── challenge, certificate │
//!  │ echo, ping again, gossip ══════════════► │  sealed with the key of the pair: only this member could
//!  │ ◄════════════════════════════════════ ack│
//! ```

use alloc::boxed::Box;

use swim_codec::{
    Addr, Ban, BanOutcome, Certificate, CertificateOutcome, Frame, MemberId, Message, Proof, Proofs, Status,
};

use crate::event::Fact;
use crate::machine::Instant;
use crate::members::registers::IDENTITY;
use crate::node::Node;
use crate::node::commands::JournalInput;
use crate::pace::{Class, Urgency};
use crate::stats::DropReason;
use crate::timers::Timer;
use crate::transport::{Outgoing, Recipient};

/// # Bans
impl Node {
    /// Bans a member in the whole cluster: all members reject identities of this name that were issued before the ban.
    /// This node needs an [identity](swim_codec::Keyring::set_identity) to verify the ban's signature.
    ///
    /// Until all members [require identities](crate::Member::requires_identity), the banned one can still pose as a
    /// member without an identity.
    pub fn ban(&mut self, now: Instant, ban: &Ban) -> BanOutcome {
        self.record(now, &JournalInput::Ban(ban));
        self.advance(now);
        if self.cx.has_left() { BanOutcome::Untrusted } else { self.on_ban(ban, &[]) }
    }

    /// Returns whether a member is banned.
    #[must_use]
    pub fn is_banned(&self, member: MemberId) -> bool {
        self.cx.keyring.is_banned(member)
    }

    /// Publishes in a register whether this node has an identity, so that operators see when all members have one.
    pub(crate) fn publish_identity(&mut self) {
        let keyring = &self.cx.keyring;
        let requirement = if keyring.requires_identity() { "required" } else { "optional" };
        let value = keyring.identity().map(|_| requirement.as_bytes());
        if self.local().register(IDENTITY) != value {
            // The register is useful to operators only, so the node works without it if there is no room.
            let _result = self.write_register(self.cx.now, IDENTITY, value);
        }
    }

    /// Reads the certificates and bans of a datagram. Returns `false` if the rest must be ignored.
    #[inline(never)]
    pub(crate) fn admits(&mut self, from: &Addr, frame: &Frame<'_>, is_paired: bool, len: usize) -> bool {
        let sender = frame.header.sender;
        let has_certificate = self.read_proofs(from, frame);
        if self.cx.has_left() {
            return false;
        }
        if self.cx.keyring.is_banned(sender) {
            self.cx.stats.drop(DropReason::Banned);
            self.notify_banned(from, frame, len);
            return false;
        }
        if !is_paired && sender == self.cx.id() && self.cx.keyring.requires_identity() {
            self.cx.stats.drop(DropReason::OwnFrame);
            return false;
        }
        // A response includes a certificate only if the request did, so the peer knows this node's.
        if has_certificate && self.replay.is_response(&self.cx, from, frame) {
            self.cx.keyring.set_mutual(sender, true);
        }
        true
    }

    /// Reads the certificates and bans of a frame on a stream. Returns whether the peer has shown its certificate with
    /// it, after which all frames are sealed with the key of the pair. `is_paired` applies to the frame, and
    /// `is_stream_paired` to the stream.
    pub(crate) fn admit_on_stream(
        &mut self,
        from: &Addr,
        frame: &Frame<'_>,
        is_paired: bool,
        is_stream_paired: bool,
    ) -> Result<bool, DropReason> {
        let has_certificate = self.read_proofs(from, frame) && !is_paired && !is_stream_paired;
        if self.cx.has_left() || self.cx.keyring.is_banned(frame.header.sender) {
            return Err(DropReason::Banned);
        }
        let is_allowed = is_paired == is_stream_paired && (is_paired || !self.cx.keyring.requires_identity());
        if !has_certificate && !is_allowed {
            return Err(DropReason::NoIdentity);
        }
        if is_paired {
            self.cx.keyring.set_mutual(frame.header.sender, true);
        }
        Ok(has_certificate)
    }

    /// Reads the certificates and bans of a frame. The operator has signed them, so they are valid from any sender.
    /// Returns whether the sender's own certificate is among them.
    fn read_proofs(&mut self, from: &Addr, frame: &Frame<'_>) -> bool {
        let mut has_certificate = false;
        for proof in Proofs::new(frame.body).map_while(Result::ok) {
            if self.bad_signatures.blocks(from, self.cx.now) {
                self.cx.stats.drop(DropReason::TooManyForged);
                break;
            }
            let is_signed = match proof {
                Proof::Certificate(certificate) => {
                    let is_own = certificate.member() == frame.header.sender;
                    let is_signed = self.on_certificate(certificate);
                    // An outdated certificate is valid, but not stored, and nothing can be sealed for its member.
                    has_certificate |=
                        is_own && is_signed && self.cx.keyring.has_certificate(frame.header.sender);
                    is_signed
                }
                Proof::Ban(ban) => self.on_ban(&ban, frame.body) != BanOutcome::Untrusted,
                _ => true,
            };
            if !is_signed {
                self.cx.stats.drop(DropReason::BadSignature);
                self.cx.stats.record_source(DropReason::BadSignature, from);
                self.bad_signatures.record(from, self.cx.now);
            }
        }
        has_certificate
    }

    fn on_certificate(&mut self, certificate: Certificate) -> bool {
        match self.cx.keyring.add_certificate(&certificate) {
            CertificateOutcome::Untrusted => false,
            CertificateOutcome::AcceptedAfterBan => {
                self.gossip_proof(Proof::Certificate(certificate));
                true
            }
            _ => true,
        }
    }

    /// `body` is that of the frame with the ban. It has the later certificate of a member that has rejoined.
    fn on_ban(&mut self, ban: &Ban, body: &[u8]) -> BanOutcome {
        let had_certificate = self.cx.keyring.has_certificate(ban.name().id());
        let known_bans = self.cx.keyring.bans_sum();
        let outcome = self.cx.keyring.ban(ban);
        // Only a new ban, or the members would repeat it to each other for ever.
        if self.cx.keyring.bans_sum() != known_bans {
            self.gossip_proof(Proof::Ban(ban.clone()));
        }
        if outcome == BanOutcome::ShutOut {
            let (member, id) = (ban.name().clone(), ban.name().id());
            if id == self.cx.id() {
                self.cx.stop(Fact::Banned { member });
                return outcome;
            }
            // The ban is history if it has revoked nothing that this node trusted, and the member has rejoined.
            if !had_certificate && let Some(certificate) = certificate_of(id, body) {
                let issued = certificate.issued();
                if self.on_certificate(certificate) && !self.cx.keyring.is_banned(id) {
                    return BanOutcome::Outlived { issued };
                }
            }
            self.cx.events.push(Fact::Banned { member });
            let banned = self.cx.table.find_id(id).filter(|_| self.cx.is_live(id));
            if let Some(index) = banned {
                let by = self.cx.id();
                self.detector.declare(&mut self.cx, index, Status::Dead { by });
            }
        }
        outcome
    }

    /// Gossips a proof with the next datagrams, and starts a round at once.
    fn gossip_proof(&mut self, proof: Proof) {
        let times = self.cx.config.repeats(self.cx.table.live(), 0);
        self.cx.gossip.proofs.push(proof, times);
        self.cx.pace.on_update(Urgency::Regular, Class::Rare, &self.cx.config, self.cx.table.live());
        self.cx.schedule_gossip();
        self.cx.bring_forward_to(Timer::Gossip, self.cx.now);
    }

    /// Responds to a ping of a banned member with its ban, so that it learns why it is ignored.
    fn notify_banned(&mut self, from: &Addr, frame: &Frame<'_>, len: usize) {
        let sender = frame.header.sender;
        let ban = self.cx.keyring.bans().find(|(ban, _)| ban.name().id() == sender);
        if let Some(Ok(Message::Ping(_))) = frame.messages().next()
            && let Some(ban) = ban.map(|(ban, _)| Box::new(ban.clone()))
        {
            self.cx.send(Outgoing::BanOfRecipient { to: Recipient::new(sender, from), ban, len });
        }
    }
}

/// Returns the first certificate of a member in the body of a frame.
fn certificate_of(member: MemberId, body: &[u8]) -> Option<Certificate> {
    Proofs::new(body).map_while(Result::ok).find_map(|proof| match proof {
        Proof::Certificate(certificate) if certificate.member() == member => Some(certificate),
        _ => None,
    })
}
