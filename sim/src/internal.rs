//! Items for the program `sim`, for the tests of this crate, and for `adapter-sim`. They can change in any release.

pub use crate::engine::checker::{Brief, INTERRUPTED};
#[cfg(feature = "scenarios")]
pub use crate::{
    laws::messages::{Asked, Done, Ended, Exemption, Judgements, MemberRun, Note, Rules},
    play::jsonl::JsonLines,
    play::page,
    play::scenario::format::{Size, Time, nodes},
    play::scenario::parse::{BYTES_PER_PAIR, similar},
    play::scenario::report::fact,
    search::{channels, lossy, messages, networks, quality, swarm, table, thefts},
    world::attack,
};
