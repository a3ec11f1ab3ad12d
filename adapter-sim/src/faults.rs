//! Random faults of hosts and the network while programs run, drawn from the seed.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use sim::{Link, NodeId, Rng, Seed};
use swim_core::{Instant, Name};

use crate::Cluster;
use crate::fs::disk::Trouble;

/// Average time between the starts of two faults.
const INTERVAL: Duration = Duration::from_secs(8);
const DURATION: std::ops::RangeInclusive<Duration> = Duration::from_millis(500)..=Duration::from_secs(20);

/// The faults of a run, in the order in which they were drawn.
#[derive(Default)]
pub(crate) struct Faults {
    pub(crate) drawn: Vec<Fault>,
    /// Numbers of the faults to skip, to find those that a failure needs.
    pub(crate) left_out: BTreeSet<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    at: Instant,
    duration: Duration,
    kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    Down(NodeId, Name),
    Paused(NodeId, Name),
    CutOff(NodeId, Name),
    /// One side of a partition.
    Split(Vec<(NodeId, Name)>),
    /// Loss in percent.
    Slow {
        latency: Duration,
        loss: u32,
    },
    Disk(NodeId, Name, Trouble),
    /// A permanent jump of the wall clock, in seconds.
    Clock(NodeId, Name, i64),
}

impl Cluster {
    /// Runs for this time with faults that the seed draws. Members restart, pause or are cut off, the network is split, or slow
    /// and lossy, disks fill up or fail, and wall clocks jump. In the end all faults are repaired, except for the clocks.
    ///
    /// # Panics
    ///
    /// See [`run_for`](Self::run_for).
    pub fn run_with_faults(&mut self, duration: Duration) {
        let links = self.network.usual_link().clone();
        let seed = self.seed();
        self.plan(seed.child(1_000), duration, &links, Self::draw);
        // A separate seed, so that programs without files and dates have the same run as before these faults existed.
        self.plan(seed.child(1_002), duration, &links, Self::draw_host_fault);
        self.run_for(duration);
        self.network.repair();
        self.network.set_links(links);
    }

    fn plan(&mut self, seed: Seed, duration: Duration, links: &Link, draw: fn(&Self, &mut Rng) -> Kind) {
        let (begin, end) = (self.now(), self.now() + duration);
        let mut rng = Rng::new(seed.child(begin.as_nanos()));
        let mut at = begin + rng.exponential(INTERVAL);
        while at < end {
            let duration = rng.duration(&DURATION).min(end.since(at));
            let fault = Fault { at, duration, kind: draw(self, &mut rng) };
            let number = self.faults.drawn.len();
            self.faults.drawn.push(fault.clone());
            if !self.faults.left_out.contains(&number) {
                self.schedule(fault, links);
            }
            at = at + rng.exponential(INTERVAL);
        }
    }

    fn draw(&self, rng: &mut Rng) -> Kind {
        let members = self.members();
        let Some((node, name)) = rng.pick(&members).cloned() else { return Kind::Split(Vec::new()) };
        match rng.below(5) {
            0 => Kind::Down(node, name),
            1 => Kind::Paused(node, name),
            2 => Kind::CutOff(node, name),
            3 => Kind::Split(members.into_iter().filter(|_| rng.chance(0.5)).collect()),
            _ => Kind::Slow {
                latency: Duration::from_millis(rng.scaled(1..=500)),
                loss: u32::try_from(rng.below(20)).unwrap_or(0),
            },
        }
    }

    fn draw_host_fault(&self, rng: &mut Rng) -> Kind {
        let Some((node, name)) = rng.pick(&self.members()).cloned() else { return Kind::Split(Vec::new()) };
        let secs = i64::try_from(rng.scaled(1..=100_000)).unwrap_or(1);
        match rng.below(4) {
            0 => Kind::Disk(node, name, Trouble::Full),
            1 => Kind::Disk(node, name, Trouble::Fails),
            2 => Kind::Clock(node, name, secs),
            _ => Kind::Clock(node, name, -secs),
        }
    }

    fn members(&self) -> Vec<(NodeId, Name)> {
        self.nodes().map(|node| (node, self.name(node).clone())).collect()
    }

    fn schedule(&mut self, fault: Fault, links: &Link) {
        let Fault { at, duration, kind } = fault;
        let end = at + duration;
        match kind {
            Kind::Down(node, _) => {
                self.at(at, move |cluster| {
                    if cluster.machines().get(node).is_some() {
                        cluster.bounce(node, end.since(cluster.now()));
                    }
                });
            }
            Kind::Paused(node, _) => {
                self.at(at, move |cluster| cluster.pause(node));
                self.at(end, move |cluster| cluster.resume(node));
            }
            Kind::CutOff(node, _) => {
                self.at(at, move |cluster| cluster.network.isolate(node));
                self.at(end, move |cluster| cluster.network.rejoin(node));
            }
            Kind::Split(part) => {
                let part: Vec<_> = part.into_iter().map(|(node, _)| node).collect();
                self.at(at, move |cluster| {
                    let rest: Vec<_> = cluster.nodes().filter(|node| !part.contains(node)).collect();
                    cluster.network.partition(&[&part, &rest]);
                });
                self.at(end, |cluster| cluster.network.repair());
            }
            Kind::Slow { latency, loss } => {
                let (slow, links) =
                    (Link { latency: latency..=latency * 2, loss: f64::from(loss) / 100.0 }, links.clone());
                self.at(at, |cluster| cluster.network.set_links(slow));
                self.at(end, |cluster| cluster.network.set_links(links));
            }
            Kind::Disk(node, _, trouble) => self.hardware(node).lock_disk().add_trouble(at..end, trouble),
            Kind::Clock(node, _, secs) => self.hardware(node).clock.add_jump(at, secs),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { at, duration, kind } = self;
        if let Kind::Clock(_, name, secs) = kind {
            let way = if *secs < 0 { "back" } else { "forward" };
            return write!(f, "{at}: the wall clock of {name} jumps {way} by {} s", secs.abs());
        }
        write!(f, "{at} for {:.1} s: ", duration.as_secs_f64())?;
        match kind {
            Kind::Clock(..) => Ok(()),
            Kind::Disk(_, name, Trouble::Full) => write!(f, "the disk of {name} is full"),
            Kind::Disk(_, name, Trouble::Fails) => write!(f, "the disk of {name} fails"),
            Kind::Down(_, name) => write!(f, "{name} is down, and restarts"),
            Kind::Paused(_, name) => write!(f, "{name} is paused"),
            Kind::CutOff(_, name) => write!(f, "{name} is cut off"),
            Kind::Split(part) => {
                f.write_str("cut off from the others:")?;
                part.iter().try_for_each(|(_, name)| write!(f, " {name}"))
            }
            Kind::Slow { latency, loss } => {
                write!(f, "datagrams take {latency:?} and more, and {loss} % of them are lost")
            }
        }
    }
}
