//! Randomness that the seed decides.

use crate::calls::{Answer, Args};
use crate::gate::{real, with_errno};
use crate::host::HostId;
use crate::thread::Turn;

#[derive(Clone, Copy)]
pub(crate) enum Stream {
    Network,
    Disk(HostId),
    /// The random numbers that programs get.
    Entropy(HostId),
    MachineId(HostId),
}

/// SplitMix64, from Steele, Lea and Flood: Fast splittable pseudorandom number generators.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns a separate generator for one part of the simulation, so that its draws do not shift those of the others.
    pub(crate) fn stream(seed: u64, stream: Stream) -> Self {
        let number = match stream {
            Stream::Network => 0,
            Stream::Disk(host) => 1 + 2 * host.0 as u64,
            Stream::Entropy(host) => 2 + 2 * host.0 as u64,
            Stream::MachineId(host) => u64::MAX - host.0 as u64,
        };
        Self(Self(Self(seed).next() ^ number).next())
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number below a limit, or 0 if the limit is 0.
    pub(crate) fn below(&mut self, limit: u64) -> u64 {
        // The limits are so small that the bias does not matter.
        self.next().checked_rem(limit).unwrap_or_default()
    }

    pub(crate) fn fill(&mut self, buffer: &mut [u8]) {
        for chunk in buffer.chunks_mut(8) {
            chunk.copy_from_slice(&self.next().to_le_bytes()[..chunk.len()]);
        }
    }
}

/// `getrandom(2)`
pub(crate) fn getrandom(kernel: &mut Turn, buffer: &mut [u8]) -> Answer {
    let host = kernel.host();
    kernel.hosts[host.0].entropy.fill(buffer);
    Ok(buffer.len())
}

/// `getrandom(2)` outside of a run
pub(crate) fn real_getrandom(args: Args) -> Answer {
    let length = real(libc::SYS_getrandom, args.0)?;
    crate::replay::handle_random(&mut args.buffer(0, 1)?[..length]);
    Ok(length)
}

/// `getrandom(2)`, which newer versions of glibc answer without a system call
#[unsafe(export_name = "getrandom")]
pub(crate) unsafe extern "C" fn getrandom_of_libc(buffer: *mut u8, length: usize, flags: u32) -> isize {
    with_errno(match Turn::take() {
        // SAFETY: the program passed a buffer of this length.
        Some(mut kernel) => getrandom(&mut kernel, unsafe { std::slice::from_raw_parts_mut(buffer, length) }),
        None => real_getrandom(Args([buffer as usize, length, flags as usize, 0, 0, 0])),
    })
}
