//! Fuzz targets: properties of the protocols and parsers that must hold for any input.
//!
//! A target is a function that takes bytes and panics if a property is violated. [`TARGETS`] lists them all, and
//! `fuzz/README.md` says how to run them.

#![forbid(unsafe_code)]

mod files;
mod frames;
mod node;
mod pair;
mod rpc;
mod startup;
mod talk;

pub use agent::fuzz::{dns, http, settings};
pub use files::{scenario, text, trace};
pub use frames::{cbor, frame, message, seal, stream, swim_protocol, yoton};
pub use node::node;
pub use pair::pair;
pub use rpc::serf_rpc;
pub use startup::{config, keyring, snapshot};
pub use talk::talk;

/// Panics if a property is violated for these bytes, including the limit on memory. Returns whether the input was
/// accepted, that is, passed all checks of the code under test.
pub type Target = fn(&[u8]) -> bool;

/// All targets by name.
pub const TARGETS: [(&str, Target); 20] = [
    ("cbor", cbor),
    ("config", config),
    ("dns", dns),
    ("frame", frame),
    ("http", http),
    ("keyring", keyring),
    ("message", message),
    ("node", node),
    ("pair", pair),
    ("scenario", scenario),
    ("seal", seal),
    ("serf_rpc", serf_rpc),
    ("settings", settings),
    ("snapshot", snapshot),
    ("stream", stream),
    ("swim_protocol", swim_protocol),
    ("talk", talk),
    ("text", text),
    ("trace", trace),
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
