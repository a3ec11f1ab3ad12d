//! Gaps: the counts of messages that a member will not get. Each is sent in the place of its messages, before the next one of their
//! stream. It waits here while the stream is full, or the member is dead.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Epoch, MemberId, State};

use super::Publisher;
use crate::context::Context;
use crate::header::{Header, Intent};
use crate::links::{GAPS_MAX, Lane, Room, Tally, UNSENT};
use crate::loss_cause::LossCause;
use crate::payload::Payload;
use crate::subject::Subject;
use crate::subscriptions::Stream;
use crate::topic::{TopicId, TopicKey};

/// Maximum number of gaps of one member with their own topic. Further ones have the topic that it has subscribed to.
const TOPICS_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Gaps {
    by_member: BTreeMap<MemberId, OfProcess>,
}

struct OfProcess {
    epoch: Epoch,
    gaps: BTreeMap<Key, (Subject, u64)>,
}

type Key = (Stream, TopicKey, Intent, LossCause);

impl Gaps {
    /// Counts the messages of a payload, or of an earlier gap.
    pub(super) fn add(&mut self, cx: &Context, member: MemberId, payload: &Payload, cause: LossCause) {
        let (intent, count, cause) = match payload.header {
            // The subscriptions have not expected a job that is passed on.
            Header::Tell { .. } if payload.forwarding().is_some() => return,
            Header::Tell { intent, .. } => (intent, payload.count as u64, cause),
            Header::Gap { intent, count, cause, .. } => (intent, count.into(), cause),
            _ => return violated!("only messages without a response leave a gap"),
        };
        let (Some(subject), Some(epoch)) = (&payload.subject, cx.latest_epoch_of(member)) else { return };
        let process =
            self.by_member.entry(member).or_insert_with(|| OfProcess { epoch, gaps: BTreeMap::new() });
        if process.epoch != epoch {
            *process = OfProcess { epoch, gaps: BTreeMap::new() };
        }
        let table = cx.topics_of(member);
        let mut subject = Subject { schema: None, ..subject.clone() };
        let key = |topic: &TopicId| (table.stream_of(topic), topic.raw(), intent, cause);
        if process.gaps.len() >= TOPICS_MAX
            && !process.gaps.contains_key(&key(&subject.topic))
            && table.get(subject.topic.raw()).is_none()
        {
            let parents = subject.topic.parents();
            let Some(at) = parents.iter().rposition(|&parent| table.get(parent).is_some()) else { return };
            subject = Subject::new(&TopicId::with_parents(parents[at], parents[..at].iter().copied()), "");
        }
        let (_, total) = process.gaps.entry(key(&subject.topic)).or_insert((subject, 0));
        *total = total.saturating_add(count);
    }

    /// Queues the gaps of one stream of a member, or of all.
    #[inline]
    pub(super) fn send(&mut self, cx: &mut Context, member: MemberId, stream: Option<Stream>) {
        if !self.by_member.is_empty() {
            for (stream, gap) in self.take(cx, member, |_, other| stream.is_none_or(|stream| stream == other))
            {
                cx.sort_streams(member);
                let (links, link_cx) = cx.split_links();
                links.push_to_stream(link_cx, member, stream, gap);
            }
        }
    }

    /// Removes the gaps of the streams that match, and returns their records with their present streams.
    fn take(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        mut matches: impl FnMut(&mut Context, Stream) -> bool,
    ) -> Vec<(Stream, Payload)> {
        let Some(process) = self.by_member.get_mut(&member) else { return Vec::new() };
        let (epoch, mut records) = (process.epoch.get(), Vec::new());
        let taken: Vec<_> = process.gaps.extract_if(.., |key, _| matches(cx, key.0)).collect();
        if process.gaps.is_empty() {
            self.by_member.remove(&member);
        }
        for ((_, topic, intent, cause), (subject, count)) in taken {
            let header =
                Header::Gap { topic, intent, count: u32::try_from(count).unwrap_or(u32::MAX), cause, epoch };
            records.push((
                cx.topics_of(member).stream_of(&subject.topic),
                Payload::with_subject(header, subject, Bytes::new()),
            ));
        }

        records
    }
}

impl Publisher {
    /// Queues the gaps that have room, and forgets those of processes that have ended.
    pub(super) fn send_gaps(&mut self, cx: &mut Context) {
        let has_left = |member| cx.node.member_by_id(member).is_some_and(|it| it.state() == State::Left);
        self.gaps.by_member.retain(|&member, process| {
            cx.latest_epoch_of(member) == Some(process.epoch) && !has_left(member)
        });
        for member in self.live_readers(cx) {
            let has_room =
                |cx: &mut Context, stream| cx.links.room(cx.now, member, stream, None, 0) == Room::Free;
            for (stream, gap) in self.gaps.take(cx, member, has_room) {
                cx.sort_streams(member);
                let (links, link_cx) = cx.split_links();
                links.push_to_stream(link_cx, member, stream, gap);
            }
            if self.gaps.by_member.contains_key(&member) {
                self.schedule_retry(cx.now);
            }
        }
    }

    /// Makes room in the stream of a topic, by giving up the queued messages for which no sender waits. So the latest one arrives.
    /// Returns `None` if there are none.
    pub(super) fn displace(&mut self, cx: &mut Context, member: MemberId, topic: &TopicId) -> Option<Stream> {
        cx.sort_streams(member);
        let table = cx.subscriptions.table(&cx.node, member);
        let stream = table.stream_of(topic);
        let drops = |payload: &Payload| {
            payload.subject.as_ref().and_then(|it| table.find(&it.topic)).is_some_and(|it| !it.usage.waits)
        };
        let displaced = cx.links.lanes.take_unsent(member, stream, drops);
        self.give_up_unsent(cx, member, &displaced, LossCause::QueueFull);
        (!displaced.is_empty()).then_some(stream)
    }

    /// Replaces messages by gaps, and lets the next flush fail.
    pub(super) fn give_up_unsent(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        payloads: &[Payload],
        cause: LossCause,
    ) {
        for payload in payloads {
            self.gaps.add(cx, member, payload, cause);
            cx.links.lose(member, Tally::of(payload.cargo, payload.count as u64), cause);
        }
    }

    fn live_readers(&self, cx: &Context) -> Vec<MemberId> {
        self.gaps.by_member.keys().copied().filter(|&member| cx.can_talk(member)).collect()
    }

    /// Returns whether a live member has yet to confirm a gap.
    pub(crate) fn has_gaps(&self, cx: &Context) -> bool {
        !self.live_readers(cx).is_empty()
            || cx.links.has_pending(Lane::Bulk, |it| matches!(it.header, Header::Gap { .. }))
    }

    /// Counts the messages that have ended with the session of a process, if that may still run.
    pub(crate) fn on_dropped(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        epoch: Epoch,
        payloads: &[Payload],
    ) {
        if cx.latest_epoch_of(member) != Some(epoch) {
            return;
        }
        let mut earlier = Gaps::default();
        let gaps = if cx.links.has_session(member) { &mut earlier } else { &mut self.gaps };
        for payload in payloads {
            gaps.add(cx, member, payload, LossCause::SessionEnded);
        }
        for (stream, gap) in earlier.take(cx, member, |_, _| true) {
            cx.sort_streams(member);
            let (links, link_cx) = cx.split_links();
            links.push_ahead(link_cx, member, stream, gap);
        }
        self.schedule_retry(cx.now);
    }

    /// Gives up all unsent messages, because the time of a leave is over, and sends each receiver a [farewell](crate::links).
    pub(crate) fn give_up(&mut self, cx: &mut Context) {
        let members: BTreeSet<MemberId> =
            cx.links.receivers().into_iter().chain(self.live_readers(cx)).collect();
        for member in members {
            let unsent = cx.links.withdraw_messages(member);
            self.give_up_unsent(cx, member, &unsent, LossCause::SenderLeft);
            let mut entries = Vec::new();
            let mut add = |cx: &mut Context, packet: u64, gaps: &mut Gaps| {
                let records = gaps.take(cx, member, |_, _| true);
                entries.extend(
                    records.iter().filter_map(|(_, gap)| postcard::to_vec(&(packet, &gap.encode()[..])).ok()),
                );
            };
            // The last ones first, because the earlier ones may still arrive.
            add(cx, UNSENT, &mut self.gaps);
            for (packet, payloads) in cx.links.unconfirmed_messages(member).into_iter().rev() {
                let mut gaps = Gaps::default();
                for payload in &payloads {
                    gaps.add(cx, member, payload, LossCause::SenderLeft);
                }
                add(cx, packet, &mut gaps);
            }
            entries.truncate(GAPS_MAX);
            self.farewells.add(cx, member, entries);
        }
        self.send_farewells(cx);
    }
}
