//! Released names that the documentation hides still compile. `.ci/semver` sees neither the items that the last release has
//! hidden, nor re-exports from other crates.

#![allow(deprecated, unused_imports, reason = "the names only have to exist")]

/// The names that an adapter exported by globs until 0.8.
macro_rules! reexports {
    ($($adapter:ident),*) => {$(
        const _: () = {
            use $adapter::{AcceptedLink, Addr, Ban, BanOutcome, Bound, BrokenLink, CHANNELS_MAX,
                CHANNEL_NAME_MAX, Channel, Checked, ClusterId, Config, ConfigError, Contact, Coordinate,
                Document, DropReason, ENDED_PEERS, Entry, Epoch, Event, Fact, Histogram, IDENTITY, Identity,
                Incarnation, Instant, InvalidDocument, InvalidKey, InvalidName, JoinError, JoinFailure,
                JoinStatus, Journal, JournalInput, Key, KeyFingerprint, KeyId, Keyring, KeyringError,
                LOST_PEERS, Link, Load, Local, Lost, Machine, Member, MemberId, Members, Membership,
                MetricKind, Metrics, MissingMember, Mode, Name, Node, Operator, OperatorKey, Origin,
                PLAIN_MAX, Peer, REGISTERS_MAX, REGISTER_BYTES_MAX, Record, RegisterError, RestoreError,
                Roster, SeedList, SetRegisters, Snapshot, SnapshotError, SnapshotWriter, State, Stats,
                StreamId, StreamInput, Suite, Told, Transmit, ZONE, ZONE_MAX, is_reserved,
                read_zone};
        };
        const _: () = {
            use $adapter::talk::{Answer, AnswerError, Answered, Answers, Ask, Bytes, CallError,
                CallErrorKind, CallEvent, CallId, CallOptions, ClaimId, ClaimState, CodecError, Deliveries,
                Delivery, Dest, Fault, FaultKind, FlushError, FlushId, Form, Format, FormatName, Inbox,
                InboxId, Incoming, InvalidTrace, InvalidVoterFile, Lease, Load, LockConfig, LockError,
                LockInfo, LockSettings, LockStatus, Locks, Loss, Matching, MemberStore, Message,
                MessageLoss, Notice, OwnStore, OwnedDest, OwnedKey, Postcard, Raw, RawResponse, Received,
                Reply, Request, RequestId, Requests, Response, ResponseError, ResponseSender, Schema,
                SendError, SenderSchema, ShardKey, Stamp, StoreChange, StoreChanges, StoreConfig,
                StoreError, StoreStatus, StoreUsage, StoreView, StoreWrite, StoresWait, SubscribeOptions,
                Subscription, Talk, TalkConfig, TalkConfigError, TalkStats, TellError, To, Topic, TopicId,
                TraceContext, TypedCall, TypedCallEvent, TypedDelivery, TypedInbox, TypedReply,
                TypedRequest, TypedSendError, TypedService, Unconfirmed, VoterRecord, VoterState, WatchId,
                WhenFull, is_reserved, options};
        };
    )*};
}

reexports!(adapter_sim, adapter_smol, adapter_std, adapter_tokio);

/// The asynchronous adapters export these, too.
macro_rules! async_reexports {
    ($($adapter:ident),*) => {$(
        const _: () = {
            use $adapter::talk::{Call, Replies, Responses};
        };
    )*};
}

async_reexports!(adapter_sim, adapter_smol, adapter_tokio);

#[test]
fn a_node_has_its_hidden_methods() {
    use swim_core::Node;

    let _ = Node::send_payload;
    let _ = Node::next_payload;
    let _ = Node::open_links;
    let _ = Node::dial_link;
    let _ = Node::accept_link;
    let _ = Node::link_frame;
    let _ = Node::read_link;
    let _ = Node::random;
    let _ = Node::keep_journal;
    let _ = Node::internal_version;
    let _ = Node::heard_deaths;
    let _ = Node::is_presumed_first;
    let _ = Node::has_lost_peers;
    let _ = Node::doubts_failure_of;
    let _ = Node::time_in_contact;
    let _ = Node::unconfirmed_channels_until;
    let _ = Node::watches;
}

#[test]
fn a_talk_has_its_hidden_methods() {
    use adapter_std::talk::Talk;

    let _ = Talk::next_discard_warning;
    let _ = Talk::name_inbox;
    let _ = Talk::report_unreadable;
    let _ = Talk::take_call_warning;
    let _ = Talk::carries_messages;
    let _ = Talk::take_deliveries;
    let _ = Talk::confirm_reading;
    let _ = Talk::next_schema_mismatch;
    let _ = Talk::wait_for_stores;
    let _ = Talk::next_store_warning;
    let _ = Talk::next_join_warning;
    let _ = Talk::has_claims;
    let _ = Talk::next_lock_warning;
    let _ = Talk::silent;
    let _ = Talk::speak;
}
