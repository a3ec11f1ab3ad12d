//! Each budget returns to zero. The tests repeat an operation a hundred times for each way in which it can end. Afterwards all
//! that the macro `budgets` lists is as it was at the start, and the operation is as quick as after two repetitions.

extern crate std;

mod operations;
mod world;

use core::time::Duration;

use self::world::{ACTOR, End, PEER, TICK, World};
use crate::audit::Sizes;

const ENDS: [End; 10] = [
    End::Response,
    End::Error,
    End::Cancellation,
    End::Timeout,
    End::Crash(PEER),
    End::Restart(PEER),
    End::Leave(PEER),
    End::Crash(ACTOR),
    End::Restart(ACTOR),
    End::Leave(ACTOR),
];

/// The only sizes above 0 in an idle member: those of its open inboxes, and the voter's record of itself.
const OPEN: [&str; 3] = ["inboxes.by_topic", "subscriptions.own.slots", "voter.claimants"];

/// Time within which links are closed as idle. Requests have a later deadline, so that it hides no leak.
const REST: Duration = Duration::from_secs(180);
/// The same, if broadcasts are retained.
const REST_AFTER_BROADCASTS: Duration = Duration::from_secs(900);

fn repeat(operation: fn(&mut World, End), rest: Duration) {
    for (seed, end) in depth::cases((0..).zip(ENDS)) {
        std::println!("seed {seed}, {end:?}");
        let mut world = World::new(seed);
        let is_idle = |sizes: &Sizes| sizes.keys().all(|path| OPEN.iter().any(|open| path.ends_with(open)));
        let before = at_rest(&mut world, REST, is_idle);
        assert!(is_idle(&before), "{before:?}");
        let mut second = Duration::ZERO;
        for repetition in 1..=depth::pick([3, 100]) {
            operation(&mut world, end);
            world.recover();
            if repetition == 2 {
                second = time(&mut world, operation);
                // The next leave would prolong the second for which its calls wait for a handler.
                world.run(Duration::from_secs(2));
            }
        }
        let last = time(&mut world, operation);
        assert!(last <= second * 5 / 4 + 4 * TICK, "it takes {last:?}, and has taken {second:?}");
        assert_eq!(at_rest(&mut world, rest, |sizes| *sizes == before), before);
    }
}

/// Returns the time that an operation takes without a fault, once its links are open.
fn time(world: &mut World, operation: fn(&mut World, End)) -> Duration {
    operation(world, End::Response);
    world.run(Duration::from_secs(2));
    let start = world.now();
    operation(world, End::Response);
    world.now().since(start)
}

/// Returns the sizes as soon as they match, or after a time.
fn at_rest(world: &mut World, time: Duration, matches: impl Fn(&Sizes) -> bool) -> Sizes {
    let until = world.now() + time;
    loop {
        for inbox in [world.service, world.news] {
            operations::drain(world, inbox);
        }
        let sizes = world.sizes();
        if matches(&sizes) || world.now() >= until {
            return sizes;
        }
        world.run(Duration::from_secs(10));
    }
}

#[test]
fn calls_leave_nothing_behind() {
    repeat(operations::calls, REST);
}

#[depth::large_test]
fn streams_with_grown_windows_leave_nothing_behind() {
    repeat(operations::long_stream, REST);
}

#[depth::large_test]
fn streams_that_fill_the_queue_leave_nothing_behind() {
    repeat(operations::crowded_streams, REST);
}

#[test]
fn told_jobs_leave_nothing_behind() {
    repeat(operations::tells, REST);
}

#[depth::large_test]
fn publications_with_backpressure_leave_nothing_behind() {
    repeat(operations::publications, REST);
}

#[depth::large_test]
fn broadcasts_leave_nothing_behind() {
    repeat(operations::broadcasts, REST_AFTER_BROADCASTS);
}

#[test]
fn locks_leave_nothing_behind() {
    repeat(operations::locks, REST);
}

#[test]
fn key_values_leave_nothing_behind() {
    repeat(operations::key_values, REST);
}

#[test]
fn subscriptions_and_services_leave_nothing_behind() {
    repeat(operations::inboxes, REST);
}

#[test]
fn flushes_leave_nothing_behind() {
    repeat(operations::flushes, REST);
}
