//! Members in an event loop as a user writes it, on a network in memory. The loop can make one mistake.

mod contract;
mod notices;
mod typed;

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use swim_core::{Checked, Instant, Machine as _, StreamId, StreamInput, Transmit};
use swim_talk::{Notice, Talk, TalkConfig, Topic};

use crate::app::{addr, ms, node, sealed};

const DOUBLE: Topic<u64, u64> = Topic::new("double");
const COUNT: Topic<u64> = Topic::new("count");

#[derive(Clone, Copy, Debug, PartialEq)]
enum Mistake {
    NoTimeout,
    NoTransmit,
    NoNotices,
    OnlyEvents,
    Oversleeps,
    NoAccepted,
    ReusedId,
    NoConnected,
    SecondConnected,
    NoWritten,
    SecondWritten,
    SecondFinished,
    EmptyData,
    DataAfterFinished,
    FalseRefusal,
}

/// A member and its id of a stream.
type End = (usize, StreamId);

#[derive(Default)]
struct Loop {
    now: Instant,
    talks: Vec<Checked<Talk>>,
    /// The notices of each member that the test has not taken.
    notices: [Vec<Notice>; 2],
    mistake: Option<Mistake>,
    peers: BTreeMap<End, End>,
    in_flight: VecDeque<(usize, Transmit, Vec<u8>)>,
}

fn talk(number: usize) -> Talk {
    let seed = [u8::try_from(number).unwrap(); 32];
    Talk::new(node(number, 1, sealed(), seed, Instant::ZERO), TalkConfig::default()).unwrap()
}

impl Loop {
    fn with(mistake: Option<Mistake>) -> Self {
        Self { talks: vec![Checked::new(talk(0)), Checked::new(talk(1))], mistake, ..Self::default() }
    }

    /// Returns two members that have joined.
    fn joined() -> Self {
        let mut it = Self::with(None);
        it.run(1_000);
        assert!(it.take(1).iter().any(|notice| matches!(notice, Notice::Event(_))));
        it.take(0);
        it
    }

    fn take(&mut self, member: usize) -> Vec<Notice> {
        mem::take(&mut self.notices[member])
    }

    /// Takes the notices of a member, except for events.
    fn news(&mut self, member: usize) -> Vec<Notice> {
        let mut notices = self.take(member);
        notices.retain(|notice| !matches!(notice, Notice::Event(_)));
        notices
    }

    fn count_warnings(&self, member: usize, part: &str) -> usize {
        let matches = |notice: &&Notice| matches!(notice, Notice::Warning(text) if text.contains(part));
        self.notices[member].iter().filter(matches).count()
    }

    fn run(&mut self, millis: u64) {
        let end = self.now + ms(millis);
        while self.now < end {
            self.now = self.now + ms(if self.mistake == Some(Mistake::Oversleeps) { 1_500 } else { 10 });
            while let Some((from, transmit, bytes)) = self.in_flight.pop_front() {
                self.deliver(from, &transmit, bytes);
            }
            self.turn(0);
            self.turn(1);
        }
    }

    fn turn(&mut self, member: usize) {
        let talk = &mut self.talks[member];
        // The other member's datagrams then show that time passes.
        if self.mistake != Some(Mistake::NoTimeout) || member == 1 {
            talk.handle_timeout(self.now);
        }
        let mut bytes = Vec::new();
        while self.mistake != Some(Mistake::NoTransmit)
            && let Some(transmit) = talk.poll_transmit(&mut bytes)
        {
            self.in_flight.push_back((member, transmit, mem::take(&mut bytes)));
        }
        match self.mistake {
            Some(Mistake::NoNotices) => {}
            Some(Mistake::OnlyEvents) => while talk.poll_event().is_some() {},
            _ => self.notices[member].extend(std::iter::from_fn(|| talk.poll_notice(self.now))),
        }
    }

    fn deliver(&mut self, from: usize, transmit: &Transmit, mut bytes: Vec<u8>) {
        let member_at = |to| usize::from(to == &addr(1));
        match *transmit {
            Transmit::Datagram { ref to } => {
                self.talks[member_at(to)].handle_datagram(self.now, &addr(from), &mut bytes);
            }
            Transmit::Connect { stream, ref to } => {
                let number =
                    if self.mistake == Some(Mistake::ReusedId) { 7 } else { self.peers.len() as u64 };
                let peer = (member_at(to), StreamId::Accepted(number));
                self.peers.extend([((from, stream), peer), (peer, (from, stream))]);
                self.feed(peer, StreamInput::Accepted { from: addr(from) });
                self.feed((from, stream), StreamInput::Connected);
            }
            Transmit::Write { stream } => {
                self.feed(self.peers[&(from, stream)], StreamInput::Data(&mut bytes));
                self.feed((from, stream), StreamInput::Written);
            }
            Transmit::Finish { stream } => self.feed(self.peers[&(from, stream)], StreamInput::Finished),
            Transmit::Abort { stream } => self.feed(self.peers[&(from, stream)], StreamInput::Failed),
        }
    }

    fn feed(&mut self, (member, stream): End, input: StreamInput<'_>) {
        use StreamInput::{Accepted, Connected, Data, Finished, Written};

        let talk = &mut self.talks[member];
        let mut byte = [0];
        let inputs = match (self.mistake, input) {
            (Some(Mistake::NoAccepted), Accepted { .. })
            | (Some(Mistake::NoConnected), Connected)
            | (Some(Mistake::NoWritten), Written) => vec![],
            (Some(Mistake::SecondConnected), Connected) => vec![Connected, Connected],
            (Some(Mistake::SecondWritten), Written) => vec![Written, Written],
            (Some(Mistake::SecondFinished), Finished) => vec![Finished, Finished],
            (Some(Mistake::EmptyData), Finished) => vec![Data(&mut [])],
            (Some(Mistake::DataAfterFinished), Finished) => vec![Finished, Data(&mut byte)],
            (Some(Mistake::FalseRefusal), Finished) => return talk.handle_refusal(self.now, stream),
            (_, input) => vec![input],
        };
        for input in inputs {
            talk.handle_stream(self.now, stream, input);
        }
    }
}
