//! Hosts of the nodes: their clocks, speed and addresses, and what waits while they are busy.

use std::ops::RangeInclusive;
use std::time::Duration;

use swim_core::{Addr, Instant, Machine};

use super::{Cluster, Task};
use crate::engine::network::Held;
use crate::{Call, Kernel, Network, NodeId};

/// Maximum number of inputs that wait for a paused or busy node, about as many as fit into a kernel's buffers. Further
/// datagrams are dropped.
const WAITING_MAX: usize = 4_096;

/// Rate of a correct clock, in thousandths.
const CORRECT_RATE: u32 = 1_000;

/// Properties of the computer on which a node runs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Host {
    pub(crate) clock: HostClock,
    /// Time that each input takes; others wait.
    service: Duration,
    /// Range by which wake-ups are late.
    pub(super) late: Option<RangeInclusive<Duration>>,
    pub(crate) flush: Flush,
    pub(crate) paused: bool,
    pub(super) busy_until: Instant,
    /// The process has ended, and its listener still accepts connections.
    pub(super) lingers: bool,
}

/// The clock of one host, which may be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HostClock {
    /// Time when the clock was last set, and its reading then.
    since: Instant,
    reading: Instant,
    /// In thousandths of the correct rate.
    rate: u32,
}

impl Default for HostClock {
    fn default() -> Self {
        Self { since: Instant::ZERO, reading: Instant::ZERO, rate: CORRECT_RATE }
    }
}

impl HostClock {
    pub(crate) fn read(&self, now: Instant) -> Instant {
        self.reading + scale(now.since(self.since), self.rate, CORRECT_RATE)
    }

    /// Returns the time at which the clock reaches this reading; `None` if it stands still.
    pub(crate) fn when(&self, reading: Instant) -> Option<Instant> {
        let ahead = reading.since(self.reading);
        if ahead.is_zero() {
            return Some(self.since);
        }
        // Rounded up, so that the clock has reached the reading at that time.
        let rounding = if self.rate == CORRECT_RATE { Duration::ZERO } else { Duration::from_nanos(1) };
        (self.rate > 0).then(|| self.since + scale(ahead, CORRECT_RATE, self.rate) + rounding)
    }

    fn set(&mut self, now: Instant, reading: Instant) {
        *self = Self { since: now, reading, ..*self };
    }
}

/// Converts a duration between two rates. Equal rates do not round.
fn scale(duration: Duration, by: u32, of: u32) -> Duration {
    if by == of {
        return duration;
    }
    let nanos = duration.as_nanos() * u128::from(by) / u128::from(of.max(1));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// When a driver collects the outputs of its machine, and how many of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Flush {
    /// All of them, after each call.
    #[default]
    AtOnce,
    /// Only after the deadlines of the machine. It has one as long as outputs wait.
    WhenWoken {
        /// Maximum number of outputs each time, at least 1; `None` is all.
        at_most: Option<u32>,
    },
}

impl Flush {
    /// Maximum number of outputs after a call. `woken` says whether the machine's deadline caused it.
    pub(crate) fn max_outputs(self, woken: bool) -> usize {
        match self {
            Self::AtOnce => usize::MAX,
            Self::WhenWoken { at_most } if woken => at_most.map_or(usize::MAX, |most| most.max(1) as usize),
            Self::WhenWoken { .. } => 0,
        }
    }
}

/// Faults of hosts.
impl<M: Machine> Cluster<M> {
    /// Pauses a node like a debugger or a hypervisor. Only commands of the test still reach its machine. Inputs wait up to a
    /// bound, and are lost if the node [crashes](Self::crash).
    pub fn pause(&mut self, node: NodeId) {
        self.machines.slot_mut(node).host.paused = true;
    }

    /// Resumes a paused node. Its machine receives all inputs that have waited, and then notices that its deadlines have
    /// passed.
    pub fn resume(&mut self, node: NodeId) {
        self.machines.slot_mut(node).host.paused = false;
        self.calendar.schedule(self.now(), Task::Free(node));
    }

    /// Lets a machine accept streams at all ports of its node's IP address. The upper 16 bits of a
    /// [`StreamId::Accepted`](swim_core::StreamId::Accepted) are then the port, or 0 for the address at which the node listens.
    ///
    /// Machines set these bits in the ids of streams that they open to other ports, too. The trace hash includes only the
    /// length of their data.
    pub fn open_ports(&mut self, node: NodeId) {
        self.machines.open_ports(node);
    }

    /// Sets the time that a node works on each input and wake-up, while all others wait; zero by default.
    pub fn set_service_time(&mut self, node: NodeId, time: Duration) {
        self.machines.slot_mut(node).host.service = time;
    }

    /// Sets by how much the wake-ups of a node are late; by default they are on time.
    pub fn set_lateness(&mut self, node: NodeId, late: RangeInclusive<Duration>) {
        self.machines.slot_mut(node).host.late = Some(late);
        self.reschedule(node);
    }

    /// Sets when a node's driver collects outputs: after each call, by default. [`Flush::AtOnce`] also sends those that have
    /// waited.
    pub fn set_flush(&mut self, node: NodeId, flush: Flush) {
        if flush == Flush::AtOnce && self.machines.slot(node).host.flush != flush {
            self.machines.slot_mut(node).host.flush = Flush::WhenWoken { at_most: None };
            self.nudge(node);
        }
        self.machines.slot_mut(node).host.flush = flush;
    }

    /// Wakes a node's machine now, even without a deadline.
    pub fn nudge(&mut self, node: NodeId) {
        self.call(node, &Call::Timeout, M::handle_timeout);
    }

    /// Sets the rate of a node's clock, in thousandths of the correct rate. At 0 it stands still.
    pub fn set_clock_rate(&mut self, node: NodeId, thousandths: u32) {
        let now = self.now();
        let clock = &mut self.machines.slot_mut(node).host.clock;
        clock.set(now, clock.read(now));
        clock.rate = thousandths;
        self.reschedule(node);
    }

    /// Sets a node's clock, forward or back.
    pub fn set_clock(&mut self, node: NodeId, shown: Instant) {
        let now = self.now();
        self.machines.slot_mut(node).host.clock.set(now, shown);
        self.reschedule(node);
    }

    /// Returns the reading of a node's clock.
    #[must_use]
    pub fn clock(&self, node: NodeId) -> Instant {
        self.machines.slot(node).host.clock.read(self.now())
    }

    /// Stops a node as if its host was unplugged, and isolates it until [`rejoin`](Network::rejoin). In contrast to a
    /// [`crash`](Self::crash), the streams of its peers stall until they time out.
    pub fn vanish(&mut self, node: NodeId) -> Option<M> {
        self.network.isolate(node);
        self.crash(node)
    }

    /// Stops a node whose listener still accepts connections for this time. The kernel closes the sockets of a process one
    /// after the other. With `keeps_streams`, its streams stay open as long, because a forked child has all sockets.
    pub fn linger(&mut self, node: NodeId, time: Duration, keeps_streams: bool) -> Option<M> {
        let machine = if keeps_streams { self.stop(node) } else { self.crash(node) }?;
        let slot = self.machines.slot_mut(node);
        slot.host.lingers = true;
        let starts = slot.starts;
        self.at(self.now() + time, move |cluster| {
            if cluster.machines.slot(node).starts == starts {
                cluster.crash(node);
            }
        });
        Some(machine)
    }

    /// Resets all streams of a node at both ends, like a firewall or a NAT that has lost its state.
    pub fn reset_streams(&mut self, node: NodeId) {
        self.streams.sever(self.calendar.now(), node, &mut self.network);
        self.schedule_streams();
    }

    /// Sends a FIN to both ends of an idle stream, like a proxy that closes it.
    #[cfg(feature = "scenarios")]
    pub(crate) fn finish_stream(&mut self, node: NodeId, stream: swim_core::StreamId) {
        self.streams.finish_both(self.calendar.now(), (node, stream), &mut self.network);
        self.schedule_streams();
    }

    /// Crashes a node, and runs another machine on it after a while.
    pub fn bounce(
        &mut self,
        node: NodeId,
        down: Duration,
        make: impl FnOnce([u8; 32], Instant) -> M + 'static,
    ) {
        self.crash(node);
        self.at(self.now() + down, move |cluster| cluster.restart(node, make));
    }

    /// Does the same as [`restart`](Self::restart), at another address.
    ///
    /// # Panics
    ///
    /// If another node listens there.
    pub fn restart_at(&mut self, node: NodeId, addr: Addr, make: impl FnOnce([u8; 32], Instant) -> M) {
        self.crash(node);
        self.machines.move_to(node, addr);
        self.start(node, make);
    }

    /// Replaces the addresses of a host while its machine runs. The streams of the node fail, or stall for good
    /// with [`Kernel::Linux`].
    ///
    /// # Panics
    ///
    /// If another node listens there.
    pub fn change_addr(&mut self, node: NodeId, addr: Addr) {
        match self.network.kernel() {
            Kernel::Kind => self.streams.sever(self.calendar.now(), node, &mut self.network),
            Kernel::Linux => self.streams.black_hole(node),
        }
        self.schedule_streams();
        self.machines.move_to(node, addr);
    }

    /// Stalls the open streams of a node for good, like a firewall that has lost its table of connections. Neither end is
    /// notified, and new connections work.
    pub fn black_hole(&mut self, node: NodeId) {
        self.streams.black_hole(node);
    }

    /// Adds an address to a node, which sends from the one that is closest to the destination.
    ///
    /// # Panics
    ///
    /// If another node listens there.
    pub fn add_addr(&mut self, node: NodeId, addr: Addr) {
        self.machines.add_addr(node, addr);
    }

    /// Applies `cut` and repairs all partitions in turns, each for one `period`.
    pub fn flap(&mut self, period: Duration, times: u32, cut: impl Fn(&mut Network) + Clone + 'static) {
        for time in 0..times {
            let (begin, cut) = (self.now() + period * (2 * time), cut.clone());
            self.at(begin, move |cluster| cut(&mut cluster.network));
            self.at(begin + period, |cluster| cluster.network.repair());
        }
    }

    /// Isolates nodes one after the other, and reconnects them in another order, all within `time`.
    pub fn clog(&mut self, nodes: &[NodeId], time: Duration) {
        let (half, steps) = (time / 2, u32::try_from(nodes.len().max(1)).unwrap_or(u32::MAX));
        let mut rejoining = nodes.to_vec();
        self.rng.shuffle(&mut rejoining);
        for (step, (&isolated, rejoining)) in (0..).zip(nodes.iter().zip(rejoining)) {
            let after = half * step / steps;
            self.at(self.now() + after, move |cluster| cluster.network.isolate(isolated));
            self.at(self.now() + half + after, move |cluster| cluster.network.rejoin(rejoining));
        }
    }

    /// Sends the datagrams that [`hold`](Network::hold) has held, in order, and ends all holding.
    pub fn release(&mut self) {
        for Held { node, from, to, bytes } in self.network.release() {
            self.send(node, &from, &to, &bytes);
        }
    }
}

/// Busy hosts.
impl<M: Machine> Cluster<M> {
    /// Returns the task, unless it has to wait because its node is paused or busy.
    pub(super) fn admit(&mut self, task: Task<M>) -> Option<Task<M>> {
        let node = match task {
            Task::Wake { node, .. } => Some(node),
            Task::Datagram { to, .. } => self.machines.listener(to),
            Task::Stream(flow) => {
                self.streams.destination(flow).filter(|node| self.external_peer(*node).is_none())
            }
            Task::Free(_) | Task::Action(_) => None,
        };
        let Some(node) = node.filter(|node| self.machines.get(*node).is_some() && self.is_busy(*node)) else {
            return Some(task);
        };
        let waiting = self.waiting.entry(node).or_default();
        if waiting.len() < WAITING_MAX || !matches!(task, Task::Datagram { .. }) {
            waiting.push_back(task);
        }
        None
    }

    pub(super) fn is_busy(&self, node: NodeId) -> bool {
        let host = &self.machines.slot(node).host;
        host.paused || host.busy_until > self.now()
    }

    /// Makes a node busy for its service time.
    pub(super) fn occupy(&mut self, node: NodeId) {
        let now = self.now();
        let host = &mut self.machines.slot_mut(node).host;
        if !host.service.is_zero() {
            host.busy_until = host.busy_until.max(now) + host.service;
            let free = host.busy_until;
            self.calendar.schedule(free, Task::Free(node));
        }
    }

    /// Schedules the wake-up of a node again after its clock or its lateness has changed.
    fn reschedule(&mut self, node: NodeId) {
        self.machines.slot_mut(node).wake = None;
        self.schedule_wake(node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn a_correct_clock_shows_the_time() {
        let clock = HostClock::default();
        assert_eq!((clock.read(at(5)), clock.when(at(5))), (at(5), Some(at(5))));
    }

    #[test]
    fn a_fast_clock_is_ahead_and_its_deadlines_come_early() {
        let clock = HostClock { since: at(10), reading: at(10), rate: 2_000 };
        assert_eq!(clock.read(at(15)), at(20));
        let due = clock.when(at(20)).expect("it runs");
        assert!(clock.read(due) >= at(20) && due <= at(15) + Duration::from_nanos(1));
    }

    #[test]
    fn a_clock_that_stands_still_never_reaches_a_deadline() {
        let clock = HostClock { since: at(10), reading: at(10), rate: 0 };
        assert_eq!((clock.read(at(99)), clock.when(at(11)), clock.when(at(9))), (at(10), None, Some(at(10))));
    }

    #[test]
    fn a_clock_that_is_set_continues_from_its_new_reading() {
        let mut clock = HostClock::default();
        clock.set(at(100), at(3));
        assert_eq!(clock.read(at(101)), at(4));
    }
}
