//! Datagrams: `udp(7)`.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use crate::calls::{Answer, Errno};
use crate::class::SOCKET_BUFFER;
use crate::descriptor::{FileId, Kind};
use crate::host::HostId;
use crate::kernel::Kernel;
use crate::network::{Binding, Content, Owner, Packet, Protocol};
use crate::report::refuse_outside;

/// The longest content of a datagram over IPv4.
const LONGEST: usize = 65507;

#[derive(Default)]
pub(crate) struct Udp {
    pub(crate) local: Option<SocketAddr>,
    pub(crate) remote: Option<SocketAddr>,
    pub(crate) error: Option<Errno>,
    pub(crate) v6: bool,
    pub(crate) only_v6: bool,
    pub(crate) shared: bool,
    /// `SO_RCVBUF`: memory for datagrams that wait for the program. More are lost.
    pub(crate) capacity: usize,
    /// The unspecified address that the socket was bound to before `connect` chose its source address.
    wildcard: Option<IpAddr>,
    queue: VecDeque<(SocketAddr, Vec<u8>)>,
}

/// Returns about how much memory Linux charges for a datagram: its allocation and its bookkeeping.
fn memory(length: usize) -> usize {
    match length {
        0..192 => 832,
        192..16_000 => (length + 384).next_power_of_two() + 256,
        _ => length + 832,
    }
}

impl Udp {
    pub(crate) fn new(v6: bool) -> Self {
        Self { v6, capacity: SOCKET_BUFFER, ..Self::default() }
    }

    pub(crate) fn readiness(&self) -> i32 {
        let readable = if self.queue.is_empty() { 0 } else { libc::EPOLLIN };
        libc::EPOLLOUT | readable | if self.error.is_some() { libc::EPOLLERR | libc::EPOLLIN } else { 0 }
    }

    /// Returns the next datagram and its sender.
    pub(crate) fn receive(&mut self, peek: bool) -> Result<(SocketAddr, Vec<u8>), Errno> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        let next = if peek { self.queue.front().cloned() } else { self.queue.pop_front() };
        next.ok_or(Errno(libc::EAGAIN))
    }
}

impl Kernel {
    fn udp(&mut self, file: FileId) -> Result<(HostId, &mut Udp), Errno> {
        match self.file(file) {
            Some(file) => match &mut file.kind {
                Kind::Udp(udp) => Ok((file.host, udp)),
                _ => Err(Errno(libc::ENOTSOCK)),
            },
            None => Err(Errno(libc::EBADF)),
        }
    }

    pub(crate) fn bind_udp(&mut self, file: FileId, address: SocketAddr) -> Answer {
        let (host, udp) = self.udp(file)?;
        if udp.local.is_some() {
            return Err(Errno(libc::EINVAL));
        }
        let binding = Binding {
            address: address.ip(),
            owner: Owner::Udp(file),
            shared: udp.shared,
            only_v6: udp.only_v6,
        };
        let port = self.bind_port(host, Protocol::Udp, address.port(), binding)?;
        self.udp(file)?.1.local = Some(SocketAddr::new(address.ip(), port));
        Ok(0)
    }

    /// Sets the peer of a socket: the only one that it hears, and the one that `send` goes to.
    pub(crate) fn connect_udp(&mut self, file: FileId, to: SocketAddr) -> Answer {
        let (host, udp) = self.udp(file)?;
        if udp.local.is_none() {
            let any = if udp.v6 { [0; 16].into() } else { [0; 4].into() };
            self.bind_udp(file, SocketAddr::new(any, 0))?;
        }
        // Programs learn their own address from a connection to the outside, which sends nothing.
        let source = self.source_address(host, to.ip()).unwrap_or_else(|_| {
            let host = &self.hosts[host.0];
            if to.is_ipv4() { host.v4.into() } else { host.v6.into() }
        });
        let (_, udp) = self.udp(file)?;
        if let Some(local) = &mut udp.local
            && local.ip().is_unspecified()
        {
            udp.wildcard = Some(local.ip());
            local.set_ip(source);
        }
        udp.remote = Some(to);
        Ok(0)
    }

    /// Undoes `connect`. `getaddrinfo(3)` does so to try several addresses with one socket.
    pub(crate) fn disconnect_udp(&mut self, file: FileId) -> Answer {
        let (_, udp) = self.udp(file)?;
        if let (Some(local), Some(wildcard)) = (&mut udp.local, udp.wildcard.take()) {
            local.set_ip(wildcard);
        }
        udp.remote = None;
        Ok(0)
    }

    pub(crate) fn send_datagram(&mut self, file: FileId, bytes: &[u8], to: Option<SocketAddr>) -> Answer {
        let (host, udp) = self.udp(file)?;
        if let Some(error) = udp.error.take() {
            return Err(error);
        }
        let (v6, to) = (udp.v6, to.or(udp.remote).ok_or(Errno(libc::EDESTADDRREQ))?);
        if bytes.len() > LONGEST {
            return Err(Errno(libc::EMSGSIZE));
        }
        let is_group = to.ip().is_multicast() || to.ip() == IpAddr::V4(Ipv4Addr::BROADCAST);
        let source = match self.source_address(host, to.ip()) {
            Err(_) if !is_group => refuse_outside(to),
            source => source?,
        };
        if self.udp(file)?.1.local.is_none() {
            let any = if v6 { [0; 16].into() } else { [0; 4].into() };
            self.bind_udp(file, SocketAddr::new(any, 0))?;
        }
        let local = self.udp(file)?.1.local.ok_or(Errno(libc::EINVAL))?;
        let from = if local.ip().is_unspecified() { SocketAddr::new(source, local.port()) } else { local };
        self.send(Packet { source: host, from, to, content: Content::Udp(bytes.to_vec()) });
        Ok(bytes.len())
    }

    pub(crate) fn receive_datagram(
        &mut self,
        host: HostId,
        from: SocketAddr,
        to: SocketAddr,
        bytes: Vec<u8>,
    ) {
        let Some(Owner::Udp(file)) = self.bound(host, Protocol::Udp, to, from) else {
            return self.send(Packet { source: host, from: to, to: from, content: Content::Unreachable });
        };
        let Ok((_, udp)) = self.udp(file) else { return };
        let waiting: usize = udp.queue.iter().map(|(_, bytes)| memory(bytes.len())).sum();
        if udp.remote.is_some_and(|remote| remote != from) || waiting >= udp.capacity {
            return;
        }
        udp.queue.push_back((from, bytes));
        self.notify(file, libc::EPOLLIN);
    }

    /// Tells a connected socket that its peer has no socket. Others do not learn of it.
    pub(crate) fn receive_unreachable(&mut self, host: HostId, from: SocketAddr, to: SocketAddr) {
        let Some(Owner::Udp(file)) = self.bound(host, Protocol::Udp, to, from) else { return };
        let Ok((_, udp)) = self.udp(file) else { return };
        if udp.remote == Some(from) {
            udp.error = Some(Errno(libc::ECONNREFUSED));
            self.notify(file, libc::EPOLLERR);
        }
    }
}
