//! Translates a replay file in TOML, of format 6, to a scenario. Nothing writes this format any more, so it is frozen.
//!
//! The values of a file are not checked here: the parser of scenarios refuses the invalid ones.

mod membership;
mod messages;

use serde::Deserialize;
use sim::internal::Time;
use sim::scenario::Scenario;

/// A failing run.
pub(super) struct TomlFile {
    /// The violated law.
    pub(super) rule: String,
    /// Version of the simulator that wrote the file.
    pub(super) version: String,
    pub(super) scenario: Scenario,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Tables {
    rule: String,
    by: Writer,
    plan: Option<membership::Plan>,
    messages: Option<messages::Plan>,
}

#[derive(Deserialize)]
struct Writer {
    version: String,
}

impl TomlFile {
    /// Returns whether the text has the table of a plan.
    pub(super) fn recognise(text: &str) -> bool {
        text.lines()
            .map(str::trim_start)
            .any(|line| line.starts_with("[plan]") || line.starts_with("[messages]"))
    }

    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let Tables { rule, by, plan, messages } = toml::from_str(text).map_err(|error| {
            let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
            format!("line {}: {}", before.matches('\n').count() + 1, error.message().replace('\n', ", "))
        })?;
        let text = match (plan, messages) {
            (Some(plan), None) => plan.to_string(),
            (None, Some(plan)) => plan.to_string(),
            _ => return Err("expected either the table [plan] or the table [messages]".into()),
        };
        let scenario = Scenario::parse("plan", &text, None).map_err(|error| {
            let command = text.lines().nth(error.line - 1).unwrap_or_default();
            format!("it translates to the invalid command `{command}`: {}", error.problem)
        })?;
        Ok(Self { rule, version: by.version, scenario })
    }
}

/// Formats a time for a command that does not take 0, or means something else by it.
fn period(ms: u64) -> String {
    if ms == 0 { "0.001 ms".into() } else { Time(ms).to_string() }
}
