//! One-way jobs that their worker will not start, because it leaves or has closed its service. They go to another worker.
//!
//! ```text
//!  sender                          worker that leaves                  worker that stays
//!  │ jobs ───────────────────────► │ queued ─────────────────────────► │
//!  │ ◄────────── "I have no topics" │                                   │
//!  │ unsent jobs ──────────────────┼─────────────────────────────────► │
//!  │ "known", behind the others ─► │ in flight ──────────────────────► │
//!  │                               │ announces its leave               │
//! ```
//!
//! A job names its [`Heirs`], unless it is for a named member or for many. A job is in one place at a time, so it still runs at most
//! once. One without an heir stays with a worker that leaves. If it has not run in the end, that worker's leave is `false`. A job that
//! arrives during the announcement goes back to its sender, which chooses another worker.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;
use swim_core::{Member, MemberId};

use super::Talk;
use crate::context::{Context, Discard, Lifecycle};
use crate::dest::Dest;
use crate::header::{Header, Heirs, Intent};
use crate::inbox::Incoming;
use crate::links::Lane;
use crate::loss_cause::LossCause;
use crate::owners::ShardKey;
use crate::payload::{Forwarding, Payload};
use crate::publish::To;
use crate::subscriptions::{REGISTERS, is_leaving, version_of};
use crate::topic::{TopicId, TopicKey};

/// Number of bytes that wait for another worker, from which no more jobs of other members are added.
const BYTES_MAX: usize = 64 << 20;

#[derive(Default)]
pub(super) struct Jobs {
    /// Those that wait for room at another worker.
    queue: VecDeque<Job>,
    bytes: usize,
    /// The members that have sent jobs with heirs in their present sessions.
    senders: BTreeSet<MemberId>,
    /// Those of them that may not know of this member's leave.
    unaware: BTreeSet<MemberId>,
    /// Number of jobs that were accepted, and have found no worker.
    pub(super) dropped: u64,
}

budgets!(Jobs { returns: [queue, bytes, unaware], stays: [senders, dropped] });

struct Job {
    message: Incoming,
    /// Set if the subscriptions of a member have had it, so that only a service gets it.
    has_arrived: bool,
}

impl Jobs {
    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn unaware(&self) -> impl Iterator<Item = MemberId> {
        self.unaware.iter().copied()
    }

    pub(super) fn remove_sender(&mut self, member: MemberId) {
        self.senders.remove(&member);
        self.unaware.remove(&member);
    }

    fn push(&mut self, message: Incoming, has_arrived: bool) {
        self.bytes += message.size();
        self.queue.push_back(Job { message, has_arrived });
    }
}

/// Returns the destination of a message for the member that was chosen among several.
pub(super) fn to_worker(cx: &mut Context, member: MemberId, to: Dest<'_>, topic: &TopicId) -> To {
    if !serves(cx, member, topic) {
        return To::One(member);
    }
    let Some(mut matching) = cx.receivers_among(to, topic) else { return To::Worker(member, Heirs::Any) };
    matching.retain(|&other| serves(cx, other, topic));
    // Those that follow it, so that the workers have different heirs.
    let mut next =
        matching.iter().cycle().skip(matching.iter().position(|&it| it == member).map_or(0, |at| at + 1));
    To::Worker(member, Heirs::Among([(); 3].map(|()| *next.next().unwrap_or(&member).as_bytes())))
}

pub(super) fn to_owner(cx: &mut Context, key: ShardKey, topic: &TopicId) -> Option<To> {
    Some(To::Worker(cx.owner(topic, key)?, Heirs::Owner(key.0)))
}

fn serves(cx: &Context, member: MemberId, topic: &TopicId) -> bool {
    cx.is_live(member) && cx.topics_of(member).find(topic).is_some_and(|entry| entry.usage.serves)
}

/// Returns the members that may run a job now.
fn workers(cx: &mut Context, topic: &TopicId, heirs: Heirs) -> Vec<MemberId> {
    let servers = cx.subscriptions.serving(&cx.node, cx.now, topic);
    match heirs {
        Heirs::Any => servers.collect(),
        Heirs::Owner(key) => ShardKey(key).owner(servers).into_iter().collect(),
        Heirs::Among(ids) => servers.filter(|member| ids.contains(member.as_bytes())).collect(),
    }
}

/// The jobs that have a worker now, or all lack one.
type Kind = (TopicKey, Heirs);

fn kind_of((topic, heirs): (&TopicId, Heirs)) -> Kind {
    (topic.raw(), if let Heirs::Owner(_) = heirs { Heirs::Any } else { heirs })
}

fn kinds<'a>(jobs: impl Iterator<Item = (&'a TopicId, Heirs)>) -> BTreeMap<Kind, TopicId> {
    jobs.map(|job| (kind_of(job), *job.0)).collect()
}

/// Where jobs come from.
impl Talk {
    /// Handles a job with heirs. `has_arrived` is set if `peer` passes it on.
    pub(super) fn on_job(&mut self, peer: MemberId, message: Incoming, has_arrived: bool) {
        let (Self { cx, jobs, publisher, .. }, topic) = (self, message.subject.topic);
        if cx.links.has_session(peer) && jobs.senders.insert(peer) && !cx.is_running() {
            jobs.unaware.extend(ask_to_stop(cx, peer).then_some(peer));
        }
        let service = cx.inboxes.taking_jobs(&topic);
        if !has_arrived {
            let mut subscriptions = cx.inboxes.receiving(&topic, Some(Intent::Tell));
            subscriptions.retain(|&inbox| Some(inbox) != service);
            cx.deliver(&subscriptions, message.clone());
            cx.inboxes.recycle(subscriptions);
        }
        let is_returned = has_arrived && message.from == cx.id;
        let stays =
            !is_returned && service.is_some_and(|inbox| cx.is_running() || !cx.inboxes.runs_messages(inbox));
        let has_heir =
            |cx: &mut Context| message.job().is_some_and(|(_, it)| !workers(cx, &topic, it).is_empty());
        if !stays && jobs.bytes < BYTES_MAX && (is_returned || has_heir(cx)) {
            // The rest of the leave may be too short for a new connection.
            let is_late = cx.lifecycle == Lifecycle::Announcing && !is_returned;
            if !(is_late && publisher.pass_on(cx, peer, &message.subject, &payload_of(&message, true))) {
                jobs.push(message, true);
            }
        } else if let Some(inbox) = service {
            cx.push_message(inbox, peer, message);
        } else {
            cx.on_unwanted(peer, &message);
        }
    }

    /// Closes an inbox, and keeps its jobs.
    pub(super) fn close_with_jobs(&mut self, id: u64) {
        let Some(inbox) = self.cx.inboxes.get_mut(id) else { return };
        let jobs = inbox.take_jobs(|_| true);
        self.cx.close_inbox(id);
        jobs.into_iter().for_each(|job| self.jobs.push(job, true));
    }

    /// Tells the senders of jobs that this member leaves, and gives its queued jobs away.
    pub(super) fn stop_jobs(&mut self) {
        let Self { cx, jobs, .. } = self;
        jobs.unaware = jobs.senders.iter().copied().filter(|&sender| ask_to_stop(cx, sender)).collect();
        self.release_jobs();
    }

    pub(super) fn on_topics_known(&mut self, from: MemberId, version: u64) {
        if self.cx.node.local().register(REGISTERS[0]).and_then(version_of) == Some(version) {
            self.jobs.unaware.remove(&from);
        }
    }

    /// Takes the jobs that have another worker out of the inboxes of a member that leaves.
    fn release_jobs(&mut self) {
        let Self { cx, jobs, .. } = self;
        for id in cx.inboxes.ids() {
            let Some(mut movable) = cx.inboxes.get_mut(id).map(|inbox| kinds(inbox.jobs())) else { continue };
            movable.retain(|&(_, heirs), topic| !workers(cx, topic, heirs).is_empty());
            let Some(inbox) = cx.inboxes.get_mut(id).filter(|_| !movable.is_empty()) else { continue };
            let is_movable =
                |message: &Incoming| message.job().is_some_and(|job| movable.contains_key(&kind_of(job)));
            inbox.take_jobs(is_movable).into_iter().for_each(|job| jobs.push(job, true));
            cx.on_read(id);
        }
    }

    /// Takes back the jobs whose workers have failed or leave, after a change of the members.
    pub(super) fn reclaim_jobs(&mut self) {
        for member in self.cx.links.receivers() {
            if !self.cx.is_live(member) || self.cx.node.member_by_id(member).is_some_and(|it| is_leaving(&it))
            {
                self.reclaim_jobs_of(member);
            }
        }
        if !self.cx.is_running() {
            self.release_jobs();
        }
    }

    /// Takes back the unsent jobs that a member no longer serves, and that have another worker.
    pub(super) fn reclaim_jobs_of(&mut self, member: MemberId) {
        let Self { cx, jobs, .. } = self;
        let mut movable = kinds(cx.links.pending((member, Lane::Bulk)).filter_map(Payload::job));
        movable
            .retain(|&(_, heirs), topic| !serves(cx, member, topic) && !workers(cx, topic, heirs).is_empty());
        if movable.is_empty() {
            return;
        }
        for payload in cx
            .links
            .withdraw_jobs(member, |it| it.job().is_some_and(|job| movable.contains_key(&kind_of(job))))
        {
            let (Some(subject), author) = (payload.subject.clone(), payload.forwarding().map(|it| it.author))
            else {
                continue;
            };
            let heirs = payload.job().map(|(_, heirs)| Box::new(heirs));
            let message = Incoming::new(author.unwrap_or(cx.id), subject, payload.body.clone());
            jobs.push(Incoming { heirs, is_proven: author.is_none(), ..message }, author.is_some());
        }
    }
}

fn payload_of(job: &Incoming, has_arrived: bool) -> Payload {
    let route = has_arrived.then(|| Forwarding { author: job.from, hops: 0, receivers: Vec::new() });
    let heirs = job.job().map(|(_, heirs)| heirs);
    Payload::message(job.subject.clone(), Intent::Tell, heirs, job.body.clone()).with_forwarding(route)
}

/// Sends a member the register which says that this one leaves. Returns whether to expect its response.
fn ask_to_stop(cx: &mut Context, sender: MemberId) -> bool {
    let local = cx.node.local();
    let (epoch, value) = (local.epoch().get(), local.register(REGISTERS[0]).unwrap_or_default());
    let request = Payload::new(Header::ConfirmTopics { register: 0, epoch }, Bytes::copy_from_slice(value));
    cx.links.has_link(sender, Lane::Bulk) && cx.send(sender, Lane::Bulk, request).is_ok()
}

/// Where jobs go.
impl Talk {
    /// Gives the waiting jobs to their workers, as far as those have room.
    #[inline]
    pub(super) fn pass_jobs_on(&mut self) {
        if !self.jobs.queue.is_empty() {
            self.place_all();
        }
    }

    #[cold]
    fn place_all(&mut self) {
        self.on_rerouted();
        while let Some(job) = self.jobs.queue.pop_front() {
            let size = job.message.size();
            if let Err(job) = self.place(job) {
                return self.jobs.queue.push_front(job);
            }
            self.jobs.bytes -= size;
        }
        drop(mem::take(&mut self.jobs.queue));
    }

    /// Returns the job if its workers have no room.
    #[expect(clippy::result_large_err, reason = "the job goes back into its queue")]
    fn place(&mut self, job: Job) -> Result<(), Job> {
        let Self { cx, publisher, calls, jobs, .. } = self;
        let (Incoming { from: author, subject, .. }, topic) = (&job.message, job.message.subject.topic);
        let heirs = job.message.job().map(|(_, heirs)| heirs);
        let workers = heirs.map_or_else(Vec::new, |heirs| workers(cx, &topic, heirs));
        let is_worker = |member: &Member<'_>| workers.contains(&member.name().id());
        let mut full = Vec::new();
        while let Some(to) =
            calls.choose_receiver(cx, Dest::AnyWhere(&is_worker), &topic, &full).filter(|&it| it != cx.id)
        {
            if publisher.pass_on(cx, to, subject, &payload_of(&job.message, job.has_arrived)) {
                return Ok(());
            }
            full.push(to);
        }
        if !full.is_empty() && !workers.contains(&cx.id) {
            return Err(job);
        }
        match cx.inboxes.taking_jobs(&topic) {
            Some(_) if !job.has_arrived => cx.on_message(Intent::Tell, job.message),
            Some(inbox) => cx.push_message(inbox, cx.id, job.message),
            None if *author == cx.id && cx.is_running() || !job.has_arrived => {
                cx.report_dropped(cx.id, 1, LossCause::NoInbox);
            }
            None => {
                let (count, cause) =
                    (job.message.count() as u64, "its service has ended before it began them");
                jobs.dropped += count;
                cx.discard(Discard::JobOrphaned(topic.raw()), *author, count, &cause);
            }
        }
        Ok(())
    }
}
