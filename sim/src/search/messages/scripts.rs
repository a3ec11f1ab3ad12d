//! Scenarios with scripts: members that start and act in the same instant, and leave in the next.

use super::Draw;
use crate::NodeId;
use crate::play::scenario::{Size, Time};

/// Maximum number of bytes that one command of a script sends to each receiver.
const BYTES_MAX: u64 = 3_000_000;
/// Time between two runs of a script, in milliseconds: most have ended by then.
const PAUSE_MS: std::ops::RangeInclusive<u64> = 1_000..=25_000;

impl Draw {
    /// Scripts run beside a few members, often on slow links, and sometimes with a late seed or a bad receiver.
    pub(super) fn scripts(&mut self) -> String {
        let stay = u32::try_from(self.rng.number(1..=4)).unwrap_or(1);
        let scripts = u32::try_from(self.rng.number(1..=2)).unwrap_or(1);
        let rate = self.rng.scaled(32_000..=2_000_000);
        let has_stores = self.rng.chance(0.6);
        let has_faults = self.rng.chance(0.3);
        let runs = self.rng.number(1..=4);
        self.members = stay;
        if has_stores {
            let bytes = Size(self.rng.scaled(8..=20_000));
            self.line(&format!("store everyone 1 of {bytes}"));
            self.now_ms += 6_000;
        }
        if self.rng.chance(0.7) {
            self.line(&format!("throttle {} for {}", Size(rate), Time(runs * PAUSE_MS.end())));
        }
        for _ in 0..runs {
            let script = NodeId(stay + u32::try_from(self.rng.below(scripts.into())).unwrap_or(0));
            self.run_script(script, rate, has_stores);
            if has_faults {
                self.fail_receiver();
            }
            self.now_ms += self.rng.number(PAUSE_MS);
        }
        self.members = stay + scripts;
        let max_direct = if self.rng.chance(0.1) { 2 } else { 64 };
        let inbox = if self.rng.chance(0.5) { "waits" } else { self.reader() };
        format!(", latecomers {scripts}, max_direct {max_direct}, inbox {inbox}")
    }

    fn run_script(&mut self, script: NodeId, rate: u64, has_stores: bool) {
        let cut_off = match self.rng.below(8) {
            0 => format!(" cut off for {}", Time(self.rng.scaled(100..=3_000))),
            1 => format!(" cut off for {}", Time(self.rng.scaled(3_000..=30_000))),
            _ => String::new(),
        };
        self.line(&format!("launch {script}{cut_off}"));
        if self.rng.chance(0.2) {
            // Only its last moment is short.
            self.now_ms += self.rng.scaled(10..=10_000);
        }
        for _ in 0..self.rng.number(1..=3) {
            let line = self.act(script, rate, has_stores);
            self.line(&line);
        }
        if self.rng.chance(0.3) {
            self.now_ms += self.rng.number(0..=50);
            let within = Time(self.rng.scaled(10..=20_000));
            self.line(&format!("flush {script} within {within}"));
        }
        let within = if self.rng.chance(0.3) {
            format!(" within {}", Time(self.rng.scaled(1..=30_000)))
        } else {
            String::new()
        };
        self.line(&format!("finish {script}{within}"));
    }

    /// Draws an operation, with up to as many bytes as the link carries in twelve seconds.
    fn act(&mut self, script: NodeId, rate: u64, has_stores: bool) -> String {
        let most = (12 * rate).min(BYTES_MAX);
        let total = if self.rng.chance(0.5) { self.rng.scaled(8..=most) } else { self.rng.number(8..=most) };
        let count = if self.rng.chance(0.4) { 1 } else { self.rng.scaled(1..=500) };
        let bytes = |max: u64| Size((total / count).clamp(8, max));
        let to = match self.rng.below(4) {
            0 => "any".into(),
            1 => "everyone".into(),
            _ => self.member().to_string(),
        };
        match self.rng.below(if has_stores { 7 } else { 5 }) {
            0 | 1 => format!("publish {script} {count} of {}", bytes(BYTES_MAX)),
            2 => format!("tell {script} -> {to} {count} of {}", bytes(BYTES_MAX)),
            3 => format!("broadcast {script} {} of {}", count.min(30), bytes(30_000)),
            4 => format!("ask {script} -> {to} {} of {}", count.min(4), bytes(200_000)),
            // A write sets three values.
            5 => format!("store {script} {} of {}", count.min(3), Size((total / 3).clamp(8, 600_000))),
            _ => format!("await stores {script}"),
        }
    }

    /// A receiver pauses, crashes or stops reading while a script runs.
    fn fail_receiver(&mut self) {
        let (member, time) = (self.member(), self.rng.scaled(500..=20_000));
        self.now_ms += self.rng.scaled(1..=2_000) - 1;
        match self.rng.below(3) {
            0 => self.line(&format!("read slowly {member} nothing for {}", Time(time))),
            1 => {
                let line = self.bounce();
                self.line(&line);
            }
            _ => self.line(&format!("isolate {member} for {}", Time(time))),
        }
    }
}
