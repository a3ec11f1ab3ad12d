//! A client as seen by its handler, and the call of that handler.

use std::error::Error;
use std::fmt;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::thread;
use std::time::Duration;

use rustix::fd::{AsFd, BorrowedFd};
use rustix::net::SocketAddrAny;
use swim_core::{Addr, Instant};
use tracing::{Instrument, debug_span, field, warn};

use super::clients::{Arrival, ClientId};
use super::datagram::{self, Decode, Encode, RecvError, SendError};
use super::serving::{ServerState, SharedServer};
use crate::sockets;

/// A client, passed to its handler.
///
/// There is one `Peer` for each client at a time, which receives all its datagrams. After it was dropped and the
/// handler has returned, the remaining datagrams are passed to another handler. If it received nothing, the first
/// datagram is refused.
pub struct Peer {
    served: Arc<Served>,
    sender: Option<Sender>,
    has_received: bool,
}

/// Sends to a client, also after its handler has returned, as long as the server runs.
#[derive(Clone)]
pub struct Sender {
    shared: Arc<SharedServer>,
    addr: Addr,
    to: SocketAddrAny,
}

/// A client that is being served, until its handler has returned and its [`Peer`] was dropped.
struct Served {
    shared: Arc<SharedServer>,
    client: ClientId,
}

impl Drop for Served {
    fn drop(&mut self) {
        self.shared.lock().finish_handler(&self.client);
    }
}

impl Peer {
    pub(super) fn new(shared: &Arc<SharedServer>, client: ClientId) -> Self {
        let sender = match &client {
            ClientId::Named(addr) => Sender::new(shared, addr),
            ClientId::Unnamed(_) => None,
        };
        let served = Arc::new(Served { shared: Arc::clone(shared), client });
        Self { served, sender, has_received: false }
    }

    /// Receives the next message of the client. The first one is already there. Cancel safe.
    pub async fn recv<T: Decode>(&mut self) -> Result<T, RecvError> {
        self.shared().budget.proceed().await;
        let arrival = poll_fn(|cx| self.poll_arrival(cx, None)).await?;
        T::decode(arrival?).map_err(RecvError::Parse)
    }

    /// Like [`recv`](Self::recv), but returns [`RecvError::Timeout`] after `time`.
    pub async fn recv_within<T: Decode>(&mut self, time: Duration) -> Result<T, RecvError> {
        // The driver wakes this task, instead of a timer, which would depend on the runtime.
        let until = self.shared().clock.now() + time;
        self.shared().budget.proceed().await;
        let arrival = poll_fn(|cx| self.poll_arrival(cx, Some(until))).await?;
        T::decode(arrival?).map_err(RecvError::Parse)
    }

    /// Sends to the client immediately, or fails.
    pub fn send(&self, body: impl Encode) -> Result<(), SendError> {
        self.sender.as_ref().ok_or(SendError::Unnamed)?.send(body)
    }

    /// Returns the client's address, or `None` for a Unix socket without a name.
    #[must_use]
    pub fn addr(&self) -> Option<&Addr> {
        self.sender.as_ref().map(Sender::addr)
    }

    /// Returns the address of the server.
    #[must_use]
    pub fn local_addr(&self) -> &Addr {
        &self.shared().local_addr
    }

    /// Calls `f` with the server's socket, to read and set its options. Returns `None` after the end of the server.
    pub fn with_socket<R>(&self, f: impl FnOnce(BorrowedFd<'_>) -> R) -> Option<R> {
        self.shared().socket().map(|socket| f(socket.as_fd()))
    }

    /// Returns a sender for this client, which can be cloned, or `None` if the client has no address.
    #[must_use]
    pub fn sender(&self) -> Option<&Sender> {
        self.sender.as_ref()
    }

    fn shared(&self) -> &SharedServer {
        &self.served.shared
    }

    fn poll_arrival(
        &mut self,
        cx: &mut Context<'_>,
        until: Option<Instant>,
    ) -> Poll<Result<Arrival, RecvError>> {
        let served = &*self.served;
        let mut state = served.shared.lock();
        if let Some(arrival) = state.pop(&served.client) {
            self.has_received = true;
            return Poll::Ready(Ok(arrival));
        }
        if !state.is_running() || self.sender.is_none() {
            return Poll::Ready(Err(RecvError::Closed));
        }
        if until.is_some_and(|until| until <= served.shared.clock.now()) {
            return Poll::Ready(Err(RecvError::Timeout));
        }
        let ServerState { clients, deferred, .. } = &mut *state;
        if !clients.wait(&served.client, cx.waker().clone(), until, deferred) {
            return Poll::Ready(Err(RecvError::Closed));
        }
        if let Some(until) = until {
            state.wake_driver_by(until);
        }
        Poll::Pending
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        if self.has_received {
            return;
        }
        let mut state = self.shared().lock();
        let refused = state.pop(&self.served.client);
        state.stats.refused += u64::from(refused.is_some());
        drop(state);
        drop(refused); // closes descriptors, which may take time
    }
}

impl Sender {
    /// Returns `None` if the socket cannot send to this address.
    fn new(shared: &Arc<SharedServer>, addr: &Addr) -> Option<Self> {
        let to = datagram::address_for(sockets::domain(&shared.local_addr), addr).ok()?;
        Some(Self { shared: Arc::clone(shared), addr: addr.clone(), to })
    }

    /// Sends immediately, or fails. [`SendError::Full`] means that this client is [too slow](super#limits).
    pub fn send(&self, body: impl Encode) -> Result<(), SendError> {
        let datagram = body.encode().map_err(SendError::Encode)?;
        let socket = self.shared.socket().ok_or(SendError::Closed)?;
        #[cfg(target_os = "linux")]
        if let Some(buffer) = &self.shared.send_buffer {
            let mut buffer = buffer.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
            if !buffer.admit(&socket, &self.addr, datagram.bytes.len()) {
                return Err(SendError::Full);
            }
        }
        Ok(datagram::send(&socket, Some(&self.to), &datagram)?)
    }

    /// Returns the client's address.
    #[must_use]
    pub fn addr(&self) -> &Addr {
        &self.addr
    }
}

/// Calls a handler, in a tracing span with the address of its client. Logs and counts a panic and an error. An error is
/// ignored if the server or the client has ended.
pub async fn attend<Fut, E>(peer: Peer, handler: impl FnOnce(Peer) -> Fut)
where
    Fut: Future<Output = Result<(), E>>,
    E: Into<Box<dyn Error + Send + Sync>>,
{
    // Dropped last, so the client is being served until the handler has returned, panicked, or was cancelled.
    let call = HandlerCall(Arc::clone(&peer.served));
    let span = debug_span!("peer", addr = call.addr().map(field::debug));
    let result = span.in_scope(|| handler(peer));
    if let Err(error) = result.instrument(span).await {
        let error: Box<dyn Error + Send + Sync> = error.into();
        let mut state = call.0.shared.lock();
        if !state.is_running() || matches!(error.downcast_ref(), Some(RecvError::Closed)) {
            return;
        }
        state.stats.handlers_failed += 1;
        drop(state);
        warn!(peer = call.addr().map(field::debug), error = &*error, "a handler failed");
    }
}

struct HandlerCall(Arc<Served>);

impl HandlerCall {
    fn addr(&self) -> Option<&Addr> {
        match &self.0.client {
            ClientId::Named(addr) => Some(addr),
            ClientId::Unnamed(_) => None,
        }
    }
}

impl Drop for HandlerCall {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.shared.lock().stats.handlers_failed += 1;
            warn!(peer = self.addr().map(field::debug), "a handler panicked");
        }
    }
}

impl fmt::Debug for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Peer").field("addr", &self.addr()).finish_non_exhaustive()
    }
}

impl fmt::Debug for Sender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sender").field("addr", &self.addr).finish_non_exhaustive()
    }
}
