//! The client's side: a socket connected to one server.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use rustix::fd::{AsFd, BorrowedFd};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SocketAddrAny};
use socket2::{Domain, Socket, Type};
use swim_core::Addr;

use super::Options;
use super::datagram::{self, Datagram, Decode, Encode, Received, Receiver, RecvError, SendError};
use crate::budget::Budget;
use crate::reactor::{Reactor, Watched};
use crate::sockets;
use crate::system::{self, SocketFile};

/// Maximum number of datagrams dropped at once: more than the system queues.
const QUEUE_MAX: usize = 1 << 16;

/// A non-blocking socket that receives only from one server.
pub struct Connection {
    // Dropped first, so that the file is removed while the socket is open, and no other process takes it over.
    _file: Option<SocketFile>,
    socket: Arc<Socket>,
    local_addr: Option<Addr>,
    peer_addr: Addr,
    to: SocketAddrAny,
    receiver: Receiver,
}

impl Connection {
    /// Connects to a running server. `local` is the client's own address. With `None`, the system chooses one, which
    /// for Unix sockets works only on Linux. Uses only the options for the file and for receiving.
    pub fn open(local: Option<&Addr>, server: &Addr, options: Options) -> io::Result<Self> {
        options.check_receiving().map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let (socket, file) = match local {
            Some(local) => sockets::open(local, Type::DGRAM, options.mode)?,
            None => (unbound(server)?, None),
        };
        datagram::allow_long_datagrams(&socket);
        if options.credentials && server.as_ip().is_none() {
            system::enable_credentials(&socket)?;
        }
        let to = datagram::address_for(sockets::domain(local.unwrap_or(server)), server)?;
        rustix::net::connect(&socket, &to)?;
        drain(&socket);
        Ok(Self {
            local_addr: sockets::from_system(rustix::net::getsockname(&socket)?),
            socket: Arc::new(socket),
            peer_addr: server.clone(),
            to,
            receiver: Receiver::new(&options),
            _file: file,
        })
    }

    /// Returns the socket. The caller waits until it is readable.
    #[must_use]
    pub fn socket(&self) -> &Arc<Socket> {
        &self.socket
    }

    /// Returns the address of the server.
    #[must_use]
    pub fn peer_addr(&self) -> &Addr {
        &self.peer_addr
    }

    /// Returns the client's own address, to which the server responds.
    #[must_use]
    pub fn local_addr(&self) -> Option<&Addr> {
        self.local_addr.as_ref()
    }

    /// Sends immediately, or fails. Reconnects if the server was restarted.
    pub fn send(&self, body: impl Encode) -> Result<(), SendError> {
        let datagram = body.encode().map_err(SendError::Encode)?;
        match datagram::send(&self.socket, None, &datagram) {
            Err(error) if error == Errno::NOTCONN || system::is_refusal(error) => {
                self.reconnect()?;
                Ok(datagram::send(&self.socket, None, &datagram)?)
            }
            sent => Ok(sent?),
        }
    }

    /// Receives a datagram without waiting.
    pub fn try_recv(&mut self) -> Result<Option<Datagram>, RecvError> {
        if !self.is_connected() {
            drain(&self.socket);
            return Ok(None);
        }
        loop {
            match self.receiver.receive(&self.socket) {
                Received::Datagram { datagram, .. } => return datagram.map(Some),
                Received::Empty => return Ok(None),
                // The response of a host where no process listens to an earlier datagram.
                Received::Error(error) if system::is_refusal(error) => return Err(RecvError::Refused),
                Received::Error(_) => {}
                Received::Broken => return Err(RecvError::Closed),
            }
        }
    }

    fn reconnect(&self) -> Result<(), Errno> {
        let was_connected = self.is_connected();
        rustix::net::connect(&self.socket, &self.to)?;
        if !was_connected {
            drain(&self.socket);
        }
        Ok(())
    }

    /// Returns `false` for a Unix socket whose server has ended. Any process can send to it then.
    fn is_connected(&self) -> bool {
        rustix::net::getpeername(&self.socket).is_ok()
    }
}

/// Drops all queued datagrams. Other processes may have sent them while the socket was not connected.
fn drain(socket: &Socket) {
    for _ in 0..QUEUE_MAX {
        if rustix::net::recv(socket, &mut [0; 1], RecvFlags::empty()) == Err(Errno::AGAIN) {
            return;
        }
    }
}

/// Opens a socket whose address the system chooses: for IP when it is connected, for Unix sockets here.
fn unbound(to: &Addr) -> io::Result<Socket> {
    let domain = sockets::domain(to);
    let socket = system::socket(domain, Type::DGRAM)?;
    if domain == Domain::UNIX {
        rustix::net::bind(&socket, &system::any_name()?)?;
    }
    Ok(socket)
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection").field("peer_addr", &self.peer_addr).finish_non_exhaustive()
    }
}

/// A socket that receives only from one server, for an async runtime.
pub struct Client<R: Reactor> {
    ready: R::Watched,
    connection: Connection,
    budget: Budget,
}

impl<R: Reactor> Client<R> {
    /// Connects to a running server. The system chooses the client's own address, which for Unix sockets works only on
    /// Linux.
    pub fn connect(server: impl Into<Addr>) -> io::Result<Self> {
        Self::connect_with(server, None, Options::default())
    }

    /// Like [`connect`](Self::connect), with an own address. Uses only the options for the file and for receiving.
    pub fn connect_with(server: impl Into<Addr>, local: Option<&Addr>, options: Options) -> io::Result<Self> {
        let connection = Connection::open(local, &server.into(), options)?;
        let budget = Budget::default();
        budget.set(R::poll_budget, R::spend_budget);
        Ok(Self { ready: R::Watched::new(Arc::clone(connection.socket()))?, connection, budget })
    }

    /// Sends immediately, or fails. Reconnects if the server was restarted.
    pub fn send(&self, body: impl Encode) -> Result<(), SendError> {
        self.connection.send(body)
    }

    /// Receives the next message of the server. Cancel safe.
    pub async fn recv<T: Decode>(&mut self) -> Result<T, RecvError> {
        self.budget.proceed().await;
        let next = self.ready.next(|| self.connection.try_recv().transpose()).await;
        T::decode(next.map_err(|_| RecvError::Closed)??).map_err(RecvError::Parse)
    }

    /// Like [`recv`](Self::recv), but returns [`RecvError::Timeout`] after `time`.
    pub async fn recv_within<T: Decode>(&mut self, time: Duration) -> Result<T, RecvError> {
        let (mut next, mut end) = (pin!(self.recv()), pin!(R::current().timer(time)));
        poll_fn(|cx| match next.as_mut().poll(cx) {
            Poll::Ready(received) => Poll::Ready(received),
            Poll::Pending => end.as_mut().poll(cx).map(|_| Err(RecvError::Timeout)),
        })
        .await
    }

    /// Returns the client's own address, to which the server responds.
    #[must_use]
    pub fn local_addr(&self) -> Option<&Addr> {
        self.connection.local_addr()
    }

    /// Returns the address of the server.
    #[must_use]
    pub fn peer_addr(&self) -> &Addr {
        self.connection.peer_addr()
    }
}

/// For reading and setting options of the socket.
impl<R: Reactor> AsFd for Client<R> {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.connection.socket().as_fd()
    }
}

impl<R: Reactor> fmt::Debug for Client<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("connection", &self.connection).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};

    use super::*;
    use crate::server::Credentials;

    const TIMEOUT: Duration = Duration::from_secs(60);

    #[test]
    fn datagrams_received_before_the_socket_was_connected_are_dropped() -> io::Result<()> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        socket.set_nonblocking(true)?;
        let (server, other) =
            (UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?, UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?);
        for n in 0..3 {
            other.send_to(&[n; 100], socket.local_addr()?)?;
        }
        // On macOS the loopback interface delivers later, but in order.
        other.send_to(b"last", server.local_addr()?)?;
        server.set_read_timeout(Some(TIMEOUT))?;
        server.recv(&mut [0; 4])?;
        socket.connect(server.local_addr()?)?;
        let mut buffer = [0];
        assert_eq!(socket.recv(&mut buffer)?, 1, "the system keeps earlier datagrams");
        let socket = Socket::from(socket);
        drain(&socket);
        socket.set_nonblocking(false)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        server.send_to(b"!", socket.local_addr()?.as_socket().expect("an address"))?;
        assert_eq!(UdpSocket::from(socket).recv(&mut buffer).map(|_| buffer)?, *b"!");
        Ok(())
    }

    #[test]
    fn descriptors_and_credentials_are_refused_over_udp() -> io::Result<()> {
        let server = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        let connection = Connection::open(None, &server.local_addr()?.into(), Options::default())?;
        let descriptors = vec![server.try_clone()?.into()];
        let credentials = Some(Credentials::own());
        for datagram in
            [Datagram { descriptors, ..Datagram::default() }, Datagram { credentials, ..Datagram::default() }]
        {
            let sent = connection.send(datagram);
            assert!(matches!(sent, Err(SendError::Refused(_))), "{sent:?}");
        }
        Ok(())
    }
}
