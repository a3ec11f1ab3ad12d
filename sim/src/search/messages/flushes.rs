//! Scenarios in which members flush or leave beside a fault: just before it, in its first instant, or while it lasts.

use super::Draw;
use crate::NodeId;
use crate::play::scenario::{Size, Time};

/// Time in which a member that finishes has left and its process has ended, in milliseconds, beyond its own bound.
const EXIT_MS: u64 = 15_000;

impl Draw {
    pub(super) fn flushes(&mut self) -> String {
        self.members = u32::try_from(self.rng.number(2..=5)).unwrap_or(2);
        for round in 0..self.rng.number(1..=3) {
            self.flush_beside_a_fault(round);
        }
        let max_direct = if self.rng.chance(0.1) { 2 } else { 64 };
        format!(", max_direct {max_direct}, inbox {}", self.reader())
    }

    fn flush_beside_a_fault(&mut self, round: u64) {
        // The first member stays, and keeps its address, so that the others can find it.
        let actor = self.other(NodeId(0));
        let actors = if self.rng.chance(0.3) { "everyone".into() } else { actor.to_string() };
        if self.rng.chance(0.7) {
            // Some faults hit only connections that exist.
            self.line(&format!("tell {actors} -> everyone 1"));
            self.now_ms += self.rng.scaled(10..=20_000);
        }
        let victim = if self.rng.chance(0.6) { actor } else { self.member() };
        let is_fault_first = self.rng.chance(0.7);
        if is_fault_first {
            self.hit(victim);
            self.pause_or_not(20_000);
        }
        for _ in 0..self.rng.number(1..=3) {
            let line = self.write_or_send(&actors, actor, round);
            self.line(&line);
        }
        if !is_fault_first {
            self.pause_or_not(5);
            self.hit(victim);
        }
        self.pause_or_not(2_000);
        let mut busy_ms = 0;
        let flushes = self.rng.chance(0.8);
        if flushes {
            busy_ms = if self.rng.chance(0.5) { 30_000 } else { self.rng.scaled(10..=60_000) };
            self.line(&format!("flush {actors} within {}", Time(busy_ms)));
        }
        if !flushes || self.rng.chance(0.4) {
            let within = self.rng.chance(0.4).then(|| self.rng.scaled(100..=30_000));
            let bound = within.map_or_else(String::new, |time| format!(" within {}", Time(time)));
            self.line(&format!("finish {actor}{bound}"));
            self.now_ms += busy_ms + within.unwrap_or(0) + EXIT_MS;
            self.line(&format!("launch {actor}"));
        }
        self.now_ms += self.rng.scaled(100..=60_000);
    }

    /// Half of the commands follow in the same instant.
    fn pause_or_not(&mut self, max_ms: u64) {
        if self.rng.chance(0.5) {
            self.now_ms += self.rng.scaled(1..=max_ms);
        }
    }

    fn hit(&mut self, member: NodeId) {
        let time = Time(self.rng.scaled(500..=60_000));
        let line = match self.rng.below(9) {
            0 => format!("reset {member}"),
            1 => self.streams(),
            2 => format!("blackhole {member}"),
            3 if member == NodeId(0) => format!("readdress {member} beside"),
            3 => format!("readdress {member}"),
            4 => format!("partition {member} | {} for {time}", self.other(member)),
            5 => format!("isolate {member} for {time}"),
            // All others are declared dead meanwhile.
            6 => format!("isolate {member} for {}", Time(self.rng.number(20_000..=60_000))),
            7 => self.bounce(),
            _ => String::new(),
        };
        self.line(&line);
    }

    fn write_or_send(&mut self, actors: &str, actor: NodeId, round: u64) -> String {
        let (count, bytes) = (self.rng.scaled(1..=20), Size(self.rng.scaled(8..=30_000)));
        match self.rng.below(6) {
            0 => format!("publish {actors} {count} of {bytes}"),
            1 => format!("tell {actors} -> {} {count} of {bytes}", self.to(actor)),
            2 => format!("ask {actors} -> {} 1 of {bytes}", self.to(actor)),
            3 => format!("broadcast {actors} {} of {bytes}", count.min(5)),
            4 => format!("store {actors} 1 of {bytes}"),
            _ => format!("state {actor} mode-{round} = 16 B"),
        }
    }
}
