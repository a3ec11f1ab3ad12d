//! `swim reachability`

use std::collections::BTreeSet;

use serde_json::json;
use serf_rpc::{MembersFiltered, Query, Record};

use super::internal::require;
use super::{ClientArgs, failed, members};
use crate::control::contact::Subject;
use crate::problem::Problem;
use crate::text::{count, printable};

pub(super) const EXAMPLES: &str = "\
Examples:
  # Do all alive members respond?
  swim reachability
  # React in a script if a member does not respond
  swim reachability || echo 'a member is unreachable'";

pub(super) fn run(client: &ClientArgs) -> Result<(), Problem> {
    let mut node = client.connect()?;
    require(&mut node, Subject::Members)?;
    members::warn_of_failed(&mut node)?;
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
