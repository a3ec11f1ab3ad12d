//! What a member costs, by the size of its cluster and the rate of writes: the figures of `docs/guides/size.md`.
//!
//! The members run on the virtual network, and are set up as in production: with `Config::lan()`, AES-256-GCM and watches.

pub(crate) mod phases;
pub(crate) mod writes;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use sim::{Cluster, Kernel, NodeId, Step};
use swim_codec::Suite;
use swim_core::{Addr, Config, Fact, Instant, Node, Transmit};

use crate::cluster::{addr, measure_allocations, time_until_all};
use crate::figures::digits;
use crate::swim::{keyring, local};

const SECOND: Duration = Duration::from_secs(1);
/// Time within which all members start.
const START: Duration = Duration::from_secs(10);
/// Members join through the first three.
const SEEDS: u32 = 3;
/// The member whose peers are counted. It is not a seed, and never stops.
const SAMPLE: NodeId = NodeId(SEEDS);

/// A cluster that counts what its members send.
struct Fleet {
    sim: Cluster<Node>,
    counts: Rc<RefCell<Counts>>,
    /// Virtual time and processor time at which the counts began.
    since: (Instant, Duration),
}

/// Sums over all members.
#[derive(Default)]
struct Counts {
    datagrams: usize,
    datagram_bytes: usize,
    stream_bytes: usize,
    dials: usize,
    failures: usize,
    /// Addresses to which [`SAMPLE`] has sent.
    peers: BTreeSet<Addr>,
}

/// What the members have done in a period.
struct Cost {
    counts: Counts,
    time: Duration,
    /// Processor time of all members and of the simulator.
    cpu: Duration,
    members: usize,
}

impl Fleet {
    fn new() -> Self {
        let mut sim = Cluster::new(1);
        sim.keep_events(false);
        // It closes the streams of a killed process without a reset, which watches need.
        sim.network.set_kernel(Kernel::Linux);
        let counts = Rc::new(RefCell::new(Counts::default()));
        let shared = Rc::clone(&counts);
        sim.watch(move |step: &Step<'_, Node>| {
            shared.borrow_mut().record(step);
            Ok(())
        });
        Self { sim, counts, since: (Instant::ZERO, cpu_time()) }
    }

    /// Starts a member with a new name and address, and these tags.
    fn add(&mut self, tags: &[(&str, &[u8])]) -> NodeId {
        let number = u32::try_from(self.sim.machines().nodes().len()).expect("nodes have 32-bit ids");
        self.sim.add(addr(number), |seed, now| {
            let node =
                Node::new(Config::lan(), local(number, addr(number)), keyring(Suite::Aes256Gcm), seed, now);
            let mut node = node.expect("a preset");
            node.watch_exits();
            node.report_loss();
            for (key, value) in tags {
                node.set(now, key, value).expect("a short tag");
            }
            node.join(now, &(0..SEEDS).map(addr).collect::<Vec<_>>());
            node
        })
    }

    /// Starts the members, and returns the time from the last start until all know each other.
    fn boot(&mut self, members: u32, tags: &[(&str, &[u8])]) -> Option<Duration> {
        for _ in 0..members {
            self.sim.run_for(START / members);
            self.add(tags);
        }
        self.until_all_list(members)
    }

    /// Returns the time until all that have not left list this number of members.
    fn until_all_list(&mut self, members: u32) -> Option<Duration> {
        time_until_all(&mut self.sim, |node| {
            node.local().state() == swim_core::State::Left || node.members().len() == members as usize
        })
    }

    fn set(&mut self, node: NodeId, key: &str, value: &[u8]) {
        self.sim.with(node, |node, now| node.set(now, key, value)).expect("it runs").expect("a short tag");
    }

    /// Kills a member, and returns the bytes that it had on the heap.
    fn kill(&mut self, node: NodeId) -> f64 {
        let node = self.sim.crash(node);
        -measure_allocations(|| drop(node)).bytes as f64
    }

    /// Returns the cost since the last call.
    fn take_cost(&mut self) -> Cost {
        let (start, cpu_at_start) = std::mem::replace(&mut self.since, (self.sim.now(), cpu_time()));
        Cost {
            counts: self.counts.take(),
            time: self.sim.now().since(start),
            cpu: cpu_time() - cpu_at_start,
            members: self.sim.machines().iter().count(),
        }
    }
}

impl Counts {
    fn record(&mut self, step: &Step<'_, Node>) {
        for sent in step.sent {
            match &sent.transmit {
                Transmit::Datagram { to } => {
                    self.datagrams += 1;
                    self.datagram_bytes += sent.bytes.len();
                    if step.node == SAMPLE {
                        self.peers.insert(to.clone());
                    }
                }
                Transmit::Connect { .. } => self.dials += 1,
                _ => self.stream_bytes += sent.bytes.len(),
            }
        }
        self.failures += step.events.iter().filter(|event| matches!(event.fact, Fact::Failed { .. })).count();
    }
}

impl Cost {
    const HEAD: [&str; 6] = ["datagrams", "UDP bytes", "TCP bytes", "dials", "µs of CPU", "peers"];

    /// Divides a sum by the members and the seconds.
    fn rate(&self, sum: f64) -> f64 {
        sum / self.members as f64 / self.time.as_secs_f64()
    }

    /// Returns the cells below [`HEAD`](Self::HEAD).
    fn cells(&self) -> Vec<String> {
        let Counts { datagrams, datagram_bytes, stream_bytes, dials, .. } = self.counts;
        let sums = [datagrams, datagram_bytes, stream_bytes, dials];
        let mut cells = sums.map(|sum| digits(self.rate(sum as f64))).to_vec();
        cells.push(digits(self.rate(self.cpu.as_secs_f64() * 1e6)));
        cells.push(self.counts.peers.len().to_string());
        cells
    }
}

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
