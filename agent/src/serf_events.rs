//! Events in the form and at the pace in which Serf delivers them to scripts and clients.
//!
//! Bursts are coalesced first. Then each subscriber receives the events from its own queue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serf_rpc::Change;
use swim_core::{Entry, Fact, Name, ZONE, read_zone};
use swim_driver::ChannelState;

use crate::clock::Clock;
use crate::reports::messages::{Query, UserEvent};
use crate::reports::{Feed, Membership, Report};
use crate::sync::{Hub, Item, Queue, Received};
use crate::tasks;
use crate::trouble::Trouble;

#[derive(Debug)]
pub(crate) enum SerfEvent {
    /// All of these members have changed in the same way.
    Members {
        change: Change,
        members: Vec<Entry>,
    },
    /// These members have changed in the burst of their join, which contains the change. Only subscribers that receive
    /// no joins get this event, as an update.
    UpdateInJoin(Vec<Entry>),
    User(UserEvent),
    /// Any subscriber may answer.
    Query(Arc<Query>),
    /// A write to a state channel. Serf has no such event, so only handlers receive it.
    Channel(ChannelChange),
    /// The beginning or end of a trouble. Serf has no such event, so only handlers receive it.
    Trouble {
        trouble: Trouble,
        begins: bool,
        audience: Audience,
    },
}

/// The latest write to a state channel.
#[derive(Debug)]
pub(crate) struct ChannelChange {
    pub(crate) channel: Arc<str>,
    pub(crate) writer: Name,
    /// `None` after a removal.
    pub(crate) value: Option<Vec<u8>>,
}

impl From<ChannelState> for ChannelChange {
    fn from(state: ChannelState) -> Self {
        let value = (!state.is_removed).then(|| state.value.to_vec());
        Self { channel: state.channel, writer: state.writer, value }
    }
}

/// Handlers that an event about a trouble is for. A symptom may become a trouble and back, so each has its own events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    /// Handlers for `trouble`, which get no symptoms and no advisory troubles.
    AllKinds,
    /// Handlers for `trouble:KIND`.
    OneKind,
}

/// A user event replaces an older one with the same name if both can be coalesced. An event about a trouble or a
/// channel replaces an older one about it.
impl Item for SerfEvent {
    fn replaces(&self, older: &Self) -> bool {
        match (self, older) {
            (Self::User(event), Self::User(older)) => {
                event.coalesce && older.coalesce && event.name == older.name && event.time > older.time
            }
            (
                Self::Trouble { trouble, audience, .. },
                Self::Trouble { trouble: older, audience: of_older, .. },
            ) => trouble == older && audience == of_older,
            (Self::Channel(state), Self::Channel(older)) => state.channel == older.channel,
            _ => false,
        }
    }
}

/// Starts converting the reports of a feed, until that ends.
pub(crate) fn start(feed: &Feed, clock: Clock) -> Hub<SerfEvent> {
    let (events, reports) = (Hub::default(), feed.subscribe());
    let publisher = events.clone();
    tasks::spawn(async move { convert(&publisher, &reports, clock).await }).detach();
    events
}

async fn convert(events: &Hub<SerfEvent>, reports: &Queue<Report>, clock: Clock) {
    let mut coalescer = Coalescer::default();
    let publish = |due: Vec<SerfEvent>| due.into_iter().for_each(|event| events.publish(&Arc::new(event)));
    loop {
        let until_due = coalescer.due().map(|due| due.saturating_sub(clock.now()));
        match tasks::within(until_due, reports.next()).await {
            None => publish(coalescer.take_due(clock.now())),
            Some(Some(Received::Item(report))) => publish(coalescer.add(&report, clock.now())),
            Some(Some(Received::Missed(count))) => events.miss(count),
            Some(None) => break,
        }
    }
    publish(coalescer.take_all());
    events.end();
}

/// A burst ends after this time without an event, or when it has lasted for `BURST_MAX`.
const BURST_GAP: Duration = Duration::from_secs(1);
const BURST_MAX: Duration = Duration::from_secs(3);
/// Time in which the first tags of a member follow its join. They arrive in the same packets.
const FIRST_TAGS_TIME: Duration = Duration::from_millis(20);
/// Time without another failure after which the failed members of an unreachable zone are reported.
const ZONE_GAP: Duration = Duration::from_secs(20);

#[derive(Default)]
pub(crate) struct Coalescer {
    /// Changes of members in the current burst.
    changes: BTreeMap<Name, MemberChange>,
    change_burst: Option<Burst>,
    /// Latest user event of each name in the current burst.
    events: Vec<UserEvent>,
    event_burst: Option<Burst>,
    /// Last published change of each member.
    published: BTreeMap<Name, (Change, Entry)>,
    zones: UnreachableZones,
}

/// Result of several changes of one member.
struct MemberChange {
    last: Change,
    member: Entry,
    /// How the published process has ended before the last change, and its last state.
    end: Option<(Change, Entry)>,
    /// Time of the last change, apart from updates that a join has absorbed.
    since: Duration,
    /// Whether such an update was more than the arrival of the first tags.
    has_changed_since_join: bool,
}

/// Times of the first and the last event.
#[derive(Clone, Copy)]
struct Burst {
    first: Duration,
    last: Duration,
}

impl Burst {
    fn extend(burst: &mut Option<Self>, now: Duration) {
        *burst = Some(Self { first: burst.map_or(now, |burst| burst.first), last: now });
    }

    fn end(self) -> Duration {
        (self.last + BURST_GAP).min(self.first + BURST_MAX)
    }
}

impl Coalescer {
    /// Adds a report. Returns the events that are published without delay.
    pub(crate) fn add(&mut self, report: &Report, now: Duration) -> Vec<SerfEvent> {
        match report {
            Report::Membership(Membership { fact: Fact::Banned { .. }, member: Some(member) }) => {
                return vec![SerfEvent::Members { change: Change::Banned, members: vec![member.clone()] }];
            }
            Report::Membership(membership) => self.add_fact(membership, now),
            Report::Event(event) if event.coalesce => {
                Burst::extend(&mut self.event_burst, now);
                // Two events with the same name and time were sent concurrently, so both are published.
                self.events.retain(|other| other.name != event.name || other.time >= event.time);
                if !self.events.iter().any(|other| other.name == event.name && other.time > event.time) {
                    self.events.push(event.clone());
                }
            }
            Report::Event(event) => {
                // It must not overtake an earlier event of its name. Other names keep waiting, so that they still coalesce.
                let earlier = self.events.extract_if(.., |other| other.name == event.name);
                let mut due: Vec<_> = earlier.map(SerfEvent::User).collect();
                if self.events.is_empty() {
                    self.event_burst = None;
                }
                due.push(SerfEvent::User(event.clone()));
                return due;
            }
            Report::Query(query) => return vec![SerfEvent::Query(query.clone())],
            Report::Log(_) => {}
        }
        Vec::new()
    }

    fn add_fact(&mut self, Membership { fact, member }: &Membership, now: Duration) {
        match fact {
            Fact::ZoneUnreachable { zone } => {
                let members = self
                    .published
                    .values()
                    .filter(|(change, member)| is_present(*change) && zone_of(member) == Some(&**zone));
                self.zones.begin(zone, members.count());
            }
            Fact::ZoneReachable { zone } => {
                let failed = self.zones.end(zone);
                self.add_failed(failed, now);
            }
            // The lost events may include the end of an outage.
            Fact::Lagged { .. } => {
                let failed = self.zones.end_all();
                self.add_failed(failed, now);
            }
            _ => {}
        }
        let change = match fact {
            Fact::Joined { .. } => Change::Join,
            Fact::Left { .. } => Change::Leave,
            Fact::Failed { .. } => Change::Failed,
            Fact::Forgotten { .. } => Change::Reap,
            Fact::Updated { .. } | Fact::AddressChanged { .. } | Fact::Restarted { .. } => Change::Update,
            // Serf has no event for the others.
            _ => return,
        };
        let member = match fact {
            // The node no longer knows its registers, unless an operator has pruned it.
            Fact::Forgotten { member: name } => {
                self.published.get(name).map(|(_, published)| published).or(member.as_ref()).cloned()
            }
            _ => member.clone(),
        };
        let Some(member) = member else { return };
        self.zones.remove(&member.peer.name);
        if change != Change::Failed || !self.zones.add_failed(&member, now) {
            self.add_change(change, member, now);
        }
    }

    fn add_failed(&mut self, members: Vec<Entry>, now: Duration) {
        members.into_iter().for_each(|member| self.add_change(Change::Failed, member, now));
    }

    fn add_change(&mut self, change: Change, member: Entry, now: Duration) {
        Burst::extend(&mut self.change_burst, now);
        let name = member.peer.name.clone();
        // Updates with the registers of a new member follow its join immediately.
        if change == Change::Update
            && let Some(join) = self.changes.get_mut(&name).filter(|earlier| earlier.last == Change::Join)
        {
            let only_adds =
                join.member.registers.iter().all(|(key, value)| member.registers.get(key) == Some(value));
            join.has_changed_since_join |= !only_adds || now > join.since + FIRST_TAGS_TIME;
            join.member = member;
            return;
        }
        let (last, end) = match (self.changes.remove(&name), change) {
            (None, _) => (change, None),
            (
                Some(MemberChange {
                    last: Change::Leave, member, end: None | Some((Change::Failed, _)), ..
                }),
                _,
            ) => (change, Some((Change::Leave, member))),
            (Some(MemberChange { last: Change::Failed, member, end: None, .. }), _) => {
                (change, Some((Change::Failed, member)))
            }
            (Some(MemberChange { end, .. }), _) => (change, end),
        };
        self.changes
            .insert(name, MemberChange { last, member, end, since: now, has_changed_since_join: false });
    }

    /// Returns the time at which [`take_due`](Self::take_due) has events, unless more are added.
    pub(crate) fn due(&self) -> Option<Duration> {
        let bursts = self.change_burst.into_iter().chain(self.event_burst).map(Burst::end);
        bursts.chain(self.zones.due()).min()
    }

    /// Returns the events of bursts that have ended.
    pub(crate) fn take_due(&mut self, now: Duration) -> Vec<SerfEvent> {
        let failed = self.zones.take_due(now);
        self.add_failed(failed, now);
        let has_ended = |burst: Option<Burst>| burst.is_some_and(|burst| burst.end() <= now);
        let mut due = Vec::new();
        if has_ended(self.change_burst) {
            due.extend(self.take_changes());
        }
        if has_ended(self.event_burst) {
            due.extend(self.take_events());
        }
        due
    }

    fn take_all(&mut self) -> Vec<SerfEvent> {
        let failed = self.zones.end_all();
        self.add_failed(failed, Duration::ZERO);
        let changes = self.take_changes();
        changes.into_iter().chain(self.take_events()).collect()
    }

    fn take_events(&mut self) -> Vec<SerfEvent> {
        self.event_burst = None;
        std::mem::take(&mut self.events).into_iter().map(SerfEvent::User).collect()
    }

    fn take_changes(&mut self) -> Vec<SerfEvent> {
        self.change_burst = None;
        let mut groups: Vec<(Change, Vec<Entry>)> = Vec::new();
        let mut updated = Vec::new();
        for change in std::mem::take(&mut self.changes).into_values() {
            let has_changed_since_join = change.has_changed_since_join;
            for (change, member) in self.publish(change) {
                if change == Change::Join && has_changed_since_join {
                    updated.push(member.clone());
                }
                match groups.iter_mut().find(|(group, _)| *group == change) {
                    Some((_, members)) => members.push(member),
                    None => groups.push((change, vec![member])),
                }
            }
        }
        // A member that has departed, and has then returned or been pruned, is in two groups. Its departure is first.
        groups.sort_by_key(|(change, _)| (is_present(*change), *change == Change::Reap));
        let events = groups.into_iter().map(|(change, members)| SerfEvent::Members { change, members });
        events.chain((!updated.is_empty()).then_some(SerfEvent::UpdateInJoin(updated))).collect()
    }

    /// Returns the events that lead subscribers from the last published change of a member to this one.
    fn publish(&mut self, MemberChange { last, member, end, .. }: MemberChange) -> Vec<(Change, Entry)> {
        let name = member.peer.name.clone();
        let before = self.published.remove(&name);
        if last != Change::Reap {
            self.published.insert(name, (last, member.clone()));
        }
        match before {
            Some((published, before)) if is_present(published) && is_present(last) => {
                let (change, ended) = end.unwrap_or_else(|| (Change::Failed, before.clone()));
                if change == Change::Failed && before.peer.addr == member.peer.addr {
                    // The member has changed, or it has failed and returned.
                    return vec![(Change::Update, member)];
                }
                // Scripts that maintain a list of addresses have to remove the one that they know.
                vec![
                    (change, Entry { peer: before.peer, registers: ended.registers }),
                    (Change::Join, member),
                ]
            }
            // An operator has pruned it right after its departure, which is the event that most scripts handle.
            Some((published, before)) if is_present(published) && last == Change::Reap => {
                vec![end.unwrap_or((Change::Failed, before)), (Change::Reap, member)]
            }
            Some((published, _)) if published == last => Vec::new(),
            _ => vec![(last, member)],
        }
    }
}

/// Whether a member is in the cluster after a change.
fn is_present(change: Change) -> bool {
    matches!(change, Change::Join | Change::Update)
}

fn zone_of(member: &Entry) -> Option<&str> {
    read_zone(member.registers.get(ZONE)?)
}

/// Collects the failures in unreachable zones, whose members are declared dead one after the other.
#[derive(Default)]
struct UnreachableZones(BTreeMap<Arc<str>, UnreachableZone>);

struct UnreachableZone {
    /// Number of members that have not been reported as failed.
    members: usize,
    failed: BTreeMap<Name, Entry>,
    last_failure: Duration,
}

impl UnreachableZones {
    fn begin(&mut self, zone: &Arc<str>, members: usize) {
        let (failed, last_failure) = Default::default();
        self.0.insert(zone.clone(), UnreachableZone { members, failed, last_failure });
    }

    /// Returns the failed members of a zone that is reachable again.
    fn end(&mut self, zone: &str) -> Vec<Entry> {
        self.0.remove(zone).map_or_else(Vec::new, |zone| zone.failed.into_values().collect())
    }

    fn end_all(&mut self) -> Vec<Entry> {
        std::mem::take(&mut self.0).into_values().flat_map(|zone| zone.failed.into_values()).collect()
    }

    /// Adds a failed member. Returns false if its zone is reachable.
    fn add_failed(&mut self, member: &Entry, now: Duration) -> bool {
        let Some(zone) = zone_of(member).and_then(|zone| self.0.get_mut(zone)) else { return false };
        zone.failed.insert(member.peer.name.clone(), member.clone());
        zone.last_failure = now;
        true
    }

    /// Removes a failed member, because its state has changed again.
    fn remove(&mut self, member: &Name) {
        self.0.values_mut().for_each(|zone| drop(zone.failed.remove(member)));
    }

    fn due(&self) -> Option<Duration> {
        self.0.values().filter_map(UnreachableZone::due).min()
    }

    fn take_due(&mut self, now: Duration) -> Vec<Entry> {
        let mut due = Vec::new();
        for zone in self.0.values_mut().filter(|zone| zone.due().is_some_and(|due| due <= now)) {
            zone.members = zone.members.saturating_sub(zone.failed.len());
            due.extend(std::mem::take(&mut zone.failed).into_values());
        }
        due
    }
}

impl UnreachableZone {
    /// The failures are due at once if no other member is left.
    fn due(&self) -> Option<Duration> {
        let gap = if self.failed.len() < self.members { ZONE_GAP } else { Duration::ZERO };
        (!self.failed.is_empty()).then_some(self.last_failure + gap)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use swim_core::{Epoch, Incarnation, Peer, State, ZONE};

    use super::*;

    #[test]
    fn a_later_event_replaces_one_with_its_name_if_both_can_be_coalesced() {
        let event = |name: &str, coalesce, time| {
            SerfEvent::User(UserEvent { name: name.into(), payload: Vec::new(), coalesce, time })
        };
        let deploy = event("deploy", true, 2);
        assert!(deploy.replaces(&event("deploy", true, 1)));
        let others = [event("deploy", true, 2), event("deploy", false, 1), event("restart", true, 1)];
        assert!(!others.iter().any(|older| deploy.replaces(older)));
        assert!(!event("deploy", false, 2).replaces(&event("deploy", true, 1)));
    }

    const SECOND: Duration = Duration::from_secs(1);

    fn report(name: &str, fact: impl FnOnce(Peer) -> Fact) -> Report {
        let peer = Peer {
            name: Name::new(name).expect("a name"),
            addr: SocketAddr::from(([127, 0, 0, 1], 7946)).into(),
            epoch: Epoch::default(),
            incarnation: Incarnation::default(),
            state: State::Alive,
        };
        let member = Some(Entry { peer: peer.clone(), registers: BTreeMap::new() });
        Report::Membership(Membership { fact: fact(peer), member })
    }

    fn joined(name: &str) -> Report {
        report(name, |member| Fact::Joined { member })
    }

    fn updated(name: &str) -> Report {
        report(name, |peer| Fact::Updated { member: peer.name, key: "role".into(), value: None })
    }

    fn failed(name: &str) -> Report {
        report(name, |member| Fact::Failed { member, by: None })
    }

    fn event(name: &str, payload: &str, time: u64) -> Report {
        Report::Event(UserEvent { name: name.into(), payload: payload.into(), coalesce: true, time })
    }

    /// `member-join a b`, `deploy v1`.
    fn words(events: &[SerfEvent]) -> Vec<String> {
        let word = |event: &SerfEvent| match event {
            SerfEvent::Members { change, members } => {
                let names = members.iter().map(|member| format!(" {}", member.peer.name));
                names.fold(change.as_str().to_owned(), |text, name| text + &*name)
            }
            SerfEvent::User(event) => format!("{} {}", event.name, String::from_utf8_lossy(&event.payload)),
            SerfEvent::UpdateInJoin(members) => format!("update of {}", members[0].peer.name),
            SerfEvent::Query(_) => "query".into(),
            SerfEvent::Channel(_) => "channel".into(),
            SerfEvent::Trouble { .. } => "trouble".into(),
        };
        events.iter().map(word).collect()
    }

    /// Returns the events for reports that arrive at the same time.
    fn coalesced(coalescer: &mut Coalescer, reports: &[Report]) -> Vec<String> {
        assert!(reports.iter().all(|report| coalescer.add(report, SECOND).is_empty()));
        assert!(coalescer.take_due(SECOND * 2 - Duration::from_millis(1)).is_empty());
        words(&coalescer.take_due(SECOND * 2))
    }

    #[test]
    fn members_that_join_in_a_burst_cause_one_event() {
        let mut coalescer = Coalescer::default();
        assert_eq!(coalesced(&mut coalescer, &[joined("b"), updated("b"), joined("a")]), ["member-join a b"]);
        assert_eq!(
            coalesced(&mut coalescer, &[updated("b"), failed("a")]),
            ["member-failed a", "member-update b"]
        );
        let forgotten = report("a", |peer| Fact::Forgotten { member: peer.name });
        assert_eq!(coalesced(&mut coalescer, &[forgotten]), ["member-reap a"]);
    }

    #[test]
    fn a_change_soon_after_a_join_is_also_an_update() {
        let mut coalescer = Coalescer::default();
        for (report, millis) in [(joined("a"), 0), (joined("b"), 0), (updated("b"), 1), (updated("a"), 300)] {
            coalescer.add(&report, Duration::from_millis(millis));
        }
        assert_eq!(words(&coalescer.take_due(2 * SECOND)), ["member-join a b", "update of a"]);
    }

    #[test]
    fn opposite_changes_within_a_burst_cancel_out() {
        let mut coalescer = Coalescer::default();
        coalesced(&mut coalescer, &[joined("a")]);
        assert_eq!(coalesced(&mut coalescer, &[failed("a"), joined("a"), updated("a")]), ["member-update a"]);
        coalesced(&mut coalescer, &[failed("a")]);
        assert_eq!(coalesced(&mut coalescer, &[joined("a"), failed("a")]), [""; 0]);
    }

    #[test]
    fn a_member_that_is_pruned_in_the_burst_of_its_departure_departs_first() {
        let mut coalescer = Coalescer::default();
        let pruned = |name| report(name, |peer| Fact::Forgotten { member: peer.name });
        coalesced(&mut coalescer, &[failed("a"), joined("b"), joined("c")]);
        let left = report("c", |member| Fact::Left { member });
        assert_eq!(
            coalesced(&mut coalescer, &[pruned("a"), failed("b"), pruned("b"), left, pruned("c")]),
            ["member-failed b", "member-leave c", "member-reap a b c"]
        );
    }

    /// Moves the member to another address.
    fn moved(report: Report) -> Report {
        let Report::Membership(Membership { fact, member: Some(mut member) }) = report else { return report };
        member.peer.addr = SocketAddr::from(([127, 0, 0, 2], 7946)).into();
        Report::Membership(Membership { fact, member: Some(member) })
    }

    #[test]
    fn a_member_that_returns_at_once_has_left_and_one_at_another_address_has_failed() {
        let mut coalescer = Coalescer::default();
        coalesced(&mut coalescer, &[joined("a"), joined("b"), joined("c")]);
        let left = report("a", |member| Fact::Left { member });
        let restarted = report("c", |member| Fact::Restarted { member });
        assert_eq!(
            coalesced(&mut coalescer, &[left, joined("a"), updated("a"), moved(restarted), updated("b")]),
            ["member-leave a", "member-failed c", "member-join a c", "member-update b"]
        );
    }

    /// Moves the member to the zone `eu`.
    fn of_zone(report: Report) -> Report {
        let Report::Membership(Membership { fact, member: Some(mut member) }) = report else { return report };
        member.registers.insert(ZONE.into(), b"eu".as_slice().into());
        Report::Membership(Membership { fact, member: Some(member) })
    }

    #[test]
    fn failures_in_an_unreachable_zone_cause_one_event() {
        let mut coalescer = Coalescer::default();
        coalesced(
            &mut coalescer,
            &[joined("a"), of_zone(joined("b")), of_zone(joined("c")), of_zone(joined("d"))],
        );
        let about_zone = |fact| Report::Membership(Membership { fact, member: None });
        coalescer.add(&about_zone(Fact::ZoneUnreachable { zone: "eu".into() }), 10 * SECOND);
        let mut step = |at: u32, report: Option<Report>| {
            let due = coalescer.take_due(at * SECOND);
            report.into_iter().for_each(|report| drop(coalescer.add(&report, at * SECOND)));
            words(&due)
        };
        assert_eq!(step(15, Some(of_zone(failed("b")))), [""; 0]);
        assert_eq!(step(15, Some(failed("a"))), [""; 0]);
        assert_eq!(step(22, Some(of_zone(failed("c")))), ["member-failed a"]);
        assert_eq!(step(30, Some(of_zone(failed("d")))), [""; 0]);
        assert_eq!(step(30, None), [""; 0]);
        assert_eq!(step(31, None), ["member-failed b c d"]);
        assert_eq!(step(40, Some(of_zone(joined("b")))), [""; 0]);
        assert_eq!(step(41, Some(about_zone(Fact::ZoneReachable { zone: "eu".into() }))), ["member-join b"]);
    }

    #[test]
    fn only_members_that_stay_away_have_failed_when_a_zone_is_reachable_again() {
        let mut coalescer = Coalescer::default();
        coalesced(&mut coalescer, &[of_zone(joined("b")), of_zone(joined("c")), of_zone(joined("d"))]);
        let about_zone = |fact| Report::Membership(Membership { fact, member: None });
        let reachable = about_zone(Fact::ZoneReachable { zone: "eu".into() });
        let unreachable = about_zone(Fact::ZoneUnreachable { zone: "eu".into() });
        for report in [unreachable, of_zone(failed("b")), of_zone(failed("c")), joined("c"), reachable] {
            coalescer.add(&report, 10 * SECOND);
        }
        assert_eq!(words(&coalescer.take_due(11 * SECOND)), ["member-failed b", "member-update c"]);
    }

    #[test]
    fn no_join_is_lost_if_the_tags_of_a_cluster_arrive_before_their_task_runs() {
        let feed = Feed::default();
        let events = start(&feed, Clock::start()).subscribe(usize::MAX, None, |_| true);
        for name in (0..100).map(|number| number.to_string()) {
            feed.publish(joined(&name));
            (0..40).for_each(|_| feed.publish(updated(&name)));
        }
        feed.end();
        tasks::start().expect("a thread");
        let mut joins = 0;
        while let Some(received) = smol::block_on(events.next()) {
            let Received::Item(event) = received else { panic!("{received:?}") };
            if let SerfEvent::Members { change: Change::Join, members } = &*event {
                joins += members.len();
            }
        }
        assert_eq!(joins, 100);
    }

    #[test]
    fn a_burst_ends_after_three_seconds_at_the_latest() {
        let mut coalescer = Coalescer::default();
        for number in 0..5_u32 {
            let at = SECOND * number * 9 / 10;
            let due = coalescer.take_due(at);
            assert_eq!(words(&due).len(), usize::from(number == 4), "at {at:?}");
            coalescer.add(&joined(&number.to_string()), at);
        }
        assert_eq!(coalescer.due(), Some(SECOND * 46 / 10));
    }

    #[test]
    fn the_latest_event_of_each_name_is_published() {
        let (old, new) = (event("deploy", "v1", 7), event("deploy", "v2", 8));
        let (same, other) = (event("deploy", "v2b", 8), event("restart", "", 1));
        let published = coalesced(&mut Coalescer::default(), &[new, old, same, other]);
        assert_eq!(published, ["deploy v2", "deploy v2b", "restart "]);
        let each = UserEvent { name: "order".into(), payload: Vec::new(), coalesce: false, time: 1 };
        let now = Coalescer::default().add(&Report::Event(each), SECOND);
        assert_eq!(words(&now), ["order "]);
    }

    #[test]
    fn an_event_without_coalescing_does_not_end_the_burst_of_another_name() {
        let mut coalescer = Coalescer::default();
        for time in [1, 3] {
            coalescer.add(&event("deploy", &format!("v{time}"), time), SECOND);
            let order =
                UserEvent { name: "order".into(), payload: Vec::new(), coalesce: false, time: time + 1 };
            assert_eq!(words(&coalescer.add(&Report::Event(order), SECOND)), ["order "]);
        }
        assert_eq!(words(&coalescer.take_due(SECOND * 2)), ["deploy v3"]);
    }

    #[test]
    fn an_event_without_coalescing_does_not_overtake_earlier_ones_of_its_name() {
        let mut coalescer = Coalescer::default();
        for earlier in [event("deploy", "v1", 1), event("deploy", "v2", 2)] {
            coalescer.add(&earlier, SECOND);
        }
        let later = UserEvent { name: "deploy".into(), payload: "v3".into(), coalesce: false, time: 3 };
        assert_eq!(words(&coalescer.add(&Report::Event(later), SECOND)), ["deploy v2", "deploy v3"]);
        assert_eq!(coalescer.due(), None);
    }
}
