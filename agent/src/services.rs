//! Checks the services of this host and publishes their health in registers.
//!
//! Each service has a thread. Programs may write registers of services, too: only those of the services in the settings
//! are overwritten.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use httparse::{EMPTY_HEADER, Status};
use smol::future::{FutureExt, block_on};
use smol::io::{AsyncReadExt, AsyncWriteExt};
use smol::net::TcpStream;
use swim_core::RegisterError;

use crate::adapter::Handle;
use crate::clock::Clock;
use crate::config::{Check, LocalService};
use crate::endpoint::Host;
use crate::handlers::{CommandOutcome, CommandResult, run_check};
use crate::problem::{Problem, warn};
use crate::registers::{self, ServiceStatus};
use crate::sync::Mutex;
use crate::tags::OwnTags;
use crate::tasks::{self, StopSignal, Worker, within};

/// The services of this host. Clones share their state.
#[derive(Clone)]
pub(crate) struct Services(Arc<ServiceState>);

struct ServiceState {
    publisher: Publisher,
    /// `None` once the node leaves.
    running: Mutex<Option<Vec<CheckedService>>>,
}

struct CheckedService {
    service: LocalService,
    interval: Duration,
    worker: Worker,
}

/// Checks a service in its thread, and writes its register.
#[derive(Clone)]
struct Publisher {
    handle: Handle,
    tags: OwnTags,
    clock: Clock,
    /// Whether the lack of room for registers has been reported.
    is_full: Arc<AtomicBool>,
}

impl Services {
    pub(crate) fn new(handle: Handle, tags: OwnTags, clock: Clock) -> Self {
        let publisher = Publisher { handle, tags, clock, is_full: Arc::default() };
        Self(Arc::new(ServiceState { publisher, running: Mutex::new(Some(Vec::new())) }))
    }

    /// Replaces the services to check, after [`OwnTags`] has got the same settings.
    pub(crate) fn set(&self, services: &[LocalService], interval: Duration) -> Result<(), Problem> {
        let mut running = self.0.running.lock();
        let Some(running) = &mut *running else { return Ok(()) };
        let is_same = |old: &CheckedService| old.interval == interval && services.contains(&old.service);
        let (same, outdated): (Vec<_>, Vec<_>) = std::mem::take(running).into_iter().partition(is_same);
        *running = same;
        stop(outdated);
        for service in services {
            if !running.iter().any(|known| known.service == *service) {
                let (publisher, wanted) = (self.0.publisher.clone(), service.clone());
                let check = move |stop: StopSignal| publisher.check_until(&wanted, interval, &stop);
                let worker = Worker::start("swim-service", check)?;
                running.push(CheckedService { service: service.clone(), interval, worker });
            }
        }
        Ok(())
    }

    /// Stops all checks and removes the registers, because the node leaves.
    pub(crate) fn end(&self) {
        let mut running = self.0.running.lock();
        for key in stop(running.take().unwrap_or_default()) {
            // Fails only if the node is leaving already.
            let _removed = self.0.publisher.handle.with(|node, now| node.remove(now, &key));
        }
    }
}

/// Stops the checks of these services in parallel, and returns the keys of their tags.
fn stop(mut services: Vec<CheckedService>) -> Vec<String> {
    services.iter_mut().for_each(|running| running.worker.stop());
    services.into_iter().map(|running| running.service.tag()).collect()
}

impl Publisher {
    fn check_until(&self, service: &LocalService, interval: Duration, stop: &StopSignal) {
        // After a reload, the service may be published already.
        let key = service.tag();
        let published =
            self.handle.with_node(|node| node.local().register(&key).and_then(ServiceStatus::parse));
        let healthy = ServiceStatus { port: service.port, failing: None };
        let mut health = Health::new(published == Some(healthy));
        let mut has_failed = false;
        loop {
            let next = self.clock.now() + interval;
            let Some((result, wrote)) = check_once(&service.check, self.clock, stop) else { return };
            // Once for each series of failures, because the output may differ each time.
            if let Err(cause) = &result
                && !has_failed
                && !wrote.is_empty()
            {
                tracing::warn!(
                    wrote = wrote.as_str(),
                    "the check of the service {} failed with {cause}",
                    service.name
                );
            }
            has_failed = result.is_err();
            health.record(result);
            let now = ServiceStatus { port: service.port, failing: health.failing().map(Into::into) };
            self.publish(&key, &now);
            if stop.wait_timeout(next.saturating_sub(self.clock.now())) {
                return;
            }
        }
    }

    fn publish(&self, key: &str, status: &ServiceStatus) {
        let written = self.tags.set_result(&self.handle, key, &status.to_string());
        // Other errors mean that the node is leaving.
        if written == Err(RegisterError::Full) && !self.is_full.swap(true, Ordering::Relaxed) {
            let why = registers::describe(&RegisterError::Full);
            warn(&format!(
                "cannot publish {key}: {why}. Make room with `swim unset`; the next check tries again"
            ));
        }
    }
}

/// Number of consecutive failures after which a service is unhealthy.
const FAILURES: u32 = 3;
/// Number of consecutive successes after which an unhealthy service is healthy again.
const SUCCESSES: u32 = 2;

const TIMEOUT: Duration = Duration::from_secs(5);
const TIMED_OUT: &str = "no response within 5 s";
const NOT_HTTP: &str = "the response is not HTTP";
/// Maximum size of a response. Only the first line is needed.
const RESPONSE_MAX: usize = 64 << 10;
/// Maximum number of headers of an informational response.
const HEADERS_MAX: usize = 64;
/// Timeout for reading the rest of a response after the status.
const REST_TIMEOUT: Duration = Duration::from_secs(1);

/// Health of a service, from the results of its checks.
#[derive(Clone, Debug)]
struct Health {
    state: HealthState,
    /// Published cause of the failure.
    cause: String,
    /// Cause of the last failure.
    last_cause: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HealthState {
    /// No check has succeeded yet.
    New,
    Healthy {
        /// Since the last success.
        failures: u32,
    },
    Unhealthy {
        /// Since the last failure.
        successes: u32,
    },
}

impl HealthState {
    const fn after(self, succeeded: bool) -> Self {
        match (self, succeeded) {
            (Self::New | Self::Healthy { .. }, true) => Self::Healthy { failures: 0 },
            (Self::New, false) => Self::New,
            (Self::Healthy { failures }, false) if failures + 1 < FAILURES => {
                Self::Healthy { failures: failures + 1 }
            }
            (Self::Healthy { .. } | Self::Unhealthy { .. }, false) => Self::Unhealthy { successes: 0 },
            (Self::Unhealthy { successes }, true) if successes + 1 < SUCCESSES => {
                Self::Unhealthy { successes: successes + 1 }
            }
            (Self::Unhealthy { .. }, true) => Self::Healthy { failures: 0 },
        }
    }
}

impl Health {
    /// `is_healthy` is whether the service is already published as healthy.
    fn new(is_healthy: bool) -> Self {
        let state = if is_healthy { HealthState::Healthy { failures: 0 } } else { HealthState::New };
        Self { state, cause: String::new(), last_cause: None }
    }

    fn record(&mut self, result: Result<(), String>) {
        let was_healthy = matches!(self.state, HealthState::Healthy { .. });
        self.state = self.state.after(result.is_ok());
        if let Err(cause) = result {
            // A cause that is different each time, such as one with the time of day, would cause an update each time.
            if was_healthy || self.last_cause.as_ref().is_none_or(|last| *last == cause) {
                self.cause.clone_from(&cause);
            }
            self.last_cause = Some(cause);
        }
    }

    /// Returns the cause while the service is unhealthy.
    fn failing(&self) -> Option<&str> {
        (!matches!(self.state, HealthState::Healthy { .. })).then_some(&self.cause)
    }
}

/// Runs a check. Returns its result, which all members read, and the last line of a command, which may contain secrets.
/// Returns `None` if the worker is stopped first.
fn check_once(check: &Check, clock: Clock, stop: &StopSignal) -> Option<(Result<(), String>, String)> {
    let mut wrote = String::new();
    let result = match check {
        Check::Command(command) => match run_check(command, TIMEOUT, clock, || stop.is_set()) {
            Ok(result) => {
                wrote = result.last_line();
                command_result(&result)
            }
            Err(error) => Err(describe(&error)),
        },
        Check::Tcp(host) => with_timeout(async { connect(host).await.map(drop) }, stop)?,
        Check::Http { host, target } => with_timeout(get(host, target), stop)?,
    };
    (!stop.is_set()).then_some((result, wrote))
}

fn with_timeout(
    response: impl Future<Output = Result<(), String>>,
    stop: &StopSignal,
) -> Option<Result<(), String>> {
    let response =
        async { Some(within(Some(TIMEOUT), response).await.unwrap_or_else(|| Err(TIMED_OUT.into()))) };
    let ended = async {
        stop.wait().await;
        None
    };
    block_on(response.or(ended))
}

fn command_result(result: &CommandResult) -> Result<(), String> {
    match result.outcome {
        CommandOutcome::Exited(status) if status.success() => Ok(()),
        CommandOutcome::Exited(status) => Err(status.to_string()),
        CommandOutcome::TimedOut => Err(TIMED_OUT.into()),
    }
}

async fn connect(host: &Host) -> Result<TcpStream, String> {
    TcpStream::connect((host.name.as_str(), host.port)).await.map_err(|error| describe(&error))
}

async fn get(host: &Host, target: &str) -> Result<(), String> {
    let mut stream = connect(host).await?;
    let request = format!(
        "GET {target} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: swim/{}\r\nAccept: */*\r\nConnection: close\r\n\r\n",
        env!("CARGO_PKG_VERSION")
    );
    stream.write_all(request.as_bytes()).await.map_err(|error| describe(&error))?;
    let mut response = Vec::new();
    let status = loop {
        let is_open = read(&mut stream, &mut response).await.map_err(|error| describe(&error))?;
        match parse_status(&response)? {
            Some(status) => break status,
            None if is_open => {}
            None => return Err(NOT_HTTP.into()),
        }
    };
    // Many servers log an error if the client closes the connection before the end of the response.
    let rest = async move { while read(&mut stream, &mut response).await.is_ok_and(|is_open| is_open) {} };
    tasks::spawn(within(Some(REST_TIMEOUT), rest)).detach();
    match status {
        200..=299 => Ok(()),
        300..=399 => Err(format!("status {status}, a redirect")),
        _ => Err(format!("status {status}")),
    }
}

/// Reads more of a response. Returns false at its end, and once it is too large.
async fn read(stream: &mut TcpStream, response: &mut Vec<u8>) -> io::Result<bool> {
    let mut buf = [0; 4_096];
    let len = stream.read(&mut buf).await?;
    response.extend_from_slice(&buf[..len]);
    Ok(len > 0 && response.len() < RESPONSE_MAX)
}

/// Returns the status, or `None` while the first line is incomplete. Skips informational responses.
pub(crate) fn parse_status(text: &[u8]) -> Result<Option<u16>, String> {
    let mut headers = [EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let parsed = response.parse(text);
    if response.code.is_some_and(|status| (100..200).contains(&status)) {
        return match parsed {
            Ok(Status::Complete(len)) => parse_status(&text[len..]),
            Ok(Status::Partial) => Ok(None),
            Err(_) => Err(NOT_HTTP.into()),
        };
    }
    match (parsed, response.code) {
        (_, Some(status)) => Ok(Some(status)),
        (Ok(Status::Partial), None) => Ok(None),
        _ => Err(NOT_HTTP.into()),
    }
}

/// Returns the text of an error without its number, `(os error 111)`.
fn describe(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);

    /// Returns when a service becomes healthy or unhealthy, in seconds. Each letter is a check; `+` succeeds.
    fn changes(checks: &str) -> Vec<(u64, bool)> {
        let (mut health, mut is_healthy, mut time) = (Health::new(false), false, Duration::ZERO);
        let mut changes = Vec::new();
        for check in checks.chars() {
            health.record(if check == '+' { Ok(()) } else { Err("status 503".into()) });
            if health.failing().is_none() != is_healthy {
                is_healthy = !is_healthy;
                changes.push((time.as_secs(), is_healthy));
            }
            time += INTERVAL;
        }
        changes
    }

    #[test]
    fn a_new_service_is_healthy_after_the_first_success() {
        assert_eq!(changes("---"), []);
        assert_eq!(changes("+"), [(0, true)]);
        assert_eq!(changes("--+"), [(20, true)]);
    }

    #[test]
    fn a_service_is_unhealthy_after_three_failures_and_healthy_after_two_successes() {
        assert_eq!(changes("+---++"), [(0, true), (30, false), (50, true)]);
    }

    #[test]
    fn a_service_that_flaps_does_not_change_its_state() {
        assert_eq!(changes("+--+--+-+--+"), [(0, true)]);
        assert_eq!(changes("+---+-+-+--+-"), [(0, true), (30, false)]);
    }

    #[test]
    fn a_published_service_stays_healthy_after_the_first_failure() {
        let mut health = Health::new(true);
        health.record(Err("status 503".into()));
        assert_eq!(health.failing(), None);
    }

    #[test]
    fn a_new_cause_is_published_when_it_occurs_twice() {
        let mut health = Health::new(false);
        let causes = ["refused", "at 10:00", "at 10:01", "status 503", "status 503"];
        let published = causes.map(|cause| {
            health.record(Err(cause.into()));
            health.failing().map(str::to_owned).expect("it fails")
        });
        assert_eq!(published, ["refused", "refused", "refused", "refused", "status 503"]);
    }

    #[test]
    fn the_status_is_that_of_the_final_response() {
        let not_http = Err(NOT_HTTP.into());
        for (response, status) in [
            (&b""[..], Ok(None)),
            (b"HTTP/1.1 20", Ok(None)),
            (b"HTTP/1.0 200 OK\r\n", Ok(Some(200))),
            (b"HTTP/1.1 503 Service Unavailable\r\nA: b\r\n\r\n", Ok(Some(503))),
            (b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n", Ok(None)),
            (b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\n", Ok(Some(200))),
            (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 503 No\r\n", Ok(Some(503))),
            (b"SSH-2.0-OpenSSH\r\n", not_http.clone()),
            (b"\x15\x03\x01\x00\x02\x02\x16", not_http),
        ] {
            assert_eq!(parse_status(response), status, "{}", response.escape_ascii());
        }
    }
}
