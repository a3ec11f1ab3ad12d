//! Formats facts, durations and untrusted text for people.

use std::fmt::Display;
use std::time::{Duration, SystemTime};

use anstyle::{AnsiColor, Style};
use swim_core::{Addr, Fact, JoinFailure, Name, Peer, Stats};

use crate::time::format_date;

/// A line of output in columns: label, subject, detail.
pub(crate) struct Line {
    kind: Label,
    subject: String,
    detail: String,
}

/// The label of a line, and its colour.
#[derive(Clone, Copy)]
pub(crate) struct Label {
    word: &'static str,
    color: Option<AnsiColor>,
}

impl Label {
    pub(crate) const fn plain(word: &'static str) -> Self {
        Self { word, color: None }
    }

    pub(crate) const fn good(word: &'static str) -> Self {
        Self { word, color: Some(AnsiColor::Green) }
    }

    pub(crate) const fn warning(word: &'static str) -> Self {
        Self { word, color: Some(AnsiColor::Yellow) }
    }

    pub(crate) const fn bad(word: &'static str) -> Self {
        Self { word, color: Some(AnsiColor::Red) }
    }

    pub(crate) const fn gone(word: &'static str) -> Self {
        Self { word, color: Some(AnsiColor::Blue) }
    }

    pub(crate) const fn info(word: &'static str) -> Self {
        Self { word, color: Some(AnsiColor::Cyan) }
    }

    pub(crate) const fn word(self) -> &'static str {
        self.word
    }
}

impl Line {
    pub(crate) fn new(kind: Label, subject: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { kind, subject: subject.into(), detail: detail.into() }
    }

    /// Creates the line for a fact.
    pub(crate) fn of(fact: &Fact) -> Self {
        match fact {
            Fact::Joined { member } => about(Label::good("joined"), member, ""),
            Fact::Suspected { member, by } => {
                about(Label::warning("suspected"), member, &format!("by {}", reporter(by.as_ref())))
            }
            Fact::Refuted { member } => about(Label::good("refuted"), member, "it is alive"),
            Fact::Restarted { member } => about(Label::good("restarted"), member, "it started again"),
            Fact::AddressChanged { member, from } => {
                about(Label::info("moved"), member, &format!("previously at {from}"))
            }
            Fact::Failed { member, by } => {
                about(Label::bad("failed"), member, &format!("declared by {}", reporter(by.as_ref())))
            }
            Fact::Left { member } => about(Label::gone("left"), member, ""),
            Fact::Updated { member, key, value } => {
                Self::new(Label::info("updated"), show(member), assignment(key, value.as_deref()))
            }
            Fact::Forgotten { member } => Self::new(
                Label::gone("forgotten"),
                show(member),
                "removed from the list of members; its name is free again",
            ),
            Fact::HasJoined { seed } => Self::new(Label::good("in cluster"), "", format!("through {seed}")),
            Fact::JoinFailed { seed, reason, retry_in } => {
                Self::new(Label::bad("join failed"), "", join_failed(seed, join_failure(*reason), *retry_in))
            }
            Fact::SelfRefuted { .. } => Self::new(Label::warning("suspected"), "", fact.to_string()),
            Fact::NameConflict { .. } | Fact::NameClaimed { .. } => {
                Self::new(Label::bad("conflict"), "", fact.to_string())
            }
            // The text of the fact contains the key's ID in packets, which no command accepts or prints.
            Fact::KeyMismatch { member, key: Some(_) } => {
                let text = "its packets are sealed with a key that this node does not have";
                Self::new(Label::bad("wrong key"), show(member), text)
            }
            Fact::KeyMismatch { member, key: None } => {
                Self::new(Label::bad("no key"), show(member), fact.to_string())
            }
            Fact::DatagramsBlocked { member } => {
                about(Label::warning("blocked"), member, "it responds over TCP, but UDP datagrams are lost")
            }
            Fact::SelfUnreachable { .. } => Self::new(Label::bad("unreachable"), "", fact.to_string()),
            Fact::ZoneUnreachable { zone } => {
                let text = "its members do not respond; their events are hidden until they do";
                Self::new(Label::bad("zone lost"), printable(zone), text)
            }
            Fact::ZoneReachable { zone } => {
                Self::new(Label::good("zone back"), printable(zone), "its members respond again")
            }
            Fact::Banned { member } => Self::new(Label::bad("banned"), show(member), "by the operator"),
            Fact::Exited { member } => {
                Self::new(Label::bad("exited"), show(member), "its process has ended; its host responds")
            }
            Fact::HasLeft => Self::new(Label::gone("left"), "", fact.to_string()),
            Fact::Lagged { .. } => Self::new(Label::bad("lagged"), "", fact.to_string()),
            // `Fact` may get new variants.
            other => Self::new(Label::plain(other.kind()), "", other.to_string()),
        }
    }

    /// Appends a remark.
    pub(crate) fn remark(mut self, remark: &str) -> Self {
        if !self.detail.is_empty() {
            self.detail.push_str("  ");
        }
        self.detail.push_str(remark);
        self
    }

    /// Whether the line reports a problem.
    pub(crate) fn is_alarming(&self) -> bool {
        matches!(self.kind.color, Some(AnsiColor::Red | AnsiColor::Yellow))
    }

    /// Returns the text without columns or colours.
    pub(crate) fn in_words(&self) -> String {
        let Self { kind, subject, detail } = self;
        let words = [kind.word, subject, detail].into_iter().flat_map(|part| part.split(' '));
        words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
    }

    /// Returns the columns, after the date in UTC and the time since the start.
    pub(crate) fn with_time(&self, date: SystemTime, time: Duration) -> String {
        let date = format_date(date);
        let time = format!("+{:.3}s", time.as_secs_f64());
        format!("{date} {time:>10}  {}", self.in_columns())
    }

    /// Returns the columns without a time, for a journal that adds its own.
    pub(crate) fn in_columns(&self) -> String {
        let Self { kind: Label { word, color }, subject, detail } = self;
        let style = Style::new().fg_color(color.map(Into::into));
        format!("{style}{word:<11}{style:#}  {subject:<10}  {detail}").trim_end().to_owned()
    }
}

fn about(kind: Label, member: &Peer, remark: &str) -> Line {
    let line = Line::new(kind, show(&member.name), format!("{:<21}", member.addr.to_string()));
    if remark.is_empty() { line } else { line.remark(remark) }
}

pub(crate) fn show(name: &Name) -> String {
    printable(name.as_str())
}

fn reporter(by: Option<&Name>) -> String {
    by.map_or_else(|| "an unknown member".into(), show)
}

/// Formats a register: `role = web` or `role removed`.
pub(crate) fn assignment(key: &str, value: Option<&[u8]>) -> String {
    let key = printable(key);
    match value {
        None => format!("{key} removed"),
        Some(value) => format!("{key} = {}", printable_bytes(value)),
    }
}

/// Like [`printable`], for bytes that may not be text.
pub(crate) fn printable_bytes(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), printable)
}

pub(crate) fn hexadecimal(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Explains why a node could not join through an address, and when it tries again.
pub(crate) fn join_failed(seed: &Addr, reason: impl Display, retry_in: Option<Duration>) -> String {
    let next = match retry_in {
        Some(pause) => format!("Trying again in {}", readable(pause)),
        None => "Trying the other addresses".into(),
    };
    format!("{seed}: {reason}. {next}")
}

/// Describes what the node has observed of a peer that it could not join, and what to check.
pub(crate) fn join_failure(reason: JoinFailure) -> String {
    let text = match reason {
        JoinFailure::TimedOut => {
            "it did not respond in time; check its process, and firewalls in both directions"
        }
        JoinFailure::Refused => {
            "it closed the connection without a response; check that it is a swim node, its log, and the keys and \
             identities of both nodes"
        }
        JoinFailure::BadAnswer => {
            "its response cannot be parsed; compare key, cluster and name of both nodes"
        }
        JoinFailure::NoIdentity => {
            "it requires an identity, and this node has none; see `swim keygen --member`"
        }
        other => return other.to_string(),
    };
    text.into()
}

/// Summarises the counters of a node.
pub(crate) fn summary(stats: &Stats) -> String {
    let Stats { datagrams_sent, datagrams_received, .. } = stats;
    let drops: Vec<_> = stats
        .drops()
        .filter(|&(_, count)| count > 0)
        .map(|(reason, count)| format!("{reason} {count}"))
        .collect();
    let drops = if drops.is_empty() { "nothing".into() } else { drops.join(", ") };
    format!("sent {datagrams_sent} and received {datagrams_received} datagrams; dropped {drops}")
}

/// Formats a number with its noun: `1 member`, `3 members`.
pub(crate) fn count(number: usize, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}

/// Maximum number of members to name in a line.
const NAMED_MAX: usize = 3;

/// Lists the first names: `db-1, db-2, db-3 and 4 more`.
pub(crate) fn abbreviate<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let names: Vec<_> = names.collect();
    let named = names.iter().take(NAMED_MAX).map(|name| printable(name)).collect::<Vec<_>>().join(", ");
    match names.len().saturating_sub(NAMED_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}

/// Formats a duration for people: `250 ms`, `1.73 s`, `1 min 23 s`.
pub(crate) fn readable(time: Duration) -> String {
    match time.as_secs() {
        0 => format!("{:.0} ms", time.as_secs_f64() * 1e3),
        1..60 => format!("{:.2} s", time.as_secs_f64()),
        seconds => format!("{} min {} s", seconds / 60, seconds % 60),
    }
}

/// Escapes control characters, so that text from another host cannot move the cursor or change colours.
pub(crate) fn printable(text: &str) -> String {
    let escape = |c: char| match c {
        '\'' | '"' => c.to_string(),
        _ => c.escape_debug().to_string(),
    };
    text.chars().map(escape).collect()
}

/// Replaces characters that control a terminal or the direction of text, except line feeds. `escape` gets their number.
pub(crate) fn escape_controls(text: &str, escape: impl Fn(u32) -> String) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        let is_layout = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        match is_layout || c.is_control() && c != '\n' {
            true => escaped.push_str(&escape(c.into())),
            false => escaped.push(c),
        }
    }
    escaped
}

/// Escapes a line that [`printable`] may have escaped before. Backslashes stay single.
pub(crate) fn one_line(text: &str) -> String {
    text.split('\\').map(printable).collect::<Vec<_>>().join("\\")
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::time::UNIX_EPOCH;

    use super::*;

    #[test]
    fn a_failed_join_has_a_cause_and_the_time_of_the_next_attempt() {
        let seed = SocketAddr::from(([127, 0, 0, 1], 7001)).into();
        let (reason, retry_in) = (JoinFailure::BadAnswer, Some(Duration::from_millis(1_200)));
        let line = Line::of(&Fact::JoinFailed { seed, reason, retry_in });
        let reason = join_failure(reason);
        assert_eq!(line.detail, format!("127.0.0.1:7001: {reason}. Trying again in 1.20 s"));
    }

    #[test]
    fn columns_are_aligned() {
        let line = Line::new(Label::plain("left"), "bob", "127.0.0.1:7002");
        let without_subject = Line::new(Label::plain("accused"), "", "by others");
        let at = Duration::from_millis(1_234);
        let date = UNIX_EPOCH + Duration::from_secs(3_723);
        assert_eq!(
            line.with_time(date, at),
            "1970-01-01T01:02:03Z    +1.234s  left         bob         127.0.0.1:7002"
        );
        assert_eq!(
            without_subject.with_time(date, at),
            "1970-01-01T01:02:03Z    +1.234s  accused                  by others"
        );
        assert_eq!(without_subject.in_columns(), "accused                  by others");
        let padded = Line::new(Label::plain("left"), "bob", "127.0.0.1:7002         ").remark("2 members");
        assert_eq!(padded.in_words(), "left bob 127.0.0.1:7002 2 members");
    }

    #[test]
    fn registers_that_are_not_text_are_escaped() {
        assert_eq!(assignment("k", Some(&[0xff, b'a', 0])), "k = \\xffa\\x00");
        assert_eq!(assignment("k\x1b", None), "k\\u{1b} removed");
    }

    #[test]
    fn durations_are_readable() {
        let readable = |ms| readable(Duration::from_millis(ms));
        assert_eq!(
            [0, 999, 1_000, 1_734, 83_000].map(readable),
            ["0 ms", "999 ms", "1.00 s", "1.73 s", "1 min 23 s"]
        );
    }

    #[test]
    fn a_line_is_escaped_once() {
        let escaped = printable("a\\b\n\x1b");
        assert_eq!(one_line(&escaped), escaped);
        assert_eq!(one_line("a\nb"), "a\\nb");
    }

    #[test]
    fn control_characters_are_escaped_and_quotes_are_not() {
        assert_eq!(printable("Zoë's \"db\"\x1b[2J\r\n"), "Zoë's \"db\"\\u{1b}[2J\\r\\n");
    }
}
