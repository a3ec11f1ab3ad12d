//! Members exchange messages while they are killed, stopped and partitioned. The guarantees of `docs/messaging.md` must
//! hold.
//!
//! The members send at a fixed rate. The test passes with 15 % of a core; with 4 %, broadcasts are missed and calls time
//! out. `sim sweep --class t` checks the same guarantees on a simulated clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::{IteratorRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use rustix::process::Signal;

use crate::adapter::Adapter;
use crate::node::{Program, Role, name};
use crate::process::Processes;
use crate::rig::{HOSTS, Rig, now};
use crate::talker::Kind;

/// Minimum duration of the faults. One round takes longer.
const FAULTS_FOR: Duration = Duration::from_secs(55);
/// Minimum time from the start of a fault to the next.
const EVERY: Duration = Duration::from_millis(5_200);
/// Time until all members know each other again, and queued messages have arrived or are reported as missed.
const RECOVERY: Duration = Duration::from_secs(40);
/// Time without faults, in which each call must succeed.
const QUIET: Duration = Duration::from_secs(10);
/// Timeout for the final reports.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn members_keep_the_guarantees(rig: Rig, seed: u64) {
    let duration = FAULTS_FOR * depth::pick([1, 1, 1, 6]);
    let mut members = Members(Processes::new(rig));
    (0..HOSTS).for_each(|host| members.start(host));
    members.run_for(Duration::from_secs(5));
    let faults = draw_faults(duration, &mut SmallRng::seed_from_u64(seed));
    for &fault in &faults {
        members.cause(fault);
    }
    members.run_for(RECOVERY);
    members.send_all("fault-free");
    members.run_for(QUIET);
    members.send_all("stop");
    members.run_for(QUIET);
    members.send_all("report");
    members.wait_for_reports();
    println!("messages: {} faults, {}", faults.len(), members.check_guarantees());
}

#[derive(Clone, Copy)]
struct Fault {
    kind: FaultKind,
    host: usize,
    lasts: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FaultKind {
    Kill,
    Pause,
    CutFromOne,
    CutFromAll,
}

/// Draws faults for at least this time, in shuffled rounds. So each seed has each kind, on a machine of any speed.
fn draw_faults(time: Duration, rng: &mut SmallRng) -> Vec<Fault> {
    use FaultKind::{CutFromAll, CutFromOne, Kill, Pause};

    let (mut faults, mut planned) = (Vec::<Fault>::new(), Duration::ZERO);
    while planned < time {
        let mut round = [Kill, Kill, Kill, Kill, Kill, Kill, Pause, Pause, Pause, CutFromOne, CutFromAll];
        round.shuffle(rng);
        for kind in round {
            // A member that was cut off has the only copies of its broadcasts, which its end would take along.
            let spared = faults.last().filter(|last| last.kind == CutFromAll).map(|last| last.host);
            let host = (0..HOSTS).filter(|&host| Some(host) != spared).choose(rng).expect("a host");
            let lasts = Duration::from_millis(rng.random_range(200..8_000));
            planned += lasts.max(EVERY);
            faults.push(Fault { kind, host, lasts });
        }
    }
    faults
}

/// Members that exchange messages, and their output.
struct Members(Processes);

impl Members {
    fn start(&mut self, host: usize) {
        let adapter = if host.is_multiple_of(2) { Adapter::Tokio } else { Adapter::Smol };
        let seeds = (0..HOSTS).filter(|&seed| seed != host).collect();
        self.0.start(&Role { program: Program::Talker, adapter, host, seeds });
    }

    /// Collects output for this time.
    fn run_for(&mut self, time: Duration) {
        let end = now() + time;
        while let Some(report) = self.0.next(end) {
            self.0.log.push(report);
        }
    }

    fn cause(&mut self, fault: Fault) {
        let Fault { kind, host, lasts } = fault;
        match kind {
            FaultKind::Kill => {
                self.0.kill(host);
                self.run_for(lasts);
                self.start(host);
            }
            FaultKind::Pause => {
                self.0.node(host).signal(Signal::STOP);
                self.run_for(lasts);
                self.0.node(host).signal(Signal::CONT);
            }
            FaultKind::CutFromOne | FaultKind::CutFromAll => {
                let others: Vec<usize> = (0..HOSTS).filter(|&other| other != host).collect();
                let from = if kind == FaultKind::CutFromAll { &others[..] } else { &others[..1] };
                self.0.rig.split(&[host], from);
                self.run_for(lasts);
                self.0.rig.heal();
            }
        }
        self.run_for(EVERY.saturating_sub(lasts));
    }

    fn send_all(&mut self, line: &str) {
        (0..HOSTS).for_each(|host| self.0.send(host, line));
    }

    fn wait_for_reports(&mut self) {
        let (end, mut waiting) = (now() + TIMEOUT, HOSTS);
        while waiting > 0 {
            let report = self.0.next(end).expect("a report");
            waiting -= usize::from(report.line == "reported");
            self.0.log.push(report);
        }
    }

    /// Compares the reports of senders and receivers. Panics with all violated guarantees.
    fn check_guarantees(&self) -> String {
        let (mut wrong, mut calls) = (Vec::new(), BTreeMap::<&str, Call>::new());
        let (mut sent, mut read) = (BTreeMap::new(), BTreeMap::new());
        for report in &self.0.log {
            let is_last_run = self.0.is_of_last_run(report);
            let words: Vec<&str> = report.line.split(' ').collect();
            match words[..] {
                ["wrong", ..] => wrong.push(self.0.format(report)),
                ["called", job] => calls.entry(job).or_default().is_open = is_last_run,
                ["started", job] => calls.entry(job).or_default().starts += 1,
                ["ended", job, outcome, ..] => {
                    let call = calls.entry(job).or_default();
                    (call.is_open, call.outcome) = (false, outcome);
                }
                ["sent", kind, to, run, count] => {
                    sent.insert((kind, report.host, to, run), number(count));
                }
                ["read", kind, from, run, known] => {
                    read.insert((kind, number(from), report.host, run), number(known));
                }
                _ => {}
            }
        }
        for (job, call) in &calls {
            if call.is_open {
                wrong.push(format!("call {job} has not ended"));
            }
            if call.starts > 1 || (call.starts == 1 && call.outcome == "refused") {
                wrong.push(format!("call {job} started {} times, and is {}", call.starts, call.outcome));
            }
        }
        let mut pairs = 0;
        for (&(kind, from, to, run), &count) in &sent {
            let is_read_by = |&reader: &usize| {
                reader != from && (kind != Kind::Direct.as_str() || to == reader.to_string())
            };
            for reader in (0..HOSTS).filter(is_read_by) {
                pairs += 1;
                let known = read.get(&(kind, from, reader, run)).copied().unwrap_or(0);
                if known != count {
                    let (from, reader) = (name(from), name(reader));
                    wrong.push(format!("{from} has {kind} {count} messages, {reader} knows of {known}"));
                }
            }
        }
        assert!(wrong.is_empty(), "{} guarantees are violated:\n{}", wrong.len(), wrong.join("\n"));
        let answered = calls.values().filter(|call| call.outcome == "answered").count();
        let outcomes: BTreeSet<&str> = calls.values().map(|call| call.outcome).collect();
        assert!(pairs > 0 && answered > 0, "no messages or calls: {outcomes:?}");
        format!("{} calls, {answered} answered; {pairs} series of messages are whole", calls.len())
    }
}

#[derive(Default)]
struct Call<'a> {
    starts: usize,
    /// The caller still runs and waits.
    is_open: bool,
    outcome: &'a str,
}

fn number(text: &str) -> usize {
    text.parse().expect("a number")
}
