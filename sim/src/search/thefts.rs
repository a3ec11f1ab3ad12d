//! Scenarios in which an attacker has the files of one member: its identity, and the key that all members share.
//!
//! | phase | what happens | what must hold |
//! |---|---|---|
//! | theft | the thief uses the identity and the names of others, accuses, invents, writes registers, and repeats what it recorded | no message in another name counts as proven |
//! | ban | one member is given the ban, while some may be cut off, or restart from a snapshot | all know it within ten seconds; with loss, a partition or a new address, within two minutes |
//! | after it | the thief continues | nothing that it sends changes a table or is delivered |
//! | return | the host gets a new identity, and a new member joins | all members agree, and answer each other |
//! | progress | the thief continues, and all members call, publish, write, take a lock and flush | the laws of messages |

use std::fmt::Write as _;

use crate::play::scenario::{Scenario, Time, nodes};
use crate::{NodeId, Rng, Seed};

/// The child of a run's seed that decides its scenario.
const CHILD: u64 = 45;

/// The scenario of this seed.
#[must_use]
pub fn draw(seed: u64) -> Scenario {
    Scenario::parse(&format!("theft-{seed}"), &text(seed), None).expect("every command is valid")
}

/// Its text, as in the file of a scenario.
#[must_use]
pub fn text(seed: u64) -> String {
    let rng = &mut Rng::new(Seed::from(seed).child(CHILD));
    let members = u32::try_from(rng.number(4..=8)).unwrap_or(4);
    let mut order: Vec<_> = (0..members).map(NodeId).collect();
    rng.shuffle(&mut order);
    let [stolen, told, away, renewed] = [order[0], order[1], order[2], order[3]];
    let mut theft = Theft {
        members,
        stolen,
        told,
        suite: ["hmac", "chacha", "aes"][rng.index(3)],
        loss_percent: if rng.chance(0.5) { 0 } else { rng.number(1..=20) },
        max_direct: if rng.chance(0.5) { 2 } else { 64 },
        renewed: rng.chance(0.3).then_some(renewed),
        host_runs: !rng.chance(0.7),
        every_ms: rng.number(5..=200),
        moved: rng.chance(0.3).then_some(renewed),
        until_ban_ms: rng.number(500..=10_000),
        away: rng.chance(0.3).then_some(away),
        cut: Vec::new(),
        cut_ms: 0,
    };
    if rng.chance(0.3) {
        theft.cut = order[2..].iter().copied().take(rng.index(members as usize / 2) + 1).collect();
        theft.cut_ms = rng.number(1_000..=30_000);
    }
    theft.text(seed) + "expect progress\n"
}

/// A theft, and what else happens.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Theft {
    members: u32,
    suite: &'static str,
    loss_percent: u64,
    max_direct: u32,
    /// Gets a new identity before the theft, so that the thief knows an outdated certificate.
    renewed: Option<NodeId>,
    stolen: NodeId,
    /// Whether the stolen host runs beside the thief.
    host_runs: bool,
    /// Interval at which the thief acts.
    every_ms: u64,
    /// Gets a new address during the theft.
    moved: Option<NodeId>,
    until_ban_ms: u64,
    /// Is given the ban.
    told: NodeId,
    /// Is down while the ban spreads, and restarts from an earlier snapshot.
    away: Option<NodeId>,
    /// Members that are cut off while the ban spreads, and for how much longer.
    cut: Vec<NodeId>,
    cut_ms: u64,
}

impl Theft {
    /// Returns the text of its scenario.
    fn text(&self, seed: u64) -> String {
        let Self { members, suite, loss_percent: loss, max_direct, stolen, told, ref cut, .. } = *self;
        let mut text = format!(
            "# seed {seed}: a thief among {members} members\n\n\
             cluster {members} sealed {suite} with identities, seed {seed}, max_direct {max_direct}, \
             links 1 ms to 5 ms loss {loss} %\nexpect agreement within 30 s\n"
        );
        let mut line = |line: &str| _ = writeln!(text, "{line}");
        if let Some(renewed) = self.renewed {
            line(&format!("renew {renewed}\nexpect agreement within 30 s"));
        }
        line("tell everyone -> everyone 600 of 8 B every 1 s\nbroadcast everyone 75 of 8 B every 8 s");
        if !self.host_runs {
            line(&format!("crash {stolen}"));
        }
        line(&format!("steal {stolen} every {} for 20 min", Time(self.every_ms)));
        if let Some(moved) = self.moved {
            // It notices that within this time.
            line(&format!("readdress {moved}\nrun 5 s"));
        }
        line(&format!("run {}", Time(self.until_ban_ms)));

        if let Some(away) = self.away {
            line(&format!("save {away}\ncrash {away}"));
        }
        let apart = nodes(&[&[stolen][..], cut].concat()).to_string();
        if !cut.is_empty() {
            line(&format!("partition {} | rest", nodes(cut)));
        }
        line(&format!("ban {stolen} at {told}"));
        // Where datagrams are lost, or a member has just moved, a thief can keep two members apart for a while: it claims
        // that they are elsewhere, and their known addresses do not respond.
        let within = if cut.is_empty() && loss == 0 && self.moved.is_none() { "10 s" } else { "2 min" };
        line(&format!("expect everyone but {apart} believes {stolen} banned within {within}"));
        if !cut.is_empty() {
            line(&format!("run {}\nreconnect", Time(self.cut_ms)));
        }
        if let Some(away) = self.away {
            line(&format!("recover {away}"));
        }
        line(&format!("expect everyone but {stolen} believes {stolen} banned within 2 min"));
        if self.away.is_some() {
            line(&format!("save {told}\nrecover {told}\nexpect {told} believes {stolen} banned"));
        }
        line("run 10 s");

        line(&format!("renew {stolen}\nexpect agreement within 3 min\nadd 1\nexpect agreement within 3 min"));
        if !cut.is_empty() {
            // A connection may resume as long after a partition as that lasted.
            line("run 40 s");
        }
        line("ask everyone -> everyone within 30 s\nexpect answer within 40 s");
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_is_a_scenario() {
        for seed in 0..depth::pick([20, 1_000]) {
            assert_eq!(draw(seed).seed(), Some(seed), "{}", text(seed));
        }
    }
}
