//! Draws the plan of a seed. Programs have written down seeds, so the order of all draws is frozen. The search of today is
//! [`draw`](crate::messages::draw).

use super::{Plan, Reader, Step, TOPICS, To};
use crate::{Rng, Seed};

/// The child of a run's seed that decides its plan.
const CHILD: u64 = 28;
/// Seeds with the remainder `CROWD` have a large cluster.
const CROWDS: u64 = 8;
const CROWD: u64 = 6;
/// Number of steps, with pauses.
const STEPS: usize = 12;
/// Maximum number of bytes that one step sends to all receivers together.
const BYTES_MAX: u64 = 20_000_000;

const KINDS: [fn(&mut Draw) -> Step; 9] = [
    Draw::publish,
    Draw::tell,
    Draw::tell_everyone,
    Draw::broadcast,
    Draw::ask,
    Draw::read_slowly,
    Draw::bounce,
    Draw::leave,
    Draw::cut,
];

impl Plan {
    /// Returns the plan of this seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut draw = Draw { rng: Rng::new(Seed::from(seed).child(CHILD)), members: 0 };
        if seed % CROWDS == CROWD {
            return draw.crowd(seed);
        }
        draw.members = u32::try_from(draw.rng.number(2..=8)).unwrap_or(2);
        let max_direct = if draw.rng.chance(0.3) { 2 } else { 64 };
        let sealed = draw.rng.chance(0.2);
        let readers = draw.rng.index(3) + 1;
        let inboxes = (0..readers).map(|_| draw.reader()).collect();
        let steps = draw.steps();
        let loss_percent = if draw.rng.chance(0.3) { draw.rng.number(1..=10) } else { 0 };
        let members = draw.members;
        Self {
            seed,
            members,
            max_direct,
            sealed,
            loss_percent,
            latency_ms: 0,
            on_one_host: 0,
            inboxes,
            text: None,
            steps,
        }
    }
}

struct Draw {
    rng: Rng,
    members: u32,
}

impl Draw {
    /// Many members send their first messages to one member, or receive theirs from one, at the same time.
    fn crowd(&mut self, seed: u64) -> Plan {
        self.members = u32::try_from(self.rng.scaled(40..=200)).unwrap_or(40);
        let on_one_host = match self.rng.below(4) {
            0 => 0,
            1 => self.members / 2,
            _ => self.members,
        };
        let loss_percent = if self.rng.chance(0.3) { self.rng.number(1..=10) } else { 0 };
        let latency_ms = if self.rng.chance(0.4) { self.rng.scaled(1..=100) } else { 0 };
        let to = self.member();
        let mut steps = Vec::new();
        if self.rng.chance(0.3) {
            steps.push(Step::Slow { member: to, by_ms: self.rng.number(1..=5) });
        }
        for _ in 0..self.rng.number(1..=2) {
            let count = if self.rng.chance(0.8) { self.rng.scaled(1..=20) } else { 0 };
            let calls = if count == 0 || self.rng.chance(0.3) { self.rng.number(1..=3) } else { 0 };
            steps.push(Step::Crowd { to, count, bytes: self.rng.scaled(16..=4_000), calls });
            steps.push(Step::Run { ms: self.rng.scaled(1..=10_000) });
        }
        if self.rng.chance(0.3) {
            let (count, bytes) = (self.rng.scaled(1..=10), self.rng.scaled(8..=1_000));
            steps.push(Step::Publish { from: self.member(), count, bytes, topics: 1 });
        }
        let inboxes = vec![self.reader()];
        Plan {
            seed,
            members: self.members,
            max_direct: 64,
            sealed: self.rng.chance(0.2),
            loss_percent,
            latency_ms,
            on_one_host,
            inboxes,
            text: None,
            steps,
        }
    }

    fn member(&mut self) -> u32 {
        u32::try_from(self.rng.below(self.members.into())).unwrap_or(0)
    }

    fn other(&mut self, member: u32) -> u32 {
        let others = u64::from(self.members - 1);
        (member + 1 + u32::try_from(self.rng.below(others)).unwrap_or(0)) % self.members
    }

    fn reader(&mut self) -> Reader {
        *self.rng.pick(&Reader::ALL).unwrap_or(&Reader::DropsOldest)
    }

    /// Each seed has only some kinds of steps, because one fault can hide the effect of another.
    fn steps(&mut self) -> Vec<Step> {
        let mut kinds: Vec<_> = KINDS.into_iter().filter(|_| self.rng.chance(0.4)).collect();
        if self.rng.chance(0.2) {
            kinds.push(Self::streams);
        }
        let mut steps = Vec::new();
        while steps.len() < STEPS {
            let kind = if self.rng.chance(0.4) { None } else { self.rng.pick(&kinds).copied() };
            steps.push(match kind {
                Some(draw) => draw(self),
                None => Step::Run { ms: self.rng.scaled(100..=120_000) },
            });
        }
        steps
    }

    /// Draws the number and the length of messages to this number of receivers.
    fn messages(&mut self, most: u64, receivers: u64) -> (u64, u64) {
        let bytes = self.rng.scaled(8..=(BYTES_MAX / receivers).min(16 << 20));
        let room = BYTES_MAX / (bytes * receivers) + 1;
        (self.rng.scaled(1..=most).min(room), bytes)
    }

    fn publish(&mut self) -> Step {
        let topics = self.rng.number(1..=TOPICS);
        let (count, bytes) = self.messages(1_000, topics * u64::from(self.members));
        Step::Publish { from: self.member(), count, bytes, topics }
    }

    fn to(&mut self, from: u32) -> To {
        match self.rng.below(6) {
            0 => To::Any,
            1 => To::All,
            2 => To::AllBut(self.member()),
            _ => To::One(self.other(from)),
        }
    }

    fn tell(&mut self) -> Step {
        let from = self.member();
        let to = self.to(from);
        let (count, bytes) = self.messages(200, self.members.into());
        Step::Tell { from: Some(from), to, count, bytes, every_ms: self.rng.scaled(1..=60_000) / count }
    }

    fn tell_everyone(&mut self) -> Step {
        let every_ms = self.rng.scaled(20..=2_000);
        let count = self.rng.scaled(1_000..=40_000) / every_ms + 1;
        Step::Tell { from: None, to: To::All, count, bytes: 8, every_ms }
    }

    fn broadcast(&mut self) -> Step {
        let (count, bytes) = (self.rng.scaled(1..=30), self.rng.scaled(8..=10_000));
        Step::Broadcast { from: self.member(), count, bytes, every_ms: self.rng.scaled(1..=20_000) / count }
    }

    fn ask(&mut self) -> Step {
        let from = self.member();
        let to = self.to(from);
        let parts = if self.rng.chance(0.3) { self.rng.scaled(1..=50) } else { 0 };
        let (count, bytes) = self.messages(8, u64::from(self.members) * parts.max(1));
        // Requests that would wait for the network are refused. The limit also counts responses in parts that others relay.
        let answers = if parts > 0 { u64::from(self.members) } else { 1 };
        let bytes = bytes.min((1 << 20) / count / answers);
        let job_ms = if self.rng.chance(0.5) { 0 } else { self.rng.scaled(1..=4_000) };
        let within_ms = if self.rng.chance(0.7) { 5_000 } else { self.rng.scaled(10..=20_000) };
        Step::Ask { from, to, count, bytes, job_ms, parts, within_ms, may_repeat: self.rng.chance(0.2) }
    }

    fn read_slowly(&mut self) -> Step {
        let for_ms = self.rng.scaled(500..=20_000);
        let (every_ms, for_ms) =
            if self.rng.chance(0.5) { (for_ms, for_ms) } else { (self.rng.scaled(1..=1_000), 6 * for_ms) };
        Step::ReadSlowly { member: self.member(), every_ms, for_ms }
    }

    fn bounce(&mut self) -> Step {
        Step::Bounce { member: self.member(), down_ms: self.rng.scaled(100..=20_000) }
    }

    fn leave(&mut self) -> Step {
        Step::Leave {
            member: self.member(),
            job_ms: self.rng.scaled(10..=4_000),
            down_ms: self.rng.scaled(100..=20_000),
        }
    }

    fn cut(&mut self) -> Step {
        let member = self.member();
        let from = if self.rng.chance(0.5) { Some(self.other(member)) } else { None };
        Step::Cut { member, from, for_ms: self.rng.scaled(500..=60_000) }
    }

    fn streams(&mut self) -> Step {
        let (reset_percent, stalled_percent) =
            if self.rng.chance(0.5) { (self.rng.scaled(1..=20), 0) } else { (0, self.rng.scaled(1..=50)) };
        let stall_ms = self.rng.scaled(10..=5_000);
        Step::Streams { reset_percent, stalled_percent, stall_ms, for_ms: self.rng.scaled(1_000..=60_000) }
    }
}
