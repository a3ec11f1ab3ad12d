//! Former names of the public interface.

#![allow(deprecated, reason = "defines the deprecated names")]

use std::fmt;
use std::ops::Deref;
use std::path::Path;

use swim_core::{
    Addr, Config, ConfigError, Event, Instant, Keyring, Machine, Membership, Node, RegisterError,
    SetRegisters, StreamId, StreamInput, Transmit,
};

use crate::call::Digest;
use crate::initial_state::InitialState;
use crate::record::{RecordError, Recording, Stopped, record};

/// See [`InitialState`].
#[deprecated(note = "use `InitialState`")]
pub type Birth = InitialState;

/// See [`Digest`].
#[deprecated(note = "use `Digest`")]
pub type Said = Digest;

/// A [`Node`] created by [`record`], with its [`Recording`].
#[deprecated(note = "use `record`, which returns a `Node`")]
pub struct Recorder {
    node: Node,
    recording: Recording,
}

impl Recorder {
    /// Creates a node and a trace of it.
    ///
    /// # Errors
    ///
    /// Fails like [`record`].
    pub fn create(path: &Path, limit: u64, initial: &InitialState) -> Result<Self, RecordError> {
        record(path, limit, initial).map(|(node, recording)| Self { node, recording })
    }

    /// See [`Recording::check`].
    ///
    /// # Errors
    ///
    /// Fails like [`Recording::check`].
    pub fn check(path: &Path) -> Result<(), RecordError> {
        Recording::check(path)
    }

    /// See [`Recording::stopped`].
    #[must_use]
    pub fn stopped(&self) -> Option<&Stopped> {
        self.recording.stopped()
    }
}

impl From<Node> for Recorder {
    /// Does not record, for programs in which a trace is optional.
    fn from(node: Node) -> Self {
        Self { node, recording: Recording::default() }
    }
}

impl Deref for Recorder {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

/// Commands.
impl Recorder {
    /// See [`Node::join`].
    pub fn join(&mut self, now: Instant, seeds: &[Addr]) {
        self.node.join(now, seeds);
    }

    /// See [`Node::leave`].
    pub fn leave(&mut self, now: Instant) {
        self.node.leave(now);
    }

    /// See [`Node::set`].
    pub fn set(&mut self, now: Instant, key: &str, value: &[u8]) -> Result<(), RegisterError> {
        self.node.set(now, key, value)
    }

    /// See [`Node::remove`].
    pub fn remove(&mut self, now: Instant, key: &str) -> Result<(), RegisterError> {
        self.node.remove(now, key)
    }

    /// See [`Node::reconfigure`].
    pub fn reconfigure(&mut self, now: Instant, config: Config) -> Result<(), ConfigError> {
        self.node.reconfigure(now, config)
    }

    /// See [`Node::set_keyring`]. The trace contains only the fingerprints of the keys.
    pub fn set_keyring(&mut self, _now: Instant, keyring: Keyring) {
        self.node.set_keyring(keyring);
    }
}

impl Machine for Recorder {
    type Event = Event;

    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
        self.node.handle_datagram(now, from, datagram);
    }

    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        self.node.handle_stream(now, stream, input);
    }

    fn handle_refusal(&mut self, now: Instant, stream: StreamId) {
        self.node.handle_refusal(now, stream);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.node.handle_timeout(now);
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        self.node.poll_transmit(buf)
    }

    fn poll_event(&mut self) -> Option<Event> {
        self.node.poll_event()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.node.poll_timeout()
    }
}

impl Membership for Recorder {
    fn node(&self) -> &Node {
        self
    }

    fn join(&mut self, now: Instant, seeds: &[Addr]) {
        Self::join(self, now, seeds);
    }

    fn leave(&mut self, now: Instant) {
        Self::leave(self, now);
    }
}

impl SetRegisters for Recorder {
    fn set(&mut self, now: Instant, key: &str, value: &[u8]) -> Result<(), RegisterError> {
        Self::set(self, now, key, value)
    }

    fn remove(&mut self, now: Instant, key: &str) -> Result<(), RegisterError> {
        Self::remove(self, now, key)
    }

    fn set_state(&mut self, now: Instant, channel: &str, value: &[u8]) -> Result<(), RegisterError> {
        self.node.set_state(now, channel, value)
    }

    fn remove_state(&mut self, now: Instant, channel: &str) -> Result<(), RegisterError> {
        self.node.remove_state(now, channel)
    }
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").field("name", self.node.local().name()).finish_non_exhaustive()
    }
}
