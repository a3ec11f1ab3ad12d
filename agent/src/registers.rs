//! Registers that have a meaning for other nodes: the version, the zone, maintenance and services; and setting the
//! registers of this node.
//!
//! | register | value |
//! |---|---|
//! | `swim/version` | version of the program |
//! | `maintenance` | end in UTC, then the reason: `2026-12-21T10:55:00Z new disk` |
//! | `maintenance/NAME` | the same for another member, which has failed and cannot publish it |
//! | `service/NAME` | `8080` while the service is healthy, `8080 failing: status 503` while it is not |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::{Duration, SystemTime};

use adapter_std::epoch_now;
use swim_core::{
    ClusterId, Config, Fact, IDENTITY, Instant, Keyring, Local, Member, Membership, Name, Node,
    REGISTER_BYTES_MAX, REGISTERS_MAX, RegisterError, SetRegisters, State, ZONE, read_zone,
};

use crate::clock::today;
use crate::text::printable;
use crate::time::{format_date, parse_date};

/// Register with the version of the program.
pub(crate) const VERSION: &str = "swim/version";
/// Register with the end and the reason of a maintenance.
pub(crate) const MAINTENANCE: &str = "maintenance";
/// Prefix of registers about the maintenance of another member.
const MAINTENANCE_OF: &str = "maintenance/";
/// Prefix of registers about services.
pub(crate) const SERVICE_PREFIX: &str = "service/";

/// Maximum number of tags. The version and the topics of a node take the other registers.
const TAGS_MAX: usize = REGISTERS_MAX - 2;

const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");
/// Bytes that the version leaves free for the topics of the member, which may increase.
const SPARE: usize = 1_024;

/// Longest maintenance. A longer one has to be started again, so that none is forgotten.
const MAINTENANCE_MAX: Duration = Duration::from_secs(30 * 86_400);
/// Maximum characters of a reason. They fit a register even if each has four bytes.
const REASON_MAX: usize = 120;
/// Maximum bytes of the published cause of a service failure.
const CAUSE_MAX: usize = 100;

/// Error for an invalid zone name.
pub(crate) const INVALID_ZONE: &str = "a zone name has 1 to 64 bytes and no spaces, such as eu-1";

/// Whether the program itself writes this register. Users neither see nor set it.
pub(crate) fn is_reserved(key: &str) -> bool {
    key == VERSION || key == IDENTITY || swim_talk::is_reserved(key)
}

/// Whether users see a [listed](Member::listed_registers) register as a tag.
pub(crate) fn is_tag(key: &str) -> bool {
    !is_reserved(key)
}

/// Returns whether users see a fact. They do not see the registers that are not tags.
pub(crate) fn is_visible(fact: &Fact) -> bool {
    match fact {
        Fact::Updated { key, .. } => is_tag(key),
        Fact::LossReport { .. } => false,
        _ => true,
    }
}

/// End and reason of a maintenance, during which failures of a host are not reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Maintenance {
    pub(crate) until: SystemTime,
    pub(crate) reason: String,
}

impl Maintenance {
    /// Creates a maintenance that starts now.
    pub(crate) fn new(time: Duration, reason: &str) -> Result<Self, String> {
        if !(Duration::from_secs(1)..=MAINTENANCE_MAX).contains(&time) {
            return Err("a maintenance lasts from 1s to 30days; start it again if it takes longer".into());
        }
        if reason.chars().any(char::is_control) {
            return Err("the reason must be one line without control characters".into());
        }
        if reason.chars().count() > REASON_MAX {
            return Err(format!("the reason must have at most {REASON_MAX} characters"));
        }
        Ok(Self { until: today() + time, reason: reason.trim().into() })
    }

    /// Parses the value of a register. Returns `None` if it does not begin with a time.
    pub(crate) fn read(value: &str) -> Option<Self> {
        let (until, reason) = value.split_once(' ').unwrap_or((value, ""));
        // Members must agree on whether a tag is a maintenance, so its time has one form: that of RFC 3339, in UTC.
        let has_seconds = until.as_bytes().get(16) == Some(&b':');
        let is_utc = until.ends_with('Z') || until.ends_with("+00:00");
        let until = parse_date(until).filter(|_| has_seconds && is_utc)?;
        Some(Self { until, reason: reason.into() })
    }

    /// Parses the value of a register. Returns `None` if the maintenance has ended.
    pub(crate) fn in_force(value: &str) -> Option<Self> {
        Self::read(value).filter(|maintenance| !maintenance.left().is_zero())
    }

    /// Returns the maintenance that a member publishes about itself, unless it has ended.
    pub(crate) fn of(member: &Member<'_>) -> Option<Self> {
        Self::in_force(str::from_utf8(member.register(MAINTENANCE)?).ok()?)
    }

    /// Remaining time; zero once it has ended.
    pub(crate) fn left(&self) -> Duration {
        self.until.duration_since(today()).unwrap_or_default()
    }

    /// End in UTC: `2026-12-21T10:55:00Z`.
    pub(crate) fn end(&self) -> String {
        format_date(self.until)
    }
}

impl fmt::Display for Maintenance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let space = if self.reason.is_empty() { "" } else { " " };
        write!(f, "{}{space}{}", self.end(), self.reason)
    }
}

/// Returns the register for the maintenance of another member.
pub(crate) fn maintenance_of(member: &str) -> String {
    format!("{MAINTENANCE_OF}{member}")
}

/// Returns the other member whose maintenance a register describes.
pub(crate) fn maintained_member(key: &str) -> Option<&str> {
    key.strip_prefix(MAINTENANCE_OF)
}

pub(crate) fn is_maintenance(key: &str) -> bool {
    key == MAINTENANCE || maintained_member(key).is_some()
}

/// Returns the members in maintenance. Registers of other members count only for one that has failed.
pub(crate) fn in_maintenance(node: &Node) -> BTreeSet<String> {
    let all = node.members().chain(node.departed()).filter(|member| Maintenance::of(member).is_some());
    let mut names: BTreeSet<_> = all.map(|member| member.name().to_string()).collect();
    // A member that failed before this node started is not in its table.
    let has_failed = |name: &str| node.member(name).is_none_or(|member| member.state() == State::Dead);
    for member in node.members() {
        let others = member.registers().filter_map(|(key, value)| {
            let name = maintained_member(key).filter(|name| has_failed(name))?;
            Maintenance::in_force(str::from_utf8(value).ok()?).map(|_| name.to_owned())
        });
        names.extend(others);
    }
    names
}

/// Ends the maintenance that this node has begun for a failed member. Values without a date are the user's, and stay.
pub(crate) fn end_maintenance_of<M>(node: &mut M, now: Instant, member: &Name)
where
    M: Membership + SetRegisters,
{
    let key = maintenance_of(member.as_str());
    let value = node.node().local().register(&key).and_then(|value| str::from_utf8(value).ok());
    if value.and_then(Maintenance::read).is_some() {
        // Fails only if the node is leaving.
        let _removed = node.remove(now, &key);
    }
}

/// A service as its member publishes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServiceStatus {
    pub(crate) port: u16,
    /// Cause of the failure, possibly empty; `None` while the service is healthy.
    pub(crate) failing: Option<String>,
}

impl ServiceStatus {
    /// Parses the value of a register. Returns `None` if it does not begin with a port. Programs may write such
    /// registers, too: any text behind the port means that the service is unhealthy.
    pub(crate) fn parse(value: &[u8]) -> Option<Self> {
        let text = str::from_utf8(value).ok()?.trim();
        let (port, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
        let port = port.parse().ok().filter(|port| *port != 0)?;
        if !rest.is_empty() && !rest.starts_with(char::is_whitespace) {
            return None;
        }
        let rest = rest.trim_start();
        let cause = rest.strip_prefix("failing").map_or(rest, |cause| cause.trim_start_matches(':').trim());
        Some(Self { port, failing: (!rest.is_empty()).then(|| cause.into()) })
    }
}

/// Writes the cause in one line that fits a register.
impl fmt::Display for ServiceStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.port)?;
        let Some(cause) = &self.failing else { return Ok(()) };
        f.write_str(" failing")?;
        let words = cause.split(|c: char| c.is_whitespace() || c.is_control());
        let cause = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
        let fits = |&(at, c): &(usize, char)| at + c.len_utf8() <= CAUSE_MAX;
        let cause: String = cause.char_indices().take_while(fits).map(|(_, c)| c).collect();
        if cause.is_empty() { Ok(()) } else { write!(f, ": {}", cause.trim_end()) }
    }
}

/// Returns the unhealthy services of a member with their causes.
pub(crate) fn failing_services(member: &Member<'_>) -> Vec<(String, String)> {
    let services = member.registers().filter_map(|(key, value)| {
        let name = key.strip_prefix(SERVICE_PREFIX)?;
        Some((name.to_owned(), ServiceStatus::parse(value)?.failing?))
    });
    services.collect()
}

/// Rejects an invalid zone name. Any value is valid for other registers.
pub(crate) fn check_zone(key: &str, value: &str) -> Result<(), &'static str> {
    if key == ZONE && read_zone(value.as_bytes()).is_none() { Err(INVALID_ZONE) } else { Ok(()) }
}

/// Registers by key.
pub(crate) type Registers = BTreeMap<String, String>;

/// Returns an error if a node cannot publish these registers.
pub(crate) fn check(registers: &Registers) -> Result<(), String> {
    // Only the protocol knows the limits, so the registers are set on a node that never runs.
    apply(&mut idle_node()?, Instant::ZERO, registers)
}

/// Replaces all registers of a node, except for a maintenance that has not ended.
pub(crate) fn apply<M>(node: &mut M, now: Instant, wanted: &Registers) -> Result<(), String>
where
    M: Membership + SetRegisters,
{
    let local = node.node().local();
    let has_not_ended =
        |value: &[u8]| str::from_utf8(value).is_ok_and(|text| Maintenance::in_force(text).is_some());
    let is_kept = |key: &str, value: &[u8]| match key {
        // The restored state may be from another release.
        VERSION => value == OWN_VERSION.as_bytes(),
        key => !is_tag(key) || is_maintenance(key) && has_not_ended(value),
    };
    let outdated =
        local.listed_registers().filter(|(key, value)| !wanted.contains_key(*key) && !is_kept(key, value));
    let outdated: Vec<_> = outdated.map(|(key, _)| key.to_owned()).collect();
    write(node, now, &outdated, wanted.iter().collect())?;
    publish_version(node, now);
    Ok(())
}

/// Applies the differences between two sets of tags: all of them, or none if one does not fit. Keeps other registers, such
/// as those of a bridge.
pub(crate) fn change<M>(node: &mut M, now: Instant, old: &Registers, new: &Registers) -> Result<(), String>
where
    M: Membership + SetRegisters,
{
    let outdated: Vec<_> = old.keys().filter(|key| !new.contains_key(*key)).cloned().collect();
    let changed = new.iter().filter(|(key, value)| old.get(*key) != Some(value));
    update(node, now, &outdated, &changed.map(|(key, value)| (key.clone(), value.clone())).collect())?;
    publish_version(node, now);
    Ok(())
}

/// Removes and sets registers: all of them, or none if one does not fit.
pub(crate) fn update<M>(
    node: &mut M,
    now: Instant,
    removed: &[String],
    wanted: &Registers,
) -> Result<(), String>
where
    M: Membership + SetRegisters,
{
    // Members receive each write, so it cannot be undone. The changes are tried on a copy first.
    let mut copy = idle_node()?;
    for (key, value) in node.node().local().registers() {
        copy.set(now, key, value).map_err(|error| refused(key, &error))?;
    }
    write(&mut copy, now, removed, wanted.iter().collect())?;
    write(node, now, removed, wanted.iter().collect())
}

/// Removes and sets registers. Values that grow are set last, so that the limit is never exceeded in between.
fn write<M>(
    node: &mut M,
    now: Instant,
    outdated: &[String],
    wanted: Vec<(&String, &String)>,
) -> Result<(), String>
where
    M: Membership + SetRegisters,
{
    for key in outdated {
        node.remove(now, key).map_err(|error| refused(key, &error))?;
    }
    let grows = |(key, value): &(&String, &String)| {
        node.node().local().register(key).is_none_or(|known| known.len() < value.len())
    };
    let (growing, others): (Vec<_>, Vec<_>) = wanted.into_iter().partition(grows);
    for (key, value) in others.into_iter().chain(growing) {
        if node.node().local().register(key) != Some(value.as_bytes()) {
            set(node, now, key, value).map_err(|error| refused(key, &error))?;
        }
    }
    Ok(())
}

/// Sets a register of the user.
pub(crate) fn set<M>(node: &mut M, now: Instant, key: &str, value: &str) -> Result<(), RegisterError>
where
    M: Membership + SetRegisters,
{
    let local = node.node().local();
    let tags = local.listed_registers().filter(|(key, _)| is_tag(key)).count();
    if tags >= TAGS_MAX && local.register(key).is_none() {
        return Err(RegisterError::Full);
    }
    with_room(node, now, |node| node.set(now, key, value.as_bytes()))
}

/// Writes a register. If there is no room for it, removes the version first.
pub(crate) fn with_room<M>(
    node: &mut M,
    now: Instant,
    write: impl Fn(&mut M) -> Result<(), RegisterError>,
) -> Result<(), RegisterError>
where
    M: Membership + SetRegisters,
{
    let written = write(node);
    let has_version = node.node().local().register(VERSION) == Some(OWN_VERSION.as_bytes());
    if written != Err(RegisterError::Full) || !has_version {
        return written;
    }
    node.remove(now, VERSION)?;
    let written = write(node);
    publish_version(node, now);
    written
}

/// Publishes the version, unless there is no room for it or the user has set another one.
fn publish_version<M>(node: &mut M, now: Instant)
where
    M: Membership + SetRegisters,
{
    let local = node.node().local();
    let used: usize = local.registers().map(|(key, value)| key.len() + value.len()).sum();
    if local.register(VERSION).is_none() && used + SPARE <= REGISTER_BYTES_MAX {
        let _full = node.set(now, VERSION, OWN_VERSION.as_bytes());
    }
}

fn refused(key: &str, error: &RegisterError) -> String {
    format!("{}=...: {}", printable(key), describe(error))
}

/// Describes an error for operators, who know registers as tags.
pub(crate) fn describe(error: &impl fmt::Display) -> String {
    let text =
        error.to_string().replace(&format!("{REGISTERS_MAX} registers"), &format!("{TAGS_MAX} registers"));
    text.replace("register", "tag").replace("in sum", "in total")
}

/// Returns a node that never runs.
pub(crate) fn idle_node() -> Result<Node, String> {
    let local = Local {
        cluster: ClusterId::from_name(""),
        name: Name::new("idle").map_err(|error| error.to_string())?,
        addr: std::net::SocketAddr::from(([127, 0, 0, 1], 1)).into(),
        epoch: epoch_now(),
    };
    let node = Node::new(Config::local(), local, Keyring::plain(), [0; 32], Instant::ZERO);
    node.map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use swim_core::{REGISTERS_MAX, ZONE_MAX};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn state_channels_take_no_room_from_an_update_of_tags(
            channels in 0..70_usize,
            kept in 0..4_usize,
            tags in 1..70_usize,
        ) {
            let (mut node, now) = (idle_node().expect("a node"), Instant::ZERO);
            for number in 0..kept {
                node.set(now, &format!("kept{number}"), b"v").expect("it fits");
            }
            for number in 0..channels {
                node.set_state(now, &number.to_string(), b"v").expect("it fits");
            }
            let wanted: Registers = (0..tags).map(|number| (format!("tag{number}"), "x".into())).collect();
            let fits = kept + tags <= REGISTERS_MAX;
            prop_assert_eq!(update(&mut node, now, &[], &wanted).is_ok(), fits);
            let written = node.local().listed_registers().filter(|(key, _)| is_tag(key)).count();
            prop_assert_eq!(written, kept + if fits { tags } else { 0 });
        }
    }

    #[test]
    fn a_maintenance_is_read_as_it_was_written() {
        for reason in ["new disk", ""] {
            let written = Maintenance::new(HOUR, reason).expect("a valid maintenance").to_string();
            let read = Maintenance::in_force(&written).expect("it has not ended");
            assert!(read.reason == reason && read.to_string() == written, "{written}");
        }
        let ended = Maintenance::read("2020-01-31T12:00:00Z new disk").expect("it has an end");
        assert!(ended.left().is_zero() && Maintenance::in_force(&ended.to_string()).is_none());
        for other in [
            "",
            "yes",
            "2020-01-31 new disk",
            "2020-01-31T12:00Z",
            "2020-01-31T12:00+00:00",
            "20200131T120000Z",
        ] {
            assert_eq!(Maintenance::read(other), None, "{other}");
        }
    }

    #[test]
    fn a_reason_is_one_short_line() {
        let longest = "\u{1f527}".repeat(REASON_MAX);
        let written = Maintenance::new(HOUR, &longest).map(|it| it.to_string().len());
        assert!(written.is_ok_and(|len| len <= 512));
        assert!(Maintenance::new(HOUR, &format!("{longest}.")).is_err());
        assert!(Maintenance::new(HOUR, "a\nb").is_err() && Maintenance::new(HOUR, "\x1b[2J").is_err());
        assert!(
            Maintenance::new(Duration::ZERO, "").is_err() && Maintenance::new(HOUR * 24 * 31, "").is_err()
        );
    }

    fn service(port: u16, failing: Option<&str>) -> ServiceStatus {
        ServiceStatus { port, failing: failing.map(Into::into) }
    }

    #[test]
    fn a_service_is_read_as_it_was_written() {
        for (text, status) in [
            ("8080", service(8_080, None)),
            ("8080 failing", service(8_080, Some(""))),
            ("8080 failing: status 503", service(8_080, Some("status 503"))),
        ] {
            assert_eq!(ServiceStatus::parse(text.as_bytes()), Some(status.clone()));
            assert_eq!(status.to_string(), text);
        }
    }

    #[test]
    fn a_service_with_text_behind_its_port_is_unhealthy() {
        assert_eq!(ServiceStatus::parse(b" 8080\n"), Some(service(8_080, None)));
        assert_eq!(ServiceStatus::parse(b"8080 failing:disk full"), Some(service(8_080, Some("disk full"))));
        assert_eq!(ServiceStatus::parse(b"8080 new disk"), Some(service(8_080, Some("new disk"))));
        for text in ["", "0", "65536", "web", "-1", "+80", "80:81", "10.0.0.1:80", "80failing"] {
            assert_eq!(ServiceStatus::parse(text.as_bytes()), None, "{text}");
        }
        assert_eq!(ServiceStatus::parse(b"80 \xff"), None);
    }

    #[test]
    fn the_cause_of_a_failure_is_one_short_line() {
        let written = service(80, Some("\x1b[2J\r\n disk\tfull\0")).to_string();
        assert_eq!(written, "80 failing: [2J disk full");
        assert_eq!(service(80, Some("\n")).to_string(), "80 failing");
        let long = service(80, Some(&"ü ".repeat(1 << 20))).to_string();
        assert!((80..=120).contains(&long.len()) && long.ends_with('ü'), "{long}");
    }

    #[test]
    fn a_zone_needs_a_valid_name() {
        assert_eq!(check_zone(ZONE, "eu-1"), Ok(()));
        assert_eq!(check_zone("role", ""), Ok(()));
        for value in ["", "eu 1", &"z".repeat(ZONE_MAX + 1)] {
            assert_eq!(check_zone(ZONE, value), Err(INVALID_ZONE));
        }
        assert!(INVALID_ZONE.contains(&ZONE_MAX.to_string()));
    }

    #[test]
    fn registers_that_use_all_room_can_swap_their_sizes() {
        let with_short = |short: &str| -> Registers {
            let keys = (b'a'..=b'p').map(|key| char::from(key).to_string());
            keys.map(|key| (key.clone(), if key == short { String::new() } else { "v".repeat(512) }))
                .collect()
        };
        let mut node = idle_node().expect("a node");
        for short in ["p", "a", "p"] {
            assert_eq!(apply(&mut node, Instant::ZERO, &with_short(short)), Ok(()));
            assert_eq!(node.local().register(short), Some(&b""[..]));
        }
    }

    #[test]
    fn the_version_is_published_only_if_there_is_room() {
        let mut node = idle_node().expect("a node");
        let tags = |count: usize, bytes: usize| -> Registers {
            (0..count).map(|number| (format!("key-{number}"), "v".repeat(bytes))).collect()
        };
        assert_eq!(apply(&mut node, Instant::ZERO, &tags(15, 512)), Ok(()));
        assert_eq!(node.local().register(VERSION), None);
        assert_eq!(apply(&mut node, Instant::ZERO, &tags(TAGS_MAX, 1)), Ok(()));
        assert_eq!(set(&mut node, Instant::ZERO, "more", "v"), Err(RegisterError::Full));
        assert_eq!(node.local().register(VERSION), Some(OWN_VERSION.as_bytes()));
    }

    #[test]
    fn the_version_in_a_restored_state_is_replaced() {
        let mut node = idle_node().expect("a node");
        node.set(Instant::ZERO, VERSION, b"0.2.0").expect("room for it");
        assert_eq!(apply(&mut node, Instant::ZERO, &Registers::new()), Ok(()));
        assert_eq!(node.local().register(VERSION), Some(OWN_VERSION.as_bytes()));
        let chosen = Registers::from([(VERSION.into(), "mine".into())]);
        assert_eq!(apply(&mut node, Instant::ZERO, &chosen), Ok(()));
        assert_eq!(node.local().register(VERSION), Some(&b"mine"[..]), "the user has set another one");
    }
}
