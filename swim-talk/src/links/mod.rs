//! Links: streams that stay open to the members with which this one exchanges messages.
//!
//! Two members have two lanes: `Quick` for calls and control messages, `Bulk` for everything that may be long, so that
//! a short call does not wait behind a long message. A lane has a queue, and a link as soon as something is queued.
//! The first link of a lane that is established, whichever end dialled it, is its *carrier*: it takes all messages.
//!
//! ```text
//!  Dialing ─► Connected ─► Requested ─┐        ┌───────────── idle ─────────────┐
//!                                     ├─► Open ┼─ peer's FIN ─► PeerFinished ───┼─► Finishing ─► Finished ─► Closed
//!  Accepting ─────────────────────────┘    │   └─ moved, or declared dead ─► Stale
//!                                          └─ stalled, and another link works ─► Retired ─► Aborted ─► Closed
//!
//!  any state ─ malformed, timed out, or the member is gone ─► Aborted        any state ─ the stream fails ─► Closed
//! ```
//!
//! [`LinkState::next`] decides each of these transitions, [`DialState::next`](dial::DialState::next) the dials of a
//! lane, and `replacement` whether a link is stalled. They are pure, and return a verdict that [`Links`] carries out.
//!
//! # Rules
//!
//! Each branch that keeps a rule names it: search for `"at most once"`. `model` checks them in all orders of steps.
//!
//! * **Accepted first.** A dialler writes no message before the peer has accepted the link, so a refusal loses none.
//!   A peer that [cannot](crate::earlier) confirm a link gets messages at once.
//! * **At most once.** No message arrives twice, also if its link is replaced. Calls rely on that.
//! * **In order.** A message overtakes an earlier one of its lane and topic only if the sender gets a [`LinkEvent`].
//! * **No silent loss.** A message arrives, or is returned, or its sender gets a [`LinkEvent`] after it was written.
//!   Without receipts there is one exception: a link that this end closes while its connection hangs.
//! * **Arrived means confirmed.** A message of the program is [in flight](in_flight) until its peer has confirmed it,
//!   or it is counted as lost.
//! * **Nothing after FIN.** No message is written after the peer's FIN: its process may have been killed.
//! * **No earlier epoch.** When a later epoch of a member becomes known, its established links take no further
//!   message, and queued replies to its calls are dropped. The stream of a member that has restarted can seem open
//!   for minutes.
//! * **A stall loses nothing.** If a connection stops without an error and a new one works, all messages arrive, and
//!   no call fails. Both members need receipts for that, and neither may close the link as idle meanwhile.
//! * **Replaced only by a working link.** A link is retired only if it is still stalled when the handshake of the next
//!   one completes. So a member that is slow, paused, or cut off for a moment keeps its link.
//! * **A request belongs to its link.** A break ends the incoming requests that depend on the broken link, and no others: the
//!   peer may have noticed it earlier, and have sent new requests since. A link that is resumed keeps its requests.
//! * **Nothing at rest.** Both ends close an idle link. No stream, lane or timer is left.

mod budget;
mod closing;
mod dial;
mod flow;
mod in_flight;
mod lanes;
mod opening;
mod queue;
mod reassembly;
mod receipts;
mod receive;
mod replacement;
mod send;
mod state;
mod transport;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::mem;
use core::net::IpAddr;
use core::time::Duration;

use swim_codec::LinkMessages;
use swim_core::{Addr, Instant, MemberId, Node, StreamId, StreamInput};

pub(crate) use self::budget::Budget;
pub(crate) use self::closing::Survivors;
use self::dial::DialInput;
use self::flow::{Framing, Queued};
use self::in_flight::Unreceipted;
pub(crate) use self::in_flight::{Tally, Ticket};
pub(crate) use self::lanes::{Lane, QueueError};
use self::lanes::{LaneKey, Lanes};
use self::reassembly::Incomplete;
use self::receipts::Receipts;
use self::receive::{Arrived, Buffers, FrameReader};
use self::send::{Announce, Command, Urgent, WriteState};
use self::state::{Input, LinkState, Verdict};
use self::transport::{Transport, Wire};
use crate::config::TalkConfig;
use crate::earlier::{Ability, Sign, can};
use crate::header::{LinkId, Payload, Received};
use crate::stats::{TalkStats, count};

/// Maximum length of a message on [`Lane::Quick`], in bytes: one frame, so no call waits for longer than that takes.
const QUICK_MAX: usize = 60 * 1024;

/// All links, and the messages queued for them.
pub(crate) struct Links<T: Transport = Node> {
    links: BTreeMap<StreamId, Link<T::Wire>>,
    pub(crate) lanes: Lanes,
    /// Messages received on all links, and those from this member to itself.
    pub(crate) received: VecDeque<Received>,
    buffers: Buffers,
    /// Number of bytes of messages that are partly received.
    incomplete: usize,
    /// Links that can write their next frame.
    writable: VecDeque<StreamId>,
    commands: VecDeque<Command>,
    deadlines: BTreeSet<(Instant, LinkDeadline)>,
    pub(crate) events: VecDeque<LinkEvent>,
    /// Address of this member when the links were last checked.
    addr: Option<Addr>,
    /// Messages that may not have arrived, by their receiver, until a flush learns of them.
    pub(crate) lost: BTreeMap<MemberId, Tally>,
    /// Set while a flush waits.
    is_flushing: bool,
}

budgets!(Links {
    returns: [links, lanes, received, incomplete, writable, commands, deadlines, events, lost, is_flushing],
    stays: [buffers, addr]
});

/// A failure that concerns messages.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    /// The message was never sent, because the member could not be reached.
    Undelivered(MemberId, Payload),
    /// Messages sent to the member may not have arrived.
    MaybeLost(MemberId),
    /// All dials of a lane have failed. Follows an [`Undelivered`](Self::Undelivered) for each of its messages.
    Unreachable(MemberId, Lane),
    /// A link to the member broke. Messages may be lost, and no response follows to requests that were sent.
    Broken {
        member: MemberId,
        /// The epoch at the other end, if the event is about one link.
        epoch: Option<swim_core::Epoch>,
        /// Whether parts of responses may be lost with it.
        carried_parts: bool,
    },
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
enum LinkDeadline {
    Established(StreamId),
    Idle(StreamId),
    /// Writes a frame to test whether the peer still has the link.
    Test(StreamId),
    TestPassed(StreamId),
    Receipt(StreamId),
    Stalled(StreamId),
    /// The peer has not responded to a FIN.
    Closed(StreamId),
    Redial(LaneKey),
}

impl LinkDeadline {
    fn stream(self) -> Option<StreamId> {
        match self {
            Self::Established(stream)
            | Self::Idle(stream)
            | Self::Test(stream)
            | Self::Receipt(stream)
            | Self::Stalled(stream)
            | Self::Closed(stream)
            | Self::TestPassed(stream) => Some(stream),
            Self::Redial(_) => None,
        }
    }
}

/// One end of a link.
#[cfg_attr(test, derive(Clone, Hash))]
struct Link<W> {
    wire: W,
    /// Id of the link that this one has resumed.
    resumed: Option<LinkId>,
    lane: Lane,
    state: LinkState,
    /// IP address of the member that dialled it; `None` if this one did.
    remote_host: Option<IpAddr>,
    /// Address that the peer advertised when the link was last checked.
    addr: Option<Addr>,
    times: Times,
    write: WriteState,
    announce: Announce,
    urgent: Urgent,
    /// `None` unless the peer has announced a version with receipts.
    receipts: Option<Receipts>,
    unreceipted: Unreceipted,
    framing: Framing,
    /// Whether the peer has [`Ability::CancelAfterBreak`].
    peer_cancels: bool,
    /// Whether the peer has [`Ability::PartsBudget`].
    peer_has_parts_budget: bool,
    /// Whether the process at the other end leaves or has left. After its restart, the member table no longer shows that.
    peer_leaves: bool,
    incomplete: Incomplete,
}

#[cfg_attr(test, derive(Clone, Hash))]
struct Times {
    /// Time of the dial, and later of the end of the handshake.
    opened: Instant,
    /// Time of the last frame in either direction, other than a receipt.
    used: Instant,
    /// Time of the last input, other than a receipt.
    received: Option<Instant>,
    /// Time by which receipts may be late, judged by the handshake and by earlier ones.
    grace: Duration,
}

impl<W: Wire> Link<W> {
    fn new(wire: W, lane: Lane, state: LinkState, remote_host: Option<IpAddr>, now: Instant) -> Self {
        Self {
            wire,
            resumed: None,
            lane,
            state,
            remote_host,
            addr: None,
            times: Times { opened: now, used: now, received: None, grace: Duration::ZERO },
            write: WriteState::Idle,
            announce: Announce::WithFirstMessage,
            urgent: Urgent::Nothing,
            receipts: None,
            unreceipted: Unreceipted::default(),
            framing: Framing::Fragments,
            peer_cancels: false,
            peer_has_parts_budget: false,
            peer_leaves: false,
            incomplete: Incomplete::default(),
        }
    }

    fn id(&self) -> LinkId {
        self.resumed.unwrap_or(LinkId(self.wire.id()))
    }

    fn lane_key(&self) -> LaneKey {
        (self.wire.peer(), self.lane)
    }

    /// Returns the time since the last frame other than a receipt.
    fn unused(&self, now: Instant) -> Duration {
        now.since(self.times.used)
    }

    /// Returns whether the link has written something that the peer has not confirmed.
    fn awaits_receipt(&self) -> bool {
        self.receipts.as_ref().is_some_and(|receipts| receipts.outbound.is_waiting())
    }
}

/// Returns the lane for a call or a response of this size, in bytes.
pub(crate) fn lane_for(size: usize) -> Lane {
    if size <= QUICK_MAX { Lane::Quick } else { Lane::Bulk }
}

/// Transitions.
impl<T: Transport> Links<T> {
    /// Passes an input to the state machine of a link, and carries out its verdict.
    fn step(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, input: Input) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        let (state, verdict) = mem::replace(&mut link.state, LinkState::Closed).next(input);
        link.state = state;
        let (key, epoch, peer_leaves) = (link.lane_key(), link.wire.epoch(), link.peer_leaves);
        match verdict {
            Verdict::Wait => {}
            Verdict::AwaitHandshake => link.times.used = cx.now,
            Verdict::Request { replaces } => self.request_link(cx, stream, key, replaces),
            Verdict::Redundant => {
                self.step_dial(cx, key, DialInput::Completed);
                self.commands.push_back(Command::Abort(stream));
                self.detach(stream, key);
            }
            Verdict::Establish => self.establish(cx, stream),
            Verdict::Resume { handover, theirs } => {
                self.end_handover(cx, stream, key, *handover, theirs);
                self.establish(cx, stream);
            }
            Verdict::ReplaceStale => {
                self.start_test(cx.now, stream);
                self.move_lane(cx, stream, key);
                // Rules "no silent loss" and "in order": what it has sent may be lost, and the next messages overtake it.
                self.events.push_back(LinkEvent::MaybeLost(key.0));
            }
            Verdict::TestAndClose => {
                self.move_lane(cx, stream, key);
                self.start_test(cx.now, stream);
            }
            Verdict::CloseNow => {
                self.move_lane(cx, stream, key);
                self.step(cx, stream, Input::Close);
            }
            Verdict::Finish => self.finish(cx.now, stream, key),
            Verdict::Abort(ending) => {
                self.commands.push_back(Command::Abort(stream));
                self.detach(stream, key);
                self.on_ended(cx, key, epoch, peer_leaves, ending);
            }
            Verdict::Remove(ending) => {
                self.remove(cx, stream);
                self.on_ended(cx, key, epoch, peer_leaves, ending);
            }
        }
    }

    /// Returns the streams of the links that match.
    fn streams_where(&self, matches: impl Fn(&Link<T::Wire>) -> bool) -> Vec<StreamId> {
        self.links.iter().filter(|(_, link)| matches(link)).map(|(&stream, _)| stream).collect()
    }
}

/// Queries.
impl<T: Transport> Links<T> {
    pub(crate) fn owns(&self, stream: StreamId) -> bool {
        self.links.contains_key(&stream)
    }

    pub(crate) fn has_link(&self, to: MemberId, lane: Lane) -> bool {
        self.lanes.carrier((to, lane)).is_some()
    }

    /// Returns whether a link shows that a member has [`Ability::PartsBudget`].
    pub(crate) fn has_parts_budget(&self, member: MemberId) -> bool {
        // Parts arrive on the first one.
        let mut carriers =
            [Lane::Bulk, Lane::Quick].into_iter().filter_map(|lane| self.lanes.carrier((member, lane)));
        carriers.any(|stream| self.links.get(&stream).is_some_and(|link| link.peer_has_parts_budget))
    }

    /// Returns whether any link is open, or being opened or closed.
    pub(crate) fn has_any(&self) -> bool {
        !self.links.is_empty()
    }

    /// Returns the last time at which bytes of a message have arrived on a lane that matches.
    pub(crate) fn last_received(&self, matches: impl Fn(LaneKey) -> bool) -> Option<Instant> {
        let links = self.links.values().filter(|link| matches(link.lane_key()));
        links.filter_map(|link| link.times.received).max()
    }

    /// Returns the messages of a lane that are queued, or written and not confirmed, except for those in bursts.
    pub(crate) fn pending(&self, key: LaneKey) -> impl Iterator<Item = &Payload> {
        let carrier = self.lanes.carrier(key).and_then(|stream| self.links.get(&stream));
        let written = carrier.and_then(|link| link.receipts.as_ref()).map(|it| it.outbound.messages());
        let queued = self.lanes.get(key).into_iter().flat_map(|lane| lane.queue.messages());
        written.into_iter().flatten().chain(queued).filter_map(Queued::payload)
    }

    /// Returns a peer that matches, chosen by `random`.
    pub(crate) fn random_peer(&self, random: u64, matches: impl Fn(MemberId) -> bool) -> Option<MemberId> {
        let open = self.links.values().filter(|link| link.state.can_carry()).map(|link| link.wire.peer());
        let peers: Vec<MemberId> = open.filter(|&peer| matches(peer)).collect();
        peers.get(usize::try_from(random % peers.len().max(1) as u64).unwrap_or(0)).copied()
    }

    /// Returns the members with a link or a lane.
    pub(crate) fn members(&self) -> BTreeSet<MemberId> {
        let open = self.links.values().filter(|link| !link.state.is_aborted());
        open.map(|link| link.wire.peer()).chain(self.lanes.members()).collect()
    }
}

/// Input.
impl<T: Transport> Links<T> {
    /// Handles the input of a link's stream. `is_awaited` returns whether a response is due to or from a member.
    pub(crate) fn handle_stream(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        input: StreamInput<'_>,
        is_awaited: impl FnOnce(MemberId) -> bool,
    ) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        match input {
            StreamInput::Accepted { .. } => {}
            StreamInput::Connected => self.step(cx, stream, Input::Connected),
            StreamInput::Data(bytes) if link.state.can_read() => self.read(cx, stream, None, bytes),
            StreamInput::Data(_) => {}
            StreamInput::Written => {
                link.write = WriteState::Idle;
                self.schedule_write(stream);
            }
            StreamInput::Finished => {
                let input = Input::PeerFin {
                    is_awaited: is_awaited(link.wire.peer()),
                    awaits_receipt: link.awaits_receipt(),
                    unused: link.unused(cx.now),
                };
                self.step(cx, stream, input);
            }
            StreamInput::Failed => {
                let is_announced = matches!(stream, StreamId::Accepted(_)) || link.announce.was_written();
                let unused = link.unused(cx.now);
                self.step(cx, stream, Input::Failed { is_announced, unused, link_idle: cx.config.link_idle });
            }
        }
    }

    /// Reads frames. For an accepted link, `opening` is the body of the first one, which the node has already opened.
    fn read(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        opening: Option<&[u8]>,
        mut bytes: &mut [u8],
    ) {
        let Self { links, received, buffers, incomplete, .. } = self;
        let Some(link) = links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        let len = bytes.len();
        let first_received = received.len();
        let mut reader = FrameReader {
            link: link.id(),
            from: link.wire.peer(),
            epoch: link.wire.epoch(),
            is_proven: link.wire.is_proven(),
            now: cx.now,
            incomplete: &mut link.incomplete,
            buffers,
            received,
            in_memory: incomplete,
            config: cx.config,
            stats: cx.stats,
            arrived: Arrived::default(),
        };
        let mut is_valid = match opening {
            Some(opening) => reader.read(LinkMessages::new(opening)),
            None => true,
        };
        while is_valid {
            // The handshake may establish a pairwise key between two frames.
            reader.is_proven = link.wire.is_proven();
            is_valid = match cx.node.read_link(&mut link.wire, &mut bytes) {
                Ok(Some(messages)) => reader.read(messages),
                Ok(None) => break,
                Err(_) => false,
            };
        }
        let arrived = reader.arrived;
        // Rule "nothing at rest": receipts alone do not keep a link open.
        if arrived.receipt.is_none() || arrived.has_data() {
            link.times.used = cx.now;
            link.times.received = Some(cx.now);
        }
        if !is_valid {
            count(&mut cx.stats.links_malformed);
            return self.step(cx, stream, Input::Break);
        }
        if matches!(link.state, LinkState::Dialing | LinkState::Connected) {
            if link.wire.is_ready() {
                let sign = Sign::Challenge { announces_link: link.wire.is_confirmed_by_peer() };
                let confirms = can(sign, Ability::ConfirmLinks);
                let key = link.lane_key();
                self.step(cx, stream, Input::Challenge { confirms, carrier: self.carrier(cx, key) });
            }
            return;
        }
        if let Some(open) = arrived.open
            && can(Sign::LinkVersion(open.version), Ability::Receipts)
        {
            link.receipts.get_or_insert_default();
            link.peer_cancels = can(Sign::LinkVersion(open.version), Ability::CancelAfterBreak);
            link.peer_has_parts_budget = can(Sign::LinkVersion(open.version), Ability::PartsBudget);
            if can(Sign::LinkVersion(open.version), Ability::Chunks) {
                link.framing = Framing::Chunks;
            }
        }
        let has_receipts = link.receipts.is_some();
        // Any frame after the handshake shows that the peer has accepted the link.
        if matches!(link.state, LinkState::Requested { .. }) && arrived.frames > 0 {
            self.step(cx, stream, Input::Confirmed(arrived.resume));
            // Only now is it known whether the link has resumed another one.
            if let Some(link) = self.links.get(&stream) {
                for received in self.received.range_mut(first_received..) {
                    received.link = link.id();
                }
            }
        }
        if has_receipts {
            self.record_input(cx.now, stream, len, &arrived);
        }
        for id in arrived.grants {
            self.on_grant(stream, id);
        }
        if arrived.changes_grants {
            self.grant_waiting(cx);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, _)| at)
    }

    /// `owes` returns whether a member waits for a response from this one. Its links then stay open.
    pub(crate) fn handle_timeout(&mut self, cx: &mut LinkContext<'_, T>, owes: impl Fn(MemberId) -> bool) {
        while let Some(&(at, deadline)) = self.deadlines.first()
            && at <= cx.now
        {
            self.deadlines.remove(&(at, deadline));
            match deadline {
                LinkDeadline::Established(stream) => self.on_dial_deadline(cx, stream),
                LinkDeadline::Idle(stream) => self.on_idle_deadline(cx, stream, &owes),
                LinkDeadline::Test(stream) => self.write_test(stream),
                LinkDeadline::TestPassed(stream) => self.step(cx, stream, Input::Close),
                LinkDeadline::Receipt(stream) => self.on_receipt_deadline(stream),
                LinkDeadline::Stalled(stream) => self.on_stall_deadline(cx, stream),
                LinkDeadline::Closed(stream) => self.on_close_deadline(cx, stream),
                LinkDeadline::Redial(key) => self.step_dial(cx, key, DialInput::RedialDue),
            }
        }
    }
}

impl<T: Transport> Default for Links<T> {
    fn default() -> Self {
        Self {
            links: BTreeMap::new(),
            lanes: Lanes::default(),
            received: VecDeque::new(),
            buffers: Buffers::default(),
            incomplete: 0,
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
