//! [Situations](super::Situation) in which members come and go, while work and values have to last.

use super::situations::{LONG_PAUSE_MS, SETTLED_MS, inbox, member, messages, subscription};
use super::{Draw, KB};
use crate::plan::{End, Fault, FaultKind, How, Member, Plan, Serve, Step, To, Write};

/// Returns a member that leaves after these steps and this time, and then stays.
fn deployed(name: &str, mut steps: Vec<Step>, at_ms: u32, downtime_ms: u32) -> Member {
    steps.push(Step::Sleep(at_ms));
    Member { end: Some(End::Leave), reruns: 1, downtime_ms, last_stays: true, ..member(name, steps) }
}

impl Draw {
    pub(super) fn add_workers(&mut self, plan: &mut Plan) {
        let (work_ms, count) = self.pick(&[(0, 200), (20, 200), (300, 40), (2_000, 6)]);
        let serve =
            Serve { inbox: inbox("job/a"), handlers: self.pick(&[1, 2, 0]), work_ms, ..Serve::default() };
        let to = self.pick(&[
            None,
            None,
            None,
            Some(To::AnyMatching),
            Some(To::Owner),
            Some(To::Named("c".into())),
        ]);
        let gap_ms = self.pick(&[0, 0, 2_000 / count]);
        let jobs = messages(Some(How::Tell(to)), count, self.pick(&[0, 0, 10 * KB]), gap_ms);
        let sender = Member {
            end: self.rng.chance(0.5).then_some(End::Leave),
            ..member("b", vec![Step::Sleep(SETTLED_MS), jobs, Step::Flush(30_000)])
        };
        let mut steps = vec![Step::Sleep(self.pick(&[0, 0, 300])), Step::Serve(serve.clone())];
        if let (true, Some(Step::Serve(serve))) = (self.rng.chance(0.15), steps.last_mut()) {
            serve.inbox.close_ms = SETTLED_MS + 200;
        }
        let (at_ms, downtime_ms) =
            (SETTLED_MS - 1_000 + 100 * self.pick(&[0, 9, 10, 11, 15, 20]), self.pick(&[0, 1_000]));
        let worker = Member {
            copies: self.pick(&[0, 0, 1]),
            end: Some(self.pick(&[End::Leave, End::Leave, End::Leave, End::LeaveWithin(3_000), End::Return])),
            reruns: self.pick(&[0, 1]),
            ..deployed("c", steps, at_ms, downtime_ms)
        };
        let worker = Member { last_stays: worker.reruns > 0, ..worker };
        let first = match self.rng.below(5) {
            0 => vec![],
            1 => vec![Step::Serve(serve), Step::Subscribe(subscription("job/"))],
            _ => vec![Step::Serve(serve)],
        };
        plan.members = vec![member("a", first), sender, worker];
    }

    pub(super) fn add_late_flush(&mut self, plan: &mut Plan) {
        let to = self.pick(&[None, Some(To::Named("c".into()))]);
        let pause_ms = self.pick(&[15_000, 50_000, LONG_PAUSE_MS]);
        let mut steps =
            vec![Step::Sleep(SETTLED_MS), messages(Some(How::Tell(to)), 1, 0, 0), Step::Sleep(pause_ms)];
        let end = self.rng.chance(0.5).then_some(End::Leave);
        steps.extend(end.is_none().then_some(Step::Flush(2_000)));
        let reader = member("c", vec![Step::Subscribe(subscription("job/a"))]);
        plan.members = vec![member("a", vec![]), Member { end, ..member("b", steps) }, reader];
        plan.faults.push(Fault { kind: None, member: "c".into(), at_ms: SETTLED_MS - 100, for_ms: 90_000 });
    }

    pub(super) fn add_rolling(&mut self, plan: &mut Plan) {
        let flag = Step::WriteChannels(Write { count: 1, only_first_run: true, ..Write::default() });
        let (interval_ms, downtime_ms) = (self.pick(&[2_500, 4_000]), self.pick(&[0, 100, 1_000]));
        let mut turns = [0, 1, 2];
        self.rng.shuffle(&mut turns);
        let crashes = self.rng.chance(0.3);
        for (name, turn) in ["a", "b", "c"].into_iter().zip(turns) {
            let steps = [Step::Joined].into_iter().chain((name == "b").then(|| flag.clone())).collect();
            let at_ms = SETTLED_MS + turn * interval_ms;
            plan.members.push(if crashes {
                member(name, steps)
            } else {
                deployed(name, steps, at_ms, downtime_ms)
            });
        }
        if crashes {
            // One member restarts while its seed is down.
            for (name, at_ms, for_ms) in
                [("a", SETTLED_MS, 10_000), ("c", SETTLED_MS + interval_ms, downtime_ms)]
            {
                plan.faults.push(Fault { kind: Some(FaultKind::Kill), member: name.into(), at_ms, for_ms });
            }
        }
        plan.seeds = self.pick(&[vec![], vec![], vec!["a".into(), "b".into()]]);
    }

    pub(super) fn add_turnover(&mut self, plan: &mut Plan) {
        plan.kb_per_second = self.sometimes(0.5, &[200, 1_000]);
        let (count, bytes) = self.pick(&[(3, 0), (50, 0), (4, 200 * KB)]);
        let write = Write { count, more_keys: count - 1, bytes, only_first_run: true, ..Write::default() };
        let mut steps = vec![Step::WriteKeys(write)];
        steps.extend(self.rng.chance(0.5).then_some(Step::Flush(30_000)));
        let owner = Member {
            start_ms: SETTLED_MS + 500 * self.pick(&[0, 0, 1]),
            end: Some(End::Leave),
            reruns: self.pick(&[0, 0, 1, 3]),
            downtime_ms: self.pick(&[1_000, 5_000]),
            ..member("b", steps)
        };
        // The holder is down while the owner runs, or leaves as its successor starts.
        let (at_ms, downtime_ms) =
            (self.pick(&[SETTLED_MS - 500, 3 * SETTLED_MS]), self.pick(&[1_000, 5_000]));
        let successor = Member {
            start_ms: 3 * SETTLED_MS - self.pick(&[0, 300, 5_000]),
            copies: self.pick(&[0, 0, 1]),
            ..member("d", vec![Step::StoresReady])
        };
        plan.members = vec![
            member("a", vec![]),
            owner,
            deployed("c", vec![Step::OpenStore], at_ms, downtime_ms),
            successor,
        ];
    }
}
