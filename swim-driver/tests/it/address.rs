//! The choice of the own address: a seeded search with interfaces and routes that come and go, and the first guess.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use fastrand::Rng;
use swim_core::Instant;
use swim_driver::BindError;
use swim_driver::internal::{Evidence, OwnAddress, Routes, guess_address, ipv4_fallback};

const PORT: u16 = 7946;

fn ip(text: &str) -> IpAddr {
    text.parse().expect(text)
}

/// Addresses, and routes from a prefix of the destination's text to the source address. The first route counts.
#[derive(Default)]
struct Table {
    own: Vec<IpAddr>,
    /// An address on the loopback interface.
    on_loopback: Option<IpAddr>,
    routes: Vec<(&'static str, IpAddr)>,
}

impl Table {
    fn new(own: &[&str], routes: &[(&'static str, &str)]) -> Self {
        let routes = routes.iter().map(|(prefix, source)| (*prefix, ip(source))).collect();
        Self { own: own.iter().copied().map(ip).collect(), on_loopback: None, routes }
    }
}

impl Routes for Table {
    fn has(&self, ip: IpAddr) -> bool {
        ip.is_loopback() || self.own.contains(&ip) || self.on_loopback == Some(ip)
    }

    fn source_to(&self, to: IpAddr) -> Option<IpAddr> {
        let mut routes =
            self.routes.iter().filter(|(_, own)| own.is_ipv4() == to.is_ipv4() && self.has(*own));
        routes.find(|(prefix, _)| to.to_string().starts_with(prefix)).map(|(_, own)| *own)
    }

    fn addresses(&self) -> Vec<IpAddr> {
        self.on_loopback.iter().chain(&self.own).copied().collect()
    }

    fn is_on_loopback(&self, ip: IpAddr) -> bool {
        ip.is_loopback() || self.on_loopback == Some(ip)
    }
}

/// What the members can do with an address of the host.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Path {
    Dead,
    /// They answer, but cannot begin an exchange, as behind a NAT.
    Answers,
    Reaches,
}

struct World {
    rng: Rng,
    table: Table,
    paths: [Path; 4],
    /// Set if a member runs in a container of this host, and always answers through the bridge.
    has_container: bool,
    /// Set if that member has every other probe, as a successor, and no ack is lost.
    alternates: bool,
    choice: OwnAddress,
    evidence: Evidence,
    now: Instant,
    /// Steps since the members last reached the advertised address.
    unreached: u32,
    /// The addresses through which acks came.
    answered: Vec<IpAddr>,
    /// Addresses that were gone when the member gave them up, the oldest first.
    lost: Vec<IpAddr>,
    is_set_by_user: bool,
}

const ADDRESSES: [&str; 4] = ["10.9.8.3", "10.9.8.4", "10.200.0.2", "203.0.113.5"];
const BRIDGE: &str = "172.17.0.1";

impl World {
    fn new(seed: u64) -> Self {
        let (mut rng, first) = (Rng::with_seed(seed), SocketAddr::new(ip(ADDRESSES[0]), PORT));
        Self {
            has_container: rng.u8(..4) == 0,
            alternates: seed.is_multiple_of(2),
            rng,
            table: Table::new(&[ADDRESSES[0], BRIDGE], &[("172.17.", BRIDGE), ("", ADDRESSES[0])]),
            paths: [Path::Reaches, Path::Reaches, Path::Answers, Path::Dead],
            choice: OwnAddress::new(
                (ip("0.0.0.0"), PORT).into(),
                first.ip(),
                vec![(ip("10.7.7.7"), PORT).into()],
            ),
            evidence: Evidence {
                own: first.into(),
                is_unreachable: false,
                last_ack: None,
                is_alone: false,
                has_remote_members: true,
                leads_back: false,
                has_failed_probes: false,
                joined_through: None,
            },
            now: Instant::ZERO,
            unreached: 0,
            answered: Vec::new(),
            lost: Vec::new(),
            is_set_by_user: false,
        }
    }

    fn own(&self) -> IpAddr {
        self.evidence.own.as_ip().expect("an IP address").ip()
    }

    fn path(&self, own: IpAddr) -> Path {
        let index = ADDRESSES.iter().position(|text| ip(text) == own).filter(|_| self.table.has(own));
        index.map_or(Path::Dead, |index| self.paths[index])
    }

    fn change_something(&mut self) {
        let index = self.rng.usize(..ADDRESSES.len());
        let address = ip(ADDRESSES[index]);
        match self.rng.u8(..100) {
            0..30 => self.table.own.retain(|own| *own != address),
            30..50 => self.table.own.push(address),
            50..80 => {
                self.table.own.push(address);
                self.table.routes.insert(1, ("", address));
            }
            80..99 => self.paths[index] = [Path::Dead, Path::Answers, Path::Reaches][self.rng.usize(..3)],
            _ => {
                self.evidence.own = SocketAddr::new(ip("198.51.100.9"), PORT).into();
                self.is_set_by_user = true;
            }
        }
    }

    /// One probe, perhaps a change after its ack, and the decision with the laws that hold at each step.
    fn step(&mut self, has_change: bool) -> Result<(), &'static str> {
        self.now = self.now + Duration::from_secs(1);
        let is_even = self.now.since(Instant::ZERO).as_secs().is_multiple_of(2);
        let has_turn = if self.alternates { is_even } else { self.rng.u8(..3) == 0 };
        let member = ip(if self.has_container && has_turn { "172.17.0.2" } else { "10.9.8.1" });
        let source =
            self.table.source_to(member).filter(|own| *own == ip(BRIDGE) || self.path(*own) > Path::Dead);
        if let Some(source) = source.filter(|_| self.alternates || self.rng.u8(..5) > 0) {
            self.evidence.last_ack = Some((member, self.now));
            self.answered.push(source);
        }
        if has_change {
            self.change_something();
        }
        let own = self.own();
        self.unreached = if self.path(own) == Path::Reaches { 0 } else { self.unreached + 1 };
        self.evidence.is_unreachable = self.unreached > 10;

        let Some(next) = self.choice.update(&self.table, &self.evidence) else { return Ok(()) };
        let returns_to = self.lost.iter().position(|lost| *lost == next.ip());
        let is_answered = self.answered.iter().rev().take(3).any(|source| *source == next.ip());
        if self.is_set_by_user {
            return Err("it replaced the address that the user set");
        } else if self.path(own) == Path::Reaches && returns_to.is_none() {
            return Err("it gave up an address at which members reach it");
        } else if !(is_answered || returns_to.is_some() && self.evidence.is_unreachable) {
            return Err("it took an address through which no member answered");
        }
        match returns_to {
            Some(position) => self.lost.truncate(position),
            None if !self.table.has(own) => self.lost.push(own),
            None => {}
        }
        self.evidence.own = next.into();
        self.unreached = 0;
        Ok(())
    }

    /// A few changes in short succession, then the laws that hold once it is quiet.
    fn episode(&mut self) -> Result<(), &'static str> {
        for _ in 0..self.rng.u8(1..20) {
            let has_change = self.rng.u8(..3) == 0;
            self.step(has_change)?;
        }
        for _ in 0..200 {
            self.step(false)?;
        }
        let working = self.table.source_to(ip("10.9.8.1")).filter(|own| self.path(*own) == Path::Reaches);
        match working.filter(|_| !self.is_set_by_user) {
            Some(_) if self.path(self.own()) != Path::Reaches => {
                Err("it stays unreachable beside a working address")
            }
            Some(working) if self.lost.contains(&working) => Err("it did not return to its former address"),
            _ => Ok(()),
        }
    }
}

#[test]
fn a_member_keeps_a_working_address_leaves_a_broken_one_and_returns() {
    // In the last one, a route changes right after each of three acks.
    for seed in depth::seeds([20, 200, 2_000, 50_000]).chain([8_123_400_724]) {
        let mut world = World::new(seed);
        assert_eq!((0..8).try_for_each(|_| world.episode()), Ok(()), "seed {seed}");
    }
}

fn guess(table: &Table, seeds: &[&str], named: &[&str]) -> String {
    let seeds: Vec<_> = seeds.iter().map(|seed| SocketAddr::new(ip(seed), PORT)).collect();
    let named: Vec<_> = named.iter().copied().map(ip).collect();
    guess_address(table, (ip("::"), PORT).into(), &seeds, &named).map_or("none".into(), |ip| ip.to_string())
}

#[test]
fn the_first_address_is_a_listed_one_or_that_towards_the_nearest_seed() {
    let routes = [("127.", "127.0.0.1"), ("10.9.8.", "10.9.8.3"), ("", "10.200.0.2"), ("", "fd00::3")];
    let table = Table::new(&["10.200.0.2", "10.9.8.3", "10.9.8.4", "fd00::3"], &routes);
    assert_eq!(guess(&table, &["10.7.7.7", "10.9.8.1"], &[]), "10.9.8.3", "not the tunnel");
    assert_eq!(guess(&table, &["10.9.8.1", "10.9.8.4"], &[]), "10.9.8.4");
    assert_eq!(guess(&table, &["127.0.1.1", "10.9.8.1"], &[]), "10.9.8.3", "the host name on Debian");
    assert_eq!(guess(&table, &["fd00::1", "10.9.8.1"], &[]), "10.9.8.3");
    assert_eq!(guess(&table, &["fd00::1"], &[]), "fd00::3");
}

#[test]
fn without_seeds_it_is_that_of_the_host_name_of_the_default_route_or_any() {
    let table = Table::new(&[BRIDGE, "fd00::3", "10.9.8.3"], &[("", "fd00::3")]);
    assert_eq!(guess(&table, &[], &["127.0.1.1", "192.0.2.7", "10.9.8.3"]), "10.9.8.3");
    assert_eq!(guess(&table, &[], &[]), "fd00::3");
    assert_eq!(guess(&Table::new(&["10.9.8.3"], &[]), &["10.7.7.7"], &[]), "10.9.8.3");
    assert_eq!(guess(&Table::default(), &[], &[]), "none");
}

#[test]
fn a_member_without_others_follows_its_host_and_returns() {
    let mut own = OwnAddress::new((ip("0.0.0.0"), PORT).into(), ip("127.0.0.1"), Vec::new());
    let mut evidence = Evidence {
        own: SocketAddr::new(ip("127.0.0.1"), PORT).into(),
        is_unreachable: false,
        last_ack: None,
        is_alone: true,
        has_remote_members: false,
        leads_back: false,
        has_failed_probes: false,
        joined_through: None,
    };
    let (private, public) = ("10.9.8.3", "203.0.113.5");
    let steps: [(&[&str], _); 5] = [
        (&[], None),
        (&[private], Some(private)),
        (&[public, private], None),
        (&[public], Some(public)),
        (&[public, private], Some(private)),
    ];
    for (addresses, expected) in steps {
        let next = own.update(&Table::new(addresses, &[("", public)]), &evidence);
        assert_eq!(next.map(|addr| addr.ip()), expected.map(ip), "{addresses:?}");
        evidence.own = next.map_or(evidence.own, Into::into);
    }
}

#[test]
fn an_address_on_the_loopback_interface_is_given_up_if_it_leads_back() {
    let (shared, real) = ("10.9.9.9", "10.9.8.3");
    let table = Table { on_loopback: Some(ip(shared)), ..Table::new(&[BRIDGE, real], &[("10.9.8.", real)]) };
    let update = |own: &str, leads_back| {
        let seeds = [shared, "10.9.8.1"].map(|seed| SocketAddr::new(ip(seed), PORT));
        let evidence = Evidence {
            own: SocketAddr::new(ip(own), PORT).into(),
            is_unreachable: false,
            last_ack: None,
            is_alone: false,
            has_remote_members: false,
            leads_back,
            has_failed_probes: false,
            joined_through: None,
        };
        let mut choice = OwnAddress::new((ip("0.0.0.0"), PORT).into(), ip(own), seeds.into());
        choice.update(&table, &evidence).map(|addr| addr.ip())
    };
    assert_eq!(update(shared, true), Some(ip(real)));
    assert_eq!(update(shared, false), None, "a routed host has its own address there");
    assert_eq!(update(BRIDGE, true), None, "it was taken over from a member that has ended");
}

#[test]
fn a_system_without_ipv6_binds_the_ipv4_wildcard() {
    let [v4, v6, one] = ["0.0.0.0", "::", "::1"].map(|text| SocketAddr::new(ip(text), PORT));
    let fallback = |addr: SocketAddr, kind: ErrorKind| {
        ipv4_fallback(&addr.into(), &BindError::Datagrams { addr: addr.into(), error: kind.into() })
    };
    assert_eq!(
        [v4, v6, one].map(|addr| fallback(addr, ErrorKind::Unsupported)),
        [None, Some(v4.into()), None]
    );
    assert_eq!(fallback(v6, ErrorKind::AddrInUse), None);
}

#[test]
fn a_lookup_replaces_a_lost_or_guessed_address_only_with_one_that_it_lists() {
    let addr = |text| SocketAddr::new(ip(text), PORT);
    let evidence = World::new(0).evidence;
    for (own, seeds, expected) in [
        (&["10.3.0.3"][..], ["10.3.0.1", "10.3.0.3"], Some("10.3.0.3")),
        (&["10.3.0.3"], ["10.3.0.1", "10.3.0.2"], None),
        (&["10.3.0.3"], ["10.3.0.1", "127.0.0.1"], None),
        (&["10.3.0.3", ADDRESSES[0]], ["10.3.0.1", "10.3.0.3"], Some("10.3.0.3")),
        (&["10.3.0.3", ADDRESSES[0]], [ADDRESSES[0], "10.3.0.3"], None),
    ] {
        let mut choice = OwnAddress::new(addr("0.0.0.0"), ip(ADDRESSES[0]), Vec::new());
        let next = choice.set_seeds(&Table::new(own, &[("", "10.3.0.3")]), &evidence, seeds.map(addr).into());
        assert_eq!(next, expected.map(addr), "{own:?} {seeds:?}");
    }
}

#[test]
fn a_lookup_does_not_replace_an_address_through_which_members_answer() {
    let mut world = World::new(0);
    world.has_container = false;
    for _ in 0..3 {
        assert_eq!(world.step(false), Ok(()));
    }
    let listed = SocketAddr::new(ip(BRIDGE), PORT);
    assert_eq!(world.choice.set_seeds(&world.table, &world.evidence, vec![listed]), None);
}

#[test]
fn a_guess_moves_to_the_family_of_the_join_only_after_probes_have_failed() {
    let table = Table::new(&[ADDRESSES[0], "fd00::3"], &[("", ADDRESSES[0]), ("", "fd00::3")]);
    for (seed, has_failed_probes, expected) in
        [("fd00::1", true, Some("fd00::3")), ("fd00::1", false, None), ("10.9.8.1", true, None)]
    {
        let evidence =
            Evidence { has_failed_probes, joined_through: Some(ip(seed)), ..World::new(0).evidence };
        let mut choice = OwnAddress::new((ip("::"), PORT).into(), ip(ADDRESSES[0]), Vec::new());
        assert_eq!(choice.update(&table, &evidence).map(|addr| addr.ip()), expected.map(ip), "{seed}");
    }
}

#[test]
fn a_guess_keeps_its_family_once_another_host_has_acked_in_it() {
    let table = Table::new(&[ADDRESSES[0], "fd00::3"], &[("", ADDRESSES[0]), ("", "fd00::3")]);
    let evidence = Evidence {
        has_failed_probes: true,
        joined_through: Some(ip("fd00::1")),
        last_ack: Some((ip("10.9.8.1"), Instant::ZERO)),
        ..World::new(0).evidence
    };
    let mut choice = OwnAddress::new((ip("::"), PORT).into(), ip(ADDRESSES[0]), Vec::new());
    assert_eq!(choice.update(&table, &evidence), None);
}
