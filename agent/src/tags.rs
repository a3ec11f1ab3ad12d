//! The tags of this node, including those of its services. They are [one function](Sources::tags) of the settings, the
//! changes by commands and the results of checks, so a reload and a restart give the same ones.
//!
//! The changes are saved beside the state, as a JSON object. It maps each key to two values, which may be `null`: the one
//! in the settings when a command changed the tag, and the one that the command set.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use swim_core::RegisterError;

use crate::adapter::NodeAccess;
use crate::files::{self, follow_links, replace, with_suffix};
use crate::problem::warn;
use crate::registers::{self, Maintenance, Registers, is_maintenance};
use crate::sync::Mutex;

/// Extension of the file, which follows the name of the state file.
const EXTENSION: &str = ".tags";
/// Maximum size of the file in bytes: more than the maximum number of tags of a node needs.
const FILE_MAX: usize = 128 * 1024;

/// What the settings say about tags.
#[derive(Clone, Default)]
pub(crate) struct ConfiguredTags {
    pub(crate) values: Registers,
    /// Keys of the services that have a check.
    pub(crate) checked: BTreeSet<String>,
}

/// Value in the settings, and value that a command has set.
type Change = [Option<String>; 2];

#[derive(Default)]
struct Sources {
    settings: ConfiguredTags,
    changes: BTreeMap<String, Change>,
    /// Latest results of the checks. A result and a change of the same tag replace each other.
    results: Registers,
}

impl Sources {
    fn tags(&self) -> Registers {
        let mut tags = self.settings.values.clone();
        for (key, [_, value]) in &self.changes {
            match value {
                Some(value) => tags.insert(key.clone(), value.clone()),
                None => tags.remove(key),
            };
        }
        tags.extend(self.results.clone());
        tags
    }

    /// Drops the changes of tags that have another value in these settings, and the results of checks that they lack.
    fn with_settings(&self, settings: ConfiguredTags) -> Self {
        let mut changes = self.changes.clone();
        changes.retain(|key, [before, _]| settings.values.get(key) == before.as_ref());
        let mut results = self.results.clone();
        results.retain(|key, _| settings.checked.contains(key));
        Self { settings, changes, results }
    }

    /// Records that a command has set a tag, or removed it.
    fn change(&mut self, key: &str, value: Option<&str>) {
        self.results.remove(key);
        let configured = self.settings.values.get(key).cloned();
        // A maintenance ends by itself, so only the state has it.
        let is_in_state =
            configured.is_none() && is_maintenance(key) && value.and_then(Maintenance::read).is_some();
        if is_in_state || configured.as_deref() == value {
            self.changes.remove(key);
        } else {
            self.changes.insert(key.into(), [configured, value.map(Into::into)]);
        }
    }
}

/// Clones share their state.
#[derive(Clone)]
pub(crate) struct OwnTags {
    /// Without a file, changes last until the node ends.
    file: Option<PathBuf>,
    /// Locked before the node, and until the file is written, so that all three agree.
    sources: Arc<Mutex<Sources>>,
}

impl OwnTags {
    pub(crate) fn open(state: Option<&Path>) -> Self {
        let file = state.map(|state| with_suffix(&follow_links(state), EXTENSION));
        let changes = file.as_deref().map(read_changes).unwrap_or_default();
        Self { file, sources: Arc::new(Mutex::new(Sources { changes, ..Sources::default() })) }
    }

    /// Returns the tags with which a node starts.
    pub(crate) fn start(&self, settings: ConfiguredTags) -> Registers {
        let mut sources = self.sources.lock();
        let new = sources.with_settings(settings);
        self.replace_sources(&mut sources, new);
        sources.tags()
    }

    /// Gives a running node the tags of other settings. Changes nothing if they do not fit.
    pub(crate) fn reload(&self, handle: &impl NodeAccess, settings: ConfiguredTags) -> Result<(), String> {
        let mut sources = self.sources.lock();
        let new = sources.with_settings(settings);
        handle.with(|node, now| registers::change(node, now, &sources.tags(), &new.tags()))?;
        self.replace_sources(&mut sources, new);
        Ok(())
    }

    /// A dropped change must leave the file, too, or it would return with the earlier settings.
    fn replace_sources(&self, sources: &mut Sources, new: Sources) {
        let has_dropped = new.changes != sources.changes;
        *sources = new;
        if has_dropped && let Err(why) = self.save(sources) {
            warn(&why);
        }
    }

    /// Removes tags and sets others, for a command.
    pub(crate) fn update(
        &self,
        handle: &impl NodeAccess,
        removed: &[String],
        set: &Registers,
    ) -> Result<(), String> {
        let mut sources = self.sources.lock();
        handle.with(|node, now| registers::update(node, now, removed, set))?;
        // The host may be switched off right after the reply.
        if removed.iter().chain(set.keys()).any(|key| is_maintenance(key)) {
            handle.save_state();
        }
        for key in removed {
            sources.change(key, None);
        }
        for (key, value) in set {
            sources.change(key, Some(value));
        }
        self.save(&sources)
    }

    /// Publishes the result of a check, which replaces a value from a command for good.
    pub(crate) fn set_result(
        &self,
        handle: &impl NodeAccess,
        key: &str,
        result: &str,
    ) -> Result<(), RegisterError> {
        let mut sources = self.sources.lock();
        // A reload may have removed the check while it ran.
        if !sources.settings.checked.contains(key) {
            return Ok(());
        }
        let written = handle.with(|node, now| {
            let written = registers::set(node, now, key, result);
            if written.is_err() {
                // Other members must not use an outdated status.
                let _left = node.remove(now, key);
            }
            written
        });
        match written {
            Ok(()) => sources.results.insert(key.into(), result.into()),
            Err(_) => sources.results.remove(key),
        };
        if sources.changes.remove(key).is_some()
            && let Err(why) = self.save(&sources)
        {
            warn(&why);
        }
        written
    }

    fn save(&self, sources: &Sources) -> Result<(), String> {
        let Some(file) = &self.file else { return Ok(()) };
        let written = serde_json::to_vec(&sources.changes).map_err(io::Error::other);
        written.and_then(|text| replace(file, &text)).map_err(|error| {
            let (file, why) = (file.display(), files::write_error(&error));
            format!("the tags have changed, but a restart will undo this: cannot write {file}: {why}")
        })
    }
}

fn read_changes(file: &Path) -> BTreeMap<String, Change> {
    let why = match files::read(file, FILE_MAX) {
        Ok(text) => match serde_json::from_str(&text) {
            Ok(changes) => return changes,
            Err(error) => format!("{} is damaged: {error}", file.display()),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => return BTreeMap::new(),
        Err(error) => files::cannot_read("", file, &error),
    };
    warn(&format!("the tags that commands have set are lost: {why}"));
    BTreeMap::new()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(tags: &[(&str, &str)]) -> Registers {
        tags.iter().map(|&(key, value)| (key.into(), value.into())).collect()
    }

    fn settings(values: &[(&str, &str)]) -> ConfiguredTags {
        ConfiguredTags { values: tags(values), checked: BTreeSet::new() }
    }

    #[test]
    fn a_change_by_a_command_lasts_until_the_settings_change() {
        let first = settings(&[("role", "web"), ("zone-x", "a")]);
        let mut sources = Sources::default().with_settings(first.clone());
        assert_eq!(sources.tags(), first.values);
        sources.change("drain", Some("yes"));
        sources.change("role", None);
        assert_eq!(sources.with_settings(first).tags(), tags(&[("drain", "yes"), ("zone-x", "a")]));
        let other = sources.with_settings(settings(&[("role", "db"), ("zone-x", "a")]));
        assert_eq!(other.tags(), tags(&[("drain", "yes"), ("role", "db"), ("zone-x", "a")]));
    }

    #[test]
    fn a_tag_called_maintenance_is_saved_unless_it_has_an_end() {
        let mut sources = Sources::default();
        sources.change("maintenance", Some("yes"));
        assert_eq!(sources.tags(), tags(&[("maintenance", "yes")]));
        sources.change("maintenance", Some("2030-01-31T12:00:00Z new disk"));
        assert!(sources.changes.is_empty());
    }
}
