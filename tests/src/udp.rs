//! A client for servers on UDP.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use crate::uninterrupted;

/// Sends a datagram from a new port, and returns the response with its source.
///
/// Datagrams from other ports are skipped: nodes of other tests still ping a failed member that had this port.
///
/// # Errors
///
/// Those of the socket, also if nothing arrives for `timeout`.
pub fn request(server: SocketAddr, request: &[u8], timeout: Duration) -> io::Result<(Vec<u8>, SocketAddr)> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.set_read_timeout(Some(timeout))?;
    socket.send_to(request, server)?;
    let mut response = [0; 1_500];
    for _ in 0..1_000 {
        let (len, from) = uninterrupted(|| socket.recv_from(&mut response))?;
        if from.port() == server.port() {
            return Ok((response[..len].to_vec(), from));
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}
