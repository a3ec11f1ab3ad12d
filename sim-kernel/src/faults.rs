//! Faults that the seed draws. They do not depend on what the programs do, so a run can leave some of them out.

use std::collections::BTreeSet;

use crate::crash::{Crash, Point};
use crate::host::{HostId, Power};
use crate::kernel::{Kernel, MICROSECOND, MILLISECOND, SECOND};
use crate::network::Link;
use crate::random::Random;
use crate::run::FAULT;
use crate::timeline;
use crate::verdict::Policy;

/// Longest time between the starts of two faults.
const INTERVAL: u64 = 16 * SECOND;
const SHORTEST: u64 = SECOND / 2;
const LONGEST: u64 = 20 * SECOND;

/// Selects the faults of [`Sim::sleep_with`](crate::Sim::sleep_with). The default has all kinds, on all hosts.
///
/// ```
/// use sim_kernel::{FaultKind, Faults};
/// # use std::time::Duration;
/// # sim_kernel::run(1, |sim| {
/// # let store = sim.host("store", || ());
/// sim.sleep_with(&Faults::default().without([FaultKind::Clock]).on([store]), Duration::from_secs(60));
/// # });
/// ```
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Faults {
    only: Option<Vec<FaultKind>>,
    without: Vec<FaultKind>,
    hosts: Option<Vec<HostId>>,
}

/// A group of faults that [`Faults`] can select.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FaultKind {
    /// A host loses power, or all at once.
    PowerLoss,
    /// A program is killed or stopped.
    Kill,
    /// A program is paused.
    Pause,
    /// Hosts cannot reach each other, in one direction or both.
    Partition,
    /// Packets between any hosts are slow, lost, duplicated or split.
    Network,
    /// A disk is full or slow, or a flush fails.
    Disk,
    /// A process that restarts on errors has no free descriptor for files and sockets. The next process has.
    Descriptors,
    /// A date jumps, or clocks drift.
    Clock,
}

impl Faults {
    /// Leaves out all other kinds. The remaining faults do not become more frequent.
    pub fn only(mut self, kinds: impl IntoIterator<Item = FaultKind>) -> Self {
        self.only = Some(kinds.into_iter().collect());
        self
    }

    /// Leaves out these kinds.
    pub fn without(mut self, kinds: impl IntoIterator<Item = FaultKind>) -> Self {
        self.without.extend(kinds);
        self
    }

    /// Directs all faults at these hosts. Those of the kind [`FaultKind::Network`] still affect every host.
    pub fn on(mut self, hosts: impl IntoIterator<Item = crate::Host>) -> Self {
        self.hosts = Some(hosts.into_iter().map(|host| host.0).collect());
        self
    }

    fn includes(&self, kind: &Kind) -> bool {
        let kind = match kind {
            Kind::PowerOff(_) | Kind::Blackout(_) | Kind::Aimed(_, Crash { loses_power: true, .. }) => {
                FaultKind::PowerLoss
            }
            Kind::Killed(_) | Kind::Stopped(_) | Kind::Aimed(..) => FaultKind::Kill,
            Kind::Paused(_) => FaultKind::Pause,
            Kind::CutOff(_) | Kind::Split(_) | Kind::OneWay(..) => FaultKind::Partition,
            Kind::Slow(_) | Kind::Duplicates | Kind::Fragments => FaultKind::Network,
            Kind::FullDisk { .. } | Kind::FailedFlush(_) | Kind::SlowDisk(..) | Kind::FlushTime(..) => {
                FaultKind::Disk
            }
            Kind::NoDescriptors(_) => FaultKind::Descriptors,
            Kind::Clock(..) | Kind::Drift(..) => FaultKind::Clock,
        };
        self.only.as_ref().is_none_or(|only| only.contains(&kind)) && !self.without.contains(&kind)
    }
}

/// Draws the faults of a run.
pub(crate) struct Plan {
    frequent: Random,
    /// For slow disks and exhausted descriptors, which few programs notice.
    rare: Random,
    /// For aimed crashes, one-way failures, drift, and the conditions of a whole period.
    subtle: Random,
    blackouts: Random,
    /// Number of faults so far.
    count: usize,
    /// Numbers of the faults to skip, to find those that a failure needs.
    left_out: BTreeSet<usize>,
}

pub(crate) struct Fault {
    /// Nanoseconds since the run began.
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// Position among all faults of the run.
    number: usize,
    kind: Kind,
}

enum Kind {
    PowerOff(HostId),
    /// A loss of power that the other hosts share. No unflushed write survives, or one of the replicas would mostly keep it.
    Blackout(HostId),
    Killed(HostId),
    /// It gets the signal `SIGTERM`, and is killed at the end if it still runs.
    Stopped(HostId),
    Paused(HostId),
    CutOff(HostId),
    /// One side of a partition.
    Split(Vec<HostId>),
    Slow(Link),
    FullDisk {
        host: HostId,
        /// The bytes that were free before.
        free: u64,
        /// Whether empty files can still be created.
        has_inodes: bool,
    },
    /// It lasts until the next flush, or until the end of all faults.
    FailedFlush(HostId),
    /// Nanoseconds that each flush takes.
    SlowDisk(HostId, u64),
    /// It ends with the process that it hits.
    NoDescriptors(HostId),
    /// A permanent jump of the date, in seconds.
    Clock(HostId, i64),
    /// The host stays down from the crash until the end of the fault.
    Aimed(HostId, Crash),
    /// Packets from the first host to the second are lost.
    OneWay(HostId, HostId),
    /// Parts per million by which the clocks run fast.
    Drift(HostId, i64),
    /// Nanoseconds that each flush of these hosts takes, as on a healthy disk.
    FlushTime(Vec<HostId>, u64),
    Duplicates,
    /// Streams arrive in arbitrary parts, and non-blocking writes are partial.
    Fragments,
}

impl Plan {
    pub(crate) fn new(seed: u64, left_out: BTreeSet<usize>) -> Self {
        // The kernel draws from the seed itself, as often as the programs make it.
        let (frequent, rare) = (Random::new(!seed), Random::new((!seed).rotate_left(32) ^ 1));
        let subtle = Random::new((!seed).rotate_left(16) ^ 2);
        let blackouts = Random::new((!seed).rotate_left(48) ^ 3);
        Self { frequent, rare, subtle, blackouts, count: 0, left_out }
    }

    /// Draws faults from now until `end`, and reports them to the process that started this one.
    pub(crate) fn draw(&mut self, kernel: &Kernel, end: u64, selection: &Faults) -> Vec<Fault> {
        let all: Vec<_> = (1..kernel.hosts.len()).map(HostId).collect();
        let hosts = selection.hosts.as_deref().unwrap_or(&all);
        let mut faults = Vec::new();
        let mut draw =
            |random: &mut Random, interval, end: u64, draw_kind: &dyn Fn(&mut Random, HostId) -> Kind| {
                let mut start = kernel.now + random.below(interval);
                while start < end && !hosts.is_empty() {
                    let duration = SHORTEST + random.below(LONGEST - SHORTEST);
                    let host = hosts[random.below(hosts.len() as u64) as usize];
                    let kind = draw_kind(random, host);
                    // A program may flush rarely.
                    let until = if let Kind::FailedFlush(_) = kind { end } else { end.min(start + duration) };
                    faults.push(Fault::new(start, until, kind));
                    start += random.below(interval);
                }
            };
        draw(&mut self.frequent, INTERVAL, end, &|random, host| draw_frequent(random, host, hosts));
        // These end early, so that the last slow flush and the last restart of a service are over by `end`.
        draw(&mut self.rare, 4 * INTERVAL, end.saturating_sub(3 * SECOND), &|random, host| {
            // Most programs end when `accept` fails, which is correct only if they are restarted.
            if random.below(2) == 0 && kernel.hosts[host.0].policy != Policy::Once {
                Kind::NoDescriptors(host)
            } else {
                Kind::SlowDisk(host, (10 * MILLISECOND) << random.below(9))
            }
        });
        draw(&mut self.subtle, 2 * INTERVAL, end, &|random, host| draw_subtle(random, host, hosts));
        if !hosts.is_empty() && kernel.now < end {
            self.draw_crashes_at_starts(&mut faults, kernel.now, end, hosts);
            let flush_time = (100 * MICROSECOND) << self.subtle.below(7);
            for kind in [Kind::FlushTime(hosts.to_vec(), flush_time), Kind::Duplicates, Kind::Fragments] {
                // Some seeds go without each, because one condition can hide the bug that another one shows.
                if self.subtle.below(2) == 0 {
                    faults.push(Fault::new(kernel.now, end, kind));
                }
            }
        }
        self.draw_blackouts(&mut faults, kernel.now, end, hosts);
        faults.retain(|fault| selection.includes(&fault.kind));
        faults.sort_by_key(|fault| fault.start);
        faults.retain_mut(|fault| {
            fault.number = self.count;
            let text = fault.describe(kernel);
            timeline::write(&format!("{FAULT}{:.3} s: {text}\n", fault.start as f64 / SECOND as f64));
            self.count += 1;
            !self.left_out.contains(&fault.number)
        });
        faults
    }

    /// Takes the power from all hosts at once. Each is a separate fault, so that a report names only the hosts that matter.
    fn draw_blackouts(&mut self, faults: &mut Vec<Fault>, now: u64, end: u64, hosts: &[HostId]) {
        // Half of the seeds have a blackout in a minute.
        const INTERVAL: u64 = 120 * SECOND;
        let mut start = now + self.blackouts.below(INTERVAL);
        while start < end && hosts.len() > 1 {
            for host in hosts {
                // Hosts boot at different speeds.
                let duration = SHORTEST + self.blackouts.below(2 * SECOND);
                faults.push(Fault::new(start, end.min(start + duration), Kind::Blackout(*host)));
            }
            start += self.blackouts.below(INTERVAL);
        }
    }

    /// Aims crashes at the code that runs only once: the first start of a program, and its recovery from a crash.
    fn draw_crashes_at_starts(&mut self, faults: &mut Vec<Fault>, now: u64, end: u64, hosts: &[HostId]) {
        let mut starts: Vec<_> = hosts.iter().map(|host| (*host, now)).collect();
        for fault in &*faults {
            if let Kind::PowerOff(host) | Kind::Killed(host) | Kind::Aimed(host, _) = fault.kind {
                starts.push((host, fault.end));
            }
        }
        for (host, start) in starts {
            if start < end && self.subtle.below(3) == 0 {
                let kind = Kind::Aimed(host, draw_crash(&mut self.subtle));
                faults.push(Fault::new(start, end.min(start + 2 * SECOND), kind));
            }
        }
    }
}

fn draw_crash(random: &mut Random) -> Crash {
    let point = [Point::Flush, Point::Flush, Point::Name, Point::Write][random.below(4) as usize];
    // Mostly one of the next few operations, and sometimes one deep in a long sequence.
    let limit = 1 << random.below(6);
    Crash { point, skipped: random.below(limit), loses_power: random.below(4) > 0 }
}

fn draw_subtle(random: &mut Random, host: HostId, hosts: &[HostId]) -> Kind {
    match random.below(6) {
        0..3 => Kind::Aimed(host, draw_crash(random)),
        3 | 4 => {
            // The test is the peer in place of the host itself.
            let other = hosts[random.below(hosts.len() as u64) as usize];
            let other = if other == host { HostId(0) } else { other };
            if random.below(2) == 0 { Kind::OneWay(host, other) } else { Kind::OneWay(other, host) }
        }
        // From a poor crystal up to 5 %, at which a time daemon may slew a clock.
        _ => Kind::Drift(host, 100 << random.below(10)),
    }
}

fn draw_frequent(random: &mut Random, host: HostId, hosts: &[HostId]) -> Kind {
    let mut below = |limit| random.below(limit);
    match below(10) {
        0 => Kind::PowerOff(host),
        1 if below(2) == 0 => Kind::Stopped(host),
        1 => Kind::Killed(host),
        2 | 3 => Kind::Paused(host),
        4 | 5 => Kind::CutOff(host),
        6 => Kind::Split(hosts.iter().copied().filter(|_| below(2) == 0).collect()),
        7 => {
            let latency = MILLISECOND << below(10);
            Kind::Slow(Link { latency: latency..2 * latency, loss: below(200_000) })
        }
        8 => match below(8) {
            // Mostly with inodes: a program that cannot create its file never gets to the write that it mishandles.
            number @ (0 | 2 | 4 | 6) => Kind::FullDisk { host, free: 0, has_inodes: number > 0 },
            _ => Kind::FailedFlush(host),
        },
        _ => {
            let seconds = 1 << below(17);
            Kind::Clock(host, if below(2) == 0 { seconds } else { -seconds })
        }
    }
}

impl Fault {
    fn new(start: u64, end: u64, kind: Kind) -> Self {
        Self { start, end, number: 0, kind }
    }

    fn describe(&self, kernel: &Kernel) -> String {
        let name = |host: &HostId| &*kernel.hosts[host.0].name;
        let time = format!("for {:.1} s", (self.end - self.start) as f64 / SECOND as f64);
        match &self.kind {
            Kind::PowerOff(host) | Kind::Blackout(host) => format!("{} has no power {time}", name(host)),
            Kind::Killed(host) => format!("{} is killed, and down {time}", name(host)),
            Kind::Stopped(host) => format!("{} is stopped, and down {time}", name(host)),
            Kind::Paused(host) => format!("{} is paused {time}", name(host)),
            Kind::CutOff(host) => format!("{} is cut off {time}", name(host)),
            Kind::Split(part) if part.is_empty() => {
                format!("the network is split {time}, with no host on one side")
            }
            Kind::Split(part) => {
                let names: Vec<_> = part.iter().map(name).collect();
                format!("the network is split {time}, with {} on one side", names.join(", "))
            }
            Kind::Slow(Link { latency, loss }) => {
                let (latency, loss) = (latency.start / MILLISECOND, loss / 10_000);
                format!("packets take {latency} ms or more {time}, and {loss} % are lost")
            }
            Kind::FullDisk { host, has_inodes, .. } => {
                let inodes = if *has_inodes { "" } else { ", and has no free inode" };
                format!("the disk of {} is full {time}{inodes}", name(host))
            }
            Kind::FailedFlush(host) => format!("the next flush of the disk of {} fails", name(host)),
            Kind::SlowDisk(host, latency) => {
                format!("a flush of the disk of {} takes {} ms {time}", name(host), latency / MILLISECOND)
            }
            Kind::NoDescriptors(host) => {
                format!("{} has no free descriptor {time}, or until it restarts", name(host))
            }
            Kind::Clock(host, seconds) => {
                let way = if *seconds < 0 { "back" } else { "forward" };
                format!("the date of {} jumps {way} by {} s", name(host), seconds.abs())
            }
            Kind::Aimed(host, crash) => {
                let end = self.end as f64 / SECOND as f64;
                format!("{} {} from now, and is down until {end:.1} s", name(host), crash.describe())
            }
            Kind::OneWay(from, to) => format!("packets from {} to {} are lost {time}", name(from), name(to)),
            Kind::Drift(host, rate) => format!("the clocks of {} run {rate} ppm fast {time}", name(host)),
            Kind::FlushTime(_, latency) => {
                format!("flushes take {:.1} ms {time}", *latency as f64 / MILLISECOND as f64)
            }
            Kind::Duplicates => format!("some datagrams arrive twice {time}"),
            Kind::Fragments => format!("streams are written and received in parts {time}"),
        }
    }

    /// Returns false if nothing happens, because the program has ended before or is only starting.
    pub(crate) fn begin(&mut self, kernel: &mut Kernel) -> bool {
        if let Kind::PowerOff(host) | Kind::Blackout(host) | Kind::Killed(host) | Kind::Stopped(host) =
            &self.kind
            && kernel.hosts[host.0].power != Power::On
        {
            return false;
        }
        // A new process has not had the time to use up its descriptors.
        if let Kind::NoDescriptors(host) = &self.kind
            && (kernel.hosts[host.0].power != Power::On || kernel.now < kernel.hosts[host.0].started + SECOND)
        {
            return false;
        }
        kernel.say(HostId(0), &format!("-- {}", self.describe(kernel)));
        let cut = self.cut(kernel);
        kernel.network.cut.extend(cut);
        match &mut self.kind {
            Kind::PowerOff(host) => kernel.power_off(*host),
            Kind::Blackout(host) => {
                kernel.hosts[host.0].disk.cancel_writes();
                kernel.power_off(*host);
            }
            Kind::Killed(host) => kernel.end_process(*host),
            Kind::Stopped(host) => kernel.signal(*host, libc::SIGTERM, None),
            Kind::Paused(host) => kernel.pause(*host),
            Kind::CutOff(_) | Kind::Split(_) | Kind::OneWay(..) => {}
            Kind::Slow(link) => kernel.network.slow.push(link.clone()),
            Kind::FullDisk { host, free, has_inodes } => {
                let disk = &mut kernel.hosts[host.0].disk;
                *free = std::mem::take(&mut disk.free);
                disk.inode_faults += u32::from(!*has_inodes);
            }
            // If it is set already, the fault or the test that has set it decides how long it lasts.
            Kind::FailedFlush(host) => return !std::mem::replace(&mut kernel.hosts[host.0].disk.fails, true),
            Kind::SlowDisk(host, latency) => kernel.hosts[host.0].disk.latency += *latency,
            Kind::NoDescriptors(host) => {
                let until = &mut kernel.hosts[host.0].exhausted_until;
                *until = self.end.max(*until);
            }
            Kind::Clock(host, seconds) => kernel.shift_clock(*host, *seconds * SECOND as i64),
            Kind::Aimed(host, crash) => drop(kernel.hosts[host.0].crashes.insert(self.number, *crash)),
            Kind::Drift(host, rate) => kernel.hosts[host.0].drift.adjust(kernel.now, *rate),
            Kind::FlushTime(hosts, latency) => {
                for host in hosts {
                    kernel.hosts[host.0].disk.latency += *latency;
                }
            }
            Kind::Duplicates => kernel.network.duplicating += 1,
            Kind::Fragments => kernel.network.fragmenting += 1,
        }
        true
    }

    /// Ends the fault. Returns the host whose program is to start again.
    pub(crate) fn end(&self, kernel: &mut Kernel) -> Option<HostId> {
        for pair in self.cut(kernel) {
            remove_first(&mut kernel.network.cut, &pair);
        }
        match &self.kind {
            Kind::Stopped(host) if kernel.hosts[host.0].power == Power::On => {
                kernel.end_process(*host);
                return Some(*host);
            }
            Kind::PowerOff(host) | Kind::Blackout(host) | Kind::Killed(host) | Kind::Stopped(host) => {
                return (kernel.hosts[host.0].power != Power::On).then_some(*host);
            }
            Kind::Paused(host) => kernel.resume(*host),
            Kind::Slow(link) => remove_first(&mut kernel.network.slow, link),
            Kind::FullDisk { host, free, has_inodes } => {
                let disk = &mut kernel.hosts[host.0].disk;
                disk.free += free;
                disk.inode_faults -= u32::from(!has_inodes);
            }
            Kind::FailedFlush(host) => kernel.hosts[host.0].disk.fails = false,
            Kind::SlowDisk(host, latency) => {
                let disk = &mut kernel.hosts[host.0].disk;
                disk.latency = disk.latency.saturating_sub(*latency);
            }
            Kind::Aimed(host, _) => {
                let has_crashed = kernel.hosts[host.0].crashes.remove(&self.number).is_none();
                return (has_crashed && kernel.hosts[host.0].power != Power::On).then_some(*host);
            }
            Kind::Drift(host, rate) => kernel.hosts[host.0].drift.adjust(kernel.now, -rate),
            Kind::FlushTime(hosts, latency) => {
                for host in hosts {
                    let disk = &mut kernel.hosts[host.0].disk;
                    disk.latency = disk.latency.saturating_sub(*latency);
                }
            }
            Kind::Duplicates => kernel.network.duplicating -= 1,
            Kind::Fragments => kernel.network.fragmenting -= 1,
            Kind::CutOff(_)
            | Kind::Split(_)
            | Kind::OneWay(..)
            | Kind::NoDescriptors(_)
            | Kind::Clock(..) => {}
        }
        None
    }

    /// Returns the pairs of hosts that the fault separates, as source and target.
    fn cut(&self, kernel: &Kernel) -> Vec<(HostId, HostId)> {
        let part = match &self.kind {
            Kind::CutOff(host) => std::slice::from_ref(host),
            Kind::Split(part) => part,
            Kind::OneWay(from, to) => return vec![(*from, *to)],
            _ => return Vec::new(),
        };
        let others = (0..kernel.hosts.len()).map(HostId).filter(|host| !part.contains(host));
        others.flat_map(|other| part.iter().flat_map(move |host| [(*host, other), (other, *host)])).collect()
    }
}

/// Removes one of several equal items: faults of the same kind can overlap.
fn remove_first<T: PartialEq>(items: &mut Vec<T>, item: &T) {
    if let Some(position) = items.iter().position(|other| other == item) {
        items.remove(position);
    }
}
