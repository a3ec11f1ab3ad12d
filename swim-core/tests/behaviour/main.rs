//! The rules of a single node and of small clusters. The name of each test is the rule.
//!
//! Sections of two papers are cited: SWIM (Das, Gupta, Motivala: "SWIM: Scalable Weakly-consistent Infection-style
//! Process Group Membership Protocol", DSN 2002) and Lifeguard (Dadgar, Phillips, Currey: "Lifeguard: Local Health
//! Awareness for More Accurate Failure Detection", DSN-W 2018). `sim/tests/it/paper.rs` tests what they claim of whole
//! groups.

#![allow(unreachable_pub, reason = "shared by all test modules")]

mod allocation;
mod bad_input;
mod channels;
mod comparing;
mod coordinates;
mod events;
mod forged_claims;
mod gossip;
mod healing;
mod identities;
mod joining;
mod lab;
mod leaving;
mod lifeguard;
mod links;
mod loss;
mod merging;
mod names;
mod pauses;
mod probing;
mod reachability;
mod reconfiguring;
mod registers;
mod settings;
mod snapshot;
mod spreading;
mod stream_probing;
mod streams;
mod suspicion;
mod threats;
mod world;
mod zones;
