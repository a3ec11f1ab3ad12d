//! The two sockets of a member, and the addresses that the operating system uses for them.

use std::io;
use std::net::{SocketAddr, SocketAddrV6};
use std::sync::Arc;

use rustix::net::SocketAddrAny;
use socket2::{Domain, SockAddr, Socket, Type};
use swim_core::Addr;

#[cfg(feature = "server")]
use crate::limits::OptionsError;
use crate::system::{self, SocketFile, UNIX_ADDR_ROOM};

/// Number of attempts to bind to any free port. The port that the system chooses for UDP may be in use for TCP.
const BIND_ATTEMPTS: usize = 16;
/// Length of the datagram socket's receive buffer, in bytes. A flood fills the default one in two milliseconds, and a
/// thread may have to wait longer for a processor. Many systems limit it to less than this.
const RECEIVE_BUFFER: usize = 4 << 20;
/// Length of a datagram that fits into the minimum MTU of IPv6, in bytes.
const MIN_DATAGRAM: u16 = 1_232;
/// Maximum number of connections that wait to be accepted.
const BACKLOG: i32 = 128;

/// A datagram socket and a listener for streams with the same address: UDP and TCP on one port, or two Unix sockets,
/// where the listener's name has the suffix `.stream`.
#[derive(Debug)]
pub struct Sockets {
    // Dropped first, so that the files are removed while the sockets are open, and no other process takes them over.
    _files: [Option<SocketFile>; 2],
    pub(crate) datagrams: Arc<Socket>,
    pub(crate) listener: Arc<Socket>,
    local_addr: Addr,
    mode: Option<u32>,
}

/// The sockets cannot be bound.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum BindError {
    /// The name of a Unix socket is too long.
    #[error("{addr} is too long: the name of a Unix socket has at most {max} bytes")]
    TooLong {
        /// The requested address.
        addr: Addr,
        /// Maximum length in bytes: [`UNIX_NAME_MAX`].
        max: usize,
    },
    /// A file exists at the path of a Unix socket, and is not a socket.
    #[error("{addr} exists and is not a socket")]
    NotASocket {
        /// The requested address.
        addr: Addr,
    },
    /// An option of a server is out of range.
    #[cfg(feature = "server")]
    #[error(transparent)]
    Options(OptionsError),
    /// The datagram socket, UDP or Unix, cannot be bound.
    #[error("cannot bind a {} socket to {addr}", if .addr.as_ip().is_some() { "UDP" } else { "datagram" })]
    Datagrams {
        /// The requested address.
        addr: Addr,
        /// Error of the operating system.
        #[source]
        error: io::Error,
    },
    /// The listener, TCP or Unix, cannot be bound.
    #[error(
        "cannot listen for {}connections on {addr}{}",
        if .addr.as_ip().is_some() { "TCP " } else { "" },
        if .addr.as_ip().is_some() { "" } else { ".stream" }
    )]
    Streams {
        /// The requested address, or the last one that was tried if the port was 0.
        addr: Addr,
        /// Error of the operating system.
        #[source]
        error: io::Error,
    },
}

impl Sockets {
    /// Binds both sockets.
    ///
    /// With port 0, the system chooses a port that is free for both. A port that a killed process has just used is
    /// free. The unspecified IPv6 address includes all addresses of both families.
    ///
    /// The path of a Unix socket should be absolute, because the other members receive it unchanged. A file that a dead
    /// process left there is replaced. The file is removed when the sockets are dropped.
    ///
    /// # Errors
    ///
    /// [`BindError`] if a socket cannot be bound, for example because the address is in use.
    pub fn bind(addr: impl Into<Addr>) -> Result<Self, BindError> {
        BindParams { addr: addr.into(), mode: None }.bind()
    }

    /// Like [`bind`](Self::bind), but sets the permissions of the files of Unix sockets, whatever the umask. With
    /// `0o600`, only processes of the same user can send. Other addresses have no file, and ignore `mode`.
    ///
    /// # Errors
    ///
    /// See [`bind`](Self::bind).
    pub fn bind_with_mode(addr: impl Into<Addr>, mode: u32) -> Result<Self, BindError> {
        BindParams { addr: addr.into(), mode: Some(mode) }.bind()
    }

    /// Returns the address of both sockets. Its port is never 0.
    #[must_use]
    pub fn local_addr(&self) -> &Addr {
        &self.local_addr
    }

    /// See [`system::limit_segments`].
    pub(crate) fn limit_segments(&self, datagram_limit: u16) {
        if self.local_addr.as_ip().is_some() {
            system::limit_segments(&self.listener, datagram_limit);
        }
    }

    /// Returns the parameters to bind the same sockets again.
    pub(crate) fn bind_params(&self) -> BindParams {
        BindParams { addr: self.local_addr.clone(), mode: self.mode }
    }
}

#[derive(Debug)]
pub(crate) struct BindParams {
    pub(crate) addr: Addr,
    /// Permissions of the files of Unix sockets.
    pub(crate) mode: Option<u32>,
}

impl BindParams {
    pub(crate) fn bind(&self) -> Result<Sockets, BindError> {
        let any_port = self.addr.as_ip().is_some_and(|ip| ip.port() == 0);
        let mut attempts_left = if any_port { BIND_ATTEMPTS } else { 1 };
        loop {
            attempts_left -= 1;
            match self.bind_once() {
                Err(BindError::Streams { error, .. })
                    if attempts_left > 0 && system::is_taken(error.kind()) => {}
                bound => return bound,
            }
        }
    }

    fn bind_once(&self) -> Result<Sockets, BindError> {
        let Self { addr, mode } = self;
        listener_of(addr).map_err(|_| BindError::TooLong { addr: addr.clone(), max: UNIX_NAME_MAX })?;
        let (datagrams, file, local_addr) = bind_datagrams(addr, *mode)?;
        // If the system refuses, the default size remains.
        let _ = datagrams.set_recv_buffer_size(RECEIVE_BUFFER);
        let (listener, listener_file) = listener_of(&local_addr)
            .and_then(|addr| open(&addr, Type::STREAM, *mode))
            .and_then(|(listener, file)| listener.listen(BACKLOG).map(|()| (listener, file)))
            .map_err(|error| {
                let addr = local_addr.clone();
                match error.kind() {
                    io::ErrorKind::AlreadyExists => BindError::NotASocket { addr },
                    _ => BindError::Streams { addr, error },
                }
            })?;
        Ok(Sockets {
            _files: [file, listener_file],
            datagrams: Arc::new(datagrams),
            listener: Arc::new(listener),
            local_addr,
            mode: *mode,
        })
    }
}

/// Binds a datagram socket. Returns it with its file and its address, which has the port that the system chose.
pub(crate) fn bind_datagrams(
    addr: &Addr,
    mode: Option<u32>,
) -> Result<(Socket, Option<SocketFile>, Addr), BindError> {
    let bind = || {
        let (socket, file) = open(addr, Type::DGRAM, mode)?;
        let local_addr = match addr {
            Addr::Ip(_) => {
                let ip = socket.local_addr()?.as_socket();
                ip.map(Addr::from).ok_or(io::ErrorKind::AddrNotAvailable)?
            }
            _ => addr.clone(),
        };
        Ok((socket, file, local_addr))
    };
    bind().map_err(|error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => BindError::NotASocket { addr: addr.clone() },
        _ => BindError::Datagrams { addr: addr.clone(), error },
    })
}

/// Opens and binds a socket.
pub(crate) fn open(addr: &Addr, kind: Type, mode: Option<u32>) -> io::Result<(Socket, Option<SocketFile>)> {
    let domain = domain(addr);
    let socket = system::socket(domain, kind)?;
    if domain == Domain::IPV6 {
        // Some systems cannot use both families with one socket. IPv6 alone is better than nothing.
        let _ = socket.set_only_v6(false);
    }
    if domain != Domain::UNIX && kind == Type::STREAM {
        system::reuse_port(&socket)?;
        // Peers can connect before the machine runs and sets its own limit.
        system::limit_segments(&socket, MIN_DATAGRAM);
    }
    let file = match addr {
        Addr::UnixPath(path) => Some(SocketFile::bind(&socket, path, mode)?),
        _ => {
            socket.bind(&to_system(addr, domain)?)?;
            None
        }
    };
    Ok((socket, file))
}

impl BindError {
    /// Returns the kind of the error. After `AddrInUse`, for example, another port may work.
    #[must_use]
    pub fn kind(&self) -> io::ErrorKind {
        match self {
            Self::TooLong { .. } => io::ErrorKind::InvalidFilename,
            Self::NotASocket { .. } => io::ErrorKind::AlreadyExists,
            #[cfg(feature = "server")]
            Self::Options(_) => io::ErrorKind::InvalidInput,
            Self::Datagrams { error, .. } | Self::Streams { error, .. } => error.kind(),
        }
    }
}

/// Suffix of the listener's name. A Unix datagram socket and its listener cannot share a name in the file system.
const LISTENER_SUFFIX: &[u8] = b".stream";
/// Maximum length of the name of a member's Unix socket, in bytes: 100 on Linux, 96 on macOS.
pub const UNIX_NAME_MAX: usize = UNIX_ADDR_ROOM - 1 - LISTENER_SUFFIX.len();

/// Returns the address of the listener that belongs to a datagram socket. Fails if its name is too long.
pub(crate) fn listener_of(addr: &Addr) -> io::Result<Addr> {
    let with_suffix = |name: &[u8]| [name, LISTENER_SUFFIX].concat();
    let listener = match addr {
        Addr::Ip(_) => return Ok(addr.clone()),
        // `Addr` has the limit of Linux, which is higher than that of macOS.
        Addr::UnixPath(path) if path.len() > UNIX_NAME_MAX => {
            return Err(io::ErrorKind::InvalidFilename.into());
        }
        Addr::UnixPath(path) => Addr::unix_path(&with_suffix(path)),
        Addr::UnixAbstract(name) => Addr::unix_abstract(&with_suffix(name)),
        _ => return Err(io::ErrorKind::Unsupported.into()),
    };
    listener.map_err(|_| io::ErrorKind::InvalidFilename.into())
}

pub(crate) fn domain(addr: &Addr) -> Domain {
    addr.as_ip().map_or(Domain::UNIX, Domain::for_address)
}

/// Converts an address for a socket of this domain. An IPv6 socket needs IPv4 addresses in their mapped form.
pub(crate) fn to_system(addr: &Addr, domain: Domain) -> io::Result<SockAddr> {
    match addr {
        Addr::Ip(SocketAddr::V4(v4)) if domain == Domain::IPV6 => {
            Ok(SocketAddrV6::new(v4.ip().to_ipv6_mapped(), v4.port(), 0, 0).into())
        }
        Addr::Ip(ip) => Ok((*ip).into()),
        Addr::UnixPath(path) => system::path_addr(path),
        Addr::UnixAbstract(name) => system::abstract_addr(name),
        _ => Err(io::ErrorKind::Unsupported.into()),
    }
}

/// Returns `None` for a Unix socket without a name.
pub(crate) fn from_system(addr: SocketAddrAny) -> Option<Addr> {
    match SocketAddr::try_from(addr.clone()) {
        Ok(ip) => Some(ip.into()),
        Err(_) => system::from_unix(addr),
    }
}

/// Adds a scope id to a link-local address without one: that of `own`, or else the result of `other_scope`. Members do not
/// send scope ids, which differ between hosts.
pub(crate) fn with_own_scope(own: &Addr, addr: &Addr, other_scope: impl FnOnce() -> u32) -> Addr {
    match (own, addr) {
        (Addr::Ip(SocketAddr::V6(own)), Addr::Ip(SocketAddr::V6(v6)))
            if v6.ip().is_unicast_link_local() && v6.scope_id() == 0 =>
        {
            let scope = if own.scope_id() == 0 { other_scope() } else { own.scope_id() };
            Addr::Ip(SocketAddrV6::new(*v6.ip(), v6.port(), 0, scope).into())
        }
        _ => addr.clone(),
    }
}

/// Returns whether a socket that is bound to `own` can send to the address family of `to`. Only a socket bound to all
/// IPv6 addresses can send to both families.
#[must_use]
pub fn can_reach(own: &Addr, to: &Addr) -> bool {
    match (own, to) {
        (Addr::Ip(own), Addr::Ip(to)) => {
            let has_both = own.is_ipv6() && own.ip().is_unspecified();
            has_both || own.ip().to_canonical().is_ipv4() == to.ip().to_canonical().is_ipv4()
        }
        (Addr::Ip(_), _) | (_, Addr::Ip(_)) => false,
        _ => true,
    }
}

/// Returns the warning about a member that cannot send to the address family of another one.
pub(crate) fn family_warning(own: &Addr, to: &Addr) -> String {
    let is_ipv4 = own.as_ip().is_some_and(|own| own.ip().to_canonical().is_ipv4());
    let (family, port) = (if is_ipv4 { "IPv4" } else { "IPv6" }, own.as_ip().map_or(0, |own| own.port()));
    format!(
        "cannot send to {to}: this member listens on {family} only, at {own}; bind it to [::]:{port} for both families"
    )
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn ip(text: &str) -> Addr {
        text.parse::<SocketAddr>().expect(text).into()
    }

    #[test]
    fn the_receive_buffer_is_larger_than_the_default() -> io::Result<()> {
        let default = Socket::new(Domain::IPV4, Type::DGRAM, None)?.recv_buffer_size()?;
        let sockets = Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).map_err(io::Error::other)?;
        assert!(sockets.datagrams.recv_buffer_size()? > default);
        Ok(())
    }

    #[test]
    fn only_a_link_local_address_without_a_scope_gets_the_own_one() {
        let own = ip("[fe80::1%7]:1");
        assert_eq!(with_own_scope(&own, &ip("[fe80::2]:2"), || 9), ip("[fe80::2%7]:2"));
        assert_eq!(with_own_scope(&ip("[::]:1"), &ip("[fe80::2]:2"), || 9), ip("[fe80::2%9]:2"));
        for other in ["[fe80::2%8]:2", "[2001:db8::2]:2", "192.0.2.2:2"] {
            assert_eq!(with_own_scope(&own, &ip(other), || 9), ip(other));
        }
        assert_eq!(with_own_scope(&ip("192.0.2.1:1"), &ip("[fe80::2]:2"), || 9), ip("[fe80::2]:2"));
    }

    #[test]
    fn only_a_socket_for_all_addresses_reaches_both_families() {
        let to = [ip("192.0.2.2:2"), ip("[2001:db8::2]:2"), Addr::unix_path(b"/run/swim").unwrap()];
        for (own, reached) in [
            ("0.0.0.0:1", [true, false, false]),
            ("192.0.2.1:1", [true, false, false]),
            ("[2001:db8::1]:1", [false, true, false]),
            ("[::]:1", [true, true, false]),
        ] {
            assert_eq!(to.each_ref().map(|to| can_reach(&ip(own), to)), reached, "{own}");
        }
    }

    #[test]
    fn the_longest_name_of_a_socket_leaves_room_for_the_suffix_of_its_listener() {
        let addr = Addr::unix_path(&[b'a'; UNIX_NAME_MAX]).unwrap();
        assert!(listener_of(&addr).unwrap().to_string().ends_with("aaa.stream"));
        assert!(listener_of(&Addr::unix_path(&[b'a'; UNIX_NAME_MAX + 1]).unwrap()).is_err());
        let ip = Addr::from(SocketAddr::from(([127, 0, 0, 1], 7)));
        assert_eq!(listener_of(&ip).unwrap(), ip);
    }
}
