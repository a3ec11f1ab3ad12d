//! Files that releases have stored still open, with the same contents. `tests/stored` has the samples.
//!
//! No node is started from a snapshot, because it would contact the addresses in it.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use serde_json::json;
use swim_core::{
    BanOutcome, ClusterId, Config, Epoch, Instant, Keyring, Local, Name, Node, OperatorKey, Record, Snapshot,
};
use swim_driver::internal::StateFile;
use swim_driver::{Ban, Identity, Key};

use crate::http::{get, site};
use crate::locks::{ALONE, lock};
use crate::process::{Swim, free_addr};
use crate::scratch::Scratch;

fn sample(release: &str, name: &str) -> String {
    format!("{}/stored/{release}/{name}", env!("CARGO_MANIFEST_DIR"))
}

/// Copies a sample, because a node changes its files. Returns the path of the copy.
fn copy(scratch: &Scratch, release: &str, name: &str) -> String {
    let copy = scratch.path(name);
    fs::write(&copy, fs::read(sample(release, name)).expect("a sample")).expect("a file");
    copy
}

/// Restores the member alice as a start does, at a fixed time. Returns a line for each thing that she knows then.
fn restore(release: &str, name: &str) -> Vec<String> {
    let scratch = Scratch::new();
    let local = Local {
        cluster: ClusterId::from_name("shop"),
        name: Name::new("alice").expect("a name"),
        addr: SocketAddr::from(([127, 0, 0, 1], 7946)).into(),
        epoch: Epoch::new(1).expect("an epoch"),
    };
    let start = |bytes: &[u8]| {
        Node::restore(Config::lan(), local.clone(), Keyring::plain(), [7; 32], Instant::ZERO, bytes)
            .map_err(|error| error.to_string())
    };
    let file = StateFile::new(Path::new(&copy(&scratch, release, name)), |warning| panic!("{warning}"));
    let node = file.expect("a state file").restore(start).expect("it is readable").expect("a snapshot");

    let saved = fs::read(sample(release, name)).expect("a sample");
    let saved = Snapshot::open(&saved).expect("a snapshot");
    assert_eq!(Some(node.local().epoch()), saved.origin.epoch.next());
    assert!(saved.records().any(|record| matches!(record, Record::Claim(claim) if claim.name == "bob")));

    let mut lines = Vec::new();
    for (key, value) in node.local().listed_registers() {
        lines.push(format!("tag {key}={}", value.escape_ascii()));
    }
    for channel in node.channels("") {
        lines.push(format!(
            "channel {}={} by {}",
            channel.name,
            channel.value.escape_ascii(),
            channel.writer
        ));
    }
    for member in node.missing() {
        let role = member.registers().find(|(key, _)| *key == "role").expect("a role").1;
        lines.push(format!("member {} with role={}", member.name(), role.escape_ascii()));
    }
    lines
}

#[test]
fn a_snapshot_of_0_1_has_tags_and_members() {
    assert_eq!(restore("81cf4bb", "alice.state"), ["tag role=db", "member bob with role=web"]);
}

#[test]
fn a_snapshot_of_0_5_keeps_a_tag_that_begins_with_state() {
    assert_eq!(
        restore("56150805", "alice.state"),
        ["tag role=db", "tag state/x=tag", "channel x=tag by alice", "member bob with role=web"]
    );
}

#[test]
fn the_channels_in_a_snapshot_of_0_6_do_not_become_tags() {
    assert_eq!(
        restore("8a46cbec", "alice.state"),
        [
            "tag role=db",
            "channel mode=read-only by alice",
            "channel owner=bob by bob",
            "member bob with role=web"
        ]
    );
}

#[test]
fn a_snapshot_of_0_10_keeps_channels_and_tags_apart() {
    assert_eq!(
        restore("69c509ff", "alice.state"),
        [
            "tag role=db",
            "tag state/x=tag",
            "channel mode=read-only by alice",
            "channel owner=bob by bob",
            "channel x=tag by alice",
            "member bob with role=web",
        ]
    );
}

#[test]
fn a_snapshot_of_an_application_keeps_values_that_are_not_text() {
    assert_eq!(
        restore("69c509ff", "library.state"),
        [
            r"tag shard=\x00\xff",
            r"channel limits=\x01\xfe by alice",
            "channel owner=bob by bob",
            "member bob with role=web",
        ]
    );
}

#[test]
fn keys_have_the_same_fingerprints_under_their_suites() {
    for (release, name, suite, fingerprint) in [
        ("81cf4bb", "cluster.key", "hmac-sha256", "15c5cdc56e16dab1"),
        ("81cf4bb", "aes.key", "aes-256-gcm", "245f8d2842047e3a"),
        ("81cf4bb", "chacha.key", "chacha20-poly1305", "644cf91e8453d805"),
        ("69c509ff", "cluster.key", "hmac-sha256", "ed56779c3fc34591"),
        ("69c509ff", "aes.key", "aes-256-gcm", "8e2ab1438d944b1c"),
        ("69c509ff", "chacha.key", "chacha20-poly1305", "d3e2856e43d58010"),
    ] {
        let file = sample(release, name);
        let mut key = Key::from_file(&file).expect("a key");
        if suite == "hmac-sha256" {
            // These files name no suite. The upgrade step writes it before them.
            assert_eq!(key.suite().as_str(), "aes-256-gcm");
            key = format!("{suite}:{}", fs::read_to_string(&file).expect("a sample")).parse().expect("a key");
        }
        assert_eq!((key.suite().as_str(), &*key.fingerprint().to_string()), (suite, fingerprint));
        Swim::run(["config", "--check", "--key-file", &file]).success();
    }
}

#[test]
fn keys_that_commands_have_changed_are_in_force() {
    for release in ["4af54013", "69c509ff"] {
        let scratch = Scratch::new();
        copy(&scratch, release, "state.keys");
        let options = ["--key-file", &sample("81cf4bb", "aes.key"), "--state", &scratch.path("state")];
        let mut alice = Swim::node_with("alice", "", &options);
        alice.addr();
        let listed = alice.command("keys list --json").success().json();
        assert_eq!(listed["keys"], json!({"644cf91e8453d805": 1, "245f8d2842047e3a": 1}), "{release}");
        assert_eq!(listed["seals"], "644cf91e8453d805", "{release}");
    }
}

#[test]
fn an_installed_key_without_a_suite_keeps_the_suite_that_it_had() {
    let scratch = Scratch::new();
    let digits = fs::read_to_string(sample("81cf4bb", "cluster.key")).expect("a sample");
    let head = "# Keys that commands changed. The node reads this when it starts.\nsettings 245f8d2842047e3a";
    scratch.file("state.keys", &format!("{head}\nring 15c5cdc56e16dab1 245f8d2842047e3a\nkey {digits}"));
    let options = ["--key-file", &sample("81cf4bb", "aes.key"), "--state", &scratch.path("state")];
    let mut alice = Swim::node_with("alice", "", &options);
    alice.addr();
    assert_eq!(alice.command("keys list --json").success().json()["seals"], "15c5cdc56e16dab1");
}

#[test]
fn identities_bans_and_operator_keys_still_fit_together() {
    for (release, operator, times) in [
        (
            "4af54013",
            "a30151ac15b8c51da64f279ca2cfdeb03af74b39fc4913ef05b62c8e289fc8da",
            [1_799_522_801_171, 1_799_522_801_186, 1_799_522_801_210],
        ),
        (
            "69c509ff",
            "c582c5388e5bb0cb93e361a7679e4d4f36687b2ce089ecc7dbd8a092cb943383",
            [1_799_522_801_253, 1_799_522_801_268, 1_799_522_801_283],
        ),
    ] {
        let key = fs::read_to_string(sample(release, "operator.key")).expect("a sample");
        let key: OperatorKey = key.parse().expect("an operator's key");
        let identity = Identity::from_file(sample(release, "alice.id")).expect("an identity");
        let ban = Ban::from_file(sample(release, "bob.ban")).expect("a ban");
        assert_eq!([key.operator(), identity.operator()].map(|it| it.to_string()), [operator; 2]);
        assert_eq!([key.created(), identity.issued(), ban.at()], times);
        assert_eq!([identity.name().as_str(), ban.name().as_str()], ["alice", "bob"]);

        // Only a member with an identity verifies the signature of a ban.
        let mut keyring = Keyring::from(Key::from_bytes([7; 32]));
        keyring.set_identity(identity.into(), true).expect("it has a key");
        assert_eq!(keyring.ban(&ban), BanOutcome::ShutOut, "{release}");
    }
}

/// Returns the settings in a file or in the output of `swim config --show`, without comments and defaults.
fn settings<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let given = lines.filter(|line| !line.starts_with('#') && !line.ends_with("# default"));
    let values = given.map(|line| line.split(" # ").next().unwrap_or(line).trim_end());
    let mut values: Vec<_> = values.map(|line| line.replace("{ role =", "{ \"role\" =")).collect();
    values.sort();
    values
}

#[test]
fn each_setting_of_a_file_is_in_force() {
    for (release, count, names) in
        [("81cf4bb", 38, ["registers", "peers"]), ("69c509ff", 59, ["set", "join"])]
    {
        let file = sample(release, "swim.toml");
        let shown = Swim::run(["config", "--show", &file]).success();
        assert_eq!(shown.stderr, "");
        let shown = settings(shown.lines.iter().map(String::as_str));
        assert_eq!(shown, settings(fs::read_to_string(&file).expect("a sample").lines()));
        assert_eq!(shown.len(), count);
        let [tags, seeds] = names;
        assert!(shown.contains(&format!(r#"{tags} = {{ "role" = "web" }}"#)), "{shown:?}");
        assert!(
            shown.contains(&format!(r#"{seeds} = ["10.0.0.6:7946", "db-1.example.org:7946"]"#)),
            "{shown:?}"
        );
    }
}

#[test]
fn tags_that_commands_have_changed_are_in_force() {
    for release in ["e95c3cb8", "69c509ff"] {
        let scratch = Scratch::new();
        copy(&scratch, release, "state.tags");
        let options = format!("--plain --set role=db --set rack=7 --state {}", scratch.path("state"));
        let mut alice = Swim::node("alice", &options);
        alice.addr();
        let listed = alice.command("members --json").success().json();
        assert_eq!(listed["members"][0]["tags"], json!({"color": "blue", "role": "web"}), "{release}");
    }
}

#[test]
fn a_survivor_is_ready_without_its_seeds() {
    for release in ["9a035194", "69c509ff"] {
        let scratch = Scratch::new();
        copy(&scratch, release, "state.survivor");
        let options = format!("--plain --http 0 --join {} --state {}", free_addr(), scratch.path("state"));
        let mut alice = Swim::node("alice", &options);
        alice.wait_for("join_failed", |_| true);
        assert_eq!(get(site(&mut alice), "/ready"), (200, "the only member left\n".into()), "{release}");
    }
}

/// Without its file, a voter would begin at the time of day in microseconds.
#[test]
fn a_voter_continues_after_the_last_token_that_it_granted() {
    let voters = [("8a46cbec", 1_799_522_801_946_086_u64), ("69c509ff", 1_799_522_801_905_496)];
    let started = voters.map(|(release, last)| {
        let scratch = Scratch::new();
        copy(&scratch, release, "state.voter");
        (Swim::node("alice", &format!("{ALONE} --state {}", scratch.path("state"))), last, scratch)
    });
    for (mut alice, last, _scratch) in started {
        alice.addr();
        let printed = lock(&alice, "", "echo $SWIM_LOCK_TOKEN").end().success();
        let token: u64 = printed.lines[0].parse().expect("a token");
        assert!(last < token && token < last + 3_000_000, "{token} does not continue after {last}");
    }
}
