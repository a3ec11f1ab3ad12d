//! Load balancing: selects the member that is expected to respond first.
//!
//! Expected time = round trip + (open requests + 1) × mean handling time.
//!
//! * The round trip is that of pings. A member that was neither pinged nor asked counts as far away.
//! * An unknown handling time counts as 0, so each new member gets a request. Until it responds, it counts as taking as
//!   long as the fastest other one.
//! * A member that owes a response takes at least as long as it has owed it.
//! * Times within 10 % of each other are equal, and a random member is chosen. Otherwise all callers would choose the
//!   same one.
//! * Calls stay in the zone of the caller, unless a member of another zone is expected to respond in half the time.
//!   Such a member gets no request just to measure it, and counts as taking as long as the fastest one that has
//!   responded.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::topic::TopicKey;

/// Maximum number of pairs of topic and member with statistics.
const HANDLERS_MAX: usize = 16_384;
/// The mean handling time is halved in this time, so that a slow member is tried again.
const HALF_LIFE: Duration = Duration::from_secs(5);
/// Assumed round trip to an unknown member, in nanoseconds: that to another continent.
const FAR: u64 = 100_000_000;
/// Assumed handling time before the first response, in nanoseconds. Large compared to round trips, so that near and far
/// members share a burst.
const UNKNOWN: u64 = 10_000_000;
/// Minimum handling time, in nanoseconds, so that members without open requests come first.
const LEAST: u64 = 1_000;
/// Time for which a member without a handler is asked after all others.
const NO_HANDLER_TIME: Duration = Duration::from_secs(10);
/// Time for which a reported load is valid.
const LOAD_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Balance {
    handlers: BTreeMap<(TopicKey, MemberId), Handler>,
}

/// Statistics of one member and topic.
#[derive(Clone, Copy, Default)]
struct Handler {
    /// Number of open requests from this member.
    open: u32,
    /// Number of open requests from all members, as last reported.
    load: u8,
    /// Shortest time to a response, in nanoseconds: an upper bound of the round trip.
    fastest: Option<u64>,
    /// Mean handling time, in nanoseconds.
    mean: u64,
    last_response: Instant,
    /// Time since which a response is due, if requests are open.
    owes_since: Instant,
    /// Time of the last rejection because the member only receives messages on the topic.
    no_handler: Option<Instant>,
}

/// A response, as far as it matters for load balancing.
#[derive(Clone, Copy)]
pub(crate) struct Response {
    pub(crate) received: Instant,
    /// Time since the request.
    pub(crate) taken: Duration,
    /// Round trip of pings, if it is known.
    pub(crate) round_trip: Option<Duration>,
    /// Number of open requests that the member has reported.
    pub(crate) load: u8,
}

impl Balance {
    pub(crate) fn on_request(&mut self, now: Instant, topic: TopicKey, member: MemberId) {
        if self.handlers.len() >= HANDLERS_MAX {
            self.handlers.clear();
        }
        let handler = self.handlers.entry((topic, member)).or_default();
        if handler.open == 0 {
            handler.owes_since = now;
        }
        handler.open += 1;
    }

    /// Records the end of a request; `response` is `None` if it was cancelled or has failed.
    pub(crate) fn on_end(&mut self, topic: TopicKey, member: MemberId, response: Option<Response>) {
        let Some(handler) = self.handlers.get_mut(&(topic, member)) else { return };
        handler.open = handler.open.saturating_sub(1);
        let Some(Response { received, taken, round_trip, load }) = response else { return };
        let fastest = handler.fastest.unwrap_or(u64::MAX).min(nanos(taken));
        let handling = nanos(taken).saturating_sub(round_trip.map_or(fastest, nanos));
        let mean = handler.mean - handler.mean / 8 + handling / 8;
        handler.mean = if handler.has_responded() { mean } else { handling };
        handler.fastest = Some(fastest);
        handler.load = load;
        handler.last_response = received;
        handler.owes_since = received;
    }

    pub(crate) fn on_no_handler(&mut self, now: Instant, topic: TopicKey, member: MemberId) {
        if let Some(handler) = self.handlers.get_mut(&(topic, member)) {
            handler.no_handler = Some(now);
        }
    }

    pub(crate) fn remove_member(&mut self, member: MemberId) {
        self.handlers.retain(|&(_, other), _| other != member);
    }

    /// Chooses one of `members`, each given with whether it is in another zone. `round_trip` returns that of pings.
    pub(crate) fn choose(
        &self,
        now: Instant,
        topic: TopicKey,
        members: impl Iterator<Item = (MemberId, bool)> + Clone,
        round_trip: impl Fn(MemberId) -> Option<Duration>,
        random: u64,
    ) -> Option<MemberId> {
        let handler = |member| self.handlers.get(&(topic, member));
        let handlers = members.clone().filter_map(|(member, _)| handler(member));
        let means = handlers.filter(|handler| handler.has_responded()).map(|handler| handler.mean);
        let fastest = means.min().unwrap_or(UNKNOWN);
        let expected = |(member, in_other_zone)| {
            let handler = handler(member);
            let round_trip = round_trip(member).map(nanos).or(handler.and_then(|handler| handler.fastest));
            let round_trip = round_trip.unwrap_or(FAR);
            let handling = handler.map_or(0, |handler| handler.expected(now, fastest));
            let time = match in_other_zone {
                true => round_trip.saturating_add(handling.max(fastest)).saturating_mul(2),
                false => round_trip.saturating_add(handling),
            };
            (member, in_other_zone, time)
        };
        let all: Vec<(MemberId, bool, u64)> = members.map(expected).collect();
        let (least, in_other_zone) = all.iter().map(|&(_, zone, time)| (time, zone)).min()?;
        let most = least.saturating_add(least / 10);
        let mut equals = all.iter().filter(|&&(_, zone, time)| zone == in_other_zone && time <= most);
        let count = equals.clone().count().max(1) as u64;
        equals.nth(usize::try_from(random % count).unwrap_or(0)).map(|&(member, ..)| member)
    }
}

impl Handler {
    fn has_responded(&self) -> bool {
        self.last_response > Instant::ZERO
    }

    /// Returns the expected time until another request is handled, in nanoseconds, without the round trip.
    fn expected(&self, now: Instant, fastest: u64) -> u64 {
        if self.no_handler.is_some_and(|at| now.since(at) < NO_HANDLER_TIME) {
            return u64::MAX;
        }
        let age = now.since(self.last_response);
        let halvings = u32::try_from(age.as_secs() / HALF_LIFE.as_secs()).unwrap_or(u32::MAX);
        let least = if self.has_responded() { LEAST } else { fastest.max(LEAST) };
        let owed = if self.open > 0 { nanos(now.since(self.owes_since)).max(least) } else { 0 };
        let mean = self.mean.checked_shr(halvings).unwrap_or(0).max(owed);
        let reported = if age < LOAD_TIME { u32::from(self.load) } else { 0 };
        // Not the sum: the reported load includes requests from this member.
        let requests = u64::from(self.open.max(reported)) + 1;
        requests.saturating_mul(mean)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(number: u8) -> MemberId {
        MemberId::from_bytes([number; 8])
    }

    fn response(received: Instant, taken: Duration, round_trip: Option<Duration>) -> Option<Response> {
        Some(Response { received, taken, round_trip, load: 0 })
    }

    /// Returns members of the same zone.
    fn members(numbers: core::ops::Range<u8>) -> impl Iterator<Item = (MemberId, bool)> + Clone {
        numbers.map(|number| (member(number), false))
    }

    fn near(_: MemberId) -> Option<Duration> {
        Some(Duration::ZERO)
    }

    /// Returns how often each of three members is chosen.
    fn chosen(balance: &Balance, now: Instant) -> [u32; 3] {
        let (mut counts, mut state) = ([0; 3], 1_u64);
        for _ in 0..3_000 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let member = balance.choose(now, 1, members(0..3), near, state >> 33).unwrap();
            counts[usize::from(member.as_bytes()[0])] += 1;
        }
        counts
    }

    #[test]
    fn equally_fast_members_get_equal_shares_and_slow_ones_none() {
        let (mut balance, ms) = (Balance::default(), Duration::from_millis);
        let now = Instant::ZERO + ms(1);
        assert!(
            chosen(&balance, now).iter().all(|count| (800..1_200).contains(count)),
            "{:?}",
            chosen(&balance, now)
        );
        for (number, time) in [(0, 10), (1, 500), (2, 10)] {
            balance.on_request(Instant::ZERO, 1, member(number));
            balance.on_end(1, member(number), response(now, ms(time), Some(ms(1))));
        }
        let counts = chosen(&balance, now);
        assert!(counts[1] == 0 && counts[0] > 1_300 && counts[2] > 1_300, "{counts:?}");
        balance.on_request(now, 1, member(0));
        assert_eq!(chosen(&balance, now), [0, 0, 3_000]);
        assert!(chosen(&balance, now + ms(300_000))[1] > 0, "a member that was slow is never tried again");
    }

    #[test]
    fn a_burst_is_shared_with_a_member_that_has_not_responded_yet() {
        let (mut balance, now) = (Balance::default(), Instant::ZERO + Duration::from_secs(1));
        for number in [0, 1] {
            balance.on_request(now, 1, member(number));
            balance.on_end(1, member(number), response(now, Duration::from_millis(2), Some(Duration::ZERO)));
        }
        let mut counts = [0; 3];
        for random in 0..12 {
            let chosen = balance.choose(now, 1, members(0..3), near, random).unwrap();
            balance.on_request(now, 1, chosen);
            counts[usize::from(chosen.as_bytes()[0])] += 1;
        }
        assert_eq!(counts, [4, 4, 4]);
    }

    #[test]
    fn an_unknown_member_counts_as_far_away() {
        let (mut balance, ms) = (Balance::default(), Duration::from_millis);
        let now = Instant::ZERO + ms(1);
        // The second one was neither pinged nor asked.
        let pinged = |id: MemberId| (id != member(1)).then_some(ms(20));
        let choose = |balance: &Balance, now| -> Vec<u8> {
            let chosen = (0..9).map(|random| balance.choose(now, 1, members(0..3), pinged, random));
            chosen.map(|member| member.unwrap().as_bytes()[0]).collect()
        };
        assert!(!choose(&balance, now).contains(&1));
        // Its responses show that it is near, and that does not expire.
        balance.on_request(now, 1, member(1));
        balance.on_end(1, member(1), response(now + ms(5), ms(5), None));
        assert_eq!(choose(&balance, now + ms(60_000)), [1; 9]);
    }

    #[test]
    fn a_member_of_another_zone_is_asked_if_it_takes_less_than_half_the_time() {
        let (mut balance, ms) = (Balance::default(), Duration::from_millis);
        let now = Instant::ZERO + ms(1_000);
        let members = [(member(0), false), (member(1), true)];
        let choose = |balance: &Balance| balance.choose(now, 1, members.into_iter(), near, 3);
        assert_eq!(choose(&balance), Some(member(0)));
        for (number, time) in [(0, 30), (1, 20)] {
            balance.on_request(now, 1, member(number));
            balance.on_end(1, member(number), response(now, ms(time), Some(ms(0))));
        }
        assert_eq!(choose(&balance), Some(member(0)));
        balance.on_request(now, 1, member(0));
        assert_eq!(choose(&balance), Some(member(1)));
    }

    #[test]
    fn a_member_without_a_handler_is_asked_after_all_others() {
        let (mut balance, now) = (Balance::default(), Instant::ZERO + Duration::from_secs(1));
        balance.on_request(now, 1, member(0));
        balance.on_end(1, member(0), None);
        balance.on_no_handler(now, 1, member(0));
        assert_eq!(chosen(&balance, now)[0], 0);
        assert_eq!(balance.choose(now, 1, members(0..1), near, 7), Some(member(0)));
        assert!(chosen(&balance, now + NO_HANDLER_TIME)[0] > 0);
    }
}
