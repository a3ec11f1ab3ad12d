//! The schemas of the types that this program sends and receives, which other members compare with their own.

use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

use swim_talk::{Bytes, CodecError, Format, Schema, Topic, TopicId};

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

/// Encodes a value, unless it would be decoded as another one.
pub(super) fn encode<T, F: Format<T>>(value: &T) -> Result<Bytes, CodecError> {
    encode_for::<T, F>(find(F::form, None), value)
}

/// Like [`encode`], with the schema of a topic for such values, which saves a search.
pub(super) fn encode_for<T, F: Format<T>>(schema: Option<&Schema>, value: &T) -> Result<Bytes, CodecError> {
    schema.map_or_else(|| F::encode(value), |schema| F::encode_checked(value, schema))
}

fn find(request: SchemaOf, response: Option<SchemaOf>) -> Option<&'static Schema> {
    let key = (request as usize, response.map_or(0, |response| response as usize));
    if let Some(&known) = SCHEMAS.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
        return known;
    }
    let (schema, is_reported) = match response.and_then(|response| find(response, None)) {
        Some(response) => {
            let request = find(request, None)?;
            (request.with_answer(response), !request.is_complete() || !response.is_complete())
        }
        None => (request(), response.is_some()),
    };
    // A generic function can have several addresses.
    let is_reported = is_reported
        || SCHEMAS
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .values()
            .any(|known| *known == schema.as_ref());
    if let Some(schema) = schema.as_ref().filter(|schema| !schema.is_complete() && !is_reported) {
        tracing::warn!(
            "parts of {} are not compared with the types of other members, shown as ? or _ in {schema:.300}: use structs \
             with named fields in place of tuples, and remove aliases after an upgrade; see \"Types that change\" in \
             docs/messaging.md",
            schema.name()
        );
    }
    // Leaked once for each type.
    let schema = schema.map(|schema| &*Box::leak(Box::new(schema)));
    *SCHEMAS.write().unwrap_or_else(PoisonError::into_inner).entry(key).or_insert(schema)
}
