//! `swim store`

use std::collections::BTreeSet;

use clap::Subcommand;
use serde_json::{Value, json};
use serf_rpc::{MembersFiltered, Query};

use super::internal::{next_response, print_value, require, responses, start_query};
use super::{ClientArgs, Connection, exit_on_output_closed, members, table, unknown_member};
use crate::control::contact::Subject;
use crate::control::stores::{CHANGES, Changes, KEYS, Keys, VALUE};
use crate::json::{object, register};
use crate::problem::{Problem, warn};
use crate::text::{assignment, printable};

pub(super) const EXAMPLES: &str = "\
Examples:
  # The keys that begin with task:, of all members
  swim store list task:
  # One value of the member indexer-3
  swim store get indexer-3 task:1
  # All values of a member, and then each change
  swim store watch --member indexer-3";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(subcommand)]
    what: StoreCommand,
}

#[derive(Debug, Subcommand)]
enum StoreCommand {
    /// List keys, with the lengths of their values in bytes
    List(Selection),
    /// Print one value: its exact bytes, or escaped text on a terminal
    Get {
        /// Name of the member that publishes it
        member: String,
        /// Key of the value
        key: String,
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Print all values, and then each change
    Watch(Selection),
}

#[derive(Debug, clap::Args)]
struct Selection {
    /// Only keys that begin with this text
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// Only keys of this member; can be repeated
    #[arg(long, value_name = "NAME")]
    member: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) fn run(args: &Args) -> Result<(), Problem> {
    match &args.what {
        StoreCommand::List(selection) => list(selection),
        StoreCommand::Get { member, key, client } => get(member, key, client),
        StoreCommand::Watch(selection) => watch(selection),
    }
}

fn list(Selection { prefix, member, client }: &Selection) -> Result<(), Problem> {
    let mut node = connect(client, member)?;
    let knows_cluster = require(&mut node, Subject::Values);
    query(&mut node, KEYS, prefix, member)?;
    let (responses, mut found) = (responses(&mut node)?, Vec::new());
    for (from, record) in &responses.all {
        let keys: Keys = record.msgpack().map_err(|error| Problem::failed(error.to_string()))?;
        found.extend(keys.into_iter().map(|(key, len)| (from.clone(), key, len)));
    }
    let is_complete = knows_cluster.and(responses.finish());
    if found.is_empty() && is_complete.is_ok() {
        warn_of_failed_owners(&mut node, member)?;
        warn(
            "no member publishes such keys. Programs publish them with `store`; tags of `swim set` are in `swim members`",
        );
    }
    let text = || {
        let row = |(name, key, len): &(String, String, usize)| {
            vec![printable(name), printable(key), len.to_string()]
        };
        table(&["MEMBER", "KEY", "BYTES"], &found.iter().map(row).collect::<Vec<_>>())
    };
    let value = |(name, key, len): &(String, String, usize)| json!({"name": name, "key": key, "bytes": len});
    client.print(text, || json!({"values": found.iter().map(value).collect::<Vec<_>>()}))?;
    is_complete
}

fn get(member: &String, key: &str, client: &ClientArgs) -> Result<(), Problem> {
    let members = std::slice::from_ref(member);
    let mut node = connect(client, members)?;
    let knows_cluster = require(&mut node, Subject::Values);
    query(&mut node, VALUE, key, members)?;
    let responses = responses(&mut node)?;
    responses.finish()?;
    let Some((_, record)) = responses.all.first() else {
        knows_cluster?;
        warn_of_failed_owners(&mut node, members)?;
        let (member, key) = (printable(member), printable(key));
        return Err(Problem::failed(format!(
            "{member} has no value {key}; `swim store list` lists all keys"
        )));
    };
    let value = record.payload().unwrap_or_default();
    print_value(client, value, || register(object(json!({"name": member, "key": key})), Some(value)).into())
}

fn watch(Selection { prefix, member, client }: &Selection) -> Result<(), Problem> {
    let mut node = connect(client, member)?;
    query(&mut node, CHANGES, prefix, member)?;
    exit_on_output_closed()?;
    let mut seen = BTreeSet::new();
    while let Some((from, record)) = next_response(&mut node)? {
        let (replaces, changes): Changes =
            record.msgpack().map_err(|error| Problem::failed(error.to_string()))?;
        let name = printable(&from);
        let is_first = seen.insert(from.clone());
        let text = || {
            let replaced = (replaces && !is_first).then(|| format!("{name}: all earlier values removed"));
            let changes =
                changes.iter().map(|(key, value)| format!("{name}: {}", assignment(key, value.as_deref())));
            replaced.into_iter().chain(changes).collect::<Vec<_>>().join("\n")
        };
        client.print(text, || {
            let change = |(key, value): &(String, Option<Vec<u8>>)| {
                Value::Object(register(object(json!({"key": key})), value.as_deref()))
            };
            let changes = changes.iter().map(change).collect::<Vec<_>>();
            json!({"name": from, "replaces": replaces, "changes": changes})
        })?;
    }
    Ok(())
}

/// Warns about those of these members that have failed, because their values may never have been copied.
fn warn_of_failed_owners(node: &mut Connection, owners: &[String]) -> Result<(), Problem> {
    if owners.is_empty() {
        return Ok(());
    }
    for name in members::failed_names(node)?.iter().filter(|name| owners.contains(name)) {
        warn(&format!("{} has failed, so this node may lack some of its key-values", printable(name)));
    }
    Ok(())
}

/// Connects to the node, and checks the names of these members.
fn connect(client: &ClientArgs, names: &[String]) -> Result<Connection, Problem> {
    let mut node = client.connect()?;
    if !names.is_empty() {
        let knows_cluster = require(&mut node, Subject::Values);
        let members = members::list(&mut node, &MembersFiltered::default())?;
        for name in names.iter().filter(|&name| members.iter().all(|member| member.name != *name)) {
            // A node does not list a member that left before its start, but it can have that member's values.
            if !has_values(&mut node, name)? {
                return knows_cluster.and(Err(Problem::failed(unknown_member(name))));
            }
        }
    }
    Ok(node)
}

fn has_values(node: &mut Connection, member: &String) -> Result<bool, Problem> {
    query(node, KEYS, "", std::slice::from_ref(member))?;
    Ok(!responses(node)?.all.is_empty())
}

fn query(node: &mut Connection, name: &str, key: &str, members: &[String]) -> Result<(), Problem> {
    let query =
        Query { name: name.into(), payload: key.into(), filter_nodes: members.into(), ..Query::default() };
    start_query(node, query, "show key-values").map(drop)
}
