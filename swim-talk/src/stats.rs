//! Counters and gauges for monitoring.

macro_rules! counters {
    ($($(#[$doc:meta])+ $name:ident),+ $(,)?) => {
        /// Counters of messages, calls and links, and of each limit that was reached. They never decrease.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        #[non_exhaustive]
        pub struct TalkStats {
            $($(#[$doc])+ pub $name: u64,)+
        }

        impl TalkStats {
            /// Returns all counters with their names.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($name), self.$name)),+].into_iter()
            }
        }
    };
}

counters! {
    /// Messages received, including requests and responses.
    messages_received,
    /// Messages queued for other members, including requests and responses.
    messages_sent,
    /// Links established, in either direction.
    links_opened,
    /// Links that broke. Their messages continue on the next one.
    links_broken,
    /// Links that made no progress, and were replaced.
    links_replaced,
    /// Links rejected because of a limit, or because of another version of messaging.
    links_refused,
    /// Tunnels that this member has opened for two others that cannot reach each other.
    tunnels_relayed,
    /// Messages lost because their receiver has restarted or stayed dead, and forwarded ones that have run in circles.
    messages_lost,
    /// Long messages of which only a part was received, because their sender has ended.
    messages_cut,
    /// Messages refused because a queue or an inbox was full.
    queues_full,
    /// Broadcasts and updates of key-values that were forwarded for other members.
    messages_forwarded,
    /// Received messages that exceeded [`TalkConfig::max_message`](crate::TalkConfig::max_message).
    messages_too_long,
    /// Links aborted because of a malformed frame or message.
    links_malformed,
    /// Received messages with an unknown or invalid header.
    headers_unknown,
    /// Received messages without an inbox for their topic.
    topics_unknown,
    /// Messages dropped because an inbox was full.
    inboxes_full,
    /// Messages that an inbox has missed.
    messages_missed,
    /// Received messages and requests that are no values of the type of their topic.
    messages_unreadable,
    /// Told messages whose handler has failed.
    jobs_failed,
    /// Told messages that no handler has finished, because their service has ended, this member has left, or after an hour.
    jobs_dropped,
    /// Requests rejected: with `Busy`, or because no inbox serves the topic.
    requests_refused,
    /// Requests to any member that went back to their caller, because all handlers were busy.
    requests_returned,
    /// Responses that match no open call: late, repeated, or from another member.
    answers_unexpected,
    /// Calls ended because the program did not read the parts of a response.
    replies_unread,
    /// Updates of other members' stores that were applied.
    store_updates_received,
    /// Updates and requests of other members' stores that were malformed or exceeded a limit.
    store_updates_rejected,
    /// Messages of the protocol, such as credits, cancellations and lock renewals, that were not queued: their member was
    /// unreachable, or their reserve was full.
    protocol_messages_unsent,
}

/// The calls and requests that a member has at the moment, on all topics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    /// Calls of this member that no member has accepted yet.
    pub calls_waiting: usize,
    /// Requests and told messages that this member has accepted, and that wait for a handler.
    pub requests_waiting: usize,
    /// Handlers that run, including blocking ones whose calls have ended.
    pub handlers_running: usize,
}

pub(crate) fn count(counter: &mut u64) {
    *counter = counter.saturating_add(1);
}
