//! Connection of one client, the records that it receives, and the audit log of commands.

use std::collections::BTreeMap;
use std::future::ready;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use serde_json::json;
use serf_rpc::{Call, Change, EventFilter, LogLevel, Record, Reply, Request, Right, ServerSession, Status};
use smol::channel::{self, Receiver, Sender};
use smol::future::FutureExt;
use smol::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use smol::stream::{self, Stream, StreamExt};
use smol::{Task, Timer};
use swim_core::{Ban, Entry};
use swim_talk::ResponseError;

use super::locks::{self, ClientLock};
use super::{Agent, channels, members, stores};
use crate::clock::today;
use crate::credentials::{read_key, without_keys};
use crate::json;
use crate::losses::Loss;
use crate::ports::ClientSlot;
use crate::reports::messages::{Answers, INTERNAL, Query, QueryReply};
use crate::reports::{Feed, LogLine, Report};
use crate::serf_events::SerfEvent;
use crate::sync::{Hub, Mutex, Received};
use crate::tasks::{self, timeout};
use crate::text::{self, Label, Line, printable};
use crate::time::format_log_date;

/// Maximum number of queued records. While the queue is full, the streams that feed it wait.
const RECORDS_MAX: usize = 64;
/// Time for a client to read what is sent at once.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Time for a refused client to send the rest of its request.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);

struct Client {
    agent: Arc<Agent>,
    /// Name of the local user, or address of the remote peer.
    peer: String,
    slot: ClientSlot,
    session: ServerSession,
    /// Version of the tokens that the session has.
    tokens_version: u64,
    records: Sender<(u64, Record)>,
    /// Tasks that send records, by the sequence number of the request.
    streams: BTreeMap<u64, Task<()>>,
    queries: PendingQueries,
    lock: ClientLock,
}

type PendingReply = Pin<Box<dyn Future<Output = Result<Reply, String>> + Send>>;

enum ClientInput {
    Reply(Result<Reply, String>),
    Bytes(usize),
    Record(u64, Record),
}

/// Serves a client until it disconnects or stops reading.
pub(super) async fn serve<S>(
    mut stream: S,
    slot: ClientSlot,
    peer: String,
    agent: Arc<Agent>,
) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let (records, queued_records) = channel::bounded(RECORDS_MAX);
    let tokens_version = agent.tokens.version();
    let session = ServerSession::with_tokens(agent.tokens.all());
    let (streams, queries) = (BTreeMap::new(), PendingQueries::default());
    let lock = ClientLock::default();
    let mut client = Client { agent, peer, slot, session, tokens_version, records, streams, queries, lock };
    client.run(&mut stream, &queued_records).await
}

impl Client {
    async fn run<S>(&mut self, stream: &mut S, queued_records: &Receiver<(u64, Record)>) -> io::Result<()>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (mut input, mut output) = (vec![0; 4_096], Vec::new());
        // One request is handled at a time. Records are sent meanwhile.
        let mut pending: Option<(Call, PendingReply)> = None;
        loop {
            let request = if pending.is_none() { self.session.poll_request() } else { None };
            if let Some(why) = self.session.take_refusal() {
                let (client, why) = (self.name(), printable(&why));
                let line = || Line::new(Label::warning("refused"), &*client, &*why);
                let object =
                    || json::object(json!({"event": "command_refused", "by": client, "reason": why}));
                self.agent.output.log(&self.agent.feed, line, object);
            }
            if let Some((call, request)) = request {
                if let Some(command) = describe(&request) {
                    self.agent.log_command(&self.name(), &command);
                }
                pending = Some((call, self.handle_request(call.seq(), request)));
            }
            if self.session.poll_transmit(&mut output) {
                timeout(WRITE_TIMEOUT, stream.write_all(&output)).await?;
                // The session may have buffered another request.
                continue;
            }
            if self.session.has_ended() {
                // Unread input would reset the connection before the client has read the reason.
                stream.close().await?;
                timeout(LINGER_TIMEOUT, smol::io::copy(stream, smol::io::sink())).await?;
                return Ok(());
            }
            self.slot.renew(pending.is_some() || !self.streams.is_empty());
            let reply_or_bytes = async {
                match &mut pending {
                    Some((_, reply)) => Ok(ClientInput::Reply(reply.await)),
                    None => stream.read(&mut input).await.map(ClientInput::Bytes),
                }
            };
            let record = async {
                let (seq, record) = queued_records.recv().await.map_err(io::Error::other)?;
                Ok(ClientInput::Record(seq, record))
            };
            let next = reply_or_bytes.or(record).await?;
            let (version, was_trusted) = (self.agent.tokens.version(), self.session.is_trusted());
            if std::mem::replace(&mut self.tokens_version, version) != version {
                self.session.set_tokens(self.agent.tokens.all());
            }
            if was_trusted && !self.session.is_trusted() {
                // A reload has removed the token of the client.
                return Ok(());
            }
            match next {
                ClientInput::Reply(reply) => {
                    if let Some((call, _)) = pending.take() {
                        match reply {
                            Ok(reply) => self.session.reply(call, Ok(reply)),
                            Err(why) => self.session.reply(call, Err(&why)),
                        }
                    }
                }
                ClientInput::Bytes(0) => return Ok(()),
                ClientInput::Bytes(len) => self.session.handle_data(&input[..len]),
                // Written before the next one, because the session has no room for several long records.
                ClientInput::Record(seq, record) => drop(self.session.send(seq, &record)),
            }
        }
    }

    /// Returns the name of the token, if it has one, and the peer.
    fn name(&self) -> String {
        match self.session.client() {
            Some(name) => format!("{} ({})", printable(name), self.peer),
            None => self.peer.clone(),
        }
    }

    fn handle_request(&mut self, seq: u64, request: Request) -> PendingReply {
        match request {
            Request::Stream(_)
            | Request::Monitor(_)
            | Request::Query(_)
            | Request::Stop(_)
            | Request::Respond(_) => Box::pin(ready(self.handle_stream_request(seq, request))),
            request => {
                let agent = Arc::clone(&self.agent);
                Box::pin(async move { agent.handle_request(request).await })
            }
        }
    }

    /// Handles requests about records, which belong to this connection.
    fn handle_stream_request(&mut self, seq: u64, request: Request) -> Result<Reply, String> {
        match request {
            Request::Stream(stream) => {
                let filter =
                    stream.filter.parse().map_err(|error: serf_rpc::InvalidFilter| error.to_string())?;
                let events = event_records(&self.agent.events, filter, self.queries.clone());
                self.start_stream(seq, events);
            }
            Request::Monitor(monitor) => {
                let level = monitor.log_level.parse();
                let level = level.map_err(|error: serf_rpc::UnknownLevel| error.to_string())?;
                self.start_stream(
                    seq,
                    log_records(&self.agent.feed, level, self.session.right() == Right::All),
                );
            }
            Request::Query(query) => {
                let Agent { handle, store, locks, peers, .. } = &*self.agent;
                let values =
                    stores::read(handle, *store, &query).or_else(|| channels::answer(handle, peers, &query));
                match values.or_else(|| self.lock.answer(locks.as_ref().map(|node| &node.locks), &query)) {
                    Some(values) => self.start_stream(seq, values?),
                    None => self.start_stream(seq, answer_records(self.agent.start_query(&query)?)),
                }
            }
            Request::Stop(stop) => drop(self.streams.remove(&stop.seq)),
            Request::Respond(respond) => self.queries.respond(respond.id, &respond.payload)?,
            request => return Err(format!("{} has no records", request.command())),
        }
        Ok(Reply::Done)
    }

    /// Sends the records of a stream until it ends or the client disconnects.
    fn start_stream(&mut self, seq: u64, stream: impl Stream<Item = Record> + Send + 'static) {
        let records = self.records.clone();
        let sending = async move {
            let mut stream = pin!(stream);
            while let Some(record) = stream.next().await
                && records.send((seq, record)).await.is_ok()
            {}
        };
        self.streams.retain(|_, stream| !stream.is_finished());
        self.streams.insert(seq, tasks::spawn(sending));
    }
}

impl Agent {
    /// Logs a command for operators, with the client that sent it.
    pub(super) fn log_command(&self, client: &str, command: &str) {
        let line = || Line::new(Label::plain("command"), client, command);
        let object = || json::object(json!({"event": "command", "by": client, "command": command}));
        self.output.log(&self.feed, line, object);
    }
}

/// Returns the equivalent command line of `swim`, without payloads and keys. Requests that change nothing are not
/// logged.
fn describe(request: &Request) -> Option<String> {
    Some(match request {
        Request::Event(event) => format!("event {}", printable(&event.name)),
        Request::Query(query) if query.name == locks::ACQUIRE => {
            format!("lock {}", printable(&String::from_utf8_lossy(&query.payload)))
        }
        Request::Query(query) if query.name == channels::SET => {
            format!("state set {}", printable(&channels::split_write(&query.payload).0))
        }
        Request::Query(query) if query.name == channels::REMOVE => {
            format!("state remove {}", printable(&String::from_utf8_lossy(&query.payload)))
        }
        Request::Query(query) if query.name.starts_with(INTERNAL) => return None,
        Request::Query(query) => format!("query {}", printable(&query.name)),
        Request::Tags(tags) => {
            let unset = (!tags.delete_tags.is_empty())
                .then(|| format!("unset {}", printable(&tags.delete_tags.join(" "))));
            let set = tags.tags.iter().map(|(key, value)| text::assignment(key, Some(value.as_bytes())));
            let set = (!tags.tags.is_empty()).then(|| format!("set {}", set.collect::<Vec<_>>().join(", ")));
            unset.into_iter().chain(set).collect::<Vec<_>>().join("; ")
        }
        Request::Join(join) => format!("join {}", printable(&join.existing.join(" "))),
        Request::Leave => "leave".into(),
        Request::ForceLeave(force_leave) => {
            let prune = if force_leave.prune { " --prune" } else { "" };
            format!("force-leave {}{prune}", printable(&force_leave.node))
        }
        Request::Ban(ban) => {
            let member = ban.ban.parse::<Ban>().map(|ban| printable(ban.name().as_str()));
            format!("ban {}", member.unwrap_or_else(|_| "(invalid)".into()))
        }
        Request::InstallKey(key) => format!("keys install {}", fingerprint(&key.key)),
        Request::UseKey(key) => format!("keys use {}", fingerprint(&key.key)),
        Request::RemoveKey(key) => format!("keys remove {}", fingerprint(&key.key)),
        _ => return None,
    })
}

/// Returns the fingerprint of a key. Clients may send one instead of a key, and it is returned as it is.
pub(super) fn fingerprint(key: &str) -> String {
    read_key(key).map_or_else(|_| printable(&without_keys(key)), |key| key.fingerprint().to_string())
}

/// Maximum number of queries that one client can leave unanswered. The oldest is dropped for a new one.
const QUERIES_MAX: usize = 1_024;
/// Maximum number of queued events for one client.
const EVENTS_MAX: usize = 512;

/// Queries of other members that a client has received and may answer.
#[derive(Clone, Default)]
struct PendingQueries(Arc<Mutex<QueriesById>>);

#[derive(Default)]
struct QueriesById {
    last_id: u64,
    queries: BTreeMap<u64, Arc<Query>>,
}

impl PendingQueries {
    /// Returns the id of the query, which is unique for this client. A passive client cannot answer it.
    fn add(&self, query: &Arc<Query>, is_passive: bool) -> u64 {
        let mut pending = self.lock();
        pending.last_id += 1;
        let id = pending.last_id;
        // The sender waits for as long as anybody keeps the query.
        if is_passive {
            return id;
        }
        if pending.queries.len() >= QUERIES_MAX {
            pending.queries.pop_first();
        }
        pending.queries.insert(id, Arc::clone(query));
        id
    }

    fn respond(&self, id: u64, payload: &[u8]) -> Result<(), String> {
        // Answered queries stay until their timeout, so that the error for a second answer differs from that for a late
        // one.
        let query = self.lock().queries.get(&id).cloned();
        let query = query.ok_or("No pending queries matching ID")?;
        query.respond(payload).map_err(|error| match error {
            ResponseError::Closed => "response already sent".into(),
            error => error.to_string(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, QueriesById> {
        let mut pending = self.0.lock();
        pending.queries.retain(|_, query| !query.time_left().is_zero());
        pending
    }
}

/// Returns the events that match the filter of a client.
fn event_records(
    events: &Hub<SerfEvent>,
    filter: EventFilter,
    queries: PendingQueries,
) -> impl Stream<Item = Record> + use<> {
    let is_passive = filter.is_passive();
    let reports_losses = filter.accepts(&Record::Missed(0));
    let gets_joins = filter.accepts(&Record::Members { change: Change::Join, members: Vec::new() });
    let is_wanted = move |event: &SerfEvent| match event {
        SerfEvent::UpdateInJoin(_) if gets_joins => false,
        event => record(event).is_some_and(|record| filter.accepts(&record)),
    };
    events.subscribe(EVENTS_MAX, Some(Loss::Client), is_wanted).into_stream().filter_map(move |received| {
        match received {
            Received::Item(event) => {
                let mut record = record(&event)?;
                if let (Record::Query { id, .. }, SerfEvent::Query(query)) = (&mut record, &*event) {
                    *id = queries.add(query, is_passive);
                }
                Some(record)
            }
            Received::Missed(count) => reports_losses.then_some(Record::Missed(count)),
        }
    })
}

/// Converts an event for clients of Serf. Returns `None` for events that Serf does not have.
fn record(event: &SerfEvent) -> Option<Record> {
    Some(match event {
        SerfEvent::Members { change, members } => members_record(*change, members),
        SerfEvent::UpdateInJoin(members) => members_record(Change::Update, members),
        SerfEvent::User(event) => Record::User {
            coalesce: event.coalesce,
            time: event.time,
            name: event.name.clone(),
            payload: event.payload.clone(),
        },
        SerfEvent::Query(query) => Record::Query {
            id: 0,
            time: query.time,
            name: query.name.clone(),
            payload: query.payload.clone(),
        },
        SerfEvent::Channel(_) | SerfEvent::Trouble { .. } => return None,
    })
}

fn members_record(change: Change, members: &[Entry]) -> Record {
    let status = match change {
        Change::Failed | Change::Banned => Status::Failed,
        Change::Leave | Change::Reap => Status::Left,
        _ => Status::Alive,
    };
    let to_member = |Entry { peer, registers }: &Entry| {
        let registers = registers.iter().map(|(key, value)| (&**key, &**value));
        members::to_member(peer.name.as_str(), &peer.addr, status, registers)
    };
    Record::Members { change, members: members.iter().map(to_member).collect() }
}

/// Returns recent log lines, and then new ones. Commands and their output may contain secrets, so only a client with
/// all rights gets them.
fn log_records(feed: &Feed, least: LogLevel, has_all_rights: bool) -> impl Stream<Item = Record> + use<> {
    let record = move |line: &LogLine| {
        Record::Log(format!("{} {}", stamp(line), if has_all_rights { &line.text } else { line.public() }))
    };
    feed.subscribe_to_log(least).into_stream().filter_map(move |received| match received {
        Received::Item(report) => match &*report {
            Report::Log(line) => Some(record(line)),
            _ => None,
        },
        Received::Missed(count) => {
            let text = format!("this client reads too slowly: up to {count} lines are missing here");
            Some(record(&LogLine { at: today(), level: LogLevel::Warn, text, public: None }))
        }
    })
}

/// Returns the prefix of a log line in the format of Serf: `2006/01/02 15:04:05 [INFO]`.
pub(super) fn stamp(line: &LogLine) -> String {
    format!("{} [{}]", format_log_date(line.at), line.level.as_str())
}

/// A query that a client has sent.
pub(super) struct OpenQuery {
    pub(super) answers: Answers,
    /// Whether the client wants to know who has received the query.
    pub(super) acks: bool,
    pub(super) timeout: Duration,
    /// Whether the client accepts the end before the timeout, and errors of members.
    pub(super) until_answered: bool,
}

/// Returns the answers to a query, and then the end. That is sent at the timeout by default, because the Go client of
/// Serf may lose answers if the end follows them immediately.
fn answer_records(query: OpenQuery) -> impl Stream<Item = Record> {
    let OpenQuery { answers, acks, timeout, until_answered } = query;
    let deadline = Timer::after(timeout);
    let end = async move {
        if !until_answered {
            deadline.await;
        }
        Record::Done
    };
    let answers = stream::unfold(answers, |answers| async { Some((answers.next().await?, answers)) });
    let records = answers.filter_map(move |(from, said)| {
        let from = from.as_str().to_owned();
        match said {
            QueryReply::Received => acks.then_some(Record::Ack { from }),
            QueryReply::Answer(payload) => Some(Record::Response { from, payload }),
            // Serf does not have this record.
            QueryReply::Failed(why) | QueryReply::Unknown(why) => {
                until_answered.then_some(Record::Failed { from, why })
            }
        }
    });
    records.chain(stream::once_future(end))
}

#[cfg(test)]
mod tests {
    use serf_rpc::{Key, Tags};

    use super::*;

    #[test]
    fn a_logged_command_contains_neither_keys_nor_control_characters() {
        let key = "0123456789abcdef".repeat(4);
        let command = describe(&Request::InstallKey(Key { key: key.clone() })).expect("it is logged");
        assert!(command.starts_with("keys install ") && !command.contains(&key[..32]), "{command}");
        let tags = Tags { delete_tags: vec!["a".into()], tags: [("b".into(), "\x1b[2J".into())].into() };
        assert_eq!(describe(&Request::Tags(tags)).as_deref(), Some("unset a; set b = \\u{1b}[2J"));
        assert_eq!(describe(&Request::Members), None);
    }
}
