//! State channels: values that belong to the cluster. Each member holds the last write to each channel, whoever made it.
//!
//! ```text
//!  writer                                     member
//!  │ gossip: record ───────────────────────────► │  keeps the record with the larger stamp
//!  │ ◄───────────────────────── gossip: record   │  confirms the write
//!  │                                             │
//!  │ ═ stream: record, digest ═════════════════► │  the handoff, if no gossip confirms it, or at a leave
//!  │ ◄═══════════════════ records that differ ═══│
//! ```
//!
//! * **A value lasts.** A record does not depend on the row of its writer. Only a record with a larger stamp replaces it.
//! * **A write wins over what its writer has seen**, because its stamp is larger (see [`stamp`]).
//! * **A write wins over older ones that its writer had not seen**, whatever the clocks say. Records carry their age. While
//!   a write is unconfirmed, its writer gives it a new stamp whenever an older record outranks it. Confirmed writes keep
//!   their stamps: a host that was suspended underestimates ages, and would bring back old values.
//! * **A confirmed write outlives its holder.** A member that announces its leave confirms nothing, and hands on the recent
//!   records that it has (see [`custody`]).
//! * **Equal at rest.** Pings carry a checksum of all records (see [`repair`]).
//! * **A removal is a write.** Its tombstone stays, so that a member that was away for any time cannot bring the value back. Only
//!   when the table fills up, the oldest ones are dropped, and none before [`tombstone`](crate::Config::tombstone).

mod custody;
mod repair;
mod stamp;

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::limits::{CHANNEL_NAME_MAX, REGISTER_VALUE_MAX};
use swim_codec::{Addr, ChannelRecord};

use crate::context::Context;
use crate::gossip::{Relay, Update};
use crate::machine::Instant;
use crate::members::channels::{Age, Merge, Record, RecordIndex};
use crate::members::registers::RegisterError;
use crate::pace::Urgency;
use crate::stats::DropReason;
use crate::timers::Timer;
use crate::transport::exchange::Purpose;

use self::custody::Custody;
use self::repair::Repair;

#[derive(Default)]
pub(crate) struct Channels {
    /// Own writes that no other member is known to have.
    unconfirmed: BTreeMap<Arc<str>, OwnWrite>,
    /// Number of the last own write, or new stamp of one.
    writes: u64,
    /// Number of handoffs since the last write.
    handoffs: u32,
    /// Time of the last change of a record.
    changed_at: Option<Instant>,
    /// Largest stamp of a tombstone that was dropped for room.
    forgotten_stamp: Option<u64>,
    repair: Repair,
    custody: Custody,
}

/// Whether the sender of a record, checksum or response keeps what it has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Standing {
    Stays,
    /// It announces its leave, so its copy confirms no write.
    Leaves,
}

struct OwnWrite {
    record: Record,
    number: u64,
    /// Time of the oldest unconfirmed write to the channel, which this one may have replaced.
    since: Instant,
}

impl Channels {
    pub(crate) fn count_unconfirmed(&self) -> usize {
        self.unconfirmed.len()
    }

    /// Returns the number of unconfirmed writes that were made no later than this.
    pub(crate) fn count_unconfirmed_until(&self, time: Instant) -> usize {
        self.unconfirmed.values().filter(|own| own.since <= time).count()
    }
}

fn date(cx: &Context) -> stamp::Date {
    stamp::Date::new(cx.initial_epoch, cx.uptime())
}

/// Own writes.
impl Channels {
    /// Sets or removes a channel. A write of the current value counts, too: another one may be on its way.
    pub(crate) fn write(
        &mut self,
        cx: &mut Context,
        channel: &str,
        value: Option<&[u8]>,
    ) -> Result<(), RegisterError> {
        if !(1..=CHANNEL_NAME_MAX).contains(&channel.len()) {
            return Err(RegisterError::InvalidChannel { len: channel.len() });
        }
        if let Some(value) = value.filter(|value| value.len() > REGISTER_VALUE_MAX) {
            return Err(RegisterError::ValueTooLong { len: value.len() });
        }
        if !cx.channels.has_room_for(channel, value.is_none()) {
            return Err(RegisterError::TooManyChannels);
        }
        let writer = cx.table.local().name.clone();
        let (channel, value) = (channel.into(), value.map(Arc::from));
        self.publish(cx, Record { channel, writer, stamp: 0, value, age: Age::new(cx.now) });
        Ok(())
    }

    /// Stops waiting for a confirmation of the earlier writes to a channel, which the last one stands for.
    pub(crate) fn forget_replaced(&mut self, channel: &str) {
        if let Some(own) = self.unconfirmed.get_mut(channel) {
            own.since = own.record.age.at;
        }
    }

    /// Gives an own write a stamp that outranks the known record of its channel, and sends it.
    fn publish(&mut self, cx: &mut Context, mut record: Record) {
        let known = cx.channels.find(&record.channel).map(|known| (known.stamp, known.age.get(cx.now)));
        record.stamp = stamp::of_write(date(cx), record.age.get(cx.now), known);
        self.adopt(cx, record.clone(), Relay::Forward);
        self.writes += 1;
        self.handoffs = 0;
        let since = self.unconfirmed.get(&record.channel).map_or(record.age.at, |own| own.since);
        self.unconfirmed.insert(record.channel.clone(), OwnWrite { record, number: self.writes, since });
        let due = cx.now + cx.config.settle_time(cx.table.live());
        cx.timers.set(Timer::Handoff, cx.timers.deadline(Timer::Handoff).map_or(due, |set| set.min(due)));
    }

    /// Decides between an unconfirmed own write and a received record of this age.
    fn on_rival(&mut self, cx: &mut Context, rival: &Record, age: Duration, sender: Standing) {
        let Some(own) = self.unconfirmed.get(&rival.channel) else { return };
        if rival.rank() < own.record.rank() || rival.rank() == own.record.rank() && sender == Standing::Leaves
        {
            return;
        }
        if rival.rank() > own.record.rank() && age > own.record.age.get(cx.now) {
            // The clocks disagree, and the own write is the later one.
            self.publish(cx, own.record.clone());
        } else {
            // The sender has the own write, or a later one.
            self.unconfirmed.remove(&rival.channel);
        }
    }

    /// Records that a member has the same records as this node.
    fn on_agreement(&mut self, cx: &Context) {
        let is_displaced = |own: &OwnWrite| {
            cx.channels.find(&own.record.channel).is_some_and(|known| known.rank() != own.record.rank())
        };
        self.unconfirmed.retain(|_, own| is_displaced(own));
        // Not before the leave: the member may leave before this node does.
        if cx.is_leaving() {
            self.end_custody();
        }
    }
}

/// The handoff of unconfirmed writes.
impl Channels {
    /// Sends the unconfirmed writes to a random member over a stream, and schedules the next attempt.
    pub(crate) fn hand_off(&mut self, cx: &mut Context, is_urgent: bool) {
        if self.unconfirmed.is_empty() {
            return;
        }
        if let Some(member) = cx.table.others().random(&mut cx.rng)
            && let Some(to) = cx.recipient(member)
        {
            self.dial(cx, to.addr);
            // Streams may be blocked, and gossip about a write from before the join has ended.
            for index in self.unconfirmed_records(cx) {
                gossip(cx, index, Urgency::Regular);
            }
        }
        let doubled = cx.config.probe_timeout.saturating_mul(1 << self.handoffs.min(16));
        let pause = if is_urgent { cx.config.probe_timeout } else { doubled.min(cx.config.heal_interval) };
        self.handoffs = self.handoffs.saturating_add(1);
        cx.timers.set(Timer::Handoff, cx.now + pause);
    }

    /// Opens a stream that sends the unconfirmed writes, and receives the records that differ.
    fn dial(&self, cx: &mut Context, to: Addr) {
        cx.dial_for_repair(Purpose::Channels { writes: self.writes, since: cx.now }, to);
    }

    pub(crate) fn unconfirmed_records(&self, cx: &Context) -> Vec<RecordIndex> {
        self.unconfirmed.keys().filter_map(|channel| cx.channels.index_of(channel)).collect()
    }

    /// Records that a member has responded to the writes up to this number, which were all until `dialed`.
    pub(crate) fn on_stream_response(
        &mut self,
        cx: &mut Context,
        sender: Standing,
        writes: u64,
        dialed: Instant,
    ) {
        match sender {
            Standing::Stays => self.unconfirmed.retain(|_, own| {
                own.since = own.since.max(dialed + Duration::from_nanos(1)).min(own.record.age.at);
                own.number > writes
            }),
            // The pause lets this node verify the leave, so that it tries another member.
            Standing::Leaves => cx.bring_forward(Timer::Handoff, cx.config.gossip_interval / 4),
        }
    }
}

/// Records of others.
impl Channels {
    pub(crate) fn on_record(
        &mut self,
        cx: &mut Context,
        record: &ChannelRecord<'_>,
        relay: Relay,
        sender: Standing,
    ) {
        if !stamp::is_plausible(date(cx), record.stamp) {
            return cx.stats.drop(DropReason::ImplausibleStamp);
        }
        let Some(record) = Record::received(record, cx.now) else {
            return cx.stats.drop(DropReason::Malformed);
        };
        let age = record.age.get(cx.now);
        // Members forget a tombstone at slightly different times, and would pass it back and forth.
        let is_forgotten = record.value.is_none()
            && Some(record.stamp) <= self.forgotten_stamp
            && age >= cx.config.tombstone;
        if is_forgotten && cx.channels.find(&record.channel).is_none() {
            return;
        }
        self.adopt(cx, record.clone(), relay);
        self.on_rival(cx, &record, age, sender);
    }

    fn adopt(&mut self, cx: &mut Context, record: Record, relay: Relay) {
        let urgency = if record.writer == cx.table.local().name { Urgency::OwnWrite } else { Urgency::News };
        let channel = record.channel.clone();
        let spread_for = if relay == Relay::Forward { Duration::ZERO } else { record.age.get(cx.now) };
        match cx.channels.merge(record) {
            Merge::Adopted(index) => {
                self.changed_at = Some(cx.now);
                cx.channels.record_write(index, cx.now);
                self.custody.hold(cx, channel, spread_for);
                if relay == Relay::Forward {
                    gossip(cx, index, urgency);
                }
            }
            Merge::Full => cx.stats.drop(DropReason::TooManyChannels),
            Merge::Equal | Merge::Outdated => {}
        }
    }

    /// Forgets the oldest removals if the table needs room, and the custody of old records.
    pub(crate) fn forget_tombstones(&mut self, cx: &mut Context) {
        self.custody.expire(cx);
        for (stamp, channel) in cx.channels.surplus_tombstones(cx.config.tombstone, cx.now) {
            cx.channels.forget(&channel);
            self.unconfirmed.remove(&channel);
            self.forgotten_stamp = self.forgotten_stamp.max(Some(stamp));
        }
    }
}

/// Returns the time for which a change is gossiped. Without a limit, a thousand writes would fill the gossip of all
/// members for minutes, while anti-entropy takes seconds.
pub(crate) fn gossip_time(cx: &Context) -> Duration {
    cx.config.settle_time(cx.table.live()).saturating_mul(2)
}

fn gossip(cx: &mut Context, index: RecordIndex, urgency: Urgency) {
    cx.channels.set_gossip_until(index, cx.now + gossip_time(cx));
    cx.queue_gossip(Update::Channel(index, cx.channels.class(index, cx.now)), urgency);
}
