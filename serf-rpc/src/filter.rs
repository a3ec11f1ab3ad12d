//! Filters of a client: event types for a stream, and a log level for a monitor.

use std::str::FromStr;

use crate::record::{Change, Record};

/// The events of a [`Stream`](crate::Stream): a comma-separated list of `*`, `user`, `user:NAME`, `query`,
/// `query:NAME`, `member-join`, `member-leave`, `member-failed`, `member-update` and `member-reap`, without spaces. An
/// empty text means `*`.
///
/// swim's agents also support two types that `*` does not include: `missed` reports how many events were
/// [dropped](Record::Missed) because the client reads too slowly, and `member-banned` reports [bans](Change::Banned).
/// With the word `passive`, a client declares that it never responds to queries, so the agent does not keep them open for
/// this client. Serf's agents reject all three.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventFilter(Vec<Kind>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    All,
    Members(Change),
    /// With this name, or with any.
    User(Option<String>),
    Query(Option<String>),
    Missed,
    Passive,
}

/// The error when a filter contains an unknown event type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Invalid event filter")]
#[non_exhaustive]
pub struct InvalidFilter;

impl EventFilter {
    /// Returns whether the filter selects this event.
    #[must_use]
    pub fn accepts(&self, record: &Record) -> bool {
        self.0.iter().any(|kind| match (kind, record) {
            (Kind::Missed, Record::Missed(_)) => true,
            (_, Record::Missed(_)) | (Kind::All, Record::Members { change: Change::Banned, .. }) => false,
            (Kind::All, _) => true,
            (Kind::Members(wanted), Record::Members { change, .. }) => wanted == change,
            (Kind::User(wanted), Record::User { name, .. })
            | (Kind::Query(wanted), Record::Query { name, .. }) => {
                wanted.as_ref().is_none_or(|wanted| wanted == name)
            }
            _ => false,
        })
    }

    /// Returns whether the client has said that it answers no query.
    #[must_use]
    pub fn is_passive(&self) -> bool {
        self.0.contains(&Kind::Passive)
    }
}

impl FromStr for EventFilter {
    type Err = InvalidFilter;

    fn from_str(text: &str) -> Result<Self, InvalidFilter> {
        if text.is_empty() {
            return Ok(Self(vec![Kind::All]));
        }
        let kind = |item: &str| match item.split_once(':') {
            None if item == "*" => Some(Kind::All),
            None if item == "user" => Some(Kind::User(None)),
            None if item == "query" => Some(Kind::Query(None)),
            None if item == "missed" => Some(Kind::Missed),
            None if item == "passive" => Some(Kind::Passive),
            None => Change::named(item).map(Kind::Members),
            Some(("user", name)) => Some(Kind::User(Some(name.into()))),
            Some(("query", name)) => Some(Kind::Query(Some(name.into()))),
            Some(_) => None,
        };
        text.split(',').map(kind).collect::<Option<_>>().map(Self).ok_or(InvalidFilter)
    }
}

/// Severity of a log line, least severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// Single steps, such as each message.
    Trace,
    /// Details for debugging.
    Debug,
    /// Normal operation.
    Info,
    /// Problems that may need attention.
    Warn,
    /// Failures.
    Err,
}

/// The error when a text is not the name of a log level.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Unknown log level: {0}")]
#[non_exhaustive]
pub struct UnknownLevel(String);

impl FromStr for LogLevel {
    type Err = UnknownLevel;

    fn from_str(text: &str) -> Result<Self, UnknownLevel> {
        let levels = [Self::Trace, Self::Debug, Self::Info, Self::Warn, Self::Err];
        let level = levels.into_iter().find(|level| level.as_str().eq_ignore_ascii_case(text));
        level.ok_or_else(|| UnknownLevel(text.into()))
    }
}

impl LogLevel {
    /// Returns the name of the level, as agents write it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Trace => "TRACE",
            Self::Debug => "DEBUG",
            Self::Info => "INFO",
            Self::Warn => "WARN",
            Self::Err => "ERR",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &str) -> Record {
        Record::User { coalesce: false, time: 1, name: name.into(), payload: Vec::new() }
    }

    #[test]
    fn a_filter_accepts_the_events_that_it_lists() {
        let accepts =
            |filter: &str, record: &Record| filter.parse::<EventFilter>().map(|f| f.accepts(record));
        let joined = Record::Members { change: Change::Join, members: Vec::new() };
        for all in ["", "*", "query,*"] {
            assert_eq!((accepts(all, &user("a")), accepts(all, &joined)), (Ok(true), Ok(true)), "{all}");
        }
        assert_eq!(accepts("member-join,user:b", &joined), Ok(true));
        assert_eq!(accepts("member-join,user:b", &user("a")), Ok(false));
        assert_eq!(accepts("member-join,user:b", &user("b")), Ok(true));
        assert_eq!(accepts("*,missed", &Record::Missed(1)), Ok(true));
        assert_eq!(accepts("*", &Record::Missed(1)), Ok(false));
        for invalid in ["user, query", "member", "member-join:a", ",", "USER"] {
            assert_eq!(accepts(invalid, &joined), Err(InvalidFilter), "{invalid}");
        }
    }

    #[test]
    fn the_case_of_a_level_is_ignored_and_an_unknown_one_is_quoted() {
        assert_eq!("Warn".parse(), Ok(LogLevel::Warn));
        let unknown = "Loud".parse::<LogLevel>().expect_err("an unknown level");
        assert_eq!(unknown.to_string(), "Unknown log level: Loud");
    }
}
