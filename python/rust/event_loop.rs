//! Connects members to the event loop of asyncio: its tasks await Rust futures, and it logs their warnings.
//!
//! A member has its own thread, which never waits for Python, so other members consider it alive while the program
//! computes. To wake a task, that thread writes to a socket that the event loop watches: the [`Notifier`].

use std::collections::{BTreeMap, VecDeque};
use std::fmt::{self, Write as _};
use std::io::{self, Read as _, Write as _};
use std::mem;
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixStream;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use pyo3::IntoPyObjectExt as _;
use pyo3::exceptions::{PyRuntimeError, PyStopIteration};
use pyo3::prelude::*;
use pyo3::types::PyWeakrefReference;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::blocking;
use crate::constants::constants;
use crate::fork::{ForkGuard, ProcessLocal};

/// Time after which tasks whose futures are always ready yield to others.
const TIME_SLICE: Duration = Duration::from_millis(1);

static NOTIFIERS: ProcessLocal<Vec<Weak<Waiters>>> = ProcessLocal::new(Vec::new());

#[allow(clippy::disallowed_methods, reason = "this measures the time of Python's tasks, not of a machine")]
fn now() -> Instant {
    Instant::now()
}

/// Ignores poisoning, because the state is always consistent. No thread waits for Python while it holds such a lock.
pub(crate) fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Notifies an event loop that tasks were woken.
///
/// Only the loop owns it, and it owns the tasks that wait. So they exist until they are woken or the loop is closed.
#[pyclass(frozen, weakref, module = "swim._swim")]
pub(crate) struct Notifier(Arc<Waiters>);

struct Waiters {
    all: Mutex<BTreeMap<u64, Waiter>>,
    next_id: AtomicU64,
    woken: Mutex<Vec<u64>>,
    /// When the event loop has last switched to another task, as far as known.
    slice_start: Mutex<Instant>,
    writer: UnixStream,
    reader: UnixStream,
}

impl Waiters {
    fn notify(&self) {
        let _bytes = (&self.writer).write(&[1]);
    }
}

enum Waiter {
    /// A future of asyncio for which a task waits. It is set when it is woken.
    Future(Py<PyAny>),
    Handler(Handler),
}

/// A task of a handler, which is cancelled when its request is.
struct Handler {
    task: Py<PyAny>,
    /// Kept, because dropping a future also unregisters its waker.
    cancelled: ForkGuard<Pin<Box<dyn std::future::Future<Output = ()> + Send>>>,
    handle: Arc<WaiterHandle>,
}

impl Handler {
    fn is_cancelled(&mut self) -> PyResult<bool> {
        let waker = Waker::from(Arc::clone(&self.handle));
        Ok(self.cancelled.get_mut()?.as_mut().poll(&mut Context::from_waker(&waker)).is_ready())
    }

    fn wait(self) -> PyResult<()> {
        Arc::clone(&self.handle).register(Waiter::Handler(self))
    }
}

#[pymethods]
impl Notifier {
    #[new]
    fn new() -> io::Result<Self> {
        let (writer, reader) = UnixStream::pair()?;
        writer.set_nonblocking(true)?;
        reader.set_nonblocking(true)?;
        let (all, next_id, woken) = Default::default();
        let waiters =
            Arc::new(Waiters { all, next_id, woken, slice_start: Mutex::new(now()), writer, reader });
        let mut notifiers = NOTIFIERS.lock();
        notifiers.retain(|notifier| notifier.strong_count() > 0);
        notifiers.push(Arc::downgrade(&waiters));
        Ok(Self(waiters))
    }

    /// Returns the socket that the event loop watches.
    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    /// Resumes the tasks that were woken, and logs the queued warnings.
    fn dispatch(&self, py: Python<'_>) {
        // Read before taking the list, so that a later wake is not lost.
        let _bytes = (&self.0.reader).read(&mut [0; 64]);
        let woken = mem::take(&mut *lock(&self.0.woken));
        for id in woken {
            let waiter = lock(&self.0.all).remove(&id);
            if let Some(Err(error)) = waiter.map(|waiter| waiter.wake(py)) {
                error.write_unraisable(py, None);
            }
        }
        if let Err(error) = log_warnings(py) {
            error.write_unraisable(py, None);
        }
    }
}

impl Waiter {
    fn wake(self, py: Python<'_>) -> PyResult<()> {
        match self {
            Self::Future(future) => {
                // It is already done if its task was cancelled.
                if !future.call_method0(py, &constants(py)?.done)?.is_truthy(py)? {
                    future.call_method1(py, &constants(py)?.set_result, (py.None(),))?;
                }
            }
            Self::Handler(mut handler) => {
                // Credit for the next part of a response wakes it, too.
                if !handler.is_cancelled()? {
                    return handler.wait();
                }
                // The future shares the request, which the task needs alone for its response.
                drop(handler.cancelled);
                handler.task.call_method0(py, "cancel")?;
            }
        }
        Ok(())
    }
}

/// An entry in the list of waiting tasks, and the waker for it.
pub(crate) struct WaiterHandle {
    waiters: Weak<Waiters>,
    id: u64,
}

impl WaiterHandle {
    fn register(&self, waiter: Waiter) -> PyResult<()> {
        let waiters = self.waiters.upgrade().ok_or_else(closed)?;
        let before = lock(&waiters.all).insert(self.id, waiter);
        drop(before); // without the lock, because it may run Python code
        Ok(())
    }

    /// Returns whether the task has to yield to others.
    fn must_yield(&self, is_resumed: bool) -> bool {
        let Some(waiters) = self.waiters.upgrade() else { return false };
        let mut slice_start = lock(&waiters.slice_start);
        if is_resumed {
            *slice_start = now();
            return false;
        }
        now() - *slice_start > TIME_SLICE
    }

    pub(crate) fn clear(&self) {
        let waiter = self.waiters.upgrade().and_then(|waiters| lock(&waiters.all).remove(&self.id));
        drop(waiter);
    }
}

impl Wake for WaiterHandle {
    fn wake(self: Arc<Self>) {
        let Some(waiters) = self.waiters.upgrade() else { return };
        let mut woken = lock(&waiters.woken);
        woken.push(self.id);
        if woken.len() == 1 {
            waiters.notify();
        }
    }
}

/// The event loop in which a member was started.
pub(crate) struct EventLoop {
    inner: Py<PyWeakrefReference>,
    waiters: Weak<Waiters>,
    /// Set once a blocked thread may wait for the member without this loop.
    is_detached: AtomicBool,
}

type Future = Pin<Box<dyn std::future::Future<Output = PyResult<Py<PyAny>>> + Send>>;

impl EventLoop {
    /// Returns the running event loop, which watches this notifier.
    pub(crate) fn running(py: Python<'_>, notifier: &Notifier) -> PyResult<Self> {
        let inner = PyWeakrefReference::new(&running_loop(py)?)?.unbind();
        Ok(Self { inner, waiters: Arc::downgrade(&notifier.0), is_detached: AtomicBool::new(false) })
    }

    pub(crate) fn detach(&self) {
        self.is_detached.store(true, Ordering::Relaxed);
    }

    /// Returns an object that a task of this event loop can await.
    pub(crate) fn wait<T>(
        &self,
        py: Python<'_>,
        future: impl std::future::Future<Output = PyResult<T>> + Send + 'static,
    ) -> PyResult<Awaitable>
    where
        T: for<'py> IntoPyObject<'py>,
    {
        if !blocking::is_running() && !self.is_running(py) {
            return Err(PyRuntimeError::new_err(
                "this member was started in another event loop: start one in this loop, or use \
                 asyncio.run_coroutine_threadsafe with the other loop",
            ));
        }
        let future: Future = Box::pin(async move {
            let value = future.await?;
            Python::attach(|py| value.into_py_any(py))
        });
        Ok(Awaitable {
            future: ForkGuard::new(Mutex::new(future)),
            handle: self.handle()?,
            is_resumed: false,
        })
    }

    fn is_running(&self, py: Python<'_>) -> bool {
        let inner = self.inner.bind(py).upgrade();
        inner.is_some_and(|inner| running_loop(py).is_ok_and(|running| running.is(&inner)))
    }

    /// Cancels a task of this event loop when `future` is ready, unless the handle is cleared first.
    pub(crate) fn cancel_when(
        &self,
        task: Py<PyAny>,
        future: impl std::future::Future<Output = ()> + Send + 'static,
    ) -> PyResult<Arc<WaiterHandle>> {
        let handle = self.handle()?;
        let cancelled = ForkGuard::new(Box::pin(future) as _);
        let mut handler = Handler { task, cancelled, handle: Arc::clone(&handle) };
        if handler.is_cancelled()? {
            // The event loop cancels it later, and a future must not be polled after it was ready.
            handler.cancelled = ForkGuard::new(Box::pin(std::future::ready(())));
            Arc::clone(&handle).wake();
        }
        handler.wait()?;
        Ok(handle)
    }

    fn handle(&self) -> PyResult<Arc<WaiterHandle>> {
        if blocking::is_running() && self.is_detached.load(Ordering::Relaxed) {
            // The thread has its own waker.
            return Ok(Arc::new(WaiterHandle { waiters: Weak::new(), id: 0 }));
        }
        let next_id = &self.waiters.upgrade().ok_or_else(closed)?.next_id;
        let id = next_id.fetch_add(1, Ordering::Relaxed);
        Ok(Arc::new(WaiterHandle { waiters: Weak::clone(&self.waiters), id }))
    }
}

fn running_loop(py: Python<'_>) -> PyResult<Bound<'_, PyAny>> {
    constants(py)?.get_running_loop.bind(py).call0()
}

fn closed() -> PyErr {
    PyRuntimeError::new_err(
        "the event loop of this member was closed: start another member in the current one",
    )
}

/// An awaitable Rust future. Cancelling the task drops it.
#[pyclass(module = "swim._swim")]
pub(crate) struct Awaitable {
    future: ForkGuard<Mutex<Future>>,
    handle: Arc<WaiterHandle>,
    /// Set after the first poll, when the event loop has run other tasks.
    is_resumed: bool,
}

#[pymethods]
impl Awaitable {
    fn __await__(this: Py<Self>) -> Py<Self> {
        this
    }

    fn __iter__(this: Py<Self>) -> Py<Self> {
        this
    }

    /// Returns a future of asyncio for which the task waits, or `None` to yield to other tasks. Ends with the value.
    fn __next__(&mut self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        let future = &mut self.future;
        if let Some(waker) = blocking::waker() {
            let future = future.get_mut()?.get_mut().unwrap_or_else(PoisonError::into_inner);
            return match future.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Ready(value) => Err(PyStopIteration::new_err((value?,))),
                Poll::Pending => Ok(py.None()),
            };
        }
        // Yield before the future is polled, so that a task that is cancelled meanwhile loses no value.
        let must_yield = self.handle.must_yield(self.is_resumed);
        self.is_resumed = true;
        if must_yield {
            return Ok(py.None());
        }
        let future = future.get_mut()?.get_mut().unwrap_or_else(PoisonError::into_inner);
        let waker = Waker::from(Arc::clone(&self.handle));
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(value) => Err(PyStopIteration::new_err((value?,))),
            Poll::Pending => {
                // If it is woken before `register`, nothing is lost: this thread resumes tasks only later.
                let future = running_loop(py)?.call_method0(&constants(py)?.create_future)?;
                self.handle.register(Waiter::Future(future.clone().unbind()))?;
                let yielded =
                    future.call_method0(&constants(py)?.r#await)?.call_method0(&constants(py)?.next)?;
                Ok(yielded.unbind())
            }
        }
    }

    /// Drops the future, and raises the exception of the task. A traceback may keep this object for much longer.
    #[pyo3(signature = (kind, value = None, _traceback = None))]
    fn throw<'py>(
        &mut self,
        kind: Bound<'py, PyAny>,
        value: Option<Bound<'py, PyAny>>,
        _traceback: Option<Bound<'py, PyAny>>,
    ) -> PyResult<()> {
        self.handle.clear();
        let cancelled =
            std::future::poll_fn(|_| Poll::Ready(Err(PyRuntimeError::new_err("it was cancelled"))));
        self.future = ForkGuard::new(Mutex::new(Box::pin(cancelled)));
        Err(PyErr::from_value(value.unwrap_or(kind)))
    }
}

impl Drop for Awaitable {
    fn drop(&mut self) {
        self.handle.clear();
    }
}

/// Maximum number of queued warnings. The oldest are dropped while no event loop runs.
const WARNINGS_MAX: usize = 1_000;

static WARNINGS: ProcessLocal<VecDeque<String>> = ProcessLocal::new(VecDeque::new());

/// Logs the queued warnings with `logging.getLogger("swim")`.
fn log_warnings(py: Python<'_>) -> PyResult<()> {
    let queue = mem::take(&mut *WARNINGS.lock());
    for text in queue {
        // Not earlier, because `dictConfig` disables the loggers that exist.
        let logger = constants(py)?.get_logger.bind(py).call1(("swim",))?;
        logger.call_method1("warning", ("%s", text))?;
    }
    Ok(())
}

/// Queues warnings of the Rust crates for Python's `logging`. They are often logged by the thread of a member, which
/// never waits for Python.
pub(crate) struct Warnings;

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::WARN
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::WARN)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = Text::default();
        event.record(&mut text);
        let mut queue = WARNINGS.lock();
        queue.push_back(text.message + &text.fields);
        if queue.len() > WARNINGS_MAX {
            queue.pop_front();
        }
        drop(queue);
        // Any event loop can log them.
        if let Some(waiters) = NOTIFIERS.lock().iter().find_map(Weak::upgrade) {
            waiters.notify();
        }
    }

    // Spans are ignored.
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// The message and the fields of a warning.
#[derive(Default)]
struct Text {
    message: String,
    fields: String,
}

impl Visit for Text {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let _infallible = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            // Programs may match the text of a warning.
            "member" => Ok(()),
            name => write!(self.fields, ", {name} {value:?}"),
        };
    }
}
