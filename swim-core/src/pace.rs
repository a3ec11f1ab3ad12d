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
//! * **Sent as often.** A round is thin only in place of an early one that had *all* queued updates. So no update misses more
//!   members than without early rounds, and a single one costs a fifth more datagrams.

use core::time::Duration;

use crate::config::Config;
use crate::machine::Instant;

/// Number of early rounds that the budget holds.
const BURST: u32 = 12;
/// Maximum number of early rounds for news. If each node sends three datagrams in each, they miss one node in 100 000.
const ROUNDS_MAX: u16 = 4;
/// Minimum number. One alone misses a twentieth of the members.
const ROUNDS_MIN: u16 = 2;
/// Time between early rounds: about a round trip, so that a member that has just failed to read a datagram gets another chance.
const SPACING: Duration = Duration::from_millis(3);
/// Time for which a write of the program waits for further ones, so that they arrive together.
const GATHERING: Duration = Duration::from_millis(5);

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
        Some(delay)
    }

    /// Returns whether an early round may be sent now, and takes it from the budget.
    pub(crate) fn take_early_round(&mut self, now: Instant, config: &Config) -> bool {
        let full_at = self.budget_full_at.max(now) + config.gossip_interval;
        // Rule "bounded". The update then waits for the regular round, with those that follow it.
        if self.early_rounds == 0 || full_at > now + config.gossip_interval * BURST {
            self.early_rounds = 0;
            return false;
        }
        self.early_rounds -= 1;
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
