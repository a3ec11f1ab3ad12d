//! Calls on open files, whatever they are: disks, pipes, sockets, counters.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;

use crate::descriptor::{FileId, Kind};
use crate::disk::{Content, NodeId};
use crate::gate::real;
use crate::memory::{Answer, Args, Errno, scatter};
use crate::pipe::PipeEnd;
use crate::turn::Turn;
use crate::{counter, random, socket};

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
        Kind::Real(descriptor) => {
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
        Kind::Real(descriptor) => {
            let Some(buffer) = buffers.iter_mut().find(|buffer| !buffer.is_empty()) else { return Ok(0) };
            let (to, length) = (buffer.as_mut_ptr() as usize, buffer.len());
            return real(libc::SYS_pread64, [*descriptor as usize, to, length, position, 0, 0]);
        }
        _ => return Err(Errno(libc::ESPIPE)),
    };
    let data = kernel.disk().data(node)?;
    Ok(scatter(data.bytes.get(position..).unwrap_or_default(), buffers))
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
            let position = if appends { kernel.disk().data(node)?.bytes.len() } else { position };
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
        Kind::Pipe(PipeEnd::Read(_)) | Kind::Random => Err(Errno(libc::EBADF)),
        // A device such as /dev/null: only those are opened for writing.
        Kind::Real(descriptor) => {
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
        Kind::Real(descriptor) => *descriptor,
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

/// `lseek(2)`
pub(crate) fn lseek(kernel: &mut Turn, args: Args) -> Answer {
    let (offset, whence) = (args.0[1] as i64, args.int(2));
    let (node, position) = match &kernel.open(args.int(0))?.1.kind {
        Kind::Disk(open) => (open.node, open.position),
        Kind::Real(descriptor) => {
            return real(libc::SYS_lseek, [*descriptor as usize, args.0[1], args.0[2], 0, 0, 0]);
        }
        _ => return Err(Errno(libc::ESPIPE)),
    };
    let base = match (whence, &kernel.disk().node(node).content) {
        (libc::SEEK_SET, _) => 0,
        (libc::SEEK_CUR, _) => position,
        (libc::SEEK_END, Content::File(data)) => data.bytes.len(),
        _ => return Err(Errno(libc::EINVAL)),
    };
    let new = usize::try_from(base as i64 + offset).map_err(|_| Errno(libc::EINVAL))?;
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
    let length = kernel.disk().data(node)?.bytes.len().max(args.0[2] + args.0[3]);
    kernel.disk().resize(node, length, now)
}

/// `fsync(2)` and `fdatasync(2)`
pub(crate) fn fsync(kernel: &mut Turn, descriptor: i32) -> Answer {
    match &kernel.open(descriptor)?.1.kind {
        Kind::Disk(open) => {
            let node = open.node;
            kernel.wait_for_disk().flush(node)
        }
        Kind::Real(_) => Ok(0),
        _ => Err(Errno(libc::EINVAL)),
    }
}

/// `fchmod(2)`
pub(crate) fn fchmod(kernel: &mut Turn, args: Args) -> Answer {
    let Kind::Disk(open) = &kernel.open(args.int(0))?.1.kind else { return Err(Errno(libc::EROFS)) };
    let node = open.node;
    kernel.disk().node(node).permissions = args.0[1] as u32 & 0o7777;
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
