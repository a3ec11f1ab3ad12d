//! Files: reads text in the encodings of editors, Windows and secret stores, writes without overwriting
//! files of other programs, and explains errors.

use std::env;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

use swim_driver::internal::private;
use swim_trace::RecordError;
use zeroize::Zeroizing;

use crate::problem::{Problem, warn};
use crate::system;

pub(crate) use swim_driver::internal::{
    check_folder, folder_of, follow_links, remove, replace, with_suffix, write_error,
};

pub(crate) use swim_driver::internal::{decode, unquoted};

/// Writes a new file that only this user can read. Returns an error if the file exists.
pub(crate) fn write_new(file: &Path, text: &str) -> Result<(), Problem> {
    let create = || {
        let mut opened = private().write(true).create_new(true).open(file)?;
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

/// Creates the folder of a file, unless it exists.
pub(crate) fn make_folder(file: &Path) -> io::Result<()> {
    fs::create_dir_all(folder_of(file))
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

/// Warns if other users can read a file with a secret, such as a "key".
pub(crate) fn warn_if_readable(file: &Path, secret: &str) {
    let found = fs::metadata(file).ok().filter(fs::Metadata::is_file);
    if let Some(remedy) = found.and_then(|found| system::permissions_fix(file, &found)) {
        warn(&format!("other users can read the {secret} in {}. To prevent this: {remedy}", file.display()));
    }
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
        io::ErrorKind::IsADirectory => write_error(error),
        io::ErrorKind::PermissionDenied => {
            "permission denied: change the owner or the mode of the file".into()
        }
        io::ErrorKind::InvalidData => "it is not text in UTF-8: save it as UTF-8".into(),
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
