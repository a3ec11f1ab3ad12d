//! The host of a member, as its program finds it without a handle: sockets, a disk and a clock.

use std::cell::RefCell;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use sim::Seed;
use swim_core::{Addr, Instant, Name};

use crate::fs::disk::{Disk, Errno};
use crate::net::sockets::{Directory, Sockets};
use crate::time::WallClock;

pub(crate) struct Host {
    pub(crate) name: Name,
    pub(crate) sockets: Sockets,
    pub(crate) hardware: Hardware,
    now: AtomicU64,
}

/// The parts of a host that survive a restart.
#[derive(Clone)]
pub(crate) struct Hardware {
    disk: Arc<Mutex<Disk>>,
    pub(crate) clock: Arc<WallClock>,
    pub(crate) directory: Arc<Directory>,
}

impl Hardware {
    pub(crate) fn new(seed: Seed, directory: Arc<Directory>) -> Self {
        Self { disk: Arc::new(Mutex::new(Disk::new(seed))), clock: Arc::default(), directory }
    }

    pub(crate) fn lock_disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

thread_local! {
    /// Set while a task of a member runs on this thread.
    static CURRENT: RefCell<Option<Arc<Host>>> = const { RefCell::new(None) };
}

impl Host {
    pub(crate) fn new(name: &Name, addr: &Addr, hardware: &Hardware) -> Arc<Self> {
        let sockets = Sockets::new(addr, Arc::clone(&hardware.directory));
        Arc::new(Self { name: name.clone(), sockets, hardware: hardware.clone(), now: AtomicU64::new(0) })
    }

    /// Calls a function for which this host is the current one.
    pub(crate) fn run<T>(self: &Arc<Self>, now: Instant, function: impl FnOnce() -> T) -> T {
        self.now.store(now.as_nanos(), Ordering::Relaxed);
        let previous = Self::enter(Some(Arc::clone(self)));
        let result = function();
        Self::enter(previous);
        result
    }

    /// Sets the current host of this thread, and returns the previous one.
    pub(crate) fn enter(host: Option<Arc<Self>>) -> Option<Arc<Self>> {
        CURRENT.replace(host)
    }

    /// Returns the member's time when the running task was called.
    pub(crate) fn now(&self) -> Instant {
        Instant::from_nanos(self.now.load(Ordering::Relaxed))
    }

    /// Calls a function with the disk, in the state that it has now.
    pub(crate) fn on_disk<T>(&self, call: impl FnOnce(&mut Disk) -> Result<T, Errno>) -> io::Result<T> {
        let mut disk = self.hardware.lock_disk();
        disk.set_time(self.now());
        Ok(call(&mut disk)?)
    }

    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.with_borrow(Clone::clone)
    }

    /// # Panics
    ///
    /// Panics outside the task of a member.
    pub(crate) fn here() -> Arc<Self> {
        Self::current().expect(
            "`net`, `fs` and `time` of adapter_sim work only in the programs of an `adapter_sim::Cluster`: pass what a test or another \
             thread needs, and use those of tokio and `std` under `adapter_sim::kernel`",
        )
    }
}
