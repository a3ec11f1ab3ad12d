//! Reports for operators, from programs on separate hosts: the troubles of each node, `swim check`, and the alerts of
//! packaging/monitoring.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use rustix::thread::gettid;
use serde_json::{Value, json};
use serf_rpc::Client;

use crate::rig::{Namespace, now, pause};

pub(crate) const PROGRAM: &str = env!("CARGO_BIN_EXE_swim-under-test");
const ALERTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/monitoring/alerts.yaml");
/// Time between two scrapes.
const SCRAPE: Duration = Duration::from_secs(3);
/// Time for a cluster to form, or for a trouble to appear, on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
/// An isolated node declares the first of the others dead within this time, which it must not report.
const OUTAGE: Duration = Duration::from_secs(36);
/// Scrapes for which the last state is repeated: longer than any `for` of a rule.
const REPEATED: usize = 120;

pub(crate) type Trial = fn() -> Result<(), String>;

pub(crate) const TRIALS: &[(&str, Trial)] = &[
    ("an_isolated_host_is_one_alert", an_isolated_host_is_one_alert),
    ("both_sides_of_a_split_name_the_smaller_one", both_sides_of_a_split_name_the_smaller_one),
    ("an_even_split_is_one_alert", an_even_split_is_one_alert),
    ("a_host_whose_ports_were_closed_reports_no_other", a_host_whose_ports_were_closed_reports_no_other),
    ("replaced_killed_and_crashing_hosts_are_named", replaced_killed_and_crashing_hosts_are_named),
    ("two_of_four_hosts_without_power_are_named", two_of_four_hosts_without_power_are_named),
    ("a_congested_link_is_not_a_firewall", a_congested_link_is_not_a_firewall),
    ("nodes_behind_one_nat_are_not_ready", nodes_behind_one_nat_are_not_ready),
    ("a_node_without_free_descriptors_says_so", a_node_without_free_descriptors_says_so),
    ("a_state_that_is_a_mounted_file_gets_advice", a_state_that_is_a_mounted_file_gets_advice),
    ("a_cut_between_two_hosts_is_one_finding", a_cut_between_two_hosts_is_one_finding),
    ("a_node_that_listens_on_ipv4_only_is_named", a_node_that_listens_on_ipv4_only_is_named),
    ("an_address_that_every_host_has_is_reported", an_address_that_every_host_has_is_reported),
    (
        "another_cluster_at_the_address_of_a_dead_member_is_not_that_member",
        another_cluster_is_not_the_dead_member,
    ),
];

/// Hosts on a switch, each with a node; killed and removed when dropped.
pub(crate) struct Hosts {
    // First, because a host is removed only when no process runs on it.
    nodes: Vec<Option<Child>>,
    hosts: Vec<Namespace>,
    switch: Namespace,
    folder: PathBuf,
}

fn address(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(10, 9, 8, u8::try_from(host).expect("few hosts"))
}

fn name(host: usize) -> String {
    format!("n{host}")
}

impl Hosts {
    /// Hosts from 1 to `count`, without nodes.
    pub(crate) fn new(count: usize) -> Result<Self, String> {
        static FOLDERS: AtomicUsize = AtomicUsize::new(0);
        let switch = Namespace::new()?;
        // The second switch is for the other side of a split.
        let lines = "link add switch type bridge\nlink set switch up\nlink add other type bridge\nlink set other up\n";
        switch.command("ip -batch -", lines)?;
        let number = FOLDERS.fetch_add(1, Ordering::Relaxed);
        let folder = PathBuf::from(env!("CARGO_TARGET_TMPDIR"))
            .join(format!("operators-{}-{number}", std::process::id()));
        fs::create_dir_all(&folder).map_err(|error| error.to_string())?;
        let mut all = Self { nodes: Vec::new(), hosts: Vec::new(), switch, folder };
        for host in 1..=count {
            let namespace = Namespace::new()?;
            let thread = namespace.run(gettid).as_raw_nonzero();
            let port = format!("link add port{host} type veth peer name eth0 netns {thread}\n");
            all.switch.command("ip -batch -", &port)?;
            all.connect(host, "switch");
            let addr = address(host);
            let own = format!(
                "link set lo up\nlink set eth0 up\naddr add {addr}/24 dev eth0\naddr add fd00::{host}/64 dev eth0 nodad\n"
            );
            namespace.command("ip -batch -", &own)?;
            all.hosts.push(namespace);
            all.nodes.push(None);
        }
        Ok(all)
    }

    /// Hosts with a node each, after the cluster has formed.
    fn with_cluster(count: usize, options: impl Fn(usize) -> String) -> Result<Self, String> {
        let mut hosts = Self::new(count)?;
        for host in 1..=count {
            let addr = address(host);
            hosts.start(host, &format!("--plain --bind {addr}:7946 {}", options(host)));
        }
        hosts.wait_for_check(1, &format!("--expect {count}"), TIMEOUT);
        Ok(hosts)
    }

    /// Starts a node that joins those on the first two hosts, with the name of its host unless the options have
    /// another.
    fn start(&mut self, host: usize, options: &str) {
        let named =
            if options.contains("--name ") { String::new() } else { format!("--name {} ", name(host)) };
        let preset = if options.contains("--preset ") { "" } else { "--preset local " };
        let fixed = format!(
            "run {preset}{named}--join {}:7946,{}:7946 --http {}:7980 --rpc {}",
            address(1),
            address(2),
            address(host),
            self.socket(host)
        );
        self.spawn(host, &format!("{fixed} {options}"));
    }

    pub(crate) fn namespace(&self, host: usize) -> &Namespace {
        &self.hosts[host - 1]
    }

    /// Starts the program with these arguments.
    pub(crate) fn spawn(&mut self, host: usize, arguments: &str) {
        let options: Vec<String> = arguments.split_whitespace().map(Into::into).collect();
        let folder = self.folder.clone();
        let node = self.hosts[host - 1].run(move || {
            // The node ends with the thread of its host, even if this process is killed.
            let mut command = Command::new("setpriv");
            command.env("SWIM_DEFAULT_STATE", "off").env("SWIM_DEFAULT_PRESET", "local");
            command.args(["--pdeathsig", "KILL", PROGRAM]).args(options).current_dir(folder);
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()
        });
        self.nodes[host - 1] = Some(node.expect("setpriv starts a program"));
    }

    /// `kill -9`
    pub(crate) fn kill(&mut self, host: usize) {
        if let Some(mut node) = self.nodes[host - 1].take() {
            // Fails only if it has already ended.
            let _ = node.kill();
            let _ = node.wait();
        }
    }

    /// Returns the path of a file that is removed with the hosts.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    pub(crate) fn socket(&self, host: usize) -> String {
        self.folder.join(format!("{host}.sock")).to_str().expect("UTF-8").to_owned()
    }

    /// Returns the findings of `swim check` on a host: members and texts.
    pub(crate) fn check(&self, host: usize) -> Vec<(String, String)> {
        let output = Command::new(PROGRAM).args(["check", "--json", "--rpc", &self.socket(host)]).output();
        let report: Value = serde_json::from_slice(&output.expect("it runs").stdout).expect("JSON");
        let text = |value: &Value| value.as_str().expect("a text").to_owned();
        let findings = report["findings"].as_array().expect("a list").iter();
        findings.map(|finding| (text(&finding["member"]), text(&finding["text"]))).collect()
    }

    /// Runs `swim check` until it finds nothing.
    pub(crate) fn wait_for_check(&self, host: usize, options: &str, within: Duration) {
        let (rpc, within) = (self.socket(host), format!("{}s", within.as_secs()));
        let args = ["check", "--rpc", &rpc, "--wait", &within].into_iter().chain(options.split_whitespace());
        let output = Command::new(PROGRAM).args(args).output().expect("the program starts");
        let found = [output.stdout, output.stderr].concat();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&found));
    }

    /// Plugs a host into a switch.
    fn connect(&self, host: usize, switch: &str) {
        let line = format!("link set port{host} master {switch}\nlink set port{host} up\n");
        self.switch.command("ip -batch -", &line).expect("ip changes the port");
    }

    /// Drops what arrives at a host and matches this rule of nftables.
    pub(crate) fn drop_input(&self, host: usize, rule: &str) {
        let table = format!(
            "table inet closed {{ chain input {{ type filter hook input priority 0; iif lo accept; {rule} drop\n}}\n}}\n"
        );
        self.hosts[host - 1].command("nft -f -", &table).expect("nft adds a table");
    }

    fn accept_input(&self, host: usize) {
        self.hosts[host - 1].command("nft delete table inet closed", "").expect("nft removes the table");
    }

    /// The metrics of a node, as Prometheus reads them over a separate network. A node that has just started may not
    /// serve them yet.
    fn metrics(&self, host: usize) -> std::io::Result<String> {
        self.get(host, "/metrics")
    }

    fn get(&self, host: usize, path: &'static str) -> std::io::Result<String> {
        let addr = SocketAddr::from((address(host), 7980));
        self.hosts[host - 1].run(move || {
            let mut stream = TcpStream::connect(addr)?;
            stream.set_read_timeout(Some(TIMEOUT))?;
            write!(stream, "GET {path} HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\n\r\n")?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).map(|_| answer)
        })
    }

    /// The troubles that a node reports, without symptoms: kind, member and subject.
    fn troubles(&self, host: usize) -> Vec<String> {
        let metrics = self.metrics(host).unwrap_or_default();
        let labels = metrics.lines().filter_map(|line| line.strip_prefix("swim_trouble{cluster="));
        let labels = labels.filter(|labels| !labels.contains("symptom="));
        labels.map(|labels| labels.split('"').skip(3).step_by(2).collect::<Vec<_>>().join(" ")).collect()
    }

    /// Waits until a node reports exactly these.
    fn wait_for_troubles(&self, host: usize, expected: &[&str]) {
        let end = now() + TIMEOUT;
        loop {
            let troubles = self.troubles(host);
            if troubles == expected {
                return;
            }
            assert!(now() < end, "{} reports {troubles:?}, not {expected:?}", name(host));
            pause(Duration::from_millis(500));
        }
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        (1..=self.nodes.len()).for_each(|host| self.kill(host));
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Series as Prometheus stores them, with a value for each scrape.
#[derive(Default)]
struct Scrapes {
    count: usize,
    series: BTreeMap<String, Vec<Option<String>>>,
}

impl Scrapes {
    /// Scrapes all running nodes, and stores the series that the rules use.
    fn add(&mut self, hosts: &Hosts, rules: &str) {
        for host in (1..=hosts.hosts.len()).filter(|host| hosts.nodes[host - 1].is_some()) {
            for line in hosts.metrics(host).expect("all nodes serve").lines() {
                let Some((series, value)) = line.rsplit_once(' ') else { continue };
                let (metric, labels) = series.split_once('{').unwrap_or((series, "}"));
                if !metric.starts_with("swim_") || !rules.contains(metric) {
                    continue;
                }
                let comma = if labels == "}" { "" } else { "," };
                let series = format!("{metric}{{job=\"swim\",instance=\"{}\"{comma}{labels}", name(host));
                let values = self.series.entry(series).or_default();
                values.resize(self.count, None);
                values.push(Some(value.to_owned()));
            }
        }
        self.count += 1;
    }

    /// Fails unless exactly these alerts fire at any time, each with the host that it names.
    fn expect_alerts(&self, hosts: &Hosts, alerts: &[(&str, Option<usize>)]) {
        let expected = alerts.iter().map(|(alert, host)| {
            let member = host.map_or_else(String::new, |host| format!(", member=\"{}\"", name(host)));
            format!("{{alertname=\"{alert}\"{member}}}")
        });
        let fired = r#"count by (alertname, member) (last_over_time(ALERTS{alertstate="firing"}[1h]))"#;
        if let Err(text) = self.evaluate(hosts, fired, expected.collect()) {
            panic!("{text}");
        }
    }

    /// Evaluates the rules over all scrapes and then over the last one for some minutes. Fails unless the query then returns
    /// exactly the expected series.
    fn evaluate(&self, hosts: &Hosts, query: &str, expected: Vec<String>) -> Result<(), String> {
        let seconds =
            |scrapes: usize| format!("{}s", scrapes * usize::try_from(SCRAPE.as_secs()).expect("few"));
        let series = self.series.clone().into_iter().map(|(series, mut values)| {
            values.resize(self.count, None);
            let last = values.last().cloned().flatten().unwrap_or_else(|| "_".into());
            // Prometheus marks a series as stale at the first scrape without it.
            let values = values.into_iter().map(|value| value.unwrap_or_else(|| "stale".into()));
            let values = values.chain([format!("{last}x{REPEATED}")]).collect::<Vec<_>>().join(" ");
            json!({"series": series, "values": values})
        });
        let expected = expected.into_iter().map(|labels| json!({"labels": labels, "value": 1}));
        let test = json!({
            "rule_files": [ALERTS],
            "evaluation_interval": seconds(1),
            "tests": [{
                "interval": seconds(1),
                "input_series": series.collect::<Value>(),
                "promql_expr_test": [{
                    "expr": query,
                    "eval_time": seconds(self.count + REPEATED - 1),
                    "exp_samples": expected.collect::<Value>(),
                }],
            }],
        });
        // JSON is YAML, too.
        let file = hosts.folder.join("alerts.yaml");
        fs::write(&file, test.to_string()).expect("a file");
        let output = Command::new("promtool").args(["test", "rules"]).arg(file).output();
        let output = output.expect("promtool, of the package prometheus");
        let text = [output.stdout, output.stderr].concat();
        if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&text).into()) }
    }
}

/// Scrapes all nodes during an outage.
fn scrape(hosts: &Hosts, outage: impl FnOnce()) -> Scrapes {
    let rules = fs::read_to_string(ALERTS).expect("the rules");
    let mut scrapes = Scrapes::default();
    scrapes.add(hosts, &rules);
    outage();
    let end = now() + OUTAGE;
    while now() < end {
        pause(SCRAPE);
        scrapes.add(hosts, &rules);
    }
    scrapes
}

/// One host of thirty is cut off from the others, and Prometheus still reaches all.
fn an_isolated_host_is_one_alert() -> Result<(), String> {
    let hosts = Hosts::with_cluster(30, |_| String::new())?;
    let scrapes = scrape(&hosts, || hosts.connect(7, "other"));
    hosts.connect(7, "switch");
    hosts.wait_for_check(1, "--expect 30", Duration::from_secs(20));
    scrapes.expect_alerts(&hosts, &[("SwimCutOff", Some(7))]);
    Ok(())
}

/// A zone of two hosts is cut off from one of four.
fn both_sides_of_a_split_name_the_smaller_one() -> Result<(), String> {
    let zone = |host| if host > 4 { "--zone b" } else { "--zone a" };
    let hosts = Hosts::with_cluster(6, |host| zone(host).into())?;
    let scrapes = scrape(&hosts, || [5, 6].into_iter().for_each(|host| hosts.connect(host, "other")));
    hosts.wait_for_troubles(1, &["failed n5", "failed n6"]);
    hosts.wait_for_troubles(5, &["cut-off n5"]);
    let named = |host| hosts.check(host).into_iter().map(|(member, _)| member).collect::<Vec<_>>();
    assert_eq!((named(1), named(5)), (vec![name(5), name(6)], vec![name(5)]));
    scrapes.expect_alerts(&hosts, &[("SwimPartition", None)]);
    Ok(())
}

fn an_even_split_is_one_alert() -> Result<(), String> {
    let hosts = Hosts::with_cluster(6, |_| String::new())?;
    let scrapes = scrape(&hosts, || (4..=6).for_each(|host| hosts.connect(host, "other")));
    for host in [1, 4] {
        let found = hosts.check(host);
        assert!(found.len() == 1 && found[0].1.contains("2 of 5 other members respond"), "{found:?}");
    }
    scrapes.expect_alerts(&hosts, &[("SwimPartition", None)]);
    Ok(())
}

/// Twelve hosts are replaced twice, then half of the processes are killed, and one crashes in a loop.
fn replaced_killed_and_crashing_hosts_are_named() -> Result<(), String> {
    const COUNT: usize = 12;
    let mut hosts = Hosts::new(3 * COUNT)?;
    let start = |hosts: &mut Hosts, host: usize, seed: usize| {
        hosts.start(host, &format!("--plain --bind {}:7946 --join {}", address(host), address(seed)));
    };
    let wait_for_members = |hosts: &Hosts, host: usize, count: usize| {
        let (line, end) = (format!("swim_members{{state=\"alive\"}} {count}\n"), now() + TIMEOUT);
        while !hosts.metrics(host).is_ok_and(|text| text.contains(&line)) {
            assert!(now() < end, "{} does not know {count} members", name(host));
            pause(Duration::from_millis(200));
        }
    };
    (1..=COUNT).for_each(|host| start(&mut hosts, host, 1));
    (1..=COUNT).for_each(|host| wait_for_members(&hosts, host, COUNT));
    let (rules, mut scrapes) = (fs::read_to_string(ALERTS).expect("the rules"), Scrapes::default());
    for old in 1..=2 * COUNT {
        let new = old + COUNT;
        start(&mut hosts, new, new - 1);
        wait_for_members(&hosts, new, COUNT + 1);
        // Every third host is switched off.
        if old % 3 == 0 {
            hosts.connect(old, "other");
        }
        hosts.kill(old);
        pause(SCRAPE);
        wait_for_members(&hosts, new, COUNT);
        scrapes.add(&hosts, &rules);
    }
    let (last_killed, crashing) = (2 * COUNT + COUNT / 2, 3 * COUNT);
    (2 * COUNT + 1..=last_killed).for_each(|host| hosts.kill(host));
    for _ in 0..5 {
        hosts.kill(crashing);
        pause(SCRAPE);
        scrapes.add(&hosts, &rules);
        start(&mut hosts, crashing, crashing - 1);
        wait_for_members(&hosts, crashing, COUNT / 2);
        pause(SCRAPE);
        scrapes.add(&hosts, &rules);
    }
    let mut alerts: Vec<_> = (1..=last_killed).map(|host| ("SwimMemberFailed", Some(host))).collect();
    alerts.push(("SwimCrashLoop", Some(crashing)));
    scrapes.expect_alerts(&hosts, &alerts);
    Ok(())
}

fn two_of_four_hosts_without_power_are_named() -> Result<(), String> {
    let mut hosts = Hosts::with_cluster(4, |_| String::new())?;
    for host in [3, 4] {
        hosts.connect(host, "other");
    }
    for host in [3, 4] {
        hosts.kill(host);
    }
    let scrapes = scrape(&hosts, || {});
    let failed = [3, 4].map(|host| ("SwimMemberFailed", Some(host)));
    scrapes.expect_alerts(&hosts, &[failed[0], failed[1], ("SwimPartition", None)]);
    let metrics = hosts.metrics(1).map_err(|error| error.to_string())?;
    assert!(!metrics.contains(r#"kind="failed",member="n1""#), "{metrics}");
    Ok(())
}

/// Events wait for a link of 256 kbit/s, for longer than a firewall takes to be reported. Responses have their own connections.
fn a_congested_link_is_not_a_firewall() -> Result<(), String> {
    let hosts = Hosts::with_cluster(3, |_| "--preset lan".into())?;
    hosts.namespace(3).command("tc qdisc add dev eth0 root tbf rate 256kbit burst 4kb latency 200ms", "")?;
    // A busy machine cannot start `swim event` often enough to fill the link.
    let mut client = Client::connect_unix(hosts.socket(3), None).expect("it listens");
    let mut reported = BTreeSet::new();
    for _ in 0..45 {
        for _ in 0..8 {
            client.event("load", &[b'x'; 9_000], true).expect("it is sent");
        }
        pause(Duration::from_secs(1));
        reported.extend((1..=3).flat_map(|host| hosts.troubles(host)));
    }
    assert!(reported.iter().all(|trouble| trouble == "slow n3"), "{reported:?}");
    for host in [1, 3] {
        let found = hosts.check(host);
        assert!(found.iter().all(|(_, text)| !text.contains("firewall")), "{found:?}");
    }
    Ok(())
}

/// Host 3 masquerades a private network with four nodes. They reach all members, and no node outside reaches them.
fn nodes_behind_one_nat_are_not_ready() -> Result<(), String> {
    let mut hosts = Hosts::new(7)?;
    let private = |host: usize| format!("192.168.5.{host}");
    let inside = 4..=7;
    let router =
        "link add inner link eth0 type macvlan\nlink set inner up\naddr add 192.168.5.3/24 dev inner\n";
    hosts.namespace(3).command("ip -batch -", router)?;
    let masquerade =
        "table ip nat { chain out { type nat hook postrouting priority 100; oifname eth0 masquerade\n}\n}\n";
    hosts.namespace(3).command("nft -f -", masquerade)?;
    let forwards = hosts.namespace(3).run(|| fs::write("/proc/sys/net/ipv4/ip_forward", "1"));
    forwards.map_err(|error| error.to_string())?;
    for host in [1, 2] {
        // A router that does not exist, so that the packets are lost without an error.
        hosts.namespace(host).command("ip route add default via 10.9.8.254", "")?;
        hosts.start(host, &format!("--plain --bind {}:7946", address(host)));
    }
    for host in inside.clone() {
        let (public, private) = (address(host), private(host));
        let lines = format!(
            "addr del {public}/24 dev eth0\naddr add {public}/32 dev lo\naddr add {private}/24 dev eth0\n\
             route add default via 192.168.5.3\n"
        );
        hosts.namespace(host).command("ip -batch -", &lines)?;
        hosts.start(host, &format!("--plain --bind {private}:7946"));
    }
    // Each has to say so for longer than a comparison with others takes.
    let (end, mut since) = (now() + TIMEOUT, now());
    while now() < since + OUTAGE {
        let responses: Vec<_> =
            inside.clone().map(|host| hosts.get(host, "/ready").unwrap_or_default()).collect();
        if !responses.iter().all(|response| response.contains("cannot reach its advertised address")) {
            assert!(now() < end, "{:?}", responses.iter().map(|it| it.lines().last()).collect::<Vec<_>>());
            since = now();
        }
        pause(Duration::from_secs(1));
    }
    Ok(())
}

fn a_node_without_free_descriptors_says_so() -> Result<(), String> {
    let mut hosts = Hosts::new(1)?;
    hosts.spawn(1, &format!("run --name n1 --plain --bind {} --rpc off --http {0}", address(1)));
    let (addr, end) = (SocketAddr::from((address(1), 7980)), now() + TIMEOUT);
    while hosts.metrics(1).is_err() {
        assert!(now() < end, "the node does not start");
        pause(Duration::from_millis(200));
    }
    // Opened before, because the node cannot accept it later.
    let mut stream = hosts.namespace(1).run(move || TcpStream::connect(addr)).expect("it listens");
    pause(Duration::from_secs(1));
    let pid = hosts.nodes[0].as_ref().expect("it runs").id();
    hosts.namespace(1).command(&format!("prlimit --pid {pid} --nofile=3:"), "")?;
    pause(SCRAPE);
    write!(stream, "GET /state HTTP/1.1\r\nHost: {addr}\r\n\r\n").expect("it is open");
    let mut state = String::new();
    stream.read_to_string(&mut state).expect("a response");
    assert!(state.contains("no free file descriptor") && !state.contains("`bind`"), "{state}");
    Ok(())
}

/// As with `docker run -v ./state:/state`.
fn a_state_that_is_a_mounted_file_gets_advice() -> Result<(), String> {
    let mut hosts = Hosts::new(1)?;
    let (state, rpc) = (hosts.file("state"), hosts.socket(1));
    fs::write(&state, "").map_err(|error| error.to_string())?;
    let script = r#"mount --bind "$1" "$1" && exec "$0" run --name n1 --plain --state "$1" --rpc "$2""#;
    let node = hosts.namespace(1).run(move || {
        let mut command = Command::new("setpriv");
        command
            .args(["--pdeathsig", "KILL", "unshare", "--mount", "sh", "-c", script, PROGRAM])
            .arg(state)
            .arg(rpc);
        command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()
    });
    hosts.nodes[0] = Some(node.map_err(|error| error.to_string())?);
    let end = now() + TIMEOUT;
    while !Path::new(&hosts.socket(1)).exists() {
        assert!(now() < end, "the node does not start");
        pause(Duration::from_millis(200));
    }
    while !hosts.check(1).iter().any(|(_, text)| text.contains("mount its directory")) {
        assert!(now() < end, "{:?}", hosts.check(1));
        pause(Duration::from_millis(500));
    }
    Ok(())
}

/// Its own connections still reach others, so it reports lost datagrams.
fn a_host_whose_ports_were_closed_reports_no_other() -> Result<(), String> {
    let hosts = Hosts::with_cluster(20, |_| String::new())?;
    hosts.drop_input(3, "meta l4proto { tcp, udp } th dport 7946");
    hosts.wait_for_troubles(1, &["failed n3"]);
    hosts.wait_for_troubles(3, &["unreachable n3"]);
    hosts.accept_input(3);
    hosts.wait_for_check(1, "--expect 20", Duration::from_secs(20));
    Ok(())
}

fn a_cut_between_two_hosts_is_one_finding() -> Result<(), String> {
    let hosts = Hosts::with_cluster(3, |_| String::new())?;
    for (host, other) in [(2, 3), (3, 2)] {
        hosts.drop_input(host, &format!("ip saddr {}", address(other)));
    }
    for host in [2, 3] {
        hosts.wait_for_troubles(host, &["apart n2 n3"]);
    }
    for host in 1..=3 {
        let found = hosts.check(host);
        assert!(found.len() == 1 && found[0].1.contains("check the network between the two"), "{found:?}");
    }
    Ok(())
}

fn a_node_that_listens_on_ipv4_only_is_named() -> Result<(), String> {
    let mut hosts = Hosts::new(3)?;
    for host in [1, 2] {
        hosts.start(host, &format!("--plain --bind [::]:7946 --advertise [fd00::{host}]:7946"));
    }
    hosts.start(3, &format!("--plain --bind {}:7946", address(3)));
    hosts.wait_for_troubles(3, &["blocked n3"]);
    let found = hosts.check(3);
    assert!(found.len() == 1 && found[0].1.contains("set `bind = \"[::]:7946\"`"), "{found:?}");
    Ok(())
}

/// Virtual machines behind NAT all have 10.0.2.15.
fn an_address_that_every_host_has_is_reported() -> Result<(), String> {
    let mut hosts = Hosts::new(3)?;
    for host in 1..=3 {
        hosts.hosts[host - 1].command("ip -batch -", "addr add 10.0.2.15/32 dev lo\n")?;
        let advertised = if host == 3 { Ipv4Addr::new(10, 0, 2, 15) } else { address(host) };
        hosts.start(host, &format!("--plain --bind 0.0.0.0:7946 --advertise {advertised}:7946"));
    }
    hosts.wait_for_troubles(1, &["unreachable n3"]);
    let found = hosts.check(1);
    assert!(found.iter().any(|(member, text)| member == "n3" && text.contains("reaches itself")));
    assert!(found.iter().all(|(_, text)| !text.contains("another name")), "{found:?}");
    Ok(())
}

/// As a pod of another cluster gets the address of one that ended.
fn another_cluster_is_not_the_dead_member() -> Result<(), String> {
    let mut hosts = Hosts::with_cluster(3, |_| String::new())?;
    hosts.kill(3);
    hosts.wait_for_troubles(1, &["failed n3"]);
    let key = hosts.folder.join("other.key");
    let made = Command::new(PROGRAM).arg("keygen").arg(&key).output();
    assert!(made.is_ok_and(|made| made.status.success()));
    hosts.start(3, &format!("--name stranger --key-file {} --bind {}:7946", key.display(), address(3)));
    hosts.wait_for_troubles(1, &["failed n3", "wrong-key 10.9.8.3"]);
    let found = hosts.check(1);
    let unknown = found.iter().find(|(member, _)| member == "10.9.8.3").expect("a finding");
    assert!(unknown.1.contains("if it belongs to this cluster"), "{found:?}");
    Ok(())
}
