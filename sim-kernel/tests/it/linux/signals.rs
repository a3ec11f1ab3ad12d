use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::thread::JoinHandleExt;
use std::sync::atomic::{AtomicI32, Ordering};
use std::thread;
use std::time::Duration;

use super::same_as_linux;

static LAST: AtomicI32 = AtomicI32::new(0);

extern "C" fn handler(signal: i32) {
    LAST.store(signal, Ordering::SeqCst);
}

/// Sets the handler of a signal, and returns the old one.
fn handle(signal: i32, handler: usize, flags: i32) -> usize {
    // SAFETY: `handler` above has the type that a handler needs, and the others are constants.
    unsafe {
        let (mut new, mut old): (libc::sigaction, libc::sigaction) = std::mem::zeroed();
        (new.sa_sigaction, new.sa_flags) = (handler, flags);
        libc::sigaction(signal, &raw const new, &raw mut old);
        old.sa_sigaction
    }
}

#[test]
fn handlers() {
    same_as_linux(|results| {
        let own = handler as *const () as usize;
        results.note("the default", handle(libc::SIGUSR1, own, 0) == libc::SIG_DFL);
        // SAFETY: plain system calls.
        unsafe {
            results.libc("raise", libc::raise(libc::SIGUSR1));
            results.note("handled", LAST.swap(0, Ordering::SeqCst));
            results.libc("nothing", libc::kill(libc::getpid(), 0));
            results.libc("invalid", libc::raise(65));
            results.libc("a missing process", libc::kill(i32::MAX, 0));
            results.libc("always the default", libc::signal(libc::SIGKILL, libc::SIG_IGN) as i64);

            let mut mask: libc::sigset_t = std::mem::zeroed();
            libc::sigaddset(&raw mut mask, libc::SIGUSR1);
            libc::pthread_sigmask(libc::SIG_BLOCK, &raw const mask, std::ptr::null_mut());
            libc::raise(libc::SIGUSR1);
            results.note("blocked", LAST.load(Ordering::SeqCst));
            libc::pthread_sigmask(libc::SIG_UNBLOCK, &raw const mask, std::ptr::null_mut());
            libc::sched_yield();
            results.note("unblocked", LAST.swap(0, Ordering::SeqCst));
        }
        results.note("own one", handle(libc::SIGUSR1, libc::SIG_IGN, 0) == own);
        // SAFETY: a plain system call.
        results.libc("ignored", unsafe { libc::raise(libc::SIGUSR1) });
        results.note("not handled", LAST.load(Ordering::SeqCst));
        handle(libc::SIGUSR1, libc::SIG_DFL, 0);
    });
}

#[test]
fn signals_without_a_handler() {
    same_as_linux(|results| {
        // SAFETY: the sets and numbers outlive their calls.
        unsafe {
            let (mut all, mut before): (libc::sigset_t, libc::sigset_t) = std::mem::zeroed();
            libc::sigfillset(&raw mut all);
            results
                .libc("block all", libc::pthread_sigmask(libc::SIG_BLOCK, &raw const all, &raw mut before));
            results.libc("raise", libc::raise(libc::SIGTERM));
            let mut signal = 0;
            results.libc("wait", libc::sigwait(&raw const all, &raw mut signal));
            results.note("received", signal);
            let soon = libc::timespec { tv_sec: 0, tv_nsec: 1000 };
            results
                .libc("no more", libc::sigtimedwait(&raw const all, std::ptr::null_mut(), &raw const soon));
            results.libc(
                "unblock",
                libc::sigprocmask(libc::SIG_SETMASK, &raw const before, std::ptr::null_mut()),
            );
        }
    });
}

/// Returns how a read ends that a signal interrupts before its data arrives.
fn interrupted_read(flags: i32) -> Result<usize, ErrorKind> {
    handle(libc::SIGUSR2, handler as *const () as usize, flags);
    let (mut reader, mut writer) = UnixStream::pair().unwrap();
    let thread = thread::spawn(move || reader.read(&mut [0; 9]).map_err(|error| error.kind()));
    // On Linux a signal may come before the read. That cannot change the result of a read that restarts; the other one gets
    // signals until it ends, for a minute at most.
    let signals = if flags & libc::SA_RESTART == 0 { 6000 } else { 3 };
    for _ in 0..signals {
        thread::sleep(Duration::from_millis(10));
        if thread.is_finished() {
            break;
        }
        // SAFETY: the thread is not joined yet.
        unsafe { libc::pthread_kill(thread.as_pthread_t(), libc::SIGUSR2) };
    }
    // Fails if the thread has ended.
    let _ = writer.write_all(b"late");
    let result = thread.join().unwrap();
    assert_eq!(LAST.swap(0, Ordering::SeqCst), libc::SIGUSR2);
    result
}

#[test]
fn interrupted_calls() {
    same_as_linux(|results| {
        results.note("restarted", interrupted_read(libc::SA_RESTART));
        results.note("not restarted", interrupted_read(0));
    });
}

#[test]
fn signals_of_tokio() {
    same_as_linux(|results| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let received = runtime.block_on(async {
            let mut signals = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup()).unwrap();
            // SAFETY: a plain system call.
            unsafe { libc::raise(libc::SIGHUP) };
            signals.recv().await
        });
        results.note("received", received);
    });
}
