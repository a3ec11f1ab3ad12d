//! The certificates and bans that a member has verified, and the seals for frames between two members.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;

use crate::frame::{Header, OpenError};
use crate::id::MemberId;
use crate::identity::{Ban, Certificate, Identity, PairSecret};
use crate::key::Key;
use crate::keyring::{Keyring, KeyringError};
use crate::limits::BANS_MAX;
use crate::seal::{Scope, Seal, Subkeys};

/// The identity of this member, and what it has verified about others.
#[derive(Clone)]
pub(crate) struct TrustStore {
    identity: Identity,
    /// Whether this member ignores members without an identity.
    is_required: bool,
    /// Members with a valid certificate, including this one.
    peers: BTreeMap<MemberId, Peer>,
    bans: BTreeMap<MemberId, BanEntry>,
    bans_sum: u64,
    pub(crate) subkeys: Subkeys,
}

/// A member with a valid certificate.
#[derive(Clone)]
struct Peer {
    /// Kept for a ban that it outlives, with which it is then forwarded.
    certificate: Certificate,
    secret: PairSecret,
    /// Whether the peer also has the certificate of this member, so that it can open frames sealed for it alone.
    is_mutual: bool,
}

#[derive(Clone)]
struct BanEntry {
    ban: Ban,
    /// Certificate issued after the ban, with which the member returned.
    successor: Option<Certificate>,
}

/// The result of [`Keyring::add_certificate`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CertificateOutcome {
    /// This certificate, or a later one of the member, is already known. The signature was not verified.
    Known,
    /// The certificate is valid. Frames between the two members can now be opened.
    Accepted,
    /// Like [`Accepted`](Self::Accepted), for a member that was banned before. Forward the certificate to the other
    /// members, which still ignore it.
    AcceptedAfterBan,
    /// The certificate was revoked by this ban.
    Banned(Ban),
    /// The certificate was not signed by the operator of this member, or this member has no identity.
    Untrusted,
}

/// The result of [`Keyring::ban`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BanOutcome {
    /// The member is now banned. Forward the ban to the other members.
    ShutOut,
    /// This ban, or a later one of the member, is already in force.
    Known,
    /// The member already has an identity issued after the ban, which stays valid.
    Outlived {
        /// When that identity was issued, in milliseconds since 1970.
        issued: u64,
    },
    /// The ban was not signed by the operator of this member, or this member has no identity.
    Untrusted,
    /// The maximum number of bans, [`BANS_MAX`], is reached.
    Full,
}

impl TrustStore {
    fn new(identity: Identity, is_required: bool) -> Self {
        // This member is its own peer, so that it can open frames of another host with a copy of its identity, and
        // detect the copy.
        let secret = identity.secret.diffie_hellman(&identity.certificate);
        let itself = Peer { certificate: identity.certificate.clone(), secret, is_mutual: true };
        let peers = BTreeMap::from([(identity.certificate.member, itself)]);
        Self { identity, is_required, peers, bans: BTreeMap::new(), bans_sum: 0, subkeys: Subkeys::new() }
    }

    fn add_certificate(&mut self, certificate: &Certificate) -> CertificateOutcome {
        let id = certificate.member;
        // The cheap checks come first: verifying a signature takes as long as opening two hundred frames.
        if self.peers.get(&id).is_some_and(|peer| peer.certificate.issued >= certificate.issued) {
            return CertificateOutcome::Known;
        }
        let banned = self.bans.get_mut(&id);
        if let Some(BanEntry { ban, .. }) = &banned
            && certificate.issued <= ban.at
        {
            return CertificateOutcome::Banned(ban.clone());
        }
        if !self.identity.operator.verify_certificate(certificate) {
            return CertificateOutcome::Untrusted;
        }
        let secret = self.identity.secret.diffie_hellman(certificate);
        self.peers.insert(id, Peer { certificate: certificate.clone(), secret, is_mutual: false });
        self.subkeys.remove_partner(id);
        let Some(banned) = banned else { return CertificateOutcome::Accepted };
        banned.successor = Some(certificate.clone());
        CertificateOutcome::AcceptedAfterBan
    }

    fn forget(&mut self, member: MemberId) {
        if self.peers.remove(&member).is_some() {
            self.subkeys.remove_partner(member);
        }
    }

    fn ban(&mut self, ban: &Ban) -> BanOutcome {
        let id = ban.name.id();
        let known = self.bans.get(&id);
        if let Some(known) = known.filter(|known| known.ban.at >= ban.at) {
            return match &known.successor {
                Some(successor) => BanOutcome::Outlived { issued: successor.issued },
                None => BanOutcome::Known,
            };
        }
        if known.is_none() && self.bans.len() >= BANS_MAX {
            return BanOutcome::Full;
        }
        if !self.identity.operator.verify_ban(ban) {
            return BanOutcome::Untrusted;
        }
        let current = self.peers.get(&id).map(|peer| &peer.certificate);
        let latest = current.or(known.and_then(|known| known.successor.as_ref()));
        let successor = latest.filter(|certificate| certificate.issued > ban.at).cloned();
        let outlived_by = successor.as_ref().map(|successor| successor.issued);
        self.bans.insert(id, BanEntry { ban: ban.clone(), successor });
        // Signatures are as good as random, so the sum of their first bytes identifies the set of bans in any order.
        self.bans_sum = self.bans.values().fold(0, |sum, entry| {
            let [a, b, c, d, e, f, g, h, ..] = entry.ban.signature;
            sum.wrapping_add(u64::from_be_bytes([a, b, c, d, e, f, g, h]))
        });
        if let Some(issued) = outlived_by {
            return BanOutcome::Outlived { issued };
        }
        self.forget(id);
        BanOutcome::ShutOut
    }

    /// Returns the seal for a frame that only the member `to` can open; `None` without a certificate of it.
    pub(crate) fn seal(
        &mut self,
        key: &Key,
        header: &Header,
        is_rekeyed: bool,
        to: MemberId,
    ) -> Option<Seal<'_>> {
        let scope = Scope::of_pair(key, header, is_rekeyed, to);
        if self.subkeys.get(&scope).is_none() {
            let peer = self.peers.get(&to)?;
            self.subkeys.insert(scope, key.pair_cipher(&peer.secret, &scope));
        }
        // Looked up again, because the borrow checker rejects returning the result of the first lookup.
        self.subkeys.latest(&scope).map(|cipher| Seal::Pair(key.id(), cipher))
    }

    /// Opens a frame that its sender has sealed for this member alone.
    pub(crate) fn open<'a>(
        &mut self,
        key: &Key,
        header: &Header,
        is_rekeyed: bool,
        frame: &'a mut [u8],
    ) -> Result<&'a [u8], OpenError> {
        let scope = Scope::of_pair(key, header, is_rekeyed, header.sender);
        if let Some(cipher) = self.subkeys.get(&scope) {
            return Seal::Pair(key.id(), cipher).open(frame);
        }
        let peer = self.peers.get(&header.sender).ok_or(OpenError::UnknownSeal)?;
        let cipher = key.pair_cipher(&peer.secret, &scope);
        let body = Seal::Pair(key.id(), &cipher).open(frame)?;
        // Cached only now, so that forged frames cannot evict the subkeys of other members.
        self.subkeys.insert(scope, cipher);
        Ok(body)
    }
}

/// Identities.
// The queries are inlined, because most keyrings have no identity, and callers then only check a pointer.
impl Keyring {
    /// Sets the identity of this member. Frames between it and another member with an identity are sealed for the two
    /// alone, once they have exchanged their certificates.
    ///
    /// With `is_required`, this member ignores members without an identity. Set it once all members have one.
    ///
    /// # Errors
    ///
    /// [`KeyringError::Plain`] if the keyring has no keys, because identities also need a shared key.
    pub fn set_identity(&mut self, identity: Identity, is_required: bool) -> Result<(), KeyringError> {
        if self.mode().is_none() {
            return Err(KeyringError::Plain);
        }
        self.trust = Some(Box::new(TrustStore::new(identity, is_required)));
        Ok(())
    }

    /// Returns the identity of this member.
    #[inline]
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.trust.as_ref().map(|trust| &trust.identity)
    }

    /// Returns whether this member ignores members without an identity.
    #[inline]
    #[must_use]
    pub fn requires_identity(&self) -> bool {
        self.trust.as_ref().is_some_and(|trust| trust.is_required)
    }

    /// Moves the identity, certificates and bans of `previous` into this keyring, which replaces it in a running
    /// member. Moves nothing if this keyring has no keys. The volume after which the member rekeys continues, too.
    ///
    /// If this keyring already has an identity, only its setting whether identities are required is kept.
    pub fn inherit_identity(&mut self, previous: &mut Self) {
        self.volumes = previous.volumes;
        let Some(mut trust) = previous.trust.take() else { return };
        if self.mode().is_none() {
            return;
        }
        // The subkeys were derived from the previous shared keys.
        trust.subkeys = Subkeys::new();
        if let Some(own) = &self.trust {
            trust.is_required = own.is_required;
        }
        self.trust = Some(trust);
    }

    /// Verifies the certificate of another member and stores it. Verifying a new one takes as long as opening two
    /// hundred frames.
    pub fn add_certificate(&mut self, certificate: &Certificate) -> CertificateOutcome {
        self.trust.as_mut().map_or(CertificateOutcome::Untrusted, |trust| trust.add_certificate(certificate))
    }

    /// Returns whether the certificate of a member is known.
    #[inline]
    #[must_use]
    pub fn has_certificate(&self, member: MemberId) -> bool {
        self.trust.as_ref().is_some_and(|trust| trust.peers.contains_key(&member))
    }

    /// Returns whether a member and this one know each other's certificate, so that frames are sealed for the two
    /// alone.
    #[inline]
    #[must_use]
    pub fn is_mutual(&self, member: MemberId) -> bool {
        self.trust.as_ref().and_then(|trust| trust.peers.get(&member)).is_some_and(|peer| peer.is_mutual)
    }

    /// Sets whether a member [with a certificate](Self::has_certificate) knows the certificate of this one, which it
    /// forgets when it restarts.
    pub fn set_mutual(&mut self, member: MemberId, is_mutual: bool) {
        if let Some(peer) = self.trust.as_mut().and_then(|trust| trust.peers.get_mut(&member)) {
            peer.is_mutual = is_mutual;
        }
    }

    /// Removes the certificate of a member that has left the cluster. It can be added again.
    pub fn forget(&mut self, member: MemberId) {
        if let Some(trust) = &mut self.trust {
            trust.forget(member);
        }
    }

    /// Verifies a ban and applies it.
    pub fn ban(&mut self, ban: &Ban) -> BanOutcome {
        self.trust.as_mut().map_or(BanOutcome::Untrusted, |trust| trust.ban(ban))
    }

    /// Returns whether a member is banned, and has not returned with a later identity.
    #[inline]
    #[must_use]
    pub fn is_banned(&self, member: MemberId) -> bool {
        let Some(trust) = &self.trust else { return false };
        let entry = trust.bans.get(&member);
        entry.is_some_and(|entry| entry.successor.is_none() && !trust.peers.contains_key(&member))
    }

    /// Returns a checksum over all bans, which is equal for members that know the same ones, and 0 without any.
    #[inline]
    #[must_use]
    pub fn bans_sum(&self) -> u64 {
        self.trust.as_ref().map_or(0, |trust| trust.bans_sum)
    }

    /// Returns all bans, each with the later certificate of the member, if it returned with one.
    pub fn bans(&self) -> impl Iterator<Item = (&Ban, Option<&Certificate>)> {
        let entries = self.trust.iter().flat_map(|trust| trust.bans.values());
        entries.map(|entry| (&entry.ban, entry.successor.as_ref()))
    }
}
