//! The laws of fairness and progress on links of unequal latency.

use std::time::Duration;

use sim::Link;

use super::{World, host, settings};
use crate::app::ms;

const LEASE: Duration = Duration::from_secs(3);
/// One-way latency of the distant host.
const FAR: Duration = Duration::from_millis(80);

/// Starts four hosts, of which the first ones vote. Those in `workers` take the lock in a loop, at first for half a second.
fn world(seed: u64, voters: usize, workers: &[usize], distant: usize) -> World {
    let settings = settings(0..voters, LEASE);
    let mut hosts: Vec<_> = (0..4).map(|number| host(number, &settings)).collect();
    for &number in workers {
        hosts[number].workers.push("job");
    }
    let mut world = World::new(seed, hosts);
    let far = world.nodes[distant];
    for &near in world.nodes.iter().filter(|&&node| node != far) {
        world.cluster.network.set_link(near, far, Link { latency: FAR..=FAR, loss: 0.0 });
        world.cluster.network.set_link(far, near, Link { latency: FAR..=FAR, loss: 0.0 });
    }
    world.journal().work = ms(500)..=ms(500);
    world.journal().forbids_losses = true;
    world.run(LEASE + ms(1_500));
    world
}

fn grants(world: &World) -> usize {
    world.journal().locks["job"].tokens.len()
}

#[test]
fn a_distant_waiter_gets_its_turn_between_near_ones() {
    // In the last two cases the distant member votes, and so gets its tickets from a voter that lags behind.
    for (seed, (voters, distant, pause)) in (0..).zip([(1, 3, 0), (3, 3, 0), (3, 2, 0), (3, 2, 10)]) {
        println!("seed {seed}: {voters} voters, m{distant} is distant, pauses of {pause} ms");
        let mut world = world(seed, voters, &[0, 1, distant], distant);
        let before = grants(&world);
        {
            let mut journal = world.journal();
            journal.work = ms(5)..=ms(15);
            journal.pause = ms(pause);
            journal.round_trip = 2 * FAR;
            journal.ticket_time = 3 * journal.round_trip;
            journal.calm_since = Some(world.cluster.now());
        }
        world.run(ms(2_000));
        world.journal().check_waiters();
        assert!(grants(&world) >= before + 9, "{} grants", grants(&world) - before);
    }
}

#[test]
fn a_waiter_that_crashes_after_it_was_overtaken_delays_the_others_for_a_second_at_most() {
    let mut world = world(4, 3, &[0, 1], 3);
    // This opens its links.
    world.try_at_once(&[3], "other");
    world.journal().work = ms(10)..=ms(20);
    world.run(ms(600));
    world.with(3, |talk, now| talk.claim_lock(now, "job", None)).unwrap();
    // Its first ticket has reached the voters, and its second one is on its way back.
    world.run(3 * FAR + FAR / 2);
    drop(world.cluster.vanish(world.nodes[3]));
    let before = grants(&world);
    world.run(ms(1_100));
    assert!(grants(&world) > before + 3, "{} grants", grants(&world) - before);
}
