//! Compares what members know of each other with the truth.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::{Contact, Instant, State};

use super::{MemberRun, Parties};

/// Time after which a member that is known to be alive is also known with its topics.
const TOPICS_KNOWN: Duration = Duration::from_secs(3);

/// The view that each running member has of each other one, by observer and subject.
#[derive(Default)]
pub(super) struct Views {
    all: BTreeMap<(u32, u32), View>,
    /// The members that believe to be the last one, and since when. The laws of membership compare that with the truth.
    last_since: BTreeMap<u32, Instant>,
    /// The members whose other seeds or saved peers do not respond.
    presumed_first: BTreeSet<u32>,
    /// The last time at which an observer has considered a crashed process of a subject alive; `None` while it does.
    stale: BTreeMap<(u32, u32), Option<Instant>>,
}

struct View {
    run: u32,
    /// A suspect counts as alive, because members still send to it.
    state: State,
    since: Instant,
    /// End of the last time in which the subject counted as dead.
    dead_until: Option<Instant>,
}

impl Views {
    pub(super) fn record(&mut self, now: Instant, observer: u32, subject: MemberRun, state: State) {
        let state = if state == State::Suspect { State::Alive } else { state };
        if let Some(end @ None) = self.stale.get_mut(&(observer, subject.member))
            && self
                .all
                .get(&(observer, subject.member))
                .is_none_or(|view| (view.run, view.state) != (subject.run, state))
        {
            *end = Some(now);
        }
        let new = View { run: subject.run, state, since: now, dead_until: None };
        match self.all.get_mut(&(observer, subject.member)) {
            Some(view) if (view.run, view.state) == (subject.run, state) => {}
            Some(view) if view.state == State::Dead => *view = View { dead_until: Some(now), ..new },
            Some(view) => *view = View { dead_until: view.dead_until, ..new },
            None => drop(self.all.insert((observer, subject.member), new)),
        }
    }

    /// Records the crash of a member, which those that consider it alive have yet to detect.
    pub(super) fn record_crash(&mut self, member: u32) {
        for (&(observer, subject), view) in &self.all {
            if subject == member && view.state == State::Alive {
                self.stale.insert((observer, subject), None);
            }
        }
    }

    /// Whether one of these members has considered a crashed process of another one alive at any time from `since` on.
    pub(super) fn were_stale(&self, parties: Parties, since: Instant) -> bool {
        let has_lasted = |end: &Option<Instant>| end.is_none_or(|end| since <= end);
        match parties {
            Parties::Path { from, to } => {
                [(from, to), (to, from)].iter().filter_map(|pair| self.stale.get(pair)).any(has_lasted)
            }
            Parties::Around(_) => self.stale.values().any(has_lasted),
        }
    }

    pub(super) fn record_contact(&mut self, now: Instant, observer: u32, contact: Contact) {
        if contact == Contact::PresumedFirst {
            self.presumed_first.insert(observer);
        } else {
            self.presumed_first.remove(&observer);
        }
        if contact == Contact::Last {
            self.last_since.entry(observer).or_insert(now);
        } else {
            self.last_since.remove(&observer);
        }
    }

    pub(super) fn last_member_since(&self, observer: u32) -> Option<Instant> {
        self.last_since.get(&observer).copied()
    }

    /// Removes the views of a member whose process has ended.
    pub(super) fn forget(&mut self, now: Instant, observer: u32) {
        for (_, end) in self.stale.range_mut((observer, 0)..=(observer, u32::MAX)) {
            end.get_or_insert(now);
        }
        self.all.retain(|&(other, _), _| other != observer);
    }

    /// Whether these members have had a wrong view of each other at any time from `since` on.
    pub(super) fn were_wrong(&self, parties: Parties, since: Instant, running: &BTreeSet<MemberRun>) -> bool {
        let is_wrong = |a, b| self.was_wrong(a, b, since, running) || self.was_wrong(b, a, since, running);
        match parties {
            Parties::Path { from, to } => is_wrong(from, to),
            Parties::Around(member) => {
                let known = self.of(member).map(|(subject, _)| subject);
                known.chain(running.iter().copied()).any(|other| is_wrong(member, other.member))
            }
        }
    }

    /// Whether the observer has considered the subject dead at any time from `since` on.
    pub(super) fn was_dead(&self, observer: u32, subject: u32, since: Instant) -> bool {
        let Some(view) = self.all.get(&(observer, subject)) else { return false };
        view.state == State::Dead || view.dead_until >= Some(since)
    }

    /// Returns the time since which the observer considers this run alive.
    pub(super) fn alive_since(&self, observer: u32, subject: MemberRun) -> Option<Instant> {
        let view = self.all.get(&(observer, subject.member))?;
        (view.run == subject.run && view.state == State::Alive).then_some(view.since)
    }

    /// Returns the members that the observer knows, other than those that have left.
    pub(super) fn peers(&self, observer: u32) -> Vec<MemberRun> {
        self.of(observer).filter(|(_, view)| view.state != State::Left).map(|(subject, _)| subject).collect()
    }

    pub(super) fn live_peers(&self, observer: u32) -> Vec<MemberRun> {
        self.of(observer).filter(|(_, view)| view.state == State::Alive).map(|(subject, _)| subject).collect()
    }

    /// Returns whether a member has declared another one dead or misses one since its start, and knows no live one.
    pub(super) fn has_lost_peers(&self, observer: u32) -> bool {
        let has =
            |state| self.of(observer).any(|(other, view)| other.member != observer && view.state == state);
        has(State::Dead) && !has(State::Alive) || self.presumed_first.contains(&observer)
    }

    fn of(&self, observer: u32) -> impl Iterator<Item = (MemberRun, &View)> {
        let views = self.all.range((observer, 0)..=(observer, u32::MAX));
        views.map(|(&(_, member), view)| (MemberRun { member, run: view.run }, view))
    }

    fn was_wrong(&self, observer: u32, subject: u32, since: Instant, running: &BTreeSet<MemberRun>) -> bool {
        if observer == subject || run_of(observer, running).is_none() {
            return false;
        }
        let Some(view) = self.all.get(&(observer, subject)) else {
            return run_of(subject, running).is_some();
        };
        let believed = (view.state == State::Alive).then_some(view.run);
        believed != run_of(subject, running) || since < view.since + TOPICS_KNOWN
    }
}

/// Returns the current run of a member; `None` if it is down.
pub(super) fn run_of(member: u32, running: &BTreeSet<MemberRun>) -> Option<u32> {
    running.range(MemberRun { member, run: 0 }..=MemberRun { member, run: u32::MAX }).next().map(|it| it.run)
}
