//! The schemas of types, and members that use different types for the same topic.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::time::Duration;

use serde::de::{DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use sim::Cluster;
use sim::fault::{Firewall, Paths};
use swim_talk::{
    Bytes, CallErrorKind, CallEvent, CallOptions, Delivery, Dest, Format, Loss, Postcard, Schema,
    SubscribeOptions, Topic, TopicId,
};

use crate::app::{App, Apps as _, Members, addr, cluster, forwarding, id, member, ms, run};

mod old {
    use super::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    pub(super) enum Order {
        Run,
        Stop,
    }
}

mod new {
    use super::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    pub(super) enum Order {
        Run,
        Pause,
        Stop,
    }
}

mod next {
    use super::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    pub(super) enum Order {
        Run,
        Stop,
        Pause,
    }
}

const TOPIC: TopicId = Topic::<u8>::new("a/b/orders").id();

fn topic<T>() -> TopicId
where
    Postcard: Format<T>,
{
    TOPIC.with_schema(Box::leak(Box::new(<Postcard as Format<T>>::form().expect("a schema"))))
}

fn body<T>(value: &T) -> Bytes
where
    Postcard: Format<T>,
{
    Postcard::encode(value).expect("bytes")
}

/// Starts two members, of which the second one subscribes to these topics.
fn reading(seed: u64, topics: &[TopicId]) -> (Cluster<App>, Vec<sim::NodeId>) {
    let (mut cluster, nodes, _) = cluster(seed, 2);
    cluster.open(nodes[1], topics, SubscribeOptions::new());
    run(&mut cluster, ms(3_000));
    (cluster, nodes)
}

fn delivered(cluster: &Cluster<App>, node: sim::NodeId) -> Vec<Result<Bytes, String>> {
    let delivered = &cluster.app(node).delivered;
    let read = delivered.iter().map(|(_, delivery)| match delivery {
        Delivery::Message(message) => Ok(message.body().clone()),
        Delivery::Lost(Loss::Unreadable { error: why, .. }) => Err(why.to_string()),
        other => panic!("{other:?}"),
    });
    read.collect()
}

#[test]
fn a_value_of_another_type_is_reported_in_its_position() {
    for to in [Dest::All, Dest::One(id(1))] {
        let (mut cluster, nodes) = reading(200, &[topic::<new::Order>()]);
        let told = [
            (topic::<next::Order>(), body(&next::Order::Pause)),
            (topic::<new::Order>(), body(&new::Order::Pause)),
            (topic::<old::Order>(), body(&old::Order::Stop)),
            (TOPIC, body(&old::Order::Run)), // as members of earlier releases send it
        ];
        for (topic, body) in told {
            cluster.tell(nodes[0], to, topic, body).unwrap();
        }
        run(&mut cluster, ms(1_000));
        let delivered = delivered(&cluster, nodes[1]);
        let [Err(next), Ok(pause), Err(old), Ok(run)] = &delivered[..] else { panic!("{delivered:?}") };
        assert_eq!((&pause[..], &run[..]), (&[1][..], &[0][..]));
        for (why, sent) in [(next, "<Run | Stop | Pause>"), (old, "<Run | Stop>")] {
            let both = format!("its sender has {sent}, and its reader <Run | Pause | Stop>");
            assert!(why.contains(&both) && why.contains("new::Order"), "{why}");
        }
        let mismatch = cluster.with(nodes[0], |app, _| app.talk.next_warning()).flatten();
        assert_eq!(mismatch, Some(format!("\"m1\" cannot read what this program sends: {next}")));
    }
}

#[test]
fn a_new_variant_at_the_end_is_compatible() {
    let (mut cluster, nodes) = reading(
        201,
        &[Topic::<u8>::new("a/")
            .id()
            .with_schema(Box::leak(Box::new(Schema::of::<old::Order>().expect("a schema"))))],
    );
    for order in [next::Order::Stop, next::Order::Run] {
        assert_eq!(cluster.tell(nodes[0], Dest::All, topic::<next::Order>(), body(&order)), Ok(1));
    }
    run(&mut cluster, ms(1_000));
    assert_eq!(delivered(&cluster, nodes[1]), [Ok(Bytes::from_static(&[1])), Ok(Bytes::from_static(&[0]))]);
}

#[test]
fn a_caller_with_another_type_is_refused_with_both_schemas() {
    let (mut cluster, nodes) = reading(202, &[topic::<new::Order>()]);
    let calls = [topic::<old::Order>(), topic::<new::Order>(), TOPIC]
        .map(|topic| cluster.ask(nodes[0], Dest::Any, topic, vec![1], CallOptions::new()));
    run(&mut cluster, ms(1_000));
    let replies = calls.map(|call| cluster.app(nodes[0]).reply(call).cloned());
    let [Some(CallEvent::Error(_, fault)), Some(CallEvent::Answer { .. }), Some(CallEvent::Answer { .. })] =
        &replies
    else {
        panic!("{replies:?}")
    };
    assert_eq!(fault.kind(), CallErrorKind::CodecError);
    let text = fault.to_string();
    assert!(text.contains("<Run | Stop>, and its reader <Run | Pause | Stop>"), "{text}");
}

#[test]
fn answers_of_another_type_are_refused_before_the_request_runs() {
    let schema = |answer: Option<Schema>| -> &'static Schema {
        let question = Schema::of::<u8>().expect("a schema");
        Box::leak(Box::new(answer.and_then(|answer| question.with_answer(&answer)).expect("a schema")))
    };
    let (mut cluster, nodes) = reading(205, &[TOPIC.with_schema(schema(Schema::of::<u32>()))]);
    let topic = TOPIC.with_schema(schema(Schema::of::<i32>()));
    let call = cluster.ask(nodes[0], Dest::Any, topic, vec![1], CallOptions::new());
    run(&mut cluster, ms(1_000));
    let Some(CallEvent::Error(_, fault)) = cluster.app(nodes[0]).reply(call) else { panic!() };
    let text = fault.to_string();
    assert!(text.contains("its response is no u32: its caller has i32, and its server u32"), "{text}");
    assert_eq!(cluster.app(nodes[1]).served, 0);
}

#[test]
fn forwarded_messages_and_broadcasts_are_compared_too() {
    let (mut cluster, nodes, _) = forwarding(203, 12, 4);
    for &node in &nodes {
        cluster.open(node, &[topic::<new::Order>()], SubscribeOptions::new());
    }
    run(&mut cluster, ms(3_000));
    cluster.with(nodes[0], |app, now| {
        app.talk.broadcast(now, topic::<old::Order>(), vec![1].into()).expect("it is sent");
        assert_eq!(app.talk.tell(now, Dest::All, topic::<old::Order>(), vec![1].into()), Ok(12));
        app.step(now);
    });
    run(&mut cluster, ms(5_000));
    for &node in &nodes {
        let delivered = delivered(&cluster, node);
        assert!(delivered.len() == 2 && delivered.iter().all(Result::is_err), "{delivered:?}");
    }
}

/// Starts members of which all but the first read the old type. Messages to over four of them are forwarded.
fn readers(seed: u64, size: usize) -> Members {
    let (mut cluster, nodes, runs) = forwarding(seed, size, 4);
    cluster.network.set_links(sim::Link { latency: ms(30)..=ms(30), loss: 0.0 });
    for &node in &nodes[1..] {
        cluster.open(node, &[topic::<old::Order>()], SubscribeOptions::new());
    }
    run(&mut cluster, ms(5_000));
    (cluster, nodes, runs)
}

/// Flushes, and kills the process in the moment of its success.
fn flush_and_exit(cluster: &mut Cluster<App>, node: sim::NodeId) {
    let flush = cluster.with(node, |app, now| app.talk.flush(now, ms(30_000))).unwrap();
    for _ in 0..30_000 {
        if let Some(result) = cluster.with(node, |app, _| app.talk.poll_flush(flush)).unwrap() {
            result.unwrap();
            cluster.vanish(node);
            return run(cluster, ms(10_000));
        }
        run(cluster, ms(1));
    }
    panic!("the flush has no result");
}

fn block_streams(cluster: &mut Cluster<App>, a: sim::NodeId, b: sim::NodeId) {
    cluster.network.add_rule(Firewall::datagrams_only(Paths::between(&[vec![a], vec![b]])));
}

#[test]
fn after_a_flush_a_reader_of_a_compatible_type_needs_nothing_from_the_sender() {
    let stop = || body(&next::Order::Stop);
    for (size, is_relayed) in [(2, false), (3, true), (12, false)] {
        for to in [Some(Dest::All), Some(Dest::One(id(1))), None] {
            // Missing broadcasts are fetched, and not relayed.
            if is_relayed && to.is_none() {
                continue;
            }
            println!("{size} members, relayed: {is_relayed}, to {to:?}");
            let (mut cluster, nodes, _) = readers(204, size);
            if is_relayed {
                block_streams(&mut cluster, nodes[0], nodes[1]);
            }
            cluster.with(nodes[0], |app, now| match to {
                Some(to) => drop(app.talk.tell(now, to, topic::<next::Order>(), stop()).unwrap()),
                None => drop(app.talk.broadcast(now, topic::<next::Order>(), stop()).unwrap()),
            });
            flush_and_exit(&mut cluster, nodes[0]);
            let readers = if matches!(to, Some(Dest::One(_))) { 1..2 } else { 1..size };
            for &node in &nodes[readers] {
                assert_eq!(delivered(&cluster, node), [Ok(stop())]);
            }
        }
    }
}

#[test]
fn a_first_message_that_is_longer_than_the_send_queue_is_accepted_with_its_schema() {
    let (mut cluster, nodes, _) = readers(205, 2);
    let long = Bytes::from(vec![1; 5 << 20]);
    assert_eq!(cluster.tell(nodes[0], Dest::One(id(1)), topic::<next::Order>(), long), Ok(1));
    flush_and_exit(&mut cluster, nodes[0]);
    assert!(matches!(&delivered(&cluster, nodes[1])[..], [Ok(_)]));
}

#[test]
fn a_call_of_a_compatible_type_crosses_a_relay() {
    let (mut cluster, nodes, _) = readers(206, 3);
    block_streams(&mut cluster, nodes[0], nodes[1]);
    let call = cluster.ask(nodes[0], Dest::One(id(1)), topic::<next::Order>(), vec![1], CallOptions::new());
    run(&mut cluster, ms(5_000));
    let reply = cluster.app(nodes[0]).reply(call);
    assert!(matches!(reply, Some(CallEvent::Answer { .. })), "{reply:?}");
}

#[test]
fn a_sender_behind_a_relay_learns_that_its_type_does_not_fit() {
    let (mut cluster, nodes, _) = readers(207, 3);
    block_streams(&mut cluster, nodes[0], nodes[1]);
    cluster.tell(nodes[0], Dest::One(id(1)), topic::<new::Order>(), vec![1].into()).unwrap();
    run(&mut cluster, ms(10_000));
    let mismatch = cluster.with(nodes[0], |app, _| app.talk.next_warning()).flatten();
    assert!(mismatch.as_ref().is_some_and(|it| it.starts_with("\"m1\" cannot read")), "{mismatch:?}");
}

#[test]
fn a_new_member_replays_a_broadcast_of_a_compatible_type_after_its_sender_has_gone() {
    let (mut cluster, nodes, runs) = cluster(208, 3);
    let stop = body(&next::Order::Stop);
    cluster.with(nodes[2], |app, now| app.talk.broadcast(now, topic::<next::Order>(), stop.clone()).unwrap());
    flush_and_exit(&mut cluster, nodes[2]);
    let late = cluster.add(addr(3), |seed, now| member(3, 1, false, &runs, seed, now));
    cluster.open(late, &[topic::<old::Order>()], SubscribeOptions::new().replay());
    run(&mut cluster, ms(20_000));
    assert_eq!(delivered(&cluster, late), [Ok(stop)]);
}

#[test]
fn a_restarted_reader_gets_the_schema_again() {
    // With and without a connection that breaks at the restart.
    for idle in [1_000, 100_000] {
        let (mut cluster, nodes, runs) = readers(209, 3);
        let stop = body(&next::Order::Stop);
        cluster.tell(nodes[0], Dest::One(id(2)), topic::<next::Order>(), stop.clone()).unwrap();
        run(&mut cluster, ms(idle));
        cluster.crash(nodes[2]);
        cluster.restart(nodes[2], |seed, now| member(2, 2, false, &runs, seed, now));
        cluster.open(nodes[2], &[topic::<old::Order>()], SubscribeOptions::new());
        run(&mut cluster, ms(5_000));
        cluster.tell(nodes[0], Dest::One(id(2)), topic::<next::Order>(), stop.clone()).unwrap();
        flush_and_exit(&mut cluster, nodes[0]);
        assert_eq!(delivered(&cluster, nodes[2]), [Ok(stop)], "after {idle} ms");
    }
}

#[test]
fn a_schema_is_sent_once_to_each_process() {
    let bytes_for = |topic: TopicId| {
        let (mut cluster, nodes, _) = readers(210, 2);
        let before = cluster.app(nodes[0]).bytes_sent;
        for _ in 0..100 {
            cluster.tell(nodes[0], Dest::One(id(1)), topic, vec![1].into()).unwrap();
            run(&mut cluster, ms(10));
        }
        cluster.app(nodes[0]).bytes_sent - before
    };
    // Each message has the hash in an id of 8 bytes, and the schema has 20.
    let extra = bytes_for(topic::<next::Order>()) - bytes_for(TOPIC);
    assert!(extra < 100 * 16, "{extra} bytes");
}

#[test]
fn hundreds_of_schemas_of_one_sender_do_not_displace_that_of_another() {
    macro_rules! arrays {
        ($($len:literal)*) => { [$(Schema::of::<[u8; $len]>().unwrap(), Schema::of::<[i8; $len]>().unwrap()),*] };
    }
    let (mut cluster, nodes, _) = readers(211, 3);
    let send = |cluster: &mut Cluster<App>| {
        cluster.tell(nodes[0], Dest::One(id(1)), topic::<next::Order>(), vec![1].into()).unwrap()
    };
    send(&mut cluster);
    run(&mut cluster, ms(1_000));
    let arrays = arrays!(1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17);
    for (request, response) in arrays.iter().flat_map(|it| arrays.iter().map(move |other| (it, other))) {
        let schema = Box::leak(Box::new(request.with_answer(response).unwrap()));
        let other = TopicId::new("other", "raw").with_schema(schema);
        cluster.tell(nodes[2], Dest::One(id(1)), other, Bytes::new()).unwrap();
    }
    run(&mut cluster, ms(2_000));
    send(&mut cluster);
    run(&mut cluster, ms(45));
    assert!(matches!(&delivered(&cluster, nodes[1])[..], [Ok(_), Ok(_)]));
}

fn schema<T: DeserializeOwned>() -> String {
    Schema::of::<T>().expect("it is short").to_string()
}

#[derive(Serialize, Deserialize)]
struct Line {
    name: String,
    count: u16,
}

#[derive(Serialize, Deserialize)]
enum State {
    Open,
    Paid(u64),
    Moved(i8, i8),
    Sent { by: Option<String> },
}

#[derive(Serialize, Deserialize)]
struct Id(u64);

#[derive(Serialize, Deserialize)]
struct Order {
    id: Id,
    lines: Vec<Line>,
    state: State,
    notes: BTreeMap<String, [f32; 3]>,
    took: Duration,
}

#[test]
fn a_schema_has_all_fields_and_variants_and_no_names_of_types() {
    let expected = "{id: u64, lines: [{name: str, count: u16}], \
                    state: <Open | Paid(u64) | Moved(i8, i8) | Sent{by: Option<str>}>, \
                    notes: [(str, [f32; 3])], took: {secs: u64, nanos: u32}}";
    assert_eq!(schema::<Order>(), expected);
    assert_eq!(schema::<(bool, char, ())>(), "(bool, char, ())");
}

#[derive(Serialize, Deserialize)]
struct Tree {
    value: i32,
    children: Vec<Tree>,
    parent: Option<Box<Tree>>,
}

#[derive(Serialize, Deserialize)]
enum Term {
    Sum(Box<Term>, Box<Term>),
    Number(i32),
    Of(Vec<Function>),
}

#[derive(Serialize, Deserialize)]
struct Function {
    name: String,
    body: Option<Box<Term>>,
}

#[derive(Serialize, Deserialize)]
struct Wrapper<T>(T, u8);

#[test]
fn types_may_contain_themselves() {
    assert_eq!(schema::<Tree>(), "{value: i32, children: [^2], parent: Option<^2>}");
    let term = "<Sum(^2, ?) | Number(i32) | Of([{name: str, body: Option<^5>}])>";
    assert_eq!(schema::<Term>(), term);
    assert_eq!(schema::<Wrapper<Wrapper<u8>>>(), "((u8, u8), ?)");
}

#[derive(Serialize, Deserialize)]
struct Folder {
    name: String,
    folders: BTreeMap<String, Folder>,
}

#[derive(Serialize, Deserialize)]
enum Json {
    Null,
    Object(BTreeMap<String, Json>),
    Array(Vec<Json>),
    Pair(Option<Box<(Json, Folder)>>),
}

#[test]
fn types_may_contain_themselves_in_a_map() {
    assert_eq!(schema::<Folder>(), "{name: str, folders: [(str, ^3)]}");
    assert_eq!(schema::<Json>(), "<Null | Object([(str, ^4)]) | Array([^3]) | Pair(Option<(^4, ?)>)>");
}

#[derive(Serialize, Deserialize)]
#[serde(try_from = "String")]
struct Email(String);

impl TryFrom<String> for Email {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.ends_with("@shop.example") { Ok(Self(text)) } else { Err("no address") }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(try_from = "(u8, u8)")]
struct Range(u8, u8);

impl TryFrom<(u8, u8)> for Range {
    type Error = &'static str;

    fn try_from((from, to): (u8, u8)) -> Result<Self, Self::Error> {
        if from > 0 { Ok(Self(from, to)) } else { Err("it begins at 1") }
    }
}

#[derive(Serialize, Deserialize)]
struct Strict {
    count: NonZeroU32,
    email: Email,
    range: Range,
    last: Option<State>,
}

#[derive(Serialize, Deserialize)]
struct Aliased {
    #[serde(alias = "a")]
    first: u8,
    second: u16,
}

#[test]
fn fields_behind_one_that_validates_its_values_are_found() {
    let last = "<Open | Paid(u64) | Moved(i8, i8) | Sent{by: Option<str>}>";
    let expected = format!("{{count: u32, email: str, range: (u8, u8), last: Option<{last}>}}");
    assert_eq!(schema::<Strict>(), expected);
    assert_eq!(schema::<(Email, u8)>(), "(str, ?)");
    assert_eq!(schema::<Aliased>(), "{_: u8, second: u16}");
}

#[derive(Serialize, Deserialize)]
struct Login {
    #[serde(alias = "user")]
    email: Email,
    tries: u8,
}

#[derive(Serialize, Deserialize)]
enum Extensible {
    #[serde(alias = "Put")]
    Set(u8),
    #[serde(other)]
    Unknown,
}

#[test]
fn a_schema_with_aliases_fits_those_of_earlier_releases() {
    assert_eq!(schema::<Login>(), "?");
    assert_eq!(schema::<Extensible>(), "<Put(u8) | Set | Unknown?>");
}

#[test]
fn a_schema_with_an_unknown_part_or_name_is_incomplete() {
    for schema in [Schema::of::<(Email, u8)>(), Schema::of::<Aliased>()] {
        assert!(schema.is_some_and(|schema| !schema.is_complete()));
    }
    assert!(Schema::of::<Strict>().is_some_and(|schema| schema.is_complete()));
}

/// Defines an enum whose variants are large.
macro_rules! large {
    ($name:ident: $($variant:ident)+) => {
        #[derive(Serialize, Deserialize)]
        enum $name {
            $($variant { one: u64, two: String, three: Vec<Line>, four: [Option<u8>; 2], five: Order, six: Order, seven: Order },)+
        }
    };
}

large!(Large: A0 A1 A2 A3 A4 A5 A6 A7 A8 A9 B0 B1 B2 B3 B4 B5 B6 B7 B8 B9 C0 C1 C2 C3 C4 C5 C6 C7 C8 C9 D0 D1 D2 D3 D4 D5 Last);
large!(Swapped: A0 A1 A2 A3 A4 A5 A6 A7 A8 A9 B0 B1 B2 B3 B4 B5 B6 B7 B8 B9 C0 C1 C2 C3 C4 C5 C6 C7 C8 C9 D0 D1 D2 D3 D5 D4 Last);

#[test]
fn the_variants_of_a_large_type_are_compared() {
    let large = Schema::of::<Large>().expect("a schema");
    assert!(!large.is_complete() && Schema::of::<Order>().expect("a schema").is_complete());
    assert!(large.to_string().contains("Last"), "{large}");
    let (mut cluster, nodes) = reading(206, &[topic::<Large>()]);
    for topic in [topic::<Large>(), topic::<Swapped>()] {
        cluster.tell(nodes[0], Dest::All, topic, Bytes::new()).unwrap();
    }
    run(&mut cluster, ms(1_000));
    assert!(matches!(delivered(&cluster, nodes[1])[..], [Ok(_), Err(_)]));
}

#[test]
fn a_request_and_a_response_that_are_too_large_together_have_a_schema() {
    let large = Schema::of::<Large>().expect("a schema");
    assert!(large.to_string().len() > 8 << 10);
    let both = large.with_answer(&large).expect("a schema").to_string();
    assert_eq!(both.matches("Last").count(), 2);
}

/// Panics for every value.
#[derive(Deserialize)]
#[serde(from = "u16")]
struct Currency;

impl From<u16> for Currency {
    fn from(code: u16) -> Self {
        panic!("no member has sent {code}")
    }
}

/// Has a visitor of its own, which skips invalid entries, or panics for the first element.
struct Lenient<const IS_MAP: bool>;

impl<'de, const IS_MAP: bool> Visitor<'de> for Lenient<IS_MAP> {
    type Value = Self;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("numbers")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self, A::Error> {
        let ends = (0..100).any(|_| matches!(map.next_entry::<u8, i8>(), Ok(None)));
        assert!(ends, "the map does not end");
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self, A::Error> {
        panic!("no member has sent {:?}", elements.next_element::<u8>()?)
    }
}

impl<'de, const IS_MAP: bool> Deserialize<'de> for Lenient<IS_MAP> {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if IS_MAP { from.deserialize_map(Self) } else { from.deserialize_tuple(2, Self) }
    }
}

#[test]
fn no_code_of_the_program_receives_an_invented_value() {
    #[derive(Deserialize)]
    #[allow(dead_code, reason = "only the schema is needed")]
    struct All {
        price: (Currency, u64),
        prices: (Vec<Currency>, Option<Currency>, Currency),
        by_name: BTreeMap<String, Currency>,
        map: Lenient<true>,
        tuple: Lenient<false>,
        // A panic would end the search before it is this deep.
        last: Vec<Vec<Vec<bool>>>,
    }
    let expected = "{price: (u16, ?), prices: ([u16], Option<u16>, u16), by_name: [(str, u16)], map: [(u8, i8)], \
                    tuple: (u8, ?), last: [[[bool]]]}";
    assert_eq!(schema::<All>(), expected);
}

#[test]
fn the_deepest_schema_is_found_with_a_small_stack() {
    #[derive(Deserialize)]
    #[allow(dead_code, reason = "only the schema is needed")]
    struct Layer<T> {
        inner: T,
    }
    type Four<T> = Layer<Layer<Layer<Layer<T>>>>;
    type Twelve<T> = Four<Four<Four<T>>>;
    let thread = std::thread::Builder::new().stack_size(128 << 10);
    let found = thread.spawn(schema::<Twelve<Twelve<Twelve<Twelve<u8>>>>>).unwrap().join().unwrap();
    assert_eq!(found, format!("{}?{}", "{inner: ".repeat(40), "}".repeat(40)));
}
