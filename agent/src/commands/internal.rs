//! Internal queries, which a node answers itself: `swim store` and `swim state` read values with them.

use std::io::{self, IsTerminal as _, Write as _};

use serde_json::Value;
use serf_rpc::{Error, Query, Record};

use super::{ClientArgs, Connection, failed};
use crate::control::contact::{KNOWS, Subject};
use crate::problem::Problem;
use crate::system::Blocking;
use crate::text::{printable, printable_bytes};

/// Beginning of the refusal by agents of Serf, which know no internal query.
const UNSUPPORTED: &str = "Queries cannot contain";

/// Sends a query, and returns its number. `action` is named if the node does not support it.
pub(super) fn start_query(node: &mut Connection, query: Query, action: &str) -> Result<u64, Problem> {
    node.query(Query { until_answered: true, ..query }).map_err(|error| refusal_of_query(error, action))
}

pub(super) fn refusal_of_query(error: Error, action: &str) -> Problem {
    match error {
        Error::Refused(refusal) if refusal.text.starts_with(UNSUPPORTED) => {
            Problem::failed(format!("this node cannot {action}: it is an agent of Serf"))
        }
        error => failed(error),
    }
}

/// Fails with exit code 75 unless the node can answer for its cluster. Waits for a join that is in progress.
pub(super) fn require(node: &mut Connection, subject: Subject) -> Result<(), Problem> {
    let query = Query {
        name: KNOWS.into(),
        payload: subject.as_bytes().into(),
        until_answered: true,
        ..Query::default()
    };
    match node.query(query) {
        Ok(_) => responses(node)?.finish(),
        // A node that does not know the query, such as an agent of Serf, cannot tell. A doubt comes as a response.
        Err(Error::Refused(_)) => Ok(()),
        Err(error) => Err(failed(error)),
    }
}

/// The responses to a query.
#[derive(Default)]
pub(super) struct Responses {
    /// Each with the member that it is about.
    pub(super) all: Vec<(String, Record)>,
    /// Why some may be missing or outdated.
    pub(super) doubts: Vec<String>,
}

impl Responses {
    /// Fails with exit code 75 if there are doubts.
    pub(super) fn finish(&self) -> Result<(), Problem> {
        if self.doubts.is_empty() { Ok(()) } else { Err(Problem::try_later(self.doubts.join("; "))) }
    }
}

/// Reads the responses to a query until its end.
pub(super) fn responses(node: &mut Connection) -> Result<Responses, Problem> {
    let mut responses = Responses::default();
    loop {
        let record = node.next_record().map_err(failed)?.1;
        match &record {
            Record::Response { from, .. } => responses.all.push((from.clone(), record)),
            Record::Failed { from, why } => {
                responses.doubts.push(format!("{}: {}", printable(from), printable(why)));
            }
            Record::Done => return Ok(responses),
            _ => {}
        }
    }
}

/// Returns the next change of a watch, and the member that it is about; `None` after the last.
pub(super) fn next_response(node: &mut Connection) -> Result<Option<(String, Record)>, Problem> {
    loop {
        let record = node.next_record().map_err(failed)?.1;
        match &record {
            Record::Response { from, .. } => return Ok(Some((from.clone(), record))),
            Record::Done => return Ok(None),
            _ => {}
        }
    }
}

/// Prints the exact bytes of a value, or escaped text on a terminal, or JSON.
pub(super) fn print_value(
    client: &ClientArgs,
    value: &[u8],
    json: impl FnOnce() -> Value,
) -> Result<(), Problem> {
    if client.json || io::stdout().is_terminal() {
        return client.print(|| printable_bytes(value), json);
    }
    let mut output = Blocking(io::stdout());
    output.write_all(value).and_then(|()| output.flush()).map_err(|error| Problem::output(&error))
}
