//! Round trips of drawn headers. Each test runs a few fixed seeds, and prints them.

use alloc::vec::Vec;

use bytes::Bytes;
use sim::Rng;
use swim_core::{Epoch, MemberId};

use super::{BroadcastHeader, COUNT_MAX, Header, ID_LEN, Ids, Origin, Payload, Prefix, Received, SeqNo};
use crate::message::TraceContext;
use crate::seeded::for_each_seed;
use crate::topic::TopicId;

const PEER: MemberId = MemberId::from_bytes([1; 8]);

/// Returns a number of any magnitude up to `max`, so that its varint has any length.
fn number<N: TryFrom<u64>>(rng: &mut Rng, max: u64) -> N {
    let number = if rng.chance(0.1) { max } else { rng.below(max) >> rng.below(u64::from(max.ilog2()) + 1) };
    N::try_from(number).ok().expect("at most the maximum of its type")
}

fn bytes(rng: &mut Rng, len: usize) -> Bytes {
    (0..len).map(|_| rng.below(256).to_le_bytes()[0]).collect()
}

fn seq_no(rng: &mut Rng) -> SeqNo {
    SeqNo { epoch: number(rng, u32::MAX.into()), count: number(rng, COUNT_MAX - 1) }
}

fn header(rng: &mut Rng) -> Header {
    let topic = number(rng, u64::MAX);
    let large = number(rng, COUNT_MAX - 1);
    let [call, medium] = [(); 2].map(|()| number::<u32>(rng, u32::MAX.into()));
    let load = number(rng, 255);
    let ids = Ids { parents: number(rng, 255) };
    let flag = rng.chance(0.5);
    let origin = Origin::new(PEER, number(rng, Epoch::MAX.get()));
    // These types have private fields.
    let varint = postcard::to_vec(&medium).unwrap();
    let part = postcard::from_bytes(&varint).unwrap();
    let schema = postcard::from_bytes(&varint).unwrap();
    let stamp = number(rng, u64::MAX);
    let before = number(rng, u16::MAX.into());
    let headers = [
        Header::Tell { topic, number: seq_no(rng), ids },
        Header::Ask { call, topic, timeout: medium, acks: flag, ids },
        Header::Response { call, last: flag, load },
        Header::Error { call },
        Header::Ack { call },
        Header::Cancel { call },
        Header::Read { topic, number: large },
        Header::LastSeqNo { topic, number: seq_no(rng) },
        Header::Broadcast(BroadcastHeader {
            origin,
            number: large,
            before,
            stamp,
            age: medium,
            topic,
            count: large,
            ids,
        }),
        Header::Fetch { origin, first: large, last: stamp },
        Header::Frontier { is_response: flag, is_whole: !flag },
        Header::Forward { author: [load; ID_LEN], hops: load, to: before % 300 },
        Header::Credit { call, bytes: stamp },
        Header::Part { call, part, last: flag, load },
        Header::End { call, part, load },
        Header::LastUnicastSeqNo { topic, number: seq_no(rng) },
        Header::Trace { call, trace: TraceContext::new([load | 1; 16], [load | 1; 8], load) },
        Header::WantSchema { schema },
        Header::Schema { schema },
        Header::SchemaMismatch { topic },
        Header::FirstSeqNo { topic, number: seq_no(rng), reader_epoch: medium, is_unicast: flag, ids },
        Header::Offers { is_response: flag },
        Header::Returned { call },
        Header::Slots { topic, free: before, total: !before },
        Header::Decline { topic },
        Header::WantGroups,
        Header::Groups,
    ];
    headers[rng.index(headers.len())]
}

fn payload(rng: &mut Rng) -> Payload {
    let header = header(rng);
    let ids = bytes(rng, header.ids() * ID_LEN);
    let len = number(rng, 300);
    Payload::with_ids(header, ids, bytes(rng, len))
}

fn decode(bytes: &Bytes) -> Option<Received> {
    Received::decode(PEER, bytes, |from, to| bytes.slice(from..to))
}

#[test]
fn a_message_decodes_to_its_header_ids_and_body() {
    for_each_seed(4000, |rng| {
        let sent = payload(rng);
        let encoded = sent.encode();
        let received = decode(&encoded).unwrap();
        assert_eq!((received.header, &received.ids, &received.body), (sent.header, &sent.ids, &sent.body));
        assert!(encoded.len() <= sent.size());
    });
}

#[test]
fn a_message_that_ends_before_its_body_is_rejected() {
    for_each_seed(4000, |rng| {
        let sent = payload(rng);
        let encoded = sent.encode();
        let len = rng.index(encoded.len() - sent.body.len());
        assert!(decode(&encoded.slice(..len)).is_none(), "{len} bytes of {:?}", sent.header);
    });
}

#[test]
fn a_forwarded_message_is_unwrapped_unless_it_was_forwarded_itself() {
    for_each_seed(4000, |rng| {
        let (sent, author) = (payload(rng), MemberId::from_bytes([2; 8]));
        let to: Vec<_> = (0..number(rng, 9)).map(|id| MemberId::from_bytes([id; 8])).collect();
        let wrapped = decode(&Payload::forward(author, 1, &to, sent.encode()).encode()).unwrap();
        assert_eq!(wrapped.receivers().collect::<Vec<_>>(), to);
        let unwrapped = wrapped.unwrap_forwarded(*author.as_bytes());
        let unwrapped = unwrapped.map(|message| (message.from, message.to_payload().encode()));
        match sent.header {
            Header::Forward { .. } => assert_eq!(unwrapped, None),
            _ => assert_eq!(unwrapped, Some((author, sent.encode()))),
        }
    });
}

#[test]
fn a_message_to_one_member_keeps_its_sequence_number_and_the_count_of_earlier_ones() {
    for_each_seed(4000, |rng| {
        let topic = TopicId::new(["a", "a/b", "a/b/c"][rng.index(3)], "raw");
        let seq_no = SeqNo { epoch: number(rng, u32::MAX.into()), count: seq_no(rng).count.max(1) };
        let earlier = number(rng, u32::MAX.into());
        let reader = Epoch::new(number(rng, Epoch::MAX.get())).unwrap();
        let sent = Payload::to_member(&topic, "", seq_no, Bytes::new()).with_earlier_count(earlier, reader);
        let received = decode(&sent.encode()).unwrap();
        // The marker of the last epoch before the wrap is that of a message without a number.
        let expected = if seq_no.epoch == u32::MAX { None } else { Some(seq_no) };
        assert_eq!(received.unicast_seq_no(), expected);
        assert_eq!(received.earlier(topic.raw(), reader), Some(earlier));
    });
}

#[test]
fn a_prefix_is_the_encoding_of_the_next_message_or_ends() {
    for_each_seed(4000, |rng| {
        let (topic, first) = (number(rng, u64::MAX), seq_no(rng));
        let message = |count| Payload::to_subscribers(topic, &[7], SeqNo { count, ..first }, Bytes::new());
        let mut prefix = Prefix::default();
        prefix.reset(&message(first.count).header, &message(first.count).encoded_parts());
        let mut count = first.count;
        while let Some(next) = prefix.advance() {
            count += 1;
            assert_eq!(next, message(count).encode());
        }
        assert_eq!(count, if first.count == 0 { 0 } else { first.count | 0x7f });
    });
}
