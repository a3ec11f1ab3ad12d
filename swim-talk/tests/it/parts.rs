//! Responses in parts, and their flow control.

use std::iter;

use sim::{Cluster, Link, NodeId, StreamFaults};
use swim_core::MemberId;
use swim_talk::{
    Bytes, CallErrorKind, CallEvent, CallId, CallOptions, Delivery, Dest, InboxId, RawResponse, RequestId,
    ResponseError, SubscribeOptions, TopicId,
};

use crate::app::{App, Apps as _, NEWS, cluster, for_each_seed, forwarding, id, ms, run};

const ROWS: TopicId = TopicId::new("test/rows", "raw");

/// A cluster whose tests read requests and send responses step by step.
struct Service {
    cluster: Cluster<App>,
    nodes: Vec<NodeId>,
    inboxes: Vec<InboxId>,
}

impl Service {
    fn new((mut cluster, nodes, _): crate::app::Members) -> Self {
        let open = |app: &mut App, now| app.talk.open(now, &[ROWS], SubscribeOptions::new()).unwrap();
        let inboxes = nodes.iter().map(|&node| cluster.with(node, open).unwrap()).collect();
        run(&mut cluster, ms(3_000));
        Self { cluster, nodes, inboxes }
    }

    fn run(&mut self) {
        run(&mut self.cluster, ms(200));
    }

    /// Makes a call of the first member.
    fn ask(&mut self, to: Dest<'_>, ask: CallOptions) -> CallId {
        let ask = ask.timeout(ms(600_000));
        let call =
            self.cluster.with(self.nodes[0], |app, now| app.talk.ask(now, to, ROWS, "all".into(), ask));
        self.run();
        call.unwrap().unwrap()
    }

    fn request(&mut self, at: usize) -> RequestId {
        let inbox = self.inboxes[at];
        match self.cluster.with(self.nodes[at], |app, now| app.talk.next_delivery(now, inbox)).unwrap() {
            Some(Delivery::Message(message)) => message.request().unwrap().id(),
            other => panic!("m{at}: {other:?}"),
        }
    }

    fn answer(&mut self, at: usize, request: RequestId, answer: RawResponse) -> Result<(), ResponseError> {
        self.cluster.with(self.nodes[at], |app, now| app.talk.answer(now, request, answer)).unwrap()
    }

    /// Sends parts of this length while the caller has room, and returns their number.
    fn fill(&mut self, at: usize, request: RequestId, len: usize) -> usize {
        let has_room = |app: &mut App, _| app.talk.has_room(request);
        let mut sent = 0;
        while self.cluster.with(self.nodes[at], has_room).unwrap() {
            self.answer(at, request, RawResponse::Part(vec![0; len].into())).unwrap();
            sent += 1;
        }
        self.run();
        sent
    }

    fn read(&mut self, call: CallId, count: usize) -> Vec<CallEvent> {
        let next =
            |app: &mut App, now| iter::from_fn(|| app.talk.next_reply(now, call)).take(count).collect();
        let replies = self.cluster.with(self.nodes[0], next).unwrap();
        self.run();
        replies
    }

    /// Returns whether `poll_ready` of a member has returned this number.
    fn was_ready(&self, at: usize, number: u64) -> bool {
        self.cluster.app(self.nodes[at]).named.contains(&number)
    }
}

fn part(from: MemberId, body: impl Into<Bytes>) -> CallEvent {
    CallEvent::Answer { from, body: body.into(), last: false }
}

#[test]
fn parts_of_any_length_arrive_in_order() {
    for (seed, to) in [(1, Dest::One(id(1))), (2, Dest::All)] {
        // For `All`, another member forwards the responses.
        let mut service = Service::new(forwarding(seed, 4, 2));
        let call = service.ask(to, CallOptions::new());
        let request = service.request(1);
        let lens = [10, 200_000, 20, 70_000, 30];
        for len in lens {
            service.answer(1, request, RawResponse::Part(vec![7; len].into())).unwrap();
        }
        service.answer(1, request, RawResponse::Last("end".into())).unwrap();
        service.run();
        let mut replies = service.read(call, 9);
        assert_eq!(replies.pop(), Some(CallEvent::Answer { from: id(1), body: "end".into(), last: true }));
        assert_eq!(replies, lens.map(|len| part(id(1), vec![7; len])), "seed {seed}");
    }
}

#[depth::large_test]
fn a_handler_sends_at_most_a_mebibyte_ahead_of_its_caller() {
    let mut service = Service::new(cluster(3, 2));
    let call = service.ask(Dest::One(id(1)), CallOptions::new().in_parts());
    let request = service.request(1);
    let (mut sent, mut read) = (service.fill(1, request, 10_000), 0);
    assert_eq!(sent, 7, "64 KiB before it reads anything");
    assert_eq!(service.fill(1, request, 10_000), 0);
    for _ in 0..100 {
        read += service.read(call, 50).len();
        sent += service.fill(1, request, 10_000);
        assert!((sent - read - 1) * 10_000 <= 1 << 20, "{sent} sent, {read} read");
    }
    assert!(read > 4_000, "{read}");
    service.answer(1, request, RawResponse::End).unwrap();
    service.run();
    let rest = service.read(call, usize::MAX);
    assert_eq!((rest.len() + read, rest.last()), (sent + 1, Some(&CallEvent::End(id(1)))));
    assert_eq!(service.read(call, 1), []);
}

#[depth::large_test]
fn forwarded_responses_in_parts_respect_the_pace_of_the_caller() {
    let mut service = Service::new(forwarding(4, 8, 2));
    let call =
        service.ask(Dest::Where(&|member| member.name().as_str() != "m0"), CallOptions::new().in_parts());
    let requests: Vec<_> = (1..8).map(|at| (at, service.request(at))).collect();
    let (mut sent, mut read) = (0, 0);
    for _ in 0..30 {
        for &(at, request) in &requests {
            sent += service.fill(at, request, 50_000);
        }
        assert!((sent - read) * 50_000 <= 7 << 20, "{sent} sent, {read} read");
        read += service.read(call, 100).len();
    }
    assert!(read > 1_000, "{read}");
    for (at, request) in requests {
        service.answer(at, request, RawResponse::End).unwrap();
    }
    service.run();
    let rest = service.read(call, usize::MAX);
    let ends = rest.iter().filter(|reply| matches!(reply, CallEvent::End(_))).count();
    assert_eq!((ends, rest.len() + read), (7, sent + 8));
    assert_eq!(rest.last(), Some(&CallEvent::Done { unanswered: vec![] }));
}

#[depth::large_test]
fn the_last_member_that_responds_gets_credit_also_if_it_forwards_for_others() {
    for last in 1..6 {
        let mut service = Service::new(forwarding(4, 6, 2));
        let call = service.ask(Dest::Where(&|it| it.name().as_str() != "m0"), CallOptions::new().in_parts());
        let requests: Vec<_> = (1..6).map(|at| (at, service.request(at))).collect();
        for &(at, request) in requests.iter().filter(|(at, _)| *at != last) {
            service.answer(at, request, RawResponse::End).unwrap();
        }
        service.run();
        for _ in 0..3 {
            assert!(service.fill(last, requests[last - 1].1, 50_000) > 0, "m{last} has no credit");
            service.read(call, usize::MAX);
        }
    }
}

#[test]
fn a_waiting_handler_is_woken_by_room_and_by_the_end_of_the_call() {
    let mut service = Service::new(cluster(5, 2));
    let call = service.ask(Dest::One(id(1)), CallOptions::new().in_parts());
    let request = service.request(1);
    let wait = |service: &mut Service| {
        service.fill(1, request, 30_000);
        service.cluster.with(service.nodes[1], |app, _| app.talk.wait_to_answer(request)).unwrap()
    };
    let number = wait(&mut service);
    assert!(!service.was_ready(1, number));
    service.read(call, 1);
    assert!(service.was_ready(1, number));
    let number = wait(&mut service);
    service.cluster.with(service.nodes[0], |app, now| app.talk.cancel(now, call));
    service.run();
    assert!(service.was_ready(1, number));
    assert_eq!(service.answer(1, request, RawResponse::End), Err(ResponseError::Closed));
}

#[test]
fn a_caller_without_flow_control_gets_a_fault_at_the_end_of_the_parts() {
    let mut service = Service::new(cluster(6, 2));
    let call = service.ask(Dest::One(id(1)), CallOptions::new());
    let request = service.request(1);
    service.answer(1, request, RawResponse::Part("row".into())).unwrap();
    service.answer(1, request, RawResponse::End).unwrap();
    service.run();
    let replies = service.read(call, 9);
    let [first, CallEvent::Error(Some(from), fault)] = replies.as_slice() else { panic!("{replies:?}") };
    assert_eq!((first, *from, fault.kind()), (&part(id(1), "row"), id(1), CallErrorKind::Refused));
}

#[test]
fn a_part_that_does_not_fit_the_queue_waits_until_a_frame_was_written() {
    let mut service = Service::new(cluster(7, 2));
    let calls: Vec<_> =
        (0..8).map(|_| service.ask(Dest::One(id(1)), CallOptions::new().in_parts())).collect();
    let requests: Vec<_> = calls.iter().map(|_| service.request(1)).collect();
    for (&call, &request) in calls.iter().zip(&requests) {
        service.answer(1, request, RawResponse::Part("first".into())).unwrap();
        service.run();
        assert_eq!(service.read(call, 1).len(), 1);
    }
    // No caller has a full window, but the queue of the link holds only 4 MiB.
    let mut last = Ok(());
    let mut counts = [0; 8];
    for (count, &request) in counts.iter_mut().zip(&requests) {
        while last.is_ok()
            && service.cluster.with(service.nodes[1], |app, _| app.talk.has_room(request)).unwrap()
        {
            last = service.answer(1, request, RawResponse::Part(vec![0; 50_000].into()));
            *count += usize::from(last.is_ok());
        }
    }
    assert_eq!(last, Err(ResponseError::Full));
    let number =
        service.cluster.with(service.nodes[1], |app, _| app.talk.wait_to_answer(requests[7])).unwrap();
    assert!(!service.was_ready(1, number));
    service.run();
    assert!(service.was_ready(1, number));
    for ((call, request), count) in calls.into_iter().zip(requests).zip(counts) {
        service.answer(1, request, RawResponse::End).unwrap();
        service.run();
        let replies = service.read(call, usize::MAX);
        assert_eq!((replies.len(), replies.last()), (count + 1, Some(&CallEvent::End(id(1)))));
    }
}

#[test]
fn a_request_stays_open_at_both_ends_while_links_are_reset() {
    for_each_seed(10, |seed, _| {
        let mut service = Service::new(cluster(seed, 2));
        let [caller, server] = service.nodes[..] else { unreachable!() };
        // The two members notice a break at different times.
        service.cluster.network.set_links(Link { latency: ms(1)..=ms(20), loss: 0.0 });
        service.cluster.network.set_streams(StreamFaults { reset: 0.02, ..StreamFaults::default() });
        let options = CallOptions::new().in_parts().timeout(ms(600_000));
        let inbox = service.inboxes[1];
        let mut calls = Vec::new();
        let mut requests = Vec::new();
        for number in 0..200 {
            calls.push(service.cluster.ask(caller, Dest::One(id(1)), ROWS, vec![number], options));
            service.cluster.tell(caller, Dest::One(id(1)), NEWS, "on the other link".into()).unwrap();
            run(&mut service.cluster, ms(5));
        }
        run(&mut service.cluster, ms(10_000));
        while let Some(Delivery::Message(message)) =
            service.cluster.with(server, |app, now| app.talk.next_delivery(now, inbox)).unwrap()
        {
            requests.push((usize::from(message.body()[0]), message.request().unwrap().id()));
        }
        assert!(service.cluster.app(server).talk.stats().links_broken > 0);
        assert!(requests.iter().map(|&(number, _)| number).eq(0..16), "as many as it handles at a time");
        assert_eq!(service.cluster.app(server).talk.load().requests_waiting, 200 - 16);
        assert!(requests.iter().all(|&(_, request)| service.cluster.app(server).talk.is_open(request)));
        assert!(calls.iter().all(|&call| service.cluster.app(caller).reply(call).is_none()));
    });
}
