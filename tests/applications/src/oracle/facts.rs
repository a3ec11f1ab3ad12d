//! What follows from a plan and its history for several laws: who knows whom, what a fault affects, and how long bytes take.

use std::collections::BTreeMap;

use crate::history::{Flush, History, Inbox, Job, Message, Place, Process, seconds};
use crate::plan::{Fault, FaultKind, Member, Plan};

/// The limit of a send queue and of an inbox, and the least that a connection carries in a round trip, in bytes.
const QUEUE: f64 = (4 << 20) as f64;
pub(super) const INBOX: f64 = (4 << 20) as f64;
const WINDOW: f64 = (1 << 20) as f64;
/// The limit of all send queues together.
const ALL_QUEUES: f64 = (64 << 20) as f64;
/// More than the bytes that a message takes besides its text.
pub(super) const OVERHEAD: f64 = 200.0;
/// Seconds after a fault until dead connections have closed.
const AFTERMATH: f64 = 75.0;
/// Seconds within which a member that has started before its seed tries again.
const JOIN_RETRY: f64 = 35.0;
/// Seconds within which a receiver learns that the last messages were lost.
const REPORT_TIME: f64 = 10.0;

/// A plan with its history.
pub struct Facts<'a> {
    pub plan: &'a Plan,
    pub history: &'a History,
    /// The longest round trip between two members, in seconds.
    pub round_trip: f64,
    /// Seconds within which all members learn of a join, a leave or a subscription.
    pub settle: f64,
    /// Seconds within which all bytes of the plan arrive, and their losses are reported.
    pub(super) transit: f64,
    /// The first process that is a seed, and runs until the end. Without it, the members may form several clusters.
    root: Option<usize>,
    members: BTreeMap<String, &'a Member>,
    /// Number and bytes of each member's broadcasts.
    broadcasts: BTreeMap<&'a str, (usize, f64)>,
}

impl<'a> Facts<'a> {
    #[must_use]
    pub fn new(plan: &'a Plan, history: &'a History) -> Self {
        let far_ms = plan.members.iter().map(|member| member.far_ms).max().unwrap_or(0);
        let round_trip = 2.0 * seconds(2 + plan.latency_ms + 2 * far_ms);
        let seeds = plan.seed_names();
        let members: BTreeMap<String, &Member> = plan.names().into_iter().collect();
        let is_root = |it: &Process| {
            seeds.contains(&it.name) && it.ending.is_none() && members[&it.name].seed.is_none()
        };
        let root = history.processes.iter().position(is_root);
        let mut broadcasts: BTreeMap<&str, (usize, f64)> = BTreeMap::new();
        for message in history.messages.iter().filter(|message| message.is_broadcast()) {
            let (count, bytes) = broadcasts.entry(&history.processes[message.process].name).or_default();
            *count += 1;
            *bytes += f64::from(message.bytes) + OVERHEAD;
        }
        // Manual: "A message can be lost silently just after subscribing"
        let settle = 1.5 + 10.0 * round_trip;
        let mut facts = Self { plan, history, round_trip, settle, transit: 0.0, root, members, broadcasts };
        facts.transit = REPORT_TIME + settle + facts.transfer_time(plan.bytes());
        facts
    }

    #[must_use]
    pub fn process(&self, process: usize) -> &'a Process {
        &self.history.processes[process]
    }

    #[must_use]
    pub fn name(&self, process: usize) -> &'a str {
        &self.process(process).name
    }

    /// Returns the program of a member.
    #[must_use]
    pub fn member(&self, name: &str) -> &'a Member {
        self.members[name]
    }

    /// Returns the processes of a member, in the order of their starts.
    pub fn runs_of(&self, name: &'a str) -> impl Iterator<Item = usize> + use<'a> {
        let processes = self.history.processes.iter().enumerate();
        processes.filter(move |(_, process)| process.name == name).map(|(number, _)| number)
    }

    pub(super) fn describe(&self, process: usize) -> String {
        let name = self.name(process);
        match self.runs_of(name).position(|run| run == process) {
            Some(run @ 1..) => format!("{name} (run {})", run + 1),
            _ => name.into(),
        }
    }

    /// Returns whether a process runs until the end.
    #[must_use]
    pub fn stays(&self, process: usize) -> bool {
        self.process(process).ending.is_none()
    }

    /// Returns the time at which a process has begun to end.
    #[must_use]
    pub fn ending(&self, process: usize) -> f64 {
        self.process(process).ending.unwrap_or(f64::INFINITY)
    }

    /// Returns the call of `leave` or `leave_within` with which a process has ended.
    pub(super) fn leave_of(&self, process: usize) -> Option<&'a Flush> {
        self.history.flushes.iter().find(|flush| flush.process == process && flush.is_leave)
    }
}

/// Membership.
impl Facts<'_> {
    /// Returns the time from which a process knows the others and is known to them, unless a fault prevents that.
    pub(super) fn since(&self, process: usize) -> f64 {
        let Some(root) = self.root else { return f64::INFINITY };
        let (started, root_started) = (self.process(process).started, self.process(root).started);
        if self.member(self.name(process)).seed.is_some() {
            return self
                .own_seed(process)
                .map_or(f64::INFINITY, |seed| self.since(seed).max(started) + self.settle);
        }
        match started >= root_started {
            true => started + self.settle,
            false => root_started + JOIN_RETRY + self.settle,
        }
    }

    /// Returns the process of a member's own seed, if that leads to the cluster in time.
    fn own_seed(&self, process: usize) -> Option<usize> {
        let name =
            self.member(self.name(process)).seed.as_ref().filter(|it| self.member(it).seed.is_none())?;
        // Manual: "If a seed or saved peer is still joining, the member also tries that one's seeds."
        let latest = self.process(process).started + 1.0;
        self.runs_of(name).find(|&seed| {
            self.stays(seed) && self.joins_at_once(seed) && self.process(seed).started <= latest
        })
    }

    /// Returns whether what a process sends at its start waits for a join of the whole cluster.
    pub(super) fn joins_at_once(&self, process: usize) -> bool {
        // Manual: "A member without seeds starts a new cluster. So does a member that is among its own seeds, while no other seed
        // responds."
        // Manual: "Messages, calls, broadcasts and `stores_ready` wait up to 4 s for the join."
        let has_seed = self.member(self.name(process)).seed.is_none() || self.own_seed(process).is_some();
        has_seed && self.root.is_some_and(|root| self.since(root) <= self.process(process).started)
    }

    /// Returns whether what a process sends at this time is for the whole cluster.
    pub(super) fn is_in_cluster(&self, process: usize, time: f64) -> bool {
        self.joins_at_once(process) || self.since(process) <= time
    }

    /// Returns the flush or leave that reports on a message, if it has succeeded.
    pub(super) fn confirmation_of(&self, number: usize) -> Option<&Flush> {
        let message = &self.history.messages[number];
        let accepted = message.accepted()?;
        for flush in self.history.flushes.iter().filter(|flush| flush.process == message.process) {
            match flush.result {
                // Manual: "A flush fails once for messages that were lost since the previous flush"
                Some((at, Err(_))) if at >= message.began => return None,
                // A publisher in a task may have waited beyond the start of a flush.
                Some((_, Ok(()))) if flush.messages > number && flush.began >= accepted => {
                    return Some(flush);
                }
                _ => {}
            }
        }
        None
    }
}

/// Faults.
impl Facts<'_> {
    #[must_use]
    pub fn is_calm(&self) -> bool {
        self.plan.faults.is_empty()
    }

    /// Returns whether no fault has an effect between these times.
    pub(super) fn is_calm_during(&self, from: f64, until: f64) -> bool {
        let mut faults = self.plan.faults.iter();
        faults.all(|fault| {
            let has_ended = !fault.is_firewall() && seconds(fault.at_ms + fault.for_ms) + AFTERMATH < from;
            seconds(fault.at_ms) > until || has_ended
        })
    }

    /// Returns whether no fault has begun by this time.
    pub(super) fn is_calm_until(&self, time: f64) -> bool {
        self.is_calm_during(0.0, time)
    }

    /// Returns whether broadcasts and key-values travel through some of the members.
    #[must_use]
    pub fn has_forwarders(&self) -> bool {
        self.members.len() > if self.plan.forwards { 2 } else { 64 }
    }

    /// Returns whether one of two processes has declared the other one dead.
    #[must_use]
    pub fn has_death(&self, one: usize, other: usize) -> bool {
        self.process(one).declared_dead.contains(self.name(other))
            || self.process(other).declared_dead.contains(self.name(one))
    }

    /// Returns whether no fault can have broken or stalled the connection between two processes. Packet loss and a short
    /// pause do neither.
    pub(super) fn is_connected(&self, one: usize, other: usize) -> bool {
        let is_party = |name: &String| name == self.name(one) || name == self.name(other);
        let mut faults = self.plan.faults.iter();
        !self.has_death(one, other)
            && !faults.any(|fault| match &fault.kind {
                Some(FaultKind::Loss(_)) => false,
                Some(FaultKind::Pause) if fault.for_ms <= 1_000 => false,
                Some(FaultKind::CutFrom(peer)) => is_party(&fault.member) && is_party(peer),
                Some(FaultKind::Firewall(_)) => self.is_blocked(one, other),
                _ => is_party(&fault.member),
            })
    }

    /// Returns whether a process has left after all faults, so that it could reach the others.
    pub(super) fn has_left_after_faults(&self, process: usize) -> bool {
        let Some(leave) = self.leave_of(process) else { return false };
        self.plan.faults.iter().all(|fault| match fault.kind {
            Some(FaultKind::Reset) => seconds(fault.at_ms) < leave.began,
            // Datagrams pass it.
            Some(FaultKind::Firewall(_)) => true,
            _ => seconds(fault.at_ms + fault.for_ms) + self.settle < leave.began,
        })
    }
}

/// Firewalls.
impl Facts<'_> {
    pub(super) fn has_firewall(&self) -> bool {
        self.plan.faults.iter().any(Fault::is_firewall)
    }

    /// Returns whether a firewall separates two processes.
    #[must_use]
    pub fn is_blocked(&self, one: usize, other: usize) -> bool {
        let blocks = |fault: &Fault, one: usize, other: usize| {
            fault.member == self.name(one) && fault.blocked().iter().any(|name| name == self.name(other))
        };
        self.plan.faults.iter().any(|fault| blocks(fault, one, other) || blocks(fault, other, one))
    }

    /// Returns whether all faults are firewalls that break no connection: they follow all joins, and precede all traffic.
    pub(super) fn has_only_firewalls(&self) -> bool {
        let history = self.history;
        let traffic =
            history.messages.iter().map(|it| it.began).chain(history.calls.iter().map(|it| it.began));
        let traffic = traffic.chain(history.processes.iter().filter_map(|it| it.store_opened));
        let first = traffic.chain(history.claims.iter().map(|it| it.began)).fold(f64::INFINITY, f64::min);
        let joined = (0..history.processes.len()).map(|it| self.since(it)).fold(0.0, f64::max);
        self.has_firewall()
            && self
                .plan
                .faults
                .iter()
                .all(|it| it.is_firewall() && (joined..first).contains(&seconds(it.at_ms)))
    }

    /// Returns whether a member that stays can relay from one process to another.
    fn has_relay(&self, sender: usize, receiver: usize) -> bool {
        let mut others = (0..self.history.processes.len()).filter(|&it| it != sender && it != receiver);
        others.any(|it| self.stays(it) && !self.is_blocked(sender, it) && !self.is_blocked(it, receiver))
    }

    /// Returns whether two processes have had a path at all times, although their connections may have failed.
    pub(super) fn has_path(&self, one: usize, other: usize) -> bool {
        let ends_only_connections = |fault: &Fault| {
            matches!(fault.kind, Some(FaultKind::Reset | FaultKind::BlackHole | FaultKind::Firewall(_)))
        };
        self.is_connected(one, other)
            || self.plan.faults.iter().all(ends_only_connections)
                && !self.has_death(one, other)
                && (!self.is_blocked(one, other) || self.has_relay(one, other))
    }
}

/// Bytes.
impl Facts<'_> {
    /// Returns more than the seconds that these bytes take from one member to another.
    pub(super) fn transfer_time(&self, bytes: f64) -> f64 {
        // A stream has a window of at least 1 MiB for each round trip, and the simulated kernel buffers for 100 MB/s.
        let mut rate = (WINDOW / self.round_trip).min(50e6);
        if self.plan.kb_per_second > 0 {
            rate = rate.min(f64::from(self.plan.kb_per_second) * 1e3);
        }
        let has_loss = self.plan.faults.iter().any(|fault| matches!(fault.kind, Some(FaultKind::Loss(_))));
        bytes / rate * if has_loss { 100.0 } else { 2.0 }
    }

    /// Returns a backlog that surely fits into the send queues.
    pub(super) fn queue_limit(&self) -> f64 {
        // Manual: "4 MiB per member, 64 MiB in total"
        0.9 * QUEUE.min(ALL_QUEUES / self.members.len() as f64)
    }

    /// Returns whether one long message to all members surely fits into their empty send queues.
    pub(super) fn fits_all_queues(&self, bytes: f64) -> bool {
        bytes * self.members.len() as f64 <= 0.9 * ALL_QUEUES
    }

    /// Returns whether all messages for an inbox together may reach one of its limits.
    pub(super) fn may_fill(&self, inbox: &Inbox) -> bool {
        // Manual: "10 000 messages or 4 MiB"
        let options = inbox.options();
        let messages = self.history.messages.iter().filter(|message| options.covers(&message.topic));
        let (count, bytes) =
            messages.fold((0, 0.0), |(count, bytes), it| (count + 1, bytes + f64::from(it.bytes) + OVERHEAD));
        count >= if options.max_messages == 0 { 10_000 } else { options.max_messages }
            || bytes > if options.max_bytes == 0 { INBOX } else { f64::from(options.max_bytes) }
    }

    /// Returns whether an inbox with the default policy may be full and unread for so long that it drops messages.
    pub(super) fn may_stall(&self, inbox: &Inbox) -> bool {
        // Manual: "After 10 s without a read or a running handler, it drops new messages until its next read."
        let is_paused = |fault: &Fault| {
            fault.kind == Some(FaultKind::Pause)
                && fault.member == self.name(inbox.process)
                && fault.for_ms >= 7_000
        };
        let is_busy = inbox.subscription().is_some_and(|step| step.busy_ms >= 10_000);
        inbox.waits()
            && inbox.options().when_full.is_none()
            && (is_busy || self.plan.faults.iter().any(is_paused))
            && self.may_fill(inbox)
    }

    /// Returns whether all members surely retain a broadcast for as long as a plan lasts.
    #[must_use]
    pub fn is_retained(&self, broadcast: &Message) -> bool {
        // Manual: "ten minutes, 1 024 or 4 MiB; 25 % per sending process"
        let fits = |(count, bytes): (usize, f64), share: usize| {
            count * share <= 1_000 && bytes * share as f64 <= 4e6
        };
        fits(self.broadcasts[self.name(broadcast.process)], 4)
            && fits(self.broadcasts.values().fold((0, 0.0), |all, own| (all.0 + own.0, all.1 + own.1)), 1)
    }

    /// Returns more than the bytes that a process has queued for one member, after each of its messages that `counts`, its requests
    /// and its responses.
    pub(super) fn backlogs(&self, process: usize, counts: impl Fn(&Message) -> bool) -> BTreeMap<Sent, f64> {
        let history = self.history;
        let mut sent = Vec::new();
        for (number, message) in history.messages.iter().enumerate().filter(|(_, it)| it.process == process) {
            let bytes = if counts(message) { f64::from(message.bytes) + OVERHEAD } else { 0.0 };
            sent.push((message.accepted().unwrap_or(message.began), Sent::Message(number), bytes));
        }
        for (number, call) in history.calls.iter().enumerate().filter(|(_, it)| it.process == process) {
            // A call may wait, and be sent again, until its end.
            let times = [call.began, call.end.map_or(call.began, |(at, _)| at)];
            sent.extend(times.map(|at| (at, Sent::Request(number), f64::from(call.step.bytes) + OVERHEAD)));
        }
        for (number, handler) in history.handlers.iter().enumerate() {
            let inbox = &history.inboxes[handler.inbox];
            // Streams have their own flow control.
            if let (Some(at), Job::Call(_), true) = (handler.finished, handler.job, inbox.process == process)
                && let Some(serve) = inbox.service().filter(|serve| !serve.streams())
            {
                sent.push((at, Sent::Response(number), f64::from(serve.bytes) + OVERHEAD));
            }
        }
        sent.sort_by(|a, b| a.0.total_cmp(&b.0));

        // Any member may fetch key-values and broadcasts from any other, at any time.
        let keys =
            history.writes.iter().filter(|write| matches!(write.place, Place::Key { .. })).map(|it| it.bytes);
        let fetched = keys.map(f64::from).sum::<f64>() + history.bytes_broadcast();

        let mut backlogs = BTreeMap::from([(Sent::Fetched, fetched)]);
        if self.has_firewall() {
            // Queues do not drain without a path.
            let messages = history.messages.iter().filter(|it| counts(it)).map(|it| it.bytes);
            let all = messages.chain(history.calls.iter().map(|call| call.step.bytes));
            let bytes = fetched + all.map(|bytes| f64::from(bytes) + OVERHEAD).sum::<f64>();
            backlogs.extend(sent.into_iter().map(|(_, what, _)| (what, bytes * self.members.len() as f64)));
            return backlogs;
        }
        let mut idle_at = self.process(process).started + self.settle.max(4.0);
        let mut backlog: f64 = 0.0;
        for (at, what, bytes) in sent {
            backlog = (backlog - (at - idle_at).max(0.0) / self.transfer_time(1.0)).max(0.0);
            // Manual: "An idle connection closes after a minute (`link_idle`), so the next call takes four round trips."
            // Calls and messages have separate connections. The fifth round trip is a margin.
            let opening = if backlog == 0.0 { 5.0 * self.round_trip } else { 0.0 };
            idle_at = idle_at.max(at + opening);
            backlog += bytes;
            backlogs.insert(what, backlog + fetched);
        }
        backlogs
    }
}

/// Something in a send queue, with its position in the history.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Sent {
    Message(usize),
    Request(usize),
    Response(usize),
    Fetched,
}
