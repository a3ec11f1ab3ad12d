//! `sim quality`: measures the protocol against targets, for `docs/quality.txt`.
//!
//! Every figure is simulated time from fixed seeds, so the table is the same on every computer, and a change of the
//! protocol's behavior is a difference between two texts. The texts of the rows are part of that file.

mod busy;
mod designs;
mod detection;
mod exits;
mod false_positives;
mod gossip;
mod heal;
mod lossy;
mod papers;
mod silence;
mod zones;

use std::fmt;
use std::time::Duration;

use swim_core::Config;

use super::test_cluster::Samples;
pub(super) use false_positives::NodeTraffic;

/// Size of the clusters and number of the runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// About a minute in total.
    Quick,
    /// The committed table.
    Full,
}

impl Effort {
    fn pick<T>(self, quick: T, full: T) -> T {
        match self {
            Self::Quick => quick,
            Self::Full => full,
        }
    }
}

/// How a section is measured.
#[derive(Clone, Copy, Debug)]
struct Trial {
    effort: Effort,
    tolerated_pause: Option<Duration>,
}

impl Trial {
    fn pick<T>(self, quick: T, full: T) -> T {
        self.effort.pick(quick, full)
    }

    fn config(self) -> Config {
        Config::lan().with(|config| config.tolerated_pause = self.tolerated_pause)
    }
}

/// A section of the table.
#[derive(Clone, Copy, Debug)]
pub struct Measure {
    /// Short name.
    pub name: &'static str,
    /// Description below the name.
    pub about: &'static str,
    run: fn(Trial) -> Vec<Row>,
}

impl Measure {
    /// Measures the section.
    ///
    /// # Panics
    ///
    /// If a run violates a [law](crate::laws), which would make the figures meaningless.
    #[must_use]
    pub fn run(&self, effort: Effort) -> Vec<Row> {
        (self.run)(Trial { effort, tolerated_pause: None })
    }

    /// Measures the section with a [tolerated pause](Config::tolerated_pause) of 5 s, if it counts false deaths.
    ///
    /// # Panics
    ///
    /// Like [`run`](Self::run).
    #[must_use]
    pub fn run_with_tolerated_pause(&self, effort: Effort) -> Vec<Row> {
        (self.run)(Trial { effort, tolerated_pause: Some(silence::PAUSE) })
    }
}

/// All sections, in the order of the table.
pub const MEASURES: &[Measure] = &[
    Measure {
        name: "quiet",
        about: "no faults\nIn all sections nodes watch each other, as on all adapters.",
        run: |trial| false_positives::idle(trial.effort),
    },
    Measure {
        name: "detection",
        about: "a crash that no watch shows: first suspicion, and news of the death\n\
                A probe fails sooner than its timeout if all helpers say that they have no answer and the stream is refused. With streams\n\
                cut, the figures must agree with theory within 20 %.",
        run: |trial| detection::run(trial.effort),
    },
    Measure {
        name: "silence",
        about: "a host falls silent: dead everywhere, without and with a tolerated pause",
        run: |trial| silence::run(trial.effort),
    },
    Measure {
        name: "exits",
        about: "processes end while their hosts respond: dead everywhere\n\
                The nodes have a key.",
        run: exits::run,
    },
    Measure {
        name: "boot",
        about: "all start within 1 s through one seed: all know each other",
        run: |trial| gossip::boot(trial.effort),
    },
    Measure {
        name: "loss",
        about: "loss of datagrams for 120 s: (observer, subject) pairs falsely dead\n\
                With streams cut, a probe fails with the probability (1 - (1-p)^2)^3 * (1 - (1-p)^4)^6 at a loss of p.",
        run: false_positives::loss,
    },
    Measure {
        name: "slow",
        about: "slow members: C of 128 stand still for D, awake for D, again and again\n\
                Stopped members stand still. Held members run, but their packets are held back and come at once, as in Lifeguard's\n\
                experiment. Off is the same node with health_max 0 and suspicion_max_multiplier 1.",
        run: papers::lifeguard,
    },
    Measure { name: "rapid", about: "the scenarios of the Rapid paper", run: papers::rapid },
    Measure {
        name: "lossy",
        about: "a member loses packets: named everywhere\n\
                Half of the runs lose what the member sends, and half what it receives.",
        run: lossy::run,
    },
    Measure {
        name: "heal",
        about: "a split in two halves ends: all alive everywhere\n\
                A tombstone lasts a minute here, so that a split outlasts it. Members of the other side may be declared dead for a moment,\n\
                neighbours may not.",
        run: heal::run,
    },
    Measure {
        name: "pods",
        about: "the same where thousands came under new names and went",
        run: |trial| heal::among_dead_members(trial.effort),
    },
    Measure {
        name: "join",
        about: "a member joins: known everywhere",
        run: |trial| gossip::joins(trial.effort),
    },
    Measure {
        name: "leave",
        about: "members leave: Left everywhere",
        run: |trial| gossip::leaves(trial.effort),
    },
    Measure { name: "pause", about: "one process stands still", run: detection::pauses },
    Measure {
        name: "registers",
        about: "a register is set: known everywhere\n\
                The packets are those of one node in the 6.5 s from one change to the next, of which 13 are probes without loss.",
        run: |trial| gossip::registers(trial.effort),
    },
    Measure {
        name: "channels",
        about: "a state channel is written: known everywhere",
        run: |trial| gossip::channels(trial.effort),
    },
    Measure {
        name: "busy",
        about: "each member keeps rewriting a value: other news is known everywhere\n\
                Of key-values only the gossip is simulated, without their links.",
        run: |trial| busy::run(trial.effort),
    },
    Measure {
        name: "misses",
        about: "by gossip rounds alone, a change of a register never reaches some member",
        run: |trial| gossip::misses(trial.effort),
    },
    Measure {
        name: "restart",
        about: "kill and restart at n = 64: the new epoch alive everywhere",
        run: |trial| gossip::restarts(trial.effort),
    },
    Measure {
        name: "near",
        about: "calls to any member that leave the region of their caller",
        run: |trial| zones::near(trial.effort),
    },
    Measure {
        name: "zones",
        about: "three zones of 64 members, 100 ms between them, without and with the setting",
        run: zones::run,
    },
    Measure {
        name: "cost",
        about: "time, allocations and bytes per member are a computer's: docs/performance.txt, by `bench report`",
        run: |_| vec![],
    },
    Measure { name: "designs", about: "numbers that were compared", run: |trial| designs::run(trial.effort) },
];

/// A line of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The measurement, with its conditions.
    pub what: String,
    /// The required result; empty if there is none.
    pub target: String,
    /// The result.
    pub ours: String,
    /// The result of foca 2.0, as `docs/performance.txt` has it, if it is known.
    pub foca: &'static str,
    /// Number of independent runs or samples.
    pub samples: usize,
    /// Comparison of the result with its target.
    pub verdict: Verdict,
}

/// Comparison of a result with its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The target is met.
    Pass,
    /// The target is missed.
    Miss,
    /// The row has no target.
    Told,
}

impl Row {
    fn new(what: impl Into<String>, samples: usize, ours: impl Into<String>) -> Self {
        Self {
            what: what.into(),
            target: String::new(),
            ours: ours.into(),
            foca: "",
            samples,
            verdict: Verdict::Told,
        }
    }

    fn times(what: impl Into<String>, times: &Samples) -> Self {
        Self::new(what, times.len(), times.summary())
    }

    /// Adds a target, and whether it is met.
    fn demand(self, target: impl Into<String>, is_met: bool) -> Self {
        let verdict = if is_met { Verdict::Pass } else { Verdict::Miss };
        Self { target: target.into(), verdict, ..self }
    }

    /// Adds a result to compare with, which is not a target.
    fn beside(self, other: impl Into<String>) -> Self {
        Self { target: other.into(), ..self }
    }

    fn foca(self, foca: &'static str) -> Self {
        Self { foca, ..self }
    }

    /// Returns the names of the columns, aligned with the rows.
    #[must_use]
    pub fn heading() -> String {
        line("what", "target", "ours", "foca", "samples", "")
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verdict = match self.verdict {
            Verdict::Pass => "pass",
            Verdict::Miss => "MISS",
            Verdict::Told => "",
        };
        let samples = self.samples.to_string();
        f.write_str(&line(&self.what, &self.target, &self.ours, self.foca, &samples, verdict))
    }
}

fn line(what: &str, target: &str, ours: &str, foca: &str, samples: &str, verdict: &str) -> String {
    let line = format!("{what:<68} {target:<34} {ours:<46} {foca:>7} {samples:>8}  {verdict}");
    line.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missed_target_is_marked() {
        let row = Row::new("deaths", 3, "7").demand("<= 5", false);
        assert_eq!(row.verdict, Verdict::Miss);
        assert!(row.to_string().ends_with("MISS"), "{row}");
        assert!(row.demand("<= 9", true).to_string().ends_with("pass"));
    }
}
