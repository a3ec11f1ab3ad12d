//! Plans that need more roles than a provider and a user, or steps of several members at related times.
//!
//! In each one, the member `a` is a seed. It stays, except in a rolling deployment.

use adapter_sim::{Rng, Seed};

use super::{Draw, KB, Load, MB, Role, Subject};
use crate::plan::{
    Call, End, Fault, FaultKind, How, Inbox, Lock, Member, Plan, REPLIES, Send, Serve, Step, Subscribe, To,
    WhenFull, Write,
};

/// Time by which the members that start at once know each other, at any latency.
pub(super) const SETTLED_MS: u32 = 8_000;
/// More than the minute after which relays expire, idle connections close, and writes count as old.
pub(super) const LONG_PAUSE_MS: u32 = 70_000;

/// The shape of a plan that is not an ordinary one.
#[derive(Clone, Copy, Debug)]
pub enum Situation {
    /// Some members cannot connect, and others relay for them.
    Firewalls,
    /// Servers, subscribers, callers and senders of jobs use one topic.
    SharedTopic,
    /// Members join an established cluster together, and use it at once.
    Newcomers,
    /// An owner of key-values leaves while the members with a copy restart.
    Handover,
    /// A script loses its last messages, and ends.
    LastMessages,
    /// The copies of one message exceed all send queues together.
    FanOut,
    /// A server leaves and starts again, while a member keeps calling it.
    Deployment,
    /// Programs with default options rely on a subscription at once.
    Impatience,
    /// A script sends faster than its readers read, and leaves at once.
    Feed,
    /// Workers with a backlog of one-way jobs leave and restart.
    Workers,
    /// A script tells a member that is cut off, and flushes much later.
    LateFlush,
    /// All members are replaced one by one, or crash, the only seed among them.
    Rolling,
    /// An owner of key-values runs again and again, while the members with a copy are replaced.
    Turnover,
}

impl Situation {
    /// Returns the situation of a seed, if it has one.
    #[must_use]
    pub fn of(seed: u64) -> Option<Self> {
        // With its own generator, a new situation changes the plans of no other seeds.
        Some(match Rng::new(Seed::from(seed).child(1)).below(1_000) {
            0..70 => Self::Firewalls,
            70..120 => Self::SharedTopic,
            120..160 => Self::Newcomers,
            160..180 => Self::Handover,
            180..200 => Self::LastMessages,
            200..202 => Self::FanOut,
            202..222 => Self::Deployment,
            222..272 => Self::Impatience,
            272..312 => Self::Feed,
            312..362 => Self::Workers,
            362..372 => Self::LateFlush,
            372..402 => Self::Rolling,
            402..432 => Self::Turnover,
            _ => return None,
        })
    }
}

fn role(subject: Subject) -> Role {
    Role { subject, is_reversed: false, is_steady: false }
}

pub(super) fn member(name: &str, steps: Vec<Step>) -> Member {
    Member { name: name.into(), steps, ..Member::default() }
}

fn spawn(step: Step) -> Step {
    Step::Spawn(Box::new(step))
}

pub(super) fn inbox(topic: &str) -> Inbox {
    Inbox { topic: topic.into(), ..Inbox::default() }
}

pub(super) fn subscription(topic: &str) -> Subscribe {
    Subscribe { inbox: inbox(topic), ..Subscribe::default() }
}

pub(super) fn messages(how: Option<How>, count: u32, bytes: u32, gap_ms: u32) -> Step {
    Step::Send(Send { how, topics: vec!["job/a".into()], bytes: vec![bytes], count, gap_ms, waits: false })
}

impl Draw {
    pub(super) fn situation(&mut self, situation: Situation) -> Plan {
        self.load =
            self.pick(&[Load::Light, Load::Light, Load::Light, Load::Bursts(3 * MB), Load::Bursts(8 * MB)]);
        self.options = self.pick(&[0.03, 0.1]);
        self.sides = [vec!["c"], vec!["b"]];
        let mut plan = Plan { latency_ms: self.sometimes(0.4, &[10, 30, 75, 120]), ..Plan::default() };
        match situation {
            Situation::Firewalls => self.add_firewalls(&mut plan),
            Situation::SharedTopic => self.add_shared_topic(&mut plan),
            Situation::Newcomers => self.add_newcomers(&mut plan),
            Situation::Handover => self.add_handover(&mut plan),
            Situation::LastMessages => self.add_last_messages(&mut plan),
            Situation::FanOut => self.add_fan_out(&mut plan),
            Situation::Deployment => self.add_deployment(&mut plan),
            Situation::Impatience => self.add_impatience(&mut plan),
            Situation::Feed => self.add_feed(&mut plan),
            Situation::Workers => self.add_workers(&mut plan),
            Situation::LateFlush => self.add_late_flush(&mut plan),
            Situation::Rolling => self.add_rolling(&mut plan),
            Situation::Turnover => self.add_turnover(&mut plan),
        }
        plan
    }

    fn add_firewalls(&mut self, plan: &mut Plan) {
        let subject = self.pick(&[
            Subject::Messages,
            Subject::Messages,
            Subject::Messages,
            Subject::Jobs,
            Subject::Broadcasts,
        ]);
        let mut provider = self.provider_step(role(subject)).expect("these subjects have an inbox");
        let mut burst = None;
        if subject == Subject::Messages
            && let Step::Subscribe(step) = &mut provider
            && self.rng.chance(0.3)
        {
            // Backpressure matters only if a burst fills the window, and a reader or a link is slow.
            step.inbox.when_full = self.pick(&[None, Some(WhenFull::Wait)]);
            step.inbox.max_messages = self.pick(&[0, 1]);
            step.read_ms = self.pick(&[0, 1_000]);
            plan.kb_per_second = self.pick(&[0, 1_000]);
            burst = Some(messages(None, self.pick(&[12, 60]), 100 * KB, 0));
        }
        let service = Step::Serve(Serve { inbox: inbox("ping"), ..Serve::default() });
        let receiver =
            Member { copies: self.sometimes(0.4, &[1, 4]), ..member("c", vec![provider, service]) };
        plan.members = vec![self.bystander("a"), self.blocked_sender("b", subject, burst), receiver];
        match self.rng.below(6) {
            0..2 => plan.members.push(self.bystander("d")),
            2 => plan.members.push(self.blocked_sender("d", subject, None)),
            _ => {}
        }

        let mut receivers: Vec<String> = plan.names().into_iter().map(|(name, _)| name).collect();
        receivers.retain(|name| name.starts_with('c'));
        if self.rng.chance(0.4) {
            receivers.truncate(1);
        }
        // Mostly before the first message, because the oracle demands more then.
        let at_ms = if self.rng.chance(0.9) { SETTLED_MS - 1_000 } else { self.time(1_000, 15_000) };
        for other in plan.members.iter().filter(|member| member.name != "c") {
            if other.name == "b" || self.rng.chance(0.3) {
                let kind = Some(FaultKind::Firewall(receivers.clone()));
                plan.faults.push(Fault { kind, member: other.name.clone(), at_ms, for_ms: 0 });
            }
        }
    }

    /// Returns a member that has no data of its own.
    fn bystander(&mut self, name: &str) -> Member {
        member(name, vec![Step::Sleep(SETTLED_MS + self.time(1_000, 30_000)), Step::Flush(30_000)])
    }

    fn blocked_sender(&mut self, name: &str, subject: Subject, mut burst: Option<Step>) -> Member {
        let mut steps = vec![Step::Sleep(SETTLED_MS)];
        // A sender prefers a relay to which it has a connection.
        if self.rng.chance(0.5) {
            let how = Some(How::Tell(Some(To::Named("a".into()))));
            steps.push(Step::Send(Send {
                how,
                topics: vec!["news".into()],
                count: 1,
                gap_ms: 1_000,
                ..Send::default()
            }));
        }
        // Calls and broadcasts have their own connection, which finds its relay at another time.
        if self.rng.chance(0.5) {
            let (count, gap_ms) = self.pick(&[(1, 0), (1, 0), (10, 1_000)]);
            let call = Call {
                to: Some(To::Named("c".into())),
                topic: "ping".into(),
                count,
                gap_ms,
                ..Call::default()
            };
            let how = Some(How::Broadcast);
            let broadcast = Send { how, topics: vec!["news".into()], count, gap_ms, ..Send::default() };
            steps.push(spawn(if self.rng.chance(0.7) { Step::Call(call) } else { Step::Send(broadcast) }));
            steps.push(Step::Sleep(self.pick(&[0, 1_000, 1_000, 5_000, LONG_PAUSE_MS])));
        }
        for _ in 0..self.pick(&[1, 1, 2]) {
            let mut step = burst.take().unwrap_or_else(|| self.user_step(role(subject)));
            // A steady stream lasts while the route changes.
            if let Step::Send(send) = &mut step
                && self.rng.chance(0.4)
            {
                send.gap_ms = 6_000 / send.count;
            }
            steps.push(step);
            steps.push(Step::Sleep(self.sometimes(0.3, &[5_000, LONG_PAUSE_MS])));
        }
        if self.rng.chance(0.7) {
            steps.push(Step::Flush(30_000));
        }
        Member { end: self.rng.chance(0.2).then_some(End::Leave), ..member(name, steps) }
    }

    fn add_shared_topic(&mut self, plan: &mut Plan) {
        self.topics = ("job/a", &["job/a"]);
        let (Step::Serve(mut serve), Step::Call(mut call)) =
            (self.serve(role(Subject::Calls)), self.call(role(Subject::Calls)))
        else {
            unreachable!("they return these steps")
        };
        let few = To::NearestFew(self.pick(&[1, 2]));
        call.to = self.pick(&[
            None,
            None,
            None,
            Some(To::Owner),
            Some(To::All),
            Some(To::Matching),
            Some(few.clone()),
            Some(few),
        ]);
        if self.rng.chance(0.4) {
            (call.run_to_end, call.drop_ms) = (true, self.pick(&[0, 1, 1, 100]));
        }
        let mut first = Vec::new();
        let mut servers = self.pick(&[0, 0, 1, 2]);
        if self.rng.chance(0.25) {
            // A backlog of one-way jobs meets one of calls.
            (serve.handlers, serve.work_ms, serve.job_ms) =
                (self.pick(&[1, 2]), 100, self.pick(&[0, 500, 2_000]));
            (call.to, call.bytes, call.count, call.gap_ms) = (None, 0, 60, 0);
            (call.at_once, call.timeout_ms, servers) = (true, 120_000, 0);
            first = vec![
                Step::Sleep(SETTLED_MS),
                messages(Some(How::Tell(Some(To::Named("c".into())))), 40, 0, 0),
            ];
        }
        let mut caller = Member { copies: self.pick(&[0, 1]), ..member("b", vec![Step::Call(call)]) };
        if self.rng.chance(0.4) {
            caller.start_ms = SETTLED_MS;
        } else {
            caller.steps.insert(0, Step::Sleep(SETTLED_MS));
        }
        let server = Member {
            copies: servers,
            far_ms: self.sometimes(0.3, &[40]),
            ..member("c", vec![Step::Serve(serve)])
        };
        plan.members = vec![member("a", first), caller, server];
        if self.rng.chance(0.7) {
            let subscribe = Step::Subscribe(subscription("job/a"));
            plan.members.push(Member { copies: self.pick(&[0, 0, 2]), ..member("d", vec![subscribe]) });
        }
    }

    fn add_newcomers(&mut self, plan: &mut Plan) {
        self.load = Load::Light;
        // The voters are ready by then, at any latency.
        let start_ms = 2 * SETTLED_MS;
        let (mut first, mut second) = (member("a", vec![]), member("b", vec![]));
        let mut newcomer = Member { start_ms, copies: self.pick(&[0, 1, 3]), ..member("c", vec![]) };
        match self.rng.below(3) {
            0 => {
                first.steps.push(Step::OpenStore);
                second.steps =
                    vec![Step::Sleep(5_000), Step::WriteKeys(self.write(role(Subject::KeyValues), MB))];
                second.end = self.rng.chance(0.7).then_some(End::Leave);
                let raise = Step::RaiseStoreLimit(self.pick(&[100, 10 * KB]));
                newcomer.steps.push(self.pick(&[Step::StoresReady, Step::StoresReady, raise]));
            }
            1 => {
                plan.three_voters = false;
                let lock = |tries| Step::Lock(Lock { times: 1, hold_ms: 100, tries });
                if self.rng.chance(0.5) {
                    second.steps.push(Step::Lock(Lock { times: 1, hold_ms: 15_000, tries: false }));
                }
                newcomer.steps.push(self.pick(&[
                    Step::ListLocks,
                    Step::ListLocks,
                    lock(true),
                    lock(true),
                    lock(false),
                ]));
            }
            _ => {
                // Their seed starts with them, and is nearer than the cluster.
                self.sides = [vec!["a"], vec!["c"]];
                let subject = self.pick(&[Subject::Messages, Subject::Messages, Subject::Calls]);
                first.steps.extend(self.provider_step(role(subject)));
                first.far_ms = self.pick(&[0, 40, 80]);
                second.start_ms = start_ms - 200 + 100 * self.pick(&[0, 2, 3, 5, 7, 9, 11]);
                plan.seeds = self.pick(&[vec![], vec!["a".into(), "b".into()]]);
                plan.latency_ms = plan.latency_ms.min(10);
                newcomer.seed = Some("b".into());
                newcomer.steps.push(self.user_step(role(subject)));
                newcomer.end = self.rng.chance(0.5).then_some(End::Leave);
            }
        }
        plan.members = vec![first, second, newcomer];
    }

    fn add_handover(&mut self, plan: &mut Plan) {
        plan.latency_ms = self.sometimes(0.2, &[10]);
        plan.kb_per_second = self.sometimes(0.5, &[100, 200]);
        let restart_ms = self.pick(&[SETTLED_MS, LONG_PAUSE_MS]);
        let (opens_ms, downtime_ms) = (self.pick(&[0, 1_000, 1_200, 1_400]), self.pick(&[0, 100, 1_000]));
        let holder = Member {
            copies: self.sometimes(0.2, &[1]),
            end: Some(self.pick(&[End::Leave, End::Return, End::Exit])),
            reruns: 1,
            downtime_ms,
            last_stays: true,
            ..member("c", vec![Step::Sleep(opens_ms), Step::OpenStore, Step::Sleep(restart_ms - opens_ms)])
        };
        let write = Write {
            count: self.pick(&[1, 3]),
            more_keys: 2,
            bytes: self.pick(&[0, 200 * KB]),
            ..Write::default()
        };
        let leave_ms = restart_ms + downtime_ms + self.pick(&[0, 300, 600, 600, 900, 2_000]);
        let mut steps = vec![Step::Sleep(3_000), Step::WriteKeys(write), Step::Sleep(leave_ms - 3_000)];
        if self.rng.chance(0.3) {
            steps.insert(self.pick(&[2, 3]), Step::Flush(30_000));
        }
        let end = Some(self.pick(&[End::Leave, End::Leave, End::LeaveWithin(3_000)]));
        plan.members = vec![member("a", vec![]), Member { end, ..member("b", steps) }, holder];
    }

    fn add_last_messages(&mut self, plan: &mut Plan) {
        self.sides = [vec!["a"], vec!["b"]];
        plan.latency_ms = self.pick(&[10, 30, 75]);
        let subscriber = member("a", vec![self.subscribe(role(Subject::Messages))]);
        // The first message opens the connection.
        let mut steps = vec![Step::Sleep(SETTLED_MS - 2_000), messages(None, 1, 0, 2_000)];
        let mut last = self.user_step(role(Subject::Messages));
        if let Step::Send(send) = &mut last {
            send.gap_ms = 0;
        }
        steps.push(last);
        if self.rng.chance(0.7) {
            steps.push(Step::Flush(self.pick(&[500, 30_000])));
        }
        let end = Some(self.pick(&[End::Leave, End::Leave, End::LeaveWithin(500), End::Return]));
        plan.members = vec![subscriber, Member { end, ..member("b", steps) }];
        // Without a fault, only a full queue loses messages.
        if self.load != Load::Bursts(8 * MB) {
            let (kind, at_ms) = self.pick(&[
                (FaultKind::Reset, SETTLED_MS + 5),
                (FaultKind::BlackHole, SETTLED_MS + 5),
                (FaultKind::Firewall(vec!["a".into()]), SETTLED_MS - 3_000),
            ]);
            plan.faults.push(Fault { kind: Some(kind), member: "b".into(), at_ms, for_ms: 0 });
        }
    }

    fn add_fan_out(&mut self, plan: &mut Plan) {
        self.load = Load::Crowd;
        let to = self.pick(&[To::All, To::Matching, To::Nearest]);
        let how = self.rng.chance(0.8).then_some(How::Tell(Some(to)));
        let subscribe = Step::Subscribe(subscription("job/a"));
        let (copies, bytes) = self.pick(&[(5, 15 * MB), (5, 15 * MB), (19, 4 * MB), (69, 3 * MB)]);
        let sender = member("a", vec![Step::Sleep(SETTLED_MS), messages(how, 1, bytes, 0)]);
        plan.members = vec![sender, Member { copies, ..member("c", vec![subscribe]) }];
    }

    fn add_deployment(&mut self, plan: &mut Plan) {
        let serve = Serve { inbox: inbox("job/a"), work_ms: self.pick(&[20, 300, 800]), ..Serve::default() };
        let server = Member {
            copies: self.sometimes(0.2, &[1]),
            end: Some(End::Leave),
            reruns: 1,
            downtime_ms: self.pick(&[100, 2_000, 3_000]),
            last_stays: true,
            ..member("c", vec![Step::Serve(serve), Step::Sleep(SETTLED_MS + 1_100)])
        };
        let call = Call {
            to: self.pick(&[None, Some(To::Owner), Some(To::Named("c".into()))]),
            topic: "job/a".into(),
            count: 20,
            gap_ms: 250,
            at_once: true,
            timeout_ms: self.pick(&[0, 30_000]),
            ..Call::default()
        };
        let caller = member("b", vec![Step::Sleep(SETTLED_MS), Step::Call(call)]);
        plan.members = vec![member("a", vec![]), caller, server];
    }

    fn add_impatience(&mut self, plan: &mut Plan) {
        let mut late = Member { copies: self.pick(&[0, 0, 2]), ..member("c", vec![]) };
        if self.rng.chance(0.5) {
            late.start_ms = SETTLED_MS;
        } else {
            late.steps.push(Step::Sleep(SETTLED_MS));
        }
        let steps = if self.rng.chance(0.6) {
            // It subscribes to the replies, and asks.
            let to = self.pick(&[To::Named("b".into()), To::All, To::Matching]);
            let how = self.rng.chance(0.5).then_some(How::Tell(Some(to)));
            late.steps.push(Step::Subscribe(subscription(REPLIES)));
            late.steps.push(messages(how, self.pick(&[1, 3]), 0, 0));
            vec![Step::Subscribe(Subscribe { replies: true, ..subscription("job/a") })]
        } else {
            // Its flush confirms the subscription, in the middle of a stream.
            late.steps.extend([Step::Subscribe(subscription("job/a")), Step::Flush(30_000)]);
            vec![Step::Sleep(SETTLED_MS), messages(None, 200, 0, self.pick(&[1, 10]))]
        };
        if self.rng.chance(0.3) {
            // The others know an earlier process, which has left.
            late.steps.push(Step::Sleep(1_000));
            (late.end, late.reruns, late.last_stays) = (Some(End::Leave), 1, true);
        }
        let bystanders = Member { copies: self.pick(&[0, 0, 4]), ..member("a", vec![]) };
        plan.members = vec![bystanders, member("b", steps), late];
    }

    fn add_feed(&mut self, plan: &mut Plan) {
        self.load = Load::Bursts(8 * MB);
        let (count, bytes) = self.pick(&[(300, 0), (300, 0), (60, 100 * KB), (1_200, 10 * KB), (4, 5 * MB)]);
        let inbox =
            Inbox { max_messages: if bytes == 0 { self.pick(&[1, 10]) } else { 0 }, ..inbox("job/a") };
        let work_ms = self.pick(&[1, 10, 50]);
        let (reader, to) = if self.rng.chance(0.6) {
            let to = self.pick(&[To::Named("c".into()), To::All, To::Matching]);
            let step = Subscribe { inbox, read_ms: work_ms, ..Subscribe::default() };
            (Step::Subscribe(step), self.rng.chance(0.5).then_some(Some(to)))
        } else {
            let to = self.pick(&[None, Some(To::Named("c".into())), Some(To::Owner), Some(To::All)]);
            (Step::Serve(Serve { inbox, handlers: 1, work_ms, ..Serve::default() }), Some(to))
        };
        let (how, topics) = (to.map(How::Tell), vec!["job/a".into()]);
        let feed = Send {
            waits: how.is_some(),
            how,
            topics,
            bytes: vec![bytes],
            count,
            gap_ms: self.pick(&[0, 0, 1]),
        };
        let script = Member {
            start_ms: SETTLED_MS,
            copies: self.sometimes(0.2, &[1]),
            end: Some(self.pick(&[End::Leave, End::Return])),
            ..member("b", vec![Step::Send(feed)])
        };
        plan.members = vec![
            member("a", vec![]),
            script,
            Member { copies: self.pick(&[0, 1]), ..member("c", vec![reader]) },
        ];
        if self.rng.chance(0.4) {
            let kind = Some(self.pick(&[FaultKind::Reset, FaultKind::BlackHole]));
            let (member, at_ms) = (self.pick(&["b", "c"]).into(), SETTLED_MS + self.time(100, 3_000));
            plan.faults.push(Fault { kind, member, at_ms, for_ms: 0 });
        }
    }
}
