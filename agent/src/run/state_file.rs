//! Saves the state of a node to a file, from which its next start restores it.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::mem;
use std::path::{Path, PathBuf};
use std::process;
use std::sync::Arc;
use std::time::Duration;

use swim_core::{Addr, Name, Node, Origin, Record, Snapshot, SnapshotError, SnapshotWriter};

use crate::adapter::Handle;
use crate::files::{
    self, NEW, backup_of, follow_links, is_path_error, make_folder, replace, state_error, with_suffix,
};
use crate::problem::{Problem, warn};
use crate::registers::{VERSION as VERSION_REGISTER, is_maintenance};
use crate::sync::Mutex;
use crate::system;
use crate::tasks::{StopSignal, Worker};
use crate::text::printable;
use crate::trouble::{TroubleKind, Troubles};

/// Maximum size of a file in bytes. The state of a million members with a few registers is smaller.
const SIZE_MAX: u64 = 1 << 30;
/// Interval for checking whether the addresses of members or a maintenance have changed, which is saved at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Version of the snapshots that this program writes.
const VERSION: u8 = 1;

/// The state file of one node. A lock keeps other nodes from using it.
#[derive(Clone)]
pub(crate) struct StateFile {
    file: PathBuf,
    /// The open lock file, unless locking has failed. The mutex serializes writers, which share a temporary file.
    lock: Arc<Mutex<Option<File>>>,
    last_member: Arc<Mutex<LastMemberMark>>,
}

impl StateFile {
    /// Locks the file for the node with this name.
    pub(crate) fn open(file: &Path, name: &Name) -> Result<Self, Problem> {
        let file = follow_links(file);
        make_folder(&file).map_err(|error| state_error(&file, &error))?;
        let lock = match lock(&with_suffix(&file, ".lock"), name) {
            Ok(lock) => Some(lock),
            Err(LockError::Held { holder }) => {
                return Err(Problem::failed(format!(
                    "the state file {} is in use by {holder}: give each node its own file",
                    file.display()
                )));
            }
            Err(LockError::Io(error)) if is_path_error(&error) => return Err(state_error(&file, &error)),
            // A full disk or a file system without locks does not keep the node from running.
            Err(LockError::Io(error)) => {
                tracing::warn!(file = %file.display(), %error, "cannot lock the state file");
                None
            }
        };
        let last_member = Arc::new(Mutex::new(LastMemberMark::open(&file)));
        Ok(Self { file, lock: Arc::new(Mutex::new(lock)), last_member })
    }

    /// Whether all other members had left or failed when the last run ended.
    pub(crate) fn was_last_member(&self) -> bool {
        self.last_member.lock().is_set
    }

    /// Reads the snapshot of the last run. `check` returns the snapshot to restore, or why the node cannot start from
    /// it.
    pub(crate) fn restore(
        &self,
        check: impl Fn(Vec<u8>) -> Result<Vec<u8>, String>,
    ) -> Result<Option<Vec<u8>>, Problem> {
        let why = match read(&self.file, &check) {
            Ok(snapshot) => return Ok(snapshot),
            Err(why) => why,
        };
        let backup = match self.must_be_kept() {
            true => {
                let backup = backup_of(&self.file)?;
                fs::rename(&self.file, &backup).map_err(|error| state_error(&backup, &error))?;
                format!(". It was renamed to {}", backup.display())
            }
            false => String::new(),
        };
        // A run that crashed while it replaced the file may have left a complete temporary file.
        let new = with_suffix(&self.file, NEW);
        let (start, snapshot) = match read(&new, &check) {
            Ok(Some(snapshot)) => (format!("with the one in {}", new.display()), Some(snapshot)),
            _ => ("empty".into(), None),
        };
        let file = self.file.display();
        warn(&format!("cannot restore the state in {file}, so this node starts {start}: {why}{backup}"));
        Ok(snapshot)
    }

    /// Whether the content may be needed again: by a later release of this program, or because it is not a state file.
    fn must_be_kept(&self) -> bool {
        let Ok(bytes) = read_bounded(&self.file) else { return false };
        match Snapshot::open(&bytes) {
            Err(SnapshotError::UnknownVersion { version }) => version > VERSION,
            Err(SnapshotError::NotASnapshot) => !is_zeros(&bytes),
            _ => false,
        }
    }

    /// Writes the first snapshot of this run, so that no later run uses the same epoch. Fails if the path cannot be
    /// right, but only warns about a full disk.
    pub(crate) fn write_initial(&self, snapshot: &[u8]) -> Result<(), Problem> {
        match self.replace(snapshot) {
            Ok(()) => Ok(()),
            Err(error) if is_path_error(&error) => Err(state_error(&self.file, &error)),
            Err(error) => {
                warn(&format!("{}. The node runs anyway", state_error(&self.file, &error)));
                Ok(())
            }
        }
    }

    /// Writes the state soon after important changes, after each `interval`, and when the worker is dropped.
    pub(crate) fn keep(self, troubles: Troubles, interval: Duration) -> Result<Worker, Problem> {
        Worker::start("swim-state", move |stop| {
            self.write_until(&stop, &troubles, interval);
            // Only a warning: if the process failed, its service manager would restart a node that was told to leave.
            if let Err(problem) = self.write(troubles.handle()) {
                warn(&format!("{problem}. The next start restores an older state"));
            }
        })
    }

    fn write_until(&self, stop: &StopSignal, troubles: &Troubles, interval: Duration) {
        let handle = troubles.handle();
        let (mut has_failed, mut elapsed) = (false, Duration::ZERO);
        let mut written = (0, handle.look(|node| (vec![node.local().addr()], maintenance(node))));
        while !stop.wait_timeout(CHECK_INTERVAL) {
            elapsed += CHECK_INTERVAL;
            let has_others = handle.look(|node| (!node.has_left()).then(|| node.members().len() > 1));
            if let Some(has_others) = has_others {
                self.last_member.lock().update(has_others);
            }
            if elapsed < interval && !has_important_change(handle, &mut written) {
                continue;
            }
            elapsed = Duration::ZERO;
            let failure = self.write(handle).err().map(|problem| problem.to_string());
            // One warning, even if the disk is full for hours.
            if let Some(failure) = failure.as_ref().filter(|_| !has_failed) {
                warn(failure);
            }
            has_failed = failure.is_some();
            troubles.report(TroubleKind::State, "", failure);
        }
    }

    pub(crate) fn write(&self, handle: &Handle) -> Result<(), Problem> {
        let snapshot = handle.look(Node::snapshot);
        self.replace(&snapshot).map_err(|error| state_error(&self.file, &error))
    }

    fn replace(&self, snapshot: &[u8]) -> io::Result<()> {
        let _guard = self.lock.lock();
        files::replace(&self.file, without_version(snapshot).as_deref().unwrap_or(snapshot))
    }
}

/// Addresses of the members, and the registers about maintenance: without them the next start may fail to join, or
/// raise alarms.
type ImportantState = (Vec<Addr>, Vec<Vec<u8>>);

fn has_important_change(handle: &Handle, (version, last): &mut (u64, ImportantState)) -> bool {
    let current = handle.look(|node| {
        // Cheap while the cluster is quiet.
        (node.version() != *version).then(|| {
            let addrs = node.members().map(|member| member.addr()).collect::<Vec<_>>();
            (node.version(), (addrs, maintenance(node)))
        })
    });
    let Some((current_version, mut current)) = current else { return false };
    current.0.sort_unstable();
    *version = current_version;
    mem::replace(last, current) != *last
}

fn maintenance(node: &Node) -> Vec<Vec<u8>> {
    let local = node.local();
    let registers = local.registers().filter(|(key, _)| is_maintenance(key));
    registers.map(|(key, value)| [key.as_bytes(), value].concat()).collect()
}

/// Whether a snapshot contains another member or a seed.
pub(crate) fn has_other_members(snapshot: &[u8]) -> bool {
    Snapshot::open(snapshot).is_ok_and(|snapshot| {
        let own = snapshot.origin.name;
        snapshot.records().any(|record| match record {
            Record::Seed(_) => true,
            Record::Claim(claim) => claim.name != own,
            Record::Register(_) => false,
        })
    })
}

/// Removes the version of this program, which each start publishes. After a downgrade, releases up to 0.3.0 would keep
/// publishing the version in the state.
fn without_version(snapshot: &[u8]) -> Option<Vec<u8>> {
    let snapshot = Snapshot::open(snapshot).ok()?;
    copy_snapshot(
        &snapshot,
        &snapshot.origin,
        |record| !matches!(record, Record::Register(register) if register.key == VERSION_REGISTER),
    )
}

/// Copies the records that are to be kept, and all proofs.
pub(super) fn copy_snapshot(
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
    writer.finish();
    Some(copy)
}

/// Returns the checked snapshot, or `None` if the file does not exist.
fn read(file: &Path, check: impl Fn(Vec<u8>) -> Result<Vec<u8>, String>) -> Result<Option<Vec<u8>>, String> {
    match read_bounded(file) {
        Ok(bytes) if !bytes.is_empty() && is_zeros(&bytes) => {
            Err("the file contains only zeros, as after a power failure".into())
        }
        Ok(bytes) => check(bytes).map(Some),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error.to_string()),
    }
}

fn read_bounded(file: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(file)?.take(SIZE_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn is_zeros(bytes: &[u8]) -> bool {
    bytes.iter().all(|&byte| byte == 0)
}

enum LockError {
    Held { holder: String },
    Io(io::Error),
}

impl From<io::Error> for LockError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Locks a file until the process ends, and writes the process and the name of the node into it.
fn lock(file: &Path, name: &Name) -> Result<File, LockError> {
    let Some(mut lock) = system::lock(file)? else {
        let mut content = String::new();
        File::open(file)?.take(1_024).read_to_string(&mut content)?;
        let (pid, name) = content.trim_end().split_once(' ').unwrap_or(("?", "another node"));
        return Err(LockError::Held { holder: format!("{} (process {pid})", printable(name)) });
    };
    // The content is only for the message above, so a full disk does not matter.
    let _ = lock.set_len(0).and_then(|()| writeln!(lock, "{} {name}", process::id()));
    Ok(lock)
}

/// A file beside the state that exists while this node is the last member of its cluster. The next start is then ready
/// without waiting for other members.
struct LastMemberMark {
    file: PathBuf,
    is_set: bool,
    /// There have been other members, in this run or before the mark was set.
    had_others: bool,
}

impl LastMemberMark {
    fn open(state: &Path) -> Self {
        let file = with_suffix(&follow_links(state), ".survivor");
        let is_set = file.exists();
        Self { file, is_set, had_others: is_set }
    }

    fn update(&mut self, has_others: bool) {
        self.had_others |= has_others;
        let is_last = self.had_others && !has_others;
        if is_last == self.is_set {
            return;
        }
        let written = if is_last { replace(&self.file, b"") } else { fs::remove_file(&self.file) };
        if let Err(error) = written {
            tracing::debug!(%error, "cannot record whether this node is the last member");
        }
        self.is_set = is_last;
    }
}

#[cfg(test)]
mod tests {
    use adapter_std::epoch_now;
    use swim_core::{ClusterId, Config, Instant, Keyring, Local};

    use super::*;

    #[test]
    fn a_node_is_the_last_member_only_if_there_were_others() {
        let folder = std::env::temp_dir().join(format!("swim-last-member-{}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder");
        let state = folder.join("state");
        let run = |seen: &[bool]| {
            let mut mark = LastMemberMark::open(&state);
            seen.iter().for_each(|&has_others| mark.update(has_others));
            LastMemberMark::open(&state).is_set
        };
        assert!(!run(&[]) && !run(&[false]), "it has never had others");
        assert!(!run(&[false, true]), "there are others");
        assert!(!run(&[false]), "it has not found them again");
        assert!(run(&[true, false]) && run(&[]) && run(&[false]), "they are gone, also after a restart");
        assert!(!run(&[false, true]), "they are back");
        fs::remove_dir_all(&folder).expect("it is there");
    }
    #[test]
    fn a_state_has_all_registers_but_the_version() {
        let local = Local {
            cluster: ClusterId::from_name("swim"),
            name: Name::new("alice").expect("a name"),
            addr: std::net::SocketAddr::from(([127, 0, 0, 1], 1)).into(),
            epoch: epoch_now(),
        };
        let mut node =
            Node::new(Config::local(), local, Keyring::plain(), [0; 32], Instant::ZERO).expect("a node");
        for key in [VERSION_REGISTER, "role"] {
            node.set(Instant::ZERO, key, b"x").expect("room for it");
        }
        let snapshot = node.snapshot();
        let saved = without_version(&snapshot).expect("a snapshot");
        let saved = Snapshot::open(&saved).expect("a snapshot");
        let keys = saved.records().filter_map(|record| match record {
            Record::Register(register) => Some(register.key.to_owned()),
            _ => None,
        });
        assert_eq!(keys.collect::<Vec<_>>(), ["role"]);
        assert_eq!(saved.origin, Snapshot::open(&snapshot).expect("a snapshot").origin);
    }
}
