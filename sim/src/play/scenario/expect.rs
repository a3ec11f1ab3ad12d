//! Conditions that must hold, and when.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::{Epoch, Event, Fact, Instant, Name, Node, State};

use super::command::{Belief, Condition, FalsePositive, Timing};
use super::format::NodeSet;
use super::play::{Stage, node_of};
use super::{messages, progress, recovery, report};
use crate::world::Participant;
use crate::world::agreement::{Group, state_name};
use crate::{Happened, NodeId};

/// Interval between two checks of a condition.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The register of a lossy member, see `docs/wire.md`.
pub(super) const LOSSY: &str = "talk/101";

/// Returns when the condition became true, or why it did not.
pub(super) fn expect<M: Participant>(
    stage: &mut Stage<M>,
    condition: &Condition,
    timing: Timing,
) -> Result<String, String> {
    if M::HAS_PROGRAM && matches!(condition, Condition::Quiet | Condition::NoFlapping) {
        return Err("this cannot be expected of members that exchange messages".into());
    }
    match (condition, timing) {
        (Condition::Meeting, _) => Ok(recovery::meet(stage)),
        (Condition::Shutdown, _) => Ok(recovery::shut_down(stage)),
        (Condition::Progress, _) => progress::expect(stage),
        (Condition::Recovery { .. }, _) if M::HAS_PROGRAM => messages::recover(stage),
        (Condition::Recovery { first, beside }, _) => {
            let together = if let Timing::For(time) = timing { time } else { Duration::ZERO };
            Ok(recovery::recover(stage, first, beside, together))
        }
        (Condition::Quiet, Timing::For(time)) => {
            // A law fails the run if a node does more than it may.
            stage.world.quiet.set(Some(stage.now()));
            stage.world.cluster.run_for(time);
            stage.world.quiet.set(None);
            Ok(format!("true for {}", report::time(time)))
        }
        (Condition::Traffic { bytes }, _) => {
            if let Timing::For(time) = timing {
                stage.note_change();
                stage.world.cluster.run_for(time);
            }
            let (_, rate) = stage.traffic_rates();
            let text = format!("{rate:.0} bytes per node and second");
            if rate < f64::from(*bytes) { Ok(text) } else { Err(format!("{text}, not below {bytes}")) }
        }
        (Condition::Answered(_), _) => {
            let output = check(stage, condition, timing)?;
            let calls =
                stage.programs().map(|(node, program)| (node, messages::calls(program.notes()).len()));
            stage.judged = calls.collect();
            Ok(output)
        }
        _ => check(stage, condition, timing),
    }
}

/// Checks the condition now, until it is true, or again and again for a while.
fn check(
    stage: &mut Stage<impl Participant>,
    condition: &Condition,
    timing: Timing,
) -> Result<String, String> {
    let (begin, change) = (stage.now(), stage.changed());
    match timing {
        Timing::Now => holds(stage, condition, change).map(|()| "true".into()),
        Timing::Within(time) => loop {
            let after = stage.now().since(begin);
            let reason = match holds(stage, condition, change) {
                Ok(()) if after.is_zero() => return Ok("true at once".into()),
                Ok(()) => return Ok(format!("true after {}", report::time(after))),
                Err(reason) => reason,
            };
            if after >= time || stage.world.cluster.violation().is_some() {
                return Err(format!("not within {}: {reason}", report::time(time)));
            }
            stage.world.cluster.run_for(CHECK_INTERVAL);
        },
        Timing::For(time) => {
            while stage.now().since(begin) < time && stage.world.cluster.violation().is_none() {
                stage.world.cluster.run_for(CHECK_INTERVAL.min(time - stage.now().since(begin)));
                holds(stage, condition, begin).map_err(|reason| {
                    format!("not after {}: {reason}", report::time(stage.now().since(begin)))
                })?;
            }
            Ok(format!("true for {}", report::time(time)))
        }
    }
}

/// Checks the condition now; of events, those since `since` count.
fn holds(stage: &Stage<impl Participant>, condition: &Condition, since: Instant) -> Result<(), String> {
    match condition {
        Condition::Agreement => agreement(stage),
        Condition::Belief { observers, subjects, belief } => {
            for_each_pair(stage, observers, subjects, belief.is_self_reported(), |observer, subject| {
                let name = stage.name_of(subject);
                if belief.is_held_by(observer, &name) {
                    return Ok(());
                }
                let member = observer.member(name.as_str());
                let believed = member.map_or("unknown", |member| state_name(member.state()));
                let loss = match (belief, member) {
                    (Belief::Lossy(_), Some(member)) if member.is_lossy() => " and lossy",
                    (Belief::Lossy(_), Some(_)) => " and not lossy",
                    _ => "",
                };
                Err(format!("believes that {subject} is {believed}{loss}"))
            })
        }
        Condition::Reads { observers, owners, key, value } => {
            for_each_pair(stage, observers, owners, false, |observer, owner| {
                let member = observer.member(stage.name_of(owner).as_str());
                let read = member.and_then(|member| member.register(key));
                if read == value.as_deref().map(str::as_bytes) {
                    return Ok(());
                }
                let read = read.map_or("nothing".into(), String::from_utf8_lossy);
                Err(format!("reads {read} in {key} of {owner}"))
            })
        }
        Condition::ReadsState { observers, channel, value } => {
            for (node, machine) in observers.iter().filter_map(|node| Some((node, stage.member(node)?))) {
                let read = machine.channel(channel).map(|channel| channel.value);
                if read != value.as_deref().map(str::as_bytes) {
                    let read = read.map_or("nothing".into(), String::from_utf8_lossy);
                    return Err(format!("{node} reads {read:.40} in the state channel {channel}"));
                }
            }
            Ok(())
        }
        Condition::NoFalse { kind: FalsePositive::Loss, except } => no_lossy_members(stage, except),
        Condition::NoFalse { kind, except } => no_false_positive(stage, since, *kind, except),
        Condition::Remembers { observers, members } => remembers_only(stage, observers, members),
        Condition::AllRead => messages::is_all_read(stage),
        Condition::Answered(answered) => messages::are_answered(stage, *answered),
        // A law fails the run by itself.
        Condition::NoFlapping => Ok(()),
        Condition::Quiet
        | Condition::Traffic { .. }
        | Condition::Meeting
        | Condition::Shutdown
        | Condition::Progress
        | Condition::Recovery { .. } => Err("this can only be expected for some time".into()),
    }
}

pub(super) fn agreement(stage: &Stage<impl Participant>) -> Result<(), String> {
    let running = stage.running();
    let group = Group::new(running.iter().filter_map(|node| Some((node, stage.member(node)?))));
    group.disagreement(|_| true, &mut 0).map_err(|disagreement| disagreement.to_string())
}

/// Checks each running observer with all subjects, and with itself only if `includes_self`.
fn for_each_pair(
    stage: &Stage<impl Participant>,
    observers: &NodeSet,
    subjects: &NodeSet,
    includes_self: bool,
    check: impl Fn(&Node, NodeId) -> Result<(), String>,
) -> Result<(), String> {
    for (node, machine) in observers.iter().filter_map(|node| Some((node, stage.member(node)?))) {
        for subject in subjects.iter().filter(|&subject| subject != node || includes_self) {
            check(machine, subject).map_err(|text| format!("{node} {text}"))?;
        }
    }
    Ok(())
}

/// Returns the start and the first epoch of each process of each node, which reports itself as its first member.
fn starts(events: &[Happened<Event>]) -> BTreeMap<NodeId, Vec<(Instant, Epoch)>> {
    let mut starts = BTreeMap::<_, Vec<_>>::new();
    for happened in events {
        if let Fact::Joined { member, .. } = &happened.event.fact
            && node_of(member.name.as_str()) == Some(happened.node)
        {
            starts.entry(happened.node).or_default().push((happened.at, member.epoch));
        }
    }
    starts
}

fn no_false_positive(
    stage: &Stage<impl Participant>,
    since: Instant,
    kind: FalsePositive,
    except: &NodeSet,
) -> Result<(), String> {
    let events = stage.world.cluster.events();
    let starts = starts(events);
    for happened in &events[events.partition_point(|happened| happened.at < since)..] {
        let (member, verb) = match (kind, &happened.event.fact) {
            (FalsePositive::Suspicion, Fact::Suspected { member, .. }) => (member, "suspected"),
            (FalsePositive::Death, Fact::Failed { member, .. }) => (member, "declared dead"),
            _ => continue,
        };
        let Some(subject) = node_of(member.name.as_str()) else { continue };
        if stage.member(subject).is_none() || except.has(subject) || except.has(happened.node) {
            continue;
        }
        let mut starts = starts.get(&subject).into_iter().flatten();
        let started = starts.rfind(|&&(_, epoch)| epoch <= member.epoch).map_or(Instant::ZERO, |&(at, _)| at);
        let stops = &stage.world.cluster.machines().slot(subject).stops;
        // The verdict is true if that process had ended by then.
        if !stops.iter().any(|&at| started < at && at <= happened.at) {
            let after = report::time(happened.at.since(since));
            return Err(format!("{} has {verb} {subject}, which runs, after {after}", happened.node));
        }
    }
    Ok(())
}

/// Checks the whole run, because a report comes long after its cause.
fn no_lossy_members(stage: &Stage<impl Participant>, except: &NodeSet) -> Result<(), String> {
    if !stage.world.population.has_loss_reports {
        return Err("members do not measure their loss; add `with loss_reports` to the cluster".into());
    }
    for happened in stage.world.cluster.events() {
        if let Fact::Updated { member, key, value: Some(_) } = &happened.event.fact
            && **key == *LOSSY
            && !node_of(member.as_str()).is_some_and(|subject| except.has(subject))
        {
            return Err(format!("{member} has reported that it is lossy, at {}", happened.at));
        }
    }
    Ok(())
}

fn remembers_only(
    stage: &Stage<impl Participant>,
    observers: &NodeSet,
    members: &NodeSet,
) -> Result<(), String> {
    for (node, machine) in observers.iter().filter_map(|node| Some((node, stage.member(node)?))) {
        let mut missing = members.clone();
        for member in machine.members().chain(machine.departed()) {
            if !node_of(member.name().as_str()).is_some_and(|known| missing.0.remove(&known)) {
                return Err(format!("{node} remembers one too many: {}", member.name()));
            }
        }
    }
    Ok(())
}

impl Belief {
    /// Whether a member can believe it of itself.
    pub(super) fn is_self_reported(self) -> bool {
        matches!(self, Self::Lossy(_))
    }

    pub(super) fn is_held_by(self, observer: &Node, subject: &Name) -> bool {
        let state = observer.member(subject.as_str()).map(|member| member.state());
        match self {
            Self::Banned => observer.keyring().is_banned(subject.id()),
            Self::Lossy(wanted) => {
                observer.member(subject.as_str()).is_some_and(|it| it.is_lossy() == wanted)
            }
            Self::Is(wanted) => state == Some(wanted),
            Self::Unknown => state.is_none(),
            Self::Gone => !matches!(state, Some(State::Alive | State::Suspect)),
        }
    }
}
