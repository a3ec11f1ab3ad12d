//! Name resolution, which must be the same as for other programs on the machine.

use std::net::UdpSocket;
use std::process::{Command, Output};
use std::time::Duration;

use crate::dns::{Dns, ServerOptions, member};
use crate::process::Swim;
use crate::scratch::Scratch;

/// A name server that responds later than another one.
const SLOW: ServerOptions = ServerOptions { is_silent: false, delay: Duration::from_millis(200), room: None };

/// A name server on port 53 for the system's resolver.
fn server(options: ServerOptions) -> Dns {
    Dns::start_for_system(options)
        .unwrap_or_else(|error| tests::cannot_run(format!("cannot bind port 53: {error}")))
}

/// A machine that uses these name servers.
fn machine(servers: &[&Dns], more: &str, hosts: &str) -> Machine {
    let servers: String = servers.iter().map(|dns| format!("nameserver {}\n", dns.addr.ip())).collect();
    Machine::new(&format!("{servers}options timeout:30 attempts:1\n{more}"), hosts)
}

#[test]
fn the_next_name_server_is_used_after_a_failure() {
    let (failing, knowing) = (Dns::start(), Dns::start_as(SLOW));
    failing.fails("a.example.org");
    knowing.hosts("a.example.org", &["127.0.0.1"]);
    let servers = format!("{} {}", failing.option(), knowing.option());
    let mut node = Swim::node("alice", &format!("--plain --bind a.example.org:0 {servers}"));
    assert_eq!(node.addr().ip().to_string(), "127.0.0.1");
    assert!(!has_event(&node, "not_found"), "{:?}", node.lines);
}

#[test]
fn the_next_name_server_of_the_system_is_used_after_a_failure() {
    let (failing, knowing) = (server(ServerOptions::default()), server(SLOW));
    failing.fails("a.example.org");
    knowing.hosts("a.example.org", &["127.0.0.1"]);
    let machine = machine(&[&failing, &knowing], "", "");
    let mut node = machine.node("alice", "--bind a.example.org:0");
    assert_eq!(node.addr().ip().to_string(), "127.0.0.1");
    assert!(!has_event(&node, "not_found"), "{:?}", node.lines);
}

fn has_event(node: &Swim, event: &str) -> bool {
    node.events().iter().any(|seen| seen["event"] == event)
}

/// For example with an internal resolver before a public one.
#[test]
fn the_first_response_of_a_name_server_counts() {
    let (inside, outside) = (Dns::start_as(SLOW), Dns::start());
    inside.hosts("db.internal", &["127.0.0.1"]);
    let servers = format!("{} {}", inside.option(), outside.option());
    for _ in 0..5 {
        Swim::node("alice", &format!("--plain --bind db.internal:0 {servers}")).addr();
    }
}

#[test]
fn the_first_response_of_a_name_server_of_the_system_counts() {
    let (inside, outside) = (server(SLOW), server(ServerOptions::default()));
    inside.hosts("db.internal", &["127.0.0.1"]);
    let machine = machine(&[&inside, &outside], "", "");
    for _ in 0..5 {
        machine.node("alice", "--bind db.internal:0").addr();
    }
}

#[test]
fn a_failed_lookup_is_repeated_with_a_search_domain_too() {
    let dns = server(ServerOptions::default());
    dns.fails("db-1.svc.test");
    let machine = machine(&[&dns], "search svc.test\n", "");
    let mut node = machine.node("alice", "--bind db-1:0");
    assert_eq!(node.wait_for("not_found", |_| true)["name"], "db-1:0");
    dns.hosts("db-1.svc.test", &["127.0.0.1"]);
    node.addr();
}

#[test]
fn a_silent_name_server_is_reported_and_tried_again() {
    let dns = server(ServerOptions { is_silent: true, ..ServerOptions::default() });
    let machine = machine(&[&dns], "search svc.test\noptions timeout:1\n", "");
    let mut node = machine.node("alice", "--bind db-1:0");
    node.wait_for("not_found", |event| event["name"] == "db-1:0" && event["retry_in"] == 2.0);
}

#[test]
fn peers_in_the_hosts_file_need_no_name_server() {
    let dns = server(ServerOptions { is_silent: true, ..ServerOptions::default() });
    let machine = machine(&[&dns], "options timeout:1\n", "127.0.0.1 db-1 db-1.example.org\n");
    let (_alice, port) = member();
    machine.node("bob", &format!("--join db-1:{port}")).wait_for("has_joined", |_| true);
    assert_eq!(dns.asked(), 0);
    let peers = format!("--join silent.example.org:{port} --join db-1:{port}");
    machine.node("carol", &peers).wait_for("has_joined", |_| true);
}

#[test]
fn a_short_name_is_looked_up_only_in_the_search_list() {
    let dns = server(ServerOptions::default());
    dns.hosts("db-1.host.test", &["127.0.0.9"]);
    dns.hosts("db-1.svc.test", &["127.0.0.1"]);
    let machine = machine(&[&dns], "search svc.test\n", "");
    let machine = machine.called("node1.host.test");
    let mut node = machine.node("alice", "--bind db-1:0");
    assert_eq!(node.addr().ip().to_string(), "127.0.0.1");
}

/// Kubernetes lists nodes only once they are ready, which requires that they listen.
#[test]
fn a_node_that_is_not_yet_in_dns_listens_at_once() {
    let dns = Dns::start();
    let (mut alice, port) = member();
    dns.hosts("tasks.web", &["127.0.0.1"]);
    let found = format!("--plain --bind 0.0.0.0:0 --discover tasks.web:{port} {}", dns.option());
    let mut bob = Swim::node("bob", &found);
    let own = bob.addr().port();
    let joined = alice.wait_for_member("joined", "bob");
    assert_eq!(joined["addr"], format!("127.0.0.1:{own}"), "the one from which it sends to alice");

    // The first node finds no other one. It uses the address of this machine, if there is one.
    let mut first =
        Swim::node("first", &format!("--plain --bind 0.0.0.0:0 --discover gone.web {}", dns.option()));
    let has_network =
        UdpSocket::bind("0.0.0.0:0").and_then(|socket| socket.connect("198.51.100.1:9")).is_ok(); // sends nothing
    if has_network {
        let listening = first.wait_for("listening", |_| true);
        assert!(!listening["advertised"].as_str().expect("an address").starts_with("0.0.0.0"), "{listening}");
    } else {
        let reported = first.wait_for("not_found", |event| event["name"] == "own address");
        assert!(reported["reason"].as_str().expect("words").contains("--advertise"), "{reported}");
    }
}

/// A name server that returns only three records of a name.
const TRUNCATING: ServerOptions = ServerOptions { is_silent: false, delay: Duration::ZERO, room: Some(3) };

fn add_thirty_tasks(dns: &Dns) {
    let ips: Vec<_> = (1..=30).map(|number| format!("127.0.0.{number}")).collect();
    dns.hosts("tasks.web", &ips.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
fn a_truncated_response_of_a_name_server_is_used() {
    let (_alice, port) = member();
    let dns = Dns::start_as(TRUNCATING);
    add_thirty_tasks(&dns);
    let mut bob = Swim::node("bob", &format!("--plain --discover tasks.web:{port} {}", dns.option()));
    bob.wait_for("has_joined", |_| true);
}

#[test]
fn a_truncated_response_of_a_name_server_of_the_system_is_used() {
    let (_alice, port) = member();
    let dns = server(TRUNCATING);
    add_thirty_tasks(&dns);
    let machine = machine(&[&dns], "", "");
    machine.node("carol", &format!("--discover tasks.web:{port}")).wait_for("has_joined", |_| true);
}

#[test]
fn a_node_waits_for_an_address_that_its_interface_gets_later() {
    let machine = Machine::new("", "").offline();
    let mut node = machine.node("alice", "--bind 10.9.8.7:0");
    let reported = node.wait_for("not_found", |_| true);
    assert_eq!(reported["name"], "10.9.8.7:0");
    assert!(reported["reason"].as_str().expect("words").contains("--advertise"), "{reported}");
    inside(&node, "ip address add 10.9.8.7/32 dev lo");
    node.addr();
}

#[test]
fn a_link_local_address_has_the_name_of_its_interface() {
    let machine = Machine::new("", "").offline();
    let mut node = machine.node("alice", "--bind [fe80::1%lo]:0");
    node.wait_for("not_found", |_| true);
    inside(&node, "ip address add fe80::1/64 dev lo");
    let listening = node.wait_for("listening", |_| true);
    assert!(listening["addr"].as_str().expect("an address").starts_with("[fe80::1%"), "{listening}");
}

#[cfg(target_os = "linux")]
#[test]
fn without_a_name_server_in_its_file_the_system_asks_this_machine() {
    let machine = Machine::new("options timeout:30\n", "").offline();
    let mut alice = machine.node("alice", "");
    let port = alice.addr().port();
    let dns = name_server_inside(&alice);
    dns.hosts("db-1.example.org", &["127.0.0.1"]);
    dns.srv("_swim._udp.example.org", &[("db-1.example.org", port)]);
    let machine = machine.in_network_of(&alice);
    for peers in [format!("--join db-1.example.org:{port}"), "--discover _swim._udp.example.org".into()] {
        machine.node("bob", &peers).wait_for("has_joined", |_| true);
    }
}

#[test]
fn two_hundred_failed_joins_print_a_few_lines() {
    tests::require::loopback_address(77);
    let peers: Vec<_> = (1..=200).map(|port| format!("--join 127.0.0.77:{port}")).collect();
    let args =
        format!("run --name alice --bind 127.0.0.1:0 --plain --heal-interval 10ms {}", peers.join(" "));
    let mut node = Swim::start(args.split(' '));
    node.wait_for_text("199 other peers");
    let ended = node.leave();
    // Rounds 1, 2, 4, 8 and so on print two lines each.
    assert!(ended.lines.len() < 40, "{} lines", ended.lines.len());
}

#[test]
fn two_members_with_one_dns_name_cause_a_warning() {
    let mut web = Swim::node("web", "--plain");
    let _other = Swim::node("WEB", &format!("--plain --join {}", web.addr()));
    web.wait_for_warning(
        "the members WEB and web have the same name in DNS, which ignores case: rename one of them",
    );
}

#[test]
fn a_failed_join_names_a_missing_route_of_this_host() {
    let machine = Machine::new("", "");
    let machine = machine.offline();
    let mut node = machine.node("alice", "--join 192.0.2.1:7946");
    let failed = node.wait_for("join_failed", |_| true);
    assert_eq!(failed["cause"], "no_route");
    assert!(failed["text"].as_str().expect("words").starts_with("this host has no route to it"), "{failed}");
}

#[test]
fn the_command_join_names_a_missing_route_of_the_host_of_its_node() {
    let machine = Machine::new("", "");
    let machine = machine.offline();
    let mut node = machine.node("alice", "");
    node.addr();
    let ended = node.command("join 192.0.2.1:7946");
    assert!(ended.refused(1).contains("192.0.2.1:7946: this host has no route to it"), "{}", ended.stderr);
}

/// Wrapper and host name for programs on this machine.
pub(crate) struct Machine {
    scratch: Scratch,
    host_name: &'static str,
    network: Network,
}

/// The network namespace of a program.
enum Network {
    Shared,
    Own,
    /// That of another program, by its path.
    Joined(String),
}

impl Machine {
    pub(crate) fn new(resolv_conf: &str, hosts: &str) -> Self {
        let scratch = Scratch::new();
        scratch.file("resolv.conf", resolv_conf);
        scratch.file("hosts", &format!("127.0.0.1 localhost\n{hosts}"));
        let machine = Self { scratch, host_name: "node1", network: Network::Shared };
        let works = |output: Output| output.status.success();
        if !Command::new("unshare").args(&machine.wrap()[1..]).arg("true").output().is_ok_and(works) {
            tests::cannot_run("only root may mount files over those of the system");
        }
        machine
    }

    pub(crate) fn called(mut self, host_name: &'static str) -> Self {
        self.host_name = host_name;
        self
    }

    /// Leaves only the loopback interface.
    pub(crate) fn offline(mut self) -> Self {
        tests::require::program("ip");
        self.network = Network::Own;
        self
    }

    /// Shares the network of a node that is offline.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code, reason = "only Linux has namespaces"))]
    fn in_network_of(mut self, node: &Swim) -> Self {
        self.network = Network::Joined(network_of(node));
        self
    }

    /// A node on this machine that prints JSON.
    pub(crate) fn node(&self, name: &str, more: &str) -> Swim {
        let bind = if more.contains("--bind") { "" } else { "--bind 127.0.0.1:0" };
        let args = format!("run --name {name} {bind} --json --plain {more}");
        let wrap = self.wrap();
        Swim::start_wrapped(&wrap.iter().map(String::as_str).collect::<Vec<_>>(), args.split_whitespace())
    }

    fn wrap(&self) -> Vec<String> {
        let mounts = "mount --bind \"$1\" /etc/resolv.conf && mount --bind \"$2\" /etc/hosts && hostname \"$3\" && \
                      shift 3 && exec";
        let [resolv_conf, hosts] = ["resolv.conf", "hosts"].map(|name| self.scratch.path(name));
        let (own, script) = match &self.network {
            Network::Shared => ("--", format!("{mounts} \"$@\"")),
            Network::Own => ("--net", format!("ip link set lo up && {mounts} \"$@\"")),
            Network::Joined(path) => ("--", format!("{mounts} nsenter --net={path} \"$@\"")),
        };
        let words = ["unshare", "--mount", "--uts", own, "sh", "-c", &script, "sh"];
        words.map(ToOwned::to_owned).into_iter().chain([resolv_conf, hosts, self.host_name.into()]).collect()
    }
}

/// Path of the network namespace of a node.
fn network_of(node: &Swim) -> String {
    format!("/proc/{}/ns/net", node.id())
}

/// Starts a name server at 127.0.0.1:53, in the network of a node that is offline.
#[cfg(target_os = "linux")]
fn name_server_inside(node: &Swim) -> Dns {
    use std::os::fd::AsFd;

    let network = network_of(node);
    // Only this thread enters the network, and those that it starts.
    let started = std::thread::spawn(move || {
        rustix::thread::move_into_link_name_space(std::fs::File::open(network)?.as_fd(), None)?;
        Dns::start_at("127.0.0.1:53", ServerOptions::default())
    });
    started.join().expect("no panic").expect("the port is free in that network")
}

/// Runs a command in the network of a node that is offline.
pub(crate) fn inside(node: &Swim, command: &str) {
    let output = Command::new("nsenter")
        .arg(format!("--net={}", network_of(node)))
        .args(command.split(' '))
        .output()
        .expect("nsenter");
    assert!(output.status.success(), "{command}: {}", String::from_utf8_lossy(&output.stderr));
}
