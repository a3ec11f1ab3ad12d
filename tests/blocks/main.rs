//! `blocks FOLDER` writes the named code of the manual to files, for the checks in Python and shell.
//!
//! | file | content |
//! |---|---|
//! | `GROUP/NAME` | the code |
//! | `GROUP/NAME.output` | the `text` block directly below it, if any |
//! | `index.tsv` | name and language of each block |
//! | `readme-commands.txt` | the commands of the README |

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

fn main() -> Result<(), Box<dyn Error>> {
    let folder = PathBuf::from(env::args_os().nth(1).ok_or("usage: blocks FOLDER")?);
    // A check must not find a block that the manual no longer has. The index shows that the folder is an earlier result.
    if folder.join("index.tsv").exists() {
        fs::remove_dir_all(&folder)?;
    }
    let mut index = String::new();
    for block in blocks::all().iter().filter(|block| !block.name.is_empty()) {
        let file = folder.join(&block.name);
        fs::create_dir_all(file.parent().expect("a group"))?;
        fs::write(file, &block.code)?;
        if let Some(output) = &block.output {
            fs::write(folder.join(format!("{}.output", block.name)), output)?;
        }
        index += &format!("{}\t{}\n", block.name, block.language);
    }
    fs::write(folder.join("index.tsv"), index)?;
    fs::write(folder.join("readme-commands.txt"), blocks::readme_commands().join("\n") + "\n")?;
    Ok(())
}
