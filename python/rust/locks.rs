//! Locks with a fencing token.

use std::sync::{Arc, Mutex};

use adapter_std::talk::{LockConfig, LockError, Talk};
use pyo3::exceptions::{PyOSError, PyValueError};
use pyo3::prelude::*;
use swim_driver::{Handle, talk};

use crate::error::{exception, unanswered};
use crate::event_loop::{Awaitable, EventLoop, lock};
use crate::fork::ForkGuard;
use crate::member::duration;

/// The locks of a member.
#[pyclass(frozen, module = "swim._swim")]
pub(crate) struct Locks {
    locks: ForkGuard<talk::Locks>,
    event_loop: Arc<EventLoop>,
}

impl Locks {
    pub(crate) fn open(
        py: Python<'_>,
        handle: &Handle<Talk>,
        event_loop: &Arc<EventLoop>,
        config: LockConfig,
    ) -> PyResult<Self> {
        // It flushes the file.
        let locks = py.detach(|| handle.locks(config)).map_err(|error| lock_error(&error))?;
        Ok(Self { locks: ForkGuard::new(locks), event_loop: Arc::clone(event_loop) })
    }
}

#[pymethods]
impl Locks {
    fn lock(&self, py: Python<'_>, name: String, timeout: Option<f64>) -> PyResult<Awaitable> {
        let locks = self.locks.get()?.clone();
        let timeout = timeout.map(duration).transpose()?;
        let event_loop = Arc::clone(&self.event_loop);
        self.event_loop.wait(py, async move {
            let lease = match timeout {
                Some(timeout) => locks.lock_within(&name, timeout).await,
                None => locks.lock(&name).await,
            };
            let lease = lease.map_err(|error| lock_error(&error))?;
            Ok(Lease { token: lease.token(), lease: ForkGuard::new(Mutex::new(Some(lease))), event_loop })
        })
    }

    /// Returns the name of each lock, its holder with the token, and its waiters.
    fn list(&self, py: Python<'_>) -> PyResult<Awaitable> {
        let locks = self.locks.get()?.clone();
        self.event_loop.wait(py, async move {
            let listed = locks.list().await.map_err(|error| lock_error(&error))?;
            Ok(listed.into_iter().map(|lock| (lock.name, lock.holder, lock.waiters)).collect::<Vec<_>>())
        })
    }
}

/// A held lock. A forked process neither holds nor releases it.
#[pyclass(frozen, module = "swim._swim")]
pub(crate) struct Lease {
    #[pyo3(get)]
    token: u64,
    /// `None` after the release.
    lease: ForkGuard<Mutex<Option<talk::Lease>>>,
    event_loop: Arc<EventLoop>,
}

#[pymethods]
impl Lease {
    fn is_held(&self) -> bool {
        self.lease.get().is_ok_and(|lease| lock(lease).as_ref().is_some_and(talk::Lease::is_held))
    }

    fn lost(&self, py: Python<'_>) -> PyResult<Awaitable> {
        let lost = lock(self.lease.get()?).as_ref().map(talk::Lease::lost);
        self.event_loop.wait(py, async move {
            if let Some(lost) = lost {
                lost.await;
            }
            Ok(None::<bool>)
        })
    }

    fn release(&self) {
        let lease = self.lease.get().ok().and_then(|lease| lock(lease).take());
        drop(lease);
    }
}

fn lock_error(error: &LockError) -> PyErr {
    let text = error.to_string();
    match error {
        LockError::Held { by } => exception("TimedOut", &text, false, vec![("held_by", by)]),
        LockError::NoMajority { .. } => exception("TimedOut", &text, false, Vec::new()),
        LockError::Leaving => unanswered(&text),
        LockError::File { .. } => PyOSError::new_err(text),
        _ => PyValueError::new_err(text),
    }
}
