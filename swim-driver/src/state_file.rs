//! Saves the state of a member to a file, from which its next start restores it.
//!
//! A damaged file or a full disk causes one warning, and the member runs. A path that cannot be right, or that belongs
//! to another program or member, is an error. Nothing is overwritten that is not this member's own.
//!
//! Only the lock shows that a state is in use. The name and process id in the lock file are for the error message:
//! containers have the same ids.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use std::{mem, process};

use swim_core::{
    Addr, IDENTITY, Membership, Name, Node, Origin, Record, Snapshot, SnapshotError, SnapshotWriter, ZONE,
    is_reserved,
};

use crate::Error;
use crate::clock::monotonic;
use crate::handle::Handle;
use crate::state::{EndWaiter, Shared};
use crate::system::files::{FileLock, private, sync_folder};

/// Suffix of a file that is being written.
const NEW: &str = ".new";
/// Suffix of a state that this member cannot use, but another one or a later release may.
const LAST: &str = ".last";
/// First bytes of a state file, and the version of the snapshots that this release writes.
const MAGIC: &[u8; 8] = b"SWIMSNAP";
const VERSION: u8 = 1;
/// Number of bytes that identify a state file.
const HEADER_LEN: u64 = 16;
/// Maximum size of a file in bytes. The state of a million members with a few registers is smaller.
const SIZE_MAX: u64 = 1 << 30;
/// Maximum number of symbolic links to follow, as in Linux.
const LINKS_MAX: usize = 40;
/// Interval for checking whether the state has an important change, which is saved at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time that a start waits for the lock. It covers the last write of the previous run on a slow disk.
pub(crate) const LOCK_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between attempts to take the lock. No system has a call that waits for it with a timeout.
pub(crate) const LOCK_INTERVAL: Duration = Duration::from_millis(10);

/// A state file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    /// Another program's file is there.
    #[error("{} is not a swim state file and was not overwritten; choose another name, or remove it", .0.display())]
    Foreign(PathBuf),
    /// The member with this name, in this process, has locked it.
    #[error("the state file {} is in use by {} (process {}): give each node its own file", .0.display(), .1, .2)]
    InUse(PathBuf, String, String),
    /// It cannot be written.
    #[error("cannot write the state to {}: {}", .0.display(), write_error(.1))]
    Write(PathBuf, io::Error),
}

impl From<StateError> for Error {
    fn from(error: StateError) -> Self {
        let (path, reason) = match error {
            StateError::Foreign(path) => {
                (path, "it is not a swim state file; remove the file to start without it".into())
            }
            StateError::InUse(path, name, pid) => {
                (path, format!("it is in use by {name} (process {pid}); give each member its own file"))
            }
            StateError::Write(path, error) => (path, write_error(&error)),
        };
        Self::State { path, reason }
    }
}

/// The state file of one member.
#[derive(Debug)]
pub struct StateFile {
    file: PathBuf,
    /// Shared, so that a forked process can close its copy although a write was in progress at the fork.
    lock: Arc<Mutex<Option<FileLock>>>,
    /// Name of the member, while a full disk keeps the folder or the lock file from being created.
    pending_lock: Option<Name>,
    warn: fn(&str),
    /// Reason why the last write failed.
    failure: Option<String>,
    /// Registers that are not saved while they have these values, because each start sets them.
    pub(crate) configured: Vec<(String, Vec<u8>)>,
}

impl StateFile {
    /// Rejects a path that cannot be written, or that has a file of another program. Changes nothing.
    pub fn new(file: &Path, warn: fn(&str)) -> Result<Self, StateError> {
        let file = follow_links(file);
        let name = file.file_name().ok_or(io::ErrorKind::InvalidFilename.into());
        name.and_then(|_| check_folder(&file)).map_err(|error| StateError::Write(file.clone(), error))?;
        check_free(&file)?;
        check_free(&with_suffix(&file, NEW))?;
        Ok(Self {
            file,
            lock: Arc::default(),
            pending_lock: None,
            warn,
            failure: None,
            configured: Vec::new(),
        })
    }

    /// Creates the folder, and keeps others from using the file until the member with this name has ended. Waits a moment
    /// if the file is in use, because the previous run may be writing it for the last time.
    pub fn lock(&mut self, name: &Name) -> Result<(), StateError> {
        let deadline = monotonic() + LOCK_TIMEOUT;
        loop {
            match self.try_lock(name) {
                #[allow(clippy::disallowed_methods, reason = "the release of a lock wakes nobody")]
                Err(StateError::InUse(..)) if monotonic() < deadline => thread::sleep(LOCK_INTERVAL),
                // The first write tries again, and reports it.
                Err(StateError::Write(_, error)) if error.kind() == io::ErrorKind::StorageFull => {
                    self.pending_lock = Some(name.clone());
                    return Ok(());
                }
                result => return result,
            }
        }
    }

    fn try_lock(&self, name: &Name) -> Result<(), StateError> {
        let file = with_suffix(&self.file, ".lock");
        fs::create_dir_all(folder_of(&file)).map_err(|error| StateError::Write(self.file.clone(), error))?;
        match FileLock::try_new(&file) {
            Ok(Some(mut lock)) => {
                // The content is only for the error below, so a full disk does not matter.
                let _ = lock.file.set_len(0).and_then(|()| writeln!(lock.file, "{} {name}", process::id()));
                *self.lock.lock().unwrap_or_else(PoisonError::into_inner) = Some(lock);
            }
            Ok(None) => {
                let content = read(&file, 1_024).unwrap_or_default();
                let content = String::from_utf8_lossy(&content).replace(char::is_control, "");
                let (pid, name) = content.split_once(' ').unwrap_or(("?", "another node"));
                return Err(StateError::InUse(self.file.clone(), name.into(), pid.into()));
            }
            Err(error) if is_path_error(&error) || error.kind() == io::ErrorKind::StorageFull => {
                return Err(StateError::Write(self.file.clone(), error));
            }
            // A file system without locks does not keep the member from running.
            Err(error) => tracing::warn!(file = %file.display(), %error, "cannot lock the state file"),
        }
        Ok(())
    }

    /// Returns what `start` makes of the snapshot of the last run, or `None` if there is no usable one. `start` fails
    /// with the reason why the member cannot use a snapshot.
    pub fn restore<T>(&self, start: impl Fn(&[u8]) -> Result<T, String>) -> Result<Option<T>, StateError> {
        let start_from = |bytes: &[u8]| match bytes {
            [0, ..] if is_zeros(bytes) => {
                Err("the file contains only zeros, as after a power failure".into())
            }
            _ => start(self.for_next_run(bytes).as_deref().unwrap_or(bytes)),
        };
        let (bytes, mut why) = match read(&self.file, SIZE_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => (Vec::new(), error.to_string()),
            Ok(bytes) => match start_from(&bytes) {
                Ok(started) => return Ok(Some(started)),
                Err(why) => (bytes, why.trim_end_matches("; start empty").to_owned()),
            },
        };
        let may_be_needed = match Snapshot::open(&bytes) {
            Ok(_) => true,
            Err(SnapshotError::UnknownVersion { version }) => version > VERSION,
            Err(error) => error == SnapshotError::NotASnapshot && !is_zeros(&bytes),
        };
        if may_be_needed {
            let last = with_suffix(&self.file, LAST);
            check_free(&last)?;
            fs::rename(&self.file, &last).map_err(|error| StateError::Write(last.clone(), error))?;
            why = format!("{why}. It was renamed to {}", last.display());
        }
        // A run that crashed while it replaced the file may have left a complete temporary file.
        let new = with_suffix(&self.file, NEW);
        let started = read(&new, SIZE_MAX).ok().and_then(|bytes| start_from(&bytes).ok());
        let how =
            if started.is_some() { format!("with the one in {}", new.display()) } else { "empty".into() };
        (self.warn)(&format!(
            "cannot restore the state in {}, so this node starts {how}: {why}",
            self.file.display()
        ));
        Ok(started)
    }

    /// Writes the first snapshot of this run, so that no later run uses the same epoch. Fails if the path cannot be
    /// right, but only warns about a full disk.
    pub fn write_initial(&mut self, node: &Node) -> Result<(), StateError> {
        match self.write(&node.snapshot()) {
            Err(StateError::Write(file, error)) if is_path_error(&error) => {
                return Err(StateError::Write(file, error));
            }
            Err(error) => {
                (self.warn)(&format!("{}. The node runs anyway", self.failure.insert(error.to_string())));
            }
            Ok(()) => {}
        }
        Ok(())
    }

    /// Starts a thread that writes the state soon after important changes, and after each `interval`. It calls `report`
    /// each second, with the failure of the last write.
    ///
    /// The last write is at the end of the member, for which [`Handle::closed`] waits, or in the drop of its last handle.
    pub fn keep<M: Membership + Send + 'static>(
        self,
        handle: &Handle<M>,
        interval: Duration,
        mut report: impl FnMut(Option<&str>) + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let shared = Arc::clone(handle.shared());
        let _first = shared.state_file.set(self.file.clone());
        let writer = Arc::new(Writer { lock: Arc::clone(&self.lock), file: Mutex::new(Some(self)) });
        let closer = Arc::clone(&writer);
        let _first = shared.state_file_closer.set(Box::new(move |shared| closer.close(shared)));
        let saver = Arc::clone(&writer);
        let _first = shared.state_file_saver.set(Box::new(move |shared| saver.save(shared)));
        // It differs from any state, because the first snapshot lacks the registers that were set since.
        let (mut saved, mut elapsed) = ((u64::MAX, Important::default()), Duration::ZERO);
        let run = move || {
            let mut knew_cluster = true;
            let end = EndWaiter::new(&shared);
            while !end.wait(CHECK_INTERVAL) {
                let mut guard = writer.file.lock().unwrap_or_else(PoisonError::into_inner);
                // The last handle was dropped, and the file may belong to the next run.
                let Some(file) = guard.as_mut() else { return };
                elapsed = elapsed.saturating_add(CHECK_INTERVAL);
                let has_changed = has_important_change(shared.lock().machine.node(), &mut saved);
                // No event reports that an operator has dismissed the last silent member.
                let knows_cluster = shared.lock().machine.node().contact().knows_cluster();
                let has_learned = !mem::replace(&mut knew_cluster, knows_cluster) && knows_cluster;
                // The change that a failed write was to save is still unsaved.
                if has_changed || has_learned || file.failure.is_some() || elapsed >= interval {
                    elapsed = Duration::ZERO;
                    let snapshot = shared.lock().machine.node().snapshot();
                    let failure = file.write(&snapshot).err().map(|error| error.to_string());
                    // One warning, even if the disk is full for hours.
                    if let (None, Some(failure)) = (&file.failure, &failure) {
                        (file.warn)(failure);
                    }
                    file.failure = failure;
                }
                let failure = file.failure.clone();
                drop(guard);
                report(failure.as_deref());
            }
            writer.close(&shared);
        };
        handle.shared().lock().is_saving = true;
        let started = thread::Builder::new().name("swim-state".into()).spawn(run);
        started.inspect_err(|_| handle.shared().close_state_file())
    }

    /// Writes the state that is [kept](Self::keep) for a member, if any, and blocks until it is on the disk.
    pub fn save_now<M: Membership + Send + 'static>(handle: &Handle<M>) {
        if let Some(save) = handle.shared().state_file_saver.get() {
            save(handle.shared());
        }
    }

    fn write(&mut self, snapshot: &[u8]) -> Result<(), StateError> {
        if let Some(name) = &self.pending_lock {
            self.try_lock(name)?;
            self.pending_lock = None;
        }
        replace(&self.file, self.for_next_run(snapshot).as_deref().unwrap_or(snapshot))
            .map_err(|error| StateError::Write(self.file.clone(), error))
    }

    /// Removes the registers that belong to one run. It also runs on what is read, because a stored file can have them.
    fn for_next_run(&self, snapshot: &[u8]) -> Option<Vec<u8>> {
        let snapshot = Snapshot::open(snapshot).ok()?;
        copy_snapshot(&snapshot, &snapshot.origin, |record| match record {
            Record::Register(own) if own.owner == snapshot.origin.name => {
                let is_own = |(key, value): &(String, Vec<u8>)| key == own.key && own.value == Some(value);
                !is_internal(own.key) && !self.configured.iter().any(is_own)
            }
            _ => true,
        })
    }
}

/// The state file of a running member, shared by its thread and the drop of the last handle.
struct Writer {
    /// `None` after the last write.
    file: Mutex<Option<StateFile>>,
    lock: Arc<Mutex<Option<FileLock>>>,
}

impl Writer {
    fn save<M: Membership>(&self, shared: &Shared<M>) {
        if let Some(file) = &mut *self.file.lock().unwrap_or_else(PoisonError::into_inner) {
            let snapshot = shared.lock().machine.node().snapshot();
            // The thread saves the same change within a second, and reports a failure.
            let _written = file.write(&snapshot);
        }
    }

    /// See [`Shared::close_state_file`].
    fn close<M: Membership>(&self, shared: &Shared<M>) {
        if shared.process.is_forked() {
            // A thread that held the mutex at the fork does not exist here.
            if let Ok(mut lock) = self.lock.try_lock() {
                *lock = None;
            }
            return;
        }
        // Held during the write, so that a second caller waits for it.
        let mut guard = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(mut file) = guard.take() else { return };
        let snapshot = shared.lock().machine.node().snapshot();
        if let Err(error) = file.write(&snapshot) {
            (file.warn)(&format!("{error}. The next start restores an older state"));
        }
        *self.lock.lock().unwrap_or_else(PoisonError::into_inner) = None;
        // A task that is woken below may drop the last handle.
        drop(guard);
        let mut state = shared.lock();
        state.is_saving = false;
        state.wake_all();
    }
}

fn is_internal(key: &str) -> bool {
    is_reserved(key) || [ZONE, IDENTITY, "swim/version"].contains(&key)
}

/// The addresses of the members, the own registers, the number of bans and the version of the state channels. Without
/// them the next start may fail to join, raise alarms, admit a banned member, or lose a value.
type Important = (Vec<Addr>, Vec<(String, Vec<u8>)>, usize, u64);

fn important(node: &Node) -> Important {
    let mut addrs: Vec<_> = node.members().map(|member| member.addr()).collect();
    addrs.sort_unstable();
    let local = node.local();
    let registers = local.registers().filter(|(key, _)| !is_internal(key));
    let registers = registers.map(|(key, value)| (key.into(), value.into())).collect();
    (addrs, registers, node.keyring().bans().count(), node.channels_version())
}

fn has_important_change(node: &Node, (version, saved): &mut (u64, Important)) -> bool {
    // The version makes this cheap while the cluster is quiet.
    let current = node.version() + node.channels_version();
    mem::replace(version, current) != current && mem::replace(saved, important(node)) != *saved
}

/// Copies the records that are to be kept, and all proofs and state channels.
pub fn copy_snapshot(
    snapshot: &Snapshot<'_>,
    origin: &Origin<'_>,
    is_kept: impl Fn(&Record<'_>) -> bool,
) -> Option<Vec<u8>> {
    let mut copy = Vec::new();
    let mut writer = SnapshotWriter::new(origin, &mut copy)?;
    for record in snapshot.records().filter(is_kept) {
        let _is_within_limits = writer.push(&record);
    }
    snapshot.proofs().for_each(|proof| writer.push_proof(&proof));
    for record in snapshot.channels() {
        let _is_within_limits = writer.push_channel(&record);
    }
    writer.finish();
    Some(copy)
}

fn read(file: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(file)?.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Some file systems fill a file with zeros when the power fails.
fn is_zeros(bytes: &[u8]) -> bool {
    bytes.iter().all(|&byte| byte == 0)
}

/// Rejects a path for the state if another program's file is there.
fn check_free(file: &Path) -> Result<(), StateError> {
    let header = match fs::metadata(file) {
        Ok(found) if found.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        Ok(found) if !found.is_file() => return Err(StateError::Foreign(file.into())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        _ => read(file, HEADER_LEN),
    };
    let header = header.map_err(|error| StateError::Write(file.into(), error))?;
    // A state file whose first bytes are damaged may be replaced, too.
    let damaged = header.iter().zip(MAGIC).filter(|&(byte, expected)| byte != expected).count();
    let is_state = Snapshot::recognise(&header) || header.len() >= MAGIC.len() && damaged <= 2;
    if is_state || is_zeros(&header) { Ok(()) } else { Err(StateError::Foreign(file.into())) }
}

/// Replaces the content of a file atomically: after a power failure, it has either the old or the new content.
pub fn replace(file: &Path, content: &[u8]) -> io::Result<()> {
    let new = with_suffix(file, NEW);
    let mut opened = private().write(true).create(true).truncate(true).open(&new)?;
    opened.write_all(content)?;
    opened.sync_all()?;
    fs::rename(&new, file)?;
    // Windows has no flush for a folder. That of the file includes its name.
    if cfg!(windows) {
        opened.sync_all()?;
    }
    sync_folder(folder_of(file))
}

/// Removes a file, if it exists, so that it does not return after a power failure.
pub fn remove(file: &Path) -> io::Result<()> {
    match fs::remove_file(file) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        // An earlier attempt may have removed the file, and failed to sync its folder.
        _ => sync_folder(folder_of(file)),
    }
}

/// Makes a path independent of the current directory, which a program may change. Returns it unchanged if that
/// directory has no usable path, as after `sudo -u` in the home of another user.
pub(crate) fn absolute(file: PathBuf) -> PathBuf {
    match std::env::current_dir() {
        Ok(current) if current.is_dir() && file.file_name().is_some() => {
            std::path::absolute(&file).unwrap_or(file)
        }
        _ => file,
    }
}

/// Follows symbolic links, also to a file that does not exist.
#[must_use]
pub fn follow_links(file: &Path) -> PathBuf {
    let mut file = file.to_owned();
    for _ in 0..LINKS_MAX {
        let Ok(target) = fs::read_link(&file) else { break };
        file = folder_of(&file).join(target);
    }
    file
}

/// Appends a suffix to the name of a file.
#[must_use]
pub fn with_suffix(file: &Path, suffix: &str) -> PathBuf {
    let mut name = file.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    file.with_file_name(name)
}

/// Returns the folder of a file.
#[must_use]
pub fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Fails if the folder of a file cannot be created, because a path above the file is not a folder. Changes nothing.
pub fn check_folder(file: &Path) -> io::Result<()> {
    let existing = folder_of(file).ancestors().find(|folder| folder.exists());
    existing.is_none_or(Path::is_dir).then_some(()).ok_or(io::ErrorKind::NotADirectory.into())
}

/// Whether another path would help, unlike with a disk that is full or fails.
fn is_path_error(error: &io::Error) -> bool {
    use io::ErrorKind::{InvalidFilename, IsADirectory, NotADirectory, NotFound, PermissionDenied};
    matches!(error.kind(), InvalidFilename | IsADirectory | NotADirectory | NotFound | PermissionDenied)
}

/// Explains why a file cannot be written.
#[must_use]
pub fn write_error(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::NotFound => "its directory does not exist: create it first".into(),
        io::ErrorKind::NotADirectory => "a component of the path is not a directory: choose another path".into(),
        io::ErrorKind::IsADirectory | io::ErrorKind::InvalidFilename => "it is a directory: give the path of a file".into(),
        // The unit of the packages hides most of the disk.
        io::ErrorKind::ReadOnlyFilesystem => {
            "it is read-only: choose another path, or add its directory to ReadWritePaths= of the service".into()
        }
        io::ErrorKind::PermissionDenied => {
            "permission denied: make the file and its directory writable for this user, or choose another path"
                .into()
        }
        // A file is replaced by a rename, which fails for a mount point.
        io::ErrorKind::ResourceBusy => "it is a mounted file, which cannot be replaced: mount its directory instead".into(),
        _ => error.to_string(),
    }
}
