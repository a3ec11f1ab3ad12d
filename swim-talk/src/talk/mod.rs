//! The public interface: [`Talk`], a node with messages.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{
    Addr, Ban, BanOutcome, Config, ConfigError, Instant, Keyring, MemberId, Name, Node, RegisterError,
    SeedList, StreamId,
};

use crate::broadcast::Broadcasts;
use crate::calls::{CallEvent, CallOptions, Calls};
use crate::codec_error::CodecError;
use crate::config::TalkConfig;
use crate::context::{Context, Discard, Ready};
use crate::dest::{Dest, SendError};
use crate::header::{Intent, STORE_TOPIC};
use crate::inbox::SubscribeOptions;
use crate::locks::Locks;
use crate::message::{CallId, Deliveries, Delivery, InboxId, RequestId, Run, Stamp, WatchId};
use crate::owners::ShardKey;
use crate::publish::{Outgoing, Plan, Publisher, To};
use crate::responder::{RawResponse, Responder, ResponseError};
use crate::stats::{Load, TalkStats};
use crate::store::{
    Store, StoreChange, StoreConfig, StoreError, StoreStatus, StoreUsage, StoreView, StoreWrite, StoresWait,
};
use crate::subscriptions::OwnTopics;
use crate::topic::{Flaw, NAME_MAX, TopicId};

// Rustdoc lists the methods of `Talk` in the order of these modules, so the common ones come first.
mod membership;

mod notices;

mod typed;

mod leave;

mod flush;

mod jobs;
mod joining;
mod locks;
mod long;
mod machine;
mod other_versions;

mod per_member;

use self::flush::{Flushes, Losses, OwnBroadcasts};
use self::jobs::Jobs;
use self::joining::Early;
use self::leave::Leaving;
pub use self::notices::Notice;
use self::notices::Notices;
use self::other_versions::OtherVersions;

/// Number of bytes after which [`Talk::take_deliveries`] takes no further message.
const BATCH_BYTES: usize = 64 * 1024;

/// A cluster member that exchanges messages, as a sans-IO state machine.
///
/// Use this type directly in your own event loop: the crate documentation has [a complete loop](crate#a-whole-loop).
/// With an adapter, use the methods of its `Handle<Talk>` instead.
///
/// | task | methods |
/// |---|---|
/// | [Membership](#membership) | [`new`](Self::new), [`join`](Self::join), [`set`](Self::set), [`node`](Self::node) |
/// | [Notices](#notices) | [`poll_notice`](Self::poll_notice) |
/// | [Typed: messages](#typed-messages) | [`subscribe`](Self::subscribe), [`next_message`](Self::next_message), [`publish_value`](Self::publish_value), [`tell_value`](Self::tell_value) |
/// | [Typed: services](#typed-services) | [`serve`](Self::serve), [`next_request`](Self::next_request), [`respond`](Self::respond) |
/// | [Typed: calls](#typed-calls) | [`call`](Self::call), [`next_response`](Self::next_response) |
/// | [Leaving](#leaving) | [`leave`](Self::leave) |
/// | [Locks](#locks) | [`open_locks`](Self::open_locks), [`claim_lock`](Self::claim_lock), [`release_claim`](Self::release_claim) |
/// | [Key-values](#key-values) | [`open_store`](Self::open_store), [`write_store`](Self::write_store), [`store_of`](Self::store_of) |
///
/// The *typed* methods encode values, and check that sender and receiver use the same type. The sections titled
/// [*Bytes*](#bytes-sending-messages) have their counterparts for raw payloads.
///
/// A `Talk` wraps a [`Node`], and implements [`Machine`](swim_core::Machine), too, so the same drivers run it. A driver
/// must allow more streams than for a node, and must not limit their duration or length.
pub struct Talk {
    cx: Context,
    publisher: Publisher,
    calls: Calls,
    responder: Responder,
    broadcasts: Broadcasts,
    store: Option<Box<Store>>,
    locks: Option<Box<Locks>>,
    early: Early,
    jobs: Jobs,
    flushes: Flushes,
    losses: Losses,
    own_broadcasts: OwnBroadcasts,
    /// Set from the command to leave on.
    leaving: Option<Leaving>,

    notices: Notices,
    other_versions: OtherVersions,
    /// Set while other members may wait for a response.
    next_keepalive: Option<Instant>,
    /// [`Node::version`] when the members were last processed.
    members_version: u64,
    /// [`Node::heard_deaths`] when the links were last replaced.
    heard_deaths: u64,
}

// `losses` stay until a flush reports them.
budgets!(Talk {
    returns: [
        cx,
        publisher,
        calls,
        responder,
        broadcasts,
        store,
        locks,
        early,
        jobs,
        flushes,
        notices,
        next_keepalive
    ],
    stays: [losses, own_broadcasts, other_versions, leaving, members_version, heard_deaths]
});

/// # Closing and cancelling
///
/// These methods apply to typed inboxes and calls, too: pass their `id()`.
impl Talk {
    /// Closes an inbox. Its messages are dropped, and its requests rejected. Requests that were delivered can still be
    /// answered. The jobs of a service go to other workers, as at a [leave](Self::leave).
    pub fn close(&mut self, now: Instant, inbox: InboxId) {
        self.begin(now);
        self.close_with_jobs(inbox.0);
        self.responder.on_inbox_closed(&mut self.cx, inbox);
        self.process(now);
    }

    /// Cancels a call and its handlers, unless it [runs to its end](CallOptions::run_to_end). It has no further replies.
    pub fn cancel(&mut self, now: Instant, call: CallId) {
        self.begin(now);
        self.calls.cancel(&mut self.cx, call.0);
        self.process(now);
    }

    /// Lets a call continue without a reader: its requests are still sent and handled, and its replies are dropped. It is freed
    /// at its end.
    pub fn detach(&mut self, call: CallId) {
        self.calls.detach(call.0);
    }

    /// Returns whether the caller still waits for a response.
    #[must_use]
    pub fn is_open(&self, request: RequestId) -> bool {
        self.responder.is_open(request)
    }
}

/// # Key-values
impl Talk {
    /// Starts to publish key-values, and to copy those of the other members that do.
    ///
    /// Others never see this member's store without the `initial` values, which replace those from before a restart.
    /// If the store is open, they are [written](Self::write_store), and `config` replaces the limits unless it is the default.
    ///
    /// # Errors
    ///
    /// [`StoreError::Register`] if the node has no room for another register or topic, and the errors of
    /// [`write_store`](Self::write_store).
    pub fn open_store(
        &mut self,
        now: Instant,
        config: StoreConfig,
        initial: StoreWrite,
    ) -> Result<(), StoreError> {
        if self.store.is_some() {
            if config != StoreConfig::default() {
                self.configure_store(now, |_| config)?;
            }
            return self.write_store(now, initial);
        }
        self.begin(now);
        self.store = Some(Box::new(Store::open(&mut self.cx, config, initial)?));
        self.process(now);
        Ok(())
    }

    /// Changes the limits of the open store. Copies that were refused are requested again.
    ///
    /// # Errors
    ///
    /// [`StoreError::NotOpen`] before [`open_store`](Self::open_store).
    pub fn configure_store(
        &mut self,
        now: Instant,
        change: impl FnOnce(StoreConfig) -> StoreConfig,
    ) -> Result<(), StoreError> {
        self.store.as_mut().ok_or(StoreError::NotOpen)?.configure(now, change);
        self.process(now);
        Ok(())
    }

    /// Changes key-values of this member, all or none. Others see these changes together.
    ///
    /// # Errors
    ///
    /// [`StoreError`] if a key, a value, or all values together exceed a limit, and after this member has left.
    pub fn write_store(&mut self, now: Instant, write: StoreWrite) -> Result<(), StoreError> {
        self.begin(now);
        self.store.as_mut().ok_or(StoreError::NotOpen)?.write(&mut self.cx, write)?;
        self.process(now);
        Ok(())
    }

    /// Returns the key-values of a member, as far as they are known here. Those of a member that has left or failed
    /// stay for [`StoreConfig::keep_departed`].
    #[must_use]
    pub fn store_of(&self, member: MemberId) -> Option<StoreView<'_>> {
        self.store.as_ref()?.view(member)
    }

    /// Returns the members whose key-values are known here, including this one and departed ones. See [`StoreChange::name`].
    pub fn store_owners(&self) -> impl Iterator<Item = (MemberId, Option<&Name>)> {
        self.store.iter().flat_map(|store| store.owners())
    }

    /// Returns how current the copy of a member's key-values is.
    #[must_use]
    pub fn store_status(&self, member: MemberId) -> StoreStatus {
        self.store.as_ref().map_or(StoreStatus::NotOpen, |store| store.status(&self.cx, member))
    }

    /// Returns the memory that key-values use; `None` before [`open_store`](Self::open_store).
    #[must_use]
    pub fn store_usage(&self) -> Option<StoreUsage> {
        self.store.as_ref().map(|store| store.usage(&self.cx))
    }

    /// Returns `None` once the copies have all changes that the live members have announced. Otherwise returns the
    /// number that [`poll_ready`](swim_core::Machine::poll_ready) returns when that may be so. Beside members that write
    /// all the time, that may never happen; [`poll_stores`](Self::poll_stores) ignores later changes.
    ///
    /// # Errors
    ///
    /// See [`poll_stores`](Self::poll_stores).
    pub(crate) fn wait_for_stores(&mut self) -> Result<Option<u64>, StoreError> {
        self.poll_stores(&mut StoresWait::default())
    }

    /// Returns `None` once this member has joined, and the copies have all changes that the live members had announced
    /// at the first call with this `wait`. Otherwise returns the number that
    /// [`poll_ready`](swim_core::Machine::poll_ready) returns when it is time to ask again.
    ///
    /// A new store also waits for the values of departed members.
    ///
    /// # Errors
    ///
    /// [`StoreError::NotOpen`], [`StoreError::NotJoined`] if no seed has responded, unless the wait is
    /// [`until_joined`](StoresWait::until_joined), and [`StoreError::Refused`] if all
    /// copies are there except for some that exceed a limit.
    pub fn poll_stores(&mut self, wait: &mut StoresWait) -> Result<Option<u64>, StoreError> {
        self.store.as_mut().ok_or(StoreError::NotOpen)?.poll_ready(&mut self.cx, wait)
    }

    /// Ends the key-values of a member that has left or failed, on all members. This one needs no open store.
    /// Those of a member that still counts as alive end if it departs within two minutes.
    ///
    /// # Errors
    ///
    /// [`SendError::Leaving`].
    pub fn prune_store(&mut self, now: Instant, member: MemberId) -> Result<(), SendError> {
        self.broadcast(now, STORE_TOPIC, Bytes::copy_from_slice(member.as_bytes())).map(drop)
    }

    /// Starts to record changes of all keys that start with `prefix`, on all members, including this one.
    ///
    /// # Errors
    ///
    /// [`StoreError::NotOpen`] before [`open_store`](Self::open_store).
    pub fn watch_store(&mut self, prefix: &str) -> Result<WatchId, StoreError> {
        let store = self.store.as_mut().ok_or(StoreError::NotOpen)?;
        let id = self.cx.next_id();
        store.watch(id, prefix);
        // For the existing values.
        self.cx.ready.push(Ready::Watch(id));
        Ok(WatchId(id))
    }

    /// Returns the next changes; `None` until there are some. The first ones are the existing values.
    pub fn next_store_change(&mut self, watch: WatchId) -> Option<StoreChange> {
        self.store.as_mut()?.next_change(watch.0)
    }

    /// Ends [`watch_store`](Self::watch_store).
    pub fn unwatch_store(&mut self, watch: WatchId) {
        if let Some(store) = &mut self.store {
            store.unwatch(watch.0);
        }
    }
}

/// # Service discovery
impl Talk {
    /// Returns the live members that serve requests on a topic, sorted by id, including this one. Members learn of a
    /// new service within some round trips.
    pub fn serving(&mut self, now: Instant, topic: TopicId) -> Vec<MemberId> {
        self.begin(now);
        let Context { subscriptions, node, now, .. } = &mut self.cx;
        let mut serving: Vec<MemberId> = subscriptions.serving(node, *now, &topic).collect();
        serving.sort_unstable();
        serving
    }

    /// Returns the live members that a message on a topic would reach now, including this one.
    pub fn subscribers(&mut self, now: Instant, topic: TopicId) -> Vec<MemberId> {
        self.begin(now);
        self.cx.receivers_where(&topic, &|_| true)
    }

    /// Returns the [owner](Dest::Owner) of a key, and the members that would own it next, at most `count` in all. The
    /// result is the same on all members that know the same members.
    pub fn owners(&mut self, now: Instant, topic: TopicId, key: &[u8], count: usize) -> Vec<MemberId> {
        self.begin(now);
        let Context { subscriptions, node, now, .. } = &mut self.cx;
        ShardKey::new(key).owners(subscriptions.serving(node, *now, &topic), count)
    }

    /// Returns the [`max_message`](crate::TalkConfig::max_message) of a member that uses
    /// [`long_messages`](crate::TalkConfig::long_messages). Others do not publish it.
    #[must_use]
    pub fn max_message_of(&self, member: MemberId) -> Option<usize> {
        self.cx.max_message_of(member)
    }
}

/// # Bytes: sending messages
///
/// These methods take bytes, and compare types only if the topic id [has a schema](crate::Topic::message_id). Prefer
/// the [typed methods](#typed-messages).
impl Talk {
    /// Sends a message without a response, and returns the number of receivers, which may be 0. Each receives it at
    /// most once, and in order. A member that serves the topic runs its handler.
    ///
    /// Members learn of a new subscription within some round trips. While this member [is joining](Self::is_joining), the
    /// message waits for the join. The result is 1 then, and a flush fails if there is no receiver. A borrowed condition
    /// cannot wait, and fails with [`SendError::NotJoined`]; see [`Dest::matching`].
    ///
    /// # Errors
    ///
    /// [`SendError`] if the message is not accepted. No member receives it then. It is [`Full`](SendError::Full) while a receiver
    /// applies [backpressure](crate::WhenFull), or the send queue to one is full.
    pub fn tell(
        &mut self,
        now: Instant,
        to: Dest<'_>,
        topic: TopicId,
        body: Bytes,
    ) -> Result<usize, SendError> {
        self.tell_named(now, to, topic, "", body)
    }

    /// Like [`tell`](Self::tell), with the [name of the topic](crate::Message::topic_name) for subscribers of its parents.
    ///
    /// # Errors
    ///
    /// See [`tell`](Self::tell).
    pub(crate) fn tell_named(
        &mut self,
        now: Instant,
        to: Dest<'_>,
        topic: TopicId,
        name: &str,
        body: Bytes,
    ) -> Result<usize, SendError> {
        let intent = if to.is_many() { Intent::TellAll } else { Intent::Tell };
        self.send(now, to, &topic, name, intent, body)
    }

    /// Sends a message to all subscribers like [`tell`](Self::tell). It runs no handler, unless a service
    /// [asks for that](SubscribeOptions::messages_as_requests). `name` may be empty.
    /// [`publish_value`](Self::publish_value) takes a value, and compares its type.
    ///
    /// # Errors
    ///
    /// See [`tell`](Self::tell).
    pub fn publish(
        &mut self,
        now: Instant,
        topic: TopicId,
        name: &str,
        body: Bytes,
    ) -> Result<usize, SendError> {
        self.send(now, Dest::All, &topic, name, Intent::Publish, body)
    }

    #[expect(clippy::needless_pass_by_value, reason = "the public methods take it by value")]
    fn send(
        &mut self,
        now: Instant,
        to: Dest<'_>,
        topic: &TopicId,
        name: &str,
        intent: Intent,
        body: Bytes,
    ) -> Result<usize, SendError> {
        self.cx.advance(now);
        self.cx.check_length(&body)?;
        check_name(topic, name)?;
        if !self.cx.accepts_messages() {
            return Err(SendError::Leaving);
        }
        if !self.is_past_join() {
            self.begin(now);
            if let Some(receivers) = self.hold(to, *topic, name, intent, &body)? {
                return Ok(receivers);
            }
        }
        let message = Outgoing { topic, name, intent, body: &body, is_accepted: false };
        let batch = match to.borrowed() {
            Dest::All => Some(None),
            Dest::One(member) => Some(Some(member)),
            _ => None,
        };
        if let Some(receivers) = batch.and_then(|to| self.publisher.extend_batch(&mut self.cx, to, message)) {
            return Ok(receivers);
        }
        self.begin(now);
        let Some(plan) = self.send_message(to, message)? else { return Ok(0) };
        let receivers = plan.reached;
        self.process(now);
        // A member that leaves would take its links for idle.
        if let Some(to) = batch.filter(|_| self.cx.is_running()) {
            self.publisher.start_batch(to, topic, plan);
        }
        Ok(receivers)
    }

    /// Queues a message. Returns `None` if there is no member to choose.
    fn send_message(&mut self, to: Dest<'_>, message: Outgoing<'_>) -> Result<Option<Plan>, SendError> {
        let (Self { cx, publisher, calls, .. }, topic) = (self, message.topic);
        let to = match to.borrowed() {
            Dest::All => Some(To::All),
            Dest::Where(matches) => {
                // A dead member learns what it has missed if it returns.
                let receivers = cx.subscriptions.receivers(&cx.node, cx.now, topic);
                let is_match =
                    |id: &MemberId| cx.node.member_by_id(*id).is_some_and(|member| matches(&member));
                Some(To::Some(
                    receivers
                        .members
                        .iter()
                        .chain(&receivers.failed)
                        .map(|it| it.id)
                        .filter(is_match)
                        .collect(),
                ))
            }
            Dest::Nearest(_) | Dest::Owned(_) | Dest::Matching(_) => {
                cx.receivers_among(to, topic).map(To::Some)
            }
            Dest::One(member) if cx.can_talk(member) => Some(To::One(member)),
            Dest::One(member) if cx.has_other_version(member) => return Err(SendError::OtherVersion),
            Dest::One(_) => return Err(SendError::UnknownMember),
            Dest::Any | Dest::AnyWhere(_) => {
                let mut full = Vec::new();
                loop {
                    match calls.choose_receiver(cx, to, topic, &full) {
                        Some(member) if !publisher.has_room(cx, member, message) => full.push(member),
                        // Without any other, the first one gives the error.
                        member => {
                            break member
                                .or(full.first().copied())
                                .map(|it| jobs::to_worker(cx, it, to, topic));
                        }
                    }
                }
            }
            Dest::Owner(key) => jobs::to_owner(cx, ShardKey::new(key.as_ref()), topic),
            Dest::OwnerOf(key) => jobs::to_owner(cx, key, topic),
        };
        to.map(|to| publisher.send(cx, &to, message)).transpose()
    }

    /// Requests a [`Notice::RoomToSend`] for when a message to this topic, which has failed with [`SendError::Full`], may be
    /// tried again. Returns its number for [`poll_ready`](swim_core::Machine::poll_ready).
    pub fn wait_for_room(&mut self, now: Instant, topic: TopicId) -> u64 {
        self.begin(now);
        self.publisher.wait_for_room(&mut self.cx, &topic)
    }

    /// Sends an event to the inboxes of a topic on all members, including this one. Each receives it once, and in
    /// order.
    ///
    /// Members that are cut off receive it if they return within ten minutes. Members that start within that time
    /// receive it in inboxes with [`SubscribeOptions::replay`].
    ///
    /// # Errors
    ///
    /// [`SendError::TooLong`] for more than 64 KiB, [`SendError::Leaving`], and [`SendError::Full`] while broadcasts fill the send
    /// queue to a member, or once 256 of them or 1 MiB wait for the join. No member receives it then.
    pub fn broadcast(&mut self, now: Instant, topic: TopicId, body: Bytes) -> Result<Stamp, SendError> {
        self.broadcast_named(now, topic, "", body)
    }

    /// Like [`broadcast`](Self::broadcast), with the [name of the topic](crate::Message::topic_name).
    ///
    /// # Errors
    ///
    /// See [`broadcast`](Self::broadcast).
    pub(crate) fn broadcast_named(
        &mut self,
        now: Instant,
        topic: TopicId,
        name: &str,
        body: Bytes,
    ) -> Result<Stamp, SendError> {
        self.begin(now);
        check_name(&topic, name)?;
        let stamp = self.broadcasts.broadcast(&mut self.cx, &topic, name, body)?;
        self.own_broadcasts.add(&self.cx);

        self.process(now);
        Ok(stamp)
    }
}

/// # Bytes: receiving messages and requests
///
/// Prefer the typed methods [`subscribe`](Self::subscribe) and [`serve`](Self::serve).
impl Talk {
    /// Opens an inbox, which subscribes to topics and serves their requests. So this member also owns keys.
    /// [`subscribe`](Self::subscribe) and [`serve`](Self::serve) each do one of both, and compare types.
    ///
    /// # Errors
    ///
    /// [`RegisterError::TooManyTopics`] if this member has 504 topics, [`RegisterError::Full`] if the node has no room
    /// for another register, [`RegisterError::InvalidTopic`] and [`RegisterError::Leaving`].
    pub fn open(
        &mut self,
        now: Instant,
        topics: &[TopicId],
        options: SubscribeOptions,
    ) -> Result<InboxId, RegisterError> {
        self.open_named(now, &topics.iter().map(|&topic| (topic, "")).collect::<Vec<_>>(), options)
    }

    /// Like [`open`](Self::open), with the name of each topic for its items, its metrics and the log.
    pub(crate) fn open_named(
        &mut self,
        now: Instant,
        topics: &[(TopicId, &str)],
        options: SubscribeOptions,
    ) -> Result<InboxId, RegisterError> {
        self.begin(now);
        let before = self.cx.subscriptions.own.version;
        let id = self.cx.open_inbox(topics, options)?;
        self.flushes.topics.on_opened(&self.cx, before);
        self.broadcasts.replay(&mut self.cx, id);
        self.process(now);
        Ok(InboxId(id))
    }

    /// Returns the next item of an inbox; `None` if it is empty.
    pub fn next_delivery(&mut self, now: Instant, inbox: InboxId) -> Option<Delivery> {
        self.begin(now);
        let delivery = self.responder.next_delivery(&mut self.cx, inbox);
        if delivery.is_some() {
            self.repeat_notice(Ready::Inbox(inbox.0));
        }
        self.process_loopback(now);
        delivery
    }

    /// Moves the next items of an inbox to `deliveries`: no more after 64 of them, or after 64 KiB. A program that needs more
    /// than a second for them calls [`confirm_reading`](Self::confirm_reading) once a second.
    pub(crate) fn take_deliveries(&mut self, now: Instant, inbox: InboxId, deliveries: &mut Deliveries) {
        self.begin(now);
        let batch = self.cx.inboxes.get_mut(inbox.0).map_or(1, |inbox| inbox.batch());
        let (mut count, mut bytes) = (0, 0);
        while count < batch && bytes < BATCH_BYTES {
            let last = deliveries.items.back();
            let run = match (last, self.cx.inboxes.get_mut(inbox.0)) {
                (Some((Delivery::Message(last), _)), Some(queue)) => queue.next_run(last, batch),
                _ => None,
            };
            let next = || Some((self.responder.next_delivery(&mut self.cx, inbox)?, Run::default()));
            let Some((delivery, run)) = run.or_else(next) else { break };
            let body = if let Delivery::Message(message) = &delivery { message.body.len() } else { 0 };
            count += 1 + run.len();
            bytes += body + run.total_len();
            deliveries.items.push_back((delivery, run));
        }
        if count > 0 {
            self.repeat_notice(Ready::Inbox(inbox.0));
        }
        self.cx.on_read(inbox.0);
        self.process_loopback(now);
    }

    /// Records that the program still reads what it has taken. A full inbox that is not read for 10 s drops messages.
    pub(crate) fn confirm_reading(&mut self, now: Instant, inbox: InboxId) {
        self.begin(now);
        self.cx.on_read(inbox.0);
        self.process_loopback(now);
    }
}

/// # Bytes: calls
///
/// Prefer the typed methods [`call`](Self::call) and [`respond`](Self::respond).
impl Talk {
    /// Sends a request. Its responses are returned by [`next_reply`](Self::next_reply).
    ///
    /// Every call ends exactly once, at the latest at its timeout. If a member does not accept the request, another one
    /// gets it, as far as the destination allows. A call to [`Dest::Any`] waits here until a member is free.
    ///
    /// # Errors
    ///
    /// [`SendError`] if the call does not start.
    pub fn ask(
        &mut self,
        now: Instant,
        to: Dest<'_>,
        topic: TopicId,
        body: Bytes,
        ask: CallOptions,
    ) -> Result<CallId, SendError> {
        self.begin(now);

        let call = self.calls.ask(&mut self.cx, to, topic, body, ask)?;
        self.process(now);
        Ok(call)
    }

    /// Returns the next reply to a call; `None` until there is one, and after the last.
    pub fn next_reply(&mut self, now: Instant, call: CallId) -> Option<CallEvent> {
        let reply = self.take_reply(now, call);
        self.warn_of_call(call, "");
        reply
    }

    #[inline]
    fn take_reply(&mut self, now: Instant, call: CallId) -> Option<CallEvent> {
        self.begin(now);
        let reply = match self.calls.next_reply(&mut self.cx, call) {
            Some(CallEvent::Error(member, error)) => Some(CallEvent::Error(member, error.into_result())),
            reply => reply,
        };
        if reply.is_some() {
            self.repeat_notice(Ready::Call(call.0));
        }
        self.process_loopback(now);
        reply
    }

    /// Responds to a request, which ends with [`RawResponse::Last`], [`RawResponse::End`] or [`RawResponse::Error`].
    ///
    /// A whole response waits while the queue to its caller is full, and counts as
    /// [active](SubscribeOptions::max_active) until then.
    ///
    /// Before each part of a response in parts, check whether the caller [has room](Self::has_room) for it. A call
    /// fails if 16 MiB of parts are unread.
    ///
    /// The error of a nested call or message [refuses the request](crate::CallError::into_handler_error). To let the caller try
    /// another member, create an error of the kind [`Busy`](crate::CallErrorKind::Busy).
    ///
    /// # Errors
    ///
    /// [`ResponseError::Closed`] if the request has ended, [`ResponseError::Full`] if the part may be tried again, and
    /// [`ResponseError::Send`] if the response cannot be sent. The caller then receives an error.
    pub fn answer(
        &mut self,
        now: Instant,
        request: RequestId,
        answer: RawResponse,
    ) -> Result<(), ResponseError> {
        self.begin(now);
        let answer = match answer {
            // It may say that the nested handler has not run, but this one has.
            RawResponse::Error(error) if error.is_result() => RawResponse::Error(error.into_handler_error()),
            answer => answer,
        };
        let answered = self.responder.answer(&mut self.cx, request, answer);
        self.process(now);
        answered
    }

    /// Returns whether the caller accepts the next part of a response: its window has room, or it does
    /// not use [flow control](CallOptions::in_parts).
    #[must_use]
    pub fn has_room(&self, request: RequestId) -> bool {
        self.responder.has_room(request)
    }

    /// Requests a [`Notice::RoomToAnswer`] for when the next part of a response may be tried, or the request has ended.
    /// Returns its number for [`poll_ready`](swim_core::Machine::poll_ready).
    pub fn wait_to_answer(&mut self, request: RequestId) -> u64 {
        self.responder.wait_to_answer(&mut self.cx, request)
    }
}

/// # Settings and keys
impl Talk {
    /// Creates a member that exchanges no messages until [`enable_messages`](Self::enable_messages) is called. For
    /// programs that may need all registers for themselves.
    #[must_use]
    pub fn without_messages(node: Node) -> Self {
        Self {
            publisher: Publisher::default(),
            calls: Calls::new(node.local().epoch()),
            responder: Responder::default(),
            broadcasts: Broadcasts::new(node.now()),
            store: None,
            locks: None,
            early: Early::default(),
            jobs: Jobs::default(),
            flushes: Flushes::default(),
            losses: Losses::default(),
            own_broadcasts: OwnBroadcasts::default(),
            leaving: None,

            notices: Notices::default(),
            other_versions: OtherVersions::default(),
            next_keepalive: None,
            members_version: 0,
            heard_deaths: 0,
            cx: Context::new(node, TalkConfig::default()),
        }
    }

    /// Starts to exchange messages, and publishes that in a register.
    ///
    /// # Errors
    ///
    /// [`RegisterError::Full`] if the node has no room for the register.
    pub fn enable_messages(&mut self, now: Instant) -> Result<(), RegisterError> {
        OwnTopics::enable(&mut self.cx.node, now)?;
        self.cx.node.open_links();
        Ok(())
    }

    /// Changes the settings of the node; see [`Node::reconfigure`].
    ///
    /// # Errors
    ///
    /// See [`Node::reconfigure`].
    pub fn reconfigure(&mut self, now: Instant, config: Config) -> Result<(), ConfigError> {
        self.cx.node.reconfigure(now, config)
    }

    /// Replaces the keys; see [`Node::set_keyring`].
    pub fn set_keyring(&mut self, keyring: Keyring) {
        self.cx.node.set_keyring(keyring);
    }

    /// Bans a member in the whole cluster; see [`Node::ban`].
    pub fn ban(&mut self, now: Instant, ban: &Ban) -> BanOutcome {
        let outcome = self.cx.node.ban(now, ban);
        self.process(now);
        outcome
    }

    /// Changes the advertised address; see [`Node::advertise`].
    ///
    /// # Errors
    ///
    /// [`ConfigError::UnusableAddress`] if nothing can be sent to `addr`.
    pub fn advertise(&mut self, now: Instant, addr: &Addr) -> Result<(), ConfigError> {
        let advertised = self.cx.node.advertise(now, addr);
        self.process(now);
        advertised
    }

    /// Reports seeds that the driver resolves by name; see [`Node::describe_seeds`].
    pub fn describe_seeds(&mut self, now: Instant, seeds: SeedList) {
        self.cx.node.describe_seeds(now, seeds);
        self.process(now);
    }
}

/// # Counters
impl Talk {
    /// Returns the counters of messages.
    #[must_use]
    pub fn stats(&self) -> &TalkStats {
        &self.cx.stats
    }

    /// Returns the numbers of calls that wait and of handlers that run.
    #[must_use]
    pub fn load(&self) -> Load {
        Load {
            calls_waiting: self.calls.count_waiting(),
            requests_waiting: self.responder.count_queued() + self.cx.inboxes.count_jobs(),
            handlers_running: self.cx.inboxes.count_active(),
        }
    }

    /// Counts and logs a message that the program has taken from an inbox, and cannot decode. For a request, an
    /// [answer](Self::answer) with a [`CodecError`](crate::CallErrorKind::CodecError) does that.
    pub(crate) fn report_unreadable(&mut self, inbox: InboxId, from: MemberId, why: &CodecError) {
        self.cx.discard(Discard::Unreadable(inbox.0), from, 1, why);
    }

    /// Returns whether a stream is used for messages, and not by the node.
    #[must_use]
    pub(crate) fn carries_messages(&self, stream: StreamId) -> bool {
        self.cx.links.owns(stream)
    }
}

/// Refuses a name that could not travel with its message.
#[inline]
fn check_name(topic: &TopicId, name: &str) -> Result<(), SendError> {
    if topic.flaw == Some(Flaw::TooLong) || name.len() > NAME_MAX {
        Err(SendError::InvalidTopic(Flaw::TooLong.as_str()))
    } else {
        Ok(())
    }
}

impl fmt::Debug for Talk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Talk")
            .field("local", &self.cx.node.local())
            .field("stats", &self.cx.stats)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod repetitions;

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use swim_core::{ClusterId, Epoch, Local, Machine as _, Name};

    use super::*;
    use crate::payload::Received;

    fn talk() -> Talk {
        let addr: core::net::SocketAddr = ([10, 0, 0, 1], 7946).into();
        let (cluster, name) = (ClusterId::from_name("any"), Name::new("m").unwrap());
        let local = Local { cluster, name, addr: addr.into(), epoch: Epoch::default() };
        let node = Node::new(Config::lan(), local, Keyring::plain(), [1; 32], Instant::ZERO).unwrap();
        Talk::new(node, TalkConfig::default()).unwrap()
    }

    #[test]
    fn a_request_with_less_than_a_millisecond_left_is_not_due_at_once() {
        let (mut talk, topic, now) = (talk(), TopicId::new("a", "raw"), Instant::from_nanos(1_000_000));
        talk.open(now, &[topic], SubscribeOptions::new()).unwrap();
        let (local, ask) =
            (talk.node().local().name().id(), CallOptions::new().timeout(Duration::from_micros(500)));
        talk.handle_timeout(now);
        talk.ask(now, Dest::One(local), topic, Bytes::new(), ask).unwrap();
        while talk.poll_transmit(&mut Vec::new()).is_some() {}
        assert!(talk.poll_timeout() > Some(now));
    }

    /// Members with the shared key can send any bytes.
    #[test]
    fn any_bytes_are_accepted_as_a_message_without_a_panic() {
        let (mut talk, topic) = (talk(), TopicId::new("a/b", "raw"));
        let options = [
            SubscribeOptions::new().max_messages(9),
            SubscribeOptions::new().replay().when_full(crate::WhenFull::Wait),
        ];
        let inboxes = options.map(|options| talk.open(Instant::ZERO, &[topic], options).unwrap());
        let local = talk.node().local().name().id();
        let (mut state, mut accepted) = (1_u64, 0);
        let mut random = move || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33).to_le_bytes()[0]
        };
        for round in 0..depth::pick([5_000, 200_000_u64]) {
            let mut bytes: Vec<u8> = (0..random() % 80).map(|_| random()).collect();
            // Half of them start with a known header, and contain an existing topic or member, or a large number.
            if round % 2 == 0 {
                let kind = random() % 29;
                bytes.insert(0, kind);
                let at = usize::from(random()) % bytes.len();
                let largest = [255, 255, 255, 255, 255, 255, 255, 255, 255, 1];
                let known: &[u8] = match random() % 3 {
                    0 => &topic.raw().to_be_bytes(),
                    1 => local.as_bytes(),
                    _ => &largest,
                };
                bytes.splice(at.max(1).min(bytes.len()).., known.iter().copied());
                bytes.extend((0..random() % 20).map(|_| random() % 4));
            }
            let from = MemberId::from_bytes([random() % 3; 8]);
            let received = Received::of_datagram(from, &bytes);
            if let Some(received) = received {
                accepted += 1;
                talk.broadcasts.on_datagram(&mut talk.cx, &received);
                talk.on_received(received);
            }

            talk.handle_timeout(Instant::from_nanos(round * 10_000_000));
            for inbox in inboxes {
                let _delivery = talk.next_delivery(Instant::ZERO, inbox);
            }
            let mut buf = Vec::new();
            while talk.poll_transmit(&mut buf).is_some() {}
        }
        assert!(accepted > 500, "{accepted}");
    }
}
