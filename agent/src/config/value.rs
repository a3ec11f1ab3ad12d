//! Parses and formats the values of settings.

use std::fmt::Display;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use clap::ValueEnum;
use regex_lite::Regex;
use swim_core::IDENTITY;
use toml::Value;

use crate::config::rule::Rule;
use crate::config::settings::{Setting, Shape};
use crate::credentials::without_keys;
use crate::endpoint::is_switch;
use crate::files::unquoted;
use crate::problem::warn;
use crate::registers::{self, Registers, SERVICE_PREFIX, VERSION, check_zone};
use crate::text::printable;
use crate::time::{format_duration, parse_date, parse_duration};

/// Splits text from the command line or the environment into values. `name` is the key of the setting or an alias,
/// and `origin` the option or variable, for warnings.
pub(crate) fn split_values(setting: &Setting, name: &str, text: &str, origin: &str) -> Vec<String> {
    // In `"$CLI" list "a b"`, the first and the last quote are no pair.
    let has_inner_quotes = text.trim().starts_with(|quote| unquoted(text).contains(quote));
    if setting.key == "discover_command" && has_inner_quotes {
        return vec![text.trim().into()];
    }
    let bare = without_quotes(text, origin);
    match setting.shape {
        Shape::One | Shape::Flag => vec![bare.into()],
        // The name of a file may contain a comma.
        Shape::List if Path::new(bare).exists() => vec![bare.into()],
        // A key file may have comments. Without a key they stay an error, or `plain` of another source could apply.
        Shape::List if setting.key == "secret" && !lines(bare).all(is_comment) => {
            let lines = lines(bare).filter(|line| !is_comment(line));
            lines.flat_map(|line| split(line, |_, _| false)).map(Into::into).collect()
        }
        Shape::List => {
            // And so may the name of a Unix socket.
            let continues = |before: &str, part: &str| before.starts_with("unix:") && !part.contains(':');
            split(bare, continues).into_iter().map(Into::into).collect()
        }
        // The earlier variable had short values, so each comma before an equals sign separates two of them.
        Shape::Pairs if name != setting.key => {
            split(bare, |_, part| !part.contains('=')).into_iter().map(Into::into).collect()
        }
        Shape::Pairs => pairs(bare),
        Shape::Rules => rules(bare),
        // A command may contain any character except a line break.
        Shape::Services => lines(bare).map(Into::into).collect(),
    }
}

/// Returns the `EVENT=COMMAND` of one option. The command may have several lines.
pub(crate) fn script(text: &str, origin: &str) -> Option<String> {
    Some(without_quotes(text, origin)).filter(|script| !script.is_empty()).map(Into::into)
}

/// Rejects a `KEY=VALUE` from the command line or the environment that may be meant as several tags, or without its
/// quotes.
pub(crate) fn check_pair(pair: &str) -> Result<(), String> {
    let Some((_, value)) = pair.split_once('=') else { return Ok(()) };
    let why = if may_hide_a_tag(value) {
        "this may be several tags; give each its own --set, or write the tags in a settings file"
    } else if unquoted(value).len() < value.trim().len() {
        "the quotes would be part of the value; remove them, or write the tag in a settings file"
    } else {
        return Ok(());
    };
    Err(refusal(pair, why))
}

/// Removes quotes around a value. A shell has removed them already, but `docker run --env-file` keeps them.
pub(crate) fn without_quotes<'a>(text: &'a str, origin: &str) -> &'a str {
    let bare = unquoted(text);
    if bare.len() < text.trim().len() {
        warn(&format!("{origin}: the quotes around the value were removed"));
    }
    bare
}

/// Splits text into one rule per line. A line that does not begin with events continues the command before it, unless
/// that is a command for all events, too.
fn rules(text: &str) -> Vec<String> {
    let mut rules: Vec<String> = Vec::new();
    for line in lines(text) {
        match rules.last_mut() {
            Some(script) if Rule::begins(script) && !Rule::begins(line) => {
                script.push('\n');
                script.push_str(line);
            }
            _ => rules.push(line.into()),
        }
    }
    rules
}

fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(str::trim).filter(|line| !line.is_empty())
}

fn is_comment(line: &str) -> bool {
    line.starts_with('#')
}

/// Splits text at commas and line breaks that are followed by `KEY=`. Others belong to the value.
fn pairs(text: &str) -> Vec<String> {
    let pairs = split(text, |_, part| !begins_with_key(part)).into_iter().map(|pair| {
        let Some((key, value)) = pair.split_once('=') else { return pair.into() };
        let (key, value) = (key.trim_end(), value.trim_start());
        format!("{key}={value}")
    });
    pairs.collect()
}

fn begins_with_key(part: &str) -> bool {
    // Any other slash may belong to a value, as in `accept=text/html,text/xml;q=0.9`.
    let part = part.strip_prefix(SERVICE_PREFIX).unwrap_or(part);
    let Some((key, _)) = part.split_once('=') else { return false };
    let key = key.trim_end();
    !key.is_empty()
        && !key.contains(|c: char| c.is_whitespace() || "\"'{}[]():?&".contains(c))
        && !key.contains('/')
}

/// Whether a value continues with a comment line, or with a tag, whose key may have a slash: `example.org/team=db`.
fn may_hide_a_tag(value: &str) -> bool {
    let is_tag = |part: &str| !part.starts_with('/') && begins_with_key(&part.replace('/', ""));
    value.split([',', '\n']).skip(1).map(str::trim).any(is_tag) || lines(value).skip(1).any(is_comment)
}

/// Splits text at commas and line breaks, unless `continues(before, part)` holds. Returns slices, so that no copy of a
/// secret stays in memory.
fn split(text: &str, continues: impl Fn(&str, &str) -> bool) -> Vec<&str> {
    let mut ranges: Vec<Range<usize>> = Vec::new();
    let mut start = 0;
    for piece in text.split_inclusive([',', '\n']) {
        let part = piece.trim_end_matches([',', '\n']);
        let (range, trimmed) = (start..start + part.len(), part.trim());
        start += piece.len();
        match ranges.last_mut() {
            _ if trimmed.is_empty() => {}
            Some(before) if continues(text[before.clone()].trim(), trimmed) => before.end = range.end,
            _ => ranges.push(range),
        }
    }
    ranges.into_iter().map(|range| text[range].trim()).collect()
}

/// Returns the value of a setting with one value. The last option wins.
pub(crate) fn one<'a>(values: &[&'a str]) -> &'a str {
    values.last().copied().unwrap_or_default()
}

/// Formats an error about a value. Possible keys are hidden.
pub(crate) fn refusal(text: &str, why: impl Display) -> String {
    format!("'{}': {why}", excerpt(&without_keys(text)))
}

/// Returns the beginning of a text for an error.
pub(crate) fn excerpt(text: &str) -> String {
    const BYTES_MAX: usize = 300;
    let (start, rest) = text.split_at(text.floor_char_boundary(BYTES_MAX));
    printable(start) + if rest.is_empty() { "" } else { "..." }
}

/// Parses a value, and adds it to the error.
pub(crate) fn read<T, E: Display>(text: &str, read: impl FnOnce(&str) -> Result<T, E>) -> Result<T, String> {
    read(text).map_err(|why| refusal(text, why))
}

pub(crate) fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T, String> {
    read(text, str::parse)
}

pub(crate) fn parse_all<T: FromStr<Err: Display>>(texts: &[&str]) -> Result<Vec<T>, String> {
    texts.iter().map(|text| parse(text)).collect()
}

/// Parses the path of a file.
pub(crate) fn file(text: &str) -> Result<PathBuf, String> {
    let file = PathBuf::from(text);
    let why = if file.exists() {
        return Ok(file);
    } else if text.is_empty() || is_switch(text) {
        "expected the path of a file"
    } else if text.starts_with("~/") {
        "only a shell expands ~; write the full path"
    } else {
        return Ok(file);
    };
    Err(refusal(text, why))
}

pub(crate) fn files(texts: &[&str]) -> Result<Vec<PathBuf>, String> {
    texts.iter().map(|text| file(text)).collect()
}

/// Whether a value contains a variable, as a shell, systemd or a template replaces it: `$NAME`, `${NAME}`, `$(NAME)`,
/// `{{ name }}`, `%H` or `%NAME%`.
pub(crate) fn has_variable(text: &str) -> bool {
    const VARIABLE: &str = r"\$\{?[A-Za-z_]|\$\([A-Za-z_]\w*\)|\{\{|^%([A-Za-z]|\w+%)$";
    Regex::new(VARIABLE).is_ok_and(|variable| variable.is_match(text))
}

/// Whether a tag `KEY=VALUE` has a variable. Other text with such signs is a usual value, such as the name of a class or a hash.
pub(crate) fn has_variable_in_tag(text: &str) -> bool {
    const VARIABLE: &str = r"\$\{\w+\}|=(\$[A-Za-z_]\w*|\$\(\w+\)|\{\{[^{}]*\}\})$";
    Regex::new(VARIABLE).is_ok_and(|variable| variable.is_match(text))
}

/// Parses a duration with a unit.
pub(crate) fn time(text: &str) -> Result<Duration, String> {
    parse_duration(text)
        .map_err(|_| refusal(text, "expected a duration with a unit, such as 500ms, 2s or 1h 30m"))
}

/// Parses a date and time.
pub(crate) fn moment(text: &str) -> Result<SystemTime, String> {
    parse_date(text).ok_or_else(|| refusal(text, "expected a date and a time, such as 2030-01-31T12:00:00Z"))
}

/// Parses a whole number. Returns `largest` for one that exceeds its type, so that the error names the range of the
/// setting.
pub(crate) fn count<T: TryFrom<u64>>(text: &str, largest: T) -> Result<T, String> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_number {
        return Err(refusal(text, "expected a whole number"));
    }
    Ok(text.parse::<u64>().ok().and_then(|number| T::try_from(number).ok()).unwrap_or(largest))
}

pub(crate) fn flag(text: &str) -> Result<bool, String> {
    text.to_ascii_lowercase().parse().map_err(|_| refusal(text, "expected true or false"))
}

/// Parses one of the words of an enumeration.
pub(crate) fn choice<T: ValueEnum>(text: &str) -> Result<T, String> {
    T::from_str(text, true).map_err(|_| {
        let words: Vec<_> = T::value_variants().iter().map(word).collect();
        let near = nearest(text, words.iter().map(String::as_str));
        let hint = near.map_or_else(String::new, |near| format!("; did you mean {near}?"));
        refusal(text, format!("expected one of {}{hint}", words.join(", ")))
    })
}

pub(crate) fn word<T: ValueEnum>(value: &T) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// Returns the known word that was probably meant.
pub(crate) fn nearest<'a>(text: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // Most typing errors change one or two letters. In a short word, two changes make another word.
    let distance_max = if text.len() < 5 { 1 } else { 2 };
    let distance = |known: &str| strsim::damerau_levenshtein(text, known);
    // The distance to a huge text takes seconds.
    known
        .filter(|known| text.len() <= 4 * known.len())
        .min_by_key(|known| distance(known))
        .filter(|known| distance(known) <= distance_max)
}

/// Parses a list of `KEY=VALUE`. The last value of a key wins.
pub(crate) fn registers(texts: &[&str]) -> Result<Registers, String> {
    let pairs = texts.iter().map(|text| {
        let (key, value) =
            text.split_once('=').ok_or_else(|| refusal(text, "expected KEY=VALUE, such as role=web"))?;
        check_zone(key, value).map_err(|why| refusal(text, why))?;
        Ok((key.to_owned(), value.to_owned()))
    });
    let registers = pairs.collect::<Result<Registers, String>>()?;
    if let Some(key) = [VERSION, IDENTITY].into_iter().find(|key| registers.contains_key(*key)) {
        return Err(format!("the node sets {key} itself; choose another key"));
    }
    registers::check(&registers)?;
    Ok(registers)
}

/// Formats a string in TOML, always in one line.
pub(crate) fn quote(text: impl Display) -> String {
    let text = text.to_string();
    match text.contains(['\n', '\r']) {
        // JSON has the same escape sequences, but does not escape DEL.
        true => serde_json::Value::String(text).to_string().replace('\x7f', "\\u007f"),
        false => Value::String(text).to_string(),
    }
}

/// Formats a list of strings in TOML; `None` if it is empty.
pub(crate) fn quote_all<T: Display>(texts: impl IntoIterator<Item = T>) -> Option<String> {
    let quoted: Vec<_> = texts.into_iter().map(quote).collect();
    (!quoted.is_empty()).then(|| format!("[{}]", quoted.join(", ")))
}

pub(crate) fn quote_time(time: Duration) -> String {
    quote(format_duration(time))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::table::find;

    fn typed(name: &str, text: &str) -> Vec<String> {
        split_values(find(name).expect("a setting"), name, text, "here")
    }

    #[test]
    fn commas_and_line_breaks_separate_the_values_of_a_list() {
        assert_eq!(typed("join", "a:1, b:2\r\nc:3,"), ["a:1", "b:2", "c:3"]);
        assert_eq!(typed("join", "unix:/run/a,b,unix:@c"), ["unix:/run/a,b", "unix:@c"]);
        assert_eq!(typed("join", ""), [""; 0]);
    }

    #[test]
    fn a_script_may_have_several_lines() {
        assert_eq!(typed("on", "user:x=./a\nuser:y=./b\n"), ["user:x=./a", "user:y=./b"]);
        assert_eq!(typed("on", "user:x=./a\n  A=1 ./b\n./c"), ["user:x=./a\nA=1 ./b\n./c"]);
        assert_eq!(typed("on", "user:x=./a\nmember-fialed=./b"), ["user:x=./a", "member-fialed=./b"]);
        assert_eq!(typed("on", "./a\n./b"), ["./a", "./b"], "both are for all events");
    }

    #[test]
    fn a_comma_separates_registers_only_before_another_key() {
        assert_eq!(typed("set", "role = web, zone=a"), ["role=web", "zone=a"]);
        assert_eq!(typed("set", "motd=Hello, world"), ["motd=Hello, world"]);
        assert_eq!(typed("set", "at={\"x\": 1, \"y\": \"=\"},z="), ["at={\"x\": 1, \"y\": \"=\"}", "z="]);
        assert_eq!(typed("set", "role"), ["role"]);
        assert_eq!(typed("registers", "a=1,leader=n1, b"), ["a=1", "leader=n1, b"]);
        assert_eq!(typed("registers", "labels=a,b"), ["labels=a,b"]);
    }

    #[test]
    fn a_comma_before_a_path_is_part_of_the_value() {
        for one in ["dirs=log,state/db/,a b=c", "urls=a,state/db?x=1", "accept=a/b,text/xml;q=0.9"] {
            assert_eq!(typed("set", one), [one]);
        }
    }

    #[test]
    fn similar_words_are_suggested_and_others_are_not() {
        let known = || ["name", "bind", "probe_interval"].into_iter();
        assert_eq!(nearest("nmae", known()), Some("name"));
        assert_eq!(nearest("probe_intervall", known()), Some("probe_interval"));
        assert_eq!(nearest("port", known()), None);
    }

    #[test]
    fn a_number_that_exceeds_its_type_becomes_the_largest() {
        assert_eq!(count("300", u8::MAX), Ok(255));
        assert_eq!(count("99999999999999999999999", u16::MAX), Ok(65_535));
        for text in ["", "-1", "1.5", "+1", "x"] {
            assert!(count(text, u8::MAX).is_err(), "{text}");
        }
    }

    #[test]
    fn the_value_of_a_register_may_contain_equals_signs_or_be_empty() {
        let parsed = registers(&["a=b=c", "empty=", "twice=1", "twice=2"]).expect("registers");
        let pairs: Vec<_> = parsed.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
        assert_eq!(pairs, [("a", "b=c"), ("empty", ""), ("twice", "2")]);
    }
}
