//! The error of a format.

use alloc::string::String;
use core::fmt;

/// The error when encoding or decoding a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CodecError(pub(crate) String);

impl CodecError {
    /// Creates an error with this message, for an own [`Format`](crate::Format).
    #[must_use]
    pub fn new(reason: &dyn fmt::Display) -> Self {
        Self(alloc::format!("{reason}"))
    }
}
