//! Lines about members that the log omits during an outage of their zone.
//!
//! The outage has one line at each end. A member whose failure was hidden returns without a line, too. If it stays away,
//! its trouble is printed instead.

use std::collections::BTreeSet;
use std::sync::Arc;

use swim_core::{Fact, Name};

use crate::sync::Mutex;

/// Clones share their state.
#[derive(Clone, Default)]
pub(super) struct HiddenLines(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    /// Members whose suspicion or failure is not in the log. Unlike those that an outage explains, they stay after its
    /// end, until they return or their trouble is printed.
    unlogged: BTreeSet<String>,
    /// The member that has just returned without a line. Its registers follow.
    returned: Option<String>,
}

impl HiddenLines {
    /// Records a fact, and returns whether its line is omitted. `is_in_outage` tells that of its member.
    pub(super) fn hides(&self, fact: &Fact, is_in_outage: bool) -> bool {
        let State { unlogged, returned } = &mut *self.0.lock();
        let Some(name) = fact.member().map(Name::as_str) else {
            // The lost events may include returns.
            if let Fact::Lagged { .. } = fact {
                unlogged.clear();
            }
            return false;
        };
        if let Fact::Updated { .. } = fact {
            return is_in_outage || returned.as_deref() == Some(name);
        }
        *returned = None;
        match fact {
            Fact::Suspected { .. } | Fact::Failed { .. } if is_in_outage => {
                unlogged.insert(name.into());
                true
            }
            Fact::Refuted { .. } | Fact::Joined { .. } => {
                *returned = unlogged.take(name);
                returned.is_some()
            }
            Fact::Failed { .. } | Fact::Left { .. } | Fact::Restarted { .. } | Fact::Forgotten { .. } => {
                unlogged.remove(name);
                false
            }
            _ => false,
        }
    }

    /// Returns whether the failure of a member is not in the log. The caller then prints it.
    pub(super) fn reveal(&self, name: &str) -> bool {
        self.0.lock().unlogged.remove(name)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use proptest::collection::vec;
    use proptest::prelude::*;
    use swim_core::{Epoch, Incarnation, Peer};

    use super::*;

    fn peer(number: usize) -> Peer {
        Peer {
            name: Name::new(&format!("db-{number}")).expect("a name"),
            addr: SocketAddr::from(([10, 0, 0, 1], 7946)).into(),
            epoch: Epoch::default(),
            incarnation: Incarnation::default(),
            state: swim_core::State::Alive,
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        /// In each step a member fails, returns, or has its trouble begin, during an outage or not.
        #[test]
        fn the_log_has_each_failure_that_outlasts_an_outage_and_no_return_without_one(
            steps in vec((0..3_usize, any::<bool>(), any::<bool>()), 0..40),
        ) {
            let hidden = HiddenLines::default();
            let (mut is_failed, mut is_logged) = ([false; 3], [false; 3]);
            for (number, is_in_outage, returns) in steps {
                let member = peer(number);
                let name = member.name.clone();
                if !is_failed[number] {
                    is_failed[number] = true;
                    is_logged[number] = !hidden.hides(&Fact::Failed { member, by: None }, is_in_outage);
                    prop_assert_eq!(is_logged[number], !is_in_outage);
                } else if returns {
                    is_failed[number] = false;
                    prop_assert_eq!(hidden.hides(&Fact::Joined { member }, false), !is_logged[number]);
                    let updated = Fact::Updated { member: name, key: "role".into(), value: None };
                    prop_assert_eq!(hidden.hides(&updated, false), !is_logged[number]);
                } else {
                    prop_assert_eq!(hidden.reveal(name.as_str()), !is_logged[number]);
                    is_logged[number] = true;
                }
            }
        }
    }
}
