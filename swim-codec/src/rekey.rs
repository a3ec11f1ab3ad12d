//! Rekeying by volume: no subkey encrypts more than 256 GiB. TLS 1.3 allows AES-GCM about 360 GiB (RFC 8446 §5.5).
//!
//! A sender starts with one subkey for its epoch. Once it has sealed [`FIRST_VOLUME`], it sets [`REKEYED`] in each
//! header, and the subkey also depends on the *generation*: the high 32 bits of the sequence. A generation has 65 536
//! frames, of at most [4 MiB](crate::limits::STREAM_FRAME_MAX). Receivers read all of this from the header, so they keep
//! no state, and frames may arrive in any order.

use crate::sequence::Sequence;

/// The bit in the header that marks a frame whose subkey depends on its generation.
pub(crate) const REKEYED: u8 = 8;
/// Number of ranges of sequences that advance independently: one for links, and one for all other frames.
pub(crate) const RANGES: usize = 2;
/// Bytes that each range seals with the first subkey, which both share.
const FIRST_VOLUME: u64 = 128 << 30;

/// Returns the value for the range of a sequence.
pub(crate) fn in_range<T>([others, links]: &mut [T; RANGES], sequence: Sequence) -> &mut T {
    if sequence > Sequence::DATAGRAM_MAX { links } else { others }
}

pub(crate) fn generation(sequence: Sequence) -> [u8; 4] {
    let [generation @ .., _, _] = sequence.to_be_bytes();
    generation
}

/// Bytes that a member has sealed in one range of sequences.
#[derive(Clone, Copy)]
pub(crate) struct Volume(u64);

impl Volume {
    pub(crate) const ZERO: Self = Self(0);

    pub(crate) const fn add(&mut self, bytes: usize) {
        self.0 = self.0.saturating_add(bytes as u64);
    }

    /// Returns whether the first subkey must not encrypt any more.
    pub(crate) const fn is_spent(self) -> bool {
        self.0 >= FIRST_VOLUME
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use hkdf::Hkdf;
    use sha2::Sha256;

    use super::*;
    use crate::seal::{Cipher, Seal};
    use crate::{ClusterId, Destination, Epoch, Header, Key, Keyring, Name, OpenError, OperatorKey, Suite};

    const ON_LINK: u64 = Sequence::MAX.get();

    fn name(name: &str) -> Name {
        Name::new(name).unwrap()
    }

    fn cluster() -> ClusterId {
        ClusterId::from_name("c")
    }

    fn keyring(suite: Suite) -> Keyring {
        Keyring::sealed(Key::new(suite, [7; 32]))
    }

    /// Leaves room for one more frame under the first subkey, except on links.
    fn nearly_spent(mut keyring: Keyring) -> Keyring {
        keyring.volumes[0] = Volume(FIRST_VOLUME - 1);
        keyring
    }

    fn seal(alice: &mut Keyring, sequence: u64) -> Vec<u8> {
        let header = Header {
            cluster: cluster(),
            sender: name("alice").id(),
            epoch: Epoch::default(),
            sequence: Sequence::new(sequence).unwrap(),
            destination: Destination::UNKNOWN,
        };
        let mut frame = Vec::new();
        alice.frame_to(name("bob").id(), &header, 1_400, &mut frame).seal();
        frame
    }

    fn is_rekeyed(frame: &[u8]) -> bool {
        frame[2] & REKEYED != 0
    }

    #[test]
    fn a_member_rekeys_after_its_first_volume_and_its_frames_open_in_any_order() {
        for (suite, has_identities) in
            [Suite::Aes256Gcm, Suite::ChaCha20Poly1305].into_iter().flat_map(|it| [(it, false), (it, true)])
        {
            let (mut alice, mut bob) = (nearly_spent(keyring(suite)), keyring(suite));
            if has_identities {
                let operator = OperatorKey::new([1; 32], 0);
                alice.set_identity(operator.identity(name("alice"), [2; 32], 1), true).unwrap();
                bob.set_identity(operator.identity(name("bob"), [3; 32], 1), true).unwrap();
                alice.add_certificate(&bob.identity().unwrap().certificate);
                bob.add_certificate(&alice.identity().unwrap().certificate);
            }
            let mut frames = [1, 2, ON_LINK, 1 << 16].map(|sequence| seal(&mut alice, sequence));
            assert_eq!(frames.each_ref().map(|frame| is_rekeyed(frame)), [false, true, false, true]);
            for frame in frames.iter_mut().rev() {
                assert_eq!(Header::is_of_pair(frame), has_identities);
                assert!(bob.open(cluster(), frame).is_ok(), "{suite}");
            }
        }
    }

    #[test]
    fn each_generation_has_the_documented_subkey() {
        let mut alice = nearly_spent(keyring(Suite::Aes256Gcm));
        seal(&mut alice, 1);
        for sequence in [2, (1 << 16) - 1, 1 << 16, 1 << 40] {
            let mut frame = seal(&mut alice, sequence);
            let info = [b"swim aes-256-gcm", &frame[4..30]].concat();
            let mut subkey = [0; 32];
            Hkdf::<Sha256>::new(None, &[7; 32]).expand(&info, &mut subkey).unwrap();
            let id = alice.key_ids().next().unwrap();
            assert!(Seal::Cipher(id, &Cipher::aes_256_gcm(&subkey)).open(&mut frame).is_ok(), "{sequence}");
        }
    }

    #[test]
    fn a_keyring_that_replaces_another_continues_its_volume() {
        let (mut old, mut new) = (nearly_spent(keyring(Suite::Aes256Gcm)), keyring(Suite::Aes256Gcm));
        seal(&mut old, 1);
        new.inherit_identity(&mut old);
        assert!(is_rekeyed(&seal(&mut new, 2)));
    }

    #[test]
    fn frames_that_are_not_encrypted_are_never_rekeyed() {
        for keyring in [Keyring::plain(), keyring(Suite::HmacSha256)] {
            let mut alice = nearly_spent(keyring);
            seal(&mut alice, 1);
            let mut frame = seal(&mut alice, 2);
            assert!(alice.open(cluster(), &mut frame).is_ok() && !is_rekeyed(&frame));
            frame[2] |= REKEYED;
            assert_eq!(alice.open(cluster(), &mut frame), Err(OpenError::UnknownSeal));
        }
    }
}
