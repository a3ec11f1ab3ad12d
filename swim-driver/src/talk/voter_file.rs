//! The file of a lock voter. Unlike a state file, it is never skipped or replaced because of an error: tokens depend on it.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::task::Waker;
use std::thread;
use std::time::Duration;

use swim_core::Name;
use swim_talk::{LockError, LockSettings, Talk, VoterRecord};

use crate::clock::monotonic;
use crate::state::{EndWaiter, Shared, Unpark};
use crate::state_file::{
    LOCK_INTERVAL, LOCK_TIMEOUT, absolute, folder_of, follow_links, replace, with_suffix, write_error,
};
use crate::system::files::{FileLock, sync_folder};

/// More than the size of any record, in bytes.
const SIZE_MAX: u64 = 4_096;
/// Time after which a failed write is repeated.
const RETRY: Duration = Duration::from_secs(1);

pub(super) struct VoterFile {
    path: PathBuf,
    _lock: FileLock,
}

impl VoterFile {
    /// Locks and reads the file, and writes the record for this start.
    pub(super) fn open(
        path: PathBuf,
        settings: &LockSettings,
        name: &Name,
    ) -> Result<(Self, VoterRecord), LockError> {
        let path = follow_links(&absolute(path));
        let failed = |error: io::Error| refused(&path, write_error(&error));
        if path.file_name().is_none() || path.is_dir() {
            return Err(failed(io::ErrorKind::IsADirectory.into()));
        }
        create_folder(folder_of(&path)).map_err(failed)?;
        let Some(lock) = lock(&with_suffix(&path, ".lock")).map_err(failed)? else {
            return Err(refused(&path, "another member uses it; give each voter its own file".into()));
        };
        let mut content = Vec::new();
        let content = match File::open(&path).and_then(|file| file.take(SIZE_MAX).read_to_end(&mut content)) {
            Ok(_) => Some(&content[..]),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(failed(error)),
        };
        let record = VoterRecord::load(settings, name, content)
            .map_err(|error| refused(&path, error.reason().into()))?;
        let bytes = record.encode();
        // A full disk must not prevent a restart. The last run may have ended before it had flushed the folder.
        let written =
            if content == Some(&bytes) { sync_folder(folder_of(&path)) } else { replace(&path, &bytes) };
        written.map_err(failed)?;
        Ok((Self { path, _lock: lock }, record))
    }

    /// Starts a thread that writes each record of the voter, until the member has ended.
    pub(super) fn keep(self, shared: Arc<Shared<Talk>>) -> Result<(), LockError> {
        let path = self.path.clone();
        let started =
            thread::Builder::new().name("swim-locks".into()).spawn(move || self.write_records(&shared));
        started.map(drop).map_err(|error| refused(&path, format!("no thread can be started for it: {error}")))
    }

    fn write_records(&self, shared: &Shared<Talk>) {
        let end = EndWaiter::new(shared);
        let mut is_failing = false;
        while let Some(record) = next_record(shared) {
            let written = replace(&self.path, &record.encode());
            shared.while_running(|talk, now| {
                talk.on_voter_record_written(now, written.is_ok().then_some(&record));
            });
            if let Err(error) = &written {
                if !is_failing {
                    tracing::warn!(
                        "{}; this voter grants nothing meanwhile",
                        refused(&self.path, write_error(error))
                    );
                }
                end.wait(RETRY);
            }
            is_failing = written.is_err();
        }
    }
}

/// Blocks until the voter has an unsaved record. Returns `None` after the end of the member.
fn next_record(shared: &Shared<Talk>) -> Option<VoterRecord> {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    loop {
        let mut state = shared.lock();
        if state.has_ended() {
            return None;
        }
        if let Some(record) = state.machine.unsaved_voter_record() {
            return Some(record);
        }
        let number = state.machine.voter_record_number()?;
        state.wait_until_ready(number, &waker);
        drop(state);
        thread::park();
    }
}

/// Creates a folder so that it outlasts a power failure.
fn create_folder(folder: &Path) -> io::Result<()> {
    let missing: Vec<&Path> =
        folder.ancestors().take_while(|path| path.file_name().is_some() && !path.exists()).collect();
    fs::create_dir_all(folder)?;
    missing.into_iter().try_for_each(|created| sync_folder(folder_of(created)))
}

/// Returns `None` if the file stays in use. The last run of this member may still be ending.
fn lock(file: &Path) -> io::Result<Option<FileLock>> {
    let deadline = monotonic() + LOCK_TIMEOUT;
    loop {
        match FileLock::try_new(file)? {
            #[allow(clippy::disallowed_methods, reason = "the release of a lock wakes nobody")]
            None if monotonic() < deadline => thread::sleep(LOCK_INTERVAL),
            lock => return Ok(lock),
        }
    }
}

fn refused(path: &Path, reason: String) -> LockError {
    LockError::File { path: path.display().to_string(), reason }
}
