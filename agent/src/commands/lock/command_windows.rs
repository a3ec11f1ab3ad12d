//! Windows has no process groups that could be ended with the lease.

use std::ffi::{OsStr, OsString};

use super::Options;
use crate::commands::ClientArgs;
use crate::problem::Problem;

pub(super) fn run(_: &ClientArgs, _: &str, _: Options, _: &OsStr, _: &[OsString]) -> Result<(), Problem> {
    Err(Problem::usage("swim lock cannot run commands on Windows; use the library in Rust or Python"))
}
