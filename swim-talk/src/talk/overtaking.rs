//! Last sequence numbers that have taken another route than their messages, and may have overtaken them.
//!
//! Applied at once, such a number would report messages as missed that are still on their way, and the reader would then
//! drop them as late. So it is held until the links that could bring them have ended or fallen silent.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::Talk;
use crate::header::{Header, Received};
use crate::inbox::{Audience, Position, Source};
use crate::links::Lane;

/// Time without a byte after which no further message is expected. A link that hangs is replaced within it.
const SILENCE: Duration = Duration::from_secs(2);
/// Minimum time for which a number is held: the link that brings its messages may still be opening.
const HOLD_MIN: Duration = Duration::from_secs(1);
/// Maximum time for which a number is held. The links of a busy member never fall silent.
const HOLD_MAX: Duration = Duration::from_secs(30);
/// Maximum number of series with a held number.
const SERIES_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct HeldNumbers {
    all: BTreeMap<Source, Held>,
    /// No number is due before this time.
    next: Option<Instant>,
}

budgets!(HeldNumbers { returns: [all], stays: [next] });

#[derive(Clone, Copy)]
struct Held {
    last: Position,
    route: Route,
    due: Instant,
    until: Instant,
}

/// How the messages of a series travel.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// On a link of their sender.
    Direct,
    /// Through any member, except the one that has brought the number: on its link, they would have come first.
    Forwarded { not_by: Option<MemberId> },
}

impl HeldNumbers {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.next
    }
}

impl Talk {
    /// Holds the last sequence number of a series. Ignores any other message.
    pub(super) fn hold_last_seq_no(&mut self, received: &Received, route: Route) {
        let (topic, to, last) = match received.header {
            Header::LastSeqNo { topic, number } => (topic, Audience::Subscribers, number),
            Header::LastUnicastSeqNo { topic, number } => (topic, Audience::One, number),
            _ => return,
        };
        let source = Source { from: received.from, topic, to };
        let last = self.cx.position_of(received, last);
        self.apply_number_of_earlier_epoch(source, last);
        let is_full = self.held.all.len() >= SERIES_MAX && !self.held.all.contains_key(&source);
        let is_replaced =
            self.held.all.get(&source).is_some_and(|held| last.process.is_before(held.last.process));
        if is_full || is_replaced || !self.cx.inboxes.lacks(source, last) {
            return self.cx.on_last_seq_no(source, last);
        }
        // A repetition does not start the time again.
        if self.held.all.get(&source).is_none_or(|held| last.follows(held.last)) {
            let (due, until) = (self.cx.now + HOLD_MIN, self.cx.now + HOLD_MAX);
            self.held.all.insert(source, Held { last, route, due, until });
            self.held.next = Some(self.held.next.map_or(due, |next| next.min(due)));
        }
    }

    /// Applies the held number of a series if its sender has restarted, so that its loss is reported before the next message.
    pub(super) fn apply_number_of_earlier_epoch(&mut self, source: Source, next: Position) {
        if let Some(&Held { last, .. }) = self.held.all.get(&source)
            && last.process.is_before(next.process)
        {
            self.held.all.remove(&source);
            self.cx.on_last_seq_no(source, last);
        }
    }

    /// Applies the numbers of a member after one of its links has broken, unless messages can still arrive.
    pub(super) fn apply_numbers_after_break(&mut self, member: MemberId) {
        if !self.cx.links.has_link(member, Lane::Bulk) {
            self.apply_numbers(|source, held| source.from == member && held.route == Route::Direct);
        }
    }

    pub(super) fn apply_due_numbers(&mut self) {
        let now = self.cx.now;
        if self.held.next.is_none_or(|next| now < next) {
            return;
        }
        for (source, held) in self.held.all.iter_mut().filter(|(_, held)| held.due <= now) {
            let received = self.cx.links.last_received(|(peer, lane)| match held.route {
                _ if lane == Lane::Quick => false,
                Route::Direct => peer == source.from,
                Route::Forwarded { not_by } => Some(peer) != not_by,
            });
            held.due = received.map_or(now, |received| held.until.min(received + SILENCE));
        }
        self.apply_numbers(|_, held| held.due <= now);
    }

    fn apply_numbers(&mut self, matches: impl Fn(Source, &Held) -> bool) {
        let mut numbers = Vec::new();
        self.held.all.retain(|&source, held| {
            let is_match = matches(source, held);
            if is_match {
                numbers.push((source, held.last));
            }
            !is_match
        });
        self.held.next = self.held.all.values().map(|held| held.due).min();
        for (source, last) in numbers {
            self.cx.on_last_seq_no(source, last);
        }
    }
}
