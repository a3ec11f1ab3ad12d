//! What a program does before its member has joined. Receivers are unknown then, so it waits for the join.
//!
//! Messages wait here, calls in their table, and broadcasts in their store. Key-values need no wait: the others fetch
//! them. If no seed responds in time, the member goes on alone, and a flush reports what it has sent meanwhile.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, JoinStatus, Member, MemberId};

use super::Talk;
use crate::context::Lifecycle;
use crate::dest::{Dest, OwnedDest, SendError};
use crate::header::Intent;
use crate::loss_cause::LossCause;
use crate::payload::Cargo;
use crate::publish::Outgoing;
use crate::topic::TopicId;

/// Maximum number of bytes that wait, without and with long messages: as many as a queue to one member has.
const BYTES_MAX: usize = 4 << 20;
const LONG_BYTES_MAX: usize = 128 << 20;
/// Delay before messages that did not fit a queue are tried again.
const RETRY: Duration = Duration::from_millis(20);

/// Messages from before the join, and later ones that must not overtake them.
#[derive(Default)]
pub(super) struct Early {
    messages: VecDeque<EarlyMessage>,
    bytes: usize,
    /// Time of the next attempt, if the first message has met a full queue after the join.
    retry: Option<Instant>,
}

budgets!(Early { returns: [messages, bytes, retry], stays: [] });

struct EarlyMessage {
    to: OwnedDest,
    topic: TopicId,
    name: String,
    intent: Intent,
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

    /// Keeps a message until the join, or behind those that still wait. Returns the number of its receivers for the
    /// program, or `None` if it is to be sent now.
    pub(super) fn hold(
        &mut self,
        to: Dest<'_>,
        topic: TopicId,
        name: &str,
        intent: Intent,
        body: &Bytes,
    ) -> Result<Option<usize>, SendError> {
        let is_first = self.early.messages.is_empty();
        let waits_for_join = self.cx.is_joining() && !(is_first && self.is_received_here(to, &topic));
        let (to, receivers) = match to.to_owned() {
            // None is known yet, and 0 would mean that nothing is sent.
            Some(owned) if waits_for_join => (owned, 1),
            owned => {
                self.check_selection(to, &topic)?;
                let known = self.known_receivers(to, &topic);
                if is_first || known.is_empty() {
                    self.count_if_alone(to, &topic);
                    return Ok(None);
                }
                if self.early.retry.is_some() && self.early.messages[0].topic == topic {
                    // The full queue that it has met.
                    return Err(SendError::Full);
                }
                let receivers = if to.is_many() { known.len() } else { 1 };
                (owned.unwrap_or_else(|| among(to, known)), receivers)
            }
        };
        let message = EarlyMessage { to, topic, name: name.into(), intent, body: body.clone() };
        let max = if self.cx.config.long_messages { LONG_BYTES_MAX } else { BYTES_MAX };
        if !is_first && self.early.bytes + message.size() > max {
            return Err(SendError::Full);
        }
        self.early.bytes += message.size();
        self.early.messages.push_back(message);
        Ok(Some(receivers))
    }

    /// Refuses a borrowed condition that would select among the few members that are known before the join.
    fn check_selection(&mut self, to: Dest<'_>, topic: &TopicId) -> Result<(), SendError> {
        let is_blind = self.cx.is_joining() && to.to_owned().is_none() && !self.is_received_here(to, topic);
        if is_blind { Err(SendError::NotJoined) } else { Ok(()) }
    }

    /// Returns the members among which a message would be sent now.
    fn known_receivers(&mut self, to: Dest<'_>, topic: &TopicId) -> Vec<MemberId> {
        match to.borrowed() {
            Dest::One(member) if self.cx.can_talk(member) => alloc::vec![member],
            Dest::One(_) => Vec::new(),
            _ => self
                .cx
                .receivers_among(to, topic)
                .unwrap_or_else(|| self.cx.receivers_where(topic, &|_| true)),
        }
    }

    /// Returns a destination that outlasts its borrow. A borrowed condition selects among the members that are known now.
    pub(crate) fn keep_dest(
        &mut self,
        now: Instant,
        to: Dest<'_>,
        topic: TopicId,
    ) -> Result<OwnedDest, SendError> {
        self.begin(now);
        self.check_selection(to, &topic)?;
        Ok(to.to_owned().unwrap_or_else(|| among(to, self.known_receivers(to, &topic))))
    }

    /// Returns whether this member can take a message itself, whichever other members there are.
    fn is_received_here(&mut self, to: Dest<'_>, topic: &TopicId) -> bool {
        matches!(to.borrowed(), Dest::One(_) | Dest::Any | Dest::AnyWhere(_))
            && self.known_receivers(to, topic).contains(&self.cx.id)
    }

    /// Records a message for other members that is sent although the join has failed.
    fn count_if_alone(&mut self, to: Dest<'_>, topic: &TopicId) {
        if matches!(self.cx.join, JoinStatus::Failed(_)) && !self.is_received_here(to, topic) {
            self.losses.on_sent_alone(1);
        }
    }

    /// Returns the number of messages, calls and broadcasts that wait for the join, or for room on a link.
    pub(super) fn count_early(&self) -> u64 {
        (self.early.len() + self.jobs.len() + self.calls.count_before_join()) as u64
            + self.broadcasts.count_before_join()
    }

    /// Follows the status of the node, and sends what has waited once it is no longer joining.
    pub(super) fn follow_join(&mut self) {
        let had_joined = matches!(self.cx.join, JoinStatus::Joined);
        // A node joins again after a long sleep.
        if !had_joined || self.cx.node.may_be_joining() {
            let was_joining = self.cx.is_joining();
            self.cx.join = self.cx.node.join_status();
            if let Some(store) = self.store.as_mut().filter(|_| had_joined && self.cx.is_joining()) {
                store.fetch_all_again();
            }
            if was_joining && !self.cx.is_joining() {
                self.on_join_ended();
            }
            self.resend_stranded();
        }
        if self.early.retry.is_some_and(|at| at <= self.cx.now) {
            self.send_early();
        }
    }

    fn on_join_ended(&mut self) {
        self.cx.subscriptions.forget_receivers();
        self.own_broadcasts.on_loss(&self.cx, self.broadcasts.count_before_join());
        self.broadcasts.send_after_join(&mut self.cx);
        self.send_early();
        self.calls.start_after_join(&mut self.cx);
        self.publisher.wake_all(&mut self.cx);
    }

    fn send_early(&mut self) {
        // The leave has given them up, and reports them as unsent. Now it would cut them without a gap.
        if self.cx.lifecycle == Lifecycle::Announcing {
            self.early.retry = None;
            return;
        }
        while let Some(message) = self.early.messages.pop_front() {
            let EarlyMessage { to, topic, name, intent, body } = &message;
            let outgoing = Outgoing { topic, name, intent: *intent, body, is_accepted: true };
            match (self.send_message(to.dest(), outgoing).map(|sent| sent.map_or(0, |plan| plan.reached)), to)
            {
                // The others wait, too: their topics may be in one subscription with this one.
                (Err(SendError::Full), _) => {
                    self.early.messages.push_front(message);
                    break;
                }
                _ if matches!(self.cx.join, JoinStatus::Failed(_)) => self.count_if_alone(to.dest(), topic),
                // It is too late to return the error, so a flush reports it.
                (Err(_), OwnedDest::One(member)) => self.cx.lose(*member, Cargo::Message, LossCause::Dead),
                (Err(_), _) => self.losses.on_sent_alone(1),
                // The program was told of one receiver.
                (Ok(0), _) => {
                    self.losses.on_sent_alone(1);
                    self.cx.discard_unreceived(topic, name);
                }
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

/// Returns a destination like a borrowed condition, with the members that it has selected.
fn among(to: Dest<'_>, members: Vec<MemberId>) -> OwnedDest {
    let is_selected = Arc::new(move |member: &Member<'_>| members.contains(&member.name().id()));
    if to.is_many() { OwnedDest::Where(is_selected) } else { OwnedDest::AnyWhere(is_selected) }
}
