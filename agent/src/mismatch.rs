//! Explains why a node cannot communicate with the peer that it tries to join: from the counters of dropped input, and
//! by asking whether the peer is an agent of Serf.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use swim_core::{Addr, DropReason, Stats};

use crate::adapter::Handle;

/// Reason why a node and a peer cannot communicate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mismatch {
    Cluster,
    Key,
    /// This node has a key, the peer has none.
    OtherIsPlain,
    /// The peer has a key, this node has none.
    ThisIsPlain,
    Name,
    /// The identities are signed by different operators.
    Operator,
    /// The peer is an agent of Serf.
    Serf,
    /// The peer has no identity, and this node requires one.
    NoIdentity,
    NoRoute,
}

/// Maps reasons for dropped input to their cause.
const CAUSES: [(DropReason, Mismatch); 8] = [
    (DropReason::ForeignCluster, Mismatch::Cluster),
    (DropReason::UnknownKey, Mismatch::Key),
    (DropReason::BadTag, Mismatch::Key),
    (DropReason::PlainRefused, Mismatch::OtherIsPlain),
    (DropReason::SealedRefused, Mismatch::ThisIsPlain),
    (DropReason::OwnFrame, Mismatch::Name),
    (DropReason::NoIdentity, Mismatch::NoIdentity),
    // Last, because the last of equal counts wins: an identity with a bad signature also counts as missing.
    (DropReason::BadSignature, Mismatch::Operator),
];

/// Counters at the previous call of [`new_cause`](Self::new_cause).
#[derive(Default)]
pub(crate) struct Counters([u64; CAUSES.len()]);

impl Counters {
    /// Returns the most frequent cause since the previous call.
    pub(crate) fn new_cause(&mut self, stats: &Stats) -> Option<Mismatch> {
        let now = CAUSES.map(|(reason, _)| stats.dropped(reason));
        let before = std::mem::replace(&mut self.0, now);
        let grown = now.iter().zip(before).map(|(now, before)| now.saturating_sub(before));
        let (most, (_, mismatch)) = grown.zip(CAUSES).max_by_key(|(grown, _)| *grown)?;
        (most > 0).then_some(mismatch)
    }
}

impl Mismatch {
    /// Name in JSON.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "other_cluster",
            Self::Key => "other_key",
            Self::OtherIsPlain => "other_is_plain",
            Self::ThisIsPlain => "this_is_plain",
            Self::Name => "same_name",
            Self::Operator => "other_operator",
            Self::Serf => "serf",
            Self::NoIdentity => "other_has_no_identity",
            Self::NoRoute => "no_route",
        }
    }

    /// Describes the problem of the peer, and a remedy.
    pub(crate) const fn in_words(self) -> &'static str {
        match self {
            Self::Cluster => "it belongs to another cluster; give both nodes the same --cluster",
            Self::Key => "it has another key; give both nodes the same key file",
            Self::OtherIsPlain => "it has no key, but this node has one; give it the same key file",
            Self::ThisIsPlain => "it has a key, but this node has none; give this node the same key file",
            Self::NoIdentity => {
                "it has no identity, but this node requires one; disable identity_required here until all members have one"
            }
            Self::Name => "it has the name of this node; give one of them another --name",
            Self::Operator => {
                "its identity was signed by another operator; sign both identities with the same key"
            }
            Self::NoRoute => "this host has no route to it; check the address and the network of this host",
            Self::Serf => "an agent of Serf or Consul listens there; use the address of a swim node",
        }
    }
}

/// A memberlist ping for any node name.
const SERF_PING: &[u8] = b"\x00\x82\xa4Node\xa0\xa5SeqNo\x01";
/// Timeout for connecting and for the greeting of a swim node, and shortest timeout for the response.
const SERF_TIMEOUT: Duration = Duration::from_millis(500);

/// Whether an agent of Serf or Consul listens at this address. Like a member, it has `probe_timeout` to respond. Returns false as
/// soon as the node has ended, so that a silent peer does not delay the exit.
pub(crate) async fn is_serf_agent(handle: &Handle, addr: &Addr) -> bool {
    let Some(addr) = addr.as_ip() else { return false };
    let timeout = handle.with_node(|node| node.config().probe_timeout).max(SERF_TIMEOUT);
    let ping = smol::unblock(move || ping_serf(addr, SERF_TIMEOUT, timeout).is_ok_and(is_serf_response));
    let end = async {
        handle.closed().await;
        false
    };
    smol::future::or(ping, end).await
}

fn is_serf_response(response: [u8; 2]) -> bool {
    // Unencrypted messages (ack, error, compressed) start with their type and a MessagePack map, encrypted ones with
    // their type and the length of the message in four bytes.
    matches!(response, [2 | 9 | 13, 0x81..=0x8f] | [10, 0])
}

/// Returns the first bytes of the response. Fails if the peer speaks first, within `greeting_timeout`: a node of swim
/// does, and must not receive the ping.
fn ping_serf(addr: SocketAddr, greeting_timeout: Duration, timeout: Duration) -> io::Result<[u8; 2]> {
    let mut stream = TcpStream::connect_timeout(&addr, SERF_TIMEOUT)?;
    stream.set_read_timeout(Some(greeting_timeout))?;
    match stream.read_exact(&mut [0]) {
        Err(error) if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) => {}
        greeted => return Err(greeted.err().unwrap_or_else(|| io::ErrorKind::InvalidData.into())),
    }
    stream.write_all(SERF_PING)?;
    stream.set_read_timeout(Some(timeout))?;
    let mut response = [0; 2];
    stream.read_exact(&mut response)?;
    Ok(response)
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use super::*;

    /// Returns the bytes that a listener with this greeting receives, and whether the probe identifies an agent.
    fn probe(greeting: &'static [u8], answer: &'static [u8]) -> (Vec<u8>, bool) {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let addr = listener.local_addr().expect("an address");
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().expect("the probe");
            stream.write_all(greeting).expect("it listens");
            let mut received = vec![0; SERF_PING.len()];
            let len = stream.read(&mut received).unwrap_or_default();
            let _ = stream.write_all(answer); // the probe may have closed the connection
            received.truncate(len);
            received
        });
        // Only a listener that never greets lets a timeout expire.
        let far = Duration::from_secs(120);
        let greeting_timeout = if greeting.is_empty() { Duration::from_millis(1) } else { far };
        let is_serf_agent = ping_serf(addr, greeting_timeout, far).is_ok_and(is_serf_response);
        (server.join().expect("it ends"), is_serf_agent)
    }

    #[test]
    fn a_node_that_greets_receives_no_ping_and_an_agent_of_serf_is_identified() {
        assert_eq!(probe(b"\0\0\0\x40", b""), (Vec::new(), false));
        assert_eq!(probe(b"", b"\x02\x83"), (SERF_PING.to_vec(), true));
    }
}
