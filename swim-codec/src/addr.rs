//! Addresses of members: IP or Unix sockets.

use alloc::sync::Arc;
use core::fmt;
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

use crate::limits::UNIX_ADDR_MAX;

/// The address at which a member listens for both datagrams and streams.
///
/// Cloning never allocates. Compare only canonical addresses: those created by [`From`], decoded from a message, or
/// returned by [`canonical`](Self::canonical). They have no flow label, and no IPv4 address mapped into IPv6.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Addr {
    /// A UDP socket and a TCP listener on the same address and port.
    Ip(SocketAddr),
    /// A Unix socket in the file system. The path has 1 to [`UNIX_ADDR_MAX`] bytes without NUL.
    UnixPath(Arc<[u8]>),
    /// A Unix socket in Linux's abstract namespace. The name has 1 to [`UNIX_ADDR_MAX`] bytes of any value.
    UnixAbstract(Arc<[u8]>),
}

/// The error when creating the address of a Unix socket that is empty, longer than [`UNIX_ADDR_MAX`] bytes, or a path
/// with a NUL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a Unix socket address has 1 to {UNIX_ADDR_MAX} bytes, a path none of them NUL")]
pub struct InvalidUnixAddr;

impl Addr {
    /// Creates the address of a Unix socket in the file system.
    pub fn unix_path(path: &[u8]) -> Result<Self, InvalidUnixAddr> {
        AddrRef::UnixPath(path).check()?;
        Ok(Self::UnixPath(path.into()))
    }

    /// Creates the address of a Unix socket in Linux's abstract namespace. `name` does not include the leading NUL.
    pub fn unix_abstract(name: &[u8]) -> Result<Self, InvalidUnixAddr> {
        AddrRef::UnixAbstract(name).check()?;
        Ok(Self::UnixAbstract(name.into()))
    }

    /// Returns the IP socket address; `None` for a Unix socket.
    #[must_use]
    pub fn as_ip(&self) -> Option<SocketAddr> {
        match self {
            Self::Ip(addr) => Some(*addr),
            Self::UnixPath(_) | Self::UnixAbstract(_) => None,
        }
    }

    /// Returns the canonical form of an address, which may differ for an [`Ip`](Self::Ip) that was not created by
    /// [`From`].
    #[must_use]
    pub fn canonical(self) -> Self {
        match self {
            Self::Ip(addr) => addr.into(),
            Self::UnixPath(_) | Self::UnixAbstract(_) => self,
        }
    }

    /// Returns the borrowed form, as encoded in messages.
    // Inlined, because members compare the address of every datagram.
    #[must_use]
    #[inline]
    pub fn as_ref(&self) -> AddrRef<'_> {
        match self {
            Self::Ip(addr) => match addr.ip().to_canonical() {
                IpAddr::V4(ip) => AddrRef::V4(ip.octets(), addr.port()),
                IpAddr::V6(ip) => AddrRef::V6(ip.octets(), addr.port()),
            },
            Self::UnixPath(path) => AddrRef::UnixPath(path),
            Self::UnixAbstract(name) => AddrRef::UnixAbstract(name),
        }
    }
}

impl From<SocketAddr> for Addr {
    /// Converts an IPv4 address that is mapped into IPv6 to IPv4, and removes the flow label of an IPv6 address. Keeps
    /// the scope of a link-local address.
    fn from(addr: SocketAddr) -> Self {
        let ip = addr.ip().to_canonical();
        Self::Ip(match (ip, addr) {
            (IpAddr::V6(ip), SocketAddr::V6(v6)) => SocketAddrV6::new(ip, v6.port(), 0, v6.scope_id()).into(),
            (ip, _) => SocketAddr::new(ip, addr.port()),
        })
    }
}

impl fmt::Display for Addr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ip(addr) => addr.fmt(f),
            Self::UnixPath(path) => write!(f, "unix:{}", path.escape_ascii()),
            Self::UnixAbstract(name) => write!(f, "unix:@{}", name.escape_ascii()),
        }
    }
}

impl fmt::Debug for Addr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// An [`Addr`] as encoded in messages. It has no IPv6 scope, which is valid on one host only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddrRef<'a> {
    /// Octets and port of an IPv4 address.
    V4([u8; 4], u16),
    /// Octets and port of an IPv6 address. A mapped IPv4 address is invalid.
    V6([u8; 16], u16),
    /// See [`Addr::UnixPath`].
    UnixPath(&'a [u8]),
    /// See [`Addr::UnixAbstract`].
    UnixAbstract(&'a [u8]),
}

impl AddrRef<'_> {
    /// Checks that the address is canonical, and within the limits of a Unix socket.
    pub(crate) fn check(&self) -> Result<(), InvalidUnixAddr> {
        let is_unix_len = |bytes: &[u8]| (1..=UNIX_ADDR_MAX).contains(&bytes.len());
        let is_valid = match self {
            Self::V4(..) => true,
            Self::V6(octets, _) => Ipv6Addr::from(*octets).to_ipv4_mapped().is_none(),
            Self::UnixPath(path) => is_unix_len(path) && !path.contains(&0),
            Self::UnixAbstract(name) => is_unix_len(name),
        };
        is_valid.then_some(()).ok_or(InvalidUnixAddr)
    }

    /// Returns the owned form. Allocates for Unix sockets only.
    #[must_use]
    pub fn to_addr(&self) -> Addr {
        match *self {
            Self::V4(octets, port) => Addr::Ip(SocketAddr::from((Ipv4Addr::from(octets), port))),
            Self::V6(octets, port) => SocketAddr::from((Ipv6Addr::from(octets), port)).into(),
            Self::UnixPath(path) => Addr::UnixPath(path.into()),
            Self::UnixAbstract(name) => Addr::UnixAbstract(name.into()),
        }
    }
}
