//! Lets tasks of asyncio read Rust streams.

use std::future::poll_fn;
use std::mem;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use futures_core::Stream;
use pyo3::IntoPyObjectExt as _;
use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;

use crate::event_loop::{Awaitable, EventLoop, lock};
use crate::fork::ForkGuard;

/// A stream of events, members, messages, requests or responses. Only one task at a time can read it. Dropping it ends
/// it.
#[pyclass(frozen, module = "swim._swim")]
pub(crate) struct Source {
    event_loop: Arc<EventLoop>,
    slot: Arc<Mutex<Slot>>,
}

/// The stream, unless a task is reading it.
enum Slot {
    Idle(ForkGuard<Items>),
    /// A task is reading it, and is woken if it is closed.
    Reading(Option<Waker>),
    Closed,
}

type Items = Pin<Box<dyn Stream<Item = PyResult<Py<PyAny>>> + Send>>;

#[pymethods]
impl Source {
    /// Returns the next item, or `None` after the last one.
    fn next(&self, py: Python<'_>) -> PyResult<Awaitable> {
        let mut slot = lock(&self.slot);
        let items = match mem::replace(&mut *slot, Slot::Reading(None)) {
            Slot::Idle(items) => Some(items),
            reading @ Slot::Reading(_) => {
                *slot = reading;
                return Err(PyRuntimeError::new_err(
                    "another task already waits for the next item: read it in one task, or open one for each task",
                ));
            }
            Slot::Closed => {
                *slot = Slot::Closed;
                None
            }
        };
        drop(slot);
        let mut reader = Reader { slot: Arc::clone(&self.slot), items };
        self.event_loop.wait(py, async move { poll_fn(|cx| reader.poll_next(cx)).await.transpose() })
    }

    /// Ends the stream.
    fn close(&self) {
        let before = mem::replace(&mut *lock(&self.slot), Slot::Closed);
        if let Slot::Reading(Some(reader)) = before {
            reader.wake();
        }
    }
}

impl Source {
    /// Converts the items of `stream`. Skips those for which `convert` returns `None`.
    pub(crate) fn new<S, T>(
        event_loop: &Arc<EventLoop>,
        stream: S,
        convert: impl FnMut(S::Item) -> Option<T> + Send + Unpin + 'static,
    ) -> Self
    where
        S: Stream + Send + Unpin + 'static,
        T: for<'py> IntoPyObject<'py>,
    {
        let items: Items = Box::pin(Converted { stream, convert });
        Self {
            event_loop: Arc::clone(event_loop),
            slot: Arc::new(Mutex::new(Slot::Idle(ForkGuard::new(items)))),
        }
    }
}

/// Holds the stream while a task waits for the next item. Dropping it returns the stream.
struct Reader {
    slot: Arc<Mutex<Slot>>,
    items: Option<ForkGuard<Items>>,
}

impl Reader {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<PyResult<Py<PyAny>>>> {
        match &mut *lock(&self.slot) {
            Slot::Reading(waker) => *waker = Some(cx.waker().clone()),
            _ => return Poll::Ready(None),
        }
        match self.items.as_mut().map(ForkGuard::get_mut) {
            Some(Ok(items)) => items.as_mut().poll_next(cx),
            Some(Err(error)) => Poll::Ready(Some(Err(error))),
            None => Poll::Ready(None),
        }
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        let Some(items) = self.items.take() else { return };
        let mut slot = lock(&self.slot);
        if let Slot::Reading(_) = *slot {
            *slot = Slot::Idle(items);
        }
    }
}

struct Converted<S, C> {
    stream: S,
    convert: C,
}

impl<S, T, C> Stream for Converted<S, C>
where
    S: Stream + Unpin,
    T: for<'py> IntoPyObject<'py>,
    C: FnMut(S::Item) -> Option<T> + Unpin,
{
    type Item = PyResult<Py<PyAny>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            match Pin::new(&mut self.stream).poll_next(cx) {
                Poll::Ready(Some(item)) => {
                    if let Some(item) = (self.convert)(item) {
                        return Poll::Ready(Some(Python::attach(|py| item.into_py_any(py))));
                    }
                }
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}
