//! The pace of gossip. Regular rounds follow each other after the gossip interval, and news gets a few early rounds before them.
//!
//! ```text
//!  news ─► ║║║║            │            │            │            ║            ║
//!          early rounds    thin rounds, to one member each        full rounds
//!          3 ms apart      └─────────── a gossip interval apart, until the update is sent often enough
//! ```
//!
//! The interval batches updates and bounds the traffic. A quiet node has nothing to batch, so it sends at once. Every node that
//! learns the news does the same, and it reaches a thousand members within a few round trips.
//!
//! * **Bounded.** Early rounds come from a budget that gains one each gossip interval. So a node has at most twice the regular
//!   rounds, plus [`BURST`], whatever its peers or its program do.
//! * **Repeated for as long.** An early round does not count towards the limit of an update, and a thin one counts like a full
//!   one. So a member that is deaf for a moment still hears the update, and nothing that counts rounds gets shorter.
//!   Only an update that has [outlived its time](free_copies) is counted in early rounds, too.
//! * **Sent as often.** A round is thin only in place of an early one that had *all* queued updates. So no update misses more
//!   members than without early rounds, and a single one costs a fifth more datagrams.
//! * **Reserved for news.** A value that keeps changing is [routine](Class::Routine). A few such values would use up the budget,
//!   so they get early rounds only while enough are left for news. In a quiet cluster, that is always so.
//!
//! # Routine values
//!
//! | rule | reason |
//! |---|---|
//! | the fourth change in a row is routine | a service that becomes healthy, fails and recovers is urgent each time |
//! | changes within the same second count once | an application subscribes to many topics at its start |
//! | a pause of two minutes halves the count | a value written once a minute stays routine, and one that stops flapping does not |
//!
//! # Limits
//!
//! * While gossip is saturated, no regular round can be thin, so each urgent update adds up to twelve short datagrams per member.
//!   Two such updates per second then nearly double the datagrams, but add few bytes.
//! * A node that has just started needs three changes of each value to classify it. Until then, it may forward urgent updates
//!   a gossip interval late.
//! * The budget does not grow with the cluster. It covers a deployment that replaces 10 % of 64 members per minute.

use core::time::Duration;

use crate::config::Config;
use crate::machine::Instant;

/// Number of early rounds that the budget holds.
const BURST: u16 = 12;
/// Number of rare updates for which routine ones leave early rounds in the budget. One often causes another.
const RESERVED_UPDATES: u16 = 2;
/// Maximum number of early rounds for news. If each node sends three datagrams in each, they miss one node in 100 000.
const ROUNDS_MAX: u16 = 4;
/// Minimum number. One alone misses a twentieth of the members.
const ROUNDS_MIN: u16 = 2;
/// Time between early rounds: about a round trip, so that a member that has just failed to read a datagram gets another chance.
const SPACING: Duration = Duration::from_millis(3);
/// Time for which a write of the program waits for further ones, so that they arrive together.
const GATHERING: Duration = Duration::from_millis(5);
/// Number of changes in a row that are still rare: a service becomes healthy, fails, and recovers.
const RARE_CHANGES: u8 = 3;
/// Pause that halves the number of changes in a row, in seconds. A value that is written once a minute stays routine.
const PAUSE_SECONDS: u16 = 120;

/// How often the subject of an update changes. Each node observes that by itself, so it is not on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    Rare,
    /// Nobody waits for this value, because the next one is coming: a load, a heartbeat.
    Routine,
}

/// The recent changes of a register or a channel. Its first value is not a change.
#[derive(Clone, Copy, Default)]
pub(crate) struct Changes {
    in_a_row: u8,
    /// Second of the last one. It wraps after 18 hours, which at worst keeps a value routine that has been so before.
    last: u16,
}

impl Changes {
    pub(crate) fn record(&mut self, now: Instant) {
        let pause = second(now).wrapping_sub(self.last);
        // What a program does in one go, such as subscribing to its topics, is one change.
        if pause == 0 && self.in_a_row > 0 {
            return;
        }
        let earlier = self.in_a_row.min(RARE_CHANGES).unbounded_shr((pause / PAUSE_SECONDS).into());
        *self = Self { in_a_row: earlier + 1, last: second(now) };
    }

    pub(crate) fn class(self, now: Instant) -> Class {
        let is_recent = second(now).wrapping_sub(self.last) < PAUSE_SECONDS;
        if is_recent && self.in_a_row > RARE_CHANGES { Class::Routine } else { Class::Rare }
    }
}

fn second(now: Instant) -> u16 {
    let [low, high, ..] = now.since(Instant::ZERO).as_secs().to_le_bytes();
    u16::from_le_bytes([low, high])
}

/// How soon an update is first sent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Urgency {
    /// At once: it is news from another member, or an observation of this node.
    News,
    /// As soon as the program has paused.
    OwnWrite,
    /// With the next regular round.
    Regular,
}

#[derive(Default)]
pub(crate) struct Pace {
    /// Number of early rounds that are still to come.
    early_rounds: u16,
    /// Number of them that are for a rare update. They come first.
    rare_rounds: u16,
    /// Number of early rounds that routine updates leave in the budget.
    reserve: u16,
    /// Time at which the budget is full again.
    budget_full_at: Instant,
    last_early_round: Option<Instant>,
    /// Number of datagrams that each queued update is ahead of the regular rounds.
    ahead: u16,
}

impl Pace {
    /// Handles a new update among so many members. Returns the time until its first early round, if it is to have some.
    pub(crate) fn on_update(
        &mut self,
        urgency: Urgency,
        class: Class,
        config: &Config,
        members: usize,
    ) -> Option<Duration> {
        // Rule "sent as often": this update has had no datagram yet.
        self.ahead = 0;
        let delay = match urgency {
            Urgency::News => Duration::ZERO,
            Urgency::OwnWrite => GATHERING.min(config.gossip_interval / 4),
            Urgency::Regular => return None,
        };
        // Thin rounds can make up for two thirds of an update's datagrams.
        let rounds = config.retransmit_limit(members) * 2 / 3 / u16::from(config.gossip_fanout);
        self.early_rounds = rounds.clamp(ROUNDS_MIN, ROUNDS_MAX);
        self.reserve = RESERVED_UPDATES * self.early_rounds;
        if class == Class::Rare {
            self.rare_rounds = self.early_rounds;
        }
        Some(delay)
    }

    /// Returns whether an early round may be sent now, and takes it from the budget.
    pub(crate) fn take_early_round(&mut self, now: Instant, config: &Config) -> bool {
        let full_at = self.budget_full_at.max(now) + config.gossip_interval;
        // Rule "reserved for news".
        let usable = if self.rare_rounds > 0 { BURST } else { BURST - self.reserve };
        // Rule "bounded". The update then waits for the regular round, with those that follow it.
        if self.early_rounds == 0 || full_at > now + config.gossip_interval * usable.into() {
            self.early_rounds = 0;
            self.rare_rounds = 0;
            return false;
        }
        self.early_rounds -= 1;
        self.rare_rounds = self.rare_rounds.saturating_sub(1);
        self.budget_full_at = full_at;
        self.last_early_round = Some(now);
        true
    }

    /// Records an early round with so many datagrams. Returns the time until the next one.
    pub(crate) fn on_early_round(&mut self, datagrams: u8, config: &Config) -> Option<Duration> {
        self.ahead += u16::from(datagrams);
        if self.early_rounds > 0 { Some(SPACING.min(config.gossip_interval / 8)) } else { None }
    }

    /// Returns whether the next regular round, which would have so many datagrams, has only one.
    pub(crate) fn take_thin_round(&mut self, datagrams: u8) -> bool {
        let Some(ahead) = self.ahead.checked_sub(datagrams.into()) else { return false };
        self.ahead = ahead;
        true
    }

    /// Rule "sent as often": records that a datagram had no room for all updates.
    pub(crate) fn on_overflow(&mut self) {
        self.ahead = 0;
    }

    /// Returns whether the copies of an update that arrive now are probably those of other members' early rounds.
    pub(crate) fn is_early(&self, now: Instant, config: &Config) -> bool {
        self.last_early_round.is_some_and(|at| now.since(at) < config.gossip_interval / 2)
    }

    /// Fills the budget, whose time may have been counted in a longer interval.
    pub(crate) fn on_new_interval(&mut self) {
        self.budget_full_at = Instant::ZERO;
    }
}

/// Returns the number of early datagrams in which an update with this limit does not count as sent.
///
/// The budget allows no more in the time that regular rounds need for the limit. But an update stays longer if they often have
/// no room for it, and the early rounds for other news would then repeat it without a bound.
pub(crate) fn free_copies(limit: u16, config: &Config) -> u8 {
    u8::try_from(limit + BURST * u16::from(config.gossip_fanout)).unwrap_or(u8::MAX)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::Class::{Rare, Routine};
    use super::*;

    /// Returns the class of each change, from their times in seconds.
    fn classes(seconds: &[u64]) -> Vec<Class> {
        let mut changes = Changes::default();
        let mut classes = Vec::new();
        for &second in seconds {
            let now = Instant::ZERO + Duration::from_secs(second);
            changes.record(now);
            classes.push(changes.class(now));
        }
        classes
    }

    #[test]
    fn the_fourth_change_in_a_row_is_routine_also_where_the_seconds_wrap() {
        for (start, period) in [(0, 1), (7, 60), (65_400, 119)] {
            let seconds = [0, 1, 2, 3, 4].map(|number| start + number * period);
            assert_eq!(classes(&seconds), [Rare, Rare, Rare, Routine, Routine]);
        }
    }

    #[test]
    fn changes_in_one_go_or_minutes_apart_stay_rare() {
        assert_eq!(classes(&[5; 300]), [Rare; 300]);
        assert_eq!(classes(&[0, 120, 240, 360, 480, 60_000]), [Rare; 6]);
    }

    #[test]
    fn a_failure_and_its_recovery_are_rare_two_minutes_after_a_flap() {
        assert_eq!(classes(&[1, 2, 3, 4, 5, 125, 185, 186])[4..], [Routine, Rare, Rare, Routine]);
    }
}
