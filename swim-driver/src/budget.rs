//! Makes a task yield although its streams and futures are always ready, so that timers fire and the driver runs.
//!
//! A task has a budget of 128 units, as on Tokio. Each result costs one, and more for the time since the last result on
//! this thread, which the task has probably spent on it. So a task yields after 128 cheap items, or after 5 ms of work.

use std::cell::Cell;
use std::ptr;
use std::sync::OnceLock;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant as StdInstant};

use crate::clock::monotonic;

const UNITS: u32 = 128;
/// Time that costs one unit.
const UNIT_TIME: Duration = Duration::from_micros(40);
/// Maximum cost of a result. The task may have slept since the last one, and should not yield for that alone.
const COST_MAX: u32 = UNITS / 4;
/// Maximum number of polls that [`poll_on_thread`] refuses in a row. More than a `select!` has branches.
const REFUSALS_MAX: u32 = 16;

thread_local! {
    static LAST_RESULT: Cell<Option<StdInstant>> = const { Cell::new(None) };
    static THREAD_BUDGET: Cell<ThreadBudget> = const { Cell::new(ThreadBudget::Left(UNITS)) };
}

/// The budget of a runtime's tasks. It is unlimited until it is [set](Self::set): threads and simulated tasks need none.
#[derive(Default)]
pub(crate) struct Budget(OnceLock<Account>);

struct Account {
    poll: fn(&mut Context<'_>, u64) -> Poll<()>,
    spend: fn(u32),
}

/// The budget of all tasks of a thread, for a runtime that has none.
#[derive(Clone, Copy)]
enum ThreadBudget {
    Left(u32),
    Spent {
        /// The operation that was refused first. When it is polled again, its task has probably yielded.
        first: u64,
        refusals: u32,
    },
}

impl Budget {
    /// Takes [`Reactor::poll_budget`](crate::Reactor::poll_budget) and [`spend_budget`](crate::Reactor::spend_budget).
    pub(crate) fn set(&self, poll: fn(&mut Context<'_>, u64) -> Poll<()>, spend: fn(u32)) {
        let _first = self.0.set(Account { poll, spend });
    }

    /// Calls `poll`, unless the task has to yield. `operation` distinguishes the streams and futures of a task.
    #[inline]
    pub(crate) fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        operation: u64,
        poll: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        ready!(self.poll_available(cx, operation));
        let result = ready!(poll(cx));
        self.spend();
        Poll::Ready(result)
    }

    /// The first half of [`poll`](Self::poll), for a stream that cannot lend itself to a closure.
    pub(crate) fn poll_available(&self, cx: &mut Context<'_>, operation: u64) -> Poll<()> {
        self.0.get().map_or(Poll::Ready(()), |account| (account.poll)(cx, operation))
    }

    /// The second half: pays for a result. A poll without one is free, or many idle streams would starve a busy one.
    pub(crate) fn spend(&self) {
        let Some(account) = self.0.get() else { return };
        let now = monotonic();
        let time = LAST_RESULT.replace(Some(now)).map_or(Duration::ZERO, |last| now - last);
        let units = u32::try_from(time.as_nanos() / UNIT_TIME.as_nanos()).unwrap_or(u32::MAX);
        (account.spend)(units.clamp(1, COST_MAX));
    }

    /// Pays for a future that may be ready at its first poll.
    pub(crate) async fn proceed(&self) {
        // It lies in the future, so its address differs from that of all others.
        let place = 0_u8;
        let operation = id_of(&place);
        std::future::poll_fn(|cx| self.poll(cx, operation, |_| Poll::Ready(()))).await;
    }
}

/// Identifies an operation by the address of its state.
pub(crate) fn id_of<T>(state: &T) -> u64 {
    ptr::from_ref(state).addr() as u64
}

/// Once the thread's budget is spent, refuses all operations until the first of them is polled again. To refuse only one
/// would not do: a task that selects between two busy streams would continue with the other.
pub(crate) fn poll_on_thread(cx: &mut Context<'_>, operation: u64) -> Poll<()> {
    let next = match THREAD_BUDGET.get() {
        ThreadBudget::Left(1..) => return Poll::Ready(()),
        ThreadBudget::Left(0) => ThreadBudget::Spent { first: operation, refusals: 1 },
        ThreadBudget::Spent { first, refusals } if first != operation && refusals < REFUSALS_MAX => {
            ThreadBudget::Spent { first, refusals: refusals + 1 }
        }
        ThreadBudget::Spent { .. } => {
            THREAD_BUDGET.set(ThreadBudget::Left(UNITS));
            return Poll::Ready(());
        }
    };
    THREAD_BUDGET.set(next);
    cx.waker().wake_by_ref();
    Poll::Pending
}

pub(crate) fn spend_on_thread(units: u32) {
    if let ThreadBudget::Left(left) = THREAD_BUDGET.get() {
        THREAD_BUDGET.set(ThreadBudget::Left(left.saturating_sub(units)));
    }
}
