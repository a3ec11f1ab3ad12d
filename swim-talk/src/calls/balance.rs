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
//! * If the first choice has no [room](super::slots), the call goes to the best member with room. It waits a moment before
//!   it takes one that is farther away than the first choice is slow.
//!
//! A message has no response that would show any of this. The near members get those in turn.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::slots::{Slots, patience};
use super::state::Binding;
use crate::header::LateBinding;
use crate::owners::mix;
use crate::topic::TopicKey;

/// Maximum number of pairs of topic and member with statistics.
const HANDLERS_MAX: usize = 16_384;
/// The mean handling time is halved in this time, so that a slow member is tried again.
const HALF_LIFE: Duration = Duration::from_secs(5);
/// Assumed round trip to an unknown member, in nanoseconds: that to another continent.
const FAR: u64 = 100_000_000;
/// Members count as near for messages up to twice the shortest round trip and this time, which is more than pings vary.
const NEAR: Duration = Duration::from_millis(25);
/// Assumed handling time before the first response, in nanoseconds. Large compared to round trips, so that near and far
/// members share a burst.
const UNKNOWN: u64 = 10_000_000;
/// Minimum handling time, in nanoseconds, so that members without open requests come first.
const LEAST: u64 = 1_000;
/// Time for which a member without a handler is asked after all others.
const NO_HANDLER_TIME: Duration = Duration::from_secs(10);
/// Time for which calls rather wait than go to such a member, if it announces whether it serves. It may serve again soon.
const ANNOUNCE_TIME: Duration = Duration::from_secs(1);
/// Time for which a reported load is valid.
const LOAD_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Balance {
    handlers: BTreeMap<(TopicKey, MemberId), Handler>,
    /// Number of messages to any member so far.
    messages: u64,
}

budgets!(Balance { returns: [], each: [handlers], stays: [messages] });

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
    last_request: Instant,
    last_response: Instant,
    /// Time since which a response is due, if requests are open.
    owes_since: Instant,
    /// Time of the last rejection because the member only receives messages on the topic.
    no_handler: Option<Instant>,
    slots: Slots,
    /// Number of the last message that the member has got; 0 for none.
    last_message: u64,
}

budgets!(Handler {
    returns: [open, slots],
    stays: [load, fastest, mean, last_request, last_response, owes_since, no_handler, last_message]
});

/// A member that receives a topic.
#[derive(Clone, Copy)]
pub(super) struct Candidate {
    pub(super) id: MemberId,
    pub(super) in_other_zone: bool,
    /// Round trip of pings, if it is known.
    pub(super) round_trip: Option<Duration>,
    pub(super) serves: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Choice {
    Member(MemberId, Binding),
    AllBusy,
    None,
}

/// The times of a candidate, in nanoseconds.
#[derive(Clone, Copy)]
struct Estimate {
    candidate: Candidate,
    round_trip: u64,
    /// Time until it responds to another request.
    total: u64,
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
    /// Whether other calls on the topic wait for room.
    pub(crate) has_backlog: bool,
}

impl Balance {
    /// Records a request. Returns its terms if it is bound late.
    pub(super) fn on_request(
        &mut self,
        now: Instant,
        topic: TopicKey,
        member: MemberId,
        binding: Binding,
        round_trip: Option<Duration>,
        timeout: Duration,
    ) -> Option<LateBinding> {
        let handler = self.handler_mut(topic, member);
        if handler.open == 0 {
            handler.owes_since = now;
        }
        handler.open += 1;
        handler.last_request = now;
        match binding {
            Binding::Early => None,
            Binding::Late => Some(handler.slots.on_request(now, handler.patience(round_trip, timeout))),
        }
    }

    fn handler_mut(&mut self, topic: TopicKey, member: MemberId) -> &mut Handler {
        if self.handlers.len() >= HANDLERS_MAX {
            self.handlers.retain(|_, handler| handler.open > 0);
            // Otherwise each request would search again.
            if self.handlers.len() > HANDLERS_MAX / 2 {
                self.handlers.clear();
            }
        }
        self.handlers.entry((topic, member)).or_default()
    }

    /// Returns the time since which a member owes this one a response; `None` without an open request.
    pub(super) fn owes_since(&self, topic: TopicKey, member: MemberId) -> Option<Instant> {
        self.with_open_requests(topic, member).map(|handler| handler.owes_since)
    }

    /// Returns the time of the latest request to a member; `None` without an open request.
    pub(super) fn last_request(&self, topic: TopicKey, member: MemberId) -> Option<Instant> {
        self.with_open_requests(topic, member).map(|handler| handler.last_request)
    }

    fn with_open_requests(&self, topic: TopicKey, member: MemberId) -> Option<&Handler> {
        self.handlers.get(&(topic, member)).filter(|handler| handler.open > 0)
    }

    /// Records the end of a request; `response` is `None` if it was cancelled or has failed.
    pub(super) fn on_end(
        &mut self,
        topic: TopicKey,
        member: MemberId,
        binding: Binding,
        response: Option<Response>,
    ) {
        let Some(handler) = self.handlers.get_mut(&(topic, member)) else { return };
        handler.open = handler.open.saturating_sub(1);
        if binding == Binding::Late {
            if let Some(Response { received, taken, round_trip, has_backlog, .. }) = response {
                let round_trip = handler.round_trip(round_trip);
                let handling = taken.saturating_sub(round_trip);
                handler.slots.on_response(received, handling, patience(round_trip), has_backlog);
            }
            handler.slots.on_end();
        }
        let Some(Response { received, taken, round_trip, load, .. }) = response else { return };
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

    pub(super) fn slots_mut(&mut self, topic: TopicKey, member: MemberId) -> Option<&mut Slots> {
        self.handlers.get_mut(&(topic, member)).map(|handler| &mut handler.slots)
    }

    pub(super) fn reopen(&mut self, member: MemberId) {
        for (_, handler) in self.handlers.iter_mut().filter(|((_, other), _)| *other == member) {
            handler.slots.reopen();
        }
    }

    /// Chooses the receiver of a message: the near candidate that has waited longest for one.
    pub(super) fn take_turn(
        &mut self,
        topic: TopicKey,
        candidates: &[Candidate],
        random: u64,
    ) -> Option<MemberId> {
        let stays_in_zone = candidates.iter().any(|it| !it.in_other_zone);
        let eligible = candidates.iter().filter(|it| it.in_other_zone != stays_in_zone);
        let shortest = eligible.clone().filter_map(|it| it.round_trip).min().unwrap_or_default();
        // A member that was never pinged counts as near. In a large cluster, most are like that.
        let near =
            eligible.filter(|it| it.round_trip.is_none_or(|time| time <= shortest.saturating_mul(2) + NEAR));
        let last_message =
            |member| self.handlers.get(&(topic, member)).map_or(0, |handler| handler.last_message);
        // Ties are broken at random, so that senders do not all begin with the same member.
        let rank =
            |member: &MemberId| (last_message(*member), mix(u64::from_be_bytes(*member.as_bytes()) ^ random));
        let member = near.map(|it| it.id).min_by_key(rank)?;
        self.messages += 1;
        self.handler_mut(topic, member).last_message = self.messages;
        Some(member)
    }

    /// Chooses the candidate that is expected to respond first, whether or not it has room.
    pub(super) fn choose(
        &self,
        now: Instant,
        topic: TopicKey,
        candidates: &[Candidate],
        random: u64,
    ) -> Option<MemberId> {
        best(self.estimate(now, topic, candidates).iter(), random).map(|best| best.candidate.id)
    }

    /// Chooses a candidate with room. `has_waited` is set if the call no
    /// longer waits for a nearer one.
    pub(super) fn choose_with_room(
        &self,
        now: Instant,
        topic: TopicKey,
        mut candidates: Vec<Candidate>,
        has_waited: bool,
        random: u64,
    ) -> Choice {
        let handler = |candidate: &Candidate| self.handlers.get(&(topic, candidate.id));
        // The usual case of one server needs no estimate.
        if let [only] = &candidates[..] {
            let has_room = handler(only).is_none_or(|handler| handler.slots.has_room(now));
            return if has_room { Choice::Member(only.id, Binding::Late) } else { Choice::AllBusy };
        }
        // Members that only subscribe always have room, and would reject each call that waits.
        let serves = |it: &Candidate| {
            it.serves
                && handler(it).and_then(|it| it.no_handler).is_none_or(|at| now.since(at) >= ANNOUNCE_TIME)
        };
        if candidates.iter().any(serves) {
            candidates.retain(serves);
        }
        let has_room = |candidate: &Candidate| handler(candidate).is_none_or(|it| it.slots.has_room(now));
        let estimates = self.estimate(now, topic, &candidates);
        let Some(free) = best(estimates.iter().filter(|it| has_room(&it.candidate)), random) else {
            return if candidates.is_empty() { Choice::None } else { Choice::AllBusy };
        };
        let is_worth_waiting = |busy: &Estimate| {
            let Some(handler) = handler(&busy.candidate).filter(|it| !it.slots.is_closed(now)) else {
                return false;
            };
            let leaves_zone = free.candidate.in_other_zone && !busy.candidate.in_other_zone;
            // Its offer is probably on its way. Without it, the first member to respond would get a whole burst.
            let is_new = !handler.has_responded() && !handler.slots.is_total_known();
            busy.total < if leaves_zone || is_new { free.total } else { free.round_trip }
        };
        // A member that was never measured counts as far away, but is probably not.
        let is_measured = free.candidate.round_trip.is_some() || handler(&free.candidate).is_some();
        let may_wait = !has_waited && (is_measured || free.candidate.in_other_zone);
        if may_wait && estimates.iter().any(|it| is_worth_waiting(it) && !has_room(&it.candidate)) {
            return Choice::AllBusy;
        }
        Choice::Member(free.candidate.id, Binding::Late)
    }

    fn estimate(&self, now: Instant, topic: TopicKey, candidates: &[Candidate]) -> Vec<Estimate> {
        let handler = |candidate: &Candidate| self.handlers.get(&(topic, candidate.id));
        let responded = candidates.iter().filter_map(handler).filter(|handler| handler.has_responded());
        let fastest = responded.map(|handler| handler.mean).min().unwrap_or(UNKNOWN);
        let estimate = |candidate: &Candidate| {
            let handler = handler(candidate);
            let round_trip = candidate.round_trip.map(nanos).or(handler.and_then(|handler| handler.fastest));
            let round_trip = round_trip.unwrap_or(FAR);
            let handling = handler.map_or(0, |handler| handler.expected(now, fastest));
            let total = match candidate.in_other_zone {
                true => round_trip.saturating_add(handling.max(fastest)).saturating_mul(2),
                false => round_trip.saturating_add(handling),
            };
            Estimate { candidate: *candidate, round_trip, total }
        };
        candidates.iter().map(estimate).collect()
    }
}

/// Returns a random one of the estimates that are about the lowest.
fn best<'a>(estimates: impl Iterator<Item = &'a Estimate> + Clone, random: u64) -> Option<&'a Estimate> {
    let (least, in_other_zone) = estimates.clone().map(|it| (it.total, it.candidate.in_other_zone)).min()?;
    let most = least.saturating_add(least / 10);
    let mut equals = estimates.filter(|it| it.candidate.in_other_zone == in_other_zone && it.total <= most);
    let count = equals.clone().count().max(1) as u64;
    equals.nth(usize::try_from(random % count).unwrap_or(0))
}

impl Handler {
    fn has_responded(&self) -> bool {
        self.last_response > Instant::ZERO
    }

    fn has_no_handler(&self, now: Instant) -> bool {
        self.no_handler.is_some_and(|at| now.since(at) < NO_HANDLER_TIME)
    }

    /// Returns the lowest bound of the round trip, given that of pings.
    fn round_trip(&self, pinged: Option<Duration>) -> Duration {
        match (pinged, self.fastest.map(Duration::from_nanos)) {
            (Some(pinged), Some(fastest)) => pinged.min(fastest),
            // The fastest response may be that of a slow handler.
            (None, Some(fastest)) => fastest.min(Duration::from_nanos(FAR / 4)),
            (pinged, None) => pinged.unwrap_or_default(),
        }
    }

    /// Returns the time for which a request may wait at the member for a slot.
    fn patience(&self, pinged: Option<Duration>, timeout: Duration) -> Duration {
        let usual = patience(self.round_trip(pinged));
        match pinged {
            Some(_) => usual,
            // The round trip is a guess, which must not let a short call expire at a busy member.
            None => usual.min(timeout / 4).max(patience(Duration::ZERO)),
        }
    }

    /// Returns the expected time until another request is handled, in nanoseconds, without the round trip.
    fn expected(&self, now: Instant, fastest: u64) -> u64 {
        if self.has_no_handler(now) {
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
        Some(Response { received, taken, round_trip, load: 0, has_backlog: false })
    }

    /// Returns near members of the same zone.
    fn members(numbers: core::ops::Range<u8>) -> Vec<Candidate> {
        let round_trip = Some(Duration::ZERO);
        let near = |id| Candidate { id, in_other_zone: false, round_trip, serves: true };
        numbers.map(member).map(near).collect()
    }

    /// Returns how often each of three members is chosen.
    fn chosen(balance: &Balance, now: Instant) -> [u32; 3] {
        let (mut counts, mut state) = ([0; 3], 1_u64);
        for _ in 0..3_000 {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let member = balance.choose(now, 1, &members(0..3), state >> 33).unwrap();
            counts[usize::from(member.as_bytes()[0])] += 1;
        }
        counts
    }

    #[test]
    fn only_a_guessed_round_trip_yields_to_a_short_timeout() {
        let ms = Duration::from_millis;
        let handler = Handler { fastest: Some(nanos(ms(20))), ..Handler::default() };
        assert_eq!(handler.patience(None, ms(100)), ms(25));
        assert_eq!(handler.patience(None, ms(1)), patience(Duration::ZERO));
        assert_eq!(handler.patience(None, ms(5_000)), patience(ms(20)));
        assert_eq!(handler.patience(Some(ms(20)), ms(100)), patience(ms(20)));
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
            balance.on_request(Instant::ZERO, 1, member(number), Binding::Early, None, Duration::MAX);
            balance.on_end(1, member(number), Binding::Early, response(now, ms(time), Some(ms(1))));
        }
        let counts = chosen(&balance, now);
        assert!(counts[1] == 0 && counts[0] > 1_300 && counts[2] > 1_300, "{counts:?}");
        balance.on_request(now, 1, member(0), Binding::Early, None, Duration::MAX);
        assert_eq!(chosen(&balance, now), [0, 0, 3_000]);
        assert!(chosen(&balance, now + ms(300_000))[1] > 0, "a member that was slow is never tried again");
    }

    #[test]
    fn a_burst_is_shared_with_a_member_that_has_not_responded_yet() {
        let (mut balance, now) = (Balance::default(), Instant::ZERO + Duration::from_secs(1));
        for number in [0, 1] {
            balance.on_request(now, 1, member(number), Binding::Early, None, Duration::MAX);
            balance.on_end(
                1,
                member(number),
                Binding::Early,
                response(now, Duration::from_millis(2), Some(Duration::ZERO)),
            );
        }
        let mut counts = [0; 3];
        for random in 0..12 {
            let chosen = balance.choose(now, 1, &members(0..3), random).unwrap();
            balance.on_request(now, 1, chosen, Binding::Early, None, Duration::MAX);
            counts[usize::from(chosen.as_bytes()[0])] += 1;
        }
        assert_eq!(counts, [4, 4, 4]);
    }

    #[test]
    fn an_unknown_member_counts_as_far_away() {
        let (mut balance, ms) = (Balance::default(), Duration::from_millis);
        let now = Instant::ZERO + ms(1);
        // The second one was neither pinged nor asked.
        let mut members = members(0..3);
        for (member, round_trip) in members.iter_mut().zip([Some(ms(20)), None, Some(ms(20))]) {
            member.round_trip = round_trip;
        }
        let choose = |balance: &Balance, now| -> Vec<u8> {
            let chosen = (0..9).map(|random| balance.choose(now, 1, &members, random));
            chosen.map(|member| member.unwrap().as_bytes()[0]).collect()
        };
        assert!(!choose(&balance, now).contains(&1));
        // Its responses show that it is near, and that does not expire.
        balance.on_request(now, 1, member(1), Binding::Early, None, Duration::MAX);
        balance.on_end(1, member(1), Binding::Early, response(now + ms(5), ms(5), None));
        assert_eq!(choose(&balance, now + ms(60_000)), [1; 9]);
    }

    #[test]
    fn a_member_of_another_zone_is_asked_if_it_takes_less_than_half_the_time() {
        let (mut balance, ms) = (Balance::default(), Duration::from_millis);
        let now = Instant::ZERO + ms(1_000);
        let mut members = members(0..2);
        members[1].in_other_zone = true;
        let choose = |balance: &Balance| balance.choose(now, 1, &members, 3);
        assert_eq!(choose(&balance), Some(member(0)));
        for (number, time) in [(0, 30), (1, 20)] {
            balance.on_request(now, 1, member(number), Binding::Early, None, Duration::MAX);
            balance.on_end(1, member(number), Binding::Early, response(now, ms(time), Some(ms(0))));
        }
        assert_eq!(choose(&balance), Some(member(0)));
        balance.on_request(now, 1, member(0), Binding::Early, None, Duration::MAX);
        assert_eq!(choose(&balance), Some(member(1)));
    }

    #[test]
    fn a_member_without_a_handler_is_asked_after_all_others() {
        let (mut balance, now) = (Balance::default(), Instant::ZERO + Duration::from_secs(1));
        balance.on_request(now, 1, member(0), Binding::Early, None, Duration::MAX);
        balance.on_end(1, member(0), Binding::Early, None);
        balance.on_no_handler(now, 1, member(0));
        assert_eq!(chosen(&balance, now)[0], 0);
        assert_eq!(balance.choose(now, 1, &members(0..1), 7), Some(member(0)));
        assert!(chosen(&balance, now + NO_HANDLER_TIME)[0] > 0);
    }
}
