//! The state of the simulated world, and the queue of what will happen in it.

use std::cell::UnsafeCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;

use crate::descriptor::{Descriptor, Files, Kind};
use crate::host::{Host, HostId};
use crate::lock::Lock;
use crate::network::{Network, Packet};
use crate::pipe::Pipes;
use crate::process::Statics;
use crate::random::Random;
use crate::signal::Signals;
use crate::tcp::{Connections, SocketId};
use crate::thread::{Thread, ThreadId};
use crate::timeline::Trace;
use crate::verdict::Causes;

pub(crate) const MICROSECOND: u64 = 1_000;
pub(crate) const MILLISECOND: u64 = 1_000_000;
pub(crate) const SECOND: u64 = 1_000_000_000;

pub(crate) type CallHandler = Arc<dyn Fn([usize; 6]) -> std::io::Result<usize> + Send + Sync>;

pub(crate) struct Kernel {
    /// Nanoseconds since the run began.
    pub(crate) now: u64,
    pub(crate) seed: u64,
    /// Decides the order of threads.
    pub(crate) random: Random,
    /// Number of consecutive system calls that only printed.
    pub(crate) prints: u64,
    pub(crate) trace: Trace,
    /// Number of system calls so far, and how many the run may make.
    pub(crate) calls: u64,
    pub(crate) call_limit: u64,
    /// Set by `Sim::allow_panics`.
    pub(crate) allows_panics: bool,
    pub(crate) causes: Causes,
    /// Functions of the test that answer system calls, by their number.
    pub(crate) handlers: BTreeMap<i64, CallHandler>,

    pub(crate) threads: Vec<Thread>,
    pub(crate) ready: Vec<ThreadId>,
    /// Threads that wait, by the number of their wait: the longest wait first.
    pub(crate) waiting: BTreeMap<u64, ThreadId>,
    pub(crate) waits: u64,
    /// A thread that has ended for the simulation and still runs the end of `pthread_create(3)`'s code.
    pub(crate) leaving: Option<i32>,

    pub(crate) hosts: Vec<Host>,
    pub(crate) statics: Statics,
    pub(crate) signals: BTreeMap<HostId, Signals>,
    /// Nanoseconds by which the date of a host was set forward, or back.
    pub(crate) clock_shifts: BTreeMap<HostId, i64>,
    /// Lines that the programs of a host have printed.
    pub(crate) output: BTreeMap<HostId, String>,
    pub(crate) files: Files,
    pub(crate) descriptors: BTreeMap<i32, Descriptor>,
    pub(crate) locks: Vec<Lock>,
    pub(crate) pipes: Pipes,
    pub(crate) network: Network,
    pub(crate) connections: Connections,

    events: BinaryHeap<Reverse<(u64, u64, Scheduled)>>,
    event_count: u64,
}

pub(crate) enum Event {
    /// The wait with this number has lasted as long as the thread allowed.
    Timeout(ThreadId, u64),
    Arrival(Box<Packet>),
    /// A connection may have to send something again.
    Resend(SocketId),
    /// A `timerfd` may have expired.
    Alarm(crate::descriptor::FileId),
}

/// An event in the queue, whose order is that of its time and number alone.
struct Scheduled(Event);

impl PartialEq for Scheduled {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, _: &Self) -> std::cmp::Ordering {
        std::cmp::Ordering::Equal
    }
}

struct Current(UnsafeCell<Option<Kernel>>);

// SAFETY: one thread at a time has the turn, and only it touches the kernel.
unsafe impl Sync for Current {}

#[unsafe(link_section = "sim_kernel")]
static CURRENT: Current = Current(UnsafeCell::new(None));

impl Kernel {
    /// Returns the kernel of this process.
    ///
    /// # Safety
    ///
    /// Only the thread whose turn it is may call this, and may hold the result no longer than its turn.
    #[allow(clippy::mut_from_ref)]
    pub(crate) unsafe fn current() -> &'static mut Self {
        // SAFETY: as the caller promises.
        unsafe { (*CURRENT.0.get()).as_mut() }.expect("a run has begun")
    }

    /// Makes the kernel of this process, before any thread is simulated. The test itself is its first host.
    pub(crate) fn boot(seed: u64) -> &'static mut Self {
        let kernel = Self {
            now: 0,
            seed,
            random: Random::new(seed),
            prints: 0,
            trace: Trace::default(),
            calls: 0,
            // Half a minute of processor time.
            call_limit: 10_000_000,
            allows_panics: false,
            causes: Causes::default(),
            handlers: BTreeMap::new(),
            threads: Vec::new(),
            ready: Vec::new(),
            waiting: BTreeMap::new(),
            waits: 0,
            leaving: None,
            hosts: Vec::new(),
            statics: Statics::new(),
            signals: BTreeMap::new(),
            clock_shifts: BTreeMap::new(),
            output: BTreeMap::new(),
            files: Files::default(),
            descriptors: BTreeMap::new(),
            locks: Vec::new(),
            pipes: Pipes::default(),
            network: Network::new(seed),
            connections: Connections::default(),
            events: BinaryHeap::new(),
            event_count: 0,
        };
        // SAFETY: no thread of the run exists yet.
        let kernel = unsafe {
            *CURRENT.0.get() = Some(kernel);
            Self::current()
        };
        let test = kernel.add_host("test", Vec::new());
        let console = kernel.open_file(test, Kind::Console, false);
        for _ in 0..3 {
            let _ = kernel.add_descriptor(console, 0, false);
        }
        kernel
    }

    /// Returns a line that differs when two runs do.
    pub(crate) fn summary(&self) -> String {
        let (seconds, hash) = (self.now / SECOND, self.trace.hash());
        format!("{seconds:>5} s simulated, {} system calls, fingerprint {hash:016x}\n", self.calls)
    }

    pub(crate) fn schedule(&mut self, time: u64, event: Event) {
        self.event_count += 1;
        self.events.push(Reverse((time, self.event_count, Scheduled(event))));
    }

    /// Lets time pass while a thread runs.
    pub(crate) fn advance(&mut self, nanoseconds: u64) {
        self.now += nanoseconds;
        self.handle_due_events();
    }

    /// Moves the clock to the next event. Returns false if there is none.
    pub(crate) fn advance_to_next_event(&mut self) -> bool {
        let next = self.events.peek().map(|Reverse((time, ..))| *time);
        self.now = self.now.max(next.unwrap_or_default());
        next.is_some()
    }

    pub(crate) fn handle_due_events(&mut self) {
        while let Some(Reverse((time, ..))) = self.events.peek()
            && *time <= self.now
            && let Some(Reverse((.., Scheduled(event)))) = self.events.pop()
        {
            match event {
                Event::Timeout(thread, number) => self.time_out(thread, number),
                Event::Arrival(packet) => self.deliver(*packet),
                Event::Resend(socket) => self.resend(socket),
                Event::Alarm(file) => self.ring(file),
            }
        }
    }
}
