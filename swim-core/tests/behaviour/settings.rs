//! Settings: the ends of their ranges, and a stored configuration.

use std::time::Duration;

use swim_core::{Addr, Config, Instant, Local, Machine as _, Node, State, StreamInput};

use crate::lab::{Lab, MS, Puppet, SECOND, Sent, keyring, local};
use crate::world::World;

fn least() -> Config {
    let mut config = Config::lan();
    (config.probe_interval, config.probe_timeout) = (MS + Duration::from_nanos(1), MS);
    (config.indirect_probes, config.health_max) = (0, 0);
    (config.suspicion_multiplier, config.suspicion_max_multiplier) = (1, 1);
    (config.gossip_interval, config.gossip_fanout, config.retransmit_multiplier) = (MS, 1, 1);
    (config.gossip_to_dead, config.tombstone) = (Duration::ZERO, SECOND);
    (config.heal_interval, config.leave_timeout, config.stream_timeout) = (MS * 10, MS * 10, MS * 10);
    (config.datagram_limit, config.streams_per_source, config.newcomers_per_minute) = (1_024, 1, 1);
    (config.max_members, config.max_events) = (2, 16);
    config.watched_members = 0;
    config
}

fn greatest() -> Config {
    let (mut config, hour) = (Config::lan(), SECOND * 3_600);
    (config.probe_interval, config.probe_timeout) = (hour, hour - Duration::from_nanos(1));
    (config.indirect_probes, config.health_max) = (8, 32);
    (config.suspicion_multiplier, config.suspicion_max_multiplier) = (100, 100);
    (config.gossip_interval, config.gossip_fanout, config.retransmit_multiplier) = (SECOND * 60, 16, 16);
    (config.gossip_to_dead, config.tombstone) = (hour, hour * 24 * 30);
    (config.heal_interval, config.leave_timeout, config.stream_timeout) = (hour, SECOND * 60, SECOND * 600);
    (config.datagram_limit, config.streams_per_source, config.newcomers_per_minute) = (65_507, 64, 1 << 20);
    (config.max_members, config.max_events) = (1 << 20, 1 << 20);
    config.tolerated_pause = Some(hour * 24);
    config
}

#[test]
fn the_ends_of_all_ranges_are_valid_and_no_field_is_left_out() {
    let fields = |config: &Config| -> Vec<String> {
        assert_eq!(config.validate(), Ok(()));
        format!("{config:?}").split(", ").map(str::to_owned).collect()
    };
    for (least, greatest) in fields(&least()).iter().zip(&fields(&greatest())) {
        assert_ne!(least, greatest);
    }
}

/// Joins, writes, a crash and its detection, a restart from a snapshot, and a leave.
fn live_through_a_minute(config: Config) -> World {
    let mut world = World::new(config);
    for port in 1..=3 {
        world.enter(port, port, 10, 1);
    }
    world.pass(SECOND * 20);
    (1..=3).for_each(|port| world.set(port, "key", &[7; 512]));
    world.pass(SECOND * 10);
    let snapshot = world.stop(3).snapshot();
    world.pass(SECOND * 10);
    world.restore(3, 3, 11, &snapshot);
    world.pass(SECOND * 10);
    world.leave(2);
    world.pass(SECOND * 10);
    world
}

#[depth::large_test]
fn nodes_run_for_a_minute_with_the_smallest_settings() {
    let world = live_through_a_minute(least());
    assert!(world.nodes.values().all(|node| node.members().count() + node.departed().count() <= 2));
    assert!(world.nodes[&2].has_left());
}

#[test]
fn nodes_run_for_a_minute_with_the_largest_settings() {
    let world = live_through_a_minute(greatest());
    let runs = |node: &Node| node.local().state() == State::Alive && node.poll_timeout().is_some();
    assert!(runs(&world.nodes[&1]) && runs(&world.nodes[&3]));
    assert!(world.nodes[&1].member("m3").is_some());
}

const LAST: Instant = Instant::from_nanos(u64::MAX);

#[test]
fn nodes_run_through_the_last_minute_of_a_clock_without_a_suspicion() {
    let mut world = World::new(Config::lan());
    world.now = LAST - SECOND * 60;
    for port in 1..=3 {
        world.enter(port, port, 10, 1);
    }
    world.pass(SECOND * 60);
    for _ in 0..10 {
        world.nodes.values_mut().for_each(|node| node.handle_timeout(LAST));
    }
    assert_eq!(world.suspicions(Instant::ZERO), 0);
    for view in world.views().values() {
        assert!(view.len() == 3 && view.values().all(|(_, state)| *state == State::Alive));
    }
}

#[test]
fn an_address_that_no_message_can_carry_is_refused() {
    for bytes in [vec![], vec![b'a'; 300], b"a\0b".to_vec()] {
        let local = Local { addr: Addr::UnixPath(bytes.into()), ..local("node", 1, 1) };
        assert!(Node::new(Config::lan(), local, keyring(), [1; 32], Instant::ZERO).is_err());
    }
}

#[test]
fn a_join_stops_writing_after_its_request() {
    let mut lab = Lab::new();
    let stream = lab.dial(Puppet::new("seed", 2));
    for _ in 0..1_000 {
        lab.stream(stream, StreamInput::Written);
    }
    let writes = lab.sent.iter().filter(|sent| matches!(sent, Sent::Write { .. })).count();
    assert!(writes < 10, "{writes} writes");
}

#[test]
fn derived_times_do_not_overflow_with_the_longest_durations() {
    let config = Config::lan()
        .with(|config| (config.probe_interval, config.gossip_interval) = (Duration::MAX, Duration::MAX));
    assert!(config.validate().is_err());
    let _ = config.suspicion_time(5, 0);
    let _ = config.settle_time(5);
}

#[cfg(feature = "serde")]
#[test]
fn a_stored_config_is_read_by_field_name_with_defaults_for_missing_fields() {
    use serde::Deserialize as _;
    use serde::de::value::{Error, MapDeserializer};

    let stored = [("max_events", 32_u32), ("of_a_later_version", 1)].into_iter();
    let config = Config::deserialize(MapDeserializer::<_, Error>::new(stored));
    assert_eq!(config, Ok(Config::lan().with(|config| config.max_events = 32)));
    let stored = [("probe_interval", "2s")].into_iter();
    let config = Config::deserialize(MapDeserializer::<_, Error>::new(stored));
    assert_eq!(config, Ok(Config::lan().with(|config| config.probe_interval = Duration::from_secs(2))));
}

#[cfg(feature = "serde")]
#[test]
fn a_stored_duration_may_be_a_pair_of_seconds_and_nanoseconds() {
    use serde::Deserialize as _;
    use serde::de::value::{Error, MapDeserializer};

    let stored = [("probe_interval", vec![3_u32, 500])].into_iter();
    let config = Config::deserialize(MapDeserializer::<_, Error>::new(stored));
    assert_eq!(config, Ok(Config::lan().with(|config| config.probe_interval = Duration::new(3, 500))));
}
