//! Model checking of one member's values among three members: all orders of steps, within bounds. The properties are
//! the five rules of [`Copy`](crate::store::copy::Copy).
//!
//! Every step of a holder runs the real table (`holder`). `search` tries all orders of such steps, and skips states that
//! it has seen. Each update that the owner has sent may arrive at any time, any number of times, or never, so loss,
//! delay and duplication need no steps of their own. The member table of each holder follows the owner at its own pace,
//! with false deaths. From each state, the search also lets the cluster come to rest: once with the owner, once without.
//!
//! Limits of the model: time passes in ticks of 10 s; a message between the holders is lost or arrives at once; the
//! schedule of offers and retries is assumed to be fair, which the search of `sim` checks.

extern crate std;

mod holder;
mod search;

use std::println;

use self::holder::TICK;
use self::search::{Bounds, Checker};

#[track_caller]
fn check(bounds: Bounds) {
    let states = Checker::new(bounds).search();
    println!("{states} states");
    assert!(states > 1_000, "the search hardly began");
}

#[test]
fn the_rules_hold_while_copies_expire() {
    check(Bounds { runs: 1, writes: 2, keep: Some(2 * TICK), ..Bounds::default() });
}

#[test]
fn the_rules_hold_while_the_owner_restarts() {
    check(Bounds { runs: 2, writes: 2, ..Bounds::default() });
}

#[test]
fn the_rules_hold_while_the_owner_restarts_and_copies_expire() {
    check(Bounds { runs: 2, writes: 1, keep: Some(2 * TICK), ..Bounds::default() });
}

#[test]
fn the_rules_hold_while_copies_are_pruned_banned_and_evicted() {
    check(Bounds { runs: 1, writes: 1, keep: Some(2 * TICK), has_removals: true, ..Bounds::default() });
}

#[test]
fn the_rules_hold_for_values_of_unknown_provenance() {
    check(Bounds { runs: 2, writes: 1, has_unknown_provenance: true, ..Bounds::default() });
}

#[test]
fn the_rules_hold_after_a_forged_version() {
    check(Bounds { runs: 1, writes: 2, has_forger: true, ..Bounds::default() });
}

#[test]
fn the_rules_hold_while_a_forged_version_is_pruned_and_corrected() {
    check(Bounds { runs: 1, writes: 1, has_forger: true, has_removals: true, ..Bounds::default() });
}
