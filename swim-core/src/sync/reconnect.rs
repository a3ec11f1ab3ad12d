//! Reconnecting to lost members, so that a partition heals without an operator.
//!
//! All live nodes together take about eight turns per heal interval. With a single turn, it would take minutes if few
//! nodes are alive and many members stay dead. In a turn, a node pings a member that failed, a lost address, and a seed
//! without a known live member, as far as there are any. The last two find clusters that were never connected.

use alloc::collections::VecDeque;

use swim_codec::{Addr, Buckets, MemberId, Nonce, State};

use crate::context::Context;
use crate::members::MemberIndex;
use crate::members::row::Row;
use crate::sync::Sync;
use crate::timers::Timer;
use crate::transport::exchange::{Purpose, REPAIRS_MAX};
use crate::transport::{Outgoing, Piggyback, PingPurpose, Recipient};

/// Number of turns of all live nodes together in one heal interval.
const TURNS: u32 = 8;
/// Number of pings of all live nodes together to absent seeds, in one gossip interval.
const SEED_PINGS: u32 = 3;
/// Maximum number of pending pings. Beyond it, the oldest are forgotten.
const PENDING_MAX: usize = 64;
/// Maximum number of departed members searched for one to ping.
const SEARCHED_MAX: usize = 64;
/// Number of lost addresses that are pinged at a time in the first pass.
const ADDRESSES_AT_ONCE: usize = 3;
/// Maximum number of streams for repairs, including those to addresses that have responded. Above the limit of other
/// repairs, so that these cannot keep a partition from healing while they stall.
const STREAMS_MAX: usize = 2 * REPAIRS_MAX;

/// Pings to lost members and addresses.
#[derive(Default)]
pub(super) struct Reconnects {
    pending: VecDeque<(Nonce, Target)>,
    /// Set if a stream was opened since the last pings to addresses. One is enough, because the member that responds
    /// first probably knows the others.
    has_dialed: bool,
    /// Whether the last ping went to a member that failed recently.
    was_last_recent: bool,
    /// Number of pings to absent seeds, which take turns.
    seed_turns: usize,
}

enum Target {
    Member(MemberId),
    Addr(Addr),
    Seed(Addr),
    AbsentSeed(Addr),
}

impl Reconnects {
    fn add(&mut self, nonce: Nonce, target: Target) {
        if self.pending.len() == PENDING_MAX {
            self.pending.pop_front();
        }
        self.pending.push_back((nonce, target));
    }
}

impl Sync {
    /// Takes this node's turns. Up to eight nodes take all turns; in a larger cluster, each takes one in some
    /// intervals.
    pub(crate) fn on_heal_interval(&mut self, cx: &mut Context) {
        let live = cx.table.live();
        let has_targets = !cx.table.departed().is_empty()
            || !self.join.seeds.is_empty()
            || cx.lost_addresses.addrs().next().is_some();
        let share = u32::try_from(live).map_or(TURNS, |live| live.min(TURNS));
        let share = if has_targets { share } else { TURNS };
        cx.timers.set(Timer::Heal, cx.now + cx.config.heal_interval * share / TURNS);
        if cx.table.others().is_empty() {
            self.rejoin(cx);
        }
        if cx.rng.below(live) < TURNS as usize {
            self.reconnect_to_failed(cx);
            // The first pass through all lost addresses has its own timer.
            if !cx.timers.is_set(Timer::LostAddresses) {
                let (addrs, _) = cx.lost_addresses.take_next(1);
                self.ping_addresses(cx, addrs);
            }
            if cx.table.others().is_empty() {
                self.reconnect_to_left(cx);
            } else {
                self.reconnect_to_seed(cx);
            }
        }
        // In each interval, because invented members make the turns of this node rare.
        if let Some(seed) = self.join.next_to_check(cx) {
            self.ping_addresses(cx, [seed]);
        }
        repeat_bans(cx);
    }

    /// Pings a member that failed. Every other one failed recently: if pods come and go under new names, thousands stay
    /// in the table as dead, and few of them are behind a new partition. The ping carries the claim of the member's
    /// death (see `node::compose`), so a live member refutes.
    fn reconnect_to_failed(&mut self, cx: &mut Context) {
        let has_failed = |row: &Row| row.state() == State::Dead;
        self.reconnects.was_last_recent = !self.reconnects.was_last_recent;
        let recent = if self.reconnects.was_last_recent {
            let (table, rng) = (&cx.table, &mut cx.rng);
            let mut drawn = (0..SEARCHED_MAX).map_while(|_| table.recently_failed().draw(rng));
            drawn.find(|&member| table.get(member).is_some_and(|row| has_failed(&row)))
        } else {
            None
        };
        let failed = recent.or_else(|| {
            let departed = cx.table.departed();
            let mut searched = rotated(departed, cx.rng.below(departed.len())).take(SEARCHED_MAX);
            searched.find(|&&member| cx.table.get(member).is_some_and(|row| has_failed(&row))).copied()
        });
        if let Some(to) = failed {
            self.reconnect_to(cx, to);
        }
    }

    /// Pings the address of a member that left. Only a node that is alone does so: the member left on purpose, but
    /// another one may have started there.
    fn reconnect_to_left(&mut self, cx: &mut Context) {
        let departed = cx.table.departed();
        let mut searched = rotated(departed, cx.rng.below(departed.len())).take(SEARCHED_MAX);
        let left = searched.find_map(|&index| cx.table.get(index).filter(|row| row.state() == State::Left));
        let addr = left.map(|row| row.addr());
        drop(searched);
        self.ping_addresses(cx, addr);
    }

    /// Pings a seed without a known live member. Two clusters that were never connected may have a seed in common, or
    /// the seed may have been replaced.
    fn reconnect_to_seed(&mut self, cx: &mut Context) {
        let seeds = &self.join.seeds;
        let mut seeds = rotated(seeds, cx.rng.below(seeds.len()));
        let unknown = seeds.find(|seed| !seed.is_connected(cx));
        let addr = unknown.map(|seed| seed.addr.clone());
        drop(seeds);
        self.ping_addresses(cx, addr);
    }

    /// Pings a seed, and keeps doing so, while none is a live member. A seed that restarts may know no other member, and would
    /// found a cluster of its own. It joins through the sender of the ping instead.
    pub(crate) fn look_for_seeds(&mut self, cx: &mut Context) {
        let seeds = &self.join.seeds;
        if seeds.is_empty()
            || cx.timers.is_set(Timer::AbsentSeed)
            || self.first_join.may_be_first()
            || self.awaits_table()
            || cx.is_leaving()
            || seeds.iter().any(|seed| seed.is_live(cx))
        {
            return;
        }
        self.reconnects.seed_turns = self.reconnects.seed_turns.wrapping_add(1);
        let seed = seeds[self.reconnects.seed_turns % seeds.len()].addr.clone();
        let share = (u32::try_from(cx.table.live()).unwrap_or(u32::MAX) / SEED_PINGS).max(1);
        cx.timers.set(Timer::AbsentSeed, cx.now + cx.config.gossip_interval);
        if cx.rng.below(share as usize) == 0 {
            let nonce = PingPurpose::Reconnect.nonce(&mut cx.rng);
            self.reconnects.add(nonce, Target::AbsentSeed(seed.clone()));
            cx.send(Outgoing::PingAddr { to: Recipient::unknown(seed), nonce });
        }
    }

    /// Pings a member. When it responds, the two compare tables.
    pub(crate) fn reconnect_to(&mut self, cx: &mut Context, to: MemberIndex) {
        let Some(id) = cx.table.row(to).map(|row| row.id) else { return };
        let nonce = PingPurpose::Reconnect.nonce(&mut cx.rng);
        self.reconnects.add(nonce, Target::Member(id));
        cx.send(Outgoing::Ping { to, nonce, piggyback: Piggyback::Allowed });
    }

    /// Pings a seed that could not be reached over a stream: a firewall may pass only datagrams.
    pub(super) fn ping_seed(&mut self, cx: &mut Context, seed: Addr) {
        let nonce = PingPurpose::Reconnect.nonce(&mut cx.rng);
        self.reconnects.add(nonce, Target::Seed(seed.clone()));
        cx.send(Outgoing::PingAddr { to: Recipient::unknown(seed), nonce });
    }

    /// Pings the next lost addresses, at the rate of gossip rounds, until all were pinged once.
    pub(crate) fn on_lost_addresses_timeout(&mut self, cx: &mut Context) {
        let (addrs, is_last) = cx.lost_addresses.take_next(ADDRESSES_AT_ONCE);
        self.ping_addresses(cx, addrs);
        if !is_last {
            cx.timers.set(Timer::LostAddresses, cx.now + cx.config.gossip_interval);
        }
    }

    fn ping_addresses(&mut self, cx: &mut Context, addrs: impl IntoIterator<Item = Addr>) {
        self.reconnects.has_dialed = false;
        for addr in addrs {
            let nonce = PingPurpose::Reconnect.nonce(&mut cx.rng);
            self.reconnects.add(nonce, Target::Addr(addr.clone()));
            cx.send(Outgoing::PingAddr { to: Recipient::unknown(addr), nonce });
        }
    }

    /// Handles the ack of a lost member or address, with the checksum of its state channels. Returns `false` if it answers no ping.
    pub(crate) fn on_reconnect_ack(
        &mut self,
        cx: &mut Context,
        sender: MemberId,
        nonce: Nonce,
        channels: Option<u64>,
    ) -> bool {
        let place = self.reconnects.pending.iter().position(|(pending, target)| {
            *pending == nonce && !matches!(*target, Target::Member(member) if member != sender)
        });
        let Some((_, target)) = place.and_then(|place| self.reconnects.pending.remove(place)) else {
            return false;
        };
        match target {
            Target::Member(_) => self.compare_with(cx, sender),
            Target::Addr(addr) => {
                if cx.is_live(sender) {
                    cx.lost_addresses.remove(&addr);
                    self.join.record_member(cx, &addr, sender);
                }
                // All records are exchanged with an unknown member, because a cluster that lost its state may have come
                // back as several; and with one that is claimed to be elsewhere, because others may be, too.
                let is_known = cx.is_live(sender) && cx.table.is_at(sender, &addr);
                let may_dial = !self.reconnects.has_dialed && cx.exchanges.repairs() < STREAMS_MAX;
                if !is_known && may_dial && !cx.is_leaving() {
                    let is_first_contact =
                        cx.table.others().is_empty() && self.first_join.end_of_wait().is_some();
                    let purpose = if is_first_contact && !cx.contact.missing.is_empty() {
                        Purpose::Restore
                    } else {
                        Purpose::Repair { buckets: Buckets::ALL }
                    };
                    self.reconnects.has_dialed = cx.dial(purpose, addr).is_some();
                }
            }
            Target::Seed(addr) => self.join_by_datagram(cx, Recipient { addr, id: sender }, channels),
            Target::AbsentSeed(addr) if cx.is_live(sender) => self.join.record_member(cx, &addr, sender),
            Target::AbsentSeed(_) => {}
        }
        true
    }
}

/// Sends the bans to one member again. If a stolen identity invents members, few fingerprints come from real ones.
fn repeat_bans(cx: &mut Context) {
    if cx.keyring.bans_sum() == 0 || cx.is_leaving() {
        return;
    }
    let others = cx.table.others();
    let first = cx.rng.below(others.len());
    let places = (first..others.len()).chain(0..first);
    let mut rows = places.filter_map(|place| cx.table.get(others.get(place)?));
    if let Some(row) = rows.find(|row| cx.keyring.is_mutual(row.id)) {
        let to = Recipient { addr: row.addr(), id: row.id };
        cx.send(Outgoing::Bans { to });
    }
}

/// Returns all elements once, starting at index `first`.
fn rotated<T>(all: &[T], first: usize) -> impl Iterator<Item = &T> {
    let (before, after) = all.split_at(first);
    after.iter().chain(before)
}
