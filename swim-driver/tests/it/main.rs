//! Tests that can share a process.

#[cfg(target_os = "linux")]
mod address;
mod discovery;
#[cfg(target_os = "linux")]
#[path = "../../../tests/src/ports.rs"]
#[allow(dead_code, unreachable_pub, reason = "shared with the tests of all adapters")]
mod ports;
mod quiet;
mod rebinding;
mod talk;
mod unix;
mod wakers;
