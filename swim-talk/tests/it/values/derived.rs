//! Types that serde derives: attributes that change a value, and the shapes on the wire.

use std::fmt::{self, Debug};

use serde::de::{DeserializeOwned, EnumAccess, VariantAccess as _, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use swim_talk::{Bytes, CallOptions, Delivery, Dest, Format, Postcard, Schema, SubscribeOptions, TopicId};

use super::TOPIC;
use crate::app::{cluster, id};

/// A type of the program, behind which a schema has no further element of a tuple.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Sku(u8);

/// Returns why a value is not sent, or an empty text.
fn refusal<T: Serialize + DeserializeOwned>(value: &T) -> String {
    let encoded = Postcard::encode_checked(value, &Schema::of::<T>().expect("a schema"));
    encoded.err().map(|error| error.to_string()).unwrap_or_default()
}

#[test]
fn a_variant_behind_a_skipped_one_is_refused_by_its_sender() {
    macro_rules! check {
        ($($attribute:meta)?) => {{
            #[derive(Clone, Copy, Serialize, Deserialize)]
            #[allow(dead_code, reason = "it only takes a number")]
            enum Command {
                $(#[$attribute])?
                Start,
                #[serde(skip)]
                Local,
                $(#[$attribute])?
                Stop,
                Wipe,
            }
            assert_eq!(refusal(&(Sku(1), Command::Start)), "");
            for command in [Command::Stop, Command::Wipe] {
                for why in [refusal(&vec![Command::Start, command]), refusal(&(Sku(1), command))] {
                    assert!(why.contains("#[serde(skip)]") && why.contains("Command"), "{why}");
                }
            }
        }};
    }
    check!();
    check!(serde(rename(serialize = "Other")));

    #[derive(Serialize, Deserialize)]
    #[allow(dead_code, reason = "it only takes a number")]
    enum Aliased {
        #[serde(alias = "Run")]
        Start,
        #[serde(skip)]
        Local,
        Stop,
        Wipe,
    }
    assert!(refusal(&Aliased::Stop).contains("Stop is read as another variant"));
}

#[test]
fn a_field_that_would_be_read_as_another_one_is_refused_by_its_sender() {
    #[derive(Serialize, Deserialize)]
    #[allow(dead_code, reason = "it only takes a number")]
    struct Limits {
        #[serde(skip_serializing)]
        rate: u32,
        low: u32,
        high: u32,
        #[serde(skip_deserializing)]
        retries: u32,
    }
    #[derive(Serialize, Deserialize)]
    struct Note {
        #[serde(skip_serializing_if = "Option::is_none")]
        text: Option<String>,
    }
    #[derive(Serialize, Deserialize)]
    struct Job {
        #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
        cache: Option<u8>,
        tries: u8,
    }
    // The bytes of the value that would arrive only have another order.
    let why = refusal(&Limits { rate: 50, low: 0, high: 1, retries: 2 });
    assert!(why.contains("low is read as another field") && why.contains("Limits"), "{why}");
    assert_eq!(refusal(&Job { cache: None, tries: 1 }), "");
    assert_eq!(refusal(&Note { text: Some("a".into()) }), "");
    for why in [refusal(&Note { text: None }), refusal(&(Sku(1), Note { text: None }))] {
        assert!(why.contains("text is left out by #[serde(skip_serializing_if)]"), "{why}");
    }
}

#[test]
fn a_value_that_only_other_types_read_is_sent() {
    #[derive(Serialize, Deserialize)]
    enum Event {
        Start,
        #[serde(skip_deserializing)]
        Stop,
    }
    #[derive(Serialize)]
    struct Borrowed(&'static str);

    impl<'de> Deserialize<'de> for Borrowed {
        fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
            Err(serde::de::Error::custom("it is only sent"))
        }
    }
    assert_eq!(arrives::<_, (u8, String)>(&(Sku(1), Borrowed("tea"))), Some((1, "tea".into())));

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Known {
        Start,
        Stop,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Different {
        Start,
        Wipe,
    }
    assert_eq!(arrives::<_, Known>(&Event::Stop), Some(Known::Stop));
    assert_eq!(arrives::<_, Different>(&Event::Stop), None);

    let respond = |response: Option<Schema>| {
        let topic = |response| TOPIC.with_schema(leak(leak(Schema::of::<()>()).with_answer(response)));
        let (own, mut called) = (leak(Schema::of::<Event>()), topic(leak(response)));
        let body = Postcard::encode_message(&(), &mut called).expect("it is sent");
        let message = request(called, body, topic(own));
        Postcard::encode_response(&Event::Stop, own, message.sender_schema().expect("a schema"))
    };
    assert!(respond(Schema::of::<Known>()).is_ok() && respond(Schema::of::<Different>()).is_err());
}

fn leak(schema: Option<Schema>) -> &'static Schema {
    Box::leak(Box::new(schema.expect("a schema")))
}

/// Returns the request that a member receives from itself.
fn request(sent: TopicId, body: Bytes, served: TopicId) -> swim_talk::Message {
    let (mut cluster, nodes, _) = cluster(301, 1);
    let delivery = cluster.with(nodes[0], |app, now| {
        let inbox = app.talk.open(now, &[served], SubscribeOptions::new()).expect("an inbox");
        app.talk.ask(now, Dest::One(id(0)), sent, body, CallOptions::new()).expect("a call");
        app.talk.next_delivery(now, inbox)
    });
    let Some(Some(Delivery::Message(message))) = delivery else { panic!("{delivery:?}") };
    message
}

fn arrives<T: Serialize + DeserializeOwned, U: Serialize + DeserializeOwned>(value: &T) -> Option<U> {
    // With all the ids that a topic can have.
    let topic = TopicId::new("1/2/3/4/5/6/7/8", "postcard").with_any_format();
    let mut sent = topic.with_schema(leak(Schema::of::<T>()));
    let body = Postcard::encode_message(value, &mut sent).expect("it is sent");
    let message = request(sent, body, topic.with_schema(leak(Schema::of::<U>())));
    Postcard::decode_message(message.body().clone(), message.sender_schema().expect("a schema")).ok()
}

/// Returns the response that a caller receives.
fn returns<T: Serialize + DeserializeOwned, U: Serialize + DeserializeOwned>(response: &T) -> Option<U> {
    let call = |response| leak(leak(Schema::of::<()>()).with_answer(response));
    let own = leak(Schema::of::<T>());
    let called = call(leak(Schema::of::<U>()));
    let mut topic = TOPIC.with_schema(called);
    let body = Postcard::encode_message(&(), &mut topic).expect("it is sent");
    let message = request(topic, body, TOPIC.with_schema(call(own)));
    let body = Postcard::encode_response(response, own, message.sender_schema().expect("a schema")).ok()?;
    Postcard::decode_response(body, called).ok()
}

/// Returns whether a value arrives as a message, and as a response. Version 0.5 has delivered both as `read`: it
/// compares the schemas alike, and decodes without a check.
#[track_caller]
fn still_arrives<T, U>(sent: &T, read: &U) -> [bool; 2]
where
    T: Serialize + DeserializeOwned,
    U: Serialize + DeserializeOwned + Debug + PartialEq,
{
    let unchecked: U = Postcard::decode(Postcard::encode(sent).expect("bytes")).expect("a value");
    assert_eq!(&unchecked, read);
    let results = [arrives::<T, U>(sent), returns::<T, U>(sent)];
    assert!(results.iter().flatten().all(|value| value == read), "{results:?}");
    results.map(|value| value.is_some())
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Open {
    Run,
    Stop,
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Appended {
    Run,
    Stop,
    Unknown,
    Pause,
    Wipe,
    Limit(u8),
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Inserted {
    Run,
    Stop,
    Pause,
    #[serde(other)]
    Unknown,
}

#[test]
fn unknown_variants_in_a_schema_arrive_as_the_other_variant() {
    assert_eq!(still_arrives(&Appended::Pause, &Open::Unknown), [true; 2]);
    let sent = vec![Appended::Stop, Appended::Pause, Appended::Unknown, Appended::Wipe];
    let read = vec![Open::Stop, Open::Unknown, Open::Unknown, Open::Unknown];
    assert_eq!(still_arrives(&sent, &read), [true; 2]);
}

#[test]
fn an_unknown_variant_that_a_schema_hides_arrives_as_the_other_variant() {
    let read = (Sku(1), Open::Unknown);
    assert_eq!(still_arrives(&(Sku(1), Appended::Pause), &read), [true; 2]);
    assert_eq!(still_arrives(&(Sku(1), Inserted::Pause), &read), [true; 2]);
    assert_eq!(still_arrives(&(Sku(1), Inserted::Unknown), &read), [true; 2]);
    for count in 1..8 {
        let sent = [vec![Inserted::Stop, Inserted::Unknown], vec![Inserted::Pause; count]].concat();
        let read = [vec![Open::Stop], vec![Open::Unknown; count + 1]].concat();
        assert_eq!(still_arrives(&(Sku(1), sent), &(Sku(1), read)), [true; 2], "{count}");
    }
}

#[test]
fn the_other_variant_hides_no_further_change() {
    #[derive(Serialize, Deserialize)]
    enum Moved {
        Run,
        Pause,
        Stop,
    }
    #[derive(Serialize, Deserialize)]
    enum MovedFar {
        Run,
        Pause,
        Wipe,
        Stop,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Job<C> {
        sku: Sku,
        command: C,
    }
    // The reader knows this variant.
    let read = Job { sku: Sku(1), command: Open::Unknown };
    assert_eq!(still_arrives(&(Sku(1), MovedFar::Stop), &read), [false; 2]);
    let sent = Job { sku: Sku(1), command: MovedFar::Stop };
    assert_eq!(still_arrives(&sent, &(Sku(1), Open::Unknown)), [false; 2]);
    assert_eq!(still_arrives(&(Sku(1), Moved::Stop), &(Sku(1), Open::Unknown)), [false; 2]);
    assert_eq!(still_arrives(&(Sku(1), Open::Unknown), &(Sku(1), Inserted::Pause)), [false; 2]);
    let read = (Sku(1), Open::Unknown, Open::Stop);
    assert_eq!(still_arrives(&(Sku(1), Appended::Pause, Moved::Pause), &read), [false; 2]);
    let read = (Sku(1), Open::Unknown, -3_i32);
    assert_eq!(still_arrives(&(Sku(1), Appended::Pause, 5_u32), &read), [false; 2]);
    // The content of the variant would be read as the next element.
    let read = (Sku(1), Open::Unknown, 7_u8);
    assert_eq!(still_arrives(&(Sku(1), Appended::Limit(7), ()), &read), [false; 2]);
}

#[test]
fn a_variant_behind_a_gap_in_a_hand_written_enum_is_compared() {
    /// Has no variant 1, so its schema ends there.
    #[derive(Debug, PartialEq)]
    struct Sparse;

    impl Serialize for Sparse {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            to.serialize_unit_variant("Sparse", 2, "Wipe")
        }
    }

    impl<'de> Deserialize<'de> for Sparse {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            from.deserialize_enum("Sparse", &["Run", "Stop", "Wipe"], Self)
        }
    }

    impl<'de> Visitor<'de> for Sparse {
        type Value = Self;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("variant 0 or 2")
        }

        fn visit_enum<A: EnumAccess<'de>>(self, data: A) -> Result<Self, A::Error> {
            let (Index, variant) = data.variant()?;
            variant.unit_variant().map(|()| self)
        }
    }

    struct Index;

    impl<'de> Deserialize<'de> for Index {
        fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
            match u32::deserialize(from)? {
                0 | 2 => Ok(Self),
                _ => Err(serde::de::Error::custom("unknown variant")),
            }
        }
    }
    assert_eq!(still_arrives(&Sparse, &Sparse), [true; 2]);
    assert_eq!(still_arrives(&Inserted::Pause, &Sparse), [false; 2]);
}

#[test]
fn a_value_is_refused_if_its_hashes_do_not_show_which_names_the_reader_lacks() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Size {
        width: u8,
        height: u8,
    }
    let size = (Sku(1), Size { width: 2, height: 3 });
    let pair = (Sku(1), (2_u8, 3_u8));
    assert_eq!(still_arrives(&size, &pair), [false; 2]);
    assert_eq!(still_arrives(&pair, &size), [false; 2]);
    assert_eq!(still_arrives(&size.1, &pair.1), [true; 2]);
    assert_eq!(still_arrives(&pair.1, &size.1), [true; 2]);

    let read = (Sku(1), Open::Unknown, Open::Unknown);
    assert_eq!(still_arrives(&(Sku(1), Appended::Pause, Appended::Wipe), &read), [false; 2]);
}

/// Members of all later releases compute these hashes.
#[test]
fn shapes_keep_their_encoding() {
    #[derive(Serialize, Deserialize)]
    enum Change {
        Set { count: u32, on: Option<bool> },
    }
    #[derive(Serialize, Deserialize)]
    struct Renamed {
        #[serde(alias = "title")]
        name: char,
    }
    fn trailer<A: Serialize + DeserializeOwned>(response: &A) -> Vec<u8> {
        let schema = leak(Schema::of::<A>());
        let mut topic = TOPIC.with_schema(leak(leak(Schema::of::<()>()).with_answer(schema)));
        let body = Postcard::encode_message(&(), &mut topic).expect("it is sent");
        let message = request(topic, body, topic);
        let encoded = Postcard::encode_response(response, schema, message.sender_schema().expect("a schema"));
        let value = Postcard::encode(response).expect("bytes");
        encoded.expect("it is sent").strip_prefix(&value[..]).expect("the value comes first").to_vec()
    }
    let change = Change::Set { count: 5, on: Some(true) };
    assert_eq!(trailer(&change), [0_u8; 0]);
    let all = (Sku(1), change, vec![1_u8, 2], -1_i8, -1_i16, 1.0_f32, 1.0_f64, String::new(), ());
    assert_eq!(trailer(&all), [11, 103, 191, 90, 199, 189, 163, 183]);
    assert_eq!(trailer(&Renamed { name: 'a' }), [8, 93, 185, 120, 137, 117, 94, 26, 147, 191, 221, 19]);
    assert_eq!(trailer(&(Sku(1), Open::Stop)), [2, 251, 4, 79, 132, 97, 106, 69, 149, 35, 62, 198]);
}
