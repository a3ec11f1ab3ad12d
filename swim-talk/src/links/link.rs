//! One end of a link: its states, and when it owes an ack or counts as stalled. It holds no message, so its end loses none.
//!
//! ```text
//!            ┌── through a relay ──┐
//!            ▼                     │
//!  Dialing ─► Connected ─► Greeting ─► Requested ─┐            idle, or the peer's FIN
//!                                                 ├─► Open ───────────────────────────► Finishing ─► Finished
//!                    accepted ────────────────────┘
//!
//!  any state ── malformed, timed out, replaced, or its session ends ──► Aborted
//! ```
//!
//! TCP reports a connection whose path is gone after a quarter of an hour, and pings say nothing about it. So each end confirms all
//! that arrives, even a part of a frame, and a link on which no byte arrives in return is *stalled*. An idle link sends nothing.

use core::net::IpAddr;
use core::time::Duration;

use swim_core::{Addr, Instant, MemberId};

use super::lanes::{Lane, LaneKey};

/// Time without a byte after which a link is stalled, besides four round trips. TCP retransmits twice within it, and a call survives
/// two stalled links within its default timeout.
pub(super) const STALLED_AFTER: Duration = Duration::from_millis(1_250);
/// Maximum delay of an ack. Most travel with a response, or confirm many packets.
pub(super) const ACK_DELAY: Duration = Duration::from_millis(250);
/// Number of bytes from which a part of a frame gets an ack. Any path carries that in one segment, so smaller parts show a busy
/// receiver, and acks would add to its work. Any part gets one if the link shares its path.
pub(super) const PART_MIN: usize = 512;
/// Maximum time by which a stall is detected later for a member whose handshake or acks were late.
const GRACE_MAX: Duration = Duration::from_secs(4);
/// Time that each prompt input takes off that.
const GRACE_DECAY: Duration = Duration::from_millis(20);

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Link<W> {
    /// While a relay is asked for a tunnel, it leads to that relay.
    pub(super) wire: W,
    pub(super) peer: MemberId,
    pub(super) lane: Lane,
    pub(super) route: Route,
    pub(super) state: LinkState,
    pub(super) write: WriteState,
    /// IP address of the member that has dialled it; `None` if this one has.
    pub(super) remote_host: Option<IpAddr>,
    /// Address that the peer advertised when the link was last checked.
    pub(super) addr: Option<Addr>,
    /// Time of the dial, and later of the end of the handshake.
    pub(super) opened: Instant,
    /// Time of the last step of the handshake, and later of the last packet in either direction.
    pub(super) used: Instant,
    /// Set once a packet has arrived or was confirmed.
    pub(super) has_carried: bool,
    pub(super) doubt: Doubt,
    /// Cleared while it has to write the [flow control](super::flow_control) before its next ack.
    pub(super) has_current_flow: bool,
    pub(super) pulse: Pulse,
    pub(super) acks: Acks,
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum Route {
    Direct,
    /// This end has dialled the relay, and has yet to ask for the tunnel.
    ToRelay(MemberId),
    /// Only the dialler knows the relay.
    Tunnel(Option<MemberId>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum LinkState {
    Dialing,
    /// The connection is established. The handshake is not: the peer's system may have accepted for a busy process.
    Connected,
    /// The acceptor's challenge has arrived, and the first frame is due.
    Greeting,
    /// The dialler waits for the acceptor's greeting.
    Requested,
    /// The only state in which packets are written and read. An acceptor writes its greeting first.
    Open {
        has_greeted: bool,
    },
    /// FIN is written at the next poll.
    Finishing {
        has_peer_finished: bool,
    },
    /// It waits for the peer's FIN.
    Finished,
    /// The stream is aborted at the next poll, unless it ends before that.
    Aborted,
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum WriteState {
    Idle,
    /// It writes at the next poll.
    Queued,
    /// The driver has not reported the last write as done.
    Writing,
}

impl LinkState {
    pub(super) fn is_opening(self) -> bool {
        matches!(self, Self::Dialing | Self::Connected | Self::Greeting | Self::Requested)
    }

    pub(super) fn is_open(self) -> bool {
        matches!(self, Self::Open { .. })
    }

    /// Returns whether the link counts towards [`max_links`](crate::TalkConfig::max_links).
    pub(super) fn is_counted(self) -> bool {
        self.is_opening() || self.is_open()
    }
}

impl<W> Link<W> {
    pub(super) fn new(wire: W, (peer, lane): LaneKey, route: Route, now: Instant) -> Self {
        Self {
            wire,
            peer,
            lane,
            route,
            state: LinkState::Dialing,
            write: WriteState::Idle,
            remote_host: None,
            addr: None,
            opened: now,
            used: now,
            has_carried: false,
            doubt: Doubt::None,
            has_current_flow: lane == Lane::Quick,
            pulse: Pulse::default(),
            acks: Acks::default(),
        }
    }

    pub(super) fn key(&self) -> LaneKey {
        (self.peer, self.lane)
    }

    pub(super) fn is_direct(&self) -> bool {
        self.route == Route::Direct
    }

    pub(super) fn unused(&self, now: Instant) -> Duration {
        now.since(self.used)
    }
}

/// The signs that the peer gets what a link writes.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Pulse {
    /// Time of the last byte that arrived, or of the first write since all was confirmed.
    progress: Instant,
    /// Time of the last byte that arrived.
    last_input: Instant,
    /// Time by which acks may be late, judged by the handshake and by earlier ones.
    grace: Duration,
    /// Set if no byte has arrived since the last packet or probe.
    awaits_input: bool,
    /// Set while the link has a deadline at which it may be stalled.
    pub(super) has_timer: bool,
}

impl Pulse {
    /// Starts at the end of a handshake that has taken this time.
    pub(super) fn new(now: Instant, handshake: Duration) -> Self {
        Self { progress: now, last_input: now, grace: GRACE_MAX.min(2 * handshake), ..Self::default() }
    }

    /// Records a packet or a probe, after which silence means a stall. `has_unacked` is set if an earlier packet on this link has no ack.
    /// Returns whether a timer must be set.
    pub(super) fn await_input(&mut self, now: Instant, has_unacked: bool) -> bool {
        if !self.awaits_input && !has_unacked {
            self.progress = now;
        }
        self.awaits_input = true;
        !core::mem::replace(&mut self.has_timer, true)
    }

    pub(super) fn on_input(&mut self, now: Instant, has_unacked: bool) {
        // Late acks show a lossy path, on which a new link would do no better.
        let waited = if self.awaits_input || has_unacked { now.since(self.progress) } else { Duration::ZERO };
        self.grace = if waited > 2 * ACK_DELAY {
            (2 * waited).clamp(self.grace, GRACE_MAX)
        } else {
            self.grace.saturating_sub(GRACE_DECAY)
        };
        (self.progress, self.last_input, self.awaits_input) = (now, now, false);
    }

    /// Returns the time from which the link is stalled; `None` if it expects nothing.
    pub(super) fn stalls_at(&self, has_unacked: bool, round_trip: Duration) -> Option<Instant> {
        (self.awaits_input || has_unacked)
            .then(|| self.progress + STALLED_AFTER + self.grace.max(4 * round_trip))
    }

    /// Returns whether nothing has arrived for this time, and nothing is expected.
    pub(super) fn is_quiet(&self, now: Instant, time: Duration) -> bool {
        !self.awaits_input && now.since(self.last_input) >= time
    }

    pub(super) fn progress(&self) -> Instant {
        self.progress
    }

    pub(super) fn last_input(&self) -> Instant {
        self.last_input
    }
}

/// What is known of a member whose handshake has stopped.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum Doubt {
    None,
    /// It was sent a datagram, and a response is prompt until this time.
    Asked(Instant),
    /// It has responded promptly, so it is not too busy for the handshake.
    Responsive,
}

/// What a link has received since its last ack.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Acks {
    bytes: usize,
    owed: Owed,
    /// Set while the link has a deadline for an ack.
    has_timer: bool,
}

/// Each variant includes the one before it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum Owed {
    /// No input, or only acks.
    #[default]
    Nothing,
    /// An ack for the start of a frame, which may turn out to have no packet.
    ForPart,
    /// An ack with the next frame, or after [`ACK_DELAY`].
    Soon,
    Now,
    /// An ack that asks for one in return.
    Probe,
}

/// The frames in one input of a link.
#[derive(Clone, Copy, Default)]
pub(super) struct Arrived {
    pub(super) frames: usize,
    pub(super) has_packet: bool,
    pub(super) has_probe: bool,
}

impl Acks {
    /// Records an input of this length. An ack is due at once after `max` bytes, so that the sender can free its packets.
    /// `shares_path` is set if the input may have waited for another link. Returns whether to start the timer.
    pub(super) fn on_input(&mut self, len: usize, max: usize, arrived: Arrived, shares_path: bool) -> bool {
        self.bytes = self.bytes.saturating_add(len);
        let earlier = if self.owed == Owed::ForPart { Owed::Nothing } else { self.owed };
        self.owed = earlier.max(if arrived.has_probe || arrived.has_packet && self.bytes >= max {
            Owed::Now
        } else if arrived.has_packet {
            Owed::Soon
        } else if arrived.frames == 0 && (self.bytes >= PART_MIN || shares_path) {
            // On a slow path, one frame takes longer than a stall.
            Owed::ForPart
        } else {
            // Rule "nothing at rest": an ack needs none itself.
            Owed::Nothing
        });
        matches!(self.owed, Owed::ForPart | Owed::Soon) && !core::mem::replace(&mut self.has_timer, true)
    }

    pub(super) fn on_timer(&mut self) {
        self.has_timer = false;
        // Otherwise a frame with a packet has carried the ack.
        if self.owed != Owed::Nothing {
            self.raise(Owed::Now);
        }
    }

    pub(super) fn raise(&mut self, owed: Owed) {
        self.owed = self.owed.max(owed);
    }

    pub(super) fn is_owed(&self) -> bool {
        self.owed != Owed::Nothing
    }

    /// Returns whether an ack does not wait for a frame with a packet.
    pub(super) fn is_urgent(&self) -> bool {
        self.owed >= Owed::Now
    }

    /// Returns what a frame that is written now must contain.
    pub(super) fn take(&mut self) -> Owed {
        self.bytes = 0;
        core::mem::take(&mut self.owed)
    }
}
