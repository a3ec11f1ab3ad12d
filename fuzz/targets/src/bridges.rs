//! Targets for the protocols in `interop`.

use fuzz_codec::bounded;
use hmac::{Hmac, KeyInit, Mac};
use interop::cbor::{self, Item};
use interop::swim_protocol::Secret;
use interop::yoton::{Greeting, Object, Objects, Package};
use sha2::Sha256;

const SECRET: &[u8] = b"secret";

/// Each signed pickle is rejected or a packet, which is unchanged after encoding. Returns whether it is a packet.
#[must_use]
pub fn swim_protocol(bytes: &[u8]) -> bool {
    let datagram = signed(bytes);
    let secret = Secret::new(SECRET);
    let Ok(packet) = bounded(bytes.len(), || secret.open(&datagram)) else { return false };
    let written = secret.seal(&packet, [1; 16]);
    assert_eq!(secret.open(&written), Ok(packet));
    true
}

/// The bytes are rejected or a message of CBOR-RPC, which is unchanged after encoding. Returns whether they are a
/// message.
#[must_use]
pub fn cbor(bytes: &[u8]) -> bool {
    let Some(message) = bounded(bytes.len(), || cbor::Message::read(bytes)) else { return false };
    assert_eq!(cbor::Message::read(&message.encode()), Some(message));
    if let cbor::Message::Response { result: Err(fault), .. } = message {
        for (_, value) in fault.context() {
            assert_eq!(Item::read(value.as_bytes()), Some(value));
            // Only an empty text has an empty `Display`.
            assert_eq!(value.to_string().is_empty(), value.as_text() == Some(""), "{value:?}");
        }
    }
    true
}

/// The bytes are rejected or values of Yoton, which are unchanged after encoding. Returns whether they are valid.
#[must_use]
pub fn yoton(bytes: &[u8]) -> bool {
    if let Some(greeting) = Greeting::read(bytes) {
        assert_eq!(Greeting::read(greeting.encode().as_bytes()), Some(greeting));
    }
    if let Some((package, _)) = bytes.first_chunk().and_then(Package::read) {
        assert_eq!(package.encode(b"").first_chunk().and_then(Package::read), Some((package, 0)));
    }
    let Some(objects) = bounded(bytes.len(), || Objects::read(bytes)) else { return false };
    for object in objects.take(64) {
        let mut written = Vec::new();
        object.encode(&mut written);
        let mut again = Vec::new();
        Object::read(&written).expect("a valid encoding").encode(&mut again);
        assert_eq!(written, again, "{object:?}");
    }
    !bytes.is_empty()
}

/// Signs a pickle like a member of the cluster.
fn signed(pickle: &[u8]) -> Vec<u8> {
    let mut keyed = Hmac::<Sha256>::new_from_slice(SECRET).expect("any length");
    keyed.update(b"0.6.3");
    keyed.update(pickle);
    let len = u32::try_from(pickle.len()).expect("short").to_be_bytes();
    let prefix = [0, 32, len[0], len[1], len[2], len[3]];
    let prefix = prefix.iter().zip(b"SWIM?!").map(|(byte, mask)| byte ^ mask);
    prefix.chain(keyed.finalize().into_bytes()).chain(pickle.iter().copied()).collect()
}
