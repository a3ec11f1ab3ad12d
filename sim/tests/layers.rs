//! Dependencies between the modules of the crate go in one direction.

#[path = "../../tests/support/layers.rs"]
mod layers;

/// Each module may use those before it.
const LAYERS: &[&[&str]] = &[&["engine"], &["laws"], &["world"], &["play"], &["search"], &["internal"]];

#[test]
fn no_part_uses_one_that_stands_beside_or_above_it() {
    layers::check(env!("CARGO_MANIFEST_DIR"), LAYERS);
}
