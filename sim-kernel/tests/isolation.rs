//! A run changes nothing of the machine, and outside of a run the process behaves as without this crate.
#![cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]

use std::ffi::CString;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

/// Returns the descriptors of the sockets that the real kernel has for this process.
fn real_sockets() -> Vec<String> {
    let mut sockets = Vec::new();
    for entry in fs::read_dir("/proc/self/fd").unwrap().flatten() {
        if fs::read_link(entry.path()).is_ok_and(|target| target.to_string_lossy().starts_with("socket:")) {
            sockets.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    sockets
}

#[test]
fn sockets_are_not_real() {
    // Other tests open and close sockets in this process, so only this one is looked for.
    let real = UdpSocket::bind("127.0.0.1:0").unwrap();
    assert!(real_sockets().contains(&real.as_raw_fd().to_string()), "outside of a run they are");
    drop(real);
    // The run repeats this test alone in a new process, and compares with the sockets of that one.
    let before = real_sockets();
    sim_kernel::run(1, move |_| {
        let listener = TcpListener::bind("127.0.0.1:80").unwrap();
        let _client = TcpStream::connect("127.0.0.1:80").unwrap();
        let _server = listener.accept().unwrap();
        let _datagrams = UdpSocket::bind("127.0.0.1:80").unwrap();
        assert_eq!(real_sockets(), before);
    });
}

/// Creates a temporary folder that hosts can see, unless the build directory is below `/tmp`.
fn folder(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    fs::create_dir_all(&folder).unwrap();
    folder
}

#[test]
fn a_file_of_the_machine_is_truncated_only_in_the_copy_of_the_host() {
    let folder = folder("truncated");
    let path = folder.join("file");
    fs::write(&path, "precious").unwrap();
    sim_kernel::run(1, |_| {
        if path.exists() {
            File::options().read(true).custom_flags(libc::O_TRUNC).open(&path).unwrap();
            assert_eq!(fs::read(&path).unwrap(), b"");
        }
    });
    assert_eq!(fs::read(&path).unwrap(), b"precious");
    fs::remove_dir_all(folder).unwrap();
}

#[test]
fn a_special_file_of_the_machine_is_not_opened() {
    let folder = folder("special");
    let path = folder.join("fifo");
    let name = CString::new(path.to_str().unwrap()).unwrap();
    // SAFETY: the name ends with a zero byte.
    unsafe { libc::mkfifo(name.as_ptr(), 0o600) };
    sim_kernel::run(1, |_| {
        if path.exists() {
            let opened = File::options().read(true).custom_flags(libc::O_NONBLOCK).open(&path);
            assert_eq!(opened.unwrap_err().raw_os_error(), Some(libc::ENXIO));
            // SAFETY: as above.
            assert_eq!(unsafe { libc::truncate(name.as_ptr(), 0) }, -1);
        }
    });
    fs::remove_dir_all(folder).unwrap();
}

#[test]
fn devices_without_state_work() {
    sim_kernel::run(1, |_| {
        File::create("/dev/null").unwrap().write_all(b"x").unwrap();
        let mut byte = [1];
        File::open("/dev/zero").unwrap().read_exact(&mut byte).unwrap();
        assert_eq!(byte, [0]);
    });
}

#[test]
fn outside_of_a_run_fork_calls_its_handlers() {
    static IS_PREPARED: AtomicBool = AtomicBool::new(false);
    extern "C" fn prepare() {
        IS_PREPARED.store(true, Ordering::SeqCst);
    }
    // SAFETY: the child only exits.
    unsafe {
        libc::pthread_atfork(Some(prepare), None, None);
        match libc::fork() {
            0 => libc::_exit(0),
            child => assert_eq!(libc::waitpid(child, std::ptr::null_mut(), 0), child),
        }
    }
    assert!(IS_PREPARED.load(Ordering::SeqCst));
}

#[test]
fn outside_of_a_run_sigsys_can_be_blocked() {
    // SAFETY: a zeroed set is valid, and the old mask is restored.
    unsafe {
        let [mut set, mut old, mut blocked]: [libc::sigset_t; 3] = std::mem::zeroed();
        libc::sigaddset(&raw mut set, libc::SIGSYS);
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const set, &raw mut old);
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const old, &raw mut blocked);
        assert_eq!(libc::sigismember(&raw const blocked, libc::SIGSYS), 1);
    }
}
