//! The class of every system call and socket option of Linux.

use std::sync::OnceLock;

use crate::calls::{Answer, Args, Errno};
use crate::report::refuse;
use Class::{Absent, Harmless, Own, Refused, Simulated, Zeros};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Class {
    Simulated,
    /// Concerns only the thread and its memory, so the seccomp filter decides, and the simulator never sees it.
    Own,
    /// Has no effect that a program could notice here. A call returns this value, and an option has it until it is set.
    Harmless(usize),
    /// Harmless, and returns zeros: for each result its argument and its size.
    Zeros(&'static [(usize, usize)]),
    /// Fails with this error, as on a kernel that is old or built without the feature.
    Absent(i32),
    /// Ends the run with this reason, because any answer would mislead the program.
    Refused(&'static str),
}

const CALLS: &[(Class, &str)] = &[
    (
        Simulated,
        "read write open close stat fstat lstat poll lseek mmap rt_sigaction ioctl pread64 pwrite64 readv \
         writev access pipe select sched_yield msync dup dup2 pause nanosleep getpid socket connect accept \
         sendto recvfrom sendmsg recvmsg shutdown bind listen getsockname getpeername socketpair setsockopt \
         getsockopt kill uname fcntl flock fsync fdatasync truncate ftruncate getcwd chdir rename mkdir \
         rmdir creat link unlink symlink readlink chmod fchmod chown fchown lchown gettimeofday getrlimit \
         sysinfo getpgrp setsid getpgid getsid rt_sigtimedwait statfs fstatfs sync gettid tkill time futex \
         sched_getaffinity epoll_create getdents64 clock_gettime clock_getres clock_nanosleep exit_group \
         epoll_wait epoll_ctl tgkill openat mkdirat fchownat newfstatat unlinkat renameat linkat symlinkat \
         readlinkat fchmodat faccessat pselect6 ppoll epoll_pwait timerfd_create eventfd fallocate \
         timerfd_settime timerfd_gettime accept4 eventfd2 epoll_create1 dup3 pipe2 preadv pwritev recvmmsg \
         prlimit64 syncfs sendmmsg renameat2 getrandom faccessat2 epoll_pwait2 inotify_init inotify_init1 \
         inotify_add_watch inotify_rm_watch utime utimes futimesat utimensat",
    ),
    (
        Own,
        "munmap mprotect mremap madvise brk membarrier rt_sigprocmask rt_sigreturn sigaltstack \
         restart_syscall set_robust_list rseq arch_prctl prctl exit clone clone3",
    ),
    // Hints, and settings of the scheduler and of memory. `sync_file_range` flushes neither metadata nor the cache of the disk.
    (
        Harmless(0),
        "fadvise64 readahead sync_file_range mlock mlock2 munlock mlockall munlockall setpriority \
         sched_setparam sched_setscheduler sched_getscheduler sched_get_priority_max sched_get_priority_min \
         sched_setaffinity ioprio_set ioprio_get personality setrlimit",
    ),
    // Programs run as root, alone in their session.
    (
        Harmless(0),
        "getuid geteuid getgid getegid getgroups setuid setgid setreuid setregid setresuid setresgid \
         setfsuid setfsgid setgroups setpgid",
    ),
    (Harmless(1), "getppid"),
    // The system call returns 20 minus the nice value.
    (Harmless(20), "getpriority"),
    (Harmless(0o022), "umask"),
    (Zeros(&[(0, 4), (1, 4), (2, 4)]), "getresuid getresgid"),
    (Zeros(&[(0, 4), (1, 4)]), "getcpu"),
    (Zeros(&[(1, 4)]), "sched_getparam"),
    (Zeros(&[(1, size_of::<libc::rusage>())]), "getrusage"),
    (Zeros(&[(0, size_of::<libc::tms>())]), "times"),
    // Libraries probe these, and use older calls or do without.
    (
        Absent(libc::ENOSYS),
        "statx copy_file_range sendfile splice tee vmsplice openat2 preadv2 pwritev2 close_range \
         memfd_create memfd_secret io_uring_setup io_uring_enter io_uring_register io_setup io_destroy \
         io_getevents io_pgetevents io_submit io_cancel pidfd_open pidfd_getfd pidfd_send_signal signalfd \
         signalfd4 fanotify_init fanotify_mark \
         futex_waitv get_robust_list mincore mbind set_mempolicy get_mempolicy \
         set_mempolicy_home_node migrate_pages move_pages remap_file_pages pkey_mprotect pkey_alloc \
         pkey_free userfaultfd process_madvise process_mrelease process_vm_readv process_vm_writev kcmp \
         sched_setattr sched_getattr sched_rr_get_interval perf_event_open bpf seccomp capget capset \
         landlock_create_ruleset landlock_add_rule landlock_restrict_self add_key request_key keyctl \
         name_to_handle_at open_by_handle_at quotactl quotactl_fd acct syslog adjtimex clock_adjtime",
    ),
    // Obsolete, or never implemented on x86-64.
    (
        Absent(libc::ENOSYS),
        "getdents uselib ustat sysfs _sysctl modify_ldt set_thread_area get_thread_area create_module \
         get_kernel_syms query_module nfsservctl getpmsg putpmsg afs_syscall tuxcall security vserver \
         lookup_dcookie epoll_ctl_old epoll_wait_old",
    ),
    // The file system has no extended attributes.
    (
        Absent(libc::EOPNOTSUPP),
        "setxattr lsetxattr fsetxattr getxattr lgetxattr fgetxattr listxattr llistxattr flistxattr \
         removexattr lremovexattr fremovexattr",
    ),
    // A program has no children.
    (Absent(libc::ECHILD), "wait4 waitid"),
    (
        Refused("a host has one process, so run the other program on a second host"),
        "fork vfork execve execveat ptrace set_tid_address",
    ),
    (
        Refused("a host has one process, so use threads and channels"),
        "shmget shmat shmctl shmdt semget semop semtimedop semctl msgget msgsnd msgrcv msgctl mq_open \
         mq_unlink mq_timedsend mq_timedreceive mq_notify mq_getsetattr",
    ),
    (
        Refused("no timer raises a signal here, so use a timerfd or a thread that sleeps"),
        "alarm getitimer setitimer timer_create timer_settime timer_gettime timer_getoverrun timer_delete",
    ),
    (
        Refused("use a signal handler or sigwait, and send signals with kill"),
        "rt_sigpending rt_sigsuspend rt_sigqueueinfo rt_tgsigqueueinfo",
    ),
    (Refused("a disk has no FIFOs or devices, so use a Unix socket"), "mknod mknodat"),
    (Refused("use chdir"), "fchdir"),
    (Refused("the test sets the date, with Host::shift_clock"), "settimeofday clock_settime"),
    (
        Refused("only the test administers hosts"),
        "mount umount2 mount_setattr open_tree move_mount fsopen fsconfig fsmount fspick pivot_root chroot \
         unshare setns swapon swapoff reboot kexec_load kexec_file_load init_module finit_module \
         delete_module sethostname setdomainname iopl ioperm vhangup",
    ),
];

/// Socket options by level. All others are absent.
const OPTIONS: &[(i32, Class, &[i32])] = {
    use libc::*;
    &[
        (
            SOL_SOCKET,
            Simulated,
            &[SO_RCVTIMEO, SO_SNDTIMEO, SO_REUSEADDR, SO_REUSEPORT, SO_LINGER, SO_KEEPALIVE, SO_RCVBUF],
        ),
        (SOL_SOCKET, Simulated, &[SO_ERROR, SO_TYPE, SO_DOMAIN, SO_PROTOCOL, SO_ACCEPTCONN, SO_PEERCRED]),
        (
            SOL_SOCKET,
            Harmless(0),
            &[SO_BROADCAST, SO_PASSCRED, SO_PRIORITY, SO_MARK, SO_DEBUG, SO_DONTROUTE, SO_OOBINLINE],
        ),
        (SOL_SOCKET, Harmless(0), &[SO_BUSY_POLL, SO_NO_CHECK, SO_RXQ_OVFL, SO_INCOMING_CPU]),
        (SOL_SOCKET, Harmless(SOCKET_BUFFER), &[SO_SNDBUF]),
        (SOL_SOCKET, Absent(EPERM), &[SO_RCVBUFFORCE, SO_SNDBUFFORCE]),
        (
            SOL_SOCKET,
            Refused("a socket is readable with its first byte, so buffer in the program"),
            &[SO_RCVLOWAT],
        ),
        (
            SOL_SOCKET,
            Refused("packet filters do not run, so filter in the program"),
            &[SO_ATTACH_FILTER, SO_ATTACH_BPF],
        ),
        (IPPROTO_TCP, Simulated, &[TCP_KEEPIDLE, TCP_KEEPINTVL, TCP_KEEPCNT, TCP_USER_TIMEOUT]),
        (
            IPPROTO_TCP,
            Harmless(0),
            &[TCP_NODELAY, TCP_CORK, TCP_DEFER_ACCEPT, TCP_FASTOPEN, TCP_NOTSENT_LOWAT],
        ),
        (IPPROTO_TCP, Harmless(0), &[TCP_WINDOW_CLAMP, TCP_THIN_LINEAR_TIMEOUTS]),
        (IPPROTO_TCP, Harmless(1), &[TCP_QUICKACK]),
        (IPPROTO_TCP, Harmless(1460), &[TCP_MAXSEG]),
        // Programs that ask for control messages must cope with datagrams that have none.
        (
            IPPROTO_IP,
            Harmless(0),
            &[IP_TOS, IP_PKTINFO, IP_RECVTOS, IP_RECVTTL, IP_RECVERR, IP_BIND_ADDRESS_NO_PORT],
        ),
        (IPPROTO_IP, Harmless(0), &[IP_MULTICAST_IF]),
        (IPPROTO_IP, Harmless(1), &[IP_MTU_DISCOVER, IP_MULTICAST_TTL, IP_MULTICAST_LOOP, IP_MULTICAST_ALL]),
        (IPPROTO_IP, Harmless(64), &[IP_TTL]),
        (IPPROTO_IP, Harmless(1500), &[IP_MTU]),
        // Hosts have no route for multicast.
        (IPPROTO_IP, Absent(ENODEV), &[IP_ADD_MEMBERSHIP, IP_ADD_SOURCE_MEMBERSHIP]),
        (IPPROTO_IPV6, Absent(ENODEV), &[IPV6_ADD_MEMBERSHIP]),
        (IPPROTO_IPV6, Simulated, &[IPV6_V6ONLY]),
        (
            IPPROTO_IPV6,
            Harmless(0),
            &[IPV6_TCLASS, IPV6_RECVPKTINFO, IPV6_RECVTCLASS, IPV6_RECVHOPLIMIT, IPV6_RECVERR],
        ),
        (IPPROTO_IPV6, Harmless(0), &[IPV6_DONTFRAG, IPV6_MULTICAST_IF]),
        (IPPROTO_IPV6, Harmless(1), &[IPV6_MTU_DISCOVER, IPV6_MULTICAST_HOPS, IPV6_MULTICAST_LOOP]),
        (IPPROTO_IPV6, Harmless(64), &[IPV6_UNICAST_HOPS]),
        (IPPROTO_IPV6, Harmless(1500), &[IPV6_MTU]),
    ]
};

/// Default of `SO_RCVBUF` and `SO_SNDBUF`, and the most that a program can ask for.
pub(crate) const SOCKET_BUFFER: usize = 212_992;

/// The names of the system calls, from `asm/unistd_64.h`: those from 0 on, and after an empty line those from 424 on.
const NAMES: &str = include_str!("names.txt");
const SECOND_PART: usize = 424;

fn name_of_call(number: i64) -> Option<&'static str> {
    let number = usize::try_from(number).ok()?;
    let (first, second) = NAMES.split_once("\n\n")?;
    match number.checked_sub(SECOND_PART) {
        Some(index) => second.split_whitespace().nth(index),
        None => first.split_whitespace().nth(number),
    }
}

/// Returns the class of a system call. Calls newer than the table are absent.
pub(crate) fn of_call(number: i64) -> Class {
    // Searching the text takes far longer than a call, and some harmless calls are frequent.
    #[unsafe(link_section = "sim_kernel")]
    static CACHE: [OnceLock<Class>; 512] = [const { OnceLock::new() }; 512];
    let search = || {
        let name = name_of_call(number).unwrap_or_default();
        let row = CALLS.iter().find(|(_, names)| names.split(' ').any(|other| other == name));
        row.map_or(Absent(libc::ENOSYS), |(class, _)| *class)
    };
    CACHE.get(number as usize).map_or(Absent(libc::ENOSYS), |class| *class.get_or_init(search))
}

pub(crate) fn of_option(level: i32, name: i32) -> Class {
    let row = OPTIONS.iter().find(|(other, _, names)| *other == level && names.contains(&name));
    row.map_or(Absent(libc::ENOPROTOOPT), |(_, class, _)| *class)
}

/// Answers a system call that is not simulated.
pub(crate) fn answer(number: i64, args: Args) -> Answer {
    let reason = match of_call(number) {
        Harmless(value) => return Ok(value),
        Zeros(results) => {
            for (argument, size) in results {
                // Null is a result that the program does not want.
                if let Ok(result) = Args([args.0[*argument], *size, 0, 0, 0, 0]).buffer(0, 1) {
                    result.fill(0);
                }
            }
            return Ok(0);
        }
        Absent(error) => return Err(Errno(error)),
        Refused(reason) => reason,
        // Through `syscall(2)` of libc, which this crate replaces, and which thus bypasses the filter.
        Own if !matches!(
            number,
            libc::SYS_clone | libc::SYS_clone3 | libc::SYS_exit | libc::SYS_rt_sigreturn
        ) =>
        {
            return crate::gate::real(number, args.0);
        }
        Own | Simulated => "use the threads of std or libc",
    };
    let name = name_of_call(number).unwrap_or_default();
    refuse(name, &format!("{reason}, or answer it with Sim::answer_call"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_system_call_has_exactly_one_class() {
        let mut classified: Vec<_> = CALLS.iter().flat_map(|(_, names)| names.split(' ')).collect();
        let mut all: Vec<_> = NAMES.split_whitespace().collect();
        classified.sort_unstable();
        all.sort_unstable();
        assert_eq!(classified, all);
    }

    #[test]
    fn exactly_the_simulated_calls_have_an_implementation() {
        let words = include_str!("calls.rs").split(|letter: char| !letter.is_alphanumeric() && letter != '_');
        let implemented: Vec<_> = words.filter_map(|word| word.strip_prefix("SYS_")).collect();
        for (class, names) in CALLS {
            for name in names.split(' ') {
                assert_eq!(implemented.contains(&name), *class == Simulated, "{name}");
            }
        }
    }
}
