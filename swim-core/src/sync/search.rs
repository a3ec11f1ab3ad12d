//! The search for the cluster, after a response of a member that has not joined either.
//!
//! ```text
//!  this node            seed that is joining         its seed
//!  │ join ───────────────────► │ join ─────────────────► │
//!  │ ◄──────── table, referral │                         │
//!  │ join ─────────────────────────────────────────────► │
//!  │ ◄──────────────────────────────────────────── table │  no referral: the join is complete
//! ```
//!
//! The table of such a member may lack the whole cluster. So its response *refers* to the seeds and saved peers that it still
//! awaits, and this node tries those, and its own. The join is complete with the first response without a referral, or when no
//! address is left. In a cold start, all seeds refer to each other, so each has joined once it has tried the others. No node
//! waits for another one's join, so no cycle of seeds can block.
//!
//! # Limits
//!
//! * A host that accepts no connection within a probe timeout counts as down. Without a limit, each cold start beside a host that
//!   is powered off would take the whole time for a join. So does one that sends nothing within two, such as a stopped process.
//! * A node waits for its own lookups until the time for a join is over. A name that has not resolved by then counts as down.
//! * A search tries [`ADDRESSES_MAX`] addresses besides the attempts that were open at its start. It asks a member again only within
//!   the time for a join, after which a correct member has stopped looking.
//! * A member that is reached only by datagrams sends no referrals.

use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_codec::Addr;

use crate::config::validate_addr;
use crate::context::{Context, Lifecycle};
use crate::event::Fact;
use crate::machine::Instant;
use crate::sync::Sync;
use crate::sync::finder::Finder;
use crate::sync::join::seed_timeout;
use crate::sync::join_status::{JOIN_TIME, JoinStatus, LISTENING_MAX};
use crate::timers::Timer;
use crate::transport::exchange::{Attempt, Phase, Purpose, REFERRALS_MAX, Referrals};

/// Maximum number of attempts of a search. If all members are seeds and start together, each would otherwise exchange tables
/// with all others.
const ADDRESSES_MAX: usize = REFERRALS_MAX;
/// A member that resolves its seeds is tried again after the gossip interval divided by this, which is 50 ms in a data centre. Later
/// it is the age of the search divided by this, so that a slow lookup costs few attempts, but at most a gossip interval.
const RETRY_DIVISOR: u32 = 4;

/// A search in progress.
pub(super) struct Search {
    /// The seed that has responded first, for [`Fact::HasJoined`].
    seed: Option<Addr>,
    /// Addresses that need no further attempt, unless their members ask for one.
    known: Vec<Addr>,
    /// Addresses to try once no open attempt is awaited. Usually one of those completes the join.
    queued: Vec<Addr>,
    /// Earliest time for these.
    resumes_at: Instant,
    /// The members that have asked for another attempt. The search does not succeed without their final responses.
    awaited: Vec<Addr>,
    since: Instant,
    attempts_left: usize,
}

impl Search {
    fn add(&mut self, addr: Addr) {
        if !self.known.contains(&addr) && self.attempts_left > 0 {
            self.attempts_left -= 1;
            self.known.push(addr.clone());
            self.queued.push(addr);
        }
    }

    /// Queues a member that resolves its seeds or listens. The pause limits these attempts.
    fn retry(&mut self, cx: &mut Context, addr: Addr, after: Duration) {
        self.resumes_at = if after.is_zero() {
            self.next_retry(cx)
        } else {
            // Not all members at once.
            let spread = cx.rng.duration_up_to(cx.config.gossip_interval / RETRY_DIVISOR);
            cx.now + after.min(LISTENING_MAX) + spread
        };
        if self.awaited.len() < ADDRESSES_MAX {
            self.awaited.push(addr);
        }
        self.queue_awaited(cx);
    }

    /// Queues the awaited members, unless a correct one would have stopped looking by now.
    fn queue_awaited(&mut self, cx: &Context) {
        for addr in self.awaited.iter().filter(|_| cx.now < self.since + JOIN_TIME + LISTENING_MAX) {
            if !self.queued.contains(addr) {
                self.queued.push(addr.clone());
            }
        }
    }

    fn next_retry(&self, cx: &Context) -> Instant {
        let interval = cx.config.gossip_interval;
        cx.now + (interval.max(cx.now.since(self.since)) / RETRY_DIVISOR).min(interval)
    }
}

/// The searching node.
impl Sync {
    /// Handles the complete response of a member, whose address may be unknown. It completes the join, unless it has referrals.
    pub(crate) fn on_table_received(&mut self, cx: &mut Context, from: Option<Addr>, referrals: Referrals) {
        if referrals.is_empty() || !self.awaits_table() {
            return self.complete_join(cx);
        }
        if cx.is_leaving() {
            return;
        }
        self.finder = Finder::default();
        let mut search = self.search.take().unwrap_or_else(|| self.new_search(cx, from.as_ref()));
        search.awaited.retain(|addr| Some(addr) != from.as_ref());
        if let Some((from, after)) = from.zip(referrals.retry_after) {
            search.retry(cx, from, after);
        }
        // Before this node's own seeds, which may be many that all start now.
        for addr in referrals.addrs.into_iter().filter(|addr| validate_addr(addr).is_ok()) {
            search.add(addr);
        }
        for addr in self.join.untried_seeds().chain(cx.lost_addresses.addrs()).take(2 * ADDRESSES_MAX) {
            search.add(addr.clone());
        }
        self.search = Some(search);
    }

    /// Handles the response of a seed in datagrams, which have no referrals. It can overtake the response on a stream, so a search
    /// awaits that one. It ends no search.
    pub(super) fn on_table_received_by_datagram(&mut self, cx: &mut Context, seed: &Addr) {
        let has_stream = awaited_attempts(cx).any(|(addr, _)| addr == seed);
        if !self.awaits_table() || !has_stream && self.search.is_none() {
            self.complete_join(cx);
        } else if self.search.is_none() {
            self.search = Some(self.new_search(cx, Some(seed)));
        }
    }

    /// Handles an address at which no member runs any more.
    pub(crate) fn stop_awaiting(&mut self, addr: &Addr) {
        if let Some(search) = &mut self.search {
            search.awaited.retain(|awaited| awaited != addr);
        }
    }

    pub(super) fn add_to_search(&mut self, addr: Addr) {
        if let Some(search) = &mut self.search {
            search.add(addr);
        }
    }

    /// Reports a join through this seed, at the end of the search if there is one.
    pub(super) fn report_join(&mut self, cx: &mut Context, seed: Addr) {
        match &mut self.search {
            Some(search) => search.seed = search.seed.take().or(Some(seed)),
            None => cx.events.push(Fact::HasJoined { seed }),
        }
    }

    fn new_search(&self, cx: &Context, responder: Option<&Addr>) -> Search {
        let mut known = Vec::from([cx.table.local().addr()]);
        known.extend(responder.cloned());
        known.extend(self.join.tried_seeds().take(2 * ADDRESSES_MAX).cloned());
        Search {
            seed: None,
            known,
            queued: Vec::new(),
            resumes_at: cx.now,
            awaited: Vec::new(),
            since: cx.now,
            attempts_left: ADDRESSES_MAX,
        }
    }

    /// Takes the next step of the search, if there is one. Called after each input, and by its timer.
    #[inline]
    pub(crate) fn continue_search(&mut self, cx: &mut Context) {
        if self.awaits_table() {
            self.review_channels(cx);
            self.review_search(cx);
        }
    }

    #[cold]
    fn review_search(&mut self, cx: &mut Context) {
        if cx.lifecycle != Lifecycle::Running {
            return;
        }
        if self.search.is_none() {
            if self.join_status(cx) != JoinStatus::Joined {
                return;
            }
            // This node founds a cluster with those that have joined it, unless a saved peer knows another one.
            let mut search = self.new_search(cx, None);
            for addr in cx.lost_addresses.addrs().take_while(|_| self.awaits_saved_peers(cx)) {
                search.add(addr.clone());
            }
            if search.queued.is_empty() {
                return self.complete_join(cx);
            }
            self.search = Some(search);
        }
        let (awaits_lookups, listens_for) = (self.awaits_lookups(cx), self.first_join.time_to_listen(cx));
        let Some(search) = &mut self.search else { return };
        // That response usually completes the join.
        if is_restoring(cx) {
            return cx.timers.clear(Timer::Search);
        }
        if awaited_attempts(cx).next().is_none() && search.resumes_at <= cx.now {
            for addr in mem::take(&mut search.queued) {
                ask_for_table(cx, addr);
            }
        }
        if awaited_attempts(cx).next().is_none() && search.queued.is_empty() && !search.awaited.is_empty() {
            search.resumes_at = search.next_retry(cx);
            search.queue_awaited(cx);
            if search.queued.is_empty() {
                // The join has failed, until any member finds this node.
                self.take_search(cx);
                return;
            }
        }
        let next = match awaited_attempts(cx).map(|(_, until)| until).reduce(|a, b| Some(a?.max(b?))) {
            // A member is sending its table.
            Some(None) => return cx.timers.clear(Timer::Search),
            Some(Some(until)) => until,
            None if !search.queued.is_empty() => search.resumes_at,
            // No input shows that the lookups have had their time.
            None if awaits_lookups => search.next_retry(cx),
            None if let Some(time) = listens_for => cx.now + time,
            None => return self.complete_join(cx),
        };
        cx.timers.set(Timer::Search, next);
    }

    /// Records that the node knows its cluster, as far as anyone can tell, which ends a search.
    fn complete_join(&mut self, cx: &mut Context) {
        self.first_join.on_joined();
        self.finder = Finder::default();
        if let Some(Search { seed: Some(seed), .. }) = self.take_search(cx) {
            cx.events.push(Fact::HasJoined { seed });
        }
    }

    /// Ends a search without a result.
    pub(super) fn take_search(&mut self, cx: &mut Context) -> Option<Search> {
        let search = self.search.take()?;
        cx.timers.clear(Timer::Search);
        Some(search)
    }
}

/// The responding node.
impl Sync {
    /// Returns where the cluster may be that this node has not found yet. It is empty once the node has joined, or has listened
    /// and all its first attempts have failed.
    pub(crate) fn referrals(&self, cx: &Context) -> Referrals {
        if !self.awaits_table() {
            return Referrals::default();
        }
        // A seed that has failed once is down, unless it has accepted the next attempt.
        let is_down = |addr: &Addr| self.join.has_failed(addr) && !has_accepted(cx, addr);
        let open = awaited_attempts(cx).map(|(addr, _)| addr).filter(|addr| !is_down(addr));
        let queued = self.search.iter().flat_map(|search| &search.queued);
        let mut addrs: Vec<_> = open.chain(queued).take(REFERRALS_MAX).cloned().collect();
        if self.search.is_none() {
            let saved = cx.lost_addresses.addrs().take_while(|_| self.awaits_saved_peers(cx));
            let room = REFERRALS_MAX - addrs.len();
            addrs.extend(self.join.untried_seeds().chain(saved).take(room).cloned());
        }
        let awaits_finder = self.finder.addr().is_some() && self.first_join.deadline(cx).is_some();
        let retry_soon =
            (self.awaits_lookups(cx) || awaits_finder || awaits_local_seed(cx)).then_some(Duration::ZERO);
        Referrals { addrs, retry_after: retry_soon.or_else(|| self.first_join.time_to_listen(cx)) }
    }

    /// Returns whether the driver may still find a seed that is worth the wait.
    fn awaits_lookups(&self, cx: &Context) -> bool {
        self.is_resolving_seeds() && self.first_join.deadline(cx).is_some()
    }

    /// Returns whether this node may still find members that it does not know.
    pub(crate) fn is_searching(&self, cx: &Context) -> bool {
        self.search.is_some() || !self.referrals(cx).is_empty()
    }

    /// Returns whether the addresses of a snapshot may still ack their first pings, or one of them is sending its table.
    fn awaits_saved_peers(&self, cx: &Context) -> bool {
        cx.lost_addresses.addrs().next().is_some()
            && self.first_join.deadline(cx).is_some()
            && (self.first_join.is_younger_than(cx, cx.config.probe_timeout) || is_restoring(cx))
    }
}

/// Returns whether a stream is open to a saved peer that has responded to a datagram, and will send its table.
pub(super) fn is_restoring(cx: &Context) -> bool {
    cx.exchanges.purposes().any(|purpose| matches!(purpose, Purpose::Restore))
}

fn has_accepted(cx: &Context, addr: &Addr) -> bool {
    cx.exchanges.iter().any(|exchange| {
        !matches!(exchange.phase, Phase::Connecting(_))
            && matches!(exchange.phase.purpose(), Some(Purpose::Join { seed, .. }) if seed == addr)
    })
}

/// Opens a stream for a join outside of the rounds. If there are too many streams, a later attempt follows.
pub(super) fn ask_for_table(cx: &mut Context, addr: Addr) {
    let attempt = Attempt::Search { since: cx.now };
    let _stream = cx.dial(Purpose::Join { seed: addr.clone(), attempt }, addr);
}

/// Returns whether this node tries a seed at an address that other hosts cannot use, although they can reach this node.
fn awaits_local_seed(cx: &Context) -> bool {
    let is_local = |addr: &Addr| addr.as_ip().is_none_or(|addr| addr.ip().is_loopback());
    // Only in a round, which waits for no other node's join.
    let is_local_seed = |purpose: &Purpose| {
        matches!(purpose, Purpose::Join { seed, attempt: Attempt::Round { since } }
            if is_local(seed) && cx.now < *since + seed_timeout(cx))
    };
    !is_local(&cx.table.local().addr()) && cx.exchanges.purposes().any(is_local_seed)
}

/// Returns the addresses of the attempts to join that may still succeed soon. One without a response so far has the time at which
/// its host counts as down.
pub(super) fn awaited_attempts(cx: &Context) -> impl Iterator<Item = (&Addr, Option<Instant>)> {
    cx.exchanges.iter().filter_map(|exchange| {
        let Some(Purpose::Join { seed, attempt }) = exchange.phase.purpose() else { return None };
        let (Attempt::Round { since } | Attempt::Search { since }) = *attempt;
        let until = match exchange.phase {
            Phase::Connecting(_) => since + cx.config.probe_timeout,
            // The challenge takes a second round trip.
            Phase::Connected(_) => since + seed_timeout(cx),
            _ => return Some((seed, None)),
        };
        (cx.now < until).then_some((seed, Some(until)))
    })
}
