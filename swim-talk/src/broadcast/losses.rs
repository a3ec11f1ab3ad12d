//! Which inboxes have lost the broadcasts that an origin's [`progress`](super::progress) has given up.
//!
//! A gap in the numbers of an origin does not say which topics it had. Each later broadcast explains a part of it, because it is also
//! counted on its topic. What is still unexplained after [`EXPLAIN_TIME`] may have been for any inbox, so all of them report it.
//!
//! The broadcasts before the first one that this member sees are no gap: they may have expired before it started. They count as lost only
//! if that one is late or had to be fetched, and the store is then so full that they have probably been evicted.
//!
//! Known limit: while the store is near its limit, `Missed` can therefore also count broadcasts from before this member's start.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use crate::header::BroadcastHeader;
use crate::subject::Subject;
use crate::topic::TopicKey;

/// Time for the response to a fetch to arrive.
pub(super) const EXPLAIN_TIME: Duration = Duration::from_secs(3);
/// Age at which a broadcast has not come at once. A sender that has had no peer repeats its last ones without a fetch.
const LATE_MILLIS: u32 = 1_000;
/// Maximum number of topics whose count is kept for one origin.
const TOPICS_MAX: usize = 32;

#[derive(Default)]
pub(super) struct Tally {
    /// Count of the last delivered broadcast on each topic.
    counts: Vec<(TopicKey, u64)>,
    coverage: Coverage,
    unexplained: Option<Box<Unexplained>>,
}

/// What it means that a topic has no count.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Coverage {
    #[default]
    NothingDelivered,
    /// It has had no broadcast, except for unexplained ones.
    AllTopics,
    SomeTopics,
}

/// How a broadcast has reached this member.
#[derive(Clone, Copy)]
pub(super) struct Circumstances {
    /// Number of broadcasts directly before it that were given up.
    pub(super) lost: u64,
    pub(super) is_before_start: bool,
}

#[derive(Default)]
pub(super) struct Unexplained {
    /// Number of lost broadcasts on unknown topics.
    pub(super) count: u64,
    /// Set unless all of them were sent before this member started.
    pub(super) is_after_start: bool,
    pub(super) before_first: Option<BeforeFirst>,
}

/// The broadcasts before the first one of an origin, which has not come at once.
pub(super) struct BeforeFirst {
    /// Of that one.
    pub(super) subject: Subject,
    pub(super) on_topic: u64,
    pub(super) on_others: u64,
}

impl Tally {
    /// Records a delivered broadcast. Returns how many lost ones were on its topic.
    pub(super) fn on_delivery(
        &mut self,
        header: &BroadcastHeader,
        subject: &Subject,
        Circumstances { lost, is_before_start }: Circumstances,
        was_fetched: impl FnOnce() -> bool,
    ) -> u64 {
        let &BroadcastHeader { number, topic, count, .. } = header;
        let mut before_first = 0;
        if self.coverage == Coverage::NothingDelivered {
            before_first = number.saturating_sub(1 + lost);
            self.coverage = if before_first == 0 { Coverage::AllTopics } else { Coverage::SomeTopics };
        }
        if lost > 0 {
            let unexplained = self.unexplained.get_or_insert_default();
            unexplained.count += lost;
            unexplained.is_after_start |= !is_before_start;
        }
        let lost_on_topic = self.explain(header);
        if before_first > 0 && !is_before_start && (header.age >= LATE_MILLIS || was_fetched()) {
            let on_topic = count.saturating_sub(1 + lost_on_topic).min(before_first);
            let before =
                BeforeFirst { subject: subject.clone(), on_topic, on_others: before_first - on_topic };
            self.unexplained.get_or_insert_default().before_first = Some(before);
        }
        if let Some((_, last)) = self.counts.iter_mut().find(|(known, _)| *known == topic) {
            *last = count;
        } else if self.counts.len() < TOPICS_MAX {
            self.counts.push((topic, count));
        } else {
            self.coverage = Coverage::SomeTopics;
        }
        lost_on_topic
    }

    /// Records lost broadcasts that were sent while this member ran.
    pub(super) fn on_given_up(&mut self, lost: u64) {
        if self.coverage == Coverage::NothingDelivered {
            self.coverage = Coverage::SomeTopics;
        }
        let unexplained = self.unexplained.get_or_insert_default();
        unexplained.count += lost;
        unexplained.is_after_start = true;
    }

    /// Removes and returns the unexplained broadcasts that were certainly on the topic of this one.
    fn explain(&mut self, &BroadcastHeader { number, topic, count, .. }: &BroadcastHeader) -> u64 {
        let Some(unexplained) = &mut self.unexplained else { return 0 };
        let on_topic = match self.counts.iter().find(|(known, _)| *known == topic) {
            Some(&(_, last)) => count.saturating_sub(last + 1),
            None if self.coverage == Coverage::AllTopics => count.saturating_sub(1),
            // All other topics together have had the difference of the two numbers.
            None => unexplained.count.saturating_sub(number.saturating_sub(count)),
        };
        let explained = on_topic.min(unexplained.count);
        unexplained.count -= explained;
        explained
    }

    /// Returns whether [`settle`](Self::settle) is due after [`EXPLAIN_TIME`].
    pub(super) fn is_open(&self) -> bool {
        self.unexplained.is_some()
    }

    /// Returns what is to be reported without an explanation.
    pub(super) fn settle(&mut self) -> Option<Box<Unexplained>> {
        let unexplained = self.unexplained.take()?;
        if unexplained.count > 0 {
            // Their topics are ahead of these counts, and would seem to explain the next gap.
            self.counts.clear();
            self.coverage = Coverage::SomeTopics;
        }
        Some(unexplained)
    }
}
