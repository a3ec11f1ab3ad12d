//! Detects that the process has forked.

/// The process in which this value was created.
#[derive(Debug, Default)]
pub(crate) struct Process(forkguard::Guard);

impl Process {
    /// Returns whether this is a child of that process. Takes no system call.
    pub(crate) fn is_forked(&self) -> bool {
        // A guard reports a fork only once.
        self.0.clone().detected_fork()
    }
}
