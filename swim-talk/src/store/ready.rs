//! The wait of a program until the copies have what existed when it asked.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem::{self, Discriminant};

use swim_core::internal::NodeInternals as _;
use swim_core::{JoinStatus, MemberId};

use crate::context::{Context, Ready};
use crate::store::replica::Version;
use crate::store::{Store, StoreError, StoreStatus, carriers};

/// Maximum number of programs that wait for the copies. Some may have given up.
const WAITING_MAX: usize = 65_536;

/// State of one wait for the copies of key-values; see [`Talk::poll_stores`](crate::Talk::poll_stores).
#[derive(Clone, Debug, Default)]
pub struct StoresWait {
    /// Versions that live members had announced at its start, or at the join, as far as they are missing.
    missing: Option<BTreeMap<MemberId, Version>>,
    outlasts_failed_join: bool,
}

impl StoresWait {
    /// Returns a wait that goes on while no seed responds, for a program with its own timeout.
    #[must_use]
    pub fn until_joined() -> Self {
        Self { outlasts_failed_join: true, ..Self::default() }
    }
}

#[derive(Default)]
pub(super) struct Waiting {
    /// Numbers for `poll_ready`.
    numbers: Vec<u64>,

    /// What the waits depend on, when they were last polled.
    seen: Progress,
}

budgets!(Waiting { returns: [numbers], stays: [seen] });

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Progress {
    updates: u64,
    members: u64,
    join: Option<Discriminant<JoinStatus>>,
    awaits_departed: bool,
}

impl Store {
    /// Returns `None` if the copies are ready, and otherwise the number for `poll_ready`.
    pub(crate) fn poll_ready(
        &mut self,
        cx: &mut Context,
        wait: &mut StoresWait,
    ) -> Result<Option<u64>, StoreError> {
        match cx.node.join_status() {
            JoinStatus::Joining { .. } => return Ok(Some(self.wait(cx))),
            JoinStatus::Failed(_) if wait.outlasts_failed_join => return Ok(Some(self.wait(cx))),
            JoinStatus::Failed(_) => return Err(StoreError::NotJoined),
            _ => {}
        }
        let missing = wait.missing.get_or_insert_with(|| {
            let announced =
                |member| Some((swim_core::Member::name(&member).id(), carriers::announced(&member)?));
            cx.node.members().filter_map(announced).collect()
        });
        let mut refused = None;
        let mut is_behind = false;
        missing.retain(|&member, version| {
            let copy = self.copies.version(member);
            if copy.is_some_and(|copy| copy.run == version.run && copy.number >= version.number) {
                return false;
            }
            match self.status(cx, member) {
                StoreStatus::Behind => is_behind = true,
                StoreStatus::Refused if cx.is_live(member) => refused = Some(member),
                // The owner has restarted or departed.
                _ => return false,
            }
            true
        });
        // A member whose own store is refused may be the only one to ask.
        if is_behind || refused.is_none() && self.awaits_departed(cx) {
            return Ok(Some(self.wait(cx)));
        }
        let refused =
            refused.or_else(|| self.fetcher.refused().map(|(owner, _)| owner).find(|&it| !cx.is_live(it)));
        refused.map_or(Ok(None), |member| Err(StoreError::Refused { member }))
    }

    fn wait(&mut self, cx: &mut Context) -> u64 {
        if self.waiting.numbers.len() >= WAITING_MAX {
            // Those that still wait ask again.
            cx.ready.extend(self.waiting.numbers.drain(..).map(Ready::Stores));
        }
        self.wake_waiting(cx);
        self.waiting.seen = self.progress(cx);
        let number = cx.next_id();
        self.waiting.numbers.push(number);
        number
    }

    /// Lets the programs that wait ask again, if anything has changed for them.
    pub(super) fn wake_waiting(&mut self, cx: &mut Context) {
        if !self.waiting.numbers.is_empty() && self.waiting.seen != self.progress(cx) {
            cx.ready.extend(mem::take(&mut self.waiting.numbers).into_iter().map(Ready::Stores));
        }
    }

    fn awaits_departed(&self, cx: &Context) -> bool {
        self.fetcher.is_new() && carriers::holders(cx).next().is_some()
    }

    fn progress(&self, cx: &Context) -> Progress {
        Progress {
            updates: cx.stats.store_updates_received + cx.stats.store_updates_rejected,
            members: cx.node.internal_version(),
            join: Some(mem::discriminant(&cx.node.join_status())),
            awaits_departed: self.awaits_departed(cx),
        }
    }
}
