//! A lock that wakes tasks only after it is released, and lists of tasks that wait.

use std::collections::BTreeMap;
use std::mem;
use std::ops::{Deref, DerefMut};
use std::ptr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::thread;

use swim_core::Name;

use crate::process::Process;

/// State protected by a [`Lock`].
pub(crate) trait Locked {
    fn deferred(&mut self) -> &mut DeferredWakes;

    /// Called when a thread panics while it holds the lock.
    fn on_panic(&mut self) {}
}

/// Wakers to wake or drop once the lock is released. Both can end tasks, whose destructors may take the same lock.
/// Warnings are logged then, too, because a logger may use a handle.
#[derive(Default)]
pub(crate) struct DeferredWakes {
    /// The first waker to wake.
    first: Option<Waker>,
    /// Boxed, because each guard moves this struct.
    rare: Option<Box<RareWakes>>,
}

#[derive(Default)]
struct RareWakes {
    warnings: Vec<Warning>,
    others: Vec<Waker>,
    dropped: Vec<Waker>,
}

/// What a warning is about. Each subject has its own target for `tracing`.
#[derive(Clone, Copy)]
pub(crate) enum Subject {
    Member,
    /// Calls, messages, key-values and locks.
    Talk,
}

struct Warning {
    subject: Subject,
    member: Option<Name>,
    text: String,
}

pub(crate) struct Lock<T> {
    /// Held by the thread that gets the lock next. Without it, a busy driver would take the lock again before a waiting
    /// thread has woken, for seconds.
    next: Mutex<()>,
    state: Mutex<T>,
    /// Id of the thread that holds the lock, or 0.
    holder: AtomicUsize,
}

pub(crate) struct Guard<'a, T: Locked> {
    was_panicking: bool,
    holder: &'a AtomicUsize,
    // Dropped before `deferred`, so that a woken task does not wait for the lock.
    state: MutexGuard<'a, T>,
    deferred: DeferredWakes,
}

/// Identifies a running thread. It is faster than `thread::current().id()`, and also works while the thread exits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ThreadId(usize);

impl ThreadId {
    pub(crate) fn current() -> Self {
        thread_local! { static LOCAL: u8 = const { 0 } }
        Self(LOCAL.with(|local| ptr::from_ref(local).addr()))
    }
}

/// The thread that has last used a value.
#[cfg(feature = "talk")]
#[derive(Default)]
pub(crate) struct LastThread(AtomicUsize);

#[cfg(feature = "talk")]
impl LastThread {
    pub(crate) fn record(&self) {
        self.0.store(ThreadId::current().0, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> ThreadId {
        ThreadId(self.0.load(Ordering::Relaxed))
    }
}

impl<T: Locked> Lock<T> {
    pub(crate) fn new(state: T) -> Self {
        Self { next: Mutex::new(()), state: Mutex::new(state), holder: AtomicUsize::new(0) }
    }

    pub(crate) fn is_held_by(&self, thread: ThreadId) -> bool {
        self.holder.load(Ordering::Relaxed) == thread.0
    }

    /// Panics if this thread already holds the lock, instead of waiting forever.
    pub(crate) fn lock(&self) -> Guard<'_, T> {
        let this = ThreadId::current();
        assert!(
            !self.is_held_by(this),
            "a function that runs on the machine, such as one for `with` or `Dest::Where`, uses a handle or its events; \
             it can use its arguments, or values that were read before"
        );
        let next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        drop(next);
        self.holder.store(this.0, Ordering::Relaxed);
        Guard {
            was_panicking: thread::panicking(),
            holder: &self.holder,
            state,
            deferred: DeferredWakes::default(),
        }
    }
}

impl DeferredWakes {
    #[inline]
    pub(crate) fn wake(&mut self, wakers: impl IntoIterator<Item = Waker>) {
        for waker in wakers {
            match self.first {
                None => self.first = Some(waker),
                Some(_) => self.rare.get_or_insert_default().others.push(waker),
            }
        }
    }

    /// Logs a warning of a member, which has no name if its machine was started without a builder.
    #[inline]
    pub(crate) fn warn(&mut self, subject: Subject, member: Option<&Name>, text: Option<String>) {
        if let Some(text) = text {
            self.push_warning(Warning { subject, member: member.cloned(), text });
        }
    }

    /// Separate, so that the check for a warning is inlined in each turn.
    #[cold]
    fn push_warning(&mut self, warning: Warning) {
        self.rare.get_or_insert_default().warnings.push(warning);
    }

    /// Drops wakers without waking them.
    pub(crate) fn drop_wakers(&mut self, wakers: impl IntoIterator<Item = Waker>) {
        for waker in wakers {
            self.rare.get_or_insert_default().dropped.push(waker);
        }
    }

    /// Stores `waker` in `slot`, unless that already wakes the same task.
    pub(crate) fn store_waker(&mut self, slot: &mut Option<Waker>, waker: &Waker) {
        if !slot.as_ref().is_some_and(|known| known.will_wake(waker)) {
            self.drop_wakers(slot.replace(waker.clone()));
        }
    }
}

impl Drop for DeferredWakes {
    fn drop(&mut self) {
        let first = self.first.take();
        match self.rare.take() {
            Some(rare) => rare.run(first),
            None => first.into_iter().for_each(Waker::wake),
        }
    }
}

impl RareWakes {
    #[inline(never)]
    fn run(self, first: Option<Waker>) {
        for Warning { subject, member, text } in &self.warnings {
            let member = member.as_ref().map(Name::as_str);
            match subject {
                Subject::Member => tracing::warn!(target: "swim_driver::member", member, "{text}"),
                Subject::Talk => tracing::warn!(target: "swim_driver::talk", member, "{text}"),
            }
        }
        first.into_iter().chain(self.others).for_each(Waker::wake);
    }
}

impl<T: Locked> Drop for Guard<'_, T> {
    fn drop(&mut self) {
        if thread::panicking() && !self.was_panicking {
            self.state.on_panic();
        }
        mem::swap(&mut self.deferred, self.state.deferred());
        self.holder.store(0, Ordering::Relaxed);
    }
}

impl<T: Locked> Deref for Guard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.state
    }
}

impl<T: Locked> DerefMut for Guard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.state
    }
}

/// Wakers of waiting tasks, each with the condition `T` that it waits for.
///
/// The list has its own lock, so a task that stops waiting needs no other one. No waker is woken or dropped while it is
/// held.
pub(crate) struct Waiters<T>(Arc<Mutex<WaitList<T>>>);

struct WaitList<T> {
    /// Number of waiters registered so far.
    registered: u64,
    waiting: BTreeMap<u64, (T, Waker)>,
}

/// A task that can wait. Dropping it removes it from the list.
pub(crate) struct Waiter<T> {
    list: Arc<Mutex<WaitList<T>>>,
    number: u64,
    process: Process,
}

impl<T> Default for Waiters<T> {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(WaitList { registered: 0, waiting: BTreeMap::new() })))
    }
}

impl<T> Waiters<T> {
    pub(crate) fn register(&self) -> Waiter<T> {
        let mut list = lock(&self.0);
        list.registered += 1;
        Waiter { list: Arc::clone(&self.0), number: list.registered, process: Process::default() }
    }

    /// Returns the number of tasks that can wait.
    pub(crate) fn count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }

    /// Removes and returns the wakers whose condition is met.
    pub(crate) fn take_if(&self, is_met: impl Fn(&T) -> bool) -> Vec<Waker> {
        let (mut taken, mut list) = (Vec::new(), lock(&self.0));
        if list.waiting.is_empty() {
            return taken;
        }
        list.waiting.retain(|_, (condition, waker)| {
            let stays = !is_met(condition);
            if !stays {
                taken.push(waker.clone());
            }
            stays
        });
        taken
    }
}

impl<T> Waiter<T> {
    /// Replaces the condition and the waker. Returns the previous waker, to be dropped without a lock.
    #[must_use]
    pub(crate) fn wait(&self, condition: T, waker: &Waker) -> Option<Waker> {
        let before = lock(&self.list).waiting.insert(self.number, (condition, waker.clone()));
        before.map(|(_, waker)| waker)
    }
}

impl<T> Drop for Waiter<T> {
    fn drop(&mut self) {
        if !self.process.is_forked() {
            // Binding the entry drops it after the lock is released.
            let _before = lock(&self.list).waiting.remove(&self.number);
        }
    }
}

/// Ignores poisoning: no code of users runs under this lock, so the list is always consistent.
fn lock<T>(list: &Mutex<WaitList<T>>) -> MutexGuard<'_, WaitList<T>> {
    list.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};
    use std::sync::mpsc;
    use std::task::Wake;
    use std::time::Duration;

    use super::*;

    #[derive(Default)]
    struct Counter {
        others: u32,
        deferred: DeferredWakes,
    }

    impl Locked for Counter {
        fn deferred(&mut self) -> &mut DeferredWakes {
            &mut self.deferred
        }
    }

    #[test]
    fn locking_twice_in_a_thread_panics_instead_of_blocking() {
        let (sender, receiver) = mpsc::channel();
        thread::spawn(move || {
            let lock = Lock::new(Counter::default());
            let held = lock.lock();
            let again = catch_unwind(AssertUnwindSafe(|| drop(lock.lock())));
            drop(held);
            drop(lock.lock());
            sender.send(again.is_err())
        });
        assert_eq!(receiver.recv_timeout(Duration::from_secs(120)), Ok(true));
    }

    #[test]
    fn a_waiting_thread_gets_the_lock_before_its_holder_gets_it_again() {
        let lock = Lock::new(Counter::default());
        for turn in 1..=100 {
            let held = lock.lock();
            thread::scope(|scope| {
                scope.spawn(|| lock.lock().others += 1);
                while lock.next.try_lock().is_ok() {
                    thread::yield_now(); // until the other thread waits
                }
                drop(held);
                assert_eq!(lock.lock().others, turn);
            });
        }
    }

    /// A waker that owns a waiter.
    struct Owner {
        _waiter: Waiter<u32>,
    }

    #[allow(clippy::manual_noop_waker, reason = "the test observes when it is dropped")]
    impl Wake for Owner {
        fn wake(self: Arc<Self>) {}
    }

    #[test]
    fn a_waker_is_taken_once_and_the_others_stay() {
        let waiters = Waiters::default();
        let (one, two) = (waiters.register(), waiters.register());
        assert!(one.wait(1, Waker::noop()).is_none());
        assert!(two.wait(3, Waker::noop()).is_none());
        assert!(two.wait(2, Waker::noop()).is_some());
        assert_eq!(waiters.take_if(|&number| number != 2).len(), 1);
        assert_eq!(waiters.take_if(|&number| number != 2).len(), 0);
        assert_eq!(waiters.take_if(|_| true).len(), 1);
    }

    #[test]
    fn dropping_a_waker_can_drop_waiters_of_the_same_list() {
        let waiters = Waiters::default();
        let (first, second) = (waiters.register(), waiters.register());
        let owner = || Waker::from(Arc::new(Owner { _waiter: waiters.register() }));
        drop(first.wait(1, &owner()));
        drop(first.wait(1, &owner()));
        drop(first);
        drop(second.wait(1, &owner()));
        drop(waiters.take_if(|_| true));
        assert!(lock(&waiters.0).waiting.is_empty());
    }
}
