//! Lets an adapter wait for the leave that the drop of the last handle has begun, before the process exits.

use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;

use swim_core::Machine;

use crate::lock::Subject;
use crate::state::{Shared, State, Version};

/// A view of a machine that does not keep it running. Its futures are ready at once unless the machine leaves.
pub struct LastDrop<M: Machine>(pub(crate) Arc<Shared<M>>);

/// Returns 1 while a machine waits for something, and otherwise 0.
type Waits<M> = fn(&M) -> u64;

impl<M: Machine> LastDrop<M> {
    /// Waits until the requests in progress have ended or run out of time, and the leave waits for nothing else either.
    pub async fn drained(&self) {
        self.wait_while(|state| state.draining).await;
    }

    /// Waits until the messages and writes have arrived, or the leave has given them up.
    pub async fn delivered(&self) {
        self.wait_while(|state| state.delivering).await;
    }

    async fn wait_while(&self, select: fn(&State<M>) -> Option<Waits<M>>) {
        let Some(waiter) = self.0.lock_unless_forked().map(|state| state.watchers.register()) else { return };
        poll_fn(|cx| {
            let mut state = self.0.lock();
            let Some(current) =
                select(&state).filter(|waits| !state.has_ended() && waits(&state.machine) == 1)
            else {
                return Poll::Ready(());
            };
            state.deferred.drop_wakers(waiter.wait(Version { current, seen: 1 }, cx.waker()));
            Poll::Pending
        })
        .await;
    }

    /// Logs what has not arrived, because a panic is about to end the process.
    pub fn warn_of_panic(&self) {
        let Some(mut state) = self.0.lock_unless_forked().filter(|state| !state.has_ended()) else { return };
        let State { machine, name, panic_warning, deferred, .. } = &mut *state;
        deferred.warn(Subject::Member, name.as_ref(), panic_warning.and_then(|warning| warning(machine)));
    }
}

impl<M: Machine> fmt::Debug for LastDrop<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LastDrop").finish_non_exhaustive()
    }
}
