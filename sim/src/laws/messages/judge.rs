//! Shows each note of each program to all laws of messages, with the context from which their exemptions follow.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use swim_core::{Fact, Incarnation, Instant};
use swim_talk::StoreConfig;

use super::crossings::Crossings;
use super::delivery::{Gap, Ledger};
use super::tally::Tally;
use super::views::{Views, run_of};
use super::{
    Done, Exemption, FAULTS, FaultLog, Judgements, LINGERING, MemberRun, MessageLaw, Note, NoteReader,
    Parties, Scope, laws,
};
use crate::{Broken, Call, Checker, NodeId, Notice, Program, Step};

/// Number of bytes that a send queue certainly holds, and that a link without a limit carries in a second.
const QUEUE_BYTES: f64 = 4e6;
/// Longest message that is not noted as large.
const SHORT_BYTES: u64 = 1_024;

/// One note for one law, with its context.
pub(super) struct MessageStep<'a> {
    pub(super) now: Instant,
    pub(super) by: MemberRun,
    pub(super) note: &'a Note,
    /// Missing messages before the one that was read; with [`Note::Settled`], after the last one of each series.
    pub(super) gaps: &'a [Gap],
    pub(super) running: &'a BTreeSet<MemberRun>,
    /// The runs that have begun to leave, whether or not they have ended.
    pub(super) leavers: &'a BTreeSet<MemberRun>,
    pub(super) views: &'a Views,
    pub(super) faults: &'a FaultLog,
    pub(super) crossings: &'a Crossings,
    /// Maximum number of receivers of a message that no other member forwards.
    pub(super) max_direct: usize,
    pub(super) store_limits: StoreConfig,
    refusals: &'a Refusals,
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
        let is_accepted = |exemption| self.exemptions.contains(&exemption) && !LINGERING.contains(&exemption);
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
    faults: FaultLog,
    pub(super) views: Views,
    crossings: Crossings,
    running: BTreeSet<MemberRun>,
    leavers: BTreeSet<MemberRun>,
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
    },
    Crashed,
}

impl MessageJudge {
    pub(crate) fn new(faults: FaultLog, max_direct: usize, store_limits: StoreConfig) -> Self {
        let laws = laws();
        let tallies = Tallies(Rc::new(laws.iter().map(|law| (law.name, RefCell::default())).collect()));
        Self {
            faults,
            views: Views::default(),
            crossings: Crossings::default(),
            running: BTreeSet::new(),
            leavers: BTreeSet::new(),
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

    pub(super) fn start(&mut self, now: Instant, run: MemberRun) {
        if let Some(Exit::Crashed) = self.exits.get(&run.member) {
            self.exits.remove(&run.member);
            self.faults.add(Exemption::Crash, Scope::Member(run.member), now);
        }
        self.running.insert(run);
        self.ledger.start(run);
    }

    /// Records the end of a process.
    fn end(&mut self, now: Instant, member: u32) {
        if run_of(member, &self.running).is_none() {
            return;
        }
        self.running.retain(|run| run.member != member);
        self.views.forget(member);
        let exit = self.exits.remove(&member);
        self.ledger.end(member, |reader| match exit {
            Some(Exit::Left { since, has_sent_all: true }) => {
                let path = Parties::Path { from: member, to: reader };
                let fault = self.faults.find(|exemption| FAULTS.contains(&exemption), path, since);
                fault.map(|_| Exemption::LostFarewell)
            }
            _ => Some(Exemption::SenderGone),
        });
        if exit.is_some() {
            self.faults.end(Exemption::Leave, Scope::Member(member), now);
        }
        if !matches!(exit, Some(Exit::Left { .. })) {
            self.faults.add(Exemption::Crash, Scope::Member(member), now);
            self.exits.insert(member, Exit::Crashed);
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
            Note::Left(Done { unsent, .. }) => {
                if let Some(&Exit::Leaving { since }) = self.exits.get(&by.member) {
                    self.exits.insert(by.member, Exit::Left { since, has_sent_all: unsent == 0 });
                }
            }
            Note::ReadsSlowly { until } => self.faults.add(Exemption::SlowReader, scope, until),
            Note::Overflows => self.faults.add(Exemption::FullInbox, scope, now),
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
        let gaps = self.ledger.record(now, by, note, &self.running, self.max_direct);
        for (law, (_, tally)) in self.laws.iter_mut().zip(self.tallies.0.iter()) {
            let step = MessageStep {
                now,
                by,
                note,
                gaps: &gaps,
                running: &self.running,
                leavers: &self.leavers,
                views: &self.views,
                faults: &self.faults,
                crossings: &self.crossings,
                max_direct: self.max_direct,
                store_limits: self.store_limits,
                refusals: &self.refusals,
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
        if matches!(step.call, Call::Start) {
            self.start(step.now, by);
        }
        for event in step.events.iter().filter(|event| !matches!(event.fact, Fact::Updated { .. })) {
            // Each other refutation raises the incarnation.
            if let Fact::SelfRefuted { member } = &event.fact
                && member.incarnation == Incarnation::default()
            {
                self.ledger.raise_epoch(step.now, by.member);
            }
            if let Some((subject, state)) = event.fact.member().and_then(|name| step.machine.view_of(name))
                && subject.member != by.member
            {
                self.views.record(step.now, by.member, subject, state);
            }
        }
        self.views.record_contact(step.now, by.member, crate::laws::HasNode::node(step.machine).contact());
        self.crossings.record(step.now, by.member, *step.call, step.sent);
        for to in step.machine.relayed_members() {
            self.views.record_relay(step.now, by.member, to);
        }
        self.notes.unread(step.machine).iter().try_for_each(|note| self.check_note(step.now, by, note))
    }

    fn notice(&mut self, now: Instant, notice: &Notice<'_>) {
        if let Notice::Crashed(NodeId(member)) = *notice {
            self.end(now, member);
        }
    }
}
