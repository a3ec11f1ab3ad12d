use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream, ToSocketAddrs, UdpSocket};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::time::Duration;

use super::same_as_linux;

pub(super) fn pair() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (client, listener.accept().unwrap().0)
}

/// Returns a loopback address of this process alone. At a shared one, another process could take a port that has become free.
fn own_address() -> (Ipv4Addr, u16) {
    (Ipv4Addr::from(0x7f80_0000 | std::process::id()), 0)
}

/// Waits for events of a socket, and returns those that it has.
fn events(socket: &impl AsRawFd, wanted: i16) -> i16 {
    let mut entry = libc::pollfd { fd: socket.as_raw_fd(), events: wanted, revents: 0 };
    // SAFETY: one entry.
    unsafe { libc::poll(&raw mut entry, 1, 60_000) };
    entry.revents
}

#[test]
fn a_stream_that_ends() {
    same_as_linux(|results| {
        let (mut client, mut server) = pair();
        client.write_all(b"last words").unwrap();
        client.shutdown(Shutdown::Write).unwrap();
        results.io("write after shutdown", client.write(b"x"));
        let mut text = String::new();
        results.io("the whole text", server.read_to_string(&mut text));
        results.note("text", text);
        results.io("read after the end", server.read(&mut [0; 9]));
        results.io("the other direction", server.write(b"answer"));
        results.io("answer", client.read(&mut [0; 9]));
        drop(server);
        results.io("end of the answer", client.read(&mut [0; 9]));
        results.note("events", events(&client, libc::POLLIN | libc::POLLOUT));
    });
}

#[test]
fn a_peer_that_is_gone() {
    same_as_linux(|results| {
        let (mut client, server) = pair();
        drop(server);
        results.io("read", client.read(&mut [0; 9]));
        results.io("first write", client.write(b"x"));
        events(&client, 0);
        results.io("second write", client.write(b"x"));
        results.io("third write", client.write(b"x"));
        results.io("read", client.read(&mut [0; 9]));

        let (mut client, server) = pair();
        client.write_all(b"unread").unwrap();
        events(&server, libc::POLLIN);
        drop(server);
        events(&client, 0);
        results.note("events after a reset", events(&client, libc::POLLIN | libc::POLLOUT));
        results.io("read after a reset", client.read(&mut [0; 9]));
        results.io("second read", client.read(&mut [0; 9]));
        results.io("write", client.write(b"x"));
    });
}

#[test]
fn streams_without_a_connection() {
    same_as_linux(|results| {
        // SAFETY: plain system calls.
        unsafe {
            let socket = libc::socket(libc::AF_INET, libc::SOCK_STREAM, 0);
            let mut buffer = [0_u8; 9];
            results.libc("read", libc::read(socket, buffer.as_mut_ptr().cast(), 9) as i64);
            results.libc("send", libc::send(socket, buffer.as_ptr().cast(), 9, libc::MSG_NOSIGNAL) as i64);
            results.libc("accept", libc::accept(socket, std::ptr::null_mut(), std::ptr::null_mut()));
            results.libc("shutdown", libc::shutdown(socket, libc::SHUT_WR));
            let mut entry = libc::pollfd { fd: socket, events: libc::POLLIN | libc::POLLOUT, revents: 0 };
            results.libc("poll", libc::poll(&raw mut entry, 1, 0));
            results.note("events", entry.revents);
            results.libc("close", libc::close(socket));
            results.libc("close again", libc::close(socket));
            results.libc("listen on a closed one", libc::listen(socket, 1));
            results.libc("listen on a file", libc::listen(0, 1));
        }
    });
}

#[test]
fn addresses() {
    same_as_linux(|results| {
        let listener = TcpListener::bind(own_address()).unwrap();
        let address = listener.local_addr().unwrap();
        results.io("a port in use", TcpListener::bind(address).map(drop));
        results
            .io("the same port for all addresses", TcpListener::bind(("0.0.0.0", address.port())).map(drop));
        results.io("the same port of UDP", UdpSocket::bind(address).map(drop));
        results.io("another host's address", TcpListener::bind("192.0.2.1:0").map(drop));
        drop(listener);
        results.io("without a listener", TcpStream::connect(address).map(drop));
        results.io("the port is free again", TcpListener::bind(address).map(drop));

        let both = TcpListener::bind("[::]:0").unwrap();
        let port = both.local_addr().unwrap().port();
        let v4 = TcpStream::connect(("127.0.0.1", port)).unwrap();
        results.note("IPv4 on a socket of IPv6", both.accept().unwrap().1.ip());
        results.note("as the client sees it", v4.peer_addr().unwrap().ip());
        let v6 = TcpStream::connect(("::1", port)).unwrap();
        results.note("IPv6", both.accept().unwrap().1.ip());
        results.note("local address", v6.local_addr().unwrap().ip());
        let any = TcpStream::connect(("0.0.0.0", port)).unwrap();
        results.note("the unspecified address", any.peer_addr().unwrap().ip());
    });
}

#[test]
fn names() {
    same_as_linux(|results| {
        let v4 = |name: &str| {
            let found = (name, 80).to_socket_addrs().map(|mut found| found.any(|address| address.is_ipv4()));
            found.map_err(|error| error.to_string())
        };
        results.note("localhost", v4("localhost"));
        results.note("a number", v4("127.0.0.1"));
    });
}

#[test]
fn datagrams() {
    same_as_linux(|results| {
        let (a, b) = (UdpSocket::bind(own_address()).unwrap(), UdpSocket::bind(own_address()).unwrap());
        let address = b.local_addr().unwrap();
        results.io("without a peer", a.send(b"x"));
        results.io("too long", a.send_to(&[0; 65_508], address));
        results.io("longest", a.send_to(&[0; 65_507], address));
        results.io("cut", b.recv(&mut [0; 10]));
        a.send_to(b"", address).unwrap();
        results.io("empty", b.recv(&mut [0; 10]));
        a.send_to(b"twice", address).unwrap();
        results.io("peek", b.peek(&mut [0; 10]));
        results.io("receive", b.recv(&mut [0; 10]));
        b.set_nonblocking(true).unwrap();
        results.io("nothing left", b.recv(&mut [0; 10]));
        a.connect(address).unwrap();
        drop(b);
        a.send(b"x").unwrap();
        events(&a, 0);
        results.io("without a receiver", a.send(b"x"));
    });
}

#[test]
fn timeouts() {
    same_as_linux(|results| {
        let (mut client, _server) = pair();
        client.set_read_timeout(Some(Duration::from_millis(20))).unwrap();
        results.io("read", client.read(&mut [0; 9]));
        results.io("timeout", client.read_timeout());
        client.set_nonblocking(true).unwrap();
        results.io("nonblocking read", client.read(&mut [0; 9]));
        let chunk = [0; 1 << 20];
        let full = loop {
            if let Err(error) = client.write(&chunk) {
                break error;
            }
        };
        results.io("nonblocking write", io::Result::<()>::Err(full));
    });
}

#[test]
fn unix_sockets() {
    same_as_linux(|results| {
        let folder = std::env::temp_dir().join(format!("sim-kernel-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let path = folder.join("socket");
        results.io("missing", UnixStream::connect(&path).map(drop));
        let listener = UnixListener::bind(&path).unwrap();
        results.io("in use", UnixListener::bind(&path).map(drop));
        let mut client = UnixStream::connect(&path).unwrap();
        let (mut server, from) = listener.accept().unwrap();
        results.note("client has a name", !from.is_unnamed());
        results.note("server's name", client.peer_addr().unwrap().as_pathname() == Some(&path));
        client.write_all(b"hello").unwrap();
        drop(client);
        let mut text = String::new();
        results.io("read", server.read_to_string(&mut text));
        results.io("write", server.write(b"x"));
        drop(listener);
        results.io("without a listener", UnixStream::connect(&path).map(drop));
        results.io("the name stays", UnixListener::bind(&path).map(drop));
        std::fs::remove_file(&path).unwrap();
        results.io("until it is removed", UnixListener::bind(&path).map(drop));
        results.io("a missing folder", UnixListener::bind(folder.join("a/b")).map(drop));

        let (a, b) = UnixDatagram::pair().unwrap();
        a.send(b"one").unwrap();
        a.send(b"three").unwrap();
        results.io("first datagram", b.recv(&mut [0; 9]));
        results.io("second datagram", b.recv(&mut [0; 2]));
        std::fs::remove_dir_all(&folder).unwrap();
    });
}

#[test]
fn interfaces() {
    same_as_linux(|results| {
        let mut list = std::ptr::null_mut();
        // SAFETY: the list ends with null, and its pointers are valid until it is freed.
        unsafe {
            results.libc("list", libc::getifaddrs(&raw mut list));
            let mut next = list;
            while let Some(interface) = next.as_ref() {
                let name = std::ffi::CStr::from_ptr(interface.ifa_name);
                if name == c"lo" && i32::from((*interface.ifa_addr).sa_family) == libc::AF_INET {
                    let address = *interface.ifa_addr.cast::<libc::sockaddr_in>();
                    let mask = *interface.ifa_netmask.cast::<libc::sockaddr_in>();
                    results.note("address", u32::from_be(address.sin_addr.s_addr));
                    results.note("mask", u32::from_be(mask.sin_addr.s_addr));
                    results.note("loopback", interface.ifa_flags & libc::IFF_LOOPBACK as u32 != 0);
                }
                next = interface.ifa_next;
            }
            libc::freeifaddrs(list);
            results.note("number", libc::if_nametoindex(c"lo".as_ptr()));
            results.note("a missing one", libc::if_nametoindex(c"none".as_ptr()));
        }
    });
}
