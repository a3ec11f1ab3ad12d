//! `sim table`, `sim compare` and `sim quality`: the behavior of the protocol in numbers.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Parser;
use clap::builder::PossibleValuesParser;
use sim::internal::quality::{self, Effort, MEASURES};
use sim::internal::table::{self, COLUMNS, Cell, LOSSES, MEMBERS, Row};

use crate::output::{self, Progress};
use crate::system::{self, Interrupt};
use crate::{Misuse, Verdict, file_error};

#[derive(Debug, Parser)]
#[command(after_help = "\
Examples:
  sim table > sim/table.txt        the whole table, in a minute or two
  sim table --members 8,64         the smaller clusters only")]
pub(crate) struct Table {
    #[command(flatten)]
    pub(crate) extent: Extent,
}

#[derive(Debug, Parser)]
#[command(after_help = "\
Examples:
  sim compare --base sim/table.txt
  sim compare --base sim/table.txt --members 8,64

Exit status 1 if a number differs.")]
pub(crate) struct Compare {
    /// Output of `sim table`
    #[arg(long, value_name = "FILE")]
    pub(crate) base: PathBuf,
    #[command(flatten)]
    pub(crate) extent: Extent,
}

/// Part of the table to measure.
#[derive(Debug, Parser)]
pub(crate) struct Extent {
    /// Measure only these cluster sizes [default: all]
    #[arg(long, value_name = "N,N,…", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(2..=4000))]
    pub(crate) members: Vec<u32>,
    /// Measure only these loss rates, in percent [default: all]
    #[arg(long, value_name = "N,N,…", value_delimiter = ',', value_parser = clap::value_parser!(u8).range(0..=90))]
    pub(crate) loss: Vec<u8>,
    /// Number of threads [default: one for each processor]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1_024))]
    pub(crate) jobs: Option<u16>,
}

impl Extent {
    /// Returns every combination of the sizes and loss rates. The defaults apply where the command line has none.
    fn cells(
        &self,
        members: impl IntoIterator<Item = u32>,
        losses: impl IntoIterator<Item = u8>,
    ) -> Vec<Cell> {
        fn or_default<T: Copy>(given: &[T], default: impl IntoIterator<Item = T>) -> Vec<T> {
            if given.is_empty() { default.into_iter().collect() } else { given.to_vec() }
        }
        let (members, losses) = (or_default(&self.members, members), or_default(&self.loss, losses));
        members.iter().flat_map(|&members| losses.iter().map(move |&loss| Cell { members, loss })).collect()
    }

    /// Measures these cells until Ctrl-C, and prints each row in order.
    fn measure(&self, cells: Vec<Cell>, print: impl Fn(&Row)) -> Result<Vec<Row>, Misuse> {
        let (start, interrupt) = (system::now(), Interrupt::watch()?);
        let progress = Progress::new(cells.len() as u64, "rows");
        let (threads, mut rows) = (system::thread_count(self.jobs), Vec::new());
        system::in_order(cells.into_iter(), threads, &interrupt, table::measure, |row| {
            progress.above(|| print(&row));
            progress.step(&format!("{} members", row.cell.members));
            rows.push(row);
        });
        drop(progress);
        eprintln!("{:.1} s", start.elapsed().as_secs_f64());
        Ok(rows)
    }
}

/// Comment at the top of the table.
const PREFACE: &str = "\
# How clusters behave with the preset lan, from one seed a row. Made by: sim table
#
# members       how many members the cluster has
# loss          datagrams that are lost, in percent
# suspect-*     seconds from a crash until the first node suspects it, median and 99th percentile
# inform-*      seconds from a crash until all nodes have declared the victim dead
# false-deaths  how often a node that runs is declared dead by another one, per node and day
# bytes         bytes in datagrams that a node sends per second while nothing happens
# datagrams     datagrams that a node sends per second while nothing happens
# heal          seconds from the repair of a split into halves, a minute long, until all nodes know each other
#";

pub(crate) fn table(table: &Table) -> Result<Verdict, Misuse> {
    let cells = table.extent.cells(MEMBERS, LOSSES);
    let count = cells.len();
    output::line(PREFACE);
    output::line(format_args!("#{}", &table::heading()[1..]));
    let rows = table.extent.measure(cells, |row| output::line(row))?;
    Ok(if rows.len() < count { Verdict::Interrupted } else { Verdict::Good })
}

type Values = [String; COLUMNS.len()];

pub(crate) fn compare(compare: &Compare) -> Result<Verdict, Misuse> {
    let base = read_table(&compare.base)?;
    let mut cells =
        compare.extent.cells(base.keys().map(|cell| cell.members), base.keys().map(|cell| cell.loss));
    cells.sort_unstable();
    cells.dedup();
    if let Some(Cell { members, loss }) = cells.iter().find(|cell| !base.contains_key(cell)) {
        let error = format!("no row for {members} members and {loss} % loss");
        return Err(file_error(&compare.base, &error));
    }
    if cells.is_empty() {
        return Err(file_error(&compare.base, &"the table has no rows"));
    }
    let count = cells.len();
    let rows = compare.extent.measure(cells, |row| print_differences(&base[&row.cell], row))?;
    let changed = rows.iter().filter(|row| base[&row.cell] != row.words()).count();
    let style = if changed == 0 { output::GOOD } else { output::BAD };
    output::styled(style, format_args!("{changed} of {} rows differ", rows.len()));
    Ok(if rows.len() < count { Verdict::Interrupted } else { Verdict::of(changed == 0) })
}

fn read_table(file: &Path) -> Result<BTreeMap<Cell, Values>, Misuse> {
    let text = system::read_text(file).map_err(|error| file_error(file, &error))?;
    let lines = text.lines().enumerate().filter(|(_, line)| !line.starts_with('#'));
    let rows = lines.map(|(index, line)| {
        Row::parse(line).map_err(|error| Misuse::new(format!("{}:{}: {error}", file.display(), index + 1)))
    });
    rows.collect()
}

/// Prints a line for the row, and one for each value that differs.
fn print_differences(base: &Values, row: &Row) {
    let values = row.words();
    let cell = format!("{:>5} members, {:>2} % loss", row.cell.members, row.cell.loss);
    if *base == values {
        return output::line(format_args!("  {cell}: same"));
    }
    let style = output::BAD;
    output::line(format_args!("{style}* {cell}: differs{style:#}"));
    for (column, (before, after)) in COLUMNS.iter().zip(base.iter().zip(&values)) {
        if before != after {
            let change = match (before.parse::<f64>(), after.parse::<f64>()) {
                (Ok(before), Ok(after)) if before > 0.0 => {
                    format!("{:+.0} %", (after / before - 1.0) * 100.0)
                }
                _ => String::new(),
            };
            output::line(format_args!("      {column:<13}{before:>10} → {after:<10}{change}"));
        }
    }
}

#[derive(Debug, Parser)]
#[command(after_help = "Example: sim quality > docs/quality.txt")]
pub(crate) struct Quality {
    /// Measure only this part
    #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(MEASURES.iter().map(|measure| measure.name)))]
    pub(crate) only: Option<String>,
    /// Measure smaller clusters with fewer seeds, in about a minute
    #[arg(long)]
    pub(crate) quick: bool,
    /// Count false deaths with a tolerated pause of 5 s
    #[arg(long)]
    pub(crate) tolerated_pause: bool,
}

pub(crate) fn quality(options: &Quality) -> Verdict {
    let effort = if options.quick { Effort::Quick } else { Effort::Full };
    let (mut passed, mut missed) = (0, 0);
    output::line(quality::Row::heading());
    for measure in MEASURES {
        if options.only.as_ref().is_some_and(|only| only != measure.name) {
            continue;
        }
        let start = system::now();
        output::line(format_args!("\n{}: {}", measure.name, measure.about));
        let rows = if options.tolerated_pause {
            measure.run_with_tolerated_pause(effort)
        } else {
            measure.run(effort)
        };
        for row in rows {
            output::line(&row);
            match row.verdict {
                quality::Verdict::Pass => passed += 1,
                quality::Verdict::Miss => missed += 1,
                quality::Verdict::Told => {}
            }
        }
        eprintln!("{}: {:.1} s", measure.name, start.elapsed().as_secs_f64());
    }
    output::line(format_args!("\n{passed} targets met, {missed} missed"));
    Verdict::of(missed == 0)
}
