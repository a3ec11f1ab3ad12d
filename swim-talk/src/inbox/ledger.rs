//! All series of one inbox, and what their senders must learn about its reads.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use swim_core::{Instant, MemberId};

use super::process::{Position, Process};
use super::series::{Arrival, Series, Succession};
use super::{Audience, Incoming, Source};
use crate::header::decode_topics;
use crate::topic::{TopicId, TopicKey};

/// Maximum number of sources, besides those whose senders wait for a read. The half that an inbox keeps then is as many as a sender has.
const SOURCES_MAX: usize = 131_072;

#[cfg_attr(test, derive(Clone, Debug))]
pub(super) struct Ledger {
    topics: Vec<TopicKey>,
    accounts: BTreeMap<Source, Account>,
    /// Number of accounts at which the older ones are forgotten.
    capacity: usize,
    /// Number of arrivals so far, which orders the accounts by age.
    arrivals: u64,
    /// Unread bytes by sender and epoch, in an inbox with backpressure. They outlast the series of a process.
    backlogs: BTreeMap<(MemberId, u64), u64>,
    pub(super) reads: Vec<Read>,
}

// `accounts` is a bounded history.
budgets!(Ledger { returns: [backlogs, reads], stays: [topics, accounts, capacity, arrivals] });

#[cfg_attr(test, derive(Clone, Debug))]
struct Account {
    series: Succession,
    /// The topic of the inbox by which it receives the source.
    subscribed: TopicKey,
    last_arrival: u64,
}

/// Messages of a sender that may wait were read.
#[cfg_attr(test, derive(Clone, Debug))]
pub(super) struct Read {
    pub(super) from: MemberId,
    pub(super) topic: TopicKey,
    /// Their size; a whole window if the sender must be told at once.
    pub(super) bytes: u64,
}

/// Sequence numbers.
impl Ledger {
    pub(super) fn new(topics: &[TopicId]) -> Self {
        Self {
            topics: topics.iter().map(|topic| topic.raw()).collect(),
            accounts: BTreeMap::new(),
            capacity: SOURCES_MAX,
            arrivals: 0,
            backlogs: BTreeMap::new(),
            reads: Vec::new(),
        }
    }

    pub(super) fn series(&self, source: Source) -> Option<&Succession> {
        self.accounts.get(&source).map(|account| &account.series)
    }

    /// Returns the last message of each series, except for broadcasts.
    pub(super) fn received(&self) -> impl Iterator<Item = (Source, Position)> {
        let all = self.accounts.iter().filter(|(source, _)| !matches!(source.to, Audience::All(_)));
        all.flat_map(|(&source, account)| account.series.all().map(move |series| (source, series.received())))
    }

    /// Returns the topic of the inbox by which it receives a source with these encoded parents.
    pub(super) fn subscribed(&self, source: Source, parents: &[u8]) -> TopicKey {
        subscribed(&self.topics, source, parents)
    }

    /// Opens a series after `start`, unless its process has one.
    pub(super) fn open(&mut self, now: Instant, source: Source, parents: &[u8], start: Position) {
        self.account(now, source, parents, start).series.open(now, start);
    }

    pub(super) fn receive(&mut self, now: Instant, message: &Incoming) -> Arrival {
        let Incoming { source, position, ref parents, .. } = *message;
        self.account(now, source, parents, position.back(1)).series.receive(now, position, message.count())
    }

    /// Handles the last number that a sender has used. Returns the number of lost messages, and their subscribed topic.
    pub(super) fn on_last(
        &mut self,
        now: Instant,
        source: Source,
        last: Position,
    ) -> Option<(u64, TopicKey)> {
        let account = self.accounts.get_mut(&source)?;
        Some((account.series.on_last(now, last), account.subscribed))
    }

    pub(super) fn skip_to(&mut self, source: Source, base: Position) {
        if let Some(account) = self.accounts.get_mut(&source) {
            account.series.skip_to(base);
        }
    }

    /// Returns the account of a source. The series of a new one opens after `start`.
    #[inline]
    fn account(&mut self, now: Instant, source: Source, parents: &[u8], start: Position) -> &mut Account {
        if self.accounts.len() >= self.capacity && !self.accounts.contains_key(&source) {
            self.forget_older();
        }
        let account = self.accounts.entry(source).or_insert_with(|| Account {
            series: Succession::new(now, start),
            subscribed: subscribed(&self.topics, source, parents),
            last_arrival: 0,
        });
        self.arrivals += 1;
        account.last_arrival = self.arrivals;
        account
    }

    #[cold]
    fn forget_older(&mut self) {
        let mut ages: Vec<u64> = self.accounts.values().map(|account| account.last_arrival).collect();
        let (_, &mut oldest_kept, _) = ages.select_nth_unstable(self.accounts.len() - SOURCES_MAX / 2);
        self.accounts.retain(|source, account| {
            // Without its account, a read is not reported, and the message stays in the sender's window.
            let is_awaited =
                source.to == Audience::Subscribers && account.series.current().unread_bytes() > 0;
            account.last_arrival >= oldest_kept || is_awaited
        });
        self.capacity = self.accounts.len() + SOURCES_MAX / 2;
    }
}

/// Backpressure. Only an inbox that applies it calls these.
impl Ledger {
    /// Returns the unread bytes of the series of a message.
    pub(super) fn unread_bytes(&self, message: &Incoming) -> u64 {
        let series = self.series(message.source).and_then(|all| all.of(message.position.process));
        series.map_or(0, Series::unread_bytes)
    }

    /// Returns the unread bytes of all other processes of a sender, on all topics.
    pub(super) fn backlog_beside(&self, from: MemberId, process: Process) -> u64 {
        let backlogs = self.backlogs.range((from, 0)..=(from, u64::MAX));
        backlogs.filter(|((_, epoch), _)| *epoch != process.epoch()).map(|(_, bytes)| bytes).sum()
    }

    pub(super) fn on_queued(&mut self, message: &Incoming) {
        let (Position { process, number }, size) = (message.position, message.size() as u64);
        *self.backlogs.entry((message.source.from, process.epoch())).or_default() += size;
        if let Some(series) = self.series_mut(message) {
            series.on_queued(number, size);
        }
    }

    pub(super) fn on_dequeued(&mut self, message: &Incoming) {
        let (Position { process, number }, size) = (message.position, message.size() as u64);
        let key = (message.source.from, process.epoch());
        match self.backlogs.get_mut(&key) {
            Some(bytes) if *bytes > size => *bytes -= size,
            _ => drop(self.backlogs.remove(&key)),
        }
        if let Some(series) = self.series_mut(message) {
            series.on_dequeued(number + message.count() - 1, size);
        }
    }

    fn series_mut(&mut self, message: &Incoming) -> Option<&mut Series> {
        self.accounts.get_mut(&message.source)?.series.of_mut(message.position.process)
    }

    /// Records that the program has read from a source.
    pub(super) fn on_read(&mut self, source @ Source { from, topic, to }: Source) {
        let (Audience::Subscribers, Some(account)) = (to, self.accounts.get_mut(&source)) else { return };
        // Rule "reads stay with their process".
        let bytes = account.series.current_mut().take_unreported();
        match self.reads.last_mut() {
            Some(last) if (last.from, last.topic) == (from, topic) => {
                last.bytes = last.bytes.saturating_add(bytes);
            }
            _ => self.reads.push(Read { from, topic, bytes }),
        }
    }

    pub(super) fn hasten_report(&mut self, source: Source) {
        if let Some(account) = self.accounts.get_mut(&source) {
            account.series.current_mut().hasten_report();
        }
    }

    /// Returns the current series whose senders may wait until they are read, each with its subscribed topic.
    pub(super) fn unread(&self) -> impl Iterator<Item = (Source, TopicKey, &Series)> {
        let all = self.accounts.iter().map(|(&source, it)| (source, it.subscribed, it.series.current()));
        all.filter(|(source, _, series)| source.to == Audience::Subscribers && series.unread_bytes() > 0)
    }

    #[cfg(test)]
    pub(super) fn is_at_rest(&self) -> bool {
        self.backlogs.is_empty() && self.unread().next().is_none()
    }

    /// Returns all sources if there are at most so many, and otherwise those of so many last arrivals.
    pub(super) fn recent_sources(&self, most: u64) -> impl Iterator<Item = Source> {
        let is_short = self.accounts.len() as u64 <= most;
        let recent =
            self.accounts.iter().filter(move |(_, it)| is_short || it.last_arrival + most >= self.arrivals);
        recent.map(|(&source, _)| source)
    }
}

fn subscribed(topics: &[TopicKey], source: Source, parents: &[u8]) -> TopicKey {
    decode_topics(parents).find(|parent| topics.contains(parent)).unwrap_or(source.topic)
}
