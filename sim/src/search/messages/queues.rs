//! Scenarios with queues: jobs of very different lengths for few handlers, and long messages on slow links.

use super::Draw;
use crate::NodeId;
use crate::play::scenario::{Size, Time};

impl Draw {
    pub(super) fn queues(&mut self) -> String {
        if self.rng.chance(0.75) { self.job_queue() } else { self.long_messages() }
    }

    /// Members submit batches of jobs, while workers start, leave and crash.
    fn job_queue(&mut self) -> String {
        let first = u32::try_from(self.rng.number(2..=6)).unwrap_or(2);
        let handlers = if self.rng.chance(0.6) { 1 } else { self.rng.number(2..=8) };
        let has_crashes = self.rng.chance(0.2);
        self.members = first;
        for _ in 0..self.rng.number(4..=14) {
            let line = match self.rng.below(10) {
                0 => {
                    self.members += 1;
                    "add 1".into()
                }
                1 | 2 => self.leave_for_a_while(),
                3 if has_crashes => self.bounce(),
                _ => self.submit(),
            };
            self.line(&line);
            self.now_ms += self.rng.scaled(1..=4_000) - 1;
        }
        self.members = first;
        format!(", handlers {handlers}")
    }

    fn submit(&mut self) -> String {
        let from = self.member();
        let job = self.rng.scaled(1..=8_000) - 1;
        let count = self.rng.scaled(1..=(20_000 / (job + 1)).min(200));
        let to = if self.rng.chance(0.85) { "any".into() } else { self.member().to_string() };
        let every = Time(if self.rng.chance(0.6) { 0 } else { self.rng.scaled(1..=2_000) / count });
        let (job, within) = (Time(job), Time(self.rng.scaled(2_000..=60_000)));
        format!("ask {from} -> {to} {count} every {every} with jobs of {job} within {within}")
    }

    fn leave_for_a_while(&mut self) -> String {
        let (member, down) = (self.other(NodeId(0)), self.rng.scaled(100..=10_000));
        if self.rng.chance(0.4) {
            // More than it can begin during its leave. Calls to any member would wait at their caller instead.
            let (from, job) = (self.other(member), Time(self.rng.scaled(2_000..=8_000)));
            self.line(&format!("ask {from} -> {member} 12 with jobs of {job} within 1 min"));
            self.now_ms += self.rng.scaled(1..=1_000);
        }
        if self.send_away(member, 10_000 + down) {
            format!("leave {member} with a job of 10 ms down {}", Time(down))
        } else {
            String::new()
        }
    }

    /// Some members send long messages to one, beside short ones on other topics.
    fn long_messages(&mut self) -> String {
        self.members = u32::try_from(self.rng.number(2..=4)).unwrap_or(2);
        let (to, rate) = (self.member(), self.rng.scaled(500_000..=4_000_000));
        self.line(&format!("throttle {} for 2 min", Size(rate)));
        for _ in 0..self.rng.number(1..=2) {
            // Up to 4 MiB, a queue has room for short messages beside it, however it orders them.
            let max = if self.rng.chance(0.5) { 4_100_000 } else { 8_000_000 };
            let (from, bytes) = (self.other(to), self.rng.number(4_000_000..=max));
            self.line(&format!("tell {from} -> {to} 1 of {}", Size(bytes)));
            self.now_ms += self.rng.scaled(1..=500);
            self.line(&format!("publish {from} 20 of 8 B every {}", Time(bytes * 50 / rate)));
            if self.rng.chance(0.4) {
                // Its caller gives up while it is on its way.
                let within = Time(self.rng.scaled(10..=3_000));
                self.line(&format!("ask {from} -> {to} 1 of {} within {within}", Size(bytes / 4)));
            }
        }
        ", inbox waits".into()
    }
}
