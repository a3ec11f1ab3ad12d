//! Manages the keys of the whole cluster, and handles the internal messages that agents exchange for operators.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serf_rpc::{KeyReport, Request};
use swim_core::{Key, Name, Suite};

use super::client::fingerprint;
use super::{Agent, changes};
use crate::credentials::{fingerprints, read_key};
use crate::reports::Report;
use crate::reports::messages::{INTERNAL, QueryReply};
use crate::sync::Received;

/// Time for the members to respond.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Text that Serf's agents send for a member without keys.
pub(crate) const NO_KEY: &str = "Keyring is empty (encryption not enabled)";
/// First byte of a response.
const OK: u8 = 1;
const ERROR: u8 = 0;

/// Handles internal events and queries until the node ends.
pub(super) async fn handle_internal_messages(agent: Arc<Agent>) {
    let reports = agent.messages.internal().subscribe();
    while let Some(received) = reports.next().await {
        let Received::Item(report) = received else { continue };
        match &*report {
            Report::Event(event) if event.name == format!("{INTERNAL}force-leave") => {
                if let Some((prune, name)) = event.payload.split_first() {
                    let (name, departures) = (String::from_utf8_lossy(name), agent.troubles.departures());
                    if let Some(left) = changes::force_leave(&agent.handle, departures, &name, *prune != 0) {
                        agent.feed.publish(Report::Membership(left));
                    }
                }
            }
            Report::Query(query) => {
                let Some(command) = query.name.strip_prefix(INTERNAL) else { continue };
                let payload = String::from_utf8_lossy(&query.payload);
                let result = match command {
                    // The response itself is the result.
                    "ping" => Ok(String::new()),
                    "list-keys" => Ok(agent.fingerprints().join("\n")),
                    "view" => Ok(agent.view(&payload)),
                    command => {
                        changes::change_keys(&agent.handle, &agent.overrides, command, &payload).map(|()| {
                            if let Some(from) = &query.from {
                                let command = command.trim_end_matches("-key");
                                agent.log_command(from, &format!("keys {command} {}", fingerprint(&payload)));
                            }
                            String::new()
                        })
                    }
                };
                let (status, text) = result.map_or_else(|why| (ERROR, why), |text| (OK, text));
                // Fails if the member no longer waits.
                let _ = query.respond(&[&[status], text.as_bytes()].concat());
            }
            _ => {}
        }
    }
}

/// Returns the text of a successful response to an internal query.
pub(super) fn response_text(response: &[u8]) -> Option<&str> {
    let (&status, text) = response.split_first()?;
    (status == OK).then(|| str::from_utf8(text).ok())?
}

impl Agent {
    /// Applies a change to the keys of all members, or lists them.
    pub(super) async fn handle_key_request(&self, request: &Request) -> Result<KeyReport, String> {
        match request {
            Request::InstallKey(key) => {
                self.check_encryption(&key.key)?;
                Ok(self.query_all("install-key", &key.key).await?.report())
            }
            Request::UseKey(key) => {
                let key = abbreviate(&key.key);
                let held = self.query_all("list-keys", "").await?;
                // A member without the key could not read any messages.
                let has_key = |keys: &str| keys.lines().any(|known| known.starts_with(&key));
                let without = held.key_lists().filter(|(_, keys)| !has_key(keys)).map(|(name, _)| name);
                reject_if_any(without, "this key is missing on", "install it again, and then use it")?;
                held.check_silent()?;
                Ok(self.query_all("use-key", &key).await?.report())
            }
            Request::RemoveKey(key) => {
                let key = abbreviate(&key.key);
                let held = self.query_all("list-keys", "").await?;
                // No other member could read the messages of one that seals with the key.
                let seals = |keys: &str| keys.lines().next().is_some_and(|first| first.starts_with(&key));
                let using = held.key_lists().filter(|(_, keys)| seals(keys)).map(|(name, _)| name);
                reject_if_any(using, "this key is in use on", "use another one first")?;
                held.check_silent()?;
                Ok(self.query_all("remove-key", &key).await?.report())
            }
            _ => {
                let responses = self.query_all("list-keys", "").await?;
                let mut report = responses.report();
                responses.count_keys(self.fingerprints().first(), &mut report);
                Ok(report)
            }
        }
    }

    async fn query_all(&self, command: &str, payload: &str) -> Result<Responses, String> {
        let mut silent: BTreeSet<Name> =
            self.handle.with_node(|node| node.members().map(|member| member.name().clone()).collect());
        let mut received = BTreeMap::new();
        let name = format!("{INTERNAL}{command}");
        let answers = self.messages.ask(&name, payload.as_bytes(), TIMEOUT, |_| true)?;
        while let Some((from, said)) = answers.next().await {
            let QueryReply::Answer(response) = said else { continue };
            let Some((&status, text)) = response.split_first() else { continue };
            let text = String::from_utf8_lossy(text).into_owned();
            silent.remove(&from);
            received.insert(from, if status == ERROR { Err(text) } else { Ok(text) });
        }
        Ok(Responses { received, silent })
    }

    /// Returns the fingerprints of this node's keys. The first one seals.
    pub(super) fn fingerprints(&self) -> Vec<String> {
        self.handle.with_node(|node| fingerprints(node.keyring()))
    }

    /// Rejects a new key if others could read it on the way, or if the cluster would no longer encrypt after using it.
    fn check_encryption(&self, new: &str) -> Result<(), String> {
        let suite = self.handle.with_node(|node| node.keyring().keys().next().map(Key::suite));
        let why = match suite {
            None => {
                "this cluster has no key, so a new one would be sent in plain text: set key_file on every node instead"
            }
            Some(Suite::HmacSha256) => {
                "the keys of this cluster do not encrypt, so a new one would be sent in plain text: list its file after \
                 the old one in key_file on every node, and send SIGHUP"
            }
            Some(_) if read_key(new)?.suite() == Suite::HmacSha256 => {
                "this key does not encrypt, unlike those of this cluster: create one with swim keygen FILE"
            }
            Some(_) => return Ok(()),
        };
        Err(why.into())
    }
}

/// Returns the fingerprint of a key, so that the key itself is not sent. Clients may send a fingerprint, too.
fn abbreviate(key: &str) -> String {
    read_key(key).map_or_else(|_| key.trim().into(), |key| key.fingerprint().to_string())
}

/// Responses of all members to one query.
struct Responses {
    received: BTreeMap<Name, Result<String, String>>,
    silent: BTreeSet<Name>,
}

impl Responses {
    fn report(&self) -> KeyReport {
        let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let errors =
            self.received.iter().filter_map(|(name, text)| Some((name, text.as_ref().err()?.clone())));
        let silent = self.silent.iter().map(|name| (name, "no response".into()));
        KeyReport {
            asked: number(self.received.len() + self.silent.len()),
            answered: number(self.received.len()),
            failed: number(errors.clone().count()),
            messages: errors.chain(silent).map(|(name, text)| (name.as_str().into(), text)).collect(),
            ..KeyReport::default()
        }
    }

    /// Adds the number of members that have each key, and names those that do not seal with the same one as this node.
    fn count_keys(&self, sealing: Option<&String>, report: &mut KeyReport) {
        for (name, keys) in self.key_lists() {
            if keys.is_empty() {
                // As in Serf, whose commands then fail.
                report.failed += 1;
                report.messages.insert(name.as_str().into(), NO_KEY.into());
            }
            for key in keys.lines() {
                *report.keys.entry(key.into()).or_default() += 1;
            }
            if let Some(other) = keys.lines().next().filter(|first| sealing.is_some_and(|own| own != first)) {
                report.messages.insert(name.as_str().into(), format!("seals with {other}"));
            }
        }
    }

    /// Returns the fingerprints of each member's keys, one a line. The first one seals.
    fn key_lists(&self) -> impl Iterator<Item = (&Name, &String)> {
        self.received.iter().filter_map(|(name, text)| Some((name, text.as_ref().ok()?)))
    }

    /// Fails if the keys of a member are unknown.
    fn check_silent(&self) -> Result<(), String> {
        reject_if_any(self.silent.iter(), "there is no response from", "try again when all members respond")
    }
}

fn reject_if_any<'a>(members: impl Iterator<Item = &'a Name>, why: &str, advice: &str) -> Result<(), String> {
    let names: Vec<_> = members.map(Name::as_str).collect();
    if names.is_empty() {
        return Ok(());
    }
    Err(format!("nothing has changed, because {why} {}: {advice}", names.join(", ")))
}
