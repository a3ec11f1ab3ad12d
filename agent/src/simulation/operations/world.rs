//! The simulated hosts, and the operator's actions on them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serf_rpc::{Change, Tags};
use sim::{Cluster, Kernel, NodeId, Seed};
use swim_core::{Instant, Node, State};
use swim_talk::Talk;
use tempfile::TempDir;

use super::files::{Credentials, SettingsFile, key, member, new_folder};
use super::process::{Lent, Process};
use super::{Action, Pace, ROLE, Sequence, Stop};
use crate::adapter::NodeAccess as _;
use crate::control::changes;
use crate::credentials::read_key;
use crate::registers::{MAINTENANCE, Maintenance, maintenance_of};
use crate::reports::messages::UserEvent;
use crate::simulation::{addr, name};

const TICK: Duration = Duration::from_millis(250);
/// Time in which all running members agree after a step.
const AGREEMENT: Duration = Duration::from_secs(90);

pub(super) struct World<'a> {
    cluster: Cluster<Talk>,
    pub(super) hosts: Vec<Host>,
    pub(super) credentials: &'a Credentials,
    has_identities: bool,
    pub(super) folder: TempDir,
    ticks: u64,
    /// Lamport time of the last user event.
    event_time: u64,
}

pub(super) struct Host {
    id: NodeId,
    pub(super) file: SettingsFile,
    pub(super) process: Option<Process>,
    /// Number of events of the cluster that its process has handled, or that are older.
    seen: usize,
    pub(super) outage: Option<Outage>,
    /// Number of its outages, and of the maintenances that others have begun for it.
    pub(super) outages: usize,
    pub(super) maintenances: usize,
    pub(super) is_healthy: bool,
    pace: Pace,
    bans: u8,
    /// Its role in the settings that a node has last loaded, and the role that it should have.
    loaded_role: Option<String>,
    pub(super) role: Option<String>,
    /// Days of the maintenance that it has begun itself.
    pub(super) maintenance: Option<u8>,
    /// The hosts that have put it into maintenance.
    pub(super) maintainers: BTreeMap<usize, Maintainer>,
    /// The bans and removals of members for which its handler has to run.
    pub(super) due_events: Vec<(Change, String)>,
    /// The user events that its process has received, without those that a later one of their burst replaces.
    pub(super) due_user_events: Vec<UserEvent>,
}

pub(super) struct Maintainer {
    pub(super) days: u8,
    /// Set if it has begun the maintenance during the member's current outage.
    pub(super) is_current: bool,
}

pub(super) struct Outage {
    pub(super) stop: Stop,
    pub(super) is_removed: bool,
    pub(super) is_banned: bool,
    /// Set if its state has its ban.
    knows_ban: bool,
    /// The hosts that have run since it began, or have inherited it from such a host.
    pub(super) witnesses: BTreeSet<usize>,
}

impl<'a> World<'a> {
    pub(super) fn new(sequence: &Sequence, credentials: &'a Credentials) -> Result<Self, String> {
        let &Sequence { seed, hosts: count, has_identities, fixed_tags, .. } = sequence;
        let (mut cluster, folder) = (Cluster::new(seed), new_folder());
        // It closes the streams of a killed process, which shows the exit.
        cluster.network.set_kernel(Kernel::Linux);
        let hosts = (0..count).map(|host| Host {
            id: cluster.reserve(addr(0, host)),
            file: SettingsFile::new(host, folder.path(), has_identities, fixed_tags),
            process: None,
            seen: 0,
            outage: None,
            outages: 0,
            maintenances: 0,
            is_healthy: true,
            pace: Pace::Quick,
            bans: 0,
            loaded_role: None,
            role: None,
            maintenance: None,
            maintainers: BTreeMap::new(),
            due_events: Vec::new(),
            due_user_events: Vec::new(),
        });
        let hosts = hosts.collect();
        let mut world = Self { cluster, hosts, credentials, has_identities, folder, ticks: 0, event_time: 0 };
        for host in 0..count {
            world.spawn(host)?;
        }
        world.settle()?;
        Ok(world)
    }

    /// Performs an action, waits until the members agree, and checks the invariants.
    pub(super) fn step(&mut self, host: usize, action: Action) -> Result<(), String> {
        let is_running = self.hosts[host].outage.is_none();
        // Another host runs the commands about this one. One always runs, so the cluster keeps its knowledge.
        let other = self.running().into_iter().find(|other| *other != host);
        match (action, other) {
            (Action::Set(key, value), _) if is_running => {
                self.set_tag(host, key, value)?;
                if key == ROLE {
                    self.hosts[host].role = value.map(Into::into);
                }
                self.check_restart(host)?;
            }
            (Action::State(value), _) if is_running => {
                let write = |talk: &mut Talk, now| match value {
                    Some(value) => talk.set_state(now, "mode", value.as_bytes()),
                    None => talk.remove_state(now, "mode"),
                };
                self.with(host, |node, _| node.with(write)).map_err(|error| error.to_string())?;
                self.check_restart(host)?;
            }
            (Action::Keys(command, number), _) if is_running => {
                let text = match command {
                    "install-key" => key(number),
                    _ => read_key(&key(number))?.fingerprint().to_string(),
                };
                self.with(host, |node, process| {
                    changes::change_keys(node, &process.overrides, command, &text)
                })?;
                self.check_restart(host)?;
            }
            (Action::Edit(edit), _) if is_running => {
                self.hosts[host].file.edit(edit);
                let settings =
                    self.hosts[host].file.load(self.credentials, None).map_err(|why| why.to_string())?;
                let restarted = self.after_restart(host, settings.clone())?;
                self.with(host, |node, process| process.reload(node, settings))
                    .map_err(|why| why.to_string())?;
                self.hosts[host].on_loaded();
                self.check_reload(host, &restarted)?;
                self.check_line_ends(host)?;
            }
            (Action::Edit(edit), _) if self.hosts[host].process.is_none() => self.hosts[host].file.edit(edit),
            (Action::Refused(mistake), _) if is_running => {
                let settings = self.hosts[host].file.load(self.credentials, Some(mistake));
                self.check_refusal(host, settings)?;
            }
            (Action::Health(is_healthy), _) if is_running => {
                self.hosts[host].is_healthy = is_healthy;
                self.check_restart(host)?;
            }
            (Action::Stop(stop), Some(_)) if is_running => self.stop(host, stop),
            (Action::Start, Some(other)) => self.start(host, other)?,
            (Action::ForceLeave { prune }, _) if !is_running => self.force_leave(host, prune),
            (Action::MaintenanceOf { by, days }, _) if !is_running => {
                let running = self.running();
                let by = running[by % running.len()];
                self.set_maintenance(by, &maintenance_of(&name(host)), days)?;
                self.hosts[host].maintenances += usize::from(days.is_some());
                self.hosts[host].maintainers.remove(&by);
                self.hosts[host]
                    .maintainers
                    .extend(days.map(|days| (by, Maintainer { days, is_current: true })));
            }
            (Action::Maintenance(days), _) if is_running => {
                self.set_maintenance(host, MAINTENANCE, days)?;
                self.hosts[host].maintenance = days;
                self.check_restart(host)?;
            }
            (Action::Events(events), _) if is_running => self.send_events(&events),
            (Action::Ban, Some(other)) if self.has_identities => self.ban(host, other)?,
            (Action::Handlers(pace), _) => self.hosts[host].pace = pace,
            _ => return Ok(()),
        }
        self.settle()?;
        self.check_all()
    }

    /// Lets all scripts catch up, and checks their tables.
    pub(super) fn finish(&mut self) -> Result<(), String> {
        self.hosts.iter_mut().for_each(|host| host.pace = Pace::Quick);
        self.tick();
        self.settle()?;
        self.check_all()
    }

    pub(super) fn running(&self) -> Vec<usize> {
        let is_running = |host: &Host| host.outage.is_none() && host.process.is_some();
        (0..self.hosts.len()).filter(|host| is_running(&self.hosts[*host])).collect()
    }

    pub(super) fn now(&self) -> Instant {
        self.cluster.now()
    }

    pub(super) fn node(&self, host: usize) -> &Node {
        self.cluster.machines().get(self.hosts[host].id).expect("it runs").node()
    }

    pub(super) fn process(&self, host: usize) -> &Process {
        self.hosts[host].process.as_ref().expect("it runs")
    }

    pub(super) fn with<R>(&mut self, host: usize, call: impl FnOnce(&Lent<'_>, &mut Process) -> R) -> R {
        let Host { id, process, .. } = &mut self.hosts[host];
        let process = process.as_mut().expect("it runs");
        self.cluster
            .with(*id, |talk, now| call(&Lent { talk: RefCell::new(talk), now }, process))
            .expect("it runs")
    }

    fn set_tag(&mut self, host: usize, key: &str, value: Option<&str>) -> Result<(), String> {
        let tags = match value {
            Some(value) => Tags { delete_tags: Vec::new(), tags: [(key.into(), value.into())].into() },
            None => Tags { delete_tags: vec![key.into()], tags: BTreeMap::new() },
        };
        self.with(host, |node, process| changes::set_tags(node, &process.overrides, &tags))
    }

    fn set_maintenance(&mut self, host: usize, key: &str, days: Option<u8>) -> Result<(), String> {
        let Some(days) = days else { return self.set_tag(host, key, None) };
        // The end depends on the real date, so the invariants read the days from the reason.
        let maintenance = Maintenance::new(Duration::from_secs(86_400) * days.into(), &days.to_string())?;
        self.set_tag(host, key, Some(&maintenance.to_string()))
    }

    fn send_events(&mut self, events: &[(&str, bool)]) {
        for (index, &(name, coalesce)) in events.iter().enumerate() {
            self.event_time += 1;
            let event = UserEvent { name: name.into(), payload: Vec::new(), coalesce, time: self.event_time };
            let next = events[index + 1..].iter().find(|(next, _)| *next == name);
            let is_replaced = coalesce && next == Some(&(name, true));
            for host in self.running() {
                self.process(host).receive(event.clone());
                if !is_replaced {
                    self.hosts[host].due_user_events.push(event.clone());
                }
            }
        }
    }

    fn force_leave(&mut self, host: usize, prune: bool) {
        for other in self.running() {
            let failures = self.process(other).departures.failures(self.node(other), self.now());
            if failures.iter().any(|failure| failure.name == member(host)) {
                let change = if prune { Change::Reap } else { Change::Leave };
                self.hosts[other].due_events.push((change, name(host)));
            }
            self.with(other, |node, process| {
                if let Some(left) = changes::force_leave(node, &process.departures, &name(host), prune) {
                    process.report(left);
                }
            });
        }
        self.hosts[host].outage.as_mut().expect("it is down").is_removed = true;
    }

    fn ban(&mut self, host: usize, by: usize) -> Result<(), String> {
        let outage = self.hosts[host].outage.as_ref();
        if outage.is_some_and(|outage| outage.is_banned) {
            return Ok(());
        }
        let is_running = outage.is_none();
        for other in self.running().into_iter().filter(|other| *other != host) {
            let (node, departures) = (self.node(other), &self.process(other).departures);
            let inherited = departures.inherited(node, self.now());
            if node.member(&name(host)).is_some()
                || inherited.iter().any(|it| it.failure.name == member(host))
            {
                self.hosts[other].due_events.push((Change::Banned, name(host)));
            }
        }
        let ban = self.credentials.ban(host, self.hosts[host].bans);
        self.with(by, |node, _| node.with(|talk, now| talk.ban(now, &ban)));
        if is_running {
            self.run_until("it learns of its ban", |world| world.node(host).has_left())?;
            self.stop(host, Stop::Kill);
        }
        let knows_ban = |world: &Self, other: usize| world.node(other).is_banned(member(host).id());
        self.run_until("all know the ban", |world| {
            world.running().into_iter().all(|it| knows_ban(world, it))
        })?;
        let outage = self.hosts[host].outage.as_mut().expect("it is down");
        (outage.is_banned, outage.knows_ban) = (true, is_running);
        Ok(())
    }

    fn stop(&mut self, host: usize, stop: Stop) {
        let id = self.hosts[host].id;
        if stop == Stop::Leave {
            self.cluster.with(id, Talk::leave);
            let has_left =
                |cluster: &Cluster<Talk>| cluster.machines().get(id).is_some_and(|it| it.node().has_left());
            self.cluster.run_until(self.now() + AGREEMENT, has_left);
        }
        let is_pause = matches!(stop, Stop::Pause | Stop::RemovedPause { .. });
        if is_pause {
            self.cluster.pause(id);
        } else {
            self.end_process(host, stop);
        }
        for outage in self.hosts.iter_mut().filter_map(|other| other.outage.as_mut()) {
            outage.witnesses.remove(&host);
        }
        let witnesses = self.running().into_iter().filter(|other| *other != host).collect();
        self.hosts[host].outage =
            Some(Outage { stop, is_removed: false, is_banned: false, knows_ban: false, witnesses });
        self.hosts[host].outages += 1;
        if let Stop::RemovedPause { prune } = stop {
            self.force_leave(host, prune);
        }
    }

    fn end_process(&mut self, host: usize, stop: Stop) {
        let Host { id, process, due_events, due_user_events, .. } = &mut self.hosts[host];
        let talk = if stop == Stop::PowerOff { self.cluster.vanish(*id) } else { self.cluster.crash(*id) };
        if let (Some(talk), Some(mut process)) = (talk, process.take()) {
            process.state.write_initial(talk.node()).expect("a writable state");
        }
        due_events.clear();
        due_user_events.clear();
    }

    /// Lets a host rejoin. It asks `peer` for the failed members.
    fn start(&mut self, host: usize, peer: usize) -> Result<(), String> {
        if self.hosts[host].outage.is_none() {
            self.stop(host, Stop::Leave);
        }
        let outage = self.hosts[host].outage.take().expect("it is down");
        self.cluster.network.rejoin(self.hosts[host].id);
        self.cluster.resume(self.hosts[host].id);
        if outage.is_banned {
            self.end_process(host, Stop::Kill);
            if outage.knows_ban && !self.spawn(host).is_err_and(|why| why.contains("an operator has banned"))
            {
                return Err(format!("n{host} starts although it is banned, or does not name the ban"));
            }
            self.hosts[host].bans += 1;
        }
        let is_new = self.hosts[host].process.is_none();
        if is_new {
            self.spawn(host)?;
        }
        self.run_until("it rejoins", Self::agree)?;
        if is_new {
            let failures = self.process(peer).departures.export(self.node(peer), self.now());
            self.process(host).departures.inherit(&failures, self.now());
            for outage in self.hosts.iter_mut().filter_map(|other| other.outage.as_mut()) {
                outage.witnesses.extend(outage.witnesses.contains(&peer).then_some(host));
            }
        }
        // A maintenance of another member ends once the host that began it sees that member again.
        let running = self.running();
        for &member in &running {
            self.hosts[member].maintainers.retain(|by, maintainer| {
                maintainer.is_current = false;
                !running.contains(by)
            });
        }
        Ok(())
    }

    fn spawn(&mut self, number: usize) -> Result<(), String> {
        let (now, count) = (self.now(), self.hosts.len());
        let host = &mut self.hosts[number];
        // The others may require the identity that an edit has removed.
        host.file.identity = self.has_identities.then_some(host.bans);
        let settings = host.file.load(self.credentials, None).map_err(|why| why.to_string())?;
        let seed: Seed = self.cluster.seed().child(self.ticks).child(number as u64);
        let (process, mut talk) =
            Process::start(settings, &addr(0, number), seed.bytes(), now).map_err(|why| why.to_string())?;
        let seeds: Vec<_> = (0..count).filter(|other| *other != number).map(|other| addr(0, other)).collect();
        talk.join(now, &seeds);
        process.run_checks(&Lent { talk: RefCell::new(&mut talk), now }, host.is_healthy);
        (host.process, host.seen) = (Some(process), self.cluster.events().len());
        host.on_loaded();
        self.cluster.restart(host.id, |_, _| talk);
        Ok(())
    }

    /// Runs until the members agree, and their events have reached the queues of the scripts.
    fn settle(&mut self) -> Result<(), String> {
        self.tick();
        let has_burst =
            |world: &Self| world.running().into_iter().any(|host| world.process(host).has_burst());
        self.run_until("the members agree", |world| !has_burst(world) && world.agree())?;
        for host in self.running() {
            self.watch_troubles(host);
            self.run_scripts(host);
        }
        Ok(())
    }

    /// Whether each running node knows which members run, and their registers.
    fn agree(&self) -> bool {
        let running = self.running();
        let knows = |node: &Node, other: &Node| {
            let truth = other.local();
            node.member(truth.name().as_str()).is_some_and(|member| {
                member.state() == State::Alive
                    && (member.epoch(), member.incarnation()) == (truth.epoch(), truth.incarnation())
                    && member.listed_registers().eq(truth.listed_registers())
            })
        };
        running.iter().map(|host| self.node(*host)).all(|node| {
            node.members().len() == running.len()
                && running.iter().all(|other| knows(node, self.node(*other)))
        })
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> Result<(), String> {
        let deadline = self.now() + AGREEMENT;
        while !is_done(self) {
            if self.now() > deadline {
                return Err(format!("timed out before {what}"));
            }
            self.tick();
        }
        Ok(())
    }

    fn tick(&mut self) {
        self.cluster.run_for(TICK);
        self.ticks += 1;
        for host in self.running() {
            let Host { id, seen, .. } = &mut self.hosts[host];
            let new = &self.cluster.events()[std::mem::replace(seen, self.cluster.events().len())..];
            let events: Vec<_> = new.iter().filter(|it| it.node == *id).map(|it| it.event.clone()).collect();
            for event in &events {
                self.with(host, |node, process| process.handle_event(node, event));
            }
            if self.ticks.is_multiple_of(4) {
                self.watch_troubles(host);
            }
            self.run_scripts(host);
        }
    }

    fn watch_troubles(&mut self, host: usize) {
        let Host { id, process, .. } = &mut self.hosts[host];
        let node = self.cluster.machines().get(*id).expect("it runs").node();
        process.as_mut().expect("it runs").watch_troubles(self.cluster.now(), node, &addr(0, host));
    }

    fn run_scripts(&mut self, host: usize) {
        let Host { id, process, pace, .. } = &mut self.hosts[host];
        let node = self.cluster.machines().get(*id).expect("it runs").node();
        process.as_mut().expect("it runs").run_scripts(self.cluster.now(), node, *pace);
    }
}

impl Host {
    /// A role from `swim set` lasts until the node loads settings with another role than before.
    fn on_loaded(&mut self) {
        let role = self.file.tags.get(ROLE).cloned();
        if role != self.loaded_role {
            self.role.clone_from(&role);
            self.loaded_role = role;
        }
    }
}
