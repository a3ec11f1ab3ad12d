//! Log of the beliefs of each node about all others.

use std::collections::BTreeMap;

use swim_core::{Instant, State};

use super::varint;
use crate::NodeId;

/// Maximum number of changes: enough for 500 nodes that meet and lose each other many times.
const CHANGES_MAX: usize = 4_000_000;
/// Maximum length of the encoded log.
const BYTES_MAX: usize = 2_000_000;
/// Shortest step of time in the encoded log, in microseconds.
const STEP_MIN: u64 = 1_000;
/// Longest step. Beyond it, the log ends early instead.
const STEP_MAX: u64 = 1_024_000;

/// One change of belief.
#[derive(Clone, Copy, Debug)]
pub(super) struct BeliefChange {
    /// In microseconds.
    pub(super) at: u64,
    pub(super) observer: NodeId,
    pub(super) what: Learned,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Learned {
    /// The observer stopped and forgot everything.
    Nothing,
    /// `None`: the observer does not know that node.
    Of(NodeId, Option<State>),
}

/// Log of all changes.
#[derive(Debug, Default)]
pub(super) struct Beliefs {
    log: Vec<BeliefChange>,
    /// Time of the first missing change, in microseconds.
    full: Option<u64>,
}

impl Beliefs {
    pub(super) fn note(&mut self, now: Instant, observer: NodeId, what: Learned) {
        let at = micros(now);
        if self.log.len() < CHANGES_MAX {
            self.log.push(BeliefChange { at, observer, what });
        } else {
            self.full.get_or_insert(at);
        }
    }

    pub(super) fn log(&self) -> &[BeliefChange] {
        &self.log
    }

    /// Encodes the log with the shortest step of time with which it is small enough.
    pub(super) fn encode(&self) -> Encoded {
        let mut step = STEP_MIN;
        loop {
            let (bytes, end) = encode(&self.log, step);
            if end.is_none() || step >= STEP_MAX {
                return Encoded { bytes, step, end: end.or(self.full) };
            }
            step *= 4;
        }
    }
}

/// Log as the page reads it.
pub(super) struct Encoded {
    /// See [`encode`].
    pub(super) bytes: Vec<u8>,
    /// Step of time in microseconds.
    pub(super) step: u64,
    /// Time of the first missing change, in microseconds.
    pub(super) end: Option<u64>,
}

/// Groups of changes of one observer within one step: `steps since the last group · observer · groups that follow`,
/// and for each belief `subjects << 3 | belief · the first subject · differences to the next ones`. The number 7 as
/// belief, without subjects, means [`Learned::Nothing`].
///
/// Also returns the time of the first missing change, in microseconds, if there are too many.
fn encode(log: &[BeliefChange], step: u64) -> (Vec<u8>, Option<u64>) {
    let (mut out, mut last) = (Vec::new(), 0);
    for span in log.chunk_by(|a, b| a.at / step == b.at / step) {
        if out.len() > BYTES_MAX {
            return (out, Some(span[0].at));
        }
        let now = span[0].at / step;
        for (observer, news) in by_observer(span) {
            varint(now - last, &mut out);
            varint(u64::from(observer.0), &mut out);
            news.encode(&mut out);
            last = now;
        }
    }
    (out, None)
}

/// Changes of one observer within one step.
#[derive(Default)]
struct ObserverChanges {
    forgot: bool,
    beliefs: BTreeMap<NodeId, Option<State>>,
}

fn by_observer(span: &[BeliefChange]) -> BTreeMap<NodeId, ObserverChanges> {
    let mut observers: BTreeMap<NodeId, ObserverChanges> = BTreeMap::new();
    for change in span {
        let news = observers.entry(change.observer).or_default();
        match change.what {
            Learned::Nothing => *news = ObserverChanges { forgot: true, beliefs: BTreeMap::new() },
            Learned::Of(subject, belief) => {
                news.beliefs.insert(subject, belief);
            }
        }
    }
    observers
}

impl ObserverChanges {
    fn encode(&self, out: &mut Vec<u8>) {
        let mut groups: BTreeMap<Option<State>, Vec<u64>> = BTreeMap::new();
        for (subject, belief) in &self.beliefs {
            groups.entry(*belief).or_default().push(u64::from(subject.0));
        }
        varint(u64::from(self.forgot) + groups.len() as u64, out);
        if self.forgot {
            varint(7, out);
        }
        for (belief, subjects) in groups {
            let number = belief.map_or(0, |state| 1 + state as u64);
            varint((subjects.len() as u64) << 3 | number, out);
            let mut last = 0;
            for subject in subjects {
                varint(subject - std::mem::replace(&mut last, subject), out);
            }
        }
    }
}

/// Returns the time as the page counts it.
pub(super) fn micros(time: Instant) -> u64 {
    time.as_nanos() / 1_000
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(at: u64, observer: u32, subject: u32, belief: Option<State>) -> BeliefChange {
        BeliefChange { at, observer: NodeId(observer), what: Learned::Of(NodeId(subject), belief) }
    }

    #[test]
    fn changes_of_one_observer_at_one_time_share_their_head() {
        let log = [
            change(5_000, 1, 7, Some(State::Alive)),
            change(5_100, 1, 9, Some(State::Alive)),
            change(5_200, 1, 8, Some(State::Dead)),
            change(9_000, 2, 7, Some(State::Suspect)),
        ];
        let (bytes, end) = encode(&log, 1_000);
        assert_eq!(bytes, [5, 1, 2, 2 << 3 | 1, 7, 2, 1 << 3 | 3, 8, 4, 2, 1, 1 << 3 | 2, 7]);
        assert_eq!(end, None);
    }

    #[test]
    fn beliefs_before_a_crash_are_left_out_of_its_step() {
        let crash = BeliefChange { at: 5_100, observer: NodeId(1), what: Learned::Nothing };
        let log = [change(5_000, 1, 7, Some(State::Alive)), crash, change(5_200, 1, 8, Some(State::Alive))];
        assert_eq!(encode(&log, 1_000).0, [5, 1, 2, 7, 1 << 3 | 1, 8]);
    }

    #[depth::large_test]
    fn a_log_that_is_too_long_has_longer_steps() {
        let mut beliefs = Beliefs::default();
        let flip = |turn: u64| if turn.is_multiple_of(2) { Some(State::Alive) } else { Some(State::Suspect) };
        for turn in 0..500_000 {
            beliefs.note(
                Instant::from_nanos(turn * 1_000_000),
                NodeId(0),
                Learned::Of(NodeId(1), flip(turn)),
            );
        }
        let encoded = beliefs.encode();
        assert!(encoded.step > STEP_MIN && encoded.bytes.len() < BYTES_MAX + 64 && encoded.end.is_none());
    }
}
