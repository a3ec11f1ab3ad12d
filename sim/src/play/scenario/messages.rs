//! Messages that members of a scenario exchange.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_talk::StoreConfig;

use super::command::Repetition;
use super::format::NodeSet;
use super::play::Stage;
use super::verbs::{Fault, MemberFault};
use super::{progress, report};
use crate::NodeId;
use crate::laws::messages::{Ended, MemberRun, Note};
use crate::world::program::{CallSpec, To};
use crate::world::{LARGE_CLUSTER, Participant, ProgramCommand, Startup, TIME_TO_LEAVE};

/// How long a caller waits for the response to a job after its duration.
const RESPONSE_MAX: Duration = Duration::from_secs(30);
/// Maximum time until a request arrives.
const REQUEST_MAX: Duration = Duration::from_millis(20);

/// Lets the programs of these nodes act, now and at the times of the repetition, beside the next commands.
pub(super) fn perform<M: Participant>(
    stage: &mut Stage<M>,
    nodes: &NodeSet,
    commands: &[ProgramCommand],
    repetition: Repetition,
) {
    let begin = stage.now();
    for time in 0..repetition.count {
        let at = begin + repetition.every * time;
        for (node, command) in
            nodes.iter().flat_map(|node| commands.iter().map(move |command| (node, *command)))
        {
            if at == begin {
                stage.world.cluster.with(node, |machine, now| machine.perform(now, &command));
            } else {
                stage.world.cluster.at(at, move |cluster| {
                    cluster.with(node, |machine, now| machine.perform(now, &command));
                });
            }
        }
    }
}

/// Sends each of these nodes a request that takes this long, and lets it leave meanwhile.
pub(super) fn leave_with_a_job<M: Participant>(
    stage: &mut Stage<M>,
    nodes: &NodeSet,
    job: Duration,
    down: Option<Duration>,
) -> Result<(), String> {
    for node in nodes.iter() {
        let running = stage.running();
        let caller = running.iter().find(|other| *other > node).or_else(|| running.iter().next());
        let caller = caller.filter(|caller| *caller != node).ok_or("no other member is there to ask it")?;
        let question = CallSpec {
            to: To::One(node.0),
            bytes: 0,
            job,
            parts: 0,
            within: job + RESPONSE_MAX,
            may_repeat: false,
        };
        stage.world.cluster.with(caller, |machine, now| machine.perform(now, &ProgramCommand::Ask(question)));
        stage.world.cluster.run_for(REQUEST_MAX);
        Fault::from(MemberFault::Leave(node)).apply(&mut stage.world)?;
        if let Some(down) = down {
            let back = stage.now() + TIME_TO_LEAVE.max(job) + down;
            stage.world.population_of(node).restart_at(&mut stage.world.cluster, node, back);
        }
    }
    Ok(())
}

/// Starts these nodes, whose programs can act in the same instant.
pub(super) fn launch<M: Participant>(
    stage: &mut Stage<M>,
    nodes: &NodeSet,
    cut_off: Option<Duration>,
) -> Result<(), String> {
    for node in nodes.iter() {
        if stage.world.cluster.machines().get(node).is_some_and(|machine| !machine.node().has_left()) {
            return Err(format!("{node} runs"));
        }
        if let Some(time) = cut_off {
            stage.world.cluster.network.isolate(node);
            stage.world.cluster.at(stage.now() + time, move |cluster| cluster.network.rejoin(node));
        }
        stage.world.start(node, Startup::New, None)?;
    }
    Ok(())
}

/// Time in which members send all messages.
const SEND_MAX: Duration = Duration::from_secs(600);
/// Minimum time after the last fault in which all messages arrive.
const ARRIVE_MAX: Duration = Duration::from_secs(70);
/// Time for large clusters, whose streams are not cut.
const ARRIVE_MAX_IF_LARGE: Duration = Duration::from_secs(40);
/// A stream may resume as long after a partition as that lasted, and messages then need this time.
const RESUMED_MAX: Duration = Duration::from_secs(10);
/// Time after which a member has requested a refused copy of key-values again: it does so each minute.
const REFUSED_MAX: Duration = Duration::from_secs(70);
/// Time in which a forwarded message arrives without faults.
const FORWARDED_MAX: Duration = Duration::from_secs(1);
/// Time after the last message in which all connections close: they do after a minute.
const CLOSE_MAX: Duration = Duration::from_secs(75);
/// Time in which members must then have no deadline.
const REST: Duration = Duration::from_secs(5);

/// Ends the faults that last, and waits until the others are over, and all messages were sent and have arrived. Then every
/// subscriber has received them, or knows how many it missed. Later all connections are closed, and in the end the
/// members make [progress] again. The laws check that.
pub(super) fn recover<M: Participant>(stage: &mut Stage<M>) -> Result<String, String> {
    let begin = stage.now();
    stage.heal_hosts();
    if let Some(since) = stage.faulty_since.take() {
        stage.repair();
        stage.longest_fault = stage.longest_fault.max(begin.since(since));
    }
    while stage.now() < stage.busy_until || stage.programs().any(|(_, program)| !program.has_sent_all()) {
        let late = stage.programs().find(|(_, program)| !program.has_sent_all()).map(|(node, _)| node);
        if stage.world.cluster.violation().is_some() {
            return Ok(String::new());
        }
        if let Some(node) = late.filter(|_| stage.now() >= begin + SEND_MAX) {
            stage.world.cluster.fail("wait", node, format!("still has messages to send after {SEND_MAX:?}"));
            return Ok(String::new());
        }
        stage.world.cluster.run_for(Duration::from_secs(1));
    }
    let is_large = stage.ours.len() >= LARGE_CLUSTER;
    let arrive = if is_large { ARRIVE_MAX_IF_LARGE } else { ARRIVE_MAX };
    stage.world.cluster.run_for(arrive.max(stage.longest_fault + RESUMED_MAX));
    let has_store_limits = stage.world.population.programs.store_limits != StoreConfig::new();
    if has_store_limits {
        stage.world.cluster.run_for(REFUSED_MAX);
    }
    // Old messages must have arrived without the help of new ones, and under the loss that the cluster has started with.
    perform_all(stage, |_| ProgramCommand::Settle);
    // A member does not rest while it refuses a copy, or waits for the end of one. Neither does a voter of an earlier recovery.
    if !is_large && !has_store_limits && stage.voters.is_none() {
        stage.world.cluster.run_for(CLOSE_MAX);
        perform_all(stage, |_| ProgramCommand::Rest);
        stage.world.cluster.run_for(REST);
        perform_all(stage, |streams| ProgramCommand::HasRested { streams });
    }
    if progress::demand(stage) {
        stage.world.cluster.run_for(FORWARDED_MAX);
        perform_all(stage, |_| ProgramCommand::Settle);
    }
    Ok(format!("true after {}", report::time(stage.now().since(begin))))
}

/// Lets all members act, with the number of streams of their hosts other than watches.
fn perform_all<M: Participant>(stage: &mut Stage<M>, command: fn(usize) -> ProgramCommand) {
    let cluster = &mut stage.world.cluster;
    for node in cluster.machines().nodes() {
        let watches = cluster.machines().get(node).map_or(0, |machine| machine.node().watches().count());
        let streams = cluster.streams(node).saturating_sub(watches);
        cluster.with(node, |machine, now| machine.perform(now, &command(streams)));
    }
}

/// Number of messages from one member to another, if both still run.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct MailCount {
    sent: u64,
    read: u64,
    missed: u64,
}

/// Counts the messages between each two members.
fn mail<M: Participant>(stage: &Stage<M>) -> BTreeMap<(NodeId, NodeId), MailCount> {
    let runs: BTreeMap<MemberRun, NodeId> =
        stage.programs().map(|(node, program)| (program.run(), node)).collect();
    let mut mail: BTreeMap<(NodeId, NodeId), MailCount> = BTreeMap::new();
    for (node, program) in stage.programs() {
        for note in program.notes() {
            match note {
                Note::Sent { to, is_certain: true, .. } => {
                    for reader in to.iter().filter_map(|run| runs.get(run)) {
                        mail.entry((node, *reader)).or_default().sent += 1;
                    }
                }
                Note::Read { from, .. } => {
                    if let Some(from) = runs.get(from) {
                        mail.entry((*from, node)).or_default().read += 1;
                    }
                }
                Note::Missed { from, count, .. } => {
                    mail.entry((NodeId(*from), node)).or_default().missed += count;
                }
                _ => {}
            }
        }
    }
    mail
}

/// Checks that every member that runs has received each message to it, or knows that it missed it.
pub(super) fn is_all_read<M: Participant>(stage: &Stage<M>) -> Result<(), String> {
    if let Some((node, _)) = stage.programs().find(|(_, program)| !program.has_sent_all()) {
        return Err(format!("{node} still has messages to send"));
    }
    let wrong = mail(stage).into_iter().find(|(_, mail)| mail.read + mail.missed < mail.sent);
    wrong.map_or(Ok(()), |((from, to), MailCount { sent, read, missed })| {
        Err(format!(
            "{to} has read {read} of {sent} messages of {from}, and knows of {missed} that it misses"
        ))
    })
}

/// Returns the ends of all calls of a member, in the order of the calls; `None` for open ones.
pub(super) fn calls(notes: &[Note]) -> Vec<Option<&Ended>> {
    let mut calls = BTreeMap::new();
    for note in notes {
        match note {
            Note::Asked(asked) => _ = calls.insert(asked.number, None),
            Note::Ended { number, end } => _ = calls.insert(*number, Some(end)),
            _ => {}
        }
    }
    calls.into_values().collect()
}

/// Checks that all calls since the last such check have ended, with a response or without one.
pub(super) fn are_answered<M: Participant>(stage: &Stage<M>, answered: bool) -> Result<(), String> {
    let mut any = false;
    for (node, program) in stage.programs() {
        let judged = stage.judged.get(&node).copied().unwrap_or(0);
        for (place, end) in calls(program.notes()).into_iter().enumerate().skip(judged) {
            any = true;
            match end {
                None => return Err(format!("{node} waits for the answer to its call {}", place + 1)),
                Some(Ended::Answered) if !answered => return Err(format!("{node} has an answer")),
                Some(Ended::Failed { text, .. } | Ended::Torn(text)) if answered => {
                    return Err(format!("{node} has no answer to its call {}: {text}", place + 1));
                }
                Some(_) => {}
            }
        }
    }
    if any { Ok(()) } else { Err("no member that runs has asked anything".into()) }
}

/// Returns one line for all receivers of a sender with the same numbers, and one for the calls of each member.
pub(super) fn messages<M: Participant>(stage: &Stage<M>) -> Vec<String> {
    let mut alike: BTreeMap<(NodeId, MailCount), NodeSet> = BTreeMap::new();
    for ((from, to), mail) in mail(stage) {
        alike.entry((from, mail)).or_default().0.insert(to);
    }
    let mail = alike.into_iter().map(|((from, MailCount { sent, read, missed }), to)| {
        // The receiver of a message to any member is known only once it has read it.
        let sent = sent.max(read + missed);
        format!("{from} -> {to}: {sent} sent, {read} read, {missed} missed")
    });
    let calls = stage.programs().filter_map(|(node, program)| {
        let calls = calls(program.notes());
        let answered = calls.iter().filter(|end| matches!(end, Some(Ended::Answered))).count();
        let open = calls.iter().filter(|end| end.is_none()).count();
        let failed = calls.len() - answered - open;
        (!calls.is_empty()).then(|| {
            format!("{node} asked {}: {answered} answered, {failed} failed, {open} open", calls.len())
        })
    });
    report::some(mail.chain(calls).collect(), "no messages")
}
