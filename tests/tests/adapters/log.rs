//! The log of all servers of all trials.

use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

use tracing_subscriber::fmt;

static LOG: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Log;

/// Starts to record the log.
pub(crate) fn record() {
    fmt().with_writer(|| Log).with_ansi(false).init();
}

/// Number of lines that contain both texts.
pub(crate) fn lines_with(one: &str, other: &str) -> usize {
    let log = LOG.lock().unwrap_or_else(PoisonError::into_inner);
    let log = String::from_utf8_lossy(&log);
    log.lines().filter(|line| line.contains(one) && line.contains(other)).count()
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        LOG.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
