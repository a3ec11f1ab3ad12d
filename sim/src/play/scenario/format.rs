//! Formats times, sizes and nodes as a scenario writes them.

use std::collections::BTreeSet;
use std::fmt;

use crate::NodeId;

/// Milliseconds, as in `250 ms`, `12.345 s` or `3 min`.
#[derive(Clone, Copy, Debug)]
pub struct Time(pub u64);

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            ms if ms >= 60_000 && ms.is_multiple_of(60_000) => write!(f, "{} min", ms / 60_000),
            ms if ms >= 1_000 => write!(f, "{} s", Thousandths(ms)),
            ms => write!(f, "{ms} ms"),
        }
    }
}

/// Bytes, as in `100 B` or `1.5 MB`.
#[derive(Clone, Copy, Debug)]
pub struct Size(pub u64);

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            bytes if bytes >= 1_000_000 && bytes.is_multiple_of(1_000) => {
                write!(f, "{} MB", Thousandths(bytes / 1_000))
            }
            bytes if bytes >= 1_000 && bytes.is_multiple_of(1_000) => write!(f, "{} KB", bytes / 1_000),
            bytes => write!(f, "{bytes} B"),
        }
    }
}

struct Thousandths(u64);

impl fmt::Display for Thousandths {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:03}", self.0 / 1_000, self.0 % 1_000);
        f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

/// Formats nodes as in `n0..n3, n7`.
#[must_use]
pub fn nodes(nodes: &[NodeId]) -> impl fmt::Display + use<> {
    nodes.iter().copied().collect::<NodeSet>()
}

/// Set of nodes, displayed as `n0..n3, n7` or `no node`.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct NodeSet(pub(super) BTreeSet<NodeId>);

impl NodeSet {
    pub(super) fn iter(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.0.iter().copied()
    }

    pub(super) fn to_vec(&self) -> Vec<NodeId> {
        self.iter().collect()
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn has(&self, node: NodeId) -> bool {
        self.0.contains(&node)
    }

    pub(super) fn without(&self, others: &Self) -> Self {
        Self(self.0.difference(&others.0).copied().collect())
    }

    pub(super) fn and(&self, others: &Self) -> Self {
        Self(self.0.union(&others.0).copied().collect())
    }

    /// Returns the first `count` of them.
    pub(super) fn first(&self, count: usize) -> Self {
        self.iter().take(count).collect()
    }

    /// Returns ranges of consecutive numbers, by their first and last one.
    fn runs(&self) -> Vec<(u32, u32)> {
        let mut runs: Vec<(u32, u32)> = Vec::new();
        for NodeId(number) in self.iter() {
            match runs.last_mut() {
                Some((_, last)) if *last + 1 == number => *last = number,
                _ => runs.push((number, number)),
            }
        }
        runs
    }
}

impl FromIterator<NodeId> for NodeSet {
    fn from_iter<I: IntoIterator<Item = NodeId>>(nodes: I) -> Self {
        Self(nodes.into_iter().collect())
    }
}

impl fmt::Display for NodeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("no node");
        }
        for (place, (first, last)) in self.runs().into_iter().enumerate() {
            let comma = if place == 0 { "" } else { ", " };
            match last - first {
                0 => write!(f, "{comma}n{first}")?,
                1 => write!(f, "{comma}n{first}, n{last}")?,
                _ => write!(f, "{comma}n{first}..n{last}")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_sizes_are_short_and_exact() {
        let times = [7, 999, 1_000, 12_345, 59_900, 60_000, 61_000].map(|ms| Time(ms).to_string());
        assert_eq!(times, ["7 ms", "999 ms", "1 s", "12.345 s", "59.9 s", "1 min", "61 s"]);
        let sizes = [0, 999, 1_001, 2_000, 1_500_000, 1_500_001].map(|bytes| Size(bytes).to_string());
        assert_eq!(sizes, ["0 B", "999 B", "1001 B", "2 KB", "1.5 MB", "1500001 B"]);
    }

    #[test]
    fn consecutive_nodes_are_a_range() {
        let text = |numbers: &[u32]| numbers.iter().copied().map(NodeId).collect::<NodeSet>().to_string();
        assert_eq!(text(&[]), "no node");
        assert_eq!(text(&[3]), "n3");
        assert_eq!(text(&[0, 1, 4]), "n0, n1, n4");
        assert_eq!(text(&[7, 0, 1, 2, 3]), "n0..n3, n7");
    }
}
