//! Notifications about changes of files: `inotify(7)`. Opening and reading a file are not reported.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

use crate::calls::{Answer, Args, Errno, scatter};
use crate::descriptor::{FileId, Kind};
use crate::disk::NodeId;
use crate::host::HostId;
use crate::kernel::Kernel;
use crate::thread::Turn;

/// Default of `/proc/sys/fs/inotify/max_queued_events`.
const QUEUE_MAX: usize = 16_384;
const HEADER: usize = size_of::<libc::inotify_event>();

#[derive(Default)]
pub(crate) struct Inotify {
    /// The number and the mask of each watch.
    watches: BTreeMap<NodeId, (i32, u32)>,
    last_watch: i32,
    queue: VecDeque<Vec<u8>>,
}

/// A change on a disk, for the watches of one node.
pub(crate) struct Notice {
    pub(crate) node: NodeId,
    pub(crate) mask: u32,
    /// The entry that has changed, if the node is its directory. Empty otherwise.
    pub(crate) name: OsString,
    /// Pairs the two halves of a rename.
    pub(crate) cookie: u32,
}

impl Inotify {
    pub(crate) fn readiness(&self) -> i32 {
        if self.queue.is_empty() { 0 } else { libc::EPOLLIN }
    }

    /// Returns the number of bytes to read.
    pub(crate) fn len(&self) -> usize {
        self.queue.iter().map(Vec::len).sum()
    }

    fn push(&mut self, watch: i32, mask: u32, cookie: u32, name: &OsStr) {
        let (watch, mask, cookie, name) = if self.queue.len() < QUEUE_MAX {
            (watch, mask, cookie, name)
        } else {
            (-1, libc::IN_Q_OVERFLOW, 0, OsStr::new(""))
        };
        let length = if name.is_empty() { 0 } else { (name.len() + 1).next_multiple_of(HEADER) };
        let mut event = [watch as u32, mask, cookie, length as u32].map(u32::to_ne_bytes).concat();
        event.extend(name.as_bytes());
        event.resize(HEADER + length, 0);
        // Linux merges an event with an equal one that is last in the queue.
        if self.queue.back() != Some(&event) {
            self.queue.push_back(event);
        }
    }

    fn remove_watch(&mut self, node: NodeId) {
        if let Some((watch, _)) = self.watches.remove(&node) {
            self.push(watch, libc::IN_IGNORED, 0, OsStr::new(""));
        }
    }

    fn handle_notice(&mut self, notice: &Notice) {
        let Some(&(watch, mask)) = self.watches.get(&notice.node) else { return };
        let is_wanted = mask & notice.mask & libc::IN_ALL_EVENTS != 0;
        if is_wanted {
            self.push(watch, notice.mask, notice.cookie, &notice.name);
        }
        if notice.mask == libc::IN_DELETE_SELF || is_wanted && mask & libc::IN_ONESHOT != 0 {
            self.remove_watch(notice.node);
        }
    }
}

impl Kernel {
    fn inotify(&mut self, file: FileId) -> Result<&mut Inotify, Errno> {
        match self.file(file).map(|file| &mut file.kind) {
            Some(Kind::Inotify(inotify)) => Ok(inotify),
            _ => Err(Errno(libc::EINVAL)),
        }
    }

    /// Delivers the changes that a system call has made on the disk of a host.
    pub(crate) fn deliver_notices(&mut self, host: HostId) {
        let disk = &mut self.hosts[host.0].disk;
        if disk.notices.is_empty() {
            return;
        }
        let notices = std::mem::take(&mut disk.notices);
        for file in disk.watchers.clone() {
            let Ok(inotify) = self.inotify(file) else { continue };
            let before = inotify.queue.len();
            for notice in &notices {
                inotify.handle_notice(notice);
            }
            if inotify.queue.len() > before {
                self.notify(file, libc::EPOLLIN);
            }
        }
    }
}

/// `inotify_init(2)`
pub(crate) fn init(kernel: &mut Turn, flags: i32) -> Answer {
    let descriptor = kernel.install(Kind::Inotify(Inotify::default()), flags)?;
    let file = kernel.descriptor(descriptor as i32)?;
    kernel.disk().watchers.push(file);
    Ok(descriptor)
}

/// `inotify_add_watch(2)`
pub(crate) fn add_watch(kernel: &mut Turn, args: Args) -> Answer {
    let file = kernel.descriptor(args.int(0))?;
    let mask = args.0[2] as u32;
    let node = kernel.find_node(libc::AT_FDCWD, &args.path(1)?, mask & libc::IN_DONT_FOLLOW == 0)?;
    if mask & libc::IN_ONLYDIR != 0 && !kernel.disk().is_directory(node) {
        return Err(Errno(libc::ENOTDIR));
    }
    let Inotify { watches, last_watch, .. } = kernel.inotify(file)?;
    if mask & libc::IN_MASK_CREATE != 0 && watches.contains_key(&node) {
        return Err(Errno(libc::EEXIST));
    }
    let (watch, old) = watches.entry(node).or_insert_with(|| {
        *last_watch += 1;
        (*last_watch, 0)
    });
    *old = if mask & libc::IN_MASK_ADD == 0 { mask } else { *old | mask };
    Ok(*watch as usize)
}

/// `inotify_rm_watch(2)`
pub(crate) fn remove_watch(kernel: &mut Turn, args: Args) -> Answer {
    let file = kernel.descriptor(args.int(0))?;
    let inotify = kernel.inotify(file)?;
    let found = inotify.watches.iter().find(|(_, (watch, _))| *watch == args.int(1));
    let node = *found.ok_or(Errno(libc::EINVAL))?.0;
    inotify.remove_watch(node);
    kernel.notify(file, libc::EPOLLIN);
    Ok(0)
}

/// Reads as many whole events as fit.
pub(crate) fn read(kernel: &mut Turn, file: FileId, buffers: &mut [&mut [u8]]) -> Answer {
    let queue = &mut kernel.inotify(file)?.queue;
    if queue.is_empty() {
        return Err(Errno(libc::EAGAIN));
    }
    let room: usize = buffers.iter().map(|buffer| buffer.len()).sum();
    let mut bytes = Vec::new();
    while queue.front().is_some_and(|event| bytes.len() + event.len() <= room) {
        bytes.extend(queue.pop_front().unwrap_or_default());
    }
    if bytes.is_empty() { Err(Errno(libc::EINVAL)) } else { Ok(scatter(&bytes, buffers)) }
}
