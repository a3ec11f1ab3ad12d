//! Three nodes of `swim run`, whose tags and keys an operator changes during the faults.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{scope, sleep, spawn};

use serf_rpc::{Client, Error, KeyReport, Status};
use sim_kernel::{Host, Sim};
use socket2::{SockRef, TcpKeepalive};

use super::{
    FAULTY_TIME, KEY, KEY_FILE, NAMES, SECOND, STATE_FILE, assert_clean_starts, eventually, member_host,
    power_cycle, random, search, sleep_up_to,
};

const TOKEN_FILE: &str = "/var/tmp/rpc.token";
const TOKEN: &str = "5d0f2a77c1e4";
const SECOND_KEY: &str = "aes-256-gcm:77c1e45d0f2a77c1e45d0f2a77c1e45d0f2a77c1e45d0f2a77c1e45d0f2a77c1";

type Tags = BTreeMap<String, String>;

fn start_node(sim: &Sim, name: &str) -> Host {
    let arguments = format!(
        "run --name {name} --adapter {name} --preset lan --join tokio:7946 --set role=web --key-file {KEY_FILE} \
         --state {STATE_FILE} --rpc 0.0.0.0:7373 --rpc-auth-file {TOKEN_FILE}"
    );
    member_host(sim, name).args(arguments.split(' ')).file(TOKEN_FILE, TOKEN).start(agent::main)
}

/// Connects to a node. A command has no timeout, because a paused node would still run it later, after newer commands.
fn connect(name: &str) -> Result<Client<TcpStream>, Error> {
    let address = (name, 7373).to_socket_addrs()?.find(SocketAddr::is_ipv4).expect("an address");
    let socket = TcpStream::connect_timeout(&address, 2 * SECOND)?;
    // Detects a loss of power once the host is back, and outlasts every partition.
    let keepalive = TcpKeepalive::new().with_time(SECOND).with_interval(SECOND).with_retries(120);
    SockRef::from(&socket).set_tcp_keepalive(&keepalive)?;
    Client::over(socket, Some(TOKEN))
}

/// The tags that a node may have: those of the last acknowledged command, or of a later command.
struct TagModel {
    name: &'static str,
    possible: Vec<Tags>,
    commands: u32,
}

impl TagModel {
    fn new(name: &'static str) -> Self {
        Self { name, possible: vec![Tags::from([("role".into(), "web".into())])], commands: 0 }
    }

    /// Returns the node's own tags, and asserts that they are possible.
    fn check(&self, node: &mut Client<TcpStream>) -> Result<Tags, Error> {
        let own = node.members()?.into_iter().find(|member| member.name == self.name);
        let tags = own.expect("a node lists itself").tags;
        assert!(self.possible.contains(&tags), "{} has {tags:?}, not one of {:?}", self.name, self.possible);
        Ok(tags)
    }

    /// Sets a new tag value, and changes, removes or restores the tag of the settings.
    fn change(&mut self) -> Result<(), Error> {
        let mut node = connect(self.name)?;
        self.check(&mut node)?;
        self.commands += 1;
        let number = self.commands.to_string();
        let mut set = vec![("number", &*number)];
        set.extend([Some("web"), Some("db"), None][random(3) as usize].map(|role| ("role", role)));
        let tags: Tags = set.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        self.possible.push(tags.clone());
        node.tags(&set, &["role"])?;
        self.possible = vec![tags];
        Ok(())
    }
}

/// Changes between two keys for ever, as the manual describes: it repeats each step until all members acknowledge it.
struct KeyRotation {
    old: &'static str,
    new: &'static str,
    step: Step,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    Install,
    Use,
    Remove,
}

impl KeyRotation {
    /// Lists the keys, and asserts that no member has undone an acknowledged step.
    fn check(&self, node: &mut Client<TcpStream>) -> Result<KeyReport, Error> {
        let report = node.list_keys()?;
        let required: &[_] = match self.step {
            Step::Install => &[self.old],
            Step::Use => &[self.old, self.new],
            Step::Remove => &[self.new],
        };
        for key in required {
            let holders = report.keys.get(&fingerprint(key));
            assert_eq!(holders, Some(&report.answered), "a key is lost before {:?}: {report:?}", self.step);
        }
        // The report names the members that seal with another key.
        assert!(self.step == Step::Use || report.messages.is_empty(), "before {:?}: {report:?}", self.step);
        Ok(report)
    }

    /// Attempts the next step.
    fn advance(&mut self) -> Result<(), Error> {
        let mut node = connect(NAMES[random(3) as usize])?;
        self.check(&mut node)?;
        let (report, next) = match self.step {
            Step::Install => (node.install_key(self.new)?, Step::Use),
            Step::Use => (node.use_key(self.new)?, Step::Remove),
            Step::Remove => (node.remove_key(self.old)?, Step::Install),
        };
        // Members that have failed are not asked.
        if report.answered as usize == NAMES.len() {
            println!("all members acknowledge {:?}", self.step);
            self.step = next;
            if next == Step::Install {
                (self.old, self.new) = (self.new, self.old);
            }
        }
        Ok(())
    }
}

fn fingerprint(key: &str) -> String {
    key.parse::<swim_core::Key>().expect("a key").fingerprint().to_string()
}

/// Succeeds if each node lists all nodes as alive, with their own tags, and they all respond to a query.
fn check_agreement(tags: &[TagModel], keys: &KeyRotation) -> Result<(), String> {
    let describe = |error: Error| error.to_string();
    let mut nodes = Vec::new();
    let mut expected = BTreeMap::new();
    for model in tags {
        let mut node = connect(model.name).map_err(describe)?;
        expected.insert(model.name.to_owned(), model.check(&mut node).map_err(describe)?);
        nodes.push((model.name, node));
    }
    for (name, mut node) in nodes {
        let members = node.members().map_err(describe)?.into_iter();
        let alive = members.filter(|member| member.status == Status::Alive && !member.suspected);
        let listed: BTreeMap<_, _> = alive.map(|member| (member.name, member.tags)).collect();
        if listed != expected {
            return Err(format!("{name} lists {listed:?} as alive, not {expected:?}"));
        }
        keys.check(&mut node).map_err(describe)?;
    }
    Ok(())
}

#[test]
fn nodes_keep_acknowledged_tags_and_keys_and_agree_after_any_faults() {
    search(10, |sim| {
        let hosts = NAMES.map(|name| start_node(sim, name));
        let mut tags = NAMES.map(TagModel::new);
        let mut keys = KeyRotation { old: KEY, new: SECOND_KEY, step: Step::Install };
        let has_faults = &AtomicBool::new(true);
        // Commands may fail during the faults. The models allow for that.
        scope(|scope| {
            for model in &mut tags {
                scope.spawn(move || {
                    while has_faults.load(Relaxed) {
                        let _ = model.change();
                        sleep_up_to(8 * SECOND);
                    }
                });
            }
            scope.spawn(|| {
                while has_faults.load(Relaxed) {
                    let _ = keys.advance();
                    sleep_up_to(4 * SECOND);
                }
            });
            sim.sleep_with_faults(FAULTY_TIME);
            has_faults.store(false, Relaxed);
        });
        eventually(|| check_agreement(&tags, &keys));

        // The rotation can be completed, and a loss of power right after it does not bring the old key back.
        let new = keys.new;
        eventually(|| {
            keys.advance().map_err(|error| error.to_string())?;
            (keys.old == new).then_some(()).ok_or(format!("the rotation is at {:?}", keys.step))
        });
        power_cycle(&hosts);
        eventually(|| check_agreement(&tags, &keys));
        let report = eventually(|| {
            connect(NAMES[0]).and_then(|mut node| node.list_keys()).map_err(|error| error.to_string())
        });
        assert_eq!(report.keys.len(), 1, "a removed key is back: {report:?}");
        assert_clean_starts(&hosts);
    });
}

/// Starts a cluster of one node, and connects to it once it has saved its state.
fn single_node(sim: &Sim) -> (Host, Client<TcpStream>) {
    let host = start_node(sim, NAMES[0]);
    sleep(3 * SECOND);
    (host, connect(NAMES[0]).unwrap())
}

#[test]
fn a_removed_key_does_not_return_after_a_loss_of_power() {
    // The seed decides whether a removal that was not flushed reaches the disk.
    sim_kernel::run(0..6, |sim| {
        let (host, mut node) = single_node(sim);
        node.install_key(SECOND_KEY).unwrap();
        node.remove_key(SECOND_KEY).unwrap();
        power_cycle(&[host]);
        sleep(SECOND);
        assert_eq!(connect(NAMES[0]).unwrap().list_keys().unwrap().keys.len(), 1);
    });
}

#[test]
fn a_command_fails_if_its_tags_cannot_be_saved() {
    sim_kernel::run(0, |sim| {
        let (host, mut node) = single_node(sim);
        host.set_free_space(0);
        let error = node.tags(&[("role", "db")], &[]).unwrap_err().to_string();
        assert!(error.contains("a restart will undo this"), "{error}");
    });
}

#[test]
fn a_command_fails_if_its_directory_cannot_be_flushed() {
    sim_kernel::run(0, |sim| {
        let (host, mut node) = single_node(sim);
        host.set_disk_latency(SECOND);
        let command = spawn(move || node.tags(&[("role", "db")], &[]));
        // The node is flushing the file, and opens the directory next.
        sleep(SECOND / 2);
        host.set_descriptor_limit(0);
        let error = command.join().unwrap().unwrap_err().to_string();
        assert!(error.contains("a restart will undo this"), "{error}");
    });
}

#[test]
fn a_node_starts_on_a_full_disk_and_creates_its_directory_later() {
    sim_kernel::run(0, |sim| {
        let host = start_node(sim, NAMES[0]);
        host.set_free_space(0);
        sleep(3 * SECOND);
        let mut node = connect(NAMES[0]).unwrap();
        host.set_free_space(1 << 20);
        sleep(2 * SECOND);
        node.tags(&[("role", "db")], &[]).unwrap();
        assert_clean_starts(&[host]);
    });
}
