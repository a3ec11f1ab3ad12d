//! Moments of the whole cluster: changes of links, reunions, and the first and the last receipt of an update.

use swim_core::State;

use super::beliefs::Learned;
use super::news::{AgreementCurve, Item, NewsTopic};
use super::recorder::{Recording, Shape};
use super::words;

/// A line in the table of moments that is not a turn of one node.
pub(super) struct Milestone {
    /// In microseconds.
    pub(super) at: u64,
    /// Selects its colour in the page.
    pub(super) kind: &'static str,
    pub(super) text: String,
}

/// Returns all milestones, the most important kinds first.
pub(super) fn milestones(recording: &Recording, agreement: &AgreementCurve) -> Vec<Milestone> {
    let mut all = reunions(recording, agreement);
    let links = words::link_changes(recording).into_iter();
    all.extend(links.map(|(at, text)| Milestone { at, kind: "links", text }));
    // A join, a leave and a refutation are already moments of their node.
    let topics: [fn(&NewsTopic) -> bool; 3] = [
        |topic| *topic == NewsTopic::Failed,
        |topic| *topic == NewsTopic::Suspected,
        |topic| matches!(topic, NewsTopic::Register(..)),
    ];
    for is_topic in topics {
        let items = recording.news.items().iter().filter(|item| is_topic(&item.topic));
        all.extend(items.flat_map(|item| receipts(recording, item)));
    }
    all
}

/// Returns the first contact after each cut, and the agreement of all nodes if the network is whole then.
fn reunions(recording: &Recording, agreement: &AgreementCurve) -> Vec<Milestone> {
    let mut reunions = Vec::new();
    let ends = recording.shapes.iter().skip(2).map(|(at, _)| *at).chain([u64::MAX]);
    for ([(_, before), (start, after)], end) in recording.shapes.array_windows().zip(ends) {
        reunions.extend(first_contact(recording, before, after, *start, end));
        let agreed = agreement.complete.iter().find(|at| (*start..end).contains(at));
        if let Some(&at) = agreed.filter(|_| after.is_whole()) {
            reunions.push(Milestone { at, kind: "whole", text: "all nodes agree again".into() });
        }
    }
    reunions
}

/// Returns when a node first sees another one as alive again, from which it is no longer cut off.
fn first_contact(
    recording: &Recording,
    before: &Shape,
    after: &Shape,
    start: u64,
    end: u64,
) -> Option<Milestone> {
    let log = recording.beliefs.log();
    let changes = &log[log.partition_point(|change| change.at < start)..];
    changes.iter().take_while(|change| change.at < end).find_map(|change| {
        let Learned::Of(subject, Some(State::Alive)) = change.what else { return None };
        let separates =
            |shape: &Shape| shape.is_cut(subject, change.observer) || shape.is_cut(change.observer, subject);
        (separates(before) && !separates(after)).then(|| {
            let (observer, subject) = (recording.name(change.observer), recording.name(subject));
            let text = format!("first contact after the cut: {observer} sees {subject} as alive");
            Milestone { at: change.at, kind: "whole", text }
        })
    })
}

/// Returns the first and the last receipt of an update.
fn receipts(recording: &Recording, item: &Item) -> Vec<Milestone> {
    let (kind, text) = item.describe(recording);
    let receipt = |at, who: &str| Milestone { at, kind, text: format!("{text}: {who} to know") };
    match item.told.values().max() {
        Some(&last) if item.told.len() > 1 => {
            vec![receipt(item.since, "the first"), receipt(last, &format!("the last of {}", item.told.len()))]
        }
        // Only its owner has had this value.
        _ if matches!(item.topic, NewsTopic::Register(..)) => Vec::new(),
        _ => vec![receipt(item.since, "the only one")],
    }
}
