//! Loopback ports that belong to one test.
//!
//! With port 0, the system gives the port of a closed socket to the next one. A test then cannot bind it again, and a
//! neighbour receives what was meant for the closed socket.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

/// Below the ephemeral ports, which the system chooses.
const PORTS: Range<u16> = 10_000..32_000;
/// Number of ports that a test program reserves at a time.
const BLOCK: u16 = 1_000;

static POOL: Mutex<Pool> = Mutex::new(Pool { leases: Vec::new(), free: VecDeque::new() });

/// Returns a free address at 127.0.0.1. No other test gets its port while this program runs.
#[must_use]
pub fn free_addr() -> SocketAddr {
    let mut pool = POOL.lock().unwrap_or_else(PoisonError::into_inner);
    loop {
        if let Some(port) = pool.free.pop_front() {
            return (Ipv4Addr::LOCALHOST, port).into();
        }
        pool.reserve_block();
    }
}

/// Returns an address to bind at a loopback IP, with the port of a [`free_addr`].
///
/// On Windows the port is 0, because Wine keeps a port in use after the check that it is free.
pub fn bind_addr(ip: impl Into<IpAddr>) -> SocketAddr {
    SocketAddr::new(ip.into(), if cfg!(windows) { 0 } else { free_addr().port() })
}

/// The ports of this program.
struct Pool {
    /// A socket at the first port of each block keeps other test programs out of it, until this one ends.
    leases: Vec<UdpSocket>,
    free: VecDeque<u16>,
}

impl Pool {
    fn reserve_block(&mut self) {
        for first in PORTS.step_by(BLOCK.into()) {
            if let Ok(lease) = UdpSocket::bind((Ipv4Addr::LOCALHOST, first)) {
                self.leases.push(lease);
                self.free.extend((first + 1..first + BLOCK).filter(|&port| is_free(port)));
                return;
            }
        }
        panic!("all blocks of the ports {PORTS:?} are reserved; run fewer test programs at once");
    }
}

/// Whether no service of this machine uses the port. Other errors mean that there is no IPv6.
fn is_free(port: u16) -> bool {
    let in_use = Some(ErrorKind::AddrInUse);
    [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()].into_iter().all(|ip| {
        UdpSocket::bind((ip, port)).err().map(|error| error.kind()) != in_use
            && TcpListener::bind((ip, port)).err().map(|error| error.kind()) != in_use
    })
}
