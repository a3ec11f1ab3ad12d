//! Member identities, bans and their settings.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use serde_json::Value;

use crate::handlers::{lines_until, pipe};
use crate::http::{get, object, site, troubles};
use crate::process::{Swim, eventually};
use crate::scratch::Scratch;

/// The files of one operator.
pub(crate) struct Operator {
    pub(crate) scratch: Scratch,
    pub(crate) key: String,
}

impl Operator {
    pub(crate) fn new() -> Self {
        let scratch = Scratch::new();
        let key = scratch.path("operator.key");
        Swim::run(["keygen", "--operator", &key]).success();
        scratch.key("cluster.key");
        Self { scratch, key }
    }

    /// Signs another identity of a member, and returns its file.
    pub(crate) fn identity(&self, member: &str, file: &str) -> String {
        let file = self.scratch.path(file);
        Swim::run(["keygen", "--member", member, "--signed-by", &self.key, &file]).success();
        file
    }

    /// Starts a member that requires identities.
    pub(crate) fn start(&self, name: &str, more: &str) -> Swim {
        self.start_as(name, &self.identity(name, &format!("{name}.id")), more)
    }

    /// [`Self::start`] with the identity in this file.
    fn start_as(&self, name: &str, identity: &str, more: &str) -> Swim {
        Swim::node(name, &format!("{} {more}", self.options(identity)))
    }

    fn options(&self, identity: &str) -> String {
        let key = self.scratch.path("cluster.key");
        format!("--key-file {key} --identity {identity} --identity-required")
    }

    /// Signs a ban of a member, and returns its file.
    fn sign_ban(&self, member: &str, file: &str) -> String {
        let file = self.scratch.path(file);
        Swim::run(["ban", member, "--signed-by", &self.key, &file]).success();
        file
    }

    /// Bans a member with a command to another one.
    pub(crate) fn ban(&self, member: &str, at: &Swim) {
        at.output(&format!("ban {}", self.sign_ban(member, "ban")));
    }

    /// Starts a node that must refuse to run, and returns its error.
    fn refused(&self, name: &str, more: &str) -> String {
        let key = self.scratch.path("cluster.key");
        let args = format!("run --name {name} --bind 127.0.0.1:0 --key-file {key} {more}");
        Swim::run(args.split_whitespace()).only_line()
    }
}

#[test]
fn an_operator_signs_an_identity_for_each_host() {
    let operator = Operator::new();
    let file = operator.identity("db 1", "db-1.id");
    for secret in [&file, &operator.key] {
        let mode = fs::metadata(secret).expect("a file").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        let again = Swim::run(["keygen", "--operator", secret]).only_line();
        assert!(again.contains("exists and was not overwritten"), "{again}");
    }
    let text = fs::read_to_string(&file).expect("a file");
    assert!(text.starts_with("swim identity\nname = db 1\n"), "{text}");
    let printed = Swim::run(["keygen", "--member", "db 1", "--signed-by", &operator.key]);
    assert_eq!(printed.lines[..2], ["swim identity", "name = db 1"]);
}

#[test]
fn a_ban_names_the_channels_that_the_stolen_host_has_written() {
    let operator = Operator::new();
    let members = ["db-1", "db-3"]
        .map(|name| (name, operator.options(&operator.identity(name, &format!("{name}.id")))));
    let [mut one, stolen] = Swim::cluster(members.each_ref().map(|(name, more)| (*name, &**more)));
    one.output("state set flag/own on");
    stolen.output("state set flag/stolen on");
    one.wait_for("state", |event| event["by"] == "db-3");
    let banned = one.command(&format!("ban {} --json", operator.sign_ban("db-3", "ban"))).success();
    assert!(banned.stderr.contains("has written stay in force: flag/stolen. "), "{}", banned.stderr);
    assert_eq!(banned.json()["channels"], serde_json::json!(["flag/stolen"]));
}

#[test]
fn an_operator_signs_nothing_invalid() {
    let operator = Operator::new();
    let (own, file) = (operator.identity("db-1", "db-1.id"), operator.scratch.path("new.id"));
    let key = operator.scratch.path("cluster.key");
    // The time in the operator's key is in the future.
    let text = fs::read_to_string(&operator.key).expect("a file");
    let early =
        text.lines().map(|line| if line.starts_with("created") { "created = 4102444800000" } else { line });
    let early = operator.scratch.file("early.key", &early.collect::<Vec<_>>().join("\r\n"));
    for (member, signed_by, why) in [
        ("db\n1", &operator.key, "a name cannot contain control characters"),
        ("", &operator.key, "name"),
        ("db-2", &own, ": this is the identity of a member"),
        ("db-2", &key, ": it contains the key of the cluster"),
        ("db-2", &file, "no such file"),
        ("db-2", &early, "but the operator's key was created at 2100-01-01T00:00:00Z; set the clock"),
    ] {
        let refused = Swim::run(["keygen", "--member", member, "--signed-by", signed_by, &file]);
        let lines: Vec<_> = refused
            .stderr
            .lines()
            .filter(|line| !line.starts_with("warning: other users can read"))
            .collect();
        assert!(
            refused.code() != Some(0) && lines.len() == 1 && lines[0].contains(why),
            "{}",
            refused.stderr
        );
    }
    for args in [
        &["--member", "db-2"][..],
        &["--signed-by", "x"],
        &["--operator", "--member", "db-2", "--signed-by", "x"],
    ] {
        let refused = Swim::run([&["keygen"], args].concat());
        assert_eq!((refused.code(), refused.stderr.lines().count()), (Some(2), 1), "{}", refused.stderr);
    }
}

#[test]
fn an_invalid_identity_is_refused_with_the_reason_and_without_a_secret() {
    let operator = Operator::new();
    let own = operator.identity("db-1", "db-1.id");
    let text = fs::read_to_string(&own).expect("a file");
    let secret = text.lines().find_map(|line| line.strip_prefix("secret = ")).expect("a secret");
    let renamed = operator.scratch.file("renamed.id", &text.replace("db-1", "db-2"));
    let cut = operator.scratch.file("cut.id", &text[..text.len() - 9]);
    for file in [&renamed, &cut] {
        fs::set_permissions(file, fs::Permissions::from_mode(0o600)).expect("it is ours");
    }
    let cluster_key = operator.scratch.path("cluster.key");
    for (name, more, why) in [
        (
            "db-2",
            format!("--identity {own}"),
            "is the identity of db-1, but this node is db-2; use the identity of db-2",
        ),
        ("db-2", format!("--identity {renamed}"), "a line was changed: the operator signed something else"),
        ("db-1", format!("--identity {cut}"), "the line `secret = …` is missing or damaged"),
        (
            "db-1",
            format!("--identity {}", operator.key),
            "this is the key of an operator, which belongs on no host",
        ),
        (
            "db-1",
            format!("--identity {cluster_key}"),
            "it contains the key of the cluster, which belongs in key_file",
        ),
        ("db-1", "--identity /nonexistent.id".into(), "no such file"),
        ("db-1", format!("--identity {secret}"), "this is the content of a file, not its name"),
        ("db-1", "--identity-required".into(), "identity_required needs an identity for this node"),
    ] {
        let refused = operator.refused(name, &more);
        assert!(refused.contains(why) && !refused.contains(&secret[..32]), "{refused}");
    }
    let plain = format!("run --name db-1 --bind 127.0.0.1:0 --plain --identity {own}");
    let refused = Swim::run(plain.split(' ')).only_line();
    assert!(refused.contains("identity also needs the key of the cluster"), "{refused}");
    let inside = [("SWIM_IDENTITY_FILE", &*own)];
    let refused = Swim::run_in(&inside, ["run", "--plain"]).only_line();
    assert!(refused.contains("SWIM_IDENTITY_FILE: this is the content of a file"), "{refused}");
}

#[test]
fn a_readable_identity_and_one_from_the_future_cause_warnings() {
    let operator = Operator::new();
    let own = operator.identity("db-1", "db-1.id");
    fs::set_permissions(&own, fs::Permissions::from_mode(0o644)).expect("it is ours");
    let key = operator.scratch.path("cluster.key");
    let checked = Swim::run(["config", "--check", "--name", "db-1", "--key-file", &key, "--identity", &own]);
    let reported = format!("other users can read the identity in {own}. To prevent this: chmod 600 {own}");
    assert!(checked.code() == Some(0) && checked.stderr.contains(&reported), "{}", checked.stderr);
}

#[test]
fn a_reload_can_require_identities_but_not_change_the_nodes_own() {
    let operator = Operator::new();
    let own = operator.identity("db-1", "db-1.id");
    let key = operator.scratch.path("cluster.key");
    let settings = |more: &str| {
        format!("name = 'db-1'\nbind = '127.0.0.1:0'\nkey_file = {key:?}\nidentity = {own:?}\n{more}")
    };
    let mut node = operator.scratch.start(&settings(""));
    node.place();
    let reloaded = operator.scratch.reload(&mut node, &settings("identity_required = true"));
    assert_eq!(reloaded["changed"][0], "identity_required is true, was false");
    assert_eq!(reloaded["needs_restart"].as_array().map(Vec::len), Some(0), "{reloaded}");

    fs::remove_file(&own).expect("it is there");
    operator.identity("db-1", "db-1.id");
    let reloaded = operator.scratch.reload(&mut node, &settings("identity_required = true"));
    assert_eq!(reloaded["needs_restart"][0], "identity");
}

#[test]
fn a_reload_that_removes_the_identity_ends_the_requirement_and_one_that_adds_it_does_not_begin_it() {
    let operator = Operator::new();
    let (own, key) = (operator.identity("db-1", "db-1.id"), operator.scratch.path("cluster.key"));
    let without = format!("name = 'db-1'\nbind = '127.0.0.1:0'\nkey_file = {key:?}\n");
    let with = format!("{without}identity = {own:?}\nidentity_required = true");
    let mut node = operator.scratch.start(&with);
    node.place();
    let reloaded = operator.scratch.reload(&mut node, &without);
    assert_eq!(reloaded["needs_restart"], serde_json::json!(["identity"]));
    assert_eq!(node.command("members --json").json()["members"][0]["identity"], "optional");

    let mut node = operator.scratch.start(&without);
    node.place();
    let reloaded = operator.scratch.reload(&mut node, &with);
    assert_eq!(reloaded["changed"], serde_json::json!([]));
    assert_eq!(reloaded["needs_restart"], serde_json::json!(["identity", "identity_required"]));
}

const NAMES: [&str; 5] = ["db-1", "db-2", "db-3", "db-4", "db-5"];

#[test]
fn a_stolen_host_is_banned_by_one_command_and_returns_with_a_new_identity() {
    let operator = Operator::new();
    let members = NAMES.map(|name| (name, operator.options(&operator.identity(name, &format!("{name}.id")))));
    let [mut one, two, stolen, four, five] =
        Swim::cluster(members.each_ref().map(|(name, more)| (*name, &**more)));
    let join = format!("--join {}", one.addr());
    // Whether a member requires identities may become known after its name.
    for node in [&one, &five] {
        let is_required = |line: &String| line.ends_with("\trequired");
        assert!(eventually(|| node.command("members").lines.iter().all(is_required)));
    }

    let ban = operator.sign_ban("db-3", "db-3.ban");
    let given = five.command(&format!("ban {ban}")).success();
    assert_eq!(given.stderr, "");
    assert_eq!(given.lines, ["db-3 is banned, everywhere after about a second"]);
    let mut others = [one, two, four, five];
    // Calls between the other members continue.
    for _ in 0..3 {
        let asked = others[0].command("reachability --json").json();
        let silent = asked["silent"].as_array().expect("a list");
        assert!(asked["answered"].as_u64() >= Some(4) && silent.iter().all(|name| name == "db-3"), "{asked}");
    }
    for node in &mut others {
        node.wait_for_member("banned", "db-3");
        node.wait_for_member("failed", "db-3");
    }
    let ended = stolen.end();
    let remedy =
        "an operator has banned db-3. To return, it needs a new identity, see `swim keygen --member`";
    assert!(ended.refused(1).ends_with(remedy), "{}", ended.stderr);
    assert_eq!(others[0].command(&format!("ban {ban}")).lines, ["db-3 was already banned"]);
    // A ban is not reported as trouble.
    others[0].output("check");

    let mut rebuilt = operator.start_as("db-3", &operator.identity("db-3", "new.id"), &join);
    for name in NAMES.iter().filter(|name| **name != "db-3") {
        rebuilt.wait_for_member("joined", name);
    }
    for node in &mut others {
        node.wait_for_next("joined", "db-3");
    }
}

#[test]
fn an_invalid_ban_is_refused_with_advice() {
    let (operator, other) = (Operator::new(), Operator::new());
    let early = operator.sign_ban("db-2", "early.ban");
    let mut one = operator.start("db-1", "");
    let _two = operator.start("db-2", &format!("--join {}", one.addr()));
    one.wait_for_member("joined", "db-2");
    let foreign = other.sign_ban("db-2", "db-2.ban");
    let identity = operator.scratch.path("db-1.id");
    for (file, why) in [
        (&early, "this ban of "),
        (&foreign, "the ban is not signed by the operator of this cluster"),
        (&identity, ": this is the identity of a member"),
        (&operator.key, ": this is the key of an operator"),
        (&"db-2".into(), "cannot read the ban in db-2: no such file"),
    ] {
        let refused = one.command(&format!("ban {file}")).only_line();
        assert!(refused.contains(why), "{refused}");
    }

    let [plain] = Swim::cluster([("plain", "--plain")]);
    let refused = plain.command(&format!("ban {foreign}")).only_line();
    assert!(refused.contains("this node has no identity"), "{refused}");
}

#[test]
fn a_node_with_an_identity_of_another_operator_reports_why_it_cannot_join() {
    let (operator, other) = (Operator::new(), Operator::new());
    let mut first = operator.start("db-1", "");
    let foreign = other.identity("db-2", "db-2.id");
    let mut second = operator.start_as("db-2", &foreign, &format!("--join {}", first.addr()));
    second.wait_for("join_failed", |event| event["cause"] == "other_operator");
}

#[test]
fn a_node_without_an_identity_reports_that_others_require_one() {
    let operator = Operator::new();
    let mut alice = operator.start("alice", "");
    let key = operator.scratch.path("cluster.key");
    let mut bob = Swim::node("bob", &format!("--key-file {key} --http 0 --join {}", alice.addr()));
    let addr = site(&mut bob);
    bob.wait_for("join_failed", |event| event["reason"] == "no_identity");
    assert!(troubles(addr).contains(&"identity bob".into()));
    let why = get(addr, "/ready").1;
    assert!(why.contains("it requires an identity, and this node has none"), "{why}");
}

#[test]
fn a_ban_fails_with_the_members_that_need_no_identity_and_runs_a_handler() {
    let operator = Operator::new();
    let identity = operator.identity("db-1", "db-1.id");
    let [key, reported, ban, state] =
        ["cluster.key", "told", "db-3.ban", "state"].map(|name| operator.scratch.path(name));
    let own = format!("--key-file {key} --identity {identity} --state {state}");
    let on = format!("member-banned=echo $SERF_EVENT >> {reported}; cat >> {reported}");
    let mut one = Swim::node_with("db-1", &own, &["--on", &on]);
    let join = format!("--key-file {key} --join {}", one.addr());
    let third = operator.identity("db-3", "db-3.id");
    let mut two = Swim::node("db-2", &join);
    let mut three = Swim::node("db-3", &format!("{join} --identity {third}"));
    one.wait_for_member("joined", "db-3");
    one.wait_for_member("joined", "db-2");
    two.place();
    three.place();
    for (member, warnings) in [("db-3", 1), ("db3", 2)] {
        let _ = fs::remove_file(&ban);
        operator.sign_ban(member, "db-3.ban");
        let given = one.command(&format!("ban {ban} --json"));
        given.refused(1);
        assert_eq!(given.stderr.lines().count(), warnings, "{}", given.stderr);
        assert!(given.stderr.contains("communicate with db-1, db-2 as a member without"), "{}", given.stderr);
        let given = given.json();
        assert_eq!((&given["member"], &given["known"]), (&member.into(), &false.into()));
    }
    let is_reported = || {
        fs::read_to_string(&reported)
            .is_ok_and(|reported| reported.starts_with("member-banned\ndb-3\t127.0.0.1\t"))
    };
    assert!(eventually(is_reported));
}

#[test]
fn the_page_shows_no_failure_where_the_operator_expects_no_member() {
    let operator = Operator::new();
    let mut one = operator.start("db-1", "--http 0");
    let (addr, join) = (site(&mut one), format!("--join {}", one.addr()));
    let [_stolen, scrapped] = ["db-2", "db-3"].map(|name| {
        let node = operator.start(name, &join);
        one.wait_for_member("joined", name);
        node
    });
    operator.ban("db-2", &one);
    scrapped.crash();
    one.wait_for_member("failed", "db-2");
    one.wait_for_member("failed", "db-3");
    let state = || object(addr, "/state");
    let before = state();
    let member = |state: &Value, name: &str| -> Value {
        let members = state["members"].as_array().expect("members");
        members.iter().find(|member| member["name"] == name).expect("it is remembered").clone()
    };
    assert_eq!(member(&before, "db-2")["banned"], true);
    assert_eq!(member(&before, "db-3")["state"], "failed");

    one.output("force-leave db-3");
    assert!(eventually(|| member(&state(), "db-3")["state"] == "left"));
    assert_ne!(state()["version"], before["version"], "a page that is open learns of it");
}

#[test]
fn a_ban_survives_a_restart_of_all_members_without_a_state() {
    let operator = Operator::new();
    let mut one = operator.start("db-1", "--state off");
    let join = format!("--join {}", one.addr());
    let mut stolen = operator.start("db-3", &join);
    one.wait_for_member("joined", "db-3");
    stolen.wait_for_member("joined", "db-1");
    let file = operator.scratch.path("db-3.ban");
    // With a node in the command, the ban is signed and sent to the cluster in one step.
    let banned = one.command(&format!("ban db-3 --signed-by {} {file}", operator.key)).success();
    assert!(banned.stderr.contains("this node has no state file"), "{}", banned.stderr);
    let ended = stolen.end();
    assert_eq!(ended.code(), Some(1), "{}", ended.stderr);
    one.crash();
    let identity = |name: &str| operator.scratch.path(&format!("{name}.id"));
    let mut one = operator.start_as("db-1", &identity("db-1"), &format!("--bans {file}"));
    one.wait_for_member("banned", "db-3");
    let mut stolen = operator.start_as("db-3", &identity("db-3"), &format!("--join {}", one.addr()));
    stolen.wait_for("join_failed", |_| true);
}

#[test]
fn a_banned_node_with_a_state_exits_until_it_has_a_new_identity_which_the_old_ban_does_not_revoke() {
    let operator = Operator::new();
    let mut one = operator.start("db-1", "");
    let more = format!("--join {} --state {}", one.addr(), operator.scratch.path("state"));
    let mut stolen = operator.start("db-3", &more);
    one.wait_for_member("joined", "db-3");
    stolen.wait_for_member("joined", "db-1");
    operator.ban("db-3", &one);
    stolen.end().refused(1);
    let again = operator.start_as("db-3", &operator.scratch.path("db-3.id"), &more).end();
    assert!(again.refused(1).contains("an operator has banned db-3"), "{}", again.stderr);

    one.wait_for_member("failed", "db-3");
    let _rebuilt = operator.start_as("db-3", &operator.identity("db-3", "new.id"), &more);
    one.wait_for_next("joined", "db-3");
    let repeated = one.command(&format!("ban {}", operator.scratch.path("ban")));
    assert!(repeated.refused(1).contains("does not apply to the identity of db-3"), "{}", repeated.stderr);
}

#[test]
fn the_ban_of_a_failed_member_runs_a_handler_and_that_of_an_unknown_one_does_not() {
    let operator = Operator::new();
    let (pipe, lines) = pipe(&operator.scratch);
    let options = operator.options(&operator.identity("db-1", "db-1.id"));
    let mut one = Swim::node_with("db-1", &options, &["--on", &format!("member-banned=cat > {pipe}")]);
    let stolen = operator.start("db-3", &format!("--set role=db --join {}", one.addr()));
    one.wait_for("updated", |event| event["key"] == "role");
    stolen.crash();
    one.wait_for_member("failed", "db-3");
    one.output(&format!("ban {}", operator.sign_ban("db-9", "unknown.ban")));
    operator.ban("db-3", &one);
    assert_eq!(lines_until(&lines, "db-3\t127.0.0.1\tdb\trole=db").len(), 1);
}
