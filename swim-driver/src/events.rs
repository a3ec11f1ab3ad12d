//! Events of a machine, the members after each change, and the differences.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::mem;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use swim_core::internal::EventInternals;
use swim_core::{Entry, Fact, Machine, Membership, Name, Node, Roster};
use tracing::{debug, info, warn};

use crate::budget::id_of;
use crate::lock::Waiter;
use crate::state::{EventSlot, Shared, State, Version};

/// The events of a machine, taken directly from its bounded queue.
///
/// The stream ends after the last event of a machine that has ended or was shut down. It does not keep the machine
/// running; only a [`Handle`](crate::Handle) does. A program that does not read its events, or drops this stream, slows
/// nothing down: the machine's queue overflows, and an event reports that.
pub struct Events<M: Machine = Node> {
    shared: Arc<Shared<M>>,
    /// Applied to each event before the program gets it.
    map: fn(M::Event) -> M::Event,
}

impl<M: Machine> Events<M> {
    pub(crate) fn new(shared: Arc<Shared<M>>) -> Self {
        Self { shared, map: |event| event }
    }

    /// Returns the next event, or `None` after the last one. Cancel safe.
    pub async fn next(&mut self) -> Option<M::Event> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the next event without waiting.
    #[must_use]
    pub fn try_next(&mut self) -> Option<M::Event> {
        self.shared.lock().take_event().map(self.map)
    }
}

/// Keeps loss reports out of the `Updated` events. A member without messaging has no other reserved registers, so its program
/// may take each update for one of its own keys.
#[must_use]
pub fn hide_loss_reports<M: Membership>(mut events: Events<M>) -> Events<M> {
    events.map = EventInternals::hide_loss_report;
    events
}

impl<M: Membership> Events<M> {
    /// Logs each event with `tracing`, for a program that does not use them otherwise. The level is `warn` if
    /// [`needs_operator`] returns `true`. Returns when the member has ended.
    pub async fn log(mut self) {
        while let Some(event) = self.next().await {
            if event.is_internal() {
                debug!("{event}");
            } else if needs_operator(&event.fact) {
                warn!("{event}");
            } else {
                info!("{event}");
            }
        }
    }
}

/// Returns whether an event requires the attention of an operator.
#[must_use]
pub fn needs_operator(fact: &Fact) -> bool {
    fact.needs_operator()
}

impl<M: Machine> Stream for Events<M> {
    type Item = M::Event;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<M::Event>> {
        self.shared.budget.poll(cx, id_of(&*self), |cx| {
            let mut state = self.shared.lock();
            if let Some(event) = state.take_event() {
                return Poll::Ready(Some((self.map)(event)));
            }
            if state.has_ended() {
                return Poll::Ready(None);
            }
            state.event = EventSlot::Awaited(cx.waker().clone());
            Poll::Pending
        })
    }
}

impl<M: Machine> Drop for Events<M> {
    fn drop(&mut self) {
        // Binding the event drops it after the lock is released.
        let _unread = self.shared.lock_unless_forked().map(|mut state| state.clear_event_slot());
    }
}

impl<M: Machine> State<M> {
    fn take_event(&mut self) -> Option<M::Event> {
        self.clear_event_slot().or_else(|| self.machine.poll_event())
    }

    /// Stops waiting for an event. Returns it if it is already there.
    fn clear_event_slot(&mut self) -> Option<M::Event> {
        match mem::replace(&mut self.event, EventSlot::Idle) {
            EventSlot::Idle => None,
            EventSlot::Awaited(reader) => {
                self.deferred.drop_wakers([reader]);
                None
            }
            EventSlot::Ready(event) => Some(event),
        }
    }
}

/// The members with all their registers: first the current ones, then again after each change.
///
/// Several changes between two reads result in one item, so the stream never lags. It ends when the node has ended.
pub struct Watch<M: Machine = Node> {
    shared: Arc<Shared<M>>,
    /// Version of the last item.
    seen: Option<u64>,
    watcher: Waiter<Version<M>>,
}

impl<M: Membership> Watch<M> {
    pub(crate) fn new(shared: Arc<Shared<M>>) -> Self {
        let watcher = shared.lock().watchers.register();
        Self { shared, seen: None, watcher }
    }

    /// Returns the members when they differ from the last result, or `None` after the node has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Roster> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Like [`next`](Self::next), without a copy for each watch.
    pub(crate) fn poll_shared(&mut self, cx: &mut Context<'_>) -> Poll<Option<Arc<Roster>>> {
        ready!(self.shared.budget.poll_available(cx, id_of(self)));
        let members = ready!(self.poll_members(cx));
        self.shared.budget.spend();
        Poll::Ready(members)
    }

    fn poll_members(&mut self, cx: &Context<'_>) -> Poll<Option<Arc<Roster>>> {
        let mut state = self.shared.lock();
        let version = state.machine.node().version();
        match self.seen {
            Some(seen) if seen == version => {
                if state.has_ended() {
                    return Poll::Ready(None);
                }
                let version = Version { current: |member: &M| member.node().version(), seen };
                state.deferred.drop_wakers(self.watcher.wait(version, cx.waker()));
                Poll::Pending
            }
            _ => {
                let roster = state.roster();
                drop(state);
                self.seen = Some(version);
                Poll::Ready(Some(roster))
            }
        }
    }
}

impl<M: Membership> State<M> {
    /// Returns the current members. To read them from the machine takes several times as long as to copy the result, and
    /// delays the machine. So several watches share it.
    fn roster(&mut self) -> Arc<Roster> {
        let node = self.machine.node();
        let known = self.roster.take().filter(|known| known.version() == node.version());
        let roster = known.unwrap_or_else(|| Arc::new(Roster::of(node)));
        if self.watchers.count() > 1 {
            self.roster = Some(Arc::clone(&roster));
        }
        roster
    }
}

impl<M: Membership> Stream for Watch<M> {
    type Item = Roster;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Roster>> {
        self.poll_shared(cx).map(|members| members.map(Arc::unwrap_or_clone))
    }
}

/// A change of the members that match a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// A member has joined, or matches now.
    Added(Entry),
    /// The address, the state or a register of a member has changed.
    Updated {
        /// The member as the last change has shown it.
        before: Entry,
        /// The member now.
        after: Entry,
    },
    /// A member has left or failed, or no longer matches. For a member that has restarted, [`Added`](Self::Added)
    /// follows.
    Removed(Entry),
}

type Condition = dyn Fn(&Entry) -> bool + Send;

/// Changes of the members that match a condition: first those that exist, then what happens to them. Several changes of
/// a member between two reads result in one.
pub struct Changes<M: Machine = Node> {
    watch: Watch<M>,
    /// The mutex is never locked. It makes the stream `Sync`.
    matches: Box<Mutex<Condition>>,
    known: BTreeMap<Name, Entry>,
    unread: VecDeque<Change>,
}

impl<M: Membership> Changes<M> {
    pub(crate) fn new(watch: Watch<M>, matches: impl Fn(&Entry) -> bool + Send + 'static) -> Self {
        Self {
            watch,
            matches: Box::new(Mutex::new(matches)),
            known: BTreeMap::new(),
            unread: VecDeque::new(),
        }
    }

    /// Returns the next change, or `None` after the node has ended. Cancel safe.
    pub async fn next(&mut self) -> Option<Change> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    fn compare(&mut self, members: &Roster) {
        let mut known = mem::take(&mut self.known);
        let matches = self.matches.get_mut().unwrap_or_else(PoisonError::into_inner);
        for after in members.members().filter(|member| matches(member)) {
            let name = after.peer.name.clone();
            match known.remove(&name) {
                Some(before) if before == *after => {}
                Some(before) if before.peer.epoch == after.peer.epoch => {
                    self.unread.push_back(Change::Updated { before, after: after.clone() });
                }
                before => {
                    self.unread.extend(before.map(Change::Removed));
                    self.unread.push_back(Change::Added(after.clone()));
                }
            }
            self.known.insert(name, after.clone());
        }
        self.unread.extend(known.into_values().map(Change::Removed));
    }
}

impl<M: Membership> Stream for Changes<M> {
    type Item = Change;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change>> {
        ready!(self.watch.shared.budget.poll_available(cx, id_of(&*self)));
        while self.unread.is_empty()
            && let Some(members) = ready!(self.watch.poll_members(cx))
        {
            self.compare(&members);
        }
        self.watch.shared.budget.spend();
        Poll::Ready(self.unread.pop_front())
    }
}

impl<M: Machine> fmt::Debug for Events<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}

impl<M: Machine> fmt::Debug for Watch<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("seen", &self.seen).finish_non_exhaustive()
    }
}

impl<M: Machine> fmt::Debug for Changes<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("unread", &self.unread).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use swim_core::Keyring;

    use super::*;
    use crate::Builder;

    #[test]
    fn a_loss_report_is_no_update_and_all_other_events_stay() {
        let member = Builder::new("docs", "alice", Keyring::plain(), |handle, events, driving| {
            Ok((handle, events, driving))
        });
        let (alice, mut events, _driving) = member.bind("127.0.0.1:0").spawn().expect("a member");
        for key in ["talk/101", "talk/1", "talk/1010", "role"] {
            alice.with(|node, now| node.set(now, key, b"")).expect("room");
        }
        alice.with(|node, now| node.remove(now, "talk/101")).expect("room");

        let (mut roster, mut updated, mut texts) = (Roster::new(), Vec::new(), Vec::new());
        // Both ways to read take turns.
        let mut cx = Context::from_waker(Waker::noop());
        while roster.version() < alice.with_node(Node::version) {
            let event = if roster.version().is_multiple_of(2) {
                events.try_next()
            } else {
                let Poll::Ready(event) = Pin::new(&mut events).poll_next(&mut cx) else {
                    panic!("an event is missing")
                };
                event
            };
            let event = event.expect("an event");
            roster.fold(&event).expect("the versions have no gap");
            assert!(roster.members().all(|entry| !entry.registers.contains_key("talk/101")));
            texts.push(event.to_string());
            if let Fact::Updated { key, .. } = event.fact {
                updated.push(key.to_string());
            }
        }
        assert_eq!(updated, ["talk/1", "talk/1010", "role"]);
        texts.retain(|text| text.contains("lossy"));
        assert_eq!(texts, ["alice is lossy", "alice is no longer lossy"]);
        assert_eq!(roster, alice.with_node(Roster::of));
    }

    #[test]
    fn several_watches_share_one_copy_of_the_members() {
        let member =
            Builder::new("docs", "alice", Keyring::plain(), |handle, _, driving| Ok((handle, driving)));
        let (alice, _driving) = member.bind("127.0.0.1:0").spawn().expect("a member");
        let read = |watch: &mut Watch| match watch.poll_shared(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Some(members)) => members,
            _ => panic!("the members have changed"),
        };
        let mut first = alice.watch();
        assert_eq!(Arc::strong_count(&read(&mut first)), 1, "a single watch needs no copy");
        let (mut second, mut third) = (alice.watch(), alice.watch());
        let members = read(&mut second);
        assert!(Arc::ptr_eq(&members, &read(&mut third)));
        alice.set("role", "db").expect("room");
        let [after, same] = [read(&mut first), read(&mut second)];
        assert!(Arc::ptr_eq(&after, &same) && after.version() > members.version());
    }
}
