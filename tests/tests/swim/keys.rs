//! Keys, the files that hold them, and changes of the key of a running cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use rustix::process::Signal;
use swim_driver::Key;

use crate::process::{Ended, NO_ROOM, Swim, eventually};
use crate::scratch::Scratch;

fn is_key(text: &str) -> bool {
    let digits = text.strip_prefix("aes-256-gcm:").unwrap_or_default();
    digits.len() == 64 && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

#[test]
fn a_key_file_has_its_suite_64_digits_and_a_newline_and_only_its_owner_can_read_it() {
    let scratch = Scratch::new();
    let path = scratch.path("key");
    let made = Swim::run(["keygen", &path]).success();
    let content = fs::read_to_string(&path).expect("a file");
    assert!(is_key(content.strip_suffix('\n').expect("a newline")), "{content}");
    let mode = fs::metadata(&path).expect("a file").permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    assert!(!made.lines.concat().contains(content.trim()), "the key itself is not printed");
}

#[test]
fn a_file_that_exists_is_never_overwritten() {
    let scratch = Scratch::new();
    let path = scratch.file("key", "precious");
    let refused = Swim::run(["keygen", &path]);
    assert_eq!(refused.code(), Some(1));
    assert!(refused.stderr.contains("exists and was not overwritten"), "{}", refused.stderr);
    assert_eq!(fs::read_to_string(&path).expect("a file"), "precious");
}

#[test]
fn a_key_that_cannot_be_written_leaves_no_file_behind() {
    let scratch = Scratch::new();
    let path = scratch.path("key");
    let failed = Swim::start_wrapped(&NO_ROOM, ["keygen", &path]).end();
    assert_eq!(failed.code(), Some(1), "{}", failed.stderr);
    assert!(failed.stderr.starts_with(&format!("error: cannot write {path}: ")), "{}", failed.stderr);
    Swim::run(["keygen", &path]).success();
}

#[test]
fn without_a_file_the_key_is_printed_and_differs_each_time() {
    let [one, other] = [(); 2].map(|()| Swim::run(["keygen"]).lines.concat());
    assert!(is_key(&one) && is_key(&other));
    assert_ne!(one, other);
}

#[test]
fn keygen_and_the_node_say_on_standard_error_if_a_key_only_authenticates() {
    let scratch = Scratch::new();
    for (name, suite, is_said) in [("default", "", false), ("readable", "--suite hmac-sha256", true)] {
        let path = scratch.path(name);
        let written = Swim::run(format!("keygen {suite} {path}").split_whitespace());
        let printed = Swim::run(format!("keygen {suite}").split_whitespace());
        assert_eq!([written.lines.len(), printed.lines.len()], [1, 1]);
        let [node] = Swim::cluster([("alice", &format!("--key-file {path}"))]);
        for ended in [written, printed, node.leave()] {
            let says = |text| ended.stderr.contains(text);
            assert_eq!(says("only authenticates") && says("swim keygen"), is_said);
            assert_eq!(ended.stderr.lines().count(), usize::from(is_said), "{}", ended.stderr);
        }
    }
    assert_eq!(Swim::run(["keygen", "--operator"]).stderr, "");
}

#[test]
fn a_node_that_meets_its_key_under_another_suite_names_the_fix_and_joins_after_it() {
    let (scratch, digits) = (Scratch::new(), "07".repeat(32));
    let named = scratch.file("named", &format!("hmac-sha256:{digits}"));
    let [mut alice] = Swim::cluster([("alice", &format!("--key-file {named}"))]);
    let options =
        format!("--bind 127.0.0.1:0 --key-file {} --join {}", scratch.file("key", &digits), alice.addr());
    let mut bob = Swim::start(format!("run --name bob {options}").split(' '));
    bob.wait_for_text("write hmac-sha256: before the key");
    scratch.file("key", &format!("hmac-sha256:{digits}"));
    bob.signal(rustix::process::Signal::HUP);
    alice.wait_for_member("joined", "bob");
}

/// Kubernetes mounts secrets like this for a container that does not run as root.
#[test]
fn a_key_file_of_another_user_may_be_read_by_its_group() {
    let scratch = Scratch::new();
    let path = scratch.path("key");
    Swim::run(["keygen", &path]);
    if std::os::unix::fs::chown(&path, Some(65_532), None).is_err() {
        tests::cannot_run("only root may change the owner of a file");
    }
    for (mode, is_reported) in [(0o440, false), (0o444, true)] {
        fs::set_permissions(&path, fs::Permissions::from_mode(mode)).expect("root may");
        let checked = Swim::run(["config", "--check", "--key-file", &path]);
        assert_eq!(
            (checked.code(), checked.stderr.contains("chmod o= ")),
            (Some(0), is_reported),
            "{}",
            checked.stderr
        );
        assert_eq!(checked.stderr.is_empty(), !is_reported, "{}", checked.stderr);
    }
}

#[test]
fn a_key_file_that_others_can_read_is_used_with_a_warning() {
    let scratch = Scratch::new();
    let path = scratch.path("key");
    Swim::run(["keygen", &path]);
    fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).expect("its owner may");
    let mut node = Swim::node("alice", &format!("--key-file {path}"));
    node.addr();
    let ended = node.leave().success();
    assert!(ended.stderr.contains("chmod 600"), "{}", ended.stderr);
}

/// Members of one cluster.
struct Cluster {
    scratch: Scratch,
    keeps_state: bool,
}

impl Cluster {
    fn new(keeps_state: bool) -> Self {
        let scratch = Scratch::new();
        let _options = ["old.key", "new.key"].map(|name| scratch.encrypting_key(name));
        Self { scratch, keeps_state }
    }

    fn start(&self, name: &str, more: &str) -> Swim {
        let state = self.scratch.path(&format!("{name}.state"));
        let state = if self.keeps_state { format!("--state {state}") } else { String::new() };
        let key = self.scratch.path("old.key");
        Swim::node(name, &format!("--key-file {key} --rpc {}.sock {state} {more}", self.scratch.path(name)))
    }

    fn pair(&self) -> (Swim, Swim) {
        let mut alice = self.start("alice", "");
        let mut bob = self.start("bob", &format!("--join {}", alice.addr()));
        alice.wait_for_member("joined", "bob");
        bob.wait_for_member("joined", "alice");
        (alice, bob)
    }

    fn command(&self, args: &str) -> Ended {
        let args = args.replace("new.key", &self.scratch.path("new.key"));
        let args = args.replace("old.key", &self.scratch.path("old.key"));
        Swim::run(args.split(' ').chain(["--rpc", &self.scratch.path("alice.sock")]))
    }

    /// Repeats a command until it succeeds, because it takes a moment until a member knows that another one accepts
    /// queries.
    fn done(&self, args: &str) -> Ended {
        let mut last = None;
        eventually(|| last.insert(self.command(args)).code() == Some(0));
        let ended = last.expect("it has run");
        assert_eq!(ended.code(), Some(0), "{args}: {}", ended.stderr);
        ended
    }

    /// The table of keys, by columns.
    fn keys(&self) -> Vec<Vec<String>> {
        let lines = self.done("keys list").lines;
        lines.iter().map(|line| line.split('\t').map(str::to_owned).collect()).collect()
    }
}

#[test]
fn an_installed_key_survives_a_restart() {
    let cluster = Cluster::new(true);
    let (mut alice, bob) = cluster.pair();
    let addr = alice.addr();
    cluster.done("keys install new.key");
    let restart = |bob: Swim, alice: &mut Swim| {
        bob.crash();
        let mut bob = cluster.start("bob", &format!("--join {addr}"));
        bob.wait_for_member("joined", "alice");
        alice.wait_for_return("bob");
        bob
    };
    let bob = restart(bob, &mut alice);
    assert_eq!(cluster.done("keys use new.key").lines, ["2 of 2 members seal with the key"]);
    let bob = restart(bob, &mut alice);
    cluster.done("keys remove old.key");
    let _bob = restart(bob, &mut alice);
    let keys = cluster.keys();
    assert!(keys.len() == 1 && keys[0][1..] == ["2/2", "seals"], "what is removed stays so: {keys:?}");
}

#[test]
fn a_changed_key_file_decides_which_key_is_used() {
    let cluster = Cluster::new(true);
    let (alice, bob) = cluster.pair();
    let old = cluster.keys()[0][0].clone();
    cluster.done("keys install new.key");
    cluster.done("keys use new.key");
    drop(bob);
    assert_eq!(alice.leave().code(), Some(0));
    let sealing = |count: usize| {
        let keys = cluster.keys();
        assert_eq!(keys.len(), count, "{keys:?}");
        keys.into_iter().find(|key| key.len() == 3).expect("a mark")[0].clone()
    };
    let mut alice = cluster.start("alice", "");
    alice.addr();
    cluster.done("force-leave bob --prune");
    assert_ne!(sealing(2), old);
    assert_eq!(alice.leave().code(), Some(0));
    cluster.scratch.encrypting_key("third.key");
    fs::copy(cluster.scratch.path("third.key"), cluster.scratch.path("old.key")).expect("a file");
    let mut alice = cluster.start("alice", "");
    alice.addr();
    let reported = cluster.done("info").lines.join("\n");
    assert!(reported.contains(&format!("sealing_key = {}", sealing(1))), "{reported}");
    assert!(!reported.contains(&old), "{reported}");
}

#[test]
fn a_key_is_used_only_if_all_live_members_have_it() {
    let cluster = Cluster::new(false);
    let (mut alice, bob) = cluster.pair();
    cluster.done("keys install new.key");
    bob.crash();
    let mut bob = cluster.start("bob", &format!("--join {}", alice.addr()));
    bob.wait_for_member("joined", "alice");
    alice.wait_for_return("bob");
    let cause = "nothing has changed, because this key is missing on bob: install it again, and then use it";
    assert!(eventually(|| {
        let ended = cluster.command("keys use new.key");
        assert_eq!(ended.code(), Some(1), "{}", ended.stderr);
        ended.stderr.contains(cause)
    }));
    let keys = cluster.keys();
    assert!(keys.iter().any(|key| key[1..] == ["2/2", "seals"]), "{keys:?}");
    assert!(keys.iter().any(|key| key[1..] == ["1/2"]), "{keys:?}");
    cluster.done("keys install new.key");
    cluster.done("keys use new.key");
    let ended = cluster.command("keys remove new.key");
    assert!(ended.stderr.contains("use another one first"), "{}", ended.stderr);
}

#[test]
fn a_cluster_with_encryption_refuses_a_key_without_it() {
    let cluster = Cluster::new(false);
    let _nodes = cluster.pair();
    fs::write(cluster.scratch.path("new.key"), format!("hmac-sha256:{}", "7".repeat(64))).expect("a file");
    let ended = cluster.command("keys install new.key");
    assert!(ended.refused(1).contains("swim keygen"), "{}", ended.stderr);
    assert_eq!(cluster.keys().len(), 1);
}

#[test]
fn a_key_with_the_id_of_the_old_one_is_refused_with_the_cure() {
    let cluster = Cluster::new(false);
    let _nodes = cluster.pair();
    let old = Key::from_file(cluster.scratch.path("old.key")).expect("a key").id();
    let mut keys = (0..10_000).map(|number| format!("chacha20-poly1305:{number:064}"));
    let twin = keys.find(|text| text.parse::<Key>().expect("a key").id() == old).expect("one key in 256");
    cluster.scratch.file("new.key", &twin);
    let ended = cluster.command("keys install new.key");
    let why = format!("alice: another key has the id {old} too: generate a new key instead");
    assert!(ended.code() == Some(1) && ended.lines.contains(&why), "{:?}", ended.lines);
    assert_eq!(cluster.keys().len(), 1);
}

/// Otherwise members would read its content as a key that was removed.
#[test]
fn a_file_without_a_key_is_not_sent_to_the_members() {
    let cluster = Cluster::new(false);
    let _nodes = cluster.pair();
    let file = cluster.scratch.path("new.key");
    fs::write(&file, Swim::run(["keygen", "--operator"]).lines.join("\n")).expect("a file");
    for command in ["install", "use", "remove"] {
        let ended = cluster.command(&format!("keys {command} new.key"));
        let why = "new.key is not a key file: this is the key of an operator";
        assert!(ended.refused(1).contains(why), "{command}: {}", ended.stderr);
    }
}

/// It can decrypt frames of the others, because it already had the new key.
#[test]
fn a_member_that_was_down_during_a_key_change_reports_the_key_as_the_cause() {
    let cluster = Cluster::new(true);
    let (mut alice, bob) = cluster.pair();
    cluster.done("keys install new.key");
    // Only a watch tells alice that bob has exited, and that she is not cut off.
    assert!(eventually(|| cluster.done("info").lines.iter().any(|line| line.contains("watches = 2"))));
    bob.crash();
    alice.wait_for_member("failed", "bob");
    cluster.done("keys use new.key");
    cluster.done("keys remove old.key");
    let [key, state] = ["old.key", "bob.state"].map(|name| cluster.scratch.path(name));
    let join = alice.addr().to_string();
    let run = ["run", "--name", "bob", "--bind", "127.0.0.1:0", "--key-file", &key, "--state", &state];
    let mut bob = Swim::start([&run[..], &["--join", &join]].concat());
    let reported = bob.wait_for_text("join failed");
    assert!(reported.contains("the keys and identities of both nodes"), "{reported}");
}

#[test]
fn a_key_in_use_that_is_missing_in_the_file_is_reported_until_it_is_added() {
    let cluster = Cluster::new(false);
    let (alice, bob) = cluster.pair();
    cluster.done("keys install new.key");
    cluster.done("keys use new.key");
    let lacks = |name: &str| {
        format!("{name}\tits key_file does not contain the key in use: add that key to the file, ")
    };
    let [alices, bobs] = ["alice", "bob"].map(lacks);
    let has = |lines: &[String], text: &str| lines.iter().any(|line| line.starts_with(text));
    assert!(eventually(|| {
        let reported = cluster.command("check").lines;
        has(&reported, &alices) && has(&reported, &bobs)
    }));
    fs::copy(cluster.scratch.path("new.key"), cluster.scratch.path("old.key")).expect("a file");
    [&alice, &bob].iter().for_each(|node| node.signal(Signal::HUP));
    assert!(eventually(|| cluster.command("check").code() == Some(0)));
}

#[test]
fn a_fingerprint_in_upper_case_removes_its_key_and_an_unknown_one_causes_a_warning() {
    let scratch = Scratch::new();
    let [first, second] = ["1", "2"].map(|digit| scratch.file(digit, &digit.repeat(64)));
    let [node] = Swim::cluster([("alice", &format!("--key-file {first} --key-file {second}"))]);
    let listed = node.output("keys list");
    let spare = listed.lines().find_map(|line| line.strip_suffix("\t1/1")).expect("the second key");
    assert_ne!(spare, spare.to_uppercase());
    assert_eq!(node.command(&format!("keys remove {}", spare.to_uppercase())).success().stderr, "");
    assert!(!node.output("keys list").contains(spare));
    let repeated = node.command(&format!("keys remove {spare}")).success();
    assert_eq!(repeated.stderr, format!("warning: `swim keys list` shows no key {spare}"));
}
