//! The names that each adapter exports, by the place where it does.
//!
//! An adapter imports these modules with globs, and adds the functions that start a member on its runtime. A blocking adapter
//! has its own handle and streams.

/// The front page of each adapter.
pub mod root {
    pub use swim_core::{
        Addr, Config, Contact, Event, Fact, Keyring, Machine, Member, MemberId, Name, Node, Peer, Roster,
        State,
    };

    pub use crate::clock::{epoch_now, seed};
    pub use crate::{Ban, ChannelState, Error, Identity, Key, Value};
}

/// The rest of the front page of an adapter for async code.
pub mod asynchronous {
    pub use crate::{Change, Events, Handle, Task, Transport, WeakHandle};
}

/// Errors that methods return. With `?`, those of a handle convert into the `Error` of the crate.
pub mod error {
    pub use swim_core::{
        ConfigError, InvalidDocument, InvalidKey, InvalidName, JoinError, JoinFailure, KeyringError, Lost,
        RegisterError,
    };
    #[cfg(feature = "talk")]
    pub use swim_talk::{
        CodecError, FlushError, InvalidTrace, Loss, SendError, StoreError, TalkConfigError, Unconfirmed,
    };

    pub use crate::{BindError, DocumentFileError, Elapsed, IdentityError, InvalidEndpoint, KeyFileError};
}

/// Results of queries: counters, and the state of members, key-values and locks.
pub mod status {
    pub use swim_core::{BanOutcome, DropReason, Entry, Histogram, Incarnation, JoinStatus, Metrics, Stats};
    #[cfg(feature = "talk")]
    pub use swim_talk::{LockInfo, LockSettings, LockStatus, StoreStatus, StoreUsage, TalkStats, VoterState};

    pub use crate::IoStats;
}

/// For a node that you build yourself, or any other state machine.
pub mod machine {
    pub use swim_core::{
        ClusterId, Epoch, Instant, KeyId, Local, Membership, Mode, SetRegisters, StreamId, StreamInput,
        Transmit,
    };

    #[cfg(feature = "talk")]
    pub use crate::talk::options;
    pub use crate::{Limits, Options, Sockets};
}

/// Streams and futures that methods of a handle return.
pub mod stream {
    #[cfg(feature = "talk")]
    pub use crate::talk::{Call, Requests, Responses, StoreChanges, Subscription};
    pub use crate::{Changes, StateChanges, Watch};
}

/// The module `talk` of each adapter.
#[cfg(feature = "talk")]
pub mod talk {
    pub use swim_talk::{
        Bytes, CallError, CallErrorKind, CallOptions, Dest, Format, FormatName, LockError, OwnedDest,
        Postcard, Raw, Request, RequestId, Schema, ShardKey, Stamp, StoreChange, StoreConfig, StoreWrite,
        SubscribeOptions, Talk, TalkConfig, Topic, TopicId, TraceContext, WhenFull,
    };
    #[cfg(feature = "json")]
    pub use swim_talk::{Json, LossyJson};

    pub use crate::talk::{
        Incoming, LockConfig, MemberStore, OwnStore, Received, Response, TypedCallEvent, TypedDelivery,
    };
}

/// The rest of the module `talk` of an adapter for async code.
#[cfg(feature = "talk")]
pub mod asynchronous_talk {
    pub use crate::talk::{Lease, Locks, ResponseSender};
}
