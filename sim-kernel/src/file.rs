//! Calls on open files of any kind, and calls that name a file by its path.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::calls::{Answer, Args, Errno};
use crate::clock::{DATE, from_timespec, to_timespec};
use crate::crash::Point;
use crate::descriptor::{File, FileId, Kind};
use crate::disk::{Content, Device, Directory, Disk, NodeId, Place};
use crate::gate::real;
use crate::pipe::PipeEnd;
use crate::thread::{Turn, Wait};
use crate::{counter, inotify, random, socket};

/// A file or directory on a simulated disk.
pub(crate) struct OpenFile {
    pub(crate) node: NodeId,
    flags: i32,
    position: usize,
    /// The names in a directory, as they were when it was first read.
    names: Option<Vec<(OsString, NodeId)>>,
}

impl OpenFile {
    pub(crate) fn new(node: NodeId, flags: i32) -> Self {
        Self { node, flags, position: 0, names: None }
    }

    pub(crate) fn flags(&self) -> i32 {
        self.flags & (libc::O_ACCMODE | libc::O_APPEND)
    }
}

/// `read(2)` and `readv(2)`
pub(crate) fn read(kernel: &mut Turn, descriptor: i32, buffers: &mut [&mut [u8]]) -> Answer {
    let (id, file) = kernel.open(descriptor)?;
    let nonblocking = file.nonblocking;
    match &mut file.kind {
        Kind::Tcp(_) | Kind::Udp(_) | Kind::Unix(_) => {
            socket::receive(kernel, descriptor, buffers, 0, (0, 0)).map(|(length, _)| length)
        }
        Kind::Counter(_) => {
            kernel.until_ready(id, None, nonblocking, |kernel| counter::read_counter(kernel, id, buffers))
        }
        Kind::Timer(_) => {
            kernel.until_ready(id, None, nonblocking, |kernel| counter::read_timer(kernel, id, buffers))
        }
        Kind::Inotify(_) => {
            kernel.until_ready(id, None, nonblocking, |kernel| inotify::read(kernel, id, buffers))
        }
        Kind::Pipe(PipeEnd::Read(pipe)) => {
            let pipe = *pipe;
            kernel.until_ready(id, None, nonblocking, |kernel| kernel.read_pipe(pipe, buffers, false))
        }
        Kind::Disk(open) => {
            let position = open.position;
            let length = read_at(kernel, descriptor, buffers, position)?;
            if let Kind::Disk(open) = &mut kernel.open(descriptor)?.1.kind {
                open.position += length;
            }
            Ok(length)
        }
        Kind::Pipe(PipeEnd::Write(_)) => Err(Errno(libc::EBADF)),
        Kind::Epoll(_) => Err(Errno(libc::EINVAL)),
        Kind::Console => Ok(0),
        Kind::Random => buffers.iter_mut().map(|buffer| random::getrandom(kernel, buffer)).sum(),
        Kind::Real(descriptor, _) => {
            let descriptor = *descriptor as usize;
            let Some(buffer) = buffers.iter_mut().find(|buffer| !buffer.is_empty()) else { return Ok(0) };
            real(libc::SYS_read, [descriptor, buffer.as_mut_ptr() as usize, buffer.len(), 0, 0, 0])
        }
    }
}

/// `pread(2)` and `preadv(2)`
pub(crate) fn read_at(
    kernel: &mut Turn,
    descriptor: i32,
    buffers: &mut [&mut [u8]],
    position: usize,
) -> Answer {
    let node = match &kernel.open(descriptor)?.1.kind {
        Kind::Disk(open) if open.flags & libc::O_ACCMODE == libc::O_WRONLY => return Err(Errno(libc::EBADF)),
        Kind::Disk(open) => open.node,
        Kind::Real(descriptor, _) => {
            let Some(buffer) = buffers.iter_mut().find(|buffer| !buffer.is_empty()) else { return Ok(0) };
            let (to, length) = (buffer.as_mut_ptr() as usize, buffer.len());
            return real(libc::SYS_pread64, [*descriptor as usize, to, length, position, 0, 0]);
        }
        _ => return Err(Errno(libc::ESPIPE)),
    };
    let data = kernel.disk().data(node)?;
    Ok(data.read(position, buffers))
}

/// `write(2)` and `writev(2)`
pub(crate) fn write(kernel: &mut Turn, descriptor: i32, bytes: &[u8]) -> Answer {
    let host = kernel.host();
    let (id, file) = kernel.open(descriptor)?;
    let nonblocking = file.nonblocking;
    match &file.kind {
        Kind::Tcp(_) | Kind::Udp(_) | Kind::Unix(_) => socket::send(kernel, descriptor, bytes, 0, (0, 0)),
        Kind::Counter(_) => {
            kernel.until_ready(id, None, nonblocking, |kernel| counter::write_counter(kernel, id, bytes))
        }
        Kind::Pipe(PipeEnd::Write(pipe)) => {
            let pipe = *pipe;
            write_all(kernel, id, nonblocking, bytes, |kernel, rest| kernel.write_pipe(pipe, rest))
        }
        Kind::Disk(open) => {
            let (node, position, appends) = (open.node, open.position, open.flags & libc::O_APPEND != 0);
            let position = if appends { kernel.disk().data(node)?.len() } else { position };
            let length = write_at(kernel, descriptor, bytes, position)?;
            if let Kind::Disk(open) = &mut kernel.open(descriptor)?.1.kind {
                open.position = position + length;
            }
            Ok(length)
        }
        Kind::Console => {
            kernel.print(host, bytes);
            Ok(bytes.len())
        }
        Kind::Timer(_) | Kind::Epoll(_) => Err(Errno(libc::EINVAL)),
        Kind::Pipe(PipeEnd::Read(_)) | Kind::Random | Kind::Inotify(_) => Err(Errno(libc::EBADF)),
        // A device such as /dev/null: only those are opened for writing.
        Kind::Real(descriptor, _) => {
            real(libc::SYS_write, [*descriptor as usize, bytes.as_ptr() as usize, bytes.len(), 0, 0, 0])
        }
    }
}

/// `pwrite(2)` and `pwritev(2)`
pub(crate) fn write_at(kernel: &mut Turn, descriptor: i32, bytes: &[u8], position: usize) -> Answer {
    let now = kernel.now;
    let Kind::Disk(open) = &kernel.open(descriptor)?.1.kind else { return Err(Errno(libc::ESPIPE)) };
    let (node, flags) = (open.node, open.flags);
    if flags & libc::O_ACCMODE == libc::O_RDONLY {
        return Err(Errno(libc::EBADF));
    }
    let length = kernel.disk().write(node, position, bytes, now)?;
    // `O_SYNC` includes this bit.
    if flags & libc::O_DSYNC != 0 {
        kernel.wait_for_disk().flush(node)?;
    }
    Ok(length)
}

/// Writes until nothing is left, or as much as fits if the file does not block.
fn write_all(
    kernel: &mut Turn,
    file: FileId,
    nonblocking: bool,
    bytes: &[u8],
    mut write: impl FnMut(&mut Turn, &[u8]) -> Answer,
) -> Answer {
    let mut written = 0;
    let result = kernel.until_ready(file, None, nonblocking, |kernel| {
        written += write(kernel, &bytes[written..])?;
        if written < bytes.len() { Err(Errno(libc::EAGAIN)) } else { Ok(written) }
    });
    if written > 0 { Ok(written) } else { result }
}

/// `mmap(2)` of a file. Memory without one does not come here.
pub(crate) fn mmap(kernel: &mut Turn, args: Args) -> Answer {
    let (access, flags) = (args.int(2), args.int(3));
    let writes_file = access & libc::PROT_WRITE != 0 && flags & libc::MAP_SHARED != 0;
    let descriptor = match &kernel.open(args.int(4))?.1.kind {
        Kind::Real(descriptor, _) => *descriptor,
        Kind::Disk(open) if writes_file && open.flags & libc::O_ACCMODE != libc::O_RDWR => {
            return Err(Errno(libc::EACCES));
        }
        Kind::Disk(open) => {
            let node = open.node;
            kernel.disk().data(node)?.map()?
        }
        _ => return Err(Errno(libc::ENODEV)),
    };
    let [address, length, _, _, _, offset] = args.0;
    real(libc::SYS_mmap, [address, length, access as usize, flags as usize, descriptor as usize, offset])
}

/// Returns the position in a file from which `SEEK_SET`, `SEEK_CUR` or `SEEK_END` counts.
pub(crate) fn origin(kernel: &mut Turn, descriptor: i32, whence: i32) -> Answer {
    let (node, position) = match &kernel.open(descriptor)?.1.kind {
        Kind::Disk(open) => (open.node, open.position),
        Kind::Real(descriptor, node) => (*node, real_position(*descriptor)),
        _ => return Err(Errno(libc::ESPIPE)),
    };
    match (whence, &kernel.disk().node(node).content) {
        (libc::SEEK_SET, _) => Ok(0),
        (libc::SEEK_CUR, _) => Ok(position),
        (libc::SEEK_END, Content::File(data)) => Ok(data.len()),
        (libc::SEEK_END, Content::Machine(path)) => {
            path.metadata().map(|metadata| metadata.len() as usize).map_err(|_| Errno(libc::EIO))
        }
        _ => Err(Errno(libc::EINVAL)),
    }
}

fn real_position(descriptor: i32) -> usize {
    real(libc::SYS_lseek, [descriptor as usize, 0, libc::SEEK_CUR as usize, 0, 0, 0]).unwrap_or_default()
}

/// `lseek(2)`
pub(crate) fn lseek(kernel: &mut Turn, args: Args) -> Answer {
    if let Kind::Real(descriptor, _) = &kernel.open(args.int(0))?.1.kind {
        return real(libc::SYS_lseek, [*descriptor as usize, args.0[1], args.0[2], 0, 0, 0]);
    }
    let base = origin(kernel, args.int(0), args.int(2))?;
    let new = usize::try_from(base as i64 + args.0[1] as i64).map_err(|_| Errno(libc::EINVAL))?;
    if let Kind::Disk(open) = &mut kernel.open(args.int(0))?.1.kind {
        // A directory is read again from its beginning.
        (open.position, open.names) = (new, None);
    }
    Ok(new)
}

/// `ftruncate(2)`
pub(crate) fn ftruncate(kernel: &mut Turn, args: Args) -> Answer {
    let now = kernel.now;
    let Kind::Disk(open) = &kernel.open(args.int(0))?.1.kind else { return Err(Errno(libc::EINVAL)) };
    let (node, length) = (open.node, args.0[1]);
    if open.flags & libc::O_ACCMODE == libc::O_RDONLY || (length as i64) < 0 {
        return Err(Errno(libc::EINVAL));
    }
    kernel.disk().resize(node, length, now)
}

/// `fallocate(2)`, without its flags: a file that is at least as long
pub(crate) fn fallocate(kernel: &mut Turn, args: Args) -> Answer {
    let now = kernel.now;
    let Kind::Disk(open) = &kernel.open(args.int(0))?.1.kind else { return Err(Errno(libc::ENODEV)) };
    if args.int(1) != 0 {
        return Err(Errno(libc::EOPNOTSUPP));
    }
    let node = open.node;
    let length = kernel.disk().data(node)?.len().max(args.0[2] + args.0[3]);
    kernel.disk().resize(node, length, now)
}

/// `fsync(2)` and `fdatasync(2)`
pub(crate) fn fsync(kernel: &mut Turn, descriptor: i32) -> Answer {
    match &kernel.open(descriptor)?.1.kind {
        Kind::Disk(open) => {
            let node = open.node;
            kernel.wait_for_disk().flush(node)
        }
        Kind::Real(..) => Ok(0),
        _ => Err(Errno(libc::EINVAL)),
    }
}

/// `fchmod(2)`
pub(crate) fn fchmod(kernel: &mut Turn, args: Args) -> Answer {
    let node = kernel.open(args.int(0))?.1.kind.node().ok_or(Errno(libc::EROFS))?;
    kernel.disk().set_permissions(node, args.0[1] as u32);
    Ok(0)
}

/// `getdents64(2)`
pub(crate) fn getdents(kernel: &mut Turn, args: Args) -> Answer {
    const NAME: usize = 19; // where the name begins in a `linux_dirent64`
    let buffer = args.buffer(1, 2)?;
    let Kind::Disk(open) = &mut kernel.open(args.int(0))?.1.kind else { return Err(Errno(libc::ENOTDIR)) };
    let (node, position, names) = (open.node, open.position, open.names.take());
    let names = match names {
        Some(names) => names,
        None => {
            let mut names = vec![(".".into(), node), ("..".into(), node)];
            names.extend(kernel.disk().list(node)?);
            names
        }
    };
    let (mut filled, mut next) = (0, position);
    for (name, node) in names.iter().skip(position) {
        let length = (NAME + name.len() + 1).next_multiple_of(8);
        let Some(entry) = buffer.get_mut(filled..filled + length) else { break };
        let kind = match &kernel.disk().node(*node).content {
            Content::Directory(_) => libc::DT_DIR,
            Content::File(_) | Content::Machine(_) => libc::DT_REG,
            Content::Special(..) => libc::DT_UNKNOWN,
            Content::Link(_) => libc::DT_LNK,
            Content::Socket => libc::DT_SOCK,
        };
        next += 1;
        entry.fill(0);
        entry[..8].copy_from_slice(&(node.0 | 1 << 48).to_ne_bytes());
        entry[8..16].copy_from_slice(&next.to_ne_bytes());
        entry[16..18].copy_from_slice(&(length as u16).to_ne_bytes());
        entry[18] = kind;
        entry[NAME..NAME + name.len()].copy_from_slice(name.as_bytes());
        filled += length;
    }
    if filled == 0 && next < names.len() {
        return Err(Errno(libc::EINVAL));
    }
    if let Kind::Disk(open) = &mut kernel.open(args.int(0))?.1.kind {
        (open.position, open.names) = (next, Some(names));
    }
    Ok(filled)
}

impl Turn {
    pub(crate) fn disk(&mut self) -> &mut Disk {
        let host = self.host();
        &mut self.hosts[host.0].disk
    }

    /// Lets an open file of the machine continue in the host's copy, if the host has made one since.
    pub(crate) fn follow_copy(&mut self, file: FileId) {
        let Some(&mut File { host, kind: Kind::Real(descriptor, node), .. }) = self.file(file) else {
            return;
        };
        if let Content::File(_) = self.hosts[host.0].disk.node(node).content
            && let Some(open) = self.file(file)
        {
            let position = real_position(descriptor);
            open.kind = Kind::Disk(OpenFile { position, ..OpenFile::new(node, libc::O_RDONLY) });
            let _ = real(libc::SYS_close, [descriptor as usize, 0, 0, 0, 0, 0]);
        }
    }

    /// Waits for the disk to complete a flush, and returns it. No signal interrupts this wait.
    pub(crate) fn wait_for_disk(&mut self) -> &mut Disk {
        self.pass(Point::Flush);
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

    pub(crate) fn find_node(&mut self, directory: i32, path: &Path, follow: bool) -> Result<NodeId, Errno> {
        self.find(directory, path, follow)?.node.ok_or(Errno(libc::ENOENT))
    }
}

/// `open(2)`
pub(crate) fn open(kernel: &mut Turn, directory: i32, path: &Path, flags: i32, permissions: usize) -> Answer {
    let exclusive = flags & libc::O_CREAT != 0 && flags & libc::O_EXCL != 0;
    let place = kernel.find(directory, path, flags & libc::O_NOFOLLOW == 0 && !exclusive)?;
    // Linux also truncates a file that is opened for reading.
    let writes = flags & libc::O_ACCMODE != libc::O_RDONLY || flags & libc::O_TRUNC != 0;
    let now = kernel.now;
    let exists = place.node.is_some();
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
        Content::Machine(_) | Content::Special(..) if flags & libc::O_DIRECTORY != 0 => {
            return Err(Errno(libc::ENOTDIR));
        }
        Content::Special(_, Device::Random) => return kernel.install(Kind::Random, flags),
        Content::Special(_, Device::Console) => return kernel.install(Kind::Console, flags),
        Content::Special(_, Device::Absent) => return Err(Errno(libc::ENXIO)),
        Content::Special(path, Device::Stateless) => {
            let descriptor = open_real(path, flags & libc::O_ACCMODE)?;
            return kernel.install(Kind::Real(descriptor, node), flags);
        }
        Content::Machine(path) if !writes => {
            let descriptor = open_real(path, libc::O_RDONLY)?;
            return kernel.install(Kind::Real(descriptor, node), flags);
        }
        // From now on the host has its own copy.
        Content::Machine(_) => _ = kernel.disk().data(node)?,
    }
    if flags & libc::O_DIRECTORY != 0 && !matches!(kernel.disk().node(node).content, Content::Directory(_)) {
        return Err(Errno(libc::ENOTDIR));
    }
    if flags & libc::O_TRUNC != 0 && exists {
        kernel.disk().resize(node, 0, now)?;
    }
    kernel.install(Kind::Disk(OpenFile::new(node, flags)), flags)
}

/// Opens a file of the machine. No flag of the program reaches the real kernel.
fn open_real(path: &Path, access: i32) -> Result<i32, Errno> {
    let path = c_path(path)?;
    let flags = access | libc::O_CLOEXEC | libc::O_NOFOLLOW;
    real(libc::SYS_open, [path.as_ptr() as usize, flags as usize, 0, 0, 0, 0])
        .map(|descriptor| descriptor as i32)
}

fn c_path(path: &Path) -> Result<std::ffi::CString, Errno> {
    std::ffi::CString::new(path.as_os_str().as_bytes()).map_err(|_| Errno(libc::EINVAL))
}

/// `stat(2)`, `lstat(2)` and `fstatat(2)`, with the flags of the last one
pub(crate) fn stat(kernel: &mut Turn, directory: i32, path: &Path, to: Args, flags: i32) -> Answer {
    let node = if path.as_os_str().is_empty() && flags & libc::AT_EMPTY_PATH != 0 {
        match &kernel.open(directory)?.1.kind {
            Kind::Disk(open) => open.node,
            Kind::Real(descriptor, _) => {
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
        Content::Machine(path) | Content::Special(path, _) => {
            return real(libc::SYS_lstat, [c_path(path)?.as_ptr() as usize, to.0[0], 0, 0, 0, 0]);
        }
        Content::Directory(_) => (libc::S_IFDIR, 4096),
        Content::File(data) => (libc::S_IFREG, data.len()),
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
    let time = to_timespec(DATE.wrapping_add(modified));
    (stat.st_mode, stat.st_size, stat.st_ino, stat.st_nlink) = (mode, size as i64, number, links.into());
    (stat.st_mtime, stat.st_mtime_nsec) = (time.tv_sec, time.tv_nsec);
    (stat.st_ctime, stat.st_atime) = (time.tv_sec, time.tv_sec);
    (stat.st_blksize, stat.st_blocks) = (4096, size.div_ceil(512) as i64);
    to.write(0, stat);
}

/// `statfs(2)` and `fstatfs(2)`: a host has one file system, which calls itself ext4.
pub(crate) fn statfs(kernel: &mut Turn, args: Args) -> Answer {
    const BLOCK: u64 = 4096;
    // SAFETY: a zeroed `statfs` is valid.
    let mut status: libc::statfs = unsafe { std::mem::zeroed() };
    let free = kernel.disk().free / BLOCK;
    status.f_type = libc::EXT4_SUPER_MAGIC;
    (status.f_bsize, status.f_frsize, status.f_namelen) = (BLOCK as i64, BLOCK as i64, 255);
    (status.f_blocks, status.f_bfree, status.f_bavail) = (free.max((1 << 40) / BLOCK), free, free);
    (status.f_files, status.f_ffree) = (1 << 26, 1 << 26);
    args.write(1, status);
    Ok(0)
}

/// `mkdir(2)`
pub(crate) fn mkdir(kernel: &mut Turn, directory: i32, path: &Path, permissions: usize) -> Answer {
    let place = kernel.find(directory, path, false)?;
    let now = kernel.now;
    let content = Content::Directory(Directory::new(place.directory, None));
    kernel.disk().create(place, content, permissions as u32 & 0o755, now).map(|_| 0)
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
    Ok(crate::calls::scatter(target.as_os_str().as_bytes(), &mut [buffer]))
}

/// `access(2)`: programs run as root, who may do everything.
pub(crate) fn access(kernel: &mut Turn, directory: i32, path: &Path) -> Answer {
    kernel.find_node(directory, path, true).map(|_| 0)
}

/// `chmod(2)`
pub(crate) fn chmod(kernel: &mut Turn, directory: i32, path: &Path, permissions: usize) -> Answer {
    let node = kernel.find_node(directory, path, true)?;
    kernel.disk().set_permissions(node, permissions as u32);
    Ok(0)
}

/// `utimensat(2)` and its predecessors. `path` begins with the path, or with null for the descriptor itself. Files have no separate
/// time of access.
pub(crate) fn set_modified(
    kernel: &mut Turn,
    directory: i32,
    path: Args,
    time: Option<libc::timespec>,
    flags: i32,
) -> Answer {
    let node = match path.path(0) {
        Ok(path) => kernel.find_node(directory, &path, flags & libc::AT_SYMLINK_NOFOLLOW == 0)?,
        Err(_) => match &kernel.open(directory)?.1.kind {
            Kind::Disk(open) => open.node,
            // Such as a file of the machine, which stays as it is.
            _ => return Ok(0),
        },
    };
    let modified = match time {
        Some(time) if time.tv_nsec == libc::UTIME_OMIT => return Ok(0),
        Some(time) if time.tv_nsec != libc::UTIME_NOW => {
            from_timespec(libc::timespec { tv_sec: time.tv_sec.max(0), ..time })?.wrapping_sub(DATE)
        }
        _ => kernel.now,
    };
    // Copies a file of the machine.
    let _ = kernel.disk().data(node);
    kernel.disk().node(node).modified = modified;
    kernel.disk().report(node, libc::IN_ATTRIB);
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
    Ok(crate::calls::scatter(&path, &mut [buffer]))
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
