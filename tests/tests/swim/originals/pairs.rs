//! Two bridges between the same clusters: one forwards broadcasts, and the other takes over when it stops.

use std::collections::BTreeSet;
use std::net::UdpSocket;
use std::time::Duration;

use serde_json::Value;

use super::member::Clusters;
use super::python::Python;
use crate::process::{PATIENT, Swim, eventually, free_addr, has};
use crate::scratch::Scratch;

/// Repeats a message until it arrives, because messages are lost until the bridges know each other.
fn reach(from: &mut Python, to: &mut Python, text: &str) {
    let arrives = || {
        from.send(&format!("say {text}"));
        to.wait_within(|value| value["heard"] == *text, Duration::from_secs(1)).is_some()
    };
    assert!(eventually(arrives), "{text} is heard");
}

pub(crate) fn channels() {
    let scratch = Scratch::new();
    let key = scratch.key("cluster.key");
    let [far, between, near, apart] = [(); 4].map(|()| free_addr().to_string());
    let bridge = |name: &str, more: &str| {
        let fixed = format!("bridge yoton --name {name} --bind 127.0.0.1:0 --json {key} {PATIENT}");
        Swim::start(format!("{fixed} --channel chat.txt --state-channel mode.txt {more}").split_whitespace())
    };
    let mut one = Python::start("yoton_context", &["bind", &far]);
    let mut first = bridge("first", &format!("--connect {far} --listen {between}"));
    let join = format!("--join {}", first.addr());
    let mut second = bridge("second", &format!("--connect {between} --listen {near} {join}"));
    // Its contexts are reachable only through members.
    let mut third = bridge("third", &format!("--listen {apart} {join}"));
    for name in ["first", "second"] {
        third.wait_for_member("joined", name);
    }
    second.wait_for_member("joined", "third");
    let mut two = Python::start("yoton_context", &["connect", &near]);
    let mut other = Python::start("yoton_context", &["connect", &apart]);
    reach(&mut one, &mut two, "ready");
    reach(&mut two, &mut other, "ready");
    reach(&mut other, &mut one, "set");
    reach(&mut other, &mut two, "go");

    two.send("say there");
    other.send("say here");
    other.send("set busy");
    one.wait_for(|value| value["state"] == "busy");
    two.send("set idle");
    other.wait_for(|value| value["state"] == "idle");
    // A duplicate would have arrived by now.
    reach(&mut two, &mut other, "there-end");
    reach(&mut other, &mut two, "here-end");
    reach(&mut other, &mut one, "here-end");
    for (context, received) in
        [(&mut one, &["there", "here"][..]), (&mut two, &["here"]), (&mut other, &["there"])]
    {
        for text in received {
            assert_eq!(context.received(|value| value["heard"] == *text).len(), 1, "{text} is heard once");
        }
    }
    assert!(two.received(|value| value["heard"] == "there").is_empty(), "it does not come back");

    first.crash();
    reach(&mut other, &mut two, "again");
    reach(&mut two, &mut other, "back");
    other.send("set late");
    two.wait_for(|value| value["state"] == "late");
}

pub(crate) fn members() {
    let mut clusters = Clusters::start("");
    let theirs = clusters.theirs.each_ref().map(|(name, _)| name.clone());
    for name in &theirs {
        clusters.alice.wait_for_member("joined", name);
    }
    clusters.wait_there(0, "alice", "ONLINE");
    let socket = clusters.scratch.path("second.sock");
    let (mut second, second_addr) = clusters.bridge("second", &format!("--rpc {socket}"));
    clusters.wait_there(0, "second", "ONLINE");

    let carol = format!("{} --join {}", clusters.options, clusters.alice_addr);
    let _carol = Swim::node("carol", &carol);
    clusters.wait_there(0, "carol", "ONLINE");
    second.wait_for_member("joined", "carol");
    // Once this value has arrived, the second bridge has also seen carol.
    assert_eq!(Swim::run(["set", "seen=carol", "--rpc", &socket]).code(), Some(0));
    clusters.python(0).wait_for(|value| value["metadata"]["seen"] == "carol");
    for name in ["alice", "bridge", "carol", "second"] {
        let is_it = |value: &Value| value["metadata"]["swim/name"] == name;
        let lines = clusters.python(0).received(is_it);
        let addresses: BTreeSet<_> = lines.iter().map(|value| value["name"].to_string()).collect();
        assert_eq!(addresses.len(), 1, "{name} is there once: {lines:?}");
    }
    for name in ["carol", "second"] {
        clusters.alice.wait_for_member("joined", name);
    }
    clusters.alice.wait_for("updated", |event| event["key"] == "seen");
    let expected = theirs.iter().map(|name| &**name).chain(["alice", "bridge", "carol", "second"]);
    let joined = clusters.alice.events().into_iter().filter(|event| event["event"] == "joined");
    let joined: BTreeSet<_> = joined.filter_map(|event| event["name"].as_str().map(str::to_owned)).collect();
    assert_eq!(joined, expected.map(str::to_owned).collect());

    clusters.python(0).forget();
    let (host, _) = second_addr.split_once(':').expect("an address");
    let Clusters { bridge, mut alice, theirs: [(name, python), ..], .. } = clusters;
    bridge.crash();
    let mut python = python.expect("it runs");
    // The second cluster may show it before it has failed in the first.
    let returns = |event: &Value| event["event"] == "joined" || event["event"] == "restarted";
    alice.wait_for_new("return", |event| event["name"] == *name && returns(event));
    let is_alice = |value: &Value| value["metadata"]["swim/name"] == "alice" && value["status"] == "ONLINE";
    assert!(python.wait_for(is_alice)["name"].as_str().is_some_and(|name| name.starts_with(host)));
}

/// Two bridges are upgraded one after the other.
pub(crate) fn handover() {
    let mut clusters = Clusters::start(PATIENT);
    for (name, _) in &clusters.theirs {
        clusters.alice.wait_for_member("joined", name);
    }
    let (mut second, _) = clusters.bridge("second", "-v");
    let Clusters { mut bridge, mut alice, theirs, .. } = clusters;
    for (name, _) in &theirs {
        second.wait_for("updated", |event| event["name"] == *name && event["key"] == "bridge/by");
    }
    second.wait_for_warning("ready to take over 3 of the Python members");
    alice.wait_for_member("joined", "second");
    bridge.wait_for("updated", |event| event["name"] == "second" && event["key"] == "bridge/swim-protocol");
    assert_eq!(bridge.leave().code(), Some(0));
    for (name, _) in &theirs {
        alice.wait_for_member("restarted", name);
    }
    let events = alice.events();
    for (name, _) in &theirs {
        assert!(!has(&events, "left", name) && !has(&events, "failed", name), "{name} was missed");
    }
}

pub(crate) fn notifications() {
    let scratch = Scratch::new();
    let key = scratch.key("cluster.key");
    let [service, front, back] = [(); 3].map(|()| free_addr().to_string());
    let mut theirs = Python::start("cbor_service", &[&service]);
    theirs.wait_for(|value| value["status"] == "READY");
    let bridge = |name: &str, more: &str| {
        let fixed = format!("bridge cbor --name {name} --bind 127.0.0.1:0 --json {key} {PATIENT}");
        Swim::start(format!("{fixed} --service note={service} {more}").split_whitespace())
    };
    let mut first = bridge("first", &format!("--listen {back}"));
    let mut second = bridge("second", &format!("--listen {front} --join {}", first.addr()));
    second.wait_for_member("joined", "first");
    first.wait_for_member("joined", "second");
    let client = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let is_note = |text: &'static str| move |value: &Value| value["args"][0] == text;
    let mut note = |bytes: &[u8], text| {
        client.send_to(bytes, &front).expect("it is sent");
        theirs.wait_within(is_note(text), Duration::from_secs(1)).is_some()
    };
    // The second bridge learns after a moment which members the first one connects.
    second.wait_for("updated", |event| event["name"] == "first" && event["key"] == "bridge/cbor/note");
    assert!(eventually(|| note(b"\x83\x02\x64note\x81\x62hi", "hi")), "the members know each other");
    client.send_to(b"\x83\x02\x64note\x81\x63one", &front).expect("it is sent");
    client.send_to(b"\x83\x02\x64note\x81\x63end", &front).expect("it is sent");
    theirs.wait_for(is_note("end"));
    assert_eq!(theirs.received(is_note("one")).len(), 1);
}
