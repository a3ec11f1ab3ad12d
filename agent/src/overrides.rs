//! Keys and [tags](crate::tags) that commands have changed, in files beside the state. They survive a restart, until the
//! settings change.
//!
//! The file for keys is text:
//!
//! ```text
//! # Keys that commands changed. The node reads this when it starts.
//! settings 4f01a2b3c4d5e6f7
//! ring b9eb0a1b2c3d4e5f 4f01a2b3c4d5e6f7
//! key chacha20-poly1305:...
//! ```
//!
//! `settings` lists the fingerprints of the keys in the settings, and `ring` those of all keys of the node. The first
//! key seals. Each `key` is one that the settings do not have.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swim_core::{Key, Keyring, KeyringError, Suite};
use zeroize::Zeroizing;

use crate::adapter::NodeAccess;
use crate::credentials::{fingerprints, read_key};
use crate::files::{self, follow_links, remove, replace, with_suffix};
use crate::problem::{Problem, warn};
use crate::sync::Mutex;
use crate::tags::OwnTags;

/// Extension of the file, which follows the name of the state file.
const KEYS: &str = ".keys";
const KEYS_HEADER: &str = "# Keys that commands changed. The node reads this when it starts.";
/// Maximum size of the file in bytes: more than the maximum number of keys of a node needs.
const KEYS_MAX: usize = 8 * 1024;

/// Clones share their state.
#[derive(Clone)]
pub(crate) struct Overrides {
    pub(crate) keys: KeyOverrides,
    pub(crate) tags: OwnTags,
}

impl Overrides {
    /// Reads the files beside a state. Without a state file, tags last until the node ends, and keys cannot change.
    pub(crate) fn open(state: Option<&Path>) -> Result<Self, Problem> {
        Ok(Self { keys: KeyOverrides::open(state)?, tags: OwnTags::open(state) })
    }
}

/// Fails if the path for the keys is in use by a file of another program.
pub(crate) fn check(state: &Path) -> Result<(), Problem> {
    read_keys(&with_suffix(state, KEYS)).map(drop)
}

/// Returns the fingerprints of a node's keys after the changes by commands; none if there are no changes.
pub(crate) fn changed_ring(state: &Path) -> Result<Vec<String>, Problem> {
    Ok(read_keys(&with_suffix(state, KEYS))?.map(|(_, changes)| changes.ring).unwrap_or_default())
}

#[derive(Clone)]
pub(crate) struct KeyOverrides(Arc<Mutex<KeyRecord>>);

struct KeyRecord {
    file: Option<PathBuf>,
    /// Fingerprints of the keys in the settings.
    settings: Vec<String>,
    /// `None` while the node uses the keys of the settings.
    changes: Option<KeyChanges>,
}

#[derive(Clone, Default)]
struct KeyChanges {
    /// Fingerprints of all keys. The first one seals.
    ring: Vec<String>,
    /// Keys that the settings do not have.
    installed: Vec<Zeroizing<String>>,
}

impl KeyOverrides {
    fn open(state: Option<&Path>) -> Result<Self, Problem> {
        let file = state.map(|state| with_suffix(&follow_links(state), KEYS));
        let (settings, changes) = match file.as_deref().map(read_keys).transpose()?.flatten() {
            Some((settings, changes)) => (settings, Some(changes)),
            None => Default::default(),
        };
        Ok(Self(Arc::new(Mutex::new(KeyRecord { file, settings, changes }))))
    }

    /// Applies the changes of commands to the keys of the settings. If the settings have changed since, their first key
    /// seals, and keys that commands have installed only open frames. Those are dropped once the settings drop a key.
    pub(crate) fn apply(&self, configured: Keyring) -> Keyring {
        self.0.lock().apply(configured)
    }

    /// Whether the settings contain the key that seals.
    pub(crate) fn is_active_key_configured(&self) -> bool {
        let record = self.0.lock();
        let active = record.changes.as_ref().and_then(|changes| changes.ring.first());
        record.settings.is_empty() || active.is_none_or(|key| record.settings.contains(key))
    }

    /// Updates a running node after the settings have changed. Returns whether its keys have changed.
    pub(crate) fn reload(&self, handle: &impl NodeAccess, configured: Keyring) -> bool {
        let mut record = self.0.lock();
        let keyring = record.apply(configured);
        handle.with(|talk, _| {
            let (mut old, mut new) = (fingerprints(talk.node().keyring()), fingerprints(&keyring));
            talk.set_keyring(keyring);
            // The order of the keys that do not seal is irrelevant.
            for keys in [&mut old, &mut new] {
                if let Some(others) = keys.get_mut(1..) {
                    others.sort();
                }
            }
            old != new
        })
    }

    /// Changes the keys of a running node, and saves the change. `installed` is the text of a new key.
    pub(crate) fn change(
        &self,
        handle: &impl NodeAccess,
        installed: Option<&str>,
        change: impl FnOnce(&mut Keyring) -> Result<(), String>,
    ) -> Result<(), String> {
        let mut record = self.0.lock();
        if record.file.is_none() {
            return Err(
                "its setting state is off, so a restart would undo the change; set state, or change key_file"
                    .into(),
            );
        }
        let ring = handle.with(|talk, _| {
            let mut keyring = talk.node().keyring().clone();
            change(&mut keyring)?;
            let ring = fingerprints(&keyring);
            talk.set_keyring(keyring);
            Ok::<_, String>(ring)
        })?;
        record.save(ring, installed)
    }
}

impl KeyRecord {
    fn apply(&mut self, mut keyring: Keyring) -> Keyring {
        let configured = fingerprints(&keyring);
        let is_unchanged = self.settings == configured;
        // The record of an earlier release has a key without a suite under this one.
        let as_hmac: Vec<_> = keyring
            .keys()
            .map(|key| key.with_suite(swim_core::Suite::HmacSha256).fingerprint().to_string())
            .collect();
        let has_dropped_a_key =
            self.settings.iter().any(|key| !configured.contains(key) && !as_hmac.contains(key));
        self.settings = configured;
        let changes = self.changes.clone().filter(|_| !self.settings.is_empty());
        let Some(changes) = changes else { return keyring };
        // Files that only catch up with an earlier rotation by commands must not take the key that the cluster seals with.
        let only_catches_up = self.settings.iter().all(|key| changes.ring.contains(key));
        let is_kept = |key: &Key| {
            !has_dropped_a_key
                || only_catches_up && changes.ring.first() == Some(&key.fingerprint().to_string())
        };
        for key in changes.installed.iter().filter_map(|text| read_key(text).ok()).filter(is_kept) {
            match keyring.install(key) {
                Ok(_) | Err(KeyringError::AlreadyInstalled) => {}
                Err(error) => warn(&format!("a key that a command has installed is not used: {error}")),
            }
        }
        if is_unchanged {
            restore_ring(&mut keyring, &changes.ring);
        } else if let Err(why) = self.save(fingerprints(&keyring), None) {
            warn(&why);
        }
        keyring
    }

    /// Saves the current keys, or deletes the file if they are those of the settings.
    fn save(&mut self, ring: Vec<String>, installed: Option<&str>) -> Result<(), String> {
        let mut keys = self.changes.take().unwrap_or_default().installed;
        // Some tools wrap the lines of a key.
        keys.extend(installed.map(|text| Zeroizing::new(text.split_whitespace().collect())));
        keys.retain(|text| {
            let fingerprint = read_key(text).map(|key| key.fingerprint().to_string());
            fingerprint.is_ok_and(|key| ring.contains(&key) && !self.settings.contains(&key))
        });
        let is_configured =
            ring.first() == self.settings.first() && ring.len() == self.settings.len() && keys.is_empty();
        self.changes = (!is_configured).then_some(KeyChanges { ring, installed: keys });
        self.write().map_err(|error| {
            let file = self.file.as_deref().unwrap_or(Path::new(KEYS)).display();
            let why = files::write_error(&error);
            format!("the keys have changed, but a restart will undo this: cannot write {file}: {why}")
        })
    }

    fn write(&self) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let Some(KeyChanges { ring, installed }) = &self.changes else {
            return remove(file);
        };
        // Allocated once: a string that grows leaves copies of its secrets in memory.
        let mut text = Zeroizing::new(String::with_capacity(KEYS_MAX));
        for part in [KEYS_HEADER, "\nsettings ", &self.settings.join(" "), "\nring ", &ring.join(" "), "\n"] {
            text.push_str(part);
        }
        for key in installed {
            for part in ["key ", key.as_str(), "\n"] {
                text.push_str(part);
            }
        }
        replace(file, text.as_bytes())
    }
}

/// Restores the keys of the last run. Errors are ignored, because the file may have been edited.
fn restore_ring(keyring: &mut Keyring, ring: &[String]) {
    let fingerprint = |key: &Key| key.fingerprint().to_string();
    let active = keyring.keys().find(|key| ring.first() == Some(&fingerprint(key))).map(Key::id);
    if let Some(active) = active {
        let _used = keyring.use_key(active);
    }
    let removed: Vec<_> =
        keyring.keys().filter(|key| !ring.contains(&fingerprint(key))).map(Key::id).collect();
    for key in removed {
        let _removed = keyring.remove(key);
    }
}

/// Returns the text of an installed key. One without a suite meant HMAC-SHA256 to earlier releases, as the ring shows.
fn with_suite_of_ring(text: &str, ring: &[String]) -> Zeroizing<String> {
    let named = Zeroizing::new([Suite::HmacSha256.as_str(), text].join(":"));
    let is_meant = read_key(&named).is_ok_and(|key| ring.contains(&key.fingerprint().to_string()));
    if is_meant { named } else { Zeroizing::new(text.into()) }
}

/// Returns the fingerprints of the keys in the settings, and the changes by commands.
fn read_keys(file: &Path) -> Result<Option<(Vec<String>, KeyChanges)>, Problem> {
    let text = match files::read(file, KEYS_MAX) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Problem::failed(files::cannot_read("the keys in ", file, &error))),
    };
    let mut lines = text.lines();
    if lines.next() != Some(KEYS_HEADER) {
        return Err(Problem::usage(format!(
            "{} is not a swim file, but swim needs this path for keys that commands install: choose another name for the \
             state, or remove the file",
            file.display()
        )));
    }
    let (mut settings, mut changes) = (Vec::new(), KeyChanges::default());
    for (kind, rest) in lines.filter_map(|line| line.split_once(' ')) {
        let fingerprints = || rest.split(' ').map(str::to_owned).collect();
        match kind {
            "settings" => settings = fingerprints(),
            "ring" => changes.ring = fingerprints(),
            "key" => changes.installed.push(with_suite_of_ring(rest, &changes.ring)),
            _ => {}
        }
    }
    Ok(Some((settings, changes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(number: u8) -> String {
        format!("{number:02x}").repeat(32)
    }

    fn keyring(numbers: &[u8]) -> Keyring {
        let mut keys = numbers.iter().map(|&number| Key::from_bytes([number; 32]));
        let mut keyring = Keyring::sealed(keys.next().expect("a key"));
        for key in keys {
            keyring.install(key).expect("another id");
        }
        keyring
    }

    /// Starts with key 1 in the files. Commands leave the node with `ring`, and then the files change in each round.
    fn assert_rounds(ring: &[u8], rounds: &[(&[u8], &[u8])]) {
        let installed = ring.iter().filter(|&&key| key != 1).map(|&key| Zeroizing::new(text(key))).collect();
        let changes = Some(KeyChanges { ring: fingerprints(&keyring(ring)), installed });
        let mut record = KeyRecord { file: None, settings: fingerprints(&keyring(&[1])), changes };
        for (files, expected) in rounds {
            assert_eq!(
                fingerprints(&record.apply(keyring(files))),
                fingerprints(&keyring(expected)),
                "{files:?}"
            );
        }
    }

    #[test]
    fn an_installed_key_is_dropped_with_the_old_key_of_a_rotation_in_the_files() {
        assert_rounds(
            &[2, 1],
            &[(&[1], &[2, 1]), (&[1, 3], &[1, 3, 2]), (&[3, 1], &[3, 1, 2]), (&[3], &[3])],
        );
        assert_rounds(&[2, 1], &[(&[3], &[3])]);
    }

    #[test]
    fn files_that_catch_up_with_an_earlier_rotation_keep_the_key_that_the_cluster_seals_with() {
        assert_rounds(&[3, 2], &[(&[2], &[2, 3])]);
    }
}
