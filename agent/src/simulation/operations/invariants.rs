//! What must hold after each step.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use swim_core::Node;

use super::process::{Lent, Process};
use super::world::World;
use super::{ROLE, Stop};
use crate::clock::today;
use crate::commands::check::cluster::ClusterView;
use crate::config::{Settings, StatePath, all_settings};
use crate::control::members;
use crate::credentials::fingerprints;
use crate::files::with_suffix;
use crate::problem::Problem;
use crate::registers::is_tag;
use crate::reports::messages::UserEvent;
use crate::simulation::{addr, name};
use crate::trouble::TroubleKind;

/// What the settings and an operator's commands decide about a node.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Configuration {
    /// Including those of services.
    tags: String,
    sealing_key: String,
    other_keys: BTreeSet<String>,
    requires_identity: bool,
}

impl Configuration {
    fn of(node: &Node) -> Self {
        let mut keys = fingerprints(node.keyring()).into_iter();
        Self {
            tags: tags(node),
            sealing_key: keys.next().expect("each node has a key"),
            other_keys: keys.collect(),
            requires_identity: node.keyring().requires_identity(),
        }
    }
}

/// Returns the tags of a node as a handler reads them.
fn tags(node: &Node) -> String {
    let tags = node.local().listed_registers().filter(|(key, _)| is_tag(key));
    tags.map(|(key, value)| format!("{key}={}", value.escape_ascii())).collect::<Vec<_>>().join(",")
}

fn expect_equal<T: PartialEq + std::fmt::Debug>(what: &str, found: &T, expected: &T) -> Result<(), String> {
    if found == expected { Ok(()) } else { Err(format!("{what}: {found:?} instead of {expected:?}")) }
}

/// A reload equals a restart.
impl World<'_> {
    /// Starts a node outside the cluster, with these settings and a copy of the host's files.
    pub(super) fn after_restart(&self, host: usize, settings: Settings) -> Result<Configuration, String> {
        let (state, copy) = (settings.state_file().expect("a state"), self.folder.path().join("copy"));
        fs::write(&copy, self.node(host).snapshot()).expect("a file");
        for suffix in [".tags", ".keys"] {
            // Either file may not exist.
            let _ = fs::remove_file(with_suffix(&copy, suffix));
            let _ = fs::hard_link(with_suffix(&state, suffix), with_suffix(&copy, suffix));
        }
        let (settings, now) = (Settings { state: StatePath::At(copy), ..settings }, self.now());
        let (process, mut talk) =
            Process::start(settings, &addr(0, host), [0; 32], now).map_err(|why| why.to_string())?;
        process.run_checks(&Lent { talk: RefCell::new(&mut talk), now }, self.hosts[host].is_healthy);
        Ok(Configuration::of(talk.node()))
    }

    /// Checks that a restart with the current files would change nothing.
    pub(super) fn check_restart(&mut self, host: usize) -> Result<(), String> {
        let running = self.after_checks(host);
        let restarted = self.after_restart(host, self.process(host).settings.clone())?;
        expect_equal("a restart gives", &restarted, &running)
    }

    /// Checks a reloaded node against one that has started with the files from before the reload.
    pub(super) fn check_reload(&mut self, host: usize, restarted: &Configuration) -> Result<(), String> {
        expect_equal("the reload gives", &self.after_checks(host), restarted)
    }

    pub(super) fn check_refusal(
        &mut self,
        host: usize,
        settings: Result<Settings, Problem>,
    ) -> Result<(), String> {
        let before = Configuration::of(self.node(host));
        if settings
            .and_then(|settings| self.with(host, |node, process| process.reload(node, settings)))
            .is_ok()
        {
            return Err("a reload with a mistake succeeds".into());
        }
        expect_equal("a refused reload gives", &Configuration::of(self.node(host)), &before)?;
        self.check_restart(host)
    }

    fn after_checks(&mut self, host: usize) -> Configuration {
        let is_healthy = self.hosts[host].is_healthy;
        self.with(host, |node, process| process.run_checks(node, is_healthy));
        Configuration::of(self.node(host))
    }
}

impl World<'_> {
    /// Checks that the host's file gives the same settings after an editor on Windows has saved it.
    pub(super) fn check_line_ends(&self, host: usize) -> Result<(), String> {
        let mut file = self.hosts[host].file.clone();
        file.line_end = "\r\n";
        let saved = file.load(self.credentials, None).map_err(|why| why.to_string())?;
        for setting in all_settings() {
            let [found, expected] = [&saved, &self.process(host).settings].map(setting.show);
            expect_equal(&format!("with CRLF, {} is", setting.key), &found, &expected)?;
        }
        Ok(())
    }
}

/// Alerts and scripts.
impl World<'_> {
    pub(super) fn check_all(&self) -> Result<(), String> {
        for host in self.running() {
            let role = self.node(host).local().register(ROLE).map(|role| role.escape_ascii().to_string());
            expect_equal(&format!("n{host} has the role"), &role, &self.hosts[host].role)?;
            let troubles = self.process(host).troubles.iter();
            let failed =
                troubles.filter(|it| it.kind == TroubleKind::Failed).map(|it| it.member.clone()).collect();
            expect_equal(&format!("n{host} loses reports"), &self.process(host).lost_reports, &0)?;
            self.check_alerts(host, &failed)?;
            self.check_maintenances(host)?;
            self.check_scripts(host, &failed)?;
            self.check_user_events(host)?;
        }
        Ok(())
    }

    fn check_alerts(&self, host: usize, failed: &BTreeSet<String>) -> Result<(), String> {
        for member in 0..self.hosts.len() {
            if let Some(expected) = self.should_alert(host, member) {
                let what = format!("n{host} alerts for n{member}");
                expect_equal(&what, &failed.contains(&name(member)), &expected)?;
            }
        }
        Ok(())
    }

    /// Returns `None` if either is right.
    fn should_alert(&self, host: usize, member: usize) -> Option<bool> {
        let member = &self.hosts[member];
        let Some(outage) = &member.outage else { return Some(false) };
        if !outage.witnesses.contains(&host) {
            return None;
        }
        if outage.stop == Stop::Leave || outage.is_removed || outage.is_banned || member.maintenance.is_some()
        {
            return Some(false);
        }
        let maintainers = member.maintainers.iter().filter(|(by, _)| self.hosts[**by].outage.is_none());
        match maintainers.map(|(_, maintainer)| maintainer.is_current).max() {
            None => Some(true),
            Some(true) => Some(false),
            // See docs/known-issues.md: the host that began the maintenance was down while the member ran.
            Some(false) => None,
        }
    }

    /// Checks the list of `swim maintenance`, which `off --member` also reads to find one that remains.
    fn check_maintenances(&self, host: usize) -> Result<(), String> {
        let members = members::all(self.node(host), &self.process(host).departures, self.now());
        let cluster = ClusterView::new(members, today());
        let listed = cluster.in_maintenance();
        for (number, member) in self.hosts.iter().enumerate() {
            let mut days = member.maintenance;
            if let Some(outage) = &member.outage {
                // `--member` is only for a member that the node lists as failed.
                let is_failure = outage.stop != Stop::Leave && !outage.is_removed && !outage.is_banned;
                if !is_failure
                    || !outage.witnesses.contains(&host)
                    || self.should_alert(host, number).is_none()
                {
                    continue;
                }
                let maintainers =
                    member.maintainers.iter().filter(|(by, _)| self.hosts[**by].outage.is_none());
                days = days.max(maintainers.map(|(_, maintainer)| maintainer.days).max());
            }
            let found = listed.get(&*name(number)).map(|maintenance| maintenance.reason.clone());
            let what = format!("n{host} lists n{number} in maintenance for days");
            expect_equal(&what, &found, &days.map(|days| days.to_string()))?;
        }
        Ok(())
    }

    fn check_user_events(&self, host: usize) -> Result<(), String> {
        let Process { script, quick_script, .. } = self.process(host);
        let due = &self.hosts[host].due_user_events;
        let names: BTreeSet<_> = due.iter().map(|event| &event.name).collect();
        for name in names {
            // Events of different names can overtake each other.
            let times = |events: &[UserEvent], is_wanted: &dyn Fn(&UserEvent) -> bool| -> Vec<u64> {
                events.iter().filter(|it| it.name == *name && is_wanted(it)).map(|it| it.time).collect()
            };
            let all = times(due, &|_| true);
            let what = format!("a quick script on n{host} runs for {name} at");
            expect_equal(&what, &times(&quick_script.user_events, &|_| true), &all)?;
            if script.is_idle() {
                // In the queue of a slow script, an event also replaces those of earlier bursts.
                let is_kept = |event: &UserEvent| !event.coalesce || all.last() == Some(&event.time);
                let what = format!("a script on n{host} runs for {name} at");
                expect_equal(&what, &times(&script.user_events, &is_kept), &times(due, &is_kept))?;
            }
        }
        Ok(())
    }

    fn check_scripts(&self, host: usize, failed: &BTreeSet<String>) -> Result<(), String> {
        let Process { script, quick_script, alert_script, .. } = self.process(host);
        let members: BTreeMap<_, _> =
            self.running().into_iter().map(|it| (name(it), tags(self.node(it)))).collect();
        expect_equal(&format!("a quick script on n{host} has"), &quick_script.members, &members)?;
        for (due, member) in &self.hosts[host].due_events {
            if !quick_script.history.iter().any(|(change, names)| change == due && names.contains(member)) {
                return Err(format!("no handler on n{host} runs for {} of {member}", due.as_str()));
            }
        }
        if script.is_idle() {
            expect_equal(&format!("a script on n{host} has"), &script.members, &members)?;
            expect_equal(&format!("a script on n{host} sees"), &script.history, &quick_script.history)?;
        }
        if alert_script.is_idle() {
            // Flap damping delays the end of a trouble that has recurred.
            let may_linger =
                |member: &String| (0..self.hosts.len()).any(|it| name(it) == *member && self.has_flapped(it));
            let mut alerts = alert_script.alerts.clone();
            alerts.retain(|member| failed.contains(member) || !may_linger(member));
            expect_equal(&format!("the alerts of a script on n{host} are"), &alerts, failed)?;
        }
        Ok(())
    }

    /// Whether a failure of a member may have been reported twice.
    fn has_flapped(&self, member: usize) -> bool {
        self.hosts[member].outages + self.hosts[member].maintenances > 1
    }
}
