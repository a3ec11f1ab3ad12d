//! Merges the `member-update` events that wait for a slow handler, so that they cannot delay other events without bound.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serf_rpc::Change;

use crate::serf_events::SerfEvent;

/// Returns the event that runs next. If it is an update, it absorbs the updates that wait. None overtakes a join, a leave or a
/// failure of one of its members.
pub(crate) fn merge_updates(next: Arc<SerfEvent>, waiting: &mut VecDeque<Arc<SerfEvent>>) -> Arc<SerfEvent> {
    let SerfEvent::Members { change: Change::Update, members } = &*next else { return next };
    let mut merged: BTreeMap<_, _> = members.iter().map(|it| (it.peer.name.clone(), it.clone())).collect();
    // Members with an event that keeps its place.
    let mut blocked = BTreeSet::new();
    waiting.retain(|event| {
        let SerfEvent::Members { change, members } = &**event else { return true };
        let stays = *change != Change::Update || members.iter().any(|it| blocked.contains(&it.peer.name));
        for member in members {
            if stays {
                blocked.insert(member.peer.name.clone());
            } else {
                merged.insert(member.peer.name.clone(), member.clone());
            }
        }
        stays
    });
    Arc::new(SerfEvent::Members { change: Change::Update, members: merged.into_values().collect() })
}
