//! What the applications of a run have done and seen. Times are seconds from the start of the plan.
//!
//! Records refer to each other by their positions in the lists of [`History`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::plan;

#[derive(Debug, Default)]
pub struct History {
    pub processes: Vec<Process>,
    pub inboxes: Vec<Inbox>,
    pub messages: Vec<Message>,
    pub calls: Vec<Call>,
    pub handlers: Vec<Handler>,
    pub writes: Vec<Write>,
    pub readings: Vec<Reading>,
    pub claims: Vec<Claim>,
    pub listings: Vec<Listing>,
    /// Flushes and leaves, in the order of their starts.
    pub flushes: Vec<Flush>,
    /// The time at which the run has ended.
    pub end: f64,
    /// The text of a panic, or of an error that no step expects.
    pub panic: Option<String>,
}

#[derive(Debug, Default)]
pub struct Process {
    pub name: String,
    pub started: f64,
    /// The time at which it began to leave or exit, or was killed.
    pub ending: Option<f64>,
    pub ended: Option<f64>,
    /// Set if it has ended without a leave.
    pub has_crashed: bool,
    /// Numbers of the steps that it has finished, and that it is taking.
    pub steps: usize,
    pub busy: usize,
    /// The time at which its first `joined` has returned.
    pub joined: Option<f64>,
    /// The values that it has read then, if it claimed to know the cluster.
    pub first_view: Option<BTreeMap<Place, usize>>,
    /// The maps that follow its watches.
    pub mirror: BTreeMap<Place, usize>,
    pub store_opened: Option<f64>,
    /// The members that it has declared dead, except after their exit.
    pub declared_dead: BTreeSet<String>,
    /// Set if it runs at the end.
    pub last_view: Option<View>,
}

/// What a process sees after all work has ended.
#[derive(Debug, Default)]
pub struct View {
    /// The write that it reads for each key and channel.
    pub values: BTreeMap<Place, usize>,
    /// Its [`Process::mirror`] at that time.
    pub mirror: BTreeMap<Place, usize>,
    /// The counters of its metrics.
    pub counters: BTreeMap<&'static str, u64>,
    /// The gauges of calls, requests and claims that are not 0.
    pub gauges: Vec<(&'static str, usize)>,
}

#[derive(Debug)]
pub struct Inbox {
    pub process: usize,
    pub reader: Reader,
    pub opened: f64,
    /// The numbers of messages and flushes that were recorded before it was opened.
    pub messages: usize,
    pub flushes: usize,
    /// The time at which the program has closed it. The end of its process does not count.
    pub closed: Option<f64>,
    pub items: Vec<(f64, Item)>,
}

#[derive(Debug)]
pub enum Reader {
    Subscriber(plan::Subscribe),
    Service(plan::Serve),
}

#[derive(Debug)]
pub enum Item {
    /// With the stamp of a broadcast.
    Message(usize, Option<u64>),
    Missed {
        from: String,
        count: u64,
    },
    Unreadable {
        from: String,
        why: String,
    },
}

#[derive(Debug)]
pub struct Message {
    pub process: usize,
    pub how: Option<plan::How>,
    /// Whether its sender waits for room, as with `publish` and `send`.
    pub waits: bool,
    pub topic: String,
    pub bytes: u32,
    pub began: f64,
    /// The time at which the function has returned, and its error.
    pub result: Option<(f64, Result<(), String>)>,
    /// The number of receivers that it has returned.
    pub receivers: usize,
    /// Whether the sender was still waiting for its seeds then.
    pub is_joining: bool,
    /// The subscribers that it knew then. Only a plan with faults records them.
    pub known: Vec<String>,
}

#[derive(Debug)]
pub struct Call {
    pub process: usize,
    pub step: plan::Call,
    /// Its position among the calls of its step.
    pub position: u32,
    pub began: f64,
    /// The members that the caller listed then.
    pub members: Vec<String>,
    pub replies: Vec<Reply>,
    pub end: Option<(f64, CallEnd)>,
}

#[derive(Debug)]
pub enum Reply {
    /// A whole response, or the part of a stream with this number.
    Response {
        from: String,
        call: usize,
        part: Option<u32>,
    },
    End {
        from: String,
    },
    Error {
        from: Option<String>,
        kind: String,
        may_have_run: bool,
        text: String,
    },
    Done {
        unanswered: usize,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallEnd {
    /// The future has returned, or the stream has ended.
    Returned,
    Dropped,
}

#[derive(Debug)]
pub struct Handler {
    pub inbox: usize,
    pub job: Job,
    pub began: f64,
    /// The time at which it has finished its work; `None` if it was dropped before.
    pub finished: Option<f64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    Message(usize),
    Call(usize),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    Key { owner: String, key: String },
    Channel(String),
}

#[derive(Debug)]
pub struct Write {
    pub process: usize,
    pub place: Place,
    /// Set if it leaves no value in the end: it is a removal, or expires.
    pub is_removal: bool,
    pub bytes: u32,
    pub at: f64,
    /// The time at which each other process has first seen it in a watch.
    pub seen: BTreeMap<usize, f64>,
}

/// What a process has read when `stores_ready` has returned.
#[derive(Debug)]
pub struct Reading {
    pub process: usize,
    pub began: f64,
    pub at: f64,
    /// The values, or the kind of the error.
    pub values: Result<BTreeMap<Place, usize>, String>,
}

#[derive(Debug)]
pub struct Claim {
    pub process: usize,
    pub is_try: bool,
    pub began: f64,
    /// The time of the grant with its token, or of the error.
    pub result: Option<(f64, Result<u64, String>)>,
    /// The last time at which the holder has found its lease valid.
    pub held_until: f64,
    pub is_lost: bool,
}

/// A request for the list of locks.
#[derive(Debug)]
pub struct Listing {
    pub process: usize,
    pub began: f64,
    pub at: f64,
    pub error: Option<String>,
}

#[derive(Debug)]
pub struct Flush {
    pub process: usize,
    pub is_leave: bool,
    pub timeout: f64,
    pub began: f64,
    /// The numbers of messages and writes that were recorded before it.
    pub messages: usize,
    pub writes: usize,
    pub result: Option<(f64, Result<(), String>)>,
}

impl History {
    /// Returns a number that rises whenever an application has done or seen something.
    #[must_use]
    pub fn records(&self) -> usize {
        let steps: usize =
            self.processes.iter().map(|it| 1 + it.steps + usize::from(it.ended.is_some())).sum();
        let items: usize = self.inboxes.iter().map(|inbox| inbox.items.len()).sum();
        steps
            + items
            + self.messages.len()
            + self.calls.len()
            + self.handlers.len()
            + self.writes.len()
            + self.claims.len()
    }

    /// Returns the length of all messages and writes.
    #[must_use]
    pub fn bytes_sent(&self) -> f64 {
        let messages = self.messages.iter().map(|message| message.bytes);
        messages.chain(self.writes.iter().map(|write| write.bytes)).map(f64::from).sum()
    }

    /// Returns the length of the responses of all handlers, also of those whose calls have ended before.
    #[must_use]
    pub fn bytes_responded(&self) -> f64 {
        let services = self.handlers.iter().filter_map(|handler| self.inboxes[handler.inbox].service());
        services.map(|service| f64::from(service.bytes)).sum()
    }

    /// Returns the length of all broadcasts.
    #[must_use]
    pub fn bytes_broadcast(&self) -> f64 {
        self.messages.iter().filter(|it| it.is_broadcast()).map(|it| f64::from(it.bytes)).sum()
    }

    /// Returns whether a leave of this process has returned an error.
    #[must_use]
    pub fn has_failed_leave(&self, process: usize) -> bool {
        let mut leaves = self.flushes.iter().filter(|it| it.is_leave && it.process == process);
        leaves.any(|leave| matches!(leave.result, Some((_, Err(_)))))
    }
}

impl Inbox {
    /// Returns the options that subscriptions and services share.
    #[must_use]
    pub fn options(&self) -> &plan::Inbox {
        match &self.reader {
            Reader::Subscriber(step) => &step.inbox,
            Reader::Service(step) => &step.inbox,
        }
    }

    /// Returns whether it applies backpressure.
    #[must_use]
    pub fn waits(&self) -> bool {
        matches!(self.options().when_full, None | Some(plan::WhenFull::Wait))
            && !self.subscription().is_some_and(|step| step.coalesce)
    }

    /// Returns the step of a service.
    #[must_use]
    pub fn service(&self) -> Option<&plan::Serve> {
        match &self.reader {
            Reader::Subscriber(_) => None,
            Reader::Service(step) => Some(step),
        }
    }

    /// Returns the step of a subscription.
    #[must_use]
    pub fn subscription(&self) -> Option<&plan::Subscribe> {
        match &self.reader {
            Reader::Subscriber(step) => Some(step),
            Reader::Service(_) => None,
        }
    }
}

impl Message {
    /// Returns the time at which the member has accepted it.
    #[must_use]
    pub fn accepted(&self) -> Option<f64> {
        self.result.as_ref().and_then(|(at, result)| result.is_ok().then_some(*at))
    }

    #[must_use]
    pub fn is_broadcast(&self) -> bool {
        self.how == Some(plan::How::Broadcast)
    }

    /// Returns whether it is told to exactly one member.
    #[must_use]
    pub fn is_for_one(&self) -> bool {
        matches!(&self.how, Some(plan::How::Tell(to)) if !plan::is_many(to.as_ref()))
    }

    /// Returns whether it is published, or told to all.
    #[must_use]
    pub fn is_for_all(&self) -> bool {
        matches!(self.how, None | Some(plan::How::Tell(Some(plan::To::All))))
    }
}

impl Call {
    /// Returns whether the caller has got a response or the end of a stream, and no error.
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        let is_failure =
            |reply: &Reply| matches!(reply, Reply::Error { .. } | Reply::Done { unanswered: 1.. });
        let is_success =
            |reply: &Reply| matches!(reply, Reply::Response { part: None, .. } | Reply::End { .. });
        self.replies.iter().any(is_success) && !self.replies.iter().any(is_failure)
    }
}

impl Flush {
    #[must_use]
    pub fn has_succeeded(&self) -> bool {
        matches!(self.result, Some((_, Ok(()))))
    }
}

/// Converts milliseconds to seconds.
#[must_use]
pub fn seconds(millis: u32) -> f64 {
    f64::from(millis) / 1e3
}

/// Prints a line for each record.
impl fmt::Display for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn list(f: &mut fmt::Formatter<'_>, records: &[impl fmt::Debug]) -> fmt::Result {
            records.iter().enumerate().try_for_each(|(number, record)| writeln!(f, "{number} {record:.6?}"))
        }

        list(f, &self.processes)?;
        list(f, &self.inboxes)?;
        list(f, &self.messages)?;
        list(f, &self.calls)?;
        list(f, &self.handlers)?;
        list(f, &self.writes)?;
        list(f, &self.readings)?;
        list(f, &self.claims)?;
        list(f, &self.listings)?;
        list(f, &self.flushes)?;
        write!(f, "end at {:.6} s, panic {:?}", self.end, self.panic)
    }
}
