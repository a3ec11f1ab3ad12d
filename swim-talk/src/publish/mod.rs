//! Messages without a response: to the subscribers of a topic, or to some members. Each travels in the session with its receiver.
//!
//! A message is accepted for all its receivers, or for none. What happens to it at each depends on its [`Route`]:
//!
//! | the receiver | the message |
//! |---|---|
//! | has room | is queued |
//! | has paused the topic, or its queue is full | is refused with `Full`, so the program waits |
//! | drops messages, and its queue is full | displaces the queued ones, which become a [gap](gaps) |
//! | has been silent for 30 s, and its queue is full | becomes a [gap](gaps), and fails the next flush |
//! | was declared dead | becomes a gap |
//!
//! A message to one member never becomes a gap: its sender gets the error.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use self::batch::Batch;
use self::farewells::Farewells;
use self::gaps::Gaps;
use crate::context::{Context, Ready, Reminder};
use crate::deadline::earliest;
use crate::dest::SendError;
use crate::header::{HEADER_MAX, Heirs, Intent};
use crate::inbox::Incoming;
use crate::links::Room;
use crate::loss_cause::LossCause;
use crate::message::RunBuilder;
use crate::payload::Payload;
use crate::stats::count;
use crate::subject::Subject;
use crate::subscriptions::{Receiver, Stream};
use crate::topic::{TopicId, TopicKey};

mod batch;
mod farewells;
mod gaps;

/// Delay before a message or a gap that did not fit a queue is tried again.
const RETRY: Duration = Duration::from_millis(100);
/// Time for which a member delays senders before a warning names it.
const WARN_AFTER: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct Publisher {
    gaps: Gaps,
    farewells: Farewells,
    /// Topics and numbers for `poll_ready`, of programs that wait for room.
    waiting: Vec<(TopicKey, u64)>,
    retry: Option<Instant>,
    /// The first and the last time at which a stream of a member has refused messages, since it last took one.
    delays: BTreeMap<(MemberId, Stream), (Instant, Instant)>,
    batch: Option<Batch>,
    /// The messages of the batch. Its memory is reused.
    run: RunBuilder,
}

// `gaps` has the departed members that may return.
budgets!(Publisher { returns: [waiting, retry], stays: [gaps, farewells, delays, batch, run] });

/// A message of the program.
#[derive(Clone, Copy)]
pub(crate) struct Outgoing<'a> {
    pub(crate) topic: &'a TopicId,
    pub(crate) name: &'a str,
    pub(crate) intent: Intent,
    pub(crate) body: &'a Bytes,
    /// Set if the program has been told that it is accepted. It then waits for no reader.
    pub(crate) is_accepted: bool,
}

/// The members that a message is for.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum To {
    /// All that receive its topic.
    All,
    One(MemberId),
    /// One that serves the topic, and that others may replace.
    Worker(MemberId, Heirs),
    Some(Vec<MemberId>),
}

/// What becomes of a message for one member.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Route {
    /// It is for this member itself.
    Local,
    Queue(Stream),
    Gap(LossCause),
}

/// The routes of messages with one subject, until anything else happens.
pub(crate) struct Plan {
    subject: Subject,
    intent: Intent,
    heirs: Option<Heirs>,
    routes: Vec<(MemberId, Route)>,
    /// Number of the members that get the messages.
    pub(crate) reached: usize,
}

/// Sending.
impl Publisher {
    /// Sends a message, or nothing if a receiver has no room for it.
    pub(crate) fn send(
        &mut self,
        cx: &mut Context,
        to: &To,
        message: Outgoing<'_>,
    ) -> Result<Plan, SendError> {
        let mut routes = self.routes(cx, to, message).inspect_err(|_| count(&mut cx.stats.queues_full))?;
        for (member, route) in
            routes.iter_mut().filter(|(_, route)| *route == Route::Gap(LossCause::QueueFull))
        {
            *route = self.displace(cx, *member, message.topic).map_or(*route, Route::Queue);
        }
        let reached = routes.iter().filter(|(_, route)| !matches!(route, Route::Gap(_))).count();
        let plan = Plan {
            subject: Subject::new(message.topic, message.name),
            intent: message.intent,
            heirs: if let To::Worker(_, heirs) = *to { Some(heirs) } else { None },
            routes,
            reached,
        };
        plan.deliver_locally(cx, message.body);
        self.queue(cx, &plan, || {
            Payload::message(plan.subject.clone(), plan.intent, plan.heirs, message.body.clone())
        });
        Ok(plan)
    }

    /// Queues a job that was meant for another worker. Returns `false` if this one has no room.
    pub(crate) fn pass_on(
        &mut self,
        cx: &mut Context,
        to: MemberId,
        subject: &Subject,
        job: &Payload,
    ) -> bool {
        let (topic, name) = (&subject.topic, subject.name());
        let message = Outgoing { topic, name, intent: Intent::Tell, body: &job.body, is_accepted: true };
        let Ok(Route::Queue(stream)) = self.route(cx, to, message, false) else { return false };
        self.push(cx, to, stream, job.clone());
        true
    }

    #[inline]
    fn push(&mut self, cx: &mut Context, to: MemberId, stream: Stream, payload: Payload) {
        self.gaps.send(cx, to, Some(stream));
        cx.sort_streams(to);
        let (links, link_cx) = cx.split_links();
        links.push_to_stream(link_cx, to, stream, payload);
    }

    /// Returns whether a member takes a message now.
    pub(crate) fn has_room(&mut self, cx: &mut Context, member: MemberId, message: Outgoing<'_>) -> bool {
        self.route(cx, member, message, false).is_ok()
    }

    fn routes(
        &mut self,
        cx: &mut Context,
        to: &To,
        message: Outgoing<'_>,
    ) -> Result<Vec<(MemberId, Route)>, SendError> {
        let mut route =
            |cx: &mut Context, member, may_lose| Ok((member, self.route(cx, member, message, may_lose)?));
        match to {
            To::One(member) | To::Worker(member, _) => Ok(alloc::vec![route(cx, *member, false)?]),
            To::Some(members) => {
                let route = |&member| {
                    if cx.can_talk(member) {
                        route(cx, member, true)
                    } else {
                        Ok((member, Route::Gap(LossCause::Dead)))
                    }
                };
                members.iter().map(route).collect()
            }
            To::All => {
                let receivers = Arc::clone(cx.subscriptions.receivers(&cx.node, cx.now, message.topic));
                let takes = |receiver: &&Receiver| receiver.subscribes || message.intent != Intent::Publish;
                let mut routes = Vec::with_capacity(receivers.members.len());
                for receiver in receivers.members.iter().filter(takes) {
                    routes.push(route(cx, receiver.id, true)?);
                }
                if routes.is_empty() && receivers.members.iter().any(|receiver| receiver.id != cx.id) {
                    warn_of_servers(cx, message.name);
                }
                // The list is cached, so one of them may have returned.
                for receiver in receivers.failed.iter().filter(takes) {
                    routes.push(if cx.is_live(receiver.id) {
                        route(cx, receiver.id, true)?
                    } else {
                        (receiver.id, Route::Gap(LossCause::Dead))
                    });
                }
                Ok(routes)
            }
        }
    }

    fn route(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        message: Outgoing<'_>,
        may_lose: bool,
    ) -> Result<Route, SendError> {
        let paused = (!message.is_accepted).then_some(message.topic);
        if member == cx.id {
            return if paused.is_some_and(|it| cx.inboxes.pauses(member, it)) {
                Err(SendError::Full)
            } else {
                Ok(Route::Local)
            };
        }
        let entry = cx.topics_of(member).find(message.topic);
        let (stream, waits) =
            entry.map_or((Stream::UNLISTED, true), |entry| (entry.stream, entry.usage.waits));
        // The cached receivers can have a member that has just failed.
        let runs = cx.is_live(member) || cx.links.has_session(member);
        let size = HEADER_MAX + message.body.len();
        match if runs { cx.links.room(cx.now, member, stream, paused, size) } else { Room::Gone } {
            Room::Free => {
                self.delays.remove(&(member, stream));
                Ok(Route::Queue(stream))
            }
            Room::Gone if may_lose => Ok(Route::Gap(LossCause::Dead)),
            Room::CutOff if may_lose => Ok(Route::Gap(LossCause::Unreachable)),
            Room::QueueFull if may_lose && !waits => Ok(Route::Gap(LossCause::QueueFull)),
            Room::Gone | Room::CutOff => Err(SendError::Unreachable),
            room @ (Room::Paused | Room::QueueFull) => {
                self.on_delay(cx, (member, stream), message.name, room);
                Err(SendError::Full)
            }
        }
    }

    /// Queues one payload for all other members of a plan.
    fn queue(&mut self, cx: &mut Context, plan: &Plan, payload: impl FnOnce() -> Payload) {
        if plan.routes.iter().all(|&(_, route)| route == Route::Local) {
            return;
        }
        let payload = payload();
        for &(member, route) in &plan.routes {
            match route {
                Route::Local => {}
                Route::Queue(stream) => self.push(cx, member, stream, payload.clone()),
                // A dead member is no receiver, so no flush answers for it.
                Route::Gap(LossCause::Dead) => self.gaps.add(cx, member, &payload, LossCause::Dead),
                Route::Gap(cause) => {
                    self.give_up_unsent(cx, member, core::slice::from_ref(&payload), cause);
                    self.schedule_retry(cx.now);
                }
            }
        }
    }
}

impl Plan {
    fn deliver_locally(&self, cx: &mut Context, body: &Bytes) {
        if self.is_local() {
            cx.on_message(
                self.intent,
                Incoming {
                    is_proven: true,
                    heirs: self.heirs.map(Box::new),
                    ..Incoming::new(cx.id, self.subject.clone(), body.clone())
                },
            );
        }
    }

    fn is_local(&self) -> bool {
        self.routes.iter().any(|&(_, route)| route == Route::Local)
    }
}

/// Warns a publisher that may expect handlers to run. A handler that announces its result on its own topic does not.
#[cold]
fn warn_of_servers(cx: &mut Context, topic: &str) {
    cx.remind(Reminder::OnlyServed, cx.id, |_| {
        format!(
            "{topic:?} has servers and no subscriber, and published messages do not run the handler; if they should, send them with \
             `tell`, or serve with `messages_as_requests`, in Python with `published=True`"
        )
    });
}

/// Waiting for room.
impl Publisher {
    /// Returns the number that `poll_ready` returns when a message to a topic may be tried again.
    pub(crate) fn wait_for_room(&mut self, cx: &mut Context, topic: &TopicId) -> u64 {
        let id = cx.next_id();
        self.waiting.push((topic.raw(), id));
        self.schedule_retry(cx.now);
        id
    }

    pub(crate) fn is_waiting_for_room(&self, topic: &TopicId) -> bool {
        self.waiting.iter().any(|&(waiting, _)| waiting == topic.raw())
    }

    /// Lets one waiting program try again, after a frame was written.
    pub(crate) fn on_written(&mut self, cx: &mut Context) {
        if !self.waiting.is_empty() {
            let (topic, id) = self.waiting.remove(0);
            cx.ready.push(Ready::RoomToSend(id, topic));
        }
    }

    /// Lets all waiting programs try again.
    pub(crate) fn wake_all(&mut self, cx: &mut Context) {
        cx.ready.extend(self.waiting.drain(..).map(|(topic, id)| Ready::RoomToSend(id, topic)));
    }

    /// Records a refused message, and names a member that has refused all for some time.
    #[cold]
    fn on_delay(&mut self, cx: &mut Context, key @ (member, _): (MemberId, Stream), topic: &str, room: Room) {
        let now = cx.now;
        let (first, last) = self.delays.entry(key).or_insert((now, now));
        if now.since(core::mem::replace(last, now)) >= WARN_AFTER {
            *first = now;
        } else if now.since(*first) >= WARN_AFTER {
            let cause =
                if room == Room::Paused { "its inbox is full" } else { "the send queue to it is full" };
            cx.remind(Reminder::Delayed, member, |cx| {
                format!("messages on {topic:?} have waited for {} for 5 s: {cause}", cx.quoted_name(member))
            });
        }
    }

    fn schedule_retry(&mut self, now: Instant) {
        self.retry = earliest(self.retry, Some(now + RETRY));
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.retry
    }

    pub(crate) fn handle_timeout(&mut self, cx: &mut Context) {
        if self.retry.take_if(|at| *at <= cx.now).is_some() {
            self.wake_all(cx);
            self.send_gaps(cx);
            self.send_farewells(cx);
        }
    }

    pub(crate) fn on_members_changed(&mut self, cx: &mut Context) {
        self.delays.retain(|&(member, _), _| cx.is_live(member));
        self.send_gaps(cx);
    }
}
