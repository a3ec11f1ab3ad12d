//! Copies each Rust example of the manual to a file `PAGE/HEADING/NUMBER.rs`, and lists them in `examples.txt`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

const ROOT: &str = "../..";

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    // A test must not find an example that the manual no longer has.
    fs::remove_dir_all(&out)?;
    let mut names = String::new();
    for page in pages()? {
        println!("cargo::rerun-if-changed={ROOT}/{page}");
        for (name, code) in examples(&fs::read_to_string(Path::new(ROOT).join(&page))?) {
            let file = out.join(format!("{page}/{name}.rs"));
            fs::create_dir_all(file.parent().expect("a folder"))?;
            fs::write(file, includable(code))?;
            names += &format!("{page}/{name}\n");
        }
    }
    fs::write(out.join("examples.txt"), names)
}

/// Returns the pages in `docs/`, and the READMEs of the repository and its crates.
fn pages() -> io::Result<Vec<String>> {
    // These change with a new page or a new crate.
    println!("cargo::rerun-if-changed={ROOT}/docs");
    println!("cargo::rerun-if-changed={ROOT}/Cargo.toml");
    let mut pages = vec!["README.md".to_owned()];
    for entry in fs::read_dir(Path::new(ROOT).join("docs"))? {
        pages.push(format!("docs/{}", entry?.file_name().display()));
    }
    for entry in fs::read_dir(ROOT)? {
        pages.push(format!("{}/README.md", entry?.file_name().display()));
    }
    pages.retain(|page| page.ends_with(".md") && Path::new(ROOT).join(page).is_file());
    pages.sort();
    Ok(pages)
}

/// Returns the name and the code of each block that rustdoc would take for Rust.
fn examples(page: &str) -> Vec<(String, String)> {
    let mut examples = Vec::new();
    let mut counts = BTreeMap::new();
    let mut heading = String::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if line.starts_with('#') {
            let words = line.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
            heading = words.collect::<Vec<_>>().join("-").to_lowercase();
        } else if let Some(info) = line.trim().strip_prefix("```") {
            let code: Vec<_> = lines.by_ref().take_while(|line| line.trim() != "```").collect();
            if matches!(info.split(',').next(), Some("" | "rust" | "rs" | "no_run" | "ignore")) {
                let count = counts.entry(heading.clone()).or_insert(0);
                *count += 1;
                examples.push((format!("{heading}/{count}"), code.join("\n")));
            }
        }
    }
    examples
}

/// `include!` takes items or one expression. So statements become a block that returns their first variable.
fn includable(code: String) -> String {
    let Some(pattern) = code.strip_prefix("let ") else { return code };
    let mut words = pattern.split(|c: char| !c.is_alphanumeric() && c != '_');
    let variable = words.find(|word| !matches!(*word, "" | "mut")).expect("a variable");
    format!("{{\n{code}\n{variable}\n}}")
}
