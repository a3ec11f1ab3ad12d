//! Targets for the frames of a peer, and functions that build such frames. Those go from alice to bob, in the cluster
//! and with the key of `docs/wire.md`.

use std::cell::RefCell;
use std::sync::LazyLock;

use arbitrary::{Arbitrary, Unstructured};
use crc32c::crc32c;
use swim_codec::{
    ClusterId, Epoch, Fingerprint, FrameWriter, HEADER_LEN, Header, Key, Keyring, Message, Name, Nonce, Ping,
    Sequence, StreamDecoder, Suite,
};

use crate::bounded;

/// Computed once, because hashing a name or key takes longer than most inputs.
static KEYRINGS: LazyLock<[Keyring; 4]> = LazyLock::new(|| {
    let bytes = std::array::from_fn(|at| u8::try_from(at).expect("32 bytes"));
    let [hmac, chacha, aes] = Suite::ALL.map(|suite| Keyring::sealed(Key::new(suite, bytes)));
    [Keyring::plain(), hmac, chacha, aes]
});
thread_local! {
    /// Keyrings of this thread for reuse, because creating and wiping one takes longer than most inputs, too.
    static REUSED_KEYRINGS: RefCell<[Keyring; 4]> = RefCell::new(KEYRINGS.clone());
}
static HEADER: LazyLock<Header> = LazyLock::new(|| Header {
    cluster: ClusterId::from_name("docs"),
    sender: Name::new("alice").expect("short").id(),
    epoch: Epoch::new(1).expect("small"),
    sequence: Sequence::FIRST,
    destination: Name::new("bob").expect("short").id().destination(),
});
/// Position of the key id in a frame.
const KEY_AT: usize = 3;
/// Length of the checksum of a plain frame.
const TAG_LEN: usize = 4;
/// Maximum length of a frame; more than any input.
const BUDGET: usize = 1 << 20;

/// Returns the cluster of all frames.
#[must_use]
pub fn cluster() -> ClusterId {
    HEADER.cluster
}

/// Returns the header of alice's first frame.
#[must_use]
pub fn header() -> Header {
    *HEADER
}

/// Returns a plain keyring, or one with the documented key for a suite, by number.
#[must_use]
pub fn keyring(seal: u8) -> Keyring {
    KEYRINGS[usize::from(seal) % KEYRINGS.len()].clone()
}

/// Like [`keyring`], but reuses a keyring, which has cached the subkeys of senders.
fn with_keyring<R>(seal: u8, call: impl FnOnce(&mut Keyring) -> R) -> R {
    REUSED_KEYRINGS.with_borrow_mut(|keyrings| call(&mut keyrings[usize::from(seal) % keyrings.len()]))
}

/// Returns a suite by number.
#[must_use]
pub fn suite(number: u8) -> Suite {
    Suite::ALL[usize::from(number) % Suite::ALL.len()]
}

/// Returns a plain frame with this body.
#[must_use]
pub fn framed(body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    keyring(0).frame(&header(), BUDGET, &mut bytes).seal();
    bytes.truncate(HEADER_LEN);
    bytes.extend_from_slice(body);
    with_checksum(bytes)
}

/// Replaces the start of the header and appends the checksum, so that the bytes are a plain frame of this cluster.
/// `None` if they are shorter than a header.
fn repaired(bytes: &[u8]) -> Option<Vec<u8>> {
    let template = framed(&[]);
    let (fixed, rest) = (&template[..12], bytes.get(12..)?);
    (bytes.len() >= HEADER_LEN).then(|| with_checksum([fixed, rest].concat()))
}

fn with_checksum(mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.extend_from_slice(&crc32c(&bytes).to_be_bytes());
    bytes
}

/// Returns a sealed frame with messages that were decoded before.
pub fn sealed(keyring: &mut Keyring, header: &Header, messages: &[Message<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(keyring.frame(header, BUDGET, &mut bytes), messages);
    bytes
}

/// Returns the same frame with its length prefix, for a stream.
pub fn sealed_for_stream(keyring: &mut Keyring, header: &Header, messages: &[Message<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    write(keyring.stream_frame(header, BUDGET, &mut bytes), messages);
    bytes
}

fn write(mut frame: FrameWriter<'_>, messages: &[Message<'_>]) {
    assert!(messages.iter().all(|message| frame.push(message)), "a decoded message can be encoded");
    frame.seal();
}

/// Returns the body of a plain frame.
fn body(frame: &[u8]) -> &[u8] {
    &frame[HEADER_LEN..frame.len() - TAG_LEN]
}

/// Any bytes are rejected or a valid frame, with each keyring, and all its messages can be read. With the header and
/// checksum of a plain frame, the messages remain the same after sealing. Returns whether the bytes are a frame without
/// these changes.
#[must_use]
pub fn frame(bytes: &[u8]) -> bool {
    let opened = (0..4).filter(|&seal| opens(seal, bytes)).count();
    if let Some(mut frame) = repaired(bytes) {
        // Plain frames do not use the key id, so that byte can choose the suite.
        check_resealed(1 + bytes[KEY_AT] % 3, &mut frame);
    }
    opened > 0
}

fn opens(seal: u8, bytes: &[u8]) -> bool {
    let mut datagram = bytes.to_vec();
    let is_frame = bounded(bytes.len(), || {
        with_keyring(seal, |keyring| {
            keyring.open(cluster(), &mut datagram).map(|frame| frame.messages().count())
        })
    });
    match is_frame {
        Ok(messages) => assert!(messages <= bytes.len(), "a message has at least one byte"),
        Err(_) => assert_eq!(datagram, bytes, "a rejected datagram remains unchanged"),
    }
    is_frame.is_ok()
}

/// Checks that the messages of a plain frame are the same after sealing and opening them.
fn check_resealed(seal: u8, plain: &mut [u8]) {
    let Ok(frame) = keyring(0).open(cluster(), plain) else { return };
    let messages: Vec<Message<'_>> = frame.messages().map_while(Result::ok).collect();
    with_keyring(seal, |keyring| {
        let mut bytes = sealed(keyring, &frame.header, &messages);
        let opened = keyring.open(cluster(), &mut bytes).expect("a valid frame");
        assert_eq!(opened.header, frame.header);
        assert!(opened.messages().eq(messages.iter().copied().map(Ok)), "{messages:?}");
    });
}

/// The bytes are the body of a frame with a valid checksum. Each message that is decoded has the same encoding again,
/// so there is only one. Returns whether there is a message.
#[must_use]
pub fn message(bytes: &[u8]) -> bool {
    let (mut plain, mut datagram) = (keyring(0), framed(bytes));
    let encoded = bounded(bytes.len(), || {
        let frame = plain.open(cluster(), &mut datagram).expect("a valid checksum");
        let messages: Vec<_> = frame.messages().map_while(Result::ok).collect();
        sealed(&mut keyring(0), &header(), &messages)
    });
    let (mut rest, mut encoded) = (bytes, body(&encoded));
    let has_messages = !encoded.is_empty();
    while !encoded.is_empty() {
        let message = first_message(encoded);
        // Like a decoder, skip messages of unknown types by their length.
        while !KINDS.contains(&rest[0]) {
            rest = &rest[first_message(rest).len()..];
        }
        assert_eq!(rest[0], message[0], "a known message was skipped");
        rest = rest.strip_prefix(message).unwrap_or_else(|| {
            panic!("{message:02x?} was decoded from {rest:02x?}");
        });
        encoded = &encoded[message.len()..];
    }
    has_messages
}

/// Returns the encoding of the first message.
fn first_message(body: &[u8]) -> &[u8] {
    // The length follows the type, as a varint.
    let digits = 1 + body[1..].iter().take_while(|&byte| byte & 0x80 != 0).count();
    let length = body[1..=digits].iter().rev().fold(0, |value, byte| value << 7 | usize::from(byte & 0x7f));
    &body[..1 + digits + length]
}

/// Message types in `docs/wire.md`.
const KINDS: [u8; 12] = [1, 2, 3, 4, 16, 17, 32, 33, 34, 48, 80, 81];

/// A frame, and its changes in transit.
#[derive(Arbitrary, Debug)]
struct ChangedFrame {
    suite: u8,
    nonce: u64,
    /// Positions, modulo the length, and bits to flip there.
    changes: Vec<(u16, u8)>,
    /// Number of bytes to remove from the end.
    truncated: u8,
    /// Bytes to append.
    appended: Vec<u8>,
}

/// A sealed frame opens if and only if it is unchanged. Otherwise, the buffer remains unchanged. Returns whether it
/// opens.
#[must_use]
pub fn seal(bytes: &[u8]) -> bool {
    let Ok(changed) = ChangedFrame::arbitrary(&mut Unstructured::new(bytes)) else { return false };
    with_keyring(1 + changed.suite % 3, |keyring| changed.opens(keyring))
}

impl ChangedFrame {
    fn opens(&self, keyring: &mut Keyring) -> bool {
        let (nonce, fingerprint) = (Nonce::from_u64(self.nonce), Fingerprint::default());
        let messages = [Message::Ping(Ping { nonce, fingerprint })];
        let sealed = sealed(keyring, &header(), &messages);
        let mut arrived = sealed.clone();
        for (at, change) in &self.changes {
            let at = usize::from(*at) % arrived.len();
            arrived[at] ^= change;
        }
        arrived.truncate(arrived.len().saturating_sub(usize::from(self.truncated)));
        arrived.extend_from_slice(&self.appended);
        let (mut opened, unchanged) = (arrived.clone(), arrived == sealed);
        let read = bounded(arrived.len(), || {
            let frame = keyring.open(cluster(), &mut opened);
            frame.map(|frame| frame.messages().eq(messages.map(Ok)))
        });
        assert_eq!(read.ok(), unchanged.then_some(true));
        assert!(unchanged || opened == arrived, "a rejected frame remains unchanged");
        unchanged
    }
}

/// The frames of a stream do not depend on how it is split into chunks. The first byte is the number of chunk sizes
/// that follow, which are repeated; the rest is the content of the stream. Returns whether there is a frame.
#[must_use]
pub fn stream(bytes: &[u8]) -> bool {
    let Some((&count, bytes)) = bytes.split_first() else { return false };
    let (sizes, bytes) = bytes.split_at(bytes.len().min(count.into()));
    let whole = frames([bytes]);
    let split = bounded(bytes.len(), || frames(chunks(bytes, sizes)));
    assert_eq!(split, whole);
    !whole.0.is_empty()
}

/// Splits the bytes into chunks of these sizes, some of which may be 0. The last chunk is the rest.
fn chunks<'a>(mut bytes: &'a [u8], sizes: &[u8]) -> impl Iterator<Item = &'a [u8]> {
    let sizes = sizes.iter().map(|&size| size.into()).cycle().take(bytes.len()).chain([usize::MAX]);
    sizes.map(move |size| {
        let (chunk, rest) = bytes.split_at(bytes.len().min(size));
        bytes = rest;
        chunk
    })
}

/// Returns all frames up to the first error, each after its length, and whether there was an error.
fn frames<'a>(chunks: impl IntoIterator<Item = &'a [u8]>) -> (Vec<u8>, bool) {
    let (mut decoder, mut frames) = (StreamDecoder::new(1 << 16), Vec::new());
    for chunk in chunks {
        decoder.push(chunk);
        loop {
            match decoder.next_frame() {
                Ok(Some(frame)) => {
                    frames.extend_from_slice(&frame.len().to_be_bytes());
                    frames.extend_from_slice(frame);
                }
                Ok(None) => break,
                Err(_) => return (frames, true),
            }
        }
    }
    (frames, false)
}
