//! The laws of locks.

use super::{Facts, Law, Subject, Verdict};
use crate::history::{Claim, seconds};
use crate::{LEASE_MS, LOCK_WAIT_MS};

/// Returns the time and the token of a claim's grant.
fn grant(claim: &Claim) -> Option<(f64, u64)> {
    claim.result.as_ref().and_then(|(at, token)| Some((*at, *token.as_ref().ok()?)))
}

pub(super) fn judge(facts: &Facts<'_>, verdict: &mut Verdict) {
    let claims = &facts.history.claims;
    let mut grants: Vec<(f64, u64, usize)> = Vec::new();
    for (number, claim) in claims.iter().enumerate() {
        grants.extend(grant(claim).map(|(at, token)| (at, token, number)));
    }
    grants.sort_by(|a, b| a.0.total_cmp(&b.0));
    let violation = |number: usize, what: String| {
        let (claimant, began) = (facts.describe(claims[number].process), claims[number].began);
        (Subject::Claim(number), format!("the claim of {claimant} at {began:.3} s {what}"))
    };
    for (&(_, earlier_token, earlier), &(at, token, number)) in grants.iter().zip(grants.iter().skip(1)) {
        let until = claims[earlier].held_until;
        verdict.demand(Law::OneHolder, until <= at && earlier_token < token, || {
            violation(
                number,
                format!("has got token {token} at {at:.3} s; {earlier_token} was held until {until:.3} s"),
            )
        });
    }

    // Manual: "The holder reaches a majority directly, and restarts are at least one lease and 2 s apart."
    // Manual: "A majority of the voters responds."
    let voters = facts.plan.voters();
    let voters: Vec<usize> = voters.iter().flat_map(|name| facts.runs_of(name)).collect();
    let are_voters_up =
        |until: f64| facts.is_calm_until(until) && voters.iter().all(|&it| until < facts.ending(it));
    // Manual: "The very first grant requires all voters to run together for one lease"
    let ready = voters.iter().map(|&voter| facts.since(voter)).fold(0.0, f64::max) + 2.0 * seconds(LEASE_MS);
    // Manual: "No broadcasts are queued ahead."
    let queued = facts.transfer_time(facts.history.bytes_broadcast());
    // Manual: "If the voters do not respond, it fails after 1 s plus five round trips."
    // Manual: "[`LockError::NoMajority`] or [`LockError::Mismatch`] after 2 s"
    let reaches_voters = |process: usize, began: f64, end: f64| {
        // The join, the connection and the request take these round trips.
        8.0 * facts.round_trip + queued < 2.0
            && ready <= began
            && facts.is_in_cluster(process, began)
            && are_voters_up(end)
            && end < facts.ending(process)
    };
    for listing in facts.history.listings.iter().filter(|it| reaches_voters(it.process, it.began, it.at)) {
        verdict.demand(Law::Majority, listing.error.is_none(), || {
            let member = facts.describe(listing.process);
            (
                Subject::Run,
                format!("the listing of {member} at {:.3} s has got {:?}", listing.began, listing.error),
            )
        });
    }
    for (number, claim) in claims.iter().enumerate() {
        let Some((end, result)) = &claim.result else { continue };
        // Manual: "its waiting claims fail with `Leaving`"
        if facts.ending(claim.process) <= *end {
            continue;
        }
        // Manual: "**A try** is a claim with a zero timeout"
        let has_given_up =
            result.is_err() && !claim.is_try && end - claim.began < seconds(LOCK_WAIT_MS) - 0.001;
        verdict.demand(Law::Granted, !has_given_up, || {
            violation(number, format!("has failed early: {result:?}"))
        });
        if claim.is_try && reaches_voters(claim.process, claim.began, *end) {
            let has_majority = !matches!(result, Err(kind) if kind == "NoMajority");
            verdict.demand(Law::Majority, has_majority, || violation(number, format!("has got {result:?}")));
        }
        if !are_voters_up(end.max(claim.held_until) + seconds(LEASE_MS)) {
            continue;
        }
        // Manual: "A handler still running after the leave loses its lease"
        if result.is_ok() && facts.stays(claim.process) {
            verdict.demand(Law::Kept, !claim.is_lost, || violation(number, "has lost its lock".into()));
        }
        let known = claim.began.max(facts.since(claim.process)).max(ready) + facts.settle;
        if known >= *end {
            continue;
        }
        let others: Vec<_> = grants.iter().filter(|(at, ..)| known < *at && at < end).collect();
        let waiters = others.iter().map(|&&(at, ..)| {
            claims
                .iter()
                .filter(|it| it.began <= at && it.result.as_ref().is_none_or(|(end, _)| at <= *end))
                .count()
        });
        // The holder before each grant may not have claimed again yet.
        let (count, most) = (others.len(), 2 * (waiters.max().unwrap_or(0) + 1));
        verdict
            .demand(Law::Fair, count <= most, || violation(number, format!("has waited for {count} grants")));

        // Manual: "within one lease and 1 s after the holder or an earlier waiter crashes"
        let mut free = known;
        for other in claims.iter().filter(|other| other.began < *end && !std::ptr::eq(*other, claim)) {
            let process = facts.process(other.process);
            let until = match process.ended {
                Some(ended) if ended < *end => ended + seconds(LEASE_MS) + 1.0,
                _ if grant(other).is_some_and(|(at, _)| at < *end) => {
                    other.held_until.max(process.ending.unwrap_or(0.0).min(*end))
                }
                _ => 0.0,
            };
            free = free.max(if other.is_lost { *end } else { until });
        }
        if result.is_ok() || others.is_empty() {
            let idle = end - free;
            verdict.demand(Law::Granted, idle <= facts.settle + queued, || {
                violation(number, format!("has waited {idle:.3} s for a free lock"))
            });
        }
    }
}
