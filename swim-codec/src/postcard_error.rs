//! Sentences for the errors of postcard, which print only the names of their variants.

use alloc::format;
use alloc::string::String;
use core::convert::Infallible;

use postcard::{DecodeError, DeserializerError, SerdeCustomError, SerializerError, UnexpectedEnd};

/// Maximum length of the message of a type, in characters. It can quote a value of a peer, and ends up in logs.
const MESSAGE_MAX: usize = 256;

/// The error when decoding a slice.
pub type Decoding = DeserializerError<UnexpectedEnd, Infallible>;
/// The error when encoding into a vector.
pub type Encoding = SerializerError<Infallible, Infallible>;

/// Returns why bytes are not a value of a type.
#[must_use]
pub fn explain_decoding(error: &Decoding) -> String {
    let text = match error {
        Decoding::Decode(DecodeError::Pop(_)) => "the bytes end before the value does",
        Decoding::Decode(DecodeError::BadVarint) => "a number is too large for its type",
        Decoding::Decode(DecodeError::BadBool) => "a bool is neither 0 nor 1",
        Decoding::Decode(DecodeError::BadOption) => "the tag of an option is neither 0 nor 1",
        Decoding::Decode(DecodeError::BadUtf8) => "a string is not UTF-8",
        Decoding::Decode(DecodeError::BadChar) => "a char is not one character",
        Decoding::TrailingBytes => "trailing bytes after the value",
        Decoding::UnsupportedDeserAny
        | Decoding::UnsupportedDeserIdent
        | Decoding::UnsupportedDeserIgnoredAny => "the type needs a self-describing format, such as JSON",
        Decoding::Custom(error) => return message_of(error),
        other => return format!("postcard cannot decode the value: {other}"),
    };
    text.into()
}

/// Returns why a value cannot be encoded.
#[must_use]
pub fn explain_encoding(error: &Encoding) -> String {
    match error {
        Encoding::SeqLengthUnknown => "postcard needs the length of a list or map before its items".into(),
        Encoding::Custom(error) => message_of(error),
        other => format!("postcard cannot encode the value: {other}"),
    }
}

fn message_of(error: &SerdeCustomError) -> String {
    error.message().unwrap_or_default().chars().take(MESSAGE_MAX).collect()
}
