//! Plays a plan on `adapter-sim`.

mod calls;
mod messages;
mod process;
mod state;

use std::collections::BTreeMap;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use adapter_sim::machine::Instant;
use adapter_sim::{Cluster, Kernel, Link, MemberId, Name, NodeId};
use sim::fault::{Firewall, Paths};

use self::process::Process;
use crate::history::{History, Message, seconds};
use crate::plan::{Fault, FaultKind, Member, Plan};

const DAY: Duration = Duration::from_secs(24 * 3_600);
/// Interval at which the run looks for its end.
const TICK: Duration = Duration::from_secs(1);
/// Seconds without any step, fault or delivery after which a run ends. They exceed the 10 s of the manual's longest wait without a
/// fault. After a fault, a dead connection may take a minute to close.
const REST: f64 = 12.0;
const REST_AFTER_FAULTS: f64 = 100.0;
/// Further seconds after which a step counts as hung. They exceed the longest timeout.
const STEP_MAX: f64 = 200.0;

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

    /// Records the end of a member's current process. Returns whether it has had one.
    fn record_end(&self, name: &str, now: Instant, is_killed: bool) -> bool {
        let now = self.seconds(now);
        let mut history = self.history();
        let mut processes = history.processes.iter_mut();
        let Some(process) = processes.find(|it| it.name == name && it.ended.is_none()) else { return false };
        process.ending.get_or_insert(now);
        process.ended = Some(now);
        process.has_crashed |= is_killed;
        true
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
    history.panic = played.err().map(|panic| match panic.downcast::<String>() {
        Ok(text) => *text,
        Err(panic) => panic.downcast_ref::<&str>().copied().unwrap_or_default().into(),
    });
    mem::take(&mut *history)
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
    cluster.exits = true;
    if plan.forwards {
        cluster.talk.max_direct = 2;
    }
    let mut nodes = Vec::new();
    for (name, member) in plan.names() {
        // After the links and the faults are in place.
        cluster.start_after = millis(member.start_ms) + Duration::from_nanos(1);
        cluster.seeds = Some(member.seed.clone().map_or_else(|| plan.seed_names(), |seed| vec![seed]));
        cluster.uptime = DAY * member.uptime_days;
        cluster.zone = member.other_zone.then(|| "other".into());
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
        Some(FaultKind::Firewall(others)) => {
            let paths = Paths::between(&[vec![id], others.iter().map(|other| find(other).id).collect()]);
            cluster.at(begin, move |cluster| cluster.network.add_rule(Firewall::datagrams_only(paths)));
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

/// Runs until all has come to rest.
fn run(cluster: &mut Cluster, world: &World, nodes: &[Node]) {
    let plan = &world.plan;
    let starts = plan.members.iter().map(|member| member.start_ms);
    let faults = plan.faults.iter().map(|fault| fault.at_ms + fault.for_ms);
    let mut active_until = seconds(starts.chain(faults).max().unwrap_or(0));
    let scripts: Vec<&Node> = nodes.iter().filter(|node| node.member.end.is_some()).collect();
    let mut records = 0;
    loop {
        let mut down = usize::MAX;
        cluster.run_until(cluster.now() + TICK, |cluster| {
            let now_down = scripts.iter().filter(|node| cluster.machines().get(node.id).is_none()).count();
            now_down > mem::replace(&mut down, now_down)
        });
        for node in &scripts {
            supervise(cluster, world, node);
        }

        let (history, now) = (world.history(), world.seconds(cluster.now()));
        let is_busy =
            history.processes.iter().any(|it| it.ended.is_none() && (it.busy > 0 || it.ending.is_some()));
        if history.records() > mem::replace(&mut records, history.records()) {
            active_until = active_until.max(now);
        }
        // The handlers of such a call may run until its timeout, because they are not cancelled or miss the cancellation.
        for call in
            history.calls.iter().filter(|it| it.step.run_to_end || it.step.ask_many && !it.has_succeeded())
        {
            active_until = active_until.max(call.began + seconds(call.step.timeout()));
        }
        let mut rest = if plan.faults.is_empty() { REST } else { REST_AFTER_FAULTS };
        if history.messages.iter().any(Message::is_broadcast) {
            rest += crate::BROADCAST_REPAIR;
        }
        if plan.kb_per_second > 0 {
            // Bytes on their way cause no record.
            let bytes = history.bytes_sent() + history.bytes_responded();
            rest += 2.0 * bytes / (f64::from(plan.kb_per_second) * 1e3);
        }
        if now > active_until + rest + if is_busy { STEP_MAX } else { 0.0 } {
            break;
        }
    }
    world.is_over.store(true, Relaxed);
    cluster.run_for(process::LOOK_INTERVAL);
}

/// Records that a program has exited, and starts it again if the plan says so.
fn supervise(cluster: &mut Cluster, world: &World, node: &Node) {
    if cluster.machines().get(node.id).is_some() || !world.record_end(&node.name, cluster.now(), false) {
        return;
    }
    let runs = world.history().processes.iter().filter(|process| process.name == node.name).count();
    if runs <= node.member.reruns as usize {
        let id = node.id;
        cluster.at(cluster.now() + millis(node.member.downtime_ms), move |cluster| cluster.restart(id));
    }
}
