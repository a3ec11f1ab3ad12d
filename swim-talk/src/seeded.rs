//! Tests on drawn inputs.

extern crate std;

use sim::{Rng, Seed};

/// Runs a test once for each of so many seeds, or a twentieth of them at the quick depth. The last one that it has printed
/// is the one that failed.
pub(crate) fn for_each_seed(count: u64, test: impl Fn(&mut Rng)) {
    for seed in 0..depth::pick([count.div_ceil(20), count]) {
        std::println!("seed {seed}");
        test(&mut Rng::new(Seed::from(seed)));
    }
}
