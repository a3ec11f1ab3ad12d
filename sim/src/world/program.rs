//! The program of each member. It exchanges messages, calls and key-values as an application on an adapter does, and notes for
//! the laws what happens to them.

mod calls;
mod channels;
mod lifetime;
mod locks;
mod messages;
mod stores;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use swim_core::{
    Addr, Epoch, Event, Instant, Machine, Member, MemberId, Name, Node, State, StreamId, StreamInput,
    Transmit,
};
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::{Bytes, Message, StoreConfig, SubscribeOptions, Talk, TalkConfig, TopicId};

use crate::laws::HasNode;
use crate::laws::messages::{MemberRun, Note};
pub(crate) use calls::CallSpec;
use calls::{Calls, Jobs};
use channels::Channels;
use lifetime::Lifetime;
use locks::Claim;
pub(crate) use locks::Voters;
pub(crate) use messages::SendKind;
use messages::{Inboxes, Sending};
pub(crate) use messages::{Reader, To};
use stores::Store;

/// Time until a task runs after it was woken.
const WAKE_DELAY: Duration = Duration::from_micros(1);
/// Time after a membership event in which members compare their broadcasts.
const COMPARISON: Duration = Duration::from_secs(4);
/// Time after which a broadcast expires, which is a deadline even at rest.
const RETENTION: Duration = Duration::from_secs(600);

/// All topics. A topic is identified by its index.
pub(super) const TOPICS: [TopicId; 12] = [
    TopicId::new("topics/0", "raw"),
    TopicId::new("topics/1", "raw"),
    TopicId::new("topics/2", "raw"),
    TopicId::new("topics/3", "raw"),
    TopicId::new("topics/4", "raw"),
    TopicId::new("topics/5", "raw"),
    TopicId::new("topics/6", "raw"),
    TopicId::new("topics/7", "raw"),
    TopicId::new("told", "raw"),
    TopicId::new("any", "raw"),
    TopicId::new("events", "raw"),
    TopicId::new("jobs", "raw"),
];
/// Number of the topics for all subscribers, which are the first ones.
pub(crate) const PUBLISHED: u8 = 8;
/// Messages to certain members, which are counted for each receiver.
const TOLD: u8 = 8;
/// Messages to any member.
const ANY: u8 = 9;
/// Broadcasts.
const EVENTS: u8 = 10;
/// Requests.
const JOBS: u8 = 11;

/// Numbers of the members of a run by id.
pub(crate) type Members = Rc<BTreeMap<MemberId, u32>>;

/// The epoch with which each run of each member has started, in ascending order. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Runs(Rc<RefCell<BTreeMap<MemberId, Vec<Epoch>>>>);

impl Runs {
    /// Records the start of a process.
    fn start(&self, member: &Member<'_>) {
        let mut all = self.0.borrow_mut();
        let epochs = all.entry(member.name().id()).or_default();
        // A copy of a member can start in the same millisecond as that member.
        if epochs.last() < Some(&member.epoch()) {
            epochs.push(member.epoch());
        }
    }

    /// Returns the epoch with which the latest run of a member has started.
    pub(crate) fn last_epoch(&self, id: MemberId) -> Option<Epoch> {
        self.0.borrow().get(&id)?.last().copied()
    }

    /// Returns the number of the run to which a member's epoch belongs, also if that run has raised its epoch.
    fn number(&self, member: &Member<'_>) -> u32 {
        let all = self.0.borrow();
        let epochs = all.get(&member.name().id()).map_or(&[][..], Vec::as_slice);
        let started = epochs.partition_point(|&epoch| epoch <= member.epoch());
        u32::try_from(started.saturating_sub(1)).unwrap_or(u32::MAX)
    }
}

/// Common settings of the programs of a cluster.
#[derive(Debug, Default)]
pub(crate) struct ProgramConfig {
    pub(crate) members: Members,
    pub(crate) runs: Runs,
    /// Rules of the inboxes for published messages, which the members use in turn.
    pub(crate) inboxes: Vec<Reader>,
    /// Maximum number of receivers without forwarders, if it differs from the default.
    pub(crate) max_direct: Option<u32>,
    /// Number of requests that a member handles at a time, if that is limited.
    pub(crate) handlers: Option<u32>,
    /// Whether members open a store when they start.
    pub(crate) have_stores: Cell<bool>,
    pub(crate) store_limits: StoreConfig,
}

impl ProgramConfig {
    /// Returns the settings for members with these names.
    pub(crate) fn new(
        names: impl Iterator<Item = Name>,
        inboxes: Vec<Reader>,
        max_direct: Option<u32>,
    ) -> Self {
        let members = names.map(|name| name.id()).zip(0..).collect();
        Self { members: Rc::new(members), inboxes, max_direct, ..Self::default() }
    }

    /// Returns the maximum number of receivers of a broadcast or a write that no other member forwards.
    pub(crate) fn max_direct(&self) -> usize {
        self.max_direct.map_or(TalkConfig::default().max_direct, |most| most as usize)
    }
}

/// Command for a program.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ProgramCommand {
    Send {
        what: SendKind,
        count: u64,
        bytes: u64,
        every: Duration,
    },
    Ask(CallSpec),
    /// Changes key-values, which have this length, and sets one that expires after `lease`.
    Store {
        bytes: u64,
        lease: Option<Duration>,
    },
    /// Reads one message at each interval, for some time.
    ReadSlowly {
        every: Duration,
        time: Duration,
    },
    /// Reads one change of key-values at each interval, for some time.
    WatchSlowly {
        every: Duration,
        time: Duration,
    },
    /// Waits for this time until all that was sent has arrived.
    Flush(Duration),
    /// Waits until the copies of key-values have caught up.
    AwaitStores,
    /// Leaves when nothing else is to do: within this time, or as by default.
    Finish(Option<Duration>),
    /// Opens a store with these limits, unless the member has one.
    OpenStore(StoreConfig),
    /// Starts to use locks, unless the member does already.
    OpenLocks(Voters),
    /// Claims the lock, and releases it soon after the grant.
    Lock,
    /// Rejects all requests from now on.
    RejectRequests,
    /// Notes that all messages should have arrived.
    Settle,
    /// Expects no more deadlines for messages.
    Rest,
    /// Notes the number of remaining streams, which ends the rest.
    HasRested {
        streams: usize,
    },
}

/// A member with its program.
pub struct Program {
    pub(crate) talk: Talk,
    run: MemberRun,
    members: Members,
    runs: Runs,
    inboxes: Inboxes,
    sendings: Vec<Sending>,
    calls: Calls,
    jobs: Jobs,
    store: Option<Store>,
    channels: Channels,
    claim: Claim,
    lifetime: Lifetime,
    /// Number of the last message, request or write.
    last: u64,
    /// Numbers of inboxes, calls and queues that have become ready.
    ready: BTreeSet<u64>,
    notes: Vec<Note>,
    /// Number of received messages and requests, and those of the last step.
    received: (u64, Vec<Message>),
    /// Version of the member table, and the time of its last change.
    version: (u64, Instant),
    /// Number of links that were noted as replaced.
    replaced: u64,
    /// No more messages will be sent, so none may cause a deadline.
    rests: bool,
    now: Instant,
}

impl Program {
    /// Returns the member.
    #[must_use]
    pub fn talk(&self) -> &Talk {
        &self.talk
    }

    /// Returns the member's number and its run.
    #[must_use]
    pub fn run(&self) -> MemberRun {
        self.run
    }

    /// Returns all notes, in order.
    #[must_use]
    pub fn notes(&self) -> &[Note] {
        &self.notes
    }

    /// Returns the program of a node that has just started.
    pub(crate) fn of(node: Node, programs: &ProgramConfig, now: Instant) -> Self {
        let member = programs.members.get(&node.local().name().id()).copied().unwrap_or(u32::MAX);
        programs.runs.start(&node.local());
        let run = MemberRun { member, run: programs.runs.number(&node.local()) };
        let mut config = TalkConfig::default();
        config.max_direct = programs.max_direct();
        let index = member as usize % programs.inboxes.len().max(1);
        let reader = programs.inboxes.get(index).copied().unwrap_or(Reader::Default);
        let mut talk = Talk::new(node, config).expect("settings in their ranges");
        let mut open =
            |topics: &[TopicId], rules| talk.open(now, topics, rules).expect("room for all topics");
        let published = open(&TOPICS[..usize::from(PUBLISHED)], reader.inbox());
        let others =
            open(&TOPICS[usize::from(TOLD)..usize::from(JOBS)], SubscribeOptions::new().messages_only());
        let handlers = programs.handlers.unwrap_or(10_000) as usize;
        let jobs = open(&[TOPICS[usize::from(JOBS)]], SubscribeOptions::new().max_active(handlers));
        let mut program = Self {
            talk,
            run,
            members: Rc::clone(&programs.members),
            runs: programs.runs.clone(),
            inboxes: Inboxes::new(now, reader, published, others, jobs),
            sendings: Vec::new(),
            calls: Calls::default(),
            jobs: Jobs::default(),
            store: None,
            channels: Channels::default(),
            claim: Claim::None,
            lifetime: Lifetime::default(),
            last: 0,
            ready: BTreeSet::new(),
            notes: vec![Note::Began],
            received: (0, Vec::new()),
            version: (0, now),
            replaced: 0,
            rests: false,
            now,
        };
        if let Some(count) = programs.handlers {
            program.note(Note::Handlers { count });
        }
        if programs.have_stores.get() {
            program.open_store(now, programs.store_limits);
        }
        program
    }

    /// Returns the number of received messages and requests, and the last of them.
    pub(crate) fn received(&self) -> (u64, &[Message]) {
        (self.received.0, &self.received.1)
    }

    /// Returns the member that wrote a message.
    pub(crate) fn author(&self, body: &Bytes) -> Option<MemberId> {
        let author = origin(body).0.member;
        self.members.iter().find(|(_, number)| **number == author).map(|(id, _)| *id)
    }

    /// Returns the run and the state of a member, as this one knows them. One that it has forgotten counts as dead.
    pub(crate) fn view_of(&self, name: &Name) -> Option<(MemberRun, State)> {
        let member = *self.members.get(&name.id())?;
        Some(match self.talk.node().member_by_id(name.id()) {
            Some(known) => (MemberRun { member, run: self.runs.number(&known) }, known.state()),
            None => (MemberRun { member, run: 0 }, State::Dead),
        })
    }

    /// Returns the time of its last step, by the clock of its host.
    pub(crate) fn clock(&self) -> Instant {
        self.now
    }

    pub(crate) fn perform(&mut self, now: Instant, command: &ProgramCommand) {
        match *command {
            ProgramCommand::Send { what, count, bytes, every } => {
                self.begin_sending(now, what, count, bytes, every);
            }
            ProgramCommand::Ask(call) => self.ask(now, call),
            ProgramCommand::Store { bytes, lease } => self.write_store(now, bytes, lease),
            ProgramCommand::ReadSlowly { every, time } => self.read_slowly(now, every, time),
            ProgramCommand::WatchSlowly { every, time } => self.watch_slowly(now, every, time),
            ProgramCommand::Flush(within) => self.flush(now, within),
            ProgramCommand::AwaitStores => self.await_stores(now),
            ProgramCommand::Finish(within) => self.finish(now, within),
            ProgramCommand::OpenStore(_) if self.store.is_some() || self.is_leaving() => {}
            ProgramCommand::OpenStore(limits) => {
                self.open_store(now, limits);
                self.note_departures();
                self.step(now);
            }
            ProgramCommand::OpenLocks(voters) => self.open_locks(now, voters),
            ProgramCommand::Lock => self.claim_lock(now),
            ProgramCommand::RejectRequests => {
                self.talk.close(now, self.inboxes.jobs());
                if self.notes.iter().any(|note| matches!(note, Note::Handlers { .. })) {
                    self.note(Note::Handlers { count: 0 });
                }
            }
            ProgramCommand::Settle => self.note(Note::Settled),
            ProgramCommand::Rest => self.rests = true,
            ProgramCommand::HasRested { streams } => {
                // If datagrams are lost, members also probe each other over streams.
                let streams = streams.saturating_sub(self.node().load().streams);
                self.note(Note::Rested { streams, has_deadline: false });
                self.rests = false;
            }
        }
    }

    fn note(&mut self, note: Note) {
        self.notes.push(note);
    }

    /// Whether the driver has ended or is about to end, after which handles do nothing.
    fn has_ended(&self) -> bool {
        self.talk.poll_timeout().is_none()
    }

    /// Whether all messages have been sent.
    pub(crate) fn has_sent_all(&self) -> bool {
        self.sendings.is_empty()
    }

    /// Whether a call, a claim or a flush is open.
    pub(crate) fn awaits_results(&self) -> bool {
        let is_open = !self.calls.is_empty() || !matches!(self.claim, Claim::None) || self.is_flushing();
        is_open && !self.has_ended()
    }

    /// Does everything that is possible now, like the tasks of an application that were woken.
    pub(super) fn step(&mut self, now: Instant) {
        self.now = self.now.max(now);
        self.received.1.clear();
        let version = self.talk.node().version();
        if self.version.0 != version {
            self.version = (version, now);
            self.note_departures();
        }
        let replaced = self.talk.stats().links_replaced;
        if std::mem::replace(&mut self.replaced, replaced) != replaced {
            self.note(Note::Replaced);
        }
        self.note_join(now);
        self.read_stores(now);
        self.read_channels();
        self.note_end();
        loop {
            self.collect_ready();
            for number in std::mem::take(&mut self.ready) {
                self.inboxes.wake(now, number);
                self.calls.wake(number);
                self.jobs.wake(number);
                self.sendings.iter_mut().for_each(|sending| sending.wake(number));
            }
            if self.has_ended() {
                return;
            }
            let progress = [
                self.read(now),
                self.serve(now),
                self.read_replies(now),
                self.send(now),
                self.advance_claim(now),
                self.note_results(now),
            ];
            if !progress.contains(&true) && self.ready.is_empty() {
                return;
            }
        }
    }

    fn collect_ready(&mut self) {
        while let Some(number) = self.talk.poll_ready() {
            self.ready.insert(number);
        }
    }

    fn next_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    fn id_of(&self, member: u32) -> MemberId {
        self.members
            .iter()
            .find(|(_, number)| **number == member)
            .map(|(id, _)| *id)
            .expect("a member of the plan")
    }
}

/// Bits of the number of a message and of the sender's run, in the first word of the body. The sender has the other bits.
const NUMBER: u32 = 34;
const RUN: u32 = 16;

/// Returns the body of a message, which contains its sender and number.
fn body(by: MemberRun, number: u64, bytes: u64) -> Vec<u8> {
    let run = u64::from(by.run) & ((1 << RUN) - 1);
    let mut body = (u64::from(by.member) << (NUMBER + RUN) | run << NUMBER | number).to_be_bytes().to_vec();
    body.resize(usize::try_from(bytes).unwrap_or(0).max(body.len()), b'.');
    body
}

/// Returns the sender and the number of a message.
fn origin(body: &Bytes) -> (MemberRun, u64) {
    let word = body.first_chunk().map_or(0, |word| u64::from_be_bytes(*word));
    let part = |from: u32, bits: u32| u32::try_from(word >> from & ((1 << bits) - 1)).unwrap_or(u32::MAX);
    let by = MemberRun { member: part(NUMBER + RUN, 64 - NUMBER - RUN), run: part(NUMBER, RUN) };
    (by, word & ((1 << NUMBER) - 1))
}

impl HasNode for Program {
    fn node(&self) -> &Node {
        self.talk.node()
    }

    fn program(&self) -> Option<&Program> {
        Some(self)
    }
}

impl Machine for Program {
    type Event = Event;

    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
        self.talk.handle_datagram(now, from, datagram);
        self.step(now);
    }

    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        self.talk.handle_stream(now, stream, input);
        self.step(now);
    }

    fn handle_refusal(&mut self, now: Instant, stream: StreamId) {
        self.talk.handle_refusal(now, stream);
        self.step(now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        let rests = self.rests && now.since(self.version.1) > COMPARISON;
        let may_expire = || {
            now >= Instant::ZERO + RETENTION
                && self.notes.iter().any(|note| matches!(note, Note::Heard { .. }))
        };
        if rests && self.talk.poll_timeout() < self.talk.node().poll_timeout() && !may_expire() {
            self.note(Note::Rested { streams: 0, has_deadline: true });
        }
        self.talk.handle_timeout(now);
        self.step(now);
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        let transmit = self.talk.poll_transmit(buf);
        if transmit.is_none() {
            self.collect_ready();
        }
        transmit
    }

    fn poll_event(&mut self) -> Option<Event> {
        self.talk.poll_event()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let talk = self.talk.poll_timeout()?;
        let woken = (!self.ready.is_empty()).then_some(self.now + WAKE_DELAY);
        let sending = self.sendings.iter().filter_map(Sending::next);
        let own = sending.chain(woken).chain(self.inboxes.next()).chain(self.jobs.next());
        let own = own.chain(self.store.as_ref().and_then(Store::next)).chain(self.claim.next());
        Some(own.fold(talk, Instant::min))
    }
}
