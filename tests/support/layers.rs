//! Checks that the modules of a crate depend on each other in one direction only.

use std::fs;
use std::path::Path;

type Layers<'a> = &'a [&'a [&'a str]];

/// Checks all sources of the crate in this folder.
pub(crate) fn check(root: &str, layers: Layers<'_>) {
    let src = Path::new(root).join("src");
    check_folder(&src, &src, layers);
}

fn check_folder(src: &Path, folder: &Path, layers: Layers<'_>) {
    for entry in fs::read_dir(folder).expect("the folder can be read") {
        let path = entry.expect("its entries can be read").path();
        if path.is_dir() {
            // Programs are crates of their own.
            if !path.ends_with("src/bin") {
                check_folder(src, &path, layers);
            }
            continue;
        }
        // They may use every module.
        if path.ends_with("src/lib.rs") || path.ends_with("src/main.rs") {
            continue;
        }
        let own = part(path.strip_prefix(src).expect("it is below src"));
        let text = fs::read_to_string(&path).expect("sources are text");
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        let code: String = code.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        for used in code.split("crate::").skip(1).flat_map(names) {
            if used.starts_with(char::is_uppercase) {
                // Public names do not contain module names.
                continue;
            }
            let is_below = used == own || layer(used, layers) < layer(&own, layers);
            assert!(is_below, "{} uses {used}, which is not in a layer below {own}", path.display());
        }
    }
}

/// The names after `crate::`: one, or several in braces.
fn names(path: &str) -> impl Iterator<Item = &str> {
    let (list, end) = path.strip_prefix('{').map_or((path, ','), |list| (list, '}'));
    let paths = list.split(end).next().unwrap_or_default().split(',');
    paths
        .map(|path| path.trim().split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default())
        .filter(|name| !name.is_empty())
}

/// The module that a path below `src` belongs to: a folder, or a file beside the folders, which may have a variant for
/// Windows.
fn part(path: &Path) -> String {
    let first = path.components().next().expect("a path has components").as_os_str().to_string_lossy();
    first.trim_end_matches(".rs").trim_end_matches("_windows").to_owned()
}

fn layer(part: &str, layers: Layers<'_>) -> usize {
    let found = layers.iter().position(|parts| parts.contains(&part));
    found.unwrap_or_else(|| panic!("{part} is in no layer: add it to the test"))
}
