//! Ends the service of a handler when its topic is served again.
//!
//! The machine gives requests to the latest inbox of a topic, and to the earlier one again once that has closed. A replaced
//! handler must not return in that way. So it runs the requests that it has accepted, and its inbox is then closed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use swim_talk::internal::TalkInternals as _;
use swim_talk::{InboxId, Talk, TopicId};

use crate::state::{Handler, Shared, State};

impl State<Talk> {
    /// Lets a new service replace the handlers of its topics.
    pub(super) fn replace_handlers(&mut self, topics: &[TopicId], successor: InboxId) {
        let mut replaced = Vec::new();
        for handler in self.handlers.iter_mut().filter(|handler| topics.contains(&handler.topic)) {
            handler.successor = Some(successor);
            handler.is_replaced.store(true, Ordering::Relaxed);
            replaced.push(handler.inbox);
        }
        for inbox in replaced {
            self.wake_waiter(inbox.number());
            self.wake_replaced = Some(Self::wake_replaced_handlers);
        }
    }

    /// The machine does not report an inbox whose last queued request was cancelled or has expired.
    fn wake_replaced_handlers(&mut self) {
        let replaced = self.handlers.iter().filter(|handler| handler.successor.is_some());
        let replaced: Vec<InboxId> = replaced.map(|handler| handler.inbox).collect();
        if replaced.is_empty() {
            self.wake_replaced = None;
        }
        for inbox in replaced {
            if !self.machine.has_backlog(inbox) {
                self.wake_waiter(inbox.number());
            }
        }
    }

    /// Returns the flag that is set once the handler is replaced.
    pub(super) fn add_handler(&mut self, topic: TopicId, inbox: InboxId) -> Arc<AtomicBool> {
        let is_replaced = Arc::default();
        self.handlers.push(Handler { topic, inbox, successor: None, is_replaced: Arc::clone(&is_replaced) });
        is_replaced
    }
}

impl Shared<Talk> {
    /// Precedes the closing of a service. The handlers that it has replaced end with it, even if they have a backlog.
    pub(super) fn remove_service(&self, inbox: InboxId) {
        let Some(mut state) = self.lock_unless_forked() else { return };
        state.handlers.retain(|handler| handler.inbox != inbox);
        let replaced = state.handlers.iter().filter(|handler| handler.successor == Some(inbox));
        let replaced: Vec<InboxId> = replaced.map(|handler| handler.inbox).collect();
        drop(state);
        for inbox in replaced {
            self.while_lent(|talk, now| talk.close(now, inbox));
            self.lock().wake_waiter(inbox.number());
        }
    }
}
