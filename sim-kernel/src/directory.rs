//! Calls that name a file: its path, from the current directory or from an open one.

use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::clock::{DATE, to_timespec};
use crate::descriptor::Kind;
use crate::disk::{Content, Disk, NodeId, Place};
use crate::file::OpenFile;
use crate::gate::real;
use crate::memory::{Answer, Args, Errno};
use crate::turn::{Turn, Wait};

impl Turn {
    pub(crate) fn disk(&mut self) -> &mut Disk {
        let host = self.host();
        &mut self.hosts[host.0].disk
    }

    /// Waits for the disk to complete a flush, and returns it. No signal interrupts this wait.
    pub(crate) fn wait_for_disk(&mut self) -> &mut Disk {
        let until = self.now + self.disk().latency;
        while self.now < until {
            self.wait(Wait::Time, Some(until));
        }
        self.disk()
    }

    /// Finds a path, from a directory that is open or from the current one (`AT_FDCWD`).
    pub(crate) fn find(&mut self, directory: i32, path: &Path, follow: bool) -> Result<Place, Errno> {
        let start = match directory {
            // The current directory may not exist on this host.
            _ if path.is_absolute() => crate::disk::ROOT,
            libc::AT_FDCWD => {
                let current = self.hosts[self.host().0].current_directory.clone();
                self.disk().find(crate::disk::ROOT, &current, true)?.node.ok_or(Errno(libc::ENOENT))?
            }
            _ => match &self.open(directory)?.1.kind {
                Kind::Disk(open) => open.node,
                _ => return Err(Errno(libc::ENOTDIR)),
            },
        };
        self.disk().find(start, path, follow)
    }

    fn find_node(&mut self, directory: i32, path: &Path, follow: bool) -> Result<NodeId, Errno> {
        self.find(directory, path, follow)?.node.ok_or(Errno(libc::ENOENT))
    }
}

/// `open(2)`
pub(crate) fn open(kernel: &mut Turn, directory: i32, path: &Path, flags: i32, permissions: usize) -> Answer {
    let exclusive = flags & libc::O_CREAT != 0 && flags & libc::O_EXCL != 0;
    if path == Path::new("/dev/urandom") || path == Path::new("/dev/random") {
        return kernel.install(Kind::Random, flags);
    }
    let place = kernel.find(directory, path, flags & libc::O_NOFOLLOW == 0 && !exclusive)?;
    let writes = flags & libc::O_ACCMODE != libc::O_RDONLY;
    let now = kernel.now;
    let node = match place.node {
        Some(_) if exclusive => return Err(Errno(libc::EEXIST)),
        Some(node) => node,
        None if flags & libc::O_CREAT == 0 => return Err(Errno(libc::ENOENT)),
        None => {
            kernel.disk().create(place, Content::File(Default::default()), permissions as u32 & 0o755, now)?
        }
    };
    match &kernel.disk().node(node).content {
        Content::Directory(_) if writes => return Err(Errno(libc::EISDIR)),
        Content::Directory(_) | Content::File(_) => {}
        Content::Link(_) => return Err(Errno(libc::ELOOP)),
        Content::Socket => return Err(Errno(libc::ENXIO)),
        // Devices have no content that could be copied.
        Content::Machine(path) if !writes || path.starts_with("/dev") => {
            let path = c_path(path)?;
            let flags = flags & !libc::O_CREAT | libc::O_CLOEXEC;
            let descriptor = real(libc::SYS_open, [path.as_ptr() as usize, flags as usize, 0, 0, 0, 0])?;
            return kernel.install(Kind::Real(descriptor as i32), flags);
        }
        Content::Machine(_) => {}
    }
    if flags & libc::O_DIRECTORY != 0 && !matches!(kernel.disk().node(node).content, Content::Directory(_)) {
        return Err(Errno(libc::ENOTDIR));
    }
    if flags & libc::O_TRUNC != 0 && writes {
        kernel.disk().resize(node, 0, now)?;
    }
    kernel.install(Kind::Disk(OpenFile::new(node, flags)), flags)
}

fn c_path(path: &Path) -> Result<std::ffi::CString, Errno> {
    std::ffi::CString::new(path.as_os_str().as_bytes()).map_err(|_| Errno(libc::EINVAL))
}

/// `stat(2)`, `lstat(2)` and `fstatat(2)`, with the flags of the last one
pub(crate) fn stat(kernel: &mut Turn, directory: i32, path: &Path, to: Args, flags: i32) -> Answer {
    let node = if path.as_os_str().is_empty() && flags & libc::AT_EMPTY_PATH != 0 {
        match &kernel.open(directory)?.1.kind {
            Kind::Disk(open) => open.node,
            Kind::Real(descriptor) => {
                return real(libc::SYS_fstat, [*descriptor as usize, to.0[0], 0, 0, 0, 0]);
            }
            kind => {
                let kind = match kind {
                    Kind::Tcp(_) | Kind::Udp(_) | Kind::Unix(_) => libc::S_IFSOCK,
                    Kind::Pipe(_) => libc::S_IFIFO,
                    _ => libc::S_IFCHR,
                };
                write_stat(to, kind | 0o600, 0, 0, 0, 1);
                return Ok(0);
            }
        }
    } else {
        kernel.find_node(directory, path, flags & libc::AT_SYMLINK_NOFOLLOW == 0)?
    };
    let found = kernel.disk().node(node);
    let (kind, size) = match &found.content {
        Content::Machine(path) => {
            return real(libc::SYS_lstat, [c_path(path)?.as_ptr() as usize, to.0[0], 0, 0, 0, 0]);
        }
        Content::Directory(_) => (libc::S_IFDIR, 4096),
        Content::File(data) => (libc::S_IFREG, data.bytes.len()),
        Content::Link(target) => (libc::S_IFLNK, target.as_os_str().len()),
        Content::Socket => (libc::S_IFSOCK, 0),
    };
    // Above the numbers that the machine's files have.
    let number = node.0 | 1 << 48;
    write_stat(to, kind | found.permissions, size, number, found.modified, found.links);
    Ok(0)
}

fn write_stat(to: Args, mode: u32, size: usize, number: u64, modified: u64, links: u32) {
    // SAFETY: a zeroed `stat` is valid.
    let mut stat: libc::stat = unsafe { std::mem::zeroed() };
    let time = to_timespec(DATE + modified);
    (stat.st_mode, stat.st_size, stat.st_ino, stat.st_nlink) = (mode, size as i64, number, links.into());
    (stat.st_mtime, stat.st_mtime_nsec) = (time.tv_sec, time.tv_nsec);
    (stat.st_ctime, stat.st_atime) = (time.tv_sec, time.tv_sec);
    (stat.st_blksize, stat.st_blocks) = (4096, size.div_ceil(512) as i64);
    to.write(0, stat);
}

/// `mkdir(2)`
pub(crate) fn mkdir(kernel: &mut Turn, directory: i32, path: &Path, permissions: usize) -> Answer {
    let place = kernel.find(directory, path, false)?;
    let now = kernel.now;
    kernel.disk().create_directory(place, permissions as u32 & 0o755, now)
}

/// `unlink(2)`, `rmdir(2)` and `unlinkat(2)`
pub(crate) fn remove(kernel: &mut Turn, directory: i32, path: &Path, flags: i32) -> Answer {
    let place = kernel.find(directory, path, false)?;
    let now = kernel.now;
    kernel.disk().remove(place, flags & libc::AT_REMOVEDIR != 0, now)
}

/// `rename(2)` and `renameat2(2)`
pub(crate) fn rename(kernel: &mut Turn, from: (i32, &Path), to: (i32, &Path), flags: u32) -> Answer {
    let (from, to) = (kernel.find(from.0, from.1, false)?, kernel.find(to.0, to.1, false)?);
    match flags {
        0 => {}
        libc::RENAME_NOREPLACE if to.node.is_some() => return Err(Errno(libc::EEXIST)),
        libc::RENAME_NOREPLACE => {}
        _ => return Err(Errno(libc::EINVAL)),
    }
    let now = kernel.now;
    kernel.disk().rename(from, to, now)
}

/// `link(2)`
pub(crate) fn link(kernel: &mut Turn, from: (i32, &Path), to: (i32, &Path), flags: i32) -> Answer {
    let node = kernel.find_node(from.0, from.1, flags & libc::AT_SYMLINK_FOLLOW != 0)?;
    let to = kernel.find(to.0, to.1, false)?;
    let now = kernel.now;
    kernel.disk().link(node, to, now)
}

/// `symlink(2)`
pub(crate) fn symlink(kernel: &mut Turn, target: PathBuf, directory: i32, path: &Path) -> Answer {
    let place = kernel.find(directory, path, false)?;
    let now = kernel.now;
    kernel.disk().create(place, Content::Link(target), 0o777, now).map(|_| 0)
}

/// `readlink(2)`
pub(crate) fn readlink(kernel: &mut Turn, directory: i32, path: &Path, buffer: &mut [u8]) -> Answer {
    let node = kernel.find_node(directory, path, false)?;
    let Content::Link(target) = &kernel.disk().node(node).content else { return Err(Errno(libc::EINVAL)) };
    Ok(crate::memory::scatter(target.as_os_str().as_bytes(), &mut [buffer]))
}

/// `access(2)`: programs run as root, who may do everything.
pub(crate) fn access(kernel: &mut Turn, directory: i32, path: &Path) -> Answer {
    kernel.find_node(directory, path, true).map(|_| 0)
}

/// `chmod(2)`
pub(crate) fn chmod(kernel: &mut Turn, directory: i32, path: &Path, permissions: usize) -> Answer {
    let node = kernel.find_node(directory, path, true)?;
    kernel.disk().node(node).permissions = permissions as u32 & 0o7777;
    Ok(0)
}

/// `truncate(2)`
pub(crate) fn truncate(kernel: &mut Turn, path: &Path, length: usize) -> Answer {
    let node = kernel.find_node(libc::AT_FDCWD, path, true)?;
    let now = kernel.now;
    kernel.disk().resize(node, length, now)
}

/// `getcwd(2)`
pub(crate) fn getcwd(kernel: &mut Turn, buffer: &mut [u8]) -> Answer {
    let mut path = kernel.hosts[kernel.host().0].current_directory.as_os_str().as_bytes().to_vec();
    path.push(0);
    if path.len() > buffer.len() {
        return Err(Errno(libc::ERANGE));
    }
    Ok(crate::memory::scatter(&path, &mut [buffer]))
}

/// `chdir(2)`
pub(crate) fn chdir(kernel: &mut Turn, path: &Path) -> Answer {
    let node = kernel.find_node(libc::AT_FDCWD, path, true)?;
    if !matches!(kernel.disk().node(node).content, Content::Directory(_)) {
        return Err(Errno(libc::ENOTDIR));
    }
    let host = kernel.host();
    let current = &mut kernel.hosts[host.0].current_directory;
    *current = current.join(path);
    Ok(0)
}
