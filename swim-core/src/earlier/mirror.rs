//! Channels as registers, for members of earlier releases.
//!
//! Those read the register `state/<channel>` with the largest stamp, and write their own with a stamp above all that they
//! have seen. So each such register counts as a write here, and each write is also published in a register, its mirror,
//! if there is room. A write with the stamp `s` uses:
//!
//! | stamp | for |
//! |---|---|
//! | `s - 3` | the register, if it is a tag: one that was set as a register. It stays a tag |
//! | `s - 2` | the mirror |
//! | `s - 1` | the tombstone that removes the mirror if a tag needs its room. The record outranks it |
//! | `s` | the record, and the tombstone of [`CLOCK`], so that the next write of an earlier release wins |
//!
//! A tombstone that only makes room is a *withdrawal*, and must not remove the channel. Its stamp tells it from a removal,
//! unless its owner is of an earlier release and uses all stamps. Only the owner knows that, so it is asked.
//!
//! Lists show tags and omit mirrors. The stamp tells these apart, too, with the same exception. Every member would have to
//! ask, so a register counts as a tag until its owner is [recognized](recognize_by_register) as a writer of mirrors.
//!
//! Known limit: a list of tags can therefore show a mirror briefly.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use swim_codec::{Frame, MemberId, Message};

use crate::context::{Context, Lifecycle};
use crate::gossip::Relay;
use crate::members::MemberIndex;
use crate::members::channels::{Age, PER_MILLISECOND, Record};
use crate::members::registers::{
    CLOCK, REGISTER_BYTES_MAX, REGISTERS_MAX, Register, channel_of, is_mirror_stamp, key_of,
};
use crate::members::row::RowRef;

/// Distance between the stamps of a record and its mirror.
const BELOW: u64 = 2;
const _: () = assert!(is_mirror_stamp(2 * PER_MILLISECOND - 1 - BELOW));
/// Number of members that ask the owner of a tombstone whether it is a removal, on average.
const ASKERS: usize = 8;

/// Returns the write that a register stands for, if it is that of a channel.
pub(crate) fn read(cx: &Context, owner: MemberIndex, key: &str) -> Option<Record> {
    let channel = channel_of(key)?;
    let mut row = cx.table.get(owner)?;
    let mut register = write_of(cx, &row, key)?;
    if cx.channels.find(channel).is_none() {
        // A tombstone alone makes no record, or forgotten ones would return. So it may have arrived before this value.
        register.value.as_ref()?;
        let all = cx.table.rows().filter_map(|row| Some((row, write_of(cx, &row, key)?)));
        (row, register) = all.max_by_key(|(row, register)| (register.stamp, row.id))?;
    }
    Some(Record {
        channel: channel.into(),
        writer: row.name.clone(),
        stamp: register.stamp,
        value: register.value.clone(),
        age: Age::new(cx.now),
    })
}

/// Returns the register of a member, unless it may be a withdrawal.
fn write_of<'a>(cx: &'a Context, row: &RowRef<'a>, key: &str) -> Option<&'a Register> {
    cx.registers.find(row.registers(), key).filter(|register| !may_be_withdrawal(register))
}

fn may_be_withdrawal(register: &Register) -> bool {
    register.value.is_none() && has_reserved_stamp(register)
}

/// Returns the member to ask for its release after a register has arrived, because it has a tombstone that may be a removal.
/// `is_new` is set if the channel had no record before.
pub(crate) fn doubted_remover(
    cx: &mut Context,
    owner: MemberIndex,
    key: &str,
    is_new: bool,
) -> Option<MemberId> {
    // Without a record, a tombstone has had no effect so far.
    let remover = if is_new {
        cx.table.rows().find(|row| may_have_removed(cx, row, key))
    } else {
        cx.table.get(owner).filter(|row| may_have_removed(cx, row, key))
    };
    let remover = remover.filter(|row| row.is_live() && row.id != cx.id() && !cx.is_leaving())?.id;
    // A few are enough: one that learns of a removal gossips it.
    if is_new || cx.rng.below(cx.table.live().max(1)) < ASKERS { Some(remover) } else { None }
}

/// Returns whether a member has a tombstone that removes the value of a channel, if that member is of an earlier release.
fn may_have_removed(cx: &Context, row: &RowRef<'_>, key: &str) -> bool {
    cx.registers.find(row.registers(), key).is_some_and(|register| as_removal(cx, row, register).is_some())
}

/// Returns the removals of a member of an earlier release that look like withdrawals.
pub(crate) fn removals_of(cx: &Context, row: &RowRef<'_>) -> Vec<Record> {
    let registers = row.registers().places().iter().filter_map(|&place| cx.registers.get(place));
    registers.filter_map(|register| as_removal(cx, row, register)).collect()
}

/// Reads what may be a withdrawal as a removal. Returns `None` if that would remove no value.
fn as_removal(cx: &Context, row: &RowRef<'_>, register: &Register) -> Option<Record> {
    let known = cx.channels.find(channel_of(&register.key)?)?;
    if !may_be_withdrawal(register) || known.value.is_none() || register.stamp < known.stamp {
        return None;
    }
    let (channel, writer) = (known.channel.clone(), row.name.clone());
    Some(Record { channel, writer, stamp: register.stamp, value: None, age: Age::new(cx.now) })
}

/// Returns whether a register of a channel has the stamp of a mirror, or that of the tombstone of one.
fn has_reserved_stamp(register: &Register) -> bool {
    let below = if register.value.is_some() { BELOW } else { BELOW - 1 };
    channel_of(&register.key).is_some() && register.stamp % PER_MILLISECOND == PER_MILLISECOND - 1 - below
}

/// Raises the stamp of an own register that is no mirror, until it is not mistaken for a part of a write to a channel.
pub(crate) fn avoid_reserved_stamps(register: &mut Register) {
    while has_reserved_stamp(register)
        || register.value.is_none() && channel_of(&register.key).is_some() && is_record_stamp(register.stamp)
    {
        register.stamp += 1;
    }
}

/// Raises the stamp of an own register that replaces `known`, until a mirror stays a mirror, and a tag a tag.
pub(crate) fn keep_kind(register: &mut Register, known: Option<&Register>) {
    while register.resembles_mirror() != known.is_some_and(Register::resembles_mirror) {
        register.stamp += 1;
    }
}

fn is_record_stamp(stamp: u64) -> bool {
    stamp % PER_MILLISECOND == PER_MILLISECOND - 1
}

/// Returns whether a record was read from a register, and not written to its channel.
pub(crate) fn is_from_register(cx: &Context, record: &Record) -> bool {
    // Earlier releases use all stamps.
    !is_record_stamp(record.stamp) || register_of(cx, record).is_some_and(|known| known.stamp == record.stamp)
}

/// Returns the register that the writer of a record has for its channel.
fn register_of<'a>(cx: &'a Context, record: &Record) -> Option<&'a Register> {
    let row = cx.table.get(cx.table.find(record.writer.as_str())?)?;
    cx.registers.find(row.registers(), &key_of(&record.channel))
}

/// Recognizes a writer of mirrors by a register that is about to be merged: [`CLOCK`], or a mirror of a known record.
pub(crate) fn recognize_by_register(
    cx: &mut Context,
    register: &swim_codec::Register<'_>,
    frame: &Frame<'_>,
) {
    let channel = channel_of(register.key).filter(|_| is_mirror_stamp(register.stamp));
    if channel.is_none() && register.key != CLOCK {
        return;
    }
    let Some(owner) = cx.table.find(register.owner) else { return };
    if cx.table.get(owner).is_none_or(|row| row.epoch != register.epoch || row.registers().has_mirrors) {
        return;
    }
    let has_record = channel.and_then(|channel| cx.channels.find(channel)).is_some_and(|record| {
        record.writer.as_str() == register.owner && is_mirror_of(record, register.stamp, register.value)
    });
    // The clock may be later in the frame, and the mirror must not be reported as a tag until then.
    let is_clock = |message| {
        matches!(message, Ok(Message::Register(other))
            if other.key == CLOCK && other.owner == register.owner && other.epoch == register.epoch)
    };
    if has_record || frame.messages().any(is_clock) {
        cx.recognize_mirrors(owner);
    }
}

/// Recognizes a writer of mirrors by the record of one. It may have no room for [`CLOCK`].
pub(crate) fn recognize_by_record(cx: &mut Context, record: &Record) {
    if let Some(register) = register_of(cx, record)
        && is_mirror_of(record, register.stamp, register.value.as_deref())
        && cx.table.get(register.owner).is_some_and(|row| row.registers().is_channel_tag(register))
    {
        cx.recognize_mirrors(register.owner);
    }
}

fn is_mirror_of(record: &Record, stamp: u64, value: Option<&[u8]>) -> bool {
    is_mirror_stamp(stamp)
        && record.stamp.checked_sub(BELOW) == Some(stamp)
        && value.is_some_and(|value| record.value.as_deref() == Some(value))
}

/// Removes an own tag, but not its channel, if another member has written that since. Returns whether it did.
pub(crate) fn withdraw_outdated_tag(cx: &mut Context, key: &str) -> bool {
    let Some(tag) = own_tag(cx, key).cloned() else { return false };
    let record = channel_of(key).and_then(|channel| cx.channels.find(channel));
    if record.is_none_or(|record| record.writer == cx.table.local().name) {
        return false;
    }
    cx.stamp = cx.stamp.max(next_withdrawal(tag.stamp));
    withdraw(cx, tag);
    true
}

fn own_tag<'a>(cx: &'a Context, key: &str) -> Option<&'a Register> {
    let owned = cx.table.local().registers();
    cx.registers.find(owned, key).filter(|register| owned.is_channel_tag(register))
}

/// Returns the channels for which the register of some member has a value.
pub(crate) fn channels_with_values(cx: &Context) -> BTreeSet<String> {
    let mut channels = BTreeSet::new();
    for row in cx.table.rows() {
        let registers = row.registers().places().iter().filter_map(|&place| cx.registers.get(place));
        let with_values = registers.filter(|register| register.value.is_some());
        channels.extend(with_values.filter_map(|register| channel_of(&register.key)).map(String::from));
    }
    channels
}

/// Publishes the mirror of an own write, or removes the previous one if it does not fit.
pub(crate) fn publish(cx: &mut Context, record: &Record) {
    let key = key_of(&record.channel);
    let others = own_values(cx).filter(|register| *register.key != *key);
    let (count, bytes) =
        others.fold((0, 0), |(count, bytes), register| (count + 1, bytes + register.bytes()));
    let mirror = Register {
        owner: MemberIndex::LOCAL,
        key: key.into(),
        stamp: record.stamp - BELOW,
        value: record.value.clone(),
    };
    if own_tag(cx, &mirror.key).is_some() {
        // If the value does not fit, the tag keeps its previous one.
        let _fits = cx.merge_register(Register { stamp: mirror.stamp - 1, ..mirror }, Relay::Forward);
    } else if count + 2 <= REGISTERS_MAX && bytes + mirror.bytes() + CLOCK.len() <= REGISTER_BYTES_MAX {
        // A tombstone may find no room, if all others are later.
        let _fits = cx.merge_register(mirror, Relay::Forward);
    } else if let Some(previous) = cx.registers.find(cx.table.local().registers(), &mirror.key)
        && previous.value.is_some()
    {
        withdraw(cx, previous.clone());
    }
    publish_clock(cx);
}

/// Returns whether an own write is in a register: its mirror, or a tag.
pub(crate) fn exists(cx: &Context, record: &Record) -> bool {
    let mirror = cx.registers.find(cx.table.local().registers(), &key_of(&record.channel));
    mirror.is_some_and(|mirror| [BELOW, BELOW + 1].map(|below| mirror.stamp + below).contains(&record.stamp))
}

/// Publishes the largest stamp of any channel, unless that was done.
pub(crate) fn publish_clock(cx: &mut Context) {
    let stamp = cx.channels.largest_stamp();
    if stamp > 0 && cx.lifecycle == Lifecycle::Running {
        let clock = Register { owner: MemberIndex::LOCAL, key: CLOCK.into(), stamp, value: None };
        // Without room, the next register that this node writes has a larger stamp.
        let _fits = cx.merge_register(clock, Relay::Forward);
    }
}

/// Removes mirrors for an own register that does not fit. Returns `false`, and removes none, if that cannot make room.
pub(crate) fn make_room(cx: &mut Context, new: &Register) -> bool {
    let others = own_values(cx).filter(|register| register.key != new.key);
    let (mirrors, kept): (Vec<_>, Vec<_>) = others.cloned().partition(Register::resembles_mirror);
    let bytes: usize = kept.iter().map(Register::bytes).sum();
    if mirrors.is_empty() || kept.len() >= REGISTERS_MAX || bytes + new.bytes() > REGISTER_BYTES_MAX {
        return false;
    }
    // Half of them at once: the new register takes the place of a tombstone before that was sent, and the others must
    // make room for it at the other members.
    let half = mirrors.len().div_ceil(2);
    withdraw_oldest(cx, mirrors, half);
    true
}

/// Returns whether an own register of a snapshot is a mirror. A snapshot from before release 0.6 has tags with all stamps,
/// and no records.
pub(crate) fn is_saved_mirror(cx: &Context, register: &Register) -> bool {
    let record = channel_of(&register.key).and_then(|channel| cx.channels.find(channel));
    register.resembles_mirror()
        && record.is_some_and(|record| record.stamp >= register.stamp.saturating_add(BELOW))
}

fn withdraw_oldest(cx: &mut Context, mut mirrors: Vec<Register>, count: usize) {
    mirrors.sort_unstable_by_key(|mirror| mirror.stamp);
    for mirror in mirrors.into_iter().take(count) {
        withdraw(cx, mirror);
    }
}

fn withdraw(cx: &mut Context, mirror: Register) {
    let tombstone = Register { stamp: next_withdrawal(mirror.stamp), value: None, ..mirror };
    if cx.merge_register(tombstone, Relay::Forward).is_err() {
        violated!("a tombstone fits the place of its value");
    }
}

/// Overwrites a register of a channel that another member has of this node, and this node has not: its tombstone gave
/// its room to a tag before it was sent. Returns the tombstone if it has no room here, and that member needs it.
pub(crate) fn withdraw_again(cx: &mut Context, stale: &swim_codec::Register<'_>) -> Option<Register> {
    // A tombstone keeps its stamp: at the other member, too, it gives its room to any later one.
    let stamp = if stale.value.is_some() { next_withdrawal(stale.stamp) } else { stale.stamp };
    cx.stamp = cx.stamp.max(stamp);
    let tombstone = Register { owner: MemberIndex::LOCAL, key: stale.key.into(), stamp, value: None };
    // Even one that has found room may lose it to the next one before it is gossiped.
    let is_lasting = cx.registers.has_room_for(cx.table.local().registers(), &tombstone);
    let _fits = cx.merge_register(tombstone.clone(), Relay::Forward);
    if is_lasting || stale.value.is_none() { None } else { Some(tombstone) }
}

/// Returns the first stamp of a withdrawal above this one.
fn next_withdrawal(stamp: u64) -> u64 {
    (stamp + BELOW) / PER_MILLISECOND * PER_MILLISECOND + PER_MILLISECOND - BELOW
}

fn own_registers(cx: &Context) -> impl Iterator<Item = &Register> {
    cx.table.local().registers().places().iter().filter_map(|&place| cx.registers.get(place))
}

pub(crate) fn own_values(cx: &Context) -> impl Iterator<Item = &Register> {
    own_registers(cx).filter(|register| register.value.is_some())
}
