//! The forms of the types that this program sends and receives, which other members compare with their own.

use std::collections::BTreeMap;
use std::sync::{PoisonError, RwLock};

use swim_talk::{Bytes, CodecError, Form, Format, Topic, TopicId};

/// Returns the form of a type, which describes how its values are encoded.
type FormOf = fn() -> Option<Form>;

/// The form of each type that was used, and of each pair of a request and a response. The key has the addresses of
/// their [`FormOf`]. The compiler merges two such functions only if they return the same form.
static FORMS: RwLock<BTreeMap<(usize, usize), Option<&'static Form>>> = RwLock::new(BTreeMap::new());

/// Returns the topic with the form of its messages.
pub(super) fn message_topic<Q, A, F: Format<Q>>(topic: &Topic<Q, A, F>) -> TopicId {
    find(F::form, None).map_or(topic.id(), |form| topic.id().with_form(form))
}

/// Returns the topic with the forms of its requests and responses.
pub(super) fn request_topic<Q, A, F: Format<Q> + Format<A>>(topic: &Topic<Q, A, F>) -> TopicId {
    let form = find(<F as Format<Q>>::form, Some(<F as Format<A>>::form));
    form.map_or(topic.id(), |form| topic.id().with_form(form))
}

/// Encodes a value, unless it would be decoded as another one.
pub(super) fn encode<T, F: Format<T>>(value: &T) -> Result<Bytes, CodecError> {
    encode_for::<T, F>(find(F::form, None), value)
}

/// Like [`encode`], with the form of a topic for such values, which saves a search.
pub(super) fn encode_for<T, F: Format<T>>(form: Option<&Form>, value: &T) -> Result<Bytes, CodecError> {
    form.map_or_else(|| F::encode(value), |form| F::encode_checked(value, form))
}

fn find(request: FormOf, response: Option<FormOf>) -> Option<&'static Form> {
    let key = (request as usize, response.map_or(0, |response| response as usize));
    if let Some(&known) = FORMS.read().unwrap_or_else(PoisonError::into_inner).get(&key) {
        return known;
    }
    let (form, is_reported) = match response.and_then(|response| find(response, None)) {
        Some(response) => {
            let request = find(request, None)?;
            (request.with_answer(response), !request.is_complete() || !response.is_complete())
        }
        None => (request(), response.is_some()),
    };
    // A generic function can have several addresses.
    let is_reported = is_reported
        || FORMS.read().unwrap_or_else(PoisonError::into_inner).values().any(|known| *known == form.as_ref());
    if let Some(form) = form.as_ref().filter(|form| !form.is_complete() && !is_reported) {
        tracing::warn!(
            "parts of {} are not compared with the types of other members, shown as ? or _ in {form:.300}: use structs \
             with named fields in place of tuples, and remove aliases after an upgrade; see \"Types that change\" in \
             docs/messaging.md",
            form.name()
        );
    }
    // Leaked once for each type.
    let form = form.map(|form| &*Box::leak(Box::new(form)));
    *FORMS.write().unwrap_or_else(PoisonError::into_inner).entry(key).or_insert(form)
}
