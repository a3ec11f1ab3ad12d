//! The queries of one round of `swim check`.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use serf_rpc::{Error, Member, MembersFiltered, Query, Record};

use super::cluster::ClusterView;
use crate::commands::{Connection, failed, is_serf, members};
use crate::control::{NAMES, VIEW, View, read_names};
use crate::problem::Problem;

/// How long to wait for the responses of members.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum number of different member lists to compare.
const LISTS_MAX: usize = 8;

/// The node through which the cluster is queried: a real one, or a simulated one.
pub(crate) trait ConnectedNode {
    fn list_members(&mut self) -> Result<Vec<Member>, Problem>;

    /// Queries the views of these members, or of all if the list is empty. Returns the names of the members with the
    /// responses.
    fn query_views(&mut self, payload: &str, members: Vec<String>)
    -> Result<Vec<(String, Vec<u8>)>, Problem>;
}

/// Queries the views of all members, and the lists of alive members that differ.
pub(crate) fn collect(node: &mut impl ConnectedNode, date: SystemTime) -> Result<ClusterView, Problem> {
    let mut cluster = ClusterView::new(node.list_members()?, date);
    for (from, response) in node.query_views("", Vec::new())? {
        cluster.views.insert(from, View::read(&response));
    }
    // One member for each hash of a list.
    let hashes = cluster.views.iter().filter_map(|(name, view)| Some((view.as_ref()?.alive, name.clone())));
    let hashes: BTreeMap<_, _> = hashes.collect();
    if hashes.len() > 1 {
        let members = hashes.values().take(LISTS_MAX).cloned().collect();
        for (from, response) in node.query_views(NAMES, members)? {
            let view = cluster.views.get(&from).and_then(Option::as_ref);
            cluster.lists.extend(view.and_then(|view| Some((view.alive, read_names(&response)?))));
        }
    }
    Ok(cluster)
}

impl ConnectedNode for Connection {
    fn list_members(&mut self) -> Result<Vec<Member>, Problem> {
        members::list(self, &MembersFiltered::default())
    }

    fn query_views(
        &mut self,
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
        match self.query(query.with_timeout(TIMEOUT)) {
            Ok(_) => {}
            Err(Error::Refused(refusal)) if refusal.text.contains("prefix") => {
                return Err(Problem::failed(match is_serf(self)? {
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
            match self.next_record().map_err(failed)?.1 {
                Record::Response { from, payload } => responses.push((from, payload)),
                Record::Done => return Ok(responses),
                _ => {}
            }
        }
    }
}
