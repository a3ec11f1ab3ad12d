//! State channels: values that any member may set, and of which all see the latest.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_core::Stream;
use swim_core::{Machine, Membership, Name, Node, SetRegisters};

use crate::Error;
use crate::events::Watch;
use crate::handle::{Handle, Value};
use crate::state::Shared;

/// The latest value of a state channel.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelState {
    /// Member that has set it.
    pub writer: Name,
    /// The value.
    pub value: Value,
}

impl ChannelState {
    fn of(node: &Node, channel: &str) -> Option<Self> {
        node.state(channel).map(|(writer, value)| Self { writer: writer.name().clone(), value: value.into() })
    }
}

/// State channels.
impl<M: Membership> Handle<M> {
    /// Sets a value that any member may set. All members see the latest one; of two at the same time, all choose the same.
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
    /// Those of [`set`](Self::set): the value is the register `state/<channel>` of this member.
    pub fn set_state(&self, channel: &str, value: impl AsRef<[u8]>) -> Result<(), Error>
    where
        M: SetRegisters,
    {
        let (key, value) = (format!("state/{channel}"), value.as_ref());
        self.with(|member, now| {
            let node = member.node();
            let is_latest =
                node.state(channel).is_some_and(|(writer, _)| writer.name() == node.local().name());
            // Setting the same value again would not make it the latest.
            if !is_latest && node.local().register(&key) == Some(value) {
                member.remove(now, &key)?;
            }
            Ok(member.set(now, &key, value)?)
        })
    }

    /// Returns the latest value of a state channel; see [`Node::state`] for how long it stays.
    #[must_use]
    pub fn state(&self, channel: &str) -> Option<ChannelState> {
        self.with_node(|node| ChannelState::of(node, channel))
    }

    /// Returns the values of a state channel, beginning with the current one.
    pub fn watch_state(&self, channel: &str) -> StateChanges<M> {
        StateChanges {
            shared: Arc::clone(self.shared()),
            watch: self.watch(),
            channel: channel.into(),
            last: None,
        }
    }
}

/// The values of a state channel, as a stream. A slow reader gets the latest one, and not each value in between.
#[must_use = "a stream does nothing unless it is read"]
pub struct StateChanges<M: Machine = Node> {
    shared: Arc<Shared<M>>,
    watch: Watch<M>,
    channel: String,
    last: Option<ChannelState>,
}

impl<M: Membership> StateChanges<M> {
    /// Returns the next value; `None` when this member has ended. Dropping the future loses nothing.
    pub async fn next(&mut self) -> Option<ChannelState> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl<M: Membership> Stream for StateChanges<M> {
    type Item = ChannelState;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ChannelState>> {
        while ready!(self.watch.poll_shared(cx)).is_some() {
            let state = ChannelState::of(self.shared.lock().machine.node(), &self.channel);
            if state.is_some() && state != self.last {
                self.last.clone_from(&state);
                return Poll::Ready(state);
            }
        }
        Poll::Ready(None)
    }
}

impl<M: Machine> fmt::Debug for StateChanges<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateChanges").field("channel", &self.channel).finish_non_exhaustive()
    }
}
