//! The exemptions of the laws of messages: every reason for which a law may demand nothing.
//!
//! An exemption has a cause and an end, and covers only the members that its cause can affect. It follows from the faults
//! of the scenario and from what members have done or know, never from the text of an error. [`laws`](super::laws) lists the
//! exemptions that each law accepts, and `sim list --exemptions` prints both.

use std::time::Duration;

/// Declares the exemptions, each with its name and its description.
macro_rules! exemptions {
    ($($variant:ident = $name:literal { cause: $cause:literal, end: $end:literal, reason: $reason:literal, })+) => {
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
        }
    };
}

exemptions! {
    Theft = "theft" {
        cause: "A thief has the files of a member. No law of messages is checked then, and those of identities apply instead.",
        end: "It ends with `expect progress`, which a scenario has after the ban.",
        reason: "A thief may send messages in any name.",
    }
    Interference = "interference" {
        cause: "The scenario has an attacker, another cluster or a copy of a member, bans a member, or changes keys or settings.",
        end: "A ban ends with a new identity. No command removes the other causes, so they last.",
        reason: "The guarantees are for members that can talk to each other under their own names.",
    }
    Cut = "cut" {
        cause: "A partition or a firewall separates a member from others.",
        end: "It ends 10 s after the repair.",
        reason: "Of all messages, only broadcasts outlast a long partition.",
    }
    Crash = "crash" {
        cause: "A member crashes, or starts again after a crash.",
        end: "It ends 10 s later.",
        reason: "Connections end with the process, and the others need time to detect that.",
    }
    Move = "move" {
        cause: "A member gets another address.",
        end: "It ends 10 s after the member has noticed that.",
        reason: "Others dial the old address until they learn the new one.",
    }
    BlackHole = "black-hole" {
        cause: "The open connections of a member stop delivering, without an error.",
        end: "It ends 10 s later.",
        reason: "A connection is replaced only after it has delivered nothing for a while.",
    }
    BrokenStreams = "broken-streams" {
        cause: "Connections are reset, or stall.",
        end: "It ends 10 s after the last reset or stall.",
        reason: "A connection that is reset loses what is in flight.",
    }
    SlowHost = "slow-host" {
        cause: "The host of a member is paused or slow, or has a wrong clock.",
        end: "It ends 10 s after the host has recovered.",
        reason: "A member that does not run meets no deadline.",
    }
    Leave = "leave" {
        cause: "A member leaves.",
        end: "It ends with the process of that member.",
        reason: "A member that leaves rejects requests, and is owed nothing.",
    }
    SlowReader = "slow-reader" {
        cause: "The receiving program reads slowly.",
        end: "It ends when the program reads at once again.",
        reason: "The program sees a message later than it arrives, and backpressure delays the sender.",
    }
    FullInbox = "full-inbox" {
        cause: "An inbox of the receiver has dropped a message.",
        end: "It covers only messages that were sent before that.",
        reason: "A message counts as arrived whether or not the program reads it.",
    }
    SlowLink = "slow-link" {
        cause: "The bandwidth of the links is limited.",
        end: "It ends 10 s after the limit.",
        reason: "The time of a message depends on the bytes before it.",
    }
    SpeedChange = "speed-change" {
        cause: "The bandwidth of the links changes.",
        end: "It covers only the messages that are under way then.",
        reason: "The law derives its bound from the speed of the link.",
    }
    FullQueue = "full-queue" {
        cause: "A member sends more than 4 MB at once, which fills a send queue.",
        end: "It ends when a link of 4 MB/s has carried them.",
        reason: "A full send queue rejects calls, and drops messages.",
    }
    Loss = "loss" {
        cause: "Links lose, delay or damage packets.",
        end: "It ends 10 s after the repair.",
        reason: "Retransmissions have no time limit, and members may suspect each other.",
    }
    DeadLink = "dead-link" {
        cause: "A black hole, a move or a partition may have left a dead connection that is not closed yet.",
        end: "It ends after 75 s, when idle connections have closed.",
        reason: "The first message on such a connection waits for its replacement, and its losses are known only when it closes.",
    }
    Relay = "relay" {
        cause: "Two members could not connect, so their messages may travel through a third member.",
        end: "It ends when they have dialled each other again: for `done` with the relay itself, and otherwise 75 s after the fault.",
        reason: "The relay confirms a message in place of its receiver.",
    }
    WrongView = "wrong-view" {
        cause: "A member does not know yet that another one has started, returned or ended.",
        end: "It ends 3 s after the member has learned that; `expect recovery` demands that all do.",
        reason: "Members send to those that they consider alive, and subscriptions take a second to spread.",
    }
    DeclaredDead = "declared-dead" {
        cause: "The sender has declared the receiver dead, or a fault has kept the two from meeting.",
        end: "It covers only what was sent before the sender considered the receiver alive again.",
        reason: "A flush waits for live members, and reports a loss with a failed member for 30 s.",
    }
    SenderGone = "sender-gone" {
        cause: "The process of the sender has ended.",
        end: "It covers only what that process has sent.",
        reason: "The last messages of a sender that crashes may reach no member.",
    }
    ReceiverGone = "receiver-gone" {
        cause: "The receiver is down, leaves, or has restarted.",
        end: "It covers only what was sent to that process.",
        reason: "An inbox ends with its process.",
    }
    LostFarewell = "lost-farewell" {
        cause: "The sender has left during a fault between it and the receiver.",
        end: "It covers only what that process has sent.",
        reason: "The count of the last messages travels in datagrams, which the fault may drop.",
    }
    Forwarded = "forwarded" {
        cause: "A message has more than `max_direct` receivers, so other members forward it.",
        end: "It covers only that message.",
        reason: "It takes another route, the forwarder confirms it, and `Missed` counts from the first message that arrives.",
    }
    Coalescing = "coalescing" {
        cause: "The inbox keeps only the latest message of each sender.",
        end: "It covers only the messages to that inbox.",
        reason: "A message takes the place of the one that it replaces, which is not reported as missed.",
    }
    LongPause = "long-pause" {
        cause: "A reader with backpressure reads nothing for 10 s.",
        end: "It covers only what was sent before it reads again.",
        reason: "A publisher waits for 10 s.",
    }
    ShortTimeout = "short-timeout" {
        cause: "The timeout of a call or a flush is shorter than the time that the law allows.",
        end: "It covers only that call or flush.",
        reason: "The program has chosen to give up earlier.",
    }
    BusyHandlers = "busy-handlers" {
        cause: "Members have few handlers, and some of them work on other requests.",
        end: "It ends with the last of these requests.",
        reason: "The law `free` limits the wait for a handler instead.",
    }
    Reported = "reported" {
        cause: "An earlier flush of the sender has failed.",
        end: "It covers only what was sent before that failure.",
        reason: "A flush reports each loss once.",
    }
    Old = "old" {
        cause: "A broadcast or a write of key-values is older than the time for which members answer for it.",
        end: "It covers only that broadcast or write.",
        reason: "A flush covers lost broadcasts for 30 s and writes for a minute, and broadcasts are kept for ten minutes.",
    }
    StoreLimit = "store-limit" {
        cause: "A copy of key-values may exceed a limit of its holder.",
        end: "It covers only that copy, and the writes before it is accepted again.",
        reason: "Such a copy is refused, or ends early if its owner is gone.",
    }
    Overwritten = "overwritten" {
        cause: "Another member writes to the same state channel.",
        end: "It covers only the writes that the other one may replace.",
        reason: "A write that has lost against another one is never read.",
    }
    Alone = "alone" {
        cause: "The member is the first one, or all its peers have left. For a flush, they may also have exited.",
        end: "It covers only what the member has sent or written without a peer that stays.",
        reason: "No member is there to receive it.",
    }
    NoPeer = "no-peer" {
        cause: "The member has declared all its peers dead, apart from those that have left.",
        end: "It ends when one of them is back.",
        reason: "They may be running, so a flush fails for each write and broadcast that none of them is known to have.",
    }
    RaisedEpoch = "raised-epoch" {
        cause: "A running sender has raised its epoch, to refute a claim about a later start.",
        end: "It covers only the messages before that, and ends when a later one is read.",
        reason: "A reader takes that for a restart, and may count those messages as missed although it has read them.",
    }
    CrossedClose = "crossed-close" {
        cause: "A peer has closed an idle connection while the member was writing to it.",
        end: "It covers only that member's flush, until the connection has closed.",
        reason: "The peer cannot send a receipt after its FIN, so the sender reports the message as unconfirmed.",
    }
}

/// Time after a fault within which connections may still break, or be missing.
pub(super) const RECOVERY: Duration = Duration::from_secs(10);
/// Time within which an idle connection closes and a relay is given up, which both take a minute.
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
            Self::DeadLink | Self::Relay => LINK_RENEWAL,
            _ => Duration::ZERO,
        }
    }

    /// Whether it covers only what the member receives, and not what it sends.
    pub(super) fn is_of_receiver(self) -> bool {
        matches!(self, Self::SlowReader | Self::FullInbox)
    }
}
