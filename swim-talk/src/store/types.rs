//! Settings, changes and errors of key-values, as a program sees them.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{MemberId, Name, RegisterError};

use crate::store::KEY_MAX;
use crate::store::replica::Key;

/// Limits of the key-values of all members. The defaults suit most programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreConfig {
    /// Maximum size of the values of one member, in bytes (16 MiB). Each entry counts with its key and 64 bytes.
    /// Use the same limit on all members, because each one refuses a copy that exceeds its own.
    pub max_bytes: usize,
    /// Maximum size of the copies of all other members' values, in bytes (256 MiB). Live members come first.
    pub max_total_bytes: usize,
    /// Maximum size of the copies of members that have left or failed, in bytes (64 MiB). The oldest go first.
    pub max_departed_bytes: usize,
    /// Time for which the values of a member stay after it has left or failed. The default and the maximum is
    /// [`Config::tombstone`](swim_core::Config::tombstone).
    pub keep_departed: Duration,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self {
            max_bytes: 16 << 20,
            max_total_bytes: 256 << 20,
            max_departed_bytes: 64 << 20,
            keep_departed: Duration::MAX,
        }
    }
}

impl StoreConfig {
    /// Returns the defaults.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the maximum size of the values of one member, in bytes.
    #[must_use]
    pub fn max_bytes(self, max_bytes: usize) -> Self {
        Self { max_bytes, ..self }
    }

    /// Sets the maximum size of the copies of all other members' values, in bytes.
    #[must_use]
    pub fn max_total_bytes(self, max_total_bytes: usize) -> Self {
        Self { max_total_bytes, ..self }
    }

    /// Sets the maximum size of the copies of members that have left or failed, in bytes.
    #[must_use]
    pub fn max_departed_bytes(self, max_departed_bytes: usize) -> Self {
        Self { max_departed_bytes, ..self }
    }

    /// Sets the time for which the values of a member stay after it has left or failed.
    #[must_use]
    pub fn keep_departed(self, keep_departed: Duration) -> Self {
        Self { keep_departed, ..self }
    }
}

/// Changes of this member's values that others see together.
#[derive(Clone, Debug, Default)]
pub struct StoreWrite {
    /// New values, and the times after which they are removed.
    pub(super) changes: BTreeMap<Key, Option<(Bytes, Option<Duration>)>>,
}

impl StoreWrite {
    /// Returns an empty list of changes.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a key.
    #[must_use]
    pub fn set(mut self, key: impl Into<Key>, value: impl Into<Bytes>) -> Self {
        self.changes.insert(key.into(), Some((value.into(), None)));
        self
    }

    /// Sets a key, and removes it after `time`, unless it is set again before. Each copy removes it in time, also if
    /// this member has left or failed.
    #[must_use]
    pub fn set_for(mut self, time: Duration, key: impl Into<Key>, value: impl Into<Bytes>) -> Self {
        self.changes.insert(key.into(), Some((value.into(), Some(time))));
        self
    }

    /// Removes a key.
    #[must_use]
    pub fn remove(mut self, key: impl Into<Key>) -> Self {
        self.changes.insert(key.into(), None);
        self
    }
}

/// Changes of one member's store that belong together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreChange {
    /// Owner of the store.
    pub member: MemberId,
    /// Name of the owner; `None` if this member has never known it, and has its values from a holder that took it for alive.
    pub name: Option<Name>,
    /// Whether `changes` have all values of the member: at first, and after the member has restarted.
    pub replaces: bool,
    /// Keys with their current values, sorted by key; `None` for each removed one that the reader has had.
    pub changes: Vec<(Key, Option<Bytes>)>,
}

/// The error when using key-values. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// The store was not opened.
    #[error("the store of this member is not open")]
    NotOpen,
    /// A key is longer than 1 KiB.
    #[error("the key has {len} bytes; the maximum is {KEY_MAX}")]
    KeyTooLong {
        /// Length of the key, in bytes.
        len: usize,
    },
    /// A value is longer than 1 MiB, or than [`TalkConfig::max_message`](crate::TalkConfig::max_message) allows.
    #[error("the value has {len} bytes; the maximum is {max}")]
    ValueTooLong {
        /// Length of the value, in bytes.
        len: usize,
        /// Maximum length, in bytes.
        max: usize,
    },
    /// The values would exceed [`StoreConfig::max_bytes`].
    #[error("the store is full: its values have {max} bytes at most (`StoreConfig::max_bytes`)")]
    Full {
        /// Maximum size of all values, in bytes.
        max: usize,
    },
    /// The node has no room for another register, or leaves the cluster.
    #[error("cannot publish the state of the store: {0}")]
    Register(RegisterError),
    /// The values of another member are not copied, because they exceed a limit of [`StoreConfig`].
    #[error(
        "the key-values of a member exceed a limit and are not copied: raise `max_bytes` or `max_total_bytes`"
    )]
    Refused {
        /// Owner of the values.
        member: MemberId,
    },
    /// No seed has responded, so the values of other members are unknown.
    #[error("no seed has responded, so the key-values of other members are unknown: `joined` says why")]
    NotJoined,
}

/// How current the copy of a member's key-values is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreStatus {
    /// The store of this member is not open, so it copies nothing.
    NotOpen,
    /// No member has this name, and there is no copy.
    UnknownMember,
    /// The member is alive, and publishes no key-values.
    NoStore,
    /// The member has announced changes that have not arrived yet.
    Behind,
    /// The copy is missing or out of date, because the values exceed a limit of [`StoreConfig`].
    Refused,
    /// The copy has all changes that the member has announced.
    Current,
    /// The member has left or failed, and its last values are kept.
    Departed,
    /// The member has left or failed, and there is no copy.
    Gone,
}

/// Memory that key-values use on this member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreUsage {
    /// Size of this member's values, in bytes.
    pub own_bytes: usize,
    /// Size of the copies of live members' values, in bytes.
    pub live_bytes: usize,
    /// Size of the copies of members that have left or failed, in bytes.
    pub departed_bytes: usize,
    /// Number of live members whose copies are [refused](StoreStatus::Refused).
    pub refused: usize,
}
