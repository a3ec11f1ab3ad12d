//! Tags whose keys begin with `state/`, like the registers that carry state channels.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use adapter_std::{Keyring, member};
use serde_json::{Value, json};

use super::Release;
use crate::process::{PATIENT, Swim, eventually};
use crate::scratch::Scratch;

/// The same commands have the same results with the earlier program and with this one.
pub(crate) fn as_before(release: &Release) {
    use_tags(|args| Swim::start_other(&release.program, &[], args));
    use_tags(|args| Swim::start(args));
}

fn use_tags(start: impl Fn(Vec<&str>) -> Swim) {
    let scratch = Scratch::new();
    let (socket, handled) = (scratch.path("alice.sock"), scratch.path("handled"));
    let settings = scratch.file("swim.toml", "[set]\n\"state/rack\" = \"7\"\n");
    let run = format!("run --bind 127.0.0.1:0 --json --plain {PATIENT}");
    let command =
        |args: &str| start(args.split_whitespace().chain(["--rpc", &socket]).collect()).end().success();
    let members = |filter: &str| command(&format!("members --json --tag {filter}")).json()["members"].clone();

    let args = format!("{run} --name alice --rpc {socket} --http 127.0.0.1:0 --config {settings}");
    let handler = format!("member-join,member-update={{ env; cat; }} >> {handled}");
    let mut alice = start(args.split_whitespace().chain(["--on", &handler]).collect());
    let args = format!("{run} --name bob --set state/health=ok --join {}", alice.addr());
    let _bob = start(args.split_whitespace().collect());

    alice.wait_for("updated", |event| event["key"] == "state/health" && event["value"] == "ok");
    assert_eq!(members("state/health=ok")[0]["tags"], json!({"state/health": "ok"}));
    for text in ["state/health=ok", "SERF_TAG_STATE_RACK=7"] {
        assert!(eventually(|| fs::read_to_string(&handled).is_ok_and(|all| all.contains(text))), "{text}");
    }
    let site = alice.wait_for("http", |_| true)["addr"].as_str().expect("an address").to_owned();
    for path in ["/members", "/state"] {
        assert!(get(&site, path).contains(r#""state/health":"ok""#), "{path}");
    }

    command("set state/health=bad");
    assert_eq!(members("state/health=bad")[0]["tags"], json!({"state/health": "bad", "state/rack": "7"}));
    assert_eq!(command("unset state/health").lines, ["removed 1 tag"]);
    alice.wait_for("updated", |event| event["key"] == "state/health" && event["value"].is_null());
    assert_eq!(members("state/health=.+").as_array().map(Vec::len), Some(1));
}

fn get(site: &str, path: &str) -> String {
    let mut stream = TcpStream::connect(site).expect("the node serves");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n").expect("it reads");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    response
}

/// The earlier release has followed the clock of a channel, and sets a tag with each kind of stamp.
pub(crate) fn across_releases(release: &Release) {
    let scratch = Scratch::new();
    let socket = scratch.path("old.sock");
    let command = |args: &str| Swim::run(args.split_whitespace().chain(["--rpc", &socket])).success();
    let (new, _) = member("swim", "new", Keyring::plain()).bind("127.0.0.1:0").spawn().expect("a member");
    new.set_state("mode", "new").expect("room");
    let mut old =
        release.node("old", &format!("--plain {PATIENT} --rpc {socket} --join {}", new.local_addr()));
    old.wait_for_member("joined", "new");
    command("set state/a=1 state/b=1 state/c=1 state/d=1");
    if release.version == Some("0.6.0") {
        command("state set flag on");
        assert!(eventually(|| new.get("old", "state/flag").is_some()));
    }

    let mut late = Swim::node("late", &format!("--plain {PATIENT} --join {}", old.addr()));
    late.addr();
    let tags = |name: &str| -> Value {
        late.command(&format!("members --json --name {name}")).success().json()["members"][0]["tags"].clone()
    };
    let expected = json!({"state/a": "1", "state/b": "1", "state/c": "1", "state/d": "1"});
    assert!(eventually(|| tags("old") == expected), "{}", tags("old"));
    assert!(eventually(|| tags("new") == json!({})), "{}", tags("new"));
    assert!(eventually(
        || new.registers("old").iter().filter(|(key, _)| key.starts_with("state/")).count() == 4
    ));
}
