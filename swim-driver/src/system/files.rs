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

/// An exclusive lock on a file, until this is dropped or the process ends.
#[derive(Debug)]
pub(crate) struct FileLock {
    pub(crate) file: File,
    #[cfg(unix)]
    process: crate::process::Process,
}

impl FileLock {
    /// Returns `None` if the file is locked already.
    #[cfg(unix)]
    pub(crate) fn try_new(file: &Path) -> io::Result<Option<Self>> {
        let file = private().read(true).write(true).create(true).truncate(false).open(file)?;
        match file.try_lock() {
            Ok(()) => Ok(Some(Self { file, process: crate::process::Process::default() })),
            Err(std::fs::TryLockError::WouldBlock) => Ok(None),
            Err(std::fs::TryLockError::Error(error)) => Err(error),
        }
    }

    /// `File::try_lock` would keep others from reading the name of the holder, because locks of Windows are mandatory.
    #[cfg(windows)]
    pub(crate) fn try_new(file: &Path) -> io::Result<Option<Self>> {
        use std::os::windows::fs::OpenOptionsExt;
        const FILE_SHARE_READ: u32 = 1;
        const ERROR_SHARING_VIOLATION: i32 = 32;
        match private()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .share_mode(FILE_SHARE_READ)
            .open(file)
        {
            Err(error) if error.raw_os_error() == Some(ERROR_SHARING_VIOLATION) => Ok(None),
            opened => opened.map(|file| Some(Self { file })),
        }
    }
}

#[cfg(unix)]
impl Drop for FileLock {
    fn drop(&mut self) {
        // Forked processes share the lock. Closing the file would not release it while they live, and unlocking it in
        // one of them would take it from the parent.
        if !self.process.is_forked() {
            let _ = self.file.unlock();
        }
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

/// Does nothing. A rename is flushed with the file.
#[cfg(windows)]
pub(crate) fn sync_folder(_folder: &Path) -> io::Result<()> {
    Ok(())
}
