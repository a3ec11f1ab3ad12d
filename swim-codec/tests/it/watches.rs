//! Messages about watches.

use swim_codec::{Epoch, Keyring, Malformed, MemberId, Messages, WatchMessage, WatchMessages};

use crate::samples::{cluster, header};

const BODY: [u8; 28] = [5, 0, 6, 0, 7, 16, 1, 2, 3, 4, 5, 6, 7, 8, 0, 0, 0, 0, 0, 0, 1, 2, 8, 4, 0, 0, 1, 3];

fn messages() -> [WatchMessage; 4] {
    let (member, epoch) = (MemberId::from_bytes([1, 2, 3, 4, 5, 6, 7, 8]), Epoch::new(0x102).unwrap());
    [
        WatchMessage::Watch,
        WatchMessage::Unwatch,
        WatchMessage::Exit { member, epoch },
        WatchMessage::Keepalive { interval_ms: 0x103 },
    ]
}

#[test]
fn watch_messages_have_the_documented_bytes_and_earlier_releases_skip_them() {
    let (mut keyring, mut bytes) = (Keyring::plain(), Vec::new());
    let mut frame = keyring.frame(&header(), 1_200, &mut bytes);
    assert!(messages().into_iter().all(|message| frame.push_watch(message)));
    frame.seal();
    assert_eq!(keyring.open(cluster(), &mut bytes).unwrap().body, BODY);
    assert_eq!(WatchMessages::new(&BODY).collect::<Vec<_>>(), messages().map(Ok));
    assert_eq!(Messages::new(&BODY).count(), 0);
}

#[test]
fn a_hint_without_an_epoch_is_malformed() {
    let short = [7, 8, 1, 2, 3, 4, 5, 6, 7, 8];
    assert_eq!(WatchMessages::new(&short).collect::<Vec<_>>(), [Err(Malformed::Truncated)]);
}
