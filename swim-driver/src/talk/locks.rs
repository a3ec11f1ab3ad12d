//! Locks with a fencing token, on a running [`Talk`].

use std::fmt;
use std::future::poll_fn;
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use swim_core::Instant;
use swim_talk::internal::TalkInternals as _;
use swim_talk::{ClaimId, ClaimState, LockError, LockInfo, LockSettings, LockStatus, Talk};

use super::Tasks;
use super::voter_file::VoterFile;
use crate::clock::Time;
use crate::handle::Handle;
use crate::lock::{LastThread, ThreadId};
use crate::state::{Shared, State};
use crate::state_file::with_suffix;

/// Interval at which a member with a claim looks at its clock. That counts a suspend of the host, but no timer of the driver does.
const SUSPEND_CHECK: Duration = Duration::from_millis(100);

/// The voters of locks and the lease, which must be equal in all members, and this member's file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LockConfig {
    voters: Vec<String>,
    lease: Duration,
    file: Option<PathBuf>,
    keeps_waiting: bool,
}

impl LockConfig {
    /// Returns settings in which the 1, 3 or 5 members with these names vote, with a lease of 10 s.
    #[must_use]
    pub fn new(voters: impl IntoIterator<Item: AsRef<str>>) -> Self {
        let voters = voters.into_iter().map(|voter| voter.as_ref().into()).collect();
        Self { voters, lease: LockSettings::DEFAULT_LEASE, file: None, keeps_waiting: false }
    }

    /// Sets the time after which the lock of a crashed holder is free, from 1 s to 60 s. A holder keeps its lock through
    /// pauses of half a lease.
    #[must_use]
    pub fn lease(self, lease: Duration) -> Self {
        Self { lease, ..self }
    }

    /// Sets the file in which a voter keeps its counter, so that tokens rise whatever the clocks do. The default is the
    /// path of the member's state file with `.voter` appended, if it has one. Never restore it from
    /// a backup: delete it instead. Members that do not vote, and those of `adapter_sim::Cluster`, use no file.
    #[must_use]
    pub fn file(self, file: impl Into<PathBuf>) -> Self {
        Self { file: Some(file.into()), ..self }
    }

    /// Lets [`Locks::lock`] and [`Locks::run`] keep waiting while a voter's settings differ, as during a reconfiguration.
    /// The member then logs a warning instead of returning [`LockError::Mismatch`]. Use this for leader election.
    #[must_use]
    pub fn keep_waiting(self) -> Self {
        Self { keeps_waiting: true, ..self }
    }
}

/// # Locks
///
/// Use a lock for mutual exclusion, or to elect a leader.
impl Handle<Talk> {
    /// Enables locks, for mutual exclusion or leader election. This member votes if it is one of the configured voters.
    ///
    /// Call it once, at startup: a voter grants nothing during the first lease period. If the voter has a file, the
    /// call blocks until the file is written.
    ///
    /// ```
    /// # use swim_driver::talk::LockConfig;
    /// # async fn write(token: u64) {}
    /// # async fn example(cluster: swim_driver::Handle<swim_talk::Talk>) -> Result<(), swim_driver::Error> {
    /// let locks = cluster.locks(LockConfig::new(["a", "b", "c"]).file("/var/lib/shop/locks"))?;
    /// locks.run("compactor", async |lease| write(lease.token()).await).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`LockError::Settings`], [`LockError::File`], and the errors of [`Talk::open_locks`].
    #[doc(alias = "leader")]
    pub fn locks(&self, config: LockConfig) -> Result<Locks, LockError> {
        let settings = LockSettings::new(config.voters, config.lease)?;
        if self.with(|talk, _| talk.lock_settings().is_some()) {
            return Err(LockError::AlreadyOpen);
        }
        let shared = self.shared();
        let name = self.name();
        let is_real = matches!(shared.clock, Time::System(_));
        let path = config.file.or_else(|| Some(with_suffix(shared.state_file.get()?, ".voter")));
        let path = path.filter(|_| is_real && settings.voters().contains(&name));
        let (file, record) = path.map(|path| VoterFile::open(path, &settings, &name)).transpose()?.unzip();
        let date = shared.clock.date();
        let opened = shared.while_running(|talk, now| talk.open_locks(now, settings.clone(), record, date));
        opened.unwrap_or(Err(LockError::Leaving))?;
        if let Some(file) = file {
            file.keep(Arc::clone(shared))?;
        }
        let mut state = shared.lock();
        state.log_warnings();
        state.release_leases = Some(release_leases);
        if config.keeps_waiting {
            state.machine.keep_waiting_for_locks();
        }
        if is_real {
            state.check_clock = Some(|talk, now| talk.has_claims().then(|| now + SUSPEND_CHECK));
        }
        drop(state);
        Ok(Locks { cluster: self.clone(), settings: Arc::new(settings) })
    }
}

/// The locks of a cluster, from [`Handle::locks`]. It can be cloned, and keeps the member running.
///
/// A holder can be paused between a check of its lease and a write. So a new holder stores its [token](Lease::token) in the
/// resource *before it reads*, and the resource accepts a write only with the largest token that it has.
#[derive(Clone)]
pub struct Locks {
    cluster: Handle<Talk>,
    settings: Arc<LockSettings>,
}

impl Locks {
    /// Waits for a lock, also while no majority of the voters responds. Waiters are served in their order, and two calls
    /// in one member exclude each other, too. Dropping the future gives up its place.
    ///
    /// # Errors
    ///
    /// [`LockError::Mismatch`] without [`LockConfig::keep_waiting`], and those of [`Talk::claim_lock`].
    pub async fn lock(&self, name: &str) -> Result<Lease, LockError> {
        self.acquire(name, None).await
    }

    /// Waits for a lock for at most `timeout`. The voters get at least 1 s to respond.
    ///
    /// A timeout of zero is a *try*, which takes a lock only if it is free. One of several tries wins: while most voters
    /// respond, a try waits for their decision. That takes one lease if a competitor has just crashed, and is given up after two.
    ///
    /// # Errors
    ///
    /// [`LockError::Held`] or [`LockError::NoMajority`] after the timeout, and those of [`lock`](Self::lock).
    pub async fn lock_within(&self, name: &str, timeout: Duration) -> Result<Lease, LockError> {
        self.acquire(name, Some(self.cluster.now() + timeout)).await
    }

    /// Waits for a lock, runs a task while it is held, and releases it after the task has ended.
    ///
    /// The task is never polled without the lease. That does not stop threads or tasks that it has started, or writes
    /// that it has sent.
    ///
    /// # Errors
    ///
    /// [`LockError::Lost`] if the lease has ended before the task, which is then dropped. Those of [`lock`](Self::lock).
    pub async fn run<T>(&self, name: &str, task: impl AsyncFnOnce(&Lease) -> T) -> Result<T, LockError> {
        let lease = self.lock(name).await?;
        lease.run(async { task(&lease).await }).await
    }

    /// Returns the locks that are held or awaited, sorted by name, as most voters see them. It is for people: the result
    /// may be outdated when it arrives.
    ///
    /// # Errors
    ///
    /// [`LockError::NoMajority`] or [`LockError::Mismatch`] after 2 s, and [`LockError::Leaving`] after the end of this member.
    pub async fn list(&self) -> Result<Vec<LockInfo>, LockError> {
        /// Ends the listing, also if its future is dropped.
        struct Open<'a>(&'a Shared<Talk>, u64);

        impl Drop for Open<'_> {
            fn drop(&mut self) {
                self.0.while_lent(|talk, _| talk.end_lock_listing(self.1));
            }
        }

        let shared = self.cluster.shared();
        let listing = shared.while_running(Talk::list_locks).unwrap_or(Err(LockError::Leaving))?;
        let _open = Open(shared, listing);
        let locks = self.cluster.read(listing, |talk, _| talk.poll_lock_listing(listing)).await;
        locks.unwrap_or(Err(LockError::Leaving))
    }

    /// Returns the states of the voters, and the numbers of this member's claims.
    #[must_use]
    pub fn status(&self) -> LockStatus {
        self.cluster.with(|talk, _| talk.lock_status()).expect("locks are open while a `Locks` exists")
    }

    /// Returns the voters and the lease.
    #[must_use]
    pub fn settings(&self) -> &LockSettings {
        &self.settings
    }

    async fn acquire(&self, name: &str, deadline: Option<Instant>) -> Result<Lease, LockError> {
        let shared = self.cluster.shared();
        shared.budget.proceed().await;
        loop {
            let id = shared
                .while_running(|talk, now| talk.claim_lock(now, name, deadline.map(|at| at.since(now))));
            let id = id.unwrap_or(Err(LockError::Leaving))?;
            let claim = Arc::new(Claim {
                shared: Arc::clone(shared),
                id,
                tasks: Arc::default(),
                user: Arc::default(),
            });
            claim.user.record();
            shared.lock().claims.insert(id.number(), (id, Arc::clone(&claim.user)));
            // Releases the claim if this future is dropped.
            let mut lease = Lease { claim, name: name.into(), token: 0, _cluster: self.cluster.clone() };
            match lease.claim.wait_while(|state| *state == ClaimState::Waiting).await {
                ClaimState::Held { token, .. } => {
                    lease.token = token;
                    return Ok(lease);
                }
                // It was granted and lost before this task ran, so the program has done nothing under it.
                ClaimState::Ended(LockError::Lost) => {}
                ClaimState::Ended(error) => return Err(error),
                _ => return Err(LockError::Leaving),
            }
        }
    }
}

/// A held lock. The member renews it in the background, and dropping this releases it.
///
/// Drop it only after all work under it has ended, and before the member leaves. A thread that exits the process releases
/// the leases that it was the last to use.
#[must_use = "dropping a lease releases its lock"]
pub struct Lease {
    claim: Arc<Claim>,
    name: String,
    token: u64,
    /// Keeps the member from leaving before the release.
    _cluster: Handle<Talk>,
}

impl Lease {
    /// Returns the name of the lock.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the fencing token, which exceeds those of all earlier holders of this lock, and is below 2^53. Store it in the
    /// resource before the first read, and send it with each write.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.claim.user.record();
        self.token
    }

    /// Returns whether the lock is held at this instant. Once it is `false`, it stays so.
    #[must_use]
    pub fn is_held(&self) -> bool {
        !self.time_left().is_zero()
    }

    /// Returns the time for which the lock is held without a further renewal; zero once it is lost.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        match self.claim.state(None) {
            (ClaimState::Held { until, .. }, now) => until.since(now),
            _ => Duration::ZERO,
        }
    }

    /// Like [`is_held`](Self::is_held), for `?`.
    ///
    /// # Errors
    ///
    /// [`LockError::Lost`].
    pub fn check(&self) -> Result<(), LockError> {
        if self.is_held() { Ok(()) } else { Err(LockError::Lost) }
    }

    /// Returns a future that is ready once the lock is lost or released. It does not keep the lease.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + Unpin + use<> {
        let mut state = self.claim.wait_while(|state| matches!(state, ClaimState::Held { .. }));
        poll_fn(move |cx| Pin::new(&mut state).poll(cx).map(drop))
    }

    /// Polls a future while the lock is held; see [`Locks::run`].
    ///
    /// # Errors
    ///
    /// [`LockError::Lost`] if the lease has ended before the future, which is then dropped.
    pub async fn run<T>(&self, future: impl Future<Output = T>) -> Result<T, LockError> {
        let mut future = pin!(future);
        let mut lost = self.lost();
        poll_fn(|cx| {
            if Pin::new(&mut lost).poll(cx).is_ready() {
                return Poll::Ready(Err(LockError::Lost));
            }
            // The last step of the task may have outlasted the lease.
            future.as_mut().poll(cx).map(|value| self.check().map(|()| value))
        })
        .await
    }

    /// Lets the lease run out in place of a release, because work under it may go on: the next holder gets the lock
    /// after the [time that is left](Self::time_left).
    pub fn abandon(self) {
        self.claim.shared.while_lent(|talk, now| talk.abandon_claim(now, self.claim.id));
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let Claim { shared, id, tasks, .. } = &*self.claim;
        if !shared.process.is_forked() {
            shared.lock().claims.remove(&id.number());
            shared.while_lent(|talk, now| talk.release_claim(now, *id));
            shared.stop_waiting(id.number());
            tasks.wake_by_ref();
        }
    }
}

/// Releases the leases of a thread that exits the process, and so will neither drop them nor work under them. Other threads
/// run on during the leave, and have to drop theirs.
fn release_leases(state: &mut State<Talk>, now: Instant, exiting: ThreadId) {
    for (_, (claim, _)) in state.claims.extract_if(.., |_, (_, thread)| thread.get() == exiting) {
        state.machine.release_claim(now, claim);
    }
}

struct Claim {
    shared: Arc<Shared<Talk>>,
    id: ClaimId,
    tasks: Arc<Tasks>,
    user: Arc<LastThread>,
}

impl Claim {
    /// Returns the state and the time. Wakes `waker` at the next change.
    fn state(&self, waker: Option<Waker>) -> (ClaimState, Instant) {
        let ended = (ClaimState::Ended(LockError::Leaving), Instant::ZERO);
        // A forked process holds none of its parent's locks.
        let Some(mut state) = self.shared.lock_unless_forked().filter(|state| !state.has_ended()) else {
            return ended;
        };
        self.user.record();
        let now = self.shared.clock.now();
        let claim = state.machine.claim_state(now, self.id);
        // The driver has a deadline for whatever this call may have caused.
        state.wake_ready();
        if let Some(waker) = waker.filter(|_| !matches!(claim, ClaimState::Ended(_))) {
            state.wait_until_ready(self.id.number(), &waker);
        }
        (claim, now)
    }

    fn wait_while(
        self: &Arc<Self>,
        matches: fn(&ClaimState) -> bool,
    ) -> impl Future<Output = ClaimState> + Send + Unpin + use<> {
        let claim = Arc::clone(self);
        let waiter = self.tasks.0.register();
        poll_fn(move |cx: &mut Context<'_>| {
            drop(waiter.wait((), cx.waker()));
            let (state, _) = claim.state(Some(Arc::clone(&claim.tasks).into()));
            if matches(&state) { Poll::Pending } else { Poll::Ready(state) }
        })
    }
}

impl fmt::Debug for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Locks").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl fmt::Debug for Lease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lease").field("name", &self.name).field("token", &self.token).finish_non_exhaustive()
    }
}
