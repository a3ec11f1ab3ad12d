//! Runs of a test, each in a process of its own: the test program starts itself again and plays one seed.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{Read, Write};
use std::ops::{Range, RangeInclusive};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::panic::AssertUnwindSafe;
use std::process::{Command, Stdio};
use std::sync::Mutex;

use crate::faults::Plan;
use crate::kernel::Kernel;
use crate::panic::{Reported, SITE, WARNING};
use crate::report::{self, end};
use crate::sim::Sim;
use crate::{gate, panic, replay, thread, timeline};

/// Tells the new process which call of [`run`] it is started for, the seed, and the numbers of the faults to leave out.
const VARIABLE: &str = "SIM_KERNEL_RUN";
/// Tells it what to print of the network.
const SHOWN: &str = "SIM_KERNEL_SHOWN";
/// Has the value of `RUST_BACKTRACE`, which is 0 in a run: printing a backtrace makes system calls, and is slower than most runs.
const BACKTRACE: &str = "SIM_KERNEL_BACKTRACE";
/// Plays one seed instead of those of the test.
const SEED: &str = "SIM_SEED";
/// Exit codes of that process. Any other means that the run did not come to its end.
const PASSED: i32 = 40;
pub(crate) const FAILED: i32 = 41;
/// Begins the last lines, which say why a run has failed.
pub(crate) const REASON: &str = "sim-kernel: ";
/// Begins a line for each fault that the seed has drawn.
pub(crate) const FAULT: &str = "sim-kernel fault: ";

/// The seeds that a test plays: one, or a range.
#[derive(Clone, Debug)]
pub struct Seeds(RangeInclusive<u64>);

impl From<u64> for Seeds {
    fn from(seed: u64) -> Self {
        Self(seed..=seed)
    }
}

impl From<Range<u64>> for Seeds {
    fn from(seeds: Range<u64>) -> Self {
        assert!(!seeds.is_empty(), "a test without seeds would test nothing");
        Self(seeds.start..=seeds.end - 1)
    }
}

impl From<RangeInclusive<u64>> for Seeds {
    fn from(seeds: RangeInclusive<u64>) -> Self {
        assert!(!seeds.is_empty(), "a test without seeds would test nothing");
        Self(seeds)
    }
}

/// Result of a run.
struct Outcome {
    passed: bool,
    output: String,
    /// The faults that the seed drew, with those that were left out.
    faults: Vec<String>,
    /// Failures that do not fail the test.
    warnings: Vec<String>,
    /// Location of the panic that ended the run.
    site: String,
}

impl Outcome {
    /// Returns whether this run failed like another one: for the same kind of reason, and at the same place. The values in the
    /// messages may differ.
    fn fails_like(&self, other: &Self) -> bool {
        let kind = |outcome: &Self| {
            let (_, reason) = outcome.output.split_once(REASON).unwrap_or_default();
            reason.chars().take_while(|letter| *letter != ':' && !letter.is_ascii_digit()).collect::<String>()
        };
        !self.passed && self.site == other.site && kind(self) == kind(other)
    }

    /// Returns the fingerprint and the failure.
    fn end(&self) -> &str {
        self.output
            .rfind(", fingerprint ")
            .or(self.output.find(REASON))
            .map_or("", |start| &self.output[start..])
    }
}

/// Part of the network traffic that a run prints.
#[derive(Clone, Copy, PartialEq)]
enum Shown {
    Nothing,
    /// Connections, and what is sent as text.
    Requests,
    /// The length and a checksum of all that is sent, with the line of code, to compare two runs.
    Content,
}

thread_local!(static CALLS: Cell<u32> = const { Cell::new(0) });

/// Runs a test on a simulated kernel, once for each seed.
///
/// The test begins in a new process for each seed, up to this call. So what comes before it runs outside of the simulation, and
/// `test` cannot change variables of the function around it. Each process gets the random numbers that the test's thread has
/// drawn from Linux, so `proptest!` around this call works.
///
/// # Panics
///
/// When a run fails: `test` or the program of a host panics, nothing can go on, or a program calls what is not simulated. The
/// message names the seed, and `SIM_SEED=7 cargo test NAME` plays it alone.
pub fn run(seeds: impl Into<Seeds>, test: impl FnOnce(&Sim) + Send) {
    each_seed(seeds.into(), test, |call, seed| call.play(seed, &BTreeSet::new(), Shown::Nothing));
}

/// Plays a seed twice, to show that a program does the same each time.
///
/// # Panics
///
/// When the runs differ or fail. The message has the first line of code that sends something else. That happens when a program
/// uses what the seed does not decide, such as random numbers of the processor.
pub fn run_twice(seeds: impl Into<Seeds>, test: impl FnOnce(&Sim) + Send) {
    each_seed(seeds.into(), test, |call, seed| {
        let first = call.play(seed, &BTreeSet::new(), Shown::Nothing);
        let second = call.play(seed, &BTreeSet::new(), Shown::Nothing);
        if first.passed && first.output != second.output {
            return Outcome { passed: false, ..second };
        }
        first
    });
}

/// Plays all seeds, and returns those that fail, in order. That shows how rare a failure is.
///
/// The process of a later run passes this call and gets an empty list, so assert on the result after the last run of a test.
pub fn failing_seeds(seeds: impl Into<Seeds>, test: impl FnOnce(&Sim) + Send) -> Vec<u64> {
    let Some(call) = enter(test) else { return Vec::new() };
    let play = |seed| call.play(seed, &BTreeSet::new(), Shown::Nothing);
    failures(chosen_seed().map_or(seeds.into(), Seeds::from), usize::MAX, play).into_keys().collect()
}

fn chosen_seed() -> Option<u64> {
    std::env::var(SEED).ok().map(|seed| seed.parse().expect("SIM_SEED is a number"))
}

/// Plays the seeds in processes of their own, or in such a process its seed.
fn each_seed(seeds: Seeds, test: impl FnOnce(&Sim) + Send, play_seed: impl Fn(&Call, u64) -> Outcome + Sync) {
    let Some(call) = enter(test) else { return };
    let seeds = chosen_seed().map_or(seeds, Seeds::from);
    if let Some((seed, outcome)) = failures(seeds, 1, |seed| play_seed(&call, seed)).pop_first() {
        fail(&call, seed, outcome);
    }
    if let Some(seed) = chosen_seed() {
        // Not `print!`, which the test harness discards when the test passes.
        let _ =
            std::io::stderr().write_all(call.play(seed, &BTreeSet::new(), Shown::Requests).output.as_bytes());
    }
}

/// Plays the run if this process was started for this call. Returns the call in the process of the test itself.
fn enter(test: impl FnOnce(&Sim) + Send) -> Option<Call> {
    if let Some(_kernel) = thread::Turn::take() {
        end(&format!(
            "a second run begins {}, inside the first: add hosts to the first one",
            report::place()
        ));
    }
    let (call, run) = begin()?;
    if let Some(run) = run {
        run.play(test);
    }
    Some(call)
}

/// A call of [`run`], as a new process finds it again.
struct Call {
    number: u32,
    arguments: Vec<OsString>,
    variables: Vec<(String, String)>,
}

/// The run for which this process was started.
struct Run {
    seed: u64,
    left_out: BTreeSet<usize>,
}

impl Run {
    /// Plays the seed in this process, and ends it.
    fn play(self, test: impl FnOnce(&Sim) + Send) -> ! {
        // All output goes where the panics go, in order. That of the test harness before this is not read.
        // SAFETY: both are descriptors of this process.
        unsafe { libc::dup2(2, 1) };
        crate::process::check_allocator();
        gate::link();
        report::watch();
        crate::tsc::install_handler();
        let kernel = Kernel::boot(self.seed);
        let shown = std::env::var(SHOWN).unwrap_or_default();
        kernel.trace.shows_content = shown == (Shown::Content as u8).to_string();
        kernel.network.shows_requests = shown == (Shown::Requests as u8).to_string();
        kernel.trace.shows_backtraces =
            kernel.network.shows_requests && std::env::var(BACKTRACE).is_ok_and(|value| value != "0");
        panic::install_hook();
        thread::enter(kernel);
        gate::close();
        let sim = Sim::new(Plan::new(self.seed, self.left_out));
        // A new thread, because this one may have drawn real random numbers before, as each thread does for its hash maps.
        let result = std::thread::scope(|scope| {
            let test = move || std::panic::catch_unwind(AssertUnwindSafe(|| test(&sim)));
            let thread = std::thread::Builder::new()
                .name("test".to_owned())
                .stack_size(crate::process::STACK)
                .spawn_scoped(scope, test);
            thread.expect("a thread for the test").join()
        });
        let _ = std::io::stdout().flush();
        let mut kernel = thread::Turn::take().expect("the first thread is simulated");
        kernel.judge_test(result.and_then(std::convert::identity).err().map(|panic| panic::text(&*panic)));
        timeline::write(&kernel.summary());
        loop {
            let _ = gate::real(libc::SYS_exit_group, [PASSED as usize, 0, 0, 0, 0, 0]);
        }
    }
}

/// Returns this call and, in a process that was started for it, the seed to play and the faults to leave out. None in a process
/// that was started for a later call.
fn begin() -> Option<(Call, Option<Run>)> {
    let number = CALLS.replace(CALLS.get() + 1);
    let arguments = match std::thread::current().name() {
        // A test of the standard harness, which names its threads after them.
        Some(name) if name != "main" => {
            ["--exact", name, "--include-ignored", "--nocapture", "--test-threads=1"]
                .map(OsString::from)
                .into()
        }
        _ => std::env::args_os().skip(1).collect(),
    };
    let call = Call { number, arguments, variables: replay::variables() };
    let Ok(variable) = std::env::var(VARIABLE) else { return Some((call, None)) };
    let parts: Vec<_> = variable.split(':').collect();
    let [wanted, seed, left_out] = parts[..] else { panic!("{VARIABLE} is for sim-kernel alone") };
    replay::repeat_failure(number);
    let left_out = left_out.split(',').filter_map(|fault| fault.parse().ok()).collect();
    (wanted.parse() == Ok(number)).then(|| (call, seed.parse().ok().map(|seed| Run { seed, left_out })))
}

/// Plays seeds on all processors until `limit` of them have failed, and prints their warnings. Returns the failures.
fn failures(seeds: Seeds, limit: usize, play: impl Fn(u64) -> Outcome + Sync) -> BTreeMap<u64, Outcome> {
    let seeds = Mutex::new(seeds.0);
    let failures = Mutex::new(BTreeMap::new());
    let reported = Mutex::new(Reported::default());
    let next = || if failures.lock().unwrap().len() >= limit { None } else { seeds.lock().unwrap().next() };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some(seed) = next() {
                    let outcome = play(seed);
                    for line in &outcome.warnings {
                        reported.lock().unwrap().add(seed, line);
                    }
                    if !outcome.passed {
                        failures.lock().unwrap().insert(seed, outcome);
                    }
                }
            });
        }
    });
    reported.into_inner().unwrap().print();
    failures.into_inner().unwrap()
}

/// Fails the test. The message has the faults that the failure needs or, if the seed does not repeat it, what differs.
fn fail(call: &Call, seed: u64, first: Outcome) -> ! {
    let again = call.play(seed, &BTreeSet::new(), Shown::Nothing);
    let needed =
        if again.passed || again.end() != first.end() { None } else { call.needed_faults(seed, &first) };
    let (shown, cause) = if let Some(needed) = needed {
        let left_out = (0..first.faults.len()).filter(|fault| !needed.contains(fault)).collect();
        let faults: String = needed.iter().map(|fault| format!("\n  {}", first.faults[*fault])).collect();
        let title = if faults.is_empty() { "" } else { "\nwith these faults, and not without one of them:" };
        (call.play(seed, &left_out, Shown::Requests), format!("{title}{faults}"))
    } else {
        (first, call.difference(seed))
    };
    let (timeline, reason) = shown.output.split_once(REASON).unwrap_or((&shown.output, ""));
    // Through `print!`, so that the test's output keeps it.
    print!("{timeline}");
    let failure = format!("seed {seed}: {}{cause}", reason.trim_end());
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    let page = match timeline::save_page(&format!("{test} {seed}"), &failure, timeline) {
        Ok(path) => format!("its page is {}", path.display()),
        Err(error) => format!("its page cannot be written: {error}"),
    };
    let message = format!("{failure}\n{page}\nrepeat it with {SEED}={seed}");
    replay::record_failure(call.number, &message);
    panic!("{message}");
}

impl Call {
    /// Leaves out one fault after another, as long as the run fails in the same way. Returns the rest, or none if chance decides, too.
    fn needed_faults(&self, seed: u64, failure: &Outcome) -> Option<BTreeSet<usize>> {
        let all: BTreeSet<_> = (0..failure.faults.len()).collect();
        let passes = |needed: &BTreeSet<usize>| {
            !self.play(seed, &all.difference(needed).copied().collect(), Shown::Nothing).fails_like(failure)
        };
        let mut needed = all.clone();
        // Most failures need one fault, which halving finds with few runs.
        while needed.len() > 2 {
            let early: BTreeSet<_> = needed.iter().copied().take(needed.len() / 2).collect();
            let late = &needed - &early;
            let Some(half) = [early, late].into_iter().find(|half| !passes(half)) else { break };
            needed = half;
        }
        // Leaving out one fault changes the timing, so one that was needed before may no longer be.
        loop {
            let before = needed.clone();
            for fault in before.iter().rev() {
                needed.remove(fault);
                if passes(&needed) {
                    needed.insert(*fault);
                }
            }
            if needed == before {
                break;
            }
        }
        let is_needed = |fault: &usize| {
            let rest = needed.iter().copied().filter(|other| other != fault).collect();
            (0..3).all(|_| passes(&rest))
        };
        let is_confirmed = (0..4).all(|_| !passes(&needed)) && needed.iter().all(is_needed);
        is_confirmed.then_some(needed)
    }

    /// Starts this program again, for one run.
    fn play(&self, seed: u64, left_out: &BTreeSet<usize>, shown: Shown) -> Outcome {
        let left_out: Vec<_> = left_out.iter().map(ToString::to_string).collect();
        let mut command = Command::new(std::env::current_exe().expect("the path of this program"));
        command
            .args(&self.arguments)
            .envs(self.variables.iter().cloned())
            .env(VARIABLE, format!("{}:{seed}:{}", self.number, left_out.join(",")))
            .env(BACKTRACE, std::env::var_os("RUST_BACKTRACE").unwrap_or("0".into()))
            .env("RUST_BACKTRACE", "0")
            .env(SHOWN, (shown as u8).to_string())
            // Before the allocator of libc gives back memory of a thread, it reads a file while it holds the lock of that memory, for
            // which the simulation would wait. So it keeps all.
            .env("MALLOC_TRIM_THRESHOLD_", (1_u64 << 40).to_string())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());
        // SAFETY: system calls. A run ends with its test. All runs have the same addresses, by which some programs order things;
        // where that is forbidden, most programs do without. One thread runs at a time, and the next one begins two times sooner
        // on the same processor.
        unsafe {
            command.pre_exec(|| {
                libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
                libc::personality(libc::ADDR_NO_RANDOMIZE as libc::c_ulong);
                let mut processors = std::mem::zeroed();
                libc::CPU_SET(libc::sched_getcpu() as usize, &mut processors);
                libc::sched_setaffinity(0, size_of_val(&processors), &raw const processors);
                Ok(())
            });
        }
        let mut child = command.spawn().expect("start this program again");
        let mut bytes = Vec::new();
        child.stderr.take().expect("a pipe").read_to_end(&mut bytes).expect("read the output of a run");
        let status = child.wait().expect("the end of a run");
        let (mut output, mut faults, mut warnings) = (String::new(), Vec::new(), Vec::new());
        let mut site = String::new();
        for line in String::from_utf8_lossy(&bytes).lines() {
            if let Some(fault) = line.strip_prefix(FAULT) {
                faults.push(fault.to_owned());
            } else if let Some(warning) = line.strip_prefix(WARNING) {
                warnings.push(warning.to_owned());
            } else if let Some(location) = line.strip_prefix(SITE) {
                location.clone_into(&mut site);
            } else {
                output.extend([line, "\n"]);
            }
        }
        if status.signal() == Some(libc::SIGSYS) {
            output += &format!(
                "{REASON}a program made a system call while it blocked all signals: leave SIGSYS unblocked\n"
            );
        } else if let Some(signal) = status.signal() {
            output += &format!("{REASON}the process ended by signal {signal}\n");
        } else if !matches!(status.code(), Some(PASSED | FAILED)) {
            output += &format!("{REASON}the test did not reach this call when it ran again\n");
        }
        Outcome { passed: status.code() == Some(PASSED), output, faults, warnings, site }
    }

    /// Returns where two runs of a seed begin to differ.
    fn difference(&self, seed: u64) -> String {
        let [one, other] = [(); 2].map(|()| self.play(seed, &BTreeSet::new(), Shown::Content).output);
        match one.lines().zip(other.lines()).find(|(one, other)| one != other) {
            Some((one, other)) => {
                format!("\ntwo runs differ, first here: {one}\n  and in the other: {other}")
            }
            None => "\nother runs of this seed end differently, although they send the same".to_owned(),
        }
    }
}
