//! The error type of this crate.

use std::error;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use swim_core::{ConfigError, Fact, InvalidName, JoinError, RegisterError, ZONE_MAX};

use crate::endpoint::InvalidEndpoint;

use crate::key::{DocumentFileError, IdentityError, KeyFileError};
use crate::sockets::BindError;
use crate::tasks::Elapsed;

/// A member cannot be started, or cannot execute a command.
///
/// It prints as one line that includes its cause, also when `main` returns it.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file of the key cannot be used.
    #[error("{}", key_file_message(path, reason))]
    KeyFile {
        /// Path of the file, or `<hidden>` if the path is itself a key.
        path: PathBuf,
        /// The reason.
        reason: KeyFileError,
    },
    /// The file of an [identity](crate::Identity) cannot be used.
    #[error(
        "cannot use the identity file {path:?}: {reason}; make one with: swim keygen --member NAME --signed-by OPERATOR-KEY FILE"
    )]
    IdentityFile {
        /// Path of the file, or `<hidden>` if the path may contain a secret.
        path: PathBuf,
        /// The reason.
        reason: DocumentFileError,
    },
    /// The file of a [ban](crate::Ban) cannot be used.
    #[error(
        "cannot use the ban file {path:?}: {reason}; make one with: swim ban NAME --signed-by OPERATOR-KEY FILE"
    )]
    BanFile {
        /// Path of the file, or `<hidden>` if the path may contain a secret.
        path: PathBuf,
        /// The reason.
        reason: DocumentFileError,
    },
    /// The identity does not fit this member, or is missing.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The name of the member is invalid.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// The name of the zone is invalid.
    #[error("the zone {0:?} needs a name of 1 to {ZONE_MAX} bytes without spaces, such as \"eu-1\"")]
    Zone(String),
    /// The text is not the endpoint of a member, or not one that can be used here.
    #[error("{text:?}: {reason}")]
    Endpoint {
        /// The text.
        text: String,
        /// The reason.
        reason: InvalidEndpoint,
    },
    /// A value of the configuration is out of range.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The sockets cannot be bound.
    #[error("{}", bind_message(.0))]
    Bind(BindError),
    /// The file with the state of the member cannot be used.
    #[error("cannot use the state file {path:?}: {reason}")]
    State {
        /// Path of the file.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
    /// The member has ended because of a name conflict or a ban.
    #[error("{0}")]
    Ended(Fact),
    /// No seed has responded.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// A register cannot be set or removed.
    #[error(transparent)]
    Register(#[from] RegisterError),
    /// The operating system refused a thread, a descriptor or random numbers, or the program runs outside a runtime.
    #[error(transparent)]
    System(#[from] io::Error),
    /// A [`timeout`](crate::Handle::timeout) expired.
    #[error(transparent)]
    Elapsed(#[from] Elapsed),
    /// The configuration of messaging is invalid.
    #[cfg(feature = "talk")]
    #[error(transparent)]
    Talk(#[from] swim_talk::TalkConfigError),
    /// A message was not sent.
    #[cfg(feature = "talk")]
    #[error(transparent)]
    Send(#[from] swim_talk::SendError),
    /// A call failed.
    #[cfg(feature = "talk")]
    #[error(transparent)]
    Call(#[from] swim_talk::CallError),
    /// Messages or key-values have not arrived.
    #[cfg(feature = "talk")]
    #[error(transparent)]
    Flush(#[from] swim_talk::FlushError),
    /// The key-values of this member cannot be changed.
    #[cfg(feature = "talk")]
    #[error(transparent)]
    Store(#[from] swim_talk::StoreError),
    /// A lock was not acquired, or was lost.
    #[cfg(feature = "talk")]
    #[error(transparent)]
    Lock(#[from] swim_talk::LockError),
}

/// Adds the cause and a remedy.
fn bind_message(error: &BindError) -> String {
    let cause = error::Error::source(error).map_or_else(String::new, |cause| format!(": {cause}"));
    let remedy = match error.kind() {
        io::ErrorKind::AddrInUse => "; choose another address",
        io::ErrorKind::AddrNotAvailable => {
            "; bind to an address of this host, and advertise the one that others use"
        }
        io::ErrorKind::Unsupported => "; use an IP address and a port",
        _ => "",
    };
    format!("{error}{cause}{remedy}")
}

fn key_file_message(path: &Path, reason: &KeyFileError) -> String {
    match reason {
        KeyFileError::IsKey => {
            format!("{reason}: write it to a file, or parse it with \"...\".parse::<Key>()")
        }
        _ => format!(
            "cannot use the key file {path:?}: {reason}; copy it from another member, or make one with: swim keygen FILE"
        ),
    }
}

/// Prints the same text, because a program whose `main` returns an error prints this form.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

// Not a `#[from]`, which would also make it the source. The text already includes the cause.
impl From<BindError> for Error {
    fn from(error: BindError) -> Self {
        Self::Bind(error)
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use super::*;
    use crate::Sockets;

    #[test]
    fn the_error_for_a_port_in_use_has_the_address_the_cause_and_a_remedy() {
        let first = Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).expect("a free port");
        let error = Error::from(Sockets::bind(first.local_addr().clone()).expect_err("in use"));
        let (shown, addr) = (format!("{error:?}"), first.local_addr().to_string());
        assert!(shown.contains(&addr) && shown.ends_with("choose another address"), "{shown}");
    }
}
