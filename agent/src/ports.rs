//! Server sockets: opening them, accepting clients, and limiting their number.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use smol::channel::{self, Receiver, Sender};
use smol::future::{FutureExt, yield_now};
use smol::net::{TcpListener, TcpStream};
use smol::{Timer, unblock};
use swim_driver::internal::Backoff;

use crate::endpoint::Host;
use crate::problem::{Problem, warn};
use crate::sync::Mutex;
use crate::system;
use crate::tasks;
use crate::trouble::{TroubleKind, Troubles};

/// Pause after `accept` has failed, for example because the process has no descriptors left.
pub(crate) const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A socket that accepts connections.
pub(crate) trait Listener: Send + Sync {
    type Stream: Send + 'static;

    fn accept_client(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;
}

impl Listener for TcpListener {
    type Stream = TcpStream;

    async fn accept_client(&self) -> io::Result<TcpStream> {
        let (stream, _) = self.accept().await?;
        // Disables Nagle's algorithm, because replies are short and clients wait for them.
        let _ = stream.set_nodelay(true);
        Ok(stream)
    }
}

#[cfg(unix)]
impl Listener for smol::net::unix::UnixListener {
    type Stream = smol::net::unix::UnixStream;

    async fn accept_client(&self) -> io::Result<Self::Stream> {
        self.accept().await.map(|(stream, _)| stream)
    }
}

/// Returns the address of the first socket, or an empty string.
pub(crate) fn address(listeners: &[TcpListener]) -> String {
    let addr = listeners.first().and_then(|listener| listener.local_addr().ok());
    addr.map_or_else(String::new, |addr| addr.to_string())
}

/// Accepts clients, and serves each of them in its own task until it has to make room for another one. Dropping the
/// future stops accepting, but does not disconnect clients. `subject` names the service in logs.
pub(crate) async fn serve<L: Listener, C>(
    subject: &'static str,
    listeners: &[L],
    limit: &ClientLimit,
    serve_client: impl Fn(L::Stream, ClientSlot) -> C,
) where
    C: Future<Output = io::Result<()>> + Send + 'static,
{
    let mut has_failed = false;
    loop {
        let stream = match accept_any(listeners).await {
            Ok(stream) => stream,
            Err(error) => {
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::warn!(%error, "cannot accept a client for {subject}");
                }
                Timer::after(ACCEPT_PAUSE).await;
                continue;
            }
        };
        has_failed = false;
        let slot = limit.admit();
        let eviction = slot.evicted();
        let client = serve_client(stream, slot);
        let evicted = async {
            eviction.await;
            Err(io::Error::other("disconnected to make room for another client"))
        };
        tasks::spawn(async move {
            if let Err(error) = client.or(evicted).await {
                tracing::debug!(%error, "a client for {subject} disconnected");
            }
        })
        .detach();
        // All tasks share a thread. During a flood of clients, evicted ones would keep their descriptors, and no command
        // would be served.
        yield_now().await;
    }
}

/// Accepts a client on any of the sockets.
async fn accept_any<L: Listener>(listeners: &[L]) -> io::Result<L::Stream> {
    let mut accepting: Vec<_> = listeners.iter().map(|listener| Box::pin(listener.accept_client())).collect();
    let next = poll_fn(|context| {
        let mut polled = accepting.iter_mut().map(|next| next.as_mut().poll(context));
        polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
    });
    next.await
}

/// Descriptors reserved for the node itself.
const RESERVED_DESCRIPTORS: u64 = 512;
/// Number of ports that share the remaining descriptors.
const PORTS: u64 = 2;

/// Limit for the clients of a port. A new client evicts the one that has been idle for longest, so idle connections
/// cannot exhaust the descriptors or block others. Clones share the limit.
#[derive(Clone)]
pub(crate) struct ClientLimit(Arc<Mutex<Slots>>);

struct Slots {
    max: usize,
    last_turn: u64,
    /// Ordered by eviction: the first client is the next to be evicted. Dropping its sender notifies it.
    taken: BTreeMap<Rank, Sender<Infallible>>,
}

/// Position in the order of eviction: idle clients first, then by the time of their last message.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    is_busy: bool,
    turn: u64,
}

/// The slot of one client. Dropping it frees the slot.
pub(crate) struct ClientSlot {
    limit: ClientLimit,
    rank: Rank,
    eviction: Receiver<Infallible>,
}

impl ClientLimit {
    pub(crate) fn new(max: usize) -> Self {
        Self(Arc::new(Mutex::new(Slots { max, last_turn: 0, taken: BTreeMap::new() })))
    }

    /// Returns a limit that leaves enough descriptors to the node.
    pub(crate) fn of_descriptors() -> Self {
        let spare = system::descriptors_max().unwrap_or(1_024).saturating_sub(RESERVED_DESCRIPTORS) / PORTS;
        Self::new(usize::try_from(spare.clamp(16, 4_096)).unwrap_or(16))
    }

    /// Assigns a slot to a client. Evicts another one if the port is full.
    pub(crate) fn admit(&self) -> ClientSlot {
        let (sender, eviction) = channel::bounded(1);
        ClientSlot { limit: self.clone(), rank: self.0.lock().take(sender), eviction }
    }
}

impl Slots {
    fn take(&mut self, sender: Sender<Infallible>) -> Rank {
        if self.taken.len() >= self.max {
            self.taken.pop_first();
        }
        self.insert(false, sender)
    }

    fn insert(&mut self, is_busy: bool, sender: Sender<Infallible>) -> Rank {
        self.last_turn += 1;
        let rank = Rank { is_busy, turn: self.last_turn };
        self.taken.insert(rank, sender);
        rank
    }
}

impl ClientSlot {
    /// Moves a client to the end of the order, after it has sent something. Busy clients are waiting for a reply or for
    /// events.
    pub(crate) fn renew(&mut self, is_busy: bool) {
        let mut slots = self.limit.0.lock();
        // Does nothing if the client has been evicted.
        if let Some(sender) = slots.taken.remove(&self.rank) {
            self.rank = slots.insert(is_busy, sender);
        }
    }

    /// Frees the slot while the client waits for an event that may take long.
    pub(crate) async fn release_during<T>(&mut self, wait: impl Future<Output = T>) -> T {
        let sender = self.limit.0.lock().taken.remove(&self.rank);
        let done = wait.await;
        if let Some(sender) = sender {
            self.rank = self.limit.0.lock().take(sender);
        }
        done
    }

    /// Waits until the client is evicted.
    pub(crate) fn evicted(&self) -> impl Future<Output = ()> + use<> {
        let eviction = self.eviction.clone();
        async move {
            // Returns an error once the sender is dropped. Nothing is ever sent.
            let _closed = eviction.recv().await;
        }
    }
}

impl Drop for ClientSlot {
    fn drop(&mut self) {
        self.limit.0.lock().taken.remove(&self.rank);
    }
}

/// Retries with a backoff until a socket can be opened, and reports a trouble meanwhile. `why` is the first error.
pub(crate) async fn retry_open<T, O>(
    setting: &'static str,
    troubles: &Troubles,
    mut why: String,
    open: impl Fn() -> O,
) -> T
where
    O: Future<Output = Result<T, String>>,
{
    let mut backoff = Backoff::default();
    loop {
        troubles.report(TroubleKind::Port, setting, Some(why));
        Timer::after(backoff.pause()).await;
        match open().await {
            Ok(opened) => {
                troubles.report(TroubleKind::Port, setting, None);
                return opened;
            }
            Err(again) => why = again,
        }
    }
}

/// Sockets of a setting, or the error that has kept them from being opened.
pub(crate) struct Port<T> {
    setting: &'static str,
    host: Host,
    open: fn(&Host) -> io::Result<T>,
    opened: Result<T, String>,
}

impl<T: Send + 'static> Port<T> {
    /// Opens the sockets. Fails only if the user lacks the permission, because a retry cannot succeed; other errors are
    /// retried by [`serve`](Self::serve).
    pub(crate) fn open(
        setting: &'static str,
        host: Host,
        open: fn(&Host) -> io::Result<T>,
    ) -> Result<Self, Problem> {
        let opened =
            open(&host).map_err(|error| (error.kind(), explain_listen_error(setting, &host, &error)));
        match opened {
            Err((io::ErrorKind::PermissionDenied, why)) => Err(Problem::usage(why)),
            opened => Ok(Self { setting, host, open, opened: opened.map_err(|(_, why)| why) }),
        }
    }

    /// Passes the sockets to `serve` as soon as they are open.
    pub(crate) fn serve(self, troubles: &Troubles, serve: impl FnOnce(T) + Send + 'static) {
        let Self { setting, host, open, opened } = self;
        let why = match opened {
            Ok(sockets) => return serve(sockets),
            Err(why) => why,
        };
        warn(&format!("{why}. The node runs without it, and keeps trying"));
        let troubles = troubles.clone();
        tasks::spawn(async move {
            let open = || {
                let host = host.clone();
                // Resolving the host name may block.
                unblock(move || open(&host).map_err(|error| explain_listen_error(setting, &host, &error)))
            };
            serve(retry_open(setting, &troubles, why, open).await);
        })
        .detach();
    }
}

fn explain_listen_error(setting: &str, host: &Host, error: &io::Error) -> String {
    let advice = match (setting, host.port) {
        // Ports below 1024 need a privilege, and the resolver of the host often uses port 53.
        ("serve_dns", 1..1_024) => "Use port 8600, and configure the resolver of this host to forward to it",
        _ => "Choose another address or port",
    };
    format!("{setting}: cannot listen on {host}: {error}. {advice}")
}

#[cfg(test)]
mod tests {
    use smol::future::{block_on, poll_once};

    use super::*;

    fn is_evicted(slot: &ClientSlot) -> bool {
        block_on(poll_once(slot.evicted())).is_some()
    }

    #[test]
    fn the_client_that_was_idle_for_longest_is_evicted_first_and_busy_ones_last() {
        let limit = ClientLimit::new(3);
        let (mut busy, mut active, idle) = (limit.admit(), limit.admit(), limit.admit());
        busy.renew(true);
        active.renew(false);
        let first = limit.admit();
        assert!(is_evicted(&idle) && !is_evicted(&active));
        let _second = limit.admit();
        assert!(is_evicted(&active) && !is_evicted(&busy) && !is_evicted(&first));
        drop(busy);
        let _third = limit.admit();
        assert!(!is_evicted(&first), "another slot was free");
        drop(idle);
    }

    /// A listener that always has a client, up to a total number.
    struct Backlog(Mutex<usize>);

    impl Listener for Backlog {
        type Stream = ();

        async fn accept_client(&self) -> io::Result<()> {
            let left = self.0.lock().checked_sub(1).ok_or(io::ErrorKind::WouldBlock)?;
            *self.0.lock() = left;
            Ok(())
        }
    }

    #[test]
    fn other_tasks_run_between_two_clients_of_a_backlog() {
        let listeners = [Backlog(Mutex::new(100))];
        let limit = ClientLimit::new(1);
        block_on(poll_once(serve("a test", &listeners, &limit, |(), _slot| async { Ok(()) })));
        assert_eq!(*listeners[0].0.lock(), 99);
    }

    #[test]
    fn a_waiting_client_uses_no_slot() {
        let limit = ClientLimit::new(1);
        let mut waiting = limit.admit();
        let other = block_on(waiting.release_during(async { limit.admit() }));
        assert!(!is_evicted(&waiting) && is_evicted(&other));
    }
}
