//! A deterministic network simulator for [`Machine`](swim_core::Machine)s.
//!
//! A [`Cluster`] runs any number of machines in one thread, on a virtual clock and a virtual network. It reads no clock and no
//! environment, and does not depend on hash order. So a seed gives the same run on every computer, byte for byte.
//!
//! ```text
//!            ┌────────────────────── Cluster ──────────────────────┐
//!  commands  │  calendar: the next task, and its time              │  events
//!  ────────► │     │ wake · datagram · stream · action             │ ────────►
//!  faults    │     ▼                                               │  violation
//!  ────────► │  machine ──► outputs ──► checkers ──► network ──┐   │ ────────►
//!            │     ▲                                  streams ─┤   │  trace hash
//!            │     └───────────── arrivals ────────────────────┘   │ ────────►
//!            └─────────────────────────────────────────────────────┘
//! ```
//!
//! # One call of a machine
//!
//! 1. The calendar returns the next task: a wake-up, an arrival or an action of the test.
//! 2. The cluster calls the machine once, and polls it until it has neither outputs nor events.
//! 3. Every [`Checker`] sees the call and its results. The first error is the [`Violation`] that stops the run.
//! 4. The [`Network`] decides whether, when and how often the outputs arrive.
//! 5. A machine without a deadline has ended, as with any driver: its streams fail, and it may do nothing more.
//!
//! # A machine of your own
//!
//! This machine wraps a node and elects a leader: the first member by name, as long as the node knows a majority of the cluster.
//!
//! ```
//! use std::time::Duration;
//!
//! use sim::Cluster;
//! use swim_core::{
//!     Addr, ClusterId, Config, Epoch, Event, Instant, Keyring, Local, Machine, Name, Node, StreamId, StreamInput,
//!     Transmit,
//! };
//!
//! struct Election(Node);
//!
//! impl Election {
//!     fn leader(&self) -> Option<&Name> {
//!         let electors = self.0.members().len();
//!         self.0.members().map(|member| member.name()).min().filter(|_| electors > SIZE / 2)
//!     }
//! }
//!
//! impl Machine for Election {
//!     type Event = Event;
//!
//!     fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
//!         self.0.handle_datagram(now, from, datagram);
//!     }
//!     fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
//!         self.0.handle_stream(now, stream, input);
//!     }
//!     fn handle_timeout(&mut self, now: Instant) {
//!         self.0.handle_timeout(now);
//!     }
//!     fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
//!         self.0.poll_transmit(buf)
//!     }
//!     fn poll_event(&mut self) -> Option<Event> {
//!         self.0.poll_event()
//!     }
//!     fn poll_timeout(&self) -> Option<Instant> {
//!         self.0.poll_timeout()
//!     }
//! }
//!
//! const SIZE: usize = 5;
//!
//! fn addr(number: usize) -> Addr {
//!     std::net::SocketAddr::from(([10, 0, 0, number as u8], 7946)).into()
//! }
//!
//! for seed in 0..10 {
//!     let mut cluster = Cluster::new(seed);
//!     let nodes: Vec<_> = (0..SIZE)
//!         .map(|number| {
//!             cluster.add(addr(number), |seed, now| {
//!                 let cluster = ClusterId::from_name("electorate");
//!                 let name = Name::new(&format!("n{number}")).unwrap();
//!                 let local = Local { cluster, name, addr: addr(number), epoch: Epoch::default() };
//!                 let mut node = Node::new(Config::lan(), local, Keyring::plain(), seed, now).unwrap();
//!                 node.join(now, &[addr(0)]);
//!                 Election(node)
//!             })
//!         })
//!         .collect();
//!     let leaders = |cluster: &Cluster<Election>| -> Vec<_> {
//!         let leader = |&node| cluster.machines().get(node)?.leader().map(ToString::to_string);
//!         nodes.iter().map(leader).collect()
//!     };
//!     let everybodys = |name: &str| vec![Some(name.to_string()); SIZE];
//!     let soon = |cluster: &Cluster<Election>| cluster.now() + Duration::from_secs(60);
//!
//!     assert!(cluster.run_until(soon(&cluster), |cluster| leaders(cluster) == everybodys("n0")).is_some());
//!
//!     // The leader is in the minority: it steps down, and the majority elects another.
//!     cluster.network.partition(&[&nodes[..2], &nodes[2..]]);
//!     let second = Some("n2".to_string());
//!     let split = [None, None, second.clone(), second.clone(), second];
//!     assert!(cluster.run_until(soon(&cluster), |cluster| leaders(cluster) == split).is_some(), "seed {seed}");
//!
//!     cluster.network.repair();
//!     assert!(cluster.run_until(soon(&cluster), |cluster| leaders(cluster) == everybodys("n0")).is_some());
//! }
//! ```
//!
//! For a moment after the split both `n0` and `n2` lead. A program that must never have two leaders also needs a lease. A
//! [`Checker`] for that finds the problem with the first seed.
//!
//! # Features
//!
//! With `default-features = false` this crate is only the engine, which is enough for the example above.
//!
//! | feature | adds |
//! |---|---|
//! | `laws` | the module `laws`, with the invariants of swim |
//! | `scenarios` | the module `scenario`, and `Nodes`, a cluster of plain nodes |
//! | `cli` | the program `sim`, which also searches for bugs and measures the protocol |
//!
//! # Limits
//!
//! There is no model of TCP segments or of CPU time: a stream is ordered bytes with latency, and calls take no time.
//! [`Kernel::Linux`] adds send buffers, and the ways in which streams stall and fail on Linux.

#![forbid(unsafe_code)]

mod engine;
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "laws")]
pub mod laws;
#[cfg(feature = "scenarios")]
mod play;
#[cfg(feature = "scenarios")]
mod search;
#[cfg(feature = "scenarios")]
mod world;

#[cfg(feature = "scenarios")]
pub use play::scenario;
#[cfg(feature = "scenarios")]
pub use world::{
    Nodes,
    agreement::{Disagreement, Mistake},
};
// `laws::HasNode` names it, from below.
#[cfg(feature = "scenarios")]
use world::program::Program;

pub use engine::checker::{Arrival, Broken, Call, Checker, Notice, Sent, Step, Violation};
pub use engine::cluster::external::{ExternalPeer, Letter, Mailbox};
pub use engine::cluster::hosts::Flush;
pub use engine::cluster::{Cluster, Happened};
pub use engine::fault;
pub use engine::machines::{Machines, NodeId};
pub use engine::network::{Damage, Link, Network, Passage, Rule, Traffic, Verdict};
pub use engine::seed::{Rng, Seed};
pub use engine::streams::{Kernel, StreamFaults};
pub use engine::trace::TraceHash;
