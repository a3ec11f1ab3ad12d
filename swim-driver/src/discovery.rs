//! Finds other members by name.
//!
//! Names are looked up at growing intervals, also after the member has joined, so that clusters that have formed
//! separately find each other. The system's resolver cannot be interrupted, and may take a minute. So each lookup has
//! its own thread, and a late result counts for the next round.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;
use std::{io, mem, thread};

use swim_core::internal::NodeInternals as _;
use swim_core::{Addr, JoinStatus, Membership, SeedList};
use tracing::{debug, info, warn};

use crate::handle::Handle;
use crate::sockets::can_reach;
use crate::state::{EndWaiter, Shared};

const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// Short enough to find a cluster soon, and a light load for name servers.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const THREADS_MAX: usize = 16;
/// A round ends when no result has arrived for this long.
const ROUND_TIMEOUT: Duration = Duration::from_secs(3);

/// Exponential backoff from 1 s to 30 s.
#[derive(Debug, Default)]
pub struct Backoff(Duration);

impl Backoff {
    /// Returns the time to wait before the next attempt.
    pub fn pause(&mut self) -> Duration {
        self.0 = (self.0 * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
        self.0
    }
}

/// A name, and the way to resolve it.
pub trait Resolve: Clone + Ord + Display + Send + 'static {
    /// Returns the addresses. It may block.
    fn resolve(&self) -> LookupResult;

    /// Returns how long a round waits for its result.
    fn timeout(&self) -> Duration {
        ROUND_TIMEOUT
    }

    /// Returns what lists the addresses, for messages.
    fn source(&self) -> &'static str {
        "DNS"
    }
}

/// Addresses of a name.
pub type LookupResult = Result<Vec<SocketAddr>, LookupError>;

/// Reasons for a failed lookup. A retry is more likely to help with later ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum LookupError {
    /// A name server denies the name.
    #[error("the name does not exist")]
    UnknownName,
    /// The name exists, but does not have records of the requested type.
    #[error("the name has no address")]
    NoAddress,
    /// Any other reason.
    #[error("{0}")]
    NoAnswer(String),
}

/// Concurrent lookups. As an iterator, it returns the results of one round as they arrive.
#[derive(Debug)]
pub struct Lookups<T> {
    queued: VecDeque<T>,
    running: BTreeSet<T>,
    sender: Sender<(T, LookupResult)>,
    results: Receiver<(T, LookupResult)>,
}

impl<T: Resolve> Lookups<T> {
    /// Begins a round with all names that are not being looked up already.
    pub fn begin(&mut self, names: &[T]) -> &mut Self {
        self.queued = names.iter().filter(|name| !self.running.contains(name)).cloned().collect();
        self
    }
}

impl<T> Default for Lookups<T> {
    fn default() -> Self {
        let (sender, results) = mpsc::channel();
        Self { queued: VecDeque::new(), running: BTreeSet::new(), sender, results }
    }
}

impl<T: Resolve> Iterator for Lookups<T> {
    type Item = (T, LookupResult);

    fn next(&mut self) -> Option<Self::Item> {
        while self.running.len() < THREADS_MAX
            && let Some(name) = self.queued.pop_front()
        {
            let (sender, own) = (self.sender.clone(), name.clone());
            // Sending fails if the discovery has ended meanwhile.
            let run = move || drop(sender.send((own.clone(), own.resolve())));
            if let Err(error) = thread::Builder::new().name("swim-lookup".into()).spawn(run) {
                return Some((name, Err(LookupError::NoAnswer(format!("cannot start a thread: {error}")))));
            }
            self.running.insert(name);
        }
        let timeout = self.running.iter().map(Resolve::timeout).max()?;
        let (name, result) = self.results.recv_timeout(timeout).ok()?;
        self.running.remove(&name);
        debug!(%name, ?result, "looked up");
        Some((name, result))
    }
}

/// A name that led to no other member.
#[derive(Clone, Debug)]
pub struct LookupFailure {
    /// The name.
    pub target: String,
    /// The reason.
    pub why: String,
    /// Set unless it failed in the round before, too.
    pub is_new: bool,
}

/// Result of looking up all names once.
#[derive(Debug)]
pub struct Round {
    /// The names that failed.
    pub failures: Vec<LookupFailure>,
    /// Set unless all seeds are known to be this member.
    pub expects_others: bool,
    /// Set if no other member is alive.
    pub is_alone: bool,
    /// Time until the next round.
    pub pause: Duration,
}

/// The seeds of a member.
#[derive(Debug)]
pub struct Discovery<T> {
    /// Seeds with an address, which the caller joins.
    pub addrs: Vec<Addr>,
    /// Seeds with a name.
    pub names: Vec<T>,
    /// Name of the address to advertise.
    pub advertise: Option<T>,
}

impl<T: Resolve> Discovery<T> {
    /// Starts a thread that joins the members behind the names, and calls `report` after each round. It replaces an
    /// earlier discovery, and ends with the member.
    pub fn start<M>(
        self,
        handle: &Handle<M>,
        mut report: impl FnMut(Round) + Send + 'static,
    ) -> io::Result<()>
    where
        M: Membership + Send + 'static,
    {
        let shared = Arc::clone(handle.shared());
        let number = shared.discovery.fetch_add(1, Relaxed) + 1;
        // A member on a Unix socket cannot join the IP addresses to which names resolve.
        let has_names = !self.names.is_empty() && shared.local_addr.as_ip().is_some();
        if has_names {
            shared.while_running(|member, now| member.describe_seeds(now, SeedList::Pending));
        }
        self.describe_own(&shared, &BTreeMap::new(), !has_names);
        if self.names.is_empty() && self.advertise.is_none() || shared.local_addr.as_ip().is_none() {
            return Ok(());
        }
        let run = move || {
            let (end, mut backoff, mut was_alone) = (EndWaiter::new(&shared), Backoff::default(), true);
            let (mut lookups, mut own_lookups) = (Lookups::default(), Lookups::default());
            let (mut resolved, mut joined, mut failing) = (BTreeMap::new(), BTreeSet::new(), BTreeSet::new());
            let is_current = || shared.discovery.load(Relaxed) == number && !shared.lock().has_ended();
            while is_current() {
                let results = lookups.begin(&self.names).take_while(|_| is_current());
                let (has_others, mut failed) = self.join(&shared, results, &mut resolved, &mut joined);
                let unanswered = lookups.running.iter().chain(&lookups.queued);
                failed.extend(unanswered.map(|name| (name.to_string(), "no name server responds".into())));
                self.describe_own(&shared, &resolved, failed.is_empty());
                // Members that join through this one have waited for the first round.
                shared.while_running(|member, now| {
                    if member.node().is_resolving_seeds() {
                        member.join(now, &[]);
                    }
                });
                let has_other_addrs = self.addrs.iter().any(|addr| !shared.is_own(addr));
                let expects_others = has_other_addrs || has_others || !failed.is_empty();
                if let Some(first) = self.names.first().filter(|_| !has_others && failed.is_empty()) {
                    let names: Vec<_> = self.names.iter().map(ToString::to_string).collect();
                    failed.push((names.join(", "), format!("{} lists only this node", first.source())));
                }
                for (name, result) in own_lookups.begin(self.advertise.as_slice()) {
                    match result {
                        Ok(addrs) => advertise_one(&shared, addrs),
                        Err(why) => failed.push((name.to_string(), why.to_string())),
                    }
                }
                let before =
                    mem::replace(&mut failing, failed.iter().map(|(name, _)| name.clone()).collect());
                let failure =
                    |(target, why)| LookupFailure { is_new: !before.contains(&target), target, why };
                let failures = failed.into_iter().map(failure).collect();
                let is_alone = shared.lock().machine.node().members().len() < 2;
                if !mem::replace(&mut was_alone, is_alone) && is_alone {
                    backoff = Backoff::default();
                }
                let pause = backoff.pause();
                if is_current() {
                    report(Round { failures, expects_others, is_alone, pause });
                    if is_alone && shared.address.lock().is_ok_and(|address| address.is_some()) {
                        // The first member may have found this one by an address that the names did not list so far.
                        end.wait_for_change(pause, |member| (member.node().members().len() > 1).into(), 0);
                    } else {
                        end.wait(pause);
                    }
                }
            }
        };
        thread::Builder::new().name("swim-discovery".into()).spawn(run).map(drop)
    }

    /// Tells the member if it is one of its seeds, so that it can be the first one. `is_complete` is set if all names
    /// were resolved.
    fn describe_own<M: Membership>(
        &self,
        shared: &Shared<M>,
        resolved: &BTreeMap<T, Vec<SocketAddr>>,
        is_complete: bool,
    ) {
        let all = self.addrs.iter().cloned().chain(resolved.values().flatten().copied().map(Addr::from));
        let (own, others): (Vec<_>, Vec<_>) = all.partition(|addr| shared.is_own(addr));
        if !own.is_empty() {
            // A name such as `localhost` also has an address of another family.
            let is_only = is_complete && !others.iter().any(|addr| can_reach(&shared.local_addr, addr));
            let seeds = if is_only { SeedList::OnlySelf } else { SeedList::WithSelf };
            shared.while_running(|member, now| member.describe_seeds(now, seeds));
        }
    }

    /// Joins new addresses as they arrive. `joined` has those that the node retries by itself. Returns whether there
    /// are other members, and the failed names with their reasons.
    fn join<M: Membership>(
        &self,
        shared: &Shared<M>,
        results: impl Iterator<Item = (T, LookupResult)>,
        resolved: &mut BTreeMap<T, Vec<SocketAddr>>,
        joined: &mut BTreeSet<Addr>,
    ) -> (bool, Vec<(String, String)>) {
        let (mut others, mut failed) = (BTreeSet::new(), Vec::new());
        for (name, result) in results {
            let Ok(found) = result.map_err(|why| failed.push((name.to_string(), why.to_string()))) else {
                continue;
            };
            // Before the join, which tells the others the address. The last addresses of all names count, so that it
            // does not depend on the order of the results.
            resolved.insert(name, found.clone());
            let seeds = self.addrs.iter().filter_map(Addr::as_ip).chain(resolved.values().flatten().copied());
            shared.update_address(Some(seeds.collect()));
            let mut found: Vec<_> = found.into_iter().map(Addr::from).collect();
            // If no address has the family of the socket they stay, so that the join fails with an error.
            if found.iter().any(|addr| can_reach(&shared.local_addr, addr)) {
                found.retain(|addr| can_reach(&shared.local_addr, addr));
            }
            found.retain(|addr| !shared.is_own(addr));
            others.extend(found.iter().cloned());
            let members: BTreeSet<_> =
                shared.lock().machine.node().members().map(|member| member.addr()).collect();
            found.retain(|addr| !members.contains(addr) && joined.insert(addr.clone()));
            if !found.is_empty() {
                info!(addrs = ?found, "joining");
                shared.while_running(|member, now| {
                    let is_first_round = member.node().is_resolving_seeds();
                    member.join(now, &found);
                    // Other names may follow.
                    if is_first_round {
                        member.describe_seeds(now, SeedList::Pending);
                    }
                });
            }
        }
        joined.retain(|addr| others.contains(addr));
        // If all seeds have found this node first, only a response of one of them ends its wait for the join.
        let has_no_attempt = joined.is_empty() && self.addrs.iter().all(|addr| shared.is_own(addr));
        if has_no_attempt && failed.is_empty() && !others.is_empty() {
            shared.while_running(|member, now| {
                if matches!(member.node().join_status(), JoinStatus::Joining { .. }) {
                    member.join(now, &Vec::from_iter(others.iter().cloned()));
                }
            });
        }
        (!others.is_empty(), failed)
    }
}

/// Advertises the first usable one of these addresses, unless the member advertises one of them already.
fn advertise_one<M: Membership>(shared: &Shared<M>, mut addrs: Vec<SocketAddr>) {
    let Some(own) = shared.lock().machine.node().local().addr().as_ip() else { return };
    addrs.retain(|addr| can_reach(&shared.local_addr, &(*addr).into()));
    // The hosts file of Debian gives the host's own name such an address.
    if !own.ip().is_loopback() {
        addrs.retain(|addr| !addr.ip().is_loopback());
    }
    if let Some(first) = addrs.first().filter(|_| addrs.iter().all(|addr| addr.ip() != own.ip())) {
        let addr = SocketAddr::new(first.ip(), own.port()).into();
        if let Some(Err(error)) = shared.while_running(|member, now| member.advertise(now, &addr)) {
            warn!(%addr, %error, "cannot announce the new address of this host");
        }
    }
}
