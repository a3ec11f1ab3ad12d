//! Decides what a panic or the end of a program means for the test. No other module does.
//!
//! | | `Sim::host` | `restart_on_error` | `Sim::service` |
//! |---|---|---|---|
//! | success, or a signal that asks it to end | ends | ends | ends |
//! | an error | fails the test | restarts | restarts |
//! | a panic, an abort | fails the test | fails the test | warning; restarts if it has ended |
//! | the same after `Sim::allow_panics` | fails the test if it has ended | restarts if it has ended | as above |
//! | errors at each start, long after the faults | | fails the test | warning |

use crate::host::HostId;
use crate::kernel::{Kernel, SECOND};
use crate::panic::{Panic, SITE, WARNING};
use crate::thread::{Turn, Wait};
use crate::{report, timeline};

/// Duration of a crash loop after which it is overdue. It also ends a series of failures if none occurs for so long.
const RECOVERY: u64 = 60 * SECOND;
/// Duration of a crash loop that fails the test. A period of faults returns when the loop is overdue, so the test has the rest of
/// this time to add a host that the failing one needs.
const RECOVERY_MAX: u64 = 2 * RECOVERY;
/// Fewer failures may be late effects of the faults: timeouts, and the restarts of peers that these cause.
const FAILURES_MIN: u32 = 5;
/// Longest uptime before a failure with which a period of faults waits for a host. It bounds the delay for correct programs.
const AWAITED_UPTIME: u64 = 10 * SECOND;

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
    is_scripted: bool,
}

/// A series of failures of one host, each less than [`RECOVERY`] after the previous one.
#[derive(Clone, Copy)]
pub(crate) struct CrashLoop {
    /// Time of the first failure, or the end of the faults if that is later.
    since: u64,
    /// Number of failures since then.
    count: u32,
    last: u64,
    /// Time from the start of the process to the last failure.
    uptime: u64,
}

impl CrashLoop {
    fn is_overdue(&self) -> bool {
        self.has_lasted(RECOVERY)
    }

    fn has_lasted(&self, duration: u64) -> bool {
        self.count >= FAILURES_MIN && self.last >= self.since + duration
    }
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
                self.fail_test(&text);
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
        let is_allowed_abort = self.allows_panics && matches!(end, End::Signal(libc::SIGABRT));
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
            // The abort may be a failed `assert` of C, so it stays visible.
            (Policy::RestartOnError, true) if is_allowed_abort => warn(&format!("host {name} aborted"), ""),
            (Policy::Once, _) | (Policy::RestartOnError, true) => {
                self.fail(&format!("{what} on host {name}{text}"))
            }
            (Policy::Service, true) => warn(&format!("service {name} crashed"), &format!(": {what}")),
            (Policy::RestartOnError | Policy::Service, false) => {}
        }
        let series = self.record_failure(host);
        if series.has_lasted(RECOVERY_MAX) && self.must_recover(host) {
            let seconds = RECOVERY_MAX / SECOND;
            self.fail(&format!(
                "host {name} still fails at each start {seconds} s after the faults: {what}{text}; its output has the cause"
            ));
        }
        if series.is_overdue() && self.causes.active_periods == 0 && !self.must_recover(host) {
            warn_of_loop(&name, &format!(": {what}"));
        }
        crate::sim::restart(self, host, &format!("{what}{text}"));
    }

    /// Prepares for a fault that the test causes itself.
    pub(crate) fn begin_scripted_fault(&mut self) {
        self.warn_of_overdue_hosts();
        self.causes.is_scripted = true;
    }

    pub(crate) fn begin_faults(&mut self) {
        self.warn_of_overdue_hosts();
        self.causes.active_periods += 1;
    }

    /// A further fault suspends the verdict on these hosts, and may hide their loops.
    fn warn_of_overdue_hosts(&self) {
        for name in self.overdue_hosts() {
            warn_of_loop(name, "");
        }
    }

    /// Returns the names of the hosts that should have recovered, and are still failing.
    fn overdue_hosts(&self) -> impl Iterator<Item = &str> {
        let hosts = (0..self.hosts.len()).map(HostId);
        hosts
            .filter(|&host| self.recovery_time(host, CrashLoop::is_overdue).is_some())
            .map(|host| self.hosts[host.0].name.as_str())
    }

    /// Returns the time at which a host has left its crash loop, unless it fails again. None unless it is in a loop that
    /// `is_awaited`, and must recover.
    fn recovery_time(&self, host: HostId, is_awaited: fn(&CrashLoop) -> bool) -> Option<u64> {
        let series = self.hosts[host.0].crash_loop.filter(is_awaited)?;
        // The next failure is late by then. Not from the last one: a fault may have kept the host down since.
        let time = self.hosts[host.0].started + series.uptime + 2 * SECOND;
        (time > self.now && self.must_recover(host)).then_some(time)
    }

    /// Returns whether nothing but a bug explains a crash loop of this host.
    fn must_recover(&self, host: HostId) -> bool {
        // Before the first faults, the test may still be starting the hosts that this one needs.
        let Causes { active_periods: 0, has_period_ended: true, is_scripted: false } = self.causes else {
            return false;
        };
        self.hosts[host.0].policy == Policy::RestartOnError
    }

    /// Adds a failure to the crash loop of a host, and returns that loop.
    fn record_failure(&mut self, host: HostId) -> CrashLoop {
        let now = self.now;
        let uptime = now.saturating_sub(self.hosts[host.0].started);
        let series = match self.hosts[host.0].crash_loop {
            Some(CrashLoop { since, count, last, .. }) if now - last < RECOVERY => {
                CrashLoop { since, count: count + 1, last: now, uptime }
            }
            _ => CrashLoop { since: now, count: 1, last: now, uptime },
        };
        self.hosts[host.0].crash_loop = Some(series);
        series
    }

    /// Reports a panic of the test with the overdue hosts, which are its likely cause.
    fn fail_test(&self, text: &str) -> ! {
        let mut reason = format!("the test panicked{text}");
        for name in self.overdue_hosts() {
            reason += &format!("\nhost {name} still fails at each start; its output has the cause");
        }
        self.fail(&reason)
    }

    fn fail(&self, reason: &str) -> ! {
        timeline::write(&self.summary());
        report::end(reason)
    }
}

impl Turn {
    /// Ends a period of faults, and waits until each host in a fast crash loop has recovered or is overdue. Otherwise a test that
    /// ends here would pass with a host that never starts again.
    pub(crate) fn end_faults(&mut self) {
        self.causes.active_periods -= 1;
        self.causes.has_period_ended = true;
        let now = self.now;
        for series in self.hosts.iter_mut().filter_map(|host| host.crash_loop.as_mut()) {
            series.since = now;
            series.count = 0;
        }
        self.await_recovery(|series| series.uptime <= AWAITED_UPTIME && !series.is_overdue());
    }

    /// Judges a test that has returned or unwound. An overdue host then recovers, or fails the test.
    pub(crate) fn judge_test(&mut self, panic: Option<String>) {
        if let Some(text) = panic {
            self.fail_test(&text);
        }
        self.await_recovery(CrashLoop::is_overdue);
    }

    /// Waits while a host that must recover is in such a crash loop.
    fn await_recovery(&mut self, is_awaited: fn(&CrashLoop) -> bool) {
        loop {
            let times = (0..self.hosts.len()).filter_map(|host| self.recovery_time(HostId(host), is_awaited));
            let Some(latest) = times.max() else { return };
            self.wait(Wait::Time, Some(latest));
        }
    }
}

fn warn_of_loop(name: &str, text: &str) {
    warn(&format!("host {name} fails at each start"), text);
}

/// Prints a warning after the test, also if it passes. Warnings with the same subject are counted together.
fn warn(subject: &str, text: &str) {
    let first_line = text.lines().next().unwrap_or_default();
    timeline::write(&format!("{WARNING}{subject}\t{first_line}\n"));
}
