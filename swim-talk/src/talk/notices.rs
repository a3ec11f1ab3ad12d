//! All that a [`Talk`] has for its program, as one stream.
//!
//! A notice is composed when it is polled, like a datagram. So it is current, and none is about a closed inbox, a cancelled
//! call or a released claim.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_core::{Event, Instant, Machine as _};

use super::Talk;
use crate::context::Ready;
use crate::flush_error::FlushError;
use crate::locks::{ClaimId, ClaimState, LockError, LockInfo, VoterRecord};
use crate::message::{CallId, FlushId, InboxId, RequestId, WatchId};
use crate::store::StoreChange;
use crate::topic::TopicId;

/// Minimum time after which a record is offered again if its write has failed.
const SAVE_RETRY: Duration = Duration::from_secs(1);
/// Time after which a write without a result causes a warning. A busy disk takes seconds.
const SAVE_TIMEOUT: Duration = Duration::from_secs(10);

const NOT_SAVED: &str = "the record of this lock voter is not saved after 10 s, and the voter grants no token beyond its \
    file: write the record of `Notice::SaveVoterRecord`, and call `on_voter_record_written`";
const IGNORED: &str = "thousands of notices were not read, so old ones about room, stores or cancelled requests were dropped: \
    call `poll_notice` in each turn until it returns `None`";

/// Something that a [`Talk`] has for its program, returned by [`Talk::poll_notice`].
///
/// Messages and replies stay in their queues until the program takes them, because that is the flow control. The other
/// notices carry their data.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Notice {
    /// An event of the membership.
    Event(Event),
    /// An inbox may have a message or a request. It is reported again after each item that the program takes, so it may
    /// take one or all. An inbox that is left unread is not reported again.
    Readable(InboxId),
    /// A call may have a response or an error. It is repeated like [`Readable`](Self::Readable).
    Reply(CallId),
    /// The caller of a request that the program has taken no longer waits, so the work on it can stop.
    Cancelled(RequestId),
    /// A message to this topic that has [met backpressure](Talk::wait_for_room) may be tried again.
    RoomToSend(TopicId),
    /// The [next part](Talk::wait_to_answer) of a response may be tried, or its request has ended.
    RoomToAnswer(RequestId),
    /// A [flush](Talk::flush) has ended.
    Flushed {
        /// The flush.
        flush: FlushId,
        /// Whether all has arrived.
        result: Result<(), FlushError>,
    },
    /// [Watched](Talk::watch_store) key-values have changed. The first changes are the existing values.
    StoreChanged {
        /// The watch.
        watch: WatchId,
        /// The changes of one member.
        change: StoreChange,
    },
    /// [`Talk::poll_stores`] may have another result now.
    StoresProgressed,
    /// At least one [state channel](swim_core::Node::channels) has changed.
    ChannelsChanged,
    /// This member holds a lock. Check [`Talk::claim_state`] before each later step of the work under it.
    Granted {
        /// The claim.
        claim: ClaimId,
        /// The fencing token.
        token: u64,
    },
    /// A claim has failed, or its lock is lost. Stop the work under it, and then [release](Talk::release_claim) it.
    ClaimEnded {
        /// The claim.
        claim: ClaimId,
        /// The reason.
        error: LockError,
    },
    /// A [listing](Talk::list_locks) has ended.
    LocksListed {
        /// The number of the listing.
        listing: u64,
        /// The locks that are held or awaited.
        result: Result<Vec<LockInfo>, LockError>,
    },
    /// The voter's file needs this content. Replace it atomically, flush it, and call [`Talk::on_voter_record_written`]. No
    /// other record comes until then, so another thread may write it. After a failure it comes again, at least 1 s later.
    SaveVoterRecord(VoterRecord),
    /// A line for the log. For some lost messages it is the only report besides a counter.
    Warning(String),
}

/// The notices that the program has received, as far as later ones depend on them.
#[derive(Default)]
pub(super) struct Notices {
    /// Number of calls of [`Talk::poll_notice`].
    pub(super) polls: u64,
    /// Claims that are not released, and whose end is not reported.
    pub(super) claims: BTreeSet<ClaimId>,
    channels_version: u64,
    saving: Saving,
    has_reported_leave: bool,
}

budgets!(Notices { returns: [claims], stays: [polls, channels_version, saving, has_reported_leave] });

/// The state of the program's write to the voter's file.
#[derive(Clone, Copy, Default)]
enum Saving {
    #[default]
    Idle,
    Writing {
        since: Instant,
    },
    /// The warning was given.
    Overdue,
    Failed {
        retry: Instant,
    },
}

impl Notices {
    /// Returns whether the program reads notices, and not the numbers of `poll_ready`.
    pub(super) fn are_polled(&self) -> bool {
        self.polls > 0
    }

    pub(super) fn on_record_written(&mut self, now: Instant, has_succeeded: bool) {
        self.saving = if has_succeeded { Saving::Idle } else { Saving::Failed { retry: now + SAVE_RETRY } };
    }
}

/// # Notices
impl Talk {
    /// Returns the next notice. Call it in each turn of the loop until it returns `None`, also in the turn in which the
    /// member has ended. Calls and flushes that are open at that end get no notice.
    ///
    /// It replaces `poll_event`, `poll_ready` and [`next_warning`](Self::next_warning). They read the same queues,
    /// so do not call it on a member that an adapter or `swim-driver` runs.
    #[must_use]
    pub fn poll_notice(&mut self, now: Instant) -> Option<Notice> {
        self.notices.polls += 1;
        // These precede the events, because a loop may stop at the last event.
        if let Some(warning) = self.next_warning() {
            return Some(Notice::Warning(warning));
        }
        if let Some(notice) = self.next_notice_of_end() {
            return Some(notice);
        }
        if let Some(event) = self.cx.node.poll_event() {
            return Some(Notice::Event(event));
        }
        while let Some(ready) = self.cx.ready.pop() {
            if self.is_current(ready)
                && let Some(notice) = self.compose_notice(now, ready)
            {
                return Some(notice);
            }
        }
        let version = self.cx.node.channels_version();
        if mem::replace(&mut self.notices.channels_version, version) != version {
            return Some(Notice::ChannelsChanged);
        }
        self.next_notice_of_voter(now)
    }

    /// Returns the next line for the log, for a driver that wakes tasks by [`poll_ready`](swim_core::Machine::poll_ready).
    /// Other loops get it as a [`Notice::Warning`].
    #[inline]
    pub fn next_warning(&mut self) -> Option<String> {
        self.cx.warnings.pop_front()
    }

    /// Queues the warning that the failure of a call has caused, if any. `topic` may be empty.
    pub(super) fn warn_of_call(&mut self, call: CallId, topic: &str) {
        if let Some(warning) = self.calls.take_warning(call.0) {
            self.cx.warn_of_topic(topic, &warning);
        }
    }

    /// Lets an inbox or a call be reported again after an item was taken. Otherwise a loop that takes one item for each
    /// notice would never get the next one.
    #[inline]
    pub(super) fn repeat_notice(&mut self, ready: Ready) {
        if self.notices.are_polled() {
            self.cx.ready.repeat(ready);
        }
    }

    /// Bounds the queue of a loop that does not read it: one entry stays for each thing that the program still has open.
    #[cold]
    pub(super) fn prune_ready(&mut self) {
        let mut queue = mem::take(&mut self.cx.ready);
        let mut kept = BTreeSet::new();
        let mut has_dropped = false;
        queue.prune(|&ready| match ready {
            // Nothing shows whether the program still waits for these.
            Ready::Cancelled(_) | Ready::RoomToSend(..) | Ready::RoomToAnswer(..) | Ready::Stores(_) => {
                has_dropped = true;
                false
            }
            _ => self.is_current(ready) && kept.insert(ready.number()),
        });
        self.cx.ready = queue;
        if has_dropped {
            self.cx.warn(IGNORED.into());
        }
    }

    /// Returns `false` if the program has read or closed it since, or if it belongs to the store.
    fn is_current(&self, ready: Ready) -> bool {
        match ready {
            Ready::Inbox(id) => self.cx.inboxes.is_unread(id) && Some(id) != self.cx.served_while_leaving,
            Ready::Call(id) => self.calls.has_reply_for_program(id),
            Ready::Flush(id) => self.flushes.has_result(id),
            Ready::Watch(id) => self.store.as_ref().is_some_and(|store| store.has_watch(id)),
            Ready::Claim(id) => self.notices.claims.contains(&ClaimId(id)),
            Ready::Listing(id) => self.poll_lock_listing(id).is_some(),
            Ready::Cancelled(_)
            | Ready::RoomToSend(..)
            | Ready::RoomToAnswer(..)
            | Ready::Stores(_)
            | Ready::VoterRecord(_) => true,
        }
    }

    fn compose_notice(&mut self, now: Instant, ready: Ready) -> Option<Notice> {
        Some(match ready {
            Ready::Inbox(id) => Notice::Readable(InboxId(id)),
            Ready::Call(id) => Notice::Reply(CallId(id)),
            Ready::Cancelled(id) => Notice::Cancelled(RequestId(id)),
            Ready::RoomToSend(_, topic) => Notice::RoomToSend(TopicId::from_raw(topic)),
            Ready::RoomToAnswer(_, request) => Notice::RoomToAnswer(RequestId(request)),
            Ready::Flush(id) => Notice::Flushed { flush: FlushId(id), result: self.poll_flush(FlushId(id))? },
            Ready::Watch(id) => {
                let change = self.next_store_change(WatchId(id))?;
                self.cx.ready.push(ready);
                Notice::StoreChanged { watch: WatchId(id), change }
            }
            Ready::Stores(_) => Notice::StoresProgressed,
            Ready::Claim(id) => match self.claim_state(now, ClaimId(id)) {
                ClaimState::Waiting => return None,
                ClaimState::Held { token, .. } => Notice::Granted { claim: ClaimId(id), token },
                ClaimState::Ended(error) => {
                    self.notices.claims.remove(&ClaimId(id));
                    Notice::ClaimEnded { claim: ClaimId(id), error }
                }
            },
            Ready::Listing(listing) => {
                let result = self.poll_lock_listing(listing)?;
                self.end_lock_listing(listing);
                Notice::LocksListed { listing, result }
            }
            // It follows from the state, because a record can be unsaved from the start, and again right after a write.
            Ready::VoterRecord(_) => return None,
        })
    }

    fn next_notice_of_end(&mut self) -> Option<Notice> {
        self.cx.node.ended_by()?;
        // A ban or a name conflict ends the member without a step of its locks.
        if let Some(claim) = self.notices.claims.pop_first() {
            return Some(Notice::ClaimEnded { claim, error: LockError::Leaving });
        }
        if mem::replace(&mut self.notices.has_reported_leave, true) {
            return None;
        }
        self.leave_warning().map(Notice::Warning)
    }

    /// Needs no deadline, because the node has one in each probe interval.
    fn next_notice_of_voter(&mut self, now: Instant) -> Option<Notice> {
        match self.notices.saving {
            Saving::Failed { retry } if now < retry => None,
            Saving::Idle | Saving::Failed { .. } => {
                let record = self.unsaved_voter_record()?;
                self.notices.saving = Saving::Writing { since: now };
                Some(Notice::SaveVoterRecord(record))
            }
            Saving::Writing { since } if now.since(since) >= SAVE_TIMEOUT => {
                self.notices.saving = Saving::Overdue;
                Some(Notice::Warning(NOT_SAVED.into()))
            }
            Saving::Writing { .. } | Saving::Overdue => None,
        }
    }
}
