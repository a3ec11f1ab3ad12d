//! `swim keys`

use std::fs;
use std::path::Path;

use clap::Subcommand;
use serde_json::json;
use serf_rpc::{Error, KeyReport, Refusal};

use super::{ClientArgs, Connection, failed, is_serf, members, table};
use crate::control::{NO_KEY, SEALING_KEY};
use crate::credentials::{check_key, for_serf, read_key};
use crate::files::{self, cannot_read};
use crate::problem::{Problem, warn};
use crate::text::{count, printable};

pub(super) const EXAMPLES: &str = "\
Examples:
  # List the keys, and how many members have each
  swim keys list
  # Seal with another key that all members have; its first digits suffice
  swim keys use 3fa9c1";

/// Maximum size of a file with a key, including comments.
const KEY_FILE_MAX: usize = 1_024;
/// Minimum number of digits that identify a key.
const DIGITS_MIN: usize = 4;
/// Digits of a fingerprint.
const FINGERPRINT_DIGITS: usize = 16;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: KeyCommand,
}

#[derive(Debug, Subcommand)]
enum KeyCommand {
    /// List the keys, and how many members have each
    List {
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Add a key to the keys of all members
    Install {
        /// File with the key, see `swim keygen`
        file: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Make all members seal with a key that they have
    Use {
        /// The key as in `swim keys list`, or a file with it
        key: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Remove a key from all members
    Remove {
        /// The key as in `swim keys list`, or a file with it
        key: String,
        #[command(flatten)]
        client: ClientArgs,
    },
}

pub(super) fn run(args: &Args) -> Result<(), Problem> {
    let mut sealing = None;
    let (client, result, report) = match &args.what {
        KeyCommand::List { client } => {
            let mut node = client.connect()?;
            sealing = node.stats().map_err(failed)?.get("swim").and_then(|own| own.get(SEALING_KEY).cloned());
            (client, "have no key", node.list_keys())
        }
        KeyCommand::Install { file, client } => {
            let (key, mut node) = (read(Path::new(file))?, client.connect()?);
            let key = convert_for(&mut node, key)?;
            (client, "have the key", node.install_key(&key))
        }
        KeyCommand::Use { key, client } => {
            let mut node = client.connect()?;
            let key = find(&mut node, key)?;
            (client, "seal with the key", node.use_key(&key))
        }
        KeyCommand::Remove { key, client } => {
            let mut node = client.connect()?;
            let key = find(&mut node, key)?;
            (client, "no longer have the key", node.remove_key(&key))
        }
    };
    let (mut report, mut is_complete) = unwrap_report(report)?;
    if matches!(args.what, KeyCommand::List { .. })
        && report.keys.is_empty()
        && report.messages.values().all(|message| message == NO_KEY)
    {
        // A cluster without keys is not an error.
        (report.failed, is_complete) = (0, report.answered == report.asked);
        report.messages.clear();
    }
    let object = || {
        let mut object = json!({
            "members": report.asked,
            "answered": report.answered,
            "failed": report.failed,
            "keys": report.keys,
            "messages": report.messages,
        });
        if let Some(key) = &sealing {
            object["seals"] = json!(key);
        }
        object
    };
    client.print(|| text(&report, sealing.as_deref(), result), object)?;
    if matches!(args.what, KeyCommand::List { .. }) {
        members::warn_of_failed(&mut client.connect()?)?;
    } else {
        // A failed member cannot join again with a key that the others have removed.
        for name in members::failed_names(&mut client.connect()?)? {
            let name = printable(&name);
            warn(&format!(
                "{name} has failed and was not asked; copy the new key to its host before it starts again"
            ));
        }
    }
    if is_complete {
        return Ok(());
    }
    Err(Problem::failed(
        "the command did not succeed on all members. Nothing is lost: correct the errors, and run it again once all members \
         respond",
    ))
}

/// Returns the report, which a refusal also contains, and whether all members have succeeded.
fn unwrap_report(report: Result<KeyReport, Error>) -> Result<(KeyReport, bool), Problem> {
    match report {
        Ok(report) => Ok((report, true)),
        Err(Error::Refused(Refusal { keys: Some(report), .. })) if report.asked > 0 => Ok((report, false)),
        Err(error) => Err(failed(error)),
    }
}

/// Formats a report. `sealing` is the key with which the node seals, and `result` what successful members do.
fn text(report: &KeyReport, sealing: Option<&str>, result: &str) -> String {
    let succeeded = report.answered - report.failed.min(report.answered);
    let rows = report.keys.iter().map(|(key, count)| {
        let mark = (sealing == Some(key)).then(|| "seals".into());
        [printable(key), format!("{count}/{}", report.asked)].into_iter().chain(mark).collect()
    });
    let rows: Vec<_> = rows.collect();
    let keys = (!rows.is_empty()).then(|| table(&["KEY", "MEMBERS", "USE"], &rows));
    let messages =
        report.messages.iter().map(|(name, message)| format!("{}: {}", printable(name), printable(message)));
    let total = format!("{succeeded} of {} {result}", count(report.asked as usize, "member"));
    let total = report.keys.is_empty().then_some(total);
    keys.into_iter().chain(messages).chain(total).collect::<Vec<_>>().join("\n")
}

/// Returns the key in a file, or the installed key that begins with these digits. Other text is refused here, because
/// members treat an unknown key as removed already.
fn find(node: &mut Connection, key: &str) -> Result<String, Problem> {
    // The file may be a pipe.
    if fs::metadata(key).is_ok_and(|found| !found.is_dir()) {
        let key = read(Path::new(key))?;
        return convert_for(node, key);
    }
    let (report, _) = unwrap_report(node.list_keys())?;
    // Serf lists its keys in base64, where the case matters.
    let begins_with_key = |known: &String| {
        known.starts_with(key) || is_fingerprint(known) && known.starts_with(&key.to_ascii_lowercase())
    };
    let mut found = report.keys.into_keys().filter(|known| key.len() >= DIGITS_MIN && begins_with_key(known));
    match (found.next(), found.next()) {
        (Some(known), None) => Ok(known),
        // No error, because scripts repeat a removal.
        _ if is_fingerprint(key) => {
            warn(&format!("`swim keys list` shows no key {key}"));
            Ok(key.into())
        }
        _ if read_key(key).is_ok() => Ok(key.into()),
        _ => Err(Problem::failed(format!(
            "{} is neither a file nor the beginning of exactly one key in `swim keys list`",
            printable(key)
        ))),
    }
}

fn is_fingerprint(text: &str) -> bool {
    text.len() == FINGERPRINT_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Converts a key to the format of the connected agent.
fn convert_for(node: &mut Connection, key: String) -> Result<String, Problem> {
    Ok(if is_serf(node)? { for_serf(&key).to_string() } else { key })
}

/// Reads a key from a file, because other users can see the command line. Refuses other files, which may contain
/// another secret, before anything is sent.
fn read(file: &Path) -> Result<String, Problem> {
    let text = files::read(file, KEY_FILE_MAX)
        .map_err(|error| Problem::failed(cannot_read("the key file ", file, &error)))?;
    let key = swim_driver::internal::key_in(&text);
    check_key(key).map_err(|why| Problem::failed(format!("{} is not a key file: {why}", file.display())))?;
    Ok(key.into())
}
