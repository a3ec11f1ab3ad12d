//! Keys, identities and bans, read from files or text.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use swim_core::{InvalidDocument, InvalidKey, Keyring, Name};
use zeroize::Zeroizing;

use crate::Error;
use crate::key_text::{decode, parse_key};

/// Maximum length of a key file, in bytes. It leaves room for whitespace and quotes.
const KEY_FILE_MAX: usize = 1024;
/// Maximum length of the file of an identity or a ban, in bytes. It leaves room for comments.
const DOCUMENT_FILE_MAX: usize = 8 << 10;
/// A path that consists of at least this many hexadecimal digits is taken for a key, or for most of one.
const SECRET_DIGITS: usize = 32;

/// The secret key that all members of a cluster share.
///
/// `swim keygen cluster.key` creates one. It converts from and into a [`swim_core::Key`], and into
/// a [`Keyring`].
#[derive(Clone, Debug)]
pub struct Key(swim_core::Key);

impl Key {
    /// Reads a file written by `swim keygen` or `serf keygen`, or the first key of a Serf keyring, as `swim run` does.
    /// Ignores a byte order mark, whitespace and quotes. A Serf key needs 32 bytes, and encrypts with AES-GCM.
    ///
    /// # Errors
    ///
    /// [`Error::KeyFile`]. It never contains the key.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        if is_secret(path) {
            return Err(Error::KeyFile { path: "<hidden>".into(), reason: KeyFileError::IsKey });
        }
        let fail = |reason| Error::KeyFile { path: PathBuf::from(path), reason };
        let text = read(path, KEY_FILE_MAX).map_err(|error| fail(KeyFileError::Unreadable(error)))?;
        let text = decode(&text).ok_or_else(|| fail(KeyFileError::Invalid(InvalidKey::NoDigit)))?;
        text.parse().map_err(|error| fail(KeyFileError::Invalid(error)))
    }

    /// Creates a key from 32 random bytes. It authenticates and encrypts, with AES-256-GCM.
    #[must_use]
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(swim_core::Key::from_bytes(bytes))
    }
}

impl FromStr for Key {
    type Err = InvalidKey;

    /// Parses the text of a [key file](Self::from_file), without a byte order mark, for example from an environment variable.
    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        parse_key(text).map(Self)
    }
}

impl From<Key> for Keyring {
    /// Seals frames with this key, and rejects plain ones.
    fn from(key: Key) -> Self {
        Self::sealed(key.0)
    }
}

/// A key file cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    /// The path is itself a key.
    #[error("this is a key, not the path of a file")]
    IsKey,
    /// The operating system cannot read the file.
    #[error("{0}")]
    Unreadable(io::Error),
    /// The content of the file is not a key.
    #[error("{0}")]
    Invalid(InvalidKey),
}

/// The certificate of a member and its secret key. Each member has its own.
///
/// `swim keygen --member alice --signed-by operator.key alice.id` creates one.
/// [`Builder::identity`](crate::Builder::identity) uses it.
#[derive(Clone, Debug)]
pub struct Identity(swim_core::Identity);

/// A signed statement of an operator that revokes all earlier identities of a member.
///
/// `swim ban alice --signed-by operator.key alice.ban` creates one. [`Handle::ban`](crate::Handle::ban) sends it to the
/// cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ban(swim_core::Ban);

impl Identity {
    /// Reads a file written by `swim keygen --member`. Ignores a byte order mark, and whitespace around its lines.
    ///
    /// # Errors
    ///
    /// [`Error::IdentityFile`]. It never contains the content of the file.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, Error> {
        let fail = |(path, reason)| Error::IdentityFile { path, reason };
        read_document(path.as_ref()).map(Self).map_err(fail)
    }
}

impl Ban {
    /// Reads a file written by `swim ban --signed-by`. Ignores a byte order mark, and whitespace around its lines.
    ///
    /// # Errors
    ///
    /// [`Error::BanFile`]. It never contains the content of the file.
    pub fn from_file(path: impl AsRef<Path>) -> Result<Self, Error> {
        let fail = |(path, reason)| Error::BanFile { path, reason };
        read_document(path.as_ref()).map(Self).map_err(fail)
    }
}

/// The file of an identity or a ban cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DocumentFileError {
    /// The path is itself the content of a file.
    #[error("this is the content of a file, not its path")]
    IsText,
    /// The operating system cannot read the file.
    #[error("{0}")]
    Unreadable(io::Error),
    /// The content of the file is not an identity or not a ban.
    #[error("{0}")]
    Invalid(InvalidDocument),
}

/// An identity does not fit a member, or is missing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// The identity belongs to another member.
    #[error(
        "the identity belongs to {:?}, and this member is {:?}: make one for it with \
         swim keygen --member NAME --signed-by OPERATOR-KEY FILE",
        .owner.as_str(),
        .member.as_str()
    )]
    OfOther {
        /// Name in the identity.
        owner: Name,
        /// Name of this member.
        member: Name,
    },
    /// The cluster has no shared key, which identities require.
    #[error("an identity also needs the shared key of the cluster: pass it instead of a plain keyring")]
    NoKey,
    /// Identities are required, and this member does not have one.
    #[error("identities are required, but this member has none: pass it with identity(...)")]
    Missing,
}

/// Adds an identity to the keyring of a member, which may already have one.
pub(crate) fn add_identity(
    keyring: &mut Keyring,
    member: &Name,
    identity: Option<Identity>,
    is_required: bool,
) -> Result<(), IdentityError> {
    let is_required = is_required || keyring.requires_identity();
    match identity.map(|identity| identity.0).or_else(|| keyring.identity().cloned()) {
        None if is_required => Err(IdentityError::Missing),
        None => Ok(()),
        Some(identity) if identity.name() != member => {
            Err(IdentityError::OfOther { owner: identity.name().clone(), member: member.clone() })
        }
        Some(identity) => keyring.set_identity(identity, is_required).map_err(|_plain| IdentityError::NoKey),
    }
}

fn read_document<T: FromStr<Err = InvalidDocument>>(path: &Path) -> Result<T, (PathBuf, DocumentFileError)> {
    if is_secret(path) || path.to_string_lossy().contains('\n') {
        return Err(("<hidden>".into(), DocumentFileError::IsText));
    }
    let fail = |reason| (path.into(), reason);
    let text = read(path, DOCUMENT_FILE_MAX).map_err(|error| fail(DocumentFileError::Unreadable(error)))?;
    let parsed = decode(&text).map_or(Err(InvalidDocument::NoDocument), |text| text.parse());
    parsed.map_err(|error| fail(DocumentFileError::Invalid(error)))
}

/// Reads at most `len_max` bytes of a file with a secret.
fn read(path: &Path, len_max: usize) -> io::Result<Zeroizing<Vec<u8>>> {
    // A buffer that grows would leave copies of the secret in memory.
    let mut text = Zeroizing::new(Vec::with_capacity(len_max + 1));
    File::open(path)?.take(len_max as u64).read_to_end(&mut text)?;
    Ok(text)
}

/// Returns whether a path is probably a key that was passed by mistake. Errors must not print it.
fn is_secret(path: &Path) -> bool {
    let text = path.to_str().unwrap_or_default().trim();
    let digits = text.rsplit(':').next().unwrap_or_default();
    let is_hexadecimal = digits.len() >= SECRET_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_hexadecimal || parse_key(text).is_ok() && !path.exists()
}

macro_rules! wraps {
    ($($kind:ident)+) => {$(
        impl From<swim_core::$kind> for $kind {
            fn from(inner: swim_core::$kind) -> Self {
                Self(inner)
            }
        }

        impl From<$kind> for swim_core::$kind {
            fn from(outer: $kind) -> Self {
                outer.0
            }
        }

        impl Deref for $kind {
            type Target = swim_core::$kind;

            fn deref(&self) -> &swim_core::$kind {
                &self.0
            }
        }
    )+};
}

wraps!(Key Identity Ban);

macro_rules! parses {
    ($($kind:ident)+) => {$(
        impl FromStr for $kind {
            type Err = InvalidDocument;

            /// Parses the content of a [file](Self::from_file).
            fn from_str(text: &str) -> Result<Self, InvalidDocument> {
                text.parse().map(Self)
            }
        }
    )+};
}

parses!(Identity Ban);

#[cfg(test)]
mod tests {
    use std::env;
    use std::fs;
    use std::process;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use swim_core::{BanOutcome, OperatorKey};

    use super::*;
    use crate::Builder;

    const DIGITS: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";

    /// Writes a new file, reads it, and removes it.
    fn read_back<T>(text: impl AsRef<[u8]>, from_file: fn(PathBuf) -> T) -> T {
        static FILES: AtomicUsize = AtomicUsize::new(0);
        let number = FILES.fetch_add(1, Ordering::Relaxed);
        let file = env::temp_dir().join(format!("swim-driver-{}-{number}", process::id()));
        fs::write(&file, text).expect("a file");
        let read = from_file(file.clone());
        fs::remove_file(&file).expect("it exists");
        read
    }

    #[test]
    fn whitespace_and_quotes_around_a_key_are_ignored() {
        let expected = DIGITS.parse::<swim_core::Key>().expect("a key").fingerprint();
        for text in [
            format!("{DIGITS}\n"),
            format!("{DIGITS}\r\n"),
            format!("{DIGITS}\n\n"),
            format!("\u{feff}{DIGITS}\n"),
            format!("  {DIGITS} \n"),
            format!("\"{DIGITS}\"\r\n"),
            format!("'{DIGITS}'"),
        ] {
            let key = read_back(&text, Key::from_file).expect(&text);
            assert_eq!(key.fingerprint(), expected, "{text:?}");
        }
        let sealed = read_back(format!("aes-256-gcm:{DIGITS}\n"), Key::from_file).expect("a key");
        assert_eq!(sealed.suite(), swim_core::Suite::Aes256Gcm);
    }

    #[test]
    fn a_key_of_serf_is_read_and_never_shown() {
        let serf = "ABEiM0RVZneImaq7zN3u/wARIjNEVWZ3iJmqu8zd7v8=";
        let expected =
            format!("aes-256-gcm:{DIGITS}").parse::<swim_core::Key>().expect("a key").fingerprint();
        let utf16: Vec<_> = format!("\u{feff}{serf}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for text in [format!("{serf}\n").into_bytes(), format!("[\n  \"{serf}\"\n]").into_bytes(), utf16] {
            assert_eq!(read_back(text, Key::from_file).expect("a key").fingerprint(), expected);
        }
        assert_eq!(serf.parse::<Key>().expect("a key").fingerprint(), expected);
        assert!(!Key::from_file(serf).expect_err("no file").to_string().contains(&serf[..8]));
    }

    #[test]
    fn no_error_shows_a_key() {
        let almost = format!("{}g", &DIGITS[1..]);
        let errors = [
            Key::from_file(DIGITS).expect_err("no file"),
            Key::from_file(format!("aes-256-gcm:{DIGITS}")).expect_err("no file"),
            Key::from_file(&DIGITS[2..]).expect_err("no file"),
            read_back(almost, Key::from_file).expect_err("no key"),
            read_back(DIGITS.repeat(40), Key::from_file).expect_err("no key"),
            read_back([0xff; 64], Key::from_file).expect_err("no key"),
        ];
        for error in errors {
            assert!(!format!("{error} {error:?}").contains("ccddeeff0011"), "{error}");
        }
    }

    #[test]
    fn the_error_for_a_missing_key_file_has_its_path_and_the_command_that_creates_it() {
        let error = Key::from_file("/nonexistent/cluster.key").expect_err("no file").to_string();
        assert!(error.contains("/nonexistent/cluster.key") && error.contains("swim keygen"), "{error}");
    }

    const SECRET: [u8; 32] = [0xab; 32];

    fn operator() -> OperatorKey {
        OperatorKey::new(SECRET, 1_000)
    }

    fn identity(name: &str) -> Identity {
        operator().identity(Name::new(name).expect("a name"), SECRET, 2_000).into()
    }

    fn ban() -> Ban {
        operator().ban(Name::new("db-1").expect("a name"), 3_000).into()
    }

    #[test]
    fn whitespace_and_comments_in_an_identity_or_a_ban_are_ignored() {
        let changed = |text: &str| format!("\u{feff}# db-1, rack 4\r\n\r\n {}", text.replace('\n', " \r\n "));
        let (written, banned) = (identity("db-1").to_text(), ban().to_string());
        let read = read_back(changed(&written), Identity::from_file).expect("an identity");
        assert_eq!(*read.to_text(), *written);
        let read = read_back(changed(&banned), Ban::from_file).expect("a ban");
        assert_eq!(read.to_string(), banned);
    }

    #[test]
    fn the_error_for_an_invalid_document_has_a_remedy_and_no_secret() {
        let (written, key) = (identity("db-1").to_text(), operator().to_text());
        let missing = |text: &str| Identity::from_file(text).map(drop);
        let of_file = |text: &str| read_back(text, Identity::from_file).map(drop);
        let of_ban = |text: &str| read_back(text, Ban::from_file).map(drop);
        for (refused, why) in [
            (missing("/nonexistent/db-1.id"), "/nonexistent/db-1.id"),
            (missing(&written), "this is the content of a file"),
            (missing(&"ab".repeat(32)), "this is the content of a file"),
            (of_file(&key), "key of an operator, which belongs on no host"),
            (of_file(&written.replace("db-1", "db-2")), "a line was changed"),
            (of_file(&written[..written.len() - 9]), "`secret = …` is missing or damaged"),
            (of_file(&ban().to_string()), "this is a ban"),
            (of_ban(&written), "this is the identity of a member"),
            (of_ban(&key), "key of an operator, which belongs on no host"),
        ] {
            let refused = refused.expect_err(why).to_string();
            assert!(refused.contains(why) && refused.contains("swim "), "{refused}");
            assert!(!refused.contains("abababab") && !refused.contains('\n'), "{refused}");
        }
    }

    #[test]
    fn a_member_does_not_start_with_the_identity_of_another_one() {
        let member = |keyring: Keyring| {
            Builder::new("docs", "db-1", keyring, |handle, _, _| Ok(handle)).bind("127.0.0.1:0")
        };
        let sealed = || Keyring::sealed(swim_core::Key::from_bytes([7; 32]));
        let refused = |builder: Builder<_>| match builder.spawn().expect_err("invalid") {
            Error::Identity(why) => why,
            other => panic!("{other}"),
        };
        let (owner, own) = (identity("db-2").name().clone(), identity("db-1").name().clone());
        let foreign = IdentityError::OfOther { owner, member: own };
        assert_eq!(refused(member(sealed()).identity(identity("db-2"))), foreign);
        assert_eq!(refused(member(Keyring::plain()).identity(identity("db-1"))), IdentityError::NoKey);
        assert_eq!(refused(member(sealed()).require_identities()), IdentityError::Missing);

        let started = member(sealed()).identity(identity("db-1")).require_identities().spawn();
        let started = started.expect("a member");
        assert!(started.with_node(|node| node.keyring().requires_identity()));
        assert_eq!(
            started.ban(&operator().ban(Name::new("db-2").expect("a name"), 3_000)),
            BanOutcome::ShutOut
        );
    }

    #[test]
    fn a_member_starts_with_the_bans_of_its_own_operator() {
        let other = OperatorKey::new([1; 32], 1_000).ban(Name::new("db-3").expect("a name"), 3_000);
        let keyring = Keyring::sealed(swim_core::Key::from_bytes([7; 32]));
        let member = Builder::new("docs", "db-2", keyring, |handle, _, _| Ok(handle)).bind("127.0.0.1:0");
        let started = member.identity(identity("db-2")).ban(ban()).ban(other).spawn().expect("a member");
        let banned = started.with_node(|node| {
            node.keyring().bans().map(|(ban, _)| ban.name().to_string()).collect::<Vec<_>>()
        });
        assert_eq!(banned, ["db-1"]);
    }
}
