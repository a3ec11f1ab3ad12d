//! Parses a scenario, and describes errors in its text.

use std::fmt;
use std::time::Duration;

use swim_core::Config;

use super::command::{Act, Command, START, Timing, Wait};
use super::format::NodeSet;
use super::settings::{Settings, Setup};
use super::verbs::{Fault, MemberFault};
use super::words::{Known, Words};
use crate::NodeId;

/// Maximum number of nodes: after every call of each node, the laws compare its whole table.
const NODES_MAX: u32 = 4_000;
/// Memory of a node for each member that it knows, with the laws that check it, in bytes.
pub const BYTES_PER_PAIR: u32 = 900;
/// Minimum similarity of a word and the command of which it is a misspelling.
const SIMILAR: f64 = 0.7;

/// A story of a cluster, with expectations: see the [module](super) for the language.
#[derive(Clone, Debug)]
pub struct Scenario {
    name: String,
    pub(super) lines: Vec<Line>,
    pub(super) settings: Settings,
    nodes: u32,
    largest: usize,
}

/// One line that is not output.
#[derive(Clone, Debug)]
pub(super) enum Line {
    /// A comment or nothing.
    Prose(String),
    Command {
        number: usize,
        text: String,
        command: Command,
    },
}

impl Scenario {
    /// Parses a scenario; `nodes` replaces the size of its cluster.
    ///
    /// # Errors
    ///
    /// For the first invalid line.
    pub fn parse(name: &str, text: &str, nodes: Option<u32>) -> Result<Self, ScenarioError> {
        let mut reader = Parser {
            size: nodes,
            known: Known { nodes: NodeSet::default(), settings: Settings::new(Config::lan()) },
            numbered: 0,
            earliest: Duration::ZERO,
            begin: Duration::ZERO,
        };
        let (mut lines, mut largest) = (Vec::new(), 1);
        for (index, line) in text.lines().enumerate() {
            let number = index + 1;
            let error = |problem| ScenarioError { scenario: name.into(), line: number, problem };
            // Indented lines are output. A command among them would be skipped, and the run pass without it.
            if line.starts_with([' ', '\t']) {
                if reader.resembles_command(line) {
                    return Err(error(Problem::Order { text: "a command must not be indented" }));
                }
                continue;
            }
            lines.push(match line {
                _ if line.is_empty() || line.starts_with('#') => Line::Prose(line.into()),
                _ => {
                    let before = reader.numbered;
                    let command = reader.read(line).map_err(error)?;
                    largest = if reader.numbered > before { number } else { largest };
                    // The text shows the real size of the cluster.
                    let text = match (&command, nodes, line.split_whitespace().nth(1)) {
                        (Command::Cluster(_), Some(size), Some(word)) => {
                            line.replacen(word, &size.to_string(), 1)
                        }
                        _ => line.into(),
                    };
                    Line::Command { number, text, command }
                }
            });
        }
        if reader.numbered == 0 {
            let problem = Problem::Order { text: "the first command must be `cluster N`, and there is none" };
            return Err(ScenarioError { scenario: name.into(), line: text.lines().count().max(1), problem });
        }
        let settings = reader.known.settings;
        Ok(Self { name: name.into(), lines, settings, nodes: reader.numbered, largest })
    }

    /// Returns the name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether its members exchange messages.
    #[must_use]
    pub fn has_messages(&self) -> bool {
        let Setup { inboxes, max_direct, handlers, identities, .. } = &self.settings.setup;
        *identities
            || !inboxes.is_empty()
            || max_direct.is_some()
            || handlers.is_some()
            || self.parsed().any(Command::is_about_messages)
    }

    pub(super) fn parsed(&self) -> impl Iterator<Item = &Command> {
        self.lines.iter().filter_map(|line| match line {
            Line::Command { command, .. } => Some(command),
            Line::Prose(_) => None,
        })
    }

    /// Returns the seed that it sets, with which it is always the same run.
    #[must_use]
    pub fn seed(&self) -> Option<u64> {
        self.settings.setup.seed
    }

    /// Returns the number of nodes at the end.
    #[must_use]
    pub fn nodes(&self) -> u32 {
        self.nodes
    }

    /// Returns the number of the line that makes the cluster largest, from 1.
    #[must_use]
    pub fn largest(&self) -> usize {
        self.largest
    }

    /// Returns the text of each command.
    pub fn commands(&self) -> impl Iterator<Item = &str> {
        self.lines.iter().filter_map(|line| match line {
            Line::Command { text, .. } => Some(text.as_str()),
            Line::Prose(_) => None,
        })
    }

    /// Returns the first paragraph of the comment.
    #[must_use]
    pub fn title(&self) -> String {
        self.paragraphs().into_iter().next().unwrap_or_default()
    }

    /// Returns the other paragraphs of the comment above the first command, with an empty line between them.
    #[must_use]
    pub fn comment(&self) -> String {
        self.paragraphs().get(1..).unwrap_or_default().join("\n\n")
    }

    fn paragraphs(&self) -> Vec<String> {
        let prose = self.lines.iter().map_while(|line| match line {
            Line::Prose(text) => Some(text.trim_matches(['#', ' '])),
            Line::Command { .. } => None,
        });
        let lines: Vec<_> = prose.collect();
        let paragraphs = lines.split(|line| line.is_empty()).filter(|lines| !lines.is_empty());
        paragraphs.map(|lines| lines.join(" ")).collect()
    }
}

impl fmt::Display for Scenario {
    /// Writes the text of the file, without output.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines.iter().enumerate().try_for_each(|(number, line)| {
            let (Line::Prose(text) | Line::Command { text, .. }) = line;
            write!(f, "{}{text}", if number == 0 { "" } else { "\n" })
        })
    }
}

/// Parses a scenario line by line.
#[derive(Clone)]
struct Parser {
    /// Size of the cluster, instead of the one in the text.
    size: Option<u32>,
    known: Known,
    /// Number of nodes so far, with those of other clusters.
    numbered: u32,
    /// Earliest time of the next command.
    earliest: Duration,
    /// Earliest end of the last command without `at`.
    begin: Duration,
}

impl Parser {
    /// Whether a line begins with a verb, or is a valid command after one typing error in its verb is corrected.
    fn resembles_command(&mut self, line: &str) -> bool {
        match Words::new(line, &mut self.known).verb() {
            Ok(_) => true,
            Err(Problem::UnknownCommand { word, similar: Some(verb) })
                if strsim::damerau_levenshtein(&word, verb) == 1 =>
            {
                self.clone().read(line.replacen(&word, verb, 1).trim()).is_ok()
            }
            Err(_) => false,
        }
    }

    fn read(&mut self, line: &str) -> Result<Command, Problem> {
        let mut words = Words::new(line, &mut self.known);
        let verb = words.verb()?;
        let is_cluster = verb.name == "cluster";
        if is_cluster != (self.numbered == 0) {
            let text = if is_cluster {
                "there is a cluster already"
            } else {
                "the first command must be `cluster N`"
            };
            return Err(Problem::Order { text });
        }
        let mut command = (verb.read)(&mut words)?;
        words.end()?;
        self.note(&mut command)?;
        Ok(command)
    }

    /// Follows the nodes and the earliest time.
    fn note(&mut self, command: &mut Command) -> Result<(), Problem> {
        match command.act() {
            Some(Act::Add { count, .. }) => self.number(*count, true)?,
            Some(Act::Foreigners(count)) => self.number(*count, false)?,
            Some(Act::TakeOver(nodes)) => self.known.nodes = self.known.nodes.without(nodes),
            Some(Act::Faults(faults) | Act::OneByOne { faults, .. }) => {
                // Copies of nodes, and jobs, have the next numbers.
                for fault in faults {
                    match fault {
                        Fault::Member(MemberFault::Copy(_)) => self.number(1, false)?,
                        Fault::Member(MemberFault::Jobs { count, .. }) => self.number(*count, false)?,
                        _ => {}
                    }
                }
            }
            _ => {}
        }
        match command {
            Command::Cluster(nodes) => {
                *nodes = self.size.unwrap_or(*nodes);
                self.number(*nodes, true)?;
                if let Some(node) =
                    self.known.settings.setup.named_latecomers.iter().find(|node| node.0 >= *nodes)
                {
                    return Err(Problem::NoSuchNode {
                        node: node.to_string(),
                        nodes: self.known.nodes.to_string(),
                    });
                }
                self.earliest += START;
            }
            Command::Wait(Wait::For(time)) | Command::Expect { timing: Timing::For(time), .. } => {
                self.earliest += *time;
            }
            Command::Wait(Wait::Until(time)) if *time < self.earliest => {
                return Err(Problem::Past { wanted: *time, earliest: self.earliest });
            }
            Command::Wait(Wait::Until(time)) => self.earliest = *time,
            Command::At { after, act } => {
                self.earliest = self.earliest.max(self.begin + *after + act.takes());
                return Ok(());
            }
            Command::Act(act) => self.earliest += act.takes(),
            Command::Expect { .. } | Command::Ask(_) => {}
        }
        self.begin = self.earliest;
        Ok(())
    }

    fn number(&mut self, count: u32, is_ours: bool) -> Result<(), Problem> {
        let total = self.numbered.saturating_add(count);
        if total > NODES_MAX {
            let gib = (u128::from(total).pow(2) * u128::from(BYTES_PER_PAIR)) >> 30;
            return Err(Problem::TooLarge { nodes: total, most: NODES_MAX, gib });
        }
        if total < 2 {
            return Err(Problem::Setting { text: "a cluster has at least 2 nodes".into() });
        }
        if is_ours {
            self.known.nodes.0.extend((self.numbered..total).map(NodeId));
        }
        self.numbered = total;
        Ok(())
    }
}

/// Returns the most similar of these names, if any is similar.
pub fn similar<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let scored = names.map(|name| (strsim::jaro_winkler(word, name), name));
    let best = scored.max_by(|one, other| one.0.total_cmp(&other.0));
    best.filter(|(score, _)| *score >= SIMILAR).map(|(_, name)| name)
}

/// An invalid line of a scenario.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{scenario}:{line}: {problem}")]
pub struct ScenarioError {
    /// Name of the scenario, or its file.
    pub scenario: String,
    /// Number of the line, from 1.
    pub line: usize,
    /// The error.
    pub problem: Problem,
}

/// An error in one line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// No command has that name.
    #[error("no command {word:?}; {}", suggest(*.similar))]
    UnknownCommand {
        /// The name.
        word: String,
        /// The command with the most similar name, if one is similar.
        similar: Option<&'static str>,
    },
    /// The command has a different form.
    #[error("{} where {wanted} should be; the command is: {usage}", describe(.word))]
    Unexpected {
        /// The word at this place; empty at the end of the line.
        word: String,
        /// The words that are possible here.
        wanted: String,
        /// The form of the whole command.
        usage: &'static str,
    },
    /// The cluster does not contain the node.
    #[error("there is no node {node}, only {nodes}")]
    NoSuchNode {
        /// Its name.
        node: String,
        /// Nodes of the cluster.
        nodes: String,
    },
    /// The text names no nodes.
    #[error("{word:?} names no node")]
    Nobody {
        /// The text.
        word: String,
    },
    /// A command that needs nodes precedes `cluster`, there are two clusters, or a command is indented.
    #[error("{text}")]
    Order {
        /// The error.
        text: &'static str,
    },
    /// A time in the past.
    #[error("{wanted:?} is past: by then it is {earliest:?} or later")]
    Past {
        /// The time.
        wanted: Duration,
        /// Earliest time that is possible.
        earliest: Duration,
    },
    /// More nodes than can be simulated.
    #[error("{nodes} nodes would need about {gib} GiB of memory; at most {most} are possible")]
    TooLarge {
        /// Their number.
        nodes: u32,
        /// Maximum number.
        most: u32,
        /// Memory that they would need, in GiB.
        gib: u128,
    },
    /// A setting of the nodes is out of its range.
    #[error("{text}")]
    Setting {
        /// The error of the configuration.
        text: String,
    },
}

fn suggest(similar: Option<&str>) -> String {
    similar.map_or_else(
        || "`sim list --commands` shows all".into(),
        |similar| format!("did you mean {similar:?}?"),
    )
}

fn describe(word: &str) -> String {
    if word.is_empty() { "the line ends".into() } else { format!("{word:?}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error message for the last line of this text.
    fn complaint(text: &str) -> String {
        let error = Scenario::parse("story", text, None).expect_err("nothing is wrong");
        assert_eq!(error.line, text.lines().count(), "{error}");
        error.to_string()
    }

    #[test]
    fn the_error_of_a_misspelt_command_has_the_right_one() {
        let text = complaint("cluster 4\n\n# Now.\npartiton half | rest");
        assert_eq!(text, "story:4: no command \"partiton\"; did you mean \"partition\"?");
        assert!(complaint("cluster 4\nheal").ends_with("did you mean \"reconnect\"?"));
    }

    #[test]
    fn the_error_of_an_invalid_command_has_its_form() {
        let text = complaint("cluster 4\npartition half");
        assert_eq!(
            text,
            "story:2: the line ends where \"|\" should be; the command is: partition NODES | NODES [| NODES …] [for TIME]"
        );
        assert!(complaint("cluster 4\nrun 5 weeks").contains("one of ms, s, min, h, days"));
        assert!(complaint("cluster 4\nrepair now").contains("\"now\" where the end of the line"));
        assert!(complaint("cluster 4\nexpect miracles").contains("agreement, quiet"));
    }

    #[test]
    fn the_error_of_an_unknown_node_has_the_known_ones() {
        assert_eq!(complaint("cluster 4\ncrash n4"), "story:2: there is no node n4, only n0..n3");
        assert!(Scenario::parse("story", "cluster 4\ncrash n4", Some(5)).is_ok());
    }

    #[test]
    fn time_cannot_run_backwards() {
        let text = complaint("cluster 4\nrun 10 s\ncrash n1..n3 every 2 s\nrun until 15 s");
        assert_eq!(text, "story:4: 15s is past: by then it is 17s or later");
        let text = complaint("cluster 4\nlie versions for 30 s\nrun until 15 s");
        assert_eq!(text, "story:3: 15s is past: by then it is 31s or later");
    }

    #[test]
    fn the_error_of_an_impossible_size_has_the_memory_that_it_needs() {
        let text = complaint("cluster 100000");
        assert!(text.contains("would need about 8381 GiB of memory"), "{text}");
        assert!(complaint("cluster 4294967295").contains("GiB of memory"));
    }

    #[test]
    fn the_cluster_comes_first_and_once() {
        assert!(complaint("run 5 s").contains("must be `cluster N`"));
        assert!(complaint("cluster 4\ncluster 4").contains("a cluster already"));
    }

    #[test]
    fn a_text_without_commands_is_not_a_scenario() {
        assert!(complaint("# A story\n\n    and output").contains("and there is none"));
        assert!(Scenario::parse("story", "", None).is_err());
    }

    #[test]
    fn commands_that_would_never_end_are_refused() {
        for (line, part) in [
            ("garbage 4000000000 to n0", "from 1 to 100000"),
            ("replay 4000000000", "from 1 to 100000"),
            ("ring 0", "from 1 to"),
            ("add 0", "from 1 to"),
            ("flap half | rest every 0 s for 5 s", "a time above 0 s"),
            ("bursts good 0 s bad 1 s", "a time above 0 s"),
            ("run 3651 days", "a time of at most 3650 days"),
            ("clog half within 0 s", "a time above 0 s"),
            ("streams pieces 0", "from 1 to"),
        ] {
            let text = complaint(&format!("cluster 4\n{line}"));
            assert!(text.starts_with("story:2: ") && text.contains(part), "{line}: {text}");
        }
    }

    #[test]
    fn the_line_is_known_that_makes_the_cluster_largest() {
        let scenario =
            Scenario::parse("story", "# A.\ncluster 4\nrun 5 s\nadd 3\nrun 5 s", None).expect("good");
        assert_eq!((scenario.nodes(), scenario.largest()), (7, 4));
    }

    #[test]
    fn commands_about_messages_have_a_form() {
        for (line, part) in [
            ("publsh n0", "did you mean \"publish\""),
            ("tell n0 n1", "\"n1\" where \"->\""),
            ("tell n0 -> n1 3 of 20 MB", "a size of at most 16777 KB"),
            ("broadcast n0 1 of 1 MB", "a size of at most 65 KB"),
            ("read quickly n0", "\"quickly\" where \"slowly\""),
            ("ask n0 -> any with tasks", "\"tasks\" where \"jobs\""),
            ("leave n0 with a job", "where \"of\""),
            ("expect every message", "where \"read\""),
            ("reconfigure n0 with inbox waits", "after `cluster N with`"),
        ] {
            let text = complaint(&format!("cluster 4\n{line}"));
            assert!(text.contains(part), "{line}: {text}");
        }
    }

    #[test]
    fn settings_must_be_in_their_ranges() {
        assert!(complaint("cluster 4 with tombstone 90 days").contains("tombstone"));
        assert!(complaint("cluster 4\nkeys n0 install 2").contains("only a sealed cluster"));
        assert!(complaint("cluster 4 sealed\nkeys n0 use 2").contains("no node has that key"));
        assert!(complaint("cluster 4 sealed aes\nkeys n0 install 1 chacha").contains("one suite"));
        assert!(complaint("cluster 4 sealed rot13").contains("one of hmac, chacha, aes"));
        assert!(complaint("cluster 4\nreconfigure n0 with tombstone 90 days").contains("tombstone"));
        assert!(complaint("cluster 4 with colour 3 s").contains("probe_interval, probe_timeout"));
        assert!(complaint("cluster 4 with max_direct 1").contains("from 2 to 1024"));
    }
}
