//! Copies each Rust example of the manual to a file `GROUP/NAME.rs`. `guides.rs` gets a test for each program that is
//! followed by its output and has no test of its own. `examples.txt` lists the other examples.

use std::path::PathBuf;
use std::{env, fs, io};

use blocks::Block;

fn main() -> io::Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    // A test must not find an example that the manual no longer has.
    fs::remove_dir_all(&out)?;
    blocks::rerun_if_changed();
    println!("cargo::rerun-if-changed=main.rs");
    println!("cargo::rerun-if-changed=advice.rs");
    let own_tests = fs::read_to_string("main.rs")? + &fs::read_to_string("advice.rs")?;
    let (mut names, mut guides) = (String::new(), String::new());
    for Block { name, code, output, .. } in blocks::all().iter().filter(|block| block.language == "rust") {
        let file = out.join(format!("{name}.rs"));
        fs::create_dir_all(file.parent().expect("a folder"))?;
        fs::write(&file, includable(code.trim_end()))?;
        fs::write(file.with_extension("txt"), output.as_deref().unwrap_or_default())?;
        if output.is_some() && !own_tests.contains(&format!("{name:?}")) {
            guides += &test_of_guide(name);
        } else {
            names += &format!("{name}\n");
        }
    }
    fs::write(out.join("guides.rs"), guides)?;
    fs::write(out.join("examples.txt"), names)
}

fn test_of_guide(example: &str) -> String {
    let module = example.trim_end_matches("/rust").replace(['-', '/'], "_");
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

/// `include!` takes items or one expression. So statements become a block that returns their first variable.
fn includable(code: &str) -> String {
    let Some(pattern) = code.strip_prefix("let ") else { return code.to_owned() };
    let mut words = pattern.split(|c: char| !c.is_alphanumeric() && c != '_');
    let variable = words.find(|word| !matches!(*word, "" | "mut")).expect("a variable");
    format!("{{\n{code}\n{variable}\n}}")
}
