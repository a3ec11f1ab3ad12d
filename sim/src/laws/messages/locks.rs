//! The law of locks after faults. The search in `swim-talk/tests/it/locks` checks their guarantees during faults.

use std::collections::BTreeMap;

use swim_core::Instant;

use super::{MemberRun, MessageStep, Note, Parties};

/// State of the one lock that all programs claim.
#[derive(Default)]
pub(super) struct Lock {
    /// Start of each claim that has not been granted.
    claims: BTreeMap<MemberRun, Instant>,
    holder: Option<MemberRun>,
    token: Option<u64>,
}

/// Each claim is granted, to one member at a time, and with a larger token than the claims before it.
pub(super) fn lock(lock: &mut Lock, step: &MessageStep<'_>) -> Result<(), String> {
    let by = step.by;
    let fault = |since| step.fault(Parties::Around(by.member), since);
    match *step.note {
        Note::Claims => drop(lock.claims.insert(by, step.now)),
        Note::Locked { token } => {
            lock.claims.remove(&by);
            let holder = lock.holder.replace(by).filter(|holder| step.running.contains(holder));
            step.demand(holder.is_none(), None, || "gets a lock that another member holds".into())?;
            let before = lock.token.replace(token);
            step.demand(before < Some(token), None, || format!("gets the token {token} after a larger one"))?;
        }
        Note::Unlocked => lock.holder = None,
        Note::ClaimFailed { ref error } => {
            let since = lock.claims.remove(&by).unwrap_or(step.now);
            step.demand(false, fault(since), || format!("gets no lock without any fault: {error}"))?;
        }
        Note::Settled => {
            if let Some(&since) = lock.claims.get(&by) {
                step.demand(false, fault(since), || "still waits for a lock".into())?;
            }
        }
        _ => {}
    }
    Ok(())
}
