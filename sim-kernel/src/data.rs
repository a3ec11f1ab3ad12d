//! The content of a file: what programs read, and what of it survives a loss of power.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::fs::FileExt;

use crate::calls::Errno;
use crate::gate::real;
use crate::random::Random;

/// Bytes that a disk writes at once. A loss of power leaves each sector old or new.
const SECTOR: usize = 512;

/// Bytes with holes, which read as zeros and take no memory.
#[derive(Clone, Default)]
struct Sparse {
    length: usize,
    /// Bytes behind `length` are zero.
    sectors: BTreeMap<usize, Box<[u8; SECTOR]>>,
}

impl Sparse {
    fn sector(&self, index: usize) -> &[u8; SECTOR] {
        self.sectors.get(&index).map_or(&[0; SECTOR], |sector| sector)
    }

    fn write(&mut self, mut offset: usize, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let start = offset % SECTOR;
            let (part, rest) = bytes.split_at(bytes.len().min(SECTOR - start));
            let sector = self.sectors.entry(offset / SECTOR).or_insert_with(|| Box::new([0; SECTOR]));
            sector[start..start + part.len()].copy_from_slice(part);
            offset += part.len();
            bytes = rest;
            self.length = self.length.max(offset);
        }
    }

    fn resize(&mut self, length: usize) {
        self.sectors.split_off(&length.div_ceil(SECTOR));
        if let Some(last) = self.sectors.get_mut(&(length / SECTOR)) {
            last[length % SECTOR..].fill(0);
        }
        self.length = length;
    }

    /// Returns the part of a sector that is inside the file.
    fn content(&self, index: usize) -> &[u8] {
        &self.sector(index)[..self.length.saturating_sub(index * SECTOR).min(SECTOR)]
    }
}

#[derive(Default)]
pub(crate) struct Data {
    cached: Sparse,
    /// The content after a loss of power.
    durable: Sparse,
    /// Sectors that the kernel has yet to write.
    dirty: BTreeSet<usize>,
    /// Shortest length to which the file was truncated since its last flush.
    truncated: Option<usize>,
    /// A real file without a name, for programs that have the content in their memory. It has the same bytes.
    memory: Option<File>,
}

impl Data {
    /// Returns a content that the disk has.
    pub(crate) fn durable(bytes: &[u8]) -> Self {
        let mut cached = Sparse::default();
        cached.write(0, bytes);
        Self { durable: cached.clone(), cached, ..Self::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.cached.length
    }

    /// Fills buffers from an offset on, and returns the number of bytes.
    pub(crate) fn read(&self, start: usize, buffers: &mut [&mut [u8]]) -> usize {
        let mut offset = start;
        for buffer in buffers {
            let mut rest = &mut **buffer;
            while !rest.is_empty() && offset < self.len() {
                let content = &self.cached.content(offset / SECTOR)[offset % SECTOR..];
                let length = content.len().min(rest.len());
                rest[..length].copy_from_slice(&content[..length]);
                rest = &mut rest[length..];
                offset += length;
            }
        }
        offset - start
    }

    /// Writes bytes at an offset. A gap before it is a hole.
    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) {
        self.cached.write(offset, bytes);
        self.dirty.extend(offset / SECTOR..(offset + bytes.len()).div_ceil(SECTOR));
        if let Some(memory) = &self.memory {
            let _ = memory.write_all_at(bytes, offset as u64);
        }
    }

    pub(crate) fn resize(&mut self, length: usize) {
        if length < self.len() {
            self.truncated = Some(self.truncated.map_or(length, |shortest| shortest.min(length)));
        }
        self.cached.resize(length);
        if let Some(memory) = &self.memory {
            let _ = memory.set_len(length as u64);
        }
    }

    pub(crate) fn is_mapped(&self) -> bool {
        self.memory.is_some()
    }

    /// Returns a real descriptor of the content, which a program can have in its memory.
    pub(crate) fn map(&mut self) -> Result<i32, Errno> {
        if self.memory.is_none() {
            let name = c"file".as_ptr() as usize;
            let descriptor = real(libc::SYS_memfd_create, [name, libc::MFD_CLOEXEC as usize, 0, 0, 0, 0])?;
            // SAFETY: the descriptor is new.
            let memory = unsafe { File::from_raw_fd(descriptor as i32) };
            memory.set_len(self.len() as u64).map_err(|_| Errno(libc::ENOMEM))?;
            for index in self.cached.sectors.keys() {
                let offset = (index * SECTOR) as u64;
                memory.write_all_at(self.cached.content(*index), offset).map_err(|_| Errno(libc::ENOMEM))?;
            }
            self.memory = Some(memory);
        }
        Ok(self.memory.as_ref().map_or(-1, AsRawFd::as_raw_fd))
    }

    /// Takes over what programs have written to the file in their memory.
    pub(crate) fn read_memory(&mut self) {
        let Some(memory) = &self.memory else { return };
        let seek = |offset, whence: i32| {
            real(libc::SYS_lseek, [memory.as_raw_fd() as usize, offset, whence as usize, 0, 0, 0])
        };
        let mut offset = 0;
        // Data begins at a page, and so at a sector.
        while let Ok(start) = seek(offset, libc::SEEK_DATA)
            && let Ok(end) = seek(start, libc::SEEK_HOLE)
        {
            let mut bytes = vec![0; end - start];
            if memory.read_exact_at(&mut bytes, start as u64).is_err() {
                return;
            }
            for (index, new) in (start / SECTOR..).zip(bytes.chunks(SECTOR)) {
                if self.cached.content(index) != new {
                    self.cached.write(index * SECTOR, new);
                    self.dirty.insert(index);
                }
            }
            offset = end;
        }
    }

    /// Copies a sector to the disk.
    fn flush_sector(&mut self, index: usize) {
        self.durable.write(index * SECTOR, self.cached.content(index));
    }

    fn flush_truncation(&mut self) {
        if let Some(length) = self.truncated.take() {
            self.durable.resize(length.min(self.durable.length));
        }
    }

    pub(crate) fn flush(&mut self) {
        self.read_memory();
        self.flush_truncation();
        for sector in std::mem::take(&mut self.dirty) {
            self.flush_sector(sector);
        }
        self.durable.resize(self.len());
    }

    /// Marks all sectors as written although they are not, as Linux does after an error.
    pub(crate) fn fail_flush(&mut self) {
        self.dirty.clear();
    }

    pub(crate) fn lose_power(&mut self, random: &mut Random) {
        self.read_memory();
        self.memory = None;
        // The length is metadata, which reaches the disk independently of the sectors.
        if self.truncated.is_some() && random.below(2) == 0 {
            self.flush_truncation();
        }
        self.truncated = None;
        if self.len() > self.durable.length && random.below(4) == 0 {
            self.durable.resize(self.len());
        }
        for sector in std::mem::take(&mut self.dirty) {
            if random.below(2) == 0 {
                self.flush_sector(sector);
            }
        }
        self.cached = self.durable.clone();
    }
}
