//! Laws of state channels. Scenarios announce each write, and the judge follows what each node reads.
//!
//! | id | rule |
//! |---|---|
//! | lasts | a node reads only values that were written, and loses one only by a removal |
//! | later | with correct clocks, a node replaces a value only by one that was written later |
//! | equal | after any faults all nodes read the same; `expect recovery` checks that |
//!
//! So in the end they read the latest write that any of them has seen.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use swim_core::Instant;

use super::step::Attacker;
use super::{HasNode, Lies};
use crate::{Broken, Call, Checker, NodeId, Step};

/// Writes within this time count as simultaneous: a date has milliseconds, and an epoch may be raised by a few.
const SAME_TIME: Duration = Duration::from_millis(10);

/// Announces writes to the judge. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct ChannelWrites(Rc<RefCell<Log>>);

#[derive(Default)]
struct Log {
    /// The writes to each channel, in order.
    writes: BTreeMap<String, Vec<Write>>,
    has_wrong_clocks: bool,
    /// The channels that a process with the true date has written.
    dated: BTreeSet<String>,
    /// Those that an old process has written afterwards. Its date is behind by its uptime, so its write may lose.
    misdated: BTreeSet<String>,
}

#[derive(Clone)]
struct Write {
    at: Instant,
    /// `None` for a removal.
    value: Option<Vec<u8>>,
}

impl ChannelWrites {
    pub(crate) fn add(&self, at: Instant, channel: &str, value: Option<&[u8]>) {
        let write = Write { at, value: value.map(Vec::from) };
        self.0.borrow_mut().writes.entry(channel.into()).or_default().push(write);
    }

    /// Announces whether the writer of a channel is an old process, which has started before the scenario.
    pub(crate) fn note_writer(&self, channel: &str, is_old: bool) {
        let mut log = self.0.borrow_mut();
        if !is_old {
            log.dated.insert(channel.into());
        } else if log.dated.contains(channel) {
            log.misdated.insert(channel.into());
        }
    }

    /// Announces that the date or the clock of a node is wrong.
    pub(crate) fn note_wrong_clock(&self) {
        self.0.borrow_mut().has_wrong_clocks = true;
    }
}

impl Log {
    /// Returns the earliest write that explains why a node reads `value` after it has read `before`.
    fn explain(&self, channel: &str, before: Option<&Write>, value: Option<&[u8]>) -> Result<Write, Broken> {
        let all = self.writes.get(channel).into_iter().flatten();
        let mut equal = all.filter(|write| write.value.as_deref() == value).peekable();
        let what = if value.is_some() { "a value" } else { "nothing" };
        let Some(first_at) = equal.peek().map(|first| first.at) else {
            return Err(Broken {
                rule: "lasts",
                text: format!("reads {what} in {channel}, and no write says so"),
            });
        };
        let is_ordered = !self.has_wrong_clocks && !self.misdated.contains(channel);
        let since = before.filter(|_| is_ordered).map_or(Instant::ZERO, |before| before.at);
        equal.find(|write| write.at + SAME_TIME >= since).cloned().ok_or_else(|| Broken {
            rule: "later",
            text: format!("reads {what} in {channel}, as written at {first_at}, after the write of {since}"),
        })
    }
}

pub(crate) struct ChannelJudge {
    writes: ChannelWrites,
    lies: Lies,
    views: BTreeMap<NodeId, View>,
}

/// What a node has read last.
#[derive(Default)]
struct View {
    version: u64,
    read: BTreeMap<String, Write>,
}

impl ChannelJudge {
    pub(crate) fn new(writes: ChannelWrites, lies: Lies) -> Self {
        Self { writes, lies, views: BTreeMap::new() }
    }
}

impl<M: HasNode> Checker<M> for ChannelJudge {
    fn check(&mut self, step: &Step<'_, M>) -> Result<(), Broken> {
        let (node, log) = (step.machine.node(), self.writes.0.borrow());
        // An attacker with the key can write to any channel.
        if log.writes.is_empty() || self.lies.0.borrow().attacker != Attacker::None {
            return Ok(());
        }
        let view = self.views.entry(step.node).or_default();
        if let Call::Start = step.call {
            *view = View::default();
        }
        if std::mem::replace(&mut view.version, node.channels_version()) == node.channels_version() {
            return Ok(());
        }
        for channel in log.writes.keys() {
            let (before, value) =
                (view.read.get(channel), node.channel(channel).map(|channel| channel.value));
            if before.and_then(|before| before.value.as_deref()) != value {
                view.read.insert(channel.clone(), log.explain(channel, before, value)?);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_must_have_been_written_and_not_before_the_previous_one() {
        let writes = ChannelWrites::default();
        for (second, value) in [(1, "old"), (2, "new")] {
            writes.add(Instant::ZERO + Duration::from_secs(second), "mode", Some(value.as_bytes()));
        }
        let violated = |before: usize, value: Option<&str>| {
            let log = writes.0.borrow();
            let explained = log.explain("mode", log.writes["mode"].get(before), value.map(str::as_bytes));
            explained.err().map(|broken| broken.rule)
        };
        assert_eq!(violated(0, Some("new")), None);
        assert_eq!([violated(0, Some("invented")), violated(1, None)], [Some("lasts"); 2]);
        assert_eq!(violated(1, Some("old")), Some("later"));
        writes.note_wrong_clock();
        assert_eq!(violated(1, Some("old")), None);
    }

    #[test]
    fn only_an_old_process_that_writes_after_a_new_one_may_lose() {
        let is_ordered = |are_old: [bool; 2]| {
            let writes = ChannelWrites::default();
            for (second, is_old) in (1..).zip(are_old) {
                writes.note_writer("mode", is_old);
                writes.add(Instant::ZERO + Duration::from_secs(second.into()), "mode", Some(&[second]));
            }
            let log = writes.0.borrow();
            log.explain("mode", log.writes["mode"].last(), Some(&[1])).is_err()
        };
        assert!([[true, true], [true, false], [false, false]].into_iter().all(is_ordered));
        assert!(!is_ordered([false, true]));
    }
}
