//! Settings of a node: its identity, and every number of the protocol with its range.

use core::fmt;
use core::time::Duration;

use swim_codec::{Addr, ClusterId, Epoch, Name};

/// The identity of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Local {
    /// The node's cluster. Frames of other clusters are dropped.
    pub cluster: ClusterId,
    /// The node's name, unique in the cluster.
    pub name: Name,
    /// The address at which members reach the node, for datagrams and streams.
    pub addr: Addr,
    /// The epoch of this start, larger than those of earlier starts under this name. By convention, milliseconds since
    /// 1970, or a persistent counter.
    pub epoch: Epoch,
}

impl Local {
    /// Creates the identity of a node that members reach at `addr`.
    #[must_use]
    pub fn new(cluster: ClusterId, name: Name, addr: impl Into<Addr>, epoch: Epoch) -> Self {
        Self { cluster, name, addr: addr.into(), epoch }
    }
}

/// Returns an error for an address to which nothing can be sent.
pub(crate) fn validate_addr(addr: &Addr) -> Result<(), ConfigError> {
    let is_usable = match addr {
        Addr::Ip(ip) => !ip.ip().is_unspecified() && ip.port() != 0,
        Addr::UnixPath(path) => Addr::unix_path(path).is_ok(),
        Addr::UnixAbstract(name) => Addr::unix_abstract(name).is_ok(),
        _ => false,
    };
    if is_usable { Ok(()) } else { Err(ConfigError::UnusableAddress) }
}

/// Settings of the protocol. Start with a preset, and change only what is necessary. All nodes of a cluster should have
/// the same.
///
/// | preset | network | a crash is suspected after about | declared dead after another, at 5 / 100 / 1 000 members |
/// |---|---|---|---|
/// | [`local`](Self::local) | one machine, one rack | 2 s | 3 / 6 / 9 s |
/// | [`lan`](Self::lan) | one data centre | 2 s | 4 / 8 / 12 s |
/// | [`wan`](Self::wan) | across the internet | 9 s | 30 / 60 / 90 s |
///
/// With [`tolerated_pause`](Self::tolerated_pause), the time is that pause at any size.
///
/// [`validate`](Self::validate) checks every field, so no setting can cause a busy loop, an overflow or unbounded
/// memory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
#[non_exhaustive]
pub struct Config {
    /// Interval between probes of one member each. It determines how soon a crash is detected, and how much an idle
    /// node sends. 1 ms to 1 h.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "readable::duration"))]
    pub probe_interval: Duration,
    /// Time to wait for a direct ack before other members are asked to ping the target. It should be a little longer
    /// than the slowest usual round trip. At least 1 ms, and below `probe_interval`.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "readable::duration"))]
    pub probe_timeout: Duration,
    /// Number of members that are asked to ping one that does not respond (k in SWIM §3.1). Each reduces the
    /// probability that a lost packet looks like a failure. 0 to 8.
    pub indirect_probes: u8,
    /// Minimum duration of a suspicion: this many probe intervals, times log10 of the number of members if that is
    /// above one (α in Lifeguard §IV-B). A larger value causes fewer false alarms and slower detection. 1 to 100.
    ///
    /// This many independent accusers, minus two, shorten a suspicion to the minimum. With [`lan`](Self::lan), 3
    /// declares a crash 2 s sooner, and 2 declares slow members dead.
    pub suspicion_multiplier: u8,
    /// Maximum duration of a suspicion, with a single accuser, as a multiple of the minimum (β in Lifeguard §IV-B). 1
    /// to 100. With 1, the number of accusers does not matter, so a single slow node declares live members dead.
    pub suspicion_max_multiplier: u8,
    /// Maximum local health score (Lifeguard §IV-A). Each point extends probe intervals and timeouts by their usual
    /// length. 0 to 32; 0 disables local health.
    pub health_max: u8,
    /// Interval between regular gossip rounds, while there are updates to send. 1 ms to 1 min. A quiet node also sends news at
    /// once, in early rounds, of which it gains one each interval.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "readable::duration"))]
    pub gossip_interval: Duration,
    /// Number of members that receive gossip in a round. 1 to 16. With 2 instead of 3, updates take longer, for
    /// hardly fewer packets. With 4, they arrive hardly sooner, and each round costs a third more.
    pub gossip_fanout: u8,
    /// Determines how often a node sends an update: this times ln(n + 1), and at least 8 times. 1 to 16. A larger value
    /// tolerates more loss and costs more bytes. With 2 or 3, some updates miss a member at 30 % loss. With 6, they
    /// arrive no sooner than with 4.
    pub retransmit_multiplier: u8,
    /// Time for which a dead member still receives some gossip, so that it can refute if it is alive. 0 to 1 h.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "readable::duration"))]
    pub gossip_to_dead: Duration,
    /// Maximum length of datagrams in bytes, including the frame. 1 024 to 65 507. 1 232 fits the minimum MTU of IPv6,
    /// which tunnels have. Such paths may silently drop longer datagrams, and updates then arrive later, over streams.
    /// Every claim and register fits the lower limit. Jumbo frames and Unix sockets allow more.
    pub datagram_limit: u16,
    /// Interval between attempts to reach members that failed, and maximum pause between attempts to join. 10 ms to 1
    /// h. With 5 s instead of 10 s, a partition heals half a second sooner, for twice as many pings to dead members.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "readable::duration"))]
    pub heal_interval: Duration,
    /// Time after which a member that failed or left is forgotten. Until then, old claims cannot bring it back, so this
    /// should be much longer than the lifetime of old packets. 1 s to 30 days. With a short time, such claims are still
    /// rejected for twice the longest suspicion.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "readable::duration"))]
    pub tombstone: Duration,
    /// Maximum time for which a leaving node announces its leave. It is doubled if nothing was sent by then. 10 ms to 1
    /// min.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "readable::duration"))]
    pub leave_timeout: Duration,
    /// Maximum duration of an exchange over a stream. 10 ms to 10 min.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "readable::duration"))]
    pub stream_timeout: Duration,
    /// Number of inbound streams that an IP address, or all Unix sockets together, can keep while others need them.
    /// Increase it if many members share an address. 1 to 64.
    pub streams_per_source: u8,
    /// Maximum number of members that one member can introduce in a minute. More are rejected and counted. The response
    /// of a seed to a joining node does not count, and members that have failed or left count separately. 1 to 1 048 576.
    pub newcomers_per_minute: u32,
    /// Maximum number of members, including those that failed or left. Beyond it, a new member replaces one that failed
    /// or left. If all are alive, new members are rejected and counted. 2 to 1 048 576.
    pub max_members: u32,
    /// Maximum number of events that wait for the application. More are lost, except the node's last one, and an event
    /// reports their number. 16 to 1 048 576.
    pub max_events: u32,
    /// Number of members to which a node keeps an idle stream, so that all learn within some round trips when a process
    /// ends. It applies once the driver has called [`Node::watch_exits`](crate::Node::watch_exits), as the builders of
    /// all adapters do. 0 to 2; 0 leaves the detection of all failures to probes.
    pub watched_members: u8,
    /// The longest pause that does not count as a failure, such as a garbage collection or a live migration. A member that
    /// is stopped or cut off for less is not declared dead. If it stays unresponsive, all members know of its failure within
    /// three more probe intervals, in 99 % of cases, at any cluster size. From 3 probe intervals to 1 day.
    ///
    /// It replaces the minimum duration of a suspicion. With `None`, as in all presets, that grows with the cluster.
    ///
    /// Each node goes by its own value. It accepts the verdict of a member with a shorter one
    /// at most three probe intervals early.
    #[cfg_attr(feature = "serde", serde(deserialize_with = "readable::optional_duration"))]
    pub tolerated_pause: Option<Duration>,
}

impl Default for Config {
    /// Returns [`Config::lan`]. With the feature `serde`, missing fields have these values.
    fn default() -> Self {
        Self::lan()
    }
}

impl Config {
    /// Changes some settings:
    ///
    /// ```
    /// # use swim_core::Config;
    /// let config = Config::lan().with(|config| config.max_members = 100);
    /// assert_eq!(config.max_members, 100);
    /// ```
    #[must_use]
    pub fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    /// Returns settings for one machine or one rack, with round trips far below 200 ms.
    #[must_use]
    pub const fn local() -> Self {
        Self {
            probe_timeout: Duration::from_millis(200),
            indirect_probes: 1,
            suspicion_multiplier: 3,
            gossip_interval: Duration::from_millis(100),
            gossip_to_dead: Duration::from_secs(15),
            heal_interval: Duration::from_secs(5),
            streams_per_source: 64,
            ..Self::lan()
        }
    }

    /// Returns settings for one data centre, with round trips below 500 ms.
    #[must_use]
    pub const fn lan() -> Self {
        Self {
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            indirect_probes: 3,
            suspicion_multiplier: 4,
            suspicion_max_multiplier: 6,
            health_max: 8,
            gossip_interval: Duration::from_millis(200),
            gossip_fanout: 3,
            retransmit_multiplier: 4,
            gossip_to_dead: Duration::from_secs(30),
            datagram_limit: 1_232,
            heal_interval: Duration::from_secs(10),
            tombstone: Duration::from_secs(24 * 3_600),
            leave_timeout: Duration::from_secs(3),
            stream_timeout: Duration::from_secs(10),
            streams_per_source: 8,
            newcomers_per_minute: 4_096,
            max_members: 16_384,
            max_events: 4_096,
            watched_members: 2,
            tolerated_pause: None,
        }
    }

    /// Returns settings for the internet, with round trips below 3 s.
    #[must_use]
    pub const fn wan() -> Self {
        Self {
            probe_interval: Duration::from_secs(5),
            probe_timeout: Duration::from_secs(3),
            suspicion_multiplier: 6,
            gossip_interval: Duration::from_millis(500),
            gossip_fanout: 4,
            gossip_to_dead: Duration::from_secs(60),
            heal_interval: Duration::from_secs(30),
            tombstone: Duration::from_secs(72 * 3_600),
            stream_timeout: Duration::from_secs(30),
            ..Self::lan()
        }
    }

    /// Checks every field.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] names the first field that is out of range.
    pub fn validate(&self) -> Result<(), ConfigError> {
        const MS: Duration = Duration::from_millis(1);
        const HOUR: Duration = Duration::from_secs(3_600);
        time("probe_interval", self.probe_interval, MS, HOUR)?;
        time("probe_timeout", self.probe_timeout, MS, HOUR)?;
        if self.probe_timeout >= self.probe_interval {
            return Err(ConfigError::NotBelow { field: "probe_timeout", other: "probe_interval" });
        }
        count("indirect_probes", self.indirect_probes, 0, 8)?;
        count("suspicion_multiplier", self.suspicion_multiplier, 1, 100)?;
        count("suspicion_max_multiplier", self.suspicion_max_multiplier, 1, 100)?;
        count("health_max", self.health_max, 0, 32)?;
        time("gossip_interval", self.gossip_interval, MS, Duration::from_secs(60))?;
        count("gossip_fanout", self.gossip_fanout, 1, 16)?;
        count("retransmit_multiplier", self.retransmit_multiplier, 1, 16)?;
        time("gossip_to_dead", self.gossip_to_dead, Duration::ZERO, HOUR)?;
        count("datagram_limit", self.datagram_limit, DATAGRAM_LIMIT_MIN.into(), 65_507)?;
        time("heal_interval", self.heal_interval, 10 * MS, HOUR)?;
        time("tombstone", self.tombstone, Duration::from_secs(1), 30 * 24 * HOUR)?;
        time("leave_timeout", self.leave_timeout, 10 * MS, Duration::from_secs(60))?;
        time("stream_timeout", self.stream_timeout, 10 * MS, Duration::from_secs(600))?;
        count("streams_per_source", self.streams_per_source, 1, 64)?;
        count("newcomers_per_minute", self.newcomers_per_minute, 1, 1 << 20)?;
        count("max_members", self.max_members, 2, MEMBERS_MAX)?;
        count("watched_members", self.watched_members, 0, 2)?;
        count("max_events", self.max_events, 16, 1 << 20)?;
        let Some(pause) = self.tolerated_pause else { return Ok(()) };
        // The shortest probe interval that has room for a timeout.
        time("tolerated_pause", pause, 2 * MS * PAUSE_INTERVALS_MIN, 24 * HOUR)?;
        if pause < self.probe_interval * PAUSE_INTERVALS_MIN {
            let millis = (pause / PAUSE_INTERVALS_MIN).as_millis();
            let probe_interval = Duration::from_millis(u64::try_from(millis).unwrap_or(u64::MAX));
            return Err(ConfigError::PauseTooShort { pause, probe_interval });
        }
        Ok(())
    }

    /// Returns how often a node sends an update in a cluster of `members`.
    ///
    /// With λ = 4, fewer than one update in a hundred misses a member by gossip alone, even if 30 % of the datagrams
    /// are lost. λ = 3 would cost a quarter less.
    ///
    /// SWIM §4.1 requires λ·log n. The natural logarithm and the minimum of 8 also keep the probability of a miss low
    /// in small clusters.
    #[must_use]
    pub fn retransmit_limit(&self, members: usize) -> u16 {
        let wanted = f64::from(self.retransmit_multiplier) * libm::log1p(approx(members));
        whole(libm::ceil(wanted)).clamp(8, 1_000)
    }

    /// Returns how often an update is sent while `queued` updates have to be sent.
    ///
    /// If a thousand members start at once, sending every update as often as usual would take half a minute, and
    /// comparing tables repairs missed ones at a lower cost. So the more updates are queued, the less often each is
    /// sent.
    pub(crate) fn repeats(&self, members: usize, queued: usize) -> u16 {
        let usual = self.retransmit_limit(members);
        let share = usize::from(usual).saturating_mul(BACKLOG) / queued.max(BACKLOG);
        u16::try_from(share).map_or(usual, |share| share.max(REPEATS_MIN))
    }

    /// Returns the duration of a suspicion in a cluster of `members` after a number of confirmations: `max(min, max −
    /// (max − min) · ln(c + 1) / ln(k + 1))` for c of k wanted confirmations (Lifeguard §IV-B). A single accuser may be
    /// cut off itself; several are most likely right. `min` is the [`tolerated_pause`](Self::tolerated_pause), if there
    /// is one.
    #[must_use]
    pub fn suspicion_time(&self, members: usize, confirmations: u8) -> Duration {
        let min = self.tolerated_pause.unwrap_or_else(|| self.scaled_suspicion(members));
        let wanted = self.confirmations_wanted(members);
        if confirmations >= wanted {
            return min;
        }
        let max = self.longest_suspicion(members);
        let certainty = libm::log1p(f64::from(confirmations)) / libm::log1p(f64::from(wanted));
        max - (max - min).mul_f64(certainty)
    }

    /// Returns α intervals, times log10 of the cluster.
    fn scaled_suspicion(&self, members: usize) -> Duration {
        let scale = libm::log10(approx(members.max(1))).max(1.0);
        let intervals = f64::from(self.suspicion_multiplier) * scale;
        Duration::try_from_secs_f64(self.probe_interval.as_secs_f64() * intervals).unwrap_or(Duration::MAX)
    }

    /// Returns the duration of a suspicion with a single accuser. A tolerated pause does not shorten it, because it is
    /// what keeps a slow node from doing harm.
    pub(crate) fn longest_suspicion(&self, members: usize) -> Duration {
        let longest = self.scaled_suspicion(members).saturating_mul(u32::from(self.suspicion_max_multiplier));
        longest.max(self.tolerated_pause.unwrap_or_default())
    }

    /// Returns the number of confirmations that shorten a suspicion to its minimum. It is zero if the cluster has too
    /// few members.
    pub(crate) fn confirmations_wanted(&self, members: usize) -> u8 {
        let wanted = self.suspicion_multiplier.saturating_sub(2);
        if members.saturating_sub(2) < usize::from(wanted) { 0 } else { wanted }
    }

    /// Returns the time in which an update reaches every member in a cluster of `members`. If the tables of two members
    /// differ for longer, they are compared.
    #[must_use]
    pub fn settle_time(&self, members: usize) -> Duration {
        self.gossip_interval.saturating_mul(u32::from(self.retransmit_limit(members)))
    }
}

/// Minimum of [`Config::tolerated_pause`], in probe intervals: one for the probe that fails, one for the probes that
/// confirm it, and one for the messages between them.
pub(crate) const PAUSE_INTERVALS_MIN: u32 = 3;
/// Minimum of [`Config::datagram_limit`].
pub(crate) const DATAGRAM_LIMIT_MIN: u16 = 1_024;
/// Maximum of [`Config::max_members`].
pub(crate) const MEMBERS_MAX: u32 = 1 << 20;
/// Number of queued updates beyond which each is sent less often. About as many fit one datagram.
const BACKLOG: usize = 64;
/// Minimum number of times that an update is sent.
const REPEATS_MIN: u16 = 3;

/// Converts a number of members. Tables have far fewer than 2^32 rows.
fn approx(members: usize) -> f64 {
    f64::from(u32::try_from(members).unwrap_or(u32::MAX))
}

#[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "float casts saturate")]
fn whole(value: f64) -> u16 {
    value as u16
}

fn time(field: &'static str, value: Duration, min: Duration, max: Duration) -> Result<(), ConfigError> {
    if value < min {
        return Err(ConfigError::Below { field, min: Bound::Time(min) });
    }
    if value > max {
        return Err(ConfigError::Above { field, max: Bound::Time(max) });
    }
    Ok(())
}

fn count(field: &'static str, value: impl Into<u32>, min: u32, max: u32) -> Result<(), ConfigError> {
    let value = value.into();
    if value < min {
        return Err(ConfigError::Below { field, min: Bound::Count(min) });
    }
    if value > max {
        return Err(ConfigError::Above { field, max: Bound::Count(max) });
    }
    Ok(())
}

/// Error for a setting that is out of range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// The field is below its minimum.
    #[error("{field} must be at least {min}")]
    Below {
        /// The field of [`Config`].
        field: &'static str,
        /// The minimum.
        min: Bound,
    },
    /// The field is above its maximum.
    #[error("{field} must be at most {max}")]
    Above {
        /// The field of [`Config`].
        field: &'static str,
        /// The maximum.
        max: Bound,
    },
    /// The field is not below another field.
    #[error("{field} must be below {other}")]
    NotBelow {
        /// The field of [`Config`].
        field: &'static str,
        /// The other field.
        other: &'static str,
    },
    /// Nothing can be sent to the advertised address: it is unspecified, has port 0, or is an invalid Unix address
    /// (empty, too long, or a path with a NUL).
    #[error(
        "addr must be one that others can reach: not unspecified (0.0.0.0, ::), not port 0, no Unix address that is \
                 empty, too long, or a path with a NUL"
    )]
    UnusableAddress,
    /// [`Config::tolerated_pause`] is shorter than three probe intervals.
    #[error(
        "a tolerated_pause of {pause:?} needs a probe_interval of at most {probe_interval:?}, and a probe_timeout \
                 below that"
    )]
    PauseTooShort {
        /// The tolerated pause.
        pause: Duration,
        /// The longest probe interval that can keep it.
        probe_interval: Duration,
    },
}

/// Limit of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bound {
    /// A duration.
    Time(Duration),
    /// A number.
    Count(u32),
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(time) => write!(f, "{time:?}"),
            Self::Count(count) => count.fmt(f),
        }
    }
}

#[cfg(feature = "serde")]
impl Config {
    /// Reads a configuration that a person has written, and rejects unknown fields. `Deserialize` ignores them, so that an old
    /// release can read the configuration of a newer one. It also works as `#[serde(deserialize_with = "Config::deserialize_strict")]`.
    ///
    /// # Errors
    ///
    /// Those of `Deserialize`, and one that names the first unknown field.
    pub fn deserialize_strict<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        use serde::de::{Deserialize as _, Error as _, IgnoredAny};

        #[derive(serde::Deserialize)]
        struct Fields {
            #[serde(flatten)]
            config: Config,
            #[serde(flatten)]
            unknown: alloc::collections::BTreeMap<alloc::string::String, IgnoredAny>,
        }

        let Fields { config, unknown } = Fields::deserialize(deserializer)?;
        match unknown.keys().next() {
            Some(name) => Err(D::Error::custom(format_args!("unknown field `{name}`; check its spelling"))),
            None => Ok(config),
        }
    }
}

/// Durations in configuration files: `"2s"`, `"500ms"`, `"1m 30s"`, or as serde writes them.
#[cfg(feature = "serde")]
mod readable {
    use core::fmt;
    use core::time::Duration;

    use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
    use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Unexpected, Visitor};

    /// For `#[serde(deserialize_with)]`. Binary formats have only the form that serde writes.
    pub(super) fn duration<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        if deserializer.is_human_readable() {
            deserializer.deserialize_any(Readable)
        } else {
            Duration::deserialize(deserializer)
        }
    }

    pub(super) fn optional_duration<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<Duration>, D::Error> {
        #[derive(serde::Deserialize)]
        #[serde(transparent)]
        struct Present(#[serde(deserialize_with = "duration")] Duration);

        Ok(Option::deserialize(deserializer)?.map(|Present(time)| time))
    }

    struct Readable;

    impl<'de> Visitor<'de> for Readable {
        type Value = Duration;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a duration such as \"2s\", \"500ms\" or \"1m 30s\"")
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<Duration, E> {
            parse(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Duration, A::Error> {
            Duration::deserialize(MapAccessDeserializer::new(map))
        }

        /// Seconds and nanoseconds.
        fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<Duration, A::Error> {
            Duration::deserialize(SeqAccessDeserializer::new(seq))
        }
    }

    /// Parses numbers that are each followed by a unit.
    fn parse(text: &str) -> Option<Duration> {
        let mut rest = text.trim();
        let mut total = None::<Duration>;
        while !rest.is_empty() {
            let digits = rest.find(|c: char| !c.is_ascii_digit())?;
            let number: u32 = rest[..digits].parse().ok()?;
            let unit = rest[digits..].trim_start();
            let letters = unit.find(|c: char| !c.is_alphabetic()).unwrap_or(unit.len());
            let length = match &unit[..letters] {
                "ms" => Duration::from_millis(1),
                "s" | "sec" => Duration::from_secs(1),
                "m" | "min" => Duration::from_secs(60),
                "h" => Duration::from_secs(3_600),
                "d" => Duration::from_secs(86_400),
                _ => return None,
            };
            total = Some(total.unwrap_or_default().checked_add(length.checked_mul(number)?)?);
            rest = unit[letters..].trim_start();
        }
        total
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn durations_have_a_number_and_a_unit() {
            let ms = |text| parse(text).map(|time| time.as_millis());
            assert_eq!(
                ["2s", "500ms", "1m 30s", "1h", " 3 d "].map(ms),
                [2_000, 500, 90_000, 3_600_000, 259_200_000].map(Some)
            );
            assert_eq!(
                ["", "2", "s", "-1s", "1.5s", "2 weeks", "99999999999s", "4294967295d 1x"].map(ms),
                [None; 8]
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn check(change: impl FnOnce(&mut Config), expected: &str) {
        let mut config = Config::lan();
        change(&mut config);
        assert_eq!(config.validate().expect_err("out of range").to_string(), expected);
    }

    #[test]
    fn the_presets_are_valid() {
        for preset in [Config::local(), Config::lan(), Config::wan()] {
            assert_eq!(preset.validate(), Ok(()));
        }
    }

    /// A value and its neighbours.
    trait Setting: Copy {
        fn below(self) -> Option<Self>;
        fn above(self) -> Option<Self>;
        fn bound(self) -> Bound;
    }

    impl Setting for Duration {
        fn below(self) -> Option<Self> {
            self.checked_sub(Duration::from_nanos(1))
        }

        fn above(self) -> Option<Self> {
            self.checked_add(Duration::from_nanos(1))
        }

        fn bound(self) -> Bound {
            Bound::Time(self)
        }
    }

    macro_rules! counts {
        ($($number:ty),*) => {
            $(impl Setting for $number {
                fn below(self) -> Option<Self> {
                    self.checked_sub(1)
                }

                fn above(self) -> Option<Self> {
                    self.checked_add(1)
                }

                fn bound(self) -> Bound {
                    Bound::Count(self.into())
                }
            })*
        };
    }

    counts!(u8, u16, u32);

    /// Checks that a field accepts both ends of its range, and rejects the values next to them.
    fn hold<S: Setting>(name: &'static str, set: fn(&mut Config, S), least: S, greatest: S) {
        let refusal = |value: S| {
            let mut config = Config::lan();
            set(&mut config, value);
            config.validate().err().filter(|error| !matches!(error, ConfigError::NotBelow { .. }))
        };
        assert_eq!((refusal(least), refusal(greatest)), (None, None), "{name}");
        if let Some(below) = least.below() {
            assert_eq!(refusal(below), Some(ConfigError::Below { field: name, min: least.bound() }));
        }
        let above = greatest.above().expect("a type that holds more than the range");
        assert_eq!(refusal(above), Some(ConfigError::Above { field: name, max: greatest.bound() }));
    }

    /// Checks all fields. A missing one does not compile.
    macro_rules! hold_all {
        ($($field:ident: $least:expr, $greatest:expr;)*) => {
            let Config { tolerated_pause: _, $($field: _),* } = Config::lan();
            $(hold(stringify!($field), |config, value| config.$field = value, $least, $greatest);)*
        };
    }

    #[test]
    fn every_field_has_a_range() {
        let (ms, hour) = (Duration::from_millis(1), Duration::from_secs(3_600));
        hold_all! {
            probe_interval: ms, hour;
            probe_timeout: ms, hour;
            indirect_probes: 0, 8;
            suspicion_multiplier: 1, 100;
            suspicion_max_multiplier: 1, 100;
            health_max: 0, 32;
            gossip_interval: ms, Duration::from_secs(60);
            gossip_fanout: 1, 16;
            retransmit_multiplier: 1, 16;
            gossip_to_dead: Duration::ZERO, hour;
            datagram_limit: 1_024, 65_507;
            heal_interval: ms * 10, hour;
            tombstone: Duration::from_secs(1), hour * 24 * 30;
            leave_timeout: ms * 10, Duration::from_secs(60);
            stream_timeout: ms * 10, Duration::from_secs(600);
            streams_per_source: 1, 64;
            newcomers_per_minute: 1, 1 << 20;
            max_members: 2, MEMBERS_MAX;
            max_events: 16, 1 << 20;
            watched_members: 0, 2;
        }
    }

    #[test]
    fn an_error_names_the_field_and_its_limit() {
        check(|c| c.probe_interval = Duration::ZERO, "probe_interval must be at least 1ms");
        check(|c| c.max_members = u32::MAX, "max_members must be at most 1048576");
        check(|c| c.probe_timeout = c.probe_interval, "probe_timeout must be below probe_interval");
    }

    #[test]
    fn a_pause_that_the_probe_interval_cannot_keep_is_refused_with_the_interval_that_can() {
        let ms = Duration::from_millis;
        check(
            |c| c.tolerated_pause = Some(ms(1_000)),
            "a tolerated_pause of 1s needs a probe_interval of at most 333ms, and a probe_timeout below that",
        );
        check(|c| c.tolerated_pause = Some(Duration::ZERO), "tolerated_pause must be at least 6ms");
        check(|c| c.tolerated_pause = Some(Duration::MAX), "tolerated_pause must be at most 86400s");
        for pause in (6..3_000).map(ms) {
            let mut config = Config { tolerated_pause: Some(pause), ..Config::lan() };
            let Err(ConfigError::PauseTooShort { probe_interval, .. }) = config.validate() else {
                panic!("{pause:?} is accepted");
            };
            (config.probe_interval, config.probe_timeout) = (probe_interval, probe_interval / 2);
            assert_eq!(config.validate(), Ok(()), "{pause:?}");
        }
    }

    #[test]
    fn a_tolerated_pause_is_the_shortest_suspicion_at_any_size_and_does_not_shorten_the_longest() {
        for (pause, longest) in [(5, [24, 72]), (30, [30, 72])] {
            let config = Config { tolerated_pause: Some(Duration::from_secs(pause)), ..Config::lan() };
            let seconds =
                |confirmations| [8, 1_000].map(|n| config.suspicion_time(n, confirmations).as_secs());
            assert_eq!((seconds(2), seconds(0)), ([pause; 2], longest));
        }
    }

    #[test]
    fn updates_are_sent_at_least_eight_times_and_more_often_in_larger_clusters() {
        let repeats = [1, 8, 64, 1_000, 1 << 20].map(|n| Config::lan().retransmit_limit(n));
        assert_eq!(repeats, [8, 9, 17, 28, 56]);
    }

    #[test]
    fn updates_are_sent_less_often_while_many_are_queued_but_at_least_three_times() {
        let repeats = [0, 64, 128, 1_000, usize::MAX].map(|waiting| Config::lan().repeats(1_000, waiting));
        assert_eq!(repeats, [28, 28, 14, 3, 3]);
    }

    #[test]
    fn suspicion_lasts_at_least_alpha_intervals_times_log10_of_the_cluster() {
        let seconds = [0, 1, 3, 10, 100, 1_000].map(|n| Config::lan().suspicion_time(n, u8::MAX).as_secs());
        assert_eq!(seconds, [4, 4, 4, 4, 8, 12]);
    }

    #[test]
    fn every_accuser_shortens_a_suspicion_until_its_minimum() {
        let mut config = Config::lan();
        config.suspicion_multiplier = 5;
        let seconds = [0, 1, 2, 3, 4].map(|accusers| config.suspicion_time(10, accusers).as_millis());
        assert_eq!(seconds, [30_000, 17_500, 10_187, 5_000, 5_000]);
    }

    #[test]
    fn a_suspicion_has_its_minimum_if_too_few_members_can_confirm_it() {
        let config = Config::lan();
        let seconds = [2, 3, 4].map(|members| config.suspicion_time(members, 0).as_secs());
        assert_eq!(seconds, [4, 4, 24]);
    }
}
