//! Responses in parts, and their flow control: a handler sends at most a window ahead of what the caller has read.
//!
//! ```text
//!  caller                                   handler
//!  │ Ask, Credit 64 KiB ──────────────────► │
//!  │ ◄─────────────────── Part, Part, Part  │  until 64 KiB are used
//!  │ Credit 1 MiB more ───────────────────► │  as the program reads
//!  │ ◄─────────────────────── Part … End    │
//! ```
//!
//! `Credit` has the total since the start of the response, so a lost or reordered one does no harm.

use serde::{Deserialize, Serialize};

/// Window at the start of a response, in bytes.
pub(crate) const INITIAL_WINDOW: u64 = 64 << 10;
/// Window of a caller that reads, in bytes.
const WINDOW: u64 = 1 << 20;
/// Sum of the windows of all members that respond to one call, unless they are smaller than [`INITIAL_WINDOW`] each.
const TOTAL_WINDOW: u64 = 16 << 20;

/// Returns the number of bytes that a part uses of the window. Not only its length, so that empty parts are limited,
/// too.
pub(crate) fn part_size(body: &[u8]) -> u64 {
    body.len() as u64 + 64
}

/// Number of a part, from 0. A gap shows that parts were lost with a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartNumber(u32);

impl PartNumber {
    fn next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }
}

/// The parts received from one member.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(crate) struct ReceivedParts {
    /// `None` before the first part, and for a member that does not number them.
    next: Option<PartNumber>,
    received: u64,
    read: u64,
    /// Total number of bytes that the member may send.
    credit: u64,
}

/// A reason to end a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartsError {
    /// A part was lost.
    Gap,
    /// The member has sent more than the caller accepts unread.
    Unread,
}

impl ReceivedParts {
    /// Checks the number of a part, or of the end.
    pub(crate) fn check_number(&mut self, part: PartNumber) -> Result<(), PartsError> {
        let is_next = self.next.unwrap_or_default() == part;
        self.next = Some(part.next());
        if is_next { Ok(()) } else { Err(PartsError::Gap) }
    }

    /// Returns the number of the last part.
    pub(crate) fn last(&self) -> Option<PartNumber> {
        self.next.map(|next| PartNumber(next.0.wrapping_sub(1)))
    }

    /// Records a part that the program has not read yet.
    pub(crate) fn add(&mut self, size: u64, max_message: u64) -> Result<(), PartsError> {
        if self.received - self.read > max_message.max(WINDOW) {
            return Err(PartsError::Unread);
        }
        self.received += size;
        Ok(())
    }

    /// Records that the program has read a part. Returns the new credit for the member once half of its window is used.
    /// `members` is the number of members that respond to the call.
    pub(crate) fn on_read(&mut self, size: u64, members: usize) -> Option<u64> {
        self.read = self.received.min(self.read + size);
        let window = (TOTAL_WINDOW / members.max(1) as u64).clamp(INITIAL_WINDOW, WINDOW);
        if self.credit.saturating_sub(self.read) > window / 2 {
            return None;
        }
        self.credit = self.read + window;
        Some(self.credit)
    }
}

/// The parts sent in response to a request.
#[derive(Default)]
pub(crate) struct SentParts {
    next: PartNumber,
    bytes: u64,
    /// Total number of bytes that the caller accepts; `None` if it does not use flow control.
    credit: Option<u64>,
    /// Returned by `poll_ready` when the next part fits.
    pub(crate) waiting: Option<u64>,
}

impl SentParts {
    /// Returns the number of the next part; `None` if the caller does not use flow control.
    pub(crate) fn next_number(&self) -> Option<PartNumber> {
        self.credit.map(|_| self.next)
    }

    pub(crate) fn add(&mut self, size: u64) {
        self.bytes += size;
        if self.credit.is_some() {
            self.next = self.next.next();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(crate) fn has_credit(&self) -> bool {
        match self.credit {
            Some(credit) => self.bytes < credit,
            // The caller does not use flow control.
            None => true,
        }
    }

    /// Returns the number that [`waiting`](Self::waiting) was set to, if the next part fits now.
    pub(crate) fn on_credit(&mut self, credit: u64) -> Option<u64> {
        self.credit = self.credit.max(Some(credit));
        if self.has_credit() { self.waiting.take() } else { None }
    }
}
