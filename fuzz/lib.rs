//! The part that all programs in `bin` share.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Defines the program for a target of the crate `fuzz`.
#[macro_export]
macro_rules! program {
    ($target:ident) => {
        libfuzzer_sys::fuzz_target!(init: $crate::unpack(stringify!($target)), |bytes: &[u8]| {
            let _accepted = fuzz::$target(bytes);
        });
    };
}

/// Adds the committed inputs of a target to the directory from which `cargo fuzz run` starts.
pub fn unpack(target: &str) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
    let archive = folder.with_extension("tar.gz");
    let status = fs::create_dir_all(&folder)
        .and_then(|()| Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(&folder).status());
    match status {
        Ok(status) if status.success() => {}
        // The search still works, and only needs longer.
        Ok(status) => eprintln!("cannot unpack {}: tar ended with {status}", archive.display()),
        Err(error) => eprintln!("cannot unpack {} with tar: {error}", archive.display()),
    }
}
