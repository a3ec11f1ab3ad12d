//! Former descriptions of runs. Each is translated to a [`Scenario`], which took their place.

#![allow(deprecated, missing_docs)]

pub(crate) mod messages;
pub(crate) mod swarm;

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::play::scenario::{Scenario, nodes};
use crate::{NodeId, Violation};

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
                let replay: Self = toml::from_str(text).map_err(|error| {
                    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
                    format!("line {}: {}", before.lines().count().max(1), error.message().replace('\n', ", "))
                })?;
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

/// Returns the command that a fault means: the form of its kind, with its fields in place of `$name`.
fn command(fault: &impl Serialize, tag: &str, forms: &[(&str, &str)]) -> String {
    let fields = serde_json::to_value(fault).unwrap_or_default();
    let kind = fields[tag].as_str().unwrap_or_default();
    let form = forms.iter().find(|(name, _)| *name == kind).map(|(_, form)| *form);
    let form = form.map_or_else(|| format!("{kind} $node"), str::to_owned);
    let word = |word: &str| word.strip_prefix('$').map_or(word.into(), |name| field(name, &fields[name]));
    form.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Returns a field as a scenario writes it.
fn field(name: &str, value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Null => "everyone".into(),
        Value::Array(groups) if groups.iter().all(Value::is_array) => {
            let groups = groups.iter().map(numbers).filter(|group| !group.is_empty());
            groups.map(|group| list(&group)).collect::<Vec<_>>().join(" | ")
        }
        Value::Array(_) => list(&numbers(value)),
        value if ["node", "member", "from", "to"].contains(&name) => format!("n{value}"),
        value if name == "ms" || name.ends_with("_ms") => format!("{value} ms"),
        value => value.to_string(),
    }
}

fn list(some: &[u32]) -> String {
    nodes(&some.iter().copied().map(NodeId).collect::<Vec<_>>()).to_string()
}

fn numbers(value: &Value) -> Vec<u32> {
    match value {
        Value::Array(values) => values.iter().flat_map(numbers).collect(),
        value => value.as_u64().and_then(|number| u32::try_from(number).ok()).into_iter().collect(),
    }
}

/// The former plan of a theft.
pub mod thieves {
    use std::fmt;

    use crate::Checker;
    pub use crate::play::scenario::Outcome;
    use crate::search::thefts;
    pub use crate::world::program::Program as Actor;

    /// A theft, and what else happens.
    #[derive(Clone, Debug, PartialEq, Eq)]
    #[non_exhaustive]
    #[deprecated(note = "use `thefts::draw`")]
    pub struct Plan {
        pub seed: u64,
    }

    impl Plan {
        /// Returns the plan of this seed.
        #[must_use]
        pub fn draw(seed: u64) -> Self {
            Self { seed }
        }

        /// Returns the number of faults beside the theft.
        #[must_use]
        pub fn faults(&self) -> u64 {
            let faults = ["renew", "readdress", "save", "partition"];
            let is_fault = |line: &&str| faults.iter().any(|fault| line.starts_with(fault));
            thefts::text(self.seed).lines().filter(is_fault).count() as u64
        }
    }

    impl fmt::Display for Plan {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(thefts::text(self.seed).trim_end())
        }
    }

    /// Runs a plan, with `watchers` beside the laws.
    #[must_use]
    #[deprecated(note = "use `Scenario::run`")]
    pub fn run(plan: &Plan, watchers: Vec<Box<dyn Checker<Actor>>>) -> Outcome {
        thefts::draw(plan.seed).run(plan.seed, Vec::new(), watchers, &mut |_| {})
    }
}
