//! `sim merge`: combines the results of several `sim sweep --json`, as if they had been one sweep.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::Parser;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::sweep::{Class, SeedResult, Total, print_json};
use crate::{Misuse, Verdict, file_error, output, system};

#[derive(Debug, Parser)]
#[command(after_help = "Example: sim merge part-*.jsonl --json > all.jsonl")]
pub(crate) struct Merge {
    /// Output of `sim sweep --json`
    #[arg(required = true, value_name = "FILE")]
    pub(crate) files: Vec<PathBuf>,
    /// Print one JSON object a line: one for each seed, and a summary
    #[arg(long)]
    pub(crate) json: bool,
}

/// Number of ranges of missing seeds that are printed.
const GAPS_SHOWN: usize = 8;

pub(crate) fn merge(merge: &Merge) -> Result<Verdict, Misuse> {
    let parts = merge.files.iter().map(|file| Part::read(file)).collect::<Result<Vec<_>, _>>()?;
    let whole = combine(parts)?;
    let (total, gaps) = (whole.total(), whole.gaps());
    if merge.json {
        print_json(&whole.header);
    }
    whole.results.values().for_each(|result| result.print(merge.json));
    total.print(merge.json);

    let style = output::BAD;
    for other in &whole.conflicts {
        let SeedResult { seed, hash, .. } = &whole.results[&other.seed];
        anstream::eprintln!("{style}seed {seed} ran differently{style:#}: {hash} and {}", other.hash);
    }
    if !gaps.is_empty() {
        let count: u64 = gaps.iter().map(|gap| gap.end - gap.start).sum();
        let text = |gap: &Range<u64>| match gap.end - gap.start {
            1 => gap.start.to_string(),
            _ => format!("{} to {}", gap.start, gap.end - 1),
        };
        let texts: Vec<_> = gaps.iter().take(GAPS_SHOWN).map(text).collect();
        let more = if gaps.len() > GAPS_SHOWN { ", …" } else { "" };
        anstream::eprintln!(
            "{style}not complete{style:#}: {count} seeds are missing: {}{more}",
            texts.join(", ")
        );
    }
    Ok(Verdict::of(total.has_passed() && total.complete && whole.conflicts.is_empty()))
}

/// Returns one part with all results. Its range extends from the first seed of any part to the last one.
fn combine(parts: Vec<Part>) -> Result<Part, Misuse> {
    let mut parts = parts.into_iter();
    let Some(mut whole) = parts.next() else { return Err(Misuse::new("nothing to merge")) };
    whole.header.shard = Shard::WHOLE;
    for part in parts {
        if whole.header.class != part.header.class {
            return Err(Misuse::new(format!("{} and {} have different classes", whole.source, part.source)));
        }
        whole.header.first = whole.header.first.min(part.header.first);
        whole.header.end = whole.header.end.max(part.header.end);
        whole.conflicts.extend(part.conflicts);
        part.results.into_values().for_each(|result| whole.add(result));
    }
    Ok(whole)
}

/// Results of a sweep, or of a shard of it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Part {
    /// File or program, for messages.
    pub(crate) source: String,
    pub(crate) header: Header,
    pub(crate) results: BTreeMap<u64, SeedResult>,
    /// Second results of seeds that occur twice with different hashes.
    conflicts: Vec<SeedResult>,
}

impl Part {
    pub(crate) fn read(file: &Path) -> Result<Self, Misuse> {
        let text = system::read_text(file).map_err(|error| file_error(file, &error))?;
        Self::parse(&file.display().to_string(), &text)
    }

    pub(crate) fn parse(source: &str, text: &str) -> Result<Self, Misuse> {
        let invalid = |index: usize, error: &dyn Display| {
            Misuse::new(format!("{source}:{}: not the output of `sim sweep --json`: {error}", index + 1))
        };
        let mut lines = text.lines().enumerate();
        let (_, first) = lines.next().ok_or_else(|| invalid(0, &"no lines"))?;
        let header: Header = serde_json::from_str(first).map_err(|error| invalid(0, &error))?;
        let mut part =
            Self { source: source.into(), header, results: BTreeMap::new(), conflicts: Vec::new() };
        for (index, line) in lines {
            let value: Value = serde_json::from_str(line).map_err(|error| invalid(index, &error))?;
            // The summary is computed again.
            if value.get("seeds").is_some() {
                continue;
            }
            let result: SeedResult = serde_json::from_value(value).map_err(|error| invalid(index, &error))?;
            if !part.header.contains(result.seed) || part.header.class != result.class {
                return Err(invalid(index, &format!("seed {} does not belong to this sweep", result.seed)));
            }
            part.add(result);
        }
        Ok(part)
    }

    fn add(&mut self, result: SeedResult) {
        let known = self.results.entry(result.seed).or_insert_with(|| result.clone());
        if known.hash != result.hash {
            self.conflicts.push(result);
        }
    }

    fn total(&self) -> Total {
        let mut total = Total::default();
        self.results.values().for_each(|result| total.add(result));
        total.complete = self.gaps().is_empty();
        total
    }

    /// Returns the missing seeds.
    fn gaps(&self) -> Vec<Range<u64>> {
        let mut next = self.header.first;
        let mut gaps = Vec::new();
        for &seed in self.results.keys() {
            gaps.push(next..seed);
            next = seed + 1;
        }
        gaps.push(next..self.header.end);
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }
}

/// First line of `sim sweep --json`: the seeds of the sweep.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Header {
    pub(crate) first: u64,
    /// One more than the last seed.
    pub(crate) end: u64,
    pub(crate) shard: Shard,
    pub(crate) class: Option<String>,
}

impl Header {
    pub(crate) fn new(seeds: &Range<u64>, shard: Shard, class: Option<Class>) -> Self {
        Self { first: seeds.start, end: seeds.end, shard, class: class.map(Class::name) }
    }

    /// Returns the seeds of the shard, in order.
    pub(crate) fn seeds(&self) -> impl Iterator<Item = u64> + use<> {
        self.shard.select(self.first..self.end)
    }

    fn contains(&self, seed: u64) -> bool {
        (self.first..self.end).contains(&seed) && (seed - self.first) % self.shard.count == self.shard.index
    }
}

/// Every `count`-th seed, starting with the one at `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Shard {
    index: u64,
    count: u64,
}

impl Shard {
    pub(crate) const WHOLE: Self = Self { index: 0, count: 1 };

    fn select(self, seeds: Range<u64>) -> impl Iterator<Item = u64> {
        let first = seeds.start.checked_add(self.index);
        let step = usize::try_from(self.count).unwrap_or(usize::MAX);
        first.into_iter().flat_map(move |first| (first..seeds.end).step_by(step))
    }
}

impl Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.count)
    }
}

impl From<Shard> for String {
    fn from(shard: Shard) -> Self {
        shard.to_string()
    }
}

impl TryFrom<String> for Shard {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (index, count) = text.split_once('/').ok_or("expected two numbers, such as 0/4")?;
        match (parse_number(index)?, parse_number(count)?) {
            (_, 0) => Err("there must be at least one shard, such as 0/1".into()),
            (index, count) if index < count => Ok(Self { index, count }),
            (_, count) => Err(format!("the {count} shards are 0/{count} to {}/{count}", count - 1)),
        }
    }
}

/// Parses `--seeds`, such as `0..1000`.
pub(crate) fn parse_seeds(text: &str) -> Result<Range<u64>, String> {
    let (first, end) = text.split_once("..").ok_or("expected two numbers, such as 0..1000")?;
    let seeds = parse_number(first)?..parse_number(end)?;
    if seeds.is_empty() { Err("the second number must be larger than the first".into()) } else { Ok(seeds) }
}

fn parse_number(text: &str) -> Result<u64, String> {
    text.parse().map_err(|error| format!("{text:?}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Results of these seeds, which all reach the same marks except for a rare one.
    fn part(shard: &str, seeds: impl Iterator<Item = u64>) -> Part {
        let result = |seed: u64| {
            let marks = if seed == 7 { "\"call: start\",\"event: left\"" } else { "\"call: start\"" };
            format!(
                "{{\"seed\":{seed},\"class\":\"s\",\"plan\":\"\",\"marks\":[{marks}],\"rule\":null,\"violation\":null,\
                 \"calls\":{seed},\"datagrams\":2,\"faults\":3,\"simulated_seconds\":1.0,\"hash\":\"{seed:x}\",\
                 \"explanation\":null}}\n"
            )
        };
        let header = format!("{{\"first\":0,\"end\":2500,\"shard\":\"{shard}\",\"class\":\"s\"}}\n");
        let text: String = std::iter::once(header).chain(seeds.map(result)).collect();
        Part::parse(shard, &text).expect("a part")
    }

    #[test]
    fn merged_shards_have_the_total_and_the_rare_marks_of_one_sweep() {
        let whole = part("0/1", 0..2_500).total();
        let parts = vec![part("1/2", (1..2_500).step_by(2)), part("0/2", (0..2_500).step_by(2))];
        let merged = combine(parts).expect("of one class").total();
        assert_eq!(merged, whole);
        assert!(merged.complete);
        let text = merged.coverage.to_string();
        assert!(text.starts_with("1 of "), "{text}");
        assert!(text.contains("\n  hardly tested, 1 of 2500 seeds: event: left\n"), "{text}");
        assert!(text.contains("\n  hardly tested, 0 of 2500 seeds: event: lagged\n"), "{text}");
        assert!(!text.contains("call: start"), "{text}");
        let json = serde_json::to_value(&merged).expect("a total");
        assert_eq!(json["hardly_tested"]["event: left"], 1);
        assert_eq!(json["hardly_tested"]["event: lagged"], 0);
        assert!(json["hardly_tested"].get("call: start").is_none());
    }

    #[test]
    fn from_a_thousand_seeds_on_a_law_that_never_judged_fails_the_sweep() {
        let total = |seeds: u64, rare_seed: u64| {
            let mut text = format!(
                "{}\n",
                serde_json::json!({ "first": 0, "end": seeds, "shard": "0/1", "class": "t" })
            );
            for seed in 0..seeds {
                let share = serde_json::json!({
                    "judged": u64::from(seed == rare_seed),
                    "excused": { "loss": { "cases": 2, "needed": 1 } },
                });
                let result = serde_json::json!({
                    "seed": seed, "class": "t", "plan": "", "marks": [], "judgements": { "share": share }, "calls": 1,
                    "datagrams": 1, "faults": 0, "simulated_seconds": 1.0, "hash": "0",
                });
                text += &format!("{result}\n");
            }
            Part::parse("sweep", &text).expect("a part").total()
        };
        assert!(total(999, u64::MAX).has_passed() && total(1_000, 7).has_passed());
        let idle = total(1_000, u64::MAX);
        assert!(!idle.has_passed());
        let json = serde_json::to_value(&idle).expect("a total");
        assert_eq!(json["never_judged"], serde_json::json!(["share"]));
        assert_eq!(json["judgements"]["share"]["excused"]["loss"]["cases"], 2_000);
    }

    #[test]
    fn missing_seeds_are_found() {
        let parts = vec![part("0/4", (0..2_500).step_by(4)), part("1/4", (1..100).step_by(4))];
        let merged = combine(parts).expect("of one class");
        assert!(!merged.total().complete);
        let gaps = merged.gaps();
        assert_eq!((gaps[0].clone(), gaps[1].clone()), (2..4, 6..8));
        assert_eq!(gaps.last().cloned(), Some(2_497..2_500));
    }

    #[test]
    fn shards_contain_each_seed_once() {
        let mut all: Vec<_> = (0..3).flat_map(|index| Shard { index, count: 3 }.select(10..20)).collect();
        all.sort_unstable();
        assert_eq!(all, (10..20).collect::<Vec<_>>());
        assert_eq!(Shard { index: 2, count: 3 }.select(0..2).count(), 0);
        assert_eq!(Shard { index: 2, count: 3 }.select(u64::MAX - 1..u64::MAX).count(), 0);
    }

    #[test]
    fn a_shard_is_an_index_below_a_count() {
        assert_eq!("3/4".parse(), Ok(Shard { index: 3, count: 4 }));
        for invalid in ["4/4", "0/0", "1", "a/2", "1/2/3", "-1/2"] {
            assert!(invalid.parse::<Shard>().is_err(), "{invalid}");
        }
        assert_eq!(Shard { index: 3, count: 4 }.to_string(), "3/4");
    }

    #[test]
    fn a_range_of_seeds_is_two_numbers_in_order() {
        assert_eq!(parse_seeds("3..5"), Ok(3..5));
        for invalid in ["3", "5..3", "3..3", "a..5", "3..", "..5", "-1..5"] {
            assert!(parse_seeds(invalid).is_err(), "{invalid}");
        }
    }
}
