//! Asks Linux about the queues of Unix sockets, as `ss` does; see `sock_diag(7)`.

use std::collections::BTreeSet;

use rustix::io::Errno;
use rustix::net::netlink::SOCK_DIAG;
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, recv, send, socket_with};
use swim_core::Addr;

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const NLM_F_REQUEST_DUMP: u16 = 0x301;
const AF_UNIX: u8 = 1;
const SOCK_DGRAM: u8 = 2;
const UDIAG_SHOW_NAME_AND_RQLEN: u32 = 0x11;
const UNIX_DIAG_NAME: u16 = 0;
const UNIX_DIAG_RQLEN: u16 = 4;

/// Lengths of `nlmsghdr`, `unix_diag_msg` and `nlattr`, in bytes.
const HEADER: usize = 16;
const MESSAGE: usize = 16;
const ATTRIBUTE: usize = 4;
/// Maximum length of a part of the response, in bytes.
const PART_MAX: usize = 32 << 10;

/// Returns the named datagram sockets of this network namespace whose next datagram is waiting, and not empty.
pub(crate) fn sockets_with_unread_datagrams() -> Result<BTreeSet<Addr>, Errno> {
    // The kernel writes each part while the previous one is read, so no read has to wait.
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, Some(SOCK_DIAG))?;
    let request = [
        &40_u32.to_ne_bytes()[..], // length
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &NLM_F_REQUEST_DUMP.to_ne_bytes(),
        &[0; 8], // sequence number and port
        &[AF_UNIX, 0, 0, 0],
        &u32::MAX.to_ne_bytes(), // all states
        &[0; 4],                 // any inode
        &UDIAG_SHOW_NAME_AND_RQLEN.to_ne_bytes(),
        &[0; 8], // cookie
    ];
    send(&socket, &request.concat(), SendFlags::empty())?;

    let (mut found, mut buffer) = (BTreeSet::new(), vec![0; PART_MAX]);
    loop {
        let (len, _) = recv(&socket, &mut buffer[..], RecvFlags::empty())?;
        let mut rest = &buffer[..len];
        while let [a, b, c, d, e, f, ..] = *rest {
            // The end of the list, or an error.
            if u16::from_ne_bytes([e, f]) != SOCK_DIAG_BY_FAMILY {
                return Ok(found);
            }
            let len = u32::from_ne_bytes([a, b, c, d]) as usize;
            found.extend(name_if_unread(rest.get(HEADER..len).ok_or(Errno::PROTO)?));
            rest = rest.get(len.next_multiple_of(4)..).unwrap_or_default();
        }
    }
}

fn name_if_unread(message: &[u8]) -> Option<Addr> {
    let ([_family, SOCK_DGRAM, ..], mut rest) = message.split_at_checked(MESSAGE)? else { return None };
    let (mut name, mut has_unread) = (None, false);
    while let [a, b, c, d, ..] = *rest {
        let len = usize::from(u16::from_ne_bytes([a, b]));
        let value = rest.get(ATTRIBUTE..len)?;
        match u16::from_ne_bytes([c, d]) {
            UNIX_DIAG_NAME => name = Some(value),
            UNIX_DIAG_RQLEN => has_unread = value.get(..4)? != [0; 4],
            _ => {}
        }
        rest = rest.get(len.next_multiple_of(4)..).unwrap_or_default();
    }
    match name.filter(|_| has_unread)? {
        [0, name @ ..] => Addr::unix_abstract(name).ok(),
        path => Addr::unix_path(path.strip_suffix(&[0]).unwrap_or(path)).ok(),
    }
}
