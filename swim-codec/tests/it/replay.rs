//! Replay protection: no frame is accepted twice, and unknown senders must answer a challenge.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use proptest::prelude::*;
use swim_codec::{
    Addr, Challenge, Challenger, Cookie, Echo, Epoch, Fingerprint, Freshness, Header, MemberId, Message,
    Nonce, Ping, Sequence, Windows,
};

use crate::samples::{epoch, header, keyrings, member, sealed};

fn frame(sender: u8, in_epoch: u64, sequence: u64) -> Header {
    let sender = MemberId::from_bytes([sender; 8]);
    Header { sender, epoch: epoch(in_epoch), sequence: Sequence::new(sequence).unwrap(), ..header() }
}

#[test]
fn a_frame_is_fresh_once() {
    let mut windows = Windows::new(4);
    assert_eq!(windows.admit(&frame(1, 1, 1)), Freshness::Fresh);
    assert_eq!(windows.record(&frame(1, 1, 2)), Freshness::Fresh);
    assert_eq!(windows.record(&frame(1, 1, 2)), Freshness::Replayed);
    assert_eq!(windows.admit(&frame(1, 1, 2)), Freshness::Replayed);
}

#[test]
fn frames_may_be_reordered_within_the_window() {
    let mut windows = Windows::new(4);
    assert_eq!(windows.admit(&frame(1, 1, 1)), Freshness::Fresh);
    assert_eq!(windows.record(&frame(1, 1, 2_000)), Freshness::Fresh);
    assert_eq!(windows.record(&frame(1, 1, 977)), Freshness::Fresh);
    assert_eq!(windows.record(&frame(1, 1, 976)), Freshness::TooOld);
}

#[test]
fn frames_sent_before_the_admission_are_not_fresh() {
    let mut windows = Windows::new(4);
    assert_eq!(windows.admit(&frame(1, 1, 5_000)), Freshness::Fresh);
    assert!((4_000..=5_000).all(|at| windows.record(&frame(1, 1, at)) != Freshness::Fresh));
    assert!((5_001..6_000).all(|at| windows.record(&frame(1, 1, at)) == Freshness::Fresh));
}

#[test]
fn frames_of_unknown_senders_use_no_memory() {
    let mut windows = Windows::new(4);
    for sender in 0..100 {
        assert_eq!(windows.record(&frame(sender, 1, 1)), Freshness::Stranger);
    }
    assert!(windows.is_empty());
}

#[test]
fn admitting_a_later_epoch_ends_the_earlier_one() {
    let mut windows = Windows::new(4);
    windows.admit(&frame(1, 5, 100));
    assert_eq!(windows.record(&frame(1, 6, 1)), Freshness::Stranger);
    assert_eq!(windows.record(&frame(1, 5, 101)), Freshness::Fresh);
    assert_eq!(windows.admit(&frame(1, 6, 1)), Freshness::Fresh);
    assert_eq!(windows.record(&frame(1, 5, 102)), Freshness::EarlierEpoch);
    assert_eq!(windows.admit(&frame(1, 5, 103)), Freshness::EarlierEpoch);
    assert_eq!(windows.record(&frame(1, 6, 2)), Freshness::Fresh);
    assert_eq!(windows.len(), 1);
}

#[test]
fn returning_to_an_epoch_accepts_only_later_frames() {
    let mut windows = Windows::new(4);
    windows.admit(&frame(1, 5, 100));
    windows.admit(&frame(1, 6, 900));
    assert_eq!(windows.highest(frame(1, 5, 1).sender), Sequence::new(900));
    windows.return_to(&frame(1, 5, 103));
    assert_eq!(windows.highest(frame(1, 5, 1).sender), Sequence::new(103));
    assert_eq!(windows.record(&frame(1, 5, 102)), Freshness::Replayed);
    assert_eq!(windows.record(&frame(1, 5, 104)), Freshness::Fresh);
    assert_eq!(windows.record(&frame(1, 6, 900)), Freshness::Stranger);
    assert_eq!(windows.len(), 1);
}

#[test]
fn senders_without_recent_frames_are_evicted_first() {
    let mut windows = Windows::new(4);
    (0..4).for_each(|sender| assert_eq!(windows.admit(&frame(sender, 1, 1)), Freshness::Fresh));
    // It replaces sender 0, because all of them sent a frame since the last eviction.
    assert_eq!(windows.admit(&frame(4, 1, 1)), Freshness::Fresh);
    for sender in [1, 3, 4] {
        assert_eq!(windows.record(&frame(sender, 1, 2)), Freshness::Fresh);
    }
    assert_eq!(windows.admit(&frame(5, 1, 1)), Freshness::Fresh);
    assert_eq!(windows.record(&frame(2, 1, 2)), Freshness::Stranger);
    for sender in [1, 3, 4, 5] {
        assert_eq!(windows.record(&frame(sender, 1, 3)), Freshness::Fresh);
    }
    assert_eq!(windows.len(), 4);
}

#[test]
fn the_capacity_is_at_least_one() {
    let mut windows = Windows::new(0);
    assert_eq!(windows.admit(&frame(1, 1, 1)), Freshness::Fresh);
    assert_eq!(windows.record(&frame(1, 1, 1)), Freshness::Replayed);
    assert_eq!(windows.admit(&frame(2, 1, 1)), Freshness::Fresh);
    assert_eq!(windows.len(), 1);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

    /// Frames are lost, duplicated and reordered, and senders are evicted.
    #[test]
    fn no_frame_is_fresh_twice_between_two_admissions(
        capacity in 1..6usize,
        steps in prop::collection::vec((any::<bool>(), 0..8u8, 0..3u64, 1..3_000u64), 0..300),
    ) {
        let mut windows = Windows::new(capacity);
        let mut admitted: BTreeMap<u8, (u64, BTreeSet<u64>)> = BTreeMap::new();
        for (admit, sender, epoch, sequence) in steps {
            let header = frame(sender, epoch, sequence);
            let before = windows.record(&header);
            let fresh = before == Freshness::Fresh
                || admit && before == Freshness::Stranger && windows.admit(&header) == Freshness::Fresh;
            prop_assert!(windows.len() <= capacity);
            if before == Freshness::Stranger && fresh {
                admitted.insert(sender, (epoch, BTreeSet::from([sequence])));
            } else if fresh {
                let (known, seen) = admitted.get_mut(&sender).unwrap();
                prop_assert_eq!(*known, epoch);
                prop_assert!(seen.insert(sequence));
            }
            if fresh {
                prop_assert_eq!(windows.record(&header), Freshness::Replayed);
            }
        }
    }
}

const PERIOD: u64 = 1_000;

fn challenger() -> Challenger {
    Challenger::new([3; 32])
}

fn addr(text: &str) -> Addr {
    text.parse::<SocketAddr>().unwrap().into()
}

#[test]
fn a_cookie_is_valid_for_two_periods() {
    let from = addr("192.0.2.1:1");
    let cookie = challenger().cookie(PERIOD, None, &header(), &from);
    let right = [0, 1, 2, u64::MAX]
        .map(|later| challenger().verify(cookie, PERIOD.wrapping_add(later), None, &header(), &from));
    assert_eq!(right, [true, true, false, false]);
}

#[test]
fn a_cookie_is_valid_for_one_sender_and_address() {
    let addrs = [
        addr("192.0.2.1:1"),
        addr("192.0.2.2:1"),
        addr("192.0.2.1:2"),
        addr("[2001:db8::1]:1"),
        Addr::unix_path(b"alice").unwrap(),
        Addr::unix_abstract(b"alice").unwrap(),
    ];
    let headers = [
        header(),
        Header { sender: member("carol"), ..header() },
        Header { epoch: Epoch::new(header().epoch.get() + 1).unwrap(), ..header() },
    ];
    let senders: Vec<_> = addrs.iter().flat_map(|addr| headers.iter().map(move |it| (addr, it))).collect();
    for (challenged, (from, header)) in senders.iter().enumerate() {
        let cookie = challenger().cookie(PERIOD, None, header, from);
        for (answering, (from, header)) in senders.iter().enumerate() {
            let right = challenger().verify(cookie, PERIOD, None, header, from);
            assert_eq!(right, challenged == answering, "{from} {header:?}");
        }
    }
}

#[test]
fn a_cookie_is_invalid_once_the_window_has_moved() {
    let (from, highest) = (addr("192.0.2.1:1"), [None, Some(Sequence::FIRST), Some(Sequence::MAX)]);
    for before in highest {
        let cookie = challenger().cookie(PERIOD, before, &header(), &from);
        for now in highest {
            assert_eq!(challenger().verify(cookie, PERIOD, now, &header(), &from), before == now);
        }
    }
}

#[test]
fn a_cookie_is_valid_for_the_mapped_form_of_an_ipv4_address() {
    let cookie = challenger().cookie(PERIOD, None, &header(), &addr("192.0.2.1:1"));
    assert!(challenger().verify(cookie, PERIOD, None, &header(), &addr("[::ffff:192.0.2.1]:1")));
}

#[test]
fn a_cookie_is_invalid_after_a_restart() {
    let from = addr("192.0.2.1:1");
    let cookie = challenger().cookie(PERIOD, None, &header(), &from);
    assert!(!Challenger::new([4; 32]).verify(cookie, PERIOD, None, &header(), &from));
}

#[test]
fn a_challenge_is_not_longer_than_a_ping() {
    let nonce = Nonce::from_u64(1);
    let ping = Message::Ping(Ping { nonce, fingerprint: Fingerprint::from_u64(2) });
    let cookie = Cookie::from_bytes([3; 8]);
    for mut keyring in keyrings() {
        let room = sealed(&mut keyring, &[ping]).len();
        let mut buf = Vec::new();
        let mut frame = keyring.frame(&header(), room, &mut buf);
        assert!(frame.push(&Message::Challenge(Challenge { nonce, cookie })));
        assert_eq!(frame.remaining(), 0);
        frame.seal();
        // An echo is not longer than the challenge, either.
        let mut echo = Vec::new();
        assert!(keyring.frame(&header(), buf.len(), &mut echo).push(&Message::Echo(Echo { cookie })));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

    #[test]
    fn a_guessed_cookie_is_invalid(guess in any::<[u8; 8]>(), bit in 0..64usize) {
        let from = addr("192.0.2.1:1");
        let right = challenger().cookie(PERIOD, None, &header(), &from);
        let mut near = *right.as_bytes();
        near[bit / 8] ^= 1 << (bit % 8);
        for guess in [Cookie::from_bytes(guess), Cookie::from_bytes(near)] {
            prop_assert_eq!(challenger().verify(guess, PERIOD, None, &header(), &from), guess == right);
        }
    }
}

#[test]
fn a_challenger_prints_no_secret() {
    assert_eq!(format!("{:?}", challenger()), "Challenger(..)");
}
