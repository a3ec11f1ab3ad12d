//! Generates the client and the server of `greeter.proto`, without the program `protoc`, and extracts the example of `../README.md`.

use std::path::PathBuf;
use std::{env, fs};

fn main() {
    println!("cargo::rerun-if-changed=greeter.proto");
    let files = protox::compile(["greeter.proto"], ["."]).expect("a valid file");
    tonic_prost_build::configure().compile_fds(files).expect("code from the file");

    blocks::rerun_if_changed();
    let example = blocks::code("sim-kernel/example");
    let (programs, test) = example.split_once("// In a `#[test]`:").expect("a test in the example");
    let folder = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    fs::write(folder.join("programs.rs"), programs).expect("a writable folder");
    fs::write(folder.join("test.rs"), format!("{{{test}}}")).expect("a writable folder");
}
