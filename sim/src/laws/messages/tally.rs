//! Counts how often each law of messages has demanded something, and how often it was excused.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::Exemption;

/// The judgements of each law of messages, in one run or in many. It is empty if these laws were not checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Judgements(BTreeMap<String, LawTotal>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct LawTotal {
    judged: u64,
    /// By the name of the exemption.
    excused: BTreeMap<String, Excused>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Excused {
    cases: u64,
    /// Number of the cases that would have violated the law. An exemption that is never needed is too wide.
    needed: u64,
}

/// The judgements of one law during a run.
#[derive(Debug, Default)]
pub(super) struct Tally {
    judged: u64,
    excused: BTreeMap<Exemption, Excused>,
}

impl Tally {
    pub(super) fn count(&mut self, holds: bool, exemption: Option<Exemption>) {
        match exemption {
            Some(exemption) => {
                let excused = self.excused.entry(exemption).or_default();
                excused.cases += 1;
                excused.needed += u64::from(!holds);
            }
            None => self.judged += 1,
        }
    }
}

impl Judgements {
    /// Adds the judgements of another run.
    pub fn add(&mut self, other: &Self) {
        for (law, other) in &other.0 {
            let total = self.0.entry(law.clone()).or_default();
            total.judged += other.judged;
            for (exemption, other) in &other.excused {
                let excused = total.excused.entry(exemption.clone()).or_default();
                excused.cases += other.cases;
                excused.needed += other.needed;
            }
        }
    }

    /// Whether the laws of messages were not checked.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns how often a law has demanded something.
    #[must_use]
    pub fn judged(&self, law: &str) -> u64 {
        self.0.get(law).map_or(0, |total| total.judged)
    }

    /// Returns how often only this exemption has kept a law from being violated.
    #[must_use]
    pub fn needed(&self, law: &str, exemption: Exemption) -> u64 {
        let excused = self.0.get(law).and_then(|total| total.excused.get(exemption.name()));
        excused.map_or(0, |excused| excused.needed)
    }

    /// Returns the laws that were checked, but have never demanded anything.
    pub fn idle_laws(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, total)| total.judged == 0).map(|(law, _)| law.as_str())
    }

    pub(super) fn insert(&mut self, law: &str, tally: &Tally) {
        let excused = tally.excused.iter().map(|(exemption, excused)| (exemption.name().into(), *excused));
        self.0.insert(law.into(), LawTotal { judged: tally.judged, excused: excused.collect() });
    }
}

/// A table with a line for each law; nothing if it is empty.
impl fmt::Display for Judgements {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            return Ok(());
        }
        writeln!(f, "{:<10} {:>10} {:>10}  violations that were excused", "law", "judged", "excused")?;
        for (law, LawTotal { judged, excused }) in &self.0 {
            let cases: u64 = excused.values().map(|excused| excused.cases).sum();
            write!(f, "{law:<10} {judged:>10} {cases:>10}")?;
            let mut separator = "  ";
            for (exemption, excused) in excused.iter().filter(|(_, excused)| excused.needed > 0) {
                write!(f, "{separator}{exemption} {}", excused.needed)?;
                separator = ", ";
            }
            writeln!(f)?;
        }
        Ok(())
    }
}
