//! Members of a cluster of the crate `chitchat`, with its newer wire: `chitchat NODES` runs them, `chitchat store`
//! measures their key-values, and `chitchat member NAME ADDRESS SEED` runs one for `bench compare --only busy`.

#![expect(clippy::disallowed_methods, reason = "this measures real time")]

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use chitchat::transport::UdpTransport;
use chitchat::{
    ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, ProtocolVersion, spawn_chitchat,
};
use peers::{addr, nodes, ready};
use tokio::io::{AsyncBufReadExt as _, BufReader, stdin};

/// Number of members with key-values, and the keys of each.
const MEMBERS: u16 = 11;
const KEYS: usize = 4_545;
/// Interval of gossip when key-values are measured.
const FAST: Duration = Duration::from_millis(100);

#[tokio::main]
async fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match &arguments[..] {
        [mode] if mode == "store" => measure_stores().await,
        [mode, name, own, seed] if mode == "member" => {
            run_member(name, own.parse().expect("an address"), seed.parse().expect("an address")).await;
        }
        _ => {
            // Once a second, as where it is used.
            let _members = start_all(nodes(), Duration::from_secs(1)).await;
            ready().await;
        }
    }
}

/// Prints what the member learns, and obeys `tag VALUE` until its input ends.
async fn run_member(name: &str, own: SocketAddr, seed: SocketAddr) {
    // The interval of the other systems in that comparison.
    let member = start_at(name, own, seed, Duration::from_millis(200)).await;
    member
        .with_chitchat(|chitchat| {
            // A member counts as known with its first key, which is sooner than the failure detector calls it live.
            let listener = chitchat.subscribe_event("", |event| match event.key {
                "started" => println!("EventMemberJoin: {}", event.node.node_id),
                _ => println!("EventMemberUpdate: {}", event.node.node_id),
            });
            listener.forever();
            chitchat.self_node_state().set("started", "1");
        })
        .await;
    let mut commands = BufReader::new(stdin()).lines();
    while let Ok(Some(line)) = commands.next_line().await {
        if let Some(value) = line.strip_prefix("tag ") {
            member.with_chitchat(|chitchat| chitchat.self_node_state().set("tag", value)).await;
        }
    }
}

/// Prints three times in seconds: until the first of eleven members has all keys, until a new member has, and until all
/// have one more key.
async fn measure_stores() {
    let members = start_all(MEMBERS, FAST).await;
    let value = "x".repeat(160);
    let all = Instant::now();
    for member in &members {
        member
            .with_chitchat(|chitchat| {
                for key in 0..KEYS {
                    chitchat.self_node_state().set(format!("split:{key:08}"), value.clone());
                }
            })
            .await;
    }
    until_complete(&members[0], KEYS * members.len()).await;
    let all = all.elapsed();
    let new = Instant::now();
    let newcomer = start(MEMBERS, FAST).await;
    until_complete(&newcomer, KEYS * members.len()).await;
    let new = new.elapsed();
    let change = Instant::now();
    members[3].with_chitchat(|chitchat| chitchat.self_node_state().set("changed", "1")).await;
    for member in &members {
        until_complete(member, KEYS * members.len() + 1).await;
    }
    println!("{} {} {}", all.as_secs_f64(), new.as_secs_f64(), change.elapsed().as_secs_f64());
}

async fn until_complete(member: &ChitchatHandle, keys: usize) {
    let count = |chitchat: &mut chitchat::Chitchat| -> usize {
        chitchat.node_states().values().map(chitchat::NodeState::num_key_values).sum()
    };
    while member.with_chitchat(count).await < keys {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// Starts a cluster, and waits until all members know each other.
async fn start_all(members: u16, gossip_interval: Duration) -> Vec<ChitchatHandle> {
    let mut started = Vec::new();
    for number in 0..members {
        started.push(start(number, gossip_interval).await);
    }
    for member in &started {
        while member.with_chitchat(|chitchat| chitchat.live_nodes().count()).await < started.len() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    started
}

/// Starts member `number`, which joins through the first one.
async fn start(number: u16, gossip_interval: Duration) -> ChitchatHandle {
    start_at(&format!("node-{number}"), addr(number), addr(0), gossip_interval).await
}

async fn start_at(
    name: &str,
    own: SocketAddr,
    seed: SocketAddr,
    gossip_interval: Duration,
) -> ChitchatHandle {
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(name.to_owned(), 0, own),
        cluster_id: "bench".into(),
        gossip_interval,
        listen_addr: own,
        seed_nodes: vec![seed.to_string()],
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(900),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    spawn_chitchat(config, Vec::new(), &UdpTransport).await.expect("a free port")
}
