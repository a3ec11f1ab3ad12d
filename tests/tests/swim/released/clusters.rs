//! Nodes of two releases in one cluster.

use std::fs;
use std::time::Duration;

use adapter_std::Keyring;
use adapter_std::talk::{Bytes, Dest, Raw, Topic, member};
use rustix::process::Signal;
use serde_json::Value;

use super::Release;
use crate::process::{PATIENT, Swim, TIMEOUT, eventually};
use crate::scratch::Scratch;

/// Each joins through the other, with and without a key. Registers, a failure and a leave reach both.
pub(crate) fn form(release: &Release) {
    let scratch = Scratch::new();
    let socket = scratch.path("new.sock");
    for security in ["--plain".into(), scratch.key("cluster.key")] {
        let mut old = release.node("old", &format!("{security} --set role=db --set swim/identity=me"));
        let join = format!("--join {}", old.addr());
        let mut new = Swim::node(
            "new",
            &format!("{security} --rpc {socket} --set role=web --leave-timeout 60s {join}"),
        );
        let mut last = release.node("last", &format!("{security} --join {}", new.addr()));
        for (node, other, role) in [(&mut old, "new", "web"), (&mut new, "old", "db")] {
            node.wait_for_member("joined", other);
            node.wait_for_member("joined", "last");
            node.wait_for("updated", |event| event["name"] == other && event["value"] == role);
        }
        for other in ["old", "new"] {
            last.wait_for_member("joined", other);
        }
        let expected = [release.version, Some(env!("CARGO_PKG_VERSION")), release.version];
        assert_eq!(versions(&socket), expected.map(|version| version.map(String::from)));
        last.crash();
        for node in [&mut old, &mut new] {
            node.wait_for_member("failed", "last");
        }
        assert_eq!(new.leave().code(), Some(0));
        old.wait_for_member("left", "new");
        assert_eq!(old.leave().code(), Some(0));
    }
}

/// The versions in the output of `swim members`, in the order of the names. None of the members has an identity.
fn versions(socket: &str) -> Vec<Option<String>> {
    let listed = Swim::run(["members", "--json", "--rpc", socket]);
    let listed: Value = serde_json::from_str(&listed.lines.join("\n")).expect("JSON");
    let members = listed["members"].as_array().expect("a list");
    assert!(members.iter().all(|member| member["identity"].is_null()), "{listed}");
    members.iter().map(|member| member["version"].as_str().map(Into::into)).collect()
}

/// Releases before 0.5 send no receipts, and confirm messages by rejecting a request that follows them.
pub(crate) fn flush(release: &Release) {
    const TOPIC: Topic<Bytes, (), Raw> = Topic::new("unread");
    let scratch = Scratch::new();
    let mut old = release.node("old", &format!("--plain --rpc {}", scratch.path("old.sock")));
    let builder = member("swim", "new", Keyring::plain()).bind("127.0.0.1:0").join(old.addr());
    let (new, _events) = builder.spawn().expect("a member");
    old.wait_for_member("joined", "new");
    assert!(eventually(|| new.joined().is_ok()));
    for len in [10, 200_000] {
        assert!(eventually(|| new.tell(Dest::named("old"), &TOPIC, &vec![7; len].into()).is_ok()));
        new.broadcast(&TOPIC, &Bytes::new()).expect("it is sent");
        assert_eq!(new.flush(Duration::from_secs(120)), Ok(()));
    }
}

/// An event that one release sends runs the handler of the other.
pub(crate) fn events(release: &Release) {
    let scratch = Scratch::new();
    let [old_socket, new_socket] = ["old.sock", "new.sock"].map(|name| scratch.path(name));
    let mut old = release.node("old", &format!("--plain {PATIENT} --rpc {old_socket}"));
    let mut new = Swim::node("new", &format!("--plain {PATIENT} --rpc {new_socket} --join {}", old.addr()));
    old.wait_for_member("joined", "new");
    new.wait_for_member("joined", "old");
    for (is_old, from, to) in [(true, &old_socket, &new_socket), (false, &new_socket, &old_socket)] {
        let run =
            |args: &str| if is_old { release.start(args) } else { Swim::start(args.split_whitespace()) };
        // The program of one release commands the node of the other, too.
        let mut monitor = run(&format!("monitor --rpc {to}"));
        monitor.wait_for_text("");
        let sent = run(&format!("event deploy {from} --rpc {from}")).end();
        assert_eq!(sent.code(), Some(0), "{}", sent.stderr);
        monitor.wait_for_text(from);
    }
}

/// Release 0.1.0 kept the quotes that `docker run --env-file` passes on.
pub(crate) fn quotes(release: &Release) {
    let scratch = Scratch::new();
    let settings = scratch.file("swim.toml", "cluster = '\"orders\"'");
    let mut old = release.node("old", &format!("--plain --config {settings}"));
    let join = format!("run --plain --name new --bind 127.0.0.1:0 --join {}", old.addr());
    let mut other = Swim::start_in(&[("SWIM_CLUSTER", "\"orders\"")], join.split_whitespace());
    let (refused, remedy) =
        (other.wait_for_text("join failed"), "write cluster = '\"orders\"' in the settings file");
    assert!(refused.contains(remedy), "{refused}");
    let mut other = Swim::start(format!("{join} --json --cluster orders").split_whitespace());
    let refused = other.wait_for("join_failed", |_| true);
    assert!(refused["text"].as_str().is_some_and(|text| text.contains(remedy)), "{refused}");
    let mut new = Swim::start(format!("{join} --json --config {settings}").split_whitespace());
    new.wait_for_member("joined", "old");
}

/// A running cluster adopts identities: members of old releases stay in it until identities are required.
pub(crate) fn mix(first: &Release, second: &Release) {
    let scratch = Scratch::new();
    let security = scratch.key("cluster.key");
    let operator = scratch.path("operator.key");
    done(&["keygen", "--operator", &operator]);
    let socket = |name: &str| scratch.path(&format!("{name}.sock"));
    let mut first = first.node("first", &security);
    let join = format!("{security} --join {}", first.addr());
    let second_socket = socket("second");
    let mut second = second.node("second", &format!("{join} --rpc {second_socket}"));
    let mut with_identities = ["db-1", "db-2"].map(|name| {
        let identity = scratch.path(&format!("{name}.id"));
        done(&["keygen", "--member", name, "--signed-by", &operator, &identity]);
        let settings = scratch.file(&format!("{name}.toml"), &format!("identity = {identity:?}\n"));
        Swim::node(name, &format!("{join} --config {settings} --rpc {}", socket(name)))
    });

    let names = ["first", "second", "db-1", "db-2"];
    let [one, other] = &mut with_identities;
    for (node, own) in [&mut first, &mut second, &mut *one, &mut *other].into_iter().zip(names) {
        for name in names.into_iter().filter(|name| *name != own) {
            node.wait_for_member("joined", name);
        }
    }
    // The first release does not support messages between members.
    for from in [socket("db-1"), second_socket] {
        let ask = || Swim::run(["reachability", "--json", "--rpc", &from]).lines.concat();
        let all_answer = |reported: &str| {
            reported.contains("\"answered\":3") && reported.contains("\"silent\":[\"first\"]")
        };
        assert!(eventually(|| all_answer(&ask())), "{}", ask());
    }

    for (node, name) in with_identities.iter_mut().zip(["db-1", "db-2"]) {
        let settings = scratch.path(&format!("{name}.toml"));
        let text = fs::read_to_string(&settings).expect("a file");
        fs::write(settings, text + "identity_required = true\n").expect("a file");
        node.signal(Signal::HUP);
        node.wait_for("reloaded", |_| true);
    }
    for (node, (own, twin)) in with_identities.iter_mut().zip([("db-1", "db-2"), ("db-2", "db-1")]) {
        for name in ["first", "second"] {
            node.wait_for_member("failed", name);
        }
        // That the twin never fails is asserted on a simulated clock, in `it/identities.rs`.
        let rpc = socket(own);
        let alive = || Swim::run(["members", "--status", "alive", "--name", twin, "--rpc", &rpc]).lines;
        assert!(eventually(|| alive().len() == 1), "both have an identity: {:?}", alive());
    }
}

fn done(args: &[&str]) {
    let ended = Swim::run(args);
    assert_eq!(ended.code(), Some(0), "{}", ended.stderr);
}

/// Waits until a node of the release has the value `new` of the channel `mode`. `socket` returns that of its commands.
fn wait_for_new_mode(release: &Release, node: &mut Swim, socket: impl FnOnce(&Swim) -> String) {
    if release.version.is_some_and(|version| !["0.2.0", "0.3.0", "0.4.0", "0.5.0"].contains(&version)) {
        // It prints no event for a channel.
        node.addr();
        let socket = socket(node);
        assert!(eventually(|| Swim::run(["state", "get", "mode", "--rpc", &socket]).lines == ["new"]));
    } else {
        node.wait_for("updated", |event| event["key"] == "state/mode" && event["value"] == "new");
    }
}

/// Earlier releases use the register `state/<channel>` with the largest stamp.
pub(crate) fn channels(release: &Release) {
    let mut old = release.node("old", &format!("--plain {PATIENT} --set state/mode=old"));
    let seed = old.addr();
    let start = |name| {
        member("swim", name, Keyring::plain()).bind("127.0.0.1:0").join(seed).spawn().expect("a member").0
    };
    let reads = |member: &adapter_std::Handle<_>, value: &str| {
        eventually(|| member.state("mode").is_some_and(|state| state.value == value))
    };
    let reader = start("reader");
    assert!(reads(&reader, "old"));

    let tool = start("tool");
    tool.set_state("mode", "new").expect("room");
    assert!(tool.leave(TIMEOUT));
    wait_for_new_mode(release, &mut old, Swim::socket);
    assert!(reads(&reader, "new"));

    // More records than one frame of a join holds, which the earlier release skips.
    for number in 0..100 {
        reader.set_state(&number.to_string(), [7; 512]).expect("room");
    }
    let mut last = release.node("last", &format!("--plain {PATIENT} --join {}", reader.local_addr()));
    last.wait_for_member("joined", "reader");
    last.wait_for_member("joined", "old");
}

/// The clock of the earlier release has followed that of the channel.
pub(crate) fn later_write(release: &Release) {
    let scratch = Scratch::new();
    let socket = scratch.path("old.sock");
    let (new, _) = member("swim", "new", Keyring::plain()).bind("127.0.0.1:0").spawn().expect("a member");
    new.set_state("mode", "new").expect("room");
    let mut old =
        release.node("old", &format!("--plain {PATIENT} --rpc {socket} --join {}", new.local_addr()));
    wait_for_new_mode(release, &mut old, |_| socket.clone());
    Swim::run(["set", "state/mode=old", "--rpc", &socket]).success();
    assert!(eventually(|| new.state("mode").is_some_and(|state| state.value == "old")));
}
