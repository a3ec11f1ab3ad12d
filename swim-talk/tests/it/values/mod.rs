//! A value arrives equal, or is refused: for drawn pairs of types, and drawn values.

mod derived;
mod drawn;
mod types;

use std::collections::BTreeMap;

use sim::{Rng, Seed};
use swim_core::Instant;
use swim_talk::{
    CallOptions, Delivery, Dest, Format, Loss, Postcard, RawResponse, Schema, SubscribeOptions, Talk, TopicId,
};

use self::drawn::{TAKES_SAMPLES, TYPE, Value};
use self::types::{Skip, Type};
use crate::app::{cluster, id};

const TOPIC: TopicId = TopicId::new("values", "postcard");
/// Number of values for each pair of types. The later ones often have a shape that was checked before.
const VALUES: usize = 4;

/// What a member uses for a topic: the same type for requests and responses.
#[derive(Clone, Copy)]
struct Program {
    ty: &'static Type,
    schema: &'static Schema,
    call: &'static Schema,
    /// Set if it sends only its schema, and has all parts of tuples in that.
    is_of_0_4: bool,
}

impl Program {
    fn new(ty: &'static Type, is_of_0_4: bool) -> Self {
        TYPE.set(Some(ty));
        TAKES_SAMPLES.set(is_of_0_4);
        let schema = Schema::of::<Value>().expect("a schema");
        TAKES_SAMPLES.set(false);
        let call = Box::leak(Box::new(schema.with_answer(&schema).expect("a schema")));
        Self { ty, schema: Box::leak(Box::new(schema)), call, is_of_0_4 }
    }
}

/// A member that calls itself, with one program on each side.
struct Member<'a> {
    talk: &'a mut Talk,
    now: Instant,
}

/// The result of a request, and of the response if the request has arrived.
type Exchange = (Result<Value, String>, Option<Result<Value, String>>);

impl Member<'_> {
    fn call(&mut self, caller: Program, server: Program, request: &Value, response: &Value) -> Exchange {
        let Self { talk, now } = self;
        let mut topic = TOPIC.with_schema(caller.call);
        TYPE.set(Some(caller.ty));
        let body = match caller.is_of_0_4 {
            true => Postcard::encode(request),
            false => Postcard::encode_message(request, &mut topic),
        };
        let body = match body {
            Ok(body) => body,
            Err(error) => return (Err(error.to_string()), None),
        };
        assert_eq!(body, Postcard::encode(request).expect("bytes"), "earlier releases read the same bytes");
        let inbox =
            talk.open(*now, &[TOPIC.with_schema(server.call)], SubscribeOptions::new()).expect("an inbox");
        let call = talk.ask(*now, Dest::One(id(0)), topic, body, CallOptions::new()).expect("a call");
        let exchange = match talk.next_delivery(*now, inbox) {
            Some(Delivery::Lost(Loss::Unreadable { error: why, .. })) => (Err(why.to_string()), None),
            Some(Delivery::Message(message)) => {
                let sender = message.sender_schema().expect("a schema");
                TYPE.set(Some(server.ty));
                let read = Postcard::decode_message(message.body().clone(), sender);
                let encoded = Postcard::encode_response(response, server.schema, sender);
                let id = message.request().expect("a request").id();
                talk.answer(*now, id, RawResponse::End).expect("it is open");
                TYPE.set(Some(caller.ty));
                let answer = encoded.and_then(|body| match caller.is_of_0_4 {
                    true => Postcard::decode(body),
                    false => Postcard::decode_response(body, caller.call),
                });
                (read.map_err(|error| error.to_string()), Some(answer.map_err(|error| error.to_string())))
            }
            other => panic!("{other:?}"),
        };
        talk.cancel(*now, call);
        talk.close(*now, inbox);
        exchange
    }
}

/// Runs a test for seeds. It receives two programs, of which the second has the changes that `change` makes, and returns a
/// word for each result. Returns how often each occurred.
fn for_each_pair(
    change: impl Fn(&mut Rng, &mut Type, &mut Type),
    test: impl Fn(&mut Member<'_>, &mut Rng, [&'static Type; 2], &mut dyn FnMut(&'static str)),
) -> BTreeMap<&'static str, u64> {
    /// Prints the seed of a case that fails.
    struct Case(u64, [&'static Type; 2]);

    impl Drop for Case {
        fn drop(&mut self) {
            if std::thread::panicking() {
                println!("TEST_SEED={}\n{:?}\n{:?}", self.0, self.1[0], self.1[1]);
            }
        }
    }

    let seeds = depth::seeds([100, 1_000, 10_000, 100_000]);
    let mut results = BTreeMap::new();
    // A member keeps the schemas of its program, so it is replaced from time to time.
    for start in seeds.clone().step_by(1_000) {
        let (mut cluster, nodes, _) = cluster(300, 1);
        let ran = cluster.with(nodes[0], |app, now| {
            for seed in start..(start + 1_000).min(seeds.end) {
                let rng = &mut Rng::new(Seed::from(seed));
                let types = loop {
                    let mut old = Type::draw(rng, 3);
                    let mut new = old.clone();
                    change(rng, &mut old, &mut new);
                    if let (Some(old), Some(new)) = (old.finish(), new.finish()) {
                        break if rng.chance(0.5) { [old, new] } else { [new, old] };
                    }
                };
                let _case = Case(seed, types);
                let mut record = |word| *results.entry(word).or_default() += 1;
                test(&mut Member { talk: &mut app.talk, now }, rng, types, &mut record);
            }
        });
        assert!(ran.is_some());
    }
    println!("pairs of types of the seeds {seeds:?}: {results:?}");
    results
}

fn is_equal(read: &Value, sent: &Value) -> bool {
    let read = read.meaning(Skip::Deserializing);
    // A field that its own type does not write is not sent, and one that it does not read may be meant for others.
    [Skip::Deserializing, Skip::Serializing].into_iter().any(|without| read.equals(&sent.meaning(without)))
}

fn change_anyhow(rng: &mut Rng, old: &mut Type, new: &mut Type) {
    if rng.chance(0.25) {
        old.add_skips_somewhere(rng);
        *new = old.clone();
    }
    for _ in 0..rng.index(3) {
        new.change_compatibly(rng);
    }
    for _ in 0..rng.index(8).div_ceil(4) {
        new.change(rng);
    }
}

/// Sends values in both directions, none of which may arrive changed.
fn expect_equal_or_refused(
    member: &mut Member<'_>,
    rng: &mut Rng,
    [caller, server]: [Program; 2],
    record: &mut dyn FnMut(&'static str),
) {
    for _ in 0..VALUES {
        let sent = [Value::draw(rng, caller.ty), Value::draw(rng, server.ty)];
        let (request, response) = member.call(caller, server, &sent[0], &sent[1]);
        let has_same_schemas = response.is_some();
        for (read, sent) in [Some(request), response].into_iter().flatten().zip(&sent) {
            record(match read {
                Ok(read) if is_equal(&read, sent) => "equal",
                Ok(read) => panic!("{sent:?}\narrives as\n{read:?}\n{}\n{}", caller.schema, server.schema),
                Err(why) if why.contains("would not arrive equal") => "refused by its own type",
                Err(_) if has_same_schemas => "refused by its shape or its bytes",
                Err(_) => "refused by its schema",
            });
        }
    }
}

#[test]
fn a_value_arrives_equal_or_is_refused() {
    let results = for_each_pair(change_anyhow, |member, rng, types, record| {
        expect_equal_or_refused(member, rng, types.map(|ty| Program::new(ty, false)), record);
    });
    assert_eq!(results.len(), 4, "each result occurs");
}

#[test]
fn a_value_that_the_schema_of_an_earlier_release_shows_to_differ_is_refused() {
    let results = for_each_pair(change_anyhow, |member, rng, [caller, server], record| {
        let programs = [Program::new(caller, true), Program::new(server, false)];
        // Nothing else says what such a member writes.
        let is_unknown = |ty: &Type| ty.is_hand_written || ty.has_skips() || ty.names.contains(&"Unknown");
        let has_similar_names = |ty: &Type| ty.names.contains(&"a.b");
        if programs[0].schema.is_complete()
            && !(caller.any(is_unknown) || caller.any(has_similar_names))
            && !(server.any(is_unknown) || server.any(has_similar_names))
        {
            expect_equal_or_refused(member, rng, programs, record);
        }
    });
    assert!(results.contains_key("refused by its shape or its bytes"));
}

#[test]
fn the_same_type_and_compatible_changes_arrive() {
    let change = |rng: &mut Rng, _: &mut Type, new: &mut Type| {
        for _ in 0..rng.index(5) {
            new.change_compatibly(rng);
        }
    };
    for_each_pair(change, |member, rng, [caller, server], record| {
        let server = Program::new(server, false);
        for caller in [Program::new(caller, false), Program::new(caller, true)] {
            let sent = [Value::draw(rng, caller.ty), Value::draw(rng, server.ty)];
            let (request, response) = member.call(caller, server, &sent[0], &sent[1]);
            for (read, sent) in [Some(request), response].into_iter().flatten().zip(&sent) {
                let schemas = format!("{}\n{}", caller.schema, server.schema);
                match read {
                    Ok(read) => assert!(is_equal(&read, sent), "{sent:?}\narrives as\n{read:?}\n{schemas}"),
                    Err(why) => assert!(sent.has_variant("New"), "{sent:?}\nis refused: {why}\n{schemas}"),
                }
                record(if sent.has_variant("New") { "with a new variant" } else { "equal" });
            }
        }
    });
}
