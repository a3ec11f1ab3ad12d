//! Flow control for subscribers with backpressure: senders wait while more than a window of messages is unread.
//!
//! Subscribers report the last message that they have read, not a number of bytes. So a message that is lost with a
//! link needs no correction: the next report covers it. A message is always allowed if nothing is unread, whatever its
//! length.
//!
//! A subscriber of a parent topic has one window for all topics below it. Otherwise a sender with a topic for each message
//! would never wait.
//!
//! The windows of a subscriber belong to one process at each end. They all end when either has another epoch, when the subscriber
//! is no longer live, or when their session ends: what they count will then never be reported. The next message starts an empty one.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Epoch, Instant, MemberId};

use crate::config::WINDOW;
use crate::context::Context;
use crate::inbox::READ_INTERVAL;
use crate::links::Ticket;
use crate::subscriptions::Receiver;
use crate::topic::TopicKey;

/// Time after which a subscriber that does not read is skipped. Includes the interval of its reports, because the last
/// one may be that much older than the last message read.
const SKIP_AFTER: Duration = Duration::from_secs(10).saturating_add(READ_INTERVAL);
/// Number of bytes that a message counts besides its body.
const MESSAGE_OVERHEAD: u64 = 64;

/// The time, and the state of members and links. A trait, so that a model can stand in for the [`Context`].
pub(crate) trait Peers {
    fn now(&self) -> Instant;
    /// Returns the epochs of this member and of another one; `None` unless that is live.
    fn epochs_with(&self, member: MemberId) -> Option<[Epoch; 2]>;
    /// Returns the ticket of the last message that was queued for any member.
    fn last_ticket(&self) -> Ticket;
    /// Returns the time of the last sign that the messages up to a ticket get through; `None` if none is in flight.
    fn last_progress_of(&self, member: MemberId, last: Ticket) -> Option<Instant>;
}

impl Peers for Context {
    fn now(&self) -> Instant {
        self.now
    }

    fn epochs_with(&self, member: MemberId) -> Option<[Epoch; 2]> {
        if self.is_live(member) { Some([self.node.local().epoch(), self.epoch_of(member)?]) } else { None }
    }

    fn last_ticket(&self) -> Ticket {
        self.links.lanes.last_ticket
    }

    fn last_progress_of(&self, member: MemberId, last: Ticket) -> Option<Instant> {
        self.links.last_progress_of(member, last)
    }
}

/// The windows of all topics with backpressure.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Debug))]
pub(crate) struct Windows {
    /// Topics with a message that some subscriber has not read.
    topics: BTreeMap<TopicKey, TopicWindows>,
    /// By subscriber and parent topic.
    shared: BTreeMap<(MemberId, TopicKey), SharedWindow>,
    /// The processes to which the windows of each subscriber belong.
    epochs: BTreeMap<MemberId, Option<[Epoch; 2]>>,
}

// A subscriber reports each half window, so less than that may remain.
budgets!(Windows { returns: [], each: [topics, shared], stays: [epochs] });

#[derive(Default)]
#[cfg_attr(test, derive(Clone, Debug))]
struct TopicWindows {
    /// Numbers of the messages that some subscriber has not read, each with the total number of bytes sent up to it.
    sent: VecDeque<(u64, u64)>,
    total: u64,
    readers: BTreeMap<MemberId, Reader>,
}

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Debug))]
struct Reader {
    /// Part of [`TopicWindows::total`] that was read.
    read: u64,
    /// Size of its window, in bytes.
    limit: u64,
    window: Window,
}

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Debug))]
enum Window {
    Own(Wait),
    /// That of this parent topic.
    Shared(TopicKey),
}

#[cfg_attr(test, derive(Clone, Debug))]
struct SharedWindow {
    /// Sum of the unread bytes of all its topics.
    unread: u64,
    wait: Wait,
}

/// Whether the sender waits for a subscriber.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Debug))]
enum Wait {
    No,
    Since {
        /// Time of the last sign that the subscriber gets or reads messages.
        progress: Instant,
        /// The last message that was queued before the wait.
        queued: Ticket,
    },
}

/// Returns whether a message of this size must wait for a subscriber with so many unread bytes, and a window of `limit` bytes.
fn is_full(unread: u64, size: u64, limit: u64) -> bool {
    // A long message does not count itself, so that it is sent while the subscriber reads the one before it.
    let size = if size > limit / 2 { 0 } else { size };
    // Reports follow after half a default window, so a subscriber that has read everything can seem to be that far behind.
    unread >= WINDOW / 2 && unread + size > limit
}

impl Wait {
    fn is_skipped(self, now: Instant) -> bool {
        matches!(self, Self::Since { progress, .. } if now.since(progress) >= SKIP_AFTER)
    }

    /// Starts or continues to wait for a member.
    fn extend(&mut self, peers: &impl Peers, member: MemberId) {
        match self {
            Self::No => *self = Self::Since { progress: peers.now(), queued: peers.last_ticket() },
            // It cannot read what is still on its way, however long that takes on a slow link.
            Self::Since { progress, queued } => {
                if let Some(last) = peers.last_progress_of(member, *queued) {
                    *progress = last.max(*progress);
                }
            }
        }
    }
}

impl TopicWindows {
    fn is_idle(&self) -> bool {
        let is_idle = |reader: &Reader| {
            reader.read == self.total && !matches!(reader.window, Window::Own(Wait::Since { .. }))
        };
        self.readers.values().all(is_idle)
    }
}

impl Windows {
    /// Records a message, and returns the receivers that must be skipped. Returns `None`, and records nothing, if the
    /// sender must wait.
    ///
    /// `has_room` returns whether the message can be queued for a receiver.
    pub(crate) fn admit(
        &mut self,
        peers: &impl Peers,
        topic: TopicKey,
        number: u64,
        len: usize,
        receivers: &[Receiver],
        has_room: impl Fn(MemberId) -> bool,
    ) -> Option<Vec<MemberId>> {
        let members = || receivers.iter().filter(|receiver| receiver.backpressure);
        if members().next().is_none() && !self.topics.contains_key(&topic) {
            return Some(Vec::new());
        }
        let size = len as u64 + MESSAGE_OVERHEAD;
        let windows = self.topics.entry(topic).or_default();
        let total = windows.total;
        let (mut must_wait, mut skipped, mut count) = (false, Vec::new(), 0);
        for &Receiver { id: member, window: limit, shared_window, .. } in members() {
            count += 1;
            let window = shared_window.map_or(Window::Own(Wait::No), Window::Shared);
            let reader = windows.readers.entry(member).or_insert_with(|| {
                self.epochs.entry(member).or_insert_with(|| peers.epochs_with(member));
                Reader { read: total, limit, window }
            });
            // The register with its setting may arrive after its subscription.
            reader.limit = limit;
            let (unread, wait) = match &mut reader.window {
                Window::Own(wait) => (total - reader.read, wait),
                Window::Shared(parent) => {
                    let new = || SharedWindow { unread: 0, wait: Wait::No };
                    let shared = self.shared.entry((member, *parent)).or_insert_with(new);
                    (shared.unread, &mut shared.wait)
                }
            };
            if !is_full(unread, size, limit) && has_room(member) {
                *wait = Wait::No;
                continue;
            }
            wait.extend(peers, member);
            if wait.is_skipped(peers.now()) { skipped.push(member) } else { must_wait = true }
        }
        if windows.readers.len() > count {
            windows.readers.retain(|&member, reader| {
                let is_subscriber = members().any(|receiver| receiver.id == member);
                if !is_subscriber {
                    advance(&mut self.shared, member, reader, total);
                }
                is_subscriber
            });
        }
        if !must_wait {
            windows.total += size;
            windows.sent.push_back((number, windows.total));
            let mut read_by_all = windows.total;
            for (member, reader) in &mut windows.readers {
                match reader.window {
                    // Messages that all others have read are not needed to evaluate reports.
                    Window::Own(wait) if wait.is_skipped(peers.now()) => continue,
                    Window::Own(_) => {}
                    Window::Shared(_) if skipped.contains(member) => reader.read += size,
                    Window::Shared(parent) => add_unread(&mut self.shared, (*member, parent), size),
                }
                read_by_all = read_by_all.min(reader.read);
            }
            while windows.sent.get(1).is_some_and(|&(_, total)| total <= read_by_all) {
                windows.sent.pop_front();
            }
        }
        if windows.is_idle() {
            self.topics.remove(&topic);
        }
        if must_wait { None } else { Some(skipped) }
    }

    /// Returns how many more bytes all subscribers accept, in messages with their overhead.
    pub(crate) fn room(&self, topic: TopicKey) -> usize {
        let Some(windows) = self.topics.get(&topic) else { return usize::MAX };
        let room = |(&member, reader): (&MemberId, &Reader)| {
            let state = match reader.window {
                Window::Own(wait) => Some((windows.total - reader.read, wait)),
                Window::Shared(parent) => self.shared.get(&(member, parent)).map(|it| (it.unread, it.wait)),
            };
            if let Some((unread, Wait::No)) = state { reader.limit.saturating_sub(unread) } else { 0 }
        };
        windows.readers.iter().map(room).min().and_then(|room| room.try_into().ok()).unwrap_or(usize::MAX)
    }

    /// Records a message for which all subscribers have [room](Self::room).
    pub(crate) fn record(&mut self, topic: TopicKey, number: u64, len: usize) {
        let Some(windows) = self.topics.get_mut(&topic) else { return };
        let size = len as u64 + MESSAGE_OVERHEAD;
        windows.total += size;
        windows.sent.push_back((number, windows.total));
        // The check avoids a loop for each message.
        if !self.shared.is_empty() {
            for (&member, reader) in &windows.readers {
                if let Window::Shared(parent) = reader.window {
                    add_unread(&mut self.shared, (member, parent), size);
                }
            }
        }
    }

    /// Handles a report of the last message that a subscriber has read. Returns which senders may try again.
    pub(crate) fn on_read(&mut self, now: Instant, from: MemberId, topic: TopicKey, number: u64) -> Opened {
        let Some(windows) = self.topics.get_mut(&topic).filter(|it| it.readers.contains_key(&from)) else {
            // A skipped subscriber has read up to a message that it has missed, so nothing else is left to report.
            let mut shared = self.shared.range((from, 0)..=(from, TopicKey::MAX));
            if shared.any(|(_, window)| window.wait.is_skipped(now)) {
                self.on_lost(from);
            }
            return Opened::None;
        };
        let Some(reader) = windows.readers.get_mut(&from) else { return Opened::None };
        let after = windows.sent.partition_point(|&(sent, _)| sent <= number);
        let last = after.checked_sub(1).and_then(|last| windows.sent.get(last));
        let mut read = last.map_or(0, |&(_, total)| total);
        if windows.sent.back().is_some_and(|&(latest, _)| number > latest) {
            // It is meant for an earlier process of this member, and only shows that the subscriber reads.
            read = 0;
        }
        let opened = match &mut reader.window {
            Window::Own(wait) => {
                if core::mem::replace(wait, Wait::No).is_skipped(now) {
                    // It gets the next message again. Those that it was skipped for were never sent.
                    read = windows.total;
                }
                Opened::Topic
            }
            Window::Shared(parent) => {
                if let Some(shared) = self.shared.get_mut(&(from, *parent)) {
                    shared.wait = Wait::No;
                }
                Opened::Parent
            }
        };
        let has_read_more = reader.read < read;
        advance(&mut self.shared, from, reader, read);
        if windows.is_idle() {
            self.topics.remove(&topic);
        }
        if has_read_more { opened } else { Opened::None }
    }

    /// Opens the windows of a subscriber after its session has ended: messages in flight are lost, and will not be read.
    pub(crate) fn on_lost(&mut self, to: MemberId) {
        self.epochs.remove(&to);
        self.shared.retain(|&(member, _), _| member != to);
        self.topics.retain(|_, windows| windows.readers.remove(&to).is_none() || !windows.is_idle());
    }

    /// Ends the windows whose processes have ended.
    pub(crate) fn on_members_changed(&mut self, peers: &impl Peers) {
        let mut ended = Vec::new();
        for (&member, &epochs) in &self.epochs {
            if epochs.is_none() || epochs != peers.epochs_with(member) {
                ended.push(member);
            }
        }
        for member in ended {
            self.on_lost(member);
        }
    }
}

/// The window that a report has opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Opened {
    None,
    Topic,
    /// That of all topics below a parent topic.
    Parent,
}

fn add_unread(
    shared: &mut BTreeMap<(MemberId, TopicKey), SharedWindow>,
    key: (MemberId, TopicKey),
    size: u64,
) {
    if let Some(window) = shared.get_mut(&key) {
        window.unread += size;
    }
}

/// Records that a subscriber has read a topic up to this total.
fn advance(
    shared: &mut BTreeMap<(MemberId, TopicKey), SharedWindow>,
    member: MemberId,
    reader: &mut Reader,
    read: u64,
) {
    let more = read.saturating_sub(reader.read);
    reader.read += more;
    if let Window::Shared(parent) = reader.window
        && let Some(window) = shared.get_mut(&(member, parent))
    {
        window.unread = window.unread.saturating_sub(more);
    }
}

#[cfg(test)]
impl crate::audit::Audit for TopicWindows {
    fn audit(&self, path: &str, sizes: &mut crate::audit::Sizes) {
        let Self { sent: _, total, readers } = self;
        readers.values().any(|reader| total - reader.read >= WINDOW / 2).audit(path, sizes);
    }
}

#[cfg(test)]
impl crate::audit::Audit for SharedWindow {
    fn audit(&self, path: &str, sizes: &mut crate::audit::Sizes) {
        let Self { unread, wait } = self;
        (*unread >= WINDOW / 2 || *wait != Wait::No).audit(path, sizes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_is_sent_while_the_one_before_it_is_read() {
        let long = WINDOW - 1;
        assert!(!is_full(WINDOW, long, WINDOW));
        assert!(!is_full(WINDOW / 2, 100, WINDOW));
        assert!(is_full(WINDOW, 100, WINDOW));
        // Two of them are unread.
        assert!(is_full(2 * long, long, WINDOW));
    }
}
