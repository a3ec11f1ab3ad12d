//! Settings of messaging.

use core::time::Duration;

use swim_core::RegisterError;

/// Default of [`backpressure_window`](crate::TalkConfig::backpressure_window), and its range.
pub(crate) const WINDOW: usize = 8 << 20;
pub(crate) const WINDOW_MIN: usize = 1 << 20;
pub(crate) const WINDOW_MAX: usize = 64 << 20;

/// Limits and timeouts. The defaults suit most programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TalkConfig {
    /// Maximum length of a message that is sent or accepted, in bytes: 1 KiB to 2 GiB (16 MiB).
    pub max_message: usize,
    /// Maximum number of links: 8 to 4096 (256). Beyond it, they take turns. Unknown members on one host can open half of them.
    ///
    /// An adapter replaces the default by half of the process's limit on file descriptors, up to 4096.
    pub max_links: usize,
    /// Time after which an idle link is closed: 1 s to 1 h (60 s).
    pub link_idle: Duration,
    /// Maximum number of members to which a broadcast or a change of key-values is sent directly: 2 to 1024 (64). With more, some of
    /// them forward it to the others.
    pub max_direct: usize,
    /// Maximum time for running handlers when this member leaves: up to 1 h (8 s).
    /// Messages get 8 s, or this time if it is longer. [`Talk::leave_within`](crate::Talk::leave_within) overrides both.
    pub leave_time: Duration,
    /// Gives messages of more than 1 MiB their own queue of 128 MiB to each member. Also publishes `max_message` in a register (off).
    pub long_messages: bool,
    /// Number of bytes that each sender may have on their way to this member: 1 to 64 MiB (8 MiB). They still arrive once an inbox
    /// is [full](crate::WhenFull). For a distant publisher, use twice the bandwidth times the round trip.
    pub backpressure_window: usize,
}

impl Default for TalkConfig {
    fn default() -> Self {
        Self {
            max_message: 16 << 20,
            max_links: 256,
            link_idle: Duration::from_secs(60),
            max_direct: 64,
            leave_time: Duration::from_secs(8),
            long_messages: false,
            backpressure_window: WINDOW,
        }
    }
}

impl TalkConfig {
    pub(crate) fn validate(&self) -> Result<(), TalkConfigError> {
        let check = |field, is_valid: bool, range| {
            if is_valid { Ok(()) } else { Err(TalkConfigError::OutOfRange { field, range }) }
        };
        check("max_message", (1 << 10..=2 << 30).contains(&self.max_message), "1 KiB to 2 GiB")?;
        check("max_links", (8..=4096).contains(&self.max_links), "8 to 4096")?;
        check("max_direct", (2..=1024).contains(&self.max_direct), "2 to 1024")?;

        check(
            "backpressure_window",
            (WINDOW_MIN..=WINDOW_MAX).contains(&self.backpressure_window),
            "1 MiB to 64 MiB",
        )?;
        let hour = Duration::from_secs(3_600);
        check("link_idle", (Duration::from_secs(1)..=hour).contains(&self.link_idle), "1 s to 1 h")?;
        check("leave_time", self.leave_time <= hour, "at most 1 h")
    }
}

/// The error when enabling messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TalkConfigError {
    /// A field of [`TalkConfig`] is out of range.
    #[error("{field} must be {range}")]
    OutOfRange {
        /// Name of the field.
        field: &'static str,
        /// Valid range, as text.
        range: &'static str,
    },
    /// The topics of this member cannot be published, because the node has no room for another register.
    #[error("cannot publish the topics of this member: {0}")]
    Register(RegisterError),
}
