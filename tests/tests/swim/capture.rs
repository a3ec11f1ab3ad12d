//! What somebody on the network sees of the manual's first steps.
//!
//! Each test runs again in its own network namespace, so that it captures only its own traffic.

use std::env;
use std::io::Read;
use std::net::UdpSocket;
use std::process::Command;
use std::thread;

use adapter_tokio::{Fact, Key, member};
use socket2::{Domain, Protocol, Socket, Type};

use crate::documents::follow_the_tutorial;
use crate::process::{Swim, TIMEOUT, free_addr};
use crate::scratch::Scratch;

/// Set in the namespace.
const IS_ISOLATED: &str = "CAPTURE_IS_ISOLATED";
/// Payload of the datagram that ends a capture.
const END: &str = "the end of the capture";

/// Calls `steps` and returns all packets meanwhile. Outside of the namespace, runs the test in one and returns `None`.
fn capture(test: &str, steps: impl FnOnce()) -> Option<Vec<u8>> {
    tests::require::linux("has network namespaces");
    if env::var_os(IS_ISOLATED).is_none() {
        let isolated = || {
            let mut command = Command::new("unshare");
            command.args([
                "--user",
                "--map-root-user",
                "--net",
                "sh",
                "-c",
                "ip link set lo up && exec \"$@\"",
                "sh",
            ]);
            command
        };
        if !isolated().arg("true").output().is_ok_and(|ended| ended.status.success()) {
            tests::cannot_run("network namespaces are not available");
        }
        let mut again = isolated();
        again.arg(env::current_exe().expect("this program")).args(["--exact", &format!("capture::{test}")]);
        let ended = again.env(IS_ISOLATED, "1").output().expect("it starts");
        let output = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
        assert!(ended.status.success() && output.contains(" 1 passed"), "{output}");
        return None;
    }
    // AF_PACKET and ETH_P_ALL, which other systems do not name.
    let (packets, all) = (Domain::from(17), Protocol::from(i32::from(3_u16.to_be())));
    let mut socket = Socket::new(packets, Type::DGRAM, Some(all)).expect("the namespace allows it");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let reader = thread::spawn(move || {
        let (mut captured, mut packet) = (Vec::new(), vec![0; 1 << 17]);
        while !captured.ends_with(END.as_bytes()) {
            let len = socket.read(&mut packet).expect("a packet");
            captured.extend(&packet[..len]);
        }
        captured
    });
    steps();
    let last = UdpSocket::bind("127.0.0.1:0").expect("a port");
    // A full buffer drops packets.
    assert!(crate::process::eventually(|| {
        last.send_to(END.as_bytes(), last.local_addr().expect("it is bound")).is_ok() && reader.is_finished()
    }));
    Some(reader.join().expect("the capture ends"))
}

fn contains(captured: &[u8], text: &str) -> bool {
    captured.windows(text.len()).any(|bytes| bytes == text.as_bytes())
}

fn assert_hidden(test: &str, texts: &[&str], steps: impl FnOnce()) {
    let Some(captured) = capture(test, steps) else { return };
    // The start of a frame under AES-256-GCM.
    assert!(contains(&captured, "SW\x13"), "no frame was captured");
    for text in texts {
        assert!(!contains(&captured, text), "{text} is readable");
    }
}

#[test]
fn the_traffic_of_the_tutorial_has_no_tag_channel_or_message() {
    let texts = ["swim/version", "web-server", "read-only", "two-coffees"];
    assert_hidden("the_traffic_of_the_tutorial_has_no_tag_channel_or_message", &texts, || {
        follow_the_tutorial(&[
            ("swim set role=web-server --rpc alice", "set 1 tag"),
            ("swim event order two-coffees --rpc alice", "sent order to all members"),
            ("swim state set mode read-only --rpc alice", "mode = read-only"),
        ]);
    });
}

#[test]
fn the_traffic_of_the_demo_has_no_tag() {
    assert_hidden("the_traffic_of_the_demo_has_no_tag", &["database"], || {
        Swim::run(["demo", "--nodes", "3"]).success();
    });
}

#[test]
fn the_traffic_of_the_readmes_program_has_no_tag() {
    let program = blocks::all().iter().find(|block| block.name == "readme/member").expect("the program");
    assert!(program.code.contains("let key = Key::from_bytes([7; 32]);"), "the steps below are outdated");
    let steps = async {
        let (key, seed) = (Key::from_bytes([7; 32]), free_addr());
        let (_alice, mut events) =
            member("orders", "alice", key.clone()).bind(seed).spawn().expect("it starts");
        let (bob, _) = member("orders", "bob", key).bind(free_addr()).join(seed).spawn().expect("it starts");
        bob.set("role", "primary").expect("there is room");
        while !matches!(events.next().await.expect("alice runs").fact, Fact::Updated { .. }) {}
    };
    assert_hidden("the_traffic_of_the_readmes_program_has_no_tag", &["primary"], || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async { tokio::time::timeout(TIMEOUT, steps).await }).expect("the tag arrives");
    });
}

#[test]
fn a_tag_is_readable_under_a_key_that_only_authenticates() {
    let captured = capture("a_tag_is_readable_under_a_key_that_only_authenticates", || {
        let scratch = Scratch::new();
        let options = format!("{} --set role=database", scratch.key("key"));
        let [mut alice, _bob] = Swim::cluster([("alice", &options), ("bob", &options)]);
        alice.wait_for_member("updated", "bob");
    });
    assert!(captured.is_none_or(|captured| contains(&captured, "database")));
}
