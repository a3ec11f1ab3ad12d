//! A client that violates the protocol, or exceeds its limits or permissions.

use proptest::prelude::*;
use serf_rpc::*;

/// Encodes requests with the sequence numbers 1, 2, …
fn encode(requests: &[Request]) -> Vec<u8> {
    let (mut client, mut buf) = (ClientSession::new(), Vec::new());
    requests.iter().for_each(|request| _ = client.send(request));
    client.poll_transmit(&mut buf);
    buf
}

fn handshake() -> Request {
    Request::Handshake(Handshake { version: VERSION })
}

fn auth(token: &str) -> Request {
    Request::Auth(Auth { auth_key: token.into() })
}

fn stream(filter: &str) -> Request {
    Request::Stream(Stream { filter: filter.into() })
}

fn monitor(level: &str) -> Request {
    Request::Monitor(Monitor { log_level: level.into() })
}

/// Returns the errors that the session sends if the agent accepts all requests, and whether it closes the connection.
fn errors(agent: &mut ServerSession, bytes: &[u8]) -> (Vec<String>, bool) {
    agent.handle_data(bytes);
    while let Some((call, _)) = agent.poll_request() {
        agent.reply(call, Ok(Reply::Done));
    }
    let mut buf = Vec::new();
    agent.poll_transmit(&mut buf);
    let mut rest = &buf[..];
    let mut errors = Vec::new();
    while !rest.is_empty() {
        #[derive(serde::Deserialize)]
        struct Header {
            #[serde(rename = "Error")]
            error: String,
        }
        let mut next = rmp_serde::Deserializer::new(rest);
        let Header { error } = serde::Deserialize::deserialize(&mut next).expect("a header");
        rest = next.into_inner();
        errors.push(error);
    }
    (errors, agent.has_ended())
}

#[track_caller]
fn check(token: Option<&str>, requests: &[Request], expected: &[&str], ends: bool) {
    let got = errors(&mut ServerSession::new(token), &encode(requests));
    assert_eq!(got, (expected.iter().map(ToString::to_string).collect(), ends));
}

#[test]
fn clients_receive_the_same_errors_as_from_serf() {
    check(None, &[Request::Leave, handshake()], &["Handshake required"], true);
    let other = Request::Handshake(Handshake { version: 2 });
    check(
        None,
        &[other, handshake(), handshake()],
        &["Unsupported IPC version", "", "Handshake already performed"],
        false,
    );
    check(None, &[handshake(), auth("")], &["", ""], false);
    check(None, &[handshake(), auth("x")], &["", "Invalid authentication token"], false);
    let (required, invalid) = ("Authentication required", "Invalid authentication token");
    check(
        Some("secret"),
        &[
            handshake(),
            stream("*"),
            Request::Leave,
            auth("secreT"),
            auth("sec ret"),
            auth("secret"),
            stream("*"),
        ],
        &["", required, required, invalid, invalid, "", ""],
        false,
    );
    check(
        None,
        &[handshake(), stream("user, query"), monitor("loud"), monitor("info"), monitor("info")],
        &["", "Invalid event filter", "Unknown log level: loud", "", "Monitor already exists"],
        false,
    );
    let mut twice = encode(&[handshake(), stream("*")]);
    twice.extend(&encode(&[handshake(), stream("*")])[encode(&[handshake()]).len()..]);
    let (errors, ends) = errors(&mut ServerSession::new(None), &twice);
    assert_eq!((&*errors[2], ends), ("Stream with given sequence exists", false));
}

#[test]
fn a_token_limits_what_its_client_may_do() {
    let event = Request::Event(Event { name: "deploy".into(), ..Event::default() });
    let query = |name: &str| Request::Query(Query { name: name.into(), ..Query::default() });
    let tokens = || {
        let named = |(name, right)| Token::named(name, right, name);
        [("watch", Right::Read), ("ci", Right::Send), ("ops", Right::All)].map(named)
    };
    for (name, expected) in [
        (
            "watch",
            [
                "",
                "watch may not send events",
                "watch may not send queries",
                "",
                "watch may not change values",
            ],
        ),
        ("ci", ["", "", "", "", "ci may not change values"]),
        ("ops", [""; 5]),
    ] {
        let requests =
            [stream("*"), event.clone(), query("up"), query("_serf_ping"), Request::Tags(Tags::default())];
        let requests = [&[handshake(), auth(name)][..], &requests].concat();
        let mut agent = ServerSession::with_tokens(tokens());
        let (errors, ends) = errors(&mut agent, &encode(&requests));
        assert_eq!(
            (&errors[2..], ends, agent.client()),
            (&expected.map(String::from)[..], false, Some(name))
        );
    }
    let mut agent = ServerSession::with_tokens(tokens());
    let (errors, _) = errors(&mut agent, &encode(&[handshake(), auth(""), event]));
    assert_eq!(errors, ["", "Invalid authentication token", "Authentication required"]);
}

#[test]
fn queries_that_only_read_need_no_right_to_send() {
    let stores = ["_serf_store_keys", "_serf_store_value", "_serf_store_changes"];
    let others = ["_serf_ping", "_serf_view", "_serf_state_list", "_serf_state_changes"];
    for name in stores.into_iter().chain(others) {
        let query = Request::Query(Query { name: name.into(), ..Query::default() });
        let mut agent = ServerSession::with_tokens([Token::named("watch", Right::Read, "t")]);
        let (errors, _) = errors(&mut agent, &encode(&[handshake(), auth("t"), query]));
        assert_eq!(errors, [""; 3], "{name}");
    }
}

#[test]
fn an_unknown_command_ends_the_connection() {
    let mut bytes = encode(&[handshake(), Request::Stats]);
    let at = bytes.windows(5).position(|name| name == b"stats").expect("the name");
    bytes[at..at + 5].copy_from_slice(b"reset");
    let (errors, ends) = errors(&mut ServerSession::new(None), &bytes);
    assert_eq!((errors, ends), (vec![String::new(), "Unsupported command".into()], true));
}

#[test]
fn an_invalid_message_closes_the_connection_and_an_incomplete_one_waits() {
    for garbage in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], b"\xc1", b"\x93\x01\x02\x03", b"\n", b"\x82\xa3Seq\xa3one\xa1x\x00"]
    {
        assert_eq!(errors(&mut ServerSession::new(None), garbage), (vec![], true), "{garbage:?}");
    }
    let whole = encode(&[handshake()]);
    let mut agent = ServerSession::new(None);
    assert_eq!(errors(&mut agent, &whole[..whole.len() - 1]), (vec![], false));
    assert_eq!(errors(&mut agent, &whole[whole.len() - 1..]), (vec![String::new()], false));
}

#[test]
fn a_message_of_20_mib_is_rejected_by_its_length() {
    // A map with a key of 20 MiB, a map of 20 Mi entries, and an array of 20 Mi elements.
    for size in [&b"\x81\xdb\x01\x40\x00\x00"[..], b"\xdf\x01\x40\x00\x00", b"\xdd\x01\x40\x00\x00"] {
        assert_eq!(errors(&mut ServerSession::new(None), size), (vec![], true), "{size:x?}");
    }
}

#[test]
fn a_client_that_never_reads_uses_bounded_memory() {
    let mut agent = ServerSession::new(None);
    agent.handle_data(&encode(&[handshake(), stream("*")]));
    while let Some((call, _)) = agent.poll_request() {
        agent.reply(call, Ok(Reply::Done));
    }
    let event = Record::User { coalesce: false, time: 1, name: "n".into(), payload: vec![0; 1_000] };
    let sent_records = (0..10_000).take_while(|_| agent.send(2, &event)).count();
    assert!((900..1_100).contains(&sent_records), "{sent_records}");
    // Its requests wait, until the input buffer is full, too.
    let more = encode(&vec![Request::Stats; 100]);
    let taken = (0..10_000).take_while(|_| {
        agent.handle_data(&more);
        assert_eq!(agent.poll_request(), None);
        !agent.has_ended()
    });
    assert!((10..1_000).contains(&taken.count()));
}

#[test]
fn a_stopped_stream_drops_records() {
    let mut agent = ServerSession::new(None);
    errors(&mut agent, &encode(&[handshake(), stream("*")]));
    let event = Record::User { coalesce: false, time: 1, name: "n".into(), payload: Vec::new() };
    assert!(agent.send(2, &event) && !agent.send(3, &event));
    agent.poll_transmit(&mut Vec::new());
    let stop = encode(&[handshake(), Request::Stop(Stop { seq: 2 })]);
    errors(&mut agent, &stop);
    assert!(!agent.send(2, &event));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

    #[test]
    fn any_bytes_after_a_handshake_are_handled(bytes: Vec<u8>, at: usize, size in 1..50_usize) {
        // Inserted into valid requests, which reaches further than random bytes alone.
        let mut known = encode(&[handshake(), stream("*"), Request::Members, monitor("info")]);
        let at = at % known.len();
        known.splice(at..at, bytes.iter().copied());
        for chunk in known.chunks(size) {
            let mut agent = ServerSession::new(None);
            agent.handle_data(&encode(&[handshake()]));
            agent.handle_data(chunk);
            while let Some((call, _)) = agent.poll_request() {
                agent.reply(call, Err("no"));
            }
        }
        let mut client = ClientSession::new();
        client.send(&Request::Members);
        client.handle_data(&bytes);
        while let Ok(Some(_)) = client.poll_message() {}
    }
}

#[test]
fn neither_side_decodes_deeply_nested_arrays() {
    let mut bytes = b"\x81\xa1x".to_vec();
    bytes.extend([0x91; 5_000]);
    bytes.push(0xc0);
    let decode = move || {
        let (mut agent, mut client) = (ServerSession::new(None), ClientSession::new());
        agent.handle_data(&bytes);
        assert!(agent.poll_request().is_none() && agent.has_ended());
        client.handle_data(&bytes);
        assert!(client.poll_message().is_err());
    };
    // A small stack, which unlimited recursion would overflow.
    let thread = std::thread::Builder::new().stack_size(256 << 10).spawn(decode);
    thread.expect("a thread").join().expect("it ends");
}

/// Go's decoder accepts this, with the fields in the order in which Serf declares them.
#[test]
fn a_message_may_be_an_array_of_its_fields() {
    let handshake = b"\x92\xa9handshake\x00\x91\x01";
    let event = b"\x93\xa5event\x01\xc0\x93\xa6deploy\xc4\x02v1\xc3";
    let mut agent = ServerSession::new(None);
    agent.handle_data(&[&handshake[..], event, b"\x91\xa7members"].concat());
    let deploy = Event { coalesce: true, name: "deploy".into(), payload: b"v1".into() };
    for expected in [Request::Event(deploy), Request::Members] {
        let (call, request) = agent.poll_request().expect("a request");
        assert_eq!(request, expected);
        agent.reply(call, Ok(Reply::Done));
    }
    agent.handle_data(b"\x92\xa5event\x02\x93\xa6deploy");
    assert!(agent.poll_request().is_none() && !agent.has_ended(), "the body is incomplete");
}
