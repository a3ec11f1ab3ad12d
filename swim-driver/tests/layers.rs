//! The parts of the crate depend on each other in one direction.

#[path = "../../tests/support/layers.rs"]
mod layers;

/// Each part may use those in the lines above it, but not those in its own line.
const LAYERS: &[&[&str]] = &[
    &["process"],
    &["address", "clock", "key_text", "limits", "lock", "selector", "system"],
    &["budget", "source"],
    &["sockets"],
    &["endpoint", "outbox", "streams"],
    &["io"],
    &["state"],
    &["departure", "events"],
    &["exit", "handle"],
    &["channel", "turn"],
    &["key", "reactor", "routes", "state_file", "tasks", "transport"],
    &["discovery"],
    &["server", "talk"],
    &["builder", "error"],
    &["exports"],
];

#[test]
fn no_part_uses_one_beside_or_above_it() {
    layers::check(env!("CARGO_MANIFEST_DIR"), LAYERS);
}
