//! The address that a member advertises while interfaces and routes come and go, for `swim run` and the library.

use std::fmt::{self, Debug};
use std::net::SocketAddr;
use std::process::Command;
use std::sync::{Mutex, mpsc};
use std::time::Duration;

use adapter_std::{Builder, Fact, Handle, Keyring, member};
use serde_json::Value;
use swim_driver::internal::{Discovery, LookupError, LookupResult, Resolve};

use crate::operators::{Hosts, PROGRAM, TIMEOUT, Trial};
use crate::rig::{now, pause};

pub(crate) const TRIALS: &[(&str, Trial)] = &[
    ("a_tunnel_does_not_replace_an_address_that_works", a_tunnel_does_not_replace_an_address_that_works),
    ("an_address_is_taken_if_members_answer_and_the_former_returns", an_address_is_taken_if_members_answer),
    ("the_address_that_the_program_set_stays", the_address_that_the_program_set_stays),
    (
        "datagrams_and_connections_leave_from_the_advertised_address",
        traffic_leaves_from_the_advertised_address,
    ),
    ("the_lost_address_of_bind_is_named", the_lost_address_of_bind_is_named),
    ("program_and_library_start_with_the_same_address", program_and_library_start_with_the_same_address),
    ("an_interface_or_a_range_selects_the_address", an_interface_or_a_range_selects_the_address),
    ("an_interface_with_several_addresses_selects_its_primary_one", the_primary_address_is_selected),
    ("an_address_that_every_host_has_is_given_up", || a_shared_address_is_given_up("lo")),
    ("the_address_of_a_service_of_kubernetes_is_not_advertised", || {
        a_shared_address_is_given_up("kube-ipvs0")
    }),
    ("the_members_in_the_state_count_as_seeds", the_members_in_the_state_count_as_seeds),
    ("an_exit_is_known_among_routed_addresses", exit_among_routed_addresses),
    ("a_first_contact_corrects_a_guess_that_dns_does_not_list", a_first_contact_corrects_a_guess),
    ("nodes_move_to_the_family_over_which_they_have_joined", nodes_move_to_the_family_of_their_join),
    ("the_host_name_of_debian_is_the_node_itself", the_host_name_of_debian_is_the_node_itself),
    ("streams_reach_link_local_addresses_from_a_wildcard", streams_reach_link_local_addresses),
    ("program_and_library_read_the_same_spellings", program_and_library_read_the_same_spellings),
];

const TUNNEL: &str = "link add tun0 type veth peer name far\nlink set tun0 up\nlink set far up\n\
                      addr add 10.200.0.2/24 dev tun0\nroute add 0.0.0.0/1 dev tun0\nroute add 128.0.0.0/1 dev tun0\n";
const BRIDGE: &str = "link add docker0 type veth peer name inner\nlink set docker0 up\nlink set inner up\n\
                      addr add 172.17.0.1/16 dev docker0\n";
/// Time in which a member decides several times.
const DECISIONS: Duration = Duration::from_secs(4);

/// `swim run` and a member of the library on one host, both bound to all addresses.
struct Both<'a> {
    hosts: &'a Hosts,
    host: usize,
    library: Handle,
}

impl<'a> Both<'a> {
    fn start(hosts: &'a mut Hosts, host: usize, seeds: &'static [&str]) -> Self {
        let join: String = seeds.iter().map(|seed| format!(" --join {seed}")).collect();
        let options = format!("--bind [::]:7946{join}");
        Self::start_with(hosts, host, &options, move |builder| {
            seeds.iter().fold(builder.bind(7000), Builder::join)
        })
    }

    fn start_with(
        hosts: &'a mut Hosts,
        host: usize,
        options: &str,
        configure: impl FnOnce(Builder) -> Builder + Send + 'static,
    ) -> Self {
        hosts.spawn(host, &format!("run --name n{host} --plain --rpc {} {options}", hosts.socket(host)));
        let library = hosts.namespace(host).run(move || {
            configure(member("swim", &format!("library{host}"), Keyring::plain()))
                .spawn()
                .expect("a member")
                .0
        });
        Self { hosts, host, library }
    }

    /// Returns the IP addresses that they advertise.
    fn advertised(&self) -> [String; 2] {
        let rpc = self.hosts.socket(self.host);
        let output =
            Command::new(PROGRAM).args(["members", "--json", "--rpc", &rpc]).output().expect("it runs");
        let listed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let mut members = listed["members"].as_array().into_iter().flatten();
        let own = members.find(|member| member["name"] == format!("n{}", self.host));
        let program = own.and_then(|own| own["addr"].as_str()?.parse::<SocketAddr>().ok());
        let library = self.library.with_node(|node| node.local().addr().as_ip());
        [program, library].map(|addr| addr.map(|addr| addr.ip().to_string()).unwrap_or_default())
    }

    fn wait_for(&self, ip: &str) {
        wait_until(|| self.advertised(), |advertised| *advertised == [ip, ip]);
    }

    fn keep(&self, ip: &str) {
        let end = now() + DECISIONS;
        while now() < end {
            assert_eq!(self.advertised(), [ip, ip]);
            pause(Duration::from_millis(250));
        }
    }
}

impl Drop for Both<'_> {
    fn drop(&mut self) {
        self.library.shutdown();
    }
}

fn wait_until<T: Debug>(read: impl Fn() -> T, is_expected: impl Fn(&T) -> bool) {
    let end = now() + TIMEOUT;
    while !is_expected(&read()) {
        assert!(now() < end, "still {:?}", read());
        pause(Duration::from_millis(200));
    }
}

fn ip(hosts: &Hosts, host: usize, lines: &str) -> Result<(), String> {
    hosts.namespace(host).command("ip -batch -", lines).map(drop)
}

/// Gives a host an `/etc/hosts` with this line.
fn add_name(hosts: &Hosts, host: usize, line: &str) -> Result<(), String> {
    let file = hosts.file(&format!("hosts-{host}"));
    std::fs::write(&file, format!("{line}\n")).map_err(|error| error.to_string())?;
    hosts.namespace(host).set_hosts_file(&file)
}

/// Starts a node on host 1, and both kinds on host 2. The first of their seeds is gone.
fn cluster(hosts: &mut Hosts) -> Both<'_> {
    hosts.spawn(1, &format!("run --name n1 --plain --bind 10.9.8.1 --rpc {}", hosts.socket(1)));
    let both = Both::start(hosts, 2, &["10.7.7.7", "10.9.8.1"]);
    both.hosts.wait_for_check(1, "--expect 3", TIMEOUT);
    both
}

fn a_tunnel_does_not_replace_an_address_that_works() -> Result<(), String> {
    let mut hosts = Hosts::new(2)?;
    let both = cluster(&mut hosts);
    ip(both.hosts, 2, TUNNEL)?;
    both.keep("10.9.8.2");
    Ok(())
}

fn an_address_is_taken_if_members_answer() -> Result<(), String> {
    let mut hosts = Hosts::new(2)?;
    let both = cluster(&mut hosts);
    ip(both.hosts, 2, &format!("{BRIDGE}{TUNNEL}addr del 10.9.8.2/24 dev eth0\n"))?;
    both.keep("10.9.8.2");
    ip(both.hosts, 2, "addr add 10.9.8.22/24 dev eth0\n")?;
    both.wait_for("10.9.8.22");
    // The second address stays and works, but the host sends from the first one again.
    ip(both.hosts, 2, "addr add 10.9.8.2/24 dev eth0\nroute replace 10.9.8.0/24 dev eth0 src 10.9.8.2\n")?;
    both.wait_for("10.9.8.2");
    both.hosts.wait_for_check(1, "--expect 3", TIMEOUT);
    Ok(())
}

fn the_address_that_the_program_set_stays() -> Result<(), String> {
    let mut hosts = Hosts::new(1)?;
    let both = Both::start(&mut hosts, 1, &[]);
    both.wait_for("10.9.8.1");
    both.library.advertise(SocketAddr::from(([10, 9, 8, 1], 7000))).expect("an address");
    ip(both.hosts, 1, "addr del 10.9.8.1/24 dev eth0\naddr add 10.9.8.11/24 dev eth0\n")?;
    wait_until(|| both.advertised(), |[program, _]| program == "10.9.8.11");
    pause(DECISIONS);
    assert_eq!(both.advertised()[1], "10.9.8.1");
    Ok(())
}

/// Host 2 has a second address of each family, and host 1 admits nothing from the ones that its system prefers.
fn traffic_leaves_from_the_advertised_address() -> Result<(), String> {
    let hosts = Hosts::new(2)?;
    ip(&hosts, 2, "addr add 10.9.8.22/24 dev eth0\naddr add fd00::22/64 dev eth0 nodad preferred_lft 0\n")?;
    let rules = "table inet strict { chain input { type filter hook input priority 0; \
                 ip saddr 10.9.8.2 drop; ip6 saddr fd00::2 meta l4proto { tcp, udp } drop\n}\n}\n";
    hosts.namespace(1).command("nft -f -", rules)?;
    for (bind, own, seed) in [
        ("10.9.8.22:7001", "10.9.8.22:7001", "10.9.8.1:7001"),
        ("0.0.0.0:7002", "10.9.8.22:7002", "10.9.8.1:7002"),
        ("[::]:7003", "10.9.8.22:7003", "10.9.8.1:7003"),
        ("[::]:7004", "[fd00::22]:7004", "[fd00::1]:7004"),
    ] {
        let start = |host, name: &'static str, place: fn(Builder, [&str; 3]) -> Builder| {
            let builder = move || place(member("swim", name, Keyring::plain()), [bind, own, seed]);
            hosts.namespace(host).run(move || builder().spawn().expect("a member").0)
        };
        let first = start(1, "first", |builder, [.., seed]| builder.bind(seed));
        let second =
            start(2, "second", |builder, [bind, own, seed]| builder.bind(bind).advertise(own).join(seed));
        // A join needs a connection, and an ack a datagram.
        let has_ack = |member: &Handle| member.with_node(|node| node.last_ack().is_some());
        wait_until(|| (bind, has_ack(&first), has_ack(&second)), |acks| acks.1 && acks.2);
        first.shutdown();
        second.shutdown();
    }
    Ok(())
}

fn the_lost_address_of_bind_is_named() -> Result<(), String> {
    let mut hosts = Hosts::new(1)?;
    hosts.spawn(1, &format!("run --name n1 --plain --bind 10.9.8.1 --rpc {}", hosts.socket(1)));
    hosts.wait_for_check(1, "", TIMEOUT);
    ip(&hosts, 1, "addr del 10.9.8.1/24 dev eth0\naddr add 10.9.8.11/24 dev eth0\n")?;
    let is_named =
        |(_, text): &(String, String)| text.contains("no longer has the address of `bind`, 10.9.8.1;");
    wait_until(|| hosts.check(1), |found| found.len() == 1 && is_named(&found[0]));
    Ok(())
}

fn program_and_library_start_with_the_same_address() -> Result<(), String> {
    let mut hosts = Hosts::new(4)?;
    // One address, and no default route.
    Both::start(&mut hosts, 1, &[]).wait_for("10.9.8.1");
    // IPv6 only, beside a bridge.
    ip(&hosts, 2, &format!("{BRIDGE}addr del 10.9.8.2/24 dev eth0\n"))?;
    Both::start(&mut hosts, 2, &["[fd00::9]"]).wait_for("fd00::2");
    // Two interfaces, and a seed by name.
    ip(&hosts, 3, TUNNEL)?;
    add_name(&hosts, 3, "10.9.8.9 seed")?;
    Both::start(&mut hosts, 3, &["seed"]).wait_for("10.9.8.3");
    // Privacy extensions.
    let written = hosts.namespace(4).run(|| std::fs::write("/proc/sys/net/ipv6/conf/eth0/use_tempaddr", "2"));
    written.map_err(|error| error.to_string())?;
    ip(&hosts, 4, "addr add fd01::4/64 dev eth0 nodad mngtmpaddr\n")?;
    let route = || hosts.namespace(4).command("ip route get fd01::9", "").unwrap_or_default();
    wait_until(route, |route| route.contains("src fd01::") && !route.contains("src fd01::4 "));
    Both::start(&mut hosts, 4, &["[fd01::9]"]).wait_for("fd01::4");
    Ok(())
}

fn an_interface_or_a_range_selects_the_address() -> Result<(), String> {
    let mut hosts = Hosts::new(4)?;
    for (host, selector) in [(1, "docker0"), (2, "172.16.0.0/12")] {
        ip(&hosts, host, BRIDGE)?;
        let options = format!("--advertise {selector}");
        let both = Both::start_with(&mut hosts, host, &options, move |it| it.bind(7000).advertise(selector));
        both.wait_for("172.17.0.1");
        ip(both.hosts, host, "addr del 172.17.0.1/16 dev docker0\naddr add 172.18.0.1/16 dev docker0\n")?;
        both.wait_for("172.18.0.1");
    }

    ip(&hosts, 3, BRIDGE)?;
    Both::start_with(&mut hosts, 3, "--bind docker0", |it| it.bind("172.16.0.0/12:7000"))
        .wait_for("172.17.0.1");

    // The library refuses, and the program waits.
    ip(&hosts, 4, TUNNEL)?;
    for (selector, why) in [("10.0.0.0/8", "several"), ("eth7", "no"), ("11.0.0.0/8", "no")] {
        // No port is bound twice: a child of another test holds a copy of each socket until its `exec`.
        let start =
            move || member("swim", "a", Keyring::plain()).bind(0).advertise(selector).spawn().map(drop);
        let error = hosts.namespace(4).run(start).expect_err(selector).to_string();
        assert!(error.contains(&format!("has {why} ")) && error.contains("eth0 10.9.8.4"), "{error}");
    }
    hosts.spawn(4, &format!("run --name n4 --plain --bind eth7 --rpc {}", hosts.socket(4)));
    pause(Duration::from_secs(1));
    ip(&hosts, 4, &BRIDGE.replace("docker0", "eth7"))?;
    hosts.wait_for_check(4, "--expect 1", TIMEOUT);
    Ok(())
}

fn the_primary_address_is_selected() -> Result<(), String> {
    let mut hosts = Hosts::new(5)?;
    let floating = "addr add 10.9.8.100/32 dev eth0\naddr add 10.9.8.101/24 dev eth0\n";
    let renewed =
        "addr add 10.9.8.102/32 dev eth0\naddr del 10.9.8.2/24 dev eth0\naddr add 10.9.8.2/24 dev eth0\n";
    // The second address is that of host 1, so its duplicate address detection fails.
    let invalid = "addr del 10.9.8.3/24 dev eth0\naddr add fd01::3/64 dev eth0 nodad preferred_lft 0\n\
                   addr add fd00::1/64 dev eth0\n";
    let alias = "addr add 10.9.8.104/24 dev eth0 label eth0:1\n";
    for (host, lines, selector, expected) in [
        (1, floating, "eth0", "10.9.8.1"),
        (2, renewed, "eth0", "10.9.8.2"),
        (3, invalid, "eth0", "fd00::3"),
        (4, alias, "eth0:1", "10.9.8.104"),
    ] {
        ip(&hosts, host, lines)?;
        let options = format!("--bind [::]:7946 --advertise {selector}");
        let both = Both::start_with(&mut hosts, host, &options, move |it| it.bind(7000).advertise(selector));
        both.wait_for(expected);
        assert_eq!(
            both.library.with_node(|node| node.local().addr().as_ip().map(|addr| addr.port())),
            Some(7000)
        );
    }

    // A VPN creates its interface after the node has started.
    hosts.spawn(5, &format!("run --name n5 --plain --bind wg0 --rpc {}", hosts.socket(5)));
    pause(DECISIONS);
    ip(&hosts, 5, &BRIDGE.replace("docker0", "wg0"))?;
    hosts.wait_for_check(5, "--expect 1", TIMEOUT);
    Ok(())
}

/// One of the seeds is the address of a load balancer, which each host has: on `lo` for direct server return, or on the
/// interface of kube-proxy, which is down.
fn a_shared_address_is_given_up(interface: &str) -> Result<(), String> {
    let mut hosts = Hosts::new(3)?;
    for host in 1..=3 {
        if interface != "lo" {
            ip(&hosts, host, &format!("link add {interface} type veth peer name inner\n"))?;
        }
        ip(&hosts, host, &format!("addr add 10.9.9.9/32 dev {interface}\n"))?;
        let join = if host == 1 { "10.9.9.9" } else { "10.9.9.9,10.9.8.1" };
        let rpc = hosts.socket(host);
        hosts.spawn(host, &format!("run --name n{host} --preset local --plain --join {join} --rpc {rpc}"));
    }
    hosts.wait_for_check(1, "--expect 3", TIMEOUT);
    Ok(())
}

/// The first node has no seeds, and the default route leads through an address that the others cannot reach.
fn the_members_in_the_state_count_as_seeds() -> Result<(), String> {
    let mut hosts = Hosts::new(2)?;
    let start = |hosts: &'_ mut Hosts, is_first: bool| {
        let (program, library) = (hosts.file("program"), hosts.file("library"));
        let options = format!("--state {}", program.display());
        // A child of another test may still hold the first port.
        let port = if is_first { 7000 } else { 7001 };
        let both = Both::start_with(hosts, 1, &options, move |it| it.bind(port).state_file(library));
        if is_first {
            both.hosts.wait_for_check(2, "--expect 3", TIMEOUT);
            // The state is saved within a second.
            pause(DECISIONS);
        }
        wait_until(|| both.advertised(), |[program, _]| !program.is_empty());
        both.advertised()
    };
    let join = "--join 10.9.8.1:7946,10.9.8.1:7000";
    hosts.spawn(2, &format!("run --name n2 --preset local --plain {join} --rpc {}", hosts.socket(2)));
    start(&mut hosts, true);
    hosts.kill(1);
    ip(&hosts, 1, TUNNEL)?;
    assert_eq!(start(&mut hosts, false), ["10.9.8.1"; 2]);
    Ok(())
}

/// Each of three hosts advertises an address on `lo` that the others have a route to, as with BGP. Its datagrams leave from the
/// address of `eth0`. One node ends by `kill -9` once it has its watches.
fn exit_among_routed_addresses() -> Result<(), String> {
    let mut hosts = Hosts::new(3)?;
    for host in 1..=3 {
        let mut lines = format!("addr add 10.9.9.{host}/32 dev lo\n");
        for other in (1..=3).filter(|other| *other != host) {
            lines += &format!("route add 10.9.9.{other}/32 via 10.9.8.{other}\n");
        }
        ip(&hosts, host, &lines)?;
        let place =
            format!("--bind 0.0.0.0:7946 --advertise 10.9.9.{host}:7946 --rpc {}", hosts.socket(host));
        hosts.spawn(host, &format!("run --name n{host} --preset lan --plain --join 10.9.9.1 {place}"));
    }
    hosts.wait_for_check(1, "--expect 3", TIMEOUT);

    let output = |rpc: &str, command: &str| {
        let output = Command::new(PROGRAM).args(command.split(' ')).args(["--rpc", rpc]).output();
        String::from_utf8(output.expect("it runs").stdout).expect("text")
    };
    let line =
        || output(&hosts.socket(3), "info").lines().find(|it| it.contains("watches = ")).map(String::from);
    wait_until(line, |line| line.as_ref().is_some_and(|line| line.ends_with("= 4")));
    hosts.kill(3);
    for host in [1, 2] {
        let listed = || output(&hosts.socket(host), "members --json --status failed");
        let failed = || serde_json::from_str::<Value>(&listed()).expect("JSON")["members"][0].clone();
        wait_until(failed, |member| member["name"] == "n3" && member["exited"] == true);
    }
    Ok(())
}

/// The records of [`Tasks`].
static RECORDS: Mutex<Vec<SocketAddr>> = Mutex::new(Vec::new());

/// A name like `tasks.web` of Docker, which lists a container only some time after its start.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Tasks;

impl fmt::Display for Tasks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("tasks.web")
    }
}

impl Resolve for Tasks {
    fn resolve(&self) -> LookupResult {
        let records = RECORDS.lock().expect("no panic").clone();
        if records.is_empty() { Err(LookupError::UnknownName) } else { Ok(records) }
    }
}

/// The default route of the first host leads into a network that the second one does not reach.
fn a_first_contact_corrects_a_guess() -> Result<(), String> {
    let hosts = Hosts::new(2)?;
    ip(&hosts, 1, TUNNEL)?;
    let (report, rounds) = mpsc::channel();
    let (first, mut events) = hosts.namespace(1).run(move || {
        let member = adapter_std::talk::member_for_tasks("swim", "first", Keyring::plain());
        let (first, events) = member.bind("0.0.0.0:7946").spawn().expect("a member");
        let discovery = Discovery { addrs: Vec::new(), names: vec![Tasks], advertise: None };
        discovery.start(&first, move |round| drop(report.send(round))).expect("a thread");
        (first, events)
    });
    let advertised = || first.with_node(|node| node.local().addr().to_string());
    assert_eq!(advertised(), "10.200.0.2:7946");
    // A suspicion would come before the next round.
    while rounds.recv_timeout(TIMEOUT).expect("a round").pause < Duration::from_secs(8) {}

    let listed = SocketAddr::from(([10, 9, 8, 1], 7946));
    RECORDS.lock().expect("no panic").push(listed);
    let (second, mut seen) = hosts
        .namespace(2)
        .run(move || member("swim", "second", Keyring::plain()).join(listed).spawn().expect("a member"));
    pause(DECISIONS);
    let facts = std::iter::from_fn(|| seen.try_next().or_else(|| events.try_next())).map(|event| event.fact);
    let suspicions: Vec<_> = facts.filter(|fact| matches!(fact, Fact::Suspected { .. })).collect();
    let known: Vec<_> = second.members().iter().map(|member| member.addr.to_string()).collect();
    first.abort();
    second.shutdown();
    assert_eq!((known.get(1), &suspicions[..]), (Some(&listed.to_string()), &[][..]));
    Ok(())
}

/// Their seeds have addresses of both families, and a firewall drops IPv4.
fn nodes_move_to_the_family_of_their_join() -> Result<(), String> {
    let mut hosts = Hosts::new(3)?;
    let seeds: Vec<_> = (1..=3).map(|host| format!("10.9.8.{host},[fd00::{host}]")).collect();
    for host in 1..=3 {
        hosts.drop_input(host, "meta nfproto ipv4");
        let options = format!("--bind [::]:7946 --join {} --rpc {}", seeds.join(","), hosts.socket(host));
        hosts.spawn(host, &format!("run --name n{host} --preset lan --plain {options}"));
    }
    let alive = || {
        let args = ["members", "--json", "--status", "alive", "--rpc", &hosts.socket(1)];
        let output = Command::new(PROGRAM).args(args).output().expect("it runs");
        let listed: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let members = listed["members"].as_array().into_iter().flatten();
        members.filter_map(|member| member["addr"].as_str().map(String::from)).collect::<Vec<_>>()
    };
    wait_until(alive, |addrs| addrs.len() == 3 && addrs.iter().all(|addr| addr.starts_with("[fd00::")));
    Ok(())
}

fn the_host_name_of_debian_is_the_node_itself() -> Result<(), String> {
    let mut hosts = Hosts::new(1)?;
    add_name(&hosts, 1, "127.0.1.1 n1")?;
    let both = Both::start_with(&mut hosts, 1, "--bind 10.9.8.1:7946 --join n1", |builder| {
        builder.bind("10.9.8.1:7000").join("n1:7000")
    });
    both.library.joined().map_err(|error| error.to_string())?;
    both.hosts.wait_for_check(1, "--expect 1", TIMEOUT);
    Ok(())
}

/// The first node joins nobody, so the call needs a stream to the advertised address of the other member.
fn streams_reach_link_local_addresses() -> Result<(), String> {
    use adapter_std::talk::{self, Dest, Topic};

    const ECHO: Topic<u8, u8> = Topic::new("echo");
    let hosts = Hosts::new(2)?;
    let mut members = Vec::new();
    for host in [1, 2] {
        ip(&hosts, host, &format!("addr add fe80::{host}/64 dev eth0 nodad\n"))?;
        members.push(hosts.namespace(host).run(move || {
            let member = talk::member("swim", &format!("n{host}"), Keyring::plain()).bind("[::]:7946");
            let member = member.advertise(format!("[fe80::{host}%eth0]:7946"));
            let member = if host == 2 { member.join("[fe80::1%eth0]:7946") } else { member };
            member.spawn().map(|(member, _)| member).map_err(|error| error.to_string())
        })?);
    }
    members[0].serve(&ECHO, 1, |value, _| Ok(value)).expect("it serves");
    let caller = members[1].clone();
    wait_until(|| caller.serving(&ECHO).len(), |servers| *servers == 1);
    // A call dials from its own thread, which has to be on the host.
    let echoed = hosts.namespace(2).run(move || caller.ask(Dest::Any, &ECHO, &7));
    members.iter().for_each(Handle::shutdown);
    assert_eq!(echoed, Ok(7));
    Ok(())
}

fn program_and_library_read_the_same_spellings() -> Result<(), String> {
    let mut hosts = Hosts::new(1)?;
    ip(&hosts, 1, "addr add fd00::2:a/64 dev eth0 nodad\n")?;
    for (text, meant) in [("[10.9.8.1]", "10.9.8.1"), ("fd00::2:a", "fd00::2:a"), ("10.9.8.001", "10.9.8.1")]
    {
        let options = format!("--bind [::]:7946 --advertise {text}");
        Both::start_with(&mut hosts, 1, &options, move |it| it.bind(7000).advertise(text)).wait_for(meant);
        hosts.kill(1);
    }
    Ok(())
}
