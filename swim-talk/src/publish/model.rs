//! Model checking of messages: all orders of sending, loss, reading, restarts of either side and resubscription, within bounds.
//!
//! Every step runs the real [`Inboxes`] and [`Windows`], and checks the rules in the header of `inbox/series.rs`. The model stands in
//! for the links, the list of members, and the sender's counters. Each process has its own link, so the messages of two processes
//! arrive in any order. Consecutive epochs are 30 days apart, which reverses the order of their low bits.

extern crate std;

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt::{self, Write as _};
use core::hash::Hasher as _;

use bytes::Bytes;
use depth::explore::{Fingerprint, Model, Search};
use swim_core::{Epoch, Instant, MemberId};

use super::windows::{Peers, Windows};
use crate::config::WINDOW;
use crate::header::{Intent, SeqNo};
use crate::inbox::{Audience, Inboxes, Incoming, Position, Process, Source, SubscribeOptions, WhenFull};
use crate::links::Ticket;
use crate::message::{Delivery, Loss, Run};
use crate::requests::Requests;
use crate::stats::TalkStats;
use crate::subscriptions::Receiver;
use crate::topic::TopicId;

const SENDER: MemberId = MemberId::from_bytes([1; 8]);
const READER: MemberId = MemberId::from_bytes([2; 8]);
const TOPIC: TopicId = TopicId::new("model", "raw");
const SOURCE: Source = Source { from: SENDER, topic: TOPIC.raw(), to: Audience::Subscribers };
const INBOX: u64 = 1;
const NOW: Instant = Instant::ZERO;
/// Length of each message. A window has room for one.
const LEN: usize = 1 << 20;

/// The bytes of all bodies. Each body starts at the index of its message, and so has that as its first byte.
static BODIES: [u8; LEN + 16] = {
    let mut bytes = [0; LEN + 16];
    let mut index = 0;
    while index < 16 {
        bytes[index as usize] = index;
        index += 1_u8;
    }
    bytes
};

#[derive(Clone, Copy, Debug)]
struct Scenario {
    when_full: WhenFull,
    coalesces: bool,
    limit: Limit,
    /// Maximum number of messages, and of losses, restarts and resubscriptions together.
    messages: usize,
    upsets: u8,
}

#[derive(Clone, Copy, Debug)]
enum Limit {
    OneMessage,
    /// Each message is longer than the inbox.
    FewBytes,
    BytesOfTwo,
}

#[derive(Clone, Debug)]
struct World {
    /// The processes of the sender. Only the last one runs.
    senders: Vec<Sender>,
    windows: Windows,
    inboxes: Inboxes,
    /// Number of restarts of the reader, and the number that the sender knows.
    reader: u64,
    known_reader: u64,
    /// The process of the sender that the reader's list of members has.
    listed: usize,
    /// The numbers in `Read` messages on their way. They reach whichever process runs then.
    reads: VecDeque<u64>,
    /// Each message that was sent, by its index.
    fates: Vec<Fate>,
    /// Sum of the reports that this inbox has delivered.
    missed: usize,
    upsets: u8,
    /// Set once something has happened that may cost an inbox with backpressure a message.
    has_fault: bool,
}

#[derive(Clone, Debug, Default)]
struct Sender {
    last: u64,
    /// Number of the first message for the current process of the reader.
    first: Option<u64>,
    link: VecDeque<Flight>,
}

#[derive(Clone, Copy, Debug)]
enum Flight {
    /// A message with its index, and the first number for its reader.
    Message { index: u8, number: u64, first: u64 },
    /// The first and the last sequence number, after a loss.
    Numbers { first: u64, last: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    InFlight,
    /// The inbox has to deliver it or report it.
    Owed,
    Delivered,
    /// Its link has lost it, and no later number has arrived yet.
    Lost {
        process: usize,
        number: u64,
    },
    /// As `Lost`, before this inbox has opened. Nothing tells its reader whether it was sent before that.
    LostEarlier {
        process: usize,
        number: u64,
    },
    /// It may be reported.
    Doubtful,
    /// It was for an inbox that has closed.
    Gone,
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Send,
    /// The next flight of a process arrives, on its own link or through a forwarder.
    Arrive {
        process: usize,
        is_forwarded: bool,
    },
    /// The link of a process breaks, with everything in flight.
    Break(usize),
    Read,
    ReadArrives,
    RestartSender,
    RestartReader,
    Resubscribe,
    ReaderLearnsOfRestart,
    SenderLearnsOfRestart,
}

type Checked = Result<(), String>;

fn demand(holds: bool, law: &str) -> Checked {
    if holds { Ok(()) } else { Err(law.into()) }
}

fn epoch(process: usize) -> Epoch {
    Epoch::new(1_800_000_000_000 + process as u64 * 30 * 86_400_000).unwrap()
}

struct View([Epoch; 2]);

impl Peers for View {
    fn now(&self) -> Instant {
        NOW
    }

    fn epochs_with(&self, _: MemberId) -> Option<[Epoch; 2]> {
        Some(self.0)
    }

    fn last_ticket(&self) -> Ticket {
        Ticket::default()
    }

    fn last_progress_of(&self, _: MemberId, _: Ticket) -> Option<Instant> {
        None
    }
}

impl Scenario {
    fn options(self) -> SubscribeOptions {
        let options = SubscribeOptions::new().when_full(self.when_full);
        let options = if self.coalesces { options.coalesce() } else { options };
        match self.limit {
            Limit::OneMessage => options.max_messages(1),
            Limit::FewBytes => options.max_bytes(100),
            Limit::BytesOfTwo => options.max_bytes(2 * LEN + 1_000),
        }
    }

    fn waits(self) -> bool {
        self.when_full == WhenFull::Wait
    }
}

impl World {
    fn new(scenario: Scenario) -> Self {
        let mut inboxes = Inboxes::default();
        inboxes.open(INBOX, &[TOPIC], scenario.options(), WINDOW);
        Self {
            senders: alloc::vec![Sender::default()],
            windows: Windows::default(),
            inboxes,
            reader: 0,
            known_reader: 0,
            listed: 0,
            reads: VecDeque::new(),
            fates: Vec::new(),
            missed: 0,
            upsets: 0,
            has_fault: false,
        }
    }

    fn running(&self) -> usize {
        self.senders.len() - 1
    }

    fn view(&self) -> View {
        View([epoch(self.running()), Epoch::new(self.known_reader).unwrap()])
    }

    /// Returns `false` if the sender has to wait.
    fn send(&mut self, scenario: Scenario) -> bool {
        let (view, process) = (self.view(), self.running());
        let receiver = Receiver {
            id: READER,
            backpressure: scenario.waits(),
            window: WINDOW,
            serves: false,
            in_other_zone: false,
            shared_window: None,
        };
        let sender = &mut self.senders[process];
        let number = sender.last + 1;
        if self.windows.admit(&view, TOPIC.raw(), number, LEN, &[receiver], |_| true).is_none() {
            return false;
        }
        sender.last = number;
        let first = *sender.first.get_or_insert(number);
        if self.known_reader == self.reader {
            let index = u8::try_from(self.fates.len()).unwrap();
            sender.link.push_back(Flight::Message { index, number, first });
            self.fates.push(Fate::InFlight);
        } else {
            self.fates.push(Fate::Gone);
        }
        true
    }

    fn arrive(&mut self, process: usize, is_forwarded: bool) {
        let link = if is_forwarded { None } else { Some(epoch(process)) };
        // The estimate needs a clock that agrees with the sender's.
        let today = || epoch(self.running()).get();
        let identified =
            Process::identify(SeqNo::new(epoch(process), 0).epoch, link, Some(epoch(self.listed)), today);
        let at = |number| Position { process: identified, number };
        let flight = self.senders[process].link.pop_front().unwrap();
        let (Flight::Message { first, number: last, .. } | Flight::Numbers { first, last }) = flight;
        self.inboxes.start_series(NOW, &[INBOX], SOURCE, &[], at(first));
        let inbox = self.inboxes.get_mut(INBOX).unwrap();
        if let Flight::Message { index, .. } = flight {
            let message = Incoming {
                source: SOURCE,
                position: at(last),
                intent: Intent::Publish,
                is_proven: false,
                parents: Bytes::new(),
                schema: None,
                stamp: None,
                body: Bytes::from_static(&BODIES[index.into()..][..LEN]),
                run: Run::default(),
            };
            inbox.push_message(NOW, message, &mut TalkStats::default());
            self.fates[usize::from(index)] = Fate::Owed;
        } else {
            inbox.on_last_seq_no(NOW, SOURCE, at(last));
        }
        for fate in &mut self.fates {
            match *fate {
                Fate::Lost { process: of, number } if of == process && number <= last => *fate = Fate::Owed,
                Fate::LostEarlier { process: of, number } if of == process && number <= last => {
                    *fate = Fate::Doubtful;
                }
                _ => {}
            }
        }
        // It has overtaken messages that were still on their way when their sender ended.
        self.has_fault |= self.senders[..process].iter().any(|earlier| !earlier.link.is_empty());
    }

    fn break_link(&mut self, process: usize) {
        self.has_fault = true;
        let is_running = process == self.running();
        let sender = &mut self.senders[process];
        for flight in sender.link.drain(..) {
            if let Flight::Message { index, number, .. } = flight {
                self.fates[usize::from(index)] = Fate::Lost { process, number };
            }
        }
        if is_running && let Some(first) = sender.first {
            sender.link.push_back(Flight::Numbers { first, last: sender.last });
            self.windows.on_lost(READER);
        }
    }

    /// Returns `false` if the inbox is empty.
    fn read(&mut self, scenario: Scenario) -> Result<bool, String> {
        let delivery = self.inboxes.get_mut(INBOX).unwrap().next(NOW, &mut Requests::default());
        match &delivery {
            Some(Delivery::Message(message)) => {
                let (before, after) = self.fates.split_at(message.body()[0].into());
                demand(after[0] == Fate::Owed && !after.contains(&Fate::Delivered), "order")?;
                let index = before.len();
                // A later process can overtake messages, which are reported when they arrive.
                let is_in_place = self.missed >= count(before, Fate::Owed) || self.senders.len() > 1;
                demand(is_in_place || scenario.coalesces, "counted once: a report comes after its place")?;
                self.fates[index] = Fate::Delivered;
            }
            Some(Delivery::Lost(Loss::Missed { count, .. })) => {
                demand(!scenario.waits() || self.has_fault, "backpressure: a loss without a fault")?;
                self.missed += usize::try_from(*count).unwrap();
            }
            Some(Delivery::Lost(Loss::Unreadable { .. })) | None => {}
        }
        for (from, topic) in self.inboxes.take_due_reads(INBOX) {
            self.send_read(self.inboxes.read_up_to(from, topic).unwrap());
        }
        Ok(delivery.is_some())
    }

    fn send_read(&mut self, read: Position) {
        if !read.process.is_before(Process::Listed(epoch(self.listed).get())) {
            self.reads.push_back(read.number);
        }
    }

    fn reopen(&mut self, scenario: Scenario) {
        self.inboxes.open(INBOX, &[TOPIC], scenario.options(), WINDOW);
        self.missed = 0;
        for fate in &mut self.fates {
            match *fate {
                Fate::Lost { process, number } => *fate = Fate::LostEarlier { process, number },
                Fate::Owed | Fate::Delivered | Fate::Doubtful => *fate = Fate::Gone,
                Fate::InFlight | Fate::LostEarlier { .. } | Fate::Gone => {}
            }
        }
    }

    fn restart_reader(&mut self, scenario: Scenario) {
        self.reader += 1;
        self.listed = self.running();
        self.inboxes = Inboxes::default();
        self.reopen(scenario);
        for sender in &mut self.senders {
            sender.link.clear();
        }
        self.fates.fill(Fate::Gone);
    }

    /// Returns `false` if the step is impossible.
    fn apply(&mut self, scenario: Scenario, step: Step) -> Result<bool, String> {
        match step {
            Step::Send => return Ok(self.send(scenario)),
            Step::Arrive { process, is_forwarded } => self.arrive(process, is_forwarded),
            Step::Break(process) => self.break_link(process),
            Step::Read => return self.read(scenario),
            Step::ReadArrives => {
                let number = self.reads.pop_front().unwrap();
                self.windows.on_read(NOW, READER, TOPIC.raw(), number);
            }
            Step::RestartSender => {
                self.senders.push(Sender::default());
                self.windows = Windows::default();
                self.known_reader = self.reader;
            }
            Step::RestartReader => self.restart_reader(scenario),
            Step::Resubscribe => {
                for (_, _, last) in self.inboxes.get_mut(INBOX).unwrap().unread_series() {
                    self.send_read(last);
                }
                self.inboxes.close(INBOX);
                self.reopen(scenario);
            }
            Step::ReaderLearnsOfRestart => self.listed = self.running(),
            Step::SenderLearnsOfRestart => {
                self.known_reader = self.reader;
                self.senders.last_mut().unwrap().first = None;
                self.windows.on_members_changed(&self.view());
            }
        }
        if let Step::Break(_) | Step::RestartSender | Step::RestartReader | Step::Resubscribe = step {
            self.upsets += 1;
        }
        Ok(true)
    }
}

fn count(fates: &[Fate], fate: Fate) -> usize {
    fates.iter().filter(|&&other| other == fate).count()
}

/// Hashes the `Debug` output of a state, which covers the private fields of the real types.
struct TextHasher(Fingerprint);

impl fmt::Write for TextHasher {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

impl Model for Scenario {
    type State = World;
    type Step = Step;
    type Key = u64;

    fn key(&self, world: &World) -> u64 {
        let mut hasher = TextHasher(Fingerprint::default());
        write!(hasher, "{world:?}").unwrap();
        hasher.0.finish()
    }

    fn steps(&mut self, world: &World) -> Result<Vec<Step>, String> {
        let mut steps = alloc::vec![Step::Read];
        let may_upset = world.upsets < self.upsets;
        if world.fates.len() < self.messages {
            steps.push(Step::Send);
        }
        for (process, _) in world.senders.iter().enumerate().filter(|(_, sender)| !sender.link.is_empty()) {
            steps.push(Step::Arrive { process, is_forwarded: false });
            // An estimate reaches back 48 days, so not across two of these restarts.
            if process != world.listed && process + 1 >= world.running() {
                steps.push(Step::Arrive { process, is_forwarded: true });
            }
            if may_upset {
                steps.push(Step::Break(process));
            }
        }
        if !world.reads.is_empty() {
            steps.push(Step::ReadArrives);
        }
        if world.listed != world.running() {
            steps.push(Step::ReaderLearnsOfRestart);
        }
        if world.known_reader != world.reader {
            steps.push(Step::SenderLearnsOfRestart);
        }
        if may_upset && !world.fates.is_empty() {
            steps.extend([Step::RestartSender, Step::RestartReader, Step::Resubscribe]);
        }
        Ok(steps)
    }

    fn apply(&mut self, world: &World, step: Step) -> Result<Option<World>, String> {
        let mut next = world.clone();
        Ok(next.apply(*self, step)?.then_some(next))
    }

    /// Reads the inbox to its end, and then compares the accounts.
    fn check(&mut self, world: &World) -> Checked {
        let mut end = world.clone();
        while end.read(*self)? {}
        let held = count(&end.fates, Fate::Delivered) - count(&world.fates, Fate::Delivered);
        let most = match self.limit {
            _ if self.coalesces => 1,
            // Two windows for each process. `tests/it/series.rs` has the bound for all of them together.
            _ if self.waits() => 2 * world.senders.len(),
            Limit::OneMessage | Limit::FewBytes => 1,
            Limit::BytesOfTwo => 2,
        };
        demand(held <= most, "bounded memory")?;
        demand(
            end.inboxes.get_mut(INBOX).unwrap().is_at_rest(),
            "bounded memory: an empty inbox keeps room",
        )?;

        let owed = count(&end.fates, Fate::Owed);
        if end.missed > owed + count(&end.fates, Fate::Doubtful) {
            return Err(format!("counted once: {} are reported, and {owed} are lost", end.missed));
        }
        if self.coalesces {
            let last = end.fates.iter().rposition(|&fate| fate == Fate::Owed);
            let is_replaced = last.is_none_or(|last| end.fates[last..].contains(&Fate::Delivered));
            demand(is_replaced || end.missed > 0, "counted once: the last value has vanished")?;
        } else if end.missed < owed {
            return Err(format!("counted once: {owed} are lost, and {} are reported", end.missed));
        }

        while !end.reads.is_empty() {
            end.apply(*self, Step::ReadArrives)?;
        }
        let is_settled = end.senders[end.running()].link.is_empty() && end.known_reader == end.reader;
        demand(!is_settled || end.send(*self), "progress: the sender waits for an empty inbox")
    }
}

fn check(when_full: WhenFull) {
    for coalesces in [false, true] {
        for limit in [Limit::OneMessage, Limit::FewBytes, Limit::BytesOfTwo] {
            let mut scenario = Scenario { when_full, coalesces, limit, messages: 4, upsets: 2 };
            let search = Search { max_states: Some(depth::max_states() / 4), ..Search::default() };
            let start = World::new(scenario);
            let states = search.run(&mut scenario, [start]);
            std::println!("{scenario:?}: {states} states");
            assert!(states > 100, "the search hardly began");
        }
    }
}

#[test]
fn the_rules_hold_for_an_inbox_that_drops_its_oldest_messages() {
    check(WhenFull::DropOldest);
}

#[test]
fn the_rules_hold_for_an_inbox_that_drops_new_messages() {
    check(WhenFull::DropNewest);
}

#[test]
fn the_rules_hold_for_an_inbox_with_backpressure() {
    check(WhenFull::Wait);
}
