//! Five hosts migrate from Serf to swim, with the steps of `docs/migrating.md`. Handlers maintain a list of backends on
//! each host, and a client continuously reads all lists.

use std::fs::{self, File};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use super::{Agent, PROGRAM, serf, wait_for_watches};
use crate::process::{PATIENT, Swim, eventually, free_addr};
use crate::scratch::Scratch;

/// Maintains a list of the members with the role `web` that are in service.
const LIST_SCRIPT: &str = r#"
while read -r name addr role tags; do
    grep -vxF "$addr" "$1" > "$1.new"
    case "$SERF_EVENT $role $tags" in
        *drain=yes*) ;;
        "member-join web "* | "member-update web "*) echo "$addr" >> "$1.new" ;;
    esac
    mv "$1.new" "$1"
done
"#;
const HOSTS: usize = 5;
const TOKEN: &str = "s3cret";

/// The files of all hosts.
struct Stage {
    scratch: Scratch,
    /// Addresses of the agents for members and for commands.
    ports: [u16; 2],
    key: String,
}

/// A host with its agent, and the node that replaces it.
struct Host<'a> {
    stage: &'a Stage,
    number: usize,
    agent: Agent,
    node: Option<Swim>,
    /// Lines that the node has printed.
    settings: String,
}

impl Stage {
    fn new() -> Self {
        let (_, key) = serf("", "keygen");
        // The second address is for the nodes.
        let [port, _, rpc] = [(); 3].map(|()| free_addr().port());
        let stage = Self { scratch: Scratch::new(), ports: [port, rpc], key: key.trim().into() };
        for number in 1..=HOSTS + 1 {
            fs::create_dir(stage.scratch.path(&number.to_string())).expect("a folder");
            fs::write(stage.file(number, "backends"), "").expect("a file");
            fs::write(stage.file(number, "tags.json"), r#"{"role": "web"}"#).expect("a file");
            fs::write(stage.file(number, "keyring.json"), json!([stage.key]).to_string()).expect("a file");
            fs::write(stage.file(number, "cluster.key"), &stage.key).expect("a file");
            fs::write(stage.file(number, "rpc.token"), TOKEN).expect("a file");
            fs::write(stage.file(number, "keep.sh"), LIST_SCRIPT).expect("a file");
            let handlers = [stage.keep(number), stage.deploy(number)];
            let tags = stage.file(number, "tags.json");
            stage.write_serf(number, &json!({"tags_file": tags, "event_handlers": handlers}));
        }
        stage
    }

    fn file(&self, number: usize, name: &str) -> String {
        self.scratch.path(&format!("{number}/{name}"))
    }

    fn keep(&self, number: usize) -> String {
        let [script, list] = ["keep.sh", "backends"].map(|name| self.file(number, name));
        format!("member-join,member-update,member-leave,member-failed=sh {script} {list}")
    }

    fn deploy(&self, number: usize) -> String {
        format!("user:deploy=cat >> {}", self.file(number, "deployed"))
    }

    fn write_serf(&self, number: usize, more: &Value) {
        let [port, rpc] = self.ports;
        let mut settings = json!({
            "node_name": format!("web-{number}"),
            "bind": format!("{}:{port}", ip(number)),
            "rpc_addr": format!("{}:{rpc}", ip(number)),
            "rpc_auth": TOKEN,
            "retry_join": [ip(1), ip(2)],
            "retry_interval": "1s",
            "keyring_file": self.file(number, "keyring.json"),
            "snapshot_path": self.file(number, "snapshot"),
            "rejoin_after_leave": true,
        });
        for (key, value) in more.as_object().expect("an object") {
            settings[key] = value.clone();
        }
        fs::write(self.file(number, "serf.json"), settings.to_string()).expect("a file");
    }

    /// The list of backends on a host.
    fn backends(&self, number: usize) -> Vec<String> {
        let text = fs::read_to_string(self.file(number, "backends")).expect("a list");
        let mut backends: Vec<_> = text.lines().map(ToOwned::to_owned).collect();
        backends.sort();
        backends
    }

    /// Waits until all hosts have these backends.
    fn wait_for(&self, backends: &[String]) {
        let lists = || (1..=HOSTS).map(|number| self.backends(number)).collect::<Vec<_>>();
        assert!(eventually(|| lists().iter().all(|list| list == backends)), "{:?}", lists());
    }

    fn wait_until_deployed(&self, version: &str) {
        let deployed = |number| fs::read_to_string(self.file(number, "deployed")).unwrap_or_default();
        let is_deployed = |number| deployed(number).lines().last() == Some(version);
        assert!(eventually(|| (1..=HOSTS).all(is_deployed)), "all hosts deploy {version}");
    }
}

/// The address of a host, and of the backend on it.
fn ip(number: usize) -> String {
    format!("127.0.1.{number}")
}

impl<'a> Host<'a> {
    fn start(stage: &'a Stage, number: usize) -> Self {
        let log = File::create(stage.file(number, "serf.log")).expect("a file");
        let mut agent = Command::new(PROGRAM);
        agent.args(["agent", &format!("-config-file={}", stage.file(number, "serf.json"))]);
        let agent = Agent(agent.stdout(log).stderr(Stdio::null()).spawn().expect("it starts"));
        Self { stage, number, agent, node: None, settings: String::new() }
    }

    fn file(&self, name: &str) -> String {
        self.stage.file(self.number, name)
    }

    /// Runs a command of Serf on the agent or node that listens at its usual port.
    fn serf(&self, command: &str, args: &str) -> String {
        let rpc = format!("{}:{}", ip(self.number), self.stage.ports[1]);
        let (code, text) = serf(&rpc, &format!("{command} -rpc-auth={TOKEN} {args}"));
        assert_eq!(code, 0, "serf {command} at host {}: {text}", self.number);
        text
    }

    /// Step 1. This test commands the node through a separate socket.
    fn start_node(&mut self) {
        let made = Swim::run(["config", "--from-serf", &self.file("serf.json")]).success();
        let settings = made.lines.join("\n").replace("/etc/swim/", &self.file(""));
        let settings = settings.replace("/var/lib/swim/", &self.file(""));
        self.settings = format!("rpc = '{}'\n{settings}", self.file("rpc.sock"));
        fs::write(self.file("swim.toml"), &self.settings).expect("a file");
        let args = ["run", "--json", "--config", &self.file("swim.toml")];
        let mut node = Swim::start(args.into_iter().chain(PATIENT.split(' ')));
        node.addr();
        self.node = Some(node);
    }

    fn reload_node(&mut self) {
        fs::write(self.file("swim.toml"), &self.settings).expect("a file");
        let node = self.node.as_mut().expect("it runs");
        node.signal(Signal::HUP);
        let is_it = |event: &Value| event["event"] == "reloaded" || event["event"] == "reload_refused";
        let reported = node.wait_for_new("a reload", is_it);
        assert_eq!(reported["needs_restart"], json!([]), "{reported}");
    }

    /// Step 2: the node runs the handlers, and the agent keeps those for user events.
    fn hand_over(&mut self) {
        self.settings = self.settings.replace("\n# on", "\non");
        self.reload_node();
        let handlers = [self.stage.deploy(self.number)];
        self.stage.write_serf(self.number, &json!({"tags": {"role": "web"}, "event_handlers": handlers}));
        let id = i32::try_from(self.agent.0.id()).ok().and_then(Pid::from_raw).expect("a number");
        kill_process(id, Signal::HUP).expect("it runs");
        let log = || fs::read_to_string(self.file("serf.log")).expect("a log");
        assert!(
            eventually(|| log().contains("Reloading configuration")),
            "the agent reads its settings again"
        );
    }

    fn stop_agent(&mut self) {
        self.serf("leave", "");
        self.agent.0.wait().expect("it ends");
    }

    /// The rest of step 3: the node accepts commands at the agent's address.
    fn take_port(&mut self) {
        let (_own_socket, settings) = self.settings.split_once('\n').expect("two lines");
        self.settings = settings.replace("\n# rpc", "\nrpc");
        self.reload_node();
    }
}

/// Stops the client, also if the test fails.
struct Reading<'a>(&'a AtomicBool);

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

pub(crate) fn lists_of_backends_are_complete_while_five_hosts_move() {
    let stage = Stage::new();
    let mut hosts: Vec<_> = (1..=HOSTS).map(|number| Host::start(&stage, number)).collect();
    let backends: Vec<_> = (1..=HOSTS).map(ip).collect();
    stage.wait_for(&backends);
    let is_reading = AtomicBool::new(true);
    thread::scope(|scope| {
        scope.spawn(|| {
            while is_reading.load(Ordering::Relaxed) {
                for number in 1..=HOSTS {
                    let found = stage.backends(number);
                    let has_all = backends.iter().all(|backend| found.contains(backend));
                    assert!(has_all, "host {number} has only {found:?}");
                }
                thread::park_timeout(Duration::from_millis(1));
            }
        });
        let _reading = Reading(&is_reading);

        hosts.iter_mut().for_each(Host::start_node);
        let socket = hosts[0].file("rpc.sock");
        Swim::run(["check", "--expect", "5", "--wait", "2m", "--rpc", &socket]).success();

        for host in &mut hosts {
            host.hand_over();
            if host.number == 2 {
                // By now nodes maintain some of the lists, and agents the others.
                let mut guest = Host::start(&stage, HOSTS + 1);
                guest.start_node();
                stage.wait_for(&[&backends[..], &[ip(HOSTS + 1)]].concat());
                wait_for_watches(&guest.file("rpc.sock"));
                // Ends without a leave.
                drop(guest);
                stage.wait_for(&backends);
            }
        }
        hosts[0].serf("event", "deploy v1");
        stage.wait_until_deployed("v1");

        hosts.iter_mut().for_each(Host::stop_agent);
        hosts.iter_mut().for_each(Host::take_port);
        hosts[0].serf("event", "deploy v2");
        stage.wait_until_deployed("v2");
        let members = hosts[HOSTS - 1].serf("members", "-status=alive");
        assert_eq!(members.lines().count(), HOSTS, "{members}");
    });
    stage.wait_for(&backends);
}
