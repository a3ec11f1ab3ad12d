//! JSON as the format of a topic.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec_error::CodecError;
use crate::schema::find_false_nulls;
use crate::topic::{Format, FormatName};

/// JSON, for programs in other languages, for types that change, and for those that need a self-describing format.
///
/// A number arrives exactly. An infinity, a NaN, `Some(None)` and `Some(())` become `null`, so they are refused unless their type
/// reads that back as the same value. The sender decodes such a value to find out.
#[derive(Clone, Copy, Debug)]
pub enum Json {}

impl FormatName for Json {
    const NAME: &'static str = "json";
}

impl<T: Serialize + DeserializeOwned> Format<T> for Json {
    fn encode(value: &T) -> Result<Bytes, CodecError> {
        let text = LossyJson::encode(value)?;
        if !text.windows(4).any(|word| word == b"null") {
            return Ok(text);
        }
        let written = find_false_nulls(value);
        let Some(first) = written.first() else { return Ok(text) };
        let read = Self::decode(text.clone()).map(|read: T| find_false_nulls(&read)).unwrap_or_default();
        if read == written {
            return Ok(text);
        }
        let (_, part) = written.iter().find(|part| read.binary_search(part).is_err()).unwrap_or(first);
        Err(CodecError::new(&format_args!(
            "JSON has no text for {part} in this {}; use the format Postcard, or LossyJson to send null in its place",
            core::any::type_name::<T>()
        )))
    }

    fn decode(bytes: Bytes) -> Result<T, CodecError> {
        LossyJson::decode(bytes)
    }
}

/// [`Json`] that sends `null` for what JSON has no text for: `Some(f64::NAN)` arrives as `None`, and a plain `f64` cannot be read.
/// Its topics are those of `Json`, so only the sender needs it.
#[derive(Clone, Copy, Debug)]
pub enum LossyJson {}

impl FormatName for LossyJson {
    const NAME: &'static str = Json::NAME;
}

impl<T: Serialize + DeserializeOwned> Format<T> for LossyJson {
    fn encode(value: &T) -> Result<Bytes, CodecError> {
        serde_json::to_vec(value).map(Bytes::from).map_err(|error| CodecError::new(&error))
    }

    fn decode(bytes: Bytes) -> Result<T, CodecError> {
        serde_json::from_slice(&bytes).map_err(|error| CodecError::new(&error))
    }
}
