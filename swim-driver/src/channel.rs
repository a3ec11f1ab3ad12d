//! State channels: values that belong to the cluster. Any member may set them, and all see the latest.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use swim_core::{Channel, Machine, Membership, Name, Node, SetRegisters};

use crate::Error;
use crate::budget::id_of;
use crate::handle::{Handle, Value};
use crate::lock::Waiter;
use crate::state::{Shared, Version};

/// The latest write to a state channel.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelState {
    /// Name of the channel.
    pub channel: Arc<str>,
    /// Member that has set or removed it.
    pub writer: Name,
    /// The value; empty after a removal.
    pub value: Value,
    /// Set if the channel was removed. Only a watch reports that.
    pub is_removed: bool,
}

impl ChannelState {
    fn of(channel: Channel<'_>) -> Self {
        let Channel { name, writer, value, .. } = channel;
        Self { channel: name.into(), writer: writer.clone(), value: value.into(), is_removed: false }
    }

    fn is_equal_to(&self, channel: Channel<'_>) -> bool {
        self.writer == *channel.writer && *self.value == *channel.value
    }
}

/// # State channels
///
/// A state channel is a value that belongs to the cluster, and that any member may set.
impl<M: Membership> Handle<M> {
    /// Sets a value that any member may set. It lasts until the next write, for as long as any member runs that has it.
    ///
    /// It wins over all values that were set before, also if this member has not joined yet. Of writes that could not
    /// see each other, the later one wins. [`leave`](Self::leave) waits until another member has it.
    ///
    /// ```
    /// # async fn example(cluster: swim_driver::Handle) -> Result<(), swim_driver::Error> {
    /// cluster.set_state("log-level", "debug")?;
    /// let mut levels = cluster.watch_state("log-level");
    /// while let Some(state) = levels.next().await {
    ///     println!("{} has set {}", state.writer, state.value);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::Register`] if the name is empty or longer than 58 bytes, if the value is longer than 512 bytes, or if the
    /// channel is new and the cluster has 1 024. After the end of this member, the same errors as [`set`](Self::set).
    pub fn set_state(&self, channel: &str, value: impl AsRef<[u8]>) -> Result<(), Error>
    where
        M: SetRegisters,
    {
        self.explain(
            self.shared().while_running(|member, now| member.set_state(now, channel, value.as_ref())),
        )
    }

    /// Removes a state channel, also if this member does not know it yet. That is a write like any other.
    ///
    /// # Errors
    ///
    /// See [`set_state`](Self::set_state).
    pub fn remove_state(&self, channel: &str) -> Result<(), Error>
    where
        M: SetRegisters,
    {
        self.explain(self.shared().while_running(|member, now| member.remove_state(now, channel)))
    }

    /// Returns the value of a state channel. A member learns the channels when it [joins](Self::joined).
    #[must_use]
    pub fn state(&self, channel: &str) -> Option<ChannelState> {
        self.with_node(|node| node.channel(channel).map(ChannelState::of))
    }

    /// Returns the state channels whose names start with `prefix`, sorted by name.
    #[must_use]
    pub fn states(&self, prefix: &str) -> Vec<ChannelState> {
        self.with_node(|node| node.channels(prefix).map(ChannelState::of).collect())
    }

    /// Returns the values of a state channel, beginning with the current one, and its [removals](ChannelState::is_removed).
    pub fn watch_state(&self, channel: &str) -> StateChanges<M> {
        StateChanges::new(Arc::clone(self.shared()), Selection::One(channel.into()))
    }

    /// Like [`watch_state`](Self::watch_state), for all channels whose names start with `prefix`.
    ///
    /// ```
    /// # async fn example(cluster: swim_driver::Handle) -> Result<(), swim_driver::Error> {
    /// let mut flags = cluster.watch_states("flag/");
    /// while let Some(flag) = flags.next().await {
    ///     match flag.is_removed {
    ///         true => println!("{} is gone", flag.channel),
    ///         false => println!("{} = {}", flag.channel, flag.value),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn watch_states(&self, prefix: &str) -> StateChanges<M> {
        StateChanges::new(Arc::clone(self.shared()), Selection::Prefix(prefix.into()))
    }
}

/// The writes to state channels, as a stream. A slow reader gets the latest one of each channel, and not each in between.
#[must_use = "a stream does nothing unless it is read"]
pub struct StateChanges<M: Machine = Node> {
    shared: Arc<Shared<M>>,
    watcher: Waiter<Version<M>>,
    selection: Selection,
    /// The values that the reader has.
    read: BTreeMap<Arc<str>, ChannelState>,
    /// Version of the channels at the last comparison with these.
    compared: Option<u64>,
    /// Channels that differed then. All get their turn before the next comparison, so a busy one hides no other.
    changed: VecDeque<Arc<str>>,
}

#[derive(Debug)]
enum Selection {
    One(String),
    Prefix(String),
}

impl<M: Membership> StateChanges<M> {
    fn new(shared: Arc<Shared<M>>, selection: Selection) -> Self {
        let watcher = shared.lock().watchers.register();
        Self { shared, watcher, selection, read: BTreeMap::new(), compared: None, changed: VecDeque::new() }
    }

    /// Returns the next write; `None` when this member has ended. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<ChannelState> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the next write without waiting.
    #[must_use]
    pub fn try_next(&mut self) -> Option<ChannelState> {
        let shared = Arc::clone(&self.shared);
        self.next_change(shared.lock().machine.node())
    }

    fn poll_change(&mut self, cx: &Context<'_>) -> Poll<Option<ChannelState>> {
        let shared = Arc::clone(&self.shared);
        let mut state = shared.lock();
        let change = self.next_change(state.machine.node());
        if change.is_some() || state.has_ended() {
            return Poll::Ready(change);
        }
        let current = |member: &M| member.node().channels_version();
        let version = Version { current, seen: current(&state.machine) };
        state.deferred.drop_wakers(self.watcher.wait(version, cx.waker()));
        Poll::Pending
    }

    fn next_change(&mut self, node: &Node) -> Option<ChannelState> {
        loop {
            while let Some(name) = self.changed.pop_front() {
                if let Some(change) = self.take_change(node, name) {
                    return Some(change);
                }
            }
            if self.compared.replace(node.channels_version()) == Some(node.channels_version()) {
                return None;
            }
            self.compare(node);
        }
    }

    fn compare(&mut self, node: &Node) {
        match &self.selection {
            Selection::One(name) => self.changed.push_back(name.as_str().into()),
            Selection::Prefix(prefix) => {
                let is_read =
                    |now: &Channel<'_>| self.read.get(now.name).is_some_and(|read| read.is_equal_to(*now));
                let set = node.channels(prefix).filter(|now| !is_read(now)).map(|now| now.name.into());
                let removed = self.read.keys().filter(|name| node.channel(name).is_none()).cloned();
                self.changed.extend(set.chain(removed));
            }
        }
    }

    /// Returns the latest write to a channel, unless the reader has it.
    fn take_change(&mut self, node: &Node, name: Arc<str>) -> Option<ChannelState> {
        let Some(now) = node.channel(&name) else {
            let last = self.read.remove(&name)?;
            let writer = node.channel_remover(&name).cloned().unwrap_or(last.writer);
            return Some(ChannelState {
                channel: name,
                writer,
                value: Value::from(&[][..]),
                is_removed: true,
            });
        };
        if self.read.get(&name).is_some_and(|read| read.is_equal_to(now)) {
            return None;
        }
        let state = ChannelState::of(now);
        self.read.insert(name, state.clone());
        Some(state)
    }
}

impl<M: Membership> Stream for StateChanges<M> {
    type Item = ChannelState;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ChannelState>> {
        ready!(self.shared.budget.poll_available(cx, id_of(&*self)));
        let change = ready!(self.poll_change(cx));
        self.shared.budget.spend();
        Poll::Ready(change)
    }
}

impl<M: Machine> fmt::Debug for StateChanges<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateChanges").field("selection", &self.selection).finish_non_exhaustive()
    }
}
