//! Addresses of all kinds for sockets.

use std::cell::Cell;
use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};

use swim_core::Addr;
use tests::bind_addr;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Transport {
    Udp,
    Udp6,
    UnixPath,
    UnixAbstract,
}

impl Transport {
    /// Windows has no Unix sockets for datagrams, and only Linux has abstract ones.
    pub(crate) const ALL: &[Self] = if cfg!(target_os = "linux") {
        &[Self::Udp, Self::Udp6, Self::UnixPath, Self::UnixAbstract]
    } else if cfg!(unix) {
        &[Self::Udp, Self::Udp6, Self::UnixPath]
    } else {
        &[Self::Udp, Self::Udp6]
    };

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Udp => "udp",
            Self::Udp6 => "udp6",
            Self::UnixPath => "unix",
            Self::UnixAbstract => "abstract",
        }
    }
}

/// The addresses of one trial.
pub(crate) struct Places {
    transport: Transport,
    id: String,
    /// Folder for the files of Unix sockets, removed on drop.
    pub(crate) folder: PathBuf,
    taken: Cell<usize>,
}

impl Places {
    pub(crate) fn new(transport: Transport) -> Self {
        static TRIALS: AtomicUsize = AtomicUsize::new(0);
        let number = TRIALS.fetch_add(1, Ordering::Relaxed);
        let id = format!("swim-{}-{number}", std::process::id());
        let folder = tests::temp_folder(&number.to_string());
        Self { transport, id, folder, taken: Cell::new(0) }
    }

    /// Returns a free address.
    pub(crate) fn next(&self) -> Addr {
        let number = self.taken.replace(self.taken.get() + 1);
        let file = self.folder.join(number.to_string());
        match self.transport {
            Transport::Udp => bind_addr(Ipv4Addr::LOCALHOST).into(),
            Transport::Udp6 => bind_addr(Ipv6Addr::LOCALHOST).into(),
            Transport::UnixPath => Addr::unix_path(file.to_str().expect("UTF-8").as_bytes()).expect("short"),
            // An abstract name may contain any bytes.
            Transport::UnixAbstract => {
                Addr::unix_abstract(format!("{}\0\n{number}", self.id).as_bytes()).expect("short")
            }
        }
    }
}

impl Drop for Places {
    fn drop(&mut self) {
        // A failed trial may leave sockets in the folder.
        let _ = fs::remove_dir_all(&self.folder);
    }
}
