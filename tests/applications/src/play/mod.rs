//! Plays a plan on `adapter-sim`. The comparison compiles this folder once for each release, as `super::adapter`.

mod calls;
mod messages;
mod process;
mod state;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use applications::history::{History, seconds};
use applications::plan::{Fault, FaultKind, Member, Plan};

use self::process::Process;
use super::adapter::{self, Cluster, Instant, Kernel, Link, MemberId, Name, NodeId};

const DAY: Duration = Duration::from_secs(24 * 3_600);
/// Interval at which the run looks for its end.
const TICK: Duration = Duration::from_secs(1);
/// Seconds without any step, fault or delivery after which a run ends. They exceed the 10 s of the manual's longest wait without a
/// fault. After a fault, a dead connection may take a minute to close.
const REST: f64 = 12.0;
const REST_AFTER_FAULTS: f64 = 100.0;
/// Seconds after which a run ends although a step hangs.
const RUN_MAX: f64 = 10_000.0;

/// What all processes of a run share.
struct World {
    plan: Plan,
    names: BTreeMap<MemberId, String>,
    origin: Instant,
    history: Mutex<History>,
    /// Tells the processes to record their last view.
    is_over: AtomicBool,
}

impl World {
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn seconds(&self, now: Instant) -> f64 {
        now.since(self.origin).as_secs_f64()
    }

    /// Records the end of a member's current process, if it has one.
    fn record_end(&self, name: &str, now: Instant, is_killed: bool) {
        let now = self.seconds(now);
        let mut history = self.history();
        if let Some(process) = history.processes.iter_mut().find(|it| it.name == name && it.ended.is_none()) {
            process.ending.get_or_insert(now);
            process.ended = Some(now);
            process.has_crashed |= is_killed;
        }
    }
}

fn millis(millis: u32) -> Duration {
    Duration::from_millis(millis.into())
}

/// Plays a plan, and returns what its applications have seen.
#[must_use]
pub fn play(plan: &Plan) -> History {
    let mut cluster = Cluster::new(plan.schedule);
    // An empty cluster takes no time, and old processes need a past.
    cluster.run_for(DAY * plan.members.iter().map(|member| member.uptime_days).max().unwrap_or(0));
    let id = |name: &str| Name::new(name).expect("a letter and a number").id();
    let world = Arc::new(World {
        plan: plan.clone(),
        names: plan.names().into_iter().map(|(name, _)| (id(&name), name)).collect(),
        origin: cluster.now(),
        history: Mutex::default(),
        is_over: AtomicBool::new(false),
    });
    let played = catch_unwind(AssertUnwindSafe(|| {
        let nodes = spawn_members(&mut cluster, &world);
        for fault in &plan.faults {
            schedule_fault(&mut cluster, &world, &nodes, fault);
        }
        run(&mut cluster, &world, &nodes);
    }));
    let mut history = world.history();
    history.end = world.seconds(cluster.now());
    history.trace_hash = cluster.trace_hash().0;
    history.panic = played.err().map(|panic| match panic.downcast::<String>() {
        Ok(text) => *text,
        Err(panic) => panic.downcast_ref::<&str>().copied().unwrap_or_default().into(),
    });
    std::mem::take(&mut *history)
}

#[derive(Clone)]
struct Node {
    id: NodeId,
    name: String,
    member: Member,
}

fn spawn_members(cluster: &mut Cluster, world: &Arc<World>) -> Vec<Node> {
    let plan = &world.plan;
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_links(link(plan.latency_ms, 0));
    let bandwidth = (plan.kb_per_second > 0).then(|| u64::from(plan.kb_per_second) * 1_000);
    cluster.network.set_stream_bandwidth(bandwidth);
    cluster.seeds = Some(plan.seed_names());
    cluster.exits = true;
    let mut nodes = Vec::new();
    for (name, member) in plan.names() {
        // After the links and the faults are in place.
        cluster.start_after = millis(member.start_ms) + Duration::from_nanos(1);
        cluster.uptime = DAY * member.uptime_days;
        cluster.state_file = member.state_file;
        cluster.talk.long_messages = member.long_messages;
        let (world, program) = (Arc::clone(world), member.clone());
        let id = match member.newer_types {
            false => cluster.spawn_with_events(&name, move |handle, events| {
                Process::<u32>::new(handle, &world).main(events, program.clone())
            }),
            true => cluster.spawn_with_events(&name, move |handle, events| {
                Process::<u64>::new(handle, &world).main(events, program.clone())
            }),
        };
        nodes.push(Node { id, name, member: member.clone() });
    }
    for node in nodes.iter().filter(|node| node.member.far_ms > 0) {
        set_links_of(cluster, plan, &nodes, node, 0);
    }
    nodes
}

fn link(latency_ms: u32, loss_percent: u32) -> Link {
    let local = Link::default().latency;
    let latency = *local.start() + millis(latency_ms)..=*local.end() + millis(latency_ms);
    Link { latency, loss: f64::from(loss_percent) / 100.0 }
}

fn set_links_of(cluster: &mut Cluster, plan: &Plan, nodes: &[Node], node: &Node, loss_percent: u32) {
    for other in nodes.iter().filter(|other| other.id != node.id) {
        let link = link(plan.latency_ms + node.member.far_ms + other.member.far_ms, loss_percent);
        cluster.network.set_link(node.id, other.id, link.clone());
        cluster.network.set_link(other.id, node.id, link);
    }
}

fn schedule_fault(cluster: &mut Cluster, world: &Arc<World>, nodes: &[Node], fault: &Fault) {
    let find = |name: &str| nodes.iter().find(|node| node.name == name).expect("the plan is valid").clone();
    let node = find(&fault.member);
    let id = node.id;
    let begin = world.origin + millis(fault.at_ms);
    let end = begin + millis(fault.for_ms);
    match &fault.kind {
        None => {
            cluster.at(begin, move |cluster| cluster.network.isolate(id));
            cluster.at(end, move |cluster| cluster.network.rejoin(id));
        }
        Some(FaultKind::CutFrom(other)) => {
            let other = find(other).id;
            cluster.at(begin, move |cluster| cluster.network.partition(&[&[id], &[other]]));
            cluster.at(end, move |cluster| cluster.network.reunite(&[&[id], &[other]]));
        }
        Some(FaultKind::Pause) => {
            cluster.at(begin, move |cluster| cluster.pause(id));
            cluster.at(end, move |cluster| cluster.resume(id));
        }
        Some(FaultKind::Kill) => {
            let world = Arc::clone(world);
            cluster.at(begin, move |cluster| {
                if cluster.machines().get(id).is_some() {
                    world.record_end(&node.name, cluster.now(), true);
                    cluster.bounce(id, end.since(begin));
                }
            });
        }
        Some(FaultKind::Reset) => cluster.at(begin, move |cluster| cluster.reset_streams(id)),
        Some(FaultKind::BlackHole) => cluster.at(begin, move |cluster| cluster.black_hole(id)),
        Some(FaultKind::Loss(percent)) => {
            for (at, percent) in [(begin, *percent), (end, 0)] {
                let (world, nodes, node) = (Arc::clone(world), nodes.to_vec(), node.clone());
                cluster.at(at, move |cluster| set_links_of(cluster, &world.plan, &nodes, &node, percent));
            }
        }
    }
}

/// Runs until all has come to rest, and starts programs again as a supervisor does.
fn run(cluster: &mut Cluster, world: &World, nodes: &[Node]) {
    let plan = &world.plan;
    let starts = plan.members.iter().map(|member| member.start_ms);
    let faults = plan.faults.iter().map(|fault| fault.at_ms + fault.for_ms);
    let mut busy_until = seconds(starts.chain(faults).max().unwrap_or(0));
    let least_rest = if plan.faults.is_empty() { REST } else { REST_AFTER_FAULTS };
    let mut rest = least_rest;
    let scripts: Vec<&Node> = nodes.iter().filter(|node| node.member.end.is_some()).collect();
    let has_exited = |is_down: bool, node: &Node| {
        is_down && world.history().processes.iter().any(|it| it.name == node.name && it.ended.is_none())
    };
    let mut records = 0;
    while world.seconds(cluster.now()) < (busy_until + rest).min(RUN_MAX) {
        let running = |cluster: &Cluster, node: &Node| cluster.machines().get(node.id).is_some();
        let tick = cluster.now() + TICK;
        let mut down = scripts.iter().filter(|node| !running(cluster, node)).count();
        cluster.run_until(tick, |cluster| {
            let now_down = scripts.iter().filter(|node| cluster.machines().get(node.id).is_none()).count();
            now_down > std::mem::replace(&mut down, now_down)
        });
        let now = cluster.now();
        for node in &scripts {
            if !has_exited(!running(cluster, node), node) {
                continue;
            }
            world.record_end(&node.name, now, false);
            let runs = world.history().processes.iter().filter(|it| it.name == node.name).count();
            if runs <= node.member.reruns as usize {
                let (id, at) = (node.id, now + millis(node.member.downtime_ms));
                cluster.at(at, move |cluster| cluster.restart(id));
                busy_until = busy_until.max(world.seconds(at));
            }
        }
        let history = world.history();
        let is_busy =
            history.processes.iter().any(|it| it.ended.is_none() && (it.busy > 0 || it.ending.is_some()));
        let now_records =
            history.handlers.len() + history.inboxes.iter().map(|it| it.items.len()).sum::<usize>();
        if is_busy || now_records > std::mem::replace(&mut records, now_records) {
            busy_until = busy_until.max(world.seconds(now));
        }
        // The handlers of such a call may run until its timeout.
        for call in history.calls.iter().filter(|call| call.step.run_to_end) {
            busy_until = busy_until.max(call.began + seconds(call.step.timeout()));
        }
        if plan.kb_per_second > 0 {
            // Bytes on their way cause no record.
            rest = least_rest + 2.0 * history.bytes_sent() / (f64::from(plan.kb_per_second) * 1e3);
        }
    }
    world.is_over.store(true, Relaxed);
    cluster.run_for(process::LOOK_INTERVAL);
}
