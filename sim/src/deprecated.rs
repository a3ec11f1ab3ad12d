//! Former descriptions of runs. Each is translated to a [`Scenario`], which took their place.
//!
//! This module is frozen: it gets fixes, and no new features.

#![allow(deprecated, missing_docs)]

pub(crate) mod messages;
mod shrinker;
pub(crate) mod swarm;
pub mod thieves;

use std::fmt;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::Violation;
use crate::play::scenario::{Scenario, Time};

/// Last format of replay files. Later releases save failing runs as scenarios.
const FORMAT: u32 = 6;
const COMMIT: &str = env!("SIM_COMMIT");
const UNKNOWN: &str = "unknown";

/// A run of a sweep in a file of an earlier release.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[deprecated(note = "a scenario with a seed is a run, and `Scenario::parse` reads it")]
pub struct Replay {
    /// The violated law.
    pub rule: String,
    /// The simulator that wrote the file.
    pub by: Build,
    pub plan: swarm::Plan,
}

/// A simulator that wrote replay files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[deprecated(note = "scenarios do not name what wrote them")]
pub struct Build {
    pub version: String,
    /// Format of its files.
    pub format: u32,
    /// Commit, or `unknown`.
    pub commit: String,
}

impl Build {
    /// Returns this one.
    #[must_use]
    pub fn here() -> Self {
        Self { version: env!("CARGO_PKG_VERSION").into(), format: FORMAT, commit: COMMIT.into() }
    }

    /// Whether its files may give other runs here.
    #[must_use]
    pub fn is_elsewhere(&self) -> bool {
        let here = Self::here();
        let other_commit = self.commit != here.commit && self.commit != UNKNOWN && here.commit != UNKNOWN;
        self.version != here.version || self.format != here.format || other_commit
    }
}

impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { version, format, commit } = self;
        write!(f, "version {version}, format {format}, commit {commit}")
    }
}

/// Reads and writes files with a plan of this type, whose text is a scenario.
macro_rules! replay_file {
    ($plan:ident: $type:ty) => {
        impl Replay {
            /// Returns the file for a plan that violated this law.
            #[must_use]
            pub fn new($plan: $type, rule: &str) -> Self {
                Self { rule: rule.to_owned(), by: Build::here(), $plan }
            }

            /// Reads a file.
            ///
            /// # Errors
            ///
            /// Describes where the text is wrong.
            pub fn parse(text: &str) -> Result<Self, String> {
                let replay: Self = $crate::deprecated::read(text)?;
                replay.$plan.validate()?;
                Ok(replay)
            }

            /// Returns the text of the file.
            #[must_use]
            pub fn text(&self, violation: &Violation) -> String {
                let violation = violation.to_string().replace('\n', " ");
                format!("# {violation}\n# Run it again: sim replay FILE\n\n{self}")
            }
        }

        impl $type {
            /// Translates the plan to a scenario.
            ///
            /// # Errors
            ///
            /// Describes the first invalid line.
            pub fn scenario(&self) -> Result<Scenario, String> {
                Scenario::parse("plan", &self.to_string(), None).map_err(|error| error.to_string())
            }

            /// Checks that it can be run.
            ///
            /// # Errors
            ///
            /// A description for the author of the file.
            pub fn validate(&self) -> Result<(), String> {
                self.check()?;
                self.scenario().map(drop)
            }
        }

        impl fmt::Display for Replay {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&toml::to_string(self).map_err(|_| fmt::Error)?)
            }
        }
    };
}
use replay_file;

replay_file!(plan: swarm::Plan);

impl Replay {
    /// Maximum length of a file that people want to read, in bytes.
    pub const READABLE: usize = 10 * 1_024;
}

/// Reads a file of either kind, and refuses keys that it would ignore.
fn read<R: DeserializeOwned + Serialize>(text: &str) -> Result<R, String> {
    // Not a table of TOML, whose integers end below the largest seeds.
    let keys = |text: &str| toml::from_str::<Map<String, Value>>(text).unwrap_or_default();
    let given = keys(text);
    let replay: R = toml::from_str(text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        let error =
            format!("line {}: {}", before.matches('\n').count() + 1, error.message().replace('\n', ", "));
        match given.get("by").and_then(|by| Build::deserialize(by).ok()) {
            Some(by) if by.is_elsewhere() => {
                format!("written by {by}, and this is {}: {error}", Build::here())
            }
            _ => error,
        }
    })?;
    let understood = keys(&toml::to_string(&replay).map_err(|error| error.to_string())?);
    match unknown_key(&given.into(), &understood.into()) {
        Some(key) => Err(format!("unknown key {key}")),
        None => Ok(replay),
    }
}

/// Returns the first key that was given and not understood. Serde cannot refuse those of a strike, whose fault is flattened.
fn unknown_key(given: &Value, understood: &Value) -> Option<String> {
    match (given, understood) {
        (Value::Object(given), Value::Object(understood)) => {
            given.iter().find_map(|(key, value)| match understood.get(key) {
                Some(understood) => unknown_key(value, understood).map(|inner| format!("{inner} in {key}")),
                None => Some(key.clone()),
            })
        }
        (Value::Array(given), Value::Array(understood)) => {
            given.iter().zip(understood).find_map(|(given, understood)| unknown_key(given, understood))
        }
        _ => None,
    }
}

/// Formats a time where a command does not take 0, or means something else by it.
fn period(ms: u64) -> String {
    if ms == 0 { "0.001 ms".into() } else { Time(ms).to_string() }
}
