//! Guarantees of messaging: a law for each entry of the table in `docs/messaging.md`.
//!
//! Messages and requests carry numbers. A simulated program [notes](Note) what it sends, receives, calls and handles, and the
//! laws account for every number after each call. Each demand goes through [`MessageStep::demand`], which counts it, unless
//! one of the [exemptions] that the law lists in [`laws`] excuses it.

mod calls;
mod delivery;
mod exemptions;
mod faults;
mod flushes;
mod judge;
mod lifetime;
mod links;
mod locks;
mod order;
mod queues;
mod stores;
mod tally;
mod views;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use swim_core::Instant;

use crate::Program;
pub use exemptions::Exemption;
use faults::Parties;
pub(crate) use faults::{FaultLog, Scope};
use judge::MessageStep;
pub(crate) use judge::{MessageJudge, Tallies};
pub use tally::Judgements;

/// One run of a member, from its start to its end. Both are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names say what they number")]
pub struct MemberRun {
    pub member: u32,
    pub run: u32,
}

impl fmt::Display for MemberRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.run {
            0 => write!(f, "n{}", self.member),
            run => write!(f, "n{} (run {})", self.member, run + 1),
        }
    }
}

/// Number of a topic.
type Topic = u8;

/// Behavior of a full inbox.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Rules {
    /// Drops messages.
    Drops,
    /// Applies backpressure to senders.
    Waits,
    /// Applies backpressure until the program has read nothing for 10 s. This is the default.
    WaitsWhileRead,
    /// Keeps the latest message only; replaced ones are not reported as missed.
    Coalesces,
}

impl Rules {
    fn has_backpressure(self) -> bool {
        matches!(self, Self::Waits | Self::WaitsWhileRead)
    }
}

/// Time without a read after which a full inbox with the default policy drops messages.
pub(crate) const LONG_PAUSE: Duration = Duration::from_secs(10);

/// An action of a simulated program, or something that it received.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields are described with each variant")]
pub enum Note {
    /// The run started.
    Began,
    /// A message was accepted for these receivers. Numbers increase within a run. `is_certain` is false if the program
    /// cannot tell which of them get it. `dead` are the members that match its condition, and that the sender has declared dead.
    Sent { topic: Topic, number: u64, to: Vec<MemberRun>, is_certain: bool, is_for_all: bool, dead: Vec<u32> },
    /// The program was told that some receivers of this message will not get it.
    Skips { number: u64 },
    /// A message was received.
    Read { from: MemberRun, topic: Topic, number: u64 },
    /// `count` messages were reported as missed in this place.
    Missed { from: u32, topic: Topic, count: u64 },
    /// The program reads the inbox of this topic again, after at least 10 s in which messages have waited there.
    Resumes { topic: Topic },
    /// A broadcast was sent to all members.
    Broadcast { number: u64 },
    /// A broadcast was received.
    Heard { from: MemberRun, number: u64 },
    /// `count` broadcasts were reported as missed in this place.
    MissedEvents { from: u32, count: u64 },
    /// A call started.
    Asked(Asked),
    /// A handler started with this request, and responds at `ready`.
    Started { caller: MemberRun, number: u64, ready: Instant },
    /// A call ended.
    Ended { number: u64, end: Ended },
    /// The member starts to leave, and waits for its handlers until this time.
    Leaves { until: Instant },
    /// The values of the member were changed. Numbers increase within a run.
    Stored { number: u64 },
    /// The copy of a member's values changed: the run and number of the write that it results from, `None` without values.
    /// `is_whole` is false if it contains a part of a write.
    Copied { of: u32, version: Option<(u32, u64)>, is_whole: bool },
    /// The copy of a member's values got one that expires within this time, or lost it.
    Lease { of: u32, time: Option<Duration> },
    /// A link made no progress, and was replaced.
    Replaced,
    /// All faults ended long ago: nothing else will arrive.
    Settled,
    /// No message was sent or received for a while; these resources remain.
    Rested { streams: usize, has_deadline: bool },
    /// The values of the member have this size after a write. Only noted if key-values have limits.
    StoreSize { bytes: usize },
    /// A member is no longer considered alive. Only noted if key-values have limits.
    Departed { of: u32 },
    /// The copy of a member's values is reported as refused, or no longer.
    Refused { of: u32, is_refused: bool },
    /// A slow reader got a change of a member's values, and now has this `version`, as in [`Note::Copied`].
    Watched { of: u32, version: Option<(u32, u64)> },
    /// The member has joined, or is the first one.
    Joined,
    /// A message, a broadcast or a write for other members was accepted before the join.
    Early { number: u64 },
    /// An inbox has dropped messages.
    Overflows,
    /// A flush ended.
    Flushed(Done),
    /// A leave ended.
    Left(Done),
    /// The program waits until its copies of key-values have caught up.
    AwaitsStores,
    /// That wait ended.
    StoresReady { error: Option<String> },
    /// The program handles this many requests at a time. Only noted if the scenario limits that.
    Handlers { count: u32 },
    /// The next message has this length, which is more than 1 KiB.
    Large { bytes: u64 },
    /// The publisher of a message of at most 1 KiB has to wait.
    WaitsForRoom { topic: Topic },
    /// The program reads its messages at intervals until this time.
    ReadsSlowly { until: Instant },
    /// The member has written to a state channel; `None` removes it. Numbers increase within a run.
    ChannelWritten { number: u64, channel: String, value: Option<Vec<u8>> },
    /// The member reads a new value in a state channel.
    ChannelRead { channel: String, value: Vec<u8> },
    /// The program claims the lock.
    Claims,
    /// The claim was granted, with this fencing token.
    Locked { token: u64 },
    /// The program has released the lock.
    Unlocked,
    /// The claim has ended without the lock.
    ClaimFailed { error: String },
}

/// Result of a flush or a leave.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Done {
    /// Number of the last message, broadcast or write before it.
    pub last: u64,
    /// What has not arrived.
    pub error: Option<String>,
    /// Number of messages that were sent to no member.
    pub unsent: u64,
    /// Timeout of a flush; `None` for a leave.
    pub timeout: Option<Duration>,
}

/// A call, as its caller starts it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Asked {
    /// Number of the call within the run.
    pub number: u64,
    /// Latest time at which the call may end.
    pub deadline: Instant,
    /// Time at which the response is ready if a handler starts at once.
    pub ready: Instant,
    /// Whether the request may run more than once.
    pub may_repeat: bool,
    /// Whether the request goes to several members.
    pub is_many: bool,
    /// Whether any member may handle the request.
    pub is_any: bool,
    /// The member that is called, if the caller names one.
    pub to: Option<u32>,
    /// Length of the request and of one member's response together.
    pub bytes: u64,
}

/// Result of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ended {
    /// All responses arrived.
    Answered,
    /// Some responses are missing.
    Failed {
        /// The error.
        text: String,
        /// Whether the error says that the request may have run.
        may_have_run: bool,
    },
    /// The response violates the protocol.
    Torn(String),
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Began => f.write_str("starts"),
            Self::Sent { topic, number, to, .. } => {
                write!(f, "sends message {number} on topic {topic} to")?;
                to.iter().try_for_each(|run| write!(f, " {run}"))
            }
            Self::Skips { number } => write!(f, "skips some receivers of message {number}"),
            Self::Read { from, topic, number } => {
                write!(f, "receives message {number} of {from} on topic {topic}")
            }
            Self::Missed { from, topic, count } => {
                write!(f, "misses {count} messages of n{from} on topic {topic}")
            }
            Self::Resumes { topic } => write!(f, "reads topic {topic} again after a long pause"),
            Self::Broadcast { number } => write!(f, "sends broadcast {number}"),
            Self::Heard { from, number } => write!(f, "receives broadcast {number} of {from}"),
            Self::MissedEvents { from, count } => write!(f, "misses {count} broadcasts of n{from}"),
            Self::Asked(Asked { number, deadline, .. }) => {
                write!(f, "starts call {number} with deadline {deadline}")
            }
            Self::Started { caller, number, ready } => {
                write!(f, "handles call {number} of {caller} until {ready}")
            }
            Self::Ended { number, end: Ended::Answered } => {
                write!(f, "receives the response to call {number}")
            }
            Self::Ended { number, end: Ended::Failed { text, .. } | Ended::Torn(text) } => {
                write!(f, "fails with call {number}: {text}")
            }
            Self::Leaves { until } => write!(f, "leaves, by {until} at the latest"),
            Self::Stored { number } => write!(f, "changes its values with write {number}"),
            Self::Copied { of, version: Some((_, number)), .. } => {
                write!(f, "receives the values of n{of} after write {number}")
            }
            Self::Copied { of, version: None, .. } => write!(f, "has no values of n{of} any more"),
            Self::Lease { of, time: Some(time) } => write!(f, "has a value of n{of} for {time:?}"),
            Self::Lease { of, time: None } => write!(f, "has no expiring value of n{of}"),
            Self::StoreSize { bytes } => write!(f, "has values of {bytes} bytes"),
            Self::Departed { of } => write!(f, "considers n{of} gone"),
            Self::Refused { of, is_refused: true } => write!(f, "refuses the values of n{of}"),
            Self::Refused { of, is_refused: false } => write!(f, "no longer refuses the values of n{of}"),
            Self::Watched { of, version: Some((_, number)) } => {
                write!(f, "reads the values of n{of} after write {number}")
            }
            Self::Watched { of, version: None } => write!(f, "reads that n{of} has no values"),
            Self::Joined => f.write_str("has joined"),
            Self::Early { number } => write!(f, "has not joined, and number {number} waits"),
            Self::Overflows => f.write_str("has a full inbox"),
            Self::Flushed(Done { error: None, .. }) => f.write_str("has flushed"),
            Self::Flushed(Done { error: Some(error), .. }) => write!(f, "fails to flush: {error}"),
            Self::Left(Done { error: None, .. }) => f.write_str("has left, and all has arrived"),
            Self::Left(Done { error: Some(error), .. }) => write!(f, "has left: {error}"),
            Self::AwaitsStores => f.write_str("waits for the copies of key-values"),
            Self::StoresReady { error: None } => f.write_str("has the copies of key-values"),
            Self::StoresReady { error: Some(error) } => write!(f, "lacks copies of key-values: {error}"),
            Self::Handlers { count } => write!(f, "handles {count} requests at a time"),
            Self::Large { bytes } => write!(f, "prepares a message of {bytes} bytes"),
            Self::WaitsForRoom { topic } => write!(f, "waits for room on topic {topic}"),
            Self::ReadsSlowly { until } => write!(f, "reads slowly until {until}"),
            Self::ChannelWritten { number, channel, .. } => {
                write!(f, "changes the state channel {channel} with write {number}")
            }
            Self::ChannelRead { channel, .. } => {
                write!(f, "reads a new value in the state channel {channel}")
            }
            Self::Claims => f.write_str("claims the lock"),
            Self::Locked { token } => write!(f, "holds the lock with token {token}"),
            Self::Unlocked => f.write_str("releases the lock"),
            Self::ClaimFailed { error } => write!(f, "gets no lock: {error}"),
            Self::Replaced => f.write_str("replaces a link"),
            Self::Settled => f.write_str("expects no further messages"),
            Self::Rested { streams, .. } => write!(f, "has {streams} streams long after the last message"),
        }
    }
}

/// Remembers how many notes of each run were read.
#[derive(Debug, Default)]
pub(crate) struct NoteReader(BTreeMap<MemberRun, usize>);

impl NoteReader {
    /// Returns the notes of a program since the last call.
    pub(crate) fn unread<'a>(&mut self, program: &'a Program) -> &'a [Note] {
        let notes = program.notes();
        &notes[self.0.insert(program.run(), notes.len()).unwrap_or(0)..]
    }
}

/// A guarantee, and the exemptions that it accepts.
struct MessageLaw {
    name: &'static str,
    exemptions: Vec<Exemption>,
    check: MessageCheck,
}

type MessageCheck = Box<dyn FnMut(&MessageStep<'_>) -> Result<(), String>>;

/// The faults that can break a connection, or keep a member from responding.
const FAULTS: &[Exemption] = {
    use Exemption::{BlackHole, BrokenStreams, Crash, Cut, Interference, Loss, Move, SlowHost};
    &[Interference, Cut, Crash, Move, BlackHole, BrokenStreams, SlowHost, Loss]
};
/// The causes for which a message to a running process may be lost. Faults of the network are none, because its session continues
/// on another connection. They count only if they cause a verdict.
const DISCONNECTS: &[Exemption] = &[Exemption::Interference, Exemption::FalseDeath];
/// The late effects of faults. They excuse little, so a law asks for them by name.
const LINGERING: &[Exemption] = &[Exemption::DeadLink];

/// Returns all laws. Each accepts only the exemptions in its row.
#[rustfmt::skip]
fn laws() -> Vec<MessageLaw> {
    use Exemption::*;
    let law = |name, check, faults: &[Exemption], others: &[Exemption]| {
        MessageLaw { name, exemptions: [faults, others].concat(), check }
    };
    vec![
        law("order", Box::new(delivery::order), &[], &[]),
        law("sequence", with_memory(order::sequence), &[], &[Interference, Coalescing]),
        law("count", Box::new(delivery::count), DISCONNECTS,
            &[SenderGone, ReceiverGone, Coalescing, LongDeath, FailedLeave]),
        law("wait", with_memory(delivery::wait), DISCONNECTS,
            &[SenderGone, ReceiverGone, LongPause, Silence, FailedLeave]),
        law("broadcast", with_memory(delivery::broadcast), &[], &[SenderGone, Old]),
        law("end", with_memory(calls::end), &[], &[]),
        law("truth", with_memory(calls::truth), &[], &[]),
        law("answered", with_memory(calls::answered), FAULTS,
            &[Leave, SlowLink, FullQueue, DeadLink, WrongView, ReceiverGone, ShortTimeout, BusyHandlers]),
        law("leave", with_memory(calls::leave), FAULTS, &[SlowLink, FullQueue, SenderGone, ShortTimeout]),
        law("free", with_memory(queues::free), FAULTS, &[SlowLink]),
        law("begun", with_memory(queues::begun), DISCONNECTS,
            &[Cut, Loss, Crash, Leave, SenderGone, ShortTimeout]),
        law("share", with_memory(queues::share), FAULTS,
            &[Leave, SlowReader, Dropping, SpeedChange, DeadLink]),
        law("store", with_memory(stores::store), &[], &[StoreLimit]),
        law("lease", with_memory(stores::lease), &[], &[SlowHost, Leave]),
        law("room", with_memory(stores::room), &[], &[StoreLimit]),
        law("departed", with_memory(stores::departed), FAULTS, &[SlowLink]),
        law("turns", with_memory(stores::turns), &[], &[]),
        law("done", with_memory(flushes::done), &[Interference],
            &[SlowReader, Dropping, DeclaredDead, ReceiverGone, Forwarded, Reported, StoreLimit]),
        law("handoff", with_memory(flushes::handoff), &[],
            &[SlowReader, ReceiverGone, Reported, StoreLimit, Overwritten, Alone]),
        law("flush", with_memory(flushes::flush), FAULTS,
            &[Leave, SlowReader, SlowLink, FullQueue, DeadLink, WrongView, ShortTimeout, StoreLimit, NoPeer]),
        law("early", with_memory(lifetime::early), &[], &[]),
        law("ready", with_memory(lifetime::ready), &[],
            &[Interference, Cut, Crash, Move, BlackHole, BrokenStreams, SlowHost, DeclaredDead, StoreLimit]),
        law("reach", with_memory(links::reach), FAULTS,
            &[Leave, SlowReader, SlowLink, WrongView, SenderGone, StoreLimit]),
        law("slow", Box::new(links::slow), FAULTS, &[DeadLink]),
        law("lock", with_memory(locks::lock), FAULTS, &[Leave, SlowLink, WrongView]),
        law("rest", Box::new(delivery::rest), &[], &[]),
    ]
}

fn with_memory<T: Default + 'static>(
    check: fn(&mut T, &MessageStep<'_>) -> Result<(), String>,
) -> MessageCheck {
    let mut memory = T::default();
    Box::new(move |step| check(&mut memory, step))
}

impl Exemption {
    /// Returns the names of the laws that accept it.
    #[must_use]
    pub fn laws(self) -> Vec<&'static str> {
        let accepts = |law: &MessageLaw| self == Self::Theft || law.exemptions.contains(&self);
        laws().into_iter().filter(accepts).map(|law| law.name).collect()
    }
}

#[cfg(test)]
mod tests {
    use swim_core::State;
    use swim_talk::StoreConfig;

    use super::*;

    const A: MemberRun = MemberRun { member: 0, run: 0 };
    const B: MemberRun = MemberRun { member: 1, run: 0 };

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    /// Returns the first law that these notes of two members violate. Times are in milliseconds.
    fn violated(notes: impl IntoIterator<Item = (u64, MemberRun, Note)>) -> Option<&'static str> {
        violated_with(StoreConfig::new(), notes)
    }

    fn violated_with(
        limits: StoreConfig,
        notes: impl IntoIterator<Item = (u64, MemberRun, Note)>,
    ) -> Option<&'static str> {
        violated_in(judge(FaultLog::default(), limits), notes)
    }

    /// Returns a judge of two members that have known each other from the start.
    fn judge(faults: FaultLog, limits: StoreConfig) -> MessageJudge {
        let mut judge = MessageJudge::new(faults, 64, limits);
        for (run, other) in [(A, B), (B, A)] {
            judge.start(at(0), run, Rules::Drops);
            judge.views.record(at(0), run.member, other, State::Alive);
        }
        judge
    }

    /// Returns a judge like [`judge`], for which `B` has an inbox with these rules.
    fn judge_of(rules: Rules, faults: FaultLog) -> MessageJudge {
        let mut judge = judge(faults, StoreConfig::new());
        judge.start(at(0), B, rules);
        judge
    }

    fn violated_in(
        mut judge: MessageJudge,
        notes: impl IntoIterator<Item = (u64, MemberRun, Note)>,
    ) -> Option<&'static str> {
        let mut notes = notes.into_iter().map(|(ms, by, note)| judge.check_note(at(ms), by, &note));
        notes.find_map(Result::err).map(|broken| broken.rule)
    }

    fn sent(number: u64) -> (u64, MemberRun, Note) {
        (
            20_000,
            A,
            Note::Sent { topic: 0, number, to: vec![A, B], is_certain: true, is_for_all: true, dead: vec![] },
        )
    }

    fn read(number: u64) -> (u64, MemberRun, Note) {
        (20_001, B, Note::Read { from: A, topic: 0, number })
    }

    fn missed(count: u64) -> (u64, MemberRun, Note) {
        (20_001, B, Note::Missed { from: 0, topic: 0, count })
    }

    const SETTLED: (u64, MemberRun, Note) = (90_000, B, Note::Settled);

    fn asked(ready: u64) -> (u64, MemberRun, Note) {
        let (deadline, ready) = (at(25_000), at(ready));
        let asked = Asked {
            number: 1,
            deadline,
            ready,
            may_repeat: false,
            is_many: false,
            is_any: true,
            to: None,
            bytes: 32,
        };
        (20_000, A, Note::Asked(asked))
    }

    fn started(ready: u64) -> (u64, MemberRun, Note) {
        (20_001, B, Note::Started { caller: A, number: 1, ready: at(ready) })
    }

    fn ended(ms: u64, end: Ended) -> (u64, MemberRun, Note) {
        (ms, A, Note::Ended { number: 1, end })
    }

    fn failed(may_have_run: bool) -> Ended {
        Ended::Failed { text: "connection reset".into(), may_have_run }
    }

    #[test]
    fn messages_arrive_in_order_and_once() {
        assert_eq!(violated([sent(1), sent(2), read(1), read(2), SETTLED]), None);
        assert_eq!(violated([sent(1), sent(2), read(1), read(2), read(1)]), Some("order"));
        assert_eq!(violated([sent(1), read(1), read(1)]), Some("order"));
    }

    #[test]
    fn messages_keep_their_order_across_the_topics_of_one_subscription() {
        let overtaken_on = |topic| {
            let first = Note::Sent {
                topic,
                number: 1,
                to: vec![A, B],
                is_certain: true,
                is_for_all: true,
                dead: vec![],
            };
            let late = Note::Read { from: A, topic, number: 1 };
            violated([(20_000, A, first), sent(2), read(2), (20_002, B, late)])
        };
        assert_eq!([overtaken_on(1), overtaken_on(8)], [Some("sequence"), None]);
    }

    #[test]
    fn missing_messages_are_counted_in_the_place_where_they_are_missing() {
        let three = || [sent(1), sent(2), sent(3), read(1)];
        assert_eq!(violated(three().into_iter().chain([missed(1), read(3), SETTLED])), None);
        assert_eq!(violated(three().into_iter().chain([missed(2), SETTLED])), None);
        assert_eq!(violated(three().into_iter().chain([read(3)])), Some("count"));
        assert_eq!(violated(three().into_iter().chain([missed(2), read(3)])), Some("count"));
        assert_eq!(violated(three().into_iter().chain([read(2), missed(2), SETTLED])), Some("count"));
        assert_eq!(violated([sent(1), sent(2), read(2)]), Some("count"));
        assert_eq!(violated([sent(1), SETTLED]), Some("count"));
        assert_eq!(violated([sent(1), missed(1), SETTLED]), None);
    }

    #[test]
    fn a_reader_with_backpressure_misses_nothing_unless_it_pauses_with_the_default_policy() {
        let after = |rules, pause: Option<Topic>| {
            let pause = pause.map(|topic| (20_001, B, Note::Resumes { topic }));
            let notes = [sent(1), sent(2)].into_iter().chain(pause).chain([missed(1), read(2)]);
            violated_in(judge_of(rules, FaultLog::default()), notes)
        };
        assert_eq!(after(Rules::WaitsWhileRead, Some(1)), None);
        assert_eq!(after(Rules::WaitsWhileRead, None), Some("wait"));
        assert_eq!(after(Rules::WaitsWhileRead, Some(8)), Some("wait"));
        assert_eq!(after(Rules::Waits, Some(1)), Some("wait"));
    }

    #[test]
    fn a_slow_reader_keeps_what_a_flush_has_confirmed_unless_it_has_chosen_to_drop() {
        let with = |rules, last| {
            let slow = (19_000, B, Note::ReadsSlowly { until: at(60_000) });
            let notes = [slow, sent(1), left(None), (50_000, B, Note::Resumes { topic: 0 }), last, SETTLED];
            violated_in(judge_of(rules, FaultLog::default()), notes)
        };
        assert_eq!(with(Rules::WaitsWhileRead, read(1)), None);
        assert_eq!(with(Rules::WaitsWhileRead, missed(1)), Some("done"));
        assert_eq!(with(Rules::Drops, missed(1)), None);
    }

    #[test]
    fn only_a_false_death_excuses_a_loss_with_backpressure_and_no_fault_an_overtaken_message() {
        let other_topic = Note::Sent {
            topic: 1,
            number: 1,
            to: vec![B],
            is_certain: true,
            is_for_all: false,
            dead: vec![],
        };
        let late = Note::Read { from: A, topic: 1, number: 1 };
        let lost = vec![sent(1), sent(2), missed(1), read(2)];
        let overtaken = vec![(20_000, A, other_topic), sent(2), read(2), (20_002, B, late)];
        for (law, notes) in [("wait", lost), ("sequence", overtaken)] {
            let during = |exemption, scope| {
                let faults = FaultLog::default();
                faults.add(exemption, scope, at(20_000));
                violated_in(judge_of(Rules::Waits, faults), notes.clone())
            };
            for &fault in FAULTS.iter().filter(|&&fault| fault != Exemption::Interference) {
                assert_eq!(during(fault, Scope::All), Some(law), "{fault:?}");
            }
            assert_eq!(during(Exemption::FalseDeath, Scope::Pair(1, 2)), Some(law));
            assert_eq!(during(Exemption::FalseDeath, Scope::Pair(1, 0)), (law == "sequence").then_some(law));
        }
    }

    /// Returns the law that is violated if `A` crashes at this time after these notes, and nothing else arrives.
    fn violated_by_crash(ms: u64, notes: &[(u64, MemberRun, Note)]) -> Option<&'static str> {
        let mut judge = judge(FaultLog::default(), StoreConfig::new());
        judge.start(at(0), MemberRun { member: 2, run: 0 }, Rules::Drops);
        for (ms, by, note) in notes {
            judge.check_note(at(*ms), *by, note).expect("no violation before the crash");
        }
        judge.end(at(ms), A.member);
        violated_in(judge, [SETTLED])
    }

    #[test]
    fn a_crash_excuses_only_the_messages_and_broadcasts_in_flight() {
        assert_eq!(violated_by_crash(21_000, &[sent(1)]), None);
        assert_eq!(violated_by_crash(31_000, &[sent(1)]), Some("count"));

        let broadcast = (20_000, A, Note::Broadcast { number: 1 });
        let heard = (20_001, MemberRun { member: 2, run: 0 }, Note::Heard { from: A, number: 1 });
        let both = [broadcast, heard];
        assert_eq!(violated_by_crash(21_000, &both[..1]), None);
        assert_eq!(violated_by_crash(31_000, &both[..1]), Some("broadcast"));
        assert_eq!(violated_by_crash(21_000, &both), Some("broadcast"));
    }

    #[test]
    fn a_leave_with_unsent_messages_excuses_only_those_in_flight() {
        let leaves_at = |ms| {
            let done = Done { last: 1, error: Some("1 message".into()), unsent: 1, timeout: None };
            let leave = [Note::Leaves { until: at(ms) }, Note::Left(done)].map(|note| (ms, A, note));
            violated_by_crash(ms, &[&[sent(1)], &leave[..]].concat())
        };
        assert_eq!([leaves_at(21_000), leaves_at(31_000)], [None, Some("count")]);
    }

    #[test]
    fn a_leave_answers_for_a_message_to_a_process_that_has_just_crashed() {
        let mut judge = judge(FaultLog::default(), StoreConfig::new());
        let (ms, by, note) = sent(1);
        judge.check_note(at(ms), by, &note).expect("no violation before the crash");
        judge.end(at(20_001), B.member);
        assert_eq!(violated_in(judge, [left(None)]), Some("done"));
    }

    #[test]
    fn broadcasts_reach_each_run_once_and_none_is_lost() {
        let sent = |number| (20_000, A, Note::Broadcast { number });
        let received = |number| (20_001, B, Note::Heard { from: A, number });
        let start = (0, B, Note::Began);
        assert_eq!(violated([start.clone(), sent(1), sent(2), received(1), received(2), SETTLED]), None);
        assert_eq!(violated([start.clone(), sent(1), sent(2), received(2), received(1)]), Some("broadcast"));
        assert_eq!(violated([start.clone(), sent(1), received(1), received(1)]), Some("broadcast"));
        assert_eq!(violated([start.clone(), sent(1), sent(2), received(1), SETTLED]), Some("broadcast"));
        let missed = (20_001, B, Note::MissedEvents { from: 0, count: 1 });
        assert_eq!(violated([start, sent(1), sent(2), missed, received(2), SETTLED]), None);
    }

    #[test]
    fn a_call_ends_once_and_by_its_deadline() {
        let settled = (90_000, A, Note::Settled);
        assert_eq!(violated([asked(20_000), ended(20_100, Ended::Answered), settled.clone()]), None);
        assert_eq!(violated([asked(20_000), settled]), Some("end"));
        assert_eq!(violated([asked(20_000), ended(25_100, failed(true))]), Some("end"));
        assert_eq!(
            violated([asked(20_000), ended(20_100, Ended::Torn("half a response".into()))]),
            Some("end")
        );
        let twice = [ended(20_100, Ended::Answered), ended(20_200, Ended::Answered)];
        assert_eq!(violated([asked(20_000)].into_iter().chain(twice)), Some("end"));
    }

    #[test]
    fn a_request_runs_once_and_not_after_it_was_reported_as_not_run() {
        assert_eq!(violated([asked(20_000), started(20_001), started(20_001)]), Some("truth"));
        assert_eq!(violated([asked(26_000), started(20_001), ended(20_100, failed(false))]), Some("truth"));
        assert_eq!(violated([asked(26_000), ended(20_000, failed(false)), started(20_001)]), Some("truth"));
        assert_eq!(violated([asked(26_000), started(20_001), ended(20_100, failed(true))]), None);
    }

    #[test]
    fn without_faults_a_call_succeeds_within_a_second_after_its_handler() {
        assert_eq!(violated([asked(22_000), ended(22_900, Ended::Answered)]), None);
        assert_eq!(violated([asked(22_000), ended(23_100, Ended::Answered)]), Some("answered"));
        assert_eq!(violated([asked(22_000), ended(20_100, failed(true))]), Some("answered"));
        let early = (2_000, A, asked(22_000).2);
        assert_eq!(violated([early, started(20_001), ended(20_100, failed(true))]), None);
    }

    #[test]
    fn a_leaving_member_finishes_the_requests_for_which_it_has_time() {
        let leaves = (20_010, B, Note::Leaves { until: at(25_000) });
        // Handlers that end after 25 s are outside the law `answered`.
        let run = |ready| [asked(26_000), started(ready), leaves.clone(), ended(21_000, failed(true))];
        assert_eq!(violated(run(23_000)), Some("leave"));
        assert_eq!(violated(run(26_000)), None);
    }

    #[test]
    fn without_faults_only_a_request_that_has_begun_is_lost() {
        assert_eq!(violated([asked(26_000), ended(21_000, failed(true))]), Some("begun"));
        assert_eq!(violated([asked(26_000), ended(21_000, failed(false))]), None);
        assert_eq!(violated([asked(26_000), ended(25_000, failed(true))]), None);
    }

    #[test]
    fn no_call_to_any_member_waits_while_one_is_free() {
        let starts = |busy_until, at_ms| {
            let other = (19_000, B, Note::Started { caller: A, number: 9, ready: at(busy_until) });
            let own = (at_ms, B, started(at_ms).2);
            let [caller, worker] = [(A, 0), (B, 1)].map(|(run, count)| (0, run, Note::Handlers { count }));
            violated([caller, worker, other, asked(20_000), own])
        };
        assert_eq!([starts(19_500, 20_100), starts(23_000, 23_100)], [None, None]);
        assert_eq!([starts(19_500, 21_000), starts(23_000, 24_000)], [Some("free"); 2]);
    }

    #[test]
    fn a_short_message_does_not_wait_for_a_long_one_to_another_subscription() {
        let large = (20_000, A, Note::Large { bytes: 16_000_000 });
        let long = |note| match note {
            Note::Sent { number, to, .. } => {
                Note::Sent { topic: 8, number, to, is_certain: true, is_for_all: true, dead: vec![] }
            }
            _ => Note::Read { from: A, topic: 8, number: 1 },
        };
        let start = [large, (20_000, A, long(sent(1).2)), sent(2)];
        let end = (28_000, B, long(read(1).2));
        let with = |short: &[u64]| {
            let short = short.iter().map(|&ms| (ms, B, read(2).2));
            violated(start.iter().cloned().chain(short).chain([end.clone()]))
        };
        assert_eq!([with(&[20_500]), with(&[27_000]), with(&[])], [None, Some("share"), Some("share")]);

        let accepted_at = |ms| {
            let waits = (20_000, A, Note::WaitsForRoom { topic: 0 });
            let short = [waits, (ms, A, sent(2).2), (ms + 1, B, read(2).2), end.clone()];
            violated(start[..2].iter().cloned().chain(short))
        };
        assert_eq!([accepted_at(20_500), accepted_at(27_000)], [None, Some("share")]);
    }

    #[test]
    fn copies_of_values_are_whole_never_go_back_and_are_current_in_the_end() {
        let stored = |number| (20_000, A, Note::Stored { number });
        let copied = |number: Option<u64>| {
            (20_001, B, Note::Copied { of: 0, version: number.map(|number| (0, number)), is_whole: true })
        };
        let part = (20_001, B, Note::Copied { of: 0, version: Some((0, 1)), is_whole: false });
        assert_eq!(violated([stored(1), copied(Some(1)), stored(2), copied(Some(2)), SETTLED]), None);
        assert_eq!(violated([stored(1), part]), Some("store"));
        assert_eq!(violated([stored(1), stored(2), copied(Some(2)), copied(Some(1))]), Some("store"));
        assert_eq!(violated([stored(1), copied(Some(1)), copied(None), copied(Some(1))]), Some("store"));
        assert_eq!(violated([stored(1), SETTLED]), Some("store"));
        assert_eq!(violated([stored(1), copied(Some(1)), stored(2), SETTLED]), Some("store"));
        let restart = (20_002, A, Note::Began);
        assert_eq!(violated([stored(1), copied(Some(1)), restart.clone(), SETTLED]), Some("store"));
        assert_eq!(violated([stored(1), copied(Some(1)), restart, copied(None), SETTLED]), None);
    }

    #[test]
    fn messages_broadcasts_and_values_arrive_within_ten_seconds() {
        let version = Some((0, 1));
        for (sent, arrived) in [
            (sent(1).2, read(1).2),
            (Note::Broadcast { number: 1 }, Note::Heard { from: A, number: 1 }),
            (Note::Stored { number: 1 }, Note::Copied { of: 0, version, is_whole: true }),
        ] {
            let after = |ms: u64| violated([(20_000, A, sent.clone()), (20_000 + ms, B, arrived.clone())]);
            assert_eq!((after(9_900), after(10_100)), (None, Some("reach")), "{sent}");
        }
    }

    #[test]
    fn the_expiry_of_a_value_is_no_late_arrival_of_its_write() {
        let copied = |ms| (ms, B, Note::Copied { of: 0, version: Some((0, 1)), is_whole: true });
        assert_eq!(violated([(20_000, A, Note::Stored { number: 1 }), copied(20_100), copied(40_000)]), None);
    }

    #[test]
    fn copies_of_an_owner_that_is_gone_are_equal_in_the_end() {
        let copied =
            |by, number| (20_000, by, Note::Copied { of: 7, version: Some((0, number)), is_whole: true });
        let after = |a, b| violated([copied(A, a), copied(B, b), (90_000, A, Note::Settled), SETTLED]);
        assert_eq!((after(2, 2), after(1, 2)), (None, Some("store")));
    }

    #[test]
    fn a_value_with_a_time_ends_on_every_copy() {
        let lease =
            |ms, time: Option<u64>| (ms, B, Note::Lease { of: 0, time: time.map(Duration::from_secs) });
        assert_eq!(violated([lease(20_000, Some(5)), lease(25_000, None), SETTLED]), None);
        assert_eq!(violated([lease(20_000, Some(5)), lease(26_000, None)]), Some("lease"));
        assert_eq!(violated([lease(20_000, Some(5)), SETTLED]), Some("lease"));
    }

    #[test]
    fn a_copy_of_a_live_member_is_refused_openly_and_only_without_room() {
        let stored =
            [Note::Stored { number: 1 }, Note::StoreSize { bytes: 500 }].map(|note| (20_000, A, note));
        let with = |limit, is_refused| {
            let refused = (20_001, B, Note::Refused { of: 0, is_refused });
            let notes = stored.clone().into_iter().chain([refused, SETTLED]);
            violated_with(StoreConfig::new().max_total_bytes(limit), notes)
        };
        assert_eq!([with(499, true), with(499, false), with(500, true)], [None, Some("store"), Some("room")]);
    }

    #[test]
    fn a_new_copy_does_not_renew_the_time_of_a_departed_owner() {
        let copied = |ms, version| (ms, B, Note::Copied { of: 7, version, is_whole: true });
        let ends = |end| {
            let notes = [(10_000, A, Note::Departed { of: 7 }), copied(35_000, Some((0, 1))), end];
            violated_with(StoreConfig::new().keep_departed(Duration::from_secs(30)), notes)
        };
        assert_eq!(ends(copied(40_000, None)), None);
        assert_eq!(ends(copied(65_000, None)), Some("departed"));
        assert_eq!(ends(SETTLED), Some("departed"));
    }

    #[test]
    fn a_slow_reader_gets_the_latest_values_of_each_member_in_turns() {
        let copied =
            |of, number| (20_000, B, Note::Copied { of, version: Some((0, number)), is_whole: true });
        let read = |of, number| (20_000, B, Note::Watched { of, version: Some((0, number)) });
        let then = |last| violated([copied(0, 1), copied(1, 1), read(0, 1), copied(0, 2), last]);
        assert_eq!(then(read(1, 1)), None);
        assert_eq!(then(read(0, 2)), Some("turns"));
        assert_eq!(violated([copied(0, 1), copied(0, 2), read(0, 1)]), Some("turns"));
    }

    fn left(error: Option<&str>) -> (u64, MemberRun, Note) {
        (21_000, A, Note::Left(Done { last: 2, error: error.map(Into::into), unsent: 0, timeout: None }))
    }

    #[test]
    fn a_leave_succeeds_only_after_all_has_arrived() {
        assert_eq!(violated([sent(1), sent(2), read(1), read(2), left(None)]), None);
        assert_eq!(violated([sent(1), sent(2), read(1), left(None)]), Some("done"));
        assert_eq!(violated([sent(1), sent(2), read(1), left(Some("1 message"))]), None);
        for (sent, arrived) in [
            (Note::Broadcast { number: 1 }, Note::Heard { from: A, number: 1 }),
            (Note::Stored { number: 1 }, Note::Copied { of: 0, version: Some((0, 1)), is_whole: true }),
        ] {
            let sent = [(0, B, Note::Joined), (20_000, A, sent)];
            assert_eq!(violated(sent.clone().into_iter().chain([left(None)])), Some("done"));
            assert_eq!(violated(sent.into_iter().chain([(20_001, B, arrived), left(None)])), None);
        }
    }

    #[test]
    fn a_flush_answers_for_broadcasts_and_writes_also_after_a_fault() {
        for sent in [Note::Broadcast { number: 1 }, Note::Stored { number: 1 }] {
            let faults = FaultLog::default();
            faults.add(Exemption::BrokenStreams, Scope::All, at(20_500));
            let notes = [(0, B, Note::Joined), (20_000, A, sent), left(None)];
            assert_eq!(violated_in(judge(faults, StoreConfig::new()), notes), Some("done"));
        }
    }

    #[test]
    fn a_leave_succeeds_only_after_another_member_has_the_write_to_a_channel() {
        let channel = || String::from("mode");
        let written =
            (20_000, A, Note::ChannelWritten { number: 1, channel: channel(), value: Some(vec![2]) });
        let read = |by, value| (20_001, by, Note::ChannelRead { channel: channel(), value: vec![value] });
        let after = |note| violated([written.clone(), note, left(None)]);
        assert_eq!(after(read(B, 2)), None);
        assert_eq!([after(read(A, 2)), after(read(B, 1))], [Some("handoff"); 2]);
        assert_eq!(after((20_001, B, Note::Leaves { until: at(25_000) })), None);
    }

    #[test]
    fn a_flush_fails_only_after_a_fault_since_the_one_before_it() {
        let flushed = |ms, error: Option<&str>| {
            let timeout = Some(Duration::from_secs(10));
            (ms, A, Note::Flushed(Done { last: 0, error: error.map(Into::into), unsent: 0, timeout }))
        };
        let after_a_cut = |first_ms| {
            let faults = FaultLog::default();
            faults.add(Exemption::Cut, Scope::Member(1), at(20_000));
            let notes = [flushed(first_ms, None), flushed(60_000, Some("1 message"))];
            violated_in(judge(faults, StoreConfig::new()), notes)
        };
        assert_eq!([after_a_cut(25_000), after_a_cut(31_000)], [None, Some("flush")]);
    }

    #[test]
    fn each_claim_gets_the_lock_alone_and_with_a_larger_token() {
        let locked = |by, token| (20_000, by, Note::Locked { token });
        let unlocked = (20_000, A, Note::Unlocked);
        assert_eq!(violated([locked(A, 1), unlocked.clone(), locked(B, 2)]), None);
        assert_eq!(violated([locked(A, 1), locked(B, 2)]), Some("lock"));
        assert_eq!(violated([locked(A, 2), unlocked, locked(B, 2)]), Some("lock"));
        assert_eq!(violated([(20_000, B, Note::ClaimFailed { error: "no majority".into() })]), Some("lock"));
        assert_eq!(violated([(20_000, B, Note::Claims), SETTLED]), Some("lock"));
    }

    #[test]
    fn the_text_of_an_error_excuses_no_call() {
        let full =
            || Ended::Failed { text: "the send queue to this member is full".into(), may_have_run: false };
        assert_eq!(violated([asked(20_000), ended(20_001, full())]), Some("answered"));
        let large = (20_000, A, Note::Large { bytes: 8_000_000 });
        assert_eq!(violated([large, asked(20_000), ended(20_001, full())]), None);
    }

    #[test]
    fn some_law_accepts_each_exemption() {
        for exemption in Exemption::ALL {
            assert!(!exemption.laws().is_empty(), "{}", exemption.name());
        }
    }

    #[test]
    fn a_leave_fails_for_what_was_sent_without_a_join() {
        let early = (20_000, A, Note::Early { number: 1 });
        assert_eq!(violated([early.clone(), left(None)]), Some("early"));
        assert_eq!(violated([early.clone(), left(Some("no seed"))]), None);
        assert_eq!(violated([early, (20_001, A, Note::Joined), left(None)]), None);
    }

    #[test]
    fn copies_are_ready_only_with_what_was_written_before() {
        let start =
            [(0, A, Note::Joined), (1_000, A, Note::Stored { number: 1 }), (20_000, B, Note::AwaitsStores)];
        let then = |notes: &[(u64, MemberRun, Note)]| violated(start.iter().chain(notes).cloned());
        let copied = (20_001, B, Note::Copied { of: 0, version: Some((0, 1)), is_whole: true });
        let ready = (20_002, B, Note::StoresReady { error: None });
        assert_eq!(then(&[copied.clone(), ready.clone()]), None);
        assert_eq!(then(std::slice::from_ref(&ready)), Some("ready"));
        assert_eq!(then(&[copied, SETTLED]), Some("ready"));

        let faults = FaultLog::default();
        faults.begin(Exemption::Loss, Scope::All);
        let notes = start.into_iter().chain([ready]);
        assert_eq!(violated_in(judge(faults, StoreConfig::new()), notes), Some("ready"));
    }

    #[test]
    fn no_link_is_replaced_while_all_make_progress() {
        assert_eq!(violated([(20_000, A, Note::Replaced)]), Some("slow"));
    }

    #[test]
    fn an_idle_member_has_no_stream_and_no_deadline() {
        let rested = |streams, has_deadline| violated([(90_000, A, Note::Rested { streams, has_deadline })]);
        assert_eq!(rested(0, false), None);
        assert_eq!(rested(1, false), Some("rest"));
        assert_eq!(rested(0, true), Some("rest"));
    }
}
