//! Output of the commands that query the cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::{DropReason, Fact, Member, Node, State};

use super::command::{Belief, Query};
use super::format::NodeSet;
use super::messages;
use super::play::{Stage, node_of};
use crate::NodeId;
use crate::world::Participant;
use crate::world::agreement::state_name;

pub(super) fn report(stage: &Stage<impl Participant>, query: &Query) -> Vec<String> {
    match query {
        Query::Members(observers) => members(stage, observers),
        Query::Who { subjects, belief } => vec![who(stage, subjects, *belief)],
        Query::News(subjects) => news(stage, subjects),
        Query::Events(nodes) => events(stage, nodes),
        Query::Registers(owners) => registers(stage, owners),
        Query::Traffic => {
            let (span, (datagrams, bytes)) =
                (time(stage.now().since(stage.changed())), stage.traffic_rates());
            vec![format!("in {span}, per node and second: {datagrams:.1} datagrams, {bytes:.0} bytes")]
        }
        Query::Drops => vec![drops(stage)],
        Query::Messages => messages::messages(stage),
    }
}

/// Returns one line for all nodes that believe the same.
fn members(stage: &Stage<impl Participant>, observers: &NodeSet) -> Vec<String> {
    let mut views: BTreeMap<Vec<(State, NodeSet)>, NodeSet> = BTreeMap::new();
    for node in observers.iter() {
        if let Some(machine) = stage.member(node) {
            views.entry(view(machine)).or_default().0.insert(node);
        }
    }
    let mut lines: Vec<_> = views.into_iter().map(|(view, observers)| (observers, view)).collect();
    lines.sort();
    let text = |(observers, view): (NodeSet, Vec<(State, NodeSet)>)| {
        let parts = view.iter().map(|(state, nodes)| format!("{nodes} {}", state_name(*state)));
        format!("{observers}: {}", parts.collect::<Vec<_>>().join("; "))
    };
    lines.into_iter().map(text).collect()
}

fn view(machine: &Node) -> Vec<(State, NodeSet)> {
    let mut states: BTreeMap<State, NodeSet> = BTreeMap::new();
    for member in machine.members().chain(machine.departed()) {
        if let Some(node) = node_of(member.name().as_str()) {
            states.entry(member.state()).or_default().0.insert(node);
        }
    }
    states.into_iter().collect()
}

fn who(stage: &Stage<impl Participant>, subjects: &NodeSet, belief: Belief) -> String {
    let believes = |node: NodeId| {
        let mut others = subjects.iter().filter(|&subject| subject != node || belief.is_self_reported());
        let machine = stage.member(node)?;
        others.all(|subject| belief.is_held_by(machine, &stage.name_of(subject))).then_some(node)
    };
    let believers: NodeSet = stage.ours.iter().filter_map(believes).collect();
    format!("{believers} ({} of {} running nodes)", believers.len(), stage.running().len())
}

fn events(stage: &Stage<impl Participant>, nodes: &NodeSet) -> Vec<String> {
    let of_nodes = stage.news().iter().filter(|seen| nodes.has(seen.node));
    let lines = of_nodes.map(|seen| {
        let after = time(seen.at.since(stage.changed()));
        format!("{after:>8}  {}: {}", seen.node, fact(&seen.event.fact))
    });
    some(lines.collect(), "no events")
}

/// Returns one line for each register, with all its readers.
fn registers(stage: &Stage<impl Participant>, owners: &NodeSet) -> Vec<String> {
    let mut readings: BTreeMap<(NodeId, String, String), NodeSet> = BTreeMap::new();
    for observer in stage.running().iter() {
        let Some(machine) = stage.member(observer) else { continue };
        for owner in owners.iter() {
            let member = machine.member(stage.name_of(owner).as_str());
            for (key, value) in member.iter().flat_map(Member::registers) {
                let value = String::from_utf8_lossy(value).into_owned();
                readings.entry((owner, key.to_owned(), value)).or_default().0.insert(observer);
            }
        }
    }
    let lines = readings
        .into_iter()
        .map(|((owner, key, value), by)| format!("{owner} {key} = {value}, read at {by}"));
    some(lines.collect(), "no registers")
}

fn drops(stage: &Stage<impl Participant>) -> String {
    let mut sums: BTreeMap<DropReason, u64> = BTreeMap::new();
    for (reason, count) in
        stage.world.cluster.machines().iter().flat_map(|(_, machine)| machine.node().stats().drops())
    {
        *sums.entry(reason).or_default() += count;
    }
    let parts: Vec<_> = sums
        .iter()
        .filter(|(_, count)| **count > 0)
        .map(|(reason, count)| format!("{count} {reason}"))
        .collect();
    if parts.is_empty() { "nothing".into() } else { parts.join(", ") }
}

/// Describes an event in a few words.
#[must_use]
pub fn fact(fact: &Fact) -> String {
    let by = |by: &Option<swim_core::Name>| by.as_ref().map_or(String::new(), |by| format!(", says {by}"));
    match fact {
        Fact::Joined { member } => format!("{} joined", member.name),
        Fact::Suspected { member, by: accuser } => format!("{} is suspected{}", member.name, by(accuser)),
        Fact::Refuted { member } => format!("{} refuted", member.name),
        Fact::Restarted { member } => format!("{} restarted", member.name),
        Fact::AddressChanged { member, .. } => format!("{} moved to {}", member.name, member.addr),
        Fact::Failed { member, by: judge } => format!("{} failed{}", member.name, by(judge)),
        Fact::Left { member } => format!("{} left", member.name),
        Fact::Updated { member, key, value: Some(value) } => {
            format!("{member} set {key} = {}", String::from_utf8_lossy(value))
        }
        Fact::Updated { member, key, value: None } => format!("{member} removed {key}"),
        Fact::Forgotten { member } => format!("{member} is forgotten"),
        Fact::HasJoined { seed } => format!("has joined through {seed}"),
        Fact::JoinFailed { seed, reason, .. } => format!("could not join through {seed}: {reason:?}"),
        Fact::SelfRefuted { .. } => "refuted what was said of it".into(),
        Fact::NameConflict { addr } => format!("another node with its name is at {addr}"),
        Fact::HasLeft => "has left".into(),
        Fact::Lagged { missed } => format!("lost {missed} events"),
        other => format!("{other:?}"),
    }
}

/// Formats a duration with one digit after the point.
pub(super) fn time(time: Duration) -> String {
    let seconds = time.as_secs_f64();
    match seconds {
        ..120.0 => format!("{seconds:.1} s"),
        ..7_200.0 => format!("{:.1} min", seconds / 60.0),
        ..172_800.0 => format!("{:.1} h", seconds / 3_600.0),
        _ => format!("{:.1} days", seconds / 86_400.0),
    }
}

pub(super) fn some(lines: Vec<String>, none: &str) -> Vec<String> {
    if lines.is_empty() { vec![none.into()] } else { lines }
}

/// Maximum number of different groups of observers that are named for one kind of news.
const GROUPS_MAX: usize = 3;

/// Kind of a change: its rank among changes at the same time, and its text.
type NewsKind = (u8, &'static str);

const ZONE_LOST: NewsKind = (12, "told that a zone cannot be reached");
const ZONE_FOUND: NewsKind = (13, "told that it can be reached again");

/// Nodes that received an event about one or more members.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Audience {
    EveryoneElse,
    /// Each of the members alone.
    Itself,
    These(NodeSet),
    /// Different ones for each of the members.
    Some,
}

/// Changes of one kind, of one or more members.
struct NewsStory {
    kind: NewsKind,
    subjects: NodeSet,
    audience: Audience,
    first: Duration,
    last: Duration,
    /// Maximum number of such events of one observer about one member.
    times: u32,
}

pub(super) fn news(stage: &Stage<impl Participant>, subjects: &NodeSet) -> Vec<String> {
    let seen = collect(stage, subjects);
    let each = seen.iter().map(|(&(kind, subject), seen)| NewsStory::of(stage, kind, subject, seen));
    let mut stories = merge(shorten(merge(each)));
    stories.sort_by_key(|story| (story.first, story.last, story.kind));
    some(stories.iter().map(NewsStory::text).collect(), "no news")
}

type Seen = BTreeMap<NodeId, Vec<Duration>>;

fn collect(stage: &Stage<impl Participant>, subjects: &NodeSet) -> BTreeMap<(NewsKind, NodeId), Seen> {
    let mut all: BTreeMap<_, Seen> = BTreeMap::new();
    for happened in stage.news().iter().filter(|happened| stage.ours.has(happened.node)) {
        let Some((kind, subject)) = subject_of(&happened.event.fact, happened.node) else { continue };
        if subjects.has(subject) {
            let after = happened.at.since(stage.changed());
            all.entry((kind, subject)).or_default().entry(happened.node).or_default().push(after);
        }
    }
    all
}

fn subject_of(fact: &Fact, observer: NodeId) -> Option<(NewsKind, NodeId)> {
    let (kind, name) = match fact {
        Fact::Joined { member } => ((0, "joined"), &member.name),
        Fact::Suspected { member, .. } => ((1, "suspected"), &member.name),
        Fact::Refuted { member } => ((2, "refuted"), &member.name),
        Fact::Restarted { member } => ((3, "restarted"), &member.name),
        Fact::AddressChanged { member, .. } => ((4, "moved"), &member.name),
        Fact::Failed { member, .. } => ((5, "failed"), &member.name),
        Fact::Left { member } => ((6, "left"), &member.name),
        Fact::Updated { member, .. } => ((7, "updated"), member),
        Fact::Forgotten { member } => ((8, "forgotten"), member),
        Fact::NameConflict { .. } => return Some(((9, "name taken"), observer)),
        Fact::DatagramsBlocked { member } => ((10, "reached by streams alone"), &member.name),
        Fact::SelfUnreachable { .. } => return Some(((11, "told that others cannot reach it"), observer)),
        Fact::ZoneUnreachable { .. } => return Some((ZONE_LOST, observer)),
        Fact::ZoneReachable { .. } => return Some((ZONE_FOUND, observer)),
        Fact::Lagged { .. } => return Some(((14, "events lost"), observer)),
        Fact::Exited { member } => ((15, "exited"), member),
        _ => return None,
    };
    node_of(name.as_str()).filter(|subject| *subject != observer).map(|subject| (kind, subject))
}

impl NewsStory {
    fn of(stage: &Stage<impl Participant>, kind: NewsKind, subject: NodeId, seen: &Seen) -> Self {
        let observers: NodeSet = seen.keys().copied().collect();
        let others = stage.running().without(&std::iter::once(subject).collect());
        let all = others.len() > 1 && others.without(&observers).len() == 0;
        let times = || seen.values().flatten().copied();
        let audience = match kind {
            ZONE_LOST | ZONE_FOUND => Audience::Itself,
            _ if all => Audience::EveryoneElse,
            _ => Audience::These(observers),
        };
        Self {
            kind,
            subjects: std::iter::once(subject).collect(),
            audience,
            first: times().min().unwrap_or_default(),
            last: times().max().unwrap_or_default(),
            times: seen.values().map(Vec::len).max().and_then(|times| u32::try_from(times).ok()).unwrap_or(1),
        }
    }

    fn join(&mut self, other: &Self) {
        self.subjects = self.subjects.and(&other.subjects);
        self.first = self.first.min(other.first);
        self.last = self.last.max(other.last);
        self.times = self.times.max(other.times);
    }

    fn text(&self) -> String {
        let Self { kind, subjects, first, last, times, .. } = self;
        let span = if time(*first) == time(*last) {
            time(*first)
        } else {
            format!("{} to {}", time(*first), time(*last))
        };
        let again = if *times > 1 { format!(", up to {times} times each") } else { String::new() };
        format!("{span:<18} {subjects} {}{}{again}", kind.1, self.audience_text())
    }

    fn audience_text(&self) -> String {
        match &self.audience {
            Audience::EveryoneElse => " at everyone else".into(),
            Audience::Itself => String::new(),
            Audience::These(nodes) if *nodes == self.subjects => String::new(),
            Audience::These(nodes) => format!(" at {nodes}"),
            Audience::Some => " at some".into(),
        }
    }
}

/// Merges changes that differ only in the member.
fn merge(stories: impl IntoIterator<Item = NewsStory>) -> Vec<NewsStory> {
    let mut merged: Vec<NewsStory> = Vec::new();
    for story in stories {
        match merged.iter_mut().find(|other| other.kind == story.kind && other.audience == story.audience) {
            Some(other) => other.join(&story),
            None => merged.push(story),
        }
    }
    merged
}

/// Leaves out the observers where there are too many different groups.
fn shorten(mut stories: Vec<NewsStory>) -> Vec<NewsStory> {
    let mut named: BTreeMap<NewsKind, usize> = BTreeMap::new();
    for story in stories.iter().filter(|story| matches!(story.audience, Audience::These(_))) {
        *named.entry(story.kind).or_default() += 1;
    }
    for story in &mut stories {
        if matches!(story.audience, Audience::These(_)) && named[&story.kind] > GROUPS_MAX {
            story.audience = Audience::Some;
        }
    }
    stories
}
