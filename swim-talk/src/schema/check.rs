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
//! A member of an earlier release sends no shape. Its value must follow the known parts of its schema.
//!
//! A self-describing format would need neither check, but makes messages much longer, and earlier releases cannot read
//! it. Completing a schema from the values that were sent would make a reader fetch it even for the same type, from a
//! sender that may have left, and has no route back for responses.

#[cfg(feature = "std")]
extern crate std;

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::any::type_name;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::parse::UNKNOWN;
use super::read::Reading;
use super::sender::{Check, SenderSchema, ShapeId, append_trailer, split_trailer};
use super::shape::{Guide, Shape, ShapeHash, Step};
use super::write::{Recording, follows};
use super::{Coverage, Schema};

/// Maximum number of combinations of aliases for which trying all is faster than finding out which names are written.
const FEW_CHOICES: usize = 16;
const TRAILING_BYTES: &str = "trailing bytes after the value";

/// Decodes a value without a check.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, String> {
    match postcard::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok(_) => Err(TRAILING_BYTES.into()),
        Err(error) => Err(error.to_string()),
    }
}

/// Encodes a message or a request, unless its own type would decode it as another value.
pub(crate) fn encode_message<T>(value: &T, schema: &Schema) -> Result<(Vec<u8>, ShapeId), String>
where
    T: Serialize + DeserializeOwned,
{
    let guide = schema.guide(schema.parts.request);
    if schema.request.is_exact && !schema.hides_names {
        let bytes = postcard::to_allocvec(value).map_err(|error| error.to_string())?;
        if follows(value, guide) {
            return Ok((bytes, ShapeId::new(schema, None)));
        }
    }
    let (bytes, shape) = round_trip(value, guide, schema.request)?;
    Ok((bytes, ShapeId::new(schema, Some(shape.hash()))))
}

/// Decodes a message or a request, unless its sender has encoded another value.
pub(crate) fn decode_message<T>(bytes: &[u8], sender: &SenderSchema) -> Result<T, String>
where
    T: Serialize + DeserializeOwned,
{
    let Some(check) = &sender.check else { return decode(bytes) };
    let hash = sender.shape.and_then(ShapeId::hash);
    if hash.is_none() && check.own.request.is_exact {
        return decode(bytes);
    }
    let guide = sender.guides(check)[0];
    decode_shape(bytes, guide, hash, check.own.request, true)
}

/// Encodes a response, unless the type of the caller or its own would decode it as another value. `schema` is that of the
/// response alone.
pub(crate) fn encode_response<T>(value: &T, schema: &Schema, caller: &SenderSchema) -> Result<Vec<u8>, String>
where
    T: Serialize + DeserializeOwned,
{
    let needs_trailer = caller.shape.is_some_and(|shape| !shape.has_exact_response());
    let check = match &caller.check {
        Some(check) if needs_trailer || !check.own.response.is_exact => check,
        _ => return encode_message(value, schema).map(|(bytes, _)| bytes),
    };
    let (mut bytes, shape) = round_trip(value, caller.guides(check)[1], check.own.response)?;
    if needs_trailer {
        append_trailer(&mut bytes, shape.hash());
    } else if let Some(difference) = shape.difference(["caller", "server"]) {
        // The caller checks nothing: it relies on its schema.
        return Err(format!("its response is no {}: {difference}", type_name::<T>()));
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
    let guide = schema.guide(schema.parts.response);
    decode_shape(bytes, guide, Some(hash), schema.response, false)
}

impl Schema {
    fn guide(&self, root: usize) -> Guide<'_> {
        Guide { parts: &self.parts, root, hides_names: self.hides_names, is_unverified: false }
    }
}

impl SenderSchema {
    /// Returns the guides for the message and its response.
    fn guides<'a>(&self, check: &'a Check) -> [Guide<'a>; 2] {
        let parts = check.remote.as_deref().unwrap_or(&check.own.parts);
        let hides_names = self.shape.is_some_and(ShapeId::hides_names);
        let is_unverified = self.shape.is_none();
        [parts.request, parts.response].map(|root| Guide { parts, root, hides_names, is_unverified })
    }
}

/// Decodes a value whose shape must have this hash. Without one, the value must follow the guide. A difference from the
/// guide explains an error if that is the schema of the sender.
fn decode_shape<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    guide: Guide<'_>,
    hash: Option<ShapeHash>,
    coverage: Coverage,
    is_guide_of_sender: bool,
) -> Result<T, String> {
    let Reading { value, has_trailing_bytes, mut shape, .. } =
        Reading::<T>::of(bytes, guide, &[], coverage.has_aliases);
    let difference = if is_guide_of_sender { shape.difference(["sender", "reader"]) } else { None };
    let value = match value {
        Ok(value) if !has_trailing_bytes => value,
        Ok(_) => return Err(difference.unwrap_or_else(|| TRAILING_BYTES.into())),
        Err(error) => return Err(difference.unwrap_or_else(|| error.to_string())),
    };
    let Some(hash) = hash else { return difference.map_or(Ok(value), Err) };
    if shape.choices() > FEW_CHOICES
        && let Ok((_, own)) = round_trip(&value, Guide { root: UNKNOWN, ..guide }, coverage)
    {
        shape.copy_written_names(&own);
    }
    if shape.matches(hash) {
        return Ok(value);
    }
    Err(difference.unwrap_or_else(|| {
        let schema = guide.parts.excerpt(guide.root);
        format!("its sender has another type or name in a part that the schema {schema} does not show")
    }))
}

/// Encodes a value, and decodes it again. Returns the shape that was read, which each member with the same type finds, too.
fn round_trip<'a, T>(value: &T, guide: Guide<'a>, coverage: Coverage) -> Result<(Vec<u8>, Shape<'a>), String>
where
    T: Serialize + DeserializeOwned,
{
    let written = Recording::of(value, guide).map_err(|error| error.to_string())?;
    let read = || Reading::<T>::of(&written.bytes, guide, &written.names, coverage.has_aliases);
    // A type that is only sent may have no working `Deserialize`. Its readers compare what was written.
    let reading = if coverage.has_panicked { None } else { catch_panic(read) };
    let Some(Reading { value: decoded, has_trailing_bytes, shape, misread, has_all_names }) = reading else {
        return Ok((written.bytes, written.shape));
    };
    let has_same_names = misread.is_none() && has_all_names;
    let decoded = match decoded {
        Ok(decoded) if !has_trailing_bytes => decoded,
        // The type rejects the value, and that of a reader may accept it.
        Err(_) if misread.is_none() && written.skipped.is_none() => {
            return Ok((written.bytes, written.shape));
        }
        _ => return Err(explain::<T>(written.skipped, misread)),
    };
    if has_same_names && shape.kinds == written.shape.kinds {
        return Ok((written.bytes, shape));
    }
    // Other steps can still give the same value, as with a name that is changed for writing only.
    match Recording::of(&decoded, guide) {
        Ok(again) if again.has_same_value(&written) => Ok((written.bytes, shape)),
        _ => Err(explain::<T>(written.skipped, misread)),
    }
}

fn catch_panic<R>(call: impl FnOnce() -> R) -> Option<R> {
    #[cfg(feature = "std")]
    return std::panic::catch_unwind(core::panic::AssertUnwindSafe(call)).ok();
    #[cfg(not(feature = "std"))]
    Some(call())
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
