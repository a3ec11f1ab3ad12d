//! Scenarios in which members write to state channels. In some, the dates of members are wrong by a day.
//!
//! | phase | what happens | what must hold |
//! |---|---|---|
//! | faults | members write under faults of all kinds, some in the instant of their start, and leave in the next | the laws `lasts` and `later` |
//! | recovery | the faults end | all read the same, and then only probe |
//! | single writes | by a member that has just started, or leaves at once; sometimes behind a firewall | all read that value |
//! | restarts | all members are replaced, or start from their snapshots at once | the value is still there |

use std::fmt::Write as _;

use crate::play::scenario::{FaultDraws, Scenario, Time, nodes};
use crate::search::swarm::WATCHED;
use crate::{NodeId, Rng, Seed};

/// The child of a run's seed that decides its scenario.
const CHILD: u64 = 46;

/// Returns the scenario of this seed.
#[must_use]
pub fn draw(seed: u64) -> Scenario {
    Scenario::parse(&format!("channels-{seed}"), &text(seed), None).expect("every command is valid")
}

/// Returns its text, as in the file of a scenario.
#[must_use]
pub fn text(seed: u64) -> String {
    let rng = &mut Rng::new(Seed::from(seed).child(CHILD));
    let most = if rng.chance(0.1) { 16 } else { 6 };
    let count = u32::try_from(rng.number(2..=most)).unwrap_or(2);
    let loss = if rng.chance(0.4) { 0 } else { rng.number(1..=30) };
    let mut settings =
        vec![format!("seed {seed}"), format!("links 1 ms to {} loss {loss} %", Time(rng.number(2..=50)))];
    if rng.chance(0.3) {
        settings.push("wrong_dates".into());
    }
    if rng.chance(WATCHED) {
        settings.push("watches".into());
    }
    if rng.chance(0.2) {
        settings.push(format!("name_bytes {}", rng.number(8..=255)));
    }
    let suites = rng.chance(0.3).then_some(["aes", "hmac"]);
    let mut text = format!(
        "# seed {seed}: {count} members with state channels\n\ncluster {count}{} with {}\nexpect meeting\n",
        if suites.is_some() { " sealed aes" } else { "" },
        settings.join(", ")
    );

    let time_ms = rng.number(10_000..=90_000);
    let mut draws = FaultDraws::new(rng, count, 0);
    (draws.core, draws.suites, draws.has_channels) = ((0..count).map(NodeId).collect(), suites, true);
    text += &draws.draw(time_ms);
    text += "expect recovery\n";

    let mut story = Story { rng, count, text, value: "nothing".into(), firewall: None };
    story.tell();
    story.text
}

/// The phases after the recovery, in which one write follows the other.
struct Story<'a> {
    rng: &'a mut Rng,
    count: u32,
    text: String,
    /// The last write to the channel `mode`.
    value: String,
    firewall: Option<Firewall>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Firewall {
    OnlyStreams,
    OnlyDatagrams,
}

impl Story<'_> {
    fn tell(&mut self) {
        // The recovery has killed some members, and moved one.
        for node in (0..self.count).map(NodeId) {
            self.line(&format!("start {node} through n0"));
        }
        self.settle();
        self.firewall = match self.rng.below(10) {
            0 => Some(Firewall::OnlyStreams),
            // A host with two addresses needs a stream to join.
            1 if !self.text.contains(" beside") => Some(Firewall::OnlyDatagrams),
            _ => None,
        };
        match self.firewall {
            Some(Firewall::OnlyStreams) => self.line("only streams"),
            Some(Firewall::OnlyDatagrams) => self.line("only datagrams"),
            None => {}
        }
        for round in 0..self.rng.number(2..=5) {
            self.write(round);
        }
        self.firewall = None;
        self.line("repair");
        self.settle();
        if self.rng.chance(0.5) {
            for node in (0..self.count).map(NodeId) {
                self.restart(node);
                self.line("expect agreement within 1 min");
            }
        } else {
            self.line("save everyone\ncrash everyone\nrecover everyone");
        }
        self.expect_value("0 s");
    }

    fn write(&mut self, round: u64) {
        let has_streams = self.firewall != Some(Firewall::OnlyDatagrams);
        let node = NodeId(u32::try_from(self.rng.below(self.count.into())).unwrap_or(0));
        self.value = format!("v{round}");
        if self.rng.chance(0.2) {
            self.value = "nothing".into();
        }
        let starts = self.rng.chance(0.7);
        if starts {
            if self.rng.chance(0.3) {
                let time = Time(self.rng.number(1..=1_500));
                self.line(&format!("isolate {node} for {time}"));
            }
            self.restart(node);
        }
        self.line(&format!("state {node} mode = {}", self.value));
        // Without streams, a join takes longer than a leave waits for it.
        let leaves = self.rng.chance(0.6) && (has_streams || !starts);
        if leaves {
            self.line(&format!("leave {node}"));
        }
        self.expect_value("1 min");
        if leaves {
            self.line("run 10 s");
            self.restart(node);
        }
        self.settle();
        self.expect_value("0 s");
    }

    fn restart(&mut self, node: NodeId) {
        let others: Vec<_> = (0..self.count).map(NodeId).filter(|&other| other != node).take(3).collect();
        self.line(&format!("restart {node} through {}", nodes(&others)));
    }

    fn settle(&mut self) {
        match self.firewall {
            // Tables may never agree then: a member's registers can exceed a response in datagrams.
            Some(_) => self.line("run 1 min"),
            None => self.line("expect agreement within 3 min\nrun 5 s"),
        }
    }

    fn expect_value(&mut self, within: &str) {
        self.line(&format!("expect everyone reads state mode = {} within {within}", self.value));
    }

    fn line(&mut self, line: &str) {
        let _infallible = writeln!(self.text, "{line}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_seed_is_a_scenario() {
        for seed in 0..depth::pick([20, 300]) {
            assert_eq!(draw(seed).seed(), Some(seed), "{}", text(seed));
        }
    }
}
