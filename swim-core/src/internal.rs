//! What only the other crates of swim need. It can change in any release.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{Addr, FrameWriter, KeyId, LinkMessages, MemberId};

use crate::event::Event;
use crate::machine::{Instant, StreamId};
use crate::members::view::Member;
use crate::node::Node;
pub use crate::node::commands::{Journal, JournalInput};
pub use crate::node::contact::{ENDED_PEERS, LOST_PEERS};
pub use crate::node::links::{AcceptedLink, BrokenLink, Link};

/// Declares a trait through which other crates call private methods of a type. The methods have the documentation.
#[doc(hidden)]
#[macro_export]
macro_rules! __share_methods {
    (trait $trait:ident for $type:ty {$(
        fn $name:ident $(<$($life:lifetime $(: $bound:lifetime)?),*>)? (self: $this:ty $(, $arg:ident: $arg_type:ty)*) $(-> $result:ty)?;
    )*}) => {
        #[allow(missing_docs, clippy::wrong_self_convention, reason = "they are those of the private methods")]
        pub trait $trait {$(
            fn $name $(<$($life $(: $bound)?),*>)? (self: $this $(, $arg: $arg_type)*) $(-> $result)?;
        )*}

        impl $trait for $type {$(
            #[inline]
            fn $name $(<$($life $(: $bound)?),*>)? (self: $this $(, $arg: $arg_type)*) $(-> $result)? {
                <$type>::$name(self $(, $arg)*)
            }
        )*}
    };
}
pub use __share_methods as share_methods;

share_methods! {
    trait NodeInternals for Node {
        fn unconfirmed_channels_until(self: &Self, time: Instant) -> usize;
        fn is_resolving_seeds(self: &Self) -> bool;
        fn is_presumed_first(self: &Self) -> bool;
        fn may_be_joining(self: &Self) -> bool;
        fn has_lost_peers(self: &Self) -> bool;
        fn doubts_failure_of(self: &Self, member: MemberId) -> bool;
        fn time_in_contact(self: &Self) -> Duration;
        fn watches(self: &Self) -> impl Iterator<Item = (StreamId, MemberId)>;
        fn dials_for_watch(self: &Self, stream: StreamId) -> bool;
        fn last_probers(self: &Self) -> impl Iterator<Item = (Member<'_>, Instant)>;
        fn last_accuser(self: &Self) -> Option<(Member<'_>, Instant)>;
        fn send_payload(self: &mut Self, to: MemberId, payload: &[u8]);
        fn next_payload(self: &mut Self) -> Option<(MemberId, Box<[u8]>)>;
        fn open_links(self: &mut Self);
        fn dial_link(self: &mut Self, peer: MemberId) -> Option<(Link, Addr)>;
        fn accept_link(self: &mut Self) -> Option<AcceptedLink>;
        fn link_frame<'a>(self: &'a mut Self, link: &mut Link, buf: &'a mut Vec<u8>) -> Option<FrameWriter<'a>>;
        fn read_link<'a, 'b: 'a>(self: &mut Self, link: &'a mut Link, input: &mut &'b mut [u8]) -> Result<Option<LinkMessages<'a>>, BrokenLink>;
        fn random(self: &mut Self) -> u64;
        fn keep_journal(self: &mut Self, journal: Box<dyn Journal>);
        fn internal_version(self: &Self) -> u64;
        fn restarted_at(self: &Self, member: MemberId) -> Option<Instant>;
        fn started(self: &Self) -> Instant;
        fn heard_deaths(self: &Self) -> u64;
        fn on_key_mismatch(self: &mut Self, sender: MemberId, key: Option<KeyId>);
    }
}

share_methods! {
    trait EventInternals for Event {
        fn hide_loss_report(self: Self) -> Self;
    }
}
