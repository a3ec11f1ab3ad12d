//! Discovery of members through DNS, with a real name server, and through a command.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::dns::{Dns, member};
use crate::handlers::pipe;
use crate::http::{get, site};
use crate::process::{Swim, TIMEOUT, eventually, free_addr, has, process_exists};
use crate::scratch::Scratch;

/// S08, S09: a service name without a port uses the port of this node, and the node's own address is skipped.
#[test]
fn the_addresses_of_a_service_name_are_tried_as_members() {
    tests::require::loopback_address(2);
    let dns = Dns::start();
    let (mut alice, port) = member();
    dns.hosts("tasks.web", &["127.0.0.1", "127.0.0.2"]);
    let found = format!("--plain --bind 127.0.0.2:{port} --discover tasks.web {}", dns.option());
    let mut bob = Swim::node("bob", &found);
    bob.wait_for("has_joined", |event| event["seed"] == format!("127.0.0.1:{port}"));
    alice.wait_for_member("joined", "bob");
    assert!(
        !bob.leave().events().iter().any(|event| event["event"] == "join_failed"),
        "it never calls itself"
    );
}

/// S08: a node that listens on all addresses advertises the one in DNS.
#[test]
fn a_node_that_listens_everywhere_advertises_its_own_address_among_the_answers() {
    let dns = Dns::start();
    let mut alice = Swim::node("alice", "--plain");
    dns.hosts("tasks.web", &["192.0.2.7", "127.0.0.1"]);
    let found =
        format!("--plain --bind 0.0.0.0:0 --discover tasks.web --join {} {}", alice.addr(), dns.option());
    let mut bob = Swim::node("bob", &found);
    let port = bob.addr().port();
    let joined = alice.wait_for_member("joined", "bob");
    assert_eq!(joined["addr"], format!("127.0.0.1:{port}"));
}

#[test]
fn srv_records_name_hosts_and_ports() {
    let dns = Dns::start();
    let (mut alice, port) = member();
    dns.srv("_swim._udp.example.org", &[("gone.example.org", 7), ("a.example.org", port)]);
    dns.hosts("a.example.org", &["127.0.0.1"]);
    let mut bob = Swim::node("bob", &format!("--plain --discover _swim._udp.example.org {}", dns.option()));
    bob.wait_for("has_joined", |event| event["seed"] == format!("127.0.0.1:{port}"));
    alice.wait_for_member("joined", "bob");
}

/// S07, S08: unknown names and names without other members are reported and looked up again.
#[test]
fn a_node_without_members_repeats_its_lookups_until_it_finds_one() {
    let dns = Dns::start();
    let (mut alice, port) = member();
    let names = format!("--plain --discover tasks.web:{port} --join b.example.org:{port} {}", dns.option());
    let mut bob = Swim::node("bob", &names);
    for name in [format!("tasks.web:{port}"), format!("b.example.org:{port}")] {
        let reported = bob.wait_for("not_found", |event| event["name"] == name);
        assert_eq!(
            (&reported["reason"], &reported["retry_in"]),
            (&"the name does not exist".into(), &1.0.into())
        );
        bob.wait_for("not_found", |event| event["name"] == name && event["retry_in"] == 2.0);
    }
    dns.hosts("tasks.web", &[]);
    bob.wait_for("not_found", |event| event["reason"] == "the name has no address");
    dns.hosts("b.example.org", &["127.0.0.1"]);
    bob.wait_for("has_joined", |_| true);
    alice.wait_for_member("joined", "bob");
}

#[test]
fn a_member_that_moves_is_found_under_its_name() {
    let dns = Dns::start();
    let (mut alice, port) = member();
    dns.hosts("a.example.org", &["127.0.0.9"]);
    let mut bob = Swim::node("bob", &format!("--plain --join a.example.org:{port} {}", dns.option()));
    bob.wait_for("join_failed", |event| event["seed"] == format!("127.0.0.9:{port}"));
    dns.hosts("a.example.org", &["127.0.0.1"]);
    bob.wait_for("has_joined", |event| event["seed"] == format!("127.0.0.1:{port}"));
    alice.wait_for_member("joined", "bob");
}

#[test]
fn the_name_in_advertise_is_resolved_again() {
    tests::require::loopback_address(2);
    let dns = Dns::start();
    dns.hosts("a.example.org", &["127.0.0.1"]);
    let mut alice = Swim::node("alice", &format!("--plain --advertise a.example.org:0 {}", dns.option()));
    let port = alice.addr().port();
    dns.hosts("a.example.org", &["127.0.0.2"]);
    alice.wait_for("address_changed", |event| event["addr"] == format!("127.0.0.2:{port}"));
}

/// S08: a lookup that failed is repeated.
#[test]
fn a_failed_lookup_is_repeated() {
    let dns = Dns::start();
    let (_alice, port) = member();
    dns.fails("tasks.web");
    let mut bob = Swim::node("bob", &format!("--plain --discover tasks.web:{port} {}", dns.option()));
    let reported = bob.wait_for("not_found", |_| true);
    assert_eq!(reported["reason"], "a name server responded: Server Failure");
    dns.hosts("tasks.web", &["127.0.0.1"]);
    bob.wait_for("has_joined", |_| true);
}

/// S08: AAAA records, for a node that listens on IPv6.
#[test]
fn members_are_found_by_their_ipv6_addresses() {
    tests::require::ipv6();
    let dns = Dns::start();
    let mut alice = Swim::node("alice", "--plain --bind [::1]:0");
    let port = alice.addr().port();
    dns.hosts("tasks.web", &["::1"]);
    let found = format!("--plain --bind [::]:0 --discover tasks.web:{port} --advertise [::1]:0");
    let mut bob = Swim::node("bob", &format!("{found} {}", dns.option()));
    bob.wait_for("has_joined", |event| event["seed"] == format!("[::1]:{port}"));
    let joined = alice.wait_for_member("joined", "bob");
    assert_eq!(joined["addr"], format!("[::1]:{}", bob.addr().port()));
}

/// S08: a node that listens on all addresses of both families may be listed with an IPv6 address.
#[test]
fn a_node_finds_its_own_ipv6_address_among_the_answers() {
    tests::require::ipv6();
    let dns = Dns::start();
    dns.hosts("tasks.web", &["192.0.2.7", "2001:db8::7", "::1"]);
    let mut alice = Swim::node("alice", "--plain --bind [::1]:0");
    let join = format!("--plain --bind [::]:0 --discover tasks.web --join {} {}", alice.addr(), dns.option());
    let mut bob = Swim::node("bob", &join);
    let joined = alice.wait_for_member("joined", "bob");
    assert_eq!(joined["addr"], format!("[::1]:{}", bob.addr().port()));
}

/// S07: binding to a name waits while its name server fails. An unknown name is refused, see below.
#[test]
fn binding_to_a_name_waits_while_the_name_server_fails() {
    let dns = Dns::start();
    dns.fails("a.example.org");
    let mut node = Swim::node("alice", &format!("--plain --bind a.example.org:0 {}", dns.option()));
    let reported = node.wait_for("not_found", |_| true);
    assert_eq!((&reported["name"], &reported["retry_in"]), (&"a.example.org:0".into(), &1.0.into()));
    dns.hosts("a.example.org", &["127.0.0.1"]);
    assert_eq!(node.addr().ip().to_string(), "127.0.0.1");
}

/// Starts a node that waits for its address, as the first process of a container or as any other.
fn waiting(wrap: &[&str], dns: &Dns) -> Swim {
    dns.fails("a.example.org");
    let args = format!("run --name a --json --plain --bind a.example.org:0 {}", dns.option());
    let mut node = Swim::start_wrapped(wrap, args.split(' '));
    node.wait_for("not_found", |event| event["name"] == "a.example.org:0");
    node
}

#[test]
fn a_node_that_waits_for_its_address_ends_at_a_signal() {
    let dns = Dns::start();
    for signal in [Signal::TERM, Signal::INT] {
        let node = waiting(&[], &dns);
        node.signal(signal);
        let ended = node.end();
        assert_eq!((ended.code(), &*ended.stderr), (Some(0), ""));
    }
}

/// A signal without a handler does not end the first process of a container.
#[test]
fn a_node_that_is_the_first_process_of_a_container_ends_while_it_waits() {
    let wrap = tests::require::pid_namespace();
    let dns = Dns::start();
    let node = waiting(&wrap, &dns);
    node.signal_child(Signal::TERM);
    let ended = node.end();
    assert_eq!((ended.code(), &*ended.stderr), (Some(0), ""));
}

#[test]
fn a_node_that_waits_for_its_address_reads_its_settings_again() {
    let (scratch, dns) = (Scratch::new(), Dns::start());
    dns.fails("wrong.example.org");
    let content = |host: &str, more: &str| {
        let dns = dns.addr;
        format!("name = 'a'\nbind = '{host}:0'\nplain = true\ndns = '{dns}'\n{more}")
    };
    let file = scratch.file("swim.toml", &content("wrong.example.org", ""));
    let mut node = Swim::start(["run", "--json", "--config", &file]);
    node.wait_for("not_found", |_| true);
    scratch.file("swim.toml", &content("127.0.0.1", "plain = false"));
    node.signal(Signal::HUP);
    let refused = node.wait_for("reload_refused", |_| true);
    assert_eq!(refused["reason"], format!("{file}:5: this setting occurs twice; remove one of them"));
    scratch.file("swim.toml", &content("127.0.0.1", "cluster = 'other'"));
    node.signal(Signal::HUP);
    let reported = node.wait_for("reloaded", |_| true);
    let changed =
        ["cluster is \"other\", was \"swim\"", "bind is \"127.0.0.1:0\", was \"wrong.example.org:0\""];
    assert_eq!((&reported["changed"], &reported["needs_restart"]), (&json!(changed), &json!([])));
    let listening = node.wait_for("listening", |_| true);
    assert_eq!(listening["cluster"], "other");
}

#[test]
fn a_name_server_that_does_not_respond_does_not_end_a_node() {
    let closed = free_addr();
    let mut node = Swim::node("alice", &format!("--plain --discover tasks.web --dns {closed}"));
    let reported = node.wait_for("not_found", |_| true);
    assert_eq!(reported["reason"], "no name server responds");
    let ended = node.leave();
    assert_eq!((ended.code(), has(&ended.events(), "left", "alice")), (Some(0), true));
}

#[test]
fn a_name_that_may_be_a_mistyped_interface_is_reported_with_the_interfaces() {
    let silent = free_addr();
    for (name, may_be_interface) in [("eht0", true), ("db.example.org", false)] {
        let mut node = Swim::node("alice", &format!("--plain --advertise {name}:0 --dns {silent}"));
        let reason = node.wait_for("not_found", |_| true)["reason"].to_string();
        assert!(reason.contains("no name server responds"), "{reason}");
        assert_eq!(reason.contains("no such interface, only: "), may_be_interface, "{reason}");
    }
}

#[test]
fn binding_to_an_unknown_name_is_refused_in_one_line() {
    let dns = Dns::start();
    dns.hosts("empty.example.org", &[]);
    for (name, why) in [("empty", "the name has no address"), ("none", "the name does not exist")] {
        let args = format!("run --name alice --plain --bind {name}.example.org:0 {}", dns.option());
        let ended = Swim::run(args.split_whitespace());
        let advice = "Check the spelling, or use an IP address";
        assert_eq!(ended.stderr, format!("error: cannot resolve {name}.example.org:0: {why}. {advice}"));
        assert_eq!(ended.code(), Some(1));
    }
}

#[test]
fn a_command_for_seeds_runs_until_it_finds_a_member_and_its_text_stays_on_the_host() {
    let scratch = Scratch::new();
    let (mut alice, port) = member();
    let file = scratch.path("hosts");
    let command = format!("\"cat\" \"${{HOSTS:-{file}}}\"");
    let mut bob = Swim::node_with("bob", "--plain --http 0", &["--discover-command", &command]);
    let addr = site(&mut bob);
    let mut wait_for_reason = |why: &str| {
        let has_reason = |event: &Value| event["reason"].as_str().is_some_and(|reason| reason.contains(why));
        assert_eq!(bob.wait_for("not_found", has_reason)["name"], "discover_command");
    };
    wait_for_reason("it failed with exit status: 1: cat: ");
    for path in ["/ready", "/services", "/services/traefik"] {
        assert_eq!(get(addr, path).0, 503, "{path}");
    }
    assert!(!get(addr, "/state").1.contains(&file));
    scratch.file("hosts", "<html>");
    wait_for_reason("it printed '<html>'");
    scratch.file("hosts", &format!("None\t127.0.0.1:{port}\r\n"));
    alice.wait_for_member("joined", "bob");
    bob.wait_for("has_joined", |_| true);
    assert_eq!(get(addr, "/services").0, 200);
    let report = bob.output("debug");
    assert!(report.contains("discover_command = ") && !report.contains("HOSTS"), "{report}");
}

#[test]
fn a_node_keeps_the_seeds_of_a_command_that_fails_later() {
    let scratch = Scratch::new();
    let seed = free_addr();
    let file = scratch.file("hosts", &seed.to_string());
    let mut bob =
        Swim::node_with("bob", "--plain", &["--discover-command", &format!("cat {file} && rm {file}")]);
    bob.wait_for("not_found", |event| event["name"] == "discover_command");
    let mut alice = Swim::node("alice", &format!("--plain --bind {seed}"));
    alice.wait_for_member("joined", "bob");
}

#[test]
fn a_command_for_seeds_does_not_outlive_its_node() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let command = format!("sleep 1000 & echo $! > {pipe}; wait");
    let bob = Swim::node_with("bob", "--plain", &["--discover-command", &command]);
    let pid = lines.recv_timeout(TIMEOUT).expect("the command starts");
    bob.leave();
    let runs = || {
        if cfg!(target_os = "linux") {
            // A zombie has no command line.
            std::fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.starts_with(b"sleep"))
        } else {
            process_exists(&pid)
        }
    };
    assert!(eventually(|| !runs()));
}

#[test]
fn the_command_to_join_asks_the_name_server_of_the_node() {
    let dns = Dns::start();
    let (mut alice, port) = member();
    dns.hosts("alice.test", &["127.0.0.1"]);
    let [bob] = Swim::cluster([("bob", &format!("--plain {}", dns.option()))]);
    assert!(bob.command("join nobody.test").refused(1).contains("nobody.test"));
    bob.output(&format!("join alice.test:{port}"));
    alice.wait_for_member("joined", "bob");
}

/// Debian gives the name of a host this address.
#[test]
fn a_seed_at_another_loopback_address_of_the_node_is_the_node_itself() {
    tests::require::linux("answers at all loopback addresses");
    let port = crate::process::free_addr().port();
    let options =
        format!("--plain --bind 0.0.0.0:{port} --advertise 127.0.0.1:{port} --join 127.0.1.1:{port}");
    let [alice] = Swim::cluster([("alice", &options)]);
    alice.output("state list");
    assert!(!alice.leave().events().iter().any(|event| event["event"] == "join_failed"));
}
