//! Passes the seeds of the settings to the discovery of the library, and reports what that finds.

mod command;
pub(crate) mod lookup;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::json;
use swim_core::{Addr, SeedList};
use swim_driver::internal::{Discovery, LookupResult, Resolve, Round};

use self::command::SeedCommand;
use crate::adapter::is_own;
use crate::config::Settings;
use crate::endpoint::Endpoint;
use crate::json::{self, seconds};
use crate::problem::Problem;
use crate::reports::output::Output;
use crate::tasks::thread_error;
use crate::text::{self, Label, Line, printable, readable};
use crate::trouble::{TroubleKind, Troubles};

pub(crate) use command::CommandRuns;
pub(crate) use lookup::{Target, read_hosts_file};
pub(crate) use swim_driver::internal::{Backoff, LookupFailure};

/// Name of the setting. Messages have it in place of the command, which may contain secrets.
const COMMAND: &str = "discover_command";

/// Something that lists addresses.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Name(Target),
    Command(SeedCommand),
}

impl Resolve for Source {
    fn resolve(&self) -> LookupResult {
        match self {
            Self::Name(target) => target.resolve(),
            Self::Command(command) => command.addrs(),
        }
    }

    fn timeout(&self) -> Duration {
        match self {
            Self::Name(target) => target.timeout(),
            // The command is killed before, and reports that itself.
            Self::Command(_) => 2 * command::TIMEOUT,
        }
    }

    fn source(&self) -> &'static str {
        match self {
            Self::Name(target) => target.source(),
            Self::Command(_) => "it",
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name(target) => target.fmt(f),
            Self::Command(_) => f.write_str(COMMAND),
        }
    }
}

/// Returns the seeds of a node that listens on this port, apart from those of its command.
pub(crate) fn seeds(settings: &Settings, port: u16) -> Discovery<Target> {
    let named = |endpoint: &Endpoint| match endpoint {
        Endpoint::Host(host) if host.addr().is_none() => Some(Target::host(host.clone(), &settings.dns)),
        _ => None,
    };
    let services =
        settings.discover.iter().cloned().map(|name| Target { name, port, servers: settings.dns.clone() });
    Discovery {
        addrs: settings.peers.iter().filter_map(Endpoint::addr).collect(),
        names: settings.peers.iter().filter_map(named).chain(services).collect(),
        advertise: settings.advertise.as_ref().filter(|_| settings.selector().is_none()).and_then(named),
    }
}

/// Whether settings and DNS name any other member. A node is not ready before it has joined one of them.
#[derive(Clone)]
pub(crate) struct ExpectedPeers {
    exist: Arc<AtomicBool>,
    /// All others were gone when the last run ended, so this run does not wait for them.
    pub(crate) was_last_member: bool,
}

impl ExpectedPeers {
    /// Until the first lookup has finished, all targets may be other members.
    pub(crate) fn new(settings: &Settings, was_last_member: bool) -> Self {
        Self { exist: Arc::new(settings.has_seeds().into()), was_last_member }
    }

    pub(crate) fn exist(&self) -> bool {
        self.exist.load(Ordering::Relaxed)
    }
}

/// Joins peers with an address at once, and those with a name in the background. Replaces an earlier discovery.
pub(crate) fn discover(
    settings: &Settings,
    output: &Output,
    expected: &ExpectedPeers,
    troubles: &Troubles,
    runs: &CommandRuns,
) -> Result<(), Problem> {
    let handle = troubles.handle();
    let port = handle.local_addr().as_ip().map_or(0, |bound| bound.port());
    let Discovery { addrs, names, advertise } = seeds(settings, port);
    let command = settings
        .discover_command
        .as_ref()
        .map(|command| SeedCommand::new(command, port, handle.clone(), runs.clone()));
    let names = names.into_iter().map(Source::Name).chain(command.clone().map(Source::Command)).collect();
    let seeds = Discovery { addrs, names, advertise: advertise.map(Source::Name) };
    let expects_others = !seeds.names.is_empty() || seeds.addrs.iter().any(|addr| !is_own(handle, addr));
    expected.exist.store(expects_others, Ordering::Relaxed);
    if !seeds.addrs.is_empty() {
        // All nodes may share one list of peers, which then contains this node, too. If it is the only one, no join
        // follows.
        if !expects_others {
            let reason = explain_own_addrs(&seeds.addrs);
            let line = || Line::new(Label::warning("not joined"), "", &reason);
            output.queue(line, || json::object(json!({"event": "not_joined", "reason": reason})));
        }
        tracing::info!(addrs = ?seeds.addrs, "joining");
        let has_lookups = !seeds.names.is_empty() && handle.local_addr().as_ip().is_some();
        // The node recognises itself only by its advertised address, and not by an alias such as Debian's 127.0.1.1.
        let own = handle.with_node(|node| node.local().addr());
        let addrs: Vec<_> =
            seeds.addrs.iter().map(|addr| if is_own(handle, addr) { &own } else { addr }).cloned().collect();
        handle.with(|talk, now| {
            talk.join(now, &addrs);
            // That call has ended the wait for lookups, so the node must not run in between.
            if has_lookups {
                talk.describe_seeds(now, SeedList::Pending);
            }
        });
    }
    let (output, expected, troubles) = (output.clone(), expected.clone(), troubles.clone());
    let report = move |Round { mut failures, expects_others, is_alone, pause }| {
        expected.exist.store(expects_others, Ordering::Relaxed);
        if let Some(failure) = failures.first().filter(|_| is_alone && expects_others) {
            // Clients of the page read troubles, and what the command has printed is only for this host.
            let why =
                if failure.target == COMMAND { "it has found no member; see the log" } else { &failure.why };
            troubles.record(TroubleKind::Alone, &format!("{}: {why}", failure.target));
        }
        failures.retain(|failure| is_alone || failure.is_new);
        if let Some(command) = command.as_ref().filter(|_| !is_alone) {
            let own: Vec<_> = failures.extract_if(.., |failure| failure.target == COMMAND).collect();
            print_lookup_failures(&output, &own, command.pause().max(pause));
        }
        print_lookup_failures(&output, &failures, pause);
    };
    seeds.start(handle, report).map_err(|error| thread_error(&error))
}

/// Explains why a node cannot join through these addresses.
pub(crate) fn explain_own_addrs(addrs: &[Addr]) -> String {
    let addrs: Vec<_> = addrs.iter().map(ToString::to_string).collect();
    format!("{} is this node itself: use the address of another member", addrs.join(", "))
}

/// Prints one line for all failures, but in JSON an object for each.
pub(crate) fn print_lookup_failures(output: &Output, failures: &[LookupFailure], retry_in: Duration) {
    let line = |first: &LookupFailure| {
        let others = match failures.len() - 1 {
            0 => String::new(),
            others => format!(" (and {} more)", text::count(others, "name")),
        };
        let detail = format!("{}{others}; next attempt in {}", first.why, readable(retry_in));
        Line::new(Label::warning("not found"), printable(&first.target), detail)
    };
    let object = |LookupFailure { target, why, .. }: &LookupFailure| {
        json::object(json!({
            "event": "not_found",
            "name": target,
            "reason": why,
            "retry_in": seconds(retry_in),
        }))
    };
    output.queue_all(
        || failures.first().map(line).into_iter().collect(),
        || failures.iter().map(object).collect(),
    );
}
