//! A publisher whose runs are separate processes, and a subscriber that outlives them.

use std::env;
use std::net::SocketAddr;
use std::process::Command;

use adapter_std::machine::{ClusterId, Epoch, Instant, Local, Sockets, spawn};
use adapter_std::talk::{SubscribeOptions, Talk, TalkConfig, Topic, TypedDelivery, member};
use adapter_std::{Config, Key, Name, Node, epoch_now, seed};

use crate::common::{TIMEOUT, localhost};

const CLUSTER: &str = "restarts";
const KEY: [u8; 32] = [7; 32];
/// Carries the epoch of the process that publishes.
const RUNS: Topic<u64> = Topic::new("runs");
/// The variable that makes this program the publisher. It holds the epoch and the address of the subscriber.
const PUBLISHER: &str = "RESTARTS_PUBLISHER";
const DAY_IN_MILLISECONDS: u64 = 24 * 60 * 60 * 1_000;

/// Joins with this epoch, publishes it, and leaves.
fn publish(epoch: u64, subscriber: SocketAddr) {
    let sockets = Sockets::bind(localhost()).expect("a free port");
    let name = Name::new("publisher").expect("a valid name");
    let addr = sockets.local_addr().clone();
    let local = Local::new(ClusterId::from_name(CLUSTER), name, addr, Epoch::new(epoch).expect("an epoch"));
    let seed = seed().expect("random bytes");
    let node = Node::new(Config::lan(), local, Key::from_bytes(KEY).into(), seed, Instant::ZERO);
    let talk = Talk::new(node.expect("valid settings"), TalkConfig::default()).expect("room for a register");
    let (publisher, _) = spawn(talk, sockets).expect("it starts");
    publisher.join(&[subscriber]);
    publisher.wait_for(TIMEOUT, |members| members.len() == 2).expect("they meet");
    assert_eq!(publisher.publish(&RUNS, &epoch).expect("it is sent"), 1);
    publisher.flush(TIMEOUT).expect("it arrives");
    assert!(publisher.leave(TIMEOUT));
}

/// 30 days are between 2³¹ and 2³² ms, so the later epoch looks earlier if only the low 32 bits are compared.
#[test]
fn a_subscriber_receives_the_messages_of_a_publisher_that_restarts_after_30_days() {
    if let Ok(arguments) = env::var(PUBLISHER) {
        let (epoch, subscriber) = arguments.split_once(' ').expect("two arguments");
        return publish(epoch.parse().expect("a number"), subscriber.parse().expect("an address"));
    }
    let subscriber = member(CLUSTER, "subscriber", Key::from_bytes(KEY)).bind(localhost());
    let (subscriber, _) = subscriber.spawn().expect("it starts");
    let mut runs = subscriber.subscribe(&[&RUNS], SubscribeOptions::new()).expect("a subscription");

    let today = epoch_now().get();
    for (run, epoch) in [("first", today - 30 * DAY_IN_MILLISECONDS), ("second", today)] {
        // Each wait of the process has a bound.
        let output = Command::new(env::current_exe().expect("the path of this program"))
            .args([
                "--exact",
                "restarts::a_subscriber_receives_the_messages_of_a_publisher_that_restarts_after_30_days",
            ])
            .env(PUBLISHER, format!("{epoch} {}", subscriber.local_addr()))
            .output()
            .expect("it starts");
        assert!(output.status.success(), "the {run} run has failed: {output:?}");
        match runs.next_timeout(TIMEOUT) {
            Some(TypedDelivery::Message { value, .. }) => assert_eq!(value, epoch),
            other => panic!("instead of the message of the {run} run: {other:?}"),
        }
    }
}
