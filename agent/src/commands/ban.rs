//! `swim ban`

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;
use serf_rpc::{Member, MembersFiltered, Status};
use swim_core::Ban;

use super::internal::require;
use super::{ClientArgs, failed, members, state};
use crate::clock::{self, Skew, show_date, skew};
use crate::control::KEEPS_STATE;
use crate::control::contact::Subject;
use crate::credentials::{Signer, parse_name, read_ban};
use crate::files::write_new;
use crate::problem::{Problem, warn};
use crate::text::{abbreviate, printable};
use crate::time::format_duration;

pub(super) const EXAMPLES: &str = "\
Examples:
  # On the host with the operator's key: sign a ban of db-3
  swim ban db-3 --signed-by operator.key db-3.ban
  # On any host with a node: send the ban to all members
  swim ban db-3.ban
  # Both at once, if the host with the key reaches a node
  swim ban db-3 --signed-by operator.key --rpc 10.0.0.1:7373

A ban revokes the identities that were signed before it. After a reinstallation, db-3 can return with a new identity.";

/// Maximum number of members to name in an error.
const NAMED_MAX: usize = 10;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// File with a signed ban; with --signed-by, the name of the member to ban
    #[arg(value_name = "FILE|MEMBER")]
    what: String,
    /// Output file for the signed ban; standard output if not given
    #[arg(value_name = "NEW-FILE", requires = "signed_by")]
    file: Option<PathBuf>,
    /// Sign a ban with this operator's key
    #[arg(long, value_name = "FILE")]
    signed_by: Option<PathBuf>,
    #[command(flatten)]
    client: ClientArgs,
}

pub(super) fn run(args: &Args) -> Result<(), Problem> {
    let Some(key) = &args.signed_by else { return send(args, &read_ban(Path::new(&args.what))?) };
    let name = parse_name(&args.what).map_err(Problem::usage)?;
    let Signer { key, now } = Signer::open(key)?;
    let signed = key.ban(name, now);
    let ban = signed.to_string();
    args.file.as_ref().map_or(Ok(()), |file| write_new(file, &ban))?;
    if args.client.rpc.is_some() {
        return send(args, &signed);
    }
    let object = || json!({"member": args.what, "at": show_date(now), "ban": ban});
    let Some(file) = &args.file else { return args.client.print(|| ban.trim_end().into(), object) };
    let (file, member) = (file.display(), printable(&args.what));
    let text = || {
        format!("wrote the ban of {member} to {file}. Send it to any node of the cluster: swim ban {file}")
    };
    args.client.print(text, object)
}

/// Sends a ban to a node, which distributes it.
fn send(args: &Args, ban: &Ban) -> Result<(), Problem> {
    let name = ban.name().as_str();
    let member = printable(name);
    let mut node = args.client.connect()?;
    // Before the ban, because it may end this node.
    let knows_members = require(&mut node, Subject::Members);
    let members = members::list(&mut node, &MembersFiltered::default())?;
    let stats = node.stats().map_err(failed)?;
    let channels = state::written_by(&args.client, name);
    let was_known = node.ban(&ban.to_string()).map_err(failed)?;
    // Only now, because a failure to list them must not prevent the ban.
    let channels = channels.unwrap_or_else(|problem| {
        warn(&format!("cannot list the state channels that {member} has written: {problem}"));
        Vec::new()
    });
    if let Some(Skew::Ahead(by)) = skew(ban.at(), clock::now()) {
        warn(&format!(
            "the ban is dated {}, {} in the future, because the operator's clock is ahead. {member} can only return with an \
             identity that is signed after that time. Correct the clock, and wait until then",
            show_date(ban.at()),
            format_duration(Duration::from_secs(by.as_secs()))
        ));
    }
    if stats.get("swim").and_then(|swim| swim.get(KEEPS_STATE)).is_some_and(|keeps| keeps == "false") {
        warn(
            "this node has no state file. If all members without one stop at the same time, the ban is lost. Keep the file of the \
             ban and add it to the setting bans, or set state",
        );
    }
    if !members.iter().any(|other| other.name == name) {
        warn(&format!(
            "unknown member {member}, so the ban takes effect when it joins; `swim members` lists all members"
        ));
    }
    let listening = without_requirement(&members, name);
    if !channels.is_empty() {
        warn(&format!(
            "the state channels that {member} has written stay in force: {}. Check them with `swim state list`, and set or \
             remove them",
            printable(&abbreviate(channels.iter().map(String::as_str)))
        ));
    }
    let text = || match was_known {
        _ if !listening.is_empty() || knows_members.is_err() => {
            format!("the identity of {member} is revoked")
        }
        false => format!("{member} is banned, everywhere after about a second"),
        true => format!("{member} was already banned"),
    };
    args.client.print(
        text,
        || json!({"member": name, "known": was_known, "listening": listening, "channels": channels}),
    )?;
    if !listening.is_empty() {
        return Err(Problem::failed(explain_admission(&member, &listening)));
    }
    knows_members
}

/// Returns the members that do not require identities. A banned member can still communicate with them without one.
fn without_requirement(members: &[Member], banned: &str) -> Vec<String> {
    let listens = members.iter().filter(|member| {
        member.status == Status::Alive
            && member.name != banned
            && member.identity.as_deref() != Some("required")
    });
    listens.map(|member| member.name.clone()).collect()
}

fn explain_admission(banned: &str, listening: &[String]) -> String {
    let (named, others) = listening.split_at(listening.len().min(NAMED_MAX));
    let named = named.iter().map(|name| printable(name)).collect::<Vec<_>>().join(", ");
    let others = if others.is_empty() { String::new() } else { format!(" and {} others", others.len()) };
    format!(
        "with the files of {banned}, an attacker can still communicate with {named}{others} as a member without an identity; \
         set identity_required = true on them"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_the_first_members() {
        let members = |count: usize| (1..=count).map(|number| format!("n{number}")).collect::<Vec<_>>();
        let [one, many] = [1, 12].map(|count| explain_admission("db-3", &members(count)));
        assert!(one.contains(" with n1 as a ") && many.contains(", n10 and 2 others as a "), "{one} {many}");
    }
}
