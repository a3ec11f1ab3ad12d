//! Drawn rollouts of lock voters, with restarts, moves, pauses and maintenance, which follow `swim check --wait` or `/ready`.
//!
//! | law | |
//! |---|---|
//! | a yes is safe | after it, stopping the next member loses no lease |
//! | the yes comes | once all members run again |
//! | a return is no trouble | `voter-missing` does not begin for a voter that is back |
//!
//! The queries of the check cross the simulated network. The first hosts vote, the next one waits for the lock, and the last one
//! holds it and never stops.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::Value;
use sim::{Cluster, Kernel, Link, NodeId, Rng, Seed};
use swim_core::{ClusterId, Config, Instant, Keyring, Local, Member, Name, Node};
use swim_talk::{
    CallEvent, CallOptions, ClaimId, ClaimState, Delivery, Dest, InboxId, LockSettings, RawResponse,
    SubscribeOptions, Talk, TalkConfig, TopicId, VoterRecord,
};

use super::{addr, name};
use crate::commands::check::collect::{ConnectedNode, TIMEOUT, collect};
use crate::commands::check::text;
use crate::commands::check::verdict::{INTERVAL, Report, Rounds};
use crate::control::voters::VoterWatch;
use crate::control::{NAMES, View, members};
use crate::departures::Departures;
use crate::problem::Problem;
use crate::registers::{self, MAINTENANCE, Registers};
use crate::trouble::{Evidence, Trouble, TroubleKind, diagnose};

/// Interval at which the programs run.
const TICK: Duration = Duration::from_millis(100);
const SECOND: Duration = Duration::from_secs(1);
/// Time of `--wait` in the manual.
const WAIT: Duration = Duration::from_secs(120);
const VIEWS: TopicId = TopicId::new("views", "raw");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    Leave,
    Kill,
    PowerOff,
    Pause,
}

struct Host {
    id: NodeId,
    /// Second byte of its address, which rises with each move.
    network: u8,
    has_locks: bool,
    tags: Registers,
    voter_file: Option<Vec<u8>>,
    program: Option<Program>,
    /// Set while it is stopped, with the time of its return.
    outage: Option<(Stop, Instant)>,
}

/// The parts of `swim run` that a check depends on.
struct Program {
    inbox: InboxId,
    evidence: Evidence,
    departures: Departures,
    watch: VoterWatch,
    next_step: Instant,
    /// Time at which hooks next get the troubles.
    next_report: Instant,
    /// The members for which hooks have got `voter-missing`.
    missing_voters: BTreeSet<String>,
}

impl Program {
    fn tick(&mut self, talk: &mut Talk, now: Instant) {
        let status = talk.lock_status();
        if let Some(status) = status.as_ref().filter(|_| self.next_step <= now) {
            self.evidence.of_voters = self.watch.step(now, talk.node(), status);
            self.next_step = now + self.watch.interval();
        }
        while let Some(Delivery::Message(query)) = talk.next_delivery(now, self.inbox) {
            let node = talk.node();
            let response = if query.body() == NAMES {
                node.members().map(|member| member.name().as_str()).collect::<Value>().to_string()
            } else {
                let voter = status.as_ref().and_then(|status| self.watch.unready_voter(now, node, status));
                View::new(node, self.troubles(node, now), talk.lock_settings(), voter).to_json()
            };
            // The first byte is the status of an internal query.
            let response = RawResponse::Last([&[1], response.as_bytes()].concat().into());
            let _too_late = talk.answer(now, query.request().expect("a request").id(), response);
        }
        if self.next_report <= now {
            self.next_report = now + SECOND;
            let troubles = self.troubles(talk.node(), now);
            let missing = troubles.into_iter().filter(|trouble| trouble.kind == TroubleKind::VoterMissing);
            self.missing_voters = missing.map(|trouble| trouble.member).collect();
        }
    }

    fn troubles(&mut self, node: &Node, now: Instant) -> Vec<Trouble> {
        let bound = node.local().addr();
        let observation = self.evidence.observe(now, node, &bound, &self.departures);
        diagnose(&self.evidence, &observation).into_iter().filter(|trouble| !trouble.is_symptom).collect()
    }
}

struct Rollout {
    cluster: Cluster<Talk>,
    hosts: Vec<Host>,
    settings: LockSettings,
    /// The claim of the last host, once it is held.
    lease: Option<ClaimId>,
    /// The host on which the check runs.
    connected: usize,
    /// Set while it waits for responses. Otherwise programs run only for their timers, which saves time.
    is_querying: bool,
    /// Number of events of the cluster that the programs have got.
    handled: usize,
    story: String,
}

impl Rollout {
    fn new(seed: u64, voters: usize, lease: Duration, link: Link) -> Self {
        let story = format!("seed {seed}: {voters} voters, a lease of {lease:?}, {link:?}");
        let mut cluster = Cluster::new(seed);
        cluster.network.set_kernel(Kernel::Linux);
        cluster.network.set_links(link);
        let host = |host| Host {
            id: cluster.reserve(addr(0, host)),
            network: 0,
            has_locks: true,
            tags: Registers::new(),
            voter_file: None,
            program: None,
            outage: None,
        };
        let hosts = (0..voters + 2).map(host).collect();
        let settings = LockSettings::new((0..voters).map(name), lease).expect("valid settings");
        let mut rollout = Self {
            cluster,
            hosts,
            settings,
            lease: None,
            connected: voters + 1,
            is_querying: false,
            handled: 0,
            story,
        };
        for host in 0..voters + 2 {
            rollout.start(host);
        }
        rollout.expect_yes(true);
        let claim = rollout.claim(voters + 1);
        rollout.run(2 * SECOND);
        rollout.lease = Some(claim);
        rollout.claim(voters);
        rollout
    }

    fn claim(&mut self, host: usize) -> ClaimId {
        self.with(host, |talk, now| talk.claim_lock(now, "leader", None)).expect("locks are open")
    }

    fn with<T>(&mut self, host: usize, command: impl FnOnce(&mut Talk, Instant) -> T) -> T {
        self.cluster.with(self.hosts[host].id, command).expect("it runs")
    }

    fn program(&self, host: usize) -> &Program {
        self.hosts[host].program.as_ref().expect("it runs")
    }

    fn record(&mut self, event: &str) {
        self.story += &format!("\n{:?}: {event}", self.cluster.now().since(Instant::ZERO));
    }

    fn start(&mut self, number: usize) {
        let others = self.hosts.iter().enumerate().filter(|(other, _)| *other != number);
        let seeds: Vec<_> = others.map(|(other, host)| addr(host.network, other)).collect();
        let (host, settings) = (&mut self.hosts[number], &self.settings);
        let addr = addr(host.network, number);
        self.cluster.restart_at(host.id, addr.clone(), |seed, now| {
            let date = super::date_at(now);
            let epoch = super::epoch_at(now);
            let name = Name::new(&name(number)).expect("a name");
            let record = settings.voters().contains(&name).then(|| {
                VoterRecord::load(settings, &name, host.voter_file.as_deref()).expect("its own file")
            });
            let local = Local { cluster: ClusterId::from_name(""), name, addr, epoch };
            let mut node = Node::new(Config::lan(), local, Keyring::plain(), seed, now).expect("a node");
            node.watch_exits();
            node.report_loss();
            let mut talk = Talk::new(node, TalkConfig::default()).expect("room");
            registers::apply(&mut talk, now, &host.tags).expect("room");
            if host.has_locks {
                talk.open_locks(now, settings.clone(), record, date).expect("room");
            }
            host.program = Some(Program {
                inbox: talk.open(now, &[VIEWS], SubscribeOptions::new()).expect("room"),
                evidence: Evidence::default(),
                departures: Departures::default(),
                watch: VoterWatch::new(now, settings.lease()),
                next_step: now,
                next_report: now,
                missing_voters: BTreeSet::new(),
            });
            talk.join(now, &seeds);
            talk
        });
    }

    fn begin_maintenance(&mut self, host: usize) {
        self.record(&format!("n{host} begins a maintenance"));
        let tags = Registers::from([(MAINTENANCE.into(), "9999-01-31T12:00:00Z".into())]);
        self.with(host, |talk, now| registers::apply(talk, now, &tags)).expect("room");
        self.hosts[host].tags = tags;
    }

    /// Stops a host, which returns by itself after this time.
    fn stop(&mut self, host: usize, stop: Stop, time: Duration) {
        self.record(&format!("n{host}: {stop:?} for {time:?}, then in network {}", self.hosts[host].network));
        let id = self.hosts[host].id;
        match stop {
            Stop::Leave => {
                self.with(host, Talk::leave);
                assert!(self.run_until(|rollout| rollout.with(host, |talk, _| talk.node().has_left())));
                self.cluster.crash(id);
            }
            Stop::Kill => drop(self.cluster.crash(id)),
            Stop::PowerOff => drop(self.cluster.vanish(id)),
            Stop::Pause => self.cluster.pause(id),
        }
        self.hosts[host].outage = Some((stop, self.cluster.now() + time));
    }

    fn run(&mut self, time: Duration) {
        let end = self.cluster.now() + time;
        while self.cluster.now() < end {
            self.tick();
        }
    }

    /// Returns `false` if [`WAIT`] passes first.
    fn run_until(&mut self, mut is_done: impl FnMut(&mut Self) -> bool) -> bool {
        let end = self.cluster.now() + WAIT;
        while self.cluster.now() < end {
            if is_done(self) {
                return true;
            }
            self.tick();
        }
        false
    }

    fn tick(&mut self) {
        self.cluster.run_for(TICK);
        assert!(self.cluster.violation().is_none(), "{:?}, {}", self.cluster.violation(), self.story);
        let now = self.cluster.now();
        for happened in &self.cluster.events()[self.handled..] {
            let host = self.hosts.iter_mut().find(|host| host.id == happened.node).expect("a host");
            if let (Some(talk), Some(program)) = (self.cluster.machines().get(host.id), &mut host.program) {
                program.evidence.handle_fact(now, talk.node(), &happened.event.fact);
                // The worst phase of the two timers: the report comes before the watch has seen the change.
                program.next_report = now;
            }
        }
        self.handled = self.cluster.events().len();
        for host in 0..self.hosts.len() {
            let Host { id, outage, .. } = &mut self.hosts[host];
            match outage.take_if(|(_, end)| *end <= now) {
                Some((Stop::Pause, _)) => self.cluster.resume(*id),
                Some(_) => {
                    self.cluster.network.rejoin(*id);
                    self.start(host);
                }
                None if outage.is_some() => {}
                None => self.run_program(host),
            }
        }
        if let Some(claim) = self.lease {
            let state = self.with(self.hosts.len() - 1, |talk, now| talk.claim_state(now, claim));
            assert!(
                matches!(state, ClaimState::Held { .. }),
                "broken law: a yes is safe, at {now:?}, {}",
                self.story
            );
        }
    }

    fn run_program(&mut self, host: usize) {
        let Program { next_step, next_report, .. } = *self.program(host);
        if !self.is_querying && self.cluster.now() < next_step.min(next_report) {
            return;
        }
        let with_locks: Vec<_> =
            (0..self.hosts.len()).filter(|other| self.hosts[*other].has_locks).map(name).collect();
        let Host { id, program: Some(program), voter_file, .. } = &mut self.hosts[host] else { return };
        self.cluster.with(*id, |talk, now| {
            if let Some(record) = talk.unsaved_voter_record() {
                *voter_file = Some(record.encode());
                talk.on_voter_record_written(now, Some(&record));
            }
            let earlier = program.missing_voters.clone();
            program.tick(talk, now);
            for voter in
                program.missing_voters.difference(&earlier).filter(|voter| with_locks.contains(voter))
            {
                let is_back = talk.node().members().any(|member| member.name().as_str() == voter);
                assert!(!is_back, "broken law: a return is no trouble, n{host} at {now:?}, {}", self.story);
            }
        });
    }

    /// Runs `swim check --wait`, with `--expect` on request. Fails if the connected node does not run in the end.
    fn check(&mut self, wait: Duration, expects_all: bool) -> Result<Report, Problem> {
        let expected = u32::try_from(self.hosts.len()).ok().filter(|_| expects_all);
        let mut rounds = Rounds::new(expected, Some(wait));
        let started = self.cluster.now();
        loop {
            let began = self.cluster.now().since(started);
            let cluster = collect(self, UNIX_EPOCH);
            if let Some(report) = rounds.step(began..self.cluster.now().since(started), cluster)? {
                let result = if report.has_passed { "passes" } else { "fails" };
                self.record(&format!("--wait {wait:?} on n{} {result}: {}", self.connected, text(&report)));
                return Ok(report);
            }
            self.run(INTERVAL);
        }
    }

    fn passes(&mut self, wait: Duration, expects_all: bool) -> bool {
        self.check(wait, expects_all).is_ok_and(|report| report.has_passed)
    }

    fn expect_yes(&mut self, expects_all: bool) {
        let end = self.cluster.now() + WAIT;
        let is_in_time = self.passes(WAIT, expects_all) && self.cluster.now() < end;
        assert!(is_in_time, "broken law: the yes comes, {}", self.story);
    }

    /// Whether `/ready` of a host responds with 200.
    fn is_ready(&self, host: usize) -> bool {
        let Some(talk) = self.cluster.machines().get(self.hosts[host].id) else { return false };
        let status = talk.lock_status().expect("locks are open");
        let awaited =
            self.program(host).watch.voter_that_holders_await(self.cluster.now(), talk.node(), &status);
        talk.node().members().len() > 1 && awaited.is_none()
    }
}

impl ConnectedNode for Rollout {
    fn list_members(&mut self) -> Result<Vec<serf_rpc::Member>, Problem> {
        let host = &self.hosts[self.connected];
        let talk = self.cluster.machines().get(host.id).filter(|_| host.outage.is_none());
        let talk = talk.ok_or_else(|| Problem::failed("the node does not respond"))?;
        Ok(members::all(talk.node(), &self.program(self.connected).departures, self.cluster.now()))
    }

    fn query_views(
        &mut self,
        payload: &str,
        members: Vec<String>,
    ) -> Result<Vec<(String, Vec<u8>)>, Problem> {
        let is_asked =
            |member: &Member<'_>| members.is_empty() || members.contains(&member.name().to_string());
        let call = self.with(self.connected, |talk, now| {
            talk.ask(
                now,
                Dest::Where(&is_asked),
                VIEWS,
                payload.to_owned().into(),
                CallOptions::new().timeout(TIMEOUT),
            )
        });
        let call = call.map_err(|error| Problem::failed(error.to_string()))?;
        let mut responses = Vec::new();
        let mut read = |talk: &mut Talk, now| {
            while let Some(event) = talk.next_reply(now, call) {
                match event {
                    CallEvent::Answer { from, body, .. } => {
                        let member = talk.node().member_by_id(from).expect("it was asked");
                        responses.push((member.name().to_string(), body.to_vec()));
                    }
                    CallEvent::Done { .. } | CallEvent::Error(None, _) => return true,
                    _ => {}
                }
            }
            false
        };
        self.is_querying = true;
        assert!(self.run_until(|rollout| rollout.with(rollout.connected, &mut read)));
        self.is_querying = false;
        Ok(responses)
    }
}

fn draw_rollout(seed: u64, rng: &mut Rng) -> (Rollout, Vec<usize>) {
    let voters = [5, 3, 3, 3][rng.index(4)];
    let lease = SECOND * [4, 10, 10, 20][rng.index(4)];
    let latency = Duration::from_millis(rng.scaled(1..=30));
    let link = Link { latency: latency / 2..=latency, loss: [0.0, 0.01][rng.index(2)] };
    let mut order: Vec<_> = (0..voters).collect();
    rng.shuffle(&mut order);
    (Rollout::new(seed, voters, lease, link), order)
}

/// Stops a host in one of these ways. Returns for how long.
fn draw_stop(rollout: &mut Rollout, rng: &mut Rng, host: usize, stops: &[Stop]) -> Duration {
    let stop = stops[rng.index(stops.len())];
    if stop != Stop::Pause && rng.chance(0.4) {
        rollout.hosts[host].network += 1;
    }
    if rng.chance(0.2) {
        rollout.hosts[host].voter_file = None;
    }
    let longest = SECOND * [1, 30][rng.index(2)];
    let time = rng.duration(&(Duration::ZERO..=longest));
    rollout.stop(host, stop, time);
    time
}

#[test]
fn a_rollout_that_follows_the_check_ends_and_loses_no_lease() {
    for seed in depth::seeds([1, 16, 200, 2_000]) {
        let mut rng = Rng::new(Seed::from(seed));
        let (mut rollout, order) = draw_rollout(seed, &mut rng);
        for &host in &order {
            let is_in_maintenance = rng.chance(0.5);
            if is_in_maintenance {
                rollout.begin_maintenance(host);
            }
            let time = draw_stop(
                &mut rollout,
                &mut rng,
                host,
                &[Stop::Leave, Stop::Kill, Stop::PowerOff, Stop::Pause],
            );
            // Other scripts begin their check while the host is still down.
            if rng.chance(0.5) {
                rollout.run(time);
            }
            rollout.connected = rng.index(rollout.hosts.len());
            // The manual demands `--expect` then, because a member may fail in maintenance.
            let expects_all = is_in_maintenance || rng.chance(0.5);
            if !rollout.passes(rng.duration(&(Duration::ZERO..=10 * SECOND)), expects_all) {
                rollout.expect_yes(expects_all);
            }
        }
        stop_a_minority(&mut rollout, &order);
    }
}

#[test]
fn a_rollout_that_follows_the_readiness_of_each_voter_ends_and_loses_no_lease() {
    for seed in depth::seeds([1, 6, 60, 600]) {
        let mut rng = Rng::new(Seed::from(seed));
        let (mut rollout, order) = draw_rollout(seed, &mut rng);
        for &host in &order {
            draw_stop(&mut rollout, &mut rng, host, &[Stop::Leave, Stop::Kill, Stop::PowerOff]);
            let is_ready = rollout.run_until(|rollout| rollout.is_ready(host));
            assert!(is_ready, "broken law: the yes comes, {}", rollout.story);
        }
        stop_a_minority(&mut rollout, &order);
    }
}

/// Tests the last yes: the lease then depends on the voter that has returned last, also among five.
fn stop_a_minority(rollout: &mut Rollout, order: &[usize]) {
    for &host in &order[..order.len() / 2] {
        rollout.stop(host, Stop::Kill, WAIT);
    }
    rollout.run(rollout.settings.lease());
}

#[test]
fn a_voter_is_missing_while_it_has_left_or_runs_without_locks_and_not_when_it_returns() {
    let mut rollout = Rollout::new(1, 3, 2 * SECOND, Link { latency: TICK / 100..=TICK / 50, loss: 0.0 });
    let mut is_missing_during_and_after = |stop, has_locks| {
        rollout.hosts[0].has_locks = has_locks;
        rollout.stop(0, stop, 20 * SECOND + 3 * TICK);
        [15, 20].map(|seconds| {
            rollout.run(seconds * SECOND);
            rollout.program(4).missing_voters.contains("n0")
        })
    };
    assert_eq!(is_missing_during_and_after(Stop::Kill, true), [false, false]);
    assert_eq!(is_missing_during_and_after(Stop::Leave, false), [true, true]);
}
