//! Coverage: which of the situations that a node can meet did occur in a run.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use swim_core::{DropReason, Fact, JoinFailure, State, Transmit};

use super::step::{Attacker, Input, NodeStep};
use super::view::Row;
use super::wire::WireMessage;
use crate::Arrival;

/// The marks that a run has reached, as a [`Judge`](super::Judge) saw it.
#[derive(Clone, Debug)]
pub struct Marks(Rc<RefCell<[bool; Self::ALL.len()]>>);

impl Marks {
    /// All marks. A search that rarely reaches one of them does not test that situation.
    pub const ALL: [&'static str; EVENTS.len() + DROPS.len() + OTHERS.len()] = {
        let mut all = [""; EVENTS.len() + DROPS.len() + OTHERS.len()];
        let (events, others) = all.split_at_mut(EVENTS.len());
        let (drops, others) = others.split_at_mut(DROPS.len());
        events.copy_from_slice(&EVENTS);
        drops.copy_from_slice(&DROPS);
        let mut at = 0;
        while at < others.len() {
            others[at] = OTHERS[at].0;
            at += 1;
        }
        all
    };

    /// Returns the marks that the run has reached so far.
    #[must_use]
    pub fn hit(&self) -> BTreeSet<&'static str> {
        let marks = Self::ALL.into_iter().zip(*self.0.borrow());
        marks.filter_map(|(mark, is_hit)| is_hit.then_some(mark)).collect()
    }

    pub(super) fn update(&self, step: &NodeStep<'_>) {
        let hit = &mut *self.0.borrow_mut();
        let (events, others) = hit.split_at_mut(EVENTS.len());
        let (drops, others) = others.split_at_mut(DROPS.len());
        for event in step.events.iter().filter(|event| !is_removal(&event.fact)) {
            for (is_hit, kind) in events.iter_mut().zip(KINDS) {
                *is_hit |= kind == event.fact.kind();
            }
        }
        for (is_hit, (_, count)) in drops.iter_mut().zip(step.stats.drops()) {
            *is_hit |= count > 0;
        }
        for (is_hit, (_, occurs)) in others.iter_mut().zip(&OTHERS) {
            *is_hit = *is_hit || occurs(step);
        }
    }
}

impl Default for Marks {
    fn default() -> Self {
        Self(Rc::new(RefCell::new([false; Self::ALL.len()])))
    }
}

/// Builds a mark such as `drops: bad tag` for each word of the core, so that a new event or reason has its mark at once. It
/// writes into byte arrays, because a constant `&str` has to refer to constant bytes.
macro_rules! marks {
    ($subject:literal, $all:expr, |$item:ident| $word:expr) => {{
        const MARKS: [[u8; MARK_LEN]; $all.len()] = {
            let mut marks = [[b' '; MARK_LEN]; $all.len()];
            let mut at = 0;
            while at < marks.len() {
                let $item = $all[at];
                write_mark(&mut marks[at], $subject, $word);
                at += 1;
            }
            marks
        };
        let mut texts = [""; $all.len()];
        let mut at = 0;
        while at < texts.len() {
            texts[at] = match str::from_utf8(MARKS[at].trim_ascii_end()) {
                Ok(text) => text,
                Err(_) => panic!("the words of the core are ASCII"),
            };
            at += 1;
        }
        texts
    }};
}

/// [`Fact::KINDS`] without `loss_report`, which only the adapters deliver.
const KINDS: [&str; Fact::KINDS.len() - 1] = {
    let mut kinds = [""; Fact::KINDS.len() - 1];
    let mut from = 0;
    let mut to = 0;
    while from < Fact::KINDS.len() {
        if !matches!(Fact::KINDS[from].as_bytes(), b"loss_report") {
            kinds[to] = Fact::KINDS[from];
            to += 1;
        }
        from += 1;
    }
    kinds
};

/// In the order of [`KINDS`].
const EVENTS: [&str; KINDS.len()] = marks!("event: ", KINDS, |kind| kind);

/// In the order of [`DropReason::ALL`].
const DROPS: [&str; DropReason::ALL.len()] = marks!("drops: ", DropReason::ALL, |reason| reason.as_str());

/// Space for the longest of these marks, filled up with blanks. A longer one fails to compile.
const MARK_LEN: usize = 48;

const fn write_mark(mark: &mut [u8; MARK_LEN], subject: &str, word: &str) {
    let (start, rest) = mark.split_at_mut(subject.len());
    start.copy_from_slice(subject.as_bytes());
    let mut at = 0;
    while at < word.len() {
        let byte = word.as_bytes()[at];
        rest[at] = if byte == b'_' { b' ' } else { byte };
        at += 1;
    }
}

/// A mark, and whether a call reaches it.
type Mark = (&'static str, fn(&NodeStep<'_>) -> bool);

/// Marks without a word in the core. There is none for sync messages, which are only sent over streams.
const OTHERS: [Mark; 74] = [
    ("event: removed", |step| reports(step, is_removal)),
    ("join failed: unreachable", |step| join_fails(step, JoinFailure::Unreachable)),
    ("join failed: refused", |step| join_fails(step, JoinFailure::Refused)),
    ("join failed: bad answer", |step| join_fails(step, JoinFailure::BadAnswer)),
    ("join failed: timed out", |step| join_fails(step, JoinFailure::TimedOut)),
    ("join failed: too many streams", |step| join_fails(step, JoinFailure::TooManyStreams)),
    ("join failed: no identity", |step| join_fails(step, JoinFailure::NoIdentity)),
    ("join failed: will retry", |step| {
        reports(step, |fact| matches!(fact, Fact::JoinFailed { retry_in: Some(_), .. }))
    }),
    ("call: start", |step| step.input == Input::Start),
    ("call: datagram", |step| step.input == Input::Datagram),
    ("call: timeout", |step| step.input == Input::Timeout),
    ("call: command", |step| step.input == Input::Command),
    ("stream: accepted", |step| matches!(step.arrival, Some((_, Arrival::Accepted { .. })))),
    ("stream: connected", |step| matches!(step.arrival, Some((_, Arrival::Connected)))),
    ("stream: data", |step| matches!(step.arrival, Some((_, Arrival::Data(_))))),
    ("stream: written", |step| matches!(step.arrival, Some((_, Arrival::Written)))),
    ("stream: finished", |step| matches!(step.arrival, Some((_, Arrival::Finished)))),
    ("stream: failed", |step| matches!(step.arrival, Some((_, Arrival::Failed)))),
    ("output: connect", |step| outputs(step, |transmit| matches!(transmit, Transmit::Connect { .. }))),
    ("output: write", |step| outputs(step, |transmit| matches!(transmit, Transmit::Write { .. }))),
    ("output: finish", |step| outputs(step, |transmit| matches!(transmit, Transmit::Finish { .. }))),
    ("output: abort", |step| outputs(step, |transmit| matches!(transmit, Transmit::Abort { .. }))),
    ("sends: ping", |step| sends(step, |message| matches!(message, WireMessage::Ping(_)))),
    ("sends: ping-req", |step| sends(step, |message| matches!(message, WireMessage::PingReq(_)))),
    ("sends: ack", |step| sends(step, |message| matches!(message, WireMessage::Ack(_)))),
    ("sends: nack", |step| sends(step, |message| matches!(message, WireMessage::Nack(_)))),
    ("sends: claim", |step| sends(step, |message| matches!(message, WireMessage::Claim { .. }))),
    ("sends: register", |step| sends(step, is_register)),
    ("sends: removed register", |step| sends(step, is_removed_register)),
    ("sends: digest", |step| sends(step, |message| matches!(message, WireMessage::Digest))),
    ("sends: want", |step| sends(step, |message| matches!(message, WireMessage::Want))),
    ("sends: coordinate", |step| sends(step, |message| matches!(message, WireMessage::Coordinate))),
    ("sends: challenge", |step| sends(step, |message| matches!(message, WireMessage::Challenge(_)))),
    ("sends: echo", |step| sends(step, |message| matches!(message, WireMessage::Echo(_)))),
    ("receives: ping", |step| receives(step, |message| matches!(message, WireMessage::Ping(_)))),
    ("receives: ping-req", |step| receives(step, |message| matches!(message, WireMessage::PingReq(_)))),
    ("receives: ack", |step| receives(step, |message| matches!(message, WireMessage::Ack(_)))),
    ("receives: nack", |step| receives(step, |message| matches!(message, WireMessage::Nack(_)))),
    ("receives: claim", |step| receives(step, |message| matches!(message, WireMessage::Claim { .. }))),
    ("receives: register", |step| receives(step, is_register)),
    ("receives: removed register", |step| receives(step, is_removed_register)),
    ("receives: digest", |step| receives(step, |message| matches!(message, WireMessage::Digest))),
    ("receives: want", |step| receives(step, |message| matches!(message, WireMessage::Want))),
    ("receives: coordinate", |step| receives(step, |message| matches!(message, WireMessage::Coordinate))),
    ("receives: challenge", |step| receives(step, |message| matches!(message, WireMessage::Challenge(_)))),
    ("receives: echo", |step| receives(step, |message| matches!(message, WireMessage::Echo(_)))),
    ("receives: invalid or foreign frame", |step| step.received_len.is_some() && step.received.is_none()),
    ("receives: frame during an attack", |step| step.received.is_some() && step.attacker != Attacker::None),
    ("learns of: alive member", |step| learns_of(step, |state| state == State::Alive)),
    ("learns of: suspect", |step| learns_of(step, |state| state != State::Alive)),
    ("changes: alive to suspect", |step| changes_state(step, State::Alive, State::Suspect)),
    ("changes: alive to dead", |step| changes_state(step, State::Alive, State::Dead)),
    ("changes: alive to left", |step| changes_state(step, State::Alive, State::Left)),
    ("changes: suspect to alive", |step| changes_state(step, State::Suspect, State::Alive)),
    ("changes: suspect to dead", |step| changes_state(step, State::Suspect, State::Dead)),
    ("changes: suspect to left", |step| changes_state(step, State::Suspect, State::Left)),
    ("changes: dead to alive", |step| changes_state(step, State::Dead, State::Alive)),
    ("changes: dead to suspect", |step| changes_state(step, State::Dead, State::Suspect)),
    ("changes: dead to left", |step| changes_state(step, State::Dead, State::Left)),
    ("changes: left to alive", |step| changes_state(step, State::Left, State::Alive)),
    ("changes: new epoch", |step| changes(step, |before, after| after.version.epoch > before.version.epoch)),
    ("changes: registers only", |step| {
        changes(step, |before, after| (after.version, after.state) == (before.version, before.state))
    }),
    ("changes: member forgotten", |step| step.changes.iter().any(|change| change.after.is_none())),
    ("probe failed", |step| step.stats.probes_failed > 0),
    ("indirect probe", |step| step.stats.probes_indirect > 0),
    ("sync over a stream", |step| step.stats.syncs > 0),
    ("full datagram", |step| {
        let nearly_full = usize::from(step.config.datagram_limit) * 9 / 10;
        let is_datagram = |transmit: &Transmit| matches!(transmit, Transmit::Datagram { .. });
        step.sent.iter().any(|sent| is_datagram(&sent.transmit) && sent.bytes.len() >= nearly_full)
    }),
    ("local health: degraded", |step| step.health > 0),
    ("local health: worst", |step| step.health == step.config.health_max),
    ("node: without other members", |step| step.live == 1),
    ("node: leaving", |step| !step.is_running() && !step.has_ended),
    ("node: ended", |step| step.has_ended),
    ("clock: set back", |step| step.clock < step.now),
    ("clock: late call", |step| step.input == Input::Timeout && step.is_late),
];

fn reports(step: &NodeStep<'_>, is: impl Fn(&Fact) -> bool) -> bool {
    step.events.iter().any(|event| is(&event.fact))
}

/// Whether a register was removed, which the core reports as an update without a value.
fn is_removal(fact: &Fact) -> bool {
    matches!(fact, Fact::Updated { value: None, .. })
}

fn join_fails(step: &NodeStep<'_>, expected: JoinFailure) -> bool {
    reports(step, |fact| matches!(fact, Fact::JoinFailed { reason, .. } if *reason == expected))
}

fn learns_of(step: &NodeStep<'_>, is: impl Fn(State) -> bool) -> bool {
    reports(step, |fact| matches!(fact, Fact::Joined { member } if is(member.state)))
}

fn outputs(step: &NodeStep<'_>, is: impl Fn(&Transmit) -> bool) -> bool {
    step.sent.iter().any(|sent| is(&sent.transmit))
}

fn sends(step: &NodeStep<'_>, is: impl Fn(&WireMessage) -> bool) -> bool {
    step.datagrams.iter().flatten().flatten().any(is)
}

fn receives(step: &NodeStep<'_>, is: impl Fn(&WireMessage) -> bool) -> bool {
    step.received.into_iter().flatten().any(is)
}

fn is_register(message: &WireMessage) -> bool {
    matches!(message, WireMessage::Register { value: Some(_), .. })
}

fn is_removed_register(message: &WireMessage) -> bool {
    matches!(message, WireMessage::Register { value: None, .. })
}

fn changes(step: &NodeStep<'_>, is: impl Fn(&Row, &Row) -> bool) -> bool {
    let mut changed =
        step.changes.iter().filter_map(|change| change.before.as_ref().zip(change.after.as_ref()));
    changed.any(|(before, after)| is(before, after))
}

fn changes_state(step: &NodeStep<'_>, from: State, to: State) -> bool {
    changes(step, |before, after| (before.state, after.state) == (from, to))
}

#[cfg(test)]
mod tests {
    use swim_core::State::{Alive, Dead};

    use super::super::test_step::{TestStep, addr, frame, ping, row};
    use super::*;

    #[test]
    fn a_call_reaches_exactly_the_marks_of_its_situation() {
        let marks = Marks::default();
        let step = TestStep::new().change("x", Some(row(1, 1, Alive)), Some(row(1, 1, Dead)));
        let update = |step: &NodeStep<'_>| {
            marks.update(step);
            Ok(())
        };
        step.datagram(addr(2), frame(&[ping()])).obeys(&mut { update });
        let hit: Vec<_> = marks.hit().into_iter().collect();
        let expected =
            ["call: datagram", "changes: alive to dead", "node: without other members", "sends: ping"];
        assert_eq!(hit, expected);
    }

    #[test]
    fn all_marks_are_different() {
        assert_eq!(BTreeSet::from(Marks::ALL).len(), Marks::ALL.len());
    }

    #[test]
    fn words_of_the_core_are_marks() {
        for mark in ["event: address changed", "drops: false accusation"] {
            assert!(Marks::ALL.contains(&mark), "{mark}");
        }
    }
}
