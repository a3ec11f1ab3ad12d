//! Types that serde derives: attributes that change a value, and the shapes on the wire.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use swim_talk::{Bytes, CallOptions, Delivery, Dest, Format, Postcard, Schema, SubscribeOptions, TopicId};

use super::TOPIC;
use crate::app::{cluster, id};

/// A type of the program, behind which a schema has no further element of a tuple.
#[derive(Serialize, Deserialize)]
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
    #[derive(Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        Number(u32),
    }
    #[derive(Serialize)]
    struct Borrowed(&'static str);

    impl<'de> Deserialize<'de> for Borrowed {
        fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
            Err(serde::de::Error::custom("it is only sent"))
        }
    }
    assert_eq!(arrives::<_, (u8, String)>(&(Sku(1), Borrowed("tea"))), Some((1, "tea".into())));
    assert_eq!(arrives::<_, u32>(&Untagged::Number(5)), Some(5));
    assert_eq!(arrives::<_, i32>(&Untagged::Number(5)), None);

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
    assert_eq!(trailer(&all), [1, 126, 49, 191, 78, 115, 183, 135]);
    assert_eq!(trailer(&Renamed { name: 'a' }), [13, 141, 199, 200, 128, 147, 231, 188, 180, 14, 31, 191]);
}
