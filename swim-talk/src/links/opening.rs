//! How links are established: dialled directly or through a relay, or accepted.

use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;

use swim_codec::{Greeting, LinkMessage, LinkMessages};
use swim_core::{Addr, Instant, MemberId, State, StreamId};

use super::dial::{DIAL_TIMEOUT, REDIAL_DELAY, Search};
use super::flow_control::PeerFlow;
use super::lanes::{Lane, LaneKey, Need};
use super::link::{Doubt, Link, LinkState, Pulse, Route};
use super::peers::Peer;
use super::send::Command;
use super::session::Meeting;
use super::transport::{Listed, Transport, Wire};
use super::{Deadline, LinkContext, LinkEvent, Links, Timer};
use crate::stats::count;
use crate::version::VERSION;

/// Maximum time until a member that was reached accepts the link. It may have many others to accept first.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time after which a handshake has stopped, besides four round trips.
const STOPPED_AFTER: Duration = Duration::from_millis(800);
/// Number of relays that a lane tries in one round.
const RELAYS_AT_ONCE: usize = 3;
/// Interval at which a lane with a tunnel tries a direct dial. A tunnel that outlasts its cause would fail with its relay.
const SHORTCUT_INTERVAL: Duration = Duration::from_secs(5);

/// The first frame of an end.
enum Opening {
    Link(Lane, Hello),
    Tunnel(MemberId),
}

/// What an end says of its session.
struct Hello {
    greeting: Greeting,
    /// The number of its ack.
    next: u64,
    flow: Option<PeerFlow>,
}

impl Opening {
    /// Returns `None` for another version, or a malformed frame. Leaves a [first flight](super::first_flight) in `messages`.
    fn decode(messages: &mut LinkMessages<'_>) -> Option<Self> {
        let LinkMessage::Open(open) = messages.next()?.ok()? else { return None };
        let lane = *Lane::ALL.get(usize::from(open.lane)).filter(|_| open.version == VERSION)?;
        match (messages.next()?.ok()?, messages.next()) {
            (LinkMessage::Tunnel(to), _) => Some(Self::Tunnel(to)),
            (LinkMessage::Greeting(greeting), Some(Ok(LinkMessage::Ack { next }))) => {
                let flow = match (lane == Lane::Bulk).then(|| messages.next()) {
                    None => None,
                    Some(Some(Ok(LinkMessage::FlowControl(flow)))) => Some(PeerFlow::decode(flow)),
                    Some(_) => return None,
                };
                Some(Self::Link(lane, Hello { greeting, next, flow }))
            }
            _ => None,
        }
    }
}

/// The search of a lane.
impl<T: Transport> Links<T> {
    /// Dials a live member although no message is queued, until it is reached or counts as unreachable.
    pub(crate) fn connect(&mut self, cx: &mut LinkContext<'_, T>, to: MemberId, lane: Lane, need: Need) {
        if !self.has_link(to, lane) && cx.node.listed(to).is_some_and(Listed::is_live) {
            self.peers.activate(cx.node, to);
            let state = self.lanes.get_or_insert((to, lane));
            state.need = state.need.max(need);
            self.review(cx, (to, lane));
        }
    }

    /// Dials a member that has asked for it. A link that this end still has is probably dead.
    pub(crate) fn dial_back(&mut self, cx: &mut LinkContext<'_, T>, to: MemberId, lane: Lane) {
        match self.lanes.carrier((to, lane)) {
            Some(stream) => self.probe(stream),
            None => self.connect(cx, to, lane, Need::DirectLink),
        }
    }

    /// Handles the response to a [`LinkEvent::Doubted`].
    pub(crate) fn on_responsive(&mut self, now: Instant, member: MemberId) {
        for lane in Lane::ALL {
            for stream in self
                .streams_of((member, lane), |link| matches!(link.doubt, Doubt::Asked(until) if now <= until))
            {
                self.links.entry(stream).and_modify(|link| link.doubt = Doubt::Responsive);
            }
        }
    }

    /// Rule "whoever has packets, dials": starts or stops the search of a lane, and removes one that is at rest.
    pub(super) fn review(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey) {
        self.review_at(cx, key, cx.now);
    }

    /// Like [`review`](Self::review), with a pause before the first dial: a peer that ends each link must cause no busy loop.
    pub(super) fn review_soon(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey) {
        self.review_at(cx, key, cx.now + REDIAL_DELAY);
    }

    fn review_at(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey, start: Instant) {
        let (has_work, need) = (self.has_work(key), self.need(cx, key));
        let Some(lane) = self.lanes.get_mut(key) else { return };
        if need == Need::Nothing {
            let is_at_rest = lane.links.is_empty() && !has_work;
            lane.in_line_since = None;
            // Its dials continue: over a long distance, each call may time out before the link opens.
            self.stop_search(key);
            if is_at_rest {
                // Rule "nothing at rest".
                self.lanes.remove(key);
            }
        } else if lane.search.is_none() && lane.in_line_since.is_none() {
            lane.search = Some(Search::new(start, cx.node.random()));
            if start > cx.now {
                self.deadlines.insert((start, Deadline::Round(key)));
            } else {
                self.run_round(cx, key);
            }
        }
    }

    /// Returns whether a lane has records to write, packets without an ack, or a pause whose end it must learn.
    pub(super) fn has_work(&self, key: LaneKey) -> bool {
        self.lanes.get(key).is_some_and(|lane| lane.queue.has_records())
            || self.peers.get(key.0).is_some_and(|Peer { session, .. }| {
                session.outbound(key.1).has_unacked() || key.1 == Lane::Bulk && session.flow.has_pause()
            })
    }

    fn need(&self, cx: &LinkContext<'_, T>, key: LaneKey) -> Need {
        match self.lanes.get(key) {
            _ if self.peers.is_gone(key.0) || self.is_given_up(key) => Need::Nothing,
            Some(lane) if lane.carrier.is_none() && self.has_work(key) => Need::Delivery,
            Some(lane) if lane.carrier.is_none() => lane.need,
            Some(_) if self.is_stalled(cx, key) => Need::Delivery,
            Some(_) | None => Need::Nothing,
        }
    }

    pub(super) fn stop_search(&mut self, key: LaneKey) {
        if let Some(search) = self.lanes.get_mut(key).and_then(|lane| lane.search.take()) {
            self.deadlines.remove(&(search.next(), Deadline::Round(key)));
        }
    }

    /// Starts a search again, because the failed dials say nothing about a member that has restarted or moved since.
    pub(super) fn restart_search(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey) {
        self.stop_search(key);
        self.review(cx, key);
    }

    pub(super) fn run_round(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey) {
        let need = self.need(cx, key);
        if need == Need::Nothing {
            return self.review(cx, key);
        }
        let (member, now) = (key.0, cx.now);
        let round_trip = cx.node.round_trip(member).unwrap_or_default();
        let direct = self.streams_of(key, |link| link.is_direct() && link.state.is_opening());
        // The member's system has responded, so it may only be busy.
        let mut is_answered = false;
        for stream in &direct {
            let Some(link) = self.links.get_mut(stream).filter(|link| link.state != LinkState::Dialing)
            else {
                continue;
            };
            let has_stopped = link.unused(now) >= STOPPED_AFTER + 4 * round_trip;
            if has_stopped && link.doubt == Doubt::None {
                link.doubt = Doubt::Asked(now + REDIAL_DELAY + 2 * round_trip);
                self.events.push_back(LinkEvent::Doubted(member));
            }
            is_answered |= !(has_stopped && link.doubt == Doubt::Responsive);
        }
        let Some(lane) = self.lanes.get_mut(key) else { return };
        let Some(search) = &mut lane.search else { return violated!("only a search has rounds") };
        let round = search.round(now, round_trip, || cx.node.random());
        self.deadlines.insert((search.next(), Deadline::Round(key)));
        let (age, has_link) = (search.age(now), lane.carrier.is_some());

        let listed = cx.node.listed(member).filter(|listed| listed.is_live());

        if !has_link && age >= ACCEPT_TIMEOUT && listed.is_some_and(|listed| !listed.talks) {
            // It has restarted without messaging.
            return self.forget(cx, member);
        } else if !has_link && round.is_late {
            lane.need = Need::Nothing;
            self.return_urgent(key);
            if round.is_unreachable && !is_answered {
                self.events.push_back(LinkEvent::Unreachable(member, key.1));
            }
        }
        // A suspected member may be overloaded, and dials would add to that. No relay reaches it either.
        let is_alive = listed.is_some_and(|listed| listed.state == State::Alive);
        match round.dial_timeout.filter(|_| is_alive || !has_link) {
            Some(_) if direct.is_empty() && !has_link && !self.take_turn(cx, key) => {
                return self.wait_in_line(now, key);
            }
            Some(timeout) if direct.is_empty() => self.dial(cx, key, Route::Direct, timeout),
            _ => {}
        }
        if let Some(lane) = self.lanes.get_mut(key).filter(|_| need == Need::DirectLink) {
            lane.need = Need::Nothing;
        }
        let is_blocked = round.tries_relays && !is_answered;
        if need == Need::Delivery && (is_blocked || listed.is_none()) {
            self.events.push_back(LinkEvent::Undialable(member, key.1));
        }
        if need == Need::DirectLink || !is_alive {
        } else if is_blocked {
            self.dial_relays(cx, key);
        } else if round.is_first
            && let Some(relay) = self.peers.get(member).and_then(|peer| peer.relay)
        {
            self.dial(cx, key, Route::ToRelay(relay), 2 * DIAL_TIMEOUT);
        }
    }

    /// Asks the next few relays for a tunnel.
    fn dial_relays(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey) {
        // If many members are cut off, direct dials to the others must still have room.
        let opening = self.links.values().filter(|link| !link.is_direct() && link.state.is_opening()).count();
        let room = (cx.config.max_links / 4).max(RELAYS_AT_ONCE).saturating_sub(opening);
        let mut relays = cx.node.relays();
        relays.retain(|&relay| relay != key.0);
        for _ in 0..RELAYS_AT_ONCE.min(room).min(relays.len()) {
            let Some(search) = self.search_of(key) else { return };
            search.relay = search.relay.wrapping_add(1);
            let relay = relays[search.relay % relays.len()];
            let routes = [Route::ToRelay(relay), Route::Tunnel(Some(relay))];
            if !self.links_of(key).any(|(_, link)| link.state.is_opening() && routes.contains(&link.route)) {
                self.dial(cx, key, Route::ToRelay(relay), 2 * DIAL_TIMEOUT);
            }
        }
    }

    fn dial(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey, route: Route, timeout: Duration) {
        let to = if let Route::ToRelay(relay) = route { relay } else { key.0 };
        // A replacement takes the place of its link.
        if !self.has_link(key.0, key.1) && !self.make_room(cx, 1) {
            return;
        }
        let Some(lane) = self.lanes.get_mut(key) else { return };
        let Some((wire, addr)) = cx.node.dial_link(to) else { return };
        let stream = wire.stream();
        lane.links.push(stream);
        self.links.insert(stream, Link { addr: Some(addr.clone()), ..Link::new(wire, key, route, cx.now) });
        self.commands.push_back(Command::Connect(stream, addr));
        self.set_timer(cx.now + timeout, stream, Timer::Opening);
    }

    fn search_of(&mut self, key: LaneKey) -> Option<&mut Search> {
        self.lanes.get_mut(key)?.search.as_mut()
    }

    /// Tells the search of a lane that its direct dial has ended in this state.
    pub(super) fn on_dial_ended(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey, state: LinkState) {
        match self.search_of(key) {
            Some(search) if state == LinkState::Dialing => search.on_unreached(),
            Some(search) => search.on_refused(cx.now, cx.node.random()),
            None => {}
        }
    }

    /// Handles a dial that the member's system has accepted.
    pub(super) fn on_connected(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream).filter(|link| link.state == LinkState::Dialing) else {
            return;
        };
        (link.state, link.used) = (LinkState::Connected, cx.now);
    }

    pub(super) fn on_opening_deadline(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(link) = self.links.get(&stream).filter(|link| link.state.is_opening()) else { return };
        let is_reached = match link.state {
            LinkState::Dialing => false,
            LinkState::Connected => link.is_direct(),
            _ => true,
        };
        if is_reached && link.unused(cx.now) < ACCEPT_TIMEOUT {
            // Another dial would only wait behind this one.
            self.set_timer(link.used + ACCEPT_TIMEOUT, stream, Timer::Opening);
        } else {
            self.abort(cx, stream);
        }
    }

    pub(super) fn on_shortcut_deadline(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(key) = self.links.get(&stream).filter(|link| link.state.is_open()).map(Link::key) else {
            return;
        };
        self.set_timer(cx.now + SHORTCUT_INTERVAL, stream, Timer::Shortcut);
        if !self.links_of(key).any(|(_, link)| link.is_direct()) {
            self.dial(cx, key, Route::Direct, DIAL_TIMEOUT);
        }
    }
}

/// The handshake.
impl<T: Transport> Links<T> {
    /// Reads the next frame of a dialled link that is not open yet. Returns `false` if the input has no complete one.
    pub(super) fn read_opening(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        bytes: &mut &mut [u8],
    ) -> bool {
        let Some(link) = self.links.get_mut(&stream) else { return false };
        let opening = match cx.node.read_link(&mut link.wire, bytes) {
            Ok(Some(mut messages)) => Opening::decode(&mut messages),
            Ok(None) => return false,
            Err(_) => {
                count(&mut cx.stats.links_malformed);
                self.abort(cx, stream);
                return false;
            }
        };
        match (link.state, opening) {
            (LinkState::Dialing | LinkState::Connected, _) if link.wire.is_ready() => {
                self.on_challenge(cx, stream);
            }
            (LinkState::Requested, Some(Opening::Link(_, hello))) => self.meet(cx, stream, hello),
            _ => self.abort(cx, stream),
        }
        true
    }

    fn on_challenge(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(link) = self.links.get(&stream) else { return };
        let (key, now) = (link.key(), cx.now);
        // Rule "repeated only to the same end": another process must not meet an end that is about to be replaced.
        let flight = self.peers.get(key.0).and_then(|peer| peer.session.flight);
        if link.wire.peer() == key.0 && flight.is_some_and(|flight| flight.epoch != link.wire.epoch()) {
            return self.renew(cx, key.0);
        }
        let is_as_good = |other: &Link<T::Wire>| other.is_direct() || !link.is_direct();
        // Rule "replaced only by a working link": the old one makes progress again. Or another dial was faster.
        let is_redundant = self.links_of(key).any(|(other_stream, other)| match other.state {
            _ if other.wire.peer() != key.0 || !is_as_good(other) => false,
            LinkState::Greeting | LinkState::Requested => {
                other.doubt != Doubt::Responsive && other.unused(now) < DIAL_TIMEOUT
            }
            _ => self.lanes.carrier(key) == Some(other_stream) && !self.is_stalled(cx, key),
        });
        if is_redundant {
            return self.abort(cx, stream);
        }
        if let Some(link) = self.links.get_mut(&stream) {
            (link.state, link.used) = (LinkState::Greeting, now);
            if link.doubt == Doubt::Responsive {
                link.doubt = Doubt::None;
            }
        }
        self.schedule_write(stream);
    }

    /// Accepts or refuses a link or a tunnel. `opening` is the body of its first frame, and `rest` the input after that.
    pub(crate) fn accept(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        wire: T::Wire,
        from: Option<&Addr>,
        opening: &[u8],
        rest: &mut [u8],
    ) {
        let (stream, member) = (wire.stream(), wire.peer());
        let remote_host = from.and_then(Addr::as_ip).map(|addr| addr.ip());
        let mut messages = LinkMessages::new(opening);
        let lane = match Opening::decode(&mut messages) {
            Some(Opening::Tunnel(to)) if self.open_tunnel(cx, stream, to) => return,
            // A replacement takes the place of its link.
            Some(Opening::Link(lane, hello))
                if self.has_link(member, lane)
                    || self.is_within_share(cx, member, remote_host) && self.make_room(cx, 1) =>
            {
                Some((lane, hello))
            }
            _ => None,
        };
        let key = (member, lane.as_ref().map_or(Lane::Quick, |(lane, _)| *lane));
        let is_tunnel = lane.as_ref().is_some_and(|(_, hello)| hello.greeting.is_tunnel);
        let route = if is_tunnel { Route::Tunnel(None) } else { Route::Direct };
        let link = Link { state: LinkState::Requested, remote_host, ..Link::new(wire, key, route, cx.now) };
        self.links.insert(stream, link);
        let Some((_, hello)) = lane else {
            count(&mut cx.stats.links_refused);
            return self.abort(cx, stream);
        };
        self.peers.activate(cx.node, member);
        self.lanes.get_or_insert(key).links.push(stream);
        let Greeting { own, known, .. } = hello.greeting;
        self.meet(cx, stream, hello);
        // Rule "no flight into a forgotten session".
        if known.is_none()
            && self.peers.forgotten.of(member) != Some(own)
            && self.links.get(&stream).is_some_and(|link| link.state.is_open())
        {
            self.read_packets(cx, stream, Some(messages), &mut []);
        }
        if !rest.is_empty() {
            self.read(cx, stream, rest);
        }
    }

    /// Returns whether a peer on this host may open another link.
    fn is_within_share(&self, cx: &LinkContext<'_, T>, member: MemberId, host: Option<IpAddr>) -> bool {
        // All members may run on one host. Unknown ones get half of the links, so invented names cannot use up all.
        cx.node.listed(member).is_some_and(Listed::is_live) || {
            let accepted = self.links.values().filter(|link| link.remote_host.is_some());
            accepted.filter(|link| link.remote_host == host).count() < cx.config.max_links / 2
        }
    }

    /// Relays an accepted stream to a live member, unless tunnels would take more than half of the links.
    fn open_tunnel(&mut self, cx: &mut LinkContext<'_, T>, accepted: StreamId, to: MemberId) -> bool {
        if self.tunnels.count_streams() + 2 > cx.config.max_links / 2 || !self.make_room(cx, 2) {
            return false;
        }
        let Some((wire, addr)) = cx.node.dial_link(to) else { return false };
        self.tunnels.open(cx.now, accepted, wire.stream(), addr);
        count(&mut cx.stats.tunnels_relayed);
        true
    }

    /// Handles the peer's greeting and the ack behind it, and opens the link unless it is outdated.
    fn meet(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, Hello { greeting, next, flow }: Hello) {
        let Some(link) = self.links.get(&stream) else { return };
        let (key @ (member, lane), epoch) = (link.key(), link.wire.epoch());
        let Some(peer) = self.peers.get(member) else { return violated!("a lane has a peer") };
        let own = peer.session.own();
        match peer.session.judge(greeting.own, epoch, self.is_linked(member)) {
            // A process that runs raises its epoch, and dials again.
            _ if cx.node.listed(member).is_some_and(|listed| epoch < listed.epoch) => {
                return self.abort(cx, stream);
            }
            _ if self.is_given_up(key) => return self.abort(cx, stream),
            Meeting::Outdated => return self.abort(cx, stream),
            Meeting::Unordered => return self.renew(cx, member),
            Meeting::Replaces => {
                self.disconnect(cx, member, Some(stream));
                self.end_session(cx, member, own);
            }
            Meeting::Continues => {
                if let Some(flight) = peer
                    .session
                    .flight
                    .filter(|flight| !flight.may_repeat(cx.now, own, (stream, epoch), greeting))
                {
                    // The link of the flight may still bring the answer.
                    let is_pending = flight.stream != stream
                        && flight.epoch == epoch
                        && self.links.get(&flight.stream).is_some_and(|link| link.state.is_opening());
                    if is_pending {
                        return self.abort(cx, stream);
                    }
                    // The peer counts its own flight to the session that ends here.
                    self.peers.forgotten.add(
                        member,
                        (greeting.known == Some(own)).then_some(greeting.own),
                        None,
                    );
                    return self.renew(cx, member);
                }
            }
        }
        // Before the ack, after which a dead link would expect nothing.
        let is_stalled = self.is_stalled(cx, key);
        let Some(peer) = self.peers.get_mut(member) else { return };
        let was_doubtful = peer.is_doubtful();
        peer.unlinked = None;
        peer.session.meet(greeting.own, epoch);
        if greeting.known == Some(own) {
            let Ok(freed) = peer.session.lane(lane).0.on_ack(next) else {
                count(&mut cx.stats.links_malformed);
                return self.renew(cx, member);
            };
            self.peers.unacked -= freed;
            // A link that waits for the end of a pause has its turn, too.
            let has_carried = freed > 0 || flow.as_ref().is_some_and(PeerFlow::has_pause);
            self.links.entry(stream).and_modify(|link| link.has_carried = has_carried);
        }
        if let Some(flow) = flow {
            self.on_flow_control(
                member,
                if greeting.known == Some(own) { flow } else { flow.without_drops() },
            );
        }
        self.establish(cx, stream, key, is_stalled);
        self.schedule_lane(key);
        self.resume(cx, member);
        if was_doubtful {
            self.grant_waiting(cx);
        }
        for lane in Lane::ALL {
            self.review(cx, (member, lane));
        }
    }

    fn establish(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, key: LaneKey, is_stalled: bool) {
        let is_accepted = matches!(stream, StreamId::Accepted(_));
        let carrier = self.lanes.carrier(key).and_then(|it| Some((it, self.links.get(&it)?.is_direct())));
        let Some(link) = self.links.get_mut(&stream) else { return };
        link.state = LinkState::Open { has_greeted: !is_accepted };
        link.pulse = Pulse::new(cx.now, cx.now.since(link.opened));
        (link.opened, link.used, link.addr) = (cx.now, cx.now, cx.node.addr_of(key.0));
        let (route, is_direct) = (link.route, link.is_direct());
        count(&mut cx.stats.links_opened);
        self.set_timer(cx.now + cx.config.link_idle, stream, Timer::Idle);
        if let Some(peer) = self.peers.get_mut(key.0).filter(|_| !is_accepted) {
            peer.relay = if let Route::Tunnel(relay) = route { relay } else { None };
        }
        if !is_accepted && !is_direct {
            self.set_timer(cx.now + SHORTCUT_INTERVAL, stream, Timer::Shortcut);
        }
        // The peer dials only if it has no working link. If both have dialled, each keeps writing on the one that it has accepted.
        if carrier.is_none_or(|(_, was_direct)| is_accepted || is_stalled || is_direct && !was_direct) {
            self.carry(key, Some(stream));
        }
        self.schedule_write(stream);
        if is_stalled {
            count(&mut cx.stats.links_replaced);
        }
        // A lane keeps one open link of each dialler, and no tunnel beside a direct one. A direct dial continues, because it would be better than a tunnel.
        let is_replaced = |(other, link): &(StreamId, &Link<T::Wire>)| match link.state {
            _ if *other == stream => false,
            LinkState::Open { .. } => {
                matches!(other, StreamId::Accepted(_)) == is_accepted
                    || is_direct && !link.is_direct()
                    || is_stalled && carrier.is_some_and(|(stalled, _)| stalled == *other)
            }
            LinkState::Requested => false,
            _ => !link.is_direct(),
        };
        for other in self.links_of(key).filter(is_replaced).map(|(it, _)| it).collect::<Vec<_>>() {
            self.abort(cx, other);
        }
    }

    /// Lets another link, or none, write the packets of a lane.
    pub(super) fn carry(&mut self, key: LaneKey, stream: Option<StreamId>) {
        let Some(lane) = self.lanes.get_mut(key) else { return };
        (lane.carrier, lane.need) = (stream, Need::Nothing);
        if let Some(peer) = self.peers.get_mut(key.0) {
            peer.session.lane(key.1).0.rewind();
        }
        self.schedule_lane(key);
    }
}
