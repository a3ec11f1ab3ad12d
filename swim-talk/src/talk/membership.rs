//! Creates a [`Talk`], and passes the common commands on to its node.

use swim_core::{Addr, Instant, Node, RegisterError, is_reserved};

use super::Talk;
use crate::config::{TalkConfig, TalkConfigError};
use crate::context::MAX_MESSAGE;

/// # Membership
impl Talk {
    /// Creates a member that exchanges messages.
    ///
    /// # Errors
    ///
    /// [`TalkConfigError`] if a field of `config` is out of range, or the node has no room for another register.
    pub fn new(node: Node, config: TalkConfig) -> Result<Self, TalkConfigError> {
        config.validate()?;
        let mut talk = Self::without_messages(node);
        talk.cx.config = config;
        if config.long_messages {
            talk.cx.links.lanes.has_long_messages = true;
            let max = (config.max_message as u64).to_be_bytes();
            talk.cx.node.set(talk.cx.now, MAX_MESSAGE, &max).map_err(TalkConfigError::Register)?;
        }
        talk.enable_messages(talk.cx.now).map_err(TalkConfigError::Register)?;
        Ok(talk)
    }

    /// Returns the node, with its members and registers.
    #[must_use]
    pub fn node(&self) -> &Node {
        &self.cx.node
    }

    /// Joins the cluster through any of these seeds; see [`Node::join`].
    pub fn join(&mut self, now: Instant, seeds: &[Addr]) {
        self.cx.node.join(now, seeds);
        self.process(now);
    }

    /// Returns whether messages, calls and broadcasts wait for the [join](Node::join_status).
    #[must_use]
    pub fn is_joining(&self) -> bool {
        self.cx.is_joining()
    }

    /// Sets a register of this member; see [`Node::set`].
    ///
    /// # Errors
    ///
    /// See [`Node::set`]. Also [`RegisterError::Reserved`] for a key that starts with `talk/`.
    #[doc(alias = "tag")]
    pub fn set(&mut self, now: Instant, key: &str, value: &[u8]) -> Result<(), RegisterError> {
        if is_reserved(key) {
            return Err(RegisterError::Reserved);
        }
        self.cx.node.set(now, key, value)
    }

    /// Removes a register of this member; see [`Node::remove`].
    ///
    /// # Errors
    ///
    /// See [`Node::remove`]. Also [`RegisterError::Reserved`] for a key that starts with `talk/`.
    pub fn remove(&mut self, now: Instant, key: &str) -> Result<(), RegisterError> {
        if is_reserved(key) { Err(RegisterError::Reserved) } else { self.cx.node.remove(now, key) }
    }

    /// Sets a state channel; see [`Node::set_state`].
    ///
    /// # Errors
    ///
    /// See [`Node::set_state`].
    pub fn set_state(&mut self, now: Instant, channel: &str, value: &[u8]) -> Result<(), RegisterError> {
        self.cx.node.set_state(now, channel, value)
    }

    /// Removes a state channel; see [`Node::remove_state`].
    ///
    /// # Errors
    ///
    /// See [`Node::remove_state`].
    pub fn remove_state(&mut self, now: Instant, channel: &str) -> Result<(), RegisterError> {
        self.cx.node.remove_state(now, channel)
    }
}
