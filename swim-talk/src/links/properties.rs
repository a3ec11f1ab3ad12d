//! Queues under drawn operations, compared with a plain list. Each test runs a few fixed seeds, and prints them.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::vec::Vec;
use core::iter;

use bytes::Bytes;
use sim::Rng;
use swim_codec::{LinkMessage, LinkMessages};
use swim_core::{Instant, Keyring};

use super::lanes::{Lane, LaneKey, Lanes};
use super::model::end::{body_of, member, start_frame};
use super::packet::Packet;
use super::receive::{Buffers, Effects, FrameReader};
use super::session::{Inbound, Outbound};
use crate::config::{TalkConfig, WINDOW, WINDOW_MIN};
use crate::header::{Ask, HEADER_MAX, Header, Intent};
use crate::loss_cause::LossCause;
use crate::message::RunBuilder;
use crate::payload::{Payload, Received};
use crate::schema::{SCHEMA_MAX, SchemaHash, SchemaText, SenderSchema};
use crate::seeded::for_each_seed;
use crate::stats::TalkStats;
use crate::subject::Subject;
use crate::subscriptions::Stream;
use crate::topic::{TopicId, TopicKey};

fn key() -> LaneKey {
    (member(1), Lane::Bulk)
}

fn response(call: u32) -> Header {
    Header::Response { call, last: true, load: 0 }
}

fn subject(topic: TopicKey) -> Subject {
    Subject::new(&TopicId::from_raw(topic), "")
}

fn tell(topic: TopicKey, body: Bytes) -> Payload {
    Payload::message(subject(topic), Intent::Publish, None, body)
}

/// Returns a body that starts with this number, and has so many more bytes.
fn body(number: u32, len: usize) -> Bytes {
    let pattern: Vec<u8> = (0..=250).collect();
    [&number.to_be_bytes(), &pattern.repeat(len.div_ceil(pattern.len()))[..len]].concat().into()
}

/// Returns a length of any magnitude, and often one of several frames.
fn draw_len(rng: &mut Rng) -> usize {
    if rng.chance(0.3) {
        60_000 + rng.index(200_000)
    } else {
        usize::try_from(rng.scaled(1..=150_000)).unwrap() - 1
    }
}

/// Returns a request or a response with this number on one of some topics.
fn draw_call(rng: &mut Rng, call: u32) -> Payload {
    let (topic, body) = (rng.scaled(1..=12), body(call, draw_len(rng)));
    if rng.chance(0.5) {
        Payload::with_subject(Header::Ask(Ask { call, topic, ..Ask::default() }), subject(topic), body)
    } else {
        Payload::new(response(call), body).on_topic(topic)
    }
}

/// Returns one message or a batch to queue, and each of its messages alone.
fn draw_messages(rng: &mut Rng, subject: &Subject, number: u32) -> (Payload, Vec<Payload>) {
    let alone = |body| Payload::message(subject.clone(), Intent::Publish, None, body);
    if rng.chance(0.7) {
        let payload = alone(body(100 * number, draw_len(rng)));
        return (payload.clone(), alloc::vec![payload]);
    }
    let (mut run, mut messages) = (RunBuilder::default(), Vec::new());
    for index in 0..=u32::try_from(rng.below(9)).unwrap() {
        let body = body(100 * number + index, rng.index(1_600));
        run.push(&body);
        messages.push(alone(body));
    }
    (Payload::batch(subject.clone(), Intent::Publish, run.finish()), messages)
}

/// Returns each message of a batch alone, or else the message itself.
fn split(mut received: Received) -> Vec<Payload> {
    let (Header::Tell { intent, heirs, .. }, Some(subject)) = (received.header, &received.subject) else {
        return alloc::vec![received.to_payload()];
    };
    let bodies = iter::once(received.body).chain(iter::from_fn(|| received.run.pop_front()));
    bodies.map(|body| Payload::message(subject.clone(), intent, heirs, body)).collect()
}

fn is_same(one: &Payload, other: &Payload) -> bool {
    one.encoded_parts() == other.encoded_parts()
}

/// Queues a message for as long as its stream has room, and returns the number of their bytes.
fn fill_stream(lanes: &mut Lanes, stream: Stream, payload: &Payload, window: usize) -> usize {
    let before = lanes.queued.total();
    while lanes.has_room_in_stream(key().0, stream, payload.size(), window) {
        lanes.push_to_stream(key().0, stream, payload.clone());
    }
    lanes.queued.total() - before
}

/// Both ends of one direction of a session.
#[derive(Default)]
struct Receiver {
    outbound: Outbound,
    inbound: Inbound,
    messages: Vec<Payload>,
}

impl Receiver {
    /// Returns the next frame of a link: a repeated packet, or a new one of a drawn length.
    fn write(&mut self, rng: &mut Rng, lanes: &mut Lanes) -> Vec<u8> {
        if !self.outbound.has_unwritten() {
            let mut packet = Packet::new(5_000 + rng.index(60_000));
            lanes.fill(key(), &mut self.outbound.schemas, &mut packet);
            self.outbound.push(Instant::ZERO, packet);
        }
        let (mut keyring, mut buf) = (Keyring::plain(), Vec::new());
        let mut frame = start_frame(&mut keyring, 65_200, &mut buf);
        let (number, _, packet) = self.outbound.write(Instant::ZERO).unwrap();
        assert!(frame.push_link(LinkMessage::Packet { number, age: 0 }));
        let before = frame.remaining();
        packet.write(&mut frame);
        assert!(before - frame.remaining() <= packet.len(), "a packet knows its length");
        frame.seal();
        buf
    }

    /// Reads one frame, whose ack may arrive later.
    fn receive(&mut self, rng: &mut Rng, lanes: &mut Lanes) {
        let (mut frame, mut received) = (self.write(rng, lanes), VecDeque::new());
        let mut reader = FrameReader {
            from: member(0),
            epoch: swim_core::Epoch::default(),
            is_proven: false,
            now: Instant::ZERO,
            age: core::time::Duration::ZERO,
            outbound: &mut Outbound::default(),
            inbound: &mut self.inbound,
            buffers: &mut Buffers::default(),
            received: &mut received,
            config: &TalkConfig::default(),
            stats: &mut TalkStats::default(),
            effects: Effects::default(),
        };
        assert!(reader.read(LinkMessages::new(body_of(&mut frame))).is_ok(), "a malformed frame");
        self.messages.extend(received.into_iter().flat_map(split));
        if rng.chance(0.5) {
            assert!(self.outbound.on_ack(self.inbound.next()).is_ok());
        }
    }

    fn receive_all(&mut self, rng: &mut Rng, lanes: &mut Lanes) {
        for _ in 0..10_000 {
            if !lanes.get(key()).unwrap().queue.can_write() && !self.outbound.has_unwritten() {
                break;
            }
            self.receive(rng, lanes);
        }
        assert_eq!((lanes.queued.total(), self.inbound.incomplete.len()), (0, 0));
    }

    /// Checks that those of the sent messages that match have arrived once each, and in their order.
    #[track_caller]
    fn assert_in_order(&self, sent: &[Payload], matches: impl Fn(TopicKey) -> bool) {
        let expected = (0..sent.len()).filter(|&at| matches(sent[at].topic));
        let arrived = self.positions(sent).into_iter().filter(|&at| matches(sent[at].topic));
        assert_eq!(arrived.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
    }

    /// Returns the position of each arrived message among the sent ones.
    #[track_caller]
    fn positions(&self, sent: &[Payload]) -> Vec<usize> {
        let position = |message| sent.iter().position(|it| is_same(it, message));
        self.messages.iter().map(position).collect::<Option<_>>().expect("each arrives as it was sent")
    }

    /// Loses a frame with its link. The next link repeats all packets without an ack.
    fn lose_frame(&mut self, rng: &mut Rng, lanes: &mut Lanes) {
        self.write(rng, lanes);
        self.outbound.rewind();
    }
}

#[test]
fn messages_of_any_length_arrive_whole_once_and_in_the_order_of_their_topic_unless_they_are_withdrawn() {
    for_each_seed(50, |rng| {
        let (mut lanes, mut receiver) = (Lanes::default(), Receiver::default());
        let mut expected: Vec<Payload> = Vec::new();
        lanes.get_or_insert(key());
        for call in 0..100 {
            match rng.below(12) {
                0..=3 => {
                    let payload = draw_call(rng, call);
                    assert!(lanes.push(key(), payload.clone()));
                    expected.push(payload);
                }
                4 | 5 => {
                    // Messages without a response keep no order with calls.
                    let topic = rng.number(13..=16);
                    let (payload, messages) = draw_messages(rng, &subject(topic), call);
                    lanes.push_to_stream(key().0, Stream(u16::from(topic > 14)), payload);
                    expected.extend(messages);
                }
                6 => {
                    // A recent call is cancelled.
                    let call = call.saturating_sub(u32::try_from(rng.below(6)).unwrap());
                    let was_queued = lanes.has_request(key().0, call);
                    assert_eq!(lanes.remove_request(key(), call), was_queued);
                    expected.retain(|payload| !was_queued || payload.request() != Some(call));
                }
                7 if rng.chance(0.3) => {
                    for request in lanes.take_where(key(), |payload| payload.request().is_some()) {
                        let at = expected.iter().position(|payload| payload.request() == request.request());
                        expected.remove(at.unwrap());
                    }
                }
                8 => receiver.lose_frame(rng, &mut lanes),
                _ => receiver.receive(rng, &mut lanes),
            }
        }
        receiver.receive_all(rng, &mut lanes);
        for topic in 1..=16 {
            receiver.assert_in_order(&expected, |other| other == topic);
        }
    });
}

/// The stream of each topic of a receiver. A topic is its index.
type Streams = [Stream; 6];

fn draw_streams(rng: &mut Rng) -> Streams {
    core::array::from_fn(|_| [Stream(0), Stream(1), Stream(2), Stream::UNLISTED][rng.index(4)])
}

fn stream_of(streams: &Streams, topic: TopicKey) -> Stream {
    streams[usize::try_from(topic).unwrap()]
}

/// Queues messages and batches with drawn topics and lengths, while frames are written and lost, and the peer publishes new
/// versions of its topics. At first it lists none. Returns the messages as they were sent, and their receiver.
fn publish(rng: &mut Rng, mut next_streams: impl FnMut(&mut Rng) -> Streams) -> (Vec<Payload>, Receiver) {
    let (mut lanes, mut receiver, mut sent) = (Lanes::default(), Receiver::default(), Vec::new());
    let (mut version, mut streams) = (0, [Stream::UNLISTED; _]);
    lanes.get_or_insert(key());
    for number in 0..80 {
        match rng.below(10) {
            0..=4 => {
                let topic = rng.below(streams.len() as u64);
                let (payload, messages) = draw_messages(rng, &subject(topic), number);
                lanes.sort(key().0, version, |topic| stream_of(&streams, topic.raw()));
                lanes.push_to_stream(key().0, stream_of(&streams, topic), payload);
                sent.extend(messages);
            }
            5 => (version, streams) = (version + 1, next_streams(rng)),
            6 if rng.chance(0.3) => receiver.lose_frame(rng, &mut lanes),
            _ => receiver.receive(rng, &mut lanes),
        }
    }
    receiver.receive_all(rng, &mut lanes);
    (sent, receiver)
}

#[test]
fn the_messages_of_one_stream_arrive_in_their_order_whenever_its_topics_become_known() {
    let overtaken = core::cell::Cell::new(0);
    for_each_seed(60, |rng| {
        let streams = draw_streams(rng);
        let (sent, receiver) = publish(rng, |_| streams);
        for stream in streams {
            receiver.assert_in_order(&sent, |topic| stream_of(&streams, topic) == stream);
        }
        overtaken.set(overtaken.get() + u32::from(!receiver.positions(&sent).is_sorted()));
    });
    assert!(
        overtaken.get() > 20 || depth::is_quick(),
        "messages of other streams overtake them in only {overtaken:?} seeds"
    );
}

#[test]
fn the_messages_on_one_topic_arrive_whole_once_and_in_their_order_however_the_streams_change() {
    for_each_seed(60, |rng| {
        let (sent, receiver) = publish(rng, draw_streams);
        for topic in 0..6 {
            receiver.assert_in_order(&sent, |other| other == topic);
        }
    });
}

#[test]
fn each_value_arrives_with_its_schema_although_the_session_has_no_room_for_all() {
    for_each_seed(20, |rng| {
        let schemas: Vec<SenderSchema> = (0..200)
            .map(|number| format!("{number}{}", " ".repeat(SCHEMA_MAX - 3 - rng.index(4_000))))
            .map(|text| SenderSchema::new(SchemaHash::of(&text), SchemaText::Remote(text.into()), None))
            .collect();
        let (mut lanes, mut receiver, mut sent) = (Lanes::default(), Receiver::default(), Vec::new());
        for number in 0..300 {
            let topic = rng.below(3);
            let schema = Some(schemas[rng.index(schemas.len())].clone());
            let (payload, messages) = draw_messages(rng, &Subject { schema, ..subject(topic) }, number);
            lanes.push_to_stream(key().0, Stream(u16::try_from(topic).unwrap()), payload);
            sent.extend(messages);
            match rng.below(10) {
                0 => receiver.lose_frame(rng, &mut lanes),
                _ => receiver.receive(rng, &mut lanes),
            }
        }
        receiver.receive_all(rng, &mut lanes);
        assert_eq!(receiver.messages.len(), sent.len());
        for (at, message) in receiver.messages.iter().enumerate() {
            let schema = message.schema().unwrap();
            assert!(SchemaHash::of(schema.text.as_str()) == schema.hash, "message {at}");
        }
    });
}

#[test]
fn the_gap_of_earlier_messages_precedes_all_that_have_not_begun() {
    let header =
        Header::Gap { topic: 1, intent: Intent::Publish, count: 5, cause: LossCause::SessionEnded, epoch: 1 };
    let all = [
        Payload::with_subject(header, subject(1), Bytes::new()),
        tell(1, body(1, 200_000)),
        tell(1, body(2, 0)),
    ];
    for (frames, expected) in [(0, [0, 1, 2]), (1, [1, 0, 2])] {
        for_each_seed(10, |rng| {
            let (mut lanes, mut receiver) = (Lanes::default(), Receiver::default());
            all[1..].iter().for_each(|it| lanes.push_to_stream(key().0, Stream(0), it.clone()));
            (0..frames).for_each(|_| receiver.receive(rng, &mut lanes));
            lanes.push_ahead(key().0, Stream(0), all[0].clone());
            receiver.receive_all(rng, &mut lanes);
            assert_eq!(receiver.positions(&all), expected);
        });
    }
}

#[test]
fn each_stream_has_room_for_4_mib_or_the_window_of_its_receiver() {
    let payload = tell(1, body(0, 10_000));
    let mut lanes = Lanes::default();
    for (stream, window, limit) in [(0, WINDOW, 4 << 20), (1, WINDOW, 4 << 20), (2, WINDOW_MIN, WINDOW_MIN)] {
        let queued = fill_stream(&mut lanes, Stream(stream), &payload, window);
        assert!((limit..=limit + 2 * payload.size()).contains(&queued), "{queued} bytes in stream {stream}");
    }
    assert!(lanes.has_room(key(), 1, 4 << 20), "calls have their own room");
}

#[test]
fn a_stream_behind_a_long_message_has_room_for_as_many_bytes_again() {
    let zeros = Bytes::from(alloc::vec![0; 58 << 20]);
    for_each_seed(20, |rng| {
        let mut lanes = Lanes::default();
        lanes.has_long_messages = true;
        let (long, short) = ((2 << 20) + rng.index(56 << 20), 10_000 + rng.index(50_000));
        lanes.push_to_stream(key().0, Stream(0), tell(1, zeros.slice(..long)));
        let queued = fill_stream(&mut lanes, Stream(0), &tell(2, zeros.slice(..short)), WINDOW);
        assert!(queued.abs_diff(long + (4 << 20)) < 2 * short, "{queued} bytes behind {long}");
    });
}

#[test]
fn beyond_the_total_a_stream_accepts_128_kib() {
    let mut lanes = Lanes::default();
    lanes.push_to_stream(member(0), Stream(0), tell(1, alloc::vec![0; (64 << 20) - 1_000].into()));
    let payload = tell(1, body(0, 2_000));
    let queued = fill_stream(&mut lanes, Stream(0), &payload, WINDOW);
    assert!(queued.abs_diff(128 << 10) <= payload.size(), "{queued} bytes");
}

#[test]
fn a_short_message_or_call_passes_the_backlogs_of_other_streams_and_topics() {
    let zeros = Bytes::from(alloc::vec![0; 900_000]);
    for_each_seed(20, |rng| {
        let (mut lanes, mut receiver) = (Lanes::default(), Receiver::default());
        for topic in 1..=rng.number(1..=3) {
            let body = zeros.slice(..usize::try_from(rng.scaled(1_000..=900_000)).unwrap());
            if rng.chance(0.5) {
                fill_stream(&mut lanes, Stream(u16::try_from(topic).unwrap()), &tell(topic, body), WINDOW);
            } else {
                let long = Payload::new(response(0), body).on_topic(topic);
                while lanes.push(key(), long.clone()) {}
            }
        }
        for _ in 0..rng.below(20) {
            receiver.receive(rng, &mut lanes);
        }
        let (call, message) = (Payload::new(response(1), Bytes::new()).on_topic(9), tell(9, Bytes::new()));
        assert!(lanes.push(key(), call.clone()), "room beside the others");
        assert!(lanes.has_room_in_stream(key().0, Stream(9), message.size(), WINDOW));
        lanes.push_to_stream(key().0, Stream(9), message.clone());
        // Each backlog has a turn, and so have the calls without one.
        for _ in 0..6 {
            receiver.receive(rng, &mut lanes);
        }
        for short in [call, message] {
            assert!(receiver.messages.iter().any(|it| is_same(it, &short)), "{:?}", short.header);
        }
    });
}

#[test]
fn a_queue_accepts_exactly_the_messages_for_which_it_has_room_and_returns_them() {
    let zeros = Bytes::from(alloc::vec![0; 80 << 20]);
    for_each_seed(50, |rng| {
        let mut lanes = Lanes::default();
        lanes.has_long_messages = rng.chance(0.5);
        let keys = [0, 1].map(|side| Lane::ALL.map(|lane| (member(side), lane))).concat();
        let mut accepted = [const { Vec::new() }; 4];
        for call in 0..300 {
            let at = rng.index(keys.len());
            let len = usize::try_from(rng.scaled(1_000..=zeros.len() as u64)).unwrap();
            let payload = Payload::new(response(call), zeros.slice(..len)).on_topic(rng.below(3));
            let has_room = lanes.has_room(keys[at], payload.topic, payload.size());
            assert_eq!(lanes.push(keys[at], payload), has_room, "{len} bytes");
            accepted[at].extend(has_room.then(|| response(call)));
            assert!(lanes.queued.total() <= 65 << 20);
        }
        for (key, accepted) in keys.into_iter().zip(accepted) {
            let mut returned = lanes.take_all(key);
            returned.sort_by_key(|queued| queued.ticket);
            let returned: Vec<_> = returned.iter().map(|queued| queued.payload.header).collect();
            assert_eq!(returned, accepted);
        }
        assert_eq!(lanes.queued.total(), 0);
    });
}

#[test]
fn messages_of_the_protocol_have_a_reserve_and_then_count_as_messages() {
    let zeros = Bytes::from(alloc::vec![0; 64 << 10]);
    let fill = |lanes: &mut Lanes, header| {
        let payload = Payload::new(header, zeros.slice(HEADER_MAX..));
        (0..1_000).take_while(|_| lanes.push(key(), payload.clone())).count() << 16
    };
    let mut lanes = Lanes::default();
    assert_eq!([response(0), Header::Lock].map(|header| fill(&mut lanes, header)), [4 << 20, 1 << 20]);
    lanes.take_all(key());
    assert_eq!([Header::Lock, response(0)].map(|header| fill(&mut lanes, header)), [5 << 20, 0]);
    lanes.take_all(key());
    assert_eq!(lanes.queued.total(), 0);
}

#[test]
fn beyond_the_total_a_lane_accepts_128_kib_and_a_refusal_leaves_no_lane() {
    let zeros = Bytes::from(alloc::vec![0; 64 << 20]);
    let of_size = |size: usize| Payload::new(response(0), zeros.slice(HEADER_MAX..size));
    let mut lanes = Lanes::default();
    assert!(lanes.push((member(0), Lane::Bulk), of_size(64 << 20)));
    assert!(!lanes.push(key(), of_size(129 << 10)));
    assert!(lanes.get(key()).is_none());
    let accepted = (0..1_000).take_while(|_| lanes.push(key(), of_size(1 << 10)));
    assert_eq!(accepted.count(), 128);
}
