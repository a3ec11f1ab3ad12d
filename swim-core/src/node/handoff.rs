//! The first part of a leave: the node waits until another member has its writes to state channels, and until its
//! [recent tags](super::recent_tags) fit the announcement or have spread.
//!
//! ```text
//!          leave                  another member is known
//!  Idle ─────────► AwaitingJoin ───────────────────────────► AwaitingConfirmation
//!                       └──────────────────► Ended ◄─────────────────────┘
//! ```
//!
//! [`Handoff::next`] decides each transition after the first. Then the node [announces](super::leave) its leave.

use alloc::format;
use alloc::string::String;
use core::time::Duration;

use crate::contact::Contact;
use crate::context::Lifecycle;
use crate::machine::Instant;
use crate::node::Node;
use crate::node::contact::{ENDED_PEERS, LOST_PEERS};
use crate::sync::join_status::JoinStatus;
use crate::timers::Timer;

/// Maximum time for the handoff, unless the program has chosen one: that of a join, and a second for a stream.
pub(super) const HANDOFF_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Handoff {
    /// The node does not leave.
    Idle,
    AwaitingJoin {
        until: Instant,
    },
    AwaitingConfirmation {
        until: Instant,
    },
    Ended(End),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// Another member has each write, or there was none.
    Arrived,
    /// No member is there to miss the writes.
    Alone,
    /// Members may miss them, and none can be reached.
    NoPeer,
    TimeIsUp,
    /// Gossip has not had the time to spread the tags.
    TagsCutShort,
}

/// The members that could take a write.
#[derive(Clone, Copy)]
pub(super) enum Receivers {
    Live,
    /// The wait for the join ends at this time; `None` while a seed is responding.
    Awaited(Option<Instant>),
    /// No seed has responded, also if this node is one of them, or the others have failed.
    Unreachable,
    /// This node is the first member, or all others have left.
    None,
}

enum Verdict {
    Wait {
        review_at: Instant,
    },
    /// Send the writes to a member, and wait.
    Send {
        review_at: Instant,
    },
    Announce,
}

impl Handoff {
    fn next(
        self,
        now: Instant,
        until: Instant,
        has_unconfirmed: bool,
        receivers: Receivers,
    ) -> (Self, Verdict) {
        let end = |end| (Self::Ended(end), Verdict::Announce);
        match (self, receivers) {
            _ if !has_unconfirmed => end(End::Arrived),
            (_, Receivers::None) => end(End::Alone),
            (_, Receivers::Unreachable) => end(End::NoPeer),
            _ if until <= now => end(End::TimeIsUp),
            (_, Receivers::Awaited(join_ends)) => {
                (self, Verdict::Wait { review_at: until.min(join_ends.unwrap_or(until)) })
            }
            (Self::AwaitingJoin { .. }, Receivers::Live) => {
                (Self::AwaitingConfirmation { until }, Verdict::Send { review_at: until })
            }
            // The timer of the channels repeats the attempt.
            (_, Receivers::Live) => (self, Verdict::Wait { review_at: until }),
        }
    }
}

impl Node {
    pub(crate) fn is_handing_off(&self) -> bool {
        self.handoff_deadline().is_some()
    }

    fn handoff_deadline(&self) -> Option<Instant> {
        match self.handoff {
            Handoff::AwaitingJoin { until } | Handoff::AwaitingConfirmation { until }
                if !self.cx.has_left() =>
            {
                Some(until)
            }
            _ => None,
        }
    }

    /// Leaves once another member has this node's writes, or after `time`.
    pub(super) fn leave_after_handoff(&mut self, time: Duration) {
        if self.cx.lifecycle != Lifecycle::Running {
            return;
        }
        let latest = self.cx.now + time;
        match &mut self.handoff {
            Handoff::Idle => self.handoff = Handoff::AwaitingJoin { until: latest },
            Handoff::AwaitingJoin { until } | Handoff::AwaitingConfirmation { until } => {
                *until = latest.min(*until);
            }
            Handoff::Ended(_) => violated!("a node stops running at the end of its handoff"),
        }
        self.continue_handoff();
    }

    pub(super) fn continue_handoff(&mut self) {
        let Some(until) = self.handoff_deadline() else { return };
        let has_unconfirmed = self.channels.count_unconfirmed() > 0;
        let spreads_tags = !has_unconfirmed && self.spreads_tags();
        if self.cx.now < until && (spreads_tags || self.must_find_cluster()) {
            // No input shows that gossip or a silent seed has had its time.
            let review_at = self.cx.now + self.cx.config.gossip_interval / 4;
            return self.cx.timers.set(Timer::Leave, review_at.min(until));
        }
        let (handoff, verdict) = self.handoff.next(self.cx.now, until, has_unconfirmed, self.receivers());
        self.handoff = if spreads_tags { Handoff::Ended(End::TagsCutShort) } else { handoff };
        match verdict {
            Verdict::Wait { review_at } => self.cx.timers.set(Timer::Leave, review_at),
            Verdict::Send { review_at } => {
                self.channels.hand_off(&mut self.cx, true);
                self.cx.timers.set(Timer::Leave, review_at);
            }
            Verdict::Announce => self.start_leaving(),
        }
    }

    /// Returns whether this node holds recent writes, and the members that it knows may all be about to leave, too.
    pub(super) fn must_find_cluster(&self) -> bool {
        self.channels.has_custody(&self.cx) && self.sync.is_searching(&self.cx)
    }

    /// Returns whether the announcement would overtake recent tags, or reach no member that is about to learn of them.
    pub(super) fn spreads_tags(&self) -> bool {
        self.recent_tags.need_gossip(&self.cx)
            || matches!(self.receivers(), Receivers::Awaited(_)) && self.recent_tags.has_news(&self.cx)
    }

    pub(super) fn receivers(&self) -> Receivers {
        if !self.cx.table.others().is_empty() {
            return Receivers::Live;
        }
        if let JoinStatus::Joining { until } = self.join_status() {
            return Receivers::Awaited(until);
        }
        match self.contact() {
            Contact::InContact => Receivers::Live,
            Contact::Joining | Contact::CutOff | Contact::PresumedFirst => Receivers::Unreachable,
            // A member that has failed is restarted, and this node would take the only copy away.
            Contact::Last if self.has_lost_peers() => Receivers::Unreachable,
            Contact::First | Contact::Last => Receivers::None,
        }
    }

    pub(super) fn on_handoff_timeout(&mut self) {
        let is_urgent = self.is_handing_off();
        self.channels.hand_off(&mut self.cx, is_urgent);
    }

    /// Returns a line that says which writes may be lost, if the node has left without a confirmation.
    pub(super) fn handoff_warning(&self) -> Option<String> {
        if self.handoff == Handoff::Ended(End::TagsCutShort) {
            return Some("left before its last tags had spread: allow more time".into());
        }
        if self.handoff == Handoff::Ended(End::Arrived)
            && matches!(self.join_status(), JoinStatus::Failed(_))
            && self.recent_tags.has_news(&self.cx)
        {
            return Some(format!("left before any member had its last tags: {}", self.join_error()));
        }
        let may_be_missed = !self.cx.table.others().is_empty() || self.contact() == Contact::CutOff;
        if self.handoff == Handoff::Ended(End::Arrived)
            && self.channels.has_custody(&self.cx)
            && may_be_missed
        {
            return Some(
                "left before a member that stays had its recent state channel writes: check the network"
                    .into(),
            );
        }
        let count = self.channels.count_unconfirmed();
        if matches!(self.handoff, Handoff::Idle | Handoff::Ended(End::Arrived | End::Alone)) || count == 0 {
            return None;
        }
        let channels = if count == 1 { "1 state channel".into() } else { format!("{count} state channels") };
        let cure = if self.contact() == Contact::Last {
            ENDED_PEERS.into()
        } else if self.has_lost_peers() {
            LOST_PEERS.into()
        } else if self.cx.table.others().is_empty() {
            format!("{}", self.join_error())
        } else {
            "check the network, or allow more time".into()
        };
        Some(format!("left before another member had confirmed the last write to {channels}: {cure}"))
    }
}
