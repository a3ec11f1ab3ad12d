//! The messages of locks. Each may be lost, delayed or repeated. `docs/wire.md` has their layouts.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::header::Id;
use crate::locks::types::{NAME_MAX, TICKET_MAX, VoterState};

/// Maximum number of claims of a member.
pub(super) const CLAIMS_MAX: usize = 4_096;
/// Maximum number of claims that a voter keeps, of all members.
pub(super) const QUEUED_MAX: usize = 65_536;
/// Maximum size of an encoded [`Claim`] or [`Row`], in bytes.
pub(super) const CLAIM_BYTES: usize = NAME_MAX + 48;

/// A message, with the digest of the sender's settings.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Envelope {
    pub(super) digest: u64,
    pub(super) message: Message,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Message {
    Claims(Claims),
    Verdicts(Verdicts),
    /// The request of a voter without a counter, in this run.
    CounterRequest {
        run: u64,
    },
    Counter(Counter),
    ListRequest {
        run: u64,
        listing: u64,
    },
    List {
        run: u64,
        listing: u64,
        rows: Vec<Row>,
    },
    /// The response to a request with another digest: the sender's settings, in words.
    Mismatch {
        run: u64,
        settings: String,
    },
}

/// All claims of a run. A claim that is missing is released.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Claims {
    pub(super) request: RequestTag,
    /// Sorted by id.
    pub(super) claims: Vec<Claim>,
}

/// Identifies [`Claims`]. The response repeats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct RequestTag {
    /// A random number for each start of the member, and each group of its claims. Unlike an epoch, it depends on no clock.
    pub(super) run: u64,
    pub(super) seq: u64,
    /// Time of sending, in nanoseconds. Only the sender reads it.
    pub(super) sent: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) id: u64,
    pub(super) name: String,
    /// 0 until a voter has given one.
    pub(super) ticket: u64,
    pub(super) is_held: bool,
}

/// A voter's verdicts on the latest claims of a member. It sends them again whenever one changes.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Verdicts {
    pub(super) request: RequestTag,
    pub(super) state: VoterState,
    /// By the id of the claim.
    pub(super) verdicts: Vec<(u64, Verdict)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) enum Verdict {
    /// No other claim gets this voter's grant for a lease from the arrival of the request, unless this one is released.
    Granted,
    /// The claim is queued, behind this holder if the voter knows one.
    Wait(Option<Id>),
    /// The claim needs this new ticket.
    Take(u64),
    /// The voter has no room for the claim.
    Full,
}

/// The response to [`Message::CounterRequest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Counter {
    pub(super) run: u64,
    pub(super) value: u64,
    /// Whether the value is at least each token that the sender has granted, in any of its runs.
    pub(super) is_certain: bool,
}

/// A claim in a voter's queue.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) member: Id,
    pub(super) run: u64,
    pub(super) claim: Claim,
}

pub(super) fn is_valid_name(name: &str) -> bool {
    (1..=NAME_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

impl Claim {
    fn is_valid(&self) -> bool {
        is_valid_name(&self.name) && self.ticket <= TICKET_MAX && (self.ticket > 0 || !self.is_held)
    }
}

impl Envelope {
    /// Returns `None` unless a correct member can have sent these bytes.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        if bytes.len() > (QUEUED_MAX + 1) * CLAIM_BYTES {
            return None;
        }
        let envelope: Self = postcard::from_bytes(bytes).ok()?;
        let is_valid = match &envelope.message {
            Message::Claims(Claims { claims, .. }) => {
                claims.len() <= CLAIMS_MAX
                    && claims.is_sorted_by(|a, b| a.id < b.id)
                    && claims.iter().all(Claim::is_valid)
            }
            Message::Verdicts(Verdicts { verdicts, .. }) => {
                let is_valid = |&(_, verdict): &(u64, Verdict)| match verdict {
                    Verdict::Take(ticket) => (1..=TICKET_MAX).contains(&ticket),
                    Verdict::Granted | Verdict::Wait(_) | Verdict::Full => true,
                };
                verdicts.len() <= CLAIMS_MAX && verdicts.iter().all(is_valid)
            }
            Message::Counter(counter) => counter.value <= TICKET_MAX,
            Message::List { rows, .. } => {
                rows.len() <= QUEUED_MAX && rows.iter().all(|row| row.claim.is_valid())
            }
            // It is shown to people.
            Message::Mismatch { settings, .. } => {
                settings.len() <= 2_048 && !settings.contains(char::is_control)
            }
            Message::CounterRequest { .. } | Message::ListRequest { .. } => true,
        };
        is_valid.then_some(envelope)
    }
}

#[cfg(test)]
mod tests {
    use alloc::{format, vec};

    use super::*;
    use crate::locks::types::LockSettings;

    #[test]
    fn the_example_of_the_wire_format_has_the_bytes_on_its_page() {
        let digest = LockSettings::new(["c", "a", "b"], LockSettings::DEFAULT_LEASE).unwrap().digest();
        let claims = vec![Claim { id: 2, name: "job".into(), ticket: 7, is_held: true }];
        let message = Message::Claims(Claims { request: RequestTag { run: 9, seq: 1, sent: 5 }, claims });
        let bytes = postcard::to_vec(&Envelope { digest, message }).unwrap();
        let hex = bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
        let mut lines = include_str!("../../../docs/wire.md").lines();
        assert!(lines.any(|line| line.replace(' ', "") == hex), "{hex}");
    }
}
