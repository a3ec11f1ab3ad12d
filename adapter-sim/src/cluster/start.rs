//! Starts a simulated member as `Builder::spawn` starts a real one: with an address, seeds, an epoch and its saved state.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use swim_core::{
    Addr, ClusterId, Config, Epoch, Instant, Key, Keyring, Local, Name, Node, Record, SeedList, Snapshot,
    ZONE, is_reserved,
};
use swim_driver::internal::copy_snapshot;
use swim_talk::{Talk, TalkConfig};

use super::{KEY, NAME, PORT};
use crate::time::BEGIN;

/// Interval at which a running member saves its state, as the driver does after an important change.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// The addresses of members, numbered in the order in which they are first named.
#[derive(Default)]
pub(super) struct Addresses {
    count: u16,
    /// Addresses of the spawned members.
    spawned: Rc<RefCell<Vec<Addr>>>,
    by_name: BTreeMap<String, Addr>,
}

pub(super) enum Seeds {
    /// All other members that were spawned before each start.
    Spawned(Rc<RefCell<Vec<Addr>>>),
    Named(Vec<Addr>),
}

impl Addresses {
    /// Returns the address of a new member. A second member with the same name gets another one.
    pub(super) fn assign(&mut self, name: &Name) -> Addr {
        let mut addr = self.of(name.as_str());
        if self.spawned.borrow().contains(&addr) {
            addr = self.next();
        }
        self.spawned.borrow_mut().push(addr.clone());
        addr
    }

    pub(super) fn seeds(&mut self, names: Option<&[String]>) -> Seeds {
        match names {
            Some(names) => Seeds::Named(names.iter().map(|name| self.of(name)).collect()),
            None => Seeds::Spawned(Rc::clone(&self.spawned)),
        }
    }

    fn of(&mut self, name: &str) -> Addr {
        if let Some(addr) = self.by_name.get(name) {
            return addr.clone();
        }
        let addr = self.next();
        self.by_name.insert(name.into(), addr.clone());
        addr
    }

    fn next(&mut self) -> Addr {
        self.count += 1;
        let [high, low] = self.count.to_be_bytes();
        SocketAddr::from(([10, 0, high, low], PORT)).into()
    }
}

/// The settings of a member, for each of its starts.
pub(super) struct Starter {
    pub(super) name: Name,
    pub(super) config: Config,
    pub(super) talk: TalkConfig,
    pub(super) zone: Option<String>,
    pub(super) seeds: Seeds,
    /// Age of the next process, which only the first one has.
    pub(super) uptime: Cell<Duration>,
    pub(super) last_epoch: Cell<Option<Epoch>>,
}

impl Starter {
    pub(super) fn start(&self, addr: Addr, seed: [u8; 32], now: Instant, file: Option<&StateFile>) -> Talk {
        let Self { name, config, .. } = self;
        let (elapsed, uptime) = (now.since(Instant::ZERO), self.uptime.take());
        // A node derives the dates of its writes from its epoch and the time since its start.
        let started = Instant::ZERO + elapsed.saturating_sub(uptime);
        let date = (BEGIN + elapsed).saturating_sub(uptime);
        let millis = u64::try_from(date.as_millis()).unwrap_or(u64::MAX);
        let epoch = Epoch::after(self.last_epoch.get(), millis).unwrap_or(Epoch::MAX);
        self.last_epoch.set(Some(epoch));

        let seeds = match &self.seeds {
            Seeds::Spawned(all) => all.borrow().iter().filter(|seed| **seed != addr).cloned().collect(),
            Seeds::Named(seeds) => seeds.clone(),
        };
        let local = Local { cluster: ClusterId::from_name(NAME), name: name.clone(), addr, epoch };
        let keys = Keyring::sealed(Key::from_bytes(KEY));
        let mut node = match file.and_then(StateFile::read) {
            Some(saved) => Node::restore(config.clone(), local, keys, seed, started, &saved)
                .unwrap_or_else(|error| panic!("the state of {name}: {error}")),
            None => Node::new(config.clone(), local, keys, seed, started)
                .unwrap_or_else(|error| panic!("the settings of {name}: {error}")),
        };
        node.watch_exits();
        node.report_loss();
        if let Some(zone) = &self.zone {
            let set = node.set(now, ZONE, zone.as_bytes());
            set.unwrap_or_else(|error| panic!("the zone of {name}: {error}"));
        }
        node.join(now, &seeds);
        if seeds.is_empty() {
            node.describe_seeds(now, SeedList::OnlySelf);
        }
        Talk::new(node, self.talk).unwrap_or_else(|error| panic!("the settings of {name}: {error}"))
    }
}

/// The last snapshot of a member, which outlives the process.
#[derive(Clone, Default)]
pub(crate) struct StateFile(Rc<RefCell<Option<Saved>>>);

struct Saved {
    at: Instant,
    snapshot: Vec<u8>,
}

impl StateFile {
    pub(crate) fn save(&self, node: &Node, now: Instant) {
        self.0.replace(Some(Saved { at: now, snapshot: node.snapshot() }));
    }

    /// Returns the time of the next save.
    pub(crate) fn due(&self) -> Instant {
        self.0.borrow().as_ref().map_or(Instant::ZERO, |saved| saved.at + SAVE_INTERVAL)
    }

    /// Returns the snapshot without the registers that belong to one process, such as its subscriptions.
    fn read(&self) -> Option<Vec<u8>> {
        let saved = self.0.borrow();
        let snapshot = Snapshot::open(&saved.as_ref()?.snapshot).ok()?;
        copy_snapshot(&snapshot, &snapshot.origin, |record| match record {
            Record::Register(own) if own.owner == snapshot.origin.name => !is_reserved(own.key),
            _ => true,
        })
    }
}
