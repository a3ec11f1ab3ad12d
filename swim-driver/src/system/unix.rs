//! Linux, macOS and the BSDs. Some features exist only on Linux.

#[cfg(feature = "server")]
pub(crate) use server::*;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::net::Shutdown;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::io::Errno;
use rustix::net::{SendFlags, SocketAddrAny, SocketAddrUnix};
use socket2::{Domain, SockAddr, Socket, Type};
use swim_core::Addr;

use crate::process::Process;

/// Whether there are Unix sockets for datagrams.
pub(crate) const HAS_UNIX_SOCKETS: bool = true;

/// Maximum length of the name of a Unix socket, including a NUL, in bytes.
pub(crate) const UNIX_ADDR_ROOM: usize = if cfg!(target_os = "linux") { 108 } else { 104 };

/// Prevents a SIGPIPE when the peer has closed a stream. On other systems, socket2 sets an option of the socket
/// instead.
#[cfg(target_os = "linux")]
pub(crate) const NO_SIGNAL: SendFlags = SendFlags::NOSIGNAL;
#[cfg(not(target_os = "linux"))]
pub(crate) const NO_SIGNAL: SendFlags = SendFlags::empty();

/// Opens a non-blocking socket.
pub(crate) fn socket(domain: Domain, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(domain, kind, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Lets a listener use a port whose connections have just ended.
pub(crate) fn reuse_port(listener: &Socket) -> io::Result<()> {
    listener.set_reuse_address(true)
}

/// Limits the packets of later TCP connections to the length of those for a datagram with `datagram_limit` bytes. macOS
/// does not support that.
pub(crate) fn limit_segments(socket: &Socket, datagram_limit: u16) {
    /// Difference between the headers of TCP, 20 bytes, and UDP, 8 bytes.
    const LONGER_HEADER: u32 = 12;
    let _ = socket.set_tcp_mss(u32::from(datagram_limit).saturating_sub(LONGER_HEADER));
}

/// Ends a connection now. Closing the socket does not, while a forked process has a copy of it. Only Linux can reset a
/// TCP connection in this way, and the FIN of a shutdown would tell the peer that the stream is complete.
pub(crate) fn disconnect(socket: &Socket) {
    if socket.local_addr().is_ok_and(|addr| addr.is_unix()) {
        let _ended = socket.shutdown(Shutdown::Both);
    } else {
        #[cfg(target_os = "linux")]
        let _ended = rustix::net::connect_unspec(socket);
    }
}

/// Returns whether binding to another port may succeed.
pub(crate) fn is_taken(error: io::ErrorKind) -> bool {
    error == io::ErrorKind::AddrInUse
}

/// Returns the number of file descriptors that this process may have open.
#[cfg(feature = "talk")]
pub(crate) fn descriptors_max() -> usize {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    limit.and_then(|limit| limit.try_into().ok()).unwrap_or(usize::MAX)
}

pub(crate) fn path_addr(path: &[u8]) -> io::Result<SockAddr> {
    SockAddr::unix(to_path(path))
}

pub(crate) fn abstract_addr(name: &[u8]) -> io::Result<SockAddr> {
    if cfg!(not(target_os = "linux")) {
        // Other systems would treat the name as an empty path.
        return Err(io::ErrorKind::Unsupported.into());
    }
    SockAddr::unix(to_path(&[&[0], name].concat()))
}

/// Returns the address of a Unix socket, or `None` if it has no name.
pub(crate) fn from_unix(addr: SocketAddrAny) -> Option<Addr> {
    let unix = SocketAddrUnix::try_from(addr).ok()?;
    #[cfg(target_os = "linux")]
    if let Some(name) = unix.abstract_name() {
        return Addr::unix_abstract(name).ok();
    }
    Addr::unix_path(unix.path()?.to_bytes()).ok()
}

fn to_path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Returns whether a call to connect, which returned this error, continues in the background.
pub(crate) fn is_connecting(error: Errno) -> bool {
    error == Errno::INPROGRESS
}

/// Returns whether a socket with this error will never receive again. On some systems, that happens when the network
/// interfaces change.
pub(crate) fn is_broken(error: Errno) -> bool {
    matches!(
        error,
        Errno::BADF
            | Errno::NOTSOCK
            | Errno::INVAL
            | Errno::NOTCONN
            | Errno::OPNOTSUPP
            | Errno::PIPE
            | Errno::NODEV
    )
}

/// Returns whether accepting again would fail for the same reason.
pub(crate) fn is_out_of_resources(error: Errno) -> bool {
    matches!(error, Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM)
}

/// The file of a Unix socket. Dropping it removes the file, unless another process has replaced it,
/// or this one is a forked process.
#[derive(Debug)]
pub(crate) struct SocketFile {
    path: PathBuf,
    inode: Inode,
    process: Process,
}

/// Device and number of an inode.
type Inode = (u64, u64);

impl SocketFile {
    /// Binds `socket` to `path`. Replaces the file of a process that was killed.
    pub(crate) fn bind(socket: &Socket, path: &[u8], mode: Option<u32>) -> io::Result<Self> {
        let path = to_path(path);
        let addr = SockAddr::unix(path)?;
        // On Linux, the file inherits the mode of the socket, so it is never more accessible than `mode` allows. On
        // other systems it has the permissions of the umask until the mode is set below.
        #[cfg(target_os = "linux")]
        if let Some(mode) = mode {
            let _ = rustix::fs::fchmod(socket, rustix::fs::Mode::from_bits_truncate(mode));
        }
        match socket.bind(&addr) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => replace_stale(socket, path, &addr)?,
            bound => bound?,
        }
        let file = Self { path: path.into(), inode: inode(path)?, process: Process::default() };
        if let Some(mode) = mode {
            fs::set_permissions(path, fs::Permissions::from_mode(mode))?;
        }
        Ok(file)
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        if !self.process.is_forked() && inode(&self.path).is_ok_and(|inode| inode == self.inode) {
            // Another process may have removed the file since then.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn inode(path: &Path) -> io::Result<Inode> {
    fs::symlink_metadata(path).map(|file| (file.dev(), file.ino()))
}

/// Removes the file of a socket on which no process listens, and binds in its place.
fn replace_stale(socket: &Socket, path: &Path, addr: &SockAddr) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let folder = File::open(folder)?;
    // Without the lock, two processes that do this at once could remove each other's new file.
    folder.lock()?;
    match fs::symlink_metadata(path) {
        Ok(file) if !file.file_type().is_socket() => return Err(io::ErrorKind::AlreadyExists.into()),
        Ok(_) => {
            // Any other result comes from a process that listens.
            let connected = self::socket(Domain::UNIX, socket.r#type()?)?.connect(addr);
            if !connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            fs::remove_file(path)?;
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    socket.bind(addr)
}

#[cfg(feature = "server")]
mod server {
    use std::io;

    use rustix::io::Errno;
    use rustix::net::{SocketAddrAny, SocketAddrUnix};
    use socket2::{Domain, Type};
    use swim_core::Addr;

    use super::{abstract_addr, path_addr, socket, to_path};

    /// Returns whether the error means that no process listens at the destination.
    pub(crate) fn is_refusal(error: Errno) -> bool {
        error == Errno::CONNREFUSED
    }

    pub(crate) fn path_name(path: &[u8]) -> Result<SocketAddrAny, Errno> {
        Ok(SocketAddrUnix::new(to_path(path))?.into())
    }

    /// Returns whether the Unix datagram socket with this address was closed, with or without its file. Sends nothing.
    /// Returns `false` if that cannot be determined.
    pub(crate) fn is_closed(addr: &Addr) -> bool {
        let addr = match addr {
            Addr::UnixPath(path) => path_addr(path),
            Addr::UnixAbstract(name) => abstract_addr(name),
            _ => return false,
        };
        let connected = addr.and_then(|addr| socket(Domain::UNIX, Type::DGRAM)?.connect(&addr));
        connected.is_err_and(|error| {
            matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound)
        })
    }

    pub(crate) use super::ancillary::*;
}

#[cfg(all(feature = "server", target_os = "linux"))]
mod ancillary {
    use std::os::fd::OwnedFd;

    use rustix::io::Errno;
    use rustix::net::{
        RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SendAncillaryMessage, SocketAddrAny,
        SocketAddrUnix, UCred, sockopt,
    };
    use rustix::process::{Gid, Pid, Uid};
    use socket2::Socket;

    use crate::system::Credentials;

    /// Length of a control message with credentials, in bytes.
    pub(crate) const CREDENTIALS_ROOM: usize = rustix::cmsg_space!(ScmCredentials(1));

    /// Prevents that programs started by this process inherit the received descriptors.
    pub(crate) const RECEIVE: RecvFlags = RecvFlags::CMSG_CLOEXEC;

    pub(crate) fn do_not_inherit(_: &OwnedFd) {}

    /// Makes the system add the sender's credentials to each datagram.
    pub(crate) fn enable_credentials(socket: &Socket) -> Result<(), Errno> {
        sockopt::set_socket_passcred(socket, true)
    }

    pub(crate) fn credentials_of(message: &RecvAncillaryMessage<'_>) -> Option<Credentials> {
        let RecvAncillaryMessage::ScmCredentials(UCred { pid, uid, gid }) = message else { return None };
        Some(Credentials { pid: pid.as_raw_pid(), uid: uid.as_raw(), gid: gid.as_raw() })
    }

    pub(crate) fn add_credentials(
        control: &mut SendAncillaryBuffer<'_, '_, '_>,
        credentials: Credentials,
    ) -> Result<(), Errno> {
        control.push(SendAncillaryMessage::ScmCredentials(UCred {
            pid: Pid::from_raw(credentials.pid).ok_or(Errno::INVAL)?,
            uid: Uid::from_raw(credentials.uid),
            gid: Gid::from_raw(credentials.gid),
        }));
        Ok(())
    }

    pub(crate) fn abstract_name(name: &[u8]) -> Result<SocketAddrAny, Errno> {
        Ok(SocketAddrUnix::new_abstract_name(name)?.into())
    }

    /// Returns an address that makes the system choose one.
    pub(crate) fn any_name() -> Result<SocketAddrAny, Errno> {
        Ok(SocketAddrUnix::new_unnamed().into())
    }
}

/// Returns "not supported" for what only Linux has.
#[cfg(all(feature = "server", not(target_os = "linux")))]
mod ancillary {
    use std::os::fd::OwnedFd;

    use rustix::io::Errno;
    use rustix::net::{RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer, SocketAddrAny};
    use socket2::Socket;

    use crate::system::Credentials;

    pub(crate) const CREDENTIALS_ROOM: usize = 0;
    pub(crate) const RECEIVE: RecvFlags = RecvFlags::empty();

    /// A program started between the arrival of the descriptor and this call still inherits it.
    pub(crate) fn do_not_inherit(descriptor: &OwnedFd) {
        let _ = rustix::io::fcntl_setfd(descriptor, rustix::io::FdFlags::CLOEXEC);
    }

    pub(crate) fn enable_credentials(_: &Socket) -> Result<(), Errno> {
        Err(Errno::OPNOTSUPP)
    }

    pub(crate) fn credentials_of(_: &RecvAncillaryMessage<'_>) -> Option<Credentials> {
        None
    }

    pub(crate) fn add_credentials(
        _: &mut SendAncillaryBuffer<'_, '_, '_>,
        _: Credentials,
    ) -> Result<(), Errno> {
        Err(Errno::OPNOTSUPP)
    }

    pub(crate) fn abstract_name(_: &[u8]) -> Result<SocketAddrAny, Errno> {
        Err(Errno::OPNOTSUPP)
    }

    pub(crate) fn any_name() -> Result<SocketAddrAny, Errno> {
        Err(Errno::OPNOTSUPP)
    }
}
