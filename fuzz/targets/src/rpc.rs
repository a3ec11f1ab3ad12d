//! The target for both ends of Serf's RPC protocol.

use serf_rpc::{
    ClientSession, EventFilter, GetCoordinate, Handshake, Join, Message, Monitor, Query, Request,
    ServerSession, Stream, VERSION,
};

/// The bytes arrive at an agent, and at a client that waits for each kind of reply. Checks that
///
/// * both read the same from the whole input and from its pieces,
/// * an agent reads a request that it has accepted again after a client has written it,
/// * an agent with a token accepts no request from a client that has not sent the token.
///
/// Returns whether the agent has accepted a request, or the client has read a message.
#[must_use]
pub fn serf_rpc(bytes: &[u8]) -> bool {
    let piece = usize::from(bytes.last().unwrap_or(&0) % 7) + 1;
    let requests = serve(ServerSession::new(None), [bytes]);
    assert_eq!(requests, serve(ServerSession::new(None), bytes.chunks(piece)));
    for request in &requests {
        let (mut client, mut written) = (ClientSession::new(), Vec::new());
        client.send(&Request::Handshake(Handshake { version: VERSION }));
        client.send(request);
        client.poll_transmit(&mut written);
        assert_eq!(serve(ServerSession::new(None), [&*written]), std::slice::from_ref(request));
    }
    // Longer than the input, so that it cannot contain the token.
    let token = "t".repeat(bytes.len() + 1);
    assert_eq!(serve(ServerSession::new(Some(&token)), [bytes]), []);

    let messages = receive([bytes]);
    // As text, because a coordinate may be NaN.
    assert_eq!(format!("{messages:?}"), format!("{:?}", receive(bytes.chunks(piece))));
    let filter: Option<EventFilter> = String::from_utf8_lossy(bytes).parse().ok();
    for message in &messages {
        if let Message::Record { record, .. } = message {
            let _accepted = filter.as_ref().map(|filter| filter.accepts(record));
            let _decoded = (record.text(), record.msgpack::<(String, Vec<u32>)>());
        }
    }
    !requests.is_empty() || !messages.is_empty()
}

fn serve<'a>(mut agent: ServerSession, pieces: impl IntoIterator<Item = &'a [u8]>) -> Vec<Request> {
    let (mut requests, mut replies) = (Vec::new(), Vec::new());
    for piece in pieces {
        agent.handle_data(piece);
        while let Some((call, request)) = agent.poll_request() {
            agent.reply(call, Err("no"));
            agent.poll_transmit(&mut replies);
            requests.push(request);
        }
    }
    requests
}

fn receive<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> Vec<Message> {
    let (mut client, mut messages) = (ClientSession::new(), Vec::new());
    for request in [
        Request::Stream(Stream::default()),
        Request::Members,
        Request::Monitor(Monitor::default()),
        Request::Query(Query::default()),
        Request::Join(Join::default()),
        Request::ListKeys,
        Request::Stats,
        Request::GetCoordinate(GetCoordinate::default()),
        Request::Report,
        Request::Ban(serf_rpc::Ban::default()),
    ] {
        client.send(&request);
    }
    for piece in pieces {
        client.handle_data(piece);
        loop {
            match client.poll_message() {
                Ok(Some(message)) => messages.push(message),
                Ok(None) => break,
                Err(_) => return messages,
            }
        }
    }
    messages
}
