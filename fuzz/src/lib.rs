//! Fuzz targets: properties of the protocol code that must hold for any input.
//!
//! A target is a function that takes bytes and panics if a property is violated. [`TARGETS`] lists them all.
//! `cargo test -p fuzz` runs each on its committed corpus. To search for new inputs, use `cargo fuzz` with the program
//! in `fuzz/run`:
//!
//! ```text
//! cargo install cargo-fuzz
//! fuzz/corpus.sh unpack node
//! export FUZZ_TARGET=node
//! cargo +nightly fuzz run -s none --fuzz-dir fuzz/run search target/fuzz/corpus/node -- \
//!     -max_total_time=28800 -max_len=4096
//! ```
//!
//! `-s none` disables the address sanitizer, which is not needed because these crates forbid unsafe code. It makes the
//! search six to eight times as fast.
//!
//! | target | meaning of the bytes |
//! |---|---|
//! | `frame`, `message`, `stream` | a datagram, the body of an authentic frame, chunks of a stream |
//! | `seal`, `keyring` | changes to a sealed frame; keys that are installed, used and removed |
//! | `node`, `pair` | calls of a node; claims that two nodes receive in opposite orders |
//! | `snapshot`, `config` | a stored state; settings |
//! | `swim_protocol`, `cbor`, `yoton` | messages of the protocols in `interop` |
//!
//! # After a failure
//!
//! The input is in `fuzz/run/artifacts`. Reduce it with `cargo +nightly fuzz tmin`, copy it to
//! `target/fuzz/corpus/TARGET`, and run `fuzz/corpus.sh pack TARGET`. `cargo test -p fuzz` now fails until the cause is
//! fixed. `cargo +nightly fuzz cmin` removes inputs that do not increase the coverage; pack the corpus again after it,
//! too.
//!
//! # Adding a target
//!
//! Add a function here and to [`TARGETS`], and a corpus with at least one input that the target accepts.

#![forbid(unsafe_code)]

mod frames;
mod node;
mod pair;
mod startup;

pub use frames::{cbor, frame, message, seal, stream, swim_protocol, yoton};
pub use node::node;
pub use pair::pair;
pub use startup::{config, keyring, snapshot};

/// Panics if a property is violated for these bytes, including the limit on memory. Returns whether the input was
/// accepted, that is, passed all checks of the code under test.
pub type Target = fn(&[u8]) -> bool;

/// All targets by name.
pub const TARGETS: [(&str, Target); 12] = [
    ("cbor", cbor),
    ("config", config),
    ("frame", frame),
    ("keyring", keyring),
    ("message", message),
    ("node", node),
    ("pair", pair),
    ("seal", seal),
    ("snapshot", snapshot),
    ("stream", stream),
    ("swim_protocol", swim_protocol),
    ("yoton", yoton),
];

/// Runs `call`, which handles `input` bytes, and checks that it allocates at most four times as much plus 64 KiB.
pub(crate) fn bounded<R>(input: usize, call: impl FnOnce() -> R) -> R {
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
