//! Node processes, as their parent sees them.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};

use crate::node::{Role, name};
use crate::rig::{HOSTS, Namespace, Rig, now};

/// A process on each host of a rig. Processes and hosts are removed on drop.
pub(crate) struct Processes {
    // The first field, because a host can be removed only after its process has ended.
    running: [Option<Process>; HOSTS],
    pub(crate) rig: Rig,
    runs: [usize; HOSTS],
    reports: (Sender<Report>, Receiver<Report>),
    /// Reports that the owner has kept.
    pub(crate) log: Vec<Report>,
    begun: Instant,
}

impl Processes {
    pub(crate) fn new(rig: Rig) -> Self {
        Self {
            running: Default::default(),
            rig,
            runs: [0; HOSTS],
            reports: mpsc::channel(),
            log: Vec::new(),
            begun: now(),
        }
    }

    pub(crate) fn start(&mut self, role: &Role) {
        let host = role.host;
        self.runs[host] += 1;
        let reports = self.reports.0.clone();
        self.running[host] = Some(Process::start(self.rig.host(host), role, self.runs[host], reports));
    }

    /// `kill -9`
    pub(crate) fn kill(&mut self, host: usize) {
        self.running[host] = None;
    }

    pub(crate) fn runs(&self, host: usize) -> bool {
        self.running[host].is_some()
    }

    pub(crate) fn node(&self, host: usize) -> &Process {
        self.running[host].as_ref().expect("it was started")
    }

    pub(crate) fn send(&mut self, host: usize, line: &str) {
        self.running[host].as_mut().expect("it was started").send(line);
    }

    /// The next line of output, if there is one before the deadline.
    pub(crate) fn next(&self, deadline: Instant) -> Option<Report> {
        self.reports.1.recv_timeout(deadline.saturating_duration_since(now())).ok()
    }

    /// True if no later process was started on the host.
    pub(crate) fn is_of_last_run(&self, report: &Report) -> bool {
        report.run == self.runs[report.host]
    }

    /// Formats a report with its time and host.
    pub(crate) fn format(&self, report: &Report) -> String {
        let at = report.at.saturating_duration_since(self.begun).as_secs_f64();
        format!("{at:>8.3} {} {}", name(report.host), report.line)
    }
}

/// Ticks per second in `/proc/PID/stat`, the same on all kernels.
const TICKS: u64 = 100;

/// A line of a node's output.
pub(crate) struct Report {
    pub(crate) host: usize,
    /// Number of the process on this host, from 1.
    pub(crate) run: usize,
    pub(crate) at: Instant,
    pub(crate) line: String,
}

/// A node process, killed and reaped on drop.
pub(crate) struct Process {
    child: Child,
    input: ChildStdin,
}

impl Process {
    /// Starts a node on its host. Its output is sent to `reports` with the number of the run.
    pub(crate) fn start(namespace: &Namespace, role: &Role, run: usize, reports: Sender<Report>) -> Self {
        let arguments = role.arguments();
        let host = role.host;
        let child = namespace.run(move || {
            let program = std::env::current_exe()?;
            Command::new(program).args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()
        });
        let mut child = child.expect("this program starts again");
        let input = child.stdin.take().expect("a pipe");
        let output = BufReader::new(child.stdout.take().expect("a pipe"));
        thread::spawn(move || {
            for line in output.lines().map_while(Result::ok) {
                // Fails when the cluster has been dropped.
                let _ = reports.send(Report { host, run, at: now(), line });
            }
        });
        Self { child, input }
    }

    pub(crate) fn send(&mut self, line: &str) {
        writeln!(self.input, "{line}").expect("the node listens");
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).expect("the node runs");
    }

    /// Prevents the process from opening further descriptors.
    pub(crate) fn take_descriptors(&self) {
        let used = fs::read_dir(format!("/proc/{}/fd", self.child.id())).expect("the node runs");
        let numbers: Vec<u64> =
            used.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect();
        let unused = (0..).find(|number| !numbers.contains(number)).expect("some number is free");
        self.limit_descriptors(unused);
    }

    pub(crate) fn give_descriptors(&self) {
        self.limit_descriptors(1_024);
    }

    fn limit_descriptors(&self, number: u64) {
        let limit = Rlimit { current: Some(number), maximum: Some(1_024) };
        prlimit(Some(self.pid()), Resource::Nofile, limit).expect("the node runs");
    }

    /// CPU time of the process so far.
    pub(crate) fn processor_time(&self) -> Duration {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.child.id())).expect("the node runs");
        let behind_the_name = stat.rsplit(')').next().expect("a line");
        let ticks = behind_the_name.split_whitespace().skip(11).take(2);
        let ticks: u64 = ticks.map(|ticks| ticks.parse::<u64>().expect("ticks")).sum();
        Duration::from_millis(ticks * 1_000 / TICKS)
    }

    /// Time for which its threads were ready to run, but got no processor.
    pub(crate) fn run_delay(&self) -> Duration {
        let mut nanos = 0;
        for thread in
            fs::read_dir(format!("/proc/{}/task", self.child.id())).expect("the node runs").flatten()
        {
            // A thread may have ended meanwhile.
            let stat = fs::read_to_string(thread.path().join("schedstat")).unwrap_or_default();
            nanos += stat.split(' ').nth(1).and_then(|delay| delay.parse().ok()).unwrap_or(0);
        }
        Duration::from_nanos(nanos)
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }
}

impl Drop for Process {
    /// Sends SIGKILL.
    fn drop(&mut self) {
        // Fails only if it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
