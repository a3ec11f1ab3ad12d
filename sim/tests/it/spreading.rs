//! How soon news reaches all members, in drawn clusters. The law S22 bounds what that may cost.

use std::time::Duration;

use sim::{Link, NodeId, Nodes, Rng, Seed};
use swim_core::{Fact, Instant, Node, Suite, ZONE};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
/// One-way latency between zones.
const FAR: Duration = Duration::from_millis(10);
/// Time in which gossip ends, and the budget of early rounds fills.
const PAUSE: Duration = Duration::from_secs(4);
/// The bit of a seed that makes some members late.
pub(crate) const LATE_MEMBERS: u64 = 2;
/// Beside late members one update in 14 needs a regular round. The median of so many then does with one seed in 20 000.
pub(crate) const SAMPLES: u8 = 11;

/// A quiet cluster under drawn conditions.
pub(crate) struct Drawn {
    pub(crate) nodes: Nodes,
    /// Members that send when their timers are due. The others do so a gossip interval later.
    pub(crate) prompt: Vec<NodeId>,
    /// Time within which news usually reaches the prompt members.
    pub(crate) soon: Duration,
    pub(crate) loss: f64,
    pub(crate) rng: Rng,
}

impl Drawn {
    pub(crate) fn new(seed: u64) -> Self {
        println!("seed {seed}");
        let mut rng = Rng::new(Seed::from(seed));
        let count = u32::try_from(rng.number(12..=24)).unwrap();
        let (has_zones, has_late_members) = (seed & 1 > 0, seed & LATE_MEMBERS > 0);
        let loss = if seed & 4 > 0 { 0.05 } else { 0.0 };
        let mut nodes = Nodes::new(seed).sealed(Suite::Aes256Gcm).watching().judged().start(count);
        nodes.run_for(SECOND * 5);
        nodes.network.set_links(Link { loss, ..Link::default() });
        for node in (0..count).filter(|_| has_zones) {
            nodes.with(NodeId(node), |it, now| it.set(now, ZONE, [b"a", b"b"][node as usize % 2]).unwrap());
            for other in (0..count).filter(|other| other % 2 != node % 2) {
                nodes.network.set_link(NodeId(node), NodeId(other), Link { latency: FAR..=FAR + MS, loss });
            }
        }
        let (late, prompt): (Vec<_>, _) =
            (0..count).map(NodeId).partition(|it| has_late_members && it.0 % 5 == 4);
        late.into_iter().for_each(|node| nodes.set_lateness(node, MS * 200..=MS * 200));
        // With a key, a member takes gossip only from those that it has heard from.
        nodes.run_for(SECOND * count);
        Self { nodes, prompt, soon: if has_zones { MS * 25 + FAR * 4 } else { MS * 25 }, loss, rng }
    }

    /// Adds a member. Under loss, waits until a seed knows it: a stream repeats a lost segment only after 200 ms, whatever gossip does.
    pub(crate) fn begin_join(&mut self) -> NodeId {
        let new = self.nodes.add();
        if self.loss > 0.0 {
            let (name, deadline) = (new.to_string(), self.nodes.now() + PAUSE);
            self.nodes.run_until(deadline, |cluster| {
                cluster.machines().iter().any(|(id, node)| id != new && node.member(&name).is_some())
            });
        }
        new
    }

    /// Lets a prompt member make news. Returns the time until all prompt members know it, and demands that the others follow.
    fn spread(
        &mut self,
        make: impl FnOnce(&mut Node, Instant),
        is_known: impl Fn(&Nodes, NodeId) -> bool,
    ) -> Duration {
        let (author, start) = (self.prompt[self.rng.index(self.prompt.len())], self.nodes.now());
        self.nodes.with(author, make);
        while !self.prompt.iter().all(|&node| is_known(&self.nodes, node)) && self.nodes.now() < start + PAUSE
        {
            self.nodes.run_for(MS);
        }
        let time = self.nodes.now().since(start);
        self.nodes.run_for(PAUSE);
        assert!(self.nodes.machines().iter().all(|(node, _)| is_known(&self.nodes, node)));
        assert_eq!(self.nodes.explain(), None);
        time
    }

    fn spread_tag(&mut self, number: u8) -> Duration {
        let is_known = |nodes: &Nodes, node| {
            let mut members = nodes.machines().get(node).unwrap().members();
            members.any(|member| member.register("tag").is_some_and(|value| *value == [number]))
        };
        self.spread(|node, now| node.set(now, "tag", &[number]).unwrap(), is_known)
    }

    fn assert_usually_soon(&mut self, spread: impl Fn(&mut Self, u8) -> Duration) {
        let times = (0..SAMPLES).map(|number| spread(self, number)).collect();
        demand("soon", "news", times, self.soon);
    }
}

/// Gossip is random, so the laws judge the median.
pub(crate) fn demand(law: &str, what: &str, mut times: Vec<Duration>, bound: Duration) {
    times.sort();
    assert!(
        times[times.len() / 2] <= bound,
        "broken law: {law}: {what} takes {times:?}, the bound is {bound:?}"
    );
}

#[test]
fn a_tag_reaches_all_members_within_some_round_trips() {
    crate::seeds(8).for_each(|seed| Drawn::new(seed).assert_usually_soon(Drawn::spread_tag));
}

#[depth::large_test]
fn a_channel_reaches_all_members_within_some_round_trips() {
    for seed in crate::seeds(8) {
        Drawn::new(seed).assert_usually_soon(|drawn, number| {
            let is_known = |nodes: &Nodes, node| {
                nodes.machines().get(node).unwrap().channel("mode").is_some_and(|it| *it.value == [number])
            };
            drawn.spread(|node, now| node.set_state(now, "mode", &[number]).unwrap(), is_known)
        });
    }
}

#[depth::large_test]
fn a_join_reaches_all_members_within_some_round_trips() {
    for seed in crate::seeds(8) {
        Drawn::new(seed).assert_usually_soon(|drawn, _| {
            let earlier = drawn.nodes.events().len();
            let new = drawn.begin_join();
            let Drawn { nodes, prompt, .. } = drawn;
            let start = nodes.now();
            let name = nodes.machines().get(new).unwrap().local().name().clone();
            nodes.run_for(PAUSE);
            let is_join = |fact: &Fact| matches!(fact, Fact::Joined { member } if member.name == name);
            let time_at = |&node: &NodeId| {
                let join =
                    nodes.events()[earlier..].iter().find(|it| it.node == node && is_join(&it.event.fact));
                join.expect("each member learns of a join").at.since(start)
            };
            prompt.iter().map(time_at).max().unwrap()
        });
    }
}

#[depth::large_test]
fn news_is_fast_again_soon_after_a_storm_of_writes() {
    for seed in crate::seeds(8) {
        Drawn::new(seed).assert_usually_soon(|drawn, number| {
            for write in 0..100_u8 {
                let author = drawn.prompt[drawn.rng.index(drawn.prompt.len())];
                drawn.nodes.with(author, |node, now| node.set(now, "load", &[number, write]).unwrap());
                drawn.nodes.run_for(drawn.rng.duration(&(Duration::ZERO..=MS * 20)));
            }
            drawn.nodes.run_for(PAUSE);
            drawn.spread_tag(number)
        });
    }
}

#[depth::large_test]
fn gossip_that_a_slow_driver_has_held_back_is_bounded_by_the_fanout_of_its_time() {
    let text = "cluster 3 sealed\nat 2 s batch n1 within 3.889 s at most 1\nat 30 s replay 1\nat 0 s batch n2 within 2 s\n\
                at 0 s restart n1\nat 100 s reconfigure n1 with gossip_fanout 1\nexpect recovery";
    crate::scenarios::run(1, text, Vec::new());
}

#[depth::large_test]
fn two_nodes_that_have_missed_the_same_update_of_a_storm_get_it_in_time() {
    let text = "cluster 7 sealed with links 2 ms to 15 ms, watches, addresses mixed, name_bytes 215, gossip_interval 866 ms\n\
                at 0 s attack many-ping-requests on streams with silence and other-names every 109 ms for 15.205 s\n\
                at 3.801 s readdress n6 beside\nrun 11.404 s\nexpect recovery";
    crate::scenarios::run(17_088_133_923_013, text, Vec::new());
}
