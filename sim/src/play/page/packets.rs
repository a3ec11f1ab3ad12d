//! Packets and messages of programs: their kinds, their number over time, and a random sample with their paths.

use std::collections::BTreeMap;

use swim_codec::{HEADER_LEN, Message, Messages};

use super::beliefs::micros;
use super::varint;
use crate::NodeId;
use crate::laws::messages::{Ended, MemberRun, Note};

/// Purpose of a packet. Updates travel on packets of every kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum PacketKind {
    /// Only updates.
    Gossip,
    Ack,
    /// A probe through a helper, and its nack.
    Indirect,
    Ping,
    /// Anti-entropy: comparing two tables.
    Compare,
    /// Bytes on a stream: a join, or an exchange of tables.
    Stream,
    /// Not a frame.
    Other,
    /// A message between programs.
    Message,
    /// The request of a call.
    Request,
    /// The response of a call.
    Answer,
}

impl PacketKind {
    /// Kinds of packets, in the order of their numbers.
    pub(super) const ALL: [Self; 7] =
        [Self::Gossip, Self::Ack, Self::Indirect, Self::Ping, Self::Compare, Self::Stream, Self::Other];
    /// Kinds of messages between programs, whose numbers follow.
    pub(super) const MAIL: [Self; 3] = [Self::Message, Self::Request, Self::Answer];

    /// Returns the kind of a datagram: that of its most important message.
    pub(super) fn of(datagram: &[u8]) -> Self {
        let body = datagram.get(HEADER_LEN..).unwrap_or_default();
        let messages = Messages::new(body).map_while(Result::ok);
        messages.map(|message| Self::of_message(&message)).max().unwrap_or(Self::Other)
    }

    fn of_message(message: &Message<'_>) -> Self {
        match message {
            Message::Claim(_) | Message::Register(_) => Self::Gossip,
            Message::Ack(_) | Message::Coordinate(_) | Message::Echo(_) => Self::Ack,
            Message::PingReq(_) | Message::Nack(_) => Self::Indirect,
            Message::Ping(_) | Message::Challenge(_) => Self::Ping,
            Message::Sync(_) | Message::Digest(_) | Message::Want(_) => Self::Compare,
        }
    }

    /// Returns the place in [`Self::ALL`] and [`Self::MAIL`].
    pub(super) fn number(self) -> u8 {
        self as u8
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Gossip => "gossip",
            Self::Ack => "ack",
            Self::Indirect => "indirect probe",
            Self::Ping => "ping",
            Self::Compare => "comparison",
            Self::Stream => "stream",
            Self::Other => "other",
            Self::Message => "message",
            Self::Request => "request",
            Self::Answer => "answer",
        }
    }
}

/// Maximum number of spans of time. If there are more, each becomes twice as long.
const SPANS_MAX: usize = 480;
/// Length of the shortest span, in microseconds.
const SPAN_MIN: u64 = 50_000;

const KINDS: usize = PacketKind::ALL.len();

/// Packets and bytes of each kind over time.
#[derive(Debug)]
pub(super) struct Load {
    /// Length of a span in microseconds.
    pub(super) span: u64,
    pub(super) packets: Vec<[u64; KINDS]>,
    pub(super) bytes: Vec<[u64; KINDS]>,
    pub(super) lost: u64,
    pub(super) cut: u64,
}

impl Default for Load {
    fn default() -> Self {
        Self { span: SPAN_MIN, packets: Vec::new(), bytes: Vec::new(), lost: 0, cut: 0 }
    }
}

impl Load {
    pub(super) fn note(&mut self, at: u64, kind: PacketKind, bytes: usize) {
        while at / self.span >= SPANS_MAX as u64 {
            self.span *= 2;
            halve(&mut self.packets);
            halve(&mut self.bytes);
        }
        let place = usize::try_from(at / self.span).unwrap_or(SPANS_MAX);
        count(&mut self.packets, place, kind, 1);
        count(&mut self.bytes, place, kind, bytes as u64);
    }

    /// Returns the number of datagrams and of their bytes, without streams.
    pub(super) fn datagrams(&self) -> (u64, u64) {
        let of = |spans: &[[u64; KINDS]]| {
            let datagrams = PacketKind::ALL.iter().filter(|kind| **kind != PacketKind::Stream);
            datagrams.map(|kind| sum(spans, *kind)).sum()
        };
        (of(&self.packets), of(&self.bytes))
    }

    pub(super) fn stream_bytes(&self) -> u64 {
        sum(&self.bytes, PacketKind::Stream)
    }
}

fn count(spans: &mut Vec<[u64; KINDS]>, place: usize, kind: PacketKind, by: u64) {
    if spans.len() <= place {
        spans.resize(place + 1, [0; KINDS]);
    }
    spans[place][usize::from(kind.number())] += by;
}

fn halve(spans: &mut Vec<[u64; KINDS]>) {
    let pair = |pair: &[[u64; KINDS]]| std::array::from_fn(|kind| pair.iter().map(|span| span[kind]).sum());
    *spans = spans.chunks(2).map(pair).collect();
}

fn sum(spans: &[[u64; KINDS]], kind: PacketKind) -> u64 {
    spans.iter().map(|span| span[usize::from(kind.number())]).sum()
}

/// Maximum number of flights that are kept.
const FLIGHTS_MAX: usize = 40_000;

/// A datagram or message from one node to another.
#[derive(Clone, Copy, Debug)]
pub(super) struct Flight {
    /// Time of sending, in microseconds.
    pub(super) at: u64,
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) kind: PacketKind,
    pub(super) fate: Fate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// After this number of microseconds.
    Arrives(u64),
    Lost,
    /// Stopped by a partition.
    Cut,
    /// Its call failed after this number of microseconds.
    Failed(u64),
}

/// Receiver of a request whose caller has named no single member.
const UNNAMED: NodeId = NodeId(u32::MAX);

/// Flights whose hashed number is below a threshold, which is halved whenever there are too many. So each has the same
/// chance, and the sample of a run is always the same.
#[derive(Clone, Debug)]
pub(super) struct Flights {
    kept: Vec<(u64, Flight)>,
    seen: u64,
    threshold: u64,
}

impl Default for Flights {
    fn default() -> Self {
        Self { kept: Vec::new(), seen: 0, threshold: u64::MAX }
    }
}

impl Flights {
    pub(super) fn note(&mut self, flight: Flight) {
        let hash = scatter(self.seen);
        self.seen += 1;
        if hash > self.threshold {
            return;
        }
        self.kept.push((hash, flight));
        if self.kept.len() > FLIGHTS_MAX {
            self.threshold /= 2;
            let threshold = self.threshold;
            self.kept.retain(|(hash, _)| *hash <= threshold);
        }
    }

    /// Returns the number of all flights.
    pub(super) fn seen(&self) -> u64 {
        self.seen
    }

    /// Returns the number of flights in the sample.
    pub(super) fn kept(&self) -> usize {
        self.kept.len()
    }

    /// Encodes for each flight `microseconds since the last one · from · to · kind << 2 | fate`, and its duration in
    /// microseconds if it arrives (fate 0) or its call fails (fate 3).
    pub(super) fn encode(&self) -> Vec<u8> {
        let (mut out, mut last) = (Vec::new(), 0);
        let mut kept: Vec<&Flight> = self.kept.iter().map(|(_, flight)| flight).collect();
        kept.sort_by_key(|flight| flight.at);
        for Flight { at, from, to, kind, fate } in kept {
            varint(at - std::mem::replace(&mut last, *at), &mut out);
            varint(u64::from(from.0), &mut out);
            varint(u64::from(to.0), &mut out);
            let (number, delay) = match fate {
                Fate::Arrives(delay) => (0, Some(*delay)),
                Fate::Lost => (1, None),
                Fate::Cut => (2, None),
                Fate::Failed(delay) => (3, Some(*delay)),
            };
            varint(u64::from(kind.number()) << 2 | number, &mut out);
            if let Some(delay) = delay {
                varint(delay, &mut out);
            }
        }
        out
    }
}

/// Hashes a number with the finaliser of `SplitMix64`.
fn scatter(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

/// Maximum number of messages, and of calls, that are followed at the same time.
const FOLLOWED_MAX: usize = 200_000;

/// Messages and calls, from the notes of programs.
#[derive(Debug, Default)]
pub(super) struct Mail {
    /// Messages on their way, by sender, number and receiver: time of sending in microseconds, and whether they must arrive.
    unread: BTreeMap<(MemberRun, u64, MemberRun), (u64, bool)>,
    calls: BTreeMap<(MemberRun, u64), OpenCall>,
    flights: Flights,
    pub(super) read: u64,
    pub(super) missed: u64,
    pub(super) answered: u64,
    pub(super) unanswered: u64,
    /// Number of messages and calls that have ended, and whose start was not recorded.
    pub(super) unfollowed: u64,
    /// Whether any member has run a program.
    pub(super) has_programs: bool,
}

/// Call without an end so far.
#[derive(Debug)]
struct OpenCall {
    at: u64,
    to: NodeId,
    is_many: bool,
    /// Members that handle it, and when each responds, in microseconds.
    workers: Vec<(NodeId, u64)>,
}

impl Mail {
    pub(super) fn read_note(&mut self, at: u64, by: MemberRun, note: &Note) {
        self.has_programs = true;
        match note {
            Note::Sent { number, to, is_certain, .. } if self.unread.len() < FOLLOWED_MAX => {
                self.unread.extend(to.iter().map(|reader| ((by, *number, *reader), (at, *is_certain))));
            }
            Note::Read { from, number, .. } => {
                self.read += 1;
                if let Some((sent, _)) = self.unread.remove(&(*from, *number, by)) {
                    self.fly(PacketKind::Message, sent, node(*from), node(by), Fate::Arrives(at - sent));
                } else {
                    self.unfollowed += 1;
                }
            }
            Note::Missed { count, .. } => self.missed += count,
            Note::Asked(asked) if self.calls.len() < FOLLOWED_MAX => {
                let to = asked.to.map_or(UNNAMED, NodeId);
                let call = OpenCall { at, to, is_many: asked.is_many, workers: Vec::new() };
                self.calls.insert((by, asked.number), call);
            }
            Note::Started { caller, number, ready } => {
                if let Some(call) = self.calls.get_mut(&(*caller, *number)) {
                    let asked = call.at;
                    call.workers.push((node(by), micros(*ready).max(at)));
                    self.fly(PacketKind::Request, asked, node(*caller), node(by), Fate::Arrives(at - asked));
                }
            }
            Note::Ended { number, end } => {
                let is_answered = *end == Ended::Answered;
                self.answered += u64::from(is_answered);
                self.unanswered += u64::from(!is_answered);
                match self.calls.remove(&(by, *number)) {
                    Some(call) => self.end_call(at, node(by), call, is_answered),
                    None => self.unfollowed += 1,
                }
            }
            _ => {}
        }
    }

    fn end_call(&mut self, at: u64, caller: NodeId, call: OpenCall, is_answered: bool) {
        // A request has a flight once a handler starts. These have reached none, or perhaps not all.
        if !is_answered && (call.workers.is_empty() || call.is_many) {
            self.fly(PacketKind::Request, call.at, caller, call.to, Fate::Failed(at - call.at));
        }
        for (worker, ready) in call.workers {
            let ready = ready.min(at);
            let fate = if is_answered { Fate::Arrives(at - ready) } else { Fate::Failed(at - ready) };
            self.fly(PacketKind::Answer, ready, worker, caller, fate);
        }
    }

    fn fly(&mut self, kind: PacketKind, at: u64, from: NodeId, to: NodeId, fate: Fate) {
        self.flights.note(Flight { at, from, to, kind, fate });
    }

    /// Returns the number of calls that were still open at the end of their caller, or of the run.
    pub(super) fn open(&self) -> u64 {
        self.calls.len() as u64
    }

    /// Returns the sample, with the messages and requests that never arrived.
    pub(super) fn flights(&self) -> Flights {
        let mut flights = self.flights.clone();
        for (&(from, _, to), &(at, is_certain)) in &self.unread {
            if is_certain {
                flights.note(Flight {
                    at,
                    from: node(from),
                    to: node(to),
                    kind: PacketKind::Message,
                    fate: Fate::Lost,
                });
            }
        }
        for (&(caller, _), &OpenCall { at, to, ref workers, .. }) in &self.calls {
            if workers.is_empty() {
                flights.note(Flight {
                    at,
                    from: node(caller),
                    to,
                    kind: PacketKind::Request,
                    fate: Fate::Lost,
                });
            }
        }
        flights
    }
}

fn node(run: MemberRun) -> NodeId {
    NodeId(run.member)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_a_frame_have_no_kind() {
        for bytes in [&[][..], &[0; 10], &[7; 64]] {
            assert_eq!(PacketKind::of(bytes), PacketKind::Other);
        }
    }

    #[test]
    fn the_number_of_a_kind_is_its_place() {
        for (place, kind) in PacketKind::ALL.into_iter().chain(PacketKind::MAIL).enumerate() {
            assert_eq!(usize::from(kind.number()), place, "{}", kind.name());
        }
    }

    #[test]
    fn spans_grow_with_the_run_and_all_packets_count() {
        let mut load = Load::default();
        for second in 0..100_000 {
            load.note(second * 1_000_000, PacketKind::Ping, 56);
        }
        load.note(7, PacketKind::Stream, 9);
        assert!(load.packets.len() <= SPANS_MAX && load.span * SPANS_MAX as u64 > 99_999_000_000);
        assert_eq!(load.datagrams(), (100_000, 5_600_000));
        assert_eq!(load.stream_bytes(), 9);
    }

    #[test]
    fn a_random_sample_of_many_flights_is_kept() {
        let mut flights = Flights::default();
        for at in 0..1_000_000 {
            // A pattern of period two must not be sampled away.
            let kind = if at % 2 == 0 { PacketKind::Ping } else { PacketKind::Ack };
            flights.note(Flight { at, from: NodeId(0), to: NodeId(1), kind, fate: Fate::Lost });
        }
        let pings = flights.kept.iter().filter(|(_, flight)| flight.kind == PacketKind::Ping).count();
        let late = flights.kept.iter().filter(|(_, flight)| flight.at >= 500_000).count();
        let half = flights.kept() / 2;
        assert!((FLIGHTS_MAX / 2 - 1_000..=FLIGHTS_MAX).contains(&flights.kept()), "{}", flights.kept());
        assert!(pings.abs_diff(half) < half / 10 && late.abs_diff(half) < half / 10, "{pings} {late} {half}");
    }

    /// Returns the kind, the receiver and the fate of each flight between three programs.
    fn mail_of(commands: &str) -> Vec<(PacketKind, NodeId, &'static str)> {
        let text = format!("cluster 3\nrun 8 s\n{commands}");
        let recorder = super::super::Recorder::new();
        let scenario = crate::scenario::Scenario::parse("calls", &text, None).expect("a scenario");
        assert_eq!(scenario.play_messages(1, vec![recorder.of_programs()], &mut |_| {}).failure, None);
        let flights = recorder.recording().mail.flights();
        let fate = |flight: &Flight| match flight.fate {
            Fate::Arrives(_) => "arrives",
            Fate::Lost | Fate::Cut => "lost",
            Fate::Failed(_) => "failed",
        };
        flights.kept.iter().map(|(_, flight)| (flight.kind, flight.to, fate(flight))).collect()
    }

    #[test]
    fn a_failed_call_has_a_flight_although_no_handler_has_started() {
        let failed = |to| (PacketKind::Request, to, "failed");
        let cut_off = |call| mail_of(&format!("isolate n0\n{call} within 1 s\nrun 2 s"));
        assert_eq!(cut_off("ask n0 -> n1"), [failed(NodeId(1))]);
        assert_eq!(cut_off("client n0\nask n0 -> any"), [failed(UNNAMED)]);
        assert!(cut_off("ask n0 -> everyone").contains(&failed(UNNAMED)));
    }

    #[test]
    fn a_request_of_a_caller_that_has_crashed_is_lost() {
        let flights = mail_of("isolate n0\nask n0 -> n1\nrun 1 s\ncrash n0\nrun 1 s");
        assert_eq!(flights, [(PacketKind::Request, NodeId(1), "lost")]);
    }

    #[test]
    fn an_answered_call_has_a_request_and_an_answer_also_within_one_member() {
        for to in [0, 1].map(NodeId) {
            let expected = [(PacketKind::Request, to, "arrives"), (PacketKind::Answer, NodeId(0), "arrives")];
            assert_eq!(mail_of(&format!("ask n0 -> {to}\nrun 1 s")), expected);
        }
    }

    #[test]
    fn a_few_flights_are_all_kept_in_order() {
        let mut flights = Flights::default();
        let (from, to) = (NodeId(3), NodeId(200));
        flights.note(Flight { at: 10, from, to, kind: PacketKind::Ping, fate: Fate::Arrives(500) });
        flights.note(Flight { at: 12, from, to, kind: PacketKind::Gossip, fate: Fate::Cut });
        assert_eq!(flights.encode(), [10, 3, 0xc8, 1, 3 << 2, 0xf4, 3, 2, 3, 0xc8, 1, 2]);
        assert_eq!((flights.seen(), flights.kept()), (2, 2));
    }
}
