//! Extracts the code of the manual. Tests find it by name, so it can move to another section or page.
//!
//! | comment | position | names |
//! |---|---|---|
//! | `<!-- name: GROUP/NAME -->` | on the line above a fence | that block |
//! | `<!-- name: GROUP/NAME -->` | directly after a code span | that span |
//! | `<!-- row: GROUP/NAME -->` | at the end of the last cell of a table row | the spans of that row, one a line |

use std::fs;
use std::path::Path;
use std::sync::LazyLock;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// A fenced block or a code span.
#[derive(Debug, Default)]
pub struct Block {
    /// `GROUP/NAME`, or empty.
    pub name: String,
    /// Path from the root of the repository.
    pub page: String,
    /// `rust` for all that rustdoc takes for Rust, and `span` for code in prose.
    pub language: String,
    /// Whole lines, without the indentation of the fence.
    pub code: String,
    /// The `text` block directly below, if any.
    pub output: Option<String>,
}

/// Returns the code of all pages, in the order of each page. Panics if a name is missing, misplaced or used twice.
#[must_use]
pub fn all() -> &'static [Block] {
    static ALL: LazyLock<Vec<Block>> = LazyLock::new(|| {
        let mut blocks = Vec::new();
        for page in pages() {
            let text = fs::read_to_string(Path::new(ROOT).join(&page)).expect("a readable page");
            parse(&page, &text, &mut blocks).unwrap_or_else(|error| panic!("{page}: {error}"));
        }
        blocks
    });
    &ALL
}

/// Returns the code with this name. Panics if there is none.
#[must_use]
pub fn code(name: &str) -> &'static str {
    let block = all().iter().find(|block| block.name == name);
    &block.unwrap_or_else(|| panic!("the manual has no block named {name}")).code
}

/// Returns the commands of the README in order: each line for a shell, and each span with a program and arguments.
#[must_use]
pub fn readme_commands() -> Vec<String> {
    let mut commands = Vec::new();
    for Block { language, code, .. } in all().iter().filter(|block| block.page == "README.md") {
        match language.as_str() {
            "sh" => commands.extend(code.lines().filter_map(|line| line.split('#').next())),
            "console" => commands.extend(code.lines().filter_map(|line| line.strip_prefix("$ "))),
            // A span that begins with a dash is an option. The two exceptions are names, without their arguments.
            "span" => commands.extend([code.trim_end()].into_iter().filter(|span| {
                span.starts_with(|first: char| first.is_alphabetic() || first == '.')
                    && span.contains(char::is_whitespace)
                    && !["kill -9", "swim run"].contains(span)
            })),
            _ => {}
        }
    }
    let commands = commands.iter().map(|command| command.split_whitespace().collect::<Vec<_>>().join(" "));
    commands.filter(|command| !command.is_empty()).collect()
}

/// Makes cargo run the calling build script again when the manual changes.
pub fn rerun_if_changed() {
    // The first two change with a new page or a new crate.
    for path in ["docs".to_owned(), "Cargo.toml".to_owned()].into_iter().chain(pages()) {
        println!("cargo::rerun-if-changed={ROOT}/{path}");
    }
}

/// Returns the README, the pages anywhere in `docs/`, and those directly in another top-level folder.
fn pages() -> Vec<String> {
    let mut pages = vec!["README.md".to_owned()];
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(Path::new(ROOT).join(&folder)).expect("a readable folder").flatten() {
            let path = format!("{folder}{}", entry.file_name().display());
            if entry.path().is_dir() && (folder.is_empty() || folder.starts_with("docs/")) {
                folders.push(path + "/");
            } else if path.ends_with(".md") && !folder.is_empty() {
                pages.push(path);
            }
        }
    }
    pages.sort();
    pages
}

/// Appends the code of a page to that of the earlier pages.
fn parse(page: &str, text: &str, blocks: &mut Vec<Block>) -> Result<(), String> {
    let mut prose = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        let Some((indent, info)) = line.split_once("```").filter(|(indent, _)| indent.trim().is_empty())
        else {
            prose.extend([line, "\n"]);
            continue;
        };
        let above = prose.lines().last().unwrap_or_default().trim_start();
        let name = comment(above, "name").unwrap_or_default();
        let before = if name.is_empty() { &prose } else { prose.trim_end().trim_end_matches(above) };
        parse_spans(page, before, blocks)?;

        let language = match info.split(',').next().unwrap_or_default() {
            "" | "rs" | "no_run" | "ignore" => "rust",
            language => language,
        };
        let code = until_fence(&mut lines, indent);
        // Tests select these by name, so one without a name would stay untested.
        if name.is_empty() && ["rust", "python", "console"].contains(&language) {
            let first = code.lines().next().unwrap_or_default();
            return Err(format!("the {language} block {first:?} needs <!-- name: GROUP/NAME --> above it"));
        }
        let mut below = lines.clone().map(|line| line.strip_prefix(indent).unwrap_or(line));
        let has_output = below.find(|line| !line.is_empty()) == Some("```text");
        let output = has_output.then(|| until_fence(&mut below, ""));
        push(
            blocks,
            Block { name: name.into(), page: page.into(), language: language.into(), code, output },
        )?;
        prose.clear();
    }
    parse_spans(page, &prose, blocks)
}

fn until_fence<'a>(lines: &mut impl Iterator<Item = &'a str>, indent: &str) -> String {
    let lines = lines.take_while(|line| line.trim() != "```");
    lines.flat_map(|line| [line.strip_prefix(indent).unwrap_or(line), "\n"]).collect()
}

fn parse_spans(page: &str, prose: &str, blocks: &mut Vec<Block>) -> Result<(), String> {
    let span = |name: &str, code: &[&str]| Block {
        name: name.into(),
        page: page.into(),
        language: "span".into(),
        code: code.join("\n") + "\n",
        output: None,
    };
    // A span can continue on the next line, but not in the next paragraph.
    for paragraph in prose.split("\n\n") {
        let parts: Vec<&str> = paragraph.split('`').collect();
        let mut row = Vec::new();
        // Text and spans alternate.
        for index in (0..parts.len()).step_by(2) {
            let mut text = parts[index];
            if index > 0 {
                let name = comment(text, "name");
                push(blocks, span(name.unwrap_or_default(), &[parts[index - 1]]))?;
                row.push(parts[index - 1]);
                if name.is_some() {
                    // Otherwise the loop below would report this comment as misplaced.
                    text = text.trim_start_matches("<!--");
                }
            }
            for (at, character) in text.char_indices() {
                match (character, comment(&text[at..], "name"), comment(&text[at..], "row")) {
                    ('\n', ..) => row.clear(),
                    (_, _, Some(name)) if !row.is_empty() => push(blocks, span(name, &row))?,
                    (_, Some(name), _) | (_, _, Some(name)) => return Err(format!("{name} names no code")),
                    _ => {}
                }
            }
        }
    }
    Ok(())
}

/// Returns the value of a comment `<!-- KEY: VALUE -->` at the start of the text.
fn comment<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let (value, _) = text.strip_prefix("<!-- ")?.strip_prefix(key)?.strip_prefix(": ")?.split_once(" -->")?;
    Some(value)
}

fn push(blocks: &mut Vec<Block>, block: Block) -> Result<(), String> {
    let name = &block.name;
    if !name.is_empty() {
        // The name becomes a path.
        if name.split('/').count() != 2
            || !name.split('/').all(|part| part.starts_with(char::is_alphanumeric))
        {
            return Err(format!("the name {name} does not have the form GROUP/NAME"));
        }
        if let Some(other) = blocks.iter().find(|other| other.name == *name) {
            return Err(format!("the name {name} is already used in {}", other.page));
        }
    }
    blocks.push(block);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(text: &str) -> Result<Vec<Block>, String> {
        let mut blocks = Vec::new();
        parse("page.md", text, &mut blocks)?;
        blocks.retain(|block| !block.name.is_empty());
        Ok(blocks)
    }

    #[test]
    fn a_block_in_a_list_loses_its_indentation_and_has_the_output_below_it() {
        let page =
            "1. Run:\n\n   <!-- name: a/b -->\n   ```no_run\n   x\n    y\n   ```\n\n   ```text\n   z\n   ```";
        let [block] = &named(page).unwrap()[..] else { panic!("not one block") };
        assert_eq!([&block.name, &block.language, &block.code], ["a/b", "rust", "x\n y\n"]);
        assert_eq!(block.output.as_deref(), Some("z\n"));
    }

    #[test]
    fn a_comment_names_the_span_before_it_or_the_spans_of_its_row() {
        let page =
            "`v` `w`<!-- name: a/b --> `<!-- name: a/quoted -->`\n\n| `x` |\n| `y` | `z` <!-- row: a/c --> |";
        let code: Vec<_> = named(page).unwrap().into_iter().map(|block| block.code).collect();
        assert_eq!(code, ["w\n", "y\nz\n"]);
    }

    #[test]
    fn a_missing_misplaced_or_repeated_name_is_refused() {
        for (page, error) in [
            ("```python\nx\n```", "the python block \"x\" needs <!-- name: GROUP/NAME --> above it"),
            ("<!-- name: a/b -->\n\n```sh\nx\n```", "a/b names no code"),
            ("`x` and <!-- name: a/b -->", "a/b names no code"),
            ("| `x` |\n| y <!-- row: a/b --> |", "a/b names no code"),
            ("`x`<!-- name: ../b -->", "the name ../b does not have the form GROUP/NAME"),
            ("`x`<!-- name: a/b --> `y`<!-- name: a/b -->", "the name a/b is already used in page.md"),
        ] {
            assert_eq!(named(page).unwrap_err(), error);
        }
    }

    #[test]
    #[should_panic = "the manual has no block named a/b"]
    fn an_unknown_name_is_refused() {
        let _code = code("a/b");
    }
}
