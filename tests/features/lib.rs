//! Lets `cargo test --workspace` reuse all that `cargo run -p agent` has compiled.
//!
//! Cargo selects the features of a dependency by the packages of each command. One further feature of serde or syn compiles
//! nearly everything again. So `agent` depends on this empty crate, whose manifest has the features that the tests add.
//! `.ci/features` names any that is missing. The packages and the image are built without this crate.
