//! Faults that the seed draws. They do not depend on what the programs do, so a run can leave some of them out.

use std::collections::BTreeSet;

use crate::host::{HostId, Power};
use crate::kernel::{Kernel, MILLISECOND, SECOND};
use crate::network::Link;
use crate::random::Random;
use crate::run::FAULT;
use crate::timeline;

/// Longest time between the starts of two faults.
const INTERVAL: u64 = 16 * SECOND;
const SHORTEST: u64 = SECOND / 2;
const LONGEST: u64 = 20 * SECOND;

/// Draws the faults of a run.
pub(crate) struct Plan {
    frequent: Random,
    /// For slow disks and exhausted descriptors, which few programs notice.
    rare: Random,
    /// Number of faults so far.
    count: usize,
    /// Numbers of the faults to skip, to find those that a failure needs.
    left_out: BTreeSet<usize>,
}

pub(crate) struct Fault {
    /// Nanoseconds since the run began.
    pub(crate) start: u64,
    pub(crate) end: u64,
    kind: Kind,
}

enum Kind {
    PowerOff(HostId),
    Killed(HostId),
    /// It gets the signal `SIGTERM`, and is killed at the end if it still runs.
    Stopped(HostId),
    Paused(HostId),
    CutOff(HostId),
    /// One side of a partition.
    Split(Vec<HostId>),
    Slow(Link),
    /// The bytes that were free before.
    FullDisk(HostId, u64),
    FailedFlush(HostId),
    /// Nanoseconds that each flush takes.
    SlowDisk(HostId, u64),
    /// The limit of descriptors before.
    NoDescriptors(HostId, usize),
    /// A permanent jump of the date, in seconds.
    Clock(HostId, i64),
}

impl Plan {
    pub(crate) fn new(seed: u64, left_out: BTreeSet<usize>) -> Self {
        // The kernel draws from the seed itself, as often as the programs make it.
        let (frequent, rare) = (Random::new(!seed), Random::new((!seed).rotate_left(32) ^ 1));
        Self { frequent, rare, count: 0, left_out }
    }

    /// Draws faults from now until `end`, and reports them to the process that started this one.
    pub(crate) fn draw(&mut self, kernel: &Kernel, end: u64, hosts: &[HostId]) -> Vec<Fault> {
        let mut faults = Vec::new();
        let mut draw = |random: &mut Random,
                        interval,
                        end: u64,
                        draw_kind: &dyn Fn(&mut Random, HostId) -> Kind| {
            let mut start = kernel.now + random.below(interval);
            while start < end && !hosts.is_empty() {
                let duration = SHORTEST + random.below(LONGEST - SHORTEST);
                let host = hosts[random.below(hosts.len() as u64) as usize];
                faults.push(Fault { start, end: end.min(start + duration), kind: draw_kind(random, host) });
                start += random.below(interval);
            }
        };
        draw(&mut self.frequent, INTERVAL, end, &|random, host| draw_frequent(random, host, hosts));
        // These end early, so that the last slow flush and the last restart of a service are over by `end`.
        draw(&mut self.rare, 4 * INTERVAL, end.saturating_sub(3 * SECOND), &|random, host| {
            // No runtime starts without descriptors, and only a service survives that.
            if random.below(2) == 0 && kernel.hosts[host.0].restarts {
                Kind::NoDescriptors(host, 0)
            } else {
                Kind::SlowDisk(host, (10 * MILLISECOND) << random.below(9))
            }
        });
        faults.sort_by_key(|fault| fault.start);
        faults.retain(|fault| {
            let text = fault.describe(kernel);
            timeline::write(&format!("{FAULT}{:.3} s: {text}\n", fault.start as f64 / SECOND as f64));
            self.count += 1;
            !self.left_out.contains(&(self.count - 1))
        });
        faults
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
        8 if below(2) == 0 => Kind::FullDisk(host, 0),
        8 => Kind::FailedFlush(host),
        _ => {
            let seconds = 1 << below(17);
            Kind::Clock(host, if below(2) == 0 { seconds } else { -seconds })
        }
    }
}

impl Fault {
    fn describe(&self, kernel: &Kernel) -> String {
        let name = |host: &HostId| &*kernel.hosts[host.0].name;
        let time = format!("for {:.1} s", (self.end - self.start) as f64 / SECOND as f64);
        match &self.kind {
            Kind::PowerOff(host) => format!("{} has no power {time}", name(host)),
            Kind::Killed(host) => format!("{} is killed, and down {time}", name(host)),
            Kind::Stopped(host) => format!("{} is stopped, and down {time}", name(host)),
            Kind::Paused(host) => format!("{} is paused {time}", name(host)),
            Kind::CutOff(host) => format!("{} is cut off {time}", name(host)),
            Kind::Split(part) => {
                let names: Vec<_> = part.iter().map(name).collect();
                format!("the network is split {time}, with {} on one side", names.join(", "))
            }
            Kind::Slow(Link { latency, loss }) => {
                let (latency, loss) = (latency.start / MILLISECOND, loss / 10_000);
                format!("packets take {latency} ms or more {time}, and {loss} % are lost")
            }
            Kind::FullDisk(host, _) => format!("the disk of {} is full {time}", name(host)),
            Kind::FailedFlush(host) => format!("the next flush of the disk of {} fails", name(host)),
            Kind::SlowDisk(host, latency) => {
                format!("a flush of the disk of {} takes {} ms {time}", name(host), latency / MILLISECOND)
            }
            Kind::NoDescriptors(host, _) => format!("{} has no free descriptor {time}", name(host)),
            Kind::Clock(host, seconds) => {
                let way = if *seconds < 0 { "back" } else { "forward" };
                format!("the date of {} jumps {way} by {} s", name(host), seconds.abs())
            }
        }
    }

    /// Returns false if nothing happens, because the program has ended before.
    pub(crate) fn begin(&mut self, kernel: &mut Kernel) -> bool {
        if let Kind::PowerOff(host) | Kind::Killed(host) | Kind::Stopped(host) = &self.kind
            && kernel.hosts[host.0].power != Power::On
        {
            return false;
        }
        kernel.say(HostId(0), &format!("-- {}", self.describe(kernel)));
        let cut = self.cut(kernel);
        kernel.network.cut.extend(cut);
        match &mut self.kind {
            Kind::PowerOff(host) => kernel.power_off(*host),
            Kind::Killed(host) => kernel.end_process(*host),
            Kind::Stopped(host) => kernel.signal(*host, libc::SIGTERM, None),
            Kind::Paused(host) => kernel.pause(*host),
            Kind::CutOff(_) | Kind::Split(_) => {}
            Kind::Slow(link) => kernel.network.slow.push(link.clone()),
            Kind::FullDisk(host, free) => *free = std::mem::take(&mut kernel.hosts[host.0].disk.free),
            Kind::FailedFlush(host) => kernel.hosts[host.0].disk.fails = true,
            Kind::SlowDisk(host, latency) => kernel.hosts[host.0].disk.latency += *latency,
            Kind::NoDescriptors(host, limit) => {
                *limit = std::mem::take(&mut kernel.hosts[host.0].descriptor_limit);
            }
            Kind::Clock(host, seconds) => kernel.shift_clock(*host, *seconds * SECOND as i64),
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
            Kind::PowerOff(host) | Kind::Killed(host) | Kind::Stopped(host) => {
                return (kernel.hosts[host.0].power != Power::On).then_some(*host);
            }
            Kind::Paused(host) => kernel.resume(*host),
            Kind::Slow(link) => remove_first(&mut kernel.network.slow, link),
            Kind::FullDisk(host, free) => kernel.hosts[host.0].disk.free += free,
            Kind::SlowDisk(host, latency) => {
                let disk = &mut kernel.hosts[host.0].disk;
                disk.latency = disk.latency.saturating_sub(*latency);
            }
            Kind::NoDescriptors(host, limit) => kernel.hosts[host.0].descriptor_limit += limit,
            Kind::CutOff(_) | Kind::Split(_) | Kind::FailedFlush(_) | Kind::Clock(..) => {}
        }
        None
    }

    /// Returns the pairs of hosts that the fault separates, in both orders.
    fn cut(&self, kernel: &Kernel) -> Vec<(HostId, HostId)> {
        let part = match &self.kind {
            Kind::CutOff(host) => std::slice::from_ref(host),
            Kind::Split(part) => part,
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
