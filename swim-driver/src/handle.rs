//! The handle of a running machine: commands, queries, registers, and shutdown.

use std::fmt;
use std::future::poll_fn;
use std::ops::Deref;
#[cfg(unix)]
use std::os::fd::AsFd;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError, Weak};
use std::task::Poll;
use std::time::Duration;

use swim_core::{
    Addr, BanOutcome, Entry, Fact, Instant, JoinStatus, Machine, Member, MemberId, Membership, Metrics, Name,
    Node, Peer, RegisterError, Roster, SetRegisters,
};

use crate::events::{Changes, Events, Watch};
use crate::limits::IoStats;
use crate::state::{Phase, Shared, State, Version};
use crate::{Error, sockets};

/// Shortest time for a leave, in which the driver sends the announcement.
const NOTICE_TIME: Duration = Duration::from_millis(200);
/// Longest one. The timers of runtimes overflow with `Duration::MAX`.
const LEAVE_TIME_MAX: Duration = Duration::from_secs(365 * 24 * 3_600);

/// A running cluster member. It can be cloned, and used by any number of threads and tasks.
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
/// | [Tasks and timers](#tasks-and-timers) | [`spawn`](Self::spawn), [`sleep`](Self::sleep), [`timeout`](Self::timeout) |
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
/// the process exits. For a machine that you built yourself, [`Options::farewell`](crate::Options::farewell) specifies what happens then.
pub struct Handle<M: Machine = Node> {
    owner: Arc<Owner<M>>,
}

/// A [`Handle`] that does not keep the machine running.
pub struct WeakHandle<M: Machine = Node> {
    owner: Weak<Owner<M>>,
    /// Lasts while the machine leaves, after the last handle was dropped.
    pub(crate) shared: Weak<Shared<M>>,
}

impl<M: Machine> WeakHandle<M> {
    /// Returns a handle, unless the last one was dropped.
    #[must_use]
    pub fn upgrade(&self) -> Option<Handle<M>> {
        self.owner.upgrade().map(|owner| Handle { owner })
    }
}

impl<M: Machine> Clone for WeakHandle<M> {
    fn clone(&self) -> Self {
        Self { owner: Weak::clone(&self.owner), shared: Weak::clone(&self.shared) }
    }
}

impl<M: Machine> fmt::Debug for WeakHandle<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WeakHandle").finish_non_exhaustive()
    }
}

/// Shared by all handles, but not by the driver.
struct Owner<M: Machine> {
    shared: Arc<Shared<M>>,
    /// `None` if these handles do not keep the machine running.
    on_drop: Option<OnDrop<M>>,
}

/// Actions at the drop of the last handle.
struct OnDrop<M: Machine> {
    farewell: Option<fn(&mut M, Instant)>,
}

/// # Members
impl<M: Membership> Handle<M> {
    /// Returns the name of this member.
    #[must_use]
    pub fn name(&self) -> swim_core::Name {
        self.with_node(|node| node.local().name().clone())
    }

    /// Returns the members that are alive or suspected, starting with this one.
    ///
    /// ```
    /// # async fn example(cluster: swim_driver::Handle) -> Result<(), swim_driver::Error> {
    /// for member in cluster.members() {
    ///     println!("{} at {}", member.name, member.addr);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn members(&self) -> Vec<Peer> {
        self.with(|member, _| member.node().members().map(|member| member.to_peer()).collect())
    }

    /// Returns the member with this id, whatever its state. Messages identify their sender by id.
    #[must_use]
    pub fn peer(&self, id: MemberId) -> Option<Peer> {
        self.with(|member, _| member.node().member_by_id(id).map(|member| member.to_peer()))
    }

    /// Returns a stream of the members with their registers, with an item after each change. Any number of tasks can
    /// watch.
    ///
    /// ```
    /// # async fn example(cluster: swim_driver::Handle) -> Result<(), swim_driver::Error> {
    /// let mut watch = cluster.watch();
    /// while let Some(members) = watch.next().await {
    ///     println!("{} members", members.len());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn watch(&self) -> Watch<M> {
        Watch::new(Arc::clone(&self.owner.shared))
    }

    /// Returns a stream of the differences between two states of the member list, for the members that match.
    ///
    /// ```
    /// # use swim_driver::{Change, Handle};
    /// # async fn example(cluster: Handle) -> Result<(), swim_driver::Error> {
    /// let mut indexers = cluster.changes(|member| member.registers.get("role").is_some_and(|role| **role == *b"indexer"));
    /// while let Some(change) = indexers.next().await {
    ///     match change {
    ///         Change::Added(member) => println!("{} at {}", member.peer.name, member.peer.addr),
    ///         Change::Removed(member) => println!("{} is gone", member.peer.name),
    ///         _ => {}
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn changes(&self, matches: impl Fn(&Entry) -> bool + Send + 'static) -> Changes<M> {
        Changes::new(self.watch(), matches)
    }

    /// Waits until `are_ready` returns `true` for the members, and returns them. Returns `None` if this member has
    /// ended.
    ///
    /// ```
    /// # async fn example(cluster: swim_driver::Handle) -> Result<(), swim_driver::Error> {
    /// let members = cluster.wait_for(|members| members.len() >= 3).await;
    /// # Ok(())
    /// # }
    /// ```
    pub async fn wait_for(&self, mut are_ready: impl FnMut(&Roster) -> bool) -> Option<Roster> {
        let mut watch = self.watch();
        loop {
            let members = poll_fn(|cx| watch.poll_shared(cx)).await?;
            if are_ready(&members) {
                return Some(Arc::unwrap_or_clone(members));
            }
        }
    }
}

/// # Registers
///
/// A register is a small key and value that a member publishes. The agent calls it a *tag*.
impl<M: Membership + SetRegisters> Handle<M> {
    /// Sets a register of this member, which all others can read. Has no effect if it already has this value.
    ///
    /// ```
    /// # async fn example(cluster: swim_driver::Handle) -> Result<(), swim_driver::Error> {
    /// cluster.set("role", "primary")?;
    /// let role = cluster.get("bob", "role");
    /// if role.is_some_and(|role| role.as_str() == Some("primary")) {
    ///     println!("bob is also a primary");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Register`] if the key, the value or all registers together are too long, or if this member is leaving
    /// or has left. [`Error::Ended`] if it has ended for another reason, such as a name conflict.
    #[doc(alias = "tag")]
    pub fn set(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), Error> {
        let set = self.shared().while_running(|member, now| member.set(now, key, value.as_ref()));
        self.explain(set)
    }

    /// Removes a register of this member. Has no effect if it does not exist.
    ///
    /// # Errors
    ///
    /// [`Error::Register`] if the key is invalid. After the end of this member, the same errors as [`set`](Self::set).
    pub fn remove(&self, key: &str) -> Result<(), Error> {
        let removed = self.shared().while_running(|member, now| member.remove(now, key));
        self.explain(removed)
    }

    /// Replaces [`RegisterError::Leaving`] by the reason if the member has ended unexpectedly. `result` is `None` if it
    /// had ended before the call.
    pub(crate) fn explain(&self, result: Option<Result<(), RegisterError>>) -> Result<(), Error> {
        match result.unwrap_or(Err(RegisterError::Leaving)) {
            Err(RegisterError::Leaving) => Err(self
                .with_node(|node| unexpected_end(node).cloned())
                .map_or(RegisterError::Leaving.into(), Error::Ended)),
            result => Ok(result?),
        }
    }
}

/// # Reading registers
impl<M: Membership> Handle<M> {
    /// Returns the value of a register of a member that is alive or suspected. It can be this member.
    #[doc(alias = "tag")]
    #[must_use]
    pub fn get(&self, member: &str, key: &str) -> Option<Value> {
        self.with(|node, _| live_member(node, member)?.register(key).map(Value::from))
    }

    /// Returns the [listed](swim_core::Member::listed_registers) registers of a member that is alive or suspected, sorted
    /// by key.
    #[doc(alias = "tag")]
    #[must_use]
    pub fn registers(&self, member: &str) -> Vec<(Arc<str>, Value)> {
        self.with(|node, _| {
            let Some(member) = live_member(node, member) else { return Vec::new() };
            member.listed_registers().map(|(key, value)| (key.into(), value.into())).collect()
        })
    }
}

/// # Joining and leaving
impl<M: Membership> Handle<M> {
    /// Waits until this member has joined its cluster, or is its first member: it has no seeds, or it is one of its
    /// seeds and no other one responds within 4 s.
    ///
    /// ```
    /// # async fn example(cluster: swim_driver::Handle) -> Result<(), swim_driver::Error> {
    /// cluster.joined().await?;
    /// println!("{} members", cluster.members().len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Join`] if no seed has responded within 4 s. The member keeps trying, so a later call can succeed. If
    /// this member ends first, the same errors as [`set`](Self::set).
    pub async fn joined(&self) -> Result<(), Error> {
        /// Returns a number that changes with the status.
        fn phase<M: Membership>(member: &M) -> u64 {
            match member.node().join_status() {
                JoinStatus::Joining { until } => until.map_or(1, Instant::as_nanos),
                _ => 0,
            }
        }

        self.shared().budget.proceed().await;
        let waiter = self.owner.shared.lock().watchers.register();
        poll_fn(|cx| {
            let mut state = self.owner.shared.lock();
            let until = match state.machine.node().join_status() {
                JoinStatus::Joining { until } => until,
                JoinStatus::Failed(error) => return Poll::Ready(Err(error.into())),
                _ => return Poll::Ready(Ok(())),
            };
            if state.has_ended() {
                let reason = unexpected_end(state.machine.node()).cloned();
                return Poll::Ready(Err(reason.map_or(RegisterError::Leaving.into(), Error::Ended)));
            }
            if let Some(until) = until {
                state.alarm = Some(until);
                state.wake_driver_by(until);
            }
            let version = Version { current: phase::<M>, seen: phase(&*state.machine) };
            state.deferred.drop_wakers(waiter.wait(version, cx.waker()));
            Poll::Pending
        })
        .await
    }

    /// Joins the cluster through any of these members; see [`Node::join`]. Returns immediately, and events report the
    /// outcome. Has no effect after the end of this member.
    pub fn join(&self, seeds: &[impl Clone + Into<Addr>]) {
        let seeds: Vec<Addr> = seeds.iter().cloned().map(Into::into).collect();
        self.owner.shared.while_running(|member, now| member.join(now, &seeds));
    }

    /// Returns whether this member reaches others, and if not, whether any may be running. A missing value or member really
    /// does not exist only if the state [knows the cluster](swim_core::Contact::knows_cluster).
    #[must_use]
    pub fn contact(&self) -> swim_core::Contact {
        // A node has no timer for the end of its join, so it may not have noticed that.
        if let JoinStatus::Joining { until: Some(until) } = self.with_node(Node::join_status)
            && until <= self.now()
        {
            self.owner.shared.while_running(M::handle_timeout);
        }
        self.with_node(Node::contact)
    }

    /// Leaves the cluster, and waits until the driver has stopped. A member that exchanges messages first completes the
    /// requests in progress, and waits until all that it has sent or written has arrived, as long as bytes make progress.
    /// Both together take up to 8 s. Any member waits until another one has its writes to state channels.
    ///
    /// Returns `true` if all data has arrived, all handlers have finished and the leave has completed. Otherwise the log names the cause.
    /// If all other members have failed, unconfirmed writes count as lost.
    ///
    /// The leave completes when other members confirm it, or after [`leave_timeout`](swim_core::Config::leave_timeout).
    /// [`Node::leave_confirmations`] distinguishes the two.
    #[allow(clippy::must_use_candidate, reason = "a program that exits does not need the result")]
    pub async fn leave(&self) -> bool {
        self.leave_by(M::leave).await
    }

    /// Like [`leave`](Self::leave), for a program that waits for at most `time`. Requests and messages get all of it,
    /// with or without progress, except for the last second, or the second half of a shorter time. That is reserved to
    /// notify the other members. After `time`, but no earlier than after 0.2 s, the member ends without their confirmation.
    #[allow(clippy::must_use_candidate, reason = "a program that exits does not need the result")]
    pub async fn leave_within(&self, time: Duration) -> bool {
        let leave = leave_by_deadline(self, time);
        if self.owner.shared.runtime.get().is_none() || self.owner.shared.lock().has_ended() {
            return leave.await;
        }
        if let Ok(left) = self.timeout(time.clamp(NOTICE_TIME, LEAVE_TIME_MAX), leave).await {
            return left;
        }
        end_leave(self).await
    }

    async fn leave_by(&self, leave: impl FnOnce(&mut M, Instant)) -> bool {
        self.owner.shared.lock().end_warning.get_or_insert(M::leave_warning);
        self.owner.shared.while_running(leave);
        self.closed().await;
        self.with(|member, _| member.node().has_left() && member.leave_warning().is_none())
    }

    /// Waits until this member has ended. Returns the reason: [`Fact::HasLeft`], [`Fact::NameConflict`] or
    /// [`Fact::Banned`]; `None` if the program ended it without leaving.
    pub async fn close_reason(&self) -> Option<Fact> {
        self.closed().await;
        self.with_node(|node| node.ended_by().cloned())
    }

    /// Changes the address that the other members use, and keeps the registers. A member that chose its own address
    /// no longer does so from now on.
    ///
    /// # Errors
    ///
    /// [`Error::Config`], if nothing can be sent to this address.
    pub fn advertise(&self, addr: impl Into<Addr>) -> Result<(), Error> {
        let addr = addr.into();
        self.owner.shared.while_running(|member, now| member.advertise(now, &addr)).transpose()?;
        *self.owner.shared.address.lock().unwrap_or_else(PoisonError::into_inner) = None;
        Ok(())
    }

    /// Bans a member. The ban spreads to the other members, which requires that this member has an
    /// [identity](crate::Identity) signed by the same operator. Members that do not
    /// [require identities](swim_core::Member::requires_identity) still accept messages from the banned one.
    #[must_use = "the ban may have been rejected"]
    pub fn ban(&self, ban: &swim_core::Ban) -> BanOutcome {
        self.with(|member, now| member.ban(now, ban))
    }
}

/// # Monitoring
impl<M: Membership> Handle<M> {
    /// Returns the counters of this member in the text format of Prometheus. The names are those that the program
    /// `swim` serves at `/metrics`, so a service that returns this text can be scraped in the same way.
    #[must_use]
    pub fn metrics(&self) -> String {
        let cluster = self.owner.shared.cluster.get().map_or("", String::as_str);
        let mut metrics = self.with(|member, _| {
            let mut metrics = Metrics::new(cluster, member.node().local().name());
            member.add_metrics(&mut metrics);
            metrics
        });
        self.stats().add_metrics(&mut metrics);
        metrics.into_string()
    }

    /// Returns the mean round trip of pings between this member and another one, if there were some.
    #[must_use]
    pub fn round_trip(&self, member: &str) -> Option<Duration> {
        let member = Name::new(member).ok()?.id();
        self.with_node(|node| node.round_trip(member))
    }

    /// Returns the share of this member's pings that were lost in the last two minutes, from 0 to 1; see
    /// [`Node::packet_loss`].
    #[must_use]
    pub fn packet_loss(&self) -> Option<f64> {
        self.with_node(Node::packet_loss)
    }

    /// Returns the live members that report [lasting packet loss](swim_core::Member::is_lossy), which may include this one.
    /// If they are the majority, the fault is in the network.
    #[must_use]
    pub fn lossy_members(&self) -> Vec<Peer> {
        self.with_node(|node| node.lossy_members().map(|member| member.to_peer()).collect())
    }

    /// Calls `f` with the node. It blocks the driver, like [`with`](Self::with), but transmits nothing.
    pub fn with_node<R>(&self, f: impl FnOnce(&Node) -> R) -> R {
        f(self.owner.shared.lock().machine.node())
    }
}

/// # The machine and its driver
impl<M: Machine> Handle<M> {
    pub(crate) fn new(shared: &Arc<Shared<M>>, farewell: Option<fn(&mut M, Instant)>) -> (Self, Events<M>) {
        let owner = Owner { shared: Arc::clone(shared), on_drop: Some(OnDrop { farewell }) };
        (Self { owner: Arc::new(owner) }, Events::new(Arc::clone(shared)))
    }

    pub(crate) fn shared(&self) -> &Arc<Shared<M>> {
        &self.owner.shared
    }

    /// Returns a handle that does not keep the machine running, for a handler or a task that the machine itself owns.
    #[must_use]
    pub fn downgrade(&self) -> WeakHandle<M> {
        WeakHandle { owner: Arc::downgrade(&self.owner), shared: Arc::downgrade(self.shared()) }
    }

    /// Calls `f` with the machine and the current time, then immediately transmits what the machine has to send.
    ///
    /// `f` blocks the driver, so it must be short. After the machine has stopped, `f` gets it in its last state.
    ///
    /// # Panics
    ///
    /// If `f` uses a handle or the events. Any panic in `f` stops the machine, because its state may be inconsistent.
    pub fn with<R>(&self, f: impl FnOnce(&mut M, Instant) -> R) -> R {
        self.owner.shared.with(f)
    }

    /// Sends nothing to these addresses until the next call, to test how a program handles a network partition.
    /// Datagrams from there still arrive, so the other side has to do the same.
    pub fn cut_off(&self, addrs: impl IntoIterator<Item = Addr>) {
        let now = self.now();
        let mut state = self.owner.shared.lock();
        let State { machine, phase, .. } = &mut *state;
        if let Phase::Running { io, .. } = phase {
            io.cut_off(&mut **machine, now, addrs.into_iter().collect());
        }
        if let Some(deadline) = state.settle(now) {
            state.wake_driver_by(deadline);
        }
    }

    /// Returns the current time of the machine, for functions that take or return an [`Instant`].
    #[must_use]
    pub fn now(&self) -> Instant {
        self.owner.shared.clock.now()
    }

    /// Returns the address of the sockets, also after they were closed.
    #[must_use]
    pub fn local_addr(&self) -> &Addr {
        &self.owner.shared.local_addr
    }

    /// Returns whether the sockets can send to the family of this address. A socket bound to an IPv4 address, or to
    /// `0.0.0.0`, cannot send to IPv6; one bound to `[::]` can send to both.
    #[must_use]
    pub fn can_reach(&self, addr: &Addr) -> bool {
        sockets::can_reach(self.local_addr(), addr)
    }

    /// Returns whether this process was forked after the machine was started. Then functions that use the machine
    /// panic, and dropping a handle has no effect on it.
    #[must_use]
    pub fn is_forked(&self) -> bool {
        self.owner.shared.process.is_forked()
    }

    /// Returns the open sockets, for a program that forks: its child closes their descriptors, which would otherwise
    /// keep the port and the connections open. Do not read or write them.
    ///
    /// These are the member's own descriptors, not duplicates. Each stays open for as long as its `Arc` exists, so a child
    /// that closes a descriptor must leak the `Arc`.
    #[cfg(unix)]
    #[must_use]
    pub fn socket_fds(&self) -> Vec<Arc<dyn AsFd + Send + Sync>> {
        let state = self.owner.shared.lock();
        let Phase::Running { io, .. } = &state.phase else { return Vec::new() };
        let crate::io::Binding::Bound(bound) = &io.binding else { return Vec::new() };
        let streams = io.streams.iter().map(|(_, stream)| &stream.socket);
        streams.chain([&bound.datagrams, &bound.listener]).map(|socket| Arc::clone(socket) as _).collect()
    }

    /// Returns the counters of the driver.
    #[must_use]
    pub fn stats(&self) -> IoStats {
        self.owner.shared.lock().stats()
    }

    /// Returns whether the machine has ended or was shut down.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.owner.shared.lock().has_ended()
    }

    /// Ends the machine immediately, without leaving the cluster, as in a crash. The driver closes the last descriptors
    /// when it runs next; [`shutdown`](Self::shutdown) waits for that.
    pub fn abort(&self) {
        self.owner.shared.lock().end();
    }

    /// Ends the machine immediately, without leaving the cluster, as in a crash. When it returns, the driver has
    /// stopped and all descriptors are closed. Has no effect after the end.
    pub async fn shutdown(&self) {
        self.abort();
        self.closed().await;
    }

    /// Waits until the machine has ended, the driver has stopped, all descriptors are closed and the state is saved.
    pub async fn closed(&self) {
        let waiter = self.owner.shared.lock().end_waiters.register();
        poll_fn(|cx| {
            let mut state = self.owner.shared.lock();
            if matches!(state.phase, Phase::Closed { .. }) && !state.is_saving {
                return Poll::Ready(());
            }
            state.deferred.drop_wakers(waiter.wait((), cx.waker()));
            Poll::Pending
        })
        .await;
    }
}

/// Returns why a node has ended, unless it left on request.
pub(crate) fn unexpected_end(node: &Node) -> Option<&Fact> {
    node.ended_by().filter(|last| !matches!(last, Fact::HasLeft))
}

impl<M: Machine> Drop for Owner<M> {
    fn drop(&mut self) {
        let Some(on_drop) = &self.on_drop else { return };
        if !self.shared.process.is_forked() {
            match on_drop.farewell {
                None => self.shared.lock().end(),
                Some(farewell) => {
                    if self.shared.while_lent(farewell).is_none() {
                        // A simulator may have the machine. It calls this when it lends the machine again.
                        self.shared.lock().farewell = Some(farewell);
                    }
                }
            }
        }
        // Now, and not after the leave: the program may exit next, or block its runtime to start the member again.
        self.shared.close_state_file();
        if self.shared.is_on_thread.load(Ordering::Relaxed) {
            self.shared.set_unattended();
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
        f.debug_struct("Handle").field("local_addr", self.local_addr()).finish_non_exhaustive()
    }
}

/// The value of a register. It prints as text.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value(Arc<[u8]>);

fn live_member<'a>(node: &'a impl Membership, name: &str) -> Option<Member<'a>> {
    node.node()
        .member(name)
        .filter(|member| matches!(member.state(), swim_core::State::Alive | swim_core::State::Suspect))
}

impl Value {
    /// Returns the value as text, or `None` if it is not UTF-8.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        str::from_utf8(&self.0).ok()
    }
}

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }
}

impl Deref for Value {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl AsRef<[u8]> for Value {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl PartialEq<str> for Value {
    fn eq(&self, text: &str) -> bool {
        *self.0 == *text.as_bytes()
    }
}

impl PartialEq<&str> for Value {
    fn eq(&self, text: &&str) -> bool {
        *self == **text
    }
}

/// Prints the value as text. Control characters and invalid UTF-8 are escaped, because another member wrote them.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for chunk in self.0.utf8_chunks() {
            for character in chunk.valid().chars() {
                if character.is_control() {
                    write!(f, "{}", character.escape_default())?;
                } else {
                    write!(f, "{character}")?;
                }
            }
            write!(f, "{}", chunk.invalid().escape_ascii())?;
        }
        Ok(())
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.0.escape_ascii())
    }
}

/// Returns a handle that does not keep the machine running, unless that has ended. For blocking handlers, which may still
/// send while their member leaves.
#[must_use]
pub fn upgrade_unowned<M: Machine>(weak: &WeakHandle<M>) -> Option<Handle<M>> {
    let shared = weak.shared.upgrade()?;
    let is_running = !shared.lock_unless_forked()?.has_ended();
    is_running.then(|| Handle { owner: Arc::new(Owner { shared, on_drop: None }) })
}

/// Like [`Handle::leave_within`], but waits for the confirmations of other members beyond `time`. For callers with their own
/// timer.
pub async fn leave_by_deadline<M: Membership>(handle: &Handle<M>, time: Duration) -> bool {
    let reserved = Duration::from_secs(1).min(time / 2);
    handle.leave_by(|member, now| member.leave_within(now, time - reserved)).await
}

/// Ends a [leave](leave_by_deadline) whose time is over, and returns its result.
pub async fn end_leave<M: Membership>(handle: &Handle<M>) -> bool {
    handle.shutdown().await;
    handle.with(|member, _| {
        member.node().local().state() == swim_core::State::Left && member.leave_warning().is_none()
    })
}

/// Leaves it to the caller to report [`Membership::leave_warning`]. For bindings that have their own log.
pub fn mute_leave_warning<M: Membership>(handle: &Handle<M>) {
    handle.owner.shared.lock().end_warning =
        Some(|member| unexpected_end(member.node()).map(ToString::to_string));
}

/// Closes a forked process's copy of the lock on the state file, so that the parent can restart after a crash while this
/// process lives. It is for a child that cannot drop all its handles, and has no effect in the parent.
pub fn release_inherited_state_file<M: Machine>(handle: &Handle<M>) {
    if handle.is_forked() {
        handle.owner.shared.close_state_file();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_equals_its_text() {
        let value = Value::from(b"db".as_slice());
        assert!(value == "db" && value != *"web");
    }

    #[test]
    fn a_value_prints_as_text_without_control_characters() {
        let shown = |bytes: &[u8]| Value::from(bytes).to_string();
        assert_eq!(shown("größe 1".as_bytes()), "größe 1");
        assert_eq!(shown(b"\x1b[2J\xff\n"), "\\u{1b}[2J\\xff\\n");
    }
}
