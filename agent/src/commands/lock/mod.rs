//! `swim lock`

#[cfg_attr(windows, path = "command_windows.rs")]
mod command;
#[cfg(unix)]
pub(crate) mod guard;
#[cfg(unix)]
mod orphans;

use std::ffi::OsString;
use std::time::Duration;

use serde_json::json;
use serf_rpc::{Query, Record};
use swim_talk::LockSettings;

use super::internal::start_query;
use super::{ClientArgs, Connection, failed, table};
use crate::clock::Clock;
use crate::control::locks::{LIST, Listed};
use crate::problem::{Problem, print_json};
use crate::text::printable;
use crate::time::parse_duration;

/// What a node without locks cannot do.
const ACTION: &str = "take or list locks";

pub(super) const EXAMPLES: &str = "\
Examples:
  # Run a command on one host at a time
  swim lock backup -- sh -c 'echo token $SWIM_LOCK_TOKEN'
  # Skip the command if another host has the lock
  swim lock backup --wait 0s -- date
  # The same from cron: a skip is silent, and exits with 0
  swim lock backup --wait 0s --skip-code 0 --quiet -- date
  # Show holders and waiters
  swim lock --list

All nodes need the same setting lock_voters. The command gets its own process group, the fencing token in SWIM_LOCK_TOKEN, \
and the signals of swim lock. It cannot use a terminal: if standard input is one, it reads /dev/null. The lock is released \
when the whole group has exited, and on Linux also the daemons that it has started. If the lease is not renewed, the group gets SIGTERM 2 s before the lease expires, or 20 % \
of the lease if that is shorter, and SIGKILL when it expires.

The exit code is that of the command, or 75 if the lock was not acquired or was lost. --skip-code \
distinguishes a skip from these failures.";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Name of the lock
    #[arg(required_unless_present = "list", requires = "command")]
    name: Option<String>,
    #[command(flatten)]
    options: Options,
    /// List the locks that are held or awaited
    #[arg(long, conflicts_with_all = ["name", "wait", "skip_code", "quiet", "keep_waiting", "wait_for_daemons", "keep_daemons", "command"])]
    list: bool,
    /// The program and its arguments
    #[arg(last = true)]
    command: Vec<OsString>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Clone, Copy, Debug, clap::Args)]
#[cfg_attr(windows, allow(dead_code, reason = "Windows runs no commands"))]
#[allow(clippy::struct_excessive_bools, reason = "they are flags")]
struct Options {
    /// Give up after this time, such as 5s; with 0s, take the lock only if it is free. Without it, wait forever
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// With --wait: exit with this code instead of 75 if the command is skipped because the lock is held
    #[arg(long, value_name = "CODE", requires = "wait")]
    skip_code: Option<u8>,
    /// With --wait: print nothing if the command is skipped
    #[arg(long, requires = "wait")]
    quiet: bool,
    /// Without --wait: keep waiting while the node restarts or the voters' settings differ, and log the reason
    #[arg(long, conflicts_with = "wait")]
    keep_waiting: bool,
    /// Keep the lock until the processes that have left the command's group have also exited, which is the default on Linux
    #[arg(long)]
    wait_for_daemons: bool,
    /// Release the lock without waiting for the processes that have left the command's group, and never kill them, even after a signal or the loss of the lock
    #[arg(long, conflicts_with = "wait_for_daemons")]
    keep_daemons: bool,
}

pub(super) fn run(args: &Args) -> Result<(), Problem> {
    match (&args.name, args.command.split_first()) {
        (Some(name), Some((program, arguments))) => {
            // Standard output belongs to the command.
            if args.client.json {
                print_json(Clock::start());
            }
            LockSettings::check_name(name).map_err(|error| Problem::usage(error.to_string()))?;
            command::run(&args.client, name, args.options, program, arguments)
        }
        _ => list(&args.client),
    }
}

fn list(client: &ClientArgs) -> Result<(), Problem> {
    let records = ask(&mut client.connect()?, Query { name: LIST.into(), ..Query::default() })?;
    let locks: Vec<Listed> =
        records.iter().map(Record::msgpack).collect::<Result<_, _>>().map_err(malformed)?;
    let text = || {
        let row = |(name, holder, waiters): &Listed| {
            let (holder, token) =
                holder.as_ref().map_or(("-", "-".into()), |(name, token)| (name, token.to_string()));
            vec![printable(name), printable(holder), token, printable(&waiters.join(","))]
        };
        table(&["LOCK", "HOLDER", "TOKEN", "WAITERS"], &locks.iter().map(row).collect::<Vec<_>>())
    };
    let object = |(name, holder, waiters): &Listed| {
        let (holder, token) = holder.clone().unzip();
        json!({"name": name, "holder": holder, "token": token, "waiters": waiters})
    };
    client.print(text, || json!({"locks": locks.iter().map(object).collect::<Vec<_>>()}))
}

/// Sends a query about locks, and returns its responses.
fn ask(node: &mut Connection, query: Query) -> Result<Vec<Record>, Problem> {
    let seq = start_query(node, query, ACTION)?;
    responses(node, seq)
}

/// Returns the responses to the query with this number, and skips other records.
fn responses(node: &mut Connection, seq: u64) -> Result<Vec<Record>, Problem> {
    let mut responses = Vec::new();
    loop {
        match node.next_record().map_err(failed)? {
            (other, _) if other != seq => {}
            (_, Record::Done) => return Ok(responses),
            (_, Record::Failed { why, .. }) => return Err(Problem::failed(printable(&why))),
            (_, record) => responses.push(record),
        }
    }
}

#[allow(clippy::needless_pass_by_value, reason = "it maps errors")]
fn malformed(error: impl ToString) -> Problem {
    Problem::failed(error.to_string())
}
