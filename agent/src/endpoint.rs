//! Endpoints in settings and commands. The library parses them; this adds defaults, and advice for common typos. It
//! also parses DNS names that list the members of a cluster.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::str::FromStr;

use adapter_std::error::InvalidEndpoint;
use rustix::io::Errno;
use smol::Async;
use swim_driver::UNIX_NAME_MAX;
use swim_driver::internal::{Selector, host_addresses, is_interface};

pub(crate) use swim_driver::{Endpoint, HostPort as Host};

/// Default port of members.
pub(crate) const PORT: u16 = 7946;
/// Default port of the HTTP server.
pub(crate) const HTTP_PORT: u16 = 7980;
/// Default port of the DNS server.
pub(crate) const DNS_PORT: u16 = 8600;

const EXPECTED: &str = "expected HOST:PORT, such as 127.0.0.1:7001";
const UNIX_EXPECTED: &str = "expected unix:/PATH, or unix:@NAME for a socket without a file";

/// `localhost` means both addresses, because clients differ in which one they try first.
const LOCALHOST: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

/// Parses an endpoint. `port` is the default.
pub(crate) fn parse_endpoint(text: &str, port: u16) -> Result<Endpoint, String> {
    if !text.starts_with("unix:") {
        return parse_host(text, port).map(Endpoint::Host);
    }
    if cfg!(windows) {
        return Err("Unix sockets are not supported on Windows; use HOST:PORT, such as 127.0.0.1:7001".into());
    }
    let endpoint = Endpoint::parse(text, None).and_then(|endpoint| endpoint.check().map(|()| endpoint));
    endpoint.map_err(|error| match error {
        InvalidEndpoint::UnixNameTooLong(len) => {
            format!("the name of the Unix socket has {len} bytes; the maximum is {UNIX_NAME_MAX}")
        }
        InvalidEndpoint::RelativePath => "the path must be absolute: begin it with /".into(),
        InvalidEndpoint::Directory => "this is a directory; add the name of the socket".into(),
        _ => UNIX_EXPECTED.into(),
    })
}

/// Parses a host. `port` is the default.
pub(crate) fn parse_host(text: &str, port: u16) -> Result<Host, String> {
    if is_switch(text) {
        return Err(EXPECTED.into());
    }
    let host = Host::parse(text, Some(port)).map_err(|error| match error {
        InvalidEndpoint::Brackets => "write the IPv6 address in brackets: [::1]:7001".into(),
        InvalidEndpoint::Port => "the largest port is 65535".into(),
        InvalidEndpoint::Numbers => error.to_string(),
        // Only an item of an array gets here with a comma.
        _ if text.contains(',') => r#"give each host its own item, as in ["a", "b"]"#.into(),
        _ if text.starts_with(['/', '@']) && cfg!(unix) => UNIX_EXPECTED.into(),
        _ => {
            // If only the host is wrong, the reason is more specific.
            let (host, port) = text.rsplit_once(':').unwrap_or((text, "0"));
            let is_host = !host.is_empty() && !host.contains(':') && port.parse::<u16>().is_ok();
            check_host(host).err().filter(|_| is_host).unwrap_or_else(|| EXPECTED.into())
        }
    })?;
    check_host(&host.name)?;
    Endpoint::Host(host.clone()).check().map_err(|error| error.to_string())?;
    Ok(host)
}

/// Listens on all local addresses that the host resolves to, at least one. With port 0, they share one free port.
pub(crate) fn listen(host: &Host) -> io::Result<Vec<smol::net::TcpListener>> {
    let mut addrs: Vec<SocketAddr> = match &*host.name {
        "localhost" => LOCALHOST.map(|ip| (ip, host.port).into()).into(),
        _ => host.resolve()?.collect(),
    };
    addrs.sort_unstable();
    addrs.dedup();
    let (mut listeners, mut port, mut unavailable) = (Vec::new(), host.port, None);
    for addr in addrs {
        match TcpListener::bind((addr.ip(), port)) {
            Ok(listener) => {
                port = listener.local_addr()?.port();
                listeners.push(Async::new(listener)?.into());
            }
            // A name may also resolve to an address of a family that this host has disabled.
            Err(error)
                if error.kind() == io::ErrorKind::AddrNotAvailable
                    || Errno::from_io_error(&error) == Some(Errno::AFNOSUPPORT) =>
            {
                unavailable = Some(error);
            }
            Err(error) => return Err(error),
        }
    }
    match unavailable {
        _ if !listeners.is_empty() => Ok(listeners),
        // Without IPv6, the unspecified address is that of IPv4.
        Some(_) if host.name == "::" => {
            let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, host.port))?;
            Ok(vec![Async::new(listener)?.into()])
        }
        error => Err(error.unwrap_or_else(|| io::ErrorKind::AddrNotAvailable.into())),
    }
}

pub(crate) fn is_unix(endpoint: &Endpoint) -> bool {
    matches!(endpoint, Endpoint::Unix(_))
}

/// Parses the endpoint of another node, which needs a port and a specific address.
pub(crate) fn parse_peer(text: &str) -> Result<Endpoint, String> {
    let endpoint = parse_endpoint(text, PORT)?;
    if matches!(endpoint, Endpoint::Host(Host { port: 0, .. })) {
        return Err("port 0 means any free port; use the port that the other node listens on".into());
    }
    if endpoint.ip().is_some_and(|ip| ip.is_unspecified()) {
        return Err("this means all addresses of this host; use the address of the other node".into());
    }
    Ok(endpoint)
}

/// Parses an endpoint of this host.
pub(crate) fn parse_own(text: &str, default_port: u16) -> Result<Endpoint, String> {
    let endpoint = parse_endpoint(text, default_port)?;
    match &endpoint {
        Endpoint::Host(host) => reject_interface(host).map(|()| endpoint),
        _ => Ok(endpoint),
    }
}

/// Parses `bind` or `advertise`, which may also be an interface or a range. That becomes the name of the host.
pub(crate) fn parse_selectable(text: &str, default_port: u16) -> Result<Endpoint, String> {
    match Selector::parse(text, is_interface)? {
        Some((selector, port)) => {
            Ok(Endpoint::Host(Host { name: selector.to_string(), port: port.unwrap_or(default_port) }))
        }
        None => parse_endpoint(text, default_port),
    }
}

/// Returns the interface or range in a result of [`parse_selectable`].
pub(crate) fn selector_of(host: &Host) -> Option<Selector> {
    let (selector, _) = Selector::parse(&host.to_string(), is_interface).ok()??;
    Some(selector)
}

/// Rejects the name of a network interface, which is also a valid host name.
fn reject_interface(host: &Host) -> Result<(), String> {
    if !is_interface(&host.name) {
        return Ok(());
    }
    match host_addresses().into_iter().filter(|own| own.interface == host.name).map(|own| own.ip).min() {
        Some(ip) => Err(format!("this is a network interface; use its address, {ip}")),
        None => Err("this is a network interface; use its address, see `ip addr`".into()),
    }
}

/// Whether a word turns something on or off, where an address or a file is expected.
pub(crate) fn is_switch(text: &str) -> bool {
    ["true", "false", "yes", "no", "on", "off", "auto", "none"]
        .iter()
        .any(|word| text.eq_ignore_ascii_case(word))
}

/// Parses the address of a server for clients: a port alone is one on 127.0.0.1, and a host alone gets the default
/// port.
pub(crate) fn parse_server(text: &str, default_port: u16) -> Result<Host, String> {
    if is_switch(text) || text.is_empty() || text.starts_with('/') {
        return Err(format!(
            "expected a port, such as {default_port}; without this setting there is no server"
        ));
    }
    let port = text.strip_prefix(':').unwrap_or(text);
    if !port.is_empty() && port.bytes().all(|byte| byte.is_ascii_digit()) {
        return parse_host(&format!("127.0.0.1:{port}"), default_port);
    }
    let host = parse_host(text, default_port)?;
    reject_interface(&host).map(|()| host)
}

/// Rejects text that is neither an IP address nor a valid host name.
fn check_host(host: &str) -> Result<(), String> {
    /// Limits of RFC 1035 for a label and for the whole name.
    const LABEL_MAX: usize = 63;
    const NAME_MAX: usize = 253;
    let is_address = match host.split_once('%') {
        Some((ip, scope)) => {
            ip.parse::<Ipv6Addr>().is_ok() && !scope.is_empty() && !scope.contains(char::is_whitespace)
        }
        None => host.parse::<IpAddr>().is_ok(),
    };
    let ascii = to_ascii(host);
    let name = ascii.strip_suffix('.').unwrap_or(&ascii);
    let is_name = name.len() <= NAME_MAX
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        && name.split('.').all(|label| (1..=LABEL_MAX).contains(&label.len()));
    match host.split_once('/') {
        _ if is_address || is_name => Ok(()),
        Some((ip, _)) if ip.parse::<IpAddr>().is_ok() => {
            Err(format!("this is a network; use one address, such as {ip}"))
        }
        _ if host == "*" => Err("use 0.0.0.0 for all addresses of this host, or [::] if it has IPv6".into()),
        _ if host.starts_with('#') => Err("comments are not allowed here; remove this line".into()),
        _ if host.contains([' ', ';']) => Err("separate several hosts with commas".into()),
        _ => Err("neither an IP address nor a valid host name".into()),
    }
}

/// Encodes an internationalised name for DNS: `bücher.example` as `xn--bcher-kva.example`.
pub(crate) fn to_ascii(name: &str) -> String {
    // The library would change the case of an ASCII name, which may end with the name of an interface.
    if name.is_ascii() {
        return name.into();
    }
    idna::domain_to_ascii(name).unwrap_or_else(|_| name.into())
}

/// DNS name that lists the members of a cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ServiceName {
    /// Its address records are those of the members, as with `tasks.web` of Docker or a headless service of Kubernetes.
    Hosts {
        name: String,
        /// Port of the members; `None` if it is that of this node.
        port: Option<u16>,
    },
    /// Its SRV records contain hosts and ports.
    Srv { name: String },
}

impl FromStr for ServiceName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.is_empty() || text.starts_with(':') || text.ends_with(":0") || is_switch(text) {
            return Err("expected NAME, NAME:PORT or _SERVICE._PROTOCOL.NAME, such as tasks.web".into());
        }
        let Host { name, port } = parse_host(text, 0)?;
        match (name.starts_with('_'), Some(port).filter(|port| *port != 0)) {
            (true, Some(_)) => Err("SRV records contain the port; remove it here".into()),
            (true, None) => Ok(Self::Srv { name }),
            (false, port) => Ok(Self::Hosts { name, port }),
        }
    }
}

impl fmt::Display for ServiceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Hosts { name, port: Some(port) } => write!(f, "{name}:{port}"),
            Self::Hosts { name, port: None } | Self::Srv { name } => f.write_str(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tests of the library have all forms.
    #[test]
    fn an_endpoint_is_parsed_and_checked_by_the_library() {
        for (text, meant) in [("db", "db:7946"), ("[::1]:0", "[::1]:0"), ("unix:/run/ü", "unix:/run/ü")] {
            assert_eq!(parse_endpoint(text, PORT).expect(text).to_string(), meant);
        }
        let long = format!("unix:@{}", "n".repeat(UNIX_NAME_MAX + 1));
        for text in ["", "7946", "a b:1", "224.0.0.1:1", "unix:", "unix:/", "unix:swim.sock", &long] {
            assert!(parse_endpoint(text, PORT).is_err(), "{text}");
        }
    }

    #[test]
    fn an_interface_or_a_range_is_read_as_it_is_shown() {
        for (text, shown) in
            [("eth9", "eth9:7946"), ("10.0.0.0/8:1", "10.0.0.0/8:1"), ("fd00::/8", "[fd00::/8]:7946")]
        {
            let endpoint = parse_selectable(text, PORT).expect(text);
            assert!(matches!(&endpoint, Endpoint::Host(host) if selector_of(host).is_some()), "{text}");
            assert_eq!((&*endpoint.to_string(), parse_selectable(shown, 0)), (shown, Ok(endpoint)));
        }
        assert_eq!(selector_of(&Host { name: "node1".into(), port: PORT }), None);
    }

    #[test]
    fn a_peer_has_a_port_and_a_specific_address() {
        assert!(parse_peer("127.0.0.1:1").is_ok());
        for text in ["127.0.0.1:0", "0.0.0.0:1", "[::]:1", "[::ffff:0.0.0.0]:1"] {
            assert!(parse_peer(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_server_has_a_default_host_and_a_default_port() {
        for (text, meant) in [
            ("9100", "127.0.0.1:9100"),
            (":9100", "127.0.0.1:9100"),
            ("localhost", "localhost:7980"),
            ("0.0.0.0:0", "0.0.0.0:0"),
            ("::1", "[::1]:7980"),
            ("[::1]", "[::1]:7980"),
            ("[::1]:80", "[::1]:80"),
        ] {
            assert_eq!(parse_server(text, HTTP_PORT).expect(text).to_string(), meant);
        }
        for text in ["", ":", "http://localhost:1", "a b", "localhost:x", "70000", "true", "eth0"] {
            assert!(parse_server(text, HTTP_PORT).is_err(), "{text}");
        }
    }

    #[test]
    fn a_host_is_an_address_or_a_name() {
        for host in
            ["10.0.0.5", "::1", "fe80::1%eth0", "fe80::1%2", "db-1", "a.b.", "_swim.tasks", "bücher.example"]
        {
            assert_eq!(check_host(host), Ok(()), "{host}");
        }
        let long = format!("{}.example", "a".repeat(64));
        for host in
            ["", ".", "a..b", "a b", "a/b", "fe80::1%", "10.0.0.5%eth0", "a%b", &long, &"a.".repeat(130)]
        {
            assert!(check_host(host).is_err(), "{host}");
        }
    }

    #[test]
    fn international_names_are_encoded_for_dns() {
        assert_eq!(to_ascii("Bücher.example."), "xn--bcher-kva.example.");
        assert_eq!(to_ascii("Bu\u{308}cher"), to_ascii("bücher"));
        assert_eq!(to_ascii("DB-1.example"), "DB-1.example");
    }

    #[test]
    fn a_service_name_may_have_a_port_unless_it_has_srv_records() {
        for text in ["tasks.web", "web.default.svc.cluster.local.:7946", "_swim._udp.example.org"] {
            assert_eq!(text.parse::<ServiceName>().expect(text).to_string(), text);
        }
        for text in ["", ":1", "web:0", "web:x", "web:65536", "a b", "a..b", "_swim._udp.example.org:1"] {
            assert!(text.parse::<ServiceName>().is_err(), "{text}");
        }
    }
}
