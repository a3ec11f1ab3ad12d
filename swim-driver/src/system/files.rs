//! Private files and locks. On Windows, other users cannot open the profile folder of a user.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

/// Returns options that create files which only this user can read.
#[must_use]
pub fn private() -> OpenOptions {
    #[cfg_attr(windows, expect(unused_mut, reason = "the folder protects the file"))]
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

/// Locks a file until it is closed. Returns `None` if it is locked already.
#[cfg(unix)]
pub(crate) fn lock(file: &Path) -> io::Result<Option<File>> {
    let lock = private().read(true).write(true).create(true).truncate(false).open(file)?;
    match rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive) {
        Err(rustix::io::Errno::WOULDBLOCK) => Ok(None),
        locked => Ok(locked.map(|()| Some(lock))?),
    }
}

#[cfg(windows)]
pub(crate) fn lock(file: &Path) -> io::Result<Option<File>> {
    use std::os::windows::fs::OpenOptionsExt;
    const FILE_SHARE_READ: u32 = 1;
    const ERROR_SHARING_VIOLATION: i32 = 32;
    match private().read(true).write(true).create(true).truncate(false).share_mode(FILE_SHARE_READ).open(file)
    {
        Err(error) if error.raw_os_error() == Some(ERROR_SHARING_VIOLATION) => Ok(None),
        opened => opened.map(Some),
    }
}
