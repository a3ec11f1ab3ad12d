//! Six hosts restart one after the other, as in an upgrade. Meanwhile a client asks for all names.

use std::convert::Infallible;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use libtest_mimic::Trial;
use rustix::process::Signal;
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, Question, RCODE, TYPE};
use tests::udp;

use crate::process::{PATIENT, Swim, TIMEOUT, eventually, free_addr};
use crate::scratch::Scratch;

const HOSTS: usize = 6;

/// Maintains a list of the live members.
const LIST_SCRIPT: &str = r#"
while read -r name rest; do
    grep -vxF "$name" "$1" > "$1.new"
    [ "$SERF_EVENT" != member-join ] || echo "$name" >> "$1.new"
    mv "$1.new" "$1"
done
"#;

/// Expected DNS responses. The client holds the lock during its queries.
struct Expected {
    /// Name servers of the running nodes.
    servers: Vec<SocketAddr>,
    /// A member that has left has a name, but no address.
    restarting: Option<String>,
}

struct Host {
    name: String,
    settings: Vec<(&'static str, String)>,
    /// Command socket.
    rpc: String,
    dns: SocketAddr,
    /// List of live members that the handler maintains.
    list: String,
    node: Swim,
}

fn ip(number: usize) -> Ipv4Addr {
    Ipv4Addr::new(127, 0, 2, u8::try_from(number).expect("a few hosts"))
}

fn name(number: usize) -> String {
    format!("web-{number}")
}

fn arguments() -> impl Iterator<Item = &'static str> {
    ["run", "--json"].into_iter().chain(PATIENT.split(' '))
}

impl Host {
    /// Starts the node. Later starts find the cluster through the state.
    fn start(scratch: &Scratch, number: usize, join: &str) -> Self {
        let file = |kind: &str| scratch.path(&format!("{number}.{kind}"));
        let (rpc, dns, list) = (file("sock"), free_addr(), scratch.file(&format!("{number}.list"), ""));
        let settings = vec![
            ("SWIM_NAME", name(number)),
            ("SWIM_BIND", SocketAddr::from((ip(number), free_addr().port())).to_string()),
            ("SWIM_KEY_FILE", scratch.path("cluster.key")),
            ("SWIM_STATE", file("state")),
            ("SWIM_RPC", rpc.clone()),
            ("SWIM_SERVE_DNS", dns.to_string()),
            (
                "SWIM_ON",
                format!("member-join,member-leave,member-failed=sh {} {list}", scratch.path("list.sh")),
            ),
            ("SWIM_SERVICE", "web:8080=true".into()),
        ];
        let environment =
            settings.iter().map(|(name, value)| (*name, value.as_str())).chain([("SWIM_JOIN", join)]);
        let node = Swim::start_in(&environment.collect::<Vec<_>>(), arguments());
        Self { name: name(number), settings, rpc, dns, list, node }
    }

    /// Stops the node, and starts it again.
    fn restart(&mut self, expected: &Mutex<Expected>) {
        let lock = || expected.lock().expect("no answer was wrong");
        lock().servers.retain(|server| *server != self.dns);
        lock().restarting = Some(self.name.clone());
        self.node.signal(Signal::TERM);
        assert!(self.node.has_ended(TIMEOUT), "{} leaves", self.name);
        let environment: Vec<_> = self.settings.iter().map(|(name, value)| (*name, value.as_str())).collect();
        self.node = Swim::start_in(&environment, arguments());
        self.wait_for_others();
        // A node also joins while it waits for this port, and a query that arrives meanwhile is lost.
        self.node.wait_for("dns", |_| true);
        // A member may be known before its registers, because the seed may not have those of the last restart yet.
        for name in (1..=HOSTS).map(name).filter(|name| *name != self.name) {
            self.node.wait_for("updated", |event| event["name"] == name && event["key"] == "service/web");
        }
        lock().servers.push(self.dns);
    }

    fn wait_for_others(&mut self) {
        for name in (1..=HOSTS).map(name).filter(|name| *name != self.name) {
            self.node.wait_for_member("joined", &name);
        }
    }

    /// The number of members that this node considers alive.
    fn alive(&self) -> usize {
        let listed = Swim::run(["members", "--status", "alive", "--json", "--rpc", &self.rpc]).json();
        listed["members"].as_array().expect("a list").len()
    }

    fn listed(&self) -> Vec<String> {
        let text = fs::read_to_string(&self.list).unwrap_or_default();
        let mut names: Vec<_> = text.lines().map(ToOwned::to_owned).collect();
        names.sort();
        names
    }
}

/// Returns the addresses for a name that exists.
fn resolve(server: SocketAddr, name: &str) -> Vec<Ipv4Addr> {
    let mut query = Packet::new_query(7);
    query.questions.push(Question::new(
        Name::new(name).expect(name),
        TYPE::A.into(),
        CLASS::IN.into(),
        false,
    ));
    let query = query.build_bytes_vec().expect("a question");
    let (answer, _) =
        udp::request(server, &query, TIMEOUT).unwrap_or_else(|error| panic!("{server} for {name}: {error}"));
    let answer = Packet::parse(&answer).expect("an answer");
    assert_eq!(answer.rcode(), RCODE::NoError, "{name}");
    let address =
        |data: &RData<'_>| if let RData::A(a) = data { Some(Ipv4Addr::from(a.address)) } else { None };
    answer.answers.iter().filter_map(|record| address(&record.rdata)).collect()
}

/// Asks all running name servers for all names.
fn check_names(Expected { servers, restarting }: &Expected) {
    for server in servers {
        let service = resolve(*server, "web.swim");
        for number in 1..=HOSTS {
            let found = resolve(*server, &format!("{}.node.swim", name(number)));
            if restarting.as_ref() != Some(&name(number)) {
                assert_eq!(found, [ip(number)], "{}", name(number));
                assert!(
                    service.contains(&ip(number)),
                    "{server} has web.swim at {service:?}, while {restarting:?} restarts"
                );
            }
        }
    }
}

/// Waits until all nodes know all members and their services, and until all handlers have complete lists.
fn check_views(hosts: &[Host]) {
    let names: Vec<_> = (1..=HOSTS).map(name).collect();
    for host in hosts {
        assert!(eventually(|| host.alive() == HOSTS), "{}: {} are alive", host.name, host.alive());
        assert!(eventually(|| host.listed() == names), "{}: {:?}", host.name, host.listed());
        assert!(eventually(|| resolve(host.dns, "web.swim").len() == HOSTS), "all services are healthy");
    }
}

pub(crate) fn trials() -> Vec<Trial> {
    vec![tests::full_trial("restarts::names_and_lists_are_complete_while_six_hosts_restart", restart_all)]
}

fn restart_all() {
    let scratch = Scratch::new();
    scratch.key("cluster.key");
    scratch.file("list.sh", LIST_SCRIPT);
    let mut first = Host::start(&scratch, 1, "");
    let join = first.node.place();
    let mut hosts = vec![first];
    hosts.extend((2..=HOSTS).map(|number| Host::start(&scratch, number, &join)));
    hosts.iter_mut().for_each(Host::wait_for_others);
    check_views(&hosts);

    let servers = hosts.iter().map(|host| host.dns).collect();
    let expected = Mutex::new(Expected { servers, restarting: None });
    let (running, has_ended) = mpsc::channel::<Infallible>();
    thread::scope(|scope| {
        let expected = &expected;
        scope.spawn(move || {
            while has_ended.recv_timeout(Duration::from_millis(10)) == Err(RecvTimeoutError::Timeout) {
                check_names(&expected.lock().expect("the test runs"));
            }
        });
        // Dropped also if the test fails.
        let _running = running;
        // The second round begins with states that were written after a restart.
        for _round in 0..2 {
            for number in 0..HOSTS {
                hosts[number].restart(expected);
                check_views(&hosts);
                expected.lock().expect("no answer was wrong").restarting = None;
            }
        }
    });
}
