//! Seeds, and random number generators.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng as _};

/// Determines a whole run.
///
/// Seeds form a tree. Each part of a run has a different [`child`](Self::child), so that its draws do not depend on those of
/// the others.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Seed([u8; 32]);

impl Seed {
    /// Returns the child with this number, which is always the same and unrelated to its siblings.
    #[must_use]
    pub fn child(self, number: u64) -> Self {
        let mut generator = ChaCha8Rng::from_seed(self.0);
        generator.set_stream(number);
        let mut bytes = [0; 32];
        generator.fill_bytes(&mut bytes);
        Self(bytes)
    }

    /// Returns the bytes.
    #[must_use]
    pub const fn bytes(self) -> [u8; 32] {
        self.0
    }

    /// Returns the number from which this seed was made, if it was.
    fn number(self) -> Option<u64> {
        let (number, rest) = self.0.split_first_chunk()?;
        rest.iter().all(|&byte| byte == 0).then(|| u64::from_le_bytes(*number))
    }
}

impl From<u64> for Seed {
    fn from(number: u64) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&number.to_le_bytes());
        Self(bytes)
    }
}

impl From<[u8; 32]> for Seed {
    fn from(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }
}

impl fmt::Display for Seed {
    /// Writes the number from which the seed was made, or 64 hexadecimal digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number() {
            Some(number) => write!(f, "{number}"),
            None => self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}")),
        }
    }
}

impl fmt::Debug for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Seed({self})")
    }
}

/// A portable generator (ChaCha8): a seed gives the same numbers on every computer and in every version.
#[derive(Debug)]
pub struct Rng(ChaCha8Rng);

impl Clone for Rng {
    fn clone(&self) -> Self {
        let mut copy = ChaCha8Rng::from_seed(self.0.get_seed());
        copy.set_word_pos(self.0.get_word_pos());
        Self(copy)
    }
}

impl Rng {
    /// Returns the generator of this seed.
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        Self(ChaCha8Rng::from_seed(seed.0))
    }

    /// Draws any number.
    pub fn any(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Draws a number below `bound`, or 0 if that is 0.
    pub fn below(&mut self, bound: u64) -> u64 {
        let product = u128::from(self.any()) * u128::from(bound);
        u64::try_from(product >> 64).unwrap_or(u64::MAX)
    }

    /// Draws a number in the range.
    pub fn number(&mut self, range: RangeInclusive<u64>) -> u64 {
        let width = range.end().saturating_sub(*range.start()).saturating_add(1);
        range.start() + self.below(width)
    }

    /// Draws a number in the range, from each order of magnitude about equally often.
    pub fn scaled(&mut self, range: RangeInclusive<u64>) -> u64 {
        let (least, most) = range.into_inner();
        let octaves = (most / least.max(1)).checked_ilog2().map_or(1, |octaves| octaves + 1);
        let most = most >> self.below(octaves.into());
        self.number(least..=most.max(least))
    }

    /// Draws an index below `len`, or 0 if that is 0.
    pub fn index(&mut self, len: usize) -> usize {
        usize::try_from(self.below(len as u64)).unwrap_or(0)
    }

    /// Draws a duration in the range, whose ends are below 584 years.
    pub fn duration(&mut self, range: &RangeInclusive<Duration>) -> Duration {
        let nanos = |duration: &Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.number(nanos(range.start())..=nanos(range.end())))
    }

    /// Returns true with probability `p`, 0.0 to 1.0.
    pub fn chance(&mut self, p: f64) -> bool {
        self.unit() < p
    }

    /// Draws a number from 0.0 to 1.0, without 1.0 itself.
    pub fn unit(&mut self) -> f64 {
        const UNIT: f64 = 1.0 / (1_u64 << 53) as f64;
        ((self.any() >> 11) as f64) * UNIT
    }

    /// Draws the time until a random event, exponentially distributed with this mean.
    pub fn exponential(&mut self, mean: Duration) -> Duration {
        let seconds = mean.as_secs_f64() * -libm::log(1.0 - self.unit());
        Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
    }

    /// Draws an element; `None` if the slice is empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.index(items.len()))
    }

    /// Puts the elements into a random order.
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for end in (1..items.len()).rev() {
            items.swap(end, self.index(end + 1));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn siblings_differ_and_a_child_is_always_the_same() {
        let seed = Seed::from(7);
        assert_eq!(seed.child(1), seed.child(1));
        assert_ne!(seed.child(1), seed.child(2));
        assert_ne!(seed.child(1), Seed::from(8).child(1));
    }

    #[test]
    fn a_seed_made_from_a_number_prints_as_that_number() {
        assert_eq!(Seed::from(42).to_string(), "42");
        assert_eq!(format!("{:?}", Seed::from(42)), "Seed(42)");
        assert_eq!(Seed::from([0xab; 32]).to_string(), "ab".repeat(32));
    }

    #[test]
    fn numbers_stay_in_their_range_and_reach_its_ends() {
        let mut rng = Rng::new(Seed::from(1));
        let drawn: Vec<_> = (0..200).map(|_| rng.number(3..=6)).collect();
        assert!(drawn.iter().all(|n| (3..=6).contains(n)));
        assert!((3..=6).all(|n| drawn.contains(&n)));
    }

    #[test]
    fn scaled_numbers_stay_in_their_range_and_are_small_as_often_as_large() {
        let mut rng = Rng::new(Seed::from(1));
        let mut drawn =
            |range| (0..1_000).map(|_| rng.scaled(RangeInclusive::clone(&range))).collect::<Vec<_>>();
        let numbers = drawn(10..=10_000);
        assert!(numbers.iter().all(|n| (10..=10_000).contains(n)));
        assert!(numbers.iter().filter(|&&n| n < 300).count() > 300);
        assert!(numbers.iter().filter(|&&n| n > 300).count() > 300);
        assert_eq!(drawn(0..=0), [0; 1_000]);
        assert_eq!(drawn(7..=7), [7; 1_000]);
    }

    #[test]
    fn exponential_times_have_their_mean_on_average() {
        let mut rng = Rng::new(Seed::from(1));
        let mean = Duration::from_secs(1_000);
        let average = (0..1_000).map(|_| rng.exponential(mean)).sum::<Duration>() / 1_000;
        assert!(average > mean / 10 * 9 && average < mean / 10 * 11, "{average:?}");
        assert!((0..1_000).any(|_| rng.exponential(Duration::MAX) == Duration::MAX));
    }

    #[test]
    fn chance_is_never_at_zero_and_always_at_one() {
        let mut rng = Rng::new(Seed::from(1));
        assert!((0..1000).all(|_| !rng.chance(0.0) && rng.chance(1.0)));
    }
}
