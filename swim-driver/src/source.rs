//! The address from which a member sends. Peers expect the one that it advertises, and firewalls may admit only that.
//!
//! For a socket that is bound to all addresses, the system chooses the first address of the outgoing interface, or a
//! temporary one. If the advertised address is on the same interface, it is used instead: the path stays the same. Across
//! interfaces the choice of the system stays, because routers drop packets with the source of another network.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use quinn_udp::{Transmit, UdpSocketState};
use socket2::Socket;
use swim_core::Instant;

use crate::selector::device_of;

/// Time for which the routes are assumed to stay the same.
const LIFETIME: Duration = Duration::from_secs(10);
/// Maximum number of destinations that are remembered.
const DESTINATIONS_MAX: usize = 4_096;
/// Port of the discard protocol. Any would do, because nothing is sent.
pub(crate) const DISCARD: u16 = 9;

#[derive(Default)]
pub(crate) struct Source {
    advertised: Option<IpAddr>,
    expires: Instant,
    /// The other addresses of the interface that has the advertised one, once they were needed.
    siblings: Option<Vec<IpAddr>>,
    /// The index of that interface, once it was needed.
    scope: Option<u32>,
    /// Whether the system would send from a sibling, by destination.
    is_overruled: BTreeMap<IpAddr, bool>,
    sender: Option<UdpSocketState>,
}

impl Source {
    /// Sets the advertised address, and forgets routes that may have changed.
    pub(crate) fn update(&mut self, advertised: Option<IpAddr>, now: Instant) {
        if advertised != self.advertised || now >= self.expires {
            (self.advertised, self.expires, self.siblings) = (advertised, now + LIFETIME, None);
            self.scope = None;
            self.is_overruled.clear();
        }
    }

    /// Returns the scope id for link-local peers: the index of the interface with the advertised address, or 0.
    pub(crate) fn scope(&mut self) -> u32 {
        *self.scope.get_or_insert_with(|| self.advertised.and_then(interface_index).unwrap_or(0))
    }

    /// Returns the source for a destination, if the system would choose a wrong one for a socket without an address.
    pub(crate) fn for_destination(&mut self, to: IpAddr) -> Option<IpAddr> {
        let advertised = self.advertised.filter(|own| own.is_ipv4() == to.is_ipv4() && *own != to)?;
        if let Some(&is_overruled) = self.is_overruled.get(&to) {
            return is_overruled.then_some(advertised);
        }
        let is_overruled = chosen_by_system(to).is_some_and(|chosen| {
            let is_on_loopback = chosen.is_loopback() && advertised.is_loopback();
            chosen != advertised
                && (is_on_loopback
                    || self.siblings.get_or_insert_with(|| siblings(advertised)).contains(&chosen))
        });
        if self.is_overruled.len() < DESTINATIONS_MAX {
            self.is_overruled.insert(to, is_overruled);
        }
        is_overruled.then_some(advertised)
    }

    /// Sends a datagram from this source.
    pub(crate) fn send(
        &mut self,
        socket: &Socket,
        from: IpAddr,
        to: SocketAddr,
        bytes: &[u8],
    ) -> io::Result<()> {
        let sender = match &mut self.sender {
            Some(sender) => sender,
            // The constructor sets options that would change how the member's socket receives, so it gets another one.
            none => none.insert(UdpSocketState::new((&UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0))?).into())?),
        };
        let transmit =
            Transmit { destination: to, ecn: None, contents: bytes, segment_size: None, src_ip: Some(from) };
        sender.try_send(socket.into(), &transmit)
    }
}

/// Returns the address from which the system sends to another one.
pub(crate) fn chosen_by_system(to: IpAddr) -> Option<IpAddr> {
    chosen_for(unspecified(to), to).ok()
}

/// Returns the same for a socket that is bound to `bound`.
pub(crate) fn chosen_for(bound: IpAddr, to: IpAddr) -> io::Result<IpAddr> {
    let socket = UdpSocket::bind((bound, 0))?;
    // Selects a route, but sends nothing.
    socket.connect((to, DISCARD))?;
    Ok(socket.local_addr()?.ip())
}

fn unspecified(like: IpAddr) -> IpAddr {
    if like.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() }
}

fn siblings(ip: IpAddr) -> Vec<IpAddr> {
    let all = if_addrs::get_if_addrs().unwrap_or_default();
    let own = all.iter().find(|it| it.ip() == ip).map(|it| device_of(&it.name));
    all.iter().filter(|it| Some(device_of(&it.name)) == own).map(if_addrs::Interface::ip).collect()
}

/// Returns the index of the interface that has an IPv6 address.
fn interface_index(ip: IpAddr) -> Option<u32> {
    ipv6_column(1).into_iter().find(|(own, _)| *own == ip)?.1.try_into().ok()
}

/// Returns the IPv6 addresses with one of their numbers. Only Linux has this file, and only Linux reports them without `unsafe`.
pub(crate) fn ipv6_column(column: usize) -> Vec<(Ipv6Addr, u128)> {
    let text = std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
    let listed = text.lines().filter_map(|line| {
        let mut fields = line.split_whitespace().map(|field| u128::from_str_radix(field, 16).ok());
        Some((fields.next()??.into(), fields.nth(column - 1)??))
    });
    listed.collect()
}
