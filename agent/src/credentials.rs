//! Credentials in files, which an operator creates and copies between hosts: keys, identities and bans. `swim keygen`
//! creates keys and identities.
//!
//! A key file contains 64 hexadecimal digits and a newline, with the name of the suite and a colon in front:
//! `aes-256-gcm:0123…`. Digits alone mean that suite. White space, quotes and byte order marks are ignored. Keys of Serf
//! are read, too.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use base64ct::{Base64, Encoding};
use clap::Args;
use swim_core::{
    Ban, BanOutcome, Identity, InvalidDocument, InvalidKey, Key, Keyring, Name, OperatorKey, Suite,
};
use swim_driver::internal::{parse_key, short_key_len};
use zeroize::Zeroizing;

use crate::clock::{self, show_date};
use crate::files::{self, cannot_read, read_error, shown, warn_if_readable, write_new};
use crate::problem::{Problem, StandardOutput, inform};
use crate::text::printable;

/// Maximum size of a file, including comments.
const DOCUMENT_MAX: usize = 8 << 10;

/// Texts for errors about one kind of file.
struct DocumentKind {
    name: &'static str,
    remedy: &'static str,
}

const OPERATOR_KEY: DocumentKind = DocumentKind {
    name: "operator's key",
    remedy: "Use the key that signed the other identities, or create the first one with: swim keygen --operator FILE",
};
const IDENTITY: DocumentKind = DocumentKind {
    name: "identity",
    remedy: "Create one with the operator's key: swim keygen --member NAME --signed-by operator.key FILE",
};
const BAN: DocumentKind = DocumentKind {
    name: "ban",
    remedy: "Create one with the operator's key: swim ban NAME --signed-by operator.key FILE",
};

/// Reads the identity of a member. Warns if other users can read it.
pub(crate) fn read_identity(file: &Path) -> Result<Identity, Problem> {
    read_secret_document(file, &IDENTITY)
}

pub(crate) fn read_ban(file: &Path) -> Result<Ban, Problem> {
    read_document(file, &BAN)
}

/// Reads bans from files, and from all files in folders.
pub(crate) fn read_bans(paths: &[PathBuf]) -> Result<Vec<Ban>, Problem> {
    let mut bans = Vec::new();
    for path in paths {
        if !path.is_dir() {
            bans.push(read_ban(path)?);
            continue;
        }
        let mut files = files_in(path)
            .map_err(|error| Problem::failed(files::cannot_read("the bans in ", path, &error)))?;
        files.sort();
        for file in files {
            bans.push(read_ban(&file)?);
        }
    }
    Ok(bans)
}

/// Rejects bans that a node with this keyring would ignore.
pub(crate) fn check_bans(keyring: &Keyring, bans: &[Ban]) -> Result<(), Problem> {
    let mut keyring = keyring.clone();
    for ban in bans {
        let why = match keyring.ban(ban) {
            BanOutcome::Untrusted => {
                "this node has no identity that the same operator has signed; set identity, or remove the ban"
            }
            BanOutcome::Full => {
                "a cluster has at most 256 bans; create a new operator's key, and sign new identities with it"
            }
            _ => continue,
        };
        return Err(Problem::usage(format!("bans: cannot ban {}: {why}", printable(ban.name().as_str()))));
    }
    Ok(())
}

fn files_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        // Kubernetes adds hidden folders to those that it mounts.
        if !entry.file_name().to_string_lossy().starts_with('.') && !entry.path().is_dir() {
            files.push(entry.path());
        }
    }
    Ok(files)
}

/// The operator's key, and the time for signatures.
pub(crate) struct Signer {
    pub(crate) key: OperatorKey,
    /// Milliseconds since 1970.
    pub(crate) now: u64,
}

impl Signer {
    /// Reads the operator's key. Fails if the clock is behind the time at which the key was created, because bans and
    /// identities are compared by the time of their signature.
    pub(crate) fn open(file: &Path) -> Result<Self, Problem> {
        Self::at(read_secret_document(file, &OPERATOR_KEY)?, clock::now())
    }

    fn at(key: OperatorKey, now: u64) -> Result<Self, Problem> {
        if now >= key.created() {
            return Ok(Self { key, now });
        }
        let [now, created] = [now, key.created()].map(show_date);
        Err(Problem::failed(format!(
            "the clock of this host shows {now}, but the operator's key was created at {created}; set the clock, and sign \
             again"
        )))
    }
}

/// Parses the name of a member. Rejects names that do not fit a line of a file.
pub(crate) fn parse_name(text: &str) -> Result<Name, String> {
    if text.trim() != text || text.chars().any(char::is_control) {
        let why = "a name cannot contain control characters, or begin or end with a space";
        return Err(format!("'{}': {why}", printable(text)));
    }
    Name::new(text).map_err(|why| why.to_string())
}

fn read_secret_document<T: FromStr<Err = InvalidDocument>>(
    file: &Path,
    kind: &DocumentKind,
) -> Result<T, Problem> {
    let document = read_document(file, kind)?;
    warn_if_readable(file, kind.name);
    Ok(document)
}

fn read_document<T: FromStr<Err = InvalidDocument>>(file: &Path, kind: &DocumentKind) -> Result<T, Problem> {
    let DocumentKind { name, remedy } = kind;
    let text = files::read(file, DOCUMENT_MAX).map_err(|error| {
        let remedy =
            if error.kind() == io::ErrorKind::NotFound { format!(". {remedy}") } else { String::new() };
        Problem::failed(cannot_read(&format!("the {name} in "), file, &error) + &remedy)
    })?;
    text.parse().map_err(|why| {
        let why = match why {
            InvalidDocument::NoDocument if parse_key(&text).is_ok() => {
                "it contains the key of the cluster, which belongs in key_file".into()
            }
            why => why.to_string(),
        };
        Problem::failed(format!("cannot read the {name} in {}: {why}. {remedy}", file.display()))
    })
}

#[derive(Debug, Args)]
pub(crate) struct KeygenArgs {
    /// Output file, readable only by you (on Windows, by those who can read its folder); standard output if not given
    pub(crate) file: Option<PathBuf>,
    /// Protection of frames: aes-256-gcm and chacha20-poly1305 authenticate and encrypt them, hmac-sha256 only authenticates
    #[arg(long, value_name = "SUITE", default_value_t = Suite::default(), value_parser = parse_suite)]
    pub(crate) suite: Suite,
    /// Create the key with which an operator signs identities and bans; keep it off the hosts of the cluster
    #[arg(long, conflicts_with_all = ["suite", "member"])]
    pub(crate) operator: bool,
    /// Create the identity of this member, for its host only
    #[arg(long, value_name = "NAME", value_parser = parse_name, requires = "signed_by", conflicts_with = "suite")]
    pub(crate) member: Option<Name>,
    /// The operator's key
    #[arg(long, value_name = "FILE", requires = "member")]
    pub(crate) signed_by: Option<PathBuf>,
}

fn parse_suite(text: &str) -> Result<Suite, String> {
    let found = Suite::ALL.into_iter().find(|suite| suite.as_str() == text);
    found.ok_or_else(|| format!("expected one of {}", Suite::ALL.map(Suite::as_str).join(", ")))
}

/// `swim keygen`
pub(crate) fn run_keygen(args: &KeygenArgs) -> Result<(), Problem> {
    let file = args.file.as_ref().map_or_else(|| "FILE".into(), |file| file.display().to_string());
    let (text, message) = if let (Some(member), Some(key)) = (&args.member, &args.signed_by) {
        let Signer { key, now } = Signer::open(key)?;
        let identity = key.identity(member.clone(), *random()?, now);
        let member = printable(member.as_str());
        let message = format!(
            "wrote the identity of {member} to {file}. Move it to the host of {member}, and start the node there with: \
             swim run --identity {file} ..."
        );
        (identity.to_text(), message)
    } else if args.operator {
        let message = format!(
            "wrote the operator's key to {file}. Keep it off the hosts of the cluster, and create an identity for each \
             member with: swim keygen --member NAME --signed-by {file} NAME.id"
        );
        (OperatorKey::new(*random()?, clock::now()).to_text(), message)
    } else {
        let secret = Secret::generate(args.suite)?;
        let message = format!(
            "wrote key {} to {file}. Copy it to every node, and start them with: swim run --key-file {file} ...",
            secret.to_key().fingerprint()
        );
        (secret.to_text(), message)
    };
    match &args.file {
        None => StandardOutput::open().line(text.trim_end())?,
        Some(file) => {
            write_new(file, &text)?;
            StandardOutput::open().line(&message)?;
        }
    }
    if args.member.is_none() && !args.operator {
        inform_unless_encrypting(args.suite);
    }
    Ok(())
}

/// Says if a key does not encrypt. Scripts read the standard output, so this goes to the standard error output.
pub(crate) fn inform_unless_encrypting(suite: Suite) {
    if suite == Suite::HmacSha256 {
        inform(
            "this key only authenticates, so others on the network can read the traffic. Create one that also encrypts \
             with: swim keygen FILE",
        );
    }
}

/// Hexadecimal digits of a key.
const DIGITS: usize = 64;
/// Length of a key file: the longest name of a suite, a colon, a key and a newline.
const FILE_MAX: usize = 18 + DIGITS + 1;
/// Maximum size of a key file, including comments.
const KEY_FILE_MAX: usize = 1_024;
/// Text with at least this many hexadecimal digits is probably a key, or most of one, and not the name of a file.
const KEY_LIKE_DIGITS: usize = 48;

const KEY_REMEDY: &str = "Copy the file from another node, or create the first one with: swim keygen FILE";

/// A new key that has not been written yet. Its memory is overwritten on drop.
pub(crate) struct Secret {
    suite: Suite,
    bytes: Zeroizing<[u8; 32]>,
}

impl Secret {
    pub(crate) fn generate(suite: Suite) -> Result<Self, Problem> {
        Ok(Self { suite, bytes: random()? })
    }

    /// Returns the content of a key file.
    pub(crate) fn to_text(&self) -> Zeroizing<String> {
        let mut text = Zeroizing::new(String::with_capacity(FILE_MAX));
        text.push_str(self.suite.as_str());
        text.push(':');
        for byte in self.bytes.iter() {
            for digit in [byte >> 4, byte & 15] {
                text.extend(char::from_digit(digit.into(), 16));
            }
        }
        text.push('\n');
        text
    }

    pub(crate) fn to_key(&self) -> Key {
        Key::new(self.suite, *self.bytes)
    }
}

/// Returns random bytes of the operating system.
pub(crate) fn random() -> Result<Zeroizing<[u8; 32]>, Problem> {
    let mut bytes = Zeroizing::new([0; 32]);
    getrandom::fill(&mut *bytes)
        .map_err(|error| Problem::failed(format!("the system's random number generator failed: {error}")))?;
    Ok(bytes)
}

/// Reads a key file. Warns if other users can read it.
pub(crate) fn read_key_file(file: &Path) -> Result<Key, Problem> {
    let malformed =
        |why: &str| Problem::failed(format!("{} is not a key file: {why}. {KEY_REMEDY}", file.display()));
    let text = files::read(file, KEY_FILE_MAX).map_err(|error| {
        let why = read_error(file, &error);
        let advice =
            if error.kind() == io::ErrorKind::NotFound { format!(". {KEY_REMEDY}") } else { String::new() };
        match error.kind() {
            // It is not text, or too large.
            io::ErrorKind::InvalidData | io::ErrorKind::Other => malformed(&why),
            _ => Problem::failed(format!("cannot read the key file {}: {why}{advice}", shown(file))),
        }
    })?;
    let key = parse_key(&text).map_err(|error| malformed(&explain_key(&text, error)))?;
    warn_if_readable(file, "key");
    Ok(key)
}

/// Explains why a text is not a key. It may be another file that an operator has created.
fn explain_key(text: &str, error: InvalidKey) -> String {
    match text.parse::<Ban>() {
        Ok(_) => InvalidDocument::IsBan.to_string(),
        Err(other @ (InvalidDocument::IsOperatorKey | InvalidDocument::IsIdentity)) => other.to_string(),
        Err(_) => error.to_string(),
    }
}

/// Parses a key, or explains why the text is not a key.
pub(crate) fn read_key(text: &str) -> Result<Key, String> {
    match short_key_len(text) {
        Some(len) => {
            Err(format!("this key has {len} bytes, but swim needs 32; create one with: swim keygen"))
        }
        None => parse_key(text).map_err(|error| explain_key(text, error)),
    }
}

/// Rejects text that is neither a key of swim nor one of Serf.
pub(crate) fn check_key(text: &str) -> Result<(), String> {
    if short_key_len(text).is_some() { Ok(()) } else { read_key(text).map(drop) }
}

/// Converts a key of 32 bytes to base64, as Serf needs it.
pub(crate) fn for_serf(text: &str) -> Zeroizing<String> {
    let digits = text.trim().rsplit(':').next().unwrap_or_default();
    let mut bytes = Zeroizing::new([0; 32]);
    let is_hexadecimal = digits.len() == DIGITS && digits.is_ascii();
    let mut pairs = bytes.iter_mut().zip((0..DIGITS).step_by(2));
    let is_read = |(byte, at): (&mut u8, usize)| {
        u8::from_str_radix(&digits[at..at + 2], 16).map(|read| *byte = read).is_ok()
    };
    let is_own = is_hexadecimal && pairs.all(is_read);
    let mut encoded = Zeroizing::new([0; 44]);
    Zeroizing::new(match Base64::encode(&*bytes, &mut *encoded) {
        Ok(key) if is_own => key.into(),
        _ => text.trim().into(),
    })
}

/// Returns the fingerprints of all keys.
pub(crate) fn fingerprints(keyring: &Keyring) -> Vec<String> {
    keyring.keys().map(|key| key.fingerprint().to_string()).collect()
}

/// Whether a key, or most of one, was given instead of the name of a file.
pub(crate) fn looks_like_key(text: &str) -> bool {
    let digits = text.trim().rsplit(':').next().unwrap_or_default();
    let is_key = digits.len() >= KEY_LIKE_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_key && !Path::new(text).exists()
}

/// Replaces everything that may be a key with dots.
pub(crate) fn without_keys(text: &str) -> String {
    let pieces = text.split_inclusive(|character: char| !character.is_ascii_hexdigit());
    let shown = pieces.map(|piece| {
        let digits = piece.trim_end_matches(|character: char| !character.is_ascii_hexdigit());
        let rest = piece.strip_prefix(digits).unwrap_or_default();
        if digits.len() < KEY_LIKE_DIGITS { piece.to_owned() } else { format!("...{rest}") }
    });
    shown.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_signed_while_the_clock_is_behind_the_key() {
        let key = || OperatorKey::new([1; 32], 1_800_000_000_000);
        assert!(Signer::at(key(), 1_800_000_000_000).is_ok());
        let refused = Signer::at(key(), 946_684_800_000).map(drop).expect_err("it is 2000").to_string();
        let clocks = ["shows 2000-01-01T00:00:00Z, but", "created at 2027-01-15T08:00:00Z; set the clock"];
        assert!(clocks.iter().all(|clock| refused.contains(clock)), "{refused}");
    }

    #[test]
    fn a_ban_beyond_the_limit_or_of_another_operator_is_refused() {
        let (operator, name) = (OperatorKey::new([1; 32], 0), |name: &str| Name::new(name).expect("a name"));
        let mut keyring = Keyring::sealed(Key::from_bytes([7; 32]));
        keyring.set_identity(operator.identity(name("alice"), [2; 32], 1), true).expect("it has a key");
        let bans: Vec<_> = (1..=257).map(|number| operator.ban(name(&format!("m{number}")), 2)).collect();
        let refusal = |keyring, bans: &[Ban]| check_bans(keyring, bans).expect_err("a refusal").to_string();
        // The error names the first ban that does not fit.
        assert!(refusal(&keyring, &bans).contains("cannot ban m257: a cluster has at most 256"));
        assert!(check_bans(&keyring, &bans[..1]).is_ok());
        let foreign = OperatorKey::new([3; 32], 0).ban(name("bob"), 2);
        assert!(refusal(&keyring, &[foreign]).contains("the same operator"));
    }

    #[test]
    fn a_name_that_does_not_fit_a_line_is_rejected() {
        for name in ["db 1", "größe", "a=b", "#1", "\"a\""] {
            let name = parse_name(name).expect(name);
            let identity = OperatorKey::new([1; 32], 0).identity(name.clone(), [2; 32], 0);
            let read: Identity = identity.to_text().parse().expect("an identity");
            assert_eq!(*read.name(), name);
        }
        for name in ["", " a", "a\t", "a\nb", "a\x1bb", &"a".repeat(256)] {
            let refused = parse_name(name).expect_err(name);
            assert!(!refused.contains(char::is_control), "{refused}");
        }
    }

    #[test]
    fn a_key_of_any_suite_is_read_as_it_was_written() {
        for suite in Suite::ALL {
            let secret = Secret::generate(suite).expect("entropy");
            assert!(secret.to_text().len() <= FILE_MAX);
            let read: Key = secret.to_text().parse().expect("a key");
            assert_eq!(read.fingerprint(), secret.to_key().fingerprint());
        }
    }

    #[test]
    fn spaces_quotes_line_breaks_and_titles_are_ignored() {
        let digits = "0123456789abcdef".repeat(4);
        let key: Key = digits.parse().expect("a key");
        let upper = digits.to_uppercase();
        let (head, tail) = digits.split_at(60);
        let saved = [
            format!("{digits}\r\n"),
            format!(" {digits} \n\n"),
            format!("\"{digits}\"\n"),
            format!("'{digits}'"),
            format!("{head}\n{tail}\n"),
            format!("aes-256-gcm: {upper}"),
            format!("“{digits}”"),
            format!("Key of the cluster\n\n{digits}\n"),
        ];
        for text in saved {
            assert_eq!(parse_key(&text).expect("a key").fingerprint(), key.fingerprint(), "{text:?}");
        }
    }

    #[test]
    fn a_key_of_serf_is_converted_to_aes_and_back() {
        let (serf, own) = ("AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", (0..32).collect::<Vec<u8>>());
        let digits: String = own.iter().map(|byte| format!("{byte:02x}")).collect();
        let read = parse_key(&format!("{serf}\n")).expect("a key");
        assert_eq!(
            read.fingerprint(),
            parse_key(&format!("aes-256-gcm:{digits}")).expect("a key").fingerprint()
        );
        assert_eq!(
            [for_serf(&format!("aes-256-gcm:{digits}\n")), for_serf(serf)].map(|key| (*key).clone()),
            [serf; 2]
        );
    }

    #[test]
    fn the_first_key_of_a_keyring_of_serf_counts() {
        let ring =
            ["AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=", "Hx4dHBsaGRgXFhUUExIREA8ODQwLCgkIBwYFBAMCAQA="];
        let first = parse_key(ring[0]).expect("a key").fingerprint();
        for keys in [&ring[..], &ring[..1]] {
            let written = [serde_json::to_string(keys), serde_json::to_string_pretty(keys)];
            for text in written.map(|text| text.expect("JSON")) {
                assert_eq!(parse_key(&text).expect("a key").fingerprint(), first, "{text}");
            }
        }
    }

    #[test]
    fn possible_keys_are_not_shown() {
        let digits = "0123456789abcdef".repeat(4);
        assert_eq!(without_keys(&format!("'--x={digits}', {}", &digits[1..])), "'--x=...', ...");
        assert_eq!(without_keys("abc-cafe:1 ü"), "abc-cafe:1 ü");
        assert!(looks_like_key(&digits) && looks_like_key(&format!("aes-256-gcm:{}", &digits[2..])));
        assert!(!looks_like_key("/etc/key") && !looks_like_key(&digits[..40]));
    }
}
