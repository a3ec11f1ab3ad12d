//! Round trips of drawn messages, and the bytes of each header. Each test runs a few fixed seeds, and prints them.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use sim::Rng;
use swim_core::{Epoch, MemberId};

use super::{Forwarding, Payload, Received};
use crate::header::{Ask, BroadcastHeader, Header, Intent, LateBinding, Origin};
use crate::loss_cause::LossCause;
use crate::message::{RunBuilder, TraceContext};
use crate::schema::{SchemaText, SenderSchema};
use crate::seeded::for_each_seed;
use crate::subject::Subject;
use crate::topic::TopicId;

const PEER: MemberId = MemberId::from_bytes([9; 8]);

/// Returns a number of any magnitude up to `max`, so that its varint has any length.
fn number<N: TryFrom<u64>>(rng: &mut Rng, max: u64) -> N {
    let number = if rng.chance(0.2) { max } else { rng.below(max) >> rng.below(u64::from(max.ilog2()) + 1) };
    N::try_from(number).ok().expect("at most the maximum of its type")
}

fn bytes(rng: &mut Rng, max: u64) -> Bytes {
    (0..number::<u64>(rng, max)).map(|_| rng.below(256).to_le_bytes()[0]).collect()
}

/// Returns each header except for `Forward`, with these values in its fields.
fn headers(topic: u64, call: u32, large: u64, small: u8, flag: bool) -> [Header; 30] {
    let (load, register, medium) = (small, small, u16::from(small) * 257);
    let epoch = large.min(Epoch::MAX.get());
    let origin = Origin::new(PEER, epoch);
    // These types have private fields.
    let varint = postcard::to_vec(&call).unwrap();
    let (part, schema) = (postcard::from_bytes(&varint).unwrap(), postcard::from_bytes(&varint).unwrap());
    let late = flag.then(|| LateBinding::new(medium, Duration::from_millis(medium.into())));
    let trace = flag.then(|| TraceContext::new([7; 16], [8; 8], 1));
    [
        Header::Tell { topic, intent: Intent::Tell, is_batch: false, heirs: Some(crate::header::Heirs::Any) },
        Header::Ask(Ask {
            call,
            topic,
            timeout: call,
            acks: flag,
            runs_to_end: flag,
            late,
            trace,
            ..Ask::default()
        }),
        Header::Response { call, last: flag, load },
        Header::Error { call },
        Header::Ack { call },
        Header::Cancel { call },
        Header::Gap { topic, intent: Intent::Publish, count: call, cause: LossCause::SenderLeft, epoch },
        Header::Topics { register },
        Header::Broadcast(BroadcastHeader {
            origin,
            number: large,
            before: medium,
            stamp: large,
            age: call,
            since_first: call,
            topic,
            count: large,
        }),
        Header::Fetch { origin, first: large, last: large },
        Header::Frontier { is_response: flag, is_whole: !flag },
        Header::Credit { call, bytes: large },
        Header::Part { call, part, last: flag, load },
        Header::End { call, part, load },
        Header::StoreUpdate,
        Header::Lock,
        Header::ConfirmTopics { register, epoch },
        Header::Schema { schema },
        Header::SchemaMismatch { topic },
        Header::TopicsKnown { register, epoch, version: large },
        Header::Offers { is_response: flag },
        Header::Restarts,
        Header::GivenUp { call },
        Header::Returned { call },
        Header::Slots { topic, free: medium, total: medium },
        Header::Decline { topic },
        Header::WantLink { lane: small },
        Header::Discarded { origin, first: large, last: large },
        Header::Farewell { id: large, session: (large, large) },
        Header::Echo { is_response: flag },
    ]
}

fn subject(rng: &mut Rng) -> Subject {
    let name = "é/".repeat(number(rng, 85));
    let hash =
        postcard::from_bytes(&postcard::to_vec(&number::<u32>(rng, u32::MAX.into())).unwrap()).unwrap();
    let shape = rng.chance(0.5).then(|| postcard::from_bytes(&[3; 8]).unwrap());
    let schema = rng.chance(0.5).then(|| SenderSchema::new(hash, SchemaText::Remote("".into()), shape));
    Subject { schema, ..Subject::new(&TopicId::new(&name, "raw"), &name) }
}

fn payload(rng: &mut Rng) -> Payload {
    let subject = subject(rng);
    let all = headers(
        subject.topic.raw(),
        number(rng, u32::MAX.into()),
        number(rng, (1 << 49) - 1),
        number(rng, 255),
        rng.chance(0.5),
    );
    let header = all[rng.index(all.len())];
    Payload::with_count(header, header.topic().map(|_| subject), bytes(rng, 300), 1)
}

#[test]
fn a_message_decodes_to_its_header_subject_and_body() {
    let fields = |it: &Subject| (it.topic.keys().collect::<Vec<_>>(), it.name.clone(), it.schema.clone());
    for_each_seed(4000, |rng| {
        let sent = payload(rng);
        let received = Received::of_datagram(PEER, &sent.encode()).unwrap();
        assert_eq!((received.header, &received.body), (sent.header, &sent.body));
        assert_eq!(received.subject.as_ref().map(fields), sent.subject.as_ref().map(fields));
        assert!(sent.encode().len() <= sent.size());
    });
}

#[test]
fn a_message_that_ends_before_its_body_is_rejected() {
    for_each_seed(4000, |rng| {
        let sent = payload(rng);
        let len = rng.index(sent.encoded_len() - sent.body.len());
        assert!(
            Received::of_datagram(PEER, &sent.encode()[..len]).is_none(),
            "{len} bytes of {:?}",
            sent.header
        );
    });
}

#[test]
fn only_a_broadcast_a_job_or_an_update_of_key_values_is_forwarded() {
    for_each_seed(4000, |rng| {
        let receivers = (0..number(rng, 9)).map(|id| MemberId::from_bytes([id; 8])).collect();
        let (sent, forwarding) =
            (payload(rng), Forwarding { author: MemberId::from_bytes([2; 8]), hops: 1, receivers });
        let received = Received::of_datagram(PEER, &sent.with_forwarding(Some(forwarding.clone())).encode());
        let is_forwarded = matches!(
            sent.header,
            Header::Broadcast(_) | Header::StoreUpdate | Header::Tell { heirs: Some(_), .. }
        );
        let expected = is_forwarded.then(|| (sent.encode(), Some(forwarding.into())));
        assert_eq!(received.map(|it| (it.to_payload().encode(), it.forwarding)), expected);
    });
}

#[test]
fn a_batch_decodes_to_its_values_and_is_rejected_if_the_last_one_is_cut() {
    for_each_seed(1000, |rng| {
        let values: Vec<Bytes> = (0..=rng.below(70)).map(|_| bytes(rng, 300)).collect();
        let mut run = RunBuilder::default();
        values.iter().for_each(|value| run.push(value));
        let encoded = Payload::batch(subject(rng), Intent::Publish, run.finish()).encode();
        let Received { body, mut run, .. } = Received::of_datagram(PEER, &encoded).unwrap();
        assert!(core::iter::once(body).chain(core::iter::from_fn(|| run.pop_front())).eq(values));
        assert!(Received::of_datagram(PEER, &encoded[..encoded.len() - 1]).is_none());
    });
}

/// All members with this version of messaging decode these bytes.
#[test]
fn headers_keep_their_encoding() {
    let expected = "00 0102030405060708 02 00 0100; \
        01 04 0102030405060708 04 01 00 01 00 01 8306 8306 01 07070707070707070707070707070707 0808080808080808 01; \
        02 04 01 03; 03 04; 04 04; 05 04; 06 0102030405060708 00 04 04 05; 07 03; \
        08 0909090909090909 05 05 8306 05 04 04 0102030405060708 05; 09 0909090909090909 05 05 05; 0a 01 00; 0c 04 05; \
        0d 04 04 01 03; 0e 04 04 03; 0f; 10; 11 03 05; 12 04; 13 0102030405060708; 14 03 05 05; 15 01; 16; 17 04; 18 04; \
        19 0102030405060708 8306 8306; 1a 0102030405060708; 1b 03; 1c 0909090909090909 05 05 05; 1d 05 05 05; 1e 01";
    let hex = |header| {
        postcard::to_vec(&header)
            .unwrap()
            .iter()
            .map(|byte| alloc::format!("{byte:02x}"))
            .collect::<Vec<_>>()
            .concat()
    };
    assert_eq!(headers(0x0102_0304_0506_0708, 4, 5, 3, true).map(hex).join(";"), expected.replace(' ', ""));
}
