//! Anti-entropy: finds broadcasts that a crashed member did not forward, or that were sent beyond a partition.
//!
//! After each change, a member sends its frontier, the last broadcast of each origin, to one random member in each of
//! the next gossip rounds. The receiver fetches what it has missed, and responds with its own frontier where that is
//! ahead. Without changes, nothing is sent.
//!
//! A frontier may not fit a datagram. Each round then lists the most recent origins, and the next part of a *pass* over all others. A
//! change adds passes, but does not restart the current one, so a busy origin cannot starve the quiet ones.
//!
//! So a member may fetch a run of a sender before it has heard of the earlier ones. The response to a fetch therefore begins with the
//! frontier of the previous run, which the member then waits for.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, MemberId};

use super::{Broadcasts, local_origin};
use crate::context::Context;
use crate::header::{Header, Origin};
use crate::links::Lane;
use crate::payload::{Cargo, Payload, Received};

/// Number of passes over the frontier after a change. Each member then gets each entry from some other one, even if a tenth of the
/// datagrams is lost.
const PASSES: usize = 16;
/// Minimum time between two fetches of broadcasts of the same origin.
const FETCH_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of origins for which the time of the last fetch is stored.
const FETCHES_MAX: usize = 4_096;

#[derive(Default)]
pub(super) struct SyncState {
    /// Number of passes left, with the current one.
    passes: usize,
    /// The last origin that the current pass has listed. Not a position, because origins come and go.
    cursor: Option<Origin>,
    pub(super) next_round: Option<Instant>,
    /// Time of the last fetch from each origin.
    fetched: BTreeMap<Origin, Instant>,
    /// Set after a frontier of a member that did not count as live. Its rounds may end before it does again.
    has_ignored_frontier: bool,
}

impl SyncState {
    pub(super) fn has_fetched(&self, origin: Origin) -> bool {
        self.fetched.contains_key(&origin)
    }
}

impl SyncState {
    /// Returns at most `max` entries of a frontier for this round, and advances the pass.
    fn select(&mut self, mut frontier: Vec<(Origin, u64)>, max: usize) -> Vec<(Origin, u64)> {
        if frontier.len() > max {
            // A member most often lacks a recent broadcast, and should not wait a whole pass for it.
            let mut others = frontier.split_off(max / 4);
            others.retain(|&(origin, _)| Some(origin) > self.cursor);
            others.sort_unstable();
            frontier.extend(others);
        }
        if frontier.len() > max {
            frontier.truncate(max);
            self.cursor = frontier.last().map(|&(origin, _)| origin);
        } else {
            self.cursor = None;
            self.passes -= 1;
        }
        frontier
    }
}

/// Anti-entropy.
impl Broadcasts {
    /// Starts the rounds again, after a new broadcast, or after a member has joined or may have missed one.
    pub(crate) fn start_sync(&mut self, cx: &mut Context) {
        // This member itself may have missed broadcasts, even if it stores none.
        let may_be_behind = !self.sync.fetched.is_empty() || self.sync.has_ignored_frontier;
        if may_be_behind || !self.store.is_empty() {
            self.sync.passes = PASSES;
            self.sync.next_round.get_or_insert(cx.now + cx.node.config().gossip_interval);
        }
    }

    pub(super) fn continue_sync(&mut self, cx: &mut Context) {
        let sync = &mut self.sync;
        match sync.next_round {
            Some(at) if at <= cx.now => {}
            _ => return,
        }
        let frontier = self.store.frontier();
        let origins = frontier.len();
        let listed = sync.select(frontier, origins_per_datagram(cx));
        sync.next_round =
            if sync.passes > 0 { Some(cx.now + cx.node.config().gossip_interval) } else { None };
        self.report_discarded(cx);
        let random = cx.node.random();
        if let Some(member) = cx.random_forwarder(random, |_| true) {
            send_frontier(
                cx,
                member,
                Header::Frontier { is_response: false, is_whole: listed.len() == origins },
                listed,
            );
        }
    }

    /// Handles a frontier that was received by datagram.
    pub(crate) fn on_datagram(
        &mut self,
        cx: &mut Context,
        &Received { from, header, ref body, .. }: &Received,
    ) {
        if let Header::Frontier { is_response, is_whole } = header {
            if cx.is_live(from) {
                self.on_frontier(cx, from, body, is_response, is_whole);
            } else {
                self.sync.has_ignored_frontier = true;
            }
        }
    }

    fn on_frontier(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        mut entries: &[u8],
        is_response: bool,
        is_whole: bool,
    ) {
        let mut remote = BTreeMap::new();
        while let Ok(((origin, last), rest)) = postcard::take_from_bytes::<(Origin, u64)>(entries) {
            entries = rest;
            remote.insert(origin, last);
            self.on_frontier_entry(cx, from, origin, last);
        }
        if is_response {
            return;
        }
        // An origin that is not listed is unknown to the peer only if the list is complete.
        let is_ahead = |&(origin, last): &(Origin, u64)| match remote.get(&origin) {
            Some(&remote) => remote < last,
            None => is_whole,
        };
        let mut ahead: Vec<_> = self.store.frontier().into_iter().filter(is_ahead).collect();
        if !ahead.is_empty() {
            let max = origins_per_datagram(cx);
            let header = Header::Frontier { is_response: true, is_whole: ahead.len() <= max };
            ahead.truncate(max);
            send_frontier(cx, from, header, ahead);
        }
    }

    /// Handles the frontier at the start of the response to a fetch.
    pub(crate) fn on_previous_run(&mut self, cx: &mut Context, from: MemberId, entry: &[u8]) {
        if let Ok((origin, last)) = postcard::from_bytes(entry) {
            self.on_frontier_entry(cx, from, origin, last);
        }
    }

    fn on_frontier_entry(&mut self, cx: &mut Context, from: MemberId, origin: Origin, last: u64) {
        let Some(first) = self.store.first_missing(origin, last) else { return };
        // With 0, the member has not delivered any itself.
        if last > 0 {
            self.store.announce(cx.now, origin, last);
        }
        if self.store.is_arriving(cx.now, origin) {
            // The others are probably queued on a slow link. If not, a later round finds them.
            self.start_sync(cx);
        } else {
            self.fetch(cx, from, origin, first, last);
        }
    }

    /// Requests broadcasts from a member, unless others of the same origin were requested just now.
    pub(super) fn fetch(&mut self, cx: &mut Context, from: MemberId, origin: Origin, first: u64, last: u64) {
        let fetched = &mut self.sync.fetched;
        if fetched.get(&origin).is_some_and(|at| cx.now.since(*at) < FETCH_INTERVAL) {
            return;
        }
        if fetched.len() >= FETCHES_MAX {
            fetched.clear();
        }
        fetched.insert(origin, cx.now);
        // If it is lost, the next frontier leads to another one.
        let _sent =
            cx.send(from, Lane::Bulk, Payload::new(Header::Fetch { origin, first, last }, Bytes::new()));
    }

    pub(crate) fn on_fetch(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        origin: Origin,
        first: u64,
        last: u64,
    ) {
        self.renew_waiting(cx);
        // On a slow link, each request would otherwise add another copy of what is still on its way.
        let number = |payload: &Payload| match payload.header {
            Header::Broadcast(header) if header.origin == origin => Some(header.number),
            _ => None,
        };
        let pending: BTreeSet<u64> = cx.links.pending((from, Lane::Bulk)).filter_map(number).collect();
        let mut response = self.store.payloads(cx.now, origin, first, last);
        response.retain(|payload| number(payload).is_none_or(|number| !pending.contains(&number)));
        if let Some(oldest) = response.first()
            && let Some(previous) = self.store.last_before(origin)
        {
            let header = Header::Frontier { is_response: true, is_whole: false };
            let entry = postcard::to_vec(&previous).unwrap_or_default();
            // Queued with the broadcasts, so that they cannot overtake it.
            response.insert(0, Payload::new(header, entry.into()).on_topic(oldest.topic));
        }
        // A flush answers only for the program's own broadcasts. A leave has already waited for those that it has sent, and could
        // not wait for a response that is requested while it ends.
        let is_awaited = origin == local_origin(cx) && cx.accepts_messages();
        for payload in response {
            let payload = if is_awaited { payload } else { payload.with_cargo(Cargo::Control) };
            // Stop at a full queue: the member fetches the rest later.
            if cx.send(from, Lane::Bulk, payload).is_err() {
                return;
            }
        }
    }
}

/// Returns a number of origins that fits a datagram with certainty.
fn origins_per_datagram(cx: &Context) -> usize {
    (cx.datagram_room() / size_of::<(Origin, u64)>()).max(1)
}

fn send_frontier(cx: &mut Context, to: MemberId, header: Header, mut listed: Vec<(Origin, u64)>) {
    // Earlier runs come first, so that they are fetched first.
    listed.sort_unstable();
    let mut payload = Vec::from(Payload::new(header, Bytes::new()).encode());
    for entry in listed {
        payload.extend(postcard::to_vec(&entry).unwrap_or_default());
    }
    cx.node.send_payload(to, &payload);
}
