//! Handlers: commands that run at events.

use std::fmt;
use std::str::FromStr;

use serf_rpc::Change;

use crate::config::refusal;
use crate::config::value::nearest;
use crate::trouble::{TROUBLE, TroubleKind};

const EVENTS: &str = "member-join, member-leave, member-failed, member-update, member-reap, user, user:NAME, query, \
                      query:NAME, * for all of these, member-banned, trouble, trouble:KIND, state-change, \
                      state-change:CHANNEL and state-change:PREFIX/";

/// The event for a change of a state channel. Without a hyphen, an assignment in a script of several lines could be taken for it.
pub(crate) const STATE_CHANGE: &str = "state-change";

/// Events and a shell command for them: `member-failed,user:deploy=./deploy.sh`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rule {
    pub(crate) events: Vec<String>,
    pub(crate) command: String,
}

impl Rule {
    /// Returns the events separated by commas, with escaped special characters.
    pub(crate) fn events(&self) -> String {
        let escaped = self.events.iter().map(|event| event.replace(',', "\\,").replace('=', "\\="));
        escaped.collect::<Vec<_>>().join(",")
    }

    /// Whether a line begins with events, possibly mistyped, and not with a command or `VARIABLE=`.
    pub(crate) fn begins(line: &str) -> bool {
        let Some(at) = unescaped(line, '=').next() else { return false };
        let events = line[..at].trim_end();
        let looks_like_events = events.starts_with(|c: char| c.is_ascii_alphabetic())
            && events.contains(['-', ':', ','])
            && !events.contains(['$', '"', '\'', '/', ';', '|', '&']);
        parse_events(events).is_ok() || looks_like_events && !events.contains(char::is_whitespace)
    }
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.starts_with("[{") || text.starts_with("{\"") {
            let why = "write events and a command instead of an object, as in member-failed=./page.sh";
            return Err(refusal(text, why));
        }
        if lacks_equals_sign(text) {
            let why =
                "write an equals sign between the events and the command, as in member-failed=./page.sh";
            return Err(refusal(text, why));
        }
        let (events, command) = match unescaped(text, '=').next() {
            Some(at) => (&text[..at], text[at + 1..].trim()),
            // As with Serf, a command without events handles all of them.
            None if parse_events(text).is_err() => ("*", text.trim()),
            None => (text, ""),
        };
        let events = parse_events(events).map_err(|unknown| match unknown.split_once(':') {
            Some((TROUBLE, _)) => {
                refusal(&unknown, format_args!("unknown trouble, expected one of {}", TroubleKind::names()))
            }
            Some((STATE_CHANGE, _)) => refusal(
                &unknown,
                "expected a channel, or a prefix that ends with a slash, as in state-change:flag/",
            ),
            _ => refusal(&unknown, format_args!("unknown event, expected {EVENTS}")),
        })?;
        if command.is_empty() {
            return Err(refusal(text, "missing command, as in member-failed=./page.sh"));
        }
        Ok(Self { events, command: command.into() })
    }
}

/// Parses a list of events. Returns the first invalid one as the error.
fn parse_events(text: &str) -> Result<Vec<String>, String> {
    let event = |item: &str| {
        let item = item.trim().replace("\\,", ",").replace("\\=", "=");
        let is_event = match item.split_once(':') {
            None => {
                ["*", "user", "query", TROUBLE, STATE_CHANGE].contains(&&*item)
                    || item.parse::<Change>().is_ok()
            }
            Some((TROUBLE, kind)) => TroubleKind::find(kind).is_some(),
            // It would match no channel, and nothing would say so.
            Some((STATE_CHANGE, name)) if name.ends_with('*') => false,
            Some((kind, name)) => ["user", "query", STATE_CHANGE].contains(&kind) && !name.is_empty(),
        };
        if is_event { Ok(item) } else { Err(item) }
    };
    let ends = unescaped(text, ',').chain([text.len()]);
    let mut start = 0;
    ends.map(|end| event(&text[std::mem::replace(&mut start, end + 1)..end])).collect()
}

/// Whether events are followed by a space or a colon instead of `=`, as in `member-failed ./page.sh`. As a command,
/// this would run at every event.
fn lacks_equals_sign(text: &str) -> bool {
    let end = unescaped(text, '=').next();
    let Err(unknown) = parse_events(&text[..end.unwrap_or(text.len())]) else { return false };
    let begins_with_event = |item: &str| {
        let word = item.split(char::is_whitespace).next().unwrap_or_default().trim_end_matches([':', ';']);
        let is_event = parse_events(word).is_ok()
            || word.starts_with("member-") && nearest(word, EVENTS.split(", ")).is_some();
        is_event && word.len() < text.trim().len()
    };
    match end {
        Some(_) => unknown.contains(char::is_whitespace) && begins_with_event(&unknown),
        None => begins_with_event(text.trim().split(',').next().unwrap_or_default()),
    }
}

/// Finds the positions of a separator that no backslash precedes.
fn unescaped(text: &str, separator: char) -> impl Iterator<Item = usize> {
    text.match_indices(separator).map(|(at, _)| at).filter(|&at| !text[..at].ends_with('\\'))
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.events(), self.command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_are_parsed_as_by_serf() {
        for (text, written) in [
            ("member-failed,user:deploy=./x --a=b", "member-failed,user:deploy=./x --a=b"),
            ("member-failed, query:up = ./x", "member-failed,query:up=./x"),
            ("./x", "*=./x"),
            ("./member-failed a", "*=./member-failed a"),
            ("*=./x", "*=./x"),
            (r"user:a\,b,query:a\=b=./x", r"user:a\,b,query:a\=b=./x"),
            ("trouble,trouble:wrong-key=./x", "trouble,trouble:wrong-key=./x"),
        ] {
            assert_eq!(text.parse::<Rule>().expect(text).to_string(), written);
        }
        for (text, why) in [
            ("member-failed", "'member-failed': missing command, as in member-failed=./page.sh"),
            ("user=", "'user=': missing command, as in member-failed=./page.sh"),
            ("member-fail=./x", "'member-fail': unknown event, expected member-join, "),
            ("user:=./x", "'user:': unknown event, "),
            (
                "state-change:flag/*=./x",
                "'state-change:flag/*': expected a channel, or a prefix that ends with a slash",
            ),
            ("trouble", "'trouble': missing command, "),
            ("trouble:bloked=./x", "'trouble:bloked': unknown trouble, expected one of zone, failed, "),
            (
                "member-failed ./a",
                "'member-failed ./a': write an equals sign between the events and the command, as in ",
            ),
            ("member-failled ./a", "'member-failled ./a': write an equals sign"),
            ("member-failed: ./a --b=c", "'member-failed: ./a --b=c': write an equals sign"),
            ("member-failed,./a", "'member-failed,./a': write an equals sign"),
            ("member-join, member-fial=./a", "'member-fial': unknown event, "),
            ("member-join, member-failed ./a", "'member-join, member-failed ./a': write an equals sign"),
            ("* ./a", "'* ./a': write an equals sign"),
            (
                r#"[{"event": "user"}]"#,
                r#"'[{"event": "user"}]': write events and a command instead of an object"#,
            ),
        ] {
            let refused = text.parse::<Rule>().expect_err(text);
            assert!(refused.starts_with(why), "{refused}");
        }
    }
}
