//! What an operator's commands change on this node: its tags, keys and removed members.

use serf_rpc::Tags;
use swim_core::{Key, KeyId, Keyring, KeyringError, Name};

use crate::adapter::NodeAccess;
use crate::credentials::read_key;
use crate::departures::Departures;
use crate::overrides::Overrides;
use crate::registers::{check_zone, is_reserved};
use crate::reports::Membership;
use crate::reports::members::entry;

/// Removes tags, and then sets others.
pub(crate) fn set_tags(handle: &impl NodeAccess, overrides: &Overrides, tags: &Tags) -> Result<(), String> {
    let reserved = tags.delete_tags.iter().chain(tags.tags.keys()).find(|key| is_reserved(key));
    if let Some(key) = reserved {
        return Err(format!("{key} is reserved for the node itself; choose another key"));
    }
    for (key, value) in &tags.tags {
        check_zone(key, value).map_err(|why| format!("{key}: {why}"))?;
    }
    overrides.tags.update(handle, &tags.delete_tags, &tags.tags)
}

/// Handles the event that `swim force-leave` sends to all members. Returns the report with which the member leaves for
/// subscribers.
pub(crate) fn force_leave(
    handle: &impl NodeAccess,
    departures: &Departures,
    name: &str,
    prune: bool,
) -> Option<Membership> {
    if let Ok(member) = Name::new(name) {
        handle.with(|talk, now| talk.dismiss(now, member.id()));
    }
    let now = handle.now();
    handle.with_node(|node| {
        // Before the removal, which drops an inherited failure.
        let member = entry(node, name).or_else(|| departures.inherited_entry(name));
        Some(Membership { fact: departures.remove(node, name, prune, now)?, member })
    })
}

/// Handles the query that `swim keys` sends to all members.
pub(crate) fn change_keys(
    handle: &impl NodeAccess,
    overrides: &Overrides,
    command: &str,
    key: &str,
) -> Result<(), String> {
    let keys = &overrides.keys;
    match command {
        "install-key" => {
            let new = read_key(key)?;
            keys.change(handle, Some(key), |keyring| match keyring.install(new) {
                Ok(_) | Err(KeyringError::AlreadyInstalled) => Ok(()),
                Err(error) => Err(error.to_string()),
            })
        }
        "use-key" => keys.change(handle, None, |keyring| {
            let id = find(keyring, key)?;
            keyring.use_key(id).map_err(|error| error.to_string())
        }),
        "remove-key" => keys.change(handle, None, |keyring| match find(keyring, key) {
            Ok(id) => keyring.remove(id).map_err(|error| error.to_string()),
            // The key has been removed already.
            Err(_) => Ok(()),
        }),
        _ => Err(format!("this member does not support {command}")),
    }
}

/// Returns the key with a fingerprint. A unique prefix of at least four digits is sufficient.
fn find(keyring: &Keyring, fingerprint: &str) -> Result<KeyId, String> {
    let matches = |key: &&Key| key.fingerprint().to_string().starts_with(fingerprint);
    let mut found = keyring.keys().filter(matches);
    match (found.next(), found.next()) {
        (Some(key), None) if fingerprint.len() >= 4 => Ok(key.id()),
        (Some(_), _) => Err(format!("{fingerprint} is too short to identify a key")),
        (None, _) => Err(format!("this member has no key {fingerprint}")),
    }
}
