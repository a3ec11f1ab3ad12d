//! Observes members that exchange messages, which the first releases did not have.

use std::collections::BTreeMap;
use std::time::Duration;

use sim::messages::{self, Note, Program};
use sim::{Broken, Call, Checker, NodeId, Notice, Step};
use swim_core::Instant;

use super::observe::{OBSERVED, Observer};

/// Runs a plan until its last step. Returns the observation, and a violation of a law.
pub(crate) fn plan(plan: &messages::Plan) -> (String, Option<String>) {
    let pauses = plan.steps.iter().map(|step| if let messages::Step::Run { ms } = step { *ms } else { 0 });
    let observer = Observer::new(plan.members, Duration::from_millis(pauses.sum::<u64>() + 500));
    // A command marks the beginning of the steps.
    let mut plan = plan.clone();
    plan.steps.insert(0, messages::Step::ReadSlowly { member: 0, every_ms: 0, for_ms: 0 });
    let violation = messages::run(&plan, vec![programs(&observer)]).violation;
    let violation = violation.filter(|violation| violation.rule != OBSERVED);
    (observer.text(), violation.map(|violation| violation.to_string()))
}

/// Whether a member sends after a restart, which stands for a bug while plans are shrunk.
pub(crate) fn has_bug(plan: &messages::Plan) -> bool {
    let mut steps = plan.steps.iter();
    steps.any(|step| matches!(step, messages::Step::Bounce { .. }))
        && steps.any(|step| matches!(step, messages::Step::Tell { count: 7.., .. }))
}

/// Returns a watcher of programs that reports to this observer.
pub(crate) fn programs(observer: &Observer) -> Box<dyn Checker<Program>> {
    Box::new(Programs { observer: observer.clone(), counted: BTreeMap::new() })
}

struct Programs {
    observer: Observer,
    /// Number of the notes of each member that are in the totals.
    counted: BTreeMap<NodeId, usize>,
}

impl Checker<Program> for Programs {
    fn check(&mut self, step: &Step<'_, Program>) -> Result<(), Broken> {
        let observation = &mut *self.observer.0.borrow_mut();
        observation.call(step)?;
        let notes = step.machine.notes();
        let counted =
            self.counted.insert(step.node, notes.len()).filter(|_| !matches!(step.call, Call::Start));
        for note in notes.iter().skip(counted.unwrap_or(0)) {
            let name = match note {
                Note::Sent { .. } => "messages",
                Note::Broadcast { .. } => "broadcasts",
                Note::Asked(_) => "calls",
                Note::Leaves { .. } => "leaves",
                _ => continue,
            };
            *observation.totals.entry(name).or_default() += 1;
        }
        Ok(())
    }

    fn notice(&mut self, now: Instant, notice: &Notice<'_>) {
        self.observer.0.borrow_mut().network(now, notice);
    }
}
