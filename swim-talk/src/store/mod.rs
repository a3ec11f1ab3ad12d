//! Key-values of each member, with a copy on every other member that uses them.
//!
//! ```text
//!  owner                                  member                          any other member
//!  │ update 6 → 7, to all ──────────────► │ applied, if the copy has 6    │
//!  │ register talk/store = 9, by gossip ► │ behind: fetch since 7 ──────► │ or the owner, if that has nothing new
//!  ╳ leaves or fails                      │ ◄──────────── offer: 9, 3 s ago │ see `copy` and `offers`
//! ```
//!
//! Only the owner changes its values, and numbers the changes. So a change travels once to each member, and nothing is
//! sent while nothing changes.
//!
//! `carriers` translates what arrives, `copy` decides what it means for one copy, and `copies` performs that verdict.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, Instant, MemberId, Name, RegisterError};

use crate::calls::Calls;
use crate::context::Context;
use crate::deadline::earliest;
use crate::header::{Header, STORE_TOPIC as TOPIC};
use crate::inbox::SubscribeOptions;
use crate::message::{Delivery, InboxId};
use crate::owners::mix;
use crate::payload::Payload;
use crate::responder::{RawResponse, Responder};
use crate::stats::count;
use crate::store::carriers::Received;
use crate::store::copies::{Applied, Comparison, Copies};
use crate::store::copy::{Input, Provenance, RunEpoch};
use crate::store::fetch::{Fetched, Fetcher};
use crate::store::handoff::{Handoff, Wanted};
use crate::store::offers::Offers;
use crate::store::ready::Waiting;
use crate::store::replica::{Change, Key, Replica, Update, Version};
use crate::store::serve::Server;
use crate::store::watch::Watches;
use crate::store::wire::{Confirmation, Offer, Part, Query, Request};

mod carriers;
mod copies;
mod copy;
mod durability;
mod fetch;
mod handoff;
mod offers;
mod ready;
mod replica;
mod serve;
mod types;
mod watch;
mod wire;

pub(crate) use self::durability::HolderStatus;
pub use self::ready::StoresWait;
pub use self::replica::StoreView;
pub use self::types::{StoreChange, StoreConfig, StoreError, StoreStatus, StoreUsage, StoreWrite};

/// The register with the version of the last change.
const REGISTER: &str = "talk/store";
/// Maximum length of a key, in bytes.
const KEY_MAX: usize = 1_024;
/// Maximum length of a value, in bytes.
const VALUE_MAX: usize = 1 << 20;
/// Room in a message for everything except the value.
const PART_OVERHEAD: usize = KEY_MAX + 64;
/// Delay of the changes that follow others, so that many calls result in one message.
const BATCH: Duration = Duration::from_millis(10);
/// Maximum number of bytes that are sent to all members. They fetch a larger change, each from another one that has it.
const PUBLISHED_MAX: usize = 1 << 20;
/// Minimum time between two changes of the register.
const REGISTER_INTERVAL: Duration = Duration::from_millis(200);
/// Minimum time between two comparisons of all copies with the registers.
const COMPARE_INTERVAL: Duration = Duration::from_millis(50);

/// Parts of messaging that the store uses.
pub(crate) struct Services<'a> {
    pub(crate) cx: &'a mut Context,

    pub(crate) calls: &'a mut Calls,
    pub(crate) responder: &'a mut Responder,
}

pub(crate) struct Store {
    inbox: InboxId,
    copies: Copies,
    unpublished: Unpublished,
    /// Number of the last change that a flush has confirmed.
    flushed: Option<u64>,
    fetcher: Fetcher,
    server: Server,
    offers: Offers,
    handoff: Handoff,
    /// The change that a flush or a leave waits for.
    wanted: Option<Wanted>,
    watches: Watches,
    compared: Compared,
    waiting: Waiting,
}

// `copies` has the values, and `handoff` the members that hold them.
budgets!(Store {
    returns: [unpublished, fetcher, server, wanted, watches, waiting],
    stays: [inbox, flushed, copies, offers, handoff, compared]
});

/// Changes that were not sent to the other members yet.
#[derive(Default)]
struct Unpublished {
    keys: BTreeSet<Key>,
    /// Number of the last change that was sent.
    sent: u64,
    /// Time of the last write.
    written: Option<Instant>,
    /// Earliest time of the next message.
    next: Instant,
    /// Number in the register with whether the store is new, and earliest time to change them.
    registered: (u64, bool),
    next_register: Instant,
}

budgets!(Unpublished { returns: [keys], stays: [sent, written, next, registered, next_register] });

/// The last comparison of the copies with the registers.
#[derive(Default)]
struct Compared {
    /// [`Node::internal_version`](swim_core::Node::internal_version) at that time; 0 to compare again.
    version: u64,
    at: Instant,
    /// Hash of the members with a store, and of their states.
    holders: u64,
}

/// The program's side.
impl Store {
    pub(crate) fn open(
        cx: &mut Context,
        config: StoreConfig,
        initial: StoreWrite,
    ) -> Result<Self, StoreError> {
        // It is read at once, so it needs no limits.
        let options = SubscribeOptions::new().max_bytes(usize::MAX).max_messages(usize::MAX);
        let inbox = cx.open_inbox(&[(TOPIC, "")], options).map_err(StoreError::Register)?;
        let own = Replica::new(cx.node.random());
        let mut store = Self {
            inbox: InboxId(inbox),
            copies: Copies::new(config, cx.node.local().name().clone(), own),
            unpublished: Unpublished::default(),
            flushed: None,
            fetcher: Fetcher::default(),
            server: Server::default(),
            offers: Offers::default(),
            handoff: Handoff::default(),
            wanted: None,
            watches: Watches::default(),
            compared: Compared::default(),
            waiting: Waiting::default(),
        };
        store.fetcher.review(cx);
        let opened =
            store.write(cx, initial).and_then(|()| store.publish_number(cx).map_err(StoreError::Register));
        if let Err(error) = opened {
            cx.close_inbox(inbox);
            return Err(error);
        }
        cx.served_while_leaving = Some(inbox);
        Ok(store)
    }

    /// Changes values of this member, all or none.
    pub(crate) fn write(&mut self, cx: &mut Context, mut write: StoreWrite) -> Result<(), StoreError> {
        let Some(own) = self.copies.get(cx.id) else {
            violated!("an open store has the values of this member");
            return Err(StoreError::NotOpen);
        };
        if write.changes.is_empty() {
            return Ok(());
        }
        write.changes.retain(|key, value| value.is_some() || own.get(key).is_some());
        if write.changes.is_empty() {
            // Others may still have these keys from an earlier run, which the empty store has to replace.
            self.unpublished.written.get_or_insert(cx.now);
            return Ok(());
        }
        if !cx.accepts_messages() {
            return Err(StoreError::Register(RegisterError::Leaving));
        }
        let max = VALUE_MAX.min(cx.config.max_message.saturating_sub(PART_OVERHEAD));
        let number = own.version.number + 1;
        let mut changes = Vec::with_capacity(write.changes.len());
        for (key, value) in write.changes {
            let (value, expires) = match value {
                Some((value, Some(lifetime))) => (Some(value), Some(cx.now + lifetime)),
                Some((value, None)) => (Some(value), None),
                None => (None, None),
            };
            let len = value.as_ref().map_or(0, Bytes::len);
            if key.len() > KEY_MAX {
                return Err(StoreError::KeyTooLong { len: key.len() });
            } else if len > max {
                return Err(StoreError::ValueTooLong { len, max });
            }
            changes.push(Change { number, key, value, expires });
        }
        let update = Update { from: own.version.number, to: Version { number, ..own.version }, changes };
        let max = self.copies.config.max_bytes;
        if own.bytes_after(&update) > max.max(own.bytes()) {
            return Err(StoreError::Full { max });
        }
        self.unpublished.keys.extend(update.changes.iter().map(|change| Key::clone(&change.key)));
        self.unpublished.written = Some(cx.now);
        self.copies.apply_own(update);
        Ok(())
    }

    pub(crate) fn configure(&mut self, now: Instant, change: impl FnOnce(StoreConfig) -> StoreConfig) {
        let before = self.copies.config;
        let after = change(before);
        self.copies.config = after;
        self.copies.next_review = Some(now);
        self.fetcher.retry_refused(now, |_, _| true);
        if after.max_bytes > before.max_bytes || after.max_total_bytes > before.max_total_bytes {
            self.fetch_all_again();
        }
    }

    /// Asks another member for all that is missing here, as a new store does.
    pub(crate) fn fetch_all_again(&mut self) {
        self.fetcher.end_refusals();
        self.compared.version = 0;
    }

    pub(crate) fn view(&self, member: MemberId) -> Option<StoreView<'_>> {
        self.copies.get(member).map(StoreView)
    }

    pub(crate) fn owners(&self) -> impl Iterator<Item = (MemberId, Option<&Name>)> {
        self.copies.iter().map(|(owner, _)| (owner, self.copies.name(owner)))
    }

    pub(crate) fn status(&self, cx: &Context, owner: MemberId) -> StoreStatus {
        let has_copy = self.copies.get(owner).is_some();
        match cx.node.member_by_id(owner) {
            _ if owner == cx.id => StoreStatus::Current,
            Some(member) if cx.is_live(owner) => {
                if self.fetcher.is_refused(owner) {
                    StoreStatus::Refused
                } else if self.copies.is_behind(cx, owner) {
                    StoreStatus::Behind
                } else if StoreView::is_published_by(&member) {
                    StoreStatus::Current
                } else {
                    StoreStatus::NoStore
                }
            }
            _ if has_copy && self.copies.is_refused(owner) => StoreStatus::Refused,
            _ if has_copy => StoreStatus::Departed,
            Some(_) => StoreStatus::Gone,
            None => StoreStatus::UnknownMember,
        }
    }

    pub(crate) fn usage(&self, cx: &Context) -> StoreUsage {
        StoreUsage {
            refused: self.fetcher.refused().filter(|&(owner, _)| cx.is_live(owner)).count(),
            ..self.copies.usage()
        }
    }

    pub(crate) fn watch(&mut self, id: u64, prefix: &str) {
        self.watches.add(id, prefix, &self.copies);
    }

    pub(crate) fn has_watch(&self, id: u64) -> bool {
        self.watches.contains(id)
    }

    pub(crate) fn unwatch(&mut self, id: u64) {
        self.watches.remove(id);
    }

    pub(crate) fn next_change(&mut self, id: u64) -> Option<StoreChange> {
        self.watches.next(id, &self.copies)
    }

    fn own_version(&self, cx: &Context) -> Version {
        self.copies.version(cx.id).unwrap_or_default()
    }
}

/// The other members' side.
impl Store {
    /// Does everything that is due.
    pub(crate) fn process(&mut self, services: &mut Services<'_>) {
        // Responses first: a publication that has arrived together with one continues it, and would be dropped as a gap.
        while let Some(fetched) = self.fetcher.next(services, &self.copies) {
            match fetched {
                Fetched::Received(received) => self.handle(services.cx, received),
                Fetched::TooLarge(owner, run) => {
                    self.refuse(services.cx, owner, run, None);
                }
            }
        }
        while let Some(delivery) = services.responder.next_delivery(services.cx, self.inbox) {
            if let Delivery::Message(message) = delivery {
                match Received::from_message(services.cx, &message) {
                    Received::Query(id, from, Some(Query::Confirmation(offers))) => {
                        let confirmation = self.confirm(services.cx, from, &offers).encode();
                        // The caller asks again.
                        let _sent =
                            services.responder.answer(services.cx, id, RawResponse::Last(confirmation));
                    }
                    received => self.handle(services.cx, received),
                }
            }
        }
        let cx = &mut *services.cx;
        let expired = self.copies.expire(cx.now).into_iter().fold(StoreWrite::new(), StoreWrite::remove);
        // Rejected only after this member has left.
        let _written = self.write(cx, expired);
        self.fetcher.review(cx);
        self.publish(services);
        let cx = &mut *services.cx;
        let has_changed = self.compared.version != cx.node.internal_version()
            && cx.now >= self.compared.at + COMPARE_INTERVAL;
        if has_changed || is_due(self.copies.next_review, cx.now) {
            self.compare(cx);
        }
        self.offers.send(cx, &self.copies);
        for (owner, changed) in mem::take(&mut self.copies.changes) {
            self.watches.notify(cx, &self.copies, owner, &changed);
        }
        self.fetcher.start(services, &self.copies);
        self.server.send(services, &self.copies);
        let run = self.own_version(services.cx).run;
        self.handoff.poll(services, run, self.wanted);
        self.wake_waiting(services.cx);
    }

    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        let mut next = [
            self.copies.next_expiry(),
            self.copies.next_review,
            self.offers.next_round,
            self.fetcher.next_deadline(),
            self.server.next_deadline(),
            self.wanted.and_then(|_| self.handoff.next_deadline()),
        ]
        .into_iter()
        .flatten()
        .min();
        if !self.unpublished.keys.is_empty() {
            next = earliest(next, Some(self.unpublished.next));
        }
        if self.unpublished.registered != (self.own_version(cx).number, self.fetcher.may_lack_departed()) {
            next = earliest(next, Some(self.unpublished.next_register));
        }
        if self.compared.version != cx.node.internal_version() {
            next = earliest(next, Some(self.compared.at + COMPARE_INTERVAL));
        }
        next
    }

    /// Sends the changes of this member to the others.
    fn publish(&mut self, services: &mut Services<'_>) {
        let cx = &mut *services.cx;
        let Some(own) = self.copies.get(cx.id) else {
            return violated!("an open store has the values of this member");
        };
        if !self.unpublished.keys.is_empty() && (self.unpublished.next <= cx.now || self.wanted.is_some()) {
            let max = PUBLISHED_MAX.min(cx.config.max_message.saturating_sub(PART_OVERHEAD));
            let Update { from, to, changes } =
                own.update_of(mem::take(&mut self.unpublished.keys), self.unpublished.sent, max);
            let provenance = Provenance { epoch: RunEpoch::new(cx.node.local().epoch().get()), age: None };
            let body = Part::encode(cx.now, (cx.id, None, provenance), (from, to), true, &changes);
            // Members that it does not reach learn of the changes from the register.
            let mut holders = cx.receivers_where(&TOPIC, &|_| true);
            holders.retain(|&holder| holder != cx.id);
            let _unsent = cx.fan_out((cx.id, 0), holders, &Payload::new(Header::StoreUpdate, body));
            self.unpublished.sent = own.version.number;
            self.unpublished.next = cx.now + BATCH;
        }
        if self.unpublished.registered != (own.version.number, self.fetcher.may_lack_departed())
            && self.unpublished.next_register <= cx.now
        {
            // Fails only while this member leaves.
            let _published = self.publish_number(cx);
        }
    }

    /// Sets the register to the number of the last change.
    fn publish_number(&mut self, cx: &mut Context) -> Result<(), RegisterError> {
        let version = self.own_version(cx);
        self.unpublished.registered = (version.number, self.fetcher.may_lack_departed());
        self.unpublished.next_register = cx.now + REGISTER_INTERVAL;
        carriers::announce(cx, version, self.unpublished.registered.1)
    }

    /// Handles the payload of a datagram. Returns `false` if it is not about key-values.
    pub(crate) fn on_payload(&mut self, cx: &mut Context, from: MemberId, payload: &[u8]) -> bool {
        let Some(received) = Received::from_datagram(from, payload) else { return false };
        self.handle(cx, received);
        true
    }

    fn handle(&mut self, cx: &mut Context, received: Received) {
        match received {
            Received::Update(part, input) => self.on_update(cx, part, input),
            Received::Query(id, _, Some(Query::Updates(request))) => {
                self.server.accept(cx, id, &request, &self.copies);
            }
            Received::Query(id, ..) => {
                count(&mut cx.stats.store_updates_rejected);
                // The empty response ends the call.
                self.server.accept(cx, id, &Request::default(), &self.copies);
            }
            Received::Offers { from, offers, is_response } => {
                self.offers.record_ignored(cx, &offers);
                let Comparison { wanted, ahead, restarts } = self.copies.compare(cx, &offers);
                for (owner, version) in wanted {
                    self.fetcher.request(cx, owner, version, Some(from));
                }
                if !cx.is_live(from) || cx.node.has_left() {
                    return;
                }
                if !is_response && !ahead.is_empty() {
                    offers::send(cx, &self.copies, from, &ahead, true);
                }
                // Also after a response. A restart is passed on only by a holder that loses values by it, so this ends.
                offers::send_restarts(cx, from, &restarts);
            }
            Received::Restarts(restarts) => {
                for restart in restarts {
                    if self.copies.supersede(cx, restart) {
                        self.offers.start(cx);
                    }
                }
            }
            Received::Prune(owner) => self.copies.prune(cx, owner),
            Received::Loopback => {}
            Received::Malformed => count(&mut cx.stats.store_updates_rejected),
        }
    }

    /// Responds to a member that flushes or leaves, and fetches those of its copies that are missing here.
    fn confirm(&mut self, cx: &Context, from: MemberId, offers: &[Offer]) -> Confirmation {
        let live = offers.iter().filter(|offer| self.copies.lacks_live(cx, offer));
        let mut wanted: Vec<_> = live.map(|offer| (offer.owner, offer.version)).collect();
        wanted.extend(self.copies.compare(cx, offers).wanted);
        // A live owner still has its values.
        wanted.retain(|&(owner, _)| owner == from || !cx.is_live(owner) || !self.fetcher.is_refused(owner));
        for &(owner, version) in wanted.iter().filter(|_| cx.is_running()) {
            self.fetcher.request(cx, owner, version, Some(from));
        }
        Confirmation {
            version: self.copies.version(from),
            has_offered: wanted.is_empty(),
            is_leaving: !cx.is_running(),
        }
    }

    fn on_update(&mut self, cx: &mut Context, part: Part, input: Input) {
        let owner = part.owner;
        let version = part.update.to;
        match self.copies.apply(cx, part, input) {
            Applied::Yes => {
                count(&mut cx.stats.store_updates_received);
                self.fetcher.on_progress(owner, version);
                // The copy may still be behind the register, or ahead of it.
                self.compared.version = 0;
                if !cx.is_live(owner) {
                    self.offers.start(cx);
                }
            }
            Applied::Ignored => {}
            Applied::Gap => self.fetcher.request(cx, owner, version, None),
            Applied::TooLarge => self.refuse(cx, owner, version.run, None),
            Applied::NoRoom(bytes) => self.refuse(cx, owner, version.run, Some(bytes)),
        }
    }

    /// `needs` is the size of values that are refused for lack of room, and not for their own limit.
    fn refuse(&mut self, cx: &mut Context, owner: MemberId, run: u64, needs: Option<usize>) {
        let (limit, max) = match needs {
            Some(_) => ("max_total_bytes", self.copies.config.max_total_bytes),
            None => ("max_bytes", self.copies.config.max_bytes),
        };
        count(&mut cx.stats.store_updates_rejected);
        if !self.fetcher.is_refused(owner)
            && let Some(member) = cx.node.member_by_id(owner)
        {
            let name = member.name().as_str();
            cx.warn(format!(
                "the key-values of {name:?} are not copied: they exceed `{limit}` of {max} bytes; raise it"
            ));
        }
        self.copies.mark_refused(owner);
        self.fetcher.refuse(cx, owner, run, needs);
    }

    /// Compares the copies with the registers of all members.
    fn compare(&mut self, cx: &Context) {
        self.compared.version = cx.node.internal_version();
        self.compared.at = cx.now;
        self.fetcher.forget_restarted(cx);
        let review = self.copies.review(cx);
        for owner in review.unconfirmed {
            self.fetcher.confirm(cx, owner);
        }
        // A holder may have missed that whole run, and the rounds after its departure are over.
        if review.has_restart {
            self.offers.start(cx);
        }
        let fits =
            |owner, needs: Option<usize>| needs.is_some_and(|bytes| self.copies.has_room_for(owner, bytes));
        self.fetcher.retry_refused(cx.now, fits);
        self.offers.on_members_changed(cx);
        let mut holders = 0_u64;
        for member in carriers::holders(cx) {
            let id = u64::from_be_bytes(*member.name().id().as_bytes());
            let state = member.epoch().get() ^ mix(member.incarnation().get() << 2 | member.state() as u64);
            holders = holders.wrapping_add(mix(id ^ mix(state)));
            if self.fetcher.is_new() || self.copies.is_behind(cx, member.name().id()) {
                self.fetcher.expect(cx, member.name().id());
            }
        }
        if holders == self.compared.holders {
            return;
        }
        // A holder that has joined, restarted or returned may have missed offers.
        self.compared.holders = holders;
        if !self.copies.departed().is_empty()
            || cx.node.departed().any(|member| StoreView::is_published_by(&member))
        {
            self.offers.start(cx);
        }
    }
}

/// Returns whether a member is known with another epoch than this one.
fn has_restarted(cx: &Context, member: MemberId, epoch: Epoch) -> bool {
    cx.node.member_by_id(member).is_some_and(|known| known.epoch() != epoch)
}

fn is_due(deadline: Option<Instant>, now: Instant) -> bool {
    matches!(deadline, Some(at) if at <= now)
}

#[cfg(test)]
mod properties;

#[cfg(test)]
impl crate::audit::Audit for Wanted {
    fn audit(&self, path: &str, sizes: &mut crate::audit::Sizes) {
        true.audit(path, sizes);
    }
}
