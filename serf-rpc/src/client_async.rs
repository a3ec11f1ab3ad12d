//! The asynchronous client: any number of commands and streams at the same time.
//!
//! It does not spawn a task. Each future that is polled reads and writes the socket for all, and wakes the tasks whose
//! messages have arrived.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use futures_core::Stream;

use crate::client::commands;
use crate::client::{ClientSession, Message};
use crate::queue::RecordQueue;
use crate::record::Record;
use crate::reply::{Coordinate, KeyReport, Member, Refusal, Reply};
use crate::request::{
    self, Auth, Ban, Event, ForceLeave, GetCoordinate, Handshake, Join, Key, MembersFiltered, Monitor, Query,
    Request, Respond, Stop, Tags,
};
use crate::{Error, Malformed, VERSION};

/// A connected socket of an async runtime.
pub trait Transport: Send + Unpin {
    /// Reads into `buf`, and returns the number of bytes; 0 at the end of the stream.
    fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>>;
    /// Writes from `bytes`, and returns the number of bytes written.
    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>>;
}

/// Defines the client of a runtime, from its socket types and its trait for addresses.
macro_rules! client {
    ($tcp:ident, $unix:ident, $addr:ident) => {
        /// A connection to an agent, for any number of tasks.
        pub type Client = $crate::client_async::Client<Socket>;
        /// Records of a stream, a monitor or a query.
        pub type Records = $crate::client_async::Records<Socket>;

        /// A socket to an agent.
        #[derive(Debug)]
        #[non_exhaustive]
        pub enum Socket {
            /// TCP.
            Tcp($tcp),
            /// Unix domain socket.
            Unix($unix),
        }

        impl Client {
            /// Connects over TCP. `token` is the agent's `rpc_auth`, if it has one.
            ///
            /// # Errors
            ///
            /// [`Error`](crate::Error), if the connection fails or the token is invalid.
            pub async fn connect(agent: impl $addr, token: Option<&str>) -> Result<Self, $crate::Error> {
                let socket = $tcp::connect(agent).await?;
                socket.set_nodelay(true)?;
                Self::over(Socket::Tcp(socket), token).await
            }

            /// Connects to the Unix socket at `path`.
            ///
            /// # Errors
            ///
            /// Fails like [`connect`](Self::connect).
            pub async fn connect_unix(
                path: impl AsRef<std::path::Path>,
                token: Option<&str>,
            ) -> Result<Self, $crate::Error> {
                Self::over(Socket::Unix($unix::connect(path).await?), token).await
            }
        }
    };
}
/// The client for smol.
#[cfg(feature = "smol")]
pub mod smol {
    use std::io;
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use ::smol::io::{AsyncRead, AsyncWrite};
    use ::smol::net::unix::UnixStream;
    use ::smol::net::{AsyncToSocketAddrs, TcpStream};

    use super::Transport;

    client!(TcpStream, UnixStream, AsyncToSocketAddrs);

    impl Transport for Socket {
        fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
            match self {
                Self::Tcp(stream) => Pin::new(stream).poll_read(cx, buf),
                Self::Unix(stream) => Pin::new(stream).poll_read(cx, buf),
            }
        }

        fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            match self {
                Self::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
                Self::Unix(stream) => Pin::new(stream).poll_write(cx, bytes),
            }
        }
    }
}

/// The client for tokio.
#[cfg(feature = "tokio")]
pub mod tokio {
    use std::io;
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use ::tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
    use ::tokio::net::{TcpStream, ToSocketAddrs, UnixStream};

    use super::Transport;

    client!(TcpStream, UnixStream, ToSocketAddrs);

    impl Transport for Socket {
        fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
            let mut buf = ReadBuf::new(buf);
            let result = match self {
                Self::Tcp(stream) => Pin::new(stream).poll_read(cx, &mut buf),
                Self::Unix(stream) => Pin::new(stream).poll_read(cx, &mut buf),
            };
            result.map_ok(|()| buf.filled().len())
        }

        fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            match self {
                Self::Tcp(stream) => Pin::new(stream).poll_write(cx, bytes),
                Self::Unix(stream) => Pin::new(stream).poll_write(cx, bytes),
            }
        }
    }
}

/// A connection to an agent, shared by its clones, which any number of tasks can use.
///
/// Commands have no timeout, because some take long. Dropping the future of a command does not cancel it on the agent.
pub struct Client<S> {
    shared: Arc<Shared<S>>,
}

struct Shared<S> {
    state: Mutex<State<S>>,
    waiters: Arc<Waiters>,
}

struct State<S> {
    socket: S,
    session: ClientSession,
    /// Bytes being written, and the number of those already written.
    out: (Vec<u8>, usize),
    /// Replies by sequence number, until their commands take them; `None` if the reply has not arrived.
    replies: BTreeMap<u64, Option<Result<Reply, Refusal>>>,
    /// Queued records of each open stream.
    records: BTreeMap<u64, RecordQueue>,
    /// Set once the connection has failed. All later commands return this error.
    failure: Option<Failure>,
}

#[derive(Clone, Copy)]
// Not an `Error`, because each waiting command needs a copy.
enum Failure {
    Io(io::ErrorKind),
    Malformed,
}

/// Wakers of all tasks that wait for a message. It is the waker of the socket, because the task that polled the socket
/// last may be gone when data arrives.
#[derive(Default)]
struct Waiters(Mutex<Vec<Waker>>);

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        let all = std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        all.into_iter().for_each(Waker::wake);
    }
}

impl<S: Transport> State<S> {
    /// Queues a request, and returns its sequence number. Another task may write it and read the reply as soon as the
    /// lock is released, so the reply gets its slot here.
    fn send(&mut self, request: &Request) -> u64 {
        let seq = self.session.send(request);
        self.replies.insert(seq, None);
        seq
    }

    /// Writes and reads until the socket blocks. Returns whether messages may have arrived, or the connection has
    /// failed.
    fn drive(&mut self, cx: &mut Context<'_>) -> bool {
        let mut has_read = false;
        let mut buf = [0; 4_096];
        while self.failure.is_none() {
            let has_written = self.write(cx);
            match self.socket.poll_read(cx, &mut buf) {
                Poll::Ready(Ok(0)) => self.failure = Some(Failure::Io(io::ErrorKind::UnexpectedEof)),
                Poll::Ready(Ok(len)) => {
                    self.session.handle_data(&buf[..len]);
                    self.dispatch();
                    has_read = true;
                }
                Poll::Ready(Err(error)) => self.failure = Some(Failure::Io(error.kind())),
                // The socket may accept more bytes, and its waker is registered only once it has returned `Pending`.
                Poll::Pending if has_written => {}
                Poll::Pending => return has_read,
            }
        }
        true
    }

    /// Writes once. Returns whether the socket accepted bytes.
    fn write(&mut self, cx: &mut Context<'_>) -> bool {
        let (bytes, written) = &mut self.out;
        if *written == bytes.len() {
            *written = 0;
            if !self.session.poll_transmit(bytes) {
                return false;
            }
        }
        match self.socket.poll_write(cx, &bytes[*written..]) {
            Poll::Ready(Ok(len)) if len > 0 => {
                *written += len;
                return true;
            }
            Poll::Ready(Ok(_)) => self.failure = Some(Failure::Io(io::ErrorKind::WriteZero)),
            Poll::Ready(Err(error)) => self.failure = Some(Failure::Io(error.kind())),
            Poll::Pending => {}
        }
        false
    }

    /// Stores the received messages for the commands and streams that they belong to. Others are dropped.
    fn dispatch(&mut self) {
        loop {
            match self.session.poll_message() {
                Ok(Some(Message::Reply { seq, reply })) => {
                    if let Some(slot) = self.replies.get_mut(&seq) {
                        *slot = Some(reply);
                    }
                }
                Ok(Some(Message::Record { seq, record })) => {
                    if let Some(queue) = self.records.get_mut(&seq) {
                        queue.push(seq, record);
                    }
                }
                Ok(None) => return,
                Err(Malformed) => return self.failure = Some(Failure::Malformed),
            }
        }
    }

    fn error(&self) -> Option<Error> {
        self.failure.map(|failure| match failure {
            Failure::Io(kind) => Error::Io(kind.into()),
            Failure::Malformed => Error::Malformed(Malformed),
        })
    }
}

impl<S: Transport> Shared<S> {
    fn lock(&self) -> MutexGuard<'_, State<S>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Drives the connection, and returns the result of `take` once it has one.
    fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        take: impl Fn(&mut State<S>) -> Option<T>,
    ) -> Poll<Result<T, Error>> {
        let mut state = self.lock();
        {
            let mut wakers = self.waiters.0.lock().unwrap_or_else(PoisonError::into_inner);
            if !wakers.iter().any(|known| known.will_wake(cx.waker())) {
                wakers.push(cx.waker().clone());
            }
        }
        let waker = Waker::from(Arc::clone(&self.waiters));
        let has_read = state.drive(&mut Context::from_waker(&waker));
        let taken = take(&mut state).map(Ok).or_else(|| state.error().map(Err));
        drop(state);
        if has_read {
            waker.wake();
        }
        taken.map_or(Poll::Pending, Poll::Ready)
    }
}

/// Every command can fail with an [`Error`].
#[allow(clippy::missing_errors_doc, reason = "the sentence above holds for all methods")]
impl<S: Transport> Client<S> {
    /// Performs the handshake on an open connection.
    pub async fn over(socket: S, token: Option<&str>) -> Result<Self, Error> {
        let state = State {
            socket,
            session: ClientSession::new(),
            out: (Vec::new(), 0),
            replies: BTreeMap::new(),
            records: BTreeMap::new(),
            failure: None,
        };
        let client = Self { shared: Arc::new(Shared { state: Mutex::new(state), waiters: Arc::default() }) };
        client.call(&Request::Handshake(Handshake { version: VERSION })).await?;
        if let Some(token) = token {
            client.call(&Request::Auth(Auth { auth_key: token.into() })).await?;
        }
        Ok(client)
    }

    /// Sends a request and waits for its reply.
    pub async fn call(&self, request: &Request) -> Result<Reply, Error> {
        let seq = self.shared.lock().send(request);
        self.reply(seq).await
    }

    async fn reply(&self, seq: u64) -> Result<Reply, Error> {
        let slot = ReplySlot { shared: &self.shared, seq };
        let take = |state: &mut State<S>| state.replies.get_mut(&seq)?.take();
        let reply = poll_fn(|cx| slot.shared.poll(cx, take)).await?;
        reply.map_err(Error::Refused)
    }

    async fn subscribe(&self, request: Request) -> Result<Records<S>, Error> {
        // Registered under the same lock, so that no record can arrive before.
        let seq = {
            let mut state = self.shared.lock();
            let seq = state.send(&request);
            state.records.entry(seq).or_default().on_request(seq, &request);
            seq
        };
        let is_query = matches!(request, Request::Query(_));
        // Created before the reply is awaited, so that dropping this future also ends the stream.
        let records = Records { client: self.clone(), seq, is_query };
        self.reply(seq).await.map(|_| records)
    }

    /// Subscribes to events; see [`EventFilter`](crate::EventFilter) for the syntax.
    pub async fn stream(&self, filter: &str) -> Result<Records<S>, Error> {
        self.subscribe(Request::Stream(request::Stream { filter: filter.into() })).await
    }

    /// Subscribes to log lines of at least this [`LogLevel`](crate::LogLevel).
    pub async fn monitor(&self, level: &str) -> Result<Records<S>, Error> {
        self.subscribe(Request::Monitor(Monitor { log_level: level.into() })).await
    }

    /// Sends a query to members, and returns their responses. The last record is [`Record::Done`].
    pub async fn query(&self, query: Query) -> Result<Records<S>, Error> {
        self.subscribe(Request::Query(query)).await
    }

    commands!([async] [] self [.await]);
}

/// An entry of `State::replies`, removed on drop, so also if the command's future is dropped before the reply arrives.
struct ReplySlot<'a, S: Transport> {
    shared: &'a Shared<S>,
    seq: u64,
}

impl<S: Transport> Drop for ReplySlot<'_, S> {
    fn drop(&mut self) {
        self.shared.lock().replies.remove(&self.seq);
    }
}

/// Records of a stream, a monitor or a query. Dropping this ends a stream or monitor.
pub struct Records<S: Transport> {
    client: Client<S>,
    seq: u64,
    /// Queries end by themselves. They cannot be stopped.
    is_query: bool,
}

impl<S: Transport> Records<S> {
    /// Waits for the next record; `None` after the last one of a query, or after an error. Cancel safe: dropping the
    /// future does not lose a record.
    pub async fn next(&mut self) -> Option<Result<Record, Error>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl<S: Transport> Stream for Records<S> {
    type Item = Result<Record, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let seq = self.seq;
        let next = |state: &mut State<S>| {
            let Some(queue) = state.records.get_mut(&seq) else { return Some(None) };
            let (_, record) = queue.pop()?;
            if record == Record::Done {
                state.records.remove(&seq);
            }
            Some(Some(record))
        };
        let polled = self.client.shared.poll(cx, next);
        if let Poll::Ready(Err(_)) = polled {
            // The connection stays failed, so a reader that skips errors would spin.
            self.client.shared.lock().records.remove(&seq);
        }
        polled.map(Result::transpose)
    }
}

impl<S: Transport> Drop for Records<S> {
    fn drop(&mut self) {
        let mut state = self.client.shared.lock();
        state.records.remove(&self.seq);
        if !self.is_query && state.failure.is_none() {
            state.session.send(&Request::Stop(Stop { seq: self.seq }));
            let waker = Waker::from(Arc::clone(&self.client.shared.waiters));
            let has_read = state.drive(&mut Context::from_waker(&waker));
            drop(state);
            // The socket no longer has the messages of other tasks, so it may never wake them.
            if has_read {
                waker.wake();
            }
        }
    }
}

impl<S> Clone for Client<S> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<S> fmt::Debug for Client<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

impl<S: Transport> fmt::Debug for Records<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Records").field("seq", &self.seq).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::pin::pin;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use super::*;
    use crate::ServerSession;

    /// An agent in memory that replies within the write of a request, and wakes nobody.
    struct Agent {
        session: ServerSession,
        unread: VecDeque<u8>,
        /// While it is set, the replies are still on their way.
        is_slow: bool,
    }

    impl Transport for Agent {
        fn poll_read(&mut self, _: &mut Context<'_>, buf: &mut [u8]) -> Poll<io::Result<usize>> {
            if self.unread.is_empty() || self.is_slow {
                return Poll::Pending;
            }
            Poll::Ready(io::Read::read(&mut self.unread, buf))
        }

        fn poll_write(&mut self, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
            self.session.handle_data(bytes);
            while let Some((call, _)) = self.session.poll_request() {
                self.session.reply(call, Ok(Reply::Done));
            }
            let mut replies = Vec::new();
            self.session.poll_transmit(&mut replies);
            self.unread.extend(replies);
            Poll::Ready(Ok(bytes.len()))
        }
    }

    fn at_once<T>(command: impl Future<Output = Result<T, Error>>) -> T {
        match pin!(command).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(result) => result.expect("the agent accepts it"),
            Poll::Pending => panic!("the reply is lost"),
        }
    }

    fn connect() -> Client<Agent> {
        let agent = Agent { session: ServerSession::new(None), unread: VecDeque::new(), is_slow: false };
        at_once(Client::over(agent, None))
    }

    #[test]
    fn each_command_gets_its_reply_while_threads_share_a_client() {
        let client = connect();
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..2_000).for_each(|_| drop(at_once(client.call(&Request::Leave)))));
            }
        });
        assert!(client.shared.lock().replies.is_empty());
    }

    #[test]
    fn a_dropped_stream_wakes_the_task_whose_reply_it_has_read() {
        struct Woken(AtomicBool);
        impl Wake for Woken {
            fn wake(self: Arc<Self>) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        let (client, woken) = (connect(), Arc::new(Woken(false.into())));
        let records = at_once(client.stream("user"));
        client.shared.lock().socket.is_slow = true;
        let mut command = pin!(client.call(&Request::Leave));
        let waker = Waker::from(Arc::clone(&woken));
        assert!(command.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        client.shared.lock().socket.is_slow = false;
        drop(records);
        assert!(woken.0.load(Ordering::Relaxed));
        at_once(command);
    }

    fn send_records(client: &Client<Agent>, seq: u64, records: impl IntoIterator<Item = Record>) {
        let (agent, mut bytes) = (&mut client.shared.lock().socket, Vec::new());
        for record in records {
            assert!(agent.session.send(seq, &record));
        }
        agent.session.poll_transmit(&mut bytes);
        agent.unread.extend(bytes);
    }

    fn poll(records: &mut Records<Agent>) -> Poll<Option<Result<Record, Error>>> {
        Pin::new(records).poll_next(&mut Context::from_waker(Waker::noop()))
    }

    fn unread(records: &mut Records<Agent>) -> Vec<Record> {
        let mut all = Vec::new();
        while let Poll::Ready(Some(record)) = poll(records) {
            all.push(record.expect("a record"));
        }
        all
    }

    #[test]
    fn a_slow_reader_gets_the_number_of_dropped_events_and_the_end_of_its_query() {
        let client = connect();
        let event = Record::User { coalesce: false, time: 1, name: "deploy".into(), payload: Vec::new() };
        for (filter, report) in [("user,missed", &[Record::Missed(904 + 7)][..]), ("user", &[])] {
            let mut events = at_once(client.stream(filter));
            send_records(&client, events.seq, vec![event.clone(); 5_000]);
            send_records(&client, events.seq, report.iter().map(|_| Record::Missed(7)));
            assert_eq!(unread(&mut events)[4_096..], *report, "{filter}");
        }
        let mut responses = at_once(client.query(Query::default()));
        send_records(&client, responses.seq, vec![Record::Ack { from: "n1".into() }; 5_000]);
        send_records(&client, responses.seq, [Record::Done]);
        assert_eq!(unread(&mut responses)[4_096..], [Record::Done]);
    }

    #[test]
    fn a_stream_ends_after_the_error_of_its_connection() {
        let client = connect();
        let mut lines = at_once(client.monitor("info"));
        send_records(&client, lines.seq, [Record::Log("last".into())]);
        client.shared.lock().socket.unread.push_back(0xc1);
        assert!(matches!(poll(&mut lines), Poll::Ready(Some(Ok(Record::Log(_))))));
        assert!(matches!(poll(&mut lines), Poll::Ready(Some(Err(Error::Malformed(_))))));
        assert!(matches!(poll(&mut lines), Poll::Ready(None)));
    }
}
