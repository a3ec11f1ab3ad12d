//! Decides what a panic or the end of a program means for the test. No other module does.
//!
//! | | `Sim::host` | `restart_on_error` | `Sim::service` |
//! |---|---|---|---|
//! | success, or a signal that asks it to end | ends | ends | ends |
//! | an error | fails the test | restarts | restarts |
//! | a panic, an abort | fails the test | fails the test | warning; restarts if it has ended |
//! | errors at each start, long after the faults | | fails the test | warning |

use crate::host::HostId;
use crate::kernel::{Kernel, SECOND};
use crate::panic::{Panic, SITE, WARNING};
use crate::{report, timeline};

/// Duration of a crash loop that counts as permanent. It also ends a series of failures if none occurs for so long.
const RECOVERY: u64 = 60 * SECOND;
/// Fewer failures may be late effects of the faults: timeouts, and the restarts of peers that these cause.
const FAILURES_MIN: u32 = 5;
/// Longest interval between two failures for which a period of faults waits. It bounds the delay for correct programs.
const AWAITED_INTERVAL: u64 = 10 * SECOND;

/// Exit codes of programs that have done what they were asked to, the last two after Ctrl-C and SIGTERM.
const SUCCESS: [i32; 3] = [0, 128 + libc::SIGINT, 128 + libc::SIGTERM];
/// Signals with which a bug ends a process.
const CRASHES: [i32; 6] =
    [libc::SIGABRT, libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGSEGV, libc::SIGTRAP];

/// Treatment of a program that fails.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Policy {
    Once,
    RestartOnError,
    Service,
}

/// Way in which a process ends by itself.
pub(crate) enum End {
    Success,
    /// `main` has returned an error.
    Error,
    /// A panic has unwound `main`. The text is empty, or a colon and the message.
    Unwound(String),
    Exit(i32),
    /// A signal without a handler.
    Signal(i32),
}

/// Faults of the run so far, which may explain why a program keeps failing.
#[derive(Default)]
pub(crate) struct Causes {
    /// Number of calls of `Sim::sleep_with` that are injecting faults.
    active_periods: u32,
    has_period_ended: bool,
    /// Set once the test has caused a fault itself. Only the test knows when that is repaired.
    pub(crate) is_scripted: bool,
    /// Set while `Sim::sleep_with` waits for hosts to recover.
    pub(crate) is_awaiting_recovery: bool,
    /// Why that wait was in vain. It fails the test, unless this adds a host next, which the failing one may need.
    pub(crate) unrecovered: Option<String>,
}

/// A series of failures of one host, each less than [`RECOVERY`] after the previous one.
#[derive(Clone, Copy)]
pub(crate) struct CrashLoop {
    /// Time of the first failure, or the end of the faults if that is later.
    since: u64,
    /// Number of failures since then.
    count: u32,
    last: u64,
    /// Time between the last two failures.
    interval: Option<u64>,
}

impl Kernel {
    /// Judges a panic, whether or not the program would survive it.
    pub(crate) fn judge_panic(&self, host: HostId, Panic { text, location }: Panic) {
        let name = &self.hosts[host.0].name;
        if self.hosts[host.0].policy == Policy::Service {
            warn(&format!("service {name} panicked{location}"), &text);
        } else if !self.allows_panics {
            timeline::write(&format!("{SITE}{location}\n"));
            if host == HostId(0) {
                self.fail(&format!("the test panicked{text}"));
            }
            self.fail(&format!("the program panicked on host {name}{text}"));
        }
    }

    /// Ends the process of a host. Returns only if the program has not failed.
    pub(crate) fn judge_end(&mut self, host: HostId, end: End) {
        // A panic hook can end the process in any way, before the panic unwinds.
        let panic = self.take_panic_in_hook(host);
        let is_panic = panic.is_some();
        if let Some(panic) = panic {
            self.judge_panic(host, panic);
        }

        // The test itself may only end by returning.
        let is_program = host != HostId(0);
        let (what, text, is_crash) = match end {
            End::Success => return self.end_process(host),
            End::Exit(code) if is_program && SUCCESS.contains(&code) => return self.end_process(host),
            End::Signal(signal) if is_program && !CRASHES.contains(&signal) => {
                self.say(host, &format!("-- ended by signal {signal}"));
                return self.end_process(host);
            }
            End::Error => ("the program returned an error".to_owned(), String::new(), false),
            End::Exit(code) => (format!("the process has ended with exit code {code}"), String::new(), false),
            // `judge_panic` has let these panics pass, so the end that they cause is an ordinary error.
            End::Unwound(text) => ("the program panicked".to_owned(), text, false),
            End::Signal(libc::SIGABRT) => ("the process was aborted".to_owned(), String::new(), !is_panic),
            End::Signal(signal) => {
                (format!("the process was ended by signal {signal}"), String::new(), !is_panic)
            }
        };

        let name = self.hosts[host.0].name.clone();
        match (self.hosts[host.0].policy, is_crash) {
            (Policy::Once, _) | (Policy::RestartOnError, true) => {
                self.fail(&format!("{what} on host {name}{text}"))
            }
            (Policy::Service, true) => warn(&format!("service {name} crashed"), &format!(": {what}")),
            (Policy::RestartOnError | Policy::Service, false) => {}
        }
        if self.record_failure(host) {
            if self.must_recover(host) {
                let seconds = RECOVERY / SECOND;
                let reason = format!(
                    "host {name} still fails at each start {seconds} s after the faults: {what}{text}; its output has the cause"
                );
                if !self.causes.is_awaiting_recovery {
                    self.fail(&reason);
                }
                self.causes.unrecovered.get_or_insert(reason);
            } else {
                warn(&format!("host {name} fails at each start"), &format!(": {what}"));
            }
        }
        crate::sim::restart(self, host, &format!("{what}{text}"));
    }

    pub(crate) fn begin_faults(&mut self) {
        self.causes.active_periods += 1;
    }

    pub(crate) fn end_faults(&mut self) {
        self.causes.active_periods -= 1;
        self.causes.has_period_ended = true;
        self.grant_recovery();
    }

    /// Handles a new host, which may be the one that a failing host needs.
    pub(crate) fn on_host_added(&mut self) {
        self.causes.unrecovered = None;
        self.grant_recovery();
    }

    /// Lets the time in which hosts must recover begin now.
    fn grant_recovery(&mut self) {
        for series in self.hosts.iter_mut().filter_map(|host| host.crash_loop.as_mut()) {
            series.since = self.now;
            series.count = 0;
        }
    }

    /// Returns the time at which the hosts in a crash loop have recovered, unless they fail again. None if there is no such host.
    pub(crate) fn recovery_time(&self) -> Option<u64> {
        if self.causes.unrecovered.is_some() {
            return None;
        }
        let mut latest = self.now;
        for host in (0..self.hosts.len()).map(HostId) {
            if self.must_recover(host)
                && let Some(CrashLoop { last, interval: Some(interval), .. }) = self.hosts[host.0].crash_loop
                && interval <= AWAITED_INTERVAL
                && self.now - last < RECOVERY
            {
                // The next failure is overdue by then. Not from the last one: a fault may have kept the host down since.
                latest = latest.max(self.hosts[host.0].started + interval + SECOND);
            }
        }
        (latest > self.now).then_some(latest)
    }

    /// Returns whether nothing but a bug explains a crash loop of this host.
    fn must_recover(&self, host: HostId) -> bool {
        // Before the first faults, the test may still be starting the hosts that this one needs.
        let Causes { active_periods: 0, has_period_ended: true, is_scripted: false, .. } = self.causes else {
            return false;
        };
        self.hosts[host.0].policy == Policy::RestartOnError
    }

    /// Adds a failure to the crash loop of a host. Returns whether the loop is permanent.
    fn record_failure(&mut self, host: HostId) -> bool {
        let now = self.now;
        let series = match self.hosts[host.0].crash_loop {
            Some(CrashLoop { since, count, last, .. }) if now - last < RECOVERY => {
                CrashLoop { since, count: count + 1, last: now, interval: Some(now - last) }
            }
            _ => CrashLoop { since: now, count: 1, last: now, interval: None },
        };
        self.hosts[host.0].crash_loop = Some(series);
        self.causes.active_periods == 0 && series.count >= FAILURES_MIN && now - series.since >= RECOVERY
    }

    /// Judges a test that has returned or unwound.
    pub(crate) fn judge_test(&self, panic: Option<String>) {
        let panicked = panic.map(|text| format!("the test panicked{text}"));
        if let Some(reason) = self.causes.unrecovered.as_ref().or(panicked.as_ref()) {
            self.fail(reason);
        }
    }

    fn fail(&self, reason: &str) -> ! {
        timeline::write(&self.summary());
        // A check of the test fails because of such a host, and would hide it.
        report::end(self.causes.unrecovered.as_deref().unwrap_or(reason))
    }
}

/// Prints a warning after the test, also if it passes. Warnings with the same subject are counted together.
fn warn(subject: &str, text: &str) {
    let first_line = text.lines().next().unwrap_or_default();
    timeline::write(&format!("{WARNING}{subject}\t{first_line}\n"));
}
