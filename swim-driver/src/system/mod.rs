//! Differences between operating systems. The rest of this crate is the same on all of them.

mod at_exit;
pub(crate) mod files;
#[cfg(all(feature = "server", target_os = "linux"))]
mod sock_diag;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

pub(crate) use at_exit::at_exit;
#[cfg(all(feature = "server", target_os = "linux"))]
pub(crate) use sock_diag::sockets_with_unread_datagrams;
#[cfg(unix)]
pub(crate) use unix::*;
#[cfg(windows)]
pub(crate) use windows::*;

/// The process that sent a datagram. The system verifies it: only a privileged process can send other credentials.
#[cfg(feature = "server")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Credentials {
    /// Process id, or 0 if the process is in a PID namespace that the receiver cannot see.
    pub pid: i32,
    /// User id.
    pub uid: u32,
    /// Group id.
    pub gid: u32,
}

#[cfg(all(unix, feature = "server"))]
impl Credentials {
    /// Returns the credentials of this process, with its real user and group.
    #[must_use]
    pub fn own() -> Self {
        use rustix::process::{getgid, getpid, getuid};

        Self { pid: getpid().as_raw_pid(), uid: getuid().as_raw(), gid: getgid().as_raw() }
    }
}
