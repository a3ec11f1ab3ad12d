//! Tests of several crates that need no process of their own.

#![forbid(unsafe_code)]

mod changes;
mod discovery;
mod figures;
mod identities;
mod security;
mod serde;
mod state;
mod stores;
mod traits;
