//! A test program whose global allocator bypasses that of libc, as mimalloc and jemalloc do.

#![cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]

use std::alloc::{GlobalAlloc, Layout};

struct Mappings;

#[global_allocator]
static ALLOCATOR: Mappings = Mappings;

// SAFETY: each block is a new mapping, and nothing here needs more alignment than a page has.
unsafe impl GlobalAlloc for Mappings {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
        // SAFETY: it replaces no other mapping.
        let block = unsafe { libc::mmap(std::ptr::null_mut(), layout.size(), access, kind, -1, 0) };
        if block == libc::MAP_FAILED { std::ptr::null_mut() } else { block.cast() }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: `alloc` has mapped it.
        unsafe { libc::munmap(block.cast(), layout.size()) };
    }
}

#[test]
#[should_panic = "a global allocator such as mimalloc or jemalloc cannot serve several hosts: leave out"]
fn another_allocator_is_refused_by_name() {
    // A backtrace would take a mapping for each symbol.
    std::panic::set_hook(Box::new(|_| {}));
    sim_kernel::run(1, |sim| sim.host("a", || ()).join());
}
