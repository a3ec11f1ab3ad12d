//! Watches: idle streams to the next members, which the kernel closes when a process ends.
//!
//! ```text
//!  dialer                                    acceptor
//!  │ ◄─────────────────────── challenge a, watch │  an offer; a member that makes none is not watched
//!  │ echo a, challenge d, watch, keepalive ────► │  now each side watches the other
//!  │ ◄──────────────────────────────── keepalive │  at the interval that the dialer has requested
//!  │ ◄────────────────────────────────────── FIN │  from the kernel: the process may have ended (see `exit`)
//!  │ ◄─────────────────────────── unwatch, reset │  or from the node: it closes the watch on purpose
//! ```
//!
//! A node never finishes a watch, so a FIN comes from its kernel. A reset means nothing, and the watch is opened again:
//! firewalls and NATs send resets, and then refuse connections just like a host without the process. `Unwatch` precedes
//! the node's own reset, because Unix sockets and some proxies deliver a reset as a FIN.
//!
//! Each node dials its successors in the ring (see `order`), so each has two watchers without any coordination.
//!
//! Firewalls and NATs forget an idle connection, and then drop its FIN. Keepalives prevent that, and the dialer renews a watch
//! on which they stay away. They are frames, not an option of TCP, so they work on any transport.
//!
//! A proxy that restarts closes the streams that it has accepted, and then looks like a process that has ended. So a node
//! accepts watches only once it knows that no proxy is in front of it: a probe has arrived from its sender's own port.
//! A proxy forwards each client from a port that its system has chosen. The IP address proves nothing, because a host with
//! several of them sends from the one of the outgoing interface.

use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::limits::STREAM_FRAME_MAX;
use swim_codec::{Addr, Epoch, Incarnation, MemberId, StreamDecoder, WatchMessage};

use crate::context::{Context, Lifecycle};
use crate::detector::order::Successor;
use crate::detector::probe::BLOCKED_PROBES;
use crate::machine::{Instant, StreamId, StreamInput};
use crate::transport::Outgoing;
use crate::transport::exchange::Purpose;

/// Maximum number of inbound watches. Two members of the node's zone and two others dial it, and a few more while their
/// tables differ. Together with other inbound streams, they fit the 56 connections that a driver accepts.
const INBOUND_MAX: usize = 6;
/// Maximum number of probe intervals between two attempts to watch a member.
const BACKOFF_MAX: u8 = 16;

/// Probe intervals between two keepalives. With their acknowledgements, they add 4 packets to the 90 of an idle node.
const KEEPALIVE_INTERVALS: u32 = 45;
/// Maximum time between two keepalives. The load balancers and NATs of Azure forget a connection after four minutes, and a
/// keepalive waits for the next probe interval.
const KEEPALIVE_MAX: Duration = Duration::from_secs(120);
/// Probe intervals without a keepalive after which a watch is renewed.
const SILENT_INTERVALS: u32 = 60;
/// Number of times that this is doubled for a member that sends none. The renewals then cost about as
/// many packets as keepalives.
const DOUBLINGS_MAX: u8 = 2;
/// Number of forwarded probes, without a direct one, after which a node stops offering watches.
const FORWARDED_MAX: u8 = 8;

#[derive(Default)]
pub(crate) struct Watches {
    /// Set once the driver has announced that it reports refusals, and tolerates streams that stay open.
    pub(crate) is_enabled: bool,
    /// Set once any member has accepted a connection. Until then, a firewall may refuse all of them.
    pub(crate) has_connected: bool,
    path: Path,
    targets: Vec<Target>,
    /// This node's incarnation when its outbound watches were opened.
    incarnation: Incarnation,
    /// The oldest first.
    open: Vec<Watch>,
}

/// How members reach this node at its address.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Path {
    /// Perhaps through a proxy: this many probes have arrived, all from another port than their sender's.
    Doubtful {
        forwarded: u8,
    },
    Direct,
}

impl Default for Path {
    fn default() -> Self {
        Self::Doubtful { forwarded: 0 }
    }
}

/// A member that this node dials.
#[derive(Clone, Copy)]
struct Target {
    /// A new incarnation follows a change of the address or a suspicion, after which the watch may be broken unnoticed.
    successor: Successor,
    dial: Dial,
    /// Number of probe intervals to wait after the next watch has ended.
    backoff: u8,
    /// Time of the last dial or keepalive.
    heard: Instant,
    /// Number of renewals since the last keepalive.
    renewals: u8,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Dial {
    Waiting {
        intervals: u8,
    },
    /// The stream is in its handshake, or open.
    Started(StreamId),
    /// The member offers no watch.
    Declined,
}

struct Watch {
    stream: StreamId,
    member: MemberId,
    epoch: Epoch,
    state: WatchState,
    /// Interval of the keepalives that the dialer has requested from this node.
    keepalive_ms: Option<u32>,
    /// Time of this node's last write.
    written: Instant,
    decoder: StreamDecoder,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WatchState {
    /// The driver has not yet reported that this node's challenge or keepalive was written.
    Writing,
    Idle,
    /// This node writes `Unwatch`, and then resets the stream.
    Closing,
}

impl Watches {
    /// Returns the messages with which this node offers a watch. A member that gets no offer dials again only after minutes.
    #[inline]
    pub(crate) fn offer(&self, cx: &Context) -> &'static [WatchMessage] {
        match self.path {
            _ if !self.is_wanted(cx) => &[],
            Path::Direct => &[WatchMessage::Watch],
            Path::Doubtful { forwarded: FORWARDED_MAX } => &[],
            // Not yet, so the dialer tries again soon.
            Path::Doubtful { .. } => &[WatchMessage::Watch, WatchMessage::Unwatch],
        }
    }

    #[inline]
    fn is_wanted(&self, cx: &Context) -> bool {
        self.is_enabled && cx.config.watched_members > 0 && cx.lifecycle == Lifecycle::Running
    }

    /// Handles a ping that a member has sent to this node's advertised address.
    #[inline]
    pub(crate) fn on_probed(&mut self, cx: &Context, sender: MemberId, from: &Addr) {
        let Path::Doubtful { forwarded } = &mut self.path else { return };
        let row = cx.table.find_id(sender).and_then(|index| cx.table.get(index));
        let is_direct = match (row.map(|row| row.addr()), from) {
            (Some(Addr::Ip(advertised)), Addr::Ip(from)) => advertised.port() == from.port(),
            (advertised, from) => advertised.as_ref() == Some(from),
        };
        if is_direct {
            self.path = Path::Direct;
        } else {
            *forwarded = (*forwarded + 1).min(FORWARDED_MAX);
        }
    }

    /// Handles a new address of this node, which may be that of a proxy.
    pub(crate) fn on_address_changed(&mut self, cx: &mut Context) {
        self.path = Path::default();
        self.open.retain_mut(|watch| matches!(watch.stream, StreamId::Dialed(_)) || watch.close(cx));
    }

    /// Returns whether this node keeps watches open, and follows hints.
    ///
    /// It does not while its datagrams are blocked, because it and its peers are then always silent to each other. One
    /// member with blocked datagrams explains `BLOCKED_PROBES` probes in a row, and no more.
    #[inline]
    pub(crate) fn is_active(&self, cx: &Context) -> bool {
        self.is_wanted(cx) && cx.stream_only_probes <= BLOCKED_PROBES
    }

    /// Returns the open watches with their peers.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (StreamId, MemberId)> {
        self.open.iter().map(|watch| (watch.stream, watch.member))
    }

    pub(crate) fn peer(&self, stream: StreamId) -> Option<MemberId> {
        self.iter().find(|&(open, _)| open == stream).map(|(_, member)| member)
    }

    /// Closes obsolete watches, dials missing ones, and sends keepalives. Once per probe interval is soon enough, and limits
    /// the streams of a cluster whose members change all the time.
    pub(crate) fn on_probe_interval(&mut self, cx: &mut Context, successors: &[Successor]) {
        if !self.is_active(cx) {
            return self.close_all(cx);
        }
        self.choose_targets(cx, &successors[..successors.len().min(cx.config.watched_members.into())]);
        self.targets.iter_mut().for_each(|target| target.renew_if_silent(cx));
        // A member that considered this node dead has closed its watch, and a partition may have dropped the reset.
        let incarnation = cx.table.local().incarnation;
        let has_refuted = core::mem::replace(&mut self.incarnation, incarnation) != incarnation;
        let targets = &self.targets;
        self.open.retain_mut(|watch| {
            let is_obsolete = match watch.stream {
                _ if watch.state == WatchState::Closing => true,
                StreamId::Dialed(_) => {
                    has_refuted || targets.iter().all(|target| target.dial != Dial::Started(watch.stream))
                }
                StreamId::Accepted(_) => {
                    let row = cx.table.find_id(watch.member).and_then(|index| cx.table.get(index));
                    row.is_some_and(|row| (row.epoch, !row.is_live()) > (watch.epoch, false))
                }
            };
            !is_obsolete || watch.close(cx)
        });
        self.open.iter_mut().for_each(|watch| watch.keep_alive(cx));
        for target in &mut self.targets {
            match target.dial {
                Dial::Waiting { intervals: 0 } => target.dial(cx),
                Dial::Waiting { intervals } => target.dial = Dial::Waiting { intervals: intervals - 1 },
                Dial::Started(stream) => {
                    let is_open = self.open.iter().any(|watch| watch.stream == stream);
                    if !is_open && cx.exchanges.find(stream).is_none() {
                        target.back_off();
                    }
                }
                Dial::Declined => {}
            }
        }
    }

    fn choose_targets(&mut self, cx: &Context, successors: &[Successor]) {
        if self.targets.iter().map(|target| &target.successor).eq(successors) {
            return;
        }
        let target = |&successor| {
            let known = self.targets.iter().find(|target| target.successor == successor);
            let dial = Dial::Waiting { intervals: 0 };
            known.copied().unwrap_or(Target { successor, dial, backoff: 0, heard: cx.now, renewals: 0 })
        };
        self.targets = successors.iter().map(target).collect();
    }

    /// Handles the challenge on an outbound stream without an offer.
    pub(crate) fn on_declined(&mut self, stream: StreamId) {
        for target in self.targets.iter_mut().filter(|target| target.dial == Dial::Started(stream)) {
            target.dial = Dial::Declined;
        }
    }

    /// Handles the challenge on an outbound stream whose offer is for later.
    pub(crate) fn on_postponed(&mut self, stream: StreamId) {
        self.targets
            .iter_mut()
            .filter(|target| target.dial == Dial::Started(stream))
            .for_each(Target::back_off);
    }

    /// Takes over a stream whose handshake is complete.
    pub(crate) fn add(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        (member, epoch): (MemberId, Epoch),
        state: WatchState,
        keepalive_ms: Option<u32>,
    ) {
        let is_inbound = |watch: &Watch| {
            matches!(watch.stream, StreamId::Accepted(_)) && watch.state != WatchState::Closing
        };
        let decoder = StreamDecoder::new(STREAM_FRAME_MAX);
        let mut watch = Watch { stream, member, epoch, state, keepalive_ms, written: cx.now, decoder };
        if is_inbound(&watch) {
            // The new watch wins, because the peer of an old one may have closed it during a partition.
            let is_full = self.open.iter().filter(|open| is_inbound(open)).count() >= INBOUND_MAX;
            let previous = self.open.iter().position(|open| is_inbound(open) && open.member == member);
            let replaced = previous.or_else(|| self.open.iter().position(is_inbound).filter(|_| is_full));
            if let Some(place) = replaced
                && !self.open[place].close(cx)
            {
                self.open.remove(place);
            }
            // The dialer tries again soon.
            if self.path != Path::Direct && !watch.close(cx) {
                return;
            }
        }
        self.open.push(watch);
        if !self.is_active(cx) {
            self.close_all(cx);
        }
    }

    /// Takes the decoder of a watch, for the frames of its peer.
    pub(crate) fn take_decoder(&mut self, stream: StreamId) -> Option<StreamDecoder> {
        let watch = self.open.iter_mut().find(|watch| watch.stream == stream)?;
        Some(core::mem::replace(&mut watch.decoder, StreamDecoder::new(STREAM_FRAME_MAX)))
    }

    /// Handles data that holds only keepalives, of which the last one may be incomplete.
    pub(crate) fn on_keepalive(&mut self, cx: &Context, stream: StreamId, decoder: StreamDecoder) {
        for target in self.targets.iter_mut().filter(|target| target.dial == Dial::Started(stream)) {
            (target.heard, target.renewals, target.backoff) = (cx.now, 0, 0);
        }
        if let Some(watch) =
            self.open.iter_mut().find(|watch| watch.stream == stream && decoder.buffered() > 0)
        {
            watch.decoder = decoder;
        }
    }

    /// Handles any other input of a watch. Returns the member and its epoch if its kernel has closed the stream.
    pub(crate) fn on_stream(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        input: &StreamInput<'_>,
    ) -> Option<(MemberId, Epoch)> {
        let place = self.open.iter().position(|watch| watch.stream == stream)?;
        match (input, self.open[place].state) {
            (StreamInput::Accepted { .. } | StreamInput::Connected, _)
            | (StreamInput::Written, WatchState::Idle) => {}
            (StreamInput::Written, WatchState::Writing) => self.open[place].state = WatchState::Idle,
            (StreamInput::Failed, _) => drop(self.open.remove(place)),
            // Data is `Unwatch`, or invalid, which has the same effect.
            (StreamInput::Written | StreamInput::Data(_) | StreamInput::Finished, state) => {
                let Watch { member, epoch, decoder, .. } = self.open.remove(place);
                cx.outbox.push(Outgoing::Abort { stream, finished: false });
                // An incomplete frame may be the start of `Unwatch`.
                let is_exit = *input == StreamInput::Finished
                    && state != WatchState::Closing
                    && decoder.buffered() == 0;
                return is_exit.then_some((member, epoch));
            }
        }
        None
    }

    /// Closes all watches, so that the end of this process does not count as a failure.
    pub(crate) fn close_all(&mut self, cx: &mut Context) {
        self.targets.clear();
        self.open.retain_mut(|watch| watch.close(cx));
    }
}

impl Target {
    fn back_off(&mut self) {
        self.dial = Dial::Waiting { intervals: self.backoff };
        self.backoff = (self.backoff * 2 + 1).min(BACKOFF_MAX);
    }

    fn dial(&mut self, cx: &mut Context) {
        let Successor { member, epoch, .. } = self.successor;
        let interval = (cx.config.probe_interval * KEEPALIVE_INTERVALS).min(KEEPALIVE_MAX);
        let keepalive_ms = u32::try_from(interval.as_millis()).unwrap_or(u32::MAX);
        let to = cx.table.find_id(member).and_then(|index| cx.recipient(index));
        if let Some(stream) =
            to.and_then(|to| cx.dial(Purpose::Watch { member, epoch, keepalive_ms }, to.addr))
        {
            (self.dial, self.heard) = (Dial::Started(stream), cx.now);
        }
    }

    /// Gives up a watch without keepalives, which a firewall may have forgotten. A member that has declined is asked again as
    /// often: it may have learnt since that no proxy is in front of it.
    fn renew_if_silent(&mut self, cx: &Context) {
        let patience = cx.config.probe_interval * (SILENT_INTERVALS << self.renewals);
        if !matches!(self.dial, Dial::Waiting { .. }) && cx.now.since(self.heard) >= patience {
            self.dial = Dial::Waiting { intervals: 0 };
            self.renewals = (self.renewals + 1).min(DOUBLINGS_MAX);
        }
    }
}

impl Watch {
    fn keep_alive(&mut self, cx: &mut Context) {
        if let Some(interval_ms) = self.keepalive_ms
            && self.state == WatchState::Idle
            && cx.now.since(self.written) >= Duration::from_millis(interval_ms.into())
        {
            cx.outbox.push(Outgoing::Keepalive { stream: self.stream, interval_ms });
            (self.state, self.written) = (WatchState::Writing, cx.now);
        }
    }

    /// Starts to close the watch, or continues. Returns whether the stream still exists.
    fn close(&mut self, cx: &mut Context) -> bool {
        let stream = self.stream;
        match self.state {
            WatchState::Idle => {
                cx.outbox.push(Outgoing::Unwatch { stream });
                (self.state, self.written) = (WatchState::Closing, cx.now);
                true
            }
            WatchState::Closing if cx.now.since(self.written) < cx.config.stream_timeout => true,
            // A stream has one write at a time.
            WatchState::Writing | WatchState::Closing => {
                cx.outbox.push(Outgoing::Abort { stream, finished: false });
                false
            }
        }
    }
}
