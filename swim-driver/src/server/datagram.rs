//! Datagrams with their bodies, file descriptors and credentials, and how they are received and sent without blocking.

use std::error::Error;
use std::io;
use std::net::{SocketAddr, SocketAddrV6};

use rustix::fd::OwnedFd;
use rustix::io::Errno;
use rustix::net::SocketAddrAny;
use serde::Serialize;
use serde::de::DeserializeOwned;
use socket2::{Domain, Socket};
use swim_codec::postcard_error::{explain_decoding, explain_encoding};
use swim_core::Addr;

#[cfg(unix)]
pub(super) use self::unix::{Receiver, send};
#[cfg(windows)]
pub(super) use self::windows::{Receiver, send};
use crate::system::{self, Credentials};

/// A datagram with its file descriptors and credentials.
///
/// Dropping it closes the descriptors. Sending fails with [`Refused`](SendError::Refused) if the socket does not
/// support descriptors or credentials.
#[derive(Debug, Default)]
pub struct Datagram {
    /// The body, which can be empty.
    pub bytes: Vec<u8>,
    /// File descriptors (`SCM_RIGHTS`), at most 253. Only over Unix sockets.
    pub descriptors: Vec<OwnedFd>,
    /// The sender's process (`SCM_CREDENTIALS`). Only over Unix sockets on Linux, where the system adds them if the
    /// receiver has requested them.
    pub credentials: Option<Credentials>,
}

impl Datagram {
    /// Creates a datagram without descriptors and credentials.
    #[must_use]
    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self { bytes: bytes.into(), ..Self::default() }
    }
}

/// A type that can be received: raw bytes (`Vec<u8>`), [`Json`], [`Postcard`], or [`Datagram`]. Only the last one keeps
/// descriptors and credentials.
pub trait Decode: Sized {
    /// Decodes a datagram.
    fn decode(datagram: Datagram) -> Result<Self, Box<dyn Error + Send + Sync>>;
}

/// A type that can be sent: those that implement [`Decode`], and `&[u8]`.
pub trait Encode {
    /// Encodes the value.
    fn encode(self) -> Result<Datagram, Box<dyn Error + Send + Sync>>;
}

/// A value encoded as JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Json<T>(pub T);

/// A value encoded as [postcard](https://postcard.jamesmunns.com), which is short and fast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Postcard<T>(pub T);

impl<T: DeserializeOwned> Decode for Json<T> {
    fn decode(datagram: Datagram) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Self(serde_json::from_slice(&datagram.bytes)?))
    }
}

impl<T: Serialize> Encode for Json<T> {
    fn encode(self) -> Result<Datagram, Box<dyn Error + Send + Sync>> {
        Ok(Datagram::new(serde_json::to_vec(&self.0)?))
    }
}

impl<T: DeserializeOwned> Decode for Postcard<T> {
    /// Fails if there are additional bytes.
    fn decode(datagram: Datagram) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(Self(postcard::from_bytes_exact(&datagram.bytes).map_err(|error| explain_decoding(&error))?))
    }
}

impl<T: Serialize> Encode for Postcard<T> {
    fn encode(self) -> Result<Datagram, Box<dyn Error + Send + Sync>> {
        Ok(Datagram::new(postcard::to_vec(&self.0).map_err(|error| explain_encoding(&error))?))
    }
}

impl Decode for Vec<u8> {
    fn decode(datagram: Datagram) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(datagram.bytes)
    }
}

impl Encode for Vec<u8> {
    fn encode(self) -> Result<Datagram, Box<dyn Error + Send + Sync>> {
        Ok(Datagram::new(self))
    }
}

impl Encode for &[u8] {
    fn encode(self) -> Result<Datagram, Box<dyn Error + Send + Sync>> {
        Ok(Datagram::new(self))
    }
}

impl Decode for Datagram {
    fn decode(datagram: Datagram) -> Result<Self, Box<dyn Error + Send + Sync>> {
        Ok(datagram)
    }
}

impl Encode for Datagram {
    fn encode(self) -> Result<Datagram, Box<dyn Error + Send + Sync>> {
        Ok(self)
    }
}

/// No message was received. Except after [`Closed`](Self::Closed), the next attempt can succeed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecvError {
    /// The datagram cannot be decoded as the requested type.
    #[error("the datagram cannot be decoded")]
    Parse(#[source] Box<dyn Error + Send + Sync>),
    /// The datagram was longer than [`Options::datagram_limit`](super::Options::datagram_limit), and was truncated.
    #[error("the datagram is longer than {limit} bytes")]
    TooLong {
        /// The limit, in bytes.
        limit: usize,
    },
    /// No datagram was received in time.
    #[error("timed out")]
    Timeout,
    /// The host of the server reports that no process listens at its address. Only over UDP, and not from every host. A
    /// server that starts there later receives what is sent from then on.
    #[error("no server listens at this address")]
    Refused,
    /// Nothing more can be received: the server has ended, the socket broke, or the client has closed its socket or has
    /// no name. A handler that returns this error has not failed.
    #[error("the connection is closed")]
    Closed,
}

/// A message was not sent.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The value cannot be encoded.
    #[error("the value cannot be encoded")]
    Encode(#[source] Box<dyn Error + Send + Sync>),
    /// The receiver's Unix socket has no name.
    #[error("the receiver's socket has no name")]
    Unnamed,
    /// A buffer is full: that of this socket, or that of a receiver that is too slow.
    #[error("a buffer is full")]
    Full,
    /// The datagram exceeds the maximum length of the socket.
    #[error("the datagram is too long for the socket")]
    TooLong,
    /// The server has ended.
    #[error("the server has ended")]
    Closed,
    /// The operating system refused the datagram, for example because the receiver has closed its socket.
    #[error("the datagram was refused")]
    Refused(#[source] io::Error),
}

impl From<Errno> for SendError {
    fn from(error: Errno) -> Self {
        match error {
            Errno::AGAIN | Errno::NOBUFS => Self::Full,
            Errno::MSGSIZE => Self::TooLong,
            error => Self::Refused(error.into()),
        }
    }
}

/// Maximum number of descriptors in a datagram (Linux's `SCM_MAX_FD`).
pub(super) const DESCRIPTORS_MAX: usize = 253;

/// Default size of both buffers of a socket on Linux, in bytes.
const LINUX_BUFFER: usize = 208 << 10;

/// Result of receiving once.
pub(super) enum Received {
    Datagram {
        /// `None` for a Unix socket without a name.
        from: Option<Addr>,
        datagram: Result<Datagram, RecvError>,
        /// Set if some descriptors were lost.
        descriptors_cut: bool,
    },
    Empty,
    /// An error that concerns the network or an earlier datagram (ICMP). The next attempt can succeed.
    Error(Errno),
    /// The socket will never receive again.
    Broken,
}

/// Converts an address for a socket of this domain. An IPv6 socket needs IPv4 addresses in their mapped form.
pub(super) fn address_for(domain: Domain, addr: &Addr) -> Result<SocketAddrAny, Errno> {
    match addr {
        Addr::Ip(SocketAddr::V4(v4)) if domain == Domain::IPV6 => {
            Ok(SocketAddr::V6(SocketAddrV6::new(v4.ip().to_ipv6_mapped(), v4.port(), 0, 0)).into())
        }
        Addr::Ip(ip) => Ok((*ip).into()),
        Addr::UnixPath(path) => system::path_name(path),
        Addr::UnixAbstract(name) => system::abstract_name(name),
        _ => Err(Errno::AFNOSUPPORT),
    }
}

/// Lets a socket send and receive datagrams as long as on Linux. On macOS and the BSDs the buffers limit their length, by
/// default to 2 048 bytes over Unix sockets and 9 216 over UDP.
pub(super) fn allow_long_datagrams(socket: &Socket) {
    if cfg!(not(any(target_os = "linux", target_os = "android", windows))) {
        grow_buffers(socket, LINUX_BUFFER);
    }
}

/// Raises both buffers to at least `size` bytes. If the system refuses, short datagrams still work.
fn grow_buffers(socket: &Socket, size: usize) {
    if socket.send_buffer_size().is_ok_and(|current| current < size) {
        let _ = socket.set_send_buffer_size(size);
    }
    if socket.recv_buffer_size().is_ok_and(|current| current < size) {
        let _ = socket.set_recv_buffer_size(size);
    }
}

#[cfg(unix)]
mod unix {
    use std::io::{IoSlice, IoSliceMut};
    use std::mem::MaybeUninit;
    use std::os::fd::{AsFd, BorrowedFd};

    use rustix::cmsg_space;
    use rustix::io::Errno;
    use rustix::net::{
        AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, ReturnFlags, SendAncillaryBuffer,
        SendAncillaryMessage, SocketAddrAny, getsockname, recvmsg, sendmsg, sendmsg_addr,
    };
    use socket2::Socket;

    use super::Received;
    use crate::server::{Datagram, Options, RecvError};
    use crate::{sockets, system};

    /// Buffers for receiving.
    pub(in crate::server) struct Receiver {
        bytes: Vec<u8>,
        control: Vec<MaybeUninit<u8>>,
        /// Maximum number of descriptors in a datagram.
        descriptors: usize,
    }

    impl Receiver {
        pub(in crate::server) fn new(options: &Options) -> Self {
            let space = match (options.descriptors, options.credentials) {
                (0, false) => 0,
                (count, false) => cmsg_space!(ScmRights(count)),
                (count, true) => cmsg_space!(ScmRights(count)) + system::CREDENTIALS_ROOM,
            };
            Self {
                bytes: vec![0; options.datagram_limit],
                control: vec![MaybeUninit::uninit(); space],
                descriptors: options.descriptors,
            }
        }

        pub(in crate::server) fn receive(&mut self, socket: &Socket) -> Received {
            let mut control = RecvAncillaryBuffer::new(&mut self.control);
            let mut into = [IoSliceMut::new(&mut self.bytes)];
            let received = match recvmsg(socket, &mut into, &mut control, system::RECEIVE) {
                Ok(received) => received,
                Err(Errno::AGAIN) => return Received::Empty,
                Err(error) if system::is_broken(error) => return Received::Broken,
                Err(error) => return Received::Error(error),
            };
            let (mut descriptors, mut credentials) = (Vec::new(), None);
            for message in control.drain() {
                match message {
                    RecvAncillaryMessage::ScmRights(received) => {
                        descriptors.extend(received.inspect(system::do_not_inherit));
                    }
                    other => credentials = system::credentials_of(&other).or(credentials),
                }
            }
            // Because of padding, the buffer can have room for one more than the maximum.
            let has_too_many = descriptors.len() > self.descriptors;
            descriptors.truncate(self.descriptors);
            let datagram = if received.flags.contains(ReturnFlags::TRUNC) {
                Err(RecvError::TooLong { limit: self.bytes.len() })
            } else {
                Ok(Datagram { bytes: self.bytes[..received.bytes].to_vec(), descriptors, credentials })
            };
            Received::Datagram {
                from: received.address.and_then(sockets::from_system),
                datagram,
                descriptors_cut: has_too_many || received.flags.contains(ReturnFlags::CTRUNC),
            }
        }
    }

    /// Sends immediately or not at all. Without `to`, the socket must be connected.
    pub(in crate::server) fn send(
        socket: &Socket,
        to: Option<&SocketAddrAny>,
        datagram: &Datagram,
    ) -> Result<(), Errno> {
        let descriptors: Vec<BorrowedFd<'_>> = datagram.descriptors.iter().map(AsFd::as_fd).collect();
        let mut space = Vec::new();
        let mut control = SendAncillaryBuffer::default();
        if !descriptors.is_empty() || datagram.credentials.is_some() {
            // Over UDP, Linux would silently send the bytes alone.
            if getsockname(socket)?.address_family() != AddressFamily::UNIX {
                return Err(Errno::OPNOTSUPP);
            }
            let room = cmsg_space!(ScmRights(descriptors.len())) + system::CREDENTIALS_ROOM;
            space.resize(room, MaybeUninit::uninit());
            control = SendAncillaryBuffer::new(&mut space);
        }
        if !descriptors.is_empty() {
            control.push(SendAncillaryMessage::ScmRights(&descriptors));
        }
        if let Some(credentials) = datagram.credentials {
            system::add_credentials(&mut control, credentials)?;
        }
        let from = [IoSlice::new(&datagram.bytes)];
        match to {
            Some(to) => sendmsg_addr(socket, to, &from, &mut control, system::NO_SIGNAL)?,
            None => sendmsg(socket, &from, &mut control, system::NO_SIGNAL)?,
        };
        Ok(())
    }
}

/// Windows has only UDP, without descriptors and credentials.
#[cfg(windows)]
mod windows {
    use rustix::io::Errno;
    use rustix::net::{RecvFlags, SendFlags, SocketAddrAny, recvfrom, sendto};
    use socket2::Socket;

    use super::Received;
    use crate::server::{Datagram, Options, RecvError};
    use crate::{sockets, system};

    /// Length of the buffer, in bytes: more than any datagram has. If one does not fit, Windows returns an error
    /// without the sender.
    const BUFFER: usize = 1 << 16;

    /// A buffer for receiving.
    pub(in crate::server) struct Receiver {
        bytes: Vec<u8>,
        limit: usize,
    }

    impl Receiver {
        pub(in crate::server) fn new(options: &Options) -> Self {
            Self { bytes: vec![0; BUFFER], limit: options.datagram_limit }
        }

        pub(in crate::server) fn receive(&mut self, socket: &Socket) -> Received {
            let (len, from) = match recvfrom(socket, &mut self.bytes[..], RecvFlags::empty()) {
                Ok((len, _, from)) => (len, from),
                Err(Errno::WOULDBLOCK) => return Received::Empty,
                Err(error) if system::is_broken(error) => return Received::Broken,
                Err(error) => return Received::Error(error),
            };
            let datagram = if len > self.limit {
                Err(RecvError::TooLong { limit: self.limit })
            } else {
                Ok(Datagram::new(&self.bytes[..len]))
            };
            Received::Datagram { from: from.and_then(sockets::from_system), datagram, descriptors_cut: false }
        }
    }

    /// Sends immediately or not at all. Without `to`, the socket must be connected.
    pub(in crate::server) fn send(
        socket: &Socket,
        to: Option<&SocketAddrAny>,
        datagram: &Datagram,
    ) -> Result<(), Errno> {
        if !datagram.descriptors.is_empty() || datagram.credentials.is_some() {
            return Err(Errno::OPNOTSUPP);
        }
        match to {
            Some(to) => sendto(socket, &datagram.bytes, SendFlags::empty(), to)?,
            None => rustix::net::send(socket, &datagram.bytes, SendFlags::empty())?,
        };
        Ok(())
    }
}

#[cfg(all(test, unix))]
mod tests {
    use socket2::Type;

    use super::*;

    #[test]
    fn small_buffers_grow_for_a_long_datagram_and_never_shrink() -> io::Result<()> {
        let (sender, receiver) = Socket::pair(Domain::UNIX, Type::DGRAM, None)?;
        // The defaults of macOS.
        sender.set_send_buffer_size(2_048)?;
        receiver.set_recv_buffer_size(4_096)?;
        let long = Datagram::new(vec![7; 64 << 10]);
        assert_eq!(send(&sender, None, &long), Err(Errno::MSGSIZE));

        for socket in [&sender, &receiver] {
            grow_buffers(socket, LINUX_BUFFER);
            grow_buffers(socket, 1);
        }
        assert_eq!(send(&sender, None, &long), Ok(()));
        assert!(receiver.recv_buffer_size()? > long.bytes.len());
        Ok(())
    }
}
