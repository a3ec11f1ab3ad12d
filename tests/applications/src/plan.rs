//! An application and its surroundings, as data. Its text is JSON without the fields that have their default.
//!
//! Each field's default is the most ordinary choice, so that the shrinker only has to remove fields and to lower numbers. Members
//! refer to each other by name, so that any of them can be removed.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The topic on which a subscriber replies.
pub const REPLIES: &str = "replies";

macro_rules! records {
    ($($item:item)*) => {$(
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(default, deny_unknown_fields)]
        $item
    )*};
}

macro_rules! choices {
    ($($item:item)*) => {$(
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        $item
    )*};
}

records! {
    pub struct Plan {
        /// Seed of the simulator, which decides the delays of packets and the order of tasks.
        pub schedule: u64,
        /// One-way latency of all links, in addition to that of a local network.
        pub latency_ms: u32,
        /// Bandwidth between any two members, at least 100; 0 for no limit.
        pub kb_per_second: u32,
        /// The seeds of all members; the first member if there are none.
        pub seeds: Vec<String>,
        /// Whether the first three members vote on locks. Otherwise the first one does.
        pub three_voters: bool,
        /// Whether broadcasts and key-values for more than two members are forwarded, as they are for more than 64 by default.
        pub forwards: bool,
        pub members: Vec<Member>,
        pub faults: Vec<Fault>,
    }

    /// A program, and the members that run it.
    pub struct Member {
        pub name: String,
        /// Number of further members with the same program. Those of `b` are `b2`, `b3`, and so on.
        pub copies: u32,
        pub start_ms: u32,
        /// Its only seed, in place of the seeds of the plan.
        pub seed: Option<String>,
        /// Additional one-way latency of its links.
        pub far_ms: u32,
        /// Age of its first process.
        pub uptime_days: u32,
        /// Whether it is in another zone than the rest.
        pub other_zone: bool,
        pub state_file: bool,
        pub long_messages: bool,
        /// Whether its types are a compatible, later version.
        pub newer_types: bool,
        pub steps: Vec<Step>,
        /// How the process ends after its steps; `None` if it keeps running.
        pub end: Option<End>,
        /// Number of times that the program starts again after its end, under the same name.
        pub reruns: u32,
        pub downtime_ms: u32,
        /// Whether the last process keeps running in spite of `end`, as after a deployment.
        pub last_stays: bool,
    }

    /// The options that subscriptions and services share.
    pub struct Inbox {
        /// A topic, or a prefix if it ends in `/`.
        pub topic: String,
        /// `None` for the default.
        pub when_full: Option<WhenFull>,
        /// 0 for the default, as in `max_bytes`.
        pub max_messages: u32,
        pub max_bytes: u32,
        /// Time after which the program closes it; 0 for never.
        pub close_ms: u32,
    }

    pub struct Subscribe {
        pub inbox: Inbox,
        pub coalesce: bool,
        pub replay: bool,
        /// Time before the first read.
        pub busy_ms: u32,
        /// Time for each message.
        pub read_ms: u32,
        /// Whether it publishes on [`REPLIES`] after each message.
        pub replies: bool,
    }

    pub struct Serve {
        pub inbox: Inbox,
        /// `None` for `serve_with`.
        pub way: Option<Way>,
        /// 0 for the default.
        pub handlers: u32,
        pub one_per_member: bool,
        pub messages_as_requests: bool,
        pub work_ms: u32,
        /// Further time for a one-way message.
        pub job_ms: u32,
        pub failure: Option<Failure>,
        /// Length of the response, or of each part of a stream.
        pub bytes: u32,
        /// Number of parts, if the way is a stream.
        pub parts: u32,
    }

    pub struct Send {
        /// `None` for `publish`.
        pub how: Option<How>,
        /// Whether it uses `send` in place of `tell`.
        pub waits: bool,
        /// The messages take these in turns. With a prefix, each message has its own topic below it.
        pub topics: Vec<String>,
        /// The messages take these lengths in turns.
        pub bytes: Vec<u32>,
        pub count: u32,
        pub gap_ms: u32,
    }

    pub struct Call {
        /// `None` for `Dest::Any`.
        pub to: Option<To>,
        pub topic: String,
        pub bytes: u32,
        pub count: u32,
        pub gap_ms: u32,
        /// Whether the calls overlap. Otherwise each follows the end of the last one.
        pub at_once: bool,
        pub ask_many: bool,
        /// 0 for the default.
        pub timeout_ms: u32,
        pub keep_trying: bool,
        pub run_to_end: bool,
        pub option: Option<CallOption>,
        /// Time after which the caller drops the call; 0 for never.
        pub drop_ms: u32,
    }

    /// Writes to key-values or state channels.
    pub struct Write {
        pub count: u32,
        /// Number of further keys that the writes take in turns.
        pub more_keys: u32,
        pub bytes: u32,
        pub gap_ms: u32,
        /// Whether the second half of the writes are removals.
        pub removes: bool,
        /// Time after which a key expires; 0 for never.
        pub expires_ms: u32,
        /// Whether all members write the same channels. Otherwise each has its own.
        pub shares: bool,
        /// Whether later processes of the member skip the writes.
        pub only_first_run: bool,
    }

    pub struct Lock {
        pub times: u32,
        pub hold_ms: u32,
        /// Whether it takes the lock only if that is free.
        pub tries: bool,
    }

    pub struct Fault {
        /// `None` for a partition between the member and all others.
        pub kind: Option<FaultKind>,
        pub member: String,
        pub at_ms: u32,
        pub for_ms: u32,
    }
}

choices! {
    /// A process takes its steps one after the other. Subscriptions and services continue in tasks.
    pub enum Step {
        Sleep(u32),
        Joined,
        Subscribe(Subscribe),
        Serve(Serve),
        Send(Send),
        Call(Call),
        OpenStore,
        StoresReady,
        /// Opens the store with this limit in bytes, and waits for the copies. Then it raises the limit, and waits again.
        RaiseStoreLimit(u32),
        WriteKeys(Write),
        WriteChannels(Write),
        Lock(Lock),
        ListLocks,
        /// With this timeout in milliseconds.
        Flush(u32),
        /// Takes a step in a task, for which the process does not wait.
        Spawn(Box<Step>),
    }

    pub enum End {
        Leave,
        LeaveWithin(u32),
        /// Returns from `main`.
        Return,
        /// Exits without a leave.
        Exit,
    }

    pub enum WhenFull {
        DropOldest,
        DropNewest,
        Wait,
    }

    /// A way to serve requests other than `serve_with`.
    pub enum Way {
        /// `requests`, and `Incoming::answer`.
        Answer,
        /// `requests`, and `Incoming::handle`.
        Handle,
        /// `requests`, and `Incoming::run`.
        Run,
        /// `serve_many`.
        Stream,
        /// `requests`, `Incoming::answers` and `Incoming::end`.
        Parts,
    }

    pub enum CallOption {
        Acks,
        Idempotent,
        IgnoreFailures,
        KeepOrder,
        /// With 1.
        MaxCrashes,
        ProtectLongJobs,
        /// With these milliseconds.
        WaitForHandler(u32),
    }

    pub enum Failure {
        Refuse,
        /// The handler returns the error of its own call, which no member serves.
        Nested,
    }

    pub enum How {
        Broadcast,
        /// `None` for `Dest::Any`.
        Tell(Option<To>),
    }

    pub enum To {
        Named(String),
        Owner,
        All,
        /// All members that match a condition, which all do.
        Matching,
        AnyMatching,
        /// More members than there are, so all but the sender.
        Nearest,
        /// So many of the nearest members.
        NearestFew(u32),
    }

    pub enum FaultKind {
        /// A partition between the member and this one only.
        CutFrom(String),
        /// No connection works between the member and these, while datagrams pass. It ignores `for_ms`, and never ends.
        Firewall(Vec<String>),
        Pause,
        /// The process is killed, and starts again at the end of the fault.
        Kill,
        /// Its connections are reset.
        Reset,
        /// Its open connections stop delivering.
        BlackHole,
        /// Its links lose this percentage of packets.
        Loss(u32),
    }
}

impl Plan {
    /// Returns the name of each member with its program.
    #[must_use]
    pub fn names(&self) -> Vec<(String, &Member)> {
        let mut names = Vec::new();
        for member in &self.members {
            names.push((member.name.clone(), member));
            names.extend((2..member.copies + 2).map(|copy| (format!("{}{copy}", member.name), member)));
        }
        names
    }

    /// Returns the names of the seeds.
    #[must_use]
    pub fn seed_names(&self) -> Vec<String> {
        match (self.seeds.as_slice(), self.members.first()) {
            ([], Some(first)) => vec![first.name.clone()],
            (seeds, _) => seeds.to_vec(),
        }
    }

    /// Returns the names of the voters; none if no member uses locks.
    #[must_use]
    pub fn voters(&self) -> Vec<String> {
        let names = self.names();
        let count = match self.steps().any(|step| matches!(step, Step::Lock(_) | Step::ListLocks)) {
            false => 0,
            true if self.three_voters && names.len() >= 3 => 3,
            true => 1,
        };
        names.into_iter().take(count).map(|(name, _)| name).collect()
    }

    /// Returns the steps of all programs, with the spawned ones in place of `Spawn`.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.members.iter().flat_map(|member| &member.steps).map(Step::inner)
    }

    /// Returns whether all names are present, all that are mentioned belong to a member, and the protocol has its bandwidth.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let names = self.names();
        let is_member = |name: &String| names.iter().any(|(member, _)| member == name);
        let is_reachable = |to: &Option<To>| !matches!(to, Some(To::Named(name)) if !is_member(name));
        let is_valid_step = |step: &Step| match step {
            Step::Subscribe(step) if step.replies && step.inbox.covers(REPLIES) => false,
            Step::Subscribe(Subscribe { inbox, .. }) | Step::Serve(Serve { inbox, .. }) => {
                !inbox.topic.is_empty()
            }
            Step::Send(Send { how: Some(How::Tell(to)), .. }) if !is_reachable(to) => false,
            Step::Send(send) => !send.topics.is_empty(),
            Step::Call(call) => !call.topic.is_empty() && is_reachable(&call.to),
            _ => true,
        };
        let is_valid_fault = |fault: &Fault| {
            is_member(&fault.member)
                && fault.blocked().iter().all(is_member)
                && !matches!(&fault.kind, Some(FaultKind::CutFrom(other)) if !is_member(other))
        };
        !self.members.is_empty()
            && !(1..100).contains(&self.kb_per_second)
            && self.members.iter().all(|member| !member.name.is_empty())
            && self.seeds.iter().all(is_member)
            && self.members.iter().filter_map(|member| member.seed.as_ref()).all(is_member)
            && self.steps().all(is_valid_step)
            && self.faults.iter().all(is_valid_fault)
    }

    pub(crate) fn to_json(&self) -> Value {
        let mut json = serde_json::to_value(self).expect("a plan has no maps");
        remove_defaults(&mut json);
        json
    }
}

impl Step {
    /// Returns the step itself, or the one that it spawns.
    #[must_use]
    pub fn inner(&self) -> &Self {
        match self {
            Self::Spawn(step) => step.inner(),
            step => step,
        }
    }
}

impl Inbox {
    /// Returns whether it receives this topic.
    #[must_use]
    pub fn covers(&self, topic: &str) -> bool {
        topic == self.topic || (self.topic.ends_with('/') && topic.starts_with(&self.topic))
    }
}

impl Serve {
    /// Returns whether its responses are streams.
    #[must_use]
    pub fn streams(&self) -> bool {
        matches!(self.way, Some(Way::Stream | Way::Parts))
    }
}

impl Call {
    /// Returns whether its handler may run more than once.
    #[must_use]
    pub fn is_idempotent(&self) -> bool {
        self.keep_trying || self.option == Some(CallOption::Idempotent)
    }

    /// Returns its timeout in milliseconds.
    #[must_use]
    pub fn timeout(&self) -> u32 {
        if self.timeout_ms == 0 { 5_000 } else { self.timeout_ms }
    }
}

impl Fault {
    /// Returns the members that a firewall separates from its member.
    #[must_use]
    pub fn blocked(&self) -> &[String] {
        match &self.kind {
            Some(FaultKind::Firewall(others)) => others,
            _ => &[],
        }
    }

    #[must_use]
    pub fn is_firewall(&self) -> bool {
        matches!(self.kind, Some(FaultKind::Firewall(_)))
    }
}

/// Returns whether a destination can be several members.
#[must_use]
pub fn is_many(to: Option<&To>) -> bool {
    matches!(to, Some(To::All | To::Matching | To::Nearest | To::NearestFew(_)))
}

fn remove_defaults(json: &mut Value) {
    match json {
        Value::Array(items) => items.iter_mut().for_each(remove_defaults),
        Value::Object(fields) => {
            fields.values_mut().for_each(remove_defaults);
            // A key with a capital is a variant.
            fields.retain(|key, value| {
                let is_default =
                    value.is_null() || *value == false || *value == 0 || *value == Value::Array(vec![]);
                !is_default || key.starts_with(char::is_uppercase)
            });
        }
        _ => {}
    }
}

/// Prints a line for each member, step and fault.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_json(f, &self.to_json(), 0)
    }
}

fn write_json(f: &mut fmt::Formatter<'_>, json: &Value, indent: usize) -> fmt::Result {
    let Value::Object(fields) = json else { return write!(f, "{json}") };
    let is_list = |key: &str| ["members", "steps", "faults"].contains(&key);
    // By key, because the feature `preserve_order` of `serde_json` depends on the other packages of a build.
    let mut fields: Vec<_> = fields.iter().collect();
    fields.sort_by_key(|(key, _)| (is_list(key), *key == "faults", *key != "name", *key != "inbox", *key));
    f.write_str("{")?;
    for (position, (key, value)) in fields.into_iter().enumerate() {
        write!(f, "{}\"{key}\": ", if position == 0 { "" } else { ", " })?;
        match value {
            Value::Array(items) if is_list(key) => {
                for (position, item) in items.iter().enumerate() {
                    write!(f, "{}\n{:2$}", if position == 0 { "[" } else { "," }, "", indent + 2)?;
                    write_json(f, item, indent + 2)?;
                }
                f.write_str("]")?;
            }
            value => write_json(f, value, indent)?,
        }
    }
    f.write_str("}")
}

impl FromStr for Plan {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let plan: Self =
            serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| error.to_string())?;
        if plan.is_valid() {
            Ok(plan)
        } else {
            Err("a name or topic is missing, a name belongs to no member, or kb_per_second is below 100"
                .into())
        }
    }
}
