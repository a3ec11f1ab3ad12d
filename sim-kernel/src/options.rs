//! Socket options: `socket(7)`, `tcp(7)`, `ip(7)` and `ipv6(7)`.

use crate::calls::{Answer, Args, Errno, scatter};
use crate::class::{self, Class, SOCKET_BUFFER};
use crate::descriptor::{File, Kind};
use crate::kernel::{MICROSECOND, SECOND};
use crate::report::refuse;
use crate::thread::Turn;

/// Returns the value that an option has on a socket until it is set, or the error for one that it does not have.
fn default_value(file: &File, level: i32, name: i32) -> Result<i32, Errno> {
    if !matches!(file.kind, Kind::Tcp(_) | Kind::Udp(_) | Kind::Unix(_)) {
        return Err(Errno(libc::ENOTSOCK));
    }
    match class::of_option(level, name) {
        Class::Harmless(value) => Ok(value as i32),
        Class::Absent(error) => Err(Errno(error)),
        Class::Refused(reason) => refuse(&format!("option {name} of level {level} of a socket"), reason),
        _ if (level, name) == (libc::SOL_SOCKET, libc::SO_RCVBUF) => Ok(SOCKET_BUFFER as i32),
        _ => Ok(0),
    }
}

/// `setsockopt(2)`
pub(crate) fn setsockopt(kernel: &mut Turn, args: Args) -> Answer {
    let (level, name) = (args.int(1), args.int(2));
    let (_, file) = kernel.open(args.int(0))?;
    default_value(file, level, name)?;
    if let (libc::SOL_SOCKET, libc::SO_RCVTIMEO | libc::SO_SNDTIMEO) = (level, name) {
        let time: libc::timeval = args.read(3).ok_or(Errno(libc::EFAULT))?;
        let timeout = time.tv_sec as u64 * SECOND + time.tv_usec as u64 * MICROSECOND;
        let field =
            if name == libc::SO_RCVTIMEO { &mut file.receive_timeout } else { &mut file.send_timeout };
        *field = (timeout > 0).then_some(timeout);
        return Ok(0);
    }
    // Options of IP also take a single byte.
    let value = if args.int(4) < 4 { args.read::<u8>(3).map(i32::from) } else { args.read(3) };
    let mut value = value.ok_or(Errno(libc::EFAULT))?;
    let on = value != 0;
    if let (libc::SOL_SOCKET, libc::SO_RCVBUF | libc::SO_SNDBUF) = (level, name) {
        // Linux doubles the size for its bookkeeping, and has a minimum.
        value = (2 * (value as u32).min(SOCKET_BUFFER as u32) as i32).max(2304);
    }
    file.options.insert((level, name), value);
    let id = match &mut file.kind {
        Kind::Tcp(socket) => *socket,
        Kind::Udp(udp) => {
            match (level, name) {
                (libc::SOL_SOCKET, libc::SO_REUSEADDR | libc::SO_REUSEPORT) => udp.shared = on,
                (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY) => udp.only_v6 = on,
                (libc::SOL_SOCKET, libc::SO_RCVBUF) => udp.capacity = value as usize,
                _ => {}
            }
            return Ok(0);
        }
        _ => return Ok(0),
    };
    let tcp = kernel.tcp(id)?;
    match (level, name) {
        // Ports are free as soon as their listener is closed, so this option has nothing to allow.
        (libc::SOL_SOCKET, libc::SO_REUSEADDR) => {}
        (libc::SOL_SOCKET, libc::SO_REUSEPORT) => tcp.shared = on,
        (libc::SOL_SOCKET, libc::SO_LINGER) => {
            let linger: libc::linger = args.read(3).ok_or(Errno(libc::EFAULT))?;
            tcp.options.linger = (linger.l_onoff != 0).then_some(linger.l_linger);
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
        _ => {}
    }
    Ok(0)
}

/// `getsockopt(2)`
pub(crate) fn getsockopt(kernel: &mut Turn, args: Args) -> Answer {
    let (level, name) = (args.int(1), args.int(2));
    let (_, file) = kernel.open(args.int(0))?;
    let default = default_value(file, level, name)?;
    let stored = file.options.get(&(level, name)).copied().unwrap_or(default);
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
        (Kind::Udp(_), libc::SOL_SOCKET, libc::SO_PROTOCOL) => libc::IPPROTO_UDP,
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
                (libc::SOL_SOCKET, libc::SO_PROTOCOL) => libc::IPPROTO_TCP,
                (libc::SOL_SOCKET, libc::SO_LINGER) => {
                    let linger = tcp.options.linger;
                    args.write(
                        3,
                        libc::linger { l_onoff: linger.is_some().into(), l_linger: linger.unwrap_or(0) },
                    );
                    args.write(4, size_of::<libc::linger>() as libc::socklen_t);
                    return Ok(0);
                }
                (libc::IPPROTO_TCP, libc::TCP_KEEPIDLE) => tcp.options.idle as i32,
                (libc::IPPROTO_TCP, libc::TCP_KEEPINTVL) => tcp.options.interval as i32,
                (libc::IPPROTO_TCP, libc::TCP_KEEPCNT) => tcp.options.probes as i32,
                (libc::IPPROTO_TCP, libc::TCP_USER_TIMEOUT) => tcp.options.user_timeout as i32,
                (libc::IPPROTO_IPV6, libc::IPV6_V6ONLY) => tcp.only_v6.into(),
                _ => stored,
            }
        }
        _ => stored,
    };
    let room = args.read::<libc::socklen_t>(4).ok_or(Errno(libc::EFAULT))?.min(4);
    let length =
        scatter(&value.to_le_bytes(), &mut [Args([args.0[3], room as usize, 0, 0, 0, 0]).buffer(0, 1)?]);
    args.write(4, length as libc::socklen_t);
    Ok(0)
}
