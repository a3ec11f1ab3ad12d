//! Selects the troubles that become metrics.

use crate::trouble::evidence::Reach;
use crate::trouble::{Evidence, Observation, TROUBLES_MAX, Trouble, TroubleKind, diagnose};

pub(crate) struct Series {
    /// `swim_trouble`
    pub(crate) troubles: Vec<Trouble>,
    /// `swim_member_missing`: members that a cut-off node does not reach, and that may be healthy.
    pub(crate) missing: Vec<String>,
}

impl Series {
    pub(crate) fn new(evidence: &Evidence, seen: &Observation<'_>) -> Self {
        let mut troubles = diagnose(evidence, seen);
        let is_cut_off = troubles.iter().any(|trouble| trouble.kind == TroubleKind::CutOff);
        if !is_cut_off || !matches!(evidence.connectivity.reach, Reach::Few { .. }) {
            return Self { troubles, missing: Vec::new() };
        }
        let missing = seen.unconfirmed().take(TROUBLES_MAX).map(|failure| failure.name.to_string()).collect();
        // One isolated node would otherwise export a failure of every healthy member.
        troubles.retain(|trouble| !trouble.is_symptom);
        Self { troubles, missing }
    }
}
