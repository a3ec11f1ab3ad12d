//! Tables in `tests/conformance.txt`, generated from the lists of the tests.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Mutex;

use libtest_mimic::{Failed, Trial};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/conformance.txt");

/// Lists functions with their names.
macro_rules! list {
    ($($name:ident),* $(,)?) => { &[$((stringify!($name), $name)),*] };
}
pub(crate) use list;

/// A trial that fails if the page has another table below the title of `section`. With `UPDATE` in the environment it
/// writes the table instead.
pub(crate) fn trial(section: &'static str, table: String) -> Trial {
    Trial::test(format!("page::{section}"), move || show(section, &table))
}

fn show(section: &str, table: &str) -> Result<(), Failed> {
    static PAGE_LOCK: Mutex<()> = Mutex::new(());
    let _one_at_a_time = PAGE_LOCK.lock();
    let page = fs::read_to_string(PAGE)?;
    let title = format!("\n## {section}\n");
    let (above, rest) = page.split_once(&title).ok_or("the page has no such section")?;
    let below = rest.find("\n## ").map_or("", |next| &rest[next..]);
    let current = format!("{above}{title}\n{table}{below}");
    if std::env::var_os("UPDATE").is_some() {
        return Ok(fs::write(PAGE, current)?);
    }
    let how = "tests/conformance.txt is out of date: UPDATE=1 cargo test -p tests page::";
    if page == current { Ok(()) } else { Err(how.into()) }
}

/// A table of behaviours by adapter, from titles such as `server::udp::tokio::behaviour`. Cells list the transports.
pub(crate) fn table(trials: &[Trial]) -> String {
    let (mut behaviours, mut columns, mut cells) = (Vec::new(), Vec::new(), BTreeMap::new());
    for trial in trials {
        let Some((_suite, title)) = trial.name().split_once("::") else { continue };
        let mut words = title.rsplit("::");
        let (Some(behaviour), Some(column)) = (words.next(), words.next()) else { continue };
        let cell: &mut Vec<&str> = cells.entry((behaviour, column)).or_default();
        cell.push(words.next().unwrap_or("yes"));
        remember(&mut behaviours, behaviour);
        remember(&mut columns, column);
    }
    let mut table = format!("| | {} |\n|---|{}\n", columns.join(" | "), "---|".repeat(columns.len()));
    for behaviour in behaviours {
        let row = columns
            .iter()
            .map(|&column| cells.get(&(behaviour, column)).map_or("-".into(), |cell| cell.join(" ")));
        table += &format!("| {} | {} |\n", behaviour.replace('_', " "), row.collect::<Vec<_>>().join(" | "));
    }
    table
}

pub(crate) fn remember<'a>(known: &mut Vec<&'a str>, name: &'a str) {
    if !known.contains(&name) {
        known.push(name);
    }
}
