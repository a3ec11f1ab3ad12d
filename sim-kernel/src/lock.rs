//! Advisory file locks: `flock(2)`, and the record locks of `fcntl(2)`.

use std::ops::Range;

use crate::calls::{Answer, Args, Errno};
use crate::descriptor::FileId;
use crate::disk::NodeId;
use crate::host::HostId;
use crate::kernel::Kernel;
use crate::thread::{Turn, Wait};

#[derive(Clone)]
pub(crate) struct Lock {
    /// The open file through which it was taken.
    file: FileId,
    node: (HostId, NodeId),
    family: Family,
    range: Range<i64>,
    is_exclusive: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Family {
    /// `flock`, which ignores record locks.
    Whole,
    /// A record lock of the process, which never conflicts with another such lock: a host has one process.
    Process,
    /// A record lock of an open file description.
    Description,
}

impl Lock {
    fn has_same_owner(&self, other: &Self) -> bool {
        self.node == other.node
            && self.family == other.family
            && (self.family == Family::Process || self.file == other.file)
    }

    fn conflicts(&self, other: &Self) -> bool {
        self.node == other.node
            && !self.has_same_owner(other)
            && (self.family == Family::Whole) == (other.family == Family::Whole)
            && (self.is_exclusive || other.is_exclusive)
            && self.range.start < other.range.end
            && other.range.start < self.range.end
    }
}

impl Kernel {
    /// Releases the locks of a file that is closed.
    pub(crate) fn release_locks(&mut self, file: FileId) {
        if self.locks.extract_if(.., |lock| lock.file == file).count() > 0 {
            self.wake(|wait| *wait == Wait::Lock, usize::MAX);
        }
    }

    /// Removes the range of a lock from the locks of its owner.
    fn unlock(&mut self, lock: &Lock) {
        let own: Vec<_> = self.locks.extract_if(.., |other| lock.has_same_owner(other)).collect();
        for other in own {
            let before = other.range.start..other.range.end.min(lock.range.start);
            let after = other.range.start.max(lock.range.end)..other.range.end;
            for range in [before, after].into_iter().filter(|range| !range.is_empty()) {
                self.locks.push(Lock { range, ..other.clone() });
            }
        }
        self.wake(|wait| *wait == Wait::Lock, usize::MAX);
    }
}

fn acquire(kernel: &mut Turn, lock: Lock, waits: bool) -> Answer {
    while kernel.locks.iter().any(|other| other.conflicts(&lock)) {
        if !waits {
            return Err(Errno(libc::EAGAIN));
        }
        kernel.wait_unless_signalled(Wait::Lock, None)?;
    }
    kernel.unlock(&lock);
    kernel.locks.push(lock);
    Ok(0)
}

/// Returns the host and node of an open file. None for a pipe or a socket, whose lock is always free.
fn node_of(kernel: &mut Turn, file: FileId) -> Option<(HostId, NodeId)> {
    let file = kernel.file(file)?;
    Some((file.host, file.kind.node()?))
}

/// `flock(2)`
pub(crate) fn flock(kernel: &mut Turn, args: Args) -> Answer {
    let file = kernel.descriptor(args.int(0))?;
    let operation = args.int(1) & !libc::LOCK_NB;
    if !matches!(operation, libc::LOCK_SH | libc::LOCK_EX | libc::LOCK_UN) {
        return Err(Errno(libc::EINVAL));
    }
    let Some(node) = node_of(kernel, file) else { return Ok(0) };
    let lock = Lock {
        file,
        node,
        family: Family::Whole,
        range: 0..i64::MAX,
        is_exclusive: operation == libc::LOCK_EX,
    };
    // A conversion is not atomic: the old lock goes first.
    kernel.unlock(&lock);
    if operation == libc::LOCK_UN { Ok(0) } else { acquire(kernel, lock, args.int(1) & libc::LOCK_NB == 0) }
}

/// The commands of `fcntl(2)` for record locks
pub(crate) fn fcntl(kernel: &mut Turn, file: FileId, args: Args) -> Answer {
    let command = args.int(1);
    let mut request: libc::flock = args.read(2).ok_or(Errno(libc::EFAULT))?;
    let is_query = matches!(command, libc::F_GETLK | libc::F_OFD_GETLK);
    let kind = i32::from(std::mem::replace(&mut request.l_type, libc::F_UNLCK as i16));
    if let Some(node) = node_of(kernel, file) {
        let start = crate::file::origin(kernel, args.int(0), request.l_whence.into())? as i64;
        let start = start.saturating_add(request.l_start);
        let end = if request.l_len == 0 { i64::MAX } else { start.saturating_add(request.l_len) };
        let family = if command >= libc::F_OFD_GETLK { Family::Description } else { Family::Process };
        let range = start.min(end)..start.max(end);
        let lock = Lock { file, node, family, range, is_exclusive: kind == libc::F_WRLCK };
        if !is_query && kind == libc::F_UNLCK {
            kernel.unlock(&lock);
        } else if !is_query {
            return acquire(kernel, lock, matches!(command, libc::F_SETLKW | libc::F_OFD_SETLKW));
        } else if let Some(other) = kernel.locks.iter().find(|other| other.conflicts(&lock)) {
            request.l_type = if other.is_exclusive { libc::F_WRLCK } else { libc::F_RDLCK } as i16;
            request.l_whence = libc::SEEK_SET as i16;
            request.l_start = other.range.start;
            request.l_len = if other.range.end == i64::MAX { 0 } else { other.range.end - other.range.start };
            request.l_pid = if other.family == Family::Process { node.0.process_id() } else { -1 };
        }
    }
    if is_query {
        args.write(2, request);
    }
    Ok(0)
}
