//! Members of swim-protocol.

use std::net::UdpSocket;

use serde_json::Value;

use super::python::Python;
use crate::process::{PATIENT, Swim, free_addr};
use crate::scratch::Scratch;

/// Three Python members, one node of swim, and the bridge between them.
pub(crate) struct Clusters {
    pub(crate) scratch: Scratch,
    /// Options for the key and the timers.
    pub(crate) options: String,
    pub(crate) theirs: [(String, Option<Python>); 3],
    pub(crate) alice: Swim,
    pub(crate) alice_addr: String,
    pub(crate) bridge: Swim,
    bridge_addr: String,
}

impl Clusters {
    /// Starts all members. `timers` has options for the nodes of swim.
    pub(crate) fn start(timers: &str) -> Self {
        let scratch = Scratch::new();
        let options = format!("{} {timers}", scratch.key("cluster.key"));
        // Editors add a line break at the end.
        scratch.file("secret", "open sesame\n");
        let addrs = [(); 3].map(|()| free_addr().to_string());
        let theirs = addrs.clone().map(|addr| (addr.clone(), Some(member(&addr, &addrs[0]))));
        let mut alice = Swim::node("alice", &format!("{options} --set role=web"));
        let alice_addr = alice.addr().to_string();
        let (bridge, bridge_addr) = bridge(&scratch, &options, "bridge", &addrs[0], &alice_addr);
        Self { scratch, options, theirs, alice, alice_addr, bridge, bridge_addr }
    }

    /// Starts another bridge between the same members.
    pub(crate) fn bridge(&self, name: &str, more: &str) -> (Swim, String) {
        let options = format!("{} {more}", self.options);
        bridge(&self.scratch, &options, name, &self.theirs[0].0, &self.alice_addr)
    }

    pub(crate) fn python(&mut self, at: usize) -> &mut Python {
        self.theirs[at].1.as_mut().expect("it runs")
    }

    /// Waits until a Python member sees a node of swim under its imported name.
    pub(crate) fn wait_there(&mut self, at: usize, name: &str, status: &str) -> Value {
        let is_it = |value: &Value| value["metadata"]["swim/name"] == name && value["status"] == status;
        self.python(at).wait_for(is_it)
    }
}

fn bridge(scratch: &Scratch, options: &str, name: &str, there: &str, here: &str) -> (Swim, String) {
    let (listen, secret) = (free_addr().to_string(), scratch.path("secret"));
    let command = format!(
        "bridge swim-protocol --listen {listen} --peer {there} --peer-secret-file {secret} --name {name} \
         --bind 127.0.0.1:0 --join {here} --json {options}"
    );
    (Swim::start(command.split_whitespace()), listen)
}

fn member(name: &str, peer: &str) -> Python {
    Python::start("swim_member", &["open sesame", name, peer])
}

pub(crate) fn see_each_other() {
    let mut clusters = Clusters::start(PATIENT);
    for at in 0..3 {
        let name = clusters.theirs[at].0.clone();
        clusters.alice.wait_for_member("joined", &name);
        clusters.alice.wait_for("updated", |value| value["name"] == *name && value["key"] == "from");
        assert_eq!(clusters.wait_there(at, "alice", "ONLINE")["metadata"]["role"], "web");
        let bridge = clusters.wait_there(at, "bridge", "ONLINE");
        assert_eq!(bridge["name"], *clusters.bridge_addr);
    }
    clusters.python(1).send("colour blue");
    let name = clusters.theirs[1].0.clone();
    let is_blue =
        |value: &Value| value["name"] == *name && value["key"] == "colour" && value["value"] == "blue";
    clusters.alice.wait_for("updated", is_blue);
    clusters.bridge.leave();
}

pub(crate) fn crash_and_return() {
    let mut clusters = Clusters::start("");
    let (name, first) = (clusters.theirs[2].0.clone(), clusters.theirs[0].0.clone());
    clusters.alice.wait_for_member("joined", &name);
    clusters.wait_there(0, "alice", "ONLINE");

    clusters.theirs[2].1 = None;
    clusters.alice.wait_for_member("failed", &name);
    clusters.theirs[2].1 = Some(member(&name, &first));
    clusters.alice.wait_for_next("joined", &name);
    clusters.wait_there(2, "alice", "ONLINE");

    clusters.python(0).forget();
    let Clusters { alice, scratch: _scratch, options, alice_addr, mut theirs, bridge: _bridge, .. } =
        clusters;
    alice.crash();
    let there = theirs[0].1.as_mut().expect("it runs");
    let is_alice = |value: &Value| value["metadata"]["swim/name"] == "alice";
    there.wait_for(|value| is_alice(value) && value["status"] == "OFFLINE");
    let _alice = Swim::node("alice", &format!("{options} --bind {alice_addr}"));
    there.wait_for(|value| is_alice(value) && value["status"] == "ONLINE");
}

pub(crate) fn unknown_members() {
    let mut clusters = Clusters::start(PATIENT);
    clusters.wait_there(0, "bridge", "ONLINE");
    let [wrong_secret, other_version] = [(); 2].map(|()| free_addr().to_string());
    let bridge = clusters.bridge_addr.clone();
    let _strangers = [
        Python::start("swim_member", &["wrong", &wrong_secret, &bridge]),
        Python::start("swim_member", &["open sesame", &other_version, &bridge, "--version=0.6.2"]),
    ];
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    socket.send_to(b"SWIM?!", &bridge).expect("it is sent");
    let warning = clusters.bridge.wait_for_warning("packets dropped");
    assert!(warning.contains("another secret or from another version"), "{warning}");
    let ended = clusters.bridge.leave();
    for name in [wrong_secret, other_version] {
        assert!(!ended.events().iter().any(|event| event["name"] == *name), "{name} must not be a member");
    }
}

pub(crate) fn long_values() {
    let mut clusters = Clusters::start(PATIENT);
    let name = clusters.theirs[1].0.clone();
    clusters.alice.wait_for_member("joined", &name);
    clusters.python(1).send(&format!("long {}", "x".repeat(600)));
    clusters.bridge.wait_for_warning("cannot import a tag");
    // After each change the bridge reads all values again.
    for colour in ["blue", "red", "green"] {
        clusters.python(1).send(&format!("colour {colour}"));
        clusters.alice.wait_for("updated", |event| event["name"] == *name && event["value"] == colour);
    }
    let stderr = clusters.bridge.leave().stderr;
    assert!(!stderr.contains("cannot import a tag"), "{stderr}");
}
