//! The subject of a message, a request or a broadcast: its topic, and the type of its value.
//!
//! ```text
//! subject = number of parents · parents (u64 each) · option(schema) · option(shape) · length of the name · name
//! ```

use alloc::sync::Arc;

use crate::schema::{SchemaHash, SchemaText, SenderSchema, ShapeId};
use crate::topic::{NAME_MAX, PARENTS_MAX, TopicId, TopicKey};

/// Maximum length of an encoded subject without its name, in bytes.
pub(crate) const SUBJECT_MAX: usize = 1 + PARENTS_MAX * size_of::<TopicKey>() + 6 + 9 + 1;

/// The fields between the parents and the name.
type Fields = (Option<SchemaHash>, Option<ShapeId>, u8);

#[derive(Clone)]
pub(crate) struct Subject {
    pub(crate) topic: TopicId,
    /// Only of a topic with parents. A subscriber of any other topic knows its name.
    pub(crate) name: Option<Arc<str>>,
    pub(crate) schema: Option<SenderSchema>,
}

impl Subject {
    /// Returns the subject of a value of this program. `name` may be empty.
    pub(crate) fn new(topic: &TopicId, name: &str) -> Self {
        let has_name = !topic.parents().is_empty() && (1..=NAME_MAX).contains(&name.len());
        let schema =
            topic.schema().map(|own| SenderSchema::new(own.hash(), SchemaText::Own(own), topic.shape));
        Self {
            topic: TopicId::with_parents(topic.raw(), topic.parents().iter().copied()),
            name: has_name.then(|| name.into()),
            schema,
        }
    }

    pub(crate) fn name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }

    /// Encodes all that precedes the name, in at most [`SUBJECT_MAX`] bytes. Returns their number.
    pub(crate) fn encode(&self, buf: &mut [u8]) -> usize {
        let parents = self.topic.parents();
        buf[0] = u8::try_from(parents.len()).unwrap_or(0);
        for (place, parent) in buf[1..].as_chunks_mut().0.iter_mut().zip(parents) {
            *place = parent.to_be_bytes();
        }
        let at = 1 + size_of_val(parents);
        let (hash, shape) = self.schema.as_ref().map_or((None, None), |it| (Some(it.hash), it.shape));
        let fields: Fields = (hash, shape, u8::try_from(self.name().len()).unwrap_or(0));
        at + postcard::to_slice(&fields, &mut buf[at..]).map_or(0, |fields| fields.len())
    }

    /// Decodes the subject that follows a header with this topic, and returns the bytes after it.
    pub(crate) fn decode(
        topic: TopicKey,
        bytes: &[u8],
        text_of: impl FnOnce(SchemaHash) -> Option<SchemaText>,
    ) -> Option<(Self, &[u8])> {
        let (&count, rest) = bytes.split_first().filter(|(count, _)| usize::from(**count) <= PARENTS_MAX)?;
        let (parents, rest) = rest.split_at_checked(usize::from(count) * size_of::<TopicKey>())?;
        let ((hash, shape, name_len), rest) = postcard::take_from_bytes::<Fields>(rest).ok()?;
        let (name, rest) = rest.split_at_checked(name_len.into())?;
        let parents = parents.as_chunks().0.iter().map(|parent| TopicKey::from_be_bytes(*parent));
        let text = |hash| text_of(hash).unwrap_or_else(|| SchemaText::Remote(Arc::default()));
        let subject = Self {
            topic: TopicId::with_parents(topic, parents),
            name: if name.is_empty() { None } else { Some(core::str::from_utf8(name).ok()?.into()) },
            schema: hash.zip(hash.map(text)).map(|(hash, text)| SenderSchema::new(hash, text, shape)),
        };
        Some((subject, rest))
    }
}
