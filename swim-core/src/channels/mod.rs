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
//! * **A removal is a write.** Its tombstone is kept for [`tombstone`](crate::Config::tombstone).
//! * **Members without records** read and write registers instead (see [`mirror`]).

mod custody;
mod repair;
mod stamp;

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::limits::{CHANNEL_NAME_MAX, REGISTER_VALUE_MAX};
use swim_codec::{Addr, Bucket, Buckets, ChannelRecord, MemberId};

use crate::context::Context;
use crate::earlier::mirror;
use crate::gossip::{Relay, Update};
use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::members::channels::{Age, Merge, Record, RecordIndex};
use crate::members::registers::{RegisterError, channel_of};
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
    /// A member whose tombstone may be a removal, until it is asked whether it has records.
    doubted: Option<MemberId>,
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

/// How the register of a channel has arrived.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Carrier {
    /// In the table of a seed that sends no records, and so no ages.
    SeedWithoutRecords,
    Other,
}

struct OwnWrite {
    /// The table may have another one for a while: that of a register, whose age is unknown.
    record: Record,
    number: u64,
}

impl Channels {
    pub(crate) fn count_unconfirmed(&self) -> usize {
        self.unconfirmed.len()
    }

    /// Returns the number of unconfirmed writes that were made no later than this.
    pub(crate) fn count_unconfirmed_until(&self, time: Instant) -> usize {
        self.unconfirmed.values().filter(|own| own.record.age.at <= time).count()
    }

    /// Returns whether members without records cannot see an unconfirmed write.
    pub(crate) fn lacks_mirror(&self, cx: &Context) -> bool {
        self.unconfirmed.values().any(|own| !mirror::exists(cx, &own.record))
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

    /// Gives an own write a stamp that outranks the known record of its channel, and sends it.
    fn publish(&mut self, cx: &mut Context, mut record: Record) {
        let known = cx.channels.find(&record.channel).map(|known| (known.stamp, known.age.get(cx.now)));
        record.stamp = stamp::of_write(date(cx), record.age.get(cx.now), known);
        self.adopt(cx, record.clone(), Relay::Forward);
        mirror::publish(cx, &record);
        self.writes += 1;
        self.handoffs = 0;
        self.unconfirmed.insert(record.channel.clone(), OwnWrite { record, number: self.writes });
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
        // A member without records takes the registers of this node instead.
        let mut local = Buckets::default();
        if !self.unconfirmed.is_empty() {
            local.insert(Bucket::of(cx.id()));
        }
        cx.dial_for_repair(Purpose::Channels { local, writes: self.writes }, to);
    }

    pub(crate) fn unconfirmed_records(&self, cx: &Context) -> Vec<RecordIndex> {
        self.unconfirmed.keys().filter_map(|channel| cx.channels.index_of(channel)).collect()
    }

    /// Records that a member has responded to the writes up to this number. Without records, it has only those that are in
    /// registers, and its own tombstones are removals.
    pub(crate) fn on_stream_response(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        sender: Standing,
        writes: u64,
        has_records: bool,
    ) {
        let has_arrived =
            |own: &OwnWrite| own.number <= writes && (has_records || mirror::exists(cx, &own.record));
        match sender {
            Standing::Stays => self.unconfirmed.retain(|_, own| !has_arrived(own)),
            // The pause lets this node verify the leave, so that it tries another member.
            Standing::Leaves => cx.bring_forward(Timer::Handoff, cx.config.gossip_interval / 4),
        }
        if !has_records {
            self.apply_removals(cx, member);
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
        // Members forget a tombstone at slightly different times, and would pass it back and forth. A seed sends those
        // that it keeps because of a register.
        let is_expired = record.value.is_none() && age >= cx.config.tombstone;
        if is_expired && relay == Relay::Forward && cx.channels.find(&record.channel).is_none() {
            return;
        }
        mirror::recognize_by_record(cx, &record);
        self.adopt(cx, record.clone(), relay);
        self.on_rival(cx, &record, age, sender);
    }

    /// Handles a register of a member that may be a write to a channel.
    pub(crate) fn on_register(&mut self, cx: &mut Context, owner: MemberIndex, key: &str, carrier: Carrier) {
        let is_new = channel_of(key).is_some_and(|channel| cx.channels.find(channel).is_none());
        if let Some(record) = mirror::read(cx, owner, key) {
            self.on_write_in_register(cx, owner, &record, carrier);
        }
        if let Some(remover) = mirror::doubted_remover(cx, owner, key, is_new) {
            // Not at once: no stream can be opened while the frame of another one is read.
            self.doubted = Some(remover);
            cx.timers.set(Timer::Handoff, cx.now);
        }
    }

    /// Opens a stream to the owner of a tombstone that may be a removal. The response shows whether it has records.
    pub(crate) fn ask_doubted(&mut self, cx: &mut Context) {
        if let Some(member) = self.doubted.take() {
            self.request(cx, member, true);
        }
    }

    fn apply_removals(&mut self, cx: &mut Context, member: MemberId) {
        let Some(row) = cx.table.find_id(member).and_then(|index| cx.table.get(index)) else { return };
        for removal in mirror::removals_of(cx, &row) {
            if stamp::is_plausible(date(cx), removal.stamp) {
                self.adopt(cx, removal, Relay::Forward);
            }
        }
    }

    fn on_write_in_register(
        &mut self,
        cx: &mut Context,
        owner: MemberIndex,
        record: &Record,
        carrier: Carrier,
    ) {
        if !stamp::is_plausible(date(cx), record.stamp) {
            return cx.stats.drop(DropReason::ImplausibleStamp);
        }
        // The register itself is gossiped.
        if !matches!(self.adopt(cx, record.clone(), Relay::Suppress), Merge::Adopted(_)) {
            return;
        }
        if owner == MemberIndex::LOCAL {
            self.unconfirmed.remove(&record.channel);
        } else if carrier == Carrier::SeedWithoutRecords {
            // A register has no age. The seed had it before this node joined, so it counts as older than any own write.
            self.on_rival(cx, record, Duration::MAX, Standing::Stays);
        }
    }

    fn adopt(&mut self, cx: &mut Context, record: Record, relay: Relay) -> Merge {
        let stamp = record.stamp;
        let urgency = if record.writer == cx.table.local().name { Urgency::OwnWrite } else { Urgency::News };
        let channel = record.channel.clone();
        let spread_for = if relay == Relay::Forward { Duration::ZERO } else { record.age.get(cx.now) };
        let merged = cx.channels.merge(record);
        match merged {
            Merge::Adopted(index) => {
                // A later write to the register of the channel must win, too.
                cx.stamp = cx.stamp.max(stamp);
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
        merged
    }

    /// Forgets the channels that were removed long ago, and the custody of old records.
    pub(crate) fn forget_tombstones(&mut self, cx: &mut Context) {
        self.custody.expire(cx);
        let expired = cx.channels.removed_before(cx.config.tombstone, cx.now);
        if expired.is_empty() {
            return;
        }
        // Its value would return with the next member that reads the register.
        let in_registers = mirror::channels_with_values(cx);
        for channel in expired {
            if !in_registers.contains(&*channel) {
                cx.channels.forget(&channel);
                self.unconfirmed.remove(&channel);
            }
        }
    }
}

/// Returns the time for which a change is gossiped. Without a limit, a thousand writes would fill the gossip of all
/// members for minutes, while anti-entropy takes seconds.
fn gossip_time(cx: &Context) -> Duration {
    cx.config.settle_time(cx.table.live()).saturating_mul(2)
}

fn gossip(cx: &mut Context, index: RecordIndex, urgency: Urgency) {
    cx.channels.set_gossip_until(index, cx.now + gossip_time(cx));
    cx.queue_gossip(Update::Channel(index, cx.channels.class(index, cx.now)), urgency);
}
