//! The program of a member, and the day around it. This file is compiled once for each release.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use super::adapter::talk::{
    CallError, CallOptions, Dest, Lease, LockConfig, Locks, OwnStore, StoreConfig, SubscribeOptions, Talk, Topic,
    TypedDelivery,
};
use super::adapter::{Cluster, Handle, Instant, Kernel, NodeId, Outcome};
use crate::plan::{FaultKind, GRACE, Job, Plan, Step, To};
use crate::seen::{Run, Seen};

/// A job with its number, which is the response.
const WORK: Topic<(Job, usize), usize> = Topic::new("work");
/// The time of the publication.
const NEWS: Topic<f64> = Topic::new("news");
const CHANNEL: &str = "flag";
const FLUSH_TIMEOUT: f64 = 8.0;

fn secs(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds.max(0.0))
}

fn name(member: usize) -> String {
    format!("m{member}")
}

/// Returns the name of an error's variant.
fn kind(error: impl Debug) -> String {
    format!("{error:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}

/// Plays a plan. The schedule decides the delays of the network and the random choices of the members.
pub fn play(plan: &Arc<Plan>, schedule: u64) -> Run {
    let mut cluster = Cluster::new(schedule);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.keep_events(false);
    let day = Arc::new(Day { plan: Arc::clone(plan), seen: Mutex::default(), truth: Mutex::default() });
    let mut nodes = Vec::new();
    for index in 0..plan.app.members {
        let day = Arc::clone(&day);
        let program = move |handle| Member { index, handle, day: Arc::clone(&day) }.run();
        nodes.push(cluster.spawn(&name(index), program));
    }
    let run_until = |cluster: &mut Cluster, time| cluster.run_until(Instant::ZERO + secs(time), |_| false);
    for fault in &plan.faults {
        let hit: Vec<NodeId> = fault.members.iter().map(|&member| nodes[member]).collect();
        let rest: Vec<NodeId> = nodes.iter().copied().filter(|node| !hit.contains(node)).collect();
        run_until(&mut cluster, fault.time.start);
        match fault.kind {
            // The program leaves.
            FaultKind::Deployment => {}
            FaultKind::Kill => hit.iter().for_each(|&node| cluster.crash(node)),
            FaultKind::Pause => hit.iter().for_each(|&node| cluster.pause(node)),
            FaultKind::Outage => cluster.network.partition(&[&hit, &rest]),
        }
        run_until(&mut cluster, fault.time.end);
        match fault.kind {
            FaultKind::Deployment | FaultKind::Kill => hit.iter().for_each(|&node| cluster.restart(node)),
            FaultKind::Pause => hit.iter().for_each(|&node| cluster.resume(node)),
            FaultKind::Outage => cluster.network.reunite(&[&hit, &rest]),
        }
    }
    run_until(&mut cluster, plan.end);
    let seen = std::mem::take(&mut *day.seen.lock().unwrap());
    seen.into_run(cluster.trace_hash().0)
}

struct Day {
    plan: Arc<Plan>,
    seen: Mutex<Seen>,
    truth: Mutex<Truth>,
}

#[derive(Default)]
struct Truth {
    /// The latest value of each member's key, and for `None` that of the channel. A value is the time of its write.
    values: BTreeMap<Option<usize>, f64>,
    token: u64,
}

#[derive(Clone)]
struct Member {
    index: usize,
    handle: Handle<Talk>,
    day: Arc<Day>,
}

impl Member {
    async fn run(self) -> Outcome {
        let Day { plan, truth, .. } = &*self.day;
        let uses = |step| plan.app.uses.contains(&step);
        if self.index >= plan.app.callers {
            let member = self.clone();
            self.handle.serve(&WORK, plan.app.slots, move |(job, number), _| member.clone().work(job, number))?;
        }
        truth.lock().unwrap().values.remove(&Some(self.index));
        let store = uses(Step::SetKey).then(|| self.handle.store(StoreConfig::default())).transpose()?;
        let voters = (0..if plan.app.members < 3 { 1 } else { 3 }).map(name);
        let config = LockConfig::new(voters).lease(secs(5.0));
        let locks = uses(Step::Lock).then(|| self.handle.locks(config)).transpose()?;
        self.handle.spawn(self.clone().read_news());
        if uses(Step::SetKey) || uses(Step::SetChannel) {
            self.handle.spawn(self.clone().read_values());
        }

        let start = self.now();
        for (number, &(at, step)) in plan.steps[self.index].iter().enumerate().filter(|(_, it)| it.0 >= start) {
            self.handle.sleep(secs(at - self.now())).await;
            let member = self.clone();
            match step {
                Step::Call { job, timeout } => _ = self.handle.spawn(member.call(job, number, timeout)),
                Step::Publish => _ = self.handle.spawn(member.publish()),
                Step::SetChannel => self.write(None)?,
                Step::SetKey => self.write(store.as_ref())?,
                Step::Lock => _ = self.handle.spawn(member.lock(locks.clone().unwrap())),
                Step::Leave => {
                    self.seen().expect("leave", 1);
                    if self.log("leave", self.handle.leave_within(secs(GRACE)).await) {
                        self.seen().end("leave", Ok(self.now() - at));
                    }
                    break;
                }
            }
        }
        pending().await
    }

    fn now(&self) -> f64 {
        self.handle.now().since(Instant::ZERO).as_secs_f64()
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.day.seen.lock().unwrap()
    }

    fn log<T: Debug>(&self, what: &str, result: T) -> T {
        self.seen().log(self.now(), self.index, what, &result);
        result
    }

    async fn work(self, job: Job, number: usize) -> Result<usize, CallError> {
        let app = &self.day.plan.app;
        match job {
            _ if app.has_broken_worker && self.index + 1 == app.members => Err(CallError::refused("disk full")),
            Job::NotFound => Err(CallError::refused("not found")),
            Job::Hangs => pending().await,
            Job::Takes(time) => {
                self.handle.sleep(secs(time)).await;
                Ok(number)
            }
        }
    }

    async fn call(self, job: Job, number: usize, timeout: f64) {
        let app = &self.day.plan.app;
        let (key, worker) = (number.to_string(), name(app.callers + number % (app.members - app.callers)));
        let options = match app.keeps_trying {
            true => CallOptions::keep_trying(secs(timeout)),
            false => CallOptions::new().timeout(secs(timeout)),
        };
        let ask = |to| self.handle.ask_with(to, &WORK, &(job, number), options);
        let call = match app.to {
            To::Any => ask(Dest::Any),
            To::Owner => ask(Dest::owner(&key)),
            To::Name => ask(Dest::named(&worker)),
        };
        // As text, because a later release may give the error more fields.
        let call = async { self.log("call", call.await.map_err(|error| (kind(error.kind()), error.to_string()))) };
        let Job::Takes(_) = job else { return drop(call.await) };
        let start = self.now();
        self.seen().expect("call", 1);
        let result = call.await.inspect(|&response| assert_eq!(response, number));
        self.seen().end("call", result.map(|_| self.now() - start).map_err(|(kind, _)| kind));
    }

    async fn publish(self) {
        self.seen().expect("publication", self.day.plan.app.members);
        if let Err(kind) = self.log("publication", self.handle.publish(&NEWS, &self.now()).await.map_err(kind)) {
            self.seen().end("publication", Err(kind));
        }
        self.flush().await;
    }

    async fn read_news(self) {
        let mut news = self.handle.subscribe(&[&NEWS], SubscribeOptions::new()).unwrap();
        while let Some(delivery) = news.next().await {
            if let TypedDelivery::Message { value, .. } = delivery {
                self.log("delivery", value);
                self.seen().end("publication", Ok(self.now() - value));
            }
        }
    }

    /// Writes this member's key, or else the channel.
    fn write(&self, store: Option<&OwnStore>) -> Outcome {
        let now = self.now();
        match store {
            Some(store) => store.set_copy("key", now.to_be_bytes())?,
            None => self.handle.set_state(CHANNEL, now.to_be_bytes())?,
        }
        self.day.truth.lock().unwrap().values.insert(store.map(|_| self.index), now);
        self.handle.spawn(self.clone().flush());
        Ok(())
    }

    /// A read fails unless it has the latest write, so the count also shows how late values are.
    async fn read_values(self) {
        while !self.handle.is_closed() {
            for (&owner, written) in &self.day.truth.lock().unwrap().values {
                let (what, read) = match owner {
                    Some(owner) => ("read of a key", self.handle.store_of(&name(owner)).get("key").map(Vec::from)),
                    None => ("read of a channel", self.handle.state(CHANNEL).map(|state| state.value.to_vec())),
                };
                let read = self.log(what, read.and_then(|read| read.try_into().ok()).map(f64::from_be_bytes));
                self.seen().check(what, read == Some(*written));
            }
            self.handle.sleep(secs(1.0)).await;
        }
    }

    async fn flush(self) {
        let start = self.now();
        self.seen().expect("flush", 1);
        let result = self.handle.flush(secs(FLUSH_TIMEOUT)).await;
        if self.log("flush", result.map_err(|error| error.to_string())).is_ok() {
            self.seen().end("flush", Ok(self.now() - start));
        }
    }

    async fn lock(self, locks: Locks) {
        let start = self.now();
        self.seen().expect("lock", 1);
        let result = locks.lock_within("lock", secs(10.0)).await;
        let outcome = self.log("lock", result.as_ref().map(Lease::token).map_err(kind));
        self.seen().end("lock", outcome.map(|_| self.now() - start));
        let Ok(lease) = result else { return };
        let before = std::mem::replace(&mut self.day.truth.lock().unwrap().token, lease.token());
        self.seen().check("rise of the token", lease.token() > before);
        self.handle.sleep(secs(1.0)).await;
        let is_held = self.log("work under a lease", lease.is_held());
        self.seen().check("work under a lease", is_held);
    }
}
