//! The initial state of a node, and its encoding in a trace, which refers to keys by their fingerprints.

use std::fmt;

use serde::{Deserialize, Serialize};
use swim_core::{
    Addr, ClusterId, Config, Epoch, Identity, Instant, Key, Keyring, Local, Mode, Name, Node, RestoreError,
    Suite,
};

use crate::encoding;
use crate::replay::ReplayError;

/// The initial state of a node: the arguments of [`Node::new`] and [`Node::restore`].
#[derive(Clone)]
pub struct InitialState {
    /// Settings.
    pub config: Config,
    /// Cluster, name, address and epoch.
    pub local: Local,
    /// Keys and identity.
    pub keyring: Keyring,
    /// Seed of the random number generator. Must stay secret while the node runs.
    pub seed: [u8; 32],
    /// Time of the start.
    pub now: Instant,
    /// Snapshot of the previous run, for [`Node::restore`].
    pub snapshot: Option<Vec<u8>>,
}

impl InitialState {
    /// Creates the node.
    ///
    /// # Errors
    ///
    /// Fails like [`Node::restore`], or without a snapshot like [`Node::new`].
    pub fn node(&self) -> Result<Node, RestoreError> {
        let Self { config, local, keyring, seed, now, snapshot } = self.clone();
        match snapshot {
            Some(snapshot) => Node::restore(config, local, keyring, seed, now, &snapshot),
            None => Ok(Node::new(config, local, keyring, seed, now)?),
        }
    }
}

impl fmt::Debug for InitialState {
    // Without the seed, which must not appear in logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { config, local, keyring, seed: _, now, snapshot } = self;
        f.debug_struct("InitialState")
            .field("config", config)
            .field("local", local)
            .field("keyring", keyring)
            .field("now", now)
            .field("snapshot", &snapshot.as_ref().map(Vec::len))
            .finish_non_exhaustive()
    }
}

/// An [`InitialState`] without its settings, as encoded in a trace.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Header {
    cluster: [u8; 8],
    pub(crate) name: String,
    #[serde(with = "encoding::addr")]
    pub(crate) addr: Addr,
    epoch: u64,
    keys: Keys,
    // The only secret in a trace. Without it, the replayed node would draw other random numbers.
    seed: [u8; 32],
    pub(crate) nanos: u64,
    snapshot: Option<Vec<u8>>,
}

impl fmt::Debug for Header {
    // Without the seed, like `InitialState`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Header").field("name", &self.name).field("addr", &self.addr).finish_non_exhaustive()
    }
}

impl Header {
    pub(crate) fn of(initial: &InitialState) -> Self {
        let InitialState { config: _, local, keyring, seed, now, snapshot } = initial;
        Self {
            cluster: *local.cluster.as_bytes(),
            name: local.name.to_string(),
            addr: local.addr.clone(),
            epoch: local.epoch.get(),
            keys: Keys::of(keyring),
            seed: *seed,
            nanos: now.as_nanos(),
            snapshot: snapshot.clone(),
        }
    }

    pub(crate) fn to_initial_state(
        &self,
        config: &Config,
        secrets: &Secrets<'_>,
    ) -> Result<InitialState, ReplayError> {
        let name = Name::new(&self.name).map_err(|why| ReplayError::Header(why.to_string()))?;
        let epoch = Epoch::new(self.epoch).ok_or_else(|| ReplayError::Header("the epoch is 0".into()))?;
        let local =
            Local { cluster: ClusterId::from_bytes(self.cluster), name, addr: self.addr.clone(), epoch };
        Ok(InitialState {
            config: config.clone(),
            local,
            keyring: self.keys.to_keyring(secrets)?,
            seed: self.seed,
            now: Instant::from_nanos(self.nanos),
            snapshot: self.snapshot.clone(),
        })
    }
}

/// The keyring of a node, with fingerprints in place of the keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Keys {
    None,
    Some {
        mode: ModeEncoding,
        /// Fingerprint of each key, first the one that seals frames.
        fingerprints: Vec<String>,
    },
    /// A keyring with an identity.
    Identified {
        mode: ModeEncoding,
        fingerprints: Vec<String>,
        /// Time at which the identity was issued, in milliseconds since 1970.
        issued: u64,
        is_required: bool,
    },
}

/// Secrets that a replay needs in addition to the trace.
pub(crate) struct Secrets<'a> {
    pub(crate) keys: &'a [Key],
    pub(crate) identity: Option<&'a Identity>,
}

impl Keys {
    pub(crate) fn of(keyring: &Keyring) -> Self {
        let Some(mode) = keyring.mode().map(ModeEncoding::from) else { return Self::None };
        let fingerprints = keyring.keys().map(|key| key.fingerprint().to_string()).collect();
        match keyring.identity().map(Identity::issued) {
            Some(issued) => {
                Self::Identified { mode, fingerprints, issued, is_required: keyring.requires_identity() }
            }
            None => Self::Some { mode, fingerprints },
        }
    }

    /// Restores the keyring.
    pub(crate) fn to_keyring(&self, secrets: &Secrets<'_>) -> Result<Keyring, ReplayError> {
        match self {
            Self::None => Ok(Keyring::plain()),
            Self::Some { mode, fingerprints } => with_keys(secrets.keys, *mode, fingerprints),
            Self::Identified { mode, fingerprints, issued, is_required } => {
                let identity = secrets.identity.filter(|identity| identity.issued() == *issued);
                let identity = identity.ok_or(ReplayError::NoIdentity(*issued))?;
                let mut keyring = with_keys(secrets.keys, *mode, fingerprints)?;
                // Fails for a keyring without keys, which only a corrupted trace contains.
                let _ = keyring.set_identity(identity.clone(), *is_required);
                Ok(keyring)
            }
        }
    }
}

fn with_keys(keys: &[Key], mode: ModeEncoding, fingerprints: &[String]) -> Result<Keyring, ReplayError> {
    let find = |fingerprint: &String| {
        // A key file that names no suite meant HMAC-SHA256 when older traces were recorded.
        let mut candidates = keys.iter().flat_map(|key| Suite::ALL.map(|suite| key.with_suite(suite)));
        let key = candidates.find(|key| key.fingerprint().to_string() == *fingerprint);
        key.ok_or_else(|| ReplayError::NoKey(fingerprint.clone()))
    };
    let mut found = fingerprints.iter().map(find);
    let Some(sealing) = found.next() else { return Ok(Keyring::plain()) };
    let mut keyring = Keyring::with_mode(sealing?, mode.into());
    for key in found {
        // Cannot fail: all keys were installed in the recorded keyring.
        let _ = keyring.install(key?);
    }
    Ok(keyring)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ModeEncoding {
    SendPlain { until: u64 },
    AcceptPlain { until: u64 },
    Strict,
}

impl From<Mode> for ModeEncoding {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::SendPlain { until } => Self::SendPlain { until },
            Mode::AcceptPlain { until } => Self::AcceptPlain { until },
            _ => Self::Strict,
        }
    }
}

impl From<ModeEncoding> for Mode {
    fn from(mode: ModeEncoding) -> Self {
        match mode {
            ModeEncoding::SendPlain { until } => Self::SendPlain { until },
            ModeEncoding::AcceptPlain { until } => Self::AcceptPlain { until },
            ModeEncoding::Strict => Self::Strict,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyring_is_restored_only_with_all_keys() {
        let keys = [Key::from_bytes([1; 32]), Key::new(Suite::Aes256Gcm, [2; 32])];
        let mut keyring = Keyring::with_mode(keys[0].clone(), Mode::AcceptPlain { until: 7 });
        keyring.install(keys[1].clone()).expect("room");
        let known = Keys::of(&keyring);
        let [second, first] = [keys[1].clone(), keys[0].clone()];
        let restore = |keys: &[Key]| known.to_keyring(&Secrets { keys, identity: None });
        assert_eq!(Keys::of(&restore(&[second, first]).expect("all keys")), known);
        let missing = keys[1].fingerprint().to_string();
        assert!(matches!(restore(&keys[..1]), Err(ReplayError::NoKey(key)) if key == missing));
        assert_eq!(Keys::of(&Keyring::plain()), Keys::None);
    }
}
