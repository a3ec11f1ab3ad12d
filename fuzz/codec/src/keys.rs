//! The target for the operations of a keyring.

use arbitrary::{Arbitrary, Unstructured};
use swim_codec::limits::{KEYS_MAX, PLAIN_MAX};
use swim_codec::{Key, Keyring, Mode};

use crate::bounded;
use crate::frames::{cluster, header, sealed, suite};

#[derive(Arbitrary, Debug)]
enum KeyringOperation {
    Install(KeyChoice),
    Use(KeyChoice),
    Remove(KeyChoice),
    SetMode(ModeChoice),
    /// Advances the time by a number of seconds.
    Advance(u32),
    /// Opens a frame that was sealed with this key.
    Open(KeyChoice),
    OpenPlain,
    /// Seals a frame.
    Seal,
}

/// A key by number and suite.
#[derive(Arbitrary, Clone, Copy, Debug, PartialEq)]
struct KeyChoice {
    number: u8,
    suite: u8,
}

/// A mode, with its end in seconds since the start.
#[derive(Arbitrary, Clone, Copy, Debug)]
enum ModeChoice {
    Send(u32),
    Accept(u32),
    Refuse,
}

/// A simple implementation to compare with: a list of keys, and a mode.
struct Model {
    /// The first key seals frames.
    keys: Vec<Key>,
    mode: Mode,
    now: u64,
}

/// After any changes, one key of a keyring seals frames, and it opens exactly the frames that its keys and its mode
/// allow. Returns whether it opened a frame sealed with another than the initial key.
#[must_use]
pub fn keyring(bytes: &[u8]) -> bool {
    let mut input = Unstructured::new(bytes);
    let first = KeyChoice { number: 0, suite: 0 };
    let mut keyring = Keyring::sealed(first.key());
    let mut model = Model { keys: vec![first.key()], mode: Mode::Strict, now: 0 };
    let mut accepted = false;
    while let Ok(operation) = KeyringOperation::arbitrary(&mut input) {
        accepted |= model.apply(&operation, &mut keyring) && matches!(operation, KeyringOperation::Open(_));
        model.compare(&keyring);
        if input.is_empty() {
            break;
        }
    }
    accepted
}

impl Model {
    /// Performs an operation on both. Returns whether it succeeded.
    fn apply(&mut self, operation: &KeyringOperation, keyring: &mut Keyring) -> bool {
        let (expected, done) = match *operation {
            KeyringOperation::Install(called) => {
                let key = called.key();
                let expected = self.keys.len() < KEYS_MAX && self.find(&key).is_none();
                (expected, bounded(0, || keyring.install(key.clone())).map(|_| self.keys.push(key)).is_ok())
            }
            KeyringOperation::Use(called) => {
                let (id, place) = (called.key().id(), self.find(&called.key()));
                let done = keyring.use_key(id).is_ok();
                if let Some(place) = place.filter(|_| done) {
                    self.keys.swap(0, place);
                }
                (place.is_some(), done)
            }
            KeyringOperation::Remove(called) => {
                let place = self.find(&called.key());
                let done = keyring.remove(called.key().id()).is_ok();
                if let Some(place) = place.filter(|_| done) {
                    self.keys.remove(place);
                }
                (place.is_some_and(|place| place > 0), done)
            }
            KeyringOperation::SetMode(plain) => {
                self.mode = plain.mode();
                (true, keyring.set_mode(self.mode).is_ok())
            }
            KeyringOperation::Advance(seconds) => {
                self.advance(u64::from(seconds) * SECOND);
                keyring.advance(self.now);
                (true, true)
            }
            KeyringOperation::Open(called) => {
                let key = called.key();
                let held = self.find(&key).is_some_and(|at| self.keys[at].fingerprint() == key.fingerprint());
                (held, opens(keyring, &mut Keyring::sealed(key)))
            }
            KeyringOperation::OpenPlain => (self.mode != Mode::Strict, opens(keyring, &mut Keyring::plain())),
            KeyringOperation::Seal => (true, self.opens_only_with_one(keyring)),
        };
        assert_eq!(done, expected, "{operation:?}");
        done
    }

    /// Finds a key by its id, which must be unique in a keyring.
    fn find(&self, key: &Key) -> Option<usize> {
        self.keys.iter().position(|known| known.id() == key.id())
    }

    fn advance(&mut self, seconds: u64) {
        self.now = self.now.saturating_add(seconds);
        let latest = self.now.saturating_add(PLAIN_MAX);
        self.mode = match self.mode {
            Mode::SendPlain { until } if until > self.now => Mode::SendPlain { until: until.min(latest) },
            Mode::AcceptPlain { until } if until > self.now => Mode::AcceptPlain { until: until.min(latest) },
            _ => Mode::Strict,
        };
    }

    /// Seals a frame. Returns whether exactly one key opens it, which must be the first, or none in a plain frame.
    fn opens_only_with_one(&self, keyring: &mut Keyring) -> bool {
        let frame = sealed(keyring, &header(), &[]);
        assert_eq!(frame.len(), keyring.overhead());
        let mut readers: Vec<_> = self.keys.iter().cloned().map(Keyring::sealed).collect();
        readers.insert(0, Keyring::plain());
        let read: Vec<bool> =
            readers.iter_mut().map(|reader| reader.open(cluster(), &mut frame.clone()).is_ok()).collect();
        let sends_plain = matches!(self.mode, Mode::SendPlain { .. });
        assert_eq!(read.iter().position(|&read| read), Some(usize::from(!sends_plain)));
        read.iter().filter(|&&read| read).count() == 1
    }

    fn compare(&self, keyring: &Keyring) {
        let known: Vec<_> = keyring.keys().map(Key::fingerprint).collect();
        let mut expected: Vec<_> = self.keys.iter().map(Key::fingerprint).collect();
        assert_eq!(known.first(), expected.first());
        expected.sort_unstable();
        let mut sorted = known;
        sorted.sort_unstable();
        assert_eq!(sorted, expected);
        assert_eq!(keyring.mode(), Some(self.mode));
    }
}

const SECOND: u64 = 1_000_000_000;

fn opens(keyring: &mut Keyring, sender: &mut Keyring) -> bool {
    let mut frame = sealed(sender, &header(), &[]);
    bounded(frame.len(), || keyring.open(cluster(), &mut frame).is_ok())
}

impl KeyChoice {
    fn key(self) -> Key {
        Key::new(suite(self.suite), [self.number; 32])
    }
}

impl ModeChoice {
    fn mode(self) -> Mode {
        match self {
            Self::Send(seconds) => Mode::SendPlain { until: u64::from(seconds) * SECOND },
            Self::Accept(seconds) => Mode::AcceptPlain { until: u64::from(seconds) * SECOND },
            Self::Refuse => Mode::Strict,
        }
    }
}
