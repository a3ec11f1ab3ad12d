//! Public types implement the traits that the Rust API guidelines ask for. It is enough that this file compiles.

use std::error::Error;
use std::fmt::Debug;
use std::hash::Hash;

const fn is_shareable<T: Debug + Send + Sync>() {}
const fn is_comparable<T: Debug + Send + Sync + Clone + Eq>() {}
const fn is_map_key<T: Debug + Send + Sync + Clone + Eq + Hash>() {}
const fn is_error<T: Error + Send + Sync + 'static>() {}
const fn has_default<T: Default>() {}

macro_rules! check {
    ($check:ident: $($type:ty),* $(,)?) => {
        const _: () = { $($check::<$type>();)* };
    };
}

mod sans_io {
    use swim_core::*;

    use super::{has_default, is_comparable, is_error, is_map_key, is_shareable};

    check!(is_shareable: Node, Checked<Node>, Member<'_>, Members<'_>, MissingMember, Metrics, StreamInput<'_>);
    check!(is_shareable: Key, Keyring, Identity, OperatorKey);
    check!(is_comparable: Ban, Channel<'_>, Config, Entry, Event, Fact, JoinStatus, Roster, Stats, Transmit);
    check!(is_map_key: Addr, ClusterId, Contact, DropReason, Epoch, Instant, JoinFailure, Local, MemberId);
    check!(is_map_key: MetricKind, Name, Peer, State, StreamId);
    check!(is_error: ConfigError, InvalidDocument, InvalidKey, InvalidName, JoinError, JoinFailure);
    check!(is_error: KeyringError, Lost, RegisterError, RestoreError, SnapshotError);
    check!(has_default: Config, Epoch, Instant, Load, Metrics, Roster, Stats);
}

/// The types that all adapters have.
macro_rules! common {
    () => {
        use self::error::*;
        use self::machine::{Limits, Options, Sockets};
        use self::status::IoStats;
        use self::stream::*;
        use super::{has_default, is_comparable, is_error, is_map_key, is_shareable};

        check!(is_shareable: Builder, Events, Handle, Identity, Key, Options<Node>, Sockets, StateChanges, Watch);
        check!(is_shareable: talk::Builder, Handle<talk::Talk>, talk::Lease, talk::Locks, talk::OwnStore);
        check!(is_shareable: Requests<u8, u8>, StoreChanges, Subscription<u8>);
        check!(is_comparable: Ban, ChannelState, IoStats, Limits, talk::TypedDelivery<u8>);
        check!(is_map_key: Value);
        check!(is_error: BindError, DocumentFileError, Error, IdentityError, InvalidEndpoint, KeyFileError);
        check!(is_error: talk::CallError, FlushError, talk::LockError, Loss, StoreError);
        check!(is_error: SendError, server::RecvError, server::SendError);
        check!(has_default: IoStats, Limits, Options<Node>, server::Options);
    };
}

mod blocking {
    use adapter_std::*;

    common!();
    check!(is_map_key: server::Credentials, swim_driver::Endpoint, swim_driver::HostPort, swim_driver::Source);
}

mod on_smol {
    use adapter_smol::*;

    common!();
    check!(is_shareable: Changes, Task<()>, WeakHandle, server::Client, server::Server);
}

mod on_tokio {
    use adapter_tokio::*;

    common!();
    check!(is_shareable: Changes, Task<()>, WeakHandle, server::Client, server::Server);
}
