//! Checks settings that depend on each other or on files, and creates the keyring of a node from its keys and its
//! identity. Nothing here starts a node.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swim_core::{Addr, Instant, Key, Keyring, Mode, PLAIN_MAX};
use swim_driver::internal::StateFile;
use swim_trace::{RecordError, Recording};

use crate::clock::{self, show_date};
use crate::config::settings::{PlainFrames, Settings};
use crate::credentials::{self, read_bans};
use crate::endpoint::{Endpoint, Host, is_unix};
use crate::files::{check_folder, folder_of, follow_links, record_error, warn_if_readable};
use crate::overrides;
use crate::problem::{Problem, warn};
use crate::rpc::{self, Rpc};
use crate::text::printable;

/// Rejects settings with which a node cannot start, as far as this can be determined without starting it.
pub(crate) fn check(settings: &Settings) -> Result<(), Problem> {
    check_own(settings)?;
    settings.bind.as_ref().map_or(Ok(()), |bind| check_peers(settings, bind))?;
    check_rpc(settings)?;
    read_bans(&settings.bans)?;
    check_files(settings)
}

/// Rejects an advertised address that does not fit the address to listen on.
pub(crate) fn check_own(settings: &Settings) -> Result<(), Problem> {
    let Some(bind) = &settings.bind else { return Ok(()) };
    if let Some(advertise) = &settings.advertise
        && let Some(FamilyMismatch { own, wanted }) = mismatch(bind, advertise)
    {
        return Err(Problem::usage(format!(
            "cannot advertise {advertise}, because bind is {own}; use {wanted}, or remove advertise"
        )));
    }
    if settings.socket_mode.is_some() && !matches!(bind, Endpoint::Unix(Addr::UnixPath(_))) {
        return Err(Problem::usage(
            "socket_mode needs a Unix socket with a path as bind; remove socket_mode",
        ));
    }
    match settings.advertise.as_ref().and_then(Endpoint::ip).filter(IpAddr::is_unspecified) {
        Some(ip) => Err(unreachable(ip)),
        None => Ok(()),
    }
}

/// Rejects peers that a node cannot reach from this address.
pub(crate) fn check_peers(settings: &Settings, bind: &Endpoint) -> Result<(), Problem> {
    for peer in &settings.peers {
        if let Some(FamilyMismatch { own, wanted }) = mismatch(bind, peer) {
            return Err(Problem::usage(format!("cannot join {peer}, because bind is {own}; use {wanted}")));
        }
        if let Endpoint::Host(Host { name, .. }) = peer
            && name.split('.').all(|part| part.parse::<u32>().is_ok())
            && name.split('.').count() >= 4
            && name.parse::<IpAddr>().is_err()
        {
            return Err(Problem::usage(format!(
                "join: {name} is not an IPv4 address, which has four numbers from 0 to 255; correct it"
            )));
        }
    }
    if is_unix(bind) && (!settings.discover.is_empty() || settings.discover_command.is_some()) {
        return Err(Problem::usage(
            "discover finds IP addresses, but bind is a Unix socket; use join with unix:/PATH or unix:@NAME",
        ));
    }
    Ok(())
}

/// Rejects an invalid token file, and TCP without a token unless the operator has chosen that for this host.
pub(crate) fn check_rpc(settings: &Settings) -> Result<(), Problem> {
    if let Some(file) = settings.token_file() {
        rpc::read_tokens(file)?;
        warn_if_readable(file, "tokens");
        return Ok(());
    }
    match (open_host(&settings.rpc), &settings.rpc) {
        (Some(host), _) => Err(Problem::usage(format!(
            "rpc = {host} would accept commands from other hosts without a token; set rpc_auth_file to a file with one"
        ))),
        (None, Rpc::At(Endpoint::Host(host))) if settings.rpc_auth.is_none() => Err(Problem::usage(format!(
            "rpc = {host} would accept commands from every user of this host; set rpc_auth_file to a file with a \
             token, or to none to allow that"
        ))),
        _ => Ok(()),
    }
}

/// Returns the address for commands if other hosts can reach it.
pub(super) fn open_host(rpc: &Rpc) -> Option<&Host> {
    let Rpc::At(Endpoint::Host(host)) = rpc else { return None };
    let is_loopback = |ip: IpAddr| ip.to_canonical().is_loopback();
    (host.name != "localhost" && !host.name.parse().is_ok_and(is_loopback)).then_some(host)
}

/// Returns the error for an advertised address that means all addresses of a host.
pub(crate) fn unreachable(ip: IpAddr) -> Problem {
    Problem::usage(format!(
        "other members cannot send to {ip}. Add --advertise HOST:PORT with an address of this host that they can reach"
    ))
}

/// Two endpoints of different families.
struct FamilyMismatch {
    /// Family of this node's address.
    own: &'static str,
    /// Form of an endpoint that would match it.
    wanted: &'static str,
}

fn mismatch(bind: &Endpoint, other: &Endpoint) -> Option<FamilyMismatch> {
    enum Family {
        Unix,
        Ipv4,
        Ipv6,
        /// A host name, or the unspecified address of IPv6, which includes IPv4.
        AnyIp,
    }
    let family = |endpoint: &Endpoint| match (endpoint, endpoint.ip()) {
        (Endpoint::Unix(_), _) => Family::Unix,
        (_, Some(IpAddr::V4(_))) => Family::Ipv4,
        (_, Some(IpAddr::V6(ip))) if !ip.is_unspecified() => Family::Ipv6,
        _ => Family::AnyIp,
    };
    let (own, wanted) = match (family(bind), family(other)) {
        (Family::Unix, Family::Ipv4 | Family::Ipv6 | Family::AnyIp) => {
            ("a Unix socket", "unix:/PATH or unix:@NAME")
        }
        (Family::Ipv4 | Family::Ipv6 | Family::AnyIp, Family::Unix) => ("an IP address", "HOST:PORT"),
        (Family::Ipv4, Family::Ipv6) => ("an IPv4 address", "an IPv4 address, or bind to [::]:PORT for both"),
        (Family::Ipv6, Family::Ipv4) => ("an IPv6 address", "an IPv6 address, or bind to [::]:PORT for both"),
        _ => return None,
    };
    Some(FamilyMismatch { own, wanted })
}

/// Rejects paths for the state and the record that cannot be written, or that have files of other programs. Changes no
/// file.
pub(crate) fn check_files(settings: &Settings) -> Result<(), Problem> {
    // Two spellings may name the same file.
    let canonical = |file: &Path| {
        let folder = fs::canonicalize(folder_of(file)).unwrap_or_else(|_| folder_of(file).to_owned());
        folder.join(file.file_name().unwrap_or_default())
    };
    let (state, record) = (&settings.state_file(), &settings.record);
    if let (Some(state), Some(record)) = (state, record)
        && canonical(state) == canonical(record)
    {
        return Err(Problem::usage(format!(
            "state and record are the same file, {}; choose another name for one of them",
            state.display()
        )));
    }
    state.as_deref().map_or(Ok(()), check_state)?;
    let checked = |file: &PathBuf| {
        // The start creates a missing folder.
        let checked = match folder_of(file).exists() {
            true => Recording::check(file),
            false => check_folder(file).map_err(RecordError::File),
        };
        checked.map_err(|error| record_error(file, &error))
    };
    record.as_ref().map_or(Ok(()), checked)
}

fn check_state(file: &Path) -> Result<(), Problem> {
    StateFile::new(file, warn)?;
    overrides::check(&follow_links(file))
}

/// Difference between clocks, in milliseconds, from which an identity from the future causes a warning.
const CLOCK_TOLERANCE: u64 = 10 * 60 * 1_000;

/// Reads the keys. `now` is the time on the node's clock. Fails without a key unless `plain` is set, so that no node
/// runs without authentication by mistake.
pub(crate) fn keyring(settings: &Settings, now: Instant) -> Result<Keyring, Problem> {
    if settings.plain {
        return Ok(Keyring::plain());
    }
    // An invalid key file is an error of the settings: a restart does not repair it.
    let read = |file| credentials::read_key_file(file).map_err(|problem| Problem::usage(problem.to_string()));
    let from_files = settings.key_files.iter().map(|file| read(file));
    let keys: Vec<Key> =
        from_files.chain(settings.secrets.iter().cloned().map(Ok)).collect::<Result<_, _>>()?;
    for (at, key) in keys.iter().enumerate() {
        if let Some(first) = keys[..at].iter().position(|other| other.fingerprint() == key.fingerprint()) {
            let [first, second] = [first, at].map(|at| match settings.key_files.get(at) {
                Some(file) => printable(&file.display().to_string()),
                None => "a secret".into(),
            });
            return Err(Problem::usage(format!(
                "a key occurs twice; remove one of them: {first} or {second}"
            )));
        }
    }
    let mut keys = keys.into_iter();
    let sealing = keys.next().ok_or_else(|| {
        Problem::usage(
            "missing key. Create one with `swim keygen FILE` and add --key-file FILE; \
             or add --plain to run without authentication",
        )
    })?;
    let mut keyring = Keyring::with_mode(sealing, mode(settings, now)?);
    for key in keys {
        keyring
            .install(key)
            .map_err(|error| Problem::usage(format!("these keys cannot be used together: {error}")))?;
    }
    Ok(keyring)
}

/// Describes how frames are protected.
pub(crate) fn describe(keyring: &Keyring) -> String {
    let Some(key) = keyring.keys().next().map(Key::fingerprint) else { return "no authentication".into() };
    let identity = match keyring.identity() {
        None => "",
        Some(_) if keyring.requires_identity() => ", identities required",
        Some(_) => ", with an identity",
    };
    match keyring.mode() {
        Some(Mode::SendPlain { .. }) => format!("not sealed yet, but accepts key {key}{identity}"),
        Some(Mode::AcceptPlain { .. }) => format!("sealed with key {key}, plain frames accepted{identity}"),
        _ => format!("sealed with key {key}{identity}"),
    }
}

/// Start of 2026, in milliseconds since 1970. No release with this check is older, so an earlier date is wrong.
const EARLIEST_DATE: u64 = 1_767_225_600_000;

/// Returns how to treat plain frames, and until when on the node's clock.
pub(crate) fn mode(settings: &Settings, now: Instant) -> Result<Mode, Problem> {
    let mode = match settings.plain_frames {
        PlainFrames::Refuse => return Ok(Mode::Strict),
        PlainFrames::Accept => |until| Mode::AcceptPlain { until },
        PlainFrames::Send => |until| Mode::SendPlain { until },
    };
    let until = settings.plain_until.ok_or_else(|| {
        Problem::usage("plain_frames needs an end, such as plain_until = \"2030-01-31T12:00:00Z\"")
    })?;
    if clock::now() < EARLIEST_DATE {
        // A board without a battery starts in 1970, or at the date of its system image. The host sets its clock soon,
        // and the node then calls this function again.
        return Ok(mode(now.as_nanos().saturating_add(PLAIN_MAX)));
    }
    let remaining = until.duration_since(clock::today()).unwrap_or_default();
    if remaining.is_zero() {
        // Not an error, because a node must be able to restart with these settings.
        warn("plain_until has passed, so plain frames are refused; remove plain_frames and plain_until");
        return Ok(Mode::Strict);
    }
    if remaining > Duration::from_nanos(PLAIN_MAX) {
        return Err(Problem::usage("plain_until is more than 30 days away; choose an earlier time"));
    }
    Ok(mode((now + remaining).as_nanos()))
}

/// Adds the identity in the settings to a keyring.
pub(crate) fn identify(settings: &Settings, keyring: &mut Keyring) -> Result<(), Problem> {
    let Some(file) = &settings.identity else {
        return match settings.identity_required {
            false => Ok(()),
            true => Err(Problem::usage(
                "identity_required needs an identity for this node, too; set identity, or remove identity_required",
            )),
        };
    };
    let identity = credentials::read_identity(file)?;
    // `swim config --check` may check settings for another host, which have no name.
    if let Some(name) = settings.name.as_ref().filter(|name| *name != identity.name()) {
        let [owner, name] = [identity.name(), name].map(|name| printable(name.as_str()));
        return Err(Problem::usage(format!(
            "{} is the identity of {owner}, but this node is {name}; use the identity of {name}, or --name {owner}",
            file.display()
        )));
    }
    if let Some(why) = future_warning(identity.issued(), clock::now()) {
        warn(&format!("{}: {why}", file.display()));
    }
    if settings.identity_required && keyring.mode().is_some_and(|mode| mode != Mode::Strict) {
        return Err(Problem::usage(
            "identity_required and plain_frames cannot be combined, because a plain frame does not prove its sender; remove \
             plain_frames once all nodes have the key, and require identities then",
        ));
    }
    keyring.set_identity(identity, settings.identity_required).map_err(|_plain| {
        Problem::usage("identity also needs the key of the cluster; set key_file, and remove plain")
    })
}

/// Warns of an identity that was issued in the future. A ban revokes identities that were issued before it, so it would
/// not revoke this one. Both times are in milliseconds since 1970.
fn future_warning(issued: u64, now: u64) -> Option<String> {
    (issued > now.saturating_add(CLOCK_TOLERANCE)).then(|| {
        let [issued, now] = [issued, now].map(show_date);
        format!(
            "the operator's clock showed {issued} when the identity was issued, but the clock of this host shows {now}; \
             correct the wrong one. If it is the operator's, create a new identity, because a ban does not revoke one from \
             the future"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_of_an_identity_from_the_future_has_both_times() {
        let now = 1_800_000_000_000;
        let issued = [0, now, now + CLOCK_TOLERANCE];
        assert_eq!(issued.map(|issued| future_warning(issued, now)), [None, None, None]);
        let warning = future_warning(now + 2 * CLOCK_TOLERANCE, now).expect("a warning");
        assert!(
            warning.contains("2027-01-15T08:20:00Z") && warning.contains("2027-01-15T08:00:00Z"),
            "{warning}"
        );
        assert!(future_warning(u64::MAX, now).is_some());
    }
}
