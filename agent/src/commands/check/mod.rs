//! `swim check`. Each part uses only those before it, and only `collect` and this file do IO:
//!
//! | part | subject |
//! |---|---|
//! | `cluster` | the responses of the members, and the state of each member and lock voter |
//! | `collect` | the queries for those responses |
//! | `findings` | what is wrong? |
//! | `verdict` | may the next member stop, and when does the command return? |
//! | this file | the options and the output |

pub(crate) mod cluster;
pub(crate) mod collect;
pub(crate) mod findings;
#[cfg(test)]
mod tests;
pub(crate) mod verdict;

use std::thread;
use std::time::Duration;

use serde_json::{Value, json};

use self::collect::collect;
use self::findings::{Finding, Kind};
use self::verdict::{Answer, INTERVAL, Report, Rounds};
use super::{ClientArgs, table};
use crate::clock::{Clock, today};
use crate::commands::internal::require;
use crate::control::contact::Subject;
use crate::problem::Problem;
use crate::text::{abbreviate, count, printable};
use crate::time::parse_duration;
use crate::trouble::TroubleKind;

pub(super) const EXAMPLES: &str = "\
Examples:
  # Is the cluster healthy, and if not, what is wrong?
  swim check
  # Also expect six alive members, to detect a split of the cluster
  swim check --expect 6
  # After an upgrade, wait until the cluster is healthy
  swim check --wait 1m && echo 'next host'

Exit codes: 0 the cluster is healthy, 1 it has problems, 2 invalid command line, 75 the node has not joined yet.";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Expected number of alive members
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    expect: Option<u32>,
    /// Repeat the check until the cluster is healthy, at most for this time, such as 1m
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) fn run(args: &Args) -> Result<(), Problem> {
    let report = check(&args.client, args.expect, args.wait)?;
    args.client.print(|| text(&report), || object(&report))?;
    if report.has_passed {
        // A node that has not joined sees no fault of the others.
        return require(&mut args.client.connect()?, Subject::Members);
    }
    if let Answer::VotersBehind(voters) = &report.answer {
        let voters = abbreviate(voters.iter().map(String::as_str));
        return Err(Problem::failed(format!(
            "timed out waiting for {voters} to grant locks: do not stop another voter yet"
        )));
    }
    let mut message = String::from("the cluster is unhealthy");
    if report
        .findings
        .iter()
        .any(|finding| finding.is_fault && finding.kind == Kind::Trouble(TroubleKind::Failed))
    {
        message += ". If a failed host will not return, run `swim force-leave NAME`";
    }
    if args.wait.is_none() && may_pass_later(&report) {
        message += ". After a restart or an upgrade, use --wait 1m";
    }
    Err(Problem::failed(message))
}

/// Refused settings stay until an operator corrects them.
fn may_pass_later(report: &Report) -> bool {
    !report.findings.iter().any(|it| it.is_fault && it.kind == Kind::Trouble(TroubleKind::Reload))
}

pub(super) fn check(
    client: &ClientArgs,
    expected: Option<u32>,
    wait: Option<Duration>,
) -> Result<Report, Problem> {
    let clock = Clock::start();
    let mut rounds = Rounds::new(expected, wait);
    loop {
        let began = clock.now();
        let cluster = client.connect().and_then(|mut node| collect(&mut node, today()));
        if let Some(report) = rounds.step(began..clock.now(), cluster)? {
            return Ok(report);
        }
        thread::park_timeout(INTERVAL);
    }
}

pub(crate) fn text(Report { cluster, expected, findings, .. }: &Report) -> String {
    let members = count(cluster.members().count(), "member");
    let alive = cluster.alive().count();
    let answered = cluster.known_views().count();
    let verb = if alive == 1 { "is" } else { "are" };
    let mut text = format!("{alive} of {members} {verb} alive, {answered} of them responded");
    if let Some(expected) = expected.filter(|expected| !cluster.has_alive(*expected)) {
        text += &format!("; expected: {expected}");
    }
    if !findings.is_empty() {
        let row = |finding: &Finding| vec![printable(&finding.member), finding.text.clone()];
        text += "\n";
        text += &table(&["MEMBER", "FINDING"], &findings.iter().map(row).collect::<Vec<_>>());
    }
    text
}

fn object(Report { cluster, expected, findings, has_passed, .. }: &Report) -> Value {
    let finding = |Finding { member, kind, is_fault, text }: &Finding| json!({"member": member, "kind": kind.as_str(), "fault": is_fault, "text": text});
    json!({
        "well": has_passed,
        "members": cluster.members().count(),
        "alive": cluster.alive().count(),
        "answered": cluster.known_views().count(),
        "expected": expected,
        "findings": findings.iter().map(finding).collect::<Vec<_>>(),
    })
}
