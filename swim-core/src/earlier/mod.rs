//! Members of earlier releases, and the encoding that exists for their sake.
//!
//! They skip each kind of message that they do not know, so most of the protocol is the same for all. These parts are not:
//!
//! | from | a member can | known by | otherwise |
//! |---|---|---|---|
//! | 0.5 | accept a watch | its offer, which is part of that protocol | it is not watched |
//! | 0.6 | keep a watch alive | its keepalives | the watch is renewed, less and less often |
//! | 0.6 | take state channels as records | [`has_records`] | it reads and writes registers, which [`mirror`] translates |
//!
//! The module `earlier` of `swim-talk` has this table for the whole product.

pub(crate) mod mirror;

/// Returns whether a member takes state channels as records, by its response on a stream that has asked for them. From release
/// 0.6 on, that response has their checksum.
pub(crate) fn has_records(checksum: Option<u64>) -> bool {
    checksum.is_some()
}
