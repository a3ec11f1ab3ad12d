//! Commands of the application, the traits through which adapters call them, and journals, which record them with all
//! other calls of a node.

use alloc::string::String;
use core::time::Duration;

use swim_codec::{Addr, Ban, BanOutcome, KeyId, Keyring, MemberId};

use crate::config::{Config, ConfigError, validate_addr};
use crate::context::Lifecycle;
use crate::event::{Event, JoinFailure};
use crate::gossip::Relay;
use crate::machine::{Instant, Machine, StreamId, StreamInput, Transmit};
use crate::members::MemberIndex;
use crate::members::registers::{LOSSY, Register, RegisterError, is_reserved, validate};
use crate::node::Node;
use crate::node::handoff::HANDOFF_TIME;
use crate::node::metrics::Metrics;
use crate::sync::join_status::{JoinError, JoinStatus, SeedList};
use crate::sync::seed_timeout;
use crate::timers::Timer;

/// # Joining and leaving
impl Node {
    /// Joins the cluster through any of these members, and retries until one of them responds.
    ///
    /// Three seeds are tried at a time, and three more whenever two [probe timeouts](Config::probe_timeout) pass
    /// without a response, so dead hosts among them cause a delay of a few seconds. Seeds that are added during an
    /// attempt follow those of the same attempt, and precede those of earlier calls.
    ///
    /// [`Fact::HasJoined`](crate::Fact::HasJoined) and [`Fact::JoinFailed`](crate::Fact::JoinFailed) report the result.
    /// The last 4 096 addresses are kept: a node that has lost all other members tries them again. The node's own address
    /// is ignored.
    pub fn join(&mut self, now: Instant, seeds: &[Addr]) {
        self.record(now, &JournalInput::Join(seeds));
        self.advance(now);
        if self.cx.lifecycle == Lifecycle::Running {
            self.recent_tags.on_join(&self.cx);
            self.sync.start_joining(&mut self.cx, seeds);
        }
    }

    /// Returns the result of the last attempt to [`join`](Self::join) through this address. `None` if there is none
    /// yet, or if another seed responded first.
    #[must_use]
    pub fn joined_through(&self, seed: &Addr) -> Option<Result<(), JoinFailure>> {
        let seed = seed.clone().canonical();
        self.sync.seeds().find(|(addr, _)| **addr == seed).and_then(|(_, result)| result)
    }

    /// Returns whether this node has joined, as of its last call.
    #[must_use]
    pub fn join_status(&self) -> JoinStatus {
        self.sync.join_status(&self.cx)
    }

    /// Returns `false` only if the status is [`JoinStatus::Joined`] or [`JoinStatus::First`]. It is quicker than that query.
    #[inline]
    pub(crate) fn may_be_joining(&self) -> bool {
        self.sync.awaits_table()
    }

    /// Returns what is known so far about why no seed has responded.
    #[must_use]
    pub fn join_error(&self) -> JoinError {
        self.sync.join_error()
    }

    /// Tells the node about seeds that the driver finds by name, or knows to be this node under another address. That
    /// decides whether the node [waits for a join](Self::join_status).
    pub fn describe_seeds(&mut self, now: Instant, seeds: SeedList) {
        self.record(now, &JournalInput::DescribeSeeds(seeds));
        self.sync.describe_seeds(&self.cx, now, seeds);
    }

    /// Returns whether [`SeedList::Pending`] still holds.
    #[must_use]
    pub(crate) fn is_resolving_seeds(&self) -> bool {
        self.sync.is_resolving_seeds()
    }

    /// Leaves the cluster. The other members learn that this node has left, instead of detecting a failure.
    ///
    /// [`Fact::HasLeft`](crate::Fact::HasLeft) reports the end, once a few members have confirmed the leave (see
    /// [`leave_confirmations`](Self::leave_confirmations)), and at the latest after
    /// [`leave_timeout`](Config::leave_timeout), or twice that time if the driver is so late that nothing was sent.
    /// Then the node has ended, and [`poll_timeout`](Machine::poll_timeout) returns `None`.
    ///
    /// Before all that, a node with [unconfirmed writes](Self::unconfirmed_channels) to state channels waits for up to
    /// 5 s until another member has them. Within the leave timeout, it also hands the recent writes of other members on to
    /// one that stays.
    pub fn leave(&mut self, now: Instant) {
        self.record(now, &JournalInput::Leave);
        self.advance(now);
        // A leave that has begun keeps its time.
        if !self.is_handing_off() {
            self.leave_after_handoff(HANDOFF_TIME);
        }
    }

    /// Leaves like [`leave`](Self::leave), but waits for this time until another member has its writes to state channels.
    /// It shortens a wait that has begun.
    pub fn leave_within(&mut self, now: Instant, time: Duration) {
        let has_writes = self.unconfirmed_channels() > 0 || self.spreads_tags();
        if !has_writes && !self.is_handing_off() && !self.must_find_cluster() {
            return self.leave(now);
        }
        self.record(now, &JournalInput::LeaveWithin(time));
        self.advance(now);
        self.leave_after_handoff(time);
    }
}

/// # Registers
///
/// A register is a small key and value that a member publishes. The agent calls it a *tag*.
impl Node {
    /// Sets a register of this node, which every member can read. Nothing is sent if it has this value already.
    ///
    /// # Errors
    ///
    /// [`RegisterError`] names the limit that the key, the value or all registers together would exceed.
    #[doc(alias = "tag")]
    pub fn set(&mut self, now: Instant, key: &str, value: &[u8]) -> Result<(), RegisterError> {
        self.record(now, &JournalInput::Set { key, value });
        self.write_register(now, key, Some(value))
    }

    /// Removes a register of this node, if it exists.
    ///
    /// # Errors
    ///
    /// [`RegisterError`] if no register can have this key, or if the node is leaving.
    pub fn remove(&mut self, now: Instant, key: &str) -> Result<(), RegisterError> {
        self.record(now, &JournalInput::Remove { key });
        if validate(key, None).is_ok() && self.local().register(key).is_none() {
            return Ok(());
        }
        self.write_register(now, key, None)
    }

    pub(crate) fn write_register(
        &mut self,
        now: Instant,
        key: &str,
        value: Option<&[u8]>,
    ) -> Result<(), RegisterError> {
        self.advance(now);
        validate(key, value)?;
        self.check_writable()?;
        if value.is_some() && self.local().register(key) == value {
            return Ok(());
        }
        let stamp = self.cx.stamp.saturating_add(1);
        let register =
            Register { owner: MemberIndex::LOCAL, key: key.into(), stamp, value: value.map(Into::into) };
        if let Err(error) = self.cx.merge_register(register.clone(), Relay::Forward) {
            // The limits belong to the application, so the report of packet loss gives up its room.
            let has_made_room = key != LOSSY && self.withdraw_loss_report_for(&register);
            return if has_made_room { self.write_register(now, key, value) } else { Err(error) };
        }
        if !is_reserved(key) {
            self.recent_tags.on_write(&self.cx);
        }
        self.cx.stamp = stamp;
        Ok(())
    }

    pub(super) fn check_writable(&self) -> Result<(), RegisterError> {
        if self.cx.lifecycle == Lifecycle::Running && !self.is_handing_off() {
            Ok(())
        } else {
            Err(RegisterError::Leaving)
        }
    }
}

/// # Settings and keys
impl Node {
    /// Changes the settings. Any field can change at any time, on one node after the other.
    ///
    /// Deadlines are never postponed: a shorter interval takes effect at once, and a longer one from the next round on.
    /// Suspicions and tombstones end as planned. A lower [`max_members`](Config::max_members) removes no member, but
    /// rejects new ones while there are more.
    ///
    /// # Errors
    ///
    /// [`ConfigError`] names the field that is out of range. The node then keeps its settings.
    pub fn reconfigure(&mut self, now: Instant, config: Config) -> Result<(), ConfigError> {
        self.record(now, &JournalInput::Reconfigure(&config));
        config.validate()?;
        self.advance(now);
        self.cx.reconfigure(config);
        self.cx.bring_forward(Timer::Seed, seed_timeout(&self.cx));
        self.replay.make_room(self.cx.config.max_members);
        self.bring_streams_forward();
        for slot in self.verify.resting() {
            self.cx.bring_forward(Timer::Conflict(slot), self.cx.config.heal_interval);
        }
        Ok(())
    }

    /// Changes the advertised address, for example after the host's address has changed. Other members accept the new
    /// one once this node confirms it, or no longer responds at the old one.
    ///
    /// # Errors
    ///
    /// [`ConfigError::UnusableAddress`] if nothing can be sent to `addr`. The node then keeps its address.
    pub fn advertise(&mut self, now: Instant, addr: &Addr) -> Result<(), ConfigError> {
        self.record(now, &JournalInput::Advertise(addr));
        let addr = addr.clone().canonical();
        validate_addr(&addr)?;
        self.advance(now);
        if self.cx.lifecycle == Lifecycle::Running && addr != self.cx.table.local().addr() {
            self.refutation.change_address(&mut self.cx, addr);
            self.watches.on_address_changed(&mut self.cx);
        }
        Ok(())
    }

    /// Returns the keys that seal and open frames.
    #[must_use]
    pub fn keyring(&self) -> &Keyring {
        &self.cx.keyring
    }

    /// Replaces the keys. The change applies from the next datagram on, including queued ones. The node keeps its
    /// identity.
    pub fn set_keyring(&mut self, mut keyring: Keyring) {
        self.record(self.cx.now, &JournalInput::SetKeyring(&keyring));
        keyring.inherit_identity(&mut self.cx.keyring);
        self.cx.keyring = keyring;
        self.publish_identity();
    }

    /// Returns the keys, to add, use or remove one, or to set another [`Mode`](crate::Mode), whose end is in
    /// nanoseconds of [`Instant`]. Changes apply from the next datagram on, including queued ones.
    ///
    /// A trace of `swim-trace` does not record them. Use [`set_keyring`](Self::set_keyring) on a node that is recorded.
    #[must_use]
    pub fn keyring_mut(&mut self) -> &mut Keyring {
        &mut self.cx.keyring
    }
}

/// Receives each call of a node before the node handles it, and then the results. A new node returns the same results
/// for the same calls.
pub trait Journal: Send + Sync {
    /// Records a call that may change the node.
    fn told(&mut self, now: Instant, told: &JournalInput<'_>);

    /// Records the result of [`poll_transmit`](Machine::poll_transmit) with its data, and the node's next
    /// deadline.
    fn sent(&mut self, transmit: Option<&Transmit>, bytes: &[u8], deadline: Option<Instant>);

    /// Records the result of [`poll_event`](Machine::poll_event).
    fn event(&mut self, event: Option<&Event>);
}

/// A call that may change a [`Node`](crate::Node). Most variants are named after the method.
#[derive(Debug)]
#[non_exhaustive]
#[allow(missing_docs, reason = "they are those of the functions")]
pub enum JournalInput<'a> {
    Datagram { from: &'a Addr, bytes: &'a [u8] },
    Stream { stream: StreamId, input: &'a StreamInput<'a> },
    Timeout,
    Join(&'a [Addr]),
    Leave,
    Set { key: &'a str, value: &'a [u8] },
    Remove { key: &'a str },
    Reconfigure(&'a Config),
    SetKeyring(&'a Keyring),
    OpenLinks,
    DialLink(MemberId),
    SendPayload { to: MemberId, payload: &'a [u8] },
    Random,
    KeyMismatch { sender: MemberId, key: Option<KeyId> },
    Ban(&'a Ban),
    Advertise(&'a Addr),
    WatchExits,
    Refusal(StreamId),
    DescribeSeeds(SeedList),
    WriteState { channel: &'a str, value: Option<&'a [u8]> },
    LeaveWithin(Duration),
    ReportLoss,
}

/// A machine that is a member of a cluster: a [`Node`], or a machine around a node.
pub trait Membership: Machine<Event = Event> {
    /// Returns the node, for queries.
    fn node(&self) -> &Node;
    /// [`Node::join`].
    fn join(&mut self, now: Instant, seeds: &[Addr]);
    /// [`Node::leave`].
    fn leave(&mut self, now: Instant);
    /// Leaves within this time. A machine with other work, such as open requests, completes it first.
    fn leave_within(&mut self, now: Instant, time: Duration) {
        let _: Duration = time;
        self.leave(now);
    }
    /// [`Node::describe_seeds`]. The default implementation does nothing.
    fn describe_seeds(&mut self, now: Instant, seeds: SeedList) {
        let _: (Instant, SeedList) = (now, seeds);
    }
    /// Returns whether the machine leaves, and still waits until its messages and writes have arrived.
    fn is_delivering(&self) -> bool {
        let node = self.node();
        node.is_handing_off() || node.cx.is_leaving() && node.channels.is_handing_on(&node.cx)
    }
    /// Returns a line that says which messages or writes have not arrived, if the machine has left without them.
    fn leave_warning(&self) -> Option<String> {
        self.node().handoff_warning()
    }
    /// [`Node::ban`]. The default implementation rejects all bans.
    fn ban(&mut self, now: Instant, ban: &Ban) -> BanOutcome {
        let _: (Instant, &Ban) = (now, ban);
        BanOutcome::Untrusted
    }
    /// [`Node::advertise`]. The default implementation keeps the address.
    ///
    /// # Errors
    ///
    /// [`ConfigError::UnusableAddress`] if nothing can be sent to `addr`.
    fn advertise(&mut self, now: Instant, addr: &Addr) -> Result<(), ConfigError> {
        let _: (Instant, &Addr) = (now, addr);
        Ok(())
    }
    /// Adds the metrics of the node, and of the machine's other work.
    fn add_metrics(&self, metrics: &mut Metrics) {
        self.node().add_metrics(metrics);
    }
}

/// A machine whose application can write registers and state channels.
pub trait SetRegisters {
    /// [`Node::set`].
    fn set(&mut self, now: Instant, key: &str, value: &[u8]) -> Result<(), RegisterError>;
    /// [`Node::remove`].
    fn remove(&mut self, now: Instant, key: &str) -> Result<(), RegisterError>;
    /// [`Node::set_state`].
    fn set_state(&mut self, now: Instant, channel: &str, value: &[u8]) -> Result<(), RegisterError>;
    /// [`Node::remove_state`].
    fn remove_state(&mut self, now: Instant, channel: &str) -> Result<(), RegisterError>;
}

impl Membership for Node {
    fn node(&self) -> &Node {
        self
    }

    fn join(&mut self, now: Instant, seeds: &[Addr]) {
        Self::join(self, now, seeds);
    }

    fn leave(&mut self, now: Instant) {
        Self::leave(self, now);
    }

    fn leave_within(&mut self, now: Instant, time: Duration) {
        Self::leave_within(self, now, time);
    }

    fn describe_seeds(&mut self, now: Instant, seeds: SeedList) {
        Self::describe_seeds(self, now, seeds);
    }

    fn ban(&mut self, now: Instant, ban: &Ban) -> BanOutcome {
        Self::ban(self, now, ban)
    }

    fn advertise(&mut self, now: Instant, addr: &Addr) -> Result<(), ConfigError> {
        Self::advertise(self, now, addr)
    }
}

impl SetRegisters for Node {
    fn set(&mut self, now: Instant, key: &str, value: &[u8]) -> Result<(), RegisterError> {
        Self::set(self, now, key, value)
    }

    fn remove(&mut self, now: Instant, key: &str) -> Result<(), RegisterError> {
        Self::remove(self, now, key)
    }

    fn set_state(&mut self, now: Instant, channel: &str, value: &[u8]) -> Result<(), RegisterError> {
        Self::set_state(self, now, channel, value)
    }

    fn remove_state(&mut self, now: Instant, channel: &str) -> Result<(), RegisterError> {
        Self::remove_state(self, now, channel)
    }
}
