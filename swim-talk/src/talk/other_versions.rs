//! Warns once of each member with another [version](crate::version) of messaging.

use alloc::collections::BTreeSet;
use alloc::format;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::context::Context;
use crate::version::{OTHER_VERSION, has_other_version};

/// Minimum time between two searches of all members.
const SEARCH_INTERVAL: Duration = Duration::from_secs(1);

/// The live members of another version, each of which has caused one warning.
#[derive(Default)]
pub(super) struct OtherVersions {
    members: BTreeSet<MemberId>,
    /// Time of the last search, and the [`Node::version`](swim_core::Node::version) then.
    searched: (Instant, u64),
}

impl OtherVersions {
    /// Needs no deadline, because the node has one in each probe interval.
    pub(super) fn handle_timeout(&mut self, cx: &mut Context) {
        let (at, version) = self.searched;
        if version == cx.node.version() || cx.now.since(at) < SEARCH_INTERVAL || !cx.can_talk(cx.id) {
            return;
        }
        self.searched = (cx.now, cx.node.version());
        let members = cx.node.members().filter(has_other_version).map(|member| member.name().id()).collect();
        let before = core::mem::replace(&mut self.members, members);
        for &member in self.members.difference(&before) {
            let lacks = "Until then, the two exchange no messages, calls, key-values or locks";
            cx.warn(format!("{} {OTHER_VERSION}. {lacks}", cx.quoted_name(member)));
        }
    }
}
