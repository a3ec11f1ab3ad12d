//! Recovery: all faults end, and then the protocol must keep its promises, each in its time.
//!
//! | phase | what happens | what must hold |
//! |---|---|---|
//! | harm | nothing, if lies of a member were the only fault | all honest members are alive everywhere, at their addresses (S-BYZ) |
//! | first | some nodes run; the others are down, or stay behind a partition | they agree, and continue to agree (L9) |
//! | calm | all partitions are healed, and nodes that are down start again | all nodes know exactly each other, with their registers (L1, L4, L7), and read the same state channels (equal) |
//! | updates | a node sets a register, with and without loss; one is killed and restarted while others set many registers; one crashes; one leaves | all nodes learn of each change in time (L2, L7, L8, L5, L1, L6) |
//! | partly reachable | one node does not receive what another sends, or reaches the others by way of one only | no member is dead at any node (L10) |
//! | loss | nothing | no member reports packet loss any more (L16) |
//! | quiet | nothing | the nodes continue to agree, and only probe (S12, B7) |
//! | exit | if nodes watch each other, a process is killed, after a longer quiet than firewalls remember | all know it within a few probe timeouts (L12) |
//! | pause | with a tolerated pause, a member is stopped or cut off for less, perhaps behind a firewall that passes only streams or only datagrams; later one stays silent | no member is declared dead (L13); all know of the second one within three probe intervals more (L14) |

use std::collections::BTreeSet;
use std::time::Duration;

use swim_codec::{Record, Snapshot};
use swim_core::{Config, Fact, Instant, Machine as _, Membership as _, State};

use super::draws::DELAY_MAX_MS;
use super::expect::LOSSY;
use super::format::NodeSet;
use super::play::Stage;
use super::report;
use super::verbs::{Fault, MemberFault, Value};
use crate::engine::fault::{Firewall, Paths};
use crate::laws::HasNode;
use crate::world::agreement::{Disagreement, Group, Mistake};
use crate::world::population::HostAddress;
use crate::world::{EXIT, Participant, World};
use crate::{Cluster, Link, NodeId, Rng};

/// Intervals at which a gate is tried, and at which one is checked that must stay open.
const TRY: Duration = Duration::from_millis(250);
const TRY_AGAIN: Duration = Duration::from_secs(5);
/// A gate compares all nodes with all others, so in clusters above this size it is tried less often.
const LARGE: usize = 128;
/// Factor of all bounds while switches make rare choices, and with proxies: a response to another address than its member's
/// carries no gossip.
const HAMPERED: u32 = 4;
/// Minimum time in which the last updates travel after all nodes agree.
const SETTLE: Duration = Duration::from_secs(20);
/// Rounds of gossip for each update while there are many.
const STORM_MAX: u32 = 8;
/// Time without any change.
const QUIET: Duration = Duration::from_secs(20);

/// Probe intervals for which a node remembers a lost ping.
const LOSS_WINDOW: u32 = 120;
/// Probe intervals within which a node renews a watch that a firewall has forgotten.
const RENEWAL_MAX: u32 = 260;

/// Children of a run's seed: which nodes change, and which one is partly reachable.
const CHANGES: u64 = 20;
const GRAY: u64 = 23;
/// The same for the member that pauses, and the one that stays silent.
const PAUSE: u64 = 41;
const SILENCE: u64 = 42;
/// The same for the firewall during the pause.
const FIREWALL: u64 = 43;
/// Tolerated pauses for which nodes remember a false alarm, and one more.
const FALSE_ALARM_PAUSES: u32 = 11;
/// First number of addresses that no node had before.
const ELSEWHERE: usize = 1 << 19;
/// How long a node is partly reachable.
const GRAY_TIME: Duration = Duration::from_secs(20);
/// A node may reach the others by way of a single one in clusters up to this size, if suspicions last that long.
const BRIDGED_MAX: usize = 8;
const SUSPICION_MIN: u8 = 3;
const SUSPICION_MAX_MIN: u8 = 4;
/// The maximum loss of datagrams while updates must spread in their usual time.
const LOSS_MAX: f64 = 0.1;
/// Number of nodes that set many registers at once.
const WRITERS: usize = 8;
/// Length of these registers, in bytes.
const WRITTEN: usize = 500;

/// Waits until all nodes have met each other.
pub(super) fn meet(stage: &mut Stage<impl Participant>) -> String {
    let everyone = stage.ours.clone();
    timed(stage, &everyone, &NodeSet::default(), |run| run.pass(BOOT, &run.all.clone()))
}

/// Ends all faults, and checks the promises of the protocol. Before all nodes run, the `first` ones must agree for a while;
/// the nodes `beside` them run behind a partition.
pub(super) fn recover(
    stage: &mut Stage<impl Participant>,
    first: &NodeSet,
    beside: &NodeSet,
    together: Duration,
) -> String {
    if !beside.0.is_empty() {
        // The end of an earlier partition would connect them with the first nodes.
        let rest = stage.busy_until.since(stage.now());
        stage.world.cluster.run_for(rest);
    }
    timed(stage, first, beside, |run| run.recover(together))
}

/// Lets all nodes leave at the same time: none may wait for another one, and all must end in time.
pub(super) fn shut_down<M: Participant>(stage: &mut Stage<M>) -> String {
    let everyone = stage.ours.clone();
    timed(stage, &everyone, &NodeSet::default(), |run: &mut Recovery<'_, M>| {
        let cluster = &mut run.world.cluster;
        let nodes: Vec<_> = cluster.machines().iter().map(|(id, _)| id).collect();
        for node in nodes {
            cluster.with(node, M::leave);
        }
        cluster.run_for(run.world.population.config.leave_timeout);
        let lingers = |machine: &M| !machine.node().has_left() || machine.node().poll_timeout().is_some();
        let late = cluster.machines().iter().find(|(_, machine)| lingers(machine)).map(|(id, _)| id);
        if let Some(node) = late {
            cluster.fail("L6", node, "has not ended in the time that a node has to leave".into());
        }
    })
}

fn timed<M: Participant>(
    stage: &mut Stage<M>,
    first: &NodeSet,
    beside: &NodeSet,
    happens: impl FnOnce(&mut Recovery<'_, M>),
) -> String {
    // Members may come and go until all of this is over.
    stage.world.steady.set(None);
    let (begin, all) = (stage.now(), stage.ours.to_vec());
    let (first, beside) = (first.without(beside).to_vec(), beside.to_vec());
    happens(&mut Recovery { world: &mut stage.world, all, first, beside });
    format!("true after {}", report::time(stage.now().since(begin)))
}

struct Recovery<'a, M: Participant> {
    world: &'a mut World<M>,
    all: Vec<NodeId>,
    first: Vec<NodeId>,
    beside: Vec<NodeId>,
}

/// The phases.
impl<M: Participant> Recovery<'_, M> {
    fn recover(&mut self, together: Duration) {
        let loss = self.world.cluster.network.usual_link().loss;
        let only_lies = self.world.has_only_lies();
        self.end_faults();
        if only_lies {
            self.pass(UNHARMED, &self.all.clone());
            // A node that has refuted many suspicions has a low local health, and detects late what it missed.
            self.world.cluster.run_for(health_recovery(&self.world.population.config));
        }
        self.world.cluster.run_for(EXIT.max(Duration::from_millis(DELAY_MAX_MS)));
        let switches = self.world.population.switches.clone();
        self.heal_first(together);
        self.world.turn_on(&switches);
        self.world.cluster.network.repair();
        // Half of the dead stay dead.
        let back: Vec<_> = self.all.iter().copied().filter(|node| node.0 % 2 == 0).collect();
        self.start_down(&back);
        self.world.steady.set(Some(self.world.cluster.now()));
        self.pass(CALM, &self.all.clone());
        self.turn_switches_off(CALM, &self.all.clone());
        self.world.lies.note_recovery(|node| self.world.cluster.network.proxies.is_down(node));
        self.change(loss);
        self.clear_loss_reports();
        let storm = self.world.population.config.settle_time(self.all.len()) * STORM_MAX;
        self.world.cluster.run_for(SETTLE.max(storm));
        self.stay(CALM, &self.all.clone(), Duration::ZERO);
        self.world.quiet.set(Some(self.world.cluster.now()));
        self.world.cluster.run_for(QUIET);
        self.stay(CALM, &self.all.clone(), Duration::ZERO);
        self.world.quiet.set(None);
        self.exit();
        if let Some(pause) = self.world.population.config.tolerated_pause {
            self.pause(pause);
            self.silence(pause);
        }
    }

    /// Waits until no node reports packet loss.
    fn clear_loss_reports(&mut self) {
        let (cluster, interval) = (&mut self.world.cluster, self.world.population.config.probe_interval);
        let deadline =
            cluster.now() + interval * LOSS_WINDOW + health_recovery(&self.world.population.config);
        let lossy = |cluster: &Cluster<M>| {
            cluster.machines().iter().find(|(_, machine)| machine.node().is_lossy()).map(|(node, _)| node)
        };
        if lossy(cluster).is_none() {
            return;
        }
        while cluster.now() < deadline && cluster.violation().is_none() && lossy(cluster).is_some() {
            cluster.run_for(interval);
        }
        if let Some(node) = lossy(cluster) {
            return cluster.fail("L16", node, "still reports packet loss, long after the repair".into());
        }
        self.pass(CALM, &self.all.clone());
    }

    /// Stops a member, or cuts it off, for less than the tolerated pause.
    fn pause(&mut self, tolerated: Duration) {
        self.pass(CALM, &self.all.clone());
        self.world.cluster.run_for(SETTLE);
        let mut rng = self.rng(PAUSE);
        let Some(&victim) = rng.pick(&self.running()) else { return };
        self.add_firewall(victim);
        let cluster = &mut self.world.cluster;
        cluster.run_for(rng.duration(&(Duration::ZERO..=tolerated)));
        let begin = cluster.now();
        if rng.chance(0.5) {
            cluster.pause(victim);
        } else {
            cluster.network.isolate(victim);
        }
        cluster.run_for(tolerated - Duration::from_millis(rng.scaled(1..=1_000)));
        cluster.resume(victim);
        cluster.network.rejoin(victim);
        // Until then, nodes ask before they believe another suspicion of this member.
        cluster.run_for(tolerated * FALSE_ALARM_PAUSES + health_recovery(&self.world.population.config));
        let since = cluster.events().iter().rev().take_while(|happened| happened.at >= begin);
        let death = since.filter(|happened| matches!(happened.event.fact, Fact::Failed { .. })).last();
        if let Some((node, fact)) = death.map(|happened| (happened.node, happened.event.fact.clone())) {
            cluster.fail("L13", node, format!("reports {fact:?} after a tolerated pause of {victim}"));
        }
        self.world.cluster.network.clear_rules();
        self.pass(CALM, &self.all.clone());
        self.world.cluster.run_for(SETTLE);
    }

    /// In half of the runs, puts a firewall in front of the member that is about to pause, or in front of another one.
    fn add_firewall(&mut self, victim: NodeId) {
        let (mut rng, running) = (self.rng(FIREWALL), self.running());
        let Some(&other) = rng.pick(&running).filter(|_| rng.chance(0.5)) else { return };
        let behind = if rng.chance(0.7) { victim } else { other };
        let rest = running.iter().copied().filter(|&node| node != behind).collect();
        let paths = Paths::between(&[vec![behind], rest]);
        // A stream has to fit into a probe interval, or the member is suspected all the time.
        let interval = self.world.population.config.probe_interval;
        let has_time = self.world.population.config.stream_timeout >= interval;
        let cluster = &mut self.world.cluster;
        if has_time && rng.chance(0.7) {
            cluster.network.add_rule(Firewall::streams_only(paths));
        } else {
            cluster.network.add_rule(Firewall::datagrams_only(paths));
        }
        // Some nodes have found out about it by then, and others have not. For the first one, it would be a part of the pause.
        cluster.run_for(interval * 4 + rng.duration(&(Duration::ZERO..=SETTLE)));
    }

    /// Unplugs a host. In a quiet cluster the bound always holds, unless the settings weaken probes or gossip.
    fn silence(&mut self, tolerated: Duration) {
        let (config, running) = (&self.world.population.config, self.running());
        let lan = Config::lan();
        let is_promised = config.gossip_fanout >= lan.gossip_fanout
            && config.retransmit_multiplier >= lan.retransmit_multiplier
            && config.gossip_interval <= config.probe_interval / 5
            && config.suspicion_multiplier <= Config::wan().suspicion_multiplier;
        let Some(&victim) = self.rng(SILENCE).pick(&running).filter(|_| is_promised) else { return };
        let (begin, bound) = (self.world.cluster.now(), tolerated + config.probe_interval * 3);
        self.world.cluster.vanish(victim);
        self.world.cluster.run_for(bound);
        if let Err(disagreement) = self.group(&running).disagreement(knows_no_others, &mut 0) {
            self.object("L14", begin, &disagreement);
        }
    }

    /// Kills a process whose watches had time to recover from the faults.
    fn exit(&mut self) {
        let (config, running) = (&self.world.population.config, self.running());
        // A node does not believe the refusals of a member behind a firewall, a stream may still hang, and few hints
        // miss a member.
        let is_promised = self.world.population.has_watches
            && !self.world.lies.had_firewall()
            && config.stream_timeout <= SETTLE
            && config.retransmit_multiplier >= Config::lan().retransmit_multiplier;
        let Some(&victim) = self.rng(CHANGES).pick(&running).filter(|_| is_promised) else { return };
        let machines = self.world.cluster.machines();
        // Nor does it believe silence until it has probed a member whose datagrams were blocked.
        if machines.iter().any(|(_, machine)| machine.node().members().any(|it| it.datagrams_blocked())) {
            return;
        }
        // No member watches one behind a proxy, and one whose peers are all behind one cannot tell whether it is.
        let network = &self.world.cluster.network;
        if running.iter().any(|&node| network.proxies.contains(node)) {
            return;
        }
        let renewal =
            if self.world.had_black_hole { config.probe_interval * RENEWAL_MAX } else { Duration::ZERO };
        let idle = network.idle_timeout().unwrap_or_default().max(renewal);
        self.world.cluster.run_for(idle);
        let (config, machines) = (&self.world.population.config, self.world.cluster.machines());
        let health = machines.iter().map(|(_, machine)| machine.node().health()).max();
        // Three rounds of pings, each at most a probe timeout, and the time for the hints.
        let bound = config.probe_timeout * 4 * (u32::from(health.unwrap_or(0)) + 1);
        let begin = self.world.cluster.now();
        self.world.cluster.crash(victim);
        self.world.cluster.run_for(bound);
        if let Err(disagreement) = self.group(&running).disagreement(knows_no_others, &mut 0) {
            self.object("L12", begin, &disagreement);
        }
    }

    fn end_faults(&mut self) {
        self.world.repair();
        self.world.cluster.release();
        self.world.heal_nodes();
        self.world.end_copies();
        for &node in &self.all {
            let config = self.world.population.config.clone();
            let _was_down = self.world.command(node, |machine, now| machine.reconfigure(now, config));
        }
    }

    /// Starts the first nodes that are down. The others crash, or continue behind a partition.
    fn heal_first(&mut self, together: Duration) {
        let (first, beside) = (self.first.clone(), self.beside.clone());
        for node in self.all.iter().filter(|node| !first.contains(node) && !beside.contains(node)) {
            self.world.cluster.crash(*node);
        }
        self.world.cluster.network.partition(&[&first, &beside]);
        self.start_down(&first);
        // Nodes that do not know of each other need an operator.
        for pair in unconnected(&self.world.cluster, &first).windows(2) {
            let other = self.world.cluster.machines().addr(pair[1]).clone();
            self.world.cluster.with(pair[0], |machine, now| machine.member().join(now, &[other]));
        }
        // A node that has just learned of a new address asks at the old one first, three times for half a timeout.
        let config = &self.world.population.config;
        let address_check = config.probe_timeout * (u32::from(config.health_max) + 1) * 3 / 2;
        self.world.cluster.run_for(address_check.max(Duration::from_millis(DELAY_MAX_MS)));
        self.pass(CORE, &first);
        self.turn_switches_off(CORE, &first);
        self.stay(SETTLED_CORE, &first, together);
    }

    /// Makes single changes, of which all nodes must learn soon.
    fn change(&mut self, loss: f64) {
        let mut nodes = self.running();
        self.rng(CHANGES).shuffle(&mut nodes);
        let &[first, second, ..] = nodes.as_slice() else { return };
        let all = self.all.clone();

        let loss = loss.min(LOSS_MAX);
        self.world.cluster.network.set_links(Link { loss, ..Link::default() });
        self.set(first, "spread", 100);
        self.pass(SPREAD, &all);
        self.world.cluster.network.set_links(Link::default());

        self.set(first, "news", 100);
        self.pass(UPDATE, &all);

        // One is killed and starts again, while some have more updates than fit into a datagram.
        self.world.cluster.crash(second);
        self.start_down(&[second]);
        for &node in nodes.iter().take(WRITERS) {
            for key in ["storm/1", "storm/2", "storm/3", "storm/4"] {
                self.set(node, key, WRITTEN);
            }
        }
        // By then the updates of the others are queued at this node, and its own must not wait for them.
        self.world.cluster.run_for(self.world.population.config.gossip_interval * 2);
        self.set(first, "news", WRITTEN);
        self.pass(STORM, &all);
        self.pass(RESTART, &all);

        if let &[_, _, third, fourth, ..] = nodes.as_slice() {
            self.world.cluster.crash(third);
            self.pass(CRASH, &all);
            self.apply(MemberFault::Leave(fourth));
            // It first spreads its last tags.
            for _ in 0..HANDOFF_MAX.as_nanos() / TRY.as_nanos() {
                if !self.running().contains(&fourth) {
                    break;
                }
                self.world.cluster.run_for(TRY);
            }
            self.pass(LEAVE, &all);
        }
        self.reach_partly();

        // One is killed and starts at an unknown address. The others use that once they have asked at the old one.
        self.world.cluster.crash(first);
        let home = HostAddress::At(self.world.population.addresses.of(ELSEWHERE + first.0 as usize));
        let seeds = self.world.cluster.machines().addrs(self.running());
        self.world.population_of(first).start(&mut self.world.cluster, first, home, &seeds, None);
        self.pass(CALM, &all);
        // By then it has asked whether the earlier epoch is still at its address.
        self.world.cluster.run_for(self.world.population.config.heal_interval);
    }

    /// One node receives nothing from another one, or reaches the others only through one: no member may be dead.
    fn reach_partly(&mut self) {
        let (mut nodes, mut rng) = (self.running(), self.rng(GRAY));
        rng.shuffle(&mut nodes);
        let Some((&[partly, bridge], far)) = nodes.split_first_chunk().filter(|(_, far)| !far.is_empty())
        else {
            return;
        };
        // In a large cluster the bridge is too rarely a helper of a probe, and gossips too rarely with the node behind it.
        // Short suspicions end before that node has learned of them.
        let config = &self.world.population.config;
        let may_have_bridge = self.all.len() <= BRIDGED_MAX
            && config.indirect_probes > 0
            && config.suspicion_multiplier >= SUSPICION_MIN
            && config.suspicion_max_multiplier >= SUSPICION_MAX_MIN;
        if rng.chance(0.5) || !may_have_bridge {
            self.world.cluster.network.partition_oneway(&[partly], &[bridge]);
        } else {
            self.world.cluster.network.partition(&[&[partly], far]);
        }
        self.stay(PARTLY_REACHABLE, &self.all.clone(), GRAY_TIME);
        self.world.cluster.network.repair();
        self.pass(CALM, &self.all.clone());
    }
}

/// Nodes.
impl<M: Participant> Recovery<'_, M> {
    fn apply(&mut self, fault: MemberFault) {
        let _impossible = Fault::from(fault).apply(self.world);
    }

    fn set(&mut self, node: NodeId, key: &str, bytes: usize) {
        let value = Value::Fresh { bytes, times: 1 };
        self.apply(MemberFault::Set { node, key: key.into(), value });
    }

    fn rng(&self, child: u64) -> Rng {
        Rng::new(self.world.cluster.seed().child(child))
    }

    fn running(&self) -> Vec<NodeId> {
        let is_running = |node: &NodeId| {
            let machine = self.world.cluster.machines().get(*node).map(M::node);
            machine.is_some_and(|node| node.local().state() == State::Alive && !node.has_left())
        };
        self.all.iter().copied().filter(is_running).collect()
    }

    /// Starts those of the nodes that are down, each through two of the first ones. Running ones are preferred, because they may
    /// believe that the others have left, and would not contact them. If none of the first nodes runs, a node beside them is
    /// a seed, too, for the same reason.
    fn start_down(&mut self, nodes: &[NodeId]) {
        let down: Vec<_> = nodes.iter().copied().filter(|&node| !self.world.is_up(node)).collect();
        let (running, others): (Vec<_>, Vec<_>) =
            self.first.iter().partition(|&&node| self.world.is_up(node));
        let beside = self.beside.first().copied().filter(|_| running.is_empty());
        for node in down {
            let first = running.iter().chain(&others).copied().filter(|&other| other != node).take(2);
            let seeds = self.world.cluster.machines().addrs(first.chain(beside));
            self.world.population_of(node).restart(&mut self.world.cluster, node, &seeds);
        }
    }

    /// Turns the switches off, and waits until local health has recovered from them and the gates are open.
    fn turn_switches_off(&mut self, gates: &[Gate], nodes: &[NodeId]) {
        if !self.world.population.switches.is_empty() {
            self.world.turn_on(&[]);
            self.world.cluster.run_for(health_recovery(&self.world.population.config));
            self.pass(gates, nodes);
        }
    }
}

/// Gates.
impl<M: Participant> Recovery<'_, M> {
    /// Runs until all gates are open for these nodes. A law is violated if one stays shut for too long.
    fn pass(&mut self, gates: &[Gate], nodes: &[NodeId]) {
        let (begin, mut behind) = (self.world.cluster.now(), 0);
        // The largest table counts, with invented members until they are detected.
        let machines = nodes.iter().filter_map(|&node| self.world.cluster.machines().get(node));
        let members = machines.map(|machine| machine.node().members().len()).fold(self.all.len(), usize::max);
        let pause = TRY * u32::try_from(self.all.len() / LARGE + 1).unwrap_or(1);
        while let Some((late, shut)) = self.first_shut(gates, nodes, members, begin, &mut behind) {
            match late {
                _ if self.world.cluster.violation().is_some() => return,
                Some(rule) => return self.object(rule, begin, &shut),
                // After a long wait the gate is tried less often.
                None => self.world.cluster.run_for(pause.max(self.world.cluster.now().since(begin) / 16)),
            }
        }
    }

    /// Returns a gate that is shut, with its rule if its time is over. Those with the shortest time come first.
    fn first_shut(
        &self,
        gates: &[Gate],
        nodes: &[NodeId],
        members: usize,
        begin: Instant,
        behind: &mut usize,
    ) -> Option<(Option<&'static str>, Disagreement)> {
        let group = self.group(nodes);
        let waited = self.world.cluster.now().since(begin);
        let is_hampered =
            !self.world.population.switches.is_empty() || !self.world.cluster.network.proxies.is_empty();
        let factor = if is_hampered { HAMPERED } else { 1 };
        let bound = |gate: &Gate| (gate.bound)(&self.world.population.config, members) * factor;
        let mut gates: Vec<_> = gates.iter().collect();
        gates.sort_by_key(|gate| bound(gate));
        gates.into_iter().find_map(|gate| {
            let doubt = group.disagreement(gate.matters, behind).err()?;
            Some(((waited >= bound(gate)).then_some(gate.rule), doubt))
        })
    }

    /// Checks that the gates are open, and stay open for this time.
    fn stay(&mut self, gates: &[Gate], nodes: &[NodeId], long: Duration) {
        let (begin, mut behind) = (self.world.cluster.now(), 0);
        loop {
            let group = self.group(nodes);
            let shut = gates
                .iter()
                .find_map(|gate| Some((gate.rule, group.disagreement(gate.matters, &mut behind).err()?)));
            if let Some((rule, doubt)) = shut {
                return self.object(rule, begin, &doubt);
            }
            if self.world.cluster.now() >= begin + long || self.world.cluster.violation().is_some() {
                return;
            }
            self.world.cluster.run_for(TRY_AGAIN.min(long));
        }
    }

    /// Returns those of the nodes that run and have not left.
    fn group(&self, nodes: &[NodeId]) -> Group<'_> {
        let machines =
            nodes.iter().filter_map(|&node| Some((node, self.world.cluster.machines().get(node)?.node())));
        Group::new(machines.filter(|(_, node)| node.local().state() == State::Alive))
    }

    fn object(&mut self, rule: &'static str, begin: Instant, doubt: &Disagreement) {
        let after = self.world.cluster.now().since(begin);
        self.world.cluster.fail(rule, doubt.observer, format!("after {after:?}: {doubt}"));
    }
}

/// Returns one node of each group whose members know addresses of each other, if only by way of others. No protocol brings
/// two groups together, so an operator has to.
fn unconnected<M: HasNode>(cluster: &Cluster<M>, nodes: &[NodeId]) -> Vec<NodeId> {
    let mut groups: Vec<BTreeSet<NodeId>> = Vec::new();
    for &node in nodes {
        let known = known_to(cluster, node).into_iter().filter(|other| nodes.contains(other));
        let mut group: BTreeSet<_> = known.chain([node]).collect();
        let (joined, apart): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|other| !other.is_disjoint(&group));
        joined.into_iter().for_each(|mut other| group.append(&mut other));
        groups = apart;
        groups.push(group);
    }
    groups.iter().filter_map(|group| group.first().copied()).collect()
}

/// Returns the nodes that a node would contact: at every address in its snapshot, except those of members that left.
fn known_to<M: HasNode>(cluster: &Cluster<M>, node: NodeId) -> BTreeSet<NodeId> {
    let Some(snapshot) = cluster.machines().get(node).map(|machine| machine.node().snapshot()) else {
        return BTreeSet::new();
    };
    let snapshot = Snapshot::open(&snapshot).expect("just taken");
    let addrs = snapshot.records().filter_map(|record| match record {
        Record::Seed(addr) => Some(addr),
        Record::Claim(claim) if claim.status.state() != State::Left => Some(claim.addr),
        _ => None,
    });
    addrs.filter_map(|addr| cluster.machines().at(&addr.to_addr())).collect()
}

/// A condition on what nodes know of each other, which must hold within its time once all faults are over.
#[derive(Clone, Copy)]
struct Gate {
    /// The law that is broken if the gate does not open in time.
    rule: &'static str,
    /// Returns the time for a number of members.
    bound: fn(&Config, usize) -> Duration,
    /// Mistakes that keep the gate shut.
    matters: fn(&Mistake) -> bool,
}

/// All nodes have met each other after the start, suspected or not.
const BOOT: &[Gate] = &[Gate { rule: "L3", bound: healing, matters: has_met_all }];

/// An attacker with the key has lied, and has stopped.
const UNHARMED: &[Gate] = &[
    Gate {
        rule: "S-BYZ",
        bound: |_, _| LIES,
        matters: |it| matches!(it, Mistake::Unknown | Mistake::State(_) | Mistake::Addr),
    },
    // Registers that it wrote in the names of others last longer. Where gossip misses the owner's value, that comes by
    // anti-entropy, which takes two probes, and all nodes may have a low local health by then.
    Gate { rule: "S-BYZ", bound: |config, _| LIES + health_recovery(config), matters: has_same_registers },
];

/// The first nodes run alone.
const CORE: &[Gate] = &[
    Gate { rule: "L9", bound: core, matters: knows_all },
    Gate { rule: "L9", bound: core, matters: knows_no_others },
    Gate { rule: "L9", bound: core, matters: has_same_registers },
    Gate { rule: "equal", bound: core, matters: has_same_channels },
];

/// The same once they agree. A member may end its report of packet loss at any time, which the others learn a moment later.
const SETTLED_CORE: &[Gate] = &[
    Gate { rule: "L9", bound: core, matters: knows_all },
    Gate { rule: "L9", bound: core, matters: knows_no_others },
    Gate { rule: "L9", bound: core, matters: has_same_tags },
    Gate { rule: "equal", bound: core, matters: has_same_channels },
];

/// All nodes run without faults.
const CALM: &[Gate] = &[
    Gate { rule: "L4", bound: healing, matters: knows_all },
    Gate { rule: "L1", bound: mass_detection, matters: knows_no_others },
    Gate { rule: "L7", bound: healing, matters: has_same_registers },
    Gate { rule: "equal", bound: healing, matters: has_same_channels },
];

/// Members change their reports of packet loss at any time, so the bound of an earlier write does not apply to those.
const LOSS_REPORTS: Gate = Gate { rule: "L7", bound: healing, matters: has_same_registers };

/// A node has set a register.
const UPDATE: &[Gate] = &[
    Gate { rule: "L7", bound: dissemination, matters: has_same_tags },
    LOSS_REPORTS,
    Gate { rule: "L7", bound: dissemination, matters: knows_all },
];

/// A node has set a register while a few datagrams are lost.
const SPREAD: &[Gate] =
    &[Gate { rule: "L2", bound: lossy_dissemination, matters: has_same_tags }, LOSS_REPORTS];

/// Some nodes have set many registers at once.
const STORM: &[Gate] = &[Gate { rule: "L8", bound: storm, matters: has_same_tags }, LOSS_REPORTS];

/// A node reaches the others only through one of them.
const PARTLY_REACHABLE: &[Gate] = &[Gate { rule: "L10", bound: dissemination, matters: has_met_all }];

/// A node has left. Gossip rarely misses a member, which then learns of it by anti-entropy.
const LEAVE: &[Gate] = &[Gate { rule: "L6", bound: lossy_dissemination, matters: knows_no_others }];

/// Time within which a node announces its leave.
const HANDOFF_MAX: Duration = Duration::from_secs(10);

/// A node has crashed.
const CRASH: &[Gate] = &[Gate { rule: "L1", bound: detection, matters: knows_no_others }];

/// A node was killed and began a new epoch at once.
const RESTART: &[Gate] = &[Gate { rule: "L5", bound: dissemination, matters: knows_all }];

fn has_met_all(mistake: &Mistake) -> bool {
    matches!(mistake, Mistake::Unknown | Mistake::State(State::Dead | State::Left))
}

fn knows_all(mistake: &Mistake) -> bool {
    !matches!(mistake, Mistake::Gone | Mistake::Register(_) | Mistake::Channel(_))
}

fn has_same_registers(mistake: &Mistake) -> bool {
    matches!(mistake, Mistake::Unknown | Mistake::Register(_))
}

fn has_same_tags(mistake: &Mistake) -> bool {
    has_same_registers(mistake) && !matches!(mistake, Mistake::Register(key) if key == LOSSY)
}

fn has_same_channels(mistake: &Mistake) -> bool {
    matches!(mistake, Mistake::Channel(_))
}

fn knows_no_others(mistake: &Mistake) -> bool {
    *mistake == Mistake::Gone
}

/// How long false updates may be believed after the attacker has stopped.
const LIES: Duration = Duration::from_secs(10);

/// How long `members` may take to detect that one of them is dead: a member is probed at least once in the rounds of two
/// full turns (SWIM §4.3), and then has the longest time to refute.
fn detection(config: &Config, members: usize) -> Duration {
    let probes = u32::try_from(2 * members.max(2) - 2).unwrap_or(u32::MAX);
    probes * config.probe_interval + config.suspicion_time(members, 0) + health_recovery(config)
}

/// How long nodes may take to detect all dead members. Where most are dead, a node receives no answers and lowers its local
/// health, so its probes are as slow as they get.
fn mass_detection(config: &Config, members: usize) -> Duration {
    detection(config, members) * (u32::from(config.health_max) + 1)
}

/// How long nodes may take to meet, at the start and after a partition or a mistake. A node that waits for an answer on a
/// stream that broke unnoticed tries no other member meanwhile.
fn healing(config: &Config, members: usize) -> Duration {
    let a_minute = config.heal_interval * 6;
    a_minute.max(config.stream_timeout * 2) + health_recovery(config) + config.settle_time(members)
}

fn core(config: &Config, members: usize) -> Duration {
    mass_detection(config, members) + healing(config, members)
}

/// How long an update may take to reach all nodes: 5 s in one data centre.
fn dissemination(config: &Config, members: usize) -> Duration {
    Duration::from_secs(5).max(config.settle_time(members) * 2)
}

/// The same with packet loss. One of seven nodes receives one update in ten thousand from no other member, and needs
/// anti-entropy: two probes whose answers are not lost, behind other updates.
fn lossy_dissemination(config: &Config, members: usize) -> Duration {
    dissemination(config, members) + config.probe_interval * 4
}

/// The same with many updates at once: each is sent rarely, so gossip often misses a node, and sometimes two. Those two agree
/// with each other, so they compare tables only after two settle times instead of one, and no sooner than a heal interval.
fn storm(config: &Config, members: usize) -> Duration {
    let patience = config.heal_interval.max(config.settle_time(members) * 2);
    let two_missed = config.settle_time(members) + patience + config.probe_interval * 4;
    lossy_dissemination(config, members).max(two_missed).max(Duration::from_secs(10))
}

/// How long a node needs at most from the lowest local health to the best one. It probes up to nine times more slowly
/// meanwhile, and gains a point with each successful probe.
fn health_recovery(config: &Config) -> Duration {
    let steps = u32::from(config.health_max);
    config.probe_interval * (steps * (steps + 3) / 2)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use swim_core::{Config, Node};

    use super::*;
    use crate::world::population::{HostAddress, Population, addr};

    fn population(seeds: &[usize]) -> Population {
        Population::plain("n", Config::local(), seeds.iter().map(|&seed| addr(seed)).collect())
    }

    /// A cluster in which each node was told to join these.
    fn cluster(seeds: &[&[usize]]) -> (Cluster<Node>, Vec<NodeId>) {
        let mut cluster = Cluster::new(1);
        let nodes = seeds.iter().map(|seeds| population(seeds).add(&mut cluster)).collect();
        (cluster, nodes)
    }

    #[test]
    fn a_node_that_knows_one_of_a_group_belongs_to_it() {
        let (cluster, nodes) = cluster(&[&[], &[0], &[1], &[], &[3]]);
        assert_eq!(unconnected(&cluster, &nodes), [NodeId(0), NodeId(3)]);
        assert_eq!(unconnected(&cluster, &nodes[..3]), [NodeId(0)]);
    }

    #[test]
    fn a_node_that_knows_several_groups_makes_them_one() {
        let (cluster, nodes) = cluster(&[&[], &[], &[], &[0, 1]]);
        assert_eq!(unconnected(&cluster, &nodes), [NodeId(2), NodeId(0)]);
    }

    #[test]
    fn a_node_at_an_address_that_no_other_knows_is_unconnected() {
        let (mut cluster, nodes) = cluster(&[&[], &[0], &[]]);
        cluster.run_for(Duration::from_secs(5));
        assert_eq!(unconnected(&cluster, &nodes[..2]), [NodeId(0)]);
        population(&[2]).start(&mut cluster, nodes[1], HostAddress::At(addr(9)), &[addr(2)], None);
        assert_eq!(unconnected(&cluster, &nodes[..2]), [NodeId(0), NodeId(1)]);
        assert_eq!(unconnected(&cluster, &nodes), [NodeId(0), NodeId(1)]);
    }

    #[test]
    fn bounds_grow_with_the_cluster_and_start_small() {
        let seconds = |bound: fn(&Config, usize) -> Duration| {
            [2, 8, 64].map(|members| bound(&Config::lan(), members).as_secs())
        };
        assert_eq!(seconds(detection), [50, 82, 213]);
        assert_eq!(seconds(healing), [105, 105, 107]);
        assert_eq!(seconds(dissemination), [5, 5, 6]);
    }
}
