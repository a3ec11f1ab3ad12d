//! Messages with which members learn at once that a process has ended.

use crate::frame::FrameWriter;
use crate::id::MemberId;
use crate::message::{Malformed, messages};
use crate::sequence::Epoch;
use crate::wire::Reader;

mod kind {
    pub(super) const WATCH: u8 = 5;
    pub(super) const UNWATCH: u8 = 6;
    pub(super) const EXIT: u8 = 7;
    pub(super) const KEEPALIVE: u8 = 8;
}

/// A message about a watch: an idle stream whose end shows that a process has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchMessage {
    /// After the challenge of an acceptor, offers a watch. After the handshake of a dialer, turns the stream into one.
    Watch,
    /// Announces that the sender closes the watch on purpose.
    Unwatch,
    /// A hint in a datagram: the process of a member may have ended. The receiver checks that itself.
    Exit {
        /// The member.
        member: MemberId,
        /// Epoch of the process.
        epoch: Epoch,
    },
    /// After the `Watch` of a dialer, requests keepalives. From the acceptor, it is one.
    Keepalive {
        /// Time between two keepalives, in milliseconds.
        interval_ms: u32,
    },
}

messages! {
    /// An iterator over the messages about watches in a frame's body. Skips all other kinds, and ends after the first
    /// malformed message.
    pub WatchMessages<'a>: WatchMessage = #[inline] read
}

// Trailing bytes are accepted, because later versions may add fields.
#[inline]
fn read(kind: u8, bytes: &[u8]) -> Result<Option<WatchMessage>, Malformed> {
    Ok(Some(match kind {
        kind::WATCH => WatchMessage::Watch,
        kind::UNWATCH => WatchMessage::Unwatch,
        kind::EXIT => {
            let mut reader = Reader::new(bytes);
            let member = MemberId::from_bytes(reader.array()?);
            let epoch = Epoch::new(u64::from_be_bytes(reader.array()?)).ok_or(Malformed::Meaningless)?;
            WatchMessage::Exit { member, epoch }
        }
        kind::KEEPALIVE => {
            WatchMessage::Keepalive { interval_ms: u32::from_be_bytes(Reader::new(bytes).array()?) }
        }
        _ => return Ok(None),
    }))
}

impl FrameWriter<'_> {
    /// Appends a message about a watch. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_watch(&mut self, message: WatchMessage) -> bool {
        self.append(|writer| match message {
            WatchMessage::Watch => writer.message(kind::WATCH, |_| {}),
            WatchMessage::Unwatch => writer.message(kind::UNWATCH, |_| {}),
            WatchMessage::Exit { member, epoch } => writer.message(kind::EXIT, |writer| {
                writer.put(member.as_bytes());
                writer.put(&epoch.get().to_be_bytes());
            }),
            WatchMessage::Keepalive { interval_ms } => {
                writer.message(kind::KEEPALIVE, |writer| writer.put(&interval_ms.to_be_bytes()));
            }
        })
    }
}
