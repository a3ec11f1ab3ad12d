//! Prepares a node: validates its settings, restores its state and binds its sockets. Waits for its addresses, because
//! a host may start its nodes before its network.

use std::error::Error;
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use adapter_std::epoch_now;
use adapter_std::error::BindError;
use adapter_std::machine::Sockets;
use dns_lookup::get_hostname;
use serde_json::json;
use smol::net::TcpListener;
use swim_core::{Addr, Ban, ClusterId, Fact, Instant, Keyring, Local, Name, Node, Record, Snapshot};
use swim_driver::internal::{
    LookupError, Lookups, StateFile, SystemRoutes, address_from_state, can_reach, guess_address,
    host_addresses, ipv4_fallback, list_addresses, may_become_interface, select_address,
};
use swim_talk::Talk;
use swim_trace::{InitialState, RecordError, Recording, record};

use crate::adapter::NodeAccess;
use crate::clock::{self, Skew, show_date, skew};
use crate::config::{Settings, StatePath, check, identify, keyring, missing, unreachable};
use crate::credentials::random;
use crate::discovery::{Backoff, LookupFailure, Target, print_lookup_failures, seeds};
use crate::dns;
use crate::endpoint::{Endpoint, Host, is_unix, listen, selector_of};
use crate::files::{follow_links, make_folder, record_error};
use crate::json::{self, seconds};
use crate::overrides::{Overrides, changed_ring};
use crate::ports::Port;
use crate::problem::{Problem, warn};
use crate::provenance::{Foreign, Provenance};
use crate::registers;
use crate::reports::output::Output;
use crate::signals::Signals;
use crate::system;
use crate::tags::OwnTags;
use crate::text::{Label, Line, readable, show};

pub(crate) enum StartError {
    Problem(Problem),
    /// A SIGHUP arrived while the node waited for an address. The new settings may have another one.
    ReloadRequested,
}

impl<P: Into<Problem>> From<P> for StartError {
    fn from(problem: P) -> Self {
        Self::Problem(problem.into())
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
    pub(crate) provenance: Provenance,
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
        let initial = InitialState { config, local, keyring, seed: *random()?, now, snapshot: None };
        let RestoredNode { node, state, overrides, recording, provenance } =
            RestoredNode::open(settings, initial, sockets.local_addr(), output)?;
        let http = settings.http.clone().map(|host| Port::open("http", host, listen));
        let dns = settings.serve_dns.clone().map(|host| Port::open("serve_dns", host, dns::listen));
        let (http, dns) = (http.transpose()?, dns.transpose()?);
        Ok(Self { node, sockets, http, dns, state, overrides, recording, provenance })
    }
}

/// A node as its settings and its files describe it.
pub(crate) struct RestoredNode {
    pub(crate) node: Talk,
    pub(crate) state: Option<StateFile>,
    pub(crate) overrides: Overrides,
    recording: Recording,
    provenance: Provenance,
}

impl RestoredNode {
    /// Locks and reads the state. `initial` has the keys of the settings, and no snapshot.
    pub(crate) fn open(
        settings: &Settings,
        mut initial: InitialState,
        bound: &Addr,
        output: &Output,
    ) -> Result<Self, Problem> {
        let Local { name, addr, .. } = &initial.local;
        let provenance = settings.provenance(name, &initial.keyring, addr);
        let (file, mut state) = lock_state(settings, name)?.unzip();
        let foreign = match &file {
            Some(file) => set_aside_if_foreign(file, &provenance)?,
            None => None,
        };
        let overrides = Overrides::open(file.as_deref())?;
        initial.keyring = overrides.keys.apply(initial.keyring);
        let (node, recording) =
            create_node(settings, initial, bound, state.as_mut(), foreign, &overrides.tags, output)?;
        // Only now has the foreign snapshot been replaced.
        file.inspect(|file| provenance.save(file));
        Ok(Self { node, state, overrides, recording, provenance })
    }
}

/// Returns the locked state file with its path, unless the node keeps no state.
fn lock_state(settings: &Settings, name: &Name) -> Result<Option<(PathBuf, StateFile)>, Problem> {
    const REMEDY: &str =
        "Set state to another file, or to off if the node may forget its tags and state channels";
    let Some(file) = settings.state_file() else {
        return match settings.state {
            StatePath::Off => Ok(None),
            _ => Err(Problem::usage(format!("this user has no home directory for the state. {REMEDY}"))),
        };
    };
    match StateFile::new(&file, warn).and_then(|mut state| state.lock(name).map(|()| state)) {
        Ok(state) => Ok(Some((follow_links(&file), state))),
        Err(error) if settings.state == StatePath::Default => {
            Err(Problem::failed(format!("{error}. {REMEDY}")))
        }
        Err(error) => Err(error.into()),
    }
}

fn set_aside_if_foreign(state: &Path, provenance: &Provenance) -> Result<Option<Foreign>, Problem> {
    let Some(foreign) = provenance.judge(state, &changed_ring(state)?) else { return Ok(None) };
    for file in foreign.set_aside(state)? {
        warn(&format!("a file of another node was renamed to {}", file.display()));
    }
    Ok(Some(foreign))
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

fn create_node(
    settings: &Settings,
    mut initial: InitialState,
    bound: &Addr,
    state: Option<&mut StateFile>,
    foreign: Option<Foreign>,
    tags: &OwnTags,
    output: &Output,
) -> Result<(Talk, Recording), Problem> {
    // First without the state, so that wrong settings are not blamed on the file.
    let mut node = initial.node().map_err(|error| Problem::usage(error.to_string()))?;
    let wanted = tags.start(settings.tags());
    if let Some(state) = state {
        let restored = state.restore(|saved| {
            if foreign == Some(Foreign::Cluster) {
                return Err(
                    "it is from another cluster, because this node has other keys now, and other seeds or \
                            another address"
                        .into(),
                );
            }
            let mut local = initial.local.clone();
            // The members in the state stand in for seeds.
            if settings.advertise.is_none()
                && settings.peers.is_empty()
                && settings.discover.is_empty()
                && let Some(bound) = bound.as_ip().filter(|bound| bound.ip().is_unspecified())
                && let Some(ip) = address_from_state(&SystemRoutes, bound, saved)
            {
                local.addr = SocketAddr::new(ip, bound.port()).into();
            }
            let attempt = InitialState { snapshot: Some(saved.into()), local, ..initial.clone() };
            Ok((attempt.node().map_err(|error| error.to_string())?, attempt))
        })?;
        (node, initial) = restored.unwrap_or((node, initial));
        if let Some(Fact::Banned { .. }) = node.ended_by() {
            return Err(explain_ban(&node));
        }
        // Before the recording starts: if this fails, the trace of a run that crashed must not be overwritten.
        state.write_initial(&node)?;
    }
    // Whoever names a state file may expect it to replace the seeds.
    let relies_on_state = !settings.has_seeds() && settings.state != StatePath::Default;
    if relies_on_state && initial.snapshot.as_ref().is_some_and(|snapshot| !has_other_members(snapshot)) {
        let reason = "the saved state contains no other member, and no peers are configured: this node waits until \
                      another node joins it; use --join HOST:PORT to join a cluster";
        let line = || Line::new(Label::warning("alone"), "", reason);
        output.queue(line, || json::object(json!({"event": "alone", "reason": reason})));
    }
    let (mut node, recording) = match &settings.record {
        Some(file) => make_folder(file)
            .map_err(RecordError::File)
            .and_then(|()| record(file, u64::from(settings.record_limit) << 20, &initial))
            .map_err(|error| record_error(file, &error))?,
        None => (node, Recording::default()),
    };
    node.watch_exits();
    node.report_loss();
    let (mut talk, now) = (Talk::without_messages(node), initial.now);
    if let Err(error) = registers::apply(&mut talk, now, &wanted) {
        registers::apply(&mut talk, now, &settings.tags().values).map_err(Problem::usage)?;
        warn(&format!("tags that commands have set were not restored: {error}"));
    }
    // The registers of the user may leave no room for the one that messages need.
    if let Err(error) = registers::with_room(&mut talk, now, |talk| talk.enable_messages(now)) {
        let why = registers::describe(&error);
        return Err(Problem::usage(format!(
            "the tags leave no room for events and queries: {why}; remove one"
        )));
    }
    Ok((talk, recording))
}

/// Whether a snapshot contains another member or a seed.
fn has_other_members(snapshot: &[u8]) -> bool {
    Snapshot::open(snapshot).is_ok_and(|snapshot| {
        let own = snapshot.origin.name;
        snapshot.records().any(|record| match record {
            Record::Seed(_) => true,
            Record::Claim(claim) => claim.name != own,
            _ => false,
        })
    })
}

/// Applies configured bans, which have been [checked](crate::credentials::check_bans). The node then gossips them.
pub(crate) fn apply_bans(handle: &impl NodeAccess, bans: &[Ban]) {
    for ban in bans {
        let _outcome = handle.with(|talk, now| talk.ban(now, ban));
    }
}

/// Returns the error with which a banned node exits.
pub(super) fn explain_ban(node: &Node) -> Problem {
    let own = node.local().name();
    let signed_at = node.keyring().bans().find(|(ban, _)| ban.name() == own).map(|(ban, _)| ban.at());
    let is_future = |at: &u64| matches!(skew(*at, clock::now()), Some(Skew::Ahead(_)));
    let condition = signed_at.filter(is_future).map_or_else(String::new, |at| {
        let at = show_date(at);
        format!(" signed after {at}, because the operator's clock was ahead when it signed the ban")
    });
    Problem::failed(format!(
        "an operator has banned {}. To return, it needs a new identity{condition}, see `swim keygen --member`",
        show(own)
    ))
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
        let mut backoff = Backoff::default();
        loop {
            let addr = match endpoint {
                Endpoint::Host(host) => self.resolve(host, None)?.into(),
                Endpoint::Unix(addr) => addr.clone(),
                _ => {
                    return Err(Problem::failed(format!(
                        "cannot bind {endpoint}: unsupported kind of address"
                    ))
                    .into());
                }
            };
            let bind = |addr| match self.settings.socket_mode {
                Some(mode) => Sockets::bind_with_mode(addr, mode),
                None => Sockets::bind(addr),
            };
            let bound = bind(addr.clone()).or_else(|error| match ipv4_fallback(&addr, &error) {
                Some(ipv4) => bind(ipv4),
                None => Err(error),
            });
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
                let mut addr = self.resolve(host, Some(&bound.into()))?;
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
        let seeds = seeds(self.settings, bound.port());
        let host = get_hostname().ok().map(|name| Target::host(Host { name, port: bound.port() }, &[]));
        let (mut seed_lookups, mut host_lookups) = (Lookups::default(), Lookups::default());
        let mut backoff = Backoff::default();
        let found = |(_, result): (Target, Result<Vec<SocketAddr>, _>)| result.unwrap_or_default();
        loop {
            let addrs = seeds.addrs.iter().filter_map(Addr::as_ip);
            let addrs: Vec<_> = addrs.chain(seed_lookups.begin(&seeds.names).flat_map(found)).collect();
            let named: Vec<_> =
                host_lookups.begin(host.as_slice()).flat_map(found).map(|addr| addr.ip()).collect();
            let wildcard = (Ipv6Addr::UNSPECIFIED, bound.port()).into();
            let why = match [bound, wildcard].map(|bound| guess_address(&SystemRoutes, bound, &addrs, &named))
            {
                [Some(ip), _] => return Ok((ip, bound.port()).into()),
                [_, Some(ip)] => {
                    format!(
                        "{ip} is an IPv6 address, but this node is bound to IPv4 only. Use --bind {wildcard} for both"
                    )
                }
                _ => {
                    "this host has no address that other hosts can reach. Set one with --advertise HOST:PORT"
                        .into()
                }
            };
            self.report_and_wait("own address", why, &mut backoff)?;
        }
    }

    /// Returns the address of an interface or a range, or the first one of a host, that fits the bound address. Retries
    /// until the interface has one, and while no name server responds, but not if the name does not exist.
    fn resolve(&self, host: &Host, bound: Option<&Addr>) -> Result<SocketAddr, StartError> {
        let is_usable = |addr: SocketAddr| bound.is_none_or(|bound| can_reach(bound, &addr.into()));
        let target = Target::host(host.clone(), &self.settings.dns);
        let mut lookups = Lookups::default();
        let mut backoff = Backoff::default();
        loop {
            if let Some(selector) = selector_of(host) {
                match select_address(&selector, bound) {
                    Ok(ip) => return Ok((ip, host.port).into()),
                    Err(why) => self.report_and_wait(&selector.to_string(), why, &mut backoff)?,
                }
                continue;
            }
            lookups.begin(std::slice::from_ref(&target));
            let first_usable = |addrs: Vec<SocketAddr>| {
                addrs.into_iter().find(|addr| is_usable(*addr)).ok_or(LookupError::NoAddress)
            };
            let why = match lookups.next().map(|(_, found)| found.and_then(first_usable)) {
                Some(Ok(addr)) => return Ok(addr),
                Some(Err(LookupError::NoAnswer(why))) => explain_unanswered(host, &why),
                // A link-local address, whose interface may come up later.
                Some(Err(_)) if host.name.contains('%') => "this host has no such interface".into(),
                Some(Err(_)) if may_become_interface(&host.name) => {
                    format!(
                        "this host has no such interface yet, only: {}",
                        list_addresses(&host_addresses())
                    )
                }
                Some(Err(why)) => {
                    let mut advice = String::from("Check the spelling, or use an IP address");
                    // It may be meant as an interface.
                    if !host.name.contains('.') {
                        advice += &format!(". This host has: {}", list_addresses(&host_addresses()));
                    }
                    return Err(Problem::failed(format!("cannot resolve {host}: {why}. {advice}")).into());
                }
                None => explain_unanswered(host, "no name server responds"),
            };
            self.report_and_wait(&host.to_string(), why, &mut backoff)?;
        }
    }

    fn report_and_wait(&self, target: &str, why: String, backoff: &mut Backoff) -> Result<(), StartError> {
        let pause = backoff.pause();
        print_lookup_failures(
            self.output,
            &[LookupFailure { target: target.into(), why, is_new: true }],
            pause,
        );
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

/// Adds the interfaces of this host to the failure of a lookup, if the name may be a mistyped one.
fn explain_unanswered(host: &Host, why: &str) -> String {
    if host.name.contains('.') {
        return why.into();
    }
    format!(
        "this host has no such interface, only: {}. As a host name: {why}",
        list_addresses(&host_addresses())
    )
}
