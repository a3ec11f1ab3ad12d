//! Keyrings: changing keys while frames are in flight, and reports of members that missed a change.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use swim_codec::limits::KEYS_MAX;
use swim_codec::{
    ClusterId, Key, KeyId, KeyMismatch, KeyMismatches, Keyring, KeyringError, MemberId, Mode, OpenError,
    Suite,
};

use crate::samples::{cluster, keyrings, keys, member, open, sealed};

#[test]
fn a_cluster_rotates_its_key_without_losing_a_frame() {
    let (old, new) = (key(1), key(2));
    let (old_id, new_id) = (old.id(), new.id());
    let [mut alice, mut bob] = [Keyring::sealed(old.clone()), Keyring::sealed(old)];

    assert_eq!(alice.install(new.clone()), Ok(new_id));
    assert_communicate(&mut alice, &mut bob);
    assert_eq!(bob.install(new), Ok(new_id));
    assert_communicate(&mut alice, &mut bob);
    assert_eq!(alice.use_key(new_id), Ok(()));
    assert_communicate(&mut alice, &mut bob);
    assert_eq!(bob.use_key(new_id), Ok(()));
    assert_communicate(&mut alice, &mut bob);
    assert_eq!(alice.remove(old_id), Ok(()));
    assert_communicate(&mut alice, &mut bob);
    assert_eq!(ids(&alice), [new_id]);
}

#[test]
fn a_removed_key_opens_no_frame() {
    let mut keyring = Keyring::sealed(key(1));
    let removed = keyring.install(key(2)).unwrap();
    let mut frame = sealed(&mut Keyring::sealed(key(2)), &[]);
    assert!(keyring.open(cluster(), &mut frame).is_ok());
    assert_eq!(keyring.remove(removed), Ok(()));
    assert_eq!(keyring.open(cluster(), &mut frame), Err(OpenError::UnknownKey(removed)));
}

#[test]
fn the_sealing_key_comes_first_and_cannot_be_removed() {
    let (first, second) = (key(1).id(), key(2).id());
    let mut keyring = Keyring::sealed(key(1));
    keyring.install(key(2)).unwrap();
    assert_eq!(ids(&keyring), [first, second]);
    assert_eq!(keyring.remove(first), Err(KeyringError::InUse(first)));
    keyring.use_key(second).unwrap();
    keyring.use_key(second).unwrap();
    assert_eq!(ids(&keyring), [second, first]);
    assert_eq!(keyring.remove(second), Err(KeyringError::InUse(second)));
}

#[test]
fn a_key_cannot_be_installed_twice() {
    let mut keyring = Keyring::sealed(key(1));
    keyring.install(key(2)).unwrap();
    assert_eq!(keyring.install(key(1)), Err(KeyringError::AlreadyInstalled));
    assert_eq!(keyring.install(key(2)), Err(KeyringError::AlreadyInstalled));
}

#[test]
fn a_second_key_with_the_same_id_is_rejected() {
    let id = key(1).id();
    let twin = (2..=u8::MAX).map(key).find(|key| key.id() == id).expect("one of 254 keys has one of 256 ids");
    let error = Keyring::sealed(key(1)).install(twin).unwrap_err();
    assert_eq!(error, KeyringError::SameId(id));
    assert!(error.to_string().ends_with("generate a new key instead"));
}

#[test]
fn a_keyring_has_at_most_8_keys() {
    let mut keyring = Keyring::sealed(key(0));
    let mut refused = KeyringError::Plain;
    for key in (1..=u8::MAX).map(key) {
        match keyring.install(key) {
            Ok(_) | Err(KeyringError::SameId(_)) => {}
            Err(error) => refused = error,
        }
    }
    assert_eq!(refused, KeyringError::Full);
    assert_eq!(ids(&keyring).len(), KEYS_MAX);
}

#[test]
fn unknown_keys_cannot_be_used_or_removed() {
    let mut keyring = Keyring::sealed(key(1));
    let unknown = key(2).id();
    assert_eq!(keyring.use_key(unknown), Err(KeyringError::Unknown(unknown)));
    assert_eq!(keyring.remove(unknown), Err(KeyringError::Unknown(unknown)));
}

#[test]
fn a_plain_keyring_has_no_keys_to_change() {
    let mut keyring = Keyring::plain();
    assert_eq!(keyring.install(key(1)), Err(KeyringError::Plain));
    assert_eq!(keyring.use_key(KeyId::new(0)), Err(KeyringError::Plain));
    assert_eq!(keyring.remove(KeyId::new(0)), Err(KeyringError::Plain));
    assert_eq!(ids(&keyring), []);
}

#[test]
fn the_overhead_is_the_length_of_header_and_tag() {
    assert_eq!(Keyring::plain().overhead(), 40);
    assert_eq!(Keyring::sealed(key(1)).overhead(), 52);
}

#[test]
fn a_keyring_prints_no_secret() {
    let keyring = Keyring::sealed(key(0xab));
    let fingerprint = key(0xab).fingerprint();
    let expected = format!(
        "Keyring {{ mode: Some(Strict), keys: [Key {{ suite: HmacSha256, fingerprint: {fingerprint:?}, .. }}] }}"
    );
    assert_eq!(format!("{keyring:?}"), expected);
    assert_eq!(format!("{:?}", Keyring::plain()), "Keyring { mode: None, keys: [] }");
}

#[test]
fn the_same_secret_for_another_suite_is_rejected() {
    let mut keyring = Keyring::sealed(Key::new(Suite::Aes256Gcm, [1; 32]));
    let id = key(1).id();
    assert_eq!(keyring.install(key(1)), Err(KeyringError::SameId(id)));
}

#[test]
fn the_suite_of_a_cluster_changes_with_its_key() {
    let new = Key::new(Suite::ChaCha20Poly1305, [2; 32]);
    let [mut alice, mut bob] = [Keyring::sealed(key(1)), Keyring::sealed(key(1))];
    for keyring in [&mut alice, &mut bob] {
        keyring.install(new.clone()).unwrap();
    }
    alice.use_key(new.id()).unwrap();
    assert_communicate(&mut alice, &mut bob);
}

#[test]
fn removing_a_key_removes_its_cached_subkeys() {
    for suite in Suite::ALL {
        let old = Key::new(suite, [1; 32]);
        let [mut alice, mut bob] = [Keyring::sealed(old.clone()), Keyring::sealed(old.clone())];
        assert_communicate(&mut alice, &mut bob);
        bob.install(key(2)).unwrap();
        bob.use_key(key(2).id()).unwrap();
        bob.remove(old.id()).unwrap();
        let mut frame = sealed(&mut alice, &[]);
        assert_eq!(bob.open(cluster(), &mut frame), Err(OpenError::UnknownKey(old.id())));
    }
}

#[test]
fn members_one_step_apart_communicate_while_the_first_key_is_introduced() {
    let rounds = [
        Keyring::plain(),
        Keyring::with_mode(key(1), Mode::SendPlain { until: 9 }),
        Keyring::with_mode(key(1), Mode::AcceptPlain { until: 9 }),
        Keyring::sealed(key(1)),
    ];
    for pair in rounds.windows(2) {
        assert_communicate(&mut pair[0].clone(), &mut pair[1].clone());
    }
}

#[test]
fn every_mode_ends_as_strict() {
    for mode in [Mode::SendPlain { until: 9 }, Mode::AcceptPlain { until: 9 }] {
        let mut keyring = Keyring::with_mode(key(1), mode);
        keyring.advance(8);
        assert_eq!(keyring.mode(), Some(mode));
        assert!(keyring.open(cluster(), &mut sealed(&mut Keyring::plain(), &[])).is_ok());
        keyring.advance(9);
        assert_eq!(keyring.mode(), Some(Mode::Strict));
        assert_eq!(keyring.overhead(), 52);
        let mut frame = sealed(&mut Keyring::plain(), &[]);
        assert_eq!(keyring.open(cluster(), &mut frame), Err(OpenError::PlainRefused));
        keyring.advance(0);
        assert_eq!(keyring.mode(), Some(Mode::Strict));
    }
}

#[test]
fn a_frame_reports_the_key_that_authenticated_it() {
    let mut keyring = Keyring::with_mode(key(1), Mode::AcceptPlain { until: 9 });
    assert_eq!(open(&mut keyring, &mut sealed(&mut Keyring::plain(), &[])).key, None);
    let mut frame = sealed(&mut keyring, &[]);
    assert_eq!(open(&mut keyring, &mut frame).key, Some(key(1).id()));
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Install(usize),
    Use(usize),
    Remove(usize),
    Mode(Mode),
    Advance(u64),
}

/// A reference implementation of a keyring.
#[derive(Debug)]
struct Model {
    sealing: usize,
    opening: BTreeSet<usize>,
    mode: Mode,
}

impl Model {
    /// Applies a change, and returns whether it is valid.
    fn change(&mut self, change: Change) -> bool {
        match change {
            Change::Install(key) => self.opening.len() < 8 && self.opening.insert(key),
            Change::Use(key) => {
                let is_installed = self.opening.contains(&key);
                self.sealing = if is_installed { key } else { self.sealing };
                is_installed
            }
            Change::Remove(key) => key != self.sealing && self.opening.remove(&key),
            Change::Mode(mode) => {
                self.mode = mode;
                true
            }
            Change::Advance(now) => {
                let ended = self.mode.until().is_some_and(|until| until <= now);
                self.mode = if ended { Mode::Strict } else { self.mode };
                true
            }
        }
    }

    fn opens(&self, sender: &Self) -> bool {
        if matches!(sender.mode, Mode::SendPlain { .. }) {
            self.mode != Mode::Strict
        } else {
            self.opening.contains(&sender.sealing)
        }
    }
}

fn change(keyring: &mut Keyring, keys: &[Key], change: Change) -> bool {
    match change {
        Change::Install(at) => keyring.install(keys[at].clone()).is_ok(),
        Change::Use(at) => keyring.use_key(keys[at].id()).is_ok(),
        Change::Remove(at) => keyring.remove(keys[at].id()).is_ok(),
        Change::Mode(mode) => keyring.set_mode(mode).is_ok(),
        Change::Advance(now) => {
            keyring.advance(now);
            true
        }
    }
}

/// Returns twelve keys, of all suites.
fn keys_with_different_ids() -> Vec<Key> {
    let keys = (0..=u8::MAX).map(|byte| Key::new(Suite::ALL[usize::from(byte) % 3], [byte; 32]));
    let by_id: BTreeMap<_, _> = keys.map(|key| (key.id(), key)).collect();
    by_id.into_values().take(12).collect()
}

fn any_change() -> impl Strategy<Value = Change> {
    let mode = prop_oneof![
        (0..9u64).prop_map(|until| Mode::SendPlain { until }),
        (0..9u64).prop_map(|until| Mode::AcceptPlain { until }),
        Just(Mode::Strict),
    ];
    prop_oneof![
        4 => (0..12usize).prop_map(Change::Install),
        2 => (0..12usize).prop_map(Change::Use),
        2 => (0..12usize).prop_map(Change::Remove),
        1 => mode.prop_map(Change::Mode),
        1 => (0..9u64).prop_map(Change::Advance),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

    /// The keys of two members change in any order.
    #[test]
    fn a_frame_opens_exactly_with_its_key(
        changes in prop::collection::vec((any::<bool>(), any_change()), 0..60),
    ) {
        let keys = keys_with_different_ids();
        let model = || Model { sealing: 0, opening: BTreeSet::from([0]), mode: Mode::Strict };
        let mut members = [(); 2].map(|()| (Keyring::sealed(keys[0].clone()), model()));
        for (first, wanted) in changes {
            let (keyring, model) = &mut members[usize::from(first)];
            prop_assert_eq!(change(keyring, &keys, wanted), model.change(wanted));
            for _ in 0..2 {
                let [sender, receiver] = &mut members;
                let opened = receiver.0.open(cluster(), &mut sealed(&mut sender.0, &[])).is_ok();
                prop_assert_eq!(opened, receiver.1.opens(&sender.1));
                members.reverse();
            }
        }
    }
}

fn key(byte: u8) -> Key {
    Key::new(Suite::HmacSha256, [byte; 32])
}

fn ids(keyring: &Keyring) -> Vec<KeyId> {
    keyring.key_ids().collect()
}

fn assert_communicate(alice: &mut Keyring, bob: &mut Keyring) {
    assert!(bob.open(cluster(), &mut sealed(alice, &[])).is_ok());
    assert!(alice.open(cluster(), &mut sealed(bob, &[])).is_ok());
}

/// Returns the mismatch when `receiver` rejects a frame from `sender`.
fn mismatch(sender: &mut Keyring, receiver: &mut Keyring) -> Option<KeyMismatch> {
    let mut frame = sealed(sender, &[]);
    let error = receiver.open(cluster(), &mut frame).unwrap_err();
    KeyMismatch::of(error, &frame)
}

#[test]
fn a_mismatch_reports_the_key_and_the_sender() {
    let [mut plain, mut hmac, mut chacha, _] = keyrings();
    let [key, ..] = keys();
    let sender = member("alice");
    let keyed = Some(KeyMismatch { sender, key: Some(key.id()) });
    assert_eq!(mismatch(&mut chacha, &mut hmac), keyed);
    assert_eq!(mismatch(&mut hmac, &mut plain), keyed);
    assert_eq!(mismatch(&mut plain, &mut hmac), Some(KeyMismatch { sender, key: None }));
}

#[test]
fn corrupted_and_foreign_frames_are_not_key_mismatches() {
    let [_, mut hmac, ..] = keyrings();
    let mut frame = sealed(&mut hmac, &[]);
    let other = ClusterId::from_name("other");
    let error = hmac.open(other, &mut frame).unwrap_err();
    assert_eq!(KeyMismatch::of(error, &frame), None);
    frame[30] ^= 1;
    let error = hmac.open(cluster(), &mut frame).unwrap_err();
    assert_eq!(KeyMismatch::of(error, &frame), None);
}

#[test]
fn a_member_that_still_sends_plain_frames_is_reported() {
    let [key, ..] = keys();
    let mut laggard = Keyring::with_mode(key.clone(), Mode::SendPlain { until: 9 });
    let mut strict = Keyring::sealed(key);
    assert_eq!(mismatch(&mut laggard, &mut strict).map(|it| it.key), Some(None));
}

#[test]
fn reports_are_limited_per_sender_and_in_total() {
    let of = |sender: u8| KeyMismatch { sender: MemberId::from_bytes([sender; 8]), key: None };
    for first in [0, 59, 500] {
        let mut mismatches = KeyMismatches::default();
        assert!(mismatches.should_report(first, 60, of(0)));
        let last = first + 59;
        let news = (0..=u8::MAX).filter(|&sender| mismatches.should_report(last, 60, of(sender))).count();
        assert_eq!(news + 1, KeyMismatches::PER_PERIOD);
        assert!(!mismatches.should_report(last, 60, of(0)));
        assert!(mismatches.should_report(first + 60, 60, of(0)));
    }
}
