//! How links end: when they are idle, stalled or broken. Their session continues on the next one.

use core::time::Duration;

use swim_core::{Instant, MemberId, State, StreamId};

use super::dial::REDIAL_DELAY;
use super::lanes::{Lane, LaneKey};
use super::link::{Link, LinkState, Owed, STALLED_AFTER, WriteState};
use super::send::Command;
use super::transport::Transport;
use super::{Deadline, LinkContext, LinkEvent, Links, Timer};
use crate::stats::count;

/// Time for the peer's FIN. The system would keep the connection for a quarter of an hour.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which a stalled link is given up although none replaces it, so that its calls fail.
const GIVE_UP_AFTER: Duration = Duration::from_secs(10);
/// Interval at which a stalled link is checked for that.
const STALL_CHECK: Duration = Duration::from_millis(500);

/// Orderly ends.
impl<T: Transport> Links<T> {
    pub(super) fn on_idle_deadline(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        is_awaited: impl Fn(MemberId) -> bool,
    ) {
        let Some(link) = self.links.get(&stream).filter(|link| link.state.is_open()) else { return };
        let is_needed = self.is_busy(stream, link) || is_awaited(link.peer);
        let due = if is_needed { cx.now } else { link.used } + cx.config.link_idle;
        if due <= cx.now {
            // Rule "nothing at rest".
            self.finish(cx, stream, false);
        } else {
            self.set_timer(due, stream, Timer::Idle);
        }
    }

    pub(super) fn is_busy(&self, stream: StreamId, link: &Link<T::Wire>) -> bool {
        self.lanes.carrier(link.key()) == Some(stream) && self.has_work(link.key())
    }

    /// Sends FIN on an open link at the next poll, and ignores further frames.
    pub(super) fn finish(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, has_peer_finished: bool) {
        if self.links.get(&stream).is_some_and(|link| link.write == WriteState::Writing) {
            return self.abort(cx, stream);
        }
        self.commands.push_back(Command::Finish(stream));
        self.set_timer(cx.now + CLOSE_TIMEOUT, stream, Timer::Closing);
        self.leave_lane(cx, stream, LinkState::Finishing { has_peer_finished }, has_peer_finished);
    }

    /// The system also sends FIN for a process that was killed.
    pub(super) fn on_peer_finished(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return };
        match link.state {
            LinkState::Open { .. } => self.finish(cx, stream, true),
            LinkState::Finishing { .. } => link.state = LinkState::Finishing { has_peer_finished: true },
            LinkState::Finished => self.remove(stream),
            LinkState::Aborted => {}
            _ => self.abort(cx, stream),
        }
    }

    /// Removes a link whose stream has ended, or ends with the command that is executed.
    pub(super) fn remove(&mut self, stream: StreamId) {
        self.links.remove(&stream);
        self.deadlines
            .retain(|(_, deadline)| !matches!(deadline, Deadline::Link(other, _) if *other == stream));
    }
}

/// Failures.
impl<T: Transport> Links<T> {
    pub(super) fn on_failed(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        if self.links.get(&stream).is_some_and(|link| self.lanes.carrier(link.key()) == Some(stream)) {
            count(&mut cx.stats.links_broken);
        }
        self.leave_lane(cx, stream, LinkState::Aborted, true);
        self.remove(stream);
    }

    /// Aborts the stream of a link at the next poll.
    pub(super) fn abort(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        self.commands.push_back(Command::Abort(stream));
        self.leave_lane(cx, stream, LinkState::Aborted, true);
    }

    /// Takes a link out of its lane, which goes on with another one. `is_unexpected` is set unless this end has found it idle.
    fn leave_lane(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        state: LinkState,
        is_unexpected: bool,
    ) {
        let Some(link) = self.links.get_mut(&stream) else { return };
        let (key @ (member, lane), is_young) = (link.key(), cx.now.since(link.opened) < REDIAL_DELAY);
        let (before, is_direct) = (core::mem::replace(&mut link.state, state), link.is_direct());
        let Some(links) = self.lanes.get_mut(key).map(|lane| &mut lane.links) else { return };
        let Some(at) = links.iter().position(|&other| other == stream) else { return };
        links.remove(at);
        if before.is_opening() && is_direct && matches!(stream, StreamId::Dialed(_)) {
            self.on_dial_ended(cx, key, before);
        }
        if self.lanes.carrier(key) == Some(stream) {
            let other = self.streams_of(key, |link| link.state.is_open()).pop();
            self.carry(key, other);
            match other {
                // The same accident may have ended that one.
                Some(other) if is_unexpected => self.probe(other),
                None if is_unexpected => self.events.push_back(LinkEvent::Detached(member, lane)),
                Some(_) | None => {}
            }
        }
        self.follow_state(cx, member, cx.node.listed(member));
        if is_young { self.review_soon(cx, key) } else { self.review(cx, key) }
    }

    /// Aborts the links of a member's session without any further effect. With `except`, only the other open ones.
    pub(super) fn disconnect(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        member: MemberId,
        except: Option<StreamId>,
    ) {
        for key in Lane::ALL.map(|lane| (member, lane)) {
            if self.lanes.carrier(key).is_some() {
                count(&mut cx.stats.links_broken);
            }
            for stream in self.streams_of(key, |link| except.is_none() || link.state.is_open()) {
                self.commands.push_back(Command::Abort(stream));
                self.links.entry(stream).and_modify(|link| link.state = LinkState::Aborted);
                if let Some(lane) = self.lanes.get_mut(key) {
                    lane.links.retain(|&other| other != stream);
                }
            }
            self.carry(key, None);
        }
    }
}

/// Stalls.
impl<T: Transport> Links<T> {
    /// Returns the time from which the carrier of a lane is stalled; `None` if it expects nothing.
    fn stalls_at(&self, cx: &LinkContext<'_, T>, key: LaneKey) -> Option<Instant> {
        let link = self.links.get(&self.lanes.carrier(key)?)?;
        let has_unacked = self.peers.outbound(key)?.in_flight() > 0;
        link.pulse.stalls_at(has_unacked, cx.node.round_trip(key.0).unwrap_or_default())
    }

    pub(super) fn is_stalled(&self, cx: &LinkContext<'_, T>, key: LaneKey) -> bool {
        self.stalls_at(cx, key).is_some_and(|at| at <= cx.now)
    }

    pub(super) fn on_stall_deadline(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(key) = self.links.get(&stream).map(Link::key) else { return };
        let stalls_at = self.stalls_at(cx, key).filter(|_| self.lanes.carrier(key) == Some(stream));
        let Some(link) = self.links.get_mut(&stream) else { return };
        // The link to a suspected member ends with the member, or resumes.
        let is_suspected = || cx.node.listed(key.0).is_some_and(|listed| listed.state == State::Suspect);
        match stalls_at {
            None => link.pulse.has_timer = false,
            // Not later than the shortest timeout, which may apply by then.
            Some(at) if at > cx.now => self.set_timer(at.min(cx.now + STALLED_AFTER), stream, Timer::Stalled),
            Some(_) if cx.now.since(link.pulse.progress()) >= GIVE_UP_AFTER && !is_suspected() => {
                count(&mut cx.stats.links_broken);
                self.abort(cx, stream);
            }
            Some(_) => {
                self.set_timer(cx.now + STALL_CHECK, stream, Timer::Stalled);
                self.review(cx, key);
            }
        }
    }

    /// Asks the peer for an ack. A dead link is then reset or replaced before the next message needs it.
    pub(super) fn probe(&mut self, stream: StreamId) {
        self.owe(stream, Owed::Probe);
    }

    fn owe(&mut self, stream: StreamId, owed: Owed) {
        if let Some(link) = self.links.get_mut(&stream) {
            link.acks.raise(owed);
            self.schedule_write(stream);
        }
    }

    pub(super) fn on_ack_deadline(&mut self, stream: StreamId) {
        if let Some(link) = self.links.get_mut(&stream) {
            link.acks.on_timer();
            self.schedule_write(stream);
        }
    }

    /// Writes an ack on each link to a member that matches, unless it was used within `silence`. That needs no reply.
    pub(crate) fn keep_alive(&mut self, now: Instant, silence: Duration, matches: impl Fn(MemberId) -> bool) {
        let is_silent = |link: &Link<T::Wire>| link.state.is_open() && link.unused(now) >= silence;
        for stream in self.streams_where(|link| is_silent(link) && matches(link.peer)) {
            self.owe(stream, Owed::Now);
        }
    }

    /// Tests all links after other members have declared this one dead, and dropped theirs. The local system may report that minutes
    /// later, if the network was partitioned.
    pub(crate) fn probe_all(&mut self) {
        for stream in self.streams_where(|link| link.state.is_open()) {
            self.probe(stream);
        }
    }

    /// Tests the links of which one end has changed its address, and dials the new address in place of the old one.
    pub(super) fn check_addresses(&mut self, cx: &mut LinkContext<'_, T>) {
        let own = cx.node.local_addr();
        if self.addr.replace(own.clone()).is_some_and(|before| before != own) {
            self.probe_all();
        }
        let node = &*cx.node;
        let is_current = |link: &Link<T::Wire>| link.addr.is_none() || link.addr == node.addr_of(link.peer);
        let is_checked = |link: &Link<T::Wire>| {
            link.state.is_open() || link.is_direct() && link.state == LinkState::Dialing
        };
        for stream in self.streams_where(|link| is_checked(link) && !is_current(link)) {
            let Some(link) = self.links.get_mut(&stream) else { continue };
            link.addr = cx.node.addr_of(link.peer);
            let key = link.key();
            if link.state.is_open() {
                self.probe(stream);
            } else {
                self.abort(cx, stream);
                self.restart_search(cx, key);
            }
        }
    }
}
