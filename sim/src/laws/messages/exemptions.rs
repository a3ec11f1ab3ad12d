//! The exemptions of the laws of messages: every reason for which a law may demand nothing.
//!
//! An exemption has a cause and an end, and covers only the members that its cause can affect. It follows from the faults
//! of the scenario and from what members have done or know, never from the text of an error. [`laws`](super::laws) lists the
//! exemptions that each law accepts, and `sim list --exemptions` prints both.
//!
//! Each exemption quotes the manual, and stands for an inherent limit. None stands for a bug.

use std::time::Duration;

/// Declares the exemptions, each with its name and its description.
macro_rules! exemptions {
    ($($variant:ident = $name:literal {
        cause: $cause:literal,
        end: $end:literal,
        reason: $reason:literal,
        manual: $page:literal, $quote:literal,
    })+) => {
        /// A reason for which a law of messages demands nothing. If several apply, the first one is counted.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum Exemption {
            $(#[doc = $cause] $variant,)+
        }

        impl Exemption {
            /// All exemptions.
            pub const ALL: &[Self] = &[$(Self::$variant),+];

            /// Returns the name in the output of a sweep.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }

            /// Returns three sentences: the cause, the end, and the reason why the laws cannot demand more.
            #[must_use]
            pub fn description(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!($cause, " ", $end, " ", $reason),)+
                }
            }

            /// Returns the page of the manual on which it rests, such as `messaging.md`.
            #[must_use]
            pub fn page(self) -> &'static str {
                match self {
                    $(Self::$variant => $page,)+
                }
            }

            /// Returns the words on that page, in Markdown. A `|` separates the cells of a table.
            #[must_use]
            pub fn quote(self) -> &'static str {
                match self {
                    $(Self::$variant => $quote,)+
                }
            }
        }
    };
}

exemptions! {
    Theft = "theft" {
        cause: "A thief has the files of a member. No law of messages is checked then, and those of identities apply instead.",
        end: "It ends with `expect progress`, which a scenario has after the ban.",
        reason: "A thief may send messages in any name.",
        manual: "calls.md", "Any member with the cluster key can forge the `from()` of a request or message.",
    }
    Interference = "interference" {
        cause: "The scenario has an attacker, another cluster or a copy of a member, bans a member, or changes keys or settings.",
        end: "A ban ends with a new identity. No command removes the other causes, so they last.",
        reason: "The guarantees are for members that can talk to each other under their own names.",
        manual: "members.md", "`member` takes the cluster name, a unique member name and the shared key.",
    }
    Cut = "cut" {
        cause: "A partition or a firewall separates a member from others.",
        end: "It ends 10 s after the repair.",
        reason: "Of all messages, only broadcasts outlast a long partition.",
        manual: "messaging.md", "a longer partition | queued messages are lost",
    }
    Crash = "crash" {
        cause: "A member has crashed, and another one still considers that process alive.",
        end: "It ends when they have learned of the crash, and at the latest 10 s after the crash or the next start.",
        reason: "Connections end with the process, and the others need time to detect that.",
        manual: "calls.md", "When a worker crashes, jobs that are running or in transit fail with `Lost`.",
    }
    Move = "move" {
        cause: "A member gets another address.",
        end: "It ends 10 s after the member has noticed that.",
        reason: "Others dial the old address until they learn the new one.",
        manual: "messaging.md", "after 1.25 s without a byte on a connection that has stalled",
    }
    BlackHole = "black-hole" {
        cause: "The open connections of a member stop delivering, without an error.",
        end: "It ends 10 s later.",
        reason: "A connection is replaced only after it has delivered nothing for a while.",
        manual: "messaging.md", "after 1.25 s without a byte on a connection that has stalled",
    }
    BrokenStreams = "broken-streams" {
        cause: "Connections are reset, or stall.",
        end: "It ends 10 s after the last reset or stall.",
        reason: "A connection that is reset loses what is in flight.",
        manual: "calls.md", "`Lost` | the member has restarted, was declared dead, or could not be reached for 3 s after the request was sent",
    }
    SlowHost = "slow-host" {
        cause: "The host of a member is paused or slow, or has a wrong clock.",
        end: "It ends 10 s after the host has recovered.",
        reason: "A member that does not run meets no deadline.",
        manual: "calls.md", "A handler that blocks its thread for over a second can make its member miss pings and become suspect.",
    }
    Leave = "leave" {
        cause: "A member leaves.",
        end: "It ends with the process of that member.",
        reason: "A member that leaves rejects requests, and is owed nothing.",
        manual: "members.md", "After this step, messages, broadcasts and writes fail with `Leaving`, and new calls may get no response.",
    }
    SlowReader = "slow-reader" {
        cause: "The receiving program reads slowly.",
        end: "It ends when the program reads at once again.",
        reason: "The program sees a message later than it arrives, and backpressure delays the sender.",
        manual: "members.md", "the receiver has acknowledged it, even if it is still unread",
    }
    Dropping = "dropping" {
        cause: "The receiving program has chosen an inbox that drops messages, and that has dropped one.",
        end: "It covers only the messages to that inbox that were sent before.",
        reason: "A message counts as arrived whether or not the program reads it.",
        manual: "messaging.md", "`DropOldest`, `DropNewest` | drops a message, and reports `Missed`",
    }
    SlowLink = "slow-link" {
        cause: "The bandwidth of the links is limited.",
        end: "It ends 10 s after the limit.",
        reason: "The time of a message depends on the bytes before it.",
        manual: "calls.md", "`TimedOut` | no response arrived in time",
    }
    SpeedChange = "speed-change" {
        cause: "The bandwidth of the links changes.",
        end: "It covers only the messages that are under way then.",
        reason: "The law derives its bound from the speed of the link.",
        manual: "messaging.md", "Subscriptions and calls take turns on a connection",
    }
    FullQueue = "full-queue" {
        cause: "A member sends more than 4 MB at once, which fills a send queue.",
        end: "It ends when a link of 4 MB/s has carried them.",
        reason: "A full send queue rejects calls, and drops the messages to an inbox without backpressure.",
        manual: "messaging.md", "requests get `Busy`; responses wait; `broadcast` returns `Full`",
    }
    Loss = "loss" {
        cause: "Links lose, delay or damage packets.",
        end: "It ends 10 s after the repair.",
        reason: "Retransmissions have no time limit, and members may suspect each other.",
        manual: "calls.md", "`TimedOut` | no response arrived in time",
    }
    DeadLink = "dead-link" {
        cause: "A black hole, a move or a partition may have left a dead connection that is not closed yet.",
        end: "It ends after 75 s, when idle connections have closed.",
        reason: "The first message on such a connection waits for its replacement.",
        manual: "messaging.md", "after 1.25 s without a byte on a connection that has stalled",
    }
    WrongView = "wrong-view" {
        cause: "A member does not know yet that another one has started, returned or ended.",
        end: "It ends 3 s after the member has learned that; `expect recovery` demands that all do.",
        reason: "Members send to those that they consider alive, and subscriptions take a second to spread.",
        manual: "messaging.md", "A message can be lost silently just after subscribing",
    }
    DeclaredDead = "declared-dead" {
        cause: "The sender has declared the receiver dead, or a fault has kept the two from meeting.",
        end: "It covers only what was sent before the sender considered the receiver alive again.",
        reason: "A broadcast or write goes to the members that its sender considers alive.",
        manual: "messaging.md", "A sender does not wait for a member that is declared dead.",
    }
    SenderGone = "sender-gone" {
        cause: "The process of the sender has ended.",
        end: "It covers only what was in flight: what no flush has confirmed of its last 10 s, and what a fault has delayed.",
        reason: "The last messages of a sender that crashes may reach no member.",
        manual: "messaging.md", "the sender crashes | its last messages may reach nobody",
    }
    ReceiverGone = "receiver-gone" {
        cause: "The receiver is down, leaves, or has restarted.",
        end: "It covers only what was sent to that process.",
        reason: "An inbox ends with its process.",
        manual: "members.md", "neither does a publication or broadcast for a member that has left.",
    }
    Forwarded = "forwarded" {
        cause: "A broadcast or a write of key-values has more than `max_direct` receivers, so other members forward it.",
        end: "It covers only that broadcast or write, and only until the members are at rest.",
        reason: "A flush waits only for the forwarders.",
        manual: "members.md", "a broadcast to over 64 members | the members that forward it have acknowledged it",
    }
    Coalescing = "coalescing" {
        cause: "The inbox keeps only the latest message of each sender.",
        end: "It covers only the messages to that inbox.",
        reason: "A message takes the place of the one that it replaces, which is not reported as missed.",
        manual: "messaging.md", "With `SubscribeOptions::coalesce`, a message takes the place of an unread one from the same sender and topic.",
    }
    LongPause = "long-pause" {
        cause: "A program reads nothing from an inbox with the default policy for 10 s.",
        end: "It covers only what was sent before it reads again.",
        reason: "With bounded memory, such an inbox must either lose messages or stop its senders for ever.",
        manual: "messaging.md", "After 10 s without a read or a running handler, it drops new messages until its next read.",
    }
    Silence = "silence" {
        cause: "A fault has kept a receiver silent, and the sender was told that a message does not reach all receivers.",
        end: "It covers only that message, which is still reported as missed.",
        reason: "With bounded memory, the sender must either drop it or wait for as long as the fault lasts.",
        manual: "messaging.md", "Nor does it wait for one that has been silent for 30 s",
    }
    ShortTimeout = "short-timeout" {
        cause: "The timeout of a call or a flush is shorter than the time that the law allows.",
        end: "It covers only that call or flush.",
        reason: "The program has chosen to give up earlier.",
        manual: "calls.md", "`timeout` | limits the whole call",
    }
    BusyHandlers = "busy-handlers" {
        cause: "Members have few handlers, and some of them work on other requests.",
        end: "It ends with the last of these requests.",
        reason: "The law `free` limits the wait for a handler instead.",
        manual: "calls.md", "A call to `Dest::Any` waits at its caller until a member has a free handler.",
    }
    Reported = "reported" {
        cause: "An earlier flush of the sender has failed.",
        end: "It covers only what was sent before that failure.",
        reason: "A flush reports each loss once.",
        manual: "members.md", "A flush fails once for messages that were lost since the previous flush",
    }
    Old = "old" {
        cause: "A broadcast is older than the time for which members keep it.",
        end: "It covers only that broadcast.",
        reason: "With bounded memory, broadcasts cannot be kept for ever.",
        manual: "messaging.md", "including those that were partitioned for up to ten minutes",
    }
    StoreLimit = "store-limit" {
        cause: "A copy of key-values may exceed a limit of its holder.",
        end: "It covers only that copy, and the writes before it is accepted again.",
        reason: "Such a copy is refused, or ends early if its owner is gone.",
        manual: "state.md", "A copy beyond a limit is refused with a warning.",
    }
    Overwritten = "overwritten" {
        cause: "Another member writes to the same state channel.",
        end: "It covers only the writes that the other one may replace.",
        reason: "A write that has lost against another one is never read.",
        manual: "state.md", "Of two concurrent writes, the later timestamp wins.",
    }
    Alone = "alone" {
        cause: "The member is the first one, or all its peers have left. For a flush, they may also have exited.",
        end: "It covers only what the member has sent or written without a peer that stays.",
        reason: "No member is there to receive it.",
        manual: "members.md", "`Last` | Every peer has left, was seen to exit, or was banned or dismissed.",
    }
    NoPeer = "no-peer" {
        cause: "The member has declared all its peers dead, apart from those that have left, or its other seeds have never responded.",
        end: "It ends when one of them is back.",
        reason: "They may be running, so a flush fails for each write and broadcast that none of them is known to have.",
        manual: "members.md", "`flush` and `leave` fail immediately for any write or broadcast that no peer is known to have.",
    }
    FalseDeath = "false-death" {
        cause: "One of two running members has declared the other one dead.",
        end: "It covers only what was sent before it considers that member alive again.",
        reason: "A member sends nothing new to a dead one, and does not wait for it.",
        manual: "messaging.md", "A sender does not wait for a member that is declared dead.",
    }
    LongDeath = "long-death" {
        cause: "One of two running members has considered the other one dead for about ten minutes, which ends their session.",
        end: "It covers only the count of the messages that were missed then.",
        reason: "The sender cannot know whether its last packets have arrived.",
        manual: "messaging.md", "ends with unacknowledged packets, the count is an upper bound",
    }
    FailedLeave = "failed-leave" {
        cause: "The leave of the sender has reported that not everything has arrived.",
        end: "It covers only what that process has sent.",
        reason: "A leave has a deadline.",
        manual: "members.md", "The member flushes for up to 8 s, but gives up after 4 s without progress.",
    }
}

/// Time after a fault within which connections may still break, or be missing.
pub(super) const RECOVERY: Duration = Duration::from_secs(10);
/// Time within which an idle connection closes, which takes a minute.
const LINK_RENEWAL: Duration = Duration::from_secs(75);

impl Exemption {
    /// Returns the time for which it outlasts its cause.
    pub(super) fn aftermath(self) -> Duration {
        match self {
            Self::Cut
            | Self::Crash
            | Self::Move
            | Self::BlackHole
            | Self::BrokenStreams
            | Self::SlowHost
            | Self::SlowLink
            | Self::Loss => RECOVERY,
            Self::DeadLink => LINK_RENEWAL,
            _ => Duration::ZERO,
        }
    }

    /// Whether it covers only what the member receives, and not what it sends.
    pub(super) fn is_of_receiver(self) -> bool {
        matches!(self, Self::SlowReader | Self::Dropping)
    }
}
