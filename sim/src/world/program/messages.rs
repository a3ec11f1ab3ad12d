//! Messages of a program: it sends them at intervals, and reads its inboxes at once or slowly.

use std::time::Duration;

use swim_core::{Instant, JoinStatus, Member, State};
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::{Bytes, Delivery, Dest, InboxId, Message, SendError, SubscribeOptions, WhenFull};

use super::lifetime::EarlyMessage;
use super::{ANY, EVENTS, Program, TOLD, TOPICS, body, origin};
use crate::laws::messages::{LONG_PAUSE, MemberRun, Note, Rules};
use crate::laws::theft::time_of_lie;

/// Minimum interval between two messages.
const INTERVAL_MIN: Duration = Duration::from_micros(20);
/// Number of messages that a publisher without an interval sends with no other command between them.
const BURST: u64 = 16;
/// Length above which a message is noted as large, in bytes.
const LARGE: u64 = 1_024;

/// Messages that are still to be sent.
pub(super) struct Sending {
    what: SendKind,
    count: u64,
    bytes: u64,
    every: Duration,
    next: Instant,
    /// Set while a message waits for room. Its number becomes ready when there is some.
    room: Option<u64>,
    /// Set if the next message has been tried before.
    is_retry: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum SendKind {
    /// To all subscribers of the topic, with backpressure.
    Publish(u8),
    Tell(To),
    Broadcast,
}

impl Sending {
    pub(super) fn wake(&mut self, number: u64) {
        self.room.take_if(|room| *room == number);
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.room.is_none().then_some(self.next)
    }
}

/// Sending.
impl Program {
    /// Sends `count` messages of this length, at this interval.
    pub(super) fn begin_sending(
        &mut self,
        now: Instant,
        what: SendKind,
        count: u64,
        bytes: u64,
        every: Duration,
    ) {
        if count > 0 {
            let every = every.max(INTERVAL_MIN);
            self.sendings.push(Sending { what, count, bytes, every, next: now, room: None, is_retry: false });
            self.step(now);
        }
    }

    /// Sends the messages that are due. Returns whether there were any.
    pub(super) fn send(&mut self, now: Instant) -> bool {
        let mut progress = false;
        for index in 0..self.sendings.len() {
            let Sending { what, bytes, .. } = self.sendings[index];
            let mut receivers = None;
            while self.sendings[index].count > 0
                && self.sendings[index].next().is_some_and(|next| next <= now)
            {
                progress = true;
                let room = self.send_one(now, what, bytes, &mut receivers);
                if let SendKind::Publish(topic) = what
                    && (room.is_some() && bytes <= LARGE && !self.sendings[index].is_retry)
                {
                    self.note(Note::WaitsForRoom { topic });
                }
                let sending = &mut self.sendings[index];
                sending.room = room;
                sending.is_retry = room.is_some();
                if room.is_none() {
                    sending.count -= 1;
                    let is_burst = matches!(what, SendKind::Publish(_)) && sending.every == INTERVAL_MIN;
                    if !is_burst || sending.count.is_multiple_of(BURST) {
                        sending.next = now + sending.every;
                    }
                }
            }
        }
        self.sendings.retain(|sending| sending.count > 0);
        progress
    }

    /// Sends a message. Without room for it, returns the number that becomes ready when there is some.
    /// `receivers` has those of the message before it in a burst.
    fn send_one(
        &mut self,
        now: Instant,
        what: SendKind,
        bytes: u64,
        receivers: &mut Option<Vec<MemberRun>>,
    ) -> Option<u64> {
        let number = self.last + 1;
        let body = Bytes::from(body(self.run, number, bytes));
        match what {
            SendKind::Publish(topic) => {
                if self.send_to(now, To::All, topic, body, receivers) == Err(SendError::Full) {
                    return Some(self.talk.wait_for_room(now, TOPICS[usize::from(topic)]));
                }
            }
            SendKind::Tell(to) => {
                let topic = match to {
                    To::All => 0,
                    To::Any => ANY,
                    To::One(_) | To::AllBut(_) => TOLD,
                };
                let _unsent = self.send_to(now, to, topic, body, receivers);
            }
            SendKind::Broadcast => {
                if self.talk.broadcast(now, TOPICS[usize::from(EVENTS)], body).is_ok() {
                    self.last = number;
                    self.note(Note::Broadcast { number });
                    self.note_if_alone(number);
                }
            }
        }
        None
    }

    fn send_to(
        &mut self,
        now: Instant,
        to: To,
        topic: u8,
        body: Bytes,
        known: &mut Option<Vec<MemberRun>>,
    ) -> Result<(), SendError> {
        let (id, number) = (TOPICS[usize::from(topic)], self.last + 1);
        let filter = self.filter(to);
        let receivers = match to {
            To::One(member) => self.run_of_member(member).into_iter().collect(),
            _ => known.get_or_insert_with(|| self.receivers(now, topic, &filter)).clone(),
        };
        let bytes = body.len() as u64;
        let reached = self.talk.tell(now, self.dest(to, &filter), id, body)?;
        self.last = number;
        let needs_join = match to {
            To::All => true,
            To::One(member) => member != self.run.member,
            To::Any => false,
            // A borrowed condition selects among the known members. It counts as unsent only after a failed join.
            To::AllBut(_) => !self.talk.is_joining(),
        };
        if needs_join {
            self.note_if_alone(number);
        }
        // No message overtakes one that waits for the join, and the laws need those of a topic in order. `Any` has its own
        // topic.
        let is_behind = to != To::Any && self.has_early_messages();
        if self.talk.is_joining() && (needs_join || is_behind) {
            self.hold(EarlyMessage { topic, number, to, known: receivers });
            return Ok(());
        }
        let is_certain = to != To::Any;
        // Behind others that wait for the join, it may go to a member that is not known yet.
        let is_for_all = to == To::All || to == To::Any && self.talk.is_joining();
        if bytes > LARGE {
            self.note(Note::Large { bytes });
        }
        if is_certain && reached < receivers.len() {
            self.note(Note::Skips { number });
        }
        let dead = self
            .talk
            .node()
            .departed()
            .filter(|it| matches!(to, To::AllBut(_)) && it.state() == State::Dead && filter(it));
        let dead = dead.filter_map(|it| self.members.get(&it.name().id()).copied()).collect();
        self.note(Note::Sent { topic, number, to: receivers, is_certain, is_for_all, dead });
        Ok(())
    }

    /// Notes a message from before the join as one that is sent now: it must have the same effect.
    pub(super) fn note_early(&mut self, now: Instant, message: EarlyMessage) {
        let EarlyMessage { topic, number, to, known } = message;
        let (receivers, is_certain) = match to {
            To::One(member) => {
                let known = self.talk.node().member_by_id(self.id_of(member));
                // "`Missed` counts only messages whose publisher knew the subscriber." A ping can end a join without its topics.
                let is_known =
                    known.is_some_and(|it| it.state() <= State::Suspect && it.register("talk/50").is_some());
                (self.run_of_member(member).into_iter().collect(), is_known)
            }
            To::AllBut(_) => {
                let mut receivers = self.receivers(now, topic, &|_| true);
                receivers.retain(|receiver| known.iter().any(|selected| selected.member == receiver.member));
                (receivers, true)
            }
            To::All | To::Any => (self.receivers(now, topic, &|_| true), true),
        };
        self.note(Note::Sent {
            topic,
            number,
            to: receivers,
            is_certain,
            is_for_all: to == To::All,
            dead: Vec::new(),
        });
    }

    /// Notes that a message, a broadcast or a write was accepted before the join.
    pub(super) fn note_if_alone(&mut self, number: u64) {
        // Not the node's status, which is `Joining` again while a late seed responds to a member that others have found.
        if self.talk.is_joining() || matches!(self.talk.node().join_status(), JoinStatus::Failed(_)) {
            self.note(Note::Early { number });
        }
    }

    fn run_of_member(&self, member: u32) -> Option<MemberRun> {
        let known = self.talk.node().member_by_id(self.id_of(member))?;
        Some(MemberRun { member, run: self.runs.number(&known) })
    }

    /// Returns the members that a message on this topic would reach now.
    fn receivers(&mut self, now: Instant, topic: u8, filter: &dyn Fn(&Member<'_>) -> bool) -> Vec<MemberRun> {
        let subscribers = self.talk.subscribers(now, TOPICS[usize::from(topic)]);
        let known = subscribers.into_iter().filter_map(|id| self.talk.node().member_by_id(id)).filter(filter);
        let run = |known: Member<'_>| {
            Some(MemberRun { member: *self.members.get(&known.name().id())?, run: self.runs.number(&known) })
        };
        known.filter_map(run).collect()
    }

    /// Returns the condition of [`To::AllBut`], which every member meets for other receivers.
    pub(super) fn filter(&self, to: To) -> impl Fn(&Member<'_>) -> bool + use<> {
        let except = if let To::AllBut(member) = to { Some(self.id_of(member)) } else { None };
        move |member: &Member<'_>| Some(member.name().id()) != except
    }

    pub(super) fn dest<'a>(&self, to: To, filter: &'a dyn Fn(&Member<'_>) -> bool) -> Dest<'a> {
        match to {
            To::One(member) => Dest::One(self.id_of(member)),
            To::Any => Dest::Any,
            To::All => Dest::All,
            To::AllBut(_) => Dest::Where(filter),
        }
    }
}

/// Receivers of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum To {
    /// This member.
    One(u32),
    /// Any member with the topic.
    Any,
    /// All members with the topic.
    All,
    /// All members with the topic except for this one.
    AllBut(u32),
}

/// Index of the inbox for requests, which is always read at once.
const JOBS_INBOX: usize = 2;

/// The inboxes of a program: for published messages, for other ones, and for requests.
pub(super) struct Inboxes {
    all: [OpenInbox; 3],
    rules: Rules,
    pace: Option<Pace>,
}

struct OpenInbox {
    inbox: InboxId,
    /// Time of the last read, or at which it has become ready since. `None` if it was empty: it is read again when it becomes ready.
    unread_since: Option<Instant>,
}

/// Reading one message or change at each interval, until some time.
#[derive(Clone, Copy)]
pub(super) struct Pace {
    pub(super) every: Duration,
    pub(super) next: Instant,
    pub(super) until: Instant,
}

impl Inboxes {
    pub(super) fn new(
        now: Instant,
        reader: Reader,
        published: InboxId,
        others: InboxId,
        jobs: InboxId,
    ) -> Self {
        let rules = match reader {
            Reader::Default | Reader::IsSmall => Rules::WaitsWhileRead,
            Reader::Waits => Rules::Waits,
            Reader::Coalesces => Rules::Coalesces,
            Reader::DropsOldest | Reader::DropsNewest | Reader::KeepsTen => Rules::Drops,
        };
        let all = [published, others, jobs].map(|inbox| OpenInbox { inbox, unread_since: Some(now) });
        Self { all, rules, pace: None }
    }

    pub(super) fn wake(&mut self, now: Instant, number: u64) {
        for open in self.all.iter_mut().filter(|open| open.inbox.number() == number) {
            open.unread_since.get_or_insert(now);
        }
    }

    /// Returns when to read the next message, if one waits for the end of an interval.
    pub(super) fn next(&self) -> Option<Instant> {
        let is_readable = self.all[..JOBS_INBOX].iter().any(|open| open.unread_since.is_some());
        self.pace.filter(|_| is_readable).map(|pace| pace.next.min(pace.until))
    }

    pub(super) fn jobs(&self) -> InboxId {
        self.all[JOBS_INBOX].inbox
    }
}

/// Reading.
impl Program {
    /// Returns the rules of its inbox for published messages.
    pub(crate) fn rules(&self) -> Rules {
        self.inboxes.rules
    }

    pub(super) fn read_slowly(&mut self, now: Instant, every: Duration, time: Duration) {
        self.note(Note::ReadsSlowly { until: now + time });
        self.inboxes.pace = Some(Pace { every, next: now + every, until: now + time });
    }

    /// Reads all messages that are due. Returns whether there were any.
    pub(super) fn read(&mut self, now: Instant) -> bool {
        let mut progress = false;
        for index in 0..self.inboxes.all.len() {
            while let Some(since) = self.inboxes.all[index].unread_since {
                if index != JOBS_INBOX {
                    self.inboxes.pace.take_if(|pace| pace.until <= now);
                    if self.inboxes.pace.is_some_and(|pace| pace.next > now) {
                        break;
                    }
                }
                if index != JOBS_INBOX && now.since(since) >= LONG_PAUSE {
                    self.note(Note::Resumes { topic: if index == 0 { 0 } else { TOLD } });
                }
                let delivery = self.talk.next_delivery(now, self.inboxes.all[index].inbox);
                self.inboxes.all[index].unread_since = delivery.is_some().then_some(now);
                let Some(delivery) = delivery else { break };
                progress = true;
                if let Some(pace) = self.inboxes.pace.as_mut().filter(|_| index != JOBS_INBOX) {
                    pace.next = now + pace.every;
                }
                self.receive(now, delivery);
            }
        }
        progress
    }

    fn receive(&mut self, now: Instant, delivery: Delivery) {
        match delivery {
            Delivery::Message(message) => {
                match message.request() {
                    Some(request) => self.start_job(now, &message, request),
                    None => self.note_message(&message),
                }
                self.received.0 += 1;
                self.received.1.push(message);
            }
            Delivery::Lost(swim_talk::Loss::Missed { from, topic, count, .. }) => {
                let Some(&from) = self.members.get(&from) else { return };
                self.note(match topic_number(topic) {
                    EVENTS => Note::MissedEvents { from, count },
                    topic => Note::Missed { from, topic, count },
                });
            }
            _ => {}
        }
    }

    fn note_message(&mut self, message: &Message) {
        let Some(&member) = self.members.get(&message.from()) else { return };
        // The laws of identities judge it. Members may fetch a forged broadcast from each other long after the ban.
        if time_of_lie(message.body()).is_some() {
            return;
        }
        let (by, number) = origin(message.body());
        let (from, topic) = (MemberRun { member, ..by }, topic_number(message.topic()));
        match topic {
            EVENTS => self.note(Note::Heard { from, number }),
            topic => self.note(Note::Read { from, topic, number }),
        }
    }
}

fn topic_number(topic: swim_talk::TopicId) -> u8 {
    let index = TOPICS.iter().position(|known| *known == topic);
    index.and_then(|index| u8::try_from(index).ok()).unwrap_or(u8::MAX)
}

named_enum! {
    /// Rules of an inbox.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) enum Reader {
        /// Senders wait while the inbox is full, unless it is not read for 10 s.
        Default = "default",
        /// A full inbox drops its oldest message.
        DropsOldest = "drops-oldest",
        /// A full inbox drops the new message.
        DropsNewest = "drops-newest",
        /// Senders wait while the inbox is full.
        Waits = "waits",
        /// Only the newest message of each sender is kept.
        Coalesces = "coalesces",
        /// The inbox is full with ten messages, and has the default policy.
        IsSmall = "small",
        /// The inbox keeps the latest ten messages.
        KeepsTen = "keeps-ten",
    }
}

impl Reader {
    pub(super) fn inbox(self) -> SubscribeOptions {
        let inbox = SubscribeOptions::new().messages_only();
        match self {
            Self::Default => inbox,
            Self::DropsOldest => inbox.when_full(WhenFull::DropOldest),
            Self::DropsNewest => inbox.when_full(WhenFull::DropNewest),
            Self::Waits => inbox.when_full(WhenFull::Wait),
            Self::Coalesces => inbox.coalesce(),
            Self::IsSmall => inbox.max_messages(10),
            Self::KeepsTen => inbox.max_messages(10).when_full(WhenFull::DropOldest),
        }
    }
}
