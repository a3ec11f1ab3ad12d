//! The dials of one lane, as a pure function: when to dial, when to try again, and when to give up.
//!
//! ```text
//!         a message without a link,       not reached, or rejected
//!  Idle ──── or a stalled link ──► InProgress ──────────────────► Scheduled
//!   ▲ ▲                             │   │  ▲                          │
//!   │ └───── the lane has a link ───┘   │  └──────── delay ───────────┘
//!   └────── 1 s ───── CoolingDown ◄─────┘ the last dial has failed: messages are returned
//! ```

use core::time::Duration;

use swim_core::{Epoch, Instant};

/// Maximum time until the first dial reaches the member, besides four round trips.
pub(super) const FIRST_DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of further dials: longer, because a slow member has not responded to the first one.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_millis(2_500);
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

#[derive(Clone, Copy, Default)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum DialState {
    #[default]
    Idle,
    InProgress(Attempts),
    /// The next dial follows after a delay.
    Scheduled(Attempts),
    /// All dials to this epoch of the member have failed, and none follows before this time.
    CoolingDown {
        until: Instant,
        epoch: Option<Epoch>,
    },
}

/// Failed dials since messages were queued.
#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Attempts {
    since: Instant,
    unreached: usize,
    /// Number of dials that reached the member, which did not accept the link.
    rejected: u32,
}

#[derive(Clone, Copy)]
pub(super) enum DialInput {
    /// A message was queued on a lane without a link.
    Queued,
    /// A link of the lane takes no further messages.
    LinkEnded,
    /// The link of the lane makes no progress.
    Stalled,
    /// The dialled link is established, or no longer needed.
    Completed,
    /// A link that the peer has dialled is established.
    Accepted,
    /// The connection was not established in time. [`Unreached`](Self::Unreached) follows.
    TimedOut,
    Unreached,
    /// The member has not accepted the link, or this one has too many.
    Rejected,
    /// The member cannot be dialled, because it is not live.
    NotLive,
    /// The delay of `Scheduled` or `CoolingDown` may have passed.
    RedialDue,
    /// The member may have restarted.
    MemberChanged,
}

/// The lane at the time of an input.
#[derive(Clone, Copy)]
pub(super) struct LaneView {
    pub(super) now: Instant,
    pub(super) has_link: bool,
    pub(super) has_messages: bool,
    /// Epoch of the member, if it is known.
    pub(super) epoch: Option<Epoch>,
}

/// Action that follows a transition.
pub(super) enum DialVerdict {
    /// Nothing to do until the next input.
    Wait,
    /// Dials with this timeout, besides four round trips.
    Dial(Duration),
    /// Schedules the next dial after this delay.
    Retry(Duration),
    /// Schedules the next dial after a random delay around this one.
    BackOff(Duration),
    /// Keeps the link of the lane, unless it has been stalled for too long.
    KeepLink,
    /// Returns all queued messages, and ends the cooldown at this time.
    Unreachable(Instant),
    /// Removes the lane, which has neither messages nor a link.
    RemoveLane,
}

impl DialState {
    /// Returns the state after an input, and the action that follows.
    pub(super) fn next(self, input: DialInput, lane: LaneView) -> (Self, DialVerdict) {
        let first = Attempts { since: lane.now, unreached: 0, rejected: 0 };
        match (self, input) {
            // A lane accepts no message during its cooldown, so that has passed.
            (Self::Idle | Self::CoolingDown { .. }, DialInput::Queued) => dial(first),
            // Rule "no silent loss": queued messages never stay without a link or a dial.
            (Self::Idle, DialInput::LinkEnded) if lane.has_messages && !lane.has_link => dial(first),
            // Rule "nothing at rest": its last message was partly sent, and was dropped with the link.
            (Self::Idle, DialInput::LinkEnded) if !lane.has_link => (Self::Idle, DialVerdict::RemoveLane),
            // With the longer timeout, because the path may be congested.
            (Self::Idle, DialInput::Stalled) => dial(Attempts { unreached: 1, ..first }),

            // Both members have dialled. This dial continues, and its end is still to be recorded.
            (Self::InProgress(_), DialInput::Accepted) => (self, DialVerdict::Wait),
            (_, DialInput::Completed | DialInput::Accepted) => (Self::Idle, DialVerdict::Wait),

            // Two dials have timed out. No third one: a relay can still deliver the messages in time.
            (Self::InProgress(attempts), DialInput::TimedOut) if attempts.unreached > 0 => {
                (Self::InProgress(Attempts { unreached: REDIAL_DELAYS.len(), ..attempts }), DialVerdict::Wait)
            }
            // The peer has dialled this member meanwhile, or the dial was for a replacement.
            (Self::InProgress(_), DialInput::Unreached) if lane.has_link => {
                (Self::Idle, DialVerdict::KeepLink)
            }
            (Self::InProgress(attempts), DialInput::Unreached) => match REDIAL_DELAYS.get(attempts.unreached)
            {
                Some(&delay) => {
                    let attempts = Attempts { unreached: attempts.unreached + 1, ..attempts };
                    (Self::Scheduled(attempts), DialVerdict::Retry(delay))
                }
                None => cool_down(lane),
            },
            // The member responds, so even a stalled link is kept: a later dial may replace it.
            (Self::InProgress(_), DialInput::Rejected) if lane.has_link => (Self::Idle, DialVerdict::Wait),
            (Self::InProgress(attempts), DialInput::Rejected) if attempts.rejected < REJECTIONS_MAX => {
                let delay = REJECTED_DELAY * 2_u32.pow(attempts.rejected.min(6));
                let attempts = Attempts { rejected: attempts.rejected + 1, ..attempts };
                (Self::Scheduled(attempts), DialVerdict::BackOff(delay))
            }
            (Self::InProgress(_), DialInput::Rejected | DialInput::NotLive) => cool_down(lane),
            (_, DialInput::Unreached | DialInput::Rejected | DialInput::NotLive) => {
                violated!("a lane records its dial");
                (self, DialVerdict::Wait)
            }

            (Self::Scheduled(attempts), DialInput::RedialDue) => redial(attempts, lane),
            (Self::CoolingDown { until, .. }, DialInput::RedialDue) if until <= lane.now => {
                redial(first, lane)
            }
            // The failed dials say nothing about a member that has restarted since.
            (Self::CoolingDown { epoch, .. }, DialInput::MemberChanged) if epoch < lane.epoch => {
                (Self::Idle, DialVerdict::Wait)
            }

            // A dial is under way or not needed, or the timer belongs to an earlier state.
            _ => (self, DialVerdict::Wait),
        }
    }

    /// Returns whether a dial is in progress or scheduled.
    pub(super) fn is_pending(self) -> bool {
        matches!(self, Self::InProgress(_) | Self::Scheduled(_))
    }

    /// Returns whether dials have taken so long that queued requests should try another route.
    pub(super) fn is_too_slow_for_requests(self, now: Instant) -> bool {
        match self {
            Self::InProgress(attempts) | Self::Scheduled(attempts) => {
                now.since(attempts.since) >= RETURN_REQUESTS_AFTER
            }
            Self::Idle | Self::CoolingDown { .. } => false,
        }
    }
}

fn dial(attempts: Attempts) -> (DialState, DialVerdict) {
    let timeout = if attempts.unreached == 0 { FIRST_DIAL_TIMEOUT } else { DIAL_TIMEOUT };
    (DialState::InProgress(attempts), DialVerdict::Dial(timeout))
}

fn redial(attempts: Attempts, lane: LaneView) -> (DialState, DialVerdict) {
    if lane.has_link {
        // The peer has dialled meanwhile.
        (DialState::Idle, DialVerdict::Wait)
    } else if lane.has_messages {
        dial(attempts)
    } else {
        // Rule "nothing at rest".
        (DialState::Idle, DialVerdict::RemoveLane)
    }
}

/// Rule "no silent loss": messages that no dial can deliver are returned.
fn cool_down(lane: LaneView) -> (DialState, DialVerdict) {
    let until = lane.now + COOLDOWN;
    (DialState::CoolingDown { until, epoch: lane.epoch }, DialVerdict::Unreachable(until))
}
