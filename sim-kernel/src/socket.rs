//! The calls that all sockets share: `socket(7)`.

use std::net::SocketAddr;

use crate::address::{read_inet, read_unix, write_inet, write_unix};
use crate::calls::{Answer, Args, Errno, buffers, scatter};
use crate::descriptor::{FileId, Kind};
use crate::report::refuse;
use crate::tcp::SocketId;
use crate::thread::Turn;
use crate::udp::Udp;
use crate::unix::Unix;

/// The kinds of sockets, without borrowing them.
enum Socket {
    Tcp(SocketId),
    Udp,
    Unix,
}

fn socket_at(kernel: &mut Turn, descriptor: i32) -> Result<(FileId, Socket), Errno> {
    let (id, file) = kernel.open(descriptor)?;
    match &file.kind {
        Kind::Tcp(socket) => Ok((id, Socket::Tcp(*socket))),
        Kind::Udp(_) => Ok((id, Socket::Udp)),
        Kind::Unix(_) => Ok((id, Socket::Unix)),
        _ => Err(Errno(libc::ENOTSOCK)),
    }
}

/// `socket(2)`
pub(crate) fn socket(kernel: &mut Turn, args: Args) -> Answer {
    let (family, kind, protocol) = (args.int(0), args.int(1), args.int(2));
    let v6 = family == libc::AF_INET6;
    match (family, kind & 15) {
        (libc::AF_INET | libc::AF_INET6, libc::SOCK_STREAM) if matches!(protocol, 0 | libc::IPPROTO_TCP) => {
            let host = kernel.host();
            let socket = kernel.new_tcp(host, v6);
            let file = kernel.open_tcp(socket, kind & libc::SOCK_NONBLOCK != 0)?;
            kernel.add_descriptor(file, 0, kind & libc::SOCK_CLOEXEC != 0)
        }
        (libc::AF_INET | libc::AF_INET6, libc::SOCK_DGRAM) if matches!(protocol, 0 | libc::IPPROTO_UDP) => {
            kernel.install(Kind::Udp(Udp::new(v6)), kind)
        }
        (libc::AF_UNIX, kind_of_unix @ (libc::SOCK_STREAM | libc::SOCK_DGRAM)) => {
            kernel.install(Kind::Unix(Unix::new(kind_of_unix == libc::SOCK_STREAM)), kind)
        }
        // Raw sockets, netlink and others are missing, as in a kernel that was built without them.
        _ => Err(Errno(libc::EAFNOSUPPORT)),
    }
}

/// `bind(2)`
pub(crate) fn bind(kernel: &mut Turn, args: Args) -> Answer {
    match socket_at(kernel, args.int(0))? {
        (_, Socket::Tcp(socket)) => kernel.bind_tcp(socket, read_inet(args.0[1], args.0[2])?),
        (file, Socket::Udp) => kernel.bind_udp(file, read_inet(args.0[1], args.0[2])?),
        (file, Socket::Unix) => kernel.bind_unix(file, read_unix(args.0[1], args.0[2])?),
    }
}

/// `listen(2)`
pub(crate) fn listen(kernel: &mut Turn, args: Args) -> Answer {
    let limit = args.int(1).max(0) as usize;
    match socket_at(kernel, args.int(0))? {
        (_, Socket::Tcp(socket)) => kernel.listen_tcp(socket, limit),
        (_, Socket::Udp) => Err(Errno(libc::EOPNOTSUPP)),
        (file, Socket::Unix) => kernel.listen_unix(file, limit),
    }
}

/// `accept4(2)`
pub(crate) fn accept(kernel: &mut Turn, args: Args, flags: i32) -> Answer {
    let (file, socket) = socket_at(kernel, args.int(0))?;
    let (nonblocking, timeout) =
        kernel.file(file).map_or((true, None), |file| (file.nonblocking, file.receive_timeout));
    let accepted = kernel.until_ready(file, timeout, nonblocking, |kernel| match socket {
        Socket::Tcp(socket) => kernel.accept_tcp(socket, args),
        Socket::Udp => Err(Errno(libc::EOPNOTSUPP)),
        Socket::Unix => kernel.accept_unix(file, args),
    })?;
    let options = kernel.file(file).map(|listener| listener.options.clone()).unwrap_or_default();
    if let Some(file) = kernel.file(accepted) {
        file.options = options;
        file.nonblocking = flags & libc::SOCK_NONBLOCK != 0;
    }
    kernel.add_descriptor(accepted, 0, flags & libc::SOCK_CLOEXEC != 0)
}

/// `connect(2)`
pub(crate) fn connect(kernel: &mut Turn, args: Args) -> Answer {
    match socket_at(kernel, args.int(0))? {
        (file, Socket::Tcp(socket)) => {
            let to = read_inet(args.0[1], args.0[2])?;
            let started = kernel.connect_tcp(socket, to);
            let (nonblocking, timeout) =
                kernel.file(file).map_or((true, None), |file| (file.nonblocking, file.send_timeout));
            if started != Err(Errno(libc::EINPROGRESS)) || nonblocking {
                return started;
            }
            let connected = |kernel: &mut Turn| match kernel.connect_tcp(socket, to) {
                Err(Errno(libc::EALREADY)) => Err(Errno(libc::EAGAIN)),
                Err(Errno(libc::EISCONN)) => Ok(0),
                failed => failed,
            };
            match kernel.until_ready(file, timeout, false, connected) {
                Err(Errno(libc::EAGAIN)) => Err(Errno(libc::EINPROGRESS)),
                result => result,
            }
        }
        (file, Socket::Udp) if args.read(1) == Some(libc::AF_UNSPEC as u16) => kernel.disconnect_udp(file),
        (file, Socket::Udp) => kernel.connect_udp(file, read_inet(args.0[1], args.0[2])?),
        (file, Socket::Unix) => kernel.connect_unix(file, &read_unix(args.0[1], args.0[2])?),
    }
}

/// `getsockname(2)` and `getpeername(2)`
pub(crate) fn name(kernel: &mut Turn, args: Args, of_peer: bool) -> Answer {
    let (file, socket) = socket_at(kernel, args.int(0))?;
    let (local, remote, v6) = match socket {
        Socket::Tcp(socket) => {
            let (local, remote) = kernel.tcp_addresses(socket)?;
            (local, remote, kernel.tcp(socket)?.v6)
        }
        Socket::Udp => match &kernel.file(file).ok_or(Errno(libc::EBADF))?.kind {
            Kind::Udp(udp) => (udp.local, udp.remote, udp.v6),
            _ => return Err(Errno(libc::ENOTSOCK)),
        },
        Socket::Unix => {
            let unix = kernel.unix(file)?;
            let name = if of_peer { unix.peer_name()? } else { unix.name.clone() };
            write_unix(&name, args.0[1], args.0[2]);
            return Ok(0);
        }
    };
    let address = if of_peer {
        remote.ok_or(Errno(libc::ENOTCONN))?
    } else {
        local.unwrap_or(SocketAddr::from(([0; 4], 0)))
    };
    write_inet(address, v6, args.0[1], args.0[2]);
    Ok(0)
}

/// `shutdown(2)`
pub(crate) fn shutdown(kernel: &mut Turn, args: Args) -> Answer {
    let (read, write) = match args.int(1) {
        libc::SHUT_RD => (true, false),
        libc::SHUT_WR => (false, true),
        libc::SHUT_RDWR => (true, true),
        _ => return Err(Errno(libc::EINVAL)),
    };
    match socket_at(kernel, args.int(0))? {
        (_, Socket::Tcp(socket)) => kernel.shut_tcp(socket, read, write),
        (_, Socket::Udp) => Err(Errno(libc::ENOTCONN)),
        (file, Socket::Unix) => kernel.shut_unix(file, read, write),
    }
}

/// `recvfrom(2)`
pub(crate) fn recvfrom(kernel: &mut Turn, args: Args) -> Answer {
    let mut buffer = [args.buffer(1, 2)?];
    receive(kernel, args.int(0), &mut buffer, args.int(3), (args.0[4], args.0[5])).map(|(length, _)| length)
}

/// `recvmsg(2)`
pub(crate) fn recvmsg(kernel: &mut Turn, args: Args) -> Answer {
    let mut message: libc::msghdr = args.read(1).ok_or(Errno(libc::EFAULT))?;
    let mut buffers = buffers(message.msg_iov, message.msg_iovlen)?;
    let length_of_name = &raw mut message.msg_namelen as usize;
    let (length, is_truncated) =
        receive(kernel, args.int(0), &mut buffers, args.int(2), (message.msg_name as usize, length_of_name))?;
    message.msg_flags = if is_truncated { libc::MSG_TRUNC } else { 0 };
    message.msg_controllen = 0;
    args.write(1, message);
    Ok(length)
}

/// Receives bytes, and says whether a datagram was longer than its buffers. `name` has the addresses of a `sockaddr` and of its
/// length.
pub(crate) fn receive(
    kernel: &mut Turn,
    descriptor: i32,
    buffers: &mut [&mut [u8]],
    flags: i32,
    name: (usize, usize),
) -> Result<(usize, bool), Errno> {
    let (file, socket) = socket_at(kernel, descriptor)?;
    let (nonblocking, timeout) =
        kernel.file(file).map_or((true, None), |file| (file.nonblocking, file.receive_timeout));
    let peek = flags & libc::MSG_PEEK != 0;
    let wanted: usize = buffers.iter().map(|buffer| buffer.len()).sum();
    let all = flags & libc::MSG_WAITALL != 0 && !peek;
    let mut filled = 0;
    kernel.until_ready(file, timeout, nonblocking || flags & libc::MSG_DONTWAIT != 0, |kernel| match socket {
        Socket::Tcp(_) if wanted == 0 => Ok((0, false)),
        Socket::Tcp(socket) if all && buffers.len() == 1 => {
            // Until the buffer is full or the stream ends.
            let length = kernel.read_tcp(socket, &mut [&mut buffers[0][filled..]], false)?;
            filled += length;
            if length > 0 && filled < wanted { Err(Errno(libc::EAGAIN)) } else { Ok((filled, false)) }
        }
        Socket::Tcp(socket) => kernel.read_tcp(socket, buffers, peek).map(|length| (length, false)),
        Socket::Udp => {
            let Some(Kind::Udp(udp)) = kernel.file(file).map(|file| &mut file.kind) else {
                return Err(Errno(libc::EBADF));
            };
            let (from, bytes) = udp.receive(peek)?;
            write_inet(from, udp.v6, name.0, name.1);
            let length = scatter(&bytes, buffers);
            let whole = if flags & libc::MSG_TRUNC != 0 { bytes.len() } else { length };
            Ok((whole, length < bytes.len()))
        }
        Socket::Unix => {
            let (length, from) = kernel.read_unix(file, buffers, peek)?;
            write_unix(&from, name.0, name.1);
            Ok((length, false))
        }
    })
}

/// `sendto(2)`
pub(crate) fn sendto(kernel: &mut Turn, args: Args) -> Answer {
    send(kernel, args.int(0), args.buffer(1, 2)?, args.int(3), (args.0[4], args.0[5]))
}

/// `sendmsg(2)`
pub(crate) fn sendmsg(kernel: &mut Turn, args: Args) -> Answer {
    let message: libc::msghdr = args.read(1).ok_or(Errno(libc::EFAULT))?;
    let bytes = buffers(message.msg_iov, message.msg_iovlen)?.concat();
    // SAFETY: the program passed control messages of this length.
    let mut control = unsafe { libc::CMSG_FIRSTHDR(&raw const message) };
    while let Some(header) = Args([control as usize; 6]).read::<libc::cmsghdr>(0) {
        match header.cmsg_level {
            // The traffic class, the hop limit, and the source address, of which a host has one.
            libc::IPPROTO_IP | libc::IPPROTO_IPV6 => {}
            libc::SOL_SOCKET => refuse(
                "a control message of sendmsg",
                "a host has one process, so share descriptors directly",
            ),
            // Segmentation offload is absent.
            _ => return Err(Errno(libc::EINVAL)),
        }
        // SAFETY: as above.
        control = unsafe { libc::CMSG_NXTHDR(&raw const message, control) };
    }
    send(kernel, args.int(0), &bytes, args.int(2), (message.msg_name as usize, message.msg_namelen as usize))
}

/// `recvmmsg(2)` and `sendmmsg(2)`, given the call for one message
pub(crate) fn each_message(kernel: &mut Turn, args: Args, call: fn(&mut Turn, Args) -> Answer) -> Answer {
    let count = args.0[2] as u32 as usize;
    let mut flags = args.int(3);
    for index in 0..count {
        let message = args.0[1] + index * size_of::<libc::mmsghdr>();
        match call(kernel, Args([args.0[0], message, flags as usize, 0, 0, 0])) {
            Ok(length) => {
                Args([message + std::mem::offset_of!(libc::mmsghdr, msg_len); 6]).write(0, length as u32);
            }
            Err(error) if index == 0 => return Err(error),
            Err(_) => return Ok(index),
        }
        if flags & libc::MSG_WAITFORONE != 0 {
            flags |= libc::MSG_DONTWAIT;
        }
    }
    Ok(count)
}

/// Sends all bytes if the socket blocks, and as many as fit otherwise.
pub(crate) fn send(
    kernel: &mut Turn,
    descriptor: i32,
    bytes: &[u8],
    flags: i32,
    name: (usize, usize),
) -> Answer {
    let (file, socket) = socket_at(kernel, descriptor)?;
    let (nonblocking, timeout) =
        kernel.file(file).map_or((true, None), |file| (file.nonblocking, file.send_timeout));
    let nonblocking = nonblocking || flags & libc::MSG_DONTWAIT != 0;
    let host = kernel.host();
    // A blocking socket takes all bytes. Another one takes only a part when memory is short.
    let is_partial = nonblocking
        && matches!(socket, Socket::Tcp(_))
        && kernel.network.fragmenting > 0
        && bytes.len() > 1
        && kernel.network.random.below(4) == 0;
    let bytes = if is_partial {
        &bytes[..=kernel.network.random.below(bytes.len() as u64 - 1) as usize]
    } else {
        bytes
    };
    kernel.note_content(host, bytes);
    let to = |read: fn(usize, usize) -> Result<SocketAddr, Errno>| {
        (name.0 != 0).then(|| read(name.0, name.1)).transpose()
    };
    let mut sent = 0;
    let result = kernel.until_ready(file, timeout, nonblocking, |kernel| {
        sent += match socket {
            Socket::Tcp(socket) => kernel.write_tcp(socket, &bytes[sent..])?,
            Socket::Udp => kernel.send_datagram(file, bytes, to(read_inet)?)?,
            Socket::Unix => {
                let to = if name.0 == 0 { None } else { Some(read_unix(name.0, name.1)?) };
                kernel.write_unix(file, &bytes[sent..], to.as_deref())?
            }
        };
        if sent < bytes.len() { Err(Errno(libc::EAGAIN)) } else { Ok(sent) }
    });
    if is_partial {
        // After a partial write, edge-triggered programs wait for this event.
        kernel.notify(file, libc::EPOLLOUT);
    }
    if sent > 0 { Ok(sent) } else { result }
}
