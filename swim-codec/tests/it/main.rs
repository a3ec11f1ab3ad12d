//! Tests of the wire format through the public API.

mod channels;
mod frames;
mod golden;
mod identifiers;
mod identities;
mod keyrings;
mod messages;
mod replay;
mod samples;
mod seals;
mod snapshots;
mod streams;
mod watches;
