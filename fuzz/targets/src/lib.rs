//! Fuzz targets: properties of the protocols and parsers that must hold for any input.
//!
//! A target is a function that takes bytes and panics if a property is violated. [`TARGETS`] lists them all, and
//! `fuzz/README.md` says how to run them.

#![forbid(unsafe_code)]

mod bridges;
mod files;
mod node;
mod pair;
mod rpc;
mod startup;
mod talk;

pub use agent::fuzz::{dns, http, settings};
pub use bridges::{cbor, swim_protocol, yoton};
pub use files::{scenario, text, trace};
pub use fuzz_codec::{frame, keyring, message, seal, stream};
pub use node::node;
pub use pair::pair;
pub use rpc::serf_rpc;
pub use startup::{config, snapshot};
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
