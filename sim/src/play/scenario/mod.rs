//! Scenarios: text files that say what happens to a cluster, and what must follow.
//!
//! A scenario is a list of commands, each with its output below it, so it is documentation and test in one:
//!
//! ```text
//! # A member crashes, and all others learn of it.
//!
//! cluster 5
//! expect agreement within 10 s
//!     true after 0.6 s
//!
//! crash n3
//! expect everyone believes n3 dead within 15 s
//!     true after 6.9 s
//! ```
//!
//! * A line that begins with `#` is a comment. The first one is the title.
//! * A line that begins with a space is output, which is not read. Tests compare it, and `UPDATE=1` rewrites it.
//! * Any other line is a command: see [`verbs`].
//!
//! Nodes are called n0, n1 and so on, and named as `n0..n3, n7`, `everyone`, `everyone but n3`, `half`, `third`,
//! `quarter` (the first half and so on), `minority` (as many as possible below half), `last`, and `rest` (those that the
//! line has not named before). Times have a unit (ms, s, min, h, days). In output, times count from the last command that
//! changed something.
//!
//! The [laws](crate::laws) of membership and those of messages are checked at every call of every node. Three kinds of
//! scenarios are held to fewer:
//!
//! | scenario | not checked | reason |
//! |---|---|---|
//! | 40 members or more exchange messages | membership | it would take most of the time |
//! | `with identities` | membership | the laws cannot open frames that are sealed for one receiver |
//! | with `steal` | messages, too, until `expect progress` | a thief may send in any name; the laws of identities apply instead |

mod announce;
mod command;
mod draws;
mod expect;
pub(crate) mod format;
mod messages;
pub(crate) mod parse;
mod play;
mod progress;
mod recovery;
pub(crate) mod report;
mod settings;
mod shrink;
mod verbs;
mod words;

pub use crate::world::program::Program;
pub(crate) use draws::FaultDraws;
pub(crate) use format::{Size, Time, nodes};
pub use parse::{Problem, Scenario, ScenarioError};
pub use play::{Ending, Outcome, Told};
pub(crate) use settings::{draw as draw_setting, draw_bound};
pub use shrink::SHRINK_RUNS_MAX;
pub(crate) use verbs::draw_insider;
#[cfg(test)]
pub(crate) use verbs::drawn_faults;
pub use verbs::{Verb, verbs};

/// Scenarios that come with the simulator: name and text, sorted by name.
pub const LIBRARY: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/library.rs"));

/// Returns the text of a scenario of the [`LIBRARY`].
#[must_use]
pub fn text_of(name: &str) -> Option<&'static str> {
    LIBRARY.iter().find(|(known, _)| *known == name).map(|(_, text)| *text)
}
