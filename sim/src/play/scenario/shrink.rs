//! Makes a scenario that fails as small as possible: fewer lines, nodes and words, smaller numbers.
//!
//! The smaller one must not fail because it demands more. So no fault lasts longer than before, and the lines before an
//! expectation stay as they are, because it can follow from any of them. `expect recovery` and the like follow from none: they
//! end all faults first.
//!
//! Nor must it tell another story. So a node gets another number only in all lines at once.

use super::Scenario;
use super::command::{Command, Condition};
use super::play::node_of;
use crate::NodeId;

/// Maximum number of runs that [`Scenario::shrink`] tries.
pub const SHRINK_RUNS_MAX: u32 = 1_000;
/// Maximum number of words that are left out of a line at once.
const WORDS_MAX: usize = 6;

impl Scenario {
    /// Returns a smaller scenario that `fails` as well, or this one. Calls `fails` at most [`SHRINK_RUNS_MAX`] times.
    #[must_use]
    pub fn shrink(&self, fails: impl FnMut(&Self) -> bool) -> Self {
        let lines =
            self.commands().map(|line| line.split_whitespace().map(str::to_owned).collect()).collect();
        let mut shrinker = Shrinker { best: self.clone(), lines, fails, runs: SHRINK_RUNS_MAX };
        // Each pass is cheaper if the ones before it have helped.
        while shrinker.runs > 0
            && [
                shrinker.drop_lines(),
                shrinker.drop_nodes(),
                shrinker.drop_unnamed_nodes(),
                shrinker.drop_words(),
                shrinker.lessen(),
            ]
            .contains(&true)
        {}
        shrinker.best
    }
}

struct Shrinker<F> {
    /// The smallest scenario so far that fails.
    best: Scenario,
    /// Words of its commands.
    lines: Vec<Vec<String>>,
    fails: F,
    runs: u32,
}

impl<F: FnMut(&Scenario) -> bool> Shrinker<F> {
    /// Adopts these lines if they are a scenario that fails. The parser decides which changes make sense. The fault of a
    /// `changed` line must not last longer than before.
    fn attempt(&mut self, lines: Vec<Vec<String>>, changed: Option<usize>) -> bool {
        if self.runs == 0 || lines == self.lines {
            return false;
        }
        let title = self.best.title();
        let Ok(scenario) = Scenario::parse(self.best.name(), &format!("# {title}\n\n{}", text(&lines)), None)
        else {
            return false;
        };
        let lasts = |scenario: &Scenario, line| scenario.parsed().nth(line)?.act()?.breaks_for();
        if changed.is_some_and(|line| lasts(&scenario, line) > lasts(&self.best, line)) {
            return false;
        }
        self.runs -= 1;
        let fails = (self.fails)(&scenario);
        if fails {
            (self.best, self.lines) = (scenario, lines);
        }
        fails
    }

    /// Returns the number of lines up to the last expectation that can follow from them.
    fn premises(&self) -> usize {
        let commands: Vec<_> = self.best.parsed().collect();
        let has_premises = |command: &&Command| match command {
            Command::Expect { condition, .. } => {
                !matches!(condition, Condition::Meeting | Condition::Recovery { .. } | Condition::Shutdown)
            }
            _ => false,
        };
        commands.iter().rposition(has_premises).map_or(0, |last| last + 1)
    }

    /// Leaves out half of the lines, then a quarter, and so on to single ones. The first one starts the cluster.
    fn drop_lines(&mut self) -> bool {
        let before = self.lines.len();
        let mut size = before;
        while size > 0 {
            let mut start = 1;
            while start < self.lines.len() {
                let end = (start + size).min(self.lines.len());
                let only_observes = |command| matches!(command, &Command::Expect { .. } | &Command::Ask(_));
                let is_allowed =
                    end >= self.premises() || self.best.parsed().take(end).skip(start).all(only_observes);
                let mut lines = self.lines.clone();
                lines.drain(start..end);
                if !is_allowed || !self.attempt(lines, None) {
                    start += size;
                }
            }
            size /= 2;
        }
        self.lines.len() < before
    }

    /// Starts fewer nodes, and leaves out the lines that name the others.
    fn drop_nodes(&mut self) -> bool {
        let Some(before) = self.lines[0].get(1).and_then(|nodes| nodes.parse::<u32>().ok()) else {
            return false;
        };
        let (mut nodes, mut step) = (before, before / 2);
        while step > 0 {
            let mut lines = self.lines.clone();
            lines[0][1] = nodes.saturating_sub(step).to_string();
            while let Err(error) = Scenario::parse("", &text(&lines), None) {
                if error.line < 2 {
                    break;
                }
                lines.remove(error.line - 1);
            }
            if self.attempt(lines, None) {
                nodes -= step;
            } else {
                step /= 2;
            }
        }
        nodes < before
    }

    /// Leaves out each node that no line names. The nodes after it get the next lower number.
    fn drop_unnamed_nodes(&mut self) -> bool {
        let Some(before) = self.lines[0].get(1).and_then(|nodes| nodes.parse::<u32>().ok()) else {
            return false;
        };
        let mut nodes = before;
        // `drop_nodes` has tried those after the last named one, in fewer runs.
        let named =
            self.lines.iter().flatten().flat_map(|word| word.split([',', '.', '|'])).filter_map(node_of);
        for node in (0..named.max().map_or(0, |last| last.0.min(before))).rev() {
            let without = |words: &Vec<String>| words.iter().map(|word| without_node(word, node)).collect();
            let Some(mut lines) = self.lines.iter().map(without).collect::<Option<Vec<Vec<_>>>>() else {
                continue;
            };
            lines[0][1] = (nodes - 1).to_string();
            nodes -= u32::from(self.attempt(lines, None));
        }
        nodes < before
    }

    /// Leaves out words that a line can do without.
    fn drop_words(&mut self) -> bool {
        let mut helped = false;
        for line in self.premises()..self.lines.len() {
            for size in (1..=WORDS_MAX).rev() {
                let mut start = 1;
                while start + size <= self.lines[line].len() {
                    let mut lines = self.lines.clone();
                    let was_last = !lines[line][start + size - 1].ends_with(',');
                    lines[line].drain(start..start + size);
                    // The item before the last one of a list has a comma, which goes, too.
                    if was_last {
                        let before = &mut lines[line][start - 1];
                        before.truncate(before.trim_end_matches(',').len());
                    }
                    if self.attempt(lines, Some(line)) {
                        helped = true;
                    } else {
                        start += 1;
                    }
                }
            }
        }
        helped
    }

    /// Makes each number 0 or 1, or halves it as often as possible, and rounds it. Settings keep their numbers,
    /// because with smaller ones a cluster can fail without a fault.
    fn lessen(&mut self) -> bool {
        let mut helped = false;
        for line in self.premises().max(1)..self.lines.len() {
            for place in 1..self.lines[line].len() {
                let mut change = |less: fn(u64) -> u64| {
                    let word = &self.lines[line][place];
                    let digits = word.trim_end_matches(',');
                    let Some(number) =
                        digits.parse::<f64>().ok().filter(|number| (0.0..1e15).contains(number))
                    else {
                        return false;
                    };
                    #[allow(
                        clippy::cast_possible_truncation,
                        clippy::cast_sign_loss,
                        reason = "from 0 to 10¹⁵"
                    )]
                    let less = less(number as u64);
                    let smaller = format!("{less}{}", &word[digits.len()..]);
                    let mut lines = self.lines.clone();
                    lines[line][place] = smaller;
                    self.attempt(lines, Some(line))
                };
                let least = change(|_| 0) || change(|number| number.min(1));
                if !least {
                    while change(|number| number / 2) {
                        helped = true;
                    }
                    helped |= change(round);
                }
                helped |= least;
            }
        }
        helped
    }
}

/// Renumbers the nodes in a word such as `n2..n5,` for a cluster without this node. Returns `None` if the word names it.
fn without_node(word: &str, dropped: u32) -> Option<String> {
    let mut renumbered = String::new();
    for piece in word.split_inclusive([',', '.', '|']) {
        let name = piece.trim_end_matches([',', '.', '|']);
        match node_of(name) {
            Some(NodeId(node)) if node == dropped => return None,
            Some(NodeId(node)) if node > dropped => {
                renumbered += &format!("n{}{}", node - 1, &piece[name.len()..]);
            }
            _ => renumbered += piece,
        }
    }
    Some(renumbered)
}

fn text(lines: &[Vec<String>]) -> String {
    lines.iter().map(|words| words.join(" ")).collect::<Vec<_>>().join("\n")
}

/// Replaces all digits but the first one with 0.
fn round(number: u64) -> u64 {
    let unit = 10_u64.pow(number.checked_ilog10().unwrap_or(0));
    number / unit * unit
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shrunk(text: &str, fails: impl Fn(&str) -> bool) -> String {
        let scenario = Scenario::parse("story", text, None).expect("a good scenario");
        let text = |scenario: &Scenario| scenario.commands().collect::<Vec<_>>().join("\n");
        text(&scenario.shrink(|smaller| fails(&text(smaller))))
    }

    #[test]
    fn only_the_lines_nodes_words_and_numbers_are_left_that_matter() {
        let text = "# A story.\n\ncluster 9 sealed with seed 17, tombstone 20 s, max_events 16\nlinks loss 5 %\n\
                    at 12.345 s crash n1, n2\nat 13 s partition n0, n3 | n1, n4 | n2\nat 40 s restart n7\nrun 3 min";
        let fails = |text: &str| {
            let crash = text.find("crash n1").or_else(|| text.find("crash n2"));
            let partition = text.find("partition").filter(|_| text.contains("| n1"));
            crash.zip(partition).is_some_and(|(crash, partition)| crash < partition)
        };
        let small = shrunk(text, fails);
        // This failure depends on the names n1 and n2, so n0 has to stay.
        assert_eq!(small, "cluster 4\nat 0 s crash n2\nat 0 s partition n3 | n1");
        assert_eq!(shrunk(&small, fails), small, "it gets no smaller");
    }

    #[test]
    fn a_passing_fault_does_not_last_longer() {
        let text = "cluster 3\nat 5 s partition n0 | n1 for 10 s\nat 9 s streams reset 5 % for 1 min\n\
                    tell n0 -> n1\nexpect recovery";
        let small = shrunk(text, |text| text.contains("partition n0 | n1") && text.contains("streams reset"));
        assert_eq!(small, "cluster 2\nat 0 s partition n0 | n1 for 0 s\nat 0 s streams reset 0 % for 0 min");
    }

    #[test]
    fn the_lines_stay_from_which_an_expectation_follows() {
        let text = "cluster 4 local with max_events 64\nexpect agreement within 10 s\nrun 10 s\ncrash n1\nnews\n\
                    expect n0 believes n1 dead within 15 s\nrestart n1\nrun 20 s";
        let fails = |text: &str| text.contains("dead");
        let small =
            "cluster 2 local with max_events 64\nrun 10 s\ncrash n1\nexpect n0 believes n1 dead within 15 s";
        assert_eq!(shrunk(text, fails), small);
    }

    #[test]
    fn the_settings_of_a_cluster_do_not_get_smaller() {
        let text = "cluster 3 with tombstone 20 s, max_events 64, seed 7\nexpect recovery";
        let fails = |text: &str| text.contains("tombstone");
        assert_eq!(shrunk(text, fails), "cluster 2 with tombstone 20 s");
    }

    #[test]
    fn a_number_is_as_small_and_round_as_can_be() {
        let fails =
            |text: &str| text.split(' ').any(|word| word.parse::<u32>().is_ok_and(|number| number > 321));
        assert_eq!(shrunk("cluster 3\nreplay 31415\ngarbage 5 to n0", fails), "cluster 2\nreplay 400");
    }
}
