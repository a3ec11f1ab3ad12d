//! Links: streams that stay open to the members with which this one exchanges messages.
//!
//! Two members have two lanes: `Quick` for calls and control messages, `Bulk` for everything that may be long, so that
//! a short call does not wait behind a long message. A lane has a queue, and a link as soon as something is queued.
//! Each side uses the first link of a lane that is established, whichever side dialled it.
//!
//! ```text
//!  dial ─► Dialing ─► Connected ─► Requested ─┐      ┌─► Finishing ─► Finished   idle, or the peer has finished
//!                                             ├► Open┼─► Retired                 stalled; see `progress`
//!  accept ────────────────────────────────────┘      └─► Aborted                 malformed, or the member is gone
//! ```
//!
//! Both sides close a link that is idle. Its last message has arrived long before, so none on the next link can
//! overtake it. No message is sent on a link after the peer's FIN, or to an earlier epoch of a member.

mod closing;
mod opening;
mod progress;
mod queue;
mod receive;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::mem;
use core::net::IpAddr;
use core::time::Duration;

use swim_codec::{LinkMessages, LinkOpen};
use swim_core::{Addr, Instant, MemberId, Node, StreamId, StreamInput, Transmit};

use self::opening::{Attempts, DialState};
use self::progress::{Handover, Inbound, Outbound, RECEIPTS_VERSION, Resume};
pub(crate) use self::queue::{Lane, QueueError};
use self::queue::{LaneKey, LaneState, Lanes, Queued};
use self::receive::{Arrived, Buffers, FrameReader, Reassembly};
use crate::config::TalkConfig;
use crate::header::{Payload, Received, VERSION};
use crate::message::Run;
use crate::stats::{TalkStats, count};

/// Maximum length of a message on [`Lane::Quick`], in bytes: one frame, so no call waits for longer than that takes.
const QUICK_MAX: usize = 60 * 1024;
/// Everything sent longer ago than this has arrived, unless the connection was cut: then the FIN does not arrive
/// either.
const DELIVERED_AFTER: Duration = Duration::from_secs(30);
/// Maximum time until a peer that no longer knows a link answers its FIN with a reset.
const RESET_TIME: Duration = Duration::from_secs(2);

/// All links, and the messages queued for them.
#[derive(Default)]
pub(crate) struct Links {
    links: BTreeMap<StreamId, Link>,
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
}

/// A failure that concerns messages.
#[derive(Debug)]
pub(crate) enum LinkEvent {
    /// The message was never sent, because the member could not be reached.
    Undelivered(MemberId, Payload),
    /// Messages sent to the member may not have arrived.
    MaybeLost(MemberId),
    /// A link to the member broke. Messages may be lost, and no response follows to requests that were sent.
    Broken(MemberId),
}

enum Command {
    Connect(StreamId, Addr),
    Finish(StreamId),
    Abort(StreamId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LinkDeadline {
    Established(StreamId),
    Idle(StreamId),
    /// Writes a frame after the peer's FIN, to test whether the peer still has the link.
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

struct Link {
    wire: swim_core::Link,
    lane: Lane,
    /// IP address of the member that dialled it; `None` if this one did.
    remote_host: Option<IpAddr>,
    phase: Phase,
    write: WriteState,
    announce: Announce,
    /// Time of the dial, and later of the end of the handshake.
    opened: Instant,
    /// Time by which receipts may be late, judged by the handshake and by earlier ones.
    patience: Duration,
    /// Time of the last frame in either direction, other than a receipt.
    used: Instant,
    /// Time of the last input, other than a receipt.
    received: Option<Instant>,
    /// Address that the peer advertised when the link was last checked.
    addr: Option<Addr>,
    /// The peer has sent FIN.
    peer_finished: bool,
    /// The peer may have dropped the link, so it carries no further messages.
    is_stale: bool,
    reassembly: Reassembly,
    /// Both sides confirm what they receive.
    has_receipts: bool,
    outbound: Outbound,
    inbound: Inbound,
    /// For the first frame: that there is no other link of this lane, or the link that this one continues.
    is_only: bool,
    resume: Option<Resume>,
    /// The link that this one continues, until the peer accepts this one.
    handover: Option<Box<Handover>>,
}

/// Progress of this side of the link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Dialing,
    /// The connection is established. The handshake is not: the peer's system may have accepted for a busy process.
    Connected,
    /// The handshake is complete. The first message waits until the peer has accepted the link.
    Requested,
    Open,
    /// FIN is due, and no further frame is written.
    Finishing,
    Finished,
    /// Another link continues this one. Its input is ignored.
    Retired {
        was_finished: bool,
    },
    /// The stream is aborted at the next poll, unless it ends before that.
    Aborted {
        was_finished: bool,
    },
}

impl Phase {
    fn is_opening(self) -> bool {
        matches!(self, Self::Dialing | Self::Connected | Self::Requested)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteState {
    Idle,
    /// The link is in [`Links::writable`](Links).
    Queued,
    /// The driver has not reported the last frame as written.
    Writing,
}

/// Whether the next frame contains a `LinkOpen`, which tells the peer that the stream is a link.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Announce {
    WithFirstMessage,
    /// In a separate frame if no message is queued.
    Now,
    Done,
    /// A second time, to test whether the peer still has the link.
    Again,
}

impl Link {
    fn new(wire: swim_core::Link, lane: Lane, remote_host: Option<IpAddr>, now: Instant) -> Self {
        Self {
            wire,
            lane,
            remote_host,
            phase: Phase::Dialing,
            write: WriteState::Idle,
            announce: Announce::WithFirstMessage,
            opened: now,
            patience: Duration::ZERO,
            used: now,
            received: None,
            addr: None,
            peer_finished: false,
            is_stale: false,
            reassembly: Reassembly::None,
            has_receipts: false,
            outbound: Outbound::default(),
            inbound: Inbound::default(),
            is_only: false,
            resume: None,
            handover: None,
        }
    }

    fn lane_key(&self) -> LaneKey {
        (self.wire.peer(), self.lane)
    }

    fn can_write(&self) -> bool {
        matches!(self.phase, Phase::Requested | Phase::Open)
    }

    /// Returns whether the link accepts messages. After a FIN it does not: the peer's process may have been killed, and
    /// no error would report the loss.
    fn can_carry(&self) -> bool {
        self.phase == Phase::Open && !self.peer_finished && !self.is_stale
    }

    fn is_aborted(&self) -> bool {
        matches!(self.phase, Phase::Aborted { .. })
    }

    /// Returns whether the link counts towards [`max_links`](TalkConfig::max_links).
    fn is_counted(&self) -> bool {
        self.phase.is_opening() || self.phase == Phase::Open
    }

    /// Returns whether this side closed the link because it was idle.
    fn was_idle(&self, now: Instant) -> bool {
        !self.is_stale
            && matches!(self.phase, Phase::Finishing | Phase::Finished)
            && now.since(self.used) >= DELIVERED_AFTER
    }

    /// Returns whether the peer never learned that this stream is a link. That happens if both members dial at once:
    /// messages take the first link, and the peer drops the second one, which carried none.
    fn is_unannounced(&self) -> bool {
        self.phase == Phase::Open
            && matches!(self.announce, Announce::WithFirstMessage | Announce::Now)
            && matches!(self.wire.stream(), StreamId::Dialed(_))
    }
}

/// Parts of the [`Context`](crate::context::Context) that links use.
pub(crate) struct LinkContext<'a> {
    pub(crate) node: &'a mut Node,
    pub(crate) config: &'a TalkConfig,
    pub(crate) stats: &'a mut TalkStats,
    pub(crate) now: Instant,
}

/// Returns the lane for a call or a response of this size, in bytes.
pub(crate) fn lane_for(size: usize) -> Lane {
    if size <= QUICK_MAX { Lane::Quick } else { Lane::Bulk }
}

/// Output.
impl Links {
    /// Queues a message, and dials the member if the lane has no link.
    pub(crate) fn push(
        &mut self,
        mut cx: LinkContext<'_>,
        to: MemberId,
        lane: Lane,
        payload: Payload,
    ) -> Result<(), QueueError> {
        let (key, now) = ((to, lane), cx.now);
        let queued = self.lanes.push(now, key, payload);
        let state = queued.inspect_err(|error| {
            if matches!(error, QueueError::Full) {
                count(&mut cx.stats.queues_full);
            }
        })?;
        count(&mut cx.stats.messages_sent);
        match (state.link, &state.dial) {
            (Some(stream), _) => self.schedule_write(stream),
            (None, DialState::InProgress(_) | DialState::Scheduled(_)) => {}
            (None, DialState::Idle | DialState::CoolingDown(..)) => {
                self.dial(&mut cx, key, Attempts::none(now));
            }
        }
        Ok(())
    }

    /// Queues encoded messages on a lane with a link and [room](Lanes::room_on_link) for them.
    pub(crate) fn push_run(&mut self, stats: &mut TalkStats, key: LaneKey, run: Run) {
        stats.messages_sent = stats.messages_sent.saturating_add(run.len() as u64);
        if let Some(stream) = self.lanes.push_run(key, run) {
            self.schedule_write(stream);
        }
    }

    pub(crate) fn has_output(&self) -> bool {
        !self.commands.is_empty() || !self.writable.is_empty()
    }

    /// Returns whether all messages have been written.
    pub(crate) fn is_idle(&self) -> bool {
        self.lanes.queued == 0 && !self.links.values().any(|link| link.write == WriteState::Writing)
    }

    pub(crate) fn next_transmit(&mut self, cx: &mut LinkContext<'_>, buf: &mut Vec<u8>) -> Option<Transmit> {
        while let Some(command) = self.commands.pop_front() {
            if let Some(transmit) = self.execute(command) {
                buf.clear();
                return Some(transmit);
            }
        }
        while let Some(stream) = self.writable.pop_front() {
            if self.write_frame(cx, stream, buf) {
                return Some(Transmit::Write { stream });
            }
        }
        None
    }

    /// Returns `None` if the stream has ended since the command was queued.
    fn execute(&mut self, command: Command) -> Option<Transmit> {
        match command {
            Command::Connect(stream, to) => Some(Transmit::Connect { stream, to }),
            Command::Finish(stream) => {
                let link = self.links.get_mut(&stream).filter(|link| link.phase == Phase::Finishing)?;
                link.phase = Phase::Finished;
                if link.peer_finished {
                    self.remove(stream);
                }
                Some(Transmit::Finish { stream })
            }
            Command::Abort(stream) => self.remove(stream).map(|_| Transmit::Abort { stream }),
        }
    }

    /// Writes as many messages as fit into one frame. Returns `false` if there was nothing to write.
    fn write_frame(&mut self, cx: &mut LinkContext<'_>, stream: StreamId, buf: &mut Vec<u8>) -> bool {
        let Some(link) = self.links.get_mut(&stream).filter(|link| link.write == WriteState::Queued) else {
            return false;
        };
        link.write = WriteState::Idle;
        let key = link.lane_key();
        let carries = |lane: &LaneState| lane.link == Some(stream) && !lane.is_empty();
        // The dialer sends no receipt before it has the whole first frame, so that stays short.
        let is_first = link.announce == Announce::Now && matches!(stream, StreamId::Accepted(_));
        let has_messages = !is_first && link.can_carry() && self.lanes.get(key).is_some_and(carries);
        let must_announce = matches!(link.announce, Announce::Now | Announce::Again);
        let is_probe = mem::take(&mut link.outbound.must_probe);
        if !link.can_write() || !(has_messages || must_announce || is_probe || link.inbound.is_due) {
            return false;
        }
        if link.has_receipts
            && (has_messages || is_probe)
            && let Some(at) = link.await_receipt(cx.now)
        {
            self.deadlines.insert((at, LinkDeadline::Stalled(stream)));
        }
        buf.clear();
        let Some(mut frame) = cx.node.link_frame(&mut link.wire, buf) else {
            self.break_link(cx, stream);
            return false;
        };
        if link.announce != Announce::Done {
            let mut open = LinkOpen::new(VERSION, link.lane as u8);
            open.is_only = mem::take(&mut link.is_only);
            let _fits = frame.push_link(open);
        }
        if let Some(Resume { link, received }) = link.resume.take() {
            let _fits = frame.push_resume(link, received);
        }
        if let Some(received) = link.inbound.take_receipt(is_probe) {
            let _fits = frame.push_receipt(received, is_probe);
        }
        if has_messages {
            self.lanes.fill(key, &mut frame, |written| {
                if link.has_receipts {
                    link.outbound.push(written);
                }
            });
        }
        frame.seal();
        if has_messages || must_announce {
            link.used = cx.now;
        }
        (link.announce, link.write) = (Announce::Done, WriteState::Writing);
        true
    }

    /// Lets a link write at the next poll. [`write_frame`](Self::write_frame) decides whether it has anything to write.
    fn schedule_write(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        if link.can_write() && link.write == WriteState::Idle {
            link.write = WriteState::Queued;
            self.writable.push_back(stream);
        }
    }
}

/// Queries.
impl Links {
    pub(crate) fn owns(&self, stream: StreamId) -> bool {
        self.links.contains_key(&stream)
    }

    pub(crate) fn has_link(&self, to: MemberId, lane: Lane) -> bool {
        self.lanes.get((to, lane)).is_some_and(|state| state.link.is_some())
    }

    /// Returns the last time at which bytes of a message have arrived from a member.
    pub(crate) fn last_received(&self, from: MemberId) -> Option<Instant> {
        self.links.values().filter(|link| link.wire.peer() == from).filter_map(|link| link.received).max()
    }

    /// Returns the messages of a lane that are queued, or written and not confirmed, except for those in bursts.
    pub(crate) fn pending(&self, key: LaneKey) -> impl Iterator<Item = &Payload> {
        let lane = self.lanes.get(key);
        let written = lane.and_then(|lane| self.links.get(&lane.link?)).map(|link| link.outbound.messages());
        written.into_iter().chain(lane.map(LaneState::messages)).flatten().filter_map(Queued::payload)
    }

    /// Returns a peer that matches, chosen by `random`.
    pub(crate) fn random_peer(&self, random: u64, matches: impl Fn(MemberId) -> bool) -> Option<MemberId> {
        let open = self.links.values().filter(|link| link.can_carry()).map(|link| link.wire.peer());
        let peers: Vec<MemberId> = open.filter(|&peer| matches(peer)).collect();
        peers.get(usize::try_from(random % peers.len().max(1) as u64).unwrap_or(0)).copied()
    }

    /// Returns the members with a link or a lane.
    pub(crate) fn members(&self) -> BTreeSet<MemberId> {
        let open = self.links.values().filter(|link| !link.is_aborted());
        open.map(|link| link.wire.peer()).chain(self.lanes.members()).collect()
    }
}

/// Input.
impl Links {
    pub(crate) fn handle_stream(
        &mut self,
        cx: &mut LinkContext<'_>,
        stream: StreamId,
        input: StreamInput<'_>,
    ) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        match input {
            StreamInput::Accepted { .. } => {}
            StreamInput::Connected => {
                if link.phase == Phase::Dialing {
                    (link.phase, link.used) = (Phase::Connected, cx.now);
                }
            }
            StreamInput::Data(_) if matches!(link.phase, Phase::Retired { .. } | Phase::Aborted { .. }) => {}
            StreamInput::Data(bytes) => self.read(cx, stream, None, bytes),
            StreamInput::Written => {
                link.write = WriteState::Idle;
                self.schedule_write(stream);
            }
            StreamInput::Finished => {
                link.peer_finished = true;
                match link.phase {
                    Phase::Dialing | Phase::Connected | Phase::Requested => self.break_link(cx, stream),
                    // `on_peer_finished` closes this side, as soon as it is known whether a response is due.
                    Phase::Open => {
                        let key = link.lane_key();
                        self.replace(cx, stream, key);
                    }
                    Phase::Finished
                    | Phase::Retired { was_finished: true }
                    | Phase::Aborted { was_finished: true } => drop(self.remove(stream)),
                    Phase::Finishing | Phase::Retired { .. } | Phase::Aborted { .. } => {}
                }
            }
            StreamInput::Failed => match self.remove(stream) {
                Some(link) if link.is_unannounced() => self.dial_if_needed(cx, link.lane_key()),
                Some(link) if !link.was_idle(cx.now) => self.on_broken(cx, link.lane_key(), link.phase),
                // A peer that no longer knows an idle link resets it as soon as the FIN arrives. A later failure means
                // that the FIN was held up, and perhaps messages before it.
                Some(link) if cx.now.since(link.used) > cx.config.link_idle + RESET_TIME => {
                    self.events.push_back(LinkEvent::MaybeLost(link.wire.peer()));
                }
                _ => {}
            },
        }
    }

    /// Reads frames. For an accepted link, `opening` is the body of the first one, which the node has already opened.
    fn read(
        &mut self,
        cx: &mut LinkContext<'_>,
        stream: StreamId,
        opening: Option<&[u8]>,
        mut bytes: &mut [u8],
    ) {
        let Self { links, received, buffers, incomplete, .. } = self;
        let Some(link) = links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        let LinkContext { node, config, stats, now } = cx;
        let (from, is_proven) = (link.wire.peer(), link.wire.is_proven());
        let (reassembly, len, arrived) = (&mut link.reassembly, bytes.len(), Arrived::default());
        let mut reader = FrameReader {
            from,
            is_proven,
            reassembly,
            buffers,
            received,
            incomplete,
            config,
            stats,
            arrived,
        };
        let mut is_accepted = false;
        let mut is_valid = opening.is_none_or(|opening| reader.read(LinkMessages::new(opening)));
        while is_valid {
            // The handshake may establish a pairwise key between two frames.
            reader.is_proven = link.wire.is_proven();
            is_valid = match node.read_link(&mut link.wire, &mut bytes) {
                Ok(Some(messages)) => {
                    // Any frame after the handshake shows that the peer has accepted the link.
                    is_accepted = link.phase == Phase::Requested;
                    reader.read(messages)
                }
                Ok(None) => break,
                Err(_) => false,
            };
        }
        let arrived = reader.arrived;
        if arrived.receipt.is_none() || arrived.messages > 0 || arrived.has_fragments {
            (link.used, link.received) = (*now, Some(*now));
        }
        if !is_valid {
            count(&mut cx.stats.links_malformed);
            return self.break_link(cx, stream);
        }
        if matches!(link.phase, Phase::Dialing | Phase::Connected) {
            match (link.wire.is_ready(), link.wire.is_confirmed_by_peer()) {
                (false, _) => {}
                (true, true) => self.request_link(cx, stream),
                // Members of earlier releases do not confirm a link.
                (true, false) => self.establish(cx, stream),
            }
            return;
        }
        link.has_receipts |= arrived.open.is_some_and(|open| open.version >= RECEIPTS_VERSION);
        let (key, has_receipts) = (link.lane_key(), link.has_receipts);
        if is_accepted {
            if let Some(handover) = link.handover.take() {
                self.end_handover(cx, key, *handover, arrived.resume);
            }
            self.establish(cx, stream);
        }
        if has_receipts {
            self.on_arrived(cx.now, stream, len, &arrived);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, _)| at)
    }

    /// `owes` returns whether a member waits for a response from this one. Its links then stay open.
    pub(crate) fn handle_timeout(&mut self, cx: &mut LinkContext<'_>, owes: impl Fn(MemberId) -> bool) {
        while let Some(&(at, deadline)) = self.deadlines.first().filter(|(at, _)| *at <= cx.now) {
            self.deadlines.remove(&(at, deadline));
            match deadline {
                LinkDeadline::Established(stream) => self.on_dial_timeout(cx, stream),
                LinkDeadline::Idle(stream) => self.on_idle_deadline(cx, stream, &owes),
                LinkDeadline::Test(stream) => self.write_test(stream),
                LinkDeadline::TestPassed(stream) => self.finish(cx.now, stream),
                LinkDeadline::Receipt(stream) => self.on_receipt_deadline(stream),
                LinkDeadline::Stalled(stream) => self.on_stall_deadline(cx, stream),
                LinkDeadline::Closed(stream) => self.on_close_deadline(cx.now, stream),
                LinkDeadline::Redial(key) => self.on_redial(cx, key),
            }
        }
    }
}
