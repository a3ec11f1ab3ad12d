//! The queue of things that have become ready for the program. `poll_notice` and `poll_ready` both read it.

use alloc::collections::VecDeque;

use crate::topic::TopicKey;

/// Number of new entries after which the earlier ones count as ignored. A loop reads the queue in each turn.
const UNREAD_MAX: usize = 4_096;

/// Something that the program may wait for. The first field is its number for `poll_ready`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ready {
    Inbox(u64),
    Call(u64),
    Cancelled(u64),
    RoomToSend(u64, TopicKey),
    /// With the request.
    RoomToAnswer(u64, u64),
    Flush(u64),
    Watch(u64),
    Stores(u64),
    Claim(u64),
    Listing(u64),
    VoterRecord(u64),
}

impl Ready {
    pub(crate) fn number(self) -> u64 {
        match self {
            Self::Inbox(number)
            | Self::Call(number)
            | Self::Cancelled(number)
            | Self::RoomToSend(number, _)
            | Self::RoomToAnswer(number, _)
            | Self::Flush(number)
            | Self::Watch(number)
            | Self::Stores(number)
            | Self::Claim(number)
            | Self::Listing(number)
            | Self::VoterRecord(number) => number,
        }
    }
}

#[derive(Default)]
pub(crate) struct ReadyQueue {
    entries: VecDeque<Ready>,
    /// Number of entries at the front that were there at the last [`prune`](Self::prune).
    old: usize,
}

budgets!(ReadyQueue { returns: [entries, old], stays: [] });

impl ReadyQueue {
    pub(crate) fn push(&mut self, ready: Ready) {
        self.entries.push_back(ready);
    }

    /// Like [`push`](Self::push), unless it is the last entry already.
    pub(crate) fn repeat(&mut self, ready: Ready) {
        if self.entries.back() != Some(&ready) {
            self.push(ready);
        }
    }

    pub(crate) fn extend(&mut self, entries: impl IntoIterator<Item = Ready>) {
        for ready in entries {
            self.push(ready);
        }
    }

    #[inline]
    pub(crate) fn pop(&mut self) -> Option<Ready> {
        let ready = self.entries.pop_front()?;
        self.old = self.old.saturating_sub(1);
        Some(ready)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn needs_pruning(&self) -> bool {
        self.entries.len() >= self.old.saturating_add(UNREAD_MAX)
    }

    /// Filters the entries that were there at the last call. Newer ones all stay: one input can wake any number of tasks,
    /// and the loop has had no chance to read them.
    pub(crate) fn prune(&mut self, keeps: impl FnMut(&Ready) -> bool) {
        let mut new = self.entries.split_off(self.old);
        self.entries.retain(keeps);
        self.entries.append(&mut new);
        self.old = self.entries.len();
    }
}
