//! Starts machines, each on its own thread.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use rustix::event::PollFlags;
use rustix::fd::AsFd;
use socket2::Socket;
use swim_core::{Keyring, Machine};
use swim_driver::{Driving, Interest, Options, Sockets, Source, Turn};

use crate::handle::{Events, Handle};
use crate::wait::SocketWaiter;

/// Configures a member. [`member`] creates it, and [`spawn`](swim_driver::Builder::spawn) starts the member.
pub type Builder = swim_driver::Builder<(Handle, Events)>;

/// Configures a member of `cluster`. Its `name` must be unique. All members share the key of the cluster.
///
/// `keys` is a [`Key`](crate::Key) or a [`Keyring`]. With [`Keyring::plain`], anyone who can send to a member can forge
/// messages.
pub fn member(cluster: &str, name: &str, keys: impl Into<Keyring>) -> Builder {
    Builder::new(cluster, name, keys, |handle, events, driving| run(handle, events, driving, true))
}

/// Runs `machine` on `sockets` with the default [`Options`].
///
/// Its clock starts now, at [`Instant::ZERO`](swim_core::Instant::ZERO), so create the machine with that time.
///
/// # Errors
///
/// If no thread or file descriptor is available.
pub fn spawn<M>(machine: M, sockets: Sockets) -> io::Result<(Handle<M>, Events<M>)>
where
    M: Machine<Event: Send> + Send + 'static,
{
    spawn_with(machine, sockets, Options::default())
}

/// Like [`spawn`], with other [`Options`].
///
/// # Errors
///
/// See [`spawn`].
pub fn spawn_with<M>(machine: M, sockets: Sockets, options: Options<M>) -> io::Result<(Handle<M>, Events<M>)>
where
    M: Machine<Event: Send> + Send + 'static,
{
    let leaves = options.farewell.is_some();
    let (handle, events, driving) = swim_driver::start(machine, sockets, options);
    run(handle, events, driving, leaves)
}

/// Like [`spawn_with`], but returns the asynchronous handle and events of the other adapters. They can be used in any
/// runtime, because the machine has its own thread.
///
/// # Errors
///
/// See [`spawn`].
pub fn spawn_for_tasks<M>(
    machine: M,
    sockets: Sockets,
    options: Options<M>,
) -> io::Result<(swim_driver::Handle<M>, swim_driver::Events<M>)>
where
    M: Machine<Event: Send> + Send + 'static,
{
    let (handle, events, driving) = swim_driver::start(machine, sockets, options);
    drive(driving)?;
    Ok((handle, events))
}

/// Drives a machine on a new thread. `leaves` is set if the machine ends by itself after its last handle was dropped.
pub(crate) fn run<M>(
    handle: swim_driver::Handle<M>,
    events: swim_driver::Events<M>,
    driving: Driving<M>,
    leaves: bool,
) -> io::Result<(Handle<M>, Events<M>)>
where
    M: Machine<Event: Send> + Send + 'static,
{
    let thread = drive(driving)?;
    Ok((Handle::new(handle, thread, leaves), Events(events)))
}

/// Starts the thread of a machine.
pub(crate) fn drive<M>(driving: Driving<M>) -> io::Result<JoinHandle<()>>
where
    M: Machine<Event: Send> + Send + 'static,
{
    let waiter = SocketWaiter::new()?;
    swim_driver::internal::prepare_thread(&driving);
    thread::Builder::new().name("swim-driver".into()).spawn(move || repeat_turns(driving, waiter))
}

/// Repeats the five steps until the machine has ended. The last lines are the order of its shutdown.
fn repeat_turns<M: Machine>(driving: Driving<M>, waiter: SocketWaiter) {
    let mut sockets: Vec<WatchedSocket> = Vec::new();
    while let Some(mut turn) = driving.turn(waiter.waker()) {
        for WatchedSocket { source, ready, .. } in &sockets {
            if ready.read {
                let _ = turn.read(*source);
            }
            if ready.write {
                let _ = turn.write(*source);
            }
        }
        let Some(deadline) = turn.settle() else { break };
        sockets.clear();
        sockets.extend(turn.sources().filter_map(|(source, socket)| watch(&turn, source, socket)));
        drop(turn);
        let polled = sockets.iter().map(|watched| (watched.socket.as_fd(), watched.flags()));
        let ready = waiter.wait(deadline, driving.clock(), polled);
        sockets.iter_mut().zip(ready).for_each(|(watched, ready)| watched.set_ready(ready));
    }
    // A panic drops these variables in the same order.
    drop(sockets);
    drop(waiter);
    drop(driving); // notifies the threads that wait until all descriptors are closed
}

/// A socket to wait for, and its readiness.
struct WatchedSocket {
    source: Source,
    socket: Arc<Socket>,
    interest: Interest,
    ready: Interest,
}

/// Returns `None` if there is nothing to wait for. `poll` would still report errors of the socket, again and again.
fn watch<M: Machine>(turn: &Turn<'_, M>, source: Source, socket: &Arc<Socket>) -> Option<WatchedSocket> {
    let interest = turn.interest(source);
    let ready = Interest { read: false, write: false };
    (interest != ready).then(|| WatchedSocket { source, socket: Arc::clone(socket), interest, ready })
}

impl WatchedSocket {
    fn flags(&self) -> PollFlags {
        let read = if self.interest.read { PollFlags::IN } else { PollFlags::empty() };
        let write = if self.interest.write { PollFlags::OUT } else { PollFlags::empty() };
        read | write
    }

    fn set_ready(&mut self, ready: PollFlags) {
        // An error is returned by the next read or write. On Windows, a flag has several bits, and only one of them is
        // set.
        let has_failed = ready.intersects(PollFlags::ERR | PollFlags::HUP | PollFlags::NVAL);
        self.ready = Interest {
            read: self.interest.read && (has_failed || ready.intersects(PollFlags::IN)),
            write: self.interest.write && (has_failed || ready.intersects(PollFlags::OUT)),
        };
    }
}
