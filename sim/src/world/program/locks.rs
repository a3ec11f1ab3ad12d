//! The lock of a program: it claims the lock, holds it for a moment, and releases it.

use std::time::Duration;

use swim_core::Instant;
use swim_talk::{ClaimId, ClaimState, LockSettings};

use super::Program;
use crate::laws::messages::Note;

const NAME: &str = "job";
/// Voters grant nothing for one lease after their start, so it is short.
const LEASE: Duration = Duration::from_secs(2);
/// Time for which a program holds the lock. The claims of others arrive meanwhile.
const HOLD: Duration = Duration::from_millis(10);
/// Time in which all members of a small cluster have had their turns.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Numbers of the members that vote.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Voters([Option<u32>; 3]);

impl Voters {
    /// Returns the first three of these members, or the first one if there are fewer.
    pub(crate) fn among(mut members: impl Iterator<Item = u32>) -> Self {
        match [members.next(), members.next(), members.next()] {
            [first, _, None] => Self([first, None, None]),
            three => Self(three),
        }
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = u32> {
        self.0.into_iter().flatten()
    }
}

#[derive(Clone, Copy, Default)]
pub(super) enum Claim {
    #[default]
    None,
    Waiting(ClaimId),
    Held {
        claim: ClaimId,
        until: Instant,
    },
}

impl Claim {
    /// Returns when the program releases the lock.
    pub(super) fn next(self) -> Option<Instant> {
        if let Self::Held { until, .. } = self { Some(until) } else { None }
    }
}

impl Program {
    /// Starts to use locks, unless it does already. The member must know the voters.
    pub(super) fn open_locks(&mut self, now: Instant, voters: Voters) {
        let known = voters.iter().filter_map(|voter| self.talk.node().member_by_id(self.id_of(voter)));
        let names: Vec<String> = known.map(|voter| voter.name().to_string()).collect();
        if let Ok(settings) = LockSettings::new(names, LEASE) {
            // The claim then fails, which the laws see.
            let _refused = self.talk.open_locks(now, settings, None, now.since(Instant::ZERO));
        }
        self.step(now);
    }

    pub(super) fn claim_lock(&mut self, now: Instant) {
        self.note(Note::Claims);
        match self.talk.claim_lock(now, NAME, Some(TIMEOUT)) {
            Ok(claim) => self.claim = Claim::Waiting(claim),
            Err(error) => self.note(Note::ClaimFailed { error: error.to_string() }),
        }
        self.step(now);
    }

    /// Takes the next step with the claim. Returns whether there was one.
    pub(super) fn advance_claim(&mut self, now: Instant) -> bool {
        match self.claim {
            Claim::Waiting(claim) => match self.talk.claim_state(now, claim) {
                ClaimState::Held { token, .. } => {
                    self.note(Note::Locked { token });
                    self.claim = Claim::Held { claim, until: now + HOLD };
                }
                ClaimState::Ended(error) => {
                    self.note(Note::ClaimFailed { error: error.to_string() });
                    self.talk.release_claim(now, claim);
                    self.claim = Claim::None;
                }
                _ => return false,
            },
            Claim::Held { claim, until } if until <= now => {
                self.note(Note::Unlocked);
                self.talk.release_claim(now, claim);
                self.claim = Claim::None;
            }
            Claim::Held { .. } | Claim::None => return false,
        }
        true
    }
}
