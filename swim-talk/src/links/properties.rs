//! Queues under drawn operations, compared with a plain list. Each test runs a few fixed seeds, and prints them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use sim::Rng;
use swim_codec::{LinkMessage, LinkMessages};
use swim_core::{Instant, Keyring};

use super::lanes::{Lane, LaneKey, Lanes};
use super::model::end::{body_of, member, start_frame};
use super::packet::Packet;
use super::receive::{Buffers, Effects, FrameReader};
use super::session::{Inbound, Outbound};
use crate::config::TalkConfig;
use crate::groups::Groups;
use crate::header::{HEADER_MAX, Header, Ids, Payload, SeqNo};
use crate::message::RunBuilder;
use crate::seeded::for_each_seed;
use crate::stats::TalkStats;
use crate::topic::{TopicId, TopicKey};

fn key() -> LaneKey {
    (member(1), Lane::Bulk)
}

fn response(call: u32) -> Header {
    Header::Response { call, last: true, load: 0 }
}

/// Returns a request or a response with this number on one of some topics, whose length is of any magnitude up to `max`.
fn message(rng: &mut Rng, call: u32, max: u64) -> Payload {
    let len = usize::try_from(rng.scaled(1..=max)).unwrap() - 1;
    let body: Bytes = (0..=250).cycle().skip(rng.index(250)).take(len).collect();
    let header = if rng.chance(0.5) {
        Header::Ask { call, topic: 1, timeout: 1, acks: false, ids: Ids::default() }
    } else {
        response(call)
    };
    Payload::new(header, body).on_topic(rng.scaled(1..=12))
}

fn long_message(rng: &mut Rng, call: u32) -> Payload {
    let like = message(rng, call, 1);
    let body = alloc::vec![call.to_le_bytes()[0]; 60_000 + rng.index(140_000)];
    Payload::new(like.header, body.into()).on_topic(like.topic)
}

/// Both ends of one direction of a session.
#[derive(Default)]
struct Receiver {
    outbound: Outbound,
    inbound: Inbound,
    messages: Vec<Bytes>,
}

impl Receiver {
    /// Returns the next frame of a link: a repeated packet, or a new one of a drawn length.
    fn write(&mut self, rng: &mut Rng, lanes: &mut Lanes) -> Vec<u8> {
        if !self.outbound.has_unwritten() {
            let mut packet = Packet::new(5_000 + rng.index(60_000));
            lanes.fill(key(), &mut packet);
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
        self.messages.extend(received.iter().map(|message| message.to_payload().encode()));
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
                0..=4 => {
                    let payload =
                        if rng.chance(0.3) { long_message(rng, call) } else { message(rng, call, 150_000) };
                    lanes.push(Instant::ZERO, key(), payload.clone()).map(drop).unwrap();
                    expected.push(payload);
                }
                5 => {
                    // Messages of the program keep no order with calls.
                    let (mut run, topic) = (RunBuilder::default(), rng.scaled(13..=16));
                    for index in 0..=u32::try_from(rng.below(9)).unwrap() {
                        let header = Header::Ack { call: 10 * call + index };
                        let payload =
                            Payload::new(header, message(rng, call, 200).body.clone()).on_topic(topic);
                        run.push(&[], &payload.encode());
                        expected.push(payload);
                    }
                    lanes.push_run(key(), topic, run.finish());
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
        assert_eq!(receiver.messages.len(), expected.len());
        for topic in 1..=16 {
            let sent: Vec<Bytes> =
                expected.iter().filter(|it| it.topic == topic).map(Payload::encode).collect();
            assert!(receiver.messages.iter().filter(|it| sent.contains(it)).eq(&sent), "topic {topic}");
        }
        assert_eq!((lanes.queued.total(), receiver.inbound.incomplete.len()), (0, 0));
    });
}

/// Topics of a reader, some of them below others.
const NAMES: [&str; 7] = ["a/", "a/1", "a/2", "b/", "b/1", "c", "d"];

fn draw_topic(rng: &mut Rng) -> TopicId {
    TopicId::new(NAMES[rng.index(NAMES.len())], "raw")
}

fn draw_inboxes(rng: &mut Rng) -> Vec<Vec<TopicId>> {
    (0..=rng.index(4)).map(|_| (0..=rng.index(2)).map(|_| draw_topic(rng)).collect()).collect()
}

fn groups_of(inboxes: &[Vec<TopicId>]) -> Groups {
    Groups::of(inboxes.iter().map(Vec::as_slice))
}

/// Queues messages with drawn topics and lengths, alone and in runs, while frames are written and lost, and the peer sends
/// its groups. Returns the messages as they were sent, and as they have arrived.
fn publish(rng: &mut Rng, mut groups: impl FnMut(&mut Rng) -> Groups) -> (Vec<(TopicId, Bytes)>, Vec<Bytes>) {
    let (mut lanes, mut receiver) = (Lanes::default(), Receiver::default());
    let mut sent = Vec::new();
    lanes.get_or_insert(key());
    for count in 1..=80 {
        let topic = draw_topic(rng);
        let tell = |len: usize| {
            let body = alloc::vec![7; len].into();
            // Each in another epoch, so that the receiver joins none to a run.
            Payload::to_subscribers(topic.raw(), topic.parents(), SeqNo { epoch: count, count: 1 }, body)
        };
        match rng.below(10) {
            0..=3 => {
                let payload =
                    tell(if rng.chance(0.4) { 50_000 + rng.index(250_000) } else { rng.index(6_000) });
                if let Some(lane) = lanes.push(Instant::ZERO, key(), payload.clone()) {
                    lane.queue.take_groups_request(Instant::ZERO);
                    sent.push((topic, payload.encode()));
                }
            }
            4 => {
                let (mut run, encoded) = (RunBuilder::default(), tell(rng.index(200)).encode());
                run.push(&[], &encoded);
                lanes.push_run(key(), topic.raw(), run.finish());
                sent.push((topic, encoded));
            }
            5 => lanes.on_groups(key(), groups(rng)),
            6 => drop(lanes.push(Instant::ZERO, key(), long_message(rng, count).on_topic(topic.raw()))),
            7 if rng.chance(0.3) => receiver.lose_frame(rng, &mut lanes),
            _ => receiver.receive(rng, &mut lanes),
        }
    }
    receiver.receive_all(rng, &mut lanes);
    assert_eq!((lanes.queued.total(), receiver.inbound.incomplete.len()), (0, 0));
    (sent, receiver.messages)
}

#[track_caller]
fn assert_in_order(sent: &[(TopicId, Bytes)], arrived: &[Bytes], matches: impl Fn(TopicId) -> bool) {
    let expected: Vec<&Bytes> = sent.iter().filter(|(topic, _)| matches(*topic)).map(|(_, it)| it).collect();
    assert!(arrived.iter().filter(|message| expected.contains(message)).eq(expected.iter().copied()));
}

#[test]
fn the_messages_to_one_inbox_arrive_in_their_order_whenever_its_groups_become_known() {
    let overtaken = core::cell::Cell::new(0);
    for_each_seed(60, |rng| {
        let inboxes = draw_inboxes(rng);
        let (sent, arrived) = publish(rng, |_| groups_of(&inboxes));
        for inbox in &inboxes {
            assert_in_order(&sent, &arrived, |topic| inbox.iter().any(|&own| topic.is_under(own)));
        }
        let positions = arrived.iter().filter_map(|message| sent.iter().position(|(_, it)| it == message));
        overtaken.set(overtaken.get() + u32::from(!positions.is_sorted()));
    });
    assert!(
        overtaken.get() > 20 || depth::is_quick(),
        "messages to other inboxes overtake them in only {overtaken:?} seeds"
    );
}

#[test]
fn the_messages_on_one_topic_arrive_whole_once_and_in_their_order_however_the_groups_change() {
    for_each_seed(60, |rng| {
        let (sent, arrived) = publish(rng, |rng| groups_of(&draw_inboxes(rng)));
        for name in NAMES {
            assert_in_order(&sent, &arrived, |topic| topic == TopicId::new(name, "raw"));
        }
    });
}

#[test]
fn a_topic_behind_a_long_message_has_room_for_as_many_bytes_again_up_to_half_of_the_total() {
    let zeros = Bytes::from(alloc::vec![0; 60 << 20]);
    let tell = |topic, len| Payload::to_subscribers(topic, &[], SeqNo::default(), zeros.slice(..len));
    for_each_seed(20, |rng| {
        let mut lanes = Lanes::default();
        lanes.has_long_messages = true;
        let (long, short) = ((2 << 20) + rng.index(58 << 20), 10_000 + rng.index(50_000));
        lanes.push(Instant::ZERO, key(), tell(1, long)).map(drop).unwrap();
        while lanes.push(Instant::ZERO, key(), tell(2, short)).is_some() {}
        let limit = (long + (4 << 20)).min(32 << 20);
        assert!(
            lanes.queued.total().abs_diff(limit) < 2 * short,
            "{} bytes behind {long}",
            lanes.queued.total()
        );
    });
}

#[test]
fn a_last_sequence_number_follows_its_messages_although_it_has_no_parents() {
    let [prefix, topic, other] = ["a/", "a/1", "c"].map(|name| TopicId::new(name, "raw"));
    let tell = |topic: TopicKey, parents: &[TopicKey], len| {
        Payload::to_subscribers(topic, parents, SeqNo::default(), alloc::vec![7; len].into())
    };
    for_each_seed(10, |rng| {
        let (mut lanes, mut receiver) = (Lanes::default(), Receiver::default());
        let last =
            Payload::new(Header::LastSeqNo { topic: topic.raw(), number: SeqNo::default() }, Bytes::new());
        let all = [tell(topic.raw(), topic.parents(), 900_000), tell(other.raw(), &[], 1), last];
        for payload in &all {
            lanes
                .push(Instant::ZERO, key(), payload.clone())
                .unwrap()
                .queue
                .take_groups_request(Instant::ZERO);
        }
        lanes.on_groups(key(), groups_of(&[alloc::vec![prefix], alloc::vec![other]]));
        receiver.receive_all(rng, &mut lanes);
        assert!(receiver.messages == [1, 0, 2].map(|at| all[at].encode()));
    });
}

#[test]
fn a_short_message_passes_the_backlogs_of_other_topics() {
    let zeros = Bytes::from(alloc::vec![0; 900_000]);
    for_each_seed(20, |rng| {
        let (mut lanes, mut receiver) = (Lanes::default(), Receiver::default());
        for topic in 1..=rng.number(1..=3) {
            let len = usize::try_from(rng.scaled(1_000..=900_000)).unwrap();
            let long = Payload::new(response(0), zeros.slice(..len)).on_topic(topic);
            while lanes.push(Instant::ZERO, key(), long.clone()).is_some() {}
        }
        for _ in 0..rng.below(20) {
            receiver.receive(rng, &mut lanes);
        }
        let short = Payload::new(response(1), Bytes::new()).on_topic(9);
        lanes.push(Instant::ZERO, key(), short.clone()).map(drop).expect("room beside the others");
        for _ in 0..4 {
            receiver.receive(rng, &mut lanes);
        }
        assert!(receiver.messages.contains(&short.encode()));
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
            match lanes.push(Instant::ZERO, keys[at], payload) {
                Some(_) if has_room => accepted[at].push(response(call)),
                None if !has_room => {}
                result => panic!("{len} bytes: room {has_room}, but {:?}", result.map(drop)),
            }
            assert!(lanes.queued.total() <= 65 << 20);
        }
        for (key, accepted) in keys.into_iter().zip(accepted) {
            let mut returned = lanes.take_all(key);
            returned.sort_by_key(|queued| queued.ticket);
            let returned: Vec<_> = returned.iter().map(|queued| queued.payload().unwrap().header).collect();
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
        (0..1_000).take_while(|_| lanes.push(Instant::ZERO, key(), payload.clone()).is_some()).count() << 16
    };
    let mut lanes = Lanes::default();
    assert_eq!([response(0), Header::Groups].map(|header| fill(&mut lanes, header)), [4 << 20, 1 << 20]);
    lanes.take_all(key());
    assert_eq!([Header::Groups, response(0)].map(|header| fill(&mut lanes, header)), [5 << 20, 0]);
    lanes.take_all(key());
    assert_eq!(lanes.queued.total(), 0);
}

#[test]
fn beyond_the_total_a_lane_accepts_128_kib_and_a_refusal_leaves_no_lane() {
    let zeros = Bytes::from(alloc::vec![0; 64 << 20]);
    let of_size = |size: usize| Payload::new(response(0), zeros.slice(HEADER_MAX..size));
    let mut lanes = Lanes::default();
    assert!(lanes.push(Instant::ZERO, (member(0), Lane::Bulk), of_size(64 << 20)).is_some());
    assert!(lanes.push(Instant::ZERO, key(), of_size(129 << 10)).is_none());
    assert!(lanes.get(key()).is_none());
    let accepted = (0..1_000).take_while(|_| lanes.push(Instant::ZERO, key(), of_size(1 << 10)).is_some());
    assert_eq!(accepted.count(), 128);
}
