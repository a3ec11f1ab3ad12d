//! Encodings of node types in a trace.

use std::borrow::Cow;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use swim_core::{Addr, Config, StreamId};

/// Settings by name, as a text in JSON. So traces remain readable when settings are added or removed: missing ones have
/// their defaults, and unknown ones are ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Named(pub(crate) Config);

impl Serialize for Named {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = serde_json::to_string(&self.0).map_err(ser::Error::custom)?;
        serializer.serialize_str(&text)
    }
}

impl<'de> Deserialize<'de> for Named {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <&str>::deserialize(deserializer)?;
        serde_json::from_str(text).map(Self).map_err(de::Error::custom)
    }
}

/// Settings by position, as in format 1.
#[derive(Deserialize)]
pub(crate) struct Positional(#[serde(deserialize_with = "positional")] pub(crate) Box<Named>);

/// The settings of format 1. Their order is part of the format.
#[derive(Serialize, Deserialize)]
struct Format1 {
    probe_interval: Duration,
    probe_timeout: Duration,
    indirect_probes: u8,
    suspicion_multiplier: u8,
    suspicion_max_multiplier: u8,
    health_max: u8,
    gossip_interval: Duration,
    gossip_fanout: u8,
    retransmit_multiplier: u8,
    gossip_to_dead: Duration,
    datagram_limit: u16,
    heal_interval: Duration,
    tombstone: Duration,
    leave_timeout: Duration,
    stream_timeout: Duration,
    streams_per_source: u8,
    newcomers_per_minute: u32,
    max_members: u32,
    max_events: u32,
}

/// Decodes the settings of format 1.
pub(crate) fn positional<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Box<Named>, D::Error> {
    let by_name = serde_json::to_value(Format1::deserialize(deserializer)?).map_err(de::Error::custom)?;
    serde_json::from_value(by_name).map(|config| Box::new(Named(config))).map_err(de::Error::custom)
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "StreamId")]
pub(crate) enum StreamEncoding {
    Dialed(u64),
    Accepted(u64),
}

/// An address as an element of a list, for which `#[serde(with)]` cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listed(#[serde(with = "addr")] pub(crate) Addr);

/// Encodes bytes such that they can be decoded without a copy.
pub(crate) fn bytes<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// A ban as its text, which the operator signed.
pub(crate) mod ban {
    use swim_core::Ban;

    use super::*;

    pub(crate) fn serialize<S: Serializer>(ban: &Ban, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(ban)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Ban, D::Error> {
        <&str>::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

pub(crate) mod addr {
    use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

    use super::*;

    #[derive(Serialize, Deserialize)]
    enum Encoding<'a> {
        V4([u8; 4], u16),
        V6([u8; 16], u16, u32),
        #[serde(borrow)]
        UnixPath(Cow<'a, [u8]>),
        UnixAbstract(Cow<'a, [u8]>),
    }

    pub(crate) fn serialize<S: Serializer>(addr: &Addr, serializer: S) -> Result<S::Ok, S::Error> {
        let encoding = match addr {
            Addr::Ip(SocketAddr::V4(v4)) => Encoding::V4(v4.ip().octets(), v4.port()),
            Addr::Ip(SocketAddr::V6(v6)) => Encoding::V6(v6.ip().octets(), v6.port(), v6.scope_id()),
            Addr::UnixPath(path) => Encoding::UnixPath(Cow::Borrowed(path)),
            Addr::UnixAbstract(name) => Encoding::UnixAbstract(Cow::Borrowed(name)),
            _ => return Err(serde::ser::Error::custom("a trace cannot record this kind of address")),
        };
        encoding.serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Addr, D::Error> {
        Ok(match Encoding::deserialize(deserializer)? {
            Encoding::V4(ip, port) => SocketAddr::from((Ipv4Addr::from(ip), port)).into(),
            Encoding::V6(ip, port, scope) => {
                SocketAddr::V6(SocketAddrV6::new(Ipv6Addr::from(ip), port, 0, scope)).into()
            }
            Encoding::UnixPath(path) => Addr::unix_path(&path).map_err(de::Error::custom)?,
            Encoding::UnixAbstract(name) => Addr::unix_abstract(&name).map_err(de::Error::custom)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_all_types_are_decoded_unchanged() {
        let ips = ["127.0.0.1:7001", "[::1]:7001", "[fe80::1%7]:7001"]
            .map(|text| Addr::from(text.parse::<std::net::SocketAddr>().expect(text)));
        let unix =
            [Addr::unix_path(b"/run/swim").expect("short"), Addr::unix_abstract(b"\0swim").expect("short")];
        for addr in ips.into_iter().chain(unix) {
            let text = postcard::to_vec(&Listed(addr.clone())).expect("an encoding");
            assert_eq!(postcard::from_bytes(&text), Ok(Listed(addr)));
        }
    }

    #[test]
    fn missing_settings_have_their_defaults_and_unknown_ones_are_ignored() {
        let read = |text: &str| -> Named {
            postcard::from_bytes(&postcard::to_vec(text).expect("text")).expect("settings")
        };
        let mut expected = Config::lan();
        expected.gossip_fanout = 7;
        assert_eq!(read(r#"{"gossip_fanout":7,"of_a_later_release":[1,{}]}"#).0, expected);
    }

    #[test]
    fn settings_are_decoded_unchanged() {
        let named = Named(Config::wan());
        let bytes = postcard::to_vec(&named).expect("an encoding");
        assert_eq!(postcard::from_bytes(&bytes), Ok(named));
    }
}
