//! Finds other members by address, host name or DNS service.
//!
//! Names are looked up when the node starts, at growing intervals while it is alone, and at a fixed interval
//! afterwards, so that clusters that have formed separately find each other. A failed lookup is retried and never ends
//! the node.

pub(crate) mod lookup;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::mem;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::Duration;

use serde_json::json;
use swim_core::{Addr, Node};

use crate::adapter::{Handle, OwnAddrs, is_own};
use crate::endpoint::{Endpoint, ServiceName};
use crate::json::{self, seconds};
use crate::problem::Problem;
use crate::reports::output::Output;
use crate::tasks::spawn_thread;
use crate::text::{self, Label, Line, printable, readable};
use crate::trouble::{TroubleKind, Troubles};

pub(crate) use lookup::{LookupError, Lookups, Target, read_hosts_file};

const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// Short enough to find a cluster soon, and a light load for name servers.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// Exponential backoff from 1 s to 30 s.
pub(crate) struct Backoff {
    next: Duration,
}

impl Backoff {
    pub(crate) const fn new() -> Self {
        Self { next: FIRST_PAUSE }
    }

    /// Returns the time to wait before the next attempt.
    pub(crate) fn pause(&mut self) -> Duration {
        let pause = self.next;
        self.next = (pause * 2).min(LONGEST_PAUSE);
        pause
    }
}

/// Configured peers and services, and the name servers that resolve them.
#[derive(Clone)]
pub(crate) struct Targets {
    pub(crate) peers: Vec<Endpoint>,
    pub(crate) services: Vec<ServiceName>,
    pub(crate) dns: Vec<SocketAddr>,
}

impl Targets {
    /// Returns the targets that need a lookup.
    pub(crate) fn named(&self) -> Vec<Target> {
        let hosts = self.peers.iter().filter_map(|peer| match peer {
            Endpoint::Host(host) if peer.addr().is_none() => Some(Target::Host(host.clone())),
            _ => None,
        });
        hosts.chain(self.services.iter().cloned().map(Target::Service)).collect()
    }

    /// Returns the peers that are configured by address.
    pub(crate) fn addrs(&self) -> Vec<Addr> {
        self.peers.iter().filter_map(Endpoint::addr).collect()
    }
}

/// Whether settings and DNS name any other member. A node is not ready before it has joined one of them.
#[derive(Clone)]
pub(crate) struct ExpectedPeers {
    exist: Arc<AtomicBool>,
    /// All others were gone when the last run ended, so this run does not wait for them.
    pub(crate) was_last_member: bool,
}

impl ExpectedPeers {
    /// Until the first lookup has finished, all targets may be other members.
    pub(crate) fn new(targets: &Targets, was_last_member: bool) -> Self {
        let has_targets = !targets.peers.is_empty() || !targets.services.is_empty();
        Self { exist: Arc::new(has_targets.into()), was_last_member }
    }

    pub(crate) fn exist(&self) -> bool {
        self.exist.load(Ordering::Relaxed)
    }
}

/// A running discovery. Its thread ends when this is dropped or the node has ended.
pub(crate) struct Discovery {
    _running: Sender<Infallible>,
}

impl Discovery {
    /// Joins peers with an address at once, and starts a thread for those with a name. Returns `None` if there are
    /// none.
    pub(crate) fn start(
        handle: &Handle,
        output: &Output,
        targets: &Targets,
        expected: &ExpectedPeers,
        troubles: &Troubles,
    ) -> Result<Option<Self>, Problem> {
        let (addrs, named) = (targets.addrs(), targets.named());
        let has_other_addrs = addrs.iter().any(|addr| !is_own(handle, addr));
        expected.exist.store(has_other_addrs || !named.is_empty(), Ordering::Relaxed);
        // All nodes may share one list of peers, which then contains this node, too. If it is the only one, no join
        // follows.
        if named.is_empty() && !addrs.is_empty() && !has_other_addrs {
            let reason = explain_own_addrs(&addrs);
            let line = || Line::new(Label::warning("not joined"), "", &reason);
            output.queue(line, || json::object(json!({"event": "not_joined", "reason": reason})));
        }
        join(handle, &addrs);
        // A node on a Unix socket cannot join the IP addresses to which names resolve.
        let Some(own) = OwnAddrs::of(handle).filter(|_| !named.is_empty()) else { return Ok(None) };
        let (running, dropped) = mpsc::channel();
        let task = DiscoveryTask {
            lookups: Lookups::new(&targets.dns, own.bound.port()),
            own,
            handle: handle.clone(),
            output: output.clone(),
            targets: named,
            has_other_addrs,
            expected: expected.clone(),
            troubles: troubles.clone(),
            joined: BTreeSet::new(),
            failing: FailingTargets::default(),
        };
        spawn_thread("swim-discovery", move || task.run(&dropped))?;
        Ok(Some(Self { _running: running }))
    }
}

/// Explains why a node cannot join through these addresses.
pub(crate) fn explain_own_addrs(addrs: &[Addr]) -> String {
    let addrs: Vec<_> = addrs.iter().map(ToString::to_string).collect();
    format!("{} is this node itself: use the address of another member", addrs.join(", "))
}

fn join(handle: &Handle, addrs: &[Addr]) {
    if !addrs.is_empty() {
        tracing::info!(?addrs, "joining");
        handle.join(addrs);
    }
}

struct DiscoveryTask {
    handle: Handle,
    output: Output,
    lookups: Lookups,
    targets: Vec<Target>,
    own: OwnAddrs,
    /// A peer other than this node is configured by address.
    has_other_addrs: bool,
    expected: ExpectedPeers,
    troubles: Troubles,
    /// Addresses of the last round that the node is already joining. It retries them by itself.
    joined: BTreeSet<SocketAddr>,
    failing: FailingTargets,
}

impl DiscoveryTask {
    fn run(mut self, dropped: &Receiver<Infallible>) {
        let mut backoff = Backoff::new();
        loop {
            let Some(failures) = self.look_up_all(dropped) else { return };
            let new_failures = self.failing.update(&failures);
            let is_alone = self.handle.look(|node| node.members().len() <= 1);
            let pause = if is_alone {
                let pause = backoff.pause();
                if let Some(failure) = failures.first().filter(|_| self.expected.exist()) {
                    self.troubles.record(TroubleKind::Alone, &format!("{}: {}", failure.target, failure.why));
                }
                print_lookup_failures(&self.output, &failures, pause);
                pause
            } else {
                backoff = Backoff::new();
                print_lookup_failures(&self.output, &new_failures, LONGEST_PAUSE);
                LONGEST_PAUSE
            };
            if dropped.recv_timeout(pause) == Err(RecvTimeoutError::Disconnected) {
                return;
            }
        }
    }

    /// Looks up all targets once, and joins new addresses as they arrive. Returns the failures, or `None` if the
    /// discovery has ended meanwhile.
    fn look_up_all(&mut self, dropped: &Receiver<Infallible>) -> Option<Vec<LookupFailure>> {
        let (mut found, mut failures) = (BTreeSet::new(), Vec::new());
        // The address of this host may have changed.
        self.own.advertised = self.handle.look(|node| node.local().addr());
        self.lookups.begin(&self.targets);
        loop {
            let result = self.lookups.next();
            let has_left = self.handle.look(Node::has_left);
            if has_left || dropped.try_recv() == Err(mpsc::TryRecvError::Disconnected) {
                return None;
            }
            match result {
                None => break,
                Some((target, Err(why))) => failures.push(LookupFailure::new(&target, &why.to_string())),
                Some((_, Ok(addrs))) => {
                    let mut others = filter_by_family(self.own.bound, addrs);
                    others.retain(|&addr| !self.own.contains(addr));
                    let members: BTreeSet<Addr> =
                        self.handle.look(|node| node.members().map(|member| member.addr()).collect());
                    let mut new = others.clone();
                    new.retain(|&addr| !members.contains(&addr.into()) && self.joined.insert(addr));
                    join(&self.handle, &new.into_iter().map(Addr::from).collect::<Vec<_>>());
                    found.extend(others);
                }
            }
        }
        let unanswered = self.lookups.unanswered();
        failures.extend(unanswered.map(|target| LookupFailure::new(target, "no name server responds")));
        let exist = self.has_other_addrs || !found.is_empty() || !failures.is_empty();
        self.expected.exist.store(exist, Ordering::Relaxed);
        if found.is_empty() && failures.is_empty() {
            let names: Vec<_> = self.targets.iter().map(ToString::to_string).collect();
            failures.push(LookupFailure { target: names.join(", "), why: "DNS lists only this node".into() });
        }
        self.joined.retain(|addr| found.contains(addr));
        Some(failures)
    }
}

/// Removes IPv6 addresses if the socket is bound to IPv4 only. If nothing else is left they stay, so that the join
/// fails with an error rather than silently.
fn filter_by_family(bound: SocketAddr, addrs: Vec<SocketAddr>) -> Vec<SocketAddr> {
    let usable: Vec<_> = addrs.iter().copied().filter(|addr| bound.is_ipv6() || addr.is_ipv4()).collect();
    if usable.is_empty() { addrs } else { usable }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LookupFailure {
    pub(crate) target: String,
    pub(crate) why: String,
}

impl LookupFailure {
    fn new(target: &Target, why: &str) -> Self {
        Self { target: target.to_string(), why: why.into() }
    }
}

/// Prints one line for all failures, but in JSON an object for each.
pub(crate) fn print_lookup_failures(output: &Output, failures: &[LookupFailure], retry_in: Duration) {
    let line = |first: &LookupFailure| {
        let others = match failures.len() - 1 {
            0 => String::new(),
            others => format!(" (and {} more)", text::count(others, "name")),
        };
        let detail = format!("{}{others}; next attempt in {}", first.why, readable(retry_in));
        Line::new(Label::warning("not found"), printable(&first.target), detail)
    };
    let object = |LookupFailure { target, why }: &LookupFailure| {
        json::object(json!({
            "event": "not_found",
            "name": target,
            "reason": why,
            "retry_in": seconds(retry_in),
        }))
    };
    output.queue_all(
        || failures.first().map(line).into_iter().collect(),
        || failures.iter().map(object).collect(),
    );
}

/// Targets that failed in the last round. While the node is not alone, each failure is reported once.
#[derive(Default)]
struct FailingTargets(BTreeSet<String>);

impl FailingTargets {
    /// Returns the failures that are new in this round.
    fn update(&mut self, failures: &[LookupFailure]) -> Vec<LookupFailure> {
        let targets = failures.iter().map(|failure| failure.target.clone()).collect();
        let last = mem::replace(&mut self.0, targets);
        failures.iter().filter(|failure| !last.contains(&failure.target)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_socket_uses_ipv6_addresses_only_if_there_are_no_others() {
        let [v4, v6] = ["127.0.0.1:1", "[::1]:1"].map(|text| text.parse::<SocketAddr>().expect(text));
        assert_eq!(filter_by_family(v4, vec![v6, v4]), [v4]);
        assert_eq!(filter_by_family(v6, vec![v6, v4]), [v6, v4]);
        assert_eq!(filter_by_family(v4, vec![v6]), [v6]);
    }

    #[test]
    fn a_failing_name_is_reported_again_after_it_was_found() {
        let failures = |names: &[&str]| -> Vec<LookupFailure> {
            names
                .iter()
                .map(|&name| LookupFailure { target: name.into(), why: "it is gone".into() })
                .collect()
        };
        let mut failing = FailingTargets::default();
        let rounds: [(&[&str], &[&str]); 5] = [
            (&["a"], &["a"]),
            (&["a", "b"], &["b"]),
            (&["a", "b"], &[]),
            (&["b"], &[]),
            (&["a", "b"], &["a"]),
        ];
        for (failed, reported) in rounds {
            assert_eq!(failing.update(&failures(failed)), failures(reported), "{failed:?}");
        }
    }

    #[test]
    fn pauses_double_up_to_the_longest() {
        let mut backoff = Backoff::new();
        let pauses: Vec<_> = (0..7).map(|_| backoff.pause().as_secs()).collect();
        assert_eq!(pauses, [1, 2, 4, 8, 16, 30, 30]);
    }
}
