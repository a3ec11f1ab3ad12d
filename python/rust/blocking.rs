//! Runs coroutines without an event loop: the calling thread blocks while they wait.

use std::cell::{Cell, RefCell};
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use pyo3::exceptions::{PyStopIteration, PyTimeoutError};
use pyo3::prelude::*;

use crate::constants::constants;

thread_local! {
    /// Set while this thread runs a coroutine in [`run`].
    static RUNNING: Cell<bool> = const { Cell::new(false) };
    /// Reused for all calls, because creating its sockets takes longer than receiving a message.
    static PARKER: RefCell<Option<Arc<Parker>>> = const { RefCell::new(None) };
}

/// Blocks a thread until a future is woken, in a system call that signals interrupt, so that Ctrl-C works.
struct Parker {
    is_woken: AtomicBool,
    writer: UnixStream,
    reader: UnixStream,
    /// Whether the socket has a read timeout. Changing it takes a system call.
    has_timeout: AtomicBool,
    /// Id of the process. A forked process shares the sockets of its parent, and needs its own.
    process: u32,
}

impl Wake for Parker {
    fn wake(self: Arc<Self>) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            let _already_readable = (&self.writer).write(&[1]);
        }
    }
}

impl Parker {
    fn of_this_thread() -> PyResult<Arc<Self>> {
        let known = PARKER.with_borrow(Clone::clone);
        if let Some(parker) = known.filter(|parker| parker.process == std::process::id()) {
            return Ok(parker);
        }
        let (writer, reader) = UnixStream::pair()?;
        writer.set_nonblocking(true)?;
        let (is_woken, has_timeout) = Default::default();
        let parker = Arc::new(Self { is_woken, writer, reader, has_timeout, process: std::process::id() });
        PARKER.set(Some(Arc::clone(&parker)));
        Ok(parker)
    }

    /// Lets other threads run until it is woken, and then runs the handlers of signals. Returns `false` at the deadline.
    fn park_until(&self, py: Python<'_>, deadline: Option<Instant>) -> PyResult<bool> {
        let left = deadline.map(|deadline| deadline.saturating_duration_since(now()));
        if left.is_some_and(|left| left.is_zero()) || !py.detach(|| self.park(left))? {
            return Ok(false);
        }
        py.check_signals()?;
        Ok(true)
    }

    /// Blocks until it is woken or a signal arrives. Returns `false` after a timeout.
    fn park(&self, time: Option<Duration>) -> PyResult<bool> {
        if self.has_timeout.swap(time.is_some(), Ordering::Relaxed) || time.is_some() {
            self.reader.set_read_timeout(time)?;
        }
        match (&self.reader).read(&mut [0; 8]) {
            Ok(_) => self.is_woken.store(false, Ordering::Release),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                return Ok(false);
            }
            Err(error) => return Err(error.into()),
        }
        Ok(true)
    }
}

/// Returns whether this thread runs a coroutine in [`run`].
pub(crate) fn is_running() -> bool {
    RUNNING.get()
}

/// Returns a waker for this thread, if it runs a coroutine in [`run`].
pub(crate) fn waker() -> Option<Waker> {
    let parker = PARKER.with_borrow(Clone::clone).filter(|_| is_running())?;
    Some(Waker::from(parker))
}

#[allow(clippy::disallowed_methods, reason = "this measures the time of a thread, not of a machine")]
fn now() -> Instant {
    Instant::now()
}

/// Blocks this thread until a future is ready, even if it runs an event loop. Returns `None` after the timeout.
pub(crate) fn wait<T>(
    py: Python<'_>,
    future: impl Future<Output = T>,
    timeout: Duration,
) -> PyResult<Option<T>> {
    let parker = Parker::of_this_thread()?;
    let (mut future, waker, deadline) = (pin!(future), Waker::from(Arc::clone(&parker)), now() + timeout);
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Ok(Some(value));
        }
        if !parker.park_until(py, Some(deadline))? {
            return Ok(None);
        }
    }
}

/// Runs a coroutine in this thread, for at most `timeout` seconds. It can await only objects of this module.
#[pyfunction]
#[pyo3(signature = (coroutine, timeout=None))]
pub(crate) fn run(py: Python<'_>, coroutine: &Bound<'_, PyAny>, timeout: Option<f64>) -> PyResult<Py<PyAny>> {
    let result = run_until(py, coroutine, timeout);
    if result.is_err() {
        coroutine.call_method0("close")?;
    }
    result
}

fn run_until(py: Python<'_>, coroutine: &Bound<'_, PyAny>, timeout: Option<f64>) -> PyResult<Py<PyAny>> {
    let parker = Parker::of_this_thread()?;
    let timeout =
        timeout.map(|seconds| Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX));
    let deadline = timeout.and_then(|timeout| now().checked_add(timeout));
    loop {
        let was_running = RUNNING.replace(true);
        let step = coroutine.call_method1(&constants(py)?.send, (py.None(),));
        RUNNING.set(was_running);
        match step {
            Ok(_yielded) => {}
            Err(error) if error.is_instance_of::<PyStopIteration>(py) => {
                return Ok(error.value(py).getattr(&constants(py)?.value)?.unbind());
            }
            Err(error) => return Err(error),
        }
        if !parker.park_until(py, deadline)? {
            return Err(PyTimeoutError::new_err(()));
        }
    }
}
