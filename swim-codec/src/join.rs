//! Messages with which a member that has not joined yet says so in its response to a join.

use crate::addr::AddrRef;
use crate::frame::FrameWriter;
use crate::message::{Malformed, messages};
use crate::wire::{Fields, Reader};

mod kind {
    pub(super) const REFERRAL: u8 = 38;
    pub(super) const RETRY: u8 = 39;
    pub(super) const LISTENING: u8 = 40;
}

/// A message of a member whose table may lack the cluster, because it is still joining.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinMessage<'a> {
    /// A seed or saved peer whose response the sender still awaits. The receiver can join through it, too.
    Referral(AddrRef<'a>),
    /// The sender still resolves its seeds, or awaits a member that has found it. The receiver can try again soon.
    Retry,
    /// The sender listens for a running cluster for so many more milliseconds. The receiver can try again then.
    Listening(u16),
}

messages! {
    /// An iterator over the messages about joining in a frame's body. Skips all other kinds, and ends after the first
    /// malformed message.
    pub JoinMessages<'a>: JoinMessage<'a> = read
}

// Trailing bytes are accepted, because later versions may add fields.
fn read(kind: u8, bytes: &[u8]) -> Result<Option<JoinMessage<'_>>, Malformed> {
    let message = match kind {
        kind::REFERRAL => JoinMessage::Referral(Fields::read(&mut Reader::new(bytes))?),
        kind::RETRY => JoinMessage::Retry,
        kind::LISTENING => JoinMessage::Listening(Fields::read(&mut Reader::new(bytes))?),
        _ => return Ok(None),
    };
    if message.is_within_limits() { Ok(Some(message)) } else { Err(Malformed::OverLimit) }
}

impl JoinMessage<'_> {
    fn is_within_limits(&self) -> bool {
        match self {
            Self::Referral(addr) => addr.check().is_ok(),
            Self::Retry | Self::Listening(_) => true,
        }
    }
}

impl FrameWriter<'_> {
    /// Appends a message about joining. Returns `false`, and appends nothing, if it does not fit or its address is invalid.
    #[must_use]
    pub fn push_join(&mut self, message: JoinMessage<'_>) -> bool {
        message.is_within_limits()
            && self.append(|writer| match message {
                JoinMessage::Referral(addr) => writer.message(kind::REFERRAL, |writer| addr.write(writer)),
                JoinMessage::Retry => writer.message(kind::RETRY, |_| {}),
                JoinMessage::Listening(millis) => {
                    writer.message(kind::LISTENING, |writer| millis.write(writer));
                }
            })
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::message::Messages;

    fn read_all(body: &[u8]) -> Vec<Result<JoinMessage<'_>, Malformed>> {
        JoinMessages::new(body).collect()
    }

    #[test]
    fn later_fields_are_skipped_and_so_are_the_messages_by_other_readers() {
        let body = [38, 8, 0, 192, 0, 2, 7, 0x8a, 0x3e, 0xff, 39, 1, 0xff];
        let referral = JoinMessage::Referral(AddrRef::V4([192, 0, 2, 7], 7946));
        assert_eq!(read_all(&body), [Ok(referral), Ok(JoinMessage::Retry)]);
        assert_eq!(Messages::new(&body).count(), 0);
    }

    #[test]
    fn a_referral_without_a_valid_address_is_malformed() {
        for body in [&[38, 0][..], &[38, 2, 0, 192], &[38, 2, 2, 0], &[38, 1, 4]] {
            assert!(matches!(read_all(body)[..], [Err(_)]), "{body:?}");
        }
    }
}
