//! One table of cases on each binding: the ways to end a member, to serve, to write, and to read a stream.
//!
//! Each cell starts this test program again as the member under test, and observes it from a peer. A cell with a *limit*
//! quotes the manual, and checks only what is promised despite that.

mod endings;
mod history;
mod member;
mod process;
mod serving;
mod stores;
mod streams;
mod teardown;

use std::fs;

use libtest_mimic::Trial;

use self::member::Binding;
pub(crate) use self::process::run_if_child;
use self::process::{Cell, Program};
use crate::page;

/// A row of the table is one of `subjects` in one of `cases`.
struct Group {
    name: &'static str,
    subjects: &'static [&'static str],
    cases: &'static [&'static str],
    expected: fn(Cell) -> Expected,
    /// Runs in the process under test.
    program: fn(Cell) -> Program,
    /// Runs in the test. The flag is set unless the cell has a limit.
    observe: fn(Cell, bool),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Passes,
    /// After a timeout of seconds, so the quick depth skips it.
    PassesSlowly,
    /// With its sentence of the manual.
    Limit(&'static str),
    /// The binding does not have this function.
    Absent,
}

const GROUPS: [Group; 6] =
    [endings::GROUP, teardown::GROUP, history::GROUP, serving::GROUP, stores::GROUP, streams::GROUP];

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for group in &GROUPS {
        for cell in group.rows().flatten() {
            let (expected, observe) = ((group.expected)(cell), group.observe);
            let title = format!("bindings::{cell}");
            match expected {
                Expected::Passes => trials.push(tests::trial(title, move || observe(cell, true))),
                Expected::PassesSlowly => trials.push(tests::full_trial(title, move || observe(cell, true))),
                Expected::Limit(_) => trials.push(tests::full_trial(title, move || observe(cell, false))),
                Expected::Absent => {}
            }
        }
    }
    let (table, limits) = table();
    trials.push(page::trial("bindings", table));
    trials.push(tests::trial("bindings::each_limit_quotes_the_manual", move || check_quotes(&limits)));
    trials
}

impl Group {
    fn rows(&self) -> impl Iterator<Item = [Cell; Binding::ALL.len()]> {
        let (group, cases) = (self.name, self.cases);
        self.subjects.iter().flat_map(move |&subject| {
            cases.iter().map(move |&case| Binding::ALL.map(|binding| Cell { group, subject, case, binding }))
        })
    }
}

/// Returns the text of the tables, and the limits that it cites.
fn table() -> (String, Vec<&'static str>) {
    let (mut lines, mut limits) = (Vec::new(), Vec::new());
    for group in &GROUPS {
        lines.push(format!("| {} | case | {} |", group.name, Binding::ALL.map(Binding::as_str).join(" | ")));
        lines.push(format!("|---|---|{}", "---|".repeat(Binding::ALL.len())));
        for row in group.rows() {
            let cells = row.map(|cell| match (group.expected)(cell) {
                Expected::Passes | Expected::PassesSlowly => "yes".into(),
                Expected::Limit(limit) => {
                    page::remember(&mut limits, limit);
                    format!("limit {}", 1 + limits.iter().take_while(|&&known| known != limit).count())
                }
                Expected::Absent => "-".into(),
            });
            lines.push(format!("| {} | {} | {} |", row[0].subject, row[0].case, cells.join(" | ")));
        }
        lines.push(String::new());
    }
    for (number, limit) in (1..).zip(&limits) {
        lines.push(format!("Limit {number}: \"{limit}\""));
    }
    (lines.join("\n") + "\n", limits)
}

fn check_quotes(limits: &[&str]) {
    let read = |page| fs::read_to_string(format!("{}/../docs/{page}.md", env!("CARGO_MANIFEST_DIR")));
    let manual = ["members", "calls"].map(|page| read(page).expect("a page of the manual")).concat();
    let manual = manual.split_whitespace().collect::<Vec<_>>().join(" ");
    for limit in limits {
        assert!(manual.contains(limit), "the manual no longer says {limit:?}");
    }
}
