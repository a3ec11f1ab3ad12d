//! A server: the state shared with its handlers, its handle, and the driver that receives for all clients.

use std::error::Error;
use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
#[cfg(target_os = "linux")]
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use rustix::fd::{AsFd, BorrowedFd};
use socket2::Socket;
use swim_core::{Addr, Instant};
use tracing::warn;

use super::clients::{Arrival, ClientId, Clients, Pushed};
use super::datagram::{Received, Receiver, allow_long_datagrams};
use super::peer::{Peer, attend};
#[cfg(target_os = "linux")]
use super::send_buffer::SendBuffer;
use super::{Options, Stats, Unnamed};
use crate::budget::Budget;
use crate::clock::Clock;
use crate::io::Progress;
use crate::lock::{DeferredWakes, Guard, Lock, Locked, Waiters};
use crate::reactor::{Alarm, Reactor, Watched};
use crate::sockets::{BindError, bind_datagrams};
use crate::system::{self, SocketFile};

/// Datagrams received before other tasks get their turn.
const DATAGRAMS_AT_ONCE: usize = 32;
/// Maximum time for which a datagram waits for room in its queue. No client is served meanwhile.
const HOLD_TIME: Duration = Duration::from_secs(1);

/// Binds a server, which then has to be driven. Datagrams that arrive in the meantime are queued by the system.
///
/// The path of a Unix socket should be absolute. A file that a dead process left there is replaced, and the file is
/// removed when the server ends.
///
/// Over UDP, use the address that clients send to. A server at `0.0.0.0` or `[::]` responds from the address that the
/// system chooses, and clients ignore responses from another address.
pub fn listen(addr: &Addr, options: Options) -> Result<(Server, Serving), BindError> {
    options.check().map_err(BindError::Options)?;
    let (socket, file, local_addr) = bind_datagrams(addr, options.mode)?;
    allow_long_datagrams(&socket);
    if options.credentials && local_addr.as_ip().is_none() {
        system::enable_credentials(&socket)
            .map_err(|error| BindError::Datagrams { addr: addr.clone(), error: error.into() })?;
    }
    let socket = Arc::new(socket);
    let state = ServerState {
        clients: Clients::default(),
        held: None,
        stats: Stats::default(),
        phase: ServerPhase::Running {
            socket: Arc::clone(&socket),
            driver: None,
            sleeps_until: Instant::ZERO,
        },
        end_waiters: Waiters::default(),
        deferred: DeferredWakes::default(),
    };
    let shared = Arc::new(SharedServer {
        state: Lock::new(state),
        clock: Clock::start(),
        budget: Budget::default(),
        #[cfg(target_os = "linux")]
        send_buffer: local_addr.as_ip().is_none().then(|| Mutex::new(SendBuffer::new(&socket))),
        local_addr,
        options,
    });
    let receiver = Receiver::new(&options);
    let serving = Serving { _file: file, socket, receiver, end: ServerEnd(Arc::clone(&shared)) };
    Ok((Server(shared), serving))
}

/// A running server. Dropping it ends the server without waiting for its handlers.
pub struct Server(Arc<SharedServer>);

impl Server {
    /// Returns the address of the socket, also after it was closed.
    #[must_use]
    pub fn local_addr(&self) -> &Addr {
        &self.0.local_addr
    }

    /// Returns the counters.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.0.lock().stats
    }

    /// Calls `f` with the socket, to read and set its options. Returns `None` after the end.
    pub fn with_socket<R>(&self, f: impl FnOnce(BorrowedFd<'_>) -> R) -> Option<R> {
        self.0.socket().map(|socket| f(socket.as_fd()))
    }

    /// Returns whether the server has ended, because it was shut down or its socket broke.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        !self.0.lock().is_running()
    }

    /// Ends the server. Its handlers get the error `Closed` when they receive or send, and queued datagrams are
    /// dropped.
    pub fn abort(&self) {
        // Handlers are not cancelled, because a thread cannot be.
        self.0.lock().end();
    }

    /// Ends the server and waits until its handlers have returned and all descriptors are closed. Has no effect after
    /// the end.
    pub async fn shutdown(&self) {
        self.abort();
        self.closed().await;
    }

    /// Waits until the server has ended, its handlers have returned, and all descriptors are closed.
    pub async fn closed(&self) {
        let waiter = self.0.lock().end_waiters.register();
        poll_fn(|cx| {
            let mut state = self.0.lock();
            if state.is_finished() {
                return Poll::Ready(());
            }
            state.deferred.drop_wakers(waiter.wait((), cx.waker()));
            Poll::Pending
        })
        .await;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.abort();
    }
}

/// Held by the task or thread that drives a server. An adapter has to close its own descriptors before it drops this.
pub struct Serving {
    // Dropped first, so that the file is removed while the socket is open, and no other process takes it over.
    _file: Option<SocketFile>,
    socket: Arc<Socket>,
    receiver: Receiver,
    // Dropped last: it notifies the tasks that wait until all descriptors are closed.
    end: ServerEnd,
}

struct ServerEnd(Arc<SharedServer>);

impl Serving {
    /// Returns the socket. The adapter waits until it is readable.
    #[must_use]
    pub fn socket(&self) -> &Arc<Socket> {
        &self.socket
    }

    /// Returns the clock of the deadlines.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.end.0.clock
    }

    /// Returns whether a queue is full, so that nothing is received. The adapter does not wait for the socket then.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.end.0.lock().held.is_some()
    }

    /// Receives datagrams, up to a limit, and queues them for the handlers of their senders.
    pub fn receive(&mut self) -> Progress {
        for _ in 0..DATAGRAMS_AT_ONCE {
            if self.is_paused() {
                break;
            }
            let received = self.receiver.receive(&self.socket);
            if !self.end.0.handle_received(received) {
                return Progress::Drained;
            }
        }
        Progress::More
    }

    /// Returns the next client for which a handler has to be started.
    #[must_use]
    pub fn next_peer(&self) -> Option<Peer> {
        let client = self.end.0.lock().clients.start_next()?;
        Some(Peer::new(&self.end.0, client))
    }

    /// Wakes the handlers whose timeouts have expired, and ends a [pause](Self::is_paused). Returns when the next turn is
    /// due, or `None` if the server has ended. `waker` is woken if it is due earlier.
    #[must_use]
    pub fn settle(&self, waker: &Waker) -> Option<Instant> {
        const NEVER: Instant = Instant::from_nanos(u64::MAX);
        let now = self.end.0.clock.now();
        let has_resumed = self.end.0.release_held(now);
        let mut state = self.end.0.lock();
        let ServerState { clients, held, phase, deferred, .. } = &mut *state;
        clients.expire(now, deferred);
        let deadline = match held {
            _ if has_resumed || clients.has_due() => now,
            // A handler has made room since the attempt above.
            Some(held) if !clients.should_wait(&held.client, &held.arrival, &self.end.0.options) => now,
            Some(held) => clients.next_deadline().unwrap_or(NEVER).min(held.until),
            None => clients.next_deadline().unwrap_or(NEVER),
        };
        let ServerPhase::Running { driver, sleeps_until, .. } = phase else { return None };
        *sleeps_until = deadline;
        deferred.store_waker(driver, waker);
        Some(deadline)
    }

    /// Ends the server, because the adapter cannot wait for the socket.
    pub fn fail(&self) {
        let _ = self.end.0.handle_received(Received::Broken);
    }
}

impl Drop for ServerEnd {
    fn drop(&mut self) {
        self.0.lock().close();
    }
}

/// Shared by the server, its driver and its handlers.
pub(super) struct SharedServer {
    state: Lock<ServerState>,
    pub(super) clock: Clock,
    pub(super) budget: Budget,
    /// Set for a Unix socket.
    #[cfg(target_os = "linux")]
    pub(super) send_buffer: Option<Mutex<SendBuffer>>,
    pub(super) local_addr: Addr,
    options: Options,
}

pub(super) struct ServerState {
    pub(super) clients: Clients,
    held: Option<Held>,
    pub(super) stats: Stats,
    phase: ServerPhase,
    /// Tasks that wait until the server is finished.
    end_waiters: Waiters<()>,
    pub(super) deferred: DeferredWakes,
}

/// A datagram from a Unix socket that waits for room. Later ones stay in the socket, which makes their senders wait.
struct Held {
    client: ClientId,
    arrival: Arrival,
    until: Instant,
}

enum ServerPhase {
    Running {
        socket: Arc<Socket>,
        /// Wakes the driver. `None` after that, until its next turn.
        driver: Option<Waker>,
        /// When the driver wakes by itself. Zero while it runs.
        sleeps_until: Instant,
    },
    /// Nothing is received or sent any more, and the handlers were woken.
    Ended,
    /// The driver has closed its descriptors.
    Closed,
}

impl SharedServer {
    pub(super) fn lock(&self) -> Guard<'_, ServerState> {
        self.state.lock()
    }

    /// Returns `None` after the end.
    pub(super) fn socket(&self) -> Option<Arc<Socket>> {
        match &self.lock().phase {
            ServerPhase::Running { socket, .. } => Some(Arc::clone(socket)),
            ServerPhase::Ended | ServerPhase::Closed => None,
        }
    }

    /// Queues the datagram that waits, or drops it if its time is over. Returns whether it has done either.
    fn release_held(&self, now: Instant) -> bool {
        let mut state = self.lock();
        let Some(held) = &state.held else { return false };
        let is_full = state.clients.should_wait(&held.client, &held.arrival, &self.options);
        let Some(Held { client, arrival, .. }) = state.held.take_if(|held| !is_full || held.until <= now)
        else {
            return false;
        };
        if is_full {
            state.clients.mark_stalled(&client);
        }
        state.push(client.clone(), arrival, &self.options);
        drop(state);
        if is_full {
            warn!(server = ?self.local_addr, ?client, "dropping datagrams: their queue has been full for {HOLD_TIME:?}");
        }
        true
    }

    /// Returns whether there may be more to receive.
    fn handle_received(&self, received: Received) -> bool {
        let mut state = self.lock();
        if !state.is_running() {
            return false;
        }
        match received {
            Received::Datagram { from, datagram, descriptors_cut } => {
                state.stats.received += 1;
                state.stats.descriptors_cut += u64::from(descriptors_cut);
                let needs_warning = from.is_none() && self.options.unnamed == Unnamed::Warn;
                state.accept(from, datagram, self);
                drop(state);
                if needs_warning {
                    warn!(server = ?self.local_addr, "a datagram was dropped because its sender has no name");
                }
                true
            }
            Received::Error(_) => {
                state.stats.receive_errors += 1;
                true
            }
            Received::Broken => {
                state.end();
                false
            }
            Received::Empty => false,
        }
    }
}

impl Locked for ServerState {
    fn deferred(&mut self) -> &mut DeferredWakes {
        &mut self.deferred
    }
}

impl ServerState {
    fn accept(&mut self, from: Option<Addr>, arrival: Arrival, server: &SharedServer) {
        let options = &server.options;
        let client = match (from, options.unnamed) {
            (Some(addr), _) => ClientId::Named(addr),
            (None, Unnamed::Handle) => ClientId::Unnamed(self.stats.received),
            (None, Unnamed::Ignore | Unnamed::Warn) => {
                self.stats.unnamed += 1;
                return;
            }
        };
        self.clients.make_room_for(&client, options, &mut self.deferred);
        // UDP makes no sender wait. The system would drop the datagrams of all clients, and without a count.
        if server.local_addr.as_ip().is_none() && self.clients.should_wait(&client, &arrival, options) {
            self.held = Some(Held { client, arrival, until: server.clock.now() + HOLD_TIME });
        } else {
            self.push(client, arrival, options);
        }
    }

    fn push(&mut self, client: ClientId, arrival: Arrival, options: &Options) {
        match self.clients.push(client, arrival, options) {
            Pushed::Queued => {}
            Pushed::Awaited(waker) => self.deferred.wake([waker]),
            Pushed::ClientsFull => self.stats.clients_full += 1,
            Pushed::QueueFull => self.stats.queues_full += 1,
        }
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.phase, ServerPhase::Running { .. })
    }

    /// Wakes the driver if it would sleep past `deadline`.
    pub(super) fn wake_driver_by(&mut self, deadline: Instant) {
        let ServerPhase::Running { driver, sleeps_until, .. } = &mut self.phase else { return };
        if deadline < *sleeps_until {
            *sleeps_until = Instant::ZERO;
            self.deferred.wake(driver.take());
        }
    }

    /// Removes and returns the first datagram in the queue of a client.
    pub(super) fn pop(&mut self, client: &ClientId) -> Option<Arrival> {
        let arrival = self.clients.pop(client)?;
        if self.held.is_some() {
            self.wake_driver_by(Instant::ZERO);
        }
        Some(arrival)
    }

    /// Called when a handler has returned.
    pub(super) fn finish_handler(&mut self, client: &ClientId) {
        self.clients.finish(client, &mut self.deferred);
        if self.clients.has_due() || self.held.is_some() {
            self.wake_driver_by(Instant::ZERO);
        }
        self.wake_if_finished();
    }

    /// Stops receiving and sending, and wakes the handlers and the driver. Has no effect after the end.
    fn end(&mut self) {
        let ServerPhase::Running { driver, .. } = &mut self.phase else { return };
        self.deferred.wake(driver.take());
        self.phase = ServerPhase::Ended;
        self.held = None;
        self.clients.close_all(&mut self.deferred);
    }

    /// Completes the end, after the driver has closed its descriptors or was dropped.
    fn close(&mut self) {
        self.end();
        self.phase = ServerPhase::Closed;
        self.wake_if_finished();
    }

    /// Returns whether all descriptors are closed and all handlers have returned.
    fn is_finished(&self) -> bool {
        matches!(self.phase, ServerPhase::Closed) && self.clients.is_empty()
    }

    fn wake_if_finished(&mut self) {
        if self.is_finished() {
            self.deferred.wake(self.end_waiters.take_if(|()| true));
        }
    }
}

/// Serves at `addr` in tasks of the current runtime, one for each client; see [`listen`].
pub fn serve<R, F, Fut, E>(addr: Addr, options: Options, handler: F) -> Result<Server, BindError>
where
    R: Reactor,
    F: Fn(Peer) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<Box<dyn Error + Send + Sync>> + 'static,
{
    let (server, serving) = listen(&addr, options)?;
    server.0.budget.set(R::poll_budget, R::spend_budget);
    let socket = R::Watched::new(Arc::clone(serving.socket()));
    let socket = socket.map_err(|error| BindError::Datagrams { addr, error })?;
    let handler = Arc::new(handler);
    let start_handler = move |peer| {
        let handler = Arc::clone(&handler);
        R::current().start(attend(peer, move |peer| handler(peer)));
    };
    let alarm = Alarm::new(serving.clock());
    R::current().start(ServerDriver::<R, _> { start_handler, socket, alarm, serving });
    Ok(server)
}

/// Receives for all clients, and is ready when the server has ended.
struct ServerDriver<R: Reactor, S> {
    start_handler: S,
    socket: R::Watched,
    alarm: Alarm<R>,
    // Dropped last: it notifies the tasks that wait until all descriptors are closed.
    serving: Serving,
}

impl<R: Reactor, S: Fn(Peer) + Unpin> Future for ServerDriver<R, S> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Self { start_handler, socket, alarm, serving } = &mut *self;
        let progress =
            if serving.is_paused() { Ok(Progress::Drained) } else { socket.read(cx, || serving.receive()) };
        let progress = progress.unwrap_or_else(|_| {
            serving.fail();
            Progress::Drained
        });
        while let Some(peer) = serving.next_peer() {
            start_handler(peer);
        }
        let Some(deadline) = serving.settle(cx.waker()) else { return Poll::Ready(()) };
        if progress == Progress::More || !alarm.wait(alarm.now(), deadline, cx) {
            R::give_way(cx);
        }
        Poll::Pending
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server").field("local_addr", self.local_addr()).finish_non_exhaustive()
    }
}

impl fmt::Debug for Serving {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Serving").finish_non_exhaustive()
    }
}
