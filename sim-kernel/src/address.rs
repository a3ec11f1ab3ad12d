//! Addresses: those of sockets, as `ip(7)`, `ipv6(7)` and `unix(7)` have them, and those of a host.

use std::ffi::CStr;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::calls::{Args, Errno};
use crate::gate::original;
use crate::thread::{Turn, without_preemption};

/// Offset of the path in a `sockaddr_un`.
const PATH: usize = 2;

/// Reads the `sockaddr` of an internet socket from a pointer and its length.
pub(crate) fn read_inet(pointer: usize, length: usize) -> Result<SocketAddr, Errno> {
    let memory = Args([pointer; 6]);
    let family: u16 = memory.read(0).ok_or(Errno(libc::EFAULT))?;
    let address = match i32::from(family) {
        libc::AF_INET if length >= size_of::<libc::sockaddr_in>() => {
            let address: libc::sockaddr_in = memory.read(0).ok_or(Errno(libc::EFAULT))?;
            let ip = Ipv4Addr::from(u32::from_be(address.sin_addr.s_addr));
            SocketAddr::from((ip, u16::from_be(address.sin_port)))
        }
        libc::AF_INET6 if length >= size_of::<libc::sockaddr_in6>() => {
            let address: libc::sockaddr_in6 = memory.read(0).ok_or(Errno(libc::EFAULT))?;
            let ip = Ipv6Addr::from(address.sin6_addr.s6_addr);
            SocketAddr::from((ip, u16::from_be(address.sin6_port)))
        }
        libc::AF_INET | libc::AF_INET6 => return Err(Errno(libc::EINVAL)),
        _ => return Err(Errno(libc::EAFNOSUPPORT)),
    };
    // An IPv6 socket reaches IPv4 through ::ffff:a.b.c.d.
    Ok(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

/// Writes an address for the program, truncated to the length that it has room for.
pub(crate) fn write_inet(address: SocketAddr, v6: bool, pointer: usize, length: usize) {
    let port = address.port().to_be();
    let bytes: Vec<u8> = match (address, v6) {
        (SocketAddr::V4(v4), false) => bytes_of(&libc::sockaddr_in {
            sin_family: libc::AF_INET as u16,
            sin_port: port,
            sin_addr: libc::in_addr { s_addr: u32::from(*v4.ip()).to_be() },
            sin_zero: [0; 8],
        }),
        (address, _) => {
            let ip = match address.ip() {
                IpAddr::V4(ip) if ip.is_unspecified() => Ipv6Addr::UNSPECIFIED,
                IpAddr::V4(ip) => ip.to_ipv6_mapped(),
                IpAddr::V6(ip) => ip,
            };
            bytes_of(&libc::sockaddr_in6 {
                sin6_family: libc::AF_INET6 as u16,
                sin6_port: port,
                sin6_flowinfo: 0,
                sin6_addr: libc::in6_addr { s6_addr: ip.octets() },
                sin6_scope_id: 0,
            })
        }
    };
    write(&bytes, pointer, length);
}

/// Returns the name of a Unix socket: a path, or a zero byte and an abstract name. It is empty for a socket without one.
pub(crate) fn read_unix(pointer: usize, length: usize) -> Result<Vec<u8>, Errno> {
    let memory = Args([pointer, length, 0, 0, 0, 0]);
    let bytes = memory.buffer(0, 1)?;
    match bytes.get(..PATH).map(|family| i32::from(u16::from_ne_bytes([family[0], family[1]]))) {
        Some(libc::AF_UNIX) => {}
        _ => return Err(Errno(libc::EINVAL)),
    }
    let name = &bytes[PATH..];
    // Paths end at the first zero byte, abstract names at the end of the address.
    let length = if name.first() == Some(&0) {
        name.len()
    } else {
        name.iter().position(|byte| *byte == 0).unwrap_or(name.len())
    };
    Ok(name[..length].to_vec())
}

pub(crate) fn write_unix(name: &[u8], pointer: usize, length: usize) {
    let mut bytes = (libc::AF_UNIX as u16).to_ne_bytes().to_vec();
    bytes.extend(name);
    if name.first().is_some_and(|first| *first != 0) {
        bytes.push(0);
    }
    write(&bytes, pointer, length);
}

fn write(bytes: &[u8], pointer: usize, length: usize) {
    let memory = Args([pointer, length, 0, 0, 0, 0]);
    let Some(room) = memory.read::<libc::socklen_t>(1).filter(|_| pointer != 0) else { return };
    memory.write(1, bytes.len() as libc::socklen_t);
    if let Ok(buffer) = Args([pointer, room as usize, 0, 0, 0, 0]).buffer(0, 1) {
        let length = bytes.len().min(buffer.len());
        buffer[..length].copy_from_slice(&bytes[..length]);
    }
}

fn bytes_of<T>(value: &T) -> Vec<u8> {
    // SAFETY: the socket addresses above have no padding.
    unsafe { std::slice::from_raw_parts(std::ptr::from_ref(value).cast::<u8>(), size_of::<T>()) }.to_vec()
}

/// The interfaces of a host, which Linux numbers from 1.
pub(crate) const INTERFACES: [&CStr; 2] = [c"lo", c"eth0"];

/// An entry of the list that `getifaddrs(3)` returns, with the memory that it points to.
#[repr(C)]
struct Interface {
    entry: libc::ifaddrs,
    address: libc::sockaddr_in6,
    mask: libc::sockaddr_in6,
}

/// `getifaddrs(3)`: `lo` and `eth0`, each with both kinds of addresses. libc would ask through a netlink socket.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn getifaddrs(list: *mut *mut libc::ifaddrs) -> i32 {
    let Some(kernel) = Turn::take() else {
        // SAFETY: libc has this function, and its caller vouches for the argument.
        return unsafe { original!(c"getifaddrs", extern "C" fn(*mut *mut libc::ifaddrs) -> i32)(list) };
    };
    let host = &kernel.hosts[kernel.host().0];
    let [loopback, network] = INTERFACES;
    let addresses: [(_, IpAddr, IpAddr); 4] = [
        (loopback, Ipv4Addr::LOCALHOST.into(), Ipv4Addr::new(255, 0, 0, 0).into()),
        (network, host.v4.into(), Ipv4Addr::new(255, 0, 0, 0).into()),
        (loopback, Ipv6Addr::LOCALHOST.into(), Ipv6Addr::from(u128::MAX).into()),
        (network, host.v6.into(), Ipv6Addr::from(u128::MAX << 64).into()),
    ];
    // SAFETY: zeros are valid for all fields.
    let interfaces: &mut [Interface; 4] = Box::leak(Box::new(unsafe { std::mem::zeroed() }));
    let mut next = std::ptr::null_mut();
    for (interface, (name, address, mask)) in interfaces.iter_mut().zip(addresses).rev() {
        for (to, ip) in [(&raw mut interface.address, address), (&raw mut interface.mask, mask)] {
            let mut length = size_of::<libc::sockaddr_in6>() as libc::socklen_t;
            write_inet(SocketAddr::new(ip, 0), ip.is_ipv6(), to as usize, &raw mut length as usize);
        }
        let kind = if address.is_loopback() { libc::IFF_LOOPBACK } else { libc::IFF_MULTICAST };
        interface.entry.ifa_next = next;
        interface.entry.ifa_name = name.as_ptr().cast_mut();
        interface.entry.ifa_flags = (libc::IFF_UP | libc::IFF_RUNNING | kind) as u32;
        interface.entry.ifa_addr = (&raw mut interface.address).cast();
        interface.entry.ifa_netmask = (&raw mut interface.mask).cast();
        next = &raw mut interface.entry;
    }
    // SAFETY: the caller passed the address of a pointer.
    unsafe { list.write(interfaces.as_mut_ptr().cast()) };
    0
}

/// `freeifaddrs(3)`
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn freeifaddrs(list: *mut libc::ifaddrs) {
    // SAFETY: the caller has the list from `getifaddrs`, above in the simulation and libc's outside.
    unsafe {
        if Turn::take().is_some() {
            drop(Box::from_raw(list.cast::<[Interface; 4]>()));
        } else {
            original!(c"freeifaddrs", extern "C" fn(*mut libc::ifaddrs))(list);
        }
    }
}

/// `getaddrinfo(3)`
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn getaddrinfo(name: usize, service: usize, hints: usize, list: usize) -> i32 {
    // SAFETY: libc has this function, and its caller vouches for the arguments.
    let resolve = unsafe { original!(c"getaddrinfo", extern "C" fn(usize, usize, usize, usize) -> i32) };
    without_preemption(|| resolve(name, service, hints, list))
}
