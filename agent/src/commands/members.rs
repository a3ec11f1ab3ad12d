//! Commands that show members: `swim members`, `swim info` and `swim rtt`; and those that change the membership or the
//! registers of a node: `swim join`, `leave`, `force-leave`, `set` and `unset`.

use std::collections::BTreeMap;
use std::env;
use std::io::{self, IsTerminal};
use std::time::Duration;

use serde_json::json;
use serf_rpc::{Coordinate, Member, MembersFiltered, Status};
use swim_core::{REGISTER_BYTES_MAX, ZONE};

use super::internal::require;
use super::{ClientArgs, Connection, exit_on_output_closed, failed, own_name, table, unknown_member};
use crate::config::LocalService;
use crate::control::MISSING_MEMBERS;
use crate::control::contact::Subject;
use crate::control::members::{check_status, object, status_word, zone};
use crate::json::seconds;
use crate::problem::{Problem, warn};
use crate::registers::{MAINTENANCE, Maintenance, SERVICE_PREFIX, ServiceStatus};
use crate::text::{count, printable};
use crate::time::format_duration;

pub(super) const EXAMPLES: &str = "\
Examples:
  # All members, including those that failed or left
  swim members
  # The alive web servers, with their addresses
  swim members --status alive --tag role=web --json";

pub(super) const INFO_EXAMPLES: &str = "\
Examples:
  # Health, versions and counters
  swim info
  # The same as JSON
  swim info --json";

pub(super) const RTT_EXAMPLES: &str = "\
Examples:
  # Between the connected node and another one
  swim rtt web-1
  # Between two other nodes
  swim rtt web-1 db-1";

/// Events after which the list of members may have changed.
pub(super) const MEMBER_EVENTS: &str = "member-join,member-leave,member-failed,member-update,member-reap";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Only members with this status: alive, suspect, leaving, left or failed; a regular expression. Suspected members
    /// are also alive
    #[arg(long, value_name = "STATUS")]
    status: Option<String>,
    /// Only members with this tag, whose value is a regular expression, or in this zone: zone=eu-1; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    tag: Vec<(String, String)>,
    /// Only members whose name matches this regular expression
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Keep running, and print the members again after each join, leave, failure or change of tags
    #[arg(long)]
    watch: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct RttArgs {
    /// Name of a member
    from: String,
    /// Name of another member; the connected node if not given
    to: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

/// Parses `KEY=VALUE`.
pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    let pair = pair.map(|(key, value)| (key.into(), value.into()));
    pair.ok_or_else(|| "expected KEY=VALUE, such as role=web".into())
}

/// Combines the options `--tag`. The protocol has one expression for each key.
pub(super) fn tag_filter(options: &[(String, String)]) -> Result<BTreeMap<String, String>, Problem> {
    let mut filter = BTreeMap::new();
    for (key, value) in options {
        if filter.insert(key.clone(), value.clone()).is_some_and(|earlier| earlier != *value) {
            let key = printable(key);
            return Err(Problem::usage(format!(
                "--tag {key} is given twice; for several values, write --tag '{key}=a|b'"
            )));
        }
    }
    Ok(filter)
}

/// `swim members`
pub(super) fn run(args: &Args) -> Result<(), Problem> {
    let filter = MembersFiltered {
        name: args.name.clone().unwrap_or_default(),
        status: args.status.clone().unwrap_or_default(),
        tags: tag_filter(&args.tag)?,
    };
    args.status
        .as_deref()
        .filter(|status| !status.is_empty())
        .map_or(Ok(()), check_status)
        .map_err(Problem::usage)?;
    let mut node = args.client.connect()?;
    // The list is printed in any case, because it helps to find the cause.
    let knows_members = require(&mut node, Subject::Members);
    if args.watch && knows_members.is_ok() {
        exit_on_output_closed()?;
        node.stream(MEMBER_EVENTS).map_err(failed)?;
    }
    loop {
        let members = list(&mut node, &filter)?;
        let text = || {
            let text = text(&members);
            // Clear the terminal.
            if args.watch && io::stdout().is_terminal() { format!("\x1b[H\x1b[J{text}") } else { text }
        };
        args.client.print(text, || json!({"members": members.iter().map(object).collect::<Vec<_>>()}))?;
        if !args.watch || knows_members.is_err() {
            return knows_members;
        }
        node.next_record().map_err(failed)?;
    }
}

/// Returns the members sorted by name.
pub(super) fn list(node: &mut Connection, filter: &MembersFiltered) -> Result<Vec<Member>, Problem> {
    let mut members = node.members_filtered(filter.clone()).map_err(failed)?;
    members.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(members)
}

/// Returns the names of the failed members. A command that asks all members does not reach them.
pub(super) fn failed_names(node: &mut Connection) -> Result<Vec<String>, Problem> {
    let filter = MembersFiltered { status: "failed".into(), ..MembersFiltered::default() };
    Ok(list(node, &filter)?.into_iter().map(|member| member.name).collect())
}

/// Warns that a result does not cover the failed members.
pub(super) fn warn_of_failed(node: &mut Connection) -> Result<(), Problem> {
    match &failed_names(node)?[..] {
        [] => {}
        [name] => warn(&format!("{} has failed, so the result lacks its response", printable(name))),
        names => warn(&format!(
            "{} members have failed, so the result lacks their responses; `swim members --status failed` lists them",
            names.len()
        )),
    }
    Ok(())
}

/// Formats members as a table. The columns for zones, identities, causes and packet loss exist only if a member has one.
pub(super) fn text(members: &[Member]) -> String {
    let has_zones = members.iter().any(|member| zone(member).is_some());
    let has_identities = members.iter().any(|member| member.identity.is_some());
    let has_exits = members.iter().any(|member| member.exited);
    let has_loss = members.iter().any(|member| member.lossy);
    let row = |member: &Member| {
        let tags = member.tags.iter().filter(|(key, _)| *key != ZONE || zone(member).is_none());
        let tags = tags.map(|(key, value)| format!("{}={}", printable(key), printable(value)));
        let (name, addr) = (printable(&member.name), member.socket_addr().to_string());
        let since =
            member.since.map_or_else(String::new, |since| format_duration(Duration::from_secs(since)));
        let version = member.version.as_deref().map_or_else(String::new, printable);
        let mut row =
            vec![name, addr, status_word(member).into(), since, tags.collect::<Vec<_>>().join(","), version];
        row.extend(has_zones.then(|| zone(member).map_or_else(String::new, printable)));
        row.extend(has_identities.then(|| member.identity.as_deref().map_or_else(String::new, printable)));
        row.extend(has_exits.then(|| if member.exited { "process ended" } else { "" }.into()));
        row.extend(has_loss.then(|| if member.lossy { "lossy" } else { "" }.into()));
        row
    };
    let mut titles = vec!["NAME", "ADDRESS", "STATUS", "FOR", "TAGS", "VERSION"];
    titles.extend(has_zones.then_some("ZONE"));
    titles.extend(has_identities.then_some("IDENTITY"));
    titles.extend(has_exits.then_some("CAUSE"));
    titles.extend(has_loss.then_some("NETWORK"));
    table(&titles, &members.iter().map(row).collect::<Vec<_>>())
}

/// `swim info`
pub(super) fn info(client: &ClientArgs) -> Result<(), Problem> {
    let stats = client.connect()?.stats().map_err(failed)?;
    let text = || {
        let sections = stats.iter().filter(|(_, values)| !values.is_empty()).map(|(name, values)| {
            let values =
                values.iter().map(|(key, value)| format!("\n  {} = {}", printable(key), printable(value)));
            format!("{}{}", printable(name), values.collect::<String>())
        });
        sections.collect::<Vec<_>>().join("\n")
    };
    client.print(text, || json!(stats))
}

/// `swim rtt`
pub(super) fn rtt(args: &RttArgs) -> Result<(), Problem> {
    let mut node = args.client.connect()?;
    require(&mut node, Subject::Members)?;
    let to = match &args.to {
        Some(to) => to.clone(),
        None => own_name(&mut node)?,
    };
    let mut coordinate = |name: &str| {
        let found = node.coordinate(name).map_err(failed)?;
        found.ok_or_else(|| {
            Problem::failed(format!("{}. A new member may have no coordinate yet", unknown_member(name)))
        })
    };
    let (a, b) = (coordinate(&args.from)?, coordinate(&to)?);
    let Some(time) = distance(&a, &b) else {
        return Err(Problem::failed("the coordinates of these members cannot be compared"));
    };
    let (a, b) = (printable(&args.from), printable(&to));
    let text = || format!("{a} <-> {b}: {:.3} ms, estimated from coordinates", time.as_secs_f64() * 1e3);
    args.client.print(text, || json!({"from": args.from, "to": to, "rtt": seconds(time)}))
}

/// Estimates the round-trip time as Serf does.
fn distance(a: &Coordinate, b: &Coordinate) -> Option<Duration> {
    if a.vec.len() != b.vec.len() {
        return None;
    }
    let squares: f64 = a.vec.iter().zip(&b.vec).map(|(a, b)| (a - b).powi(2)).sum();
    let raw = squares.sqrt() + a.height + b.height;
    let adjusted = raw + a.adjustment + b.adjustment;
    Duration::try_from_secs_f64(if adjusted > 0.0 { adjusted } else { raw }).ok()
}

pub(super) const JOIN_EXAMPLES: &str = "\
Examples:
  # Join the cluster of this member
  swim join 10.0.0.6:7946
  # One member that responds is enough
  swim join db-1.example.org db-2.example.org";

pub(super) const LEAVE_EXAMPLES: &str = "\
Examples:
  # Inform the other members, and stop the node
  swim leave
  # One of several nodes on this host
  swim leave --rpc web-1";

pub(super) const FORCE_LEAVE_EXAMPLES: &str = "\
Examples:
  # A failed host will not return
  swim force-leave web-7
  # Also remove it from the list of members
  swim force-leave web-7 --prune";

pub(super) const SET_EXAMPLES: &str = "\
Examples:
  # Publish that this node is a web server
  swim set role=web
  # Several tags at once
  swim set weight=10 version=1.2.3";

pub(super) const UNSET_EXAMPLES: &str = "\
Examples:
  # Remove the role of the node
  swim unset role
  # Several tags at once
  swim unset weight version";

#[derive(Debug, clap::Args)]
pub(crate) struct JoinArgs {
    /// Members of the other cluster; the default port is 7946. If no other responds, this node among them counts as reached
    #[arg(value_name = "HOST:PORT", required = true)]
    members: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct ForceLeaveArgs {
    /// Name of a failed member. One that has only just stopped counts as left once its failure is detected
    member: String,
    /// Remove it from the list of members
    #[arg(long)]
    prune: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SetArgs {
    /// The tags; all are set, or none
    #[arg(value_name = "KEY=VALUE", value_parser = pair, required = true)]
    values: Vec<(String, String)>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct UnsetArgs {
    /// Keys of the tags
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
}

/// `swim join`
pub(super) fn join(args: &JoinArgs) -> Result<(), Problem> {
    let reached = args.client.connect()?.join(&args.members, false).map_err(failed)?;
    let text = || format!("joined through {reached} of {}", count(args.members.len(), "member"));
    args.client.print(text, || json!({"reached": reached}))
}

/// `swim leave`
pub(super) fn leave(client: &ClientArgs) -> Result<(), Problem> {
    let mut node = client.connect()?;
    node.leave().map_err(failed)?;
    // The connection is closed when the process ends. Only then can another node use its ports and files.
    // A handler must not wait for that, because the process waits for it.
    let is_handler = env::var_os("SERF_EVENT").is_some();
    while !is_handler && node.next_record().is_ok() {}
    client.print(|| "the node has left the cluster".into(), || json!({"left": true}))
}

/// `swim force-leave`
pub(super) fn force_leave(args: &ForceLeaveArgs) -> Result<(), Problem> {
    let mut node = args.client.connect()?;
    let members = list(&mut node, &MembersFiltered::default())?;
    let listed = members.iter().find(|member| member.name == args.member);
    let is_missing = listed.is_none()
        && node.stats().map_err(failed)?.get(MISSING_MEMBERS).is_some_and(|it| it.contains_key(&args.member));
    node.force_leave(&args.member, args.prune).map_err(failed)?;
    let name = printable(&args.member);
    let warning = match listed {
        None if is_missing => None,
        // Other members may know it, so the request is sent in any case.
        None => {
            let unknown = unknown_member(&args.member);
            let text = format!("{unknown}. The request was sent anyway, as others may know it");
            // A pruned member is unknown, and scripts repeat the command.
            if !args.prune {
                return Err(Problem::failed(text));
            }
            Some(text)
        }
        Some(member) if member.status == Status::Alive => Some(format!(
            "{name} is alive as far as this node knows. If it has just stopped, it will count as left; otherwise nothing changes"
        )),
        Some(_) => None,
    };
    if let Some(warning) = &warning {
        warn(warning);
    }
    let text = || match warning {
        Some(_) => String::new(),
        None => format!("all members are informed that {name} has left"),
    };
    args.client.print(text, || json!({"gone": args.member}))
}

/// `swim set`
pub(super) fn set(args: &SetArgs) -> Result<(), Problem> {
    // Beyond the limit of a request, the node could only name that limit.
    let bytes: usize = args.values.iter().map(|(key, value)| key.len() + value.len()).sum();
    if bytes > REGISTER_BYTES_MAX {
        return Err(Problem::failed(format!(
            "these tags have {bytes} bytes; all tags of a node can have {REGISTER_BYTES_MAX} in total"
        )));
    }
    for (key, value) in &args.values {
        if key.starts_with(SERVICE_PREFIX) && ServiceStatus::parse(value.as_bytes()).is_none() {
            return Err(Problem::usage(format!(
                "{} = {} does not begin with a port, so the service could not be found; use service/web=8080",
                printable(key),
                printable(value)
            )));
        }
    }
    args.client.connect()?.tags(&args.values, &[]).map_err(failed)?;
    for (key, value) in &args.values {
        if let Some(why) = explain_unusable(key, value) {
            warn(&format!("{} = {} {why}", printable(key), printable(value)));
        }
    }
    let number = args.values.len();
    args.client.print(|| format!("set {}", count(number, "tag")), || json!({"set": number}))
}

/// Explains why the value of a well-known register, such as that of a service, will not have its effect.
fn explain_unusable(key: &str, value: &str) -> Option<&'static str> {
    if key == MAINTENANCE && Maintenance::read(value).is_none() {
        return Some("has no end, so the host is not in maintenance; use `swim maintenance 2h`");
    }
    let service = key.strip_prefix(SERVICE_PREFIX)?;
    (!LocalService::is_name(service))
        .then_some("has a name that DNS and proxies may not list; use letters, digits and hyphens")
}

/// `swim unset`
pub(super) fn unset(args: &UnsetArgs) -> Result<(), Problem> {
    let mut node = args.client.connect()?;
    let stats = node.stats().map_err(failed)?;
    node.tags(&[], &args.keys).map_err(failed)?;
    let has = |key: &&String| stats.get("tags").is_none_or(|tags| tags.contains_key(*key));
    for key in args.keys.iter().filter(|key| !has(key)) {
        warn(&format!("the node had no tag {}", printable(key)));
    }
    let number = args.keys.iter().filter(has).count();
    args.client.print(|| format!("removed {}", count(number, "tag")), || json!({"removed": number}))
}
