//! Tests that fork. They run on the main thread of their own program: a lock that another thread of the harness holds at a fork
//! stays locked in the child.

#[cfg(all(unix, feature = "talk"))]
mod handles;

use std::process::ExitCode;

use libtest_mimic::{Arguments, Trial};

#[cfg(all(unix, feature = "talk"))]
use crate::handles::TESTS;
#[cfg(not(all(unix, feature = "talk")))]
const TESTS: &[(&str, fn())] = &[];

fn main() -> ExitCode {
    let trial = |&(name, test): &(&str, fn())| {
        Trial::test(name, move || {
            test();
            Ok(())
        })
    };
    let arguments = Arguments { test_threads: Some(1), ..Arguments::from_args() };
    libtest_mimic::run(&arguments, TESTS.iter().map(trial).collect()).exit_code()
}
