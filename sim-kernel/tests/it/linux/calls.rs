//! Calls and options that libraries use besides reading and writing.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::UdpSocket;
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::fs::FileExt;
use std::ptr::null_mut;

use super::files::in_folder;
use super::same_as_linux;
use super::sockets::pair;

#[test]
fn a_second_lock_of_a_file_fails_until_the_first_is_released() {
    same_as_linux(|results| {
        in_folder(results, |results, folder| {
            let open =
                || File::options().read(true).append(true).create(true).open(folder.join("lock")).unwrap();
            // SAFETY: no pointers.
            let flock = |file: &File, kind| unsafe { libc::flock(file.as_raw_fd(), kind | libc::LOCK_NB) };
            let record = |file: &File, command, kind: i32, l_start, l_len| {
                let lock = libc::flock { l_type: kind as i16, l_whence: 0, l_start, l_len, l_pid: 0 };
                // SAFETY: the argument that these commands take.
                unsafe { libc::fcntl(file.as_raw_fd(), command, &raw const lock) }
            };
            let (first, second) = (open(), open());
            results.libc("shared", flock(&first, libc::LOCK_SH));
            results.libc("shared twice", flock(&second, libc::LOCK_SH));
            results.libc("exclusive", flock(&second, libc::LOCK_EX));
            results.libc("unlock", flock(&first, libc::LOCK_UN));
            results.libc("exclusive alone", flock(&second, libc::LOCK_EX));
            results.libc("a range", record(&first, libc::F_OFD_SETLK, libc::F_WRLCK, 0, 10));
            results.libc("inside it", record(&second, libc::F_OFD_SETLK, libc::F_RDLCK, 5, 1));
            results.libc("a gap", record(&first, libc::F_OFD_SETLK, libc::F_UNLCK, 5, 1));
            results.libc("in the gap", record(&second, libc::F_OFD_SETLK, libc::F_RDLCK, 5, 1));
            results.libc("behind the gap", record(&second, libc::F_SETLK, libc::F_RDLCK, 6, 0));
            results.libc("of the process", record(&first, libc::F_SETLK, libc::F_WRLCK, 20, 0));
            results.libc("of the process twice", record(&second, libc::F_SETLK, libc::F_WRLCK, 20, 0));
            let waiter = std::thread::spawn(move || {
                // SAFETY: no pointers.
                unsafe { libc::flock(first.as_raw_fd(), libc::LOCK_EX) }
            });
            drop(second);
            results.libc("after a close", waiter.join().unwrap());
        });
    });
}

#[test]
fn inotify_reports_the_changes_in_a_directory() {
    same_as_linux(|results| {
        in_folder(results, |results, folder| {
            let watched = folder.join("watched");
            fs::create_dir(&watched).unwrap();
            let path = CString::new(watched.to_str().unwrap()).unwrap();
            let mask = libc::IN_ALL_EVENTS & !(libc::IN_OPEN | libc::IN_ACCESS | libc::IN_CLOSE_NOWRITE);
            // SAFETY: a new descriptor, and a path that ends with a zero byte.
            let mut inotify = unsafe {
                let inotify = libc::inotify_init1(libc::IN_NONBLOCK);
                results.libc("watch", libc::inotify_add_watch(inotify, path.as_ptr(), mask));
                File::from_raw_fd(inotify)
            };
            let mut buffer = [0; 1024];
            results.io("no event", inotify.read(&mut buffer));
            fs::write(watched.join("new"), "x").unwrap();
            fs::rename(watched.join("new"), watched.join("config")).unwrap();
            fs::write(watched.join("config"), "y").unwrap();
            fs::create_dir(watched.join("inner")).unwrap();
            fs::write(folder.join("outside"), "z").unwrap();
            fs::remove_dir(watched.join("inner")).unwrap();
            fs::remove_file(watched.join("config")).unwrap();
            fs::remove_dir(&watched).unwrap();
            results.io("a short buffer", inotify.read(&mut [0; 16]));
            let length = inotify.read(&mut buffer).unwrap();
            let mut rest = &buffer[..length];
            while let Some((header, tail)) = rest.split_at_checked(16) {
                let word = |index: usize| u32::from_ne_bytes(header[index * 4..][..4].try_into().unwrap());
                let (name, tail) = tail.split_at(word(3) as usize);
                results.note("event", (word(0), word(1), word(2) != 0, String::from_utf8_lossy(name)));
                rest = tail;
            }
        });
    });
}

#[test]
fn options_keep_their_values() {
    same_as_linux(|results| {
        let (client, _server) = pair();
        results.io("at first", client.nodelay());
        client.set_nodelay(true).unwrap();
        client.set_ttl(9).unwrap();
        results.io("nodelay", client.nodelay());
        results.io("ttl", client.ttl());
        let socket = socket2::SockRef::from(&client);
        socket.set_linger(Some(std::time::Duration::from_secs(3))).unwrap();
        results.io("linger", socket.linger());
        socket.set_recv_buffer_size(10_000).unwrap();
        results.io("buffer", socket.recv_buffer_size());
        let value = 1;
        // SAFETY: an `int` and its size.
        let unknown = unsafe {
            libc::setsockopt(client.as_raw_fd(), libc::IPPROTO_TCP, 9999, (&raw const value).cast(), 4)
        };
        results.libc("unknown", unknown);
    });
}

#[test]
fn select_reports_the_ready_descriptors() {
    same_as_linux(|results| {
        let (mut client, server) = pair();
        client.write_all(b"abc").unwrap();
        let descriptors = [client.as_raw_fd(), server.as_raw_fd()];
        // SAFETY: a zeroed set is empty, and `FIONREAD` writes an `int`.
        unsafe {
            let mut set = std::mem::zeroed();
            for descriptor in descriptors {
                libc::FD_SET(descriptor, &raw mut set);
            }
            results.libc("ready", libc::select(1024, &raw mut set, null_mut(), null_mut(), null_mut()));
            results.note("which", descriptors.map(|descriptor| libc::FD_ISSET(descriptor, &raw const set)));
            let mut length = 0;
            results.libc("FIONREAD", libc::ioctl(server.as_raw_fd(), libc::FIONREAD, &raw mut length));
            results.note("length", length);
        }
    });
}

#[test]
fn several_datagrams_with_a_traffic_class_take_one_call() {
    same_as_linux(|results| {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.connect(socket.local_addr().unwrap()).unwrap();
        let mut bytes = [7_u8; 5];
        let mut buffer = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
        let mut control = [20, (libc::IP_TOS as u64) << 32, 2];
        // SAFETY: zeroed headers are valid, and all that they point to outlives the calls.
        unsafe {
            let mut messages: [libc::mmsghdr; 2] = std::mem::zeroed();
            for message in &mut messages {
                (message.msg_hdr.msg_iov, message.msg_hdr.msg_iovlen) = (&raw mut buffer, 1);
                (message.msg_hdr.msg_control, message.msg_hdr.msg_controllen) =
                    (control.as_mut_ptr().cast(), 24);
            }
            results.libc("sent", libc::sendmmsg(socket.as_raw_fd(), messages.as_mut_ptr(), 2, 0));
            results.libc(
                "received",
                libc::recvmmsg(socket.as_raw_fd(), messages.as_mut_ptr(), 2, 0, null_mut()),
            );
            results.note("lengths", messages.map(|message| message.msg_len));
        }
    });
}

#[test]
fn a_socket_drops_small_datagrams_when_its_buffer_is_full() {
    sim_kernel::run(1, |_| {
        let socket = UdpSocket::bind("127.0.0.1:80").unwrap();
        for _ in 0..1000 {
            socket.send_to(b"x", "127.0.0.1:80").unwrap();
        }
        socket.set_read_timeout(Some(std::time::Duration::from_secs(1))).unwrap();
        std::thread::sleep(std::time::Duration::from_secs(1));
        assert_eq!(std::iter::from_fn(|| socket.recv(&mut [0]).ok()).count(), 256);
    });
}

#[test]
fn a_hole_in_a_file_takes_no_memory() {
    sim_kernel::run(1, |_| {
        let file = File::create_new("/tmp/sparse").unwrap();
        file.set_len(1 << 39).unwrap();
        file.write_all_at(b"x", 1 << 38).unwrap();
        file.sync_all().unwrap();
        let mut bytes = [1; 3];
        file.read_exact_at(&mut bytes, (1 << 38) - 1).unwrap();
        assert_eq!(&bytes, b"\0x\0");
    });
}

#[test]
fn a_probed_call_is_absent_until_the_test_answers_it() {
    sim_kernel::run(1, |sim| {
        // SAFETY: no pointers.
        let call = || unsafe { libc::fanotify_init(7, 0) };
        assert_eq!((call(), std::io::Error::last_os_error().raw_os_error()), (-1, Some(libc::ENOSYS)));
        sim.answer_call(libc::SYS_fanotify_init, |arguments| Ok(arguments[0] + 1));
        assert_eq!(call(), 8);
    });
}
