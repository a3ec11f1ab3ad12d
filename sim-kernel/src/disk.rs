//! The disk of a host: a tree of files in memory, and what of it survives a loss of power.
//!
//! A host finds the files of the machine that runs the test, and changes copies of them.

use std::collections::{BTreeMap, VecDeque};
use std::ffi::{OsStr, OsString};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Component, Path, PathBuf};

use crate::calls::{Answer, Errno};
use crate::crash::Point;
use crate::data::Data;
use crate::descriptor::FileId;
use crate::inotify::Notice;
use crate::random::Random;

/// Symbolic links that a path may lead through.
const LINKS: usize = 40;
/// Empty at first, because what the machine has there differs from run to run.
const EMPTY: [&str; 5] = ["/tmp", "/var/tmp", "/run", "/dev/shm", "/sys/fs/cgroup"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeId(pub(crate) u64);

pub(crate) const ROOT: NodeId = NodeId(0);

pub(crate) struct Disk {
    nodes: Vec<Node>,
    /// Changes of names that are not on the disk yet, in the order in which they get there.
    journal: Vec<Vec<Change>>,
    /// Free bytes.
    pub(crate) free: u64,
    /// Number of faults that leave no free inode.
    pub(crate) inode_faults: u32,
    /// The next flush fails.
    pub(crate) fails: bool,
    /// Nanoseconds that a flush takes.
    pub(crate) latency: u64,
    /// Kind of change that the current system call has made.
    pub(crate) last_change: Option<Point>,
    /// The inotify instances of the host, and the changes that they have yet to receive.
    pub(crate) watchers: Vec<FileId>,
    pub(crate) notices: Vec<Notice>,
    renames: u32,
}

pub(crate) struct Node {
    pub(crate) content: Content,
    pub(crate) permissions: u32,
    /// Nanoseconds since the run began. It wraps for earlier times.
    pub(crate) modified: u64,
    pub(crate) links: u32,
}

pub(crate) enum Content {
    Directory(Directory),
    File(Data),
    /// A file of the machine, which the host has not changed.
    Machine(PathBuf),
    /// A device, FIFO or socket of the machine.
    Special(PathBuf, Device),
    Link(PathBuf),
    Socket,
}

pub(crate) enum Device {
    /// `/dev/null`, `/dev/zero` and `/dev/full`, whose use cannot change the machine.
    Stateless,
    Random,
    /// `/dev/stdin`, `/dev/stdout` and `/dev/stderr`
    Console,
    /// Fails to open, like a device without a driver.
    Absent,
}

impl Device {
    /// Identifies a device by its numbers, which `null(4)`, `full(4)` and `random(4)` list.
    fn of(metadata: &std::fs::Metadata) -> Self {
        match (
            metadata.file_type().is_char_device(),
            libc::major(metadata.rdev()),
            libc::minor(metadata.rdev()),
        ) {
            (true, 1, 3 | 5 | 7) => Self::Stateless,
            (true, 1, 8 | 9) => Self::Random,
            _ => Self::Absent,
        }
    }
}

pub(crate) struct Directory {
    parent: NodeId,
    /// None is a name that was removed.
    names: BTreeMap<OsString, Option<NodeId>>,
    durable: BTreeMap<OsString, Option<NodeId>>,
    /// The directory of the machine that has the other names.
    machine: Option<PathBuf>,
}

struct Change {
    directory: NodeId,
    name: OsString,
    node: Option<NodeId>,
}

/// Where a path leads.
pub(crate) struct Place {
    pub(crate) directory: NodeId,
    pub(crate) name: OsString,
    pub(crate) node: Option<NodeId>,
}

impl Directory {
    pub(crate) fn new(parent: NodeId, machine: Option<PathBuf>) -> Self {
        Self { parent, names: BTreeMap::new(), durable: BTreeMap::new(), machine }
    }
}

impl Disk {
    pub(crate) fn new() -> Self {
        let mut disk = Self {
            nodes: Vec::new(),
            journal: Vec::new(),
            free: 1 << 40,
            inode_faults: 0,
            fails: false,
            latency: 0,
            last_change: None,
            watchers: Vec::new(),
            notices: Vec::new(),
            renames: 0,
        };
        disk.add(Content::Directory(Directory::new(ROOT, Some("/".into()))), 0o755, 0);
        for path in EMPTY {
            if let Ok(Place { directory, name, .. }) = disk.find(ROOT, Path::new(path), true) {
                let node = disk.add(Content::Directory(Directory::new(directory, None)), 0o1777, 0);
                disk.set_durable(directory, &name, node);
            }
        }
        // Those of the machine are links to the descriptors of the real process.
        for path in ["/dev/stdin", "/dev/stdout", "/dev/stderr"] {
            if let Ok(Place { directory, name, .. }) = disk.find(ROOT, Path::new(path), false) {
                // `stat` reports the character device of this path.
                let node = disk.add(Content::Special("/dev/null".into(), Device::Console), 0o666, 0);
                disk.set_durable(directory, &name, node);
            }
        }
        disk
    }

    pub(crate) fn node(&mut self, id: NodeId) -> &mut Node {
        &mut self.nodes[id.0 as usize]
    }

    fn add(&mut self, content: Content, permissions: u32, modified: u64) -> NodeId {
        self.nodes.push(Node { content, permissions, modified, links: 1 });
        NodeId(self.nodes.len() as u64 - 1)
    }

    fn directory(&mut self, id: NodeId) -> Result<&mut Directory, Errno> {
        match &mut self.node(id).content {
            Content::Directory(directory) => Ok(directory),
            _ => Err(Errno(libc::ENOTDIR)),
        }
    }

    pub(crate) fn is_directory(&mut self, id: NodeId) -> bool {
        self.directory(id).is_ok()
    }

    pub(crate) fn set_permissions(&mut self, id: NodeId, permissions: u32) {
        // Copies a file of the machine, whose own permissions `stat` would report.
        let _ = self.data(id);
        self.node(id).permissions = permissions & 0o7777;
        self.report(id, libc::IN_ATTRIB);
    }

    /// Reports an event to the watches of a node, and of the directories that contain it.
    pub(crate) fn report(&mut self, id: NodeId, mask: u32) {
        if self.watchers.is_empty() {
            return;
        }
        let mask = if self.is_directory(id) { mask | libc::IN_ISDIR } else { mask };
        for (index, node) in self.nodes.iter().enumerate() {
            let Content::Directory(directory) = &node.content else { continue };
            for (name, _) in directory.names.iter().filter(|(_, entry)| **entry == Some(id)) {
                self.notices.push(Notice { node: NodeId(index as u64), mask, name: name.clone(), cookie: 0 });
            }
        }
        self.report_self(id, mask);
    }

    fn report_self(&mut self, node: NodeId, mask: u32) {
        if !self.watchers.is_empty() {
            self.notices.push(Notice { node, mask, name: OsString::new(), cookie: 0 });
        }
    }

    /// Reports to the watches of a directory that an entry has come or gone.
    fn report_entry(&mut self, place: &Place, id: NodeId, mask: u32) {
        if !self.watchers.is_empty() {
            let cookie = if mask & libc::IN_MOVE == 0 { 0 } else { self.renames };
            let mask = if self.is_directory(id) { mask | libc::IN_ISDIR } else { mask };
            self.notices.push(Notice { node: place.directory, mask, name: place.name.clone(), cookie });
        }
    }

    fn set_durable(&mut self, directory: NodeId, name: &OsStr, node: NodeId) {
        if let Ok(directory) = self.directory(directory) {
            directory.names.insert(name.to_owned(), Some(node));
            directory.durable.insert(name.to_owned(), Some(node));
        }
    }

    /// Puts a file on the disk that was always there, with its directories. It replaces a symbolic link.
    pub(crate) fn preset(&mut self, path: &Path, bytes: &[u8]) -> Result<NodeId, Errno> {
        let parents: Vec<_> = path.ancestors().skip(1).collect();
        for parent in parents.into_iter().rev() {
            if let Place { directory, name, node: None } = self.find(ROOT, parent, true)? {
                let node = self.add(Content::Directory(Directory::new(directory, None)), 0o755, 0);
                self.set_durable(directory, &name, node);
            }
        }
        let place = self.find(ROOT, path, false)?;
        if place.node.is_some_and(|node| self.directory(node).is_ok()) {
            return Err(Errno(libc::EISDIR));
        }
        let node = self.add(Content::File(Data::durable(bytes)), 0o644, 0);
        self.set_durable(place.directory, &place.name, node);
        Ok(node)
    }

    /// Gives a process its directory in `/proc`. Its files are those of the real process, until they are preset.
    pub(crate) fn preset_process(&mut self, process: i32) {
        let Ok(Place { node: Some(proc), .. }) = self.find(ROOT, Path::new("/proc"), true) else { return };
        let name = OsString::from(process.to_string());
        let own = self.add(Content::Directory(Directory::new(proc, Some("/proc/self".into()))), 0o555, 0);
        self.set_durable(proc, &name, own);
        let threads = self.add(Content::Directory(Directory::new(own, None)), 0o555, 0);
        self.set_durable(own, "task".as_ref(), threads);
        let link = self.add(Content::Link(name.into()), 0o777, 0);
        self.set_durable(proc, "self".as_ref(), link);
        self.set_durable(proc, "thread-self".as_ref(), link);
    }

    /// Returns the node with a name, from the machine if the host has not seen it yet.
    fn look_up(&mut self, directory: NodeId, name: &OsStr) -> Result<Option<NodeId>, Errno> {
        let found = self.directory(directory)?;
        if let Some(node) = found.names.get(name) {
            return Ok(*node);
        }
        let Some(path) = found.machine.as_ref().map(|machine| machine.join(name)) else { return Ok(None) };
        // The processes of the machine.
        if path.parent() == Some(Path::new("/proc")) && name.as_encoded_bytes().iter().all(u8::is_ascii_digit)
        {
            return Ok(None);
        }
        let Ok(metadata) = std::fs::symlink_metadata(&path) else { return Ok(None) };
        let content = if metadata.is_dir() {
            Content::Directory(Directory::new(directory, Some(path)))
        } else if metadata.is_symlink() {
            Content::Link(std::fs::read_link(path).unwrap_or_default())
        } else if metadata.is_file() {
            Content::Machine(path)
        } else {
            Content::Special(path, Device::of(&metadata))
        };
        let permissions = metadata.mode() & 0o7777;
        let node = self.add(content, permissions, 0);
        self.set_durable(directory, name, node);
        Ok(Some(node))
    }

    /// Follows a path, as `path_resolution(7)` describes.
    pub(crate) fn find(&mut self, start: NodeId, path: &Path, follow: bool) -> Result<Place, Errno> {
        if path.as_os_str().is_empty() {
            return Err(Errno(libc::ENOENT));
        }
        let parts =
            |path: &Path| path.components().map(|part| part.as_os_str().to_owned()).collect::<VecDeque<_>>();
        let (mut rest, mut links) = (parts(path), 0);
        let mut place = Place { directory: start, name: ".".into(), node: Some(start) };
        while let Some(name) = rest.pop_front() {
            let directory = place.node.ok_or(Errno(libc::ENOENT))?;
            let special = match Path::new(&name).components().next() {
                Some(Component::RootDir) => Some(ROOT),
                Some(Component::CurDir) => Some(directory),
                Some(Component::ParentDir) => Some(self.directory(directory)?.parent),
                _ => None,
            };
            if let Some(node) = special {
                self.directory(node)?;
                place = Place { directory: node, name: ".".into(), node: Some(node) };
                continue;
            }
            let node = self.look_up(directory, &name)?;
            if let Some(node) = node
                && (follow || !rest.is_empty())
                && let Content::Link(target) = &self.node(node).content
            {
                links += 1;
                if links > LINKS {
                    return Err(Errno(libc::ELOOP));
                }
                for part in parts(target).into_iter().rev() {
                    rest.push_front(part);
                }
                place = Place { directory, name: ".".into(), node: Some(directory) };
                continue;
            }
            place = Place { directory, name, node };
        }
        Ok(place)
    }

    /// Creates something under a name that is free.
    pub(crate) fn create(
        &mut self,
        place: Place,
        content: Content,
        permissions: u32,
        now: u64,
    ) -> Result<NodeId, Errno> {
        if place.node.is_some() {
            return Err(Errno(libc::EEXIST));
        }
        // As on ext4, an empty file needs only an inode, and a directory also a block.
        if self.inode_faults > 0 || self.free == 0 && matches!(content, Content::Directory(_)) {
            return Err(Errno(libc::ENOSPC));
        }
        let node = self.add(content, permissions, now);
        self.report_entry(&place, node, libc::IN_CREATE);
        self.change(now, vec![Change { directory: place.directory, name: place.name, node: Some(node) }]);
        Ok(node)
    }

    pub(crate) fn remove(&mut self, place: Place, directory: bool, now: u64) -> Answer {
        let node = place.node.ok_or(Errno(libc::ENOENT))?;
        match (self.directory(node).is_ok(), directory) {
            (true, false) => return Err(Errno(libc::EISDIR)),
            (false, true) => return Err(Errno(libc::ENOTDIR)),
            (true, true) if place.name == "." => return Err(Errno(libc::EINVAL)),
            (true, true) if !self.list(node)?.is_empty() => return Err(Errno(libc::ENOTEMPTY)),
            _ => {}
        }
        self.unlink(node);
        self.report_entry(&place, node, libc::IN_DELETE);
        self.change(now, vec![Change { directory: place.directory, name: place.name, node: None }]);
        Ok(0)
    }

    /// Moves a name, in one step that happens whole or not at all.
    pub(crate) fn rename(&mut self, from: Place, to: Place, now: u64) -> Answer {
        let node = from.node.ok_or(Errno(libc::ENOENT))?;
        if to.node == Some(node) {
            return Ok(0);
        }
        let is_directory = self.directory(node).is_ok();
        if let Some(old) = to.node {
            match (is_directory, self.directory(old).is_ok()) {
                (true, false) => return Err(Errno(libc::ENOTDIR)),
                (false, true) => return Err(Errno(libc::EISDIR)),
                (true, true) if !self.list(old)?.is_empty() => return Err(Errno(libc::ENOTEMPTY)),
                _ => self.unlink(old),
            }
        }
        let mut ancestor = to.directory;
        while ancestor != ROOT {
            if ancestor == node {
                return Err(Errno(libc::EINVAL));
            }
            ancestor = self.directory(ancestor)?.parent;
        }
        if let Ok(directory) = self.directory(node) {
            directory.parent = to.directory;
        }
        self.renames += 1;
        self.report_entry(&from, node, libc::IN_MOVED_FROM);
        self.report_entry(&to, node, libc::IN_MOVED_TO);
        self.report_self(node, libc::IN_MOVE_SELF);
        self.change(
            now,
            vec![
                Change { directory: from.directory, name: from.name, node: None },
                Change { directory: to.directory, name: to.name, node: Some(node) },
            ],
        );
        Ok(0)
    }

    pub(crate) fn link(&mut self, node: NodeId, to: Place, now: u64) -> Answer {
        if self.directory(node).is_ok() {
            return Err(Errno(libc::EPERM));
        }
        if to.node.is_some() {
            return Err(Errno(libc::EEXIST));
        }
        self.node(node).links += 1;
        self.report_self(node, libc::IN_ATTRIB);
        self.report_entry(&to, node, libc::IN_CREATE);
        self.change(now, vec![Change { directory: to.directory, name: to.name, node: Some(node) }]);
        Ok(0)
    }

    fn change(&mut self, now: u64, changes: Vec<Change>) {
        for change in &changes {
            if let Ok(directory) = self.directory(change.directory) {
                directory.names.insert(change.name.clone(), change.node);
            }
            self.node(change.directory).modified = now;
        }
        self.journal.push(changes);
        self.last_change = Some(Point::Name);
    }

    fn unlink(&mut self, id: NodeId) {
        if !self.is_directory(id) {
            self.report_self(id, libc::IN_ATTRIB);
        }
        if self.node(id).links == 1 {
            self.report_self(id, libc::IN_DELETE_SELF);
        }
        let node = self.node(id);
        node.links = node.links.saturating_sub(1);
        let size = match &node.content {
            Content::File(data) if node.links == 0 => data.len() as u64,
            _ => 0,
        };
        self.free += size;
    }

    /// Returns the names in a directory, in their order.
    pub(crate) fn list(&mut self, id: NodeId) -> Result<Vec<(OsString, NodeId)>, Errno> {
        if let Some(path) = self.directory(id)?.machine.clone() {
            for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
                self.look_up(id, &entry.file_name())?;
            }
        }
        let names = &self.directory(id)?.names;
        Ok(names.iter().filter_map(|(name, node)| Some((name.clone(), (*node)?))).collect())
    }

    /// Returns the content of a file, for changes. A file of the machine is copied first.
    pub(crate) fn data(&mut self, id: NodeId) -> Result<&mut Data, Errno> {
        if let Content::Machine(path) = &self.node(id).content {
            let bytes = std::fs::read(path).map_err(|_| Errno(libc::EACCES))?;
            self.node(id).content = Content::File(Data::durable(&bytes));
        }
        match &mut self.node(id).content {
            Content::File(data) => {
                data.read_memory();
                Ok(data)
            }
            Content::Directory(_) => Err(Errno(libc::EISDIR)),
            _ => Err(Errno(libc::EINVAL)),
        }
    }

    /// Writes as much as the disk has room for.
    pub(crate) fn write(&mut self, id: NodeId, offset: usize, bytes: &[u8], now: u64) -> Answer {
        let free = self.free as usize;
        let data = self.data(id)?;
        let room = (data.len() + free).saturating_sub(offset);
        if room == 0 && !bytes.is_empty() {
            return Err(Errno(libc::ENOSPC));
        }
        let length = bytes.len().min(room);
        let before = data.len();
        data.write(offset, &bytes[..length]);
        let growth = data.len() - before;
        self.free -= growth as u64;
        self.last_change = Some(Point::Write);
        self.report(id, libc::IN_MODIFY);
        self.node(id).modified = now;
        Ok(length)
    }

    pub(crate) fn resize(&mut self, id: NodeId, length: usize, now: u64) -> Answer {
        let free = self.free as usize;
        let data = self.data(id)?;
        let before = data.len();
        if length > before + free {
            return Err(Errno(libc::ENOSPC));
        }
        data.resize(length);
        self.free = (free + before - length) as u64;
        self.last_change = Some(Point::Write);
        self.report(id, libc::IN_MODIFY);
        self.node(id).modified = now;
        Ok(0)
    }

    /// Brings a file or a directory to the disk. After a failure the kernel takes what it could not write for written, so a second
    /// flush succeeds and saves nothing.
    pub(crate) fn flush(&mut self, id: NodeId) -> Answer {
        if std::mem::take(&mut self.fails) {
            if let Ok(data) = self.data(id) {
                data.fail_flush();
            }
            return Err(Errno(libc::EIO));
        }
        match &mut self.node(id).content {
            Content::File(data) => {
                data.flush();
                // The common file systems write the journal up to the creation of the file, too.
                let names = |changes: &Vec<Change>| changes.iter().any(|change| change.node == Some(id));
                let end = self.journal.iter().position(names).map_or(0, |index| index + 1);
                self.flush_journal(end);
            }
            Content::Directory(_) => self.flush_journal(self.journal.len()),
            _ => {}
        }
        Ok(0)
    }

    /// Brings all files that programs have in their memory to the disk.
    pub(crate) fn flush_mapped(&mut self) -> Answer {
        for id in 0..self.nodes.len() {
            if matches!(&self.nodes[id].content, Content::File(data) if data.is_mapped()) {
                self.flush(NodeId(id as u64))?;
            }
        }
        Ok(0)
    }

    /// Brings all files and names to the disk.
    pub(crate) fn flush_all(&mut self) -> Answer {
        self.flush(ROOT)?;
        for node in &mut self.nodes {
            if let Content::File(data) = &mut node.content {
                data.flush();
            }
        }
        Ok(0)
    }

    fn flush_journal(&mut self, end: usize) {
        for change in self.journal.drain(..end).collect::<Vec<_>>().into_iter().flatten() {
            if let Ok(directory) = self.directory(change.directory) {
                directory.durable.insert(change.name, change.node);
            }
        }
    }

    /// Keeps all unflushed sectors from reaching the disk.
    pub(crate) fn cancel_writes(&mut self) {
        for node in &mut self.nodes {
            if let Content::File(data) = &mut node.content {
                data.fail_flush();
            }
        }
    }

    /// Leaves what a loss of power leaves: names up to some change, and of each file the sectors that were written in time.
    pub(crate) fn lose_power(&mut self, random: &mut Random) {
        let end = random.below(self.journal.len() as u64 + 1) as usize;
        self.flush_journal(end);
        self.journal.clear();
        for node in &mut self.nodes {
            match &mut node.content {
                Content::Directory(directory) => directory.names = directory.durable.clone(),
                Content::File(data) => data.lose_power(random),
                Content::Machine(_) | Content::Special(..) | Content::Link(_) | Content::Socket => {}
            }
        }
    }
}
