//! Runs every target on its committed corpus. Inputs that a fuzzer found are named by a hash of 40 hexadecimal digits.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

use fuzz::TARGETS;

/// The inputs of each target, by file name.
static INPUTS: LazyLock<BTreeMap<&str, BTreeMap<String, Vec<u8>>>> =
    LazyLock::new(|| TARGETS.iter().map(|&(target, _)| (target, unpack(target))).collect());

/// Like `fuzz/corpus.sh unpack`, but into a directory of this test, since the other one may contain new findings.
fn unpack(target: &str) -> BTreeMap<String, Vec<u8>> {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../corpus/{target}.tar.gz"));
    let folder =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("corpus-{}-{target}", std::process::id()));
    fs::create_dir_all(&folder).expect("a folder");
    let status = Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(&folder).status();
    assert!(status.expect("tar is installed").success(), "{}", archive.display());
    let files = fs::read_dir(&folder).expect("a folder").map(|file| {
        let file = file.expect("a file");
        (file.file_name().to_string_lossy().into_owned(), fs::read(file.path()).expect("readable"))
    });
    let inputs = files.collect();
    fs::remove_dir_all(&folder).expect("removable");
    inputs
}

#[test]
fn every_committed_input_holds() {
    for (name, target) in TARGETS {
        for (file, input) in &INPUTS[name] {
            println!("{name}/{file}");
            target(input);
        }
    }
}

#[test]
fn named_inputs_are_accepted() {
    let mut refused = Vec::new();
    for (name, target) in TARGETS {
        let mut named = INPUTS[name].iter().filter(|(file, _)| file.len() != 40).peekable();
        assert!(named.peek().is_some(), "{name}");
        refused.extend(named.filter(|(_, input)| !target(input)).map(|(file, _)| format!("{name}/{file}")));
    }
    assert!(refused.is_empty(), "{refused:?}");
}

#[test]
fn the_frames_in_the_documentation_are_inputs_with_every_seal() {
    for seal in ["plain", "hmac", "chacha", "aes"] {
        let documented =
            INPUTS["frame"].keys().filter(|file| file.starts_with("golden") && file.ends_with(seal));
        assert_eq!(documented.count(), 18);
    }
}

#[test]
fn each_target_has_a_program_for_cargo_fuzz() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let read = |file: &str| fs::read_to_string(folder.join(file)).expect(file);
    let manifest = read("Cargo.toml");
    assert_eq!(manifest.matches("{ name = ").count(), TARGETS.len());
    for (name, _) in TARGETS {
        assert!(manifest.contains(&format!("{{ name = \"{name}\", path = \"bin/{name}.rs\" }}")), "{name}");
        assert!(read(&format!("bin/{name}.rs")).contains(&format!("program!({name})")), "{name}");
    }
}
