//! `discover_command`: seeds from a program that prints addresses, such as the CLI of a cloud.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{self, AtomicBool};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use swim_core::State;
use swim_driver::internal::{LookupError, LookupResult};

use crate::adapter::Handle;
use crate::clock::Clock;
use crate::credentials::without_keys;
use crate::files::decode;
use crate::handlers::{CommandOutcome, CommandResult, run_for_output};
use crate::sync::Mutex;
use crate::text::{printable, readable};

/// Time after which the command is killed. The CLIs of clouds need some seconds to start and to get credentials.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);
/// Minimum time between two runs while the node has other members. The APIs of clouds limit the rate of
/// requests, and the runs only serve to merge clusters that have formed separately.
const SELDOM: Duration = Duration::from_secs(300);
/// Maximum size of the output: more than the addresses of the largest cluster.
const OUTPUT_MAX: usize = 1 << 20;
/// Maximum number of characters that an error quotes.
const QUOTED_MAX: usize = 200;

/// The runs of commands for seeds, which must not outlive the node. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct CommandRuns(Arc<RunsState>);

#[derive(Default)]
struct RunsState {
    has_ended: AtomicBool,
    /// Each run holds it for reading. After a reload, the earlier command may still run beside the new one.
    running: RwLock<()>,
}

impl CommandRuns {
    /// Kills the commands that run, and waits for their end. No further one starts.
    pub(crate) fn end(&self) {
        self.0.has_ended.store(true, atomic::Ordering::Relaxed);
        drop(self.0.running.write());
    }

    fn has_ended(&self) -> bool {
        self.0.has_ended.load(atomic::Ordering::Relaxed)
    }
}

/// A command for seeds. Clones share its last result.
#[derive(Clone)]
pub(crate) struct SeedCommand {
    command: String,
    /// Port of the addresses that have none.
    port: u16,
    handle: Handle,
    clock: Clock,
    runs: CommandRuns,
    last: Arc<Mutex<Option<LastRun>>>,
}

struct LastRun {
    /// Time from which the command runs again, even if the node has other members.
    expires: Duration,
    result: LookupResult,
}

impl LastRun {
    fn new(now: Duration, was_alone: bool, result: LookupResult) -> Self {
        let pause = match result {
            // A member may join this node before the command has ever listed the rest of the cluster.
            Err(_) if was_alone => Duration::ZERO,
            // The random part keeps hosts that have started together from asking together.
            Ok(_) | Err(_) => SELDOM.mul_f64(1.0 + fastrand::f64()),
        };
        Self { expires: now + pause, result }
    }
}

impl SeedCommand {
    pub(super) fn new(command: &str, port: u16, handle: Handle, runs: CommandRuns) -> Self {
        Self { command: command.into(), port, handle, clock: Clock::start(), runs, last: Arc::default() }
    }

    /// Runs the command if that is due, and returns its addresses.
    pub(super) fn addrs(&self) -> LookupResult {
        // Suspects do not count: if all addresses have changed, it takes half a minute until the last one is declared dead.
        let is_alone =
            self.handle.with_node(|node| node.members().skip(1).all(|it| it.state() != State::Alive));
        if let Some(last) = &*self.last.lock()
            && !is_alone
            && self.clock.now() < last.expires
        {
            return last.result.clone();
        }
        let result =
            run(&self.command, self.port, TIMEOUT, self.clock, &self.runs).map_err(LookupError::NoAnswer);
        *self.last.lock() = Some(LastRun::new(self.clock.now(), is_alone, result.clone()));
        result
    }

    /// Returns the time for which the command does not run while the node has other members.
    pub(super) fn pause(&self) -> Duration {
        let expires = self.last.lock().as_ref().map_or(Duration::ZERO, |last| last.expires);
        Duration::from_secs(expires.saturating_sub(self.clock.now()).as_secs())
    }
}

impl PartialEq for SeedCommand {
    fn eq(&self, other: &Self) -> bool {
        self.command == other.command
    }
}

impl Eq for SeedCommand {}

impl PartialOrd for SeedCommand {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for SeedCommand {
    fn cmp(&self, other: &Self) -> Ordering {
        self.command.cmp(&other.command)
    }
}

/// Returns the addresses that a command prints, or one line with the cause.
fn run(
    command: &str,
    port: u16,
    timeout: Duration,
    clock: Clock,
    runs: &CommandRuns,
) -> Result<Vec<SocketAddr>, String> {
    const NOT_TEXT: &str =
        "its output is not text in UTF-8; let it print only IP addresses of hosts, or IP:PORT";
    const ENDING: &str = "the node is leaving";
    let _running = runs.0.running.read();
    if runs.has_ended() {
        return Err(ENDING.into());
    }
    let (CommandResult { outcome, output, is_truncated }, error) =
        run_for_output(command, timeout, OUTPUT_MAX, clock, || runs.has_ended())
            .map_err(|error| format!("it cannot be run: {error}"))?;
    let error = if error.is_empty() { error } else { format!(": {}", quote(&error)) };
    match outcome {
        _ if is_truncated => {
            Err(format!("it prints more than {} MiB; let it print only addresses", OUTPUT_MAX >> 20))
        }
        CommandOutcome::TimedOut if runs.has_ended() => Err(ENDING.into()),
        CommandOutcome::TimedOut => Err(format!("it was killed after {}{error}", readable(timeout))),
        // What it has printed until then may be only a part of the members.
        CommandOutcome::Exited(status) if !status.success() => Err(format!("it failed with {status}{error}")),
        CommandOutcome::Exited(_) => match parse(&decode(&output).ok_or(NOT_TEXT)?, port)? {
            // The status of a pipeline is that of its last command, so this may be the only sign of an error.
            addrs if addrs.is_empty() => Err(format!("it printed no address{error}")),
            addrs => Ok(addrs),
        },
    }
}

/// Parses IP addresses, each with an optional port. Any other word refuses the whole output: the addresses in an error message
/// are not those of members.
fn parse(output: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    let mut addrs = BTreeSet::new();
    // gcloud separates the addresses of one host with semicolons.
    for word in output.split(|c: char| c.is_whitespace() || [',', ';'].contains(&c)) {
        let word = word.trim_matches(['"', '\'']);
        // The AWS CLI and jq print these for a host without an address.
        if ["", "None", "null"].contains(&word) {
            continue;
        }
        let bare = word.strip_prefix('[').and_then(|word| word.strip_suffix(']')).unwrap_or(word);
        let addr = word.parse().or_else(|_| bare.parse().map(|ip: IpAddr| SocketAddr::new(ip, port)));
        match addr {
            Ok(addr) if addr.port() != 0 && !addr.ip().is_unspecified() && !addr.ip().is_multicast() => {
                addrs.insert(addr);
            }
            _ => {
                let word = quote(&printable(word));
                return Err(format!(
                    "it printed '{word}'; let it print only IP addresses of hosts, or IP:PORT"
                ));
            }
        }
    }
    Ok(addrs.into_iter().collect())
}

fn quote(text: &str) -> String {
    let text = without_keys(text);
    match text.char_indices().nth(QUOTED_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn any_separators_give_the_same_addresses(
            hosts in prop::collection::vec((1..=254_u8, 0..4_u8, "[ \t,]{1,3}|\r?\n|, \r\n| None\t"), 0..20),
        ) {
            let (mut text, mut expected) = (String::new(), BTreeSet::new());
            for (host, form, separator) in hosts {
                let (written, meant) = match form {
                    0 => (format!("10.0.0.{host}"), format!("10.0.0.{host}:7946")),
                    1 => (format!("\"10.0.0.{host}:70\""), format!("10.0.0.{host}:70")),
                    2 => (format!("fd00::{host}"), format!("[fd00::{host}]:7946")),
                    _ => (format!("[fd00::{host}]:70"), format!("[fd00::{host}]:70")),
                };
                text += &(written + &separator);
                expected.insert(meant.parse::<SocketAddr>().expect("an address"));
            }
            prop_assert_eq!(parse(&text, 7946), Ok(expected.into_iter().collect()));
        }

        #[test]
        fn any_output_is_read_or_refused_in_one_short_line(text in "(?s).{0,2000}") {
            if let Err(why) = parse(&text, 7946) {
                prop_assert!(!why.contains(char::is_control) && why.chars().count() < 300, "{}", why);
            }
        }
    }

    #[test]
    fn a_failed_command_is_repeated_soon_only_if_the_node_was_alone() {
        let pause = |was_alone| LastRun::new(Duration::ZERO, was_alone, Err(LookupError::NoAddress)).expires;
        assert!((SELDOM..=2 * SELDOM).contains(&pause(false)));
        assert_eq!(pause(true), Duration::ZERO);
    }

    #[cfg(unix)]
    #[test]
    fn a_command_that_gives_no_addresses_has_its_cause_in_one_line() {
        let long = Duration::from_secs(120);
        for (command, timeout, why) in [
            ("echo 10.0.0.1; sleep 600", Duration::from_millis(100), "it was killed after "),
            (
                "echo 10.0.0.1; echo no credentials >&2; exit 3",
                long,
                "it failed with exit status: 3: no credentials",
            ),
            ("no-such-cli list", long, "not found"),
            ("true", long, "it printed no address"),
            ("echo denied >&2 | cat", long, "it printed no address: denied"),
            ("echo cannot reach 10.0.0.1", long, "it printed 'cannot'; "),
            ("echo 10.0.0.1:0", long, "it printed '10.0.0.1:0'; "),
            (r"printf '\377'", long, "its output is not text in UTF-8; "),
            ("yes 10.0.0.1", long, "it prints more than 1 MiB; "),
        ] {
            let found =
                run(command, 7946, timeout, Clock::start(), &CommandRuns::default()).expect_err(command);
            assert!(found.contains(why) && !found.contains('\n'), "{command}: {found}");
        }
        // PowerShell begins with a byte order mark.
        let noisy = "echo 'WARNING: update 10.0.0.9' >&2; echo '\u{feff}10.0.0.1'";
        assert_eq!(
            run(noisy, 7946, long, Clock::start(), &CommandRuns::default()),
            Ok(vec![([10, 0, 0, 1], 7946).into()])
        );
    }
}
