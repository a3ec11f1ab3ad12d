//! How links are established: dialled, dialled again after a failure, or accepted.

use core::time::Duration;

use swim_codec::{LinkMessage, LinkMessages};
use swim_core::{AcceptedLink, Epoch, Instant, MemberId, State, StreamId};

use super::progress::{PATIENCE_MAX, Resume};
use super::queue::{Lane, LaneKey};
use super::{Announce, Command, Link, LinkContext, LinkDeadline, LinkEvent, Links, Phase, WriteState};
use crate::stats::count;

/// Maximum time until the first dial reaches the member, besides four round trips.
const FIRST_DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of further dials: longer, because a slow member has not responded to the first one.
const DIAL_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Maximum time until a member that was reached accepts the link. It may have many others to accept first.
pub(super) const ACCEPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Delays before the next dials if the member was not reached.
const REDIAL_DELAYS: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(400)];
/// Delay before the next dial if the member did not accept the link, doubled each time.
const REJECTED_DELAY: Duration = Duration::from_millis(100);
/// Maximum number of such dials, which take about half a minute.
const REJECTIONS_MAX: u32 = 10;
/// Queued requests are returned after this time. Callers wait for 5 s, so another member can still respond in time.
const RETURN_REQUESTS_AFTER: Duration = Duration::from_secs(3);
/// Time without dials after all of them have failed.
const COOLDOWN: Duration = Duration::from_secs(1);
/// Maximum number of links that one peer opens here. Both members may dial both lanes at the same time.
const LINKS_PER_PEER: usize = 4;
/// A link that was idle for this time can be closed in favour of another one.
const EVICTABLE_AFTER: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) enum DialState {
    #[default]
    Idle,
    InProgress(Attempts),
    /// The next dial follows at [`LinkDeadline::Redial`].
    Scheduled(Attempts),
    /// All dials to this epoch of the member have failed, and none follows before this time.
    CoolingDown(Instant, Option<Epoch>),
}

/// Failed dials since messages were queued.
#[derive(Clone, Copy)]
pub(super) struct Attempts {
    since: Instant,
    unreached: usize,
    /// The member was reached, but did not accept the link.
    rejected: u32,
}

impl Attempts {
    pub(super) fn none(now: Instant) -> Self {
        Self { since: now, unreached: 0, rejected: 0 }
    }

    /// The dial for a stalled link gets the longer timeout, because its path may be congested.
    pub(super) fn replacement(now: Instant) -> Self {
        Self { unreached: 1, ..Self::none(now) }
    }
}

/// Dialled links.
impl Links {
    pub(super) fn dial(&mut self, cx: &mut LinkContext<'_>, key: LaneKey, attempts: Attempts) {
        // A replacement takes the place of its link.
        let has_room = self.has_link(key.0, key.1) || self.make_room(cx);
        let Some(lane) = self.lanes.get_mut(key) else {
            return violated!("a lane stays while it is dialled");
        };
        lane.dial = DialState::InProgress(attempts);
        if !has_room {
            return self.on_dial_rejected(cx, key);
        }
        let (to, lane) = key;
        let Some((wire, addr)) = cx.node.dial_link(to) else { return self.on_unreachable(cx, key) };
        let stream = wire.stream();
        self.links.insert(stream, Link::new(wire, lane, None, cx.now));
        self.commands.push_back(Command::Connect(stream, addr));
        let timeout = if attempts.unreached == 0 { FIRST_DIAL_TIMEOUT } else { DIAL_TIMEOUT };
        let due = cx.now + timeout + 4 * cx.node.round_trip(to).unwrap_or_default();
        self.deadlines.insert((due, LinkDeadline::Established(stream)));
    }

    /// Schedules the next dial after one that did not reach the member.
    pub(super) fn on_dial_failed(&mut self, cx: &mut LinkContext<'_>, key: LaneKey) {
        let Some(lane) = self.lanes.get_mut(key) else {
            return violated!("a lane stays while it is dialled");
        };
        let DialState::InProgress(attempts) = lane.dial else { return violated!("a lane records its dial") };
        match REDIAL_DELAYS.get(attempts.unreached) {
            // The peer has dialled this member meanwhile, or the dial was for a replacement.
            _ if lane.link.is_some() => {
                lane.dial = DialState::Idle;
                self.give_up_if_stalled(cx, key);
            }
            Some(&delay) => {
                lane.dial = DialState::Scheduled(Attempts { unreached: attempts.unreached + 1, ..attempts });
                self.deadlines.insert((cx.now + delay, LinkDeadline::Redial(key)));
            }
            None => self.on_unreachable(cx, key),
        }
    }

    /// Schedules the next dial after one that reached the member, which did not accept the link. Messages stay queued.
    pub(super) fn on_dial_rejected(&mut self, cx: &mut LinkContext<'_>, key: LaneKey) {
        let Some(lane) = self.lanes.get_mut(key) else {
            return violated!("a lane stays while it is dialled");
        };
        let DialState::InProgress(attempts) = lane.dial else { return violated!("a lane records its dial") };
        if lane.link.is_some() {
            lane.dial = DialState::Idle;
            return;
        }
        if attempts.rejected == REJECTIONS_MAX {
            return self.on_unreachable(cx, key);
        }
        lane.dial = DialState::Scheduled(Attempts { rejected: attempts.rejected + 1, ..attempts });
        // With random delays, members that were rejected together do not all return together.
        let max = REJECTED_DELAY * 2_u32.pow(attempts.rejected.min(6));
        let random = u32::try_from(cx.node.random() % 1_024).unwrap_or(0);
        let delay = max / 2 + max * random / 1_024;
        self.deadlines.insert((cx.now + delay, LinkDeadline::Redial(key)));
        self.return_late_requests(cx.now, key);
    }

    fn return_late_requests(&mut self, now: Instant, key: LaneKey) {
        let dial = self.lanes.get(key).map(|lane| &lane.dial);
        if let Some(DialState::InProgress(attempts) | DialState::Scheduled(attempts)) = dial
            && now.since(attempts.since) >= RETURN_REQUESTS_AFTER
        {
            let requests = self.lanes.take_requests(key).into_iter();
            self.events.extend(requests.map(|request| LinkEvent::Undelivered(key.0, request)));
        }
    }

    pub(super) fn on_dial_timeout(&mut self, cx: &mut LinkContext<'_>, stream: StreamId) {
        let Some(link) = self.links.get(&stream).filter(|link| link.phase.is_opening()) else { return };
        let (phase, key) = (link.phase, link.lane_key());
        if phase != Phase::Dialing && cx.now.since(link.used) < ACCEPT_TIMEOUT {
            self.deadlines.insert((cx.now + DIAL_TIMEOUT, LinkDeadline::Established(stream)));
            return self.return_late_requests(cx.now, key);
        }
        if phase == Phase::Dialing
            && let Some(lane) = self.lanes.get_mut(key)
            && let DialState::InProgress(Attempts { unreached: unreached @ 1.., .. }) = &mut lane.dial
        {
            // Two dials have timed out. No third one: a relay can still deliver the messages in time.
            *unreached = REDIAL_DELAYS.len();
        }
        self.break_link(cx, stream);
    }

    /// Allows new dials to a member that has restarted since the last ones.
    pub(crate) fn end_cooldown(&mut self, member: MemberId, epoch: Epoch) {
        for lane in Lane::ALL {
            let Some(lane) = self.lanes.get_mut((member, lane)) else { continue };
            if matches!(lane.dial, DialState::CoolingDown(_, failed) if failed < Some(epoch)) {
                lane.dial = DialState::Idle;
            }
        }
    }

    pub(super) fn on_redial(&mut self, cx: &mut LinkContext<'_>, key: LaneKey) {
        let Some(lane) = self.lanes.get_mut(key) else { return };
        let attempts = match lane.dial {
            DialState::Idle | DialState::InProgress(_) => return,
            DialState::Scheduled(attempts) => attempts,
            DialState::CoolingDown(until, _) if cx.now < until => return,
            DialState::CoolingDown(..) => Attempts::none(cx.now),
        };
        lane.dial = DialState::Idle;
        if lane.link.is_some() {
            return;
        }
        if lane.is_empty() {
            drop(self.lanes.remove(key));
        } else {
            self.dial(cx, key, attempts);
        }
    }

    /// Returns all queued messages after the last dial has failed.
    fn on_unreachable(&mut self, cx: &LinkContext<'_>, key: LaneKey) {
        let Some(lane) = self.lanes.get_mut(key) else {
            return violated!("a lane stays while it is dialled");
        };
        let epoch = cx.node.member_by_id(key.0).map(|member| member.epoch());
        lane.dial = DialState::CoolingDown(cx.now + COOLDOWN, epoch);
        let undelivered = self.lanes.take_all(key).into_iter();
        self.events.extend(undelivered.map(|payload| LinkEvent::Undelivered(key.0, payload)));
        self.events.push_back(LinkEvent::MaybeLost(key.0));
        self.deadlines.insert((cx.now + COOLDOWN, LinkDeadline::Redial(key)));
    }
}

/// Accepted links.
impl Links {
    pub(crate) fn accept(&mut self, cx: &mut LinkContext<'_>, accepted: AcceptedLink) {
        let AcceptedLink { link: wire, from, opening, mut rest, .. } = accepted;
        let (stream, peer) = (wire.stream(), wire.peer());
        self.break_older_epochs(cx, peer, wire.epoch());
        let mut messages = LinkMessages::new(&opening);
        let open = if let Some(Ok(LinkMessage::Open(open))) = messages.next() { Some(open) } else { None };
        let lane = open.and_then(|open| Lane::ALL.get(usize::from(open.lane)).copied());
        let theirs = match messages.next() {
            Some(Ok(LinkMessage::Resume { link, received })) => Some(Resume { link, received }),
            _ => None,
        };
        if let Some(lane) = lane.filter(|_| open.is_some_and(|open| open.is_only)) {
            self.drop_half_open(cx, (peer, lane));
        }
        let replaced =
            lane.zip(theirs).and_then(|(lane, theirs)| self.find_replaced((peer, lane), theirs.link));
        let of_peer =
            self.links.values().filter(|link| link.wire.peer() == peer && link.is_counted()).count();
        let host = from.and_then(|from| from.as_ip().map(|ip| ip.ip()));
        let of_host = || {
            let remote = self.links.values().filter(|link| link.remote_host.is_some());
            remote.filter(|link| link.remote_host == host).count()
        };
        // All members may run on one host. Unknown ones get half of the links, so invented names cannot use up all.
        let is_known = cx.node.member_by_id(peer).is_some_and(|member| member.state() <= State::Suspect);
        let is_accepted = replaced.is_some()
            || of_peer < LINKS_PER_PEER
                && (is_known || of_host() < cx.config.max_links / 2)
                && self.make_room(cx);
        self.links.insert(stream, Link::new(wire, lane.unwrap_or(Lane::Quick), host, cx.now));
        if lane.is_none() || !is_accepted {
            count(&mut cx.stats.links_refused);
            return self.abort(stream);
        }
        let resume =
            replaced.zip(theirs).and_then(|(old, theirs)| self.accept_handover(cx, old, stream, theirs));
        if let Some(link) = self.links.get_mut(&stream) {
            // The peer sends no message before it receives a frame.
            link.announce = Announce::Now;
            link.resume = resume;
        }
        self.establish(cx, stream);
        self.read(cx, stream, Some(&opening), &mut rest);
    }

    /// Returns whether another link is allowed. If necessary, closes the one that was idle for longest.
    fn make_room(&mut self, cx: &LinkContext<'_>) -> bool {
        let counted = || self.links.iter().filter(|(_, link)| link.is_counted());
        if counted().count() < cx.config.max_links {
            return true;
        }
        let is_evictable = |link: &Link| {
            let has_messages = self.lanes.get(link.lane_key()).is_some_and(|lane| !lane.is_empty());
            link.phase == Phase::Open
                && link.write != WriteState::Writing
                && !link.outbound.is_waiting()
                && cx.now.since(link.used) >= EVICTABLE_AFTER
                && !has_messages
        };
        let idle = counted().filter(|(_, link)| is_evictable(link)).min_by_key(|(_, link)| link.used);
        let Some(stream) = idle.map(|(&stream, _)| stream) else { return false };
        self.finish(cx.now, stream);
        true
    }
}

/// Both.
impl Links {
    /// Announces a dialled link after the handshake, and waits until the peer accepts it.
    pub(super) fn request_link(&mut self, cx: &LinkContext<'_>, stream: StreamId) {
        let Some(key) = self.links.get(&stream).map(Link::lane_key) else {
            return violated!("a stream in use has a link");
        };
        match self.lanes.get(key).and_then(|lane| lane.link) {
            None => {}
            Some(carrier) if self.is_stalled(cx, carrier) => self.start_handover(carrier, stream),
            // Both members have dialled, and the link of the peer was established first. Or the link makes progress again.
            Some(_) => {
                self.lanes.get_or_insert(key).dial = DialState::Idle;
                return self.abort(stream);
            }
        }
        let is_only = !self
            .links
            .iter()
            .any(|(&other, link)| other != stream && link.lane_key() == key && !link.is_aborted());
        if let Some(link) = self.links.get_mut(&stream) {
            (link.phase, link.announce, link.is_only) = (Phase::Requested, Announce::Now, is_only);
        }
        self.schedule_write(stream);
    }

    pub(super) fn establish(&mut self, cx: &mut LinkContext<'_>, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        link.patience = PATIENCE_MAX.min(2 * cx.now.since(link.opened));
        (link.phase, link.opened, link.used) = (Phase::Open, cx.now, cx.now);
        link.addr = cx.node.member_by_id(link.wire.peer()).map(|member| member.addr());
        let (key, epoch) = (link.lane_key(), link.wire.epoch());
        self.break_older_epochs(cx, key.0, epoch);
        count(&mut cx.stats.links_opened);
        self.deadlines.insert((cx.now + cx.config.link_idle, LinkDeadline::Idle(stream)));
        let lane = self.lanes.get_or_insert(key);
        if matches!(stream, StreamId::Dialed(_)) || !matches!(lane.dial, DialState::InProgress(_)) {
            lane.dial = DialState::Idle;
        }
        // The first link of a lane carries its messages. The new one may still have to announce itself.
        let carrier = *lane.link.get_or_insert(stream);
        if carrier == stream {
            self.on_replaced(cx.now, key);
        }
        self.schedule_write(carrier);
        self.schedule_write(stream);
    }
}
