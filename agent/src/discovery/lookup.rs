//! Resolves host names and services.
//!
//! Host names are resolved by the system, so that they have the same addresses as for other programs of this host. Name
//! servers are queried directly for SRV records, which that resolver does not support, and if `--dns` sets them.

use std::fmt;
use std::fs;
use std::io::{self, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6, TcpStream, UdpSocket};
use std::time::Duration;

use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType, getaddrinfo};
use resolv_conf::{Config, ScopedIp};
use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, Packet, PacketFlag, Question, RCODE, TYPE};
use swim_driver::internal::{LookupError, LookupResult, Resolve};

use crate::endpoint::{Host, ServiceName, to_ascii};

const HOSTS_FILE: &str = if cfg!(windows) { r"C:\Windows\System32\drivers\etc\hosts" } else { "/etc/hosts" };

/// A name to resolve. Nothing is cached, so each lookup uses the current configuration of the system.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(crate) name: ServiceName,
    /// Port of a service that does not have one of its own.
    pub(crate) port: u16,
    /// Name servers of the settings. If empty, the system resolves names.
    pub(crate) servers: Vec<SocketAddr>,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            ServiceName::Hosts { name, port: Some(port) } => Host { name: name.clone(), port: *port }.fmt(f),
            name => name.fmt(f),
        }
    }
}

impl Resolve for Target {
    fn resolve(&self) -> LookupResult {
        match &self.name {
            ServiceName::Hosts { name, port } => self.addrs(name, port.unwrap_or(self.port)),
            // A service remains usable if some of its hosts cannot be resolved.
            ServiceName::Srv { name } => {
                merge(self.srv(name)?.iter().map(|(host, port)| self.addrs(host, *port)))
            }
        }
    }
}

impl Target {
    pub(crate) fn host(Host { name, port }: Host, servers: &[SocketAddr]) -> Self {
        Self { name: ServiceName::Hosts { name, port: Some(port) }, port, servers: servers.into() }
    }

    /// Resolves a host, with its IPv4 addresses first. Blocks for as long as the system does, which may be a minute.
    fn addrs(&self, host: &str, port: u16) -> LookupResult {
        let host = to_ascii(host);
        let is_address = host.contains(':') || host.parse::<IpAddr>().is_ok();
        let mut addrs = match self.servers.is_empty() || is_address {
            true => resolve_by_system(&host)?,
            false => self.resolve_by_servers(&host)?,
        };
        addrs.iter_mut().for_each(|addr| addr.set_port(port));
        addrs.sort_by_key(SocketAddr::is_ipv6);
        addrs.dedup();
        if addrs.is_empty() { Err(LookupError::NoAddress) } else { Ok(addrs) }
    }

    /// Returns the hosts and ports of a service.
    fn srv(&self, name: &str) -> Result<Vec<(String, u16)>, LookupError> {
        let servers = match self.servers.is_empty() {
            true if cfg!(windows) => {
                let why = "the name servers of Windows cannot be read: set one with --dns";
                return Err(LookupError::NoAnswer(why.into()));
            }
            true => NameServers::of_system(),
            false => NameServers::new(&self.servers),
        };
        let records = servers.look_up(&to_ascii(name), TYPE::SRV)?;
        let hosts = records.iter().filter_map(|record| match record {
            // The final dot makes the name absolute, so no search domain applies.
            RData::SRV(srv) => Some((format!("{}.", srv.target), srv.port)),
            _ => None,
        });
        Ok(hosts.collect())
    }

    fn resolve_by_servers(&self, host: &str) -> LookupResult {
        let listed = read_hosts_file(host);
        if !listed.is_empty() {
            return Ok(listed);
        }
        let servers = NameServers::new(&self.servers);
        merge([TYPE::A, TYPE::AAAA].into_iter().map(|kind| {
            let addr = |record: &RData<'_>| match record {
                RData::A(a) => Some((Ipv4Addr::from(a.address), 0).into()),
                RData::AAAA(aaaa) => Some((Ipv6Addr::from(aaaa.address), 0).into()),
                _ => None,
            };
            servers.look_up(host, kind).map(|records| records.iter().filter_map(addr).collect())
        }))
    }
}

/// Combines the addresses of several lookups. Fails only if none of them has found any.
fn merge(results: impl Iterator<Item = LookupResult>) -> LookupResult {
    let (mut addrs, mut failure) = (Vec::new(), None);
    for result in results {
        match result {
            Ok(found) => addrs.extend(found),
            Err(error) => failure = failure.max(Some(error)),
        }
    }
    match failure {
        Some(error) if addrs.is_empty() => Err(error),
        _ => Ok(addrs),
    }
}

/// Returns addresses with an arbitrary port.
fn resolve_by_system(host: &str) -> LookupResult {
    let hints = AddrInfoHints { socktype: SockType::Stream.into(), ..AddrInfoHints::default() };
    let found = getaddrinfo(Some(host), None, Some(hints)).map_err(|error| match error.kind() {
        LookupErrorKind::NoName => LookupError::UnknownName,
        LookupErrorKind::NoData => LookupError::NoAddress,
        LookupErrorKind::Again => LookupError::NoAnswer("temporary failure in name resolution".into()),
        _ => LookupError::NoAnswer(io::Error::from(error).to_string().replace('\n', " ")),
    })?;
    Ok(found.filter_map(Result::ok).map(|found| found.sockaddr).collect())
}

/// Returns the addresses of a host in the hosts file, with an arbitrary port.
pub(crate) fn read_hosts_file(host: &str) -> Vec<SocketAddr> {
    find_in_hosts(&fs::read_to_string(HOSTS_FILE).unwrap_or_default(), host)
}

fn find_in_hosts(text: &str, host: &str) -> Vec<SocketAddr> {
    let host = host.trim_end_matches('.');
    let mut listed = Vec::new();
    for line in text.lines() {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        if let Some(Ok(ip)) = words.next().map(str::parse::<IpAddr>)
            && words.any(|name| name.eq_ignore_ascii_case(host))
        {
            listed.push((ip, 0).into());
        }
    }
    if listed.is_empty() && host.eq_ignore_ascii_case("localhost") {
        return vec![(Ipv4Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 0).into()];
    }
    listed
}

const DNS_PORT: u16 = 53;
/// Size of the receive buffer. Without EDNS, responses over UDP have at most 512 bytes.
const DATAGRAM_MAX: usize = 4_096;
/// Maximum number of datagrams that are skipped because they do not answer the query.
const SKIPPED_MAX: usize = 16;

/// DNS client that follows resolv.conf(5): it queries the name servers in order, and uses TCP if a response does not
/// fit a datagram.
struct NameServers {
    addrs: Vec<SocketAddr>,
    /// Domains that are appended to relative names.
    search: Vec<String>,
    /// Names with at least this many dots are tried as absolute names first (`ndots`).
    dots: usize,
    /// Timeout for each query to one server.
    timeout: Duration,
    /// Number of times that all servers are tried.
    attempts: u32,
}

pub(crate) struct Response {
    records: Vec<RData<'static>>,
    code: RCODE,
    is_truncated: bool,
}

impl NameServers {
    fn new(addrs: &[SocketAddr]) -> Self {
        Self {
            addrs: addrs.to_vec(),
            search: Vec::new(),
            dots: 1,
            timeout: Duration::from_secs(2),
            attempts: 2,
        }
    }

    /// Reads `/etc/resolv.conf`. If it lists no servers, the one on localhost is used.
    fn of_system() -> Self {
        let (config, _) = Config::parse_with_errors(&fs::read("/etc/resolv.conf").unwrap_or_default());
        Self {
            addrs: config.get_nameservers_or_local().iter().map(server_addr).collect(),
            search: config.get_last_search_or_domain().map(ToOwned::to_owned).collect(),
            dots: config.ndots.try_into().unwrap_or(usize::MAX),
            timeout: Duration::from_secs(config.timeout.clamp(1, 30).into()),
            attempts: config.attempts.clamp(1, 5),
        }
    }

    /// Returns the records of a type, for the name itself or for that name in a search domain.
    fn look_up(&self, name: &str, kind: TYPE) -> Result<Vec<RData<'static>>, LookupError> {
        let mut failure = LookupError::UnknownName;
        for name in self.candidates(name) {
            match self.query(&name, kind) {
                Ok(records) => return Ok(records),
                Err(error) => failure = failure.max(error),
            }
        }
        Err(failure)
    }

    /// Returns the absolute names to try, in order.
    fn candidates(&self, name: &str) -> Vec<String> {
        let mut names: Vec<_> = self.search.iter().map(|domain| format!("{name}.{domain}")).collect();
        if name.ends_with('.') {
            names.clear();
        }
        let has_enough_dots = name.matches('.').count() >= self.dots;
        names.insert(if has_enough_dots { 0 } else { names.len() }, name.to_owned());
        names
    }

    /// Queries the servers until one of them knows whether the name exists.
    fn query(&self, name: &str, kind: TYPE) -> Result<Vec<RData<'static>>, LookupError> {
        let mut why = "no name server responds".to_owned();
        for server in self.addrs.iter().cycle().take(self.addrs.len() * self.attempts as usize) {
            match self.exchange(*server, name, kind) {
                Ok(Response { code: RCODE::NoError, records, .. }) if records.is_empty() => {
                    return Err(LookupError::NoAddress);
                }
                Ok(Response { code: RCODE::NoError, records, .. }) => return Ok(records),
                Ok(Response { code: RCODE::NameError, .. }) => return Err(LookupError::UnknownName),
                Ok(Response { code, .. }) => why = format!("a name server responded: {}", describe(code)),
                Err(error) => tracing::debug!(%server, name, %error, "no response"),
            }
        }
        Err(LookupError::NoAnswer(why))
    }

    /// Queries one server, again over TCP if the response is truncated. If that fails, the truncated response is used.
    fn exchange(&self, server: SocketAddr, name: &str, kind: TYPE) -> io::Result<Response> {
        let id = u16::try_from(getrandom::u32()? >> 16).unwrap_or_default();
        let mut query = Packet::new_query(id);
        query.set_flags(PacketFlag::RECURSION_DESIRED);
        let name = Name::new(name).map_err(io::Error::other)?;
        query.questions.push(Question::new(name, kind.into(), CLASS::IN.into(), false));
        let query = query.build_bytes_vec().map_err(io::Error::other)?;
        let truncated = self.over_udp(server, &query, kind)?;
        if !truncated.is_truncated {
            return Ok(truncated);
        }
        Ok(match self.over_tcp(server, &query, kind) {
            Ok(complete) if complete.records.len() >= truncated.records.len() => complete,
            _ => truncated,
        })
    }

    fn over_udp(&self, server: SocketAddr, query: &[u8], kind: TYPE) -> io::Result<Response> {
        let any = if server.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
        let socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
        socket.connect(server)?;
        socket.set_read_timeout(Some(self.timeout))?;
        socket.send(query)?;
        let mut buf = [0; DATAGRAM_MAX];
        for _ in 0..SKIPPED_MAX {
            let len = socket.recv(&mut buf)?;
            if let Some(response) = parse_response(&mut buf[..len], query, kind) {
                return Ok(response);
            }
        }
        Err(io::ErrorKind::InvalidData.into())
    }

    fn over_tcp(&self, server: SocketAddr, query: &[u8], kind: TYPE) -> io::Result<Response> {
        let mut stream = TcpStream::connect_timeout(&server, self.timeout)?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        let len = u16::try_from(query.len()).map_err(io::Error::other)?;
        stream.write_all(&[&len.to_be_bytes(), query].concat())?;
        let mut len = [0; 2];
        stream.read_exact(&mut len)?;
        let mut response = Vec::new();
        // If the connection breaks, the records that have arrived are used.
        let _ = stream.take(u16::from_be_bytes(len).into()).read_to_end(&mut response);
        parse_response(&mut response, query, kind).ok_or(io::ErrorKind::InvalidData.into())
    }
}

/// Parses the records of a response that are complete. Returns `None` if it does not answer this query.
pub(crate) fn parse_response(bytes: &mut [u8], query: &[u8], kind: TYPE) -> Option<Response> {
    /// Positions in the header of the number of answers, and of the records in the other sections.
    const ANSWERS: usize = 6;
    const OTHERS: std::ops::Range<usize> = 8..12;
    let id = query.get(..2)?;
    let claimed = u16::from_be_bytes(*bytes.get(ANSWERS..)?.first_chunk()?);
    // The library rejects a message whose last record is cut off. A binary search finds the largest number of answers
    // that it accepts without the other sections.
    bytes.get_mut(OTHERS)?.fill(0);
    let mut parses = |answers: u16| {
        bytes[ANSWERS..OTHERS.start].copy_from_slice(&answers.to_be_bytes());
        Packet::parse(bytes).is_ok()
    };
    let (mut complete, mut incomplete) = (0, u32::from(claimed) + 1);
    if parses(claimed) {
        complete = claimed;
    } else {
        while u32::from(complete) + 1 < incomplete {
            let middle = complete.midpoint(u16::try_from(incomplete).unwrap_or(u16::MAX));
            if parses(middle) { complete = middle } else { incomplete = middle.into() }
        }
        parses(complete);
    }
    let packet = Packet::parse(bytes).ok()?;
    if packet.id().to_be_bytes() != id || !packet.has_flags(PacketFlag::RESPONSE) {
        return None;
    }
    let is_truncated = complete < claimed || packet.has_flags(PacketFlag::TRUNCATION);
    let code = packet.rcode();
    // Multicast DNS uses the top bit of the class as a flag.
    let has_known_class = |class| !matches!(CLASS::from(u16::from(class) & 0x7fff), CLASS::Unknown(_));
    let records = packet.answers.into_iter().filter(|record| has_known_class(record.class));
    let records = records.map(|record| record.rdata.into_owned());
    Some(Response { records: records.filter(|data| data.type_code() == kind).collect(), code, is_truncated })
}

fn server_addr(server: &ScopedIp) -> SocketAddr {
    match server {
        ScopedIp::V4(ip) => (*ip, DNS_PORT).into(),
        // Only the system can resolve the name of an interface, so a scope counts if it is a number.
        ScopedIp::V6(ip, scope) => {
            let scope = scope.as_ref().and_then(|scope| scope.parse().ok()).unwrap_or_default();
            SocketAddrV6::new(*ip, DNS_PORT, 0, scope).into()
        }
    }
}

fn describe(code: RCODE) -> String {
    match code {
        RCODE::ServerFailure => "Server Failure".into(),
        RCODE::Refused => "Query Refused".into(),
        RCODE::NotImplemented => "Not Implemented".into(),
        other => format!("{other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_the_hosts_file_has_an_address_and_its_names() {
        let of = |line| find_in_hosts(line, "db-1").first().map(|addr| addr.ip().to_string());
        assert_eq!(of("10.0.0.5\tdb-1.example.org DB-1 # the first"), Some("10.0.0.5".into()));
        for other in ["10.0.0.5 db-2 # db-1", "# 10.0.0.5 db-1", "db-1 10.0.0.5", ""] {
            assert_eq!(of(other), None, "{other}");
        }
    }

    #[test]
    fn a_record_of_an_unknown_class_is_skipped() {
        let count = |class: u16| {
            let header = [0, 7, 0x80, 0, 0, 0, 0, 1, 0, 0, 0, 0];
            let mut response =
                [&header[..], &[0, 0, 1], &class.to_be_bytes(), &[0, 0, 0, 0, 0, 4, 10, 0, 0, 5]].concat();
            parse_response(&mut response, &header, TYPE::A).expect("a response").records.len()
        };
        assert_eq!([1, 0x8001, 77].map(count), [1, 1, 0]);
    }

    #[test]
    fn localhost_is_the_loopback_interface_unless_the_hosts_file_lists_it() {
        let ips = |text| {
            find_in_hosts(text, "localhost.").iter().map(|addr| addr.ip().to_string()).collect::<Vec<_>>()
        };
        assert_eq!(ips(""), ["127.0.0.1", "::1"]);
        assert_eq!(ips("127.0.0.2 localhost"), ["127.0.0.2"]);
    }
}
