//! Settings from a TOML file.

use std::io;
use std::path::Path;

use toml::Spanned;
use toml::de::{DeInteger, DeTable, DeValue};
use zeroize::Zeroizing;

use crate::config::load::{GivenSetting, Layer, Origin};
use crate::config::local_service::LocalService;
use crate::config::settings::{Setting, Settings, Shape};
use crate::config::table::{find, suggest_setting};
use crate::config::value::excerpt;
use crate::files::{self, cannot_read, warn_if_readable};
use crate::problem::Problem;
use crate::text::printable;

/// Maximum size of a settings file. A larger file was probably named by mistake.
const FILE_MAX: usize = 1 << 20;
/// Text copied from a web page may contain these. They look like ordinary spaces.
const NO_BREAK_SPACES: [char; 2] = ['\u{a0}', '\u{202f}'];

/// Reads a settings file.
pub(crate) fn read(file: &Path) -> Result<Layer, Problem> {
    let text = read_text(file).map_err(|error| {
        let is_missing = error.kind() == io::ErrorKind::NotFound;
        let advice = if is_missing { ". Create one with: swim config --example > FILE" } else { "" };
        Problem::usage(format!("{}{advice}", cannot_read("", file, &error)))
    })?;
    let layer = parse(file, &text)?;
    if layer.get("secret").is_some() {
        warn_if_readable(file, "key");
    }
    Ok(layer)
}

/// Reads the text of a settings file, or of a file with the value of one setting.
pub(crate) fn read_text(file: &Path) -> io::Result<Zeroizing<String>> {
    let text = files::read(file, FILE_MAX)?;
    // Allocated once: a buffer that grows would leave copies of a secret in memory.
    let mut lines = Zeroizing::new(String::with_capacity(text.len()));
    // A command of several lines would keep its carriage returns, and a shell takes them for part of a word.
    lines.extend(text.split("\r\n").flat_map(|line| ["\n", line]).skip(1));
    Ok(lines)
}

pub(crate) fn parse(file: &Path, text: &str) -> Result<Layer, Problem> {
    let source = FileText { file, text };
    if text.trim_start().starts_with('{') {
        let why = "this file is JSON, but settings are TOML; write lines such as name = \"alice\"";
        return Err(source.error(0, why));
    }
    // The error does not quote the line, which may contain a secret.
    let table = DeTable::parse(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        let line = text.lines().nth(source.line(at) - 1).unwrap_or_default();
        source.error(at, &explain(line, error.message()))
    })?;
    let mut layer = Layer::default();
    for (key, value) in table.get_ref() {
        let (name, at) = (key.get_ref().as_ref(), key.span().start);
        let setting = find(name).ok_or_else(|| {
            let hint = suggest_setting(name).map_or_else(
                || "`swim config --example` lists all settings".into(),
                |setting| format!("did you mean {}?", setting.key),
            );
            source.error(at, &format!("unknown setting {}; {hint}", excerpt(name)))
        })?;
        let name = setting.names().find(|known| *known == name).unwrap_or(setting.key);
        if let Some(GivenSetting { name: other, .. }) = layer.get(setting.key) {
            return Err(
                source.error(at, &format!("{other} and {name} are the same setting; remove one of them"))
            );
        }
        if setting.shape == Shape::Pairs {
            reject_settings_among_tags(&source, name, value)?;
        }
        let values =
            values_of(setting, value).map_err(|(at, why)| source.error(at, &format!("{name}: {why}")))?;
        let origin = Origin::File { file: file.into(), line: source.line(at), key: name };
        layer.insert(setting, GivenSetting::new(name, values, origin));
    }
    Ok(layer)
}

/// Rejects settings below the header `[set]`, where TOML makes them tags, which all members would read.
fn reject_settings_among_tags(
    source: &FileText<'_>,
    name: &str,
    tags: &Spanned<DeValue<'_>>,
) -> Result<(), Problem> {
    let has_header = source.text.get(tags.span()).is_some_and(|text| text.starts_with('['));
    let (DeValue::Table(table), true) = (tags.get_ref(), has_header) else { return Ok(()) };
    for key in table.keys() {
        let tag = key.get_ref().as_ref();
        let is_quoted = source.text.get(key.span()).is_some_and(|text| text.starts_with(['"', '\'']));
        // The setting `service` has its own header.
        if !is_quoted && find(tag).is_some_and(|setting| setting.shape != Shape::Services) {
            let why = format!(
                "{tag} is a setting, but below [{name}] it would be published as a tag; move it above [{name}], or \
                 write \"{tag}\" in quotes to mean a tag"
            );
            return Err(source.error(key.span().start, &why));
        }
    }
    Ok(())
}

/// Suggests a correction for a line that is not TOML. Returns the message of the parser if there is none.
fn explain(line: &str, message: &str) -> String {
    let line = line.trim_ascii_start();
    let name_len = line.find(|c: char| !(c.is_alphanumeric() || "_-".contains(c))).unwrap_or(line.len());
    let (name, rest) = line.split_at(name_len);
    let rest = rest.trim_start();
    let value = rest.strip_prefix('=').map(str::trim_start).unwrap_or_default();
    let is_windows_path = matches!(
        value.as_bytes(),
        [b'"', letter, b':', b'\\', ..] if letter.is_ascii_alphabetic()
    );
    if message == "duplicate key" {
        "this setting occurs twice; remove one of them".into()
    } else if let Some(space) = line.chars().find(|c| NO_BREAK_SPACES.contains(c)) {
        format!(
            "this line has a no-break space (U+{:04X}); replace it with an ordinary space",
            u32::from(space)
        )
    } else if name.is_empty() {
        message.into()
    } else if rest.starts_with(':') {
        format!("write an equals sign instead of the colon: {name} = ...")
    } else if is_windows_path {
        format!("between double quotes, a backslash is an escape character; write {name} = 'C:\\...'")
    } else if value.starts_with(['“', '”', '„', '‘', '’']) {
        format!("typographic quotes are not valid; write {name} = \"...\"")
    } else if value.starts_with(|c: char| c.is_alphanumeric() || "/.@_".contains(c)) {
        // The word may be invalid even with quotes.
        let setting = find(name).filter(|setting| matches!(setting.shape, Shape::One | Shape::Flag));
        let word = value.split('#').next().unwrap_or_default().trim();
        match setting.and_then(|setting| (setting.set)(&mut Settings::default(), &[word]).err()) {
            Some(why) => format!("{name}: {why}"),
            None => format!("text needs quotes; write {name} = \"...\""),
        }
    } else {
        message.into()
    }
}

/// Converts a value to the text that all sources share. An error has the offset of the invalid part.
fn values_of(setting: &Setting, value: &Spanned<DeValue<'_>>) -> Result<Vec<String>, (usize, String)> {
    let single = |value: &DeValue<'_>| scalar(setting, value).ok_or_else(|| expected(setting.shape, value));
    let values = match (setting.shape, value.get_ref()) {
        (Shape::List, DeValue::Array(items)) => items.iter().map(|item| single(item.get_ref())).collect(),
        (Shape::One | Shape::Flag | Shape::List, value) => single(value).map(|value| vec![value]),
        (Shape::Pairs, DeValue::Table(table)) => {
            let pairs = table.iter().map(|(key, value)| match key.get_ref() {
                key if key.contains('=') => {
                    Err(format!("'{}': a key cannot contain an equals sign", printable(key)))
                }
                key => Ok(format!("{key}={}", single(value.get_ref())?)),
            });
            pairs.collect()
        }
        (Shape::Rules, DeValue::Array(items)) => items.iter().map(|item| rule(item.get_ref())).collect(),
        (Shape::Services, DeValue::Array(items)) => {
            let mut services = Vec::new();
            for item in items {
                let added =
                    service(setting, item.get_ref()).and_then(|service| service.add_to(&mut services));
                added.map_err(|why| (item.span().start, why))?;
            }
            Ok(services.iter().map(ToString::to_string).collect())
        }
        (Shape::Pairs | Shape::Rules | Shape::Services, value) => Err(expected(setting.shape, value)),
    };
    values.map_err(|why| (value.span().start, why))
}

/// Converts a table with `event` and `run`, or a text as on the command line.
fn rule(value: &DeValue<'_>) -> Result<String, String> {
    let table = match value {
        DeValue::String(text) => return Ok(text.to_string()),
        DeValue::Table(table) => table,
        other => return Err(expected(Shape::Rules, other)),
    };
    check_fields(table, "on", &["event", "run"])?;
    let text_of = |value: &DeValue<'_>| match value {
        DeValue::String(text) => Ok(text.to_string()),
        other => Err(expected(Shape::Rules, other)),
    };
    let events = match table.get("event").map(Spanned::get_ref) {
        None => "*".into(),
        Some(DeValue::Array(items)) => {
            items.iter().map(|item| text_of(item.get_ref())).collect::<Result<Vec<_>, _>>()?.join(",")
        }
        Some(value) => text_of(value)?,
    };
    let run = table.get("run").map_or(Ok(String::new()), |run| text_of(run.get_ref()))?;
    Ok(format!("{events}={run}"))
}

/// Converts a table with `name`, `port` and `check`, or a text as in the environment.
fn service(setting: &Setting, value: &DeValue<'_>) -> Result<LocalService, String> {
    let table = match value {
        DeValue::String(text) => return text.parse(),
        DeValue::Table(table) => table,
        other => return Err(expected(Shape::Services, other)),
    };
    check_fields(table, "service", &["name", "port", "check"])?;
    let text_of = |key: &str| {
        let value = table.get(key).and_then(|value| scalar(setting, value.get_ref()));
        value.ok_or_else(|| format!("missing {key}, as in {}", setting.sample))
    };
    LocalService::new(text_of("name")?.trim(), text_of("port")?.trim(), &text_of("check")?)
}

/// Rejects unknown fields of a table. They are often settings that the user has written below it.
fn check_fields(table: &DeTable<'_>, name: &str, fields: &[&str]) -> Result<(), String> {
    match table.keys().find(|key| !fields.contains(&key.get_ref().as_ref())) {
        None => Ok(()),
        Some(other) => Err(format!(
            "unknown field {}, expected {}; other settings must be above [[{name}]]",
            printable(other.get_ref()),
            fields.join(" and ")
        )),
    }
}

fn scalar(setting: &Setting, value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) => Some(integer(setting, number)),
        DeValue::Boolean(flag) => Some(flag.to_string()),
        DeValue::Datetime(time) => Some(time.to_string()),
        DeValue::Float(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

/// Converts a number to decimal digits, but a file mode keeps its octal ones.
fn integer(setting: &Setting, number: &DeInteger<'_>) -> String {
    let digits = number.as_str().trim_start_matches('+');
    match number.radix() {
        10 => digits.into(),
        8 if setting.key == "socket_mode" => digits.into(),
        radix => u128::from_str_radix(digits, radix).unwrap_or(u128::MAX).to_string(),
    }
}

fn expected(shape: Shape, value: &DeValue<'_>) -> String {
    let form = match shape {
        Shape::One => "one value, such as \"text\", 7 or \"2s\"",
        Shape::Flag => "true or false",
        Shape::List => "a list of strings, such as [\"one\", \"two\"]",
        Shape::Pairs => "a table of strings, such as { role = \"web\" }",
        Shape::Rules => "a list of tables, such as [{ event = \"member-failed\", run = \"./page.sh\" }]",
        Shape::Services => "a list of tables, each below [[service]]",
    };
    format!("expected {form}, not a value of type {}", value.type_str())
}

/// A settings file, to add the line to errors.
struct FileText<'a> {
    file: &'a Path,
    text: &'a str,
}

impl FileText<'_> {
    fn line(&self, offset: usize) -> usize {
        let before = self.text.as_bytes().get(..offset).unwrap_or(self.text.as_bytes());
        before.iter().filter(|&&byte| byte == b'\n').count() + 1
    }

    fn error(&self, offset: usize, why: &str) -> Problem {
        let (file, line) = (self.file.display(), self.line(offset));
        Problem::usage(format!("{file}:{line}: {}", why.replace('\n', ", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_the_value_of_a_setting_has_no_carriage_returns() {
        let file = std::env::temp_dir().join(format!("swim-value-{}", std::process::id()));
        std::fs::write(&file, "echo a\r\necho b\r\n").expect("a writable directory");
        let text = read_text(&file).expect("a file");
        std::fs::remove_file(file).expect("a file");
        assert_eq!(*text, "echo a\necho b\n");
    }
}
