//! Locks for clients, as internal queries with one record each. A connection holds at most one lock.
//!
//! Only [`RELEASE`] releases it. A client that disconnects may have left its command running, so its lease runs out.
//! So does that of a client which has not asked for [`TIME_LEFT`] for a lease, because it is stopped.

use std::sync::{Arc, Weak};
use std::time::Duration;

use serf_rpc::{Query, Record, to_msgpack};
use smol::channel::{self, Receiver, Sender};
use smol::stream::{self, Boxed, StreamExt};
use swim_driver::talk::{Lease, Locks};
use swim_talk::LockError;

use crate::sync::Mutex;
use crate::tasks;

/// Query that waits for the lock whose name is its payload, for its timeout if it has one. The response is a [`Grant`].
pub(crate) const ACQUIRE: &str = "_serf_lock_acquire";
/// Query for the microseconds that are left of the lease; 0 once it is lost. The client counts them from its request.
pub(crate) const TIME_LEFT: &str = "_serf_lock_time_left";
/// Query without a response, which ends when the lease is lost.
pub(crate) const LOST: &str = "_serf_lock_lost";
/// Query that releases the lock.
pub(crate) const RELEASE: &str = "_serf_lock_release";
/// Query for all locks. The payload of each response is a [`Listed`].
pub(crate) const LIST: &str = "_serf_lock_list";

/// The token and the lease in milliseconds; or whether another claim has the lock, and why this one has failed.
pub(crate) type Grant = Result<(u64, u64), (bool, String)>;
/// The name of a lock, its holder with the token, and its waiters.
pub(crate) type Listed = (String, Option<(String, u64)>, Vec<String>);

/// The lock of one connection.
#[derive(Clone, Default)]
pub(super) struct ClientLock(Arc<Mutex<State>>);

#[derive(Default)]
enum State {
    #[default]
    Unused,
    Requested,
    /// The client has not learned how long it may work, so it has started nothing.
    Granted(Lease, Heartbeats),
    InUse(LeaseInUse, Heartbeats),
}

/// Reports each request of the client to [`expire`].
type Heartbeats = Sender<()>;

/// Drops the lease of a client that has been silent for this time.
async fn expire(state: Weak<Mutex<State>>, heartbeats: Receiver<()>, time: Duration) {
    while tasks::within(Some(time), heartbeats.recv()).await == Some(Ok(())) {}
    if let Some(state) = state.upgrade() {
        let mut state = state.lock();
        // After a release, the state may have a later lease.
        if !heartbeats.is_closed() {
            *state = State::Unused;
        }
    }
}

/// Abandons its lease when it is dropped.
struct LeaseInUse(Option<Lease>);

impl Drop for LeaseInUse {
    fn drop(&mut self) {
        if let Some(lease) = self.0.take() {
            lease.abandon();
        }
    }
}

impl ClientLock {
    /// Returns the records for one of the queries above, or `None` for another query.
    pub(super) fn answer(
        &self,
        locks: Option<&Locks>,
        query: &Query,
    ) -> Option<Result<Boxed<Record>, String>> {
        if ![ACQUIRE, TIME_LEFT, LOST, RELEASE, LIST].contains(&&*query.name) {
            return None;
        }
        let Some(locks) = locks.cloned() else {
            return Some(Err(
                "this node has no lock voters; give all nodes the same setting lock_voters".into()
            ));
        };
        let records = match &*query.name {
            ACQUIRE => self.acquire(locks, query),
            TIME_LEFT => Ok(stream::once(response(to_msgpack(&self.micros_left()).ok())).boxed()),
            LOST => Ok(match &*self.0.lock() {
                State::InUse(LeaseInUse(Some(lease)), _) => {
                    stream::once_future(lease.lost()).filter_map(|()| None).boxed()
                }
                _ => stream::empty().boxed(),
            }),
            RELEASE => {
                if let State::InUse(mut in_use, _) = std::mem::take(&mut *self.0.lock()) {
                    drop(in_use.0.take());
                }
                Ok(stream::empty().boxed())
            }
            _ => Ok(stream::once_future(list(locks)).flat_map(stream::iter).boxed()),
        };
        Some(records.map(|records| records.chain(stream::once(Record::Done)).boxed()))
    }

    fn acquire(&self, locks: Locks, query: &Query) -> Result<Boxed<Record>, String> {
        let name =
            String::from_utf8(query.payload.clone()).map_err(|_| LockError::InvalidName.to_string())?;
        let timeout = u64::try_from(query.timeout_nanos).ok().filter(|&nanos| nanos > 0);
        let mut state = self.0.lock();
        if !matches!(*state, State::Unused) {
            return Err("this connection has requested a lock already; use one connection for each".into());
        }
        *state = State::Requested;
        let own = self.clone();
        let record = async move {
            let acquired = match timeout {
                // A query cannot have a timeout of zero, so this stands for a try.
                Some(1) => locks.lock_within(&name, Duration::ZERO).await,
                Some(nanos) => locks.lock_within(&name, Duration::from_nanos(nanos)).await,
                None => locks.lock(&name).await,
            };
            let grant: Grant = match acquired {
                Ok(lease) => {
                    let token = lease.token();
                    // Not in place of a lease that the client has got since, after a release.
                    if let state @ State::Requested = &mut *own.0.lock() {
                        let (heartbeat, heartbeats) = channel::bounded(1);
                        *state = State::Granted(lease, heartbeat);
                        let time = locks.settings().lease();
                        tasks::spawn(expire(Arc::downgrade(&own.0), heartbeats, time)).detach();
                        Ok((token, u64::try_from(time.as_millis()).unwrap_or(0)))
                    } else {
                        Err((false, "the request was released".into()))
                    }
                }
                Err(error) => Err((matches!(error, LockError::Held { .. }), error.to_string())),
            };
            response(to_msgpack(&grant).ok())
        };
        Ok(stream::once_future(record).boxed())
    }

    fn micros_left(&self) -> u64 {
        let mut state = self.0.lock();
        *state = match std::mem::take(&mut *state) {
            State::Granted(lease, heartbeats) => State::InUse(LeaseInUse(Some(lease)), heartbeats),
            other => other,
        };
        match &*state {
            State::InUse(LeaseInUse(Some(lease)), heartbeats) => {
                // One that is queued suffices.
                let _ = heartbeats.try_send(());
                u64::try_from(lease.time_left().as_micros()).unwrap_or(0)
            }
            _ => 0,
        }
    }
}

async fn list(locks: Locks) -> Vec<Record> {
    match locks.list().await {
        Ok(locks) => {
            let listed = locks.into_iter().map(|lock| (lock.name, lock.holder, lock.waiters));
            listed.map(|lock: Listed| response(to_msgpack(&lock).ok())).collect()
        }
        Err(error) => vec![failure(&error)],
    }
}

fn response(payload: Option<Vec<u8>>) -> Record {
    Record::Response { from: String::new(), payload: payload.unwrap_or_default() }
}

fn failure(error: &LockError) -> Record {
    Record::Failed { from: String::new(), why: error.to_string() }
}
