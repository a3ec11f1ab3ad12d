//! Requirements of a test. Each function calls [`cannot_run`] if this machine lacks its requirement.

use std::env;
use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};
use std::process::Command;

use crate::{DESCRIPTOR_LIMIT, cannot_run};

/// Requires Linux. `feature` continues the sentence "only Linux …".
pub fn linux(feature: &str) {
    if cfg!(not(target_os = "linux")) {
        cannot_run(format!("only Linux {feature}"));
    }
}

/// Requires a program on the `PATH`.
pub fn program(name: &str) {
    let path = env::var_os("PATH").unwrap_or_default();
    if !env::split_paths(&path).any(|folder| folder.join(name).is_file()) {
        cannot_run(format!("{name} is not installed"));
    }
}

/// Requires PID namespaces. Returns a command that runs its arguments as the first process of one.
#[must_use]
pub fn pid_namespace() -> [&'static str; 7] {
    let wrap = ["unshare", "--map-root-user", "--user", "--pid", "--fork", "--kill-child", "--mount-proc"];
    let trial = Command::new(wrap[0]).args(&wrap[1..]).arg("true").output();
    if !trial.is_ok_and(|output| output.status.success()) {
        cannot_run("PID namespaces are not available");
    }
    wrap
}

/// Requires the address `::1`.
pub fn ipv6() {
    if let Err(error) = UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)) {
        cannot_run(format!("IPv6 is not available: {error}"));
    }
}

/// Requires the loopback address 127.0.0.`host`. Linux has all of them, and macOS only the first.
pub fn loopback_address(host: u8) {
    let ip = Ipv4Addr::new(127, 0, 0, host);
    if let Err(error) = UdpSocket::bind((ip, 0)) {
        cannot_run(format!("{ip} is not available: {error}"));
    }
}

/// Requires this number of file descriptors. Only for tests that need far more than a small cluster does.
pub fn descriptors(count: usize) {
    // Three such tests may run at once, beside the ordinary ones.
    let needed = 4 * count;
    if *DESCRIPTOR_LIMIT < needed {
        cannot_run(format!("`ulimit -Hn` is below {needed}"));
    }
}

/// Requires that this number of clients can connect faster than a server accepts them.
pub fn flood_of_clients(count: usize) {
    linux("lets clients wait while the backlog of a listener is full");
    descriptors(count);
}
