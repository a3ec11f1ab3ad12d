//! Merges the `member-update` events that wait for a slow handler, so that they cannot delay other events without bound.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serf_rpc::Change;

use crate::serf_events::SerfEvent;

/// Returns the event that runs next. If it is an update, it absorbs the updates that follow it directly.
///
/// None overtakes another event, even one of another member: a failover is the failure of one, and then the update of another.
pub(crate) fn merge_updates(next: Arc<SerfEvent>, waiting: &mut VecDeque<Arc<SerfEvent>>) -> Arc<SerfEvent> {
    let SerfEvent::Members { change: Change::Update, members } = &*next else { return next };
    let mut merged: BTreeMap<_, _> = members.iter().map(|it| (it.peer.name.clone(), it.clone())).collect();
    while let Some(SerfEvent::Members { change: Change::Update, members }) = waiting.front().map(Arc::as_ref)
    {
        merged.extend(members.iter().map(|it| (it.peer.name.clone(), it.clone())));
        waiting.pop_front();
    }
    Arc::new(SerfEvent::Members { change: Change::Update, members: merged.into_values().collect() })
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use swim_core::{Entry, Epoch, Incarnation, Name, Peer, State};

    use super::*;

    /// Returns the runs of a handler behind which these events wait.
    fn runs(events: &[(Change, &str)]) -> Vec<String> {
        let event = |&(change, name): &(Change, &str)| {
            let peer = Peer {
                name: Name::new(name).expect("a name"),
                addr: SocketAddr::from(([10, 0, 0, 1], 7946)).into(),
                epoch: Epoch::default(),
                incarnation: Incarnation::default(),
                state: State::Alive,
            };
            Arc::new(SerfEvent::Members { change, members: vec![Entry { peer, registers: BTreeMap::new() }] })
        };
        let (mut waiting, mut runs): (VecDeque<_>, _) = (events.iter().map(event).collect(), Vec::new());
        while let Some(next) = waiting.pop_front() {
            if let SerfEvent::Members { change, members } = &*merge_updates(next, &mut waiting) {
                let names: Vec<_> = members.iter().map(|member| member.peer.name.as_str()).collect();
                runs.push(format!("{} {}", change.as_str(), names.join(" ")));
            }
        }
        runs
    }

    #[test]
    fn the_update_of_a_new_primary_does_not_overtake_the_failure_of_the_old_one() {
        let events = [(Change::Update, "web"), (Change::Failed, "db-1"), (Change::Update, "db-2")];
        assert_eq!(runs(&events), ["member-update web", "member-failed db-1", "member-update db-2"]);
    }

    #[test]
    fn updates_that_follow_each_other_cause_one_run() {
        assert_eq!(runs(&["b", "a", "b"].map(|name| (Change::Update, name))), ["member-update a b"]);
    }
}
