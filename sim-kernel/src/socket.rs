//! The calls that all sockets share, and their options: `socket(7)`, `tcp(7)` and `ipv6(7)`.

use std::net::SocketAddr;

use crate::address::{read_inet, read_unix, write_inet, write_unix};
use crate::calls::{Answer, Args, Errno, buffers, scatter};
use crate::descriptor::{FileId, Kind};
use crate::kernel::{MICROSECOND, SECOND};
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
    if let Some(file) = kernel.file(accepted) {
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
    if message.msg_controllen > 0 {
        refuse(
            "a control message of sendmsg",
            "switch off what needs it, such as segmentation offload or passed descriptors",
        );
    }
    send(kernel, args.int(0), &bytes, args.int(2), (message.msg_name as usize, message.msg_namelen as usize))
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
        && kernel.random.below(4) == 0;
    let bytes =
        if is_partial { &bytes[..=kernel.random.below(bytes.len() as u64 - 1) as usize] } else { bytes };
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

/// Options without an effect that a program could notice here, with the value that Linux has for them.
const WITHOUT_EFFECT: [(i32, i32, i32); 15] = [
    (libc::SOL_SOCKET, libc::SO_RCVBUF, 212_992),
    (libc::SOL_SOCKET, libc::SO_SNDBUF, 212_992),
    (libc::SOL_SOCKET, libc::SO_BROADCAST, 0),
    (libc::SOL_SOCKET, libc::SO_PASSCRED, 0),
    (libc::SOL_SOCKET, libc::SO_PRIORITY, 0),
    (libc::IPPROTO_TCP, libc::TCP_NODELAY, 0),
    (libc::IPPROTO_TCP, libc::TCP_QUICKACK, 1),
    (libc::IPPROTO_TCP, libc::TCP_CORK, 0),
    (libc::IPPROTO_TCP, libc::TCP_MAXSEG, 1460),
    (libc::IPPROTO_TCP, libc::TCP_DEFER_ACCEPT, 0),
    (libc::IPPROTO_IP, libc::IP_TTL, 64),
    (libc::IPPROTO_IP, libc::IP_TOS, 0),
    (libc::IPPROTO_IP, libc::IP_MTU_DISCOVER, 1),
    (libc::IPPROTO_IPV6, libc::IPV6_UNICAST_HOPS, 64),
    (libc::IPPROTO_IPV6, libc::IPV6_TCLASS, 0),
];

/// `setsockopt(2)`
pub(crate) fn setsockopt(kernel: &mut Turn, args: Args) -> Answer {
    let (level, name) = (args.int(1), args.int(2));
    let (_, file) = kernel.open(args.int(0))?;
    if let (libc::SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) = (level, name) {
        let time: libc::timeval = args.read(3).ok_or(Errno(libc::EFAULT))?;
        let timeout = time.tv_sec as u64 * SECOND + time.tv_usec as u64 * MICROSECOND;
        let field =
            if name == libc::SO_RCVTIMEO { &mut file.receive_timeout } else { &mut file.send_timeout };
        *field = (timeout > 0).then_some(timeout);
        return Ok(0);
    }
    let value: i32 = args.read(3).ok_or(Errno(libc::EFAULT))?;
    let on = value != 0;
    let socket = match &mut file.kind {
        Kind::Tcp(socket) => Some(*socket),
        Kind::Udp(udp) => {
            match (level, name) {
                (libc::SOL_SOCKET, libc::SO_REUSEADDR | libc::SO_REUSEPORT) => udp.shared = on,
                (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY) => udp.only_v6 = on,
                _ => return without_effect(level, name).map(|_| 0),
            }
            return Ok(0);
        }
        Kind::Unix(_) => None,
        _ => return Err(Errno(libc::ENOTSOCK)),
    };
    let Some(id) = socket else { return without_effect(level, name).map(|_| 0) };
    let tcp = kernel.tcp(id)?;
    match (level, name) {
        // Ports are free as soon as their listener is closed, so this option has nothing to allow.
        (libc::SOL_SOCKET, libc::SO_REUSEADDR) => {}
        (libc::SOL_SOCKET, libc::SO_REUSEPORT) => tcp.shared = on,
        (libc::SOL_SOCKET, libc::SO_LINGER) => {
            let linger: libc::linger = args.read(3).ok_or(Errno(libc::EFAULT))?;
            tcp.options.reset_on_close = linger.l_onoff != 0 && linger.l_linger == 0;
        }
        (libc::SOL_SOCKET, libc::SO_KEEPALIVE) => {
            tcp.options.keepalive = on;
            kernel.start_keepalive(id);
        }
        (libc::IPPROTO_TCP, libc::TCP_KEEPIDLE) => {
            tcp.options.idle = value as u32;
            kernel.start_keepalive(id);
        }
        (libc::IPPROTO_TCP, libc::TCP_KEEPINTVL) => tcp.options.interval = value as u32,
        (libc::IPPROTO_TCP, libc::TCP_KEEPCNT) => tcp.options.probes = value as u32,
        (libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT) => tcp.options.user_timeout = value as u32,
        (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY) => tcp.only_v6 = on,
        _ => return without_effect(level, name).map(|_| 0),
    }
    Ok(0)
}

/// `getsockopt(2)`
pub(crate) fn getsockopt(kernel: &mut Turn, args: Args) -> Answer {
    let (level, name) = (args.int(1), args.int(2));
    let (_, file) = kernel.open(args.int(0))?;
    let timeout = match name {
        libc::SO_RCVTIMEO => file.receive_timeout,
        _ => file.send_timeout,
    };
    let family = |v6: bool| if v6 { libc::AF_INET6 } else { libc::AF_INET };
    let value = match (&mut file.kind, level, name) {
        (
            Kind::Tcp(_) | Kind::Udp(_) | Kind::Unix(_),
            libc::SOL_SOCKET,
            libc::SO_RCVTIMEO | libc::SO_SNDTIMEO,
        ) => {
            let timeout = timeout.unwrap_or_default();
            let time = libc::timeval {
                tv_sec: (timeout / SECOND) as i64,
                tv_usec: (timeout % SECOND / MICROSECOND) as i64,
            };
            args.write(3, time);
            args.write(4, size_of::<libc::timeval>() as libc::socklen_t);
            return Ok(0);
        }
        (Kind::Udp(udp), libc::SOL_SOCKET, libc::SO_ERROR) => udp.error.take().map_or(0, |error| error.0),
        (Kind::Udp(_), libc::SOL_SOCKET, libc::SO_TYPE) => libc::SOCK_DGRAM,
        (Kind::Udp(udp), libc::SOL_SOCKET, libc::SO_DOMAIN) => family(udp.v6),
        (Kind::Udp(udp), libc::IPPROTO_IPV6, libc::IPV6_V6ONLY) => udp.only_v6.into(),
        (Kind::Unix(_), libc::SOL_SOCKET, libc::SO_ERROR) => 0,
        (Kind::Unix(_), libc::SOL_SOCKET, libc::SO_DOMAIN) => libc::AF_UNIX,
        (Kind::Unix(unix), libc::SOL_SOCKET, libc::SO_TYPE) => unix.socket_type(),
        (Kind::Unix(unix), libc::SOL_SOCKET, libc::SO_ACCEPTCONN) => unix.is_listening().into(),
        (Kind::Unix(_), libc::SOL_SOCKET, libc::SO_PEERCRED) => {
            args.write(3, libc::ucred { pid: kernel.host().process_id(), uid: 0, gid: 0 });
            args.write(4, size_of::<libc::ucred>() as libc::socklen_t);
            return Ok(0);
        }
        (Kind::Tcp(id), ..) => {
            let id = *id;
            let tcp = kernel.tcp(id)?;
            match (level, name) {
                (libc::SOL_SOCKET, libc::SO_ERROR) => tcp.error.take().map_or(0, |error| error.0),
                (libc::SOL_SOCKET, libc::SO_TYPE) => libc::SOCK_STREAM,
                (libc::SOL_SOCKET, libc::SO_DOMAIN) => family(tcp.v6),
                (libc::SOL_SOCKET, libc::SO_ACCEPTCONN) => tcp.is_listening().into(),
                (libc::SOL_SOCKET, libc::SO_KEEPALIVE) => tcp.options.keepalive.into(),
                (libc::SOL_SOCKET, libc::SO_REUSEADDR) => 1,
                (libc::IPPROTO_TCP, libc::TCP_KEEPIDLE) => tcp.options.idle as i32,
                (libc::IPPROTO_TCP, libc::TCP_KEEPINTVL) => tcp.options.interval as i32,
                (libc::IPPROTO_TCP, libc::TCP_KEEPCNT) => tcp.options.probes as i32,
                (libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT) => tcp.options.user_timeout as i32,
                (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY) => tcp.only_v6.into(),
                _ => without_effect(level, name)?,
            }
        }
        (Kind::Udp(_) | Kind::Unix(_), ..) => without_effect(level, name)?,
        _ => return Err(Errno(libc::ENOTSOCK)),
    };
    args.write(3, value);
    args.write(4, size_of::<i32>() as libc::socklen_t);
    Ok(0)
}

/// Returns the usual value of an option that changes nothing here, and refuses the others.
fn without_effect(level: i32, name: i32) -> Result<i32, Errno> {
    match WITHOUT_EFFECT.iter().find(|option| (option.0, option.1) == (level, name)) {
        Some((.., value)) => Ok(*value),
        None => refuse(&format!("option {name} of level {level} of a socket"), "leave it out in this test"),
    }
}
