//! The fuzz targets of `swim-codec`. They have their own crate, so that fuzzing them builds nothing else of swim.

#![forbid(unsafe_code)]

pub mod frames;
mod keys;

pub use frames::{frame, message, seal, stream};
pub use keys::keyring;

/// Runs `call`, which handles `input` bytes, and checks that it allocates at most four times as much plus 64 KiB.
pub fn bounded<R>(input: usize, call: impl FnOnce() -> R) -> R {
    let mut result = None;
    let used = allocation_counter::measure(|| result = Some(call()));
    let limit = 4 * input as u64 + (64 << 10);
    assert!(used.bytes_max <= limit, "{input} bytes cost {} bytes of memory", used.bytes_max);
    result.expect("the closure was called")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_within_the_limit_passes() {
        assert_eq!(bounded(1_000, || vec![0_u8; 60_000].len()), 60_000);
    }

    #[test]
    #[should_panic = "bytes of memory"]
    fn a_call_that_allocates_more_panics() {
        bounded(1_000, || vec![0_u8; 80_000].len());
    }
}
