//! Unix sockets: files, names and buffers.

#![cfg(target_os = "linux")]

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;

use crate::quiet::{Quiet, turn};
use swim_core::Addr;
use swim_driver::server::{self, Connection};
use swim_driver::{BindError, Options, Sockets, UNIX_NAME_MAX, start};

/// A temporary directory for a test.
struct Folder(PathBuf);

impl Folder {
    fn new(test: &str) -> Self {
        let folder = std::env::temp_dir().join(format!("swim-{test}-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        Self(folder)
    }

    fn socket(&self) -> PathBuf {
        self.0.join("s")
    }

    fn addr(&self) -> Addr {
        addr(&self.socket())
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn addr(path: &Path) -> Addr {
    Addr::unix_path(path.to_str().unwrap().as_bytes()).unwrap()
}

/// E03.
#[test]
fn the_files_exist_as_long_as_the_sockets() {
    let folder = Folder::new("files");
    let sockets = Sockets::bind(folder.addr()).unwrap();
    assert_eq!(*sockets.local_addr(), folder.addr());
    assert_eq!(fs::read_dir(&folder.0).unwrap().count(), 2);
    drop(sockets);
    assert_eq!(fs::read_dir(&folder.0).unwrap().count(), 0);
}

/// After the socket is closed, another process could replace the file before it is removed.
#[test]
fn the_files_are_removed_before_the_sockets_are_closed() {
    let folder = Folder::new("order");
    let server_addr = addr(&folder.0.join("server"));
    let (_server, _serving) = server::listen(&server_addr, server::Options::default()).unwrap();
    for _ in 0..100 {
        drop_while_connecting(&folder.socket(), Sockets::bind(folder.addr()).unwrap());
        let client = Connection::open(Some(&folder.addr()), &server_addr, server::Options::default());
        drop_while_connecting(&folder.socket(), client.unwrap());
    }
}

/// Drops a socket while another thread connects to its file. No connection may be refused while the file exists.
fn drop_while_connecting(path: &Path, socket: impl Send) {
    let calls = AtomicBool::new(false);
    thread::scope(|scope| {
        let caller = scope.spawn(|| {
            loop {
                let call = UnixDatagram::unbound().unwrap().connect(path);
                let is_there = path.exists();
                calls.store(true, Relaxed);
                match call.map_err(|error| error.kind()) {
                    Ok(()) | Err(ErrorKind::PermissionDenied) => {}
                    Err(error) => return (error, is_there),
                }
            }
        });
        while !calls.load(Relaxed) {
            thread::yield_now();
        }
        drop(socket);
        let (error, is_there) = caller.join().unwrap();
        assert!(!is_there, "{error}");
    });
}

/// E03: another process may have replaced the file.
#[test]
fn a_file_that_was_replaced_is_not_removed() {
    let folder = Folder::new("inode");
    let sockets = Sockets::bind(folder.addr()).unwrap();
    fs::remove_file(folder.socket()).unwrap();
    let _other = UnixDatagram::bind(folder.socket()).unwrap();
    drop(sockets);
    assert!(folder.socket().exists());
}

#[test]
fn files_of_a_dead_process_are_replaced() {
    let folder = Folder::new("stale");
    drop(UnixDatagram::bind(folder.socket()).unwrap());
    drop(UnixListener::bind(folder.0.join("s.stream")).unwrap());
    let _sockets = Sockets::bind(folder.addr()).unwrap();
    UnixDatagram::unbound().unwrap().connect(folder.socket()).unwrap();
}

#[test]
fn files_of_open_sockets_are_not_replaced() {
    let folder = Folder::new("live");
    let first = Sockets::bind(folder.addr()).unwrap();
    let error = Sockets::bind(folder.addr()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::AddrInUse);
    assert_eq!(error.to_string(), format!("cannot bind a datagram socket to {}", folder.addr()));
    UnixDatagram::unbound().unwrap().connect(folder.socket()).unwrap();
    drop(first);
    drop(Sockets::bind(folder.addr()).unwrap());

    let _listener = UnixListener::bind(folder.0.join("s.stream")).unwrap();
    let error = Sockets::bind(folder.addr()).unwrap_err();
    assert!(matches!(&error, BindError::Streams { error, .. } if error.kind() == ErrorKind::AddrInUse));
    assert!(!folder.socket().exists(), "the file of the datagram socket is removed");
}

#[test]
fn other_files_are_not_replaced() {
    let folder = Folder::new("other");
    fs::write(folder.socket(), "precious").unwrap();
    let error = Sockets::bind(folder.addr()).unwrap_err();
    assert!(matches!(error, BindError::NotASocket { .. }), "{error}");
    assert_eq!(fs::read_to_string(folder.socket()).unwrap(), "precious");
    let error = Sockets::bind(addr(&folder.0)).unwrap_err();
    assert!(matches!(error, BindError::NotASocket { .. }), "{error}");
}

/// E03.
#[test]
fn the_files_have_the_requested_mode() {
    let folder = Folder::new("mode");
    for mode in [0o600, 0o666] {
        let _sockets = Sockets::bind_with_mode(folder.addr(), mode).unwrap();
        for name in ["s", "s.stream"] {
            let permissions = fs::metadata(folder.0.join(name)).unwrap().permissions();
            assert_eq!(permissions.mode() & 0o777, mode, "{name}");
        }
    }
}

/// E02: the maximum length, and one byte more.
#[test]
fn a_name_that_is_too_long_is_an_error() {
    // All processes of the machine share these names.
    let longest = format!("{:x<107}", std::process::id());
    let name = |len| Addr::unix_abstract(&longest.as_bytes()[..len]).unwrap();
    drop(Sockets::bind(name(UNIX_NAME_MAX)).unwrap());
    let error = Sockets::bind(name(UNIX_NAME_MAX + 1)).unwrap_err();
    assert!(matches!(error, BindError::TooLong { max: UNIX_NAME_MAX, .. }));
    assert!(error.to_string().ends_with("is too long: the name of a Unix socket has at most 100 bytes"));
}

#[test]
fn an_abstract_name_in_use_is_an_error() {
    let bytes = [&b"swim\0\xff"[..], &std::process::id().to_le_bytes()].concat();
    let name = Addr::unix_abstract(&bytes).unwrap();
    let _sockets = Sockets::bind(name.clone()).unwrap();
    assert_eq!(Sockets::bind(name).unwrap_err().kind(), ErrorKind::AddrInUse);
}

#[test]
fn unnamed_senders_are_dropped_and_counted() {
    let folder = Folder::new("unnamed");
    let sockets = Sockets::bind(folder.addr()).unwrap();
    let (handle, _, driving) = start(Quiet::default(), sockets, Options::default());
    UnixDatagram::unbound().unwrap().send_to(b"who am I", folder.socket()).unwrap();
    let named = UnixDatagram::bind(folder.0.join("named")).unwrap();
    named.send_to(b"hello", folder.socket()).unwrap();
    turn(&driving);
    assert_eq!(handle.stats().unnamed_senders, 1);
    let received = handle.with(|quiet, _| quiet.received.clone());
    assert_eq!(received, [(addr(&folder.0.join("named")), b"hello".to_vec())]);
}

#[test]
fn datagrams_for_a_full_buffer_are_counted_and_dropped() {
    let folder = Folder::new("full");
    let slow = UnixDatagram::bind(folder.0.join("slow")).unwrap();
    let sockets = Sockets::bind(folder.addr()).unwrap();
    let (handle, _, _driving) = start(Quiet::default(), sockets, Options::default());
    let to = addr(&folder.0.join("slow"));
    handle.with(|quiet, _| quiet.to_send.extend((0..10_000).map(|_| to.clone())));
    let stats = handle.stats();
    assert!(stats.buffers_full > 0 && stats.datagrams_sent > 0, "{stats:?}");
    assert_eq!(stats.buffers_full + stats.datagrams_sent, 10_000);
    assert_eq!(stats.send_errors, 0);
    drop(slow);
    handle.with(|quiet, _| quiet.to_send.push(to));
    assert_eq!(handle.stats().send_errors, 1);
}

#[test]
fn cutting_off_a_unix_socket_drops_the_streams_to_it_and_no_others() {
    let [own, peer, other] = ["cut-own", "cut-peer", "cut-other"].map(Folder::new);
    let _peer = Sockets::bind(peer.addr()).unwrap();
    let (handle, _, driving) =
        start(Quiet::default(), Sockets::bind(own.addr()).unwrap(), Options::default());
    handle.with(|quiet, _| quiet.to_dial = Some(peer.addr()));
    turn(&driving);
    handle.cut_off([other.addr()]);
    assert_eq!(handle.with(|quiet, _| quiet.failed), 0);
    handle.cut_off([peer.addr()]);
    assert_eq!(handle.with(|quiet, _| quiet.failed), 1);
}

#[test]
fn the_end_of_a_stream_is_reported_once_while_a_machine_leaves_without_its_runtime() {
    let folder = Folder::new("finished");
    let options = Options { farewell: Some(|_, _| {}), ..Options::default() };
    let (handle, _, driving) = start(Quiet::default(), Sockets::bind(folder.addr()).unwrap(), options);
    drop(UnixStream::connect(folder.0.join("s.stream")).unwrap());
    turn(&driving);
    std::thread::scope(|scope| {
        // This machine never ends by itself.
        scope.spawn(|| {
            while handle.stats().turns < 10 && !handle.is_closed() {
                std::thread::yield_now();
            }
            handle.abort();
        });
        drop(driving);
    });
    assert_eq!(handle.with(|quiet, _| quiet.finished), 1);
}
