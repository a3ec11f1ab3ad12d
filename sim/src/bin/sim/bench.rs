//! `sim bench`: speed and memory of the simulator on this machine, on one thread.

use std::time::Duration;

use clap::Parser;
use clap::builder::PossibleValuesParser;
use serde_json::json;
use sim::Nodes;
use sim::internal::swarm::{self, Class};

use crate::output::{self, Progress};
use crate::system::{GIB, Interrupt, Stopwatch, check_memory, process_memory};
use crate::{Misuse, Verdict};

#[derive(Debug, Parser)]
#[command(after_help = "\
Examples:
  sim bench                            all rows, in some minutes
  sim bench --only seeds               how many seeds a second?
  sim bench --only size --nodes 5000   how much memory do 5000 nodes need?

Measures processor time, so that other programs on the machine do not matter. The targets are only printed, because they depend
on the processor.")]
pub(crate) struct Bench {
    /// Measure only this row
    #[arg(long, value_name = "NAME", value_parser = PossibleValuesParser::new(ROWS.iter().map(|row| row.name)))]
    pub(crate) only: Option<String>,
    /// Number of nodes in the row `size`
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) nodes: u32,
    /// Shorten the runs
    #[arg(long)]
    pub(crate) quick: bool,
    /// Print one JSON object a line
    #[arg(long)]
    pub(crate) json: bool,
}

struct Row {
    /// Value of `--only`.
    name: &'static str,
    /// Size of the largest cluster.
    nodes: fn(&Bench) -> u32,
    measure: fn(&Bench, &Interrupt) -> Measured,
}

/// The largest cluster is last, because the kernel reports the highest memory use since the start of the process.
const ROWS: [Row; 5] = [
    Row { name: "seeds", nodes: |_| 8, measure: seeds },
    Row { name: "events-1000", nodes: |_| 1_000, measure: |bench, interrupt| calls(1_000, bench, interrupt) },
    Row { name: "month", nodes: |_| 32, measure: month },
    Row {
        name: "events-10000",
        nodes: |_| 10_000,
        measure: |bench, interrupt| calls(10_000, bench, interrupt),
    },
    Row { name: "size", nodes: |bench| bench.nodes, measure: size },
];

/// Highest memory use of a node for each member that it knows, as measured with 10 000 nodes that start together. In
/// smaller clusters it is up to 50 % higher, which does not matter there.
const BYTES_PER_PAIR: u32 = 135;
const MIB: f64 = 1_048_576.0;

struct Measured {
    what: String,
    value: f64,
    unit: &'static str,
    target: &'static str,
    more: String,
}

pub(crate) fn bench(bench: &Bench) -> Result<Verdict, Misuse> {
    let rows: Vec<_> =
        ROWS.iter().filter(|row| bench.only.as_ref().is_none_or(|only| only == row.name)).collect();
    rows.iter().try_for_each(|row| check_memory((row.nodes)(bench), BYTES_PER_PAIR))?;
    let interrupt = Interrupt::watch()?;
    for row in rows {
        let measured = (row.measure)(bench, &interrupt);
        if interrupt.is_pressed() {
            return Ok(Verdict::Interrupted);
        }
        let Measured { what, value, unit, target, more } = measured;
        if bench.json {
            output::line(
                json!({ "what": what, "value": value, "unit": unit, "target": target, "more": more }),
            );
        } else {
            output::line(format_args!("{what:<42} {value:>8.2} {unit:<10} {target:<7} {more}"));
        }
    }
    Ok(Verdict::Good)
}

/// Runs seeds of class `s`, with all laws.
fn seeds(bench: &Bench, interrupt: &Interrupt) -> Measured {
    let count = if bench.quick { 100 } else { 1_000 };
    let (progress, watch) = (Progress::new(count, "seeds"), Stopwatch::start());
    let mut done = 0.0;
    for seed in (0..count).take_while(|_| !interrupt.is_pressed()) {
        let _outcome = swarm::draw(seed, Some(Class::S)).run(seed, Vec::new(), Vec::new(), &mut |_| {});
        progress.step("all laws checked");
        done += 1.0;
    }
    seed_rate(done, watch.seconds())
}

fn seed_rate(done: f64, seconds: f64) -> Measured {
    Measured {
        what: "class-S seeds, all properties checked".into(),
        value: done / seconds,
        unit: "seeds/s",
        target: ">= 20",
        more: format!("{done:.0} seeds"),
    }
}

/// Runs an idle cluster with plain frames, without laws.
fn calls(members: u32, bench: &Bench, interrupt: &Interrupt) -> Measured {
    let seconds = if bench.quick { 5 } else { 300_000 / u64::from(members) };
    let mut cluster = boot(members, interrupt);
    let (calls, watch) = (cluster.calls(), Stopwatch::start());
    run_for(&mut cluster, seconds, interrupt);
    Measured {
        what: format!("calls of {members} machines, nothing checked"),
        value: (cluster.calls() - calls) as f64 / watch.seconds() / 1e6,
        unit: "M calls/s",
        target: if members > 1_000 { ">= 2.5" } else { ">= 5" },
        more: format!("{seconds} s of an idle cluster"),
    }
}

/// Runs a large cluster, whose member tables need almost all of the memory.
fn size(bench: &Bench, interrupt: &Interrupt) -> Measured {
    let members = bench.nodes;
    let watch = Stopwatch::start();
    let mut cluster = boot(members, interrupt);
    run_for(&mut cluster, 60, interrupt);
    let known: usize = cluster.machines().iter().map(|(_, node)| node.members().len()).sum();
    let peak = process_memory("VmHWM:");
    let per_pair = peak / known as f64;
    Measured {
        what: format!("{members} nodes, boot and 60 s"),
        value: peak / GIB,
        unit: "GiB",
        target: "<= 16",
        more: format!(
            "{per_pair:.0} B per node and member: 16 GiB hold {:.0} nodes; {:.0} s of work",
            (16.0 * GIB / per_pair).sqrt(),
            watch.seconds()
        ),
    }
}

/// Runs a small cluster for a month, in which its memory must not grow.
fn month(bench: &Bench, interrupt: &Interrupt) -> Measured {
    let days: u64 = if bench.quick { 1 } else { 30 };
    let watch = Stopwatch::start();
    let mut cluster = boot(32, interrupt);
    let progress = Progress::new(days * 24, "hours");
    let mut first_day = 0.0;
    for hour in (0..days * 24).take_while(|_| !interrupt.is_pressed()) {
        cluster.run_for(Duration::from_secs(3_600));
        progress.step("32 nodes");
        if hour == 23 {
            first_day = process_memory("VmRSS:");
        }
    }
    let last_day = process_memory("VmRSS:");
    Measured {
        what: format!("32 nodes, {days} days"),
        value: watch.seconds() / 60.0,
        unit: "min",
        target: "<= 15",
        more: format!("{:.1} MiB after a day, {:.1} MiB at the end", first_day / MIB, last_day / MIB),
    }
}

/// Seconds within which all nodes know each other.
const BOOT_MAX: u64 = 120;

/// Starts a cluster within ten seconds, and waits until its gossip has ended.
fn boot(members: u32, interrupt: &Interrupt) -> Nodes {
    let mut cluster = Nodes::new(1);
    cluster.keep_events(false);
    let progress = Progress::new(members.into(), "nodes started");
    for _ in (0..members).take_while(|_| !interrupt.is_pressed()) {
        cluster.add();
        cluster.run_for(Duration::from_secs(10) / members);
        progress.step("joining");
    }
    drop(progress);
    let progress = Progress::new(BOOT_MAX, "seconds at most");
    for _ in (0..BOOT_MAX).take_while(|_| !interrupt.is_pressed()) {
        progress.step("exchanging tables");
        if cluster.until_agreed(Duration::from_secs(1)).is_ok() {
            break;
        }
    }
    run_for(&mut cluster, 30, interrupt);
    cluster
}

fn run_for(cluster: &mut Nodes, seconds: u64, interrupt: &Interrupt) {
    let progress = Progress::new(seconds, "seconds");
    for _ in (0..seconds).take_while(|_| !interrupt.is_pressed()) {
        cluster.run_for(Duration::from_secs(1));
        progress.step("running");
    }
}
