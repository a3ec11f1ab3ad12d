//! Copies each Rust example of the manual to a file `PAGE/HEADING/NUMBER.rs`, and lists them in `examples.txt`.
//! `guides.rs` gets a test for each program of a guide that needs nothing around it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

const ROOT: &str = "../..";

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    // A test must not find an example that the manual no longer has.
    fs::remove_dir_all(&out)?;
    println!("cargo::rerun-if-changed=main.rs");
    println!("cargo::rerun-if-changed=advice.rs");
    let own_tests = fs::read_to_string("main.rs")? + &fs::read_to_string("advice.rs")?;
    let (mut names, mut guides) = (String::new(), String::new());
    for page in pages()? {
        println!("cargo::rerun-if-changed={ROOT}/{page}");
        for Example { name, code, output } in examples(&fs::read_to_string(Path::new(ROOT).join(&page))?) {
            let name = format!("{page}/{name}");
            let file = out.join(format!("{name}.rs"));
            fs::create_dir_all(file.parent().expect("a folder"))?;
            fs::write(&file, includable(code))?;
            fs::write(file.with_extension("txt"), output)?;
            match page.strip_prefix("docs/guides/") {
                Some(guide) if !own_tests.contains(&name) => guides += &test_of_guide(guide, &name),
                _ => names += &format!("{name}\n"),
            }
        }
    }
    fs::write(out.join("guides.rs"), guides)?;
    fs::write(out.join("examples.txt"), names)
}

fn test_of_guide(guide: &str, example: &str) -> String {
    let module = guide.trim_end_matches(".md").replace('-', "_");
    format!(
        "mod guide_{module} {{
            example!({example:?});

            #[test]
            fn it_prints_what_its_page_shows() {{
                crate::guide::prints(main, output!({example:?}));
            }}
        }}\n"
    )
}

/// Returns the pages in `docs/`, and the READMEs of the repository and its crates.
fn pages() -> io::Result<Vec<String>> {
    // These change with a new page or a new crate.
    println!("cargo::rerun-if-changed={ROOT}/docs");
    println!("cargo::rerun-if-changed={ROOT}/Cargo.toml");
    let mut pages = vec!["README.md".to_owned()];
    for folder in ["docs", "docs/guides"] {
        for entry in fs::read_dir(Path::new(ROOT).join(folder))? {
            pages.push(format!("{folder}/{}", entry?.file_name().display()));
        }
    }
    for entry in fs::read_dir(ROOT)? {
        pages.push(format!("{}/README.md", entry?.file_name().display()));
    }
    pages.retain(|page| page.ends_with(".md") && Path::new(ROOT).join(page).is_file());
    pages.sort();
    Ok(pages)
}

struct Example {
    name: String,
    code: String,
    /// The block of text that follows the code, if any.
    output: String,
}

/// Returns each block that rustdoc would take for Rust.
fn examples(page: &str) -> Vec<Example> {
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
                let mut rest = lines.clone().skip_while(|line| line.is_empty());
                let mut output = String::new();
                if rest.next() == Some("```text") {
                    output = rest.take_while(|line| *line != "```").flat_map(|line| [line, "\n"]).collect();
                }
                examples.push(Example { name: format!("{heading}/{count}"), code: code.join("\n"), output });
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
