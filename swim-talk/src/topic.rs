//! Topics, and the formats of their values.

use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::marker::PhantomData;

use bytes::Bytes;

use crate::codec_error::CodecError;
#[cfg(feature = "postcard")]
use crate::schema::check;
use crate::schema::{Schema, SenderSchema, ShapeId};
use crate::sha256::first_bits;

/// Maximum number of parents of a topic: `a/b/c` has two.
pub(crate) const PARENTS_MAX: usize = 7;
/// Maximum length of the name of a topic, in bytes.
pub const NAME_MAX: usize = 255;

/// Identifies a topic on the wire: a hash of its name and of the format of its values. So topics with the same name and
/// different formats never match.
///
/// A name that ends in `/` is a parent topic: a subscriber to `sensors/` also receives everything sent to
/// `sensors/hall/temperature`.
#[derive(Clone, Copy)]
pub struct TopicId {
    key: TopicKey,
    /// The shortest first.
    parents: [TopicKey; PARENTS_MAX],
    /// Number of `parents` in use.
    levels: u8,
    pub(crate) flaw: Option<Flaw>,
    pub(crate) has_any_format: bool,
    schema: Option<&'static Schema>,
    /// Of the value that is sent with this id.
    pub(crate) shape: Option<ShapeId>,
}

/// Why a name is refused.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Flaw {
    Empty,
    TooDeep,
    TooLong,
}

impl Flaw {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "its name is empty; a name that ends in / stands for all topics below it",
            Self::TooDeep => "a name that ends in / has at most 7 levels",
            Self::TooLong => "a name has at most 255 bytes",
        }
    }
}

/// The id of a topic without its parents.
pub(crate) type TopicKey = u64;

impl TopicId {
    /// Returns the id for a name and a [format](FormatName::NAME).
    #[must_use]
    pub const fn new(name: &str, format: &str) -> Self {
        let (name, format) = (name.as_bytes(), format.as_bytes());
        let mut id = Self::from_raw(first_bits(name, name.len(), format));
        let mut end = 1;
        while end < name.len() && (id.levels as usize) < PARENTS_MAX {
            if name[end - 1] == b'/' {
                id.parents[id.levels as usize] = first_bits(name, end, format);
                id.levels += 1;
            }
            end += 1;
        }
        id.flaw = match name {
            [] => Some(Flaw::Empty),
            [.., b'/'] if id.levels as usize == PARENTS_MAX => Some(Flaw::TooDeep),
            _ => None,
        };
        id
    }

    /// Like [`new`](Self::new), for a topic whose messages have its name.
    const fn with_name(name: &str, format: &str) -> Self {
        let mut id = Self::new(name, format);
        if name.len() > NAME_MAX {
            id.flaw = Some(Flaw::TooLong);
        }
        id
    }

    /// Returns the id for a number that another system has assigned. Such a topic has no parents.
    #[must_use]
    pub const fn from_raw(key: u64) -> Self {
        Self {
            key,
            parents: [0; PARENTS_MAX],
            levels: 0,
            flaw: None,
            has_any_format: false,
            schema: None,
            shape: None,
        }
    }

    /// Returns the number on the wire.
    #[must_use]
    pub const fn raw(self) -> u64 {
        self.key
    }

    /// Returns whether this topic is equal to `topic` or below it: `sensors/hall` is under `sensors/`.
    #[must_use]
    pub fn is_under(self, topic: Self) -> bool {
        self.keys().any(|key| key == topic.key)
    }

    /// Adds the [schema](Schema) of the values, which the other side compares with its own.
    #[must_use]
    pub fn with_schema(self, schema: &'static Schema) -> Self {
        Self { schema: self.schema.or(Some(schema)), ..self }
    }

    /// Marks requests whose caller [accepts](crate::Request::accepts_any_format) a response in another format.
    #[must_use]
    pub fn with_any_format(self) -> Self {
        Self { has_any_format: true, ..self }
    }

    /// Returns the schema that was [added](Self::with_schema).
    #[must_use]
    pub fn schema(&self) -> Option<&'static Schema> {
        self.schema
    }

    pub(crate) fn with_parents(key: TopicKey, parents: impl Iterator<Item = TopicKey>) -> Self {
        let mut id = Self::from_raw(key);
        for (place, key) in id.parents.iter_mut().zip(parents) {
            *place = key;
            id.levels += 1;
        }
        id
    }

    pub(crate) fn parents(&self) -> &[TopicKey] {
        self.parents.get(..usize::from(self.levels)).unwrap_or_default()
    }

    /// Returns the topics whose subscribers receive this one: itself, and then its parents.
    pub(crate) fn keys(&self) -> impl Iterator<Item = TopicKey> + Clone {
        core::iter::once(self.key).chain(self.parents().iter().copied())
    }

    /// Returns whether messages with the two ids have the same header.
    #[inline]
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let fields = |id: &Self| (id.key, id.levels, id.shape, id.schema.map(core::ptr::from_ref));
        fields(self) == fields(other)
    }
}

impl PartialEq for TopicId {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for TopicId {}

impl PartialOrd for TopicId {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for TopicId {
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        self.key.cmp(&other.key)
    }
}

impl Hash for TopicId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
    }
}

impl fmt::Debug for TopicId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TopicId({:016x})", self.key)
    }
}

/// A topic with the types of its values: messages and requests have the type `Q`, responses the type `A`.
///
/// ```
/// use swim_talk::Topic;
///
/// const ADD: Topic<(i32, i32), i32> = Topic::new("math/add");
/// ```
pub struct Topic<Q, A = (), F = DefaultFormat> {
    name: &'static str,
    id: TopicId,
    /// Length and bytes of a name that is known only at run time. Inline, because topics are `Copy`.
    given: (u8, [u8; NAME_MAX]),
    types: PhantomData<fn(Q, F) -> A>,
}

#[cfg(feature = "postcard")]
pub(crate) type DefaultFormat = Postcard;
#[cfg(not(feature = "postcard"))]
pub(crate) type DefaultFormat = Raw;

impl<Q, A, F: FormatName> Topic<Q, A, F> {
    /// Creates a topic. If the name ends in `/`, it is the parent of all topics whose names start with it.
    ///
    /// A name has 1 to 255 bytes, and that of a parent has at most 7 levels. Subscribing to another one fails.
    #[must_use]
    pub const fn new(name: &'static str) -> Self {
        Self { name, id: TopicId::with_name(name, F::NAME), given: (0, [0; NAME_MAX]), types: PhantomData }
    }

    /// Creates a topic from a name that is only known at run time, such as a setting. It is equal to the one from
    /// [`new`](Self::new), but [`name`](Self::name) is empty.
    #[must_use]
    pub fn named(name: impl AsRef<str>) -> Self {
        let name = name.as_ref();
        let mut topic = Self::from_id(TopicId::with_name(name, F::NAME));
        if let Ok(len) = u8::try_from(name.len()) {
            topic.given.0 = len;
            topic.given.1[..name.len()].copy_from_slice(name.as_bytes());
        }
        topic
    }

    /// Creates a topic from an id. Its [`name`](Self::name) is empty.
    #[must_use]
    pub const fn from_id(id: TopicId) -> Self {
        Self { name: "", id, given: (0, [0; NAME_MAX]), types: PhantomData }
    }

    /// Returns the name; empty if the topic was created at run time.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the name, also that of a [`named`](Self::named) topic.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match &self.given {
            (0, _) => self.name,
            (len, bytes) => core::str::from_utf8(&bytes[..usize::from(*len)]).unwrap_or_default(),
        }
    }

    /// Returns the same topic with other types and another codec, for a program that encodes the values itself.
    #[must_use]
    pub const fn cast<R, B, G>(&self) -> Topic<R, B, G> {
        Topic { name: self.name, id: self.id, given: self.given, types: PhantomData }
    }

    /// Returns the id without a schema, so **types are not compared** for what is sent or received with it: a struct with
    /// swapped fields arrives with swapped values. Pass the topic itself to the [typed functions](crate#the-functions-by-subject), or
    /// use [`message_id`](Self::message_id) or [`request_id`](Self::request_id).
    #[must_use]
    pub const fn id(&self) -> TopicId {
        self.id
    }
}

impl<Q, A, F> Clone for Topic<Q, A, F> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<Q, A, F> Copy for Topic<Q, A, F> {}

impl<Q, A, F> fmt::Debug for Topic<Q, A, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Topic").field(&self.name).finish()
    }
}

/// The name of a format. Topics with different formats are different topics.
pub trait FormatName {
    /// Unique name of the format.
    const NAME: &'static str;
}

/// Encodes and decodes values of type `T`.
pub trait Format<T>: FormatName {
    /// Encodes a value.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if the format cannot represent the value.
    fn encode(value: &T) -> Result<Bytes, CodecError>;

    /// Decodes a value from untrusted bytes.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if the bytes are not a value of this type.
    fn decode(bytes: Bytes) -> Result<T, CodecError>;

    /// Returns the schema of the type, which members compare before they decode. Needed if bytes of another type
    /// could be decoded as this one; `None` disables the comparison.
    #[must_use]
    fn form() -> Option<Schema> {
        None
    }

    /// Encodes a value whose type has this [schema](Self::form).
    ///
    /// # Errors
    ///
    /// Those of [`encode`](Self::encode), and [`CodecError`] if the bytes would be decoded as another value.
    fn encode_checked(value: &T, _schema: &Schema) -> Result<Bytes, CodecError> {
        Self::encode(value)
    }

    /// Encodes a message or a request for a topic that may have a [schema](TopicId::with_schema). Adds to the topic
    /// whatever [`decode_message`](Self::decode_message) needs to check this value.
    ///
    /// # Errors
    ///
    /// See [`encode_checked`](Self::encode_checked).
    fn encode_message(value: &T, topic: &mut TopicId) -> Result<Bytes, CodecError> {
        topic.schema().map_or_else(|| Self::encode(value), |schema| Self::encode_checked(value, schema))
    }

    /// Decodes a message or a request whose sender has [stated its type](crate::Message::sender_schema).
    ///
    /// # Errors
    ///
    /// Those of [`decode`](Self::decode), and [`CodecError`] if the sender has encoded another value.
    fn decode_message(bytes: Bytes, _sender: &SenderSchema) -> Result<T, CodecError> {
        Self::decode(bytes)
    }

    /// Encodes a response whose type has this [schema](Self::form), for a caller that has
    /// [stated its types](crate::Message::sender_schema).
    ///
    /// # Errors
    ///
    /// Those of [`encode_checked`](Self::encode_checked), and [`CodecError`] if the caller would decode another value.
    fn encode_response(value: &T, schema: &Schema, _caller: &SenderSchema) -> Result<Bytes, CodecError> {
        Self::encode_checked(value, schema)
    }

    /// Decodes the response to a request from [`encode_message`](Self::encode_message), whose topic has this schema.
    ///
    /// # Errors
    ///
    /// Those of [`decode`](Self::decode), and [`CodecError`] if the server has encoded another value.
    fn decode_response(bytes: Bytes, _schema: &Schema) -> Result<T, CodecError> {
        Self::decode(bytes)
    }
}

/// Bytes, sent as they are and received without a copy.
#[derive(Clone, Copy, Debug)]
pub enum Raw {}

impl FormatName for Raw {
    const NAME: &'static str = "raw";
}

impl Format<Bytes> for Raw {
    fn encode(value: &Bytes) -> Result<Bytes, CodecError> {
        Ok(value.clone())
    }

    fn decode(bytes: Bytes) -> Result<Bytes, CodecError> {
        Ok(bytes)
    }
}

impl Format<Vec<u8>> for Raw {
    fn encode(value: &Vec<u8>) -> Result<Bytes, CodecError> {
        Ok(Bytes::copy_from_slice(value))
    }

    fn decode(bytes: Bytes) -> Result<Vec<u8>, CodecError> {
        Ok(bytes.into())
    }
}

/// [Postcard](https://postcard.jamesmunns.com): small and fast. Both sides need the same types.
#[cfg(feature = "postcard")]
#[derive(Clone, Copy, Debug)]
pub enum Postcard {}

#[cfg(feature = "postcard")]
impl FormatName for Postcard {
    const NAME: &'static str = "postcard";
}

#[cfg(feature = "postcard")]
impl<T: serde::Serialize + serde::de::DeserializeOwned> Format<T> for Postcard {
    fn encode(value: &T) -> Result<Bytes, CodecError> {
        postcard::to_vec(value)
            .map(Bytes::from)
            .map_err(|error| CodecError(swim_codec::postcard_error::explain_encoding(&error)))
    }

    fn decode(bytes: Bytes) -> Result<T, CodecError> {
        check::decode(&bytes).map_err(CodecError)
    }

    fn form() -> Option<Schema> {
        Schema::of::<T>()
    }

    fn encode_checked(value: &T, schema: &Schema) -> Result<Bytes, CodecError> {
        check::encode_message(value, schema).map(|(bytes, _)| bytes.into()).map_err(CodecError)
    }

    fn encode_message(value: &T, topic: &mut TopicId) -> Result<Bytes, CodecError> {
        let Some(schema) = topic.schema() else { return Self::encode(value) };
        let (bytes, shape) = check::encode_message(value, schema).map_err(CodecError)?;
        topic.shape = Some(shape);
        Ok(bytes.into())
    }

    fn decode_message(bytes: Bytes, sender: &SenderSchema) -> Result<T, CodecError> {
        check::decode_message(&bytes, sender).map_err(CodecError)
    }

    fn encode_response(value: &T, schema: &Schema, caller: &SenderSchema) -> Result<Bytes, CodecError> {
        check::encode_response(value, schema, caller).map(Bytes::from).map_err(CodecError)
    }

    fn decode_response(bytes: Bytes, schema: &Schema) -> Result<T, CodecError> {
        check::decode_response(&bytes, schema).map_err(CodecError)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_has_the_ids_of_its_parents() {
        let id = TopicId::new("a/b/c", "raw");
        let parents = [TopicId::new("a/", "raw").raw(), TopicId::new("a/b/", "raw").raw()];
        assert_eq!(id.parents(), parents);
        assert_eq!(TopicId::new("a/b/", "raw").parents(), &parents[..1]);
        assert!(TopicId::new("a", "raw").parents().is_empty());
        assert!(TopicId::new("", "raw").parents().is_empty());
        let parent = TopicId::new("a/", "raw");
        assert!(id.is_under(parent) && id.is_under(id) && !parent.is_under(id));
        assert!(!id.is_under(TopicId::new("a/", "json")) && !id.is_under(TopicId::from_raw(0)));
        assert_eq!(TopicId::new("1/2/3/4/5/6/7/8/9/10", "raw").parents().len(), PARENTS_MAX);
    }

    #[test]
    fn a_topic_created_at_run_time_equals_a_constant_one() {
        let setting = alloc::string::String::from("shop/prices");
        assert_eq!(
            Topic::<Bytes, (), Raw>::named(setting).id(),
            Topic::<Bytes, (), Raw>::new("shop/prices").id()
        );
    }

    #[test]
    fn topics_with_different_formats_are_different() {
        assert_ne!(TopicId::new("a", "raw"), TopicId::new("a", "json"));
        assert_ne!(TopicId::new("ar", "aw"), TopicId::new("a", "raw"));
    }
}
