//! The programs of the target `talk`, and what they may observe.

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use swim_core::MemberId;
use swim_talk::internal::Deliveries;
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::internal::TalkInternals as _;
use swim_talk::{
    Bytes, CallError, CallEvent, CallId, CallOptions, Delivery, Dest, FlushId, InboxId, RawResponse,
    RequestId, Schema, StoreConfig, StoreWrite, SubscribeOptions, Talk, TopicId, WatchId, WhenFull,
};

use super::Input;
use super::network::{MEMBERS, Network, identity};

/// Longest timeout of a call or a flush.
pub(super) const TIMEOUT_MAX: Duration = Duration::from_secs(5);
pub(super) const TYPED: TopicId = TopicId::new("typed", "postcard");
pub(super) const TOPICS: [TopicId; 4] =
    [TopicId::new("a", "raw"), TopicId::new("b/", "raw"), TopicId::new("b/c", "raw"), TYPED];
/// The ids of all members, and that of an unknown one.
pub(super) static MEMBER_IDS: LazyLock<[MemberId; MEMBERS + 1]> =
    LazyLock::new(|| std::array::from_fn(|member| identity(member).name.id()));

type Value = (Option<u8>, Vec<Result<String, BTreeMap<u16, bool>>>);
static SCHEMA: LazyLock<Schema> = LazyLock::new(|| Schema::of::<Value>().expect("it has a schema"));

pub(super) struct Program {
    member: usize,
    /// Number of the last message, also over restarts.
    pub(super) sent: u32,
    pub(super) has_received: bool,
    inboxes: Vec<InboxId>,
    watch: Option<WatchId>,
    /// Calls that have not ended, and whether each is to many members.
    calls: Vec<(CallId, bool)>,
    flushes: Vec<FlushId>,
    requests: Vec<RequestId>,
    /// Number of the last message of each sender and topic that an inbox has delivered.
    last: BTreeMap<(InboxId, MemberId, u64), u32>,
}

impl Program {
    pub(super) fn start(network: &mut Network, member: usize, sent: u32) -> Self {
        let (now, talk) = (network.now, network.talk(member));
        let inbox =
            talk.open(now, &[TOPICS[0], TOPICS[1], TYPED.with_schema(&SCHEMA)], SubscribeOptions::new());
        Self {
            member,
            sent,
            has_received: false,
            inboxes: vec![inbox.expect("there is room")],
            watch: None,
            calls: Vec::new(),
            flushes: Vec::new(),
            requests: Vec::new(),
            last: BTreeMap::new(),
        }
    }

    pub(super) fn is_waiting(&self) -> bool {
        !self.calls.is_empty() || !self.flushes.is_empty()
    }

    /// Calls the member. Refusals are ignored: the input may ask for anything.
    pub(super) fn act(&mut self, network: &mut Network, operation: u8, input: &mut Input<'_>) {
        let (now, talk) = (network.now, network.talk(self.member));
        match operation {
            0 | 1 => {
                let (to, topic, len) = (destination(input), input.pick(&TOPICS), input.body_len());
                // Several at once form a batch, and fill queues.
                for _ in 0..input.pick(&[1, 1, 3, 70]) {
                    let body = self.next_body(true, len);
                    let _sent = match to {
                        Dest::All if operation == 1 => talk.publish(now, topic, "b/c", body),
                        _ => talk.tell(now, to, topic, body),
                    };
                }
            }
            2 => drop(talk.broadcast(now, input.pick(&TOPICS), self.next_body(false, input.body_len()))),
            3 | 4 => {
                let (to, topic, body) =
                    (destination(input), input.pick(&TOPICS), self.next_body(false, input.body_len()));
                let options = [
                    CallOptions::acks,
                    CallOptions::idempotent,
                    CallOptions::in_parts,
                    CallOptions::run_to_end,
                ];
                let ask = with_options(CallOptions::new(), &options, input);
                let ask = ask.timeout(input.pick(&[TIMEOUT_MAX, Duration::from_millis(50), Duration::ZERO]));
                let is_to_many = matches!(to, Dest::All | Dest::Where(_) | Dest::Nearest(_));
                self.calls.extend(talk.ask(now, to, topic, body, ask).map(|call| (call, is_to_many)));
            }
            5 => self.read_all(network),
            6 => {
                let Some(request) = take(&mut self.requests, input) else { return };
                let body = Bytes::from(vec![0; input.body_len()]);
                let answer = match input.byte() % 4 {
                    0 => RawResponse::Last(body),
                    1 => RawResponse::Part(body),
                    2 => RawResponse::End,
                    _ => RawResponse::Error(CallError::refused("no")),
                };
                let _answered = talk.answer(now, request, answer);
                if talk.is_open(request) {
                    talk.wait_to_answer(request);
                    self.requests.push(request);
                }
            }
            7 => take(&mut self.calls, input).into_iter().for_each(|(call, _)| talk.cancel(now, call)),
            8 => {
                let options: [fn(SubscribeOptions) -> SubscribeOptions; 8] = [
                    |inbox| inbox.max_messages(2),
                    |inbox| inbox.max_active(1),
                    |inbox| inbox.when_full(WhenFull::Wait),
                    SubscribeOptions::one_per_member,
                    SubscribeOptions::coalesce,
                    SubscribeOptions::replay,
                    SubscribeOptions::messages_only,
                    |inbox| inbox.when_full(WhenFull::DropOldest),
                ];
                let options = with_options(SubscribeOptions::new(), &options, input);
                self.inboxes.extend(talk.open(now, &[input.pick(&TOPICS), input.pick(&TOPICS)], options));
            }
            9 => take(&mut self.inboxes, input).into_iter().for_each(|inbox| talk.close(now, inbox)),
            11 => self.flushes.push(talk.flush(now, input.pick(&[TIMEOUT_MAX, Duration::from_millis(50)]))),
            _ => {
                let (key, value) = (input.pick(&["a", "b", "c"]), vec![0; input.body_len()]);
                let write = match input.byte() % 3 {
                    0 => StoreWrite::new().set(key, value),
                    1 => StoreWrite::new().set_for(Duration::from_secs(1), key, value),
                    _ => StoreWrite::new().remove(key),
                };
                let _written = talk.open_store(now, StoreConfig::new().max_bytes(100_000), write);
                self.watch = self.watch.or_else(|| talk.watch_store("").ok());
            }
        }
    }

    /// Returns a body that starts with whether its order is checked, and with its number.
    fn next_body(&mut self, is_ordered: bool, len: usize) -> Bytes {
        self.sent += 1;
        [&[u8::from(is_ordered)][..], &self.sent.to_be_bytes(), &vec![0; len]].concat().into()
    }

    /// Reads all inboxes, calls, flushes and changes of key-values.
    pub(super) fn read_all(&mut self, network: &mut Network) {
        let (now, has_forged, talk) = (network.now, network.has_forged, network.talk(self.member));
        for inbox in self.inboxes.clone() {
            let mut deliveries = Deliveries::default();
            talk.take_deliveries(now, inbox, &mut deliveries);
            for delivery in deliveries.chain(std::iter::from_fn(|| talk.next_delivery(now, inbox))) {
                self.has_received = true;
                let Delivery::Message(message) = delivery else { continue };
                self.requests.extend(message.request().map(|request| request.id()));
                if let Some(&[1, a, b, c, d]) = message.body().first_chunk() {
                    let number = u32::from_be_bytes([a, b, c, d]);
                    let last = self.last.insert((inbox, message.from(), message.topic().raw()), number);
                    assert!(has_forged || last < Some(number), "message {number} follows {last:?}");
                }
            }
        }
        self.calls.retain(|&(call, is_to_many)| {
            let mut has_ended = false;
            while let Some(reply) = talk.next_reply(now, call) {
                assert!(!has_ended, "{reply:?} follows the end of a call");
                self.has_received |= matches!(reply, CallEvent::Answer { .. });
                has_ended = match reply {
                    CallEvent::Done { .. } => true,
                    CallEvent::Answer { last: true, .. } | CallEvent::End(_) | CallEvent::Error(..) => {
                        !is_to_many
                    }
                    _ => false,
                };
            }
            !has_ended
        });
        self.flushes.retain(|&flush| talk.poll_flush(flush).is_none());
        self.read_changes(talk);
    }

    fn read_changes(&mut self, talk: &mut Talk) {
        while let Some(change) = self.watch.and_then(|watch| talk.next_store_change(watch)) {
            self.has_received |= change.member != MEMBER_IDS[self.member];
            for (key, value) in &change.changes {
                let stored = talk.store_of(change.member).and_then(|store| store.get(key));
                assert_eq!(stored, value.as_ref(), "a change has the current value");
            }
        }
    }
}

fn destination(input: &mut Input<'_>) -> Dest<'static> {
    match input.byte() % 10 {
        0 => Dest::All,
        1 => Dest::Any,
        2 => Dest::Owner(input.pick(&[&"a", &"b", &"c"])),
        3 => Dest::Where(&|_| true),
        4 => Dest::Nearest(2),
        member => Dest::One(MEMBER_IDS[usize::from(member - 5)]),
    }
}

/// Applies the options whose bits are set in the next byte.
fn with_options<T>(mut value: T, options: &[fn(T) -> T], input: &mut Input<'_>) -> T {
    let bits = input.byte();
    for (bit, option) in options.iter().enumerate() {
        if bits >> bit & 1 == 1 {
            value = option(value);
        }
    }
    value
}

/// Removes the item that the input selects.
fn take<T>(items: &mut Vec<T>, input: &mut Input<'_>) -> Option<T> {
    let at = usize::from(input.byte()).checked_rem(items.len())?;
    Some(items.remove(at))
}
