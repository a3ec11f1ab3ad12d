//! The interfaces and routes of this host, and the thread that follows their changes.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::{Arc, PoisonError};
use std::time::Duration;
use std::{fs, io, thread};

use if_addrs::{IfAddr, IfOperStatus, Interface};
use swim_core::{Addr, Membership};
use tracing::{info, warn};

use crate::address::{DEBIAN_HOST, OwnAddress, Routes};
use crate::handle::Handle;
use crate::selector::{HostAddress, Selector, device_of};
use crate::sockets::{BindError, can_reach};
use crate::source;
use crate::state::{EndWaiter, Shared};

/// Limits of the interval for checking the address, which is the probe interval: each probe is new evidence.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// Prefixes of the bridges for containers and virtual machines, which other hosts do not reach.
const BRIDGES: [&str; 5] = ["docker", "br-", "virbr", "podman", "cni"];
/// The interface to which kube-proxy adds the address of every service, on every host. They lead to pods, not to the host.
const SERVICES: &str = "kube-ipvs0";
/// Flags of an IPv6 address on Linux: `IFA_F_TEMPORARY`, `IFA_F_DEPRECATED`, and `IFA_F_DADFAILED` with `IFA_F_TENTATIVE`.
const TEMPORARY: u128 = 0x01;
const DEPRECATED: u128 = 0x20;
const UNUSABLE: u128 = 0x08 | 0x40;

/// The routes of the operating system.
#[derive(Debug)]
pub struct SystemRoutes;

impl Routes for SystemRoutes {
    fn has(&self, ip: IpAddr) -> bool {
        let is_local = is_local(ip);
        is_local && (ip.is_loopback() || !interfaces().any(|own| own.ip() == ip && is_down(&own)))
    }

    fn source_to(&self, ip: IpAddr) -> Option<IpAddr> {
        let source = source::chosen_by_system(ip)?;
        if source == ip && is_service(ip) {
            return None;
        }
        match source {
            IpAddr::V6(source) if source.is_unicast_link_local() => None,
            IpAddr::V6(source) => Some(stable_address(source).unwrap_or(source).into()),
            IpAddr::V4(_) => Some(source),
        }
    }

    fn addresses(&self) -> Vec<IpAddr> {
        let mut own = usable_interfaces();
        own.retain(|own| !own.is_loopback());
        own.sort_by_key(|own| (BRIDGES.iter().any(|name| own.name.starts_with(name)), own.ip().is_ipv6()));
        own.iter().map(stable_ip).collect()
    }

    fn is_on_loopback(&self, ip: IpAddr) -> bool {
        // `lo` on Linux, with labels such as `lo:0`, and `lo0` on BSD. Dummy interfaces serve the same purpose.
        let is_loopback = |name: &str| {
            matches!(device_of(name), "lo" | "lo0" | "nodelocaldns" | SERVICES) || name.starts_with("dummy")
        };
        ip.is_loopback() || interfaces().any(|own| own.ip() == ip && is_loopback(&own.name))
    }
}

fn stable_ip(own: &Interface) -> IpAddr {
    match own.ip() {
        IpAddr::V6(ip) => stable_address(ip).unwrap_or(ip).into(),
        ip @ IpAddr::V4(_) => ip,
    }
}

/// Returns the addresses among which a [`Selector`] chooses. The primary address of an interface precedes its others.
#[must_use]
pub fn host_addresses() -> Vec<HostAddress> {
    let usable = usable_interfaces().into_iter();
    usable.map(|own| HostAddress { ip: stable_ip(&own), interface: own.name }).collect()
}

/// Returns the addresses that this host can advertise, in the order of the system, which lists added ones last.
fn usable_interfaces() -> Vec<Interface> {
    let listed = ipv6_flags();
    let has_flag = |own: &Interface, flag: u128| {
        listed.iter().any(|&(ip, flags)| own.ip() == IpAddr::V6(ip) && flags & flag != 0)
    };
    // Other hosts cannot use a link-local address as it is.
    let mut usable: Vec<_> = interfaces()
        .filter(|own| !own.is_link_local() && (own.is_loopback() || !is_down(own)))
        .filter(|own| own.name != SERVICES && !has_flag(own, UNUSABLE))
        .collect();
    // An address without a network is usually a floating one, as of keepalived. It is listed first if the host has renewed
    // its own since, and always with IPv6.
    usable.sort_by_key(|own| {
        let is_floating = match &own.addr {
            IfAddr::V4(addr) => addr.prefixlen == 32,
            IfAddr::V6(addr) => addr.prefixlen == 128,
        };
        (has_flag(own, DEPRECATED), is_floating)
    });
    usable
}

fn is_service(ip: IpAddr) -> bool {
    !ip.is_loopback() && interfaces().any(|own| own.ip() == ip && own.name == SERVICES)
}

/// Returns whether a name is that of an interface, and not of a host: this host has the interface, or the name is typical.
/// The interface may appear later, and settings may be for another host.
#[must_use]
pub fn is_interface(name: &str) -> bool {
    let is_typical = ["eth", "eno", "ens", "enp", "wlan"].iter().any(|kind| {
        name.strip_prefix(kind).is_some_and(|number| number.starts_with(|c: char| c.is_ascii_digit()))
    });
    // Only Linux has this file, which also lists interfaces without an address.
    let is_listed = || {
        let text = fs::read_to_string("/proc/thread-self/net/dev").unwrap_or_default();
        text.lines().any(|line| line.split_once(':').is_some_and(|(listed, _)| listed.trim() == name))
    };
    let is_name = !name.contains(':') && name.parse::<IpAddr>().is_err();
    // The name of an alias, such as `eth0:1`, exists only together with its address.
    is_name && (is_typical || is_listed()) || interfaces().any(|own| own.name == name)
}

/// Returns whether a name that is not that of a host may be an interface that a program creates later, as VPNs do.
#[must_use]
pub fn may_become_interface(name: &str) -> bool {
    let numbered = [
        "wg",
        "tun",
        "utun",
        "tap",
        "ppp",
        "br",
        "bond",
        "team",
        "vlan",
        "ib",
        "docker",
        "nebula",
        "tailscale",
    ];
    let is_numbered = numbered.iter().any(|kind| {
        name.strip_prefix(kind).is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit() || c == '-'))
    });
    let is_coded = ["zt", "enx", "wlp", "wlx"].iter().any(|kind| name.starts_with(kind));
    // A VLAN is named after its parent and its number, such as `bond0.12`. Any other dot is that of a domain.
    let is_plain = name.split_once('.').is_none_or(|(_, vlan)| vlan.parse::<u16>().is_ok());
    (is_numbered || is_coded) && is_plain
}

/// Returns the address that a selector chooses for a member with this bound address, or one line with the cause.
pub fn select_address(selector: &Selector, bound: Option<&Addr>) -> Result<IpAddr, String> {
    let is_usable =
        |ip| bound.is_none_or(|bound| can_reach(bound, &SocketAddr::new(ip, source::DISCARD).into()));
    selector.select(&host_addresses(), is_usable)
}

fn interfaces() -> impl Iterator<Item = Interface> {
    if_addrs::get_if_addrs().unwrap_or_default().into_iter()
}

fn is_down(interface: &Interface) -> bool {
    interface.oper_status != IfOperStatus::Up
}

/// Returns whether `ip` is an address of this host. A successful bind would not prove it, because `ip_nonlocal_bind`
/// allows any. But a foreign IPv4 address has no route to itself, and for IPv6 the kernel chooses another source.
fn is_local(ip: IpAddr) -> bool {
    test_local(ip).unwrap_or(false) && !is_service(ip)
}

/// Like [`is_local`], but fails if the test says nothing about the address, as without a free descriptor.
fn test_local(ip: IpAddr) -> io::Result<bool> {
    use io::ErrorKind::{AddrNotAvailable, HostUnreachable, InvalidInput, NetworkUnreachable};
    match source::chosen_for(if ip.is_ipv4() { ip } else { Ipv6Addr::UNSPECIFIED.into() }, ip) {
        Ok(source) => Ok(source == ip),
        Err(error) => match error.kind() {
            AddrNotAvailable | HostUnreachable | InvalidInput | NetworkUnreachable => Ok(false),
            _ => Err(error),
        },
    }
}

/// Returns the stable address in the network of a temporary one (RFC 8981), which expires within days.
fn stable_address(ip: Ipv6Addr) -> Option<Ipv6Addr> {
    let listed = ipv6_flags();
    listed.iter().find(|(own, flags)| *own == ip && flags & TEMPORARY != 0)?;
    let is_stable = |(own, flags): &&(Ipv6Addr, u128)| {
        own.to_bits() >> 64 == ip.to_bits() >> 64 && flags & (TEMPORARY | DEPRECATED | UNUSABLE) == 0
    };
    listed.iter().find(is_stable).map(|(own, _)| *own)
}

/// Returns the IPv6 addresses with their flags.
fn ipv6_flags() -> Vec<(Ipv6Addr, u128)> {
    source::ipv6_column(4)
}

/// Returns `0.0.0.0` if `[::]` cannot be bound because the system has no IPv6.
#[must_use]
pub fn ipv4_fallback(addr: &Addr, error: &BindError) -> Option<Addr> {
    let addr = addr.as_ip().filter(|addr| addr.ip() == Ipv6Addr::UNSPECIFIED)?;
    let is_port_refused = matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied);
    (!is_port_refused).then(|| SocketAddr::from((Ipv4Addr::UNSPECIFIED, addr.port())).into())
}

/// Returns a warning if a member is bound to one address, and this host no longer has it.
#[must_use]
pub fn lost_address(bound: &Addr) -> Option<String> {
    let ip = bound.as_ip()?.ip().to_canonical();
    // A link-local address has no route without its interface.
    let is_link_local = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    (!ip.is_unspecified() && !is_link_local && matches!(test_local(ip), Ok(false))).then(|| {
        format!(
            "this host no longer has the address of `bind`, {ip}; bind to all addresses, or to the new one"
        )
    })
}

/// Returns whether a member would join itself through this address. One that is bound to all addresses has several.
#[must_use]
pub fn is_own<M: Membership>(handle: &Handle<M>, addr: &Addr) -> bool {
    handle.shared().is_own(addr)
}

/// Returns whether an address is another one of the member that is bound to `bound`.
pub(crate) fn is_alias(bound: &Addr, addr: &Addr) -> bool {
    bound.as_ip().zip(addr.as_ip()).is_some_and(|(bound, addr)| {
        // Other hosts resolve the same name to the address of this member.
        let is_host_name = addr.ip() == DEBIAN_HOST && !bound.ip().is_loopback();
        addr.port() == bound.port() && (is_host_name || bound.ip().is_unspecified() && is_local(addr.ip()))
    })
}

impl<M: Membership> Shared<M> {
    pub(crate) fn is_own(&self, addr: &Addr) -> bool {
        is_alias(&self.local_addr, addr)
            || *addr == self.local_addr
            || *addr == self.lock().machine.node().local().addr()
    }

    /// Advertises another address if the member chooses its own, and the evidence demands it. `seeds` replace the known
    /// ones.
    pub(crate) fn update_address(&self, seeds: Option<Vec<SocketAddr>>) {
        let mut address = self.address.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(own) = &mut *address else { return };
        let evidence = own.evidence(self.lock().machine.node());
        let listed = seeds.and_then(|seeds| own.set_seeds(&SystemRoutes, &evidence, seeds));
        let Some(addr) = listed.or_else(|| own.update(&SystemRoutes, &evidence)) else { return };
        self.replace_address(&evidence.own, addr);
    }

    /// Returns whether the member advertises `addr` now. It does not if the program has set an address meanwhile.
    fn replace_address(&self, former: &Addr, addr: SocketAddr) -> bool {
        let advertised = self.while_running(|member, now| {
            (member.node().local().addr() == *former).then(|| member.advertise(now, &addr.into()))
        });
        match advertised.flatten() {
            Some(Ok(())) => {
                info!(%addr, %former, "announced the new address of this host");
                true
            }
            Some(Err(error)) => {
                warn!(%addr, %error, "cannot announce the new address of this host");
                false
            }
            None => false,
        }
    }
}

/// Keeps the advertised address one that a selector matches, until the member ends or the program sets an address.
///
/// # Errors
///
/// If no thread can be started.
pub fn follow_selector<M>(handle: &Handle<M>, selector: Selector) -> io::Result<()>
where
    M: Membership + Send + 'static,
{
    let (own, interval) = handle.with_node(|node| (node.local().addr(), node.config().probe_interval));
    let Some(mut own) = own.as_ip() else { return Ok(()) };
    let shared = Arc::clone(handle.shared());
    let run = move || {
        let (end, mut has_warned) = (EndWaiter::new(&shared), false);
        while !end.wait(interval.clamp(INTERVAL_MIN, INTERVAL_MAX)) {
            if shared.lock().machine.node().local().addr() != own.into() {
                return;
            }
            // The address stays if a second one appears. An empty list means that it could not be read.
            let host = host_addresses();
            if host.is_empty() || host.iter().any(|it| it.ip == own.ip() && selector.matches(it)) {
                has_warned = false;
                continue;
            }
            match select_address(&selector, Some(&shared.local_addr)) {
                Ok(ip) if shared.replace_address(&own.into(), (ip, own.port()).into()) => own.set_ip(ip),
                Err(why) if !has_warned => {
                    warn!("cannot replace the lost address {own}: {why}");
                    has_warned = true;
                }
                Ok(_) | Err(_) => {}
            }
        }
    };
    thread::Builder::new().name("swim-address".into()).spawn(run).map(drop)
}

/// # Address changes
impl<M: Membership + Send + 'static> Handle<M> {
    /// Follows the address of this host, as a [`Builder`](crate::Builder) does. A member that is bound to all addresses
    /// advertises another one when its own is gone or fails, and members answer through the other. While it knows no
    /// member, it advertises the one towards `seeds`. A member that is bound to one address warns when that is gone.
    ///
    /// # Errors
    ///
    /// If no thread can be started.
    pub fn follow_address(&self, seeds: &[Addr]) -> io::Result<()> {
        let (own, interval) = self.with_node(|node| (node.local().addr(), node.config().probe_interval));
        let Some((bound, own)) = self.local_addr().as_ip().zip(own.as_ip()) else { return Ok(()) };
        let shared = Arc::clone(self.shared());
        if bound.ip().is_unspecified() {
            let own = OwnAddress::new(bound, own.ip(), seeds.iter().filter_map(Addr::as_ip).collect());
            *shared.address.lock().unwrap_or_else(PoisonError::into_inner) = Some(own);
        } else if bound.ip().is_loopback() {
            return Ok(());
        }
        let run = move || {
            let (end, mut was_lost) = (EndWaiter::new(&shared), false);
            while !end.wait(interval.clamp(INTERVAL_MIN, INTERVAL_MAX)) {
                shared.update_address(None);
                let lost = lost_address(&shared.local_addr);
                if let Some(warning) = lost.as_ref().filter(|_| !was_lost) {
                    warn!("{warning}");
                }
                was_lost = lost.is_some();
            }
        };
        thread::Builder::new().name("swim-address".into()).spawn(run).map(drop)
    }
}
