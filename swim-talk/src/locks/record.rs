//! The content of a voter's file, and which changes of the settings it allows.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::time::Duration;

use serde::{Deserialize, Serialize};
use swim_core::Name;

use crate::locks::types::{LockSettings, TICKET_MAX};
use crate::sha256::first_bits;

/// Its last character is the version of the format.
const MAGIC: &[u8] = b"SWIMLOCK1";

/// The part of a voter's state that outlasts a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Saved {
    /// No ticket above it was granted since the file exists.
    pub(super) ceiling: u64,
    /// Whether the ceiling also covers the time before the file, and before the present list of voters.
    pub(super) is_certain: bool,
    /// The longest lease for which a grant may still run.
    pub(super) lease: Duration,
}

/// The content of a voter's file. A driver replaces the file atomically, and flushes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VoterRecord {
    member: String,
    voters: Vec<String>,
    pub(super) saved: Saved,
}

/// The error when a voter cannot use its file. It prints the cause and the fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot use the voter's file: {0}")]
pub struct InvalidVoterFile(String);

impl InvalidVoterFile {
    /// Returns the cause and the fix, as text that can follow the name of the file.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.0
    }
}

impl VoterRecord {
    /// Returns the record for a start of the voter `member`, whose file has this content or does not exist. The record
    /// must be on disk before it is passed to [`Talk::open_locks`](crate::Talk::open_locks).
    ///
    /// # Errors
    ///
    /// [`InvalidVoterFile`] if the content is damaged or of another voter, or if too many voters have changed.
    pub fn load(
        settings: &LockSettings,
        member: &Name,
        file: Option<&[u8]>,
    ) -> Result<Self, InvalidVoterFile> {
        Self::from_file(settings, member, file).map_err(InvalidVoterFile)
    }

    fn from_file(settings: &LockSettings, member: &Name, file: Option<&[u8]>) -> Result<Self, String> {
        let mut record = Self {
            member: member.to_string(),
            voters: settings.voters().iter().map(Name::to_string).collect(),
            saved: Saved { ceiling: 0, is_certain: false, lease: settings.lease() },
        };
        let Some(file) = file else { return Ok(record) };
        if is_of_a_later_format(file) {
            return Err("a later release has written it; run that release, or delete the file, and this voter asks the others".into());
        }
        let Some(before) = Self::decode(file) else {
            return Err("it is damaged or not a lock file; delete it, and this voter asks the others".into());
        };
        if before.member != record.member {
            return Err(format!("it belongs to the voter {:?}; give each voter its own file", before.member));
        }
        // Under a new list, the first grant needs a counter from all its voters. Those that stay must include one of
        // each earlier majority: then no earlier majority is left, and no earlier token is unknown.
        let staying = before.voters.iter().filter(|voter| record.voters.contains(voter)).count();
        if staying < before.voters.len().div_ceil(2) {
            let voters = before.voters.join(",");
            return Err(format!(
                "it is for the voters {voters:?}, most of which must stay; or stop all members for one lease, and \
                 delete this file on each voter"
            ));
        }
        record.saved = Saved {
            ceiling: before.saved.ceiling,
            is_certain: before.saved.is_certain && before.voters == record.voters,
            lease: before.saved.lease.max(settings.lease()),
        };
        Ok(record)
    }

    /// Returns the bytes of the file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = [MAGIC, &postcard::to_vec(self).unwrap_or_default()].concat();
        bytes.extend(checksum(&bytes));
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (content, sum) = bytes.split_last_chunk()?;
        if *sum != checksum(content) {
            return None;
        }
        let record: Self = postcard::from_bytes(content.strip_prefix(MAGIC)?).ok()?;
        (record.saved.ceiling <= TICKET_MAX).then_some(record)
    }

    pub(super) fn with(&self, saved: Saved) -> Self {
        Self { saved, ..self.clone() }
    }
}

/// Later formats keep the checksum at the end, which tells them from damage.
fn is_of_a_later_format(bytes: &[u8]) -> bool {
    bytes.split_last_chunk().is_some_and(|(content, sum)| {
        let name = &MAGIC[..MAGIC.len() - 1];
        *sum == checksum(content) && content.starts_with(name) && !content.starts_with(MAGIC)
    })
}

fn checksum(bytes: &[u8]) -> [u8; 8] {
    first_bits(bytes, bytes.len(), &[]).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAVED: Saved = Saved { ceiling: 77, is_certain: true, lease: Duration::from_secs(10) };

    /// Starts the voter `member`, with one voter for each letter.
    fn start(member: &str, voters: &str, secs: u64, file: Option<&[u8]>) -> Result<VoterRecord, String> {
        let settings =
            LockSettings::new(voters.chars().map(String::from), Duration::from_secs(secs)).unwrap();
        VoterRecord::from_file(&settings, &Name::new(member).unwrap(), file)
    }

    fn file(voters: &str) -> Vec<u8> {
        start("a", voters, 10, None).unwrap().with(SAVED).encode()
    }

    #[test]
    fn a_file_with_any_flipped_bit_or_missing_end_is_refused() {
        let file = file("abc");
        assert_eq!(start("a", "abc", 10, Some(&file)).unwrap().saved, SAVED);
        for bit in 0..file.len() * 8 {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(start("a", "abc", 10, Some(&damaged)).unwrap_err().contains("damaged"));
            assert!(start("a", "abc", 10, Some(&file[..bit / 8])).unwrap_err().contains("damaged"));
        }
    }

    #[test]
    fn a_file_of_a_later_format_is_not_called_damaged() {
        let mut file = b"SWIMLOCK2 and other fields".to_vec();
        file.extend(checksum(&file));
        assert!(start("a", "abc", 10, Some(&file)).unwrap_err().contains("a later release"));
    }

    #[test]
    fn the_file_of_another_voter_is_refused() {
        assert!(
            start("b", "abc", 10, Some(&file("abc"))).unwrap_err().contains("belongs to the voter \"a\"")
        );
    }

    #[test]
    fn a_list_may_change_if_most_voters_stay_and_then_needs_all_of_them() {
        for (before, after) in [("a", "abc"), ("abc", "abd"), ("abc", "abcde"), ("abcde", "abc")] {
            let saved = start("a", after, 10, Some(&file(before))).unwrap().saved;
            assert_eq!(saved, Saved { is_certain: false, ..SAVED });
        }
        for (before, after) in [("abc", "a"), ("abc", "ade"), ("abcde", "abf")] {
            assert!(
                start("a", after, 10, Some(&file(before))).unwrap_err().contains("most of which must stay")
            );
        }
    }

    #[test]
    fn a_record_keeps_the_longer_lease() {
        for (secs, expected) in [(2, 10), (30, 30)] {
            assert_eq!(start("a", "abc", secs, Some(&file("abc"))).unwrap().saved.lease.as_secs(), expected);
        }
    }
}
