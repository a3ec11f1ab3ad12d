//! Calls of a program, and the requests that it serves.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::{Instant, MemberId};
use swim_talk::{
    Bytes, CallError, CallEvent, CallId, CallOptions, Message, Raw, RawResponse, Request, RequestId,
    ResponseError, Topic, TypedCall,
};

use super::{JOBS, Program, TOPICS, To, body, origin};
use crate::laws::messages::{Asked, Ended, MemberRun, Note};

/// Open calls by the numbers under which they become ready.
#[derive(Default)]
pub(super) struct Calls(BTreeMap<u64, PendingCall>);

struct PendingCall {
    id: CallId,
    number: u64,
    is_many: bool,
    /// There was no reply. The call is read again when it becomes ready.
    is_awaited: bool,
    /// Number of parts of each response.
    parts: u64,
    /// Number of parts that have arrived from each member.
    arrived: BTreeMap<MemberId, u64>,
    fault: Option<CallError>,
    /// What `ask` would say, from the first reply that decides its result.
    may_have_run: Option<bool>,
}

/// A request, and how it is to be served.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CallSpec {
    pub(crate) to: To,
    pub(crate) bytes: u64,
    /// Time until the response is ready.
    pub(crate) job: Duration,
    /// Number of parts of the response; 0 if it is whole.
    pub(crate) parts: u64,
    pub(crate) within: Duration,
    pub(crate) may_repeat: bool,
}

impl Calls {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn wake(&mut self, number: u64) {
        if let Some(call) = self.0.get_mut(&number) {
            call.is_awaited = false;
        }
    }
}

impl Program {
    pub(super) fn ask(&mut self, now: Instant, call: CallSpec) {
        if self.has_ended() {
            return;
        }
        let CallSpec { to, bytes, job, parts, within, may_repeat } = call;
        let ask = CallOptions::new().timeout(within);
        let ask = if may_repeat { ask.idempotent() } else { ask };
        let ask = if parts > 0 { ask.in_parts() } else { ask };
        let number = self.next_number();
        let mut body = body(self.run, number, bytes.max(16));
        let job_ms = u64::try_from(job.as_millis()).unwrap_or(0);
        for (word, number) in body[8..16].chunks_mut(4).zip([job_ms, parts]) {
            word.copy_from_slice(&u32::try_from(number).unwrap_or(u32::MAX).to_be_bytes());
        }
        let filter = self.filter(to);
        let (dest, is_many) = (self.dest(to, &filter), matches!(to, To::All | To::AllBut(_)));
        let Ok(id) = self.talk.ask(now, dest, TOPICS[usize::from(JOBS)], body.into(), ask) else { return };
        let (deadline, ready) = (now + within, now + job);
        self.note(Note::Asked(Asked {
            number,
            deadline,
            ready,
            may_repeat,
            is_many,
            is_any: to == To::Any,
            to: if let To::One(member) = to { Some(member) } else { None },
            bytes: bytes * (1 + parts.max(1)),
        }));
        let call = PendingCall {
            id,
            number,
            is_many,
            is_awaited: false,
            parts,
            arrived: BTreeMap::new(),
            fault: None,
            may_have_run: None,
        };
        self.calls.0.insert(id.number(), call);
        self.step(now);
    }

    /// Reads all replies. Returns whether there were any.
    pub(super) fn read_replies(&mut self, now: Instant) -> bool {
        let mut progress = false;
        let ready: Vec<u64> =
            self.calls.0.iter().filter(|(_, call)| !call.is_awaited).map(|(&id, _)| id).collect();
        for id in ready {
            while let Some(call) = self.calls.0.get_mut(&id) {
                let Some(reply) = self.talk.next_reply(now, call.id) else {
                    call.is_awaited = true;
                    break;
                };
                progress = true;
                if let Some(end) = call.receive(reply) {
                    let (call_id, number) = (call.id, call.number);
                    self.calls.0.remove(&id);
                    self.note(Note::Ended { number, end });
                    if let Some(extra) = self.talk.next_reply(now, call_id) {
                        let text = format!("a reply after the last one, {extra:?}");
                        self.note(Note::Ended { number, end: Ended::Torn(text) });
                    }
                }
            }
        }
        progress
    }
}

impl PendingCall {
    /// Records a reply. If it was the last one, returns how the call has ended.
    fn receive(&mut self, reply: CallEvent) -> Option<Ended> {
        if self.is_many && self.may_have_run.is_none() {
            let topic = Topic::<Bytes, Bytes, Raw>::new("");
            let result = TypedCall::new(self.id, &topic, &topic.id()).result_of(reply.clone());
            self.may_have_run =
                result.map(|result| result.err().is_none_or(|error| error.kind().may_have_run()));
        }
        match reply {
            CallEvent::Answer { from, last: false, .. } => {
                *self.arrived.entry(from).or_default() += 1;
                None
            }
            CallEvent::Answer { .. } => (!self.is_many).then_some(Ended::Answered),
            CallEvent::End(from) => {
                let arrived = self.arrived.get(&from).copied().unwrap_or(0);
                if arrived != self.parts {
                    return Some(Ended::Torn(format!("an end after {arrived} of {} parts", self.parts)));
                }
                (!self.is_many).then_some(Ended::Answered)
            }
            CallEvent::Error(_, fault) if self.is_many => {
                self.fault.get_or_insert(fault);
                None
            }
            CallEvent::Error(_, fault) => {
                Some(Ended::Failed { text: fault.to_string(), may_have_run: fault.kind().may_have_run() })
            }
            CallEvent::Done { unanswered } if unanswered.is_empty() && self.fault.is_none() => {
                Some(Ended::Answered)
            }
            CallEvent::Done { unanswered } => {
                let text = match &self.fault {
                    Some(fault) => format!("not all members answered: {fault}"),
                    None => format!("{} members did not answer in time", unanswered.len()),
                };
                Some(Ended::Failed { text, may_have_run: self.may_have_run.expect("`Done` decides a call") })
            }
            _ => None,
        }
    }
}

/// Requests that are served now.
#[derive(Default)]
pub(super) struct Jobs(BTreeMap<RequestId, Job>);

struct Job {
    ready: Instant,
    body: Bytes,
    /// Number of parts that are still to be sent; `None` if the response is whole.
    parts: Option<u32>,
    /// Set while a part waits for room. Its number becomes ready when there is some.
    room: Option<u64>,
}

impl Jobs {
    pub(super) fn wake(&mut self, number: u64) {
        for job in self.0.values_mut() {
            job.room.take_if(|room| *room == number);
        }
    }

    pub(super) fn next(&self) -> Option<Instant> {
        self.0.values().filter(|job| job.room.is_none()).map(|job| job.ready).min()
    }
}

impl Program {
    pub(super) fn start_job(&mut self, now: Instant, message: &Message, request: Request) {
        let body = message.body();
        let word = |at: usize| {
            body.get(at..).and_then(|rest| rest.first_chunk()).map_or(0, |word| u32::from_be_bytes(*word))
        };
        let (ready, parts) = (now + Duration::from_millis(word(8).into()), word(12));
        if let Some(&member) = self.members.get(&message.from()) {
            let (by, number) = origin(body);
            self.note(Note::Started { caller: MemberRun { member, ..by }, number, ready });
        }
        let parts = (parts > 0).then_some(parts);
        self.jobs.0.insert(request.id(), Job { ready, body: body.clone(), parts, room: None });
    }

    /// Sends the responses that are ready. Returns whether there were any.
    pub(super) fn serve(&mut self, now: Instant) -> bool {
        let ready = self.jobs.0.iter().filter(|(_, job)| job.room.is_none() && job.ready <= now);
        let ready: Vec<RequestId> = ready.map(|(&request, _)| request).collect();
        for &request in &ready {
            self.respond(now, request);
        }
        !ready.is_empty()
    }

    fn respond(&mut self, now: Instant, request: RequestId) {
        while let Some(job) = self.jobs.0.get_mut(&request) {
            let answer = match job.parts {
                None => RawResponse::Last(job.body.clone()),
                Some(0) => RawResponse::End,
                Some(_) => RawResponse::Part(job.body.clone()),
            };
            let is_part = matches!(answer, RawResponse::Part(_));
            let answered = if is_part && !self.talk.has_room(request) {
                Err(ResponseError::Full)
            } else {
                self.talk.answer(now, request, answer)
            };
            match answered {
                Ok(()) if is_part => job.parts = job.parts.map(|parts| parts - 1),
                Err(ResponseError::Full) => {
                    job.room = Some(self.talk.wait_to_answer(request));
                    return;
                }
                // The response is complete, or the caller no longer waits for it.
                _ => drop(self.jobs.0.remove(&request)),
            }
        }
    }
}
