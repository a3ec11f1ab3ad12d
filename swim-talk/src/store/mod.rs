//! Key-values of each member, with a copy on every other member that uses them.
//!
//! Only the owner changes its values, and numbers the changes. It publishes them on a topic, and the number of the last
//! one in its register `talk/store`. A member whose copy is behind that number fetches the difference, from any member
//! that has it. So a change travels once to each member, and nothing is sent while nothing changes.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId, RegisterError, State};

use crate::answers::Answers;
use crate::calls::Calls;
use crate::context::{Context, Lifecycle};
use crate::inbox::Inbox;
use crate::message::{Delivery, InboxId};
use crate::publish::Publisher;
use crate::stats::count;
use crate::store::replica::{Change, Key, Replica, Update, Version};
use crate::store::sync::{Fetcher, Part, Server};
use crate::topic::TopicId;

mod replica;
mod sync;

pub use self::replica::StoreView;

const TOPIC: TopicId = TopicId::new("talk/store", "1");
/// `run (u64) · number (u64)` of the last change.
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
/// Time after which a register that does not fit a copy is believed. It is missing for a moment after a restart, and may
/// arrive later than the changes.
const REGISTER_DELAY_MAX: Duration = Duration::from_secs(10);
/// A reader gets all values of a member in place of the changes once more keys are unread than this, and than the
/// member has values.
const UNREAD_MIN: usize = 1_024;

/// Limits of the key-values of all members. The defaults suit most programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreConfig {
    /// Maximum size of the values of one member, in bytes (16 MiB). Each entry counts with its key and 64 bytes.
    /// The same on all members, because they do not copy more than this.
    pub max_bytes: usize,
    /// Maximum size of the copies of all other members' values, in bytes (256 MiB).
    pub max_total_bytes: usize,
}

impl Default for StoreConfig {
    fn default() -> Self {
        Self { max_bytes: 16 << 20, max_total_bytes: 256 << 20 }
    }
}

impl StoreConfig {
    /// Returns the defaults.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets the maximum size of the values of one member, in bytes.
    #[must_use]
    pub fn max_bytes(self, max_bytes: usize) -> Self {
        Self { max_bytes, ..self }
    }

    /// Sets the maximum size of the copies of all other members' values, in bytes.
    #[must_use]
    pub fn max_total_bytes(self, max_total_bytes: usize) -> Self {
        Self { max_total_bytes, ..self }
    }
}

/// Changes of this member's values that others see together.
#[derive(Clone, Debug, Default)]
pub struct StoreWrite {
    /// New values, and the times after which they are removed.
    changes: BTreeMap<Key, Option<(Bytes, Option<Duration>)>>,
}

impl StoreWrite {
    /// Returns an empty list of changes.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets a key.
    #[must_use]
    pub fn set(mut self, key: impl Into<Key>, value: impl Into<Bytes>) -> Self {
        self.changes.insert(key.into(), Some((value.into(), None)));
        self
    }

    /// Sets a key, and removes it after `time`, unless it is set again before. If this member fails earlier, the others
    /// keep the value.
    #[must_use]
    pub fn set_for(mut self, time: Duration, key: impl Into<Key>, value: impl Into<Bytes>) -> Self {
        self.changes.insert(key.into(), Some((value.into(), Some(time))));
        self
    }

    /// Removes a key.
    #[must_use]
    pub fn remove(mut self, key: impl Into<Key>) -> Self {
        self.changes.insert(key.into(), None);
        self
    }
}

/// Changes of one member's store that belong together.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreChange {
    /// Owner of the store.
    pub member: MemberId,
    /// Whether `changes` are all values of the member, and replace everything known before: at first, after the member
    /// restarted, and for a reader that is far behind.
    pub replaces: bool,
    /// Keys with their current values, sorted by key; `None` for a removed one.
    pub changes: Vec<(Key, Option<Bytes>)>,
}

/// The error when changing the values of this member. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreError {
    /// The store was not opened.
    NotOpen,
    /// A key is longer than 1 KiB.
    KeyTooLong {
        /// Length of the key, in bytes.
        len: usize,
    },
    /// A value is longer than 1 MiB, or than [`TalkConfig::max_message`](crate::TalkConfig::max_message) allows.
    ValueTooLong {
        /// Length of the value, in bytes.
        len: usize,
        /// Maximum length, in bytes.
        max: usize,
    },
    /// The values would exceed [`StoreConfig::max_bytes`].
    Full {
        /// Maximum size of all values, in bytes.
        max: usize,
    },
    /// The node has no room for another register, or leaves the cluster.
    Register(RegisterError),
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotOpen => f.write_str("the store of this member is not open"),
            Self::KeyTooLong { len } => write!(f, "the key has {len} bytes; the maximum is {KEY_MAX}"),
            Self::ValueTooLong { len, max } => write!(f, "the value has {len} bytes; the maximum is {max}"),
            Self::Full { max } => {
                write!(f, "the store is full: its values have {max} bytes at most (`StoreConfig::max_bytes`)")
            }
            Self::Register(error) => write!(f, "cannot publish the state of the store: {error}"),
        }
    }
}

impl core::error::Error for StoreError {}

/// Parts of messaging that the store uses.
pub(crate) struct Services<'a> {
    pub(crate) cx: &'a mut Context,
    pub(crate) publisher: &'a mut Publisher,
    pub(crate) calls: &'a mut Calls,
    pub(crate) answers: &'a mut Answers,
}

pub(crate) struct Store {
    config: StoreConfig,
    inbox: InboxId,
    replicas: Replicas,
    /// Removal times of the values of this member.
    expiries: BTreeSet<(Instant, Key)>,
    expires: BTreeMap<Key, Instant>,
    unpublished: Unpublished,
    fetcher: Fetcher,
    server: Server,
    watches: BTreeMap<u64, Watch>,
    compared: Compared,
}

/// The values of this member, and copies of those of others.
#[derive(Default)]
struct Replicas {
    all: BTreeMap<MemberId, Replica>,
    bytes: usize,
    /// Copies with changes that their owners have not announced. They are replaced when their owners respond.
    unconfirmed: BTreeSet<MemberId>,
}

/// Changes that were not sent to the other members yet.
#[derive(Default)]
struct Unpublished {
    keys: BTreeSet<Key>,
    /// Number of the last change that was sent.
    sent: u64,
    /// Earliest time of the next message.
    next: Instant,
    /// Number in the register, and earliest time to change it.
    registered: u64,
    next_register: Instant,
}

/// The last comparison of the copies with the registers.
#[derive(Default)]
struct Compared {
    /// [`Node::version`](swim_core::Node::version) at that time.
    version: u64,
    at: Instant,
    /// Copies that will be removed if the registers of their owners stay the same: of members that are forgotten or no
    /// longer use their stores, and copies with later changes than the owner has made.
    outdated: BTreeMap<MemberId, (Option<Version>, Instant)>,
}

/// A reader of changes. A slow one gets the latest values, and not each value in between.
struct Watch {
    prefix: Key,
    unread: BTreeMap<MemberId, Unread>,
    /// Whether the program found nothing, and waits for `poll_ready`.
    is_awaited: bool,
}

enum Unread {
    Keys(BTreeSet<Key>),
    Everything,
}

impl Replicas {
    /// Returns whether a member has announced changes that are missing here.
    fn is_behind(&self, cx: &Context, owner: MemberId) -> bool {
        let known = self.confirmed_version(owner);
        announced(cx, owner).is_some_and(|announced| {
            known.is_none_or(|known| known.run != announced.run || known.number < announced.number)
        })
    }

    /// Returns the version of a copy, unless it is to be replaced by any other.
    fn confirmed_version(&self, owner: MemberId) -> Option<Version> {
        let copy = self.all.get(&owner).filter(|_| !self.unconfirmed.contains(&owner));
        copy.map(|replica| replica.version)
    }

    fn remove(&mut self, owner: MemberId) {
        self.bytes -= self.all.remove(&owner).map_or(0, |replica| replica.bytes());
    }
}

/// Returns the last change that a member has announced in its register.
fn announced(cx: &Context, member: MemberId) -> Option<Version> {
    let register = cx.node.member_by_id(member)?.register(REGISTER)?;
    let (run, number) = register.split_first_chunk()?;
    let number = number.first_chunk()?;
    Some(Version { run: u64::from_be_bytes(*run), number: u64::from_be_bytes(*number) })
}

/// The program's side.
impl Store {
    pub(crate) fn open(
        cx: &mut Context,
        config: StoreConfig,
        initial: StoreWrite,
    ) -> Result<Self, StoreError> {
        // It is read at once, so it needs no limits.
        let options = Inbox::new().max_bytes(usize::MAX).max_messages(usize::MAX);
        let inbox = cx.open_inbox(&[TOPIC], options).map_err(StoreError::Register)?;
        let mut store = Self {
            config,
            inbox: InboxId(inbox),
            replicas: Replicas::default(),
            expiries: BTreeSet::new(),
            expires: BTreeMap::new(),
            unpublished: Unpublished::default(),
            fetcher: Fetcher::default(),
            server: Server::default(),
            watches: BTreeMap::new(),
            compared: Compared::default(),
        };
        store.replicas.all.insert(cx.id, Replica::new(cx.node.random()));
        let opened =
            store.write(cx, initial).and_then(|()| store.publish_number(cx).map_err(StoreError::Register));
        if let Err(error) = opened {
            let (topics, usage) = cx.inboxes.close(inbox);
            for topic in topics {
                cx.subscriptions.remove(&mut cx.node, cx.now, topic.raw(), usage);
            }
            return Err(error);
        }
        Ok(store)
    }

    /// Changes values of this member, all or none.
    pub(crate) fn write(&mut self, cx: &mut Context, mut write: StoreWrite) -> Result<(), StoreError> {
        let Some(own) = self.replicas.all.get_mut(&cx.id) else {
            violated!("an open store has the values of this member");
            return Err(StoreError::NotOpen);
        };
        write.changes.retain(|key, value| value.is_some() || own.get(key).is_some());
        if write.changes.is_empty() {
            return Ok(());
        }
        if cx.lifecycle == Lifecycle::Leaving {
            return Err(StoreError::Register(RegisterError::Leaving));
        }
        let max = VALUE_MAX.min(cx.config.max_message.saturating_sub(PART_OVERHEAD));
        let number = own.version.number + 1;
        let mut changes = Vec::with_capacity(write.changes.len());
        for (key, value) in &write.changes {
            let value = value.as_ref().map(|(value, _)| value.clone());
            let len = value.as_ref().map_or(0, Bytes::len);
            if key.len() > KEY_MAX {
                return Err(StoreError::KeyTooLong { len: key.len() });
            } else if len > max {
                return Err(StoreError::ValueTooLong { len, max });
            }
            changes.push(Change { number, key: Key::clone(key), value });
        }
        let update = Update { from: own.version.number, to: Version { number, ..own.version }, changes };
        if own.bytes_after(&update) > self.config.max_bytes.max(own.bytes()) {
            return Err(StoreError::Full { max: self.config.max_bytes });
        }
        let changed = own.apply(update);
        self.notify_watches(cx, cx.id, changed.as_deref());
        for (key, value) in write.changes {
            let expires = value.and_then(|(_, time)| Some(cx.now + time?));
            let before = match expires {
                Some(at) => self.expires.insert(Key::clone(&key), at),
                None => self.expires.remove(&key),
            };
            self.expiries.extend(expires.map(|at| (at, Key::clone(&key))));
            if let Some(at) = before.filter(|before| expires != Some(*before)) {
                self.expiries.remove(&(at, Key::clone(&key)));
            }
            self.unpublished.keys.insert(key);
        }
        Ok(())
    }

    pub(crate) fn view(&self, member: MemberId) -> Option<StoreView<'_>> {
        self.replicas.all.get(&member).map(StoreView)
    }

    pub(crate) fn watch(&mut self, id: u64, prefix: &str) {
        let with_values =
            self.replicas.all.iter().filter(|(_, replica)| replica.prefix(prefix).next().is_some());
        let unread = with_values.map(|(&member, _)| (member, Unread::Everything)).collect();
        self.watches.insert(id, Watch { prefix: prefix.into(), unread, is_awaited: false });
    }

    pub(crate) fn unwatch(&mut self, id: u64) {
        self.watches.remove(&id);
    }

    pub(crate) fn next_change(&mut self, id: u64) -> Option<StoreChange> {
        let watch = self.watches.get_mut(&id)?;
        let Some((member, unread)) = watch.unread.pop_first() else {
            watch.is_awaited = true;
            return None;
        };
        let replica = self.replicas.all.get(&member);
        let (replaces, changes) = match unread {
            Unread::Everything => {
                let values = replica.into_iter().flat_map(|replica| replica.prefix(&watch.prefix));
                (true, values.map(|(key, value)| (Key::clone(key), Some(value.clone()))).collect())
            }
            Unread::Keys(keys) => {
                let value = |key: &Key| replica.and_then(|replica| replica.get(key)).cloned();
                (false, keys.into_iter().map(|key| (Key::clone(&key), value(&key))).collect())
            }
        };
        Some(StoreChange { member, replaces, changes })
    }

    /// Records the changed keys of a member for each reader; `None` if all its values were replaced.
    fn notify_watches(&mut self, cx: &mut Context, member: MemberId, changed: Option<&[Key]>) {
        let unread_max = UNREAD_MIN.max(self.replicas.all.get(&member).map_or(0, Replica::len));
        for (&id, watch) in &mut self.watches {
            match changed {
                None => drop(watch.unread.insert(member, Unread::Everything)),
                Some(keys) => {
                    let mut matching = keys.iter().filter(|key| key.starts_with(&*watch.prefix)).peekable();
                    if matching.peek().is_none() {
                        continue;
                    }
                    let unread = watch.unread.entry(member).or_insert(Unread::Keys(BTreeSet::new()));
                    if let Unread::Keys(unread_keys) = unread {
                        unread_keys.extend(matching.cloned());
                        if unread_keys.len() > unread_max {
                            *unread = Unread::Everything;
                        }
                    }
                }
            }
            if core::mem::take(&mut watch.is_awaited) {
                cx.ready.push_back(id);
            }
        }
    }
}

/// The other members' side.
impl Store {
    /// Does everything that is due.
    pub(crate) fn process(&mut self, services: &mut Services<'_>) {
        while let Some(delivery) = services.answers.next_delivery(services.cx, self.inbox) {
            match delivery {
                Delivery::Message(message) => match message.request {
                    Some(request) => {
                        self.server.accept(services.cx, request.id, &message.body, &self.replicas);
                    }
                    // This member is a subscriber, too.
                    None if message.from == services.cx.id => {}
                    None => self.on_published(services.cx, message.from, &message.body),
                },
                Delivery::Missed { from, .. } => self.fetcher.request(from, services.cx.now),
                Delivery::Misfit { .. } => {}
            }
        }
        let now = services.cx.now;
        self.remove_expired(services.cx);
        self.publish(services);
        let is_outdated = self.compared.outdated.values().any(|&(_, until)| until <= now);
        let has_changed = self.compared.version != services.cx.node.version();
        if is_outdated || has_changed && now >= self.compared.at + COMPARE_INTERVAL {
            self.compare(services.cx);
        }
        while let Some(part) = self.fetcher.next_part(services, self.config.max_bytes) {
            self.on_update(services.cx, part.owner, part.from, part.to, part.changes);
        }
        self.fetcher.start(services, &self.replicas);
        self.server.send(services);
    }

    pub(crate) fn next_deadline(&self, cx: &Context) -> Option<Instant> {
        let Unpublished { keys, next, registered, next_register, .. } = &self.unpublished;
        let number = self.replicas.all.get(&cx.id).map(|own| own.version.number);
        let compare =
            (self.compared.version != cx.node.version()).then(|| self.compared.at + COMPARE_INTERVAL);
        let outdated = self.compared.outdated.values().map(|&(_, until)| until).min();
        [
            self.expiries.first().map(|&(at, _)| at),
            (!keys.is_empty()).then_some(*next),
            number.filter(|number| number != registered).map(|_| *next_register),
            compare,
            outdated,
            self.fetcher.next_deadline(),
            self.server.next_deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn remove_expired(&mut self, cx: &mut Context) {
        let mut write = StoreWrite::new();
        while let Some((at, _)) = self.expiries.first()
            && *at <= cx.now
            && let Some((_, key)) = self.expiries.pop_first()
        {
            self.expires.remove(&key);
            write = write.remove(key);
        }
        // Rejected only after this member has left.
        let _written = self.write(cx, write);
    }

    /// Sends the changes of this member to the others.
    fn publish(&mut self, services: &mut Services<'_>) {
        let Services { cx, publisher, .. } = services;
        let Some(own) = self.replicas.all.get(&cx.id) else {
            return violated!("an open store has the values of this member");
        };
        if !self.unpublished.keys.is_empty() && self.unpublished.next <= cx.now {
            let max = PUBLISHED_MAX.min(cx.config.max_message.saturating_sub(PART_OVERHEAD));
            let update =
                own.update_of(core::mem::take(&mut self.unpublished.keys), self.unpublished.sent, max);
            let body = Part::encode(cx.id, update.from, update.to, true, &update.changes);
            // Members that it does not reach learn of the changes from the register.
            let _sent = publisher.publish(cx, &TOPIC, "", body);
            self.unpublished.sent = own.version.number;
            self.unpublished.next = cx.now + BATCH;
        }
        if self.unpublished.registered != own.version.number && self.unpublished.next_register <= cx.now {
            // Fails only while this member leaves.
            let _published = self.publish_number(cx);
        }
    }

    /// Sets the register to the number of the last change.
    fn publish_number(&mut self, cx: &mut Context) -> Result<(), RegisterError> {
        let version = self.replicas.all.get(&cx.id).map(|own| own.version).unwrap_or_default();
        self.unpublished.registered = version.number;
        self.unpublished.next_register = cx.now + REGISTER_INTERVAL;
        cx.node.set(cx.now, REGISTER, &[version.run.to_be_bytes(), version.number.to_be_bytes()].concat())
    }

    fn on_published(&mut self, cx: &mut Context, sender: MemberId, body: &[u8]) {
        match Part::decode(body) {
            Some(Part { owner, from, to, is_last: true, changes }) if owner == sender => {
                self.on_update(cx, owner, from, to, changes);
            }
            _ => count(&mut cx.stats.store_updates_rejected),
        }
    }

    /// Applies an update if it is newer than the copy of that member.
    fn on_update(&mut self, cx: &mut Context, owner: MemberId, from: u64, to: Version, changes: Vec<Change>) {
        if owner == cx.id {
            return;
        }
        let announced = announced(cx, owner);
        let (number, last) = (to.number, announced.map_or(0, |announced| announced.number));
        let copy = self.replicas.all.get(&owner);
        let run =
            announced.map(|announced| announced.run).or(copy.map(|copy| copy.version.run)).unwrap_or(to.run);
        let known =
            if from == 0 { self.replicas.confirmed_version(owner) } else { copy.map(|copy| copy.version) };
        let known = known.filter(|known| known.run == to.run).map(|known| known.number);
        // From an earlier run, or from one that is not announced yet; or nothing new.
        if run != to.run || known.is_some_and(|known| to.number <= known) {
            return;
        }
        if from > 0 && known.is_none_or(|known| known < from) {
            return self.fetcher.request(owner, cx.now);
        }
        let update = Update { from, to, changes };
        let empty = Replica::default();
        let (before, bytes) = (copy.unwrap_or(&empty).bytes(), copy.unwrap_or(&empty).bytes_after(&update));
        let total = self.replicas.bytes - before + bytes;
        let has_room = copy.is_some() || self.replicas.all.len() <= cx.node.config().max_members as usize;
        if bytes > self.config.max_bytes || total > self.config.max_total_bytes || !has_room {
            count(&mut cx.stats.store_updates_rejected);
            return self.fetcher.postpone(owner, to.run, cx.now);
        }
        if number > last {
            // The register should follow.
            self.compared.version = 0;
        }
        count(&mut cx.stats.store_updates_received);
        if from == 0 {
            self.replicas.unconfirmed.remove(&owner);
        }
        let copy = self.replicas.all.entry(owner).or_default();
        let changed = copy.apply(update);
        self.replicas.bytes = self.replicas.bytes - before + copy.bytes();
        self.notify_watches(cx, owner, changed.as_deref());
    }

    /// Compares the copies with the registers of all members.
    fn compare(&mut self, cx: &mut Context) {
        self.compared.version = cx.node.version();
        self.compared.at = cx.now;
        let mut outdated = BTreeMap::new();
        let copies = self.replicas.all.iter().map(|(&owner, copy)| (owner, copy.version.number));
        for (owner, number) in copies.filter(|&(owner, _)| owner != cx.id).collect::<Vec<_>>() {
            let announced = announced(cx, owner);
            let (keeps, is_forgotten) = match cx.node.member_by_id(owner).map(|member| member.state()) {
                // A new member may have received the values of one that failed before it started.
                None => (cx.node.config().tombstone, true),
                Some(state)
                    if state <= State::Suspect && announced.is_none_or(|last| last.number < number) =>
                {
                    (REGISTER_DELAY_MAX, announced.is_none())
                }
                Some(_) => continue,
            };
            let mut until = match self.compared.outdated.get(&owner) {
                Some(&(before, until)) if before == announced => until,
                _ => cx.now + keeps,
            };
            if until <= cx.now {
                if is_forgotten {
                    self.replicas.remove(owner);
                    self.notify_watches(cx, owner, None);
                    continue;
                }
                // The register may be late while this node is cut off. Others may have the same wrong copy.
                self.replicas.unconfirmed.insert(owner);
                self.fetcher.request_from_owner(owner, cx.now);
                until = cx.now + keeps;
            }
            outdated.insert(owner, (announced, until));
        }
        self.replicas.unconfirmed.retain(|owner| outdated.contains_key(owner));
        self.compared.outdated = outdated;
        let all = cx.node.members().chain(cx.node.departed());
        let owners = all.filter(StoreView::is_published_by).map(|member| member.name().id());
        for owner in owners.filter(|&owner| owner != cx.id && self.replicas.is_behind(cx, owner)) {
            self.fetcher.expect(owner, cx.now);
        }
    }
}
