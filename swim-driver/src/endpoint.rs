//! Endpoints of members as users write them.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::str::FromStr;

use swim_core::Addr;

use crate::Error;
use crate::sockets::UNIX_NAME_MAX;
use crate::system;

/// The default port.
pub(crate) const PORT: u16 = 7946;

/// The endpoint of a member: `10.0.0.1:7946`, `[::1]:7946`, `db-1:7946`, `unix:/run/swim.sock`, or `unix:@swim` for a
/// Unix socket without a file. It prints in the same form.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Endpoint {
    /// A host and a port.
    Host(HostPort),
    /// A Unix socket.
    Unix(Addr),
}

/// A host and a port. A name is resolved only when it is used.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct HostPort {
    /// Name or IP address, without brackets.
    pub name: String,
    /// Port. 0 is any free port.
    pub port: u16,
}

/// The text is not the endpoint of a member, or not one that can be used here.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidEndpoint {
    /// It is neither a host with a port nor a Unix socket.
    #[error(
        "write HOST:PORT, such as 10.0.0.2:7946{}",
        if system::HAS_UNIX_SOCKETS { ", or unix:/PATH" } else { "; members cannot use Unix sockets on this system" }
    )]
    Form,
    /// It can be an IPv6 address with or without a port.
    #[error("write an IPv6 address in brackets, such as [::1]:7946")]
    Brackets,
    /// It consists of numbers that resolvers read as another IPv4 address than people do, such as `010.1.2.3` or `10.1`.
    #[error("write an IPv4 address as four decimal numbers without leading zeros")]
    Numbers,
    /// The port is larger than 65535.
    #[error("a port is at most 65535")]
    Port,
    /// It is a host name, but an address is required.
    #[error("use an IP address instead of a host name")]
    HostName,
    /// It has no host or no port, so no other member can send to it.
    #[error("write the host and the port on which the other member listens")]
    Unreachable,
    /// It is the address of a group of hosts.
    #[error("this is a multicast or broadcast address; use the address of one node")]
    Multicast,
    /// The name of the Unix socket is longer than [`UNIX_NAME_MAX`].
    #[error("the name of a Unix socket has at most {UNIX_NAME_MAX} bytes, this one has {0}")]
    UnixNameTooLong(usize),
    /// The path of the Unix socket is relative.
    #[error("write an absolute path: other members use it, too")]
    RelativePath,
    /// The path of the Unix socket is that of a directory.
    #[error("this is a directory; write the path of a socket in it")]
    Directory,
    /// The member listens on all addresses of this host, and other members can reach several of them. No longer
    /// returned: the member starts with one, and takes another if that fails.
    #[error(
        "this host has several addresses; choose one with bind or advertise:{}",
        .0.iter().map(|ip| format!(" {ip}")).collect::<String>()
    )]
    OwnAddress(Vec<IpAddr>),
    /// It is an invalid range, or an interface or a range that selects no address of this host. The text lists them.
    #[error("{0}")]
    Selection(String),
}

impl Endpoint {
    /// Parses an endpoint. Without a `default_port`, the port is required.
    ///
    /// # Errors
    ///
    /// [`InvalidEndpoint`] if the text is neither a host with a port nor a Unix socket.
    pub fn parse(text: &str, default_port: Option<u16>) -> Result<Self, InvalidEndpoint> {
        let text = text.trim();
        let Some(name) = text.strip_prefix("unix:").filter(|_| system::HAS_UNIX_SOCKETS) else {
            return HostPort::parse(text, default_port).map(Self::Host);
        };
        let (name, addr) = match name.strip_prefix('@') {
            Some(name) => (name, Addr::unix_abstract(name.as_bytes())),
            None => (name, Addr::unix_path(name.as_bytes())),
        };
        addr.map(Self::Unix).map_err(|_| match name.len() {
            len if len > UNIX_NAME_MAX => InvalidEndpoint::UnixNameTooLong(len),
            _ => InvalidEndpoint::Form,
        })
    }

    /// Checks that a member can listen at the endpoint, and that others can use it unchanged.
    ///
    /// # Errors
    ///
    /// [`InvalidEndpoint`] for a multicast address, and for the path of a Unix socket that is too long, relative, or a
    /// directory.
    pub fn check(&self) -> Result<(), InvalidEndpoint> {
        match self {
            Self::Host(_) => match self.ip() {
                Some(IpAddr::V4(ip)) if ip.is_multicast() || ip.is_broadcast() => {
                    Err(InvalidEndpoint::Multicast)
                }
                Some(IpAddr::V6(ip)) if ip.is_multicast() => Err(InvalidEndpoint::Multicast),
                _ => Ok(()),
            },
            Self::Unix(Addr::UnixPath(name) | Addr::UnixAbstract(name)) if name.len() > UNIX_NAME_MAX => {
                Err(InvalidEndpoint::UnixNameTooLong(name.len()))
            }
            Self::Unix(Addr::UnixPath(path)) => {
                let path = String::from_utf8_lossy(path);
                if !path.starts_with('/') {
                    Err(InvalidEndpoint::RelativePath)
                } else if Path::new(&*path).is_dir() {
                    Err(InvalidEndpoint::Directory)
                } else {
                    Ok(())
                }
            }
            Self::Unix(_) => Ok(()),
        }
    }

    /// Checks that other members can send to the endpoint.
    ///
    /// # Errors
    ///
    /// [`InvalidEndpoint`] if the endpoint has port 0 or an unspecified address.
    pub fn check_remote(&self) -> Result<(), InvalidEndpoint> {
        match self {
            Self::Host(host) if host.port == 0 || self.ip().is_some_and(|ip| ip.is_unspecified()) => {
                Err(InvalidEndpoint::Unreachable)
            }
            Self::Host(_) | Self::Unix(_) => Ok(()),
        }
    }

    /// Returns the address, unless a host name has to be resolved.
    #[must_use]
    pub fn addr(&self) -> Option<Addr> {
        match self {
            Self::Host(host) => host.addr().map(Addr::from),
            Self::Unix(addr) => Some(addr.clone()),
        }
    }

    /// Returns the IP address, unless a host name has to be resolved. `None` for a Unix socket.
    #[must_use]
    pub fn ip(&self) -> Option<IpAddr> {
        self.addr()?.as_ip().map(|addr| addr.ip())
    }
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    /// Parses an endpoint with a port.
    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        Self::parse(text, None)
    }
}

impl HostPort {
    /// Parses a host. Without a `default_port`, the port is required. An address of either family may be in brackets.
    ///
    /// # Errors
    ///
    /// [`InvalidEndpoint`] if the text is not a host with a port.
    pub fn parse(text: &str, default_port: Option<u16>) -> Result<Self, InvalidEndpoint> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if is_ipv6(text) && is_ipv6(host) && is_number(port) => {
                return Err(InvalidEndpoint::Brackets);
            }
            Some((host, port)) if !is_ipv6(text) && !text.ends_with(']') => {
                let error = if is_number(port) { InvalidEndpoint::Port } else { InvalidEndpoint::Form };
                (host, port.parse().map_err(|_| error)?)
            }
            // A number alone could be an address, but is probably meant as a port.
            _ if text.bytes().all(|byte| byte.is_ascii_digit()) => return Err(InvalidEndpoint::Form),
            _ => (text, default_port.ok_or(InvalidEndpoint::Form)?),
        };
        let in_brackets = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let name = in_brackets.unwrap_or(host);
        if let Some(ip) = parse_ipv4(name)? {
            return Ok(Self { name: ip.to_string(), port });
        }
        let is_address = is_ipv6(name);
        let is_invalid = |c: char| c.is_whitespace() || "/,[]".contains(c) || c == ':' && !is_address;
        if name.is_empty() || name.contains(is_invalid) || in_brackets.is_some() && !is_address {
            return Err(InvalidEndpoint::Form);
        }
        Ok(Self { name: name.into(), port })
    }

    /// Returns the address, unless the name has to be resolved.
    #[must_use]
    pub fn addr(&self) -> Option<SocketAddr> {
        // The address of a socket can have a numeric scope; `IpAddr` cannot.
        self.to_string().parse().ok()
    }

    /// Resolves the name with the system's resolver, which can block for a long time.
    ///
    /// # Errors
    ///
    /// If the name cannot be resolved.
    pub fn resolve(&self) -> io::Result<impl Iterator<Item = SocketAddr> + use<>> {
        (self.name.as_str(), self.port).to_socket_addrs()
    }
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Also accepts a scope, as in `fe80::1%eth0`.
fn is_ipv6(text: &str) -> bool {
    let (ip, scope) = text.split_once('%').unwrap_or((text, ""));
    ip.parse::<Ipv6Addr>().is_ok() && !scope.contains(':')
}

/// Returns `None` for a name. Resolvers take any dotted numbers for an address, and read them as `inet_aton(3)` does.
fn parse_ipv4(name: &str) -> Result<Option<Ipv4Addr>, InvalidEndpoint> {
    let is_hexadecimal = |part: &str| {
        let digits = part.strip_prefix("0x").or(part.strip_prefix("0X"));
        digits.is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
    };
    if !name.split('.').all(|part| is_number(part) || is_hexadecimal(part)) {
        return Ok(None);
    }
    // A leading zero means octal, which equals decimal up to 7.
    let octet = |part: &str| part.parse::<u8>().ok().filter(|octet| *octet < 8 || !part.starts_with('0'));
    match name.split('.').map(octet).collect::<Vec<_>>()[..] {
        [Some(a), Some(b), Some(c), Some(d)] => Ok(Some(Ipv4Addr::new(a, b, c, d))),
        _ => Err(InvalidEndpoint::Numbers),
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Host(host) => host.fmt(f),
            Self::Unix(Addr::UnixAbstract(name)) => write!(f, "unix:@{}", String::from_utf8_lossy(name)),
            Self::Unix(Addr::UnixPath(path)) => write!(f, "unix:{}", String::from_utf8_lossy(path)),
            Self::Unix(addr) => addr.fmt(f),
        }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, port } = self;
        if name.contains(':') { write!(f, "[{name}]:{port}") } else { write!(f, "{name}:{port}") }
    }
}

/// An endpoint of this host, for `bind` and `advertise`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OwnEndpoint {
    /// This port on all addresses of the host.
    Port(u16),
    Addr(Addr),
}

impl OwnEndpoint {
    /// Parses an address, or a port alone, such as `7946` or `:7946`.
    pub(crate) fn parse(text: &str, default_port: u16) -> Result<Self, Error> {
        if let Some(port) = parse_port_alone(text) {
            return Ok(Self::Port(port));
        }
        let addr = parse_without_resolver(text, Some(default_port)).map(|endpoint| match endpoint {
            // The resolver replaces the name of the interface by its number, and asks no name server.
            Endpoint::Host(host) if host.addr().is_none() && is_ipv6(&host.name) => {
                host.resolve().ok()?.next().map(Addr::from)
            }
            endpoint => endpoint.addr(),
        });
        match addr.and_then(|addr| addr.ok_or(InvalidEndpoint::HostName)) {
            Ok(addr) => Ok(Self::Addr(addr)),
            Err(reason) => Err(reason.in_text(text)),
        }
    }

    /// Returns whether a socket that is bound to `other` may keep this from being bound.
    pub(crate) fn may_conflict_with(&self, other: &Addr) -> bool {
        let port_of = |addr: &Addr| addr.as_ip().map(|addr| addr.port());
        match self {
            Self::Port(port) => port_of(other) == Some(*port),
            Self::Addr(Addr::Ip(own)) => port_of(other) == Some(own.port()),
            Self::Addr(own) => own == other,
        }
    }
}

/// Parses the endpoint of another member, for `join`.
pub(crate) fn parse_member(text: &str) -> Result<Endpoint, Error> {
    let endpoint = match parse_port_alone(text) {
        Some(_) => Err(InvalidEndpoint::Unreachable),
        None => parse_without_resolver(text, Some(PORT)),
    };
    let endpoint = endpoint.and_then(|endpoint| endpoint.check_remote().map(|()| endpoint));
    endpoint.map_err(|reason| reason.in_text(text))
}

fn parse_port_alone(text: &str) -> Option<u16> {
    let text = text.trim();
    text.strip_prefix(':').unwrap_or(text).parse().ok()
}

/// Replaces `localhost` by its IPv4 address. Resolvers return the addresses of both families in any order.
fn parse_without_resolver(text: &str, default_port: Option<u16>) -> Result<Endpoint, InvalidEndpoint> {
    let mut endpoint = Endpoint::parse(text, default_port)?;
    if let Endpoint::Host(host) = &mut endpoint
        && host.name == "localhost"
    {
        host.name = Ipv4Addr::LOCALHOST.to_string();
    }
    Ok(endpoint)
}

impl InvalidEndpoint {
    pub(crate) fn in_text(self, text: &str) -> Error {
        Error::Endpoint { text: text.trim().into(), reason: self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ip(text: &str) -> Addr {
        text.parse::<SocketAddr>().expect(text).into()
    }

    #[test]
    fn an_endpoint_prints_as_it_is_written() {
        let hosts =
            ["127.0.0.1:7001", "[::1]:0", "[fe80::1%eth0]:1", "db-1.example.org:65535", "_swim.tasks:1"];
        let sockets = ["unix:/run/swim.sock", "unix:/run/ü", "unix:@swim", "unix:@/a"];
        for text in hosts.into_iter().chain(sockets.into_iter().filter(|_| system::HAS_UNIX_SOCKETS)) {
            assert_eq!(text.parse::<Endpoint>().expect(text).to_string(), text);
        }
    }

    #[test]
    fn the_default_port_is_used_only_if_there_is_no_other() {
        for (text, expected) in [
            ("10.0.0.1", "10.0.0.1:7946"),
            ("db", "db:7946"),
            ("::1", "[::1]:7946"),
            ("[::]", "[::]:7946"),
            (" db:1\n", "db:1"),
            ("[10.9.8.2]", "10.9.8.2:7946"),
            ("[10.9.8.2]:1", "10.9.8.2:1"),
            ("192.168.001.007", "192.168.1.7:7946"),
            ("fd00::2:a", "[fd00::2:a]:7946"),
            ("fd00::2:17946", "[fd00::2]:17946"),
            ("1:2:3:4:5:6:7:8:9", "[1:2:3:4:5:6:7:8]:9"),
            ("fe80::1:2%eth0", "[fe80::1:2%eth0]:7946"),
            ("fe80::1%eth0:1", "[fe80::1%eth0]:1"),
            ("1.db", "1.db:7946"),
        ] {
            assert_eq!(Endpoint::parse(text, Some(7946)).expect(text).to_string(), expected);
        }
        assert_eq!("10.0.0.1".parse::<Endpoint>(), Err(InvalidEndpoint::Form));
    }

    #[test]
    fn an_invalid_endpoint_is_reported_with_what_to_change() {
        for (text, reason) in [
            ("", InvalidEndpoint::Form),
            (":1", InvalidEndpoint::Form),
            ("7946", InvalidEndpoint::Form),
            ("host:", InvalidEndpoint::Form),
            ("host:x", InvalidEndpoint::Form),
            ("host:65536", InvalidEndpoint::Port),
            ("::1:7001", InvalidEndpoint::Brackets),
            ("010.001.002.010", InvalidEndpoint::Numbers),
            ("10.1:7", InvalidEndpoint::Numbers),
            ("0x7f.0.0.1", InvalidEndpoint::Numbers),
            ("10.0.0.256", InvalidEndpoint::Numbers),
            ("/run/a:1", InvalidEndpoint::Form),
            ("a b:1", InvalidEndpoint::Form),
            ("a:1,b:2", InvalidEndpoint::Form),
            ("[]:1", InvalidEndpoint::Form),
            ("[db]:1", InvalidEndpoint::Form),
            ("http://db:1", InvalidEndpoint::Form),
            ("unix:", InvalidEndpoint::Form),
            ("unix:@", InvalidEndpoint::Form),
            ("unix:/\0", InvalidEndpoint::Form),
        ] {
            assert_eq!(Endpoint::parse(text, Some(7946)), Err(reason), "{text}");
        }
        for text in ["224.0.0.1:1", "255.255.255.255:1", "[ff02::1]:1", "[::ffff:224.0.0.1]:1"] {
            let endpoint: Endpoint = text.parse().expect(text);
            assert_eq!(endpoint.check(), Err(InvalidEndpoint::Multicast), "{text}");
        }
        for text in ["127.0.0.1:0", "0.0.0.0:1", "[::]:1", "[::ffff:0.0.0.0]:1", "db:0"] {
            let endpoint: Endpoint = text.parse().expect(text);
            assert_eq!(endpoint.check_remote(), Err(InvalidEndpoint::Unreachable), "{text}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn the_path_of_a_unix_socket_is_absolute_and_leaves_room_for_its_listener() {
        let check = |text: &str| text.parse::<Endpoint>().and_then(|endpoint| endpoint.check());
        assert_eq!(check("unix:/run/swim.sock"), Ok(()));
        assert_eq!(check("unix:swim.sock"), Err(InvalidEndpoint::RelativePath));
        assert_eq!(check("unix:/"), Err(InvalidEndpoint::Directory));
        for len in [UNIX_NAME_MAX + 1, 200] {
            let text = format!("unix:@{}", "n".repeat(len));
            assert_eq!(check(&text), Err(InvalidEndpoint::UnixNameTooLong(len)));
        }
        assert_eq!(check(&format!("unix:@{}", "n".repeat(UNIX_NAME_MAX))), Ok(()));
    }

    #[test]
    fn a_port_alone_is_all_addresses_of_this_host_and_no_other_member() {
        for text in ["7946", ":7946"] {
            assert_eq!(OwnEndpoint::parse(text, 1).expect(text), OwnEndpoint::Port(7946));
            assert!(parse_member(text).is_err());
        }
        assert_eq!(
            OwnEndpoint::parse("localhost:7", 1).expect("an address"),
            OwnEndpoint::Addr(ip("127.0.0.1:7"))
        );
        assert!(OwnEndpoint::parse("db-1:7", 1).expect_err("a name").to_string().contains("IP address"));
        assert_eq!(parse_member("localhost:7").expect("an address").addr(), Some(ip("127.0.0.1:7")));
        assert_eq!(parse_member("10.0.0.1").expect("an address").addr(), Some(ip("10.0.0.1:7946")));
        assert_eq!(parse_member("db-1.example:7").expect("a host").addr(), None);
    }
}
