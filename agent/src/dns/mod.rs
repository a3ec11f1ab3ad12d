//! `--serve-dns`: resolves names of services and members, for programs that do not know swim.

pub(crate) mod index;
pub(crate) mod response;

use std::io::{self, ErrorKind, IoSliceMut};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use serde_json::json;
use smol::io::{AsyncReadExt, AsyncWriteExt};
use smol::net::{TcpListener, TcpStream};
use smol::{Async, Timer, unblock};

use crate::dns::index::DOMAIN;
use crate::dns::response::Transport;
use crate::endpoint::{self, Host};
use crate::json;
use crate::ports::{self, ACCEPT_PAUSE, ClientLimit, ClientSlot};
use crate::reports::output::Output;
use crate::tasks::{self, timeout};
use crate::text::{Label, Line};

pub(crate) use index::MemberIndex;

/// Attempts to find a port that is free for both UDP and TCP, if any port will do.
const ATTEMPTS: usize = 16;
/// Resolvers need a connection only for large responses, and for a few milliseconds.
const CLIENTS_MAX: usize = 32;

/// One UDP and one TCP socket for each address.
pub(crate) type DnsSockets = (Vec<DatagramSocket>, Vec<TcpListener>);

/// A UDP socket that replies from the address that a query was sent to. Resolvers drop any other response.
pub(crate) struct DatagramSocket {
    socket: Async<UdpSocket>,
    /// Set for a wildcard address, from which the kernel would choose the source by its routes.
    packet_info: Option<UdpSocketState>,
}

impl DatagramSocket {
    fn bind(addr: SocketAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind(addr)?;
        let packet_info =
            addr.ip().is_unspecified().then(|| UdpSocketState::new((&socket).into())).transpose();
        let packet_info = packet_info.unwrap_or_else(|error| {
            tracing::warn!(%error, "DNS responds only at the main address of this host; set serve_dns to one address");
            None
        });
        Ok(Self { socket: Async::new(socket)?, packet_info })
    }

    async fn receive(&self, buffer: &mut [u8]) -> io::Result<RecvMeta> {
        let mut received = [RecvMeta::default()];
        if let Some(state) = &self.packet_info {
            let receive =
                |socket: &UdpSocket| state.recv(socket.into(), &mut [IoSliceMut::new(buffer)], &mut received);
            self.socket.read_with(receive).await?;
        } else {
            (received[0].len, received[0].addr) = self.socket.recv_from(buffer).await?;
            received[0].stride = received[0].len;
        }
        Ok(received[0])
    }

    async fn reply(&self, query: &RecvMeta, contents: &[u8]) -> io::Result<()> {
        let Some(state) = &self.packet_info else {
            return self.socket.send_to(contents, query.addr).await.map(drop);
        };
        let transmit = Transmit {
            destination: query.addr,
            ecn: None,
            contents,
            segment_size: None,
            src_ip: query.dst_ip,
        };
        self.socket.write_with(|socket| state.try_send(socket.into(), &transmit)).await
    }
}

pub(crate) fn listen(host: &Host) -> io::Result<DnsSockets> {
    let mut bound = bind(host);
    for _ in 1..ATTEMPTS {
        if host.port == 0 && bound.as_ref().is_err_and(|error| error.kind() == ErrorKind::AddrInUse) {
            bound = bind(host);
        }
    }
    bound
}

fn bind(host: &Host) -> io::Result<DnsSockets> {
    let listeners = endpoint::listen(host)?;
    let udp = |listener: &TcpListener| DatagramSocket::bind(listener.local_addr()?);
    Ok((listeners.iter().map(udp).collect::<Result<_, _>>()?, listeners))
}

/// Responds to queries until the process ends.
pub(crate) fn serve((sockets, listeners): DnsSockets, index: MemberIndex, output: &Output) {
    let addr = ports::address(&listeners);
    output.queue(
        || Line::new(Label::plain("dns"), "", format!("{addr}  serves {DOMAIN}, such as web.{DOMAIN}")),
        || json::object(json!({"event": "dns", "addr": addr})),
    );
    let index = Arc::new(index);
    for socket in sockets {
        tasks::spawn(serve_datagrams(socket, Arc::clone(&index))).detach();
    }
    tasks::spawn(async move {
        let serve = |stream, slot| serve_stream(stream, slot, Arc::clone(&index));
        ports::serve("names", &listeners, &ClientLimit::new(CLIENTS_MAX), serve).await;
    })
    .detach();
}

/// Time for a query and its response over TCP.
const TCP_TIMEOUT: Duration = Duration::from_secs(10);

async fn serve_datagrams(socket: DatagramSocket, index: Arc<MemberIndex>) {
    let mut buffer = vec![0; u16::MAX.into()];
    loop {
        match socket.receive(&mut buffer).await {
            Ok(received) => {
                let is_private = is_private(received.addr.ip());
                let transport = if is_private { Transport::Udp } else { Transport::UntrustedUdp };
                // The kernel may join several datagrams of one sender.
                for message in buffer[..received.len].chunks(received.stride.max(1)) {
                    if let Some(response) = respond(&index, message.into(), transport).await {
                        // The client retries if the response is lost.
                        let _ = socket.reply(&received, &response).await;
                    }
                }
            }
            // Windows reports here that an earlier response was rejected.
            Err(error) if error.kind() == ErrorKind::ConnectionReset => {}
            Err(_) => drop(Timer::after(ACCEPT_PAUSE).await),
        }
    }
}

/// Responds to queries until the client disconnects, pauses for too long, or sends something else.
async fn serve_stream(
    mut stream: TcpStream,
    mut slot: ClientSlot,
    index: Arc<MemberIndex>,
) -> io::Result<()> {
    loop {
        let exchange = async {
            let mut len = [0; 2];
            stream.read_exact(&mut len).await?;
            let mut message = vec![0; u16::from_be_bytes(len).into()];
            stream.read_exact(&mut message).await?;
            let response = respond(&index, message, Transport::Tcp).await.ok_or(ErrorKind::InvalidData)?;
            let len = u16::try_from(response.len()).map_err(io::Error::other)?;
            stream.write_all(&[&len.to_be_bytes(), &*response].concat()).await
        };
        timeout(TCP_TIMEOUT, exchange).await?;
        slot.renew(false);
    }
}

async fn respond(index: &Arc<MemberIndex>, message: Vec<u8>, transport: Transport) -> Option<Vec<u8>> {
    let index = Arc::clone(index);
    // Without a random seed, the records always have the same order.
    let seed = getrandom::u64().unwrap_or_default();
    // Rebuilding the index of a large cluster takes a while.
    unblock(move || response::respond(&index.current(), &message, transport, seed)).await
}

/// Whether an address belongs to a private network. The source of any other datagram may be forged, so that the
/// response would hit the victim of an attack.
fn is_private(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => {
            let [first, second, ..] = ip.octets();
            let is_shared = first == 100 && (64..128).contains(&second);
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_shared
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_private_networks_are_recognized() {
        let is_private = |ip: &str| is_private(ip.parse().expect(ip));
        for ip in [
            "127.0.0.1",
            "10.0.0.1",
            "192.168.1.1",
            "100.64.0.1",
            "::1",
            "fd00::1",
            "fe80::1",
            "::ffff:10.0.0.1",
        ] {
            assert!(is_private(ip), "{ip}");
        }
        for ip in ["8.8.8.8", "100.128.0.1", "2001:db8::1", "::ffff:8.8.8.8"] {
            assert!(!is_private(ip), "{ip}");
        }
    }
}
