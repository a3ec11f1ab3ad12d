//! `swim maintenance`

use std::time::Duration;

use serde_json::json;
use serf_rpc::{Member, MembersFiltered, Status};

use super::check::cluster::ClusterView;
use super::check::collect::ConnectedNode as _;
use super::internal::require;
use super::{ClientArgs, Connection, failed, members, table, unknown_member};
use crate::clock::{self, Skew, skew};
use crate::control::View;
use crate::control::contact::Subject;
use crate::problem::{Problem, warn};
use crate::registers::{MAINTENANCE, Maintenance, maintenance_of};
use crate::text::printable;
use crate::time::parse_duration;

pub(super) const EXAMPLES: &str = "\
Examples:
  # Report no failures of this host for two hours
  swim maintenance 2h new disk
  # End the maintenance early
  swim maintenance off
  # For a host that has failed, on any other host
  swim maintenance 2h new disk --member db-3
  # List the members in maintenance
  swim maintenance";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Duration, such as 30min, 2h or 1day; off ends the maintenance
    #[arg(value_parser = parse_time)]
    time: Option<MaintenanceTime>,
    /// Reason, which all members can read
    reason: Vec<String>,
    /// Name of a failed member to put into maintenance, instead of the connected node
    #[arg(long, value_name = "NAME", requires = "time")]
    member: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Clone, Copy, Debug)]
enum MaintenanceTime {
    For(Duration),
    Off,
}

/// Parses a duration in lower case, because `M` would be a month.
fn parse_time(text: &str) -> Result<MaintenanceTime, String> {
    match &*text.trim().to_lowercase() {
        "off" => Ok(MaintenanceTime::Off),
        time => parse_duration(time)
            .map(MaintenanceTime::For)
            .map_err(|_| "expected a time such as 30min, 2h or 1day, or off".into()),
    }
}

pub(super) fn run(args: &Args) -> Result<(), Problem> {
    match args.time {
        None => list(args),
        Some(MaintenanceTime::For(time)) => {
            let (time, reason) = add_further_times(time, &args.reason)?;
            begin(args, &Maintenance::new(time, &reason).map_err(Problem::usage)?)
        }
        Some(MaintenanceTime::Off) if args.reason.is_empty() => end(args),
        Some(MaintenanceTime::Off) => Err(Problem::usage("off does not accept a reason; remove it")),
    }
}

/// Adds the words that continue the time, as in `1h 30m`. Returns the sum and the reason.
fn add_further_times(mut time: Duration, mut words: &[String]) -> Result<(Duration, String), Problem> {
    while let [word, rest @ ..] = words
        && word.contains(char::is_alphabetic)
        && let Ok(more) = parse_duration(word)
    {
        (time, words) = (time.saturating_add(more), rest);
    }
    if let [number, unit, ..] = words
        && parse_duration(&format!("{number} {unit}")).is_ok()
    {
        let words = printable(&format!("{number} {unit}"));
        return Err(Problem::usage(format!(
            "{words} may belong to the time or to the reason; write the time as one word, such as 1h30m, and the reason in quotes"
        )));
    }
    Ok((time, words.join(" ")))
}

fn register(args: &Args) -> String {
    args.member.as_deref().map_or_else(|| MAINTENANCE.into(), maintenance_of)
}

fn begin(args: &Args, maintenance: &Maintenance) -> Result<(), Problem> {
    let mut node = args.client.connect()?;
    if let Some(skew) = clock_difference(&mut node)? {
        return Err(Problem::failed(format!(
            "the clock of this host is {}, so the maintenance would end at another time for the other members; set the clock \
             first",
            skew.in_words()
        )));
    }
    if let Some(name) = &args.member {
        let members = members::list(&mut node, &MembersFiltered::default())?;
        match members.iter().find(|member| member.name == *name) {
            Some(member) if member.status == Status::Failed => {}
            Some(_) => {
                let name = printable(name);
                return Err(Problem::failed(format!("{name} has not failed; run this command on its host")));
            }
            None => return Err(Problem::failed(unknown_member(name))),
        }
    }
    node.tags(&[(register(args), maintenance.to_string())], &[]).map_err(failed)?;
    print_maintenance(args, maintenance)
}

fn print_maintenance(args: &Args, maintenance: &Maintenance) -> Result<(), Problem> {
    let end = maintenance.end();
    args.client.print(
        || format!("in maintenance until {end}"),
        || json!({"until": end, "reason": maintenance.reason}),
    )
}

/// Compares the clock of this host with the median of the other members' clocks.
fn clock_difference(node: &mut Connection) -> Result<Option<Skew>, Problem> {
    let stats = node.stats().map_err(failed)?;
    let own = stats.get("agent").and_then(|agent| agent.get("name"));
    // An agent of Serf does not support the query.
    let views = node.query_views("", Vec::new()).unwrap_or_default();
    let others = views.iter().filter(|(from, _)| Some(from) != own);
    let mut clocks: Vec<_> = others.filter_map(|(_, view)| View::read(view)?.time).collect();
    clocks.sort_unstable();
    Ok(clocks.get(clocks.len() / 2).and_then(|median| skew(clock::now(), *median)))
}

fn end(args: &Args) -> Result<(), Problem> {
    let (mut node, register) = (args.client.connect()?, register(args));
    let stats = node.stats().map_err(failed)?;
    let has_started = stats.get("tags").is_none_or(|tags| tags.contains_key(&register));
    node.tags(&[], &[register]).map_err(failed)?;
    if let Some(name) = &args.member
        && let Some((starter, maintenance)) = find_remaining(&mut node, name)?
    {
        let starter = printable(&starter);
        let command = if starter == printable(name) { "`swim maintenance off`" } else { "this command" };
        if !has_started {
            return Err(Problem::failed(format!(
                "{starter} has started this maintenance; run {command} on its host"
            )));
        }
        warn(&format!("{starter} has started a maintenance, too; run {command} on its host"));
        return print_maintenance(args, &maintenance);
    }
    if !has_started {
        let name = args.member.as_deref().map_or_else(|| "the node".into(), printable);
        warn(&format!("{name} was not in maintenance"));
    }
    args.client.print(|| "not in maintenance".into(), || json!({"until": null}))
}

/// Returns the maintenance in which a member still is, and a member that has started one for it.
fn find_remaining(node: &mut Connection, name: &str) -> Result<Option<(String, Maintenance)>, Problem> {
    let cluster = ClusterView::new(members::list(node, &MembersFiltered::default())?, clock::today());
    let Some(maintenance) = cluster.in_maintenance().remove(name) else { return Ok(None) };
    let register = maintenance_of(name);
    let publishes = |member: &&Member| member.status == Status::Alive && member.tags.contains_key(&register);
    let starter = cluster.members.values().find(publishes).map_or(name, |member| &member.name);
    Ok(Some((starter.into(), maintenance)))
}

fn list(args: &Args) -> Result<(), Problem> {
    let mut node = args.client.connect()?;
    require(&mut node, Subject::Members)?;
    let members = members::list(&mut node, &MembersFiltered::default())?;
    let cluster = ClusterView::new(members, clock::today());
    let found = cluster.in_maintenance();
    let text = || {
        let row = |(name, maintenance): (&&str, &Maintenance)| {
            vec![printable(name), maintenance.end(), printable(&maintenance.reason)]
        };
        match found.is_empty() {
            true => "no member is in maintenance".into(),
            false => table(&["MEMBER", "UNTIL", "REASON"], &found.iter().map(row).collect::<Vec<_>>()),
        }
    };
    let object = |(name, maintenance): (&&str, &Maintenance)| json!({"member": name, "until": maintenance.end(), "reason": maintenance.reason});
    args.client.print(text, || json!({"maintenance": found.iter().map(object).collect::<Vec<_>>()}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_parsed_in_any_usual_form() {
        let minutes = |text: &str| match parse_time(text) {
            Ok(MaintenanceTime::For(time)) => Some(time.as_secs() / 60),
            _ => None,
        };
        let times = ["90m", "90M", "1.5h", "1h 30min", "1h30m", "90 minutes", " 1 Hour 30 mins "];
        assert_eq!(times.map(minutes), [Some(90); 7]);
        assert_eq!(["", "2", "new disk", "-2h"].map(minutes), [None; 4]);
        assert!(matches!(parse_time("OFF"), Ok(MaintenanceTime::Off)));
    }

    #[test]
    fn words_that_continue_the_time_are_added_to_it() {
        let read = |words: &str| {
            let words: Vec<_> = words.split(' ').map(String::from).collect();
            let read = add_further_times(Duration::from_hours(1), &words).ok();
            read.map(|(time, reason)| format!("{} {reason}", time.as_secs() / 60))
        };
        assert_eq!(read("30m new disk").as_deref(), Some("90 new disk"));
        assert_eq!(read("2 new disks").as_deref(), Some("60 2 new disks"));
        assert_eq!(read("30 min"), None);
    }
}
