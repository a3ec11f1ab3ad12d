//! An interface or a range in place of an address, for `bind` and `advertise`. No IO.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Maximum number of addresses that an error lists. A host of containers has hundreds.
const LISTED_MAX: usize = 16;

/// Selects one address of this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selector {
    /// The name of an interface, such as `eth1`, or of an alias, such as `eth1:2`.
    Interface(String),
    /// A range in CIDR notation, such as `10.0.0.0/8`.
    Range {
        /// Its first address.
        first: IpAddr,
        /// Length of its prefix in bits.
        prefix: u8,
    },
}

/// An address of this host, on an interface that is up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostAddress {
    /// Name of the interface.
    pub interface: String,
    /// The address.
    pub ip: IpAddr,
}

impl Selector {
    /// Parses `NAME`, `RANGE`, or either with `:PORT`; an alias or a range of IPv6 may be in brackets. Returns `None` for
    /// any other text, and an error for an invalid range.
    pub fn parse(
        text: &str,
        is_interface: impl Fn(&str) -> bool,
    ) -> Result<Option<(Self, Option<u16>)>, String> {
        let text = text.trim();
        let (name, port) = match text.rsplit_once(':').map(|(name, port)| (name, port.parse())) {
            _ if is_interface(text) => (text, None),
            // An alias that is not up yet is more likely than such a port.
            Some((name, Ok(1..=9))) if !name.contains(':') && is_interface(name) => (text, None),
            Some((name, Ok(port))) => (name, Some(port)),
            _ => (text, None),
        };
        let bare = name.strip_prefix('[').and_then(|name| name.strip_suffix(']')).unwrap_or(name);
        let Some((Ok(ip), prefix)) = bare.split_once('/').map(|(ip, prefix)| (ip.parse::<IpAddr>(), prefix))
        else {
            let is_alias = match bare.split_once(':') {
                // Without this, `[fd00::1]` would be an alias of an interface `fd00`.
                Some((_, label)) if label.contains(':') => false,
                Some((device, label)) => {
                    is_interface(device) && (bare != name || label.parse::<u8>().is_ok())
                }
                None => false,
            };
            return Ok((is_alias || is_interface(name)).then(|| (Self::Interface(bare.into()), port)));
        };
        let bits = if ip.is_ipv4() { 32 } else { 128 };
        let Some(prefix) = prefix.parse().ok().filter(|prefix| *prefix <= bits) else {
            return Err(format!("write a range as ADDRESS/BITS or ADDRESS/BITS:PORT, with 0 to {bits} bits"));
        };
        let first = first_of(ip, prefix);
        // This is how `ip addr` prints an address, so either may be meant.
        if first != ip {
            return Err(format!("use the address {ip}, or the range {first}/{prefix}"));
        }
        Ok(Some((Self::Range { first, prefix }, port)))
    }

    /// Returns whether this selects an address, among others or alone.
    #[must_use]
    pub fn matches(&self, own: &HostAddress) -> bool {
        match self {
            Self::Interface(name) => own.interface == *name,
            // 0.0.0.0/0 must not select 127.0.0.1 while the host waits for its address.
            Self::Range { first, prefix } => {
                own.ip.is_ipv4() == first.is_ipv4()
                    && first_of(own.ip, *prefix) == *first
                    && own.ip.is_loopback() == first.is_loopback()
            }
        }
    }

    /// Returns the first usable address that matches, unless they are on several interfaces. An error is one line with the
    /// cause and the addresses of the host.
    ///
    /// Most interfaces have an address of each family. IPv4 wins, because members that are bound to `0.0.0.0` reach
    /// nothing else.
    pub fn select(&self, host: &[HostAddress], is_usable: impl Fn(IpAddr) -> bool) -> Result<IpAddr, String> {
        let mut found: Vec<_> = host.iter().filter(|own| self.matches(own)).collect();
        let has_match = !found.is_empty();
        found.retain(|own| is_usable(own.ip));
        if found.iter().any(|own| own.ip.is_ipv4()) {
            found.retain(|own| own.ip.is_ipv4());
        }
        if let Some(&primary) = found.first() {
            let device = device_of(&primary.interface);
            if found.iter().all(|own| own.ip == primary.ip || device_of(&own.interface) == device) {
                return Ok(primary.ip);
            }
        }
        let place = match self {
            Self::Interface(name) => format!("on the interface {}", name.escape_debug()),
            Self::Range { .. } => format!("in the range {self}"),
        };
        let why = match found[..] {
            [] if has_match => format!("no address {place} of the family of `bind`"),
            [] => format!("no address {place}"),
            _ => format!("several addresses {place}"),
        };
        Err(format!("this host has {why}; choose one of: {}", list_addresses(host)))
    }
}

/// Returns the interface of an alias. Linux appends its label to that name: `eth0:1`.
pub(crate) fn device_of(name: &str) -> &str {
    name.split_once(':').map_or(name, |(device, _)| device)
}

/// Formats addresses for an error: `lo 127.0.0.1, eth0 10.0.0.5`.
#[must_use]
pub fn list_addresses(host: &[HostAddress]) -> String {
    let mut listed: Vec<_> = host
        .iter()
        .take(LISTED_MAX)
        .map(|own| format!("{} {}", own.interface.escape_debug(), own.ip))
        .collect();
    match host.len() {
        0 => listed.push("none".into()),
        count if count > LISTED_MAX => listed.push(format!("and {} more", count - LISTED_MAX)),
        _ => {}
    }
    listed.join(", ")
}

/// Clears the bits after the prefix, which is at most as long as the address.
fn first_of(ip: IpAddr, prefix: u8) -> IpAddr {
    let prefix = u32::from(prefix);
    match ip {
        IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() & !u32::MAX.unbounded_shr(prefix)).into(),
        IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & !u128::MAX.unbounded_shr(prefix)).into(),
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Interface(name) => f.write_str(name),
            Self::Range { first, prefix } => write!(f, "{first}/{prefix}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Option<(Selector, Option<u16>)>, String> {
        Selector::parse(text, |name| {
            name.starts_with("eth") && !name.contains(':') || ["eth0:0", "eth0:vip"].contains(&name)
        })
    }

    #[test]
    fn an_interface_or_a_range_may_have_a_port() {
        for (text, name, port) in [
            ("eth1", "eth1", None),
            (" eth1:70\n", "eth1", Some(70)),
            ("eth1:0", "eth1", Some(0)),
            ("eth0:0", "eth0:0", None),
            ("eth0:vip", "eth0:vip", None),
            ("eth0:vip:70", "eth0:vip", Some(70)),
            ("eth1:1", "eth1:1", None),
            ("eth1:1:70", "eth1:1", Some(70)),
            ("[eth1:gone]:70", "eth1:gone", Some(70)),
            ("10.0.0.0/8", "10.0.0.0/8", None),
            ("10.0.0.5/32:7", "10.0.0.5/32", Some(7)),
            ("fd00::/8", "fd00::/8", None),
            ("[::/0]:7", "::/0", Some(7)),
        ] {
            let (selector, found) = parse(text).expect(text).expect(text);
            assert_eq!((&*selector.to_string(), found), (name, port));
        }
        for text in [
            "",
            "7946",
            "db:7",
            "10.0.0.5:7",
            "fd00::7",
            "[fd00::1]:7",
            "unix:/run/a",
            "a/8",
            "eth1:http",
            "eth1:99999",
        ] {
            assert_eq!(parse(text), Ok(None), "{text}");
        }
        for text in ["[fd00::1]:7", "[fd00:1::]", "fd00::1", "[fe80::1%eth0]:7"] {
            assert_eq!(
                Selector::parse(text, |name| name.chars().all(char::is_alphanumeric)),
                Ok(None),
                "{text}"
            );
        }
        for text in ["10.0.0.0/33", "10.0.0.0/", "10.0.0.0/8:65536", "fd00::/129", "10.0.0.5/24"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_primary_address_of_the_only_matching_interface_is_selected() {
        let host = [
            ("lo", "127.0.0.1"),
            ("eth0", "fd00::5"),
            ("eth0", "10.0.0.5"),
            ("eth1", "fd01::5"),
            ("eth2", "10.1.0.5"),
            ("eth2", "192.168.0.5"),
            ("eth2:1", "10.1.0.2"),
        ];
        let host = host.map(|(name, ip)| HostAddress { interface: name.into(), ip: ip.parse().expect(ip) });
        let select = |text: &str, host: &[HostAddress], has_ipv6: bool| {
            let (selector, _) = parse(text).expect(text).expect(text);
            selector.select(host, |ip| has_ipv6 || ip.is_ipv4()).map(|ip| ip.to_string())
        };
        for (text, ip) in [
            ("eth0", "10.0.0.5"),
            ("eth1", "fd01::5"),
            ("eth2", "10.1.0.5"),
            ("eth2:1", "10.1.0.2"),
            ("10.1.0.0/16", "10.1.0.5"),
            ("127.0.0.0/8", "127.0.0.1"),
        ] {
            assert_eq!(select(text, &host, true).as_deref(), Ok(ip));
        }
        for (text, why) in [
            ("eth3", "no address on the interface eth3;"),
            ("eth1", "of the family of `bind`;"),
            ("10.0.0.0/8", "several addresses in the range 10.0.0.0/8;"),
            ("11.0.0.0/8", "no address in the range 11.0.0.0/8;"),
        ] {
            let error = select(text, &host, false).expect_err(text);
            assert!(error.contains(why) && error.contains("eth0 10.0.0.5, eth1 fd01::5"), "{error}");
        }
        assert!(select("0.0.0.0/0", &host[..1], true).is_err());
    }
}
