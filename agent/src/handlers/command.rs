//! The input and the result of a handler's command. The input is that of Serf's event handlers.

use std::io::{self, PipeReader, PipeWriter};
use std::process::{Command, ExitStatus};

use serde_json::{Value, json};
use serf_rpc::Change;
use swim_core::{Addr, Entry, Member, Name, Node, State};

use crate::adapter::Handle;
use crate::config::STATE_CHANGE;
use crate::registers::is_tag;
use crate::serf_events::SerfEvent;
use crate::text::printable;
use crate::trouble::{TROUBLE, Trouble};

/// Variables that are not passed to commands: secrets, and the connection to systemd.
const PRIVATE: [&str; 8] = [
    "SWIM_SECRET",
    "SWIM_SECRET_FILE",
    "SWIM_DEFAULT_SECRET",
    "SWIM_DEFAULT_SECRET_FILE",
    "SWIM_RPC_AUTH",
    "SERF_RPC_AUTH",
    "NOTIFY_SOCKET",
    "WATCHDOG_USEC",
];

/// Environment and standard input of a command.
#[derive(Default)]
pub(crate) struct CommandInput {
    /// Name of the event.
    pub(crate) event: &'static str,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) stdin: Vec<u8>,
    /// Whether background processes of the command are killed when it ends.
    #[cfg_attr(windows, allow(dead_code, reason = "Windows has no process groups"))]
    pub(crate) kills_group: bool,
    /// Set if the output is data. The errors then go to this pipe, and the command is killed if it prints too much.
    pub(crate) errors: Option<PipeWriter>,
}

impl CommandInput {
    pub(crate) fn of(event: &SerfEvent, handle: &Handle) -> Self {
        let of_members = |change: Change, members: &[Entry]| {
            let line = |member| handle.with_node(|node| member_line(change, member, node));
            (change.as_str(), vec![], members.iter().map(line).collect::<String>().into_bytes())
        };
        let (event, more, stdin) = match event {
            SerfEvent::Members { change, members } => of_members(*change, members),
            SerfEvent::UpdateInJoin(members) => of_members(Change::Update, members),
            SerfEvent::User(event) => {
                let variables =
                    [("SERF_USER_EVENT", event.name.clone()), ("SERF_USER_LTIME", event.time.to_string())];
                ("user", variables.into(), payload(&event.payload))
            }
            SerfEvent::Query(query) => {
                let variables =
                    [("SERF_QUERY_NAME", query.name.clone()), ("SERF_QUERY_LTIME", query.time.to_string())];
                ("query", variables.into(), payload(&query.payload))
            }
            SerfEvent::Channel(state) => {
                let variables = [
                    ("SWIM_CHANNEL", state.channel.to_string()),
                    ("SWIM_CHANNEL_WRITER", state.writer.to_string()),
                    ("SWIM_CHANNEL_REMOVED", state.value.is_none().to_string()),
                ];
                (STATE_CHANGE, variables.into(), payload(state.value.as_deref().unwrap_or_default()))
            }
            SerfEvent::Trouble { trouble, begins, .. } => (
                TROUBLE,
                vec![],
                format!("{}\n", crate::json::text(&trouble_object(trouble, *begins))).into_bytes(),
            ),
        };
        let mut environment = handle.with_node(|node| {
            let local = node.local();
            let text = |value: &[u8]| String::from_utf8_lossy(value).into_owned();
            let mut variables = vec![
                ("SERF_SELF_NAME".into(), local.name().to_string()),
                ("SERF_SELF_ROLE".into(), local.register("role").map(text).unwrap_or_default()),
            ];
            let tags = local.listed_registers().filter(|(key, _)| is_tag(key));
            variables.extend(tags.map(|(key, value)| (tag_variable(key), text(value))));
            variables
        });
        environment.push(("SERF_EVENT".into(), event.into()));
        environment.extend(more.into_iter().map(|(name, value)| (name.into(), value)));
        for (_, value) in &mut environment {
            // An environment variable cannot contain NUL.
            value.retain(|c| c != '\0');
        }
        Self { event, environment, stdin, ..Self::default() }
    }

    /// Sets the environment and the outputs of a shell. Returns the pipe with its output and its errors.
    pub(super) fn connect(&self, shell: &mut Command) -> io::Result<PipeReader> {
        let (output, writer) = io::pipe()?;
        for name in PRIVATE {
            shell.env_remove(name);
        }
        shell.envs(self.environment.iter().map(|(name, value)| (name, value)));
        let errors = self.errors.as_ref().unwrap_or(&writer).try_clone()?;
        shell.stdout(writer).stderr(errors);
        Ok(output)
    }
}

fn tag_variable(key: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { '_' };
    format!("SERF_TAG_{}", key.chars().map(plain).collect::<String>())
}

/// Returns the line for a member. A join or an update has the current registers of its process, because the event may have waited.
/// Any other change has those at the time of the event: another process may have the name by now.
pub(crate) fn member_line(change: Change, Entry { peer, registers }: &Entry, node: &Node) -> String {
    let is_same_process =
        |member: &Member<'_>| member.state() == State::Alive && member.epoch() == peer.epoch;
    match node.member(peer.name.as_str()).filter(is_same_process) {
        Some(member) if matches!(change, Change::Join | Change::Update) => {
            line(&peer.name, &peer.addr, member.listed_registers())
        }
        _ => line(&peer.name, &peer.addr, registers.iter().map(|(key, value)| (&**key, &**value))),
    }
}

/// Formats name, address, role and tags, separated by tabs.
fn line<'a>(name: &Name, addr: &Addr, registers: impl Iterator<Item = (&'a str, &'a [u8])>) -> String {
    let (mut role, mut tags) = (String::new(), Vec::new());
    for (key, value) in registers.filter(|(key, _)| is_tag(key)) {
        let value = String::from_utf8_lossy(value);
        tags.push(format!("{key}={value}"));
        if key == "role" {
            role = value.into_owned();
        }
    }
    let addr = addr.as_ip().map_or_else(|| addr.to_string(), |addr| addr.ip().to_string());
    let columns = [name.as_str(), &*addr, &*role, &*tags.join(",")];
    let escape = |text: &str| text.replace('\t', "\\t").replace('\n', "\\n");
    format!("{}\n", columns.map(escape).join("\t"))
}

/// Formats a trouble for web hooks. Many of them show the field `text`.
fn trouble_object(trouble: &Trouble, begins: bool) -> Value {
    let Trouble { kind, member, what, cause, .. } = trouble;
    let name = printable(member);
    let text = match begins {
        true => format!("{name}: {}", printable(&trouble.text())),
        false => format!("{name}: resolved: {}", printable(&trouble.title())),
    };
    json!({
        "trouble": kind.as_str(),
        "begins": begins,
        "member": member,
        "what": what,
        "cause": cause,
        "text": text,
    })
}

/// Appends a line break if there is none, because `read` in a shell needs it.
fn payload(payload: &[u8]) -> Vec<u8> {
    let end: &[u8] = if payload.last().is_none_or(|last| *last == b'\n') { b"" } else { b"\n" };
    [payload, end].concat()
}

/// How a command has ended, and its output.
pub(crate) struct CommandResult {
    pub(crate) outcome: CommandOutcome,
    pub(crate) output: Vec<u8>,
    /// Whether the beginning of the output is missing.
    pub(crate) is_truncated: bool,
}

impl CommandResult {
    /// Returns the last line of the output, which usually contains the error.
    pub(crate) fn last_line(&self) -> String {
        last_line(&self.output)
    }
}

fn last_line(output: &[u8]) -> String {
    let last = output.trim_ascii_end().rsplit(|byte| *byte == b'\n').next().unwrap_or_default();
    printable(&String::from_utf8_lossy(last))
}

pub(crate) enum CommandOutcome {
    Exited(ExitStatus),
    /// It was killed together with its child processes.
    TimedOut,
}

/// Collects the last `max` bytes of the output.
pub(super) struct CommandOutput {
    bytes: Vec<u8>,
    max: usize,
    is_truncated: bool,
}

impl CommandOutput {
    pub(super) fn new(max: usize) -> Self {
        Self { bytes: Vec::new(), max, is_truncated: false }
    }

    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        // Not at each call, because it moves all bytes.
        if self.bytes.len() >= 2 * self.max {
            self.truncate();
        }
    }

    pub(super) fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// Returns the last line, which usually contains the error.
    pub(super) fn last_line(&self) -> String {
        last_line(&self.bytes)
    }

    fn truncate(&mut self) {
        let excess = self.bytes.len().saturating_sub(self.max);
        self.is_truncated |= excess > 0;
        self.bytes.drain(..excess);
    }

    pub(super) fn into_result(mut self, outcome: CommandOutcome) -> CommandResult {
        self.truncate();
        CommandResult { outcome, output: self.bytes, is_truncated: self.is_truncated }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn a_member_is_one_line_whatever_its_registers_contain() {
        let (name, addr) = (Name::new("b").expect("a name"), SocketAddr::from(([127, 0, 0, 1], 7946)).into());
        let registers = [("role", &b"db"[..]), ("tab", b"x\ty\nz")];
        let line = line(&name, &addr, registers.into_iter());
        assert_eq!(line, "b\t127.0.0.1\tdb\trole=db,tab=x\\ty\\nz\n");
    }

    #[test]
    fn a_payload_ends_with_a_line_break_unless_it_is_empty() {
        assert_eq!([&b""[..], b"a", b"a\n"].map(payload), [&b""[..], b"a\n", b"a\n"].map(Vec::from));
        assert_eq!(tag_variable("zone-x.1"), "SERF_TAG_ZONE_X_1");
    }
}
