//! Programs on the simulated Linux.

#![cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]

mod agent;
mod bugs;
mod failures;
mod faults;
mod hosts;
mod linux;
mod members;
mod programs;
mod runtimes;
mod search;
mod swim;
mod verdicts;
