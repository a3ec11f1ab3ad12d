//! What only the other crates of swim need. It can change in any release.

use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::internal::share_methods;
use swim_core::{Instant, MemberId, RegisterError, StreamId};

use crate::codec_error::CodecError;
use crate::dest::{Dest, OwnedDest, SendError};
use crate::inbox::SubscribeOptions;
pub use crate::message::Deliveries;
use crate::message::{InboxId, RequestId, Stamp};
use crate::store::StoreError;
use crate::talk::Talk;
pub use crate::topic::NAME_MAX;
use crate::topic::TopicId;
pub use crate::version::{VERSION, has_other_version};

share_methods! {
    trait TalkInternals for Talk {

        fn has_claims(self: &Self) -> bool;
        fn wait_for_stores(self: &mut Self) -> Result<Option<u64>, StoreError>;
        fn tell_named(self: &mut Self, now: Instant, to: Dest<'_>, topic: TopicId, name: &str, body: Bytes) -> Result<usize, SendError>;
        fn broadcast_named(self: &mut Self, now: Instant, topic: TopicId, name: &str, body: Bytes) -> Result<Stamp, SendError>;
        fn take_deliveries(self: &mut Self, now: Instant, inbox: InboxId, deliveries: &mut Deliveries);
        fn confirm_reading(self: &mut Self, now: Instant, inbox: InboxId);
        fn open_named(self: &mut Self, now: Instant, topics: &[(TopicId, &str)], options: SubscribeOptions) -> Result<InboxId, RegisterError>;
        fn keep_dest(self: &mut Self, now: Instant, to: Dest<'_>, topic: TopicId) -> Result<OwnedDest, SendError>;
        fn report_unreadable(self: &mut Self, inbox: InboxId, from: MemberId, why: &CodecError);
        fn carries_messages(self: &Self, stream: StreamId) -> bool;
        fn has_backlog(self: &mut Self, inbox: InboxId) -> bool;
        fn running_requests(self: &Self) -> Vec<RequestId>;
    }
}

share_methods! {
    trait SubscribeInternals for SubscribeOptions {
        fn messages_only(self: Self) -> Self;
        fn tells_as_requests(self: Self) -> Self;
    }
}
