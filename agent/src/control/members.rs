//! Members in the form of Serf's RPC protocol, and filters for them.

use std::collections::BTreeMap;

use regex_lite::{Regex, RegexBuilder};
use serde_json::{Value, json};
use serf_rpc::{Member, MembersFiltered, Status};
use swim_core::{Addr, IDENTITY, Instant, Node, State, ZONE, read_zone};

use crate::departures::{Departures, Inherited, UNIX_SOCKET, Verdict};
use crate::registers::{VERSION, is_tag};
use crate::text::printable;

/// Maximum size of a compiled regular expression, in bytes.
const REGEX_SIZE_MAX: usize = 1 << 18;

/// Returns all members, with this node first and dead and left ones last.
pub(crate) fn all(node: &Node, departures: &Departures, now: Instant) -> Vec<Member> {
    let is_leaving = node.local().state() == State::Left;
    let departed = node.departed().filter(|member| !is_leaving || member.name() != node.local().name());
    let local = is_leaving.then(|| node.local());
    let members = local.into_iter().chain(node.members()).chain(departed);
    let listed = members.filter_map(|member| {
        let status = match status(member.state()) {
            Status::Left if is_leaving && member.name() == node.local().name() => Status::Leaving,
            Status::Failed | Status::Left => departures.status_of(&member.to_peer())?,
            status => status,
        };
        let mut listed = to_member(member.name().as_str(), &member.addr(), status, member.listed_registers());
        listed.since = Some(now.since(member.since()).as_secs());
        listed.suspected = member.state() == State::Suspect;
        listed.version = member.register(VERSION).map(|version| String::from_utf8_lossy(version).into());
        listed.datagrams_blocked = member.datagrams_blocked();
        listed.exited = status == Status::Failed && member.has_exited();
        listed.lossy = status == Status::Alive && member.is_lossy();
        // The report of loss is the only reserved register that is not for messaging.
        let reserved = member.registers().filter(|(key, _)| swim_core::is_reserved(key)).count();
        listed.without_topics = status == Status::Alive && reserved == usize::from(member.is_lossy());
        listed.other_version = status == Status::Alive && swim_talk::internal::has_other_version(&member);
        listed.identity = match node.keyring().is_banned(member.name().id()) {
            true => Some("banned".into()),
            // An application can set this register to any text.
            false if !member.has_identity() => None,
            false => member.register(IDENTITY).map(|identity| String::from_utf8_lossy(identity).into()),
        };
        Some(listed)
    });
    let inherited =
        departures.inherited(node, now).into_iter().map(|Inherited { failure, mut registers }| {
            let version = registers.remove(VERSION);
            registers.retain(|key, _| is_tag(key));
            let addr = failure.addr.unwrap_or(UNIX_SOCKET);
            let mut listed = Member::new(failure.name.as_str(), addr, Status::Failed, registers);
            listed.since = Some(failure.age.as_secs());
            listed.version = version;
            listed.exited = failure.verdict == Verdict::Exited;
            listed
        });
    listed.chain(inherited).collect()
}

pub(super) fn to_member<'a>(
    name: &str,
    addr: &Addr,
    status: Status,
    registers: impl Iterator<Item = (&'a str, &'a [u8])>,
) -> Member {
    Member::new(name, addr.as_ip().unwrap_or(UNIX_SOCKET), status, tags(registers))
}

/// Returns the registers as tags. Bytes that are not UTF-8 become U+FFFD.
pub(super) fn tags<'a>(registers: impl Iterator<Item = (&'a str, &'a [u8])>) -> BTreeMap<String, String> {
    let own = registers.filter(|(key, _)| is_tag(key));
    own.map(|(key, value)| (key.into(), String::from_utf8_lossy(value).into())).collect()
}

/// Serf has no status for suspected members. They are alive until they are declared dead.
fn status(state: State) -> Status {
    match state {
        State::Alive | State::Suspect => Status::Alive,
        State::Dead => Status::Failed,
        State::Left => Status::Left,
    }
}

/// Status of suspected members in output and filters. They also match `alive`.
pub(crate) const SUSPECT: &str = "suspect";

/// Rejects a regular expression that matches no status.
pub(crate) fn check_status(text: &str) -> Result<(), String> {
    let known = [Status::Alive, Status::Leaving, Status::Left, Status::Failed, Status::None];
    let mut words = known.into_iter().map(Status::as_str).chain([SUSPECT]);
    let regex = anchored(text)?;
    if words.any(|word| regex.is_match(word)) {
        return Ok(());
    }
    let text = printable(text);
    Err(format!("unknown status {text}: expected alive, suspect, leaving, left or failed"))
}

/// Returns the status, including `suspect`.
pub(crate) fn status_word(member: &Member) -> &'static str {
    if member.suspected { SUSPECT } else { member.status.as_str() }
}

/// Returns the zone of a member. Serf's protocol transfers it as a tag.
pub(crate) fn zone(member: &Member) -> Option<&str> {
    read_zone(member.tags.get(ZONE)?.as_bytes())
}

/// Returns a member as JSON.
pub(crate) fn object(member: &Member) -> Value {
    let tags: &BTreeMap<String, String> = &member.tags;
    json!({
        "name": member.name,
        "addr": member.socket_addr().to_string(),
        "status": status_word(member),
        "since": member.since,
        "version": member.version,
        "zone": zone(member),
        "identity": member.identity,
        "tags": tags,
        "exited": member.exited,
        "lossy": member.lossy,
    })
}

/// Filter for members.
pub(crate) struct Filter {
    name: Option<Regex>,
    status: Option<Regex>,
    tags: Vec<(String, Regex)>,
}

impl Filter {
    pub(crate) fn new(filter: &MembersFiltered) -> Result<Self, String> {
        let optional = |text: &str| (!text.is_empty()).then(|| anchored(text)).transpose();
        Ok(Self {
            name: optional(&filter.name)?,
            status: optional(&filter.status)?,
            tags: compile_all(&filter.tags, anchored)?,
        })
    }

    pub(crate) fn accepts(&self, member: &Member) -> bool {
        let matches =
            |regex: &Option<Regex>, text: &str| regex.as_ref().is_none_or(|regex| regex.is_match(text));
        // As in Serf, a missing tag matches like an empty one.
        let tag = |tag| value(tag, |tag| member.tags.get(tag)).map_or("", String::as_str);
        matches(&self.name, &member.name)
            && (matches(&self.status, member.status.as_str())
                || member.suspected && matches(&self.status, SUSPECT))
            && self.tags.iter().all(|(name, regex)| regex.is_match(tag(name)))
    }
}

/// Returns the value of a tag. The name `zone` also finds the zone, which is listed like a tag.
pub(super) fn value<'a, V: ?Sized>(tag: &str, get: impl Fn(&str) -> Option<&'a V>) -> Option<&'a V> {
    get(tag).or_else(|| if tag == "zone" { get(ZONE) } else { None })
}

/// Compiles the regular expression for each tag.
pub(super) fn compile_all(
    tags: &BTreeMap<String, String>,
    compile: impl Fn(&str) -> Result<Regex, String>,
) -> Result<Vec<(String, Regex)>, String> {
    tags.iter().map(|(tag, text)| Ok((tag.clone(), compile(text)?))).collect()
}

/// Compiles an expression that has to match all of a text.
fn anchored(text: &str) -> Result<Regex, String> {
    unanchored(&format!("^(?:{text})$"))
}

/// Compiles an expression that may match a part of a text.
pub(super) fn unanchored(text: &str) -> Result<Regex, String> {
    let regex = RegexBuilder::new(text).size_limit(REGEX_SIZE_MAX).build();
    regex.map_err(|error| format!("Failed to compile regex: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_matches_whole_values_and_rejects_invalid_expressions() {
        let tags =
            |tags: &[(&str, &str)]| tags.iter().map(|&(tag, value)| (tag.into(), value.into())).collect();
        let web = Member::new("web-1", UNIX_SOCKET, Status::Alive, tags(&[("role", "web")]));
        let mut filter = MembersFiltered::default();
        let accepts = |filter: &MembersFiltered| Filter::new(filter).map(|filter| filter.accepts(&web));
        assert_eq!(accepts(&filter), Ok(true));
        filter.name = "db|web-.".into();
        filter.tags = tags(&[("role", "we.")]);
        assert_eq!(accepts(&filter), Ok(true));
        filter.tags = tags(&[("zone", "|a")]);
        assert_eq!(accepts(&filter), Ok(true), "it has no zone");
        filter.tags = tags(&[("zone", "a")]);
        assert_eq!(accepts(&filter), Ok(false));
        filter.tags.clear();
        filter.name = "web".into();
        assert_eq!(accepts(&filter), Ok(false));
        filter.name = "(".into();
        assert!(accepts(&filter).is_err());
        filter.name = "a{1000}{1000}{1000}".into();
        assert!(accepts(&filter).is_err());
    }

    #[test]
    fn the_filter_for_zone_finds_the_zone_unless_a_tag_has_this_name() {
        let is_found = |tags: &[(&str, &str)], wanted: &str| {
            let filter = MembersFiltered {
                tags: [("zone".into(), wanted.into())].into(),
                ..MembersFiltered::default()
            };
            let tags = tags.iter().map(|&(tag, value)| (tag.into(), value.into())).collect();
            let member = Member::new("a", UNIX_SOCKET, Status::Alive, tags);
            Filter::new(&filter).is_ok_and(|filter| filter.accepts(&member))
        };
        let (zone, tag) = ((ZONE, "eu-1"), ("zone", "b"));
        assert!(is_found(&[zone], "eu-1") && !is_found(&[zone], "us-1"));
        assert!(is_found(&[zone, tag], "b") && !is_found(&[zone, tag], "eu-1"));
    }

    #[test]
    fn the_tag_filter_of_a_query_matches_a_part_of_a_value() {
        let asks = |text: &str| {
            compile_all(&[("role".into(), text.into())].into(), unanchored)
                .map(|tags| tags[0].1.is_match("web"))
        };
        assert_eq!((asks("we"), asks("^we$"), asks("db")), (Ok(true), Ok(false), Ok(false)));
        assert!(asks("(").is_err());
    }
}
