//! Reload of the settings after a SIGHUP. A reload applies completely or, if any setting is wrong, not at all.

use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use serde_json::json;
use swim_core::{Identity, Keyring, Mode};

use crate::adapter::{Handle, NodeAccess};
use crate::config::{
    Change, Setting, Settings, Shown, Source, all_settings, check_files, check_own, check_peers, check_rpc,
    identify, keyring, mode,
};
use crate::control::CommandPort;
use crate::credentials::{check_bans, fingerprints, read_bans};
use crate::discovery::{CommandRuns, ExpectedPeers, discover};
use crate::files::follow_links;
use crate::handlers::Handlers;
use crate::json;
use crate::overrides::Overrides;
use crate::problem::{Problem, warn};
use crate::provenance::Provenance;
use crate::reports::output::Output;
use crate::rpc;
use crate::run::start::{apply_bans, name_and_bind, validate};
use crate::services::Services;
use crate::system;
use crate::tasks::spawn_thread;
use crate::text::{Label, Line, show};
use crate::trouble::{TroubleKind, Troubles};

/// Interval for comparing the date with the end of the period in which the node accepts plain frames.
const DATE_INTERVAL: Duration = Duration::from_secs(60);

/// Reloads the settings of a node that has not started yet, so that all of them can change. Returns whether they were valid.
pub(crate) fn reload_before_start(settings: &mut Settings, source: &Source, output: &Output) -> bool {
    let read = || {
        let settings = source.load_node()?;
        validate(&settings)?;
        Ok(settings)
    };
    match read() {
        Ok(new) => {
            let changed = describe_changes(settings, &new, |_| true);
            print_reloaded(output, &ReloadOutcome { changed, needs_restart: Vec::new() });
            *settings = new;
            true
        }
        Err(problem) => {
            print_refused(output, &problem);
            false
        }
    }
}

pub(crate) struct Reloader {
    pub(crate) source: Source,
    pub(crate) handle: Handle,
    pub(crate) output: Output,
    pub(crate) overrides: Overrides,
    pub(crate) expected_peers: ExpectedPeers,
    pub(crate) handlers: Handlers,
    pub(crate) services: Services,
    pub(crate) seed_commands: CommandRuns,
    pub(crate) troubles: Troubles,
    pub(crate) port: CommandPort,
    /// Settings with which the node has started.
    pub(crate) started: Settings,
    /// Settings of the last successful reload.
    pub(crate) current: Settings,
    pub(crate) shown: Shown,
    pub(crate) provenance: Provenance,
}

/// Descriptions of the applied changes, and keys of the settings that change with the next restart.
struct ReloadOutcome {
    changed: Vec<String>,
    needs_restart: Vec<&'static str>,
}

impl Reloader {
    /// Starts a thread that reloads the settings on each SIGHUP.
    pub(crate) fn start(mut self, reloads: Receiver<()>) -> Result<(), Problem> {
        spawn_thread("swim-reload", move || {
            loop {
                match reloads.recv_timeout(DATE_INTERVAL) {
                    Ok(()) => self.reload(),
                    Err(RecvTimeoutError::Timeout) => self.update_mode(),
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        })
    }

    /// Updates the deadline for plain frames. It is a wall-clock time, while the node has a monotonic clock, which
    /// stands still during suspend and does not notice that the date has been set.
    fn update_mode(&self) {
        if self.handle.with_node(|node| matches!(node.keyring().mode(), None | Some(Mode::Strict))) {
            return;
        }
        let Ok(mode) = mode(&self.current, self.handle.now()) else { return };
        self.handle.with(|talk, _| {
            let mut keyring = talk.node().keyring().clone();
            if keyring.set_mode(mode).is_ok() {
                talk.set_keyring(keyring);
            }
        });
    }

    fn reload(&mut self) {
        system::notify_reloading();
        let result = self.try_reload();
        // Without the reason, which may quote the file: all members and the clients of the page read troubles.
        self.troubles.report(TroubleKind::Reload, "", result.is_err().then(String::new));
        match result {
            Ok(outcome) => print_reloaded(&self.output, &outcome),
            Err(problem) => print_refused(&self.output, &problem),
        }
        system::notify_ready();
    }

    fn try_reload(&mut self) -> Result<ReloadOutcome, Problem> {
        let settings = self.source.load_node()?;
        check(&self.started, &settings)?;
        let mut changed =
            describe_changes(&self.current, &settings, |setting| setting.change == Change::Reload);
        let tokens = settings.token_file().map(rpc::read_tokens).transpose()?;
        let keyring = keyring(&settings, self.handle.now())?;
        let provenance = self.provenance_of(&settings, &keyring)?;
        let Applied { keys_changed, is_same_identity } =
            apply(&self.handle, &self.overrides, &settings, keyring)?;
        if let Some(state) = self.started.state_file() {
            provenance.save(&follow_links(&state));
        }
        self.provenance = provenance;
        if keys_changed && !changed.iter().any(|key| key.starts_with("key_file") || key.starts_with("secret"))
        {
            changed.push("the keys in their files".into());
        }
        if self.port.set(&settings.rpc, tokens)? && !changed.iter().any(|key| key.starts_with("rpc")) {
            changed.push("the tokens in rpc_auth_file".into());
        }
        if changed
            .iter()
            .any(|key| ["join", "peers", "discover", "dns"].iter().any(|name| key.starts_with(name)))
        {
            // A new `advertise` takes effect at the next start.
            let settings = Settings { advertise: self.started.advertise.clone(), ..settings.clone() };
            discover(&settings, &self.output, &self.expected_peers, &self.troubles, &self.seed_commands)?;
        }
        self.handlers.set(&settings.on, settings.on_timeout)?;
        self.services.set(&settings.services, settings.check_interval)?;
        let mut needs_restart = self.needs_restart(&settings);
        // The file may have the same name and another identity.
        if !is_same_identity && !needs_restart.contains(&"identity") {
            needs_restart.push("identity");
        }
        if settings.identity_required && self.handle.with_node(|node| node.keyring().identity().is_none()) {
            changed.retain(|change| !change.starts_with("identity_required"));
            needs_restart.push("identity_required");
        }
        self.current = settings;
        self.shown.change(&self.started, &self.current);
        Ok(ReloadOutcome { changed, needs_restart })
    }

    /// Rejects the keys and seeds of another cluster, to which the node would carry the state channels of this one.
    fn provenance_of(&self, settings: &Settings, keyring: &Keyring) -> Result<Provenance, Problem> {
        let (name, addr, ring) = self.handle.with_node(|node| {
            (node.local().name().clone(), node.local().addr(), fingerprints(node.keyring()))
        });
        let settings = Settings { cluster: self.started.cluster.clone(), ..settings.clone() };
        let provenance = settings.provenance(&name, keyring, &addr);
        let has_channels = self.handle.with_node(|node| node.channels("").next().is_some());
        if has_channels && provenance.is_of_other_cluster(&self.provenance, &ring) {
            return Err(Problem::usage(
                "these keys and seeds are those of another cluster; restart the node to move it",
            ));
        }
        Ok(provenance)
    }

    fn needs_restart(&self, settings: &Settings) -> Vec<&'static str> {
        let fixed = all_settings().filter(|setting| setting.change == Change::Restart);
        let changed = fixed.filter(|setting| (setting.show)(&self.started) != (setting.show)(settings));
        changed.map(|setting| setting.key).collect()
    }
}

/// Rejects settings that a node cannot use which has started with `started`.
pub(crate) fn check(started: &Settings, settings: &Settings) -> Result<(), Problem> {
    name_and_bind(settings)?;
    check_own(settings)?;
    check_rpc(settings)?;
    // The node already uses its own files, and continues to run if they have become inaccessible.
    let files = |settings: &Settings| (settings.state.clone(), settings.record.clone());
    if files(settings) != files(started) {
        check_files(settings)?;
    }
    // The node stays bound to its first address until it restarts.
    let Some(bind) = &started.bind else { return Ok(()) };
    check_peers(settings, bind).map_err(|problem| match settings.bind.as_ref() == Some(bind) {
        true => problem,
        false => Problem::usage(format!("{problem}. The new value of bind applies only after a restart")),
    })
}

/// What the files of the settings have changed, which a comparison of the settings does not show.
pub(crate) struct Applied {
    keys_changed: bool,
    is_same_identity: bool,
}

/// Gives the node the tags, parameters, keys and bans of the settings.
pub(crate) fn apply(
    handle: &impl NodeAccess,
    overrides: &Overrides,
    settings: &Settings,
    keyring: Keyring,
) -> Result<Applied, Problem> {
    let (keyring, is_same_identity) = with_own_identity(handle, settings, keyring)?;
    let bans = read_bans(&settings.bans)?;
    // The node has the earlier bans, which count towards the limit. It is not locked while their signatures are checked.
    check_bans(&handle.with_node(|node| node.keyring().clone()), &bans)?;
    warn_of_exclusion(handle, &keyring);
    // Nothing has changed if this fails. `reconfigure` cannot fail, because loading the settings has validated the parameters.
    overrides.tags.reload(handle, settings.tags()).map_err(Problem::usage)?;
    let reconfigured = handle.with(|node, now| node.reconfigure(now, settings.protocol.clone()));
    reconfigured.map_err(|error| Problem::usage(error.to_string()))?;
    let keys_changed = overrides.keys.reload(handle, keyring);
    apply_bans(handle, &bans);
    Ok(Applied { keys_changed, is_same_identity })
}

/// Returns the keyring of the settings, and whether they have the identity of the node. That cannot change while it runs.
fn with_own_identity(
    handle: &impl NodeAccess,
    settings: &Settings,
    mut keyring: Keyring,
) -> Result<(Keyring, bool), Problem> {
    let mut identified = keyring.clone();
    identify(settings, &mut identified)?;
    // A new `identity` is reported like any setting that needs a restart.
    let Some(own) = handle.with_node(|node| node.keyring().identity().cloned()) else {
        return Ok((keyring, true));
    };
    let is_same_identity = identified.identity().map(Identity::issued) == Some(own.issued());
    // Also if the settings have no identity: the node would otherwise keep its requirement. Fails without a key.
    let _plain = keyring.set_identity(own, settings.identity_required);
    Ok((keyring, is_same_identity))
}

/// Names the members that a new `identity_required` excludes. They would otherwise fail without an explanation.
fn warn_of_exclusion(handle: &impl NodeAccess, keyring: &Keyring) {
    let excluded: Vec<_> = handle.with_node(|node| match keyring.requires_identity() {
        true if !node.keyring().requires_identity() => {
            let others = node.members().filter(|member| !member.has_identity());
            others.map(|member| show(member.name())).collect()
        }
        _ => Vec::new(),
    });
    if !excluded.is_empty() {
        let excluded = excluded.join(", ");
        warn(&format!(
            "identity_required excludes the members without an identity: {excluded}. Sign identities for them, or remove the setting"
        ));
    }
}

/// Describes the settings that have changed, of those for which `is_relevant` returns true.
fn describe_changes(old: &Settings, new: &Settings, is_relevant: impl Fn(&Setting) -> bool) -> Vec<String> {
    let changes = all_settings().filter(|setting| is_relevant(setting)).filter_map(|setting| {
        let name = new.name_of(setting);
        let (old, new) = ((setting.show)(old), (setting.show)(new));
        let (old, new) = (old != new).then_some((old, new))?;
        let show = |value: Option<String>| value.unwrap_or_else(|| "not set".into());
        Some(format!("{name} is {}, was {}", show(new), show(old)))
    });
    changes.collect()
}

fn print_reloaded(output: &Output, ReloadOutcome { changed, needs_restart }: &ReloadOutcome) {
    let line = || {
        let mut parts =
            if changed.is_empty() { vec!["nothing changed".to_owned()] } else { vec![changed.join("; ")] };
        if !needs_restart.is_empty() {
            parts.push(format!("restart to change {}", needs_restart.join(", ")));
        }
        Line::new(Label::info("reloaded"), "", parts.join("; "))
    };
    let object =
        || json::object(json!({"event": "reloaded", "changed": changed, "needs_restart": needs_restart}));
    output.queue(line, object);
}

fn print_refused(output: &Output, problem: &Problem) {
    let reason = problem.to_string();
    let line = || Line::new(Label::bad("not reloaded"), "", format!("the node keeps its settings: {reason}"));
    output.queue(line, || json::object(json!({"event": "reload_refused", "reason": reason})));
}
