//! A member that exchanges messages, as a process: it sends numbered messages of each kind, calls other members, and
//! records what it receives.
//!
//! It prints violated guarantees at once, as `wrong …`, and the start and end of each call, so that its parent can
//! compare both ends. At the end it prints how many messages it has sent and received.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use adapter_tokio::stream::Subscription;
use adapter_tokio::talk::{
    CallError, CallOptions, Dest, SubscribeOptions, Talk, Topic, TypedDelivery, WhenFull,
};
use adapter_tokio::{Key, MemberId, Name};
use smol::Timer;
use swim_driver::{Handle, epoch_now};
use tokio::runtime::{Builder, Runtime};

use crate::adapter::Adapter;
use crate::node::{Role, endpoint, name};
use crate::rig::HOSTS;

/// Kinds of messages, each with its own topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// To one member.
    Direct,
    /// To all. Slow readers lose the oldest messages.
    Published,
    /// To all. The publisher waits for slow readers.
    Awaited,
    Broadcast,
}

impl Kind {
    pub(crate) const ALL: [Self; 4] = [Self::Direct, Self::Published, Self::Awaited, Self::Broadcast];

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Direct => "direct",
            Self::Published => "published",
            Self::Awaited => "awaited",
            Self::Broadcast => "broadcast",
        }
    }

    const fn topic(self) -> Topic<MessageId> {
        Topic::new(self.as_str())
    }
}

const JOBS: Topic<String, ()> = Topic::new("jobs");
const JOBS_AT_ONCE: usize = 16;

/// Pause between two messages of a kind.
const PAUSE: Duration = Duration::from_millis(50);
/// Pause between two calls, and between two broadcasts.
const LONG_PAUSE: Duration = Duration::from_millis(200);
/// Timeout of calls without faults. It ends before the test asks for the reports.
const FAULT_FREE_TIMEOUT: Duration = Duration::from_secs(9);

struct Talker {
    cluster: Handle<Talk>,
    host: usize,
    /// Number of this run. Later runs have larger numbers.
    run: u64,
    records: Mutex<Records>,
}

#[derive(Default)]
struct Records {
    /// Number of sent messages, by kind and receiver.
    sent: BTreeMap<(Kind, usize), u64>,
    read: BTreeMap<(Kind, MemberId), Series>,
    /// Broadcasts by sender and run. Those of an earlier run may arrive later, after a partition.
    broadcasts: BTreeMap<(MemberId, u64), Series>,
    phase: Phase,
}

/// The last command of the parent.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Talk,
    /// There are no faults and all members are known, so each call must succeed.
    FaultFree,
    Stop,
}

/// Runs until the process is killed.
pub(crate) fn run(role: &Role) {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a thread");
    let run = epoch_now().get();
    let cluster = start(role, &runtime);
    let talker = Arc::new(Talker { cluster, host: role.host, run, records: Mutex::default() });
    for kind in Kind::ALL {
        let rules = if kind == Kind::Awaited {
            SubscribeOptions::new().when_full(WhenFull::Wait)
        } else {
            SubscribeOptions::new()
        };
        let messages = talker.cluster.subscribe(&[&kind.topic()], rules).expect("an inbox");
        smol::spawn(Arc::clone(&talker).read(kind, messages)).detach();
        smol::spawn(Arc::clone(&talker).send(kind)).detach();
    }
    let serving = talker.cluster.serve(&JOBS, JOBS_AT_ONCE, |job, _request| async move {
        println!("started {job}");
        // Jobs take up to a third of a second, so that members are killed during some of them.
        Timer::after(PAUSE * u32::try_from(job.len() % 7).unwrap_or(0)).await;
        Ok::<_, CallError>(())
    });
    drop(serving.expect("it serves"));
    smol::spawn(Arc::clone(&talker).call()).detach();
    io::stdin().lines().map_while(Result::ok).for_each(|line| talker.handle_command(&line));
}

fn start(role: &Role, runtime: &Runtime) -> Handle<Talk> {
    macro_rules! start {
        ($adapter:ident) => {{
            let key = Key::from_bytes([7; 32]);
            let member = $adapter::talk::member("kernel", &name(role.host), key).bind(endpoint(role.host));
            role.seeds
                .iter()
                .fold(member, |member, &seed| member.join(endpoint(seed)))
                .spawn()
                .expect("it starts")
                .0
        }};
    }
    let _within = runtime.enter();
    if role.adapter == Adapter::Smol { start!(adapter_smol) } else { start!(adapter_tokio) }
}

fn id(host: usize) -> MemberId {
    Name::new(&name(host)).expect("a name").id()
}

impl Talker {
    fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_stopped(&self) -> bool {
        self.records().phase == Phase::Stop
    }

    fn others(&self) -> impl Iterator<Item = usize> + Clone + use<> {
        let own = self.host;
        (0..HOSTS).filter(move |&host| host != own)
    }

    async fn send(self: Arc<Self>, kind: Kind) {
        for to in self.others().cycle() {
            Timer::after(if kind == Kind::Broadcast { LONG_PAUSE } else { PAUSE }).await;
            if self.is_stopped() {
                return;
            }
            let endpoint = (kind, if kind == Kind::Direct { to } else { self.host });
            let number = self.records().sent.get(&endpoint).map_or(1, |sent| sent + 1);
            let (topic, message) = (kind.topic(), (self.run, number));
            let is_sent = match kind {
                Kind::Direct => {
                    self.cluster.tell(Dest::One(id(to)), &topic, &message).is_ok_and(|reported| reported > 0)
                }
                Kind::Published => self.cluster.tell(Dest::All, &topic, &message).is_ok(),
                Kind::Awaited => self.cluster.publish(&topic, &message).await.is_ok(),
                Kind::Broadcast => self.cluster.broadcast(&topic, &message).is_ok(),
            };
            if is_sent {
                self.records().sent.insert(endpoint, number);
            }
        }
    }

    async fn read(self: Arc<Self>, kind: Kind, mut messages: Subscription<MessageId>) {
        while let Some(delivery) = messages.next().await {
            let mut records = self.records();
            match delivery {
                TypedDelivery::Message { from, value, .. } => {
                    let series = match kind {
                        Kind::Broadcast => records.broadcasts.entry((from, value.0)).or_default(),
                        _ => records.read.entry((kind, from)).or_default(),
                    };
                    if let Err(wrong) = series.read(value) {
                        println!("wrong {} of {from}: {wrong}", kind.as_str());
                    }
                }
                TypedDelivery::Missed { from, count, .. } if kind == Kind::Broadcast => {
                    println!("wrong broadcast of {from}: {count} are missed");
                }
                TypedDelivery::Missed { from, count, .. } => {
                    records.read.entry((kind, from)).or_default().miss(count);
                }
                other => println!("wrong delivery: {other:?}"),
            }
        }
    }

    /// Calls one member and any member in turn.
    async fn call(self: Arc<Self>) {
        for (number, to) in self.others().cycle().enumerate() {
            Timer::after(LONG_PAUSE).await;
            let phase = self.records().phase;
            if phase == Phase::Stop {
                return;
            }
            let talker = Arc::clone(&self);
            smol::spawn(async move {
                let job = format!("{}.{}.{number}", talker.host, talker.run);
                let dest = if number.is_multiple_of(2) { Dest::Any } else { Dest::One(id(to)) };
                // Without faults each call must succeed, however slow the machine is.
                let options = match phase {
                    Phase::FaultFree => CallOptions::new().timeout(FAULT_FREE_TIMEOUT),
                    _ => CallOptions::new(),
                };
                println!("called {job}");
                let outcome = talker.cluster.ask_with(dest, &JOBS, &job, options).await;
                let outcome = match outcome {
                    Ok(()) => "answered".into(),
                    Err(fault) => {
                        if phase == Phase::FaultFree {
                            println!("wrong call {job} without faults: {fault}");
                        }
                        format!(
                            "{} {:?}",
                            if fault.kind().may_have_run() { "lost" } else { "refused" },
                            fault.kind()
                        )
                    }
                };
                println!("ended {job} {outcome}");
            })
            .detach();
        }
    }

    fn handle_command(&self, line: &str) {
        match line {
            "fault-free" => self.records().phase = Phase::FaultFree,
            "stop" => self.records().phase = Phase::Stop,
            "report" => self.report(),
            _ => panic!("unknown command: {line}"),
        }
    }

    fn report(&self) {
        let records = self.records();
        for ((kind, to), count) in &records.sent {
            println!("sent {} {to} {} {count}", kind.as_str(), self.run);
        }
        for host in 0..HOSTS {
            for kind in Kind::ALL {
                if let Some(series) = records.read.get(&(kind, id(host))) {
                    println!("read {} {host} {} {}", kind.as_str(), series.last.0, series.known());
                }
            }
            if let Some((_, series)) =
                records.broadcasts.range((id(host), 0)..=(id(host), u64::MAX)).next_back()
            {
                println!("read broadcast {host} {} {}", series.last.0, series.known());
            }
        }
        println!("reported");
    }
}

/// The run of the sender, and the number of the message in that run.
pub(crate) type MessageId = (u64, u64);

/// Messages of one sender on one topic, as received by one reader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Series {
    pub(crate) last: MessageId,
    /// Messages that were reported as missed since the last one.
    pub(crate) missed: u64,
}

impl Series {
    /// Records the next message. The first one of a run sets the start, because earlier ones had other readers.
    pub(crate) fn read(&mut self, message: MessageId) -> Result<(), String> {
        let Self { last, missed } = std::mem::replace(self, Self { last: message, missed: 0 });
        let (run, number) = message;
        if run > last.0 {
            return Ok(());
        }
        if message <= last {
            self.last = last;
            return Err(format!("{number} of run {run} was read after {} of run {}", last.1, last.0));
        }
        let gap = number - last.1 - 1;
        if gap == missed {
            Ok(())
        } else {
            Err(format!("{gap} are missing before {number}, {missed} were reported as missed"))
        }
    }

    pub(crate) fn miss(&mut self, count: u64) {
        self.missed += count;
    }

    /// Number of messages of this run that were received or reported as missed.
    pub(crate) fn known(&self) -> u64 {
        self.last.1 + self.missed
    }
}

pub(crate) fn a_series_detects_reordered_and_missing_messages() {
    let mut series = Series::default();
    assert_eq!(series.read((1, 5)), Ok(()));
    assert_eq!(series.read((1, 6)), Ok(()));
    assert!(series.read((1, 6)).is_err(), "it came twice");
    assert!(series.read((1, 9)).is_err(), "two are missing without a report");
    series.miss(2);
    assert_eq!(series.read((1, 12)), Ok(()));
    series.miss(1);
    assert_eq!(series.known(), 13);
    assert_eq!(series.read((2, 1)), Ok(()));
    assert!(series.read((1, 13)).is_err(), "its sender has started again since");
}
