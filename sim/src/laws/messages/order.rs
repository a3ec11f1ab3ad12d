//! The order of messages across the topics of one subscription.

use std::collections::BTreeMap;

use swim_core::Instant;

use super::{Exemption, MemberRun, MessageStep, Note, Parties, Rules, Topic};

/// Number of the topics in a program's subscription for published messages. Its other subscription has the rest.
pub(super) const PUBLISHED: Topic = 8;

/// Returns whether a program reads two topics in one subscription.
pub(super) fn share_subscription(one: Topic, other: Topic) -> bool {
    (one < PUBLISHED) == (other < PUBLISHED)
}

#[derive(Default)]
pub(super) struct Sequences {
    /// Start of each message by its sender and number.
    sent: BTreeMap<(MemberRun, u64), Instant>,
    /// Topic and number of the latest message that each reader has of each sender, in each of its subscriptions.
    read: BTreeMap<(MemberRun, MemberRun, bool), (Topic, u64)>,
}

/// What one subscription receives from one sender keeps its order, across all of its topics.
pub(super) fn sequence(sequences: &mut Sequences, step: &MessageStep<'_>) -> Result<(), String> {
    if let Note::Sent { number, .. } = *step.note {
        sequences.sent.insert((step.by, number), step.now);
    }
    let Note::Read { from, topic, number } = *step.note else { return Ok(()) };
    let latest = sequences.read.entry((step.by, from, topic < PUBLISHED)).or_insert((topic, number));
    let (latest_topic, latest_number) = *latest;
    if latest_number < number {
        *latest = (topic, number);
    }
    // The law `order` covers the messages of one topic.
    if latest_topic == topic {
        return Ok(());
    }
    let start = sequences.sent.get(&(from, number)).copied().unwrap_or(step.now);
    let path = Parties::Path { from: from.member, to: step.by.member };
    let exemption = if step.rules(step.by.member, topic) == Rules::Coalesces {
        // Such an inbox puts a message in the place of an earlier one.
        Some(Exemption::Coalescing)
    } else {
        step.fault(path, start)
    };
    step.demand(latest_number < number, exemption, || {
        format!("reads message {number} of {from} on topic {topic} after message {latest_number} on topic {latest_topic}")
    })
}
