//! What a program does before its member has joined. Receivers are unknown then, so it waits for the join.
//!
//! Messages wait here, calls in their table, and broadcasts in their store. Key-values need no wait: the others fetch
//! them. If no seed responds in time, the member goes on alone, and a flush reports what it has sent meanwhile.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::String;
use core::mem;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, JoinStatus};

use super::Talk;
use crate::calls::is_served_locally;
use crate::context::Lifecycle;
use crate::dest::{Dest, OwnedDest, SendError};
use crate::header::Cargo;
use crate::topic::{TopicId, TopicKey};

/// Maximum number of bytes that wait, without and with long messages: as many as a queue to one member has.
const BYTES_MAX: usize = 4 << 20;
const LONG_BYTES_MAX: usize = 128 << 20;
/// Delay before messages that did not fit a queue or a window are tried again.
const RETRY: Duration = Duration::from_millis(20);

/// Messages from before the join.
#[derive(Default)]
pub(super) struct Early {
    messages: VecDeque<EarlyMessage>,
    bytes: usize,
    /// Topics whose messages have met backpressure after the join, and the time of the next attempt.
    blocked: BTreeSet<TopicKey>,
    retry: Option<Instant>,
}

struct EarlyMessage {
    to: OwnedDest,
    topic: TopicId,
    name: String,
    body: Bytes,
}

impl EarlyMessage {
    fn size(&self) -> usize {
        size_of::<Self>() + self.name.len() + self.body.len()
    }
}

impl Early {
    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }
}

impl Talk {
    /// Returns whether a message can be sent without a look at [`hold`](Self::hold).
    pub(super) fn is_past_join(&self) -> bool {
        matches!(self.cx.join, JoinStatus::Joined | JoinStatus::First) && self.early.messages.is_empty()
    }

    /// Keeps a message until the join. Returns `false` if it is to be sent now.
    pub(super) fn hold(
        &mut self,
        to: Dest<'_>,
        topic: TopicId,
        name: &str,
        body: &Bytes,
    ) -> Result<bool, SendError> {
        if !self.cx.is_joining() {
            // It must not overtake those of its topic.
            if self.early.blocked.contains(&topic.raw()) {
                return Err(SendError::Full);
            }
            self.count_if_alone(to, &topic);
            return Ok(false);
        }
        let is_first = self.early.messages.is_empty();
        if is_served_locally(&mut self.cx, to, &topic) && (is_first || to.to_owned().is_none()) {
            return Ok(false);
        }
        let to = to.to_owned().ok_or(SendError::NotJoined)?;
        let message = EarlyMessage { to, topic, name: name.into(), body: body.clone() };
        let max = if self.cx.config.long_messages { LONG_BYTES_MAX } else { BYTES_MAX };
        if !is_first && self.early.bytes + message.size() > max {
            return Err(SendError::Full);
        }
        self.early.bytes += message.size();
        self.early.messages.push_back(message);
        Ok(true)
    }

    /// Records a message for other members that is sent although the join has failed.
    fn count_if_alone(&mut self, to: Dest<'_>, topic: &TopicId) {
        if matches!(self.cx.join, JoinStatus::Failed(_)) && !is_served_locally(&mut self.cx, to, topic) {
            self.flushes.on_sent_alone(self.cx.now, 1);
        }
    }

    /// Returns the number of messages, calls and broadcasts that wait for the join, or for room since then.
    pub(super) fn count_early(&self) -> u64 {
        (self.early.len() + self.calls.count_before_join()) as u64 + self.broadcasts.count_before_join()
    }

    /// Follows the status of the node, and sends what has waited once it is no longer joining.
    pub(super) fn follow_join(&mut self) {
        if !matches!(self.cx.join, JoinStatus::Joined) {
            let was_joining = self.cx.is_joining();
            self.cx.join = self.cx.node.join_status();
            if was_joining && !self.cx.is_joining() {
                self.on_join_ended();
            }
        }
        if self.early.retry.is_some_and(|at| at <= self.cx.now) {
            self.send_early();
        }
    }

    fn on_join_ended(&mut self) {
        self.cx.subscriptions.forget_receivers();
        if matches!(self.cx.join, JoinStatus::Failed(_)) {
            self.flushes.on_sent_alone(self.cx.now, self.broadcasts.count_before_join());
        }
        self.broadcasts.send_after_join(&mut self.cx);
        self.send_early();
        self.calls.start_after_join(&mut self.cx);
        self.publisher.wake_all(&mut self.cx);
    }

    fn send_early(&mut self) {
        // The leave has given them up, and reports them as unsent. Now it would cut them without a farewell.
        if self.cx.lifecycle == Lifecycle::Leaving {
            self.early.retry = None;
            return;
        }
        self.early.blocked.clear();
        for message in mem::take(&mut self.early.messages) {
            let EarlyMessage { to, topic, name, body } = &message;
            let sent = if self.early.blocked.contains(&topic.raw()) {
                Err(SendError::Full)
            } else {
                self.send_message(to.dest(), topic, name, body.clone())
            };
            match (sent, to) {
                (Err(SendError::Full), _) => {
                    self.early.blocked.insert(topic.raw());
                    self.early.messages.push_back(message);
                    continue;
                }
                _ if matches!(self.cx.join, JoinStatus::Failed(_)) => self.count_if_alone(to.dest(), topic),
                // It is too late to return the error, so a flush reports it.
                (Err(_), OwnedDest::One(member)) => self.cx.lose(*member, Cargo::Message),
                (Err(_), _) => self.flushes.on_sent_alone(self.cx.now, 1),
                // The program was told of one receiver.
                (Ok((0, _)), _) if !to.dest().is_many() => self.flushes.on_sent_alone(self.cx.now, 1),
                (Ok(_), _) => {}
            }
            self.early.bytes -= message.size();
        }
        self.early.retry = if self.early.messages.is_empty() { None } else { Some(self.cx.now + RETRY) };
    }

    pub(super) fn next_join_deadline(&self) -> Option<Instant> {
        match self.cx.join {
            JoinStatus::Joining { until } => until,
            _ => self.early.retry,
        }
    }
}
