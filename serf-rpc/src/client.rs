//! The client's side of a connection: its state without IO, and the blocking client.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use crate::VERSION;
use crate::queue::RecordQueue;
use crate::record::{InvalidPayload, Record};
use crate::reply::{Body, Coordinate, Header, KeyReport, Member, Refusal, Reply};
use crate::request::{
    Auth, Ban, Event, ForceLeave, GetCoordinate, Handshake, Join, Key, MembersFiltered, Monitor, Query,
    Request, Respond, Stop, Stream, Tags,
};
use crate::wire::{self, Malformed, ValueBuffer};

/// Maximum length of a reply, in bytes: enough for all members of a large cluster.
const REPLY_MAX: usize = 64 << 20;
/// Errors that an agent sends without a body, whatever the request was.
const ERRORS_WITHOUT_BODY: [&str; 3] =
    ["Handshake required", "Authentication required", "Unsupported command"];

/// The client's state of a connection to an agent.
///
/// The first request must be a [`Handshake`](crate::Handshake), and the second an [`Auth`](crate::Auth) if the agent
/// requires a token. Further requests can be sent before the first reply has arrived.
#[derive(Debug)]
pub struct ClientSession {
    received: ValueBuffer,
    /// Sequence number of the last request.
    seq: u64,
    /// Requests without a reply so far.
    pending: BTreeMap<u64, PendingCall>,
    /// Streams, monitors and queries that have not ended.
    streams: BTreeSet<u64>,
    /// The last header, if its body has not arrived yet.
    header: Option<ReceivedHeader>,
    out: Vec<u8>,
}

#[derive(Debug)]
struct PendingCall {
    body: Body,
    has_records: bool,
}

#[derive(Debug)]
enum ReceivedHeader {
    Reply { seq: u64, error: String, body: Body },
    Record { seq: u64 },
}

/// A message of the agent.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Message {
    /// The reply to a request.
    Reply {
        /// Sequence number of the request.
        seq: u64,
        /// The result of the request.
        reply: Result<Reply, Refusal>,
    },
    /// A record of a stream, a monitor or a query.
    Record {
        /// Sequence number of the request that started it.
        seq: u64,
        /// The record.
        record: Record,
    },
}

impl ClientSession {
    /// Creates the state of a new connection.
    #[must_use]
    #[expect(clippy::new_without_default, reason = "a connection does not have a default")]
    pub fn new() -> Self {
        Self {
            received: ValueBuffer::new(REPLY_MAX),
            seq: 0,
            pending: BTreeMap::new(),
            streams: BTreeSet::new(),
            header: None,
            out: Vec::new(),
        }
    }

    /// Queues a request, and returns its sequence number.
    pub fn send(&mut self, request: &Request) -> u64 {
        self.seq += 1;
        request.write(self.seq, &mut self.out);
        if let Request::Stop(stop) = request {
            self.streams.remove(&stop.seq);
        }
        let has_records = matches!(request, Request::Stream(_) | Request::Monitor(_) | Request::Query(_));
        self.pending.insert(self.seq, PendingCall { body: Body::of_reply_to(request), has_records });
        self.seq
    }

    /// Replaces the content of `buf` with the bytes to send. Returns `false` if there are none.
    pub fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> bool {
        buf.clear();
        std::mem::swap(buf, &mut self.out);
        !buf.is_empty()
    }

    /// Handles bytes that were received from the agent.
    pub fn handle_data(&mut self, bytes: &[u8]) {
        self.received.push(bytes);
    }

    /// Returns the next complete message.
    ///
    /// # Errors
    ///
    /// [`Malformed`]. The connection cannot be used any more.
    pub fn poll_message(&mut self) -> Result<Option<Message>, Malformed> {
        while let Some(value) = self.received.next()? {
            match self.header.take() {
                None => {
                    // Serf's agents send some errors twice, and records after `Done`. Skip their headers, and also
                    // their bodies, which do not have a sequence number.
                    let Header { error, seq: Some(seq) } = wire::read(value)? else { continue };
                    let Some(PendingCall { body, has_records }) = self.pending.remove(&seq) else {
                        self.header = self.streams.contains(&seq).then_some(ReceivedHeader::Record { seq });
                        continue;
                    };
                    if body != Body::Nothing && !ERRORS_WITHOUT_BODY.contains(&&*error) {
                        self.header = Some(ReceivedHeader::Reply { seq, error, body });
                        continue;
                    }
                    if has_records && error.is_empty() {
                        self.streams.insert(seq);
                    }
                    return Ok(Some(Message::reply(seq, error, Reply::Done)));
                }
                Some(ReceivedHeader::Reply { seq, error, body }) => {
                    return Ok(Some(Message::reply(seq, error, body.read(value)?)));
                }
                Some(ReceivedHeader::Record { seq }) => {
                    let Some(record) = Record::read(value)? else { continue };
                    match &record {
                        // Serf's agents can send thousands of empty records just before the end of a query.
                        Record::Ack { from } if from.is_empty() => continue,
                        Record::Response { from, payload } if from.is_empty() && payload.is_empty() => {
                            continue;
                        }
                        Record::Done => drop(self.streams.remove(&seq)),
                        _ => {}
                    }
                    return Ok(Some(Message::Record { seq, record }));
                }
            }
        }
        Ok(None)
    }
}

impl Message {
    fn reply(seq: u64, error: String, reply: Reply) -> Self {
        let reply = match reply {
            reply if error.is_empty() => Ok(reply),
            Reply::Keys(report) => Err(Refusal { text: error, keys: Some(report) }),
            _ => Err(Refusal { text: error, keys: None }),
        };
        Self::Reply { seq, reply }
    }
}

/// The error of a command.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The agent cannot be reached, or the connection failed.
    #[error("{}", describe(.0))]
    Io(#[from] io::Error),
    /// The peer is not a Serf agent; see [`Malformed`].
    #[error("{0}")]
    Malformed(#[from] Malformed),
    /// The agent rejected the request.
    #[error("{0}")]
    Refused(#[source] Refusal),
    /// The payload of a record has another format.
    #[error("{0}")]
    Payload(#[from] InvalidPayload),
}

fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "the agent closed the connection".into(),
        _ => error.to_string(),
    }
}

/// Defines the methods that the blocking and the asynchronous client have in common. `[$of]` is `[async]` or `[]`, and
/// `[$wait]` is `[.await]` or `[]`. `[$mutable]` is `[mut]` for the blocking client, which runs one command at a time.
macro_rules! commands {
    ([$($of:tt)?] [$($mutable:tt)?] $this:ident [$($wait:tt)*]) => {
        /// Returns all members.
        pub $($of)? fn members(&$($mutable)? $this) -> Result<Vec<Member>, Error> {
            $this.call(&Request::Members)$($wait)*?.members()
        }

        /// Returns the members that match a filter.
        pub $($of)? fn members_filtered(&$($mutable)? $this, filter: MembersFiltered) -> Result<Vec<Member>, Error> {
            $this.call(&Request::MembersFiltered(filter))$($wait)*?.members()
        }

        /// Joins the cluster of these members. Returns the number of members reached. With `replay`, the agent also
        /// handles user events from before the join.
        pub $($of)? fn join<A: AsRef<str>>(&$($mutable)? $this, members: &[A], replay: bool) -> Result<u32, Error> {
            let existing = members.iter().map(|addr| addr.as_ref().to_owned()).collect();
            match $this.call(&Request::Join(Join { existing, replay }))$($wait)*? {
                Reply::Joined(reached) => Ok(reached),
                _ => Err(Error::Malformed(Malformed)),
            }
        }

        /// Makes the agent leave its cluster and exit.
        pub $($of)? fn leave(&$($mutable)? $this) -> Result<(), Error> {
            $this.call(&Request::Leave)$($wait)*.map(drop)
        }

        /// Marks a failed member as left. With `prune`, it is also removed from the member list.
        pub $($of)? fn force_leave(&$($mutable)? $this, member: &str, prune: bool) -> Result<(), Error> {
            $this.call(&Request::ForceLeave(ForceLeave { node: member.into(), prune }))$($wait)*.map(drop)
        }

        /// Sends a user event to all members.
        pub $($of)? fn event(&$($mutable)? $this, name: &str, payload: &[u8], coalesce: bool) -> Result<(), Error> {
            let event = Event { coalesce, name: name.into(), payload: payload.into() };
            $this.call(&Request::Event(event))$($wait)*.map(drop)
        }

        /// Deletes the tags in `delete` of the agent, then sets those in `set`.
        pub $($of)? fn tags<A: AsRef<str>>(&$($mutable)? $this, set: &[(A, A)], delete: &[A]) -> Result<(), Error> {
            let text = |text: &A| text.as_ref().to_owned();
            let tags = set.iter().map(|(name, value)| (text(name), text(value))).collect();
            let tags = Tags { delete_tags: delete.iter().map(text).collect(), tags };
            $this.call(&Request::Tags(tags))$($wait)*.map(drop)
        }

        /// Responds to a [`Record::Query`] with this `id`.
        pub $($of)? fn respond(&$($mutable)? $this, id: u64, payload: &[u8]) -> Result<(), Error> {
            $this.call(&Request::Respond(Respond { id, payload: payload.into() }))$($wait)*.map(drop)
        }

        /// Installs a key, in base64, on all members.
        pub $($of)? fn install_key(&$($mutable)? $this, key: &str) -> Result<KeyReport, Error> {
            $this.call(&Request::InstallKey(Key { key: key.into() }))$($wait)*?.keys()
        }

        /// Makes an installed key the primary one, which encrypts messages, on all members.
        pub $($of)? fn use_key(&$($mutable)? $this, key: &str) -> Result<KeyReport, Error> {
            $this.call(&Request::UseKey(Key { key: key.into() }))$($wait)*?.keys()
        }

        /// Removes a key from all members.
        pub $($of)? fn remove_key(&$($mutable)? $this, key: &str) -> Result<KeyReport, Error> {
            $this.call(&Request::RemoveKey(Key { key: key.into() }))$($wait)*?.keys()
        }

        /// Returns how many members have each key.
        pub $($of)? fn list_keys(&$($mutable)? $this) -> Result<KeyReport, Error> {
            $this.call(&Request::ListKeys)$($wait)*?.keys()
        }

        /// Returns the counters of the agent, by section and name.
        pub $($of)? fn stats(&$($mutable)? $this) -> Result<BTreeMap<String, BTreeMap<String, String>>, Error> {
            match $this.call(&Request::Stats)$($wait)*? {
                Reply::Stats(stats) => Ok(stats),
                _ => Err(Error::Malformed(Malformed)),
            }
        }

        /// Returns texts for a bug report, such as the recent log, by name. Only agents of swim support this.
        pub $($of)? fn report(&$($mutable)? $this) -> Result<BTreeMap<String, String>, Error> {
            match $this.call(&Request::Report)$($wait)*? {
                Reply::Report(texts) => Ok(texts),
                _ => Err(Error::Malformed(Malformed)),
            }
        }

        /// Bans a member with a text signed by the operator. Returns whether the agent already knew the ban. Only
        /// agents of swim support this.
        pub $($of)? fn ban(&$($mutable)? $this, ban: &str) -> Result<bool, Error> {
            match $this.call(&Request::Ban(Ban { ban: ban.into() }))$($wait)*? {
                Reply::Banned { was_known } => Ok(was_known),
                _ => Err(Error::Malformed(Malformed)),
            }
        }

        /// Returns the network coordinate of a member, if the agent knows it.
        pub $($of)? fn coordinate(&$($mutable)? $this, member: &str) -> Result<Option<Coordinate>, Error> {
            match $this.call(&Request::GetCoordinate(GetCoordinate { node: member.into() }))$($wait)*? {
                Reply::Coordinate(coordinate) => Ok(coordinate),
                _ => Err(Error::Malformed(Malformed)),
            }
        }
    };
}

#[cfg(any(feature = "smol", feature = "tokio"))]
pub(crate) use commands;

/// A connection to an agent, over TCP, a Unix socket, or any other byte stream.
///
/// Commands have no timeout, because some take long. To limit them, set a timeout on the [`socket`](Self::socket), and
/// drop the client after a command has timed out: its reply may still arrive.
#[derive(Debug)]
pub struct Client<S = TcpStream> {
    socket: S,
    session: ClientSession,
    /// Records that have arrived while a command waited for its reply.
    records: RecordQueue,
}

impl Client {
    /// Connects over TCP. `token` is the agent's `rpc_auth`, if it has one.
    ///
    /// # Errors
    ///
    /// [`Error`], if the connection fails or the token is invalid.
    pub fn connect(agent: impl ToSocketAddrs, token: Option<&str>) -> Result<Self, Error> {
        let socket = TcpStream::connect(agent)?;
        socket.set_nodelay(true)?;
        Self::over(socket, token)
    }
}

#[cfg(unix)]
impl Client<std::os::unix::net::UnixStream> {
    /// Connects to the Unix socket at `path`.
    ///
    /// # Errors
    ///
    /// Fails like [`connect`](Client::connect).
    pub fn connect_unix(path: impl AsRef<std::path::Path>, token: Option<&str>) -> Result<Self, Error> {
        Self::over(std::os::unix::net::UnixStream::connect(path)?, token)
    }
}

/// Every command can fail with an [`Error`].
#[allow(clippy::missing_errors_doc, reason = "the sentence above holds for all methods")]
impl<S: Read + Write> Client<S> {
    /// Performs the handshake on an open connection.
    pub fn over(socket: S, token: Option<&str>) -> Result<Self, Error> {
        let mut client = Self { socket, session: ClientSession::new(), records: RecordQueue::default() };
        client.call(&Request::Handshake(Handshake { version: VERSION }))?;
        if let Some(token) = token {
            client.call(&Request::Auth(Auth { auth_key: token.into() }))?;
        }
        Ok(client)
    }

    /// Returns the socket, for example to set timeouts.
    pub fn socket(&self) -> &S {
        &self.socket
    }

    /// Sends a request and waits for its reply.
    pub fn call(&mut self, request: &Request) -> Result<Reply, Error> {
        self.send(request).map(|(_, reply)| reply)
    }

    /// Returns the sequence number of the request with its reply, and queues records that arrive before it.
    fn send(&mut self, request: &Request) -> Result<(u64, Reply), Error> {
        let (number, mut buf) = (self.session.send(request), Vec::new());
        self.session.poll_transmit(&mut buf);
        self.socket.write_all(&buf)?;
        loop {
            match self.next_message()? {
                Message::Reply { seq, reply } if seq == number => {
                    let reply = reply.map_err(Error::Refused)?;
                    self.records.on_request(seq, request);
                    return Ok((seq, reply));
                }
                Message::Record { seq, record } => self.records.push(seq, record),
                Message::Reply { .. } => {}
            }
        }
    }

    fn next_message(&mut self) -> Result<Message, Error> {
        let mut buf = [0; 4_096];
        loop {
            if let Some(message) = self.session.poll_message()? {
                return Ok(message);
            }
            match self.socket.read(&mut buf) {
                Ok(0) => return Err(Error::Io(io::ErrorKind::UnexpectedEof.into())),
                Ok(len) => self.session.handle_data(&buf[..len]),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Waits for the next record of any stream, monitor or query. Returns it with the sequence number of that request.
    pub fn next_record(&mut self) -> Result<(u64, Record), Error> {
        loop {
            if let Some(record) = self.records.pop() {
                return Ok(record);
            }
            if let Message::Record { seq, record } = self.next_message()? {
                return Ok((seq, record));
            }
        }
    }

    /// Subscribes to events; see [`EventFilter`](crate::EventFilter) for the syntax. Returns the number for
    /// [`stop`](Self::stop).
    pub fn stream(&mut self, filter: &str) -> Result<u64, Error> {
        self.send(&Request::Stream(Stream { filter: filter.into() })).map(|(seq, _)| seq)
    }

    /// Subscribes to log lines of at least this [`LogLevel`](crate::LogLevel). Returns the number for
    /// [`stop`](Self::stop).
    pub fn monitor(&mut self, level: &str) -> Result<u64, Error> {
        self.send(&Request::Monitor(Monitor { log_level: level.into() })).map(|(seq, _)| seq)
    }

    /// Ends a stream or monitor. Records that the agent has already sent may still arrive.
    pub fn stop(&mut self, seq: u64) -> Result<(), Error> {
        self.call(&Request::Stop(Stop { seq })).map(drop)
    }

    /// Sends a query to members. Their responses arrive as [records](Self::next_record) with the returned number, until
    /// [`Record::Done`].
    pub fn query(&mut self, query: Query) -> Result<u64, Error> {
        self.send(&Request::Query(query)).map(|(seq, _)| seq)
    }

    commands!([] [mut] self []);
}
