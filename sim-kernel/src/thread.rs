//! Threads of programs, and the futexes on which their locks wait. They are real threads that take turns: one runs, and the seed
//! decides which is next. Time advances when all wait.

use std::cell::Cell;
use std::ffi::{CStr, c_void};
use std::ops::{Deref, DerefMut};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::calls::{Answer, Args, Errno};
use crate::clock::from_timespec;
use crate::descriptor::FileId;
use crate::gate::real;
use crate::host::HostId;
use crate::kernel::{Event, Kernel, MICROSECOND};
use crate::panic::Panicking;
use crate::report::{CALLS, endless, set_running};
use crate::signal::run_handlers;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ThreadId(pub(crate) usize);

/// The thread that runs the test. The first thread only waits for it.
pub(crate) const TEST: ThreadId = ThreadId(1);

impl ThreadId {
    /// Returns the number that the program sees, as `gettid(2)` does.
    pub(crate) fn number(self) -> i32 {
        10_000 + self.0 as i32
    }
}

pub(crate) struct Thread {
    pub(crate) host: HostId,
    pub(crate) state: State,
    /// Set to 1 when the thread may run, which waits for it in a real futex.
    turn: &'static AtomicU32,
    /// Its number in the real kernel, 0 before it has run.
    pub(crate) real_id: i32,
    /// The host of the next thread that it creates, if that is another one.
    pub(crate) next_host: Option<HostId>,
    /// Handle from `pthread_create(3)`.
    pub(crate) handle: libc::pthread_t,
    pub(crate) panicking: Panicking,
    /// Number of times that it has yielded in a spin loop since its last system call.
    pub(crate) spin_sleeps: u32,
}

#[derive(Debug)]
pub(crate) enum State {
    Ready {
        woken: bool,
    },
    Waiting(Wait),
    /// Never runs again: it has ended, or its host.
    Ended,
}

/// Event for which a thread waits.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Wait {
    Time,
    Futex {
        address: usize,
        mask: u32,
    },
    Files(Vec<FileId>),
    Thread(ThreadId),
    Host(HostId),
    /// The release of any file lock.
    Lock,
}

thread_local! {
    static ME: Cell<Option<ThreadId>> = const { Cell::new(None) };
    /// Set while the simulator runs, whose own system calls are real.
    static INSIDE: Cell<bool> = const { Cell::new(false) };
    static IS_PREEMPTIBLE: Cell<bool> = const { Cell::new(true) };
}

/// Calls a function of libc that holds one of its locks across system calls. All hosts share these locks, so no host may be paused
/// or killed while it has one.
pub(crate) fn without_preemption<T>(function: impl FnOnce() -> T) -> T {
    let before = IS_PREEMPTIBLE.replace(false);
    let result = function();
    IS_PREEMPTIBLE.set(before);
    result
}

/// Returns whether the current thread runs the code of a program, and may give up its turn.
pub(crate) fn can_yield() -> bool {
    ME.get().is_some() && !INSIDE.get() && IS_PREEMPTIBLE.get()
}

/// Access to the kernel for the one thread whose turn it is.
pub(crate) struct Turn(());

impl Turn {
    /// Returns none in the simulator itself, and in threads that are not simulated.
    pub(crate) fn take() -> Option<Self> {
        (ME.get().is_some() && !INSIDE.replace(true)).then(|| Self(()))
    }

    pub(crate) fn me(&self) -> ThreadId {
        ME.get().expect("a simulated thread")
    }

    /// Returns the host on which the current thread runs.
    pub(crate) fn host(&self) -> HostId {
        self.threads[self.me().0].host
    }

    /// Charges a system call: a microsecond, and now and then the turn.
    pub(crate) fn tick(&mut self) {
        let me = self.me();
        self.threads[me.0].spin_sleeps = 0;
        self.observe_panic();
        self.calls += 1;
        CALLS.store(self.calls, Ordering::Relaxed);
        if self.calls > self.call_limit {
            endless(self);
        }
        self.advance(MICROSECOND);
        // Rare enough to cost little, and frequent enough that a few seeds show a race.
        self.preempt(32);
    }

    /// Lets another thread run at one in so many calls.
    pub(crate) fn preempt(&mut self, interval: u64) {
        if IS_PREEMPTIBLE.get() && self.random.below(interval) == 0 {
            self.yield_turn();
        }
    }

    /// Lets another thread run, if one is ready.
    pub(crate) fn yield_turn(&mut self) {
        let me = self.me();
        self.make_ready(me, true);
        self.switch();
    }

    /// Waits until [`Kernel::wake`] names what the thread waits for, or until a time. Returns false when the time was up.
    pub(crate) fn wait(&mut self, wait: Wait, until: Option<u64>) -> bool {
        let me = self.me();
        self.waits += 1;
        let number = self.waits;
        self.threads[me.0].state = State::Waiting(wait);
        self.waiting.insert(number, me);
        if let Some(until) = until {
            self.schedule(until, Event::Timeout(me, number));
        }
        self.switch();
        matches!(self.threads[me.0].state, State::Ready { woken: true })
    }

    /// Ends the current thread and lets another run. The caller may touch nothing of the program afterwards.
    pub(crate) fn end_thread(mut self) {
        let me = self.me();
        self.threads[me.0].state = State::Ended;
        self.leaving = Some(self.threads[me.0].real_id);
        self.wake(|wait| *wait == Wait::Thread(me), usize::MAX);
        let next = self.next_thread();
        ME.set(None);
        start(self.threads[next.0].turn);
    }

    /// Gives up the turn of a thread that was stopped.
    pub(crate) fn wait_for_ever(&mut self) -> ! {
        loop {
            self.switch();
        }
    }

    fn switch(&mut self) {
        let me = self.me();
        let next = self.next_thread();
        if next != me {
            let turn = self.threads[me.0].turn;
            start(self.threads[next.0].turn);
            self.park(turn);
        }
    }

    /// Waits for the turn. Until then another thread owns the kernel.
    fn park(&mut self, turn: &AtomicU32) {
        while turn.swap(0, Ordering::Acquire) == 0 {
            let _ = real(libc::SYS_futex, [turn.as_ptr() as usize, FUTEX_WAIT, 0, 0, 0, 0]);
        }
        if let Some(me) = ME.get() {
            set_running(self, me);
        }
        // A thread that ends still runs code of libc, which must not meet that of the next one.
        if let Some(thread) = self.leaving.take() {
            let process = real(libc::SYS_getpid, [0; 6]).unwrap_or_default();
            while real(libc::SYS_tgkill, [process, thread as usize, 0, 0, 0, 0]).is_ok() {
                let _ = real(libc::SYS_sched_yield, [0; 6]);
            }
        }
        let host = self.host();
        self.statics.enter(host);
    }
}

/// Ends a system call early, to call a function whose own ones are simulated again. The thread ends afterwards.
pub(crate) fn leave_call(function: impl FnOnce()) -> ! {
    INSIDE.set(false);
    function();
    let mut kernel = Turn::take().expect("a simulated thread");
    // If the function has yielded, the thread would otherwise count as one of the next process.
    let me = kernel.me();
    kernel.threads[me.0].state = State::Ended;
    kernel.wait_for_ever()
}

const FUTEX_WAIT: usize = (libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG) as usize;
const FUTEX_WAKE: usize = (libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG) as usize;

fn start(turn: &AtomicU32) {
    turn.store(1, Ordering::Release);
    let _ = real(libc::SYS_futex, [turn.as_ptr() as usize, FUTEX_WAKE, 1, 0, 0, 0]);
}

impl Drop for Turn {
    fn drop(&mut self) {
        INSIDE.set(false);
    }
}

impl Deref for Turn {
    type Target = Kernel;

    fn deref(&self) -> &Kernel {
        // SAFETY: `Turn` exists only in the thread whose turn it is, and borrows end before the turn does.
        unsafe { Kernel::current() }
    }
}

impl DerefMut for Turn {
    fn deref_mut(&mut self) -> &mut Kernel {
        // SAFETY: as above.
        unsafe { Kernel::current() }
    }
}

/// Makes the calling thread, which was not simulated before, the first one of a run.
pub(crate) fn enter(kernel: &mut Kernel) {
    let me = kernel.add_thread(HostId(0));
    kernel.threads[me.0].real_id = real_thread_id();
    kernel.make_ready(me, true);
    kernel.ready.clear();
    ME.set(Some(me));
}

/// Waits in a new thread for its first turn.
pub(crate) fn begin_thread(me: ThreadId, turn: &'static AtomicU32) {
    ME.set(Some(me));
    INSIDE.set(true);
    let mut kernel = Turn(());
    kernel.park(turn);
    kernel.threads[me.0].real_id = real_thread_id();
    set_running(&kernel, me);
}

fn real_thread_id() -> i32 {
    real(libc::SYS_gettid, [0; 6]).map_or(0, |id| id as i32)
}

impl Kernel {
    /// Adds a thread that does not run yet.
    pub(crate) fn add_thread(&mut self, host: HostId) -> ThreadId {
        // Each thread waits at its word until the process ends.
        let turn = Box::leak(Box::new(AtomicU32::new(0)));
        self.threads.push(Thread {
            host,
            state: State::Ended,
            turn,
            real_id: 0,
            next_host: None,
            handle: 0,
            panicking: Panicking::No,
            spin_sleeps: 0,
        });
        ThreadId(self.threads.len() - 1)
    }

    pub(crate) fn make_ready(&mut self, thread: ThreadId, woken: bool) {
        let Thread { state, host, .. } = &mut self.threads[thread.0];
        *state = State::Ready { woken };
        self.hosts[host.0].paused.as_mut().unwrap_or(&mut self.ready).push(thread);
    }

    /// Lets no thread of a host run until [`Kernel::resume`]. Its sockets still receive.
    pub(crate) fn pause(&mut self, host: HostId) {
        let threads = &self.threads;
        let paused = self.ready.extract_if(.., |thread| threads[thread.0].host == host);
        self.hosts[host.0].paused.get_or_insert_default().extend(paused);
    }

    pub(crate) fn resume(&mut self, host: HostId) {
        self.ready.extend(self.hosts[host.0].paused.take().unwrap_or_default());
    }

    /// Wakes threads whose wait fits, at most `limit`, those first that have waited longest. Returns how many.
    pub(crate) fn wake(&mut self, fits: impl Fn(&Wait) -> bool, limit: usize) -> usize {
        let waiting = self.waiting.iter().filter(
            |(_, thread)| matches!(&self.threads[thread.0].state, State::Waiting(wait) if fits(wait)),
        );
        let woken: Vec<_> = waiting.take(limit).map(|(number, thread)| (*number, *thread)).collect();
        for (number, thread) in &woken {
            self.waiting.remove(number);
            self.make_ready(*thread, true);
        }
        woken.len()
    }

    /// Ends the wait with that number, if the thread is still in it.
    pub(crate) fn time_out(&mut self, thread: ThreadId, number: u64) {
        if self.waiting.remove(&number).is_some() {
            self.make_ready(thread, false);
        }
    }

    /// Stops all threads of a host for ever.
    pub(crate) fn stop_threads(&mut self, host: HostId) {
        let threads = &mut self.threads;
        for thread in threads.iter_mut().filter(|thread| thread.host == host) {
            thread.state = State::Ended;
        }
        let runs = |thread: &ThreadId| threads[thread.0].host != host;
        self.ready.retain(runs);
        self.waiting.retain(|_, thread| runs(thread));
        self.hosts[host.0].paused = None;
    }

    /// Chooses the next thread to run. Time moves on until one is ready.
    fn next_thread(&mut self) -> ThreadId {
        loop {
            self.handle_due_events();
            if !self.ready.is_empty() {
                let index = self.random.below(self.ready.len() as u64) as usize;
                let next = self.ready.swap_remove(index);
                self.trace.note(next.0 as u64, self.now);
                return next;
            }
            if !self.advance_to_next_event() {
                crate::report::deadlock(self);
            }
        }
    }
}

pub(crate) type Start = extern "C" fn(*mut c_void) -> *mut c_void;
type Create = unsafe extern "C" fn(*mut libc::pthread_t, *const c_void, Start, *mut c_void) -> i32;
type Join = unsafe extern "C" fn(libc::pthread_t, *mut *mut c_void) -> i32;

/// The functions of libc that this module replaces.
struct Pthread {
    create: Create,
    join: Join,
    /// Its destructor ends the thread for the simulation.
    key: libc::pthread_key_t,
}

fn pthread() -> &'static Pthread {
    #[unsafe(link_section = "sim_kernel")]
    static PTHREAD: OnceLock<Pthread> = OnceLock::new();
    // SAFETY: libc has both functions, with these types.
    PTHREAD.get_or_init(|| unsafe {
        let find = |name: &CStr| libc::dlsym(libc::RTLD_NEXT, name.as_ptr());
        let mut key = 0;
        libc::pthread_key_create(&raw mut key, Some(at_end));
        Pthread {
            create: std::mem::transmute::<*mut c_void, Create>(find(c"pthread_create")),
            join: std::mem::transmute::<*mut c_void, Join>(find(c"pthread_join")),
            key,
        }
    })
}

/// Argument of [`begin`], from the creator of the thread.
struct Begin {
    start: Start,
    argument: *mut c_void,
    me: ThreadId,
    turn: &'static AtomicU32,
}

extern "C" fn begin(argument: *mut c_void) -> *mut c_void {
    let begin = argument.cast::<Begin>();
    // Until it has its turn, the thread may not free memory: the one that runs could have to wait for the allocator's lock.
    // SAFETY: `pthread_create` below made it from a box, for this call only.
    let Begin { start, argument, .. } = *unsafe {
        begin_thread((*begin).me, (*begin).turn);
        Box::from_raw(begin)
    };
    set_round(1);
    start(argument)
}

/// Asks for a call of [`at_end`] in the next round of destructors.
fn set_round(round: usize) {
    // SAFETY: the key exists, and its value is never used as a pointer.
    unsafe { libc::pthread_setspecific(pthread().key, std::ptr::without_provenance(round)) };
}

/// Called when a thread ends, once in each of the rounds in which libc calls destructors. The thread keeps its turn until the
/// last one, so that those of the program still run in it.
unsafe extern "C" fn at_end(round: *mut c_void) {
    const ROUNDS: usize = 4; // PTHREAD_DESTRUCTOR_ITERATIONS
    if (round as usize) < ROUNDS {
        set_round(round as usize + 1);
    } else if let Some(kernel) = Turn::take() {
        kernel.end_thread();
    }
}

/// `pthread_create(3)`
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn pthread_create(
    thread: *mut libc::pthread_t,
    attributes: *const c_void,
    start: Start,
    argument: *mut c_void,
) -> i32 {
    let create = pthread().create;
    let Some(mut kernel) = Turn::take() else {
        // SAFETY: the arguments of the caller.
        return unsafe { create(thread, attributes, start, argument) };
    };
    kernel.tick();
    let creator = kernel.me();
    let host = kernel.threads[creator.0].next_host.take().unwrap_or(kernel.host());
    let me = kernel.add_thread(host);
    let begin_argument = Box::new(Begin { start, argument, me, turn: kernel.threads[me.0].turn });
    // SAFETY: the arguments of the caller, around a function that gets its own.
    let result = unsafe { create(thread, attributes, begin, Box::into_raw(begin_argument).cast()) };
    if result == 0 {
        // SAFETY: `create` stored it.
        kernel.threads[me.0].handle = unsafe { *thread };
        kernel.make_ready(me, true);
    }
    result
}

impl Kernel {
    /// Returns the thread with a handle. libc uses that of an old thread again.
    pub(crate) fn thread_of(&self, handle: libc::pthread_t) -> Option<ThreadId> {
        self.threads.iter().rposition(|thread| thread.handle == handle).map(ThreadId)
    }
}

/// `pthread_join(3)`
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn pthread_join(thread: libc::pthread_t, result: *mut *mut c_void) -> i32 {
    if let Some(mut kernel) = Turn::take() {
        kernel.tick();
        if let Some(target) = kernel.thread_of(thread) {
            while !matches!(kernel.threads[target.0].state, State::Ended) {
                if kernel.wait_unless_signalled(Wait::Thread(target), None).is_err() {
                    drop(kernel);
                    run_handlers();
                    kernel = Turn::take().expect("a simulated thread");
                }
            }
        }
    }
    // SAFETY: the arguments of the caller.
    unsafe { (pthread().join)(thread, result) }
}

/// `futex(2)`
pub(crate) fn futex(kernel: &mut Turn, args: Args) -> Answer {
    let word = args.0[0];
    let address = kernel.statics.unique_address(kernel.host(), word);
    let operation = args.int(1);
    let value = args.0[2] as u32;
    let mask = match operation & libc::FUTEX_CMD_MASK {
        libc::FUTEX_WAIT_BITSET | libc::FUTEX_WAKE_BITSET => args.0[5] as u32,
        _ => u32::MAX,
    };
    match operation & libc::FUTEX_CMD_MASK {
        libc::FUTEX_WAKE | libc::FUTEX_WAKE_BITSET => {
            let waits_here = |wait: &Wait| matches!(wait, Wait::Futex { address: a, mask: m } if *a == address && m & mask != 0);
            Ok(kernel.wake(waits_here, value as usize))
        }
        command @ (libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET) => {
            // SAFETY: the program passed the address of a futex word.
            if unsafe { AtomicU32::from_ptr(word as *mut u32) }.load(Ordering::SeqCst) != value {
                return Err(Errno(libc::EAGAIN));
            }
            let until = match args.read::<libc::timespec>(3) {
                None => None,
                Some(time) if command == libc::FUTEX_WAIT => {
                    Some(kernel.now.saturating_add(from_timespec(time)?))
                }
                Some(time) if operation & libc::FUTEX_CLOCK_REALTIME == 0 => {
                    Some(kernel.deadline(libc::CLOCK_MONOTONIC, time)?)
                }
                Some(time) => Some(kernel.deadline(libc::CLOCK_REALTIME, time)?),
            };
            if kernel.wait_unless_signalled(Wait::Futex { address, mask }, until)? {
                Ok(0)
            } else {
                Err(Errno(libc::ETIMEDOUT))
            }
        }
        other => {
            crate::report::refuse(&format!("operation {other} of futex"), "use std's or parking_lot's locks")
        }
    }
}
