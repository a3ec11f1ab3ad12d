//! The error of a format.

use alloc::string::String;
use core::fmt;

/// The error when encoding or decoding a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CodecError(pub(crate) String);

impl CodecError {
    /// Creates an error with this message, for an own [`Format`](crate::Format).
    #[must_use]
    pub fn new(reason: &dyn fmt::Display) -> Self {
        Self(alloc::format!("{reason}"))
    }
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for CodecError {}
