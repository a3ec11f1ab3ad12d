//! The faults that are known and not fixed, each with a *switch* that recognises its violations.
//!
//! A switch names its trigger as narrowly as the applications can see it. `known/NAME.json` is a plan that shows the fault.

use crate::history::Write;
use crate::oracle::{Facts, Law, Subject, Violation};

/// A known fault.
pub struct Switch {
    pub name: &'static str,
    pub fault: &'static str,
    /// The laws that it breaks.
    laws: &'static [Law],
    /// Recognises the write that a violation is about.
    trigger: fn(&Facts<'_>, &Write) -> bool,
}

impl Switch {
    /// Returns whether this fault can have caused a violation.
    #[must_use]
    pub fn explains(&self, facts: &Facts<'_>, violation: &Violation) -> bool {
        self.laws.contains(&violation.law)
            && matches!(violation.subject, Subject::Write { write, .. } if (self.trigger)(facts, &facts.history.writes[write]))
    }
}

/// The first switch that explains a violation counts, so the narrower ones come first.
pub const SWITCHES: &[Switch] = &[Switch {
    name: "N24",
    fault: "A new member gets key-values seconds late if it first asks a member whose crash is not detected yet.",
    laws: &[Law::Current],
    trigger: |facts, write| {
        let mut crashed =
            facts.history.processes.iter().filter(|it| it.has_crashed && it.store_opened.is_some());
        let mut later = facts.history.writes.iter().filter(|it| it.place == write.place && it.at >= write.at);
        let has_arrived =
            later.any(|it| it.seen.len() > 1 && it.seen.values().all(|at| at - write.at < 10.0));
        has_arrived && crashed.any(|it| it.ended.is_some_and(|end| (end..end + 10.0).contains(&write.at)))
    },
}];
