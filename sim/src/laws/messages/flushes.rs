//! Laws of a flush and a leave: they succeed only if all has arrived, and without faults a flush succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use swim_core::Instant;

use super::{Done, Exemption, FAULTS, MemberRun, MessageStep, Note, Parties, Rules, Topic};

/// Time after its join from which all members know a member.
const KNOWN_AFTER: Duration = Duration::from_secs(5);
/// Something that a member has sent or written.
#[derive(Clone, Copy)]
struct Item {
    kind: Kind,
    at: Instant,
    /// Set once a flush has failed, which may have reported its loss.
    is_reported: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Message(Topic),
    Broadcast,
    Write,
    ChannelWrite,
}

impl Item {
    fn new(kind: Kind, at: Instant) -> Self {
        Self { kind, at, is_reported: false }
    }

    /// Returns the exemption if a flush no longer answers for it. A flush asks again for the last write of key-values and of each channel.
    fn expiry(&self) -> Option<Exemption> {
        (self.is_reported && matches!(self.kind, Kind::Message(_) | Kind::Broadcast))
            .then_some(Exemption::Reported)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Message(_) => "message",
            Self::Broadcast => "broadcast",
            Self::Write => "write",
            Self::ChannelWrite => "channel write",
        })
    }
}

#[derive(Default)]
pub(super) struct Owed {
    /// What no successful flush has covered yet, by sender, reader and number.
    all: BTreeMap<(MemberRun, MemberRun), BTreeMap<u64, Debt>>,
    joined: BTreeMap<MemberRun, Instant>,
}

/// An item for one reader.
struct Debt {
    item: Item,
    is_forwarded: bool,
    progress: Progress,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Sent,
    /// A flush has succeeded, so it waits in the inbox of a slow reader with backpressure.
    Confirmed,
    Arrived,
}

impl Owed {
    fn add(&mut self, step: &MessageStep<'_>, readers: &[MemberRun], number: u64, kind: Kind) {
        let is_forwarded = match kind {
            Kind::Message(_) => false,
            // It also goes to members that have just joined, or have just ended.
            _ => step.running.len().max(step.views.peers(step.by.member).len() + 1) > step.max_direct,
        };
        for &reader in readers.iter().filter(|&&reader| reader != step.by) {
            let item = Item::new(kind, step.now);
            let debt = Debt { item, is_forwarded, progress: Progress::Sent };
            self.all.entry((step.by, reader)).or_default().insert(number, debt);
        }
    }

    /// Records something for all members that the sender must know, or learn at its join.
    fn add_for_all(&mut self, step: &MessageStep<'_>, number: u64, kind: Kind) {
        let mut readers = Vec::new();
        for (&reader, &joined) in &self.joined {
            if joined + KNOWN_AFTER <= step.now && step.running.contains(&reader) {
                readers.push(reader);
            }
        }
        self.add(step, &readers, number, kind);
    }

    /// Records that an item has arrived, and with it the earlier ones of the kind that it `replaces`.
    fn arrive(&mut self, path: (MemberRun, MemberRun), number: u64, replaces: Option<Kind>) {
        let first = if replaces.is_some() { 0 } else { number };
        // A message to a process can reach its successor.
        for (_, debts) in self.all.range_mut((path.0, MemberRun { run: 0, ..path.1 })..=path) {
            for (_, debt) in debts.range_mut(first..=number) {
                if replaces.is_none_or(|kind| kind == debt.item.kind) {
                    debt.progress = Progress::Arrived;
                }
            }
        }
    }

    /// Judges a flush or a leave that has succeeded for all up to the number `last`.
    fn check_success(&mut self, step: &MessageStep<'_>, last: u64) -> Result<(), String> {
        let by = step.by;
        for (&(_, reader), debts) in self.all.iter_mut().filter(|((from, _), _)| *from == by) {
            let joined = self.joined.get(&reader).copied().unwrap_or_default();
            for (number, debt) in debts.range_mut(..=last) {
                if debt.progress == Progress::Confirmed {
                    continue;
                }
                let exemption = debt.exemption(step, reader, joined);
                step.demand(debt.progress == Progress::Arrived, exemption, || {
                    format!("finds that all has arrived, but {reader} lacks {} {number}", debt.item.kind)
                })?;
                if exemption == Some(Exemption::SlowReader)
                    && let (Kind::Message(topic), Progress::Sent) = (debt.item.kind, debt.progress)
                    && step.rules(reader.member, topic).has_backpressure()
                {
                    debt.progress = Progress::Confirmed;
                }
            }
            debts.retain(|&number, debt| number > last || debt.progress == Progress::Confirmed);
        }
        Ok(())
    }
}

impl Debt {
    /// Returns why a flush may succeed now without it. The reader has joined at this time.
    fn exemption(&self, step: &MessageStep<'_>, reader: MemberRun, joined: Instant) -> Option<Exemption> {
        let Item { kind, at, .. } = self.item;
        let (from, to) = (step.by.member, reader.member);
        let path = Parties::Path { from, to };
        let was_dead = step.views.was_dead(from, to, at);
        let is_unreachable = match kind {
            // The sender has named the receiver, so it must report the loss.
            Kind::Message(_) => false,
            _ => {
                let was_known = step.views.alive_since(from, reader).is_some_and(|since| since <= at);
                was_dead || !was_known && step.fault_among(FAULTS, Parties::Around(from), joined).is_some()
            }
        };
        // A message to a process that has crashed has arrived, or is reported, unless that member has restarted and left since.
        let is_owed = matches!(kind, Kind::Message(_))
            && step.leavers.range(reader..=MemberRun { run: u32::MAX, ..reader }).next().is_none();
        if !step.stays(reader) && !is_owed {
            Some(Exemption::ReceiverGone)
        } else if is_unreachable {
            Some(Exemption::DeclaredDead)
        } else if let Some(expiry) = self.item.expiry() {
            Some(expiry)
        } else if kind == Kind::Write && step.was_refused(reader, from, at) {
            Some(Exemption::StoreLimit)
        } else if kind != Kind::Write
            && let Some(unread) = step.fault_among(&[Exemption::SlowReader], path, at)
        {
            Some(unread)
        } else if matches!(kind, Kind::Message(topic) if !step.rules(to, topic).has_backpressure()) {
            step.fault_among(&[Exemption::Dropping], path, at)
        } else if self.is_forwarded {
            Some(Exemption::Forwarded)
        } else {
            None
        }
    }
}

/// If a flush or a leave succeeds, all that the member has sent or written has arrived at each receiver that lives. An
/// inbox with backpressure keeps those messages until they are read.
pub(super) fn done(owed: &mut Owed, step: &MessageStep<'_>) -> Result<(), String> {
    let by = step.by;
    match *step.note {
        Note::Joined => drop(owed.joined.insert(by, step.now)),
        Note::Sent { topic, number, ref to, is_certain: true, .. } => {
            owed.add(step, to, number, Kind::Message(topic));
        }
        Note::Broadcast { number } => owed.add_for_all(step, number, Kind::Broadcast),
        Note::Stored { number } => owed.add_for_all(step, number, Kind::Write),
        Note::Read { from, topic, number } if step.rules(by.member, topic) == Rules::Coalesces => {
            // It has replaced the earlier messages of its topic, so they have arrived, too.
            for (_, debts) in owed.all.range_mut((from, MemberRun { run: 0, ..by })..=(from, by)) {
                debts.retain(|&other, debt| other >= number || debt.item.kind != Kind::Message(topic));
            }
            owed.arrive((from, by), number, None);
        }
        Note::Read { from, number, .. } | Note::Heard { from, number } => {
            owed.arrive((from, by), number, None);
        }
        Note::Copied { of, version: Some((run, last)), .. } => {
            owed.arrive((MemberRun { member: of, run }, by), last, Some(Kind::Write));
        }
        Note::Flushed(Done { error: Some(_), .. }) => {
            for (_, debts) in owed.all.iter_mut().filter(|((from, _), _)| *from == by) {
                for debt in debts.values_mut() {
                    debt.item.is_reported = true;
                }
            }
        }
        Note::Flushed(Done { last, error: None, .. }) | Note::Left(Done { last, error: None, .. }) => {
            owed.check_success(step, last)?;
        }
        Note::Settled if step.stays(by) => {
            for (&(from, _), debts) in owed.all.iter_mut().filter(|((_, reader), _)| *reader == by) {
                for (number, debt) in debts.iter().filter(|(_, debt)| debt.progress == Progress::Confirmed) {
                    let path = Parties::Path { from: from.member, to: by.member };
                    let exemption = step.fault_among(&[Exemption::Interference], path, debt.item.at);
                    step.demand(false, exemption, || {
                        format!("lacks message {number} of {from}, which has found that all has arrived")
                    })?;
                }
                debts.retain(|_, debt| debt.progress != Progress::Confirmed);
            }
        }
        _ => {}
    }
    Ok(())
}

#[derive(Default)]
pub(super) struct Handoffs {
    /// What no successful flush has covered yet, by sender and number.
    all: BTreeMap<MemberRun, BTreeMap<u64, Handoff>>,
    /// The value that each member reads in each state channel.
    channels: BTreeMap<(MemberRun, String), Vec<u8>>,
    /// The members that have written to each state channel.
    writers: BTreeMap<String, BTreeSet<MemberRun>>,
}

/// A broadcast or a write, which at least one other member must get.
struct Handoff {
    item: Item,
    /// The members that the sender knew then, or at its join.
    peers: Vec<MemberRun>,
    /// Those that it considered alive.
    live_peers: Vec<MemberRun>,
    /// Name and value of a state channel.
    channel: Option<(String, Vec<u8>)>,
    has_arrived: bool,
}

impl Handoffs {
    fn add(&mut self, step: &MessageStep<'_>, number: u64, kind: Kind, channel: Option<(String, Vec<u8>)>) {
        let mut others = step.running.iter().filter(|&&other| other != step.by);
        let has_arrived = channel.as_ref().is_some_and(|(name, value)| {
            others.any(|&other| self.channels.get(&(other, name.clone())) == Some(value))
        });
        let peers = step.views.peers(step.by.member);
        let handoff = Handoff {
            item: Item::new(kind, step.now),
            peers,
            live_peers: step.views.live_peers(step.by.member),
            channel,
            has_arrived,
        };
        self.all.entry(step.by).or_default().insert(number, handoff);
    }

    fn of(&mut self, sender: MemberRun) -> impl Iterator<Item = (&u64, &mut Handoff)> {
        self.all.get_mut(&sender).into_iter().flatten()
    }

    fn exemption(&self, step: &MessageStep<'_>, handoff: &Handoff) -> Option<Exemption> {
        let Item { kind, at, .. } = handoff.item;
        let by = step.by.member;
        let peers: Vec<_> = handoff.peers.iter().filter(|peer| !step.leavers.contains(peer)).collect();
        let has_rival = |(name, _): &(String, _)| self.writers.get(name).is_some_and(|all| all.len() > 1);
        let unread = |peer: &&MemberRun| {
            step.fault_among(&[Exemption::SlowReader], Parties::Path { from: by, to: peer.member }, at)
        };
        let has_later_peer = || step.views.live_peers(by).iter().any(|peer| !handoff.peers.contains(peer));
        if peers.is_empty() {
            Some(Exemption::Alone)
        } else if let Some(expiry) = handoff.item.expiry() {
            Some(expiry)
        } else if handoff.channel.as_ref().is_some_and(has_rival) {
            Some(Exemption::Overwritten)
        } else if kind == Kind::Write && peers.iter().any(|&&peer| step.was_refused(peer, by, at)) {
            Some(Exemption::StoreLimit)
        } else if kind == Kind::Broadcast && handoff.live_peers.is_empty() && has_later_peer() {
            // That process stores it, but delivers what is older than itself only for a replay.
            Some(Exemption::ReceiverGone)
        } else if kind == Kind::Broadcast {
            peers.iter().find_map(unread)
        } else {
            None
        }
    }
}

/// Returns why a flush of the last member may succeed without an item. Its last write of key-values stands for all of them.
fn exemption_of_last_member(
    step: &MessageStep<'_>,
    handoff: &Handoff,
    last_write: Option<&Handoff>,
) -> Option<Exemption> {
    let since = step.views.last_member_since(step.by.member)?;
    let Handoff { item, live_peers, .. } =
        if handoff.item.kind == Kind::Write { last_write.unwrap_or(handoff) } else { handoff };
    let had_receiver = item.at < since && live_peers.iter().any(|peer| !step.leavers.contains(peer));
    match step.note {
        Note::Flushed(_) if !had_receiver => Some(Exemption::Alone),
        Note::Flushed(_) if item.is_reported => Some(Exemption::Reported),
        _ => None,
    }
}

/// If a flush or a leave succeeds, another member has each broadcast, and the last write of the key-values and of each state
/// channel, whatever the faults are. Only a first member, or one whose peers have left, is rightly alone; for a flush, also one
/// that has seen them exit.
pub(super) fn handoff(handoffs: &mut Handoffs, step: &MessageStep<'_>) -> Result<(), String> {
    let by = step.by;
    match *step.note {
        Note::Broadcast { number } => handoffs.add(step, number, Kind::Broadcast, None),
        Note::Stored { number } => handoffs.add(step, number, Kind::Write, None),
        Note::ChannelWritten { number, ref channel, ref value } => {
            handoffs.writers.entry(channel.clone()).or_default().insert(by);
            let own = handoffs.all.entry(by).or_default();
            own.retain(|_, earlier| earlier.channel.as_ref().is_none_or(|(name, _)| name != channel));
            // A member that never had the value shows no sign of its removal.
            if let Some(value) = value {
                handoffs.add(step, number, Kind::ChannelWrite, Some((channel.clone(), value.clone())));
            }
        }
        Note::Joined => {
            for (_, handoff) in handoffs.of(by) {
                handoff.peers = step.views.peers(by.member);
                handoff.live_peers = step.views.live_peers(by.member);
            }
        }
        Note::Heard { from, number } if from != by => {
            if let Some(handoff) = handoffs.all.get_mut(&from).and_then(|all| all.get_mut(&number)) {
                handoff.has_arrived = true;
            }
        }
        Note::Copied { of, version: Some((run, last)), .. } if of != by.member => {
            for (&number, handoff) in handoffs.of(MemberRun { member: of, run }) {
                handoff.has_arrived |= handoff.item.kind == Kind::Write && number <= last;
            }
        }
        Note::ChannelRead { ref channel, ref value } => {
            handoffs.channels.insert((by, channel.clone()), value.clone());
            let others = handoffs.all.iter_mut().filter(|(writer, _)| **writer != by);
            for handoff in others.flat_map(|(_, all)| all.values_mut()) {
                handoff.has_arrived |=
                    handoff.channel.as_ref().is_some_and(|it| (&it.0, &it.1) == (channel, value));
            }
        }
        Note::Flushed(Done { error: Some(_), .. }) => {
            for (_, handoff) in handoffs.of(by) {
                handoff.item.is_reported = true;
            }
        }
        Note::Flushed(Done { last, error: None, .. }) | Note::Left(Done { last, error: None, .. }) => {
            let mut covered = handoffs.all.remove(&by).unwrap_or_default();
            handoffs.all.insert(by, covered.split_off(&(last + 1)));
            let last_write = covered.values().rfind(|it| it.item.kind == Kind::Write);
            for (number, handoff) in &covered {
                let exemption = handoffs
                    .exemption(step, handoff)
                    .or_else(|| exemption_of_last_member(step, handoff, last_write));
                step.demand(handoff.has_arrived, exemption, || {
                    format!(
                        "finds that all has arrived, but no other member has {} {number}",
                        handoff.item.kind
                    )
                })?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// Time that a flush may take without faults.
const FLUSH_MAX: Duration = Duration::from_secs(5);

/// A flush succeeds if there was no fault since the one before it, which has reported all earlier losses. Remembers the end
/// of each member's last flush, or its start.
pub(super) fn flush(ends: &mut BTreeMap<MemberRun, Instant>, step: &MessageStep<'_>) -> Result<(), String> {
    match *step.note {
        Note::Began => drop(ends.insert(step.by, step.now)),
        Note::Flushed(Done { ref error, timeout, .. }) => {
            let since = ends.insert(step.by, step.now).unwrap_or_default();
            let around = Parties::Around(step.by.member);
            let exemption = if timeout.is_some_and(|timeout| timeout < FLUSH_MAX) {
                Some(Exemption::ShortTimeout)
            } else if step.views.has_lost_peers(step.by.member) {
                Some(Exemption::NoPeer)
            } else if step.running.iter().any(|&holder| step.was_refused(holder, step.by.member, since)) {
                // A member that refuses the key-values cannot confirm them.
                Some(Exemption::StoreLimit)
            } else {
                // Messages on a dead link count as lost only when it is closed, which can be after the earlier flush.
                step.fault(around, since).or_else(|| step.fault_among(&[Exemption::DeadLink], around, since))
            };
            step.demand(error.is_none(), exemption, || {
                format!("fails to flush without any fault: {}", error.as_deref().unwrap_or_default())
            })?;
        }
        _ => {}
    }
    Ok(())
}
