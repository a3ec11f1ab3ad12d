//! Tells a node's own state from one that has come along with a moved host or a copied image.
//!
//! A snapshot names its cluster and its member, but many clusters have the default name. So `STATE.cluster` has the
//! fingerprints of the keys, the seeds and the host of the last run, as JSON. Other keys alone prove nothing: they are
//! also the result of a rotation that this node has missed.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use swim_core::{Addr, ClusterId, Keyring, Name, Snapshot};

use crate::credentials::fingerprints;
use crate::files::{self, replace, with_suffix};
use crate::problem::Problem;

const EXTENSION: &str = ".cluster";
/// Maximum size of the file in bytes: room for thousands of seeds.
const FILE_MAX: usize = 1 << 20;

/// What identifies the node that writes a state.
#[derive(Clone)]
pub(crate) struct Provenance {
    cluster: String,
    name: String,
    /// Fingerprints of the keys in the settings.
    keys: Vec<String>,
    /// Sources of seeds as in the settings, sorted.
    seeds: Vec<String>,
    /// Advertised address without its port.
    host: String,
}

/// Why a state is not that of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Foreign {
    /// It has another name of the cluster or of the member.
    Name,
    /// It is from a cluster with the same name.
    Cluster,
}

impl Provenance {
    pub(crate) fn new(
        cluster: &str,
        name: &Name,
        keyring: &Keyring,
        mut seeds: Vec<String>,
        addr: &Addr,
    ) -> Self {
        seeds.sort();
        let host = addr.as_ip().map_or_else(|| addr.to_string(), |addr| addr.ip().to_string());
        Self { cluster: cluster.into(), name: name.to_string(), keys: fingerprints(keyring), seeds, host }
    }

    /// Judges the files of a state. `ring` has the fingerprints of the keys that commands have left it with.
    pub(crate) fn judge(&self, state: &Path, ring: &[String]) -> Option<Foreign> {
        let saved = Self::read(state);
        if saved.as_ref().is_some_and(|saved| self.is_of_other_cluster(saved, ring)) {
            return Some(Foreign::Cluster);
        }
        let is_own = match Snapshot::open(&fs::read(state).unwrap_or_default()) {
            Ok(snapshot) => {
                snapshot.origin.name == self.name
                    && snapshot.origin.cluster == ClusterId::from_name(&self.cluster)
            }
            Err(_) => saved.is_none_or(|saved| saved.name == self.name && saved.cluster == self.cluster),
        };
        (!is_own).then_some(Foreign::Name)
    }

    /// Whether none of the keys is an earlier one, and the node also has other seeds. Its host counts only without seeds, because a
    /// pod gets another address at each start.
    pub(crate) fn is_of_other_cluster(&self, earlier: &Self, ring: &[String]) -> bool {
        let shares_a_key = self.keys.iter().any(|key| earlier.keys.contains(key) || ring.contains(key));
        let has_other_keys = !shares_a_key && self.keys != earlier.keys;
        has_other_keys && (self.seeds != earlier.seeds || self.seeds.is_empty() && self.host != earlier.host)
    }

    /// Returns `None` for the state of a release that wrote no such file, and if the file is damaged.
    fn read(state: &Path) -> Option<Self> {
        let saved: Value =
            serde_json::from_str(&files::read(&with_suffix(state, EXTENSION), FILE_MAX).ok()?).ok()?;
        let text = |key: &str| saved[key].as_str().map(str::to_owned);
        let list = |key: &str| serde_json::from_value(saved[key].clone()).ok();
        Some(Self {
            cluster: text("cluster")?,
            name: text("name")?,
            keys: list("keys")?,
            seeds: list("seeds")?,
            host: text("host")?,
        })
    }

    /// Writes the file beside a state, unless it is up to date.
    pub(crate) fn save(&self, state: &Path) {
        let Self { cluster, name, keys, seeds, host } = self;
        let text =
            json!({"cluster": cluster, "name": name, "keys": keys, "seeds": seeds, "host": host}).to_string();
        let file = with_suffix(state, EXTENSION);
        // An outdated file could condemn the state. The write of the state itself reports a full disk.
        if !fs::read(&file).is_ok_and(|saved| saved == text.as_bytes())
            && replace(&file, text.as_bytes()).is_err()
        {
            let _ = fs::remove_file(&file);
        }
    }
}

impl Foreign {
    /// Renames the files that belong to a foreign snapshot, and returns their new names.
    pub(crate) fn set_aside(self, state: &Path) -> Result<Vec<PathBuf>, Problem> {
        let extensions: &[&str] = match self {
            // A copy of another member's image needs the keys that commands have installed in their cluster.
            Self::Name => &[".tags", ".survivor"],
            Self::Cluster => &[".tags", ".survivor", ".keys"],
        };
        let mut renamed = Vec::new();
        for file in extensions.iter().map(|extension| with_suffix(state, extension)) {
            let last = with_suffix(&file, ".last");
            match fs::rename(&file, &last) {
                Ok(()) => renamed.push(last),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => {
                    let (file, why) = (file.display(), files::write_error(&error));
                    return Err(Problem::failed(format!(
                        "cannot rename {file}, which is another node's: {why}"
                    )));
                }
            }
        }
        Ok(renamed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn provenance(name: &str, keys: &[&str], seed: &str, host: &str) -> Provenance {
        let (keys, seeds) = (keys.iter().map(|&key| key.into()).collect(), vec![seed.into()]);
        Provenance { cluster: "swim".into(), name: name.into(), keys, seeds, host: host.into() }
    }

    #[test]
    fn a_state_is_foreign_only_under_another_name_or_with_other_keys_and_seeds() {
        let folder = tempfile::tempdir().expect("a folder");
        let state = folder.path().join("state");
        assert_eq!(provenance("db-1", &["new"], "prod", "b").judge(&state, &[]), None, "nothing is saved");
        provenance("db-1", &["old"], "staging", "a").save(&state);
        for (name, keys, seed, host, expected) in [
            ("db-1", &["old"][..], "prod", "b", None),
            ("db-1", &["new", "old"], "prod", "b", None),
            ("db-1", &["installed"], "prod", "b", None),
            ("db-1", &["new"], "staging", "a", None),
            ("db-1", &["new"], "prod", "a", Some(Foreign::Cluster)),
            ("db-1", &["new"], "staging", "b", None),
            ("db-1", &[], "prod", "a", Some(Foreign::Cluster)),
            ("db-2", &["old"], "staging", "b", Some(Foreign::Name)),
        ] {
            let found = provenance(name, keys, seed, host).judge(&state, &["installed".into()]);
            assert_eq!(found, expected, "{name} {keys:?} {seed} {host}");
        }
    }
}
