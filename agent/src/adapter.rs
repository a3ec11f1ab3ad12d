//! The adapter that runs the node, and the addresses at which that node receives datagrams.

use std::future::pending;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::thread;
use std::time::Duration;

use adapter_std::{Limits, Membership, Options, Sockets};
use clap::ValueEnum;
use smol::Timer;
use smol::future::{FutureExt, block_on};
use swim_core::{Addr, Instant, Machine as _, Member, Name, Node};
use swim_talk::Talk;
use tokio::runtime;

use crate::sync::Mutex;

/// Number of members that are read while the node is locked.
const CHUNK: usize = 256;
/// Lateness of a driver that counts as a hang. Other members are about to declare the node dead by then.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// Discard protocol. Any port would do, because nothing is sent.
const DISCARD: u16 = 9;
/// Addresses reserved for documentation, which no network uses: the route to them is the default route.
const INTERNET: [IpAddr; 2] =
    [IpAddr::V4(Ipv4Addr::new(198, 51, 100, 1)), IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1))];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Adapter {
    /// A thread for each node
    Std,
    /// Tasks of tokio
    Tokio,
    /// Tasks of smol
    Smol,
}

/// Handle of a running node. It has the same type for all adapters.
pub(crate) type Handle<M = Talk> = adapter_smol::Handle<M>;
pub(crate) type Events<M = Talk> = adapter_smol::Events<M>;

impl Adapter {
    pub(crate) fn spawn<M>(self, member: M, sockets: Sockets) -> io::Result<(Handle<M>, Events<M>)>
    where
        M: Membership + Send + 'static,
    {
        let options = Options { limits: Limits::for_links(), ..Options::default() };
        match self {
            Self::Std => adapter_std::spawn_for_tasks(member, sockets, options),
            Self::Smol => Ok(adapter_smol::spawn_with(member, sockets, options)),
            Self::Tokio => {
                let runtime = tokio_runtime()?;
                let _guard = runtime.enter();
                Ok(adapter_tokio::spawn_with(member, sockets, options))
            }
        }
    }
}

/// Returns the runtime that all nodes on tokio share, and starts it for the first one.
fn tokio_runtime() -> io::Result<runtime::Handle> {
    static RUNTIME: Mutex<Option<runtime::Handle>> = Mutex::new(None);
    let mut running = RUNTIME.lock();
    if let Some(handle) = &*running {
        return Ok(handle.clone());
    }
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    thread::Builder::new().name("swim-tokio".into()).spawn(move || runtime.block_on(pending::<()>()))?;
    Ok(running.insert(handle).clone())
}

/// Leaves the cluster and ends the node, after `timeout` at the latest.
pub(crate) fn leave<M: Membership>(handle: &Handle<M>, timeout: Duration) {
    let late = async {
        Timer::after(timeout).await;
        false
    };
    block_on(handle.leave_within(timeout).or(late));
    block_on(handle.shutdown());
}

/// Whether the driver of a node hangs. The node then neither probes nor responds, although commands still read its state.
pub(crate) fn is_stalled(handle: &Handle) -> bool {
    let now = handle.now();
    handle.look(|node| is_overdue(node, now))
}

/// A running node always has a deadline, which each turn of its driver moves on.
fn is_overdue(node: &Node, now: Instant) -> bool {
    node.poll_timeout().is_some_and(|deadline| now.since(deadline) > STALLED_AFTER)
}

/// Returns the name of a node.
pub(crate) fn own_name<M: Membership>(handle: &Handle<M>) -> Name {
    handle.look(|node| node.local().name().clone())
}

/// Maps these members with `read`. Locks the node for a few hundred of them at a time, because a large cluster takes a
/// while.
pub(crate) fn read_members<T>(
    handle: &Handle,
    names: &[Name],
    read: impl Fn(&Node, &Member<'_>) -> Option<T>,
) -> Vec<T> {
    let chunks = names.chunks(CHUNK).flat_map(|names| {
        handle.look(|node| {
            let members = names.iter().filter_map(|name| node.member(name.as_str()));
            members.filter_map(|member| read(node, &member)).collect::<Vec<_>>()
        })
    });
    chunks.collect()
}

/// Addresses of a node with IP sockets.
#[derive(Clone)]
pub(crate) struct OwnAddrs {
    pub(crate) bound: SocketAddr,
    pub(crate) advertised: Addr,
}

impl OwnAddrs {
    /// Returns `None` for a node on a Unix socket.
    pub(crate) fn of(handle: &Handle) -> Option<Self> {
        let advertised = handle.look(|node| node.local().addr());
        handle.local_addr().as_ip().map(|bound| Self { bound, advertised })
    }

    /// Whether the node receives what is sent to this address. A node that is bound to a wildcard address has several,
    /// and a host name may resolve to any of them.
    pub(crate) fn contains(&self, addr: SocketAddr) -> bool {
        Addr::from(addr) == self.advertised || addr == self.bound || is_bound_by_wildcard(self.bound, addr)
    }
}

/// Whether a node would join itself through this address.
pub(crate) fn is_own(handle: &Handle, addr: &Addr) -> bool {
    match (OwnAddrs::of(handle), addr.as_ip()) {
        (Some(own), Some(addr)) => own.contains(addr),
        _ => *addr == handle.look(|node| node.local().addr()),
    }
}

/// Detects the address at which others reach a node that is bound to a wildcard address.
///
/// `members` are known addresses of members, which may include this one, and `host` those of the host name. Returns, in
/// this order: a member's address that belongs to this host, the source address towards the members, an address of the
/// host name, or the source address towards the Internet.
pub(crate) fn detect_address(
    bound: SocketAddr,
    members: &[SocketAddr],
    host: &[SocketAddr],
) -> Option<SocketAddr> {
    let has_family = |ip: &IpAddr| bound.is_ipv6() || ip.is_ipv4();
    let listed = members.iter().find(|addr| has_family(&addr.ip()) && is_bound_by_wildcard(bound, **addr));
    if let Some(addr) = listed {
        return Some(*addr);
    }
    let towards_members = || members.iter().map(SocketAddr::ip).filter(has_family).find_map(source_address);
    let of_host_name = || {
        let mut ips = host.iter().map(SocketAddr::ip).filter(has_family);
        // Debian maps the host name to an address of the loopback interface.
        ips.find(|ip| !ip.is_loopback() && is_local_ip(*ip))
    };
    let towards_internet = || INTERNET.into_iter().filter(has_family).find_map(source_address);
    let ip = towards_members().or_else(of_host_name).or_else(towards_internet)?;
    Some((ip, bound.port()).into())
}

fn is_bound_by_wildcard(bound: SocketAddr, addr: SocketAddr) -> bool {
    bound.ip().is_unspecified() && addr.port() == bound.port() && is_local_ip(addr.ip())
}

/// Whether `ip` is an address of this host, which then uses it as the source address towards `ip`. A successful bind
/// would not prove that the address is local, because `ip_nonlocal_bind` allows any. But a foreign IPv4 address has no
/// route to itself, and for IPv6 the kernel chooses another source address.
fn is_local_ip(ip: IpAddr) -> bool {
    let from = if ip.is_ipv4() { ip } else { Ipv6Addr::UNSPECIFIED.into() };
    source_address_from(from, ip).is_some_and(|source| source == ip)
}

/// Whether this host can send to an address.
pub(crate) fn has_route(to: &Addr) -> bool {
    to.as_ip().is_none_or(|to| source_address(to.ip().to_canonical()).is_some())
}

/// Returns the address from which this host sends to another one.
fn source_address(to: IpAddr) -> Option<IpAddr> {
    let any = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    source_address_from(any, to)
}

fn source_address_from(from: IpAddr, to: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((from, 0)).ok()?;
    // Selects a route, but sends nothing.
    socket.connect((to, DISCARD)).ok()?;
    socket.local_addr().ok().map(|addr| addr.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_overdue_from_when_its_driver_hangs_until_its_next_turn() {
        let mut node = crate::registers::idle_node().expect("a node");
        assert!(!is_overdue(&node, Instant::ZERO + STALLED_AFTER));
        let later = Instant::ZERO + 4 * STALLED_AFTER;
        node.set(later, "role", b"web").expect("there is room");
        assert!(is_overdue(&node, later), "a command is not a turn");
        node.handle_timeout(later);
        assert!(!is_overdue(&node, later));
    }

    #[test]
    fn addresses_of_this_host_are_distinguished_from_others() {
        for (ip, expected) in
            [("127.0.0.1", true), ("127.0.0.9", true), ("192.0.2.7", false), ("2001:db8::7", false)]
        {
            assert_eq!(is_local_ip(ip.parse().expect(ip)), expected, "{ip}");
        }
    }

    #[test]
    fn the_detected_address_is_a_listed_one_or_the_source_address() {
        let addr = |text: &str| text.parse::<SocketAddr>().expect(text);
        let wildcard = addr("0.0.0.0:7946");
        let detect = |members: &[&str]| {
            detect_address(wildcard, &members.iter().map(|text| addr(text)).collect::<Vec<_>>(), &[])
        };
        assert_eq!(detect(&["192.0.2.7:7946", "127.0.0.5:7946"]), Some(addr("127.0.0.5:7946")));
        assert_eq!(detect(&["127.0.0.5:1"]), Some(addr("127.0.0.1:7946")), "the source address");
        assert_eq!(detect(&["[::1]:7946", "127.0.0.5:7946"]), Some(addr("127.0.0.5:7946")), "only IPv4");
    }
}
