//! The parts of the crate build on each other in one direction.

#[path = "../../tests/support/layers.rs"]
mod layers;

/// Each may use what stands before it. Those in one line do not use each other.
const LAYERS: &[&[&str]] = &[
    &["config", "machine", "rng"],
    &["buggify", "limits", "pace", "stats"],
    &["members"],
    &["contact", "event", "gossip", "timers", "transport"],
    &["context"],
    &["channels"],
    &["detector", "refutation", "replay", "sync"],
    &["verify"],
    &["node"],
    &["checked", "internal", "roster"],
];

#[test]
fn no_part_uses_one_that_stands_beside_or_above_it() {
    layers::check(env!("CARGO_MANIFEST_DIR"), LAYERS);
}
