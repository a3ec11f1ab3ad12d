//! The adapter that runs the node.

use std::future::pending;
use std::io;
use std::thread;
use std::time::Duration;

use adapter_std::machine::{Limits, Membership, Options, Sockets};
use clap::ValueEnum;
use smol::Timer;
use smol::future::{FutureExt, block_on};
use swim_core::{Addr, Instant, Machine as _, Member, Name, Node};
use swim_driver::internal::{Routes, StateFile, SystemRoutes};
use swim_talk::Talk;
use tokio::runtime;

use crate::sync::Mutex;

pub(crate) use swim_driver::internal::is_own;

/// Number of members that are read while the node is locked.
const CHUNK: usize = 256;
/// Lateness of a driver that counts as a hang. Other members are about to declare the node dead by then.
const STALLED_AFTER: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Adapter {
    /// A thread for each node
    Std,
    /// Tasks of tokio
    Tokio,
    /// Tasks of smol
    Smol,
}

/// Handle of a running node. It has the same type for all adapters.
pub(crate) type Handle<M = Talk> = adapter_smol::Handle<M>;
pub(crate) type Events<M = Talk> = adapter_smol::Events<M>;

/// Access to a running node, so that the simulation can run the code of commands and reloads without a driver.
pub(crate) trait NodeAccess {
    fn now(&self) -> Instant;
    fn with<R>(&self, call: impl FnOnce(&mut Talk, Instant) -> R) -> R;
    fn with_node<R>(&self, call: impl FnOnce(&Node) -> R) -> R;
    /// Blocks until the state is on the disk, if the node has a state file.
    fn save_state(&self);
}

impl NodeAccess for Handle {
    fn now(&self) -> Instant {
        Handle::now(self)
    }

    fn with<R>(&self, call: impl FnOnce(&mut Talk, Instant) -> R) -> R {
        Handle::with(self, call)
    }

    fn with_node<R>(&self, call: impl FnOnce(&Node) -> R) -> R {
        Handle::with_node(self, call)
    }

    fn save_state(&self) {
        StateFile::save_now(self);
    }
}

impl Adapter {
    pub(crate) fn spawn<M>(self, member: M, sockets: Sockets) -> io::Result<(Handle<M>, Events<M>)>
    where
        M: Membership + Send + 'static,
    {
        let options = Options { limits: Limits::for_links(), ..Options::default() };
        match self {
            Self::Std => adapter_std::machine::spawn_for_tasks(member, sockets, options),
            Self::Smol => Ok(adapter_smol::machine::spawn_with(member, sockets, options)),
            Self::Tokio => {
                let runtime = tokio_runtime()?;
                let _guard = runtime.enter();
                Ok(adapter_tokio::machine::spawn_with(member, sockets, options))
            }
        }
    }
}

/// Returns the runtime that all nodes on tokio share, and starts it for the first one.
fn tokio_runtime() -> io::Result<runtime::Handle> {
    static RUNTIME: Mutex<Option<runtime::Handle>> = Mutex::new(None);
    let mut running = RUNTIME.lock();
    if let Some(handle) = &*running {
        return Ok(handle.clone());
    }
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    thread::Builder::new().name("swim-tokio".into()).spawn(move || runtime.block_on(pending::<()>()))?;
    Ok(running.insert(handle).clone())
}

/// Leaves the cluster and ends the node. Open requests and queued messages get `timeout`.
pub(crate) fn leave<M: Membership>(handle: &Handle<M>, timeout: Duration) {
    // The announcement follows them, and needs its own time.
    let limit = timeout + handle.with_node(|node| node.config().leave_timeout);
    let late = async {
        Timer::after(limit).await;
        false
    };
    block_on(swim_driver::internal::leave_by_deadline(handle, timeout).or(late));
    block_on(handle.shutdown());
}

/// Whether the driver of a node hangs. The node then neither probes nor responds, although commands still read its state.
pub(crate) fn is_stalled(handle: &Handle) -> bool {
    let now = handle.now();
    handle.with_node(|node| is_overdue(node, now))
}

/// A running node always has a deadline, which each turn of its driver moves on.
fn is_overdue(node: &Node, now: Instant) -> bool {
    node.poll_timeout().is_some_and(|deadline| now.since(deadline) > STALLED_AFTER)
}

/// Returns the name of a node.
pub(crate) fn own_name<M: Membership>(handle: &Handle<M>) -> Name {
    handle.with_node(|node| node.local().name().clone())
}

/// Maps these members with `read`. Locks the node for a few hundred of them at a time, because a large cluster takes a
/// while.
pub(crate) fn read_members<T>(
    handle: &Handle,
    names: &[Name],
    read: impl Fn(&Node, &Member<'_>) -> Option<T>,
) -> Vec<T> {
    let chunks = names.chunks(CHUNK).flat_map(|names| {
        handle.with_node(|node| {
            let members = names.iter().filter_map(|name| node.member(name.as_str()));
            members.filter_map(|member| read(node, &member)).collect::<Vec<_>>()
        })
    });
    chunks.collect()
}

/// Whether this host can send to an address.
pub(crate) fn has_route(to: &Addr) -> bool {
    to.as_ip().is_none_or(|to| SystemRoutes.source_to(to.ip().to_canonical()).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_overdue_from_when_its_driver_hangs_until_its_next_turn() {
        let mut node = crate::registers::idle_node().expect("a node");
        assert!(!is_overdue(&node, Instant::ZERO + STALLED_AFTER));
        let later = Instant::ZERO + 4 * STALLED_AFTER;
        node.set(later, "role", b"web").expect("there is room");
        assert!(is_overdue(&node, later), "a command is not a turn");
        node.handle_timeout(later);
        assert!(!is_overdue(&node, later));
    }
}
