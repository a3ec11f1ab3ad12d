//! The disk of a member, in place of `std::fs`, with the results and errors that `std::fs` has on Linux.
//!
//! This module is frozen: it gets fixes, and no new features. New tests on Linux use `sim_kernel::run`.
//!
//! Relative paths begin in an empty working folder; `/tmp`, `/var/lib` and `/var/log` exist.
//!
//! A power cut, such as [`Cluster::crash`](crate::Cluster::crash), keeps what was flushed, and any part of later changes. Flush
//! the content of a file with [`File::sync_all`], and a new, renamed or removed name with `File::open(folder)?.sync_all()`.
//!
//! [`run_with_faults`](crate::Cluster::run_with_faults) lets disks fill up and fail. On a full disk, a write may store a part of
//! its bytes before the error. When a flush fails, the data is lost, even if the next flush succeeds: write it again.

pub(crate) mod disk;

use std::ffi::OsString;
use std::fmt;
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::vec;

use crate::host::Host;
use disk::{Disk, Entry, Errno, lock};

/// An open file or folder.
pub struct File {
    host: Arc<Host>,
    entry: Entry,
    options: OpenOptions,
    position: usize,
}

/// How a file is opened, as with [`std::fs::OpenOptions`].
#[derive(Clone, Debug, Default)]
pub struct OpenOptions {
    read: bool,
    write: bool,
    append: bool,
    truncate: bool,
    create: bool,
    create_new: bool,
}

macro_rules! options {
    ($($name:ident)*) => {$(
        /// See the method of the same name of [`std::fs::OpenOptions`].
        pub fn $name(&mut self, $name: bool) -> &mut Self {
            self.$name = $name;
            self
        }
    )*};
}

impl OpenOptions {
    /// Creates options that allow nothing yet.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    options! { read write append truncate create create_new }

    /// Opens a file, or a folder to flush it.
    ///
    /// # Errors
    ///
    /// See [`std::fs::OpenOptions::open`].
    ///
    /// # Panics
    ///
    /// Panics outside the task of a member, as all functions here do.
    pub fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let Self { read, write, append, truncate, create, create_new } = *self;
        let is_valid = if write || append {
            !(append && truncate) || create_new
        } else {
            read && !(truncate || create || create_new)
        };
        if !is_valid {
            return Err(ErrorKind::InvalidInput.into());
        }
        let host = Host::here();
        let entry = host.on_disk(|disk| {
            let entry = if create || create_new {
                disk.open_or_create(path.as_ref(), create_new)?
            } else {
                disk.find(path.as_ref())?
            };
            match &entry {
                Entry::Folder(_) if write || append => return Err(Errno::IsFolder),
                Entry::File(file) if truncate && !create_new => lock(file).set_len(0),
                _ => {}
            }
            Ok(entry)
        })?;
        Ok(File { host, entry, options: self.clone(), position: 0 })
    }
}

impl File {
    /// Opens a file to read it.
    ///
    /// # Errors
    ///
    /// See [`std::fs::File::open`].
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        OpenOptions::new().read(true).open(path)
    }

    /// Opens an empty file to write it.
    ///
    /// # Errors
    ///
    /// See [`std::fs::File::create`].
    pub fn create(path: impl AsRef<Path>) -> io::Result<Self> {
        OpenOptions::new().write(true).create(true).truncate(true).open(path)
    }

    /// See [`OpenOptions`].
    #[must_use]
    pub fn options() -> OpenOptions {
        OpenOptions::new()
    }

    /// Flushes the content of a file, or the names in a folder, so that a power cut keeps them.
    ///
    /// # Errors
    ///
    /// Returns the error of a disk that fails. What was written since the last flush is then lost: write it again.
    pub fn sync_all(&self) -> io::Result<()> {
        self.host.on_disk(|disk| disk.flush(&self.entry))
    }

    /// Flushes as [`sync_all`](Self::sync_all) does.
    ///
    /// # Errors
    ///
    /// See [`sync_all`](Self::sync_all).
    pub fn sync_data(&self) -> io::Result<()> {
        self.sync_all()
    }

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    ///
    /// See [`std::fs::File::set_len`].
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        let Entry::File(file) = &self.entry else { return Err(Errno::Invalid.into()) };
        if !(self.options.write || self.options.append) {
            return Err(Errno::Invalid.into());
        }
        lock(file).set_len(usize::try_from(len).map_err(|_| ErrorKind::FileTooLarge)?);
        Ok(())
    }

    /// Returns the kind and length of the file.
    ///
    /// # Errors
    ///
    /// Always succeeds at present.
    pub fn metadata(&self) -> io::Result<Metadata> {
        Ok(Metadata::of(&self.entry))
    }
}

impl Read for File {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        if !self.options.read {
            return Err(Errno::BadFile.into());
        }
        let Entry::File(file) = &self.entry else { return Err(Errno::IsFolder.into()) };
        let read = lock(file).bytes.get(self.position..).unwrap_or_default().read(buf)?;
        self.position += read;
        Ok(read)
    }
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Entry::File(file) = &self.entry else { return Err(Errno::BadFile.into()) };
        if !(self.options.write || self.options.append) {
            return Err(Errno::BadFile.into());
        }
        if bytes.is_empty() {
            return Ok(0); // keeps the position, also where it appends
        }
        let at = if self.options.append { lock(file).bytes.len() } else { self.position };
        let written = self.host.on_disk(|disk| disk.write(file, at, bytes))?;
        self.position = at + written;
        Ok(written)
    }

    /// Has no effect, as with [`std::fs::File`].
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(by) => Metadata::of(&self.entry).len.checked_add_signed(by),
            SeekFrom::Current(by) => (self.position as u64).checked_add_signed(by),
        };
        let position = position.ok_or(Errno::Invalid)?;
        self.position = usize::try_from(position).map_err(|_| Errno::Invalid)?;
        Ok(position)
    }
}

impl fmt::Debug for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("File")
            .field("options", &self.options)
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

/// See [`std::fs::Metadata`].
#[derive(Clone, Debug)]
pub struct Metadata {
    is_dir: bool,
    len: u64,
}

#[allow(clippy::len_without_is_empty, reason = "as in std")]
impl Metadata {
    fn of(entry: &Entry) -> Self {
        match entry {
            Entry::Folder(_) => Self { is_dir: true, len: 4_096 },
            Entry::File(file) => Self { is_dir: false, len: lock(file).bytes.len() as u64 },
        }
    }

    /// Whether it is a folder.
    #[must_use]
    pub fn is_dir(&self) -> bool {
        self.is_dir
    }

    /// Whether it is a file.
    #[must_use]
    pub fn is_file(&self) -> bool {
        !self.is_dir
    }

    /// Length in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }
}

/// See [`std::fs::read`].
///
/// # Errors
///
/// See there.
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// See [`std::fs::read_to_string`].
///
/// # Errors
///
/// See there.
pub fn read_to_string(path: impl AsRef<Path>) -> io::Result<String> {
    String::from_utf8(read(path)?).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

/// See [`std::fs::write`]: it flushes nothing.
///
/// # Errors
///
/// See there.
pub fn write(path: impl AsRef<Path>, bytes: impl AsRef<[u8]>) -> io::Result<()> {
    File::create(path)?.write_all(bytes.as_ref())
}

/// See [`std::fs::rename`].
///
/// # Errors
///
/// See there.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    Host::here().on_disk(|disk| disk.rename(from.as_ref(), to.as_ref()))
}

/// See [`std::fs::remove_file`].
///
/// # Errors
///
/// See there.
pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    Host::here().on_disk(|disk| disk.remove_file(path.as_ref()))
}

/// See [`std::fs::create_dir`].
///
/// # Errors
///
/// See there.
pub fn create_dir(path: impl AsRef<Path>) -> io::Result<()> {
    Host::here().on_disk(|disk| disk.create_folder(path.as_ref()))
}

/// See [`std::fs::create_dir_all`].
///
/// # Errors
///
/// See there.
pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    fn create(disk: &mut Disk, path: &Path) -> Result<(), Errno> {
        if path.as_os_str().is_empty() {
            return Ok(());
        }
        let mut created = disk.create_folder(path);
        if let (Err(Errno::NotFound), Some(parent)) = (created, path.parent()) {
            create(disk, parent)?;
            created = disk.create_folder(path);
        }
        if matches!(disk.find(path), Ok(Entry::Folder(_))) { Ok(()) } else { created }
    }
    Host::here().on_disk(|disk| create(disk, path.as_ref()))
}

/// See [`std::fs::remove_dir`].
///
/// # Errors
///
/// See there.
pub fn remove_dir(path: impl AsRef<Path>) -> io::Result<()> {
    Host::here().on_disk(|disk| disk.remove_folder(path.as_ref()))
}

/// See [`std::fs::exists`].
///
/// # Errors
///
/// See there.
pub fn exists(path: impl AsRef<Path>) -> io::Result<bool> {
    match metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        found => found.map(|_| true),
    }
}

/// See [`std::fs::metadata`].
///
/// # Errors
///
/// See there.
pub fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    Host::here().on_disk(|disk| disk.find(path.as_ref())).map(|entry| Metadata::of(&entry))
}

/// See [`std::fs::read_dir`]. The names are sorted.
///
/// # Errors
///
/// See there.
pub fn read_dir(folder: impl AsRef<Path>) -> io::Result<vec::IntoIter<io::Result<DirEntry>>> {
    let path = folder.as_ref();
    let names: Vec<OsString> = Host::here().on_disk(|disk| match disk.find(path)? {
        Entry::Folder(folder) => Ok(disk.list(folder).cloned().collect()),
        Entry::File(_) => Err(Errno::NotFolder),
    })?;
    let entries = names.into_iter().map(|name| Ok(DirEntry(path.join(name))));
    Ok(entries.collect::<Vec<_>>().into_iter())
}

/// A file or folder in a folder.
#[derive(Clone, Debug)]
pub struct DirEntry(PathBuf);

impl DirEntry {
    /// Returns the path of the folder with the name of this entry.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.0.clone()
    }

    /// Returns the name without its folder.
    #[must_use]
    pub fn file_name(&self) -> OsString {
        self.0.file_name().unwrap_or_default().into()
    }
}
