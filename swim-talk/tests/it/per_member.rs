//! Each collection that is keyed by a member has its place in the tables of `talk/per_member.rs`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The types that identify a member, or have one as a part.
const KEYS: [&str; 15] = [
    "MemberId",
    "Name",
    "Caller",
    "Cancellation",
    "ClaimKey",
    "LaneKey",
    "Offer",
    "Origin",
    "Readers",
    "Receiver",
    "Run",
    "SeriesKey",
    "Service",
    "Source",
    "Waiting",
];
const COLLECTIONS: [&str; 6] = ["BTreeMap", "BTreeSet", "HashMap", "HashSet", "Vec", "VecDeque"];
/// Structs in which those names mean something else, and values that are handed to the program or come from it.
const OTHERS: [&str; 5] = ["WatchedSockets", "ReadyList", "Deliveries", "LockSettings", "LockStatus"];

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_')
}

fn is_keyed(of_type: &str) -> bool {
    words(of_type).any(|word| COLLECTIONS.contains(&word)) && words(of_type).any(|word| KEYS.contains(&word))
}

/// Adds the keyed fields of a source text, as `Struct::field`. It relies on the layout of rustfmt.
fn add_fields(source: &str, fields: &mut BTreeSet<String>) {
    let mut owner = None;
    for line in source.lines().filter(|line| !line.trim_start().starts_with(['/', '#'])) {
        if !line.starts_with(' ') {
            let name = line.split_once("struct ").filter(|_| line.ends_with('{'));
            owner = name.and_then(|(_, rest)| words(rest).next()).filter(|name| !OTHERS.contains(name));
        } else if let Some((owner, (field, of_type))) = owner.zip(line.split_once(": "))
            // The only alias of such a map.
            && (is_keyed(of_type) || of_type == "Relays,")
        {
            fields.insert(format!("{owner}::{}", field.rsplit(' ').next().unwrap()));
        }
    }
}

fn add_folder(folder: &Path, fields: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        let is_test =
            ["model", "properties", "repetitions"].iter().any(|it| path.file_stem().unwrap() == *it);
        match path.is_dir() {
            _ if is_test => {}
            true => add_folder(&path, fields),
            false => add_fields(&fs::read_to_string(path).unwrap(), fields),
        }
    }
}

#[test]
fn each_collection_that_is_keyed_by_a_member_says_when_its_entries_end() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut fields = BTreeSet::new();
    add_folder(&root.join("src"), &mut fields);
    add_folder(&root.join("../swim-driver/src"), &mut fields);

    let tables = fs::read_to_string(root.join("src/talk/per_member.rs")).unwrap();
    let (_, tables) = tables.split_once("//! # ").unwrap();
    let quoted = tables.split('`').skip(1).step_by(2);
    let listed: BTreeSet<String> = quoted.filter(|it| it.contains("::")).map(String::from).collect();
    let unlisted: Vec<_> = fields.difference(&listed).collect();
    assert!(unlisted.is_empty(), "decide in talk/per_member.rs what a restart does to {unlisted:?}");
    let outdated: Vec<_> = listed.difference(&fields).collect();
    assert!(outdated.is_empty(), "talk/per_member.rs lists fields that do not exist: {outdated:?}");
}
