//! The two back ends of the ciphers: the portable crates of `RustCrypto`, and ring with the feature `ring`.
//!
//! Both produce the same bytes. Tests compile the portable one in any case, so that enabling the feature in one crate
//! of a workspace does not leave it untested.

#[cfg(not(feature = "ring"))]
pub(crate) use self::portable::{Aes256Gcm, ChaCha20Poly1305};
#[cfg(feature = "ring")]
pub(crate) use self::ring::{Aes256Gcm, ChaCha20Poly1305};
use crate::seal::{NONCE_LEN, SUBKEY_LEN, TAG_LEN};

type Nonce = [u8; NONCE_LEN];
type Tag = [u8; TAG_LEN];

/// Authenticated encryption with associated data, set up with a subkey. Wiped when dropped.
pub(crate) trait Aead {
    fn new(subkey: &[u8; SUBKEY_LEN]) -> Self
    where
        Self: Sized;

    /// Encrypts `body`, of at most 4 GiB, in place. Returns the tag over `header` and the ciphertext.
    fn encrypt(&self, nonce: &Nonce, header: &[u8], body: &mut [u8]) -> Tag;

    /// Decrypts `body` in place and returns `true` if `tag` is valid, which is checked in constant time. Otherwise
    /// leaves `body` unchanged.
    fn decrypt(&self, nonce: &Nonce, header: &[u8], body: &mut [u8], tag: &Tag) -> bool;
}

#[cfg(any(not(feature = "ring"), test))]
pub(crate) mod portable {
    use aes_gcm::aead::consts::{U12, U16, U32};
    use aes_gcm::aead::{AeadInOut, KeyInit};
    use aes_gcm::aes::Aes256Enc;
    use zeroize::ZeroizeOnDrop;

    use super::{Aead, Nonce, SUBKEY_LEN, Tag};

    pub(crate) type Aes256Gcm = Cipher<aes_gcm::AesGcm<Aes256Enc, U12>>;
    pub(crate) type ChaCha20Poly1305 = Cipher<chacha20poly1305::ChaCha20Poly1305>;

    #[derive(Clone)]
    pub(crate) struct Cipher<C>(C);

    impl<C> Aead for Cipher<C>
    where
        C: AeadInOut<NonceSize = U12, TagSize = U16> + KeyInit<KeySize = U32> + ZeroizeOnDrop,
    {
        fn new(subkey: &[u8; SUBKEY_LEN]) -> Self {
            Self(C::new(subkey.into()))
        }

        #[expect(clippy::expect_used, reason = "both ciphers accept up to 64 GiB")]
        fn encrypt(&self, nonce: &Nonce, header: &[u8], body: &mut [u8]) -> Tag {
            self.0.encrypt_inout_detached(nonce.into(), header, body.into()).expect("at most 4 GiB").into()
        }

        fn decrypt(&self, nonce: &Nonce, header: &[u8], body: &mut [u8], tag: &Tag) -> bool {
            self.0.decrypt_inout_detached(nonce.into(), header, body.into(), tag.into()).is_ok()
        }
    }
}

#[cfg(feature = "ring")]
pub(crate) mod ring {
    use alloc::boxed::Box;
    use core::mem;

    use ring::aead::{self, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, UnboundKey};
    use zeroize::Zeroize;

    use super::{Aead, Nonce, SUBKEY_LEN, TAG_LEN, Tag};

    pub(crate) type Aes256Gcm = Cipher<true>;
    pub(crate) type ChaCha20Poly1305 = Cipher<false>;

    /// Maximum length of a body that is opened without an allocation, in bytes: that of a datagram on Ethernet.
    pub(super) const ON_STACK_MAX: usize = 1_472;

    /// One key, in a slice so that it can be wiped. "Less safe" means that the caller chooses the nonces.
    #[derive(Clone)]
    pub(crate) struct Cipher<const IS_AES: bool>(Box<[LessSafeKey]>);

    impl<const IS_AES: bool> Cipher<IS_AES> {
        #[expect(clippy::expect_used, reason = "only `drop` removes the key")]
        fn key(&self) -> &LessSafeKey {
            self.0.first().expect("one key")
        }
    }

    impl<const IS_AES: bool> Aead for Cipher<IS_AES> {
        #[expect(clippy::expect_used, reason = "both ciphers have keys of 32 bytes")]
        fn new(subkey: &[u8; SUBKEY_LEN]) -> Self {
            let algorithm = if IS_AES { &AES_256_GCM } else { &CHACHA20_POLY1305 };
            Self(Box::new([LessSafeKey::new(UnboundKey::new(algorithm, subkey).expect("32 bytes"))]))
        }

        #[expect(clippy::expect_used, reason = "both ciphers accept up to 64 GiB")]
        fn encrypt(&self, nonce: &Nonce, header: &[u8], body: &mut [u8]) -> Tag {
            let nonce = aead::Nonce::assume_unique_for_key(*nonce);
            let tag =
                self.key().seal_in_place_separate_tag(nonce, Aad::from(header), body).expect("at most 4 GiB");
            let mut bytes = [0; TAG_LEN];
            bytes.copy_from_slice(tag.as_ref());
            bytes
        }

        fn decrypt(&self, nonce: &Nonce, header: &[u8], body: &mut [u8], tag: &Tag) -> bool {
            // ring decrypts while it computes the tag, and zeroes the body if the tag is wrong. So it needs a backup.
            let (mut on_stack, on_heap);
            let backup: &[u8] = if body.len() <= ON_STACK_MAX {
                on_stack = [0; ON_STACK_MAX];
                let (backup, _) = on_stack.split_at_mut(body.len());
                backup.copy_from_slice(body);
                backup
            } else {
                on_heap = body.to_vec();
                &on_heap
            };
            let nonce = aead::Nonce::assume_unique_for_key(*nonce);
            let opened =
                self.key().open_in_place_separate_tag(nonce, Aad::from(header), (*tag).into(), body, 0..);
            let is_valid = opened.is_ok();
            if !is_valid {
                body.copy_from_slice(backup);
            }
            is_valid
        }
    }

    impl<const IS_AES: bool> Drop for Cipher<IS_AES> {
        // ring does not wipe keys. Safe code reaches their bytes only as the spare capacity of a vector.
        fn drop(&mut self) {
            let mut keys = mem::take(&mut self.0).into_vec();
            keys.clear();
            keys.spare_capacity_mut().zeroize();
        }
    }
}

#[cfg(all(test, feature = "ring"))]
mod tests {
    use alloc::vec::Vec;

    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::RngSeed;

    use super::ring::ON_STACK_MAX;
    use super::*;

    /// Seals with both back ends, and opens the result with both, first with one wrong bit.
    fn compare<A: Aead, B: Aead>(
        subkey: &[u8; SUBKEY_LEN],
        nonce: &Nonce,
        header: &[u8],
        text: &[u8],
        wrong: Index,
    ) {
        let first = A::new(subkey);
        let second = B::new(subkey);
        let mut sealed = text.to_vec();
        let tag = first.encrypt(nonce, header, &mut sealed);
        let mut other = text.to_vec();
        assert_eq!(second.encrypt(nonce, header, &mut other), tag);
        assert_eq!(other, sealed);

        let mut damaged = [header, &sealed, &tag].concat();
        let bit = wrong.index(damaged.len() * 8);
        damaged[bit / 8] ^= 1 << (bit % 8);
        let (damaged_header, rest) = damaged.split_at(header.len());
        let (damaged_body, damaged_tag) = rest.split_last_chunk().unwrap();
        for cipher in [&first as &dyn Aead, &second] {
            let mut body = damaged_body.to_vec();
            assert!(!cipher.decrypt(nonce, damaged_header, &mut body, damaged_tag));
            assert_eq!(body, damaged_body);
            let mut body = sealed.clone();
            assert!(cipher.decrypt(nonce, header, &mut body, &tag));
            assert_eq!(body, text);
        }
    }

    fn text() -> impl Strategy<Value = Vec<u8>> {
        let len = prop_oneof![0..300_usize, ON_STACK_MAX - 2..ON_STACK_MAX + 3, 0..70_000_usize];
        (len, any::<[u8; 31]>()).prop_map(|(len, bytes)| bytes.into_iter().cycle().take(len).collect())
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(depth::property_cases(256)) })]

        #[test]
        fn both_back_ends_seal_open_and_reject_alike(
            subkey: [u8; SUBKEY_LEN],
            nonce: Nonce,
            header in prop::collection::vec(any::<u8>(), 0..64),
            text in text(),
            wrong: Index,
        ) {
            compare::<portable::Aes256Gcm, ring::Aes256Gcm>(&subkey, &nonce, &header, &text, wrong);
            compare::<portable::ChaCha20Poly1305, ring::ChaCha20Poly1305>(&subkey, &nonce, &header, &text, wrong);
        }
    }
}
