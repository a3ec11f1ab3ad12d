//! Members over a transport of the program, such as QUIC, in place of their own UDP and TCP sockets.

use std::future::{poll_fn, ready};
use std::io;
use std::mem;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use swim_core::{Instant, Machine, StreamId, StreamInput};

use crate::io::Io;
use crate::limits::Limits;
use crate::outbox::{Outbox, Request, StreamStep};
use crate::state::{Phase, Shared, State};

/// Length of the buffer in which each stream is read, in bytes.
const BUFFER: usize = 16 << 10;
/// Datagrams received before the other work of a task has its turn.
const DATAGRAMS_AT_ONCE: usize = 64;
/// Time after an error of the transport.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// Carries the datagrams and streams of a member, for [`Builder::transport`](crate::Builder::transport). A program that has
/// one port for everything, such as one of QUIC, thus shares it with the cluster. Its functions run in tasks of the
/// program's runtime.
///
/// All members of a cluster need the same transport. It need not encrypt: members seal what they send with the key of the
/// cluster.
///
/// The member drops the transport shortly after [`leave`](crate::Handle::leave) or [`closed`](crate::Handle::closed) has
/// returned. To restart a member at once, reuse the program's sockets instead of binding the port again.
///
/// Members know each other by the addresses on which they listen. So [`receive`](Self::receive) must return the address to
/// which a response can be [sent](Self::send).
pub trait Transport: Send + Sync + 'static {
    /// The direction of a stream in which this member writes.
    type Writer: Send + 'static;
    /// The direction of a stream in which this member reads.
    type Reader: Send + 'static;

    /// Returns the address on which this member listens.
    fn local_addr(&self) -> SocketAddr;

    /// Sends a datagram, or drops it if that is not possible at once. Some datagrams may be lost. They have at most
    /// [`Config::datagram_limit`](swim_core::Config::datagram_limit) bytes.
    ///
    /// It is also called while the runtime shuts down, for a member that has not left yet. If it works then, the other
    /// members see that this one has left, and not failed.
    fn send(&self, to: SocketAddr, datagram: &[u8]);

    /// Waits for a datagram, and returns its sender. After an error, the member tries again.
    fn receive(&self) -> impl Future<Output = io::Result<(SocketAddr, Vec<u8>)>> + Send;

    /// Opens a stream to a member. That one has to accept it before anything is written, because it writes first. Over QUIC
    /// this takes a byte that [`accept`](Self::accept) reads.
    ///
    /// Return [`ConnectionRefused`](io::ErrorKind::ConnectionRefused) only if no process listens at the address. Members
    /// then learn at once [when a process ends](swim_core::Node::watch_exits).
    fn connect(
        &self,
        to: SocketAddr,
    ) -> impl Future<Output = io::Result<(Self::Writer, Self::Reader)>> + Send;

    /// Waits for a stream that another member has opened, and returns its address. After an error, the member tries again.
    fn accept(&self) -> impl Future<Output = io::Result<(SocketAddr, Self::Writer, Self::Reader)>> + Send;

    /// Reads some bytes. Returns their number, and 0 once the other side has [finished](Self::finish).
    fn read(reader: &mut Self::Reader, buffer: &mut [u8]) -> impl Future<Output = io::Result<usize>> + Send;

    /// Writes all bytes.
    fn write(writer: &mut Self::Writer, bytes: &[u8]) -> impl Future<Output = io::Result<()>> + Send;

    /// Tells the other side that nothing follows.
    fn finish(writer: &mut Self::Writer) -> impl Future<Output = io::Result<()>> + Send;

    /// Drops a stream that is not finished. The other side must get an error, and not the end of the stream, because it
    /// would consider what it has read complete.
    fn abort(writer: Self::Writer);
}

/// Connects a machine with a transport.
struct Carrier<T, M: Machine> {
    transport: Arc<T>,
    shared: Arc<Shared<M>>,
    outbox: Outbox,
    limits: Limits,
}

/// Why a stream has failed.
enum StreamError {
    /// The machine has dropped it.
    Dropped,
    /// It has existed for [`Limits::stream_time`].
    Expired,
    /// The peer has sent more than [`Limits::stream_bytes`].
    TooLong,
    /// The peer's host has refused the connection.
    Refused,
    Transport,
}

impl From<io::Error> for StreamError {
    fn from(_: io::Error) -> Self {
        Self::Transport
    }
}

/// Starts a task that connects a machine with a transport.
///
/// # Errors
///
/// If the driver of the machine has no runtime.
pub(crate) fn carry<T, M>(transport: T, shared: &Arc<Shared<M>>) -> io::Result<()>
where
    T: Transport,
    M: Machine<Event: Send> + Send + 'static,
{
    let runtime = shared.runtime.get();
    let runtime = runtime.ok_or_else(|| io::Error::other("a member with a transport needs tokio or smol"))?;
    let carried = match &shared.lock().phase {
        Phase::Running { io, .. } => io.outbox().map(|outbox| (outbox.clone(), io.limits)),
        Phase::Simulated | Phase::Ended { .. } | Phase::Closed { .. } => None,
    };
    if let Some((outbox, limits)) = carried {
        let transport = Arc::new(transport);
        let sender = Arc::clone(&transport);
        shared.lock().last_sender = Some(Arc::new(move |to, datagram| sender.send(to, datagram)));
        let carrier = Carrier { transport, shared: Arc::clone(shared), outbox, limits };
        runtime.spawn(Box::pin(Arc::new(carrier).run()));
    }
    Ok(())
}

impl<T: Transport, M: Machine<Event: Send> + Send + 'static> Carrier<T, M> {
    /// Passes input to the machine, and transmits what results. Does nothing after its end.
    fn feed(&self, feed: impl FnOnce(&mut M, &mut Io, Instant)) {
        let mut state = self.shared.lock();
        let now = self.shared.clock.now();
        let State { machine, phase: Phase::Running { io, .. }, .. } = &mut *state else { return };
        feed(&mut **machine, io, now);
        if let Some(deadline) = state.settle(now) {
            state.wake_driver_by(deadline);
        }
    }

    /// Carries datagrams, and opens and accepts streams, until the machine has ended.
    async fn run(self: Arc<Self>) {
        let ended = self.shared.lock().end_waiters.register();
        let mut datagrams = pin!(async {
            loop {
                for _ in 0..DATAGRAMS_AT_ONCE {
                    let Ok((from, mut datagram)) = self.transport.receive().await else {
                        self.pause(|io| io.stats.receive_errors += 1).await;
                        continue;
                    };
                    self.feed(|machine, io, now| {
                        io.stats.datagrams_received += 1;
                        machine.handle_datagram(now, &from.into(), &mut datagram);
                    });
                }
                give_way().await;
            }
        });
        let mut streams = pin!(async {
            loop {
                let Ok((from, writer, reader)) = self.transport.accept().await else {
                    self.pause(|io| io.stats.accept_errors += 1).await;
                    continue;
                };
                let mut accepted = None;
                self.feed(|machine, io, now| accepted = io.accept_carried(machine, now, from));
                match accepted {
                    Some(stream) => self.start_stream(stream, ready(Ok((writer, reader)))),
                    None => T::abort(writer),
                }
            }
        });
        poll_fn(|cx| {
            while let Some(request) = self.outbox.next_request(cx.waker()) {
                match request {
                    Request::Send(to, datagram) => self.transport.send(to, &datagram),
                    Request::Connect(stream, to) => {
                        let transport = Arc::clone(&self.transport);
                        self.start_stream(stream, async move { transport.connect(to).await });
                    }
                }
            }
            let mut state = self.shared.lock();
            if state.has_ended() {
                return Poll::Ready(());
            }
            state.deferred.drop_wakers(ended.wait((), cx.waker()));
            drop(state);
            let (Poll::Pending, Poll::Pending) = (datagrams.as_mut().poll(cx), streams.as_mut().poll(cx));
            Poll::Pending
        })
        .await;
    }

    /// Counts an error of the transport, and waits before the next attempt.
    async fn pause(&self, count: fn(&mut Io)) {
        self.feed(|_, io, _| count(io));
        self.shared.runtime().sleep(ERROR_PAUSE).await;
    }

    /// Starts a task that carries a stream until both sides have finished, or it fails.
    fn start_stream(
        self: &Arc<Self>,
        stream: StreamId,
        opening: impl Future<Output = io::Result<(T::Writer, T::Reader)>> + Send + 'static,
    ) {
        let carrier = Arc::clone(self);
        self.shared.runtime().spawn(Box::pin(async move {
            let mut open_writer = None;
            let result = carrier.carry(stream, opening, &mut open_writer).await;
            if result.is_ok() {
                carrier.outbox.lock().remove(stream);
                return;
            }
            open_writer.into_iter().for_each(T::abort);
            carrier.feed(|machine, io, now| {
                match result {
                    Ok(()) | Err(StreamError::Dropped) => return,
                    Err(StreamError::Expired) => io.stats.streams_expired += 1,
                    Err(StreamError::TooLong) => io.stats.streams_oversized += 1,
                    Err(StreamError::Refused) => return io.refuse(machine, now, stream),
                    Err(StreamError::Transport) => {}
                }
                io.fail(machine, now, stream);
            });
        }));
    }

    async fn carry(
        &self,
        stream: StreamId,
        opening: impl Future<Output = io::Result<(T::Writer, T::Reader)>> + Send,
        open_writer: &mut Option<T::Writer>,
    ) -> Result<(), StreamError> {
        let mut expiry = self.shared.runtime().sleep(self.limits.stream_time);
        let mut carrying = pin!(async {
            let (writer, mut reader) = opening.await.map_err(|error| match error.kind() {
                io::ErrorKind::ConnectionRefused => StreamError::Refused,
                _ => StreamError::Transport,
            })?;
            let writer = open_writer.insert(writer);
            if matches!(stream, StreamId::Dialed(_)) {
                self.feed(|machine, _, now| machine.handle_stream(now, stream, StreamInput::Connected));
            }
            let (mut writing, mut reading) =
                (pin!(self.write(stream, writer)), pin!(self.read(stream, &mut reader)));
            let (mut has_written, mut has_read) = (false, false);
            poll_fn(|cx| {
                if !has_written && let Poll::Ready(result) = writing.as_mut().poll(cx) {
                    result?;
                    has_written = true;
                }
                if !has_read && let Poll::Ready(result) = reading.as_mut().poll(cx) {
                    result?;
                    has_read = true;
                }
                if has_written && has_read { Poll::Ready(Ok(())) } else { Poll::Pending }
            })
            .await
        });
        poll_fn(|cx| {
            if !self.outbox.wait(stream, cx.waker()) {
                return Poll::Ready(Err(StreamError::Dropped));
            }
            match carrying.as_mut().poll(cx) {
                Poll::Pending => expiry.as_mut().poll(cx).map(|()| Err(StreamError::Expired)),
                ended @ Poll::Ready(_) => ended,
            }
        })
        .await
    }

    async fn write(&self, stream: StreamId, writer: &mut T::Writer) -> Result<(), StreamError> {
        loop {
            match poll_fn(|_| self.outbox.poll_step(stream)).await {
                StreamStep::Write(bytes) => T::write(writer, &bytes).await?,
                StreamStep::Finish => return Ok(T::finish(writer).await?),
            }
            self.feed(|machine, io, now| {
                io.stats.stream_writes += 1;
                machine.handle_stream(now, stream, StreamInput::Written);
            });
        }
    }

    async fn read(&self, stream: StreamId, reader: &mut T::Reader) -> Result<(), StreamError> {
        let mut buffer = vec![0; BUFFER];
        let mut bytes_left = self.limits.stream_bytes;
        loop {
            let len = T::read(reader, &mut buffer).await?;
            bytes_left = bytes_left.checked_sub(len as u64).ok_or(StreamError::TooLong)?;
            let input = if len == 0 { StreamInput::Finished } else { StreamInput::Data(&mut buffer[..len]) };
            self.feed(|machine, _, now| machine.handle_stream(now, stream, input));
            if len == 0 {
                return Ok(());
            } else if len == buffer.len() {
                give_way().await;
            }
        }
    }
}

/// Lets other tasks run, and the rest of this one. A transport may always have more to read.
async fn give_way() {
    let mut has_waited = false;
    poll_fn(|cx| {
        if mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::net::Ipv4Addr;

    use swim_core::Keyring;

    use super::*;
    use crate::Builder;

    /// A transport that carries nothing.
    struct Silent;

    impl Transport for Silent {
        type Writer = ();
        type Reader = ();

        fn local_addr(&self) -> SocketAddr {
            (Ipv4Addr::LOCALHOST, 7).into()
        }

        fn send(&self, _: SocketAddr, _: &[u8]) {}

        async fn receive(&self) -> io::Result<(SocketAddr, Vec<u8>)> {
            pending().await
        }

        async fn connect(&self, _: SocketAddr) -> io::Result<((), ())> {
            pending().await
        }

        async fn accept(&self) -> io::Result<(SocketAddr, (), ())> {
            pending().await
        }

        async fn read((): &mut (), _: &mut [u8]) -> io::Result<usize> {
            pending().await
        }

        async fn write((): &mut (), _: &[u8]) -> io::Result<()> {
            pending().await
        }

        async fn finish((): &mut ()) -> io::Result<()> {
            pending().await
        }

        fn abort((): ()) {}
    }

    #[test]
    fn a_transport_needs_a_runtime() {
        let member = Builder::new("docs", "alice", Keyring::plain(), |handle, _, _| Ok(handle));
        let error = member.transport(Silent).spawn().expect_err("there is none").to_string();
        assert!(error.contains("needs tokio or smol"), "{error}");
    }
}
