//! Private files, locks, and syncing folders. On Windows, other users cannot open the profile folder of a user.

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

/// Makes the renames and removals in a folder durable. Only warns if the folder can never be synced, as on some file systems.
#[cfg(unix)]
pub(crate) fn sync_folder(folder: &Path) -> io::Result<()> {
    use rustix::io::Errno;
    const TRANSIENT: [Errno; 6] =
        [Errno::IO, Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE, Errno::NOMEM];
    static WARNING: std::sync::Once = std::sync::Once::new();
    let Err(error) = File::open(folder).and_then(|folder| folder.sync_all()) else { return Ok(()) };
    if Errno::from_io_error(&error).is_some_and(|errno| TRANSIENT.contains(&errno)) {
        return Err(error);
    }
    let folder = folder.display();
    WARNING.call_once(|| {
        tracing::warn!(
            "cannot sync {folder}: {error}. After a power failure, its files may be older versions"
        );
    });
    Ok(())
}

/// Windows flushes renames by itself.
#[cfg(windows)]
pub(crate) fn sync_folder(_folder: &Path) -> io::Result<()> {
    Ok(())
}
