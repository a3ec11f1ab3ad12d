//! Carries a value from a sender to a receiver. This file is compiled once for each release.

use std::future::pending;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::adapter::Cluster;
use super::adapter::talk::{CallOptions, Delivery, Dest, Format, Json, Postcard, Schema, SubscribeOptions, TopicId};
use crate::drawn::{TYPE, Value};
use crate::types::Type;

/// Returns the value that arrives, or `None` if either side refuses it.
pub fn json<T: Serialize + DeserializeOwned>(value: &T) -> Option<T> {
    Json::encode(value).and_then(Json::decode).ok()
}

/// Lets a member call itself, with one type for the sender and one for the receiver.
pub fn postcard(value: &Value, types: [&'static Type; 2]) -> Option<Value> {
    let [mut sent, served] = types.map(|ty| {
        TYPE.set(Some(ty));
        let schema = Schema::of::<Value>().unwrap();
        TopicId::new("values", "postcard").with_schema(Box::leak(Box::new(schema.with_answer(&schema).unwrap())))
    });
    TYPE.set(Some(types[0]));
    let body = Postcard::encode_message(value, &mut sent).ok()?;
    let mut cluster = Cluster::new(0);
    let node = cluster.spawn("alice", |_| pending());
    let delivery = cluster.with(node, |talk, now| {
        let inbox = talk.open(now, &[served], SubscribeOptions::new()).unwrap();
        talk.ask(now, Dest::named("alice"), sent, body, CallOptions::new()).unwrap();
        talk.next_delivery(now, inbox).unwrap()
    });
    let Delivery::Message(message) = delivery.unwrap() else { return None };
    TYPE.set(Some(types[1]));
    Postcard::decode_message(message.body().clone(), message.sender_schema().unwrap()).ok()
}
