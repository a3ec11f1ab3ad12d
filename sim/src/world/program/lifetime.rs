//! The first and the last moments of a program: what it sends before the join, and its waits until all has arrived.

use std::mem;
use std::time::Duration;

use swim_core::{Instant, JoinStatus};
use swim_talk::{FlushError, FlushId, StoresWait, TalkConfig};

use super::{Program, To};
use crate::laws::messages::{Done, MemberRun, Note};

#[derive(Default)]
pub(super) struct Lifetime {
    /// Messages that wait for the join. Their receivers are noted after it.
    early: Vec<EarlyMessage>,
    has_joined: bool,
    /// Open flushes, with the number of the last message before each, and its timeout.
    flushes: Vec<(FlushId, u64, Duration)>,
    stores: Option<StoresWait>,
    /// Number of messages that full inboxes had dropped at the last note of that.
    overflows: u64,
    end: End,
}

pub(super) struct EarlyMessage {
    pub(super) topic: u8,
    pub(super) number: u64,
    pub(super) to: To,
    /// Receivers that were known at the call.
    pub(super) known: Vec<MemberRun>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum End {
    #[default]
    Runs,
    /// It leaves when it has nothing more to do: within this time, or as by default.
    Finishes(Option<Duration>),
    Leaves,
    HasLeft,
}

impl Program {
    /// Starts to leave, with this time to finish its jobs and to deliver its messages.
    pub(crate) fn leave(&mut self, now: Instant, within: Option<Duration>) {
        self.note(Note::Leaves { until: now + within.unwrap_or(TalkConfig::default().leave_time) });
        if self.lifetime.end != End::HasLeft {
            self.lifetime.end = End::Leaves;
        }
        match within {
            Some(time) => self.talk.leave_within(now, time),
            None => self.talk.leave(now),
        }
        self.note_end();
    }

    /// Leaves as soon as it has sent its messages and has the results that it waits for, like a script.
    pub(super) fn finish(&mut self, now: Instant, within: Option<Duration>) {
        if self.lifetime.end == End::Runs {
            self.lifetime.end = End::Finishes(within);
            self.step(now);
        }
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.lifetime.end != End::Runs
    }

    pub(super) fn flush(&mut self, now: Instant, within: Duration) {
        let flush = self.talk.flush(now, within);
        self.lifetime.flushes.push((flush, self.last, within));
        self.step(now);
    }

    pub(super) fn is_flushing(&self) -> bool {
        !self.lifetime.flushes.is_empty()
    }

    pub(super) fn await_stores(&mut self, now: Instant) {
        if self.store.is_some() && self.lifetime.stores.is_none() {
            self.note(Note::AwaitsStores);
            self.lifetime.stores = Some(StoresWait::default());
            self.step(now);
        }
    }

    pub(super) fn hold(&mut self, message: EarlyMessage) {
        self.lifetime.early.push(message);
    }

    pub(super) fn has_early_messages(&self) -> bool {
        !self.lifetime.early.is_empty()
    }

    /// Notes the join, and the receivers of the messages that have waited for it.
    pub(super) fn note_join(&mut self, now: Instant) {
        if !self.lifetime.has_joined
            && matches!(self.talk.node().join_status(), JoinStatus::Joined | JoinStatus::First)
        {
            self.lifetime.has_joined = true;
            self.note(Note::Joined);
        }
        if !self.talk.is_joining() {
            for message in mem::take(&mut self.lifetime.early) {
                self.note_early(now, message);
            }
        }
    }

    /// Notes the results of its waits, and leaves if it was to finish. Returns whether it has begun to leave.
    pub(super) fn note_results(&mut self, now: Instant) -> bool {
        let overflows = self.talk.stats().inboxes_full;
        if mem::replace(&mut self.lifetime.overflows, overflows) != overflows {
            self.note(Note::Overflows);
        }
        for (flush, last, timeout) in mem::take(&mut self.lifetime.flushes) {
            match self.talk.poll_flush(flush) {
                Some(result) => self.note(Note::Flushed(done(last, result.err(), Some(timeout)))),
                None => self.lifetime.flushes.push((flush, last, timeout)),
            }
        }
        if let Some(wait) = &mut self.lifetime.stores {
            let result = self.talk.poll_stores(wait);
            if !matches!(result, Ok(Some(_))) {
                self.lifetime.stores = None;
                self.note(Note::StoresReady { error: result.err().map(|error| error.to_string()) });
            }
        }
        let Lifetime { flushes, stores, end: End::Finishes(within), .. } = &self.lifetime else {
            return false;
        };
        let is_done =
            self.sendings.is_empty() && self.calls.is_empty() && flushes.is_empty() && stores.is_none();
        if is_done {
            self.leave(now, *within);
        }
        is_done
    }

    /// Notes the result of the leave.
    pub(super) fn note_end(&mut self) {
        if self.lifetime.end == End::Leaves && self.talk.node().has_left() {
            self.lifetime.end = End::HasLeft;
            self.note(Note::Left(done(self.last, self.talk.undelivered(), None)));
        }
    }
}

fn done(last: u64, error: Option<FlushError>, timeout: Option<Duration>) -> Done {
    let unsent = error.as_ref().map_or(0, |error| error.unsent);
    Done { last, error: error.map(|error| error.to_string()), unsent, timeout }
}
