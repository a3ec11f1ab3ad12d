//! Measures swim and other libraries with the same workloads.
//!
//! `bench compare` prints tables and how to read them. `bench report` also writes them to `docs/performance.txt`.

mod attacks;
mod calls;
mod cluster;
mod failures;
mod figures;
mod foca;
mod instructions;
mod link;
mod locks;
mod pings;
mod processes;
mod programs;
mod simulated;
mod size;
mod spread;
mod stores;
mod swim;
mod talk;

use std::ffi::OsStr;
use std::fmt::Display;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command as Process, ExitCode};
use std::{env, fs, thread};

use clap::{Parser, Subcommand, ValueEnum};

use figures::Table;
use instructions::{Case, Library};
use link::FarHost;
use processes::HostedCluster;

/// Measures swim and other libraries with the same workloads
#[derive(Parser)]
#[command(
    version,
    after_help = "Examples:
  bench compare --quick               a first impression, in half a minute
  bench compare                       everything on the virtual network, in about half an hour
  bench compare --only calls --only memory
  bench report                        everything, written to docs/performance.txt and docs/plots
  valgrind --tool=callgrind bench repeat swim ping --members 1000 --rounds 10000"
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run the workloads and print the figures side by side. Less is better where there is a ratio
    Compare {
        /// Use small clusters and one seed
        #[arg(long)]
        quick: bool,
        /// Run only this part, also if it needs more than this process
        #[arg(long, value_name = "PART")]
        only: Vec<Part>,
    },
    /// Run the workloads, and write the figures to docs/performance.txt and the plots to docs/plots. Needs the root of
    /// the repository as the current directory
    Report {
        /// Use small clusters and one seed, to try it
        #[arg(long)]
        quick: bool,
        /// Run only this part; the other sections and plots remain unchanged
        #[arg(long, value_name = "PART")]
        only: Vec<Part>,
    },
    /// Count the instructions of calls with valgrind, and fail if one needs over 5 % more than the file says. With
    /// UPDATE=1 in the environment, update the file instead
    Instructions {
        #[arg(long, default_value = "bench/instructions.txt")]
        base: PathBuf,
    },
    /// Simulate one cluster: its boot, a tag, a kill, a silent host, a leave, and a deployment that replaces a tenth
    Size {
        /// Memory and time grow with the square of this number
        #[arg(value_parser = clap::value_parser!(u32).range(10..=16_384))]
        members: u32,
    },
    /// Repeat one operation, for a profiler or to count instructions
    Repeat {
        library: Library,
        case: Case,
        #[arg(long, default_value_t = 1_000)]
        members: u32,
        #[arg(long, default_value_t = 10_000)]
        rounds: u32,
    },
    /// Run a cluster on the loopback interface until the standard input ends
    Host {
        cluster: HostedCluster,
        #[arg(default_value_t = 200)]
        nodes: u32,
    },
    /// Count the round trips of a join, a call and more, on a real network and in the simulator, and fail if they differ.
    /// `.ci/run hosts long-link` creates the hosts
    RoundTrips {
        /// Host behind a short link, as NAMESPACE=IP
        short: FarHost,
        /// Host behind a long link
        long: FarHost,
    },
    /// Measure responses in parts and publications with backpressure beside plain TCP
    Throughput {
        /// Host that sends, as NAMESPACE=IP
        host: FarHost,
        /// Fail if they reach less than 80 % of TCP
        #[arg(long)]
        check: bool,
    },
    /// Fail if the thirtieth streamed response reaches less than 80 % of TCP, or if four of them displace a message
    Streams {
        /// Host that sends, as NAMESPACE=IP
        host: FarHost,
        /// Measure the third response and fewer messages, and accept any rate
        #[arg(long)]
        quick: bool,
    },
    /// Run one member for `round-trips`, `throughput` and `streams` until the standard input ends
    #[command(hide = true)]
    FarMember { name: String, addr: SocketAddr, seeds: Vec<SocketAddr> },
    /// Run one member for the parts `exits`, `silence`, `spread` and `busy` until it is killed
    #[command(hide = true)]
    Member { name: String, addr: SocketAddr, seed: SocketAddr, tolerated_pause: Option<u64> },
    /// Like `member`, with foca
    #[command(hide = true)]
    Foca { addr: SocketAddr, seed: SocketAddr, size: u32 },
}

/// Runs the program with the arguments of the process.
pub fn run() -> ExitCode {
    match Cli::parse().command {
        Command::Repeat { library, case, members, rounds } => {
            instructions::repeat(library, case, members, rounds);
        }
        Command::Host { cluster, nodes } => processes::host(cluster, nodes),
        Command::Member { name, addr, seed, tolerated_pause } => {
            programs::run_swim(&name, addr, seed, tolerated_pause);
        }
        Command::Foca { addr, seed, size } => programs::run_foca(addr, seed, size),
        Command::RoundTrips { short, long } => return exit_code(link::round_trips::compare(&short, &long)),
        Command::Throughput { host, check } => return exit_code(link::throughput::compare(&host, check)),
        Command::Streams { host, quick } => return exit_code(link::streams::check(&host, quick)),
        Command::FarMember { name, addr, seeds } => {
            return exit_code(link::run_far_member(&name, addr, &seeds));
        }
        Command::Instructions { base } => return exit_code(instructions::compare(&base)),
        Command::Size { members } => return size::phases::print(members),
        Command::Compare { quick, only } => compare(Effort::new(quick), &only),
        Command::Report { quick, only } => return write_report(Effort::new(quick), &only),
    }
    ExitCode::SUCCESS
}

fn exit_code(outcome: Result<(), impl Display>) -> ExitCode {
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    eprintln!("bench: {error}");
    ExitCode::FAILURE
}

fn compare(effort: Effort, only: &[Part]) {
    for &part in Part::value_variants() {
        let is_selected = if only.is_empty() { part.is_simulated() } else { only.contains(&part) };
        if is_selected {
            println!("{}", part.measure(effort).table);
        }
    }
    println!("{NOTES}");
}

fn write_report(effort: Effort, only: &[Part]) -> ExitCode {
    for &part in Part::value_variants() {
        if !only.is_empty() && !only.contains(&part) {
            continue;
        }
        let outcome = part.measure(effort);
        println!("{}", outcome.table);
        if let Err(error) = write_section(part, &outcome) {
            eprintln!("bench: {error}");
            return ExitCode::FAILURE;
        }
    }
    ExitCode::SUCCESS
}

/// A part of the comparison, which has its own table.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Part {
    Calls,
    Memory,
    Boot,
    Steady,
    Crash,
    Loss,
    /// Key-values of up to two hundred members: traffic at rest and for a change; needs 4 GB of memory
    Copies,
    /// A thousand members are replaced, a hundred at a time; takes seven minutes
    Replacement,
    /// Traffic and the age of tags against the rate of writes, among up to four hundred members; takes two minutes
    Writes,
    /// Instructions per call, counted by valgrind
    Instructions,
    /// Pings over UDP: one core responds, another one sends
    Pings,
    /// A flood of forged datagrams to a member of a small cluster, on one of two cores
    Flood,
    /// Like `flood`, with ten thousand streams that carry little or nothing
    Streams,
    /// Messages between members, compared with bare TCP, and with what bench/peers/build builds, also through TLS
    Talk,
    /// A job queue with eight workers, also overloaded or with a broken one, beside the peers of `talk`; takes nine minutes
    Jobs,
    /// Locks from three voters, compared with the program etcd and the client that bench/peers/build builds; takes three minutes
    Locks,
    /// Key-values of eleven members, compared with chitchat
    Stores,
    /// Idle clusters of two hundred nodes on real sockets, also of other libraries; needs `unshare` and `ip`
    Real,
    /// `kill -9` of one of sixteen processes, compared with the Debian packages serf and erlang-base; takes eight minutes
    Exits,
    /// A stopped process, compared with serf; takes a quarter of an hour. `sim quality --only silence` simulates larger clusters
    Silence,
    /// A tag, a join and a leave until all know, beside foca, the Debian package serf, and kinship, which bench/peers/build
    /// builds; takes ten minutes. The sections `registers`, `join` and `leave` of `sim quality` simulate larger clusters
    Spread,
    /// Like `spread`, while each of sixteen members rewrites a tag every second, and beside chitchat; takes four minutes
    Busy,
}

/// The result of a part.
pub(crate) struct Outcome {
    pub(crate) table: Table,
    /// File name and content of each plot, as SVG.
    pub(crate) plots: Vec<(&'static str, String)>,
}

/// Duration and number of runs.
#[derive(Clone, Copy)]
pub(crate) struct Effort {
    /// Number of runs, each with another seed. Tables show the median.
    pub(crate) seeds: u64,
    pub(crate) quick: bool,
}

impl Part {
    /// Returns whether the part runs on the virtual network, so within this process.
    pub(crate) fn is_simulated(self) -> bool {
        !matches!(
            self,
            Self::Instructions
                | Self::Pings
                | Self::Flood
                | Self::Streams
                | Self::Talk
                | Self::Jobs
                | Self::Locks
                | Self::Stores
                | Self::Real
                | Self::Exits
                | Self::Silence
                | Self::Spread
                | Self::Busy
        )
    }

    pub(crate) fn measure(self, effort: Effort) -> Outcome {
        match self {
            Self::Calls => calls::measure(effort),
            Self::Memory => simulated::measure_memory(effort).into(),
            Self::Boot => simulated::measure_boot(effort).into(),
            Self::Steady => simulated::measure_idle(effort).into(),
            Self::Crash => simulated::measure_crash(effort),
            Self::Loss => simulated::measure_loss(effort),
            Self::Copies => stores::measure_copies(effort).into(),
            Self::Replacement => simulated::measure_replacement(effort).into(),
            Self::Instructions => instructions::measure().into(),
            Self::Pings => pings::measure(effort).into(),
            Self::Flood => Table::or_missing("flood", attacks::measure_flood(effort)).into(),
            Self::Streams => Table::or_missing("streams", attacks::measure_streams(effort)).into(),
            Self::Talk => talk::measure(effort).into(),
            Self::Jobs => talk::jobs::measure(effort).into(),
            Self::Locks => locks::measure(effort).into(),
            Self::Stores => stores::measure(effort).into(),
            Self::Real => processes::measure(effort).into(),
            Self::Exits => failures::measure_exits(effort).into(),
            Self::Silence => failures::measure_silence(effort).into(),
            Self::Spread => spread::measure(effort).into(),
            Self::Busy => spread::measure_busy(effort).into(),
            Self::Writes => size::writes::measure(effort),
        }
    }
}

impl From<Table> for Outcome {
    fn from(table: Table) -> Self {
        Self { table, plots: Vec::new() }
    }
}

impl Effort {
    pub(crate) fn new(quick: bool) -> Self {
        Self { seeds: if quick { 1 } else { 5 }, quick }
    }

    /// Returns the value for a quick or a full run.
    pub(crate) fn pick<T>(self, quick: T, full: T) -> T {
        if self.quick { quick } else { full }
    }

    /// Runs both libraries alternately for each seed, and returns their results.
    pub(crate) fn turns<T>(
        self,
        mut swim: impl FnMut(u64) -> T,
        mut foca: impl FnMut(u64) -> T,
    ) -> (Vec<T>, Vec<T>) {
        (1..=self.seeds).map(|seed| (swim(seed), foca(seed))).unzip()
    }
}

const REPORT: &str = "docs/performance.txt";
const PLOTS: &str = "docs/plots";

/// Explains a comparison to its reader.
const NOTES: &str = "\
Ratio: ours as a share of theirs; less is better in every row. Both run in this process, in turns, on the same virtual
network with one-way latencies of 0.5 to 1.5 ms, swim with Config::lan(), foca 2.0 with Config::new_lan(nodes), its postcard
codec and a binary heap for its timers. Both probe once a second, wait 500 ms, ask three helpers and send at most 1400 bytes.
Medians of five, of five seeds where there is a network; with --quick of one.
  swim does more: every member has a name beside its address; each frame has an epoch, a sequence, a destination and a
  CRC-32C; pings and acks bear a fingerprint of the table, acks a coordinate. It joins over streams.
  foca does more: nothing here; it has no names, registers, checksums or anti-entropy, and is told the cluster's size.
  Neither is sealed. Allocations are counted while time is taken, which costs both some ns for each.";

/// Replaces the table and the plots of a part in the report `docs/performance.txt`. Each part has a section: a
/// description written by hand, an empty line, and the table.
fn write_section(part: Part, outcome: &Outcome) -> Result<(), String> {
    let name = word(&part);
    let file = fs::read_to_string(REPORT).map_err(|error| format!("cannot read {REPORT}: {error}"))?;
    let file = with_table(&file, &name, &format!("{}\n{}", machine(), outcome.table));
    fs::write(REPORT, file).map_err(|error| format!("cannot write {REPORT}: {error}"))?;
    for (file, svg) in &outcome.plots {
        let file = format!("{PLOTS}/{file}");
        fs::create_dir_all(PLOTS)
            .and_then(|()| fs::write(&file, svg))
            .map_err(|error| format!("cannot write {file}: {error}"))?;
    }
    Ok(())
}

/// Returns the name of a value on the command line.
pub(crate) fn word(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// Describes the machine without identifying it, the compiler and the profile. Cargo names the directory of a program
/// after its profile.
fn machine() -> String {
    let cores = thread::available_parallelism().map_or(0, usize::from);
    let version = Process::new("rustc").arg("--version").output();
    let version =
        version.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default();
    let version = version.split_whitespace().nth(1).unwrap_or("unknown");
    let program = env::current_exe().unwrap_or_default();
    let profile = program.parent().and_then(Path::file_name).and_then(OsStr::to_str).unwrap_or("unknown");
    format!("{cores} cores, rustc {version}, profile {profile}")
}

/// Returns the file with the table of this section replaced, or with a new section at the end.
fn with_table(file: &str, name: &str, table: &str) -> String {
    let title = format!("\n== {name} ==\n");
    let Some(section) = file.find(&title) else { return format!("{file}{title}\n{table}") };
    let begin = file[section..].find("\n\n").map_or(file.len(), |end| section + end + 2);
    let after = file[begin..].find("\n== ").map_or("", |end| &file[begin + end..]);
    format!("{}{table}{after}", &file[..begin])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_replaces_only_that_of_its_section() {
        let file = "Head.\n\n== x ==\nAbout x.\n\nold\n\n== y ==\nAbout y.\n\nold\n";
        let with = |x, y| format!("Head.\n\n== x ==\nAbout x.\n\n{x}\n\n== y ==\nAbout y.\n\n{y}\n");
        assert_eq!(with_table(file, "x", "new\n"), with("new", "old"));
        assert_eq!(with_table(file, "y", "new\n"), with("old", "new"));
        assert_eq!(with_table(file, "z", "new\n"), format!("{file}\n== z ==\n\nnew\n"));
    }
}
