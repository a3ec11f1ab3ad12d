//! The exit hook of the process, which makes each running member leave, however its handles are held.

use std::convert::Infallible;
use std::process;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError, Weak, mpsc};
use std::thread;
use std::time::Duration;

use swim_core::{Addr, Machine, Name};
use tracing::warn;

use crate::departure::{Cause, Exiting};
use crate::lock::ThreadId;
use crate::process::Process;
use crate::state::{Departure, Phase, Shared};
use crate::system;

/// Interval for checking whether a driver has closed its sockets, which it does in its next turn.
const CLOSE_INTERVAL: Duration = Duration::from_millis(1);

/// Time for the state file of a member whose leave has used all its time.
const SAVE_TIME: Duration = Duration::from_secs(1);

static MEMBERS: Mutex<Vec<Entry>> = Mutex::new(Vec::new());
/// Id of the process that has last added a member. A forked process without its own must not take the lock, which a thread of
/// its parent may have held at the fork.
static OWNER: AtomicU32 = AtomicU32::new(0);

struct Entry {
    member: Weak<dyn Running>,
    /// Cluster and name, if a builder has started it.
    name: Option<(String, Name)>,
    addr: Addr,
    process: Process,
}

/// A machine of any type.
trait Running: Send + Sync {
    /// Blocks until it has left, and has saved its state.
    fn leave(&self, cause: Cause);
    fn limit(&self) -> Duration;
    fn is_unattended(&self) -> bool;
    fn is_locked_by(&self, thread: ThreadId) -> bool;
}

impl<M: Machine<Event: Send> + Send> Running for Shared<M> {
    fn leave(&self, cause: Cause) {
        self.depart(cause);
        self.close_state_file();
        while cause == Cause::Successor && !matches!(self.lock().phase, Phase::Closed { .. }) {
            thread::park_timeout(CLOSE_INTERVAL);
        }
    }

    fn limit(&self) -> Duration {
        self.departure.as_ref().map_or(Duration::ZERO, Departure::limit)
    }

    fn is_unattended(&self) -> bool {
        Self::is_unattended(self)
    }

    fn is_locked_by(&self, thread: ThreadId) -> bool {
        Self::is_locked_by(self, thread)
    }
}

/// Makes a machine leave at the exit, if it has a [`Departure`]. Only the first call for a machine has an effect.
pub(crate) fn register<M>(shared: &Arc<Shared<M>>, name: Option<(String, Name)>)
where
    M: Machine<Event: Send> + Send + 'static,
{
    static HOOK: Once = Once::new();
    if shared.departure.is_none() {
        return;
    }
    HOOK.call_once(|| {
        if !system::at_exit(on_exit) {
            warn!("cannot register an exit hook: call `leave` before the process exits");
        }
    });
    let member = Arc::downgrade(shared) as Weak<dyn Running>;
    let mut members = lock(&MEMBERS);
    members.retain(|entry| !entry.process.is_forked() && entry.member.strong_count() > 0);
    if !members.iter().any(|entry| entry.member.ptr_eq(&member)) {
        members.push(Entry { member, name, addr: shared.local_addr.clone(), process: Process::default() });
    }
    OWNER.store(process::id(), Ordering::Relaxed);
}

/// Blocks until the members have left that do so in the background, and that have this name or this address. A new member
/// would find the address in use, or would replace such a member before its messages have arrived.
pub(crate) fn wait_for_predecessors(cluster: &str, name: &Name, has_address: impl Fn(&Addr) -> bool) {
    let has_name = |entry: &Entry| entry.name.as_ref().is_some_and(|own| own.0 == cluster && own.1 == *name);
    let mut members = select(|entry| has_name(entry) || has_address(&entry.addr));
    members.retain(|member| member.is_unattended());
    leave_all(members, Cause::Successor);
}

extern "C" fn on_exit() {
    let exiting = Exiting::current();
    let mut members = select(|_| true);
    // The program has called `exit` within `Handle::with`, so the machine may be inconsistent.
    members.retain(|member| !member.is_locked_by(exiting.thread));
    leave_all(members, Cause::Exit(exiting));
}

fn select(matches: impl Fn(&Entry) -> bool) -> Vec<Arc<dyn Running>> {
    if OWNER.load(Ordering::Relaxed) != process::id() {
        return Vec::new();
    }
    let members = lock(&MEMBERS);
    members.iter().filter(|entry| matches(entry)).filter_map(|entry| entry.member.upgrade()).collect()
}

/// Each member leaves on its own thread. So they respond to each other, and one whose lock is never released holds the caller only
/// for its limit. Loggers can use the variables of these threads, while those of an exiting thread are gone.
fn leave_all(members: Vec<Arc<dyn Running>>, cause: Cause) {
    let Some(limit) = members.iter().map(|member| member.limit()).max() else { return };
    // Nothing is sent. The channel closes when all threads have ended, even by a panic.
    let (leaving, ended) = mpsc::channel::<Infallible>();
    for member in members {
        let leaving = leaving.clone();
        let run = move || {
            let _leaving = leaving;
            member.leave(cause);
        };
        let _detached = thread::Builder::new().name("swim-leave".into()).spawn(run);
    }
    drop(leaving);
    let _has_ended = ended.recv_timeout(limit.saturating_add(SAVE_TIME));
}

/// Ignores poisoning: no code of users runs under these locks.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
