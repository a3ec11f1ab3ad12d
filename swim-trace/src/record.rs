//! Recording: a journal of the node writes each input and output to a file.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::mem;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use swim_core::internal::NodeInternals as _;
use swim_core::internal::{Journal, JournalInput};
use swim_core::{Event, Instant, Node, RestoreError, Transmit};

use crate::call::{Call, Kind, Output};
use crate::encoding::Named;
use crate::initial_state::{Header, InitialState};

/// First line of a trace. Increase the number with any change that this version could not read, such as a new [`Kind`].
pub(crate) const MAGIC: &[u8] = b"swim trace 8\n";
/// Start of the first line in every format.
pub(crate) const MAGIC_PREFIX: &[u8] = b"swim trace ";
/// Version of this crate, which is part of the trace.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Maximum length of the frame with [`Record::Full`], for which each trace keeps space.
const RESERVE: u64 = 8;

/// Suffix of a trace that does not contain the initial state yet. Until then, the previous trace keeps its name.
const NEW: &str = ".new";
/// Suffix of the trace of the previous run.
const LAST: &str = ".last";

/// A frame after the header.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Record<'a> {
    Call {
        /// Nanoseconds since the previous call; wraps around if the clock was set back.
        after: u64,
        #[serde(borrow)]
        call: Call<'a>,
    },
    Output(Output),
    /// The recording stopped because the file has reached its maximum size.
    Full,
}

/// Creates a node, and records its inputs and outputs in a file of at most `limit` bytes.
///
/// Use a local disk, because the node waits for the file before it handles an input. Only the owner can read the file.
/// An existing trace is renamed to `.last`, since it may show a crash; any other file is an error.
///
/// When the file is full or cannot be written, or when another process changes its length, the recording
/// [stops](Recording::stopped) and the node continues. If the limit is too small for the initial state, the recording
/// stops at once, and existing files remain unchanged.
///
/// # Errors
///
/// [`RecordError`], if the node cannot be created or the file is not available.
pub fn record(path: &Path, limit: u64, initial: &InitialState) -> Result<(Node, Recording), RecordError> {
    let mut node = initial.node().map_err(RecordError::Node)?;
    let recording = Recording::default();
    let (mut start, mut frame) = (MAGIC.to_vec(), Vec::new());
    append_frame(VERSION, &mut frame, &mut start)
        .and_then(|()| {
            append_frame(&(Named(initial.config.clone()), Header::of(initial)), &mut frame, &mut start)
        })
        .map_err(RecordError::File)?;
    if start.len() as u64 + RESERVE > limit {
        recording.stop(Stopped::Full(limit));
        return Ok((node, recording));
    }

    Recording::check(path)?;
    let new = with_suffix(path, NEW);
    let mut file = TraceFile::create(&new, limit, initial.now, start).map_err(RecordError::File)?;
    if let Err(error) = file.flush() {
        fs::remove_file(new).map_err(RecordError::File)?;
        recording.stop(Stopped::Failed(error));
        return Ok((node, recording));
    }
    match fs::rename(path, with_suffix(path, LAST)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(RecordError::File(error)),
        _ => {}
    }
    fs::rename(new, path).map_err(RecordError::File)?;
    node.keep_journal(Box::new(TraceJournal { file: Some(file), recording: recording.clone() }));
    Ok((node, recording))
}

/// The state of a recording, shared by all clones.
#[derive(Clone, Debug, Default)]
pub struct Recording(Arc<OnceLock<Stopped>>);

impl Recording {
    /// Checks whether [`record`] could create a trace at this path, without changing anything.
    ///
    /// # Errors
    ///
    /// [`RecordError::File`], or [`RecordError::Foreign`] if another file would be overwritten.
    pub fn check(path: &Path) -> Result<(), RecordError> {
        path.file_name().ok_or(RecordError::File(io::ErrorKind::InvalidFilename.into()))?;
        let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
        fs::metadata(folder).map_err(RecordError::File)?;
        for path in [path.to_owned(), with_suffix(path, LAST), with_suffix(path, NEW)] {
            if !can_be_replaced(&path).map_err(RecordError::File)? {
                return Err(RecordError::Foreign(path));
            }
        }
        Ok(())
    }

    /// Returns why the recording stopped before the node ended. `None` while it continues.
    #[must_use]
    pub fn stopped(&self) -> Option<&Stopped> {
        self.0.get()
    }

    fn stop(&self, why: Stopped) {
        self.0.get_or_init(|| why);
    }
}

/// The reason why a recording stopped while the node continued.
#[derive(Debug, thiserror::Error)]
pub enum Stopped {
    /// The file has reached its maximum size, in bytes.
    #[error("the trace has reached its limit of {0} bytes")]
    Full(u64),
    /// The file could not be written.
    #[error("the trace cannot be written: {0}")]
    Failed(#[source] io::Error),
}

/// The error when a recording cannot start.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    /// The node cannot be created.
    #[error("{0}")]
    Node(#[source] RestoreError),
    /// The file cannot be created.
    #[error("the trace cannot be written: {0}")]
    File(#[source] io::Error),
    /// Another file has this name. It was not overwritten, because it is not a trace.
    #[error("{} is not a swim trace and was not overwritten: choose another name, or remove it", .0.display())]
    Foreign(PathBuf),
}

/// The journal of a recorded node.
struct TraceJournal {
    /// `None` once the recording has stopped.
    file: Option<TraceFile>,
    recording: Recording,
}

impl TraceJournal {
    fn write(&mut self, write: impl FnOnce(&mut TraceFile) -> Result<(), Stopped>) {
        if let Some(Err(why)) = self.file.as_mut().map(write) {
            self.file = None;
            self.recording.stop(why);
        }
    }
}

impl Journal for TraceJournal {
    fn told(&mut self, now: Instant, told: &JournalInput<'_>) {
        self.write(|file| {
            let Some(call) = Kind::of(told) else { return Ok(()) };
            let after = now.as_nanos().wrapping_sub(file.nanos);
            file.nanos = now.as_nanos();
            file.append(&Record::Call { after, call: Call(call) })?;
            // One `write(2)` for each call: after a crash, the last call of the trace is the one that crashed the node.
            file.flush().map_err(Stopped::Failed)
        });
    }

    fn sent(&mut self, transmit: Option<&Transmit>, bytes: &[u8], deadline: Option<Instant>) {
        self.write(|file| file.write_output(Output::of_transmit(transmit, bytes, deadline)));
    }

    fn event(&mut self, event: Option<&Event>) {
        self.write(|file| file.write_output(Output::of_event(event)));
    }
}

/// A trace that is being written.
struct TraceFile {
    file: File,
    limit: u64,
    /// Length of the file in bytes, including `pending`.
    len: u64,
    /// Time of the last call.
    nanos: u64,
    /// Frames that are not written to the file yet.
    pending: Vec<u8>,
    /// Buffer for [`append_frame`].
    frame: Vec<u8>,
    /// Whether the last record is [`Output::NoEvent`].
    ends_without_event: bool,
}

impl TraceFile {
    /// Creates an empty file. `start` is written by the first [`flush`](Self::flush).
    fn create(path: &Path, limit: u64, now: Instant, start: Vec<u8>) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        Ok(Self {
            file: options.open(path)?,
            limit,
            len: start.len() as u64,
            nanos: now.as_nanos(),
            pending: start,
            frame: Vec::new(),
            ends_without_event: false,
        })
    }

    fn write_output(&mut self, output: Output) -> Result<(), Stopped> {
        // Drivers may poll for events in a loop, which should not fill the file.
        if self.ends_without_event && output == Output::NoEvent {
            return Ok(());
        }
        // Outputs are written together with the next call, or once the node is idle, because that call may be far away.
        let is_idle = matches!(output, Output::Rest { .. });
        self.append(&Record::Output(output))?;
        if is_idle { self.flush().map_err(Stopped::Failed) } else { Ok(()) }
    }

    /// Appends a record to `pending`. If it does not fit the file, writes [`Record::Full`] instead.
    fn append(&mut self, record: &Record<'_>) -> Result<(), Stopped> {
        self.ends_without_event = matches!(record, Record::Output(Output::NoEvent));
        let pending = self.pending.len();
        append_frame(record, &mut self.frame, &mut self.pending).map_err(Stopped::Failed)?;
        let added = (self.pending.len() - pending) as u64;
        if self.len + added + RESERVE <= self.limit {
            self.len += added;
            return Ok(());
        }
        self.pending.truncate(pending);
        append_frame(&Record::Full, &mut self.frame, &mut self.pending).map_err(Stopped::Failed)?;
        self.len += (self.pending.len() - pending) as u64;
        self.flush().map_err(Stopped::Failed)?;
        Err(Stopped::Full(self.limit))
    }

    fn flush(&mut self) -> io::Result<()> {
        let pending = mem::take(&mut self.pending);
        // If another process has truncated the file, the system would fill the gap with zeros.
        if self.file.metadata()?.len() != self.len - pending.len() as u64 {
            return Err(io::Error::other("another process changed the file"));
        }
        self.file.write_all(&pending)?;
        // Reuses the allocation.
        self.pending = pending;
        self.pending.clear();
        Ok(())
    }
}

impl Drop for TraceFile {
    fn drop(&mut self) {
        // The outputs since the last flush. An error could not be reported any more.
        let _ = self.flush();
    }
}

/// Appends a length and the encoded value to `out`. `frame` is a buffer that is reused.
fn append_frame<T: Serialize + ?Sized>(value: &T, frame: &mut Vec<u8>, out: &mut Vec<u8>) -> io::Result<()> {
    frame.clear();
    postcard::to_extend(value, frame).map_err(io::Error::other)?;
    postcard::to_extend(&frame.len(), out).map_err(io::Error::other)?;
    out.extend_from_slice(frame);
    Ok(())
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    path.with_file_name(name)
}

/// Returns whether the path is free, or has a trace or the remains of one.
fn can_be_replaced(path: &Path) -> io::Result<bool> {
    match fs::metadata(path) {
        Ok(metadata) if metadata.is_dir() => return Err(io::ErrorKind::IsADirectory.into()),
        Ok(metadata) if !metadata.is_file() => return Ok(false),
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(true),
        Err(error) => return Err(error),
    }
    let mut start = Vec::new();
    File::open(path)?.take(MAGIC_PREFIX.len() as u64).read_to_end(&mut start)?;
    // A full disk or a crash can leave a part of the first line, and a power failure zeros.
    Ok(MAGIC_PREFIX.starts_with(&start) || start.iter().all(|&byte| byte == 0))
}
