//! The blocking handle of a running machine, and its events.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use swim_core::{
    Addr, Ban, BanOutcome, Instant, Machine, MemberId, Membership, Name, Node, Peer, Roster, SetRegisters,
};
use swim_driver::internal;
use swim_driver::{ChannelState, Error, IoStats, Value};

use crate::wait::{block_on, block_on_timeout};

/// A running cluster member. It can be cloned, and used by any number of threads.
///
/// `member(…).spawn()` returns a `Handle`. `talk::member(…).spawn()` returns a `Handle<Talk>`, which also has the
/// methods for messaging.
///
/// | task | methods |
/// |---|---|
/// | [Members](#members) | [`members`](Self::members), [`watch`](Self::watch), [`wait_for`](Self::wait_for) |
/// | [Registers](#registers) | [`set`](Self::set), [`get`](Self::get) |
/// | [Joining and leaving](#joining-and-leaving) | [`joined`](Self::joined), [`leave`](Self::leave) |
/// | [State channels](#state-channels) | [`set_state`](Self::set_state), [`state`](Self::state), [`watch_state`](Self::watch_state) |
/// | [Monitoring](#monitoring) | [`metrics`](Self::metrics) |
///
/// | task | methods of `Handle<Talk>` |
/// |---|---|
/// | [Publish and subscribe](#publish-and-subscribe) | [`publish`](#method.publish), [`subscribe`](#method.subscribe), [`tell`](#method.tell) |
/// | [Calls](#calls) | [`ask`](#method.ask), [`ask_many`](#method.ask_many) |
/// | [Services](#services) | [`serve`](#method.serve) |
/// | [Key-values](#key-values) | [`store`](#method.store), [`store_of`](#method.store_of) |
/// | [Locks](#locks) | [`locks`](#method.locks) |
///
/// Keep a handle for as long as the member should run: it leaves the cluster when the last clone is dropped, or
/// the process exits. For a machine that you built yourself, [`Options::farewell`](crate::machine::Options::farewell) specifies what happens then.
pub struct Handle<M: Machine = Node> {
    owner: Arc<Owner<M>>,
}

/// A [`Handle`] that does not keep the machine running.
pub struct WeakHandle<M: Machine = Node> {
    pub(crate) inner: swim_driver::WeakHandle<M>,
}

impl<M: Machine> WeakHandle<M> {
    /// Returns a handle, or `None` once the machine has ended.
    ///
    /// Unlike on the async adapters, that handle does not keep the machine running, nor do its clones, stores and leases. So
    /// a handler can still use it while the member leaves.
    #[must_use]
    pub fn upgrade(&self) -> Option<Handle<M>> {
        let inner = internal::upgrade_unowned(&self.inner)?;
        Some(Handle { owner: Arc::new(Owner { inner, thread: Mutex::new(None), shuts_down: false }) })
    }
}

impl<M: Machine> Clone for WeakHandle<M> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

impl<M: Machine> fmt::Debug for WeakHandle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.fmt(f)
    }
}

/// Shared by all handles, but not by the driver's thread.
struct Owner<M: Machine> {
    inner: swim_driver::Handle<M>,
    /// `None` once it was joined, and in a handle that was upgraded.
    thread: Mutex<Option<JoinHandle<()>>>,
    /// Set if the drop ends the machine, which would not end by itself.
    shuts_down: bool,
}

/// # Members
impl<M: Membership> Handle<M> {
    /// Returns the name of this member.
    #[must_use]
    pub fn name(&self) -> Name {
        self.owner.inner.name()
    }

    /// Returns the members that are alive or suspected, starting with this one.
    #[must_use]
    pub fn members(&self) -> Vec<Peer> {
        self.owner.inner.members()
    }

    /// Returns the member with this id, whatever its state. Messages identify their sender by id.
    #[must_use]
    pub fn peer(&self, id: MemberId) -> Option<Peer> {
        self.owner.inner.peer(id)
    }

    /// Returns an iterator over the members with their registers, with an item after each change. Any number of threads
    /// can watch.
    #[must_use]
    pub fn watch(&self) -> Watch<M> {
        Watch(self.owner.inner.watch())
    }

    /// Blocks until `are_ready` returns `true` for the members, and returns them. Returns `None` after `timeout`, or if
    /// this member has ended.
    ///
    /// `cluster.wait_for(Duration::from_secs(30), |members| members.len() >= 3)`
    #[allow(
        clippy::must_use_candidate,
        reason = "a program that continues in any case does not need the result"
    )]
    pub fn wait_for(&self, timeout: Duration, are_ready: impl FnMut(&Roster) -> bool) -> Option<Roster> {
        block_on_timeout(timeout, self.owner.inner.wait_for(are_ready)).flatten()
    }
}

/// # Registers
///
/// A register is a small key and value that a member publishes. The agent calls it a *tag*.
impl<M: Membership + SetRegisters> Handle<M> {
    /// Sets a register of this member, which all others can read. Has no effect if it already has this value.
    ///
    /// # Errors
    ///
    /// [`Error::Register`] if the key, the value or all registers together are too long, or if this member is leaving
    /// or has left. [`Error::Ended`] if it has ended for another reason, such as a name conflict.
    #[doc(alias = "tag")]
    pub fn set(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.owner.inner.set(key, value)
    }

    /// Removes a register of this member. Has no effect if it does not exist.
    ///
    /// # Errors
    ///
    /// [`Error::Register`] if the key is invalid. After the end of this member, the same errors as [`set`](Self::set).
    pub fn remove(&self, key: &str) -> Result<(), Error> {
        self.owner.inner.remove(key)
    }
}

/// # Reading registers
impl<M: Membership> Handle<M> {
    /// Returns the value of a register of a member that is alive or suspected. It can be this member.
    #[doc(alias = "tag")]
    #[must_use]
    pub fn get(&self, member: &str, key: &str) -> Option<Value> {
        self.owner.inner.get(member, key)
    }

    /// Returns the [listed](swim_core::Member::listed_registers) registers of a member that is alive or suspected, sorted by key.
    #[doc(alias = "tag")]
    #[must_use]
    pub fn registers(&self, member: &str) -> Vec<(Arc<str>, Value)> {
        self.owner.inner.registers(member)
    }
}

/// # Joining and leaving
impl<M: Membership> Handle<M> {
    /// Blocks until this member has joined its cluster, or is its first member: it has no seeds, or it is one of its
    /// seeds and no other one responds within 4 s.
    ///
    /// # Errors
    ///
    /// See [`swim_driver::Handle::joined`].
    pub fn joined(&self) -> Result<(), Error> {
        block_on(self.owner.inner.joined())
    }

    /// Joins the cluster through any of these members; see [`Node::join`]. Returns immediately, and events report the
    /// outcome.
    pub fn join(&self, seeds: &[impl Clone + Into<Addr>]) {
        self.owner.inner.join(seeds);
    }

    /// Returns whether this member reaches others, and if not, whether any may be running. A missing value or member really
    /// does not exist only if the state [knows the cluster](swim_core::Contact::knows_cluster).
    #[must_use]
    pub fn contact(&self) -> swim_core::Contact {
        self.owner.inner.contact()
    }

    /// Leaves the cluster, then shuts down. Returns whether all has arrived and the leave was announced. It waits for the
    /// confirmations of other members until `timeout`, and [`Node::leave_confirmations`] counts them.
    ///
    /// A member that exchanges messages first completes the requests in progress, and waits until all that it has sent or
    /// written has arrived. If that takes too long, the result is `false`, and a warning in the log says what is missing.
    /// The last second of `timeout`, or the second half of a shorter one, is reserved to notify the other members.
    #[allow(clippy::must_use_candidate, reason = "a program that exits does not need the result")]
    pub fn leave(&self, timeout: Duration) -> bool {
        let inner = &self.owner.inner;
        let left = block_on_timeout(timeout, internal::leave_by_deadline(inner, timeout));
        let left = left.unwrap_or_else(|| block_on(internal::end_leave(inner)));
        self.shutdown();
        left
    }

    /// Changes the address that the other members use, and keeps the registers. A member that chose its own address
    /// no longer does so from now on.
    ///
    /// # Errors
    ///
    /// [`Error::Config`], if nothing can be sent to this address.
    pub fn advertise(&self, addr: impl Into<Addr>) -> Result<(), Error> {
        self.owner.inner.advertise(addr)
    }

    /// Bans a member. The ban spreads to the other members, which requires that this member has an
    /// [identity](crate::Identity) signed by the same operator. Members that do not
    /// [require identities](swim_core::Member::requires_identity) still accept messages from the banned one.
    #[must_use = "the ban may have been rejected"]
    pub fn ban(&self, ban: &Ban) -> BanOutcome {
        self.owner.inner.ban(ban)
    }
}

/// # State channels
///
/// A state channel is a value that belongs to the cluster, and that any member may set.
impl<M: Membership + SetRegisters> Handle<M> {
    /// Sets a value that any member may set, and of which all see the latest. It lasts until the next write, for as long
    /// as any member runs that has it. [`leave`](Self::leave) waits until another member has it.
    ///
    /// # Errors
    ///
    /// [`Error::Register`] if the name is empty or longer than 58 bytes, if the value is longer than 512 bytes, or if the
    /// channel is new and the cluster has 1 024. After the end of this member, the same errors as [`set`](Self::set).
    pub fn set_state(&self, channel: &str, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.owner.inner.set_state(channel, value)
    }

    /// Removes a state channel, also if this member does not know it yet. That is a write like any other.
    ///
    /// # Errors
    ///
    /// See [`set_state`](Self::set_state).
    pub fn remove_state(&self, channel: &str) -> Result<(), Error> {
        self.owner.inner.remove_state(channel)
    }
}

/// # Reading state channels
impl<M: Membership> Handle<M> {
    /// Returns the value of a state channel. A member learns the channels when it [joins](Self::joined).
    #[must_use]
    pub fn state(&self, channel: &str) -> Option<ChannelState> {
        self.owner.inner.state(channel)
    }

    /// Returns the state channels whose names start with `prefix`, sorted by name.
    #[must_use]
    pub fn states(&self, prefix: &str) -> Vec<ChannelState> {
        self.owner.inner.states(prefix)
    }

    /// Returns the values of a state channel, beginning with the current one, and its [removals](ChannelState::is_removed).
    pub fn watch_state(&self, channel: &str) -> StateChanges<M> {
        StateChanges(self.owner.inner.watch_state(channel))
    }

    /// Like [`watch_state`](Self::watch_state), for all channels whose names start with `prefix`.
    pub fn watch_states(&self, prefix: &str) -> StateChanges<M> {
        StateChanges(self.owner.inner.watch_states(prefix))
    }
}

/// # Monitoring
impl<M: Membership> Handle<M> {
    /// Returns the counters of this member in the text format of Prometheus. The names are those that the program
    /// `swim` serves at `/metrics`, so a service that returns this text can be scraped in the same way.
    #[must_use]
    pub fn metrics(&self) -> String {
        self.owner.inner.metrics()
    }

    /// Calls `f` with the node. It blocks the driver, like [`with`](Self::with), but transmits nothing.
    pub fn with_node<R>(&self, f: impl FnOnce(&Node) -> R) -> R {
        self.owner.inner.with_node(f)
    }
}

/// # The machine and its driver
impl<M: Machine> Handle<M> {
    pub(crate) fn new(inner: swim_driver::Handle<M>, thread: JoinHandle<()>, leaves: bool) -> Self {
        Self { owner: Arc::new(Owner { inner, thread: Mutex::new(Some(thread)), shuts_down: !leaves }) }
    }

    #[cfg(feature = "talk")]
    pub(crate) fn inner(&self) -> &swim_driver::Handle<M> {
        &self.owner.inner
    }

    /// Returns a handle that does not keep the machine running. A handler or background thread with a clone or a store
    /// instead keeps the member running until it leaves, or the process exits.
    #[must_use]
    pub fn downgrade(&self) -> WeakHandle<M> {
        WeakHandle { inner: self.owner.inner.downgrade() }
    }

    /// Calls `f` with the machine and the current time, then immediately transmits what the machine has to send.
    ///
    /// `f` blocks the driver, so it must be short. After the machine has stopped, `f` gets it in its last state.
    ///
    /// # Panics
    ///
    /// If `f` uses a handle or the events. Any panic in `f` stops the machine, because its state may be inconsistent.
    pub fn with<R>(&self, f: impl FnOnce(&mut M, Instant) -> R) -> R {
        self.owner.inner.with(f)
    }

    /// Returns the current time of the machine, for functions that take or return an [`Instant`].
    #[must_use]
    pub fn now(&self) -> Instant {
        self.owner.inner.now()
    }

    /// Returns the address of the sockets, also after they were closed.
    #[must_use]
    pub fn local_addr(&self) -> &Addr {
        self.owner.inner.local_addr()
    }

    /// Returns whether the sockets can send to the family of this address. A socket bound to an IPv4 address, or to
    /// `0.0.0.0`, cannot send to IPv6; one bound to `[::]` can send to both.
    #[must_use]
    pub fn can_reach(&self, addr: &Addr) -> bool {
        self.owner.inner.can_reach(addr)
    }

    /// Returns the counters of the driver.
    #[must_use]
    pub fn stats(&self) -> IoStats {
        self.owner.inner.stats()
    }

    /// Returns whether the machine has ended or was shut down.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.owner.inner.is_closed()
    }

    /// Ends the machine immediately, without leaving the cluster, as in a crash. The driver closes the last descriptors
    /// when it runs next; [`shutdown`](Self::shutdown) waits for that.
    pub fn abort(&self) {
        self.owner.inner.abort();
    }

    /// Ends the machine immediately, without leaving the cluster, as in a crash. When it returns, the driver's thread
    /// has ended and all sockets are closed. It waits only for a running call of the machine, never for the network.
    /// Has no effect after the end.
    pub fn shutdown(&self) {
        self.owner.shutdown();
    }

    /// Blocks until the machine and the driver's thread have ended.
    pub fn closed(&self) {
        block_on(self.owner.inner.closed());
        self.owner.join();
    }
}

impl<M: Machine> Owner<M> {
    fn shutdown(&self) {
        self.inner.abort();
        self.join();
    }

    fn join(&self) {
        let mut thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(thread) = thread.take() {
            // If the thread has panicked, the message was already printed to the standard error stream.
            let _ = thread.join();
        } else {
            block_on(self.inner.closed());
        }
    }
}

impl<M: Machine> Drop for Owner<M> {
    fn drop(&mut self) {
        if self.inner.is_forked() {
            // The thread does not exist here, so it can be neither joined nor detached.
            std::mem::forget(self.thread.get_mut().unwrap_or_else(PoisonError::into_inner).take());
        } else if self.shuts_down {
            self.shutdown();
        }
    }
}

impl<M: Machine> Clone for Handle<M> {
    fn clone(&self) -> Self {
        Self { owner: Arc::clone(&self.owner) }
    }
}

impl<M: Machine> fmt::Debug for Handle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.owner.inner.fmt(f)
    }
}

/// The events of a machine, taken directly from its bounded queue.
///
/// The iterator blocks until the next event, and ends after the last event of a machine that has ended or was shut
/// down. It does not keep the machine running; only a [`Handle`] does. A program that does not read its events, or
/// drops the iterator, slows nothing down: the machine's queue overflows, and an event reports that.
#[derive(Debug)]
pub struct Events<M: Machine = Node>(pub(crate) swim_driver::Events<M>);

impl<M: Machine> Events<M> {
    /// Returns the next event without blocking.
    #[must_use]
    pub fn try_next(&mut self) -> Option<M::Event> {
        self.0.try_next()
    }

    /// Blocks until the next event. Returns `None` after `timeout`, and after the last event.
    #[must_use]
    pub fn next_timeout(&mut self, timeout: Duration) -> Option<M::Event> {
        block_on_timeout(timeout, self.0.next()).flatten()
    }
}

impl<M: Membership> Events<M> {
    /// Logs each event with `tracing`, for a program that does not use them otherwise. The level is `warn` if an
    /// operator should check the event. Blocks until the member has ended, so call it on a thread: `thread::spawn(||
    /// events.log())`.
    pub fn log(self) {
        block_on(self.0.log());
    }
}

impl<M: Machine> Iterator for Events<M> {
    type Item = M::Event;

    fn next(&mut self) -> Option<M::Event> {
        block_on(self.0.next())
    }
}

/// The members with all their registers: first the current ones, then again after each change.
///
/// The iterator blocks until the members have changed. Several changes between two reads result in one item. It ends
/// when the node has ended.
#[derive(Debug)]
pub struct Watch<M: Machine = Node>(swim_driver::Watch<M>);

impl<M: Membership> Iterator for Watch<M> {
    type Item = Roster;

    fn next(&mut self) -> Option<Roster> {
        block_on(self.0.next())
    }
}

/// The writes to state channels. As an iterator, it blocks until the next one, and ends with this member. A slow reader
/// gets the latest one of each channel, and not each in between.
#[must_use = "an iterator does nothing unless it is read"]
pub struct StateChanges<M: Machine = Node>(swim_driver::StateChanges<M>);

impl<M: Membership> StateChanges<M> {
    /// Returns the next value, if there is one within `timeout`; `None` at once when this member has ended.
    #[must_use]
    pub fn next_timeout(&mut self, timeout: Duration) -> Option<ChannelState> {
        block_on_timeout(timeout, self.0.next()).flatten()
    }
}

impl<M: Membership> Iterator for StateChanges<M> {
    type Item = ChannelState;

    fn next(&mut self) -> Option<ChannelState> {
        block_on(self.0.next())
    }
}

impl<M: Machine> fmt::Debug for StateChanges<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
