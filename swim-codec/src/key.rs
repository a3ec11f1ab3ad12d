//! Shared keys and their cipher suites.

use alloc::boxed::Box;
use core::fmt;
use core::str::FromStr;

use hkdf::Hkdf;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use zeroize::{Zeroize, Zeroizing};

use crate::id::{Hex, decode_hex};
use crate::identity::PairSecret;
use crate::seal::{Cipher, SUBKEY_LEN, Scope};

/// A cipher suite. Each key belongs to one; to change the suite of a cluster, change its key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Suite {
    /// HMAC-SHA256, truncated to 16 bytes. Authenticates, but does not encrypt.
    HmacSha256,
    /// ChaCha20-Poly1305. Authenticates and encrypts; fast on every processor.
    ChaCha20Poly1305,
    /// AES-256-GCM. Authenticates and encrypts; the fastest suite on processors with AES instructions.
    #[default]
    Aes256Gcm,
}

impl Suite {
    /// All suites.
    pub const ALL: [Self; 3] = [Self::HmacSha256, Self::ChaCha20Poly1305, Self::Aes256Gcm];

    /// Returns the name as written in key files: `hmac-sha256`, `chacha20-poly1305` or `aes-256-gcm`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::HmacSha256 => "hmac-sha256",
            Self::ChaCha20Poly1305 => "chacha20-poly1305",
            Self::Aes256Gcm => "aes-256-gcm",
        }
    }
}

impl fmt::Display for Suite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A 32-byte secret shared by the members of a cluster, and its [`Suite`].
///
/// Generate the bytes with a cryptographic random number generator; a passphrase is too weak. A key is wiped from
/// memory when dropped, and neither printed nor serialised.
#[derive(Clone)]
pub struct Key {
    id: KeyId,
    fingerprint: KeyFingerprint,
    // Boxed, because moving an inline secret would leave a copy on the stack.
    secret: Box<Secret>,
    bytes: Box<Zeroizing<[u8; 32]>>,
    // Compiler-inserted padding would copy stale stack bytes, possibly secret ones, to memory that is freed unwiped.
    _no_padding: [u8; 7],
}

/// State precomputed from the bytes of a key, because the setup costs as much as sealing a short frame.
#[derive(Clone)]
pub(crate) enum Secret {
    HmacSha256(Hmac<Sha256>),
    Cipher(SubkeySource),
}

/// Derives a subkey for each epoch of each sender, so that no two senders can use the same nonce under one key.
#[derive(Clone)]
pub(crate) enum SubkeySource {
    ChaCha20Poly1305(Hkdf<Sha256>),
    Aes256Gcm(Hkdf<Sha256>),
}

impl SubkeySource {
    pub(crate) fn cipher(&self, scope: &Scope) -> Cipher {
        let (suite, hkdf, new_cipher): (_, _, fn(&[u8; SUBKEY_LEN]) -> Cipher) = match self {
            Self::ChaCha20Poly1305(hkdf) => (Suite::ChaCha20Poly1305, hkdf, Cipher::chacha20_poly1305),
            Self::Aes256Gcm(hkdf) => (Suite::Aes256Gcm, hkdf, Cipher::aes_256_gcm),
        };
        let Scope { cluster, sender, epoch, .. } = scope;
        let (suite, epoch) = (suite.as_str().as_bytes(), epoch.to_be_bytes());
        let info = [b"swim ", suite, cluster.as_bytes(), sender.as_bytes(), &epoch, scope.generation()];
        let mut subkey = Zeroizing::new([0; SUBKEY_LEN]);
        derive(hkdf, &info, &mut *subkey);
        new_cipher(&subkey)
    }
}

impl Key {
    /// Creates a key for [`Suite::Aes256Gcm`].
    #[must_use]
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self::new(Suite::default(), bytes)
    }

    /// Creates a key. The caller must wipe its own copy of `bytes`.
    #[must_use]
    pub fn new(suite: Suite, mut bytes: [u8; 32]) -> Self {
        // HKDF needs no salt, because the input is uniformly random.
        let hkdf = Hkdf::new(None, &bytes);
        let (mut id, mut fingerprint) = ([0; 1], [0; 8]);
        derive(&hkdf, &[b"swim key id"], &mut id);
        derive(&hkdf, &[b"swim key fingerprint ", suite.as_str().as_bytes()], &mut fingerprint);
        let [id] = id;
        let secret = Box::new(match suite {
            Suite::HmacSha256 => Secret::HmacSha256(hmac(&bytes)),
            Suite::ChaCha20Poly1305 => Secret::Cipher(SubkeySource::ChaCha20Poly1305(hkdf)),
            Suite::Aes256Gcm => Secret::Cipher(SubkeySource::Aes256Gcm(hkdf)),
        });
        let mut kept = Box::new(Zeroizing::new([0; 32]));
        kept.copy_from_slice(&bytes);
        bytes.zeroize();
        let fingerprint = KeyFingerprint(fingerprint);
        Self { id: KeyId(id), fingerprint, secret, bytes: kept, _no_padding: [0; 7] }
    }

    /// Returns the key with the same bytes for another suite. It has the same id, and another fingerprint.
    #[must_use]
    pub fn with_suite(&self, suite: Suite) -> Self {
        Self::new(suite, **self.bytes)
    }

    /// Returns the id that frames sealed with this key carry.
    #[must_use]
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// Returns the fingerprint, by which operators check that two members have the same key.
    #[must_use]
    pub const fn fingerprint(&self) -> KeyFingerprint {
        self.fingerprint
    }

    /// Returns the suite that this key is for.
    #[must_use]
    pub fn suite(&self) -> Suite {
        match *self.secret {
            Secret::HmacSha256(_) => Suite::HmacSha256,
            Secret::Cipher(SubkeySource::ChaCha20Poly1305(_)) => Suite::ChaCha20Poly1305,
            Secret::Cipher(SubkeySource::Aes256Gcm(_)) => Suite::Aes256Gcm,
        }
    }

    pub(crate) fn secret(&self) -> &Secret {
        &self.secret
    }

    /// Derives the cipher for frames between two members.
    ///
    /// The subkey depends on this key as well as on `secret`, so removing the shared key also revokes the member's
    /// pairwise subkeys.
    pub(crate) fn pair_cipher(&self, secret: &PairSecret, scope: &Scope) -> Cipher {
        let Scope { cluster, sender, epoch, .. } = scope;
        let (suite, epoch) = (self.suite(), epoch.to_be_bytes());
        let pair: [&[u8]; 3] = [b"swim pair ", suite.as_str().as_bytes(), secret.as_bytes()];
        let [label, name, secret] = pair;
        let info = [label, name, secret, cluster.as_bytes(), sender.as_bytes(), &epoch, scope.generation()];
        let mut subkey = Zeroizing::new([0; SUBKEY_LEN]);
        match &*self.secret {
            // The key also authenticates frames, but those start with "SW", so no frame has this input.
            Secret::HmacSha256(mac) => {
                let mac = pair.iter().fold(mac.clone(), Mac::chain_update);
                subkey.iter_mut().zip(mac.finalize().as_bytes()).for_each(|(to, from)| *to = *from);
                Cipher::HmacSha256(Box::new(hmac(&subkey)))
            }
            Secret::Cipher(SubkeySource::ChaCha20Poly1305(hkdf)) => {
                derive(hkdf, &info, &mut *subkey);
                Cipher::chacha20_poly1305(&subkey)
            }
            Secret::Cipher(SubkeySource::Aes256Gcm(hkdf)) => {
                derive(hkdf, &info, &mut *subkey);
                Cipher::aes_256_gcm(&subkey)
            }
        }
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key")
            .field("suite", &self.suite())
            .field("fingerprint", &self.fingerprint)
            .finish_non_exhaustive()
    }
}

/// Identifies a key in the header of a frame: one byte, derived from the key with HKDF-SHA256. Not secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(u8);

impl KeyId {
    /// The id in the header of a plain frame.
    pub(crate) const NONE: Self = Self(0);

    /// Creates an id from its byte.
    #[must_use]
    pub const fn new(id: u8) -> Self {
        Self(id)
    }

    /// Returns the id as its byte.
    #[must_use]
    pub const fn get(self) -> u8 {
        self.0
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:02x}", self.0)
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyId({self})")
    }
}

/// Identifies a key and its suite to operators: eight bytes, printed as 16 hexadecimal digits. Not secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyFingerprint([u8; 8]);

impl fmt::Display for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Hex(&self.0))
    }
}

impl fmt::Debug for KeyFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyFingerprint({self})")
    }
}

/// Number of hexadecimal digits in the text of a key.
const DIGITS: usize = 64;

/// Maximum length that an error message states exactly, slightly above that of the longest key with its suite. Longer
/// text is not a mistyped key, and its length would not help.
const REPORTED_LEN_MAX: usize = 83;

impl FromStr for Key {
    type Err = InvalidKey;

    /// Parses `SUITE:DIGITS`, or `DIGITS` alone for [`Suite::Aes256Gcm`], with 64 hexadecimal digits. Ignores
    /// surrounding white space.
    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        let text = text.trim();
        let (suite, digits) = match text.split_once(':') {
            Some((name, digits)) => {
                let suite = Suite::ALL.into_iter().find(|suite| suite.as_str() == name);
                (suite.ok_or(InvalidKey::Suite)?, digits.as_bytes())
            }
            None => (Suite::default(), text.as_bytes()),
        };
        let (pairs, []) = digits.as_chunks::<2>() else { return Err(InvalidKey::Length(digits.len())) };
        let mut bytes = Zeroizing::new([0; 32]);
        if pairs.len() != bytes.len() {
            return Err(InvalidKey::Length(digits.len()));
        }
        decode_hex(pairs, &mut *bytes).ok_or(InvalidKey::NoDigit)?;
        Ok(Self::new(suite, *bytes))
    }
}

/// The error when parsing a [`Key`]. It quotes nothing of the text, which may be a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InvalidKey {
    /// There are not 64 digits, but this many characters.
    Length(usize),
    /// A character is not a hexadecimal digit.
    NoDigit,
    /// The text before the colon is not the name of a [`Suite`].
    Suite,
}

impl fmt::Display for InvalidKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Length(len @ ..=REPORTED_LEN_MAX) => {
                write!(f, "a key has {DIGITS} hexadecimal digits, this one has {len} characters")
            }
            Self::Length(_) => {
                write!(f, "a key has {DIGITS} hexadecimal digits, this one has many more characters")
            }
            Self::NoDigit => write!(f, "a key has {DIGITS} hexadecimal digits, and here is something else"),
            Self::Suite => {
                write!(f, "before a colon stands one of")?;
                Suite::ALL.iter().try_for_each(|suite| write!(f, " {suite}"))
            }
        }
    }
}

impl core::error::Error for InvalidKey {}

/// Fills `bytes` with the HKDF output for the concatenated parts of `info`.
#[expect(clippy::expect_used, reason = "HKDF-SHA256 outputs up to 8160 bytes, and callers need at most 32")]
pub(crate) fn derive(hkdf: &Hkdf<Sha256>, info: &[&[u8]], bytes: &mut [u8]) {
    hkdf.expand_multi_info(info, bytes).expect("at most 32 bytes");
}

/// Creates an HMAC-SHA256 with a 32-byte key.
pub(crate) fn hmac(key: &[u8; 32]) -> Hmac<Sha256> {
    // HMAC pads its key to one block with zeros. A key of exactly one block needs no length check that could fail.
    let mut block = [0; 64];
    block.iter_mut().zip(key).for_each(|(to, from)| *to = *from);
    let mac = Hmac::new((&block).into());
    block.zeroize();
    mac
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::format;
    use alloc::string::String;

    use super::*;

    #[test]
    fn key_ids_match_other_hkdf_implementations() {
        let counting = core::array::from_fn(|at| u8::try_from(at).unwrap());
        assert_eq!(Key::from_bytes(counting).id(), KeyId(0xdb));
        assert_eq!(Key::from_bytes([0; 32]).id(), KeyId(0x2));
    }

    #[test]
    fn the_state_of_a_key_is_wiped_on_drop() {
        // An HMAC consists of two states of the hash, and HKDF of one HMAC.
        fn is_wiped<T: zeroize::ZeroizeOnDrop>() {}
        is_wiped::<Sha256>();
    }

    #[test]
    fn fingerprints_of_other_keys_and_suites_differ() {
        let mut other = [1; 32];
        other[31] = 2;
        let fingerprints = Suite::ALL
            .iter()
            .flat_map(|&suite| [[1; 32], other].map(|bytes| Key::new(suite, bytes).fingerprint()));
        assert_eq!(fingerprints.collect::<BTreeSet<_>>().len(), 6);
    }

    #[test]
    fn debug_output_contains_no_secret() {
        let key = Key::new(Suite::Aes256Gcm, [0xab; 32]);
        let expected = format!("Key {{ suite: Aes256Gcm, fingerprint: {:?}, .. }}", key.fingerprint());
        assert_eq!(format!("{key:?}"), expected);
    }

    #[test]
    fn a_key_of_any_suite_is_parsed() {
        let mut bytes = [0x0a; 32];
        bytes.iter_mut().skip(1).step_by(2).for_each(|byte| *byte = 0xb9);
        let digits = "0aB9".repeat(16);
        for suite in Suite::ALL {
            let expected = Key::new(suite, bytes).fingerprint();
            let read = format!("{suite}:{digits}\n").parse::<Key>().unwrap();
            assert_eq!((read.suite(), read.fingerprint()), (suite, expected));
        }
    }

    #[test]
    fn a_key_that_names_no_suite_encrypts() {
        let parsed = "07".repeat(32).parse::<Key>().unwrap();
        let expected = Key::new(Suite::Aes256Gcm, [7; 32]).fingerprint();
        assert_eq!([parsed.fingerprint(), Key::from_bytes([7; 32]).fingerprint()], [expected; 2]);
    }

    #[test]
    fn white_space_around_a_key_is_ignored() {
        let digits = "0aB9".repeat(16);
        let fingerprint = |text: &str| text.parse::<Key>().map(|key| key.fingerprint());
        let expected = fingerprint(&digits);
        assert!(expected.is_ok());
        let around = [("", "\r\n"), (" ", "\n\n"), ("\t", " ")];
        for (before, after) in around {
            assert_eq!(fingerprint(&format!("{before}{digits}{after}")), expected, "{before:?} {after:?}");
        }
    }

    #[test]
    fn text_that_is_not_a_key_is_rejected_with_the_reason() {
        let digits = "ab".repeat(32);
        let invalid = [
            (String::new(), InvalidKey::Length(0)),
            ("\n".into(), InvalidKey::Length(0)),
            (digits[1..].into(), InvalidKey::Length(63)),
            (digits[2..].into(), InvalidKey::Length(62)),
            (format!("{digits}00"), InvalidKey::Length(66)),
            (format!("{} {}", &digits[1..], &digits[1..]), InvalidKey::Length(127)),
            (format!("\"{digits}"), InvalidKey::Length(65)),
            (format!("0x{}", &digits[2..]), InvalidKey::NoDigit),
            (digits.replace('a', "g"), InvalidKey::NoDigit),
            (format!("aes:{digits}"), InvalidKey::Suite),
            (format!("aes-256-gcm:{}", &digits[2..]), InvalidKey::Length(62)),
        ];
        for (text, expected) in &invalid {
            assert_eq!(text.parse::<Key>().map(|key| key.suite()), Err(*expected), "{text:?}");
        }
    }
}
