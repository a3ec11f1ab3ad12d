//! The responses of the members in one round of `swim check`, and the states that follow from them.
//!
//! The members, the views and the lists are read one after the other, so they can disagree in any way.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use serf_rpc::{Member, Status};
use swim_talk::VoterState;

use crate::control::{RemoteTrouble, RemoteVoter, View};
use crate::registers::{MAINTENANCE, Maintenance, maintained_member};

#[derive(Clone)]
pub(crate) struct ClusterView {
    /// All members by name, from the view of the connected node.
    pub(crate) members: BTreeMap<String, Member>,
    /// Responses of the members; `None` if a member does not support the query.
    pub(crate) views: BTreeMap<String, Option<View>>,
    /// Alive members by the hash of the list in [`View::alive`]; empty if all members agree.
    pub(crate) lists: BTreeMap<u64, BTreeSet<String>>,
    /// Date of the round, which decides whether a maintenance has ended.
    date: SystemTime,
}

/// Whether all members consider one alive, and whether it responds.
#[derive(Clone, Copy)]
pub(super) enum Presence<'a> {
    Responds,
    /// It is alive and supports the query, but has not responded.
    Silent,
    /// Only some members consider it alive.
    Disputed,
    /// It has appeared during the round, so nothing else is known about it.
    JustJoined,
    /// It has no known topics, so the query was not sent to it. After a restart at another address, a member is alive for some
    /// seconds before its topics arrive, and cannot be told from an application without messaging.
    Unasked,
    /// Its program does not support the query.
    CannotRespond,
    /// It has another version of messaging, so no query, event or lock reaches it.
    OtherVersion,
    Banned,
    Failed(&'a Member),
    /// It has left, or has never joined.
    Absent,
}

/// Whether holders of locks can count on a voter.
#[derive(Clone, Copy)]
pub(super) enum Voter {
    /// It grants locks, and holders have had the time to renew their leases with it.
    Ready,
    /// It runs in an application, which does not report its state.
    Embedded,
    /// It waits for the counters of the other voters.
    Recovering,
    /// It reports another reason why it is not ready, such as its recent start.
    Unready,
    /// Its own settings have no voters.
    WithoutLocks,
    /// It has not responded, or not all members reach it.
    Unconfirmed,
    /// It has failed, or is banned.
    Down,
    /// It has left, or has never joined.
    Absent,
}

impl ClusterView {
    /// Returns a cluster in which no member has responded yet.
    pub(crate) fn new(members: Vec<Member>, date: SystemTime) -> Self {
        let members = members.into_iter().map(|member| (member.name.clone(), member)).collect();
        Self { members, views: BTreeMap::new(), lists: BTreeMap::new(), date }
    }

    pub(super) fn presence(&self, name: &str) -> Presence<'_> {
        let member = self.members.get(name);
        let alive = member.filter(|member| member.status == Status::Alive);
        let response = self.views.get(name);
        if alive.is_some_and(|member| member.other_version) {
            return Presence::OtherVersion;
        }
        // Members that publish their version support the query.
        if response.is_none() && alive.is_some_and(|member| member.version.is_some()) {
            return Presence::Silent;
        }
        let is_listed = self.lists.values().any(|names| names.contains(name));
        if is_listed && self.is_missing_in_a_list(name) {
            return Presence::Disputed;
        }
        if let Some(member) = alive {
            return match response {
                Some(Some(_)) => Presence::Responds,
                None if member.without_topics => Presence::Unasked,
                Some(None) | None => Presence::CannotRespond,
            };
        }
        match member.filter(|member| member.status == Status::Failed) {
            _ if is_listed => Presence::JustJoined,
            Some(member) if member.identity.as_deref() == Some("banned") => Presence::Banned,
            Some(member) => Presence::Failed(member),
            None => Presence::Absent,
        }
    }

    /// Returns the state of one of the [voters](Self::voters).
    pub(super) fn voter(&self, name: &str) -> Voter {
        if let Some(Some(view)) = self.views.get(name) {
            match view.voter {
                _ if view.voters.is_empty() => return Voter::WithoutLocks,
                Some(RemoteVoter::Known(VoterState::Recovering)) => return Voter::Recovering,
                Some(_) => return Voter::Unready,
                None => {}
            }
        }
        match self.presence(name) {
            Presence::Responds => Voter::Ready,
            Presence::CannotRespond => Voter::Embedded,
            // Each voter has a topic, so an unasked one is not merely unable to respond.
            Presence::Silent
            | Presence::Disputed
            | Presence::JustJoined
            | Presence::Unasked
            | Presence::OtherVersion => Voter::Unconfirmed,
            Presence::Banned | Presence::Failed(_) => Voter::Down,
            Presence::Absent => Voter::Absent,
        }
    }

    /// Whether the cluster gets its first voters host by host. No lock exists yet that the next restart could end.
    pub(super) fn is_getting_first_voters(&self) -> bool {
        let voters: Vec<_> = self.voters().into_iter().map(|name| self.voter(name)).collect();
        voters.iter().all(|voter| matches!(voter, Voter::WithoutLocks | Voter::Recovering))
            && voters.iter().any(|voter| matches!(voter, Voter::WithoutLocks))
    }

    /// Returns the members in maintenance, also those that have left. Tags of other members count only for one that has failed.
    pub(crate) fn in_maintenance(&self) -> BTreeMap<&str, Maintenance> {
        let by_others = self.alive().flat_map(|member| &member.tags).filter_map(|(key, value)| {
            let member = self.members.get(maintained_member(key)?)?;
            (member.status == Status::Failed).then_some((member, value))
        });
        let own = self.members.values().filter_map(|member| Some((member, member.tags.get(MAINTENANCE)?)));
        let all = by_others
            .chain(own)
            .filter_map(|(member, value)| Some((&*member.name, Maintenance::read(value)?)));
        let mut in_force: Vec<_> = all.filter(|(_, maintenance)| self.date < maintenance.until).collect();
        // Of several for one member, the map keeps the last.
        in_force.sort_by_key(|(_, maintenance)| maintenance.until);
        in_force.into_iter().collect()
    }

    /// Returns the members that have not left.
    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| matches!(member.status, Status::Alive | Status::Failed))
    }

    pub(super) fn alive(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|member| member.status == Status::Alive)
    }

    pub(super) fn is_member(&self, name: &str) -> bool {
        self.members().any(|member| member.name == name)
    }

    pub(super) fn has_alive(&self, count: u32) -> bool {
        usize::try_from(count) == Ok(self.alive().count())
    }

    pub(super) fn is_missing_in_a_list(&self, name: &str) -> bool {
        self.lists.values().any(|names| !names.contains(name))
    }

    /// Returns the names that any member lists as lock voters.
    pub(super) fn voters(&self) -> BTreeSet<&str> {
        self.known_views().flat_map(|(_, view)| &view.voters).map(String::as_str).collect()
    }

    pub(super) fn known_views(&self) -> impl Iterator<Item = (&str, &View)> {
        self.views.iter().filter_map(|(name, view)| Some((&**name, view.as_ref()?)))
    }

    /// Returns the troubles of all views, each with the member that reports it.
    pub(super) fn troubles(&self) -> impl Iterator<Item = (&str, &RemoteTrouble)> {
        self.known_views().flat_map(|(by, view)| view.troubles.iter().map(move |trouble| (by, trouble)))
    }

    /// Whether any member has seen the process of this one end.
    pub(super) fn has_exited(&self, name: &str) -> bool {
        self.members.get(name).is_some_and(|member| member.exited)
            || self.troubles().any(|(_, trouble)| trouble.member == name && trouble.is_exit())
    }

    /// Returns the connected node if no other member has responded.
    pub(super) fn only_responder(&self) -> Option<&str> {
        self.views.keys().next().filter(|_| self.views.len() == 1).map(String::as_str)
    }
}
