//! Background work: tasks, which share one thread, and threads for blocking work.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::panic::catch_unwind;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use smol::channel::{self, Receiver, Sender};
use smol::future::{FutureExt, block_on};
use smol::{Executor, Task, Timer};

use crate::problem::Problem;

// Separate from the executor of smol, on which the node may run: a long response to a client would delay it.
static TASKS: Executor<'static> = Executor::new();

/// Starts the thread that runs the tasks.
pub(crate) fn start() -> Result<(), Problem> {
    // A panic has already been reported, and must not stop the other tasks.
    spawn_thread("swim-tasks", || while catch_unwind(|| block_on(TASKS.run(pending::<()>()))).is_err() {})
}

/// Spawns a task, which must not block. Dropping the returned handle cancels it, unless it was detached.
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> Task<T> {
    TASKS.spawn(task)
}

pub(crate) fn spawn_thread(name: &str, body: impl FnOnce() + Send + 'static) -> Result<(), Problem> {
    spawn_joinable(name, body).map(drop)
}

fn spawn_joinable(name: &str, body: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, Problem> {
    let spawned = thread::Builder::new().name(name.into()).spawn(body);
    spawned.map_err(|error| thread_error(&error))
}

pub(crate) fn thread_error(error: &io::Error) -> Problem {
    Problem::failed(format!("cannot start a thread: {error}"))
}

/// Returns `None` if the future is not ready within `time`. No limit applies if that is `None`.
pub(crate) async fn within<T>(time: Option<Duration>, future: impl Future<Output = T>) -> Option<T> {
    let late = async {
        match time {
            Some(time) => Timer::after(time).await,
            None => pending().await,
        };
        None
    };
    async { Some(future.await) }.or(late).await
}

/// Limits the time of a fallible future, which then fails with `TimedOut`.
pub(crate) async fn timeout<T>(time: Duration, future: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    within(Some(time), future).await.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()))
}

/// A thread that is asked to stop and joined when this is dropped.
pub(crate) struct Worker {
    thread: Option<JoinHandle<()>>,
    running: Option<Sender<Infallible>>,
}

/// Set when a worker is asked to stop.
pub(crate) struct StopSignal(Receiver<Infallible>);

impl Worker {
    pub(crate) fn start(name: &str, body: impl FnOnce(StopSignal) + Send + 'static) -> Result<Self, Problem> {
        let (running, stop) = channel::bounded(1);
        let thread = spawn_joinable(name, move || body(StopSignal(stop)))?;
        Ok(Self { thread: Some(thread), running: Some(running) })
    }

    /// Asks the thread to stop, without waiting for it.
    pub(crate) fn stop(&mut self) {
        self.running = None;
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop();
        if let Some(thread) = self.thread.take() {
            // A panic has already been reported.
            let _ = thread.join();
        }
    }
}

impl StopSignal {
    pub(crate) async fn wait(&self) {
        // Returns once the sender is dropped. Nothing is ever sent.
        let _closed = self.0.recv().await;
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.is_closed()
    }

    /// Whether the worker is asked to stop within this time.
    pub(crate) fn wait_timeout(&self, time: Duration) -> bool {
        block_on(within(Some(time), self.wait())).is_some()
    }
}
