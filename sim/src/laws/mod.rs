//! Invariants of the protocol, checked after every call of every [`Node`].
//!
//! A *law* is an invariant. It checks one call and its results as plain values: the changes of the node's member table, its events, its
//! outputs, and the true state of every member. It cannot reach into the node, so its tests can show it a step that
//! violates the rule; every law has such a test. A failure names its law by one of the IDs below.
//!
//! # Membership
//!
//! S stands for safety, B for bounds, and L for liveness. The engine checks S15. A scenario's `expect recovery` checks most liveness
//! laws, each with a deadline. The others are checked after each call. SWIM is the paper by Das, Gupta and Motivala (2002).
//!
//! | law | invariant |
//! |---|---|
//! | S1 | The epoch and incarnation that a node knows of a member never decrease (SWIM §4.2). |
//! | S2 | No node knows a version or a register value that the member itself never had. |
//! | S3 | Within one incarnation a member's state only proceeds: alive, suspect, dead, left (SWIM §4.2). |
//! | S4a | A dead or left member returns only with a newer version, until its tombstone has expired. |
//! | S4b | Dead and left members are remembered for `tombstone`, unless the table is full. |
//! | S5 | A member counts as left only if it was asked to leave. |
//! | S6 | All nodes know the same address for a version, and the same value for a register's stamp. |
//! | S7 | A running node considers itself alive, and starts each time with a later epoch. |
//! | S8 | Events, applied in order, give the member table. |
//! | S9 | A datagram is a valid frame with a message, within `datagram_limit`. |
//! | S10 | A node probes in each interval, probes indirectly before a suspicion (SWIM §3.1), and leaves time to refute before a death (SWIM §4.2). |
//! | S12 | A quiet cluster only probes; a node's outputs in a second are bounded, whatever it receives. It also confirms each announcement of a leave, at the rate of the leaving node's `gossip_interval`. |
//! | S13 | An update is gossiped a bounded number of times (SWIM §4.1). |
//! | S14 | Members of different clusters never know each other. |
//! | S15 | No call panics. |
//! | S17 | A node sends only its challenge on an accepted stream until the peer has echoed it. |
//! | S18 | Registers of a member that was never announced are not gossiped. |
//! | S19 | No node reports a name conflict with a member of another name, or counts its own pings as those of a duplicate. |
//! | S20 | A frame for another member does not count as one of another cluster or key. |
//! | S21 | A node reports that a process has exited only if it has. Firewalls and proxies that imitate an exit suspend this law until the cluster has recovered. |
//! | S22 | A node gossips at most twice as often as its interval says, plus a burst, whatever its peers or its application do. |
//! | S23 | A node does not believe that it is the first or the last member while one that it has known still runs, unless an operator has said so. That includes the silent members of its snapshot. |
//! | S-BYZ | An attacker with the cluster key cannot make a member that responds appear left or moved. |
//! | B1, B2 | The members in a table, and the registers of a member, stay within their limits. |
//! | B3, B7 | The work under way is bounded, and none is left in a quiet cluster. |
//! | B5 | A stream has a bounded lifetime. |
//! | B8, B9 | Counters only increase, and the events that wait for the application are bounded. |
//! | B10 | An unverified address is sent no more bytes than it has sent, apart from the longer tag of a sealed response to a plain frame. |
//! | B11 | One input causes a bounded number of outputs. |
//! | B12 | Each member is probed within a bounded number of probes (SWIM §4.3). |
//! | L1, L6 | Every node learns of a crash, and of a leave. |
//! | L2, L7 | Updates and registers reach every member, under packet loss too. |
//! | L3, L5 | Every node learns of new members, and of restarted ones. |
//! | L4, L9 | After any faults all nodes agree, and continue to agree. |
//! | L8 | A node's own registers are sent soon, whatever else is queued. |
//! | L10 | A member that is reachable only through others is not declared dead. |
//! | L11 | No member flaps for ever under constant conditions. |
//! | L12 | If nodes watch each other, all learn within some round trips that a process has exited, also after a long idle period. |
//! | L13 | A member that is stopped or cut off for less than the tolerated pause is not declared dead, also if only streams or only datagrams pass. |
//! | L14 | All learn of an unresponsive member within the tolerated pause and three probe intervals. |
//! | L15 | Once all other members have left or were seen to exit, a node knows that it is the last one. |
//! | L16 | A report of packet loss clears within 120 probe intervals after the repair, and the time in which the local health recovers. |
//!
//! # State channels and identities
//!
//! In the `theft` laws, an attacker has the files of one member, and the operator bans that member.
//!
//! | law | invariant |
//! |---|---|
//! | `lasts` | A node reads only values that were written, and loses one only by a removal. |
//! | `later` | With correct clocks, a node replaces a value only by one that was written later. |
//! | `equal` | After any faults all nodes read the same values. |
//! | `theft-table` | The attacker causes no event about a member at a node that knows the ban. |
//! | `theft-word` | No forged message counts as proven for another member, and none arrives from the attacker once the ban is known. |
//! | `theft-twice` | The attacker cannot make a member receive a message twice. |
//!
//! # Messaging
//!
//! Most of these laws have exemptions, which `sim list --exemptions` prints.
//!
//! | law | invariant |
//! |---|---|
//! | `order`, `sequence` | A subscriber receives one sender's messages once and in order: on each topic, and across the topics of one subscription. |
//! | `count`, `wait` | Missing messages are counted in their place. A subscriber with backpressure misses none. |
//! | `broadcast` | A broadcast reaches each member once, in the order of its sender, also after a partition. |
//! | `end`, `truth` | A call completes once, by its deadline. Its request runs at most once, and never if the caller got an error saying that it did not run. |
//! | `answered` | A call succeeds within its handler's run time plus a second. |
//! | `leave`, `begun` | A member that leaves answers the requests that it can finish. A request is lost only if its handler has begun. |
//! | `free`, `share` | No call waits while a member stays free. A long message hardly delays another subscription. |
//! | `store`, `ready` | Copies of key-values never get older, and end up equal. A wait for them completes, and they then have the earlier writes. |
//! | `lease`, `departed` | A value with a TTL expires on each copy within that TTL, and so do the values of an owner that is gone. |
//! | `room`, `turns` | Live members get room before departed ones. A slow subscriber gets the latest values of each member. |
//! | `done`, `handoff` | After a successful flush or leave each live receiver has everything that was sent to it. At least one member has each write and broadcast. |
//! | `flush`, `early` | A flush succeeds if there was no fault since the previous flush. It never reports that something has arrived before the member has joined. |
//! | `reach`, `slow` | Messages, broadcasts and key-values arrive within 10 s. A link that is only slow is never replaced. Sweeps throttle down to 32 kB/s. A throttled stream arrives in bursts of 5 840 bytes, so at a few kB/s it is silent long enough to count as stalled. |
//! | `lock` | Each claim for a lock is granted, to one member at a time, with a rising fencing token. |
//! | `rest` | After a while without messages, no connection and no deadline is left. |
//!
//! After the faults, `expect recovery` waits until their exemptions have expired. All members then call each other, publish, broadcast,
//! write key-values and a state channel, take a lock and flush, at the same instant. With 40 members or more, that would take most of a
//! sweep's time, so each member only calls one other member and flushes, and two members do the rest.

mod bounds;
#[cfg(feature = "scenarios")]
pub(crate) mod channels;
mod claims;
mod contact;
mod datagrams;
mod events;
mod exits;
mod marks;
#[cfg(feature = "scenarios")]
pub(crate) mod messages;
mod pace;
mod probes;
pub(crate) mod registers;
mod step;
mod streams;
#[cfg(test)]
mod test_step;
#[cfg(feature = "scenarios")]
pub(crate) mod theft;
mod traffic;
mod view;
mod wire;

use foldhash::fast::FixedState;
use indexmap::{IndexMap, IndexSet};
use swim_codec::Header;
use swim_core::internal::NodeInternals as _;
use swim_core::{ClusterId, Event, Keyring, Machine, MemberId, Membership as _, Name, Node, Transmit};

#[cfg(feature = "scenarios")]
use crate::Program;
use crate::{Broken, Call, Checker, Flush, NodeId, Step};
use contact::KnownMembers;
pub use marks::Marks;
use step::{Attacker, Input, Law, NodeStep, all_nodes, each_change, each_run};
pub use step::{Lies, Quiet, Steady};
use view::{GroundTruth, View};
use wire::{InFlight, StreamReader, WireMessage};

/// For what laws look up at each call. Its order is the same in each run, and a `BTreeMap` compares many names for one.
type Map<K, V> = IndexMap<K, V, FixedState>;
type Set<T> = IndexSet<T, FixedState>;

/// Checks every law after every call. Add it with [`Cluster::watch`](crate::Cluster::watch) before the first node.
pub struct Judge {
    cluster_of: Box<dyn Fn(&Name) -> ClusterId>,
    /// Opens the frames of the nodes.
    keyring: Keyring,
    quiet: Quiet,
    steady: Steady,
    lies: Lies,
    views: Map<NodeId, View>,
    known: Map<NodeId, KnownMembers>,
    ids: Map<Name, MemberId>,
    truth: GroundTruth,
    laws: Vec<Law>,
    marks: Marks,
    /// Messages of the outputs of the current call; kept to reuse the allocations.
    datagrams: Vec<Option<Vec<WireMessage>>>,
    writes: Vec<Option<Vec<WireMessage>>>,
    in_flight: InFlight,
    reader: StreamReader,
}

impl Judge {
    /// Returns a judge with all laws, and the handle that announces a quiet cluster. `cluster_of` maps the name of a
    /// node to its cluster. Frames are plain, unless there is [a keyring](Self::with_keyring).
    #[must_use]
    pub fn new(cluster_of: impl Fn(&Name) -> ClusterId + 'static) -> (Self, Quiet) {
        let quiet = Quiet::default();
        let judge = Self {
            cluster_of: Box::new(cluster_of),
            keyring: Keyring::plain(),
            quiet: quiet.clone(),
            steady: Steady::default(),
            lies: Lies::default(),
            views: Map::default(),
            known: Map::default(),
            ids: Map::default(),
            truth: GroundTruth::default(),
            laws: laws(),
            marks: Marks::default(),
            datagrams: Vec::new(),
            writes: Vec::new(),
            in_flight: InFlight::default(),
            reader: StreamReader::default(),
        };
        (judge, quiet)
    }

    /// Opens sealed frames with these keys.
    #[must_use]
    pub fn with_keyring(self, keyring: Keyring) -> Self {
        Self { keyring, ..self }
    }

    /// Announces that a node may leave in its next call, whatever the input is, because it was told to earlier.
    #[cfg(feature = "scenarios")]
    pub(crate) fn allow_leave(&mut self, node: &Node) {
        self.truth.set_left(node.local().name(), node.local().epoch());
    }

    /// Returns the handle that announces constant conditions.
    #[must_use]
    pub fn steady(&self) -> Steady {
        self.steady.clone()
    }

    /// Returns the handle that announces an attacker with the cluster key.
    #[must_use]
    pub fn lies(&self) -> Lies {
        self.lies.clone()
    }

    /// Returns the coverage marks of the run, which are updated after each call.
    #[must_use]
    pub fn marks(&self) -> Marks {
        self.marks.clone()
    }
}

fn laws() -> Vec<Law> {
    fn law(
        rule: &'static str,
        applies: fn(Attacker) -> bool,
        check: impl FnMut(&NodeStep<'_>) -> Result<(), String> + 'static,
    ) -> Law {
        Law { rule, applies, check: Box::new(check) }
    }
    const ALWAYS: fn(Attacker) -> bool = |_| true;
    /// A false update violates the law by itself.
    const WITHOUT_ATTACKER: fn(Attacker) -> bool = |attacker| attacker == Attacker::None;
    /// With other faults too, a member may be unable to refute. Without an attacker, stricter laws apply.
    const ATTACKER_ALONE: fn(Attacker) -> bool = |attacker| attacker == Attacker::Alone;

    // The first law that a call violates names the failure.
    vec![
        law("S1", ALWAYS, each_change(claims::versions_never_decrease)),
        law("S2", WITHOUT_ATTACKER, each_change(claims::versions_exist)),
        law("S3", ALWAYS, each_change(claims::states_only_proceed)),
        law("S4a", ALWAYS, each_run(claims::members_return_with_newer_versions)),
        law("S19", WITHOUT_ATTACKER, events::name_conflicts_are_real),
        law("S5", WITHOUT_ATTACKER, each_change(claims::only_leaving_members_count_as_left)),
        law("S-BYZ", ATTACKER_ALONE, each_change(claims::only_leaving_members_count_as_left)),
        law("S6", WITHOUT_ATTACKER, all_nodes(claims::each_version_has_one_address)),
        law("S7", ALWAYS, all_nodes(claims::running_nodes_are_alive)),
        law("S8", ALWAYS, each_run(events::events_give_the_table)),
        law("S9", ALWAYS, datagrams::datagrams_are_valid_frames),
        law("S10", ALWAYS, probes::running_nodes_have_a_deadline),
        law("S12", ALWAYS, all_nodes(traffic::quiet_nodes_only_probe)),
        law("S14", ALWAYS, each_change(claims::clusters_are_separate)),
        law("B9", ALWAYS, each_run(bounds::events_are_bounded)),
        law("B11", ALWAYS, bounds::outputs_for_one_input_are_bounded),
        law("S17", ALWAYS, each_run(streams::peers_echo_the_challenge_first)),
        law("S18", ALWAYS, each_run(registers::only_registers_of_announced_members_are_sent)),
        law("S6", WITHOUT_ATTACKER, all_nodes(registers::each_stamp_has_one_value)),
        law("S2", WITHOUT_ATTACKER, each_change(registers::values_exist)),
        law("S4b", ALWAYS, each_run(claims::departed_members_are_remembered)),
        law("S10", ALWAYS, each_run(probes::each_interval_has_a_probe)),
        law("S10", ALWAYS, all_nodes(probes::suspicions_follow_indirect_probes)),
        law("S21", ALWAYS, exits::exits_are_real),
        law("S10", ALWAYS, each_run(probes::suspects_have_time_to_refute)),
        law("S13", ALWAYS, each_run(datagrams::updates_are_gossiped_a_bounded_number_of_times)),
        law("B1", ALWAYS, each_run(bounds::tables_are_bounded)),
        law("B2", ALWAYS, each_change(registers::registers_are_bounded)),
        law("B5", ALWAYS, each_run(streams::streams_end)),
        law("B8", ALWAYS, each_run(bounds::counters_only_increase)),
        law("S12", ALWAYS, all_nodes(traffic::outputs_per_second_are_bounded)),
        law("B10", ALWAYS, all_nodes(datagrams::unverified_addresses_are_not_amplified)),
        law("S19", WITHOUT_ATTACKER, each_run(datagrams::returned_pings_are_recognised)),
        law("S20", ALWAYS, each_run(datagrams::misdirected_frames_are_not_foreign)),
        law("B3", ALWAYS, bounds::work_is_bounded),
        law("B7", ALWAYS, each_run(bounds::quiet_nodes_have_no_work)),
        law("L8", ALWAYS, all_nodes(registers::own_registers_are_sent_soon)),
        law("S-BYZ", ATTACKER_ALONE, each_change(claims::addresses_are_real)),
        law("L11", WITHOUT_ATTACKER, all_nodes(events::flapping_slows_down)),
        law("S22", ALWAYS, each_run(pace::gossip_rounds_are_bounded)),
        law("B12", ALWAYS, each_run(probes::all_members_are_probed)),
        law("S23", WITHOUT_ATTACKER, contact::the_last_member_is_alone),
        law("L15", ALWAYS, contact::the_last_member_knows_it),
    ]
}

/// A [`Machine`] that is a node, or contains one.
pub trait HasNode: Machine<Event = Event> {
    /// Returns the node.
    fn node(&self) -> &Node;

    /// Returns the program that exchanges messages through the node, if there is one.
    #[cfg(feature = "scenarios")]
    fn program(&self) -> Option<&Program> {
        None
    }
}

impl HasNode for Node {
    fn node(&self) -> &Node {
        self
    }
}

impl<M: HasNode> Checker<M> for Judge {
    fn check(&mut self, step: &Step<'_, M>) -> Result<(), Broken> {
        let (input, node) = (Input::of(step.call), step.machine.node());
        let view = self.views.entry(step.node).or_insert_with(|| View::new(node, &self.cluster_of));
        if input == Input::Start {
            *view = View::new(node, &self.cluster_of);
            self.ids.insert(view.name().clone(), view.id());
        }
        view.update(node, step.events);
        let host = &step.machines.slot(step.node).host;
        let clock = host.clock.read(step.now);
        let (now, is_late) = view.update_clock(clock, input, node.poll_timeout());

        self.truth.update(view, input);
        if node.is_delivering() {
            // It leaves in a later call, once it has handed off its writes.
            self.truth.set_left(view.name(), node.local().epoch());
        }
        // A host may have more addresses than its node advertises, or a new one that the node has not noticed yet.
        for addr in step.machines.addrs_of(step.node) {
            if self.truth.member_at(addr) != Some(view.name()) {
                self.truth.set_addr(view.name(), addr);
            }
        }
        let attacker = self.lies.0.borrow().attacker;
        for (name, addr) in self.lies.0.borrow_mut().members.drain(..) {
            self.truth.set_addr(&name, &addr);
        }

        let cluster = view.cluster();
        let received_bytes = if let Call::Datagram { bytes, .. } = step.call { Some(*bytes) } else { None };
        let received =
            received_bytes.and_then(|bytes| self.in_flight.read(&mut self.keyring, cluster, bytes));
        self.datagrams.clear();
        self.writes.clear();
        let outputs = step.sent;
        for sent in outputs {
            let (datagram, write) = match sent.transmit {
                Transmit::Datagram { .. } => (wire::read(&mut self.keyring, cluster, &sent.bytes), None),
                Transmit::Write { .. } => (None, wire::read_write(&mut self.keyring, cluster, &sent.bytes)),
                Transmit::Connect { .. } | Transmit::Finish { .. } | Transmit::Abort { .. } => (None, None),
            };
            self.datagrams.push(datagram);
            self.writes.push(write);
        }
        let received_on_stream = self.reader.receive(step.node, step.call, &mut self.keyring, cluster);

        let exits = exits::find(node, view.changes(), step.machines, &self.lies.0.borrow());
        let known = self.known.entry(step.node).or_default();
        known.update(node, input, view.changes());
        let contact = known.facts(node, step.machines);

        let id_of = |name: &Name| self.ids.get(name).copied().unwrap_or_else(|| name.id());
        let observer_id = view.id();
        let step = NodeStep {
            now,
            latest: view.latest(),
            clock,
            is_late,
            time: step.now,
            node: step.node,
            observer: view.name(),
            observer_id,
            id_of: &id_of,
            input,
            changes: view.changes(),
            stale_since: view.stale_since(),
            table: view.table(),
            own: view.table().get(view.name()),
            events: step.events,
            version: node.version(),
            takes_events: step.listening,
            received_len: received_bytes.map(|bytes| wire::len_under(node.keyring(), bytes)),
            received: received.as_deref(),
            is_misdirected: received_bytes
                .and_then(Header::claimed_destination)
                .is_some_and(|destination| !destination.accepts(observer_id)),
            arrival: match step.call {
                Call::Stream { stream, arrival } => Some((*stream, *arrival)),
                _ => None,
            },
            received_on_stream: &received_on_stream,
            sent: step.sent,
            datagrams: &self.datagrams,
            writes: &self.writes,
            is_batched: host.flush != Flush::AtOnce,
            is_flushed: step.sent.len() < host.flush.max_outputs(input == Input::Timeout),
            timeout: node.poll_timeout(),
            has_ended: node.has_left(),
            config: node.config(),
            stats: node.stats(),
            load: node.load(),
            health: node.health(),
            live: node.members().len(),
            truth: &self.truth,
            cluster_of: &*self.cluster_of,
            quiet_since: self.quiet.0.get(),
            steady_since: self.steady.0.get(),
            exits: &exits,
            contact: &contact,
            is_watch: &|stream| {
                node.dials_for_watch(stream) || node.watches().any(|(open, _)| open == stream)
            },
            watches: node.watches().count(),
            attacker,
        };
        self.marks.update(&step);
        let mut laws = self.laws.iter_mut().filter(|law| (law.applies)(attacker));
        laws.try_for_each(|law| (law.check)(&step).map_err(|text| Broken { rule: law.rule, text }))?;

        for (sent, messages) in outputs.iter().zip(self.datagrams.drain(..)) {
            if let Some(messages) = messages {
                self.in_flight.insert(cluster, &sent.bytes, messages);
            }
        }
        Ok(())
    }
}
