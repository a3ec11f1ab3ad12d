//! Combines deadlines, of which each may be absent.

use swim_core::Instant;

/// Drivers ask for the next deadline after each command, and an iterator's `min` takes several times as many instructions.
#[inline]
pub(crate) fn earliest(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        _ => a.or(b),
    }
}
