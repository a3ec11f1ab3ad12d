//! Counts instructions with valgrind. Their number does not depend on the load of the machine, so it has a limit.

use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, fmt, fs};

use clap::ValueEnum;
use swim_core::{Node, Suite};

use crate::cluster::{Peer, TestCluster};
use crate::figures::{Row, Table};
use crate::foca::FocaPeer;
use crate::swim::{forged, keyring, pairwise_keyring, sealed};
use crate::talk::repeat as messages;
use crate::word;

/// An operation whose instructions are counted.
struct Work {
    case: Case,
    members: u32,
    /// Number of repetitions.
    rounds: u32,
    /// Number by which the instructions of a round are divided, such as the nodes of a cluster.
    parts: u32,
    what: &'static str,
}

const fn work(case: Case, members: u32, rounds: u32, parts: u32, what: &'static str) -> Work {
    Work { case, members, rounds, parts, what }
}

const ALL: [Work; 18] = [
    work(Case::Ping, 64, 1_000, 1, "ping to ack"),
    work(Case::Ping, 10_000, 1_000, 1, "ping to ack"),
    work(Case::Sealed, 1_000, 1_000, 1, "ping to ack, sealed with HMAC-SHA256"),
    work(Case::Proven, 1_000, 1_000, 1, "ping to ack, sealed for the two members"),
    work(Case::Forged, 1_000, 1_000, 1, "forged datagram"),
    work(Case::ForgedProven, 1_000, 1_000, 1, "forged datagram, sealed for the two members"),
    work(Case::Known, 64, 100, 1, "packet with 60 known updates"),
    work(Case::Known, 1_000, 100, 1, "packet with 60 known updates"),
    work(Case::Known, 10_000, 100, 1, "packet with 60 known updates"),
    work(Case::Fill, 1_000, 10, 1, "ack filled from as much news"),
    work(Case::Fill, 10_000, 40, 1, "ack filled from as much news"),
    work(Case::Table, 8_000, 1, 1, "table taken in"),
    work(Case::Idle, 64, 60, 64, "idle, per node and second"),
    work(Case::Idle, 256, 60, 256, "idle, per node and second"),
    work(Case::Call, 2, 2_000, 1, "call of 100 B on tokio, both sides"),
    work(Case::TypedCall, 2, 2_000, 1, "typed call on tokio, both sides"),
    work(Case::Publication, 2, 2_000, 1, "publication on tokio, both sides"),
    work(Case::Broadcast, 2, 2_000, 1, "broadcast on tokio, both sides"),
];

/// Name of [`counted`] in callgrind.
const COUNTED: &str = "bench::instructions::counted";
/// Maximum increase before the file must be updated, as a factor.
const TOLERANCE: f64 = 1.05;

/// Counts both libraries.
pub(crate) fn measure() -> Table {
    let mut table = Table::of_both();
    for work in &ALL {
        match work.row() {
            Ok(row) => table.push_row(row),
            Err(why) => table.push_missing(&work.name(), &why),
        }
    }
    table
}

/// Compares swim with the file at `base`, and prints the differences.
pub(crate) fn compare(base: &Path) -> Result<(), String> {
    let counts: Vec<Count> = ALL.iter().map(Count::ours).collect::<Result<_, _>>()?;
    if env::var("UPDATE").is_ok_and(|update| update == "1") {
        let text: String = counts.iter().map(ToString::to_string).collect();
        return fs::write(base, text).map_err(|error| format!("cannot write {}: {error}", base.display()));
    }
    let old = fs::read_to_string(base).map_err(|error| format!("cannot read {}: {error}", base.display()))?;
    check(&counts, &old).map_err(|worse| {
        format!(
            "over 5 % more instructions than in {}, or missing there: {worse}. If the change is worth it, run this with \
             UPDATE=1 and give the reason in the commit",
            base.display()
        )
    })
}

/// Prints how the counts differ from those in the file. The error lists the operations that exceed the tolerance.
fn check(counts: &[Count], file: &str) -> Result<(), String> {
    let mut worse = Vec::new();
    for count in counts {
        println!("{}", count.change(file));
        if count.before(file).is_none_or(|before| count.now > before * TOLERANCE) {
            worse.push(&*count.name);
        }
    }
    if worse.is_empty() { Ok(()) } else { Err(worse.join("; ")) }
}

/// Instructions of an operation. `Display` formats a line of the file.
struct Count {
    name: String,
    now: f64,
}

impl Count {
    fn ours(work: &Work) -> Result<Self, String> {
        Ok(Self { name: work.name(), now: work.count(Library::Swim)? })
    }

    /// Returns the previous count from the content of the file.
    fn before(&self, file: &str) -> Option<f64> {
        let line = file.lines().find_map(|line| line.strip_prefix(&self.name)?.strip_prefix(' '))?;
        line.trim().parse().ok()
    }

    fn change(&self, file: &str) -> String {
        let Self { name, now } = self;
        match self.before(file) {
            None => format!("{name:<58} {:>12} {now:>12.0}      new", ""),
            Some(before) => {
                let percent = 100.0 * (now / before - 1.0);
                format!("{name:<58} {before:>12.0} {now:>12.0} {percent:>+8.1} %")
            }
        }
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<58} {:>12.0}", self.name, self.now)
    }
}

impl Work {
    fn name(&self) -> String {
        format!("{} members: {}", self.members, self.what)
    }

    fn row(&self) -> Result<Row, String> {
        let swim = self.count(Library::Swim)?;
        Ok(match self.case {
            Case::Ping | Case::Known | Case::Fill | Case::Table | Case::Idle => {
                Row::new(self.name(), swim, self.count(Library::Foca)?)
            }
            _ => Row::alone(self.name(), swim),
        })
    }

    /// Counts the instructions per round and part.
    fn count(&self, library: Library) -> Result<f64, String> {
        let output = self.callgrind(library)?;
        let total =
            output.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse::<f64>().ok());
        let total = total.filter(|&total| total > 0.0);
        let total = total.ok_or_else(|| format!("valgrind did not count anything:\n{output}"))?;
        Ok(total / f64::from(self.rounds) / f64::from(self.parts))
    }

    /// Runs `bench repeat` with callgrind, which counts only within the function `counted`, and returns its output.
    fn callgrind(&self, library: Library) -> Result<String, String> {
        let program = env::current_exe().map_err(|error| format!("cannot find this program: {error}"))?;
        let output = Command::new("valgrind")
            .args(["--tool=callgrind", "--collect-atstart=no", "--callgrind-out-file=/dev/null"])
            .arg(format!("--toggle-collect={COUNTED}*"))
            .arg(program)
            .args(["repeat", &word(&library), &word(&self.case)])
            .args(["--members", &self.members.to_string(), "--rounds", &self.rounds.to_string()])
            .output()
            .map_err(|error| format!("cannot run valgrind: {error}"))?;
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        if output.status.success() { Ok(text) } else { Err(format!("valgrind failed:\n{text}")) }
    }
}

/// The library to measure.
#[derive(Clone, Copy, PartialEq, ValueEnum)]
pub(crate) enum Library {
    Swim,
    Foca,
}

/// The operation to repeat.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Case {
    /// Handle a ping without updates, and respond
    Ping,
    /// Like `ping`, sealed with HMAC-SHA256; swim only, like the next three
    Sealed,
    /// Like `ping`, sealed with HMAC-SHA256 between two members with identities
    Proven,
    /// Drop a datagram with an invalid HMAC-SHA256 tag
    Forged,
    /// Drop a datagram with an invalid pairwise tag between two members with identities
    ForgedProven,
    /// Handle a packet with 60 known updates
    Known,
    /// Respond with as much gossip as fits the packet
    Fill,
    /// Add all members to an empty table
    Table,
    /// Run an idle cluster for one second
    Idle,
    /// Call another member with 100 bytes, on tokio; swim only and two members, like the next three
    Call,
    /// Like `call`, with a small struct
    TypedCall,
    /// Send 100 bytes to a subscriber, which reads them
    Publication,
    /// Like `publication`, as a broadcast
    Broadcast,
}

/// Repeats an operation, each time through [`counted`]. The preparation is not counted.
pub(crate) fn repeat(library: Library, case: Case, members: u32, rounds: u32) {
    match library {
        Library::Swim => repeat_with::<Node>(case, members, rounds),
        Library::Foca => repeat_with::<FocaPeer>(case, members, rounds),
    }
}

fn repeat_with<P: Peer + 'static>(case: Case, members: u32, rounds: u32) {
    let mut call: Box<dyn FnMut()> = match case {
        Case::Ping => P::calls(members).ping,
        Case::Known => P::calls(members).known,
        Case::Fill => P::calls(members).fill,
        Case::Sealed => sealed(members, rounds, keyring(Suite::HmacSha256)),
        Case::Proven => sealed(members, rounds, pairwise_keyring(Suite::HmacSha256)),
        Case::Forged => forged(members, keyring(Suite::HmacSha256)),
        Case::ForgedProven => forged(members, pairwise_keyring(Suite::HmacSha256)),
        Case::Table => {
            let tables: Vec<_> = (0..rounds).map(|_| P::table(members)).collect();
            return tables.into_iter().for_each(counted);
        }
        Case::Idle => return idle::<P>(members, rounds),
        Case::Call => return messages::call(rounds),
        Case::TypedCall => return messages::typed_call(rounds),
        Case::Publication => return messages::publication(rounds),
        Case::Broadcast => return messages::broadcast(rounds),
    };
    (0..rounds).for_each(|_| counted(&mut call));
}

fn idle<P: Peer + 'static>(nodes: u32, seconds: u32) {
    let mut cluster = TestCluster::<P>::start(nodes, 1);
    cluster.boot(Duration::from_secs(300));
    cluster.settle();
    cluster.start_measuring();
    cluster.run_for(Duration::from_secs(seconds.into()));
}

/// Calls a function. Profilers can restrict themselves to this function, to leave out the preparation.
#[inline(never)]
pub(crate) fn counted<R>(call: impl FnOnce() -> R) -> R {
    call()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(name: &str, now: f64) -> Count {
        Count { name: name.into(), now }
    }

    #[test]
    fn the_previous_count_is_found_by_the_whole_name() {
        let file = count("ping, sealed", 90.0).to_string() + &count("ping", 70.0).to_string();
        assert_eq!(count("ping, sealed", 1.0).before(&file), Some(90.0));
        assert_eq!(count("ping", 1.0).before(&file), Some(70.0));
        assert_eq!(count("pin", 1.0).before(&file), None);
    }

    #[test]
    fn an_increase_of_five_percent_is_accepted_and_one_of_six_is_not() {
        let file = count("ping", 1_000.0).to_string();
        assert_eq!(check(&[count("ping", 1_050.0)], &file), Ok(()));
        assert_eq!(check(&[count("ping", 1_060.0)], &file), Err("ping".into()));
        assert_eq!(check(&[count("ping", 500.0)], &file), Ok(()));
    }

    #[test]
    fn an_operation_without_a_previous_count_must_be_added_to_the_file() {
        assert_eq!(check(&[count("ping", 1.0)], ""), Err("ping".into()));
    }
}
