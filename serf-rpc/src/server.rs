//! The agent's side of a connection, without IO, and the access tokens of its clients.

use std::collections::BTreeMap;
use std::fmt;

use crate::record::Record;
use crate::reply::{self, Body, Reply};
use crate::request::{Header, Request};
use crate::wire::ValueBuffer;
use crate::{EventFilter, LogLevel, Malformed, VERSION};

/// Maximum length of the header or body of a request, in bytes. Serf's clients send a few hundred.
const REQUEST_MAX: usize = 128 << 10;
/// Maximum length of the output queue, in bytes. While it is exceeded, records are dropped and requests wait.
const OUTPUT_MAX: usize = 1 << 20;
/// Maximum number of streams and monitors per client.
const STREAMS_MAX: usize = 64;

/// The agent's state of a connection to a client.
///
/// Pass received bytes to [`handle_data`](Self::handle_data), reply to each request of
/// [`poll_request`](Self::poll_request), and send the bytes of [`poll_transmit`](Self::poll_transmit). Once the session
/// [has ended](Self::has_ended), send the remaining bytes and close the connection.
///
/// The session handles handshake, authentication, permissions and the limits on streams itself. `poll_request` returns
/// only requests that the client may make.
#[derive(Debug)]
pub struct ServerSession {
    tokens: Vec<Token>,
    stage: Stage,
    received: ValueBuffer,
    /// Header of a request whose body has not arrived yet.
    header: Option<Header>,
    /// Open streams and monitors, by the sequence number of their request.
    streams: BTreeMap<u64, StreamKind>,
    out: Vec<u8>,
    /// See [`take_refusal`](Self::take_refusal).
    refusal: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    AwaitingHandshake,
    AwaitingAuth,
    /// With the index of the client's token; `None` if the agent does not require one.
    Authenticated(Option<usize>),
    Ended,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StreamKind {
    Events,
    Log,
}

/// A request that the agent must [`reply`](ServerSession::reply) to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "the client waits for a reply"]
pub struct Call {
    seq: u64,
    body: Body,
}

impl Call {
    /// Returns the sequence number of the request, which is also that of its records.
    #[must_use]
    pub fn seq(&self) -> u64 {
        self.seq
    }
}

impl ServerSession {
    /// Creates the state of a new connection. The client must authenticate with `token`, if there is one.
    #[must_use]
    pub fn new(token: Option<&str>) -> Self {
        Self::with_tokens(token.map(Token::new))
    }

    /// Creates the state of a new connection whose client must authenticate with one of these tokens, and gets its
    /// rights. Without tokens, the client may do everything.
    #[must_use]
    pub fn with_tokens(tokens: impl IntoIterator<Item = Token>) -> Self {
        Self {
            tokens: tokens.into_iter().collect(),
            stage: Stage::AwaitingHandshake,
            received: ValueBuffer::new(REQUEST_MAX),
            header: None,
            streams: BTreeMap::new(),
            out: Vec::new(),
            refusal: None,
        }
    }

    /// Returns the last failure of authentication or authorization since the previous call, for the log.
    pub fn take_refusal(&mut self) -> Option<String> {
        self.refusal.take()
    }

    /// Replaces the tokens. A client whose token was removed must authenticate again.
    pub fn set_tokens(&mut self, tokens: impl IntoIterator<Item = Token>) {
        let previous = self.token().cloned();
        let was_open = self.stage == Stage::Authenticated(None);
        self.tokens = tokens.into_iter().collect();
        if self.is_trusted() {
            let index = previous.and_then(|previous| self.tokens.iter().position(|token| *token == previous));
            let is_open = was_open && self.tokens.is_empty();
            self.stage =
                if index.is_some() || is_open { Stage::Authenticated(index) } else { Stage::AwaitingAuth };
        }
    }

    /// Returns whether the client is authenticated, or the agent does not require it.
    #[must_use]
    pub fn is_trusted(&self) -> bool {
        matches!(self.stage, Stage::Authenticated(_))
    }

    /// Returns the name of the client's token, if it has one.
    #[must_use]
    pub fn client(&self) -> Option<&str> {
        self.token()?.name.as_deref()
    }

    /// Returns the right of an authenticated client. It has all if the agent requires no token.
    #[must_use]
    pub fn right(&self) -> Right {
        match self.token() {
            Some(token) => token.right,
            None if self.is_trusted() => Right::All,
            None => Right::Read,
        }
    }

    fn token(&self) -> Option<&Token> {
        let Stage::Authenticated(Some(index)) = self.stage else { return None };
        self.tokens.get(index)
    }

    /// Handles bytes that were received from the client.
    ///
    /// Stop reading from the connection while requests wait for a reply: a client that exceeds the input buffer is
    /// disconnected.
    pub fn handle_data(&mut self, bytes: &[u8]) {
        if self.received.len() > REQUEST_MAX {
            self.stage = Stage::Ended;
        }
        if self.stage != Stage::Ended {
            self.received.push(bytes);
        }
    }

    /// Returns the next request, which needs a [`reply`](Self::reply). Requests wait while the client does not read its
    /// output.
    pub fn poll_request(&mut self) -> Option<(Call, Request)> {
        while self.stage != Stage::Ended && self.out.len() < OUTPUT_MAX {
            match self.next_request() {
                Ok(Some((seq, request))) => {
                    let call = Call { seq, body: Body::of_reply_to(&request) };
                    let (right, action) = required_right(&request);
                    if let Some(token) = self.token().filter(|token| token.right < right) {
                        let why =
                            format!("{} may not {action}", token.name.as_deref().unwrap_or("this token"));
                        self.reply(call, Err(&why));
                        self.refusal = Some(why);
                        continue;
                    }
                    match self.handle_session_request(seq, &request) {
                        Ok(true) => return Some((call, request)),
                        Ok(false) => self.send_header(seq, ""),
                        Err(why) => self.send_header(seq, &why),
                    }
                }
                Ok(None) => break,
                Err(Malformed) => self.stage = Stage::Ended,
            }
        }
        None
    }

    fn next_request(&mut self) -> Result<Option<(u64, Request)>, Malformed> {
        let header = match self.header.take() {
            Some(header) => header,
            None => match self.received.next()? {
                Some(value) => Header::read(value)?,
                None => return Ok(None),
            },
        };
        let seq = header.seq;
        if self.stage == Stage::AwaitingHandshake && header.command != "handshake" {
            return Ok(self.end(seq, "Handshake required"));
        }
        let Some(fields) = header.fields() else { return Ok(self.end(seq, "Unsupported command")) };
        if fields.is_empty() {
            return header.request(&[]).map(|request| Some((seq, request)));
        }
        match self.received.next() {
            Ok(Some(body)) => header.request(body).map(|request| Some((seq, request))),
            Ok(None) => {
                self.header = Some(header);
                Ok(None)
            }
            Err(Malformed) => match self.received.is_too_long() {
                true => Ok(self.end(seq, &format!("Request exceeds the limit of {} KiB", REQUEST_MAX >> 10))),
                false => Err(Malformed),
            },
        }
    }

    /// Handles requests about the session itself: handshake, authentication, and opening streams. Returns whether the
    /// agent has to handle the request, too, or the error for the client.
    fn handle_session_request(&mut self, seq: u64, request: &Request) -> Result<bool, String> {
        match request {
            Request::Handshake(_) if self.stage != Stage::AwaitingHandshake => {
                Err("Handshake already performed".into())
            }
            Request::Handshake(handshake) if handshake.version != VERSION => {
                Err("Unsupported IPC version".into())
            }
            Request::Handshake(_) => {
                self.stage =
                    if self.tokens.is_empty() { Stage::Authenticated(None) } else { Stage::AwaitingAuth };
                Ok(false)
            }
            Request::Auth(auth) => {
                let index = self.tokens.iter().position(|token| token.matches(&auth.auth_key));
                // Clients may send an empty token to an agent that does not require one.
                if index.is_none() && !(self.tokens.is_empty() && auth.auth_key.is_empty()) {
                    let why = "Invalid authentication token";
                    self.refusal = Some(why.into());
                    return Err(why.into());
                }
                self.stage = Stage::Authenticated(index);
                Ok(false)
            }
            _ if !self.is_trusted() => Err("Authentication required".into()),
            Request::Stream(stream) => {
                stream.filter.parse::<EventFilter>().map_err(|why| why.to_string())?;
                self.open_stream(seq, StreamKind::Events).map(|()| true)
            }
            Request::Monitor(monitor) => {
                monitor.log_level.parse::<LogLevel>().map_err(|why| why.to_string())?;
                if self.streams.values().any(|&kind| kind == StreamKind::Log) {
                    return Err("Monitor already exists".into());
                }
                self.open_stream(seq, StreamKind::Log).map(|()| true)
            }
            Request::Stop(stop) => {
                self.streams.remove(&stop.seq);
                Ok(true)
            }
            _ => Ok(true),
        }
    }

    fn open_stream(&mut self, seq: u64, kind: StreamKind) -> Result<(), String> {
        if self.streams.contains_key(&seq) {
            return Err("Stream with given sequence exists".into());
        }
        if self.streams.len() == STREAMS_MAX {
            return Err(format!("Client has {STREAMS_MAX} streams already"));
        }
        self.streams.insert(seq, kind);
        Ok(())
    }

    /// Sends the reply to a request. An error is a text for humans; use Serf's text where there is one, because clients
    /// may compare it.
    pub fn reply(&mut self, call: Call, reply: Result<Reply, &str>) {
        let Call { seq, body } = call;
        match reply {
            Ok(reply) if reply.body() == body => {
                self.send_header(seq, &reply.error());
                reply.write_body(&mut self.out);
            }
            Ok(_) => self.reply(call, Err("the agent returned a reply of the wrong type")),
            Err(why) => {
                self.streams.remove(&seq);
                self.send_header(seq, why);
                body.empty().write_body(&mut self.out);
            }
        }
    }

    /// Sends a record that belongs to the request `seq`. Returns `false` if the record is dropped, because the stream
    /// was stopped or the client reads too slowly.
    pub fn send(&mut self, seq: u64, record: &Record) -> bool {
        let is_open = match record {
            Record::Ack { .. } | Record::Response { .. } | Record::Failed { .. } | Record::Done => true,
            Record::Log(_) => self.streams.get(&seq) == Some(&StreamKind::Log),
            _ => self.streams.get(&seq) == Some(&StreamKind::Events),
        };
        if !is_open || self.stage == Stage::Ended || self.out.len() >= OUTPUT_MAX {
            return false;
        }
        self.send_header(seq, "");
        record.write(&mut self.out);
        true
    }

    /// Replaces the content of `buf` with the bytes to send. Returns `false` if there are none.
    pub fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> bool {
        buf.clear();
        std::mem::swap(buf, &mut self.out);
        !buf.is_empty()
    }

    /// Returns whether to close the connection once the remaining bytes are sent.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        self.stage == Stage::Ended
    }

    fn end(&mut self, seq: u64, why: &str) -> Option<(u64, Request)> {
        self.send_header(seq, why);
        self.stage = Stage::Ended;
        None
    }

    /// `error` is empty for a success.
    fn send_header(&mut self, seq: u64, error: &str) {
        reply::Header::write(error, seq, &mut self.out);
    }
}

/// Queries that agents respond to themselves and that do not change anything: the reachability of a member, its view of
/// the cluster, the key-values that programs publish, state channels, and the list of locks.
const READ_ONLY_QUERIES: [&str; 9] = [
    "_serf_ping",
    "_serf_knows",
    "_serf_view",
    "_serf_store_keys",
    "_serf_store_value",
    "_serf_store_changes",
    "_serf_state_list",
    "_serf_state_changes",
    "_serf_lock_list",
];

/// Permissions of a client. Each includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Right {
    /// Read members, key-values, state channels, counters, events, the log, and the names of keys.
    Read,
    /// All of [`Read`](Self::Read), and send events and queries, and answer queries.
    Events,
    /// All of [`Events`](Self::Events), and take locks and write state channels.
    Send,
    /// Change the cluster, its keys and the agent.
    All,
}

/// A secret with which a client authenticates, and the permissions that it grants.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    name: Option<String>,
    right: Right,
    secret: String,
}

impl Token {
    /// Creates a token that permits everything.
    #[must_use]
    pub fn new(secret: &str) -> Self {
        Self { name: None, right: Right::All, secret: secret.into() }
    }

    /// Creates a token with a name, which appears in logs and error messages.
    #[must_use]
    pub fn named(name: &str, right: Right, secret: &str) -> Self {
        Self { name: Some(name.into()), right, secret: secret.into() }
    }

    /// Compares a token of a client with this one. Ignores surrounding white space and quotes, which editors and shells
    /// tend to add.
    fn matches(&self, auth_key: &str) -> bool {
        let (expected, actual) = (trim_quotes(&self.secret), trim_quotes(auth_key));
        // Compare all bytes. If the time depended on the first difference, the token could be guessed byte by byte.
        let difference = expected.bytes().zip(actual.bytes()).fold(0, |sum, (a, b)| sum | (a ^ b));
        expected.len() == actual.len() && difference == 0
    }
}

fn trim_quotes(text: &str) -> &str {
    let text = text.trim();
    let inner = ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.strip_suffix(quote));
    inner.map_or(text, str::trim)
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token").field("name", &self.name).field("right", &self.right).finish_non_exhaustive()
    }
}

/// Returns the permission that a request requires, and a description of the action for the error message.
fn required_right(request: &Request) -> (Right, &'static str) {
    match request {
        Request::Handshake(_)
        | Request::Auth(_)
        | Request::Members
        | Request::MembersFiltered(_)
        | Request::Stream(_)
        | Request::Monitor(_)
        | Request::Stop(_)
        | Request::ListKeys
        | Request::Stats
        | Request::Report
        | Request::GetCoordinate(_) => (Right::Read, "read"),
        Request::Query(query) if READ_ONLY_QUERIES.contains(&&*query.name) => (Right::Read, "read"),
        Request::Event(_) => (Right::Events, "send events"),
        Request::Query(query) if query.name.starts_with("_serf_lock_") => (Right::Send, "take locks"),
        Request::Query(query) if query.name.starts_with("_serf_state_") => {
            (Right::Send, "write state channels")
        }
        Request::Query(_) => (Right::Events, "send queries"),
        Request::Respond(_) => (Right::Events, "answer queries"),
        Request::Tags(_) => (Right::All, "change values"),
        Request::Join(_) => (Right::All, "join members"),
        Request::Leave => (Right::All, "make a node leave"),
        Request::ForceLeave(_) => (Right::All, "mark members as left"),
        Request::Ban(_) => (Right::All, "ban members"),
        Request::InstallKey(_) | Request::UseKey(_) | Request::RemoveKey(_) => (Right::All, "change keys"),
    }
}
