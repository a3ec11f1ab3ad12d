//! Tests that can share a process.

#[path = "../common/mod.rs"]
mod common;
mod leaving;
#[path = "../../../tests/src/ports.rs"]
#[allow(dead_code, unreachable_pub, reason = "shared with the tests of all adapters")]
mod ports;
mod restarts;
mod sockets;
mod talk;
mod versions;
