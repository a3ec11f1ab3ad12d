//! The faults of a run, as the laws of messages see them: the members that each one affects, and its end.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use swim_core::Instant;

use super::Exemption;

/// The members that a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    All,
    Member(u32),
    /// Two members, in both directions.
    Pair(u32, u32),
}

/// The members on which a demand of a law depends.
#[derive(Clone, Copy, Debug)]
pub(super) enum Parties {
    /// A sender and its receiver.
    Path { from: u32, to: u32 },
    /// A member and all others, any of which may take part.
    Around(u32),
}

/// Records the causes of exemptions that last for a time. The scenario announces its faults, and the judge adds what it
/// sees of the members. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultLog(Rc<RefCell<Log>>);

#[derive(Debug, Default)]
struct Log {
    spans: BTreeMap<(Exemption, Scope), Span>,
    /// Times at which the speed of the links changes, also in the future.
    speed_changes: Vec<Instant>,
}

/// All causes of one kind and scope so far. Laws ask about a time that ends now, so only the last end matters.
#[derive(Debug, Default)]
struct Span {
    /// Number of causes whose end is not known yet.
    open: u32,
    /// Latest known end, which may be in the future.
    until: Instant,
}

impl FaultLog {
    /// Records a cause that begins now, and lasts until [`end`](Self::end).
    pub(crate) fn begin(&self, exemption: Exemption, scope: Scope) {
        self.0.borrow_mut().spans.entry((exemption, scope)).or_default().open += 1;
    }

    /// Records the end of a cause that has [begun](Self::begin).
    pub(crate) fn end(&self, exemption: Exemption, scope: Scope, at: Instant) {
        let mut log = self.0.borrow_mut();
        let span = log.spans.get_mut(&(exemption, scope)).expect("the cause has begun");
        span.open -= 1;
        span.until = span.until.max(at);
    }

    /// Records a cause that lasts from now until this time.
    pub(crate) fn add(&self, exemption: Exemption, scope: Scope, until: Instant) {
        self.begin(exemption, scope);
        self.end(exemption, scope, until);
    }

    /// Records that the bandwidth of the links changes at this time.
    pub(crate) fn add_speed_change(&self, at: Instant) {
        self.0.borrow_mut().speed_changes.push(at);
    }

    /// Returns the time from which no exemption of the log applies; `None` while a cause has no end. It leaves out false
    /// deaths, which end when the members agree.
    pub(crate) fn clear_at(&self) -> Option<Instant> {
        let mut latest = Instant::ZERO;
        for (&(exemption, _), span) in &self.0.borrow().spans {
            if span.open > 0 && exemption != Exemption::FalseDeath {
                return None;
            }
            latest = latest.max(span.until + exemption.aftermath());
        }
        Some(latest)
    }

    /// Returns the first of the `accepted` exemptions that has applied to these members at any time from `since` on.
    pub(super) fn find(
        &self,
        accepted: impl Fn(Exemption) -> bool,
        parties: Parties,
        since: Instant,
    ) -> Option<Exemption> {
        for (&(exemption, scope), span) in &self.0.borrow().spans {
            let is_affected = match (scope, parties) {
                (Scope::All, _) | (_, Parties::Around(_)) => true,
                (Scope::Member(member), Parties::Path { from, to }) => {
                    member == to || member == from && !exemption.is_of_receiver()
                }
                (Scope::Pair(a, b), Parties::Path { from, to }) => {
                    (a, b) == (from, to) || (b, a) == (from, to)
                }
            };
            let has_applied = span.open > 0 || since <= span.until + exemption.aftermath();
            if is_affected && has_applied && accepted(exemption) {
                return Some(exemption);
            }
        }
        None
    }

    /// Whether a thief may send in any name.
    pub(super) fn has_thief(&self) -> bool {
        self.0.borrow().spans.get(&(Exemption::Theft, Scope::All)).is_some_and(|span| span.open > 0)
    }

    /// Whether the bandwidth of the links has changed after `since`.
    pub(super) fn has_speed_changed(&self, since: Instant, now: Instant) -> bool {
        self.0.borrow().speed_changes.iter().any(|&at| since < at && at <= now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    #[test]
    fn an_exemption_ends_after_its_cause() {
        let log = FaultLog::default();
        let since = |seconds| log.find(|_| true, Parties::Around(0), at(seconds));
        log.begin(Exemption::Loss, Scope::All);
        assert_eq!((since(1_000), log.clear_at()), (Some(Exemption::Loss), None));
        log.end(Exemption::Loss, Scope::All, at(20));
        assert_eq!((since(30), since(31), log.clear_at()), (Some(Exemption::Loss), None, Some(at(30))));
    }

    #[test]
    fn an_exemption_covers_only_the_members_of_its_cause() {
        let log = FaultLog::default();
        log.add(Exemption::Cut, Scope::Member(1), at(20));
        log.add(Exemption::SlowReader, Scope::Member(2), at(20));
        let path = |from, to| log.find(|_| true, Parties::Path { from, to }, at(20));
        assert_eq!([path(0, 1), path(1, 0)], [Some(Exemption::Cut); 2]);
        assert_eq!([path(0, 2), path(2, 0), path(0, 3)], [Some(Exemption::SlowReader), None, None]);
    }
}
