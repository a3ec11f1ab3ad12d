//! The windows of responses in parts and of backpressure, on long and short links.

use std::iter;
use std::time::Duration;

use sim::{Cluster, Kernel, Link, NodeId};
use swim_talk::{
    Bytes, CallEvent, CallId, CallOptions, Delivery, Dest, InboxId, RawResponse, RequestId, SubscribeOptions,
    TalkConfig, TopicId,
};

use crate::app::{App, Apps as _, Members, Runs, addr, cluster, cluster_of, id, member_with, ms, run};

const TOPIC: TopicId = TopicId::new("test/windows", "raw");
const MIB: usize = 1 << 20;
/// Length of a part or a message.
const LEN: usize = 64 << 10;
/// Interval at which the programs send and read.
const TICK: Duration = Duration::from_millis(2);
const FAR: Duration = Duration::from_millis(240);
/// Bytes per second that TCP carries on the long link: a send buffer of 4 MiB in each round trip.
const TCP_RATE: usize = 4 * MIB * 1_000 / 240;

fn set_link(cluster: &mut Cluster<App>, round_trip: Duration) {
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_links(Link { latency: round_trip / 2..=round_trip / 2, loss: 0.0 });
    // The mean round trip of pings takes some of them to follow.
    run(cluster, ms(60_000));
}

/// Responses to calls of the first member.
struct Transfer {
    cluster: Cluster<App>,
    nodes: Vec<NodeId>,
    /// Of all members but the first.
    inboxes: Vec<InboxId>,
    streams: Vec<(CallId, NodeId, RequestId)>,
    /// Numbers of bytes, over all streams.
    sent: usize,
    read: usize,
    most_unread: usize,
}

impl Transfer {
    fn new((mut cluster, nodes, _): Members, round_trip: Duration) -> Self {
        let open = |app: &mut App, now| app.talk.open(now, &[TOPIC], SubscribeOptions::new()).unwrap();
        let inboxes = nodes[1..].iter().map(|&node| cluster.with(node, open).unwrap()).collect();
        set_link(&mut cluster, round_trip);
        Self { cluster, nodes, inboxes, streams: Vec::new(), sent: 0, read: 0, most_unread: 0 }
    }

    /// Makes a call, to which only the member with the number `callee` responds.
    fn ask(&mut self, to: Dest<'_>, callee: usize) {
        let options = CallOptions::new().in_parts().timeout(ms(600_000));
        let ask = |app: &mut App, now| app.talk.ask(now, to, TOPIC, Bytes::new(), options).unwrap();
        let call = self.cluster.with(self.nodes[0], ask).unwrap();
        run(&mut self.cluster, 10 * FAR);
        let (callee, inbox) = (self.nodes[callee], self.inboxes[callee - 1]);
        match self.cluster.with(callee, |app, now| app.talk.next_delivery(now, inbox)).unwrap() {
            Some(Delivery::Message(it)) => self.streams.push((call, callee, it.request().unwrap().id())),
            other => panic!("{other:?}"),
        }
    }

    /// Sends all that fits, and reads at most so many bytes a second of each stream. Returns the rate of all streams.
    fn run(&mut self, time: Duration, rate: usize) -> usize {
        let (part, before) = (Bytes::from(vec![7; LEN]), self.read);
        let ticks = usize::try_from(time.as_millis() / TICK.as_millis()).unwrap();
        let parts_until = |tick: usize| rate.saturating_mul(tick) / 500 / LEN;
        for tick in 0..ticks {
            for &(call, callee, request) in &self.streams {
                self.cluster.with(callee, |app, now| {
                    while app.talk.has_room(request)
                        && app.talk.answer(now, request, RawResponse::Part(part.clone())).is_ok()
                    {
                        self.sent += LEN;
                    }
                });
                self.cluster.with(self.nodes[0], |app, now| {
                    let replies = iter::from_fn(|| app.talk.next_reply(now, call));
                    for reply in replies.take(parts_until(tick + 1) - parts_until(tick)) {
                        assert!(matches!(reply, CallEvent::Answer { last: false, .. }), "{reply:?}");
                        self.read += LEN;
                    }
                });
            }
            self.most_unread = self.most_unread.max(self.sent - self.read);
            run(&mut self.cluster, TICK);
        }
        (self.read - before) * 500 / ticks
    }

    /// Ends each stream at its handler, and reads the rest.
    fn finish_all(&mut self) {
        for (call, callee, request) in self.streams.drain(..) {
            self.cluster.with(callee, |app, now| app.talk.answer(now, request, RawResponse::End).unwrap());
            run(&mut self.cluster, 10 * FAR);
            let rest = |app: &mut App, now| iter::from_fn(|| app.talk.next_reply(now, call)).last();
            assert!(matches!(self.cluster.with(self.nodes[0], rest), Some(Some(CallEvent::End(_)))));
        }
    }

    fn cancel_all(&mut self) {
        for (call, ..) in self.streams.drain(..) {
            self.cluster.with(self.nodes[0], |app, now| app.talk.cancel(now, call));
        }
        run(&mut self.cluster, ms(10_000));
        (self.sent, self.read, self.most_unread) = (0, 0, 0);
    }
}

/// A rate of reading that is never the bottleneck.
const EAGER: usize = 1 << 40;

#[depth::large_test]
fn a_response_in_parts_fills_a_long_link_with_a_window_of_about_two_round_trips() {
    let mut transfer = Transfer::new(cluster(1, 2), FAR);
    transfer.ask(Dest::One(id(1)), 1);
    transfer.run(10 * FAR, EAGER);
    let rate = transfer.run(10 * FAR, EAGER);
    assert!(rate > TCP_RATE * 9 / 10, "{rate} bytes a second");
    assert!(transfer.most_unread < 10 * MIB, "{}", transfer.most_unread);
}

#[depth::large_test]
fn the_window_of_a_slow_reader_or_a_short_link_does_not_grow() {
    for (round_trip, rate) in [(FAR, MIB), (FAR, 3 * MIB / 2), (ms(2), EAGER)] {
        let mut transfer = Transfer::new(cluster(2, 2), round_trip);
        transfer.ask(Dest::One(id(1)), 1);
        transfer.run(30 * round_trip, rate);
        assert!(transfer.read > 4 * MIB, "{round_trip:?}, {rate}: {}", transfer.read);
        assert!(transfer.most_unread <= MIB + LEN, "{round_trip:?}, {rate}: {}", transfer.most_unread);
    }
}

#[depth::large_test]
fn a_grown_window_shrinks_when_its_reader_slows_down_and_loses_no_part() {
    let mut config = TalkConfig::default();
    // The caller otherwise accepts `max_message` unread bytes in any case.
    config.max_message = 2 * LEN;
    let mut transfer = Transfer::new(cluster_of(3, 2, config), FAR);
    transfer.ask(Dest::One(id(1)), 1);
    transfer.run(10 * FAR, EAGER);
    transfer.run(ms(1_000), 0);
    assert!(transfer.sent - transfer.read > 3 * MIB);
    transfer.run(ms(12_000), MIB);
    assert!(transfer.sent - transfer.read <= MIB + LEN, "{}", transfer.sent - transfer.read);
}

#[depth::large_test]
fn all_windows_together_grow_by_at_most_64_mib_and_ended_calls_return_their_share() {
    let mut transfer = Transfer::new(cluster(4, 13), FAR);
    (1..13).for_each(|callee| transfer.ask(Dest::One(id(callee)), callee));
    transfer.run(14 * FAR, EAGER);
    transfer.run(4 * FAR, 0);
    let (unread, usual) = (transfer.most_unread, 12 * (MIB + LEN));
    // A window that has shrunk keeps its reservation, so the windows stay somewhat below the limit.
    assert!((usual + 48 * MIB..=usual + 64 * MIB).contains(&unread), "{unread}");
    transfer.cancel_all();
    transfer.ask(Dest::One(id(1)), 1);
    transfer.run(10 * FAR, EAGER);
    assert!(transfer.most_unread > 6 * MIB, "{}", transfer.most_unread);
}

#[depth::large_test]
fn the_twelfth_response_in_parts_is_as_quick_as_the_second() {
    let mut transfer = Transfer::new(cluster(7, 2), FAR);
    let mut rates = Vec::new();
    for _ in 0..12 {
        transfer.ask(Dest::One(id(1)), 1);
        rates.push(transfer.run(8 * FAR, EAGER));
        transfer.finish_all();
    }
    assert!(rates[11] >= rates[1] * 9 / 10, "{rates:?}");
}

#[depth::large_test]
fn four_responses_in_parts_fill_a_long_link_and_displace_no_message_on_their_topic() {
    let mut transfer = Transfer::new(cluster(8, 2), FAR);
    let [caller, callee] = transfer.nodes[..] else { unreachable!() };
    transfer.cluster.with(caller, |app, now| app.open(now, &[TOPIC], SubscribeOptions::new()));
    for _ in 0..4 {
        transfer.ask(Dest::One(id(1)), 1);
    }
    let mut rate = 0;
    for _ in 0..16 {
        let body = Bytes::from(vec![7; 300_000]);
        let sent =
            transfer.cluster.with(callee, |app, now| app.talk.tell(now, Dest::One(id(0)), TOPIC, body));
        assert_eq!(sent, Some(Ok(1)));
        rate = transfer.run(FAR, EAGER);
    }
    assert!(rate > TCP_RATE * 8 / 10, "{rate} bytes a second");
    run(&mut transfer.cluster, 4 * FAR);
    assert_eq!(transfer.cluster.app(caller).messages().count(), 16);
}

/// Publishes all that fits for some time, and returns the number of bytes.
fn publish(cluster: &mut Cluster<App>, node: NodeId, time: Duration) -> usize {
    let (body, mut sent) = (Bytes::from(vec![7; LEN]), 0);
    for _ in 0..time.as_millis() / TICK.as_millis() {
        cluster.with(node, |app, now| {
            while app.talk.tell(now, Dest::All, TOPIC, body.clone()).is_ok() {
                sent += LEN;
            }
        });
        run(cluster, TICK);
    }
    sent
}

/// Returns a publisher and a subscriber with backpressure, which have these windows.
fn with_windows(windows: [usize; 2]) -> (Cluster<App>, Vec<NodeId>) {
    let (mut cluster, runs) = (Cluster::new(6), Runs::default());
    let mut nodes = Vec::new();
    for (number, window) in windows.into_iter().enumerate() {
        let mut config = TalkConfig::default();
        config.backpressure_window = window;
        nodes.push(
            cluster.add(addr(number), |seed, now| member_with(config, (number, 1), false, &runs, seed, now)),
        );
    }
    cluster.with(nodes[1], |app, now| {
        app.open(now, &[TOPIC], SubscribeOptions::new());
    });
    set_link(&mut cluster, FAR);
    (cluster, nodes)
}

#[depth::large_test]
fn publications_fill_a_long_link_unless_the_subscriber_has_a_smaller_window() {
    for (window, shares) in [(MIB, 10..30), (TalkConfig::default().backpressure_window, 90..110)] {
        let (mut cluster, nodes) = with_windows([MIB, window]);
        publish(&mut cluster, nodes[0], ms(2_000));
        let share = publish(&mut cluster, nodes[0], ms(4_000)) / 4 * 100 / TCP_RATE;
        assert!(shares.contains(&share), "{share} % with a window of {window}");
    }
}

#[depth::large_test]
fn a_publisher_fills_only_the_inbox_the_window_of_the_subscriber_and_its_send_queue() {
    for windows in [[16 * MIB, MIB], [MIB, 8 * MIB]] {
        let (mut cluster, nodes) = with_windows(windows);
        cluster.with(nodes[1], |app, _| app.reads = false);
        let sent = publish(&mut cluster, nodes[0], ms(5_000));
        let max = 4 * MIB + windows[1] + windows[1].min(4 * MIB) + 4 * LEN;
        assert!((4 * MIB..=max).contains(&sent), "{sent} with {windows:?}");
        let count_read = |app: &mut App, now| {
            app.reads = true;
            app.step(now);
            (app.messages().count(), app.delivered.len())
        };
        assert_eq!(cluster.with(nodes[1], count_read), Some((sent / LEN, sent / LEN)));
    }
}
