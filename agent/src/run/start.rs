//! Prepares a node: validates its settings, restores its state and binds its sockets. Waits for its addresses, because
//! a host may start its nodes before its network.

use std::error::Error;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use adapter_std::{BindError, Sockets, epoch_now};
use dns_lookup::get_hostname;
use rustix::io::Errno;
use serde_json::json;
use smol::net::TcpListener;
use swim_core::{Addr, Ban, BanOutcome, ClusterId, Instant, Keyring, Local, Name, Origin, Record, Snapshot};
use swim_talk::{Talk, TalkConfigError};
use swim_trace::{InitialState, RecordError, Recording, record};

use crate::adapter::{Handle, detect_address};
use crate::config::{Settings, check, identify, keyring, missing, unreachable};
use crate::credentials::random;
use crate::discovery::{
    Backoff, LookupError, LookupFailure, Lookups, Target, Targets, print_lookup_failures,
};
use crate::dns;
use crate::endpoint::{Endpoint, Host, is_unix, listen};
use crate::files::{make_folder, record_error, unquoted};
use crate::json::{self, seconds};
use crate::mismatch::written_as;
use crate::overrides::{Overrides, TagOverrides};
use crate::ports::Port;
use crate::problem::{Problem, warn};
use crate::registers;
use crate::reports::messages::DISABLED;
use crate::reports::output::Output;
use crate::run::state_file::{StateFile, copy_snapshot, has_other_members};
use crate::signals::Signals;
use crate::system;
use crate::text::{Label, Line, readable, show};

pub(crate) enum StartError {
    Problem(Problem),
    /// A SIGHUP arrived while the node waited for an address. The new settings may have another one.
    ReloadRequested,
}

impl From<Problem> for StartError {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

/// A node whose sockets are bound, and which has not sent anything.
pub(crate) struct PreparedNode {
    pub(crate) node: Talk,
    pub(crate) sockets: Sockets,
    pub(crate) http: Option<Port<Vec<TcpListener>>>,
    pub(crate) dns: Option<Port<dns::DnsSockets>>,
    pub(crate) state: Option<StateFile>,
    pub(crate) overrides: Overrides,
    pub(crate) recording: Recording,
}

impl PreparedNode {
    /// Waits while DNS does not respond or an address is not available yet.
    pub(crate) fn new(settings: &Settings, output: &Output, signals: &Signals) -> Result<Self, StartError> {
        let (name, endpoint, keyring) = validate(settings)?;
        let resolver = AddressResolver { settings, output, signals };
        let sockets = resolver.bind(endpoint)?;
        let addr = resolver.advertised(sockets.local_addr())?;
        let cluster = ClusterId::from_name(&settings.cluster);
        let local = Local { cluster, name, addr, epoch: epoch_now() };
        let (config, now) = (settings.protocol.clone(), Instant::ZERO);
        let state = settings.state.as_ref().map(|file| StateFile::open(file, &local.name)).transpose()?;
        let overrides = Overrides::open(settings.state.as_deref())?;
        let keyring = overrides.keys.apply(keyring);
        let initial = InitialState { config, local, keyring, seed: *random()?, now, snapshot: None };
        let (node, recording) = create_node(settings, initial, state.as_ref(), &overrides.tags, output)?;
        let http = settings.http.clone().map(|host| Port::open("http", host, listen));
        let dns = settings.serve_dns.clone().map(|host| Port::open("serve_dns", host, dns::listen));
        let (http, dns) = (http.transpose()?, dns.transpose()?);
        Ok(Self { node, sockets, http, dns, state, overrides, recording })
    }
}

/// Checks the settings, and returns those that every node needs.
pub(crate) fn validate(settings: &Settings) -> Result<(Name, &Endpoint, Keyring), Problem> {
    let (name, endpoint) = name_and_bind(settings)?;
    let mut keyring = keyring(settings, Instant::ZERO)?;
    identify(settings, &mut keyring)?;
    check(settings)?;
    Ok((name.clone(), endpoint, keyring))
}

pub(crate) fn name_and_bind(settings: &Settings) -> Result<(&Name, &Endpoint), Problem> {
    let name = settings.name.as_ref().ok_or_else(|| missing("name"))?;
    let endpoint = settings.bind.as_ref().ok_or_else(|| missing("bind"))?;
    Ok((name, endpoint))
}

pub(crate) fn targets(settings: &Settings) -> Targets {
    Targets { peers: settings.peers.clone(), services: settings.discover.clone(), dns: settings.dns.clone() }
}

fn create_node(
    settings: &Settings,
    mut initial: InitialState,
    state: Option<&StateFile>,
    tags: &TagOverrides,
    output: &Output,
) -> Result<(Talk, Recording), Problem> {
    if let Some(state) = state {
        initial.snapshot = state.restore(|snapshot| {
            let snapshot = match rename_snapshot(&snapshot, &initial.local, &settings.cluster) {
                Some(renamed) => renamed,
                None => snapshot,
            };
            let attempt = InitialState { snapshot: Some(snapshot.clone()), ..initial.clone() };
            attempt.node().map(|_| snapshot).map_err(|error| {
                let error = error.to_string();
                error.strip_suffix("; start empty").unwrap_or(&error).to_owned()
            })
        })?;
    }
    let node = initial.node().map_err(|error| Problem::usage(error.to_string()))?;
    // Before the recording starts: if this fails, the trace of a run that crashed must not be overwritten.
    if let Some(state) = state {
        state.write_initial(&node.snapshot())?;
    }
    if initial.snapshot.as_ref().is_some_and(|snapshot| !has_other_members(snapshot))
        && settings.peers.is_empty()
        && settings.discover.is_empty()
    {
        let reason = "the saved state contains no other member, and no peers are configured: this node waits until \
                      another node joins it; use --join HOST:PORT to join a cluster";
        let line = || Line::new(Label::warning("alone"), "", reason);
        output.queue(line, || json::object(json!({"event": "alone", "reason": reason})));
    }
    let (node, recording) = match &settings.record {
        Some(file) => make_folder(file)
            .map_err(RecordError::File)
            .and_then(|()| record(file, u64::from(settings.record_limit) << 20, &initial))
            .map_err(|error| record_error(file, &error))?,
        None => (node, Recording::default()),
    };
    let (mut talk, now) = (Talk::without_messages(node), Instant::ZERO);
    let configured = settings.all_registers();
    if let Err(error) = registers::apply(&mut talk, now, &tags.apply(configured.clone())) {
        registers::apply(&mut talk, now, &configured).map_err(Problem::usage)?;
        warn(&format!("tags that commands have set were not restored: {error}"));
    }
    // The registers of the user may leave no room for the one that messages need.
    if let Err(error) = registers::with_room(&mut talk, now, |talk| talk.enable_messages(now)) {
        let error = TalkConfigError::Register(error);
        warn(&format!("{}. This {DISABLED}", registers::describe(&error)));
    }
    Ok((talk, recording))
}

/// Migrates a snapshot of release 0.1.0, which kept the quotes that `docker run --env-file` passes on as a part of each
/// name. Returns `None` unless the names of the member and the cluster differ from the current ones only in that way.
fn rename_snapshot(snapshot: &[u8], local: &Local, cluster: &str) -> Option<Vec<u8>> {
    let (snapshot, name) = (Snapshot::open(snapshot).ok()?, local.name.as_str());
    let old = snapshot.origin;
    let is_same_cluster = old.cluster == local.cluster || written_as(cluster, old.cluster).is_some();
    let is_same_member = unquoted(old.name) == unquoted(name);
    if !is_same_cluster || !is_same_member || (old.cluster, old.name) == (local.cluster, name) {
        return None;
    }
    copy_snapshot(&snapshot, &Origin { cluster: local.cluster, name, ..old }, |record| match record {
        Record::Seed(_) => true,
        Record::Claim(claim) => claim.name != old.name,
        // The settings have the registers of this node.
        Record::Register(_) => false,
    })
}

/// Applies configured bans, which the node then gossips. Without a state file they would be lost at a restart.
pub(super) fn apply_bans(handle: &Handle, bans: &[Ban]) {
    for ban in bans {
        if let BanOutcome::Untrusted = handle.ban(ban) {
            let member = show(ban.name());
            warn(&format!(
                "the ban of {member} was ignored: this node has no identity that the same operator has signed"
            ));
        }
    }
}

struct AddressResolver<'a> {
    settings: &'a Settings,
    output: &'a Output,
    signals: &'a Signals,
}

impl AddressResolver<'_> {
    /// Binds the sockets. Retries while the address is in use or this host does not have it yet, as before an interface
    /// is up.
    fn bind(&self, endpoint: &Endpoint) -> Result<Sockets, StartError> {
        let mut backoff = Backoff::new();
        loop {
            let addr = match endpoint {
                Endpoint::Host(host) => self.resolve(host, |_| true)?.into(),
                Endpoint::Unix(addr) => addr.clone(),
            };
            let bind = |addr| match self.settings.socket_mode {
                Some(mode) => Sockets::bind_with_mode(addr, mode),
                None => Sockets::bind(addr),
            };
            let ip = addr.as_ip();
            let bound = bind(addr);
            if let Err(error) = &bound
                && let Some(addr) = ip.and_then(|addr| ipv4_fallback(addr, error))
            {
                return bind(addr.into())
                    .map_err(|error| Problem::failed(explain_bind_error(&error, endpoint)).into());
            }
            match bound {
                Ok(sockets) => return Ok(sockets),
                Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
                    let why = explain_bind_error(&error, endpoint);
                    self.report_and_wait(&endpoint.to_string(), why, &mut backoff)?;
                }
                // The previous process may be about to exit. A Unix socket in use has a file, which does not go away.
                Err(error) if error.kind() == io::ErrorKind::AddrInUse && !is_unix(endpoint) => {
                    let (why, pause) = (explain_bind_error(&error, endpoint), backoff.pause());
                    let line = || {
                        let detail = format!("{why}; next attempt in {}", readable(pause));
                        Line::new(Label::warning("in use"), endpoint.to_string(), detail)
                    };
                    let (addr, retry_in) = (endpoint.to_string(), seconds(pause));
                    let object = || {
                        json::object(
                            json!({"event": "in_use", "addr": addr, "reason": why, "retry_in": retry_in}),
                        )
                    };
                    self.output.queue(line, object);
                    self.wait(pause)?;
                }
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    return Err(Problem::usage(explain_bind_error(&error, endpoint)).into());
                }
                Err(error) => return Err(Problem::failed(explain_bind_error(&error, endpoint)).into()),
            }
        }
    }

    /// Returns the address that other members send to.
    fn advertised(&self, bound: &Addr) -> Result<Addr, StartError> {
        let addr = match (bound.as_ip(), &self.settings.advertise) {
            (None, Some(Endpoint::Unix(addr))) => return Ok(addr.clone()),
            (None, _) => return Ok(bound.clone()),
            (Some(bound), Some(Endpoint::Host(host))) => {
                let mut addr = self.resolve(host, |ip| is_reachable_from(bound, ip))?;
                if addr.port() == 0 {
                    addr.set_port(bound.port());
                }
                addr
            }
            (Some(bound), _) if bound.ip().is_unspecified() => self.detect(bound)?,
            (Some(bound), _) => bound,
        };
        // A host name may resolve to 0.0.0.0.
        if addr.ip().is_unspecified() {
            return Err(unreachable(addr.ip()).into());
        }
        Ok(addr.into())
    }

    /// Detects the address of a node that is bound to a wildcard address. DNS does not need to list it: a headless
    /// service of Kubernetes lists only nodes that are ready, and this one is not before it has started.
    fn detect(&self, bound: SocketAddr) -> Result<SocketAddr, StartError> {
        let targets = targets(self.settings);
        let host = get_hostname().ok().map(|name| Target::Host(Host { name, port: bound.port() }));
        let mut member_lookups = Lookups::new(&targets.dns, bound.port());
        let mut host_lookups = Lookups::new(&[], bound.port());
        let mut backoff = Backoff::new();
        loop {
            let mut members: Vec<_> = targets.addrs().iter().filter_map(Addr::as_ip).collect();
            members.extend(member_lookups.all(&targets.named()));
            let host_addrs = host_lookups.all(host.as_slice());
            if let Some(addr) = detect_address(bound, &members, &host_addrs) {
                return Ok(addr);
            }
            let wildcard = (Ipv6Addr::UNSPECIFIED, bound.port()).into();
            let why = match detect_address(wildcard, &members, &host_addrs) {
                Some(addr) => format!(
                    "{} is an IPv6 address, but this node is bound to IPv4 only. Use --bind {wildcard} for both",
                    addr.ip()
                ),
                None => {
                    "this host has no address that other hosts can reach. Set one with --advertise HOST:PORT"
                        .into()
                }
            };
            self.report_and_wait("own address", why, &mut backoff)?;
        }
    }

    /// Returns the first usable address of a host. Retries while no name server responds, but not if the name does not
    /// exist.
    fn resolve(&self, host: &Host, is_usable: impl Fn(IpAddr) -> bool) -> Result<SocketAddr, StartError> {
        let target = Target::Host(host.clone());
        let mut lookups = Lookups::new(&self.settings.dns, host.port);
        let mut backoff = Backoff::new();
        loop {
            lookups.begin(std::slice::from_ref(&target));
            let first_usable = |addrs: Vec<SocketAddr>| {
                addrs.into_iter().find(|addr| is_usable(addr.ip())).ok_or(LookupError::NoAddress)
            };
            let why = match lookups.next().map(|(_, found)| found.and_then(first_usable)) {
                Some(Ok(addr)) => return Ok(addr),
                Some(Err(LookupError::NoAnswer(why))) => why,
                // A link-local address, whose interface may come up later.
                Some(Err(_)) if host.name.contains('%') => "this host has no such interface".into(),
                Some(Err(why)) => {
                    let advice = "Check the spelling, or use an IP address";
                    return Err(Problem::failed(format!("cannot resolve {host}: {why}. {advice}")).into());
                }
                None => "no name server responds".into(),
            };
            self.report_and_wait(&host.to_string(), why, &mut backoff)?;
        }
    }

    fn report_and_wait(&self, target: &str, why: String, backoff: &mut Backoff) -> Result<(), StartError> {
        let pause = backoff.pause();
        print_lookup_failures(self.output, &[LookupFailure { target: target.into(), why }], pause);
        self.wait(pause)
    }

    fn wait(&self, pause: Duration) -> Result<(), StartError> {
        system::notify_waiting(pause);
        match self.signals.reloads.recv_timeout(pause) {
            Ok(()) => Err(StartError::ReloadRequested),
            Err(_) => Ok(()),
        }
    }
}

/// Whether a socket can exchange datagrams with an address of this family.
fn is_reachable_from(bound: SocketAddr, ip: IpAddr) -> bool {
    match bound.ip() {
        IpAddr::V6(own) if own.is_unspecified() => true,
        own => own.to_canonical().is_ipv4() == ip.to_canonical().is_ipv4(),
    }
}

/// Returns 0.0.0.0 if [::] cannot be bound because the system has no IPv6.
fn ipv4_fallback(addr: SocketAddr, error: &BindError) -> Option<SocketAddr> {
    let code = error.source()?.downcast_ref::<io::Error>()?.raw_os_error()?;
    if code == Errno::AFNOSUPPORT.raw_os_error() && addr.ip() == Ipv6Addr::UNSPECIFIED {
        Some((Ipv4Addr::UNSPECIFIED, addr.port()).into())
    } else {
        None
    }
}

fn explain_bind_error(error: &BindError, endpoint: &Endpoint) -> String {
    let cause = error.source().map_or_else(String::new, |cause| format!(": {cause}"));
    let advice = match (error.kind(), is_unix(endpoint)) {
        (io::ErrorKind::AddrInUse, false) => ". Choose another port, or port 0 for any free port",
        (io::ErrorKind::AddrInUse, true) => ". Another process uses this socket: choose another path",
        (io::ErrorKind::AddrNotAvailable, _) => {
            ". Bind to an address of this host; --advertise sets the address that others send to"
        }
        (io::ErrorKind::PermissionDenied, false) if cfg!(windows) => {
            ". Windows or another process has reserved this port: choose another one"
        }
        (io::ErrorKind::PermissionDenied, false) => ". Choose a port above 1023",
        (io::ErrorKind::PermissionDenied, true) => ". Choose a folder that this user can write to",
        (io::ErrorKind::NotFound, true) => ". Create its folder first",
        (io::ErrorKind::AlreadyExists, true) => ". Remove it, or choose another path",
        _ => "",
    };
    format!("{error}{cause}{advice}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advertised_address_has_the_family_of_the_socket() {
        let addr = |text: &str| text.parse::<SocketAddr>().expect(text);
        let [v4, v6] = ["10.0.0.5:1", "[2001:db8::5]:1"].map(addr);
        for (bound, expected) in [
            ("0.0.0.0:1", [Some(v4), Some(v4), None]),
            ("[::]:1", [Some(v4), Some(v4), Some(v6)]),
            ("[2001:db8::1]:1", [Some(v6), None, Some(v6)]),
        ] {
            let chosen = |found: &[SocketAddr]| {
                found.iter().copied().find(|found| is_reachable_from(addr(bound), found.ip()))
            };
            assert_eq!([chosen(&[v4, v6]), chosen(&[v4]), chosen(&[v6])], expected, "{bound}");
        }
    }

    #[test]
    fn a_system_without_ipv6_binds_the_ipv4_wildcard() {
        let [v4, v6, one] =
            ["0.0.0.0:1", "[::]:1", "[::1]:1"].map(|text| text.parse::<SocketAddr>().expect(text));
        let error = |code: Errno| BindError::Datagrams { addr: v6.into(), error: code.into() };
        assert_eq!(
            [v4, v6, one].map(|addr| ipv4_fallback(addr, &error(Errno::AFNOSUPPORT))),
            [None, Some(v4), None]
        );
        assert_eq!(ipv4_fallback(v6, &error(Errno::ADDRINUSE)), None);
    }
}
