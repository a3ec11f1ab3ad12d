//! Hash of a run. Two runs are the same if and only if their hashes are equal.

use std::fmt;
use std::hash::Hasher as _;
use std::net::IpAddr;

use siphasher::sip128::{Hasher128 as _, SipHasher13};
use swim_core::{Addr, Instant, StreamId, Transmit};

use crate::engine::streams::has_port;
use crate::{Arrival, Call, NodeId, Sent};

/// Hash of every call, input, output and deadline of a run, in order. It is the same on every computer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TraceHash(pub u128);

impl fmt::Display for TraceHash {
    /// 32 hexadecimal digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for TraceHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Bytes that are hashed at a time, since the hasher is slow with short inputs.
const BUFFER: usize = 4_096;

#[derive(Debug)]
pub(crate) struct Trace {
    hasher: SipHasher13,
    buffer: Vec<u8>,
}

impl Trace {
    pub(crate) fn new() -> Self {
        let hasher = SipHasher13::new_with_keys(0x7369_6d20_7472_6163, 0x652c_2076_6572_2031);
        Self { hasher, buffer: Vec::new() }
    }

    pub(crate) fn hash(&self) -> TraceHash {
        let mut hasher = self.hasher;
        hasher.write(&self.buffer);
        TraceHash(hasher.finish128().as_u128())
    }

    pub(crate) fn call(&mut self, now: Instant, node: NodeId, call: &Call<'_>) {
        self.number(now.as_nanos());
        self.number(u64::from(node.0));
        match call {
            Call::Start => self.tag(0),
            Call::Datagram { from, bytes } => {
                self.tag(1);
                self.addr(from);
                self.bytes(bytes);
            }
            Call::Stream { stream, arrival } => {
                self.tag(2);
                self.stream(*stream);
                self.tag(match arrival {
                    Arrival::Accepted { .. } => 0,
                    Arrival::Connected => 1,
                    Arrival::Data(_) => 2,
                    Arrival::Written => 3,
                    Arrival::Finished => 4,
                    Arrival::Failed => 5,
                });
                self.stream_data(*stream, arrival.bytes());
            }
            Call::Timeout => self.tag(3),
            Call::Command => self.tag(4),
        }
    }

    pub(crate) fn outcome(&mut self, sent: &[Sent], timeout: Option<Instant>) {
        self.number(sent.len() as u64);
        for Sent { transmit, bytes } in sent {
            match transmit {
                Transmit::Datagram { to } => {
                    self.tag(0);
                    self.addr(to);
                    self.bytes(bytes);
                }
                Transmit::Connect { stream, to } => {
                    self.tag(1);
                    self.stream(*stream);
                    self.addr(to);
                    self.bytes(bytes);
                }
                Transmit::Write { stream } => {
                    self.tag(2);
                    self.stream(*stream);
                    self.stream_data(*stream, bytes);
                }
                Transmit::Finish { stream } => {
                    self.tag(3);
                    self.stream(*stream);
                    self.bytes(bytes);
                }
                Transmit::Abort { stream } => {
                    self.tag(4);
                    self.stream(*stream);
                    self.bytes(bytes);
                }
            }
        }
        self.number(timeout.map_or(u64::MAX, Instant::as_nanos));
        if self.buffer.len() >= BUFFER {
            self.hasher.write(&self.buffer);
            self.buffer.clear();
        }
    }

    /// Hashes only the length on streams of [other ports](crate::Cluster::open_ports): ordinary programs write the date.
    fn stream_data(&mut self, stream: StreamId, bytes: &[u8]) {
        if has_port(stream) {
            self.number(bytes.len() as u64);
        } else {
            self.bytes(bytes);
        }
    }

    fn stream(&mut self, stream: StreamId) {
        let (tag, number) = match stream {
            StreamId::Dialed(number) => (0, number),
            StreamId::Accepted(number) => (1, number),
        };
        self.tag(tag);
        self.number(number);
    }

    fn addr(&mut self, addr: &Addr) {
        match addr {
            Addr::Ip(addr) => {
                self.tag(0);
                match addr.ip() {
                    IpAddr::V4(ip) => self.bytes(&ip.octets()),
                    IpAddr::V6(ip) => self.bytes(&ip.octets()),
                }
                self.number(u64::from(addr.port()));
            }
            Addr::UnixPath(path) => {
                self.tag(1);
                self.bytes(path);
            }
            Addr::UnixAbstract(name) => {
                self.tag(2);
                self.bytes(name);
            }
            other => self.bytes(other.to_string().as_bytes()),
        }
    }

    fn tag(&mut self, tag: u8) {
        self.buffer.push(tag);
    }

    /// Hashes a number as bytes, since the hasher's own method depends on the computer.
    fn number(&mut self, number: u64) {
        self.buffer.extend_from_slice(&number.to_le_bytes());
    }

    /// Hashes bytes after their length, so that two different sequences never hash alike.
    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.buffer.extend_from_slice(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_of_a_known_sequence_never_changes() {
        let mut trace = Trace::new();
        trace.call(Instant::from_nanos(5), NodeId(1), &Call::Timeout);
        trace.outcome(&[], None);
        assert_eq!(trace.hash().to_string(), "a5104287f64937ff6318764cd826f0bb");
    }

    #[test]
    fn every_part_of_a_call_counts() {
        let hash = |nanos, node, call: Call<'_>, timeout| {
            let mut trace = Trace::new();
            trace.call(Instant::from_nanos(nanos), NodeId(node), &call);
            trace.outcome(&[], timeout);
            trace.hash()
        };
        let hashes = [
            hash(1, 1, Call::Timeout, None),
            hash(2, 1, Call::Timeout, None),
            hash(1, 2, Call::Timeout, None),
            hash(1, 1, Call::Command, None),
            hash(1, 1, Call::Timeout, Some(Instant::ZERO)),
        ];
        let distinct: std::collections::BTreeSet<_> = hashes.into_iter().collect();
        assert_eq!(distinct.len(), hashes.len());
    }
}
