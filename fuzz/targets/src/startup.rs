//! Targets for the configuration of a node: its settings, and the snapshot of its previous run.

use std::time::Duration;

use arbitrary::{Arbitrary, Unstructured};
use crc32c::crc32c;
use swim_codec::Keyring;
use swim_core::{Config, Instant, Machine as _, Node, Snapshot};

use crate::node::{addr, local};
use fuzz_codec::bounded;

#[derive(Arbitrary, Debug)]
pub(crate) struct Settings {
    millis: [u32; 8],
    small: [u8; 7],
    datagram_limit: u16,
    large: [u32; 3],
}

/// A node can run with each configuration that it accepts. Returns whether it was accepted.
#[must_use]
pub fn config(bytes: &[u8]) -> bool {
    let Ok(settings) = Settings::arbitrary(&mut Unstructured::new(bytes)) else { return false };
    let config = configuration(&settings);
    let node = |config| Node::new(config, local(0), Keyring::plain(), [1; 32], Instant::ZERO);
    match bounded(0, || node(config.clone())) {
        Ok(mut node) => run(&mut node),
        Err(error) => assert!(error.to_string().contains(' '), "{error}"),
    }
    let mut running = node(Config::lan()).expect("a preset");
    running.join(Instant::ZERO, &[addr(1)]);
    let accepted = bounded(0, || running.reconfigure(Instant::ZERO, config.clone())).is_ok();
    assert_eq!(accepted, config.validate().is_ok());
    run(&mut running);
    accepted
}

pub(crate) fn configuration(settings: &Settings) -> Config {
    let [probe, timeout, gossip, dead, heal, leave, stream, tombstone] =
        settings.millis.map(|millis| Duration::from_millis(millis.into()));
    let mut config = Config::lan();
    (config.probe_interval, config.probe_timeout, config.gossip_interval) = (probe, timeout, gossip);
    (config.gossip_to_dead, config.heal_interval, config.leave_timeout) = (dead, heal, leave);
    (config.stream_timeout, config.tombstone) = (stream, tombstone);
    let [helpers, suspicion, most, health, fanout, repeats, streams] = settings.small;
    (config.indirect_probes, config.suspicion_multiplier, config.suspicion_max_multiplier) =
        (helpers, suspicion, most);
    (config.health_max, config.gossip_fanout, config.retransmit_multiplier) = (health, fanout, repeats);
    (config.datagram_limit, config.streams_per_source) = (settings.datagram_limit, streams);
    [config.max_members, config.max_events, config.newcomers_per_minute] = settings.large;
    config
}

/// Handles 50 timeouts, each of which must be later than the previous one.
fn run(node: &mut Node) {
    let (mut now, mut buf) = (Instant::ZERO, Vec::new());
    for _ in 0..50 {
        now = now.max(node.poll_timeout().expect("a running node has a timeout"));
        bounded(0, || node.handle_timeout(now));
        let mut sent = 0;
        while node.poll_transmit(&mut buf).is_some() {
            sent += 1;
            assert!(sent < 1_000, "over 1000 packets after one timeout");
        }
        assert!(node.poll_timeout() > Some(now), "the next timeout is not in the future");
    }
}

/// Each snapshot is rejected, or restores a node whose own snapshot is valid. The bytes are used as they are, and as
/// the content of a snapshot with a valid header and checksum. Returns whether any was accepted.
#[must_use]
pub fn snapshot(bytes: &[u8]) -> bool {
    let accepted = restores(bytes);
    let mut with_header = [b"SWIMSNAP\x01", bytes].concat();
    with_header.extend_from_slice(&crc32c(&with_header).to_be_bytes());
    restores(&with_header) || accepted
}

fn restores(bytes: &[u8]) -> bool {
    bounded(bytes.len(), || Snapshot::open(bytes).map(|snapshot| snapshot.records().count()).ok());
    let restored = bounded(bytes.len(), || {
        Node::restore(Config::lan(), local(0), Keyring::plain(), [1; 32], Instant::ZERO, bytes)
    });
    restored.is_ok_and(|node| {
        assert!(Snapshot::open(&node.snapshot()).is_ok());
        true
    })
}
