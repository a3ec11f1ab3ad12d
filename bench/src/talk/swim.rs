//! Members of a cluster on adapter-tokio. The sender and the receivers have one thread each.

use std::io;
use std::sync::mpsc;
use std::time::{Duration, Instant as Clock};

use adapter_tokio::talk::{
    Bytes, CallError, CallErrorKind, CallOptions, Dest, Raw, SubscribeOptions, Talk, Topic, TypedDelivery,
    WhenFull, member,
};
use adapter_tokio::{Config, Handle, Keyring};
use swim_codec::Suite;
use tokio::runtime::{Builder, Runtime};

use super::jobs::WORKERS;
use super::load::{self, JobEnd, Load};
use super::{AT_ONCE, MEMBERS, Work};
use super::{Figures, Meter};
use crate::figures::median;
use crate::swim::keyring;

const TOPIC: Topic<Bytes, Bytes, Raw> = Topic::new("bench");
/// Time within which the members must know each other.
const TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(5);

/// A thread and its members.
struct Side {
    runtime: Runtime,
    members: Vec<Handle<Talk>>,
}

pub(super) fn run(suite: Option<Suite>, work: Work, count: usize) -> io::Result<Figures> {
    let receivers = if work == Work::Events { MEMBERS } else { 1 };
    let sender = Side::start("s", 1, suite, None)?;
    let receivers = Side::start("r", receivers, suite, Some(&sender))?;
    match work {
        Work::Call | Work::Calls => call(&sender, &receivers, work, count),
        Work::Small | Work::Large | Work::Events => publish(&sender, &receivers, work, count),
    }
}

const JOB: Topic<Duration> = Topic::new("bench/job");

/// Starts a submitter, and workers with one handler each. The first `broken` ones refuse each job.
#[allow(clippy::disallowed_methods, reason = "measures time, and a job is a sleep")]
fn start_queue(broken: usize) -> io::Result<(Side, Side)> {
    let submitter = Side::start("s", 1, Some(Suite::Aes256Gcm), None)?;
    let workers = Side::start("w", WORKERS, Some(Suite::Aes256Gcm), Some(&submitter))?;
    for (number, worker) in workers.members.iter().enumerate() {
        // In a thread, like the peers: the timers of tokio round up to milliseconds.
        let serving = worker.serve(&JOB, 1, move |time, _| async move {
            if number < broken {
                return Err(CallError::refused("broken"));
            }
            tokio::task::spawn_blocking(move || std::thread::sleep(time)).await.map_err(CallError::because)
        });
        drop(serving.map_err(io::Error::other)?);
    }
    let start = Clock::now();
    while submitter.members[0].serving(&JOB).len() < WORKERS && start.elapsed() < TIMEOUT {
        std::thread::sleep(PAUSE);
    }
    // Until the choice of members has seen the last one, too.
    std::thread::sleep(PAUSE);
    Ok((submitter, workers))
}

/// Submits each job at the time of its arrival, and returns how each has ended.
#[allow(clippy::disallowed_methods, reason = "jobs arrive in real time")]
pub(super) fn run_load(load: &Load) -> io::Result<Vec<JobEnd>> {
    let (submitter, _workers) = start_queue(load.broken)?;
    let (options, start, mut calls) = (CallOptions::new().timeout(load::TIMEOUT), Clock::now(), Vec::new());
    for (number, job) in load.jobs.iter().enumerate() {
        std::thread::sleep(load.arrival(number).saturating_sub(start.elapsed()));
        calls.push(submitter.members[0].ask_with(Dest::Any, &JOB, job, options));
    }
    let end = |call| match submitter.runtime.block_on(call) {
        Ok(()) => JobEnd::InTime,
        Err(error) if CallError::kind(&error) == CallErrorKind::Refused => JobEnd::Refused,
        Err(_) => JobEnd::Late,
    };
    Ok(calls.into_iter().map(end).collect())
}

/// Submits all jobs at once, and returns the time until they are done.
#[allow(clippy::disallowed_methods, reason = "measures time")]
pub(super) fn run_jobs(jobs: &[Duration]) -> io::Result<Duration> {
    let (submitter, _workers) = start_queue(0)?;
    let caller = submitter.members[0].clone();
    let (jobs, start) = (jobs.to_vec(), Clock::now());
    submitter.runtime.block_on(submitter.runtime.spawn(async move {
        let options = CallOptions::new().timeout(TIMEOUT);
        for call in jobs.iter().map(|job| caller.ask_with(Dest::Any, &JOB, job, options)).collect::<Vec<_>>()
        {
            call.await.map_err(io::Error::other)?;
        }
        Ok(start.elapsed())
    }))?
}

impl Side {
    fn start(name: &str, members: usize, suite: Option<Suite>, seed: Option<&Self>) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let entered = runtime.enter();
        let start = |number: usize| {
            let keys = suite.map_or_else(Keyring::plain, keyring);
            let new = member("bench", &format!("{name}{number}"), keys).config(Config::local());
            let new = new.bind("127.0.0.1:0");
            let seeds = seed.into_iter().flat_map(|seed| &seed.members);
            let new = seeds.fold(new, |new, seed| new.join(seed.local_addr()));
            new.spawn().map(|(handle, _events)| handle).map_err(io::Error::other)
        };
        let members = (0..members).map(start).collect::<io::Result<Vec<_>>>()?;
        drop(entered);
        Ok(Self { runtime, members })
    }

    /// Waits until the first member knows `count` subscribers of the topic.
    #[allow(clippy::disallowed_methods, reason = "nothing signals a new subscriber")]
    fn await_subscribers(&self, count: usize) -> io::Result<()> {
        let start = Clock::now();
        while self.members[0].tell(Dest::All, &TOPIC, &Bytes::new()).map_err(io::Error::other)? < count {
            if start.elapsed() > TIMEOUT {
                return Err(io::Error::other(format!("fewer than {count} subscribers after {TIMEOUT:?}")));
            }
            std::thread::sleep(PAUSE);
        }
        Ok(())
    }
}

impl Drop for Side {
    /// Lets the members leave together, and not one after the other when the runtime ends.
    fn drop(&mut self) {
        let leave = |member: Handle<Talk>| self.runtime.spawn(async move { member.leave().await });
        let leaving: Vec<_> = self.members.drain(..).map(leave).collect();
        self.runtime.block_on(async {
            for member in leaving {
                let _has_left = member.await;
            }
        });
    }
}

fn publish(sender: &Side, receivers: &Side, work: Work, count: usize) -> io::Result<Figures> {
    let (mut readers, (connected, connections)) = (Vec::new(), mpsc::channel());
    for member in &receivers.members {
        let rules = SubscribeOptions::new().when_full(WhenFull::Wait);
        let mut inbox = member.subscribe(&[&TOPIC], rules).map_err(io::Error::other)?;
        let connected = connected.clone();
        readers.push(receivers.runtime.spawn(async move {
            let _sent = connected.send(inbox.next().await);
            let mut left = count;
            while left > 0 {
                match inbox.next().await {
                    // Empty messages are those of `await_subscribers`.
                    Some(TypedDelivery::Message { value, .. }) => left -= usize::from(!value.is_empty()),
                    other => return Err(io::Error::other(format!("{other:?} in place of a message"))),
                }
            }
            Ok(())
        }));
    }
    sender.await_subscribers(readers.len())?;
    // As for the other carriers, the time to connect is not measured.
    for _ in &readers {
        connections.recv_timeout(TIMEOUT).map_err(io::Error::other)?;
    }
    let (publisher, body) = (sender.members[0].clone(), Bytes::from(vec![7; work.size()]));
    let meter = Meter::start();
    let sending = sender.runtime.spawn(async move {
        for _ in 0..count {
            publisher.publish(&TOPIC, &body).await.map_err(io::Error::other)?;
        }
        io::Result::Ok(())
    });
    receivers.runtime.block_on(async {
        sending.await??;
        for reader in readers {
            reader.await??;
        }
        io::Result::Ok(())
    })?;
    Ok(meter.end(work, count, None))
}

#[allow(clippy::disallowed_methods, reason = "measures time")]
fn call(sender: &Side, receivers: &Side, work: Work, count: usize) -> io::Result<Figures> {
    let serving =
        receivers.members[0].serve(&TOPIC, AT_ONCE, |body, _| async move { Ok::<_, CallError>(body) });
    drop(serving.map_err(io::Error::other)?);
    sender.await_subscribers(1)?;
    let at_once = if work == Work::Call { 1 } else { AT_ONCE };
    let body = Bytes::from(vec![7; work.size()]);
    let meter = Meter::start();
    let callers: Vec<_> = (0..at_once)
        .map(|_| {
            let (caller, body) = (sender.members[0].clone(), body.clone());
            sender.runtime.spawn(async move {
                let mut times = Vec::new();
                for _ in 0..count / at_once {
                    let start = Clock::now();
                    caller.ask(Dest::Any, &TOPIC, &body).await.map_err(io::Error::other)?;
                    times.push(start.elapsed().as_secs_f64() * 1e6);
                }
                io::Result::Ok(times)
            })
        })
        .collect();
    let mut times = Vec::new();
    for caller in callers {
        times.extend(sender.runtime.block_on(caller)??);
    }
    Ok(meter.end(work, times.len(), Some(median(times))))
}
