//! Draws a plan from a seed: few operations and few options, and mostly no fault.
//!
//! A plan has one or two subjects. Each subject has a *provider* step, such as a subscription, and *user* steps, such as a burst
//! of messages. Members get one side or both, and a life: as a service, as one that is deployed again, or as a script.
//! Some seeds have a [`Situation`] instead, whose members have further roles.

mod deployments;
mod situations;

use adapter_sim::{Rng, Seed};

pub use self::situations::Situation;
use crate::plan::{
    Call, CallOption, End, Failure, Fault, FaultKind, How, Inbox, Lock, Member, Plan, Send, Serve, Step,
    Subscribe, To, Way, WhenFull, Write, is_many,
};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const KB: u32 = 1_000;
const MB: u32 = 1_000_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Subject {
    Messages,
    Jobs,
    Broadcasts,
    Calls,
    Streams,
    KeyValues,
    Channels,
    Locks,
}

/// The kind of load in a plan. The rare ones bring together what independent choices would hardly ever combine.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    /// Less than any limit.
    Light,
    /// Bursts of up to so many bytes.
    Bursts(u32),
    /// Long transfers of the first subject on slow or long links, while the second one does steady work.
    Pressure,
    /// One large call after the other, between two members.
    Repetition,
    /// More members than a broadcast reaches directly.
    Crowd,
}

/// A subject in a plan.
#[derive(Clone, Copy)]
struct Role {
    subject: Subject,
    /// Whether the second side of the members provides it, and the first one uses it.
    is_reversed: bool,
    /// Whether it has moderate work for some seconds, whatever the load.
    is_steady: bool,
}

/// A number of messages, their length, and the pause after each.
struct Burst {
    count: u32,
    bytes: u32,
    gap_ms: u32,
}

struct Draw {
    rng: Rng,
    load: Load,
    /// Probability of each option.
    options: f64,
    /// Most long pauses are near this time, so that the lives of members end close to each other.
    period_ms: u32,
    subjects: Vec<Role>,
    /// The topic of the inboxes, and the topics that are sent to.
    topics: (&'static str, &'static [&'static str]),
    /// Names of the members on the first side and on the second one.
    sides: [Vec<&'static str>; 2],
}

impl Plan {
    /// Returns the plan of a seed.
    #[must_use]
    pub fn draw(seed: u64) -> Self {
        let mut draw = Draw::new(seed);
        let situation = Situation::of(seed);
        loop {
            let plan = match situation {
                Some(situation) => draw.situation(situation),
                None => draw.plan(),
            };
            let mut plan = Self { schedule: seed, ..plan };
            // Costly plans are rarer in proportion, or a few of them would take most of the time.
            let affordable = if matches!(draw.load, Load::Light | Load::Bursts(_)) { 15e6 } else { 300e6 };
            if draw.rng.chance((affordable / plan.bytes()).min(1.0)) {
                draw.add_rare_options(&mut plan);
                return plan;
            }
        }
    }

    /// Estimates the bytes that cross the network.
    #[must_use]
    pub fn bytes(&self) -> f64 {
        let members = self.names().len() as f64;
        let response = |step: &Step| match step {
            Step::Serve(serve) => f64::from(serve.bytes) * f64::from(serve.parts.max(1)),
            _ => 0.0,
        };
        let response = self.steps().map(response).fold(0.0, f64::max);
        let mut bytes = 1.0;
        for member in &self.members {
            let runs = f64::from((1 + member.copies) * (1 + member.reruns));
            for step in member.steps.iter().map(Step::inner) {
                let (count, length, is_for_many) = match step {
                    Step::Send(send) => {
                        let is_for_one = matches!(&send.how, Some(How::Tell(to)) if !is_many(to.as_ref()));
                        (
                            send.count,
                            send.bytes.iter().map(|&it| f64::from(it)).sum::<f64>()
                                / send.bytes.len().max(1) as f64,
                            !is_for_one,
                        )
                    }
                    Step::Call(call) => {
                        (call.count, f64::from(call.bytes) + response, is_many(call.to.as_ref()))
                    }
                    Step::WriteKeys(write) => (write.count, f64::from(write.bytes), true),
                    _ => continue,
                };
                bytes += runs * f64::from(count) * length * if is_for_many { members - 1.0 } else { 1.0 };
            }
        }
        bytes
    }
}

/// Members and their surroundings.
impl Draw {
    fn new(seed: u64) -> Self {
        use Subject::{Broadcasts, Calls, Channels, Jobs, KeyValues, Locks, Messages, Streams};
        let rng = Rng::new(Seed::from(seed).child(0));
        let (subjects, topics, sides) = (vec![], ("", &[][..]), [vec![], vec![]]);
        let mut draw = Self { rng, load: Load::Light, options: 0.0, period_ms: 0, subjects, topics, sides };
        draw.load = match draw.rng.below(1_000) {
            0..1 => Load::Crowd,
            1..3 => Load::Repetition,
            3..33 => Load::Pressure,
            33..130 => Load::Bursts(8 * MB),
            130..350 => Load::Bursts(3 * MB),
            _ => Load::Light,
        };
        let all = [
            Messages, Messages, Messages, Jobs, Broadcasts, Calls, Calls, Calls, Streams, KeyValues,
            Channels, Locks,
        ];
        let subjects = match draw.load {
            Load::Light | Load::Bursts(_) => (0..draw.pick(&[1, 1, 2])).map(|_| draw.pick(&all)).collect(),
            Load::Pressure => vec![
                draw.pick(&[Messages, Messages, Streams, Streams, Calls, KeyValues]),
                draw.pick(&[Messages, Locks, Calls]),
            ],
            Load::Repetition => vec![draw.pick(&[Calls, Streams, Streams])],
            Load::Crowd => vec![Broadcasts],
        };
        for (position, subject) in subjects.into_iter().enumerate() {
            let is_reversed = position > 0 && draw.rng.chance(0.5);
            let is_steady = position > 0 && draw.load == Load::Pressure;
            draw.subjects.push(Role { subject, is_reversed, is_steady });
        }
        draw.options = match draw.load {
            Load::Light | Load::Bursts(_) => draw.pick(&[0.05, 0.15, 0.3]),
            _ => 0.03,
        };
        draw.period_ms = draw.pick(&[2_000, 5_000, 10_000, 20_000]);
        draw.topics = draw.pick(&[
            ("job/a", &["job/a"][..]),
            ("job/a", &["job/a"]),
            ("job/a", &["job/a", "job/b"]),
            ("job/", &["job/a", "job/b"]),
            ("job/", &["job/"]),
        ]);
        draw
    }

    fn plan(&mut self) -> Plan {
        let count = if self.load == Load::Repetition { 2 } else { self.pick(&[2, 2, 2, 3, 3, 4]) };
        // Each side has a member, and the others take either, both or none.
        let mut sides = vec![[true, false], [false, true]];
        sides.resize_with(count, || [self.rng.chance(0.5), self.rng.chance(0.5)]);
        if self.rng.chance(0.4) {
            self.rng.shuffle(&mut sides);
        }
        self.sides =
            [0, 1].map(|side| NAMES.into_iter().zip(&sides).filter(|it| it.1[side]).map(|it| it.0).collect());
        // Members that have the same start begin together, and scripts may end together.
        let start_ms = self.pick(&[0, 3_000, 3_000, 5_000, 8_000]);
        let mut members = Vec::new();
        for (name, sides) in NAMES.into_iter().zip(sides) {
            let start_ms = match (self.rng.chance(0.25), sides[1]) {
                _ if members.is_empty() => 0,
                (false, false) => 0,
                (true, false) | (false, true) => start_ms,
                (true, true) => self.pick(&[0, 1_000, 10_000]),
            };
            members.push(Member { name: name.into(), ..self.member(sides, start_ms, members.is_empty()) });
        }
        let mut plan = Plan {
            latency_ms: self.sometimes(0.3, &[10, 30, 75, 120]),
            kb_per_second: self.sometimes(0.2, &[200, 1_000, 10_000]),
            seeds: NAMES[..self.pick(&[0, 0, 2, count])].iter().map(|&name| name.into()).collect(),
            three_voters: self.rng.chance(0.5),
            members,
            ..Plan::default()
        };
        let mut faults = self.pick(&[0, 0, 0, 0, 0, 0, 1, 1, 2]);
        match self.load {
            Load::Light | Load::Bursts(_) => {}
            Load::Pressure if self.rng.chance(0.6) => {
                (plan.kb_per_second, faults) = (self.pick(&[500, 1_000]), 0);
            }
            Load::Pressure | Load::Repetition => {
                (plan.latency_ms, plan.kb_per_second, faults) = (self.pick(&[30, 75, 120]), 0, 0);
            }
            Load::Crowd => {
                let crowd =
                    Member { name: "e".into(), copies: 69, steps: self.crowd_steps(), ..Member::default() };
                plan.members.push(crowd);
                faults = self.pick(&[0, 1, 1]);
            }
        }
        plan.faults = (0..faults).map(|_| self.fault(count)).collect();
        plan
    }

    /// Adds the options that change neither the shape of a plan nor its cost.
    fn add_rare_options(&mut self, plan: &mut Plan) {
        use CallOption::{
            Acks, Idempotent, IgnoreFailures, KeepOrder, MaxCrashes, ProtectLongJobs, WaitForHandler,
        };
        let chance = self.options;
        plan.forwards = self.rng.chance(chance / 2.0);
        for member in &mut plan.members {
            member.other_zone = self.rng.chance(chance / 2.0);
            for step in &mut member.steps {
                let step = if let Step::Spawn(inner) = step { &mut **inner } else { step };
                match step {
                    _ if !self.rng.chance(chance + 0.1) => {}
                    Step::Call(call) => {
                        let wait = WaitForHandler(self.pick(&[0, 10_000]));
                        let all =
                            [Acks, Idempotent, IgnoreFailures, KeepOrder, MaxCrashes, ProtectLongJobs, wait];
                        call.option = Some(self.pick(&all));
                    }
                    Step::OpenStore => *step = Step::StoresReady,
                    Step::WriteKeys(write) => write.expires_ms = 2_000,
                    Step::WriteChannels(write) => write.shares = true,
                    Step::Lock(lock) => lock.tries = true,
                    _ => {}
                }
            }
        }
    }

    fn crowd_steps(&mut self) -> Vec<Step> {
        let topics = vec![self.topics.1[0].into()];
        let broadcast = Send { how: Some(How::Broadcast), topics, count: 1, ..Send::default() };
        vec![Step::Joined, Step::Sleep(self.pause()), Step::Send(broadcast)]
    }

    fn member(&mut self, sides: [bool; 2], start_ms: u32, is_first: bool) -> Member {
        let mut member = Member {
            start_ms,
            copies: match self.load {
                Load::Repetition => 0,
                Load::Pressure if !sides[1] => self.sometimes(0.5, &[4, 5]),
                _ => self.sometimes(0.25, &[1, 1, 2, 4]),
            },
            far_ms: self.option(&[40, 80]),
            uptime_days: self.sometimes(0.2, &[1, 10, 30, 45, 60, 80, 400]),
            state_file: self.rng.chance(self.options),
            long_messages: self.rng.chance(self.options / 2.0),
            newer_types: self.rng.chance(self.options / 2.0),
            steps: self.provider_steps(sides),
            ..Member::default()
        };
        let user_steps = self.user_steps(sides, start_ms);
        let uses = !user_steps.is_empty();
        member.steps.extend(user_steps);
        // The first member is a seed, and most promises need one that stays.
        let ends = match (is_first, uses) {
            _ if self.load == Load::Repetition => 0.0,
            (true, _) => 0.1,
            _ if self.load == Load::Pressure => 0.3,
            (false, true) => 0.6,
            (false, false) => 0.4,
        };
        if self.rng.chance(ends) {
            let within = End::LeaveWithin(self.pick(&[500, 3_000, 30_000]));
            member.end =
                Some(self.pick(&[End::Leave, End::Leave, End::Leave, within, End::Return, End::Exit]));
            member.reruns = self.pick(if uses { &[0, 0, 1, 2] } else { &[0, 1, 1, 2] });
            member.downtime_ms = self.pick(&[0, 100, 1_000, 5_000]);
            member.last_stays = self.rng.chance(if uses { 0.2 } else { 0.8 });
            if !uses {
                member.steps.push(Step::Sleep(self.pause()));
            }
        }
        member
    }

    fn provider_steps(&mut self, sides: [bool; 2]) -> Vec<Step> {
        let mut steps = Vec::new();
        if self.rng.chance(self.options + 0.05) {
            steps.push(Step::Joined);
            steps.push(Step::Sleep(if self.rng.chance(0.3) { 300 } else { self.pause() }));
        }
        for role in self.subjects.clone() {
            let step = sides[usize::from(role.is_reversed)].then(|| self.provider_step(role));
            let Some(step) = step.flatten() else { continue };
            steps.push(step.clone());
            // The program opens a closed inbox again, or has two.
            if let Step::Subscribe(Subscribe { inbox, .. }) | Step::Serve(Serve { inbox, .. }) = step
                && (inbox.close_ms > 0 || self.rng.chance(self.options / 3.0))
            {
                steps.push(Step::Sleep(inbox.close_ms + self.pick(&[0, 100, 2_000])));
                steps.extend(self.provider_step(role));
            }
        }
        steps
    }

    fn user_steps(&mut self, sides: [bool; 2], start_ms: u32) -> Vec<Step> {
        let mut subjects = self.subjects.clone();
        subjects.retain(|role| sides[usize::from(!role.is_reversed)]);
        // The steady work has begun when the pressure comes.
        subjects.sort_by_key(|role| !role.is_steady);
        if subjects.is_empty() {
            return Vec::new();
        }
        if matches!(self.load, Load::Light | Load::Bursts(_)) && self.rng.chance(0.25) {
            subjects.push(self.pick(&subjects));
        }
        let mut steps = Vec::new();
        if self.rng.chance(0.5) {
            steps.push(Step::Joined);
        }
        if self.load == Load::Pressure {
            steps.push(Step::Sleep(15_000 - start_ms));
        } else if start_ms < self.period_ms && self.rng.chance(0.3) {
            // Just as others close an inbox or end.
            steps = vec![Step::Sleep(self.period_ms - start_ms)];
        } else if self.rng.chance(0.4) {
            steps.push(Step::Sleep(self.time(500, 8_000)));
        }
        let runs_at_once = self.load == Load::Pressure || self.rng.chance(0.4);
        for (position, &role) in subjects.iter().enumerate() {
            let step = self.user_step(role);
            let is_last = position + 1 == subjects.len();
            steps.push(if runs_at_once && !is_last { Step::Spawn(Box::new(step)) } else { step });
        }
        if self.rng.chance(0.5) {
            steps.push(Step::Flush(self.pick(&[2_000, 30_000, 30_000])));
        }
        if self.rng.chance(0.4) {
            steps.push(Step::Sleep(if self.rng.chance(0.3) { self.time(100, 40_000) } else { self.pause() }));
        }
        steps
    }

    fn fault(&mut self, members: usize) -> Fault {
        let member = self.rng.index(members);
        let other = NAMES[(member + 1 + self.rng.index(members - 1)) % members];
        let (cut, loss) = (FaultKind::CutFrom(other.into()), FaultKind::Loss(self.pick(&[2, 10])));
        let kinds = [cut, loss, FaultKind::Pause, FaultKind::Kill, FaultKind::Reset, FaultKind::BlackHole];
        Fault {
            kind: self.rng.chance(0.6).then(|| self.pick(&kinds)),
            member: NAMES[member].into(),
            at_ms: if self.rng.chance(0.2) { 0 } else { self.time(2_000, 15_000) },
            for_ms: self.pick(&[1_000, 3_000, 10_000, 40_000]),
        }
    }
}

/// Steps.
impl Draw {
    fn provider_step(&mut self, role: Role) -> Option<Step> {
        Some(match role.subject {
            Subject::Messages | Subject::Broadcasts => self.subscribe(role),
            Subject::Calls if self.rng.chance(self.options / 2.0) => self.subscribe(role),
            Subject::Jobs | Subject::Calls | Subject::Streams => self.serve(role),
            Subject::KeyValues => Step::OpenStore,
            Subject::Locks if self.rng.chance(0.5) => Step::Spawn(Box::new(self.user_step(role))),
            Subject::Channels | Subject::Locks => return None,
        })
    }

    fn user_step(&mut self, role: Role) -> Step {
        match role.subject {
            Subject::Messages if self.rng.chance(0.55) => self.send(role, None),
            Subject::Jobs if self.rng.chance(self.options) => self.send(role, None),
            Subject::Messages | Subject::Jobs => {
                let to = self.to(role);
                self.send(role, Some(How::Tell(to)))
            }
            Subject::Broadcasts => self.send(role, Some(How::Broadcast)),
            Subject::Calls | Subject::Streams => self.call(role),
            Subject::KeyValues => Step::WriteKeys(self.write(role, MB)),
            Subject::Channels => Step::WriteChannels(self.write(role, 500)),
            Subject::Locks if role.is_steady => Step::Lock(Lock { times: 1, hold_ms: 15_000, tries: false }),
            Subject::Locks => {
                let (times, hold_ms) = self.pick(&[(1, 100), (1, 15_000), (3, 1_000), (20, 100), (200, 20)]);
                Step::Lock(Lock { times, hold_ms, tries: false })
            }
        }
    }

    fn inbox(&mut self) -> Inbox {
        Inbox {
            topic: self.topics.0.into(),
            when_full: match self.rng.below(10) {
                0 => Some(WhenFull::DropNewest),
                1 => Some(WhenFull::DropOldest),
                2..4 => Some(WhenFull::Wait),
                _ => None,
            },
            max_messages: self.option(&[1, 10, 100]),
            max_bytes: self.option(&[10 * KB, MB, 64 * MB]),
            close_ms: self.option(&[self.period_ms / 2, self.period_ms, self.period_ms, self.period_ms]),
        }
    }

    fn subscribe(&mut self, role: Role) -> Step {
        Step::Subscribe(Subscribe {
            inbox: self.inbox(),
            coalesce: self.rng.chance(self.options / 2.0),
            replay: role.subject == Subject::Broadcasts && self.rng.chance(0.4),
            busy_ms: self.sometimes(0.25, &[5_000, 5_000, 30_000]),
            read_ms: self.sometimes(0.4, &[1, 10, 50, 200]),
            replies: false,
        })
    }

    fn serve(&mut self, role: Role) -> Step {
        let mut serve = Serve {
            inbox: self.inbox(),
            way: self.rng.chance(0.5).then(|| self.pick(&[Way::Answer, Way::Handle, Way::Run])),
            handlers: self.sometimes(0.3, &[1, 2]),
            one_per_member: self.rng.chance(self.options / 2.0),
            messages_as_requests: self.rng.chance(self.options),
            work_ms: self.sometimes(0.6, &[1, 20, 300, 3_000]),
            failure: self.rng.chance(self.options).then(|| self.pick(&[Failure::Refuse, Failure::Nested])),
            bytes: if self.rng.chance(0.3) { self.burst(role, 15 * MB).bytes / 10 } else { 0 },
            parts: 0,
            job_ms: 0,
        };
        if role.subject == Subject::Streams {
            let Burst { count, bytes, .. } = self.burst(role, MB);
            (serve.parts, serve.bytes) = (count, bytes);
            serve.way = Some(self.pick(&[Way::Stream, Way::Stream, Way::Parts]));
        }
        if serve.way == Some(Way::Stream) {
            // `serve_many` has no options.
            serve.inbox =
                Inbox { topic: serve.inbox.topic, close_ms: serve.inbox.close_ms, ..Inbox::default() };
            (serve.one_per_member, serve.messages_as_requests) = (false, false);
        }
        Step::Serve(serve)
    }

    fn send(&mut self, role: Role, how: Option<How>) -> Step {
        let bytes_max = if how == Some(How::Broadcast) { 60 * KB } else { 15 * MB };
        let Burst { count, bytes, gap_ms } = self.burst(role, bytes_max);
        // Each message is followed by an empty one.
        let is_mixed = self.rng.chance(0.25);
        Step::Send(Send {
            waits: matches!(how, Some(How::Tell(_))) && self.rng.chance(0.5),
            how,
            topics: self.topics.1.iter().map(|&topic| topic.into()).collect(),
            bytes: if is_mixed { vec![bytes, 0] } else { vec![bytes] },
            count: if is_mixed { 2 * count } else { count },
            gap_ms,
        })
    }

    fn call(&mut self, role: Role) -> Step {
        let Burst { count, bytes, gap_ms } = self.burst(role, 15 * MB);
        let keep_trying = self.rng.chance(0.35);
        let mut call = Call {
            to: self.to(role),
            topic: "job/a".into(),
            bytes,
            count: count.min(60),
            gap_ms,
            at_once: self.rng.chance(if self.load == Load::Pressure { 0.8 } else { 0.4 }),
            ask_many: self.rng.chance(0.25),
            timeout_ms: if keep_trying { 30_000 } else { self.sometimes(0.4, &[500, 30_000, 120_000]) },
            keep_trying,
            run_to_end: self.rng.chance(self.options),
            drop_ms: self.sometimes(self.options + 0.05, &[5, 20, 100, 2_000]),
            option: None,
        };
        if role.subject == Subject::Streams {
            (call.ask_many, call.gap_ms) = (true, 0);
            call.count = self.pick(&[1, 1, 2, 4, 4, 6]);
            call.bytes = if call.count == 1 { bytes } else { 0 };
            call.timeout_ms = self.pick(&[0, 120_000, 120_000]);
        }
        if self.load == Load::Repetition {
            (call.count, call.at_once, call.timeout_ms, call.drop_ms) = (12, false, 120_000, 0);
            call.bytes = if call.ask_many { 0 } else { call.bytes };
        }
        Step::Call(call)
    }

    fn write(&mut self, role: Role, bytes_max: u32) -> Write {
        let Burst { count, bytes, gap_ms } = self.burst(role, bytes_max);
        let count = if role.subject == Subject::Channels { count.min(50) } else { count };
        let more_keys = self.pick(&[0, 3, count.min(50) - 1, count.min(50) - 1]);
        Write { count, more_keys, bytes, gap_ms, removes: self.rng.chance(self.options), ..Write::default() }
    }

    fn to(&mut self, role: Role) -> Option<To> {
        let providers = self.sides[usize::from(role.is_reversed)].clone();
        Some(match self.rng.below(20) {
            0..3 => return None,
            3..8 => To::Named(self.pick(&providers).into()),
            8..12 => To::Owner,
            12..15 => To::All,
            15..17 => To::Matching,
            17..18 => To::AnyMatching,
            _ => To::Nearest,
        })
    }

    fn burst(&mut self, role: Role, bytes_max: u32) -> Burst {
        let (count, bytes) = match self.load {
            _ if role.is_steady => {
                return Burst { count: 15, bytes: self.pick(&[0, 200 * KB, 200 * KB]), gap_ms: 200 };
            }
            Load::Light | Load::Crowd => match self.pick(&[1, 1, 2, 3, 3, 10, 10, 60, 60, 600]) {
                count @ ..=3 => (count, self.pick(&[0, 100, 200 * KB]).min(bytes_max)),
                count => (count, self.pick(&[0, 100])),
            },
            Load::Bursts(volume) => self.fill(volume, bytes_max),
            Load::Pressure => self.fill(15 * MB, bytes_max),
            Load::Repetition => self.fill(24 * MB, bytes_max),
        };
        // A burst takes at most a minute.
        Burst { count, bytes, gap_ms: self.sometimes(0.5, &[1, 10, 100, 1_000]).min(60_000 / count) }
    }

    /// Returns a number of messages and their length.
    fn fill(&mut self, volume: u32, bytes_max: u32) -> (u32, u32) {
        let mut lengths = vec![10 * KB, 100 * KB, 200 * KB, MB, 5 * MB, 15 * MB];
        lengths.retain(|&bytes| bytes <= volume);
        // One long message reaches other limits than many short ones.
        let bytes = if self.rng.chance(0.3) { lengths[lengths.len() - 1] } else { self.pick(&lengths) };
        let bytes = bytes.min(bytes_max);
        ((volume / bytes).min(if bytes < 10 * KB { 600 } else { 2_400 }), bytes)
    }
}

/// Choices.
impl Draw {
    fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.rng.index(values.len())].clone()
    }

    /// Returns one of the values with this probability, and otherwise 0.
    fn sometimes(&mut self, probability: f64, values: &[u32]) -> u32 {
        if self.rng.chance(probability) { self.pick(values) } else { 0 }
    }

    fn option(&mut self, values: &[u32]) -> u32 {
        self.sometimes(self.options, values)
    }

    fn pause(&mut self) -> u32 {
        self.period_ms / 4 * self.pick(&[2, 4, 4, 5, 6, 8])
    }

    /// Returns a round number of milliseconds, in which each order of magnitude is equally likely.
    fn time(&mut self, least: u64, most: u64) -> u32 {
        u32::try_from(self.rng.scaled(least..=most) / 100 * 100).expect("at most `most`")
    }
}
