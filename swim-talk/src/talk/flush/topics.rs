//! A flush also waits until each live member knows the topics that this one has opened.
//!
//! Gossip gives no confirmation. So the flush sends each changed register to each member that has not confirmed it, in a datagram.
//! If that stays without a response, it uses their session. Nothing is sent until a flush needs it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, MemberId};

use crate::context::Context;
use crate::header::Header;
use crate::links::Lane;
use crate::payload::Payload;
use crate::subscriptions::{REGISTERS, can_talk, is_leaving, version_of};

/// Delay before the registers are sent again, doubled each time up to the maximum.
const RETRY: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(1);
/// Number of datagrams after which the session is used, too.
const DATAGRAMS_FIRST: u32 = 3;

#[derive(Default)]
pub(in crate::talk) struct TopicConfirmations {
    /// For each register that not all members have confirmed, the version at which an inbox was last opened.
    opened: BTreeMap<u8, u64>,
    /// The latest version of those that each member has confirmed.
    confirmed: BTreeMap<(MemberId, u8), u64>,
    /// Time of the next round, and the number of earlier ones.
    next_round: Option<(Instant, u32)>,
}

/// Returns the registers with this member's topics.
fn registers(cx: &Context) -> impl Iterator<Item = (u8, &[u8])> {
    (0..).zip(REGISTERS).map_while(|(register, key)| Some((register, cx.node.local().register(key)?)))
}

impl TopicConfirmations {
    /// Records the registers that a new inbox has changed. `before` is the last version before it.
    pub(in crate::talk) fn on_opened(&mut self, cx: &Context, before: u64) {
        let versions = registers(cx).filter_map(|(register, value)| Some((register, version_of(value)?)));
        self.opened.extend(versions.filter(|&(_, version)| version > before));
    }

    /// Returns the version that a new flush waits for, if any.
    pub(super) fn goal(&self) -> Option<u64> {
        self.opened.values().copied().max()
    }

    /// Returns the members that may not know the topics of this version.
    pub(super) fn lacking(&self, cx: &Context, goal: u64) -> impl Iterator<Item = MemberId> {
        // A leave has removed the topics.
        let others = cx.others().filter(|it| cx.is_running() && can_talk(it) && !is_leaving(it));
        others
            .map(|member| member.name().id())
            .filter(move |&member| self.missing(member, goal).next().is_some())
    }

    fn missing(&self, member: MemberId, goal: u64) -> impl Iterator<Item = u8> {
        let lacks = move |&(&register, &opened): &(&u8, &u64)| {
            self.confirmed.get(&(member, register)) < Some(&opened.min(goal))
        };
        self.opened.iter().filter(lacks).map(|(&register, _)| register)
    }

    /// Sends the registers if that is due. `goal` is the latest version that an open flush waits for.
    pub(super) fn request(&mut self, cx: &mut Context, goal: Option<u64>) {
        let Some(goal) = goal.filter(|_| !cx.is_joining()) else {
            self.next_round = None;
            return;
        };
        let (at, rounds) = self.next_round.unwrap_or((cx.now, 0));
        if cx.now < at {
            return;
        }
        self.next_round = Some((cx.now + RETRY_MAX.min(RETRY * (1 << rounds.min(8))), rounds + 1));
        let epoch = cx.node.local().epoch().get();
        let record = |(register, value)| {
            Payload::new(Header::ConfirmTopics { register, epoch }, Bytes::copy_from_slice(value))
        };
        let records: Vec<Payload> = registers(cx).map(record).collect();
        for member in self.lacking(cx, goal).collect::<Vec<_>>() {
            let is_queued = cx
                .links
                .pending((member, Lane::Quick))
                .any(|it| matches!(it.header, Header::ConfirmTopics { .. }));
            for record in self.missing(member, goal).filter_map(|register| records.get(usize::from(register)))
            {
                cx.node.send_payload(member, &record.encode());
                if rounds >= DATAGRAMS_FIRST && !is_queued {
                    let _sent = cx.send(member, Lane::Quick, record.clone());
                }
            }
        }
    }

    /// Starts the rounds again for a new flush.
    pub(super) fn restart(&mut self) {
        self.next_round = None;
    }

    pub(in crate::talk) fn on_known(&mut self, cx: &Context, from: MemberId, register: u8, version: u64) {
        if self.opened.contains_key(&register) && cx.is_live(from) {
            let confirmed = self.confirmed.entry((from, register)).or_default();
            *confirmed = version.max(*confirmed);
        }
    }

    /// Records that all members know this version. A later member learns it when it joins.
    pub(super) fn on_all_known(&mut self, goal: u64) {
        self.opened.retain(|_, opened| *opened > goal);
        self.confirmed.retain(|(_, register), _| self.opened.contains_key(register));
    }

    pub(in crate::talk) fn on_members_changed(&mut self, cx: &Context) {
        self.confirmed.retain(|&(member, _), _| cx.is_live(member));
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.next_round.map(|(at, _)| at)
    }
}
