//! A response in parts whose caller declares the callee dead by mistake.

use sim::{Cluster, Link, NodeId, Rng, StreamFaults};
use swim_core::State;
use swim_talk::{CallEvent, CallId, CallOptions, Delivery, Dest, RawResponse, RequestId};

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
        self.start_call_with(CallOptions::new())
    }

    fn start_call_with(&mut self, options: CallOptions) -> (CallId, RequestId) {
        let options = options.in_parts().timeout(ms(3_600_000));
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
fn a_response_in_parts_continues_after_its_link_is_reset() {
    let (mut cluster, nodes, _) = cluster(1, 2);
    let [caller, callee] = [nodes[0], nodes[1]];
    // A long call opens the bulk link, and another one will break it.
    let long = || vec![0; 100_000];
    cluster.ask(caller, Dest::One(id(1)), ECHO, long(), CallOptions::new());
    run(&mut cluster, ms(500));
    cluster.with(callee, |app, _| app.reads = false);
    let mut pair = Pair { cluster, caller, callee };
    let (call, request) = pair.start_call_with(CallOptions::new().run_to_end());
    pair.cluster.network.set_streams(StreamFaults { reset: 1.0, ..StreamFaults::default() });
    pair.cluster.ask(caller, Dest::One(id(1)), ECHO, long(), CallOptions::new());
    let has_broken =
        |cluster: &Cluster<App>| cluster.machines().iter().any(|(_, app)| app.talk.stats().links_broken > 0);
    let until = pair.cluster.now() + ms(100);
    assert!(pair.cluster.run_until(until, has_broken).is_some());
    pair.cluster.network.set_streams(StreamFaults::default());
    run(&mut pair.cluster, ms(1_000));
    pair.cluster
        .with(callee, |app, now| app.talk.answer(now, request, RawResponse::Last(long().into())).unwrap());
    run(&mut pair.cluster, ms(1_000));
    let reply = pair.cluster.app(caller).reply(call);
    assert!(matches!(reply, Some(CallEvent::Answer { last: true, .. })), "{reply:?}");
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
