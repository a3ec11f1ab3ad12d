//! Messages about state channels.

use proptest::prelude::*;
use swim_codec::{ChannelMessage, ChannelMessages, ChannelRecord, Digest, Keyring, Malformed, Messages};

use crate::samples::{cluster, header};

/// Returns the body of a frame with these messages, or `None` if one is refused.
fn body(messages: &[ChannelMessage<'_>]) -> Option<Vec<u8>> {
    let (mut keyring, mut bytes) = (Keyring::plain(), Vec::new());
    let mut frame = keyring.frame(&header(), 1_024, &mut bytes);
    messages.iter().all(|message| frame.push_channel(message)).then_some(())?;
    frame.seal();
    Some(keyring.open(cluster(), &mut bytes).unwrap().body.to_vec())
}

#[test]
fn channel_messages_have_the_documented_bytes_and_earlier_releases_skip_them() {
    let record = ChannelRecord::new("c", "w", 0x81, 5, Some(b"v"));
    let messages = [ChannelMessage::Record(record), ChannelMessage::Checksum(0x102), ChannelMessage::More];
    let bytes = [18, 10, 1, b'c', 1, b'w', 0x81, 1, 5, 1, 1, b'v', 35, 8, 0, 0, 0, 0, 0, 0, 1, 2, 37, 0];
    assert_eq!(body(&messages).unwrap(), bytes);
    assert_eq!(ChannelMessages::new(&bytes).collect::<Vec<_>>(), messages.map(Ok));
    assert_eq!(Messages::new(&bytes).count(), 0);
    let digest = body(&[ChannelMessage::Digest(Digest { sums: &[7; 512] })]).unwrap();
    assert_eq!(digest[..6], [36, 0x82, 4, 0x80, 4, 7]);
}

#[test]
fn a_channel_without_a_name_and_a_short_digest_are_malformed() {
    for bytes in [&[18, 6, 0, 1, b'w', 1, 0, 0][..], &[36, 2, 1, 7]] {
        assert_eq!(ChannelMessages::new(bytes).collect::<Vec<_>>(), [Err(Malformed::OverLimit)]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

    #[test]
    fn a_record_within_the_limits_fits_the_smallest_datagram_and_arrives_equal(
        channel in "[a-z]{0,60}",
        writer in "[a-z]{250,257}",
        numbers in any::<[u64; 2]>(),
        value in prop::option::of(prop::collection::vec(any::<u8>(), 505..515)),
    ) {
        let record = ChannelRecord::new(&channel, &writer, numbers[0], numbers[1], value.as_deref());
        let is_within_limits = (1..=58).contains(&channel.len())
            && writer.len() <= 255
            && value.as_ref().is_none_or(|value| value.len() <= 512);
        let body = body(&[ChannelMessage::Record(record)]);
        prop_assert_eq!(body.is_some(), is_within_limits);
        if let Some(body) = body {
            prop_assert_eq!(ChannelMessages::new(&body).collect::<Vec<_>>(), [Ok(ChannelMessage::Record(record))]);
        }
    }
}
