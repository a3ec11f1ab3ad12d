//! Synchronisation between the parts of the program: a mutex and a broadcast channel.

use std::collections::VecDeque;
use std::sync::{self, Arc, MutexGuard, PoisonError, Weak};

use smol::channel::{self, Receiver, Sender};
use smol::stream::{self, Stream};

use crate::losses::Loss;

/// A mutex that ignores poisoning: no thread panics while the data is inconsistent.
#[derive(Debug, Default)]
pub(crate) struct Mutex<T>(sync::Mutex<T>);

impl<T> Mutex<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(sync::Mutex::new(value))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Publisher of a broadcast channel. Each subscriber has a bounded queue, so a slow one delays neither the publisher nor
/// the others. Clones share the subscribers.
pub(crate) struct Hub<T>(Arc<Mutex<Vec<Weak<Queue<T>>>>>);

pub(crate) trait Item {
    /// Whether this item makes an older one superfluous, which is then removed from queues.
    fn replaces(&self, _older: &Self) -> bool {
        false
    }
}

/// Queue of one subscriber.
pub(crate) struct Queue<T> {
    is_wanted: Box<dyn Fn(&T) -> bool + Send + Sync>,
    loss: Option<Loss>,
    state: Mutex<QueueState<T>>,
    /// Wakes the subscriber after a change.
    wake: (Sender<()>, Receiver<()>),
}

struct QueueState<T> {
    items: Latest<Arc<T>>,
    missed: u64,
    /// Number of items that later ones have replaced so far.
    replaced: usize,
    is_closed: bool,
}

/// The latest items, up to a maximum number, the oldest first.
pub(crate) struct Latest<T> {
    pub(crate) all: VecDeque<T>,
    max: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Received<T> {
    Item(Arc<T>),
    /// Number of items that the queue has dropped before the next one.
    Missed(u64),
}

impl<T: Item> Hub<T> {
    /// Subscribes to future items for which `is_wanted` returns true. If more than `waiting_max` are queued, the oldest
    /// is dropped, and counted as `loss` at once: the subscriber may never read again.
    pub(crate) fn subscribe(
        &self,
        waiting_max: usize,
        loss: Option<Loss>,
        is_wanted: impl Fn(&T) -> bool + Send + Sync + 'static,
    ) -> Arc<Queue<T>> {
        let state = QueueState { items: Latest::new(waiting_max), missed: 0, replaced: 0, is_closed: false };
        let (is_wanted, state) = (Box::new(is_wanted), Mutex::new(state));
        let queue = Arc::new(Queue { is_wanted, loss, state, wake: channel::bounded(1) });
        self.0.lock().push(Arc::downgrade(&queue));
        queue
    }

    /// Never blocks.
    pub(crate) fn publish(&self, item: &Arc<T>) {
        self.for_each_queue(|queue| queue.push(item));
    }

    /// Reports items that were lost before they reached this hub.
    pub(crate) fn miss(&self, count: u64) {
        self.for_each_queue(|queue| queue.change(|state| state.missed += count));
    }

    /// Closes the channel. Subscribers receive the items in their queues, and then the end.
    pub(crate) fn end(&self) {
        self.for_each_queue(|queue| queue.change(|state| state.is_closed = true));
        self.0.lock().clear();
    }

    pub(crate) fn has_readers(&self) -> bool {
        self.0.lock().iter().any(|queue| queue.strong_count() > 0)
    }

    fn for_each_queue(&self, act: impl Fn(&Queue<T>)) {
        self.0.lock().retain(|queue| queue.upgrade().map(|queue| act(&queue)).is_some());
    }
}

impl<T> Clone for Hub<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> Default for Hub<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T: Item> Queue<T> {
    /// Waits for the next item; `None` after the end. Only one task may wait at a time. Cancel-safe.
    pub(crate) async fn next(&self) -> Option<Received<T>> {
        loop {
            {
                let mut state = self.state.lock();
                let missed = std::mem::take(&mut state.missed);
                if missed > 0 {
                    return Some(Received::Missed(missed));
                }
                if let Some(item) = state.items.all.pop_front() {
                    return Some(Received::Item(item));
                }
                if state.is_closed {
                    return None;
                }
            }
            // Cannot fail: the queue also holds the sender.
            let _ = self.wake.1.recv().await;
        }
    }

    /// Calls a function with the queued items, the oldest first. It may remove some.
    pub(crate) fn with_waiting<R>(&self, call: impl FnOnce(&mut VecDeque<Arc<T>>) -> R) -> R {
        call(&mut self.state.lock().items.all)
    }

    /// Returns the number of items that later ones have replaced while they were queued.
    pub(crate) fn replaced(&self) -> usize {
        self.state.lock().replaced
    }

    /// Returns the items as a stream.
    pub(crate) fn into_stream(self: Arc<Self>) -> impl Stream<Item = Received<T>> {
        stream::unfold(self, |queue| async { Some((queue.next().await?, queue)) })
    }

    pub(crate) fn push(&self, item: &Arc<T>) {
        if (self.is_wanted)(item) {
            self.change(|state| {
                let waiting = state.items.all.len();
                state.items.all.retain(|older| !item.replaces(older));
                state.replaced += waiting - state.items.all.len();
                let dropped = u64::from(state.items.push(Arc::clone(item)));
                state.missed += dropped;
                if let Some(loss) = self.loss {
                    loss.add(dropped);
                }
            });
        }
    }

    fn change(&self, change: impl FnOnce(&mut QueueState<T>)) {
        change(&mut self.state.lock());
        // Fails if the subscriber has not handled the last wake-up yet.
        let _ = self.wake.0.try_send(());
    }
}

impl<T> Latest<T> {
    pub(crate) const fn new(max: usize) -> Self {
        Self { all: VecDeque::new(), max }
    }

    /// Returns whether the oldest item was dropped.
    pub(crate) fn push(&mut self, item: T) -> bool {
        let is_full = self.all.len() == self.max;
        if is_full {
            self.all.pop_front();
        }
        self.all.push_back(item);
        is_full
    }
}

#[cfg(test)]
mod tests {
    use smol::future::block_on;

    use super::*;

    /// A later version replaces an older one of the same name.
    #[derive(Debug, PartialEq, Eq)]
    struct Version(&'static str, u32);

    impl Item for Version {
        fn replaces(&self, older: &Self) -> bool {
            self.0 == older.0 && !self.0.is_empty()
        }
    }

    fn rest(queue: &Queue<Version>) -> Vec<Received<Version>> {
        std::iter::from_fn(|| block_on(queue.next())).collect()
    }

    fn item(name: &'static str, number: u32) -> Received<Version> {
        Received::Item(Arc::new(Version(name, number)))
    }

    #[test]
    fn a_slow_subscriber_loses_its_oldest_items_and_learns_how_many() {
        let hub = Hub::default();
        let (slow, quick) = (hub.subscribe(3, None, |_| true), hub.subscribe(3, None, |_| true));
        for number in 1..=5 {
            hub.publish(&Arc::new(Version("", number)));
            assert_eq!(block_on(quick.next()), Some(item("", number)));
        }
        hub.end();
        assert_eq!(rest(&slow), [Received::Missed(2), item("", 3), item("", 4), item("", 5)]);
        assert!(rest(&quick).is_empty() && !hub.has_readers());
    }

    #[test]
    fn a_replaced_item_leaves_room_for_others() {
        let hub = Hub::default();
        let queue = hub.subscribe(2, None, |version: &Version| version.1 != 4);
        for (name, number) in [("restart", 1), ("deploy", 2), ("deploy", 3), ("deploy", 4), ("deploy", 5)] {
            hub.publish(&Arc::new(Version(name, number)));
        }
        hub.miss(7);
        hub.end();
        assert_eq!(rest(&queue), [Received::Missed(7), item("restart", 1), item("deploy", 5)]);
        assert_eq!(queue.replaced(), 2);
    }
}
