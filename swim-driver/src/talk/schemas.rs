//! The schemas of the types that this program sends and receives, which other members compare with their own.

use std::any::type_name;
use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

use swim_talk::{Bytes, CodecError, Format, Schema, SenderSchema, Topic, TopicId};

/// Returns the schema of a type, which describes how its values are encoded.
type SchemaOf = fn() -> Option<Schema>;

/// The schema of each type that was used, and of each pair of a request and a response. The key has the addresses of
/// their [`SchemaOf`]. The compiler merges two such functions only if they return the same schema.
static SCHEMAS: RwLock<BTreeMap<(usize, usize), Option<&'static Schema>>> = RwLock::new(BTreeMap::new());

/// Returns the topic with the schema of its messages.
pub(super) fn message_topic<Q, A, F: Format<Q>>(topic: &Topic<Q, A, F>) -> TopicId {
    find(F::form, None).map_or(topic.id(), |schema| topic.id().with_schema(schema))
}

/// Returns the topic with the schemas of its requests and responses.
pub(super) fn request_topic<Q, A, F: Format<Q> + Format<A>>(topic: &Topic<Q, A, F>) -> TopicId {
    let schema = find(<F as Format<Q>>::form, Some(<F as Format<A>>::form));
    schema.map_or(topic.id(), |schema| topic.id().with_schema(schema))
}

/// Encodes a response, unless it would be decoded as another value.
pub(super) fn encode_response<A, F: Format<A>>(
    value: &A,
    caller: Option<&SenderSchema>,
) -> Result<Bytes, CodecError> {
    match (find(F::form, None), caller) {
        (Some(schema), Some(caller)) => F::encode_response(value, schema, caller),
        (Some(schema), None) => F::encode_checked(value, schema),
        (None, _) => F::encode(value),
    }
}

/// Decodes a message or a request.
#[inline]
pub(super) fn decode_message<Q, F: Format<Q>>(
    body: Bytes,
    sender: Option<&SenderSchema>,
) -> Result<Q, CodecError> {
    let decoded = match sender {
        Some(sender) => F::decode_message(body, sender),
        None => F::decode(body),
    };
    decoded.map_err(|error| with_advice(type_name::<Q>(), &error))
}

/// Decodes the response to a request whose topic has this schema.
pub(super) fn decode_response<A, F: Format<A>>(
    body: Bytes,
    schema: Option<&Schema>,
) -> Result<A, CodecError> {
    let decoded = match schema {
        Some(schema) => F::decode_response(body, schema),
        None => F::decode(body),
    };
    decoded.map_err(|error| with_advice(type_name::<A>(), &error))
}

/// Adds the expected type to an error, and what a program can do about it.
fn with_advice(expected: &str, error: &CodecError) -> CodecError {
    CodecError::new(&format_args!(
        "expected {expected}: {error}. All programs must use the same types for a topic; give other types a topic of \
         another name"
    ))
}

fn find(request: SchemaOf, response: Option<SchemaOf>) -> Option<&'static Schema> {
    let key = (request as usize, response.map_or(0, |response| response as usize));
    if let Some(&known) = SCHEMAS.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
        return known;
    }
    if SCHEMAS.read().unwrap_or_else(PoisonError::into_inner).is_empty()
        && !Schema::recognizes_derived_types()
    {
        tracing::warn!(
            "this version of serde_derive is unknown to swim, so Postcard refuses the values of derived types; \
             upgrade swim, keep an earlier serde, or use the format Json"
        );
    }
    let schema = match response.and_then(|response| find(response, None)) {
        Some(response) => find(request, None)?.with_answer(response),
        None => request(),
    };
    // Leaked once for each type.
    let schema = schema.map(|schema| &*Box::leak(Box::new(schema)));
    *SCHEMAS.write().unwrap_or_else(PoisonError::into_inner).entry(key).or_insert(schema)
}
