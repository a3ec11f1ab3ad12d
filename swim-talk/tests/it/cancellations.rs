//! A response in parts whose cancellation gets lost, because its caller declares the callee dead by mistake.

use sim::{Cluster, Link, NodeId, Rng};
use swim_core::State;
use swim_talk::{CallId, CallOptions, Delivery, Dest, RawResponse, RequestId};

use crate::app::{App, Apps as _, ECHO, cluster, for_each_seed, id, ms, run};

struct Pair {
    cluster: Cluster<App>,
    caller: NodeId,
    callee: NodeId,
}

impl Pair {
    /// Returns at the moment at which the caller sees its callee again, with the request that it has given up.
    fn after_false_verdict(seed: u64, rng: &mut Rng, has_part: bool) -> (Self, RequestId) {
        let (mut cluster, nodes, _) = cluster(seed, 2 + rng.index(3));
        cluster.network.set_links(Link { latency: ms(10)..=ms(10), loss: 0.0 });
        cluster.with(nodes[1], |app, _| app.reads = false);
        let mut pair = Self { cluster, caller: nodes[0], callee: nodes[1] };
        let (call, request) = pair.start_call();
        if has_part {
            let part = RawResponse::Part("part".into());
            pair.cluster.with(pair.callee, |app, now| app.talk.answer(now, request, part).unwrap());
        }
        // A younger link stays beside a new one, because both members may have dialled at once.
        run(&mut pair.cluster, ms(rng.number(10_000..=15_000)));
        // Neither a `Cancel` nor a reset gets through.
        pair.cluster.black_hole(pair.caller);
        pair.cluster.pause(pair.callee);
        if rng.index(2) == 0 {
            pair.cluster.with(pair.caller, |app, now| app.talk.cancel(now, call));
        }
        pair.run_until_callee_is(State::Dead);
        pair.cluster.resume(pair.callee);
        pair.run_until_callee_is(State::Alive);
        (pair, request)
    }

    fn start_call(&mut self) -> (CallId, RequestId) {
        let options = CallOptions::new().in_parts().timeout(ms(3_600_000));
        let call = self.cluster.ask(self.caller, Dest::One(id(1)), ECHO, "x", options);
        run(&mut self.cluster, ms(500));
        let delivery = self.cluster.with(self.callee, |app, now| app.talk.next_delivery(now, app.inboxes[0]));
        let Some(Some(Delivery::Message(message))) = delivery else { panic!("{delivery:?}") };
        (call, message.request().unwrap().id())
    }

    fn run_until_callee_is(&mut self, state: State) {
        let has_state = |cluster: &Cluster<App>| {
            let callee = cluster.app(self.caller).talk.node().member_by_id(id(1));
            callee.is_some_and(|callee| callee.state() == state)
        };
        assert!(self.cluster.run_until(self.cluster.now() + ms(120_000), has_state).is_some());
    }

    fn is_open(&self, request: RequestId) -> bool {
        self.cluster.app(self.callee).talk.is_open(request)
    }
}

#[test]
fn the_response_ends_when_the_callee_returns() {
    for_each_seed(60, |seed, rng| {
        let (mut pair, request) = Pair::after_false_verdict(seed, rng, seed % 2 == 1);
        run(&mut pair.cluster, ms(1_000));
        assert!(!pair.is_open(request));
    });
}

#[test]
fn a_call_just_after_the_return_does_not_end_with_the_old_links() {
    for_each_seed(60, |seed, rng| {
        let (mut pair, _) = Pair::after_false_verdict(seed, rng, true);
        run(&mut pair.cluster, ms(rng.number(0..=1_000)));
        let (_, request) = pair.start_call();
        run(&mut pair.cluster, ms(10_000));
        assert!(pair.is_open(request));
    });
}

#[test]
fn a_leave_does_not_wait_for_the_cancellation_if_the_callee_fails_again() {
    for_each_seed(60, |seed, rng| {
        let (Pair { mut cluster, caller, callee }, _) = Pair::after_false_verdict(seed, rng, seed % 2 == 1);
        cluster.network.isolate(callee);
        cluster.with(caller, |app, now| app.talk.leave(now));
        // The announcement takes 3 s if a member does not confirm it.
        run(&mut cluster, ms(3_100));
        assert!(cluster.app(caller).talk.node().has_left());
    });
}
