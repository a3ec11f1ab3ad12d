//! The life of a session, which follows what the node knows of its member.
//!
//! ```text
//!              a message or a link             not live, and no link
//!   resting ◄───────────────────────► active ◄───────────────────────► gone
//!      │        nothing is awaited      │      back in the same epoch    │
//!      ▼                                ▼                                ▼
//!   the node has forgotten it        it has left, or shows          it has restarted or left, ten minutes
//!                                    another end                    have passed, or its memory is needed
//! ```
//!
//! The messages to a member that is gone count as lost, so that no flush waits for it. They stay queued, and arrive if it returns.
//!
//! At the end of a session, its packets without an ack are lost. Unsent messages stay queued for the next session, unless the member
//! was gone. Replies are dropped, because the numbers of calls mean nothing to another process.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_codec::SessionEnd;
use swim_core::{Epoch, Instant, MemberId, State};

use super::budget::Budget;
use super::dial::{FIRST_DIAL_TIMEOUT, UNREACHABLE_AFTER};
use super::first_flight::Forgotten;
use super::flow::Queued;
use super::in_flight::Tally;
use super::lanes::{Lane, LaneKey, Need};
use super::link::{Link, LinkState};
use super::session::{Arrived, Outbound, Session};
use super::transport::{Listed, Transport, Wire};
use super::{Deadline, LinkContext, LinkEvent, Links};
use crate::header::Header;
use crate::loss_cause::LossCause;
use crate::payload::{Cargo, Payload};
use crate::stats::count;

/// Time for which the session with a member that is gone is kept.
const KEPT_FOR: Duration = Duration::from_secs(600);
/// Maximum number of bytes that those sessions hold together, unless there is only one: half of what all queues take.
const GONE_BYTES_MAX: usize = 32 << 20;
/// Number of bytes that each of them counts besides its messages, because unknown members can invent any number of names.
const GONE_OVERHEAD: usize = 4 << 10;
/// Number of resting sessions from which those of forgotten members are removed.
const RESTING_MIN: usize = 64;

#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Peers {
    /// Each member with a lane has one.
    active: BTreeMap<MemberId, Peer>,
    /// These are only numbers, and no change of the members looks at them.
    resting: BTreeMap<MemberId, Session>,
    /// Their number after the last removal.
    rested: usize,
    pub(super) forgotten: Forgotten,
    /// The last end that this process has created.
    last_end: Option<SessionEnd>,
    /// Number of bytes in packets without an ack, over all sessions.
    pub(super) unacked: usize,
}

budgets!(Peers { returns: [unacked], stays: [active, resting, rested, forgotten, last_end] });

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Peer {
    pub(super) session: Session,
    /// The latest epoch that the node has listed.
    epoch: Option<Epoch>,
    /// Whether the process leaves or has left. After its restart, the node no longer shows that.
    leaves: bool,
    /// Time since which it has had no link, if the node does not list it.
    pub(super) unlinked: Option<Instant>,
    /// The relay of the last tunnel, unless a direct dial has succeeded since.
    pub(super) relay: Option<MemberId>,
    pub(super) gone: Option<Gone>,
}

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Gone {
    since: Instant,
    /// Of the process, as far as it was known then.
    epoch: Option<Epoch>,
    /// The messages that were counted as lost.
    written_off: Tally,
}

impl Peer {
    /// Returns whether the process of the session may have ended.
    pub(super) fn is_doubtful(&self) -> bool {
        self.gone.is_some() || self.epoch > self.session.epoch()
    }
}

impl Peers {
    pub(super) fn get(&self, member: MemberId) -> Option<&Peer> {
        self.active.get(&member)
    }

    pub(super) fn get_mut(&mut self, member: MemberId) -> Option<&mut Peer> {
        self.active.get_mut(&member)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (MemberId, &Peer)> {
        self.active.iter().map(|(&member, peer)| (member, peer))
    }

    pub(super) fn outbound(&self, (member, lane): LaneKey) -> Option<&Outbound> {
        Some(self.get(member)?.session.outbound(lane))
    }

    pub(super) fn is_gone(&self, member: MemberId) -> bool {
        self.get(member).is_some_and(|peer| peer.gone.is_some())
    }

    /// Returns what has arrived in the present session with a member, and in the one before.
    pub(super) fn arrived(&self, member: MemberId) -> impl Iterator<Item = Arrived> {
        let session = self.get(member).map(|peer| &peer.session).or_else(|| self.resting.get(&member));
        session.and_then(Session::arrived).into_iter().chain(self.forgotten.arrived(member))
    }

    /// Returns the peer of a member, with its resting session or a new one.
    pub(super) fn activate(&mut self, node: &mut impl Transport, member: MemberId) -> &mut Peer {
        let Self { active, resting, last_end, .. } = self;
        active.entry(member).or_insert_with(|| Peer {
            session: resting.remove(&member).unwrap_or_else(|| Session::new(next_end(last_end, node))),
            epoch: node.listed(member).map(|listed| listed.epoch),
            leaves: false,
            unlinked: None,
            relay: None,
            gone: None,
        })
    }

    fn rest(&mut self, node: &impl Transport, member: MemberId) {
        let Some(Peer { mut session, .. }) = self.active.remove(&member) else { return };
        session.shrink();
        self.resting.insert(member, session);
        if self.resting.len() >= RESTING_MIN.max(2 * self.rested) {
            for (member, session) in self.resting.extract_if(.., |&member, _| node.listed(member).is_none()) {
                self.forgotten.add(member, session.peer(), session.arrived());
            }
            self.rested = self.resting.len();
        }
    }
}

fn next_end(last: &mut Option<SessionEnd>, node: &mut impl Transport) -> SessionEnd {
    let last = last.get_or_insert_with(|| SessionEnd { run: node.draw_run(), counter: 0 });
    last.counter += 1;
    *last
}

/// Changes of the members.
impl<T: Transport> Links<T> {
    /// Compares each session with the node's table. `is_awaited` returns whether a response is due to or from a member.
    pub(crate) fn on_members_changed(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        is_awaited: impl Fn(MemberId) -> bool,
    ) {
        for member in self.peers.active.keys().copied().collect::<Vec<_>>() {
            let listed = cx.node.listed(member);
            if let Some(listed) = listed {
                self.follow_epoch(cx, member, listed);
            }
            self.follow_state(cx, member, listed);
            let is_idle = |peer: &Peer| peer.gone.is_none() && !peer.session.has_incomplete();
            if Lane::ALL.iter().all(|&lane| self.lanes.get((member, lane)).is_none())
                && self.peers.get(member).is_some_and(is_idle)
                && !is_awaited(member)
            {
                self.peers.rest(cx.node, member);
            }
        }
        self.check_addresses(cx);
    }

    fn follow_epoch(&mut self, cx: &mut LinkContext<'_, T>, member: MemberId, listed: Listed) {
        let Some(peer) = self.peers.get_mut(member) else { return };
        let known = peer.epoch.max(peer.session.epoch());
        peer.epoch = peer.epoch.max(Some(listed.epoch));
        if peer.session.epoch() == Some(listed.epoch) {
            // That can end, if an operator has marked it as left.
            peer.leaves = listed.is_leaving;
        }
        if known.is_none_or(|known| known >= listed.epoch) {
            return;
        } else if peer.gone.is_some() {
            return self.forget(cx, member);
        }
        // The stream of a process that has ended can seem open for minutes. Until its handshake shows the epoch, a dial may have
        // reached the new process. If that has not responded for a while, it is the old one.
        let now = cx.now;
        let is_older = |link: &Link<T::Wire>| match link.state {
            LinkState::Dialing => false,
            LinkState::Connected => link.unused(now) >= FIRST_DIAL_TIMEOUT,
            _ => link.wire.peer() == member && link.wire.epoch() < listed.epoch,
        };
        let (is_met, has_incomplete) = (peer.session.epoch().is_some(), peer.session.has_incomplete());
        for lane in Lane::ALL {
            for stream in self.streams_of((member, lane), is_older) {
                self.abort(cx, stream);
            }
            self.restart_search(cx, (member, lane));
        }
        // Only a greeting shows whether it is another process: one that runs can raise its epoch.
        if is_met && has_incomplete {
            self.connect(cx, member, Lane::Quick, Need::Link);
            self.grant_waiting(cx);
        }
        if is_met && !self.is_linked(member) {
            self.events.push_back(LinkEvent::Restarted(member));
        }
    }

    /// Gives up a member that is not live and has no link, and resumes one that is back.
    pub(super) fn follow_state(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        member: MemberId,
        listed: Option<Listed>,
    ) {
        if !self.is_linked(member) {
            self.report_farewell(member);
        }
        let Some(peer) = self.peers.get(member) else { return };
        let is_linked = match listed {
            Some(listed) if listed.is_live() => return self.resume(cx, member),
            // A link may show that the member has restarted before the node knows it. Likewise that it still runs, as after a
            // partition. If it does not refute its death, that link closes as an idle one.
            Some(Listed { state: State::Dead, epoch, since, is_banned, .. }) => self
                .carriers(member)
                .any(|link| link.wire.epoch() > epoch || !is_banned && link.opened > since),
            // One that has left still answers requests, and closes its links itself.
            _ => self.is_linked(member),
        };
        // The node may not know yet of the process that has followed the one that has left.
        let has_left =
            listed.is_some_and(|it| it.state == State::Left && Some(it.epoch) >= peer.session.epoch());
        if is_linked {
        } else if has_left {
            self.forget(cx, member);
        } else if peer.gone.is_none() && (listed.is_some() || !self.awaits_redial(cx.now, member)) {
            self.write_off(cx, member);
        }
    }

    /// Gives a member that the node does not list some time to dial again. It may have joined just now.
    fn awaits_redial(&mut self, now: Instant, member: MemberId) -> bool {
        let Some(peer) = self.peers.get_mut(member) else { return false };
        let until = *peer.unlinked.get_or_insert(now) + UNREACHABLE_AFTER;
        if now < until {
            self.deadlines.insert((until, Deadline::Unlisted(member)));
        }
        now < until
    }

    /// Rule "death ends waits, not sessions".
    fn write_off(&mut self, cx: &mut LinkContext<'_, T>, member: MemberId) {
        self.disconnect(cx, member, None);
        let mut written_off = Tally::default();
        for lane in Lane::ALL {
            self.return_urgent((member, lane));
            self.messages((member, lane)).for_each(|message| written_off.add(message));
        }
        self.lose_to_peer(member, written_off, LossCause::Dead);
        let Some(peer) = self.peers.get_mut(member) else { return };
        peer.gone = Some(Gone { since: cx.now, epoch: peer.epoch.max(peer.session.epoch()), written_off });
        self.deadlines.insert((cx.now + KEPT_FOR, Deadline::Forget(member)));
        self.events.push_back(LinkEvent::Gone(member));
        for lane in Lane::ALL {
            self.review(cx, (member, lane));
        }
        self.grant_waiting(cx);
        self.limit_gone(cx);
    }

    /// Ends the oldest sessions with members that are gone, until the others are within their limit.
    fn limit_gone(&mut self, cx: &mut LinkContext<'_, T>) {
        let mut gone = Vec::new();
        for (member, peer) in self.peers.iter() {
            let Some(Gone { since, .. }) = peer.gone else { continue };
            let messages = Lane::ALL.into_iter().flat_map(|lane| self.messages((member, lane)));
            let len = messages.map(|message| message.payload.size()).sum::<usize>();
            gone.push((since, member, GONE_OVERHEAD + len + peer.session.incomplete_len()));
        }
        gone.sort_unstable();
        let mut total = gone.pop().map_or(0, |(.., len)| len);
        for (_, member, len) in gone.into_iter().rev() {
            total += len;
            if total > GONE_BYTES_MAX {
                self.forget(cx, member);
            }
        }
    }

    /// Continues the session with a member that was gone.
    pub(super) fn resume(&mut self, cx: &mut LinkContext<'_, T>, member: MemberId) {
        let Some(gone) = self.peers.get_mut(member).and_then(|peer| peer.gone.take()) else { return };
        self.deadlines.remove(&(gone.since + KEPT_FOR, Deadline::Forget(member)));
        self.events.push_back(LinkEvent::Returned(member, gone.written_off));
        for lane in Lane::ALL {
            self.review(cx, (member, lane));
        }
        self.grant_waiting(cx);
    }

    /// Removes the queued records that are better sent elsewhere or anew than late.
    pub(super) fn return_urgent(&mut self, key: LaneKey) {
        // Their leases are renewed anyway.
        self.lanes.take_where(key, |it| it.header == Header::Lock);
        let is_urgent = |it: &Payload| {
            it.request().is_some() || it.forwarding().is_some_and(|it| !it.receivers.is_empty())
        };
        for payload in self.lanes.take_where(key, is_urgent) {
            self.events.push_back(LinkEvent::Unsent(key.0, payload));
        }
    }
}

/// The end of a session.
impl<T: Transport> Links<T> {
    /// Ends a session, and drops all that is queued for its member.
    pub(super) fn forget(&mut self, cx: &mut LinkContext<'_, T>, member: MemberId) {
        let Some(own) = self.peers.get(member).map(|peer| peer.session.own()) else { return };
        self.disconnect(cx, member, None);
        for lane in Lane::ALL {
            self.return_urgent((member, lane));
            self.drop_queue((member, lane));
        }
        self.end_session(cx, member, own);
        for lane in Lane::ALL {
            self.stop_search((member, lane));
            self.lanes.remove((member, lane));
        }
        self.peers.active.remove(&member);
    }

    /// Ends a session after a fault of the peer, or a greeting that cannot be ordered. The next one has a new end.
    pub(super) fn renew(&mut self, cx: &mut LinkContext<'_, T>, member: MemberId) {
        if self.peers.is_gone(member) {
            return self.forget(cx, member);
        }
        self.disconnect(cx, member, None);
        let own = next_end(&mut self.peers.last_end, cx.node);
        self.end_session(cx, member, own);
        self.follow_state(cx, member, cx.node.listed(member));
        for lane in Lane::ALL {
            self.review_soon(cx, (member, lane));
        }
    }

    /// Rule "no packet enters a second session". The next one has this end. The open links must have ended.
    pub(super) fn end_session(&mut self, cx: &mut LinkContext<'_, T>, member: MemberId, own: SessionEnd) {
        self.report_farewell(member);
        let Some(peer) = self.peers.get(member) else { return };
        let gone = peer.gone;
        let unacked: Vec<Queued> =
            Lane::ALL.into_iter().flat_map(|lane| peer.session.outbound(lane).messages()).cloned().collect();
        // A farewell has named them, and only its receiver knows which have arrived.
        let is_reported = peer.session.outbound(Lane::Bulk).is_given_up;
        let mut lost = self.drop_messages(member, unacked, is_reported);
        for lane in Lane::ALL {
            if gone.is_some() {
                self.drop_queue((member, lane));
            }
            self.lanes.restart((member, lane));
            self.lanes.take_where((member, lane), |payload| payload.reply().is_some());
        }
        let Some(peer) = self.peers.get_mut(member) else { return };
        let ended = mem::replace(&mut peer.session, Session::new(own));
        (peer.gone, peer.leaves) = (None, false);
        self.peers.forgotten.add(member, ended.peer(), ended.arrived());
        self.peers.unacked -= ended.unacked_len();
        if let Some(gone) = gone {
            self.deadlines.remove(&(gone.since + KEPT_FOR, Deadline::Forget(member)));
            lost = gone.written_off;
        }
        cx.stats.messages_lost = cx.stats.messages_lost.saturating_add(lost.total());
        if ended.has_incomplete() {
            count(&mut cx.stats.messages_cut);
            self.grant_waiting(cx);
        }
        self.events.push_back(LinkEvent::Ended(member, ended.addressee()));
    }

    fn drop_queue(&mut self, key: LaneKey) {
        let queued = self.lanes.take_all(key);
        self.drop_messages(key.0, queued, false);
        if let Some(lane) = self.lanes.get_mut(key) {
            lane.need = Need::Nothing;
        }
    }

    /// Gives up messages, and returns their numbers. A process that still runs will learn of those without a response, unless it has.
    fn drop_messages(&mut self, member: MemberId, messages: Vec<Queued>, is_reported: bool) -> Tally {
        let mut lost = Tally::default();
        messages.iter().for_each(|message| lost.add(message));
        let Some(peer) = self.peers.get(member) else { return lost };
        let epoch = peer.gone.map_or(peer.session.addressee(), |gone| gone.epoch);
        if peer.gone.is_none() {
            self.lose_to_peer(member, lost, LossCause::SessionEnded);
        }
        let dropped: Vec<Payload> =
            messages.into_iter().filter(|it| it.budget == Budget::Streams).map(|it| it.payload).collect();
        if let Some(epoch) = epoch.filter(|_| !dropped.is_empty() && !is_reported) {
            self.events.push_back(LinkEvent::Dropped(member, epoch, dropped));
        }
        lost
    }

    /// Records what a process will not confirm. One that leaves expects no response or broadcast, and its next process must not be
    /// named for those.
    fn lose_to_peer(&mut self, member: MemberId, lost: Tally, cause: LossCause) {
        let leaves = self.peers.get(member).is_some_and(|peer| peer.leaves);
        self.lose(
            member,
            if leaves { lost.without(&[Cargo::Response, Cargo::Broadcast]) } else { lost },
            cause,
        );
    }
}
