//! Gossip: the updates that this node still has to send. They travel on every datagram, and in gossip rounds.
//!
//! With 64 nodes, sending suspicions only on pings would save a quarter of the bytes, but declare deaths 0.3 s later.
//!
//! If the updates do not fit a datagram, their queues take turns to come first, and a long value may have room only then. So with
//! a fanout of 1, a node with three full queues sends one of its own long registers in every third round. If urgent updates alone
//! saturate gossip, long routine values can be slower than they would be without early rounds.
//!
//! With the default retransmit limit, fewer than one update in a hundred misses a member, even at 30 % loss.

use alloc::vec::Vec;
use core::num::NonZeroU16;
use core::{array, mem};

use swim_codec::{ChannelMessage, FrameWriter, Message, Proof, State};

use crate::config::Config;
use crate::machine::Instant;
use crate::members::channels::{ChannelTable, RecordIndex};
use crate::members::containers::Pages;
use crate::members::registers::{RegisterIndex, Registers, message_of};
use crate::members::row::claim_of;
use crate::members::{MemberIndex, Table};
use crate::pace::{Class, free_copies};

/// Consecutive members with an equal table after which updates that the fingerprint covers are dropped instead of sent.
/// This ends the gossip of a cluster that has just started, where each node would otherwise repeat a claim about each
/// other one.
const AGREEMENTS_MIN: u8 = 3;
/// Number of times that another accuser of a suspect is sent. The suspicion itself is known, and the first node with
/// enough accusers declares the death for all.
const CONFIRMATION_REPEATS: u8 = 3;
/// While fewer updates are in its queue, an update gets [early rounds](crate::pace). More would fill the rounds anyway.
const QUIET_MAX: usize = 16;
/// Number of rare updates of a kind that are never [demoted](Gossip::demote_old_news), so that single news gets all its repetitions.
const NEWS_KEPT: usize = 2;
/// Average number of nodes that do work which not every node of a cluster has to do. In a smaller cluster each node
/// sends all updates as often as the limit allows: that is cheap, and a single member may be the only path between two
/// halves.
pub(crate) const FEW: usize = 32;

/// Updates to send, in one queue for each kind and class, so that none waits behind a flood of another.
#[derive(Default)]
pub(crate) struct Gossip {
    queues: [Broadcasts; QUEUES.len()],
    /// The queue that came first in the last frame that counted towards the limit of its updates.
    first: usize,
    /// The same for other frames. They repeat the head of a queue, so they must not use up the turn in which it advances.
    first_uncounted: usize,
    pub(crate) proofs: ProofQueue,
    /// Number of consecutive pings and acks with this node's fingerprint since its last new claim.
    agreements: u8,
}

/// An update to queue. Its content is read from the table when it is sent.
#[derive(Clone, Copy)]
pub(crate) enum Update {
    /// A new claim about a member.
    Claim(MemberIndex),
    /// Another accuser of a suspect. The claim, which is sent `limit` times when it is new, is sent a few more times.
    Confirmation {
        suspect: MemberIndex,
        limit: u16,
    },
    OwnRegister(RegisterIndex, Class),
    ForeignRegister(RegisterIndex, Class),
    Channel(RecordIndex, Class),
}

impl Update {
    pub(crate) fn class(self) -> Class {
        match self {
            Self::Claim(_) | Self::Confirmation { .. } => Class::Rare,
            Self::OwnRegister(_, class) | Self::ForeignRegister(_, class) | Self::Channel(_, class) => class,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Separate from the registers of others, because every member with the key can fill their queue.
    OwnRegister,
    ForeignRegister,
    Claim,
    Channel,
}

/// The rare ones come first, so that a kind is the index of its queue.
const QUEUES: [(Kind, Class); 7] = [
    (Kind::OwnRegister, Class::Rare),
    (Kind::ForeignRegister, Class::Rare),
    (Kind::Claim, Class::Rare),
    (Kind::Channel, Class::Rare),
    (Kind::OwnRegister, Class::Routine),
    (Kind::ForeignRegister, Class::Routine),
    (Kind::Channel, Class::Routine),
];

/// How a datagram counts towards the limit of its updates.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Weight {
    /// As so many datagrams.
    Times(u8),
    /// Usually not at all: it belongs to an [early round](crate::pace).
    Early,
    /// Not at all: its recipient is probably dead.
    Nothing,
}

/// The content of updates other than claims.
#[derive(Clone, Copy)]
pub(crate) struct Contents<'a> {
    pub(crate) registers: &'a Registers,
    pub(crate) channels: &'a ChannelTable,
    pub(crate) now: Instant,
}

impl Gossip {
    pub(crate) fn is_empty(&self) -> bool {
        self.queues.iter().all(|queue| queue.len() == 0)
    }

    pub(crate) fn queued_claims(&self) -> usize {
        self.queues[Kind::Claim as usize].len()
    }

    pub(crate) fn queued_registers(&self) -> usize {
        self.count(|(kind, _)| matches!(kind, Kind::OwnRegister | Kind::ForeignRegister))
    }

    pub(crate) fn has_own_registers(&self) -> bool {
        self.count(|(kind, _)| matches!(kind, Kind::OwnRegister)) > 0
    }

    fn count(&self, is_counted: impl Fn((Kind, Class)) -> bool) -> usize {
        self.queues.iter().zip(QUEUES).filter(|&(_, id)| is_counted(id)).map(|(queue, _)| queue.len()).sum()
    }

    /// Queues an update. Returns whether it is one of few.
    pub(crate) fn push(&mut self, update: Update) -> bool {
        let (kind, subject) = match update {
            Update::Claim(member) => {
                self.agreements = 0;
                (Kind::Claim, member.subject())
            }
            Update::Confirmation { suspect, limit } => {
                self.queues[Kind::Claim as usize].push_again(suspect.subject(), CONFIRMATION_REPEATS, limit);
                return false;
            }
            Update::OwnRegister(register, _) => (Kind::OwnRegister, register.get()),
            Update::ForeignRegister(register, _) => (Kind::ForeignRegister, register.get()),
            Update::Channel(record, _) => (Kind::Channel, record),
        };
        let mut is_quiet = false;
        for (queue, id) in self.queues.iter_mut().zip(QUEUES) {
            if id == (kind, update.class()) {
                queue.push(subject);
                is_quiet = queue.len() < QUIET_MAX;
            } else if id.0 == kind {
                // The previous update of the subject may have been of the other class.
                queue.remove(subject);
            }
        }
        is_quiet
    }

    /// Records that another member sent the claim that this node has about a member. In a large cluster, a claim that
    /// many members send needs no more gossip.
    #[inline]
    pub(crate) fn on_known_claim(&mut self, member: MemberIndex) {
        self.queues[Kind::Claim as usize].record_received(member.subject());
    }

    /// Records whether the table of a member equals this node's.
    #[inline]
    pub(crate) fn record_fingerprint(&mut self, agrees: bool) {
        self.agreements = if agrees { self.agreements.saturating_add(1) } else { 0 };
    }

    pub(crate) fn forget_register(&mut self, register: RegisterIndex) {
        for (queue, (kind, _)) in self.queues.iter_mut().zip(QUEUES) {
            if matches!(kind, Kind::OwnRegister | Kind::ForeignRegister) {
                queue.remove(register.get());
            }
        }
    }

    pub(crate) fn forget_member(&mut self, member: MemberIndex) {
        self.queues[Kind::Claim as usize].remove(member.subject());
    }

    /// Fills the rest of a frame with updates. The claim about `included` is in the frame already. Returns whether all
    /// updates had room.
    ///
    /// The queues take turns to come first, and each leaves a quarter of the room to those after it. The first record of
    /// each queue can take more, so large records are sent, too. In an early round, routine updates get only what is left.
    pub(crate) fn fill(
        &mut self,
        table: &mut Table,
        Contents { registers, channels, now }: Contents<'_>,
        config: &Config,
        included: Option<MemberIndex>,
        weight: Weight,
        frame: &mut FrameWriter<'_>,
    ) -> bool {
        if self.is_empty() {
            return true;
        }
        let is_small = table.live() <= FEW;
        let all_agree = self.agreements >= AGREEMENTS_MIN && !is_small;
        let is_counted = matches!(weight, Weight::Times(_));
        let first = if is_counted { &mut self.first } else { &mut self.first_uncounted };
        let mut order: [usize; QUEUES.len()] = array::from_fn(|turn| (*first + 1 + turn) % QUEUES.len());
        *first = order.into_iter().find(|&index| self.queues[index].len() > 0).unwrap_or(0);
        let yields = |index: usize| weight == Weight::Early && QUEUES[index].1 == Class::Routine;
        if weight == Weight::Early {
            order.sort_by_key(|&index| yields(index));
        }
        let mut has_all = true;
        let mut lacked_room = [false; QUEUES.len()];
        for (turn, &index) in order.iter().enumerate() {
            let queued = self.queues[index].len();
            // So many routine updates would fill each early round, and multiply the cost of news.
            if queued == 0 || yields(index) && queued >= QUIET_MAX {
                has_all &= queued == 0;
                continue;
            }
            let is_rival = |&later: &usize| self.queues[later].len() > 0 && yields(later) == yields(index);
            let reserved = if order[turn + 1..].iter().any(is_rival) { frame.remaining() / 4 } else { 0 };
            let mut room = Room { frame, reserved, is_used: false };
            let queue = &mut self.queues[index];
            let limit = Limit::new(weight, config.repeats(table.live(), queued), config);
            let is_whole = match QUEUES[index].0 {
                Kind::Claim => fill_claims(queue, limit, table, included, all_agree, room),
                Kind::OwnRegister | Kind::ForeignRegister => queue.fill(limit, |subject| {
                    let register = registers.get(RegisterIndex::new(subject));
                    let message = register.and_then(|register| message_of(register, table));
                    message.map_or(Offer::Known, |message| room.offer(&Message::Register(message)))
                }),
                Kind::Channel => queue.fill(limit, |subject| {
                    let Some(record) = channels.for_gossip(subject, now) else { return Offer::Known };
                    room.offer_with(|frame| frame.push_channel(&ChannelMessage::Record(record.message(now))))
                }),
            };
            if is_whole && let Weight::Times(times) = weight {
                for _ in 1..times {
                    queue.fill(limit, |_| Offer::Taken);
                }
            }
            has_all &= is_whole;
            lacked_room[index] = !is_whole;
        }
        if !has_all && is_counted {
            self.demote_old_news(lacked_room, config);
        }
        if self.queued_claims() <= table.len() / 32 {
            table.shrink();
        }
        has_all
    }

    /// Moves rare updates that have had a regular round to the routine queue of their kind, if that has lacked room. The least
    /// sent come first there. Otherwise the last repetitions of a stream of news would displace the first copy of a routine value.
    fn demote_old_news(&mut self, lacked_room: [bool; QUEUES.len()], config: &Config) {
        for (index, (kind, class)) in QUEUES.into_iter().enumerate() {
            if class == Class::Routine
                && lacked_room[index]
                && let Ok([rare, routine]) = self.queues.get_disjoint_mut([kind as usize, index])
            {
                rare.move_most_sent(routine, config.gossip_fanout.into(), NEWS_KEPT);
            }
        }
    }
}

fn fill_claims(
    claims: &mut Broadcasts,
    limit: Limit,
    table: &Table,
    included: Option<MemberIndex>,
    all_agree: bool,
    mut room: Room<'_, '_>,
) -> bool {
    claims.fill(limit, |subject| {
        if included.is_some_and(|included| included.subject() == subject) {
            return Offer::Taken;
        }
        let Some(row) = table.row(MemberIndex::new(subject)) else { return Offer::Known };
        // Equal fingerprints do not cover suspicions. A leave is always sent as often as the limit allows, because a
        // member that misses it detects a failure instead.
        if all_agree && !matches!(row.state(), State::Suspect | State::Left) {
            return Offer::Known;
        }
        room.offer(&Message::Claim(claim_of(&row)))
    })
}

/// Room in a frame for one queue.
struct Room<'a, 'b> {
    frame: &'a mut FrameWriter<'b>,
    /// Bytes that are left to other queues after the first record.
    reserved: usize,
    is_used: bool,
}

impl Room<'_, '_> {
    fn offer(&mut self, message: &Message<'_>) -> Offer {
        self.offer_with(|frame| frame.push(message))
    }

    fn offer_with(&mut self, push: impl FnOnce(&mut FrameWriter<'_>) -> bool) -> Offer {
        let before = self.frame.mark();
        let fits = push(self.frame) && (self.frame.remaining() >= self.reserved || !self.is_used);
        if !fits {
            self.frame.rollback(before);
        }
        self.is_used |= fits;
        if fits { Offer::Taken } else { Offer::TooLarge }
    }
}

/// Whether an accepted update is gossiped.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relay {
    Forward,
    /// The update came from a seed, which has sent it to all members that this node could reach.
    Suppress,
}

/// Bans, and certificates of members that returned after one, each with its remaining rounds. They come first in a
/// frame, and are sent only to members that can verify them.
#[derive(Default)]
pub(crate) struct ProofQueue(Vec<(Proof, u16)>);

/// Rounds that count as much as one datagram. A banned member may have invented many others, and rounds to those are
/// wasted.
const ROUNDS_PER_DATAGRAM: u16 = 16;

impl ProofQueue {
    /// Queues a proof for this number of datagrams. There are few, because the operator has to sign them.
    pub(crate) fn push(&mut self, proof: Proof, times: u16) {
        self.0.push((proof, times.saturating_mul(ROUNDS_PER_DATAGRAM)));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn fill(&mut self, frame: &mut FrameWriter<'_>) {
        self.0.retain_mut(|(proof, rounds_left)| {
            let spent = if frame.push_proof(proof) { ROUNDS_PER_DATAGRAM } else { 0 };
            *rounds_left = rounds_left.saturating_sub(spent);
            *rounds_left > 0
        });
    }

    /// Counts a gossip round. Without this, rounds would never end if no member can verify the proofs.
    pub(crate) fn on_round(&mut self) {
        self.0.retain_mut(|(_, rounds_left)| {
            *rounds_left = rounds_left.saturating_sub(1);
            *rounds_left > 0
        });
    }
}

/// Queued subjects (members or registers), in doubly linked lists by the number of times that they were sent. The least
/// sent come first. An update leaves the queue once it has been sent often enough, or received from so many members that
/// nearly all know it.
///
/// A new update of a subject moves its entry to the first list. The content is read from the table when it is sent, so
/// it is always up to date. Queueing is O(1), and filling a datagram O(updates taken).
#[derive(Default)]
struct Broadcasts {
    entries: Pages<Entry>,
    /// List `i` contains the subjects that were sent `i` times.
    lists: Vec<List>,
}

/// A subject with its neighbours in its list.
#[derive(Clone, Copy)]
struct Entry {
    /// One more than the number of times that it was sent. This makes `Option<Entry>` as small as `Entry`.
    turn: NonZeroU16,
    /// Number of times that other members sent the update to this node.
    received: u8,
    /// Number of early datagrams in which it did not count as sent.
    free_copies: u8,
    previous: u32,
    next: u32,
}

#[derive(Clone, Copy)]
struct List {
    first: u32,
    last: u32,
}

const NONE: u32 = u32::MAX;
const EMPTY: List = List { first: NONE, last: NONE };

/// Consecutive updates that do not fit, after which a datagram counts as full.
const TOO_LARGE_MAX: u32 = 4;
/// Maximum number of known updates removed for one datagram, so that its cost does not grow with the queue.
const REMOVED_MAX: u32 = 64;
/// Minimum number of times that an update is received before it counts as known to nearly all members. On average, a
/// node receives an update as often as it sends it; after 8 times one member in e^8 = 3 000 has missed it.
const RECEIVED_MIN: u16 = 8;

/// Result of offering an update to a datagram.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Offer {
    Taken,
    TooLarge,
    /// Other members know the update, so it is removed.
    Known,
}

/// When the updates of a datagram leave their queue.
#[derive(Clone, Copy)]
enum Limit {
    /// After so many datagrams, or once nearly all members know them.
    Sent(u16),
    /// After so many datagrams, among which this one counts only for updates that have had their free copies.
    Early {
        sent: u16,
        free_copies: u8,
    },
    None,
}

impl Limit {
    fn new(weight: Weight, sent: u16, config: &Config) -> Self {
        match weight {
            Weight::Times(_) => Self::Sent(sent),
            Weight::Early => Self::Early { sent, free_copies: free_copies(sent, config) },
            Weight::Nothing => Self::None,
        }
    }
}

impl Broadcasts {
    /// Queues a new update of a subject.
    fn push(&mut self, subject: u32) {
        self.remove(subject);
        let entry = self.append(subject, 0, 0, 0);
        self.entries.insert(subject, entry);
    }

    /// Queues an update that most members know `more` times, or as many times as it still had to be sent.
    fn push_again(&mut self, subject: u32, more: u8, limit: u16) {
        let known = self.entries.get(subject).map(|entry| (entry.turn.get() - 1, entry.received));
        let (sent, received) = known.unwrap_or((u16::MAX, u8::MAX));
        let sent = sent.min(limit.saturating_sub(more.into()));
        let received = received.min(received_by_all(limit).saturating_sub(more));
        self.remove(subject);
        let entry = self.append(subject, sent, received, 0);
        self.entries.insert(subject, entry);
    }

    /// Records that another member sent the same update.
    #[inline]
    fn record_received(&mut self, subject: u32) {
        if let Some(entry) = self.entries.get_mut(subject) {
            entry.received = entry.received.saturating_add(1);
        }
    }

    fn remove(&mut self, subject: u32) {
        if let Some(entry) = self.entries.remove(subject) {
            self.unlink(entry);
        }
    }

    /// Moves updates that were sent at least `sent_min` times to another queue, with their counts, until only `kept` remain.
    fn move_most_sent(&mut self, other: &mut Self, sent_min: usize, kept: usize) {
        for sent in (sent_min..self.lists.len()).rev() {
            while self.len() > kept {
                let subject = self.lists[sent].first;
                let Some(&entry) = self.entries.get(subject) else { break };
                self.remove(subject);
                let moved = other.append(subject, entry.turn.get() - 1, entry.received, entry.free_copies);
                other.entries.insert(subject, moved);
            }
        }
    }

    #[cfg(test)]
    fn is_queued(&self, subject: u32) -> bool {
        self.entries.get(subject).is_some()
    }

    fn len(&self) -> usize {
        self.entries.len()
    }

    /// Offers subjects to a datagram, the least sent first, until several in a row do not fit. No subject is offered
    /// twice. Returns whether each one was taken or removed.
    fn fill(&mut self, limit: Limit, mut offer: impl FnMut(u32) -> Offer) -> bool {
        let (mut too_large, mut removed, mut is_whole) = (0, 0, true);
        let mut next_last = self.last_of(0);
        for sent in 0..self.lists.len() {
            // Subjects that move to the next list follow its current last one, and are not offered again.
            let last = mem::replace(&mut next_last, self.last_of(sent + 1));
            let mut at = if last == NONE { NONE } else { self.lists[sent].first };
            while let Some(&entry) = self.entries.get(at) {
                let is_known =
                    matches!(limit, Limit::Sent(limit) if entry.received >= received_by_all(limit));
                match if is_known { Offer::Known } else { offer(at) } {
                    Offer::Taken => {
                        too_large = 0;
                        match limit {
                            Limit::Early { free_copies, .. } if entry.free_copies < free_copies => {
                                self.entries
                                    .insert(at, Entry { free_copies: entry.free_copies + 1, ..entry });
                            }
                            Limit::Sent(sent) | Limit::Early { sent, .. } => {
                                self.record_sent(at, entry, sent);
                            }
                            Limit::None => {}
                        }
                    }
                    Offer::TooLarge => (too_large, is_whole) = (too_large + 1, false),
                    Offer::Known => {
                        removed += 1;
                        self.remove(at);
                    }
                }
                if too_large == TOO_LARGE_MAX || removed == REMOVED_MAX {
                    return false;
                }
                at = if at == last { NONE } else { entry.next };
            }
        }
        is_whole
    }

    fn last_of(&self, sent: usize) -> u32 {
        self.lists.get(sent).map_or(NONE, |list| list.last)
    }

    fn record_sent(&mut self, subject: u32, entry: Entry, limit: u16) {
        let sent = entry.turn.get();
        if sent < limit {
            self.unlink(entry);
            let moved = self.append(subject, sent, entry.received, entry.free_copies);
            if let Some(entry) = self.entries.get_mut(subject) {
                *entry = moved;
            }
        } else {
            self.remove(subject);
        }
    }

    /// Appends a subject to the list of those that were sent as often, and returns its entry.
    fn append(&mut self, subject: u32, sent: u16, received: u8, free_copies: u8) -> Entry {
        if self.lists.len() <= usize::from(sent) {
            self.lists.resize(usize::from(sent) + 1, EMPTY);
        }
        let list = &mut self.lists[usize::from(sent)];
        let previous = mem::replace(&mut list.last, subject);
        match self.entries.get_mut(previous) {
            None => list.first = subject,
            Some(previous) => previous.next = subject,
        }
        Entry { turn: NonZeroU16::MIN.saturating_add(sent), received, free_copies, previous, next: NONE }
    }

    /// Links the neighbours of an entry with each other.
    fn unlink(&mut self, Entry { turn, previous, next, .. }: Entry) {
        let list = &mut self.lists[usize::from(turn.get()) - 1];
        match self.entries.get_mut(previous) {
            None => list.first = next,
            Some(previous) => previous.next = next,
        }
        match self.entries.get_mut(next) {
            None => list.last = previous,
            Some(next) => next.previous = previous,
        }
    }
}

/// Returns the number of times that an update is received until nearly all members know it: about ln(n), of which the
/// limit is a multiple.
fn received_by_all(limit: u16) -> u8 {
    u8::try_from((limit / 4).max(RECEIVED_MIN)).unwrap_or(u8::MAX)
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeMap;
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    fn taken_if(fits: bool) -> Offer {
        if fits { Offer::Taken } else { Offer::TooLarge }
    }

    /// Returns the subjects of a datagram with room for this many updates.
    fn take(broadcasts: &mut Broadcasts, limit: u16, room: usize) -> Vec<u32> {
        let mut taken = vec![];
        broadcasts.fill(Limit::Sent(limit), |subject| {
            let fits = taken.len() < room;
            if fits {
                taken.push(subject);
            }
            taken_if(fits)
        });
        taken
    }

    #[test]
    fn an_update_sent_without_a_limit_does_not_count_as_sent() {
        let mut broadcasts = Broadcasts::default();
        (0..3).for_each(|subject| broadcasts.push(subject));
        for _ in 0..100 {
            let mut sent = vec![];
            broadcasts.fill(Limit::None, |subject| {
                sent.push(subject);
                Offer::Taken
            });
            assert_eq!(sent, [0, 1, 2]);
        }
        (0..2).for_each(|_| assert_eq!(take(&mut broadcasts, 2, 3), [0, 1, 2]));
        assert_eq!(broadcasts.len(), 0);
    }

    #[test]
    fn early_datagrams_count_once_an_update_has_had_its_free_copies() {
        let mut broadcasts = Broadcasts::default();
        broadcasts.push(5);
        let mut copies = 0;
        for _ in 0..100 {
            broadcasts.fill(Limit::Early { sent: 8, free_copies: 44 }, |_| {
                copies += 1;
                Offer::Taken
            });
        }
        assert_eq!((copies, broadcasts.len()), (52, 0));
    }

    #[test]
    fn the_most_sent_updates_move_to_another_queue_and_are_sent_as_often_in_all() {
        for (sent_min, kept, moved) in [(3, 0, 3), (3, 4, 1), (6, 0, 0)] {
            let [mut rare, mut routine] = [Broadcasts::default(), Broadcasts::default()];
            let mut sent = vec![];
            for subject in 0..5 {
                rare.push(subject);
                sent.extend(take(&mut rare, 8, 10));
            }
            rare.move_most_sent(&mut routine, sent_min, kept);
            assert!((0..5).all(|subject| routine.is_queued(subject) == (subject < moved)));
            for _ in 0..8 {
                sent.extend(take(&mut rare, 8, 10));
                sent.extend(take(&mut routine, 8, 10));
            }
            assert!((0..5).all(|subject| sent.iter().filter(|&&it| it == subject).count() == 8), "{sent:?}");
        }
    }

    #[test]
    fn the_least_sent_update_comes_first() {
        let mut broadcasts = Broadcasts::default();
        broadcasts.push(1);
        broadcasts.push(2);
        assert_eq!(take(&mut broadcasts, 9, 1), [1]);
        assert_eq!(take(&mut broadcasts, 9, 1), [2]);
        broadcasts.push(3);
        assert_eq!(take(&mut broadcasts, 9, 2)[0], 3);
    }

    #[test]
    fn an_update_is_sent_as_often_as_the_limit_allows() {
        let mut broadcasts = Broadcasts::default();
        broadcasts.push(5);
        let sent = (0..20).map(|_| take(&mut broadcasts, 8, 10).len()).sum::<usize>();
        assert_eq!(sent, 8);
        assert_eq!(broadcasts.len(), 0);
    }

    #[test]
    fn a_new_update_replaces_the_previous_one_and_is_sent_as_often() {
        let mut broadcasts = Broadcasts::default();
        broadcasts.push(5);
        take(&mut broadcasts, 3, 1);
        take(&mut broadcasts, 3, 1);
        for _ in 0..1_000 {
            broadcasts.push(5);
        }
        assert_eq!(broadcasts.len(), 1);
        let sent = (0..20).map(|_| take(&mut broadcasts, 3, 10).len()).sum::<usize>();
        assert_eq!(sent, 3);
    }

    #[test]
    fn an_update_that_enough_members_sent_is_not_sent_again() {
        let mut broadcasts = Broadcasts::default();
        broadcasts.push(5);
        (1..RECEIVED_MIN).for_each(|_| broadcasts.record_received(5));
        assert_eq!(take(&mut broadcasts, 20, 1), [5]);
        broadcasts.record_received(5);
        assert_eq!(take(&mut broadcasts, 20, 1), []);
        assert_eq!(broadcasts.len(), 0);
    }

    #[test]
    fn an_update_that_is_queued_again_is_sent_a_few_more_times() {
        let mut broadcasts = Broadcasts::default();
        let times =
            |broadcasts: &mut Broadcasts| (0..50).map(|_| take(broadcasts, 20, 1).len()).sum::<usize>();
        broadcasts.push_again(5, 4, 20);
        assert_eq!(times(&mut broadcasts), 4);
        broadcasts.push(5);
        broadcasts.push_again(5, 4, 20);
        assert_eq!(times(&mut broadcasts), 20);
        broadcasts.push_again(5, 4, 20);
        (0..4).for_each(|_| broadcasts.record_received(5));
        assert_eq!(times(&mut broadcasts), 0);
    }

    #[test]
    fn a_datagram_removes_a_limited_number_of_known_updates() {
        let mut broadcasts = Broadcasts::default();
        (0..1_000).for_each(|subject| broadcasts.push(subject));
        broadcasts.fill(Limit::Sent(8), |_| Offer::Known);
        assert_eq!(broadcasts.len(), 1_000 - REMOVED_MAX as usize);
    }

    #[test]
    fn an_update_too_large_for_a_datagram_does_not_delay_smaller_ones() {
        let mut broadcasts = Broadcasts::default();
        (0..3).for_each(|subject| broadcasts.push(subject));
        let mut taken = vec![];
        broadcasts.fill(Limit::Sent(8), |subject| {
            let fits = subject != 0;
            if fits {
                taken.push(subject);
            }
            taken_if(fits)
        });
        assert_eq!(taken, [1, 2]);
        assert!(broadcasts.is_queued(0));
    }

    #[test]
    fn a_full_datagram_costs_few_offers_however_long_the_queue_is() {
        let mut broadcasts = Broadcasts::default();
        (0..10_000).for_each(|subject| broadcasts.push(subject));
        let mut offers = 0;
        broadcasts.fill(Limit::Sent(8), |_| {
            offers += 1;
            taken_if(offers <= 30)
        });
        assert_eq!(offers, 30 + TOO_LARGE_MAX);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn broadcasts_behave_like_a_map_of_counts(
            operations in prop::collection::vec((0u32..10, 0u8..4, 0usize..5), 0..100),
        ) {
            let mut broadcasts = Broadcasts::default();
            let mut model = BTreeMap::<u32, u16>::new();
            for (subject, operation, room) in operations {
                match operation {
                    0 | 1 => {
                        broadcasts.push(subject);
                        model.insert(subject, 0);
                    }
                    2 => {
                        broadcasts.remove(subject);
                        model.remove(&subject);
                    }
                    _ => {
                        let taken = take(&mut broadcasts, 4, room);
                        let most = taken.iter().map(|subject| model[subject]).max();
                        let left = model.iter().filter(|(subject, _)| !taken.contains(subject));
                        let least = left.map(|(_, &sent)| sent).min();
                        prop_assert!(most.is_none() || least.is_none() || most <= least);
                        prop_assert_eq!(taken.len(), room.min(model.len()));
                        for subject in taken {
                            *model.entry(subject).or_default() += 1;
                        }
                        model.retain(|_, sent| *sent < 4);
                    }
                }
                prop_assert_eq!(broadcasts.len(), model.len());
                prop_assert!((0..10).all(|s| broadcasts.is_queued(s) == model.contains_key(&s)));
            }
        }
    }
}
