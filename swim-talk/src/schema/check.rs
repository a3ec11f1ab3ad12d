//! Checks each value in postcard, so that it arrives equal or is refused.
//!
//! A schema comes from a type's `Deserialize` without any value, so it can have unknown parts, and says nothing of the
//! type's `Serialize`. Two checks of the real value close both gaps:
//!
//! | | with an exact schema | otherwise |
//! |---|---|---|
//! | the sender's type reads what it writes | the value follows the schema | the sender decodes its own bytes |
//! | the reader's type reads the same | the schemas were compared | the reader has the same [shape](super::shape) |
//!
//! A shape that has passed is [remembered](super::cache). A member of an earlier release sends no shape: its value
//! must follow the known parts of its schema.
//!
//! A self-describing format would need neither check, but makes messages much longer, and earlier releases cannot read
//! it. Completing a schema from the values that were sent would make a reader fetch it even for the same type, from a
//! sender that may have left, and has no route back for responses.

#[cfg(feature = "std")]
extern crate std;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::any::type_name;
use core::ptr;

use serde::Serialize;
use serde::de::DeserializeOwned;
use swim_codec::postcard_error::{Decoding, explain_decoding, explain_encoding};

use super::observers::{Encoding, Recording, address, fingerprint, follows};
use super::parse::UNKNOWN;
use super::read::Reading;
use super::sender::{Check, SenderSchema, ShapeId, append_trailer, split_trailer};
use super::shape::{Guide, Shape, ShapeHash, Step, roll};
use super::{Coverage, Schema, cache};

/// Maximum number of combinations of aliases for which trying all is faster than finding out which names are written.
const FEW_CHOICES: usize = 16;

/// Decodes a value without a check.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    postcard::from_bytes_exact(bytes).map_err(|error| explain_decoding(&error))
}

/// Encodes a message or a request, unless its own type would decode it as another value.
pub(crate) fn encode_message<T>(value: &T, schema: &Schema) -> Result<(Vec<u8>, ShapeId), String>
where
    T: Serialize + DeserializeOwned,
{
    let side = Side::new(schema, schema.request, schema.guide(schema.parts.request));
    if schema.request.is_exact && !schema.hides_names {
        let bytes = postcard::to_vec(value).map_err(|error| explain_encoding(&error))?;
        if side.follows(value) {
            return Ok((bytes, ShapeId::new(schema, None)));
        }
    }
    let (bytes, hash) = side.encode(value, Task::Encode)?;
    Ok((bytes, ShapeId::new(schema, Some(hash))))
}

/// Decodes a message or a request, unless its sender has encoded another value.
pub(crate) fn decode_message<T>(bytes: &[u8], sender: &SenderSchema) -> Result<T, String>
where
    T: Serialize + DeserializeOwned,
{
    let Some(check) = &sender.check else { return decode(bytes) };
    let hash = sender.shape.and_then(ShapeId::hash);
    let says_nothing_new = sender.shape.is_none() && check.remote.is_none();
    if (hash.is_none() && check.own.request.is_exact) || says_nothing_new {
        return decode(bytes);
    }
    Side::new(check.own, check.own.request, sender.guides(check)[0]).decode(bytes, hash, Task::DecodeMessage)
}

/// Encodes a response, unless the type of the caller or its own would decode it as another value. `schema` is that of the
/// response alone.
pub(crate) fn encode_response<T>(value: &T, schema: &Schema, caller: &SenderSchema) -> Result<Vec<u8>, String>
where
    T: Serialize + DeserializeOwned,
{
    let Some(check) = &caller.check else { return encode_message(value, schema).map(|(bytes, _)| bytes) };
    let needs_trailer = caller.shape.is_some_and(|shape| !shape.has_exact_response());
    if !needs_trailer && check.own.response.is_exact {
        let bytes = postcard::to_vec(value).map_err(|error| explain_encoding(&error))?;
        if Side::new(schema, schema.request, schema.guide(schema.parts.request)).follows(value) {
            return Ok(bytes);
        }
    }
    let side = Side::new(check.own, check.own.response, caller.guides(check)[1]);
    let (mut bytes, hash) =
        side.encode(value, if needs_trailer { Task::Encode } else { Task::EncodeForGuide })?;
    if needs_trailer {
        append_trailer(&mut bytes, hash);
    }
    Ok(bytes)
}

/// Decodes the response to a request with this schema, unless its server has encoded another value.
pub(crate) fn decode_response<T>(bytes: &[u8], schema: &Schema) -> Result<T, String>
where
    T: Serialize + DeserializeOwned,
{
    if ShapeId::new(schema, None).has_exact_response() {
        return decode(bytes);
    }
    // A server of an earlier release appends none.
    let Some((bytes, hash)) = split_trailer(bytes) else { return decode(bytes) };
    Side::new(schema, schema.response, schema.guide(schema.parts.response)).decode(
        bytes,
        Some(hash),
        Task::DecodeResponse,
    )
}

impl Schema {
    fn guide(&self, root: usize) -> Guide<'_> {
        Guide {
            parts: &self.parts,
            root,
            hash: self.hash,
            hides_names: self.hides_names,
            is_unverified: false,
        }
    }
}

impl SenderSchema {
    /// Returns the guides for the message and its response.
    fn guides<'a>(&self, check: &'a Check) -> [Guide<'a>; 2] {
        let parts = check.remote.as_deref().unwrap_or(&check.own.parts);
        let hides_names = self.shape.is_some_and(ShapeId::hides_names);
        let is_unverified = self.shape.is_none();
        [parts.request, parts.response].map(|root| Guide {
            parts,
            root,
            hash: self.hash,
            hides_names,
            is_unverified,
        })
    }
}

/// The type that this member has for a message or a response.
#[derive(Clone, Copy)]
struct Side<'a> {
    schema: &'a Schema,
    coverage: Coverage,
    guide: Guide<'a>,
}

#[derive(Clone, Copy, PartialEq)]
enum Task {
    Follow,
    Encode,
    /// Encode for a caller that checks nothing, because it relies on its schema.
    EncodeForGuide,
    DecodeMessage,
    DecodeResponse,
}

/// The shape of a value that its own type does not change.
struct Verified<'a> {
    /// As the type reads it, so that each member with the same type finds it, too.
    shape: Shape<'a>,
    /// Set if that holds for all values with the same steps.
    is_typical: bool,
}

impl<'a> Side<'a> {
    fn new(schema: &'a Schema, coverage: Coverage, guide: Guide<'a>) -> Self {
        Self { schema, coverage, guide }
    }

    /// Returns the key in the cache: a hash of all that the result of a task depends on.
    #[inline]
    fn key<T>(&self, task: Task, shape: u64) -> u64 {
        let Guide { root, hash, hides_names, is_unverified, .. } = self.guide;
        let flags = (task as u64) << 2 | u64::from(hides_names) << 1 | u64::from(is_unverified);
        let guide = u64::from(hash.0) << 32 | (root as u64) << 8 | flags;
        let schema = ptr::from_ref(self.schema).addr() as u64;
        [address(type_name::<T>()), guide, shape].into_iter().fold(roll(0, schema), roll)
    }

    /// A derived type that is not recognized has no exact schema, so each of its values passes here.
    fn require_known_derive(&self) -> Result<(), String> {
        if self.schema.knows_derive {
            return Ok(());
        }
        Err("Postcard cannot check types of this version of serde_derive; upgrade swim, keep an earlier serde, or use \
             the format Json"
            .into())
    }

    fn follows<T: Serialize>(&self, value: &T) -> bool {
        let key = self.key::<T>(Task::Follow, fingerprint(value));
        if cache::get(key).is_none() {
            if !follows(value, self.guide) {
                return false;
            }
            cache::insert(key, [0, 0]);
        }
        true
    }

    fn encode<T>(&self, value: &T, task: Task) -> Result<(Vec<u8>, ShapeHash), String>
    where
        T: Serialize + DeserializeOwned,
    {
        self.require_known_derive()?;
        let written = Encoding::of(value).map_err(|error| match error {
            postcard::SerializerError::SeqLengthUnknown => unreadable::<T>(),
            error => explain_encoding(&error),
        })?;
        let key = self.key::<T>(task, written.fingerprint());
        if let Some([current, former]) = cache::get(key) {
            return Ok((written.bytes, ShapeHash { current, former }));
        }
        let Verified { shape, is_typical } = self.round_trip(value, &written)?;
        if task == Task::EncodeForGuide
            && let Some(difference) = shape.difference(["caller", "server"])
        {
            return Err(format!("its response is no {}: {difference}", type_name::<T>()));
        }
        let hash = shape.hash();
        if is_typical {
            cache::insert(key, [hash.current, hash.former]);
        }
        Ok((written.bytes, hash))
    }

    /// Decodes what this member has encoded.
    fn round_trip<T>(&self, value: &T, written: &Encoding) -> Result<Verified<'a>, String>
    where
        T: Serialize + DeserializeOwned,
    {
        let record = || match Recording::of(value, self.guide) {
            Ok(recording) if recording.bytes == written.bytes => Ok(recording),
            _ => Err(format!("this {} cannot be checked: it changes while it is encoded", type_name::<T>())),
        };
        // If its own type cannot read a value, that of a reader may. It compares what was written.
        let as_written = || record().map(|recording| Verified { shape: recording.shape, is_typical: false });
        let read = || Reading::<T>::of(&written.bytes, self.guide, &written.names, self.coverage.has_aliases);
        // A type that is only sent may have no working `Deserialize`, and the program would report each panic.
        let reading = if self.coverage.has_panicked { None } else { catch_panic(read) };
        let Some(Reading {
            value: decoded,
            has_trailing_bytes,
            shape,
            misread,
            has_all_names,
            needs_description,
            ..
        }) = reading
        else {
            return as_written();
        };
        let decoded = match decoded {
            Ok(decoded) if !has_trailing_bytes => decoded,
            Err(_) if needs_description => return Err(unreadable::<T>()),
            Err(_) if misread.is_none() && written.skipped.is_none() => return as_written(),
            _ => return Err(explain::<T>(written.skipped, misread)),
        };
        if misread.is_none() && has_all_names && shape.kinds == written.kinds {
            return Ok(Verified { shape, is_typical: true });
        }
        // Other steps can still give the same value, as with a name that is changed for writing only.
        let original = record()?;
        match Recording::of(&decoded, self.guide) {
            Ok(again) if again.has_same_value(&original) => Ok(Verified { shape, is_typical: false }),
            _ => Err(explain::<T>(written.skipped, misread)),
        }
    }

    /// Decodes a value whose shape must have this hash. Without one, the value must follow the guide.
    fn decode<T>(&self, bytes: &[u8], hash: Option<ShapeHash>, task: Task) -> Result<T, String>
    where
        T: Serialize + DeserializeOwned,
    {
        self.require_known_derive()?;
        let key =
            hash.map(|hash| self.key::<T>(task, u64::from(hash.current) << 32 | u64::from(hash.former)));
        if key.and_then(cache::get).is_some() {
            return decode(bytes);
        }
        let Reading { value, has_trailing_bytes, mut shape, is_irregular, .. } =
            Reading::<T>::of(bytes, self.guide, &[], self.coverage.has_aliases);
        // The guide of a response is the schema of the caller, which says nothing of the server.
        let difference =
            if task == Task::DecodeMessage { shape.difference(["sender", "reader"]) } else { None };
        let value = match value {
            Ok(value) if !has_trailing_bytes => value,
            Ok(_) => return Err(difference.unwrap_or_else(|| explain_decoding(&Decoding::TrailingBytes))),
            Err(error) => return Err(difference.unwrap_or_else(|| explain_decoding(&error))),
        };
        let Some((hash, key)) = hash.zip(key) else { return difference.map_or(Ok(value), Err) };
        if shape.choices() > FEW_CHOICES
            && let Ok(written) = Encoding::of(&value)
        {
            // Only `Serialize` shows which of its names is no alias.
            let own =
                Reading::<T>::of(&written.bytes, Guide { root: UNKNOWN, ..self.guide }, &written.names, true);
            shape.copy_written_names(&own.shape);
        }
        if !shape.matches(hash) {
            return Err(difference.unwrap_or_else(|| {
                let schema = self.guide.parts.excerpt(self.guide.root);
                format!(
                    "its sender has another type or name in a part that the schema {schema} does not show"
                )
            }));
        }
        if !is_irregular {
            cache::insert(key, [0, 0]);
        }
        Ok(value)
    }
}

fn catch_panic<R>(call: impl FnOnce() -> R) -> Option<R> {
    #[cfg(feature = "std")]
    return std::panic::catch_unwind(core::panic::AssertUnwindSafe(call)).ok();
    #[cfg(not(feature = "std"))]
    Some(call())
}

/// Returns the error for a type that needs a self-describing format.
fn unreadable<T>() -> String {
    format!(
        "Postcard cannot carry this {}: a part of it needs a self-describing format, as do serde_json::Value, Decimal, \
         #[serde(tag)], untagged and flatten; use the format Json",
        type_name::<T>()
    )
}

/// Returns why a type decodes its own value as another one, and the remedy.
fn explain<T>(skipped: Option<&str>, misread: Option<(&str, Step)>) -> String {
    let reason = match (skipped, misread) {
        (Some(field), _) => format!(
            "the field {field} is left out by #[serde(skip_serializing_if)], which Postcard cannot decode: remove the \
             attribute"
        ),
        (None, Some((variant, Step::Variant(..)))) => format!(
            "{variant} is read as another variant, as happens behind one with #[serde(skip)] or \
             #[serde(skip_deserializing)]: move that to the end of the enum"
        ),
        (None, Some((field, _))) => format!(
            "{field} is read as another field, as happens with #[serde(skip_serializing)] or \
             #[serde(skip_deserializing)]: use #[serde(skip)]"
        ),
        (None, None) => "its Deserialize does not read what its Serialize writes: correct them".into(),
    };
    format!("this {} would not arrive equal: {reason}, or use the format Json", type_name::<T>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_needs_a_check_is_refused_if_derived_types_are_not_recognized() {
        let known = Schema::of::<u8>().unwrap();
        let unknown = Schema { knows_derive: false, ..known.clone() };
        for (schema, is_refused) in [(&known, false), (&unknown, true)] {
            let side = Side::new(schema, schema.request, schema.guide(schema.parts.request));
            let errors = [
                side.encode(&7_u8, Task::Encode).err(),
                side.decode::<u8>(&[7], None, Task::DecodeMessage).err(),
            ];
            assert_eq!(
                errors.map(|error| error.is_some_and(|it| it.contains("serde_derive"))),
                [is_refused; 2]
            );
        }
    }
}
