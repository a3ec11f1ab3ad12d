//! Properties of updates, offers and restarts on drawn inputs. Each test prints its seeds.

use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use sim::Rng;
use swim_core::{Instant, MemberId, Name};

use crate::seeded::for_each_seed;
use crate::store::copy::{Provenance, RunEpoch, Start};
use crate::store::replica::{Change, Key, Replica, Update, Version};
use crate::store::wire::{Offer, Part, Restart};

/// Returns a number of any magnitude, because the length of a varint depends on that.
fn number(rng: &mut Rng) -> u64 {
    rng.any() >> rng.below(64)
}

fn owner() -> Name {
    Name::new("owner").expect("a name")
}

fn provenance(rng: &mut Rng) -> Provenance {
    Provenance { epoch: RunEpoch::new(number(rng)), age: Some(Duration::from_millis(number(rng))) }
}

/// Sets or removes a few of twenty keys, some with a lifetime.
fn write(rng: &mut Rng, replica: &mut Replica) {
    let from = replica.version.number;
    let mut changes = Vec::new();
    for key in 10..30 {
        if rng.chance(0.85) {
            continue;
        }
        let mut change =
            Change { number: from + 1, key: format!("{key}").into(), value: None, expires: None };
        if rng.chance(0.7) {
            change.value = Some(Bytes::from(format!("{}", number(rng))));
            if rng.chance(0.5) {
                change.expires = Some(Instant::ZERO + Duration::from_millis(rng.below(1_000)));
            }
        }
        changes.push(change);
    }
    replica.apply(Update { from, to: Version { number: from + 1, ..replica.version }, changes });
}

/// Encodes an update in parts of drawn lengths.
fn encode(rng: &mut Rng, update: &Update, provenance: Provenance) -> Vec<Bytes> {
    let owner = owner();
    let mut parts = Vec::new();
    let mut unsent = &update.changes[..];
    loop {
        let len = 1 + rng.index(6);
        let (changes, rest) = unsent.split_at(len.min(unsent.len()));
        let header = (owner.id(), Some(&owner), provenance);
        parts.push(Part::encode(Instant::ZERO, header, (update.from, update.to), rest.is_empty(), changes));
        if rest.is_empty() {
            return parts;
        }
        unsent = rest;
    }
}

fn values(replica: &Replica) -> Vec<(Key, Bytes)> {
    replica.prefix("").map(|(key, value)| (Key::clone(key), value.clone())).collect()
}

#[test]
fn a_copy_that_fetches_in_parts_at_any_time_from_any_holder_equals_the_owner_at_that_version() {
    for_each_seed(200, |rng| {
        let mut history = alloc::vec![Replica::new(7)];
        let mut holders = [Replica::new(7), Replica::new(7), Replica::new(7)];
        for _ in 0..30 {
            let mut latest = history.last().expect("a version").clone();
            write(rng, &mut latest);
            history.push(latest.clone());
            let to = rng.index(3);
            let from = rng.index(4);
            let source = holders.get(from).unwrap_or(&latest);
            if source.version.number <= holders[to].version.number {
                continue;
            }
            let update = source.update_since(Some(holders[to].version));
            let provenance = provenance(rng);
            let mut whole = None;
            for body in encode(rng, &update, provenance) {
                whole = Part::decode(Instant::ZERO, &body).expect("a part").after(whole);
            }
            let whole = whole.expect("parts that belong together");
            assert_eq!((&whole.update, whole.provenance, whole.name), (&update, provenance, Some(owner())));

            let copy = &mut holders[to];
            let predicted = copy.bytes_after(&update);
            copy.apply(update);
            let expected = &history[usize::try_from(copy.version.number).expect("a small number")];
            assert_eq!(values(copy), values(expected));
            assert_eq!((copy.bytes(), copy.next_expiry()), (expected.bytes(), expected.next_expiry()));
            assert_eq!(copy.bytes(), predicted);
        }
    });
}

#[test]
fn a_damaged_part_is_rejected_or_keeps_the_count_of_bytes_true() {
    for_each_seed(200, |rng| {
        let mut source = Replica::new(7);
        write(rng, &mut source);
        let mut copy = source.clone();
        for _ in 0..5 {
            write(rng, &mut source);
        }
        let provenance = provenance(rng);
        for body in encode(rng, &source.update_since(Some(copy.version)), provenance) {
            let mut body = body.to_vec();
            let position = rng.index(body.len());
            body[position] ^= 1 << rng.below(8);
            if let Some(Part { update, .. }) = Part::decode(Instant::ZERO, &body) {
                let predicted = copy.bytes_after(&update);
                copy.apply(update);
                assert_eq!(copy.bytes(), predicted);
            }
        }
    });
}

#[test]
fn offers_and_restarts_arrive_equal_and_fit_the_room_reserved_for_one() {
    for_each_seed(200, |rng| {
        let mut offers = Vec::new();
        let mut restarts = Vec::new();
        for _ in 0..rng.below(10) {
            let owner = MemberId::from_bytes(rng.any().to_be_bytes());
            let version = Version { run: number(rng), number: number(rng) };
            let provenance = provenance(rng);
            let bytes = usize::try_from(number(rng)).unwrap_or(usize::MAX);
            offers.push(Offer { owner, version, provenance, bytes });
            let run = if rng.chance(0.5) { Some(version.run) } else { None };
            restarts.push(Restart { owner, start: Start { epoch: provenance.epoch, run } });
        }
        let encoded_offers: Vec<_> = offers.iter().map(Offer::encode).collect();
        let encoded_restarts: Vec<_> = restarts.iter().map(Restart::encode).collect();
        assert!(encoded_offers.iter().chain(&encoded_restarts).all(|item| item.len() <= Offer::LEN_MAX));
        assert_eq!(Offer::decode_all(&encoded_offers.concat()), offers);
        assert_eq!(Restart::decode_all(&encoded_restarts.concat()), restarts);
    });
}
