//! The feature `serde` of the core.

use std::net::SocketAddr;
use std::time::Duration;

use serde_json::json;
use swim_core::{
    ClusterId, Config, Epoch, Fact, Instant, JoinFailure, Keyring, Local, Machine as _, Name, Node,
};

#[test]
fn an_event_serializes_with_its_kind_and_its_peer() {
    let addr = SocketAddr::from(([10, 0, 0, 1], 7946));
    let local =
        Local::new(ClusterId::from_name("c"), Name::new("alice").unwrap(), addr, Epoch::new(5).unwrap());
    let mut node = Node::new(Config::lan(), local, Keyring::plain(), [0; 32], Instant::ZERO).unwrap();
    assert!(format!("{node:?}").contains("alice"));
    let event = node.poll_event().unwrap();
    let peer =
        json!({"name": "alice", "addr": "10.0.0.1:7946", "epoch": 5, "incarnation": 0, "state": "alive"});
    assert_eq!(json!(event), json!({"version": event.version, "fact": {"kind": "joined", "member": peer}}));
    for fact in
        [Fact::HasLeft, Fact::JoinFailed { seed: addr.into(), reason: JoinFailure::TimedOut, retry_in: None }]
    {
        assert_eq!(json!(fact)["kind"], fact.kind());
    }
}

#[test]
fn only_the_strict_reader_rejects_a_misspelled_setting() {
    let misspelled = json!({"tolerated_paus": "30s"});
    let error = Config::deserialize_strict(&misspelled).unwrap_err();
    assert!(error.to_string().contains("`tolerated_paus`"), "{error}");
    assert_eq!(serde_json::from_value::<Config>(misspelled).unwrap(), Config::lan());

    let config = Config::deserialize_strict(json!({"tolerated_pause": "30s", "gossip_fanout": 4})).unwrap();
    assert_eq!((config.tolerated_pause, config.gossip_fanout), (Some(Duration::from_secs(30)), 4));
    assert_eq!(Config::deserialize_strict(json!(Config::wan())).unwrap(), Config::wan());
}
