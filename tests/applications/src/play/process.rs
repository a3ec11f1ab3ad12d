//! One run of a member's program, which uses only the public handle.

use std::fmt::Debug;
use std::marker::PhantomData;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, MutexGuard, OnceLock};
use std::time::Duration;

use adapter_sim::talk::{LockConfig, Locks, OwnStore, Talk};
use adapter_sim::{Events, Fact, Handle, MemberId, Outcome};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{World, millis};
use crate::history::{self, Flush, History, View, seconds};
use crate::plan::{End, Member, Step};

/// Interval at which a process that keeps running looks whether the run is over.
pub(super) const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// The time that `leave` gives to its flush.
const LEAVE_MS: u32 = 8_000;

/// The type of the numbers in messages. A later version of the application has a wider one, which is compatible.
pub(super) trait Number:
    Copy + From<u32> + Into<u64> + Serialize + DeserializeOwned + Send + Sync + 'static
{
    fn of(position: usize) -> Self {
        u32::try_from(position).expect("a short run").into()
    }

    fn position(self) -> usize {
        usize::try_from(self.into()).expect("a position")
    }
}

impl Number for u32 {}
impl Number for u64 {}

/// A message or a request, with its position in the history.
#[derive(Serialize, Deserialize)]
pub(super) struct Order<N> {
    pub(super) is_call: bool,
    pub(super) number: N,
    pub(super) text: String,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Receipt<N> {
    pub(super) call: N,
    pub(super) part: Option<u32>,
    pub(super) text: String,
}

pub(super) type Topic<N> = adapter_sim::talk::Topic<Order<N>, Receipt<N>>;

pub(super) fn text(bytes: u32) -> String {
    "x".repeat(bytes as usize)
}

/// Returns the name of an error's variant.
pub(super) fn kind(error: impl Debug) -> String {
    format!("{error:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}

#[derive(Clone)]
pub(super) struct Process<N> {
    /// Its position in the history.
    pub(super) id: usize,
    pub(super) handle: Handle<Talk>,
    pub(super) world: Arc<World>,
    pub(super) store: Arc<OnceLock<OwnStore>>,
    pub(super) locks: Option<Locks>,
    types: PhantomData<N>,
}

impl<N: Number> Process<N> {
    pub(super) fn new(handle: Handle<Talk>, world: &Arc<World>) -> Self {
        let (name, started) = (handle.name().to_string(), world.seconds(handle.now()));
        let mut history = world.history();
        history.processes.push(history::Process { name, started, ..Default::default() });
        let id = history.processes.len() - 1;
        Self { id, handle, world: Arc::clone(world), store: Arc::default(), locks: None, types: PhantomData }
    }

    pub(super) async fn main(mut self, events: Events<Talk>, member: Member) -> Outcome {
        let voters = self.world.plan.voters();
        if !voters.is_empty() {
            self.locks = Some(self.handle.locks(LockConfig::new(voters).lease(millis(crate::LEASE_MS)))?);
        }
        self.handle.spawn(self.clone().read_events(events));
        if self.world.plan.steps().any(|step| matches!(step, Step::WriteChannels(_))) {
            self.handle.spawn(self.clone().follow_channels());
        }
        let stays = member.last_stays && self.earlier_runs() >= member.reruns as usize;
        for step in member.steps {
            self.clone().take(step).await;
        }
        match member.end.filter(|_| !stays) {
            Some(end) => self.end(end).await,
            None => self.stay().await,
        }
        Ok(())
    }

    pub(super) fn take(self, step: Step) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        self.history().processes[self.id].busy += 1;
        Box::pin(async move {
            match step {
                Step::Sleep(time) => self.sleep(time).await,
                Step::Joined => {
                    let knows = self.handle.joined().await.is_ok() && self.handle.contact().knows_cluster();
                    let (now, view) = (self.now(), knows.then(|| self.read_values()));
                    let process = &mut self.history().processes[self.id];
                    if process.joined.is_none() {
                        (process.joined, process.first_view) = (Some(now), view);
                    }
                }
                Step::Subscribe(step) => self.subscribe(step),
                Step::Serve(step) => self.serve(step),
                Step::Send(step) => self.send(step).await,
                Step::Call(step) => self.call(step).await,
                Step::OpenStore => drop(self.open_store()),
                Step::StoresReady => self.wait_for_stores().await,
                Step::RaiseStoreLimit(bytes) => self.raise_store_limit(bytes).await,
                Step::WriteKeys(step) => self.write_keys(step).await,
                Step::WriteChannels(step) => self.write_channels(step).await,
                Step::Lock(step) => self.lock(step).await,
                Step::ListLocks => self.list_locks().await,
                Step::Flush(timeout) => {
                    let flush = self.begin_flush(false, timeout);
                    let result = self.handle.flush(millis(timeout)).await;
                    self.end_flush(flush, result.map_err(|error| error.to_string()));
                }
                Step::Spawn(step) => drop(self.handle.spawn(self.clone().take(*step))),
            }
            let process = &mut self.history().processes[self.id];
            process.busy -= 1;
            process.steps += 1;
        })
    }

    async fn end(&self, end: End) {
        let now = self.now();
        self.history().processes[self.id].ending = Some(now);
        let (flush, has_left) = match end {
            End::Leave => (self.begin_flush(true, LEAVE_MS), self.handle.leave().await),
            End::LeaveWithin(time) => {
                // The last second, or half the time, is for the announcement.
                let flush = self.begin_flush(true, time - (time / 2).min(1_000));
                (flush, self.handle.leave_within(millis(time)).await)
            }
            End::Return => return,
            End::Exit => {
                self.history().processes[self.id].has_crashed = true;
                return self.handle.abort();
            }
        };
        let undelivered = || self.handle.with(|talk, _| talk.undelivered());
        let why = || undelivered().map_or("false".into(), |error| error.to_string());
        self.end_flush(flush, if has_left { Ok(()) } else { Err(why()) });
    }

    fn begin_flush(&self, is_leave: bool, timeout_ms: u32) -> usize {
        let began = self.now();
        let mut history = self.history();
        let (messages, writes) = (history.messages.len(), history.writes.len());
        let timeout = seconds(timeout_ms);
        history.flushes.push(Flush {
            process: self.id,
            is_leave,
            timeout,
            began,
            messages,
            writes,
            result: None,
        });
        history.flushes.len() - 1
    }

    fn end_flush(&self, flush: usize, result: Result<(), String>) {
        let now = self.now();
        self.history().flushes[flush].result = Some((now, result));
    }

    /// Keeps the member running, and records its last view.
    async fn stay(&self) {
        while !self.world.is_over.load(Relaxed) {
            self.handle.sleep(LOOK_INTERVAL).await;
        }
        let (load, counters) = self.handle.with(|talk, _| (talk.load(), talk.stats().iter().collect()));
        let claims = self.locks.as_ref().map(Locks::status).map_or(0, |status| status.held + status.waiting);
        let mut gauges = vec![
            ("calls_waiting", load.calls_waiting),
            ("requests_waiting", load.requests_waiting),
            ("handlers_running", load.handlers_running),
            ("lock_claims", claims),
        ];
        gauges.retain(|(_, value)| *value > 0);
        let mirror = self.history().processes[self.id].mirror.clone();
        let view = View { values: self.read_values(), mirror, counters, gauges };
        self.history().processes[self.id].last_view = Some(view);
        std::future::pending::<()>().await;
    }

    async fn read_events(self, mut events: Events<Talk>) {
        let mut exited = None;
        while let Some(event) = events.next().await {
            match event.fact {
                Fact::Exited { member } => exited = Some(member),
                Fact::Failed { member, .. } if exited.take().as_ref() != Some(&member.name) => {
                    self.history().processes[self.id].declared_dead.insert(member.name.to_string());
                }
                _ => {}
            }
        }
    }

    /// Returns `None` if an operation has failed because the member leaves.
    ///
    /// # Panics
    ///
    /// If it has failed otherwise.
    pub(super) fn unless_leaving<T>(&self, result: Result<T, impl Debug>) -> Option<T> {
        let is_leaving = self.history().processes[self.id].ending.is_some();
        if is_leaving { result.ok() } else { Some(result.expect("a running member accepts it")) }
    }

    pub(super) fn earlier_runs(&self) -> usize {
        let name = self.handle.name();
        self.history().processes[..self.id].iter().filter(|it| it.name == name.as_str()).count()
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        self.world.history()
    }

    pub(super) fn now(&self) -> f64 {
        self.world.seconds(self.handle.now())
    }

    pub(super) fn name_of(&self, member: MemberId) -> String {
        self.world.names.get(&member).cloned().unwrap_or_else(|| format!("{member:?}"))
    }

    /// Does not yield for a time of 0, like a program without a `sleep` there.
    pub(super) async fn sleep(&self, time_ms: u32) {
        if time_ms > 0 {
            self.handle.sleep(millis(time_ms)).await;
        }
    }
}
