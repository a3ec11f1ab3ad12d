//! Keeps a forked process from using the members of its parent, and from holding their sockets and state files.

use std::cell::Cell;
use std::mem;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use adapter_std::talk::Talk;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use swim_driver::{Handle, WeakHandle};

use crate::event_loop::lock;

/// Number of forks between the first process and this one.
static FORKS: AtomicU32 = AtomicU32::new(0);
/// Locked only with the GIL, so it is free at a fork.
static MEMBERS: Mutex<Vec<ForkGuard<WeakHandle<Talk>>>> = Mutex::new(Vec::new());

thread_local! {
    /// The sockets of all members while this thread forks. They stay open, so their descriptors are not reused.
    static SOCKETS: Cell<Vec<Arc<dyn AsFd + Send + Sync>>> = const { Cell::new(Vec::new()) };
}

/// Registers a member whose sockets a forked process closes.
pub(crate) fn register_member(handle: &Handle<Talk>) {
    let mut members = lock(&MEMBERS);
    members.retain(|member| member.get().is_ok_and(|member| member.upgrade().is_some()));
    members.push(ForkGuard::new(handle.downgrade()));
}

/// Collects the sockets. The child cannot, because the thread of a member may hold its lock at the fork.
#[pyfunction]
pub(crate) fn before_fork() {
    let members = lock(&MEMBERS);
    let handles = members.iter().filter_map(|member| member.get().ok()?.upgrade());
    SOCKETS.set(handles.flat_map(|handle| handle.socket_fds()).collect());
}

#[pyfunction]
pub(crate) fn after_fork_in_parent() {
    SOCKETS.take();
}

/// Returns the descriptors that the child has to close.
#[pyfunction]
pub(crate) fn after_fork_in_child() -> Vec<RawFd> {
    for handle in lock(&MEMBERS).iter().filter_map(|member| member.get().ok()?.upgrade()) {
        swim_driver::internal::release_inherited_state_file(&handle);
    }
    FORKS.fetch_add(1, Ordering::Relaxed);
    // Leaked, so that no socket closes its descriptor a second time.
    SOCKETS.take().leak().iter().map(|socket| socket.as_fd().as_raw_fd()).collect()
}

/// A static mutex of which a forked process has a new one, because the thread of a member may hold it at the fork.
pub(crate) struct ProcessLocal<T> {
    value: Mutex<T>,
    /// The one for a process with one more fork.
    of_child: OnceLock<Box<Self>>,
}

impl<T: Default> ProcessLocal<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self { value: Mutex::new(value), of_child: OnceLock::new() }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        let mut own = self;
        for _ in 0..FORKS.load(Ordering::Relaxed) {
            own = own.of_child.get_or_init(|| Box::new(Self::new(T::default())));
        }
        lock(&own.value)
    }
}

/// Keeps an object of a running member from being used in a forked process.
///
/// That process has a copy of it, but not the thread of the member, and a lock that the thread held is never
/// released. So the copy must not be used, and not even dropped.
pub(crate) struct ForkGuard<T> {
    forks: u32,
    /// `None` only while it is dropped.
    value: Option<T>,
}

impl<T> ForkGuard<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { forks: FORKS.load(Ordering::Relaxed), value: Some(value) }
    }

    pub(crate) fn get(&self) -> PyResult<&T> {
        self.value.as_ref().filter(|_| self.is_same_process()).ok_or_else(forked)
    }

    pub(crate) fn get_mut(&mut self) -> PyResult<&mut T> {
        let is_same_process = self.is_same_process();
        self.value.as_mut().filter(|_| is_same_process).ok_or_else(forked)
    }

    fn is_same_process(&self) -> bool {
        self.forks == FORKS.load(Ordering::Relaxed)
    }
}

impl<T> Drop for ForkGuard<T> {
    fn drop(&mut self) {
        if !self.is_same_process() {
            mem::forget(self.value.take());
        }
    }
}

fn forked() -> PyErr {
    PyRuntimeError::new_err(
        "this process was forked after the member was started, and cannot use it: start another member here, with another \
         name",
    )
}
