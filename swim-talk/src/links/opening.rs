//! How links are established: dialled, dialled again after a failure, or accepted.

use core::net::IpAddr;
use core::time::Duration;

use swim_codec::{LinkMessage, LinkMessages};
use swim_core::{Addr, Instant, MemberId, State, StreamId};

use super::dial::{DIAL_TIMEOUT, DialInput, DialVerdict, LaneView};
use super::lanes::{Lane, LaneKey};
use super::receipts::GRACE_MAX;
use super::replacement::Resume;
use super::send::{Announce, Command, WriteState};
use super::state::{Input, LinkState};
use super::transport::{Transport, Wire};
use super::{Link, LinkContext, LinkDeadline, LinkEvent, Links};
use crate::stats::count;

/// Maximum time until a member that was reached accepts the link. It may have many others to accept first.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of links that one peer opens here. Both members may dial both lanes at the same time.
const LINKS_PER_PEER: usize = 4;
/// A link that was idle for this time can be closed in favour of another one.
const EVICTABLE_AFTER: Duration = Duration::from_secs(1);

/// The first frame of a dialler.
struct LinkRequest {
    lane: Lane,
    /// Set if the dialler has no other link of the lane.
    is_only: bool,
    /// The dialler's position on the link that this one continues.
    resume: Option<Resume>,
}

impl LinkRequest {
    /// Returns `None` unless the frame starts with the announcement of a known lane.
    fn decode(frame: &[u8]) -> Option<Self> {
        let mut messages = LinkMessages::new(frame);
        let Some(Ok(LinkMessage::Open(open))) = messages.next() else { return None };
        let lane = *Lane::ALL.get(usize::from(open.lane))?;
        let resume = match messages.next() {
            Some(Ok(LinkMessage::Resume { link, received })) => Some(Resume { link, received }),
            _ => None,
        };
        Some(Self { lane, is_only: open.is_only, resume })
    }
}

/// Dialled links.
impl<T: Transport> Links<T> {
    /// Passes an input to the state machine of a lane's dials, and carries out its verdict.
    pub(super) fn step_dial(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey, input: DialInput) {
        let Some(lane) = self.lanes.get_mut(key) else {
            if matches!(input, DialInput::Unreached | DialInput::Rejected | DialInput::NotLive) {
                violated!("a lane stays while it is dialled");
            }
            return;
        };
        let view = LaneView {
            now: cx.now,
            has_link: lane.carrier.is_some(),
            has_messages: !lane.is_empty(),
            epoch: cx.node.epoch_of(key.0),
        };
        let (state, verdict) = lane.dial.next(input, view);
        lane.dial = state;
        match verdict {
            DialVerdict::Wait => {}
            DialVerdict::Dial(timeout) => self.dial(cx, key, timeout),
            DialVerdict::Retry(delay) => {
                self.deadlines.insert((cx.now + delay, LinkDeadline::Redial(key)));
            }
            DialVerdict::BackOff(mean) => {
                // With jitter, members that were rejected together do not all return together.
                let random = u32::try_from(cx.node.random() % 1_024).unwrap_or(0);
                let delay = mean / 2 + mean * random / 1_024;
                self.deadlines.insert((cx.now + delay, LinkDeadline::Redial(key)));
                self.return_late_requests(cx.now, key);
            }
            DialVerdict::KeepLink => self.give_up_if_stalled(cx, key),
            DialVerdict::Unreachable(cooldown_end) => {
                for payload in self.lanes.take_all(key) {
                    self.events.push_back(LinkEvent::Undelivered(key.0, payload));
                }
                self.events.push_back(LinkEvent::Unreachable(key.0, key.1));
                self.deadlines.insert((cooldown_end, LinkDeadline::Redial(key)));
            }
            DialVerdict::RemoveLane => drop(self.lanes.remove(key)),
        }
    }

    fn dial(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey, timeout: Duration) {
        let (to, lane) = key;
        // A replacement takes the place of its link.
        if !self.has_link(to, lane) && !self.make_room(cx) {
            return self.step_dial(cx, key, DialInput::Rejected);
        }
        let Some((wire, addr)) = cx.node.dial_link(to) else {
            return self.step_dial(cx, key, DialInput::NotLive);
        };
        let stream = wire.stream();
        self.links.insert(stream, Link::new(wire, lane, LinkState::Dialing, None, cx.now));
        self.commands.push_back(Command::Connect(stream, addr));
        let due = cx.now + timeout + 4 * cx.node.round_trip(to).unwrap_or_default();
        self.deadlines.insert((due, LinkDeadline::Established(stream)));
    }

    fn return_late_requests(&mut self, now: Instant, key: LaneKey) {
        let Some(lane) = self.lanes.get(key) else { return };
        if lane.dial.is_too_slow_for_requests(now) {
            for request in self.lanes.take_where(key, |payload| payload.request().is_some()) {
                self.schedule_lane(key);
                self.events.push_back(LinkEvent::Undelivered(key.0, request));
            }
        }
    }

    pub(super) fn on_dial_deadline(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(link) = self.links.get(&stream) else { return };
        let key = link.lane_key();
        match link.state {
            LinkState::Dialing => {
                self.step_dial(cx, key, DialInput::TimedOut);
                self.step(cx, stream, Input::Break);
            }
            // The member was reached, so another dial would only wait behind this one.
            LinkState::Connected | LinkState::Requested { .. } if link.unused(cx.now) < ACCEPT_TIMEOUT => {
                self.deadlines.insert((cx.now + DIAL_TIMEOUT, LinkDeadline::Established(stream)));
                self.return_late_requests(cx.now, key);
            }
            LinkState::Connected | LinkState::Requested { .. } => self.step(cx, stream, Input::Break),
            // The dial has ended in time.
            _ => {}
        }
    }

    /// Allows new dials to a member if it has restarted since the last ones.
    pub(crate) fn end_cooldown(&mut self, cx: &mut LinkContext<'_, T>, member: MemberId) {
        for lane in Lane::ALL {
            self.step_dial(cx, (member, lane), DialInput::MemberChanged);
        }
    }

    /// Announces a dialled link after the handshake, as the successor of a stalled link if it `replaces` one.
    pub(super) fn request_link(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        key: LaneKey,
        replaces: Option<StreamId>,
    ) {
        let handover = replaces.and_then(|stalled| self.retire(cx, stalled, stream));
        let mut others = self.links.iter().filter(|(other, _)| **other != stream);
        let is_only = !others.any(|(_, link)| link.lane_key() == key && !link.state.is_aborted());
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        link.announce = Announce::Now { is_only, resume: handover.as_ref().map(|handover| handover.own) };
        link.state = LinkState::Requested { handover };
        self.schedule_write(stream);
    }
}

/// Accepted links.
impl<T: Transport> Links<T> {
    /// Accepts or refuses a link. `opening` is the body of its first frame, and `rest` the input after that.
    pub(crate) fn accept(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        wire: T::Wire,
        from: Option<&Addr>,
        opening: &[u8],
        rest: &mut [u8],
    ) {
        let stream = wire.stream();
        let peer = wire.peer();
        let host = from.and_then(Addr::as_ip).map(|addr| addr.ip());
        // Rule "no earlier epoch": the link may be the first sign of a restart.
        self.break_older_epochs(cx, peer, wire.epoch());

        let request = LinkRequest::decode(opening);
        let mut replaced = None;
        if let Some(LinkRequest { lane, is_only, resume }) = request {
            if is_only {
                self.drop_half_open(cx, (peer, lane));
            }
            if let Some(theirs) = resume {
                replaced = self.find_replaced((peer, lane), theirs.link).map(|old| (old, theirs));
            }
        }
        // A replacement takes the place of its link.
        let has_room = replaced.is_some() || (self.is_within_share(cx, peer, host) && self.make_room(cx));
        let lane = request.as_ref().map_or(Lane::Quick, |request| request.lane);
        self.links.insert(stream, Link::new(wire, lane, LinkState::Accepting, host, cx.now));
        if request.is_none() || !has_room {
            count(&mut cx.stats.links_refused);
            return self.step(cx, stream, Input::Abort);
        }

        let resume = replaced.and_then(|(old, theirs)| self.accept_handover(cx, old, stream, theirs));
        if let Some(link) = self.links.get_mut(&stream) {
            // Rule "accepted first": the peer sends no message before it receives this frame.
            link.announce = Announce::Now { is_only: false, resume };
        }
        self.step(cx, stream, Input::Admit);
        self.read(cx, stream, Some(opening), rest);
    }

    /// Returns whether a peer on this host may open another link.
    fn is_within_share(&self, cx: &LinkContext<'_, T>, peer: MemberId, host: Option<IpAddr>) -> bool {
        let of_peer = self.links.values().filter(|link| link.wire.peer() == peer && link.state.is_counted());
        if of_peer.count() >= LINKS_PER_PEER {
            return false;
        }
        match cx.node.state_of(peer) {
            // All members may run on one host.
            Some(State::Alive | State::Suspect) => true,
            // Unknown ones get half of the links, so invented names cannot use up all.
            _ => {
                let accepted = self.links.values().filter(|link| link.remote_host.is_some());
                accepted.filter(|link| link.remote_host == host).count() < cx.config.max_links / 2
            }
        }
    }

    /// Drops the links of a lane after the peer has dialled it, and has no other link. Responses would be lost on them.
    fn drop_half_open(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey) {
        for stream in self.streams_where(|link| link.lane_key() == key && link.state.can_carry()) {
            let Some(link) = self.links.get(&stream) else { continue };
            if matches!(stream, StreamId::Dialed(_)) && cx.now.since(link.times.opened) < ACCEPT_TIMEOUT {
                // The peer may have accepted this one after it has dialled.
                self.probe(stream);
            } else {
                self.step(cx, stream, Input::Break);
            }
        }
    }
}

/// Both.
impl<T: Transport> Links<T> {
    /// Returns whether another link is allowed. If necessary, closes the one that was idle for longest.
    fn make_room(&mut self, cx: &mut LinkContext<'_, T>) -> bool {
        if self.links.values().filter(|link| link.state.is_counted()).count() < cx.config.max_links {
            return true;
        }
        let evictable = self.links.iter().filter(|(_, link)| self.is_evictable(cx.now, link));
        let Some((&stream, _)) = evictable.min_by_key(|(_, link)| link.times.used) else { return false };
        self.step(cx, stream, Input::Close);
        true
    }

    fn is_evictable(&self, now: Instant, link: &Link<T::Wire>) -> bool {
        let has_messages = self.lanes.get(link.lane_key()).is_some_and(|lane| !lane.is_empty());
        let is_busy = has_messages
            || link.write == WriteState::Writing
            || link.awaits_receipt()
            || link.incomplete.awaits_grant();
        link.state.is_established() && !is_busy && link.unused(now) >= EVICTABLE_AFTER
    }

    /// Starts to use a link that has become [`LinkState::Open`].
    pub(super) fn establish(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        link.times.grace = GRACE_MAX.min(2 * cx.now.since(link.times.opened));
        link.times.opened = cx.now;
        link.times.used = cx.now;
        link.addr = cx.node.addr_of(link.wire.peer());
        let key = link.lane_key();
        let epoch = link.wire.epoch();
        // Rule "no earlier epoch": the link may be the first sign of a restart.
        self.break_older_epochs(cx, key.0, epoch);
        count(&mut cx.stats.links_opened);
        self.deadlines.insert((cx.now + cx.config.link_idle, LinkDeadline::Idle(stream)));
        // Rule "in order": a lane keeps its carrier. The new link may still have to announce itself.
        let lane = self.lanes.get_or_insert(key);
        lane.epoch = lane.epoch.max(Some(epoch));
        let carrier = *lane.carrier.get_or_insert(stream);
        let input = match stream {
            StreamId::Dialed(_) => DialInput::Completed,
            StreamId::Accepted(_) => DialInput::Accepted,
        };
        self.step_dial(cx, key, input);
        if carrier == stream {
            self.on_new_carrier(cx.now, key);
        }
        self.schedule_write(carrier);
        self.schedule_write(stream);
    }
}
