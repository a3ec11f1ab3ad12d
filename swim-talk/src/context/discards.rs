//! Counts and logs the messages that are discarded without an error for their sender.
//!
//! Requests and responses are not here, because their caller gets an error.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use core::fmt::Display;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::context::Context;
use crate::loss_cause::LossCause;
use crate::stats::count;
use crate::topic::{TopicId, TopicKey};

/// Maximum number of warnings in an [`INTERVAL`] about discards.
const WARNINGS_MAX: usize = 64;
/// Maximum number of warnings that the program has not read. The discards of an interval leave room for the others.
const QUEUED_MAX: usize = 2 * WARNINGS_MAX;
/// Time after which a total is logged again, also if it has gained no digit.
const INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of totals. Beyond it, all start again.
const TOTALS_MAX: usize = 1_024;

/// What has happened to a message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Discard {
    /// This inbox lacks it.
    Missed(u64, LossCause),
    /// It is no value of the type of this inbox.
    Unreadable(u64),
    /// It ran as a job of this inbox, whose handler has failed.
    JobFailed(u64),
    /// It was a job of this inbox, and no handler has finished it.
    JobDropped(u64),
    /// It was a job on this topic, whose service has ended, and no other worker could take it.
    JobOrphaned(TopicKey),
    /// It was told to this member, which has no inbox for this topic.
    Unwanted(TopicKey),
    /// This member has sent it, and knows that it may not have arrived.
    Undelivered(LossCause),
    /// This member has sent it, and its receiver has another type for this topic.
    Misfit(TopicKey),
    /// It is a message of the protocol, such as a credit, and did not fit its queue.
    Protocol,
}

/// A condition that loses no message, and that the program should know of.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reminder {
    /// Links take turns.
    Crowded,
    /// Senders have long waited for the member.
    Delayed,
    /// A topic is published, and only served.
    OnlyServed,
}

#[derive(Default)]
pub(crate) struct Discards {
    /// Time of the last warning of each.
    reminders: BTreeMap<(Reminder, MemberId), Instant>,
    /// With the time of the last warning.
    totals: BTreeMap<(Discard, MemberId), (u64, Instant)>,
    /// Start of the current interval, and the number of warnings in it.
    interval: (Instant, usize),
}

impl Context {
    /// Records messages of a member, or to it. Logs the first ones, and those that add a digit to their total.
    #[cold]
    pub(crate) fn discard(&mut self, discard: Discard, member: MemberId, count: u64, cause: &dyn Display) {
        let counter = match discard {
            Discard::Missed(..) => Some(&mut self.stats.messages_missed),
            Discard::Unreadable(_) => Some(&mut self.stats.messages_unreadable),
            Discard::JobFailed(_) => Some(&mut self.stats.jobs_failed),
            Discard::JobDropped(_) | Discard::JobOrphaned(_) => Some(&mut self.stats.jobs_dropped),
            // Their counters include messages that deserve no warning.
            Discard::Unwanted(_) | Discard::Undelivered(_) | Discard::Misfit(_) | Discard::Protocol => None,
        };
        if let Some(counter) = counter {
            *counter = counter.saturating_add(count);
        }
        let Some(total) = self.discards.add(self.now, (discard, member), count) else { return };
        let member = self.quoted_name(member);
        let mut topic = |inbox| {
            self.inboxes
                .get_mut(inbox)
                .map_or_else(|| "a service that has ended".into(), |inbox| inbox.name())
        };
        let what = match discard {
            Discard::Missed(inbox, _) => format!("messages of {member} to {} were lost", topic(inbox)),
            Discard::Unreadable(inbox) => format!("messages of {member} to {} cannot be read", topic(inbox)),
            Discard::JobFailed(inbox) => {
                format!("jobs that {member} has told to {} have failed", topic(inbox))
            }
            Discard::JobDropped(inbox) => {
                format!("jobs that {member} has told to {} were dropped", topic(inbox))
            }
            Discard::JobOrphaned(topic) => {
                format!("jobs that {member} has told to the topic {topic:016x} were dropped")
            }
            Discard::Unwanted(topic) => {
                format!("messages of {member} to the topic {topic:016x} were dropped")
            }
            Discard::Undelivered(_) | Discard::Misfit(_) => {
                format!("messages to {member} may not have arrived")
            }
            Discard::Protocol => format!("protocol messages to {member} were dropped"),
        };
        // A cause may have text of a peer.
        let cause: String = cause.to_string().replace(char::is_control, " ");
        self.warn(format!("{what}, {total} so far: {cause}"));
    }

    /// Logs that a member has another type for a topic. The limits of all discards apply, because a peer causes it.
    pub(crate) fn warn_of_mismatch(&mut self, reader: MemberId, topic: TopicKey, why: &str) {
        if self.discards.add(self.now, (Discard::Misfit(topic), reader), 1).is_some() {
            let why = why.replace(char::is_control, " ");
            self.warn(format!("{} cannot read what this program sends: {why}", self.quoted_name(reader)));
        }
    }

    /// Logs a line about a member, at most once a minute.
    pub(crate) fn remind(
        &mut self,
        reminder: Reminder,
        member: MemberId,
        line: impl FnOnce(&Self) -> String,
    ) {
        if self.discards.is_due(self.now, (reminder, member)) {
            self.warn(line(self));
        }
    }

    /// Queues a line for the log, unless too many wait.
    pub(crate) fn warn(&mut self, warning: String) {
        if self.warnings.len() < QUEUED_MAX {
            self.warnings.push_back(warning);
        }
    }

    /// Like [`warn`](Self::warn), with the name of a topic unless that is empty.
    pub(crate) fn warn_of_topic(&mut self, topic: &str, warning: &str) {
        self.warn(if topic.is_empty() { warning.into() } else { format!("topic {topic:?}: {warning}") });
    }

    pub(crate) fn quoted_name(&self, member: MemberId) -> String {
        match self.node.member_by_id(member) {
            Some(known) => format!("{:?}", known.name().as_str()),
            None => format!("the member {member:?}"),
        }
    }

    /// Records a message that has waited for the join, and has no receiver now.
    pub(crate) fn discard_unreceived(&mut self, topic: &TopicId, name: &str) {
        count(&mut self.stats.messages_lost);
        if let Some(total) = self.discards.add(self.now, (Discard::Unwanted(topic.raw()), self.id), 1) {
            let cause = "no member received the topic at the join; wait for one before sending";
            let warning =
                format!("messages to {name:?} from before the join were dropped, {total} so far: {cause}");
            self.warn(warning);
        }
    }
}

impl Discards {
    fn is_due(&mut self, now: Instant, key: (Reminder, MemberId)) -> bool {
        if self.reminders.get(&key).is_some_and(|&at| now.since(at) < INTERVAL) {
            return false;
        }
        self.reminders.retain(|_, at| now.since(*at) < INTERVAL);
        let has_room = self.reminders.len() < WARNINGS_MAX;
        if has_room {
            self.reminders.insert(key, now);
        }
        has_room
    }

    /// Returns the new total if it is to be logged.
    fn add(&mut self, now: Instant, key: (Discard, MemberId), count: u64) -> Option<u64> {
        if self.totals.len() >= TOTALS_MAX && !self.totals.contains_key(&key) {
            self.totals.clear();
        }
        if now.since(self.interval.0) >= INTERVAL {
            self.interval = (now, 0);
        }
        let (total, logged_at) = self.totals.entry(key).or_insert((0, now));
        let digits = total.checked_ilog10();
        *total = total.saturating_add(count);
        let is_due = total.checked_ilog10() > digits || now.since(*logged_at) >= INTERVAL;
        if !is_due || self.interval.1 >= WARNINGS_MAX {
            return None;
        }
        *logged_at = now;
        self.interval.1 += 1;
        Some(*total)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    const MEMBER: MemberId = MemberId::from_bytes([1; 8]);

    #[test]
    fn a_total_is_logged_at_each_new_digit_and_again_after_a_minute() {
        let (mut discards, key) = (Discards::default(), (Discard::Protocol, MEMBER));
        let logged: Vec<u64> = (0..500).filter_map(|_| discards.add(Instant::ZERO, key, 1)).collect();
        assert_eq!(logged, [1, 10, 100]);
        assert_eq!(discards.add(Instant::ZERO + INTERVAL, key, 1), Some(501));
    }

    #[test]
    fn a_peer_that_invents_topics_fills_neither_the_log_nor_the_memory() {
        let mut discards = Discards::default();
        let logged = (0..10_000)
            .filter_map(|topic| discards.add(Instant::ZERO, (Discard::Unwanted(topic), MEMBER), 1));
        assert_eq!(logged.count(), WARNINGS_MAX);
        assert!(discards.totals.len() <= TOTALS_MAX);
    }
}
