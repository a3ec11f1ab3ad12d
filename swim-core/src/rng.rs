//! Random numbers, which depend only on the node's seed.

use core::time::Duration;

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng as _, SeedableRng as _};
use swim_codec::Sequence;

/// `ChaCha` with 8 rounds. It is portable and specified, so a seed results in the same numbers on every machine and in
/// every release.
pub(crate) struct Rng(ChaCha8Rng);

impl Rng {
    pub(crate) fn new(seed: [u8; 32]) -> Self {
        Self(ChaCha8Rng::from_seed(seed))
    }

    pub(crate) fn u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    pub(crate) fn secret(&mut self) -> [u8; 32] {
        let mut secret = [0; 32];
        self.0.fill_bytes(&mut secret);
        secret
    }

    /// Returns a uniform number in `0..bound`, and zero for a bound of zero.
    pub(crate) fn below(&mut self, bound: usize) -> usize {
        usize::try_from(self.u64_below(bound as u64)).unwrap_or(0)
    }

    /// Returns a uniform duration in `0..=span`.
    pub(crate) fn duration_up_to(&mut self, span: Duration) -> Duration {
        let nanos = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        Duration::from_nanos(self.u64_below(nanos.saturating_add(1)))
    }

    /// Uses Lemire's multiplication, whose bias is below 2^-32.
    fn u64_below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.u64()) * u128::from(bound)) >> 64) as u64
    }
}

/// Returns the first sequence number for this seed. It comes from a separate stream, because sequence numbers are sent
/// and must not reveal other random numbers.
pub(crate) fn first_sequence(seed: [u8; 32]) -> Sequence {
    let mut chance = ChaCha8Rng::from_seed(seed);
    chance.set_stream(1);
    Sequence::drawn(chance.next_u64())
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn a_seed_results_in_the_same_numbers_in_every_release() {
        let mut rng = Rng::new([7; 32]);
        assert_eq!([rng.u64(), rng.u64(), rng.u64()], GOLDEN);
    }

    const GOLDEN: [u64; 3] =
        [4_115_934_089_738_703_076, 15_345_232_379_140_719_590, 5_365_187_766_710_272_727];

    #[test]
    fn every_value_below_the_bound_comes_up_and_none_above() {
        let mut rng = Rng::new([1; 32]);
        let mut seen = [0u32; 5];
        for _ in 0..5_000 {
            seen[rng.below(5)] += 1;
        }
        assert!(seen.iter().all(|&count| (850..1_150).contains(&count)), "{seen:?}");
        assert_eq!(rng.below(1), 0);
        assert_eq!(rng.below(0), 0);
    }

    #[test]
    fn a_random_duration_stays_within_its_span() {
        let mut rng = Rng::new([2; 32]);
        let span = Duration::from_millis(3);
        assert!((0..1_000).all(|_| rng.duration_up_to(span) <= span));
        assert_eq!(rng.duration_up_to(Duration::ZERO), Duration::ZERO);
    }

    #[test]
    fn a_random_duration_is_the_same_on_every_machine() {
        let mut rng = Rng::new([7; 32]);
        assert_eq!(rng.duration_up_to(Duration::from_secs(3_600)), Duration::from_nanos(803_250_842_742));
    }

    /// The clock always shows one of a thousand times, and no state survives a crash.
    #[depth::large_test]
    fn a_million_restarts_with_equal_epochs_repeat_no_pair_of_epoch_and_sequence() {
        const RESTARTS: u64 = 1_000_000;
        const FRAMES: u64 = 1_000;
        let mut begun: Vec<(u64, u64)> = (0..RESTARTS)
            .map(|restart| {
                let mut seed = [0; 32];
                seed[..8].copy_from_slice(&restart.to_be_bytes());
                let epoch = (RESTARTS - restart) % 1_000;
                (epoch, first_sequence(seed).get())
            })
            .collect();
        begun.sort_unstable();
        for (last, next) in begun.iter().zip(&begun[1..]) {
            assert!(last.0 < next.0 || last.1 + FRAMES <= next.1, "{last:?} {next:?}");
        }
    }
}
