//! The data of a call that lasts through all its states.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Epoch, Instant, MemberId};

use super::options::{CallEvent, CallOptions};
use super::policy::CrashLimit;
use super::state::State;
use super::unbound::Group;
use crate::call_error::CallError;
use crate::dest::OwnedDest;
use crate::owners::ShardKey;
use crate::parts::ReceivedParts;
use crate::subscriptions::Receivers;
use crate::topic::TopicId;

/// A call of the program.
#[cfg_attr(test, derive(Clone))]
pub(super) struct Call {
    pub(super) state: State,
    pub(super) to: Callee,
    pub(super) origin: Origin,
    pub(super) topic: TopicId,
    pub(super) body: Bytes,
    pub(super) options: CallOptions,
    pub(super) deadline: Instant,
    /// Time until which the call waits for a member that serves the topic.
    pub(super) handler_deadline: Instant,
    /// Set once the call has waited for a busy member. It then waits until its deadline, whatever happens to that member.
    pub(super) has_waited_for_slot: bool,
    /// Members at which the request was lost. It may have run there, whatever others respond.
    pub(super) lost: Vec<MemberId>,
    pub(super) crash_limit: CrashLimit,
    /// Members that have responded in parts.
    pub(super) parts: BTreeMap<MemberId, ReceivedParts>,
}

/// The destination of a call, with the fields that only this destination needs.
#[cfg_attr(test, derive(Clone))]
pub(super) enum Callee {
    One {
        member: MemberId,
        /// The error of the last attempt, if the member had no handler, or was no longer live by then.
        rejection: Option<CallError>,
    },
    Any(AnyMember),
    Owner(Owner),
    Many(Filter),
}

#[cfg_attr(test, derive(Clone))]
pub(super) struct AnyMember {
    pub(super) filter: Filter,
    /// Members that have rejected the request, and are not asked again.
    pub(super) tried: Vec<MemberId>,
    /// Number of members that were busy or could not be reached.
    pub(super) tries: usize,
    /// Position among the calls to any member on its topic.
    pub(super) position: u64,
}

#[cfg_attr(test, derive(Clone))]
pub(super) struct Owner {
    pub(super) key: ShardKey,
    /// Owners that have no handler, and are skipped until no other one is left.
    pub(super) tried: Vec<MemberId>,
    pub(super) rejection: Option<Rejection>,
    /// The receivers at the last attempt, if that has found no owner.
    pub(super) during_outage: Option<Arc<Receivers>>,
}

/// The last rejection by the owner of a key.
#[cfg_attr(test, derive(Clone))]
pub(super) struct Rejection {
    pub(super) member: MemberId,
    /// After a restart, the member may accept the request.
    pub(super) epoch: Option<Epoch>,
    pub(super) error: CallError,
}

/// Restricts the members that a call may ask.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(super) struct Filter {
    /// The members that may be asked; `None` for all.
    pub(super) among: Option<Vec<MemberId>>,
    /// The destination that selects them again at each attempt, unless its condition was borrowed.
    pub(super) selection: Option<OwnedDest>,
}

/// The receiver of a call's replies.
#[cfg_attr(test, derive(Clone))]
pub(super) enum Origin {
    Program(Replies),
    /// The program reads no more replies, so the call is removed at its end.
    Detached,
}

#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(super) struct Replies {
    pub(super) unread: VecDeque<CallEvent>,
    /// Cleared when the program finds no reply: the next one must wake it.
    pub(super) is_woken: bool,
}

impl Call {
    pub(super) fn new(now: Instant, to: Callee, topic: TopicId, body: Bytes, options: CallOptions) -> Self {
        Self {
            state: State::Routing,
            to,
            origin: Origin::Program(Replies::default()),
            topic,
            body,
            options,
            deadline: now + options.timeout,
            handler_deadline: now + options.wait_for_handler.min(options.timeout),
            has_waited_for_slot: false,
            lost: Vec::new(),
            crash_limit: CrashLimit::default(),
            parts: BTreeMap::new(),
        }
    }

    pub(super) fn started(&self) -> Instant {
        self.deadline - self.options.timeout
    }

    /// Returns whether a cancellation only detaches the call, so that it still sends the requests that no member has accepted.
    pub(super) fn outlives_cancellation(&self) -> bool {
        // All members should do the work, also those that are slower to reach than the first to respond. A single request that still
        // waits here is dropped, which sheds load. A stalled stream would keep the growth of its window until its deadline.
        self.options.runs_to_end
            && matches!(self.to, Callee::Many(_))
            && self.parts.values().all(|parts| parts.reserved() == 0)
    }

    /// Returns the group of the calls that can go to the same members.
    pub(super) fn group(&self) -> Group {
        let among = self.to.among().map(Vec::from);
        Group { topic: self.topic.raw(), among, except: self.to.tried().into() }
    }
}

impl Callee {
    pub(super) fn any(filter: Filter, position: u64) -> Self {
        Self::Any(AnyMember { filter, tried: Vec::new(), tries: 0, position })
    }

    pub(super) fn owner(key: ShardKey) -> Self {
        Self::Owner(Owner { key, tried: Vec::new(), rejection: None, during_outage: None })
    }

    pub(super) fn is_many(&self) -> bool {
        matches!(self, Self::Many(_))
    }

    pub(super) fn filter(&self) -> Option<&Filter> {
        match self {
            Self::Any(AnyMember { filter, .. }) | Self::Many(filter) => Some(filter),
            Self::One { .. } | Self::Owner(_) => None,
        }
    }

    /// Returns the members that may be asked; `None` for all.
    pub(super) fn among(&self) -> Option<&[MemberId]> {
        self.filter()?.among.as_deref()
    }

    /// Returns the members that are not asked again.
    pub(super) fn tried(&self) -> &[MemberId] {
        match self {
            Self::Any(AnyMember { tried, .. }) | Self::Owner(Owner { tried, .. }) => tried,
            Self::One { .. } | Self::Many(_) => &[],
        }
    }

    /// Allows the members that have rejected the request to be asked again.
    pub(super) fn clear_tried(&mut self) {
        if let Self::Any(AnyMember { tried, .. }) | Self::Owner(Owner { tried, .. }) = self {
            tried.clear();
        }
    }

    /// Returns the last rejection by a member that no other one can replace yet.
    pub(super) fn rejection(&self) -> Option<(MemberId, &CallError)> {
        match self {
            Self::One { member, rejection } => Some((*member, rejection.as_ref()?)),
            Self::Owner(owner) => {
                owner.rejection.as_ref().map(|rejection| (rejection.member, &rejection.error))
            }
            Self::Any(_) | Self::Many(_) => None,
        }
    }
}
