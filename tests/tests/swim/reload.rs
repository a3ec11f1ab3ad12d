//! SIGHUP: changing the settings of a running node.

use rustix::process::Signal;
use serde_json::json;

use crate::dns::Dns;
use crate::process::{Swim, eventually, free_addr};
use crate::scratch::Scratch;

fn start(scratch: &Scratch, content: &str) -> Swim {
    let mut node = scratch.start(content);
    node.addr();
    node
}

const BASE: &str = "name = 'alice'\nbind = '127.0.0.1:0'\nplain = true\n";

/// Registers are read again and gossiped.
#[test]
fn registers_and_numbers_change_at_once_and_addresses_with_a_restart() {
    let scratch = Scratch::new();
    let mut alice = start(&scratch, &format!("{BASE}registers = {{ role = 'web', old = '1' }}"));
    let mut bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    bob.wait_for("updated", |event| event["key"] == "old");
    let reported = scratch.reload(
        &mut alice,
        "name = 'alice'\nbind = '127.0.0.1:9'\nplain = true\nprobe_interval = '2s'\n\
         registers = { role = 'db' }\ncluster = 'other'",
    );
    assert_eq!(
        reported["changed"],
        json!([
            "registers is { \"role\" = \"db\" }, was { \"old\" = \"1\", \"role\" = \"web\" }",
            "probe_interval is \"2s\", was \"1s\"",
        ])
    );
    assert_eq!(reported["needs_restart"], json!(["cluster", "bind"]));
    bob.wait_for("updated", |event| event["key"] == "role" && event["value"] == "db");
    bob.wait_for("updated", |event| event["key"] == "old" && event["value"].is_null());
    let reported =
        scratch.reload(&mut alice, &format!("{BASE}probe_interval = '2s'\nregisters = {{ role = 'db' }}"));
    assert_eq!((&reported["changed"], &reported["needs_restart"]), (&json!([]), &json!([])));
}

/// A host stays out of service if a later reload changes something else.
#[test]
fn registers_that_commands_set_survive_a_reload() {
    let scratch = Scratch::new();
    let mut alice = start(&scratch, &format!("{BASE}set = {{ role = 'web', zone = 'a' }}"));
    alice.output("set drain=yes role=db");
    let reported = scratch.reload(&mut alice, &format!("{BASE}set = {{ role = 'web', zone = 'b' }}"));
    assert_eq!(reported["changed"].as_array().map(Vec::len), Some(1), "{reported}");
    let tags = alice.output("members");
    assert!(tags.contains("\tdrain=yes,role=db,zone=b\t"), "{tags}");
}

/// For example when it takes over the port of an agent of Serf.
#[test]
fn a_reload_can_change_the_address_for_commands() {
    let scratch = Scratch::new();
    let (socket, token) = (scratch.path("alice.sock"), scratch.file("token", "s3cret\n"));
    let base = format!("{BASE}rpc = '{socket}'\n");
    let mut alice = start(&scratch, &base);
    let port = free_addr();
    let moved = format!("{BASE}rpc = '{port}'\nrpc_auth_file = '{token}'\n");
    let members = |place: &str, token: &str| {
        Swim::run_in(&[("SWIM_RPC_AUTH", token)], ["members", "--rpc", place]).code()
    };
    assert_eq!(members(&socket, ""), Some(0));
    let reported = scratch.reload(&mut alice, &moved);
    assert_eq!(
        reported["changed"],
        json!([
            format!("rpc is \"{port}\", was \"unix:{socket}\""),
            format!("rpc_auth_file is \"{token}\", was not set")
        ])
    );
    assert_eq!(reported["needs_restart"], json!([]));
    let port = port.to_string();
    assert_eq!(
        [members(&port, "s3cret"), members(&port, ""), members(&socket, "")],
        [Some(0), Some(1), Some(1)]
    );
    let reported = scratch.reload(&mut alice, &format!("{BASE}rpc = '0.0.0.0:0'\n"));
    assert!(reported["reason"].as_str().is_some_and(|why| why.contains("set rpc_auth_file")), "{reported}");
    assert_eq!(members(&port, "s3cret"), Some(0));
    scratch.reload(&mut alice, &base);
    assert_eq!([members(&socket, ""), members(&port, "s3cret")], [Some(0), Some(1)]);
}

#[test]
fn a_reload_with_invalid_settings_changes_nothing() {
    let scratch = Scratch::new();
    let mut node = start(&scratch, BASE);
    let mistake = format!("{BASE}registers = {{ role = 'web' }}\nprobe_interval = '0s'");
    let why = format!("{}:5: probe_interval must be at least 1ms", scratch.path("swim.toml"));
    assert_eq!(scratch.reload(&mut node, &mistake)["reason"], why);
    for (content, why) in [
        ("bind = '127.0.0.1:0'", "missing key. "),
        (&*format!("{BASE}state = '/dev/null/state'"), "cannot write the state to /dev/null/state: "),
    ] {
        let reported = scratch.reload(&mut node, content);
        assert!(reported["reason"].as_str().is_some_and(|reason| reason.starts_with(why)), "{reported}");
    }
    let ended = node.leave().success();
    assert!(!ended.events().iter().any(|event| event["event"] == "updated"));
}

#[test]
fn a_key_is_replaced_while_two_nodes_run() {
    let scratch = Scratch::new();
    let [old, new] = ["old", "new"].map(|name| {
        scratch.key(name);
        scratch.path(name)
    });
    let settings = |keys: &str| format!("name = 'alice'\nbind = '127.0.0.1:0'\nkey_file = [{keys}]\n");
    let mut alice = start(&scratch, &settings(&format!("'{old}'")));
    let reported = scratch.reload(&mut alice, &settings(&format!("'{new}', '{old}'")));
    assert_eq!(reported["changed"].as_array().map(Vec::len), Some(1), "{reported}");
    // A node with only the old key cannot decrypt alice's frames any more; one with both keys can.
    let mut bob = Swim::node("bob", &format!("--key-file {old} --key-file {new} --join {}", alice.addr()));
    bob.wait_for_member("joined", "alice");
    alice.wait_for_member("joined", "bob");
    let reported = scratch.reload(&mut alice, &settings(&format!("'{new}'")));
    assert_eq!(reported["changed"].as_array().map(Vec::len), Some(1), "{reported}");
    alice.wait_for("key_mismatch", |event| event["name"] == "bob");
}

#[test]
fn a_changed_key_file_is_detected() {
    let scratch = Scratch::new();
    let key = scratch.path("key");
    Swim::run(["keygen", &key]);
    let settings = format!("name = 'alice'\nbind = '127.0.0.1:0'\nkey_file = '{key}'\n");
    let mut alice = start(&scratch, &settings);
    std::fs::remove_file(&key).expect("the key");
    Swim::run(["keygen", &key]);
    let reported = scratch.reload(&mut alice, &settings);
    assert_eq!(reported["changed"], json!(["the keys in their files"]));
    let mut bob = Swim::node("bob", &format!("--key-file {key} --join {}", alice.addr()));
    bob.wait_for_member("joined", "alice");
}

/// `discover` and `dns` are read again, and the names are looked up at once.
#[test]
fn new_service_names_and_name_servers_are_used() {
    let (scratch, first, second) = (Scratch::new(), Dns::start(), Dns::start());
    let mut bob = Swim::node("bob", "--plain");
    let mut carol = Swim::node("carol", "--plain");
    first.hosts("bob.example.org", &["127.0.0.1"]);
    second.hosts("carol.example.org", &["127.0.0.1"]);
    let content = |dns: &Dns, name: &str, port: u16| {
        format!("{BASE}dns = '{}'\ndiscover = '{name}.example.org:{port}'", dns.addr)
    };
    let mut alice = start(&scratch, &format!("{BASE}dns = '{}'", first.addr));
    let reported = scratch.reload(&mut alice, &content(&first, "bob", bob.addr().port()));
    assert_eq!(reported["changed"].as_array().map(Vec::len), Some(1), "{reported}");
    alice.wait_for_member("joined", "bob");
    let reported = scratch.reload(&mut alice, &content(&second, "carol", carol.addr().port()));
    assert_eq!(reported["changed"].as_array().map(Vec::len), Some(2), "{reported}");
    alice.wait_for_member("joined", "carol");
    assert_eq!(reported["needs_restart"], json!([]));
}

/// A misspelled name is reported at the reload, not when the node needs it.
#[test]
fn unknown_new_names_are_reported_also_by_a_node_with_members() {
    let (scratch, dns) = (Scratch::new(), Dns::start());
    let mut bob = Swim::node("bob", "--plain");
    let known = format!("{BASE}dns = '{}'\npeers = ['{}'", dns.addr, bob.addr());
    let mut alice = start(&scratch, &format!("{known}]"));
    alice.wait_for_member("joined", "bob");
    let new = format!("{known}, 'b.example.org:7946']\ndiscover = 'tasks.wbe'");
    scratch.reload(&mut alice, &new);
    for name in ["b.example.org:7946", "tasks.wbe"] {
        let reported = alice.wait_for_member("not_found", name);
        assert_eq!(
            (&reported["reason"], &reported["retry_in"]),
            (&"the name does not exist".into(), &1.0.into())
        );
    }
}

/// The node keeps its sockets until it restarts, so these decide which peers it can reach.
#[test]
fn new_peers_are_checked_against_the_current_sockets() {
    let scratch = Scratch::new();
    let mut alice = start(&scratch, BASE);
    let unix = "name = 'alice'\nbind = 'unix:@alice'\nplain = true\npeers = ['unix:@bob']";
    let reported = scratch.reload(&mut alice, unix);
    let why = "cannot join unix:@bob, because bind is an IP address; use HOST:PORT. The new \
               value of bind applies only after a restart";
    assert_eq!((&reported["event"], &reported["reason"]), (&json!("reload_refused"), &json!(why)));
    let mut bob = Swim::node("bob", "--plain");
    let mixed = format!("name = 'alice'\nbind = 'unix:@alice'\nplain = true\npeers = ['{}']", bob.addr());
    let reported = scratch.reload(&mut alice, &mixed);
    assert_eq!(reported["needs_restart"], json!(["bind"]), "{reported}");
    alice.wait_for_member("joined", "bob");
}

#[test]
fn a_reload_and_its_errors_are_reported_in_one_line() {
    let scratch = Scratch::new();
    let file = scratch.file("swim.toml", BASE);
    let mut node = Swim::start(["run", "--config", &file]);
    node.wait_for_text("listening");
    let mistake =
        format!("the node keeps its settings: {file}:4: unknown setting presett; did you mean preset?");
    for (more, begins, ends) in [
        ("presett = 'lan'", "not reloaded", &*mistake),
        (
            "gossip_fanout = 5\nadvertise = '127.0.0.1:1'",
            "reloaded",
            "gossip_fanout is 5, was 3; restart to change advertise",
        ),
    ] {
        scratch.file("swim.toml", &format!("{BASE}{more}"));
        node.signal(Signal::HUP);
        let line = node.wait_for_text(begins);
        assert!(line.ends_with(ends), "{line}");
    }
}

#[test]
fn a_refused_reload_is_a_trouble_until_one_succeeds_and_the_node_runs_on() {
    let scratch = Scratch::new();
    let socket = scratch.path("alice.sock");
    let valid = format!("{BASE}rpc = '{socket}'\n");
    let mut alice = start(&scratch, &valid);
    let check = || Swim::run(["check", "--json", "--rpc", &socket]);
    scratch.reload(&mut alice, &format!("{valid}bans = ['/no/such/secret']"));
    let refused = check();
    let report = &refused.events()[0];
    assert_eq!((refused.code(), &report["findings"][0]["kind"]), (Some(1), &json!("reload")));
    assert!(report["answered"] == 1 && !report.to_string().contains("secret"), "{report}");
    scratch.reload(&mut alice, &valid);
    check().success();
}

fn tags(node: &Swim) -> serde_json::Value {
    node.command("members --json").success().json()["members"][0]["tags"].clone()
}

#[test]
fn a_tag_from_a_command_does_not_return_after_the_settings_have_replaced_it() {
    let scratch = Scratch::new();
    let with_role =
        |role: &str| format!("{BASE}state = '{}'\nset = {{ role = '{role}' }}", scratch.path("state"));
    let mut alice = start(&scratch, &with_role("web"));
    alice.output("set role=canary drain=yes");
    for role in ["db", "web"] {
        scratch.reload(&mut alice, &with_role(role));
    }
    alice.crash();
    assert_eq!(tags(&start(&scratch, &with_role("web"))), json!({"drain": "yes", "role": "web"}));
}

#[test]
fn a_tag_can_replace_the_check_of_a_service_and_a_removed_check_leaves_no_tag() {
    let scratch = Scratch::new();
    let base = format!("{BASE}state = '{}'\n", scratch.path("state"));
    let checked = |name: &str| format!("[[service]]\nname = '{name}'\nport = 80\ncheck = 'true'\n");
    let mut alice = start(&scratch, &base);
    alice.output("set service/db=5432");
    scratch.reload(&mut alice, &format!("{base}{}{}", checked("web"), checked("db")));
    assert!(eventually(|| tags(&alice) == json!({"service/db": "80", "service/web": "80"})));
    let replaced = format!("{base}set = {{ 'service/web' = '80' }}");
    scratch.reload(&mut alice, &replaced);
    assert_eq!(tags(&alice), json!({"service/web": "80"}));
    alice.crash();
    assert_eq!(tags(&start(&scratch, &replaced)), json!({"service/web": "80"}));
}

#[test]
fn a_reload_with_too_many_tags_changes_none() {
    let scratch = Scratch::new();
    let mut alice = start(&scratch, &format!("{BASE}set = {{ role = 'web' }}"));
    let many: Vec<_> = (0..64).map(|number| format!("tag{number} = 'x'")).collect();
    let reported = scratch.reload(&mut alice, &format!("{BASE}set = {{ {} }}", many.join(", ")));
    assert_eq!((&reported["event"], tags(&alice)), (&json!("reload_refused"), json!({"role": "web"})));
}
