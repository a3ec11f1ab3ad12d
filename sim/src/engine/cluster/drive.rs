//! The driver: runs the next task, calls a machine, and carries out its outputs.

use std::collections::VecDeque;
use std::mem;
use std::time::Duration;

use swim_core::{Addr, Instant, Machine, StreamInput, Transmit};

use super::{Cluster, Happened, Outputs, Task, child, notify};
use crate::engine::checker::{CallKind, PastCall};
use crate::engine::machines::{AddrIndex, Wake};
use crate::engine::network::{Held, Passage, Route};
use crate::engine::streams::{Breach, Flow};
use crate::{Arrival, Broken, Call, NodeId, Notice, Sent, Step};

/// Deadline of a machine whose clock stands still.
const NEVER: Instant = Instant::from_nanos(u64::MAX);
/// Maximum number of outputs or events of one call. A machine with more would never stop.
const OUTPUTS_MAX: usize = 1_000_000;
/// Maximum size of the outputs of one call, for the same reason.
const BYTES_MAX: usize = 256 << 20;
/// Maximum number of calls while no time passes. With more, machines answer each other, or themselves, without end.
const CALLS_AT_ONCE_MAX: u64 = 2_000_000;

/// Tasks.
impl<M: Machine> Cluster<M> {
    /// Runs the next task. Returns whether there was one before the deadline, and the run has not ended.
    pub(super) fn step(&mut self, deadline: Instant) -> bool {
        if self.violation.is_some() {
            return false;
        }
        // Before time passes, so that checkers know when the network changed.
        let changes = self.network.changes();
        if mem::replace(&mut self.notified_changes, changes) != changes {
            notify(&mut self.checkers, self.calendar.now(), &Notice::Network(&self.network));
        }
        let Some(task) = self.calendar.next(deadline) else { return false };
        if let Some(task) = self.admit(task) {
            self.run_task(task);
        }
        true
    }

    pub(super) fn run_task(&mut self, task: Task<M>) {
        match task {
            Task::Wake { node, at } => self.wake(node, at),
            Task::Free(node) => {
                while !self.is_busy(node)
                    && let Some(task) = self.waiting.get_mut(&node).and_then(VecDeque::pop_front)
                {
                    self.run_task(task);
                }
            }
            Task::Datagram { from, to, bytes } => self.deliver_datagram(&from, to, bytes),
            Task::Stream(flow) => self.deliver_segment(flow),
            Task::Action(action) => action(self),
        }
    }

    pub(super) fn start(&mut self, node: NodeId, make: impl FnOnce([u8; 32], Instant) -> M) {
        let slot = self.machines.slot_mut(node);
        let seed = self.seed.child(child::MACHINES).child(u64::from(node.0)).child(slot.starts);
        slot.starts += 1;
        slot.listening = true;
        slot.has_ended = false;
        slot.host.paused = false;
        self.calling = Some((node, CallKind::Start));
        slot.machine = Some(make(seed.bytes(), slot.host.clock.read(self.calendar.now())));
        self.call(node, &Call::Start, |_, _| ());
    }

    fn wake(&mut self, node: NodeId, at: Instant) {
        if self.machines.slot_mut(node).wake.take_if(|wake| wake.at == at).is_none() {
            return;
        }
        // The deadline may have moved since the wake-up was scheduled.
        if self.passed_deadline(node).is_none() {
            return self.schedule_wake(node);
        }
        self.call(node, &Call::Timeout, M::handle_timeout);
        let slot = self.machines.slot(node);
        let has_more_outputs =
            slot.history.back().is_some_and(|call| call.outputs >= slot.host.flush.max_outputs(true));
        if let Some(deadline) = self.passed_deadline(node).filter(|_| !has_more_outputs) {
            let text = format!("stuck: wants to be woken at {deadline} after it was woken and drained");
            self.fail("S10", node, text);
        }
    }

    /// Returns the deadline of a machine if its clock has reached it.
    fn passed_deadline(&self, node: NodeId) -> Option<Instant> {
        let slot = self.machines.slot(node);
        let now = slot.host.clock.read(self.now());
        slot.machine.as_ref()?.poll_timeout().filter(|deadline| *deadline <= now)
    }

    fn deliver_datagram(&mut self, from: &Addr, to: AddrIndex, bytes: Vec<u8>) {
        let mut scratch = self.pool.copy_of(&bytes);
        let call = Call::Datagram { from, bytes: &bytes };
        let handle = |machine: &mut M, now| machine.handle_datagram(now, from, &mut scratch);
        let handled = self.machines.listener(to).and_then(|node| self.call(node, &call, handle));
        if handled.is_none() {
            self.network.count_unheard();
        }
        self.pool.give(scratch);
        self.pool.give(bytes);
    }

    fn deliver_segment(&mut self, flow: Flow) {
        let port = self.streams.connecting_to(flow).and_then(|(end, addr)| self.accepting_port(end, addr));
        let is_refusal = self.streams.is_refusal(flow);
        let delivery = self.streams.arrive(self.calendar.now(), flow, &mut self.network, port);
        if let Some((end, stream, arrival)) = delivery {
            if let Some(peer) = self.external_peer(end) {
                peer.receive(stream, arrival);
            } else {
                let mut scratch = self.pool.take();
                let input = arrival.input(&mut scratch);
                let call = Call::Stream { stream, arrival: &arrival };
                self.call(end, &call, |machine, now| match input {
                    StreamInput::Failed if is_refusal => machine.handle_refusal(now, stream),
                    input => machine.handle_stream(now, stream, input),
                });
                self.pool.give(scratch);
                if let Arrival::Data(bytes) = arrival {
                    self.pool.give(bytes);
                }
            }
        }
        self.schedule_streams();
    }

    pub(super) fn schedule_streams(&mut self) {
        for (at, flow) in self.streams.due() {
            self.calendar.schedule(at, Task::Stream(flow));
        }
    }

    /// Schedules the next wake-up of a machine, unless an earlier one will do that.
    pub(super) fn schedule_wake(&mut self, node: NodeId) {
        let now = self.now();
        let slot = self.machines.slot_mut(node);
        let Some(machine) = slot.machine.as_ref() else { return };
        let Some(deadline) = machine.poll_timeout() else {
            // A driver ends a machine without a deadline, and drops its streams.
            if !mem::replace(&mut slot.has_ended, true) {
                slot.stops.push(now);
                self.streams.crash(now, node, &mut self.network);
                self.schedule_streams();
            }
            return;
        };
        let Some(due) = slot.host.clock.when(deadline) else { return };
        let due = due.max(now);
        if slot.wake.is_some_and(|wake| wake.due <= due) {
            return;
        }
        let late = slot.host.late.as_ref().map_or(Duration::ZERO, |late| self.rng.duration(late));
        let at = due + late;
        if let Some(wake) = slot.wake.as_mut().filter(|wake| wake.at <= at) {
            wake.due = due;
        } else {
            slot.wake = Some(Wake { due, at });
            self.calendar.schedule(at, Task::Wake { node, at });
        }
    }
}

/// One call of a machine.
impl<M: Machine> Cluster<M> {
    /// Calls the machine on this node, if one runs, and carries out its outputs.
    pub(super) fn call<R>(
        &mut self,
        node: NodeId,
        call: &Call<'_>,
        act: impl FnOnce(&mut M, Instant) -> R,
    ) -> Option<R> {
        let now = self.now();
        let slot = self.machines.slot_mut(node);
        let clock = slot.host.clock.read(now);
        let machine = slot.machine.as_mut()?;
        self.calls += 1;
        self.calling = Some((node, CallKind::of(call)));
        // A panic that was caught may have left some.
        self.outputs.sent.clear();
        self.outputs.events.clear();
        self.trace.call(now, node, call);
        let result = act(machine, clock);
        self.poll(node, call);
        self.check(node, call);
        if self.keeps_events {
            let events = self.outputs.events.drain(..);
            self.events.extend(events.map(|event| Happened { at: now, node, event }));
        }
        self.transmit_all(node);
        self.schedule_wake(node);
        self.occupy(node);
        if self.present.0 != now {
            self.present = (now, self.calls);
        } else if self.calls - self.present.1 > CALLS_AT_ONCE_MAX {
            self.fail("contract", node, format!("{CALLS_AT_ONCE_MAX} calls, and no time has passed"));
        }
        self.calling = None;
        Some(result)
    }

    /// Collects the outputs of a machine, as many as its driver takes after this call, and its events.
    fn poll(&mut self, node: NodeId, call: &Call<'_>) {
        let slot = self.machines.slot_mut(node);
        let most = slot.host.flush.max_outputs(matches!(call, Call::Timeout)).min(OUTPUTS_MAX);
        let Some(machine) = slot.machine.as_mut() else { return };
        let Outputs { sent, events } = &mut self.outputs;
        let mut bytes = self.pool.take();
        let mut room = BYTES_MAX;
        while sent.len() < most
            && room > 0
            && let Some(transmit) = machine.poll_transmit(&mut bytes)
        {
            room = room.saturating_sub(bytes.len());
            sent.push(Sent { transmit, bytes: mem::replace(&mut bytes, self.pool.take()) });
        }
        self.pool.give(bytes);
        while slot.listening
            && events.len() < OUTPUTS_MAX
            && let Some(event) = machine.poll_event()
        {
            events.push(event);
        }
        if room == 0 {
            self.fail("contract", node, format!("one call has outputs of more than {BYTES_MAX} bytes"));
        }
    }

    /// Records the call, and lets the checkers judge it.
    fn check(&mut self, node: NodeId, call: &Call<'_>) {
        let now = self.now();
        let Outputs { sent, events } = &self.outputs;
        let (outputs, events_len) = (sent.len(), events.len());
        let slot = self.machines.slot_mut(node);
        slot.record(PastCall { at: now, kind: CallKind::of(call), outputs, events: events_len });
        let (listening, clock, has_ended) = (slot.listening, slot.host.clock, slot.has_ended);
        let Some(machine) = self.machines.get(node) else { return };
        // `None` means that the machine has ended, not that its clock stands still.
        let timeout = machine.poll_timeout().map(|deadline| clock.when(deadline).unwrap_or(NEVER));
        self.trace.outcome(sent, timeout);
        let (machines, trace) = (&self.machines, &self.trace);
        let step = Step { now, node, call, sent, events, listening, timeout, machine, machines, trace };
        let broken = self.checkers.iter_mut().find_map(|checker| checker.check(&step).err());
        if let Some(Broken { rule, text }) = broken {
            self.fail(rule, node, text);
        }
        if outputs == OUTPUTS_MAX || events_len == OUTPUTS_MAX {
            self.fail("contract", node, format!("one call has more than {OUTPUTS_MAX} outputs"));
        }
        if has_ended && (outputs > 0 || timeout.is_some()) {
            let text = "continues after it had no deadline, at which its driver ends it";
            self.fail("contract", node, text.into());
        }
    }

    fn transmit_all(&mut self, node: NodeId) {
        let mut sent = mem::take(&mut self.outputs.sent);
        for Sent { transmit, bytes } in sent.drain(..) {
            if let Err(breach) = self.perform(node, &transmit, &bytes) {
                self.fail("contract", node, format!("the machine {breach}: {transmit:?}"));
            }
            self.pool.give(bytes);
        }
        // Keeps the allocation.
        self.outputs.sent = sent;
        self.schedule_streams();
    }

    /// Carries out one output.
    pub(super) fn perform(&mut self, node: NodeId, transmit: &Transmit, bytes: &[u8]) -> Result<(), Breach> {
        let now = self.now();
        match transmit {
            Transmit::Datagram { to } => {
                let from = match self.network.route(to) {
                    Some(Route::Loopback) => to.clone(),
                    _ => self.machines.source(node, to).clone(),
                };
                if self.network.proxies.is_empty() {
                    self.send(node, &from, to, bytes);
                } else if let Some((from, to)) =
                    self.network.proxies.route((node, &from), to, |addr| self.machines.at(addr))
                {
                    self.send(node, &from, &to, bytes);
                }
                Ok(())
            }
            Transmit::Connect { stream, to } => {
                let endpoint = self.endpoint(node, to).map(|end| (end, to));
                let from = self.machines.source(node, to);
                self.streams.connect(now, (node, *stream), from, endpoint, &mut self.network)
            }
            Transmit::Write { stream } => {
                self.streams.write(now, (node, *stream), bytes, &mut self.network, &mut self.pool)
            }
            Transmit::Finish { stream } => self.streams.finish(now, (node, *stream), &mut self.network),
            Transmit::Abort { stream } => self.streams.abort(now, (node, *stream), &mut self.network),
        }
    }

    /// Sends a datagram from this address of a node, unless the network holds it.
    pub(super) fn send(&mut self, node: NodeId, from: &Addr, to: &Addr, bytes: &[u8]) {
        let (now, listener) = (self.now(), self.listener(node, to));
        if listener.is_some_and(|(_, receiver)| self.network.holds(node, receiver)) {
            return self.network.keep(Held {
                node,
                from: from.clone(),
                to: to.clone(),
                bytes: bytes.to_vec(),
            });
        }
        self.network.count_sent(bytes);
        let Some((index, receiver)) = listener else {
            match self.mailboxes.get(to) {
                Some(mailbox) => mailbox.put(node, bytes),
                None => self.network.count_unheard(),
            }
            return;
        };
        let passages = self.network.judge(now, node, receiver, bytes);
        let delays = passages.map(|passage| passage.map(|passage| passage.after));
        notify(&mut self.checkers, now, &Notice::Datagram { from: node, to: receiver, bytes, delays });
        for Passage { after, damage } in passages.into_iter().flatten() {
            let from = from.clone();
            let mut bytes = self.pool.copy_of(bytes);
            damage.inspect(|damage| damage.apply(&mut bytes));
            self.calendar.schedule(now + after, Task::Datagram { from, to: index, bytes });
        }
    }

    /// Returns the node that `from` reaches at an address, and the index of the address.
    pub(super) fn listener(&self, from: NodeId, to: &Addr) -> Option<(AddrIndex, NodeId)> {
        match self.network.route(to) {
            Some(Route::Loopback) => self.machines.find(self.machines.addr(from)),
            Some(Route::HiddenFrom(nodes)) if nodes.contains(&from) => None,
            _ => self.machines.find(to),
        }
    }
}
