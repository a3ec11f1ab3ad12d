//! Free addresses for programs whose address is set from outside.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};

/// Below the ephemeral ports, so no other socket gets one of these before the program listens there, or while it starts
/// again.
const PORTS: Range<u32> = 10_000..30_000;
/// Ports for each test program, because several may run at once.
const PORTS_PER_PROGRAM: u32 = 1_000;

/// Returns a free loopback address, and a different one each time.
pub(crate) fn free_addr() -> SocketAddr {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let first = process::id().wrapping_mul(PORTS_PER_PROGRAM);
    loop {
        let number = first.wrapping_add(TAKEN.fetch_add(1, Ordering::Relaxed)) % (PORTS.end - PORTS.start);
        let port = u16::try_from(PORTS.start + number).expect("a port");
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if UdpSocket::bind(addr).is_ok() && TcpListener::bind(addr).is_ok() {
            return addr;
        }
    }
}
