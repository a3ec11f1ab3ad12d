//! The keys of a cluster: one that seals frames, and others that only open them.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::{fmt, mem};

use crate::frame::{Envelope, Frame, FrameWriter, HEADER_LEN, Header, OpenError, Sealer};
use crate::id::{ClusterId, MemberId};
use crate::key::{Key, KeyId, Secret, Suite};
use crate::limits::{KEYS_MAX, PLAIN_MAX};
use crate::rekey::{RANGES, Volume, in_range};
use crate::seal::{Scope, Seal, SealKind, Subkeys};
use crate::trust::TrustStore;

/// Seals the frames that a member sends, and opens those that it receives.
///
/// To rotate the key of a running cluster, [`install`](Self::install) the new one on every member, then switch every
/// member to it with [`use_key`](Self::use_key), then [`remove`](Self::remove) the old one. Members that are one step
/// apart open each other's frames. The [`Suite`](crate::Suite) of a cluster changes with its key. To introduce the
/// first key, see [`Mode`].
///
/// Seal each [`Header`] once only; [`Headers`](crate::Headers) guarantees that.
#[derive(Clone)]
pub struct Keyring {
    keys: Keys,
    subkeys: Subkeys,
    pub(crate) volumes: [Volume; RANGES],
    // Boxed, because most keyrings have no identity, and a keyring is moved.
    pub(crate) trust: Option<Box<TrustStore>>,
}

#[derive(Clone)]
enum Keys {
    None,
    Some { mode: Mode, sealing: Key, opening: Vec<Key> },
}

impl Keyring {
    /// Creates a keyring without keys. Frames have a CRC-32C only, so every host that can send to a member can forge
    /// frames.
    #[must_use]
    pub const fn plain() -> Self {
        Self { keys: Keys::None, subkeys: Subkeys::new(), volumes: [Volume::ZERO; RANGES], trust: None }
    }

    /// Creates a keyring that seals frames with `key`, and rejects plain frames.
    #[must_use]
    pub const fn sealed(key: Key) -> Self {
        Self::with_mode(key, Mode::Strict)
    }

    /// Creates a keyring that also sends or accepts plain frames for a limited time.
    #[must_use]
    pub const fn with_mode(key: Key, mode: Mode) -> Self {
        let keys = Keys::Some { mode, sealing: key, opening: Vec::new() };
        Self { keys, subkeys: Subkeys::new(), volumes: [Volume::ZERO; RANGES], trust: None }
    }

    /// Adds a key that opens frames, and returns its id for [`use_key`](Self::use_key).
    ///
    /// # Errors
    ///
    /// [`Plain`](KeyringError::Plain), [`AlreadyInstalled`](KeyringError::AlreadyInstalled),
    /// [`SameId`](KeyringError::SameId), or [`Full`](KeyringError::Full) with [`KEYS_MAX`] keys.
    pub fn install(&mut self, key: Key) -> Result<KeyId, KeyringError> {
        let id = key.id();
        match self.keys.find(id) {
            Some(present) if present.fingerprint() == key.fingerprint() => {
                return Err(KeyringError::AlreadyInstalled);
            }
            Some(_) => return Err(KeyringError::SameId(id)),
            None => {}
        }
        let Keys::Some { opening, .. } = &mut self.keys else { return Err(KeyringError::Plain) };
        if opening.len() >= KEYS_MAX - 1 {
            return Err(KeyringError::Full);
        }
        opening.push(key);
        Ok(id)
    }

    /// Seals frames with the installed key `id` from now on. The previous key still opens frames.
    ///
    /// # Errors
    ///
    /// [`Plain`](KeyringError::Plain), or [`Unknown`](KeyringError::Unknown) if the key is not installed.
    pub fn use_key(&mut self, id: KeyId) -> Result<(), KeyringError> {
        let Keys::Some { sealing, opening, .. } = &mut self.keys else { return Err(KeyringError::Plain) };
        if sealing.id() != id {
            let key = opening.iter_mut().find(|key| key.id() == id).ok_or(KeyringError::Unknown(id))?;
            mem::swap(sealing, key);
        }
        Ok(())
    }

    /// Removes the key `id` and wipes it. Frames sealed with it are rejected from now on.
    ///
    /// # Errors
    ///
    /// [`Plain`](KeyringError::Plain), [`InUse`](KeyringError::InUse) for the key that seals frames, or
    /// [`Unknown`](KeyringError::Unknown) if the key is not installed.
    pub fn remove(&mut self, id: KeyId) -> Result<(), KeyringError> {
        let Keys::Some { sealing, opening, .. } = &mut self.keys else { return Err(KeyringError::Plain) };
        if sealing.id() == id {
            return Err(KeyringError::InUse(id));
        }
        let at = opening.iter().position(|key| key.id() == id).ok_or(KeyringError::Unknown(id))?;
        opening.remove(at);
        self.subkeys.remove_key(id);
        if let Some(trust) = &mut self.trust {
            trust.subkeys.remove_key(id);
        }
        Ok(())
    }

    /// Returns all keys, first the one that seals frames.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter()
    }

    /// Returns the ids of all keys, in the order of [`keys`](Self::keys).
    pub fn key_ids(&self) -> impl Iterator<Item = KeyId> {
        self.keys().map(Key::id)
    }

    /// Returns how the keyring handles plain frames; `None` if it has no keys.
    #[must_use]
    pub const fn mode(&self) -> Option<Mode> {
        match self.keys {
            Keys::None => None,
            Keys::Some { mode, .. } => Some(mode),
        }
    }

    /// Returns whether frames are sealed with a key, and not sent as plain ones.
    #[must_use]
    pub const fn seals(&self) -> bool {
        self.keys.sealing().is_some()
    }

    /// Changes how the keyring handles plain frames.
    ///
    /// # Errors
    ///
    /// [`Plain`](KeyringError::Plain).
    pub fn set_mode(&mut self, mode: Mode) -> Result<(), KeyringError> {
        let Keys::Some { mode: current, .. } = &mut self.keys else { return Err(KeyringError::Plain) };
        *current = mode;
        Ok(())
    }

    /// Advances the clock that ends a [`Mode`] other than `Strict`. In such a mode, call this before sealing or opening
    /// frames. `now` is in nanoseconds, on the clock of [`Mode::until`].
    pub fn advance(&mut self, now: u64) {
        if let Keys::Some { mode, .. } = &mut self.keys {
            *mode = mode.at(now);
        }
    }

    /// Returns the length of a frame without its body: 40 bytes if it is plain, otherwise 52.
    #[must_use]
    pub fn overhead(&self) -> usize {
        let kind = self.keys.sealing().map_or(SealKind::Plain, |key| SealKind::Keyed(key.suite()));
        HEADER_LEN.saturating_add(kind.tag_len())
    }

    /// Starts a frame at the end of `buf`, with at most `budget` bytes including header and tag, and never more than 4
    /// GiB.
    ///
    /// If `budget` is less than [`overhead`](Self::overhead), no message fits, and the frame exceeds the budget when
    /// sealed.
    pub fn frame<'k>(&'k mut self, header: &Header, budget: usize, buf: &'k mut Vec<u8>) -> FrameWriter<'k> {
        FrameWriter::datagram(self.seal(header), header, budget, buf)
    }

    /// Like [`frame`](Self::frame), with the length prefix for a stream. `budget` does not include the prefix.
    pub fn stream_frame<'k>(
        &'k mut self,
        header: &Header,
        budget: usize,
        buf: &'k mut Vec<u8>,
    ) -> FrameWriter<'k> {
        FrameWriter::stream(self.seal(header), header, budget, buf)
    }

    /// Like [`frame`](Self::frame), but seals the frame for the member `to` alone, if its certificate is known. The
    /// member can open the frame if it knows the certificate of this one, too; see [`is_mutual`](Self::is_mutual).
    pub fn frame_to<'k>(
        &'k mut self,
        to: MemberId,
        header: &Header,
        budget: usize,
        buf: &'k mut Vec<u8>,
    ) -> FrameWriter<'k> {
        FrameWriter::datagram(self.seal_to(to, header), header, budget, buf)
    }

    /// Like [`stream_frame`](Self::stream_frame), but sealed for [one member](Self::frame_to).
    pub fn stream_frame_to<'k>(
        &'k mut self,
        to: MemberId,
        header: &Header,
        budget: usize,
        buf: &'k mut Vec<u8>,
    ) -> FrameWriter<'k> {
        FrameWriter::stream(self.seal_to(to, header), header, budget, buf)
    }

    fn seal(&mut self, header: &Header) -> Sealer<'_> {
        let volume = in_range(&mut self.volumes, header.sequence);
        Sealer { seal: self.keys.seal(&mut self.subkeys, header, volume.is_spent()), volume }
    }

    fn seal_to(&mut self, to: MemberId, header: &Header) -> Sealer<'_> {
        let Self { keys, subkeys, volumes, trust } = self;
        let volume = in_range(volumes, header.sequence);
        let is_rekeyed = volume.is_spent();
        let for_pair = keys
            .sealing()
            .zip(trust.as_mut())
            .and_then(|(key, trust)| trust.seal(key, header, is_rekeyed, to));
        Sealer { seal: for_pair.unwrap_or_else(|| keys.seal(subkeys, header, is_rekeyed)), volume }
    }

    /// Verifies a frame of `cluster` and decrypts it in place.
    ///
    /// # Errors
    ///
    /// [`OpenError`] with the reason. The frame is then unchanged.
    // Inlined for plain frames, the cheapest ones. The others are opened out of line, which saves 2 % of the instructions
    // for a short plain frame.
    #[inline]
    pub fn open<'a>(&mut self, cluster: ClusterId, frame: &'a mut [u8]) -> Result<Frame<'a>, OpenError> {
        let Envelope { seal, is_rekeyed, key: id, header } = Envelope::read(frame)?;
        if header.cluster != cluster {
            return Err(OpenError::ForeignCluster);
        }
        match seal {
            SealKind::Plain if matches!(self.keys, Keys::Some { mode: Mode::Strict, .. }) => {
                Err(OpenError::PlainRefused)
            }
            SealKind::Plain => Ok(Frame { header, body: Seal::Plain.open(frame)?, key: None }),
            SealKind::Keyed(suite) => self.open_keyed(suite, id, header, is_rekeyed, frame),
            SealKind::Pair(suite) => self.open_pair(suite, id, header, is_rekeyed, frame),
        }
    }

    /// Returns whether a frame that [`open`](Self::open) has rejected is sealed with the bytes of an installed key, but
    /// under another suite. That takes as long as creating a [`Key`].
    #[must_use]
    pub fn is_under_other_suite(&self, cluster: ClusterId, frame: &mut [u8]) -> bool {
        let Ok(Envelope { seal: SealKind::Keyed(suite), key: id, .. }) = Envelope::read(frame) else {
            return false;
        };
        let key = self.keys.find(id).filter(|key| key.suite() != suite);
        key.is_some_and(|key| Self::sealed(key.with_suite(suite)).open(cluster, frame).is_ok())
    }

    fn open_pair<'a>(
        &mut self,
        suite: Suite,
        id: KeyId,
        header: Header,
        is_rekeyed: bool,
        frame: &'a mut [u8],
    ) -> Result<Frame<'a>, OpenError> {
        let trust = self.trust.as_mut().ok_or(OpenError::UnknownSeal)?;
        let key = self.keys.opening(id, suite)?;
        Ok(Frame { header, body: trust.open(key, &header, is_rekeyed, frame)?, key: Some(id) })
    }

    fn open_keyed<'a>(
        &mut self,
        suite: Suite,
        id: KeyId,
        header: Header,
        is_rekeyed: bool,
        frame: &'a mut [u8],
    ) -> Result<Frame<'a>, OpenError> {
        if matches!(self.keys, Keys::None) {
            return Err(OpenError::SealedRefused);
        }
        let key = self.keys.opening(id, suite)?;
        let body = match key.secret() {
            Secret::HmacSha256(mac) => Seal::Hmac(id, mac).open(frame)?,
            Secret::Cipher(source) => {
                self.subkeys.open(Scope::new(id, &header, is_rekeyed), source, frame)?
            }
        };
        Ok(Frame { header, body, key: Some(id) })
    }
}

impl Keys {
    fn iter(&self) -> impl Iterator<Item = &Key> {
        let (sealing, opening) = match self {
            Self::None => (None, [].as_slice()),
            Self::Some { sealing, opening, .. } => (Some(sealing), opening.as_slice()),
        };
        sealing.into_iter().chain(opening)
    }

    fn find(&self, id: KeyId) -> Option<&Key> {
        // Not `Iterator::find`, whose time would reveal the position of the key.
        self.iter().fold(None, |found, key| if key.id() == id { Some(key) } else { found })
    }

    /// Returns the key for a frame with this key id and suite.
    fn opening(&self, id: KeyId, suite: Suite) -> Result<&Key, OpenError> {
        self.find(id).filter(|key| key.suite() == suite).ok_or(OpenError::UnknownKey(id))
    }

    /// Returns the key that seals frames; `None` while plain frames are sent.
    const fn sealing(&self) -> Option<&Key> {
        match self {
            Self::None | Self::Some { mode: Mode::SendPlain { .. }, .. } => None,
            Self::Some { sealing, .. } => Some(sealing),
        }
    }

    /// Returns the seal for a frame with this header.
    fn seal<'k>(&'k self, subkeys: &'k mut Subkeys, header: &Header, is_rekeyed: bool) -> Seal<'k> {
        let Some(key) = self.sealing() else { return Seal::Plain };
        match key.secret() {
            Secret::HmacSha256(mac) => Seal::Hmac(key.id(), mac),
            Secret::Cipher(source) => {
                Seal::Cipher(key.id(), subkeys.own(header, Scope::new(key.id(), header, is_rekeyed), source))
            }
        }
    }
}

impl From<Key> for Keyring {
    /// Equivalent to [`Keyring::sealed`].
    fn from(key: Key) -> Self {
        Self::sealed(key)
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Keyring");
        debug.field("mode", &self.mode()).field("keys", &self.keys().collect::<Vec<_>>());
        if let Some(identity) = self.identity() {
            debug.field("identity", identity);
        }
        debug.finish()
    }
}

/// The error when changing the keys of a [`Keyring`], which then stays unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyringError {
    /// The keyring is plain. Replace it with one that has a key.
    #[error("a plain keyring has no keys to change")]
    Plain,
    /// The key is already installed.
    #[error("the key is already installed")]
    AlreadyInstalled,
    /// Another installed key has the same id, so frames could not distinguish them.
    #[error("another key has the id {0} too: generate a new key instead")]
    SameId(KeyId),
    /// The keyring has [`KEYS_MAX`] keys.
    #[error("a keyring has at most {KEYS_MAX} keys: remove one first")]
    Full,
    /// No key with this id is installed.
    #[error("no key with the id {0} is installed")]
    Unknown(KeyId),
    /// The key seals frames. Switch to another one before removing it.
    #[error("the key {0} seals frames: switch to another key first")]
    InUse(KeyId),
}

/// How a keyring with keys handles plain frames.
///
/// To introduce the first key into a running cluster, configure every member with [`SendPlain`](Self::SendPlain), then
/// every member with [`AcceptPlain`](Self::AcceptPlain), then with [`Strict`](Self::Strict). Members that are one step
/// apart open each other's frames.
///
/// In the first two modes anyone can forge plain frames. So both end at a given time, in nanoseconds on the caller's
/// clock, even if the change is not complete. [`Keyring::advance`] limits that time to [`PLAIN_MAX`] from its first
/// call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Mode {
    /// Sends plain frames, and accepts plain and sealed ones.
    SendPlain {
        /// When the mode becomes [`Strict`](Self::Strict).
        until: u64,
    },
    /// Sends sealed frames, and accepts plain and sealed ones.
    AcceptPlain {
        /// When the mode becomes [`Strict`](Self::Strict).
        until: u64,
    },
    /// Sends and accepts sealed frames only.
    Strict,
}

impl Mode {
    /// Returns when the mode becomes [`Strict`](Self::Strict); `None` if it is.
    #[must_use]
    pub const fn until(self) -> Option<u64> {
        match self {
            Self::SendPlain { until } | Self::AcceptPlain { until } => Some(until),
            Self::Strict => None,
        }
    }

    /// Returns the mode at the time `now`, with its end limited to [`PLAIN_MAX`] from then.
    fn at(self, now: u64) -> Self {
        let latest = now.saturating_add(PLAIN_MAX);
        match self {
            Self::SendPlain { until } | Self::AcceptPlain { until } if until <= now => Self::Strict,
            Self::SendPlain { until } => Self::SendPlain { until: until.min(latest) },
            Self::AcceptPlain { until } => Self::AcceptPlain { until: until.min(latest) },
            Self::Strict => Self::Strict,
        }
    }
}

/// A frame that could not be opened because the sender and this member have different keys or modes: one of them missed
/// a change of the keys.
///
/// The frame is not authenticated. Report a mismatch only for known members, and only as often as [`KeyMismatches`]
/// allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct KeyMismatch {
    /// Sender in the header of the frame.
    pub sender: MemberId,
    /// Key that sealed the frame; `None` for a plain frame.
    pub key: Option<KeyId>,
}

impl KeyMismatch {
    /// Returns the mismatch if `error`, which [`Keyring::open`] returned for `frame`, is due to different keys or
    /// modes.
    #[must_use]
    pub fn of(error: OpenError, frame: &[u8]) -> Option<Self> {
        match error {
            OpenError::UnknownKey(_) | OpenError::PlainRefused | OpenError::SealedRefused => {
                let Envelope { seal, key, header, .. } = Envelope::read(frame).ok()?;
                Some(Self { sender: header.sender, key: (seal != SealKind::Plain).then_some(key) })
            }
            _ => None,
        }
    }
}

/// Limits reports of mismatches to one for each sender and period, and to [`PER_PERIOD`](Self::PER_PERIOD) in total.
#[derive(Clone, Debug, Default)]
pub struct KeyMismatches(Vec<Reported>);

#[derive(Clone, Debug)]
struct Reported {
    sender: MemberId,
    at: u64,
}

impl KeyMismatches {
    /// Maximum number of reports in a period. It bounds the reports that an attacker without a key can cause.
    pub const PER_PERIOD: usize = 8;

    /// Returns whether to report a mismatch, and records it as reported. `now` and `period` have the same unit.
    pub fn should_report(&mut self, now: u64, period: u64, mismatch: KeyMismatch) -> bool {
        self.0.retain(|reported| now.saturating_sub(reported.at) < period);
        let sender = mismatch.sender;
        let is_due =
            self.0.len() < Self::PER_PERIOD && !self.0.iter().any(|reported| reported.sender == sender);
        if is_due {
            self.0.push(Reported { sender, at: now });
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mode_with_a_far_end_ends_within_thirty_days() {
        for mode in [Mode::SendPlain { until: u64::MAX }, Mode::AcceptPlain { until: u64::MAX }] {
            let mode = mode.at(7);
            assert_eq!(mode.until(), Some(7 + PLAIN_MAX));
            assert_eq!(mode.at(6 + PLAIN_MAX), mode);
            assert_eq!(mode.at(7 + PLAIN_MAX), Mode::Strict);
        }
    }
}
