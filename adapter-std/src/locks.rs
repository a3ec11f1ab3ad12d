//! Locks with a fencing token, for threads.

use std::time::Duration;

use swim_driver::talk::LockConfig;
use swim_talk::{LockError, LockInfo, LockSettings, LockStatus, Talk};

use crate::Handle;
use crate::wait::{block_on, block_on_timeout};

/// # Locks
///
/// Use a lock for mutual exclusion, or to elect a leader.
impl Handle<Talk> {
    /// Enables locks, for mutual exclusion or leader election. This member votes if it is one of the configured voters.
    ///
    /// Call it once, at startup: a voter grants nothing during the first lease period.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// use adapter_std::Key;
    /// use adapter_std::talk::{LockConfig, member};
    ///
    /// # fn main() -> Result<(), adapter_std::Error> {
    /// let (alice, _) = member("docs", "alice", Key::from_bytes([7; 32])).bind("127.0.0.1:0").spawn()?;
    /// let locks = alice.locks(LockConfig::new(["alice"]).lease(Duration::from_secs(1)))?;
    /// let lease = locks.lock("migration")?;
    /// println!("token {}", lease.token());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`swim_driver::Handle::locks`].
    #[doc(alias = "leader")]
    pub fn locks(&self, config: LockConfig) -> Result<Locks, LockError> {
        Ok(Locks { inner: self.inner().locks(config)?, cluster: self.clone() })
    }
}

/// The locks of a cluster, from [`Handle::locks`]. It can be cloned, and keeps the member running.
///
/// A holder can be paused between a check of its lease and a write. So a new holder stores its [token](Lease::token) in the
/// resource *before it reads*, and the resource accepts a write only with the largest token that it has.
#[derive(Clone, Debug)]
pub struct Locks {
    inner: swim_driver::talk::Locks,
    /// Dropped last: the last handle blocks until the member's messages have arrived.
    cluster: Handle<Talk>,
}

impl Locks {
    /// Blocks until this member has the lock, also while no majority of the voters responds.
    ///
    /// # Errors
    ///
    /// See [`swim_driver::talk::Locks::lock`].
    pub fn lock(&self, name: &str) -> Result<Lease, LockError> {
        Ok(Lease { inner: block_on(self.inner.lock(name))?, _cluster: self.cluster.clone() })
    }

    /// Blocks for at most `timeout`. The voters get at least 1 s to respond, so a timeout of zero takes a lock only if it
    /// is free.
    ///
    /// # Errors
    ///
    /// See [`swim_driver::talk::Locks::lock_within`].
    pub fn lock_within(&self, name: &str, timeout: Duration) -> Result<Lease, LockError> {
        Ok(Lease { inner: block_on(self.inner.lock_within(name, timeout))?, _cluster: self.cluster.clone() })
    }

    /// Calls `work` with the lock, and releases it afterwards. Nothing can interrupt a thread, so `work` should
    /// [check](Lease::check) its lease before each step.
    ///
    /// # Errors
    ///
    /// [`LockError::Lost`] if the lease has ended before `work` has returned, and those of [`lock`](Self::lock).
    pub fn run<T>(&self, name: &str, work: impl FnOnce(&Lease) -> T) -> Result<T, LockError> {
        let lease = self.lock(name)?;
        lease.check()?;
        let value = work(&lease);
        lease.check().map(|()| value)
    }

    /// Returns the locks that are held or awaited, sorted by name.
    ///
    /// # Errors
    ///
    /// See [`swim_driver::talk::Locks::list`].
    pub fn list(&self) -> Result<Vec<LockInfo>, LockError> {
        block_on(self.inner.list())
    }

    /// Returns the states of the voters, and the numbers of this member's claims.
    #[must_use]
    pub fn status(&self) -> LockStatus {
        self.inner.status()
    }

    /// Returns the voters and the lease.
    #[must_use]
    pub fn settings(&self) -> &LockSettings {
        self.inner.settings()
    }
}

/// A held lock. The member renews it in the background, and dropping this releases it.
///
/// Drop it only after all work under it has ended, and before the member leaves.
#[derive(Debug)]
#[must_use = "dropping a lease releases its lock"]
pub struct Lease {
    inner: swim_driver::talk::Lease,
    _cluster: Handle<Talk>,
}

impl Lease {
    /// Returns the name of the lock.
    #[must_use]
    pub fn name(&self) -> &str {
        self.inner.name()
    }

    /// Returns the fencing token, which exceeds those of all earlier holders of this lock, and is below 2^53. Store it in the
    /// resource before the first read, and send it with each write.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.inner.token()
    }

    /// Returns whether the lock is held at this instant. Once it is `false`, it stays so.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.inner.is_held()
    }

    /// Returns the time for which the lock is held without a further renewal; zero once it is lost.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        self.inner.time_left()
    }

    /// Like [`is_held`](Self::is_held), for `?`.
    ///
    /// # Errors
    ///
    /// [`LockError::Lost`].
    pub fn check(&self) -> Result<(), LockError> {
        self.inner.check()
    }

    /// Blocks until the lock is lost.
    pub fn lost(&self) {
        block_on(self.inner.lost());
    }

    /// Blocks until the lock is lost, for at most `timeout`. Returns whether it is.
    #[must_use]
    pub fn lost_within(&self, timeout: Duration) -> bool {
        block_on_timeout(timeout, self.inner.lost()).is_some()
    }

    /// Lets the lease run out in place of a release, because work under it may go on.
    pub fn abandon(self) {
        self.inner.abandon();
    }
}
