//! The modules of the crate depend on each other in one direction.

#[path = "../../tests/support/layers.rs"]
mod layers;

/// Each module uses only those in earlier lines.
const LAYERS: &[&[&str]] = &[
    &[
        "audit",
        "codec_error",
        "config",
        "deadline",
        "flush_error",
        "loss_cause",
        "overload",
        "parts",
        "seeded",
        "sha256",
        "stats",
        "version",
    ],
    &["owners"],
    &["dest"],
    &["call_error"],
    &["schema"],
    &["topic"],
    &["json", "message", "subject"],
    &["header"],
    &["payload"],
    &["requests"],
    &["subscriptions"],
    &["links", "inbox"],
    &["context"],
    &["broadcast", "calls", "publish", "responder"],
    &["locks", "store", "typed"],
    &["talk"],
    &["internal"],
];

#[test]
fn modules_use_only_lower_layers() {
    layers::check(env!("CARGO_MANIFEST_DIR"), LAYERS);
}
