//! Streams: splitting them into frames, and the payloads of links.

use proptest::prelude::*;
use swim_codec::limits::STREAM_FRAME_MAX;
use swim_codec::{
    BadFrameLength, FlowControl, Greeting, LinkMessage, LinkMessages, LinkOpen, Message, Nack, Nonce,
    PAYLOAD_OVERHEAD, STREAM_PREFIX_LEN, SessionEnd, StreamDecoder,
};

use crate::samples::{any_message, cluster, header, keyrings, sealed};

const NACK: Message<'static> = Message::Nack(Nack { nonce: Nonce::from_u64(7) });

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

    #[test]
    fn frames_do_not_depend_on_how_a_stream_is_chunked(
        messages in prop::collection::vec(any_message(), 0..5),
        chunks in prop::collection::vec(1..200usize, 1..8),
        eager in any::<bool>(),
    ) {
        for mut keyring in keyrings() {
            let frames: Vec<_> = messages.iter().map(|owned| sealed(&mut keyring, &[owned.message()])).collect();
            let stream: Vec<u8> = frames.iter().flat_map(|frame| prefixed(frame)).collect();
            prop_assert_eq!(decode(&stream, &chunks, eager), frames);
        }
    }

    #[test]
    fn arbitrary_streams_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let mut decoder = StreamDecoder::new(100);
        decoder.push(&bytes);
        while let Ok(Some(frame)) = decoder.next_frame() {
            prop_assert!((40..=100).contains(&frame.len()));
        }
        prop_assert!(decoder.buffered() <= bytes.len());
    }
}

#[test]
fn a_stream_frame_is_a_frame_with_a_length_prefix() {
    for mut keyring in keyrings() {
        let mut stream = b"before".to_vec();
        let mut writer = keyring.stream_frame(&header(), 100, &mut stream);
        assert!(writer.push(&NACK));
        writer.seal();
        assert_eq!(stream, [b"before", &prefixed(&sealed(&mut keyring, &[NACK]))[..]].concat());
    }
}

#[test]
fn the_budget_does_not_include_the_length_prefix() {
    for mut keyring in keyrings() {
        let (mut datagram, mut stream) = (Vec::new(), Vec::new());
        let as_datagram = keyring.frame(&header(), 100, &mut datagram).remaining();
        assert_eq!(keyring.stream_frame(&header(), 100, &mut stream).remaining(), as_datagram);
    }
}

#[test]
fn frame_lengths_outside_the_valid_range_are_rejected() {
    for (announced, accepted) in [(0, false), (39, false), (40, true), (100, true), (101, false)] {
        let mut decoder = StreamDecoder::new(100);
        decoder.push(&u32::to_be_bytes(announced));
        decoder.push(&[0; 100]);
        let refused = Err(BadFrameLength { announced, max: 100 });
        let length = decoder.next_frame().map(|frame| frame.map(|frame| frame.len()));
        assert_eq!(length, if accepted { Ok(Some(announced as usize)) } else { refused });
    }
}

#[test]
fn an_error_is_permanent() {
    let mut decoder = StreamDecoder::new(STREAM_FRAME_MAX);
    decoder.push(&u32::MAX.to_be_bytes());
    let error = decoder.next_frame().unwrap_err();
    decoder.push(&prefixed(&[0; 40]));
    assert_eq!(decoder.next_frame(), Err(error));
    assert_eq!(decoder.buffered(), 0);
}

#[test]
fn the_rest_of_a_truncated_stream_is_counted() {
    let stream = prefixed(&[0; 40]);
    let mut decoder = StreamDecoder::new(100);
    decoder.push(&stream);
    decoder.push(&stream[..10]);
    assert_eq!(decoder.buffered(), 54);
    assert!(decoder.next_frame().unwrap().is_some());
    assert_eq!(decoder.next_frame(), Ok(None));
    assert_eq!(decoder.buffered(), 10);
}

/// Decodes `stream` in chunks of these lengths, repeated. With `eager`, reads frames after every chunk, and else at the
/// end.
fn decode(stream: &[u8], chunks: &[usize], eager: bool) -> Vec<Vec<u8>> {
    let mut decoder = StreamDecoder::new(STREAM_FRAME_MAX);
    let (mut rest, mut frames) = (stream, Vec::new());
    for &chunk in chunks.iter().cycle() {
        let (head, tail) = rest.split_at(chunk.min(rest.len()));
        decoder.push(head);
        rest = tail;
        if eager || rest.is_empty() {
            while let Some(frame) = decoder.next_frame().unwrap() {
                frames.push(frame.to_vec());
            }
        }
        if rest.is_empty() {
            break;
        }
    }
    assert_eq!(decoder.buffered(), 0);
    frames
}

fn prefixed(frame: &[u8]) -> Vec<u8> {
    let length = u32::try_from(frame.len()).unwrap().to_be_bytes();
    assert_eq!(length.len(), STREAM_PREFIX_LEN);
    [&length, frame].concat()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

    #[test]
    fn a_payload_is_the_concatenation_of_its_parts(parts in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300), 0..4)) {
        let (parts, whole) = (parts.iter().map(Vec::as_slice).collect::<Vec<_>>(), parts.concat());
        for mut keyring in keyrings() {
            let mut frame = Vec::new();
            let mut writer = keyring.frame(&header(), 4_000, &mut frame);
            assert!(writer.push_payload(&parts));
            writer.seal();
            let frame = keyring.open(cluster(), &mut frame).unwrap();
            let read: Vec<_> = LinkMessages::new(frame.body).map(Result::unwrap).collect();
            prop_assert_eq!(read, [LinkMessage::Payload(&whole)]);
        }
    }

    #[test]
    fn each_message_of_a_link_is_read_as_it_was_written(bytes in prop::collection::vec(any::<u8>(), 0..300), id: u32, left: u32, number: u64, cause: u8, is_tunnel: bool) {
        let end = SessionEnd { run: number, counter: u64::from(id) + 1 };
        let messages = [
            LinkMessage::Chunk { id, left, bytes: &bytes },
            LinkMessage::Grant { id },
            LinkMessage::Abandon { id },
            LinkMessage::Greeting(Greeting { own: end, known: None, forgotten: Some(end), uptime: 0, is_tunnel }),
            LinkMessage::Greeting(Greeting { own: end, known: Some(SessionEnd { run: !number, ..end }), forgotten: None, uptime: u32::MAX, is_tunnel }),
            LinkMessage::Tunnel(swim_codec::MemberId::from_bytes(number.to_be_bytes())),
            LinkMessage::Packet { number, age: left },
            LinkMessage::Ack { next: number },
            LinkMessage::Probe,
            LinkMessage::FlowControl(FlowControl { number, window: id, dropped: !number, cause, paused: bytes.as_chunks().0 }),
            LinkMessage::FlowControl(FlowControl { number, window: left, dropped: 0, cause, paused: &[] }),
        ];
        for mut keyring in keyrings() {
            let mut frame = Vec::new();
            let mut writer = keyring.frame(&header(), 4_000, &mut frame);
            let before = writer.remaining();
            assert!(writer.push_link(messages[0]));
            prop_assert!(before - writer.remaining() <= bytes.len() + swim_codec::CHUNK_OVERHEAD);
            assert!(messages[1..].iter().all(|&message| writer.push_link(message)));
            writer.seal();
            let frame = keyring.open(cluster(), &mut frame).unwrap();
            let read: Vec<_> = LinkMessages::new(frame.body).map(Result::unwrap).collect();
            prop_assert_eq!(read, messages);
        }
    }

    #[test]
    fn arbitrary_link_messages_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        prop_assert!(LinkMessages::new(&bytes).count() <= bytes.len());
    }
}

#[test]
fn membership_and_link_messages_are_independent() {
    let open = LinkOpen::new(1, 2);
    for mut keyring in keyrings() {
        let mut frame = Vec::new();
        let mut writer = keyring.frame(&header(), 200, &mut frame);
        assert!(
            writer.push_link(LinkMessage::Open(open)) && writer.push(&NACK) && writer.push_payload(&[b"hi"])
        );
        writer.seal();
        let frame = keyring.open(cluster(), &mut frame).unwrap();
        assert_eq!(frame.messages().collect::<Vec<_>>(), [Ok(NACK)]);
        let on_link: Vec<_> = LinkMessages::new(frame.body).collect();
        assert_eq!(on_link, [Ok(LinkMessage::Open(open)), Ok(LinkMessage::Payload(b"hi"))]);
    }
}

#[test]
fn a_payload_that_does_not_fit_leaves_the_frame_unchanged() {
    for mut keyring in keyrings() {
        for len in [0, 1, 100, 200, 20_000] {
            let (bytes, mut frame) = (vec![7; len], Vec::new());
            let budget = keyring.overhead() + len + PAYLOAD_OVERHEAD;
            let mut writer = keyring.frame(&header(), budget, &mut frame);
            assert!(!writer.push_payload(&[&bytes, &[0; PAYLOAD_OVERHEAD]]) && writer.is_empty());
            assert!(writer.push_payload(&[&bytes]), "PAYLOAD_OVERHEAD is too small");
        }
    }
}
