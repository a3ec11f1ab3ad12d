//! Tasks and timers for programs that use a machine, on whatever runtime it is driven.

use std::fmt;
use std::future::poll_fn;
use std::mem;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use swim_core::Machine;

use crate::handle::Handle;
use crate::lock::{DeferredWakes, Lock, Locked};

/// # Tasks and timers
///
/// Code that uses these methods runs on Tokio, on smol, and in the simulator. They panic if the driver has no
/// [`Runtime`](crate::Runtime). The adapters for Tokio and smol provide one.
impl<M: Machine> Handle<M> {
    /// Starts a task. It continues if the returned [`Task`] is dropped. Awaiting that returns the result.
    pub fn spawn<F>(&self, future: F) -> Task<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let task = Task(Arc::new(Lock::new(TaskState::default())));
        let running = RunningTask(Arc::clone(&task.0));
        self.shared().runtime().spawn(Box::pin(async move {
            let mut future = pin!(future);
            let value = poll_fn(|cx| {
                let mut state = running.0.lock();
                let TaskState { phase, own, deferred, .. } = &mut *state;
                deferred.store_waker(own, cx.waker());
                let was_aborted = !matches!(phase, TaskPhase::Running);
                drop(state);
                if was_aborted { Poll::Ready(None) } else { future.as_mut().poll(cx).map(Some) }
            });
            let value = value.await;
            running.0.lock().end(value);
        }));
        task
    }

    /// Returns a future that is ready after `time`, counted from this call.
    pub fn sleep(&self, time: Duration) -> impl Future<Output = ()> + Send + Unpin + use<M> {
        self.shared().runtime().sleep(time)
    }

    /// Waits for a future for at most `time`, counted from this call. The future is then dropped.
    ///
    /// # Errors
    ///
    /// [`Elapsed`], if the future was not ready in time.
    pub fn timeout<F: Future>(
        &self,
        time: Duration,
        future: F,
    ) -> impl Future<Output = Result<F::Output, Elapsed>> + use<M, F> {
        let mut sleep = self.sleep(time);
        async move {
            let mut future = pin!(future);
            let mut has_waited = false;
            poll_fn(|cx| {
                // Also before the future, because a timer of Tokio is not ready once that has spent the task's budget.
                let is_late = mem::replace(&mut has_waited, true) && Pin::new(&mut sleep).poll(cx).is_ready();
                match future.as_mut().poll(cx) {
                    Poll::Ready(value) => Poll::Ready(Ok(value)),
                    Poll::Pending if is_late => Poll::Ready(Err(Elapsed(()))),
                    Poll::Pending => Pin::new(&mut sleep).poll(cx).map(|()| Err(Elapsed(()))),
                }
            })
            .await
        }
    }
}

/// A task started by [`Handle::spawn`]. Dropping this does not end it.
///
/// Awaiting it returns the result of the task. That panics if the task has panicked, or if its runtime has ended.
pub struct Task<T>(Arc<Lock<TaskState<T>>>);

struct TaskState<T> {
    phase: TaskPhase<T>,
    /// Wakes the task itself, to abort it.
    own: Option<Waker>,
    /// Wakes the task that awaits it.
    reader: Option<Waker>,
    deferred: DeferredWakes,
}

enum TaskPhase<T> {
    Running,
    Returned(T),
    /// The task was aborted, has panicked or lost its runtime, or its result was taken.
    Ended,
}

impl<T> Task<T> {
    /// Ends the task at its next `await`.
    pub fn abort(self) {
        self.0.lock().end(None);
    }
}

impl<T> TaskState<T> {
    fn end(&mut self, value: Option<T>) {
        if matches!(self.phase, TaskPhase::Running) {
            self.phase = value.map_or(TaskPhase::Ended, TaskPhase::Returned);
            self.deferred.wake(self.own.take());
            self.deferred.wake(self.reader.take());
        }
    }
}

impl<T> Default for TaskState<T> {
    fn default() -> Self {
        Self { phase: TaskPhase::Running, own: None, reader: None, deferred: DeferredWakes::default() }
    }
}

impl<T> Locked for TaskState<T> {
    fn deferred(&mut self) -> &mut DeferredWakes {
        &mut self.deferred
    }
}

/// Held by the task, so that its end is noticed also after a panic or the end of the runtime.
struct RunningTask<T>(Arc<Lock<TaskState<T>>>);

impl<T> Drop for RunningTask<T> {
    fn drop(&mut self) {
        self.0.lock().end(None);
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let mut state = self.0.lock();
        let TaskState { phase, reader, deferred, .. } = &mut *state;
        if let TaskPhase::Running = phase {
            deferred.store_waker(reader, cx.waker());
            return Poll::Pending;
        }
        let phase = mem::replace(phase, TaskPhase::Ended);
        drop(state);
        match phase {
            TaskPhase::Returned(value) => Poll::Ready(value),
            TaskPhase::Running | TaskPhase::Ended => {
                panic!("this task has no result: it has panicked, or its runtime has ended")
            }
        }
    }
}

impl<T> fmt::Debug for Task<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").finish_non_exhaustive()
    }
}

/// A [`timeout`](Handle::timeout) expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("timed out")]
pub struct Elapsed(());
