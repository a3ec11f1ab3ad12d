//! Files: reads text in the encodings of editors, Windows and secret stores, writes atomically without overwriting
//! files of other programs, and explains errors.

use std::env;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Once;

use swim_core::Snapshot;
use swim_trace::RecordError;
use zeroize::Zeroizing;

use crate::problem::{Problem, warn};
use crate::system;

/// Suffix of a file that is being written.
pub(crate) const NEW: &str = ".new";
/// Suffix of a state file that this program cannot read.
const LAST: &str = ".last";
/// First bytes of a state file.
const MAGIC: &[u8; 8] = b"SWIMSNAP";
/// Number of bytes that identify a state file.
const HEADER_LEN: u64 = 16;
/// Maximum number of symbolic links to follow, as in Linux.
const LINKS_MAX: usize = 40;

/// Replaces the content of a file atomically: after a power failure, it has either the old or the new content.
pub(crate) fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    static SYNC_FAILED: Once = Once::new();
    let new = with_suffix(file, NEW);
    let mut opened = system::private().write(true).create(true).truncate(true).open(&new)?;
    opened.write_all(content)?;
    opened.sync_all()?;
    fs::rename(&new, file)?;
    let folder = folder_of(file);
    if let Err(error) = system::sync_folder(folder) {
        // Some file systems cannot sync directories. The file itself is complete.
        SYNC_FAILED.call_once(|| {
            let folder = folder.display();
            warn(&format!(
                "cannot sync {folder}: {error}. After a power failure, its files may be older versions"
            ));
        });
    }
    Ok(())
}

/// Writes a new file that only this user can read. Returns an error if the file exists.
pub(crate) fn write_new(file: &Path, text: &str) -> Result<(), Problem> {
    let create = || {
        let mut opened = system::private().write(true).create_new(true).open(file)?;
        opened.write_all(text.as_bytes()).and_then(|()| opened.sync_all()).inspect_err(|_| {
            // An incomplete file would block the next attempt.
            let _ = fs::remove_file(file);
        })
    };
    create().map_err(|error: io::Error| {
        let name = file.display();
        Problem::failed(match error.kind() {
            io::ErrorKind::AlreadyExists if file.is_dir() => {
                format!("{name} is a directory; add the name of a file")
            }
            io::ErrorKind::AlreadyExists => {
                format!("{name} exists and was not overwritten; choose another name, or remove it first")
            }
            _ => format!("cannot write {name}: {}", write_error(&error)),
        })
    })
}

/// Rejects a path for the state if another program's file is there.
pub(crate) fn check_free(file: &Path) -> Result<(), Problem> {
    if is_free_for_state(file).map_err(|error| state_error(file, &error))? {
        return Ok(());
    }
    Err(Problem::usage(format!(
        "{} is not a swim state file and was not overwritten; choose another name, or remove it",
        file.display()
    )))
}

fn is_free_for_state(file: &Path) -> io::Result<bool> {
    match fs::metadata(file) {
        Ok(found) if found.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
        Ok(found) if !found.is_file() => return Ok(false),
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        Err(error) => return Err(error),
    }
    let mut header = Vec::new();
    File::open(file)?.take(HEADER_LEN).read_to_end(&mut header)?;
    // A state file whose first bytes are damaged may be replaced, too.
    let damaged = header.iter().zip(MAGIC).filter(|&(byte, expected)| byte != expected).count();
    let is_state = Snapshot::recognise(&header) || header.len() >= MAGIC.len() && damaged <= 2;
    // Some file systems fill a file with zeros when the power fails.
    Ok(is_state || header.iter().all(|&byte| byte == 0))
}

/// Returns the path to which a state file is moved that this program cannot read but another release may.
pub(crate) fn backup_of(state: &Path) -> Result<PathBuf, Problem> {
    let last = with_suffix(state, LAST);
    check_free(&last)?;
    Ok(last)
}

/// Follows symbolic links, also to a file that does not exist.
pub(crate) fn follow_links(file: &Path) -> PathBuf {
    let mut file = file.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = fs::read_link(&file) else { break };
        file = folder_of(&file).join(target);
    }
    file
}

/// Appends a suffix to the name of a file.
pub(crate) fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    file.with_file_name(name)
}

pub(crate) fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Creates the folder of a file, unless it exists.
pub(crate) fn make_folder(file: &Path) -> io::Result<()> {
    fs::create_dir_all(folder_of(file))
}

/// Fails if [`make_folder`] cannot work, because a path above the file is not a folder. Changes nothing.
pub(crate) fn check_folder(file: &Path) -> io::Result<()> {
    let existing = folder_of(file).ancestors().find(|folder| folder.exists());
    existing.is_none_or(Path::is_dir).then_some(()).ok_or(io::ErrorKind::NotADirectory.into())
}

/// Whether another path would help, unlike with a disk that is full or fails.
pub(crate) fn is_path_error(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidFilename, IsADirectory, NotADirectory, NotFound, PermissionDenied};
    matches!(error.kind(), InvalidFilename | IsADirectory | NotADirectory | NotFound | PermissionDenied)
}

pub(crate) fn state_error(file: &Path, error: &io::Error) -> Problem {
    Problem::failed(format!("cannot write the state to {}: {}", file.display(), write_error(error)))
}

pub(crate) fn record_error(file: &Path, error: &RecordError) -> Problem {
    match error {
        RecordError::File(error) => {
            Problem::failed(format!("cannot write the record to {}: {}", file.display(), write_error(error)))
        }
        RecordError::Node(_) | RecordError::Foreign(_) => Problem::usage(error.to_string()),
    }
}

/// Minimum length at which a word of letters and digits is more likely a secret than a file name.
const SECRET_MIN: usize = 12;

const IS_DIRECTORY: &str = "it is a directory: give the path of a file";

/// Reads a file of at most `limit` bytes in UTF-8, or in UTF-16 with a byte order mark, which is removed.
pub(crate) fn read(file: &Path, limit: usize) -> io::Result<Zeroizing<String>> {
    let opened = File::open(file)?;
    // Allocated once: a buffer that grows would leave copies of a secret in memory.
    let len = usize::try_from(opened.metadata()?.len()).unwrap_or(limit).clamp(64, limit);
    let mut bytes = Zeroizing::new(Vec::with_capacity(len + 1));
    opened.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > limit {
        return Err(io::Error::other(format!("it is larger than {limit} bytes")));
    }
    decode(&bytes).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

pub(crate) fn decode(bytes: &[u8]) -> Option<Zeroizing<String>> {
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let (pairs, []) = bytes.as_chunks::<2>() else { return None };
        let mut text = Zeroizing::new(String::with_capacity(3 * pairs.len()));
        for character in char::decode_utf16(pairs.iter().map(|&pair| unit(pair))) {
            text.push(character.ok()?);
        }
        Some(text)
    };
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => {
            str::from_utf8(rest).ok().map(|text| Zeroizing::new(text.into()))
        }
    }
}

/// Opening and closing quotes, with the typographic ones that editors substitute.
const QUOTES: [(&[char], &[char]); 2] = [
    (&['"', '“', '”', '„', '«', '»'], &['"', '“', '”', '«', '»']),
    (&['\'', '‘', '’', '‚'], &['\'', '‘', '’']),
];

/// Removes surrounding white space and one pair of quotes, which a shell would remove and `docker run --env-file`
/// keeps.
pub(crate) fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inner = QUOTES.iter().find_map(|(open, close)| text.strip_prefix(*open)?.strip_suffix(*close));
    inner.map_or(text, str::trim)
}

/// Returns the path for an error message, or a placeholder if a secret was probably given instead of a path.
pub(crate) fn shown(file: &Path) -> String {
    let text = file.to_string_lossy();
    let is_path = file.exists() || text.starts_with(['/', '.', '~']) || text.contains('\\');
    let mut words = text.split(|c: char| !c.is_alphanumeric());
    let is_secret = |word: &str| {
        let digits = word.chars().filter(char::is_ascii_digit).count();
        let is_mixed = word.len() >= SECRET_MIN && digits > 1 && digits < word.len();
        is_mixed || word.len() >= 2 * SECRET_MIN && word.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    match !is_path && words.any(is_secret) {
        true => "the given file (its name is hidden, as it may be a secret)".into(),
        false => file.display().to_string(),
    }
}

/// Returns `cannot read {what}{file}: {reason}`. `what` ends with a space or is empty.
pub(crate) fn cannot_read(what: &str, file: &Path, error: &io::Error) -> String {
    format!("cannot read {what}{}: {}", shown(file), read_error(file, error))
}

/// Explains why a file cannot be read.
pub(crate) fn read_error(file: &Path, error: &io::Error) -> String {
    match error.kind() {
        // A service manager starts programs in another directory than a shell.
        io::ErrorKind::NotFound if file.is_relative() => match env::current_dir() {
            Ok(directory) => format!("no such file in the current directory, {}", directory.display()),
            Err(_) => "no such file, because the current directory does not exist".into(),
        },
        io::ErrorKind::NotFound => "no such file".into(),
        io::ErrorKind::IsADirectory => IS_DIRECTORY.into(),
        io::ErrorKind::PermissionDenied => {
            "permission denied: change the owner or the mode of the file".into()
        }
        io::ErrorKind::InvalidData => "it is not text in UTF-8: save it as UTF-8".into(),
        _ => error.to_string(),
    }
}

/// Explains why a file cannot be written.
pub(crate) fn write_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "its directory does not exist: create it first".into(),
        io::ErrorKind::NotADirectory => "a component of the path is not a directory: choose another path".into(),
        io::ErrorKind::IsADirectory | io::ErrorKind::InvalidFilename => IS_DIRECTORY.into(),
        // The unit of the packages hides most of the disk.
        io::ErrorKind::ReadOnlyFilesystem => {
            "it is read-only: choose another path, or add its directory to ReadWritePaths= of the service".into()
        }
        io::ErrorKind::PermissionDenied => {
            "permission denied: make the file and its directory writable for this user, or choose another path"
                .into()
        }
        _ => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_selects_the_encoding_and_is_removed() {
        let utf16 =
            |unit: fn(u16) -> [u8; 2]| "\u{feff}Zoë 🐝".encode_utf16().flat_map(unit).collect::<Vec<_>>();
        let saved =
            ["Zoë 🐝".into(), "\u{feff}Zoë 🐝".into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];
        for bytes in saved {
            assert_eq!(decode(&bytes).expect("text").as_str(), "Zoë 🐝", "{bytes:?}");
        }
        for bytes in [&b"Zo\xeb"[..], b"\xff\xfea", b"\xff\xfe\x00\xd8"] {
            assert_eq!(decode(bytes), None, "{bytes:?}");
        }
    }

    #[test]
    fn only_a_pair_of_quotes_around_the_whole_value_is_removed() {
        for (typed, value) in [
            (" a ", "a"),
            ("\"a b\"", "a b"),
            (" ' a' \r\n", "a"),
            ("\"a", "\"a"),
            ("\"", "\""),
            ("\"\"", ""),
            ("a'b'", "a'b'"),
            ("“a b”", "a b"),
            ("\u{a0}„a“\u{a0}", "a"),
            ("‘a’", "a"),
        ] {
            assert_eq!(unquoted(typed), value, "{typed}");
        }
    }

    #[test]
    fn a_secret_given_as_a_path_is_not_shown() {
        let shown = |text: &str| shown(Path::new(text));
        for file in
            ["token", "/etc/swim/5d0f2a77c1e4", "cluster-2024.key", "./5d0f2a77c1e4", "operatorkeyofshop"]
        {
            assert_eq!(shown(file), file);
        }
        for secret in [
            "5d0f2a77c1e4",
            "chacha20-poly1305:0123456789abcdef0123",
            "T1BFUkFUT1I3NzE=",
            "deadbeef5d0f2a77c1e4",
        ] {
            assert!(!shown(secret).contains(&secret[..6]), "{secret}");
        }
    }
}
