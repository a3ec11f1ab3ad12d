//! The order of messages across the topics of one subscription.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{MemberRun, MessageStep, Note, Rules, StreamHealth, Topic};

/// Number of the topics in a program's subscription for published messages. Its other subscription has the rest.
const PUBLISHED: Topic = 8;
/// Time after a fault within which messages may still change their route.
const RECOVERY: Duration = Duration::from_secs(10);

/// Returns whether a program reads two topics in one subscription.
pub(super) fn share_subscription(one: Topic, other: Topic) -> bool {
    (one < PUBLISHED) == (other < PUBLISHED)
}

#[derive(Default)]
pub(super) struct Sequences {
    /// Number of the last message of each sender.
    sent: BTreeMap<MemberRun, u64>,
    /// The same at the end of the last fault that can break a connection.
    rerouted: BTreeMap<MemberRun, u64>,
    /// Topic and number of the latest message that each reader has of each sender, in each of its subscriptions.
    read: BTreeMap<(MemberRun, MemberRun, bool), (Topic, u64)>,
}

/// What one subscription receives from one sender keeps its order, across all of its topics. That holds on one route: a message
/// on a connection that breaks, or through other members, may arrive after a later one on another topic.
pub(super) fn sequence(sequences: &mut Sequences, step: &MessageStep<'_>) -> Result<(), String> {
    if let Note::Sent { number, .. } = *step.note {
        sequences.sent.insert(step.by, number);
    }
    if step.streams != StreamHealth::Progress && step.now < step.recovered_at(RECOVERY) {
        sequences.rerouted.clone_from(&sequences.sent);
    }
    let Note::Read { from, topic, number, rules } = *step.note else { return Ok(()) };
    let latest = sequences.read.entry((step.by, from, topic < PUBLISHED)).or_insert((topic, number));
    if latest.1 <= number {
        *latest = (topic, number);
        return Ok(());
    }
    let is_rerouted = sequences.rerouted.get(&from).is_some_and(|&last| number <= last);
    // An inbox that coalesces puts a message in the place of an earlier one.
    if is_rerouted || step.has_relays || rules == Rules::Coalesces {
        return Ok(());
    }
    Err(format!(
        "reads message {number} of {from} on topic {topic} after message {} on topic {}",
        latest.1, latest.0
    ))
}
