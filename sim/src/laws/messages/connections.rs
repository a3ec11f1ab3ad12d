//! Detects the connections for messages that the network breaks, or that cannot be opened.
//!
//! A connection that a member aborts, or that ends with a process, has not broken: otherwise a member could excuse its own
//! losses.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::{Addr, Instant, StreamId, Transmit};
use swim_talk::internal::TalkInternals as _;

use super::{Exemption, FaultLog, Scope};
use crate::{Arrival, Call, NodeId, Program, Step};

/// Number of dials in a row after which a member gives up.
const DIALS_MAX: u32 = 3;
/// Time for which a member waits for the response to its handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Connections {
    ends: BTreeMap<(NodeId, StreamId), End>,
    /// The connections that have failed or were aborted at one end, and are still open at the other.
    half_open: BTreeMap<u64, Cause>,
    /// Number of dials in a row that have failed, by dialer and peer.
    failed_dials: BTreeMap<(NodeId, NodeId), u32>,
}

/// The reason for which the first end of a connection has closed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Network,
    /// That end has declared its running peer dead.
    FalseDeath,
    Abort,
}

/// One end of a connection with a running peer.
struct End {
    peer: NodeId,
    /// Number of the connection, which both ends share; `None` until it is established.
    connection: Option<u64>,
    /// Whether it was dialled to an address that the peer has given up.
    has_old_address: bool,
    carries_messages: bool,
    writes: u32,
    /// Time of the last arrival or write.
    active: Instant,
}

impl Connections {
    /// Records a call of a member, and adds the exemptions that follow from it. `false_deaths` has each observer with the
    /// running members that it considers dead.
    pub(super) fn record(
        &mut self,
        step: &Step<'_, Program>,
        false_deaths: &BTreeSet<(u32, u32)>,
        faults: &FaultLog,
    ) {
        if let Call::Stream { stream, arrival } = *step.call {
            self.record_arrival(step, stream, arrival, faults);
        }
        for sent in step.sent {
            self.record_output(step, &sent.transmit, false_deaths, faults);
        }
        // A driver drops the streams of a machine without a deadline.
        if step.timeout.is_none() {
            self.forget(step.node);
        }
    }

    /// Removes the connections of a process that has ended.
    pub(super) fn forget(&mut self, node: NodeId) {
        self.ends.retain(|&(own, _), end| own != node && end.peer != node);
        self.failed_dials.retain(|&(dialer, peer), _| dialer != node && peer != node);
    }

    fn record_arrival(
        &mut self,
        step: &Step<'_, Program>,
        stream: StreamId,
        arrival: &Arrival,
        faults: &FaultLog,
    ) {
        let key = (step.node, stream);
        match arrival {
            Arrival::Accepted { .. } => {
                if let Some((connection, peer)) = step.streams.connection(key) {
                    let end = End {
                        peer,
                        connection: Some(connection),
                        has_old_address: false,
                        carries_messages: false,
                        writes: 0,
                        active: step.now,
                    };
                    self.ends.insert(key, end);
                }
            }
            Arrival::Connected => {
                if let Some(end) = self.ends.get_mut(&key) {
                    end.connection = step.streams.connection(key).map(|(connection, _)| connection);
                    self.failed_dials.remove(&(step.node, end.peer));
                }
            }
            Arrival::Data(_) => {
                if let Some(end) = self.ends.get_mut(&key) {
                    end.carries_messages =
                        end.carries_messages || step.machine.talk().carries_messages(stream);
                    end.active = step.now;
                }
            }
            Arrival::Failed => {
                if let Some(end) = self.ends.remove(&key) {
                    self.close(step, &end, Cause::Network, faults);
                }
            }
            Arrival::Written | Arrival::Finished => {}
        }
    }

    fn record_output(
        &mut self,
        step: &Step<'_, Program>,
        transmit: &Transmit,
        false_deaths: &BTreeSet<(u32, u32)>,
        faults: &FaultLog,
    ) {
        match *transmit {
            Transmit::Connect { stream, ref to } if step.machine.talk().carries_messages(stream) => {
                let listener = step.machines.at(to).filter(|&peer| step.machines.is_running(peer));
                if let Some(peer) = listener.or_else(|| moved_from(step, to)) {
                    let end = End {
                        peer,
                        connection: None,
                        has_old_address: listener.is_none(),
                        carries_messages: true,
                        writes: 0,
                        active: step.now,
                    };
                    self.ends.insert((step.node, stream), end);
                }
            }
            Transmit::Write { stream } => {
                if let Some(end) = self.ends.get_mut(&(step.node, stream)) {
                    end.writes += 1;
                    end.active = step.now;
                }
            }
            Transmit::Abort { stream } => {
                let Some(end) = self.ends.remove(&(step.node, stream)) else { return };
                let is_dead = false_deaths.contains(&(step.node.0, end.peer.0));
                let cause = if is_dead { Cause::FalseDeath } else { Cause::Abort };
                self.close(step, &end, cause, faults);
                // The first write of a dialer is its handshake.
                let is_opening = matches!(stream, StreamId::Dialed(_)) && end.writes <= 1;
                if is_opening && step.now.since(end.active) >= HANDSHAKE_MAX {
                    faults.add(Exemption::NoConnection, Scope::Pair(step.node.0, end.peer.0), step.now);
                }
            }
            _ => {}
        }
    }

    fn close(&mut self, step: &Step<'_, Program>, end: &End, cause: Cause, faults: &FaultLog) {
        let scope = Scope::Pair(step.node.0, end.peer.0);
        let Some(connection) = end.connection else {
            let failed_dials = self.failed_dials.entry((step.node, end.peer)).or_default();
            *failed_dials += 1;
            if *failed_dials >= DIALS_MAX {
                let exemption =
                    if end.has_old_address { Exemption::OldAddress } else { Exemption::NoConnection };
                faults.add(exemption, scope, step.now);
            }
            return;
        };
        let first_cause = self.half_open.remove(&connection).unwrap_or_else(|| {
            self.half_open.insert(connection, cause);
            cause
        });
        // Also at the second end, which loses what it writes until then.
        match first_cause {
            Cause::Network if end.carries_messages => {
                faults.add(Exemption::BrokenConnection, scope, step.now);
            }
            // The reset may not reach the second end, as after it has changed its address.
            Cause::FalseDeath if end.carries_messages => faults.add(Exemption::FalseDeath, scope, step.now),
            _ => {}
        }
    }
}

/// Returns the running process that a member still knows under an address at which nobody listens.
pub(super) fn moved_from(step: &Step<'_, Program>, addr: &Addr) -> Option<NodeId> {
    let known = step.machine.talk().node().members().filter(|member| member.addr() == *addr);
    known.filter_map(|member| step.machine.view_of(member.name())).find_map(|(run, _)| {
        let peer = NodeId(run.member);
        (step.machines.get(peer)?.run() == run && step.machines.is_running(peer)).then_some(peer)
    })
}
