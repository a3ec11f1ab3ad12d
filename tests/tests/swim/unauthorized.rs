//! Nodes with another key or of another cluster, and malformed input.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use crate::process::{PATIENT, Swim, TIMEOUT, has, is_mentioned};
use crate::scratch::Scratch;

#[test]
fn a_node_with_another_key_never_joins_and_reports_the_reason() {
    let scratch = Scratch::new();
    let key = scratch.key("key");
    let mut alice = Swim::node("alice", &key);
    let addr = alice.addr();
    let mut bob = Swim::node("bob", &format!("{key} --join {addr}"));
    let mut eve = Swim::node("eve", &format!("{} --join {addr}", scratch.key("other")));
    for _ in 0..2 {
        let failed = eve.wait_for_next_failure();
        assert_eq!(
            (failed["reason"].as_str(), failed["seed"].as_str()),
            (Some("bad_answer"), Some(&*addr.to_string()))
        );
    }
    bob.wait_for_member("joined", "alice");
    let eve = eve.leave().success();
    assert!(!is_mentioned(&eve.events(), "alice") && !is_mentioned(&eve.events(), "bob"));
    let (bob, alice) = (bob.leave(), alice.leave());
    assert!(!is_mentioned(&bob.events(), "eve") && !is_mentioned(&alice.events(), "eve"));
    // She cannot even read the first frame. One key in 256 has the id of another one; then only the tag differs.
    let dropped = &eve.stats()["dropped"];
    assert!(dropped["unknown_key"].is_u64() || dropped["bad_tag"].is_u64(), "{dropped}");
}

#[test]
fn a_node_reports_why_it_cannot_join() {
    let scratch = Scratch::new();
    let (key, other) = (scratch.key("key"), scratch.key("other"));
    let [mut sealed, mut plain] = [&*key, "--plain"].map(|key| Swim::node("alice", key));
    let (sealed, plain) = (sealed.addr(), plain.addr());
    for (options, cause, reported) in [
        (format!("{other} --join {sealed}"), "other_key", "it has another key"),
        (format!("{key} --cluster b --join {sealed}"), "other_cluster", "it belongs to another cluster"),
        (format!("{key} --join {plain}"), "other_is_plain", "it has no key, but this node has one"),
        (format!("--plain --join {sealed}"), "this_is_plain", "it has a key, but this node has none"),
    ] {
        let failed = Swim::node("eve", &options).wait_for_next_failure();
        assert_eq!((&failed["reason"], &failed["cause"]), (&"bad_answer".into(), &cause.into()), "{failed}");
        let options = format!("run --name eve --bind 127.0.0.1:0 {options}");
        let line = Swim::start(options.split(' ')).wait_for_text("join failed");
        assert!(line.contains(reported) && line.contains("Trying again in "), "{line}");
    }
}

#[test]
fn a_node_without_a_key_cannot_join_a_cluster_with_one() {
    let scratch = Scratch::new();
    let mut alice = Swim::node("alice", &scratch.key("key"));
    let mut eve = Swim::node("eve", &format!("--plain --join {}", alice.addr()));
    eve.wait_for("join_failed", |event| event["reason"] == "bad_answer");
    let (eve, alice) = (eve.leave(), alice.leave());
    assert!(!is_mentioned(&alice.events(), "eve"));
    assert!(eve.stats()["dropped"]["sealed_refused"].is_u64());
}

#[test]
fn two_clusters_on_one_machine_with_one_key_never_mix() {
    let scratch = Scratch::new();
    let key = scratch.key("key");
    let clusters = [("red", ""), ("blue", PATIENT)];
    let [mut red_1, mut blue_1] = clusters
        .map(|(color, more)| Swim::node(&format!("{color}-1"), &format!("{key} --cluster {color} {more}")));
    let join = format!("{key} --join {} --join {}", red_1.addr(), blue_1.addr());
    let [mut red_2, mut blue_2] = clusters
        .map(|(color, more)| Swim::node(&format!("{color}-2"), &format!("{join} --cluster {color} {more}")));
    red_1.wait_for_member("joined", "red-2");
    blue_1.wait_for_member("joined", "blue-2");
    red_2.wait_for_member("joined", "red-1");
    blue_2.wait_for_member("joined", "blue-1");
    // A node that has joined tries no further seeds, so this one has no seed of its own cluster.
    let mut blue_3 = Swim::node("blue-3", &format!("{key} --join {} --cluster blue", red_1.addr()));
    for _ in 0..2 {
        assert_eq!(blue_3.wait_for_next_failure()["reason"], "bad_answer");
    }
    // Gives both clusters time to probe and gossip.
    red_2.crash();
    red_1.wait_for_member("failed", "red-2");
    let reds = [red_1.leave()];
    let blues = [blue_1.leave(), blue_2.leave(), blue_3.leave()];
    for red in &reds {
        assert!(["blue-1", "blue-2", "blue-3"].iter().all(|name| !is_mentioned(&red.events(), name)));
        assert!(red.stats()["dropped"]["foreign_cluster"].is_u64(), "blue-3 tried to join");
    }
    for blue in &blues {
        assert!(!is_mentioned(&blue.events(), "red-1") && !is_mentioned(&blue.events(), "red-2"));
        assert!(!has(&blue.events(), "failed", "blue-2"));
    }
}

/// Number of copies of each datagram, because some may be lost.
const REPEATS: usize = 20;
/// Length prefix of a frame on a stream, in bytes.
const PREFIX: usize = 4;
/// More connections than a node serves at a time.
const CONNECTIONS: usize = 100;

/// The first frame of a node with this key on a stream, with its length prefix.
fn genuine_frame(key: &str) -> Vec<u8> {
    let mut mallory = Swim::node("mallory", key);
    let frame = response_to(mallory.addr(), &[]);
    assert!(frame.len() > PREFIX + 16, "a prefix, a header and a seal");
    frame
}

/// Writes this to a new stream, and returns the node's output until it closes it.
fn response_to(to: SocketAddr, content: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(to).expect("the node listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    // The node may close the stream at any time.
    let _ = stream.write_all(content).and_then(|()| stream.shutdown(Shutdown::Write));
    let mut response = Vec::new();
    let _ = stream.read_to_end(&mut response);
    response
}

/// Random bytes, and damaged variants of a genuine frame.
fn bad_frames(genuine: &[u8]) -> Vec<Vec<u8>> {
    let mut forged = genuine.to_vec();
    if let Some(last) = forged.last_mut() {
        *last ^= 1;
    }
    vec![
        vec![],
        b"?".to_vec(),
        b"GET / HTTP/1.1\r\nHost: this.is.no.web.server.example.org\r\n\r\n".to_vec(),
        vec![0; 1_400],
        vec![0xff; 65_507],
        genuine[..genuine.len() / 2].to_vec(),
        genuine[..genuine.len() - 1].to_vec(),
        forged,
    ]
}

fn send_bad_datagrams(to: SocketAddr, frames: &[Vec<u8>]) {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port");
    for frame in frames.iter().cycle().take(frames.len() * REPEATS) {
        // A full buffer counts as ordinary packet loss.
        let _ = socket.send_to(frame, to);
    }
}

/// Writes each of these to a new stream. The node must send no more than its first frame.
fn send_bad_streams(to: SocketAddr, contents: &[Vec<u8>], greeting: usize) {
    for content in contents {
        let response = response_to(to, content);
        assert!(response.len() <= greeting, "an unknown peer gets no response");
    }
}

/// Adds the correct length prefix.
fn prefixed(frame: &[u8]) -> Vec<u8> {
    let len = u32::try_from(frame.len()).expect("a short frame");
    [&len.to_be_bytes(), frame].concat()
}

#[test]
fn a_node_survives_and_counts_a_flood_of_malformed_frames() {
    tests::require::descriptors(CONNECTIONS);
    let scratch = Scratch::new();
    let key = format!("{} {PATIENT}", scratch.key("key"));
    let mut alice = Swim::node("alice", &key);
    let addr = alice.addr();
    let mut bob = Swim::node("bob", &format!("{key} --join {addr}"));
    bob.wait_for_member("joined", "alice");

    let whole = genuine_frame(&key);
    let frames = bad_frames(&whole[PREFIX..]);
    send_bad_datagrams(addr, &frames);
    send_bad_streams(addr, &frames, whole.len());
    send_bad_streams(addr, &frames.iter().map(|frame| prefixed(frame)).collect::<Vec<_>>(), whole.len());
    send_bad_streams(addr, &[whole[..whole.len() / 2].to_vec(), vec![0xff; 1 << 20]], whole.len());
    let connections: Vec<_> = (0..CONNECTIONS)
        .filter_map(|_| TcpStream::connect_timeout(&addr, Duration::from_secs(1)).ok())
        .collect();
    send_bad_datagrams(addr, &frames);
    drop(connections);

    let mut carol = Swim::node("carol", &format!("{key} --join {addr}"));
    carol.wait_for_member("joined", "bob");
    alice.wait_for_member("joined", "carol");
    let alice = alice.leave();
    assert_eq!((alice.code(), alice.stderr.lines().count()), (Some(0), 1), "{}", alice.stderr);
    assert!(alice.stderr.starts_with("notice: this key only authenticates"), "{}", alice.stderr);
    assert!(!has(&alice.events(), "failed", "bob") && !has(&alice.events(), "joined", "mallory"));
    let dropped = &alice.stats()["dropped"];
    for reason in ["too_short", "bad_magic", "bad_tag", "frame_too_long"] {
        assert!(dropped[reason].is_u64(), "{reason} is counted: {dropped}");
    }
}
