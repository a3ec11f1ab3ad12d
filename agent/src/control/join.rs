//! The request of `swim join`, which succeeds if any of its members responds at any address.

use std::collections::{BTreeSet, VecDeque};
use std::iter;
use std::net::SocketAddr;
use std::time::Duration;

use smol::Timer;
use smol::channel::{self, Receiver};
use swim_core::{Addr, JoinFailure};
use swim_driver::internal::Lookups;

use crate::adapter::{Handle, has_route, is_own};
use crate::discovery::{Target, explain_own_addrs};
use crate::endpoint::{Endpoint, parse_peer};
use crate::mismatch::{Mismatch, is_serf_agent};
use crate::text::join_failure;

/// Time until a client receives the result of a join. The node continues to try afterwards.
const JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Number of seeds that a node contacts at the same time.
const SEEDS_AT_ONCE: usize = 3;
/// Number of addresses of one name that are tried. The client waits for each silent one.
const ADDRESSES_MAX: usize = 8;

/// Returns the number of members that responded. `servers` are the name servers of the settings.
pub(super) async fn join(handle: &Handle, members: &[String], servers: &[SocketAddr]) -> Result<u32, String> {
    let (mut resolved, lookups) = resolve(members, servers)?;
    let (mut own, mut failures, mut joined, mut has_others) = (Vec::new(), Vec::new(), 0, false);
    // A slow lookup must not delay the join through the members that are known already.
    loop {
        let mut others = Vec::new();
        for result in resolved.drain(..).chain(iter::from_fn(|| lookups.try_recv().ok())) {
            let Ok(mut addrs) = result.map_err(|why| failures.push(why)) else { continue };
            // If this node can send to none of them, the attempt says why.
            if addrs.iter().any(|addr| handle.can_reach(addr)) {
                addrs.retain(|addr| handle.can_reach(addr));
            }
            own.extend(addrs.iter().find(|addr| is_own(handle, addr)).cloned());
            others.push(addrs.into_iter().filter(|addr| !is_own(handle, addr)).take(ADDRESSES_MAX).collect());
        }
        has_others |= !others.iter().all(VecDeque::is_empty);
        joined += try_each(others, |seeds| join_seeds(handle, seeds), &mut failures).await;
        let Ok(next) = lookups.recv().await else { break };
        resolved.push(next);
    }
    let is_alone = handle.with_node(|node| node.members().count()) == 1;
    if is_alone && !own.is_empty() && !has_others {
        failures.push(explain_own_addrs(&own));
        return Err(failures.join("; "));
    }
    match joined {
        // Hosts may share one list that contains all of them, and the other nodes may not have started yet.
        0 if !own.is_empty() => Ok(u32::try_from(own.len()).unwrap_or(u32::MAX)),
        0 => Err(failures.join("; ")),
        joined => Ok(joined),
    }
}

/// The addresses of one member, or why there are none.
type Resolved = Result<Vec<Addr>, String>;

/// Returns the members that are addresses. The node's own lookups add the names as their results arrive.
fn resolve(
    members: &[String],
    servers: &[SocketAddr],
) -> Result<(Vec<Resolved>, Receiver<Resolved>), String> {
    if members.is_empty() {
        return Err("no member to join was given".into());
    }
    let (mut known, mut names) = (Vec::new(), BTreeSet::new());
    for member in members {
        let endpoint = parse_peer(member).map_err(|why| format!("{member}: {why}"))?;
        match (endpoint.addr(), endpoint) {
            (Some(addr), _) => known.push(Ok(vec![addr])),
            (None, Endpoint::Host(host)) => drop(names.insert(Target::host(host, servers))),
            _ => known.push(Err(format!("{member}: unsupported kind of address"))),
        }
    }
    let (sender, lookups) = channel::unbounded();
    let look_up = move || {
        // Sending fails if the client has disconnected.
        for (name, found) in Lookups::default().begin(&names.iter().cloned().collect::<Vec<_>>()) {
            let found = found.map(|addrs| addrs.into_iter().map(Addr::from).collect());
            let _ = sender.try_send(found.map_err(|why| format!("{name}: {why}")));
            names.remove(&name);
        }
        for name in names {
            let _ = sender.try_send(Err(format!("{name}: no name server responds")));
        }
    };
    smol::unblock(look_up).detach();
    Ok((known, lookups))
}

/// Tries the addresses of each member until one responds, and returns the number of such members.
async fn try_each<F>(
    members: Vec<VecDeque<Addr>>,
    attempt: impl Fn(Vec<Addr>) -> F,
    failures: &mut Vec<String>,
) -> u32
where
    F: Future<Output = Vec<Result<(), String>>>,
{
    let mut waiting: VecDeque<_> = members.into_iter().filter(|addrs| !addrs.is_empty()).collect();
    let mut joined = 0;
    while !waiting.is_empty() {
        let mut tried: Vec<_> = waiting.drain(..waiting.len().min(SEEDS_AT_ONCE)).collect();
        let seeds = tried.iter_mut().filter_map(VecDeque::pop_front).collect();
        for (other_addrs, outcome) in tried.into_iter().zip(attempt(seeds).await) {
            let Err(why) = outcome else {
                joined += 1;
                continue;
            };
            failures.push(why);
            if !other_addrs.is_empty() {
                waiting.push_back(other_addrs);
            }
        }
    }
    joined
}

/// Returns the outcome for each seed.
async fn join_seeds(handle: &Handle, seeds: Vec<Addr>) -> Vec<Result<(), String>> {
    let started = handle.now();
    let mut results = Vec::new();
    for (seed, outcome) in seeds.iter().zip(wait_for_outcomes(handle, &seeds).await) {
        let why = match outcome {
            Some(Ok(())) => {
                results.push(Ok(()));
                continue;
            }
            Some(Err(JoinFailure::Unreachable)) if !has_route(seed) => {
                Mismatch::NoRoute.in_words().to_owned()
            }
            Some(Err(reason)) if !matches!(reason, JoinFailure::Refused | JoinFailure::TimedOut) => {
                join_failure(reason)
            }
            outcome => {
                if is_serf_agent(handle, seed).await {
                    Mismatch::Serf.in_words().to_owned()
                } else if let Some(Err(reason)) = outcome {
                    join_failure(reason)
                } else {
                    // That includes the test for an agent of Serf, which is slow with the preset `wan`.
                    let waited = handle.now().since(started).as_secs();
                    format!("no response within {waited} s; the node keeps trying")
                }
            }
        };
        results.push(Err(format!("{seed}: {why}")));
    }
    results
}

/// Returns the outcome for each seed, or `None` if it is not known in time.
async fn wait_for_outcomes(handle: &Handle, seeds: &[Addr]) -> Vec<Option<Result<(), JoinFailure>>> {
    handle.join(seeds);
    let mut polls_left = JOIN_TIMEOUT.as_millis() / JOIN_POLL_INTERVAL.as_millis();
    loop {
        let outcomes: Vec<_> =
            handle.with_node(|node| seeds.iter().map(|seed| node.joined_through(seed)).collect());
        if polls_left == 0 || outcomes.iter().all(Option::is_some) {
            return outcomes;
        }
        Timer::after(JOIN_POLL_INTERVAL).await;
        polls_left -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::future::ready;

    use smol::future::block_on;

    use super::*;

    /// Returns the number of members that responded, and the ports of each attempt. Even ports respond.
    fn attempts(members: &[&[u16]]) -> (u32, Vec<Vec<u16>>) {
        let addr = |port: &u16| Addr::from(SocketAddr::from(([10, 0, 0, 1], *port)));
        let members = members.iter().map(|ports| ports.iter().map(addr).collect()).collect();
        let tried = RefCell::new(Vec::new());
        let attempt = |seeds: Vec<Addr>| {
            let ports: Vec<_> = seeds.iter().filter_map(Addr::as_ip).map(|addr| addr.port()).collect();
            tried.borrow_mut().push(ports.clone());
            ready(
                ports.iter().map(|port| if port % 2 == 0 { Ok(()) } else { Err("refused".into()) }).collect(),
            )
        };
        (block_on(try_each(members, attempt, &mut Vec::new())), tried.take())
    }

    #[test]
    fn the_next_address_of_a_member_is_tried_until_one_responds() {
        assert_eq!(attempts(&[&[1, 2, 4], &[3, 5], &[]]), (1, vec![vec![1, 3], vec![2, 5]]));
    }

    #[test]
    fn members_whose_first_address_responds_are_tried_once_and_three_at_a_time() {
        assert_eq!(attempts(&[&[2, 10], &[4], &[6], &[8]]), (4, vec![vec![2, 4, 6], vec![8]]));
    }
}
