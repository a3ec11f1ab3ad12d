//! Commands for a running node: the list of them, and how they find the node, connect to it, and print results. They
//! are clients of `control`, and use only the RPC protocol of Serf's agents, so they also work with those.

mod ban;
pub(crate) mod check;
mod debug;
mod internal;
mod keys;
pub(crate) mod lock;
mod maintenance;
mod members;
mod messages;
mod reachability;
mod state;
mod store;
mod sync;

use std::env;
use std::io::{self, IsTerminal, Read, Write};
use std::net::TcpStream;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};
use std::process;
use std::time::Duration;

use anstyle::{AnsiColor, Style};
use clap::Subcommand;
use serde_json::Value;
use serf_rpc::{Client, Error};
use swim_core::Name;
use unicode_width::UnicodeWidthStr;

use crate::control::SUSPECT;
use crate::control::contact::NOT_KNOWN;
use crate::files::unquoted;
use crate::problem::{Problem, StandardOutput};
use crate::reports::output::on_output_closed;
use crate::rpc::{SUFFIX, find_inaccessible, find_sockets, read_token, stem};
use crate::system;
use crate::text::printable;

#[derive(Subcommand)]
pub(crate) enum AgentCommand {
    /// List the members of the cluster
    #[command(after_help = members::EXAMPLES)]
    Members(members::Args),
    /// Show the health, versions and counters of a node
    #[command(after_help = members::INFO_EXAMPLES)]
    Info(ClientArgs),
    /// Estimate the round-trip time between two members
    #[command(after_help = members::RTT_EXAMPLES)]
    Rtt(members::RttArgs),
    /// Check the health of the cluster
    #[command(after_help = check::EXAMPLES)]
    Check(check::Args),
    /// Check whether all members respond
    #[command(after_help = reachability::EXAMPLES)]
    Reachability(ClientArgs),
    /// Send an event to all members
    #[command(after_help = messages::EVENT_EXAMPLES)]
    Event(messages::EventArgs),
    /// Send a query to members, and print their responses
    #[command(after_help = messages::QUERY_EXAMPLES)]
    Query(messages::QueryArgs),
    /// Set tags of a node, which all members can read
    #[command(after_help = members::SET_EXAMPLES)]
    Set(members::SetArgs),
    /// Remove tags of a node
    #[command(after_help = members::UNSET_EXAMPLES)]
    Unset(members::UnsetArgs),
    /// Read and write state channels: values that belong to the cluster
    #[command(after_help = state::EXAMPLES)]
    State(state::Args),
    /// Show the key-values that programs publish
    #[command(after_help = store::EXAMPLES)]
    Store(store::Args),
    /// Run a command on one host at a time, under a lock
    #[command(after_help = lock::EXAMPLES)]
    Lock(lock::Args),
    /// Make a node join the cluster of other members
    #[command(after_help = members::JOIN_EXAMPLES)]
    Join(members::JoinArgs),
    /// Put a host into maintenance
    #[command(after_help = maintenance::EXAMPLES)]
    Maintenance(maintenance::Args),
    /// Make a node leave its cluster and stop
    #[command(after_help = members::LEAVE_EXAMPLES)]
    Leave(ClientArgs),
    /// Mark a failed member as left, because it will not return
    #[command(after_help = members::FORCE_LEAVE_EXAMPLES)]
    ForceLeave(members::ForceLeaveArgs),
    /// Ban a member whose host was stolen
    #[command(after_help = ban::EXAMPLES)]
    Ban(ban::Args),
    /// List and change the keys of the cluster
    #[command(after_help = keys::EXAMPLES)]
    Keys(keys::Args),
    /// Print the log of a node and the events of the cluster continuously
    #[command(after_help = messages::MONITOR_EXAMPLES)]
    Monitor(messages::MonitorArgs),
    /// Print information for a bug report, without keys and commands
    #[command(after_help = debug::EXAMPLES)]
    Debug(ClientArgs),
    /// Write the members to a directory, for templates and scripts
    #[command(after_help = sync::EXAMPLES)]
    Sync(sync::Args),
}

pub(crate) fn run(command: &AgentCommand) -> Result<(), Problem> {
    #[cfg(unix)]
    system::exit_at_signals()
        .map_err(|error| Problem::failed(format!("cannot install signal handlers: {error}")))?;
    match command {
        AgentCommand::Members(args) => members::run(args),
        AgentCommand::Info(client) => members::info(client),
        AgentCommand::Rtt(args) => members::rtt(args),
        AgentCommand::Check(args) => check::run(args),
        AgentCommand::Reachability(client) => reachability::run(client),
        AgentCommand::Event(args) => messages::event(args),
        AgentCommand::Query(args) => messages::query(args),
        AgentCommand::Set(args) => members::set(args),
        AgentCommand::Unset(args) => members::unset(args),
        AgentCommand::State(args) => state::run(args),
        AgentCommand::Store(args) => store::run(args),
        AgentCommand::Lock(args) => lock::run(args),
        AgentCommand::Join(args) => members::join(args),
        AgentCommand::Maintenance(args) => maintenance::run(args),
        AgentCommand::Leave(client) => members::leave(client),
        AgentCommand::ForceLeave(args) => members::force_leave(args),
        AgentCommand::Ban(args) => ban::run(args),
        AgentCommand::Keys(args) => keys::run(args),
        AgentCommand::Monitor(args) => messages::monitor(args),
        AgentCommand::Debug(client) => debug::run(client),
        AgentCommand::Sync(args) => sync::run(args),
    }
}

/// Timeout for the first response of a node.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);
/// Refusal of a node that requires a token, as in Serf.
const TOKEN_REQUIRED: &str = "Authentication required";

/// Selects the node, and the format of the output.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ClientArgs {
    // Doc comments would need backticks around the variables.
    #[arg(
        long,
        value_name = "ADDR",
        display_order = 800,
        help = "The node to connect to: its name if it runs on this host, HOST:PORT, or the path of its socket. If not given, \
                SWIM_RPC_ADDR or SERF_RPC_ADDR, or else the only node on this host"
    )]
    rpc: Option<String>,
    #[arg(
        long,
        value_name = "FILE",
        display_order = 801,
        help = "File with the token of the node; if not given, the token in SWIM_RPC_AUTH or SERF_RPC_AUTH"
    )]
    rpc_auth_file: Option<PathBuf>,
    /// Print JSON: one object, or one per line for continuous output
    #[arg(long, display_order = 802)]
    json: bool,
}

/// A TCP or a Unix socket.
#[cfg(unix)]
trait Socket: Read + Write + Send + std::os::fd::AsFd {}
#[cfg(windows)]
trait Socket: Read + Write + Send {}

impl Socket for TcpStream {}
#[cfg(unix)]
impl Socket for std::os::unix::net::UnixStream {}

type Connection = Client<Box<dyn Socket>>;

impl ClientArgs {
    fn connect(&self) -> Result<Connection, Problem> {
        self.connect_or(Problem::Failed)
    }

    /// `absent` makes the error if the node does not run or does not respond.
    fn connect_or(&self, absent: fn(String) -> Problem) -> Result<Connection, Problem> {
        let token = match &self.rpc_auth_file {
            Some(file) => Some(read_token(file)?),
            None => variable(&["SWIM_RPC_AUTH", "SERF_RPC_AUTH"]),
        };
        let addr = self.rpc.clone().or_else(|| variable(&["SWIM_RPC_ADDR", "SERF_RPC_ADDR"]));
        let addr = match addr {
            Some(name) if !name.contains(['/', ':', MAIN_SEPARATOR]) => find_named(&name, token.as_deref()),
            Some(addr) => Ok(addr),
            None => find_only(),
        };
        let addr = addr.map_err(|problem| match problem {
            Problem::Failed(why) => absent(why),
            problem => problem,
        })?;
        connect(&addr, token.as_deref()).map_err(|error| {
            Problem::failed(match error {
                Error::Refused(refusal) if refusal.text == TOKEN_REQUIRED => {
                    format!("the node at {addr} requires a token; give it with --rpc-auth-file FILE")
                }
                Error::Refused(_) => format!("the node at {addr} refused the connection: {}", describe(&error)),
                // It is probably the address for other members.
                Error::Malformed(_) => format!(
                    "no node accepts commands at {addr}: {}. Use the name of the node, or the address in its setting rpc",
                    describe(&error)
                ),
                error => return absent(format!("cannot connect to a node at {addr}: {error}")),
            })
        })
    }

    /// Prints the text, or the object with `--json`.
    fn print(&self, text: impl FnOnce() -> String, object: impl FnOnce() -> Value) -> Result<(), Problem> {
        let mut output = StandardOutput::open();
        if self.json {
            return output.json(&object());
        }
        let text = text();
        if text.is_empty() { Ok(()) } else { output.line(&text) }
    }
}

/// Ends the process once the reader of its output has closed the pipe, even if nothing is printed.
fn exit_on_output_closed() -> Result<(), Problem> {
    on_output_closed(|| process::exit(0))
}

/// Returns the first of these variables that has a value.
fn variable(names: &[&str]) -> Option<String> {
    let value = |name: &&str| env::var(name).ok().map(|value| unquoted(&value).to_owned());
    names.iter().filter_map(value).find(|value| !value.is_empty())
}

/// Finds the only node on this host. No TCP port is tried, because any user can listen on one.
fn find_only() -> Result<String, Problem> {
    let found = find_sockets();
    match &found[..] {
        [only] => Ok(only.display().to_string()),
        [] => Err(not_found(
            "no node on this host accepts commands. Start one with `swim run`, or select another with --rpc ADDR",
        )),
        several => Err(ambiguous("there are several nodes on this host", several)),
    }
}

fn ambiguous(what: &str, sockets: &[PathBuf]) -> Problem {
    let options: Vec<_> = sockets.iter().map(|path| format!("--rpc {}", path.display())).collect();
    Problem::usage(format!("{what}; select one with {}", options.join(", or ")))
}

/// Finds the socket of a node by its name, or a socket with this name in the current directory.
fn find_named(name: &str, token: Option<&str>) -> Result<String, Problem> {
    let stem =
        Name::new(name).map(|name| stem(name.as_str())).map_err(|error| Problem::usage(error.to_string()))?;
    let is_it = |path: &PathBuf| match path.file_stem().and_then(|file| file.to_str()?.strip_prefix(&stem)) {
        Some("") => true,
        // A suffix is either the number of a second node with this name, or part of a longer name.
        Some(rest) => rest.starts_with('-') && name_at(path, token).is_some_and(|found| found == name),
        None => false,
    };
    let (mut found, others): (Vec<_>, Vec<_>) = find_sockets().into_iter().partition(is_it);
    // Sockets in the preferred directory come first.
    let folder = found.first().and_then(|path| path.parent().map(PathBuf::from));
    found.retain(|path| path.parent() == folder.as_deref());
    match &found[..] {
        [] if system::connect_locally(Path::new(name)).is_ok() => Ok(format!(".{MAIN_SEPARATOR}{name}")),
        [] if name.ends_with(SUFFIX) => Err(not_found(&format!(
            "no node accepts commands at {} in the current directory. Give the full path of its socket, or its name",
            printable(name)
        ))),
        [] => {
            let others: Vec<_> = others.iter().filter_map(|path| path.file_stem()?.to_str()).collect();
            let others = (!others.is_empty()).then(|| format!(", only {}", printable(&others.join(", "))));
            Err(not_found(&format!(
                "there is no node {} on this host{}. Give HOST:PORT, or the path of its socket",
                printable(name),
                others.unwrap_or_default()
            )))
        }
        [only] => Ok(only.display().to_string()),
        several => {
            Err(ambiguous(&format!("there are several nodes with the name {}", printable(name)), several))
        }
    }
}

/// Asks the node at a socket for its name.
fn name_at(path: &Path, token: Option<&str>) -> Option<String> {
    connect(path.to_str()?, token).ok()?.stats().ok()?.get("agent")?.get("name").cloned()
}

/// Adds a hint if nodes of another user may be running, such as one that systemd has started.
fn not_found(why: &str) -> Problem {
    let hint = find_inaccessible().map(|folder| {
        let folder = folder.display();
        format!(
            ". This user cannot access {folder}, which may contain its socket: try sudo -u OWNER swim ..."
        )
    });
    Problem::failed(format!("{why}{}", hint.unwrap_or_default()))
}

fn connect(addr: &str, token: Option<&str>) -> Result<Connection, Error> {
    let path = addr.strip_prefix("unix:");
    if let Some(path) = path.or(addr.contains(['/', MAIN_SEPARATOR]).then_some(addr)) {
        let path = Path::new(path);
        let socket = system::connect_locally(path)?;
        socket.set_read_timeout(Some(GREETING_TIMEOUT))?;
        let clone = socket.try_clone()?;
        let local_token = system::socket_token(path);
        let client = greet(Box::new(socket), token.or(local_token.as_deref()))?;
        clone.set_read_timeout(None)?;
        return Ok(client);
    }
    let socket = TcpStream::connect(addr)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(GREETING_TIMEOUT))?;
    let clone = socket.try_clone()?;
    let client = greet(Box::new(socket), token)?;
    clone.set_read_timeout(None)?;
    Ok(client)
}

fn greet(socket: Box<dyn Socket>, token: Option<&str>) -> Result<Connection, Error> {
    Client::over(socket, token).map_err(|error| match error {
        Error::Io(late) if matches!(late.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {
            Error::Io(io::Error::new(io::ErrorKind::TimedOut, "no response"))
        }
        error => error,
    })
}

/// Converts an error of a connected node.
#[allow(clippy::needless_pass_by_value, reason = "it maps errors")]
fn failed(error: Error) -> Problem {
    match &error {
        Error::Refused(refusal) if refusal.text.starts_with(NOT_KNOWN) => {
            Problem::try_later(describe(&error))
        }
        _ => Problem::failed(describe(&error)),
    }
}

fn describe(error: &Error) -> String {
    match error {
        Error::Refused(refusal) if refusal.text == TOKEN_REQUIRED => {
            "the node requires a token; give it with --rpc-auth-file FILE".into()
        }
        error => printable(&error.to_string()),
    }
}

/// Whether this is an agent of Serf, which returns the version of Go.
fn is_serf(node: &mut Connection) -> Result<bool, Problem> {
    let stats = node.stats().map_err(failed)?;
    let version = stats.get("runtime").and_then(|runtime| runtime.get("version"));
    Ok(version.is_some_and(|version| version.starts_with("go")))
}

/// Returns the name of a connected node.
fn own_name(node: &mut Connection) -> Result<String, Problem> {
    let stats = node.stats().map_err(failed)?;
    let name = stats.get("agent").and_then(|agent| agent.get("name"));
    name.cloned().ok_or_else(|| Problem::failed("the node did not return its name; give both names"))
}

/// Returns the error for a member that does not exist.
fn unknown_member(name: &str) -> String {
    format!("unknown member {}; `swim members` lists all members", printable(name))
}

/// Formats rows for people: in columns on a terminal, otherwise without titles and separated by tabs.
fn table(titles: &[&str], rows: &[Vec<String>]) -> String {
    if !io::stdout().is_terminal() {
        return rows.iter().map(|row| row.join("\t")).collect::<Vec<_>>().join("\n");
    }
    in_columns(titles, rows)
}

fn in_columns(titles: &[&str], rows: &[Vec<String>]) -> String {
    let titles: Vec<String> = titles.iter().map(ToString::to_string).collect();
    let all = || [&titles].into_iter().chain(rows);
    let width = |column: usize| all().map(|row| row.get(column).map_or(0, |cell| cell.width())).max();
    let widths: Vec<usize> = (0..titles.len()).filter_map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).map(|(cell, &width)| {
            let color = match cell.as_str() {
                "alive" => Some(AnsiColor::Green),
                SUSPECT => Some(AnsiColor::Yellow),
                "failed" => Some(AnsiColor::Red),
                "left" | "leaving" => Some(AnsiColor::Blue),
                _ => None,
            };
            let style = Style::new().fg_color(color.map(Into::into));
            let space = " ".repeat(width - cell.width());
            format!("{style}{cell}{style:#}{space}")
        });
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    all().map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [vec!["é", "x"], vec!["東京", "y"], vec!["abcdef", ""]];
        let rows = rows.map(|row| row.into_iter().map(Into::into).collect());
        assert_eq!(in_columns(&["NAME", "B"], &rows), "NAME    B\né       x\n東京    y\nabcdef");
    }
}
