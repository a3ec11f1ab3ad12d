//! Scenarios in which members exchange messages under random faults.
//!
//! After all faults, every member must have received all messages to it, or know how many it missed. Members run programs that
//! send, receive, call and respond, and record notes. Laws compare these with the guarantees in docs/messaging.md.

mod flushes;
mod queues;
mod scripts;

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::play::scenario::{Scenario, Size, Time};
use crate::search::swarm::{WATCHED, draw_uptime};
use crate::world::program::{PUBLISHED, Reader};
use crate::{NodeId, Rng, Seed};

/// Child of a run's seed that decides its scenario.
const CHILD: u64 = 28;
/// Seeds with this remainder have a large cluster.
const LARGE: u64 = 6;
const LARGE_MODULUS: u64 = 8;
/// Seeds with this remainder have key-values of members that come and go.
const STORES: u64 = 3;
/// Seeds with this remainder have members that live for a second.
const SCRIPTS: u64 = 5;
/// Seeds with this remainder have a job queue, or long messages on slow links.
const QUEUES: u64 = 7;
/// Seeds with this remainder have flushes and leaves beside faults.
const FLUSHES: u64 = 1;
/// Number of commands, with pauses.
const STEPS: usize = 12;
/// Maximum number of bytes that one command sends to all receivers together.
const BYTES_MAX: u64 = 20_000_000;

const COMMANDS: [fn(&mut Draw) -> String; 13] = [
    Draw::publish,
    Draw::send,
    Draw::chat,
    Draw::broadcast,
    Draw::ask,
    Draw::store,
    Draw::read_slowly,
    Draw::bounce,
    Draw::leave,
    Draw::cut,
    Draw::readdress,
    Draw::black_hole,
    Draw::throttle,
];

/// Returns the scenario of this seed.
#[must_use]
pub fn draw(seed: u64) -> Scenario {
    Scenario::parse(&format!("messages-{seed}"), &text(seed), None).expect("every command is valid")
}

/// Returns its text, as in the file of a scenario.
#[must_use]
pub fn text(seed: u64) -> String {
    let rng = Rng::new(Seed::from(seed).child(CHILD));
    let mut draw = Draw { rng, members: 0, now_ms: 0, away: BTreeMap::new(), lines: String::new() };
    let is_large = seed % LARGE_MODULUS == LARGE;
    let settings = match seed % LARGE_MODULUS {
        LARGE => draw.large_cluster(),
        SCRIPTS => draw.scripts(),
        FLUSHES => draw.flushes(),
        QUEUES => draw.queues(),
        STORES => draw.changing_cluster(),
        _ => draw.small_cluster(),
    };
    let Draw { mut rng, members, lines, .. } = draw;
    let sealed = if rng.chance(0.2) { " sealed" } else { "" };
    let latency = if is_large && rng.chance(0.4) { Time(rng.scaled(1..=100)) } else { Time(1) };
    let loss = if rng.chance(0.3) { rng.number(1..=10) } else { 0 };
    let watches = if rng.chance(WATCHED) { ", watches" } else { "" };
    let uptime = draw_uptime(seed).map(|uptime| format!(", {uptime}")).unwrap_or_default();
    format!(
        "# seed {seed}: {members} members that exchange messages\n\n\
         cluster {members}{sealed} with seed {seed}{settings}{watches}{uptime}, links {latency} loss {loss} %\nrun 10 s\n{lines}expect recovery\n"
    )
}

struct Draw {
    rng: Rng,
    members: u32,
    now_ms: u64,
    /// Members that are down or leave, with the time until they are back.
    away: BTreeMap<NodeId, u64>,
    lines: String,
}

impl Draw {
    /// Many members send their first messages to one member, or receive theirs from one, at the same time.
    fn large_cluster(&mut self) -> String {
        self.members = u32::try_from(self.rng.scaled(40..=200)).unwrap_or(40);
        let on_one_host = [0, self.members / 2, self.members, self.members][self.rng.index(4)];
        let to = self.member();
        if self.rng.chance(0.3) {
            let by = self.rng.number(1..=5);
            self.line(&format!("slow {to} by {by} ms"));
        }
        for _ in 0..self.rng.number(1..=2) {
            let (count, bytes) = (self.rng.scaled(1..=20), Size(self.rng.scaled(16..=4_000)));
            let tells = self.rng.chance(0.8);
            if tells {
                self.line(&format!("tell everyone but {to} -> {to} {count} of {bytes}"));
            }
            if !tells || self.rng.chance(0.3) {
                let calls = self.rng.number(1..=3);
                self.line(&format!("ask everyone but {to} -> {to} {calls} of {bytes}"));
            }
            self.now_ms += self.rng.scaled(1..=10_000);
        }
        if self.rng.chance(0.3) {
            let (count, bytes, from) =
                (self.rng.scaled(1..=10), Size(self.rng.scaled(8..=1_000)), self.member());
            self.line(&format!("publish {from} {count} of {bytes}"));
        }
        format!(", on_one_host {on_one_host}, inbox {}", self.reader())
    }

    /// Owners of key-values pause, restart, stay away, and are replaced under new names. The first member stays.
    fn changing_cluster(&mut self) -> String {
        let first = u32::try_from(self.rng.number(3..=7)).unwrap_or(3);
        self.members = first;
        let bytes = self.rng.scaled(100..=4_000);
        let has_limits = self.rng.chance(0.5);
        let mut settings = if has_limits { self.store_limits(bytes) } else { String::new() };
        self.line(&format!("store everyone 1 of {}", Size(bytes)));
        for _ in 0..STEPS {
            self.now_ms += self.rng.scaled(10..=30_000);
            let member = self.other(NodeId(0));
            let line = match self.rng.below(13) {
                0 | 1 if has_limits => {
                    format!("store {member} 1 of {}", Size(self.rng.number(8..=bytes * 3 / 2)))
                }
                0 | 1 => self.store(),
                2 => format!("store {member} 1 for {}", Time(self.rng.scaled(100..=30_000))),
                3 => self.bounce(),
                4 => self.cut(),
                5 => self.throttle(),
                6 => {
                    self.line(&format!("pause {member}"));
                    self.now_ms += self.rng.scaled(100..=30_000);
                    format!("resume {member}")
                }
                7 => self.add_owner(bytes),
                8 => self.watch_slowly(bytes),
                kind if self.send_away(member, u64::MAX / 2) => {
                    self.depart(member, bytes);
                    if kind < 11 { self.add_owner(bytes) } else { String::new() }
                }
                _ => String::new(),
            };
            self.line(&line);
        }
        if self.rng.chance(0.4) {
            self.replace_late(bytes, &mut settings);
        }
        // A copy that is ahead of its owner's register is doubted after 10 s, if the owner is still considered alive.
        if self.rng.chance(0.5) {
            settings.push_str(", suspicion_multiplier 20");
            self.lines.push_str("run 2 min\n");
        }
        self.members = first;
        settings
    }

    /// Draws limits that the members reach with values of this length.
    fn store_limits(&mut self, bytes: u64) -> String {
        // Three values with their keys, and one that expires.
        let store = 3 * (bytes + 70) + 80;
        let others = u64::from(self.members - 1);
        let total = self.rng.number((others - 1) * store..=(others + 2) * store);
        let mut settings = format!(", store_limit {}", Size(total));
        if self.rng.chance(0.5) {
            let _ = write!(settings, ", store_member_limit {}", Size(store));
        }
        if self.rng.chance(0.3) {
            let _ = write!(settings, ", store_departed_limit {}", Size(self.rng.number(store..=4 * store)));
        }
        settings
    }

    /// A member with a new name starts, and writes.
    fn add_owner(&mut self, bytes: u64) -> String {
        self.line("add 1");
        self.members += 1;
        self.now_ms += self.rng.number(1_000..=3_000);
        format!("store {} 1 of {}", NodeId(self.members - 1), Size(bytes))
    }

    /// An owner departs, and a new member copies its values shortly before their time is over. No fault follows, which
    /// would excuse a late end.
    fn replace_late(&mut self, bytes: u64, settings: &mut String) {
        let keep = self.rng.number(20_000..=60_000);
        let _ = write!(settings, ", keep_departed {}", Time(keep));
        let member = self.other(NodeId(0));
        if self.send_away(member, u64::MAX / 2) {
            self.depart(member, bytes);
        }
        self.now_ms += self.rng.number(keep / 2..=keep);
        let line = self.add_owner(bytes);
        self.line(&line);
    }

    /// A member reads changes more slowly than all write them.
    fn watch_slowly(&mut self, bytes: u64) -> String {
        let (member, every) = (self.member(), self.rng.scaled(50..=1_000));
        self.line(&format!("watch slowly {member} every {} for {}", Time(every), Time(30 * every)));
        format!("store everyone 12 of {} every {}", Size(bytes), Time(2 * every))
    }

    /// An owner writes for the last time, perhaps while only some members can hear it, and stays away.
    fn depart(&mut self, member: NodeId, bytes: u64) {
        if self.rng.chance(0.7) {
            let (other, time) = (self.other(member), Time(self.rng.scaled(500..=40_000)));
            let rest = (0..self.members).map(NodeId).filter(|node| ![member, other].contains(node));
            let rest: Vec<_> = rest.map(|node| node.to_string()).collect();
            let side = if self.rng.chance(0.5) { format!("{member}, {other}") } else { member.to_string() };
            self.line(&format!("partition {side} | {} for {time}", rest.join(", ")));
            self.now_ms += self.rng.scaled(1..=10_000);
        }
        let lease = if self.rng.chance(0.4) { " for 10 s" } else { "" };
        self.line(&format!("store {member} 2 of {} every 20 ms{lease}", Size(bytes)));
        // After an early crash, the register never announces the last write.
        self.now_ms += if self.rng.chance(0.5) { 30 } else { self.rng.scaled(30..=1_000) };
        let verb = if self.rng.chance(0.7) { "crash" } else { "leave" };
        self.line(&format!("{verb} {member}"));
    }

    /// Each seed has only some kinds of commands, because one fault can hide the effect of another.
    fn small_cluster(&mut self) -> String {
        self.members = u32::try_from(self.rng.number(2..=8)).unwrap_or(2);
        let mut commands: Vec<_> = COMMANDS.into_iter().filter(|_| self.rng.chance(0.4)).collect();
        if self.rng.chance(0.2) {
            commands.push(Self::streams);
        }
        for _ in 0..STEPS {
            match self.rng.pick(&commands).copied().filter(|_| self.rng.chance(0.6)) {
                Some(draw) => {
                    let line = draw(self);
                    self.line(&line);
                }
                None => self.now_ms += self.rng.scaled(100..=120_000),
            }
        }
        let mut settings = format!(", max_direct {}", if self.rng.chance(0.3) { 2 } else { 64 });
        for _ in 0..=self.rng.index(3) {
            let _ = write!(settings, ", inbox {}", self.reader());
        }
        settings
    }

    fn line(&mut self, line: &str) {
        if !line.is_empty() {
            let _ = writeln!(self.lines, "at {} {line}", Time(self.now_ms));
        }
    }

    fn member(&mut self) -> NodeId {
        NodeId(u32::try_from(self.rng.below(self.members.into())).unwrap_or(0))
    }

    fn other(&mut self, member: NodeId) -> NodeId {
        let others = u64::from(self.members - 1);
        NodeId((member.0 + 1 + u32::try_from(self.rng.below(others)).unwrap_or(0)) % self.members)
    }

    fn reader(&mut self) -> &'static str {
        self.rng.pick(&Reader::ALL).map_or("default", |reader| reader.name())
    }

    fn to(&mut self, from: NodeId) -> String {
        match self.rng.below(6) {
            0 => "any".into(),
            1 => "everyone".into(),
            2 => format!("everyone but {}", self.member()),
            _ => self.other(from).to_string(),
        }
    }

    /// Draws the number and the length of messages to this number of receivers.
    fn messages(&mut self, most: u64, receivers: u64) -> (u64, u64) {
        let bytes = self.rng.scaled(8..=(BYTES_MAX / receivers).min(16 << 20));
        let room = BYTES_MAX / (bytes * receivers) + 1;
        (self.rng.scaled(1..=most).min(room), bytes)
    }
}

/// Commands.
impl Draw {
    fn publish(&mut self) -> String {
        let (from, topics) = (self.member(), self.rng.number(1..=PUBLISHED.into()));
        let (count, bytes) = self.messages(1_000, topics * u64::from(self.members));
        format!("publish {from} {count} of {} on {topics} topics", Size(bytes))
    }

    fn send(&mut self) -> String {
        let from = self.member();
        let to = self.to(from);
        let (count, bytes) = self.messages(200, self.members.into());
        let every = Time(self.rng.scaled(1..=60_000) / count);
        format!("tell {from} -> {to} {count} of {} every {every}", Size(bytes))
    }

    fn chat(&mut self) -> String {
        let every = self.rng.scaled(20..=2_000);
        let count = self.rng.scaled(1_000..=40_000) / every + 1;
        format!("tell everyone -> everyone {count} of 8 B every {}", Time(every))
    }

    fn broadcast(&mut self) -> String {
        let (from, count, bytes) = (self.member(), self.rng.scaled(1..=30), self.rng.scaled(8..=10_000));
        let every = Time(self.rng.scaled(1..=20_000) / count);
        format!("broadcast {from} {count} of {} every {every}", Size(bytes))
    }

    fn ask(&mut self) -> String {
        let from = self.member();
        let to = self.to(from);
        let parts = if self.rng.chance(0.3) { self.rng.scaled(1..=50) } else { 0 };
        let (count, bytes) = self.messages(8, u64::from(self.members) * parts.max(1));
        // Requests that would wait for the network are refused. The limit also counts responses in parts that others relay.
        let answers = if parts > 0 { u64::from(self.members) } else { 1 };
        let bytes = Size(bytes.min((1 << 20) / count / answers));
        let job = Time(if self.rng.chance(0.5) { 0 } else { self.rng.scaled(1..=4_000) });
        let within = Time(if self.rng.chance(0.7) { 5_000 } else { self.rng.scaled(10..=20_000) });
        let parts = if parts > 0 { format!(" in {parts} parts") } else { String::new() };
        let repeated = if self.rng.chance(0.2) { " repeated" } else { "" };
        let ask = format!(
            "ask {from} -> {to} {count} of {bytes} with jobs of {job}{parts} within {within}{repeated}"
        );
        if job.0 == 0 || self.rng.chance(0.5) {
            return ask;
        }
        // A crash at a random time would rarely interrupt a job.
        self.line(&ask);
        self.now_ms += self.rng.number(1..=job.0);
        self.bounce()
    }

    fn store(&mut self) -> String {
        let (member, count, bytes) = (self.member(), self.rng.scaled(1..=100), self.rng.scaled(8..=100_000));
        let every = Time(self.rng.scaled(1..=20_000) / count);
        format!("store {member} {count} of {} every {every}", Size(bytes))
    }

    fn read_slowly(&mut self) -> String {
        let (member, time) = (self.member(), self.rng.scaled(500..=20_000));
        if self.rng.chance(0.5) {
            return format!("read slowly {member} nothing for {}", Time(time));
        }
        format!("read slowly {member} every {} for {}", Time(self.rng.scaled(1..=1_000)), Time(6 * time))
    }

    /// Records that a member is away for a while. Returns false if it is away already.
    fn send_away(&mut self, member: NodeId, time_ms: u64) -> bool {
        let is_there = self.away.get(&member).is_none_or(|until| *until < self.now_ms);
        if is_there {
            self.away.insert(member, self.now_ms + time_ms);
        }
        is_there
    }

    fn bounce(&mut self) -> String {
        let (member, down) = (self.member(), self.rng.scaled(100..=20_000));
        if self.send_away(member, down) {
            format!("bounce {member} down {}", Time(down))
        } else {
            String::new()
        }
    }

    fn leave(&mut self) -> String {
        let (member, job, down) = (self.member(), self.rng.scaled(10..=4_000), self.rng.scaled(100..=20_000));
        // It has five seconds to finish its jobs.
        if !self.send_away(member, 5_100 + down) {
            return String::new();
        }
        format!("leave {member} with a job of {} down {}", Time(job), Time(down))
    }

    fn cut(&mut self) -> String {
        let (member, time) = (self.member(), Time(self.rng.scaled(500..=60_000)));
        if self.rng.chance(0.5) {
            format!("partition {member} | {} for {time}", self.other(member))
        } else {
            format!("isolate {member} for {time}")
        }
    }

    fn streams(&mut self) -> String {
        let fault = if self.rng.chance(0.5) {
            format!("reset {} %", self.rng.scaled(1..=20))
        } else {
            format!("stalled {} % by {}", self.rng.scaled(1..=50), Time(self.rng.scaled(10..=5_000)))
        };
        format!("streams {fault} for {}", Time(self.rng.scaled(1_000..=60_000)))
    }

    fn black_hole(&mut self) -> String {
        let member = self.member();
        self.between_traffic(member, &format!("blackhole {member}"))
    }

    /// Draws a fault of the connections of a member, which shows only if they exist before it and are used after it.
    fn between_traffic(&mut self, member: NodeId, fault: &str) -> String {
        if self.rng.chance(0.3) {
            return fault.into();
        }
        let other = self.other(member);
        let (a, b) = if self.rng.chance(0.5) { (member, other) } else { (other, member) };
        let traffic = match self.rng.below(4) {
            0 => format!("ask {a} -> {b} 1 of {} within 20 s", Size(self.rng.scaled(16..=200_000))),
            1 => format!("tell {a} -> {b} 1 of {}", Size(self.rng.scaled(16..=200_000))),
            2 => format!("broadcast {a} 1"),
            _ => format!("store {a} 1"),
        };
        self.line(&traffic);
        self.now_ms += self.rng.scaled(1..=20_000);
        self.line(fault);
        self.now_ms += self.rng.number(0..=40_000);
        traffic
    }

    fn throttle(&mut self) -> String {
        let (rate, time) = (Size(self.rng.scaled(32_000..=1_000_000)), self.rng.scaled(5_000..=200_000));
        format!("throttle {rate} for {}", Time(time))
    }

    fn readdress(&mut self) -> String {
        let member = self.member();
        // The first member keeps its address. If all moved at once, none would know where another is.
        let beside = if member == NodeId(0) || self.rng.chance(0.5) { " beside" } else { "" };
        self.between_traffic(member, &format!("readdress {member}{beside}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::play::scenario::Outcome;

    fn run(seed: u64) -> Outcome {
        draw(seed).run(seed, Vec::new(), Vec::new(), &mut |_| {})
    }

    #[depth::large_test]
    fn a_seed_is_one_run_without_a_violation() {
        for seed in 0..4 {
            let outcome = run(seed);
            assert_eq!((outcome.explanation, outcome.hash), (None, run(seed).hash), "{}", text(seed));
        }
    }

    #[test]
    fn every_seed_is_a_scenario_with_messages() {
        for seed in 0..depth::pick([20, 1_000]) {
            assert!(draw(seed).has_messages() && draw(seed).seed() == Some(seed), "{}", text(seed));
        }
    }
}
