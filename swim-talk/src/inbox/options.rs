//! The options of an inbox.

use crate::header::Intent;
use crate::subscriptions::Usage;

/// Number of messages after which no more are taken from an inbox at once.
const BATCH_MAX: usize = 64;

/// Options of an inbox: one queue, in order of arrival, for any number of topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubscribeOptions {
    pub(super) max_messages: usize,
    pub(super) max_bytes: usize,
    pub(super) when_full: WhenFull,
    pub(super) max_active: usize,
    pub(super) one_per_member: bool,
    pub(super) coalesce: bool,
    pub(super) replay: bool,
    pub(super) serves: bool,
    pub(super) jobs: Jobs,
    pub(super) is_blocking: bool,
}

/// The messages that an inbox delivers as requests. Each variant includes the one before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Jobs {
    None,
    Told,
    ToldAndPublished,
}

/// What an inbox does with messages beyond its limits. Requests beyond them are rejected with `Busy`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum WhenFull {
    /// Applies backpressure like [`Wait`](Self::Wait), for as long as the program reads. After 10 s without a read or a running
    /// handler, the inbox drops new messages until its next read. Both ends log that, and the next flush of each sender fails.
    #[default]
    WaitWhileRead,
    /// Drops the oldest message. No sender waits.
    DropOldest,
    /// Drops the new message. No sender waits.
    DropNewest,
    /// Applies backpressure without a time limit: `publish` and `send` wait until half of the inbox is free, and `tell` returns
    /// [`Full`](crate::SendError::Full). The inbox still takes what its senders had queued, also beyond its limits.
    ///
    /// A broadcast cannot wait. A full inbox takes one [window](crate::TalkConfig::backpressure_window) of them from each sender.
    Wait,
}

impl Default for SubscribeOptions {
    fn default() -> Self {
        Self {
            max_messages: 10_000,
            max_bytes: 4 << 20,
            when_full: WhenFull::default(),
            max_active: 16,
            one_per_member: false,
            coalesce: false,
            replay: false,
            serves: true,
            jobs: Jobs::None,
            is_blocking: false,
        }
    }
}

impl SubscribeOptions {
    /// Returns the defaults: 10 000 messages and 4 MiB, with backpressure, and 16 requests at a time.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the number of messages at which the inbox is full; at least 1. It holds as many requests again.
    #[must_use]
    pub fn max_messages(self, max_messages: usize) -> Self {
        Self { max_messages: max_messages.max(1), ..self }
    }

    /// Sets the number of bytes at which the inbox is full. One message that is longer than that does not count.
    #[must_use]
    pub fn max_bytes(self, max_bytes: usize) -> Self {
        Self { max_bytes, ..self }
    }

    /// Sets the policy for messages that exceed the limits.
    #[must_use]
    pub fn when_full(self, when_full: WhenFull) -> Self {
        Self { when_full, ..self }
    }

    /// Sets the maximum number of delivered requests without a response; at least 1. Calls to any member go to one
    /// that has fewer, so set it to the number that the program really handles at a time.
    #[must_use]
    pub fn max_active(self, max_active: usize) -> Self {
        Self { max_active: max_active.max(1), ..self }
    }

    /// Delivers only one request of each member at a time.
    #[must_use]
    pub fn one_per_member(self) -> Self {
        Self { one_per_member: true, ..self }
    }

    /// Replaces an unread message by a newer one of the same sender and topic. No sender waits for such an inbox.
    #[must_use]
    pub fn coalesce(self) -> Self {
        Self { coalesce: true, ..self }
    }

    /// Delivers the broadcasts of the last ten minutes first, including those sent before this member started.
    #[must_use]
    pub fn replay(self) -> Self {
        Self { replay: true, ..self }
    }

    /// Accepts no requests. Callers learn that at once, and ask another member.
    #[must_use]
    pub(crate) fn messages_only(self) -> Self {
        Self { serves: false, ..self }
    }

    /// Delivers each [told](crate::Talk::tell) message as a request whose response is dropped, and ignores all other messages.
    #[must_use]
    pub(crate) fn tells_as_requests(self) -> Self {
        Self { jobs: self.jobs.max(Jobs::Told), ..self }
    }

    /// Runs the handler of a service for [published](crate::Talk::publish) messages, too, and drops its response. A
    /// handler must not publish on its own topic then, because it would run again.
    #[must_use]
    pub fn messages_as_requests(self) -> Self {
        Self { jobs: Jobs::ToldAndPublished, ..self }
    }

    /// Counts a cancelled request as active until the program answers it. For handlers that cannot be interrupted, such as
    /// threads: otherwise callers take the member for free while they run.
    #[must_use]
    pub fn blocking_handlers(self) -> Self {
        Self { is_blocking: true, ..self }
    }

    /// Returns whether the inbox takes messages that are sent with this intent. A broadcast has none, and runs no handler.
    pub(super) fn takes(self, intent: Option<Intent>) -> bool {
        match self.jobs {
            Jobs::None => true,
            Jobs::Told => intent.is_some_and(|intent| intent != Intent::Publish),
            Jobs::ToldAndPublished => intent.is_some(),
        }
    }

    pub(super) fn has_backpressure(self) -> bool {
        matches!(self.when_full, WhenFull::WaitWhileRead | WhenFull::Wait) && !self.coalesce
    }

    /// Returns the maximum number of messages that are taken at once: few, if the inbox soon drops or replaces old ones.
    pub(crate) fn batch(self) -> usize {
        if self.coalesce { 1 } else { (self.max_messages / 16).clamp(1, BATCH_MAX) }
    }

    /// Returns the part of the options that other members need to know.
    pub(crate) fn usage(self) -> Usage {
        Usage {
            subscribes: self.takes(Some(Intent::Publish)),
            serves: self.serves,
            waits: self.has_backpressure(),
        }
    }
}
