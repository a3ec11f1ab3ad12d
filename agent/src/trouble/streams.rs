//! Tells members that TCP does not reach from those that respond too slowly.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::Name;

use crate::trouble::{Trouble, TroubleKind};

/// Consecutive queries with the same outcome that make a trouble.
const QUERIES_MIN: u32 = 2;
/// A response within this time shows that the link of this node is not congested.
const PROMPT: Duration = Duration::from_secs(1);

/// Outcome of a query to a live member that has not responded in time.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Silence {
    /// A new connection to it has failed, too.
    NoConnection,
    /// It has greeted a new connection, so no firewall is in the way.
    Connects,
}

/// The members that did not respond to the last query.
#[derive(Default)]
pub(crate) struct SilentMembers(BTreeMap<Name, Misses>);

#[derive(Clone, Copy, Default)]
struct Misses {
    queries: u32,
    connections: u32,
    /// Queries to which another member has responded promptly.
    beside_prompt: u32,
}

impl SilentMembers {
    /// Records the result of a query to `queried` members, and returns the troubles. `quickest` is the time until the
    /// first response.
    pub(crate) fn update(
        &mut self,
        own: &str,
        queried: usize,
        quickest: Option<Duration>,
        silent: Vec<(Name, Silence)>,
    ) -> Vec<Trouble> {
        let earlier = std::mem::take(&mut self.0);
        // Of two members, neither can tell whose link is slow.
        let is_own_link_clear = queried == 1 || quickest.is_some_and(|time| time <= PROMPT);
        for (name, silence) in silent {
            let before = earlier.get(&name).copied().unwrap_or_default();
            let misses = Misses {
                queries: before.queries.saturating_add(1),
                connections: match silence {
                    Silence::NoConnection => before.connections.saturating_add(1),
                    Silence::Connects => 0,
                },
                beside_prompt: if is_own_link_clear { before.beside_prompt.saturating_add(1) } else { 0 },
            };
            self.0.insert(name, misses);
        }
        // If several members are queried and none responds, this node is at fault. One connection proves that TCP passes.
        if queried > 1 && self.0.values().filter(|misses| misses.queries >= QUERIES_MIN).count() == queried {
            let connects = self.0.values().any(|misses| misses.connections < QUERIES_MIN);
            let kind = if connects { TroubleKind::Slow } else { TroubleKind::TcpBlocked };
            return vec![Trouble::new(kind, own)];
        }
        let mut troubles = Vec::new();
        for (name, misses) in &self.0 {
            if misses.connections >= QUERIES_MIN {
                troubles.push(Trouble::new(TroubleKind::TcpBlocked, name.as_str()));
            } else if misses.beside_prompt >= QUERIES_MIN {
                troubles.push(Trouble::new(TroubleKind::Slow, name.as_str()));
            }
        }
        troubles
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::Silence::{Connects, NoConnection};
    use super::*;

    /// Returns the troubles of `own` after rounds in which it has queried `a` and `b`.
    fn after(rounds: &[&[(&str, Silence)]]) -> Vec<String> {
        let (mut members, mut troubles) = (SilentMembers::default(), Vec::new());
        for round in rounds {
            let silent = round.iter().map(|(name, silence)| (Name::new(name).expect("a name"), *silence));
            troubles = members.update("own", 2, (round.len() < 2).then_some(PROMPT), silent.collect());
        }
        troubles.iter().map(|trouble| format!("{} {}", trouble.kind.as_str(), trouble.member)).collect()
    }

    #[test]
    fn a_firewall_is_blamed_only_if_connections_fail() {
        let (blocked, slow) = (("a", NoConnection), ("a", Connects));
        assert_eq!(after(&[&[blocked], &[], &[blocked]]), [""; 0]);
        assert_eq!(after(&[&[blocked], &[blocked]]), ["tcp-blocked a"]);
        assert_eq!(after(&[&[slow], &[slow]]), ["slow a"]);
        assert_eq!(after(&[&[slow], &[blocked]]), ["slow a"]);
        assert_eq!(after(&[&[blocked, ("b", NoConnection)][..]; 2]), ["tcp-blocked own"]);
        assert_eq!(after(&[&[blocked, ("b", Connects)][..]; 2]), ["slow own"]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        /// Through a congested link, each response is late or missing.
        #[test]
        fn a_node_with_a_congested_link_calls_no_other_member_slow(
            rounds in vec(vec(proptest::option::of(1_001..5_000_u64), 3), 1..8),
        ) {
            let mut members = SilentMembers::default();
            for millis in rounds {
                let quickest = millis.iter().flatten().min().copied().map(Duration::from_millis);
                let silent = ["a", "b", "c"].into_iter().zip(millis).filter(|(_, millis)| millis.is_none());
                let silent = silent.map(|(name, _)| (Name::new(name).expect("a name"), Connects));
                let troubles = members.update("own", 3, quickest, silent.collect());
                prop_assert!(troubles.iter().all(|trouble| trouble.member == "own"), "{:?}", troubles);
            }
        }
    }
}
