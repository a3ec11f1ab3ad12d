//! Tells members that TCP does not reach from those that respond too slowly.

use std::collections::BTreeMap;

use swim_core::Name;

use crate::trouble::{Trouble, TroubleKind};

/// Consecutive queries with the same outcome that make a trouble.
const QUERIES_MIN: u32 = 2;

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
}

impl SilentMembers {
    /// Records the result of a query to `queried` members, and returns the troubles.
    pub(crate) fn update(&mut self, own: &str, queried: usize, silent: Vec<(Name, Silence)>) -> Vec<Trouble> {
        let earlier = std::mem::take(&mut self.0);
        let mut troubles = Vec::new();
        for (name, silence) in silent {
            let mut misses = earlier.get(&name).copied().unwrap_or_default();
            misses.queries = misses.queries.saturating_add(1);
            misses.connections = match silence {
                Silence::NoConnection => misses.connections.saturating_add(1),
                Silence::Connects => 0,
            };
            if misses.connections >= QUERIES_MIN {
                troubles.push(Trouble::new(TroubleKind::TcpBlocked, name.as_str()));
            } else if misses.queries >= QUERIES_MIN {
                troubles.push(Trouble::new(TroubleKind::Slow, name.as_str()));
            }
            self.0.insert(name, misses);
        }
        // If several members are queried and none responds, this node is at fault. One connection proves that TCP passes.
        if troubles.len() > 1 && troubles.len() == queried {
            let connects = troubles.iter().any(|trouble| trouble.kind == TroubleKind::Slow);
            return vec![Trouble::new(
                if connects { TroubleKind::Slow } else { TroubleKind::TcpBlocked },
                own,
            )];
        }
        troubles
    }
}

#[cfg(test)]
mod tests {
    use super::Silence::{Connects, NoConnection};
    use super::*;

    /// Returns the troubles of `own` after rounds in which it has queried `a` and `b`.
    fn after(rounds: &[&[(&str, Silence)]]) -> Vec<String> {
        let (mut members, mut troubles) = (SilentMembers::default(), Vec::new());
        for round in rounds {
            let silent = round.iter().map(|(name, silence)| (Name::new(name).expect("a name"), *silence));
            troubles = members.update("own", 2, silent.collect());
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
}
