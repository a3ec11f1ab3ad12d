//! Waiting for several files: `epoll(7)`, `poll(2)` and `select(2)`.

use std::collections::{BTreeMap, VecDeque};

use crate::calls::{Answer, Args, Errno};
use crate::descriptor::{FileId, Kind};
use crate::kernel::Kernel;
use crate::thread::{Turn, Wait};

/// Reported whether the program asks for them or not.
const ALWAYS: u32 = (libc::EPOLLERR | libc::EPOLLHUP) as u32;

#[derive(Default)]
pub(crate) struct Epoll {
    interests: BTreeMap<(i32, FileId), Interest>,
    /// Files that may be ready, in the order in which they became so.
    ready: VecDeque<(i32, FileId)>,
}

struct Interest {
    /// 0 after EPOLLONESHOT: not even errors are reported.
    events: u32,
    data: u64,
    in_ready: bool,
}

/// `epoll_ctl(2)`
pub(crate) fn epoll_ctl(kernel: &mut Turn, args: Args) -> Answer {
    let (operation, descriptor) = (args.int(1), args.int(2));
    let file = kernel.descriptor(descriptor)?;
    let (epoll_id, epoll) = kernel.open(args.int(0))?;
    let Kind::Epoll(epoll) = &mut epoll.kind else { return Err(Errno(libc::EINVAL)) };
    if file == epoll_id {
        return Err(Errno(libc::EINVAL));
    }
    let key = (descriptor, file);
    let event = || args.read::<libc::epoll_event>(3).ok_or(Errno(libc::EFAULT));
    match operation {
        libc::EPOLL_CTL_ADD => {
            if epoll.interests.contains_key(&key) {
                return Err(Errno(libc::EEXIST));
            }
            let event = event()?;
            epoll
                .interests
                .insert(key, Interest { events: event.events | ALWAYS, data: event.u64, in_ready: false });
            let file = kernel.file(file).ok_or(Errno(libc::EBADF))?;
            // Regular files are always ready, so Linux refuses to watch them.
            if matches!(file.kind, Kind::Disk(_) | Kind::Real(..)) {
                kernel.stop_watching(epoll_id, descriptor, key.1);
                return Err(Errno(libc::EPERM));
            }
            file.watchers.push((epoll_id, descriptor));
        }
        libc::EPOLL_CTL_MOD => {
            let event = event()?;
            let interest = epoll.interests.get_mut(&key).ok_or(Errno(libc::ENOENT))?;
            (interest.events, interest.data) = (event.events | ALWAYS, event.u64);
        }
        libc::EPOLL_CTL_DEL => {
            epoll.interests.remove(&key).ok_or(Errno(libc::ENOENT))?;
            epoll.ready.retain(|ready| *ready != key);
            let file = kernel.file(file).ok_or(Errno(libc::EBADF))?;
            file.watchers.retain(|watcher| *watcher != (epoll_id, descriptor));
            return Ok(0);
        }
        _ => return Err(Errno(libc::EINVAL)),
    }
    let readiness = kernel.readiness(file);
    kernel.notify_epoll(epoll_id, descriptor, file, readiness);
    Ok(0)
}

/// `epoll_wait(2)` and `epoll_pwait2(2)`
pub(crate) fn epoll_wait(kernel: &mut Turn, args: Args, timeout: Option<u64>) -> Answer {
    let until = timeout.map(|timeout| kernel.now.saturating_add(timeout));
    let limit = args.int(2);
    if limit <= 0 {
        return Err(Errno(libc::EINVAL));
    }
    let id = kernel.descriptor(args.int(0))?;
    loop {
        let mut events = Vec::new();
        let Some(Kind::Epoll(epoll)) = kernel.file(id).map(|file| &mut file.kind) else {
            return Err(Errno(libc::EINVAL));
        };
        // Each file at most once, though those that stay ready go to the end of the queue.
        for (descriptor, file) in std::mem::take(&mut epoll.ready) {
            let readiness = kernel.readiness(file);
            let Some(Kind::Epoll(epoll)) = kernel.file(id).map(|file| &mut file.kind) else { break };
            let Some(interest) = epoll.interests.get_mut(&(descriptor, file)) else { continue };
            let found = readiness & interest.events & !(libc::EPOLLET as u32);
            if found != 0 && events.len() < limit as usize {
                events.push(libc::epoll_event { events: found, u64: interest.data });
                if interest.events & libc::EPOLLONESHOT as u32 != 0 {
                    interest.events = 0;
                }
                interest.in_ready = interest.events & libc::EPOLLET as u32 == 0 && interest.events != 0;
            } else {
                interest.in_ready = found != 0;
            }
            if interest.in_ready {
                epoll.ready.push_back((descriptor, file));
            }
        }
        if !events.is_empty() {
            for (index, event) in events.iter().enumerate() {
                let to = args.0[1] + index * size_of::<libc::epoll_event>();
                Args([to; 6]).write(0, *event);
            }
            return Ok(events.len());
        }
        if timeout == Some(0) {
            kernel.yield_turn();
            return Ok(0);
        }
        if !kernel.wait_unless_signalled(Wait::Files(vec![id]), until)? {
            return Ok(0);
        }
    }
}

/// `poll(2)` and `ppoll(2)`
pub(crate) fn poll(kernel: &mut Turn, args: Args, timeout: Option<u64>) -> Answer {
    let until = timeout.map(|timeout| kernel.now.saturating_add(timeout));
    let at = |index: usize| Args([args.0[0] + index * size_of::<libc::pollfd>(); 6]);
    loop {
        let (mut ready, mut files) = (0, Vec::new());
        for index in 0..args.0[1] {
            let mut entry: libc::pollfd = at(index).read(0).ok_or(Errno(libc::EFAULT))?;
            entry.revents = match kernel.descriptor(entry.fd) {
                _ if entry.fd < 0 => 0,
                Err(_) => libc::POLLNVAL,
                Ok(file) => {
                    files.push(file);
                    (kernel.readiness(file) & (entry.events as u32 | ALWAYS)) as i16
                }
            };
            ready += usize::from(entry.revents != 0);
            at(index).write(0, entry);
        }
        if ready > 0 {
            return Ok(ready);
        }
        if timeout == Some(0) {
            kernel.yield_turn();
            return Ok(0);
        }
        if !kernel.wait_unless_signalled(Wait::Files(files), until)? {
            return Ok(0);
        }
    }
}

/// `select(2)` and `pselect(2)`
pub(crate) fn select(kernel: &mut Turn, args: Args, timeout: Option<u64>) -> Answer {
    /// For each set its argument, and the events that make a descriptor ready.
    const SETS: [(usize, i32); 3] = [
        (1, libc::EPOLLIN | libc::EPOLLHUP | libc::EPOLLERR),
        (2, libc::EPOLLOUT | libc::EPOLLERR),
        (3, libc::EPOLLPRI),
    ];
    let count = usize::try_from(args.int(0)).map_err(|_| Errno(libc::EINVAL))?;
    let until = timeout.map(|timeout| kernel.now.saturating_add(timeout));
    // A set that is null is empty.
    let mut sets = SETS.map(|(argument, ..)| {
        Args([args.0[argument], count.div_ceil(8), 0, 0, 0, 0]).buffer(0, 1).unwrap_or_default()
    });
    let mut watched = Vec::new();
    for (index, set) in sets.iter().enumerate() {
        for descriptor in
            (0..count).filter(|bit| set.get(bit / 8).is_some_and(|byte| byte >> (bit % 8) & 1 == 1))
        {
            watched.push((index, descriptor, kernel.descriptor(descriptor as i32)?));
        }
    }
    let is_ready = |kernel: &Turn, set: usize, file| kernel.readiness(file) & SETS[set].1 as u32 != 0;
    while !watched.iter().any(|(set, _, file)| is_ready(kernel, *set, *file))
        && kernel
            .wait_unless_signalled(Wait::Files(watched.iter().map(|(.., file)| *file).collect()), until)?
    {
    }
    watched.retain(|(set, _, file)| is_ready(kernel, *set, *file));
    for set in &mut sets {
        set.fill(0);
    }
    for (set, descriptor, _) in &watched {
        sets[*set][descriptor / 8] |= 1 << (descriptor % 8);
    }
    Ok(watched.len())
}

impl Kernel {
    /// Tells an epoll instance that something has changed in a file that it watches.
    pub(crate) fn notify_epoll(&mut self, epoll_id: FileId, descriptor: i32, file: FileId, events: u32) {
        let Some(Kind::Epoll(epoll)) = self.file(epoll_id).map(|file| &mut file.kind) else { return };
        let Some(interest) = epoll.interests.get_mut(&(descriptor, file)) else { return };
        if interest.events & events != 0 {
            if !std::mem::replace(&mut interest.in_ready, true) {
                epoll.ready.push_back((descriptor, file));
            }
            self.notify(epoll_id, libc::EPOLLIN);
        }
    }

    pub(crate) fn stop_watching(&mut self, epoll: FileId, descriptor: i32, file: FileId) {
        if let Some(Kind::Epoll(epoll)) = self.file(epoll).map(|file| &mut file.kind) {
            epoll.interests.remove(&(descriptor, file));
            epoll.ready.retain(|ready| *ready != (descriptor, file));
        }
    }

    pub(crate) fn epoll_readiness(&self, epoll: &Epoll) -> i32 {
        let is_ready = |key: &(i32, FileId)| self.readiness(key.1) & epoll.interests[key].events != 0;
        if epoll.ready.iter().any(is_ready) { libc::EPOLLIN } else { 0 }
    }
}
