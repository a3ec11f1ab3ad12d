//! Shows each note of each program to all laws of messages, with the context from which their exemptions follow.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use swim_core::{Fact, Instant, State};
use swim_talk::StoreConfig;

use super::delivery::{Expected, Gap, Ledger};
use super::links::REACH;
use super::order::PUBLISHED;
use super::tally::Tally;
use super::views::{Views, run_of};
use super::{
    DISCONNECTS, Done, Exemption, FaultLog, Judgements, LINGERING, MemberRun, MessageLaw, Note, NoteReader,
    Parties, Rules, Scope, Topic, laws,
};
use crate::{Broken, Call, Checker, NodeId, Notice, Program, Step};

/// Number of bytes that a send queue certainly holds, and that a link without a limit carries in a second.
const QUEUE_BYTES: f64 = 4e6;
/// Less than the time for which a session outlasts a verdict of death.
const LONG_DEATH: Duration = Duration::from_secs(590);
/// Longest message that is not noted as large.
const SHORT_BYTES: u64 = 1_024;

/// One note for one law, with its context.
pub(super) struct MessageStep<'a> {
    pub(super) now: Instant,
    /// The time by the member's own clock, which may be wrong.
    pub(super) clock: Instant,
    pub(super) by: MemberRun,
    pub(super) note: &'a Note,
    /// Missing messages before the one that was read; with [`Note::Settled`], after the last one of each series.
    pub(super) gaps: &'a [Gap],
    pub(super) running: &'a BTreeSet<MemberRun>,
    /// The runs that have begun to leave, whether or not they have ended.
    pub(super) leavers: &'a BTreeSet<MemberRun>,
    /// The time at which each run that has ended has crashed, or has begun to leave.
    pub(super) ended: &'a BTreeMap<MemberRun, Instant>,
    pub(super) views: &'a Views,
    pub(super) faults: &'a FaultLog,
    /// Maximum number of receivers of a broadcast or a write that no other member forwards.
    pub(super) max_direct: usize,
    pub(super) store_limits: StoreConfig,
    refusals: &'a Refusals,
    rules: &'a BTreeMap<u32, Rules>,
    /// The exemptions that the law accepts.
    exemptions: &'a [Exemption],
    tally: &'a RefCell<Tally>,
}

/// The copies of key-values that were refused, by holder and owner, with the end of the refusal; `None` while it lasts.
type Refusals = BTreeMap<(MemberRun, u32), Option<Instant>>;

impl MessageStep<'_> {
    /// Counts a demand of the law. Returns the `text` of a violation if it does not hold, and has no exemption.
    pub(super) fn demand(
        &self,
        holds: bool,
        exemption: Option<Exemption>,
        text: impl FnOnce() -> String,
    ) -> Result<(), String> {
        // So the list of a law is complete, and removing an exemption from it takes effect.
        let exemption = exemption.filter(|exemption| self.exemptions.contains(exemption));
        self.tally.borrow_mut().count(holds, exemption);
        if holds || exemption.is_some() { Ok(()) } else { Err(text()) }
    }

    /// Returns a fault or a wrong view that the law accepts, and that has affected these members at any time from `since`
    /// on. It leaves out the [late effects](LINGERING) of faults.
    pub(super) fn fault(&self, parties: Parties, since: Instant) -> Option<Exemption> {
        let is_accepted = |exemption| {
            self.exemptions.contains(&exemption)
                && !LINGERING.contains(&exemption)
                && (exemption != Exemption::Crash || self.views.were_stale(parties, since))
        };
        if let Some(fault) = self.faults.find(is_accepted, parties, since) {
            Some(fault)
        } else if is_accepted(Exemption::WrongView) && self.views.were_wrong(parties, since, self.running) {
            Some(Exemption::WrongView)
        } else {
            None
        }
    }

    /// Like [`fault`](Self::fault), for these kinds only.
    pub(super) fn fault_among(
        &self,
        kinds: &[Exemption],
        parties: Parties,
        since: Instant,
    ) -> Option<Exemption> {
        self.faults.find(|exemption| kinds.contains(&exemption), parties, since)
    }

    /// Whether something that a run has sent at `at` may still have been in flight to a reader when that run ended.
    pub(super) fn was_in_flight(&self, from: MemberRun, to: u32, at: Instant) -> bool {
        let path = Parties::Path { from: from.member, to };
        self.ended
            .get(&from)
            .is_some_and(|end| end.since(at) <= REACH || may_be_delayed(self.faults, path, at))
    }

    /// Returns the rules of the inbox in which a member receives a topic.
    pub(super) fn rules(&self, member: u32, topic: Topic) -> Rules {
        self.rules.get(&member).copied().filter(|_| topic < PUBLISHED).unwrap_or(Rules::WaitsWhileRead)
    }

    pub(super) fn has_slow_links(&self) -> bool {
        self.fault_among(&[Exemption::SlowLink], Parties::Around(self.by.member), self.now).is_some()
    }

    /// Whether a run has neither ended nor begun to leave.
    pub(super) fn stays(&self, run: MemberRun) -> bool {
        self.running.contains(&run) && !self.leavers.contains(&run)
    }

    /// Whether a member has refused the key-values of an owner at any time from `since` on.
    pub(super) fn was_refused(&self, holder: MemberRun, owner: u32, since: Instant) -> bool {
        self.refusals.get(&(holder, owner)).is_some_and(|end| end.is_none_or(|end| since <= end))
    }
}

/// Whether a message that was sent at `at`, or the report of its loss, may take longer than [`REACH`].
fn may_be_delayed(faults: &FaultLog, parties: Parties, at: Instant) -> bool {
    use Exemption::{BlackHole, BrokenStreams, Cut, FullQueue, Move, SlowHost, SlowLink};
    let delays = |exemption| {
        DISCONNECTS.contains(&exemption)
            || matches!(exemption, Cut | Move | SlowHost | BlackHole | BrokenStreams | SlowLink | FullQueue)
    };
    faults.find(delays, parties, at).is_some()
}

/// The judgements of a judge so far, which stay readable after the cluster has taken it. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Tallies(Rc<Vec<(&'static str, RefCell<Tally>)>>);

impl Tallies {
    pub(crate) fn judgements(&self) -> Judgements {
        let mut judgements = Judgements::default();
        for (law, tally) in self.0.iter() {
            judgements.insert(law, &tally.borrow());
        }
        judgements
    }
}

/// Checks the guarantees of messaging against the notes of all programs.
pub(crate) struct MessageJudge {
    /// The time by the clock of the member whose notes are checked.
    clock: Instant,
    faults: FaultLog,
    pub(super) views: Views,
    /// Each observer with a subject that it has declared dead while that was running, and since when.
    false_deaths: BTreeMap<(u32, u32), Instant>,
    running: BTreeSet<MemberRun>,
    leavers: BTreeSet<MemberRun>,
    ended: BTreeMap<MemberRun, Instant>,
    /// Number of the last message of each run that a successful flush has covered.
    flushed: BTreeMap<MemberRun, u64>,
    /// The rules of each member's inbox for published messages. Its other inboxes have the default.
    rules: BTreeMap<u32, Rules>,
    /// The phase of each member whose process is about to end, or has crashed.
    exits: BTreeMap<u32, Exit>,
    refusals: Refusals,
    /// Time at which a link without a limit has carried all that each member has sent.
    drained_at: BTreeMap<u32, Instant>,
    notes: NoteReader,
    ledger: Ledger,
    max_direct: usize,
    store_limits: StoreConfig,
    laws: Vec<MessageLaw>,
    tallies: Tallies,
}

#[derive(Clone, Copy)]
enum Exit {
    Leaving {
        since: Instant,
    },
    /// The leave that began at `since` is over. With `has_sent_all`, no message was still waiting to be queued.
    Left {
        since: Instant,
        has_sent_all: bool,
        has_failed: bool,
    },
    Crashed,
}

impl MessageJudge {
    pub(crate) fn new(faults: FaultLog, max_direct: usize, store_limits: StoreConfig) -> Self {
        let laws = laws();
        let tallies = Tallies(Rc::new(laws.iter().map(|law| (law.name, RefCell::default())).collect()));
        Self {
            clock: Instant::ZERO,
            faults,
            views: Views::default(),
            false_deaths: BTreeMap::new(),
            running: BTreeSet::new(),
            leavers: BTreeSet::new(),
            ended: BTreeMap::new(),
            flushed: BTreeMap::new(),
            rules: BTreeMap::new(),
            exits: BTreeMap::new(),
            refusals: Refusals::new(),
            drained_at: BTreeMap::new(),
            notes: NoteReader::default(),
            ledger: Ledger::default(),
            max_direct,
            store_limits,
            laws,
            tallies,
        }
    }

    pub(crate) fn tallies(&self) -> Tallies {
        self.tallies.clone()
    }

    pub(super) fn start(&mut self, now: Instant, run: MemberRun, rules: Rules) {
        self.rules.insert(run.member, rules);
        if let Some(Exit::Crashed) = self.exits.get(&run.member) {
            self.exits.remove(&run.member);
            self.faults.add(Exemption::Crash, Scope::Member(run.member), now);
        }
        self.running.insert(run);
        self.ledger.start(run);
    }

    /// Records the end of a process.
    pub(super) fn end(&mut self, now: Instant, member: u32) {
        let Some(run) = run_of(member, &self.running).map(|run| MemberRun { member, run }) else { return };
        self.running.remove(&run);
        self.views.forget(now, member);
        for ((observer, subject), _) in
            self.false_deaths.extract_if(.., |&(a, b), _| a == member || b == member)
        {
            self.faults.end(Exemption::FalseDeath, Scope::Pair(observer, subject), now);
        }
        let exit = self.exits.remove(&member);
        let ended = match exit {
            Some(Exit::Leaving { since } | Exit::Left { since, .. }) => since,
            _ => now,
        };
        self.ended.insert(run, ended);
        let mut ledger = std::mem::take(&mut self.ledger);
        ledger.end(run, |reader, message| match exit {
            Some(Exit::Left { has_sent_all, has_failed, .. }) => {
                let excuse = self.excuse_after_leave(run, has_failed.then_some(ended), reader, message);
                // Its last messages were never queued, so no gap counts them.
                excuse.or_else(|| {
                    self.excuse_after_crash(run, ended, reader, message).filter(|_| !has_sent_all)
                })
            }
            _ => self.excuse_after_crash(run, ended, reader, message),
        });
        self.ledger = ledger;
        if exit.is_some() {
            self.faults.end(Exemption::Leave, Scope::Member(member), now);
        }
        if !matches!(exit, Some(Exit::Left { .. })) {
            self.faults.add(Exemption::Crash, Scope::Member(member), now);
            self.views.record_crash(member);
            self.exits.insert(member, Exit::Crashed);
        }
    }

    /// Returns why a reader need not know that it has missed a message of a run that has left. `failed_since` is the start
    /// of its leave, if that has failed.
    fn excuse_after_leave(
        &self,
        run: MemberRun,
        failed_since: Option<Instant>,
        reader: u32,
        message: &Expected,
    ) -> Option<Exemption> {
        let path = Parties::Path { from: run.member, to: reader };
        let loses = |exemption| matches!(exemption, Exemption::Loss | Exemption::Cut | Exemption::Move);
        if failed_since.is_some_and(|since| self.faults.find(loses, path, since).is_some()) {
            // The counts of its last messages travel in datagrams, and it cannot stay to repeat them.
            Some(Exemption::FailedLeave)
        } else {
            self.faults.find(|exemption| DISCONNECTS.contains(&exemption), path, message.at)
        }
    }

    /// Like [`excuse_after_leave`](Self::excuse_after_leave), for a run that has crashed: the message may have been in flight.
    fn excuse_after_crash(
        &self,
        run: MemberRun,
        at: Instant,
        reader: u32,
        message: &Expected,
    ) -> Option<Exemption> {
        let is_flushed = self.flushed.get(&run).is_some_and(|&last| message.position.1 <= last);
        let is_recent = at.since(message.at) <= REACH && !is_flushed;
        let path = Parties::Path { from: run.member, to: reader };
        (is_recent || may_be_delayed(&self.faults, path, message.at)).then_some(Exemption::SenderGone)
    }

    /// Records the state in which an observer knows another member.
    fn record_view(&mut self, now: Instant, observer: u32, subject: MemberRun, state: State) {
        self.views.record(now, observer, subject, state);
        let scope = Scope::Pair(observer, subject.member);
        if state == State::Dead && self.running.contains(&subject) {
            self.false_deaths.entry((observer, subject.member)).or_insert_with(|| {
                self.faults.begin(Exemption::FalseDeath, scope);
                now
            });
        } else if let Some(since) = self.false_deaths.remove(&(observer, subject.member)) {
            self.faults.end(Exemption::FalseDeath, scope, now);
            if now.since(since) >= LONG_DEATH {
                self.faults.add(Exemption::LongDeath, scope, now);
            }
        }
    }

    /// Records the causes of exemptions that a note shows.
    fn record(&mut self, now: Instant, by: MemberRun, note: &Note) {
        let scope = Scope::Member(by.member);
        match *note {
            Note::Leaves { .. } => {
                self.leavers.insert(by);
                self.exits.entry(by.member).or_insert_with(|| {
                    self.faults.begin(Exemption::Leave, scope);
                    Exit::Leaving { since: now }
                });
            }
            Note::Left(Done { unsent, ref error, .. }) => {
                if let Some(&Exit::Leaving { since }) = self.exits.get(&by.member) {
                    self.exits.insert(
                        by.member,
                        Exit::Left { since, has_sent_all: unsent == 0, has_failed: error.is_some() },
                    );
                }
            }
            Note::Flushed(Done { last, error: None, .. }) => drop(self.flushed.insert(by, last)),
            Note::ReadsSlowly { until } => self.faults.add(Exemption::SlowReader, scope, until),
            Note::Overflows if self.rules.get(&by.member).is_some_and(|rules| !rules.has_backpressure()) => {
                self.faults.add(Exemption::Dropping, scope, now);
            }
            Note::Refused { of, is_refused } => {
                self.refusals.insert((by, of), (!is_refused).then_some(now));
            }
            Note::Large { bytes } => self.enqueue(now, by.member, bytes),
            Note::Asked(ref asked) => self.enqueue(now, by.member, asked.bytes),
            Note::Sent { .. } => self.enqueue(now, by.member, SHORT_BYTES),
            _ => {}
        }
    }

    /// Estimates the send queues of a member from above.
    fn enqueue(&mut self, now: Instant, member: u32, bytes: u64) {
        let drained_at = self.drained_at.entry(member).or_default();
        *drained_at = now.max(*drained_at) + Duration::from_secs_f64(bytes as f64 / QUEUE_BYTES);
        if drained_at.since(now) >= Duration::from_secs(1) {
            self.faults.add(Exemption::FullQueue, Scope::Member(member), *drained_at);
        }
    }

    pub(super) fn check_note(&mut self, now: Instant, by: MemberRun, note: &Note) -> Result<(), Broken> {
        self.record(now, by, note);
        // Forged messages would corrupt what the laws remember, so they see only who takes part.
        if self.faults.has_thief() && !matches!(note, Note::Began | Note::Joined) {
            self.ledger.record_unjudged(by, note);
            return Ok(());
        }
        let gaps = self.ledger.record(now, by, note, &self.running);
        for (law, (_, tally)) in self.laws.iter_mut().zip(self.tallies.0.iter()) {
            let step = MessageStep {
                now,
                clock: self.clock,
                by,
                note,
                gaps: &gaps,
                running: &self.running,
                leavers: &self.leavers,
                ended: &self.ended,
                views: &self.views,
                faults: &self.faults,
                max_direct: self.max_direct,
                store_limits: self.store_limits,
                refusals: &self.refusals,
                rules: &self.rules,
                exemptions: &law.exemptions,
                tally,
            };
            (law.check)(&step).map_err(|text| Broken { rule: law.name, text: format!("{by} {text}") })?;
        }
        Ok(())
    }
}

impl Checker<Program> for MessageJudge {
    fn check(&mut self, step: &Step<'_, Program>) -> Result<(), Broken> {
        let by = step.machine.run();
        self.clock = step.machine.clock();
        if matches!(step.call, Call::Start) {
            self.start(step.now, by, step.machine.rules());
        }
        for event in step.events.iter().filter(|event| !matches!(event.fact, Fact::Updated { .. })) {
            if let Some((subject, state)) = event.fact.member().and_then(|name| step.machine.view_of(name))
                && subject.member != by.member
            {
                self.record_view(step.now, by.member, subject, state);
            }
        }
        let node = crate::laws::HasNode::node(step.machine);
        self.views.record_contact(step.now, by.member, node.contact());
        self.notes.unread(step.machine).iter().try_for_each(|note| self.check_note(step.now, by, note))
    }

    fn notice(&mut self, now: Instant, notice: &Notice<'_>) {
        if let Notice::Crashed(NodeId(member)) = *notice {
            self.end(now, member);
        }
    }
}
