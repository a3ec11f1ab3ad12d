//! Machines on a virtual clock and a virtual network, with its faults.

pub(crate) mod calendar;
pub(crate) mod checker;
pub(crate) mod cluster;
pub mod fault;
pub(crate) mod machines;
pub(crate) mod network;
mod proxies;
pub(crate) mod seed;
pub(crate) mod streams;
pub(crate) mod trace;

/// Maximum number of unused buffers in a [`Pool`].
const UNUSED_MAX: usize = 1024;

/// Buffers for reuse, so that datagrams do not allocate.
#[derive(Debug, Default)]
pub(crate) struct Pool(Vec<Vec<u8>>);

impl Pool {
    /// Returns an empty buffer.
    pub(crate) fn take(&mut self) -> Vec<u8> {
        self.0.pop().unwrap_or_default()
    }

    /// Returns a buffer with these bytes.
    pub(crate) fn copy_of(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut buf = self.take();
        buf.extend_from_slice(bytes);
        buf
    }

    pub(crate) fn give(&mut self, mut buf: Vec<u8>) {
        if self.0.len() < UNUSED_MAX {
            buf.clear();
            self.0.push(buf);
        }
    }
}
