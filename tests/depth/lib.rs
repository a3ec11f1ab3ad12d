//! How deeply the tests search, and the search loop of the model checkers ([`explore`]).
//!
//! | `TEST_DEPTH` | used by | searches and models |
//! |---|---|---|
//! | `quick` | an unoptimised build | a few seeds, and shallow models |
//! | `full` | an optimised build | all fixed seeds, large clusters, statistics, root and outside programs |
//! | `thorough` | `.ci/run release` | more seeds, and deeper models |
//! | `weekly` | `.ci/run --weekly release` | as many as fit into some hours |
//!
//! `TEST_SEED` is the first seed of each search, so it repeats a seed that a failure has printed.

pub mod explore;

use std::env;
use std::ops::Range;

/// `#[test]` in an optimised build. For a test that has no meaning at a smaller size, and would take minutes otherwise.
#[cfg(optimized)]
pub use core::prelude::v1::test as large_test;
#[cfg(not(optimized))]
pub use test_attribute::type_checked as large_test;

/// The reason why a test does not run at the quick depth.
pub const NEEDS_FULL: &str = "it runs with --profile search";

const LEVELS: [&str; 4] = ["quick", "full", "thorough", "weekly"];

/// Returns whether the searches are too short for assertions about statistics.
#[must_use]
pub fn is_quick() -> bool {
    level() == 0
}

/// Returns the value for the current depth. The values begin with `quick`, and the last one holds for all further depths.
#[must_use]
pub fn pick<T: Copy, const N: usize>(values: [T; N]) -> T {
    values[level().min(N - 1)]
}

/// Returns the seeds of a search whose laws hold for any seed. Their number is chosen as by [`pick`].
#[must_use]
pub fn seeds<const N: usize>(counts: [u64; N]) -> Range<u64> {
    let first = first_seed();
    let seeds = first..first.saturating_add(pick(counts));
    println!("seeds {seeds:?}");
    seeds
}

/// Returns the cases of a test that was written for exactly these: all of them, or the first one at the quick depth.
pub fn cases<I: IntoIterator>(all: I) -> impl Iterator<Item = I::Item> {
    all.into_iter().take(pick([1, usize::MAX]))
}

/// Returns the number of cases of a property test that has so many at the full depth.
#[must_use]
pub fn property_cases(full: u32) -> u32 {
    pick([full.div_ceil(16), full, 10 * full, 5_000])
}

/// Returns the bound on the states of a model. Only the quick depth ends a model before it is exhausted.
#[must_use]
pub fn max_states() -> usize {
    pick([2_000, usize::MAX])
}

/// Returns `TEST_SEED`, or 0.
#[must_use]
pub fn first_seed() -> u64 {
    let Some(text) = variable("TEST_SEED") else { return 0 };
    text.parse()
        .unwrap_or_else(|_| panic!("TEST_SEED={text} is not a number; give the first seed, such as 17"))
}

fn level() -> usize {
    variable("TEST_DEPTH").map_or(usize::from(cfg!(optimized)), |name| parse_level(&name))
}

fn parse_level(name: &str) -> usize {
    let level = LEVELS.iter().position(|level| level.eq_ignore_ascii_case(name));
    level.unwrap_or_else(|| panic!("unknown TEST_DEPTH={name}: expected one of {}", LEVELS.join(", ")))
}

fn variable(name: &str) -> Option<String> {
    let value = env::var_os(name)?.to_string_lossy().trim().to_owned();
    (!value.is_empty()).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_depth_is_deeper_than_the_one_before() {
        assert_eq!(["quick", "Full", "thorough", "WEEKLY"].map(parse_level), [0, 1, 2, 3]);
    }

    #[test]
    #[should_panic = "expected one of quick, full, thorough, weekly"]
    fn a_misspelt_depth_is_not_taken_for_the_quick_one() {
        parse_level("deep");
    }

    /// Otherwise the gate would lose the large tests without a failure.
    #[test]
    fn the_profile_for_searches_has_the_large_tests() {
        let program = env::current_exe().unwrap();
        let is_search = program.ancestors().any(|folder| folder.ends_with("search/build"));
        assert!(cfg!(optimized) || !is_search);
    }
}
