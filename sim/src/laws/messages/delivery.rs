//! Laws of delivery, for messages and broadcasts. Every message that a reader misses is reported to it, in the
//! place where it is missing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use swim_core::Instant;

use super::order::share_subscription;
use super::{DISCONNECTS, Done, Exemption, FAULTS, MemberRun, MessageStep, Note, Parties, Rules, Topic};

/// Position of a message or a write among those of its sender: the run of the sender, and the number there.
type Position = (u32, u64);

/// Messages of one sender on one topic to one reader.
#[derive(Default)]
struct Series {
    /// Sent and not read yet.
    expected: VecDeque<Expected>,
    /// Reported as missed since the last message that was read.
    missed: u64,
    /// Sent while the laws did not judge, before the first of the expected ones.
    unjudged: u64,
    last_read: Option<Position>,
    /// Time at which that message was sent.
    last_sent: Instant,
}

/// A message that was sent and not read yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expected {
    pub(super) position: Position,
    /// The sender has addressed it to this run of the reader.
    is_certain: bool,
    /// Reason why it need neither arrive nor be reported as missed.
    exemption: Option<Exemption>,
    pub(super) at: Instant,
}

/// Messages that are missing between two that were read, or after the last one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Gap {
    from: u32,
    topic: Topic,
    messages: Vec<Expected>,
    /// The message that was read after the gap.
    next: Option<Expected>,
    /// Number of messages that were reported to the reader as missed.
    missed: u64,
    /// Time at which the message before the gap was sent.
    since: Instant,
    /// The messages before and after the gap.
    between: [Option<Position>; 2],
}

/// Messages that each reader was sent and has not accounted for.
#[derive(Default)]
pub(super) struct Ledger {
    /// By reader, sender and topic.
    series: BTreeMap<(u32, u32, Topic), Series>,
    members: BTreeSet<u32>,
}

impl Ledger {
    pub(super) fn start(&mut self, run: MemberRun) {
        self.members.insert(run.member);
    }

    /// Records the end of a process. Messages to it may still reach its next run. `exemption` returns why a reader need not know
    /// that it has missed one of the process's messages.
    pub(super) fn end(&mut self, ended: MemberRun, exemption: impl Fn(u32, &Expected) -> Option<Exemption>) {
        let MemberRun { member, run } = ended;
        for ((reader, from, _), series) in &mut self.series {
            if *reader != member && *from != member {
                continue;
            }
            for message in &mut series.expected {
                match message.exemption {
                    None if *reader == member => message.exemption = Some(Exemption::ReceiverGone),
                    None if message.position.0 == run => message.exemption = exemption(*reader, message),
                    _ => {}
                }
            }
            if *reader == member {
                (series.missed, series.last_read) = (0, None);
            }
        }
    }

    /// Records a note that the laws do not judge. A message may be reported as missed when they judge again.
    pub(super) fn record_unjudged(&mut self, by: MemberRun, note: &Note) {
        if let Note::Sent { topic, .. } = *note {
            for &member in &self.members {
                self.series.entry((member, by.member, topic)).or_default().unjudged += 1;
            }
        }
    }

    /// Records a note, and returns the gaps that it completes.
    pub(super) fn record(
        &mut self,
        now: Instant,
        by: MemberRun,
        note: &Note,
        running: &BTreeSet<MemberRun>,
    ) -> Vec<Gap> {
        match *note {
            Note::Sent { topic, number, ref to, is_certain, is_for_all, ref dead } => {
                for &member in &self.members {
                    // The sender may not know yet that a member runs, or has restarted.
                    let is_certain =
                        is_certain && to.iter().any(|to| to.member == member && running.contains(to));
                    if is_for_all || dead.contains(&member) || to.iter().any(|known| known.member == member) {
                        let series = self.series.entry((member, by.member, topic)).or_default();
                        series.expected.push_back(Expected {
                            position: (by.run, number),
                            is_certain,
                            exemption: None,
                            at: now,
                        });
                    }
                }
                Vec::new()
            }
            Note::Missed { from, topic, count } => {
                self.series.entry((by.member, from, topic)).or_default().missed += count;
                Vec::new()
            }
            Note::Read { from, topic, number } => {
                let series = self.series.entry((by.member, from.member, topic)).or_default();
                vec![series.read((from.member, topic), (from.run, number))]
            }
            Note::Settled => self.final_gaps(by.member),
            _ => Vec::new(),
        }
    }

    /// Returns what is missing after the last message of each series to this reader.
    fn final_gaps(&self, reader: u32) -> Vec<Gap> {
        let all = self.series.range((reader, 0, 0)..=(reader, u32::MAX, Topic::MAX));
        let gaps = all.map(|(&(_, from, topic), series)| Gap {
            from,
            topic,
            messages: series.expected.iter().copied().collect(),
            next: None,
            missed: series.missed_among(series.expected.len()),
            since: series.last_sent,
            between: [series.last_read, None],
        });
        gaps.collect()
    }
}

impl Series {
    /// Records that a message was read, and returns the gap before it.
    fn read(&mut self, (from, topic): (u32, Topic), position: Position) -> Gap {
        let before = self.expected.partition_point(|message| message.position < position);
        let missed = self.missed_among(before);
        let mut messages: Vec<_> = self.expected.drain(..before).collect();
        // A later message of the same process has arrived, so its end explains no gap.
        for message in messages.iter_mut().filter(|message| message.position.0 == position.0) {
            message.exemption.take_if(|it| *it != Exemption::ReceiverGone);
        }
        let is_expected = self.expected.front().is_some_and(|message| message.position == position);
        let next = if is_expected { self.expected.pop_front() } else { None };
        let between = [self.last_read, Some(position)];
        self.last_read = self.last_read.max(Some(position));
        self.missed = 0;
        let since = self.last_sent;
        if let Some(message) = next {
            (self.unjudged, self.last_sent) = (0, message.at);
        }
        Gap { from, topic, messages, next, missed, since, between }
    }

    /// Returns the number of reported messages, without those that can only be unjudged ones, if so many are missing.
    fn missed_among(&self, missing: usize) -> u64 {
        self.missed - self.missed.saturating_sub(missing as u64).min(self.unjudged)
    }
}

impl Gap {
    /// Returns the lowest and the highest number of messages that may be reported as missed.
    fn bounds(&self) -> (u64, u64) {
        let certain = self.messages.iter().filter(|it| it.is_certain && it.exemption.is_none()).count();
        (certain as u64, self.messages.len() as u64)
    }

    /// Whether the reader was told of each message that it certainly misses, and of no other ones than those in the gap.
    fn is_exact(&self) -> bool {
        let certain = self.messages.iter().filter(|message| message.is_certain).count();
        (certain as u64..=self.messages.len() as u64).contains(&self.missed)
    }

    /// Returns the messages in the gap and the one after it, oldest first.
    fn with_next(&self) -> impl Iterator<Item = &Expected> {
        self.messages.iter().chain(&self.next)
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { from, topic, missed, between, .. } = self;
        let (lowest, highest) = self.bounds();
        let position = |position: Option<Position>, none: &str| {
            position.map_or_else(|| none.to_owned(), |(_, number)| format!("message {number}"))
        };
        let (before, after) = (position(between[0], "the start"), position(between[1], "the end"));
        let missing = if lowest == highest { highest.to_string() } else { format!("{lowest} to {highest}") };
        write!(f, "misses {missing} messages of n{from} on topic {topic} between {before} and {after}, ")?;
        write!(f, "{missed} were reported")
    }
}

/// A reader receives the messages of one sender and topic once, in the order in which they were sent.
pub(super) fn order(step: &MessageStep<'_>) -> Result<(), String> {
    let (Note::Read { from, topic, .. }, [gap]) = (step.note, step.gaps) else { return Ok(()) };
    let [Some(before), Some(message)] = gap.between else { return Ok(()) };
    step.demand(before < message, None, || {
        format!("reads message {} of {from} on topic {topic} after message {}", message.1, before.1)
    })
}

/// The number of missing messages is reported to the reader, in the place where they are missing, from the first message to
/// it on.
pub(super) fn count(step: &MessageStep<'_>) -> Result<(), String> {
    for gap in step.gaps {
        let (lowest, highest) = gap.bounds();
        let exemption = if gap.is_exact() {
            None
        } else if gap.missed > highest {
            step.fault_among(
                &[Exemption::LongDeath],
                Parties::Path { from: gap.from, to: step.by.member },
                gap.since,
            )
        } else if gap.missed >= lowest {
            gap.messages.iter().find_map(|message| message.exemption)
        } else {
            (step.rules(step.by.member, gap.topic) == Rules::Coalesces).then_some(Exemption::Coalescing)
        };
        step.demand(gap.is_exact(), exemption, || gap.to_string())?;
    }
    Ok(())
}

#[derive(Default)]
pub(super) struct Backpressure {
    /// End of the last long pause of each reader, by a topic of the inbox.
    paused: BTreeMap<(MemberRun, Topic), Instant>,
    failed_leaves: BTreeSet<MemberRun>,
    /// The messages that have skipped some receiver, by sender and number.
    skipping: BTreeSet<(MemberRun, u64)>,
}

impl Backpressure {
    /// Whether the inbox of a topic has had a long pause that has ended at `since` or later.
    fn has_paused(&self, reader: MemberRun, topic: Topic, since: Instant) -> bool {
        let mut pauses = self.paused.range((reader, 0)..=(reader, Topic::MAX));
        pauses.any(|(&(_, other), &end)| share_subscription(topic, other) && end >= since)
    }
}

/// A reader with backpressure misses nothing, whatever happens to its connections. With the default policy, it must not pause for
/// 10 s.
pub(super) fn wait(memory: &mut Backpressure, step: &MessageStep<'_>) -> Result<(), String> {
    match *step.note {
        Note::Resumes { topic } => drop(memory.paused.insert((step.by, topic), step.now)),
        Note::Skips { number } => drop(memory.skipping.insert((step.by, number))),
        Note::Left(Done { error: Some(_), .. }) => drop(memory.failed_leaves.insert(step.by)),
        _ => {}
    }
    for gap in step.gaps {
        let rules = step.rules(step.by.member, gap.topic);
        let path = Parties::Path { from: gap.from, to: step.by.member };
        for message in gap.with_next().filter(|message| message.is_certain && rules.has_backpressure()) {
            let sender = MemberRun { member: gap.from, run: message.position.0 };
            let exemption = if message.exemption.is_some() {
                message.exemption
            } else if rules == Rules::WaitsWhileRead && memory.has_paused(step.by, gap.topic, message.at) {
                Some(Exemption::LongPause)
            } else if memory.failed_leaves.contains(&sender) {
                Some(Exemption::FailedLeave)
            } else if memory.skipping.contains(&(sender, message.position.1))
                && step.fault_among(FAULTS, path, message.at).is_some()
            {
                Some(Exemption::Silence)
            } else {
                step.fault_among(DISCONNECTS, path, message.at)
            };
            let has_arrived = gap.next.as_ref() == Some(message);
            step.demand(has_arrived, exemption, || format!("applies backpressure, and {gap}"))?;
        }
    }
    Ok(())
}

/// Time for which members store broadcasts for those that are partitioned.
const STORED_FOR: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Broadcasts {
    started: BTreeMap<MemberRun, Instant>,
    /// Broadcasts of each run, by number.
    sent: BTreeMap<MemberRun, BTreeMap<u64, Instant>>,
    /// Numbers that each reader has received, by reader and sender.
    received: BTreeMap<(MemberRun, MemberRun), BTreeSet<u64>>,
    /// Number of broadcasts that were reported as missed, because an inbox was full or the sender failed too early.
    missed: BTreeMap<(MemberRun, u32), u64>,
}

/// A broadcast reaches each run of a member once, in the order of its sender, also after a partition.
pub(super) fn broadcast(broadcasts: &mut Broadcasts, step: &MessageStep<'_>) -> Result<(), String> {
    let MessageStep { now, by, .. } = *step;
    match *step.note {
        Note::Began => drop(broadcasts.started.insert(by, now)),
        Note::Broadcast { number } => drop(broadcasts.sent.entry(by).or_default().insert(number, now)),
        Note::MissedEvents { from, count } => *broadcasts.missed.entry((by, from)).or_default() += count,
        Note::Heard { from, number } => {
            let received = broadcasts.received.entry((by, from)).or_default();
            let last = received.last().copied();
            received.insert(number);
            step.demand(last < Some(number), None, || {
                format!("receives broadcast {number} of {from} after broadcast {}", last.unwrap_or_default())
            })?;
        }
        Note::Settled => {
            let none = BTreeSet::new();
            let started = broadcasts.started.get(&by).copied().unwrap_or_default();
            for (&sender, sent) in &broadcasts.sent {
                let received = broadcasts.received.get(&(by, sender)).unwrap_or(&none);
                let reported = broadcasts.missed.get(&(by, sender.member)).copied().unwrap_or(0);
                let mut missing = 0;
                for (number, &at) in sent.iter().filter(|(_, at)| **at > started) {
                    let is_held = || {
                        let mut holders = step.running.iter().filter(|&&holder| step.stays(holder));
                        holders.any(|&holder| {
                            broadcasts.received.get(&(holder, sender)).is_some_and(|it| it.contains(number))
                        })
                    };
                    let exemption = if step.was_in_flight(sender, by.member, at) && !is_held() {
                        Some(Exemption::SenderGone)
                    } else if now.since(at) >= STORED_FOR {
                        Some(Exemption::Old)
                    } else {
                        None
                    };
                    let has_arrived = received.contains(number);
                    missing += u64::from(!has_arrived && exemption.is_none());
                    let is_reported = exemption.is_none() && missing <= reported;
                    step.demand(has_arrived || is_reported, exemption, || {
                        format!(
                            "misses broadcast {number} of {sender}, beyond the {reported} that were reported"
                        )
                    })?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// After a while without messages, a member has neither connections nor a deadline for them.
pub(super) fn rest(step: &MessageStep<'_>) -> Result<(), String> {
    let Note::Rested { streams, has_deadline } = *step.note else { return Ok(()) };
    step.demand(streams == 0 && !has_deadline, None, || {
        let deadline = if has_deadline { " and a deadline" } else { "" };
        format!("has {streams} streams{deadline} long after the last message")
    })
}
