//! Hosts: an address, a disk, a program.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::sync::Arc;

use crate::clock::Drift;
use crate::crash::Crash;
use crate::descriptor::FileId;
use crate::disk::{Disk, NodeId};
use crate::kernel::Kernel;
use crate::random::{Random, Stream};
use crate::thread::{ThreadId, Wait};
use crate::unix;
use crate::verdict::{CrashLoop, Policy};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct HostId(pub(crate) usize);

pub(crate) struct Host {
    pub(crate) name: String,
    /// Returns false if it has failed. The test itself has none.
    pub(crate) program: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
    pub(crate) arguments: Vec<String>,
    /// Variables besides those of the test.
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) aliases: Vec<String>,
    /// The `/etc/hosts` that the simulator keeps up to date.
    pub(crate) hosts_file: Option<NodeId>,
    pub(crate) policy: Policy,
    pub(crate) crash_loop: Option<CrashLoop>,
    pub(crate) v4: Ipv4Addr,
    pub(crate) v6: Ipv6Addr,
    pub(crate) power: Power,
    /// While the host is paused, its threads that could run.
    pub(crate) paused: Option<Vec<ThreadId>>,
    pub(crate) disk: Disk,
    /// Decides what a loss of power leaves on the disk.
    disk_random: Random,
    pub(crate) entropy: Random,
    /// Aimed crashes that have not happened yet, by the number of their fault.
    pub(crate) crashes: BTreeMap<usize, Crash>,
    pub(crate) drift: Drift,
    /// `RLIMIT_NOFILE`
    pub(crate) descriptor_limit: usize,
    /// Time at which the current process starts, or has started.
    pub(crate) started: u64,
    /// Time until which a fault leaves the current process no descriptor for files and sockets.
    pub(crate) exhausted_until: u64,
    pub(crate) current_directory: PathBuf,
    /// Names of Unix sockets.
    pub(crate) unix_names: BTreeMap<unix::Key, FileId>,
    /// Output without the end of its line.
    pub(crate) line: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Power {
    Off,
    /// The program runs.
    On,
    /// The program has ended, and the host still answers.
    Idle,
}

impl HostId {
    pub(crate) fn process_id(self) -> i32 {
        1000 + self.0 as i32
    }
}

impl Host {
    pub(crate) fn has_address(&self, address: IpAddr) -> bool {
        address == IpAddr::V4(self.v4) || address == IpAddr::V6(self.v6)
    }

    pub(crate) fn is_up(&self) -> bool {
        self.power != Power::Off
    }
}

impl Kernel {
    /// Adds a host. The first has the addresses 10.0.0.1 and `fd00::1`.
    pub(crate) fn add_host(&mut self, name: &str, aliases: Vec<String>) -> HostId {
        let number = match self.hosts.len() as u32 {
            // The test itself.
            0 => 0xff_fffe,
            number => number,
        };
        let host = HostId(self.hosts.len());
        self.hosts.push(Host {
            name: name.to_owned(),
            program: None,
            arguments: Vec::new(),
            environment: Vec::new(),
            aliases,
            hosts_file: None,
            policy: Policy::Once,
            crash_loop: None,
            v4: Ipv4Addr::from(0x0a00_0000 | number),
            v6: Ipv6Addr::from((0xfd00 << 112) | u128::from(number)),
            power: Power::Idle,
            paused: None,
            disk: Disk::new(),
            disk_random: Random::stream(self.seed, Stream::Disk(host)),
            entropy: Random::stream(self.seed, Stream::Entropy(host)),
            crashes: BTreeMap::new(),
            drift: Drift::default(),
            descriptor_limit: 1 << 20,
            started: 0,
            exhausted_until: 0,
            current_directory: std::env::current_dir().unwrap_or_default(),
            unix_names: BTreeMap::new(),
            line: Vec::new(),
        });
        self.publish_names(host);
        crate::procfs::publish(&mut self.hosts[host.0].disk, host.process_id());
        host
    }

    /// Ends the process of a host, as `exit(3)` does: its files are closed, and its peers learn of it.
    pub(crate) fn end_process(&mut self, host: HostId) {
        self.stop_threads(host);
        self.close_files(host, true);
        self.leave(host, Power::Idle);
    }

    /// Takes the power from a host. Its peers get no notice.
    pub(crate) fn power_off(&mut self, host: HostId) {
        self.stop_threads(host);
        self.close_files(host, false);
        let Host { disk, disk_random, .. } = &mut self.hosts[host.0];
        disk.lose_power(disk_random);
        self.forget_tcp(host);
        self.unbind_all(host);
        self.leave(host, Power::Off);
    }

    fn leave(&mut self, host: HostId, power: Power) {
        self.hosts[host.0].power = power;
        self.hosts[host.0].exhausted_until = 0;
        self.hosts[host.0].current_directory = std::env::current_dir().unwrap_or_default();
        self.hosts[host.0].unix_names.clear();
        self.statics.forget(host);
        self.signals.remove(&host);
        self.wake(|wait| *wait == Wait::Host(host), usize::MAX);
    }
}
