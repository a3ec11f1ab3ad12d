//! TCP between members, in place of `tokio::net`.
//!
//! This module is frozen: it gets fixes, and no new features. New tests on Linux use `sim_kernel::run`.
//!
//! Tests import `TcpListener` and `TcpStream` from here. Everything that builds on [`AsyncRead`] and [`AsyncWrite`], such as
//! hyper, then runs in the simulator. Connections have the latency, partitions and crashes of the messages between members.
//!
//! Faults look as on Linux. When a host loses its power, its peers see nothing: a read waits, a write fails with
//! `ConnectionReset` some time after the restart, and a connect with `TimedOut` after 135 seconds. So use time limits, and
//! keep-alive for long connections. A write to a connection that the peer has closed fails with `BrokenPipe`. A listener at
//! `127.0.0.1` accepts only connections of its own member.
//!
//! ```
//! use std::time::Duration;
//!
//! use adapter_sim::Cluster;
//! use adapter_sim::net::{TcpListener, TcpStream};
//!
//! let mut cluster = Cluster::new(7);
//! cluster.spawn("web", |_cluster| async {
//!     let listener = TcpListener::bind("0.0.0.0:80").await?;
//!     let (_stream, from) = listener.accept().await?;
//!     println!("{from} has come");
//!     Ok(())
//! });
//! cluster.spawn("client", |cluster| async move {
//!     cluster.sleep(Duration::from_secs(1)).await;
//!     TcpStream::connect("web:80").await?; // members are found by their names, too
//!     Ok(())
//! });
//! cluster.run_for(Duration::from_secs(5));
//! ```

mod connection;
pub(crate) mod sockets;

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::Deref;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use swim_core::StreamId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::host::Host;
use connection::Connection;

/// Accepts connections at a port of its member.
pub struct TcpListener {
    host: Arc<Host>,
    addr: SocketAddr,
}

impl TcpListener {
    /// Listens at a port, or at any free one for port 0. At a loopback address only the member itself can connect.
    ///
    /// # Errors
    ///
    /// [`AddrInUse`](io::ErrorKind::AddrInUse), if the program or its member listens there already.
    ///
    /// # Panics
    ///
    /// Panics outside the task of a member.
    pub async fn bind(addr: impl ToAddr) -> io::Result<Self> {
        let host = Host::here();
        let addr = host.sockets.listen(&addr.host()?, addr.port()?)?;
        Ok(Self { host, addr })
    }

    /// Returns the next connection, and its peer's address. Several tasks may accept at once.
    ///
    /// # Errors
    ///
    /// Always succeeds at present.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let (id, peer) = poll_fn(|cx| self.host.sockets.poll_accept(self.addr.port(), cx)).await;
        let local = SocketAddr::new(self.host.sockets.resolve("localhost")?, self.addr.port());
        Ok((TcpStream { host: Arc::clone(&self.host), id, local, peer }, peer))
    }

    /// Returns the address that was bound, with its port.
    ///
    /// # Errors
    ///
    /// Always succeeds at present.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }
}

impl Drop for TcpListener {
    fn drop(&mut self) {
        self.host.sockets.stop_listening(self.addr.port());
    }
}

/// A connection between two members.
pub struct TcpStream {
    host: Arc<Host>,
    id: StreamId,
    local: SocketAddr,
    peer: SocketAddr,
}

impl TcpStream {
    /// Connects to a port of a member, by its name or IP address.
    ///
    /// # Errors
    ///
    /// * `ConnectionRefused`, if nothing listens there.
    /// * `TimedOut`, if the host is down or cut off for 135 seconds, as Linux does by default.
    /// * `NotFound`, if no member has that name.
    ///
    /// # Panics
    ///
    /// Panics outside the task of a member.
    pub async fn connect(addr: impl ToAddr) -> io::Result<Self> {
        let host = Host::here();
        let peer = SocketAddr::new(host.sockets.resolve(&addr.host()?)?, addr.port()?);
        let (id, local) = host.sockets.connect(host.now(), peer);
        let stream = Self { host, id, local, peer };
        poll_fn(|cx| stream.with(|connection| connection.poll_connected(cx))).await?;
        Ok(stream)
    }

    /// Returns the address of the peer.
    ///
    /// # Errors
    ///
    /// Always succeeds at present.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.peer)
    }

    /// Returns the address of this end. After [`connect`](Self::connect) its port is not the one that the peer sees.
    ///
    /// # Errors
    ///
    /// Always succeeds at present.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.local)
    }

    /// Has no effect: writes are sent at once.
    ///
    /// # Errors
    ///
    /// Always succeeds at present.
    pub fn set_nodelay(&self, _nodelay: bool) -> io::Result<()> {
        Ok(())
    }

    /// Reads bytes that the next read returns again.
    ///
    /// # Errors
    ///
    /// Returns the error that a read would return.
    pub async fn peek(&self, buf: &mut [u8]) -> io::Result<usize> {
        let mut buf = ReadBuf::new(buf);
        poll_fn(|cx| self.with(|connection| connection.poll_read(cx, &mut buf, true))).await?;
        Ok(buf.filled().len())
    }

    /// Returns a reader and a writer that borrow the stream.
    pub fn split(&mut self) -> (&Self, &Self) {
        (self, self)
    }

    /// Splits the stream into a reader and a writer for different tasks.
    #[must_use]
    pub fn into_split(self) -> (OwnedReadHalf, OwnedWriteHalf) {
        let stream = Arc::new(self);
        (OwnedReadHalf(Arc::clone(&stream)), OwnedWriteHalf(stream))
    }

    fn with<R>(&self, act: impl FnOnce(&mut Connection) -> R) -> R {
        self.host.sockets.with(self.id, act)
    }
}

impl Drop for TcpStream {
    fn drop(&mut self) {
        self.with(Connection::close);
    }
}

/// Reading half of a [`TcpStream`].
#[derive(Debug)]
pub struct OwnedReadHalf(Arc<TcpStream>);

impl Deref for OwnedReadHalf {
    type Target = TcpStream;

    fn deref(&self) -> &TcpStream {
        &self.0
    }
}

/// Writing half of a [`TcpStream`], which it shuts down when it is dropped.
#[derive(Debug)]
pub struct OwnedWriteHalf(Arc<TcpStream>);

impl Deref for OwnedWriteHalf {
    type Target = TcpStream;

    fn deref(&self) -> &TcpStream {
        &self.0
    }
}

impl Drop for OwnedWriteHalf {
    fn drop(&mut self) {
        self.0.with(Connection::shutdown);
    }
}

macro_rules! impl_read {
    ($($type:ty)*) => {$(
        impl AsyncRead for $type {
            fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
                self.with(|connection| connection.poll_read(cx, buf, false))
            }
        }
    )*};
}

macro_rules! impl_write {
    ($($type:ty)*) => {$(
        impl AsyncWrite for $type {
            fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
                self.with(|connection| connection.poll_write(cx, bytes))
            }

            fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                Poll::Ready(Ok(()))
            }

            fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                self.with(Connection::shutdown);
                Poll::Ready(Ok(()))
            }
        }
    )*};
}

impl_read! { TcpStream &TcpStream OwnedReadHalf }
impl_write! { TcpStream &TcpStream OwnedWriteHalf }

/// An address as `tokio::net` accepts it: a [`SocketAddr`], `"web:80"`, `("web", 80)`.
pub trait ToAddr {
    /// Returns the name of a member, or an IP address.
    ///
    /// # Errors
    ///
    /// `InvalidInput`, if it is missing.
    fn host(&self) -> io::Result<String>;

    /// Returns the port.
    ///
    /// # Errors
    ///
    /// `InvalidInput`, if it is missing.
    fn port(&self) -> io::Result<u16>;
}

impl ToAddr for SocketAddr {
    fn host(&self) -> io::Result<String> {
        Ok(self.ip().to_string())
    }

    fn port(&self) -> io::Result<u16> {
        Ok(Self::port(self))
    }
}

impl ToAddr for (IpAddr, u16) {
    fn host(&self) -> io::Result<String> {
        Ok(self.0.to_string())
    }

    fn port(&self) -> io::Result<u16> {
        Ok(self.1)
    }
}

impl ToAddr for (&str, u16) {
    fn host(&self) -> io::Result<String> {
        Ok(self.0.into())
    }

    fn port(&self) -> io::Result<u16> {
        Ok(self.1)
    }
}

impl ToAddr for &str {
    fn host(&self) -> io::Result<String> {
        Ok(parts(self)?.0.trim_matches(['[', ']']).into())
    }

    fn port(&self) -> io::Result<u16> {
        Ok(parts(self)?.1)
    }
}

impl ToAddr for String {
    fn host(&self) -> io::Result<String> {
        self.as_str().host()
    }

    fn port(&self) -> io::Result<u16> {
        self.as_str().port()
    }
}

fn parts(addr: &str) -> io::Result<(&str, u16)> {
    let parts = addr.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    parts.ok_or_else(|| {
        io::Error::new(io::ErrorKind::InvalidInput, format!("{addr:?} is not HOST:PORT, such as web:80"))
    })
}

impl fmt::Debug for TcpListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TcpListener").field(&self.addr).finish()
    }
}

impl fmt::Debug for TcpStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TcpStream").field(&self.peer).finish()
    }
}
