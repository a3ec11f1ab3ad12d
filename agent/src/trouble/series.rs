//! Selects the troubles that become metrics, so that the alert rules of all releases work.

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
        let cut_off = troubles.iter().find(|trouble| trouble.kind == TroubleKind::CutOff);
        let (Some(cut_off), Reach::Few { reached }) = (cut_off, evidence.connectivity.reach) else {
            return Self { troubles, missing: Vec::new() };
        };
        let missing = seen.unconfirmed().take(TROUBLES_MAX).map(|failure| failure.name.to_string()).collect();
        // The rules of 0.3.0 and before know no `cut-off`, and need a `failed` series for an alarm. Those of 0.4.0 know no
        // symptoms, and raise an alarm for each such member unless it is cut off. After an even split the members of both
        // sides are, so they can be named. A smaller side can only name itself.
        let is_even_split = 2 * (reached + 1) == seen.node.members().len() + seen.unconfirmed().count();
        if !is_even_split {
            let own = Trouble { is_symptom: true, ..Trouble::new(TroubleKind::Failed, &*cut_off.member) };
            troubles.retain(|trouble| !trouble.is_symptom);
            troubles.push(own);
        }
        Self { troubles, missing }
    }
}
