//! Commands that look for problems: `swim check`, `swim reachability` and `swim debug`.

use std::collections::{BTreeMap, BTreeSet};
use std::env::consts::{ARCH, OS};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use serf_rpc::{Error, MembersFiltered, Query, Record};

use super::findings::{ClusterView, Finding};
use super::{ClientArgs, Connection, failed, is_serf, members, table};
use crate::clock::{Clock, today};
use crate::control::{NAMES, TEXTS, VIEW, View, read_names};
use crate::problem::Problem;
use crate::text::{count, one_line, printable};

pub(super) const EXAMPLES: &str = "\
Examples:
  # Is the cluster healthy, and if not, what is wrong?
  swim check
  # Also expect six alive members, to detect a split of the cluster
  swim check --expect 6
  # After an upgrade, wait until the cluster is healthy
  swim check --wait 1m && echo 'next host'

Exit codes: 0 the cluster is healthy, 1 it has problems, 2 invalid command line.";

pub(super) const REACHABILITY_EXAMPLES: &str = "\
Examples:
  # Do all alive members respond?
  swim reachability
  # React in a script if a member does not respond
  swim reachability || echo 'a member is unreachable'";

pub(super) const DEBUG_EXAMPLES: &str = "\
Examples:
  # Write a file for a bug report
  swim debug > db-1.txt

The report contains names, addresses and tags of members, but no keys, tokens or commands of `on`. Read it before you \
publish it.";

/// How long to wait for the responses of members.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between two checks. Updates reach all members in this time, so remaining differences are problems.
const INTERVAL: Duration = Duration::from_secs(2);
/// Time in which the topics of a member arrive after its restart.
const ARRIVAL: Duration = Duration::from_secs(5);
/// Maximum number of different member lists to compare.
const LISTS_MAX: usize = 8;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Expected number of alive members
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    expect: Option<u32>,
    /// Repeat the check until the cluster is healthy, at most for this time, such as 1m
    #[arg(long, value_name = "TIME", value_parser = humantime::parse_duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    client: ClientArgs,
}

struct CheckReport {
    members: usize,
    alive: usize,
    /// Number of members that have responded.
    answered: usize,
    /// Number of members that were not queried, possibly because they have just restarted.
    unasked: usize,
    /// Whether a voter in maintenance is still catching up, or does not respond.
    has_excused_voter: bool,
    /// Expected number of alive members.
    expected: Option<u32>,
    findings: Vec<Finding>,
}

/// `swim check`
pub(super) fn run(args: &Args) -> Result<(), Problem> {
    let report = check(args)?;
    args.client.print(|| report.text(), || report.object())?;
    if report.is_healthy() {
        return Ok(());
    }
    let mut message = String::from("the cluster is unhealthy");
    if report.findings.iter().any(Finding::is_failed_member) {
        message += ". If a failed host will not return, run `swim force-leave NAME`";
    }
    if args.wait.is_none() {
        message += ". After a restart or an upgrade, use --wait 1m";
    }
    Err(Problem::failed(message))
}

/// Checks until the cluster is healthy, or until the time to wait has passed.
fn check(args: &Args) -> Result<CheckReport, Problem> {
    let (clock, wait) = (Clock::start(), args.wait.unwrap_or_default());
    let mut previous: Option<CheckReport> = None;
    let mut healthy_since = None;
    loop {
        let is_last = clock.now() >= wait;
        let view = args.client.connect().and_then(|mut node| view(&mut node));
        let earlier = healthy_since.take();
        match (view.map(|view| CheckReport::new(&view, args.expect)), previous.take()) {
            (Ok(report), _) if report.is_healthy() => {
                let since = earlier.unwrap_or(clock.now());
                if is_last || report.is_conclusive(clock.now().saturating_sub(since)) {
                    return Ok(report);
                }
                healthy_since = Some(since);
            }
            (Ok(mut report), Some(previous)) if is_last => {
                report.findings.retain(|finding| finding.persists_since(&previous.findings));
                return Ok(report);
            }
            (Ok(report), _) => previous = Some(report),
            // The upgrade may have restarted this node.
            (Err(Problem::Failed(_)), last) if !is_last => previous = last,
            (Err(problem), _) => return Err(problem),
        }
        thread::park_timeout(INTERVAL);
    }
}

impl CheckReport {
    fn new(view: &ClusterView, expected: Option<u32>) -> Self {
        Self {
            members: view.members().count(),
            alive: view.alive().count(),
            answered: view.views.values().flatten().count(),
            unasked: view.unasked().count(),
            has_excused_voter: view.has_excused_voter(),
            expected,
            findings: view.findings(),
        }
    }

    fn is_healthy(&self) -> bool {
        self.is_as_expected() && !self.findings.iter().any(Finding::is_fault)
    }

    /// Whether nothing is left to wait for, after the cluster has looked healthy for this time.
    fn is_conclusive(&self, healthy_for: Duration) -> bool {
        !self.has_excused_voter && (self.unasked == 0 || healthy_for >= ARRIVAL)
    }

    fn is_as_expected(&self) -> bool {
        self.expected.is_none_or(|expected| usize::try_from(expected) == Ok(self.alive))
    }

    fn text(&self) -> String {
        let Self { members, alive, answered, .. } = self;
        let expected = self.expected.filter(|_| !self.is_as_expected());
        let expected = expected.map_or_else(String::new, |expected| format!("; expected: {expected}"));
        let (members, verb) = (count(*members, "member"), if *alive == 1 { "is" } else { "are" });
        let total = format!("{alive} of {members} {verb} alive, {answered} of them responded{expected}");
        let row = |finding: &Finding| vec![printable(&finding.member), finding.text.clone()];
        let rows: Vec<_> = self.findings.iter().map(row).collect();
        let table = (!rows.is_empty()).then(|| table(&["MEMBER", "FINDING"], &rows));
        [total].into_iter().chain(table).collect::<Vec<_>>().join("\n")
    }

    fn object(&self) -> Value {
        json!({
            "well": self.is_healthy(),
            "members": self.members,
            "alive": self.alive,
            "answered": self.answered,
            "expected": self.expected,
            "findings": self.findings.iter().map(Finding::object).collect::<Vec<_>>(),
        })
    }
}

/// Queries the views of all members, and the lists of alive members that differ.
fn view(node: &mut Connection) -> Result<ClusterView, Problem> {
    let members = members::list(node, &MembersFiltered::default())?;
    let members = members.into_iter().map(|member| (member.name.clone(), member)).collect();
    let mut cluster = ClusterView { members, ..ClusterView::default() };
    for (from, response) in query_views(node, "", Vec::new())? {
        cluster.views.insert(from, View::read(&response));
    }
    // One member for each hash of a list.
    let hashes = cluster.views.iter().filter_map(|(name, view)| Some((view.as_ref()?.alive, name.clone())));
    let hashes: BTreeMap<_, _> = hashes.collect();
    if hashes.len() > 1 {
        let members = hashes.values().take(LISTS_MAX).cloned().collect();
        for (from, response) in query_views(node, NAMES, members)? {
            let view = cluster.views.get(&from).and_then(Option::as_ref);
            cluster.lists.extend(view.and_then(|view| Some((view.alive, read_names(&response)?))));
        }
    }
    Ok(cluster)
}

/// Queries the views of these members, or of all if the list is empty. Returns the names of the members with the
/// responses.
pub(super) fn query_views(
    node: &mut Connection,
    payload: &str,
    members: Vec<String>,
) -> Result<Vec<(String, Vec<u8>)>, Problem> {
    let query = Query {
        name: VIEW.into(),
        payload: payload.into(),
        filter_nodes: members,
        until_answered: true,
        ..Query::default()
    };
    match node.query(query.with_timeout(TIMEOUT)) {
        Ok(_) => {}
        Err(Error::Refused(refusal)) if refusal.text.contains("prefix") => {
            return Err(Problem::failed(match is_serf(node)? {
                true => "an agent of Serf does not support `swim check`; use `swim reachability`",
                false => {
                    "this node is too old for `swim check`; select a newer one with --rpc ADDR, or use `swim reachability`"
                }
            }));
        }
        Err(error) => return Err(failed(error)),
    }
    let mut responses = Vec::new();
    loop {
        match node.next_record().map_err(failed)?.1 {
            Record::Response { from, payload } => responses.push((from, payload)),
            Record::Done => return Ok(responses),
            _ => {}
        }
    }
}

/// `swim reachability`
pub(super) fn reachability(client: &ClientArgs) -> Result<(), Problem> {
    let mut node = client.connect()?;
    let alive = MembersFiltered { status: "alive".into(), ..MembersFiltered::default() };
    let members = members::list(&mut node, &alive)?;
    let mut silent: BTreeSet<String> = members.iter().map(|member| member.name.clone()).collect();
    let ping =
        Query { name: "_serf_ping".into(), request_ack: true, until_answered: true, ..Query::default() };
    node.query(ping).map_err(failed)?;
    while !silent.is_empty() {
        match node.next_record().map_err(failed)?.1 {
            Record::Ack { from } => drop(silent.remove(&from)),
            Record::Done => break,
            _ => {}
        }
    }
    let answered = members.len() - silent.len();
    let blocked = members.iter().filter(|member| member.datagrams_blocked && !silent.contains(&member.name));
    let blocked: Vec<_> = blocked.map(|member| &*member.name).collect();
    let text = || {
        let over_tcp = match blocked.len() {
            0 => String::new(),
            count => format!(", {count} of them only over TCP"),
        };
        format!("{answered} of {} responded{over_tcp}", count(members.len(), "member"))
    };
    let object = || json!({"members": members.len(), "answered": answered, "silent": silent, "only_over_tcp": blocked});
    client.print(text, object)?;

    let list = |names: &mut dyn Iterator<Item = &str>| names.map(printable).collect::<Vec<_>>().join(", ");
    let mut problems = Vec::new();
    if !silent.is_empty() {
        let names = list(&mut silent.iter().map(String::as_str));
        problems.push(format!("no response from {names}: check their processes, and the network to them"));
    }
    if !blocked.is_empty() {
        let names = list(&mut blocked.iter().copied());
        problems.push(format!("UDP datagrams to or from {names} are lost: check that firewalls pass UDP"));
    }
    if problems.is_empty() { Ok(()) } else { Err(Problem::failed(problems.join("; "))) }
}

/// `swim debug`. Parts that are not available do not prevent the report.
pub(super) fn debug(client: &ClientArgs) -> Result<(), Problem> {
    let mut node = client.connect()?;
    let mut report = node.report().map_err(|error| match error {
        Error::Refused(_) => "the node does not support this command".into(),
        error => failed(error).to_string(),
    });
    let from_node = TEXTS.map(|name| {
        let texts = report.as_mut().map_err(|why| why.clone());
        let text =
            texts.and_then(|texts| texts.remove(name).ok_or_else(|| "the node did not return it".into()));
        // Parts of it come from other members, and may contain control characters.
        (name, text.map(|text| text.lines().map(one_line).collect::<Vec<_>>().join("\n")))
    });
    let checked = check(&Args { expect: None, wait: None, client: client.clone() });
    let listed = client.connect().and_then(|mut node| members::list(&mut node, &MembersFiltered::default()));
    let from_cluster = [
        ("check", checked.map(|report| report.text())),
        ("members", listed.map(|members| members::text(&members))),
    ];
    let from_cluster = from_cluster.map(|(name, text)| (name, text.map_err(|problem| problem.to_string())));
    let parts: Vec<(&str, Result<String, String>)> = from_cluster.into_iter().chain(from_node).collect();

    let version = env!("CARGO_PKG_VERSION");
    let text = || {
        // This is the operating system of the client. The node may run on another one.
        let head = format!("swim {version} on {OS} {ARCH}, {}", humantime::format_rfc3339_seconds(today()));
        let parts = parts.iter().map(|(name, text)| match text {
            Ok(text) => format!("\n--- {name}\n{text}"),
            Err(why) => format!("\n--- {name}: missing: {why}"),
        });
        [head].into_iter().chain(parts).collect::<Vec<_>>().join("\n")
    };
    let object = || {
        let (mut object, mut missing) = (json!({"version": version}), json!({}));
        for (name, text) in &parts {
            match text {
                Ok(text) => object[name] = json!(text),
                Err(why) => missing[name] = json!(why),
            }
        }
        object["missing"] = missing;
        object
    };
    client.print(text, object)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::findings::tests::healthy;

    #[test]
    fn a_member_that_was_not_queried_gets_time_for_its_topics_to_arrive() {
        let mut view = healthy(&["db-1", "db-2"]);
        assert!(CheckReport::new(&view, None).is_conclusive(Duration::ZERO));
        view.restart("db-2");
        let report = CheckReport::new(&view, None);
        assert!(report.is_healthy(), "it may be an application without messaging");
        assert!(!report.is_conclusive(2 * INTERVAL) && report.is_conclusive(3 * INTERVAL));
    }

    #[test]
    fn a_voter_that_starts_in_maintenance_is_no_fault_but_is_awaited() {
        let mut view = healthy(&["db-1", "db-2"]);
        view.begin_maintenance("db-2");
        assert!(CheckReport::new(&view, None).is_conclusive(Duration::ZERO));
        view.view("db-2").voter = Some("is starting".into());
        let report = CheckReport::new(&view, None);
        assert!(report.is_healthy() && !report.is_conclusive(Duration::MAX));
    }

    #[test]
    fn a_silent_member_in_maintenance_is_awaited_only_if_it_is_a_voter() {
        let mut view = healthy(&["db-1", "db-2"]);
        view.begin_maintenance("db-2");
        view.views.remove("db-2");
        assert!(CheckReport::new(&view, Some(2)).is_conclusive(Duration::ZERO));
        view.view("db-1").voters = vec!["db-2".into()];
        let report = CheckReport::new(&view, Some(2));
        assert!(report.is_healthy() && !report.is_conclusive(Duration::MAX));
    }

    #[test]
    fn half_of_a_split_cluster_is_unhealthy_only_with_an_expected_size() {
        let mut view = healthy(&["db-1", "db-2", "db-3", "db-4"]);
        assert!(CheckReport::new(&view, Some(4)).is_healthy());
        view.fail("db-3");
        view.fail("db-4");
        assert!(!CheckReport::new(&view, None).is_healthy());
        // After a while, the other half is forgotten.
        let half = healthy(&["db-1", "db-2"]);
        assert!(CheckReport::new(&half, None).is_healthy());
        let report = CheckReport::new(&half, Some(4));
        assert!(!report.is_healthy());
        assert_eq!(report.text(), "2 of 2 members are alive, 2 of them responded; expected: 4");
    }
}
