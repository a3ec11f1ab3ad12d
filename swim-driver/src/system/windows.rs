//! Windows, where members use only IP sockets.

#[cfg(feature = "server")]
pub(crate) use server::*;

use std::io;

use rustix::io::Errno;
use rustix::net::{SendFlags, SocketAddrAny};
use socket2::{Domain, SockAddr, Socket, Type};
use swim_core::Addr;

/// Whether there are Unix sockets for datagrams. Windows has them only for streams.
pub(crate) const HAS_UNIX_SOCKETS: bool = false;

/// The value of Linux, so that the addresses of members there are valid here, too.
pub(crate) const UNIX_ADDR_ROOM: usize = 108;

/// Windows has no signals.
pub(crate) const NO_SIGNAL: SendFlags = SendFlags::empty();

/// The file of a Unix socket, which does not exist on Windows.
#[derive(Debug)]
pub(crate) enum SocketFile {}

impl SocketFile {
    pub(crate) fn bind(_: &Socket, _: &[u8], _: Option<u32>) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Opens a non-blocking socket.
pub(crate) fn socket(domain: Domain, kind: Type) -> io::Result<Socket> {
    if domain == Domain::UNIX {
        return Err(io::ErrorKind::Unsupported.into());
    }
    let socket = Socket::new(domain, kind, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Does nothing: a port is free as soon as its connections have ended. The option that Unix needs would let two
/// listeners use one port.
pub(crate) fn reuse_port(_: &Socket) -> io::Result<()> {
    Ok(())
}

/// Does nothing: Windows detects which packets a path drops.
pub(crate) fn limit_segments(_: &Socket, _: u16) {}

/// Does nothing: there is no fork, so closing a socket ends its connection.
pub(crate) fn disconnect(_: &Socket) {}

/// Returns whether binding to another port may succeed. Windows reserves some ports for itself and for exclusive use.
pub(crate) fn is_taken(error: io::ErrorKind) -> bool {
    matches!(error, io::ErrorKind::AddrInUse | io::ErrorKind::PermissionDenied)
}

/// Windows has no limit on the sockets of a process.
#[cfg(feature = "talk")]
pub(crate) fn descriptors_max() -> usize {
    usize::MAX
}

pub(crate) fn path_addr(_: &[u8]) -> io::Result<SockAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn abstract_addr(_: &[u8]) -> io::Result<SockAddr> {
    Err(io::ErrorKind::Unsupported.into())
}

pub(crate) fn from_unix(_: SocketAddrAny) -> Option<Addr> {
    None
}

/// Returns whether a call to connect, which returned this error, continues in the background.
pub(crate) fn is_connecting(error: Errno) -> bool {
    error == Errno::WOULDBLOCK
}

/// Returns whether a socket with this error will never receive again. `CONNRESET` is not such an error: an earlier
/// datagram was sent to a closed port.
pub(crate) fn is_broken(error: Errno) -> bool {
    matches!(error, Errno::BADF | Errno::NOTSOCK | Errno::INVAL | Errno::NOTCONN | Errno::OPNOTSUPP)
}

/// Returns whether accepting again would fail for the same reason.
pub(crate) fn is_out_of_resources(error: Errno) -> bool {
    matches!(error, Errno::MFILE | Errno::NOBUFS)
}

#[cfg(feature = "server")]
mod server {
    use rustix::io::Errno;
    use rustix::net::SocketAddrAny;
    use socket2::Socket;
    use swim_core::Addr;

    /// Returns whether the error means that no process listens at the destination. Wine returns the error of Unix.
    pub(crate) fn is_refusal(error: Errno) -> bool {
        matches!(error, Errno::CONNRESET | Errno::CONNREFUSED)
    }

    /// Returns whether the socket with this address was closed, which can be determined only for Unix sockets.
    pub(crate) fn is_closed(_: &Addr) -> bool {
        false
    }

    pub(crate) fn enable_credentials(_: &Socket) -> Result<(), Errno> {
        Err(Errno::OPNOTSUPP)
    }

    pub(crate) fn path_name(_: &[u8]) -> Result<SocketAddrAny, Errno> {
        Err(Errno::OPNOTSUPP)
    }

    pub(crate) fn abstract_name(_: &[u8]) -> Result<SocketAddrAny, Errno> {
        Err(Errno::OPNOTSUPP)
    }

    pub(crate) fn any_name() -> Result<SocketAddrAny, Errno> {
        Err(Errno::OPNOTSUPP)
    }
}
