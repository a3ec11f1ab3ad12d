//! The reader of keys, for programs, Python and `swim`. It accepts the forms that editors, shells and Serf produce.

use base64ct::{Base64, Encoding};
use swim_core::{InvalidKey, Key, Suite};
use zeroize::Zeroizing;

/// Parses the key in a text, see [`key_in`]: in hexadecimal, or in base64 as `serf keygen` prints it. Serf uses its keys
/// for AES-GCM.
pub fn parse_key(text: &str) -> Result<Key, InvalidKey> {
    parse_bare(key_in(text))
}

fn parse_bare(text: &str) -> Result<Key, InvalidKey> {
    let mut bare = Zeroizing::new(String::with_capacity(text.len()));
    bare.extend(unquoted(text).chars().filter(|character| !character.is_whitespace()));
    let mut bytes = Zeroizing::new([0; 32]);
    match Base64::decode(&*bare, &mut *bytes).map(<[u8]>::len) {
        Ok(32) => Ok(Key::new(Suite::Aes256Gcm, *bytes)),
        _ => bare.parse(),
    }
}

/// Finds the key in a text: all of it, its only line with a key, or the first key of a Serf keyring, which is a list in
/// JSON.
#[must_use]
pub fn key_in(text: &str) -> &str {
    let whole = unquoted(text);
    let listed = whole.strip_prefix('[').and_then(|list| list.strip_suffix(']'));
    if let Some(first) = listed.and_then(|list| list.split('"').nth(1)) {
        return first;
    }
    let is_key = |text: &&str| short_key_len(text).is_some() || parse_bare(text).is_ok();
    let mut keys = whole.lines().map(unquoted).filter(is_key);
    match (is_key(&whole), keys.next(), keys.next()) {
        (false, Some(only), None) => only,
        _ => whole,
    }
}

/// Returns the length in bytes of a key that only Serf accepts: 16 or 24.
#[must_use]
pub fn short_key_len(text: &str) -> Option<usize> {
    let decoded = Base64::decode(text.trim(), &mut *Zeroizing::new([0; 32])).map(<[u8]>::len);
    decoded.ok().filter(|len| matches!(len, 16 | 24))
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, as PowerShell writes it. Removes the mark.
#[must_use]
pub fn decode(bytes: &[u8]) -> Option<Zeroizing<String>> {
    // For valid input the library allocates once, so no copy of a secret stays in memory.
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    let text = Zeroizing::new(text.into_owned());
    (!is_malformed).then_some(text)
}

/// Opening and closing quotes, with the typographic ones that editors substitute.
const QUOTES: [(&[char], &[char]); 2] = [
    (&['"', '“', '”', '„', '«', '»'], &['"', '“', '”', '«', '»']),
    (&['\'', '‘', '’', '‚'], &['\'', '‘', '’']),
];

/// Removes surrounding white space and one pair of quotes, which a shell would remove and `docker run --env-file`
/// keeps.
#[must_use]
pub fn unquoted(text: &str) -> &str {
    let text = text.trim();
    let inner = QUOTES.iter().find_map(|(open, close)| text.strip_prefix(*open)?.strip_suffix(*close));
    inner.map_or(text, str::trim)
}
