//! Parses the words of a line, one after the other.

use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use super::format::NodeSet;
use super::parse::{Problem, similar};
use super::settings::Settings;
use super::verbs::{Verb, verbs};
use crate::engine::fault::Paths;
use crate::{Link, NodeId};

/// Ten years, in seconds: longer runs take too long.
const LONGEST: f64 = 3650.0 * 86400.0;

/// The cluster after the lines so far.
#[derive(Clone, Debug)]
pub(super) struct Known {
    pub(super) nodes: NodeSet,
    pub(super) settings: Settings,
}

/// The remaining words of a line.
pub(super) struct Words<'a> {
    words: Vec<&'a str>,
    next: usize,
    usage: &'static str,
    known: &'a mut Known,
    /// Nodes that this line has named so far.
    named: NodeSet,
}

impl<'a> Words<'a> {
    pub(super) fn new(line: &'a str, known: &'a mut Known) -> Self {
        let words = line.split_whitespace().flat_map(split).collect();
        Self { words, next: 0, usage: "", known, named: NodeSet::default() }
    }

    /// Reads the name of a command, whose form errors show from now on.
    pub(super) fn verb(&mut self) -> Result<&'static Verb, Problem> {
        let word = self.text("a command")?;
        let Some(verb) = verbs().find(|verb| verb.name == word) else {
            // The usual word for the end of a partition is one letter from `steal`.
            let similar =
                if word == "heal" { Some("reconnect") } else { similar(word, verbs().map(|verb| verb.name)) };
            return Err(Problem::UnknownCommand { word: word.into(), similar });
        };
        self.usage = verb.usage;
        Ok(verb)
    }

    pub(super) fn known(&mut self) -> &mut Known {
        self.known
    }

    /// Returns the next word, which is empty at the end of the line.
    pub(super) fn peek(&self) -> &'a str {
        self.words.get(self.next).copied().unwrap_or_default()
    }

    pub(super) fn eat(&mut self, word: &str) -> bool {
        let found = self.peek() == word;
        self.next += usize::from(found);
        found
    }

    pub(super) fn need(&mut self, word: &str) -> Result<(), Problem> {
        if self.eat(word) { Ok(()) } else { Err(self.unexpected(&format!("{word:?}"))) }
    }

    /// Reads what follows this word, if it is next.
    pub(super) fn after<T>(
        &mut self,
        word: &str,
        read: impl FnOnce(&mut Self) -> Result<T, Problem>,
    ) -> Result<Option<T>, Problem> {
        if self.eat(word) { read(self).map(Some) } else { Ok(None) }
    }

    pub(super) fn end(&self) -> Result<(), Problem> {
        if self.is_over() { Ok(()) } else { Err(self.unexpected("the end of the line")) }
    }

    pub(super) fn is_over(&self) -> bool {
        self.next >= self.words.len()
    }

    pub(super) fn unexpected(&self, wanted: &str) -> Problem {
        Problem::Unexpected { word: self.peek().into(), wanted: wanted.into(), usage: self.usage }
    }

    /// Reads any word; `what` describes it in an error.
    pub(super) fn text(&mut self, what: &str) -> Result<&'a str, Problem> {
        if self.is_over() {
            return Err(self.unexpected(what));
        }
        self.next += 1;
        Ok(self.words[self.next - 1])
    }

    /// Reads one of these words, and returns its meaning.
    pub(super) fn one_of<T: Clone>(&mut self, choices: &[(&str, T)]) -> Result<T, Problem> {
        if let Some((_, meaning)) = choices.iter().find(|(word, _)| *word == self.peek()) {
            self.next += 1;
            return Ok(meaning.clone());
        }
        let words: Vec<_> = choices.iter().map(|(word, _)| *word).collect();
        Err(self.unexpected(&format!("one of {}", words.join(", "))))
    }
}

/// Numbers.
impl Words<'_> {
    /// Reads a value, and reports it as not what is `wanted` unless it `is_valid`.
    fn checked<T>(
        &mut self,
        wanted: &str,
        read: impl FnOnce(&mut Self) -> Result<T, Problem>,
        is_valid: impl FnOnce(&T) -> bool,
    ) -> Result<T, Problem> {
        let first = self.next;
        let value = read(self)?;
        if is_valid(&value) {
            return Ok(value);
        }
        self.next = first;
        Err(self.unexpected(wanted))
    }

    pub(super) fn whole<N: FromStr>(&mut self) -> Result<N, Problem> {
        let number = self.peek().parse().map_err(|_| self.unexpected("a whole number"))?;
        self.next += 1;
        Ok(number)
    }

    /// Reads a number from 1 to `most`.
    pub(super) fn some(&mut self, most: u32) -> Result<u32, Problem> {
        self.number_in(1..=most)
    }

    pub(super) fn number_in(&mut self, range: RangeInclusive<u32>) -> Result<u32, Problem> {
        let wanted = format!("a whole number from {} to {}", range.start(), range.end());
        self.checked(&wanted, Self::whole, |number| range.contains(number))
    }

    /// Reads how many nodes on either side a node reaches in a ring.
    pub(super) fn reach(&mut self) -> Result<u32, Problem> {
        if self.eat("majority") {
            let others = self.known.nodes.len() / 2;
            return Ok(u32::try_from(others.div_ceil(2)).unwrap_or(u32::MAX));
        }
        self.some(u32::MAX)
    }

    /// Reads a length of at most this number of bytes.
    pub(super) fn size(&mut self, most: u64) -> Result<u64, Problem> {
        let read = |words: &mut Self| {
            let number = words.number("a size such as 100 B")?;
            #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "from 0 to 10¹⁵")]
            Ok((number * words.one_of(&[("B", 1.0), ("KB", 1e3), ("MB", 1e6)])?).round() as u64)
        };
        self.checked(&format!("a size of at most {} KB", most / 1_000), read, |bytes| *bytes <= most)
    }

    fn number(&mut self, what: &str) -> Result<f64, Problem> {
        let number = self.peek().parse::<f64>().ok().filter(|number| (0.0..1e9).contains(number));
        let number = number.ok_or_else(|| self.unexpected(what))?;
        self.next += 1;
        Ok(number)
    }

    pub(super) fn duration(&mut self) -> Result<Duration, Problem> {
        const UNITS: [(&str, f64); 5] =
            [("ms", 0.001), ("s", 1.0), ("min", 60.0), ("h", 3600.0), ("days", 86400.0)];
        let read = |words: &mut Self| {
            let number = words.number("a time such as 20 s")?;
            Ok(number * if words.eat("day") { 86400.0 } else { words.one_of(&UNITS)? })
        };
        self.checked("a time of at most 3650 days", read, |seconds| *seconds <= LONGEST)
            .map(Duration::from_secs_f64)
    }

    /// Reads this word, and the time behind it.
    pub(super) fn duration_after(&mut self, word: &str) -> Result<Duration, Problem> {
        self.need(word)?;
        self.duration()
    }

    /// Reads a time above 0.
    pub(super) fn period(&mut self) -> Result<Duration, Problem> {
        self.checked("a time above 0 s", Self::duration, |period| !period.is_zero())
    }

    /// Reads `every TIME for TIME`: an interval and a duration.
    pub(super) fn every_for(&mut self) -> Result<(Duration, Duration), Problem> {
        self.need("every")?;
        Ok((self.period()?, self.duration_after("for")?))
    }

    fn percent(&mut self, what: &str, most: f64) -> Result<f64, Problem> {
        let wanted = format!("{what} from 0 % to {most} %");
        let percent = self.checked(&wanted, |words| words.number(&wanted), |percent| *percent <= most)?;
        self.need("%").map(|()| percent)
    }

    pub(super) fn share(&mut self) -> Result<f64, Problem> {
        Ok(self.percent("a share", 100.0)? / 100.0)
    }

    /// Reads a percentage as thousandths.
    pub(super) fn rate(&mut self) -> Result<u32, Problem> {
        #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "from 0 to 10 000")]
        Ok((self.percent("a rate", 1_000.0)? * 10.0).round() as u32)
    }

    /// Reads `20 ms to 50 ms loss 5 %`, or one of both parts.
    pub(super) fn link(&mut self) -> Result<Link, Problem> {
        let mut link = Link::default();
        if self.peek() != "loss" {
            let least = self.duration()?;
            let most = if self.eat("to") { self.duration()? } else { least };
            if most < least {
                return Err(self.unexpected("a second time that is not below the first"));
            }
            link.latency = least..=most;
        }
        if self.eat("loss") {
            link.loss = self.share()?;
        }
        Ok(link)
    }
}

/// Nodes.
impl Words<'_> {
    /// Reads nodes such as `n0..n3, n7`, `everyone but n3`, `half` or `rest`.
    pub(super) fn nodes(&mut self) -> Result<NodeSet, Problem> {
        let first = self.next;
        let mut nodes = self.list()?;
        if self.eat("but") {
            nodes = nodes.without(&self.list()?);
        }
        if nodes.len() == 0 {
            return Err(Problem::Nobody { word: self.words[first..self.next].join(" ") });
        }
        self.named = self.named.and(&nodes);
        Ok(nodes)
    }

    /// Reads nodes, and keeps the order in which they are written.
    pub(super) fn sequence(&mut self) -> Result<Vec<NodeId>, Problem> {
        let first = self.next;
        let mut written = self.item()?.to_vec();
        while self.eat(",") {
            written.extend(self.item()?.iter());
        }
        self.next = first;
        let mut nodes = self.nodes()?;
        written.retain(|node| nodes.0.remove(node));
        Ok(written)
    }

    pub(super) fn nodes_or_everyone(&mut self, word: &str) -> Result<NodeSet, Problem> {
        if self.eat(word) { self.nodes() } else { Ok(self.known.nodes.clone()) }
    }

    pub(super) fn everyone(&self) -> Vec<NodeId> {
        self.known.nodes.to_vec()
    }

    /// Reads `NODES -> NODES`.
    pub(super) fn direction(&mut self) -> Result<(Vec<NodeId>, Vec<NodeId>), Problem> {
        let from = self.nodes()?.to_vec();
        self.need("->")?;
        Ok((from, self.nodes()?.to_vec()))
    }

    /// Reads two or more groups with `|` between them.
    pub(super) fn groups(&mut self) -> Result<Vec<Vec<NodeId>>, Problem> {
        let mut groups = vec![self.nodes()?.to_vec()];
        while groups.len() < 2 || self.peek() == "|" {
            self.need("|")?;
            groups.push(self.nodes()?.to_vec());
        }
        Ok(groups)
    }

    /// Reads `[between NODES [| NODES …]]`: the paths between any two of the nodes, between the groups, or all.
    pub(super) fn paths(&mut self) -> Result<Paths, Problem> {
        if !self.eat("between") {
            return Ok(Paths::all());
        }
        let mut groups = vec![self.nodes()?.to_vec()];
        while self.eat("|") {
            groups.push(self.nodes()?.to_vec());
        }
        Ok(if let [nodes] = groups.as_slice() { Paths::among(nodes) } else { Paths::between(&groups) })
    }

    fn list(&mut self) -> Result<NodeSet, Problem> {
        let mut nodes = self.item()?;
        while self.eat(",") {
            nodes = nodes.and(&self.item()?);
        }
        Ok(nodes)
    }

    fn item(&mut self) -> Result<NodeSet, Problem> {
        let count = self.known.nodes.len();
        let nodes = match self.peek() {
            "everyone" => self.known.nodes.clone(),
            "rest" => self.known.nodes.without(&self.named),
            "half" => self.known.nodes.first(count / 2),
            "third" => self.known.nodes.first(count / 3),
            "quarter" => self.known.nodes.first(count / 4),
            "minority" => self.known.nodes.first(count.saturating_sub(1) / 2),
            "last" => self.known.nodes.without(&self.known.nodes.first(count.saturating_sub(1))),
            word => self.range(word)?,
        };
        self.next += 1;
        Ok(nodes)
    }

    fn range(&self, word: &str) -> Result<NodeSet, Problem> {
        let (first, last) = word.split_once("..").unwrap_or((word, word));
        let (first, last) = (self.node(first)?, self.node(last)?);
        Ok(self.known.nodes.iter().filter(|node| (first..=last).contains(node)).collect())
    }

    fn node(&self, name: &str) -> Result<NodeId, Problem> {
        let number = name.strip_prefix('n').and_then(|number| number.parse().ok());
        let number = number.ok_or_else(|| {
            self.unexpected("nodes, such as n0..n3, everyone, half, third, quarter, minority, last or rest")
        })?;
        let node = NodeId(number);
        if self.known.nodes.has(node) {
            return Ok(node);
        }
        Err(Problem::NoSuchNode { node: name.into(), nodes: self.known.nodes.to_string() })
    }
}

/// Splits punctuation and units off a word: `20s` is `20 s`, and `n1,n2` is `n1 , n2`.
fn split(word: &str) -> impl Iterator<Item = &str> {
    let mut rest = word;
    std::iter::from_fn(move || {
        let end = piece(rest)?;
        let (piece, after) = rest.split_at(end);
        rest = after;
        Some(piece)
    })
}

fn piece(rest: &str) -> Option<usize> {
    let first = rest.chars().next()?;
    if matches!(first, ',' | '|' | '%' | '=') {
        return Some(1);
    }
    let is_number = first.is_ascii_digit();
    let ends = |char: char| {
        matches!(char, ',' | '|' | '%' | '=') || is_number && !char.is_ascii_digit() && char != '.'
    };
    Some(rest.find(ends).unwrap_or(rest.len()))
}

#[cfg(test)]
mod tests {
    use swim_core::Config;

    use super::*;

    fn known(nodes: u32) -> Known {
        Known { nodes: (0..nodes).map(NodeId).collect(), settings: Settings::new(Config::lan()) }
    }

    fn nodes(line: &str) -> Result<String, Problem> {
        Words::new(line, &mut known(8)).nodes().map(|nodes| nodes.to_string())
    }

    #[test]
    fn nodes_are_named_one_by_one_by_range_or_by_share() {
        for (line, wanted) in [
            ("n3", "n3"),
            ("n0..n2,n7", "n0..n2, n7"),
            ("everyone", "n0..n7"),
            ("everyone but n3, n4", "n0..n2, n5..n7"),
            ("half", "n0..n3"),
            ("minority", "n0..n2"),
            ("quarter", "n0, n1"),
            ("last", "n7"),
        ] {
            assert_eq!(nodes(line).as_deref(), Ok(wanted), "{line}");
        }
    }

    #[test]
    fn the_rest_are_the_nodes_that_the_line_has_not_named() {
        let groups = Words::new("n0 | n1..n3 | rest", &mut known(8)).groups().unwrap();
        let text = |group: Vec<NodeId>| group.into_iter().collect::<NodeSet>().to_string();
        assert_eq!(groups.into_iter().map(text).collect::<Vec<_>>(), ["n0", "n1..n3", "n4..n7"]);
    }

    #[test]
    fn a_node_that_does_not_exist_cannot_be_named() {
        assert!(matches!(nodes("n8"), Err(Problem::NoSuchNode { .. })));
        assert!(matches!(nodes("everyone but everyone"), Err(Problem::Nobody { .. })));
        assert!(matches!(nodes("three"), Err(Problem::Unexpected { .. })));
    }

    #[test]
    fn units_may_stick_to_their_numbers() {
        for line in ["20ms to 0.05s loss 5%", "20 ms to 50 ms loss 5 %"] {
            let link = Words::new(line, &mut known(0)).link().unwrap();
            assert_eq!(link.latency, Duration::from_millis(20)..=Duration::from_millis(50));
            assert!((link.loss - 0.05).abs() < 1e-9);
        }
    }

    #[test]
    fn a_share_is_at_most_everything() {
        assert!(Words::new("loss 101 %", &mut known(0)).link().is_err());
        assert!(Words::new("-1 %", &mut known(0)).share().is_err());
    }
}
