//! The transport of messages between two processes. Between two that run, it loses none.
//!
//! | layer | owns | modules |
//! |---|---|---|
//! | lanes | queues, their limits, and backpressure | [`lanes`], [`queue`], [`flow`], [`budget`], [`flow_control`] |
//! | session | packet numbers, acks, and the packets to resend | [`session`], [`packet`], [`reassembly`], [`schemas`], [`peers`], [`first_flight`], [`farewell`] |
//! | links | dials, the handshake, stalls, turns and tunnels | [`link`], [`dial`], [`opening`], [`closing`], [`turns`], [`tunnels`] |
//!
//! Two members have two lanes: `Quick` for calls and control messages, `Bulk` for everything that may be long, so that a short call
//! does not wait behind a long message. A lane has a link as soon as something is queued. One link of a lane is its *carrier*, which
//! writes the packets. Any link of the lane may deliver those of the peer.
//!
//! # Rules
//!
//! These add to the rules of a [`session`]. Each branch that keeps a rule names it, and `model` checks them in all orders of steps.
//!
//! * **At most once, and in order.** No message arrives twice, and none overtakes an earlier one of its lane and topic.
//! * **Only a session's end loses.** Resets, stalls, new addresses, relays and a false verdict of death lose no queued message. At the
//!   end of a session, its sender gets [`LinkEvent::Ended`], and counts each message without an ack as lost.
//! * **Arrived means confirmed.** A message of the program is [in flight](in_flight) until its peer has confirmed it, or it is counted
//!   as lost. An ack is written only after the messages of its packets were passed on.
//! * **Death ends waits, not sessions.** A verdict is local, and can be refuted; see [`peers`].
//! * **Whoever has packets, dials.** A lane searches for a link while it has something to send or waits for a response, and its
//!   member is live.
//! * **Replaced only by a working link.** A stalled link is replaced only if it is still stalled when the handshake of the next one
//!   completes. So a member that is slow, paused, or cut off for a moment keeps its link.
//! * **Nothing at rest.** Both ends close an idle link. No stream, lane or timer is left, only the numbers of the session.

mod budget;
mod closing;
mod dial;
mod farewell;
mod first_flight;
mod flow;
mod flow_control;
mod in_flight;
mod lanes;
mod link;
mod opening;
mod packet;
mod peers;
mod queue;
mod reassembly;
mod receive;
mod schemas;
mod send;
mod session;
mod transport;
mod tunnels;
mod turns;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use swim_core::{Addr, Epoch, Instant, MemberId, Node, StreamId, StreamInput};

pub(crate) use self::budget::Budget;
pub(crate) use self::farewell::{GAPS_MAX, UNSENT};
use self::flow::Queued;
use self::flow_control::Pauses;
pub(crate) use self::flow_control::Room;
pub(crate) use self::in_flight::{Tally, Ticket};
pub(crate) use self::lanes::{Lane, Need};
use self::lanes::{LaneKey, Lanes};
use self::link::{Link, WriteState};
use self::peers::Peers;
use self::receive::Buffers;
use self::send::Command;
use self::transport::{Transport, Wire};
use self::tunnels::Tunnels;
use crate::config::TalkConfig;
use crate::deadline::earliest;
use crate::loss_cause::LossCause;
use crate::payload::{Payload, Received};
use crate::stats::TalkStats;

/// Maximum length of a message on [`Lane::Quick`], in bytes: one frame, so no call waits for longer than that takes.
const QUICK_MAX: usize = 60 * 1024;

/// All sessions, their links, and the messages queued for them.
pub(crate) struct Links<T: Transport = Node> {
    links: BTreeMap<StreamId, Link<T::Wire>>,
    pub(crate) lanes: Lanes,
    peers: Peers,
    tunnels: Tunnels,
    pauses: Pauses,
    /// Lanes that wait for their turn. Some may no longer need it.
    line: VecDeque<LaneKey>,
    /// The registers with this member's topics, each with its version. A packet begins with those that its lane has not sent.
    pub(crate) topics: Vec<(u64, Payload)>,
    /// Messages received on all links, and those from this member to itself.
    pub(crate) received: VecDeque<Received>,
    buffers: Buffers,
    /// Links that can write their next frame.
    writable: VecDeque<StreamId>,
    commands: VecDeque<Command>,
    deadlines: BTreeSet<(Instant, Deadline)>,
    pub(crate) events: VecDeque<LinkEvent>,
    /// Address of this member when the links were last checked.
    addr: Option<Addr>,
    /// Messages that may not have arrived, by their receiver, until a flush learns of them.
    pub(crate) lost: BTreeMap<(MemberId, LossCause), Tally>,
    /// Set while a flush waits.
    is_flushing: bool,
}

budgets!(Links {
    returns: [
        links,
        lanes,
        peers,
        tunnels,
        pauses,
        line,
        received,
        writable,
        commands,
        deadlines,
        events,
        lost,
        is_flushing
    ],
    stays: [topics, buffers, addr]
});

/// What the other parts must learn of a session.
pub(crate) enum LinkEvent {
    /// A handshake has stopped. If its member responds to a datagram, call [`Links::on_responsive`].
    Doubted(MemberId),
    /// A request, or a message for a forwarder, was removed from its queue, because another member may take it sooner.
    Unsent(MemberId, Payload),
    /// The last link of a lane has ended. Calls that wait need [another one](Links::connect), to learn whether the member runs.
    Detached(MemberId, Lane),
    /// The member has a later epoch, and no link. Open requests need one, to learn whether it is another process.
    Restarted(MemberId),
    /// This member cannot dial the other one, which may be able to dial it.
    Undialable(MemberId, Lane),
    /// No dial of a lane has succeeded for some seconds. Its messages stay queued.
    Unreachable(MemberId, Lane),
    /// The member is not live, and has no link. Its messages count as lost, but stay queued.
    Gone(MemberId),
    /// It is back, in the same session. These messages are in flight again.
    Returned(MemberId, Tally),
    /// The session with the process in this epoch has ended. No response follows to the requests that were sent.
    Ended(MemberId, Option<Epoch>),
    /// These messages and gaps for the process in this epoch have ended with its session.
    Dropped(MemberId, Epoch, Vec<Payload>),
    /// A topic is no longer paused.
    Resumed,
    /// Links have begun to take turns.
    Crowded,
}

/// Parts of the [`Context`](crate::context::Context) that links use.
pub(crate) struct LinkContext<'a, T = Node> {
    pub(crate) node: &'a mut T,
    pub(crate) config: &'a TalkConfig,
    pub(crate) stats: &'a mut TalkStats,
    pub(crate) now: Instant,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(Hash))]
enum Deadline {
    Link(StreamId, Timer),
    /// The next round of a lane's search.
    Round(LaneKey),
    /// A member that the node does not list has had the time to dial again.
    Unlisted(MemberId),
    /// The end of the session with a member that is gone.
    Forget(MemberId),
    /// The lanes in line look for room.
    Line,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(Hash))]
enum Timer {
    Opening,
    Idle,
    Ack,
    Stalled,
    /// A tunnel tries a direct dial.
    Shortcut,
    /// The peer has not responded to a FIN.
    Closing,
}

/// Returns the lane for a call or a response of this size, in bytes.
pub(crate) fn lane_for(size: usize) -> Lane {
    if size <= QUICK_MAX { Lane::Quick } else { Lane::Bulk }
}

/// Queries.
impl<T: Transport> Links<T> {
    pub(crate) fn owns(&self, stream: StreamId) -> bool {
        self.links.contains_key(&stream) || self.tunnels.owns(stream)
    }

    pub(crate) fn has_link(&self, to: MemberId, lane: Lane) -> bool {
        self.lanes.carrier((to, lane)).is_some()
    }

    /// Returns whether any link is open, or being opened or closed.
    pub(crate) fn has_any(&self) -> bool {
        !self.links.is_empty()
    }

    /// Returns the latest epoch of a member in which it has an open link.
    pub(crate) fn epoch_of(&self, member: MemberId) -> Option<Epoch> {
        self.carriers(member).map(|link| link.wire.epoch()).max()
    }

    /// Returns whether a member has a session in use, and is not gone.
    pub(crate) fn has_session(&self, member: MemberId) -> bool {
        self.peers.get(member).is_some_and(|peer| peer.gone.is_none())
    }

    /// Returns the messages of a lane that are queued, or written and not confirmed.
    pub(crate) fn pending(&self, key: LaneKey) -> impl Iterator<Item = &Payload> {
        self.messages(key).map(|queued| &queued.payload)
    }

    /// Returns whether such a message matches, on a lane to any member that is not gone.
    pub(crate) fn has_pending(&self, lane: Lane, matches: impl Fn(&Payload) -> bool) -> bool {
        self.lanes
            .iter()
            .any(|(key, _)| key.1 == lane && !self.peers.is_gone(key.0) && self.pending(key).any(&matches))
    }

    /// Returns the messages of a lane that have no ack, and then the queued ones.
    fn messages(&self, key: LaneKey) -> impl Iterator<Item = &Queued> {
        let written = self.peers.outbound(key).into_iter().flat_map(session::Outbound::messages);
        written.chain(self.lanes.get(key).into_iter().flat_map(|lane| lane.queue.messages()))
    }

    fn is_linked(&self, member: MemberId) -> bool {
        self.carriers(member).next().is_some()
    }

    fn carriers(&self, member: MemberId) -> impl Iterator<Item = &Link<T::Wire>> {
        Lane::ALL.into_iter().filter_map(move |lane| self.links.get(&self.lanes.carrier((member, lane))?))
    }

    /// Returns the links of a lane that are open, or being opened.
    fn links_of(&self, key: LaneKey) -> impl Iterator<Item = (StreamId, &Link<T::Wire>)> {
        let streams = self.lanes.get(key).into_iter().flat_map(|lane| &lane.links);
        streams.filter_map(|&stream| Some((stream, self.links.get(&stream)?)))
    }

    /// Returns the streams of those that match.
    fn streams_of(&self, key: LaneKey, matches: impl Fn(&Link<T::Wire>) -> bool) -> Vec<StreamId> {
        self.links_of(key).filter(|(_, link)| matches(link)).map(|(stream, _)| stream).collect()
    }

    /// Returns the streams of all links that match.
    fn streams_where(&self, matches: impl Fn(&Link<T::Wire>) -> bool) -> Vec<StreamId> {
        self.links.iter().filter(|(_, link)| matches(link)).map(|(&stream, _)| stream).collect()
    }
}

/// Input.
impl<T: Transport> Links<T> {
    pub(crate) fn handle_stream(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        input: StreamInput<'_>,
    ) {
        let Some(link) = self.links.get_mut(&stream) else {
            return self.tunnels.handle_stream(cx.now, stream, input);
        };
        match input {
            StreamInput::Connected => self.on_connected(cx, stream),
            StreamInput::Accepted { .. } => {}
            StreamInput::Data(bytes) => self.read(cx, stream, bytes),
            StreamInput::Written => {
                link.write = WriteState::Idle;
                self.schedule_write(stream);
            }
            StreamInput::Finished => self.on_peer_finished(cx, stream),
            StreamInput::Failed => self.on_failed(cx, stream),
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        earliest(self.deadlines.first().map(|&(at, _)| at), self.tunnels.next_deadline())
    }

    /// `is_awaited` returns whether a response is due to or from a member. Its links then stay open.
    pub(crate) fn handle_timeout(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        is_awaited: impl Fn(MemberId) -> bool,
    ) {
        self.tunnels.handle_timeout(cx.now, cx.config.link_idle);
        while let Some(&(at, deadline)) = self.deadlines.first()
            && at <= cx.now
        {
            self.deadlines.pop_first();
            match deadline {
                Deadline::Link(stream, Timer::Opening) => self.on_opening_deadline(cx, stream),
                Deadline::Link(stream, Timer::Idle) => self.on_idle_deadline(cx, stream, &is_awaited),
                Deadline::Link(stream, Timer::Ack) => self.on_ack_deadline(stream),
                Deadline::Link(stream, Timer::Stalled) => self.on_stall_deadline(cx, stream),
                Deadline::Link(stream, Timer::Shortcut) => self.on_shortcut_deadline(cx, stream),
                Deadline::Link(stream, Timer::Closing) => self.commands.push_back(Command::Abort(stream)),
                Deadline::Round(key) => self.run_round(cx, key),
                Deadline::Unlisted(member) => self.follow_state(cx, member, cx.node.listed(member)),
                Deadline::Forget(member) => self.forget(cx, member),
                Deadline::Line => self.on_line_deadline(cx),
            }
        }
    }

    fn set_timer(&mut self, at: Instant, stream: StreamId, timer: Timer) {
        self.deadlines.insert((at, Deadline::Link(stream, timer)));
    }
}

impl<T: Transport> Default for Links<T> {
    fn default() -> Self {
        Self {
            links: BTreeMap::new(),
            lanes: Lanes::default(),
            peers: Peers::default(),
            tunnels: Tunnels::default(),
            pauses: Pauses::default(),
            line: VecDeque::new(),
            topics: Vec::new(),
            received: VecDeque::new(),
            buffers: Buffers::default(),
            writable: VecDeque::new(),
            commands: VecDeque::new(),
            deadlines: BTreeSet::new(),
            events: VecDeque::new(),
            addr: None,
            lost: BTreeMap::new(),
            is_flushing: false,
        }
    }
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod properties;
