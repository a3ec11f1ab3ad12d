use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;

use super::{Results, same_as_linux};

struct Epoll(i32);

impl Epoll {
    fn new() -> Self {
        // SAFETY: a plain system call.
        Self(unsafe { libc::epoll_create1(libc::EPOLL_CLOEXEC) })
    }

    fn control(&self, operation: i32, file: i32, events: i32, data: u64) -> i32 {
        let mut event = libc::epoll_event { events: events as u32, u64: data };
        // SAFETY: the event outlives the call.
        unsafe { libc::epoll_ctl(self.0, operation, file, &raw mut event) }
    }

    /// Returns the events that there are now, with their data.
    fn events(&self, limit: i32) -> Vec<(u64, u32)> {
        let mut events = [libc::epoll_event { events: 0, u64: 0 }; 8];
        // SAFETY: there is room for eight events.
        let count = unsafe { libc::epoll_wait(self.0, events.as_mut_ptr(), limit, 0) };
        events[..count.max(0) as usize].iter().map(|event| (event.u64, event.events)).collect()
    }
}

#[test]
fn epoll() {
    same_as_linux(|results| {
        let epoll = Epoll::new();
        let (mut a, mut b) = UnixStream::pair().unwrap();
        let (mut c, d) = UnixStream::pair().unwrap();
        let (level, edge) =
            (libc::EPOLLIN, libc::EPOLLIN | libc::EPOLLOUT | libc::EPOLLRDHUP | libc::EPOLLET);
        results.libc("modify a missing one", epoll.control(libc::EPOLL_CTL_MOD, b.as_raw_fd(), level, 1));
        results.libc("add", epoll.control(libc::EPOLL_CTL_ADD, b.as_raw_fd(), level, 1));
        results.libc("add twice", epoll.control(libc::EPOLL_CTL_ADD, b.as_raw_fd(), level, 1));
        results.libc("add itself", epoll.control(libc::EPOLL_CTL_ADD, epoll.0, level, 1));
        results.libc("add a closed one", epoll.control(libc::EPOLL_CTL_ADD, 999, level, 1));
        epoll.control(libc::EPOLL_CTL_ADD, d.as_raw_fd(), edge, 2);
        results.note("at first", epoll.events(8));
        results.note("an edge is told once", epoll.events(8));
        c.write_all(b"x").unwrap();
        a.write_all(b"x").unwrap();
        results.note("in the order of arrival", epoll.events(8));
        results.note("a level stays", epoll.events(8));
        c.write_all(b"x").unwrap();
        results.note("more data is a new edge", epoll.events(8));
        results.note("one at a time", epoll.events(1));
        b.read_exact(&mut [0]).unwrap();
        results.note("read", epoll.events(8));
        epoll.control(libc::EPOLL_CTL_MOD, b.as_raw_fd(), level | libc::EPOLLONESHOT, 3);
        a.write_all(b"xx").unwrap();
        results.note("one shot", epoll.events(8));
        a.write_all(b"x").unwrap();
        results.note("after it", epoll.events(8));
        epoll.control(libc::EPOLL_CTL_MOD, b.as_raw_fd(), level | libc::EPOLLONESHOT, 4);
        results.note("armed again", epoll.events(8));
        drop(c);
        results.note("hung up", epoll.events(8));
        drop(d);
        results.note("closed", epoll.events(8));
        results.libc("delete", epoll.control(libc::EPOLL_CTL_DEL, b.as_raw_fd(), 0, 0));
        results.libc("delete twice", epoll.control(libc::EPOLL_CTL_DEL, b.as_raw_fd(), 0, 0));
        let file = std::fs::File::open("/etc/hosts").unwrap();
        results.libc("a regular file", epoll.control(libc::EPOLL_CTL_ADD, file.as_raw_fd(), level, 5));
    });
}

#[test]
fn counters() {
    same_as_linux(|results| {
        // SAFETY: plain system calls.
        unsafe {
            let mut value = 0_u64;
            let mut read = |results: &mut Results, step: &str, file: i32| {
                results.libc(step, libc::read(file, (&raw mut value).cast(), 8) as i64);
                results.note("value", std::mem::take(&mut value));
            };
            let write = |file: i32, value: u64| libc::write(file, (&raw const value).cast(), 8) as i64;
            let counter = libc::eventfd(3, libc::EFD_NONBLOCK);
            write(counter, 4);
            read(results, "sum", counter);
            read(results, "empty", counter);
            results.libc("largest", write(counter, u64::MAX - 1));
            results.libc("full", write(counter, 1));
            results.libc("invalid", write(counter, u64::MAX));
            results.libc("short", libc::write(counter, [0_u8; 4].as_ptr().cast(), 4) as i64);
            let semaphore = libc::eventfd(2, libc::EFD_NONBLOCK | libc::EFD_SEMAPHORE);
            read(results, "semaphore", semaphore);
            read(results, "semaphore", semaphore);
            read(results, "semaphore", semaphore);

            let timer = libc::timerfd_create(libc::CLOCK_MONOTONIC, libc::TFD_NONBLOCK);
            read(results, "timer at rest", timer);
            let time = |nanoseconds| libc::timespec { tv_sec: 0, tv_nsec: nanoseconds };
            let once = libc::itimerspec { it_interval: time(0), it_value: time(1_000_000) };
            results.libc("set", libc::timerfd_settime(timer, 0, &raw const once, std::ptr::null_mut()));
            let mut entry = libc::pollfd { fd: timer, events: libc::POLLIN, revents: 0 };
            results.libc("poll", libc::poll(&raw mut entry, 1, -1));
            read(results, "expired", timer);
            read(results, "only once", timer);
            let invalid = libc::itimerspec { it_interval: time(0), it_value: time(-1) };
            results
                .libc("invalid", libc::timerfd_settime(timer, 0, &raw const invalid, std::ptr::null_mut()));
        }
    });
}

#[test]
fn pipes() {
    same_as_linux(|results| {
        let (mut reader, mut writer) = std::io::pipe().unwrap();
        // SAFETY: plain system calls.
        unsafe {
            results.libc("flags", libc::fcntl(writer.as_raw_fd(), libc::F_GETFL));
            results.libc("close on exec", libc::fcntl(writer.as_raw_fd(), libc::F_GETFD));
            results.libc("set", libc::fcntl(writer.as_raw_fd(), libc::F_SETFL, libc::O_NONBLOCK));
        }
        results.io("fill", writer.write(&[0; 100_000]));
        results.io("full", writer.write(b"x"));
        reader.read_exact(&mut [0; 60_000]).unwrap();
        results.io("room again", writer.write(b"x"));
        results.io(
            "wrong direction",
            std::io::Write::write(
                &mut std::fs::File::from(std::os::fd::OwnedFd::from(reader.try_clone().unwrap())),
                b"x",
            ),
        );
        drop(reader);
        results.io("without a reader", writer.write(b"x"));
        let (mut reader, writer) = std::io::pipe().unwrap();
        drop(writer);
        results.io("without a writer", reader.read(&mut [0; 9]));
    });
}
