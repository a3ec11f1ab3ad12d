//! Tests that can share a process.

#[cfg(target_os = "linux")]
mod address;
mod quiet;
mod rebinding;
mod talk;
mod unix;
mod wakers;
