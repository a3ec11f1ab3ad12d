//! Tests that can share a process.

#[path = "../common/mod.rs"]
mod common;
mod leaving;
mod sockets;
mod talk;
mod versions;
