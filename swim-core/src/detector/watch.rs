//! Watches: idle streams to the next members, which the kernel closes when a process ends.
//!
//! ```text
//!  dialer                                 acceptor
//!  │ ◄──────────────────── challenge a, watch │  an offer; earlier releases make none, and are not watched
//!  │ echo a, challenge d, watch ────────────► │  now each side watches the other
//!  │                 (silence)                │
//!  │ ◄─────────────────────────────────── FIN │  from the kernel: the process may have ended (see `exit`)
//!  │ ◄──────────────────────── unwatch, reset │  or from the node: it closes the watch on purpose
//! ```
//!
//! A node never finishes a watch, so a FIN comes from its kernel. A reset means nothing, and the watch is opened again:
//! firewalls and NATs send resets, and then refuse connections just like a host without the process. `Unwatch` precedes
//! the node's own reset, because Unix sockets and some proxies deliver a reset as a FIN.
//!
//! Members form a ring in the order of their buckets and ids, so each has two watchers without any coordination. There
//! is no keep-alive: a watch that a NAT has forgotten only leaves the detection to probes.

use alloc::vec::Vec;

use swim_codec::{Bucket, Epoch, Incarnation, MemberId};

use crate::context::{Context, Lifecycle};
use crate::detector::probe::BLOCKED_PROBES;
use crate::machine::{StreamId, StreamInput};
use crate::members::zones::Ring;
use crate::members::{MemberIndex, Table};
use crate::transport::Outgoing;
use crate::transport::exchange::Purpose;

/// Maximum number of inbound watches. Two members of the node's zone and two others dial it, and a few more while their
/// tables differ. Together with other inbound streams, they fit the 56 connections that a driver accepts.
const INBOUND_MAX: usize = 6;
/// Maximum number of probe intervals between two attempts to watch a member.
const BACKOFF_MAX: u8 = 16;

#[derive(Default)]
pub(crate) struct Watches {
    /// Set once the driver has announced that it reports refusals, and tolerates streams that stay open.
    pub(crate) is_enabled: bool,
    /// Set once any member has accepted a connection for a watch. Until then, a firewall may refuse all of them.
    pub(crate) has_connected: bool,
    targets: Vec<Target>,
    /// Version of the table and number of members for which `targets` were chosen.
    chosen_for: (u64, u8),
    /// This node's incarnation when its outbound watches were opened.
    incarnation: Incarnation,
    /// The oldest first.
    open: Vec<Watch>,
}

/// A member that this node dials.
#[derive(Clone, Copy)]
struct Target {
    member: MemberId,
    epoch: Epoch,
    /// A new one follows a change of the address or a suspicion, after which the watch may be broken unnoticed.
    incarnation: Incarnation,
    dial: Dial,
    /// Number of probe intervals to wait after the next watch has ended.
    backoff: u8,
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
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WatchState {
    /// The driver has not yet reported that this node's challenge was written.
    Greeting,
    Idle,
    /// This node writes `Unwatch`, and then resets the stream.
    Closing,
}

impl Watches {
    /// Returns whether this node offers watches. A member that gets no offer does not dial again.
    #[inline]
    pub(crate) fn is_offered(&self, cx: &Context) -> bool {
        self.is_enabled && cx.config.watched_members > 0 && cx.lifecycle == Lifecycle::Running
    }

    /// Returns whether this node keeps watches open, and follows hints.
    ///
    /// It does not while its datagrams are blocked, because it and its peers are then always silent to each other. One
    /// member with blocked datagrams explains `BLOCKED_PROBES` probes in a row, and no more.
    #[inline]
    pub(crate) fn is_active(&self, cx: &Context) -> bool {
        self.is_offered(cx) && cx.stream_only_probes <= BLOCKED_PROBES
    }

    /// Returns the open watches with their peers.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (StreamId, MemberId)> {
        self.open.iter().map(|watch| (watch.stream, watch.member))
    }

    pub(crate) fn peer(&self, stream: StreamId) -> Option<MemberId> {
        self.iter().find(|&(open, _)| open == stream).map(|(_, member)| member)
    }

    /// Closes obsolete watches, and dials missing ones. Once per probe interval is soon enough, and limits the streams
    /// of a cluster whose members change all the time.
    pub(crate) fn on_probe_interval(&mut self, cx: &mut Context) {
        if !self.is_active(cx) {
            return self.close_all(cx);
        }
        self.choose_targets(cx);
        // A member that considered this node dead has closed its watch, and a partition may have dropped the reset.
        let incarnation = cx.table.local().incarnation;
        let has_refuted = core::mem::replace(&mut self.incarnation, incarnation) != incarnation;
        let targets = &self.targets;
        self.open.retain_mut(|watch| {
            let is_obsolete = match watch.stream {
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
        for target in &mut self.targets {
            match target.dial {
                Dial::Waiting { intervals: 0 } => {
                    let Target { member, epoch, .. } = *target;
                    let to = cx.table.find_id(member).and_then(|index| cx.recipient(index));
                    if let Some(stream) = to.and_then(|to| cx.dial(Purpose::Watch { member, epoch }, to.addr))
                    {
                        target.dial = Dial::Started(stream);
                    }
                }
                Dial::Waiting { intervals } => target.dial = Dial::Waiting { intervals: intervals - 1 },
                Dial::Started(stream) => {
                    let is_open = self.open.iter().any(|watch| watch.stream == stream);
                    if !is_open && cx.exchanges.find(stream).is_none() {
                        target.dial = Dial::Waiting { intervals: target.backoff };
                        target.backoff = (target.backoff * 2 + 1).min(BACKOFF_MAX);
                    }
                }
                Dial::Declined => {}
            }
        }
    }

    fn choose_targets(&mut self, cx: &Context) {
        let current = (cx.events.version(), cx.config.watched_members);
        if core::mem::replace(&mut self.chosen_for, current) == current {
            return;
        }
        let target = |(member, epoch, incarnation)| {
            let is_same =
                |it: &&Target| (it.member, it.epoch, it.incarnation) == (member, epoch, incarnation);
            let known = self.targets.iter().find(is_same);
            known.copied().unwrap_or(Target {
                member,
                epoch,
                incarnation,
                dial: Dial::Waiting { intervals: 0 },
                backoff: 0,
            })
        };
        self.targets =
            successors(&cx.table, cx.config.watched_members.into()).into_iter().map(target).collect();
    }

    /// Handles the challenge on an outbound stream without an offer. The member is not dialed again in this incarnation.
    pub(crate) fn on_declined(&mut self, stream: StreamId) {
        for target in self.targets.iter_mut().filter(|target| target.dial == Dial::Started(stream)) {
            target.dial = Dial::Declined;
        }
    }

    /// Takes over a stream whose handshake is complete.
    pub(crate) fn add(
        &mut self,
        cx: &mut Context,
        stream: StreamId,
        (member, epoch): (MemberId, Epoch),
        state: WatchState,
    ) {
        let is_inbound = |watch: &Watch| {
            matches!(watch.stream, StreamId::Accepted(_)) && watch.state != WatchState::Closing
        };
        let watch = Watch { stream, member, epoch, state };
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
        }
        self.open.push(watch);
        if !self.is_active(cx) {
            self.close_all(cx);
        }
    }

    /// Handles an input of a watch. Returns the member and its epoch if its kernel has closed the stream.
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
            (StreamInput::Written, WatchState::Greeting) => self.open[place].state = WatchState::Idle,
            (StreamInput::Failed, _) => drop(self.open.remove(place)),
            // Data can only be `Unwatch`. It is not verified, because a forged reset has the same effect.
            (StreamInput::Written | StreamInput::Data(_) | StreamInput::Finished, state) => {
                let Watch { member, epoch, .. } = self.open.remove(place);
                cx.outbox.push(Outgoing::Abort { stream, finished: false });
                let is_exit = *input == StreamInput::Finished && state != WatchState::Closing;
                return is_exit.then_some((member, epoch));
            }
        }
        None
    }

    /// Closes all watches, so that the end of this process does not count as a failure.
    pub(crate) fn close_all(&mut self, cx: &mut Context) {
        self.targets.clear();
        self.chosen_for = (0, 0);
        self.open.retain_mut(|watch| watch.close(cx));
    }
}

impl Watch {
    /// Starts to close the watch. Returns whether the stream still exists.
    fn close(&mut self, cx: &mut Context) -> bool {
        let stream = self.stream;
        match self.state {
            // A stream has one write at a time.
            WatchState::Greeting => {
                cx.outbox.push(Outgoing::Abort { stream, finished: false });
                return false;
            }
            WatchState::Idle => cx.outbox.push(Outgoing::Unwatch { stream }),
            WatchState::Closing => {}
        }
        self.state = WatchState::Closing;
        true
    }
}

/// Returns the live members that follow this node in the ring: those of its zone, if that has enough.
///
/// Buckets come first in the order, so the search usually ends after one or two of them.
fn successors(table: &Table, count: usize) -> Vec<(MemberId, Epoch, Incarnation)> {
    let local = table.local();
    let zone = table.zone_of(MemberIndex::LOCAL);
    let stays_in_zone =
        table.others().has_own() && table.others().members(zone).map_or(0, Ring::len) >= count;
    let first = Bucket::of(local.id);
    // The node's own bucket is searched twice: for larger ids at the start, and for smaller ones at the end.
    let ahead = Bucket::all().filter(|&bucket| bucket >= first).map(|bucket| (bucket, true));
    let behind = Bucket::all().filter(|&bucket| bucket <= first).map(|bucket| (bucket, false));
    let mut found = Vec::new();
    for (bucket, is_ahead) in ahead.chain(behind) {
        let start = found.len();
        for index in table.buckets().members(bucket).iter() {
            if let Some(row) = table.get(index)
                && row.is_live()
                && row.id != local.id
                && (bucket != first || (row.id > local.id) == is_ahead)
                && (!stays_in_zone || table.zone_of(index) == zone)
            {
                found.push((row.id, row.epoch, row.incarnation));
            }
        }
        found[start..].sort_unstable();
        if found.len() >= count {
            break;
        }
    }
    found.truncate(count);
    found
}
