//! Commands for events and queries: `swim event`, `swim query` and `swim monitor`.

use std::collections::BTreeSet;
use std::io::{self, Read};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use serde_json::{Value, json};
use serf_rpc::{MembersFiltered, Query, Record};

use super::internal::require;
use super::members::{self, pair};
use super::{ClientArgs, exit_on_output_closed, failed, is_serf};
use crate::clock::today;
use crate::control::contact::Subject;
use crate::control::members::object;
use crate::json;
use crate::problem::{Problem, warn};
use crate::reports::messages::EVENT_MAX;
use crate::text::{self, one_line, printable};
use crate::time::{format_date, format_log_date, parse_date, parse_duration};

pub(super) const EVENT_EXAMPLES: &str = "\
Examples:
  # Run the handlers of all members for the event `deploy`
  swim event deploy v1.2.3
  # Of a burst of such events, deliver only the last one
  swim event reload v7 --coalesce
  # Send a file of up to 9 kB
  swim event config --stdin < app.toml";

pub(super) const QUERY_EXAMPLES: &str = "\
Examples:
  # Print the responses of all members
  swim query uptime
  # Ask only the web servers, for five seconds
  swim query version --tag role=web --timeout 5s";

pub(super) const MONITOR_EXAMPLES: &str = "\
Examples:
  # The log of the node, and all events
  swim monitor
  # Some events as JSON
  swim monitor --events user:deploy,member-failed --json";

#[derive(Debug, clap::Args)]
struct Payload {
    /// Data to send
    #[arg(default_value = "", hide_default_value = true)]
    payload: String,
    /// Read the data from standard input
    #[arg(long, conflicts_with = "payload")]
    stdin: bool,
}

impl Payload {
    fn read(&self) -> Result<Vec<u8>, Problem> {
        if !self.stdin {
            return Ok(self.payload.clone().into());
        }
        let mut bytes = Vec::new();
        io::stdin()
            .take(EVENT_MAX as u64 + 1)
            .read_to_end(&mut bytes)
            .map_err(|error| Problem::failed(format!("cannot read standard input: {error}")))?;
        if bytes.len() > EVENT_MAX {
            return Err(Problem::failed(format!(
                "standard input exceeds {EVENT_MAX} bytes, the limit for an event or a query; store the data where members \
                 can fetch it, and send the address"
            )));
        }
        Ok(bytes)
    }
}

#[derive(Debug, clap::Args)]
pub(crate) struct EventArgs {
    /// Name of the event
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    #[command(flatten)]
    payload: Payload,
    /// Let a later event of this name replace this one while it waits for a handler
    #[arg(long)]
    coalesce: bool,
    /// Deliver each event, which is the default
    #[arg(long, conflicts_with = "coalesce")]
    no_coalesce: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// `swim event`
pub(super) fn event(args: &EventArgs) -> Result<(), Problem> {
    let payload = args.payload.read()?;
    let mut node = args.client.connect()?;
    let alive = MembersFiltered { status: "alive".into(), ..MembersFiltered::default() };
    let members = members::list(&mut node, &alive)?;
    let skipped: Vec<&str> =
        members.iter().filter(|member| member.other_version).map(|member| member.name.as_str()).collect();
    node.event(&args.name, &payload, args.coalesce).map_err(failed)?;
    let sent = format!("sent {} to all members", printable(&args.name));
    if skipped.is_empty() {
        return args.client.print(|| sent, || json!({"sent": args.name}));
    }
    let names = text::abbreviate(skipped.iter().copied());
    warn(&format!(
        "members with another version of messaging do not receive the event: {names}; upgrade all members to the same release"
    ));
    args.client.print(|| format!("{sent} except {names}"), || json!({"sent": args.name, "except": skipped}))
}

#[derive(Debug, clap::Args)]
pub(crate) struct QueryArgs {
    /// Name of the query
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    #[command(flatten)]
    payload: Payload,
    /// Ask only this member; can be repeated
    #[arg(long, value_name = "NAME")]
    node: Vec<String>,
    /// Ask only members with this tag, whose value is a regular expression; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    tag: Vec<(String, String)>,
    /// How long to wait for responses
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = parse_duration)]
    timeout: Duration,
    #[command(flatten)]
    client: ClientArgs,
}

/// `swim query`. Ends before the timeout if all members have responded or cannot respond.
pub(super) fn query(args: &QueryArgs) -> Result<(), Problem> {
    let payload = args.payload.read()?;
    let tags = members::tag_filter(&args.tag)?;
    let mut node = args.client.connect()?;
    require(&mut node, Subject::Members)?;
    let filter = MembersFiltered { status: "alive".into(), tags, ..MembersFiltered::default() };
    let mut expected: BTreeSet<String> =
        members::list(&mut node, &filter)?.into_iter().map(|member| member.name).collect();
    if let Some(unknown) = args.node.iter().find(|&name| !expected.contains(name)) {
        return Err(Problem::failed(format!(
            "{} is not an alive member that matches; `swim members` lists all members",
            printable(unknown)
        )));
    }
    expected.retain(|name| args.node.is_empty() || args.node.contains(name));
    if expected.is_empty() {
        warn("no alive member has these tags, so the query was not sent");
        return Ok(());
    }
    let query = Query {
        name: args.name.clone(),
        payload,
        filter_nodes: args.node.clone(),
        // Without anchors, the expression would also select members by a part of their value.
        filter_tags: filter.tags.into_iter().map(|(key, value)| (key, format!("^(?:{value})$"))).collect(),
        until_answered: true,
        ..Query::default()
    };
    node.query(query.with_timeout(args.timeout)).map_err(failed)?;
    exit_on_output_closed()?;
    let (mut has_reply, mut failures) = (false, 0);
    while !expected.is_empty() {
        match node.next_record().map_err(failed)?.1 {
            Record::Response { from, payload } => {
                has_reply = true;
                expected.remove(&from);
                let text = || format!("{}: {}", printable(&from), payload_text(&payload));
                args.client.print(text, || with_payload(json!({"from": from}), &payload))?;
            }
            Record::Failed { from, why } => {
                failures += 1;
                expected.remove(&from);
                warn(&format!("{} did not respond: {}", printable(&from), printable(&why)));
            }
            Record::Done => break,
            _ => {}
        }
    }
    if failures > 0 {
        return Err(Problem::failed(format!("the query failed on {}", text::count(failures, "member"))));
    }
    if !has_reply {
        let name = printable(&args.name);
        warn(&format!(
            "no member responded to {name}. Members respond if they run with --on query:{name}=COMMAND, and the command ends \
             within --timeout"
        ));
    }
    Ok(())
}

#[derive(Debug, clap::Args)]
pub(crate) struct MonitorArgs {
    /// Print the log from this level on: trace, debug, info, warn or err; info if neither this nor --events is given
    #[arg(long, value_name = "LEVEL")]
    level: Option<String>,
    /// Print these events, separated by commas: member-join, member-leave, member-failed, member-update, member-reap,
    /// user, user:NAME, query, query:NAME, member-banned; all if neither this nor --level is given
    #[arg(long, value_name = "EVENTS", value_delimiter = ',')]
    events: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
}

/// `swim monitor`
pub(super) fn monitor(args: &MonitorArgs) -> Result<(), Problem> {
    let mut node = args.client.connect()?;
    // An agent of Serf writes the local time of its host.
    let zone = if is_serf(&mut node)? { "" } else { "Z" };
    let has_choice = args.level.is_some() || !args.events.is_empty();
    if !args.events.is_empty() || !has_choice {
        let events: Vec<_> = args.events.iter().map(|event| event.trim()).collect();
        let events = if events.is_empty() { "*".into() } else { events.join(",") };
        let more = if events == "*" { "member-banned,missed,passive" } else { "missed,passive" };
        // Agents of Serf refuse these events.
        if node.stream(&format!("{events},{more}")).is_err() {
            node.stream(&events).map_err(failed)?;
        }
    }
    if args.level.is_some() || !has_choice {
        node.monitor(args.level.as_deref().unwrap_or("info")).map_err(failed)?;
    }
    exit_on_output_closed()?;
    loop {
        let record = node.next_record().map_err(failed)?.1;
        let now = today();
        let line = || match &record {
            // It begins with a time.
            Record::Log(line) => one_line(line),
            record => format!("{} {}", format_log_date(now), record_text(record)),
        };
        args.client.print(line, || {
            let mut object = record_object(&record);
            // The first lines of the log are older.
            let logged_at = if let Record::Log(line) = &record { time_of(line) } else { None };
            let received_at = || format_date(now);
            object["at"] = json!(logged_at.map_or_else(received_at, |time| time + zone));
            object
        })?;
    }
}

/// Returns the time at the beginning of a log line, `2006/01/02 15:04:05`, as `2006-01-02T15:04:05`.
fn time_of(line: &str) -> Option<String> {
    let time = line.trim_start().get(..19)?.replace('/', "-").replace(' ', "T");
    parse_date(&time)?;
    Some(time)
}

fn record_text(record: &Record) -> String {
    match record {
        Record::User { name, payload, .. } => {
            format!("event {}: {}", printable(name), payload_text(payload))
        }
        Record::Query { name, payload, .. } => {
            format!("query {}: {}", printable(name), payload_text(payload))
        }
        Record::Members { change, members } => {
            let names: Vec<_> = members.iter().map(|member| printable(&member.name)).collect();
            format!("{} {}", change.as_str(), names.join(", "))
        }
        Record::Missed(count) => format!(
            "{} missed, because they arrived faster than they were read",
            text::count(usize::try_from(*count).unwrap_or(usize::MAX), "event")
        ),
        _ => String::new(),
    }
}

fn record_object(record: &Record) -> Value {
    match record {
        Record::Log(line) => json!({"event": "log", "text": line}),
        Record::User { name, payload, time, .. } => {
            with_payload(json!({"event": "user", "name": name, "time": time}), payload)
        }
        Record::Query { name, payload, time, .. } => {
            with_payload(json!({"event": "query", "name": name, "time": time}), payload)
        }
        Record::Members { change, members } => {
            json!({"event": change.as_str(), "members": members.iter().map(object).collect::<Vec<_>>()})
        }
        Record::Missed(count) => json!({"event": "missed", "count": count}),
        _ => json!({"event": "other"}),
    }
}

/// Adds a payload as text, or in hexadecimal.
fn with_payload(fields: Value, payload: &[u8]) -> Value {
    json::with_bytes(json::object(fields), "payload", payload).into()
}

fn payload_text(payload: &[u8]) -> String {
    str::from_utf8(payload)
        .map_or_else(|_| payload.escape_ascii().to_string(), |text| printable(text.trim_end()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_line_has_the_time_at_which_it_was_written() {
        let written = Some("2026-12-23T04:57:27".to_owned());
        for line in ["2026/12/23 04:57:27 [INFO] joined bob", "    2026/12/23 04:57:27 [INFO] agent: started"]
        {
            assert_eq!(time_of(line), written, "{line}");
        }
        for line in ["", "joined", "panic: something else is printed", "ééééééééééééé"] {
            assert_eq!(time_of(line), None, "{line}");
        }
    }
}
