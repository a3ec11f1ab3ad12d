//! The law of handlers: a slow script that keeps a table from its events alone has the true table soon after the last change, also
//! in a busy cluster whose members restart.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use serf_rpc::Change;
use sim::{Rng, Seed};
use swim_core::{Event, Instant, Node, Roster};

use super::{Hosts, addr, name, seeds};
use crate::handlers::{member_line, merge_updates};
use crate::registers::is_visible;
use crate::reports::{Membership, Report};
use crate::serf_events::{Coalescer, SerfEvent};

const TICK: Duration = Duration::from_millis(100);
/// Time for which the script runs for each event.
const RUN_TIME: Duration = Duration::from_secs(2);
/// Maximum time for which an event waits for the script.
const DELAY_MAX: Duration = Duration::from_secs(12);

/// The handler of `*` on the first host, and the path of events to it.
#[derive(Default)]
struct Script {
    /// Number of events of the cluster that it has seen.
    seen: usize,
    roster: Roster,
    coalescer: Coalescer,
    waiting: VecDeque<Arc<SerfEvent>>,
    /// Times at which the waiting joins, leaves and failures were published.
    published: VecDeque<Duration>,
    busy_until: Duration,
    /// The tags of each member.
    table: BTreeMap<String, String>,
    /// The tags with which members have left.
    left: Vec<String>,
}

fn is_update(event: &SerfEvent) -> bool {
    matches!(event, SerfEvent::Members { change: Change::Update, .. })
}

fn port_of(tags: &str) -> Option<&str> {
    tags.split(',').find_map(|tag| tag.strip_prefix("port="))
}

impl Script {
    fn step(&mut self, hosts: &Hosts) {
        let now = hosts.cluster.now().since(Instant::ZERO);
        for happened in hosts.cluster.events()[self.seen..].iter().filter(|it| it.node == hosts.ids[0]) {
            self.report(&happened.event, now);
        }
        self.seen = hosts.cluster.events().len();
        for event in self.coalescer.take_due(now) {
            self.published.extend((!is_update(&event)).then_some(now));
            self.waiting.push_back(Arc::new(event));
        }
        if now >= self.busy_until
            && let Some(next) = self.waiting.pop_front()
        {
            if !is_update(&next) {
                let delay = now - self.published.pop_front().expect("each has a time");
                assert!(delay <= DELAY_MAX, "an event has waited for {delay:?}");
            }
            let event = merge_updates(next, &mut self.waiting);
            self.run(&event, hosts.node(0).expect("it runs"));
            self.busy_until = now + RUN_TIME;
        }
    }

    /// Does what the session of `swim run` does with an event.
    fn report(&mut self, event: &Event, now: Duration) {
        let entry = |roster: &Roster| event.fact.member().and_then(|name| roster.get(name.as_str()).cloned());
        let before = entry(&self.roster);
        self.roster.fold(event).expect("no event is lost");
        if is_visible(&event.fact) {
            let member = entry(&self.roster).or(before);
            self.coalescer.add(&Report::Membership(Membership { fact: event.fact.clone(), member }), now);
        }
    }

    fn run(&mut self, event: &SerfEvent, node: &Node) {
        let SerfEvent::Members { change, members } = event else { return };
        for member in members {
            let line = member_line(*change, member, node);
            let (name, tags) =
                (member.peer.name.to_string(), line.trim_end().split('\t').nth(3).unwrap_or_default());
            if matches!(change, Change::Join | Change::Update) {
                self.table.insert(name, tags.into());
            } else {
                // A script for a proxy removes the server by its port.
                let known = self.table.remove(&name).expect("it has joined");
                assert_eq!(port_of(&known), port_of(tags), "{} {name}", change.as_str());
                self.left.extend((*change == Change::Leave).then(|| tags.into()));
            }
        }
    }
}

fn set(hosts: &mut Hosts, host: usize, key: &str, value: &str) {
    // A node that leaves refuses it.
    hosts.cluster.with(hosts.ids[host], |node, now| node.set(now, key, value.as_bytes()).is_ok());
}

#[depth::large_test]
fn a_slow_script_ends_with_the_true_table_in_a_busy_cluster_with_restarts() {
    for seed in seeds() {
        println!("seed {seed}");
        let mut rng = Rng::new(Seed::from(seed));
        let count = 6 + rng.index(6);
        let (mut hosts, mut script) = (Hosts::new(seed, count), Script::default());
        let mut run = |hosts: &mut Hosts, rng: &mut Rng, time: Duration, is_busy: bool| {
            for _ in 0..time.as_millis() / TICK.as_millis() {
                if is_busy && rng.chance(0.1) {
                    set(hosts, rng.index(count), "load", &rng.below(1_000).to_string());
                }
                hosts.cluster.run_for(TICK);
                script.step(hosts);
            }
        };
        (0..count).for_each(|host| set(&mut hosts, host, "port", "0"));
        let mut leaves = 0;
        for port in 1..=10 {
            run(&mut hosts, &mut rng, Duration::from_secs(15), true);
            let host = 1 + rng.index(count - 1);
            if rng.chance(0.5) {
                for progress in 0..6 {
                    set(&mut hosts, host, "progress", &progress.to_string());
                    run(&mut hosts, &mut rng, Duration::from_secs(1), true);
                }
                set(&mut hosts, host, "progress", "done");
                hosts.cluster.with(hosts.ids[host], Node::leave);
                leaves += 1;
                run(&mut hosts, &mut rng, 5 * TICK, true);
            }
            hosts.end(host, true);
            let down = rng.duration(&(TICK..=40 * TICK));
            run(&mut hosts, &mut rng, down, true);
            hosts.start(host, &name(host), addr(0, host));
            set(&mut hosts, host, "port", &port.to_string());
        }
        run(&mut hosts, &mut rng, DELAY_MAX + 4 * RUN_TIME, false);

        let true_tags = |host| {
            let registers = hosts.node(host).expect("it runs").local().listed_registers();
            let tags: Vec<_> =
                registers.map(|(key, value)| format!("{key}={}", value.escape_ascii())).collect();
            (name(host), tags.join(","))
        };
        assert_eq!(script.table, (0..count).map(true_tags).collect());
        assert_eq!(script.left.len(), leaves);
        assert!(script.left.iter().all(|tags| tags.contains("progress=done")), "{:?}", script.left);
    }
}
