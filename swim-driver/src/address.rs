//! Decides which address a member advertises if it is bound to all addresses of its host. No IO, no clock.
//!
//! The routing table only proposes. A member keeps its address until that is gone or the others fail to reach it. It
//! then takes one through which they answer, and returns when they answer through the former one again.
//!
//! Until a member on another host has answered through it, the address is a guess, and weaker evidence replaces it: the
//! seeds list another address of this host, or probes fail although the other family has carried a join.

use std::mem;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use swim_core::{Addr, DropReason, Instant, Member, Node, Record, Snapshot};

/// Addresses reserved for documentation, which no network uses: the route to them is the default route.
const INTERNET: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1))];
/// Debian maps the host name to this address, so a list of all hosts by name contains it.
pub(crate) const DEBIAN_HOST: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);
/// Maximum number of addresses to return to. A laptop gets a new one in each network.
const FORMER_MAX: usize = 8;
/// Maximum number of members of a saved state whose routes are looked up. Each takes a socket.
const SAVED_MEMBERS_MAX: usize = 64;

/// The interfaces and routes of a host.
pub trait Routes {
    /// Returns whether the host has this address, on an interface that is up.
    fn has(&self, ip: IpAddr) -> bool;
    /// Returns the address from which the host sends to another one.
    fn source_to(&self, ip: IpAddr) -> Option<IpAddr>;
    /// Returns the addresses that other hosts may reach, the most likely one first.
    fn addresses(&self) -> Vec<IpAddr>;
    /// Returns whether an address is on the loopback interface, or on a dummy one.
    fn is_on_loopback(&self, ip: IpAddr) -> bool;
}

/// The observations of a node that concern its address.
#[derive(Clone, Debug)]
pub struct Evidence {
    /// The advertised address.
    pub own: Addr,
    /// See [`Node::is_unreachable`].
    pub is_unreachable: bool,
    /// See [`Node::last_ack`].
    pub last_ack: Option<(IpAddr, Instant)>,
    /// Set if the node knows no other member, alive or departed.
    pub is_alone: bool,
    /// Set if it knows one on another host.
    pub has_remote_members: bool,
    /// Set if another member advertises the same address, and datagrams to it have come back to this node.
    pub leads_back: bool,
    /// Set if this node was suspected, or several of its own probes have failed. Only collected for a guess.
    pub has_failed_probes: bool,
    /// The seed that has responded to the join. Only collected after failed probes.
    pub joined_through: Option<IpAddr>,
}

/// The address that a member has chosen.
#[derive(Debug)]
pub struct OwnAddress {
    bound: SocketAddr,
    ip: IpAddr,
    /// Set until another host has responded through an address of this member.
    is_guess: bool,
    /// Set once another host has acked in the family of the guess, which therefore works.
    has_ack_in_family: bool,
    /// Addresses that were given up because they were gone, the oldest first. One that failed is not among them.
    former: Vec<IpAddr>,
    /// The ack that was evaluated last.
    last_ack: Option<(IpAddr, Instant)>,
    /// The source address towards its sender, unless that has changed since.
    last_source: Option<IpAddr>,
    /// The member that acked before, and the source address towards it. Probes alternate between the successor and others.
    earlier: Option<(IpAddr, IpAddr)>,
    seeds: Vec<SocketAddr>,
}

impl OwnAddress {
    /// Starts with the address that the member advertises now.
    #[must_use]
    pub fn new(bound: SocketAddr, ip: IpAddr, seeds: Vec<SocketAddr>) -> Self {
        Self {
            bound,
            ip,
            is_guess: true,
            has_ack_in_family: false,
            former: Vec::new(),
            last_ack: None,
            last_source: None,
            earlier: None,
            seeds,
        }
    }

    /// Collects the observations of a node.
    #[must_use]
    pub fn evidence(&self, node: &Node) -> Evidence {
        let ip = |member: Member<'_>| member.addr().as_ip().map(|addr| addr.ip());
        let others = || node.members().skip(1).chain(node.departed()).filter_map(ip);
        let is_remote = |ip: IpAddr| ip != self.ip && !ip.is_loopback() && !self.former.contains(&ip);
        let own = node.local().addr();
        let leads_back = node.stats().dropped_from(DropReason::LoopedBack) == Some(&own)
            && node.members().skip(1).any(|member| member.addr() == own);
        // The first probe may have gone to a member that has just crashed.
        let has_failed_probes =
            self.is_guess && (node.stats().refutations > 0 || node.stats().probes_failed > 1);
        let has_responded = |seed: &&SocketAddr| node.joined_through(&(**seed).into()) == Some(Ok(()));
        let seed = if has_failed_probes { self.seeds.iter().find(has_responded) } else { None };
        Evidence {
            own,
            has_failed_probes,
            joined_through: seed.map(|seed| seed.ip().to_canonical()),
            leads_back,
            is_unreachable: node.is_unreachable(),
            last_ack: node.last_ack().and_then(|(member, time)| Some((ip(member)?, time))),
            is_alone: others().next().is_none(),
            has_remote_members: others().any(is_remote),
        }
    }

    /// Replaces the seeds with the result of a lookup. Returns the address to advertise from now on, if they list another one of this
    /// host, and the current one is gone or a guess. No member can answer through that if all hosts have moved at once.
    pub fn set_seeds(
        &mut self,
        routes: &impl Routes,
        evidence: &Evidence,
        seeds: Vec<SocketAddr>,
    ) -> Option<SocketAddr> {
        self.seeds = seeds;
        let own = SocketAddr::new(self.ip, self.bound.port());
        let is_unlisted_guess = self.is_guess && !self.seeds.contains(&own);
        if evidence.own != own.into() || !is_unlisted_guess && routes.has(self.ip) {
            return None;
        }
        let next = towards_seeds(routes, self.bound, &self.seeds)?;
        let addr = SocketAddr::new(next, self.bound.port());
        if !self.seeds.contains(&addr) || routes.is_on_loopback(next) {
            return None;
        }
        self.ip = next;
        Some(addr)
    }

    /// Returns the address to advertise from now on, if it changes. Call it about once in each probe interval.
    pub fn update(&mut self, routes: &impl Routes, evidence: &Evidence) -> Option<SocketAddr> {
        // The program has set another address.
        if evidence.own != SocketAddr::new(self.ip, self.bound.port()).into() {
            return None;
        }
        if evidence.leads_back
            && let Some(next) = self.instead_of_shared(routes)
        {
            self.ip = next;
            return Some((next, self.bound.port()).into());
        }
        let answered = self.answered_through(routes, evidence);
        if answered == Some(self.ip) && evidence.has_remote_members {
            self.is_guess = false;
        }
        let answered = answered.filter(|ip| *ip != self.ip);
        self.has_ack_in_family |= evidence
            .last_ack
            .is_some_and(|(ip, _)| ip.is_ipv4() == self.ip.is_ipv4() && ip != self.ip && !ip.is_loopback());
        if self.is_guess && evidence.has_failed_probes && !self.has_ack_in_family {
            let working = answered.or_else(|| routes.source_to(evidence.joined_through?));
            if let Some(next) = working.filter(|ip| ip.is_ipv4() != self.ip.is_ipv4() && !ip.is_loopback()) {
                self.ip = next;
                self.is_guess = false;
                return Some((next, self.bound.port()).into());
            }
        }
        if answered.is_none() && evidence.has_remote_members && !evidence.is_unreachable {
            return None;
        }
        let is_gone = !routes.has(self.ip);
        let is_useless = is_gone || self.ip.is_loopback();
        let former = || self.former.iter().copied().find(|ip| routes.has(*ip));
        let next = match answered {
            Some(ip) if is_useless || evidence.is_unreachable || self.former.contains(&ip) => Some(ip),
            _ if evidence.has_remote_members => former().filter(|_| evidence.is_unreachable),
            // No other host can provide evidence, and none is misled by a guess.
            _ if is_useless => former().or_else(|| guess_address(routes, self.bound, &self.seeds, &[])),
            _ if evidence.is_alone => former().or_else(|| towards_seeds(routes, self.bound, &self.seeds)),
            _ => former(),
        };
        let next = next.filter(|ip| *ip != self.ip)?;
        if answered == Some(next) {
            self.is_guess = false;
        }
        if let Some(position) = self.former.iter().position(|ip| *ip == next) {
            self.former.truncate(position);
        } else if is_gone {
            self.former.truncate(FORMER_MAX - 1);
            self.former.push(self.ip);
        }
        self.ip = next;
        Some((next, self.bound.port()).into())
    }

    /// Returns the replacement for an address that each host has on its loopback interface, like that of a load balancer.
    /// No member can answer to it, so this is a guess. An address of a real interface stays: this member has taken it
    /// over from one that has ended.
    fn instead_of_shared(&self, routes: &impl Routes) -> Option<IpAddr> {
        if self.ip.is_loopback() || !routes.is_on_loopback(self.ip) {
            return None;
        }
        let seeds: Vec<_> =
            self.seeds.iter().copied().filter(|seed| seed.ip().to_canonical() != self.ip).collect();
        let is_usable = |ip: &IpAddr| (self.bound.is_ipv6() || ip.is_ipv4()) && !routes.is_on_loopback(*ip);
        let guessed = guess_address(routes, self.bound, &seeds, &[]).filter(is_usable);
        guessed.or_else(|| routes.addresses().into_iter().find(is_usable))
    }

    /// Returns the address through which a new ack and one of the two before it came. One ack proves nothing, because the
    /// route may have changed after it arrived.
    fn answered_through(&mut self, routes: &impl Routes, evidence: &Evidence) -> Option<IpAddr> {
        let (member, _) = evidence.last_ack?;
        let source = routes.source_to(member);
        let is_same = source == self.last_source;
        let last_ack = mem::replace(&mut self.last_ack, evidence.last_ack);
        self.earlier.take_if(|&mut (member, source)| routes.source_to(member) != Some(source));
        if last_ack == evidence.last_ack {
            self.last_source = source.filter(|_| is_same);
            return None;
        }
        let last = last_ack.map(|(member, _)| member).zip(mem::replace(&mut self.last_source, source));
        // That route may have changed just now, and be back at the next look. A look takes a socket, so the usual case has none.
        let last =
            last.filter(|&(member, source)| source == self.ip || routes.source_to(member) == Some(source));
        let earlier = mem::replace(&mut self.earlier, last);
        source.filter(|&source| is_same || earlier == Some((member, source)))
    }
}

/// Guesses the address of a member that has no evidence yet: the one towards the seeds, one of `named` (the addresses
/// of the host name), the one of the default route, or any.
pub fn guess_address(
    routes: &impl Routes,
    bound: SocketAddr,
    seeds: &[SocketAddr],
    named: &[IpAddr],
) -> Option<IpAddr> {
    let fits = |ip: &IpAddr| (bound.is_ipv6() || ip.is_ipv4()) && !ip.is_loopback();
    towards_seeds(routes, bound, seeds)
        .or_else(|| named.iter().copied().filter(fits).find(|ip| routes.has(*ip)))
        .or_else(|| INTERNET.into_iter().filter_map(|ip| routes.source_to(ip)).find(fits))
        .or_else(|| routes.addresses().into_iter().find(fits))
}

/// Returns the address for a member without seeds, from the members in its saved state: its last one if that leads to one
/// of them, or else the one towards the nearest.
pub fn address_from_state(routes: &impl Routes, bound: SocketAddr, snapshot: &[u8]) -> Option<IpAddr> {
    let snapshot = Snapshot::open(snapshot).ok()?;
    let (mut last, mut members) = (None, Vec::new());
    for record in snapshot.records() {
        let Record::Claim(claim) = record else { continue };
        let Some(addr) = claim.addr.to_addr().as_ip().filter(|addr| !addr.ip().is_loopback()) else {
            continue;
        };
        if claim.name == snapshot.origin.name {
            last = Some(addr.ip());
        } else if members.len() < SAVED_MEMBERS_MAX {
            members.push(addr);
        }
    }
    let sources = || members.iter().filter_map(|member| towards_seeds(routes, bound, &[*member]));
    sources().find(|ip| Some(*ip) == last).or_else(|| towards_seeds(routes, bound, &members))
}

/// Returns the seed that is this member, or else the source address towards the nearest seed.
fn towards_seeds(routes: &impl Routes, bound: SocketAddr, seeds: &[SocketAddr]) -> Option<IpAddr> {
    let seeds = seeds.iter().map(|seed| (seed.ip().to_canonical(), seed.port()));
    let ranked = seeds.filter(|(ip, _)| (bound.is_ipv6() || ip.is_ipv4()) && *ip != DEBIAN_HOST);
    let ranked = ranked.filter_map(|(seed, port)| {
        let is_listed = port == bound.port() && routes.has(seed);
        let own = if is_listed { seed } else { routes.source_to(seed)? };
        // A seed in a network of this host says more than one to which only a tunnel or the default route leads.
        let distance = match (own, seed) {
            (IpAddr::V4(own), IpAddr::V4(seed)) => u128::from(own.to_bits() ^ seed.to_bits()),
            (IpAddr::V6(own), IpAddr::V6(seed)) => own.to_bits() ^ seed.to_bits(),
            _ => u128::MAX,
        };
        // IPv4 first: members that are bound to 0.0.0.0 reach nothing else.
        Some(((!is_listed, own.is_loopback(), own.is_ipv6(), distance), own))
    });
    ranked.min_by_key(|(rank, _)| *rank).map(|(_, own)| own)
}
