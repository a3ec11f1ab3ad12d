//! Peculiarities of Serf's agents that clients must handle, the blocking client on a socket, and payloads.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener};
use std::thread::{self, JoinHandle};

use serde_json::{Value, json};
use serf_rpc::*;

/// Encodes the header of a reply.
fn header(error: &str, seq: u8) -> Vec<u8> {
    let mut bytes = b"\x82\xa5Error".to_vec();
    bytes.push(0xa0 | u8::try_from(error.len()).expect("a short text"));
    bytes.extend_from_slice(error.as_bytes());
    bytes.extend_from_slice(b"\xa3Seq");
    bytes.push(seq);
    bytes
}

fn messages(client: &mut ClientSession, bytes: &[u8]) -> Vec<Message> {
    client.handle_data(bytes);
    std::iter::from_fn(|| client.poll_message().expect("messages")).collect()
}

#[test]
fn a_repeated_error_is_returned_once() {
    let mut client = ClientSession::new();
    client.send(&Request::Members);
    client.send(&Request::Leave);
    let mut bytes = header("Authentication required", 1).repeat(2);
    bytes.extend(header("", 2));
    let [Message::Reply { seq: 1, reply: Err(refusal) }, Message::Reply { seq: 2, reply: Ok(Reply::Done) }] =
        &messages(&mut client, &bytes)[..]
    else {
        panic!("two replies");
    };
    assert_eq!(refusal.text, "Authentication required");
}

#[test]
fn records_after_the_end_of_a_query_are_skipped() {
    let mut client = ClientSession::new();
    client.send(&Request::Query(Query::default()));
    let record = |kind: &[u8]| {
        let mut bytes = header("", 1);
        bytes.extend_from_slice(b"\x83\xa4From\xa0\xa7Payload\xc0\xa4Type");
        bytes.push(0xa0 | u8::try_from(kind.len()).expect("a short text"));
        bytes.extend_from_slice(kind);
        bytes
    };
    let mut bytes = header("", 1);
    bytes.extend(record(b"done"));
    bytes.extend(record(b"ack").repeat(100));
    assert_eq!(messages(&mut client, &bytes).len(), 2, "the reply and the end");
    client.send(&Request::Leave);
    assert_eq!(messages(&mut client, &header("", 2)).len(), 1);
}

#[test]
fn a_name_with_invalid_utf_8_is_returned_with_replacement_characters() {
    let mut client = ClientSession::new();
    client.send(&Request::Members);
    let mut bytes = header("", 1);
    bytes.extend_from_slice(b"\x81\xa7Members\x91\x8b\xa4Addr\xb0");
    bytes.extend("::ffff:10.0.0.1".parse::<std::net::Ipv6Addr>().expect("an address").octets());
    for name in
        ["DelegateCur", "DelegateMax", "DelegateMin", "Port", "ProtocolCur", "ProtocolMax", "ProtocolMin"]
    {
        bytes.push(0xa0 | u8::try_from(name.len()).expect("a short text"));
        bytes.extend_from_slice(name.as_bytes());
        bytes.push(1);
    }
    bytes.extend_from_slice(b"\xa4Name\xa3n\xff1\xa6Status\xa3odd\xa4Tags\xc0");
    let [Message::Reply { reply: Ok(Reply::Members(members)), .. }] = &messages(&mut client, &bytes)[..]
    else {
        panic!("members");
    };
    assert_eq!((&*members[0].name, members[0].status), ("n\u{fffd}1", Status::None));
    assert_eq!(members[0].socket_addr(), SocketAddr::from(([10, 0, 0, 1], 1)));
}

/// Starts an agent with one member that serves one client. Returns its address.
fn agent(token: &'static str) -> (SocketAddr, JoinHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let addr = listener.local_addr().expect("an address");
    let served = thread::spawn(move || {
        let (mut socket, _) = listener.accept().expect("a client");
        let (mut session, mut buf, mut out) = (ServerSession::new(Some(token)), [0; 100], Vec::new());
        while let Ok(len @ 1..) = socket.read(&mut buf) {
            session.handle_data(&buf[..len]);
            while let Some((call, request)) = session.poll_request() {
                serve(&mut session, call, &request, addr);
            }
            session.poll_transmit(&mut out);
            socket.write_all(&out).expect("the client reads");
        }
    });
    (addr, served)
}

fn serve(session: &mut ServerSession, call: Call, request: &Request, addr: SocketAddr) {
    match request {
        Request::Members => {
            let member = Member::new("n1", addr, Status::Alive, [].into());
            session.reply(call, Ok(Reply::Members(vec![member])));
        }
        Request::Event(Event { coalesce, name, payload }) => {
            // Before the reply, so that the client has to queue it.
            let (name, payload) = (name.clone(), payload.clone());
            assert!(session.send(3, &Record::User { coalesce: *coalesce, time: 1, name, payload }));
            session.reply(call, Ok(Reply::Done));
        }
        Request::Query(_) => {
            session.reply(call, Ok(Reply::Done));
            assert!(session.send(call.seq(), &Record::Done));
        }
        Request::Respond(_) => session.reply(call, Err("No pending queries matching ID")),
        _ => session.reply(call, Ok(Reply::Done)),
    }
}

#[test]
fn a_blocking_client_queues_records_that_arrive_before_a_reply() {
    let (addr, served) = agent("secret");
    let mut client = Client::connect(addr, Some("secret")).expect("an agent");
    assert_eq!(client.stream("user").expect("a stream"), 3);
    client.event("deploy", b"now", false).expect("it is sent");
    let members = client.members().expect("members");
    assert_eq!((&*members[0].name, members[0].socket_addr()), ("n1", addr));
    let refused = client.respond(9, b"late").expect_err("an unknown query");
    assert_eq!(refused.to_string(), "No pending queries matching ID");
    let (seq, record) = client.next_record().expect("the event");
    let payload = b"now".to_vec();
    assert_eq!((seq, record), (3, Record::User { coalesce: false, time: 1, name: "deploy".into(), payload }));
    drop(client);
    served.join().expect("the agent ends");
}

#[test]
fn an_invalid_token_is_rejected_with_the_agents_message() {
    let (addr, served) = agent("secret");
    let refused = Client::connect(addr, Some("guess")).expect_err("an invalid token");
    assert_eq!(refused.to_string(), "Invalid authentication token");
    served.join().expect("the agent ends");
}

fn event(payload: impl Into<Vec<u8>>) -> Record {
    Record::User { coalesce: false, time: 1, name: "deploy".into(), payload: payload.into() }
}

/// A value of an application.
#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Deploy {
    version: String,
    hosts: Vec<u32>,
}

#[test]
fn a_payload_is_decoded_as_bytes_as_text_and_as_a_value() {
    let deploy = Deploy { version: "1.2 ü".into(), hosts: vec![1, 300] };
    let payload = to_msgpack(&deploy).expect("a struct");
    assert_eq!(event(&*payload).payload(), Some(&*payload));
    assert_eq!(event(&*payload).msgpack(), Ok(deploy));
    assert_eq!(event("1.2 ü").text(), Ok("1.2 ü"));
    assert_eq!(event("").text(), Ok(""));
    let query = Record::Query { id: 1, time: 1, name: "q".into(), payload: b"now".into() };
    let response = Record::Response { from: "n1".into(), payload: b"now".into() };
    assert_eq!((query.text(), response.text()), (Ok("now"), Ok("now")));
}

/// Encoded by Python's msgpack 1.0: `packb({"a": [1, None, -2.5, b"\xff"]})`.
#[test]
fn a_value_of_another_language_is_decoded() {
    let payload = b"\x81\xa1a\x94\x01\xc0\xcb\xc0\x04\x00\x00\x00\x00\x00\x00\xc4\x01\xff";
    let read: BTreeMap<String, (u8, Option<u8>, f64, Vec<u8>)> = event(payload).msgpack().expect("a map");
    assert_eq!(read["a"], (1, None, -2.5, vec![0xff]));
    let written = to_msgpack(&json!({"a": [1, null, -2.5]})).expect("a map");
    assert_eq!(written, b"\x81\xa1a\x93\x01\xc0\xcb\xc0\x04\x00\x00\x00\x00\x00\x00");
}

#[test]
fn an_invalid_payload_is_an_error_of_its_record() {
    let lengths = [&b"\xdb\xff\xff\xff\xffx"[..], b"\xc6\xff\xff\xff\xffx", b"\xdd\xff\xff\xff\xff\x01"];
    let others = [&b""[..], b"\xc1", b"\x01\x02", b"\x92\x01", b"\x81"];
    for payload in lengths.into_iter().chain(others) {
        let read = event(payload).msgpack::<Value>();
        assert!(read.is_err(), "{}: {read:?}", payload.escape_ascii());
    }
    // Deeply nested arrays, which would overflow the stack.
    assert!(event([0x91; 100_000]).msgpack::<Value>().is_err());
    assert!(event(to_msgpack("text").expect("text")).msgpack::<u8>().is_err(), "a value of another type");
    let error = event(b"a\xff").text().expect_err("invalid UTF-8");
    assert!(error.to_string().starts_with("the payload is not text: invalid utf-8"), "{error}");
    assert!(Record::Done.text().is_err() && Record::Done.msgpack::<()>().is_err());
    assert!(matches!(Error::from(error), Error::Payload(_)));
}

#[test]
fn the_empty_records_of_serf_before_the_end_of_a_query_are_skipped() {
    let (mut client, mut agent, mut bytes) = (ClientSession::new(), ServerSession::new(None), Vec::new());
    client.send(&Request::Handshake(Handshake { version: VERSION }));
    let seq = client.send(&Request::Query(Query::default()));
    client.poll_transmit(&mut bytes);
    agent.handle_data(&bytes);
    let (call, _) = agent.poll_request().expect("the query");
    agent.reply(call, Ok(Reply::Done));
    let response =
        |from: &str, payload: &[u8]| Record::Response { from: from.into(), payload: payload.into() };
    let bogus = [Record::Ack { from: String::new() }, response("", b"")];
    // swim's agents respond without a name to their own queries, such as those about locks.
    let real =
        [Record::Ack { from: "n1".into() }, response("n1", b""), response("", b"granted"), Record::Done];
    for record in bogus.iter().chain(&real) {
        assert!(agent.send(seq, record));
    }
    agent.poll_transmit(&mut bytes);
    assert_eq!(messages(&mut client, &bytes)[2..], real.map(|record| Message::Record { seq, record }));
}

#[test]
fn a_blocking_client_reports_the_events_that_it_drops_and_keeps_the_end_of_a_query() {
    for (filter, report) in [("user,missed", Some(Record::Missed(904))), ("user", None)] {
        let (addr, served) = agent("secret");
        let mut client = Client::connect(addr, Some("secret")).expect("an agent");
        let stream = client.stream(filter).expect("a stream");
        for _ in 0..5_000 {
            client.event("deploy", b"", false).expect("it is sent");
        }
        let query = client.query(Query::default()).expect("it is sent");
        client.members().expect("members");
        client.socket().shutdown(Shutdown::Write).expect("a connection");
        let records: Vec<_> = std::iter::from_fn(|| client.next_record().ok()).collect();
        let last: Vec<_> =
            report.map(|report| (stream, report)).into_iter().chain([(query, Record::Done)]).collect();
        assert_eq!(records[4_096..], last, "{filter}");
        served.join().expect("the agent ends");
    }
}
