//! The modules of the program depend on each other in one direction.

#[path = "../../tests/support/layers.rs"]
mod layers;

/// A module may use those in the lines above its own, but not those in the same line.
const LAYERS: &[&[&str]] = &[
    &["time"],
    &["text"],
    &["losses"],
    &["clock", "sync", "system"],
    &["adapter", "endpoint"],
    &["registers"],
    &["departures", "json"],
    &["problem", "trouble"],
    &["files", "tasks"],
    &["credentials", "rpc", "tags"],
    &["overrides", "provenance", "signals"],
    &["config"],
    &["mismatch"],
    &["reports"],
    &["log", "serf_events"],
    &["demo", "handlers", "ports"],
    &["discovery", "services"],
    &["instances"],
    &["control"],
    &["commands", "dns", "http"],
    &["run"],
    &["bridge"],
    &["cli", "fuzz", "simulation"],
];

#[test]
fn modules_depend_only_on_lower_layers() {
    layers::check(env!("CARGO_MANIFEST_DIR"), LAYERS);
}
