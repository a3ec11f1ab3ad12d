//! A list of the locks, merged from the queues of most voters.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::header::Id;
use crate::locks::types::LockInfo;
use crate::locks::wire::{Claim, Row};

/// Time that the voters get to respond.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Listing {
    pub(super) until: Instant,
    /// Positions of the voters that have responded.
    pub(super) voters: BTreeSet<usize>,
    /// A voter with other settings, and those in words.
    pub(super) mismatch: Option<(MemberId, String)>,
    /// By member, run and id.
    claims: BTreeMap<(Id, u64, u64), Claim>,
}

impl Listing {
    pub(super) fn new(now: Instant) -> Self {
        Self { until: now + TIMEOUT, voters: BTreeSet::new(), mismatch: None, claims: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, voter: usize, rows: Vec<Row>) {
        if !self.voters.insert(voter) {
            return;
        }
        for Row { member, run, claim } in rows {
            // Both only rise, so this is the later state of the claim.
            let progress = |claim: &Claim| (claim.ticket, claim.is_held);
            let key = (member, run, claim.id);
            if self.claims.get(&key).is_none_or(|known| progress(known) < progress(&claim)) {
                self.claims.insert(key, claim);
            }
        }
    }

    /// Returns the locks, sorted by name.
    pub(super) fn locks(&self, name_of: impl Fn(MemberId) -> String) -> Vec<LockInfo> {
        let mut claims: Vec<_> = self.claims.iter().collect();
        claims.sort_by_key(|(_, claim)| (&claim.name, claim.ticket == 0, claim.ticket));
        let mut locks = Vec::new();
        for queue in claims.chunk_by(|(_, a), (_, b)| a.name == b.name) {
            let mut lock = LockInfo { name: queue[0].1.name.clone(), holder: None, waiters: Vec::new() };
            for &(&(member, _, _), claim) in queue {
                let member = name_of(MemberId::from_bytes(member));
                if claim.is_held {
                    // The largest token comes last.
                    lock.holder = Some((member, claim.ticket));
                } else {
                    lock.waiters.push(member);
                }
            }
            locks.push(lock);
        }
        locks
    }
}
