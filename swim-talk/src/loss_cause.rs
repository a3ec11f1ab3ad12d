//! Why messages were lost. Each warning names one cause.

use core::fmt;

use serde::{Deserialize, Serialize};

// The order of the variants is the wire format. Another one needs another version of messaging.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(crate) enum LossCause {
    #[default]
    Dead,
    SessionEnded,
    Unreachable,
    QueueFull,
    SenderLeft,
    InboxFull,
    Stalled,
    Overrun,
    TooLong,
    Expired,
    NoInbox,
    Unreadable,
}

impl LossCause {
    /// Reads the cause of a [`FlowControl`](swim_codec::FlowControl).
    pub(crate) fn from_byte(byte: u8) -> Self {
        postcard::from_bytes(&[byte]).unwrap_or(Self::InboxFull)
    }
}

/// Writes a sentence that is true in the logs of the sender and of the receiver.
impl fmt::Display for LossCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Dead => "the receiver was declared dead",
            Self::SessionEnded => "the receiver has restarted, or has given up the session",
            Self::Unreachable => "no connection to the receiver has worked for 30 s",
            Self::QueueFull => "the send queue was full, and such messages do not wait for room",
            Self::SenderLeft => {
                "the sender has left before it could send them; allow more time with `leave_within`"
            }
            Self::InboxFull => "the inbox was full, and its `WhenFull` drops messages",
            Self::Stalled => "the inbox was full, and had not been read for 10 s",
            Self::Overrun => "the inbox was full, and the sender could not be made to wait",
            Self::TooLong => "they were longer than the receiver's `max_message`",
            Self::NoInbox => "the receiver has neither served the topic nor subscribed to it",
            Self::Unreadable => "the receiver's handler expects another type",
            Self::Expired => {
                "they were broadcasts that no member had kept until the receiver could fetch them"
            }
        })
    }
}
