//! Runs the target that the variable `FUZZ_TARGET` names under libFuzzer.

#![no_main]

use std::sync::LazyLock;
use std::{env, process};

use fuzz::{TARGETS, Target};

static TARGET: LazyLock<Target> = LazyLock::new(|| {
    let wanted = env::var("FUZZ_TARGET").unwrap_or_default();
    let Some((_, target)) = TARGETS.into_iter().find(|(name, _)| *name == wanted) else {
        eprintln!("set FUZZ_TARGET to one of {}", TARGETS.map(|(name, _)| name).join(", "));
        process::exit(2);
    };
    target
});

// Selected before the first input, which libFuzzer would otherwise report as the cause of the exit.
libfuzzer_sys::fuzz_target!(init: LazyLock::force(&TARGET), |bytes: &[u8]| {
    let _accepted = TARGET(bytes);
});
