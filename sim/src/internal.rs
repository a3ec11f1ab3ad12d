//! Items for the program `sim`. They can change in any release.

#[cfg(feature = "scenarios")]
pub use crate::play::scenario::format::{Size, Time, nodes};
