//! The last step of the demo: the nodes exchange messages, and one of them is killed while it works for another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::mpsc::Sender;
use std::thread;
use std::time::Duration;

use adapter_smol::Error;
use adapter_smol::talk::{
    CallError, CallOptions, Dest, Format, Postcard, SubscribeOptions, Topic, TypedCallEvent, TypedDelivery,
};
use anstyle::AnsiColor;
use smol::Timer;
use smol::future::block_on;
use swim_core::Name;

use crate::adapter::Handle;
use crate::clock::Clock;
use crate::demo::{Demo, Heading, wrap};
use crate::problem::Problem;

const NEWS: Topic<String> = Topic::new("demo/news");
/// Asks a node for its load.
const LOAD: Topic<(), String> = Topic::new("demo/load");
/// A job with its number. The response is the name of the node.
const JOBS: Topic<u8, String> = Topic::new("demo/jobs");

/// Time for a job, on an idle and on a busy node.
const JOB: Duration = Duration::from_millis(150);
const BUSY_JOB: Duration = Duration::from_millis(1_000);
/// Maximum number of requests that a node handles in parallel.
const ACTIVE_MAX: usize = 2;

const ID: &str = "messages";
/// Number of jobs, and number of parallel calls.
const JOBS_MAX: u8 = 20;
const CALLS: u8 = 4;
/// The victim is killed when it starts its second job, so that another one has finished.
const LAST_JOB: usize = 2;
/// Time limit for the step. Each call ends within 5 s.
const LIMIT: Duration = Duration::from_secs(60);

/// An event of a node that exchanges messages.
pub(crate) struct MessageEvent {
    at: Duration,
    node: Name,
    kind: MessageEventKind,
}

enum MessageEventKind {
    Received(String),
    JobStarted(u8),
    /// The call for a job has ended, with the name of the node that did it.
    CallEnded(u8, Result<String, CallError>),
}

/// Records the events of a node.
#[derive(Clone)]
pub(crate) struct Recorder {
    pub(crate) clock: Clock,
    pub(crate) node: Name,
    pub(crate) sender: Sender<MessageEvent>,
}

impl Recorder {
    fn record(&self, kind: MessageEventKind) {
        // Fails once the demo has ended.
        let _ = self.sender.send(MessageEvent { at: self.clock.now(), node: self.node.clone(), kind });
    }
}

/// Subscribes a node to news, and handles its requests.
pub(crate) fn serve(handle: &Handle, is_busy: bool, recorder: &Recorder) -> Result<(), Error> {
    let (load, delay, job_time) =
        if is_busy { ("busy", JOB, BUSY_JOB) } else { ("idle", Duration::ZERO, JOB) };
    handle_requests(handle, &LOAD, move |()| async move {
        Timer::after(delay).await;
        Ok(load.into())
    })?;

    let worker = recorder.clone();
    handle_requests(handle, &JOBS, move |job| {
        worker.record(MessageEventKind::JobStarted(job));
        let name = worker.node.to_string();
        async move {
            Timer::after(job_time).await;
            Ok(name)
        }
    })?;

    let (mut news, reader) = (handle.subscribe(&[&NEWS], SubscribeOptions::new())?, recorder.clone());
    smol::spawn(async move {
        while let Some(delivery) = news.next().await {
            if let TypedDelivery::Message { value, .. } = delivery {
                reader.record(MessageEventKind::Received(value));
            }
        }
    })
    .detach();
    Ok(())
}

/// Handles the requests on a topic in tasks of smol, which every adapter supports.
fn handle_requests<Q, A, H>(
    handle: &Handle,
    topic: &Topic<Q, A>,
    handler: impl Fn(Q) -> H + Clone + Send + 'static,
) -> Result<(), Error>
where
    Q: Send + 'static,
    A: Send + 'static,
    H: Future<Output = Result<A, CallError>> + Send + 'static,
    Postcard: Format<Q> + Format<A>,
{
    let mut requests = handle.requests(topic, SubscribeOptions::new().max_active(ACTIVE_MAX))?;
    smol::spawn(async move {
        while let Some(request) = requests.next().await {
            let handler = handler.clone();
            smol::spawn(request.run(move |value, _| handler(value))).detach();
        }
    })
    .detach();
    Ok(())
}

impl Demo {
    pub(super) fn exchange_messages(&mut self) -> Result<(), Problem> {
        let caller = self.roles.setter.clone();
        let Some(handle) = self.cluster.handle(&caller) else { return Ok(()) };
        let heading = Heading {
            id: ID,
            title: format!("{caller} sends messages to the other nodes, and calls them"),
            about: wrap(
                "Every node knows the subscriptions and services of the others, so no server is needed between them. A \
                 call goes to the node that is expected to respond first. It ends with a response, or with the reason \
                 why there is none.",
            ),
            goal: "all calls have ended".into(),
            limit: LIMIT,
            action: None,
        };
        let began = self.clock.now();
        self.report.begin(&heading, began)?;
        self.publish_news(&caller, &handle, began)?;
        self.ask_for_load(&caller, &handle, began)?;
        let done = self.call_for_jobs(&caller, &handle, began)?;

        let by = |name: &str| if name == caller.as_str() { "itself".into() } else { name.to_owned() };
        let shares: Vec<_> = done.iter().map(|(name, jobs)| format!("{jobs} by {}", by(name))).collect();
        let count = done.values().sum::<usize>();
        let summary = match shares.len() {
            ..=5 => format!("has {count} responses: {}", shares.join(", ")),
            nodes => format!("has {count} responses from {nodes} nodes"),
        };
        self.print(began, self.clock.now(), &caller, AnsiColor::Cyan, &summary)?;
        self.report.end(&heading, self.clock.now(), self.clock.now().saturating_sub(began))
    }

    fn publish_news(&mut self, caller: &Name, handle: &Handle, began: Duration) -> Result<(), Problem> {
        let news = "version 2 is out";
        self.print(began, self.clock.now(), caller, AnsiColor::Cyan, &format!("publishes \"{news}\""))?;
        let receivers =
            block_on(handle.publish(&NEWS, &news.into())).map_err(|error| failed(&error.to_string()))?;
        for _ in 0..receivers {
            let MessageEvent { at, node, kind } = self.next_message(began)?;
            if let MessageEventKind::Received(news) = kind
                && node != *caller
            {
                self.print(began, at, &node, AnsiColor::Green, &format!("receives \"{news}\""))?;
            }
        }
        Ok(())
    }

    fn ask_for_load(&mut self, caller: &Name, handle: &Handle, began: Duration) -> Result<(), Problem> {
        self.print(began, self.clock.now(), caller, AnsiColor::Cyan, "asks all nodes for their load")?;
        let mut replies = handle.ask_many(Dest::All, &LOAD, &(), CallOptions::new());
        while let Some(reply) = block_on(replies.next()) {
            let TypedCallEvent::Answer { from, value } = reply else { continue };
            let name = self.roles.all().find(|name| name.id() == from).cloned();
            let Some(name) = name.filter(|name| name != caller) else { continue };
            self.print(began, self.clock.now(), &name, AnsiColor::Green, &format!("responds \"{value}\""))?;
        }
        Ok(())
    }

    /// Calls any node for each job, and kills the victim meanwhile. Returns the number of jobs that each node has done.
    fn call_for_jobs(
        &mut self,
        caller: &Name,
        handle: &Handle,
        began: Duration,
    ) -> Result<BTreeMap<String, usize>, Problem> {
        let text = format!("calls any node to do a job, {JOBS_MAX} times, {CALLS} in parallel");
        self.print(began, self.clock.now(), caller, AnsiColor::Cyan, &text)?;
        start_calls(handle, &self.cluster.recorder(caller))?;

        let victim = self.roles.victim.clone();
        let (mut done, mut ended, mut jobs_of_victim) = (BTreeMap::new(), 0, 0);
        while ended < JOBS_MAX {
            let MessageEvent { at, node, kind } = self.next_message(began)?;
            match kind {
                MessageEventKind::Received(_) => {}
                MessageEventKind::JobStarted(job) => {
                    jobs_of_victim += usize::from(node == victim);
                    if node == victim && jobs_of_victim == LAST_JOB {
                        self.cluster.kill(&victim);
                        let text = format!("is killed while it works on job {job}");
                        self.print(began, at, &victim, AnsiColor::Red, &text)?;
                    }
                }
                MessageEventKind::CallEnded(job, outcome) => {
                    ended += 1;
                    match outcome {
                        Ok(name) => *done.entry(name).or_default() += 1,
                        Err(fault) => {
                            let has_run =
                                if fault.kind().may_have_run() { "may have run" } else { "has not run" };
                            let text = format!("has no response for job {job}, which {has_run}");
                            self.print(began, at, caller, AnsiColor::Yellow, &text)?;
                        }
                    }
                }
            }
        }
        Ok(done)
    }

    fn print(
        &mut self,
        began: Duration,
        at: Duration,
        node: &Name,
        color: AnsiColor,
        text: &str,
    ) -> Result<(), Problem> {
        self.report.action(ID, [at, at.saturating_sub(began)], node, color, text)
    }

    fn next_message(&self, began: Duration) -> Result<MessageEvent, Problem> {
        self.cluster.next_message(began + LIMIT).ok_or_else(|| failed("a message did not arrive"))
    }
}

/// Starts threads that call for all jobs.
fn start_calls(handle: &Handle, recorder: &Recorder) -> Result<(), Problem> {
    let last = Arc::new(AtomicU8::new(0));
    for _ in 0..CALLS {
        let (handle, recorder, last) = (handle.clone(), recorder.clone(), Arc::clone(&last));
        let next = move || Some(last.fetch_add(1, Ordering::Relaxed) + 1).filter(|job| *job <= JOBS_MAX);
        let calls = move || {
            while let Some(job) = next() {
                let outcome = block_on(handle.ask(Dest::Any, &JOBS, &job));
                recorder.record(MessageEventKind::CallEnded(job, outcome));
            }
        };
        let spawned = thread::Builder::new().name("swim-calls".into()).spawn(calls);
        spawned.map_err(|error| failed(&error.to_string()))?;
    }
    Ok(())
}

fn failed(why: &str) -> Problem {
    Problem::failed(format!("the nodes cannot exchange messages: {why}. The demo needs TCP on 127.0.0.1"))
}
